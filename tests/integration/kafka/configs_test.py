#!/usr/bin/env python3
"""Settings of brokers that clients change (KIP-226), and what topics make of them."""

import itertools
import os
import site
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import Admin, Client, i8
from amqp_methods import table
from kafka_admin import ALL, APPEND, BROKER, DELETE, GROUP, POLICY, RELOGIN, RETENTION, SET, SUBTRACT, TOPIC, alter
from kafka_admin import settings as all_settings
from kafka_cluster import KafkaCluster, KcatError
from kafka_flexible import ask
from kafka_groups import SMALL
from kafka_records import EAGER, EARLIEST, IDLE, INVALID_RECORD, QUICK, create, keyed, on_disk, put, read
from node import Node, eventually
from runner import need_program, run_tests, test
from wire import Amqp, Resp, RespError, batch

OF_TOPIC, OF_BROKER, OF_CLUSTER, STATIC, BY_DEFAULT = range(1, 6)
TOO_LARGE, INVALID_CONFIG, INVALID_REQUEST = 10, 40, 42
WEEK = "604800000"
GZIP, ZSTD = 1, 4


def configure(k, name, settings, kind=BROKER):
    told = alter(k, name, *((key, DELETE if v is None else SET, v) for key, v in settings.items()), kind=kind)
    assert told == (0, None), told


def describe(k, kind, name):
    """{key: [(value, source) of each synonym]} of all that can be changed."""
    form = ["i", ["hsbs", ["ssbbb", ["ssb"], "bs"]]]
    ((code, *_, rows),) = ask(k, 32, 4, form, [(i8(kind), name, None)], i8(1, 0))[1]
    assert code == 0 and all(r[5][0][1:] == [r[1], r[3]] for r in rows if r[5])
    return {r[0]: [tuple(synonym[1:]) for synonym in r[5]] for r in rows if not r[2]}


def stored_codec(k, topic):
    code, offset = k.produce(topic, 0, batch([b"x" * 100]))
    assert code == 0
    return k.fetch(topic, 0, offset)[2][22] & 7


@test
def the_nearest_value_wins_also_after_a_kill():
    with Node(*SMALL).start() as node:
        k = Client(node)
        create(k, "t", {"retention.ms": "1000"})
        assert alter(k, ALL, (RETENTION, SET, "9"), validate_only=True) == (0, None)
        assert describe(k, BROKER, ALL)[RETENTION] == [(WEEK, BY_DEFAULT)]
        assert RELOGIN not in describe(k, BROKER, "1")
        configure(k, ALL, {RETENTION: "3000"})
        configure(k, "1", {RETENTION: "+2000", RELOGIN: "58000"})
        node.kill()
        k = Client(node.start())
        chain = [("1000", OF_TOPIC), ("2000", OF_BROKER), ("3000", OF_CLUSTER), (WEEK, BY_DEFAULT)]
        assert describe(k, TOPIC, "t")["retention.ms"] == chain
        assert describe(k, BROKER, "1")[RETENTION] == chain[1:]
        assert describe(k, BROKER, "1")[RELOGIN] == [("58000", OF_BROKER), ("60000", BY_DEFAULT)]
        assert describe(k, BROKER, ALL)[RETENTION] == chain[2:]
        assert {"node.id", "log.preallocate"} <= all_settings(k).keys()
        made = ask(k, 19, 5, ["i", ["shsih", ["ssbbb"]]], [("u", 1, b"\0\1", [], [])], 5000, i8(0))
        assert ["retention.ms", "2000", 0, OF_BROKER, 0] in made[1][0][5]
        assert k.code(33, 0, "ii", [(i8(BROKER), "1", [("log.roll.ms", "5")])], i8(0)) == 0  # replaces all
        told = describe(k, TOPIC, "u")
        assert (told["retention.ms"], told["segment.ms"][0]) == (chain[2:], ("5", OF_BROKER))
        configure(k, ALL, {RETENTION: None})
        assert describe(k, TOPIC, "u")["retention.ms"] == chain[3:]
        configure(k, "1", {RETENTION: "7200000"})
        assert all_settings(k)["log.retention.hours"] == "168", "the cluster's, as its log.retention.ms"


