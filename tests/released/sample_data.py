"""What the directories of released builds hold: written by fill(), looked for by check().

Both speak to running nodes, one or several, as a client does: a key's leader is found by MOVED, a topic's
and a group's by asking node after node. A node is anything with `ports`, as in the integration tests.
"""

import json
import site
import struct
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from wire import Amqp, Kafka, Resp, RespError, batch, batch_values, longstr, shortstr

FAR = 4102444800000  # a TTL that ends in 2100
KEYS = 200
RECORDS = 90
NOT_LEADER, NOT_COORDINATOR = 6, 16


def redis(nodes: list[Any], *command: Any) -> Any:
    """The reply of whichever node leads the key."""
    port = nodes[0].ports["resp"]
    for attempt in range(200):
        try:
            return Resp(port).call(*command)
        except RespError as e:
            word = str(e).split()[0]
            if word == "MOVED":
                port = int(str(e).rsplit(":", 1)[1])
            elif word not in ("CLUSTERDOWN", "LOADING", "TRYAGAIN", "NOREPLICAS"):
                raise
            if attempt > 0:  # the first redirect is expected
                time.sleep(0.05)
    raise AssertionError(f"nobody serves {command}")


def kafka(nodes: list[Any], ask: Callable[[Kafka], Any], error: Callable[[Any], int]) -> Any:
    """What the node answers that does not send the client away."""
    for _ in range(200):
        for node in nodes:
            answer = ask(Kafka(node.ports["kafka"]))
            if error(answer) not in (3, 5, NOT_LEADER, 14, 15, NOT_COORDINATOR):
                return answer
        time.sleep(0.05)
    raise AssertionError("no node takes this request")


def last_code(answer: bytes) -> int:
    """The error code at the end of an answer about one partition."""
    return int(struct.unpack(">h", answer[-2:])[0])


def commit_offset(c: Kafka, group: str, topic: str, partition: int, offset: int) -> bytes:
    """OffsetCommit 2 of a consumer without a group's membership."""
    body = (
        c.string(group)
        + struct.pack(">i", -1)
        + c.string("")
        + struct.pack(">qi", -1, 1)
        + c.string(topic)
    )
    c.request(8, 2, body + struct.pack(">iiq", 1, partition, offset) + c.string("a note"))
    return bytes(c.response())


def committed_offset(c: Kafka, group: str, topic: str, partition: int) -> tuple[int, int]:
    """OffsetFetch 1: (error, offset)."""
    c.request(
        9,
        1,
        c.string(group) + struct.pack(">i", 1) + c.string(topic) + struct.pack(">ii", 1, partition),
    )
    d = c.response()
    at = 4 + 2 + len(topic) + 4 + 4
    return last_code(d), int(struct.unpack(">q", d[at : at + 8])[0])


def delete_records(c: Kafka, topic: str, partition: int, before: int) -> bytes:
    """DeleteRecords 0."""
    c.request(
        21,
        0,
        struct.pack(">i", 1) + c.string(topic) + struct.pack(">iiqi", 1, partition, before, 10000),
    )
    return bytes(c.response())


