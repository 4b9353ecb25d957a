"""What clients do to each other, or hear of each other, and what they ask of the node as a whole."""

import time

from compat import Target, Wire, contains, main, same, test, until

SYNTAX = "-ERR syntax error"


def check(w: Wire, *steps) -> None:
    for command, reply in steps:
        same(w.do(*command), reply, " ".join(str(x) for x in command))


def info(w: Wire, section: str) -> dict[str, str]:
    lines = w.do("INFO", section).decode().split("\r\n")
    return dict(line.split(":", 1) for line in lines if ":" in line)


@test
def snapshots_by_name(t: Target) -> None:
    with Wire(t) as w:
        w.do("SET", "k", "v")
        until("no save runs", lambda: info(w, "persistence")["rdb_bgsave_in_progress"] == "0")
        saves = int(info(w, "persistence").get("rdb_saves", "0"))
        same(w.do("SAVE"), "+OK")
        assert abs(w.do("LASTSAVE") - time.time()) < 60
        same(w.do("BGSAVE"), "+Background saving started")
        until("BGSAVE is done", lambda: info(w, "persistence")["rdb_bgsave_in_progress"] == "0")
        got = info(w, "persistence")
        same((got["rdb_last_bgsave_status"], got["rdb_last_save_time"]), ("ok", str(w.do("LASTSAVE"))))
        if "rdb_saves" in got:
            same(int(got["rdb_saves"]) - saves, 2)
        same(w.do("BGREWRITEAOF"), "+Background append only file rewriting started")
        until("the rewrite is done", lambda: info(w, "persistence")["aof_rewrite_in_progress"] == "0")
        same(info(w, "persistence")["aof_last_bgrewrite_status"], "ok")
        check(
            w,
            (("BGSAVE", "x"), SYNTAX),
            (("MULTI",), "+OK"),
            (("SAVE",), "-ERR Command not allowed inside a transaction"),
            (("DISCARD",), "+OK"),
            (("SHUTDOWN", "SAVE", "NOSAVE"), SYNTAX),
            (("SHUTDOWN", "ABORT", "NOW"), SYNTAX),
            (("SHUTDOWN", "x"), SYNTAX),
            (("SHUTDOWN", "ABORT"), "-ERR No shutdown in progress."),
        )


@test
def a_master(t: Target) -> None:
    with Wire(t) as w:
        role, offset, replicas = w.do("ROLE")
        same((role, replicas), (b"master", []))
        assert offset <= int(info(w, "replication")["master_repl_offset"])
        check(
            w,
            (("REPLICAOF", "NO", "ONE"), "+OK"),
            (("SLAVEOF", "no", "one"), "+OK"),
            (("REPLICAOF", "localhost", "x"), "-ERR Invalid master port"),
            (("FAILOVER", "ABORT"), "-ERR No failover in progress."),
            (("FAILOVER",), "-ERR FAILOVER requires connected replicas."),
        )
        assert [m[1] for m in w.do("MODULE", "LIST")] in ([], [b"ReJSON", b"bf", b"search"])  # Redis 7 has none


@test
def use_of_keys_memory_and_time(t: Target) -> None:
    with Wire(t) as w:
        w.do("SET", "used", "v")
        can_leave_alone = w.do("CLIENT", "NO-TOUCH", "ON") == "+OK"  # since Redis 7.2
        until("it is idle", lambda: w.do("OBJECT", "IDLETIME", "used") >= 1)
        w.do("GET", "used")
        assert w.do("OBJECT", "IDLETIME", "used") >= can_leave_alone
        w.do("CLIENT", "NO-TOUCH", "OFF")
        check(w, (("EXISTS", "used"), 1), (("TYPE", "used"), "+string"), (("TTL", "used"), -1))
        assert w.do("OBJECT", "IDLETIME", "used") >= can_leave_alone
        w.do("TOUCH", "used")
        same(w.do("OBJECT", "IDLETIME", "used"), 0)
        contains(w.do("OBJECT", "FREQ", "used"), "-ERR An LFU maxmemory policy is not selected")
        check(
            w, (("OBJECT", "IDLETIME", "none"), None), (("OBJECT", "FREQ", "none"), None), (("MEMORY", "PURGE"), "+OK")
        )
        stats = w.do("MEMORY", "STATS")
        stats = dict(zip(stats[::2], stats[1::2]))
        assert stats[b"keys.count"] >= 1 and stats[b"total.allocated"] > 0 and float(stats[b"peak.percentage"]) > 0
        assert w.do("MEMORY", "DOCTOR") and w.do("LATENCY", "DOCTOR") and w.do("MEMORY", "MALLOC-STATS")
        w.do("CONFIG", "RESETSTAT")
        w.do("GET", "used")
        calls = w.do("LATENCY", "HISTOGRAM", "get", "object")
        assert calls[0] == b"get" and calls[1][:2] == [b"calls", 1] and len(calls) == 2, calls
        try:
            w.do("CONFIG", "SET", "latency-monitor-threshold", 5)
            w.do("LATENCY", "RESET")
            w.do("EVAL", "for i = 1, 3e7 do end", 0)  # TIME stands still in a script
            latest = next(e for e in w.do("LATENCY", "LATEST") if e[0] == b"command")
            assert abs(latest[1] - time.time()) < 60 and latest[2] >= 5 and latest[3] >= latest[2]
            same(w.do("LATENCY", "HISTORY", "command")[-1], latest[1:3])
            contains(w.do("LATENCY", "GRAPH", "command"), b"command - high ")
            assert w.do("LATENCY", "RESET", "command", "none") == 1
            check(
                w,
                (("LATENCY", "HISTORY", "command"), []),
                (("LATENCY", "GRAPH", "command"), "-ERR No samples available for event 'command'"),
            )
        finally:
            w.do("CONFIG", "SET", "latency-monitor-threshold", 0)


