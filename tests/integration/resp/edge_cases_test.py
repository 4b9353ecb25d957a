"""What users of Redis and of servers like it have met: mostly clients that wait, beside another feature.

With --long: the idle timeout and many long transactions, too, which take seconds.
"""

import contextlib
import hashlib
import os
import site
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import BUILD, Node, eventually
from resp_commands import client
from runner import run_tests, test
from tls_nodes import Authority, secure_node
from wire import Resp, RespError


@contextlib.contextmanager
def serving() -> Iterator[tuple[Node, Resp]]:
    with Node("--resp.enable_debug_command=yes", "--node.threads=2") as node:
        yield node, client(node.start())


def encoded(c: Resp, commands: str) -> bytes:
    return b"".join(c.encode(*command.split()) for command in commands.split(";"))


def run(c: Resp, commands: str) -> list[Any]:
    """One pipeline; semicolons part its commands."""
    c.send(encoded(c, commands))
    return [c.reply() for _ in commands.split(";")]


def count_blocked(c: Resp) -> int:
    return int(c.call("INFO", "clients").split(b"blocked_clients:")[1].split()[0])


def blocked(node: Node, c: Resp, commands: str) -> Resp:
    before, waiter = count_blocked(c), client(node)
    waiter.send(encoded(waiter, commands))
    eventually(lambda: count_blocked(c) == before + 1, every=0.002)
    return waiter


