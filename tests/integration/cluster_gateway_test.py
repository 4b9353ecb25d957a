"""A client of a gateway sees what a client of the queue's leader sees. One cluster serves all tests."""

import functools
import struct

from amqp_cluster import amqp, confirmed_to, formed, move_leader
from dead_letter_test import count, into, publish, table
from node import eventually, run_tests
from wire import longstr, shortstr


def through_each_node(test):
    @functools.wraps(test)
    def each():
        for node in cluster.living():
            test(node, test.__name__)
            c = amqp(node)
            c.method(1, 50, 40, b"\0\0" + shortstr(test.__name__) + b"\0")
            c.expect(50, 41)

    return each


@through_each_node
def a_message_that_kills_its_consumers_reaches_the_delivery_limit(node, queue):
    p = amqp(node)
    p.declare("poison")
    p.declare(queue, arguments=into("poison", x_queue_type="quorum", x_delivery_limit=1))
    assert publish(p, range(2), key=queue) == 0
    for left in 2, 1:
        c = amqp(node)
        c.qos(1)
        c.consume(queue)
        assert int(c.delivery()[2]) == 0
        c.close()
        eventually(lambda left=left: count(p, queue) == left)
    assert int(eventually(lambda: p.get("poison", no_ack=True))[3]) == 0


@through_each_node
def the_next_single_consumer_begins_with_what_the_last_one_held(node, queue):
    if cluster.leader_of_queue(queue) is node:
        return  # there its end and its returns are two holds of the lock
    first, second = amqp(node), amqp(node)
    first.declare(queue, arguments=table(x_queue_type="quorum") + shortstr("x-single-active-consumer") + b"t\1")
    for c in first, second:
        c.qos(2)
        c.consume(queue)
    assert publish(first, range(4), key=queue) == 0
    for c in first, second:
        assert [int(c.delivery()[2]) for _ in range(2)] == [0, 1]
        c.close()


@through_each_node
def a_length_limit_drops_the_oldest_of_what_a_connection_leaves(node, queue):
    p, c = amqp(node), amqp(node)
    p.declare(queue, arguments=table(x_max_length_bytes=24))
    for body in [b"1"] * 20 + [b"2" * 24, b"3"]:
        c.publish(queue, body)
        eventually(lambda: c.get(queue))
    c.close()
    assert eventually(lambda: p.get(queue))[3] == b"3"


@through_each_node
def counts_and_purges_follow_the_publishes_before_them(node, queue):
    c = amqp(node)
    c.declare(queue)
    several_batches = c.publish_bytes(queue, b"m") * 5000
    c.send(several_batches)
    assert count(c, queue) == 5000
    c.send(several_batches)
    assert c.purge(queue) == 10000


@through_each_node
def a_message_is_no_duplicate_of_one_that_was_acknowledged_before_it(node, queue):
    c, header = amqp(node), table(x_deduplication_header="job")
    c.declare(queue, arguments=table(x_message_deduplication="true"))
    c.consume(queue)
    assert publish(c, [0], key=queue, headers=lambda _: header) == 0
    again = c.frame(1, 1, struct.pack(">HHH", 60, 40, 0) + shortstr("") + shortstr(queue) + b"\0")
    again += c.frame(2, 1, struct.pack(">HHQH", 60, 0, 0, 0x3000) + longstr(header) + b"\2")
    tag = c.delivery()[0]
    for number in 2, 3:
        c.send(c.frame(1, 1, struct.pack(">HHQB", 60, 80, tag, 0)) + again)
        assert confirmed_to(c, number) == []
        tag = c.delivery()[0]
        move_leader(cluster, queue, node)  # then its acknowledgements alone go over the bus


@through_each_node
def the_last_of_many_changes_of_a_shared_prefetch_holds(node, queue):
    def share(prefetch):
        c.method(1, 60, 10, struct.pack(">IHB", 0, prefetch, 1))
        c.expect(60, 11)

    c, leader = amqp(node), eventually(lambda: cluster.leader_of_queue(queue))
    c.declare(queue)
    assert publish(c, range(5), key=queue) == 0
    share(1)
    c.consume(queue)
    c.delivery()
    if leader is not node:
        leader.pause()
    for prefetch in range(2, 6):
        share(prefetch)
    leader.resume()
    assert [int(c.delivery()[2]) for _ in range(4)] == [1, 2, 3, 4]


if __name__ == "__main__":
    cluster = formed()  # it ends with the process
    run_tests(
        [
            a_message_that_kills_its_consumers_reaches_the_delivery_limit,
            the_next_single_consumer_begins_with_what_the_last_one_held,
            a_length_limit_drops_the_oldest_of_what_a_connection_leaves,
            counts_and_purges_follow_the_publishes_before_them,
            a_message_is_no_duplicate_of_one_that_was_acknowledged_before_it,
            the_last_of_many_changes_of_a_shared_prefetch_holds,
        ]
    )
