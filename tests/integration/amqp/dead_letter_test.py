"""Dead letters and delayed messages through kill -9, power cuts, cut networks, failover and handover: nothing is
lost, and nothing comes twice."""

import collections
import contextlib
import glob
import json
import os
import site
import struct
import time
import types
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from amqp_cluster import amqp, formed, healthy, move_leader, queue_led_by
from amqp_methods import bind, count, delete_queue, exchange, into, publish, publish_confirmed, table
from corruption import cut_power
from disks import shimmed
from harness_settings import PATIENCE
from node import UNREACHABLE, Node, eventually, thread_held
from rig import fault_cluster
from runner import report_skip, run_tests, test
from wire import Amqp, AmqpClosed, longstr, shortstr


def has_once(c, queue, numbers):
    eventually(lambda: count(c, queue) >= len(numbers))
    c.qos(10000)
    c.method(1, 60, 20, b"\0\0" + shortstr(queue) + shortstr("") + b"\0" + longstr(table(x_stream_offset="first")))
    tag = c.expect(60, 21)[1:].decode()
    got = [c.delivery() for _ in numbers]
    c.cancel(tag)
    seen = collections.Counter(int(body) for _, _, body in got + c.deliveries)
    wrong = {n: seen[n] for n in {*numbers, *seen} if seen[n] != (n in numbers)}
    assert not wrong, (queue, len(wrong), sorted(wrong.items())[:10])
    c.ack(got[-1][0], multiple=True)


def alone(node):
    return Amqp(node.ports["amqp"])


@test
def queues_that_nobody_opens_go_on_after_a_kill_and_a_power_cut():
    with Node() as node:
        node.start()
        c = alone(node)
        c.declare("end")
        c.declare("second", arguments=into("end", x_message_ttl=30))
        c.declare("first", arguments=into("second", x_message_ttl=30))
        exchange(c, "later", "x-delayed-message", table(x_delayed_type="fanout"))
        bind(c, "first", "later")
        for i in range(6):
            before = count(c, "end")
            assert not publish(c, range(i * 500, i * 500 + 500), "later", "", lambda n: table(x_delay=1 + n % 250))
            if i < 5:  # in the midst of it; the last time before anything has moved
                eventually(lambda c=c, n=before: count(c, "end") > n)
            node.kill()
            if i % 2:
                cut_power(types.SimpleNamespace(data=node.data))
            node.start()
            c = alone(node)
        has_once(c, "end", range(3000))


@test
def what_waits_in_a_transient_exchange_is_not_kept_in_memory():
    with Node() as node:
        node.start()
        c = alone(node)
        arguments = table(x_delayed_type="fanout")
        c.method(1, 40, 10, b"\0\0\5later" + shortstr("x-delayed-message") + b"\0" + longstr(arguments))
        c.expect(40, 11)
        assert not publish(c, [1], "later", "", lambda _: table(x_delay=10**9))
        logs = os.path.join(node.data, "p-*", "queue", "*")
        assert glob.glob(logs)
        node.restart()
        eventually(lambda: not glob.glob(logs))


@test
def a_policy_sends_on_what_is_there_and_permissions_are_asked():
    with Node() as node:
        node.start()
        c = alone(node)
        c.declare("old")
        c.declare("end")
        assert not publish(c, range(10), "", "old")
        node.restart()
        policy = {"message-ttl": 1, "dead-letter-exchange": "", "dead-letter-routing-key": "end"}
        admin(node, "policy", "set", "/", "p", "^old$", json.dumps(policy))
        has_once(alone(node), "end", range(10))
        assert node.metric("gomsg_amqp_letters_routed_total") == 10
        admin(node, "user", "add", "u", "secret")
        for write, read, what in (("^$", ".*", "write access to exchange 'x'"), (".*", "^$", "read access to queue")):
            admin(node, "permission", "set", "u", "/", ".*", write, read)
            try:
                Amqp(node.ports["amqp"], user="u", password="secret").declare(
                    "q", arguments=table(x_dead_letter_exchange="x")
                )
                raise AssertionError("declared without " + what)
            except AmqpClosed as e:
                assert e.code == 403 and what in str(e), e


