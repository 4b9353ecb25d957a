"""Commands and options that came after Redis 7.2, byte by byte: of Redis 8, and of Valkey where Redis has none.

`compat-tests/run --real --only resp --resp HOST:PORT` asks a server of that age; an older one skips what it has not.
"""

from compat import Skip, Wire, main, same, test
from streams import waits

WRONGTYPE = b"-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"
SYNTAX = b"-ERR syntax error\r\n"
NOT_INT = b"-ERR value is not an integer or out of range\r\n"
OK, NULL, NO, YES = b"+OK\r\n", b"$-1\r\n", b":0\r\n", b":1\r\n"


def bulk(text):
    return b"$%d\r\n%s\r\n" % (len(text), text.encode())


def array(*parts):
    return b"*%d\r\n" % len(parts) + b"".join(parts)


def holds(t, example, rows):
    """Each command, words in a string or a tuple of them, is answered by these bytes. `example`: one that a server
    which is too old does not know."""
    with Wire(t) as w:
        w.do("FLUSHALL")
        got = w.exact(example.split())
        if t.real and (got == SYNTAX or got.startswith(b"-ERR unknown command")):
            raise Skip("the server does not have it")
        w.do("FLUSHALL")
        for command, reply in rows:
            words = command.split() if isinstance(command, str) else command
            same(w.exact(words), reply, str(command))


@test
def set_if_equal(t):
    holds(
        t,
        "SET k v IFEQ x",
        (
            ("SET k v IFEQ a", NULL),
            ("EXISTS k", NO),
            ("SET k w", OK),
            ("SET k x IFEQ a", NULL),
            ("SET k x IFEQ w", OK),
            ("SET k y ifeq a GET", bulk("x")),
            ("SET k y GET IFEQ x", bulk("x")),
            ("GET k", bulk("y")),
            ("SET none y IFEQ x GET", NULL),
            ("SET k y IFEQ y EX 100", OK),
            ("SET k y IFEQ y KEEPTTL", OK),
            ("TTL k", b":100\r\n"),
            ("SET k y IFEQ no", NULL),
            ("TTL k", b":100\r\n"),
            ("SET k y IFEQ y", OK),
            ("TTL k", b":-1\r\n"),
            ("SET k y IFEQ no PX 0", b"-ERR invalid expire time in 'set' command\r\n"),
            ("SET k y IFEQ y PX abc", NOT_INT),
            ("SET k y IFEQ", SYNTAX),
            ("SET k y NX IFEQ y", SYNTAX),
            ("SET k y XX IFEQ y", SYNTAX),
            ("SET k y IFEQ IFEQ", NULL),
            ("SET k y IFEQ y EXAT 1", OK),
            ("EXISTS k", NO),
            ("SET n 12", OK),
            ("SET n 13 IFEQ 012", NULL),
            ("SET n 13 IFEQ 12", OK),
            (("SET", "n", "", "IFEQ", "13"), OK),
            (("SET", "n", "1", "IFEQ", ""), OK),
            ("RPUSH l 1", YES),
            ("SET l v IFEQ 1", WRONGTYPE),
            ("SET l v IFEQ 1 GET", WRONGTYPE),
            ("MULTI", OK),
            ("SET n 2 IFEQ 1", b"+QUEUED\r\n"),
            ("SET n 3 IFEQ 1", b"+QUEUED\r\n"),
            ("EXEC", array(OK, NULL)),
            (("EVAL", "return redis.call('SET', KEYS[1], 3, 'IFEQ', 2)", "1", "n"), OK),
            ("GET n", bulk("3")),
        ),
    )


