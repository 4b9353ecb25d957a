"""Traffic of the three protocols with known counts, and /metrics as data. For a node alone or a cluster."""

import re
import struct
from collections.abc import Callable, Sequence
from typing import Any

from amqp_methods import delete_queue
from node import Node, eventually
from wire import Amqp, Kafka, Resp, RespError, batch

Series = tuple[str, dict[str, str], float]


def read_page(page: str) -> list[Series]:
    """Name, labels (as they are written) and value of each series."""
    found = []
    for line in page.split("\n")[:-1]:
        if not line.startswith("#"):
            parts = re.fullmatch(r"(\w+)(?:\{(.*)\})? (\S+)", line)
            assert parts, line
            labels = dict(re.findall(r'(\w+)="((?:[^"\\]|\\.)*)"', parts[2] or ""))
            found.append((parts[1], labels, float(parts[3])))
    return found


def at_the_leader(nodes: Sequence[Node], ask: Callable[[Kafka], int]) -> None:
    """Asks one node after the other until one answers without an error."""

    def tried(node: Node) -> bool:
        kafka = Kafka(node.ports["kafka"])
        try:
            return ask(kafka) == 0
        finally:
            kafka.close()

    eventually(lambda: any(tried(node) for node in nodes))


def produce(nodes: Sequence[Node], topic: str, partition: int, count: int) -> None:
    at_the_leader(nodes, lambda k: k.produce(topic, partition, batch([b"record"] * count))[0])


def commit(nodes: Sequence[Node], group: bytes, topic: str, partition: int, offset: int) -> None:
    """OffsetCommit v2 of a client outside the group."""
    body = struct.pack(">h", len(group)) + group + struct.pack(">ihqi", -1, 0, -1, 1) + Kafka.string(topic)
    body += struct.pack(">iiqh", 1, partition, offset, 0)

    def ask(kafka: Kafka) -> int:
        kafka.request(8, 2, body)
        return int.from_bytes(kafka.response()[-2:], "big")

    at_the_leader(nodes, ask)


def call(clients: Sequence[Resp], *command: str) -> Any:
    """A command, at the node that has its key."""
    for client in clients:
        (answer,) = client.pipeline([command])
        if not isinstance(answer, RespError):
            return answer
    raise AssertionError(answer)


def use_keys(clients: Sequence[Resp]) -> None:
    """Leaves 12 keys, 2 of them with a time to live; 1 expires. 7 hits, 3 misses."""
    for i in range(12):
        call(clients, "SET", f"key{i}", "value", *(["EX", "3600"] if i < 2 else []))
    call(clients, "SET", "brief", "value", "PX", "1")
    for i in range(5, 15):
        call(clients, "GET", f"key{i}")


def use_queues(publisher: Amqp, consumer: Amqp, queues: Sequence[str]) -> None:
    """Each queue gets 20 messages of 100 bytes and keeps 11 ready; another is made, used and deleted."""
    for queue in [*queues, "passing"]:
        publisher.declare(queue)
        for _ in range(20):
            publisher.publish(queue, b"m" * 100)
    publisher.publish("nowhere", b"m" * 101)
    publisher.publish("nowhere", b"m" * 2000, mandatory=True)
    publisher.publish("nowhere", b"", mandatory=True)
    eventually(lambda: all(consumer.declare(queue, passive=True)[1] >= 20 for queue in [*queues, "passing"]))
    for queue in queues:
        consumer.nack(consumer.get(queue)[0])
        for _ in range(4):
            consumer.ack(consumer.get(queue)[0])
        for _ in range(5):
            consumer.get(queue, no_ack=True)
    tag = consumer.consume("passing", no_ack=True)
    for _ in range(20):
        consumer.delivery()
    consumer.cancel(tag)
    assert consumer.get("passing") is None
    delete_queue(publisher, "passing")
