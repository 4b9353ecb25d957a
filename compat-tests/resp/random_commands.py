"""Random commands made from the table of commands, commands.def: its syntax says which arguments they take.

A step is one command, or several that only make sense together: SPOP takes members at random, so the key is deleted
behind it. Steps do not depend on answers: a list of them can be sent again, and shortened.
"""

import os
import random
import re
from collections.abc import Callable
from typing import Any

TABLE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "protocols", "resp", "commands.def")
Words = list[bytes]
Node = tuple[str, Any]

FAR_S = 4102444800  # in the year 2100
TEXTS = (b"a", b"b", b"c", b"1", b"2", b"10", b"-3", b"", b"\x00\xff\r\n", b"3.0", b"a*", b"x" * 100, b"foo")
NUMBERS = (b"0", b"1", b"-1", b"2", b"3", b"-2", b"5", b"100", b"-100")
ODD = (
    b"", b"x", b"-1", b"0", b"-0", b"+1", b" 1", b"1 ", b"007", b"0x10", b"1.5", b"1e3", b"nan", b"inf", b"-inf",
    b"\x00\xff",     b"9223372036854775807", b"-9223372036854775808", b"9223372036854775808",
    b"18446744073709551616", b"1e400", b"(1", b"[a", b"-", b"+", b"*", b"$",
)  # fmt: skip
SCORES = (
    b"0",
    b"1",
    b"-1",
    b"2",
    b"1.5",
    b"0.1",
    b"3e5",
    b"1e20",
    b"-inf",
    b"+inf",
    b"10",
    b"3.3333333333333335",
    b"1e-7",
    b"123456789012",
)
IDS = (b"1-1", b"2-1", b"3-1", b"3-2", b"4", b"5-1", b"6-0", b"7-7", b"9-1", b"0-0", b"0", b"0-1", b"8-3", b"20-1")
SCRIPTS = (
    b"return redis.call('type', KEYS[1] or 'none')",
    b"return redis.call('get', KEYS[1])",
    b"return redis.pcall('incr', KEYS[1])",
    b"return {KEYS, ARGV, #KEYS, 3.7, true, false, {ok='fine'}}",
    b"return redis.call('set', KEYS[1], ARGV[1])",
    b"redis.setresp(3) return redis.call('zrange', KEYS[1], 0, -1, 'withscores')",
    b"return redis.error_reply('MY own')",
    b"return redis.sha1hex(ARGV[1] or '')",
    b"return {1, nil, 2}",
    b"error('wrong')",
    b"return x.y",
    b"not lua",
)
LIBRARY = b"""#!lua name=lib
redis.register_function('put', function(k, a) return redis.call('set', k[1], a[1]) end)
redis.register_function{function_name='see', callback=function(k, a) return {k, a} end, flags={'no-writes'}}
"""
# The keys that each round begins with, by the group of commands that they are for.
KEYS: dict[str, tuple[bytes, ...]] = {
    "string": (b"s1", b"s2", b"s3"),
    "list": (b"l1", b"l2"),
    "hash": (b"h1", b"h2"),
    "set": (b"u1", b"u2", b"u3"),
    "sorted-set": (b"z1", b"z2", b"z3"),
    "geo": (b"g1",),
    "stream": (b"x1", b"x2"),
    "hyperloglog": (b"p1", b"p2"),
    "none": (b"n1", b"n2"),
}
KEYS["bitmap"] = KEYS["string"]
TYPED = [g for g in KEYS if g != "bitmap"]
BEGINNING: list[Words] = [
    line.split(b" ")
    for line in (
        b"SET s1 10", b"SET s2 foobar", b"SET s3 \x00\xff\x0f", b"RPUSH l1 a b c 1 2 a", b"RPUSH l2 10 -3 2",
        b"HSET h1 a 1 b x c 3.5", b"HSET h2 1 1 2 2", b"SADD u1 a b c", b"SADD u2 1 2 10", b"SADD u3 a 1 foo",
        b"ZADD z1 1 a 2 b 3 c", b"ZADD z2 0 a 0 b 0 c 0 foo", b"ZADD z3 -inf 1 1.5 2 inf 10",
        b"GEOADD g1 13.361389 38.115556 a 15.087269 37.502669 b 13.5 38.2 c",
        b"XADD x1 1-1 a 1", b"XADD x1 2-1 b 2", b"XADD x1 3-1 a 3 c 4", b"XGROUP CREATE x1 g 0",
        b"XGROUP CREATE x1 h 2",
        b"XADD x2 1-1 a 1", b"XGROUP CREATE x2 g $", b"PFADD p1 a b c", b"PFADD p2 c 1 2",
    )
]  # fmt: skip


