"""A queue is closed between the check of if-empty, if-unused or auto-delete and its deletion."""

import itertools
import select
import site
import socket
import struct
import threading
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import amqp, formed, move_leader, node_id, queue_led_by
from amqp_methods import bind, count, exchange, into, publish, table
from local_cluster import partition_of_queue, slot_of
from node import Node, eventually
from rig import fault_cluster
from runner import run_tests, test
from wire import Amqp, AmqpClosed, Resp, RespError, shortstr

IF_UNUSED, IF_EMPTY = 1, 2
ROUNDS = 20


def send_delete(c: Amqp, queue: str, condition: int) -> None:
    c.method(1, 50, 40, b"\0\0" + shortstr(queue) + bytes([condition]))


def was_deleted(c: Amqp) -> bool:
    try:
        c.expect(50, 41)
    except AmqpClosed as error:
        assert error.code == 406, error
        c.open_channel(1)
        return False
    return True


def deletes(c: Amqp, queue: str, condition: int) -> bool:
    send_delete(c, queue, condition)
    return was_deleted(c)


def is_accepted(c: Amqp, key: str, source: str = "", mandatory: bool = True) -> bool:
    c.confirms.clear()
    c.returns.clear()
    c.publish(key, b"order", exchange=source, mandatory=mandatory)
    while not c.confirms:
        c.step()
    return bool(c.confirms[0][0] and not c.returns)


def is_committed(c: Amqp, queue: str) -> bool:
    c.returns.clear()
    c.publish(queue, b"order", mandatory=True)
    c.method(1, 90, 20)
    c.expect(90, 21)
    return not c.returns


def race_with_if_empty(cleaner: Amqp, publisher: Amqp, transactional: Amqp, queue: str) -> None:
    publisher.confirm_select()
    transactional.method(1, 90, 10)
    transactional.expect(90, 11)
    for i in range(ROUNDS):
        cleaner.declare(queue)
        send_delete(cleaner, queue, IF_EMPTY)
        time.sleep(i * 0.00005)
        accepted = is_accepted(publisher, queue) if i % 2 else is_committed(transactional, queue)
        assert accepted != was_deleted(cleaner), (i, accepted)
        if accepted:
            assert cleaner.purge(queue) == 1


def race_with_if_unused(cleaner: Amqp, consumer: Amqp, queue: str) -> None:
    for i in range(ROUNDS):
        cleaner.declare(queue)
        send_delete(cleaner, queue, IF_UNUSED)
        time.sleep(i * 0.00005)
        try:
            tag = consumer.consume(queue)
        except AmqpClosed as error:
            assert error.code == 404 and was_deleted(cleaner), error
            consumer.open_channel(1)
            continue
        assert not was_deleted(cleaner), i
        consumer.cancel(tag)


def outbox_accepts(client: Resp, queue: str) -> bool:
    try:
        return bool(client.call("GOMSG", "PUBLISH", "", queue, "order"))
    except RespError as error:
        assert str(error).startswith("TRYAGAIN"), error
        return False


def race_with_outbox(cleaner: Amqp, client: Resp, queue: str) -> None:
    for i in range(ROUNDS):
        cleaner.declare(queue)
        send_delete(cleaner, queue, IF_EMPTY)
        time.sleep(i * i * 0.00005)
        accepted = outbox_accepts(client, queue)
        assert accepted != was_deleted(cleaner), (i, accepted)
        if accepted:  # the failed deletion releases its holds
            eventually(lambda: outbox_accepts(client, queue))
            eventually(lambda: count(cleaner, queue) == 2)
            cleaner.purge(queue)


@test
def an_outbox_message_is_refused_or_prevents_if_empty() -> None:
    with Node().start() as node:
        race_with_outbox(Amqp(node.ports["amqp"]), Resp(node.control), "q")


@test
def nothing_slips_in_between_the_check_and_the_deletion() -> None:
    with Node().start() as node:
        clients = [Amqp(node.ports["amqp"]) for _ in range(4)]
        race_with_if_empty(clients[0], clients[1], clients[2], "a")
        race_with_if_unused(clients[0], clients[3], "b")


