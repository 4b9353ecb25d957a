"""Disks that lose power: what no sync has covered is gone.

A data directory lies on ext4 in a loop file. What the kernel has not written to that file is in the page cache only,
so a copy of the file is the disk after a power cut. As in disks.small, a process holds the mount in a namespace of
its own: however the test ends, neither a mount nor a loop device is left.
"""

import contextlib
import filecmp
import os
import subprocess
from pathlib import Path

from local_cluster import Cluster
from node import Node, eventually
from runner import report_skip

SIZE = 4 << 30  # sparse
# No commits by the clock, no flushes at a rename: nothing is durable by luck that need not be.
OPTIONS = "loop,commit=600,noauto_da_alloc,noinit_itable,noatime"
HOLD = f'mount -t ext4 -o {OPTIONS} "$0" "$1" && echo mounted && exec cat'


class Disk:
    def __init__(self, node: Node) -> None:
        self.node, self.image, self.folder = node, Path(node.root, "disk.img"), Path(node.root, "disk")
        self.mounted = node.cluster.owned.enter_context(contextlib.ExitStack())
        self.folder.mkdir()
        with self.image.open("wb") as f:
            f.truncate(SIZE)
        subprocess.run(["mkfs.ext4", "-q", "-E", "lazy_journal_init=1", self.image], check=True, capture_output=True)
        self.mount()

    def mount(self) -> None:
        argv = ["unshare", "-m", "--propagation", "slave", "sh", "-c", HOLD, str(self.image), str(self.folder)]
        pipe = subprocess.PIPE
        holder = self.mounted.enter_context(subprocess.Popen(argv, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT))
        assert holder.stdout is not None
        if (said := holder.stdout.readline()) != b"mounted\n":
            raise OSError(said.decode().strip())
        self.node.data = f"/proc/{holder.pid}/root{self.folder}/data"

    def writes(self) -> tuple[str, ...]:
        """The loop device's counts of writes and discards that are over, and of requests under way."""
        device = Path(self.node.data).parent.stat().st_dev
        counts = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()
        return counts[4], counts[11], counts[8]

    def copy_to(self, copy: Path) -> bool:
        """False: the kernel wrote meanwhile, so that no moment had this disk."""
        before = self.writes()
        subprocess.run(["cp", "--reflink=auto", "--sparse=always", self.image, copy], check=True)
        return before == self.writes() and before[-1] == "0"

    def cut(self) -> list[str]:
        """Of a node that was killed. Returns the files that have lost something."""
        copy, cached = self.image.with_suffix(".cut"), Path(self.node.data)
        eventually(lambda: self.copy_to(copy), 60)
        copy.replace(self.image)
        with self.mounted.pop_all():
            self.mount()
            names = [str(p.relative_to(cached)) for p in cached.rglob("*") if p.is_file()]
            _, changed, gone = filecmp.cmpfiles(cached, self.node.data, names, shallow=False)
        return changed + gone


def looped(cluster: Cluster) -> dict[Node, Disk]:
    """A disk for each node, or none where this machine cannot mount loop files."""
    folders = {node: node.data for node in cluster.nodes.values()}
    try:
        return {node: Disk(node) for node in folders}
    except (OSError, subprocess.CalledProcessError) as e:
        report_skip("the loss of unsynced blocks", f"no ext4 on a loop file: {e}")
        for node, folder in folders.items():
            node.data = folder
        return {}
