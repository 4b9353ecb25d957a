#!/usr/bin/env python3
"""Topics with their own replica lists, and the queue leader locator. --long adds replacement and balancing by load."""

import site
import socket
import tempfile
import time
from collections import Counter
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_methods import table
from backup_load import USER
from backups import back_up, ctl
from kafka_admin import delete_topic
from kafka_cluster import KafkaCluster
from kafka_flexible import ask
from key_moves import await_contents, contents, fill
from local_cluster import PARTITIONS, healthy, key_of, node_id, partitions
from node import UNREACHABLE, Node, eventually
from redis_mode import change_mode
from runner import run_tests, test
from server_checks import REMOVAL_ERRORS, expect_errors
from topic_admin import Admin
from wire import Amqp, Kafka, Resp, RespError

NOT_ENOUGH_REPLICAS, INVALID_FACTOR, INVALID_ASSIGNMENT, ELECTION_NOT_NEEDED = 19, 38, 39, 84


def check_creation(a):
    for factor in 1, 2, 3:
        assert a.create(f"rf{factor}", 2, factor) == 0 and a.grow(f"rf{factor}", 3) == 0
        assert [len(x) for x in a.replicas(f"rf{factor}")] == [factor] * 3
        assert sorted(a.leaders(f"rf{factor}")) == [1, 2, 3]
    assert a.create("manual", lists=[[3, 1], [2, 3]]) == 0
    assert a.grow("manual", 3, [[1]]) == a.grow("manual", 4, [[1, 2]]) == INVALID_ASSIGNMENT
    assert a.grow("manual", 3, [[2, 1]]) == 0
    assert a.replicas("manual") == [[3, 1], [2, 3], [2, 1]] and a.leaders("manual") == [3, 2, 2]
    for wrong in [[1, 1]], [[9]], [[]], [[1], [1, 2]]:
        assert a.create("wrong", lists=wrong) == INVALID_ASSIGNMENT
    assert a.create("wrong", 1, 4) == INVALID_FACTOR


def check_reuse(a):
    counts = set()
    for _ in range(4):
        assert a.create("brief", lists=[[2]]) == 0
        eventually(lambda: a.at(2).read_all("brief", 0) == [], retry=(AssertionError, UNREACHABLE))
        a.fill("brief")
        delete_topic(a.k, "brief")
        counts.add(len(partitions(a.nodes[1])))
    assert len(counts) == 1, counts
    assert partitions(a.nodes[1])[-1]["use"] == "free"


def check_plan(a):
    plan = {"rf1": [[3], [1, 3], [2]], "rf3": [[2], [3, 2, 1], [1, 2]]}
    others = a.replicas("rf2"), partitions(a.nodes[1])[0]["replicas"]
    assert a.reassign({"rf3": [[1]]}, may_change_factor=False) == {INVALID_FACTOR}
    assert a.reassign(plan) == {0}
    eventually(lambda: {name: a.replicas(name) for name in plan} == plan, 60, 0.1)
    elected = ask(a.k, 43, 2, ["ih", ["s", ["ihs"]]], b"\0", [("rf3", [0, 1, 2])], 20000)[2][0][1]
    assert {p[1] for p in elected} <= {0, ELECTION_NOT_NEEDED} and a.leaders("rf3") == [2, 3, 1]
    assert (a.replicas("rf2"), partitions(a.nodes[1])[0]["replicas"]) == others


def check_failure(a):
    assert a.create("strict", lists=[[1, 3]], configs=[("min.insync.replicas", "2")]) == 0
    a.nodes[3].kill()
    eventually(lambda: a.leaders("manual")[0] == 1 and a.leaders("rf1")[0] == -1, every=0.1)
    eventually(lambda: a.produce("manual") == 0, retry=UNREACHABLE)
    assert a.produce("strict") == NOT_ENOUGH_REPLICAS
    assert b"cluster_state:ok" in Resp(a.nodes[1].ports["resp"]).call("CLUSTER", "INFO")
    assert a.nodes[1].is_ready()
    a.nodes[3].start()


