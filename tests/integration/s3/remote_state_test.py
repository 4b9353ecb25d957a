#!/usr/bin/env python3
"""Producer state, stream lengths and retention of records that are only in the bucket."""

import site
import tempfile
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from backup_load import address, brokers
from backups import back_up, ctl
from buckets import NAME, moto
from kafka_cluster import KafkaCluster
from kafka_records import EARLIEST, LATEST
from kafka_txn import Brokers, Producer
from linked_clusters import follow, regions
from node import Node, eventually
from runner import run_tests, test
from tiered_topics import NOTHING_LOCAL, OPTIONS, TIERED, Topic
from topic_admin import Admin
from wire import Resp, RespError

HOUR_MS = 3600_000


def offload_first_batches(t, *producers):
    offsets = [t.produce("payment", producer=(p, 0, 0)) for p in producers]
    t.await_offload()
    return dict(zip(producers, offsets, strict=True))


def assert_retries_are_duplicates(t, offsets):
    end = t.offset(LATEST)
    assert {p: t.produce("payment", producer=(p, 0, 0)) for p in offsets} == offsets
    assert t.offset(LATEST) == end


@test("slow", "faults", "downloads")
def retries_are_duplicates_after_a_move_and_a_failover():
    with moto(), KafkaCluster(3, *OPTIONS) as c:
        a, t = Admin(c), Topic(Brokers(c.ports())).create(NOTHING_LOCAL)

        def move(*nodes):
            assert a.reassign({"t": [list(nodes)]}) == {0}
            a.await_plan({"t": [list(nodes)]})

        move(1)
        offsets = offload_first_batches(t, *range(100, 150))
        move(2, 3)
        assert_retries_are_duplicates(t, offsets)
        offsets |= offload_first_batches(t, 200)
        leader = a.nodes[a.leaders("t")[0]]
        leader.kill()
        assert_retries_are_duplicates(t, offsets)


@test("slow", "downloads")
def retries_are_duplicates_after_a_restore():
    with moto(), tempfile.TemporaryDirectory() as folder, Node(*OPTIONS) as n, Node(*OPTIONS) as restored:
        t = Topic(brokers([n.start()])).create(NOTHING_LOCAL)
        offsets = offload_first_batches(t, 100)
        back_up(n, folder)
        ctl("restore", folder, restored.data)
        restored.start().kill()
        assert_retries_are_duplicates(Topic(brokers([restored.start()])), offsets)


@test("slow", "downloads")
def a_standby_knows_the_producers_and_markers_of_remote_records():
    with moto(), regions(1, 1, {"s3.bucket": NAME}, {"s3.bucket": NAME}) as (source, standby):
        t = Topic(brokers(source.members)).create(NOTHING_LOCAL | {"redis.stream": "true"})
        offsets = offload_first_batches(t, 1000)
        p = Producer(t.brokers, "shop")
        assert (p.init(), p.send("t", 0, "a"), p.end(True), p.send("t", 0, "b"), p.end(True)) == (0,) * 5
        eventually(lambda: t.offset(LATEST) == 5)
        t.await_offload()
        follow(source, standby)
        standby.link("switchover")
        assert_retries_are_duplicates(Topic(brokers(standby.members)), offsets)
        host, port = address(standby.members[0], "resp")
        redis = Resp(port, host=host)

        def values():
            entries = eventually(lambda: redis.call("XRANGE", "t", "-", "+"), retry=RespError)
            return [fields[-1] for _, fields in entries]

        assert values() == [b"payment", b"a", b"b"]
        try:
            raise AssertionError(redis.call("XTRIM", "t", "MAXLEN", 3))
        except RespError as e:
            assert "Kafka transactions" in str(e)
        redis.call("XADD", "t", "MAXLEN", 2, "*", "value", "c")
        assert values() == [b"payment", b"a", b"b", b"c"]
        redis.call("XADD", "t", "MAXLEN", 2, "*", "value", "d")
        assert values() == [b"c", b"d"]


@test("slow", "downloads")
def retention_does_not_wait_for_a_whole_object():
    with moto() as bucket, Node(*OPTIONS) as n:
        now, both = int(time.time() * 1000), brokers([n.start()])
        aged = Topic(both, "aged").create({"retention.ms": "-1"})
        for hours in 5, 3, 0:
            aged.produce(f"{hours} hours", timestamp=now - hours * HOUR_MS)
        assert aged.alter(NOTHING_LOCAL) == 0
        aged.await_offload()
        assert len([key for key in bucket.objects() if "/aged-0-" in key]) == 1
        assert aged.alter({"retention.ms": str(2 * HOUR_MS), "segment.ms": str(2 * HOUR_MS)}) == 0
        eventually(lambda: aged.offset(EARLIEST) == 2)
        assert aged.read(2) == ["0 hours"]

        sized = Topic(both, "sized").create({"segment.bytes": str(1 << 20)})
        for _ in range(4):
            sized.produce("x" * 600_000)
        assert sized.alter(TIERED | {"local.retention.bytes": "1"}) == 0
        sized.await_offload(1)
        assert sized.alter({"retention.bytes": "1000000"}) == 0
        eventually(lambda: sized.offset(EARLIEST) == 2)


run_tests()
