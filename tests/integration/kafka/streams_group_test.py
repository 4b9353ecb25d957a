#!/usr/bin/env python3
"""The Streams group protocol (KIP-1071): internal topics, task assignment, fencing and restarts."""

import random
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import Admin, Client
from kafka_admin import GROUP, SET, alter
from kafka_flexible import describe_group, describe_partitions, heartbeat, list_groups
from kafka_groups import FENCED, INVALID, NOT_FOUND, SMALL, STALE, UNKNOWN_MEMBER, Classic, Consumer, commit
from kafka_records import INVALID_RECORD, keyed
from kafka_streams import (
    MISPARTITIONED,
    MISSING_INTERNAL,
    MISSING_SOURCE,
    SHUTDOWN,
    Member,
    describe,
    internal,
    subtopology,
)
from kafka_txn import Brokers
from node import Node, eventually
from runner import run_tests, test
from wire import longstr

INCONSISTENT_PROTOCOL, INVALID_TOPOLOGY, OTHER_TOPOLOGY = 23, 130, 131
OPTIONS = *SMALL, "--kafka.group_initial_rebalance_delay=0", "--log.fsync=never"
STORE = internal("store", configs=[("cleanup.policy", "compact")])
COUNT = [subtopology("1", changelogs=[STORE], repartitions=[internal("r")]), subtopology("0", ["t"], sinks=["r"])]
TASKS = [(s, i) for s in "01" for i in range(4)]


def partition_counts(k, *names):
    return {name: len(parts) for _, name, parts in describe_partitions(k, names)[0]}


def beat(member, members):
    assert member.beat() == 0
    active = [task for m in members for task in m.active]
    in_process = [(m.process, task) for m in members for task in (*m.active, *m.standby)]
    assert len(active) == len(set(active)) and len(in_process) == len(set(in_process))


def settle(*members):
    for m in members * 5:
        beat(m, members)


@test
def internal_topics_follow_from_the_topology():
    with Node(*OPTIONS).start() as node:
        k = Client(node)
        a = Member(k, "a", COUNT)
        assert (a.beat(), list(a.status), a.active, describe(k, "g")[1]) == (0, [MISSING_SOURCE], set(), "NotReady")
        k.create_topic("t", 4)
        assert (a.beat(), a.status, sorted(a.active)) == (0, {}, TASKS)
        assert partition_counts(k, "r", "store") == {"r": 4, "store": 4}
        assert k.produce("store", 0, keyed([(None, "compacted topics need a key")]))[0] == INVALID_RECORD
        k.create_topic("u", 3)
        join = [
            subtopology("0", ["t"], sinks=["left"]),
            subtopology("1", ["u"], [internal("joined")], ["fixed"], [internal("left")], [([0], [0])]),
            subtopology("2", repartitions=[internal("fixed", 7)]),
        ]
        assert Member(k, "a", join, "join").beat() == 0
        assert partition_counts(k, "left", "joined", "fixed") == {"left": 3, "joined": 3, "fixed": 7}
        cycle = [
            subtopology("0", sinks=["back"], repartitions=[internal("merged")]),
            subtopology("1", ["u"], sinks=["merged"], repartitions=[internal("first"), internal("back")]),
            subtopology("2", ["t"], sinks=["first"]),
        ]
        assert Member(k, "a", cycle, "cycle").beat() == 0
        assert partition_counts(k, "first", "merged", "back") == {"first": 4, "merged": 4, "back": 4}
        Admin(node)("acl add ANONYMOUS describe topic:protected")
        for status, detail, part in [
            (MISPARTITIONED, "u has 3", subtopology("0", ["t", "u"], copartitioned=[([0, 1], [])])),
            (MISPARTITIONED, "store has 4", subtopology("0", ["u"], [STORE])),
            (MISSING_INTERNAL, "Unknown topic config", subtopology("0", ["t"], [internal("c", 0, [("x", "y")])])),
            (MISSING_INTERNAL, "cannot create protected", subtopology("0", ["t"], [internal("protected")])),
        ]:
            m = Member(k, "a", [part], detail)
            assert m.beat() == 0 and detail in m.status[status] and not m.active, m.status


@test
def invalid_topologies_create_no_group():
    with Node(*OPTIONS).start() as node:
        k = Client(node)
        for topology in [
            [subtopology("0")],
            [subtopology("0", regex=["t.*"])],
            [subtopology("0", ["t"]), subtopology("0", ["u"])],
            [subtopology("0", ["t"]), subtopology("1", ["t"])],
            [subtopology("0", ["t"], [internal("__consumer_offsets")])],
            [subtopology("0", ["t"], [internal("c", 3)])],
            [subtopology("0", ["t"], repartitions=[internal("r", -1)])],
            [subtopology("0", sinks=["r"], repartitions=[internal("r")])],
            [subtopology("0", ["t"], copartitioned=[([1], [])])],
            [subtopology(str(i), [f"t{i}"]) for i in range(1025)],
            [subtopology("0", [f"t{i}" for i in range(4097)])],
        ]:
            assert Member(k, "a", topology).beat() == INVALID_TOPOLOGY, topology[:2]
        assert Member(k, "a", COUNT, process="p" * 4097).beat() == INVALID
        assert Member(k, "a", COUNT).beat(5) == UNKNOWN_MEMBER
        assert list_groups(k) == {}


