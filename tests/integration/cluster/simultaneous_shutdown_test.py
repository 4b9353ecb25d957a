#!/usr/bin/env python3
"""Several nodes, or all, are stopped or killed at about the same time: what was answered at level leader stays."""

import contextlib
import os
import random
import signal
import site
import threading
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from kafka_admin import delete_topic
from kafka_cluster import KafkaCluster
from local_cluster import healthy
from node import eventually, stop_process
from redis_failover_client import LEASE, Client
from runner import LONG, run_tests, test
from server_checks import CORRUPTION_ERRORS, expect_errors
from wire import FetchError, Kafka, Resp, RespError, batch

KEYS = [f"key:{i}" for i in range(24)]
PARTITIONS, RECORD = 8, batch([b"r"])
ROUNDS = 25 if LONG else 3


def counted(member, answered):
    """Counts up whichever keys this node leads, until it closes the connection."""
    with contextlib.suppress(OSError, EOFError, AssertionError):
        c = Resp(member.ports["resp"])
        while True:
            for key in KEYS:
                with contextlib.suppress(RespError):
                    answered[key] = c.call("INCR", key)


def produced(member, answered):
    """The same with the ends of a topic's partitions."""
    with contextlib.suppress(OSError, EOFError, AssertionError):
        c = Kafka(member.ports["kafka"])
        while True:
            for index in range(PARTITIONS):
                error, offset = c.produce("t", index, RECORD, acks=1)
                if error == 0:
                    answered[index] = offset + 1


def end_of(c, index):
    answers = (Kafka(port).produce("t", index, RECORD, acks=1) for port in c.ports())
    return next(([offset] for error, offset in answers if error == 0), None)


def stop_under_load(leavers, how, dice):
    """The highest count that was answered, of each key and partition."""
    answers = [{} for _ in leavers]
    pairs = list(zip(leavers, answers))
    writers = [threading.Thread(target=write, args=pair) for pair in pairs for write in (counted, produced)]
    for writer in writers:
        writer.start()
    time.sleep(0.2)
    for m in leavers:
        m.signal(how)
        time.sleep(dice.choice((0, 0.002, 0.02)))
    assert {m.wait() for m in leavers} == {0 if how == signal.SIGTERM else -how}
    for writer in writers:
        writer.join()
    return {key: max(answered.get(key, 0) for answered in answers) for key in [*KEYS, *range(PARTITIONS)]}


def rounds(nodes, leaving, how):
    dice, written = random.Random(nodes), 0
    with KafkaCluster(nodes, "--kv.ack=leader") as c:
        assert Kafka(c.ports()[0]).create_topic("t", PARTITIONS) == 0
        for _ in range(ROUNDS):
            healthy(c)
            leavers = dice.sample(c.members, leaving)
            answered = stop_under_load(leavers, how, dice)
            if leaving == nodes:
                c.form()
            client = Client(c)
            found = {key: int(client.get(key) or 0) for key in KEYS}
            found |= {i: eventually(lambda i=i: end_of(c, i))[0] for i in range(PARTITIONS)}
            client.close()
            lost = {key: count - found[key] for key, count in answered.items() if found[key] < count}
            assert not lost, lost
            written += sum(answered.values())
            if leaving < nodes:
                c.form([c.members.index(m) for m in leavers])
    assert written > 0


@test("slow", "long-form", "faults")
def all_nodes_are_stopped_at_once():
    rounds(3, 3, signal.SIGTERM)


@test("slow", "long-form", "faults")
def all_nodes_are_killed_at_once():
    rounds(3, 3, signal.SIGKILL)


@test("slow", "long-form", "faults")
def two_of_five_are_stopped_at_once():
    rounds(5, 2, signal.SIGTERM)


def leader_of_all(c):
    healthy(c)
    return c.member(eventually(lambda: c.members[0].gomsg("cluster", "partitions")[0]["leader"]))


def kill_all_but(c, last):
    others = [m for m in c.members if m is not last and m.alive()]
    for m in others:  # so that neither is fenced
        m.signal(signal.SIGSTOP)
    for m in others:
        m.kill()
    return others


def elected(member, instead_of):
    return any(p["leader"] not in {0, instead_of} for p in member.gomsg("cluster", "partitions"))


def begin_last(c, last):
    """The others elect one of them before it is there. That one waits only 2 s for a replica, and starting a
    process can take longer, so it is started in advance and suspended."""
    last.begin()
    stop_process(last.pid)
    others = [m for m in c.members if m is not last]
    for m in others:
        m.begin()
    eventually(lambda: elected(others[0], c.members.index(last) + 1))
    last.signal(signal.SIGCONT)


def topic_comes_to_hold(c, values):
    eventually(lambda: all(m.is_ready() for m in c.members))
    c.learn()
    eventually(
        lambda: [v for _, v in Kafka(leader_of_all(c).ports["kafka"]).read_all("t", 0)] == values, retry=FetchError
    )


