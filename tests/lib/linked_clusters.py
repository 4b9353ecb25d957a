"""Two clusters, of which one is the standby of the other."""

import contextlib
import json
import random
import struct
import time

import kafka_share
from backup_load import amqp, brokers, drain
from backups import ctl
from kafka_txn import Consumer, ask
from local_cluster import Cluster
from netns import Loopback
from node import eventually, free_port
from wire import Resp, batch

NAME = "dr"
CONFIG = {
    "cluster.total_partitions": 4,
    "node.threads": 1,
    "log.segment_bytes": "1MiB",
    "kv.ack": "quorum",
    "cluster.link_secret": "0123456789abcdef" * 2,
}


class Region(Cluster):
    def __init__(self, count, config=None, net=None):
        super().__init__(count, start=False, net=net or Loopback(count), config=CONFIG | (config or {}))
        port = free_port()
        self.address = f"{self.members[0].host}:{port}"
        for node in self.members:
            node.args.append(f"--cluster.link_listen={node.host}:{port}")

    def wait_healthy(self, timeout=60):
        for node in self.living():
            node.wait_ready(timeout)
        super().wait_healthy(timeout)
        # A restarted node is ready a moment before the controller activates it.
        return eventually(lambda: self.gomsg("cluster", "health")["active"] >= len(self.living()), timeout)

    def gomsg(self, *words):
        return json.loads(Resp(self.living()[0].data + "/ctl.sock").call("GOMSG", *words))

    def link(self, action, *words, code=0):
        return ctl("-d", self.living()[0].data, "link", action, NAME, *words, code=code)

    def status(self):
        return self.gomsg("link", "list")[0]

    def catch_up(self):
        """Waits until the recovery point has everything that the source has acknowledged. Reads show it a
        moment later, when each replica has applied the point."""
        begun = time.monotonic()

        def has_later_point():
            waited, status = time.monotonic() - begun, self.status()
            assert status["role"] == "standby" and status.get("lag_us", 1e18) / 1e6 < waited, status
            return True

        eventually(has_later_point, 60, retry=AssertionError)

    def kill(self):
        for node in self.members:
            node.kill()

    def restart(self):
        self.kill()
        self.start().wait_healthy(60)


@contextlib.contextmanager
def regions(source_nodes, standby_nodes, config=None, standby_config=None):
    """Two formed clusters without a link. `config` applies to the first."""
    with Region(source_nodes, config) as source, Region(standby_nodes, standby_config) as standby:
        for region in source, standby:
            region.start()
        for region in source, standby:
            region.wait_healthy(60)
        eventually(lambda: source.add_user() is None)
        yield source, standby


def await_key(region, key, value):
    """Each node answers LOADING until it has applied the first recovery point. If that changes its Redis mode, it
    closes its connections."""
    for node in region.members:
        eventually(lambda node=node: node.resp().pipeline([["GET", key]]) == [value], retry=(EOFError, ConnectionError))


def publish(region, queue, bodies):
    """Through every node in turn."""
    for i, node in enumerate(region.members):
        c = amqp(node)
        c.declare(queue)
        c.confirm_select()
        for body in bodies[i :: len(region.members)]:
            c.publish(queue, body)
            assert c.confirmed()[0]
        c.close()


def produce(region, topic, values):
    cluster = brokers(region.members)
    for value in values:
        assert cluster.insist(topic, lambda k, value=value: k.produce(topic, 0, batch([value])))[0] == 0


def delete_records(region, topic, offset):
    def request(k):
        k.request(21, 0, struct.pack(">i", 1) + k.string(topic) + struct.pack(">iiqi", 1, 0, offset, 30000))
        return struct.unpack(">h", k.response()[-2:])

    assert brokers(region.members).insist(topic, request) == (0,)


def records(region, topic):
    def earliest(k):
        return ask(k, 2, 2, "ib[s[iq]]", (-1, 0, [(topic, [(0, -2)])]), "i[s[ihqq]]")[1][0][1][0][1:]

    cluster = brokers(region.members)
    return Consumer(topic, 0, cluster.insist(topic, earliest)[2]).read(cluster)


def messages(region, queue):
    return drain(amqp(region.members[0]), queue)


def add_backlog(region):
    """Three minutes at the lowest throttle."""
    produce(region, "bulk", [random.randbytes(30000) for _ in range(400)])


def follow(source, standby, *topics):
    for topic in topics:
        source.gomsg("topics", "create", topic)
    standby.link("create", source.address)
    standby.catch_up()


def set_share_start(region, topic, offset):
    assert brokers(region.members).insist("g", lambda k: [kafka_share.alter(k, "g", topic, {0: offset})]) == [0]


def share_start(region, topic):
    def request(k):
        answer = kafka_share.offsets(k, "g")
        result = answer if isinstance(answer, int) else answer.get((topic, 0), (None,))
        return (result,) if isinstance(result, int) else (0, result[0])

    return brokers(region.members).insist("g", request)[1]
