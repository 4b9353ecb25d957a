#!/usr/bin/env python3
"""The stored key layout, and changes of resp.mode. The cluster simulator adds power and network faults."""

import itertools
import site
import tempfile
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin, ctl
from amqp_methods import table
from backups import finish, spawn
from cdc_mirror import Mirror, state_of
from kafka_records import keyed
from key_moves import KEYS, await_contents, back_up_cluster, connect, contents, fill, hold_copying, release_copying
from local_cluster import Cluster, healthy, partitions
from node import Node, StartError, eventually, free_port
from redis_mode import await_mode, await_phase, change_mode, request_mode
from routed_clients import RoutedKafka
from runner import run_tests, test
from sinks import FEW, INCR, Sunk
from wire import Amqp, Kafka, Resp

EIGHT = "--cluster.total_partitions=8"


def primary_of(nodes):
    return eventually(
        lambda: next((n for n in nodes if connect(n).call("ROLE")[0] == b"master"), None), retry=AssertionError
    )


@test("slow", "faults")
def a_new_cluster_is_ready_in_primary_mode_and_its_nodes_follow_it():
    with Cluster(3, "--resp.mode=primary") as cluster:
        for node in cluster.members:
            assert admin(node, "keys", "mode").items() >= {"mode": "primary", "phase": "stable"}.items()
        healthy(cluster)
        first = primary_of(cluster.members)
        ctl(first, "topics", "create", "events", "--redis-stream")
        connect(first).call("XADD", "events", "*", "value", "redis")
        assert RoutedKafka(cluster.members).produce("events", 0, keyed([("k", "kafka")])) == 0
        with tempfile.TemporaryDirectory() as folder, Node(EIGHT) as restored:
            back_up_cluster(first, folder)
            ctl(None, "restore", folder, restored.data)
            assert len(connect(restored.start()).call("XRANGE", "events", "-", "+")) == 2
        first.stop()
        first.args = ["--resp.mode=cluster"]
        for node in first, cluster.add("n4", "--resp.mode=cluster"):
            eventually(node.begin().is_ready)
        await_mode(cluster.members, "primary")


def check_backup(nodes, mode, expected, databases):
    with tempfile.TemporaryDirectory() as folder, Node(EIGHT) as node:
        back_up_cluster(nodes[0], folder)
        ctl(None, "restore", folder, node.data)
        await_mode([node.start()], mode)
        assert contents([node], databases) == expected


@test("slow", "faults")
def a_standalone_node_grows_and_the_cluster_changes_through_kills():
    databases = 0, 9
    with Cluster(3, "--resp.mode=primary", start=False) as cluster:
        nodes = cluster.members
        with Node(EIGHT, data=nodes[0].root, keep=True).start() as alone:
            fill(alone, (0, 3))
            connect(alone).call("SWAPDB", 3, 9)
            expected = contents([alone], databases)
        cluster.form()
        await_mode(nodes, "primary")
        eventually(lambda: len({p["leader"] for p in partitions(nodes[0])}) == 3, 60)
        healthy(cluster)
        await_contents(nodes, expected, databases)
        check_backup(nodes, "primary", expected, databases)

        request_mode(nodes[1], "cluster")
        assert "database 9" in await_phase(nodes[2], "refused")["reason"]
        admin(nodes[0], "config", "set", "resp.cluster_databases", "10")
        await_mode(nodes, "cluster")
        await_contents(nodes, expected, databases)
        check_backup(nodes, "cluster", expected, databases)

        for mode, victims in ("primary", nodes), ("cluster", nodes[:1]):
            hold_copying(nodes)
            request_mode(nodes[0], mode)
            await_phase(nodes[0], "copying")
            for node in victims:
                node.kill()
            release_copying(node for node in nodes if node not in victims)
            for node in victims:
                node.begin()
            eventually(lambda: all(node.is_ready() for node in nodes))
            await_mode(nodes, mode)
            healthy(cluster)
            await_contents(nodes, expected, databases)


@test("faults")
def a_kill_at_any_append_loses_no_key():
    databases = 0, 16
    options = [FEW, "--resp.databases=17", "--log.fsync=never"]
    with Node(*options).start() as node:
        fill(node, databases, size=3)
        expected = contents([node], databases)
        for mode in "primary", "cluster":
            node.stop()
            node.args = [*options, f"--resp.mode={mode}"]
            for appends in itertools.count(1):
                try:
                    node.start(env={"GOMSG_FAILPOINT": f"append:{appends}:kill"})
                    break
                except StartError:
                    assert appends < 40
            assert appends > 3
            node.kill()
            node.accept_error_exit()  # the failpoint may still have been reached
            node.args = options
            await_mode([node.start()], mode)
            assert contents([node], databases) == expected
            assert sum(p["keys"] for p in admin(node, "partitions")) == len(expected)


