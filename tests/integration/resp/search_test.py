"""Search on one node: the index follows every change of the keys; access, memory, timeouts and limits."""

import re
import select
import shlex
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from backups import back_up, restored
from node import Node, eventually
from refusals import command_error
from resp_commands import client
from runner import TOP, run_tests, test
from search_documents import assert_has, create, document, fill, found, pairs
from sinks import Sunk


def small_node(*args):
    return Node("--cluster.total_partitions=4", "--log.fsync=never", *args)


def info(r, name):
    return int(re.search(rf"\n{name}:(\d+)", r.call("INFO", "all").decode())[1])


@test
def the_index_follows_every_kind_of_change():
    with small_node() as node:
        r = client(node.start())
        r.pipeline([document(n) for n in range(3000)])
        create(r)
        assert_has(r, range(3000))
        r.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
        r.call("DEL", *(f"d:{n}" for n in range(10, 3000)))
        present = set(range(10))
        for command, toggled in (
            (("RENAME", "d:0", "d:10"), {0, 10}),
            (("RENAME", "d:10", "other"), {10}),
            (("COPY", "other", "d:11"), {11}),
            (("RESTORE", "d:12", 0, r.call("DUMP", "d:1")), {12}),
            (("MOVE", "d:1", 1), {1}),
            (("SET", "d:2", "a string"), {2}),
            (("HSET", "d:3", "n", "not a number"), {3}),
            (("HSET", "d:3", "n", 3), {3}),
            (("HDEL", "d:4", "n"), {4}),
            (("HINCRBY", "d:4", "n", 4), {4}),
            (("EVAL", "redis.call('del', KEYS[1])", 1, "d:5"), {5}),
            (("SUNIONSTORE", "d:6", "missing"), {6}),
        ):
            r.call(*command)
            present ^= toggled
            assert found(r, "@n:[0 99]") == sorted(present), command
        assert pairs(r.call("FT.INFO", "i"))[b"hash_indexing_failures"] == 1
        r.call("PEXPIRE", "d:7", 1)
        eventually(lambda: 7 not in found(r))
        r.call("DEBUG", "SET-ACTIVE-EXPIRE", 1)
        r.call("HPEXPIRE", "d:8", 1, "FIELDS", 1, "n")
        eventually(lambda: found(r, "-@n:[0 99]") == [8])
        r.call("SWAPDB", 0, 1)
        assert found(r) == [1]
        r.call("SWAPDB", 0, 1)
        assert found(r) == sorted(present - {7})
        replies = r.pipeline([("MULTI",), document(50), ("FT.SEARCH", "i", "@n:[50 50]", "NOCONTENT"), ("EXEC",)])
        assert replies[-1] == [5, [1, b"d:50"]]


@test
def definitions_change_and_survive_a_kill_and_a_backup():
    with small_node() as node:
        r = client(node.start())
        create(r)
        assert command_error(r, "FT.CREATE", "i", "SCHEMA", "a", "TAG") == "Index already exists"
        fill(r, range(20))
        r.call("SAVE")
        fill(r, range(20, 30))
        r.call("HSET", "d:5", "later", "yes")
        r.call("FT.ALTER", "i", "SCHEMA", "ADD", "later", "TAG")
        assert "Duplicate field" in command_error(r, "FT.ALTER", "i", "SCHEMA", "ADD", "n", "TAG")
        r.call("FT.ALIASADD", "a", "i")
        assert found(r, "@later:{yes}", index="a") == [5]
        back_up(node, f"{node.root}/backup")
        node.kill()
        with restored(f"{node.root}/backup") as copy:
            for r in client(copy), client(node.start()):
                assert_has(r, range(30))
                assert found(r, "@later:{yes}", index="a") == [5]
        r.call("FT.DROPINDEX", "i")
        create(r)
        assert command_error(r, "FT.INFO", "a") == "a: no such index"
        r.call("SET", "d:string", 1)
        r.call("FT.DROPINDEX", "i", "DD")
        assert r.call("KEYS", "*") == [b"d:string"]


