"""A change of the memory options evicts no key that the new values have room for."""

import os
import signal
import site
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from local_cluster import Cluster, healthy
from node import Node, eventually
from node_stats_readers import info
from noisy_neighbour import MIB, configure, engine_metric, repeat_for
from routed_clients import RoutedRedis
from runner import run_tests, test
from server_checks import expect_errors
from tls_nodes import reload
from wire import Resp, RespError

VALUE = os.urandom(10_000)
KEYS = 400
WRITES = [("SET", i, VALUE) for i in range(KEYS)]
LRU = "--kv.maxmemory_policy=allkeys-lru"


def write_kv_options(node, **options):
    """The node reads the file from its next start or reload on."""
    path = Path(node.root, "gomsg.yaml")
    path.write_text("kv:\n" + "".join(f"  {name}: {value}\n" for name, value in options.items()))
    if f"--config={path}" not in node.args:
        node.args.append(f"--config={path}")


def cluster_with_file(*args, **options):
    cluster = Cluster(3, *args, start=False)
    for node in cluster.members:
        write_kv_options(node, **options)
    return cluster


def primary_of(cluster):
    return eventually(
        lambda: next((n for n in cluster.members if Resp(n.ports["resp"]).call("ROLE")[0] == b"master"), None)
    )


def policy_of(node):
    return Resp(node.ports["resp"]).call("CONFIG", "GET", "maxmemory-policy")[1]


def fill(redis):
    for write in WRITES:
        assert redis.call(*write) == b"OK"


@test(cases={f"raising_{option}_ends_eviction": (option,) for option in ("memory_budget", "maxmemory")})
def a_raised_limit_ends_eviction_at_once(option):
    with Node(f"--kv.{option}=1MiB", LRU) as node:
        redis = Resp(node.start().ports["resp"])
        eventually(lambda: redis.pipeline(WRITES) and info(node, "evicted_keys") > 0)
        redis.call("FLUSHALL")
        configure([node], f"kv.{option}", 500 * MIB)
        assert set(redis.pipeline(WRITES)) == {b"OK"} and redis.call("DBSIZE") == KEYS


@test
def automatic_budgets_follow_the_node_limit_at_once():
    def is_automatic_budget_of(gib):
        return 0.8 < engine_metric(node, "budget_bytes", "keys", "memory") / (gib << 30) < 0.9

    with Node("--node.memory_limit=16GiB") as node:
        node.start()
        eventually(lambda: is_automatic_budget_of(16))
        for gib in (64, 16) * 3:
            configure([node], "node.memory_limit", gib << 30)
            assert is_automatic_budget_of(gib)


@test
def config_set_applies_the_policy_and_the_limit_together():
    with Node() as node:
        redis = Resp(node.start().ports["resp"])
        fill(redis)
        for _ in range(20):
            redis.call("CONFIG", "SET", "maxmemory", "1mb", "maxmemory-policy", "noeviction")
            redis.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", "maxmemory", "500mb")
        assert redis.call("DBSIZE") == KEYS
        redis.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", "maxmemory", "1mb")
        eventually(lambda: redis.call("DBSIZE") < KEYS / 2)


@test(
    cases={
        "a_transaction_applies_the_policy_and_the_limit_together": ("maxmemory",),
        "a_transaction_applies_the_policy_and_the_budget_together": ("kv.memory_budget",),
    }
)
def a_transaction_is_one_change(limit):
    def transaction(*settings):
        return redis.pipeline([("MULTI",), *(("CONFIG", "SET", *setting) for setting in settings), ("EXEC",)])[-1]

    with Node("--node.threads=4") as node:
        redis = Resp(node.start().ports["resp"])
        fill(redis)
        for _ in range(100):
            redis.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", limit, 500 * MIB)
            assert transaction((limit, MIB), ("maxmemory-policy", "noeviction")) == [b"OK"] * 2
        assert redis.call("DBSIZE") == KEYS
        redis.call("CONFIG", "SET", limit, 500 * MIB)
        assert transaction((limit, MIB), ("maxmemory-policy", "allkeys-lru")) == [b"OK"] * 2
        eventually(lambda: redis.call("DBSIZE") < KEYS / 2)


