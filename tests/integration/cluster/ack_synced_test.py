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
from local_cluster import Cluster, healthy, node_id, partitions
from node import Node, eventually, thread_held
from runner import run_tests, test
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


def transaction(node, queue):
    c = Amqp(node.ports["amqp"])
    c.declare(queue, arguments=QUORUM_QUEUE)
    c.method(1, 90, 10)
    c.expect(90, 11)

    def write():
        c.publish(queue, b"m")
        c.method(1, 90, 20)
        c.expect(90, 21)

    return write


def producer(node, topic, *config):
    k = Kafka(node.ports["kafka"])
    body = struct.pack(">i", 1) + k.string(topic) + struct.pack(">ihii", 1, -1, 0, len(config) // 2)
    k.request(19, 4, body + b"".join(map(k.string, config)) + struct.pack(">ib", 10000, 0))
    assert k.response()[10 + len(topic) :][:2] == b"\0\0"

    def write():
        assert k.produce(topic, 0, batch([b"m"]))[0] == 0

    return write


def check_while_disks_hang(nodes, waiting, answered):
    """Both dicts map a name to a write. Those in `waiting` must complete only after the fsyncs resume."""
    with ThreadPoolExecutor(len(waiting)) as pool:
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


@test("slow", "faults")
def only_synced_writes_wait_for_the_followers_disks():
    with Cluster(3, *ONE_PARTITION, "--cluster.replica_lag_max=60s", "--kv.ack=synced") as cluster:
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
            with thread_held(other.process.pid, "sync"):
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
        with thread_held(gateway.process.pid, "sync"):  # so that it cannot rejoin the ISR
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


@test("slow", "faults")
def the_followers_recover_a_quorum_queue_without_its_leader():
    with Cluster(3, *ONE_PARTITION) as cluster:
        leader, *followers = roles(cluster)
        write = publisher(leader, "orders", QUORUM_QUEUE)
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
        publisher(followers[0], "orders", QUORUM_QUEUE)()
        assert Amqp(followers[0].ports["amqp"]).declare("orders", passive=True)[1] == 21


if __name__ == "__main__":
    run_tests()