@test("slow", "faults")
def a_chain_over_all_nodes_loses_and_repeats_nothing():
    with formed(loopback=None) as cluster:  # with a network that can be cut, where this machine has one
        a, b, d = cluster.living()
        first, second, end = (queue_led_by(cluster, n, p) for n, p in ((a, "first"), (b, "second"), (d, "end")))
        stream, full = queue_led_by(cluster, a, "stream"), queue_led_by(cluster, a, "full")
        c = amqp(a)
        exchange(c, "later", "x-delayed-message", table(x_delayed_type="fanout"))
        exchange(c, "ends", "fanout")
        c.declare(first, arguments=into(second, x_message_ttl=20))
        waits = table(x_dead_letter_exchange="ends", x_dead_letter_strategy="at-least-once", x_max_length=0)
        c.declare(second, arguments=waits)
        c.declare(end)
        c.declare(stream, arguments=table(x_queue_type="stream"))
        c.declare(full, arguments=table(x_max_length=1, x_overflow="reject-publish"))
        bind(c, first, "later")
        for queue in (end, stream, full):
            bind(c, queue, "ends")

        def kill(node, via):
            node.kill()
            eventually(
                lambda: all(cluster.leader_of_queue(q) not in (None, node) for q in (first, second, end)),
                retry=UNREACHABLE,
            )
            node.start()
            node.wait_ready()

        def pause(node, via):
            node.pause()
            eventually(
                lambda: all(p["leader"] != ids[node] for p in via.ctl("cluster", "partitions")), retry=UNREACHABLE
            )
            node.resume()

        def cut(node, via):
            cluster.net.split([node.index], [n.index for n in cluster.living() if n is not node])
            eventually(
                lambda: all(p["leader"] != ids[node] for p in via.ctl("cluster", "partitions")), retry=UNREACHABLE
            )
            cluster.net.heal()

        def hand_over(node, via):
            for queue in (first, second, end):
                move_leader(cluster, queue, via if cluster.leader_of_queue(queue) is not via else node)

        ids = {n: x["node"] for n in (a, b, d) for x in a.ctl("cluster", "nodes") if x["name"] == n.name}
        faults = [(kill, second), (pause, end), (hand_over, first), (kill, first)]
        if not cluster.loopback:
            faults += [(cut, second), (cut, end)]
        else:
            report_skip("network partitions", f"network namespaces: {cluster.net.why}")
        for i, (fault, queue) in enumerate(faults):
            node = cluster.leader_of_queue(queue)
            via = next(n for n in (a, b, d) if n is not node)
            c = amqp(via)
            before = count(c, end)
            assert not publish(c, range(i * 600, i * 600 + 600), "later", "", lambda n: table(x_delay=1 + n % 600))
            eventually(lambda c=c, n=before: count(c, end) > n)
            fault(node, via)
            eventually(lambda: healthy(cluster), retry=UNREACHABLE)
        everything = range(600 * len(faults))
        has_once(amqp(b), end, everything)
        has_once(amqp(b), stream, everything)
        c = amqp(d)
        assert count(c, full) == 1
        got = [int(eventually(lambda: c.get(full, no_ack=True))[3]) for _ in range(5)]
        assert len(set(got)) == 5, got


@test("slow")
def queues_that_nobody_opens_go_on_after_a_move_under_the_same_leader():
    with formed(cluster_total_partitions=1, cluster_replication_factor=2) as cluster:
        node = cluster.nodes[1]
        c = amqp(node)
        exchange(c, "ends", "fanout")
        c.declare("end")
        waits = table(x_dead_letter_exchange="ends", x_dead_letter_strategy="at-least-once", x_max_length=0)
        c.declare("source", arguments=waits)
        assert not publish(c, range(10), "", "source")
        (was,) = node.ctl("cluster", "partitions")
        (follower,) = set(was["replicas"].split(",")) - {str(was["leader"])}
        node.ctl("cluster", "drain", follower, "--replicas", "--wait", timeout=60)
        (now,) = node.ctl("cluster", "partitions")
        assert now["epoch"] > was["epoch"], now
        count(c, "end")  # it is answered in the new epoch
        bind(c, "end", "ends")
        has_once(c, "end", range(10))


