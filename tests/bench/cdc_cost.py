#!/usr/bin/env python3
"""What a capture costs writers, and how long its snapshot takes.

    cdc_cost.py [--requests 1000000] [--rounds 3]

One node. redis-benchmark sets keys in pipelines without a capture, beside one of other keys, and
under one. Printed are the medians of writes a second and of the server's processor time for each,
the courier's included. Run it in a build directory. Not part of any check: it measures.
"""

import argparse
import json
import site
import statistics
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from node import UNREACHABLE, Node, eventually
from wire import Resp

CASES = {
    "no capture": "",
    "other keys captured": "--match user:*",
    "captured": "--match key:*",
    "captured, with before": "--match key:* --before",
}


def ask(node: Node, words: str) -> Any:
    return json.loads(Resp(node.control).call("GOMSG", *words.split()))


def wait_until_through(node: Node) -> None:
    eventually(
        lambda: all(c["state"] == "live" for c in ask(node, "cdc list")) and not ask(node, "outbox"),
        600,
        retry=UNREACHABLE,
    )


def write(options: str, requests: int) -> tuple[float, float]:
    with Node("--kv.outbox_max_bytes=1GiB") as node:
        node.start()
        if options:
            ask(node, "cdc enable --topic t --no-snapshot " + options)
        load = f"redis-benchmark -p {node.ports['resp']} -t set -d 100 -r 100000 -P 16 -q -n {requests}"
        began, cpu = time.monotonic(), node.cpu_seconds()
        subprocess.run(load.split(), check=True, stdout=subprocess.DEVNULL)
        wait_until_through(node)
        return requests / (time.monotonic() - began), (node.cpu_seconds() - cpu) / requests * 1e6


def snapshot(keys: int) -> float:
    with Node() as node:
        Resp(node.start().ports["resp"]).call("DEBUG", "POPULATE", keys, "key", 100)
        began = time.monotonic()
        ask(node, "cdc enable --topic t --match key:*")
        wait_until_through(node)
        return time.monotonic() - began


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--requests", type=int, default=1000000)
    parser.add_argument("--rounds", type=int, default=3)
    args = parser.parse_args()
    for name, options in CASES.items():
        rates, costs = zip(*(write(options, args.requests) for _ in range(args.rounds)), strict=True)
        print(f"{name:24}{statistics.median(rates):10.0f} writes/s{statistics.median(costs):7.2f} us each")
    print(f"snapshot of {args.requests} keys: {snapshot(args.requests):.1f} s")


if __name__ == "__main__":
    main()
