"""A topic with a sink that applies its records to keys."""

import os
import subprocess

from access_clients import Admin
from kafka_records import keyed
from node import BUILD, eventually
from wire import Kafka, Resp

INCR = {"redis-op": "incrby"}
FEW = "--cluster.total_partitions=4"


class Sunk:
    """A started node whose topic t is a sink."""

    def __init__(self, node, *pattern, partitions=1):
        self.node = node
        self.connect()
        assert self.kafka.create_topic("t", partitions) == 0
        self.admin("keys sink t", *pattern)

    def connect(self):
        n = self.node
        self.admin, self.kafka, self.redis = Admin(n), Kafka(n.ports["kafka"]), Resp(n.ports["resp"]).call

    def produce(self, *records, **how):
        assert self.kafka.produce("t", 0, keyed(records, **how))[0] == 0

    def row(self):
        (row,) = self.admin("keys sinks")
        return row

    def settled(self, *records, **how):
        if records:
            self.produce(*records, **how)
        eventually(lambda: self.row()["lag"] == 0)
        return self.row()

    def ctl(self, *words):
        argv = [os.path.join(BUILD, "gomsgctl"), "--data-dir=" + self.node.data, *words]
        return subprocess.run(argv, capture_output=True, text=True, check=False, timeout=120)