@test
def set_if_not_equal(t):
    holds(
        t,
        "SET k v IFNE x",
        (
            ("SET k v IFNE a", OK),
            ("SET k w IFNE v", NULL),
            ("SET k w IFNE v GET", bulk("v")),
            ("SET k w IFNE a GET", bulk("v")),
            ("GET k", bulk("w")),
            ("SET k w IFEQ x IFNE x", SYNTAX),
            ("SET k w IFNE", SYNTAX),
            ("RPUSH l 1", YES),
            ("SET l v IFNE 1", WRONGTYPE),
            ("COMMAND GETKEYSANDFLAGS SET k v IFEQ x", array(array(bulk("k"), array(b"+RW\r\n", b"+update\r\n")))),
            (
                "COMMAND GETKEYSANDFLAGS SET k v IFNE x GET",
                array(array(bulk("k"), array(b"+RW\r\n", b"+access\r\n", b"+update\r\n"))),
            ),
        ),
    )


@test
def delete_if_equal(t):
    holds(
        t,
        "DELIFEQ k v",
        (
            ("SET k v", OK),
            ("DELIFEQ k w", NO),
            ("DELIFEQ k v", YES),
            ("DELIFEQ k v", NO),
            ("SET n 100", OK),
            ("DELIFEQ n 0100", NO),
            ("DELIFEQ n", b"-ERR wrong number of arguments for 'delifeq' command\r\n"),
            ("RPUSH l 1", YES),
            ("DELIFEQ l 1", WRONGTYPE),
            ("MULTI", OK),
            ("DELIFEQ n 1", b"+QUEUED\r\n"),
            ("DELIFEQ n 100", b"+QUEUED\r\n"),
            ("EXEC", array(NO, YES)),
            ("SET n 1", OK),
            (("EVAL", "return redis.call('DELIFEQ', KEYS[1], ARGV[1])", "1", "n", "1"), YES),
            ("COMMAND GETKEYSANDFLAGS DELIFEQ k v", array(array(bulk("k"), array(b"+RM\r\n", b"+delete\r\n")))),
        ),
    )


@test
def delete_on_a_condition(t):
    not_a_string = b"-ERR Key should be of string type if conditions are specified\r\n"
    holds(
        t,
        "DELEX k",
        (
            ("SET k v", OK),
            ("DELEX k IFEQ w", NO),
            ("DELEX k IFNE v", NO),
            ("DELEX k ifne w", YES),
            ("DELEX k IFNE w", NO),
            ("SET k v", OK),
            ("DELEX k IFEQ v", YES),
            ("DELEX k", NO),
            ("DELEX k WHEN v", NO),
            ("DELEX k IFEQ", b"-ERR wrong number of arguments for 'delex' command\r\n"),
            ("DELEX k IFEQ v w", b"-ERR wrong number of arguments for 'delex' command\r\n"),
            ("RPUSH l 1", YES),
            ("DELEX l IFEQ 1", not_a_string),
            ("DELEX l WHEN 1", not_a_string),
            ("DELEX l", YES),
            ("SET k v", OK),
            ("MULTI", OK),
            ("DELEX k IFNE v", b"+QUEUED\r\n"),
            ("DELEX k IFEQ v", b"+QUEUED\r\n"),
            ("EXEC", array(NO, YES)),
            ("SET k v", OK),
            (("EVAL", "return redis.call('DELEX', KEYS[1], 'IFEQ', ARGV[1])", "1", "k", "v"), YES),
            ("COMMAND GETKEYSANDFLAGS DELEX k", array(array(bulk("k"), array(b"+RM\r\n", b"+delete\r\n")))),
            ("COMMAND GETKEYSANDFLAGS DELEX k IFEQ v", array(array(bulk("k"), array(b"+RW\r\n", b"+delete\r\n")))),
        ),
    )


