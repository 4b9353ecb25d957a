#!/usr/bin/env python3
"""Kafka's groups of both protocols: rebalances, offsets, migration, what ends by itself, kill -9 and failover."""

import site
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import Client, acl_bytes, i8, i64, pack, unpack
from kafka_cluster import KafkaCluster
from kafka_flexible import ask, count, describe_group, heartbeat, list_groups
from kafka_flexible import pack as flexible
from kafka_groups import (
    FENCED,
    ILLEGAL_GENERATION,
    INVALID,
    NOT_FOUND,
    SMALL,
    STALE,
    UNKNOWN_MEMBER,
    Classic,
    Consumer,
    commit,
    settle,
)
from kafka_txn import Brokers, Producer
from kafka_txn import ask as txn_ask
from node import SHORT, Node, eventually
from runner import report_skip, run_tests, test
from wire import Resp, longstr

NOT_AVAILABLE, ID_REQUIRED = 15, 79


def fetch(k, group, member=None, epoch=-1):
    """The code, or the topics that the group has offsets of."""
    form = ["i", ["s", ["s", ["iqish"]], "h"]]
    ((_, topics, code),) = ask(k, 9, 9, form, [(group, member, epoch, None)], b"\0")[1]
    return code or [t[0] for t in topics]


@test
def the_answer_to_leaving_waits_for_librdkafkas_callbacks():
    with Node(*SMALL, "--kafka.group_initial_rebalance_delay=0", "--log.fsync=never").start() as node:
        k, hasty = Client(node), Client(node)
        k.create_topic("t", 1)
        member = Classic(k, [0])
        hasty.request(13, 1, pack("g", member.id))
        hasty.close()
        eventually(lambda: member.beat() == UNKNOWN_MEMBER)
        began = time.monotonic()
        for _ in range(10):
            assert k.code(13, 1, "i", "g", Classic(k, [0]).id) == 0
        assert time.monotonic() - began > 0.1  # a slow machine cannot fail this
        first = k.correlation + 1
        for _ in range(300):  # some come as a delay ends
            k.request(13, 1, pack("g", "nobody"))
            time.sleep(0.0005)
        for k.correlation in range(first, first + 300):
            assert unpack("ih", k.response()) == [0, UNKNOWN_MEMBER]


@test
def groups_go_on_and_do_not_grow_without_memory():
    def store(index, metadata=""):
        return k.code(8, 2, "isii", "offsets", -1, "", i64(-1), [("t", [(index, i64(8), metadata)])])

    def join(group, member=""):
        fields = group, 30000, 30000, member, "consumer", [("range", longstr(b""))]
        _, code, *_, member = k.ask(11, 4, "ihisss", *fields)
        return code, member

    with Node(*SMALL, "--kafka.group_initial_rebalance_delay=0").start() as node:
        k, admin = Client(node), Resp(node.ports["resp"])
        k.create_topic("t", 2)
        k.create_topic("u", 1)
        classic, a = Classic(k, [0]), Consumer(k, "a", "new")
        p = Producer(Brokers([node.ports["kafka"]]), "p")
        assert p.init() == store(0) == commit(k, "new", "a", a.epoch) == commit(k, "empty") == 0
        admin.call("CONFIG", "SET", "node.memory_limit", "1")
        eventually(lambda: commit(k, f"another{time.monotonic()}") == NOT_AVAILABLE)
        assert store(1) == store(0, "m" * 300) == commit(k, "new", "a", a.epoch, "u") == NOT_AVAILABLE
        assert store(0, "m" * 200) == commit(k, "new", "a", a.epoch) == a.beat() == 0
        assert p.send_offset("offsets", "t", 9) == 0
        values = ("p", "offsets", p.id, p.epoch, -1, "", None, [("u", [(0, 1, -1, "")])])
        assert txn_ask(k, 28, 3, "ssqhiss[s[iqis]]", values, "i[s[ih]]")[1][0][1][0][1] == NOT_AVAILABLE
        classic.rejoin()
        Consumer(k, "a", "new")
        assert [heartbeat(k, "new", f"m{i}", names=["t"])[0] for i in range(8)] == [0] * 7 + [NOT_AVAILABLE]
        joins = [join("empty") for _ in range(9)]
        assert [code for code, _ in joins] == [ID_REQUIRED] * 8 + [NOT_AVAILABLE]
        admin.call("CONFIG", "SET", "node.memory_limit", "0")
        eventually(lambda: store(1) == 0)
        assert heartbeat(k, "new", "b", names=["t"])[0] == 0


