"""Kafka's transactions in a cluster of three whose nodes are killed and paused, and through power cuts;
--long for more."""

import collections
import concurrent.futures
import itertools
import random
import signal
import sys
import threading

from cluster_damage_test import cut_power
from cluster_kafka_test import KafkaCluster
from node import Node, eventually, run_tests
from txn_lists import LISTS, Appender, Attempt, check_lists
from txn_wire import FENCED, OLD_EPOCH, UNSTABLE, Brokers, Consumer, Producer, ask
from wire import Kafka

ACCOUNTS = 6
FAULTS = ["kill", "pause", "stop"] * 5 if "--long" in sys.argv else ["kill", "pause"]


class Teller:
    """Transfer n is a debit, a credit and the offset n + 1, from which a new instance goes on."""

    def __init__(self, ports, name, renews, topic="bank"):
        self.brokers, self.name, self.topic = Brokers(ports, timeout=1), name, topic
        self.producer, self.next = Producer(self.brokers, name, renews), None
        self.acknowledged, self.unwanted, self.attempts = set(), set(), itertools.count()

    def begin(self):
        assert self.producer.init(timeout_ms=4000) == 0
        code, offset = self.brokers.offset(self.name, self.topic)
        assert code == 0, "the transaction of the instance before is over"
        return max(offset, 0)

    def transfer(self, n):
        """Whether it is committed; None: unknown."""
        p, attempt, fate = self.producer, f"{self.name}-{next(self.attempts)}", random.random()
        if fate < 0.25:
            self.unwanted.add(attempt)
        for account, amount in zip(random.sample(range(ACCOUNTS), 2), (-n - 1, n + 1), strict=True):
            if p.send(self.topic, account, f"{self.name} {n} {attempt} {amount}") != 0:
                return None
        if p.send_offset(self.name, self.topic, n + 1) != 0 or fate < 0.05 or p.end(fate >= 0.25) != 0:
            return None
        if fate >= 0.25:
            self.acknowledged.add(attempt)
        return fate >= 0.25

    def step(self):
        n = self.begin() if self.next is None else self.next
        done = self.transfer(n)
        self.next = None if done is None else n + done
        return done

    def work(self, stop):
        while not stop.wait(0.01):
            self.step()
        return self.begin()


def audit(ports, stop):
    """Reads all the while, from leaders and followers in turn."""
    brokers, consumers = Brokers(ports, timeout=0.5), [Consumer("bank", i) for i in range(ACCOUNTS)]
    while not stop.wait(0.02):
        port = random.choice(ports)
        try:
            random.choice(consumers).poll(brokers.at(port), max_bytes=random.choice((300, 1 << 20)))
        except (OSError, EOFError):
            brokers.open.pop(port, None)
    return consumers


def check(tellers, counts, records):
    halves = collections.defaultdict(list)
    for record in records:
        name, n, attempt, amount = record.split()
        halves[name, int(n), attempt].append(int(amount))
    torn = {t: amounts for t, amounts in halves.items() if sorted(amounts) != [-t[1] - 1, t[1] + 1]}
    assert not torn, ("torn or doubled", torn)
    for teller, count in zip(tellers, counts, strict=True):
        mine = [t for t in halves if t[0] == teller.name]
        attempts = {t[2] for t in mine}
        assert not attempts & teller.unwanted, ("dirty", attempts & teller.unwanted)
        assert teller.acknowledged <= attempts, ("lost", teller.acknowledged - attempts)
        assert sorted(t[1] for t in mine) == list(range(count)), ("not each once", teller.name, count)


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
    eventually(member.is_ready, timeout=30)
    go_on()


def whole(c, topic="bank"):
    return all(len(p["isrs"]) == 3 for p in c.metadata(topic)["topics"][0]["partitions"])


def progress(clients, works):
    """Returns when each client has committed some more transactions."""
    goals = [len(t.acknowledged) + 3 for t in clients]

    def reached():
        return all(len(t.acknowledged) >= goal for t, goal in zip(clients, goals, strict=True))

    eventually(lambda: reached() or any(w.done() for w in works), timeout=60)


def bank(ports, faults):
    """faults(tellers, go_on) does the harm; go_on() returns when each teller has made some more transfers."""
    with concurrent.futures.ThreadPoolExecutor(5) as pool:
        stop = threading.Event()
        tellers = [Teller(ports, f"teller{i}", renews=i % 2 == 1) for i in range(4)]
        works, auditor = [pool.submit(t.work, stop) for t in tellers], pool.submit(audit, ports, stop)

        def go_on():
            progress(tellers, works)

        try:
            go_on()
            faults(tellers, go_on)
        finally:
            stop.set()
        counts, b, records = [w.result() for w in works], Brokers(ports), []
        for live in auditor.result():
            end = b.latest("bank", live.index, False)
            assert b.latest("bank", live.index, True) == end, "a transaction hangs"
            seen = []
            for port in ports:
                replica = Consumer("bank", live.index)
                eventually(lambda: replica.poll(b.at(port))[0] == 0 and replica.offset == end)  # noqa: B023
                seen.append(replica.values)
            assert seen.count(seen[0]) == len(seen) and live.values == seen[0][: len(live.values)]
            records += seen[0]
        check(tellers, counts, records)
        print(f"{sum(counts)} transfers")


