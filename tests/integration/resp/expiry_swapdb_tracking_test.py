"""Corners of the keyspace that clients of Redis can see: who removes expired keys, SWAPDB, tracking, freeing."""

import site
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import Node, eventually
from runner import run_tests, test
from wire import Resp


def started(node):
    node.start()
    c = Resp(node.ports["resp"])
    c.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    return c


def debuggable(*args):
    return Node("--resp.enable_debug_command=yes", *args)


def info(c, name):
    lines = c.call("INFO").decode().split("\r\n")
    return next(int(line.split(":")[1]) for line in lines if line.startswith(name + ":"))


def expired(c, *keys):
    for key in keys:
        c.call("SET", key, "v", "PX", 1)
    time.sleep(0.005)


@test
def a_reader_removes_the_expired_keys_that_it_meets():
    with debuggable() as node:
        c = started(node)
        for reading in (("GET", "a"), ("MGET", "a", "b"), ("SCAN", 0), ("RANDOMKEY",), ("EXISTS", "a")):
            expired(c, "a")
            assert c.call("DBSIZE") == 1
            c.call(*reading)
            assert c.call("DBSIZE") == 0, reading
        expired(c, "a")
        c.call("SET", "a", "new")
        assert info(c, "expired_keys") == 6
        expired(c, "a")
        c.call("CLIENT", "PAUSE", 60000, "WRITE")
        assert c.call("GET", "a") is None and c.call("DBSIZE") == 1
        c.call("CLIENT", "UNPAUSE")
        assert c.call("GET", "a") is None
        node.kill()
        assert started(node).call("DBSIZE") == 0


@test
def the_latest_time_is_told_in_seconds():
    with Node() as node:
        c = Resp(node.start().ports["resp"])
        c.call("SET", "k", "v", "PXAT", (1 << 63) - 1)
        assert c.call("EXPIRETIME", "k") == 9223372036854776


@test
def a_stream_is_restored_over_a_key_that_has_expired():
    with debuggable() as node:
        c = started(node)
        c.call("XADD", "stream", "1-1", "f", "v")
        expired(c, "k")
        c.call("RESTORE", "k", 0, c.call("DUMP", "stream"))
        assert c.call("XLEN", "k") == 1


def blocked(node, c, db, *command):
    before, waiter = info(c, "blocked_clients"), Resp(node.ports["resp"])
    waiter.call("SELECT", db)
    waiter.send(waiter.encode(*command))
    eventually(lambda: info(c, "blocked_clients") == before + 1)
    return waiter


@test
def clients_wait_on_behind_swapdb():
    with debuggable() as node:
        c = started(node)
        c.call("RPUSH", "there", "x")
        served = blocked(node, c, 1, "BLPOP", "one", "other", "there", 0)
        later = blocked(node, c, 1, "BLMOVE", "from", "to", "LEFT", "LEFT", 0)
        gone = blocked(node, c, 0, "BLPOP", "", 0)
        c.call("SWAPDB", 0, 1)
        assert served.reply() == [b"there", b"x"]
        gone.close()
        eventually(lambda: info(c, "total_blocking_keys") == 1)
        c.call("RPUSH", "from", "not for it")
        c.call("SELECT", 1)
        c.call("RPUSH", "from", "y")
        assert later.reply() == b"y" and c.call("LRANGE", "to", 0, -1) == [b"y"]


@test
def a_client_that_was_served_is_not_counted_as_blocked():
    with debuggable("--node.threads=2") as node:
        c = started(node)
        for _ in range(6):
            waiter = blocked(node, c, 0, "BLPOP", "l", 0)
            assert b"blocked_clients:0" in c.pipeline([("RPUSH", "l", "x"), ("INFO", "clients")])[1]
            assert waiter.reply() == [b"l", b"x"]


