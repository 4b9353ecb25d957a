"""Bank transfers in Kafka transactions, and the checks of their balances."""

import collections
import concurrent.futures
import itertools
import random
import threading

from kafka_txn import Brokers, Consumer, Producer
from node import eventually

ACCOUNTS = 6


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