def each_step_waits_for_its_commit(cluster):
    """While the disks of both followers hang, nothing is synced."""
    leader = cluster.controller()
    source, target = queue_led_by(cluster, leader, "source"), queue_led_by(cluster, leader, "target")
    c, looks = amqp(leader), amqp(leader)
    looks.declare("in memory", exclusive=True)
    c.declare(source, arguments=into("in memory", x_max_length=0))
    looks.declare(target)
    c.declare("from memory", exclusive=True, arguments=into(target, x_max_length=0))
    c.publish(source, b"0")
    c.publish("from memory", b"0")
    eventually(lambda: count(looks, "in memory") == count(looks, target) == 1)
    deleted, deleter = queue_led_by(cluster, leader, "deleted"), amqp(leader)
    looks.declare("heir", exclusive=True)
    deleter.declare(deleted, arguments=into("heir", x_max_length=0))
    time.sleep(0.1)
    with contextlib.ExitStack() as held:
        for follower in (n for n in cluster.living() if n is not leader):
            held.enter_context(thread_held(follower.pid, "sync"))
        deleter.publish(deleted, b"0")  # its intent is never committed, and need not be
        deleter.method(1, 50, 40, b"\0\0" + shortstr(deleted) + b"\4")
        for _ in range(3):
            c.publish(source, b"0")
            c.publish("from memory", b"0")
            time.sleep(0.05)
        arrived = count(looks, "in memory"), count(looks, target)
    assert arrived[0] == 1, "sent before its intent was committed"
    assert arrived[1] < 4, "the next were sent before the target had committed"
    eventually(lambda: count(looks, "in memory") == count(looks, target) == 4)
    eventually(lambda: count(looks, "heir") == 1)


@test("slow")
def a_deletion_waits_for_dead_letters_that_keep_leaving():
    """Each of the 30 batches waits 50 ms for the target's fsync, so together they take more than a second."""
    with fault_cluster(1, loopback=True, independent=True) as cluster:
        shimmed(cluster)
        node = cluster.nodes[1].start(wait="ready")
        cluster.add_user()
        c, messages = amqp(node), [("source", bytes(100_000), b"")] * 90
        c.declare("target")
        c.declare("source", arguments=into("target"))
        assert not publish_confirmed(c, "", messages)
        last = [c.get("source") for _ in messages][-1][0]
        node.disk.sync_ms = 50
        c.method(1, 60, 120, struct.pack(">QB", last, 1))  # basic.nack of all, without requeue
        delete_queue(c, "source")
        node.disk.sync_ms = 0
        if PATIENCE > 1:  # a sanitized server can exceed the 6 s for which the reply waits
            eventually(lambda: count(c, "target") == len(messages))
        assert (arrived := count(c, "target")) == len(messages), arrived


@test("slow", "faults")
def through_a_gateway_returns_are_counted_and_refusals_go_on():
    with formed() as cluster:
        each_step_waits_for_its_commit(cluster)
        eventually(lambda: healthy(cluster), retry=UNREACHABLE)
        gateway, leader, _ = cluster.living()
        for node in (gateway, leader):  # if it was fenced, it leads nothing until it has settled
            eventually(
                lambda n=node: len({p["leader"] for p in n.ctl("cluster", "partitions")}) == 3, retry=UNREACHABLE
            )
        queue, small = queue_led_by(cluster, leader), queue_led_by(cluster, leader, "small")
        c = amqp(gateway)
        c.declare("end")
        c.declare(small, arguments=into("end", x_max_length=1, x_overflow="reject-publish-dlx"))
        assert publish(c, range(5), "", small) == 4
        has_once(amqp(gateway), "end", range(1, 5))

        # Exclusive queues, each on a node that does not lead its partition.
        mine, sink = queue_led_by(cluster, leader, "mine"), queue_led_by(cluster, gateway, "sink")
        owner = amqp(leader)
        owner.declare(sink, exclusive=True)
        c.declare(mine, exclusive=True, arguments=into(sink, x_message_ttl=5))
        assert not publish(c, range(3), "", mine)
        has_once(owner, sink, range(3))

        # The rejected outlive their queue, though its followers let go of it at once.
        doomed, hasty = queue_led_by(cluster, leader, "doomed"), amqp(gateway)
        hasty.declare(doomed, arguments=into(sink))
        assert not publish(hasty, range(2000), "", doomed)
        hasty.consume(doomed)
        last = [hasty.delivery() for _ in range(2000)][-1][0]
        hasty.send(
            hasty.frame(1, 1, struct.pack(">HHQB", 60, 120, last, 1))
            + hasty.frame(1, 1, struct.pack(">HHH", 50, 40, 0) + shortstr(doomed) + b"\4")
        )
        has_once(owner, sink, range(2000))

        c.declare(queue, arguments=into("end", x_delivery_limit=3))
        assert not publish(c, [7], "", queue)
        for i in range(4):
            c.nack(c.get(queue)[0])
            c.sync()
            if i == 1:
                leader.kill()
        has_once(c, "end", [7])
        assert count(c, queue) == 0


if __name__ == "__main__":
    run_tests()
