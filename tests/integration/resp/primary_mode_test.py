#!/usr/bin/env python3
"""resp.mode: primary. One node serves all keys like a standalone node, and the others are its replicas."""

import contextlib
import json
import select
import signal
import site
import socket
import socketserver
import tempfile
import threading
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import ctl, gomsgctl
from kafka_records import keyed
from local_cluster import Cluster, healthy, node_id, partitions
from node import Node, eventually
from routed_clients import RoutedKafka
from runner import run_tests, test
from server_checks import check_dev_logs
from wire import Amqp, Kafka, Resp


def connect(node):
    return Resp(node.ports["resp"])


def info(node):
    return dict(line.split(":", 1) for line in connect(node).call("INFO").decode().splitlines() if ":" in line)


def roles(members):
    """(the primary, the others)"""
    primary = eventually(
        lambda: next((m for m in members if connect(m).call("ROLE")[0] == b"master"), None)
    )
    return primary, [m for m in members if m is not primary]


@contextlib.contextmanager
def primary_mode(*args):
    with Cluster(3, "--resp.mode=primary", *args) as cluster:
        healthy(cluster)
        cluster.learn()
        yield cluster


def codes(client, *commands):
    return [str(reply).split()[0] for reply in client.pipeline(commands)]


def wait_for_close(client):
    """Raises a timeout if the server keeps the connection."""
    client.sock.settimeout(60)
    with contextlib.suppress(ConnectionResetError):
        while client.sock.recv(4096):
            pass


def check_primary(primary):
    r, waiter, listener, cache = (connect(primary) for _ in range(4))
    assert info(primary).items() >= {"redis_mode": "standalone", "cluster_enabled": "0", "role": "master"}.items()
    assert len(connect(primary).call("CLUSTER", "SLOTS")) == 1
    r.call("MSET", "a", 1, "b", 2)
    assert r.pipeline([("WATCH", "a", "c"), ("MULTI",), ("INCR", "a"), ("INCR", "b"), ("EXEC",)])[-1] == [2, 3]
    assert r.call("EVAL", "redis.call('set', 'c', 4) return redis.call('move', 'c', 15)", 0) == 1
    waiter.send(waiter.encode("BLPOP", "x", "y", 0))
    eventually(lambda: info(primary)["blocked_clients"] == "1")
    r.call("RPUSH", "y", "first", "b", "a")
    assert waiter.reply() == [b"y", b"first"]
    assert r.call("SORT", "y", "BY", "*", "GET", "*") == [b"2", b"3"]
    r.call("CONFIG", "SET", "notify-keyspace-events", "E$")
    listener.call("SUBSCRIBE", "__keyevent@0__:set")
    cache.pipeline([("HELLO", 3), ("CLIENT", "TRACKING", "ON"), ("GET", "a")])
    r.call("SET", "a", 2)
    assert (listener.reply()[2], cache.reply()) == (b"a", [b"invalidate", [b"a"]])
    r.call("XADD", "s", "1-1", "f", "v")
    assert r.call("WAIT", 2, 0) == 2


def check_replica(replica, primary):
    r = connect(replica)
    eventually(lambda: r.call("DBSIZE") == 4)
    assert r.call("ROLE")[:4] == [b"slave", b"127.0.0.1", primary.ports["resp"], b"connected"]
    assert connect(replica).call("HELLO", 3)[b"role"] == b"replica"
    assert info(replica).items() >= {"role": "slave", "master_link_status": "up"}.items()
    assert info(replica)["db15"].startswith("keys=1,")
    assert 'role="slave"' in replica.http("/metrics")
    assert sorted(r.call("KEYS", "*")) == sorted(r.call("SCAN", 0, "COUNT", 100)[1]) == [b"a", b"b", b"s", b"y"]
    assert r.pipeline([("MULTI",), ("GET", "a"), ("GET", "b"), ("EXEC",)])[-1] == [b"2", b"3"]
    assert r.pipeline([("WATCH", "a"), ("MULTI",), ("GET", "a"), ("EXEC",)])[-1] == [b"2"]
    assert r.call("EVAL", "return redis.call('mget', 'a', 'b')", 0) == [b"2", b"3"]
    assert r.call("XREAD", "STREAMS", "s", 0)[0][0] == b"s"
    assert r.call("XREAD", "BLOCK", 1, "STREAMS", "s", "$") is None
    writes = [("SET", "a", 1), ("FLUSHALL",), ("BLPOP", "y", 0), ("EVAL", "return redis.call('del', 'a')", 0)]
    writes += [("EVAL", "#!lua\nreturn 1", 0), ("DEBUG", "POPULATE", 1)]
    assert codes(r, *writes) == ["READONLY"] * len(writes)
    assert all("replica" in str(e) for e in r.pipeline([("WAIT", 1, 1), ("WAITAOF", 0, 1, 1), ("SYNC",)]))
    assert codes(r, ("GET", "a"), ("DEL", "a"))[1] == "READONLY"
    assert codes(r, ("MULTI",), ("DEL", "a"), ("EXEC",))[1:] == ["READONLY", "EXECABORT"]
    r.call("WATCH", "a")
    cache = connect(replica)
    cache.pipeline([("HELLO", 3), ("CLIENT", "TRACKING", "ON"), ("GET", "a")])
    connect(primary).call("MSET", "a", 2, "b", 3)
    eventually(lambda: info(replica)["slave_repl_offset"] == info(primary)["master_repl_offset"])
    assert cache.reply() == [b"invalidate", [b"a"]]
    assert r.pipeline([("MULTI",), ("GET", "a"), ("EXEC",)])[-1] is None


