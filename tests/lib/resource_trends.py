"""Samples a node's resources, and decides whether a series of samples keeps rising."""

import contextlib
import os
import re
from itertools import pairwise

KIB, MIB = 1 << 10, 1 << 20
WINDOWS, MIN_SAMPLES = 3, 16
# The growth from one window to the next that is still noise. For memory, it also covers bounded histories that
# take up to an hour to fill: the topology events and the samples of the management API.
TOLERANCES = {
    "heap bytes": 2 * MIB,
    "anonymous bytes": 3 * MIB,
    "threads": 2,
    "descriptors": 8,
    "files": 12,
    "disk bytes": 512 * KIB,
    "metric series": 12,
}
# These grow for many minutes before they are rewritten, so they have a limit instead of a trend.
METADATA_LOGS, METADATA_BYTES_MAX = ("raft/log-", "ledger", "journal"), 64 * MIB


def levels(samples):
    """The lower quartile of each window, which ignores bursts. The first quarter of the samples is warm-up."""
    assert len(samples) >= MIN_SAMPLES, f"{len(samples)} samples are too few for a trend"
    size = len(samples) // (WINDOWS + 1)
    starts = range(len(samples) - WINDOWS * size, len(samples), size)
    return [sorted(samples[start : start + size])[size // 4] for start in starts]


def keeps_rising(samples, tolerance):
    """A single step, such as a table that doubles once, is not a trend."""
    return all(later - earlier > tolerance for earlier, later in pairwise(levels(samples)))


def written_bytes(path):
    """Without the space that a memory-mapped segment has reserved."""
    with open(path, "rb") as file:
        return os.lseek(file.fileno(), 0, os.SEEK_HOLE) if file.read(1) else 0


def disk_usage(data):
    files = data_bytes = metadata_bytes = 0
    for folder, folders, names in os.walk(data):
        files += len(folders) + len(names)
        for path in (os.path.join(folder, name) for name in names if name not in ("ctl.sock", "spare")):
            with contextlib.suppress(FileNotFoundError):
                if os.path.relpath(path, data).startswith(METADATA_LOGS):
                    metadata_bytes += os.path.getsize(path)
                else:
                    data_bytes += written_bytes(path)
    assert metadata_bytes <= METADATA_BYTES_MAX, f"{METADATA_LOGS} in {data} have {metadata_bytes} bytes"
    return {"files": files, "disk bytes": data_bytes}


def sample(node):
    metrics = node.http("/metrics") + node.http("/metrics/per-object")
    with open(f"/proc/{node.pid}/status") as file:
        status = dict(line.split(":", 1) for line in file)
    return disk_usage(node.data) | {
        "heap bytes": int(float(re.search(r"^gomsg_memory_allocated_bytes (\S+)", metrics, re.MULTILINE)[1])),
        "anonymous bytes": int(status["RssAnon"].split()[0]) * KIB,
        "threads": int(status["Threads"]),
        "descriptors": node.open_files(),
        "metric series": sum(not line.startswith("#") for line in metrics.splitlines()),
    }
