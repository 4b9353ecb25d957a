"""A large body that goes to many queues is stored and sent once per node, and lives as long as its references."""

import contextlib
import itertools
import os
import random
import site
import struct
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
import backups
from amqp_cluster import amqp, confirmed_to, formed, healthy, move_leader, publish_bytes, queue_led_by
from amqp_methods import bind, count, delete_queue, into, table
from backup_load import USER, drain
from linked_clusters import regions
from node import UNREACHABLE, Node, eventually
from peak_memory import MIB, PeakMemory
from runner import KEEPS_FREED_MEMORY, run_tests, skip_if_sanitized, test
from server_checks import CORRUPTION_ERRORS, expect_errors
from wire import AmqpClosed, longstr, shortstr

SIZE = 300_000
FRAME = 131_000
QUEUES = [f"q{i}" for i in range(8)]
DURABLE, NO_WAIT = 2, 16
ERASING = ("--log.erase_interval=1s",)


@contextlib.contextmanager
def standalone(*options):
    with Node(*backups.SMALL, *options).start() as node:
        node.ctl("user", "add", USER, USER, "administrator")
        node.host = "127.0.0.1"
        yield node


def subscribe(c, queues=QUEUES, **options):
    for queue in queues:
        c.declare(queue, **options)
        bind(c, queue, "amq.fanout")
    return c


def send(c, body, headers=b""):
    if not hasattr(c, "sent"):
        c.confirm_select()
        c.sent = 0
    c.sent += 1
    c.method(1, 60, 40, b"\0\0" + shortstr("amq.fanout") + shortstr("") + b"\0")
    c.send(c.frame(2, 1, struct.pack(">HHQH", 60, 0, len(body), 0x3000) + longstr(headers) + b"\2"))
    c.send(b"".join(c.frame(3, 1, body[at : at + FRAME]) for at in range(0, len(body), FRAME)))


def broadcast(c, *sizes):
    bodies = [random.randbytes(size) for size in sizes]
    for body in bodies:
        send(c, body)
    assert not confirmed_to(c, c.sent)
    return bodies


def body_files(node):
    return sorted(path for path in Path(node.data).glob("bodies/*") if path.suffix != ".part")


def segment_bytes(node):
    return sum(len(path.read_bytes().rstrip(b"\0")) for path in Path(node.data).glob("p-*/queue/*/*.log"))


def check_queues(c, bodies, queues=QUEUES):
    for queue in queues:
        got = drain(c, queue)
        assert got == bodies, (queue, [len(body) for body in got])


def flip_bit(path):
    expect_errors(*CORRUPTION_ERRORS)
    with path.open("r+b") as file:
        first = file.read(1)
        file.seek(0)
        file.write(bytes([first[0] ^ 1]))


@test("default-acks")
def every_kind_of_queue_delivers_the_one_copy_in_order():
    with standalone() as node:
        c = subscribe(amqp(node))
        subscribe(c, ["exclusive"], exclusive=True)
        subscribe(c, ["transient"], durable=False)
        subscribe(c, ["priorities"], arguments=table(x_max_priority=3))
        subscribe(c, ["quorum"], arguments=table(x_queue_type="quorum"))
        subscribe(c, ["bounded"], arguments=table(x_max_length_bytes=2 * MIB + 50))
        bodies = broadcast(c, SIZE, 10, SIZE, 2 * MIB, 10)
        assert len(body_files(node)) == node.metric("gomsg_shared_bodies_total") == 3
        assert segment_bytes(node) < SIZE / 10
        check_queues(c, bodies, ["exclusive", "transient", "priorities", "quorum"])
        check_queues(c, bodies[3:], ["bounded"])
        assert [c.get("q0", no_ack=True)[3] for _ in bodies] == bodies
        node.kill()
        check_queues(amqp(node.start()), bodies, QUEUES[1:])


@test
def a_stream_queue_gets_a_copy_of_its_own():
    with standalone() as node:
        c = subscribe(amqp(node))
        subscribe(c, ["stream"], arguments=table(x_queue_type="stream"))
        bodies = broadcast(c, 10, SIZE, 10)
        c.qos(10)
        c.method(1, 60, 20, b"\0\0" + shortstr("stream") + b"\0\0" + longstr(table(x_stream_offset="first")))
        assert [c.delivery()[2] for _ in bodies] == bodies