@test
def lists_are_changed_from_what_is_in_force():
    with Node(*SMALL).start() as node:
        k = Client(node)
        create(k, "t", {})
        for op, word, policy in (APPEND, "compact", "delete,compact"), (SUBTRACT, "delete", "compact"):
            assert alter(k, ALL, (POLICY, op, word)) == (0, None)
            assert describe(k, TOPIC, "t")["cleanup.policy"][0] == (policy, OF_CLUSTER)
        assert alter(k, "t", ("cleanup.policy", APPEND, "compact"), kind=TOPIC) == (0, None)
        assert describe(k, TOPIC, "t")["cleanup.policy"][0] == ("compact", OF_TOPIC)


@test
def a_refusal_says_why_and_changes_nothing():
    with Node(*SMALL).start() as node:
        k, good = Client(node), ("log.roll.ms", SET, "5")
        before = describe(k, BROKER, "1")
        for name, change, words in [
            ("1", (RETENTION, SET, "x"), "for configuration log.retention.ms: Not a number of type LONG"),
            ("1", (RETENTION, SET, "+0"), "must be unlimited"),
            ("1", (RETENTION, SET, None), "Null value"),
            ("1", (RETENTION, 7, "1"), "Unknown operations type 7"),
            ("1", good, "duplicate config keys"),
            ("1", (POLICY, APPEND, "x"), "must be one of"),
            ("1", (POLICY, SET, "delete," * 99 + "delete"), "too long"),
            ("1", ("log.dirs", SET, "x"), "Cannot update these configs dynamically: [log.dirs]"),
            ("1", ("background.threads", SET, "9"), "no effect"),
            ("1", ("log.preallocate", SET, "true"), "no effect"),
            ("1", ("retention.ms", SET, "1"), "use log.retention.ms"),
            ("1", (RELOGIN, SET, "x"), "Not a number"),
            (ALL, (RELOGIN, SET, "1"), "broker id must be specified"),
            ("2", (RETENTION, SET, "1"), "Unexpected broker id"),
        ]:
            code, why = alter(k, name, good, change)
            assert code == INVALID_REQUEST and words in why, (change, code, why)
        assert alter(k, "1", (RETENTION, APPEND, "1"))[0] == INVALID_CONFIG
        assert describe(k, BROKER, "1") == before


@test
def defaults_hold_at_once_for_every_protocol():
    def is_refused(*command):
        try:
            return isinstance(Resp(node.ports["resp"]).call(*command), RespError)
        except RespError:
            return True

    def amqp_refuses(body):
        c = Amqp(node.ports["amqp"])
        c.confirm_select()
        end = k.fetch("t", 0, 0)[1]
        c.publish("t", body)
        c.read_frame()
        return k.fetch("t", 0, 0)[1] == end

    with Node(*SMALL).start() as node:
        k, long = Client(node), b"x" * 5000
        create(k, "t", {"redis.stream": "true"})
        create(k, "plain", {})
        create(k, "own", {"max.message.bytes": "9000", "compression.type": "gzip"})
        Amqp(node.ports["amqp"]).declare("t", arguments=table(x_queue_type="stream"))
        for most, refused in (None, False), ("2000", True), (None, False):
            configure(k, ALL, {"message.max.bytes": most})
            assert [k.produce(t, 0, batch([long]))[0] for t in ("plain", "own")] == [TOO_LARGE * refused, 0]
            assert is_refused("XADD", "t", "*", "a", long) == amqp_refuses(long) == refused
            assert is_refused("GOMSG", "PRODUCE", "plain", "k", long) == refused
        configure(k, "1", {"compression.type": "zstd", "log.message.timestamp.type": "LogAppendTime"})
        assert (stored_codec(k, "plain"), stored_codec(k, "own")) == (ZSTD, GZIP)
        offset = k.produce("plain", 0, batch([b"x"]))[1]
        assert k.fetch("plain", 0, offset)[2][22] & 8


