#!/usr/bin/env python3
"""A topic as a Redis stream beside an ordinary stream, on one node, by redis-benchmark.

    build=BUILD tests/bench/topic_vs_native_redis_stream.py [ROUNDS]

The two take turns; a row has the medians of requests a second and of the server's time for one.
"""

import site
import statistics
import subprocess
import sys
from pathlib import Path

sys.dont_write_bytecode = True
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from access_clients import Admin
from node import Node
from wire import Resp

ADD = "XADD KEY * key k value " + "x" * 100
# name, requests, pipeline, command; the groups read what the adds have left
ROWS = [
    ("XADD", 50_000, 1, ADD),
    ("XADD, pipelines of 16", 400_000, 16, ADD),
    ("XREADGROUP COUNT 1", 30_000, 1, "XREADGROUP GROUP g1 c COUNT 1 STREAMS KEY >"),
    ("XREADGROUP COUNT 100", 4_000, 1, "XREADGROUP GROUP g2 c COUNT 100 STREAMS KEY >"),
    ("XREVRANGE COUNT 10", 20_000, 1, "XREVRANGE KEY + - COUNT 10"),
]


def measure(node: Node, requests: int, pipeline: int, command: str) -> tuple[float, float]:
    before = node.cpu_seconds()
    flags = f"-h 127.0.0.1 -p {node.ports['resp']} -n {requests} -P {pipeline} --csv"
    out = subprocess.check_output(["redis-benchmark", *flags.split(), *command.split()], text=True)
    return float(out.splitlines()[-1].split('","')[1]), (node.cpu_seconds() - before) / requests * 1e6


def main() -> None:
    rounds = int(sys.argv[1]) if len(sys.argv) > 1 else 5
    with Node() as node:
        Admin(node.start())("topics create topic --redis-stream")
        for key in "plain", "topic":
            for group in "g1", "g2":
                Resp(node.ports["resp"]).call("XGROUP", "CREATE", key, group, 0, "MKSTREAM")
        print(f"{'':24}{'ordinary/s':>12}{'topic/s':>12}{'ratio':>7}{'ordinary us':>13}{'topic us':>10}")
        for name, requests, pipeline, command in ROWS:
            runs = [
                measure(node, requests, pipeline, command.replace("KEY", "plain"))
                + measure(node, requests, pipeline, command.replace("KEY", "topic"))
                for _ in range(rounds)
            ]
            plain, plain_us, topic, topic_us = map(statistics.median, zip(*runs, strict=True))
            print(f"{name:24}{plain:12.0f}{topic:12.0f}{topic / plain:7.2f}{plain_us:13.1f}{topic_us:10.1f}")


if __name__ == "__main__":
    main()