@test("slow", "faults")
def what_the_last_leader_alone_has_is_there_after_the_start():
    """Its followers have gone first. It comes back last, when another is elected already.
    No sync round has told the ledgers of the topic."""
    with KafkaCluster(3, "--cluster.total_partitions=1", "--log.fsync_interval=1h", *LEASE) as c:
        assert Kafka(c.ports()[0]).create_topic("t", 1) == 0
        values = [b"short", os.urandom(5 << 20), b"behind one that comes in pieces"]
        last = leader_of_all(c)
        eventually(
            lambda: Kafka(last.ports["kafka"]).produce("t", 0, batch([b"all have it"]))[0] == 0
        )
        kill_all_but(c, last)
        for i, value in enumerate(values):
            assert Resp(last.ports["resp"]).call("SET", f"k{i}", value) == b"OK"
        assert Kafka(last.ports["kafka"]).produce("t", 0, batch([b"one has it"]), acks=1)[0] == 0
        last.kill()
        begin_last(c, last)
        client = Client(c)
        assert [client.get(f"k{i}") for i in range(len(values))] == values
        client.close()
        topic_comes_to_hold(c, [b"all have it", b"one has it"])


@test("slow", "faults")
def so_is_what_it_has_of_a_topic_that_was_made_again():
    """The ledgers know the one before."""
    with KafkaCluster(3, "--cluster.total_partitions=1", *LEASE) as c:
        last = leader_of_all(c)
        k = Kafka(last.ports["kafka"])
        assert k.create_topic("t", 1) == 0
        eventually(lambda: k.produce("t", 0, RECORD)[0] == 0)
        time.sleep(1.5)
        for m in c.members:
            m.gomsg("config", "set", "log.fsync_interval", "1h")
        delete_topic(k, "t")
        eventually(lambda: k.create_topic("t", 1) == 0)
        eventually(lambda: k.produce("t", 0, batch([b"all have it"]))[0] == 0)
        kill_all_but(c, last)
        assert k.produce("t", 0, batch([b"one has it"]), acks=1)[0] == 0
        last.kill()
        begin_last(c, last)
        topic_comes_to_hold(c, [b"all have it", b"one has it"])


@test("slow", "faults")
def of_two_tails_the_later_leaders_is_taken():
    with KafkaCluster(3, "--cluster.total_partitions=1", *LEASE) as c:
        first = leader_of_all(c)
        others = kill_all_but(c, first)
        assert Resp(first.ports["resp"]).call("SET", "k", "old") == b"OK"
        first.kill()
        for m in others:
            m.begin()
        client = Client(c)
        assert client.get("k") is None
        second = client.last["k"]
        eventually(lambda: "," in second.gomsg("cluster", "partitions")[0]["insync"])
        kill_all_but(c, second)
        assert Resp(second.ports["resp"]).call("SET", "k", "new") == b"OK"
        second.kill()
        client.close()
        begin_last(c, second)
        assert client.get("k") == b"new"
        client.close()


@test("slow", "faults")
def a_former_leader_gives_its_tail_up_for_the_last_ones():
    """It is eligible, and the only other copy was lost before."""
    with KafkaCluster(5, "--cluster.total_partitions=1", *LEASE) as c:
        first = leader_of_all(c)
        client = Client(c)
        assert client.call("k", "SET", "k", "of the first") == b"OK"
        replicas = (c.member(int(n)) for n in first.gomsg("cluster", "partitions")[0]["replicas"].split(","))
        lost, last = (m for m in replicas if m is not first)
        lost.kill()
        eventually(lambda: first.gomsg("cluster", "partitions")[0]["insync"].count(",") == 1)
        last.signal(signal.SIGSTOP)
        for _ in range(12):  # more than its socket holds
            assert client.call("k", "SET", "tail", os.urandom(1 << 20)) == b"OK"
        first.kill()
        last.signal(signal.SIGCONT)
        assert client.call("k", "SET", "k", "of the last") == b"OK"
        client.close()
        kill_all_but(c, last)
        last.kill()
        begin_last(c, last)
        assert client.get("k") == b"of the last"
        client.close()


@test("slow", "faults")
def who_stays_away_is_not_waited_for_long_and_brings_nothing_back_later():
    with KafkaCluster(3, "--cluster.total_partitions=1", *LEASE) as c:
        assert Kafka(c.ports()[0]).create_topic("t", 1) == 0
        last = leader_of_all(c)
        others = kill_all_but(c, last)
        assert Resp(last.ports["resp"]).call("SET", "k", "lost with its node") == b"OK"
        last.kill()
        for m in others:
            m.begin()
        client = Client(c)
        assert client.get("k") is None
        c.learn()
        later = batch([b"later"])
        eventually(
            lambda: any(Kafka(port).produce("t", 0, later)[0] == 0 for port in c.ports()), retry=ConnectionRefusedError
        )
        for m in others:
            m.kill()
        c.form([c.members.index(m) for m in (*others, last)])
        assert client.get("k") is None
        client.close()


@test("faults")
def young_logs_that_cannot_be_read_are_named():
    """No other replica has them, and no client asks for them."""
    expect_errors(*CORRUPTION_ERRORS, "a log directory cannot be read")
    with KafkaCluster(3, "--cluster.total_partitions=1", "--log.fsync_interval=1h", *LEASE) as c:
        last = leader_of_all(c)
        k = Kafka(last.ports["kafka"])
        assert k.create_topic("t", 1) == 0
        kill_all_but(c, last)
        assert k.produce("t", 0, RECORD, acks=1)[0] == 0
        last.kill()
        Path(last.data, "p-0000/topic/t-0/identity").write_bytes(b"damaged")
        Path(last.data, "p-0000/queue").write_bytes(b"no folder")
        c.form()
        for words in ("identity file is corrupt", "a log directory cannot be read", "corrupt replica quarantined"):
            eventually(lambda words=words: words in last.log())
        healthy(c)


if __name__ == "__main__":
    run_tests()
