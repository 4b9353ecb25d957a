"""A real redis-server follows a node by REPLICAOF, and has what the node has whatever is done there."""

import os
import random
import site
import sys
import threading
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import Node, eventually, free_port
from redis_peer import LIBRARY, Redis, fill, value_of
from refusals import command_error
from runner import TOP, run_tests, test
from wire import Resp, RespError

sys.path.insert(0, str(TOP / "compat-tests/resp"))
import random_commands

ROUNDS = int(os.environ.get("ROUNDS", "60"))
SEED = int(os.environ.get("SEED", "1"))
DATABASES = (0, 1, 2)


def follow(theirs, port):
    theirs.call("REPLICAOF", "127.0.0.1", port)
    eventually(lambda: b"master_link_status:up" in theirs.call("INFO", "replication"))


def all_of(r):
    """What a group has read and lacks is left out: it is an estimate that depends on the Redis version."""
    found = {}
    for db in DATABASES:
        r.call("SELECT", db)
        for key in r.call("KEYS", "*"):
            value = value_of(r, key)
            if isinstance(value, tuple):
                entries, facts, groups, pending = value
                del facts[b"max-deleted-entry-id"]  # trimming with ACKED is XDEL there, which raises it
                value = entries, facts, [(g[1], g[5], g[7]) for g in groups], pending
            found[db, key] = value, r.call("PEXPIRETIME", key)
    r.call("SELECT", 0)
    return found


def is_caught_up(ours, theirs):
    mark = os.urandom(8).hex().encode()
    for server in ours, theirs:  # a comparison may have ended in another database
        server.call("SELECT", 0)
    ours.call("SET", "mark", mark)
    return eventually(lambda: theirs.pipeline([("GET", "mark")]) == [mark], every=0.002)


def differences(ours, theirs):
    is_caught_up(ours, theirs)
    try:
        one, other = all_of(ours), all_of(theirs)
    except (KeyError, RespError) as e:  # a key has expired meanwhile
        return {"error": e}
    return {key: (one.get(key), other.get(key)) for key in {*one, *other} if one.get(key) != other.get(key)}


def random_writes(generator, r):
    """Alone, in transactions and in scripts; some keys and fields have expired, and nobody has met them."""
    commands = []
    for _ in range(60):
        row = r.choice(generator.rows)
        words = generator.command(row)
        if r.random() < 0.1:
            commands.append([b"PEXPIRE", generator.key(), b"1"])
        if r.random() < 0.03:
            commands.append([b"HPEXPIRE", b"h1", b"1", b"FIELDS", b"1", r.choice((b"a", b"b", b"c"))])
        if "CMD_BLOCKING" in row.flags or r.random() < 0.1:  # there it does not wait
            commands += [[b"MULTI"], words, generator.command(r.choice(generator.rows)), [b"EXEC"]]
        elif r.random() < 0.1:
            commands.append([b"EVAL", b"redis.call('incr', 'runs') return redis.call(unpack(ARGV))", b"0", *words])
        else:
            commands.append(words)
    return commands


@test("slow")
def random_writes_are_followed():
    rows = [
        row
        for row in random_commands.read_table((99,))
        if ("CMD_WRITE" in row.flags or row.name in ("pfcount", "get", "select")) and random_commands.is_sent(row.name)
    ]
    with Node("--resp.enable_debug_command=yes") as node, Redis() as theirs:
        node.start()
        ours = Resp(node.ports["resp"])
        ours.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
        ours.pipeline(random_commands.BEGINNING)
        payloads = [ours.call("DUMP", key) for key in ours.call("KEYS", "*")]
        follow(theirs, node.ports["resp"])
        for seed in range(SEED, SEED + ROUNDS):
            commands = random_writes(random_commands.Generator(seed, rows, payloads, []), random.Random(seed))
            ours.pipeline([[b"FLUSHALL"], *random_commands.BEGINNING])
            for at in range(0, len(commands), 20):
                ours.pipeline(commands[at : at + 20])
                time.sleep(0.002)  # so that those of a millisecond have expired
            ours.call("DEBUG", "SET-ACTIVE-EXPIRE", 1)
            try:
                # Fields go with the sweep.
                eventually(lambda: not differences(ours, theirs))
            except AssertionError as e:
                raise AssertionError((seed, differences(ours, theirs), commands)) from e
            ours.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
        assert "follower closed" not in node.log()
        assert b"unexpected_error_replies:0" in theirs.call("INFO", "stats")


