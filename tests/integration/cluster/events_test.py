#!/usr/bin/env python3
"""Topology events and maintenance notifications, as gomsg-events(7) promises them."""

import json
import re
import shutil
import site
import struct
import subprocess
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import Admin, Client, Rabbit, redis, write
from amqp_cluster import amqp, formed, healthy, node_id, queue_led_by
from node import BUILD, PATIENCE, UNREACHABLE, Node, eventually
from reassignment_fixture import fill, join
from runner import TOP, run_tests, test
from server_checks import REMOVAL_ERRORS, expect_errors
from wire import Amqp, AmqpClosed, FetchError, Resp, RespError, longstr, shortstr

CHANNEL, TOPIC, EXCHANGE = "__gomsg__:events", "__gomsg_events", "amq.gomsg.events"


def refused(call, *args):
    try:
        call(*args)
    except (RespError, AmqpClosed) as e:
        return str(e)
    raise AssertionError(f"{args} was allowed")


def subscribe(r):
    assert r.call("SUBSCRIBE", CHANNEL)[2] == 1
    return lambda: r.reply()[2]


def bind(c, queue, key="#", **flags):
    c.declare(queue, **flags)
    Rabbit.bind(c, queue, EXCHANGE, key)
    c.consume(queue, no_ack=True)
    return lambda: c.delivery()[2]


def until(next_text, **wanted):
    """The texts up to the first event with these members."""
    texts = [next_text()]
    while not wanted.items() <= json.loads(texts[-1]).items():
        texts.append(next_text())
    return texts


def ask_for_topic(kafka):
    """Metadata 4 without auto-creation, as a consumer sends it."""
    kafka.request(3, 4, struct.pack(">i", 1) + kafka.string(TOPIC) + b"\0")
    kafka.response()


def in_topic(kafka, timeout=30, **wanted):
    def look():
        texts = [value for _, value in kafka.read_all(TOPIC, 0)]
        return until(iter([*texts, None]).__next__, **wanted) if holds(texts, **wanted) else None

    return eventually(look, timeout, 0.05, retry=FetchError)


def holds(texts, **wanted):
    return any(wanted.items() <= json.loads(text).items() for text in texts)


def ids(texts):
    return [tuple(map(int, json.loads(text)["id"].split("-"))) for text in texts]


def without_id_and_time(texts):
    return [{k: v for k, v in json.loads(text).items() if k not in ("id", "time")} for text in texts]


@test
def three_protocols_carry_the_same_text():
    with Node().start() as node:
        admin, kafka, other = Admin(node), Client(node), Amqp(node.ports["amqp"])
        assert kafka.topics()[0] == {}
        assert "NOT_FOUND" in refused(Rabbit.send_to, Amqp(node.ports["amqp"]), EXCHANGE, "k")
        from_queue = bind(Amqp(node.ports["amqp"]), "all", exclusive=True)
        from_picky = bind(Amqp(node.ports["amqp"]), "picky", "vhost.*")
        ask_for_topic(kafka)
        patterns = Resp(node.ports["resp"])
        patterns.call("PSUBSCRIBE", "*")
        from_channel = subscribe(Resp(node.ports["resp"]))

        admin("vhost add v")
        other.declare(b'q"\\\x1b\xc3\xa4')
        other.method(1, 50, 40, b"\0\0" + shortstr(b'q"\\\x1b\xc3\xa4') + b"\0")
        other.expect(50, 41)
        assert kafka.create_topic("t", 2) == 0 == kafka.code(37, 0, "iis", [("t", 3, -1)], 5000, b"\0")
        assert kafka.code(20, 1, "iis", ["t"], 5000) == 0
        admin("vhost delete v")

        texts = until(from_channel, type="vhost.deleted")[-7:]
        queue = {"vhost": "/", "queue": 'q"\\\x1bä', "durable": True, "exclusive": False}
        assert without_id_and_time(texts) == [
            {"type": "vhost.created", "vhost": "v"},
            {"type": "queue.created", **queue},
            {"type": "queue.deleted", **queue},
            {"type": "topic.created", "topic": "t", "partitions": 2},
            {"type": "topic.changed", "topic": "t", "partitions": 3},
            {"type": "topic.deleted", "topic": "t", "partitions": 3},
            {"type": "vhost.deleted", "vhost": "v"},
        ]
        assert until(from_queue, type="vhost.deleted")[-7:] == texts
        assert until(from_picky, type="vhost.deleted") == [texts[0], texts[-1]]
        first, *rest = in_topic(kafka, type="vhost.deleted")
        assert holds([first], type="topic.created", topic=TOPIC) and rest == texts
        assert patterns.call("PING") == [b"pong", b""]

        node.kill()
        node.start()
        again = in_topic(Client(node), type="queue.deleted", queue="all")
        assert again[:8] == [first, *texts] and holds(again[8:], type="node.started", epoch=2)
        assert ids(again) == sorted(set(ids(again)))


