"""Unpacks the data directories that released builds wrote."""

import os
import tarfile
import uuid
from pathlib import Path

from corruption import set_boot_id


def unpack(release, name, nodes):
    """Gives each node the directory that the one in its place had."""
    with tarfile.open(release / f"{name}.tar.xz") as archive:
        for i, node in enumerate(nodes, 1):
            os.makedirs(node.root, exist_ok=True)
            archive.extractall(node.root, [m for m in archive if m.name.split("/")[0] == f"n{i}"])
            os.rename(os.path.join(node.root, f"n{i}"), node.data)
            if name.endswith("-killed"):  # with another boot's id, the kill would count as a power loss
                set_boot_id(node, uuid.UUID(Path("/proc/sys/kernel/random/boot_id").read_text().strip()).bytes)
