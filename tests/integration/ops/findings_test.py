"""Findings raise no false alarms, show what is unknown, and keep names from users who may not see them."""

import re
import site
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin, ctl
from amqp_cluster import formed
from console_fixtures import fill
from kafka_groups import SMALL, Consumer, commit
from kafka_txn import Brokers, Producer, ask
from local_cluster import Cluster, healthy
from node import Node, eventually
from runner import run_tests, test
from wire import Amqp, Kafka, Resp, batch


def levels(node):
    return {code: int(level) for code, level in re.findall(r'gomsg_finding{code="(\w+)"} (\S+)', node.http("/metrics"))}


def codes(node):
    return {finding["code"] for finding in admin(node, "why")}


def events(node):
    return [e["event"] for e in admin(node, "cluster", "events", "1000")]


def exhaust_disk_budget_of_queues(node):
    c = Amqp(node.ports["amqp"])
    c.declare("payroll")
    c.send(c.publish_bytes("payroll", b"m" * 2000) * 1000)
    eventually(lambda: c.declare("payroll", passive=True)[1] == 1000)
    ctl(node, "config", "set", "amqp.disk_budget", "1")
    eventually(lambda: "payroll" in str(admin(node, "check", "alarms")), every=0.1)


@test("slow")
def a_client_that_ignores_redirects_is_named():
    with Cluster(3) as cluster:
        healthy(cluster)
        node, asked, _ = cluster.members
        writes = [("SET", f"k{n}", 1) for n in range(100)]
        client = node.resp()
        assert "MOVED" in str(client.pipeline(writes))
        assert "redirects_ignored" not in codes(asked)  # a cluster client's pipeline can get as many at once
        eventually(lambda: client.pipeline(writes) and "redirects_ignored" in codes(asked), every=0.5)
        address = re.search(r"addr=(\S+)", client.call("CLIENT", "INFO").decode())[1]
        for report in str(admin(asked, "why")), str(admin(asked, "doctor")), node.log():
            assert address in report and "resp.mode primary" in report, report
        ctl(asked, "check", "findings")  # the client may work, as Lettuce does with an old slot map


@test
def a_group_lags_only_if_its_records_wait():
    with Node(*SMALL, "--diag.stall_after=1s").start() as node:
        k = Kafka(node.ports["kafka"])
        k.create_topic("t", 1)
        member, committed = Consumer(k, "m"), 0

        def level_after_reading(count):
            nonlocal committed
            committed += count
            k.produce("t", 0, batch([b"x"] * 2000))
            values = "g", member.epoch, "m", None, [("t", [(0, committed, -1, "")])]
            assert ask(k, 8, 9, "siss[s[iqis]]", values, "i[s[ih]]")[1][0][1][0][1] == member.beat() == 0
            time.sleep(0.1)
            return admin(node, "why", "lag")[0]["level"]

        level_after_reading(0)
        eventually(lambda: all(level_after_reading(2000) == "note" for _ in range(12)), 10)
        eventually(lambda: level_after_reading(1) == "warn")
        assert level_after_reading(admin(node, "groups")[0]["lag"]) == "warn"  # these records were late too
        eventually(lambda: level_after_reading(2000) == "note")


@test
def a_group_that_waits_for_a_transaction_is_not_stuck():
    with Node(*SMALL, "--diag.stall_after=1s").start() as node:
        k = Kafka(node.ports["kafka"])
        k.create_topic("t", 1)
        k.produce("t", 0, batch([b"x"] * 7))
        assert commit(k, "g", "m", Consumer(k, "m").epoch) == 0  # offset 7
        producer = Producer(Brokers([node.ports["kafka"]]), "billing")
        assert producer.init(900_000) == 0 and producer.send("t", 0, "aborted") == 0 and producer.end(False) == 0
        for _ in range(15):  # longer than the stall limit
            assert "group_consumer_stuck" not in codes(node)
            time.sleep(0.1)
        assert producer.send("t", 0, "open") == 0
        k.produce("t", 0, batch([b"x"] * 2000))
        eventually(lambda: admin(node, "why", "lag")[0]["level"] == "warn", every=0.1)
        (finding,) = admin(node, "why", "lag")
        assert "waits for an open transaction in partition 0 of t" in finding["finding"], finding
        assert producer.end(True) == 0
        eventually(lambda: "group_consumer_stuck" in codes(node), every=0.1)


