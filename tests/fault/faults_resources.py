"""Clocks that jump, and descriptors and memory that run out: faults 16, 17 and 31."""

import contextlib
import itertools
import os
import time

from cluster_query_helpers import (
    PATIENT_S,
    amqp,
    anonymous_bytes,
    call,
    fencings,
    messages,
    publish,
    ready_in,
    redis,
    restart,
    row_of,
    tag_led_by,
    verb,
    whole,
    written,
)
from faults import proven_fault
from faults_disk import lead_ballast
from history import INFINITE, OK
from load import hung_up
from local_cluster import partition_of_queue
from wire import RespError, Stream, shortstr

# ---- 16: wall clocks; each node has its own (clock_shim.c) ----


def own_clocks(cluster) -> None:
    for node in cluster.nodes.values():
        node.set_clock(0)


def set_clock(r, node, offset: float) -> None:
    node.set_clock(offset)
    r.struck(
        lambda: abs(row_of(r.controller(), node)["skew_ms"] / 1000 - offset) < 1,
        f"the cluster sees the clock of {node.name} off by {offset} s",
    )


def times_to_live_hold(r, tag: str) -> None:
    """With all clocks right again."""
    call(r, "SET", tag + "long", "v", "EX", 600)
    call(r, "SET", tag + "short", "v", "PX", 500)
    r.expect(lambda: call(r, "GET", tag + "short") is None, "a key of half a second expires")
    if not 500 < (left := call(r, "TTL", tag + "long")) <= 600:
        r.wrong(f"16: a key of ten minutes has {left} s to live")


@proven_fault("16b", "a node whose clock was an hour ahead is set right, and leads again", prepare=own_clocks)
def clock_was_ahead(r) -> None:
    node = r.leader()
    tag, other = tag_led_by(r, node), r.others(node)[0]
    names = (f"timed-{i}" for i in itertools.count())
    touched = next(name for name in names if r.cluster.leader_of_queue(name) is node)
    long, short = itertools.islice((n for n in names if partition_of_queue(n) == partition_of_queue(touched)), 2)
    publish(node, touched, [b"before"])
    with amqp(node) as a, contextlib.closing(node.resp(PATIENT_S)) as c:
        node.set_clock(3600)
        r.sleep(0.15)  # workers look at the clock ten times a second; the controller is slower
        a.publish(touched, b"ahead")
        with contextlib.suppress(RespError):
            c.call("SET", tag + "ahead", "v")
    set_clock(r, node, 3600)
    r.expect(lambda: row_of(node, node)["leads"] == 0, "a node with the wrong time hands over")
    times_to_live_hold(r, tag)
    with amqp(other) as a:
        for queue, ttl_ms in ((long, 600_000), (short, 500)):
            a.declare(queue, arguments=shortstr("x-message-ttl") + b"I" + ttl_ms.to_bytes(4, "big"))
        a.confirm_select()
        a.publish(long, b"lives")
        assert a.confirmed()[0]
    set_clock(r, node, 0)
    r.expect(lambda: "clock off" not in str(row_of(node, node)), "the node may lead again")
    lead_ballast(r, node)
    if call(r, "GET", tag + "long") is None or messages(node, long) != [b"lives"]:
        r.wrong("16: a key or a message has expired by a clock that is no more")
    times_to_live_hold(r, tag)
    with amqp(node) as a:
        a.confirm_select()
        a.publish(short, b"expires")
        assert a.confirmed()[0]
    r.expect(lambda: ready_in(node, short) == 0, "a message of half a second expires")
    r.goes_on("a clock is right again")


def leaders_are_back(r) -> bool:
    """Until then, a partition that one node follows may still be handed to it."""
    rows = [row for n in r.others() for row in n.ctl("cluster", "partitions")]
    return all(str(row["leader"]) == row["replicas"].split(",")[0] for row in rows)


@proven_fault("16", "clocks of a leader and the controller jump by an hour, and drift", prepare=own_clocks)
def clock_jumps(r) -> None:
    before = fencings(r)
    for choose, offset in ((r.leader, -3600), (r.controller, -3600), (r.controller, 3600)):
        node = choose()
        r.expect(lambda: leaders_are_back(r), "every partition has its preferred leader again", 60)
        own, followed = tag_led_by(r, node), tag_led_by(r, r.others(node)[0])
        call(r, "SET", followed + "lives", "v", "EX", 1800)
        call(r, "XADD", own + "stream", "*", "n", "before")
        node.set_clock(offset)
        call(r, "XADD", own + "stream", "*", "n", "at once")
        set_clock(r, node, offset)
        r.expect(lambda n=node: row_of(n, n)["leads"] == 0, "a node with the wrong time hands over")
        r.goes_on("a clock is off by an hour")
        set_clock(r, node, 0)
        call(r, "XADD", own + "stream", "*", "n", "after")
        ids = [tuple(map(int, entry[0].split(b"-"))) for entry in call(r, "XRANGE", own + "stream", "-", "+")]
        if len(ids) < 3 or ids != sorted(set(ids)):
            r.wrong(f"16: the ids of a stream do not rise: {ids}")
        if call(r, "GET", followed + "lives") is None:  # that the follower has it too is for C5
            r.wrong("16: a key has expired by a follower's clock")
        times_to_live_hold(r, own)
        times_to_live_hold(r, followed)
    node = r.leader()
    for step in range(40):
        node.set_clock(step / 10)
        r.sleep(0.1)
    set_clock(r, node, 4)
    r.goes_on("a clock has drifted")
    if fencings(r) > before:
        r.wrong("16: a node was fenced while only wall clocks moved")