def check_restarted_replica(replica, primary):
    """While it replays its log, it must not report an existing key as missing."""
    assert connect(primary).pipeline([("DEBUG", "POPULATE", 50000), ("SET", "last", 1), ("WAIT", 2, 0)])[-1] == 2
    replica.kill()
    r = connect(replica.start(wait="resp"))
    deadline = time.monotonic() + 120
    while (code := codes(r, ("EXISTS", "last"))[0]) != "1":
        assert code != "0" and time.monotonic() < deadline, code


@test("slow", "faults")
def the_primary_serves_everything_and_replicas_serve_reads():
    with primary_mode("--resp.forward_writes=false") as cluster:
        primary, replicas = roles(cluster.members)
        check_primary(primary)
        for replica in replicas:
            check_replica(replica, primary)
        assert len({p["leader"] for p in partitions(primary)}) == 3, "Kafka and AMQP stay spread"

        r = connect(primary)
        r.call("CONFIG", "SET", "maxmemory", "4mb", "maxmemory-policy", "allkeys-lru")
        assert set(r.pipeline([("SET", f"k{i}", "v" * 4000) for i in range(3000)])) == {b"OK"}
        eventually(lambda: 3 << 20 < int(info(primary)["used_memory"]) <= 4 << 20)
        for node in replicas:  # as in Redis, they follow its evictions and apply no limit of their own
            eventually(lambda n=node: set(connect(n).call("KEYS", "*")) == set(r.call("KEYS", "*")), every=0.1)
            eventually(lambda n=node: 3 << 20 < int(info(n)["used_memory"]) <= (4 << 20) + 4000)
        r.call("CONFIG", "SET", "maxmemory", 0)
        check_restarted_replica(replicas[0], primary)
        healthy(cluster)


@test
def outbox_cdc_and_sinks_use_the_primary():
    with primary_mode() as cluster:
        primary, _ = roles(cluster.members)
        r, kafka = connect(primary), RoutedKafka(cluster.members)
        kafka.create_topic("in", 3)
        ctl(primary, "keys", "sink", "in")
        kafka.create_topic("changes", 1)
        ctl(primary, "cdc", "enable", "--match", "k*", "--topic", "changes")
        keys = [f"k{i}" for i in range(12)]
        for i, key in enumerate(keys):
            assert kafka.produce("in", i % 3, keyed([(key.encode(), b"v")])) == 0
        eventually(lambda: r.call("EXISTS", *keys) == len(keys))
        brokers = [Kafka(node.ports["kafka"]) for node in cluster.members]
        leader = eventually(lambda: next((k for k in brokers if k.fetch("changes", 0, 0)[0] == 0), None))
        eventually(lambda: len(leader.read_all("changes", 0)) >= len(keys))
        amqp = Amqp(primary.ports["amqp"])
        amqp.declare("q")
        commands = [("MULTI",), ("MSET", "a", 1, "b", 2), ("GOMSG", "PUBLISH", "", "q", "body"), ("EXEC",)]
        assert r.pipeline(commands)[-1] == [b"OK", 1]
        assert b"body" in eventually(lambda: amqp.get("q"))


@test("slow", "faults")
def a_deposed_primary_disconnects_its_clients():
    with primary_mode("--kv.ack=quorum") as cluster:
        old, replicas = roles(cluster.members)
        idle, blocked, subscriber, reader = connect(old), connect(old), connect(old), connect(replicas[1])
        idle.call("MSET", "a", 1, "b", 2)
        blocked.send(blocked.encode("BLPOP", "x", 0))
        subscriber.call("SUBSCRIBE", "c")
        old.gomsg("cluster", "transfer-leader", "0", str(node_id(replicas[0])))
        for client in idle, blocked, subscriber:
            wait_for_close(client)
        eventually(lambda: reader.pipeline([("MGET", "a", "b")]) == [[b"1", b"2"]])

        primary, replicas = roles(cluster.members)
        idle = connect(primary)
        assert primary is not old and idle.call("INCR", "a") == 2
        try:
            for replica in replicas:
                replica.signal(signal.SIGSTOP)
            wait_for_close(idle)
            assert info(primary).items() >= {"role": "slave", "master_link_status": "down"}.items()
            assert codes(connect(primary), ("GET", "a"), ("SET", "a", 0)) == ["MASTERDOWN", "READONLY"]
            ignores_readonly = connect(primary)
            assert codes(ignores_readonly, ("SET", "a", 0), ("SET", "a", 0)) == ["READONLY"] * 2
            wait_for_close(ignores_readonly)
        finally:
            for replica in replicas:
                replica.signal(signal.SIGCONT)
        healthy(cluster)


