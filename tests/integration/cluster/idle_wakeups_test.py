#!/usr/bin/env python3
"""The event loops of an idle cluster rarely wake up, also with idle clients."""

import contextlib
import site
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from local_cluster import PARTITIONS, Cluster, healthy
from node import eventually
from runner import run_tests, test
from thread_wakeups import wakeups
from wire import Amqp

# Per node and second, for the client worker, the control worker and the data thread. A slow machine has fewer.
LIMITS = {"worker-0": 15, "worker-1": 135, "worker-2": 26}


def is_within_limits(cluster: Cluster) -> bool:
    start, before = time.monotonic(), wakeups(cluster.members)
    time.sleep(0.5)
    counts = wakeups(cluster.members) - before
    rates = {name: counts[name] / len(cluster.members) / (time.monotonic() - start) for name in LIMITS}
    print("wakeups per node and second:", {name: round(rate) for name, rate in rates.items()})
    return all(0 < rates[name] <= limit for name, limit in LIMITS.items())


@test("slow")
def idle_workers_share_their_wakeups() -> None:
    with Cluster(3) as cluster, contextlib.ExitStack() as clients:
        cluster.learn()
        healthy(cluster)
        for node in cluster.members:
            clients.callback(node.resp().close)
            consumer = Amqp(node.ports["amqp"])
            clients.callback(consumer.close)
            for queue in (f"q{i}" for i in range(PARTITIONS)):
                consumer.declare(queue)
                consumer.consume(queue)
        eventually(lambda: is_within_limits(cluster))


if __name__ == "__main__":
    run_tests()
