"""Clients of the three protocols that work during a backup, and what a restored cluster must show.

Each counts up. `mark()` notes what was acknowledged; `check(nodes, mark)` asks for at least that, and
for a state that the cluster has had at some moment. A node is anything with `ports`, perhaps `host`.
"""

import struct
import threading
import time
from collections import Counter
from typing import Any

from kafka_txn import Brokers, Consumer, Producer
from node import PATIENCE, eventually
from wire import Amqp, AmqpClosed, Resp, RespError, longstr, shortstr

USER = "rig"
LANES = 4
KEYS = [f"key:{i}" for i in range(8)]
CHAIN = ["first", "second", "third", "last"]


def address(node: Any, protocol: str) -> tuple[str, int]:
    return getattr(node, "host", "127.0.0.1"), node.ports[protocol]


def amqp(node: Any) -> Amqp:
    host, port = address(node, "amqp")
    return Amqp(port, host=host, user=USER, password=USER)


def brokers(nodes: list[Any]) -> Brokers:
    return Brokers([address(n, "kafka") for n in nodes])


def forwarding(to: str, ttl_ms: int) -> bytes:
    """The arguments of a queue whose messages die into another."""
    words = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": to}
    table = b"".join(shortstr(name) + b"S" + longstr(value) for name, value in words.items())
    return bytes(table + shortstr("x-message-ttl") + b"I" + struct.pack(">i", ttl_ms))


def drain(c: Amqp, queue: str) -> list[bytes]:
    count = c.declare(queue, passive=True)[1]
    tag = c.consume(queue, no_ack=True)
    while len(c.deliveries) < count:
        c.step()
    c.cancel(tag)
    return [c.delivery()[2] for _ in range(len(c.deliveries))]


class Redis:
    """Follows redirects, and repeats what finds no leader."""

    def __init__(self, nodes: list[Any]) -> None:
        self.home = address(nodes[0], "resp")
        self.open: dict[tuple[str, int], Resp] = {}

    def call(self, *command: Any) -> Any:
        at, deadline = self.home, time.monotonic() + 60 * PATIENCE
        while True:
            try:
                if at not in self.open:
                    self.open[at] = Resp(at[1], host=at[0])
                return self.open[at].call(*command)
            except (RespError, OSError, EOFError) as e:
                assert time.monotonic() < deadline, (command, e)
                if str(e).startswith("MOVED"):
                    host, port = str(e).split()[2].rsplit(":", 1)
                    at = host, int(port)
                    continue
                self.open.pop(at, None)
                at = self.home
                time.sleep(0.02)


class Keys:
    """Sets all keys to a number: at once on a node alone, else one after the other."""

    def __init__(self, nodes: list[Any]) -> None:
        self.redis, self.at_once, self.done = Redis(nodes), len(nodes) == 1, 0

    def step(self) -> None:
        value = b"%-1000d" % (self.done + 1)
        if self.at_once:
            self.redis.call("MSET", *[word for key in KEYS for word in (key, value)])
        for key in [] if self.at_once else KEYS:
            self.redis.call("SET", key, value)
        self.done += 1

    def check(self, nodes: list[Any], mark: int) -> None:
        redis = Redis(nodes)
        found = [int(redis.call("GET", key)) for key in KEYS]
        assert found == sorted(found, reverse=True) and found[-1] >= mark, (found, mark)
        assert found[0] - found[-1] <= (0 if self.at_once else 1), found


class Transactions:
    """Each writes its number to all lanes of a topic, and commits it as a group's offset."""

    def __init__(self, nodes: list[Any]) -> None:
        self.producer = Producer(brokers(nodes), "counter")
        at = self.producer.brokers
        assert at.insist("lanes", lambda k: [k.create_topic("lanes", LANES, -1)]) == [0]
        assert self.producer.init() == 0
        self.tried = self.done = 0
        self.committed: list[int] = []

    def step(self) -> None:
        p = self.producer
        self.tried += 1
        sent = all(p.send("lanes", i, str(self.tried)) == 0 for i in range(LANES))
        if sent and p.send_offset("readers", "lanes", self.tried) == 0 and p.end(True) == 0:
            self.committed.append(self.tried)
            self.done = self.tried
        else:
            p.init()

    def check(self, nodes: list[Any], mark: int) -> None:
        at = brokers(nodes)
        eventually(lambda: at.describe("counter")[2].startswith(("Complete", "Empty")))
        for i in range(LANES):
            assert at.latest("lanes", i, True) == at.latest("lanes", i, False), "it hangs"
        lanes = [[int(v) for v in Consumer("lanes", i).read_all(at)] for i in range(LANES)]
        assert all(lane == lanes[0] for lane in lanes), [lane[-3:] for lane in lanes]
        last = lanes[0][-1]
        assert last >= mark and {n for n in self.committed if n <= last} <= set(lanes[0])
        assert at.offset("readers", "lanes") == (0, last)