@test("slow")
def a_handover_keeps_connections_opened_after_the_role_changed():
    with primary_mode() as cluster:
        for _ in range(12):
            old, replicas = roles(cluster.members)
            admin, watcher, idle = connect(old), connect(old), connect(old)
            watcher.call("GOMSG", "cluster", "status")  # an administrative connection stays open
            idle.call("PING")
            admin.send(admin.encode("GOMSG", "cluster", "transfer-leader", 0, node_id(replicas[0])))
            eventually(lambda w=watcher: w.call("ROLE")[0] == b"slave", every=0)
            later = [connect(old) for _ in range(4)]
            wait_for_close(idle)
            admin.reply()
            healthy(cluster)
            assert all(client.call("ROLE")[0] == b"slave" for client in later)


@test("slow", "faults")
def a_client_that_reconnected_without_the_majority_is_disconnected_by_the_failover():
    """It only reads, so no READONLY tells it that the node has become a replica."""
    with primary_mode() as cluster:
        old, replicas = roles(cluster.members)
        idle = connect(old)
        idle.call("PING")
        try:
            for replica in replicas:
                replica.signal(signal.SIGSTOP)
            wait_for_close(idle)
            reader = connect(old)
            assert codes(reader, ("GET", "a")) == ["MASTERDOWN"]
            old.signal(signal.SIGSTOP)
            for replica in replicas:
                replica.signal(signal.SIGCONT)
            roles(replicas)
        finally:
            for member in cluster.members:
                member.signal(signal.SIGCONT)
        healthy(cluster)
        wait_for_close(reader)


@contextlib.contextmanager
def failing_first_select(node):
    """The address of a proxy that closes the first connection that sends SELECT."""
    failed = threading.Event()

    def relay(client, *_):
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", node.ports["resp"])) as server:
            while data := (source := select.select([client, server], [], [])[0][0]).recv(65536):
                if b"SELECT" in data and not failed.is_set():
                    failed.set()
                    return
                (server if source is client else client).sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), relay) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.01,)).start()
        try:
            yield f"127.0.0.1:{proxy.server_address[1]}"
        finally:
            proxy.shutdown()
    assert failed.is_set()


@test("slow")
def import_and_export_find_the_primary_and_all_databases():
    with tempfile.TemporaryDirectory() as folder:
        first, second = f"{folder}/1.rdb", f"{folder}/2.rdb"
        with Node("--cluster.total_partitions=2").start() as node:
            connect(node).pipeline([("SET", "a", 0), ("SELECT", 9), ("SET", "a", 9)])
            ctl(node, "export", "rdb", first)
            connect(node).call("FLUSHALL")
            with failing_first_select(node) as address:
                ctl(None, "--server", address, "import", "rdb", first)
            assert "db9" in info(node)
        read = [("GET", "a"), ("SELECT", 9), ("GET", "a")]
        with primary_mode() as cluster:
            primary, replicas = roles(cluster.members)
            ctl(replicas[0], "import", "rdb", first)
            assert connect(primary).pipeline(read) == [b"0", b"OK", b"9"]
            ctl(replicas[1], "export", "rdb", second)
        with Cluster(1, "--resp.cluster_databases=10") as cluster:
            healthy(cluster)
            ctl(cluster.members[0], "import", "rdb", second)
            assert connect(cluster.members[0]).pipeline(read) == [b"0", b"OK", b"9"]


@test
def a_starting_node_does_not_claim_to_be_the_primary():
    with Cluster(3, "--resp.mode=primary", start=False) as cluster:
        node = cluster.members[0].begin()
        assert info(node)["role"] == "slave"
        assert codes(connect(node), ("SENTINEL", "MASTERS"), ("GET", "a")) == ["LOADING"] * 2


@test
def dev_up_takes_the_mode():
    with tempfile.TemporaryDirectory() as folder:
        up = "--json", "dev", "up", "-n", "1", "--dir", folder, "--base-port", "auto", "--redis-mode"
        try:
            assert gomsgctl(*up, "other").returncode == 2
            (row,) = json.loads(gomsgctl(*up, "primary").stdout)
            address = Resp(int(row["sentinel"].split(":")[1])).call("SENTINEL", "get-master-addr-by-name", "mymaster")
            assert b":".join(address).decode() == row["resp"]
            assert "other Redis mode" in gomsgctl(*up, "cluster").stderr
        finally:
            gomsgctl("dev", "down", "--dir", folder)
            check_dev_logs(folder)


if __name__ == "__main__":
    run_tests()