@test
def a_transaction_is_one_change_while_it_waits_for_other_threads():
    """CLIENT LIST interrupts the transaction. An eviction that began then would wait for the partition that the
    script holds, and run after the transaction. The random policy needs no lock before that."""
    policy, limit = ("CONFIG", "SET", "maxmemory-policy"), ("CONFIG", "SET", "maxmemory")

    def lower_limit_and_set(last_policy):
        script = ("EVAL", "for i = 1, 100000 do end", 1, "k")
        change = [("MULTI",), (*limit, "1mb"), ("CLIENT", "LIST"), script, (*policy, last_policy), ("EXEC",)]
        replies = redis.pipeline([(*limit, "500mb"), (*policy, "allkeys-random"), *change])[-1]
        assert replies[0] == replies[-1] == b"OK"

    with Node("--node.threads=2", "--cluster.total_partitions=1") as node:
        redis = Resp(node.start().ports["resp"])
        fill(redis)
        for _ in range(1000):
            lower_limit_and_set("noeviction")
        assert redis.call("DBSIZE") == KEYS
        lower_limit_and_set("allkeys-random")
        eventually(lambda: redis.call("DBSIZE") < KEYS / 2)


@test("slow")
def eviction_goes_on_between_long_transactions():
    def repeat_transaction():
        client = Resp(node.ports["resp"])
        while not stopped.is_set():
            client.pipeline([("MULTI",), ("CLIENT", "LIST"), ("EVAL", "for i = 1, 300000 do end", 0), ("EXEC",)] * 20)

    stopped = threading.Event()
    with Node("--node.threads=2", LRU) as node, ThreadPoolExecutor() as pool:
        redis = Resp(node.start().ports["resp"])
        fill(redis)
        clients = [pool.submit(repeat_transaction) for _ in range(4)]
        try:
            redis.pipeline([("MULTI",), ("CONFIG", "SET", "maxmemory", "1mb"), ("EXEC",)])
            eventually(lambda: redis.call("DBSIZE") < KEYS / 2)
        finally:
            stopped.set()
        for client in clients:
            client.result()


@test
def an_eviction_that_waited_for_a_transaction_obeys_its_new_policy():
    """The eviction is due before the transaction, and waits for the partition that the script holds."""
    script = ("EVAL", "for i = 1, 300000 do end", 1, "k")
    with Node("--node.threads=2", "--cluster.total_partitions=1") as node:
        redis = Resp(node.start().ports["resp"])
        for policy in ("noeviction", "volatile-lru", "volatile-random", "volatile-ttl") * 3:
            redis.call("CONFIG", "SET", "maxmemory", "500mb", "maxmemory-policy", "allkeys-random")
            fill(redis)
            change = [("MULTI",), script, ("CONFIG", "SET", "maxmemory-policy", policy), ("DBSIZE",), ("EXEC",)]
            at_exec = redis.pipeline([("CONFIG", "SET", "maxmemory", "1mb"), *change])[-1][-1]
            assert redis.call("CONFIG", "SET", "maxmemory-policy", policy) == b"OK"  # waits for the commit
            assert redis.call("DBSIZE") == at_exec, policy


@test
def a_confirmed_policy_outlasts_the_commit_of_an_earlier_change():
    def configure_in_transaction(redis, *pairs):
        assert redis.pipeline([("MULTI",), ("CONFIG", "SET", *pairs), ("EXEC",)])[-1] == [b"OK"]

    with Cluster(3, "--resp.mode=cluster") as cluster:
        healthy(cluster)
        fill(RoutedRedis(cluster.members))
        for node in cluster.members * 4:
            redis = Resp(node.ports["resp"])
            configure_in_transaction(redis, "maxmemory", "500mb", "maxmemory-policy", "allkeys-lru")
            configure_in_transaction(redis, "maxmemory-policy", "noeviction", "maxmemory", "500kb")
            assert {policy_of(node) for _ in range(100)} == {b"noeviction"}
            redis.call("CONFIG", "SET", "maxmemory", "0", "maxmemory-policy", "allkeys-lfu")
            eventually(lambda: all(policy_of(n) == b"allkeys-lfu" for n in cluster.members))
        assert sum(Resp(n.ports["resp"]).call("DBSIZE") for n in cluster.members) == KEYS


@test(
    cases={
        "every_node_has_a_confirmed_policy": ("cluster", "maxmemory-policy"),
        "every_node_has_a_confirmed_policy_in_primary_mode": ("primary", "maxmemory-policy"),
        "every_node_has_a_policy_confirmed_under_its_option_name": ("cluster", "kv.maxmemory_policy"),
    }
)
def config_set_waits_for_all_nodes(mode, name):
    with Cluster(3, f"--resp.mode={mode}") as cluster:
        healthy(cluster)
        clients = [Resp(node.ports["resp"]) for node in cluster.members]
        for redis, policy in zip(clients * 10, (b"allkeys-lru", b"noeviction") * 15, strict=True):
            assert redis.call("CONFIG", "SET", name, policy) == b"OK"
            assert {other.call("CONFIG", "GET", "maxmemory-policy")[1] for other in clients} == {policy}


