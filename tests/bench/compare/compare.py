#!/usr/bin/env python3
"""Compares GoMsg with Valkey, Redis, Kafka and RabbitMQ, each under its own load tool.

All servers run on the first core, and the load on the second; in the suite "stack" they share both.
A server is "short of CPU" if it uses 85 % of its core. Needs micromamba, Maven and Java 25.
Prints a Markdown table per suite, and writes the results and a chart to BUILD/bench-results.
"""

import argparse
import os
import re
import signal
import sys
from pathlib import Path

sys.dont_write_bytecode = True
import amqp_suite
import command_sweep
import kafka_suite
import link_suite
import redis_suite
import stack_suite
from bench_report import write_chart, write_table
from bench_servers import LOAD_CPU, Settings

SUITES = {
    "redis": redis_suite.operations,
    "memory": redis_suite.memory,
    "commands": command_sweep.commands,
    "kafka": kafka_suite.records,
    "amqp": amqp_suite.messages,
    "link": link_suite.records,
}
NAMES = [*SUITES, "stack"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("suites", nargs="*", help=f"{', '.join(NAMES)} (default: all)")
    parser.add_argument("--build", type=Path, default=Path(), help="the directory with gomsgd")
    parser.add_argument("--peers", type=Path, help="where the other servers are installed (default: BUILD/peers)")
    parser.add_argument("--baseline", type=Path, help="another build to measure too, except in link and stack")
    parser.add_argument("--nodes", type=int, choices=(1, 3), help="only this cluster size")
    parser.add_argument("--rows", type=re.compile, default="", help="only rows that match this regular expression")
    parser.add_argument("--scale", type=float, default=1, help="multiplies operation counts and warm-up times")
    args = parser.parse_args()
    if unknown := set(args.suites) - set(NAMES):
        parser.error(f"unknown suite: {', '.join(unknown)}")
    build = args.build.resolve()
    sizes = [args.nodes] if args.nodes else [1, 3]
    peers = (args.peers or build / "peers").resolve()
    settings = Settings(build, peers, sizes, args.rows, args.scale, args.baseline and args.baseline.resolve())
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    os.sched_setaffinity(0, {LOAD_CPU})
    results = build / "bench-results"
    results.mkdir(exist_ok=True)
    for name in args.suites or NAMES:
        if name == "stack":
            stack_suite.compare(settings, results)
        else:
            write_table(results, name, SUITES[name](settings))
    write_chart(results)


if __name__ == "__main__":
    main()