@test("slow")
def a_large_aborted_transaction_is_no_backlog():
    with Node(*SMALL, "--diag.stall_after=1s").start() as node:
        k = Kafka(node.ports["kafka"])
        k.create_topic("t", 1)
        k.produce("t", 0, batch([b"x"] * 7))
        producer = Producer(Brokers([node.ports["kafka"]]), "billing")
        assert producer.init(900_000) == 0 and producer.send("t", 0, "aborted") == 0
        assert all(producer.produce("t", 0, "aborted") == 0 for _ in range(1100)) and producer.end(False) == 0
        assert commit(k, "g", "m", Consumer(k, "m").epoch) == 0  # offset 7
        for _ in range(25):  # longer than the stall limit
            assert all(row["level"] != "warn" for row in admin(node, "why", "lag"))
            time.sleep(0.1)
        k.produce("t", 0, batch([b"x"]))
        eventually(lambda: "group_consumer_stuck" in codes(node), every=0.1)


@test
def a_group_is_stuck_before_a_few_records():
    with Node(*SMALL, "--diag.stall_after=1s").start() as node:
        k = Kafka(node.ports["kafka"])
        k.create_topic("t", 1)
        k.produce("t", 0, batch([b"x"] * 10))
        assert commit(k, "g", "m", Consumer(k, "m").epoch) == 0
        eventually(lambda: "group g is stuck 3 records behind" in str(admin(node, "why", "lag")), every=0.1)


@test
def missed_records_are_critical_only_for_a_running_group():
    with Node(*SMALL).start() as node:
        k = Kafka(node.ports["kafka"])
        k.create_topic("t", 1)
        k.produce("t", 0, batch([b"x"] * 100))
        assert commit(k, "g") == 0
        ask(k, 21, 2, "[s[iq]]i", ([("t", [(0, 50)])], 10000), "i[s[iqh]]")  # DeleteRecords
        assert "group delete" in admin(node, "why", "lag")[0]["advice"]
        assert levels(node)["group_missed_records"] == 1
        Consumer(k, "m")
        assert admin(node, "why", "lag")[0]["level"] == "bad"


def codes_at_80_percent_of_memory(*nodes):
    for node in nodes:
        used = re.search(r"^rabbitmq_process_resident_memory_bytes (\S+)", node.http("/metrics"), re.MULTILINE)[1]
        admin(node, "config", "set", "node.memory_limit", str(int(float(used) / 0.8)))
    return codes(nodes[0])


@test
def a_cache_that_evicts_is_not_low_on_memory():
    with Node(*SMALL, "--kv.maxmemory=1GiB", "--kv.maxmemory_policy=volatile-lru").start() as node:
        r = node.resp()
        r.pipeline([("SETRANGE", key, 1 << 20, "x") for key in range(40)])
        eventually(lambda: "memory_low" in codes_at_80_percent_of_memory(node), every=0.1)
        r.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        eventually(lambda: not {"memory_low", "memory_full"} & codes_at_80_percent_of_memory(node), every=0.1)


@test
def a_cache_without_evictable_keys_names_its_budget():
    with Node(*SMALL, "--kv.memory_budget=4MiB", "--kv.maxmemory_policy=volatile-lru").start() as node:
        node.resp().pipeline([("SETRANGE", key, 1 << 20, "x") for key in range(8)])
        eventually(lambda: codes(node) & {"memory_budget", "maxmemory"} == {"memory_budget"}, every=0.1)


@test("slow")
def a_new_node_is_advised_only_while_all_nodes_are_busy():
    with Cluster(3) as cluster:
        nodes = cluster.living()
        eventually(lambda: "memory_low" in codes_at_80_percent_of_memory(*nodes[:2]), every=0.1)
        assert "add_node" not in codes(nodes[0])
        eventually(lambda: "add_node" in codes_at_80_percent_of_memory(*nodes), every=0.1)
        (finding,) = admin(nodes[0], "why", "capacity")
        assert "75% of its memory" in finding["finding"] and "add a node" in finding["advice"], finding
        cluster.add("n4").start()
        eventually(lambda: "add_node" not in codes_at_80_percent_of_memory(*nodes), every=0.1)


@test
def names_need_the_permission_for_why():
    with Node(*SMALL).start() as node:
        exhaust_disk_budget_of_queues(node)
        admin(node, "user", "add", "probe", "s3cret", "monitoring")
        r = Resp(node.ports["resp"])
        r.call("AUTH", "probe", "s3cret")
        for action in "add", "delete":
            admin(node, "acl", action, "--deny", "probe", "run", "verb:why")
            for words in "doctor", "check findings", "check alarms", "check local-alarms":
                text = r.call("GOMSG", *words.split()).decode()
                assert "budget of queues" in text and "summary" not in text, text
                assert ("payroll" in text) == (action == "delete"), (words, text)


