"""GOMSG PUBLISH and GOMSG PRODUCE: all or nothing with the keys, and exactly once at the target, through
kill -9, power cuts, failover, handover and cut networks."""

import binascii
import contextlib
import itertools
import site
import struct
import time
import types
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from amqp_cluster import amqp, formed, healthy, node_id, queue_led_by
from amqp_methods import bind, count, exchange, table
from backups import SMALL, back_up, restored
from corruption import cut_power
from node import UNREACHABLE, Node, eventually, thread_held
from outbox_load import Writers, drain, values
from refusals import command_error
from runner import LONG, run_tests, test
from wire import Amqp, Kafka, Resp, RespError, batch, longstr, shortstr, unvarint

PARTITIONS = 32


def clients(node):
    return Resp(node.ports["resp"]), Kafka(node.ports["kafka"]), Amqp(node.ports["amqp"])


def transaction(r, *commands):
    return r.pipeline([("MULTI",), *commands, ("EXEC",)])[-1]


def first_record(k, topic, partition):
    """Its key, value and headers."""
    data, at = eventually(lambda: k.fetch(topic, partition, 0)[2]), 61

    def number():
        nonlocal at
        n, at = unvarint(data, at)
        return n

    def text():
        nonlocal at
        n = number()
        at += max(n, 0)
        return None if n < 0 else data[at - n : at]

    for _ in range(4):
        number()
    return text(), text(), [(text(), text()) for _ in range(number())]


def settled(node):
    eventually(lambda: admin(node, "outbox") == [])


@test
def alone_in_transactions_and_in_scripts():
    with Node() as node:
        node.start()
        r, k, c = clients(node)
        assert k.create_topic("t", 1) == k.create_topic("wide", 10) == 0
        for queue in ("a", "b", "late"):
            c.declare(queue)
        c.declare("s", arguments=table(x_queue_type="stream"))
        exchange(c, "all", "fanout")
        exchange(c, "later", "x-delayed-message", table(x_delayed_type="fanout"))
        for queue, source in (("a", "all"), ("b", "all"), ("s", "all"), ("late", "later")):
            bind(c, queue, source)

        # As Kafka's Java client: murmur2("foobar") is -790332482.
        assert r.call("GOMSG", "PRODUCE", "wide", "foobar", "", "HEADER", "h", "1") == 6
        assert first_record(k, "wide", 6) == (b"foobar", b"", [(b"h", b"1")])
        assert r.call("GOMSG", "PRODUCE", "wide", "foobar", "v", "PARTITION", 9) == 9
        assert first_record(k, "wide", 9) == (b"foobar", b"v", [])
        assert r.call("GOMSG", "PUBLISH", "", "nobody", "x") == 0

        options = ("VHOST", "/", "HEADER", "h", "1", "PROPERTY", "content-type", "text/plain")
        assert r.call("GOMSG", "PUBLISH", "", "a", "x", *options, "PROPERTY", "priority", 3) == 1
        eventually(lambda: count(c, "a"))
        c.method(1, 60, 70, b"\0\0" + shortstr("a") + b"\1")
        c.expect(60, 71)
        properties = struct.pack(">H", 0xB800) + shortstr("text/plain") + longstr(table(h="1")) + b"\2\3"
        assert c.read_frame()[2][12:] == properties and c.read_frame()[2] == b"x"

        post = "redis.call('gomsg', 'produce', 't', 'k', ARGV[1]) "
        post += "return redis.call('gomsg', 'publish', 'all', '', ARGV[1])"
        library = f"#!lua name=l\nredis.register_function('post', function(KEYS, ARGV) {post} end)"
        r.call("FUNCTION", "LOAD", library)
        both = [("GOMSG", "PRODUCE", "t", "k", 0), ("GOMSG", "PUBLISH", "all", "", 0)]
        assert transaction(r, ("SET", "k", 0), *both, ("SET", "other", 0)) == [b"OK", 0, 3, b"OK"]
        assert r.call("EVAL", "redis.call('set', KEYS[1], 1) " + post, 1, "k", 1) == 3
        assert r.call("FCALL", "post", 1, "k", 2) == 3
        assert transaction(r, ("EVAL", post, 1, "k", 3)) == [3]
        settled(node)
        # Without a key: in the order of the connection.
        assert r.call("EVAL", post, 0, 4) == 3
        assert transaction(r, *[(*command[:-1], 5) for command in both]) == [0, 3]
        r.pipeline([(*command[:-1], n) for n in range(6, 3000) for command in both])
        r.call("GOMSG", "PUBLISH", "later", "", "hour", "HEADER", "x-delay", 3600000)
        r.call("GOMSG", "PUBLISH", "later", "", "soon", "HEADER", "x-delay", 1)
        assert r.call("DBSIZE") == 2
        settled(node)
        everything = [b"%d" % n for n in range(3000)]
        assert values(k, "t") == values(k, "s") == everything
        assert drain(c, "a", 3000) == drain(c, "b", 3000) == drain(c, "s", 3000) == everything
        assert drain(c, "late", 1) == [b"soon"]
        assert node.metric("gomsg_outbox_carried_total") == 4 * 3000 + 5