@test
def members_share_partitions_and_survive_a_kill():
    with Node(*SMALL).start() as node:
        k = Client(node)
        k.create_topic("t", 6)
        a = Consumer(k, "a")
        b = Consumer(k, "b", regex="t|u+")
        assert (len(a.owned), len(b.owned), describe_group(k, "g")[1]) == (6, 0, "Reconciling")
        assert heartbeat(k, "g", "a", a.epoch)[2] < a.owned  # told to give up three, which it has not done
        node.kill()
        a.k = b.k = k = Client(node.start())
        assert b.beat() == 0 and b.owned == set()
        a.owned = {p for p in a.owned if ("t", p[1]) in describe_group(k, "g")[2]["a"][2]}
        assert settle(a, b) == [3, 3]
        assert k.code(37, 0, "iis", [("t", 8, -1)], 5000, b"\0") == 0
        assert settle(a, b) == [4, 4]
        assert [commit(k, "g", *who) for who in [("a", a.epoch), ("a", a.epoch - 1), ("c", 1), ()]] == [
            0,
            STALE,
            25,
            25,
        ]
        assert [fetch(k, "g", *who) for who in [("a", a.epoch), ("a", 1), ("c", 1), ()]] == [["t"], STALE, 25, ["t"]]
        assert k.ask(47, 0, ["hi", ["s", ["ih"]]], "g", [("t", [0])])[2] == [["t", [[0, 86]]]]
        assert [heartbeat(k, "g", "a", epoch)[0] for epoch in (a.epoch + 1, 1)] == [FENCED, FENCED]
        assert commit(k, "plain") == 0
        assert list_groups(k, types=["Consumer"]) == list_groups(k, ["stable"]) == {"g": ("Stable", "consumer")}
        assert describe_group(k, "plain")[0] == NOT_FOUND
        assert k.code(42, 0, "iis", ["g"]) == 68
        k.create_topic("uu", 3)
        assert k.code(20, 1, "iis", ["t"], 5000) == 0
        assert (a.beat(), b.beat(), len(a.owned), len(b.owned)) == (0, 0, 0, 3)
        a.leave()
        b.leave()
        assert describe_group(k, "g") == (0, "Empty", {})


@test
def a_change_that_a_full_disk_refused_is_not_built_on():
    with Node(*SMALL).start(env={"GOMSG_FAILPOINT": "append:4:enospc"}) as node:
        k = Client(node)
        k.create_topic("t", 2)
        a, b = Consumer(k, "a"), Consumer(k, "b")
        assert (a.beat(), a.beat()) == (0, NOT_AVAILABLE)
        eventually(lambda: (a.beat(), b.beat(), describe_group(k, "g")[1]) == (0, 0, "Stable"))
        answered = describe_group(k, "g")
        assert describe_group(Client(node.restart()), "g") == answered


@test
def bad_heartbeats_are_refused_and_make_no_group():
    with Node(*SMALL).start() as node:
        k = Client(node)
        assert heartbeat(k, "g", "a", regex="(a")[0] == 128
        assert heartbeat(k, "g", "a", names=["t"], assignor="sticky")[0] == 112
        assert heartbeat(k, "g", "a", 3)[0] == UNKNOWN_MEMBER
        for group, member, epoch in ("", "a", 0), ("g", "", 0), ("g", "a", -2), ("g", "a", -3), ("g\0h", "a", 0):
            assert heartbeat(k, group, member, epoch, names=["t"])[0] == INVALID
        assert heartbeat(k, "g", "a")[0] == INVALID
        k.create_topic("t", 1)
        assert commit(k, "g\0h") == 24
        assert list_groups(k) == {}


@test
def a_transaction_commits_offsets_only_at_the_members_epoch():
    with Node(*SMALL).start() as node:
        k = Client(node)
        k.create_topic("t", 1)
        a, producer = Consumer(k, "a"), Producer(Brokers([node.ports["kafka"]]), "p")
        producer.init()
        producer.add_group("g")
        assert producer.commit_offset("g", "t", 5, a.epoch + 1, "a") == ILLEGAL_GENERATION
        assert producer.commit_offset("g", "t", 5, a.epoch, "a") == 0
        producer.end(True)
        eventually(lambda: fetch(k, "g") == ["t"])