@test
def tasks_have_one_owner_through_random_changes_and_kills():
    with Node(*OPTIONS).start() as node:
        k, rng, members = Client(node), random.Random(1), []
        k.create_topic("t", 4)
        assert alter(k, "g", ("streams.num.standby.replicas", SET, "2"), kind=GROUP)[0] == 0
        for step in range(1, 601):
            if not members or (rng.random() < 0.15 and len(members) < 7):
                members.append(Member(k, f"m{step}", COUNT, process=rng.choice("pqrs")))
                beat(members[-1], members)
            elif rng.random() < 0.15 and len(members) > 1:
                assert members.pop(rng.randrange(len(members))).beat(-1) == 0
            beat(rng.choice(members), members)
            if step % 220 == 0:
                before = describe(k, "g")
                node.kill()
                k = Client(node.start())
                for m in members:
                    m.k = k
                assert describe(k, "g") == before
            if step % 50 == 0:
                settle(*members)
                assert describe(k, "g") == (0, "Stable", {m.name: (m.process, m.active, m.standby) for m in members})
                assert sorted(task for m in members for task in m.active) == TASKS
                standbys = min(2, len({m.process for m in members}) - 1)
                assert sorted(task for m in members for task in m.standby) == sorted(TASKS[4:] * standbys)
                assert max(len(m.active) for m in members) - min(len(m.active) for m in members) <= 1


@test
def a_standby_takes_over_and_endpoints_follow():
    with Node(*OPTIONS).start() as node:
        k = Client(node)
        k.create_topic("t", 1)
        assert alter(k, "g", ("streams.num.standby.replicas", SET, "1"), kind=GROUP)[0] == 0
        table = [subtopology("0", ["t"], [STORE])]
        a, b, c = (
            Member(k, name, table, process=str(port), port=port) for name, port in zip("abc", (1, 1, 2), strict=True)
        )
        settle(a, b, c)
        assert b.endpoints == {1: ({("t", 0)}, set()), 2: (set(), {("t", 0)})}
        assert a.beat(-1) == 0
        settle(b, c)
        assert b.endpoints == {2: ({("t", 0)}, set()), 1: (set(), {("t", 0)})}
        assert (c.beat(-1, shutdown=True), b.beat(), list(b.status), b.beat(-1)) == (0, 0, [SHUTDOWN], 0)
        assert (a.beat(0), a.status) == (0, {})


@test
def commits_are_fenced_only_by_a_revocation():
    with Node(*OPTIONS).start() as node:
        k = Client(node)
        k.create_topic("t", 4)
        a, b = Member(k, "a", COUNT, port=1), Member(k, "b", COUNT, port=2, instance="static")
        settle(a)
        alone = a.epoch
        assert (b.beat(), a.beat(), b.active) == (0, 0, set())
        assert [sorted(topic for topic, _ in a.endpoints[port][0]) for port in (1, 2)] == [list("rrtt")] * 2
        settle(a, b)
        shared, tasks, restarted = a.epoch, b.active, Member(k, "b2", COUNT, process="b", instance="static")
        assert (b.beat(-2), restarted.beat(), restarted.active, restarted.beat(-1)) == (0, 0, tasks, 0)
        settle(a)
        assert [commit(k, "g", "a", e) for e in (alone, shared, a.epoch, a.epoch + 1)] == [STALE, 0, 0, STALE]
        assert a.beat(alone) == FENCED
        assert alter(k, "g", ("streams.session.timeout.ms", SET, "300"), kind=GROUP)[0] == a.beat() == 0
        eventually(lambda: describe(k, "g")[1] == "Empty")
        assert alter(k, "g", ("streams.initial.rebalance.delay.ms", SET, "600000"), kind=GROUP)[0] == 0
        assert (b.beat(0), b.active) == (0, set())


@test
def only_an_empty_group_changes_its_type_or_topology():
    with Node(*OPTIONS).start() as node:
        k = Client(node)
        k.create_topic("t", 4)
        classic, a, b = Classic(k, [0]), Member(k, "a", COUNT), Member(k, "b", [subtopology("0", ["t"])])
        assert (commit(k, "g", classic.id, classic.generation), a.beat()) == (0, NOT_FOUND)
        assert (k.code(13, 1, "i", "g", classic.id), a.beat(), b.beat()) == (0, 0, OTHER_TOPOLOGY)
        assert list_groups(k) == {"g": ("Stable", "streams")}
        assert heartbeat(k, "g", "c", names=["t"])[0] == describe_group(k, "g")[0] == NOT_FOUND
        assert k.code(11, 1, "", "g", 30000, 30000, "", "streams", [("x", longstr(b""))]) == INCONSISTENT_PROTOCOL
        assert (a.beat(-1), b.beat(), len(b.active), b.beat(-1)) == (0, 0, 4, 0)
        Consumer(k, "c").leave()
        assert (describe(k, "g")[0], a.beat(0), a.beat(-1)) == (NOT_FOUND, 0, 0)
        Classic(k, [0])
        node.kill()
        assert list_groups(Client(node.start())) == {"g": ("Stable", "classic")}
        assert 7 in Brokers([node.ports["kafka"]]).offset("g", "t")


if __name__ == "__main__":
    run_tests()
