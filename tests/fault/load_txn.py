"""Kafka's transactions: the bank and the lists of tests/integration/kafka/txn_failover_test.py (C9).

These clients try the nodes in turn, so their time to recover says nothing and C7 leaves them out.
"""

import time

from history import OK, UNKNOWN, Op
from kafka_txn import Brokers, Consumer
from load import Client
from node import UNREACHABLE, eventually
from txn_bank import ACCOUNTS, Teller, check
from txn_lists import LISTS, Appender, check_lists


class Worker(Client):
    def __init__(self, load, who):
        super().__init__(load, who.name, who.name)
        self.who = who
        who.brokers.outage_max_s = 300  # fault 33 takes the majority away twenty times in a row

    def step(self):
        began = time.monotonic()
        outcome = OK if self.who.step() else UNKNOWN
        self.history.add(Op(self.name, "txn", self.lane, "txn", self.who.topic, None, began, time.monotonic(), outcome))


class TxnLoad:
    protocol = "txn"

    def __init__(self, load):
        self.load, self.nodes = load, load.endpoints["kafka"]
        self.bank, self.lists = f"bank-{load.name}", f"lists-{load.name}"
        self.sizes = {self.bank: ACCOUNTS, self.lists: LISTS}
        self.tellers = [Teller(self.nodes, f"teller{i}-{load.name}", i % 2 == 1, self.bank) for i in range(4)]
        self.appenders = [Appender(self.nodes, f"appender{i}-{load.name}", i % 2 == 1, self.lists) for i in range(4)]
        self.counts, self.found, self.hanging = [], {}, []

    def lane_names(self):
        return [who.name for who in self.tellers + self.appenders]

    def setup(self):
        b = Brokers(self.nodes)
        for topic, size in self.sizes.items():
            for node in self.nodes:  # until each knows it
                eventually(lambda: b.at(node).create_topic(topic, size) == 36, retry=UNREACHABLE)  # noqa: B023

    def clients(self):
        return [Worker(self.load, who) for who in self.tellers + self.appenders]

    def final(self, _timeout):
        self.counts, b = [t.begin() for t in self.tellers], Brokers(self.nodes)
        for a in self.appenders:
            a.begin()
        for topic, size in self.sizes.items():
            self.hanging += [(topic, i) for i in range(size) if b.latest(topic, i, True) != b.latest(topic, i, False)]
            self.found[topic] = [Consumer(topic, i).read_all(b) for i in range(size)]
        for who in self.tellers + self.appenders:
            for k in who.brokers.open.values():
                k.close()

    def check(self):
        try:
            assert not self.hanging, ("a transaction hangs", self.hanging)
            check(self.tellers, self.counts, [record for account in self.found[self.bank] for record in account])
            check_lists(self.appenders, self.found[self.lists])
        except AssertionError as e:
            return [f"C9 {e}"]
        return []