# ---- 17: descriptors ----

DESCRIPTORS = 256


def few_descriptors(cluster) -> None:
    cluster.nodes[1].prefix += ["prlimit", f"--nofile={DESCRIPTORS}:{DESCRIPTORS}"]


def processor_share(r, node) -> float:
    """Of one core, over three seconds."""

    def seconds() -> float:
        with open(f"/proc/{node.pid}/stat") as f:
            return sum(map(int, f.read().rpartition(")")[2].split()[11:13])) / os.sysconf("SC_CLK_TCK")

    before, t = seconds(), time.monotonic()
    r.sleep(3)
    return (seconds() - before) / (time.monotonic() - t)


def flood(r, protocols: tuple[str, ...]) -> None:
    node, other = r.cluster.nodes[1], r.cluster.nodes[2]
    r.expect(lambda: row_of(node, other)["leads"], "leaderships are where they stay", 60)
    key, early = tag_led_by(r, node) + "early", node.resp(PATIENT_S)
    quiet, errors = processor_share(r, node), node.log().count("level=error")
    with contextlib.ExitStack() as stack:
        held = []
        for i in range(500):
            port = node.ports[protocols[i % len(protocols)]]
            held.append(stack.enter_context(contextlib.closing(Stream(port, node.host, PATIENT_S))))
        r.struck(lambda: any(map(hung_up, held)), f"{node.name} turns connections away on {', '.join(protocols)}")
        r.mark(f"it has {len(os.listdir(f'/proc/{node.pid}/fd'))} of {DESCRIPTORS} descriptors open")
        if (busy := processor_share(r, node)) > quiet + 0.2:
            r.wrong(f"17: {node.name} takes {busy:.0%} of a core, {quiet:.0%} before")
        assert early.call("SET", key, "v") == b"OK"
        restart(r, other)  # its links need new descriptors
        r.expect(lambda: 0 < (h := verb(other, "cluster", "health"))["whole"] == h["partitions"], "a peer is back", 60)
    if node.log().count("level=error") > errors:
        r.wrong(f"17: {node.name} has errors: {[x for x in node.log().splitlines() if 'level=error' in x][-1]}")
    r.goes_on("descriptors are free again")
    whole(r)


@proven_fault("17", "500 clients at a node with 256 descriptors", prepare=few_descriptors, timeout=5)
def no_descriptors(r) -> None:
    r.load.refusals.append("ERR max number of clients")
    flood(r, ("resp", "kafka", "amqp"))
    flood(r, ("resp", "http", "cluster"))


# ---- 31: memory ----

LIMIT = 160 << 20


def fill_memory(r, value: bytes) -> int:
    """Keys are set until ten in a row are refused; how many there are."""
    taken = refused = 0
    with redis(r) as c:
        while refused < 10:
            outcome, reply = c.call(f"fill{taken}", "SET", f"fill{taken}", value)
            taken += outcome == OK
            refused = refused + 1 if str(reply).startswith("OOM ") else 0
            assert taken * len(value) < 2 * LIMIT, "twice the limit is taken"
    return taken


@proven_fault("31", "the keys fill the memory of all nodes", config={"node.memory_limit": LIMIT}, timeout=3)
def no_memory(r) -> None:
    r.load.refusals.append("OOM ")
    value = r.rng.randbytes(100_000)
    taken = fill_memory(r, value)
    r.struck(lambda: taken * len(value) > LIMIT / 4, f"writes hear OOM after {taken * len(value) >> 20} MiB", 0)
    t = time.monotonic()
    for protocol in {"kafka", "amqp"} & {part.protocol for part in r.load.parts}:
        r.expect(lambda p=protocol: any(o.protocol == p for o in written(r, t, INFINITE)), f"{protocol} writes on")
    node = r.leader()
    restart(r, node)
    r.expect(lambda: row_of(node, node)["leads"] and anonymous_bytes(node) > taken * len(value), "it has its keys", 90)
    for n in r.others():
        r.mark(f"{n.name} holds {anonymous_bytes(n) >> 20} of {LIMIT >> 20} MiB")
        if anonymous_bytes(n) > LIMIT:
            r.wrong(f"31: {n.name} is above its limit")
    with redis(r) as c:
        for key in (f"fill{i}" for i in range(taken)):
            if r.expect(lambda k=key: (got := c.call(k, "GET", k))[0] == OK and got, "reads go on")[1] != value:
                r.wrong(f"C1 {key} is lost")
            r.expect(lambda k=key: c.call(k, "DEL", k)[0] == OK, "deletes go on")
    r.goes_on("memory is free again", limit=15)
