#!/usr/bin/env python3
"""Command options, scripts and ACL rules of Redis 7.4 and Valkey."""

import functools
import site
from collections.abc import Callable
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import ctl
from local_cluster import Cluster, healthy
from node import Node, eventually
from runner import run_tests, test
from wire import Resp

DENIED = "NOPERM No permissions to access database"


def connect(node: Node) -> Resp:
    return Resp(node.ports["resp"])


def ask(r: Resp, line: str) -> object:
    """The reply, or the text of the error."""
    reply = r.pipeline([line.split()])[0]
    return str(reply) if isinstance(reply, Exception) else reply


def on_a_new_node(check: Callable[[Node], None]) -> Callable[[], None]:
    @functools.wraps(check)
    def run() -> None:
        with Node("--node.threads=2", "--cluster.total_partitions=4").start() as node:
            check(node)

    return run


@test
@on_a_new_node
def command_options(node: Node) -> None:
    r = connect(node)
    for line, reply in (
        ("HSETEX h XX FIELDS 1 f v", 0),
        ("HSETEX h NX FIELDS 1 f v", 1),
        ("HSETEX h NX FIELDS 1 g v", 0),
        ("HSCAN h 0 NOVALUES COUNT 5", [b"0", [b"f"]]),
        ("HSCAN h 0 NOSCORES", "ERR NOSCORES option can only be used in ZSCAN"),
        ("GEOADD g 1 1 a 2 2 b 9 9 c 3.9 0.1 d", 4),
        ("ZSCAN g 0 MATCH a NOSCORES", [b"0", [b"a"]]),
        ("GEOSEARCH g BYPOLYGON 4 0 0 0 3 4 3 3 0 WITHDIST ASC", [[b"b", b"62109.4641"], [b"a", b"100267.3373"]]),
        ("GEOSEARCHSTORE to g BYPOLYGON 4 -180 -85 -180 85 180 85 180 -85", 4),
        ("GEOSEARCH g BYPOLYGON 4 0 0 0 3 4 3 3", "ERR GEOSEARCH BYPOLYGON must have at least 3 vertices"),
        ("GEOSEARCH g FROMLONLAT 1 1 BYPOLYGON 3 0 0 0 3 3 3", "ERR syntax error"),
        ("BITCOUNT missing a b", "ERR value is not an integer or out of range"),
        ("BITPOS missing 0 1 2 words", "ERR syntax error"),
        ("EVAL return(redis.call('XREAD','BLOCK',0,'STREAMS','s','$')) 0", None),
        ("BGSAVE CANCEL", "ERR Background saving is currently not in progress or scheduled"),
    ):
        assert ask(r, line) == reply, line


@test
@on_a_new_node
def info_fields(node: Node) -> None:
    r = connect(node)
    for line in "HSETEX t EX 9999 FIELDS 1 f v", "HSETEX t PX 1 FIELDS 2 g v h v", "WATCH a b":
        r.call(*line.split())
    fields = b"redis_version:7.4.", b"subexpiry=1", b"expired_subkeys:2", b"watching_clients:1"
    eventually(lambda: all(field in r.call("INFO") for field in fields))
    assert b" watch=2 " in r.call("CLIENT", "INFO")
    assert b"watching_clients:0" in r.pipeline([("MULTI",), ("EXEC",), ("INFO",)])[2]


@test
@on_a_new_node
def the_slow_log_hides_user_names(node: Node) -> None:
    r = connect(node)
    r.pipeline([("CONFIG", "SET", "slowlog-log-slower-than", 0), ("ACL", "GETUSER", "ada"), ("ACL", "DELUSER", "ada")])
    assert [entry[3][2] for entry in r.call("SLOWLOG", "GET", 2)] == [b"(redacted)"] * 2


@test
@on_a_new_node
def scripts_may_say_server(node: Node) -> None:
    r, script = connect(node), b"for i = 1, 20 do server.call('SET', 'undeclared' .. i, i) end return server == redis"
    assert r.call("EVAL", script, 0) == 1
    assert r.call("SCRIPT", "SHOW", r.call("SCRIPT", "LOAD", script)) == script
    assert "readonly table" in str(ask(r, "EVAL server.call=1 0"))
    library = "#!lua name=l\nserver.register_function('f', function() return server.call('WAITAOF', 0, 0, 0) end)"
    r.call("FUNCTION", "LOAD", library)
    assert len(r.call("FCALL", "f", 0)) == 2


