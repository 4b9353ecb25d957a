"""kv.databases: a cache and a job queue share a server, and neither application knows."""

import contextlib
import select
import signal
import site
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from local_cluster import LONG_TIMERS, Cluster, healthy
from node import Node, eventually, free_port
from runner import run_tests, skip_if_sanitized, test
from wire import Resp, RespError

MIB = 1 << 20
CACHE = "1 maxmemory=4MiB maxmemory_policy=allkeys-lru ack=leader user=cache"
HUGE_CACHE = "1 maxmemory=1TiB maxmemory_policy=allkeys-random"
VALUE = "v" * 4000


def connect(node, *commands, port=None):
    client = Resp(port or node.ports["resp"])
    for command in commands:
        client.call(*command)
    return client


def add_cache_user(node, *rules):
    connect(node, ("ACL", "SETUSER", "cache", "on", ">secret", "~*", "&*", "+@all", *rules))


def as_cache(node):
    return connect(node, ("AUTH", "cache", "secret"))


def info(client, section):
    return dict(line.split(":", 1) for line in client.call("INFO", section).decode().splitlines() if ":" in line)


def database(client, index):
    fields = dict(pair.split("=") for pair in info(client, "databases")[f"database_{index}"].split(","))
    return {name: int(value) if value.isdigit() else value for name, value in fields.items()}


def fill(client, prefix, count):
    return {str(reply)[:6] for reply in client.pipeline([("SET", f"{prefix}{i}", VALUE) for i in range(count)])}


def refusal(client, *command):
    reply = client.pipeline([command])[0]
    assert isinstance(reply, RespError), reply
    return str(reply)


def add_bound_listener(node):
    """Returns the usual port and one that is bound to database 1."""
    main, bound = node.ports["resp"], free_port()
    node.args += [f"--resp.listen=127.0.0.1:{main},127.0.0.1:{bound}", f"--security.listeners={bound} database=1"]
    return main, bound


def set_databases(node, text):
    connect(node, ("GOMSG", "config", "set", "kv.databases", text))


@test(cases={"a_flood_refuses_no_other_write": ("noeviction",), "a_flood_evicts_no_other_key": ("allkeys-lru",)})
def a_flood_of_the_cache_costs_other_databases_nothing(policy):
    with Node(f"--kv.databases={CACHE}", "--kv.maxmemory=3MiB", f"--kv.maxmemory_policy={policy}").start() as node:
        add_cache_user(node)
        jobs, cache = connect(node), as_cache(node)
        for i in range(10):
            assert fill(cache, f"page:{i}:", 500) == fill(jobs, f"job:{i}:", 40) == {"b'OK'"}
        eventually(lambda: MIB < database(jobs, 1)["used_memory"] <= 4 * MIB)
        assert jobs.call("DBSIZE") == 400 and database(jobs, 0)["evicted_keys"] == 0
        eventually(lambda: database(jobs, 1)["evicted_keys"] == 5000 - cache.call("DBSIZE"))
        assert info(cache, "memory").items() >= {"maxmemory": str(4 * MIB), "maxmemory_policy": "allkeys-lru"}.items()
        assert info(jobs, "memory").items() >= {"maxmemory": str(3 * MIB), "maxmemory_policy": policy}.items()
        evicted = 'redis_db_evicted_keys_total{db="db1"} %d\n'
        eventually(lambda: evicted % database(jobs, 1)["evicted_keys"] in node.http("/metrics"))
        assert f'redis_db_memory_max_bytes{{db="db1"}} {4 * MIB}\n' in node.http("/metrics")


@test()
def a_cache_with_too_high_a_limit_makes_room_for_others():
    skip_if_sanitized("freed memory stays resident")
    with Node(f"--kv.databases={HUGE_CACHE}", "--kv.memory_budget=16MiB").start() as node:
        jobs, cache = connect(node), connect(node, ("SELECT", 1))
        for i in range(10):
            assert fill(cache, f"page:{i}:", 1000) == fill(jobs, f"job:{i}:", 250) == {"b'OK'"}
        assert jobs.call("DBSIZE") == 2500
        eventually(lambda: database(jobs, 1)["used_memory"] < 6 * MIB)