@test("slow")
def only_redis_waits_and_a_change_can_be_cancelled():
    with Node(FEW).start() as node:
        fill(node, size=3)
        expected, r, blocked = contents([node]), connect(node), connect(node)
        blocked.send(blocked.encode("BLPOP", "nothing", 0))
        eventually(lambda: b"blocked_clients:1" in r.call("INFO"))
        r.pipeline([("MULTI",), ("SET", "late", 1)])
        hold_copying([node])
        request_mode(node, "primary")
        eventually(lambda: b"\nloading:1" in connect(node).call("INFO"))
        assert await_phase(node, "copying")["copied_percent"] == 0
        assert all("LOADING" in str(reply) for reply in r.pipeline([("EXEC",), ("GET", "k1"), ("SET", "k1", 1)]))
        ctl(node, "topics", "create", "stream", "--redis-stream", code=1)
        kafka, amqp = Kafka(node.ports["kafka"]), Amqp(node.ports["amqp"])
        assert kafka.create_topic("t", 1) == 0 and kafka.produce("t", 0, keyed([("k", "v")]))[0] == 0
        amqp.declare("q")
        amqp.publish("q", b"body")
        assert b"body" in eventually(lambda: amqp.get("q"))
        backup = spawn("-d", node.data, "backup", f"{node.root}/backup")
        assert "resp.mode is being changed" in backup.stderr.readline()
        request_mode(node, "auto")
        await_mode([node], "cluster")
        finish(backup)
        assert r.call("GET", "k1") == b"0" and contents([node]) == expected

        request_mode(node, "primary")
        await_phase(node, "copying")
        admin(node, "config", "set", "kv.memory_budget", "1")
        eventually(lambda: "kv.memory_budget" in node.log())
        release_copying([node])
        assert "memory" in await_phase(node, "failed")["reason"]
        assert contents([node]) == expected
        admin(node, "config", "set", "kv.memory_budget", "0")
        change_mode([node], "cluster")
        change_mode([node], "primary")
        assert blocked.at_end() and contents([node]) == expected


@test
def running_scripts_and_transactions_finish_first():
    script = """
        redis.call('incr', 'a')
        repeat until string.find(redis.call('info', 'persistence'), '\\nloading:1')
        return redis.call('incr', 'b')"""
    with Node(FEW, "--resp.busy_reply_threshold=20ms").start() as node:
        for rounds, mode in enumerate(("primary", "cluster"), 1):
            r = connect(node)
            r.pipeline([("MULTI",), ("EVAL", script, 0), ("INCR", "c")])
            r.send(r.encode("EXEC"))
            eventually(lambda: "BUSY" in str(connect(node).pipeline([("GET", "a")])))
            change_mode([node], mode)
            assert r.reply() == [rounds] * 2
            assert connect(node).call("MGET", "a", "b", "c") == [b"%d" % rounds] * 3


@test
def a_change_that_cannot_work_is_refused():
    with Node(FEW).start() as node:
        fill(node)

        def check_refused(words):
            request_mode(node, "primary")
            assert words in await_phase(node, "refused")["reason"]
            assert words in str(admin(node, "doctor")) and connect(node).call("GET", "k1") == b"0"
            change_mode([node], "cluster")

        for option in "kv.maxmemory", "kv.memory_budget", "kv.disk_budget":
            admin(node, "config", "set", option, "1MiB")
            eventually(lambda o=option: o == "kv.maxmemory" or f"option={o}" in node.log())
            check_refused(option)
            node.restart()
        ctl(node, "topics", "create", "events", "--redis-stream")
        check_refused("topic events")
        node.args.append("--resp.mode=primary")
        node.restart()
        assert connect(node).call("GET", "k1") == b"0"


@test("slow")
def the_outbox_drains_and_cdc_sees_no_move():
    with Node(FEW).start() as node:
        fill(node, size=3)
        amqp, kafka, mirror = Amqp(node.ports["amqp"]), Kafka(node.ports["kafka"]), Mirror("changes", 1)
        assert kafka.create_topic("changes", 1) == 0
        ctl(node, "cdc", "enable", "--match", "k*", "--topic", "changes")
        eventually(lambda: len(mirror.poll(lambda _: kafka).changes) == len(KEYS))
        amqp.declare("q", arguments=table(x_max_length=1, x_overflow="reject-publish"))
        for i in range(3):
            connect(node).pipeline([("MULTI",), ("INCR", "a"), ("GOMSG", "PUBLISH", "", "q", f"m{i}"), ("EXEC",)])
        request_mode(node, "primary")
        assert "outbox" in await_phase(node, "refused")["reason"]
        for i in range(3):
            assert b"m%d" % i in eventually(lambda: amqp.get("q", no_ack=True))
        for rounds, mode in enumerate(("primary", "cluster", "primary"), 2):
            change_mode([node], mode)
            r = connect(node)
            r.pipeline([("INCR", key) for key in KEYS])
            while mirror.poll(lambda _: kafka).state() != state_of(r, "k*"):
                eventually(lambda: kafka.fetch("changes", 0, mirror.offsets[0])[2])
            assert len(mirror.changes) == rounds * len(KEYS)
        assert not amqp.get("q")


