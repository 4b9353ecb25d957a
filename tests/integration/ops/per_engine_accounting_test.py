"""kv.maxmemory counts only Redis data, and each engine's usage is accounted and reported."""

import json
import os
import re
import site
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from local_cluster import Cluster, healthy
from node import Node, eventually
from node_stats_readers import info
from noisy_neighbour import MIB, configure, engine_metric
from routed_clients import RoutedKafka, RoutedRedis
from runner import KEEPS_FREED_MEMORY, run_tests, skip_if_sanitized, test
from wire import Amqp, Resp, RespError, batch

VALUE = os.urandom(10_000)
LRU = "--kv.maxmemory_policy=allkeys-lru"


def set_pages(redis, numbers):
    for i in numbers:
        assert redis.call("SET", f"page:{i}", VALUE) == b"OK"


@test
def queues_offsets_and_connections_evict_no_key():
    with Node("--kv.maxmemory=2MiB", LRU) as node:
        redis, kafka = RoutedRedis([node.start()]), RoutedKafka([node])
        set_pages(redis, range(100))
        used = info(node, "used_memory")
        assert 100 * len(VALUE) < used < 2 * MIB
        amqp = Amqp(node.ports["amqp"])
        amqp.declare("backlog", durable=False)
        for _ in range(400):
            amqp.publish("backlog", VALUE)
        amqp.sync()
        kafka.create_topic("t", 50)
        for group in range(20):
            assert kafka.commit(f"g{group}", "t", range(50), 0, "m" * 4000) == 0
        idle = [Resp(node.ports["resp"]) for _ in range(200)]
        assert {c.call("PING") for c in idle} == {b"PONG"}
        eventually(lambda: all(engine_metric(node, "used_bytes", e, "memory") > 3 * MIB for e in ("queues", "topics")))
        assert (info(node, "used_memory"), redis.call("DBSIZE")) == (used, 100)
        assert engine_metric(node, "used_bytes", "keys", "memory") <= used


@test
def a_burst_is_refused_at_maxmemory_in_any_database():
    with Node("--kv.maxmemory=4MiB") as node:
        redis = Resp(node.start().ports["resp"])
        redis.call("CONFIG", "SET", "maxmemory", 4 * MIB)
        redis.call("SELECT", 7)
        answers = redis.pipeline([("SET", i, VALUE) for i in range(1000)])
        assert 350 < answers.count(b"OK") < 450 and str(answers[-1]).startswith("OOM")
        redis.call("FLUSHALL")
        assert redis.call("SET", "k", "v") == b"OK"


@test
def a_changed_budget_applies_to_the_next_write():
    with Node() as node:
        redis = Resp(node.start().ports["resp"])
        set_pages(redis, range(10))
        eventually(lambda: all(engine_metric(node, "used_bytes", "keys", r) > 1 for r in ("disk", "memory")))
        for option, refusal in [("kv.disk_budget", "MISCONF"), ("kv.memory_budget", "OOM")] * 5:
            configure([node], option, 1)
            assert str(redis.pipeline([("SET", "k", "v")])[0]).startswith(refusal), option
            configure([node], option, 0)
            assert redis.call("SET", "k", "v") == b"OK"


@test("slow", "faults")
def a_clustered_cache_keeps_its_capacity_through_a_failover():
    with Cluster(3, "--kv.maxmemory=3MiB", LRU, "--cluster.total_partitions=9") as cluster:
        healthy(cluster)

        def holds_nine_mib(nodes):
            return 7 * MIB < sum(info(n, "used_memory") for n in nodes) < 9.1 * MIB

        set_pages(RoutedRedis(cluster.members), range(1500))
        eventually(lambda: holds_nine_mib(cluster.members))
        eventually(lambda: all(info(n, "used_memory_replicas") > 4 * MIB for n in cluster.members))
        cluster.members[0].stop()
        redis = RoutedRedis(cluster.members[1:])
        eventually(lambda: holds_nine_mib(cluster.members[1:]))
        set_pages(redis, range(1500, 3000))
        eventually(lambda: holds_nine_mib(cluster.members[1:]))


@test("faults")
def a_promotion_under_writes_evicts_no_key():
    with Cluster(3, "--kv.maxmemory=4MiB", LRU, "--cluster.total_partitions=3") as cluster:
        healthy(cluster)
        set_pages(RoutedRedis(cluster.members), range(800))
        leaving, *others = cluster.members
        clients = [Resp(n.ports["resp"]) for n in others]
        writes = [command for key in "abc" for command in (("SET", key, VALUE * 3), ("DEL", key))]
        with ThreadPoolExecutor() as pool:
            stopped = pool.submit(leaving.stop)
            eventually(lambda: sum(c.pipeline(writes).count(b"OK") for c in clients) == 3, every=0)
            stopped.result()
        eventually(lambda: sum(c.call("DBSIZE") for c in clients) >= 800)
        assert [info(n, "evicted_keys") for n in others] == [0, 0]


@test("slow")
def replicas_do_not_starve_led_keys_under_a_limit_for_the_whole_node():
    for option in ("--kv.maxmemory=6MiB --kv.maxmemory_scope=node", "--kv.memory_budget=6MiB"):
        with Cluster(3, LRU, *option.split(), start=False) as cluster:
            cluster.members[0].args += option.replace("6MiB", "4MiB").split()
            cluster.form()
            healthy(cluster)
            set_pages(RoutedRedis(cluster.members), range(1500))
            eventually(
                lambda: all(engine_metric(n, "used_bytes", "keys", "memory") < 6.1 * MIB for n in cluster.members)
            )
            assert all(info(n, "used_memory_dataset") > MIB / 2 for n in cluster.members)