CLOSED = (OSError, EOFError)  # if a request does not fit in memory
LARGE_WRITES = {
    "set": lambda size: [("SET", "job", b"x" * size)],
    "transaction": lambda size: [("MULTI",), ("SET", "job", b"x" * size), ("EXEC",)],
    "select": lambda size: [("SELECT", 1), ("MULTI",), ("SELECT", 0), ("SET", "job", b"x" * size), ("EXEC",)],
    "setrange": lambda size: [("SETRANGE", "job", size - 1, "x")],
}


@contextlib.contextmanager
def full_cache():
    skip_if_sanitized("freed memory stays resident")
    with Node(f"--kv.databases={HUGE_CACHE}", "--node.memory_limit=256MiB").start() as node:
        cache = connect(node, ("SELECT", 1))
        for i in range(60):
            fill(cache, f"page:{i}:", 1000)
        eventually(lambda: database(cache, 1)["evicted_keys"] > 0)
        yield node, cache


@test("slow", cases={f"a_cache_makes_room_for_a_large_{kind}": (kind,) for kind in LARGE_WRITES})
def a_cache_makes_room(kind):
    with full_cache() as (node, _):

        def stored():
            return connect(node).pipeline([*LARGE_WRITES[kind](24 * MIB), ("STRLEN", "job")])[-1] == 24 * MIB

        eventually(stored, retry=CLOSED)


@test("slow")
def a_cache_accepts_writes_while_it_makes_room():
    with full_cache() as (node, cache):
        before = cache.call("DBSIZE")
        with contextlib.suppress(*CLOSED):
            connect(node).pipeline(LARGE_WRITES["set"](70 * MIB))
        eventually(lambda: cache.call("DBSIZE") < before * 0.9)
        for _ in range(10):
            time.sleep(0.1)
            assert cache.call("DBSIZE") > 0
        eventually(lambda: cache.call("SET", "page", 1), retry=("OOM",))


@test("slow")
def a_failed_transaction_does_not_wait_for_memory():
    with full_cache() as (node, _):
        client = connect(node, ("MULTI",))
        while client.pipeline([("SET", "job", b"x" * 20_000)]) == [b"QUEUED"]:
            pass
        assert str(client.pipeline([*[("SET", "tiny", 1)] * 1000, ("EXEC",)])[-1]).startswith("EXECABORT")


@test("slow")
def a_reader_cannot_empty_a_cache():
    with full_cache() as (node, cache):
        before = cache.call("DBSIZE")
        connect(node, ("ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@read", "+@transaction"))
        with contextlib.suppress(*CLOSED):
            lookups = [("EXISTS", b"k" * MIB)] * 55
            connect(node, ("AUTH", "reader", "secret")).pipeline([("MULTI",), *lookups, ("EXEC",)])
        with contextlib.suppress(*CLOSED):
            connect(node, ("AUTH", "reader", "secret")).pipeline(LARGE_WRITES["set"](70 * MIB))
        for _ in range(10):
            time.sleep(0.1)
            assert cache.call("DBSIZE") > before / 2


@test()
def a_database_can_be_spared_or_refuse_alone():
    settings = "--kv.databases=1 maxmemory_policy=noeviction; 2 maxmemory=1MiB"
    with Node(settings, "--kv.maxmemory=2MiB", "--kv.maxmemory_policy=allkeys-random").start() as node:
        cache, jobs, small = (connect(node, ("SELECT", i)) for i in range(3))
        assert fill(jobs, "job", 1000) == fill(cache, "page", 2000) == {"b'OK'"}
        eventually(lambda: 0 < cache.call("DBSIZE") < 600)
        assert "OOM co" in fill(small, "k", 1000) and 200 < small.call("DBSIZE") < 400
        assert jobs.call("DBSIZE") == 1000 and jobs.call("SET", "more", 1) == b"OK"
        script = "redis.call('select', 2) return redis.call('set', 'x', 1)"
        for command in ("MOVE", "job1", 2), ("COPY", "job1", "x", "DB", 2), ("EVAL", script, 0):
            assert "OOM" in refusal(jobs, *command), command
        queued = jobs.pipeline([("MULTI",), ("SELECT", 2), ("SET", "x", 1), ("DISCARD",)])
        assert str(queued[2]).startswith("OOM"), queued
        assert any("database 2 get OOM" in str(finding) for finding in admin(node, "why"))


