"""Creates, reassigns and describes the topics of a cluster."""

import struct

from kafka_flexible import ask, describe_partitions
from local_cluster import healthy, node_id
from node import PATIENCE, UNREACHABLE, eventually
from wire import batch


class Admin:
    def __init__(self, cluster):
        healthy(cluster)
        self.nodes = {node_id(m): m for m in cluster.members}
        self.k = self.at(1)

    def at(self, node):
        assert node != -1, "no leader"
        return self.nodes[node].kafka(30 * PATIENCE)  # longer than the timeout in the requests

    def create(self, name, count=-1, factor=-1, lists=(), configs=()):
        topic = name, count, struct.pack(">h", factor), list(enumerate(lists))[::-1], list(configs)
        return ask(self.k, 19, 5, ["i", ["sh"]], [topic], 20000, b"\0")[1][0][1]

    def grow(self, name, count, lists=None):
        return ask(self.k, 37, 2, ["i", ["sh"]], [(name, count, lists and [(x,) for x in lists])], 20000, b"\0")[1][0][
            1
        ]

    def reassign(self, plan, may_change_factor=True):
        topics = [(name, list(enumerate(lists))) for name, lists in plan.items()]
        answer = ask(self.k, 45, 1, ["ibhs", ["s", ["ihs"]]], 20000, bytes([may_change_factor]), topics)
        return {p[1] for _, results in answer[4] for p in results}

    def moving(self):
        topics = ask(self.k, 46, 0, ["ihs", ["s", ["iIII"]]], 20000, None)[3]
        return {(name, p[0]) for name, moves in topics for p in moves}

    def await_plan(self, plan):
        eventually(lambda: all(self.replicas(name)[: len(lists)] == lists for name, lists in plan.items()), 90, 0.1)

    def describe(self, name):
        return describe_partitions(self.k, [name])[0][0][2]

    def replicas(self, name):
        return [p[2] for p in self.describe(name)]

    def leaders(self, name):
        return [p[1] for p in self.describe(name)]

    def produce(self, name, index=0):
        return self.at(self.leaders(name)[index]).produce(name, index, batch([name.encode()]))[0]

    def fill(self, name):
        for index in range(len(self.leaders(name))):
            eventually(lambda index=index: self.produce(name, index) == 0, retry=UNREACHABLE)

    def check_records(self, name):
        for index in range(len(self.leaders(name))):
            eventually(
                lambda i=index: (0, name.encode()) in self.at(self.leaders(name)[i]).read_all(name, i),
                retry=(AssertionError, UNREACHABLE),
            )
