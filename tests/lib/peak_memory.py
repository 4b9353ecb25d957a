"""The peak of a node's anonymous memory. VmHWM would include mapped logs, so a thread takes samples."""

import contextlib
import os
import threading

MIB = 1 << 20


class PeakMemory:
    def __init__(self, node, with_memory_files=False):
        self.pid, self.with_memory_files = node.pid, with_memory_files
        self.statm = os.open(f"/proc/{node.pid}/statm", os.O_RDONLY)
        self.peak, self.lock, self.done = 0, threading.Lock(), threading.Event()
        self.thread = threading.Thread(target=self.run)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.done.set()
        self.thread.join()
        os.close(self.statm)

    def memory_files(self):
        size = 0
        for entry in os.scandir(f"/proc/{self.pid}/fd"):
            with contextlib.suppress(OSError):  # closed meanwhile
                size += entry.stat().st_size if os.readlink(entry).startswith("/memfd:") else 0
        return size

    def now(self):
        _, resident, shared, *_ = map(int, os.pread(self.statm, 128, 0).split())
        return (resident - shared) * os.sysconf("SC_PAGESIZE") + (self.with_memory_files and self.memory_files())

    def run(self):
        while not self.done.wait(0.002):
            with self.lock:
                self.peak = max(self.peak, self.now())

    def take(self):
        """The peak since the previous call."""
        with self.lock:
            peak, self.peak = max(self.peak, self.now()), 0
        return peak