@test
def fields_are_taken(t):
    fields = b"-ERR Mandatory argument FIELDS is missing or not at the right position\r\n"
    positive = b"-ERR Number of fields must be a positive integer\r\n"
    match = b"-ERR The `numfields` parameter must match the number of arguments\r\n"
    holds(
        t,
        "HGETDEL h FIELDS 1 a",
        (
            ("HSET h a 1 b 2 c 3 d 4", b":4\r\n"),
            ("HGETDEL h FIELDS 1 a", array(bulk("1"))),
            ("HGETDEL h fields 2 a b", array(NULL, bulk("2"))),
            ("HGETDEL h FIELDS 2 c c", array(bulk("3"), NULL)),
            ("HGETDEL none FIELDS 2 a b", array(NULL, NULL)),
            ("HKEYS h", array(bulk("d"))),
            ("HGETDEL h FIELDS 1 d", array(bulk("4"))),
            ("EXISTS h", NO),
            (("HSET", "h", "", ""), YES),
            (("HGETDEL", "h", "FIELDS", "1", ""), array(bulk(""))),
            ("HGETDEL h FIELDS 1", b"-ERR wrong number of arguments for 'hgetdel' command\r\n"),
            ("RPUSH l 1", YES),
            ("HGETDEL l FIELDS 1 a", WRONGTYPE),
            ("HSET h a 1 b 2", b":2\r\n"),
            ("MULTI", OK),
            ("HGETDEL h FIELDS 1 a", b"+QUEUED\r\n"),
            ("HGETDEL h FIELDS 1 a", b"+QUEUED\r\n"),
            ("EXEC", array(array(bulk("1")), array(NULL))),
            (("EVAL", "return redis.call('HGETDEL', KEYS[1], 'FIELDS', 1, 'b')", "1", "h"), array(bulk("2"))),
            ("EXISTS h", NO),
        ),
    )
    if t.real:
        with Wire(t) as w:
            if b"valkey" in w.do("INFO", "server"):
                return  # has other words for what follows
    holds(
        t,
        "HGETDEL h FIELDS 1 a",
        (
            ("HGETDEL h FIELDS 0 a", positive),
            ("HGETDEL h FIELDS x a", positive),
            ("HGETDEL h FIELDS 2 a", match),
            ("HGETDEL h FIELDS 1 a b", match),
            ("HGETDEL h FIELDS 99999999999 a", match),
            ("HGETDEL h FIELD 1 a", fields),
        ),
    )


@test
def digests_of_strings(t):
    sixteen = b"-ERR must be exactly 16 hexadecimal characters\r\n"
    holds(
        t,
        "DIGEST k",
        (
            ("SET k hello", OK),
            ("DIGEST k", bulk("9555e8555c62dcfd")),
            ("DIGEST none", NULL),
            ("SET n 12", OK),
            ("DIGEST n", bulk("7ecd2e572c949f74")),
            (("SET", "e", ""), OK),
            ("DIGEST e", bulk("2d06800538d394c2")),
            ("RPUSH l 1", YES),
            ("DIGEST l", WRONGTYPE),
            ("DIGEST k n", b"-ERR wrong number of arguments for 'digest' command\r\n"),
            ("SET k v IFDEQ 9555e8555c62dcfd", OK),
            ("SET k v IFDEQ 9555E8555C62DCFD", NULL),
            ("SET k v IFDEQ 955", sixteen),
            ("SET k v IFDEQ zzzzzzzzzzzzzzzz", NULL),
            (("SET", "k", "v", "IFDEQ", ""), sixteen),
            ("SET k hello", OK),
            ("SET k v IFDNE 9555e8555c62dcfd", NULL),
            ("SET k v IFDNE 0000000000000000", OK),
            ("SET k v IFDNE 000", sixteen),
            ("GET k", bulk("v")),
            ("SET none v IFDEQ 0000000000000000", NULL),
            ("SET none v IFDNE 0000000000000000", OK),
            ("GET none", bulk("v")),
            ("SET none2 v IFDNE 000", OK),
            ("SET l v IFDEQ 0000000000000000", WRONGTYPE),
            ("SET l v IFDEQ 000", WRONGTYPE),
            ("SET k hello", OK),
            ("SET k w IFDEQ 9555e8555c62dcfd GET", bulk("hello")),
            ("DIGEST k", bulk("aceee8f5de193e29")),
            ("DELEX k IFDEQ 000", sixteen),
            ("DELEX k IFDEQ 0000000000000000", NO),
            ("DELEX k IFDNE 0000000000000000", YES),
            ("DELEX none IFDEQ 000", sixteen),
            ("SET k a IFDEQ", SYNTAX),
            ("SET k a IFDEQ 0000000000000000 IFEQ x", SYNTAX),
            ("SET k a NX IFDEQ 0000000000000000", SYNTAX),
            ("DELEX l IFDEQ 000", b"-ERR Key should be of string type if conditions are specified\r\n"),
            ("SET k hello", OK),
            ("SET k hello IFDEQ 9555E8555C62DCFD", OK),
            ("DELEX k IFDEQ 9555E8555C62DCFD", YES),
        ),
    )