@test
def a_waiter_is_served_before_the_next_command_of_a_pipeline() -> None:
    with serving() as (node, c):
        waiter = blocked(node, c, "BLPOP list 0")
        assert run(c, "LPUSH list a; LPUSH list b; LTRIM list 0 0") == [1, 1, b"OK"]
        assert waiter.reply() == [b"list", b"a"]
        waiter = blocked(node, c, "BZPOPMIN scores 0")
        assert run(c, "ZADD scores 1 a; ZREM scores a") == [1, 0]
        assert waiter.reply() == [b"scores", b"a", b"1"]
        c.call("XGROUP", "CREATE", "s", "g", "$", "MKSTREAM")
        waiter = blocked(node, c, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
        run(c, "XADD s MAXLEN 1 1-1 f v; XADD s MAXLEN 1 1-2 f v")
        assert waiter.reply() == [[b"s", [[b"1-1", [b"f", b"v"]]]]]


@test
def client_reply_holds_back_answers_that_come_later() -> None:
    with serving() as (node, c):
        waiter = blocked(node, c, "CLIENT REPLY SKIP; BLPOP list 0; ECHO next")
        c.call("RPUSH", "list", "a")
        assert waiter.reply() == b"next"
        for command in (
            "BLPOP list 0.001",
            "XREAD BLOCK 1 STREAMS s $",
            "WAIT 1 1",
            "CLIENT LIST",
            "CLIENT PAUSE 0",
            "SWAPDB 1 2",
            "ACL SETUSER somebody",
        ):
            c.send(encoded(c, f"CLIENT REPLY SKIP; {command}; ECHO next"))
            assert c.reply() == b"next", command
            c.send(encoded(c, f"CLIENT REPLY OFF; {command}; CLIENT REPLY ON; ECHO next"))
            assert [c.reply(), c.reply()] == [b"OK", b"next"], command
        assert c.call("WAIT", 1, 1) == 0


@test
def a_client_that_has_closed_its_side_gets_every_answer() -> None:
    with serving() as (node, c):
        commands = ("CLIENT LIST", "SWAPDB 1 2", "ACL SETUSER somebody", "SAVE")
        for n, command in enumerate(commands, 1):
            piper = client(node)
            piper.send(encoded(piper, f"{command}; INCR done"))
            piper.sock.shutdown(socket.SHUT_WR)
            assert not isinstance(piper.reply(), RespError), command
            assert piper.reply() == n and piper.at_end(), command
        blocked(node, c, "BLPOP list 0").sock.close()
        eventually(lambda: count_blocked(c) == 0)


@test
def a_waiter_that_says_more_and_leaves_takes_nothing() -> None:
    with serving() as (node, c):
        for more in ("PING", "SET k " + "v" * 300000):
            waiter = blocked(node, c, "BLPOP list 0")
            waiter.send(encoded(waiter, more))
            waiter.sock.close()
            eventually(lambda: count_blocked(c) == 0)
            assert run(c, "RPUSH list a; LPOP list") == [1, b"a"]
            waiter = blocked(node, c, "BLPOP list 0")
            waiter.send(encoded(waiter, more + "; ECHO last"))
            c.call("RPUSH", "list", "a")
            assert [waiter.reply() for _ in range(3)][::2] == [[b"list", b"a"], b"last"]


@test
def a_client_that_has_closed_its_side_outlasts_a_command_that_holds_all() -> None:
    with serving() as (node, c), socket.create_server(("127.0.0.1", 0)) as target:
        c.call("SET", "k", "v")
        port = target.getsockname()[1]
        c.send(encoded(c, f"MULTI; MIGRATE 127.0.0.1 {port} k 0 600000; EXEC"))
        with target.accept()[0]:
            target.close()
            before, piper = node.metric("gomsg_commands_parked_total"), client(node)
            piper.send(encoded(piper, "INCR done"))
            piper.sock.shutdown(socket.SHUT_WR)
            eventually(lambda: node.metric("gomsg_commands_parked_total") > before)
            piper.sock.settimeout(0.1)
            assert not piper.at_end()
        piper.sock.settimeout(c.sock.gettimeout())
        assert piper.reply() == 1 and piper.at_end()


@test
def a_paused_client_that_says_more_and_leaves_changes_nothing() -> None:
    with serving() as (node, c):
        for n, more in enumerate(("PING", "SET k " + "v" * 300000), 1):
            c.call("CLIENT", "PAUSE", 600000, "WRITE")
            stays, leaves = blocked(node, c, "INCR done"), blocked(node, c, "INCR done")
            stays.send(encoded(stays, more + "; ECHO last"))
            leaves.send(encoded(leaves, more))
            leaves.sock.close()
            eventually(lambda: count_blocked(c) == 1)
            c.call("CLIENT", "UNPAUSE")
            assert [stays.reply() for _ in range(3)][::2] == [n, b"last"]


@test
def long_commands_that_gather_behind_a_wait_stay_whole() -> None:
    with serving() as (node, c):
        values = [os.urandom(2200000) for _ in range(5)]
        waiter = blocked(node, c, "BLPOP list 0")
        waiter.send(b"".join(waiter.encode("RPUSH", "long", value) for value in values))
        c.call("RPUSH", "list", "a")
        assert [waiter.reply() for _ in range(6)] == [[b"list", b"a"], 1, 2, 3, 4, 5]
        assert c.call("LRANGE", "long", 0, -1) == values


@test
def a_waiter_that_says_more_over_tls_and_leaves_takes_nothing() -> None:
    with Authority() as ca, secure_node(ca) as node:
        c = client(node.start())
        waiter = Resp(node.ports["resp_tls"], tls=ca.context())
        waiter.call("PING")
        waiter.send(encoded(waiter, "BLPOP list 0"))
        eventually(lambda: count_blocked(c) == 1)
        waiter.send(encoded(waiter, "PING"))
        eventually(lambda: b" qbuf=14 " in c.call("CLIENT", "LIST"))
        waiter.sock.close()
        eventually(lambda: count_blocked(c) == 0)
        assert run(c, "RPUSH list a; LPOP list") == [1, b"a"]


@test
def noloop_does_not_hide_what_a_woken_client_changes() -> None:
    with serving() as (node, c):
        waiter = blocked(node, c, "BLMOVE {a}from {a}to LEFT LEFT 0")
        cache = client(node)
        run(cache, "HELLO 3; CLIENT TRACKING ON NOLOOP; LLEN {a}to")
        assert cache.call("RPUSH", "{a}from", "x") == 1
        assert waiter.reply() == b"x"
        assert cache.call("PING") == [b"invalidate", [b"{a}to"]]


@test
def client_caching_is_used_up_by_a_command_that_is_refused() -> None:
    with serving() as (node, c):
        cache = client(node)
        run(cache, "HELLO 3; CLIENT TRACKING ON OPTOUT")
        for refused in ("NOSUCH", "GET"):
            run(cache, f"CLIENT CACHING no; {refused}; GET k")
            c.call("INCR", "k")
            assert cache.call("PING") == [b"invalidate", [b"k"]], refused
            assert cache.reply() == b"PONG"


@test
def a_key_may_be_waited_for_twice_in_one_command() -> None:
    with serving() as (node, c):
        first, second = blocked(node, c, "BLPOP list list 0"), blocked(node, c, "BLPOP list 0")
        c.call("RPUSH", "list", "a", "b", "c")
        assert [first.reply()[1], second.reply()[1], c.call("LLEN", "list")] == [b"a", b"b", 1]
        waiter = blocked(node, c, "XREAD BLOCK 0 STREAMS s s 9-0 0-0")
        c.call("XADD", "s", "1-1", "f", "v")
        assert waiter.reply() == [[b"s", [[b"1-1", [b"f", b"v"]]]]]


@test
def a_hash_whose_fields_have_all_expired_is_not_sent_anywhere() -> None:
    with serving() as (node, c), serving() as (other, there):
        run(c, "DEBUG SET-ACTIVE-EXPIRE 0; SET k v; HSET h f v; HPEXPIRE h 1 FIELDS 1 f")
        eventually(lambda: c.call("HLEN", "h") == 0, every=0.002)
        assert c.call("DUMP", "h") is None
        path = os.path.join(node.root, "keys.rdb")
        for at, verb in ((node, "export"), (other, "import")):
            command = [os.path.join(BUILD, "gomsgctl"), "-d", at.data, verb, "rdb", path]
            subprocess.run(command, check=True, capture_output=True)
        assert run(there, "KEYS *; DEL k") == [[b"k"], 1]
        assert c.call("MIGRATE", "127.0.0.1", other.ports["resp"], "", 0, 60000, "KEYS", "h", "k") == b"OK"
        assert there.call("KEYS", "*") == [b"k"]


@test
def a_watch_sees_a_field_expire_before_the_sweep() -> None:
    def seen_alive(watcher: Resp, field: str) -> bool:
        return bool(
            run(watcher, f"UNWATCH; HSETEX h PX 20 FIELDS 1 {field} v; WATCH h; HEXISTS h {field}")[-1] == 1
        )

    with serving() as (node, c):
        late = client(node)
        run(c, "DEBUG SET-ACTIVE-EXPIRE 0; HSET h stays v")
        for field, watched_again in (("a", False), ("b", True)):
            while not seen_alive(c, field):
                pass
            while c.call("HEXISTS", "h", field):
                pass
            if watched_again:
                assert run(late, "WATCH h; MULTI; PING; EXEC")[-1] == [b"PONG"], "it never saw the field"
            assert run(c, "MULTI; PING; EXEC")[-1] is None


@test
def a_move_into_a_key_of_another_type_leaves_the_element_to_the_next() -> None:
    with serving() as (node, c):
        c.call("SET", "text", "x")
        for _ in range(2):
            mover, popper = blocked(node, c, "BRPOPLPUSH list text 0"), blocked(node, c, "BLPOP list 0")
            c.call("RPUSH", "list", "a")
            assert str(mover.reply()).startswith("WRONGTYPE")
            assert popper.reply() == [b"list", b"a"]


@test
def a_reader_of_a_group_hears_that_its_stream_has_gone() -> None:
    with serving() as (node, c):
        c.call("SADD", "set", 1)
        for command, error in (
            ("RENAME s t", "NOGROUP"),
            ("MOVE s 1", "NOGROUP"),
            ("PEXPIRE s 1", "NOGROUP"),
            ("SUNIONSTORE s none", "NOGROUP"),
            ("SORT set STORE s", "WRONGTYPE"),
            ("FLUSHDB", "NOGROUP"),
        ):
            run(c, "DEL s; XGROUP CREATE s g $ MKSTREAM")
            waiter = blocked(node, c, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
            run(c, command)
            assert str(waiter.reply()).startswith(error), command


@test
def a_paused_pop_cannot_be_unblocked_and_keeps_its_timeout() -> None:
    with serving() as (node, c):
        c.call("CLIENT", "PAUSE", 600000, "WRITE")
        waiter = blocked(node, c, "CLIENT ID; BZPOPMAX scores 0.01")
        assert c.call("CLIENT", "UNBLOCK", waiter.reply()) == 0
        c.call("CLIENT", "UNPAUSE")
        assert waiter.reply() is None


@test
def prefixes_that_overlap_are_refused_wherever_they_stand() -> None:
    with serving() as (_, c):
        refusal, info = run(c, "CLIENT TRACKING ON BCAST PREFIX x PREFIX y PREFIX y; CLIENT TRACKINGINFO")
        assert "overlaps" in str(refusal) and info[1] == [b"off"]


@test
def corners_of_groups_and_fields_outlive_a_kill_and_a_snapshot() -> None:
    def state(c: Resp) -> list[Any]:
        groups, pending, fields = run(c, "XINFO GROUPS s; XPENDING s g - + 9; HPEXPIRETIME h FIELDS 2 a b")
        return [groups, [(entry, owner, deliveries) for entry, owner, _, deliveries in pending], fields]

    with serving() as (node, c):
        run(c, "XGROUP CREATE s g $ MKSTREAM; XGROUP CREATE s quiet $")
        readers = [
            blocked(node, c, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >"),
            blocked(node, c, "XREADGROUP GROUP quiet c NOACK BLOCK 0 STREAMS s >"),
        ]
        c.call("XADD", "s", "1-1", "f", "v")
        assert all(r.reply() == [[b"s", [[b"1-1", [b"f", b"v"]]]]] for r in readers)
        # What is pending has been deleted, and the groups have read more than the stream says it was given.
        run(c, "XCLAIM s g d 0 1-1 RETRYCOUNT 7 JUSTID; XDEL s 1-1; XSETID s 1-1 ENTRIESADDED 0")
        run(c, "HSET h a 1 b 1; HEXPIRE h 100000 FIELDS 2 a b; HINCRBYFLOAT h a 0.5; HINCRBY h b 1")
        before = state(c)
        assert before[1] == [(b"1-1", b"d", 7)] and min(before[2]) > 0
        c = client(node.restart())
        assert state(c) == before
        c.call("SAVE")
        assert state(client(node.restart())) == before


@test("long")
def the_idle_timeout_spares_monitors_and_clients_that_wait() -> None:
    with serving() as (node, c):
        monitor = client(node)
        monitor.call("MONITOR")
        waiter = blocked(node, c, "BLPOP list 0")
        c.call("CLIENT", "PAUSE", 600000, "WRITE")
        writer = blocked(node, c, "RPUSH list a")
        c.call("CONFIG", "SET", "timeout", 1)
        for _ in range(2):
            assert client(node).at_end()
        eventually(lambda: run(client(node), "CONFIG SET timeout 0; CLIENT UNPAUSE"))
        assert writer.reply() == 1 and waiter.reply() == [b"list", b"a"]
        while b"RPUSH" not in monitor.reply():
            pass


@test
def time_stands_still_within_a_transaction() -> None:
    with serving() as (node, c), socket.create_server(("127.0.0.1", 0)) as silent:
        sleep = ("DEBUG", "SLEEP", 0.03)
        # MIGRATE leaves the partitions to the sweep until its timeout.
        migrate = ("MIGRATE", *silent.getsockname(), "k", 0, 300)
        waiter = client(node)
        for between in ([sleep], [sleep, ("CLIENT", "LIST")], [migrate]):
            waiter.send(waiter.encode("BLPOP", "list", 0))
            eventually(lambda: b"blocked_clients:1" in c.call("INFO", "clients"))
            before = [("TIME",), ("SET", "k", "v", "PX", 10)]
            behind = [("RPUSH", "list", "old"), ("PEXPIRE", "list", 10), sleep, ("GET", "k"), ("PTTL", "k"), ("TIME",)]
            done = c.pipeline([("MULTI",), *before, *between, *behind, ("EXEC",)])[-1]
            assert done[-3:] == [b"v", 10, done[0]], (between, done)
            c.call("RPUSH", "list", "new")
            assert waiter.reply() == [b"list", b"new"]
            eventually(lambda: c.call("DBSIZE") == 0)  # the sweep goes on
            assert c.pipeline([("MULTI",), ("TIME",), ("EXEC",)])[-1] != [done[0]]
        script = ("EVAL", "return redis.call('TIME')", 0)
        for first, second in (script, ("TIME",)), (("TIME",), script):
            done = c.pipeline([("MULTI",), first, sleep, second, ("EXEC",)])[-1]
            assert done[0] == done[2] != c.call(*script), done


@test("long")
def a_long_transaction_has_one_time_in_all_partitions() -> None:
    with Node("--cluster.total_partitions=256").start() as node:
        c, keys = client(node), [f"k{i}" for i in range(400)]
        sets = [("SET", "long", "x" * (2 << 20)), *(("SET", key, "v", "PX", 1) for key in keys)]
        for _ in range(150):
            done = c.pipeline([("MULTI",), *sets, *(("GET", key) for key in keys), ("EXEC",)])[-1]
            assert done[len(sets) :] == [b"v"] * len(keys)


@test
def no_string_grows_past_the_longest_that_may_be_sent() -> None:
    """The answers are those of Redis 8.8."""
    most = 1 << 20
    with Node().start() as node:
        c = client(node)
        assert c.call("SETRANGE", "old", 2 * most, "x") == c.call("APPEND", "old", "y") - 1
        c.call("CONFIG", "SET", "proto-max-bulk-len", most)
        assert c.call("SETRANGE", "s", most - 2, "x") == most - 1 and c.call("APPEND", "s", "y") == most
        assert c.call("SETBIT", "s", 8 * most - 1, 1) == 1 and c.call("SETRANGE", "s", 2 * most, "") == most
        for why, *command in (
            ("maximum allowed size", "APPEND", "s", "z"),
            ("maximum allowed size", "SETRANGE", "s", most - 1, "yz"),
            ("maximum allowed size", "EVAL", "return redis.call('append', KEYS[1], 'z')", 1, "s"),
            ("bit offset", "SETBIT", "s", 8 * most, 1),
            ("bit offset", "BITFIELD", "s", "INCRBY", "u8", f"#{most}", 1),
            ("transient memory", "LCS", "s", "none"),
        ):
            said = c.pipeline([command])[0]
            assert isinstance(said, RespError) and why in str(said), (command, said)
        node.kill()
        node.args.append(f"--resp.max_bulk_bytes={most}")
        c = client(node.start())
        assert c.call("STRLEN", "s") == most and c.call("GETRANGE", "old", 2 * most, -1) == b"xy"


@test
def scripts_of_eval_are_evicted_by_use_and_by_size() -> None:
    def sha(text: str) -> str:
        return hashlib.sha1(text.encode()).hexdigest()

    def known(*texts: str) -> Any:
        return c.call("SCRIPT", "EXISTS", *map(sha, texts))

    with Node("--node.memory_limit=1GiB").start() as node:  # 16 MiB for such scripts
        c = client(node)
        loaded, by_text, by_sha, unused = (f"return -{i}" for i in range(1, 5))
        c.call("SCRIPT", "LOAD", loaded)
        c.pipeline([("EVAL", text, 0) for text in (by_text, by_sha, unused)])
        for first in (0, 300):
            c.pipeline([("EVAL", f"return {first + i}", 0) for i in range(300)])
            assert c.pipeline([("EVAL", by_text, 0), ("EVALSHA", sha(by_sha), 0)]) == [-2, -3]
        assert known(loaded, by_text, by_sha, unused) == [1, 1, 1, 0]
        assert "NOSCRIPT" in str(c.pipeline([("EVALSHA", sha(unused), 0)])[0])
        assert c.call("EVAL", unused, 0) == -4 and known(unused) == [1]

        long = [f"return #'{i}{'x' * (4 << 20)}'" for i in range(8)]
        assert {c.call("EVAL", text, 0) for text in long} == {1 + (4 << 20)}
        assert known(loaded, *long) == [1] + [0] * 5 + [1] * 3
        assert c.call("EVALSHA", sha(loaded), 0) == -1
        assert int(c.call("INFO", "memory").partition(b"used_memory_lua:")[2].split()[0]) < 24 << 20


@test
def info_follows_what_clients_do() -> None:
    def told(*names: str) -> list[int]:
        fields = dict(line.split(":", 1) for line in c.call("INFO").decode().splitlines() if ":" in line)
        return [int(fields[name]) for name in names]

    with serving() as (node, c):
        counts = ("pubsub_clients", "pubsub_channels", "pubsubshard_channels", "total_watched_keys")
        hears, watches = client(node), client(node)
        hears.pipeline([("SUBSCRIBE", "a"), ("SSUBSCRIBE", "b"), ("SSUBSCRIBE", "c")])
        watches.call("WATCH", "x", "y", "z")
        assert told(*counts) == [1, 1, 2, 3]
        hears.close()
        watches.close()
        eventually(lambda: told(*counts) == [0, 0, 0, 0])

        library = "#!lua name=l\nredis.register_function('f', function() end)"
        c.call("FUNCTION", "LOAD", library)
        c.pipeline([("EVAL", f"return {i:03}", 0) for i in range(502)])
        assert told("evicted_scripts", "used_memory_scripts_eval") == [2, 5000]
        assert told("used_memory_scripts") == [5000 + len(library)]
        c.pipeline([("CONFIG", "RESETSTAT"), ("SCRIPT", "FLUSH")])
        assert told("evicted_scripts", "used_memory_scripts_eval") == [0, 0]

        c.call("SET", "k", "x" * 100000)
        used, dataset, overhead = told("used_memory", "used_memory_dataset", "used_memory_overhead")
        assert 100000 < dataset < 200000 and dataset + overhead == used
        assert b"used_memory_dataset:%d\r" % dataset in c.call("INFO", "memory")


@test
def a_small_set_of_integers_ascends() -> None:
    numbers = [5, -10, 100, 0, 2**63 - 1, -9, 20, -(2**63), 19, -11]
    wanted = [b"%d" % n for n in sorted(numbers)]
    with serving() as (node, c):
        assert c.call("SADD", "s", *map(str, numbers * 2)) == len(numbers)
        assert run(c, "SMEMBERS s; SSCAN s 0; SINTER s s") == [wanted, [b"0", wanted], wanted]
        assert run(c, "SADD mixed 5 -0 05 1; SREM mixed -0 05; SADD mixed 1 5") == [4, 2, 0]
        assert client(node.restart()).call("SMEMBERS", "s") == wanted


@test
def a_script_reads_protected_tables_raw_and_walks_them() -> None:
    with serving() as (_, c):
        c.call("SET", "k", "v")
        for script in (
            "return rawget(_G, 'redis').call('get', rawget(_G, 'ARGV')[1])",
            "return rawget(redis, 'call')('get', 'k')",
            "local copy = {} for name, f in pairs(redis) do copy[name] = f end return copy.call('get', 'k')",
            "return next(math) and not next({}) and not next(getmetatable(_G)) and (rawget(_G, 'none') or 'v')",
            "local t = setmetatable({}, {__index = {1}, __newindex = type}) return rawget(t, 1) or next(t) or 'v'",
        ):
            assert c.call("EVAL", script, "1", "other", "k") == b"v", script
        for table in "select(2, pairs(redis))", "rawget(_G, '_G')", "rawget(_G, 'math')":
            c.send(c.encode("EVAL", f"local t = {table} t.x = 1", "0"))
            assert "readonly" in str(c.reply())


@test
def a_key_that_is_set_with_a_past_time_ends_once() -> None:
    with serving() as (node, c):
        listener = client(node)
        listener.call("SUBSCRIBE", "__keyspace@0__:k")
        run(c, "CONFIG SET notify-keyspace-events KA; SET k v PXAT 1; GET k; RPUSH k v")
        assert [listener.reply()[2] for _ in range(4)] == [b"set", b"expire", b"expired", b"rpush"]


@test
def numbers_of_scripts_are_those_of_lua_5_1() -> None:
    with serving() as (_, c):
        for expression, wanted in (
            ("tonumber('7.9')", 7),
            ("'id' .. cjson.decode('[12]')[1]", b"id12"),
            ("cjson.encode(cjson.decode('[12345678901234567,[]]'))", b"[1.2345678901235e+16,{}]"),
            ("cmsgpack.pack(2^63)", b"\xca\x5f\0\0\0"),
        ):
            assert c.call("EVAL", "return " + expression, "0") == wanted


@test
def a_pipeline_of_moves_that_wait_loses_no_answer() -> None:
    with serving() as (node, c):
        worker = blocked(node, c, ";".join(["BRPOPLPUSH waiting active 0"] * 3))
        run(c, "LPUSH waiting a b; LPUSH waiting c")
        assert [worker.reply() for _ in range(3)] == [b"a", b"b", b"c"]


@test
def distant_stream_ids_share_a_block_for_approximate_trimming():
    ids = [b"%d-7" % ms for ms in (1, 2**62, 2**62 + 1, 2**62 + 2, 2**63 + 1, 2**64 - 1)]
    with Node() as node:
        node.start()
        c = Resp(node.ports["resp"])
        for entry_id in ids:
            c.call("XADD", "s", "MAXLEN", "~", 1, entry_id, "f", entry_id)
        entries = [[entry_id, [b"f", entry_id]] for entry_id in ids]
        assert c.call("XRANGE", "s", "-", "+") == entries == c.call("XREVRANGE", "s", "+", "-")[::-1]


if __name__ == "__main__":
    run_tests()