def transfers_are_whole_and_once_whatever_becomes_of_leaders_and_coordinators():
    with KafkaCluster() as c:

        def faults(tellers, go_on):
            for fault in FAULTS:
                hurt(c.member(c.coordinator(random.choice(tellers).name)), fault, go_on)
                eventually(lambda: whole(c), timeout=30, every=0.2)

        c.create("bank", ACCOUNTS)
        bank(c.ports(), faults)


def lists_have_each_committed_append_once_and_in_order_whatever_becomes_of_leaders_and_coordinators():
    with KafkaCluster() as c, concurrent.futures.ThreadPoolExecutor(4) as pool:
        c.create("lists", LISTS)
        stop, appenders = threading.Event(), [Appender(c.ports(), f"appender{i}", i % 2 == 1) for i in range(4)]
        works = [pool.submit(a.work, stop) for a in appenders]
        try:
            progress(appenders, works)
            for fault in FAULTS:
                hurt(c.member(c.coordinator(random.choice(appenders).name)), fault, lambda: progress(appenders, works))
                eventually(lambda: whole(c, "lists"), timeout=30, every=0.2)
        finally:
            stop.set()
        for w in works:
            w.result()
        b = Brokers(c.ports())
        assert all(b.latest("lists", i, True) == b.latest("lists", i, False) for i in range(LISTS)), "one hangs"
        check_lists(appenders, [Consumer("lists", i).read_all(b) for i in range(LISTS)])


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


def transfers_are_whole_and_once_through_power_cuts_of_a_node_alone():
    with Node("--cluster.total_partitions=4", "--log.fsync_interval=1h").start() as node:
        assert Kafka(node.ports["kafka"]).create_topic("bank", ACCOUNTS) == 0
        bank([node.ports["kafka"]], power_cuts([node], len(FAULTS) * 2))


def transfers_are_whole_and_once_through_power_cuts_of_all_nodes_that_sync_always():
    with KafkaCluster(3, "--log.fsync=always", "--log.fsync_interval=1h") as c:
        c.create("bank", ACCOUNTS)
        bank(c.ports(), power_cuts(c.members, len(FAULTS) // 2))


def nobody_commits_what_a_power_cut_of_all_nodes_has_left_of_a_transaction():
    with KafkaCluster(3, "--log.fsync_interval=1h") as c:
        c.create("bank", ACCOUNTS)
        eventually(lambda: whole(c), timeout=30, every=0.2)
        b = Brokers(c.ports(), timeout=2)
        begun, idle = Producer(b, "begun"), Producer(b, "idle", renews=True)
        assert (begun.init(), idle.init(), begun.send("bank", 0, "synced")) == (0, 0, 0)
        for m in c.members:
            m.stop()
        for m in c.members:
            m.begin()
        eventually(lambda: whole(c), timeout=30, every=0.2)
        assert (begun.send("bank", 1, "lost"), idle.send("bank", 1, "lost")) == (0, 0), "a restart fences nobody"
        power_cuts(c.members, 1)(None, lambda: None)
        eventually(lambda: b.latest("bank", 0, True) == 2, timeout=30)  # long before its timeout
        assert (begun.end(True), idle.send("bank", 2, "half")) == (FENCED, OLD_EPOCH)
        eventually(lambda: whole(c), timeout=30, every=0.2)
        c.member(c.coordinator("idle")).kill()
        assert idle.send("bank", 2, "half") == OLD_EPOCH, "the next coordinator knows it, too"
        new = Producer(b, "idle", renews=True)
        assert (new.init(), new.send("bank", 0, "kept"), new.end(True)) == (0, 0, 0) and new.id != idle.id
        assert [Consumer("bank", i).read_all(b) for i in range(3)] == [["kept"], [], []]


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
        eventually(lambda: b.latest("bank", far, True) == 4 and b.offset("g", "bank") == (0, 7), timeout=30)
        assert Consumer("bank", far).read(b) == ["kept"]


if __name__ == "__main__":
    run_tests(
        [
            transfers_are_whole_and_once_whatever_becomes_of_leaders_and_coordinators,
            lists_have_each_committed_append_once_and_in_order_whatever_becomes_of_leaders_and_coordinators,
            each_anomaly_of_a_list_is_found,
            transfers_are_whole_and_once_through_power_cuts_of_a_node_alone,
            transfers_are_whole_and_once_through_power_cuts_of_all_nodes_that_sync_always,
            nobody_commits_what_a_power_cut_of_all_nodes_has_left_of_a_transaction,
            the_next_coordinator_ends_what_was_decided_and_what_times_out_unasked,
        ]
    )
