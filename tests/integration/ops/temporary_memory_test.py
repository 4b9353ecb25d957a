"""Temporary copies stay within node.memory_limit and evict nothing, and queries need no memory per offset."""

import concurrent.futures
import contextlib
import http.client
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from console_fixtures import commit, user, visitor
from local_cluster import Cluster
from node import UNREACHABLE, Node, eventually
from peak_memory import MIB, PeakMemory
from runner import KEEPS_FREED_MEMORY, run_tests, skip_if_sanitized, test
from wire import Amqp, RespError, batch

LIMIT = 96 * MIB
TOPIC = "orders" * 20  # a long name makes more pages
SMALL = (f"--node.memory_limit={LIMIT}", "--cluster.total_partitions=4")


@test
def renaming_between_partitions_evicts_nothing():
    with Node("--cluster.total_partitions=4", "--kv.maxmemory_policy=allkeys-random").start() as node:
        c = node.resp()
        c.call("MSET", *(word for i in range(2000) for word in (f"other{i}", "v")))
        c.call("SET", "value0", bytes(4 * MIB))
        used = int(c.call("INFO", "memory").split(b"used_memory:")[1].split()[0])
        c.call("CONFIG", "SET", "maxmemory", used + MIB)
        for i in range(24):
            c.pipeline([("RENAME", f"value{i}", f"value{i + 1}"), *(("SET", f"other{k}", "v") for k in range(50))])
        assert c.call("DBSIZE") == 2001


@test
def captured_writes_are_rejected_unless_their_records_fit():
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with Node(*SMALL).start() as node, PeakMemory(node) as memory:
        c = node.resp(60)
        node.ctl("cdc", "create", "--match", "c:*", "--topic", "changes")
        eventually(lambda: admin(node, "cdc", "list")[0]["state"] == "live")
        c.call("SET", "plain", b'"' * (14 * MIB))
        for commands in (
            [("SET", "c:long", b'"' * (14 * MIB))],
            [("RENAME", "plain", "c:renamed")],
            [("MSET", *(word for i in range(90000) for word in (f"c:{i}", "v")))],
            [("MULTI",), *(("SET", f"c:{i}", b'"' * 30000) for i in range(500)), ("EXEC",)],
        ):
            assert "OOM " in str(c.pipeline(commands)[-1]) and c.call("DBSIZE") == 1, commands[0][0]
        assert c.call("SET", "c:fits", b'"' * (2 * MIB)) == b"OK"
        script = "local v = string.rep('\"', 10000) for i = 1, 5000 do redis.call('SET', 'c:' .. i, v) end"
        assert isinstance(c.pipeline([("EVAL", script, 0)])[0], RespError)
        assert memory.take() <= LIMIT


def fill_memory(c):
    for i in range(LIMIT // 50000):
        if isinstance(c.pipeline([("SET", f"filler{i}", bytes(50000))])[0], RespError):
            return
    raise AssertionError("no write was rejected")


@test
def a_full_node_dumps_a_value_that_fits_and_removes_ranges():
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with Node(*SMALL).start() as node:
        c, members = node.resp(60), [b"%0200d" % i for i in range(60000)]
        for first in range(0, len(members), 200):
            c.call("ZADD", "z", *(word for i in range(first, first + 200) for word in (i, members[i])))
        c.call("SET", "value", bytes(12 * MIB))
        payload = c.call("DUMP", "value")
        c.call("SET", "room", bytes(12 * MIB))
        fill_memory(c)
        with PeakMemory(node) as memory:
            assert c.call("ZREMRANGEBYSCORE", "z", 2, 59997) == 59996
            assert memory.take() <= LIMIT
        c.call("MEMORY", "PURGE")
        fill_memory(c)
        c.call("DEL", "room")
        assert eventually(lambda: c.call("DUMP", "value"), retry=("OOM",)) == payload
        node.kill()
        node.args.remove(SMALL[0])
        assert node.start().resp().call("ZRANGE", "z", 0, -1) == members[:2] + members[-2:]


@test
def small_writes_after_a_long_reply_are_not_rejected_halfway():
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with Node(*SMALL).start() as node:
        c, item = node.resp(60), bytes(200)
        c.call("SET", "long", bytes(12 * MIB))
        commands = [("MULTI",), ("GET", "long"), ("RPUSH", "a", item), ("LMOVE", "a", "b", "LEFT", "LEFT"), ("EXEC",)]
        for i in range(LIMIT // 1500000):
            fill = [("SET", f"{i}.{k}", bytes(50000)) for k in range(30)]
            if isinstance(replies := c.pipeline(fill + commands)[-1], RespError):
                break
            assert replies[1:] == [1, item], replies[1:]
        assert i > 15 and str(replies).startswith("EXECABORT")


def http_status(node, path):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.ports["http"], timeout=60)) as c:
        c.request("GET", path)
        response = c.getresponse()
        response.read()
        return response.status


@test("slow")
def a_metrics_page_that_does_not_fit_is_rejected():
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with Node(*SMALL, "--log.fsync=never").start() as node, PeakMemory(node) as memory:
        amqp, c = Amqp(node.ports["amqp"]), node.resp()
        for i in range(3000):
            amqp.declare(f"{i:0250}")
        assert http_status(node, "/metrics/per-object") == 200
        c.call("MEMORY", "PURGE")
        fill_memory(c)
        assert http_status(node, "/metrics/per-object") == 503
        assert http_status(node, f"/metrics/detailed?family=queue_metrics&queue={0:0250}") == 200
        assert memory.take() <= LIMIT