Version = tuple[int, ...]
# Options that came later than their command; an older Redis does not get them.
LATER: dict[Version, str] = {
    (7, 4): "NOVALUES",
    (8, 2): "KEEPREF DELREF ACKED DIFF DIFF1 ANDOR ONE",
    (8, 4): "CLAIM IFEQ IFNE IFDEQ IFDNE",
    (99,): "NOSCORES BYPOLYGON",  # only Valkey has them
}


class Row:
    """A command of the table, as the Redis of a version takes it."""

    def __init__(
        self, words: list[str], arity: int, flags: str, group: str, since: str, syntax: str, version: Version
    ) -> None:
        self.words = [w.encode() for w in words]
        self.name = " ".join(words)
        self.arity = arity
        self.flags = flags
        self.group = group
        self.since = tuple(int(n) for n in since.split("."))
        syntax = syntax.replace("[NX | XX] [FNX", "[FNX")  # Valkey's options of HSETEX
        later = {word for since, words in LATER.items() if since > version for word in words.split()}
        self.syntax = without(later, parse(re.findall(r"[\[\]<>|]|[^\s\[\]<>|]+", syntax))) or ("all", [])
        self.has_keys = any(re.search(rf"\b{n}\b", syntax) for n in KEY_NAMES)


# Commands that are not sent, and why.
LEFT_OUT = (
    (r".* help", "each server has its own words"),
    (r"quit|monitor|client reply|shutdown", "the answers would have no order, or no server to give them"),
    (r"auth", "Redis 7.2 tells no failure while another answer waits to be sent"),
    (r"client (pause|unpause|kill|unblock|list|info|id)", "tells of connections, or holds them up"),
    (r"migrate|replicaof|slaveof|failover|sentinel .*|psync|sync|replconf|role|module .*|cluster .*|"
     r"asking|readonly|readwrite",
     "replication is the cluster's own, and the modules differ"),
    (r"acl .*|config .*|debug|gomsg|info|latency .*|lolwut|memory .*|slowlog .*|save|bgsave|bgrewriteaof|lastsave",
     "tells of the server itself, or changes it; resp/suite has tests for it"),
    (r"gomsg .*|client (maint_notifications|capa)|script show", "Redis does not have it"),
    (r"(json|bf)\..*", "Redis has them only with its modules"),
    (r"command|command (list|docs|info|count)", "the tables of commands are not the same"),
    (r"function .*|script (flush|kill|debug)", "what is loaded holds for all rounds"),
    (r"pfselftest|pfdebug|flushall|restore-asking",
     "nothing would be left to compare, or it is for tests and clusters alone"),
)  # fmt: skip


def is_sent(name: str) -> bool:
    return not any(re.fullmatch(pattern, name) for pattern, _ in LEFT_OUT)


def parse(words: list[str]) -> Node:
    """A syntax as a tree: "all" and "one" have nodes, "maybe" and "many" one node, "token" and "argument" a name."""
    choices: list[Node] = []
    nodes: list[Node] = []
    again = False
    while words and words[0] not in "]>":
        w = words.pop(0)
        if w in "[<":
            inner = parse(words)
            words.pop(0)
            nodes.append(("maybe", inner) if w == "[" else inner)
        elif w == "|":
            choices.append(("all", nodes))
            nodes = []
        elif w == "...":
            again = True  # all of this bracket
        else:
            nodes.append(("token" if w == w.upper() and not w.isdigit() else "argument", w))
    tree: Node = ("one", [*choices, ("all", nodes)]) if choices else ("all", nodes)
    return ("many", tree) if again else tree


def without(later: set[str], node: Node) -> Node | None:
    """The tree without what needs these words; None: all of it does."""
    kind, inner = node
    if kind in ("token", "argument"):
        return None if inner in later else node
    if kind in ("maybe", "many"):
        left = without(later, inner)
        return (kind, left) if left else ("all", []) if kind == "maybe" else None
    parts = [without(later, n) for n in inner]
    some = [n for n in parts if n]
    return (kind, some) if len(some) == len(parts) or (kind == "one" and some) else None


