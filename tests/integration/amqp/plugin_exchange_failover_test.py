"""The plugins' exchanges, deduplication and the firehose through every node, kill -9 and failover."""

import json
import site
import struct
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import amqp, formed, move_leader, queue_led_by, roles
from amqp_methods import bind, exchange, publish_confirmed, table
from node import Node, eventually
from runner import run_tests, test
from wire import Amqp, Resp, shortstr

BATCH_HEADER_BYTES = 61
DEDUPLICATING = shortstr("x-message-deduplication") + b"t\1"


def read_table(data, named=True):
    items = []
    while data:
        name, data = (data[1 : 1 + data[0]].decode(), data[1 + data[0] :]) if named else (None, data)
        kind, number, data = chr(data[0]), struct.unpack(">I", data[1:5])[0], data[5:]
        if kind == "I":
            items.append((name, number))
            continue
        value, data = data[:number], data[number:]
        items.append((name, value.decode() if kind == "S" else read_table(value, kind == "F")))
    return dict(items) if named else [value for _, value in items]


def publish(c, source, messages):
    assert publish_confirmed(c, source, messages) == 0


def keyed(routing_key, *keys):
    return [(routing_key, key.encode(), table(x_deduplication_header=key)) for key in keys]


def drain(c, queue):
    return [m[3] for m in iter(lambda: c.get(queue, no_ack=True), None)]


def traces(c, queue, n):
    """The next n copies by routing key: (headers, body)."""
    found = {}

    def fetch():
        c.method(1, 60, 70, b"\0\0" + shortstr(queue) + b"\1")
        _, method, rest = c.read_frame()
        if rest[:4] == struct.pack(">HH", 60, 71):
            rest = rest[14 + rest[13] :]
            header, body = c.read_frame()[2], c.read_frame()[2]
            found[rest[1 : 1 + rest[0]].decode()] = (read_table(header[18:]), body)
        return len(found) == n

    eventually(fetch)
    return found


@test
def keys_history_and_firehose_outlive_a_kill():
    with Node().start() as node:
        c = Amqp(node.ports["amqp"])
        exchange(c, "once", "x-message-deduplication", table(x_cache_size="10"))
        exchange(c, "recent", "x-recent-history")
        for name in ("behind", "late", "traces"):
            c.declare(name)
        c.declare("unique", arguments=DEDUPLICATING)
        bind(c, "behind", "once")
        bind(c, "traces", "amq.rabbitmq.trace", "#")
        publish(c, "once", keyed("", "a"))
        publish(c, "", keyed("unique", "a", "b"))
        publish(c, "recent", [("", b"%d" % i, b"") for i in range(25)])
        assert drain(c, "behind") == [b"a"] and c.get("unique", no_ack=True)[3] == b"a"
        c.sync()
        assert c.get("traces") is None
        assert b'"late"' in (listed := Resp(node.control).call("GOMSG", "queues")) and b"history" not in listed
        Resp(node.control).call("GOMSG", "vhost", "trace", "on")
        for stop in (node.kill, node.stop):
            stop()
            node.start()
            c = Amqp(node.ports["amqp"])
            publish(c, "once", keyed("", "a"))
            publish(c, "", keyed("unique", "a", "b"))
        assert set(traces(c, "traces", 2)) == {"publish.once", "publish."}
        assert drain(c, "behind") == [] and drain(c, "unique") == [b"b", b"a"]
        bind(c, "late", "recent")
        assert drain(c, "late") == [b"%d" % i for i in range(5, 25)]


@test
def a_fan_out_writes_each_log_once_for_many_messages():
    with Node("--cluster.total_partitions=1").start() as node:
        c = Amqp(node.ports["amqp"])
        for i in range(30):
            c.declare("q%d" % i)
            bind(c, "q%d" % i, "amq.fanout")
        bodies = [b"%d" % i for i in range(50)]
        publish(c, "amq.fanout", [("", body, b"") for body in bodies])
        sizes = [row["bytes"] for row in json.loads(Resp(node.control).call("GOMSG", "queues"))]
        assert len(sizes) == 30 and 0 < max(sizes) < 50 * BATCH_HEADER_BYTES, sizes
        assert drain(c, "q29") == bodies


@test
def a_get_does_not_overtake_a_waiting_consumer():
    with Node().start() as node:
        c = Amqp(node.ports["amqp"])
        c.declare("q", durable=False)
        c.consume("q")
        get = c.frame(1, 1, struct.pack(">HHH", 60, 70, 0) + shortstr("q") + b"\1")
        c.send(c.publish_bytes("q", b"m") + get)
        c.expect(60, 72)
        assert c.delivery()[2] == b"m"


