#!/usr/bin/env python3
"""Ack level synced in the three protocols, and recovery from a majority (docs/operate/durability.md)."""

import contextlib
import signal
import site
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from corruption import cut_power
from kafka_groups import commit
from kafka_txn import Brokers, Producer
from local_cluster import Cluster, healthy, node_id, partitions
from node import Node, eventually, thread_held
from runner import run_tests, test
from stream_queues import STREAM, text
from wire import Amqp, Kafka, Resp, batch, longstr, shortstr

QUORUM_QUEUE = shortstr("x-queue-type") + b"S" + longstr("quorum")
ONE_PARTITION = ("--cluster.total_partitions=1", "--log.fsync_interval=60s")


def admin(node, *words):
    Resp(node.control).call("GOMSG", *words)


def roles(cluster):
    healthy(cluster)
    cluster.learn()
    leader = partitions(cluster.members[0])[0]["leader"]
    return sorted(cluster.members, key=lambda m: node_id(m) != leader)


def publisher(node, queue, arguments=b"", vhost="/", persistent=True):
    c = Amqp(node.ports["amqp"], vhost=vhost)
    c.declare(queue, arguments=arguments)
    c.confirm_select()

    def write():
        c.publish(queue, b"m", persistent=persistent)
        assert c.confirmed()[0]

    return write


def transaction(node, queue, arguments=QUORUM_QUEUE, persistent=True):
    c = Amqp(node.ports["amqp"])
    c.declare(queue, arguments=arguments)
    c.method(1, 90, 10)
    c.expect(90, 11)

    def write():
        c.publish(queue, b"m", persistent=persistent)
        c.method(1, 90, 20)
        c.expect(90, 21)

    return write


