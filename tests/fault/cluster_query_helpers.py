"""What faults ask a cluster beside the load: figures, roles, single requests, and data that fills segments."""

import contextlib
import json
import os
import random
import re
import urllib.request
from collections.abc import Callable, Iterator

from history import OK
from load_amqp import USER
from load_kafka import KafkaCluster
from load_resp import RespCluster, slot_of
from node import UNREACHABLE, eventually
from wire import Amqp, AmqpClosed, Resp, batch

PATIENT_S = 15  # for an answer that has to come


def http(node, path: str) -> str:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"http://{node.host}:{node.ports['http']}{path}", timeout=PATIENT_S) as page:
        return page.read().decode()


def metric(node, name: str) -> float:
    """The sum over its labels."""
    values = re.findall(rf"^{name}(?:{{.*}})? (\S+)$", http(node, "/metrics"), re.M)
    assert values, f"{node.name} has no {name}"
    return sum(map(float, values))


def verb(node, *words):
    """What the node itself answers to a verb, whichever build it is."""
    with contextlib.closing(Resp(os.path.join(node.data, "ctl.sock"), timeout=PATIENT_S)) as c:
        return json.loads(c.call("GOMSG", *words))


def row_of(asked, node) -> dict:
    """What one node knows of another."""
    return [row for row in verb(asked, "cluster", "nodes") if row["name"] == node.name][-1]


def counts_nowhere(asked, node) -> bool:
    """It leads nothing and is in no in-sync set."""
    number = row_of(asked, node)["node"]
    rows = verb(asked, "cluster", "partitions")
    return all(p["leader"] not in (0, number) and str(number) not in p["insync"].split(",") for p in rows)


def fencings(r) -> int:
    """As the nodes' diagnostics tell them."""
    return max(len(re.findall(r'event="node \d+[^"]* is down', n.log())) for n in r.cluster.nodes.values())


def anonymous_bytes(node) -> int:
    """Resident memory without the mapped logs."""
    with open(f"/proc/{node.pid}/status") as f:
        return int(re.search(r"RssAnon:\s+(\d+)", f.read())[1]) << 10


def written(r, since: float, until: float) -> list:
    """The load's writes that began and were acknowledged between two moments."""
    ops = (o for o in r.history.ops() if o.outcome == OK and o.kind in ("w", "incr", "push", "add"))
    return [o for o in ops if since <= o.start and o.end <= until]


def whole(r) -> None:
    r.expect(lambda: r.cluster.formed() and r.cluster.healthy(), "every replica is in sync", 90)


def restart(r, node) -> None:
    node.kill()
    node.start().wait_ready(60)


def replace_disk(r, node) -> None:
    """The manual's remedy for a node that cannot go on with its disk. It may have ended by itself, but not crashed."""
    other = r.others(node)[0]
    number = row_of(other, node)["node"]
    node.kill()
    node.accept_error_exit()
    r.expect(lambda: other.ctl("cluster", "remove", number) is not None, f"{node.name} can be removed")
    node.wipe()
    r.mark(f"{node.name} is removed and starts with an empty disk")
    node.start().wait_ready(60)


# ---- single requests ----


def tag_led_by(r, node) -> str:
    """A hash tag."""
    tags = (f"{{x{i}}}" for i in range(200))
    return next(tag for tag in tags if r.cluster.leader_of_slot(slot_of(tag)) is node)


def redis(r) -> contextlib.closing:
    return contextlib.closing(RespCluster(r.load.endpoints["resp"], PATIENT_S, random.Random(0), r.load.refusals))


def call(r, command: str, key: str, *args):
    """A command that may be repeated, until it is answered."""

    def once() -> list:
        outcome, reply = c.call(key, command, key, *args)
        assert outcome == OK, reply
        return [reply]

    with redis(r) as c:
        return r.expect(once, f"{command} {key} is answered")[0]


def topic_leader(r, topic: str):
    with contextlib.closing(KafkaCluster(r.load.endpoints["kafka"], 2, random.Random())) as c:
        return r.cluster.by_host(r.expect(lambda: c.refresh(topic).get(0), f"{topic} has a leader")[0])


