#!/usr/bin/env python3
"""gomsgctl export redis, and import redis over broken connections, against redis-server."""

import json
import os
import pty
import site
import subprocess
from pathlib import Path
from typing import Any

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import ctl
from amqp_cluster import formed, node_id
from migration import Move, Relay
from node import BUILD, UNREACHABLE, Node, eventually, free_port
from redis_peer import LIBRARY, Redis, all_databases, fill
from runner import run_tests, test
from tls_nodes import Authority
from wire import Resp

SMALL = "--node.threads=1", "--cluster.total_partitions=2"


def port_of(r: Resp) -> int:
    return int(r.sock.getpeername()[1])


@test
def an_export_follows_until_the_cut_over() -> None:
    with Redis() as redis, Node(*SMALL).start() as node:
        ours = Resp(node.ports["resp"])
        fill(ours)
        ours.call("FUNCTION", "LOAD", "REPLACE", LIBRARY)
        ours.call("SET", "stays", 1)
        redis.call("CONFIG", "SET", "requirepass", "word")
        where = "export", "redis", f"127.0.0.1:{port_of(redis)}"
        assert Move(node, *where, "--once").end(3) is None
        with Move(node, *where, "--rate", "100m", REDISCLI_AUTH="word") as moving:
            moving.wait_for("changes are replicated from now on")
            ours.call("DEL", "text", "words")
            ours.call("RENAME", "list", "renamed")
            ours.call("SELECT", 5)
            ours.pipeline([("INCR", f"n:{i % 500}") for i in range(5000)])
            ours.call("SELECT", 0)
            total = moving.cut_over()[-1]
        assert total["there"] == total["here"] > 500 and total["there_checksum"] == total["here_checksum"], total
        assert all_databases(redis) == all_databases(ours) and redis.call("FCALL", "seven", 0) == 7
        with Move(node, *where, REDISCLI_AUTH="word") as moving:
            moving.wait_for("changes are replicated from now on")
            redis.call("DEL", "stays")
            total = moving.cut_over(1)[-1]
        assert total["there"] == total["here"] - 1 and total["differing"] == 1, total


@test
def a_group_on_a_topic_does_not_restart_the_export() -> None:
    with Redis() as redis, Node(*SMALL).start() as node:
        ours = Resp(node.ports["resp"])
        ctl(node, "topics", "create", "events", "--redis-stream")
        with Move(node, "export", "redis", f"127.0.0.1:{port_of(redis)}") as moving:
            moving.wait_for("changes are replicated from now on")
            ours.call("XGROUP", "CREATE", "events", "g", 0)
            ours.call("SET", "later", 1)
            eventually(lambda: redis.call("EXISTS", "later"))
            assert not redis.call("EXISTS", "events"), "a full resync copied the group"
            moving.cut_over(1)


@test
def a_rerun_completes_an_interrupted_import() -> None:
    with Node(*SMALL).start() as node:
        r, file, count = Resp(node.ports["resp"]), node.root + "/dump.rdb", 300000
        r.call("EVAL", "for i = 1, ARGV[1] do redis.call('RPUSH', KEYS[1], 'job-' .. i) end", 1, "jobs", count)
        r.call("EXPIRE", "jobs", 86400)
        ctl(node, "export", "rdb", file)
        r.call("FLUSHALL")
        with subprocess.Popen([BUILD + "/gomsgctl", "-d", node.data, "import", "rdb", file]) as first:
            eventually(lambda: r.call("DBSIZE"), 60, every=0)
            first.kill()
        eventually(lambda: r.call("CLIENT", "LIST").count(b"\n") == 1)
        assert r.call("LLEN", "jobs") in (0, count)
        ctl(node, "import", "rdb", file)
        assert r.call("KEYS", "*") == [b"jobs"] and r.call("LLEN", "jobs") == count and r.call("TTL", "jobs") > 0
        r.call("LPOP", "jobs")
        ctl(node, "import", "rdb", file)
        assert r.call("KEYS", "*") == [b"jobs"] and r.call("LLEN", "jobs") == count - 1