@test()
def settings_change_while_running_and_move_no_limit_onto_other_keys():
    with Node().start() as node:
        jobs, cache = connect(node), connect(node, ("SELECT", 1))
        assert fill(jobs, "job", 1000) == fill(cache, "page", 2000) == {"b'OK'"}
        set_databases(node, "1 maxmemory=2MiB maxmemory_policy=allkeys-lfu")
        eventually(lambda: 0 < database(jobs, 1)["used_memory"] <= 2 * MIB)
        assert jobs.call("DBSIZE") == 1000
        eventually(lambda: cache.call("OBJECT", "FREQ", cache.call("RANDOMKEY")) is not None)
        assert jobs.call("OBJECT", "IDLETIME", "job1") >= 0
        assert "LFU" in refusal(jobs, "OBJECT", "FREQ", "job1")
        set_databases(node, "")
        assert fill(cache, "more", 1000) == {"b'OK'"} and len(cache.call("KEYS", "more*")) == 1000


@test(cases={f"a_bound_{by}_sees_one_database": (by,) for by in ("user", "listener")})
def a_bound_client_sees_one_database(by):
    with Node(f"--kv.databases={CACHE}") as node:
        main, port = add_bound_listener(node)
        node.start().ports["resp"] = main
        add_cache_user(node)
        jobs = connect(node, ("SET", "job", 1), ("CONFIG", "SET", "notify-keyspace-events", "E$"))
        cache, hears = (as_cache(node) if by == "user" else connect(node, port=port) for _ in range(2))
        watcher = connect(node, ("PSUBSCRIBE", "__keyevent@*"))
        hears.call("PSUBSCRIBE", "__keyevent@*")
        assert cache.pipeline([("GET", "job"), ("SELECT", 0), ("GET", "job")]) == [None, b"OK", None]
        jobs.call("SET", "job", 2)
        cache.call("SET", "page", 1)
        assert hears.reply()[2:] == [b"__keyevent@0__:set", b"page"]
        assert [watcher.reply()[2:] for _ in range(2)] == [
            [b"__keyevent@0__:set", b"job"],
            [b"__keyevent@1__:set", b"page"],
        ]
        assert list(info(cache, "keyspace")) == ["db0"] and list(info(jobs, "keyspace")) == ["db0", "db1"]
        assert cache.pipeline([("SELECT", 1), ("GET", "page")]) == [b"OK", b"1"]
        others = [("SELECT", 2), ("MOVE", "page", 2), ("COPY", "page", "p", "DB", 2), ("SWAPDB", 0, 2), ("SYNC",)]
        others += [("MONITOR",), ("FT._LIST",), ("EVAL", "return redis.call('select', 2)", 0)]
        for command in others:
            assert "bound to database 1" in refusal(cache, *command), command
        assert cache.pipeline([("SWAPDB", 0, 1), ("FLUSHALL",), ("DBSIZE",)]) == [b"OK", b"OK", 0]
        assert jobs.call("GET", "job") == b"2"


@test("default-acks")
def a_bound_client_changes_no_setting_of_other_databases():
    with Node(f"--kv.databases={CACHE}").start() as node:
        add_cache_user(node, "db=1")
        jobs, cache = connect(node), as_cache(node)
        assert cache.pipeline([("SELECT", 0), ("SET", "page", 1)]) == [b"OK", b"OK"]
        for name, value in ("maxmemory", 1), ("maxmemory-policy", "allkeys-random"), ("appendfsync", "no"):
            assert "kv.databases" in refusal(cache, "CONFIG", "SET", name, value)
            assert cache.call("CONFIG", "SET", *cache.call("CONFIG", "GET", name)) == b"OK"
        cache.call("CONFIG", "SET", "save", "", "appendonly", "no")
        for name, value in ("maxmemory", b"0"), ("maxmemory-policy", b"noeviction"), ("appendfsync", b"always"):
            assert jobs.call("CONFIG", "GET", name)[1] == value
        assert cache.pipeline([("RESET",), ("DBSIZE",)]) == [b"RESET", 0], "the user default is not bound"

        cache = as_cache(node)
        set_databases(node, "2 user=cache")
        with contextlib.suppress(ConnectionError):
            cache.send(cache.encode("FLUSHALL"))
            assert cache.sock.recv(1) == b""
        assert connect(node, ("SELECT", 1)).call("DBSIZE") == 1


