"""Long requests and messages of all protocols: others are served beside them, and they arrive as they were sent."""
import hashlib
import site
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import amqp, confirmed_to, formed, publish_bytes, roles
from node import PATIENCE, Node
from runner import run_tests, test
from wire import Amqp, Kafka, Resp, batch

MB = 1 << 20


def body(name, size):
    """Bytes that tell where they belong."""
    block = b"".join(hashlib.sha256(b"%s %d" % (name, i)).digest() for i in range(64))
    return (block * (size // len(block) + 1))[:size]


RECORD = body(b"k", MB + 12 - 75)  # its batch is as long as a topic takes, and the request a little more than a MB


def bytes_written(node):
    """By write calls: of the worker, and of all other threads."""
    written = {True: 0, False: 0}
    for thread in Path(f"/proc/{node.pid}/task").iterdir():
        count = int((thread / "io").read_text().split("wchar:")[1].split()[0])
        written[(thread / "comm").read_text().startswith("worker")] += count
    return written[True], written[False]


def written_beside_pings(node, request):
    """bytes_written during the request. Another connection sends PINGs meanwhile."""
    other, before = Resp(node.ports["resp"]), bytes_written(node)
    with ThreadPoolExecutor() as pool:
        running = pool.submit(request)
        while not running.done():
            assert other.call("PING") == b"PONG"
            time.sleep(0.1)
        running.result()
    return [now - then for now, then in zip(bytes_written(node), before)]


@test("slow")
def others_are_served_while_long_requests_are_written():
    """One worker for all connections, and a disk that takes three seconds for each write of a megabyte."""
    with Node("--node.threads=1", env={"GOMSG_FAILPOINT": "write:1000000:slow"}) as node:
        node.start()
        resp = Resp(node.ports["resp"], timeout=60)
        kafka = Kafka(node.ports["kafka"], timeout=60)
        queues = Amqp(node.ports["amqp"], timeout=60)
        queues.declare("q")
        queues.confirm_select()
        assert kafka.create_topic("t", 1) == 0
        assert kafka.produce("t", 0, batch([b"short"]))[0] == 0

        def transaction():
            answers = resp.pipeline([("MULTI",), ("SET", "a", body(b"a", 3 * MB)), ("INCR", "n"), ("EXEC",)])
            assert answers == [b"OK", b"QUEUED", b"QUEUED", [b"OK", 1]], answers

        def produce():
            data = batch([RECORD])
            assert len(data) > MB and kafka.produce("t", 0, data) == (0, 1)

        def publish():
            queues.send(publish_bytes("q", body(b"m", 3 * MB)))
            assert queues.confirmed()[0]

        for request in (lambda: resp.call("SET", "s", body(b"s", 3 * MB)), transaction, produce, publish):
            by_worker, by_others = written_beside_pings(node, request)
            assert by_worker < MB <= by_others, (request, by_worker, by_others)
        assert resp.call("GET", "a") == body(b"a", 3 * MB)


SIZES = [10, MB - 1, MB, 3 * MB + 7, 20, 0, 2 * MB, 2 * MB, 30]


def check_all(c, queue, bodies):
    """Once by basic.get and given back, once by a consumer."""
    for i, b in enumerate(bodies):
        _, redelivered, left, got = c.get(queue)
        assert (redelivered, left, got == b) == (False, len(bodies) - i - 1, True), (i, redelivered, left, len(got))
    c.nack(0, multiple=True)
    c.sync()
    c.qos(2)
    c.consume(queue)
    for i, b in enumerate(bodies):
        tag, redelivered, got = c.delivery()
        assert (redelivered, got == b) == (True, True), (i, redelivered, len(got), len(b))
        c.ack(tag)
    c.sync()


@test
def long_messages_arrive_as_they_were_also_behind_a_crash():
    with Node() as node:
        node.start()
        c = Amqp(node.ports["amqp"], timeout=60)
        c.declare("q")
        c.confirm_select()
        bodies = [body(b"%d" % i, n) for i, n in enumerate(SIZES)]
        c.send(b"".join(publish_bytes("q", b) for b in bodies))
        assert confirmed_to(c, len(bodies)) == []
        node.restart()
        check_all(Amqp(node.ports["amqp"], timeout=60), "q", bodies)


@test
def published_and_acknowledged_in_one_go():
    """Settlements, short and long messages of one queue in one batch keep their order."""
    with Node() as node:
        node.start()
        c = Amqp(node.ports["amqp"], timeout=60)
        c.declare("q")
        c.confirm_select()
        bodies = [body(b"%d" % i, n) for i, n in enumerate(SIZES)]
        c.send(publish_bytes("q", b"first"))
        tag = c.get("q")[0]
        ack = c.frame(1, 1, struct.pack(">HHQB", 60, 80, tag, 0))
        c.send(ack + b"".join(publish_bytes("q", b) for b in bodies))
        assert confirmed_to(c, len(bodies) + 1) == []
        check_all(c, "q", bodies)
        assert c.declare("q", passive=True)[1:] == (0, 1)


@test("slow")
def a_client_that_leaves_in_the_midst_takes_nothing_along():
    with Node(env={"GOMSG_FAILPOINT": "write:1000000:slow"}) as node:
        node.start()
        c, d = (Amqp(node.ports["amqp"], timeout=60) for _ in range(2))
        c.declare("q")
        c.send(publish_bytes("q", body(b"m", 2 * MB)) + publish_bytes("q", b"behind"))
        k = Kafka(node.ports["kafka"], timeout=60)
        assert k.create_topic("t", 1) == 0
        assert k.produce("t", 0, batch([b"short"]))[0] == 0
        k.produce("t", 0, batch([RECORD]), acks=0)
        k.produce("t", 0, batch([b"behind"]), acks=0)
        time.sleep(0.5)
        c.close()
        k.close()
        deadline = time.monotonic() + 30 * PATIENCE
        while d.declare("q", passive=True)[1] == 0 and time.monotonic() < deadline:
            time.sleep(0.05)
        assert d.get("q")[3] == body(b"m", 2 * MB)
        k = Kafka(node.ports["kafka"], timeout=60)
        while len(k.read_all("t", 0)) < 3 and time.monotonic() < deadline:
            time.sleep(0.05)
        assert [v for _, v in k.read_all("t", 0)] == [b"short", RECORD, b"behind"]


@test
def one_of_several_consumers_gets_a_long_message():
    """All of them wait, and there is one message at a time."""
    with Node() as node:
        node.start()
        c = Amqp(node.ports["amqp"], timeout=10 * PATIENCE)
        c.declare("q")
        for _ in range(3):
            c.consume("q", no_ack=True)
        p = Amqp(node.ports["amqp"], timeout=60)
        for n in range(4):
            p.send(publish_bytes("q", body(b"%d" % n, 2 * MB)))
            assert c.delivery()[2] == body(b"%d" % n, 2 * MB)


@test
def long_messages_through_another_node():
    with formed() as cluster:
        q, _, (a, b) = roles(cluster)
        p, c = amqp(a), amqp(b)
        p.declare(q)
        p.confirm_select()
        bodies = [body(b"%d" % i, n) for i, n in enumerate(SIZES)]
        p.send(b"".join(publish_bytes(q, x) for x in bodies))
        assert confirmed_to(p, len(bodies)) == []
        check_all(c, q, bodies)


run_tests()
