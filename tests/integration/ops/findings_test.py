"""Findings raise no false alarms, show what is unknown, and keep names from users who may not see them."""

import re
import site
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin, ctl
from amqp_cluster import formed
from console_fixtures import fill
from kafka_groups import SMALL, Consumer
from kafka_txn import ask
from node import Node, eventually
from runner import run_tests, test
from wire import Amqp, Kafka, Resp, batch


def levels(node):
    return {code: int(level) for code, level in re.findall(r'gomsg_finding{code="(\w+)"} (\S+)', node.http("/metrics"))}


def events(node):
    return [e["event"] for e in admin(node, "cluster", "events", "1000")]


def exhaust_disk_budget_of_queues(node):
    c = Amqp(node.ports["amqp"])
    c.declare("payroll")
    c.send(c.publish_bytes("payroll", b"m" * 2000) * 1000)
    eventually(lambda: c.declare("payroll", passive=True)[1] == 1000)
    ctl(node, "config", "set", "amqp.disk_budget", "1")
    eventually(lambda: "payroll" in str(admin(node, "check", "alarms")), every=0.1)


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


@test("slow", "faults")
def other_findings_are_unknown_without_a_majority():
    with formed(True, diag_stall_after="1s") as cluster:
        node, *others = cluster.members
        for other in others:
            other.kill()
        eventually(lambda: levels(node)["no_majority"] == 2, 30, 0.2)
        assert [levels(node)[code] for code in ("partitions_offline", "queue_backlog", "disk_full")] == [-1] * 3


if __name__ == "__main__":
    run_tests()