@test("slow", "faults")
def topics_have_the_replicas_that_they_request():
    names = "rf1", "rf2", "rf3", "manual"
    with KafkaCluster(3) as c, tempfile.TemporaryDirectory() as folder:
        a = Admin(c)
        check_creation(a)
        check_reuse(a)
        for name in names:
            a.fill(name)
        check_plan(a)
        check_failure(a)
        healthy(c)
        for name in names:
            a.check_records(name)
        Resp(a.nodes[1].control).call("GOMSG", "user", "add", USER, USER, "administrator")
        back_up(a.nodes[1], folder + "/backup", "-u", USER)
        with Node(f"--cluster.total_partitions={PARTITIONS}") as node:
            ctl("restore", folder + "/backup", node.data)
            k = Kafka(node.start().ports["kafka"])
            assert all((0, name.encode()) in k.read_all(name, i) for name in names for i in range(3))


@test("long", "faults")
def a_replaced_node_passes_on_its_topics():
    expect_errors(*REMOVAL_ERRORS)
    # The assignments end with node 3, and with the default threshold the controller then balances these topics.
    options = "--cluster.replication_factor=2", "--cluster.rebalance_threshold=1"
    with KafkaCluster(3, "--kafka.max_dedicated_partitions=2", *options) as c:
        a = Admin(c)
        assert a.create("alone", lists=[[3]]) == a.create("wide", 1, 3) == a.create("pooled", lists=[[3, 1]] * 2) == 0
        assert [p["use"] for p in partitions(a.nodes[1])[PARTITIONS:]] == ["dedicated", "dedicated", "pooled"]
        for name in "alone", "wide", "pooled":
            a.fill(name)
        assert "a topic with 3 replicas" in ctl("-d", a.nodes[1].data, "cluster", "decommission", 3, code=1)
        a.nodes[4] = c.add("n4", *options).start()
        eventually(lambda: a.nodes[1].gomsg("cluster", "nodes")[3]["state"] == "active", every=0.1, retry=UNREACHABLE)
        a.nodes[1].gomsg("cluster", "replace", 3, 4)
        a.nodes[3].wait(90)
        assert a.replicas("alone") == [[4]] and sorted(a.replicas("wide")[0]) == [1, 2, 4]
        assert len(a.replicas("pooled")[0]) == 2
        for name in "alone", "wide", "pooled":
            a.check_records(name)


def check_redis_replica_stays(a):
    def general_epochs():
        return [p["epoch"] for p in partitions(a.nodes[1]) if p["use"] == "general"]

    def has_replica():
        return b"flags=S" in Resp(a.nodes[1].ports["resp"]).call("CLIENT", "LIST")

    before = general_epochs()
    with socket.create_connection(("127.0.0.1", a.nodes[1].ports["resp"])) as replica:
        replica.sendall(b"SYNC\r\n")
        eventually(has_replica, retry=UNREACHABLE)
        assert a.reassign({"alone": [[3]]}) == {0}
        eventually(lambda: a.replicas("alone") == [[3]], 60, 0.1)
        assert has_replica() or general_epochs() != before


def check_full_disk_blocks_no_queue(a):
    a.nodes[3].args.append("--log.disk_reserve=1000000GiB")
    a.nodes[3].start()
    eventually(lambda: a.at(3).fetch("alone", 0, 0)[0] == 0, every=0.1, retry=(AssertionError, UNREACHABLE))
    time.sleep(1.2)  # an alarm would have reached the other nodes
    client = Amqp(a.nodes[1].ports["amqp"])
    client.declare("q")
    client.publish("q", b"body")
    eventually(lambda: client.get("q"))


@test("slow", "faults")
def a_topic_with_one_replica_does_not_affect_keys_or_maintenance():
    with KafkaCluster(3, "--cluster.total_partitions=3") as c:
        a = Admin(c)
        node, survivors = a.nodes[1], [a.nodes[1], a.nodes[2]]
        assert a.create("alone", lists=[[1]]) == a.create("sunk", 1) == 0
        ctl("-d", node.data, "keys", "sink", "sunk")
        node.gomsg("config", "set", "cluster.total_partitions", 4)  # numbered above the topic's partition
        eventually(lambda: node.gomsg("partitions", "splits")["phase"] == "done", 60, 0.1, retry=UNREACHABLE)
        check_redis_replica_stays(a)
        assert ctl("-d", node.data, "cluster", "drain", 3, "--wait")["leads"] == 1
        a.nodes[3].stop()
        eventually(lambda: a.leaders("alone") == [-1], every=0.1)
        eventually(lambda: ctl("-d", node.data, "keys", "sinks")[0]["applied"] == 0, every=0.1, retry=UNREACHABLE)
        assert "delete the topics" in ctl("-d", node.data, "cluster", "forget", 3, code=1)
        change_mode(survivors, "primary")
        fill(a.nodes[partitions(node)[0]["leader"]], size=3)
        expected = contents(survivors)
        change_mode(survivors, "cluster")
        await_contents(survivors, expected)
        check_full_disk_blocks_no_queue(a)