def keep_writing(port, number, stop):
    """What is done twice, or not at all, stays wrong."""
    c, r = Resp(port), random.Random(number)
    while not stop.is_set():
        n = r.randrange(300)
        c.pipeline(
            [
                ("SELECT", r.choice(DATABASES)),
                ("INCR", f"count:{n}"),
                ("RPUSH", f"list:{n % 20}", n),
                ("LMOVE", f"list:{r.randrange(20)}", f"list:{r.randrange(20)}", "LEFT", "RIGHT"),
                ("BLPOP", f"list:{r.randrange(20)}", 0.001),
                ("RENAME", f"key:{r.randrange(3000)}", f"key:{r.randrange(3000)}"),
                ("APPEND", f"text:{n}", "x"),
            ]
        )


@test("slow")
def a_follower_that_comes_amid_writes_misses_and_repeats_none():
    with Node("--resp.enable_debug_command=yes") as node, Redis() as theirs:
        node.start()
        port = node.ports["resp"]
        ours = Resp(port)
        fill(ours)
        ours.call("DEBUG", "POPULATE", 3000)
        ours.call("SELECT", 5)
        ours.call("DEBUG", "POPULATE", 30000)  # so that the file takes a while
        stop = threading.Event()
        writers = [threading.Thread(target=keep_writing, args=(port, i, stop)) for i in range(3)]
        for t in writers:
            t.start()
        try:
            follow(theirs, port)
        finally:
            stop.set()
            for t in writers:
                t.join()
        assert differences(ours, theirs) == {}
        theirs.call("SELECT", 5)
        assert theirs.call("DBSIZE") == 30000


@test
def functions_messages_and_swaps_reach_a_follower():
    with Node() as node, Redis() as theirs:
        node.start()
        ours = Resp(node.ports["resp"])
        follow(theirs, node.ports["resp"])
        port = int(theirs.call("CONFIG", "GET", "port")[1])
        assert b"connected_slaves:1\r\nslave0:ip=127.0.0.1,port=%d,state=online" % port in ours.call("INFO")
        listener = Resp(port)
        listener.call("SUBSCRIBE", "news")
        ours.call("PUBLISH", "news", "hello")
        assert listener.reply() == [b"message", b"news", b"hello"]
        ours.call("SET", "large", "x" * (3 << 20))  # beside the worker
        ours.call("RPUSH", "long", "x" * (3 << 20))
        ours.call("SWAPDB", 0, 2)
        ours.call("SET", "behind", 1)
        assert differences(ours, theirs) == {}
        ours.pipeline([("XGROUP", "CREATE", "read", "g", 0, "MKSTREAM"), *[("XADD", "read", "*", "f", 1)] * 3])
        ours.call("XREADGROUP", "GROUP", "g", "c", "COUNT", 2, "STREAMS", "read", ">")
        ours.call("FUNCTION", "LOAD", LIBRARY)
        eventually(lambda: theirs.call("FUNCTION", "LIST"))
        assert theirs.call("XINFO", "GROUPS", "read")[0][8:10] == [b"entries-read", 2]
        assert ours.call("CLIENT", "KILL", "TYPE", "replica") == 1
        ours.call("INCR", "behind")
        eventually(lambda: theirs.pipeline([("GET", "behind")]) == [b"2"])  # it has begun again


