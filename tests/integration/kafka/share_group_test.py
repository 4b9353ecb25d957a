#!/usr/bin/env python3
"""Kafka's share groups: members, locks, acknowledgements, administration, kill -9 and failover."""

import contextlib
import os
import select
import signal
import site
import subprocess
import tempfile
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import Admin, Client, i64
from kafka_cluster import KafkaCluster
from kafka_flexible import ask as ask_flexible
from kafka_flexible import describe_group, describe_partitions, heartbeat, list_groups, pack
from kafka_groups import SMALL, commit
from kafka_records import EAGER, QUICK, create, keyed, read
from kafka_share import (
    ACCEPT,
    GAP,
    REJECT,
    RELEASE,
    RENEW,
    Session,
    alter,
    beat,
    configure,
    delete,
    describe,
    forget,
    offsets,
    topic_id,
)
from kafka_txn import Brokers, Producer, ask, encode
from local_cluster import healthy
from node import UNREACHABLE, Node, eventually, thread_held
from runner import need_program, run_tests, test
from server_checks import CORRUPTION_ERRORS, expect_errors
from wire import batch

UNKNOWN, NOT_LEADER, UNKNOWN_MEMBER, INVALID, NON_EMPTY, NOT_FOUND, FENCED = 3, 6, 25, 42, 68, 69, 110
NOT_HELD, NO_SESSION, BAD_EPOCH, STORAGE, LOADING, DENIED = 121, 122, 123, 56, 14, 30
LONG = 600000  # a fetch that waits so long is woken, or the test fails


def fill(k, *sizes, topic="t", index=0, **how):
    for n in sizes:
        assert k.produce(topic, index, batch([b"%d" % i for i in range(n)], **how))[0] == 0


def sessions(node, *names, group="g", topic="t", **settings):
    k = Client(node)
    assert configure(k, group, **{"auto_offset_reset": "earliest", **settings}) == 0
    assert beat(k, group, "a", names=[topic])[0] == 0
    return [Session(Client(node), name, topic_id(k, topic), group=group) for name in names]


@test
def members_share_partitions_and_keep_their_type():
    with Node(*SMALL).start() as node:
        k = Client(node)
        k.create_topic("t", 2)
        assert beat(k, "g", "a", names=["t"]) == (0, 1, {0, 1})
        assert [beat(k, "g", m, names=["t"])[:2] for m in "bcd"] == [(0, 2), (0, 3), (0, 4)]
        node.kill()
        k = Client(node.start())
        told = [beat(k, "g", m, epoch)[2] for epoch, m in enumerate("abcd", 1)]
        assert told[3] is None and beat(k, "g", "a", 1)[1:] == (4, told[0]), "an answer that was lost is given again"
        code, state, members = describe(k, "g")
        assert (code, state, sorted(i for m in members.values() for _, i in m)) == (0, "Stable", [0, 0, 1, 1])
        assert [beat(k, "g", *who)[0] for who in [("a", 9), ("x", 4), ("a", -2), ("x", 0), ("", 0, ["t"])]] == [
            FENCED, UNKNOWN_MEMBER, INVALID, INVALID, INVALID,
        ]  # fmt: skip
        assert beat(k, "x" * 1025, "a", names=["t"])[0] == INVALID
        assert (heartbeat(k, "new", "a", names=["t"])[0], commit(k, "old")) == (0, 0)
        assert list_groups(k, types=["Share"]) == {"g": ("Stable", "share")}
        for other in "new", "old":
            assert (beat(k, other, "a", names=["t"])[0], describe(k, other)[0]) == (NOT_FOUND, NOT_FOUND)
            assert (alter(k, other, "t", {0: 0}), forget(k, other, "t")) == (NOT_FOUND, NOT_FOUND)
        assert k.code(13, 0, "", "g", "a") == UNKNOWN_MEMBER
        assert configure(k, "g", session_timeout_ms=300) == 0
        assert [beat(k, "g", m, -1)[0] for m in "abc"] + [beat(k, "g", "d", 4)[::2]] == [0, 0, 0, (0, {0, 1})]
        eventually(lambda: describe(k, "g") == (0, "Empty", {}))
        assert {heartbeat(k, "g", "a", names=["t"])[0], describe_group(k, "g")[0], commit(k, "g")} == {NOT_FOUND}
        assert k.code(11, 1, "", "g", 30000, 500, "", "consumer", [("range", 0)]) == 23
        assert (delete(k, "g"), commit(k, "g")) == (0, 0)