@test("slow")
def concurrent_writes_do_not_claim_the_same_memory():
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with Node(*SMALL, "--node.threads=4").start() as node, PeakMemory(node) as memory:
        clients = [node.resp(60) for _ in range(6)]
        for i, c in enumerate(clients):
            c.send(c.encode("SET", i, bytes(9 * MIB))[:-2])
        with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
            replies = list(pool.map(lambda c: c.send(b"\r\n") or c.reply(), clients))
        assert b"OK" in replies and memory.take() <= LIMIT, replies


def commit_everywhere(nodes, groups, partitions):
    """Group i has the offset i in partition 0. Only its coordinator accepts the commit."""
    assert nodes[0].kafka().create_topic(TOPIC, partitions) == 0
    eventually(lambda: any(n.kafka().produce(TOPIC, 0, batch([b"m"] * groups))[0] == 0 for n in nodes))
    for i in range(groups):
        for node in nodes:
            commit(node.kafka(), f"g{i:03}", TOPIC, {**dict.fromkeys(range(partitions), 0), 0: i})


def check_group_queries(node, groups, partitions):
    expected = [(f"g{i:03}", groups - i, partitions) for i in range(groups)]
    assert [(g["name"], g["lag"], g["partitions"]) for g in admin(node, "groups")] == expected
    top = admin(node, "top", "3")
    assert [(g["name"], g["lag"], g["partitions"]) for g in top["groups"]] == expected[:3]
    assert (top["group_count"], top["lag"]) == (groups, groups * (groups + 1) // 2)
    findings = [row["finding"].split()[1] for row in admin(node, "why", "lag")]
    assert findings == ["g000", "g001", "g002", "g003", "g004", "groups"], findings
    rows = admin(node, "groups", "lag", "--all-nodes")["rows"]
    assert [(r["group"], r["partition"]) for r in rows] == [(g, p) for g, _, _ in expected for p in range(partitions)]
    assert visitor(node).ask("GET", "/console/verbs/groups.lag") == (200, rows)


@test
def group_queries_need_no_memory_per_offset():
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with (
        Node("--cluster.total_partitions=2", "--http.metrics_objects=1000").start() as node,
        PeakMemory(node) as memory,
    ):
        commit_everywhere([node], 100, 250)
        before = memory.take()
        check_group_queries(node, 100, 250)
        eventually(lambda: node.http("/metrics").count("\nkafka_consumergroup_members{") == 100)
        assert memory.take() < before + 20 * MIB


@test("slow")
def queries_do_not_fill_the_memory_with_unused_partitions():
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with Node(*SMALL).start() as node, PeakMemory(node) as memory:
        for i in range(10):
            assert node.kafka().create_topic(f"t{i}", 10000) == 0
        assert [t["records"] for t in admin(node, "topics")] == [0] * 10
        assert len(admin(node, "top", "20")["topics"]) == 10
        response = user(node, "operator", "administrator").ask("GET", "/console/topics?page=1")
        assert response[0] == 200, response
        assert memory.take() <= LIMIT and node.resp().call("SET", "k", "v") == b"OK"


@test("slow")
def group_queries_page_through_other_nodes():
    with Cluster(3, "--cluster.total_partitions=3") as cluster:
        cluster.wait_healthy()
        commit_everywhere(cluster.living(), 60, 100)
        check_group_queries(cluster.living()[0], 60, 100)


@test("slow", "faults")
def a_cache_that_fills_most_of_the_memory_resyncs_within_the_limit():
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with Cluster(3, SMALL[0], "--cluster.total_partitions=1", "--kv.persistence=none") as cluster:
        cluster.wait_healthy()
        leader = next(n for n in cluster.living() if n.resp().pipeline([("SET", 0, "v")]) == [b"OK"])
        follower = next(n for n in cluster.living() if n is not leader)
        follower.stop()
        c = leader.resp()
        for i in range(1500):
            eventually(lambda i=i: c.call("SET", i, b"%08d" % i * 4000), retry=("OOM",))
        with PeakMemory(leader, True) as sender, PeakMemory(follower.start(), True) as receiver:
            eventually(lambda: "keys resynchronised" in follower.last_run())
            assert max(sender.take(), receiver.take()) <= LIMIT
        eventually(lambda: follower.ctl("partitions", "hash") == leader.ctl("partitions", "hash"), retry=UNREACHABLE)


@test
def a_snapshot_makes_no_copy_of_a_large_document():
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with Node(*SMALL).start() as node:
        c, item = node.resp(60), b'{"long":"%s","short":[%s1.5]}' % (b"x" * 900000, b'"abcdefgh",' * 9000)
        c.call("JSON.SET", "document", "$", "[]")
        for _ in range(36):
            eventually(lambda: c.call("JSON.ARRAPPEND", "document", "$", item), retry=("OOM",))
        with PeakMemory(node) as memory:
            admin(node, "snapshot")
            assert memory.take() <= LIMIT
        node.restart()
        assert node.resp().call("JSON.GET", "document", "[35]") == item


if __name__ == "__main__":
    run_tests()
