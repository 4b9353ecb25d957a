"""Streams byte by byte: entries, groups of consumers, and clients that wait."""

from compat import Skip, Wire, contains, main, same, test, until

WRONGTYPE = "-WRONGTYPE Operation against a key holding the wrong kind of value"
SYNTAX = "-ERR syntax error"
BAD_ID = "-ERR Invalid stream ID specified as stream command argument"


def all_are(w, table):
    for command, reply in table:
        same(w.do(*command.split()), reply, command)


@test
def entries(t):
    with Wire(t) as w:
        w.do("FLUSHALL")
        w.do("SET", "str", "x")
        all_are(w, ENTRIES)
        info = w.do("XINFO", "STREAM", "s")
        same(dict(zip(info[::2], info[1::2]))[b"max-deleted-entry-id"], b"9-0")


@test
def groups(t):
    with Wire(t) as w:
        w.do("FLUSHALL")
        w.do("XADD", "s", "1-1", "f", "v")
        w.do("XDEL", "s", "1-1")
        all_are(w, GROUPS)


@test
def how_far_a_group_has_read(t):
    with Wire(t) as w:
        if t.real and version(w) < [7, 2, 7]:
            raise Skip("this Redis counts in another way")
        for make, *commands, read, lag in READ:
            w.do("FLUSHALL")
            for i in range(1, 6):
                w.do("XADD", "s", i, "f", "v")
            for command in (make, *commands):
                w.do(*command.split())
            info = w.do("XINFO", "GROUPS", "s")[0]
            same((info[9], info[11]), (read, lag), "%s, %s" % (make, commands))
            same(w.do("XINFO", "STREAM", "s", "FULL")[-1][0][5:8:2], [read, lag])


def version(w):
    return [int(n) for n in w.do("INFO", "server").split(b"redis_version:")[1].split(b"\r")[0].split(b".")]


def waits(t, *command):
    """A client that has said so and is counted as blocked."""
    w = Wire(t)
    before = blocked(w)
    w.send(w.pack(*command))
    with Wire(t) as other:
        until("the client waits", lambda: blocked(other) == before + 1)
    return w


def blocked(w):
    return int(w.do("INFO", "clients").split(b"blocked_clients:")[1].split(b"\r")[0])


@test
def readers_wait(t):
    entry = [b"f", b"v"]
    with Wire(t) as w:
        w.do("FLUSHALL")
        with (
            waits(t, "XREAD", "BLOCK", 0, "STREAMS", "s", "$") as a,
            waits(t, "XREAD", "BLOCK", 0, "STREAMS", "s", "$") as b,
        ):
            for command in ("MULTI", "XADD s 1-1 f v", "DEL s", "EXEC", "XADD s 2-1 f v"):
                w.do(*command.split())
            same([a.reply(), b.reply()], [[[b"s", [[b"2-1", entry]]]]] * 2)
        with waits(t, "XREAD", "BLOCK", 0, "STREAMS", "s", "$") as a:
            w.do("EVAL", "return redis.call('XADD', KEYS[1], '3-1', 'f', 'v')", "1", "s")
            same(a.reply(), [[b"s", [[b"3-1", entry]]]])
        same(w.do("XREAD", "BLOCK", 10, "STREAMS", "s", "$"), None)
        w.do("XGROUP", "CREATE", "s", "g", "$")
        ask = ("XREADGROUP", "GROUP", "g", "c", "BLOCK", 0, "STREAMS", "s", ">")
        with waits(t, *ask) as a, waits(t, *ask) as b:  # one entry is for the first of them alone
            w.do("XADD", "s", "4-1", "f", "v")
            same(a.reply(), [[b"s", [[b"4-1", entry]]]])
            w.do("XADD", "s", "5-1", "f", "v")
            same(b.reply(), [[b"s", [[b"5-1", entry]]]])
        with waits(t, *ask) as a:
            w.do("XGROUP", "DESTROY", "s", "g")
            contains(a.reply(), "-NOGROUP ")
        w.do("XGROUP", "CREATE", "s", "g", "$")
        with waits(t, *ask) as a:
            w.do("DEL", "s")
            contains(a.reply(), "-UNBLOCKED " if version(w) < [7, 2] else "-NOGROUP ")


