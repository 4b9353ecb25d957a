#!/usr/bin/env python3
"""Raising cluster.total_partitions. The cluster simulator adds power and network faults."""

import contextlib
import itertools
import site
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin, ctl, rows
from cdc_mirror import Mirror, state_of
from kafka_records import keyed
from key_moves import KEYS, await_contents, back_up_cluster, connect, contents, fill, hold_copying, release_copying
from local_cluster import Cluster, healthy, slot_of
from node import PATIENCE, UNREACHABLE, Node, StartError, eventually
from redis_mode import await_phase, change_mode, request_mode
from runner import run_tests, test
from sinks import INCR, Sunk
from wire import Amqp, Kafka

OPTION = "cluster.total_partitions"
ONE, TWO = f"--{OPTION}=1", f"--{OPTION}=2"
LOW, HIGH = (next(k for k in KEYS if slot_of(k) // 8192 == half) for half in (0, 1))


def request_count(node, count):
    ctl(node, "config", "set", OPTION, str(count))


def await_status(node, **wanted):
    def check():
        status = admin(node, "partitions", "splits")
        assert status.items() >= wanted.items(), status
        return status

    return eventually(check, 120, retry=AssertionError)


def raise_to(node, count):
    request_count(node, count)
    await_status(node, phase="done", partitions=count)


def key_counts(node):
    return [p["keys"] for p in admin(node, "partitions")]


@contextlib.contextmanager
def repeating(node, *steps):
    """Calls each step(connection, round) on its own thread until the block ends. Their failures fail it."""
    over = threading.Event()

    def repeat(step):
        r = connect(node)
        for n in itertools.count(1):
            last = over.wait(0.002)
            step(r, n)
            if last:
                return

    with ThreadPoolExecutor(len(steps)) as pool:
        results = [pool.submit(repeat, step) for step in steps]
        try:
            yield
        finally:
            over.set()
        for result in results:
            result.result()


def pipelined(r, n):
    assert r.pipeline([("INCR", "p" + key) for key in KEYS]) == [n] * len(KEYS)


def transaction(r, n):
    assert r.pipeline([("MULTI",), *(("RPUSH", "t" + key, n) for key in KEYS), ("EXEC",)])[-1] == [n] * len(KEYS)


def script_with_rename(r, n):
    script = "redis.call('incr', ARGV[1]) redis.call('rename', ARGV[1], ARGV[2]) return redis.call('get', ARGV[2])"
    assert r.call("EVAL", script, 0, f"r{n}", f"r{n + 1}") == b"%d" % n


def large_value(r, n):
    assert r.call("MSET", "large", "x" * 1_100_000, "m" + KEYS[n % 40], n) == b"OK"
    assert r.pipeline([("STRLEN", "large"), ("GET", "m" + KEYS[n % 40])]) == [1_100_000, b"%d" % n]
    threading.Event().wait(0.05 * PATIENCE)


def scan_from(r, cursor):
    found = set()
    while True:
        cursor, keys = r.call("SCAN", cursor, "COUNT", 5)
        found.update(keys)
        if cursor == b"0":
            return found


@test
def no_command_fails_or_sees_a_copy():
    with Node(ONE).start() as node:
        fill(node, (3, 9), size=300)
        expected, scanner = contents([node], (3, 9)), connect(node)
        scanner.call("SELECT", 3)
        names = sorted(scanner.call("KEYS", "*"))
        cursor, scanned = scanner.call("SCAN", 0, "COUNT", 20)

        def listing(r, _):
            _, keys, size = r.pipeline([("SELECT", 3), ("KEYS", "*"), ("DBSIZE",)])
            assert sorted(keys) == names == sorted(scan_from(r, 0)) and size == len(names)

        with repeating(node, pipelined, transaction, script_with_rename, large_value, listing):
            raise_to(node, 6)
        assert scan_from(scanner, cursor) | set(scanned) == set(names)
        assert len(key_counts(node)) == 6 and all(key_counts(node))
        node.kill()
        assert contents([node.start()], (3, 9)) == expected


@test
def waiting_clients_follow_their_keys():
    with Node(ONE).start() as node:
        r, watcher = connect(node), connect(node)
        a, b, c, d, e = (f"{{{HIGH}}}{i}" for i in range(5))
        r.call("XGROUP", "CREATE", d, "block", 0, "MKSTREAM")
        waits = {
            ("BLPOP", a, 0): ("RPUSH", a, "value"),
            ("BZMPOP", 600, 1, b, "MIN"): ("ZADD", b, 1, "value"),
            ("BLMOVE", LOW, c, "LEFT", "LEFT", 600): ("RPUSH", LOW, "value"),
            ("XREADGROUP", "BLOCK", 600000, "GROUP", "block", "c", "STREAMS", d, ">"): ("XADD", d, "*", "f", "value"),
            ("XREAD", "BLOCK", 0, "STREAMS", e, "$"): ("XADD", e, "*", "f", "value"),
        }
        clients = {command: connect(node) for command in waits}
        for command, client in clients.items():
            client.send(client.encode(*command))
        eventually(lambda: b"blocked_clients:5" in r.call("INFO"))
        watcher.call("WATCH", HIGH)
        raise_to(node, 2)
        for command, client in clients.items():
            r.call(*waits[command])
            assert "b'value'" in str(client.reply()), command
        assert r.call("LLEN", c) == 1
        r.call("SET", HIGH, 1)
        assert watcher.pipeline([("MULTI",), ("SET", HIGH, 2), ("EXEC",)])[-1] is None


@test("slow")
def a_kill_at_any_append_loses_no_key():
    for appends in itertools.count(1):
        with Node(ONE, "--log.fsync=never").start() as node:
            fill(node, (0, 1), size=3)
            expected = contents([node], (0, 1))
            hold_copying([node])
            request_count(node, 2)
            await_status(node, phase="copying")
            node.kill()
            with contextlib.suppress(StartError):
                node.start(env={"GOMSG_FAILPOINT": f"append:{appends}:kill"})
                eventually(
                    lambda: not node.alive() or admin(node, "partitions", "splits")["phase"] == "done",
                    60,
                    retry=UNREACHABLE,
                )
            if node.alive():
                break
            node.wait()
            await_status(node.start(), phase="done")
            assert contents([node], (0, 1)) == expected and sum(key_counts(node)) == len(expected)
    assert appends > 4


@test
def bridges_repeat_and_lose_nothing():
    with Node(TWO).start() as node:
        sink, kafka, mirror = Sunk(node), Kafka(node.ports["kafka"]), Mirror("changes", 1)
        assert kafka.create_topic("changes", 1) == 0
        ctl(node, "cdc", "enable", "--match", "pk*", "--topic", "changes")
        streams = [f"stream{i}" for i in range(4)]
        for name in streams:
            ctl(node, "topics", "create", name, "--redis-stream")
            sink.redis("XADD", name, "*", "value", "redis")
        amqp, produced = Amqp(node.ports["amqp"]), []
        amqp.declare("q")
        amqp.publish("q", b"body")

        def produce(_, n):
            sink.produce(*[(key, "1", INCR) for key in KEYS])
            produced.append(n)

        with repeating(node, pipelined, produce):
            raise_to(node, 8)
        assert sink.settled()["applied"] == len(produced) * len(KEYS)
        assert set(sink.redis("MGET", *KEYS)) == {b"%d" % len(produced)}
        while mirror.poll(lambda _: kafka).state() != state_of(connect(node), "pk*"):
            eventually(lambda: kafka.fetch("changes", 0, mirror.offsets[0])[2])
        ctl(node, "topics", "create", "later", "--redis-stream")
        sink.redis("XADD", "later", "*", "value", "redis")
        for name in *streams, "later":
            assert kafka.produce(name, 0, keyed([("k", "kafka")]))[0] == 0 and sink.redis("XLEN", name) == 2
        assert b"body" in amqp.get("q")


@test
def a_cache_keeps_its_keys_off_the_disk():
    with Node(ONE, "--kv.persistence=none").start() as node:
        connect(node).call("SET", HIGH, "only in memory")
        with repeating(node, pipelined, script_with_rename):
            raise_to(node, 4)
        assert connect(node).call("GET", HIGH) == b"only in memory"
        node.stop()
        assert not any(b"only in memory" in f.read_bytes() for f in Path(node.data).rglob("*") if f.is_file())


@test
def splits_and_mode_changes_wait_for_each_other():
    with Node(TWO, "--resp.mode=primary").start() as node:
        fill(node, size=3)
        expected = contents([node])
        request_count(node, 3)
        assert "sharded" in rows(node, "partitions", "splits")["reason"]
        change_mode([node], "cluster")
        await_status(node, phase="done", partitions=3)
        hold_copying([node])
        request_count(node, 4)
        request_mode(node, "primary")
        assert "split" in await_phase(node, "refused")["reason"]
        release_copying([node])
        for mode in "primary", "cluster":
            change_mode([node], mode)
            assert contents([node]) == expected
        assert all(key_counts(node))


@test
def the_count_only_rises_and_a_split_waits_for_memory():
    with Node(TWO).start() as node:
        fill(node, size=3)
        for value, words in ("1", "cannot be lowered"), ("many", "a number"), ("16385", "a number"):
            assert words in ctl(node, "config", "set", OPTION, value, code=1)
        admin(node, "config", "set", "kv.memory_budget", "1")
        eventually(lambda: "kv.memory_budget" in node.log())
        request_count(node, 3)
        eventually(lambda: "not enough memory" in await_status(node, partitions=2, wanted=3)["reason"])
        node.args = [f"--{OPTION}=9"]
        node.restart()
        await_status(node, phase="done", partitions=3)
        assert "stored=3 own=9" in node.log()


def check_backup(node, expected):
    with tempfile.TemporaryDirectory() as folder, Node() as restored:
        back_up_cluster(node, folder)
        ctl(None, "restore", folder, restored.data)
        await_status(restored.start(), phase="done", partitions=6)
        assert contents([restored]) == expected and sum(key_counts(restored)) == len(expected)


def slot_map_is_right(node, nodes):
    by_port = {n.ports["resp"]: connect(n) for n in nodes}
    ranges = connect(node).call("CLUSTER", "SLOTS")
    owners = [by_port[r[2][1]] for r in sorted(ranges) for _ in range(r[0], r[1] + 1)]
    return len(owners) == 16384 and all(owners[slot_of(key)].pipeline([("GET", key)]) == [b"0"] for key in KEYS)


@test("slow", "faults")
def a_cluster_resumes_after_kills_and_takes_a_new_node():
    with Cluster(3, TWO, start=False) as cluster:
        nodes = cluster.members
        with Node(TWO, data=nodes[0].root, keep=True).start() as alone:
            fill(alone, size=200)
            expected = contents([alone])
        cluster.form()
        healthy(cluster)
        cluster.learn()
        assert Kafka(nodes[0].ports["kafka"]).create_topic("single", 2, factor=1) == 0
        assert len(key_counts(nodes[0])) > 2  # partitions without slots precede the targets
        hold_copying(nodes)
        request_count(nodes[1], 6)
        await_status(nodes[0], phase="copying")
        check_backup(nodes[0], expected)
        for node in nodes:
            node.kill()
        nodes[2].args = [f"--{OPTION}=50"]
        cluster.form()
        await_status(nodes[2], phase="done", partitions=6)
        joined = cluster.add("n4", f"--{OPTION}=6").begin()
        nodes.append(joined)
        eventually(lambda: joined.is_ready() and contents([joined]), 120, retry=(AssertionError, "MOVED"))
        await_contents(nodes, expected)
        eventually(lambda: slot_map_is_right(joined, nodes))
        check_backup(joined, expected)


if __name__ == "__main__":
    run_tests()