@test
def several_with_one_expiry(t):
    late = b"-ERR invalid expire time in 'msetex' command\r\n"
    holds(
        t,
        "MSETEX 1 k v",
        (
            ("MSETEX 2 a 1 b 2 EX 100", YES),
            ("TTL a", b":100\r\n"),
            ("TTL b", b":100\r\n"),
            ("MSETEX 2 a 3 c 4 KEEPTTL", YES),
            ("TTL a", b":100\r\n"),
            ("TTL c", b":-1\r\n"),
            ("MSETEX 2 a 5 b 6", YES),
            ("TTL a", b":-1\r\n"),
            ("MGET a b c", array(bulk("5"), bulk("6"), bulk("4"))),
            ("MSETEX 2 a 7 d 8 nx", NO),
            ("MSETEX 2 a 7 d 8 XX", NO),
            ("EXISTS d", NO),
            ("MSETEX 2 a 7 b 8 XX PX 100000", YES),
            ("MSETEX 2 x 1 y 2 PX 100000 NX", YES),
            ("MSETEX 2 x 3 x 4", YES),
            ("GET x", bulk("4")),
            ("MSETEX 3 x 3 y 4 NX EX", YES),
            ("GET NX", bulk("EX")),
            ("MSETEX 2 x 3 y 4 EXAT 1", YES),
            ("EXISTS x y", NO),
            ("RPUSH l 1", YES),
            ("MSETEX 1 l v XX", YES),
            ("TYPE l", b"+string\r\n"),
            ("MSETEX 2 x 3 y 4 z", SYNTAX),
            ("MSETEX 1 x 3 y 4", SYNTAX),
            ("MSETEX 1 x 3 NX XX", SYNTAX),
            ("MSETEX 1 x 3 GET", SYNTAX),
            ("MSETEX 1 x 3 IFEQ 3", SYNTAX),
            ("MSETEX 1 x 3 EX", SYNTAX),
            ("MSETEX 1 x 3 EX 10 PX 10", SYNTAX),
            ("MSETEX 1 x 3 EX 10 KEEPTTL", SYNTAX),
            ("MSETEX 1 x 3 KEEPTTL EX 10", SYNTAX),
            ("MSETEX 1 x 3 EX 0", late),
            ("MSETEX 1 x 3 EX abc", NOT_INT),
            ("MSETEX 1 x", b"-ERR wrong number of arguments for 'msetex' command\r\n"),
            ("MULTI", OK),
            ("MSETEX 2 x 1 y 2 NX", b"+QUEUED\r\n"),
            ("MSETEX 2 x 3 z 2 NX", b"+QUEUED\r\n"),
            ("EXEC", array(YES, NO)),
            (("EVAL", "return redis.call('MSETEX', 2, KEYS[1], 5, KEYS[2], 6)", "2", "x", "y"), YES),
            ("MGET x y", array(bulk("5"), bulk("6"))),
            ("COMMAND GETKEYS MSETEX 2 a 1 b 2 EX 10", array(bulk("a"), bulk("b"))),
            ("COMMAND GETKEYS MSETEX 2 a 1 b", array(bulk("a"), bulk("b"))),
        ),
    )
    if t.real:
        with Wire(t) as w:
            if b"valkey" in w.do("INFO", "server"):
                return  # has other words for what follows
    numkeys, pairs = b"-ERR invalid numkeys value\r\n", b"-ERR wrong number of key-value pairs\r\n"
    holds(
        t,
        "MSETEX 1 k v",
        (
            ("MSETEX 0 x 3", numkeys),
            ("MSETEX -1 x 3", numkeys),
            ("MSETEX abc x 3", numkeys),
            ("MSETEX 2147483648 x 3", numkeys),
            ("MSETEX 2147483647 x 3", pairs),
            ("MSETEX 2 x 3", pairs),
            ("MSETEX 2 x 3 y", pairs),
        ),
    )


