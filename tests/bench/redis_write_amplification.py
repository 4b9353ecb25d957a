#!/usr/bin/env python3
"""What small changes of large data cost.

    redis_write_amplification.py cpu [--valkey PROGRAM]
    redis_write_amplification.py disk [--nodes 1] [--data-mib 64] [--sent-mib 1024] [--value-bytes 1000]

cpu: the server's processor time for LREM, LINSERT, RENAME and MOVE on large values, beside Valkey's
with appendonly in the same run. disk: the bytes that each node writes and holds under steady
overwrites. Run it in a build directory. Not part of any check: it measures.
"""

import argparse
import contextlib
import os
import re
import site
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from local_cluster import Cluster
from node import UNREACHABLE, Node, eventually, free_port
from node_stats_readers import MIB, disk_held
from wire import Resp

Command = tuple[Any, ...]
ROUNDS = 5


def cpu_cases() -> Iterator[tuple[str, list[Command], list[Command]]]:
    """Name, preparation, measured commands."""
    for count, size in (40000, 500), (500000, 12):
        jobs = [f"{i} ".ljust(size, "x") for i in range(count)]
        fill: list[Command] = [("DEL", "l"), *(("RPUSH", "l", *jobs[i : i + 1000]) for i in range(0, count, 1000))]
        middle, shape = jobs[count // 2 :][:50], f"{count} x {size} bytes"
        yield f"LINSERT, middle of {shape}", fill, [("LINSERT", "l", "BEFORE", job, "new") for job in middle]
        yield f"LREM, middle of {shape}", [], [("LREM", "l", 1, job) for job in middle]
        yield f"LREM, near the tail of {shape}", [], [("LREM", "l", -1, job) for job in jobs[-20:-1020:-1]]
    yield "LREM, every second of 500000", [("RPUSH", "m", *["a", "b"] * 500)] * 500, [("LREM", "m", 0, "a")]
    fill = [("ZADD", "{z}", *(w for k in range(i, i + 1000) for w in (k, k))) for i in range(0, 200000, 1000)]
    yield "RENAME, 200000 members", fill, [("RENAME", "{z}", "{z}2"), ("RENAME", "{z}2", "{z}")] * 1000
    yield "MOVE and SELECT", [], [("MOVE", "{z}", 1), ("SELECT", 1), ("MOVE", "{z}", 0), ("SELECT", 0)] * 500


def cpu_us(pid: int, c: Resp, prepare: list[Command], commands: list[Command]) -> float:
    clock = (~pid << 3) | 2  # clock_getcpuclockid
    for command in prepare:
        c.call(*command)
    time.sleep(1.2 if prepare else 0)  # syncing the preparation is not measured
    before = time.clock_gettime(clock)
    for command in commands:
        c.call(*command)
    return (time.clock_gettime(clock) - before) * 1e6 / len(commands)


def measure_cpu(program: str) -> None:
    port = free_port()
    times: dict[str, list[list[float]]] = {}
    with Node("--kv.ack=leader") as node, tempfile.TemporaryDirectory() as folder:
        node.start()
        options = ["--bind", "127.0.0.1", "--port", str(port), "--dir", folder, "--save", "", "--appendonly", "yes"]
        valkey = subprocess.Popen([program, *options], stdout=subprocess.DEVNULL)
        try:
            time.sleep(1)
            servers = [(node.pid, Resp(node.ports["resp"])), (valkey.pid, Resp(port))]
            for _ in range(ROUNDS):
                for name, prepare, commands in cpu_cases():
                    times.setdefault(name, []).append([cpu_us(pid, c, prepare, commands) for pid, c in servers])
                for _, c in servers:
                    c.call("FLUSHALL")
        finally:
            valkey.terminate()
            valkey.wait()
    for name, rounds in times.items():
        ours, theirs = (statistics.median(column) for column in zip(*rounds, strict=True))
        print(f"{name:45} {ours:8.1f} us, Valkey {theirs:8.1f} us, ratio {ours / theirs:.2f}")


def disk_written(node: Node) -> int:
    with open(f"/proc/{node.pid}/io") as f:
        return int(re.findall(r"\nwrite_bytes: (\d+)", f.read())[0])


def measure_disk(nodes: list[Node], args: argparse.Namespace) -> None:
    clients, value = [Resp(node.ports["resp"]) for node in nodes], os.urandom(args.value_bytes)
    keys = [f"key:{i}" for i in range(args.data_mib * MIB // len(value))]
    batches = []
    for first in range(0, len(keys), 200):
        commands = [("SET", key, value) for key in keys[first : first + 200]]
        for c in clients:
            replies = zip(commands, c.pipeline(commands), strict=True)
            batches.append((c, [command for command, reply in replies if reply == b"OK"]))
    before, sent, peak = [disk_written(node) for node in nodes], 0, 0
    while sent < args.sent_mib * MIB:
        for i, (c, commands) in enumerate(batches):
            sent += c.pipeline(commands).count(b"OK") * len(value)
            if i % 100 == 0:
                peak = max(peak, *map(disk_held, nodes))
    time.sleep(5)
    written = max(disk_written(node) - start for node, start in zip(nodes, before, strict=True))
    held = max(map(disk_held, nodes))
    print(f"written {written / sent:.2f} times the values; held {held // MIB} MiB at rest, {peak // MIB} MiB at most")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=["cpu", "disk"])
    parser.add_argument("--valkey", default="valkey-server")
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=1)
    for name, default in ("--data-mib", 64), ("--sent-mib", 1024), ("--value-bytes", 1000):
        parser.add_argument(name, type=int, default=default)
    args = parser.parse_args()
    if args.what == "cpu":
        measure_cpu(args.valkey)
        return
    with contextlib.ExitStack() as stack:
        if args.nodes == 1:
            nodes = [stack.enter_context(Node("--kv.ack=leader"))]
            nodes[0].start()
        else:
            nodes = members = stack.enter_context(Cluster(3, "--kv.ack=leader")).members
            eventually(
                lambda: {row["health"] for row in members[0].gomsg("cluster", "partitions")} == {"ok"},
                60,
                retry=UNREACHABLE,
            )
        measure_disk(nodes, args)


if __name__ == "__main__":
    main()
