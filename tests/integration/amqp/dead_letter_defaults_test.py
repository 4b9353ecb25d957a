"""With default settings, neither a delivery limit nor dead-lettering destroys a message."""

import json
import re
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import amqp, formed, move_leader, roles
from amqp_methods import bind, count, delete_queue, into, publish, table
from kafka_migration import Side
from node import Node, eventually
from runner import run_tests, test
from wire import Amqp, Kafka, Resp, longstr, shortstr

FULL = {"x_max_length": 0, "x_overflow": "reject-publish"}


def reject_all(c: Amqp, queue: str) -> None:
    while message := c.get(queue):
        c.nack(message[0], requeue=False)


def take_all(c: Amqp, queue: str, total: int) -> list[int]:
    eventually(lambda: count(c, queue) >= total)
    return [int(message[3]) for message in iter(lambda: c.get(queue, no_ack=True), None)]


def pending(node: Node, queue: str) -> int:
    rows = json.loads(Resp(node.control).call("GOMSG", "queues"))
    return int(next(row for row in rows if row["name"] == queue)["dead_letters"])


def exists(node: Node, queue: str) -> bool:
    return any(row["name"] == queue for row in json.loads(Resp(node.control).call("GOMSG", "queues")))


def requeue(c: Amqp, queue: str, times: int) -> None:
    for _ in range(times):
        c.nack(eventually(lambda: c.get(queue))[0])


@test
def only_an_explicit_delivery_limit_drops() -> None:
    with Node().start() as node:
        c = Amqp(node.ports["amqp"])
        c.declare("dead")
        queues = {
            "plain": table(),
            "no-route": into("missing"),
            "no-exchange": table(x_dead_letter_exchange="missing"),
            "cycle": into("cycle"),
            "routed": into("dead"),
            "explicit": table(x_delivery_limit=20),
        }
        for queue, arguments in queues.items():
            c.declare(queue, arguments=arguments + table(x_queue_type="quorum"))
            publish(c, [1], key=queue)
            requeue(c, queue, 21)
        assert take_all(c, "dead", 1) == [1] and count(c, "routed") == count(c, "explicit") == 0
        publish(c, [2], key="plain")
        requeue(c, "plain", 1)
        assert take_all(c, "plain", 2) == [2, 1], "beyond the limit, a message must not block the queue"
        for queue in "no-route", "no-exchange", "cycle":
            assert take_all(c, queue, 1) == [1]


@test
def rejected_messages_wait_for_a_route_and_block_no_others() -> None:
    with Node().start() as node:
        c = Amqp(node.ports["amqp"])
        c.declare("dead")
        c.declare("source", arguments=table(x_dead_letter_exchange="amq.direct"))
        bind(c, "source", "amq.fanout")
        bind(c, "dead", "amq.direct", "bound")
        publish(c, range(200), "amq.fanout", "unbound")
        publish(c, [200], "amq.fanout", "bound")
        reject_all(c, "source")
        assert take_all(c, "dead", 1) == [200]
        eventually(lambda: pending(node, "source") == 200)
        node.kill()
        c = Amqp(node.start().ports["amqp"])
        bind(c, "dead", "amq.direct", "unbound")
        assert take_all(c, "dead", 200)[-200:] == list(range(200))


@test
def explicit_deletions_do_not_wait_for_a_route() -> None:
    with Node().start() as node:
        c = Amqp(node.ports["amqp"])
        queues = {"ttl": {"x_message_ttl": 0}, "length": {"x_max_length": 0}}
        for queue, limit in (queues | {"once": {"x_dead_letter_strategy": "at-most-once"}}).items():
            c.declare(queue, arguments=into("missing", **limit))
            publish(c, [1], key=queue)
        reject_all(c, "once")
        eventually(lambda: node.metric("gomsg_amqp_letters_dropped_total") == 3)
        c.declare("temporary", durable=False, auto_delete=True, arguments=into("missing"))
        publish(c, [1], key="temporary")
        reject_all(c, "temporary")
        c.cancel(c.consume("temporary"))
        eventually(lambda: not exists(node, "temporary"))
        eventually(lambda: node.metric("gomsg_amqp_letters_dropped_total") == 4)
        assert re.search('deleted with their queue.*queue="temporary"', node.log())


