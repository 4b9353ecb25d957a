#!/usr/bin/env python3
"""What the default retention of records and group offsets keeps. The nodes' clocks are moved past its 7 days."""

import itertools
import site
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import Admin, Client
from amqp_methods import table
from kafka_admin import DELETE, TOPIC, alter
from kafka_groups import commit
from kafka_records import EARLIEST, QUICK
from kafka_txn import Brokers
from local_cluster import Cluster
from node import eventually
from runner import run_tests, test
from sinks import FEW
from tiered_topics import Topic
from wire import Amqp

DAY_S, WEEK_MS = 86400, "604800000"
COMMITTED, NONE = 7, -1  # kafka_groups.commit commits offset 7


def with_own_clocks(count, *options):
    cluster = Cluster(count, FEW, *options, start=False)
    set_clocks(cluster, 0)
    return cluster


def set_clocks(cluster, days):
    for node in cluster.members:
        node.set_clock(days * DAY_S)


def brokers_of(cluster):
    cluster.form()
    return Brokers([node.ports["kafka"] for node in cluster.members])


def await_retention(witness):
    """Topics are visited by name, and the witness is the last."""
    eventually(lambda: witness.offset(EARLIEST) == 1, 150, 0.5)


@test("slow", cases={"offsets_stay_on_one_node": (1,), "offsets_stay_on_three_nodes": (3,)})
def offsets_stay_while_their_records_exist(count):
    with with_own_clocks(count, QUICK) as cluster:
        brokers = brokers_of(cluster)
        starts = {"unread": 0, "next": COMMITTED, "drained": COMMITTED, "trimmed": COMMITTED + 1}
        for name, start in starts.items():
            topic = Topic(brokers, name).create({"retention.ms": "-1"})
            topic.produce(*"x" * (COMMITTED if name == "drained" else 10))
            topic.delete_before(start)
            assert brokers.insist("g", lambda k, name=name: (commit(k, "g", topic=name),))[0] == 0
        set_clocks(cluster, 8)
        eventually(lambda: brokers.offset("g", "trimmed", 0) == (0, NONE), 60, 0.1)
        assert [brokers.offset("g", name, 0)[1] for name in starts] == [COMMITTED] * 3 + [NONE]


@test("long", "faults")
def only_an_explicit_retention_deletes_backfills_streams_and_unapplied_records():
    with with_own_clocks(1) as cluster:
        brokers, (node,) = brokers_of(cluster), cluster.members
        Amqp(node.ports["amqp"]).declare("queue", arguments=table(x_queue_type="stream"))
        assert alter(Client(node), "queue", ("retention.ms", DELETE, None), kind=TOPIC)[0] == 0
        configs = {"applied": {}, "plain": {}, "redis": {"redis.stream": "true"}, "stalled": {}}
        topics = {name: Topic(brokers, name).create(c) for name, c in configs.items()}
        topics["queue"] = Topic(brokers, "queue")
        witness, last = (Topic(brokers, name) for name in ("witness", "zzz"))
        month_ago = int(time.time() - 30 * DAY_S) * 1000
        for topic in *topics.values(), witness.create({"retention.ms": WEEK_MS}), last.create({}):
            topic.produce("x", timestamp=month_ago)

        def deleted():
            return {name for name, topic in topics.items() if topic.offset(EARLIEST) != 0}

        Admin(node)("keys sink applied")
        eventually(lambda: Admin(node)("keys sinks")[0]["lag"] == 0)
        node.restart()
        await_retention(witness)
        assert deleted() == set()
        node.resp().call("CLIENT", "PAUSE", 600000, "WRITE")
        Admin(node)("keys sink stalled")
        set_clocks(cluster, 8)
        await_retention(last)
        assert deleted() == {"applied", "plain"}


@test("long", "faults")
def a_new_leader_keeps_a_backfill_for_seven_days():
    with with_own_clocks(3) as cluster:
        brokers = brokers_of(cluster)
        cluster.wait_healthy()
        month_ago = int(time.time() - 30 * DAY_S) * 1000
        backfill = Topic(brokers, "backfill").create({})
        backfill.produce("x", timestamp=month_ago)

        def leader(name):
            return cluster.living()[0].ctl("topics", "partitions", name)[0]["leader"]

        former = leader("backfill")
        next(node for node in cluster.members if node.name == former).kill()
        eventually(lambda: leader("backfill") not in (former, None))
        for i in itertools.count():
            witness = Topic(brokers, f"witness{i}").create({"retention.ms": WEEK_MS})
            witness.produce("x", timestamp=month_ago)
            if leader(witness.name) == leader("backfill"):
                break
            assert i < 20
        await_retention(witness)
        assert backfill.offset(EARLIEST) == 0
        set_clocks(cluster, 8)
        await_retention(backfill)


if __name__ == "__main__":
    run_tests()