@test("slow")
def a_body_is_erased_with_its_last_reference_also_after_a_restart():
    with standalone(*ERASING) as node:
        c = subscribe(amqp(node))
        subscribe(c, ["exclusive"], exclusive=True)
        first, second, third = broadcast(c, SIZE, SIZE + 1, SIZE + 2)
        check_queues(c, [first, second, third], QUEUES[2:])
        assert c.get("q0", no_ack=True)[3] == c.get("q1", no_ack=True)[3] == first
        assert c.get("q1", no_ack=True)[3] == second
        delete_queue(c, "exclusive")
        eventually(lambda: [path.read_bytes() for path in body_files(node)] == [second, third])
        c = amqp(node.restart())
        assert c.get("q0", no_ack=True)[3] == second
        eventually(lambda: [path.read_bytes() for path in body_files(node)] == [third])
        delete_queue(c, "q0")
        check_queues(c, [third], ["q1"])
        eventually(lambda: not body_files(node))


@test("slow")
def consumed_bodies_free_the_disk_without_erasure():
    with standalone("--log.erase_interval=0") as node:
        c, consumer = subscribe(amqp(node), QUEUES[:3]), amqp(node)
        (held,) = broadcast(c, MIB)
        for queue in QUEUES[:3]:
            consumer.get(queue)
        for _ in range(50):
            check_queues(c, broadcast(c, 4 * MIB), QUEUES[:3])
        eventually(lambda: len(body_files(node)) <= 12, 30)
        consumer.close()
        eventually(lambda: all(count(c, queue) == 1 for queue in QUEUES[:3]))
        check_queues(c, [held], QUEUES[:3])


@test("slow")
def an_unacknowledged_message_of_an_in_memory_queue_retains_few_later_bodies():
    with standalone() as node:
        c = subscribe(amqp(node), QUEUES[:2], exclusive=True)
        held = broadcast(c, SIZE)
        tag = c.get("q0")[0]
        check_queues(c, held, ["q1"])
        for _ in range(40):
            check_queues(c, broadcast(c, MIB), QUEUES[:2])
        eventually(lambda: len(body_files(node)) < 15)
        c.nack(tag)
        c.sync()
        check_queues(c, held, ["q0"])


@test
def dead_letters_keep_their_bodies():
    with standalone() as node:
        c = subscribe(amqp(node))
        c.declare("dead")
        subscribe(c, ["expiring"], arguments=into("dead", x_message_ttl=1))
        subscribe(c, ["full"], arguments=into("dead", x_max_length=0, x_overflow="reject-publish-dlx"))
        subscribe(c, ["rejecting"], arguments=into("dead"))
        body = random.randbytes(SIZE)
        send(c, body)
        assert confirmed_to(c, 1) == [1]  # by the full queue
        c.nack(c.get("rejecting")[0], requeue=False)
        eventually(lambda: count(c, "dead") == 3)
        check_queues(c, [body] * 3, ["dead"])


@test
def a_corrupt_body_is_not_delivered():
    with standalone() as node:
        c = subscribe(amqp(node))
        broadcast(c, SIZE)
        flip_bit(body_files(node)[0])
        try:
            raise AssertionError(c.get("q0"))
        except AmqpClosed as error:
            assert "corrupt" in error.text, error


@test(cases={"a_read_names_a_missing_body": ([SIZE], True), "a_start_names_a_missing_body": ([SIZE] * 2, False)})
def a_body_that_is_missing_at_startup_is_named_and_can_be_restored(sizes, reads):
    with standalone() as node:
        bodies = broadcast(subscribe(amqp(node)), *sizes)
        node.stop()
        expect_errors(*CORRUPTION_ERRORS)
        path = body_files(node)[0]
        path.unlink()
        node.start()
        if reads:
            with contextlib.suppress(AmqpClosed):
                amqp(node).get("q0")
        eventually(lambda: path.name in node.last_run())
        node.stop()
        path.write_bytes(bodies[0])
        check_queues(amqp(node.start()), bodies)


@test
def a_corrupt_batch_header_does_not_make_its_body_unused():
    with standalone() as node:
        broadcast(subscribe(amqp(node), QUEUES[:2]), SIZE, 10, SIZE)
        node.stop()
        expect_errors(*CORRUPTION_ERRORS)
        attributes, body_refs = 21, 0x20
        for path in Path(node.data).glob("p-*/queue/*/*.log"):
            data = bytearray(path.read_bytes())
            data[attributes] &= ~body_refs
            path.write_bytes(data)
        node.start()
        eventually(lambda: "unused message bodies stay on disk" in node.last_run())
        assert len(body_files(node)) == 2