@test
def swapdb_changes_a_watched_key_only_where_there_is_one():
    def outcome(before, behind=()):
        other.pipeline([("FLUSHALL",), *before])
        time.sleep(0.005)
        c.pipeline([("SELECT", 0), ("WATCH", "k"), ("SELECT", 5)])
        other.pipeline([("SWAPDB", 0, 1), *behind])
        return c.pipeline([("MULTI",), ("PING",), ("EXEC",)])[2]

    def put(db, *options):
        return [("SELECT", db), ("SET", "k", "v", *options)]

    with debuggable() as node:
        c, other = started(node), Resp(node.ports["resp"])
        assert outcome(put(0)) is None and outcome(put(1)) is None
        assert outcome([], put(0)) is None
        assert outcome([], put(1)) == [b"PONG"]
        assert outcome(put(0, "PX", 1) + put(1, "PX", 1)) == [b"PONG"]


@test
def a_change_that_was_answered_is_told_before_the_next_reply():
    with debuggable("--node.threads=1") as node:
        c, other = started(node), Resp(node.ports["resp"])
        c.call("HELLO", 3)
        c.call("CLIENT", "TRACKING", "ON")
        for _ in range(200):
            c.call("GET", "k")
            other.call("INCR", "k")
            assert c.call("PING") == [b"invalidate", [b"k"]] and c.reply() == b"PONG"
        c.call("GET", "k")
        c.call("QUIT")
        assert info(other, "tracking_clients") == 0
        other.call("FLUSHALL")
        assert info(other, "tracking_total_keys") == 0


@test
def a_client_with_noloop_hears_of_the_expired_key_that_it_meets():
    with debuggable() as node:
        c = started(node)
        c.call("HELLO", 3)
        c.call("CLIENT", "TRACKING", "ON", "BCAST", "NOLOOP")
        expired(c, "k")
        assert c.call("GET", "k") is None and c.reply() == [b"invalidate", [b"k"]]


@test
def the_table_of_tracked_keys_keeps_to_its_bound():
    with debuggable() as node:
        c, other = started(node), Resp(node.ports["resp"])
        c.call("CLIENT", "TRACKING", "ON")
        for i in range(20):
            other.call("CONFIG", "SET", "tracking-table-max-keys", 0)
            c.call("MGET", *(f"{i}:{k}" for k in range(250)))
            other.call("CONFIG", "SET", "tracking-table-max-keys", 1)
            assert info(other, "tracking_total_keys") == 1


@test
def what_is_freed_in_the_background_is_counted():
    with debuggable() as node:
        c = started(node)
        c.pipeline([("SADD", "large", *range(1000)), ("SADD", "small", 1), ("UNLINK", "large", "small")])
        eventually(lambda: (info(c, "lazyfree_pending_objects"), info(c, "lazyfreed_objects")) == (0, 1))
        c.call("CONFIG", "RESETSTAT")
        assert info(c, "lazyfreed_objects") == 0


@test
def objects_are_described_as_redis_does():
    with debuggable() as node:
        c = started(node)
        c.call("SET", "k", "v")
        for idle in (1, 7, 1000, 99999):
            c.call("RESTORE", "k", 0, c.call("DUMP", "k"), "REPLACE", "IDLETIME", idle)
            assert c.call("OBJECT", "IDLETIME", "k") >= idle
        changes = info(c, "rdb_changes_since_last_save")
        c.pipeline([("BITFIELD", "bits", "INCRBY", "i5", 0, 1), ("BITFIELD", "bits", "SET", "i5", 90, 0)])
        assert info(c, "rdb_changes_since_last_save") == changes + 2 and c.call("STRLEN", "bits") == 12
        c.call("CONFIG", "SET", "list-max-listpack-size", 4)
        c.call("RPUSH", "l", *range(5))
        told = [c.pipeline([("RPOP", "l"), ("OBJECT", "ENCODING", "l")])[1] for _ in range(3)]
        assert told == [b"quicklist", b"quicklist", b"listpack"]