@test("slow")
def a_fragmented_cache_does_not_stay_at_the_node_limit():
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with Node("--node.memory_limit=64MiB", "--kv.maxmemory=36MiB", "--kv.maxmemory_policy=allkeys-random") as node:
        redis = Resp(node.start().ports["resp"])
        for size in 900, 2900, 9000:
            for mib in range(40):
                commands = [("SET", f"{size}:{mib}:{i}", VALUE[:size]) for i in range(MIB // size)]
                eventually(lambda commands=commands: set(redis.pipeline(commands)) == {b"OK"}, every=0.2)
        assert info(node, "evicted_keys") > 0 and redis.call("DBSIZE") > 0


@test("slow")
def led_keys_leave_room_for_replicas():
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with Cluster(3, LRU, "--kv.maxmemory=1GiB", "--node.memory_limit=96MiB", "--cluster.total_partitions=3") as cluster:
        healthy(cluster)
        set_pages(RoutedRedis(cluster.members), (f"{{one-partition}}{i}" for i in range(3000)))
        eventually(lambda: 16 * MIB < sum(info(n, "used_memory_dataset") for n in cluster.members) < 24 * MIB)


@test
def disk_usage_survives_restarts_and_follows_deletions():
    with Node() as node:
        kafka, amqp = RoutedKafka([node.start()]), Amqp(node.ports["amqp"])
        set_pages(RoutedRedis([node]), range(110))
        amqp.declare("q")
        for _ in range(220):
            amqp.publish("q", VALUE)
        amqp.sync()
        kafka.create_topic("t", 1)
        data = batch([VALUE] * 10)
        assert {kafka.produce("t", 0, data) for _ in range(33)} == {0}

        def used_mib():
            return [engine_metric(node, "used_bytes", e, "disk") // MIB for e in ("keys", "queues", "topics")]

        assert used_mib() == [1, 2, 3]
        for end in (node.kill, node.stop):
            end()
            node.start()
            assert used_mib() == [1, 2, 3]
        RoutedKafka([node]).delete_topic("t")
        eventually(lambda: used_mib() == [1, 2, 0])


@test
def an_exhausted_budget_is_reported_and_refuses_only_its_engine():
    with Node() as node:
        redis, kafka = RoutedRedis([node.start()]), RoutedKafka([node])
        admin(node, "topics", "create", "shared", "--redis-stream")
        redis.call("XADD", "shared", "*", "value", 1)
        assert re.fullmatch(
            r"memory usage on node 1: keys 0 of \d+ MiB, queues 0 of \d+ MiB, topics 0 of \d+ MiB",
            admin(node, "why", "memory")[0]["finding"],
        )

        def refusal(*command):
            answer = redis.current.pipeline([command])[0]
            return str(answer).split()[0] if isinstance(answer, RespError) else None

        configure([node], "kafka.disk_budget", 1)
        eventually(lambda: engine_metric(node, "budget_exhausted", "topics", "disk"))
        assert kafka.produce("shared", 0, batch([b"x"])) == 56
        assert (refusal("XADD", "shared", "*", "value", 2), refusal("SET", "k", "v")) == ("MISCONF", None)
        finding = admin(node, "why")[0]
        assert finding["level"] == "bad" and "kafka.disk_budget" in finding["advice"]
        assert "disk budget of topics" in str(admin(node, "check", "alarms"))
        assert json.loads(node.http("/api/console/pulse"))["nodes"][0]["engines"]["topics"]["disk"]["exhausted"]
        configure([node], "kafka.disk_budget", 0)

        for option, expected in (("kv.disk_budget", "MISCONF"), ("kv.memory_budget", "OOM")):
            configure([node], option, 1)
            eventually(lambda expected=expected: refusal("SET", "k", "v") == expected)
            assert refusal("GET", "k") is None
            assert (kafka.produce("shared", 0, batch([b"x"])), kafka.commit(option, "shared", [0], 1)) == (0, 0)
            configure([node], option, 0)


@test
def deleting_a_third_of_the_keys_frees_their_disk_budget():
    with Node() as node:
        node.start()
        redis, keys = Resp(node.ports["resp"]), [f"{{one}}{i}" for i in range(900)]
        assert redis.pipeline([("SET", key, VALUE) for key in keys]) == [b"OK"] * len(keys)
        redis.call("SAVE")
        configure([node], "kv.disk_budget", 8 * MIB)
        eventually(lambda: engine_metric(node, "budget_exhausted", "keys", "disk"))
        assert redis.call("DEL", *keys[:300]) == 300
        eventually(lambda: redis.pipeline([("SET", "k", "v")]) == [b"OK"])


@test
def the_reserve_is_kept_from_each_budget():
    with Node("--node.memory_limit=65GiB") as node:
        node.start()
        for percent, gib in ((0, 63), (-1, 57), (25, 31)):  # of 64 GiB for data, less what the process has
            configure([node], "node.engine_reserve", percent)
            eventually(lambda gib=gib: engine_metric(node, "budget_bytes", "queues", "memory") >> 30 == gib)


if __name__ == "__main__":
    run_tests()