@test
def the_topic_goes_on_when_ids_step_back():
    with Node().start() as node:
        ask_for_topic(Client(node))
        raft, older = Path(node.data) / "raft", Path(node.root) / "older"
        shutil.copytree(raft, older)
        for i in range(20):
            Admin(node)(f"vhost add v{i}")
        in_topic(Client(node), vhost="v19")
        node.stop()
        shutil.rmtree(raft)
        older.rename(raft)
        node.start()
        Admin(node)("vhost add after")
        in_topic(Client(node), vhost="after")


@test
def no_client_forges_an_event():
    with Node().start() as node:
        admin = Admin(node)
        admin.user("root", "administrator")
        from_channel = subscribe(Resp(node.ports["resp"]))
        from_queue = bind(Amqp(node.ports["amqp"]), "watch")
        r, kafka = redis(node, "root"), Client(node, "root")
        assert "NOPERM" in refused(r.call, "PUBLISH", CHANNEL, "x")
        assert "NOPERM" in refused(r.call, "EVAL", "return redis.call('publish', ARGV[1], 'x')", 0, CHANNEL)
        assert kafka.create_topic(TOPIC, 1) == 29
        ask_for_topic(kafka)
        assert write(kafka, TOPIC) == 29
        assert "internal" in refused(Rabbit(node, "root").send_to, EXCHANGE, "k")

        c = Rabbit(node, "root")
        c.declare_exchange("side")
        c.method(1, 40, 30, b"\0\0" + shortstr(EXCHANGE) + shortstr("side") + shortstr("#") + b"\0" + longstr(b""))
        c.expect(40, 31)
        c.send_to("side", "k")
        dead_to = shortstr("x-dead-letter-exchange") + b"S" + longstr(EXCHANGE.encode())
        dead_to += shortstr("x-dead-letter-strategy") + b"S" + longstr(b"at-most-once")
        c.declare("dying", arguments=dead_to)
        c.publish("dying", b"x")
        c.nack(eventually(lambda: c.get("dying"))[0], requeue=False)
        eventually(lambda: node.metric("gomsg_amqp_letters_dropped_total") == 1)

        admin("vhost add last")
        for source in (from_channel, from_queue):
            until(source, type="vhost.created")  # all before it is JSON


@test
def only_who_may_run_the_verb_listens():
    with Node().start() as node:
        admin = Admin(node)
        admin.user("ada")
        admin.user("eve")
        admin("acl add --deny eve run verb:cluster.events")
        assert "NOPERM" in refused(redis(node, "eve").call, "SUBSCRIBE", "other", CHANNEL)
        assert "ACCESS_REFUSED" in refused(bind, Rabbit(node, "eve"), "q")
        assert Client(node, "eve").topics([TOPIC])[0][TOPIC][0] == 29
        assert Client(node).topics()[0] == {}
        ada = Client(node, "ada")
        assert ada.topics([TOPIC])[0][TOPIC][0] == 0 == ada.fetch(TOPIC, 0, 0)[0]
        assert Client(node, "eve").fetch(TOPIC, 0, 0)[0] == 29 == ada.code(20, 1, "iis", [TOPIC], 5000)

        r = redis(node, "ada")
        from_channel = subscribe(r)
        admin("vhost add seen")
        until(from_channel, vhost="seen")
        admin("acl add --deny ada run verb:cluster.events")
        admin("vhost add secret")
        assert r.at_end()


