#!/usr/bin/env python3
"""resp.databases: up to 256 databases on a standalone node and in primary mode."""

import site
from pathlib import Path
from typing import Any

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin, ctl
from backups import SMALL, back_up, restored
from cdc_mirror import Mirror
from local_cluster import SCALED_TIMERS, Cluster, healthy
from node import Node, eventually
from runner import run_tests, test
from wire import Kafka, Resp

ALL = "--resp.databases=256"
FILLED = {db: {b"k": b"%d" % db} for db in (0, 15, 16, 17, 32, 128, 255)}


def connect(node: Node, db: int = 0) -> Resp:
    r = Resp(node.ports["resp"])
    r.call("SELECT", db)
    return r


def fill(node: Node) -> None:
    for db in FILLED:
        connect(node, db).call("SET", "k", db)


def in_use(node: Node) -> list[int]:
    return [int(line[2:].split(b":")[0]) for line in connect(node).call("INFO", "keyspace").splitlines()[1:]]


def contents(node: Node) -> dict[int, dict[bytes, Any]]:
    clients = {db: connect(node, db) for db in in_use(node)}
    return {db: {key: r.call("GET", key) for key in r.call("KEYS", "*")} for db, r in clients.items()}


def check_limit(node: Node, count: int) -> None:
    r = connect(node, count - 1)
    assert r.call("CONFIG", "GET", "databases")[1] == b"%d" % count
    commands = [("SELECT", count), ("MOVE", "k", count), ("COPY", "k", "c", "DB", count), ("SWAPDB", 0, count)]
    assert [str(reply) for reply in r.pipeline(commands)] == ["ERR DB index is out of range"] * 4


@test
def keys_survive_replay_snapshots_backup_and_export() -> None:
    with Node(*SMALL, ALL).start() as node:
        check_limit(node, 256)
        fill(node)
        large = b"x" * 100000
        connect(node, 200).pipeline([("SET", "m", large), ("COPY", "m", "c", "DB", 99), ("MOVE", "m", 16)])
        connect(node).call("SWAPDB", 0, 255)
        expected = FILLED | {0: FILLED[255], 255: FILLED[0], 16: {b"k": b"16", b"m": large}, 99: {b"c": large}}
        for command in ("PING", "SAVE"):
            connect(node).call(command)
            node.kill()
            assert contents(node.start()) == expected
        eventually(lambda: 'redis_db_keys{db="db16"} 2' in node.http("/metrics"))
        back_up(node, Path(node.root, "backup"))
        with restored(Path(node.root, "backup")) as copy:
            ctl(copy, "config", "set", "resp.databases", "256")
            assert contents(copy) == expected
        ctl(node, "export", "rdb", f"{node.root}/all.rdb")
        connect(node).call("FLUSHALL")
        assert not in_use(node)
        ctl(node, "import", "rdb", f"{node.root}/all.rdb")
        assert contents(node) == expected


@test
def events_tracking_expiry_and_eviction_cover_high_databases() -> None:
    with Node(*SMALL, ALL).start() as node:
        for db in (16, 255):
            r, listener, cache = (connect(node, db) for _ in range(3))
            r.call("CONFIG", "SET", "notify-keyspace-events", "Kxe", "maxmemory-policy", "allkeys-lru", "maxmemory", 0)
            listener.call("SUBSCRIBE", f"__keyspace@{db}__:k")
            cache.pipeline([("HELLO", 3), ("CLIENT", "TRACKING", "ON"), ("GET", "k")])
            r.call("SET", "k", 1, "PX", 20)
            assert (cache.reply(), listener.reply()[2]) == ([b"invalidate", [b"k"]], b"expired")
            r.pipeline([("SET", "k", 1), ("CONFIG", "SET", "maxmemory", 1), ("SET", "other", 1)])
            assert listener.reply()[2] == b"evicted"


