"""In primary mode, plain clients and cluster clients can use the address of any node."""

import contextlib
import hashlib
import site
import socket
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from local_cluster import Cluster, healthy
from node import UNREACHABLE, eventually
from runner import run_tests, test
from wire import Resp, RespError

OK = b"OK"


def connect(node, *commands):
    client = Resp(node.ports["resp"])
    for command in commands:
        client.call(*command)
    return client


def roles(nodes):
    primary = eventually(lambda: next((n for n in nodes if connect(n).call("ROLE")[0] == b"master"), None))
    return primary, *(node for node in nodes if node is not primary)


@contextlib.contextmanager
def started(*args):
    with Cluster(3, "--resp.mode=primary", *args) as cluster:
        healthy(cluster)
        nodes = roles(cluster.members)
        for node in nodes:
            eventually(lambda n=node: sum(map(len, connect(n).call("CLUSTER", "SLOTS"))) == 5, retry=RespError)
            eventually(lambda n=node: connect(n).call("DBSIZE") == 0, retry=("LOADING", "MASTERDOWN"))
        yield nodes


def code(client, *command):
    return str(client.pipeline([command])[0]).split()[0]


def is_relayed(client):
    return "relayed" in str(client.pipeline([("DEBUG", "HELP")])[0])


def check_one_shard(primary, *replicas):
    ports = [primary.ports["resp"], *sorted(node.ports["resp"] for node in replicas)]
    for node in primary, *replicas:
        client = connect(node)
        ((first, last, master, *others),) = client.call("CLUSTER", "SLOTS")
        assert (first, last, [master[1], *sorted(other[1] for other in others)]) == (0, 16383, ports)
        (shard,) = connect(node, ("HELLO", 3)).call("CLUSTER", "SHARDS")
        assert shard[b"slots"] == [0, 16383]
        assert [n[b"role"] for n in shard[b"nodes"]] == [b"master", b"replica", b"replica"]
        lines = [line.split() for line in client.call("CLUSTER", "NODES").splitlines()]
        assert [line[0] for line in lines if b"myself" in line[2]] == [client.call("CLUSTER", "MYID")]
        assert sorted((line[3], line[8:]) for line in lines) == [(b"-", [b"0-16383"]), *[(master[2], [])] * 2]
        assert b"cluster_state:ok" in client.call("CLUSTER", "INFO")
        assert b"cluster_enabled:0" in client.call("INFO", "cluster")
    detects = connect(primary, ("CLIENT", "SETINFO", "lib-name", "SE.Redis"))
    assert code(detects, "CLUSTER", "NODES") == "ERR"


def check_cluster_client(primary, replica):
    moved = f"MOVED 15495 127.0.0.1:{primary.ports['resp']}"
    for greeting in ("READONLY",), ("CLUSTER", "SLOTS"):
        client = connect(replica, greeting)
        writes = [("SET", "a", 1), ("EVAL", "return redis.call('del', KEYS[1])", 1, "a")]
        assert [str(reply) for reply in client.pipeline(writes)] == [moved] * 2
        assert code(client, "FLUSHALL") == "READONLY" and client.call("GET", "missing") is None


def check_plain_client(primary, replica):
    client = connect(replica)
    reads = [("GET", "n"), ("MULTI",), ("GET", "n"), ("EXEC",), ("EVAL_RO", "return 1", 0)]
    assert client.pipeline(reads) == [None, OK, b"QUEUED", [None], 1] and not is_relayed(client)
    assert client.pipeline([("GET", "n"), ("INCR", "n"), ("GET", "n"), ("DEL", "n")]) == [None, 1, b"1", 1]
    assert is_relayed(client) and code(client, "SHUTDOWN") == "ERR"
    assert client.call("ROLE")[:4] == [b"slave", b"127.0.0.1", primary.ports["resp"], b"connected"]
    assert b"role:slave" in client.call("INFO", "replication")
    assert client.call("WAIT", 2, 0) == 2

    script = "return redis.call('incr', 'runs')"
    assert connect(replica).call("SCRIPT", "LOAD", script)
    assert connect(replica).call("EVALSHA", hashlib.sha1(script.encode()).hexdigest(), 0) == 1
    assert connect(replica).call("SET", "large", b"x" * (8 << 20)) == OK
    assert connect(primary).pipeline([("STRLEN", "large"), ("DEL", "large", "runs")]) == [8 << 20, 2]