def make_topics_of_others(node):
    k = Client(node)
    create(k, "redis", {"redis.stream": "true"})
    create(k, "sink", {})
    Admin(node)("keys sink sink")
    Admin(node)("cdc enable --match none:* --topic changes")
    Amqp(node.ports["amqp"]).declare("queue", arguments=table(x_queue_type="stream"))
    return ["changes", "queue", "redis", "sink"]


@test
def compaction_by_default_takes_nothing_from_other_protocols():
    with Node(*SMALL, QUICK).start() as node:
        k = Client(node)
        create(k, "t", {})  # the cleaner comes to it last
        configure(k, ALL, {POLICY: "compact", "log.roll.ms": "1", "log.cleaner.min.cleanable.ratio": "0"})
        others = make_topics_of_others(node)
        for topic, value in itertools.product([*others, "t"], [b"1", b"2"]):
            put(k, topic, (b"k", value))
        eventually(lambda: read(k, "t") == [(1, b"k", b"2")])
        assert [len(read(k, topic)) for topic in others] == [2] * 4
        assert k.produce("t", 0, batch([b"no key"]))[0] == INVALID_RECORD
        assert [describe(k, TOPIC, t)["cleanup.policy"][0][0] for t in others] == ["", "delete", "delete", ""]
        for default, kept in ("1000", WEEK), ("-1", "-1"), (WEEK + "0", WEEK + "0"):
            configure(k, ALL, {RETENTION: default})
            assert [describe(k, TOPIC, t)["retention.ms"][0][0] for t in others] == [kept, "-1", "-1", kept]
        Admin(node)("keys unsink sink")
        eventually(lambda: len(read(k, "sink")) == 1)
        Admin(node)("cdc disable changes")
        eventually(lambda: len(read(k, "changes")) == 1)


@test("slow")
def an_open_log_follows_the_size_of_segments():
    def is_rolled():
        assert k.produce("t", 0, data)[0] == 0
        return len(list(Path(node.data).glob("p-*/topic/t-0/*.log"))) > 1

    with Node(*SMALL).start() as node:
        k, data = Client(node), batch([b"x" * 100_000])
        create(k, "t", {})
        assert not is_rolled()
        configure(k, ALL, {"log.segment.bytes": "1048576"})
        eventually(is_rolled, every=0.3, retry=AssertionError)


@test("slow", "faults")
def the_leader_decides_and_replicas_compact_alike():
    need_program("kcat")
    with KafkaCluster() as c:
        c.create("t", 1)
        leader = c.leaders("t")[0]
        k = Client(c.member(leader))
        configure(k, ALL, {"compression.type": "gzip"})
        configure(k, str(leader), {"compression.type": "zstd"})
        assert "--entity-default" in alter(k, str(leader), (POLICY, SET, "compact"))[1]
        assert "cluster.min_insync" in alter(k, ALL, ("min.insync.replicas", SET, "1"))[1]
        assert describe(k, TOPIC, "t")["min.insync.replicas"] == [("2", STATIC)]
        eventually(lambda: stored_codec(k, "t") == ZSTD, retry=AssertionError)
        c.member(leader).kill()
        eventually(lambda: c.leaders("t")[0] not in (leader, -1), retry=KcatError)
        k = Client(c.member(c.leaders("t")[0]))
        eventually(lambda: stored_codec(k, "t") == GZIP, retry=AssertionError)
        configure(k, ALL, {"min.insync.replicas": "3"})
        assert k.produce("t", 0, batch([b"x"]))[0] == 19  # NOT_ENOUGH_REPLICAS


@test("slow", "faults")
def a_node_without_a_lease_compacts_nothing():
    need_program("kcat")
    with KafkaCluster(3, IDLE) as c:
        c.create("t", 1)
        configure(Client(c.members[0]), "t", EAGER, TOPIC)
        c.kcat("-P", "-t", "t", "-K:", "-X", "enable.idempotence=true", data=b"k:1\nk:2\n")
        node, *others = c.members
        eventually(lambda: len(on_disk(node, "t")) == 2)
        time.sleep(1)  # a follower hears of the high watermark later
        for m in others:
            m.kill()
        eventually(lambda: not node.gomsg("cluster", "status")["lease"])
        Admin(node)("config set log.cleaner_interval 20ms")
        time.sleep(2.5)  # the cleaner looks at its interval once a second
        assert (b"k", b"1") in on_disk(node, "t")
        for m in others:
            m.begin()
        eventually(lambda: on_disk(node, "t") == [(b"k", b"2")], 60)


