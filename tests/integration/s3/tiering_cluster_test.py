#!/usr/bin/env python3
"""Tiered topics through failovers, reassignments, outages and promotions."""

import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from backup_load import brokers
from buckets import NAME, moto, seaweedfs
from kafka_admin import delete_topic
from kafka_cluster import KafkaCluster
from kafka_records import EARLIEST, LATEST
from kafka_txn import Brokers, fetch
from linked_clusters import add_backlog, follow, regions
from local_cluster import healthy
from node import eventually
from routed_clients import RoutedRedis
from runner import run_tests, test
from stream_queues import STREAM, consume, take
from tiered_topics import NO_GRACE, NOTHING_LOCAL, OPTIONS, TIERED, Topic
from topic_admin import Admin
from wire import Amqp, RespError

MIB, RECORD_BYTES = 1 << 20, 16384


def xrange_all(cluster, count):
    redis, values, after = RoutedRedis(cluster.living()), [], b"-"
    while len(values) < count:
        entries = eventually(lambda a=after: redis.call("XRANGE", "t", a, "+", "COUNT", 100), 60, retry=RespError)
        values += [fields[-1] for _, fields in entries]
        after = b"(" + entries[-1][0]
    return values


@test("slow", "faults", "downloads", cases={"ten_times_the_local_retention_on_moto": (moto, MIB)})
@test("long", "faults", "downloads", cases={"ten_times_the_local_retention_on_seaweedfs": (seaweedfs, 20 * MIB)})
def the_history_survives_faults(server, local_bytes):
    options = "--s3.timeout=5s", "--s3.cache_size=16MiB", "--s3.prefix=a b+ü", "--cluster.replication_factor=2"
    with server() as bucket, KafkaCluster(3, *OPTIONS, *options) as c:
        a, values, local_records = Admin(c), [], local_bytes // RECORD_BYTES
        sizes = {"segment.bytes": str(local_bytes), "local.retention.bytes": str(local_bytes)}
        t = Topic(Brokers(c.ports())).create(TIERED | sizes | {"redis.stream": "true"})

        def produce():
            more = [(b"%d" % (len(values) + i)).ljust(RECORD_BYTES, b".") for i in range(3 * local_records)]
            c.kcat("-P", "-t", "t", "-X", "enable.idempotence=true", data=b"\n".join(more))
            values.extend(more)

        def restart_leader():
            a.nodes[Admin(c).leaders("t")[0]].restart()
            healthy(c)

        produce()
        restart_leader()
        produce()
        with bucket.outage():
            produce()
            restart_leader()
            produce()
        t.await_offload(3 * local_records)
        a = Admin(c)
        ((first, second),) = a.replicas("t")
        plan = {"t": [[6 - first - second, second]]}
        assert a.reassign(plan) == {0}
        a.await_plan(plan)
        assert a.nodes[6 - first - second].gomsg("topics")[0]["bytes"] < 4 * local_bytes
        amqp = Amqp(a.nodes[first].ports["amqp"])
        amqp.sock.settimeout(120)
        amqp.declare("t", arguments=STREAM)
        with bucket.outage():
            consume(amqp, "t")
            a.nodes[second].kill()
        assert take(amqp, len(values)) == values
        assert c.kcat("-C", "-t", "t", "-e", "-X", "auto.offset.reset=error", "-o", "0").encode().split() == values
        assert xrange_all(c, len(values)) == values
        assert max(m.metric("gomsg_tier_cache_bytes") for m in c.living()) <= 17 * MIB


@test("slow", "faults", "downloads")
def the_history_follows_a_move_and_outlives_the_only_replica():
    with moto(), KafkaCluster(3, *OPTIONS) as c:
        a, t = Admin(c), Topic(Brokers(c.ports()))
        t.create(NOTHING_LOCAL).offload("a")
        assert a.reassign({"t": [[3]]}) == {0}
        a.await_plan({"t": [[3]]})
        t.offload("b")
        a.nodes[3].kill()
        eventually(lambda: a.leaders("t") == [-1], 60)
        a.nodes[1].gomsg("partitions", "recover", "all", "--accept-loss", "--allow-empty")
        assert t.offset(LATEST) == 2 and t.produce("c") == 2
        t.await_offload()
        assert t.read() == ["a", "b", "c"]


@test("slow", "faults", "downloads")
def a_standby_has_the_history():
    with moto(), regions(1, 3, {"s3.bucket": NAME}, {"s3.bucket": NAME}) as (source, standby):
        t, copy = Topic(brokers(source.members)).create(NOTHING_LOCAL), Topic(brokers(standby.members))
        t.offload("before the link")
        follow(source, standby)
        t.offload("linked")
        standby.catch_up()
        eventually(lambda: copy.read() == ["before the link", "linked"], 60)
        source.kill()
        standby.link("promote")
        copy.offload("promoted")
        assert copy.offset(EARLIEST) == 0 and copy.read() == ["before the link", "linked", "promoted"]


@test("slow", "downloads")
def a_drill_deletes_no_object_that_production_reads():
    with moto(), regions(1, 1, NO_GRACE, NO_GRACE) as (former, production):
        for name in "t", "u":
            Topic(brokers(former.members), name).create(NOTHING_LOCAL).offload("history")
        follow(former, production)
        production.link("switchover")
        former.catch_up()
        former.link("drill")
        t = Topic(brokers(former.members))
        t.delete_before(1)
        delete_topic(former.members[0].kafka(), "u")
        t.offload("rounds that would")
        t.offload("delete the objects")
        assert [Topic(brokers(production.members), name).read() for name in "tu"] == [["history"]] * 2


@test("long", "faults", "downloads")
def a_standby_that_fell_behind_keeps_the_history():
    with moto(), regions(1, 1, {"s3.bucket": NAME}, {"s3.bucket": NAME}) as (source, standby):
        t, values = Topic(brokers(source.members)).create(NOTHING_LOCAL), ["old", *["x" * 600000] * 3]
        t.offload("old")
        follow(source, standby, "bulk")
        standby.link("throttle", "64KiB/s")
        standby.kill()
        source.restart()
        add_backlog(source)
        for value in values[1:]:
            t.offload(value)
        standby.restart()
        eventually(lambda: fetch(standby.members[0].kafka(), "t", 0, len(values))[0] == 0, 60, 0.2)
        source.kill()
        standby.link("promote", "--accept-inconsistent")
        copy = Topic(brokers(standby.members))
        copy.offload("promoted")
        standby.restart()
        assert copy.read() == [*values, "promoted"]


if __name__ == "__main__":
    run_tests()
