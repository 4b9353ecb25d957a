"""Runs jobs in parallel, and writes a log and a result file for tests/summary for each.

Tests with faults rely on the server's default timers, so few of them run at once, and none beside the compiler.
Each job is a session. Linux shares the processors equally among sessions (autogroups, see sched(7)), so a job with many
busy threads cannot starve the others.
"""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import isolation
from discovery import Job
from harness_settings import TOP

CORES = len(os.sched_getaffinity(0))
MAX_WITH_FAULTS = min(CORES, 2)
MAX_COMPILED = CORES  # these use the processor; the Python tests mostly wait
RESULTS = {0: "PASS", 77: "SKIP"}
# SIGINT makes Python print where it hung, and stop its nodes.
HANG_LIMIT = ["timeout", "--foreground", "--verbose", "--signal=INT", "--kill-after=30", "60m"]
CLEANUP_SECONDS = 10


@dataclass
class Run:
    job: Job
    log: Path
    result: str = ""
    process: subprocess.Popen[bytes] | None = None
    scratch: str | None = None
    started: float = 0.0
    cpu_seconds: float = 0.0

    @property
    def has_pid_namespace(self) -> bool:
        """Criterion and the simulators name files in shared folders by their process id, so it must be unique."""
        return not self.job.compiled and not isolation.why_unavailable()

    def start(self, build: Path) -> None:
        env = dict(os.environ, build=str(build), srcdir=str(TOP))
        env["CRITERION_VERBOSITY_LEVEL"] = "1"  # so that Criterion names its skips
        env["LSAN_OPTIONS"] = f"suppressions={TOP}/tests/lsan.supp:print_suppressions=0"
        if not isolation.why_unavailable() and not self.job.downloads:  # else it shares the locks on ports
            self.scratch = env["TMPDIR"] = tempfile.mkdtemp(prefix="gt")
            os.chmod(self.scratch, 0o1777)
        command = isolation.isolated([*HANG_LIMIT, *self.job.command], not self.job.downloads, self.has_pid_namespace)
        self.log.parent.mkdir(parents=True, exist_ok=True)
        self.started = time.monotonic()
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                command, cwd=build, env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )

    def end_processes(self) -> None:
        """A PID namespace ends with its first process. Without one, the program leads a process group."""
        assert self.process is not None
        if not self.has_pid_namespace:
            with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
                os.killpg(self.process.pid, signal.SIGINT)  # lets it stop its daemons and remove its files
                self.process.wait(CLEANUP_SECONDS)
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
        self.process.kill()

    def unreported_tests(self) -> list[str]:
        log = self.log.read_text(errors="replace")
        reported = set(re.findall(r"(?:ok|skip) (\S+) [(-]", log))
        return [] if "skip all tests - " in log else [name for name in self.job.tests if name not in reported]

    def hide_other_tier(self) -> None:
        """Criterion reports the tests that its filter leaves out as skipped."""

        def keep_if_selected(skip: re.Match[str]) -> str:
            is_slow = f"{skip[1]}/{skip[2]}" in self.job.slow_units
            return skip[0] if is_slow == (self.job.label == "slow") else ""

        log = self.log.read_text(errors="replace")
        self.log.write_text(re.sub(r".*SKIP.* (\w+)::(\w+): Test is disabled\n", keep_if_selected, log))

    def has_ended(self) -> bool:
        assert self.process is not None
        before = os.times()
        ended = self.process.poll() is not None
        self.cpu_seconds = sum(os.times()[2:4]) - sum(before[2:4])
        return ended

    def finish(self) -> None:
        assert self.process is not None
        self.end_processes()
        self.result = RESULTS.get(self.process.wait(), "FAIL")
        if self.job.slow_units:
            self.hide_other_tier()
        if self.result != "FAIL" and (missing := self.unreported_tests()):
            self.result = "FAIL"
            with self.log.open("a") as log:
                log.writelines(f"not ok {name}\n    the program exited without running it\n" for name in missing)
        self.log.with_suffix(".trs").write_text(f":global-test-result: {self.result}\n")
        if self.scratch is not None:
            shutil.rmtree(self.scratch, ignore_errors=True)
        cost = f"{time.monotonic() - self.started:.0f} s, CPU {self.cpu_seconds:.0f} s"
        print(f"{self.result}: {self.job.program} ({self.job.label}, {cost})", flush=True)


def may_start(job: Job, running: Sequence[Run], compiling: bool, limit: int) -> bool:
    if len(running) + compiling >= limit or (compiling and (job.compiled or job.faults)):
        return False
    if job.faults:
        return sum(run.job.faults for run in running) < MAX_WITH_FAULTS
    return not job.compiled or sum(run.job.compiled for run in running) < MAX_COMPILED


def start_compiler(build: Path, log: Path) -> subprocess.Popen[bytes]:
    log.parent.mkdir(parents=True, exist_ok=True)
    with log.open("wb") as output:
        make = ["make", "-C", str(build), "-s", "-k", f"-j{CORES}"]
        # Python tests start these while the rest compiles. The second run reports any error.
        subprocess.run([*make, "gomsgd", "gomsgctl"], stdout=output, stderr=output, check=False)
        return subprocess.Popen([*make, "test-programs"], stdin=subprocess.DEVNULL, stdout=output, stderr=output)


def run_all(runs: Sequence[Run], build: Path, results: Path, limit: int) -> None:
    """Jobs that cannot overlap freely start first, and among them the largest, so that none runs alone at the end."""
    waiting = sorted(runs, key=lambda run: (not run.job.faults, not run.job.compiled, -len(run.job.tests)))
    running: list[Run] = []
    compiler = start_compiler(build, results / "compile.log") if any(run.job.compiled for run in runs) else None
    try:
        while waiting or running:
            if compiler is not None and compiler.poll() is not None:
                if compiler.returncode != 0:
                    (results / "compile.trs").write_text(":global-test-result: FAIL\n")
                    waiting = [run for run in waiting if not run.job.compiled]
                compiler = None
            for run in list(running):
                if run.has_ended():
                    running.remove(run)
                    run.finish()
            for run in list(waiting):
                if may_start(run.job, running, compiler is not None, limit):
                    waiting.remove(run)
                    run.start(build)
                    running.append(run)
            time.sleep(0.05)
    finally:
        for run in running:
            run.finish()
        if compiler is not None:
            compiler.terminate()
            compiler.wait()
