"""A table of incidents: every tool names the cause, and following the advice ends the incident."""

import contextlib
import random
import re
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
import buckets
from admin_tools import ctl, gomsgctl
from amqp_cluster import amqp, formed
from backup_load import brokers
from console_fixtures import visitor
from disks import shimmed
from kafka_flexible import heartbeat
from kafka_groups import Consumer, commit
from kafka_txn import Producer
from linked_clusters import add_backlog, follow, regions
from local_cluster import slot_of
from node import eventually, free_port
from rig import fault_cluster
from runner import run_tests, test
from tiered_topics import NOTHING_LOCAL, Topic
from tls_nodes import Authority, reload, secure_cluster
from wire import batch, shortstr

STALL = {"diag_stall_after": "1s"}
MIB = 1 << 20


def text_of(node, *words):
    return gomsgctl("-d", node.data, *words).stdout


def alert_level(node, code):
    return int(re.search(rf'^gomsg_finding{{code="{code}"}} (\S+)', node.http("/metrics"), re.MULTILINE)[1])


def events(node):
    return [e["event"] for e in node.ctl("cluster", "events", 1000)]


def has(texts, pattern):
    return any(re.search(pattern, text) for text in texts)


def holds(check):
    eventually(lambda: check() or True, 30, 0.2, retry=AssertionError)


def add_operator(node):
    ctl(node, "user", "add", "operator", "s3cret", "administrator")


@contextlib.contextmanager
def incident(node, code, cause, advice, summary=None):
    """The body follows the advice. `summary` is what the tools say that show no names of queues or groups."""
    summary = summary or cause

    def is_noticed_unasked():
        assert alert_level(node, code) > 0, events(node)
        assert has(events(node), "^began: .*" + summary), events(node)

    def is_explained():
        console = visitor(node, "operator").get("/console/verbs/why")
        for rows in (node.ctl("why"), node.ctl("doctor", check=False), console):
            matching = [r for r in rows if r.get("code") == code and re.search(cause, r["finding"])]
            assert len(matching) == 1 and advice in matching[0]["advice"], rows
        failed = [r["finding"] for r in node.ctl("check", "findings", check=False) if r["state"] == "failed"]
        assert has(failed, cause), failed
        assert has(node.ctl("status")["findings"], summary), node.ctl("status")

    def is_over():
        assert alert_level(node, code) == 0 and has(events(node), "^ended: .*" + summary), events(node)
        assert code not in [r.get("code") for r in node.ctl("doctor", check=False)]
        assert not node.ctl("status")["findings"], node.ctl("why")
        ctl(node, "check", "findings")

    holds(is_noticed_unasked)
    holds(is_explained)
    print(text_of(node, "why"))
    yield
    holds(is_over)


@contextlib.contextmanager
def three_nodes(loopback=True, **config):
    with formed(loopback, **STALL, **config) as cluster:
        add_operator(cluster.members[0])
        yield cluster, cluster.members[0]


def states(node):
    """Of the other nodes, in the text output of each command that has them."""
    outputs = text_of(node, "node", "list"), text_of(node, "cluster", "nodes"), text_of(node, "top", "--interval=100ms")
    assert not has([*outputs, *events(node)], r"\b(away|failed|fenced|silent)\b"), (outputs, events(node))
    (same,) = {tuple(state for _, state in sorted(re.findall(r"\d +(n[23]) +(\w+)", text))) for text in outputs}
    return same


@test("faults")
def a_node_is_down():
    with three_nodes() as (cluster, node):
        cluster.nodes[3].kill()
        with incident(node, "node_down", r"node \d.* is down", "start it"):
            assert states(node) == ("active", "down")
            assert "failed" in [n["state"] for n in node.ctl("node", "list")]
            cluster.start(3)


@test("slow", "faults")
def there_is_no_majority():
    with three_nodes() as (cluster, node):
        for other in cluster.members[1:]:
            other.kill()
        with incident(node, "no_majority", "consumers are not served.*no majority", "start the other nodes"):
            assert set(states(node)) <= {"unreachable", "down"}
            health = node.ctl("cluster", "health", check=False)
            assert health["active"] == 1 and not health["majority"], health
            ctl(node, "check", "alarms", code=1)  # the other nodes' alarms are unknown
            cluster.start(2, 3)


