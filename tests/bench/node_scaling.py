#!/usr/bin/env python3
"""Compares a large cluster with three nodes: CPU time per operation, and the busiest node against the mean.

Every node gets the same throttled load in both clusters, so the total grows with the cluster. Clients connect
to leaders, and send pipelined SETs, Produce batches with acks=all, and confirmed publishes to bounded queues.
CPU time is that of all server threads, including their idle work. The rows are comparable only if both
clusters reach the requested rate, which needs a quiet machine. Run it in a build directory.
"""

import argparse
import itertools
import os
import site
import statistics
import sys
import time
from collections.abc import Iterator
from pathlib import Path

sys.dont_write_bytecode = True
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
os.environ.setdefault("build", os.getcwd())
from access_clients import pack
from amqp_cluster import confirmed_to
from amqp_methods import table
from kafka_flexible import describe_partitions
from local_cluster import Cluster, healthy, node_id, partitions, slot_of
from node import Node, eventually
from wire import Amqp, Kafka, Resp, batch

BATCH = 200  # operations per request
VALUE = b"x" * 100
Nodes = dict[int, Node]
Requests = list[Iterator[None]]  # each step reads the previous response and sends the next request


def redis_requests(nodes: Nodes) -> Requests:
    """One request per partition."""

    def write(client: Resp, data: bytes) -> Iterator[None]:
        while True:
            client.send(data)
            yield
            assert client.read(5 * BATCH) == b"+OK\r\n" * BATCH

    records = [p for p in partitions(nodes[1]) if p["use"] == "general"]
    tags = {slot_of(str(i)) * len(records) // 16384: i for i in range(20000)}
    requests: Requests = []
    for p in records:
        client = Resp(nodes[p["leader"]].ports["resp"])
        data = b"".join(client.encode("SET", f"{{{tags[p['partition']]}}}{i}", VALUE) for i in range(BATCH))
        requests.append(write(client, data))
    return requests


def kafka_requests(nodes: Nodes) -> Requests:
    """One request per partition of a topic with two partitions per node."""

    def write(client: Kafka, index: int) -> Iterator[None]:
        eventually(lambda: client.produce("load", index, data)[0] == 0)
        body = pack(b"\xff" * 4, 10000, [("load", [(index, len(data), data)])])  # no transaction, acks=all
        while True:
            client.request(0, 3, body)
            yield
            assert client.response()[18:20] == b"\0\0"

    data, admin = batch([VALUE] * BATCH), Kafka(nodes[1].ports["kafka"])
    assert admin.create_topic("load", 2 * len(nodes), 3) == 0
    described = describe_partitions(admin, ["load"])[0][0][2]
    return [write(Kafka(nodes[leader].ports["kafka"]), index) for index, leader, *_ in described]


def amqp_requests(nodes: Nodes) -> Requests:
    """One request per queue, with four queues per node."""

    def write(client: Amqp, data: bytes) -> Iterator[None]:
        for total in itertools.count(BATCH, BATCH):
            client.send(data)
            yield
            assert not confirmed_to(client, total)

    requests: Requests = []
    for i, node in enumerate(list(nodes.values()) * 4):
        client, queue = Amqp(node.ports["amqp"]), f"load{i}"
        client.declare(queue, arguments=table(x_queue_leader_locator="client-local", x_max_length=1000))
        client.confirm_select()
        requests.append(write(client, client.publish_bytes(queue, VALUE) * BATCH))
    return requests


def cpu_seconds(nodes: Nodes) -> list[float]:
    """Of each node."""
    tasks = (Path(f"/proc/{node.pid}/task").glob("*/schedstat") for node in nodes.values())
    return [sum(int(path.read_text().split()[0]) for path in paths) / 1e9 for paths in tasks]


def measure(nodes: Nodes, requests: Requests, rate: int, seconds: float) -> tuple[float, float, float]:
    """Return microseconds of CPU per operation, the busiest node over the mean, and the rate per node."""
    count, interval = 0, BATCH / rate / len(nodes)
    before, start = cpu_seconds(nodes), time.monotonic()
    while (now := time.monotonic() - start) < seconds:
        if count * interval > now:
            time.sleep(count * interval - now)
        next(requests[count % len(requests)])
        count += 1
    used = [end - begin for end, begin in zip(cpu_seconds(nodes), before, strict=True)]
    operations, elapsed = count * BATCH, time.monotonic() - start
    return sum(used) * 1e6 / operations, max(used) / statistics.mean(used), operations / elapsed / len(nodes)


def run(size: int, args: argparse.Namespace, baseline: dict[str, float]) -> None:
    """Print one row per protocol. The first cluster fills `baseline`."""
    with Cluster(size, f"--cluster.total_partitions={args.partitions}") as cluster:
        cluster.learn()
        healthy(cluster)
        time.sleep(7)  # leaders return to their preferred replicas
        nodes = {node_id(m): m for m in cluster.members}
        loads = {
            "idle": lambda _: [itertools.repeat(None)],
            "redis": redis_requests,
            "kafka": kafka_requests,
            "amqp": amqp_requests,
        }
        for name, make in loads.items():
            requests = make(nodes)
            measure(nodes, requests, args.rate, 1)
            cost, busiest, rate = measure(nodes, requests, args.rate, args.seconds)
            ratio = cost / baseline.setdefault(name, cost)
            print(f"| {size} | {name} | {rate:.0f} | {cost:.1f} | {ratio:.2f} | {busiest:.2f} |", flush=True)


def main() -> None:
    """Measure both clusters."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=12)
    parser.add_argument("--partitions", type=int, default=32)
    parser.add_argument("--rate", type=int, default=10000, help="operations per second and node")
    parser.add_argument("--seconds", type=float, default=5)
    args, baseline = parser.parse_args(), {}
    print("| nodes | load | ops/s per node | CPU us/op | against 3 nodes | busiest / mean |\n" + "|---" * 6 + "|")
    for size in 3, args.nodes:
        run(size, args, baseline)


if __name__ == "__main__":
    main()
