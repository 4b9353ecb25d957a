#!/usr/bin/env python3
"""Tiered topics on a standalone node."""

import contextlib
import site
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
import kafka_share
from access_clients import Admin
from admin_tools import admin
from buckets import moto
from kafka_admin import delete_topic
from kafka_groups import Consumer, commit
from kafka_records import EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING, LATEST_TIERED, MAX_TIME, keyed
from kafka_txn import Brokers, Producer, fetch
from management import Api
from node import Node, eventually
from runner import run_tests, test
from stream_queues import STREAM, consume, take
from tiered_topics import INVALID_CONFIG, NOTHING_LOCAL, OPTIONS, TIERED, Topic
from wire import Amqp

OUT_OF_RANGE = 1
REDIS_STREAM = NOTHING_LOCAL | {"redis.stream": "true"}


def topic_on(node, name="t"):
    return Topic(Brokers([node.ports["kafka"]]), name)


@contextlib.contextmanager
def tiered(configs, *options):
    with moto() as bucket, Node(*OPTIONS, *options).start() as node:
        yield bucket, node, topic_on(node).create(configs)


def finding(node):
    return next(row["finding"] for row in node.ctl("doctor", check=False) if row["check"] == "bucket")


def check_other_protocols(node, values):
    r, amqp = node.resp(60), Amqp(node.ports["amqp"])
    entries = r.call("XRANGE", "t", "-", "+")
    assert [fields[-1] for _, fields in entries] == values
    assert r.call("XREVRANGE", "t", "+", "-") == entries[::-1]
    assert r.call("XRANGE", "t", entries[1][0], "+") == entries[1:]
    amqp.declare("t", arguments=STREAM)
    assert take(consume(amqp, "t"), len(values)) == values


@test("downloads")
def all_protocols_read_committed_records_of_both_tiers():
    with tiered(REDIS_STREAM, "--http.metrics_objects=9") as (bucket, node, t):
        producer = Producer(t.brokers, "p")
        assert producer.init() == 0
        for value, commits in ("a", True), ("aborted", False), ("b", True):
            assert producer.send("t", 0, value) == producer.end(commits) == 0
        assert producer.send("t", 0, "local") == 0  # an open transaction is not uploaded
        t.await_offload(1)
        assert t.alter({"local.retention.ms": "-2"}) == producer.end(True) == 0
        node.stop()
        node.start()
        assert [t.offset(at) for at in (EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING)] == [0, 6, 5, 6]
        eventually(lambda: t.brokers.latest("t", 0, True) == 8)
        check_other_protocols(node, [b"a", b"b", b"local"])
        assert t.read() == ["a", "b", "local"]
        size = sum(len(bucket.get(key)) for key in bucket.objects())
        assert node.ctl("topic", "show", "t")["remote_bytes"] == size
        eventually(lambda: node.metric("gomsg_topic_remote_bytes") == size)
        (listed,) = Api(node.ports["http"], "guest", "guest").get("/console/topics?page=1")["items"]
        assert listed["remote_bytes"] == size
        eventually(lambda: "can be listed, written and read" in finding(node), 60, 1)  # its requests get only 2 s
        bucket.put("unrelated", b"x")
        delete_topic(node.kafka(), "t")
        eventually(lambda: bucket.objects() == ["unrelated"], 60, 0.2)


@test
def tiering_needs_a_bucket():
    with Node().start() as node:
        assert topic_on(node).create({}).alter(TIERED) == INVALID_CONFIG


