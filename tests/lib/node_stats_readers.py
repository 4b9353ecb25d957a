"""Reads a node's counters, disk usage and audit log."""

import contextlib
import glob
import json
import os
import re
import urllib.request
from pathlib import Path

from node import Node
from wire import Resp

MIB = 1 << 20


def with_audit_file(*args):
    node = Node(*args)
    path = Path(node.root) / "audit.jsonl"
    node.args.append(f"--audit.file={path}")
    return node, path


def audit_events(lines):
    fields = "event", "protocol", "user", "action", "resource", "verdict"
    return [" | ".join(json.loads(line)[f] for f in fields) for line in lines]


def info(node, name):
    return int(re.search(rb"\n%s:(\d+)" % name.encode(), Resp(node.ports["resp"]).call("INFO"))[1])


def metric(node, name):
    text = urllib.request.urlopen("http://127.0.0.1:%d/metrics" % node.ports["http"], timeout=20).read().decode()
    return float(re.search(r"^%s (\S+)" % name, text, re.M).group(1))


def rounds(node):
    return metric(node, "gomsg_log_sync_rounds_total")


def disk_held(node, pattern="p-*/*/*"):
    total = 0
    for path in glob.glob(f"{node.data}/{pattern}"):
        with contextlib.suppress(FileNotFoundError):
            total += os.stat(path).st_size
    return total


def snapshot_sizes(node):
    return [int(n) for n in re.findall(r'msg="snapshot" .* bytes=(\d+)', node.log())]
