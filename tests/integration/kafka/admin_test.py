#!/usr/bin/env python3
"""What Kafka's tools ask: topics in pages, disks, settings, named listeners, elections and reassignments."""

import os
import select
import site
import struct
import subprocess
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import NULL, Client, i8, i64, pack
from kafka_admin import settings
from kafka_cluster import KafkaCluster
from kafka_flexible import At, ask, describe_partitions
from local_cluster import partitions
from node import BUILD, Node, eventually, free_port
from runner import run_tests, test
from wire import FetchError, Resp, batch, longstr

UNKNOWN_TOPIC, INVALID_ASSIGNMENT, PREFERRED_AWAY, NOT_NEEDED, NONE_IN_PROGRESS = 3, 39, 80, 84, 85
INVALID_REQUEST = 42


def sizes(k, topics=None):
    ((_, _, topics, total, usable),) = ask(k, 35, 4, ["ih", ["hs", ["s", ["iqqb"]], "qq"]], topics)[2]
    assert 0 < usable <= total
    return {(name, p[0]): p[1] for name, partitions in topics for p in partitions}


def elect(k, index=0, kind=0):
    return ask(k, 43, 2, ["ih", ["s", ["ihs"]]], i8(kind), [("t", [index])], 20000)[2][0][1][0][1]


def reassign(k, *lines):
    told = ask(k, 45, 0, ["ihs", ["s", ["ihs"]]], 5000, [("t", list(lines))])[3]
    return [p[1] for p in told[0][1]]


def moves(k):
    return {p[0]: p[1:] for _, partitions in ask(k, 46, 0, ["ihs", ["s", ["iIII"]]], 5000, None)[3] for p in partitions}


def placement(k):
    """Leader, replicas and in-sync set of t-0."""
    _, leader, replicas, insync = describe_partitions(k, ["t"])[0][0][2][0]
    return leader, replicas, sorted(insync)


def is_cut_off(node):
    try:
        placement(Client(node))
    except EOFError, ConnectionError:
        return True
    return False


def brokers(k):
    return {b[0]: (b[1], b[2]) for b in k.ask(3, 1, [["isis"]], [])[0]}


@test
def empty_and_contradicting_fields_mean_what_they_do_in_kafka():
    with Node("--cluster.total_partitions=2", "--node.threads=1").start() as node:
        k = Client(node)
        assert k.create_topic("t", 1) == 0
        assert settings(k, keys=[]) == settings(k) != {}
        assert ask(k, 10, 4, ["i", ["sisihs"]], i8(0), [""])[1][0][4] == 0, "the coordinator of the empty group"
        for topic_id, code in (b"\7" * 16, INVALID_REQUEST), (bytes(16), 0):
            assert ask(k, 20, 6, ["i", ["suhs"]], [("t", topic_id)], 5000)[1][0][2] == code


@test
def settings_that_are_changed_at_once_all_hold():
    """One request names the topic or group several times; each entry starts from the same view."""

    def change(*edits, kind=2):
        entries = [(i8(kind), "t", [(key, i8(op), value)]) for key, op, value in edits]
        assert [e[0] for e in ask(k, 44, 1, ["i", ["hsbs"]], entries, i8(0))[1]] == [0] * len(edits)
        told = k.ask(32, 1, ["i", ["hsbs", ["ssbbb", ["ssb"]]]], [(i8(kind), "t", -1)], i8(0))
        return {c[0]: c[1] for c in told[1][0][4] if c[3] in (1, 8)}

    with Node("--cluster.total_partitions=2", "--node.threads=1").start() as node:
        k = Client(node)
        assert k.create_topic("t", 1) == 0
        edits = ("retention.ms", 0, "7"), ("retention.bytes", 0, "8")
        assert change(*edits) == {"retention.ms": "7", "retention.bytes": "8"}
        edits = ("retention.ms", 1, ""), ("cleanup.policy", 2, "compact"), ("retention.bytes", 0, "9")
        assert change(*edits) == {"retention.bytes": "9", "cleanup.policy": "delete,compact"}
        replicas = "leader.replication.throttled.replicas"
        words = ["0:0", "0:1", "0:2", "0:3"]
        assert sorted(change(*((replicas, 2, word) for word in words))[replicas].split(",")) == words
        assert change((replicas, 3, "0:0,0:1"), (replicas, 3, "0:2"))[replicas] == "0:3"
        count, locks = "share.delivery.count.limit", "share.partition.max.record.locks"
        assert change((locks, 0, "100"), (count, 0, "7"), kind=32) == {count: "7", locks: "100"}
        assert change((locks, 1, ""), (count, 0, "8"), kind=32) == {count: "8"}
        assert change((locks, 0, "200"), (count, 1, ""), (locks, 1, ""), kind=32) == {}
        assert change(("retention.bytes", 0, "-5"))["retention.bytes"] == "-5"
        assert change(("retention.bytes", 0, "+1000000000"))["retention.bytes"] == "1000000000"