@test
def gomsgctl_follows():
    with Node().start() as node:
        command = [f"{BUILD}/gomsgctl", f"--data-dir={node.data}", "cluster", "events", "--follow"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as ctl:
            try:
                eventually(lambda: Resp(node.ports["resp"]).call("PUBSUB", "NUMSUB", CHANNEL)[1] == 1)
                Admin(node)("vhost add v")
                assert holds([ctl.stdout.readline()], type="vhost.created", vhost="v")
            finally:
                node.stop()
            assert ctl.wait() == 3


def asking_for_notifications(node):
    r = node.resp(timeout=30 * PATIENCE)
    assert "RESP3" in refused(r.call, "CLIENT", "MAINT_NOTIFICATIONS", "ON")
    r.call("HELLO", 3)
    assert "syntax" in refused(r.call, "CLIENT", "MAINT_NOTIFICATIONS", "ON", "moving-endpoint-type", "?")
    assert r.call("CLIENT", "MAINT_NOTIFICATIONS", "ON", "moving-endpoint-type", "internal-ip") == b"OK"
    return r


def leaders_of_slots(node):
    rows = node.resp().call("CLUSTER", "SLOTS")
    return {slot: b"%s:%d" % (to[0], to[1]) for first, last, to, *_ in rows for slot in range(first, last + 1)}


def follow_until_unused(r, leaders, node):
    """Routes by notifications alone, until no slot is left to that node; the words that came."""
    words = []
    while b"%s:%d" % (node.host.encode(), node.ports["resp"]) in leaders.values():
        word, _, moves = r.reply()
        words.append(word)
        for source, target, ranges in moves if word == b"SMIGRATED" else ():
            for first, last in re.findall(rb"(\d+)-(\d+)", ranges):
                assert source != target
                leaders.update(dict.fromkeys(range(int(first), int(last) + 1), target))
    return words


def settled(cluster):
    def even():
        return healthy(cluster) and len({n["leads"] for n in cluster.living()[0].ctl("cluster", "nodes")}) == 1

    eventually(even, 60, 0.1, retry=UNREACHABLE)


@test
def a_drain_is_told_to_listeners_and_to_redis_clients():
    with formed(cluster_total_partitions=6) as cluster:
        settled(cluster)
        node, watcher = cluster.nodes[1], cluster.nodes[2]
        number, leaders = node_id(cluster, node), leaders_of_slots(node)
        from_channel = subscribe(watcher.resp(timeout=30 * PATIENCE))
        asking, silent = asking_for_notifications(node), asking_for_notifications(node)
        silent.call("CLIENT", "MAINT_NOTIFICATIONS", "OFF")

        watcher.ctl("cluster", "drain", number)
        told = until(from_channel, type="node.drained", node=number, of="leaders")
        assert holds(told, type="node.draining", node=number, name=node.name)
        assert sum(holds([text], type="partition.leader", former=number) for text in told) == 2
        words = follow_until_unused(asking, leaders, node)
        assert b"SMIGRATING" in words and words[-1] == b"SMIGRATED", words
        eventually(lambda: leaders_of_slots(watcher) == leaders)
        assert silent.call("PING") == b"PONG"
        watcher.ctl("cluster", "undrain", number)
        until(from_channel, type="node.undrained", node=number)


@test("faults")
def moves_and_a_removal_are_told():
    expect_errors(*REMOVAL_ERRORS)
    with formed(cluster_total_partitions=3, cluster_replication_factor=2) as cluster:
        node, watcher = cluster.nodes[3], cluster.nodes[1]
        number = node_id(cluster, node)
        from_channel = subscribe(watcher.resp(timeout=30 * PATIENCE))
        watcher.ctl("cluster", "drain", number, "--replicas")
        told = until(from_channel, type="node.drained", node=number, of="replicas")
        started, finished = (
            sorted((e["partition"], e["to"]) for e in map(json.loads, told) if e["type"] == word)
            for word in ("move.started", "move.finished")
        )
        assert started and started == finished and holds(told, type="partition.replicas")
        watcher.ctl("cluster", "remove", number)
        until(from_channel, type="node.removed", node=number, name=node.name)
        node.kill()
        node.accept_error_exit()  # it may have learned of its removal


@test("faults")
def a_join_a_cancelled_move_and_a_full_disk_are_told():
    with formed(spare=1, cluster_total_partitions=4) as cluster:
        watcher = cluster.nodes[1]
        fill(cluster, 2 << 20, 4)
        watcher.ctl("cluster", "moves", "--throttle", "64KiB/s")
        from_channel = subscribe(watcher.resp(timeout=30 * PATIENCE))
        node, number = join(cluster)
        told = until(from_channel, type="move.started", to=number)
        assert holds(told, type="node.joined", node=number, name=node.name)
        watcher.ctl("cluster", "moves", "--cancel")
        until(from_channel, type="move.cancelled", to=number, partition=json.loads(told[-1])["partition"])
        node.kill()
        cluster.write_config(**{"log.disk_reserve": 1 << 55})
        node.start()
        until(from_channel, type="node.condition", node=number, full=True)


def leader_of_topic(cluster):
    def leads(node):
        return node.kafka().fetch(TOPIC, 0, 0)[0] == 0

    return eventually(lambda: next(filter(leads, cluster.living()), None))


def lose(cluster, victim, mark):
    """Kills a node and brings it back; what was promised about that is looked at on the two others."""
    number, (a, b) = node_id(cluster, victim), [n for n in cluster.living() if n is not victim]
    was_controller = cluster.controller() is victim
    channels = [subscribe(n.resp(timeout=30 * PATIENCE)) for n in (a, b)]
    exclusive = bind(amqp(a), mark + "-own", exclusive=True)
    shared = bind(amqp(b), queue_led_by(cluster, victim, mark))
    asking, leaders = asking_for_notifications(a), leaders_of_slots(a)
    a.ctl("vhost", "add", mark + "-begin")
    for source in (*channels, exclusive):
        until(source, vhost=mark + "-begin")

    victim.kill()
    follow_until_unused(asking, leaders, victim)
    victim.start()
    told = until(channels[0], type="node.active", node=number)
    last = {"id": json.loads(told[-1])["id"]}
    assert holds(told, type="node.fenced", node=number) and holds(told, type="node.started", node=number)
    assert holds(told, type="partition.insync") and holds(told, type="partition.leader", former=number)
    assert holds(told, type="controller.changed") or not was_controller
    assert until(channels[1], **last) == told == until(exclusive, **last)
    assert set(told) <= set(until(shared, **last))
    eventually(lambda: healthy(cluster), every=0.1, retry=UNREACHABLE)
    texts = eventually(
        lambda: in_topic(leader_of_topic(cluster).kafka(), 1, **last), retry=(UNREACHABLE, FetchError)
    )
    assert texts[-len(told) :] == told and ids(texts) == sorted(set(ids(texts)))


@test("slow", "faults")
def failovers_leave_no_gap():
    with formed(cluster_total_partitions=6) as cluster:
        settled(cluster)
        ask_for_topic(cluster.nodes[1].kafka())
        writer = leader_of_topic(cluster)
        both = cluster.controller() is writer
        lose(cluster, writer, "writer")
        if not both:
            lose(cluster, cluster.controller(), "controller")


@test
def the_manual_has_every_type():
    types = re.findall(r'^X\(\w+, "([^"]+)"', (TOP / "cluster/topology/events/events.def").read_text(), re.MULTILINE)
    page = (TOP / "man/gomsg-events.7").read_text()
    listed = " , ".join(re.findall(r"^\.It Cm (.*)", page, re.MULTILINE)).split(" , ")
    assert types and sorted(types) == sorted(listed)


if __name__ == "__main__":
    run_tests()
