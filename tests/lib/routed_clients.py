"""Redis and Kafka clients that follow redirects among a test's nodes, and retry nothing else."""

import struct
import time

from node import PATIENCE
from wire import Kafka, Resp, RespError

KAFKA_REDIRECTS = (5, 6, 14, 16)  # no leader, not the leader, coordinator loading, not the coordinator


class RoutedRedis:
    def __init__(self, nodes):
        self.by_port = {n.ports["resp"]: Resp(n.ports["resp"]) for n in nodes}
        self.current = next(iter(self.by_port.values()))

    def call(self, *command):
        for _ in range(10):
            try:
                return self.current.call(*command)
            except RespError as e:
                if not str(e).startswith("MOVED"):
                    raise
                self.current = self.by_port[int(str(e).rsplit(":", 1)[1])]
        raise AssertionError("redirected in circles")

    def on_each_node(self, *command):
        return [c.call(*command) for c in self.by_port.values()]


class RoutedKafka:
    def __init__(self, nodes):
        self.ports = [n.ports["kafka"] for n in nodes]
        self.connections, self.served_by = [Kafka(port) for port in self.ports], {}

    def create_topic(self, name, partitions):
        assert self.connections[0].create_topic(name, partitions) == 0

    def delete_topic(self, name):
        self.connections[0].request(20, 1, struct.pack(">i", 1) + Kafka.string(name) + struct.pack(">i", 30000))
        assert self.connections[0].response()[-2:] == b"\0\0"

    def connection(self, key):
        return self.connections[self.served_by.setdefault(key, 0) % len(self.connections)]

    def route(self, key, request):
        deadline = time.monotonic() + 20 * PATIENCE
        while (code := request(self.connection(key))) in KAFKA_REDIRECTS and time.monotonic() < deadline:
            self.served_by[key] += 1
        return code

    def produce(self, topic, index, data, acks=-1):
        """The error code."""
        return self.route((topic, index), lambda k: k.produce(topic, index, data, acks)[0])

    def find_coordinator(self, group):
        """FindCoordinator 0. A node disconnects a client that keeps guessing."""
        self.connections[0].request(10, 0, Kafka.string(group))
        (port,) = struct.unpack(">i", self.connections[0].response()[-4:])
        if port in self.ports:
            self.served_by[group] = self.ports.index(port)

    def commit(self, group, topic, indexes, offset, metadata=""):
        """OffsetCommit 2; the error code of the last partition."""
        body = Kafka.string(group) + struct.pack(">ihqi", -1, 0, -1, 1) + Kafka.string(topic)
        body += struct.pack(">i", len(indexes))
        body += b"".join(struct.pack(">iq", i, offset) + Kafka.string(metadata) for i in indexes)

        def request(k):
            k.request(8, 2, body)
            return struct.unpack(">h", k.response()[-2:])[0]

        if group not in self.served_by:
            self.find_coordinator(group)
        return self.route(group, request)