@test
def asking_about_publishers_ends_no_finding():
    with Node(*SMALL).start() as node:
        exhaust_disk_budget_of_queues(node)
        assert admin(node, "why", "publishers")[0]["level"] == "bad"
        admin(node, "why")
        assert not [e for e in events(node) if e.startswith("ended: AMQP")], events(node)


@test("slow")
def queues_that_are_not_examined_are_unknown():
    with Node(*SMALL).start() as node:
        fill(node, 0, 10001)
        node.stop()
        node.start()
        eventually(lambda: admin(node, "status") and levels(node)["disk_full"] == 0, every=0.2)
        assert levels(node)["queue_backlog"] == -1
        admin(node, "why", "queues")
        assert levels(node)["queue_backlog"] == 0


@test("slow")
def a_stuck_consumer_among_many_queues_is_found_on_request():
    with Node(*SMALL, "--diag.stall_after=1s").start() as node:
        fill(node, 0, 10001)
        c = Amqp(node.ports["amqp"])
        c.declare("jobs")
        c.consume("jobs")
        c.send(c.publish_bytes("jobs", b"job") * 5)
        # Periodic evaluations run between these requests.
        eventually(lambda: "queue jobs of virtual host / is stuck" in str(admin(node, "why", "queues")), every=4)


@test("slow")
def time_without_a_member_is_no_stall_beside_many_queues():
    def await_level(code, level):  # the pause between evaluations is 200 times their CPU time
        eventually(lambda: levels(node)[code] == level, 120, 0.2)

    with Node(*SMALL, "--diag.stall_after=1s").start() as node:
        fill(node, 0, 10001)
        k = Kafka(node.ports["kafka"])
        k.create_topic("t", 1)
        k.produce("t", 0, batch([b"x"] * 100))
        member = Consumer(k, "m")
        assert commit(k, "g", "m", member.epoch) == 0
        await_level("group_consumer_stuck", 1)
        member.leave()
        await_level("group_consumer_stuck", 0)
        # A position outlives one evaluation. These changes of another finding show that two more have run.
        r = node.resp()
        r.call("CLIENT", "PAUSE", 600_000, "WRITE")
        await_level("paused", 1)
        r.call("CLIENT", "UNPAUSE")
        await_level("paused", 0)
        joined = time.monotonic()
        assert Consumer(k, "next").indexes() == {0}
        stalls = re.findall(r"at offset 7 for (\d+) s", str(admin(node, "why", "lag")))
        assert all(int(seconds) <= time.monotonic() - joined for seconds in stalls), stalls


@test("slow", "faults")
def other_findings_are_unknown_without_a_majority():
    with formed(True, diag_stall_after="1s") as cluster:
        node, *others = cluster.members
        for other in others:
            other.kill()
        eventually(lambda: levels(node)["no_majority"] == 2, 30, 0.2)
        assert [levels(node)[code] for code in ("partitions_offline", "queue_backlog", "disk_full")] == [-1] * 3


@test("slow", "faults")
def other_findings_are_unknown_while_a_node_is_unreachable():
    def levels_once_unreachable_is(level):
        codes(a)
        now = levels(a)
        assert now["node_unreachable"] == level, now
        return now["no_majority"], now["disk_full"], now["certificate"]

    with formed(False) as cluster:
        a, b = (n for n in cluster.members if n is not cluster.controller())
        cluster.net.block_connections(a.index, b.index, cluster.ports["cluster"])
        assert eventually(lambda: levels_once_unreachable_is(1), 30, 0.2, retry=AssertionError) == (0, -1, -1)
        cluster.net.heal()
        assert eventually(lambda: levels_once_unreachable_is(0), 30, 0.2, retry=AssertionError) == (0, 0, 0)


@test("slow", "faults")
def an_unknown_finding_ends_when_all_nodes_answer_again():
    def changes():
        admin(node, "why")
        return [e.partition(":")[0] for e in events(node) if "CLIENT PAUSE" in e]

    with formed(True) as cluster:
        node, *others = cluster.members
        c = node.resp()
        assert c.call("CLIENT", "PAUSE", 600000, "WRITE") == b"OK"
        assert changes() == ["began"]
        for other in others:
            other.kill()
        eventually(lambda: "no_majority" in codes(node), 30, 0.2)
        assert c.call("CLIENT", "UNPAUSE") == b"OK"
        assert changes() == ["began", "unknown"]
        cluster.start(2, 3)
        eventually(lambda: len(changes()) > 2, 30, 0.2)
        assert changes() == ["began", "unknown", "ended"]


if __name__ == "__main__":
    run_tests()
