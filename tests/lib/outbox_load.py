"""Clients that write through the outbox, and the check of exactly-once delivery."""

import itertools
import threading
import time

from amqp_methods import bind, count, exchange, table
from node import eventually
from wire import RespError, longstr, shortstr


def values(k, topic, partition=0):
    return [v for _, v in k.read_all(topic, partition)]


def drain(c, queue, n):
    """The first n bodies; there are no more."""
    c.qos(10000)
    offset = table(x_stream_offset="first")
    c.method(1, 60, 20, b"\0\0" + shortstr(queue) + shortstr("") + b"\0" + longstr(offset))
    tag = c.expect(60, 21)[1:].decode()
    got = []
    for i in range(n):
        number, _, body = c.delivery()
        got.append(body)
        if i % 1000 == 999 or i == n - 1:
            c.ack(number, multiple=True)
    c.cancel(tag)
    assert not c.deliveries, (queue, len(c.deliveries))
    return got


class Writers:
    """Each notes a number in its list and sends it to a topic, a queue and a stream queue, in one transaction or
    script. Whatever happens, all four must end up alike."""

    SCRIPT = (
        "redis.call('rpush', KEYS[1], ARGV[1]) redis.call('gomsg', 'produce', 't', KEYS[1], ARGV[1]) "
        "return {redis.call('gomsg', 'publish', 'all', '', ARGV[1])}"
    )

    def __init__(self, connect, k, c, factor):
        assert k.create_topic("t", 3, factor) == 0
        exchange(c, "all", "fanout")
        c.declare("q")
        c.declare("s", arguments=table(x_queue_type="stream"))
        bind(c, "q", "all")
        bind(c, "s", "all")
        self.connect, self.stopped = connect, False
        self.acked = {"key%d" % i: [] for i in range(4)}
        self.threads = [threading.Thread(target=self.write, args=(key,), daemon=True) for key in self.acked]
        for t in self.threads:
            t.start()

    def commands(self, key, n):
        value = "%s:%d" % (key, n)
        if n % 2:
            return [("EVAL", self.SCRIPT, 1, key, value)]
        produce, publish = ("GOMSG", "PRODUCE", "t", key, value), ("GOMSG", "PUBLISH", "all", "", value)
        return [("MULTI",), produce, ("RPUSH", key, value), publish, ("EXEC",)]

    def write(self, key):
        numbers = itertools.count()
        while not self.stopped:
            try:
                r = self.connect(key)
                while not self.stopped:
                    some = list(itertools.islice(numbers, 4))
                    answers = r.pipeline([c for n in some for c in self.commands(key, n)])
                    if any(isinstance(a, RespError) for a in answers):
                        break
                    self.acked[key] += [b"%s:%d" % (key.encode(), n) for n in some]
                    time.sleep(0.002)
            except (OSError, EOFError):
                pass
            time.sleep(0.02)

    def go_on(self):
        before = {key: len(acked) for key, acked in self.acked.items()}
        eventually(lambda: all(len(self.acked[key]) > n + 40 for key, n in before.items()))

    def stop(self):
        self.stopped = True
        for t in self.threads:
            t.join()

    def noted(self, key):
        (answer,) = self.connect(key).pipeline([("LRANGE", key, 0, -1)])
        assert not isinstance(answer, RespError), answer  # its leader has changed since connect() asked
        return answer

    def lists(self):
        return {key: eventually(lambda key=key: self.noted(key), retry=OSError) for key in self.acked}

    def check(self, records, c):
        lists = self.lists()
        total = sum(map(len, lists.values()))
        assert count(c, "q") == total
        for name, got in (("topic", records), ("queue", drain(c, "q", total)), ("stream", drain(c, "s", total))):
            for key, noted in lists.items():
                arrived = [v for v in got if v.startswith(key.encode())]
                assert arrived == noted, (name, key, len(arrived), len(noted))
        return all(set(self.acked[key]) <= set(lists[key]) for key in lists)