def ints(*values):
    return array(*(b":%d\r\n" % v for v in values))


def entries(*numbers):
    return array(*(array(bulk("%d-1" % i), array(bulk("a"), bulk("1"))) for i in numbers))


def stream(*groups):
    """Six entries in `s`, of which each group has read so many."""
    rows = [("XADD s %d-1 a 1" % i, bulk("%d-1" % i)) for i in range(1, 7)]
    for name, count in groups:
        read = array(array(bulk("s"), entries(*range(1, count + 1))))
        rows += [
            ("XGROUP CREATE s %s 0" % name, OK),
            ("XREADGROUP GROUP %s c COUNT %d STREAMS s >" % (name, count), read),
        ]
    return tuple(rows)


def pending(*ids):
    """What XPENDING says of a consumer `c` that has these."""
    if not ids:
        return array(b":0\r\n", NULL, NULL, b"*-1\r\n")
    return array(b":%d\r\n" % len(ids), bulk(ids[0]), bulk(ids[-1]), array(array(bulk("c"), bulk("%d" % len(ids)))))


NUMIDS = b"-ERR Number of IDs must be a positive integer\r\n"
IDS_MATCH = b"-ERR The `numids` parameter must match the number of arguments\r\n"
BAD_ID = b"-ERR Invalid stream ID specified as stream command argument\r\n"


@test
def entries_go_with_what_is_pending(t):
    holds(
        t,
        "XDELEX s IDS 1 1-1",
        stream(("g", 4), ("h", 3))
        + (
            ("XDELEX s IDS 3 1-1 1-1 9-9", ints(1, -1, -1)),
            ("XPENDING s h", pending("1-1", "2-1", "3-1")),
            ("XDELEX s DELREF IDS 2 1-1 2-1", ints(-1, 1)),
            ("XPENDING s h", pending("3-1")),
            ("XPENDING s g", pending("3-1", "4-1")),
            ("XACK s g 3-1", YES),
            ("XDELEX s ACKED IDS 3 3-1 5-1 9-9", ints(2, 2, 2)),
            ("XACK s h 3-1", YES),
            ("XDELEX s IDS 2 3-1 1-1 acked", ints(1, -1)),
            ("XLEN s", b":3\r\n"),
            ("XDELEX none IDS 2 1-1 x", ints(-1, -1)),
            ("XDELEX s IDS 0 1-1", NUMIDS),
            ("XDELEX s IDS x 1-1", NUMIDS),
            ("XDELEX s IDS 2 1-1", IDS_MATCH),
            ("XDELEX s IDS 1 1-1 2-1", SYNTAX),
            ("XDELEX s IDS 1 x", BAD_ID),
            ("XDELEX s KEEPREF DELREF IDS 1 1-1", SYNTAX),
            ("XDELEX s KEEPREF 1 1-1", SYNTAX),
            ("XDELEX s IDS 1", b"-ERR wrong number of arguments for 'xdelex' command\r\n"),
            ("RPUSH l 1", YES),
            ("XDELEX l IDS 0 1-1", WRONGTYPE),
            ("MULTI", OK),
            ("XDELEX s IDS 1 4-1", b"+QUEUED\r\n"),
            ("EXEC", array(ints(1))),
            (("EVAL", "return redis.call('XDELEX', KEYS[1], 'IDS', 1, '5-1')", "1", "s"), ints(1)),
        ),
    )


