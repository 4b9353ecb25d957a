"""A client of a gateway sees what a client of the queue's leader sees. One cluster serves most tests."""

import functools
import itertools
import struct
from concurrent.futures import ThreadPoolExecutor

from amqp_cluster import amqp, confirmed_to, formed, move_leader, queue_led_by, roles
from dead_letter_test import count, into, publish, table
from node import eventually, run_tests
from rig import partition_of_queue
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


def the_next_single_consumer_does_not_skip_ahead_while_a_crowded_channel_ends():
    queue = "single"
    node = eventually(lambda: cluster.leader_of_queue(queue))
    c, other = amqp(node), queue_led_by(cluster, node)
    c.declare(other)
    c.declare(queue, arguments=shortstr("x-single-active-consumer") + b"t\1")
    assert publish(c, range(2), key=queue) == 0
    crowd = c.frame(1, 1, struct.pack(">HHH", 60, 20, 0) + shortstr(other) + b"\0\x08" + longstr(b"")) * 5000
    for _ in range(10):
        last, c = c, amqp(node)
        c.qos(1)
        c.consume(queue)
        c.send(crowd)
        c.sync()
        last.close()
        assert int(c.delivery()[2]) == 0
    c.close()


def publishes_keep_their_order_when_the_leader_changes_amid_a_read():
    """Messages that are slow to route stretch the reads. A handover parks each connection after one."""
    first, node, (other, _) = roles(cluster)
    neighbours = (q for q in map(str, itertools.count()) if partition_of_queue(q) == partition_of_queue(first))
    clients, sent = {queue: amqp(node) for queue in itertools.islice(neighbours, 16)}, 0
    for queue, c in clients.items():
        c.declare(queue)
    names = shortstr(queue) + shortstr("amq.topic") + shortstr("#.a." * 40 + "never")
    c.method(1, 50, 20, b"\0\0" + names + b"\0" + longstr(b""))
    c.expect(50, 21)
    slow = b"".join(c.publish_bytes("a." * 120 + str(n), b"", "amq.topic") for n in range(10))
    with ThreadPoolExecutor(1) as pool:
        for to in [other, node] * 4:
            moved = pool.submit(move_leader, cluster, first, to)
            while not moved.done():
                for queue, c in clients.items():
                    c.send(slow.join(c.publish_bytes(queue, b"%d" % (sent + n)) for n in range(10)))
                sent += 10
                for c in clients.values():
                    c.sync()
            moved.result()
    for queue, c in clients.items():
        c.consume(queue, no_ack=True)
        got = [int(c.delivery()[2]) for _ in range(sent)]
        assert got == list(range(sent)), got


def counts_and_refusals_do_not_wait_for_missing_replicas():
    with formed(cluster_min_insync=3) as strict:
        queue, leader, others = roles(strict)
        missing, gateway = sorted(others, key=lambda n: n is strict.controller())
        near, far = amqp(leader), amqp(gateway)
        near.declare(queue)
        for c in near, far:
            assert publish(c, [0], key=queue) == 0
        tag = near.get(queue)[0]
        missing.pause()
        far.publish(queue, b"never committed")
        assert count(far, queue) in (1, 2)
        index = partition_of_queue(queue)
        eventually(lambda: leader.ctl("cluster", "partitions")[index]["health"] == "below min_insync")
        near.send(near.frame(1, 1, struct.pack(">HHQB", 60, 80, tag, 0)) + near.publish_bytes(queue, b"m"))
        assert confirmed_to(near, 2) == [2]
        missing.resume()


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
            the_next_single_consumer_does_not_skip_ahead_while_a_crowded_channel_ends,
            publishes_keep_their_order_when_the_leader_changes_amid_a_read,
            counts_and_refusals_do_not_wait_for_missing_replicas,
        ]
    )