@test
def a_body_that_is_corrupted_after_its_verification_is_not_delivered():
    with standalone() as node:
        c = subscribe(amqp(node))
        bodies = broadcast(c, SIZE)
        assert [c.get("q0")[3]] == bodies
        flip_bit(body_files(node)[0])
        try:
            assert [c.get("q1")[3]] == bodies
        except AmqpClosed as error:  # the copy in memory has expired
            assert "corrupt" in error.text, error


@test("faults", "default-acks")
def a_body_reaches_each_node_once_and_survives_its_gateway():
    with formed() as cluster:
        gateway, *others = cluster.members
        queues = [queue_led_by(cluster, node, prefix) for node in cluster.members for prefix in "abcd"]
        bodies = broadcast(subscribe(amqp(gateway), queues), SIZE, 10, 3 * MIB, SIZE)
        eventually(lambda: all(len(body_files(node)) == 3 for node in others))
        sent = sum(node.metric("gomsg_shared_body_sent_bytes_total") for node in cluster.members)
        shared = 2 * SIZE + 3 * MIB
        assert 2 * shared <= sent < 6 * shared, sent  # a transfer that stalls is repeated from another node
        assert all(segment_bytes(node) < SIZE / 10 for node in cluster.members)
        gateway.kill()
        check_queues(amqp(others[0]), bodies, queues)


@test("slow", "faults", "default-acks")
def a_new_replica_copies_the_bodies():
    with formed(spare=1, cluster_replace_after="2s") as cluster:
        old = cluster.members
        c = subscribe(amqp(old[0]))
        bodies = broadcast(c, *[40_000] * 300, 5 * MIB)
        check_queues(c, bodies, ["q0"])
        new = cluster.add("n4").start()
        eventually(lambda: len(old[0].ctl("cluster", "nodes")) == 4 and healthy(cluster), retry=UNREACHABLE)
        old[0].ctl("cluster", "drain", old[0].name, "--replicas", timeout=90)
        eventually(lambda: len(body_files(new)) == len(bodies) and not body_files(old[0]), 60)
        move_leader(cluster, "q1", new)
        check_queues(amqp(new), bodies, QUEUES[1:3])


@test("slow", "faults", "default-acks")
def a_corrupt_body_is_replaced_from_another_replica():
    with formed() as cluster:
        node = cluster.members[0]
        queues = [queue_led_by(cluster, node, prefix) for prefix in "ab"]
        (body,) = broadcast(subscribe(amqp(node), queues), SIZE)
        eventually(lambda: all(body_files(member) for member in cluster.members))
        flip_bit(body_files(node)[0])
        node.ctl("config", "set", "log.scrub_interval", "1s")
        eventually(lambda: [path.read_bytes() for path in body_files(node)] == [body], 60)
        eventually(lambda: healthy(cluster), 60)
        move_leader(cluster, queues[0], node)
        check_queues(amqp(node), [body], queues)


@test("slow")
def a_handover_carries_the_bodies_of_in_memory_queues():
    with formed(amqp_non_durable_queues="memory") as cluster:
        leader, successor, _ = cluster.members
        queues = [queue_led_by(cluster, leader, prefix) for prefix in "abc"]
        bodies = broadcast(subscribe(amqp(leader), queues, durable=False), SIZE, 10, 3 * MIB)
        assert not body_files(successor)
        for queue in queues:
            move_leader(cluster, queue, successor)
        assert len(body_files(successor)) == 2
        check_queues(amqp(successor), bodies, queues)
        eventually(lambda: not body_files(leader) and not body_files(successor))


@test("slow")
def a_backup_has_each_body_once():
    with formed() as cluster:
        node, folder = cluster.members[0], Path(cluster.members[0].root, "backup")
        bodies = broadcast(subscribe(amqp(node)), SIZE, 10, 2 * MIB)
        login = "-s", f"{node.host}:{node.ports['resp']}", "-u", USER
        backups.ctl(*login, "backup", folder)
        pieces = list(folder.glob("pieces/b-*"))
        assert sorted(path.stat().st_size for path in pieces) == [SIZE, 2 * MIB]
        backups.ctl("backup", "verify", folder)
        backups.ctl(*login, "queue", "restore", folder, "q0", "--as", "copy")
        check_queues(amqp(node), bodies, ["copy"])
        with Node() as restored:
            backups.ctl("restore", folder, restored.data)
            restored.host = "127.0.0.1"
            check_queues(amqp(restored.start()), bodies)
        flip_bit(pieces[0])
        assert "a message body" in backups.ctl("backup", "verify", folder, code=1)