class Letters:
    """Numbers die from queue to queue. Beside them a queue is declared, filled and deleted."""

    def __init__(self, nodes: list[Any]) -> None:
        self.node, self.sent, self.done = nodes[0], 0, 0
        self.confirmed: set[int] = set()
        self.c = amqp(self.node)
        self.c.declare(CHAIN[-1])
        for queue, to in zip(CHAIN, CHAIN[1:], strict=False):
            self.c.declare(queue, arguments=forwarding(to, 1))
        self.c.confirm_select()

    def step(self) -> None:
        answered = self.sent
        for _ in range(20):
            self.sent += 1
            self.c.publish(CHAIN[0], b"%-200d" % self.sent)
        waiting = set(range(answered + 1, self.sent + 1))
        while waiting:
            good, tag, multiple = self.c.confirmed()
            tags = {t for t in waiting if t == tag or (multiple and t < tag)}
            waiting -= tags
            self.confirmed |= tags if good else set()
        self.done = self.sent

    def check(self, nodes: list[Any], mark: int) -> None:
        c, found = amqp(nodes[-1]), list[int]()
        c.confirm_select()
        c.publish(CHAIN[0], b"0")  # letters keep their order, so this one comes last
        assert c.confirmed()[0]

        def all_came() -> bool:
            found.extend(int(body) for body in drain(c, CHAIN[-1]))
            return 0 in found

        eventually(all_came)
        assert len(set(found)) == len(found), Counter(found).most_common(3)
        last = max(mark, *found)
        due = {n for n in self.confirmed if n <= last}
        assert due <= set(found), sorted(due - set(found))[:10]


class Churn:
    """Queues come and go; each has its name as its one message, once that is confirmed."""

    def __init__(self, nodes: list[Any]) -> None:
        self.node, self.done = nodes[0], 0

    def step(self) -> None:
        name = f"brief {self.done + 1}"
        try:
            c = amqp(self.node)
            c.declare(name)
            c.confirm_select()
            c.publish(name, name.encode())
            c.confirmed()
            c.method(1, 50, 40, b"\0\0" + shortstr(f"brief {self.done}") + b"\0")
            c.expect(50, 41)
            c.close()
            self.done += 1
        except AmqpClosed:
            pass  # the controller has died

    def check(self, nodes: list[Any], mark: int) -> None:
        rows = Resp(nodes[0].data + "/ctl.sock").call("GOMSG", "queues").decode()
        there = [n for n in range(self.done + 2) if f'"brief {n}"' in rows]
        assert 1 <= len(there) <= 2 and there[0] >= mark, (there, mark)
        name = f"brief {there[0]}"
        assert set(drain(amqp(nodes[0]), name)) == {name.encode()}


class Load:
    """All of them, each on a thread. The first node must stay."""

    def __init__(self, nodes: list[Any], pause: float = 0.004) -> None:
        self.pause = pause
        self.clients: list[Any] = [kind(nodes) for kind in (Keys, Transactions, Letters, Churn)]
        self.stop = threading.Event()
        self.errors: list[Exception] = []
        self.threads = [threading.Thread(target=self.work, args=[c]) for c in self.clients]

    def work(self, client: Any) -> None:
        try:
            while not self.stop.wait(self.pause):
                client.step()
        except Exception as e:
            self.errors.append(e)

    def __enter__(self) -> "Load":
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop.set()
        for thread in self.threads:
            thread.join()
        if self.errors:
            raise self.errors[0]

    def mark(self) -> list[int]:
        """Waits until each has got further."""
        was = [c.done for c in self.clients]
        eventually(
            lambda: self.errors or all(c.done > n for c, n in zip(self.clients, was, strict=True)),
            60,
        )
        return [c.done for c in self.clients]

    def check(self, nodes: list[Any], mark: list[int]) -> None:
        for client, done in zip(self.clients, mark, strict=True):
            client.check(nodes, done)
