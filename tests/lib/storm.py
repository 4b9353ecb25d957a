"""A cluster with default settings, and a checked light load that must not notice what else happens to it."""

import concurrent.futures
import contextlib
import re
import threading
import time

from harness_settings import PATIENCE
from local_cluster import QUEUE_PARTITIONS, SCALED_TIMERS, Cluster, healthy, partitions
from routed_clients import RoutedKafka, RoutedRedis
from wire import Amqp, batch, shortstr

TIMEOUT = 120 * PATIENCE  # the clients of a storm may wait
DISTURBANCE = re.compile(r".*(?:cannot reach a majority|leaves the ISR|left the ISR|will be declared down).*")
LIGHT_OBJECTS = 6


@contextlib.contextmanager
def default_cluster(*options):
    with Cluster(3, f"--cluster.total_partitions={QUEUE_PARTITIONS}", *SCALED_TIMERS, *options) as cluster:
        cluster.learn()
        healthy(cluster)
        yield cluster


def in_parallel(function, *arguments):
    with concurrent.futures.ThreadPoolExecutor(len(arguments[0])) as pool:
        return list(pool.map(function, *arguments))


def cpu_seconds(cluster):
    return sum(node.cpu_seconds() for node in cluster.living())


class LightLoad:
    """Writes at ack level quorum, and a declaration, on every protocol."""

    def __init__(self, cluster):
        self.redis, self.kafka = RoutedRedis(cluster.members), RoutedKafka(cluster.members)
        self.amqp = Amqp(cluster.members[0].ports["amqp"], timeout=TIMEOUT)
        self.amqp.confirm_select()
        self.kafka.create_topic("light", LIGHT_OBJECTS)
        self.rounds, self.slowest, self.stopping = 0, 0, threading.Event()
        for _ in range(LIGHT_OBJECTS):
            self.run_round()

    def run_round(self):
        earlier, index = divmod(self.rounds, LIGHT_OBJECTS)
        name, body = f"light-{index}", b"%d" % self.rounds
        assert self.redis.call("INCR", name) == earlier + 1
        assert self.redis.call("WAIT", 2, 0) == 2
        assert self.kafka.produce("light", index, batch([body])) == 0
        assert self.kafka.connection(("light", index)).fetch("light", index, earlier)[:2] == (0, earlier + 1)
        self.amqp.declare(name)
        self.amqp.publish(name, body)
        assert self.amqp.confirmed()[0]
        assert self.amqp.get(name, no_ack=True)[-1] == body
        self.amqp.method(1, 40, 10, b"\0\0" + shortstr(b"light-" + body) + shortstr("fanout") + bytes(5))
        self.amqp.expect(40, 11)
        self.rounds += 1

    def run(self):
        while not self.stopping.wait(0.05):
            began = time.monotonic()
            self.run_round()
            self.slowest = max(self.slowest, time.monotonic() - began)
        self.run_round()


def replica_sets(cluster):
    return [(p["leader"], p["epoch"], p["insync"]) for p in partitions(cluster.members[0])]


@contextlib.contextmanager
def undisturbed(cluster):
    """Fails for an error of the light load, a lost majority, and any change of a leader or an ISR."""
    load, before = LightLoad(cluster), replica_sets(cluster)
    logged = [len(node.log()) for node in cluster.members]
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        running = pool.submit(load.run)
        try:
            yield
        finally:
            load.stopping.set()
            lines = [
                x
                for node, at in zip(cluster.members, logged, strict=True)
                for x in DISTURBANCE.findall(node.log()[at:])
            ]
            assert not lines, "\n".join(lines[:10])
    running.result()
    assert replica_sets(cluster) == before
    print(f"# the light load made {load.rounds} rounds; the slowest took {load.slowest:.2f} s")
