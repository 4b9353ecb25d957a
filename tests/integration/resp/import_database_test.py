"""gomsgctl import redis and import rdb with --database and --source-database."""

import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from migration import Move
from node import Node
from redis_peer import Redis
from runner import run_tests, test
from wire import Resp

SMALL = "--node.threads=1", "--cluster.total_partitions=2"
FAST = "--repl-diskless-sync", "no"
FOLLOWING = "changes are replicated from now on"


def address(redis):
    return f"127.0.0.1:{redis.sock.getpeername()[1]}"


def put(client, db, **values):
    client.pipeline([("SELECT", db), *(("SET", key, value) for key, value in values.items()), ("SELECT", 0)])


def contents(node):
    client, found = Resp(node.ports["resp"]), {}
    for db in range(16):
        client.call("SELECT", db)
        found |= {(db, key.decode()): client.call("GET", key).decode() for key in client.call("KEYS", "*")}
    return found


def imports(redis):
    """The arguments for replication, SCAN and an RDB file."""
    redis.call("SAVE")
    dump = Path(redis.call("CONFIG", "GET", "dir")[1].decode(), "dump.rdb")
    live = "import", "redis", address(redis), "--once"
    return live, (*live, "--scan"), ("import", "rdb", "--replace", dump)


def refused(node, *words, code=1):
    move = Move(node, *words)
    move.end(code)
    return move.said()


@test
def one_database_goes_into_another():
    with Redis(*FAST) as redis, Node(*SMALL).start() as node:
        put(Resp(node.ports["resp"]), 0, k="queue")
        put(redis, 3, k="cache")
        for db, words in enumerate(imports(redis), 4):
            Move(node, *words, "--database", db).end()
            assert "cannot be selected" in refused(node, *words, "--database", 16)
            assert "0 to 255" in refused(node, *words, "--database=-1", code=2)
        assert contents(node) == {(0, "k"): "queue", (4, "k"): "cache", (5, "k"): "cache", (6, "k"): "cache"}


@test
def several_databases_are_refused_unless_one_is_chosen():
    with Redis(*FAST) as redis, Node(*SMALL).start() as node:
        put(redis, 0, k="zero")
        put(redis, 2, k="two")
        ways = imports(redis)
        for words in ways:
            assert "would collide" in refused(node, *words, "--database", 1) and contents(node) == {}
        for db, words in enumerate(ways, 4):
            Move(node, *words, "--database", db, "--source-database", 2).end()
        assert contents(node) == {(db, "k"): "two" for db in (4, 5, 6)}


@test
def changes_stay_in_the_chosen_database():
    with Redis(*FAST) as redis, Node(*SMALL).start() as node:
        put(Resp(node.ports["resp"]), 0, gone="queue", new="queue")
        put(redis, 0, gone="cache")
        expected = {(0, "gone"): "queue", (0, "new"): "queue", (1, "new"): "cache"}
        words = "import", "redis", address(redis), "--database", 1
        with Move(node, *words) as moving:
            moving.wait_for(FOLLOWING)
            redis.pipeline([("DEL", "gone"), ("SET", "new", "cache")])
            total = moving.cut_over()[-1]
        assert total["there"] == total["here"] == 1 and contents(node) == expected, total
        with Move(node, *words) as moving:
            moving.wait_for(FOLLOWING)
            put(redis, 5, new="other")
            moving.end(1)
            assert "would collide" in moving.said() and "resync" not in moving.said()
        with Move(node, *words, "--source-database", 0) as moving:
            moving.wait_for(FOLLOWING)
            redis.call("FLUSHALL")
            moving.end(1)
        assert contents(node) == expected


@test
def users_and_functions_of_other_databases_are_kept():
    library = "#!lua name=shared\nredis.register_function('who', function() return '%s' end)"
    with Redis(*FAST) as redis, Node(*SMALL).start() as node:
        ours = Resp(node.ports["resp"])
        put(redis, 0, k="cache")
        redis.call("ACL", "SETUSER", "app", "on", ">word", "~*", "+@all")
        words = "import", "redis", address(redis), "--once", "--database", 1
        assert "--skip-access" in refused(node, *words) and contents(node) == {}
        ours.call("FUNCTION", "LOAD", library % "queue")
        redis.call("FUNCTION", "LOAD", library % "cache")
        assert "already exists" in refused(node, *words, "--skip-access")
        assert contents(node) == {(1, "k"): "cache"} and ours.call("FCALL", "who", 0) == b"queue"
        assert b"app" not in ours.call("ACL", "USERS")


run_tests()