@test
def a_group_has_times_of_its_own():
    def change(op, value="", key="consumer.session.timeout.ms"):
        return k.code(44, 0, "ii", [(i8(32), "g", [(key, i8(op), value)])], i8(0))

    with Node(*SMALL).start() as node:
        k = Client(node)
        assert [change(0, "299"), change(2, "300"), change(0, "1", "other"), change(0, "300")] == [40, 40, 40, 0]
        assert ask(k, 74, 1, ["ih", ["sb"]], [i8(32)])[2] == [["g", 32]]
        for group in "h", "g":
            Consumer(k, "silent", group)
        eventually(lambda: describe_group(k, "g")[1] == "Empty")
        assert describe_group(k, "h")[1] == "Stable"
        assert (change(1), change(1), ask(k, 74, 1, ["ih", ["sb"]], [i8(32)])[2]) == (0, 0, [])


@test
def a_group_migrates_there_and_back_while_it_runs():
    with Node(*SMALL, "--kafka.group_initial_rebalance_delay=0").start() as node:
        k = Client(node)
        k.create_topic("t", 4)
        old = Classic(k, [0, 1, 2, 3], b"for the client's own assignor")
        assert heartbeat(k, "g", "new", names=["t"])[0] == NOT_FOUND
        old.user_data = b""
        old.rejoin()
        new = Consumer(k, "new")
        assert new.owned == set() and commit(k, "g", old.id, old.generation) == 0
        node.kill()
        old.k = new.k = k = Client(node.start())
        assert settle(new, old) == [2, 2]
        assert sorted(m[1] for m in describe_group(k, "g")[2].values()) == [0, 1]
        assert commit(k, "g", old.id, old.generation - 1) == ILLEGAL_GENERATION
        other = Classic(k, [])
        assert sorted(settle(new, other, old)) == [1, 1, 2]
        assert k.code(13, 0, "", "g", other.id) == 0 and settle(new, old) == [2, 2]
        new.leave()
        assert settle(old) == [4]
        node.kill()
        old.k = k = Client(node.start())
        assert (old.beat(), list_groups(k)) == (0, {"g": ("Stable", "classic")})
        assert k.code(13, 0, "", "g", old.id) == 0
        Consumer(k, "next").leave()
        assert list_groups(k) == {"g": ("Empty", "consumer")}
        assert (Classic(k, [1]).owned, fetch(k, "g")) == ([1], ["t"])


@test("slow")
def silent_members_offsets_and_groups_end_by_themselves():
    with (
        Node(*SMALL, "--kafka.group_session_timeout=300ms").start() as node,
        Node(*SMALL, "--kafka.offsets_retention=1s").start() as hasty,
    ):
        k, h = Client(node), Client(hasty)
        for client, topic in (k, "t"), (k, "stays"), (h, "t"), (h, "unread"):
            client.create_topic(topic, 1)
        assert [commit(k, "ends"), commit(k, "both"), commit(k, "both", topic="stays"), commit(h, "idle")] == [0] * 4
        assert k.code(20, 1, "iis", ["t"], 5000) == 0
        reader = Consumer(h, "a")
        assert [commit(h, "g", "a", reader.epoch, topic) for topic in ("t", "unread")] == [0, 0]
        Consumer(k, "silent")
        eventually(lambda: list_groups(k) == {"both": ("Empty", "classic"), "g": ("Empty", "consumer")}, every=0.2)
        eventually(lambda: (list(list_groups(h)), fetch(h, "g")) == (["g"], ["t"]), every=0.2)


@test
def the_first_rebalance_waits_for_further_members():
    with Node(*SMALL, "--kafka.group_initial_rebalance_delay=5m").start() as node:
        first, k = Client(node), Client(node)
        first.request(11, 1, pack("g", 30000, 300000, "", "consumer", [("range", 0)]))
        eventually(lambda: list_groups(k) == {"g": ("PreparingRebalance", "classic")})
        # Another group, whose member has less patience, is through meanwhile.
        assert k.code(11, 1, "", "h", 30000, 500, "", "consumer", [("range", 0)]) == 0
        assert list_groups(k)["g"] == ("PreparingRebalance", "classic")