@test
def a_backup_fails_without_a_body():
    with standalone() as node:
        broadcast(subscribe(amqp(node)), SIZE)
        expect_errors(*CORRUPTION_ERRORS)
        os.unlink(body_files(node)[0])
        assert "a message body" in backups.back_up(node, Path(node.root, "backup"), code=1)


@test
def a_torn_body_without_records_is_no_corruption():
    """A power failure leaves such files."""
    with standalone() as node:
        bodies = broadcast(subscribe(amqp(node)), SIZE)
        node.stop()
        Path(node.data, "bodies", f"{1:016x}-{SIZE:08x}-{1:08x}").write_bytes(bytes(SIZE))
        assert "message body" not in backups.back_up(node.start(), Path(node.root, "backup"))
        eventually(lambda: len(body_files(node)) == 1)
        assert "missing or corrupt" not in node.log()
        check_queues(amqp(node), bodies)


@test("slow")
def a_standby_copies_each_body_once():
    with regions(3, 2) as (source, standby):
        c = subscribe(amqp(source.members[0]))
        bodies = broadcast(c, SIZE, 3 * MIB)
        standby.link("create", source.address)
        standby.catch_up()
        bodies += broadcast(c, 10, *[40_000] * 20)
        assert standby.link("switchover")["lossless"]
        eventually(lambda: all(len(body_files(node)) == 22 for node in standby.members))
        check_queues(amqp(standby.members[0]), bodies)


@test("slow")
def a_gateway_that_cannot_read_a_body_gets_it_from_the_leader():
    with formed() as cluster:
        leader, gateway, _ = cluster.members
        queues = [queue_led_by(cluster, leader, prefix) for prefix in "ab"]
        bodies = broadcast(subscribe(amqp(leader), queues), SIZE, 10, SIZE + 1, SIZE + 2)
        eventually(lambda: len(body_files(gateway)) == 3)
        flip_bit(body_files(gateway)[1])
        check_queues(amqp(gateway), bodies, queues)


def publish_body(c, _):
    return broadcast(c, 900_000)


def publish_headers(c, _):
    send(c, b"body", table(padding=b"x" * 120_000))
    assert not confirmed_to(c, 1)
    return [b"body"]


def publish_to_consumers(c, queues):
    for queue in queues[:-1]:
        c.consume(queue)
    bodies = broadcast(c, 900_000)
    for _ in queues[:-1]:
        assert [c.delivery()[2]] == bodies
    return bodies


def dead_letter(c, queues):
    c.declare("source", arguments=table(x_dead_letter_exchange="amq.fanout", x_message_ttl=1))
    body = random.randbytes(900_000)
    c.send(publish_bytes("source", body))
    for queue in queues:
        eventually(lambda queue=queue: count(c, queue) == 1)
    return [body]


BROADCASTS = {
    "body": (publish_body, 200),
    "headers": (publish_headers, 1000),
    "consumers": (publish_to_consumers, 200),
    "dead_letter": (dead_letter, 150),
}


@test("slow", cases=BROADCASTS)
def a_broadcast_stays_within_the_memory_limit(publish, queue_count):
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    limit = 96 * MIB
    with formed(node_memory_limit=limit) as cluster, contextlib.ExitStack() as stack:
        clients = [amqp(cluster.members[0]) for _ in range(50)]  # their declarations share fsyncs
        queues = [f"device-{i}" for i in range(queue_count)]
        for c, queue in zip(itertools.cycle(clients), queues, strict=False):
            c.method(1, 50, 10, b"\0\0" + shortstr(queue) + bytes([DURABLE | NO_WAIT]) + longstr(b""))
            c.method(1, 50, 20, b"\0\0" + shortstr(queue) + shortstr("amq.fanout") + b"\0\1" + longstr(b""))
        for c in clients:
            c.sync()
        meters = [stack.enter_context(PeakMemory(node)) for node in cluster.members]
        bodies = publish(c, queues)
        peaks = [meter.take() for meter in meters]
        assert max(peaks) < limit, [peak // MIB for peak in peaks]
        check_queues(c, bodies, queues[-1:])


if __name__ == "__main__":
    run_tests()