@test
def an_unused_durable_queue_stays_until_its_dead_letters_have_a_route() -> None:
    with Node().start() as node:
        c = Amqp(node.ports["amqp"])
        c.declare("auto", auto_delete=True, arguments=into("dead"))
        c.declare("expires", arguments=into("dead", x_expires=1000))
        for number, queue in enumerate(("auto", "expires")):
            publish(c, [number], key=queue)
            reject_all(c, queue)
        c.cancel(c.consume("auto"))
        c.declare("later", arguments=table(x_expires=1200))
        eventually(lambda: not exists(node, "later"))
        assert pending(node, "auto") == pending(node, "expires") == 1
        c.declare("dead")
        assert sorted(take_all(c, "dead", 2)) == [0, 1]
        eventually(lambda: not exists(node, "auto") and not exists(node, "expires"))


@test
def delayed_messages_outlast_the_last_binding_and_wait_for_a_route() -> None:
    with Node().start() as node:
        c = Amqp(node.ports["amqp"])
        durable_and_auto_delete = b"\6"
        kind = shortstr("x-delayed-message") + durable_and_auto_delete + longstr(table(x_delayed_type="fanout"))
        c.method(1, 40, 10, b"\0\0" + shortstr("later") + kind)
        c.expect(40, 11)
        c.declare("first")
        bind(c, "first", "later")
        publish(c, [1], "later", headers=lambda _: table(x_delay=3600000))
        delete_queue(c, "first")
        publish(c, [2, 3], "later", headers=lambda _: table(x_delay=1))
        eventually(lambda: "delayed messages wait for a route" in node.log())
        node.kill()
        c = Amqp(node.start().ports["amqp"])
        c.declare("second")
        bind(c, "second", "later")
        assert sorted(take_all(c, "second", 2)) == [2, 3]


@test
def dead_letters_get_a_key_in_a_compacted_stream() -> None:
    with Node().start() as node:
        c = Amqp(node.ports["amqp"])
        Side([node.ports["kafka"]]).create("dead", settings={"cleanup.policy": "compact"})
        c.declare("dead", arguments=table(x_queue_type="stream"))
        c.declare("source", arguments=into("dead"))
        publish(c, [1, 2], key="source")
        reject_all(c, "source")
        eventually(lambda: count(c, "dead") == 2)
        records = Kafka(node.ports["kafka"]).fetch("dead", 0, 0)[-1]
        assert len(set(re.findall(rb"dead-letter-\d+-\d+", records))) == 2


@test
def dead_letters_outlast_a_full_or_deleted_target() -> None:
    with Node().start() as node:
        c = Amqp(node.ports["amqp"])
        c.declare("target", arguments=table(**FULL))
        c.declare("refuses", arguments=into("target", x_max_length=0, x_overflow="reject-publish-dlx"))
        c.declare("durable", arguments=into("target"))
        c.declare("transient", durable=False, arguments=into("target"))
        c.declare("exclusive", exclusive=True, arguments=into("target"))
        c.declare("chained", arguments=into("refuses"))
        for number, queue in enumerate(("durable", "transient", "exclusive", "chained")):
            publish(c, [number], key=queue)
            reject_all(c, queue)
        eventually(lambda: pending(node, "refuses") == 1 and node.metric("gomsg_amqp_letters_retries_total") > 20)
        delete_queue(c, "target")
        eventually(lambda: "dead letters wait for a route" in node.log())
        c.declare("target")
        assert sorted(take_all(c, "target", 4)) == [0, 1, 2, 3]


@test
def a_deleted_queue_hands_its_dead_letters_to_a_full_target() -> None:
    with Node().start() as node:
        c, owner = Amqp(node.ports["amqp"]), Amqp(node.ports["amqp"])
        c.declare("target", arguments=table(**FULL))
        for client, queue, numbers in (c, "durable", range(5)), (owner, "exclusive", range(5, 10)):
            client.declare(queue, exclusive=client is owner, arguments=into("target"))
            publish(client, numbers, key=queue)
            reject_all(client, queue)
        eventually(lambda: node.metric("gomsg_amqp_letters_retries_total") > 10)
        delete_queue(c, "durable")
        owner.close()
        assert take_all(c, "target", 10) == list(range(10))


@test("slow")
def unrouted_dead_letters_move_with_the_leader() -> None:
    with formed() as cluster:
        queue, leader, others = roles(cluster)
        c = amqp(others[0])
        c.declare(queue, arguments=into("dead"))
        publish(c, range(300), key=queue)
        reject_all(c, queue)
        eventually(lambda: pending(leader, queue) == 300)
        move_leader(cluster, queue, others[1])
        c.declare("dead")
        assert sorted(take_all(c, "dead", 300)) == list(range(300))


if __name__ == "__main__":
    run_tests()