@test("slow", "faults")
def a_node_without_a_lease_drops_nothing_of_a_stream_queue():
    need_program("kcat")
    with KafkaCluster(3) as c:
        Amqp(c.members[0].ports["amqp"]).declare("q", arguments=table(x_queue_type="stream", x_max_age="4s"))
        leader = c.member(eventually(lambda: max(c.leaders("q")[0], 0), retry=KcatError))
        others = [m for m in c.members if m is not leader]
        c.kcat("-P", "-t", "q", "-K:", "-X", "enable.idempotence=true", data=b"k:kept\n")
        old_at = time.monotonic() + 4
        for m in others:
            m.kill()
        eventually(lambda: not leader.gomsg("cluster", "status")["lease"])
        if time.monotonic() < old_at - 1:  # else it may have gone in time
            time.sleep(old_at + 3 - time.monotonic())  # a round of retention comes every 2 s
            assert on_disk(leader, "q") == [(b"k", b"kept")]
        for m in others:
            m.begin()
        eventually(lambda: c.kcat("-C", "-t", "q", "-e", "-q") == "", 60, retry=AssertionError)


@test("slow")
def a_round_of_compaction_follows_settings_that_keep_more():
    """The pass over b takes a minute until the rate is raised. Topic a tells that the round has begun."""
    lag, twice = "log.cleaner.min.compaction.lag.ms", [(b"k", b"1"), (b"k", b"2")]

    def await_rounds():
        put(k, "d", *twice)
        eventually(lambda: len(read(k, "d")) == 1)

    for change in {POLICY: "delete"}, {lag: WEEK}:
        with Node(*SMALL, IDLE, "--log.cleaner_rate=256KiB").start() as node:
            k, filling = Client(node), keyed([(b"filling", bytes(100_000))])
            configure(k, ALL, {POLICY: "compact", "log.roll.ms": "1", lag: WEEK})
            create(k, "d", {**EAGER, "min.compaction.lag.ms": "0"})
            for topic in "abc":
                create(k, topic, {})
                put(k, topic, *twice)
            assert {k.produce("b", 0, filling)[0] for _ in range(100)} == {0}
            Admin(node)("config set log.cleaner_interval 20ms")
            for _ in range(2):  # they seal all segments
                await_rounds()
            k = Client(node.restart())
            configure(k, ALL, {lag: None})
            Admin(node)("config set log.cleaner_interval 20ms")
            eventually(lambda k=k: len(read(k, "a")) == 1)
            configure(k, ALL, change)
            Admin(node)("config set log.cleaner_rate 1GiB")
            await_rounds()
            assert [read(k, topic)[0] for topic in "bc"] == [(0, b"k", b"1")] * 2, change


@test
def a_node_that_lost_its_id_keeps_its_defaults():
    with Node(*SMALL).start() as node:
        k = Client(node)
        create(k, "t", {})
        configure(k, "1", {RETENTION: "-1"})
        r, library = Resp(node.ports["resp"]), "#!lua name=l\nredis.register_function('f', function() end) --"
        for _ in range(25):  # functions fill the Raft log
            r.call("FUNCTION", "LOAD", "REPLACE", library + os.urandom(100_000).hex())
        eventually(lambda: any(Path(node.data).glob("raft/snapshot-*[0-9]")))
        node.stop()
        Path(node.data, "node.id").unlink()
        assert describe(Client(node.start()), TOPIC, "t")["retention.ms"][0] == ("-1", OF_BROKER)


