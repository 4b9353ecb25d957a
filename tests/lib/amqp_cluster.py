"""Clusters of real nodes with AMQP clients at any of them: what the tests of queues that other nodes lead share."""

import contextlib
import select
import struct
import time

from local_cluster import partition_of_queue
from node import PATIENCE, UNREACHABLE, eventually
from rig import fault_cluster
from waiting import CtlError
from wire import Amqp, shortstr


def healthy(cluster):
    return all(n.ctl("cluster", "health").get("healthy") for n in cluster.living())


def formed(loopback=True, spare=0, **config):
    cluster = fault_cluster(
        3, loopback=loopback, spare=spare, config={k.replace("_", ".", 1): v for k, v in config.items()}
    )
    with contextlib.ExitStack() as if_it_fails:
        if_it_fails.enter_context(cluster).start()
        eventually(lambda: healthy(cluster), retry=UNREACHABLE)
        cluster.add_user()
        if_it_fails.pop_all()
    return cluster


def node_id(cluster, node):
    return next(x["node"] for x in cluster.living()[0].ctl("cluster", "nodes") if x["name"] == node.name)


def queue_led_by(cluster, node, prefix="q"):
    leader = node_id(cluster, node)
    led = {x["partition"] for x in node.ctl("cluster", "partitions") if x["leader"] == leader}
    return next(q for q in ("%s%d" % (prefix, i) for i in range(10000)) if partition_of_queue(q) in led)


def amqp(node):
    return Amqp(node.ports["amqp"], host=node.host, timeout=20 * PATIENCE, user="rig", password="rig")


def roles(cluster):
    """A queue, its leader, and the two others."""
    leader = cluster.nodes[1]
    others = [n for n in cluster.living() if n is not leader]
    return queue_led_by(cluster, leader), leader, others


def confirmed_to(c, last):
    """Reads confirms until every publish up to `last` is answered; returns the refused ones since the last call."""
    refused = []
    done = getattr(c, "answered", 0)
    while done < last:
        while not c.confirms:
            c.step()
        ok, tag, multiple = c.confirms.pop(0)
        if not ok:
            refused += list(range(done + 1, tag + 1)) if multiple else [tag]
        done = max(done, tag)
    c.answered = done
    return refused


def publish_bytes(queue, body, frame=131000):
    """One persistent message in frames of at most so much."""
    parts = [body[i : i + frame] for i in range(0, len(body), frame)]
    f = Amqp.frame
    return (
        f(None, 1, 1, struct.pack(">HHH", 60, 40, 0) + shortstr("") + shortstr(queue) + b"\0")
        + f(None, 2, 1, struct.pack(">HHQHB", 60, 0, len(body), 0x1000, 2))
        + b"".join(f(None, 3, 1, x) for x in parts)
    )


def idle(c, seconds):
    """True when nothing comes."""
    return not c.buffer and not c.deliveries and not select.select([c.sock], [], [], seconds)[0]


def move_leader(cluster, queue, to):
    """Has the leadership of the queue's partition handed over, and waits until everybody was told."""
    if cluster.leader_of_queue(queue) is to:
        return
    partition = str(partition_of_queue(queue))

    def moved():
        if cluster.leader_of_queue(queue) is to:
            return True
        try:
            cluster.living()[0].ctl("cluster", "transfer-leader", partition, str(node_id(cluster, to)))
        except CtlError as error:
            # The command waits 5 s, however much slower an instrumented build copies in-memory queues.
            if PATIENCE <= 1 or "did not hand over within" not in str(error):
                raise
        time.sleep(0.1)
        return False

    eventually(moved)