def read_table(version: Version) -> list[Row]:
    with open(TABLE) as f:
        text = re.sub(r"/\*.*?\*/", "", f.read(), flags=re.DOTALL)
    containers = dict(re.findall(r'^(?:CONTAINER|COMMAND)\((\w+),[^"]* "([^"]+)"', text, re.MULTILINE))
    rows = []
    for kind, body in re.findall(r"^(COMMAND|SUBCOMMAND)\((.*?\")\)$", text, re.MULTILINE | re.DOTALL):
        strings = re.findall(r'"((?:[^"\\]|\\.)*)"', body)
        arity, flags = re.findall(r'", (-?\d+), ([^,]+),', body)[0]
        words = [strings[0]]
        group = strings[2]
        if kind == "SUBCOMMAND":
            words.insert(0, containers[body.split(",")[1].strip()])
        rows.append(Row(words, int(arity), flags, group, strings[3], strings[-2], version))
    return [row for row in rows if row.since <= version]


def pick(*pool: bytes) -> Callable[["Generator"], bytes]:
    return lambda g: g.r.choice(pool)


# What an argument of this name may be; others are texts.
ARGUMENTS: dict[str, Callable[["Generator"], bytes]] = {
    "seconds": pick(b"100000", b"5000", b"0", b"-1", b"9223372036854775807", b"x"),
    "milliseconds": pick(b"100000000", b"5000000", b"0", b"-1", b"9223372036854775807", b"x"),
    "ttl": pick(b"0", b"0", b"100000000", b"-1"),
    "unix-time-seconds": pick(b"%d" % FAR_S, b"1", b"0", b"-5", b"9223372036854775807"),
    "unix-time-milliseconds": pick(b"%d000" % FAR_S, b"1", b"0", b"-5", b"9223372036854775807"),
    "timeout": pick(b"0.001", b"0.001", b"0.002", b"-1", b"x", b"1e400"),
    "db": pick(b"1", b"0", b"1", b"16", b"-1", b"x"),
    "destination-db": pick(b"1", b"0", b"1", b"16", b"x"),
    "index1": pick(b"0", b"1"),
    "index2": pick(b"0", b"1", b"16", b"x"),
    "increment": pick(*NUMBERS, b"1.5", b"9223372036854775807", b"-9223372036854775808", b"3e5", b"inf", b"x"),
    "decrement": pick(*NUMBERS, b"9223372036854775807", b"-9223372036854775808", b"x"),
    "count": pick(b"1", b"2", b"3", b"10", b"0", b"-1", b"-3", b"1000", b"x"),
    "limit": pick(b"0", b"1", b"2", b"-1", b"x"),
    "rank": pick(*NUMBERS),
    "num-matches": pick(*NUMBERS),
    "len": pick(*NUMBERS),
    "bit": pick(b"0", b"1", b"0", b"1", b"2", b"x"),
    "score": pick(*SCORES),
    "weight": pick(*SCORES, b"x"),
    "longitude": pick(b"13.361389", b"15.087269", b"13.5", b"-180", b"180", b"181", b"0", b"x"),
    "latitude": pick(b"38.115556", b"37.502669", b"38.2", b"85", b"86", b"0"),
    "radius": pick(b"200", b"100", b"1000", b"0", b"-1", b"1e6", b"x"),
    "width": pick(b"200", b"1000", b"0", b"-1", b"x"),
    "height": pick(b"200", b"1000", b"0", b"-1"),
    "encoding": pick(b"u8", b"i8", b"u1", b"i64", b"u63", b"u64", b"i16", b"x", b"i0"),
    "cursor": pick(b"0", b"0", b"0", b"0", b"x", b"-1"),
    "pattern": pick(b"*", b"a*", b"[a-c]", b"?1", b"h1->*", b"w_*", b"nosort", b"#", b"\\*"),
    "group": pick(b"g", b"g", b"h", b"none"),
    "consumer": pick(b"alice", b"bob", b""),
    "min-idle-time": pick(b"0", b"0", b"100000", b"x"),
    "id": pick(*IDS),
    "lastid": pick(*IDS),
    "last-id": pick(b"3-1", b"5-1", b"20-1", b"0-0", b"x"),
    "max-deleted-id": pick(*IDS),
    "entries-read": pick(b"0", b"1", b"2", b"-1", b"-2", b"x"),
    "entries-added": pick(b"3", b"10", b"0", b"-1"),
    "threshold": pick(b"0", b"1", b"2", b"2-1", b"100", b"-1"),
    "ms": pick(b"0", b"100000", b"-1", b"x"),
    "numreplicas": pick(b"0", b"0", b"-1", b"x"),
    "numlocal": pick(b"0", b"0", b"2", b"-1"),
    "script": pick(*SCRIPTS),
    "function": pick(b"put", b"see", b"see", b"none"),
    "type": pick(b"string", b"list", b"set", b"zset", b"hash", b"stream", b"x"),
    "subcommand": pick(b"ENCODING", b"DECODE", b"GETREG", b"TODENSE", b"x"),
    "index": pick(*NUMBERS, b"x"),
    "min-match-len": pick(*NUMBERS),
    "frequency": pick(b"0", b"5", b"255", b"256", b"x"),
    "channel": pick(b"c1", b"c2"),
    "shardchannel": pick(b"c1", b"c2"),
    "connection-name": pick(b"a", b"", b"b c", b"\xff", b"x\n"),
    "libname": pick(b"a", b"", b"b c"),
    "libver": pick(b"1.0", b"", b"b c"),
    "protover": pick(b"2", b"3", b"3", b"4", b"x"),
    "command": pick(b"get", b"set", b"mget", b"zunionstore", b"xread", b"eval", b"x"),
    "command-name": pick(b"get", b"zadd", b"config|get", b"x"),
}
KEY_NAMES = ("key", "key1", "key2", "source", "destination", "newkey", "destkey", "sourcekey", "dst", "src")


