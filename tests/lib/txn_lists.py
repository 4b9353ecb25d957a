"""List-append histories over Kafka's transactions: each partition of a topic is a list.

Kafka lets the appends of two open transactions interleave, so no order is asked of those.
"""

import collections
import dataclasses
import math
import random
import time

from kafka_txn import Brokers, Consumer, Producer

LISTS = 4


@dataclasses.dataclass
class Attempt:
    began: float
    appends: list = dataclasses.field(default_factory=list)  # (list, element)
    commit_sent: float = math.inf
    acknowledged: float = math.inf


class Appender:
    """Transactions that append to lists and read them. An element is "appender attempt step"."""

    def __init__(self, ports, name, renews, topic="lists"):
        self.brokers, self.name, self.topic = Brokers(ports, timeout=1), name, topic
        self.producer, self.sure = Producer(self.brokers, name, renews), False
        self.views = [Consumer(topic, i) for i in range(LISTS)]
        self.attempts, self.acknowledged = [], []
        self.seen_at = {}  # of each element that it has read

    def begin(self):
        assert self.producer.init(timeout_ms=4000) == 0

    def read(self, index):
        view, known = self.views[index], len(self.views[index].values)
        self.brokers.insist(("read", index), view.poll)
        self.seen_at |= dict.fromkeys(view.values[known:], time.monotonic())

    def step(self):
        """Whether it has committed a transaction."""
        if not self.sure:
            self.begin()
        attempt, fate, self.sure = Attempt(time.monotonic()), random.random(), False
        self.attempts.append(attempt)
        for step in range(random.randint(1, 4)):
            index, element = random.randrange(LISTS), f"{self.name} {len(self.attempts)} {step}"
            attempt.appends.append((index, element))
            if self.producer.send(self.topic, index, element) != 0:
                return False
            self.read(random.randrange(LISTS))
        if fate < 0.25:  # it is aborted, or left to the next instance
            self.sure = fate >= 0.05 and self.producer.end(False) == 0
            return False
        attempt.commit_sent = time.monotonic()
        self.sure = self.producer.end(True) == 0
        if self.sure:
            attempt.acknowledged = time.monotonic()
            self.acknowledged.append(attempt)
        return self.sure

    def work(self, stop):
        while not stop.wait(0.01):
            self.step()
        self.begin()


def check_lists(appenders, lists):
    """`lists`: the committed elements of each, when no transaction is open any more."""
    attempts = [attempt for a in appenders for attempt in a.attempts]
    owners = {element: attempt for attempt in attempts for _, element in attempt.appends}
    found = collections.Counter((i, element) for i, elements in enumerate(lists) for element in elements)
    assert set(found.values()) <= {1}, ("doubled", found.most_common(3))
    assert not (strange := set(found) - {x for attempt in attempts for x in attempt.appends}), ("strange", strange)
    for attempt in attempts:
        there = sum(x in found for x in attempt.appends)
        assert there in (0, len(attempt.appends)), ("torn", attempt)
        assert there or attempt.acknowledged == math.inf, ("lost", attempt)
        assert not there or attempt.commit_sent < math.inf, ("aborted and there", attempt)
    for elements in lists:
        began, last = -math.inf, {}
        for element in elements:
            name, *place = element.split()
            place = [int(n) for n in place]
            assert place > last.get(name, []) and owners[element].acknowledged >= began, ("out of order", element)
            began, last[name] = max(began, owners[element].began), place
    for a in appenders:
        for view in a.views:
            assert view.values == lists[view.index][: len(view.values)], ("no prefix", a.name, view.index)
        # Reads come before their own commit, so this also rules out cycles of reads (Adya's G1c).
        assert not (dirty := [e for e, at in a.seen_at.items() if at < owners[e].commit_sent]), ("dirty", dirty)