@test
def flushing_database_0_drops_the_indexes():
    with small_node() as node:
        r = client(node.start())
        create(r)
        r.pipeline([("SELECT", 1), ("FLUSHDB",)])
        assert "db != 0" in command_error(r, "FT.CREATE", "j", "SCHEMA", "a", "TAG")
        assert r.pipeline([("FT._LIST",), ("FLUSHALL",), ("FT._LIST",), ("SELECT", 0)]) == [[b"i"], b"OK", [], b"OK"]
        create(r)
        assert r.pipeline([("MULTI",), ("FLUSHDB",), ("EXEC",)])[-1] == [b"OK"]
        eventually(lambda: r.call("FT._LIST") == [])


@test
def a_topic_becomes_searchable_through_a_sink():
    with small_node() as node:
        sink, r = Sunk(node.start()), client(node)
        r.call("FT.CREATE", "i", "ON", "JSON", "SCHEMA", "$.text", "AS", "text", "TEXT")
        as_json = {"redis-op": "json.set"}
        sink.settled(("d:1", '{"text":"red shoes"}', as_json), ("d:2", '{"text":"a shoe"}', as_json))
        assert found(r, "shoe") == [1, 2]
        row = sink.settled(("d:1", None, as_json), ("d:2", "{", as_json), ("s", "text", {}), ("s", "1", as_json))
        assert row["skipped"] == 2 and r.call("GET", "s") == b"text", row
        assert found(r, "shoe") == [2]


@test
def a_user_needs_all_keys_of_the_prefixes():
    with small_node() as node:
        r, user = client(node.start()), client(node)
        create(r)
        fill(r, range(3))
        r.call("FT.ALIASADD", "a", "i")
        cursor = r.call("FT.AGGREGATE", "i", "*", "WITHCURSOR", "COUNT", 1)[1]
        reads = "SEARCH i *", "SEARCH a *", "AGGREGATE i *", "INFO i", "TAGVALS i tag", f"CURSOR READ i {cursor}"
        changes = (
            "DROPINDEX i",
            "DROP a",
            "ALTER i SCHEMA ADD x TAG",
            "ALIASDEL a",
            "ALIASADD b i",
            "ALIASUPDATE a own",
            "CREATE j SCHEMA x TAG",
        )
        r.call("FT.CREATE", "own", "PREFIX", 1, "own:", "SCHEMA", "x", "TAG")
        for rule, may_read in {
            "~d:1*": False,
            "~d:": False,
            "~d:?": False,
            "~*:": False,
            "%W~d:*": False,
            "~d:\\*": False,
            "%R~d:*": True,
            "%R~d*": True,
            "%R~?:*": True,
            "%R~*": True,
        }.items():
            r.call("ACL", "SETUSER", "u", "reset", "on", ">secret", "+@search", "~own:*", rule)
            user.call("AUTH", "u", "secret")
            assert user.call("FT._LIST") == [b"i", b"own"][not may_read :], rule
            for command in changes if may_read else reads + changes:
                assert "NOPERM" in command_error(user, *f"FT.{command}".split()), (rule, command)
            assert "not found" in command_error(user, "FT.CURSOR", "READ", "own", cursor)
            assert not may_read or found(user) == [0, 1, 2]
        r.call("ACL", "SETUSER", "u", "db=1", "+select")
        user.call("SELECT", 1)
        assert "NOPERM" in command_error(user, "FT.SEARCH", "i", "*")


