"""Networks that lose, delay and reorder, and clients that vanish in them: faults 10 and 21."""

import contextlib
import struct
import time

from cluster_query_helpers import PATIENT_S, amqp, call, fencings, publish, ready_in, tag_led_by, whole, written
from faults import proven_fault
from load_kafka import Member, Reader
from network_delay import Lag

# ---- 10: a bad network ----


def rate(r, what: str, seconds: float = 6) -> None:
    """Tells the writes a second."""
    t = time.monotonic()
    r.sleep(seconds)
    r.mark(f"{what}: {len(written(r, t, t + seconds)) / seconds:.0f} writes a second")


@proven_fault("10a", "1, 10 and 30 % of all packets are lost", net=True, timeout=5)
def packet_loss(r) -> None:
    net = r.cluster.net
    rate(r, "no loss", 3)
    for percent in (1, 10, 30):
        before = fencings(r)
        for n in r.others():
            net.loss(n.index, percent / 100)
        rate(r, f"{percent} % loss")
        r.struck(lambda: all(net.dropped(n.index) for n in r.others()), f"each node drops packets at {percent} %")
        if percent < 30:
            r.goes_on(f"{percent} % loss", limit=5 if percent == 1 else 20)
        if percent == 1 and fencings(r) > before:
            r.wrong("10: a node is fenced at 1 % loss")
        net.heal()
    r.goes_on("no more loss", limit=15)  # the clients' own connections have backed off, too


@proven_fault("10b", "round trips of 50 to 200 ms between the nodes, out of order", net=True, timeout=5)
def delay_and_reordering(r) -> None:
    rate(r, "no delay", 3)
    with Lag(r.cluster.net, list(r.cluster.nodes)) as lag:
        for trip_ms in (50, 100, 200):
            one_way = trip_ms * 0.0004, trip_ms * 0.0006
            before = lag.delay(*one_way)
            rate(r, f"round trips of {trip_ms} ms")
            r.struck(lambda b=before, w=one_way: lag.delay(*w) > b, "packets overtake each other")
            r.goes_on(f"round trips of {trip_ms} ms", limit=10)
    r.goes_on("no more delay")


# ---- 21: half-open connections ----


class Vanishing(Member):
    SESSION_MS = 6000  # the least that a node takes


def members(coordinator, group: str) -> int:
    """DescribeGroups v0."""
    with contextlib.closing(coordinator.kafka(PATIENT_S)) as k:
        k.request(15, 0, struct.pack(">i", 1) + k.string(group))
        answer = Reader(k.response())
    _, error, *_ = answer.number("i"), answer.number("h"), *(answer.text() for _ in range(4))
    assert error == 0, f"error {error}"
    return answer.number("i")


def blocked(node) -> int:
    with contextlib.closing(node.resp(PATIENT_S)) as c:
        return c.call("CLIENT", "LIST").count(b" name=vanishes ")


@proven_fault("21", "clients vanish without a word: a consumer, a member of a group, a blocked pop", net=True)
def half_open(r) -> None:
    net, away, first = r.cluster.net, r.cluster.net.count, r.cluster.nodes[1]
    key = tag_led_by(r, first) + "list"
    first.resp(PATIENT_S).call("CONFIG", "SET", "tcp-keepalive", 3)
    publish(first, "held", [b"1", b"2", b"3"])
    gateway = r.others(r.cluster.leader_of_queue("held"))[0]
    member = Vanishing(r.load.part("kafka"), r.load, "vanishes", "none")
    member.client.timeout = PATIENT_S
    with contextlib.ExitStack() as clients:
        clients.callback(member.leave)
        with net.entered(away):
            r.expect(lambda: member.step() or member.generation, "the member joins")
            popper = clients.enter_context(contextlib.closing(first.resp(PATIENT_S)))
            consumer = clients.enter_context(amqp(gateway, heartbeat=3))
        coordinator = r.cluster.by_host(member.coordinator[0])
        popper.call("CLIENT", "SETNAME", "vanishes")
        popper.send(popper.encode("BLPOP", key, 0))
        consumer.consume("held")
        held = [consumer.delivery()[2] for _ in range(3)]
        assert (blocked(first), ready_in(first, "held"), members(coordinator, member.group)) == (1, 0, 1)
        net.link(away, False)
        r.mark("the clients' machine is gone")
        r.struck(lambda: ready_in(first, "held") == len(held), "missed heartbeats give the messages back")
        r.struck(lambda: members(coordinator, member.group) == 0, "the member's session ends")
        r.struck(lambda: blocked(first) == 0, "keepalive ends the blocked client")
        call(r, "RPUSH", key, "element")
        if not call(r, "LLEN", key):
            r.wrong("21: a client that is gone has taken an element")
        with amqp(first) as a:
            if (again := [a.get("held")[1::2] for _ in held]) != [(True, body) for body in held]:
                r.wrong(f"21: the messages come again as {again}")
        net.link(away, True)
    whole(r)
    r.goes_on("clients have vanished")
