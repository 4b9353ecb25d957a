#!/usr/bin/env python3
"""Several nodes, or all, are stopped or killed at about the same time: what was answered at level leader stays."""

import contextlib
import os
import random
import signal
import sys
import threading
import time

from cluster_form_test import Cluster
from cluster_kafka_test import KafkaCluster
from cluster_replicate_test import Client, equal
from node import PATIENCE, eventually, run_tests
from wire import Kafka, Resp, RespError, batch

KEYS = [f"key:{i}" for i in range(24)]
LEASE = f"--cluster.lease={2 * PATIENCE:.0f}s", f"--cluster.failure_timeout={3 * PATIENCE:.0f}s"  # time to write alone
ROUNDS = 25 if "--long" in sys.argv else 3


def count_on(member, answered):
    """Counts up whichever keys this node leads, until it closes the connection."""
    with contextlib.suppress(OSError, EOFError, AssertionError):
        c = Resp(member.ports["resp"])
        while True:
            for key in KEYS:
                with contextlib.suppress(RespError):
                    answered[key] = c.call("INCR", key)


def stop_under_load(leavers, how, dice):
    """The highest count that was answered, of each key."""
    answers = [{} for _ in leavers]
    writers = [threading.Thread(target=count_on, args=pair) for pair in zip(leavers, answers)]
    for writer in writers:
        writer.start()
    time.sleep(0.2)
    for m in leavers:
        m.signal(how)
        time.sleep(dice.choice((0, 0.002, 0.02)))
    assert {m.wait() for m in leavers} == {0 if how == signal.SIGTERM else -how}
    for writer in writers:
        writer.join()
    return {key: max(answered.get(key, 0) for answered in answers) for key in KEYS}


def healthy(c):
    eventually(lambda: all(m.gomsg("cluster", "health")["healthy"] for m in c.members), timeout=30)


def rounds(nodes, leaving, how):
    dice = random.Random(nodes)
    with Cluster(nodes, "--kv.ack=leader") as c:
        for _ in range(ROUNDS):
            healthy(c)
            leavers = dice.sample(c.members, leaving)
            answered = stop_under_load(leavers, how, dice)
            if leaving == nodes:
                c.form()
            client = Client(c)
            lost = {key: count for key, count in answered.items() if int(client.get(key) or 0) < count}
            client.close()
            assert any(answered.values()) and not lost, lost
            if leaving < nodes:
                c.form([c.members.index(m) for m in leavers])


def all_nodes_are_stopped_at_once():
    rounds(3, 3, signal.SIGTERM)


def all_nodes_are_killed_at_once():
    rounds(3, 3, signal.SIGKILL)


def two_of_five_are_stopped_at_once():
    rounds(5, 2, signal.SIGTERM)


def leader_of_all(c):
    healthy(c)
    eventually(lambda: equal(c), timeout=20)
    return eventually(lambda: c.member(c.members[0].gomsg("cluster", "partitions")[0]["leader"]))


def kill_all_but(c, last):
    others = [m for m in c.members if m is not last]
    for m in others:  # so that neither is fenced
        m.signal(signal.SIGSTOP)
    for m in others:
        m.kill()
    return others


def elected(member, instead_of):
    return any(p["leader"] not in {0, instead_of} for p in member.gomsg("cluster", "partitions"))


def values_in_topic(c):
    return [value for _, value in Kafka(leader_of_all(c).ports["kafka"]).read_all("t", 0)]


def what_the_last_leader_alone_has_is_there_after_the_start():
    """Its followers have gone first. It comes back last, when another is elected already."""
    with KafkaCluster(3, "--cluster.total_partitions=1", *LEASE) as c:
        assert Kafka(c.ports()[0]).create_topic("t", 1, 3) == 0
        values = [b"short", os.urandom(5 << 20), b"behind one that comes in pieces"]
        last = leader_of_all(c)
        eventually(lambda: Kafka(last.ports["kafka"]).produce("t", 0, batch([b"all have it"]))[0] == 0)
        others = kill_all_but(c, last)
        for i, value in enumerate(values):
            assert Resp(last.ports["resp"]).call("SET", f"k{i}", value) == b"OK"
        assert Kafka(last.ports["kafka"]).produce("t", 0, batch([b"one has it"]), acks=1)[0] == 0
        last.kill()
        for m in others:
            m.begin()
        eventually(lambda: elected(others[0], c.members.index(last) + 1))
        last.begin()
        client = Client(c)
        assert [client.get(f"k{i}") for i in range(len(values))] == values
        client.close()
        eventually(last.is_ready, timeout=15)
        c.learn()
        eventually(lambda: values_in_topic(c) == [b"all have it", b"one has it"], timeout=20)


def who_stays_away_is_not_waited_for_long_and_brings_nothing_back_later():
    with KafkaCluster(3, "--cluster.total_partitions=1", *LEASE) as c:
        assert Kafka(c.ports()[0]).create_topic("t", 1, 3) == 0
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
        eventually(lambda: any(Kafka(port).produce("t", 0, later)[0] == 0 for port in c.ports()), timeout=20)
        for m in others:
            m.kill()
        c.form([c.members.index(m) for m in (*others, last)])
        assert client.get("k") is None
        client.close()


if __name__ == "__main__":
    run_tests(
        [
            all_nodes_are_stopped_at_once,
            all_nodes_are_killed_at_once,
            two_of_five_are_stopped_at_once,
            what_the_last_leader_alone_has_is_there_after_the_start,
            who_stays_away_is_not_waited_for_long_and_brings_nothing_back_later,
        ]
    )