@test("slow")
def a_redis_cluster_is_imported_whole_or_not_at_all() -> None:
    buses = free_port(), free_port()
    options = "--repl-diskless-sync-delay", "0", "--enable-debug-command", "yes"
    options += "--cluster-enabled", "yes", "--cluster-port"
    with Redis(*options, str(buses[0])) as a, Redis(*options, str(buses[1])) as b, Node(*SMALL).start() as node:
        a.call("CLUSTER", "ADDSLOTSRANGE", 0, 8191)
        b.call("CLUSTER", "ADDSLOTSRANGE", 8192, 16383)
        a.call("CLUSTER", "MEET", "127.0.0.1", port_of(b), buses[1])
        eventually(lambda: all(b"cluster_state:ok" in r.call("CLUSTER", "INFO") for r in (a, b)), 60)
        ours, where = Resp(node.ports["resp"]), ("import", "redis", f"127.0.0.1:{port_of(a)}", "--skip-access")
        for master in a, b:
            master.pipeline([("SET", f"old:{i}", i) for i in range(100)])
        with Move(node, *where) as moving:
            moving.wait_for("changes are replicated from now on")
            for master in a, b:
                master.pipeline([("SET", f"new:{i}", i) for i in range(100)])
            assert moving.cut_over()[-1]["there"] == ours.call("DBSIZE") == 200
        with Move(node, *where) as moving:
            moving.wait_for("changes are replicated from now on")
            b.pipeline([("CLIENT", "KILL", "TYPE", "replica"), ("FLUSHALL",), ("DEBUG", "CHANGE-REPL-ID")])
            moving.wait_for("is empty after reconnecting")
            moving.end(1)
        assert ours.call("DBSIZE") == 200
        ours.call("FLUSHALL")
        b.pipeline([("SET", f"old:{i}", i) for i in range(100)])
        for on_a, on_b in ("-info", "+psync"), ("+info", "-psync"):
            a.call("ACL", "SETUSER", "default", on_a)
            b.call("ACL", "SETUSER", "default", on_b, "-sync")
            Move(node, *where, "--once").end(0)
            assert ours.call("DBSIZE") == a.call("DBSIZE") + b.call("DBSIZE") > a.call("DBSIZE")
            ours.call("FLUSHALL")
        for master, denied in (b, ("-ping",)), (a, ("-cluster",)):
            master.call("ACL", "SETUSER", "default", *denied)
            Move(node, *where, "--once").end(1)
            assert ours.call("DBSIZE") == 0
        Move(node, *where, "--once", "--one-master").end(0)
        assert ours.call("DBSIZE") == a.call("DBSIZE") < 200


@test
def a_source_without_psync_is_scanned() -> None:
    with Redis("--rename-command", "PSYNC", "") as redis, Node(*SMALL).start() as node:
        ours, where = Resp(node.ports["resp"]), ("import", "redis", f"127.0.0.1:{port_of(redis)}", "--skip-access")
        redis.pipeline([("HSET", "h", "f", 1), ("PEXPIREAT", "h", 1 << 42), ("FUNCTION", "LOAD", LIBRARY)])
        redis.pipeline([("SELECT", 5), *[("SET", f"n:{i}", i) for i in range(1100)]])
        with Move(node, *where) as moving:
            moving.wait_for("from now on")
            redis.pipeline([("DEL", "n:1"), ("INCR", "n:2"), ("SET", "new", 1), ("SELECT", 0)])
            redis.call("ACL", "SETUSER", "default", "-info")
            moving.cut_over()
        assert ours.pipeline([("PEXPIRETIME", "h"), ("FCALL", "seven", 0), ("SELECT", 5)]) == [1 << 42, 7, b"OK"]
        assert ours.call("MGET", "n:1", "n:2", "new") == [None, b"3", b"1"]
        for denied in "-scan", "-dump", "-select", "-select -info", "-function":
            redis.call("ACL", "SETUSER", "default", "+@all", *denied.split())
            Move(node, *where, "--once").end(1)
        redis.call("ACL", "SETUSER", "default", "+@all")
        with Move(node, *where, "--scan") as moving:
            moving.wait_for("from now on")
            redis.call("FLUSHALL")
            moving.cut_over(1)
        assert ours.call("DBSIZE") == 1100


@test
def times_of_fields_are_exported() -> None:
    keys, at = ("still", "written", "persisted", "prolonged", "late"), 1 << 42
    with Node(*SMALL).start() as node, Node(*SMALL).start() as target:
        ours, theirs = Resp(node.ports["resp"]), Resp(target.ports["resp"])
        ours.pipeline([("HSET", key, "f", 1, "g", 2) for key in keys])
        ours.pipeline([("HPEXPIREAT", key, at, "FIELDS", 1, "f") for key in keys[:-1]])
        with Move(node, "export", "redis", f"127.0.0.1:{port_of(theirs)}") as moving:
            moving.wait_for("changes are replicated from now on")
            ours.call("HSET", "written", "g", 3)
            ours.call("HPERSIST", "persisted", "FIELDS", 1, "f")
            ours.pipeline([("HPEXPIREAT", key, at + 1, "FIELDS", 2, "f", "g") for key in keys[-2:]])
            moving.cut_over()
        times = [theirs.call("HPEXPIRETIME", key, "FIELDS", 2, "f", "g") for key in keys]
        assert times == [[at, -1], [at, -1], [-1, -1], [at + 1] * 2, [at + 1] * 2], times


@test
def an_older_redis_gets_fields_without_their_times() -> None:
    with Redis() as redis, Node(*SMALL).start() as node:
        ours = Resp(node.ports["resp"])
        for key, value in (("still", 1), ("written", 1), ("large", "x" * (1 << 20))):
            ours.call("HSET", key, "f", value, "g", 2)
            ours.call("HEXPIRE", key, 9999, "FIELDS", 1, "f")
        with Move(node, "export", "redis", f"127.0.0.1:{port_of(redis)}") as moving:
            moving.wait_for("changes are replicated from now on")
            ours.call("HSET", "written", "g", 3)
            assert moving.cut_over()[-1]["there"] == 3
            older = redis.call("COMMAND", "INFO", "HEXPIRE") == [None]
            assert ("without their field TTLs: 3:" in moving.said()) == older, moving.said()
        assert redis.call("HMGET", "written", "f", "g") == [b"1", b"3"]