@test
def without_an_explicit_limit_failing_records_stay_and_block_no_others():
    with Node(*SMALL).start() as node:
        k = Client(node)
        k.create_topic("t", 1)
        fill(k, 2)
        (a,) = sessions(node, "a")
        for count in range(1, 8):
            assert (a.fetch(), a.ack((0, 1, RELEASE))) == ([(0, 1, count)], 0)
        fill(k, 3)
        order = []
        for _ in range(6):
            ((offset, _, _),) = a.fetch(most=1, exact=True)
            assert a.ack((offset, offset, RELEASE if offset < 2 else ACCEPT)) == 0
            order.append(offset)
        assert order == [2, 0, 3, 1, 4, 0], order
        assert offsets(k, "g") == {("t", 0): (0, 2)}


@test
def records_are_held_by_one_member_until_it_says_what_became_of_them():
    with Node(*SMALL).start() as node:
        k = Client(node)
        k.create_topic("t", 1)
        fill(k, 4, 4, 4)
        a, b, c = sessions(node, "a", "b", "c", delivery_count_limit=3)
        c.version = 1
        assert (a.fetch(most=1), a.values) == ([(0, 3, 1)], {0: b"0", 1: b"1", 2: b"2", 3: b"3"})
        assert (b.fetch(most=3, exact=True), c.fetch(max_bytes=1)) == ([(4, 6, 1)], [(7, 7, 1)])
        assert a.ack((0, 0, ACCEPT), (4, 4, ACCEPT)) == a.ack((8, 8, ACCEPT)) == NOT_HELD
        assert offsets(k, "g") == {("t", 0): (0, 12)}, "nothing of a refused acknowledgement counts"
        assert a.ack((0, 3, ACCEPT, RELEASE, REJECT, RELEASE)) == 0
        assert (a.ack((2, 2, ACCEPT)), offsets(k, "g")) == (NOT_HELD, {("t", 0): (1, 10)})
        assert (b.fetch((4, 6, ACCEPT)), b.ack_code) == ([(1, 1, 2), (3, 3, 2), (8, 11, 1)], 0)
        a.ask_for(wait=LONG)
        assert b.ack((1, 1, RELEASE), (3, 3, GAP)) == 0
        assert a.acquired() == [(1, 1, 3)]
        assert a.fetch((1, 1, RELEASE)) == [], "that was its last delivery"
        a.ask_for(wait=LONG)
        assert c.ack(epoch=-1) == 0
        assert (a.acquired(), c.ack()) == ([(7, 7, 2)], NO_SESSION)
        a.ask_for(wait=LONG)
        b.k.close()
        assert a.acquired() == [(8, 11, 2)]
        a.ask_for((7, 11, ACCEPT), wait=LONG)
        fill(k, 2)
        assert a.acquired() == [(12, 13, 1)]
        node.kill()
        k = Client(node.start())
        (a,) = sessions(node, "a")
        assert (a.ack(), a.ack(epoch=1)) == (BAD_EPOCH, NO_SESSION)
        assert (a.fetch(), offsets(k, "g")) == ([(12, 13, 2)], {("t", 0): (12, 2)})
        for count, end in (3, node.kill), (4, node.kill), (5, node.stop):  # none uses up a last delivery
            end()
            (a,) = sessions(node.start(), "a")
            assert a.fetch() == [(12, 13, count)]
        fill(Client(node), 1)
        (again,) = sessions(node, "a")
        assert (again.fetch(), a.ack(epoch=-1)) == ([(14, 14, 1)], 0)
        assert again.ack((14, 14, ACCEPT)) == 0, "the end of its earlier session has not released it"


@test
def the_first_fetch_brings_as_many_records_as_it_asks_for():
    with Node(*SMALL).start() as node:
        k = Client(node)
        k.create_topic("t", 1)
        for _ in range(6):
            assert k.produce("t", 0, batch([bytes(2000)] * 10))[0] == 0
        (a,) = sessions(node, "a")
        assert (a.fetch(most=50), a.fetch(most=50)) == ([(0, 49, 1)], [(50, 59, 1)])