@test()
def a_redis_replica_loses_only_the_bound_database():
    with Node(f"--kv.databases={CACHE}").start() as node:
        add_cache_user(node)
        replica = connect(node)
        replica.send(replica.encode("SYNC"))
        while not (header := replica.line()):
            pass
        replica.read(int(header[1:]))
        as_cache(node).pipeline([("RPUSH", "page", 1), ("COPY", "page", "job", "DB", 0), ("FLUSHALL",)])
        feed = []
        while not (command := replica.reply())[0].startswith(b"FLUSH"):
            feed.append(command)
        assert [b"COPY", b"page", b"job", b"REPLACE"] in feed and [b"SELECT", b"0"] not in feed, feed
        assert command == [b"FLUSHDB"]


def waits(client, *commands):
    """Whether the replies are held back."""
    client.send(b"".join(client.encode(*command) for command in commands))
    return not select.select([client.sock], [], [], 0.3)[0]


@test("slow", "faults", "default-acks")
def each_database_waits_for_its_own_ack_level():
    timers = [f"--{name}={value}" for name, value in (LONG_TIMERS | {"cluster.lease": "60s"}).items()]
    with Cluster(3, "--resp.mode=primary", f"--kv.databases={CACHE}", *timers) as cluster:
        healthy(cluster)
        primary = eventually(lambda: [n for n in cluster.members if connect(n).call("ROLE")[0] == b"master"])[0]
        add_cache_user(primary)
        cache = as_cache(primary)
        selected = [connect(primary, ("SELECT", 1), ("SET", f"k{i}", 1)) for i in range(5)]
        crossings = [
            [("SELECT", 0), ("SET", "job", 1)],
            [("MOVE", "k1", 0)],
            [("MULTI",), ("SELECT", 0), ("SET", "job", 2), ("SELECT", 1), ("EXEC",)],
            [("EVAL", "redis.call('select', 0) return redis.call('set', 'job', 3)", 0)],
            [("FLUSHALL",)],
        ]
        replicas = [node for node in cluster.members if node is not primary]
        for node in replicas:
            node.signal(signal.SIGSTOP)
        try:
            for client, commands in zip(selected, crossings, strict=True):
                assert waits(client, *commands), commands
                assert cache.pipeline([("RPUSH", "page", 1), ("LPOP", "page"), ("GET", "job")]) == [1, b"1", None]
        finally:
            for node in replicas:
                node.signal(signal.SIGCONT)
        for client, commands in zip(selected, crossings, strict=True):
            assert not any(isinstance(client.reply(), RespError) for _ in commands)


@test("slow")
def in_cluster_mode_a_redirect_keeps_the_database_and_the_limit_is_for_all_nodes():
    with Cluster(3, f"--kv.databases={CACHE}", start=False) as cluster:
        usual, bound = zip(*map(add_bound_listener, cluster.members), strict=True)
        cluster.form()
        healthy(cluster)
        for ports in usual, bound:
            for client in (connect(None, port=port) for port in ports):
                eventually(lambda c=client, p=ports: {entry[2][1] for entry in c.call("CLUSTER", "SLOTS")} == set(p))
        clients = {port: connect(None, port=port) for port in bound}
        for client in clients.values():
            replies = client.pipeline([("SET", f"page{i}", VALUE) for i in range(3000)])
            assert {int(str(r).split(":")[-1]) for r in replies if r != b"OK"} <= set(clients)
        eventually(lambda: MIB < sum(database(c, 0)["used_memory"] for c in clients.values()) <= 4 * MIB)
        assert all(connect(None, port=port).call("DBSIZE") == 0 for port in usual)


if __name__ == "__main__":
    run_tests()