def hashes_agree(cluster):
    c, names = amqp(cluster.living()[0]), ["part%d" % i for i in range(4)]
    exchange(c, "hashed", "x-consistent-hash")
    for name in names:
        c.declare(name)
        bind(c, name, "hashed", "1")
    for node in cluster.living():
        publish(amqp(node), "hashed", [("key%d" % i, b"%d" % i, b"") for i in range(20)])
    for name in names:
        bodies = drain(c, name)
        assert len(bodies) == 3 * len(set(bodies)) < 60, bodies


def local_queues_are_preferred(cluster):
    a, b, c = (amqp(node) for node in cluster.living())
    exchange(a, "local", "x-local-random")
    far = queue_led_by(cluster, cluster.living()[0], "far")
    for client, name in ((a, far), (b, "of b")):
        client.declare(name, durable=name == far, exclusive=name != far)
        bind(client, name, "local")
    for client in (a, b, c):
        publish(client, "local", [("", b"m", b"")] * 10)
    assert (len(drain(a, far)), len(drain(b, "of b"))) == (20, 10)


def the_firehose_tells_of_every_node(cluster):
    q, leader, (a, b) = roles(cluster)
    watcher, publisher = amqp(a), amqp(b)
    watcher.declare("firehose", durable=False, exclusive=True)
    bind(watcher, "firehose", "amq.rabbitmq.trace", "#")
    watcher.declare(q)
    leader.ctl("vhost", "trace", "on", "/")
    assert [row["trace"] for row in b.ctl("vhost", "list")] == ["on"]
    for node, consumes in ((leader, True), (b, True), (leader, False), (b, False)):
        publish(publisher, "", [(q, b"body", table(a="1"))])
        consumer = amqp(node)
        if consumes:
            tag = consumer.consume(q, no_ack=True)
            consumer.delivery()
            consumer.cancel(tag)
        else:
            consumer.get(q, no_ack=True)
        seen = traces(watcher, "firehose", 2)
        for key, at, more in (("publish.", b, {"routed_queues": [q]}), ("deliver." + q, node, {"redelivered": 0})):
            headers, body = seen[key]
            assert " -> " in headers.pop("connection") and body == b"body"
            assert headers == {
                "channel": 1,
                "exchange_name": "",
                "node": at.name,
                "properties": {"headers": {"a": "1"}, "delivery_mode": 2},
                "routing_keys": [q],
                "user": "rig",
                "vhost": "/",
                **more,
            }, headers
    a.ctl("vhost", "trace", "off")
    publish(watcher, "", [(q, b"unseen", b"")])
    assert drain(watcher, q) == [b"unseen"] and drain(watcher, "firehose") == []


def keys_and_histories_outlive_their_leader(cluster):
    behind, leader, (a, b) = roles(cluster)
    unique, c = queue_led_by(cluster, leader, "unique"), amqp(a)
    histories = ["recent%d" % i for i in range(9)]  # so many that every node leads some
    exchange(c, "once", "x-message-deduplication", table(x_cache_size="100"))
    c.declare(behind)
    c.declare(unique, arguments=DEDUPLICATING)
    bind(c, behind, "once")
    for name in histories:
        exchange(c, name, "x-recent-history")
    for node in cluster.living():
        p = amqp(node)
        publish(p, "once", keyed("", "a", "a", node.name))
        publish(p, "", keyed(unique, "a", "a"))
        for name in histories:
            publish(p, name, [("", node.name.encode(), b"")])
    names = [node.name.encode() for node in cluster.living()]
    assert drain(c, behind) == [b"a", *names]
    leader.kill()
    publish(c, "once", keyed("", "a", leader.name, "b"))
    publish(c, "", keyed(unique, "a", "b"))
    move_leader(cluster, behind, b if cluster.leader_of_queue(behind) is a else a)
    publish(c, "once", keyed("", "b", "c"))
    assert drain(c, behind) == [b"b", b"c"] and drain(c, unique) == [b"a", b"b"]
    for name in histories:
        bind(c, behind, name)
        assert drain(c, behind) == names


@test("slow", "faults")
def in_a_cluster():
    with formed() as cluster:
        hashes_agree(cluster)
        local_queues_are_preferred(cluster)
        the_firehose_tells_of_every_node(cluster)
        keys_and_histories_outlive_their_leader(cluster)


if __name__ == "__main__":
    run_tests()