@test
@on_a_new_node
def client_filters(node: Node) -> None:
    r, other = connect(node), connect(node)
    other.pipeline([("CLIENT", "SETNAME", "other"), ("SELECT", 3), ("CLIENT", "SETINFO", "LIB-NAME", "l")])
    other.call("CLIENT", "CAPA", "redirect")
    its_id = other.call("CLIENT", "ID")
    for words in "NAME other", "DB 3", "LIB-NAME l", "IP 127.0.0.1", "FLAGS N", "CAPA r", f"ID 99999 {its_id}":
        assert "name=other" in str(ask(r, f"CLIENT LIST {words} USER default")), words
        assert ask(r, f"CLIENT KILL NOT-{words} NAME other") == 0, words
    for words in "MAXAGE 9999", "IDLE 9999", "TYPE primary":
        assert ask(r, f"CLIENT KILL {words}") == 0
    assert ask(r, "CLIENT KILL MAXAGE 0") == "ERR maxage should be greater than 0"
    eventually(lambda: ask(r, "CLIENT KILL MAXAGE 1 DB 3") == 1)
    assert other.at_end()


@test
@on_a_new_node
def database_permissions(node: Node) -> None:
    root, r = connect(node), connect(node)
    for rule in "db=", "db=1,", "db=x", "db=-1", "db=256":
        assert "Error in ACL SETUSER" in str(ask(root, f"ACL SETUSER app {rule}"))
    assert ask(root, "ACL SETUSER app on >word ~* &* db=2,1 +@all") == ask(r, "AUTH app word") == b"OK"
    assert "&* db=1,2 +@all" in str(ask(root, "ACL LIST")) and b"db=1,2" in root.call("ACL", "GETUSER", "app")
    for line in "GET k", "SET k v", "SCAN 0", "DBSIZE", "FLUSHDB", "WATCH k", "SELECT 3", "XREAD STREAMS s 0":
        assert ask(r, line) == DENIED, line
    assert r.pipeline([("MULTI",), ("SELECT", 1), ("SET", "k", 1), ("EXEC",)])[3] == [b"OK", b"OK"]
    for line in "FLUSHALL", "SYNC", "MONITOR", "DEBUG DIGEST", "SWAPDB 1 0", "MOVE k 0", "COPY k j DB 2 DB 0":
        assert ask(r, line) == DENIED, line
    assert "access database" in str(ask(r, "EVAL server.call('SELECT',0) 0"))
    assert "administrator" in str(ask(r, "CONFIG SET log.fsync never")), "it counts as a restricted user"
    assert ask(r, "MOVE k 2") == 1
    r.send(r.encode("BLPOP", "list", 0))
    root.call("ACL", "SETUSER", "app", "resetdbs")
    assert str(r.reply()) == DENIED and b"database" in root.call("ACL", "LOG")[0]
    root.call("ACL", "SETUSER", "app", "(db=1 ~k +get)")
    assert ask(r, "GET k") is None and "NOPERM" in str(ask(r, "SET k v"))
    root.call("ACL", "SETUSER", "app", "alldbs")
    assert ask(r, "SELECT 0") == b"OK"


@test
@on_a_new_node
def a_topic_stream_is_in_database_0(node: Node) -> None:
    root, r = connect(node), connect(node)
    ctl(node, "topics", "create", "events", "--redis-stream")
    for db, reply in (0, "0"), (1, "NOPERM"):
        ask(root, f"ACL SETUSER app{db} on >word ~* +@all db={db}")
        r.pipeline([("AUTH", f"app{db}", "word"), ("SELECT", db)])
        assert str(ask(r, "GOMSG PRODUCE events k v")).startswith(reply), db


@test
@on_a_new_node
def shutdown_options(node: Node) -> None:
    connect(node).send(b"SHUTDOWN SAFE FAILOVER\r\n")
    assert node.wait() == 0


@test
def replicas_redirect_capable_clients() -> None:
    with Cluster(3, "--resp.mode=primary", "--resp.sentinel_port=0") as cluster:
        healthy(cluster)
        clients = {member.ports["resp"]: connect(member) for member in cluster.members}
        for r in clients.values():
            r.call("CLIENT", "CAPA", "redirect")

        def all_name_the_primary() -> bool:
            replies = {port: ask(r, "SET k v") for port, r in clients.items()}
            primaries = [f"REDIRECT 127.0.0.1:{port}" for port in replies if replies[port] == b"OK"]
            return [reply for reply in replies.values() if reply != b"OK"] == primaries * 2

        eventually(all_name_the_primary)
        text = b'"%s"' % (b"x" * (2 << 20))  # the primary would offload these reads
        for r in clients.values():
            r.pipeline([("SET", "large", text), ("JSON.SET", "document", "$", text)])
        eventually(lambda: all(ask(r, "EXISTS large document") == 2 for r in clients.values()))
        for r in clients.values():
            assert ask(r, "GET large") == ask(r, "JSON.GET document") == text


if __name__ == "__main__":
    run_tests()