@test
def a_node_alone_answers_the_tools():
    with Node("--cluster.total_partitions=2", "--node.threads=1").start() as node:
        k = Client(node)
        assert (k.create_topic("t", 3), k.create_topic("u", 2)) == (0, 0)
        pages, cursor = [], ("", 0)
        while cursor:
            topics, cursor = describe_partitions(k, [], 2, cursor)
            pages.append([(name, p[0]) for _, name, partitions in topics for p in partitions])
        assert pages == [[("t", 0), ("t", 1)], [("t", 2), ("u", 0)], [("u", 1)]]
        topics, cursor = describe_partitions(k, ["u", "t", "none", "t"], 3)
        assert ([t[:2] for t in topics], cursor) == ([(UNKNOWN_TOPIC, "none"), (0, "t")], ("u", 0))
        data = batch([b"x" * 1000])
        assert k.produce("t", 1, data)[0] == 0
        assert sizes(k, [("t", [1, 2, 3]), ("none", [0])]) == {("t", 1): len(data), ("t", 2): 0}
        node.stop()
        k = Client(node.start())
        assert sizes(k) == {("t", 0): 0, ("t", 1): len(data), ("t", 2): 0, ("u", 0): 0, ("u", 1): 0}
        assert (elect(k), elect(k, 9)) == (NOT_NEEDED, UNKNOWN_TOPIC)
        assert [reassign(k, line) for line in [(0, [1]), (0, [2]), (0, None), (9, [1])]] == [[0], [39], [85], [3]]
        assert ask(k, 74, 1, ["ih", ["sb"]], [i8(2), i8(4)])[2] == [["1", 4], ["t", 2], ["u", 2]]
        told = settings(k)
        assert told["advertised.listeners"] == f"PLAINTEXT://127.0.0.1:{node.ports['kafka']}"
        assert (told["default.replication.factor"], told["group.initial.rebalance.delay.ms"]) == ("1", "3000")
        assert (told["log.dirs"], told["log.cleanup.policy"]) == (node.data, "delete")
        codes = [
            k.code(
                44, 0, "ii", [(i8(4), "1", [("replica.alter.log.dirs.io.max.bytes.per.second", i8(op), "1")])], i8(0)
            )
            for op in (0, 1)
        ]
        assert codes == [42, 0]
        names = ["__gomsg_events", "t"]
        k.topics(names)
        form = ["i", ["hsub", ["hiiiIIIII"], "i"], ("?", "si")]
        assert [t[3] for t in ask(k, 75, 0, form, [(n,) for n in names], 10, b"\xff")[1]] == [1, 0], "IsInternal"


def set_quota(k, entity, **values):
    """A name None is the default; a value None removes."""
    parts = [(kind, NULL if name is None else name) for kind, name in entity.items()]
    changes = [(key, struct.pack(">d?", value or 0, value is None)) for key, value in values.items()]
    return k.code(49, 0, "ii", [(parts, changes)], i8(0))


