"""Requeue order and delivery counts of quorum queues, and repeated connection.close. The values are RabbitMQ 4.2's."""

import functools
import site
import struct
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import Admin
from amqp_cluster import amqp, formed, roles
from amqp_methods import count, into, publish, table
from node import Node, eventually
from runner import run_tests, test
from wire import Amqp


class Client(Amqp):
    """`delivery_count` is the x-delivery-count of the last message."""

    def read_frame(self):
        kind, channel, payload = super().read_frame()
        if kind == 2:
            self.delivery_count = int.from_bytes(payload.partition(b"x-delivery-countl")[2][:8], "big")
        return kind, channel, payload

    def reject(self, tag, requeue=True):
        self.method(1, 60, 90, struct.pack(">QB", tag, requeue))

    def reopen(self, _tag):
        self.method(1, 20, 40, bytes(7))
        self.expect(20, 41)
        self.open_channel(1)


def requeue_order(port):
    cases = [
        ({"x_delivery_limit": -1}, Client.nack, [2, 1, 0, 3]),
        ({"x_delivery_limit": -1}, Client.reject, [2, 1, 0, 3]),
        ({"x_delivery_limit": -1}, Client.reopen, [0, 1, 2, 3]),
        ({}, Client.nack, [1, 0, 2, 3]),
        ({"x_delivery_limit": -1, "x_requeue_order": "published"}, Client.nack, [0, 1, 2, 3]),
    ]
    publisher = Client(port)
    for i, (arguments, requeue, expected) in enumerate(cases):
        c, queue = Client(port), f"order{i}"
        c.declare(queue, arguments=table(x_queue_type="quorum", **arguments))
        publish(publisher, range(3), key=queue)
        for tag in reversed([c.get(queue)[0] for _ in range(2)]):
            requeue(c, tag)
        c.sync()
        publish(publisher, [3], key=queue)
        assert [int(c.get(queue)[3]) for _ in range(4)] == expected, (arguments, requeue)


def delivery_count_passes_through_a_retry_queue(port):
    c = Client(port)
    c.declare("work", arguments=into("wait", x_queue_type="quorum", x_delivery_limit=1))
    c.declare("wait", arguments=into("work"))
    publish(c, [0], key="work")
    discard = functools.partial(c.reject, requeue=False)
    steps = [("work", 0, discard), ("wait", 0, discard), ("work", 1, c.reject), ("work", 1, c.reopen)]
    for queue, expected, settle in [*steps, ("wait", 0, discard), ("work", 2, c.nack), ("work", 1, c.ack)]:
        eventually(lambda queue=queue: count(c, queue) == 1)
        tag, redelivered, _, _ = c.get(queue)
        assert (c.delivery_count, redelivered) == (expected, expected != 0), (queue, expected, c.delivery_count)
        settle(tag)


@test
def a_closed_channel_on_a_gateway_keeps_the_order():
    with formed() as cluster:
        queue, _, (gateway, _) = roles(cluster)
        c = amqp(gateway)
        c.declare(queue, arguments=table(x_queue_type="quorum"))
        publish(c, range(20), key=queue)
        for _ in range(2):
            eventually(lambda: count(c, queue) == 20)
            c.consume(queue)
            assert [int(c.delivery()[2]) for _ in range(20)] == list(range(20))
            Client.reopen(c, 0)


@test
def a_policy_with_a_requeue_order_still_applies_to_classic_queues():
    with Node().start() as node:
        Admin(node)('policy set / all .* {"requeue-order":"requeued","max-length":2}')
        c = Client(node.ports["amqp"])
        c.declare("classic")
        publish(c, range(3), key="classic")
        for tag in reversed([c.get("classic")[0] for _ in range(2)]):
            c.nack(tag)
        assert [int(c.get("classic")[3]) for _ in range(2)] == [1, 2]


def each_close_is_answered_and_the_socket_then_closes(port):
    c = Client(port)
    c.send(3 * c.frame(1, 0, struct.pack(">HH", 10, 50) + bytes(7)))
    for _ in range(3):
        c.expect(10, 51)
    assert c.sock.recv(1) == b""


ON_A_NODE = [
    requeue_order,
    delivery_count_passes_through_a_retry_queue,
    each_close_is_answered_and_the_socket_then_closes,
]


@test(cases={check.__name__: (check,) for check in ON_A_NODE})
def on_a_node(check):
    with Node() as node:
        check(node.start().ports["amqp"])


if __name__ == "__main__":
    run_tests()