@test
def entries_are_acknowledged_and_go(t):
    holds(
        t,
        "XACKDEL s g IDS 1 1-1",
        stream(("g", 4), ("h", 3))
        + (
            ("XACKDEL s g IDS 3 1-1 1-1 5-1", ints(1, -1, -1)),
            ("XPENDING s g", pending("2-1", "3-1", "4-1")),
            ("XPENDING s h", pending("1-1", "2-1", "3-1")),
            ("XACKDEL s g ACKED IDS 1 2-1", ints(2)),
            ("XACKDEL s h ACKED IDS 1 2-1", ints(1)),
            ("XACKDEL s g DELREF IDS 1 3-1", ints(1)),
            ("XPENDING s h", pending("1-1")),
            ("XACKDEL s h IDS 1 1-1", ints(1)),  # its entry has gone
            ("XACKDEL s g ACKED IDS 1 4-1", ints(2)),  # h has not got it yet
            ("XLEN s", b":3\r\n"),
            ("XACKDEL s none IDS 2 1-1 x", ints(-1, -1)),
            ("XACKDEL none g IDS 1 1-1", ints(-1)),
            ("XACKDEL s g IDS 0 1-1", NUMIDS),
            ("XACKDEL s g IDS 2 1-1", IDS_MATCH),
            ("XACKDEL s g IDS 1 x", BAD_ID),
            ("XACKDEL s g WHEN IDS 1 1-1", SYNTAX),
            ("RPUSH l 1", YES),
            ("XACKDEL l g WHEN 1 1-1", WRONGTYPE),
            ("XREADGROUP GROUP h c COUNT 1 STREAMS s >", array(array(bulk("s"), entries(4)))),
            ("MULTI", OK),
            ("XACKDEL s h ACKED IDS 1 4-1", b"+QUEUED\r\n"),
            ("EXEC", array(ints(1))),
            (("EVAL", "return redis.call('XACKDEL', KEYS[1], 'h', 'IDS', 1, '5-1')", "1", "s"), ints(-1)),
        ),
    )


def claimed(*rows):
    """What a group read with CLAIM says: of each entry its number, how long it was idle, and deliveries before."""
    told = (
        array(bulk("%d-1" % i), array(bulk("a"), bulk("1")), b":%d\r\n" % idle, b":%d\r\n" % times)
        for i, idle, times in rows
    )
    return array(*told)


def at_once(*rows):
    """In a transaction no time passes."""
    queued = [(command, b"+QUEUED\r\n") for command, _ in rows]
    return ("MULTI", OK), *queued, ("EXEC", array(*(reply for _, reply in rows)))


@test
def what_is_idle_is_claimed_by_reading(t):
    def read(options, reply, id=">"):
        return "XREADGROUP GROUP g d %s STREAMS s %s" % (options, id), array(array(bulk("s"), reply))

    def make_idle(number, ms):
        return "XCLAIM s g c 0 %d-1 IDLE %d RETRYCOUNT %d" % (number, ms, number), entries(number)

    not_int = b"-ERR min-idle-time is not an integer or out of range\r\n"
    ask = "XREADGROUP GROUP g d CLAIM %s STREAMS s >"
    holds(
        t,
        ask % 0,
        (
            *stream(("g", 4)),
            *at_once(
                *(make_idle(i, ms) for i, ms in ((4, 0), (1, 3000), (2, 7000), (3, 5000))),
                read("CLAIM 5000 COUNT 1", claimed((2, 7000, 2))),
                read("COUNT 2 CLAIM 3001", claimed((3, 5000, 3), (5, 0, 0))),
                read("CLAIM 1 NOACK", claimed((1, 3000, 1), (6, 0, 0))),
                (ask % 1, b"*-1\r\n"),
                ("XREADGROUP GROUP g d BLOCK 0 CLAIM 1 STREAMS s >", b"*-1\r\n"),
                read("CLAIM 0", claimed((4, 0, 4), (2, 0, 3), (3, 0, 4), (5, 0, 1), (1, 0, 2))),
                read("CLAIM 0", entries(3, 4, 5), "2-1"),
                (
                    "XREADGROUP GROUP g d COUNT 1 CLAIM 0 STREAMS s s s > 9 >",
                    array(array(bulk("s"), claimed((2, 0, 4))), array(bulk("s"), array())),
                ),
            ),
            ("XPENDING s g", array(b":5\r\n", bulk("1-1"), bulk("5-1"), array(array(bulk("d"), bulk("5"))))),
            ("XDEL s 1-1 2-1 4-1", b":3\r\n"),
            *at_once(
                make_idle(3, 9),
                make_idle(5, 9),
                read("CLAIM 9", claimed((3, 9, 3), (5, 9, 5))),
                (ask % 9, b"*-1\r\n"),
            ),
            (
                ("EVAL", "return redis.call('XREADGROUP','GROUP','g','d','CLAIM',9999,'STREAMS','s','>')", "1", "s"),
                NULL,
            ),
            (ask % -1, b"-ERR min-idle-time must be a positive integer\r\n"),
            (ask % "x", not_int),
            (ask % "9223372036854775808", not_int),
            (ask % "9223372036854775807", b"*-1\r\n"),
            ("XREADGROUP GROUP g d CLAIM STREAMS s >", not_int),
            (
                "XREAD CLAIM x STREAMS s 0",
                b"-ERR The CLAIM option is only supported by XREADGROUP. You called XREAD instead.\r\n",
            ),
            ("COMMAND GETKEYS XREADGROUP GROUP g c CLAIM 1 STREAMS s t > >", array(bulk("s"), bulk("t"))),
        ),
    )


