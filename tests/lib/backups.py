"""Creates and restores backups with gomsgctl."""

import contextlib
import json
import os
import subprocess

from backup_load import USER
from node import BUILD, PATIENCE, Node

SMALL = ["--cluster.total_partitions=4", "--node.threads=2", "--log.segment_bytes=1MiB"]


def spawn(*words):
    return subprocess.Popen(
        [os.path.join(BUILD, "gomsgctl"), "--json", *map(str, words)],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env=dict(os.environ, GOMSG_PASSWORD=USER),
    )


def finish(process, code=0):
    """The answer, or what was said."""
    try:
        out, said = process.communicate(timeout=120 * PATIENCE)
    finally:
        process.kill()
    assert process.returncode == code, (process.args, process.returncode, said)
    return json.loads(out) if code == 0 and out else said


def ctl(*words, code=0):
    return finish(spawn(*words), code)


def back_up(node, folder, *more, code=0):
    return ctl("-d", node.data, "backup", folder, *more, code=code)


@contextlib.contextmanager
def restored(folder):
    with Node(*SMALL) as node:
        ctl("restore", folder, node.data)
        yield node.start()