@test
def a_damaged_header_hides_no_record():
    expect_errors(*CORRUPTION_ERRORS)
    with Node(*SMALL).start() as node:
        k = Client(node)
        k.create_topic("t", 1)
        fill(k, 4, 4, 4)
        (path,) = Path(node.data).glob("p-*/topic/t-0/*.log")
        (a,) = sessions(node, "a")
        for at, byte in (7, b"\6"), (22, b"\x20"):  # the second batch's offset; it is a marker
            sound = path.read_bytes()
            with path.open("r+b", buffering=0) as f:
                f.seek(len(sound) // 3 + at)
                f.write(byte)
                assert (a.fetch(), a.code) == ([], STORAGE)
                f.seek(0)
                f.write(sound)
        assert a.fetch() == [(0, 11, 1)]
        assert node.metric("gomsg_logs_suspect") == 1


@test
def bad_requests_are_refused():
    with Node(*SMALL).start() as node:
        k = Client(node)
        k.create_topic("t", 1)
        fill(k, 5)
        (a,) = sessions(node, "a")
        assert (a.fetch((0, 0, ACCEPT)), a.code, a.fetch()) == ([], INVALID, [(0, 4, 1)])
        assert (a.fetch(epoch=7), a.code, a.ack(epoch=-2)) == ([], BAD_EPOCH, BAD_EPOCH)
        for acks in [(1, 0, 1)], [(0, 0)], [(0, 2, 1, 1)], [(0, 0, 5)], [(-1, 0, 1)], [(2, 3, 1), (0, 1, 1)]:
            assert a.ack(*acks) == INVALID, acks
        assert a.ack((0, 2**63 - 1, ACCEPT)) == NOT_HELD
        assert (a.fetch((0, 0, RENEW)), a.code) == ([], INVALID)
        fill(k, 1)
        assert (a.fetch((0, 4, ACCEPT), forgets=True, wait=LONG), a.ack_code, a.fetch()) == ([], 0, [(5, 5, 1)])
        for code, how in (
            (100, ("a", bytes(16))), (UNKNOWN, ("a", a.topic, 1)), (UNKNOWN, ("a", a.topic, -1)),
            (-1, ("a", a.topic, 0, "none")), (24, ("a", a.topic, 0, None)), (INVALID, (None, a.topic)),
        ):  # fmt: skip
            s = Session(k, *how)
            assert (s.fetch(), s.code) == ([], code), how
        a.k.request(78, 2, b"\0" + pack(("g", "a", 0, 0, 0, 1, 1, 1, b"\0\0", [(a.topic, [(0, [])] * 10001)], [])))
        assert (a.acquired(), a.code) == ([], INVALID)
        for bad in "none", *(f"by_duration:{d}" for d in ("", "PT", "P1H", "-P1D", "PT1S1H")):
            assert configure(k, "g", auto_offset_reset=bad) == 40, bad
        assert configure(k, "g", isolation_level="x") == configure(k, "g", record_lock_duration_ms=999) == 40


@test
def locks_end_unless_they_are_renewed_and_are_bounded():
    with Node(*SMALL).start() as node:
        k = Client(node)
        k.create_topic("t", 1)
        fill(k, 60, 60, 3000)
        a, b = sessions(node, "a", "b", partition_max_record_locks=100, record_lock_duration_ms=60000)
        assert (a.fetch(), b.fetch()) == ([(0, 119, 1)], [])
        assert configure(k, "g", record_lock_duration_ms=1000) == a.ack((5, 6, RENEW)) == 0
        assert configure(k, "g", record_lock_duration_ms=60000) == 0  # for the locks that b gets
        assert b.fetch(wait=LONG) == [(5, 6, 2)], "the renewal has set the shorter time"
        assert a.ack((5, 5, ACCEPT)) == NOT_HELD
        b.ask_for((5, 6, ACCEPT), wait=LONG)
        eventually(lambda: offsets(k, "g") == {("t", 0): (0, 3118)})
        assert (a.ack((7, 119, ACCEPT)), b.acquired()) == (0, [(120, 120 + 95 + 2000 - 1, 1)])


@test
def a_group_begins_where_it_is_told_and_passes_over_what_is_no_record():
    with Node(*SMALL, QUICK).start() as node:
        k = Client(node)
        k.create_topic("t", 1)
        fill(k, 3, timestamp=int(time.time() * 1000) - 7200000)
        fill(k, 2)
        (late,) = sessions(node, "a", group="late", auto_offset_reset="latest")
        (hour,) = sessions(node, "a", group="hour", auto_offset_reset="by_duration:P0DT59M60.5S")
        (clean,) = sessions(node, "a", group="clean", auto_offset_reset="latest", isolation_level="read_committed")
        assert (late.fetch(), hour.fetch(), clean.fetch()) == ([], [(3, 4, 1)], [])
        producer = Producer(Brokers([node.ports["kafka"]]), "tx")
        producer.init()
        for value in "aborted", "committed", "open":
            assert producer.send("t", 0, value) == 0
            assert value == "open" or producer.end(value == "committed") == 0
        assert late.fetch() == [(5, 5, 1), (7, 7, 1), (9, 9, 1)]
        assert (clean.fetch(), clean.values) == ([(7, 7, 1)], {7: b"committed"})
        assert (clean.ack((7, 7, ACCEPT)), offsets(k, "clean")) == (0, {("t", 0): (9, 1)})
        clean.ask_for(wait=LONG)
        assert (producer.end(True), clean.acquired()) == (0, [(9, 9, 1)])
        assert late.ack((5, 5, RELEASE), (7, 7, RELEASE)) == k.code(21, 0, "iisiiq", [("t", [(0, i64(7))])], 5000) == 0
        assert (offsets(k, "late"), late.fetch()) == ({("t", 0): (7, 3)}, [(7, 7, 2)])
        create(k, "c", EAGER)
        for pairs in [(b"a", b"0")], [(b"b", b"1"), (b"a", b"2"), (b"c", b"3")], [(b"a", b"4")]:
            assert k.produce("c", 0, keyed(pairs))[0] == 0
        eventually(lambda: len(read(k, "c")) == 3)
        (a,) = sessions(node, "a", topic="c")
        assert (a.fetch(), a.values) == ([(1, 4, 1)], {1: b"1", 3: b"3", 4: b"4"})
        assert (a.ack((1, 4, ACCEPT, GAP, ACCEPT, ACCEPT)), offsets(k, "g")) == (0, {("c", 0): (5, 0)})
        create(k, "big", {"max.message.bytes": "3000000"})
        assert k.produce("big", 0, batch([bytes(2100000)]))[0] == 0
        (a,) = sessions(node, "a", topic="big")
        assert (a.fetch(max_bytes=100), a.values) == ([(0, 0, 1)], {0: bytes(2100000)})


@test("slow")
def administrators_move_and_delete_empty_groups():
    with Node(*SMALL).start() as node:
        k = Client(node)
        k.create_topic("t", 3)
        k.create_topic("u", 1)
        assert alter(k, "doomed", "u", {0: 0}) == alter(k, "kept", "t", {0: 0}) == 0
        assert k.code(20, 1, "iis", ["u"], 5000) == 0
        fill(k, 9)
        (a,) = sessions(node, "a")
        assert (a.fetch(), a.ack((0, 8, ACCEPT))) == ([(0, 8, 1)], 0)
        assert {alter(k, "g", "t", {0: 0}), forget(k, "g", "t"), delete(k, "g")} == {NON_EMPTY}
        assert beat(k, "g", "a", -1)[0] == alter(k, "g", "t", {0: 4, 1: 0}) == 0
        assert (alter(k, "g", "t", {3: 0}), alter(k, "g", "t", {0: -1})) == (UNKNOWN, INVALID)
        assert offsets(k, "g") == {("t", 0): (4, 5), ("t", 1): (0, 0), ("t", 2): (-1, -1)}
        assert offsets(k, "g", [("t", [0]), ("x", [0])]) == {("t", 0): (4, 5), ("x", 0): (-1, -1)}
        for step, first in (lambda: 0, 4), (lambda: forget(k, "g", "t"), 0), (lambda: delete(k, "g"), 0):
            assert step() == 0
            (a,) = sessions(node, "a")
            assert (a.fetch(), a.ack((first, 8, ACCEPT)), beat(k, "g", "a", -1)[0]) == ([(first, 8, 1)], 0, 0)
        assert (forget(k, "g", "t"), forget(k, "g", "t"), offsets(k, "g")) == (0, UNKNOWN, {})
        node.args.append("--kafka.offsets_retention=1s")  # not before: g could end between those steps
        k = Client(node.restart())
        assert beat(k, "left", "a", names=["t"])[0] == beat(k, "left", "a", -1)[0] == 0
        eventually(lambda: list(list_groups(k)) == ["kept"], every=0.2)


@test
def an_offset_behind_the_end_becomes_the_end_of_that_moment():
    with Node(*SMALL).start() as node:
        k = Client(node)
        k.create_topic("t", 1)
        fill(k, 4)
        assert alter(k, "g", "t", {0: 1000}) == 0
        fill(k, 3)
        (a,) = sessions(node, "a")
        assert (offsets(k, "g"), a.fetch()) == ({("t", 0): (4, 3)}, [(4, 6, 1)])


@test
def a_former_member_leaves_no_state_to_a_deleted_group():
    with Node(*SMALL).start() as node:
        k = Client(node)
        k.create_topic("t", 1)
        fill(k, 4)
        for group in (f"g{i}" for i in range(20)):
            (a,) = sessions(node, "a", group=group)
            assert (a.fetch(), beat(k, group, "a", -1)[0]) == ([(0, 3, 1)], 0)
            k.request(42, 2, b"\0" + encode("{s}", [[group]], True))
            a.fetch()  # mostly between the erasure of the state and the end of the group
            k.response()
            assert (describe(k, group)[0], offsets(k, group, [("t", [0])])) == (NOT_FOUND, {("t", 0): (-1, -1)})


@test
def a_first_fetch_that_a_deletion_overtakes_leaves_no_state():
    """Behind its enrolment the fetch reads a large batch of one partition before it comes to the other."""
    need_program("kcat")
    with Node(*SMALL, "--kafka.message_max_bytes=64MiB").start() as node, tempfile.NamedTemporaryFile() as large:
        k = Client(node)
        k.create_topic("t", 2)
        kcat = ["kcat", "-b", f"127.0.0.1:{node.ports['kafka']}", "-X", "message.max.bytes=60000000"]
        large.truncate(40000000)
        subprocess.run([*kcat, "-P", "-t", "t", "-p", "0", large.name], check=True)
        for group in (f"g{i}" for i in range(8)):
            (a,) = sessions(node, "a", group=group)
            assert beat(k, group, "a", -1)[0] == 0
            parts = [(a.topic, [(0, []), (1, [])])]
            a.k.request(78, 2, b"\0" + pack((group, "a", 0, 0, 0, 1, 1, 1, b"\0\0", parts, [])))
            assert delete(k, group) == 0
            a.k.response()
            assert set(offsets(k, group, [("t", [0, 1])]).values()) == {(-1, -1)}


@test
def a_waiting_fetch_gets_nothing_once_its_group_is_denied():
    with Node(*SMALL).start() as node:
        admin, k = Admin(node), Client(node)
        admin.user("ada")
        k.create_topic("t", 1)
        sessions(node)
        a = Session(Client(node, "ada"), "a", topic_id(k, "t"))
        a.ask_for(wait=LONG)
        eventually(lambda: offsets(k, "g") == {("t", 0): (0, 0)})
        admin("acl add --deny ada read group:g")
        fill(k, 1)
        assert (a.acquired(), a.fetch(), a.code) == ([], [], DENIED)


@test
def an_empty_group_keeps_its_type_through_a_kill():
    with Node(*SMALL).start() as node:
        k = Client(node)
        k.create_topic("t", 1)
        assert beat(k, "g", "a", names=["t"])[0] == beat(k, "g", "a", -1)[0] == commit(k, "old") == 0
        assert heartbeat(k, "new", "a", names=["t"])[0] == heartbeat(k, "new", "a", -1)[0] == 0
        node.kill()
        k = Client(node.start())
        assert {beat(k, other, "a", names=["t"])[0] for other in ("old", "new")} == {NOT_FOUND}
        assert {heartbeat(k, "g", "a", names=["t"])[0], commit(k, "g")} == {NOT_FOUND}


@test("slow", "faults")
def the_bar_on_joining_outlives_its_coordinator():
    with KafkaCluster(3, "--cluster.replication_factor=1", "--cluster.min_insync=1") as c:
        c.create("t", 6)
        home = c.member(c.coordinator("g"))
        index, far = next((i, c.member(n)) for i, n in c.leaders("t").items() if c.member(n) is not home)

        def restart(*members):
            home.kill()
            for m in members:
                m.begin()
            eventually(lambda: describe(Client(home), "g")[0] == 0, every=0.1, retry=UNREACHABLE)
            return Client(home)

        eventually(lambda: alter(Client(home), "g", "t", {index: 0}) == 0, retry=AssertionError)
        far.kill()
        began = time.time()
        assert alter(Client(home), "g", "t", {index: 0}) != 0
        k = restart(home, far)
        code = beat(k, "g", "a", names=["t"])[0]
        assert code == LOADING or time.time() > began + 30
        if code == 0:  # the bar has run out, and only an empty group is altered
            assert beat(k, "g", "a", -1)[0] == 0
        eventually(lambda: alter(k, "g", "t", {index: 0}) == 0, retry=AssertionError)
        assert beat(restart(home), "g", "a", names=["t"])[0] == 0, "it was lifted"


@test("slow", "faults")
def the_next_coordinator_goes_on_with_the_members():
    with KafkaCluster() as c:
        c.create("t", 2)
        former = c.member(c.coordinator("g"))
        eventually(lambda: beat(Client(former), "g", "a", names=["t"]) == (0, 1, {0, 1}), retry=ConnectionRefusedError)
        _, epoch, _ = beat(Client(former), "g", "b", names=["t"])
        assert beat(Client(former), "g", "a", 1)[:2] == (0, epoch)
        told = describe(Client(former), "g")
        former.kill()
        eventually(
            lambda: describe(Client(c.member(c.coordinator("g"))), "g") == told, every=0.1, retry=ConnectionRefusedError
        )
        k = Client(c.member(c.coordinator("g")))
        assert [beat(k, "g", member, epoch) for member in "ab"] == [(0, epoch, None)] * 2
        assert heartbeat(k, "g", "c", names=["t"])[0] == NOT_FOUND


@test
def the_work_for_repeated_groups_is_bounded():
    with Node(*SMALL).start() as node:
        k = Client(node)
        for i in range(50):
            k.create_topic(f"t{i}", 401)
            assert alter(k, "g", f"t{i}", {0: 0}) == 0
        k.create_topic("u", 1)
        assert alter(k, "h", "u", {0: 0}) == 0
        names = ["g"] * 5000 + ["h"]
        told = ask_flexible(k, 90, 1, ["i", ["s", ["su", ["iqiqhs"]], "hs"]], [(name, None) for name in names])[1]
        assert (told[-1][2], offsets(k, "h")) == (INVALID, {("u", 0): (0, 0)})
        codes = [code for _, code in ask(k, 42, 2, "{s}", [names], "i[sh]")[1]]
        assert (codes[0], set(codes[1:-1]), codes[-1], delete(k, "h")) == (0, {NOT_FOUND}, LOADING, 0)


@test("slow", "faults")
def records_in_the_place_of_lost_ones_are_delivered():
    """All nodes lose power, and the state has reached their disks before the last records."""
    with KafkaCluster(3, "--log.fsync_interval=1h") as c:
        healthy(c)  # a later change of the ISR would wait for an fsync
        k = Client(c.members[0])
        k.create_topic("t", 1)
        topic, found = topic_id(k, "t"), []

        def put(n):
            return any(Client(m).produce("t", 0, batch([b"x"] * n))[0] == 0 for m in c.members)

        def resume():
            for m in c.members:
                if got := (s := Session(Client(m), "a", topic)).fetch():
                    found[:] = s, got
                    return True
            return False

        def files():
            return {p: p.stat().st_size for m in c.members for p in Path(m.data).glob("p-*/topic/t-0/*.log")}

        eventually(lambda: put(4))
        eventually(lambda: alter(Client(c.member(c.coordinator("g"))), "g", "t", {0: 0}) == 0, retry=AssertionError)
        eventually(lambda: len(files()) == 3 and len(set(files().values())) == 1)
        sizes = files()
        with contextlib.ExitStack() as held:  # truncating fsynced records would be corruption
            for m in c.members:
                held.enter_context(thread_held(m.process.pid, "sync"))
            assert put(4)
            eventually(resume)
            assert (found[1], found[0].ack((0, 7, ACCEPT))) == ([(0, 7, 1)], 0)
            for m in c.members:
                m.pause()
        for m in c.members:
            m.kill()
        for path, size in sizes.items():
            os.truncate(path, size)
        for m in c.members:
            m.begin()
        for m in c.members:
            m.ready()
        eventually(lambda: put(6), every=0.1, retry=UNREACHABLE)
        eventually(resume, every=0.1)
        assert found[1][0][0] == 4, found[1]


@test("slow", "faults")
def what_was_acknowledged_stays_so_through_failover_and_handover():
    with KafkaCluster() as c:
        k = Client(c.members[0])
        k.create_topic("t", 6)
        topic, coordinator = topic_id(k, "t"), c.member(c.coordinator("g"))

        def leaders():
            return [p[1] for p in describe_partitions(Client(coordinator), ["t"])[0][0][2]]

        def resume():
            """(session, what it got first) at whoever leads now."""
            for m in c.members:
                if m.alive() and (got := (s := Session(Client(m), "a", topic, index)).fetch()):
                    found[:] = m, s, got
                    return True
            return False

        eventually(lambda: len(set(leaders()) - {-1}) > 1)
        index = next(i for i, n in enumerate(leaders()) if n > 0 and c.member(n) is not coordinator)
        former, k, found = c.member(leaders()[index]), Client(coordinator), []
        eventually(lambda: Client(former).produce("t", index, batch([b"x"] * 10))[0] == 0, retry=ConnectionRefusedError)
        eventually(lambda: offsets(k, "g") == {})
        former.signal(signal.SIGSTOP)
        k.request(91, 0, b"\0" + pack(("g", [("t", [(index, i64(1))])])))
        other = Client(coordinator)
        eventually(lambda: describe(other, "g")[0] == 0)
        assert beat(other, "g", "a", names=["t"])[0] == 14, "nobody joins while the offsets are being set"
        former.signal(signal.SIGCONT)
        k.response()
        eventually(lambda: alter(k, "g", "t", {index: 1}) == 0, retry=AssertionError)
        wrong = Session(Client(coordinator), "a", topic, index)
        assert (wrong.fetch(), wrong.code, c.member(wrong.leader)) == ([], NOT_LEADER, former)
        eventually(resume)
        _, a, got = found
        assert got == [(1, 9, 1)]
        others = [m for m in c.members if m is not former]
        for m in others:
            m.signal(signal.SIGSTOP)
        a.send_acks((1, 2, ACCEPT), (5, 6, REJECT, ACCEPT))
        early = select.select([a.k.sock], [], [], 0.1)[0]
        for m in others:
            m.signal(signal.SIGCONT)
        assert not early, "it was answered before another node had it"
        assert a.acknowledged() == 0
        former.kill()
        eventually(resume, every=0.1)
        second, a, got = found
        assert (got, a.ack((3, 3, ACCEPT), (8, 8, ACCEPT))) == ([(3, 4, 2), (7, 9, 2)], 0)
        former.begin()
        former.ready()
        c.learn()
        eventually(
            lambda: len(describe_partitions(Client(second), ["t"])[0][0][2][index][3]) == 3,
            every=0.1,
            retry=ConnectionRefusedError,
        )
        second.stop()
        eventually(resume, every=0.1)
        assert found[2] == [(4, 4, 3), (7, 7, 3), (9, 9, 3)]
        k = Client(c.member(c.coordinator("g")))
        eventually(lambda: offsets(k, "g", [("t", [index])]) == {("t", index): (4, 3)})
        eventually(lambda: delete(k, "g") == 0)
        assert offsets(k, "g", [("t", [index])]) == {("t", index): (-1, -1)}


if __name__ == "__main__":
    run_tests()