@test
def a_capture_covers_only_its_database() -> None:
    with Node(*SMALL, ALL, "--kafka.num_partitions=1").start() as node:
        admin(node, "cdc", "enable", "--match", "*", "--topic", "changes", "--db", "255")
        fill(node)
        mirror, kafka = Mirror("changes", 1), Kafka(node.ports["kafka"])

        def captured() -> set[tuple[int, str]]:
            mirror.poll(lambda _: kafka)
            return {(change["source"]["db"], change["after"]["value"]) for change in mirror.changes}

        assert eventually(captured) == {(255, "255")}
        allowed, refused = connect(node).pipeline([("SWAPDB", 31, 127), ("SWAPDB", 1, 255)])
        assert allowed == b"OK" and "captured" in str(refused)


@test
def lowering_the_option_hides_no_key() -> None:
    with Node(*SMALL).start() as node:
        check_limit(node, 16)
        ctl(node, "config", "set", "resp.databases", "256")
        fill(node)
        assert "beyond the configured" not in str(admin(node, "doctor"))
        ctl(node, "config", "set", "resp.databases", "1")
        assert contents(node) == FILLED
        eventually(lambda: 'keys=6 hint="raise resp.databases to 256"' in node.log())
        node.restart()
        eventually(lambda: 'keys=5 hint="raise resp.databases to 256"' in node.log())
        assert "beyond the configured number: 5" in str(admin(node, "doctor"))
        assert contents(node) == FILLED
        connect(node).call("FLUSHALL")
        check_limit(node, 16)


@test
def cache_mode_stores_no_database() -> None:
    with Node(*SMALL, ALL, "--kv.persistence=none").start() as node:
        fill(node)
        connect(node).pipeline([("SAVE",)])
        node.restart()
        assert not in_use(node)
        fill(node)
        ctl(node, "config", "set", "kv.persistence", "log")
        eventually(lambda: node.log().count("persistence=log") >= 4)
        node.args.remove("--kv.persistence=none")
        node.restart()
        assert contents(node) == FILLED


def primary_of(cluster: Cluster) -> Any:
    running = [m for m in cluster.members if m.alive()]
    return eventually(
        lambda: next((m for m in running if connect(m).call("ROLE")[0] == b"master"), None)
    )


@test("slow", "faults")
def a_replica_learns_a_setting_from_a_raft_snapshot() -> None:
    library = "#!lua name=big\nredis.register_function('f', function() return 1 end)\n--" + "x" * 500_000
    with Cluster(3, "--resp.mode=primary", *SCALED_TIMERS) as cluster:
        healthy(cluster)
        primary = primary_of(cluster)
        replica = next(m for m in cluster.members if m not in (primary, cluster.controller()))
        r = Resp(primary.ports["resp"], timeout=30)
        r.call("SET", "k", 1)
        eventually(lambda: in_use(replica) == [0])
        replica.pause()
        try:
            for version in range(15):  # fills the replica's socket buffer
                r.call("FUNCTION", "LOAD", "REPLACE", f"{library}{version}")
            eventually(lambda: r.pipeline([("CONFIG", "SET", "timeout", 777)]) == [b"OK"])
            for version in range(120):  # compacts the Raft log without changing a setting
                r.call("ACL", "SETUSER", "filler", "reset", f"~{version}" + "x" * 50_000)
        finally:
            replica.resume()
        healthy(cluster)
        eventually(lambda: connect(replica).call("CONFIG", "GET", "timeout")[1] == b"777")


@test("slow", "faults")
def replicas_have_all_databases() -> None:
    with Cluster(3, "--resp.mode=primary", "--kv.ack=quorum", ALL) as cluster:
        healthy(cluster)
        first = primary_of(cluster)
        fill(first)
        connect(first).call("SWAPDB", 16, 255)
        first.kill()
        primary_of(cluster)
        expected = FILLED | {16: FILLED[255], 255: FILLED[16]}
        eventually(lambda: all(contents(m) == expected for m in cluster.members if m.alive()))


if __name__ == "__main__":
    run_tests()