@test
def debug_for_suites(t: Target) -> None:
    with Wire(t) as w:
        check(
            w,
            (("FLUSHALL",), "+OK"),
            (("DEBUG", "DIGEST"), "+" + "0" * 40),
            (("DEBUG", "POPULATE", "100", "p"), "+OK"),
            (("DBSIZE",), 100),
            (("GET", "p:42"), b"value:42"),
        )
        w.do("RPUSH", "a", 1, 2, 3)
        w.do("RPUSH", "b", 1, 2, 3)
        w.do("RPUSH", "c", 2, 1, 3)
        a, b, c = w.do("DEBUG", "DIGEST-VALUE", "a", "b", "c")
        assert a == b != c
        before = w.do("DEBUG", "DIGEST")
        same(w.do("DEBUG", "RELOAD"), "+OK")
        check(
            w,
            (("DEBUG", "DIGEST"), before),
            (("DBSIZE",), 103),
            (("DEBUG", "SET-ACTIVE-EXPIRE", "0"), "+OK"),
            (("SET", "e", "v", "PX", "1"), "+OK"),
        )
        until("it is seen no more", lambda: w.do("GET", "e") is None)
        same(w.do("DEBUG", "SET-ACTIVE-EXPIRE", "1"), "+OK")
        contains(w.do("DEBUG", "OBJECT", "a"), " encoding:")
        number = 1234567999999999999999999999999999999
        same(w.do("DEBUG", "PROTOCOL", "bignum"), b"%d" % number)
        contains(w.do("DEBUG", "PROTOCOL", "push"), "RESP2 is not supported")
        same(w.do("DEBUG", "PROTOCOL", "attrib"), b"Some real reply following the attribute")
        w.do("HELLO", 3)
        same(w.do("DEBUG", "PROTOCOL", "bignum"), number)
        same(w.do("DEBUG", "PROTOCOL", "push"), [b"server-cpu-usage", 42])
        same(w.reply(), b"Some real reply following the push reply")
        w.send(w.pack("DEBUG", "PROTOCOL", "attrib"))
        same(w.line(), b"|1")
        same([w.reply(), w.reply()], [b"key-popularity", [b"key:123", 90]])
        same(w.reply(), b"Some real reply following the attribute")


