"""Registers the tests of a program, runs them, and counts passes, failures and skips.

    @test                     runs in `./bootstrap check`
    @test("slow", "faults")   see TAGS
    @test(cases={"name": (argument, ...), ...})

    PROGRAM [--long] [NAME...]        the named tests, or all but the long ones; --long: all, in their long form
    PROGRAM --list                    the tests and their tags, as JSON

tests/run runs the programs by tier.
"""

import contextlib
import json
import shutil
import sys
import time
import traceback
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from harness_settings import SHORT, TOP
from server_checks import begin_test, fail_on, open_nodes

TAGS = {
    "slow": "runs in CI and in `check --full`, but not in `check`",
    "long": "runs only in `check --full`",
    "long-form": "depends on LONG, so `check --full` runs it again with --long",
    "faults": "stops, pauses or disconnects nodes of a cluster, and so gets the default timers",
    "default-acks": "keeps the default ack levels; other tests in tests/integration get server_checks.WEAK_ACKS",
    "downloads": "installs client libraries, and so runs without a network namespace",
}
LONG = "--long" in sys.argv
EXIT_SKIPPED = 77
KEEPS_FREED_MEMORY = "freed memory stays resident"
_skipped = set()
_tests = []


@dataclass
class Test:
    name: str
    function: Callable
    args: tuple = ()
    tags: tuple = ()


class Skip(Exception):
    """The test cannot run here; str() says why. CI accepts only the reasons in .ci/expected-skips."""


def test(*tags, cases=None):
    """Registers a function as a test, or as one test for each of `cases`, which maps names to arguments."""
    if tags and callable(tags[0]):
        return test()(tags[0])
    assert set(tags) <= set(TAGS) and not {"slow", "long"} <= set(tags), f"invalid tags: {tags}"

    def register(function):
        for name, args in ({function.__name__: ()} if cases is None else cases).items():
            assert all(t.name != name for t in _tests), f"two tests are called {name}"
            if function.__module__ == "__main__":  # not those of a program that this one imports
                _tests.append(Test(name, function, args, tags))
        return function

    return register


def report_skip(name, why):
    """Reports and counts a skipped test, or a skipped part of a test that goes on; each name once."""
    if name not in _skipped:
        _skipped.add(name)
        print("skip %s - %s" % (name, " ".join(str(why).split())), flush=True)


def print_totals(passed, failed):
    print("%d passed, %d failed, %d skipped" % (passed, failed, len(_skipped)))


def need_program(name):
    if shutil.which(name) is None:
        raise Skip("%s is not installed" % name)


def skip_if_sanitized(why):
    if SHORT:
        raise Skip("sanitized build: " + why)


def run_test(t, shared):
    """Runs one test, and then checks the nodes that it has left and those of the fixture."""
    before = list(open_nodes)
    try:
        t.function(*shared, *t.args)
    finally:
        fail_on([p for node in list(open_nodes) for p in (node.problems() if node in before else node.close())])


def attempt(name, action, quiet=False):
    """Prints and returns the result: True, False, or None for a skip."""
    started = time.monotonic()
    try:
        action()
    except Skip as why:
        return report_skip(name, why)
    except Exception:
        print("not ok %s (%.1f s)" % (name, time.monotonic() - started), flush=True)
        traceback.print_exc(file=sys.stdout)
        return False
    if not quiet:
        print("ok %s (%.1f s)" % (name, time.monotonic() - started), flush=True)
    return True


def begin(tests):
    """Declares what these tests need."""
    tags = {tag for t in tests for tag in t.tags}
    is_integration = Path(sys.argv[0]).resolve().is_relative_to(TOP / "tests" / "integration")
    begin_test("faults" in tags, weak_acks=is_integration and "default-acks" not in tags)


def run_and_exit(tests, fixture=None):
    """Prints one line for each test and then the totals. Exits with 1 if one failed, and 77 if all were skipped."""
    results = []

    def run_all():
        begin(tests)
        with (fixture or contextlib.nullcontext)() as shared:
            for t in tests:
                begin([t])
                results.append(attempt(t.name, lambda t=t: run_test(t, shared or ())))

    if attempt("all tests", run_all, quiet=True) is False:
        results.append(False)
    passed, failed = results.count(True), results.count(False)
    print_totals(passed, failed)
    sys.exit(1 if failed else 0 if passed else EXIT_SKIPPED)


def run_tests(fixture=None):
    """Ends every test program. `fixture` is a context around all tests; it may yield their first arguments."""
    if "--list" in sys.argv:
        print(json.dumps({t.name: t.tags for t in _tests}))
        sys.exit(0)
    names = [a for a in sys.argv[1:] if not a.startswith("-")]
    if unknown := set(names) - {t.name for t in _tests}:
        sys.exit(f"{sys.argv[0]} has no test called {', '.join(sorted(unknown))}")
    run_and_exit([t for t in _tests if (t.name in names if names else LONG or "long" not in t.tags)], fixture)