@test
def a_reader_waits_for_what_becomes_idle(t):
    holds(t, "XREADGROUP GROUP g d CLAIM 0 STREAMS s >", stream(("g", 6), ("h", 6)))
    with Wire(t) as w:
        w.do("XACK", "s", "g", "1-1", "2-1", "3-1", "4-1", "5-1")
        with waits(t, "XREADGROUP", "GROUP", "g", "d", "BLOCK", 0, "CLAIM", 300, "STREAMS", "s", ">") as a:
            w.do("XCLAIM", "s", "g", "other", 0, "6-1")
            [[_, [[number, _, idle, times]]]] = a.reply()
            same((number, idle >= 300, times), (b"6-1", True, 2))
        same(w.do("XPENDING", "s", "g")[3], [[b"d", b"1"]])
        with waits(t, "XREADGROUP", "GROUP", "g", "d", "BLOCK", 0, "CLAIM", 100000, "STREAMS", "s", ">") as a:
            w.do("XADD", "s", "7-1", "a", "1")
            same(a.reply(), [[b"s", [[b"7-1", [b"a", b"1"], 0, 0]]]])


@test
def bits_of_several_strings(t):
    def two(name):
        return b"-ERR BITOP %s must be called with at least two source keys.\r\n" % name

    strings = {"a": (0xFF, 0x0F, 0x33), "b": (0x0F, 0xF0), "c": (0x01, 0x10, 0x01, 0x7F)}
    rows = [(("SET", key, bytes(value)), OK) for key, value in strings.items()]
    for words, value in (
        ("DIFF d a b", (0xF0, 0x0F, 0x33)),
        ("DIFF d a b c", (0xF0, 0x0F, 0x32, 0)),
        ("diff1 d a b c", (0, 0xF0, 0, 0x7F)),
        ("DIFF1 d none a", (0xFF, 0x0F, 0x33)),
        ("ANDOR d a b c", (0x0F, 0, 0x01, 0)),
        ("ANDOR d none a", (0, 0, 0)),
        ("ONE d a b c", (0xF0, 0xEF, 0x32, 0x7F)),
        ("ONE d a b c a", (0, 0xE0, 0, 0x7F)),
        ("ONE d a", (0xFF, 0x0F, 0x33)),
        ("DIFF a a b", (0xF0, 0x0F, 0x33)),
    ):
        rows.append(("BITOP " + words, b":%d\r\n" % len(value)))
        rows.append(("GET " + words.split()[1], b"$%d\r\n%s\r\n" % (len(value), bytes(value))))
    holds(
        t,
        "BITOP ONE d a",
        rows
        + [
            ("BITOP ONE d none", NO),
            ("EXISTS d", NO),
            ("BITOP DIFF d a", two(b"DIFF")),
            ("BITOP DIFF1 d a", two(b"DIFF1")),
            ("BITOP ANDOR d a", two(b"ANDOR")),
            ("RPUSH l 1", YES),
            ("BITOP ONE d a l", WRONGTYPE),
        ],
    )