@test
def monitor_shows_what_runs(t: Target) -> None:
    with Wire(t) as watcher, Wire(t) as w:
        same(watcher.do("MONITOR"), "+OK")
        who = "127.0.0.1:%d" % w.sock.getsockname()[1]
        for command in (
            ("SELECT", 3),
            ("SET", 'a\r\n\x01"\\\u00e9', 1),
            ("AUTH", "me", "secret"),
            ("HELLO", 2, "AUTH", "default", "secret"),
            ("MULTI",),
            ("GET", "a"),
            ("EXEC",),
            ("EVAL", "return redis.call('get', KEYS[1])", 1, "k"),
            ("GET",),
            ("NOSUCH",),
            ("CONFIG", "GET", "port"),
            ("PING",),
        ):
            w.do(*command)
        seen = []
        while not seen or not seen[-1].endswith('"PING"'):
            stamp, rest = watcher.reply().split(" ", 1)
            assert abs(float(stamp[1:]) - time.time()) < 60
            if who in rest or " lua]" in rest:
                seen.append(rest.replace(who, "me"))
        same(
            seen,
            [
                '[3 me] "SELECT" "3"',
                '[3 me] "SET" "a\\r\\n\\x01\\"\\\\\\xc3\\xa9" "1"',
                '[3 me] "AUTH" "(redacted)" "(redacted)"',
                '[3 me] "HELLO" "2" "AUTH" "(redacted)" "(redacted)"',
                '[3 me] "MULTI"',
                '[3 me] "GET" "a"',
                '[3 me] "EXEC"',
                '[3 me] "EVAL" "return redis.call(\'get\', KEYS[1])" "1" "k"',
                '[3 lua] "get" "k"',
                '[3 me] "PING"',
            ],
        )
        same(watcher.do("GET", "a"), "-ERR Replica can't interact with the keyspace")
        same(watcher.do("RESET"), "+RESET")
        w.do("PING")
        same(watcher.do("GET", "none"), None)


@test
def a_pause_holds_commands_back(t: Target) -> None:
    with Wire(t) as w, Wire(t) as other, Wire(t) as third:
        w.do("SET", "p", "1")
        check(
            w,
            (("CLIENT", "PAUSE", "x"), "-ERR timeout is not an integer or out of range"),
            (("CLIENT", "PAUSE", "-1"), "-ERR timeout is negative"),
            (("CLIENT", "PAUSE", "1", "x"), "-ERR CLIENT PAUSE mode must be WRITE or ALL"),
            (("CLIENT", "PAUSE", "100000", "WRITE"), "+OK"),
        )
        other.send(other.pack("GET", "p") + other.pack("INCR", "p") + other.pack("GET", "p"))
        same(other.reply(), b"1")
        third.send(third.pack("MULTI") + third.pack("PUBLISH", "a", "b"))
        same(third.reply(), "+OK")
        until("two wait", lambda: info(w, "clients")["blocked_clients"] == "2")
        same(w.do("GET", "p"), b"1")
        same(w.do("CLIENT", "UNPAUSE"), "+OK")
        same((other.reply(), other.reply(), third.reply()), (2, b"2", "+QUEUED"))
        # Behind a pause of everything its own connection waits, too; it ends by itself.
        begun = time.monotonic()
        w.send(w.pack("CLIENT", "PAUSE", "200") + w.pack("PING"))
        same((w.reply(), w.reply()), ("+OK", "+PONG"))
        assert time.monotonic() - begun >= 0.19


@test
def clients_are_found_by_what_they_are(t: Target) -> None:
    with Wire(t) as w, Wire(t) as a, Wire(t) as b:
        first, second = a.do("CLIENT", "ID"), b.do("CLIENT", "ID")
        a.do("SUBSCRIBE", "x")
        b.do("MULTI")
        b.do("PING")

        def listed(*args):
            return [
                dict(x.split("=", 1) for x in line.split(" "))
                for line in w.do("CLIENT", "LIST", *args).decode().splitlines()
            ]

        same(
            [(c["id"], c["flags"], c["multi"]) for c in listed("ID", second, first, 999999999)],
            [(str(second), "x", "1"), (str(first), "P", "-1")],
        )
        same([c["id"] for c in listed("TYPE", "pubsub") if c["id"] in (str(first), str(second))], [str(first)])
        ids = [int(c["id"]) for c in listed()]
        same(ids, sorted(ids))
        check(
            w,
            (("CLIENT", "LIST", "TYPE", "x"), "-ERR Unknown client type 'x'"),
            (("CLIENT", "LIST", "ID", "x"), "-ERR Invalid client ID"),
            (("CLIENT", "LIST", "x"), SYNTAX),
            (("CLIENT", "KILL", "USER", "nobody"), "-ERR No such user 'nobody'"),
            (("CLIENT", "KILL", "ID", "0"), "-ERR client-id should be greater than 0"),
            (("CLIENT", "KILL", "ID", first, "TYPE", "normal"), 0),
            (("CLIENT", "KILL", "ID", first, "TYPE", "pubsub", "USER", "default"), 1),
            (
                (
                    "CLIENT",
                    "KILL",
                    "ADDR",
                    "127.0.0.1:%d" % b.sock.getsockname()[1],
                    "LADDR",
                    "%s:%d" % (t.host, t.port),
                ),
                1,
            ),
        )
        assert a.closed() and b.closed()