@test
def what_is_refused_changes_nothing():
    with Node("--amqp.message_max_bytes=4096", "--kafka.message_max_bytes=2048") as node:
        node.start()
        r, k, c = clients(node)
        assert k.create_topic("t", 1) == 0
        c.declare("q")
        c.declare("s", arguments=table(x_queue_type="stream"))
        good = ("GOMSG", "PRODUCE", "t", "k", "v")
        publish = ("PUBLISH", "", "q", "v")
        for words, command in (
            ("no topic 'none'", ("PRODUCE", "none", "k", "v")),
            ("partitions 0 to 0", ("PRODUCE", "t", "k", "v", "PARTITION", 1)),
            ("not an integer", ("PRODUCE", "t", "k", "v", "PARTITION", -1)),
            ("at most 2048", ("PRODUCE", "t", "k", "v" * 2048)),
            ("at most 2048", ("PUBLISH", "", "s", "v" * 2048)),
            ("not x-amqp", ("PRODUCE", "t", "k", "v", "HEADER", "x-amqp", "")),
            ("syntax", ("PRODUCE", "t", "k", "v", "HEADER", "h")),
            ("syntax", ("PRODUCE", "t", "k", "v", "VHOST", "/")),
            ("no exchange 'none'", ("PUBLISH", "none", "q", "v")),
            ("in vhost 'none'", (*publish, "VHOST", "none")),
            ("is internal", ("PUBLISH", "amq.rabbitmq.trace", "q", "v")),
            ("255 bytes", ("PUBLISH", "", "q" * 256, "v")),
            ("at most 4096", ("PUBLISH", "", "q", "v" * 4097)),
            ("into a frame", (*publish, "HEADER", "h", "v" * 131072)),
            ("not CC or BCC", (*publish, "HEADER", "CC", "q")),
            ("not a property", (*publish, "PROPERTY", "colour", "red")),
            ("not a property", (*publish, "PROPERTY", "priority", 256)),
            ("expiration", (*publish, "PROPERTY", "expiration", "soon")),
            ("user-id", (*publish, "PROPERTY", "user-id", "root")),
        ):
            assert words in command_error(r, "GOMSG", *command), command
            answer = str(transaction(r, ("SET", "k", 1), good, ("GOMSG", *command)))
            assert answer.startswith("EXECABORT") and words in answer, answer
        assert "EXECABORT" in str(transaction(r, ("SET", "k", 1), good, ("CLIENT", "LIST")))
        assert "EXECABORT" in str(transaction(r, good, ("GOMSG", "status")))
        r.pipeline([("MULTI",), good, ("DISCARD",), ("WATCH", "w"), ("SET", "w", 1)])
        assert transaction(r, good) is None
        script = "return redis.call('gomsg', unpack(ARGV))"
        assert "read-only" in command_error(r, "EVAL_RO", script, 0, *good[1:])
        assert "read-only" in command_error(r, "EVAL", "#!lua flags=no-writes\n" + script, 0, *good[1:])
        assert "not allowed from script" in command_error(r, "EVAL", script, 0, "status")
        settled(node)
        assert r.call("EXISTS", "k") == 0 and values(k, "t") == [] and count(c, "q") == 0
        rules_are_obeyed(node, r, c)


def rules_are_obeyed(node, control, c):
    def logged_in(name):
        r = Resp(node.ports["resp"])
        r.call("AUTH", name, "secret")
        return r

    produce, publish = ("GOMSG", "PRODUCE", "t", "k", "v"), ("GOMSG", "PUBLISH", "amq.topic", "a.b", "v")
    control.call("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", "-@dangerous")
    control.call("ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@read", "+gomsg|status")
    app, reader = logged_in("app"), logged_in("reader")
    assert "NOPERM" in command_error(reader, *produce) and "NOPERM" in command_error(app, "GOMSG", "status")
    assert reader.call("GOMSG", "status") and app.call(*produce) == 0
    assert "NOPERM access to vhost" in command_error(app, *publish)
    admin(node, "permission", "set", "app", "/", "", "^amq.topic$", "")
    assert app.call(*publish, "PROPERTY", "user-id", "app") == 0
    assert "NOPERM write access to exchange" in command_error(app, "GOMSG", "PUBLISH", "", "q", "v")
    admin(node, "permission", "set-topic", "app", "/", "amq.topic", "^mine", "")
    assert "NOPERM write access to routing key" in command_error(app, *publish)
    assert "NOPERM" in command_error(app, "GOMSG", "PRODUCE", "s", "k", "v")  # by the stream queue's rules
    admin(node, "acl", "add", "--deny", "app", "write", "topic:t")
    assert "NOPERM write access to topic" in command_error(app, *produce)
    assert "NOPERM write access to topic" in command_error(app, "EVAL", "redis.call(unpack(ARGV))", 0, *produce)