@test("slow", "faults")
def the_next_coordinator_goes_on_with_the_members():
    with KafkaCluster() as c:
        Client(c.members[0]).create_topic("t", 6)
        former = c.member(c.coordinator("g"))
        k = Client(former)
        eventually(lambda: commit(k, "g") == 0)
        a, b = Consumer(k, "a"), Consumer(k, "b")
        assert settle(a, b) == [3, 3]
        before = describe_group(k, "g")
        assert heartbeat(Client(next(m for m in c.members if m is not former)), "g", "a", a.epoch)[0] == 16
        former.kill()
        eventually(
            lambda: describe_group(Client(c.member(c.coordinator("g"))), "g") == before,
            every=0.1,
            retry=ConnectionRefusedError,
        )
        a.k = b.k = Client(c.member(c.coordinator("g")))
        assert (settle(a, b), describe_group(a.k, "g")) == ([3, 3], before)


@test("slow")
def what_is_named_again_and_again_is_not_answered_without_end():
    with Node(*SMALL, "--kafka.group_initial_rebalance_delay=0").start() as node:
        k = Client(node)
        k.create_topic("t", 1000)
        Classic(k, [0], bytes(100_000))
        Consumer(k, "member", "new")
        assert ask(k, 8, 9, ["i", ["s", ["ih"]]], "o", -1, "", None, [("t", [(0, i64(7), -1, "m" * 4000)])])[1] == [
            ["t", [[0, 0]]]
        ]
        for api, version, fields in (
            (15, 5, lambda n: (["g"] * n, b"\0")),  # first: the members do not report, and their sessions end
            (69, 1, lambda n: (["new"] * n, b"\0")),
            (3, 9, lambda n: ([("t",)] * n, b"\0\0\0")),
            (32, 4, lambda n: ([(i8(2), "t", None)] * 4 * n, b"\1\1")),
            (9, 7, lambda n: ("o", [("t", [0] * 2 * n)], b"\0")),
            (9, 8, lambda n: ([("o", None)] * 2 * n, b"\0")),
        ):
            if SHORT and api == 69:
                report_skip("the large request of API 69", "sanitized build: too slow for millions of fields")
                continue
            k = Client(node)
            k.sock.settimeout(120)
            k.request(api, version, b"\0" + flexible(fields(2)))
            assert 2000 < (size := len(k.response())) < 300_000, api
            k.request(api, version, b"\0" + flexible(fields(20000)))
            if api == 3:  # Metadata tells a topic once
                assert len(k.response()) == size
            else:
                assert k.sock.recv(1) == b"", api
        assert "the response to its request is too long" in node.log()


@test("slow")
def a_short_request_does_not_cost_without_end():
    long = "x" * 30000

    def many(n, *fields):
        return pack(n) + pack(*fields) * n

    def fetch(first, n, session=0, epoch=-1):
        parts = [(i, i64(0), i64(0), 100) for i in range(first, first + n)]
        return pack(-1, 0, 0, 1000, i8(0), session, epoch, [(long, parts)], [])

    with Node(*SMALL).start() as node:
        k = Client(node)
        k.create_topic("t", 1)
        for api, version, body in (
            (1, 7, lambda n: fetch(0, n)),
            (8, 2, lambda n: pack(long, -1, "", i64(-1), 1, "t", many(n, 0, i64(1), ""))),
            (47, 0, lambda n: pack(long, 1, "t", many(n, 0))),
            (10, 4, lambda n: b"\0\0" + count(500 * n + 1) + b"\1" * 500 * n + b"\0"),
            (65, 0, lambda n: b"\0" + count(500 * n + 1) + b"\1" * 500 * n + b"\0"),
        ):
            k = Client(node)
            k.request(api, version, body(10))
            assert k.response(), api
            k.request(api, version, body(10000))
            assert k.sock.recv(1) == b"", api
        k = Client(node)  # what a fetch session holds counts, too
        _, _, session = k.ask(1, 7, "ihi", fetch(0, 1000, 0, 0))
        k.request(1, 7, fetch(1000, 8500, session, 1))
        assert k.sock.recv(1) == b""
        k = Client(node)
        assert set(k.create_acls(*[(2, f"{i}" + "y" * 900, 3, "User:u", "*", 3, 2) for i in range(30)])) == {0}
        k.request(31, 1, many(1000, acl_bytes()))
        assert unpack("i", k.read(4))[0] < 20 << 20
        assert Client(node).describe_acls() == []


if __name__ == "__main__":
    run_tests()