@test("slow", "downloads")
def configs_follow_kafkas_rules():
    with tiered(NOTHING_LOCAL) as (bucket, _, t):
        for refused in (
            {"cleanup.policy": "compact,delete"},
            {"local.retention.ms": "-1"},
            {"local.retention.bytes": "11", "retention.bytes": "10"},
            {"remote.log.copy.disable": "true"},
            {"remote.storage.enable": "false"},
        ):
            assert t.alter(refused) == INVALID_CONFIG, refused
        t.offload("old")
        assert t.alter({"remote.log.copy.disable": "true", "local.retention.ms": "-2"}) == 0
        t.produce("new")
        assert t.read() == ["old", "new"]
        assert t.alter({"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}) == 0
        eventually(lambda: not bucket.objects(), 60, 0.2)
        assert t.alter(NOTHING_LOCAL | {"remote.log.copy.disable": "false"}) == 0
        t.await_offload()
        assert t.offset(EARLIEST) == 1 and t.read(1) == ["new"]


@test("slow", "downloads")
def a_new_grace_period_applies_to_later_deletions():
    with tiered(NOTHING_LOCAL, "--s3.deletion_grace=1h") as (bucket, node, t):
        t.offload("deleted first")
        first = bucket.objects()
        topic_on(node, "u").create(NOTHING_LOCAL).offload("deleted later")
        delete_topic(node.kafka(), "t")
        eventually(lambda: bucket.objects("tiering/claims/tombstone-"), 60, 0.2)
        node.ctl("config", "set", "s3.deletion_grace", "0")
        delete_topic(node.kafka(), "u")
        eventually(lambda: bucket.objects() == first, 60, 0.2)


@test("slow", "downloads")
def times_and_retention_cover_both_tiers():
    with tiered(NOTHING_LOCAL) as (bucket, node, t):
        hour, now = 3600000, int(time.time() * 1000)
        for hours_ago in 9, 8, 7, 1, 6:
            t.offload("x" * 5000, "y", timestamp=now - hours_ago * hour)
        assert [t.offset(at) for at in (0, now - 8 * hour, now - 6 * hour, MAX_TIME, now)] == [0, 2, 6, 6, -1]
        t.delete_before(1)
        node.restart()
        assert t.offset(EARLIEST) == t.offset(0) == 1 and fetch(node.kafka(), "t", 0, 0)[0] == OUT_OF_RANGE
        for limit, start in ({"retention.bytes": "20000"}, 2), ({"retention.ms": str(2 * hour)}, 6):
            assert t.alter(limit) == 0
            eventually(lambda start=start: len(bucket.objects()) == 5 - start // 2, 60, 0.2)
            assert t.offset(EARLIEST) == start
        t.offload("expired, but behind a newer record", timestamp=now - 5 * hour)
        assert len(t.read(6)) == 5


@test("slow", "downloads")
def the_default_retention_keeps_backfilled_objects():
    with tiered(NOTHING_LOCAL) as (bucket, node, t):
        month_ago = int(time.time() - 30 * 86400) * 1000
        t.offload("uploaded by the first process", timestamp=month_ago)
        node.restart()
        for value in "second", "third":  # each takes a round of retention
            t.offload(value, timestamp=month_ago)
        assert t.offset(EARLIEST) == 0 and len(t.read()) == len(bucket.objects()) == 3
        assert t.alter({"retention.ms": "604800000"}) == 0
        eventually(lambda: t.offset(EARLIEST) == 3, 60, 0.2)


@test("slow", "downloads")
def an_outage_delays_only_old_reads_and_uploads():
    with tiered(REDIS_STREAM | {"segment.bytes": "1048576"}, "--s3.timeout=1s") as (bucket, node, t):
        t.offload("old")
        node.stop()
        with bucket.outage():
            r = node.start().resp(60)
            assert r.call("XGROUP", "CREATE", "t", "early", "$") == b"OK"
            ids = [r.call("XADD", "t", "MINID", "~", 1, "*", "value", "x" * 600000) for _ in range(3)]
            assert r.call("XREADGROUP", "GROUP", "early", "c", "STREAMS", "t", ">")[0][1][0][0] == ids[0]
            assert fetch(node.kafka(), "t", 0, 0, wait_ms=100)[::3] == (0, b"")
            assert len(t.read(1)) == 3 and r.call("XRANGE", "t", ids[2], "+")[0][0] == ids[2]
            assert r.call("XREAD", "STREAMS", "t", "$") is None and r.call("XGROUP", "CREATE", "t", "g", "$")
            eventually(lambda: node.metric("gomsg_tier_upload_errors_total") > 0, 60, 0.5)
            assert node.ctl("topic", "show", "t")["upload_lag_bytes"] >= 600000 and "LIST s3://" in finding(node)
            assert (t.offset(EARLIEST), t.offset(EARLIEST_LOCAL)) == (0, 1)
        t.await_offload()
        assert len(t.read()) == 4 and r.call("XTRIM", "t", "MAXLEN", 2) == 2 == r.call("XLEN", "t")
        with bucket.outage():
            t.produce("never uploaded")
            assert t.alter({"retention.ms": "1"}) == 0
            eventually(lambda: t.offset(EARLIEST) == 5, 60, 0.1)
        eventually(lambda: not bucket.objects(), 60, 0.5)


@test("slow", "downloads")
def more_slow_readers_than_the_cache_holds_take_turns():
    with moto(), Node(*OPTIONS, "--s3.cache_size=16MiB").start() as node:
        topics, served, k = [topic_on(node, f"t{i}").create({}) for i in range(5)], set(), node.kafka()
        for t in topics:
            for _ in range(8):
                t.produce("x" * 500000)
            assert t.alter(NOTHING_LOCAL) == 0
        for t in topics:
            t.await_offload()

        def all_were_served():
            served.update(t for t in topics if fetch(k, t.name, 0, 0, wait_ms=100, max_bytes=1000)[3])
            return len(served) == len(topics)

        eventually(all_were_served, 60, 0.2)


@test("slow", "downloads")
def damaged_objects_are_named_and_never_served():
    with tiered(NOTHING_LOCAL) as (bucket, node, t):
        for value in "abc":
            t.offload(value * 20)
        first, second, _ = bucket.objects()
        originals = bucket.corrupt(first), bucket.get(second)
        bucket.delete(second)
        for offset, text in (0, "is corrupt"), (1, "lacks records"):
            node.stop()
            node.start()

            def is_reported(offset=offset, text=text):
                assert fetch(node.kafka(), "t", 0, offset, wait_ms=200)[::3] == (0, b"")
                return text in finding(node)

            eventually(is_reported, 60)
            assert f"before offset {offset + 1}" in finding(node) and t.read(2) == ["c" * 20]
        for key, data in zip((first, second), originals, strict=True):
            bucket.put(key, data)
        assert len(t.read()) == 3


@test("slow", "downloads")
def a_node_with_a_wrong_prefix_keeps_its_records():
    with tiered(NOTHING_LOCAL) as (bucket, node, t):
        t.offload("a")
        node.stop()
        node.args.append("--s3.prefix=typo")
        node.start()
        t.produce("b")
        eventually(lambda: "lacks records" in node.last_run(), 60, 0.2)
        assert t.offset(EARLIEST_LOCAL) == 1 and not bucket.objects("typo")


@test("slow", "downloads")
def sinks_and_share_groups_read_remote_records():
    with tiered(NOTHING_LOCAL) as (_, node, t):
        k = node.kafka()
        assert k.produce("t", 0, keyed([(b"a", b"1"), (b"b", b"2")]))[0] == 0
        t.await_offload()
        assert kafka_share.configure(k, "g", auto_offset_reset="by_duration:PT1H") == 0
        assert kafka_share.beat(k, "g", "m", names=["t"])[0] == 0
        session = kafka_share.Session(node.kafka(), "m", kafka_share.topic_id(k, "t"))
        assert eventually(lambda: session.fetch(wait=200), 60) == [(0, 1, 1)]
        Admin(node)("keys sink t")
        eventually(lambda: node.resp().call("MGET", "a", "b") == [b"1", b"2"])


@test("slow", "downloads")
def a_stuck_group_is_found_without_reading_the_bucket():
    with tiered(NOTHING_LOCAL, "--diag.stall_after=1s") as (_, node, t):
        t.offload(*["x"] * 100)
        downloaded, k = node.metric("gomsg_tier_downloaded_bytes_total"), node.kafka()
        assert commit(k, "g", "m", Consumer(k, "m").epoch) == 0  # offset 7
        eventually(lambda: "group g is stuck 93 records behind" in str(admin(node, "why", "lag")), every=0.1)
        assert node.metric("gomsg_tier_downloaded_bytes_total") == downloaded


if __name__ == "__main__":
    run_tests()