def producer(node, topic, *config, acks=-1):
    k = Kafka(node.ports["kafka"])
    body = struct.pack(">i", 1) + k.string(topic) + struct.pack(">ihii", 1, -1, 0, len(config) // 2)
    k.request(19, 4, body + b"".join(map(k.string, config)) + struct.pack(">ib", 10000, 0))
    assert k.response()[10 + len(topic) :][:2] == b"\0\0"

    def write():
        assert k.produce(topic, 0, batch([b"m"]), acks=acks)[0] == 0

    return write


def redis_writer(node, *command):
    c = Resp(node.ports["resp"])
    return lambda: c.call(*command)


def waiting_writer(node, *command):
    c = Resp(node.ports["resp"])

    def write():
        c.call(*command)
        assert c.call("WAIT", 2, 0) == 2

    return write


def offset_committer(node, topic):
    k = Kafka(node.ports["kafka"])

    def write():
        assert commit(k, "group", topic=topic) == 0

    return write


def kafka_transaction(node, topic):
    """Returns one write for each step. A step can run once."""
    steps = {name: Producer(Brokers([node.ports["kafka"]]), name) for name in ("init", "add", "records", "end")}
    assert [steps[name].init() for name in ("add", "records", "end")] == [0, 0, 0]
    assert steps["records"].add(topic, 0) == [0] and steps["end"].send(topic, 0, "m") == 0

    def succeeds(step, *arguments):
        def write():
            assert step(*arguments) in (0, [0])

        return write

    return {
        "InitProducerId": succeeds(steps["init"].init),
        "AddPartitionsToTxn": succeeds(steps["add"].add, topic, 0),
        "transactional records": succeeds(steps["records"].produce, topic, 0, "m"),
        "EndTxn": succeeds(steps["end"].end, True),
    }


def default_writes(node, gateway):
    """Writes that ask for no ack level. Each has run once, so that its log is open."""
    admin(node, "topics", "create", "entries", "--redis-stream")
    writes = {
        "SET": redis_writer(node, "SET", "k", "v"),
        "XADD to a topic": redis_writer(node, "XADD", "entries", "*", "f", "v"),
        "acks=all": producer(node, "plain"),
        "offset commit": offset_committer(node, "plain"),
        "outbox": redis_writer(node, "GOMSG", "PRODUCE", "plain", "k", "v"),
    }
    for where, via in ("local", node), ("gateway", gateway):
        writes[f"{where} persistent"] = publisher(via, f"{where}-persistent")
        writes[f"{where} transient"] = publisher(via, f"{where}-transient", persistent=False)
        writes[f"{where} stream"] = publisher(via, f"{where}-stream", STREAM, persistent=False)
        writes[f"{where} tx.commit"] = transaction(via, f"{where}-tx", b"", persistent=False)
    return run_once(writes)


def run_once(writes):
    for write in writes.values():
        write()
    return writes


def check_while_disks_hang(nodes, waiting, answered):
    """Both dicts map a name to a write. Those in `waiting` must complete only after the fsyncs resume."""
    with ThreadPoolExecutor(len(waiting) + 1) as pool:
        with contextlib.ExitStack() as held:
            time.sleep(0.2)  # lets the sync threads finish their rounds
            for node in nodes:
                held.enter_context(thread_held(node.process.pid, "sync"))
            writes = {name: pool.submit(write) for name, write in waiting.items()}
            for write in answered.values():
                write()
            time.sleep(0.3)
            early = [name for name, write in writes.items() if write.done()]
        for write in writes.values():
            write.result()
    assert not early, early


@test("faults", "default-acks")
def by_default_a_cluster_acknowledges_only_what_a_majority_has_fsynced():
    with Cluster(3, *ONE_PARTITION, "--cluster.replica_lag_max=60s") as cluster:
        leader, *followers = roles(cluster)
        writes = default_writes(leader, followers[0])
        weaker = {
            "acks=1": producer(leader, "one", acks=1),
            "ack.level": producer(leader, "lowered", "ack.level", "quorum"),
            "x-ack-level": publisher(leader, "lowered-queue", text("x-ack-level", "quorum")),
        }
        check_while_disks_hang(followers, writes | kafka_transaction(leader, "plain"), run_once(weaker))


@test("faults", "default-acks")
def replicas_on_one_machine_fsync_at_ack_level_quorum():
    quorum = "--kv.ack=quorum", "--log.ack_level=quorum", "--node.machine="
    with Cluster(3, *ONE_PARTITION, *quorum, "--cluster.replica_lag_max=60s") as cluster:
        leader, *followers = roles(cluster)
        writes = default_writes(leader, followers[0])
        weaker = {"acks=1": producer(leader, "one", acks=1)}
        check_while_disks_hang(followers, writes | kafka_transaction(leader, "plain"), run_once(weaker))
        admin(leader, "config", "set", "kv.ack", "leader")
        waits = {"key": ("SET", "k", "v"), "topic": ("XADD", "entries", "*", "f", "v")}
        check_while_disks_hang(followers, {name: waiting_writer(leader, *c) for name, c in waits.items()}, {})


@test("slow", "faults", "default-acks")
def each_option_lowers_only_its_own_writes():
    with Cluster(3, *ONE_PARTITION, "--cluster.replica_lag_max=60s") as cluster:
        leader, *followers = roles(cluster)
        others = default_writes(leader, followers[0])
        redis = {name: others.pop(name) for name in ("SET", "XADD to a topic", "outbox")}
        for level in "quorum", "leader":
            admin(leader, "config", "set", "kv.ack", level)
            check_while_disks_hang(followers, others, redis)
        admin(leader, "config", "set", "kv.ack", "auto")
        admin(leader, "config", "set", "log.ack_level", "quorum")
        check_while_disks_hang(followers, redis, others)
        admin(leader, "config", "set", "log.ack_level", "auto")
        admin(leader, "config", "set", "log.fsync", "never")
        check_while_disks_hang(followers, {}, redis | others)


@test("default-acks")
def by_default_a_standalone_node_acknowledges_only_what_it_has_fsynced():
    with Node(*ONE_PARTITION).start() as node:
        writes = default_writes(node, node)
        weaker = run_once({"acks=1": producer(node, "one", acks=1)})
        check_while_disks_hang([node], writes | kafka_transaction(node, "plain"), weaker)
        admin(node, "config", "set", "amqp.early_transient_confirm", "true")
        early = {name: writes.pop(name) for name in list(writes) if name.endswith(("transient", "tx.commit"))}
        admin(node, "config", "set", "kv.persistence", "none")
        early |= {name: writes.pop(name) for name in ("SET", "XADD to a topic", "outbox")}
        check_while_disks_hang([node], writes, run_once(early))


@test("default-acks")
def redis_persistence_parameters_select_the_ack_level_of_keys_only():
    with Node(*ONE_PARTITION).start() as node:
        c = Resp(node.ports["resp"])

        def after(*pair):
            assert c.call("CONFIG", "SET", *pair) == b"OK"
            return b" ".join(c.call("CONFIG", "GET", name)[1] for name in ("kv.ack", "appendfsync")).decode()

        assert after("save", "60 1") == "auto always"
        assert after("save", "") == "leader everysec"
        assert after("save", "60 1") == "auto always"
        assert after("save", "", "appendonly", "yes") == "auto always"
        assert after("appendonly", "no") == "leader everysec"
        assert after("appendonly", "yes", "save", "") == "auto always"
        assert after("appendonly", "no") == "leader everysec"
        assert after("appendonly", "yes") == "auto always"
        assert after("save", "") == "auto always"
        assert after("appendfsync", "always") == "synced always"
        assert after("appendonly", "no") == "synced always"
        assert after("kv.ack", "quorum") == after("appendfsync", "everysec") == "quorum everysec"
        assert after("appendfsync", "always") == "synced always"
        assert after("appendfsync", "everysec") == after("appendonly", "yes") == "leader everysec"
        assert after("appendfsync", "no") == "none no"
        others = run_once({"acks=all": producer(node, "plain"), "confirm": publisher(node, "q")})
        check_while_disks_hang([node], others, {"SET": redis_writer(node, "SET", "k", "v")})


@test("slow", "faults")
def only_synced_writes_wait_for_the_followers_disks():
    options = "--cluster.replica_lag_max=60s", "--kv.ack=synced", "--amqp.early_transient_confirm=true"
    with Cluster(3, *ONE_PARTITION, *options) as cluster:
        leader, *followers = roles(cluster)
        redis = Resp(leader.ports["resp"])
        admin(leader, "vhost", "add", "v")
        admin(leader, "vhost", "queue-type", "v", "quorum")
        admin(leader, "permission", "set", "guest", "v", ".*", ".*", ".*")
        waiting = {
            "quorum queue": publisher(leader, "local", QUORUM_QUEUE),
            "gateway": publisher(followers[0], "remote", QUORUM_QUEUE),
            "transient": publisher(leader, "transient", QUORUM_QUEUE, persistent=False),
            "transient through a gateway": publisher(followers[0], "far", QUORUM_QUEUE, persistent=False),
            "transaction": transaction(leader, "tx"),
            "transaction through a gateway": transaction(followers[0], "remote-tx"),
            "default queue type": publisher(leader, "typed", vhost="v"),
            "policy": publisher(leader, "raised"),
            "ack.level": producer(leader, "synced", "ack.level", "synced"),
            "flush.messages": producer(leader, "flushed", "flush.messages", "1"),
            "kv.ack": lambda: redis.call("SET", "k", "v"),
        }
        answered = {
            "classic queue": publisher(leader, "classic"),
            "lowered by a policy": publisher(leader, "lowered", QUORUM_QUEUE),
            "topic": producer(leader, "plain"),
        }
        admin(leader, "policy", "set", "/", "up", "^raised$", '{"ack-level": "synced"}')
        admin(leader, "policy", "set", "/", "down", "^lowered$", '{"ack-level": "quorum"}')
        for write in [*answered.values(), *waiting.values()]:
            write()
        check_while_disks_hang(followers, waiting, answered)
        admin(leader, "config", "set", "amqp.quorum_queue_ack", "quorum")
        check_while_disks_hang(followers, {"policy": waiting["policy"]}, {"option": waiting["quorum queue"]})
        admin(leader, "config", "set", "log.fsync", "always")
        check_while_disks_hang(followers, answered, {})


@test("faults")
def forwarded_acks_need_an_fsync_only_before_a_synchronous_reply():
    with Cluster(3, *ONE_PARTITION, "--cluster.replica_lag_max=60s") as cluster:
        leader, gateway, other = roles(cluster)
        publish = publisher(leader, "q", QUORUM_QUEUE)
        for _ in range(6):
            publish()
        c = Amqp(gateway.ports["amqp"])
        c.qos(1)
        c.consume("q")
        tag = c.delivery()[0]
        time.sleep(0.2)  # lets the sync thread finish its round
        with ThreadPoolExecutor(1) as pool:
            with thread_held(other.process.pid, "sync"), thread_held(gateway.process.pid, "sync"):
                for _ in range(5):
                    c.ack(tag)
                    tag = c.delivery()[0]
                reply = pool.submit(c.sync)
                time.sleep(0.3)
                early = reply.done()
            reply.result()
        assert not early


@test("slow", "faults")
def a_gateway_that_missed_an_election_does_not_confirm_unsynced_acks():
    with Cluster(3, *ONE_PARTITION) as cluster:
        leader, gateway, other = roles(cluster)
        publish = publisher(leader, "q", QUORUM_QUEUE)
        for _ in range(3):
            publish()
        c = Amqp(gateway.ports["amqp"])
        c.qos(1)
        c.consume("q")
        tag, successor, isr = c.delivery()[0], node_id(other), partitions(leader)[0]["insync"]
        time.sleep(0.2)  # lets the sync thread finish its round
        with thread_held(gateway.process.pid, "sync"):
            for _ in range(2):
                c.ack(tag)
                tag = c.delivery()[0]
            gateway.process.send_signal(signal.SIGSTOP)
            eventually(lambda: partitions(leader)[0]["insync"] != isr)
            leader.ctl("cluster", "transfer-leader", "0", str(successor))
            eventually(lambda: partitions(leader)[0]["leader"] == successor)
            gateway.process.send_signal(signal.SIGCONT)
            with contextlib.suppress(EOFError, ConnectionError):
                c.sync()
                raise AssertionError("the acks were confirmed")


@test
def a_standalone_node_can_answer_acks_all_without_an_fsync():
    with Node("--log.fsync_interval=60s") as node:
        node.start()
        plain = {"topic": producer(node, "plain")}
        others = {"synced topic": producer(node, "synced", "ack.level", "synced"), "queue": publisher(node, "q")}
        check_while_disks_hang([node], plain | others, {})
        admin(node, "config", "set", "kafka.standalone_fsync", "false")
        check_while_disks_hang([node], others, plain)


RECOVERIES = {
    "the_followers_recover_a_quorum_queue_without_its_leader": (
        QUORUM_QUEUE,
        ["--kv.ack=leader", "--log.ack_level=quorum"],
    ),
    "by_default_the_followers_recover_a_classic_queue_without_its_leader": (b"", []),
}


@test("slow", "faults", "default-acks", cases=RECOVERIES)
def the_followers_recover_without_the_leader(arguments, options):
    with Cluster(3, *ONE_PARTITION, *options) as cluster:
        leader, *followers = roles(cluster)
        write = publisher(leader, "orders", arguments)
        for _ in range(20):
            write()
        for member in cluster.members:
            member.signal(signal.SIGKILL)
        for member in cluster.members:
            member.wait()
        for member in followers:
            cut_power(member)
            member.begin()
        for member in followers:
            eventually(member.is_ready, timeout=60)
        survivors = {str(node_id(member)) for member in followers}
        eventually(lambda: set(partitions(followers[0])[0]["insync"].split(",")) == survivors, timeout=90)
        cluster.learn()
        publisher(followers[0], "orders", arguments)()
        assert Amqp(followers[0].ports["amqp"]).declare("orders", passive=True)[1] == 21


if __name__ == "__main__":
    run_tests()
