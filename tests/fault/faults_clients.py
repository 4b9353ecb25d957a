"""Clients that are many, do not read, dribble or repeat themselves: faults 18, 19, 22, 29 and 30."""

import contextlib
import select
import socket
import struct
import time

from cluster_query_helpers import (
    PATIENT_S,
    Ballast,
    amqp,
    anonymous_bytes,
    call,
    create_topic,
    http,
    messages,
    metric,
    produce,
    publish,
    ready_in,
    records,
    tag_led_by,
    topic_leader,
    whole,
)
from faults import proven_fault
from load import hung_up
from load_resp import slot_of
from reconnecting_idle_client_pool import Crowd
from wire import Stream, batch

# ---- 18, 30: thousands ----


@proven_fault("18", "ten thousand connections to a leader")
def ten_thousand(r) -> None:
    node, count = r.leader(), 10000
    before = anonymous_bytes(node)
    with Crowd([node], count) as crowd:
        r.struck(lambda: crowd.counts()[0] == count <= metric(node, "gomsg_connections"), "all are connected", 120)
        each = (anonymous_bytes(node) - before) // count
        r.mark(f"{each} bytes a connection")
        if each > 20_000:
            r.wrong(f"18: an idle connection takes {each} bytes")
        r.goes_on("ten thousand connections")
        if ended := crowd.counts()[1]:
            r.wrong(f"18: {ended} idle connections were closed")
    r.expect(lambda: metric(node, "gomsg_connections") < 200, "the connections go with their clients")


@proven_fault("30", "all nodes are killed, and five thousand clients come back at once")
def restart_storm(r) -> None:
    count = 5000
    with Crowd(r.others(), count) as crowd:
        r.expect(lambda: crowd.counts()[0] == count, "all clients are connected", 120)
        for n in r.others():
            n.kill()
        r.struck(lambda: crowd.counts()[1] >= count, "every client has lost its connection")
        r.cluster.start()
        t = time.monotonic()
        r.goes_on("all restart under a storm", limit=10)
        r.expect(lambda: crowd.counts()[0] == count, "all clients are back", 120)
        r.mark(f"all clients are back after {time.monotonic() - t:.1f} s")
        for n in r.others():
            if anonymous_bytes(n) > 256 << 20:
                r.wrong(f"30: {n.name} has taken {anonymous_bytes(n) >> 20} MiB")
    r.expect(lambda: all(metric(n, "gomsg_connections") < 200 for n in r.others()), "the connections go")


# ---- 19: clients that do not read ----


def deaf(c):
    c.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    return c


def ask_without_reading(c, requests: bytes) -> None:
    c.sock.settimeout(2)
    with contextlib.suppress(TimeoutError):  # the node reads no more
        deaf(c).send(requests)


def listeners_are_let_go(r, ballast, node, other) -> None:
    """The messages come through another node."""
    subscriber, monitor, publisher = deaf(node.resp(PATIENT_S)), deaf(other.resp(PATIENT_S)), other.resp(PATIENT_S)
    subscriber.call("SUBSCRIBE", "news")
    monitor.call("MONITOR")

    def closed() -> bool:
        publisher.pipeline([("PUBLISH", "news", ballast.value)] * 20)
        return all("client closed: it does not read" in n.log() for n in (node, other))

    r.struck(closed, "the subscriber and the monitor are closed", 60)
    for c in (subscriber, monitor, publisher):
        c.close()


@proven_fault("19", "clients of every kind stop reading", config={"resp.output_max_bytes": "4MiB"})
def slow_consumers(r) -> None:
    ballast, count = Ballast(r), 800
    key, leader = ballast.TAG + "0", r.cluster.leader_of_queue("unread")
    gateway = r.others(leader)[0]
    publish(leader, "unread", [ballast.value] * count)
    before = {n: anonymous_bytes(n) for n in r.others()}
    with contextlib.ExitStack() as clients:
        for node in (leader, gateway):
            deaf(clients.enter_context(amqp(node))).consume("unread", no_ack=True)
        getter = clients.enter_context(contextlib.closing(r.cluster.leader_of_slot(slot_of(key)).resp(2)))
        ask_without_reading(getter, getter.encode("GET", key) * 16000)  # a gibibyte, as the fetches
        k = clients.enter_context(contextlib.closing(topic_leader(r, ballast.NAME).kafka(2)))
        fetch = struct.pack(">hhihiiiibi", 1, 4, 1, -1, -1, 1, 1, 8 << 20, 0, 1) + k.string(ballast.NAME)
        fetch += struct.pack(">iiqi", 1, 0, 0, 8 << 20)
        ask_without_reading(k, (struct.pack(">i", len(fetch)) + fetch) * 350)
        r.struck(lambda: len(select.select([getter.sock, k.sock], [], [], 0)[0]) == 2, "answers wait unread")
        r.struck(lambda: ready_in(leader, "unread") < count, "deliveries wait unread")
        listeners_are_let_go(r, ballast, leader, gateway)
        r.goes_on("clients do not read")
        left, grown = ready_in(leader, "unread"), max(anonymous_bytes(n) - before[n] for n in before) >> 20
        r.mark(f"{left} of {count} messages stay in the queue; a node has grown by {grown} MiB")
        if left < count // 2:
            r.wrong("19: the queue is emptied for consumers that read nothing")
        if grown > 128:
            r.wrong(f"19: clients that do not read cost {grown} MiB")