@test
def a_line_without_an_end_does_not_keep_its_connection():
    def is_reset():
        try:
            c.send(b"x" * 20000)
        except OSError:
            return True
        return False

    with debuggable() as node:
        c = started(node)
        eventually(is_reset, every=0.001)


@test
def a_seed_gives_a_script_the_numbers_of_redis():
    draw = "math.randomseed(ARGV[1]) return {math.random(1000000), tostring(math.random()), math.random(-5, 500000)}"
    with Node() as node:
        c = Resp(node.start().ports["resp"])
        for seed, first in ((-7, 75212), (1700000000123, 779959)):
            assert c.call("EVAL", draw, 0, seed)[0] == first
        assert c.call("EVAL", draw, 0, 10)[2] == 240411
        for wrong, words in (("0", "#1 to 'random'"), ("3, 2", "#2 to 'random'"), ("1, 2, 3", "wrong number")):
            assert words in str(c.pipeline([("EVAL", "return math.random(%s)" % wrong, 0)])[0])


@test
def info_tells_the_memory_of_scripts():
    with Node() as node:
        c = Resp(node.start().ports["resp"])
        assert (info(c, "used_memory_lua"), info(c, "hz")) == (0, 10)
        c.call("EVAL", "return #ARGV[1]", 0, "x" * 1000000)
        assert 1000000 < info(c, "used_memory_lua") < 3000000
        c.call("SCRIPT", "FLUSH")
        c.call("EVAL", "return 1", 0)
        assert 0 < info(c, "used_memory_lua") < 500000


@test
def an_eviction_is_announced_before_the_reply_that_follows_its_write():
    with Node("--kv.maxmemory_policy=volatile-ttl").start() as node:
        c = Resp(node.ports["resp"])
        c.call("CONFIG", "SET", "maxmemory", info(c, "used_memory") + 100_000)
        c.call("HELLO", 3)
        c.call("CLIENT", "TRACKING", "ON")
        for _ in range(20):
            c.call("SETEX", "volatile", 10000, "x")
            assert c.call("GET", "volatile") == b"x"
            assert c.call("SETBIT", "large", 1_600_000, 0) == 0
            assert c.call("PING") == [b"invalidate", [b"volatile"]]
            assert c.reply() == b"PONG"
            c.call("DEL", "large")


@test
def entries_read_is_capped_as_in_redis_8():
    with Node().start() as node:
        c = Resp(node.ports["resp"])
        c.call("XADD", "jobs", "1-0", "a", "b")
        for subcommand in "CREATE", "SETID":
            c.call("XGROUP", subcommand, "jobs", "workers", "$", "ENTRIESREAD", 100)
            assert c.call("XINFO", "GROUPS", "jobs")[0][-4:] == [b"entries-read", 1, b"lag", 0]


@test("slow")
def keys_and_sync_read_one_database_while_it_is_swapped():
    count = 40_000
    with debuggable() as node, ThreadPoolExecutor(1) as pool:
        c, swapper = started(node), Resp(node.ports["resp"])
        for db in 0, 1:
            c.pipeline([("SELECT", db), ("MSET", *(word for i in range(count) for word in (f"db{db}:{i}", 1)))])

        def read():
            for _ in range(10):
                assert len({key[:3] for key in c.call("KEYS", "*00")}) == 1
            with socket.create_connection(("127.0.0.1", node.ports["resp"]), 60) as s, s.makefile("rb") as replies:
                s.sendall(b"REPLCONF rdb-only 1\r\nSYNC\r\n")
                return replies.read(int(next(line for line in replies if line[:1] in b"$-")[1:]))

        rdb = pool.submit(read)
        while not rdb.done():
            swapper.call("SWAPDB", 0, 1)
        assert rdb.result().count(b"db0:") == rdb.result().count(b"db1:") == count


if __name__ == "__main__":
    run_tests()