@test
def a_full_target_holds_up_only_what_goes_there():
    with Node("--kv.outbox_max_bytes=64KiB") as node:
        node.start()
        r, _, c = clients(node)
        for queue in ("full", "doomed"):
            c.declare(queue, arguments=table(x_max_length=50, x_overflow="reject-publish"))
        c.declare("free")

        def send(queue, n):
            return transaction(r, ("INCR", "{k}" + queue), ("GOMSG", "PUBLISH", "", queue, b"%1000d" % n))

        def fill(queue):
            assert all(send(queue, n) == [n + 1, 1] for n in range(50))
            eventually(lambda: count(c, queue) == 50 and queue not in str(admin(node, "outbox")))
            return next(n for n in range(50, 200) if isinstance(send(queue, n), RespError))

        sent, doomed = fill("full"), fill("doomed")
        assert "OUTBOXFULL" in str(send("full", 0)) and int(r.call("GET", "{k}full")) == sent
        assert send("free", 0) == [1, 1]
        script = "redis.call('set', KEYS[1], 1) redis.call('GOMSG', 'PUBLISH', '', 'full', '')"
        assert "OUTBOXFULL" in command_error(r, "EVAL", script, 1, "{k}script") and not r.call("EXISTS", "{k}script")
        r.call("FUNCTION", "LOAD", f"#!lua name=l\nredis.register_function('f', function(KEYS) {script} end)")
        assert "OUTBOXFULL" in command_error(r, "FCALL", "f", 1, "{k}script") and not r.call("EXISTS", "{k}script")
        assert "is full" in admin(node, "why", "outbox")[0]["finding"]

        for bound, state in (("1MiB", "open"), ("64KiB", "full")):
            admin(node, "config", "set", "kv.outbox_max_bytes", bound)
            eventually(lambda state=state: {row["state"] for row in admin(node, "outbox")} == {state})

        r.call("SWAPDB", 0, 1)
        r.call("FLUSHALL")
        r.call("SAVE")
        node.kill()
        node.start()
        r, _, c = clients(node)
        rows = {row["target"]: (row["waiting"], row["state"]) for row in admin(node, "outbox")}
        rows.pop("free", None)
        assert rows == {"full": (sent - 50, "full"), "doomed": (doomed - 50, "full")}, rows
        assert node.metric("gomsg_outbox_waiting") >= sent + doomed - 100
        c.method(1, 50, 40, b"\0\0" + shortstr("doomed") + b"\0")
        c.expect(50, 41)
        assert [int(body) for body in drain(c, "full", sent)] == list(range(sent))
        settled(node)
        assert node.metric("gomsg_outbox_dropped_total") == doomed - 50
        assert send("full", 0) == [1, 1] and count(c, "free") == 1


@test("long")
def many_lanes_that_are_stuck_take_turns():
    """A slow machine only tries less often."""
    lanes = 1500
    with Node("--node.threads=1", "--log.fsync=never") as node:
        node.start()
        r, _, c = clients(node)
        for queue in map(str, range(lanes)):
            c.declare(queue, durable=False, arguments=table(x_max_length=1, x_overflow="reject-publish"))
            c.publish(queue, b"first")
        c.sync()
        r.pipeline([("GOMSG", "PUBLISH", "", queue, "second") for queue in range(lanes)])

        def tries():
            return node.metric("gomsg_amqp_letters_retries_total")

        eventually(lambda: tries() > 20 * lanes, 60)
        began, before = time.monotonic(), tries()
        eventually(lambda: tries() > before + 4 * lanes, 60)
        assert (tries() - before) / (time.monotonic() - began) < 2000
        for queue in map(str, range(lanes)):
            c.purge(queue)
        settled(node)
        assert all(count(c, str(queue)) == 1 for queue in range(lanes))