@test
def an_import_goes_on_after_a_broken_connection() -> None:
    with (
        Redis("--repl-diskless-sync-delay", "0", "--repl-backlog-size", "16384") as redis,
        Node(*SMALL).start() as node,
    ):
        ours, relay = Resp(node.ports["resp"]), Relay(port_of(redis))
        redis.call("MSET", "a", 1, "b", 2, "c", 3)
        ours.call("SET", "ours", 1)

        def unheard(*commands: tuple[object, ...]) -> None:
            relay.closed = True
            relay.cut()
            for command in commands:
                redis.call(*command)
            relay.closed = False

        with Move(node, "import", "redis", relay.address) as moving:
            moving.wait_for("changes are replicated from now on")
            unheard(("DEL", "a"), ("SET", "d", 4))
            eventually(lambda: ours.call("MGET", "a", "d") == [None, b"4"])
            assert "full resync" not in moving.said()
            unheard(("DEL", "b", "d"), *[("SET", "large", "x" * 50000)] * 30)  # beyond the backlog
            moving.wait_for("changes are replicated from now on", 2)
            assert sorted(ours.call("KEYS", "*")) == [b"c", b"large", b"ours"]
            unheard(*[("SET", "large", "x" * 50000)] * 30, ("FLUSHALL",))
            assert moving.end(1) is None and "is empty after reconnecting" in moving.said()
        assert ours.call("DBSIZE") == 3


@test("long")
def a_short_timeout_outlasts_the_silence_before_the_file() -> None:
    with Redis("--rdb-key-save-delay", "1500000", "--hz", "1") as redis, Node(*SMALL).start() as node:
        redis.call("SET", "a:1", 1)
        moving = Move(node, "--timeout", "900ms", "import", "--once", "redis", "--", f"127.0.0.1:{port_of(redis)}")
        total = moving.end()[-1]
        assert list(total) == ["family", "there", "here", "there_checksum", "here_checksum", "differing"], total


@test
def tls_the_rate_and_the_bar() -> None:
    with Authority("127.0.0.1") as ca, Node(*SMALL).start() as node:
        port, ours = free_port(), Resp(node.ports["resp"])
        crt, key, trusted = ca.file("node.crt"), ca.file("node.key"), ca.file("ca.crt")
        secured = "--tls-port", str(port), "--tls-cert-file", crt, "--tls-key-file", key, "--tls-ca-cert-file", trusted
        with Redis(*secured, "--repl-diskless-sync-delay", "0") as redis:
            redis.pipeline([("SET", f"k:{i}", os.urandom(100)) for i in range(1000)])
            where = "redis", f"127.0.0.1:{port}", "--once", "--peer-cert", crt, "--peer-key", key
            assert Move(node, "import", *where).end(3) is None  # its CA is not known
            words = [BUILD + "/gomsgctl", "-d", node.data, "--json", "import", *where, "--peer-cacert", trusted]
            screen, terminal = pty.openpty()
            out = subprocess.check_output([*words, "--rate", "150k"], stderr=terminal, timeout=120)
            shown = os.read(screen, 1 << 16)  # without the rate all is over before a bar is due
            assert json.loads(out)[-1]["here"] == 1000 and b"#." in shown and b" left" in shown, shown
            ours.call("SET", "back", 1)
            Move(node, "export", *where, "--peer-cacert", trusted).end()
            assert redis.call("GET", "back") == b"1"


@test("faults")
def a_cluster_is_exported_through_a_handover_and_a_kill() -> None:
    def write(keys: range, *command: object) -> None:
        for i in keys:
            eventually(
                lambda i=i: any(done(node, (command[0], f"k:{i}", *command[1:])) for node in cluster.living()),
                retry=UNREACHABLE,
            )

    def done(node: Any, command: tuple[object, ...]) -> bool:
        return not isinstance(node.resp().pipeline([command])[0], Exception)

    with Redis() as redis, formed(kv_ack="quorum") as cluster:
        door = cluster.nodes[1]
        write(range(60), "SET", "old")
        with Move(door, "export", "redis", f"127.0.0.1:{port_of(redis)}") as moving:
            moving.wait_for("changes are replicated from now on")
            partition = next(x for x in door.ctl("cluster", "partitions") if x["leader"] != node_id(cluster, door))
            door.ctl("cluster", "transfer-leader", partition["partition"], node_id(cluster, door))
            write(range(20), "DEL")
            cluster.nodes[2].kill()
            cluster.nodes[2].start().wait_ready()
            write(range(40, 80), "SET", "new")
            cluster.wait_healthy()
            total = moving.cut_over()[-1]
            assert total["here"] == total["there"] == 60, (total, moving.said())
        assert redis.call("MGET", *[f"k:{i}" for i in range(80)]) == [None] * 20 + [b"old"] * 20 + [b"new"] * 40


if __name__ == "__main__":
    run_tests()
