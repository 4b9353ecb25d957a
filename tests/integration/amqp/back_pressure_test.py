"""AMQP short of memory or disk: publishers are blocked and lose nothing, backlogs are paged, logs are compacted."""

import contextlib
import functools
import json
import os
import site
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import amqp, confirmed_to, formed, healthy, idle, move_leader, publish_bytes, queue_led_by, roles
from amqp_methods import bind, count, into, table
from local_cluster import SCALED_CONFIG, Cluster
from management import Api
from node import PATIENCE, UNREACHABLE, Node, eventually
from rig import fault_cluster
from runner import KEEPS_FREED_MEMORY, Skip, run_tests, skip_if_sanitized, test
from wire import Amqp, AmqpClosed, Notified, Resp, shortstr

MIB = 1 << 20


def numbered(n: int, size: int) -> list[bytes]:
    return [b"%08d" % i * (size // 8) for i in range(n)]


def send(c: Amqp, queue: str, bodies: list[bytes]) -> None:
    for body in bodies:
        c.send(publish_bytes(queue, body))


def expect_exactly(c: Amqp, queue: str, bodies: list[bytes]) -> None:
    tag = c.consume(queue, no_ack=True)
    for i, body in enumerate(bodies):
        assert c.delivery()[2] == body, (queue, i)
    c.cancel(tag)
    assert not c.deliveries and count(c, queue) == 0


def allocated(data: str, pattern: str) -> int:
    total = 0
    for path in Path(data).glob(pattern):
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_blocks * 512
    return total


def notified(node: Any, **more: int) -> Notified:
    return Notified(node.ports["amqp"], host=node.host, timeout=30 * PATIENCE, user="rig", password="rig", **more)


@contextlib.contextmanager
def full_disks(cluster: Cluster) -> Iterator[None]:
    """Less than the reserve stays, and enough for followers."""
    files = [Path(node.root, "others") for node in cluster.living()]
    for path in files:
        space = os.statvfs(path.parent)
        with path.open("wb") as f:
            os.posix_fallocate(f.fileno(), 0, space.f_bavail * space.f_frsize - 60 * MIB)
    yield
    for path in files:
        path.unlink()


def publish_until_blocked(c: Notified, queue: str) -> list[bytes]:
    """Messages are in flight when the alarm starts."""
    bodies: list[bytes] = []
    while True:
        bodies.append(b"%d" % len(bodies))
        c.publish(queue, bodies[-1])
        if not idle(c, 0.005):
            assert c.expect(10, 60) == shortstr("low on disk")
            c.publish(queue, b"last")
            return [*bodies, b"last"]


def check_disk_alarm(cluster: Cluster) -> None:
    gateway, leader = cluster.living()[0], cluster.living()[-1]
    names = ["plain", "transient", "stream", "tx", "old"]
    plain, transient, stream, tx, old = (q if gateway is leader else queue_led_by(cluster, leader, q) for q in names)
    other, in_tx = amqp(gateway), notified(gateway)
    for q in plain, transient, stream, tx, old:
        other.declare(q, durable=q != transient, arguments=table(x_queue_type="stream") if q == stream else b"")
    send(other, old, numbered(3, 8))
    eventually(lambda: count(other, old) == 3)
    in_tx.method(1, 90, 10)
    send(in_tx, tx, numbered(5, 8))
    in_tx.expect(90, 11)
    in_tx.sync()
    publishers = {q: notified(gateway) for q in (plain, transient, stream)}
    with ThreadPoolExecutor(3) as pool, full_disks(cluster):
        sent = dict(zip(publishers, pool.map(publish_until_blocked, publishers.values(), publishers), strict=True))
        # The first node that notices hands over its partitions, which lifts the alarm until the others notice.
        eventually(lambda: all("disk nearly full" in node.log() for node in cluster.living()))
        time.sleep(0 if gateway is leader else 1)  # two alarm broadcasts
        in_tx.method(1, 90, 20)
        silent = notified(gateway, heartbeat=1)
        silent.send(silent.frame(1, 1, struct.pack(">HHB", 85, 10, 1)) + silent.publish_bytes(old, b"late"))
        silent.expect(10, 60)
        other.ack(other.get(old)[0])
        assert other.purge(old) == 2
        time.sleep(3.5)  # heartbeats are missed
        assert count(other, old) == 0
        assert gateway is not leader or count(other, plain) < len(sent[plain])
    while not silent.confirms:  # heartbeats count again once it is unblocked
        silent.send(silent.frame(8, 0, b""))
        if not idle(silent, 0.2):
            if not silent.buffer:
                silent.fill()
            if silent.buffer[0] == 8:
                silent.read_frame()
            else:
                silent.step()
    assert not confirmed_to(silent, 1)
    in_tx.expect(90, 21)
    for c in publishers.values():
        c.expect(10, 61)
        c.sync()
    for q, bodies in (plain, sent[plain]), (transient, sent[transient]), (tx, numbered(5, 8)), (old, [b"late"]):
        expect_exactly(other, q, bodies)
    eventually(lambda: count(other, stream) == len(sent[stream]))


@test("slow")
def a_disk_alarm_blocks_publishers_and_drops_nothing() -> None:
    if "GOMSG_IN_NAMESPACE" not in os.environ:
        unshare = ["unshare", "-m" if os.getuid() == 0 else "-rm"]
        if subprocess.run([*unshare, "true"], capture_output=True, check=False).returncode != 0:
            raise Skip("no mount namespace is available")
        again = [*unshare, sys.executable, __file__, a_disk_alarm_blocks_publishers_and_drops_nothing.__name__]
        subprocess.run(again, env=dict(os.environ, GOMSG_IN_NAMESPACE="1"), check=True)
        return
    for size in 1, 3:
        with fault_cluster(size, loopback=True, independent=size == 1, config={"log.disk_reserve": "64MiB"}) as cluster:
            for node in cluster.nodes.values():
                subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200m", "tmpfs", node.root], check=True)
                cluster.owned.callback(subprocess.run, ["umount", "-l", node.root], check=True)
            cluster.start()
            cluster.nodes[1].wait_ready()
            if size > 1:
                eventually(functools.partial(healthy, cluster), retry=UNREACHABLE)
            cluster.add_user()
            check_disk_alarm(cluster)


@test
def a_write_that_finds_the_disk_full_is_repeated_for_its_queue_alone() -> None:
    for size, kind in (8, "classic"), (2 * MIB, "classic"), (8, "stream"):
        with Node("--cluster.total_partitions=1").start(env={"GOMSG_FAILPOINT": "append:2:enospc"}) as node:
            c, bodies = Amqp(node.ports["amqp"]), numbered(3, size)
            for q in "abc":
                c.declare(q, arguments=table(x_queue_type=kind))
                bind(c, q, "amq.fanout")
            method = c.frame(1, 1, struct.pack(">HHH", 60, 40, 0) + shortstr("amq.fanout") + b"\0\0")
            c.confirm_select()
            c.send(b"".join(method + publish_bytes("", body).split(b"\xce", 1)[1] for body in bodies))
            assert not confirmed_to(c, 3) and "no space left for the log" in node.log()
            for q in "abc":
                assert count(c, q) == 3
                if kind == "classic":
                    expect_exactly(c, q, bodies)


@test
def a_memory_alarm_blocks_publishers_and_drops_nothing() -> None:
    with Node().start() as node:
        other, control = Amqp(node.ports["amqp"]), Resp(node.control)
        sent = {"short": numbered(200, 8), "long": numbered(1, 70_000), "tx": numbered(5, 8), "gone": [b"m"]}
        publishers = {q: Notified(node.ports["amqp"]) for q in sent}
        for q in sent:
            other.declare(q, durable=False)
        publishers["tx"].method(1, 90, 10)
        publishers["tx"].expect(90, 11)
        control.call("GOMSG", "config", "set", "node.memory_limit", "1MiB")
        for q, c in publishers.items():
            c.send(b"".join(publish_bytes(q, body, frame=40_000) for body in sent[q]))
            if q == "tx":
                c.method(1, 90, 20)
            assert c.expect(10, 60) == shortstr("low on memory") and count(other, q) == 0
        publishers["gone"].sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        publishers.pop("gone").close()
        eventually(lambda: count(other, "gone") == 1)
        control.call("GOMSG", "config", "set", "node.memory_limit", "0")
        publishers["tx"].expect(90, 21)
        for q, c in publishers.items():
            c.sync()
            expect_exactly(other, q, sent[q])


@test
def a_large_message_waits_out_a_memory_alarm() -> None:
    with Node().start() as node, ThreadPoolExecutor(1) as pool:
        c, control, bodies = Notified(node.ports["amqp"]), Resp(node.control), numbered(1, 3 * MIB)
        c.declare("q")
        control.call("GOMSG", "config", "set", "node.memory_limit", "1MiB")
        sending = pool.submit(send, c, "q", bodies)
        assert c.expect(10, 60) == shortstr("low on memory")
        control.call("GOMSG", "config", "set", "node.memory_limit", "0")
        sending.result()
        expect_exactly(c, "q", bodies)


def publish_together(node: Node, bodies: list[bytes], transaction: bool) -> list[bool]:
    """Whether each of 16 publishers succeeded. They send in step, so that all bodies are unfinished at once."""
    data = b"".join(publish_bytes("q", body) for body in bodies)

    def publish(c: Amqp) -> bool:
        try:
            if transaction:
                c.method(1, 90, 10)
                c.expect(90, 11)
            for at in range(0, len(data), MIB):
                c.send(data[at : at + MIB])
                time.sleep(0.01)
            if transaction:
                c.method(1, 90, 20)
                c.expect(90, 21)
            c.sync()
        except (AmqpClosed, ConnectionError):
            return False
        finally:
            c.close()
        return True

    with ThreadPoolExecutor(16) as pool:
        return list(pool.map(publish, [Amqp(node.ports["amqp"], timeout=60 * PATIENCE) for _ in range(16)]))


@test("slow")
def publishers_that_together_exceed_the_memory_do_not_deadlock() -> None:
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with Node("--node.memory_limit=96MiB").start() as node:
        c, stalled = Amqp(node.ports["amqp"]), Amqp(node.ports["amqp"])
        c.declare("q", durable=False)
        stalled.send(publish_bytes("q", bytes(30 * MIB))[:1000])
        assert all(publish_together(node, numbered(1, 10 * MIB), transaction=False)) and c.purge("q") == 16
        committed = sum(publish_together(node, numbered(20, MIB // 2), transaction=True))
        assert committed > 0 and count(c, "q") == 20 * committed


@test("slow")
def a_backlog_larger_than_memory_is_paged_and_handed_over() -> None:
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with formed(amqp_non_durable_queues="memory", node_memory_limit="96MiB") as cluster:
        q, leader, (gateway, successor) = roles(cluster)
        c, bodies = amqp(gateway), numbered(2000, 60_000)
        c.declare(q, durable=False)
        send(c, q, bodies)
        eventually(lambda: count(c, q) == len(bodies))
        assert allocated(leader.data, "paging/*") > 96 * MIB
        move_leader(cluster, q, successor)
        expect_exactly(c, q, bodies)
        eventually(lambda: not any(allocated(node.data, "paging/*") for node in cluster.living()))


@test
def long_messages_of_equal_size_come_back_from_a_page_file() -> None:
    with Node("--amqp.memory_budget=2MiB").start() as node:
        c, bodies = Amqp(node.ports["amqp"]), numbered(4, 2 * MIB)
        c.declare("q", durable=False)
        send(c, "q", bodies)
        eventually(lambda: allocated(node.data, "paging/*") >= 8 * MIB)
        expect_exactly(c, "q", bodies)


@test("slow")
def a_disk_budget_blocks_its_own_publishers_until_there_is_room() -> None:
    with formed(amqp_disk_budget="4MiB") as cluster:
        node = cluster.nodes[1]
        c, streaming = amqp(node), notified(node)
        c.declare("stream", arguments=table(x_queue_type="stream"))
        streaming.confirm_select()
        streaming.publish("stream", b"first")
        assert not confirmed_to(streaming, 1)
        for member in cluster.living():
            member.ctl("config", "set", "kafka.disk_budget", "1")
        streaming.expect(10, 60)
        streaming.publish("stream", b"second")
        for q in "abcdef":  # what the emptied ones keep exceeds the budget
            c.declare(q)
            send(c, q, numbered(9, 100_000))
            expect_exactly(c, q, numbered(9, 100_000))
        assert count(c, "stream") == 1
        for member in cluster.living():
            member.ctl("config", "set", "kafka.disk_budget", "0")
        assert not confirmed_to(streaming, 2) and count(c, "stream") == 2


@test("slow", "faults")
def held_messages_keep_no_segments_on_any_replica() -> None:
    """The backlog is acknowledged at the end, by a few bytes. One follower copies the compacted log."""
    with formed(cluster_replica_lag_max=SCALED_CONFIG["cluster.replica_lag_max"]) as cluster:
        q, leader, (follower, late) = roles(cluster)
        c, held = amqp(leader), numbered(5, 8)
        c.declare(q)
        c.confirm_select()
        for i, body in enumerate(held):
            send(c, q, [body] + [bytes(128 << 10)] * 70)
            assert not confirmed_to(c, 71 * (i + 1))
            if i == 0:
                late.stop()
        c.consume(q)
        for tag, _, body in [c.delivery() for _ in range(71 * len(held))]:
            if body not in held:
                c.ack(tag)

        def is_small(node: Any) -> bool:
            return allocated(node.data, "p-*/queue/*/*") < 8 * MIB

        eventually(lambda: is_small(leader) and is_small(follower), 60)
        late.start()
        eventually(lambda: is_small(late) and healthy(cluster), 60, retry=UNREACHABLE)
        c.close()
        move_leader(cluster, q, late)
        eventually(lambda: count(amqp(late), q) == len(held), retry=UNREACHABLE)
        expect_exactly(amqp(late), q, held)


@test("slow")
def short_idle_logs_are_compacted_on_every_replica() -> None:
    with formed() as cluster:
        c, queues = amqp(cluster.nodes[1]), "abcdef"
        for q in queues:
            c.declare(q)
            send(c, q, [b"held", *numbered(10, 100_000)])
            c.consume(q)
            for tag, _, _ in [c.delivery() for _ in range(11)][1:]:
                c.ack(tag)
        eventually(lambda: all(0 < allocated(n.data, "p-*/queue/*/*") < 900_000 for n in cluster.living()), 60)
        c.close()
        for q in queues:
            expect_exactly(amqp(cluster.nodes[2]), q, [b"held"])


@test
def dead_letters_for_a_full_target_are_dropped_or_wait_visibly() -> None:
    with Node().start() as node:
        c, control = Amqp(node.ports["amqp"]), Resp(node.control)
        api = Api(node.ports["http"], "guest", "guest")
        c.declare("full", arguments=table(x_max_length=1, x_overflow="reject-publish"))

        def overflow(q: str, target: str, **arguments: str) -> None:
            c.declare(q, arguments=into(target, x_max_length=0, **arguments))
            send(c, q, numbered(200, 8))
            c.sync()

        def pending(q: str) -> int:
            return int(next(r for r in json.loads(control.call("GOMSG", "queues")) if r["name"] == q)["dead_letters"])

        def purged(q: str) -> bool:
            return bool(c.purge(q) == 0 and pending(q) == 0)

        control.call("GOMSG", "config", "set", "amqp.dead_letter_overflow", "drop")
        overflow("dropped", "full")
        eventually(lambda: node.metric("gomsg_amqp_letters_dropped_total") == 199 and pending("dropped") == 0)
        overflow("safe", "full", x_dead_letter_strategy="at-least-once")
        overflow("unroutable", "missing", x_dead_letter_strategy="at-least-once")
        control.call("GOMSG", "config", "set", "amqp.dead_letter_overflow", "wait")
        overflow("released", "full")
        eventually(lambda: node.metric("gomsg_amqp_letters_pending") == 600)
        for q in "safe", "unroutable", "released":
            assert pending(q) == api.get("/queues/%2F/" + q)["messages_dlx"] == 200
            eventually(functools.partial(purged, q))
        assert node.metric("gomsg_amqp_letters_dropped_total") == 199
        node.kill()
        control = Resp(node.start().control)
        assert pending("safe") == pending("unroutable") == 0


@test
def by_default_dead_letters_wait_for_a_full_target() -> None:
    with Node() as node:
        c, control = Amqp(node.start().ports["amqp"]), Resp(node.control)
        c.declare("target", arguments=table(x_max_length=1, x_overflow="reject-publish"))
        c.declare("source", arguments=into("target", x_max_length=0))
        send(c, "source", numbered(3, 8))
        eventually(lambda: node.metric("gomsg_amqp_letters_retries_total") > 3)
        assert node.metric("gomsg_amqp_letters_dropped_total") == 0
        control.call("GOMSG", "config", "set", "amqp.dead_letter_overflow", "drop")
        eventually(lambda: node.metric("gomsg_amqp_letters_dropped_total") == 2)


if __name__ == "__main__":
    run_tests()
