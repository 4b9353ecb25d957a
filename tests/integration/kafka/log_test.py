#!/usr/bin/env python3
"""A topic's log through Kafka's protocol: modes of ListOffsets, synonyms, syncs, deletion, a huge batch."""

import contextlib
import os
import signal
import site
import tempfile
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import Client, i8
from amqp_methods import table
from corruption import cut_power
from kafka_cluster import KafkaCluster, KcatError
from kafka_groups import SMALL
from kafka_records import EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING, LATEST, LATEST_TIERED, MAX_TIME, create
from kafka_txn import Brokers, ask, fetch
from node import Node, eventually
from node_stats_readers import rounds
from runner import need_program, run_tests, test
from wire import Amqp, Resp, batch

OUT_OF_RANGE, OF_TOPIC, BY_DEFAULT = 1, 1, 5


def listed(k, at):
    """(code, time, offset)"""
    told = ask(k, 2, 11, "ib[s[iiq]]i", (-1, 0, [("t", [(0, -1, at)])], 5000), "i[s[ihqqi]]")
    return tuple(told[1][0][1][0][1:4])


def delete_before(k, offset):
    return ask(k, 21, 2, "[s[iq]]i", ([("t", [(0, offset)])], 5000), "i[s[iqh]]")[1][0][1][0][2]


@test
def offsets_are_listed_in_every_mode():
    with Node(*SMALL).start() as node:
        k, now = Client(node), int(time.time() * 1000)
        k.create_topic("t", 1)
        assert listed(k, MAX_TIME) == (0, -1, -1)
        for later in 0, 10, 30, 20:
            assert k.produce("t", 0, batch([b"x"], timestamp=now + later))[0] == 0
        assert delete_before(k, 1) == 0
        assert [listed(k, at) for at in (LATEST, EARLIEST, EARLIEST_LOCAL)] == [(0, -1, 4), (0, -1, 1), (0, -1, 1)]
        assert listed(k, MAX_TIME) == listed(k, now + 15) == (0, now + 30, 2)
        assert listed(k, 0) == (0, now + 10, 1)
        assert {listed(k, at) for at in (LATEST_TIERED, EARLIEST_PENDING, now + 31)} == {(0, -1, -1)}


@test
def a_setting_is_told_with_its_synonyms():
    with Node(*SMALL).start() as node:
        k = Client(node)
        create(k, "t", {"retention.ms": "60000"})
        form = ["i", ["hsbs", ["ssbbb", ["ssb"]]]]
        ((*_, settings),) = k.ask(32, 1, form, [(i8(2), "t", ["retention.ms"])], i8(1))[1]
        assert [list(synonym) for synonym in settings[0][5]] == [
            ["retention.ms", "60000", OF_TOPIC], ["log.retention.ms", "604800000", BY_DEFAULT],
        ]  # fmt: skip


@test
def flush_messages_bounds_what_a_power_cut_takes():
    for fsync in "interval", "never":
        for most, sent, kept in (1, 2, 2), (3, 5, 3):  # wherever a sync for another reason falls
            with Node(*SMALL, f"--log.fsync={fsync}", "--log.fsync_interval=1h").start() as node:
                k = Client(node)
                create(k, "t", {"flush.messages": str(most)})
                assert [k.produce("t", 0, batch([b"x"]), acks=1)[0] for _ in range(sent)] == [0] * sent
                node.kill()
                cut_power(node)
                assert kept <= listed(Client(node.start()), LATEST)[2] <= sent


@test
def flush_messages_holds_for_redis_and_amqp_too():
    def xadd(node):
        Resp(node.ports["resp"]).call("XADD", "t", "*", "a", "b")

    def publish(node):
        c = Amqp(node.ports["amqp"])
        c.confirm_select()
        c.publish("t", b"x")
        c.confirmed()

    with Node(*SMALL, "--log.fsync=never").start() as node:
        create(Client(node), "t", {"flush.messages": "1", "redis.stream": "true"})
        Amqp(node.ports["amqp"]).declare("t", arguments=table(x_queue_type="stream"))
        for n, write in enumerate((xadd, publish), 1):
            write(node)
            node.kill()
            cut_power(node)
            assert listed(Client(node.start()), LATEST)[2] == n, write


@test
def flush_ms_brings_a_sync_whoever_writes():
    with Node(*SMALL, "--log.fsync_interval=1h").start() as node:
        k, amqp = Client(node), Amqp(node.ports["amqp"])
        create(k, "t", {"flush.ms": "20", "redis.stream": "true"})
        create(k, "later", {"flush.ms": str(2**63 - 2)})
        amqp.declare("t", arguments=table(x_queue_type="stream"))
        for write in (
            lambda: k.produce("t", 0, batch([b"x"]), acks=1),
            lambda: Resp(node.ports["resp"]).call("XADD", "t", "*", "a", "b"),
            lambda: amqp.publish("t", b"x"),
        ):
            assert k.produce("later", 0, batch([b"x"]), acks=1)[0] == 0
            before = rounds(node)
            write()
            eventually(lambda before=before: rounds(node) > before)


@test("slow", "faults")
def deleted_records_stay_deleted_at_the_next_leader():
    with KafkaCluster() as c:
        c.create("t", 1)
        former, b = c.member(c.leaders("t")[0]), Brokers(c.ports())
        k = Client(former)
        eventually(lambda: k.produce("t", 0, batch([b"x"] * 4))[0] == 0)
        assert k.produce("t", 0, batch([b"x"] * 4))[0] == 0
        others = [m for m in c.members if m is not former]
        for m in others:
            m.signal(signal.SIGSTOP)
        try:
            with contextlib.suppress(EOFError, ConnectionError):  # a node that is cut off sends clients away
                assert delete_before(k, 2) != 0, "no other node has it"
        finally:
            for m in others:
                m.signal(signal.SIGCONT)
        eventually(lambda: len(c.metadata("t")["topics"][0]["partitions"][0]["isrs"]) == 3, every=0.2, retry=KcatError)
        former = c.member(c.leaders("t")[0])
        assert b.insist("t", lambda k: [delete_before(k, 6)]) == [0]
        former.kill()
        assert b.insist("t", lambda k: listed(k, EARLIEST)) == (0, -1, 6)
        assert b.insist("t", lambda k: fetch(k, "t", 0, 0))[0] == OUT_OF_RANGE


@test("slow", "faults")
def a_dead_follower_holds_no_deletion_up():
    with KafkaCluster() as c:
        c.create("t", 1)
        leader = c.member(c.leaders("t")[0])
        eventually(lambda: Client(leader).produce("t", 0, batch([b"x"] * 4))[0] == 0, retry=ConnectionRefusedError)
        next(m for m in c.members if m is not leader).kill()
        assert Brokers(c.ports()).insist("t", lambda k: [delete_before(k, -1)]) == [0]


@test("slow", "faults")
def a_batch_of_100_mb_is_replicated_and_read():
    need_program("kcat")
    with KafkaCluster() as c, tempfile.NamedTemporaryFile() as f:
        value = os.urandom(50_000_000).hex()
        f.write(value.encode())
        f.flush()
        create(Client(c.members[0]), "t", {"max.message.bytes": "101000000"})
        c.kcat("-P", "-t", "t", "-p", "0", "-X", "message.max.bytes=101000000", "-X", "enable.idempotence=true", f.name)
        c.member(c.leaders("t")[0]).kill()
        got = c.kcat("-C", "-t", "t", "-p", "0", "-c", "1", "-X", "receive.message.max.bytes=200000000")
        assert got == value + "\n"


if __name__ == "__main__":
    run_tests()