LIBRARY = """#!lua name=shelf
local function put(keys, args) return redis.call('SET', keys[1], args[1]) end
redis.register_function('put', put)
redis.register_function{function_name='look', callback=function(keys) return redis.call('GET', keys[1]) end,
    flags={'no-writes'}, description='reads'}"""


@test
def functions(t: Target) -> None:
    with Wire(t) as w, Wire(t) as other:
        w.do("FUNCTION", "FLUSH")
        check(
            w,
            (("FUNCTION", "LOAD", LIBRARY), b"shelf"),
            (("FUNCTION", "LOAD", LIBRARY), "-ERR Library 'shelf' already exists"),
            (("FUNCTION", "LOAD", "REPLACE", LIBRARY), b"shelf"),
            (("FCALL", "put", 1, "f", "x"), "+OK"),
            (("FCALL_RO", "look", 1, "f"), b"x"),
            (("FCALL", "LOOK", 1, "f"), b"x"),
            (("FCALL_RO", "put", 1, "f", "y"), "-ERR Can not execute a script with write flag using *_ro command."),
            (("FCALL", "none", 0), "-ERR Function not found"),
            (("FCALL", "put", "x"), "-ERR Bad number of keys provided"),
            (("FCALL", "put", 2, "f"), "-ERR Number of keys can't be greater than number of args"),
            (("FUNCTION", "LOAD", "x"), "-ERR Missing library metadata"),
            (("FUNCTION", "LOAD", "#!lua name=b\nlocal a"), "-ERR No functions registered"),
            (
                ("FUNCTION", "LOAD", "#!lua name=b\nredis.register_function('put', function() end)"),
                "-ERR Function put already exists",
            ),
            (("FUNCTION", "DELETE", "none"), "-ERR Library not found"),
        )
        same(other.do("FCALL", "look", 1, "f"), b"x")  # perhaps on another thread
        (library,) = other.do("FUNCTION", "LIST", "LIBRARYNAME", "sh*", "WITHCODE")
        same((library[1], library[3], library[7]), (b"shelf", b"LUA", LIBRARY.encode()))
        same(
            sorted(library[5]),
            [
                [b"name", b"look", b"description", b"reads", b"flags", ["+no-writes"]],
                [b"name", b"put", b"description", None, b"flags", []],
            ],
        )
        payload = w.do("FUNCTION", "DUMP")
        check(
            w,
            (("FUNCTION", "RESTORE", payload), "-ERR Library shelf already exists"),
            (("FUNCTION", "RESTORE", payload, "REPLACE"), "+OK"),
            (("FUNCTION", "DELETE", "shelf"), "+OK"),
            (("FCALL", "look", 1, "f"), "-ERR Function not found"),
            (("FUNCTION", "RESTORE", payload), "+OK"),
            (("FUNCTION", "RESTORE", payload[:-1] + b"x"), "-ERR DUMP payload version or checksum are wrong"),
            (("FCALL", "look", 1, "f"), b"x"),
            (
                ("FUNCTION", "STATS"),
                [b"running_script", None, b"engines", [b"LUA", [b"libraries_count", 1, b"functions_count", 2]]],
            ),
            (("FUNCTION", "FLUSH"), "+OK"),
            (("FUNCTION", "LIST"), []),
            (("FUNCTION", "RESTORE", w.do("FUNCTION", "DUMP")), "+OK"),
        )


@test
def databases_change_places(t: Target) -> None:
    with Wire(t) as zero, Wire(t) as one, Wire(t) as watches:
        zero.do("FLUSHALL")
        one.do("SELECT", 1)
        zero.do("SET", "k", "zero")
        one.do("SET", "k", "one")
        watches.do("WATCH", "k")
        check(
            zero,
            (("SWAPDB", "x", 1), "-ERR invalid first DB index"),
            (("SWAPDB", 0, "x"), "-ERR invalid second DB index"),
            (("SWAPDB", 0, 9999), "-ERR DB index is out of range"),
            (("SWAPDB", 0, 0), "+OK"),
            (("SWAPDB", 0, 1), "+OK"),
            (("GET", "k"), b"one"),
            (("SET", "only", "here"), "+OK"),
        )
        same((one.do("GET", "k"), one.do("EXISTS", "only")), (b"zero", 0))
        watches.do("MULTI")
        watches.do("PING")
        same(watches.do("EXEC"), None)
        with Wire(t) as new:
            check(new, (("GET", "k"), b"one"), (("SELECT", 1), "+OK"), (("GET", "k"), b"zero"), (("SELECT", 0), "+OK"))
            check(new, (("MOVE", "only", 1), 1), (("SELECT", 1), "+OK"), (("GET", "only"), b"here"))
            contains(new.do("CLIENT", "INFO"), b" db=1 ")
            contains(new.do("INFO", "keyspace"), b"db0:keys=1,")
            contains(new.do("INFO", "keyspace"), b"db1:keys=2,")
        check(zero, (("SWAPDB", 1, 0), "+OK"), (("GET", "k"), b"zero"), (("DBSIZE",), 2), (("FLUSHALL",), "+OK"))