@test
def a_transaction_waits_for_all_nodes():
    with Cluster(3, "--resp.mode=cluster") as cluster:
        healthy(cluster)
        clients = [Resp(node.ports["resp"]) for node in cluster.members]
        for redis, policy in zip(clients * 10, (b"allkeys-lru", b"noeviction") * 15, strict=True):
            change = ("CONFIG", "SET", "kv.maxmemory_policy", policy)
            assert redis.pipeline([("MULTI",), change, ("EXEC",)])[-1] == [b"OK"]
            assert {other.call("CONFIG", "GET", "maxmemory-policy")[1] for other in clients} == {policy}


@test("slow", "faults")
def a_policy_is_not_confirmed_without_a_majority():
    """The first attempt is made while the node still holds its lease, and the second after that."""
    with Cluster(3, "--resp.mode=cluster", LRU) as cluster:
        healthy(cluster)
        survivor, *others = cluster.members
        redis = Resp(survivor.ports["resp"])
        for node in others:
            node.kill()
        first, second = redis.pipeline([("CONFIG", "SET", "maxmemory-policy", "noeviction")] * 2)
        assert isinstance(first, RespError) and any(why in str(first) for why in ("no majority", "timed out")), first
        assert isinstance(second, RespError) and "no majority" in str(second), second
        assert policy_of(survivor) == b"allkeys-lru"


def by_command(node, policy, limit):
    try:
        return node.resp(30).pipeline([("CONFIG", "SET", "maxmemory", limit, "maxmemory-policy", policy)])
    except EOFError:  # a primary that loses its lease closes its connections
        return [RespError()]


def by_transaction(node, policy, limit):
    change = ("CONFIG", "SET", "maxmemory", limit), ("PING",), ("CONFIG", "SET", "maxmemory-policy", policy)
    replies = node.resp(30).pipeline([("MULTI",), *change, ("EXEC",)])
    assert isinstance(replies[-1], list), replies
    return replies[-1][::2]


def by_reload(node, policy, limit):
    write_kv_options(node, maxmemory_policy=policy, maxmemory=limit)
    node.signal(signal.SIGHUP)
    eventually(lambda: "the configuration was not reloaded" in node.log())
    return [RespError()]


