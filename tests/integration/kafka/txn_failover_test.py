"""Kafka's transactions in a cluster of three whose nodes are killed and paused, and through power cuts;
--long for more."""

import concurrent.futures
import random
import signal
import site
import threading
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from corruption import cut_power
from kafka_cluster import KafkaCluster, KcatError
from kafka_txn import FENCED, OLD_EPOCH, UNSTABLE, Brokers, Consumer, Producer, ask
from node import Node, eventually
from runner import LONG, run_tests, test
from txn_bank import ACCOUNTS, bank, progress
from txn_lists import LISTS, Appender, Attempt, check_lists
from wire import Kafka

FAULTS = ["kill", "pause", "stop"] * 5 if LONG else ["kill", "pause"]


def hurt(member, fault, go_on):
    if fault == "pause":
        member.signal(signal.SIGSTOP)
        try:
            go_on()
        finally:
            member.signal(signal.SIGCONT)
    else:
        member.kill() if fault == "kill" else member.stop()
        go_on()
        member.begin()
    eventually(member.is_ready)
    go_on()


def whole(c, topic="bank"):
    return all(len(p["isrs"]) == 3 for p in c.metadata(topic)["topics"][0]["partitions"])


@test("slow", "long-form", "faults")
def transfers_are_whole_and_once_whatever_becomes_of_leaders_and_coordinators():
    with KafkaCluster() as c:

        def faults(tellers, go_on):
            for fault in FAULTS:
                hurt(c.member(c.coordinator(random.choice(tellers).name)), fault, go_on)
                eventually(lambda: whole(c), every=0.2, retry=KcatError)

        c.create("bank", ACCOUNTS)
        bank(c.ports(), faults)


@test("slow", "long-form", "faults")
def lists_have_each_committed_append_once_and_in_order_whatever_becomes_of_leaders_and_coordinators():
    with KafkaCluster() as c, concurrent.futures.ThreadPoolExecutor(4) as pool:
        c.create("lists", LISTS)
        stop, appenders = threading.Event(), [Appender(c.ports(), f"appender{i}", i % 2 == 1) for i in range(4)]
        works = [pool.submit(a.work, stop) for a in appenders]
        try:
            progress(appenders, works)
            for fault in FAULTS:
                hurt(c.member(c.coordinator(random.choice(appenders).name)), fault, lambda: progress(appenders, works))
                eventually(lambda: whole(c, "lists"), every=0.2, retry=KcatError)
        finally:
            stop.set()
        for w in works:
            w.result()
        b = Brokers(c.ports())
        assert all(b.latest("lists", i, True) == b.latest("lists", i, False) for i in range(LISTS)), "one hangs"
        check_lists(appenders, [Consumer("lists", i).read_all(b) for i in range(LISTS)])


@test
def each_anomaly_of_a_list_is_found():
    def verdict(elements, view=(), seen_at=9):
        a = Appender([], "a", False)
        a.attempts = [
            Attempt(0, [(0, "a 1 0"), (0, "a 1 1")], 1, 2), Attempt(3, [(0, "a 2 0")]), Attempt(4, [(0, "b 1 0")], 5),
        ]  # fmt: skip
        a.views[0].values, a.seen_at = list(view), dict.fromkeys(view, seen_at)
        try:
            return check_lists([a], [elements] + [[]] * (LISTS - 1))
        except AssertionError as e:
            return e.args[0][0]

    first = ["a 1 0", "a 1 1"]
    assert verdict(first, first[:1]) is verdict([*first, "b 1 0"]) is None
    assert [verdict(x) for x in (first * 2, [*first, "x"], first[:1], [], [*first, "a 2 0"])] == [
        "doubled", "strange", "torn", "lost", "aborted and there",
    ]  # fmt: skip
    assert verdict(first[::-1]) == verdict(["b 1 0", *first]) == "out of order"
    assert (verdict(first, first[1:]), verdict(first, first, 0.5)) == ("no prefix", "dirty")


def power_cuts(nodes, count):
    def faults(_, go_on):
        for _ in range(count):
            for node in nodes:
                node.signal(signal.SIGSTOP)
            for node in nodes:
                node.kill()
                cut_power(node)
            for node in nodes:
                node.start(wait="resp")
            go_on()

    return faults


