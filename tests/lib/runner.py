"""Runs the tests of a program, and counts passes, failures and skips."""

import functools
import shutil
import sys
import time
import traceback
from pathlib import Path

from node import SHORT

EXIT_SKIPPED = 77
KEEPS_FREED_MEMORY = "freed memory stays resident"
_skipped = set()
TOP = Path(__file__).resolve().parents[2]


class Skip(Exception):
    """The test cannot run here; str() says why. CI accepts only the reasons in .ci/expected-skips."""


def report_skip(name, why):
    """Reports and counts a skipped test, or a skipped part of a test that goes on; each name once."""
    if name not in _skipped:
        _skipped.add(name)
        print("skip %s - %s" % (name, " ".join(str(why).split())), flush=True)


def print_totals(passed, failed):
    print("%d passed, %d failed, %d skipped" % (passed, failed, len(_skipped)))


def skip_program(why):
    report_skip("all tests", why)
    print_totals(0, 0)
    sys.exit(EXIT_SKIPPED)


def need_program(name):
    if shutil.which(name) is None:
        raise Skip("%s is not installed" % name)


def skip_if_sanitized(why):
    if SHORT:
        raise Skip("sanitized build: " + why)


def unsanitized(why, *tests):
    """The tests, made to skip in a sanitized build."""
    return [functools.wraps(test)(lambda: skip_if_sanitized(why)) if SHORT else test for test in tests]


def named(name, function, *args):
    """A test of this name that calls function(*args)."""
    test = functools.partial(function, *args)
    test.__name__ = name
    return test


def run_tests(tests, argv=None):
    """Runs the functions that the arguments name, or all, and prints one line for each and then the totals.

    Exits with 1 if a test failed, and with 77 if all were skipped.
    """
    names = [a for a in (sys.argv[1:] if argv is None else argv) if not a.startswith("-")]
    passed = failed = 0
    for test in tests:
        if names and test.__name__ not in names:
            continue
        begin = time.monotonic()
        try:
            test()
            passed += 1
            print("ok %s (%.1f s)" % (test.__name__, time.monotonic() - begin), flush=True)
        except Skip as why:
            report_skip(test.__name__, why)
        except Exception:
            failed += 1
            print("not ok %s (%.1f s)" % (test.__name__, time.monotonic() - begin), flush=True)
            traceback.print_exc(file=sys.stdout)
    print_totals(passed, failed)
    sys.exit(1 if failed else EXIT_SKIPPED if _skipped and not passed else 0)
