"""A cluster of gomsgd processes on loopback. tests/fault/rig.py adds network, disk and clock faults."""

import contextlib
import json
import os
import re
import time
from concurrent.futures import ThreadPoolExecutor

from node import SHORT, Node, eventually, free_port
from wire import Resp

TIMERS = []  # the defaults
PARTITIONS = 8  # as Member forms them


class Member(Node):
    def __init__(self, cluster, name, bus, *args, seeds=None):
        super().__init__(*args)
        self.cluster, self.name, self.bus = cluster, name, bus
        self.seeds = cluster.seeds if seeds is None else seeds

    def command(self):
        return (
            super().command()
            + [
                "--node.name=" + self.name,
                "--node.threads=1",
                "--cluster.listen=127.0.0.1:%d" % self.bus,
                "--cluster.seeds=" + ",".join(self.seeds),
                "--cluster.total_partitions=8",
            ]
            + TIMERS
            + self.args
        )

    @property
    def address(self):
        return "127.0.0.1:%d" % self.bus

    def begin(self):
        return self.start(wait="resp")

    def ready(self):
        try:
            return json.loads(self.http("/readyz"))
        except OSError as e:
            return json.loads(e.read().decode()) if hasattr(e, "read") else {}

    def state(self):
        return self.ready().get("cluster", "")

    def is_ready(self):
        return self.ready().get("ready", False)

    def gomsg(self, *words):
        c = Resp(self.ports["resp"])
        answer = c.call("GOMSG", *words)
        return json.loads(answer)

    def status(self):
        return self.gomsg("cluster", "group")


class Cluster:
    def __init__(self, n=3, *args, start=True):
        ports = [free_port() for _ in range(n + 2)]
        self.seeds = ["127.0.0.1:%d" % p for p in ports[:n]]
        self.spare = ports[n:]
        self.members = [Member(self, "n%d" % (i + 1), ports[i], *args) for i in range(n)]
        if start:
            self.form()

    def __enter__(self):
        return self

    def __exit__(self, kind, value, trace):
        with contextlib.ExitStack() as each:  # also behind one that fails
            for m in reversed(self.members):
                each.callback(m.__exit__, kind, value, trace)
            # Stopped one by one, the last node waits two seconds for a handover. Sanitized builds keep that order.
            if kind is None and not SHORT:
                with ThreadPoolExecutor() as pool:
                    list(pool.map(Node.stop, [m for m in self.members if m.alive()]))

    def add(self, name, *args, seeds=None):
        m = Member(self, name, self.spare.pop(0), *args, seeds=seeds)
        self.members.append(m)
        return m

    def form(self, order=None):
        for i in order or range(len(self.members)):
            self.members[i].begin()
        for m in self.members:
            eventually(m.is_ready, timeout=15)

    def learn(self):
        """Waits until every protocol listens, and reads the ports from the logs."""
        for m in self.members:
            eventually(lambda m=m: "protocol=kafka" in m.log() and "protocol=amqp" in m.log())
            for p, port in re.findall(r'msg="listening" protocol=(\w+) address=\S+:(\d+)', m.log()):
                m.ports[p] = int(port)

    def cluster_ids(self):
        ids = set()
        for m in self.members:
            with open(os.path.join(m.data, "node.id")) as f:
                ids.add(re.search(r"cluster_id: (\w+)", f.read()).group(1))
        return ids

    def controller(self):
        for m in self.members:
            if m.alive():
                s = m.status()
                if s["leader"] != 0 and s["leader"] == s["node_id"]:
                    return m
        raise AssertionError("no controller")


def add_vhost(member, name, timeout=10):
    """A change of the topology through this node; how long it took."""
    begin = time.monotonic()
    eventually(lambda: member.gomsg("vhost", "add", name) is not None, timeout=timeout)
    return time.monotonic() - begin


def vhosts(member):
    return {v["name"] for v in member.gomsg("vhost", "list")}


def slot_of(key):
    crc = 0
    for byte in key.encode():
        crc ^= byte << 8
        for _ in range(8):
            crc = (crc << 1 ^ 0x1021 if crc & 0x8000 else crc << 1) & 0xFFFF
    return crc % 16384


def key_of(partition):
    return next(k for k in ("k%d" % i for i in range(100000)) if slot_of(k) * PARTITIONS // 16384 == partition)


def partitions(member):
    return member.gomsg("cluster", "partitions")


def node_id(member):
    return member.gomsg("cluster", "status")["node_id"]


def is_healthy(member):
    return member.gomsg("cluster", "health")["healthy"]


def healthy(cluster):
    for m in cluster.members:
        healthy_member(m)
    eventually(lambda: all(map(is_healthy, cluster.members)), timeout=30)


def healthy_member(member):
    eventually(lambda: is_healthy(member), timeout=30)