@test
def trims_that_look_at_groups(t):
    holds(
        t,
        "XTRIM s MAXLEN 1 ACKED",
        stream(("g", 6))
        + (
            ("XACK s g 1-1 3-1 4-1 5-1 6-1", b":5\r\n"),
            ("XTRIM s MAXLEN 3 ACKED", b":3\r\n"),
            ("XRANGE s - +", entries(2, 5, 6)),
            ("XTRIM s ACKED MINID 6", YES),
            ("XTRIM s MAXLEN 1 KEEPREF", YES),
            ("XPENDING s g", pending("2-1")),
            ("XADD s ACKED MAXLEN 0 7-1 a 1", bulk("7-1")),
            ("XRANGE s - +", entries(7)),
            ("XADD s ACKED 8-1 a 1", bulk("8-1")),
            ("XTRIM s MAXLEN ~ 1", NO),  # not a whole node
            ("XTRIM s MAXLEN ~ 1 LIMIT 1 DELREF", NO),
            ("XTRIM s MAXLEN ~ 1 DELREF", YES),
            ("XTRIM s MAXLEN 1 DELREF ACKED", SYNTAX),
            ("XADD s DELREF ACKED 9-1 a 1", BAD_ID),
        ),
    )
    holds(
        t,
        "XTRIM s MAXLEN 1 ACKED",
        stream(("g", 3), ("h", 2))
        + (
            ("XTRIM s MAXLEN 5 DELREF", YES),
            ("XPENDING s g", pending("2-1", "3-1")),
            ("XPENDING s h", pending("2-1")),
            ("XADD s MAXLEN 1 DELREF 7-1 a 1", bulk("7-1")),
            ("XPENDING s g", pending()),
            ("XLEN s", YES),
        ),
    )


@test
def what_is_trimmed_was_not_deleted(t):
    for command, deleted in (
        ("XTRIM s MAXLEN 3 DELREF", b"0-0"),
        ("XTRIM s MINID 3 ACKED", b"0-0"),
        ("XADD s MAXLEN 3 DELREF 7 a 1", b"0-0"),
        ("XADD s MAXLEN 3 ACKED 7 a 1", b"0-0"),
        ("XDELEX s ACKED IDS 2 2-1 3-1", b"2-1"),
        ("XDELEX s DELREF IDS 2 3-1 2-1", b"3-1"),
        ("XACKDEL s g IDS 1 3-1", b"3-1"),
    ):
        holds(t, "XTRIM s MAXLEN 1 ACKED", (*stream(("g", 4)), ("XACK s g 2-1", YES)))
        with Wire(t) as w:
            w.do(*command.split())
            info = w.do("XINFO", "STREAM", "s")
            same(dict(zip(info[::2], info[1::2]))[b"max-deleted-entry-id"], deleted, command)
            same(w.do("XINFO", "GROUPS", "s")[0][11], 3 if "XADD" in command else 2, command)


@test
def plus_reads_the_last_entry(t):
    def only(n):
        return array(array(bulk("s"), entries(n)))

    holds(
        t,
        "XDELEX s IDS 1 1-1",
        (
            ("XREAD STREAMS s +", b"*-1\r\n"),
            *stream(("g", 1)),
            ("XREAD COUNT 3 BLOCK 0 STREAMS none s + +", only(6)),
            ("XDEL s 6-1", YES),
            ("XREAD STREAMS s +", only(5)),
            (
                "XREADGROUP GROUP g c STREAMS s +",
                (
                    b"-ERR The + ID is meaningless in the context of XREADGROUP: you want to read the history of "
                    b"this consumer by specifying a proper ID, or use the > ID to get new messages. The + ID would "
                    b"just return an empty result set.\r\n"
                ),
            ),
            ("XTRIM s MAXLEN 0", b":5\r\n"),
            ("XREAD STREAMS s +", b"*-1\r\n"),
        ),
    )


if __name__ == "__main__":
    main()