@test("long")
def retention_follows_the_latest_default_after_a_start():
    def start_of(topic):
        return k.ask(2, 1, [["s", ["ihqq"]]], -1, [(topic, [(0, -1, EARLIEST)])])[0][0][1][0][3]

    with Node(*SMALL).start() as node:
        k, others, now = Client(node), make_topics_of_others(node), int(time.time() * 1000)
        configure(k, ALL, {RETENTION: "1"})
        configure(k, ALL, {RETENTION: "3600000"})
        create(k, "fresh", {})
        create(k, "t", {})  # retention comes to it last
        for topic in *others, "fresh", "t":
            assert k.produce(topic, 0, batch([b"x"], timestamp=now - 7200000 * (topic != "fresh")))[0] == 0
        node.kill()
        k = Client(node.start())
        eventually(lambda: start_of("t") == 1, 90, 1)
        assert {start_of(topic) for topic in [*others, "fresh"]} == {0}


@test
def white_space_around_a_value_does_not_count():
    with Node(*SMALL).start() as node:
        k = Client(node)
        create(k, "t", {"compression.type": "gzip "})
        assert stored_codec(k, "t") == GZIP
        configure(k, "t", {"retention.ms": " 1000\r\n"}, TOPIC)
        configure(k, ALL, {RETENTION: "\t2000"})
        configure(k, "g", {"share.delivery.count.limit": "7 "}, GROUP)
        assert describe(k, TOPIC, "t")["retention.ms"][:2] == [("1000", OF_TOPIC), ("2000", OF_CLUSTER)]
        for value in " ", "1 0":
            assert alter(k, "t", ("retention.ms", SET, value), kind=TOPIC)[0] == INVALID_CONFIG
        values_are_read_as_java_reads_them(k)
        a_topic_that_is_named_twice_is_told_once(k)


def values_are_read_as_java_reads_them(k):
    replicas = "leader.replication.throttled.replicas"
    configure(k, "t", {"cleanup.policy": "compact, delete"}, TOPIC)
    for key, op, value, shown in (
        ("cleanup.policy", SUBTRACT, "delete", "compact"),
        ("retention.ms", SET, "0100000", "100000"),
        ("retention.bytes", SET, "-01", "-1"),
        ("remote.storage.enable", SET, "False", "false"),
        (replicas, SET, "0:1, 1:1", "0:1,1:1"),
        (replicas, APPEND, "2:1 , 1:1", "0:1,1:1,2:1"),
    ):
        assert alter(k, "t", (key, op, value), kind=TOPIC) == (0, None)
        assert describe(k, TOPIC, "t")[key][0] == (shown, OF_TOPIC)
    for key, value in (
        ("retention.ms", "+-1"),
        ("retention.ms", "018446744073709551617"),
        ("compression.gzip.level", "00"),
        ("remote.storage.enable", "True"),
        (replicas, "0: 1"),
    ):
        assert alter(k, "t", (key, SET, value), kind=TOPIC)[0] == INVALID_CONFIG, value
    configure(k, "g", {"share.delivery.count.limit": "+07"}, GROUP)


def a_topic_that_is_named_twice_is_told_once(k):
    form = ["i", ["isis"], "si", ["hsb", ["hii", ["i"], ["i"]]]]
    names = ["t"] + [f"none-{i}" for i in range(5000)]
    assert [t[1] for t in k.ask(3, 4, form, names * 2, i8(0))[-1]] == names


@test
def described_settings_can_be_given_back_and_are_then_the_topics_own():
    with Node(*SMALL).start() as node:
        k = Client(node)
        create(k, "t", {})
        assert describe(k, TOPIC, "t")["cleanup.policy"] == [("delete", BY_DEFAULT)]
        rows = k.ask(32, 1, ["i", ["hsbs", ["ssbbb", ["ssb"]]]], [(i8(TOPIC), "t", -1)], i8(0))[1][0][4]
        settings = {name: value for name, value, *_ in rows}
        configure(k, "t", settings, TOPIC)
        create(k, "copy", settings)
        assert describe(k, TOPIC, "copy") == describe(k, TOPIC, "t")
        assert describe(k, TOPIC, "t")["cleanup.policy"][0] == ("delete", OF_TOPIC)


if __name__ == "__main__":
    run_tests()
