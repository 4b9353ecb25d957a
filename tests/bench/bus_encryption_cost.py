#!/usr/bin/env python3
"""Compares three nodes with and without encryption between them, at the default ack levels.

The two clusters take turns under the same load. Each figure is the median over the rounds of the CPU time
of all server threads per operation. Run it in a build directory, on a quiet machine.
"""

import argparse
import contextlib
import os
import statistics
import time
from collections.abc import Callable, Iterator

from node_scaling import BATCH, Nodes, Requests, amqp_requests, cpu_seconds, kafka_requests, redis_requests

# isort: split
from local_cluster import Cluster, healthy, node_id
from routed_clients import RoutedRedis

OPTIONS = {"plain": ("--cluster.secret=", "--security.allow_unauthenticated=true"), "encrypted": ()}


def single_sets(size: int) -> Callable[[Nodes], Requests]:
    """One client that waits for each reply. The values do not compress."""

    def write(nodes: Nodes) -> Iterator[None]:
        client, value = RoutedRedis(list(nodes.values())), os.urandom(size)
        while True:
            assert client.call("SET", "k", value) == b"OK"
            yield

    return lambda nodes: [write(nodes)]


LOADS = {  # name: the requests, and the operations in each
    "SET of 100 bytes, one client": (single_sets(100), 1),
    "SET of 100 KiB, one client": (single_sets(100 << 10), 1),
    f"SET of 100 bytes, pipelines of {BATCH}": (redis_requests, BATCH),
    f"Produce of 100 bytes, batches of {BATCH}": (kafka_requests, BATCH),
    f"confirmed publish of 100 bytes, {BATCH} at a time": (amqp_requests, BATCH),
}


def measure(nodes: Nodes, requests: Requests, seconds: float) -> tuple[float, float]:
    """Return microseconds of CPU per request, and requests per second."""
    count, before, start = 0, sum(cpu_seconds(nodes)), time.monotonic()
    while time.monotonic() < start + seconds:
        next(requests[count % len(requests)])
        count += 1
    return (sum(cpu_seconds(nodes)) - before) * 1e6 / count, count / (time.monotonic() - start)


def main() -> None:
    """Print one row per load."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1.5)
    args = parser.parse_args()
    with contextlib.ExitStack() as stack:
        clusters = []
        for options in OPTIONS.values():
            cluster = stack.enter_context(Cluster(3, *options))
            healthy(cluster)
            clusters.append({node_id(m): m for m in cluster.members})
        time.sleep(7)  # leaders return to their preferred replicas
        print("| load | plain, us | encrypted, us | CPU time | throughput |\n" + "|---" * 5 + "|")
        for name, (make, operations) in LOADS.items():
            turns = [(nodes, make(nodes)) for nodes in clusters]
            rounds = [[measure(*turn, args.seconds) for turn in turns] for _ in range(args.rounds + 1)][1:]
            plain, encrypted = ([statistics.median(r[i][k] for r in rounds) for k in (0, 1)] for i in (0, 1))
            costs = f"{plain[0] / operations:.2f} | {encrypted[0] / operations:.2f}"
            print(f"| {name} | {costs} | {encrypted[0] / plain[0]:.2f} | {encrypted[1] / plain[1]:.2f} |", flush=True)


if __name__ == "__main__":
    main()