def create_topic(r, topic: str) -> None:
    r.expect(lambda: r.cluster.living()[0].kafka(PATIENT_S).create_topic(topic, 1) in (0, 36), f"{topic} is created")


def produce(r, topic: str, data: bytes) -> int:
    """A batch to partition 0, until it is taken: its offset."""

    def once() -> list:
        with contextlib.closing(topic_leader(r, topic).kafka(PATIENT_S)) as k:
            error, offset = k.produce(topic, 0, data)
        assert error == 0, f"error {error}"
        return [offset]

    return r.expect(once, f"{topic} takes a batch")[0]


def records(r, topic: str) -> list[bytes]:
    def once() -> list:
        with contextlib.closing(topic_leader(r, topic).kafka(PATIENT_S)) as k:
            return [[value for _, value in k.read_all(topic, 0)]]

    return r.expect(once, f"{topic} can be read")[0]


@contextlib.contextmanager
def amqp(node, **options) -> Iterator[Amqp]:
    """A refusal is an OSError, which waits try again."""
    try:
        with contextlib.closing(Amqp(node.ports["amqp"], host=node.host, timeout=PATIENT_S, **USER, **options)) as a:
            yield a
    except AmqpClosed as e:
        raise OSError(str(e)) from None


def publish(node, queue: str, bodies: list[bytes]) -> None:
    with amqp(node) as a:
        a.declare(queue)
        a.confirm_select()
        for body in bodies:
            a.publish(queue, body)
        confirmed = 0
        while confirmed < len(bodies):
            ok, tag, multiple = a.confirmed()
            assert ok, f"a publish to {queue} is refused"
            confirmed = max(confirmed + 1, tag if multiple else 0)


def ready_in(node, queue: str) -> int:
    with amqp(node) as a:
        return a.declare(queue, passive=True)[1]


def messages(node, queue: str) -> list[bytes]:
    """They stay in the queue."""

    def once() -> list:
        with amqp(node) as a:
            return [[got[3] for got in iter(lambda: a.get(queue), None)]]

    return eventually(once, retry=UNREACHABLE)[0]


def beside(action: Callable[[], object]) -> None:
    """For what sets a fault off: the node may die under it."""
    with contextlib.suppress(OSError, EOFError):
        action()


class Ballast:
    """Three mebibytes each in a topic, a queue and the keys of one partition: with SMALL_SEGMENTS, sealed files."""

    SMALL_SEGMENTS = {"log.segment_bytes": "1MiB", "kv.snapshot_keep_bytes": "1MiB"}
    NAME, TAG, COUNT = "ballast", "{ballast}", 48

    def __init__(self, r) -> None:
        self.r, self.value = r, r.rng.randbytes(1 << 16)
        self.bodies = [b"%d." % i + self.value for i in range(self.COUNT)]
        self.batch, self.offsets = batch([self.value]), []
        create_topic(r, self.NAME)
        self.add_records()
        self.set_keys()
        publish(r.cluster.living()[0], self.NAME, self.bodies)

    def add_records(self) -> None:
        self.offsets += [produce(self.r, self.NAME, self.batch) for _ in self.bodies]

    def set_keys(self) -> None:
        for i, body in enumerate(self.bodies):
            call(self.r, "SET", f"{self.TAG}{i}", body)

    def check(self) -> None:
        r = self.r
        call(r, "SET", self.TAG, "v")  # a log that began again at a snapshot shows its end to C5 only by a batch
        found = records(r, self.NAME)
        if set(found) != {self.value} or len(found) <= max(self.offsets):
            r.wrong(f"C1 the ballast's topic has {len(found)} records, {found.count(self.value)} of them right")
        if [call(r, "GET", f"{self.TAG}{i}") for i in range(self.COUNT)] != self.bodies:
            r.wrong("C1 the ballast's keys are not as they were set")
        node = r.cluster.living()[0]
        r.expect(lambda: ready_in(node, self.NAME) == self.COUNT, "the ballast's queue has all its messages")
        if messages(node, self.NAME) != self.bodies:
            r.wrong("C1 the ballast's messages are not as they were published")
