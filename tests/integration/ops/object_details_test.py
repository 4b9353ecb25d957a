#!/usr/bin/env python3
"""Details of connections, queues, topics, ACLs and history in gomsgctl and the console's routes."""

import base64
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import ctl, rows
from amqp_cluster import amqp
from console_fixtures import user, visitor
from details_fixture import NAME, TOPIC, cluster_with_clients
from import_access import set_quota
from kafka_txn import Brokers, Producer
from local_cluster import Cluster
from node import Node, eventually
from runner import run_tests, test
from wire import Amqp, Kafka, Resp, RespError, batch, longstr, shortstr

RECORDS = f"/console/topics/{TOPIC}/records"


def is_refused(node, name, *words):
    client = Resp(node.ports["resp"], host=node.host)
    if name:
        client.call("AUTH", name, "s3cret")
    return isinstance(client.pipeline([("GOMSG", *words)])[0], RespError)


@test
def connections_have_users_names_and_states():
    with cluster_with_clients() as cluster:
        first, second, _ = cluster.living()

        def seen(*flags):
            found = rows(first, "connection", "list", *flags)
            return {(c["protocol"], c.get("user"), c.get("client"), c.get("blocked_by")) for c in found if c["in"]}

        expected = {("resp", "default", NAME, "blocking command"), ("kafka", "ANONYMOUS", NAME, None)}
        eventually(lambda: expected | {("amqp", "rig", None, None)} <= seen(), every=0.2)
        assert ("bus", None, None, None) in seen("--internal") - seen()
        ctl(first, "connection", "list", "typo", code=2)
        publisher = amqp(second)  # it does not support connection.blocked
        publisher.declare("own", durable=False, exclusive=True)
        ctl(second, "config", "set", "node.memory_limit", "1MiB")

        def is_blocked():
            publisher.publish("own", b"m")
            return ("amqp", "rig", None, "low on memory") in seen()

        eventually(is_blocked, every=0.2)


@test
def connections_show_why_they_wait():
    with Node().start() as node:

        def shows(protocol, field, value):
            return any((c["protocol"], c.get(field)) == (protocol, value) for c in rows(node, "connection", "list"))

        named = Amqp(node.ports["amqp"], properties=shortstr("connection_name") + b"S" + longstr("billing"))
        assert shows("amqp", "client", "billing")
        named.close()

        k = Kafka(node.ports["kafka"])
        k.create_topic("t", 1)
        set_quota(k, [("client-id", None)], "producer_byte_rate", 1000)
        k.produce("t", 0, batch([b"x" * 500_000]))
        eventually(lambda: shows("kafka", "blocked_by", "quota"), every=0.1)

        reader, writer = node.resp(), node.resp()
        reader.call("SET", "k", "x" * 30_000)
        reader.send(reader.encode("GET", "k") * 3000)
        eventually(lambda: shows("resp", "blocked_by", "unread output"), every=0.1)
        reader.close()

        writer.call("CLIENT", "PAUSE", 600_000, "WRITE")
        writer.send(writer.encode("DEL", "k"))
        eventually(lambda: shows("resp", "blocked_by", "CLIENT PAUSE"), every=0.1)


@test("faults")
def a_queue_is_described_by_every_node():
    with cluster_with_clients() as cluster:
        nodes = cluster.living()
        eventually(lambda: rows(nodes[0], "consumer", "list")[0]["idle"] > 0, every=0.2)
        for node in nodes:
            q = rows(node, "queue", "show", NAME)
            assert sorted(q["replicas"]) == [n.name for n in nodes] and q["bytes"] > 0, q
            assert q["arguments"]["x-max-length"] == 70 and q["effective_policy"] == {"max-length-bytes": 9000}, q
            assert (q["policy"], q["ready_body_bytes"], q["bindings"][0]["routing_key"]) == ("capped", 30, "eu.#"), q
            assert [c["unacked"] for c in q["consumer_list"]] == [2], q

        def has_rate():
            visitor(nodes[0], "root").publish("%2F", "amq.topic", "eu.x", "m")
            return rows(nodes[1], "queue", "show", NAME)["per_second"]["published"]

        eventually(has_rate, every=0.5)
        ctl(nodes[0], "queue", "create", "odd", "--argument", "\x1b[2J=1")
        assert "arguments.\\u001b[2J" in ctl(nodes[0], "queue", "show", "odd")

        survivor = next(n for n in nodes[:2] if rows(n, "status")["node_id"] != q["leader"])
        for node in set(nodes) - {survivor}:
            node.kill()
        q = rows(survivor, "queue", "show", NAME)
        assert (q["consumer_list"], q.get("insync"), q["per_second"]["published"]) == (None, None, None), q


