#!/usr/bin/env python3
"""Pub/Sub and invalidations with many receivers: their order, their memory, and the other clients."""

import select
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import formed
from node import Node, eventually
from runner import run_tests, test
from wire import Resp, batch

# Matching these takes hours.
SLOW_PATTERN = b"*" + b"a" * 500_000 + b"b"
SLOW_CHANNEL = b"a" * 3_000_000
ONE_WORKER = "--node.threads=1"


def subscribed(node: Node, command: str, *names: str | bytes) -> Resp:
    client: Resp = node.resp()
    client.send(client.encode(command, *names))
    for _ in names:
        client.reply()
    return client


def has_input(client: Resp) -> bool:
    return bool(client.buffer or select.select([client.sock], [], [], 0)[0])


def peak_memory(node: Node) -> int:
    return int(Path(f"/proc/{node.pid}/status").read_text().split("VmHWM:")[1].split()[0]) << 10


def await_calls(client: Resp, command: str) -> None:
    eventually(lambda: f"cmdstat_{command}:".encode() in client.call("INFO", "commandstats"))


def tracking(node: Node, *options: str) -> Resp:
    client: Resp = node.resp()
    client.call("HELLO", 3)
    client.call("CLIENT", "TRACKING", "ON", *options)
    return client


@test
def a_slow_pattern_delays_only_its_publisher() -> None:
    with Node(ONE_WORKER).start() as node:
        subscriber = subscribed(node, "PSUBSCRIBE", SLOW_PATTERN)
        publisher, kafka = node.resp(), node.kafka()
        publisher.send(publisher.encode("PUBLISH", SLOW_CHANNEL, "x") + publisher.encode("PING"))
        await_calls(node.resp(), "publish")
        kafka.create_topic("orders", 1)
        assert kafka.produce("orders", 0, batch([b"x"]))[0] == 0
        assert not has_input(publisher)
        subscriber.close()
        assert [publisher.reply(), publisher.reply()] == [0, b"PONG"]


@test
def notifications_and_scripts_do_not_wait_for_a_slow_pattern() -> None:
    with Node(ONE_WORKER).start() as node:
        subscriber = subscribed(node, "PSUBSCRIBE", SLOW_PATTERN)
        client = node.resp()
        client.call("CONFIG", "SET", "notify-keyspace-events", "KA")
        assert client.call("SET", SLOW_CHANNEL, 1) == b"OK"
        assert client.call("EVAL", "return redis.call('publish', ARGV[1], 1)", 0, SLOW_CHANNEL) == 0
        subscriber.close()


@test("slow")
def a_writer_is_throttled_instead_of_losing_its_notifications() -> None:
    count, key = 1500, "k" * 20_000  # more than a quarter of the memory
    with Node(ONE_WORKER, "--node.memory_limit=96MiB").start() as node:
        subscriber = subscribed(node, "PSUBSCRIBE", "*kkkkkkx", "__keyspace@0__:last")
        writer = node.resp()
        writer.call("CONFIG", "SET", "notify-keyspace-events", "Km")
        writer.pipeline([("GET", key)] * count + [("GET", "last")])
        assert subscriber.reply()[2:] == [b"__keyspace@0__:last", b"keymiss"]


@test
def a_subscription_gets_no_message_that_was_queued_before_it() -> None:
    with Node(ONE_WORKER).start() as node:
        slow = subscribed(node, "PSUBSCRIBE", SLOW_PATTERN)
        early = subscribed(node, "SUBSCRIBE", "news")
        first, second = node.resp(), node.resp()
        first.send(first.encode("PUBLISH", SLOW_CHANNEL, "x"))
        await_calls(second, "publish")
        assert second.call("PUBLISH", "news", "old") == 1
        late = subscribed(node, "SUBSCRIBE", "news")
        assert second.call("PUBLISH", "news", "new") == 2
        slow.close()
        assert [early.reply()[2], early.reply()[2], late.reply()[2]] == [b"old", b"new", b"new"]


@test
def counts_and_order_hold_with_many_patterns_on_two_workers() -> None:
    patterns = [f"*:{i}" for i in range(10_000)]
    channels = [f"device:{i % 7}" for i in range(60)]
    payloads = [b"%d" % i * (400 if i % 3 == 0 else 1) for i in range(60)]
    with Node("--node.threads=2").start() as node:
        subscribers = [subscribed(node, "PSUBSCRIBE", "device:*", *patterns) for _ in range(2)]
        for subscriber in subscribers:
            subscriber.call("SUBSCRIBE", "device:0")
        messages = list(zip(channels, payloads, strict=True))
        counts = node.resp().pipeline([("PUBLISH", *message) for message in messages])
        assert counts == [6 if channel == "device:0" else 4 for channel in channels]
        for subscriber in subscribers:
            for (channel, payload), count in zip(messages, counts, strict=True):
                for _ in range(count // 2):
                    assert subscriber.reply()[-2:] == [channel.encode(), payload]


@test
def a_large_message_is_stored_once_for_all_subscribers() -> None:
    payload = b"x" * (8 << 20)
    with Node().start() as node:
        subscribers = [subscribed(node, kind, "news") for kind in ("SUBSCRIBE", "PSUBSCRIBE") * 25]
        publisher, before = node.resp(), peak_memory(node)
        assert publisher.pipeline([("PUBLISH", "news", m) for m in (payload, "end")]) == [50, 50]
        eventually(lambda: all(has_input(subscriber) for subscriber in subscribers))
        for subscriber in subscribers[-2:]:
            assert [subscriber.reply()[-1], subscriber.reply()[-1]] == [payload, b"end"]
        assert peak_memory(node) - before < 12 * len(payload)


@test(cases={"a_large_tracked_key_is_shared": (), "a_large_bcast_key_is_shared": ("BCAST",)})
def a_large_key_is_invalidated_with_one_copy_and_before_the_next_reply(*options: str) -> None:
    key = b"k" * (1 << 20)
    with Node(ONE_WORKER).start() as node:
        clients = [tracking(node, *options) for _ in range(100)]
        for client in clients:
            client.call("GET", key)
        writer, before = node.resp(), peak_memory(node)
        writer.call("SET", key, 1)
        clients[-1].send(clients[-1].encode("PING"))
        assert [clients[-1].reply(), clients[-1].reply()] == [[b"invalidate", [key]], b"PONG"]
        assert clients[0].reply() == [b"invalidate", [key]]
        assert peak_memory(node) - before < 50 * len(key)


@test("slow")
def a_slow_pattern_does_not_stop_replication() -> None:
    with formed() as cluster:
        subscribers = [subscribed(cluster.nodes[i], "PSUBSCRIBE", SLOW_PATTERN) for i in (2, 3)]
        client = cluster.nodes[1].resp()
        assert client.call("PUBLISH", SLOW_CHANNEL, "x") == 0
        for i in range(100):
            client.send(client.encode("SET", f"k{i}", 1))
            if client.reply() == b"OK":
                assert client.call("WAIT", 2, 0) == 2
        assert client.call("DBSIZE") > 0
        assert not any(has_input(subscriber) for subscriber in subscribers)


run_tests()