def queue_leaders(node, prefix, **arguments):
    """Declares six queues and counts their leaders."""
    client = Amqp(node.ports["amqp"])
    for i in range(6):
        client.declare(f"{prefix}{i}", arguments=table(**arguments))
    records = partitions(node)
    return Counter(records[q["partition"]]["leader"] for q in node.gomsg("queues") if q["name"].startswith(prefix))


def check_locators(node):
    local = {node_id(node): 6}
    assert queue_leaders(node, "even", x_queue_leader_locator="balanced") == {1: 2, 2: 2, 3: 2}
    for kind in "classic", "quorum", "stream":
        assert queue_leaders(node, kind, x_queue_type=kind, x_queue_leader_locator="client-local") == local
    assert queue_leaders(node, "old", x_queue_master_locator="client-local") == local
    for key in "leader", "master":
        node.gomsg("policy", "set", "/", key, "^" + key, f'{{"queue-{key}-locator":"client-local"}}')
        assert queue_leaders(node, key) == local
    assert queue_leaders(node, "hashed") != local
    node.gomsg("config", "set", "amqp.queue_leader_locator", "client-local")
    assert queue_leaders(node, "option") == local
    assert node_id(node) not in queue_leaders(node, "fewest", x_queue_master_locator="min-masters")


def check_unchanged_plan_is_stored(a):
    def is_stored():
        files = (path for path in Path(a.nodes[1].data, "raft").rglob("*") if path.is_file())
        return any(b"replicas." in path.read_bytes() for path in files)

    assert a.reassign({"t": a.replicas("t")}) == {0} and not a.moving()
    eventually(lambda: any(p["use"] == "pooled" for p in partitions(a.nodes[1])))
    assert a.create("stream", 1, configs=[("redis.stream", "true")]) == 0
    assert not is_stored()
    assert a.reassign({"stream": a.replicas("stream")}) == {0}
    eventually(is_stored)


def check_subcommands_obey_kafka_acls(node):
    Resp(node.control).call("GOMSG", "acl", "add", "root", "all", "cluster")
    for words in "transfer-leader 0 1", "cancel-moves", "rebalance", "throttle-moves 1MiB":
        (reply,) = Resp(node.ports["resp"]).pipeline([("GOMSG", "cluster", *words.split())])
        assert "NOPERM" in str(reply), (words, reply)


@test
def shared_topics_keep_the_cluster_factor_and_locators_place_queues():
    with KafkaCluster(3, "--kafka.topic_placement=shared") as c:
        a = Admin(c)
        assert a.create("t", 6, 1) == 0
        assert {len(x) for x in a.replicas("t")} == {3} and sorted(a.leaders("t")) == [1, 1, 2, 2, 3, 3]
        assert len(partitions(a.nodes[1])) == PARTITIONS
        check_locators(a.nodes[2])
        check_unchanged_plan_is_stored(a)
        check_subcommands_obey_kafka_acls(a.nodes[1])


@test("long")
def busy_partitions_get_different_leaders():
    with KafkaCluster(3) as c:
        node = Admin(c).nodes[1]
        keys = [key_of(p["partition"]) for p in partitions(node) if p["leader"] == 1]
        client, start = Resp(node.ports["resp"]), time.monotonic()
        while not any(isinstance(r, RespError) for r in client.pipeline([("GET", key) for key in keys] * 200)):
            assert time.monotonic() < start + 240, "no leader moved"
            time.sleep(0.03)
        assert "load or size is uneven" in str(c.controller().gomsg("cluster", "events"))


@test("slow")
def a_topic_can_be_created_as_soon_as_a_new_cluster_listens():
    with KafkaCluster(3, start=False) as c:
        for m in c.members:
            m.begin()
        c.learn()
        assert c.members[0].kafka().create_topic("t", 3, 3) == 0


if __name__ == "__main__":
    run_tests()