@test("slow", "faults")
def a_connection_is_cut_one_way():
    with three_nodes(False) as (cluster, _):
        node = cluster.controller()
        a, b = (n for n in cluster.members if n is not node)
        cluster.net.block_connections(a.index, b.index, cluster.ports["cluster"])
        cause = f"node {a.ctl('status')['node_id']}.* no connection to node {b.ctl('status')['node_id']}"
        with incident(node, "network_cut", cause, "firewall"):
            cluster.net.heal()


@test("slow", "faults")
def a_disk_is_slow():
    with fault_cluster(3, loopback=True, config={"diag.stall_after": "1s"}) as cluster:
        shimmed(cluster)
        cluster.form()
        node = cluster.controller()
        add_operator(node)
        slow = next(n for n in cluster.members if n is not node)
        cause = f"the disk of node {slow.ctl('status')['node_id']}.* is slow"
        topic = Topic(brokers(cluster.members)).create({})
        topic.produce("before")
        slow.disk.sync_ms = 600_000
        topic.produce("during")
        with incident(node, "disk_slow", cause, "check the device"):
            slow.disk.sync_ms = 0


@test("default-acks")
def redis_writes_wait_for_a_slow_disk():
    def findings():
        return [row for row in node.ctl("why", "disk", check=False) if row["code"] == "redis_waits_for_disk"]

    with fault_cluster(1, loopback=True, independent=True, spare=0) as cluster:
        shimmed(cluster)
        node = cluster.members[0].start(wait="ready")
        node.disk.sync_ms = 30
        topic = Topic(brokers([node])).create({})
        for _ in range(12):
            topic.produce("record")
        assert not findings()
        redis = node.resp()

        def write_and_look():
            redis.call("INCR", "n")
            return findings()

        assert "kv.ack" in eventually(write_and_look)[0]["advice"]
        assert "kv.ack" in text_of(node, "doctor")
        node.ctl("config", "set", "kv.ack", "leader")
        assert not findings()


def set_option(cluster, name, value):
    for node in cluster.members:
        node.ctl("config", "set", name, value)


def fill_keys(cluster):
    r = cluster.leader_of_slot(slot_of("k")).resp()
    assert set(r.pipeline([["SET", f"{{k}}{i}", random.randbytes(MIB)] for i in range(12)])) == {b"OK"}
    return "", "delete keys", lambda: r.pipeline([["DEL", f"{{k}}{i}"] for i in range(12)])