@test
def a_node_of_a_cluster_is_followed():
    bus = f"127.0.0.1:{free_port()}"
    with Node(f"--cluster.listen={bus}", f"--cluster.seeds={bus}") as node, Redis() as theirs:
        node.start()
        ours = Resp(node.ports["resp"])
        eventually(lambda: b"cluster_state:ok" in ours.call("CLUSTER", "INFO"))
        fill(ours)
        follow(theirs, node.ports["resp"])
        ours.call("RPOP", "nodes", 3)
        is_caught_up(ours, theirs)
        assert all(value_of(ours, key) == value_of(theirs, key) for key in (b"nodes", b"table", b"scores"))
        ours.call("FLUSHALL")
        is_caught_up(ours, theirs)
        assert theirs.call("KEYS", "*") == [b"mark"] and "follower closed" not in node.log()


def sync(port):
    c = Resp(port)
    c.send(b"SYNC\r\n")
    c.read(int(c.line()[1:]))
    return c


@test
def a_follower_is_told_as_redis_tells():
    with Node() as node:
        node.start()
        ours, waiter = Resp(node.ports["resp"]), Resp(node.ports["resp"])
        follower = sync(node.ports["resp"])
        waiter.send(waiter.encode("BLMPOP", 0, 1, "l", "LEFT", "COUNT", 5))
        eventually(lambda: b"blocked_clients:1" in ours.call("INFO", "clients"))
        ours.pipeline([("MULTI",), ("RPUSH", "l", "a", "b"), ("GET", "k"), ("DEL", "none"), ("INCR", "n"), ("EXEC",)])
        ours.pipeline([("SET", "k", "v"), ("GETEX", "k", "PXAT", 1 << 50), ("INCRBYFLOAT", "n", "0.5")])
        ours.pipeline([("HSET", "h", "f", 1), ("HEXPIRE", "h", 9999, "FIELDS", 1, "f"), ("HINCRBY", "h", "f", 1)])
        told = [
            "MULTI", "SELECT 0", "RPUSH l a b", "INCR n", "EXEC", "LPOP l 2",
            "SET k v", f"PEXPIREAT k {1 << 50}", "SET n 1.5 KEEPTTL", "HSET h f 1", "HSET h f 2",
        ]  # fmt: skip
        assert [b" ".join(follower.reply()).decode() for _ in told] == told
        ours.call("CONFIG", "SET", "repl-ping-replica-period", 1)
        assert follower.reply() == [b"PING"]
        ours.call("HELLO", 3)
        ours.call("CLIENT", "TRACKING", "ON")
        assert "connection of its own" in command_error(ours, "SYNC")


@test
def a_follower_that_does_not_read_is_closed():
    with Node("--resp.output_max_bytes=1MiB") as node:
        node.start()
        ours = Resp(node.ports["resp"])
        follower = sync(node.ports["resp"])

        def is_gone():
            assert not any(isinstance(a, RespError) for a in ours.pipeline([("SET", "k", "x" * 50000)] * 20))
            return b"connected_slaves:0" in ours.call("INFO", "replication")

        eventually(is_gone, retry=AssertionError)
        follower.close()


@test("slow")
def the_file_of_a_follower_is_not_held_against_it():
    """Amid writes, commands are there for it before the first byte of the file has left."""
    with Node("--resp.output_max_bytes=1MiB", "--node.threads=2") as node:
        node.start()
        port = node.ports["resp"]
        Resp(port).pipeline([("SET", f"k{i}", os.urandom(20000)) for i in range(400)])
        stop = threading.Event()

        def count():
            c = Resp(port)
            while not stop.is_set():
                c.pipeline([("INCR", "n")] * 16)

        writers = [threading.Thread(target=count) for _ in range(2)]
        for t in writers:
            t.start()
        try:
            for _ in range(10):
                follower = sync(port)
                follower.reply()
                follower.close()
        finally:
            stop.set()
            for t in writers:
                t.join()


if __name__ == "__main__":
    run_tests()
