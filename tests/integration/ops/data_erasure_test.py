"""Deleted data leaves every file of every node, and the data beside it survives a kill."""

import contextlib
import gzip
import itertools
import os
import re
import site
import tarfile
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_methods import delete_queue, into, publish_confirmed
from console_fixtures import commit
from kafka_admin import delete_topic
from kafka_flexible import heartbeat, list_groups
from kafka_records import create, keyed, parse
from kafka_txn import Brokers, Producer, ask
from local_cluster import Cluster, healthy
from node import Node, eventually
from routed_clients import RoutedKafka, RoutedRedis
from runner import TOP, run_tests, test
from wire import Amqp

SECRET, KEPT = b"marker-of-deleted-data", b"marker-of-live-data"
CLEANER, ERASER = "--log.cleaner_interval=200ms", "--log.erase_interval=1s"
SMALL = "--cluster.total_partitions=2"


def files_with(marker, nodes):
    found = []
    for folder, _, names in itertools.chain(*(os.walk(node.data) for node in nodes)):
        for path in (Path(folder, name) for name in names if name not in ("ctl.sock", "spare")):
            with contextlib.suppress(FileNotFoundError):
                found += [str(path)] * (marker in path.read_bytes())
    return found


def await_copies(nodes):
    eventually(lambda: all(files_with(SECRET, [node]) for node in nodes))


def await_erasure(nodes, meanwhile=lambda: None, timeout=40):
    def is_erased():
        meanwhile()
        assert not (found := files_with(SECRET, nodes)), f"still in {found}"
        return True

    eventually(is_erased, timeout, every=0.5, retry="still in")


class Topics:
    def __init__(self, nodes):
        self.brokers = Brokers(node.ports["kafka"] for node in nodes)

    def call(self, topic, request):
        code, *rest = self.brokers.insist(topic, request)
        assert code == 0, (topic, code)
        return rest

    def put(self, topic, *records, **how):
        return self.call(topic, lambda k: k.produce(topic, 0, keyed(records, **how)))[0]

    def delete_records(self, topic, below):
        values = [(topic, [(0, below)])], 10000
        self.call(topic, lambda k: ask(k, 21, 1, "[s[iq]]i", values, "i[s[iqh]]")[1][0][1][0][2:])

    def first(self, topic, offset):
        return parse(eventually(lambda: self.call(topic, lambda k: k.fetch(topic, 0, offset))[1]))[0][0]


def publish(c, queue, *bodies):
    assert publish_confirmed(c, "", [(queue, body, b"") for body in bodies]) == 0


# Each of these writes SECRET, yields, deletes it, yields, and checks the remaining data after a restart.


def keys(nodes):
    redis = RoutedRedis(nodes)
    for key in ("deleted", "overwritten", "expired"):
        redis.call("SET", key, SECRET)
    redis.call("HSET", "hash", "deleted", SECRET, "kept", KEPT)
    redis.on_each_node("SAVE")
    yield
    redis.call("DEL", "deleted")
    redis.call("SET", "overwritten", KEPT)
    redis.call("PEXPIRE", "expired", 1)
    redis.call("HDEL", "hash", "deleted")
    yield
    redis = RoutedRedis(nodes)
    assert eventually(lambda: redis.call("GET", "overwritten"), retry="CLUSTERDOWN") == KEPT
    assert eventually(lambda: redis.call("HGETALL", "hash"), retry="CLUSTERDOWN") == [b"kept", KEPT]


def records(nodes):
    topics, stored = Topics(nodes), {"codec": 1, "pack": lambda data: gzip.compress(data, 0)}
    for name in ("trimmed", "zipped", "emptied", "deleted"):
        create(nodes[0].kafka(), name, {})
        topics.put(name, ("k", SECRET))
        topics.put(name, ("k", SECRET), ("k", KEPT), **(stored if name == "zipped" else {}))
    yield
    for name, below in (("trimmed", 2), ("zipped", 2), ("emptied", 3)):
        topics.delete_records(name, below)
    delete_topic(nodes[0].kafka(), "deleted")
    yield
    assert topics.first("trimmed", 2) == topics.first("zipped", 2) == (2, b"k", KEPT)
    assert topics.put("emptied", ("k", KEPT)) == 3