def fill_queues(cluster):
    c = amqp(cluster.members[0])
    c.confirm_select()
    for name, count, size in (("many", 30, 10), ("large", 120, MIB // 10)):
        c.declare(name)
        for _ in range(count):
            c.publish(name, random.randbytes(size))
            assert c.confirmed()[0]
    return "the largest: queue large", "purge", lambda: cluster.members[0].ctl("queue", "purge", "large")


def fill_priority_queue(cluster):
    """The messages of other queues are on disk or are paged out."""
    c, count = amqp(cluster.members[0]), 100_000
    c.declare("ranked", arguments=shortstr("x-max-priority") + b"b\x05")
    c.send(c.publish_bytes("ranked", b"m") * count)
    eventually(lambda: c.declare("ranked", passive=True)[1] == count)
    return "the largest: queue ranked", "purge", lambda: cluster.members[0].ctl("queue", "purge", "ranked")


def fill_topics(cluster):
    for name, count, size in (("many", 30, 10), ("large", 24, MIB // 4)):
        topic = Topic(brokers(cluster.members), name).create({})
        for _ in range(count):
            topic.produce(random.randbytes(size).hex())
    return "the largest: topic large", "delete topics", lambda: cluster.members[0].ctl("topic", "delete", "large")


def fill_groups(cluster):
    b = brokers(cluster.members)
    Topic(b).create({}).produce(*"1234567")
    assert b.insist("g", lambda k: (commit(k, "g"),)) == (0,)
    return "", "raise kafka.memory_budget", lambda: set_option(cluster, "kafka.memory_budget", "1GiB")


@test(cases={"the_disk_budget_of_queues_is_full": ("amqp", "disk", "8MiB", fill_queues)})
@test(
    "slow",
    cases={
        "the_memory_budget_of_keys_is_full": ("kv", "memory", "8MiB", fill_keys),
        "the_disk_budget_of_keys_is_full": ("kv", "disk", "8MiB", fill_keys),
        "the_memory_budget_of_queues_is_full": ("amqp", "memory", "256KiB", fill_priority_queue),
        "the_memory_budget_of_topics_is_full": ("kafka", "memory", "1", fill_groups),
        "the_disk_budget_of_topics_is_full": ("kafka", "disk", "8MiB", fill_topics),
    },
)
def a_budget_is_full(section, resource, size, fill):
    engine = {"kv": "keys", "amqp": "queues", "kafka": "topics"}[section]
    summary = f"the {resource} budget of {engine} is exhausted"
    with three_nodes() as (cluster, node):
        culprit, advice, follow_advice = fill(cluster)
        set_option(cluster, f"{section}.{resource}_budget", size)
        with incident(node, resource + "_budget", f"{summary}.*{culprit}", advice, summary):
            alarms = str(node.ctl("check", "alarms", check=False))
            assert summary in alarms and not has([alarms, str(node.ctl("why"))], "(low on|out of) (disk|memory)")
            follow_advice()


@test("slow")
def a_queue_consumer_is_stuck():
    with three_nodes() as (cluster, node):
        c = amqp(cluster.members[1])
        c.declare("jobs")
        c.qos(2)
        c.consume("jobs")
        for _ in range(5):
            c.publish("jobs", b"job")
        cause = "queue jobs .* stuck with 3 ready: its consumers hold 2"
        with incident(node, "queue_consumer_stuck", cause, "restart the consumers", "consumers of a queue are stuck"):
            c.close()
            c = amqp(cluster.members[1])
            c.consume("jobs", no_ack=True)


@test("slow")
def a_group_member_is_stuck():
    with three_nodes() as (cluster, node):
        b = brokers(cluster.members)
        topic = Topic(b).create({})
        assert topic.ask(lambda k: k.produce("t", 0, batch([b"x"] * 5007)))[0] == 0
        k = b.insist("g", lambda k: (heartbeat(k, "g", "m", names=["t"])[0], k))[1]
        member = Consumer(k, "m")
        eventually(lambda: member.beat() == 0 and member.indexes() == {0})
        eventually(lambda: "may be stuck 5007 records behind" in str(node.ctl("why", "lag")))
        ctl(node, "check", "lag", "g", "100", code=1)
        assert commit(k, "g", "m", member.epoch) == 0
        cause = "group g is stuck 5000 records behind.* offset 7 .*partition 0 of t"
        with incident(node, "group_consumer_stuck", cause, "gomsgctl group reset", "consumer group is stuck"):
            member.leave()
            node.ctl("group", "reset", "g", "latest", "t:0")


@test("slow")
def a_transaction_hangs():
    with three_nodes() as (cluster, node):
        b = brokers(cluster.members)
        Topic(b, "orders").create({}).produce("first")
        producer = Producer(b, "billing")
        assert producer.init(900_000) == 0 and producer.send("orders", 0, "open") == 0
        cause = "transaction billing has been open.*topic orders"
        with incident(node, "open_transaction", cause, "restart its producer", "a transaction stays open"):
            assert Producer(b, "billing").init() == 0


@test("slow")
def a_certificate_expires():
    with Authority("127.0.0.1") as ca, secure_cluster(ca, "--diag.stall_after=1s") as cluster:
        node, other, _ = cluster.members
        ca.sign("short", "/CN=short", 3)
        other.args += ca.options("short")
        cluster.form()
        add_operator(node)
        summary = f"a certificate of node {other.ctl('status')['node_id']}.* expires soon"
        with incident(node, "certificate", summary + r".*short\.crt", "SIGHUP", summary):
            ca.sign("short", "/CN=short", 365)
            reload(other)


@test("slow")
def a_standby_lags():
    with regions(3, 1, {"diag.stall_after": "1s"}) as (source, standby):
        node = source.members[0]
        add_operator(node)
        follow(source, standby, "bulk")
        standby.link("throttle", "64KiB/s")
        add_backlog(source)
        with incident(node, "standby_lag", r"the standby is [\d.]+ s .*behind", "throttle", "the standby is behind"):
            standby.link("throttle", "off")


@test("slow", "downloads")
def the_bucket_is_unreachable():
    port = free_port()
    with buckets.environment(f"http://127.0.0.1:{port}"), contextlib.ExitStack() as stack:
        cluster, _ = stack.enter_context(three_nodes(s3_bucket=buckets.NAME, s3_timeout="1s"))
        topic = Topic(brokers(cluster.members)).create(NOTHING_LOCAL)
        topic.produce("record")
        node = cluster.members[(topic.brokers.served["t", 0] + 1) % 3]  # it does not upload
        with incident(node, "bucket", "requests to the bucket have just failed on node", "check the network"):
            stack.enter_context(buckets.moto(port))
            topic.await_offload()


if __name__ == "__main__":
    run_tests()
