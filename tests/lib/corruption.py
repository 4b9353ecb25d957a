"""Fills a cluster through all protocols, corrupts its files, and verifies the data."""

import os
import struct

from local_cluster import Cluster
from node import eventually
from redis_failover_client import UNKNOWN, Client
from wire import Amqp, AmqpClosed, FetchError, Kafka, RespError, batch, crc32c

ARGS = ("--cluster.total_partitions=4", "--log.fsync_interval=20ms", "--kv.ack=quorum")
KEYS = ["key:%d" % i for i in range(60)]
N = 30


class DamageCluster(Cluster):
    def form(self, order=None):
        super().form(order)
        self.learn()


def on_some(cluster, what):
    """The first answer that is not None, of the members that live."""

    def once():
        for m in cluster.members:
            if not m.alive():
                continue
            try:
                r = what(m)
            except (OSError, EOFError, AssertionError, AmqpClosed, RespError):
                continue
            if r is not None:
                return r
        return None

    found = []
    eventually(lambda: (found.append(once()), found[-1] is not None)[1], timeout=40, every=0.1)
    return found[-1]


def fill(cluster):
    client = Client(cluster)
    for k in KEYS:
        while client.call(k, "SET", k, "value of " + k) is UNKNOWN:
            pass
    client.close()
    on_some(cluster, lambda m: True if Kafka(m.ports["kafka"]).create_topic("t", 1, factor=-1) in (0, 36) else None)
    for i in range(N):
        on_some(
            cluster,
            lambda m, i=i: True if Kafka(m.ports["kafka"]).produce("t", 0, batch([b"r%d" % i]))[0] == 0 else None,
        )

    def publish(m):
        a = Amqp(m.ports["amqp"])
        a.declare("q")
        a.confirm_select()
        for i in range(N):
            a.publish("q", b"m%d" % i)
        got = 0
        while got < N:
            ok, tag, multiple = a.confirmed()
            assert ok
            got = tag if multiple else got + 1
        return True

    on_some(cluster, publish)


def check(cluster, keys=True, topic=True, queue=True):
    if keys:
        client = Client(cluster)
        for k in KEYS:
            assert client.get(k) == ("value of " + k).encode(), k
        client.close()
    if topic:

        def read(m):
            got = [v for _, v in Kafka(m.ports["kafka"]).read_all("t", 0)]
            return got if len(got) >= N else None

        got = on_some(cluster, read)
        assert list(dict.fromkeys(got)) == [b"r%d" % i for i in range(N)], got
    if queue:

        def get(m):
            a = Amqp(m.ports["amqp"])
            first = a.get("q")
            if first is None:
                a.close()
                return None
            got = [first[3]]
            while len(got) < N:
                one = a.get("q")
                if one is None:
                    break
                got.append(one[3])
            a.close()  # what was not acknowledged is there again
            return got

        assert sorted(set(on_some(cluster, get))) == sorted(b"m%d" % i for i in range(N))


def flip(path, at=100):
    with open(path, "r+b") as f:
        f.seek(at)
        b = f.read(1)
        f.seek(at)
        f.write(bytes([b[0] ^ 0x40]))


def whole(cluster):
    """Every partition has all its replicas in sync, as each node sees it, and no copy is damaged."""

    def look():
        try:
            for m in cluster.members:
                rows = m.gomsg("cluster", "partitions")
                if len(rows) != 4 or any(r["health"] != "ok" for r in rows) or m.metric("gomsg_replicas_damaged") != 0:
                    return False
        except (OSError, EOFError, AssertionError, RespError, KeyError):
            return False
        return True

    eventually(look, timeout=60, every=0.1, retry=FetchError)


def cut_power(member):
    """Marks the manifest as written during another boot, so the node treats all unsynced data as lost."""
    set_boot_id(member, os.urandom(16))


def set_boot_id(member, boot_id):
    with open(os.path.join(member.data, "ledger"), "r+b") as f:
        size = struct.unpack(">I", f.read(4))[0]
        f.seek(8)
        head = bytearray(f.read(size))
        head[18:34] = boot_id  # after kind, version and cluster id
        f.seek(4)
        f.write(struct.pack(">I", crc32c(bytes(head))) + head)


def synced(cluster):
    """Waits until all earlier writes lie below the sync marks of every node. Rounds need something to sync."""
    members = [m for m in cluster.members if m.alive()]

    def rounds():
        return [m.metric("gomsg_log_sync_rounds_total") for m in members]

    def poke():
        for i in range(8):
            client.call("poke%d" % i, "SET", "poke%d" % i, "x")
        return all(now >= then + 2 for now, then in zip(rounds(), before, strict=True))

    before, client = rounds(), Client(cluster)
    eventually(poke, timeout=60, every=0.05)
    client.close()