@test
def a_publish_that_meets_a_closed_queue_is_not_lost_to_an_alternate_exchange() -> None:
    with Node().start() as node:
        cleaner, publisher = Amqp(node.ports["amqp"]), Amqp(node.ports["amqp"])
        exchange(cleaner, "x", "direct", table(alternate_exchange="amq.fanout"))
        cleaner.declare("rest")
        bind(cleaner, "rest", "amq.fanout")
        publisher.confirm_select()
        for i in range(ROUNDS):
            cleaner.declare("q")
            bind(cleaner, "q", "x", "k")
            send_delete(cleaner, "q", IF_EMPTY)
            time.sleep(i * 0.00005)
            accepted = is_accepted(publisher, "k", "x", mandatory=False)
            assert cleaner.purge("rest" if was_deleted(cleaner) else "q") == accepted, i


@test
def messages_on_their_way_count_for_if_empty() -> None:
    with Node().start() as node:
        c = Amqp(node.ports["amqp"])
        c.declare("full", arguments=table(x_max_length=0, x_overflow="reject-publish"))
        c.declare("source", arguments=into("full"))
        publish(c, [1], key="source")
        c.nack(c.get("source")[0], requeue=False)
        assert not deletes(c, "source", IF_EMPTY)
        eventually(lambda: c.purge("source") == 0 and deletes(c, "source", IF_EMPTY))
        assert Resp(node.control).call("GOMSG", "PUBLISH", "", "full", "order") == 1
        assert not deletes(c, "full", IF_EMPTY)
        assert outbox_accepts(Resp(node.control), "full")  # the refused deletion has released its hold
        c = Amqp(node.ports["amqp"])
        c.declare("stream", arguments=table(x_queue_type="stream"))
        publish(c, [1], key="stream")
        assert not deletes(c, "stream", IF_EMPTY) and count(c, "stream") == 1


@test("slow")
def nothing_slips_in_through_another_node() -> None:
    with formed() as cluster:
        nodes = cluster.living()
        for i, (cleaner, other) in enumerate((a, b) for a in nodes[:2] for b in nodes):
            queue = queue_led_by(cluster, nodes[0], f"q{i}-")
            race_with_if_empty(amqp(cleaner), amqp(other), amqp(other), queue)
            race_with_if_unused(amqp(cleaner), amqp(other), queue)
            race_with_outbox(amqp(cleaner), Resp(other.control), queue)


@test("slow")
def a_new_leader_checks_again() -> None:
    with formed() as cluster:
        nodes = cluster.living()
        queue = queue_led_by(cluster, nodes[0])
        cleaner, publisher = amqp(nodes[2]), amqp(nodes[1])
        publisher.confirm_select()
        for i in range(6):
            cleaner.declare(queue)
            handover = threading.Thread(target=move_leader, args=(cluster, queue, nodes[(i + 1) % 2]))
            handover.start()
            while handover.is_alive():
                send_delete(cleaner, queue, IF_EMPTY)
                accepted = is_accepted(publisher, queue)
                deleted = was_deleted(cleaner)
                assert not (accepted and deleted)
                cleaner.declare(queue)
                assert cleaner.purge(queue) >= accepted
            handover.join()
            assert cluster.leader_of_queue(queue) is nodes[(i + 1) % 2]


@test("slow")
def the_outbox_of_another_node_counts_for_if_empty() -> None:
    with formed() as cluster:
        nodes = cluster.living()
        amqp(nodes[0]).declare("full", arguments=table(x_max_length=0, x_overflow="reject-publish"))
        leader = cluster.leader_of_queue("full")
        assert Resp(leader.control).call("GOMSG", "PUBLISH", "", "full", "order") == 1
        for node in nodes:
            assert not deletes(amqp(node), "full", IF_EMPTY)


