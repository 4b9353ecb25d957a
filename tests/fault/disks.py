"""Disks that a fault can hurt: by disk_shim.c, by being small, or by changing their files."""

import ctypes
import mmap
import os
import subprocess

from logs import read_segment

FAIL, DIE_BEFORE, DIE_BEHIND = 1, 2, 3
SMALL_MIB = 512


class Orders(ctypes.Structure):
    """struct orders of disk_shim.c."""

    _fields_ = [
        ("sync_ms", ctypes.c_uint32),
        ("waited", ctypes.c_uint32),
        ("action", ctypes.c_uint32),
        ("pattern", ctypes.c_char * 256),
        ("hit", ctypes.c_char * 1024),
    ]

    def arm(self, action: int, pattern: str) -> None:
        self.hit, self.pattern = b"", pattern.encode()
        self.action = action  # last: the process reads the pattern from now on


def shimmed(cluster) -> None:
    """Gives each node its Orders as `disk`."""
    for node in cluster.nodes.values():
        with open(node.preload("disk"), "r+b") as f:
            node.disk = Orders.from_buffer(mmap.mmap(f.fileno(), 0))


def small(cluster) -> None:
    """Each data directory on a tmpfs. It is mounted in the namespace of a process that waits for the end of its
    input, and reached through that one's /proc: however the test ends, no mount is left."""
    for node in cluster.nodes.values():
        folder = os.path.join(node.root, "small")
        os.mkdir(folder)
        script = f'mount -t tmpfs -o size={SMALL_MIB}m tmpfs "$0" && echo mounted && exec cat'
        argv = ["unshare", "-m", "--propagation", "slave", "sh", "-c", script, folder]
        holder = cluster.owned.enter_context(subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        assert holder.stdout.readline() == b"mounted\n", "no tmpfs can be mounted"
        node.data = f"/proc/{holder.pid}/root{folder}/data"


def others_file(node) -> str:
    return os.path.join(os.path.dirname(node.data), "others")


def free_bytes(node) -> int:
    v = os.statvfs(node.data)
    assert v.f_blocks * v.f_frsize == SMALL_MIB << 20, "this is no small disk"
    return v.f_bavail * v.f_frsize


def crowd(node, left: int) -> None:
    """Somebody else takes all of a small disk but `left` bytes."""
    with open(others_file(node), "ab", buffering=0) as f:
        most = free_bytes(node)  # not the spare blocks that the node releases meanwhile
        while (more := min(free_bytes(node) - left, most)) > 0:
            try:
                most -= f.write(bytes(min(more, 1 << 20)))
            except OSError:  # the node was quicker
                return


def flip(path: str, rng, part: float = 1.0) -> int:
    """One bit in the first `part` of a file, on the disk too; of a segment, among its batches. Returns where."""
    size = sum(b.length for b in read_segment(path)) if path.endswith(".log") else os.path.getsize(path)
    at = rng.randrange(int(size * part))
    with open(path, "r+b", buffering=0) as f:
        os.pwrite(f.fileno(), bytes([os.pread(f.fileno(), 1, at)[0] ^ 1 << rng.randrange(8)]), at)
        os.fsync(f.fileno())
    return at