@test("long-form")
def kills_and_power_cuts_part_nothing():
    with Node("--kv.ack=quorum") as node:
        node.start()
        w = Writers(lambda _: Resp(node.ports["resp"]), *clients(node)[1:], 1)
        for i in range(60 if LONG else 4):
            w.go_on()
            node.kill()
            if i % 2:
                cut_power(types.SimpleNamespace(data=node.data))
            node.start()
        w.stop()
        settled(node)
        _, k, c = clients(node)
        assert w.check([v for p in range(3) for v in values(k, "t", p)], c), "an acknowledged one is lost"


@test
def a_backup_under_load_parts_nothing():
    with Node(*SMALL) as node:
        node.start()
        w = Writers(lambda _: Resp(node.ports["resp"]), *clients(node)[1:], 1)
        w.go_on()
        back_up(node, node.root + "/backup")
        w.stop()
        with restored(node.root + "/backup") as new:
            w.connect = lambda _: Resp(new.ports["resp"])
            r, k, c = clients(new)
            r.pipeline([command for key in w.acked for command in w.commands(key, 10**9)])
            settled(new)
            w.check([v for p in range(3) for v in values(k, "t", p)], c)


def remembered(k, topic):
    """The producers of its partition 0 and their last numbers, as bytes in any order; None: it does not lead."""
    k.request(61, 0, b"\0\2" + bytes([len(topic) + 1]) + topic.encode() + b"\2" + bytes(6))
    answer = k.response()
    at = answer.index(topic.encode()) + len(topic) + 5
    if answer[at : at + 2] != b"\0\0":
        return None
    return {answer[at + 4 + 37 * i :][:24] for i in range(answer[at + 3] - 1)}


def trim(k, topic):
    """All goes; returns what is remembered of it."""
    k.request(21, 0, struct.pack(">i", 1) + k.string(topic) + struct.pack(">iiqi", 1, 0, -1, 10000))
    answer = k.response()
    assert answer[-2:] == b"\0\0" and struct.unpack(">q", answer[-10:-2])[0] > 0
    return remembered(k, topic)


@test
def what_was_trimmed_is_remembered():
    """Or a sender that has not noted its arrival would deliver it again."""
    with Node(*SMALL, "--kv.ack=quorum") as node:
        node.start()
        r, k, _ = clients(node)
        assert k.create_topic("trimmed", 1) == 0
        for key in "abcdefgh":
            transaction(r, ("INCR", key), ("GOMSG", "PRODUCE", "trimmed", key, key))
        settled(node)
        senders = trim(k, "trimmed")
        assert len(senders) > 1
        back_up(node, node.root + "/backup")
        for _ in range(2):  # from a frame of the ledger, then from the whole
            node.kill()
            node.start()
        assert remembered(clients(node)[1], "trimmed") == senders
        with restored(node.root + "/backup") as new:
            assert remembered(clients(new)[1], "trimmed") == senders


def followers_remember_what_was_trimmed(cluster, ids, connect):
    """One of them was away, and never has the records."""
    nodes = cluster.living()
    assert nodes[0].kafka(20).create_topic("trimmed", 1, 3) == 0
    first = eventually(
        lambda: [n for n in nodes if n.kafka(20).produce("trimmed", 0, batch([b""]))[0] == 0],
        retry=UNREACHABLE,
    )[0]
    partition = int(next(Path(first.data).glob("p-*/topic/trimmed-0")).parents[1].name[2:])
    away, there = (n for n in nodes if n is not first)
    away.stop()
    for key in "abcdefgh":
        r = eventually(lambda key=key: connect(key), retry=(OSError, UNREACHABLE))
        r.sock.settimeout(60)  # who was stopped may hold up commits until it is fenced
        r.call("GOMSG", "PRODUCE", "trimmed", key, key)
    eventually(lambda: not first.ctl("outbox", "--local") and not there.ctl("outbox", "--local"), retry=UNREACHABLE)
    turns = itertools.cycle([(first, there), (there, first)])  # leaderships move to even out
    eventually(
        lambda: len(set(values(next(turns)[0].kafka(20), "trimmed"))) == 9, retry=UNREACHABLE
    )  # a parked outbox is not listed

    def trimmed():
        leader, follower = next(turns)
        senders = trim(leader.kafka(20), "trimmed")
        return senders and (senders, follower)

    senders, follower = eventually(trimmed, retry=(AssertionError, UNREACHABLE))
    away.start()
    away.wait_ready()
    eventually(lambda: healthy(cluster), retry=UNREACHABLE)
    for node in (away, follower):
        eventually(
            lambda node=node: node.ctl("cluster", "transfer-leader", partition, ids[node]) is not None,
            retry=UNREACHABLE,
        )
        found = eventually(
            lambda node=node: None if (x := remembered(node.kafka(20), "trimmed")) is None else [x],
            retry=UNREACHABLE,
        )
        assert found == [senders]