def compacted_records(nodes):
    """After the first pass, the dirty ratio is never reached."""
    topics = Topics(nodes)
    configs = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.99"}
    create(nodes[0].kafka(), "table", configs)
    topics.put("table", ("kept", KEPT), ("replaced", SECRET), ("deleted", SECRET))
    eventually(lambda: all(node.metric("gomsg_cleaner_passes_total") for node in nodes), every=0.2)
    yield
    topics.put("table", ("replaced", KEPT), ("deleted", None))
    yield
    assert topics.first("table", 0) == (0, b"kept", KEPT)


def messages(nodes):
    c = Amqp(nodes[0].ports["amqp"])
    for queue in ("acked", "purged", "deleted", "rejected"):
        c.declare(queue, arguments=into("acked") if queue == "rejected" else b"")
        publish(c, queue, SECRET)
    c.declare("backlog")
    publish(c, "backlog", KEPT, SECRET, *[KEPT] * 10)
    yield
    c.nack(c.get("rejected")[0], requeue=False)
    for _ in range(2):
        c.ack(eventually(lambda: c.get("acked"))[0])
    assert c.get("backlog")[3] == KEPT  # stays unacknowledged, so the log start cannot move
    c.ack(c.get("backlog")[0])
    c.purge("purged")
    delete_queue(c, "deleted")
    yield
    c = Amqp(nodes[0].ports["amqp"])
    assert [eventually(lambda: c.get("backlog"))[3] for _ in range(11)] == [KEPT] * 11
    assert not any(c.get(queue) for queue in ("backlog", "acked", "purged", "rejected"))


def advance(scenarios):
    for scenario in scenarios:
        next(scenario, None)


def write_and_delete(nodes):
    scenarios = [kind(nodes) for kind in (keys, records, compacted_records, messages)]
    advance(scenarios)
    await_copies(nodes)
    advance(scenarios)
    return scenarios


@test("faults")
def deleted_data_leaves_all_replicas():
    with Cluster(3, SMALL, CLEANER, ERASER, "--kv.ack=synced", "--kv.snapshot_keep_bytes=1MiB") as cluster:
        healthy(cluster)
        scenarios, redis = write_and_delete(cluster.members), RoutedRedis(cluster.members)
        await_erasure(cluster.members, lambda: redis.call("INCR", "keeps-the-journal-in-use"))
        for node in cluster.members:
            node.kill()
        cluster.form()
        healthy(cluster)
        advance(scenarios)


@test("slow")
def data_deleted_before_a_restart_is_erased_without_clients():
    with Node(SMALL, CLEANER, "--log.erase_interval=0").start() as node:
        scenarios = write_and_delete([node])
        node.stop()
        assert files_with(SECRET, [node])
        node.args[-1] = ERASER
        await_erasure([node.start()])
        node.restart()
        advance(scenarios)


def snapshots(node):
    return re.findall(r'msg="?snapshot"? partition=(\d+)', node.log())


@test
def additions_and_bookkeeping_rewrite_no_keys():
    """The key a is in partition 1, and b in 0. The snapshot after a deletion shows that a pass has run."""
    with Node(SMALL, CLEANER, "--log.erase_interval=200ms").start() as node:
        redis, kafka, producer = node.resp(), node.kafka(), Producer(Brokers([node.ports["kafka"]]), "txn")
        create(kafka, "t", {})
        producer.init()
        redis.call("JSON.SET", "{b}j", "$", "{}")
        for i in range(2):
            for command in ("SET {b}alive 1 EX 999", "HSET {b}h alive yes", f"JSON.SET {{b}}j $.m{i} 1"):
                redis.call(*command.split())
            for command in (f"SET {{b}}{i} v EX 999", "RPUSH {b}l v", "XADD {b}x * f v", f"HSET {{b}}h {i} v"):
                redis.call(*command.split())
            for group in range(8):
                commit(kafka, f"group{group}", "t", {0: i})
                producer.send_offset(f"group{group}", "t", i)
            producer.end(True)
            redis.pipeline([("SET", "a", SECRET), ("DEL", "a")])
            eventually(lambda i=i: snapshots(node).count("1") > i)
        assert set(snapshots(node)) == {"1"}


