"""A client of a gateway sees what a client of the queue's leader sees. One cluster serves most tests."""

import contextlib
import functools
import itertools
import os
import site
import struct
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import amqp, confirmed_to, formed, move_leader, publish_bytes, queue_led_by, roles
from amqp_methods import count, into, publish, table
from load_resp import slot_of
from local_cluster import QUEUE_PARTITIONS, partition_of_queue
from node import UNREACHABLE, eventually
from runner import run_tests, test
from wire import RespError, longstr, shortstr


def through_each_node(test):
    @functools.wraps(test)
    def each():
        for node in cluster.living():
            test(node, test.__name__)
            c = amqp(node)
            c.method(1, 50, 40, b"\0\0" + shortstr(test.__name__) + b"\0")
            c.expect(50, 41)

    return each


@contextlib.contextmanager
def partition_held(node, queue):
    """Whoever needs the partition of this queue waits meanwhile: by a failpoint, a script keeps its lock."""
    holder, killer = node.resp(), node.resp()
    key = next(k for k in map(str, itertools.count()) if partition_of_key(k) == partition_of_queue(queue))
    holder.call("MULTI")
    holder.call("EVAL", "redis.call('GET', KEYS[1]) while true do end", 1, key)
    holder.send(holder.encode("EXEC"))
    eventually(lambda: isinstance(killer.pipeline([["GET", key]])[0], RespError))
    try:
        yield
    finally:
        killer.call("SCRIPT", "KILL")
        holder.reply()


def partition_of_key(key):
    return slot_of(key) * QUEUE_PARTITIONS // 16384


def two_partitions(prefix):
    """A node that `cluster` puts no questions to, another, and queues in two partitions that the first leads."""
    _, node, other = cluster.living()
    queue = queue_led_by(cluster, node, prefix)
    candidates = (queue_led_by(cluster, node, f"beside{n}-") for n in itertools.count())
    beside = next(q for q in candidates if partition_of_queue(q) != partition_of_queue(queue))
    amqp(node).declare(beside)
    return node, other, queue, beside


def have_read(c, frames):
    """The return of an unroutable message shows that the frames before it were read."""
    c.send(frames + c.publish_bytes("nowhere", b"", mandatory=True))
    while not c.returns:
        c.step()
    c.returns.clear()


def ack_bytes(c, tag):
    return c.frame(1, 1, struct.pack(">HHQB", 60, 80, tag, 0))


def job_bytes(c, queue, size=0, channel=1):
    """Up to the body of a message whose key of deduplication is always the same."""
    method = struct.pack(">HHH", 60, 40, 0) + shortstr("") + shortstr(queue) + b"\0"
    header = struct.pack(">HHQH", 60, 0, size, 0x3000) + longstr(table(x_deduplication_header="job")) + b"\2"
    return c.frame(1, channel, method) + c.frame(2, channel, header)


@test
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


@test("faults")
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


@test
@through_each_node
def a_length_limit_drops_the_oldest_of_what_a_connection_leaves(node, queue):
    p, c = amqp(node), amqp(node)
    p.declare(queue, arguments=table(x_max_length_bytes=24))
    for body in [b"1"] * 20 + [b"2" * 24, b"3"]:
        c.publish(queue, body)
        eventually(lambda: c.get(queue))
    c.close()
    assert eventually(lambda: p.get(queue))[3] == b"3"


@test
@through_each_node
def counts_and_purges_follow_the_publishes_before_them(node, queue):
    c = amqp(node)
    c.declare(queue)
    several_batches = c.publish_bytes(queue, b"m") * 5000
    c.send(several_batches)
    assert count(c, queue) == 5000
    c.send(several_batches)
    assert c.purge(queue) == 10000


@test
@through_each_node
def a_message_is_no_duplicate_of_one_that_was_acknowledged_before_it(node, queue):
    c, header = amqp(node), table(x_deduplication_header="job")
    c.declare(queue, arguments=table(x_message_deduplication="true"))
    c.consume(queue)
    assert publish(c, [0], key=queue, headers=lambda _: header) == 0
    tag = c.delivery()[0]
    for number in 2, 3:
        c.send(ack_bytes(c, tag) + job_bytes(c, queue))
        assert confirmed_to(c, number) == []
        tag = c.delivery()[0]
        move_leader(cluster, queue, node)  # then its acknowledgements alone go over the bus


@test("faults")
@through_each_node
def the_last_of_many_changes_of_a_shared_prefetch_holds(node, queue):
    def share(prefetch):
        c.method(1, 60, 10, struct.pack(">IHB", 0, prefetch, 1))
        c.expect(60, 11)

    c, leader = amqp(node), eventually(lambda: cluster.leader_of_queue(queue), retry=UNREACHABLE)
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


