#!/usr/bin/env python3
"""__consumer_offsets mirrors the groups in Kafka's format, and does not bypass their access rules."""

import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import Admin, Client, Rabbit, create, i8, i64, unpack, write
from amqp_methods import table
from kafka_cluster import KafkaCluster, KcatError
from kafka_groups import SMALL, Classic
from kafka_records import parse
from kafka_txn import Brokers, Producer
from local_cluster import node_id
from node import Node, eventually
from runner import run_tests, test
from wire import RespError

TOPIC = "__consumer_offsets"
INVALID_TOPIC, DENIED = 17, 29


def commit(k, group, offset):
    return k.code(8, 2, "isii", group, -1, "", i64(-1), [("t", [(0, i64(offset), "note")])])


def records(*clients):
    found = []
    for index in range(2):
        fetched = [data for code, _, data in (k.fetch(TOPIC, index, 0) for k in clients) if code == 0]
        assert fetched
        found += [r[1:] for r in parse(fetched[0])[0]]
    return found


def offsets(*clients):
    """The latest offset by group; None for a tombstone."""
    commits = [(unpack("hssi", key), value) for key, value in records(*clients) if key[:2] == b"\0\1"]
    return {key[1]: value and unpack("hq", value)[1] for key, value in commits}


@test
def commits_members_and_deletions_are_mirrored():
    with Node(*SMALL, "--kafka.group_initial_rebalance_delay=0").start() as node:
        k = Client(node)
        k.create_topic("t", 1)
        assert commit(k, "early", 1) == 0 and TOPIC not in k.topics()[0]
        assert k.topics([TOPIC])[0][TOPIC][0] == 0
        ((key, value),) = eventually(lambda: records(k), retry=AssertionError)
        assert (unpack("hssi", key), unpack("hqisq", value)[:4]) == ([1, "early", "t", 0], [3, 1, -1, "note"])
        p = Producer(Brokers([node.ports["kafka"]]), "p")
        assert (p.init(), p.send_offset("aborted", "t", 2), p.end(False), p.send_offset("txn", "t", 3)) == (0,) * 4
        member = Classic(k, [0])
        assert commit(k, "early", 4) == commit(k, "", 5) == commit(k, "other", 6) == 0
        eventually(lambda: offsets(k) == {"early": 4, "": 5, "other": 6})
        group = unpack(
            ["hsiss", ["sssiiBB"]], eventually(lambda: dict(records(k)).get(b"\0\2\0\1g"), retry=AssertionError)
        )
        assert group[:5] == [1, "consumer", member.generation, "sticky", member.id]
        assert unpack(["h", ["s", ["i"]]], group[5][0][6])[1] == [["t", [[0]]]]
        assert p.end(True) == k.code(42, 0, "iis", ["early"]) == k.code(47, 0, "", "other", [("t", [0])]) == 0
        eventually(lambda: offsets(k) == {"early": None, "": 5, "other": None, "txn": 3})
        before = len(records(k))
        assert k.code(42, 0, "iis", ["txn"]) == 0
        node.kill()  # usually before the tombstone is written
        k = Client(node.start())
        eventually(lambda: offsets(k)["txn"] is None)
        assert len(records(k)) == before + 1


@test
def reading_needs_access_to_all_groups_and_nobody_writes():
    with Node(*SMALL).start() as node:
        admin, k = Admin(node), Client(node)
        k.topics([TOPIC])
        assert (k.fetch(TOPIC, 0, 0)[0], write(k, TOPIC), create(k, TOPIC)) == (0, INVALID_TOPIC, INVALID_TOPIC)
        assert k.code(20, 1, "iis", [TOPIC], 5000) == DENIED
        admin.user("root", "administrator")
        admin.user("ada")
        root, ada = Client(node, "root"), Client(node, "ada")
        for rule, code in [
            ("bob read group:private", DENIED),
            ("ada all topic:*", DENIED),
            ("ada describe group:*", 0),
            ("--deny ada describe group:private", DENIED),
            (f"ada read topic:{TOPIC}", 0),
        ]:
            admin("acl add " + rule)
            assert ada.fetch(TOPIC, 0, 0)[0] == code, rule
        assert root.code(37, 0, "iis", [(TOPIC, 5, -1)], 5000, i8(0)) == DENIED
        try:
            refusal = admin.call("GOMSG", "PRODUCE", TOPIC, "key", "value")
        except RespError as e:
            refusal = e
        assert "NOPERM" in str(refusal), refusal
        assert root.create_topic("t", 1) == commit(root, "g", 1) == 0
        eventually(lambda: offsets(root) == {"g": 1})
        assert root.code(20, 1, "iis", [TOPIC], 5000) == 0 and TOPIC not in root.topics()[0]
        root.topics([TOPIC])
        eventually(lambda: offsets(root) == {"g": 1})


@test
def reading_needs_access_to_all_stream_queues():
    with Node(*SMALL).start() as node:
        admin = Admin(node)
        admin.user("ada")
        admin.user("bob")
        admin("vhost add private")
        admin("permission set bob private .* .* .*")
        ada, bob = Client(node, "ada"), Client(node, "bob")
        ada.topics([TOPIC])
        assert ada.fetch(TOPIC, 0, 0)[0] == 0
        Rabbit(node, "bob", "private").declare("s", arguments=table(x_queue_type="stream"))
        assert ada.topics(["amq.private.s"])[0]["amq.private.s"][0] == DENIED
        assert (ada.fetch(TOPIC, 0, 0)[0], bob.fetch(TOPIC, 0, 0)[0]) == (DENIED, 0)


@test("slow", "faults")
def the_topic_and_the_controller_id_follow_a_failover():
    def check(offset):
        alive = [m for m in c.members if m.alive()]
        clients = [Client(m) for m in alive]
        eventually(lambda: offsets(*clients) == {"g": offset}, retry=AssertionError)
        eventually(
            lambda: {c.metadata(port=port)["controllerid"] for port in c.ports()} == {node_id(c.controller())},
            retry=KcatError,
        )

    def commit_at_coordinator(offset):
        return next((m for m in c.members if m.alive() and commit(Client(m), "g", offset) == 0), None)

    with KafkaCluster(3, *SMALL) as c:
        c.create("t", 1)
        c.metadata(TOPIC)
        eventually(lambda: commit_at_coordinator(1))
        check(1)
        eventually(lambda: commit_at_coordinator(2)).kill()
        check(2)


if __name__ == "__main__":
    run_tests()
