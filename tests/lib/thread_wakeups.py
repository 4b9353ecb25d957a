"""Counts how often the threads of nodes have gone to sleep."""

import contextlib
import re
from collections import Counter
from pathlib import Path


def wakeups(nodes):
    """By the name of the thread."""
    counts = Counter()
    for task in (task for node in nodes for task in Path(f"/proc/{node.pid}/task").iterdir()):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            fields = dict(re.findall(r"(\w+):\t(.*)", (task / "status").read_text()))
            counts[fields["Name"]] += int(fields["voluntary_ctxt_switches"])
    return counts