@test("slow")
def replaced_offset_metadata_is_erased():
    with Cluster(3, SMALL, CLEANER, ERASER) as cluster:
        healthy(cluster)
        kafka = RoutedKafka(cluster.members)
        kafka.create_topic("t", 1)
        assert kafka.commit("g", "t", [0], 1, SECRET.decode()) == 0
        await_copies(cluster.members)
        assert kafka.commit("g", "t", [0], 2) == 0
        await_erasure(cluster.members)


@test("slow", "faults")
def the_log_behind_a_snapshot_is_erased_after_a_restart():
    with Cluster(3, SMALL, CLEANER, "--kv.snapshot_keep_bytes=16MiB", "--log.erase_interval=0") as cluster:
        healthy(cluster)
        redis = RoutedRedis(cluster.members)
        redis.call("SET", "k", SECRET)
        redis.call("DEL", "k")
        await_copies(cluster.members)
        redis.on_each_node("SAVE")
        for node in cluster.members:
            node.kill()
            assert files_with(SECRET, [node])
            node.args[node.args.index("--log.erase_interval=0")] = ERASER
        cluster.form()
        await_erasure(cluster.members)


@test("slow", cases={"a_new_cluster_erases_by_default": (False,), "an_upgraded_one_too": (True,)})
def default_interval(upgraded):
    with Node("--cluster.total_partitions=8", CLEANER) as node:
        if upgraded:
            with tarfile.open(TOP / "tests/released/01db7d6a/one-stopped.tar.xz") as archive:
                archive.extractall(node.root)
            Path(node.root, "n1").rename(node.data)
        topics = Topics([node.start()])
        create(node.kafka(), "trimmed", {"segment.ms": "1000"})
        topics.put("trimmed", ("k", SECRET), ("k", KEPT))
        topics.delete_records("trimmed", 1)
        await_erasure([node])


@test("slow")
def expired_records_of_a_slow_topic_leave_with_their_segment():
    with Cluster(3, SMALL, CLEANER, "--log.erase_interval=0") as cluster:
        healthy(cluster)
        topics = Topics(cluster.members)
        create(cluster.members[0].kafka(), "slow", {"retention.ms": "10000", "segment.ms": "5000"})
        topics.put("slow", ("k", SECRET))
        await_copies(cluster.members)
        await_erasure(cluster.members, lambda: topics.put("slow", ("k", KEPT)), timeout=150)


@test("slow")
def a_requested_snapshot_erases_deleted_keys():
    with Node(SMALL, "--log.fsync=always").start() as node:
        for command in (("SET", "k", KEPT), ("SET", "k", SECRET), ("DEL", "k"), ("BGREWRITEAOF",)):
            node.resp().call(*command)
        await_erasure([node])


@test("slow")
def erasure_marks_no_message_as_redelivered():
    with Node(SMALL, ERASER).start() as node:
        c = Amqp(node.ports["amqp"])
        c.declare("q")
        publish(c, "q", SECRET, KEPT)
        c.ack(c.get("q")[0])
        await_erasure([node])
        node.stop()
        assert Amqp(node.start().ports["amqp"]).get("q")[1:] == (False, 0, KEPT)


@test("slow")
def only_empty_groups_without_offsets_are_removed():
    with Node(SMALL, "--kafka.offsets_retention=9m").start() as node:
        k = node.kafka()
        create(k, "t", {})
        values = "committed", -1, "", -1, [("t", [(0, 0, "")])]
        assert ask(k, 8, 2, "sisq[s[iqs]]", values, "[s[ih]]")[0][0][1][0][1] == 0
        for group in ("active", "committed", "unused"):
            assert heartbeat(k, group, "m", names=["t"])[0] == 0
        for group in ("committed", "unused"):
            assert heartbeat(k, group, "m", -1)[0] == 0
        eventually(lambda: "unused" not in list_groups(k), every=0.2)
        assert set(list_groups(k)) == {"active", "committed"}


if __name__ == "__main__":
    run_tests()