# ---- CLIENT TRACKING ----
def push(*keys):
    return [b"invalidate", list(keys) if keys else None]


@test
def tracked_keys_in_resp3(t: Target) -> None:
    with Wire(t) as w, Wire(t) as other:
        w.do("HELLO", 3)
        same(w.do("CLIENT", "TRACKINGINFO"), {b"flags": [b"off"], b"redirect": -1, b"prefixes": []})
        w.do("MSET", "a", 1, "b", 2, "c", 3)
        check(
            w,
            (("CLIENT", "GETREDIR"), -1),
            (("CLIENT", "TRACKING", "ON"), "+OK"),
            (("CLIENT", "GETREDIR"), 0),
            (("MGET", "a", "b"), [b"1", b"2"]),
            (("GET", "c"), b"3"),
        )
        other.do("SET", "a", 5)
        same(w.reply(), push(b"a"))
        other.do("SET", "a", 6)  # told once until it is read again
        other.do("EVAL", "redis.call('del', KEYS[1])", 1, "b")
        same(w.reply(), push(b"b"))
        same(w.do("PEXPIRE", "c", 20), 1)
        same(w.reply(), push(b"c"))
        same(w.do("GET", "c"), b"3")
        same(w.reply(), push(b"c"))  # it expires
        w.do("MGET", "a", "b")
        other.do("MULTI")
        other.do("SET", "b", 1)
        same(other.do("EXEC"), ["+OK"])
        same(w.reply(), push(b"b"))
        other.do("FLUSHALL")
        same(w.reply(), push())
        # A flush that has to wait for a partition is also announced for the part that it has done.
        replies = (reply for reply in iter(w.reply, ...) if reply != push())
        w.send(w.pack("GET", "a"))
        same(next(replies), None)
        w.send(w.pack("SET", "a", 1))  # one's own changes come behind the answer
        same((next(replies), next(replies)), ("+OK", push(b"a")))
        check(
            w,
            (("CLIENT", "TRACKING", "ON", "NOLOOP"), "+OK"),
            (("GET", "a"), b"1"),
            (("SET", "a", 2), "+OK"),
            (("PING",), "+PONG"),
        )
        same(w.do("CLIENT", "TRACKING", "OFF"), "+OK")
        w.do("GET", "a")
        other.do("SET", "a", 1)
        same(w.do("PING"), "+PONG")


@test
def tracking_by_choice(t: Target) -> None:
    with Wire(t) as w, Wire(t) as other:
        w.do("HELLO", 3)
        other.do("MSET", "a", 1, "b", 2)
        check(
            w,
            (
                ("CLIENT", "CACHING", "YES"),
                "-ERR CLIENT CACHING can be called only when the client is in tracking mode with "
                "OPTIN or OPTOUT mode enabled",
            ),
            (("CLIENT", "TRACKING", "ON", "OPTIN", "OPTOUT"), "-ERR You can't specify both OPTIN mode and OPTOUT mode"),
            (("CLIENT", "TRACKING", "ON", "OPTIN"), "+OK"),
            (("GET", "a"), b"1"),
            (("CLIENT", "CACHING", "YES"), "+OK"),
            (
                ("CLIENT", "TRACKINGINFO"),
                {b"flags": [b"on", b"optin", b"caching-yes"], b"redirect": 0, b"prefixes": []},
            ),
            (("GET", "b"), b"2"),
            (
                ("CLIENT", "CACHING", "NO"),
                "-ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
            ),
        )
        other.do("MSET", "a", 3, "b", 4)
        same(w.reply(), push(b"b"))
        check(
            w,
            (("CLIENT", "CACHING", "YES"), "+OK"),
            (("MULTI",), "+OK"),
            (("GET", "a"), "+QUEUED"),
            (("GET", "b"), "+QUEUED"),
            (("EXEC",), [b"3", b"4"]),
        )
        other.do("MSET", "a", 5, "b", 6)
        same(sorted(w.reply()[1] for _ in range(2)), [[b"a"], [b"b"]])
        check(
            w,
            (
                ("CLIENT", "TRACKING", "ON", "OPTOUT"),
                "-ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this "
                "client, and then re-enabling it with a different mode.",
            ),
            (("CLIENT", "TRACKING", "OFF"), "+OK"),
            (("CLIENT", "TRACKING", "ON", "OPTOUT"), "+OK"),
            (("CLIENT", "CACHING", "NO"), "+OK"),
            (("GET", "a"), b"5"),
            (("GET", "b"), b"6"),
        )
        other.do("MSET", "a", 7, "b", 8)
        same(w.reply(), push(b"b"))