@test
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


@test("slow")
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


def holder_of_a_job(node, queue):
    c = amqp(node)
    c.declare(queue, arguments=table(x_message_deduplication="true"))
    c.send(job_bytes(c, queue))
    return c, ack_bytes(c, eventually(lambda: c.get(queue))[0])


@test("faults")
def a_forwarded_message_stays_behind_an_acknowledgement_that_waits():
    node, other, queue, beside = two_partitions("left")
    c, ack = holder_of_a_job(node, queue)
    move_leader(cluster, queue, other)
    with partition_held(node, beside):
        have_read(c, c.publish_bytes(beside, b"") + ack + job_bytes(c, queue))
        assert count(amqp(other), queue) == 0
    assert count(c, queue) == 1


@test("slow", "faults")
def a_message_stays_behind_an_acknowledgement_when_the_leadership_has_come_back():
    """A long one is written apart from the rest of its batch."""
    for frames in 0, 11:
        node, other, queue, beside = two_partitions(f"back{frames}-")
        c, ack = holder_of_a_job(node, queue)
        c.open_channel(2)
        c.send(job_bytes(c, queue, frames * 100000 + 1, 2) + c.frame(3, 2, bytes(100000)) * frames)
        c.sync()
        with partition_held(node, beside):
            have_read(c, c.publish_bytes(beside, b"") + ack + c.frame(3, 2, b"m"))
            for to in other, node:
                move_leader(cluster, queue, to)
            assert count(amqp(other), queue) == 0
        assert count(c, queue) == 1, frames


@test("faults")
def a_message_that_a_waiting_batch_gave_back_is_ready_at_the_next_leader():
    node, other, queue, beside = two_partitions("returned")
    c, watcher = amqp(node), amqp(other)
    c.declare(queue)
    assert publish(c, range(2), key=queue) == 0
    tags = [c.get(queue)[0] for _ in range(2)]
    with partition_held(node, beside):
        have_read(c, c.frame(1, 1, struct.pack(">HHQB", 60, 90, tags[0], 1)) + c.publish_bytes(beside, b""))
        eventually(lambda: count(watcher, queue) == 1)
        move_leader(cluster, queue, other)
        assert count(watcher, queue) == 1


@test("faults")
def the_next_single_consumer_does_not_skip_ahead_while_an_ending_channel_waits():
    node, other, _, beside = two_partitions("unused")
    first, second, queue = amqp(node), amqp(other), queue_led_by(cluster, other, "single")
    first.declare(queue, arguments=shortstr("x-single-active-consumer") + b"t\1")
    first.purge(beside)
    for c in first, second:
        c.qos(1)
        c.consume(queue)
    first.consume(beside)
    assert publish(second, range(2), key=queue) == 0
    first.delivery()
    with partition_held(node, beside):
        first.close()
        count(amqp(node), queue)  # time for the leader to hear of it
    assert int(second.delivery()[2]) == 0


@test("slow", "faults")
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
        eventually(
            lambda: leader.ctl("cluster", "partitions")[index]["health"] == "below min_insync", retry=UNREACHABLE
        )
        near.send(ack_bytes(near, tag) + near.publish_bytes(queue, b"m"))
        assert confirmed_to(near, 2) == [2]
        missing.resume()


@test
def large_publishes_and_dead_letters_are_appended_in_the_background_and_in_order():
    def appended(node):
        return node.metric("gomsg_queue_large_forwards_total")

    gateway, leader, other = cluster.members
    source, dead = queue_led_by(cluster, leader, "large"), queue_led_by(cluster, other, "large-dead")
    c, before = amqp(gateway), (appended(leader), appended(other))
    c.declare(dead)
    c.declare(source, arguments=into(dead))
    c.confirm_select()
    bodies = [os.urandom(size) for size in (10, 2 << 20, 10, 1 << 20, 3 << 20, 10)]
    c.send(b"".join(publish_bytes(source, body) for body in bodies))
    assert not confirmed_to(c, len(bodies))
    for body in bodies:
        tag, *_, got = c.get(source)
        assert got == body, len(got)
        c.nack(tag, requeue=False)
    eventually(lambda: count(c, dead) == len(bodies))
    assert [c.get(dead, no_ack=True)[3] for _ in bodies] == bodies
    assert appended(leader) > before[0] and appended(other) > before[1]


@contextlib.contextmanager
def shared_cluster():
    global cluster
    os.environ["GOMSG_FAILPOINT_SCRIPT_LOCKS"] = "1"
    with formed(resp_busy_reply_threshold="100ms") as cluster:
        yield


if __name__ == "__main__":
    run_tests(shared_cluster)