ENTRIES = (
    ("XADD s 1-1 f v", b"1-1"),
    ("XADD s 1-* f w", b"1-2"),
    ("XADD s 5 f x g y", b"5-0"),
    ("XADD s 5-0 f x", "-ERR The ID specified in XADD is equal or smaller than the target stream top item"),
    ("XADD s 0-0 f x", "-ERR The ID specified in XADD must be greater than 0-0"),
    ("XADD s bad f x", BAD_ID),
    ("XADD s 6 f", "-ERR wrong number of arguments for 'xadd' command"),
    ("XADD s MAXLEN -1 6 f v", "-ERR The MAXLEN argument must be >= 0."),
    (
        "XADD s MAXLEN 3 MINID 1 6 f v",
        "-ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
    ),
    ("XADD s MAXLEN 3 LIMIT 1 6 f v", "-ERR syntax error, LIMIT cannot be used without the special ~ option"),
    ("XADD s LIMIT 1 6 f v", "-ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"),
    ("XADD none NOMKSTREAM 1 f v", None),
    ("XLEN s", 3),
    ("XRANGE s - +", [[b"1-1", [b"f", b"v"]], [b"1-2", [b"f", b"w"]], [b"5-0", [b"f", b"x", b"g", b"y"]]]),
    ("XRANGE s (1-1 5 COUNT 1", [[b"1-2", [b"f", b"w"]]]),
    ("XREVRANGE s + - COUNT 1", [[b"5-0", [b"f", b"x", b"g", b"y"]]]),
    ("XRANGE s - + COUNT 0", None),
    ("XRANGE s (- +", BAD_ID),
    ("XRANGE none - +", []),
    ("XADD s MAXLEN = 3 6-1 f z", b"6-1"),
    ("XDEL s 1-2 9-9", 1),
    ("XLEN s", 2),
    ("XTRIM s MINID 6", 1),
    ("XTRIM s MAXLEN ~ 0 LIMIT 1", 1),
    ("XTRIM s", "-ERR wrong number of arguments for 'xtrim' command"),
    ("XTRIM s BAD 1", SYNTAX),
    ("XSETID s 10-1 ENTRIESADDED 7 MAXDELETEDID 9-0", "+OK"),
    ("XSETID none 1-1", "-ERR no such key"),
    ("XREAD COUNT 1 STREAMS s none 0 0", None),
    ("XREAD STREAMS s $", None),
    ("XREAD STREAMS s", "-ERR wrong number of arguments for 'xread' command"),
    (
        "XREAD STREAMS s >",
        "-ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
    ),
    (
        "XREAD GROUP g c STREAMS s 0",
        "-ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.",
    ),
    ("XREAD BLOCK -1 STREAMS s 0", "-ERR timeout is negative"),
    ("TYPE s", "+stream"),
    ("OBJECT ENCODING s", b"stream"),
    ("SORT s", WRONGTYPE),
    ("XADD str 1 f v", WRONGTYPE),
    (
        "XGROUP CREATE none g $",
        "-ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to "
        "use the MKSTREAM option to create an empty stream automatically.",
    ),
)

FROM_0 = "XGROUP CREATE s g 0"
READ_1, READ_2 = ("XREADGROUP GROUP g c COUNT %d STREAMS s >" % n for n in (1, 2))
# Of five entries: commands, then entries-read and lag.
READ = (
    (FROM_0, None, 5),
    (FROM_0, READ_2, 2, 3),
    (FROM_0, READ_2, "XDEL s 4", 2, None),
    (FROM_0, READ_2, "XDEL s 4", READ_1, None, None),
    (FROM_0, READ_2, "XDEL s 4", READ_2, 5, 0),
    (FROM_0, READ_2, "XDEL s 1 2 3", 2, 2),
    (FROM_0, READ_2, "XTRIM s MAXLEN 2", 2, 2),
    (FROM_0, READ_2, "XTRIM s MAXLEN 2", READ_1, 4, 1),
    (FROM_0, READ_2, "XTRIM s MAXLEN 0", 2, 0),
    (FROM_0 + " ENTRIESREAD 3", READ_1, 1, 4),
    (FROM_0, "XGROUP SETID s g 2", None, None),
    (FROM_0, "XGROUP SETID s g 2 ENTRIESREAD 2", 2, 3),
    (FROM_0, "XGROUP SETID s g 0 ENTRIESREAD 2", 2, 5),
    ("XGROUP CREATE s g 3", READ_1, None, None),
    ("XGROUP CREATE s g 3 ENTRIESREAD 3", READ_1, 4, 1),
    ("XGROUP CREATE s g $", None, 0),
    ("XGROUP CREATE s g 9", None, None),
)