# ---- 22: a byte a second, and the wrong protocol ----

DRIBBLES = {
    "resp": b"PING dribble\r\n",
    "kafka": struct.pack(">ihhih", 10, 18, 0, 1, -1),
    "amqp": b"AMQP\0\0\x09\x01\x01\0\0\0\0\0",
    "cluster": b"\0\0\0\x40" + bytes(10),
    "http": b"GET /healthz H",
}


def wrong_protocols_are_told(r, node) -> None:
    for protocol in ("resp", "kafka", "amqp"):
        for data in (b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + bytes(60)):
            with contextlib.closing(Stream(node.ports[protocol], node.host, PATIENT_S)) as c:
                c.send(data)
                if not c.at_end() or b"this port speaks" not in c.buffer:
                    r.wrong(f"22: the {protocol} port answers {data[:3]} with {c.buffer[:80]}")


@proven_fault("22", "clients that send a byte a second, on every port", config={"amqp.handshake_timeout": "3s"})
def slowloris(r) -> None:
    """Handshakes have a time limit. Redis and Kafka have no handshake here: their slow requests are answered."""
    node = r.leader()
    with contextlib.ExitStack() as stack:
        slow = {p: [Stream(node.ports[p], node.host, PATIENT_S) for _ in range(100)] for p in DRIBBLES}
        for c in sum(slow.values(), []):
            stack.callback(c.close)
        t = r.mark(f"500 clients dribble at {node.name}")
        for i in range(14):
            for protocol, clients in slow.items():
                for c in clients:
                    with contextlib.suppress(ConnectionError):
                        c.send(DRIBBLES[protocol][i : i + 1])
            if i == 1:
                wrong_protocols_are_told(r, node)
            http(node, "/healthz")
            r.sleep(1)
        r.recovered("clients dribble", t + 1, until=time.monotonic())
        r.struck(lambda: all(map(hung_up, slow["amqp"] + slow["cluster"])), "the slow handshakes are ended", 0)
        assert all(c.read(13) == b"$7\r\ndribble\r\n" for c in slow["resp"])
        assert all(c.read(10)[4:] == b"\0\0\0\1\0\0" for c in slow["kafka"])


# ---- 29: the answer is lost, and the client asks again ----


def unanswered(r, c, data: bytes, what: str) -> None:
    """The answer arrives, and is thrown away with the connection."""
    c.send(data)
    r.struck(lambda: select.select([c.sock], [], [], 0)[0], f"the answer to {what} is dropped")
    c.close()


def producer_id(r) -> tuple[int, int]:
    def once() -> tuple[int, int]:
        with contextlib.closing(r.cluster.living()[0].kafka(PATIENT_S)) as k:
            k.request(22, 0, struct.pack(">hi", -1, 60000))
            error, *identity = struct.unpack(">hqh", k.response()[4:16])
        assert error == 0, f"error {error}"
        return tuple(identity)

    return r.expect(once, "a producer gets its id")


def stop_all_with_snapshots(r) -> None:
    for n in r.others():
        n.ctl("snapshot", timeout=60)
    r.cluster.stop()


def a_batch_counts_once(r) -> None:
    identity, values = producer_id(r), []
    create_topic(r, "again")
    for what, between in (
        ("at once", lambda: None),
        ("at the next leader", lambda: topic_leader(r, "again").kill()),
        ("after a restart from snapshots", lambda: stop_all_with_snapshots(r)),
        ("after a kill of all", lambda: [n.kill() for n in r.others()]),
    ):
        offset = len(values)
        values += [what.encode(), b"second"]
        data, k = batch(values[offset:], (*identity, offset)), topic_leader(r, "again").kafka(PATIENT_S)
        request = struct.pack(">hhihhhii", 0, 3, 1, -1, -1, -1, 10000, 1) + k.string("again")
        request += struct.pack(">iii", 1, 0, len(data)) + data
        unanswered(r, k, struct.pack(">i", len(request)) + request, "a batch")
        r.expect(lambda v=values: records(r, "again") == v, "the batch is there")
        between()
        if not r.cluster.living():
            r.cluster.start()
        if (again := produce(r, "again", data)) != offset or records(r, "again") != values:
            r.wrong(f"29: a batch at {offset} that is repeated {what} is answered with {again}")
        for n in r.others(*r.cluster.living()):
            n.start()
        whole(r)


@proven_fault("29", "answers are lost, and clients repeat their requests")
def retries(r) -> None:
    node = r.leader()
    key, c = tag_led_by(r, node) + "count", node.resp(PATIENT_S)
    unanswered(r, c, c.encode("INCR", key), "INCR")
    publish(node, "again", [])
    with amqp(node) as a:
        a.confirm_select()
        unanswered(r, a, a.publish_bytes("again", b"twice"), "a publish")
    publish(node, "again", [b"twice"])
    a_batch_counts_once(r)
    # These two protocols know no repetition: both requests count, and outlast all of the above.
    if (found := (call(r, "INCR", key), messages(node, "again"))) != (2, [b"twice"] * 2):
        r.wrong(f"29: an INCR and a publish that were repeated come to {found}")
    r.goes_on("requests were repeated")