@test("faults")
def a_sink_repeats_nothing_of_an_interrupted_window():
    with Node(FEW) as node:
        sink = Sunk(node.start())
        for rounds, mode in enumerate(("primary", "cluster", "primary"), 1):
            sink.settled()
            sink.admin("keys unsink t")
            sink.produce(*[(key, "1", INCR) for key in KEYS * 100])
            node.restart(env={"GOMSG_FAILPOINT": "append:6:kill"})
            sink.connect()
            sink.admin.send(sink.admin.encode("GOMSG", "keys", "sink", "t"))
            node.wait()
            node.args = [FEW, f"--resp.mode={mode}"]
            await_mode([node.start()], mode)
            sink.connect()
            assert sink.settled()["applied"] == rounds * 100 * len(KEYS)
            assert set(sink.redis("MGET", *KEYS)) == {b"%d" % (rounds * 100)}


@test
def growing_into_cluster_mode_hides_no_database():
    with Cluster(1, start=False) as cluster:
        (node,) = cluster.members
        with Node(EIGHT, data=node.root, keep=True).start() as alone:
            fill(alone, (1, 5), size=3)
            expected = contents([alone], (1, 5))
        cluster.form()
        assert contents([node], (1, 5)) == expected
        eventually(lambda: node.resp().call("CONFIG", "GET", "cluster-databases")[1] == b"6")
        change_mode([node], "primary")
        assert contents([node], (1, 5)) == expected


@test
def a_node_without_keys_of_a_high_database_selects_it_after_growth():
    """A cluster client selects its database on every node."""
    with Cluster(1, "--resp.databases=64", start=False) as cluster:
        (node,) = cluster.members
        with Node(EIGHT, "--resp.databases=64", data=node.root, keep=True).start() as alone:
            fill(alone, (40,), size=3)
        cluster.form()
        eventually(lambda: node.resp().call("CONFIG", "GET", "cluster-databases")[1] == b"16")
        node.resp().call("FLUSHALL")
        assert node.resp().call("SELECT", 40) == b"OK"


@test
def no_change_hides_a_database_and_the_listeners_follow():
    sentinel, forward = free_port(), free_port()
    listeners = f"--resp.sentinel_port={sentinel}", f"--resp.forward_listen=127.0.0.1:{forward}"
    with Cluster(1, "--resp.databases=2", "--resp.cluster_databases=6", *listeners) as cluster:
        (node,) = cluster.members
        assert connect(node).pipeline([("SELECT", 5), ("SET", "k", 1)]) == [b"OK"] * 2
        request_mode(node, "primary")
        assert "raise resp.databases" in await_phase(node, "refused")["reason"]
        admin(node, "config", "set", "resp.databases", "17")
        await_mode([node], "primary")
        eventually(
            lambda: Resp(sentinel).call("SENTINEL", "get-master-addr-by-name", "mymaster"), retry=ConnectionRefusedError
        )
        eventually(lambda: Resp(forward), retry=ConnectionRefusedError).call("SWAPDB", 5, 16)
        request_mode(node, "cluster")
        assert "SWAPDB" in await_phase(node, "refused")["reason"]
        r = connect(node)
        r.send(r.encode("SWAPDB", 0, 16))  # the change may close the connection before the reply
        await_mode([node], "cluster")
        assert connect(node).call("GET", "k") == b"1"


@test("slow", "faults")
def a_restarted_node_serves_while_a_change_cannot_begin():
    with Cluster(3, "--cluster.replication_factor=1", "--cluster.min_insync=1") as cluster:
        healthy(cluster)
        first, restarted, down = cluster.members
        down.kill()
        eventually(lambda: request_mode(first, "primary") is None)
        restarted.kill()
        eventually(restarted.begin().is_ready, 60)
        await_phase(restarted, "checking")
        eventually(
            lambda: b"OK" in connect(restarted).pipeline([("SET", key, 1) for key in KEYS]), retry=AssertionError
        )
        eventually(down.begin().is_ready, 60)
        await_mode(cluster.members, "primary")


if __name__ == "__main__":
    run_tests()