def hand_over_during_deletion(gateway: Node, late: Node, queue: str, outbox: int) -> None:
    """A paused node delays the gateway, which hands its outbox to node 2 after that has answered."""
    key = next(k for k in map(str, itertools.count()) if slot_of(k) * 32 // 16384 == outbox)
    c, admin = amqp(gateway), Resp(gateway.control)
    c.declare(queue, arguments=table(x_max_length=0, x_overflow="reject-publish"))
    assert admin.pipeline([("MULTI",), ("SET", key, 1), ("GOMSG", "PUBLISH", "", queue, "order"), ("EXEC",)])[-1][1]
    send_delete(c, queue, IF_EMPTY)
    time.sleep(0.2)
    late.pause()
    time.sleep(0.03)
    admin.sock.sendall(f"GOMSG cluster transfer-leader {outbox} 2\r\n".encode())
    time.sleep(0.45)
    late.resume()
    assert not was_deleted(c)
    assert not admin.sock.recv(200).startswith(b"-")


@test("slow", "faults", "default-acks")
def an_outbox_that_changes_its_leader_counts_for_if_empty() -> None:
    timers = {"cluster.lease": "4s", "cluster.failure_timeout": "120s"}
    with fault_cluster(4, loopback=True, config=timers) as cluster:
        cluster.start().wait_formed(60)
        cluster.wait_healthy()
        cluster.add_user()
        gateway, _, _, late = sorted(cluster.living(), key=lambda n: node_id(cluster, n))
        for i in range(5):
            queue = queue_led_by(cluster, gateway, f"q{i}-")
            outbox = next(
                row["partition"]
                for row in gateway.ctl("cluster", "partitions")
                if row["leader"] == 1 and "4" not in row["replicas"] and row["partition"] != partition_of_queue(queue)
            )
            hand_over_during_deletion(gateway, late, queue, outbox)
            gateway.ctl("cluster", "transfer-leader", str(outbox), "1")


def abandon_deletion(leader: Node, gateway: Node, other: Node, queue: str, kills: bool) -> bool:
    """The leader reads the request to close the queue after the gateway has given up. Returns whether it is closed."""
    cleaner = amqp(gateway)
    cleaner.declare(queue)
    other.pause()
    send_delete(cleaner, queue, IF_EMPTY)
    # The nodes are asked twice about their outboxes. Each step lets one message pass.
    for paused, resumed in (leader, other), (gateway, leader), (leader, gateway):
        time.sleep(0.15)
        paused.pause()
        resumed.resume()
    time.sleep(0.15)
    if kills:
        gateway.kill()
    else:
        cleaner.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        cleaner.sock.close()
        time.sleep(0.3)
    leader.resume()
    if kills:
        gateway.start()
    time.sleep(0.15)
    probe = amqp(leader)
    probe.method(1, 50, 10, b"\0\0" + shortstr(queue) + b"\2\0\0\0\0")  # a closed queue does not answer queue.declare
    return not select.select([probe.sock], [], [], 1)[0]


@test("slow", "faults", "default-acks", cases={"client_abandons": (False,), "gateway_abandons": (True,)})
def a_message_that_is_accepted_after_an_abandoned_deletion_arrives(kills: bool) -> None:
    with formed(cluster_lease="4s", cluster_failure_timeout="120s", cluster_replica_lag_max="120s") as cluster:
        leader, gateway, other = cluster.living()
        queue = queue_led_by(cluster, leader)
        eventually(lambda: abandon_deletion(leader, gateway, other, queue, kills))
        eventually(lambda: outbox_accepts(Resp(other.control), queue), 40, retry=RespError)
        eventually(lambda: "was cancelled" in leader.log(), 40)
        eventually(lambda: amqp(leader).get(queue))


@test("slow", "faults", "default-acks")
def the_outbox_of_a_failed_node_counts_for_if_empty() -> None:
    with formed() as cluster:
        failing, survivor = cluster.living()[:2]
        queue, c = queue_led_by(cluster, survivor), amqp(survivor)
        c.declare(queue, arguments=table(x_max_length=0, x_overflow="reject-publish"))
        assert outbox_accepts(Resp(failing.control), queue)
        failing.kill()
        assert not deletes(c, queue, IF_EMPTY)


if __name__ == "__main__":
    run_tests()