def fill(nodes: list[Any]) -> None:
    """Something of each type, each of it acknowledged."""
    for i in range(KEYS):
        redis(nodes, "SET", f"string:{i}", f"value {i}" * (1 + i % 7))
        redis(nodes, "INCRBY", f"count:{i % 10}", i)
    redis(nodes, "SET", "late", "x", "PXAT", FAR)
    redis(nodes, "MSET", "{m}1", "one", "{m}2", "two")
    redis(nodes, "HSET", "hash", *[w for i in range(300) for w in (f"field {i}", f"{i * i}")])
    redis(nodes, "HDEL", "hash", "field 7")
    redis(nodes, "RPUSH", "list", *range(400))
    redis(nodes, "LPOP", "list", 3)
    redis(nodes, "SADD", "set", *range(0, 900, 3))
    redis(nodes, "SREM", "set", 3)
    redis(nodes, "SET", "gone", "x")
    redis(nodes, "DEL", "gone")

    size = min(len(nodes), 3)
    kafka(nodes, lambda c: c.create_topic("events", 3, size), int)
    for partition in range(3):
        for i in range(0, RECORDS, 10):
            values = [b"%d/%d " % (partition, i + k) * (1 + k) for k in range(10)]

            def produce(
                c: Kafka, values: list[bytes] = values, partition: int = partition
            ) -> tuple[int, int]:
                return tuple(c.produce("events", partition, batch(values)))

            answer = kafka(nodes, produce, lambda a: int(a[0]))
            assert answer == (0, i), answer
    assert last_code(kafka(nodes, lambda c: delete_records(c, "events", 2, 15), last_code)) == 0
    assert (
        last_code(kafka(nodes, lambda c: commit_offset(c, "readers", "events", 1, 42), last_code))
        == 0
    )

    admin = Resp(nodes[0].control)
    admin.call("GOMSG", "vhost", "add", "shop")
    admin.call("GOMSG", "user", "add", "ada", "her secret", "administrator")
    a = Amqp(nodes[0].ports["amqp"])
    a.method(1, 40, 10, b"\0\0" + shortstr("orders") + shortstr("topic") + b"\2" + longstr(b""))
    a.expect(40, 11)
    a.declare("work")
    a.declare("urgent", arguments=shortstr("x-max-priority") + b"I" + struct.pack(">i", 5))
    a.method(
        1,
        50,
        20,
        b"\0\0" + shortstr("work") + shortstr("orders") + shortstr("new.#") + b"\0" + longstr(b""),
    )
    a.expect(50, 21)
    a.confirm_select()
    for i in range(60):
        a.publish("new.order", b"order %d" % i, exchange="orders")
        a.publish("urgent", b"now %d" % i)
    while not a.confirms or a.confirms[-1][1] < 120:
        a.step()
    assert all(good for good, _, _ in a.confirms)
    for _ in range(20):
        tag = a.get("work")[0]
    a.ack(tag, multiple=True)
    a.sync()
    a.close()


def check(nodes: list[Any]) -> None:
    """All of it is there, and nothing else."""
    for i in range(KEYS):
        assert redis(nodes, "GET", f"string:{i}") == (b"value %d" % i) * (1 + i % 7), i
    for i in range(10):
        assert redis(nodes, "GET", f"count:{i}") == b"%d" % sum(range(i, KEYS, 10)), i
    assert redis(nodes, "PEXPIRETIME", "late") == FAR
    assert redis(nodes, "MGET", "{m}1", "{m}2") == [b"one", b"two"]
    fields = redis(nodes, "HGETALL", "hash")
    assert dict(zip(fields[::2], fields[1::2], strict=True)) == {
        b"field %d" % i: b"%d" % (i * i) for i in range(300) if i != 7
    }
    assert redis(nodes, "LRANGE", "list", 0, -1) == [b"%d" % i for i in range(3, 400)]
    assert set(redis(nodes, "SMEMBERS", "set")) == {b"%d" % i for i in range(0, 900, 3) if i != 3}
    assert redis(nodes, "EXISTS", "gone") == 0
    check_topics_and_queues(nodes)


def check_topics_and_queues(nodes: list[Any]) -> None:
    """Consumes the messages."""
    for partition in range(3):
        got, offset = [], 15 if partition == 2 else 0
        while offset < RECORDS:

            def fetch(
                c: Kafka, partition: int = partition, offset: int = offset
            ) -> tuple[int, int, bytes]:
                return tuple(c.fetch("events", partition, offset, wait_ms=500))

            error, _, data = kafka(nodes, fetch, lambda a: int(a[0]))
            assert error == 0, error
            new = [(at, value) for at, value in batch_values(data) if at >= offset]
            got += new
            offset = new[-1][0] + 1 if new else offset
        assert got == [
            (i, b"%d/%d " % (partition, i) * (1 + i % 10))
            for i in range(15 if partition == 2 else 0, RECORDS)
        ]
    assert kafka(
        nodes, lambda c: committed_offset(c, "readers", "events", 1), lambda a: int(a[0])
    ) == (0, 42)

    rows = json.loads(Resp(nodes[0].ports["resp"]).call("GOMSG", "vhost", "list"))
    assert {r["name"] for r in rows} == {"/", "shop"}, rows
    a = Amqp(nodes[0].ports["amqp"], user="ada", password="her secret")
    assert a.declare("work", passive=True)[1] == 40 and a.declare("urgent", passive=True)[1] == 60
    a.confirm_select()
    a.publish("new.order", b"order 60", exchange="orders")  # the exchange and its binding
    assert a.confirmed()[0]
    work = [a.get("work", no_ack=True)[3] for _ in range(41)]
    assert work == [b"order %d" % i for i in range(20, 61)], work
    assert [a.get("urgent", no_ack=True)[3] for _ in range(60)] == [
        b"now %d" % i for i in range(60)
    ]
    a.close()