@test("faults")
def records_are_merged_by_time_and_gaps_are_reported():
    with cluster_with_clients() as cluster:
        node, *others = cluster.living()
        eventually(lambda: [g["name"] for g in rows(node, "topic", "show", TOPIC)["groups"]] == [NAME], every=0.2)
        topic = rows(node, "topic", "show", TOPIC)
        assert [(p["end"], len(p["replicas"])) for p in topic["partition_list"]] == [(20, 3)] * 3, topic
        assert topic["settings"] == [{"name": "retention.ms", "value": "777000000"}], topic
        records = rows(node, "topic", "records", TOPIC, "--from", "1d", "--count", "500")
        assert [(r["key"], r["value"]) for r in records] == [(f"k{n}{NAME}", f"v{n}") for n in range(60)]
        assert rows(node, "topic", "records", TOPIC) == records[35:]
        assert rows(node, "topic", "records", TOPIC, "--from", records[20]["time"]) == records[20:45]
        for wrong in ("--from=5", "--count=0", "--count=501", "--from"):
            assert "--from takes" in ctl(node, "topic", "records", TOPIC, wrong, code=1)
        values, page = [], {"next": ""}
        while page["next"] is not None:
            page = visitor(node, "root").get(f"{RECORDS}?from_ms=0&cursor={page['next']}")
            values += [base64.b64decode(m["value"]["base64"]).decode() for m in page["messages"]]
        assert values == [r["value"] for r in records]

        lost = topic["partition_list"][0]["leader"]
        survivor, *others = sorted([node, *others], key=lambda n: n.name == lost)
        for other in others:
            other.kill()
        for _ in "with its lease", "without it":
            assert rows(survivor, "topic", "partitions", TOPIC)[0]["end"] is None
            assert "could not be read" in ctl(survivor, "topic", "records", TOPIC)
            assert not visitor(survivor, "root").get("/console/history")["whole"]
            eventually(lambda: is_refused(survivor, "root", "topics"), every=0.1)


@test
def the_latest_records_are_found_before_markers_and_aborted_records():
    with Node().start() as node:
        ctl(node, "topic", "create", "t")
        producer = Producer(Brokers([node.ports["kafka"]]), "p")
        assert producer.init() == 0
        for values, commits in ("ab", True), ("c", True), ("x" * 30, False):
            assert not any(producer.send("t", 0, value) for value in values) and producer.end(commits) == 0
        assert producer.send("t", 0, "open") == 0
        for count, expected in ("1", "c"), ("2", "bc"), ("25", "abc"):
            found = rows(node, "topic", "records", "t", "--count", count)
            assert [r["value"] for r in found] == list(expected), found


@test
def acls_are_managed_in_the_console_and_protect_the_details():
    with cluster_with_clients() as cluster:
        node = cluster.nodes[1]
        root, watcher = visitor(node, "root"), user(node, "watcher", "monitoring")
        for api in (watcher, visitor(node)):
            api("POST", "/console/acls/add", {"arguments": ["watcher", "all", "topic:*"]}, 401)
        for wrong in (None, [], [1, 2, 3], ["x"] * 11):
            root("POST", "/console/acls/add", {"arguments": wrong}, 400)
        root("POST", "/console/acls/add", {"arguments": ["watcher", "all", "topic:*"]}, 200)
        assert watcher.get("/console/verbs/acl.list") == rows(node, "acl", "list")
        assert is_refused(node, None, "topics", "records", TOPIC)
        visitor(node).get(RECORDS, 401)
        for operation, resource, words, route in [
            ("read", "topic:" + TOPIC, ("topics", "records", TOPIC), RECORDS),
            ("describe", "topic:*", ("topics", "partitions", TOPIC), f"/console/topics/{TOPIC}/partitions"),
            ("all", "topic:*", ("topics", "settings", TOPIC), f"/console/topics/{TOPIC}/configs"),
            ("run", "verb:queues", ("queue", "details", NAME), "/console/queues"),
            ("run", "verb:connections", ("connections",), "/console/verbs/connections"),
            ("run", "verb:acl.list", ("acl", "list"), "/console/verbs/acl.list"),
            ("run", "verb:status", ("status",), "/console/history"),
        ]:
            for action, status in ("add", 401), ("delete", 200):
                root("POST", "/console/acls/" + action, {"arguments": ["--deny", "watcher", operation, resource]}, 200)
                watcher.get(route, status)
                assert is_refused(node, "watcher", *words) == (status == 401), (action, words)


@test
def history_is_sampled_without_a_viewer():
    with cluster_with_clients() as cluster:

        def published():
            nodes = visitor(cluster.nodes[2], "root").get("/console/history")["nodes"]
            return sorted(n["samples"][-1]["published"] for n in nodes if len(n["samples"]) > 1)

        eventually(lambda: published() == [0, 0, 5], every=0.5)


@test("slow")
def a_preempted_sample_does_not_delay_the_next_ones():
    with Cluster(1, start=False) as cluster:
        node = cluster.nodes[1]
        node.preload("preempted_reports")
        cluster.form()
        api = user(node, "root", "administrator")
        eventually(lambda: len(api.get("/console/history")["nodes"][0]["samples"]) > 2, every=0.5)


if __name__ == "__main__":
    run_tests()