def check_session_moves(primary, replica):
    connect(primary, ("ACL", "SETUSER", "ada", "on", ">secret", "~ada:*", "+@all"))
    greeting = ("HELLO", 3, "AUTH", "ada", "secret", "SETNAME", "shop")
    client = connect(replica, greeting, ("SELECT", 3), ("CLIENT", "TRACKING", "ON"), ("MULTI",), ("GET", "ada:n"))
    client.send(client.encode("INCR", "ada:n") + client.encode("EXEC"))
    assert [client.reply() for _ in range(3)] == [[b"invalidate", None], b"QUEUED", [None, 1]]
    assert client.reply() == [b"invalidate", [b"ada:n"]]
    assert client.pipeline([("ACL", "WHOAMI"), ("CLIENT", "GETNAME"), ("GET", "ada:n")]) == [b"ada", b"shop", b"1"]
    assert code(client, "SET", "other", 1) == "NOPERM"
    assert connect(primary, ("SELECT", 3)).call("DEL", "ada:n") == 1
    assert client.reply() == [b"invalidate", [b"ada:n"]]

    client = connect(replica, ("WATCH", "w"))
    connect(primary, ("SET", "w", 1))
    assert client.pipeline([("MULTI",), ("DEL", "w"), ("EXEC",)]) == [OK, b"QUEUED", None]

    client = connect(replica)
    client.send(client.encode("CLIENT", "REPLY", "SKIP") + client.encode("DEL", "w"))
    assert client.call("EXISTS", "w") == 0

    assert connect(replica, ("MULTI",), ("ECHO", "x" * (2 << 20))).call("DEL", "a") == b"QUEUED"
    client = connect(replica, ("MULTI",), ("DEBUG", "HELP"), ("SET", "a", 1))
    assert code(client, "EXEC") == "EXECABORT"
    assert abs(client.call("CLIENT", "ID") - connect(replica).call("CLIENT", "ID")) > 1000, "ids of one node only"

    subscriber = connect(replica, ("HELLO", 3), ("SUBSCRIBE", "news"))
    assert code(subscriber, "SET", "a", 1) == "READONLY", "it would lose messages"

    connect(primary, ("ACL", "DELUSER", "ada"), ("GOMSG", "config", "set", "kv.databases", "2 user=default"))
    assert connect(replica).call("SET", "bound", 1) == OK
    connect(primary, ("GOMSG", "config", "set", "kv.databases", ""))
    for node in replica, primary:
        assert connect(node).pipeline([("GET", "bound"), ("SELECT", 2), ("GET", "bound")]) == [None, OK, b"1"]


def check_cursors(primary, replica):
    keys = {b"page:%d" % i for i in range(200)}
    connect(primary).pipeline([("SET", key, 1) for key in keys])
    eventually(lambda: connect(replica, ("READONLY",)).call("DBSIZE") >= len(keys))
    cursor, _ = connect(replica, ("READONLY",)).call("SCAN", 0)
    assert "another node" in str(connect(primary).pipeline([("SCAN", cursor)])[0])
    client, cursor = connect(replica), 0
    while cursor != b"0":  # as in django-redis' delete_pattern
        cursor, page = client.call("SCAN", cursor, "MATCH", "page:*")
        client.pipeline([("DEL", key) for key in page])
    assert connect(primary).call("KEYS", "page:*") == []


def check_end_of_input(primary, replica):
    for commands, replies in ([("SET", "h", 1), ("DEL", "h")], b"+OK\r\n:1\r\n"), ([("BLPOP", "jobs", 0)], b""):
        client = connect(replica)
        client.send(b"".join(client.encode(*command) for command in commands))
        client.sock.shutdown(socket.SHUT_WR)
        assert client.sock.makefile("rb").read() == replies
    assert connect(primary).pipeline([("RPUSH", "jobs", 1), ("LPOP", "jobs")]) == [1, b"1"]


def check_reads_see_relayed_writes(replica):
    writer, reader = connect(replica), connect(replica)
    for i in range(100):
        writer.call("SET", "version", i)
        assert reader.call("GET", "version") == b"%d" % i
        reader.pipeline([("MULTI",), ("GET", "version")])
        writer.call("INCR", "version")
        assert reader.call("EXEC") == [b"%d" % (i + 1)]

    def is_read_on_the_replica():  # one that lags for a second relays the reader instead
        writer.call("INCR", "version")
        return not is_relayed(connect(replica, ("GET", "version")))

    eventually(is_read_on_the_replica)


@test("default-acks")
def every_kind_of_client_shares_the_nodes():
    with started() as (primary, replica, other):
        check_one_shard(primary, replica, other)
        check_cluster_client(primary, replica)
        check_plain_client(primary, replica)
        check_session_moves(primary, other)
        check_end_of_input(primary, replica)
        check_cursors(primary, replica)
        for node in replica, other:
            check_reads_see_relayed_writes(node)
        connect(replica, ("GOMSG", "config", "set", "resp.forward_writes", "false"))
        assert code(connect(replica), "SET", "a", 1) == "READONLY"


@test("slow")
def a_relayed_client_keeps_the_rules_of_its_listener():
    with Cluster(3, "--resp.mode=primary", start=False) as cluster:
        for index, node in cluster.nodes.items():
            node.args.append(f"--security.listeners=resp database={index}")
        cluster.form()
        healthy(cluster)
        primary, replica, _ = roles(cluster.members)
        client = connect(replica)
        eventually(lambda: client.call("SET", "a", 1), retry="LOADING")
        assert client.pipeline([("RESET",), ("GET", "a")]) == [b"RESET", b"1"]
        assert connect(primary).call("GET", "a") is None


@test("slow", "faults", "default-acks")
def a_plain_client_keeps_its_address_through_a_failover():
    with started() as (primary, *survivors):
        acknowledged = dict.fromkeys(survivors, 0)

        def count(node):
            acknowledged[node] = value = connect(node).call("INCR", node.name)
            return value

        for node in survivors:
            eventually(lambda node=node: count(node), retry=(UNREACHABLE, RespError))
        primary.kill()
        for node, before in list(acknowledged.items()):
            assert eventually(lambda node=node: count(node), retry=(UNREACHABLE, RespError)) > before
        eventually(lambda: sorted(connect(node).call("ROLE")[0] for node in survivors) == [b"master", b"slave"])


if __name__ == "__main__":
    run_tests()