@test
def tracking_by_prefix(t: Target) -> None:
    with Wire(t) as w, Wire(t) as other:
        w.do("HELLO", 3)
        check(
            w,
            (("CLIENT", "TRACKING", "ON", "PREFIX", "a"), "-ERR PREFIX option requires BCAST mode to be enabled"),
            (
                ("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "user:", "PREFIX", "user:1"),
                "-ERR Prefix 'user:' overlaps with another provided prefix 'user:1'. Prefixes "
                "for a single client must not overlap.",
            ),
            (("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "user:", "PREFIX", "item:", "NOLOOP"), "+OK"),
            (
                ("CLIENT", "TRACKINGINFO"),
                {b"flags": [b"on", b"bcast", b"noloop"], b"redirect": 0, b"prefixes": [b"item:", b"user:"]},
            ),
            (("SET", "user:me", "1"), "+OK"),
            (
                ("CLIENT", "TRACKING", "ON"),
                "-ERR You can't switch BCAST mode on/off before disabling tracking for this "
                "client, and then re-enabling it with a "
                "different mode.",
            ),
        )
        other.do(
            "EVAL", "for i = 3, 1, -1 do redis.call('set', 'user:' .. i, 1) redis.call('set', 'none:' .. i, 1) end", 0
        )
        same(w.reply(), push(b"user:1", b"user:2", b"user:3"))
        other.do("DEL", "item:1", "user:2")
        same(w.reply(), push(b"user:2"))


@test
def tracking_for_another_connection(t: Target) -> None:
    with Wire(t) as w, Wire(t) as other:
        hears = Wire(t)
        to = hears.do("CLIENT", "ID")
        same(hears.do("SUBSCRIBE", "__redis__:invalidate"), [b"subscribe", b"__redis__:invalidate", 1])
        other.do("SET", "a", 1)
        check(
            w,
            (
                ("CLIENT", "TRACKING", "ON", "REDIRECT", 999999999),
                "-ERR The client ID you want redirect to does not exist",
            ),
            (("CLIENT", "TRACKING", "ON", "REDIRECT", to), "+OK"),
            (("CLIENT", "GETREDIR"), to),
            (("GET", "a"), b"1"),
        )
        other.do("SET", "a", 2)
        same(hears.reply(), [b"message", b"__redis__:invalidate", [b"a"]])
        other.do("FLUSHDB")
        same(hears.reply(), [b"message", b"__redis__:invalidate", None])
        w.do("HELLO", 3)
        w.do("GET", "a")
        hears.close()
        until("the other one is gone", lambda: ("id=%d " % to).encode() not in other.do("CLIENT", "LIST"))
        other.do("SET", "a", 3)
        same(w.reply(), [b"tracking-redir-broken", to])
        contains(w.do("CLIENT", "TRACKINGINFO")[b"flags"], b"broken_redirect")


@test
def the_table_of_tracked_keys_is_bounded(t: Target) -> None:
    with Wire(t) as w, Wire(t) as other:
        w.do("HELLO", 3)
        before = w.do("CONFIG", "GET", "tracking-table-max-keys")[b"tracking-table-max-keys"]
        try:
            w.do("CLIENT", "TRACKING", "ON")
            other.do("CONFIG", "SET", "tracking-table-max-keys", 100)
            w.send(b"".join(w.pack("GET", "bound:%d" % i) for i in range(1000)))
            other.do("PING")
            told = 0
            for _ in range(1000 + 900):
                told += w.reply() is not None
            assert told >= 900, told
            until("few are left", lambda: other.do("PING") and int(info(other, "stats")["tracking_total_keys"]) <= 100)
        finally:
            other.do("CONFIG", "SET", "tracking-table-max-keys", before)


if __name__ == "__main__":
    main()