class Generator:
    """Makes steps; `payloads` are what DUMP answered, for RESTORE."""

    def __init__(self, seed: int, rows: list[Row], payloads: list[bytes], shas: list[bytes]) -> None:
        self.r = random.Random(seed)
        self.rows = rows
        self.payloads = payloads
        self.shas = shas
        self.row = rows[0]
        self.made: list[tuple[str, bytes]] = []

    def key(self) -> bytes:
        own = KEYS.get(self.row.group)
        if own is None or self.r.random() < 0.25:
            own = KEYS[self.r.choice(TYPED)]
        return self.r.choice(own)

    def bound(self, name: str) -> bytes:
        """An end of a range: of places, scores, texts or entries of a stream."""
        words = {v for _, v in self.made}
        r = self.r
        if self.row.group == "stream":
            return r.choice((b"-", b"+", *IDS, b"(2-1", b"(3"))
        if name in ("min", "max") and "lex" in self.row.name or b"BYLEX" in words:
            return r.choice((b"-", b"+", b"[a", b"(a", b"[b", b"(c", b"[", b"(foo", b"[1"))
        if name in ("min", "max") or b"BYSCORE" in words:
            return r.choice((b"-inf", b"+inf", b"0", b"(1", b"2", b"(1.5", b"1", b"3", b"(inf", b"x"))
        return r.choice(NUMBERS)

    def argument(self, name: str) -> bytes:
        if name in KEY_NAMES:
            return self.key()
        if name in ("start", "stop", "end", "min", "max"):
            return b"?" + name.encode()  # once the options are known
        if name == "serialized-value":
            return self.r.choice(self.payloads)
        if name == "sha1":
            return self.r.choice(self.shas)
        if name == "offset":
            return self.r.choice(
                (b"0", b"1", b"2", b"7", b"9", b"40", b"-1", b"4294967296", b"x", b"#1", b"#2")
                if "bit" in self.row.name
                else (b"0", b"1", b"2", b"9", b"-1", b"536870912", b"x")
            )
        if name == "timeout" and self.row.name in ("wait", "waitaof"):
            return b"1"
        if name == "milliseconds" and self.row.group == "stream":
            return b"1"
        if name == "count" and "rand" in self.row.name:
            return self.r.choice(
                (b"1", b"2", b"10", b"-1", b"-5", b"0", b"x", b"9223372036854775808", b"-9223372036854775808")
            )
        make = ARGUMENTS.get(name)
        return make(self) if make else self.r.choice(TEXTS)

    def walk(self, node: Node) -> None:
        kind, inner = node
        if kind == "all":
            for n in inner:
                self.walk(n)
        elif kind == "one":
            self.walk(self.r.choice(inner))
        elif kind == "maybe":
            if self.r.random() < 0.35:
                self.walk(inner)
        elif kind == "many":
            for _ in range(self.r.choice((1, 1, 2, 3))):
                self.walk(inner)
        elif kind == "token":
            self.made.append(("", inner.encode()))
        else:
            self.made.append((inner, self.argument(inner)))

    def command(self, row: Row) -> Words:
        r = self.r
        self.row, self.made = row, []
        self.walk(row.syntax)
        made = self.made
        keys = [i for i, (n, _) in enumerate(made) if n == "key"]
        if row.name in ("xread", "xreadgroup"):
            made = [m for m in made if m[0] not in ("key", "id")]
            n = r.choice((1, 1, 2))
            made += [("key", self.key()) for _ in range(n)]
            made += [
                ("id", r.choice((b">", b">", *IDS) if row.name == "xreadgroup" else (b"$", *IDS))) for _ in range(n)
            ]
        words = []
        if row.name == "xadd" and r.random() < 0.8:
            made = [("id", r.choice(IDS)) if m == ("", b"*") else m for m in made]
        for name, value in made:
            if name == "numkeys" and r.random() < 0.95:
                value = b"%d" % len(keys)
            elif name == "numkeys":
                value = r.choice((b"0", b"1", b"-1", b"x", b"100"))
            elif value[:1] == b"?" and value[1:].decode() == name:
                value = self.bound(name)
            words.append(value)
        if b"MINID" in words and b"~" in words:  # entries that were deleted end a node, too, but not here
            words.remove(b"~")
        # AUTH: see LEFT_OUT; no REDIRECT inside a transaction; Redis answers a PREFIX that comes twice with two errors.
        if row.name == "hello" or b"REDIRECT" in words or words.count(b"PREFIX") > 1:
            words = words[:1]
        if row.name.endswith("subscribe"):
            return [*row.words, words[0] if words else b"c1"]  # one answer
        # Waiting for ever, or a key that goes in the midst of a round, would tell nothing.
        # LSET cuts its index to 32 bits in Redis, and sets something.
        if "CMD_BLOCKING" not in row.flags and row.group != "connection" and row.name != "lset" and words:
            x = r.random()
            if x < 0.04:
                words[r.randrange(len(words))] = r.choice(ODD)
            elif x < 0.05:
                words.pop()
            elif x < 0.06:
                words.append(r.choice(ODD))
        return [*row.words, *words]

    def step(self) -> list[Words]:
        row = self.r.choice(self.rows)
        words = self.command(row)
        if row.name == "swapdb":  # not done inside a transaction
            return [[b"DISCARD"], words]
        if row.name.endswith("subscribe"):  # RESP2 lets a subscriber say little
            end = b"unsubscribe" if words[0][-11:] == b"unsubscribe" else words[0].replace(b"sub", b"unsub")
            return [
                words,
                self.command(self.r.choice([r for r in self.rows if r.group == "string"] or [row])),
                [end, words[1]],
            ]
        if row.name == "spop" or row.name == "xadd" and b"*" in words:
            return [words, [b"DEL", *words[1:2]]]
        if row.name == "sort" and b"BY" in words and b"STORE" in words[:-1]:  # equal weights leave the order open
            return [words, [b"DEL", words[words.index(b"STORE") + 1]]]
        # By text means something only where all scores are equal.
        if "lex" in row.name or b"BYLEX" in (w.upper() for w in words):
            at = 2 if row.name == "zrangestore" else 1
            if self.r.random() < 0.9:
                return [
                    [b"DEL", b"z2"],
                    b"ZADD z2 0 a 0 b 0 c 0 foo 0 10 0 \xff".split(),
                    [*words[:at], b"z2", *words[at + 1 :]],
                ]
            return [[b"SET", b"s3", b"x"], [*words[:at], b"s3", *words[at + 1 :]]]
        return [words]