@test
def indexes_count_as_memory_of_the_keys_and_follow_eviction():
    with small_node() as node:
        r = client(node.start())
        r.pipeline([document(n) for n in range(10000)])
        keys_only = info(r, "used_memory")
        create(r)
        assert len(found(r)) == 10000
        indexes = info(r, "search_used_memory_indexes")
        assert info(r, "used_memory") - keys_only >= indexes > keys_only
        r.call("CONFIG", "SET", "maxmemory", (keys_only + indexes) // 2)
        eventually(lambda: "OOM" in str(r.pipeline([("SET", "x", 1), ("DEL", "x")])[0]))
        r.call("CONFIG", "SET", "maxmemory-policy", "allkeys-random")
        eventually(lambda: info(r, "used_memory") <= (keys_only + indexes) // 2)
        r.call("CONFIG", "SET", "maxmemory", 0)
        eventually(lambda: found(r) == sorted(int(key[2:]) for key in r.call("KEYS", "d:*")))
        assert 3500 < len(found(r)) < 6000
        r.call("FT.DROPINDEX", "i")
        eventually(lambda: info(r, "used_memory") < keys_only)


@test
def slow_queries_time_out_and_stall_nobody():
    with small_node("--node.threads=1", "--resp.search_timeout=20ms") as node:
        r, slow = client(node.start()), [client(node) for _ in range(3)]
        create(r)
        r.call("HSET", "d:0", "text", " ".join(f"word{i}" for i in range(50000)))
        query = "FT.SEARCH", "i", "|".join(["%%%wordabcd%%%"] * 20000)
        assert command_error(r, *query) == "Timeout limit was reached"
        assert b"ft.search" in [entry[3][0] for entry in r.call("SLOWLOG", "GET")]
        for c in slow:
            c.send(c.encode(*query, "TIMEOUT", 0))
        for n in range(1, 30):
            r.call(*document(n))
            assert found(r, f"@n:[{n} {n}]", "TIMEOUT", 0) == [n]
        assert select.select([c.sock for c in slow], [], [], 0)[0] == []  # and the node stops while they run


@test
def a_cursor_returns_each_row_once_and_expires():
    with small_node() as node:
        r = client(node.start())
        create(r)
        fill(r, range(25))
        query = shlex.split("FT.AGGREGATE i * LOAD 1 n FILTER @n>1 WITHCURSOR COUNT 10")
        (_, *rows), cursor = r.call(*query)
        r.call("DEL", "d:20")
        while cursor:
            (_, *more), cursor = client(node).call("FT.CURSOR", "READ", "i", cursor, "COUNT", 4)
            assert len(more) <= 4
            rows += more
        assert rows == [[b"n", b"%d" % n] for n in range(2, 25)]
        assert not any(isinstance(reply, Exception) for reply in r.pipeline([query] * 1023))
        cursor = r.call(*query)[1]
        assert "open cursors" in command_error(r, *query)
        r.call("FT.CURSOR", "DEL", "i", cursor)
        cursor = r.call(*query, "MAXIDLE", 1)[1]
        eventually(lambda: isinstance(r.pipeline([query])[0], list))
        assert "not found" in command_error(r, "FT.CURSOR", "READ", "i", cursor)


@test
def what_is_not_implemented_is_refused_by_name():
    with small_node() as node:
        r = client(node.start())
        create(r)
        for command in (
            "CREATE j !TEMPORARY 5 SCHEMA a TEXT",
            "CREATE j SCHEMA a TEXT !PHONETIC dm:en",
            "CREATE j SCHEMA a !GEOSHAPE",
            "CREATE j SCHEMA a VECTOR !SVS-VAMANA 0",
            "SEARCH i a !HIGHLIGHT",
            "SEARCH i a !SUMMARIZE",
            "SEARCH i a LANGUAGE !chinese",
            "AGGREGATE i * GROUPBY 0 REDUCE !COLLECT 0",
            "CONFIG SET !MAXEXPANSIONS 1",
        ):
            name = re.search(r"!(\S+)", command)[1]
            assert f"{name} is not implemented" in command_error(r, *f"FT.{command}".replace("!", "").split())
        assert r.call("FT.SEARCH", "i", "@other:a") == [0]
        r.call("FT.CONFIG", "SET", "DEFAULT_DIALECT", 2)
        assert command_error(r, "FT.SEARCH", "i", "@other:a") == "Unknown field at offset 0 near other"


@test
def the_manual_states_every_limit():
    limits = re.findall(r'X\(\w+, (\d+), "(.*)"\)', Path(TOP, "src/search/limits.def").read_text())
    page = Path(TOP, "docs/redis/search.md").read_text()
    assert limits and [text for value, text in limits if f"| {text} | {int(value):,} |" not in page] == []


run_tests()
