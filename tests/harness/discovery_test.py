"""tests/run finds every test, puts it in a tier, isolates its program, and reports failure rates."""

import contextlib
import fcntl
import os
import shutil
import signal
import site
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
import isolation
from discovery import Job
from runner import TOP, Skip, run_tests, test
from scheduler import MAX_WITH_FAULTS, Run, may_start
from waiting import eventually

HEAD = """
import os, site, socket
site.addsitedir(os.path.dirname(__file__) + "/lib")
from runner import LONG, run_tests, test
"""
TIERED = """
@test
def quick(): pass
@test("slow", "faults")
def slower(): pass
@test("long")
def longest(): assert LONG
@test("long-form")
def scaled(): print("long form:", LONG)
run_tests()
"""
# The child holds a lock for as long as it lives.
STARTS_A_CHILD = """
import fcntl, subprocess, time
@test
def starts_a_child():
    with open("lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        subprocess.Popen(["sleep", "300"], stdout=lock)
    open("started", "w").close()
    time.sleep(300)
run_tests()
"""


@contextlib.contextmanager
def copy_of_harness(program):
    """With one test program. Yields its folder and the command that runs it."""
    with tempfile.TemporaryDirectory() as top:
        tests = Path(top, "tests")
        for folder in "lib", "integration":
            (tests / folder).mkdir(parents=True)
            for file in (TOP / "tests" / folder).glob("*.p*"):
                if not file.name.endswith("_test.py"):
                    shutil.copy(file, tests / folder)
        for folder in "tests/fault", "tests/released", "compat-tests/lib":  # Python warns if paths.pth's are missing
            Path(top, folder).mkdir(parents=True)
        for name in "run", "summary":
            shutil.copy(TOP / "tests" / name, tests)
        (tests / "a_test.py").write_text(HEAD + program)
        Path(top, "gomsgd").touch()
        Path(top, "pycache").symlink_to(sys.pycache_prefix or top)
        yield Path(top), [sys.executable, tests / "run", "--build", top, "--python-only"]


@contextlib.contextmanager
def tree(program):
    """Yields a function that calls tests/run in a copy of the harness."""
    with copy_of_harness(program) as (top, command):

        def run(*words):
            done = subprocess.run([*command, *words], cwd=top, capture_output=True, text=True)
            return done.returncode, done.stdout + done.stderr

        yield run


@test
def tags_select_the_tier():
    with tree(TIERED) as run:
        assert run("--list")[1].split() == ["check", "tests/a_test.py", "quick", "check", "tests/a_test.py", "scaled"]
        assert run("--list", "--tier", "slow")[1] == "slow.faults tests/a_test.py slower\n"
        assert run("--list", "--tier", "long")[1].split()[2::3] == ["longest", "scaled"]
        code, output = run("--tier", "check,slow,long")
        assert code == 0 and output.endswith("5 passed, 0 failed, 0 skipped\n"), output


@test
def a_test_that_no_tier_runs_is_an_error():
    for program, message in (
        (TIERED.replace("@test\n", "", 1), "no tier runs quick"),
        (TIERED.replace("scaled", "quick"), "no tier runs quick"),
        (TIERED.replace('"slow"', '"slwo"'), "invalid tags"),
        (TIERED.replace("run_tests()", ""), "exited without running it"),
        ("run_tests()", "has no tests"),
    ):
        with tree(program) as run:
            code, output = run()
            assert code != 0 and message in output, output


@test
def a_name_that_matches_nothing_is_an_error():
    with tree(TIERED) as run:
        assert run("quick", "quikc") == (2, "tests/run: no program or test is called quikc\n")
    done = subprocess.run([sys.executable, __file__, "quikc"], capture_output=True, text=True)
    assert done.returncode == 1 and "has no test called quikc" in done.stderr, done


@test
def a_failed_test_is_not_run_again_and_repeat_reports_its_rate():
    program = """
@test
def fails_first():
    with open("runs", "a") as runs:
        assert (runs.tell(), runs.write("x"))[0] > 0
@test
def passes(): pass
run_tests()
"""
    with tree(program) as run:
        code, output = run("--repeat", "4", "--jobs", "1")
        assert code == 1 and output.endswith("7 passed, 1 failed, 0 skipped\n"), output
        assert " 25% failed (1 of 4): tests/a_test.py fails_first\n" in output
        assert "  0% failed (0 of 4): tests/a_test.py passes\n" in output


@test
def a_program_sees_neither_the_ports_nor_the_processes_of_others():
    if isolation.why_unavailable():
        raise Skip("no network namespace is available")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        program = f"""
@test
def alone():
    socket.create_server({taken.getsockname()}).close()
    commands = [open(f"/proc/{{pid}}/cmdline").read() for pid in os.listdir("/proc") if pid.isdigit()]
    assert not [c for c in commands if "discovery_test" in c] and os.getuid() == {os.getuid()}
run_tests()
"""
        with tree(program) as run:
            code, output = run()
            assert code == 0, output


def interrupt_run(number, forbid_namespaces):
    with copy_of_harness(STARTS_A_CHILD) as (top, command):
        if forbid_namespaces:
            (top / "unshare").symlink_to(shutil.which("false"))
        env = dict(os.environ, PATH=f"{top}:{os.environ['PATH']}")
        with subprocess.Popen(["env", "--default-signal", *command], cwd=top, env=env) as runner:
            eventually((top / "started").exists)
            runner.send_signal(number)
        assert runner.returncode == 128 + number
        with (top / "lock").open() as lock:
            eventually(lambda: fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB) is None, retry=BlockingIOError)


@test
def an_interrupted_run_leaves_no_process():
    interrupt_run(signal.SIGTERM, forbid_namespaces=False)
    for number in signal.SIGTERM, signal.SIGINT, signal.SIGHUP:
        interrupt_run(number, forbid_namespaces=True)


@test
def each_program_is_a_session():
    with tempfile.TemporaryDirectory() as folder:
        run = Run(Job("a_test.py", "check", ("sleep", "300"), ("a",)), Path(folder, "a.log"))
        run.start(Path(folder))
        try:
            assert os.getsid(run.process.pid) == run.process.pid
        finally:
            with contextlib.redirect_stdout(None):  # its result is not this test's
                run.finish()


@test
def few_tests_with_faults_run_at_once_and_none_beside_the_compiler():
    plain, faults = (Job("a_test.py", "check", (), ("a",), faults=has_faults) for has_faults in (False, True))
    running = [Run(faults, Path())] * MAX_WITH_FAULTS
    assert may_start(faults, running[1:], compiling=False, limit=8)
    assert not may_start(faults, running, compiling=False, limit=8)
    assert not may_start(faults, [], compiling=True, limit=8)
    assert may_start(plain, running, compiling=True, limit=8)


run_tests()