def quotas(k, *components):
    entries = k.ask(48, 0, ["ihs", [["ss"], ["sq"]]], list(components), i8(0))[3]
    return [(dict(entity), {key: struct.unpack(">d", i64(v))[0] for key, v in values}) for entity, values in entries]


@test
def quotas_throttle_and_pause():
    produce = pack(NULL, b"\0\1", 5000, [("t", [(0, longstr(batch([b"x" * 20000])))])])

    def throttle_of_produce(k):
        return k.ask(0, 3, [["s", ["ihqq"]], "i"], produce)[1]

    with Node("--cluster.total_partitions=2", "--node.threads=1").start() as node:
        k = Client(node)
        k.create_topic("t", 1)
        assert [throttle_of_produce(k) for _ in range(3)] == [0] * 3
        for entity, values in (
            ({}, {}),
            ({"ip": "::1"}, {}),
            ({"user": "a"}, {"x": 1}),
            ({"user": "a"}, {"producer_byte_rate": -1}),
        ):
            assert set_quota(k, entity, **values) == 42
        assert set_quota(k, {"client-id": None}, producer_byte_rate=10, consumer_byte_rate=100) == 0
        assert set_quota(k, {"client-id": "other"}, producer_byte_rate=1e9) == 0
        node.kill()
        k = Client(node.start())
        assert quotas(k, ("client-id", i8(1), NULL)) == [
            ({"client-id": None}, {"producer_byte_rate": 10, "consumer_byte_rate": 100})
        ]
        assert (len(quotas(k)), quotas(k, ("user", i8(2), NULL))) == (2, [])

        writer = Client(node)
        eventually(
            lambda: Client(node).ask(1, 4, "i", -1, 0, 0, 1 << 20, i8(0), [("t", [(0, i64(0), 1 << 20)])])[0] > 0
        )
        assert len(Client(node).fetch("t", 0, 0)[2]) < 40000  # one batch, and not the three that it asks for
        assert 1900000 < throttle_of_produce(writer) < 2100000
        writer.request(0, 3, produce)
        assert select.select([writer.sock], [], [], 0.3)[0] == []
        assert set_quota(k, {"user": "ANONYMOUS"}, producer_byte_rate=1e9) == 0  # which goes before a client id's
        assert writer.response()[-4:] == bytes(4)
        assert set_quota(k, {"user": None}, request_percentage=1e-6) == 0
        eventually(lambda: writer.ask(16, 1, "i")[0] > 0)
        assert set_quota(writer, {"user": None}, request_percentage=None) == 0
        assert writer.ask(16, 1, "i") == [0]


@test
def each_listener_tells_its_own_addresses():
    for item in "outside=:1", "outside=:1=a:2", "outside=127.0.0.1:9092=a:2":
        said = subprocess.run(
            [os.path.join(BUILD, "gomsgd"), "--check-config", "--kafka.listeners=" + item],
            capture_output=True,
            text=True,
        )
        assert said.returncode != 0 and "kafka.listeners cannot take" in said.stderr + said.stdout, said
    with KafkaCluster(2, start=False) as c:
        inside, outside = [[free_port() for _ in c.members] for _ in range(2)]
        for m, first, second in zip(c.members, inside, outside):
            m.args += [
                f"--kafka.listen=127.0.0.1:{first},127.0.0.1:{second}",
                f"--kafka.listeners=out=127.0.0.1:{second}=localhost:{second}",
            ]
        c.form()
        eventually(lambda: At(inside[0]).code(10, 0, "", "g") == 0)
        for ports, host in (inside, "127.0.0.1"), (outside, "localhost"):
            for port in ports:
                assert sorted(brokers(At(port)).values()) == sorted((host, p) for p in ports)
            assert tuple(At(ports[0]).ask(10, 0, "hisi", "g")[2:]) in [(host, p) for p in ports]
        assert (
            settings(At(inside[0]))["advertised.listeners"]
            == f"PLAINTEXT://127.0.0.1:{inside[0]},out://localhost:{outside[0]}"
        )


