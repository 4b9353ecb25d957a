#!/usr/bin/env python3
"""The p99.9 latency of light Redis and Kafka clients, without and with broadcasts to 10,000 durable queues.

    ../tests/bench/broadcast_latency.py [--queues 10000] [--seconds 20] [--bytes 100] [--pause 1]

Run it in a build directory. Three nodes have the default settings. A Redis client sends SETs and a Kafka client
produces with acks=all, one request at a time and to all nodes. The phases are: no broadcast, the first broadcast,
which creates the logs, and later broadcasts with a pause after each confirm. Broadcasts should raise the p99.9 to
at most 3 times its quiet value. The exit code is 1 if they raise it more, or if a follower leaves the ISR.
"""

import argparse
import contextlib
import itertools
import multiprocessing
import os
import site
import sys
import time
from collections.abc import Callable, Iterator
from multiprocessing.connection import Connection
from pathlib import Path

sys.dont_write_bytecode = True
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
os.environ.setdefault("build", os.getcwd())
from amqp_cluster import healthy
from amqp_methods import bind_durable_queues, publish_confirmed
from local_cluster import QUEUE_PARTITIONS, Cluster
from node import UNREACHABLE, Node, eventually
from routed_clients import RoutedKafka, RoutedRedis
from wire import Amqp, batch

TARGET = 3
SPREAD = 6  # keys and topic partitions
REQUEST_PAUSE_S = 0.002
DECLARERS = 100
MAXIMUM = 1000  # per mille


def redis_request(nodes: list[Node]) -> Callable[[int], bool]:
    clients = [RoutedRedis(nodes) for _ in range(SPREAD)]  # each stays with its key's leader
    return lambda i: clients[i % SPREAD].call("SET", f"light:{i % SPREAD}", i) == b"OK"


def kafka_request(nodes: list[Node]) -> Callable[[int], bool]:
    client, record = RoutedKafka(nodes), batch([b"light"])
    client.create_topic("light", SPREAD)
    return lambda i: client.produce("light", i % SPREAD, record) == 0


CLIENTS = {"Redis": redis_request, "Kafka": kafka_request}


def run_client(protocol: str, nodes: list[Node], pipe: Connection) -> None:
    """Answers each message with the latencies since the previous one. Threads would wait for each other."""
    request, latencies = CLIENTS[protocol](nodes), []
    for i in itertools.count():
        began = time.perf_counter()
        assert request(i), f"a {protocol} request failed"
        latencies.append(time.perf_counter() - began)
        if i > 2 * SPREAD and pipe.poll(REQUEST_PAUSE_S):
            pipe.recv()
            pipe.send(latencies)
            latencies = []


@contextlib.contextmanager
def light_clients(nodes: list[Node]) -> Iterator[Callable[[], dict[str, list[float]]]]:
    """Yields a function that returns the latencies since its last call."""
    pipes = {}

    def collect() -> dict[str, list[float]]:
        for pipe in pipes.values():
            pipe.send(None)
        return {protocol: pipe.recv() for protocol, pipe in pipes.items()}

    with contextlib.ExitStack() as stack:
        for protocol in CLIENTS:
            pipes[protocol], theirs = multiprocessing.Pipe()
            process = multiprocessing.get_context("fork").Process(target=run_client, args=(protocol, nodes, theirs))
            process.start()
            theirs.close()
            stack.callback(process.join)
            stack.callback(process.kill)
        collect()
        yield collect


def percentile_ms(latencies: list[float], per_mille: int) -> float:
    return 1000 * sorted(latencies)[min(len(latencies) * per_mille // MAXIMUM, len(latencies) - 1)]


def report(phases: dict[str, dict[str, list[float]]]) -> bool:
    """Whether all phases meet the target."""
    met = True
    print("| client | broadcast | requests | p50, ms | p99, ms | p99.9, ms | maximum, ms | p99.9 to quiet |")
    for protocol in CLIENTS:
        for phase, results in phases.items():
            latencies = results[protocol]
            figures = " | ".join(f"{percentile_ms(latencies, n):.2f}" for n in (500, 990, 999, MAXIMUM))
            ratio = percentile_ms(latencies, 999) / percentile_ms(phases["none"][protocol], 999)
            met &= ratio <= TARGET
            print(f"| {protocol} | {phase} | {len(latencies)} | {figures} | {ratio:.1f} |")
    return met


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--queues", type=int, default=10000)
    parser.add_argument("--seconds", type=float, default=20, help="of the quiet phase and of the later broadcasts")
    parser.add_argument("--bytes", type=int, default=100, help="of a message")
    parser.add_argument("--pause", type=float, default=1, help="seconds between a confirm and the next broadcast")
    options = parser.parse_args()
    with Cluster(3, "--node.threads=0", f"--cluster.total_partitions={QUEUE_PARTITIONS}") as cluster:  # the defaults
        eventually(lambda: healthy(cluster), 60, retry=UNREACHABLE)
        nodes = cluster.members
        clients = [Amqp(n.ports["amqp"], timeout=300) for n in nodes for _ in range(DECLARERS // 3)]
        bind_durable_queues(clients, "amq.fanout", options.queues)

        def broadcast() -> float:
            began = time.perf_counter()
            assert publish_confirmed(clients[0], "amq.fanout", [("", b"m" * options.bytes, b"")]) == 0
            took = time.perf_counter() - began
            time.sleep(options.pause)  # the slower follower and the high watermarks are still behind
            return took

        with light_clients(nodes) as collect:
            time.sleep(options.seconds)
            phases = {"none": collect()}
            first = broadcast()
            phases["first"] = collect()
            end, later = time.monotonic() + options.seconds, [broadcast()]
            while time.monotonic() < end:
                later.append(broadcast())
            phases["later"] = collect()
        left = sum(node.log().count("leaves the ISR") for node in nodes)
        met = report(phases)  # deleting the files can take minutes
        print(f"The first confirm took {first:.2f} s, and later ones {sum(later) / len(later):.2f} s on average.")
        print(f"Followers left the ISR {left} times. The target is a ratio of at most {TARGET}.", flush=True)
    return 0 if met and left == 0 else 1


if __name__ == "__main__":
    sys.exit(main())