@test(
    "slow",
    "faults",
    cases={
        f"a_failed_{how.__name__[3:]}_in_{mode}_mode_evicts_nothing": (how, mode)
        for how, mode in [
            (by_command, "cluster"),
            (by_command, "primary"),
            (by_transaction, "cluster"),
            (by_reload, "cluster"),
        ]
    },
)
def a_failed_change_applies_whole_or_not_at_all(change, mode):
    """Either half of each change would evict keys. A change that has timed out may still commit."""
    settings = [(b"allkeys-lru", b"%d" % (500 * MIB)), (b"noeviction", b"%d" % (MIB // 4))]

    def in_force():
        return policy_of(node), node.resp().call("CONFIG", "GET", "maxmemory")[1]

    expect_errors("the configuration was not reloaded")
    with cluster_with_file(f"--resp.mode={mode}", maxmemory_policy="allkeys-lru", maxmemory=500 * MIB) as cluster:
        cluster.form()
        healthy(cluster)
        node = primary_of(cluster) if mode == "primary" else cluster.controller()
        redis = node.resp() if mode == "primary" else RoutedRedis(cluster.members)
        fill(redis)
        for before, after in [settings] + [settings[::-1]] * (change is by_command):  # MULTI is refused above the limit
            assert by_command(node, *before) == [b"OK"]
            others = [other for other in cluster.members if other is not node]
            for other in others:
                other.pause()
            replies = change(node, *(value.decode() for value in after))
            assert all(isinstance(reply, RespError) for reply in replies) and in_force() == before, replies
            for other in others:
                other.resume()
            healthy(cluster)
            assert in_force() in (before, after)
        assert (
            sum(n.resp().call("DBSIZE") for n in ([primary_of(cluster)] if mode == "primary" else cluster.members))
            == KEYS
        )


@test
def an_invalid_value_changes_nothing():
    with Cluster(3) as cluster:
        healthy(cluster)
        redis = cluster.nodes[1].resp()
        names = "maxmemory", "maxmemory-policy", "slowlog-max-len", "cluster.lease"
        before = redis.call("CONFIG", "GET", *names)
        valid = "maxmemory", "1mb", "maxmemory-policy", "allkeys-lru", "slowlog-max-len", 1
        for invalid in ("kv.ack", "all"), ("node.threads", 7), ("cluster.lease", "500s"):
            assert isinstance(redis.pipeline([("CONFIG", "SET", *valid, *invalid)])[0], RespError), invalid
            assert redis.call("CONFIG", "GET", *names) == before
        # Each of the two timers is valid only with the other.
        redis.call(
            "CONFIG", "SET", *valid, "cluster.lease", "130s", "cluster.failure_timeout", "140s", "requirepass", "p"
        )
        assert redis.call("AUTH", "p") and redis.call("CONFIG", "GET", "slowlog-max-len")[1] == b"1"
        limits = [Resp(node.control).call("CONFIG", "GET", "maxmemory")[1] for node in cluster.members]
        assert limits == [b"1048576", b"0", b"0"]
        redis.call("CONFIG", "SET", "cluster.lease", "4s")


@test
def a_confirmed_limit_outlasts_the_commit_of_an_earlier_one():
    """In primary mode, the limit is shared too."""

    def limit_of(node):
        return int(Resp(node.ports["resp"]).call("CONFIG", "GET", "maxmemory")[1])

    with Cluster(3, "--resp.mode=primary", LRU) as cluster:
        healthy(cluster)
        primary = primary_of(cluster)
        redis = Resp(primary.ports["resp"])
        fill(redis)
        for high in range(500 * MIB, 512 * MIB, MIB):
            changes = [("CONFIG", "SET", "maxmemory", limit) for limit in (MIB, high) * 20]
            redis.pipeline([("MULTI",), *changes, ("EXEC",)])
            assert {limit_of(primary) for _ in range(100)} == {high}
            eventually(lambda high=high: all(limit_of(n) == high for n in cluster.members))
        assert redis.call("DBSIZE") == KEYS


@test
def a_raised_limit_does_not_wait_for_other_changes():
    with Node("--node.threads=4") as node:
        node.start()
        redis, *others = (Resp(node.ports["resp"]) for _ in range(4))
        fill(redis)
        change = ("CONFIG", "SET", "maxmemory-policy", "noeviction", "timeout", 0)

        def write_after_raising():
            redis.call("CONFIG", "SET", "maxmemory", "1mb")
            assert redis.pipeline([("CONFIG", "SET", "maxmemory", "500mb"), ("SET", "k", "v")]) == [b"OK"] * 2

        repeat_for(0.5, write_after_raising, *(partial(other.pipeline, [change] * 50) for other in others))


@test
def a_reload_keeps_the_limit_that_the_primary_has_set():
    with cluster_with_file("--resp.mode=primary", LRU, maxmemory="1MiB") as cluster:
        cluster.form()
        healthy(cluster)
        primary = primary_of(cluster)
        redis = Resp(primary.ports["resp"])
        redis.call("CONFIG", "SET", "maxmemory", "500mb")
        fill(redis)
        for _ in range(10):
            reload(primary)
        assert redis.call("DBSIZE") == KEYS


@test(
    cases={
        "a_reload_applies_the_policy_and_the_budget_together": (
            {"maxmemory_policy": "noeviction", "memory_budget": "1MiB"},
            {"maxmemory_policy": "allkeys-lru", "memory_budget": "500MiB"},
        ),
        "a_reload_applies_the_scope_and_the_limit_together": (
            {"maxmemory_policy": "allkeys-lru", "maxmemory_scope": "node", "maxmemory": "500MiB"},
            {"maxmemory_policy": "allkeys-lru", "maxmemory_scope": "leader", "maxmemory": "3MiB"},
        ),
    }
)
def a_reload_is_one_change(before, after):
    with cluster_with_file(maxmemory_policy=before["maxmemory_policy"]) as cluster:
        cluster.form()
        healthy(cluster)
        fill(RoutedRedis(cluster.members))
        node = cluster.members[0]
        for options in (before, after) * 5:
            write_kv_options(node, **options)
            reload(node)
        assert sum(Resp(n.ports["resp"]).call("DBSIZE") for n in cluster.members) == KEYS


if __name__ == "__main__":
    run_tests()
