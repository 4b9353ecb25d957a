"""Runs one program and checks its output.

A program takes the arguments SENTINELS MASTER DATABASE and follows cross/failover/trial.py: it
prints `acked N` or `error TEXT` for each write and, once its input ends, `read N` for each write
that exists. A job queue runs a second time with the extra argument `worker`. The worker prints
`ran N` for each job, so the evidence that a job ran does not depend on the server.
"""

import collections
import contextlib
import itertools
import os
import re
import signal
import subprocess
import threading
import time
from dataclasses import dataclass
from typing import IO

from sentinel_catalog import CATALOG

RESTART_INTERVAL_S = 1


@dataclass
class Fault:
    name: str
    outage_ms: int


class Program:
    def __init__(self, name: str, command: list[str], log_dir: str) -> None:
        self.name, self.command, self.entry = name, command, CATALOG[name]
        self.log_path = os.path.join(log_dir, name + ".log")
        self.failures: list[str] = []
        self.notes: list[str] = []
        self.faults: list[Fault] = []
        self.lock = threading.Lock()  # guards seen and errors
        self.seen: dict[str, dict[int, float]] = {"acked": {}, "read": {}, "ran": {}}
        self.errors: collections.Counter[str] = collections.Counter()
        self.writing, self.restarts, self.restarted_at = True, 0, 0.0
        self.writer, self.writer_output = self.spawn(command, subprocess.PIPE)
        self.worker = self.spawn_worker() if self.entry.jobs else None

    def spawn(self, command: list[str], stdin: int) -> tuple[subprocess.Popen[bytes], threading.Thread]:
        with open(self.log_path, "ab") as log:
            process = subprocess.Popen(command, stdin=stdin, stdout=subprocess.PIPE, stderr=log, process_group=0)
        thread = threading.Thread(target=self.parse, args=(process.stdout,), daemon=True)
        thread.start()
        return process, thread

    def spawn_worker(self) -> subprocess.Popen[bytes]:
        return self.spawn([*self.command, "worker"], subprocess.DEVNULL)[0]

    def parse(self, output: IO[bytes]) -> None:
        with output, open(self.log_path, "ab", buffering=0) as log:
            for line in output:
                now = time.monotonic()
                log.write(b"%.3f %s" % (now, line))
                word, _, rest = line.decode(errors="replace").rstrip().partition(" ")
                with self.lock:
                    if word in self.seen and rest.isdigit():
                        self.seen[word].setdefault(int(rest), now)
                    elif word == "error":
                        self.errors[re.sub(r"\d+", "#", rest)[:140]] += 1

    def numbers(self, word: str) -> dict[int, float]:
        """The numbers printed after this word, each with the time of its first appearance."""
        with self.lock:
            return dict(self.seen[word])

    def completed(self) -> dict[int, float]:
        """The acknowledged writes, or the acknowledged jobs that have run."""
        acked = self.numbers("acked")
        return {n: at for n, at in self.numbers("ran").items() if n in acked} if self.entry.jobs else acked

    def missing(self) -> set[int]:
        return self.numbers("acked").keys() - self.numbers("ran" if self.entry.jobs else "read").keys()

    def is_idle(self) -> bool:
        """Whether the latest acknowledged job has run."""
        return not self.entry.jobs or max(self.numbers("acked"), default=-1) not in self.missing()

    def supervise(self) -> None:
        if self.failures:
            return
        if self.writing and self.writer.poll() is not None:
            self.failures.append("the writer exited early")
        if self.worker is None or self.worker.poll() is None:
            return
        if not self.entry.worker_exits:
            self.failures.append("the worker exited with %d" % self.worker.returncode)
        elif time.monotonic() > self.restarted_at + RESTART_INTERVAL_S:
            self.worker = self.spawn_worker()
            self.restarts, self.restarted_at = self.restarts + 1, time.monotonic()

    def record_fault(self, name: str, begin: float) -> None:
        completed = self.completed()
        times = [begin, *sorted(at for at in completed.values() if at > begin), time.monotonic()]
        outage = max(b - a for a, b in itertools.pairwise(times))
        self.faults.append(Fault(name, round(outage * 1000)))

    def stop_writing(self) -> None:
        assert self.writer.stdin
        self.writing = False
        self.writer.stdin.close()

    def drained(self) -> bool:
        exited = self.writer.poll() is not None and not self.writer_output.is_alive()
        return exited and not (self.entry.jobs and self.missing())

    def verify(self) -> None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.writer.wait(5)  # nothing has waited for a program that failed earlier
            self.writer_output.join(5)
        if self.writer.returncode != 0:
            self.failures.append("the writer did not finish (exit status %s)" % self.writer.returncode)
        missing = self.missing()
        self.notes.append("%d acknowledged, %d missing" % (len(self.numbers("acked")), len(missing)))
        if missing:
            verb = "run" if self.entry.jobs else "read back"
            self.failures.append("%d acknowledged but not %s: %s" % (len(missing), verb, sorted(missing)[:10]))
        if self.restarts:
            self.notes.append("worker restarts: %d" % self.restarts)
        with self.lock:
            self.notes += ["%d x %s" % (count, text) for text, count in self.errors.most_common(4)]

    def close(self) -> None:
        for process in (self.writer, self.worker):
            if process is not None and process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