def partition_of(key):
    return binascii.crc_hqx(key.encode(), 0) % 16384 * PARTITIONS // 16384


def nothing_leaves_before_it_is_committed(cluster):
    """While the disks of both followers hang, nothing is synced. An exclusive queue needs no commit."""
    leader = cluster.controller()
    c, r, queue = amqp(leader), leader.resp(20), queue_led_by(cluster, leader)
    r.call("AUTH", "rig", "rig")
    c.declare(queue, exclusive=True)
    assert r.call("GOMSG", "PUBLISH", "", queue, "first") == 1
    eventually(lambda: count(c, queue) == 1 and not leader.ctl("outbox", "--local"), retry=UNREACHABLE)
    with contextlib.ExitStack() as held:
        for follower in (n for n in cluster.living() if n is not leader):
            held.enter_context(thread_held(follower.pid, "sync"))
        r.send(r.encode("GOMSG", "PUBLISH", "", queue, "second"))
        eventually(lambda: count(c, queue) == 2 or leader.ctl("outbox", "--local"), retry=UNREACHABLE)
        arrived = count(c, queue)
    assert arrived == 1, "sent before its intent was committed"
    eventually(lambda: count(c, queue) == 2 and healthy(cluster), retry=UNREACHABLE)


@test("slow", "long-form", "faults")
def a_cluster_loses_and_repeats_nothing():
    with formed(loopback=None if LONG else True, kv_ack="quorum") as cluster:
        nodes = cluster.living()
        ids = {n: node_id(cluster, n) for n in nodes}
        turns = itertools.cycle(nodes)
        nothing_leaves_before_it_is_committed(cluster)

        def leader_id(via, key):
            return via.ctl("cluster", "partitions")[partition_of(key)]["leader"]

        def connect(key):
            r = next(turns).resp(1)
            if any(isinstance(a, RespError) for a in r.pipeline([("AUTH", "rig", "rig"), ("EXISTS", key)])):
                raise OSError("not its leader")
            return r

        def replaced(node, via):
            eventually(
                lambda: all(p["leader"] != ids[node] for p in via.ctl("cluster", "partitions")), retry=UNREACHABLE
            )

        def kill(node, via, key):
            node.kill()
            replaced(node, via)
            node.start()
            node.wait_ready()

        def pause(node, via, key):
            node.pause()
            replaced(node, via)
            node.resume()

        def cut(node, via, key):
            cluster.net.split([node.index], [n.index for n in nodes if n is not node])
            replaced(node, via)
            cluster.net.heal()

        def hand_over(node, via, key):
            eventually(
                lambda: via.ctl("cluster", "transfer-leader", partition_of(key), ids[via]) is not None,
                retry=UNREACHABLE,
            )
            eventually(lambda: leader_id(via, key) == ids[via], retry=UNREACHABLE)

        def records(partition):
            for n in nodes:
                if n.kafka(20).fetch("t", partition, 0)[0] == 0:
                    return values(n.kafka(20), "t", partition) or [b""]
            return None

        w = Writers(connect, nodes[0].kafka(20), amqp(nodes[0]), 3)
        faults = [hand_over, kill] + [pause] * LONG + [cut] * (not cluster.loopback)
        for fault, key in zip(faults * (5 if LONG else 1), itertools.cycle(["key0", "key1", "key2"])):
            w.go_on()
            leader = eventually(lambda key=key: leader_id(nodes[0], key))  # once, because leaders still move
            node = next(n for n in nodes if ids[n] == leader)
            fault(node, next(n for n in nodes if n is not node), key)
            eventually(lambda: healthy(cluster), retry=UNREACHABLE)
        w.go_on()
        w.stop()
        eventually(lambda: not any(n.ctl("outbox", "--local") for n in nodes), retry=UNREACHABLE)
        total, c = sum(map(len, w.lists().values())), amqp(nodes[1])

        def arrived():
            """Leaderships go back to who has returned, and no node lists the outbox of a partition on its way."""
            got = [
                v
                for p in range(3)
                for v in eventually(lambda p=p: records(p), retry=(AssertionError, UNREACHABLE))
                if v
            ]
            assert min(len(got), count(c, "q")) >= total, (len(got), total)
            return got

        assert w.check(eventually(arrived, retry=(AssertionError, UNREACHABLE)), c), "an acknowledged one is lost"
        followers_remember_what_was_trimmed(cluster, ids, connect)


if __name__ == "__main__":
    run_tests()