@test("slow", "long-form", "faults")
def transfers_are_whole_and_once_through_power_cuts_of_a_node_alone():
    with Node("--cluster.total_partitions=4", "--log.fsync_interval=1h").start() as node:
        assert Kafka(node.ports["kafka"]).create_topic("bank", ACCOUNTS) == 0
        bank([node.ports["kafka"]], power_cuts([node], len(FAULTS) * 2))


@test("slow", "long-form", "faults")
def transfers_are_whole_and_once_through_power_cuts_of_all_nodes_that_sync_always():
    with KafkaCluster(3, "--log.fsync=always", "--log.fsync_interval=1h") as c:
        c.create("bank", ACCOUNTS)
        bank(c.ports(), power_cuts(c.members, len(FAULTS) // 2))


@test("slow", "faults")
def nobody_commits_what_a_power_cut_of_all_nodes_has_left_of_a_transaction():
    with KafkaCluster(3, "--log.fsync_interval=1h") as c:
        c.create("bank", ACCOUNTS)
        eventually(lambda: whole(c), every=0.2, retry=KcatError)
        b = Brokers(c.ports(), timeout=2)
        begun, idle = Producer(b, "begun"), Producer(b, "idle", renews=True)
        assert (begun.init(), idle.init(), begun.send("bank", 0, "synced")) == (0, 0, 0)
        for m in c.members:
            m.stop()
        for m in c.members:
            m.begin()
        eventually(lambda: whole(c), every=0.2, retry=KcatError)
        assert (begun.send("bank", 1, "lost"), idle.send("bank", 1, "lost")) == (0, 0), "a restart fences nobody"
        power_cuts(c.members, 1)(None, lambda: None)
        eventually(lambda: b.latest("bank", 0, True) == 2)  # long before its timeout
        assert (begun.end(True), idle.send("bank", 2, "half")) == (FENCED, OLD_EPOCH)
        eventually(lambda: whole(c), every=0.2, retry=KcatError)
        c.member(c.coordinator("idle")).kill()
        assert idle.send("bank", 2, "half") == OLD_EPOCH, "the next coordinator knows it, too"
        new = Producer(b, "idle", renews=True)
        assert (new.init(), new.send("bank", 0, "kept"), new.end(True)) == (0, 0, 0) and new.id != idle.id
        assert [Consumer("bank", i).read_all(b) for i in range(3)] == [["kept"], [], []]


@test("slow", "faults")
def the_next_coordinator_ends_what_was_decided_and_what_times_out_unasked():
    with KafkaCluster() as c:
        c.create("bank", ACCOUNTS)
        b, leaders = Brokers(c.ports(), timeout=2), c.leaders("bank")
        home = c.coordinator("slow")
        name = next(n for n in (f"decided{i}" for i in range(99)) if c.coordinator(n) == home)
        far = next(i for i, node in leaders.items() if node != home)
        decided, slow = Producer(b, name), Producer(b, "slow")
        assert (decided.init(), decided.send("bank", far, "kept"), decided.send_offset("g", "bank", 7)) == (0, 0, 0)
        assert (slow.init(timeout_ms=2000), slow.send("bank", far, "lost")) == (0, 0)
        assert b.offset("g", "bank")[0] == UNSTABLE
        # The marker's leader is dead when the decision is made, and the coordinator behind it.
        c.member(leaders[far]).kill()
        port = c.member(home).ports["kafka"]
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            pool.submit(ask, Brokers([port]).at(port), 26, 2, "sqhb", (*decided.who(), 1), "ih")
            eventually(lambda: b.describe(name)[2] != "Ongoing", every=0.001)
            c.member(home).kill()
        for node in (home, leaders[far]):
            c.member(node).begin()
        # Nobody was told of the decision, so it may have been lost with its coordinator.
        assert b.describe(name)[2] in ("Ongoing", "PrepareCommit", "CompleteCommit")
        if b.describe(name)[2] == "Ongoing":
            assert decided.end(True) == 0
        eventually(lambda: b.latest("bank", far, True) == 4 and b.offset("g", "bank") == (0, 7))
        assert Consumer("bank", far).read_all(b) == ["kept"]


if __name__ == "__main__":
    run_tests()
