"""A skipped test is counted as skipped, and CI fails on one that .ci/expected-skips does not list."""

import os
import site
import subprocess
import sys
import tempfile
from pathlib import Path

sys.dont_write_bytecode = True
TOP = Path(__file__).resolve().parents[2]
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from runner import run_tests, test

PROGRAM = """
from runner import need_program, report_skip, run_tests, skip_if_sanitized, test
@test
def passes(): need_program("sh")
@test
def fails(): assert False
@test
def lacks_tool(): need_program("gomsg-no-such-tool")
@test
def partial(): report_skip("one check", "two\\nlines")
@test
def memory(): skip_if_sanitized("it keeps freed memory")
run_tests()
"""


def run(*names, short=""):
    """The exit code and the output of these tests of PROGRAM."""
    env = dict(os.environ, PYTHONPATH=f"{TOP}/tests/lib:{TOP}/tests/integration", GOMSG_TEST_SHORT=short)
    done = subprocess.run([sys.executable, "-B", "-c", PROGRAM, *names], env=env, capture_output=True, text=True)
    return done.returncode, done.stdout


def last_line(code, output):
    return code, output.splitlines()[-1]


def whole_summary(code, log, build="build", ci=False):
    """The exit code and output of tests/summary for this program and one that passed."""
    with tempfile.TemporaryDirectory() as top:
        Path(top, build).mkdir()
        for name, result, text in ("a", {0: "PASS", 77: "SKIP"}.get(code, "FAIL"), log), ("b", "PASS", ""):
            Path(top, build, name + ".trs").write_text(f":global-test-result: {result}\n")
            Path(top, build, name + ".log").write_text(text)
        options = ["--expected-skips", TOP / ".ci/expected-skips"] if ci else []
        done = subprocess.run([TOP / "tests/summary", *options, build], cwd=top, capture_output=True, text=True)
        return done.returncode, done.stdout


def summary(*args, **options):
    return last_line(*whole_summary(*args, **options))


@test
def the_cause_of_a_failure_follows_the_skips():
    output = whole_summary(*run())[1]
    assert output.rindex("SKIPPED: ") < output.index("FAILED: ") < output.rindex("AssertionError")


@test
def the_last_lines_name_every_failed_test():
    failure = 'not ok {} (1.0 s)\nTraceback:\n  File "/a_test.py", line {}, in f\n    f()\nValueError: why\nnode log\n'
    output = whole_summary(1, failure.format("a", 3) + "ok b (0.1 s)\n" + failure.format("c", 9))[1]
    assert output.splitlines()[-3:-1] == [
        "FAILED TEST: a (1.0 s), line 3: ValueError: why",
        "FAILED TEST: c (1.0 s), line 9: ValueError: why",
    ], output


@test
def the_runner_counts_whole_and_partial_skips():
    assert last_line(*run()) == (1, "3 passed, 1 failed, 2 skipped")
    assert last_line(*run("lacks_tool")) == (77, "0 passed, 0 failed, 1 skipped")
    assert "skip one check - two lines\n" in run("partial")[1]
    assert summary(*run()) == (1, "4 passed, 1 failed, 2 skipped")


@test
def a_missing_tool_fails_only_in_ci():
    result = run("passes", "lacks_tool")
    assert summary(*result) == (0, "2 passed, 0 failed, 1 skipped")
    for build in "build", "build-asan":
        assert summary(*result, build, ci=True) == (1, "2 passed, 1 failed, 0 skipped")


@test
def a_sanitizer_skip_is_expected_only_in_a_sanitized_build():
    result = run("memory", short="1")
    assert summary(*result, "build-asan", ci=True) == (0, "1 passed, 0 failed, 1 skipped")
    assert summary(*result, "build", ci=True) == (1, "1 passed, 1 failed, 0 skipped")


@test
def namespaces_may_lack_kernel_support_but_not_tools():
    assert summary(77, "skip cut - network namespaces: ip netns add x: Operation not permitted\n", ci=True)[0] == 0
    assert summary(77, "skip cut - network namespaces: no iptables\n", ci=True)[0] == 1


@test
def a_program_skipped_without_a_reason_is_unexpected():
    assert summary(77, "") == (0, "1 passed, 0 failed, 1 skipped")
    assert summary(77, "", ci=True) == (1, "1 passed, 1 failed, 0 skipped")


@test
def criterion_skips_are_counted():
    log = (
        "[SKIP] mem::huge: this kernel has no huge pages\n[SKIP] mem::other: Test is disabled\n"
        "[====] Synthesis: Tested: 4 | Passing: 4 | Failing: 0 | Crashing: 0 \n"
    )
    assert summary(0, log) == (0, "5 passed, 0 failed, 2 skipped")
    assert summary(0, log, ci=True) == (1, "5 passed, 1 failed, 1 skipped")


run_tests()