@test("slow", "faults")
def replicas_move_as_wished_and_leaders_are_elected():
    with KafkaCluster(3, "--cluster.replication_factor=2") as c:
        k = Client(c.members[0])
        assert k.create_topic("t", 73) == 0
        eventually(lambda: len(placement(k)[2]) == 2 and moves(k) == {}, every=0.1)
        leader, (first, second), _ = placement(k)
        (third,) = {1, 2, 3} - {first, second}
        node_of = {m.status()["node_id"]: m for m in c.members}
        assert Client(node_of[leader]).produce("t", 0, batch([b"kept"]))[0] == 0
        quorum = ask(k, 55, 0, ["h", ["s", ["ihiiq", ["iq"], ["iq"]]]], [("__cluster_metadata", [(0,)])])[1][0][1][0]
        assert (node_of[quorum[2]], sorted(v[0] for v in quorum[5])) == (c.controller(), [1, 2, 3])
        for wrong in [1, 1], [1, 4]:
            assert reassign(k, (0, wrong)) == [INVALID_ASSIGNMENT]

        k = Client(node_of[second])
        node_of[third].kill()
        eventually(
            lambda: third not in [b[0] for b in ask(k, 60, 0, ["ihssi", ["isis"]], b"\0")[5]],
            every=0.1,
            retry=AssertionError,
        )
        assert reassign(k, (0, [third, second])) == [0]
        assert moves(k) == {0: [[third, second, first], [third], [first]]}
        assert reassign(k, (0, None)) == [0]
        eventually(lambda: 0 not in moves(k), every=0.1)
        after = placement(k)[1], reassign(k, (0, None))
        assert after == ([first, second], [NONE_IN_PROGRESS]), (after, first, second)

        node_of[third].start()
        assert reassign(k, (0, [third, second])) == [0]
        eventually(lambda: placement(k)[1][0] == third, every=0.05)
        eventually(lambda: elect(k) in (0, NOT_NEEDED), every=0.05)
        assert placement(k)[0] == third
        eventually(lambda: placement(k) == (third, [third, second], sorted([third, second])), every=0.1)
        assert 0 not in moves(k) and elect(k) == elect(k, kind=1) == NOT_NEEDED
        eventually(lambda: Client(node_of[third]).read_all("t", 0) == [(0, b"kept")], every=0.1, retry=FetchError)
        assert ("t", 0) in sizes(k)
        eventually(lambda: ("t", 0) not in sizes(Client(node_of[first])), every=0.1, retry=AssertionError)

        # A transfer by hand changes the wish's first choice too, so the controller does not take it back.
        (home,) = (p["partition"] for p in partitions(node_of[third]) if p["use"] == "pooled")
        for to, other in (second, third), (third, second):
            Resp(node_of[to].control).call("GOMSG", "cluster", "transfer-leader", home, to)
            asked = Client(node_of[to])
            assert placement(asked)[:2] == (to, [to, other]) and 0 not in moves(asked)
            eventually(
                lambda to=to, other=other: placement(Client(node_of[other]))[:2] == (to, [to, other]),
                retry=ConnectionRefusedError,
            )

        # The follower falls behind, the leader dies: only an unclean election brings the partition back.
        node_of[second].kill()
        k = Client(node_of[first])
        eventually(lambda: placement(k)[2] == [third], every=0.1)
        node_of[third].kill()
        eventually(lambda: is_cut_off(node_of[first]))
        node_of[second].start(wait="resp")

        def ask_first(request, **how):
            """It closes the connection until it has a lease again."""
            return eventually(lambda: [request(Client(node_of[first]), **how)], retry=(EOFError, ConnectionError))[0]

        eventually(lambda: ask_first(placement)[0] != third, every=0.1)
        assert ask_first(elect) == PREFERRED_AWAY
        eventually(lambda: ask_first(elect, kind=1) in (0, NOT_NEEDED), every=0.2)
        assert ask_first(placement)[0] == second


if __name__ == "__main__":
    run_tests()