GROUPS = (
    ("XGROUP CREATE s g 0", "+OK"),
    ("XGROUP CREATE s g 0", "-BUSYGROUP Consumer Group name already exists"),
    (
        "XGROUP CREATE s g 0 BAD",
        "-ERR unknown subcommand or wrong number of arguments for 'CREATE'. Try XGROUP HELP.",
    ),
    ("XGROUP CREATE new g $ MKSTREAM", "+OK"),
    ("XLEN new", 0),
    ("XADD s 11-1 n 1", b"11-1"),
    ("XADD s 11-2 n 2", b"11-2"),
    ("XADD s 11-3 n 3", b"11-3"),
    ("XREADGROUP GROUP g alice COUNT 2 STREAMS s >", [[b"s", [[b"11-1", [b"n", b"1"]], [b"11-2", [b"n", b"2"]]]]]),
    ("XREADGROUP GROUP g bob COUNT 1 NOACK STREAMS s >", [[b"s", [[b"11-3", [b"n", b"3"]]]]]),
    ("XREADGROUP GROUP g bob STREAMS s >", None),
    ("XREADGROUP GROUP g alice STREAMS s 0", [[b"s", [[b"11-1", [b"n", b"1"]], [b"11-2", [b"n", b"2"]]]]]),
    (
        "XREADGROUP GROUP g alice STREAMS s $",
        "-ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of "
        "this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would "
        "just return an empty result set.",
    ),
    (
        "XREADGROUP GROUP none alice STREAMS s >",
        "-NOGROUP No such key 's' or consumer group 'none' in XREADGROUP with GROUP option",
    ),
    ("XREADGROUP COUNT 1 NOACK STREAMS s >", "-ERR Missing GROUP option for XREADGROUP"),
    ("XPENDING s g", [2, b"11-1", b"11-2", [[b"alice", b"2"]]]),
    ("XPENDING s none", "-NOGROUP No such key 's' or consumer group 'none'"),
    ("XACK s g 6-1 6-1", 0),
    ("XCLAIM s g bob 0 11-1 JUSTID", [b"11-1"]),
    ("XCLAIM s g bob 0 11-1 BAD", "-ERR Unrecognized XCLAIM option 'BAD'"),
    ("XDEL s 11-1", 1),
    ("XREADGROUP GROUP g bob STREAMS s 0", [[b"s", [[b"11-1", None]]]]),
    ("XAUTOCLAIM s g alice 0 -", [b"0-0", [[b"11-2", [b"n", b"2"]]], [b"11-1"]]),
    ("XGROUP SETID s g 11-1", "+OK"),
    (
        "XINFO GROUPS s",
        [
            [
                b"name",
                b"g",
                b"consumers",
                2,
                b"pending",
                1,
                b"last-delivered-id",
                b"11-1",
                b"entries-read",
                None,
                b"lag",
                2,
            ]
        ],
    ),
    ("XGROUP DELCONSUMER s g alice", 1),
    ("XGROUP DESTROY s g", 1),
    ("XGROUP DESTROY s g", 0),
    ("XGROUP CREATECONSUMER s g c", "-NOGROUP No such consumer group 'g' for key name 's'"),
    ("XINFO CONSUMERS s g", "-NOGROUP No such consumer group 'g' for key name 's'"),
    ("XGROUP NOSUCH", "-ERR unknown subcommand 'NOSUCH'. Try XGROUP HELP."),
    ("XINFO STREAM s BAD", "-ERR unknown subcommand or wrong number of arguments for 'STREAM'. Try XINFO HELP."),
    ("COMMAND GETKEYS XREADGROUP GROUP g c STREAMS a b > >", [b"a", b"b"]),
)


if __name__ == "__main__":
    main()
