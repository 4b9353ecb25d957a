"""Sends the same commands to two servers in one pipeline each, and compares what they answer and then hold."""

import re
import socket
from collections.abc import Callable
from typing import Any

Words = list[bytes]
Value = tuple[str, Any]  # a reply: its sign and its content
Alike = Callable[[Value, Value], bool]
MARK = b"the end of the answers"
# of XINFO STREAM: what a later Redis tells of XADD IDMP and XNACK, which are not served
UNSERVED = b"idmp-duration idmp-maxsize pids-tracked iids-tracked iids-added iids-duplicates nacked-count".split()


def read(data: bytes, at: int) -> tuple[Value, int]:
    """The reply that begins there, and where the next one does."""
    end = data.index(b"\r\n", at)
    sign, rest = chr(data[at]), data[at + 1 : end]
    at = end + 2
    if sign in "$=" and rest != b"-1":
        return (sign, data[at : at + int(rest)]), at + int(rest) + 2
    if sign in "*~>%" and rest != b"-1":
        values = []
        for _ in range(int(rest) * (2 if sign == "%" else 1)):
            value, at = read(data, at)
            values.append(value)
        return (sign, values), at
    return (sign, None if rest == b"-1" and sign in "$*" else rest), at


def same_or_refused(a: Value, b: Value) -> bool:
    return a == b or b[0] == "-"


def pairs(values: list[Value]) -> list[Any]:
    return [values[i : i + 2] for i in range(0, len(values), 2)]


def same_shape(a: Value, b: Value) -> bool:
    return a[0] == b[0] and (a == b if a[0] == "-" else not isinstance(a[1], list) or len(a[1]) == len(b[1]))


def same_kind(a: Value, b: Value) -> bool:
    return a[0] == b[0] and (a[0] != "-" or a == b)


def are_lists(a: Value, b: Value) -> bool:
    return a[0] == b[0] and isinstance(a[1], list) and isinstance(b[1], list)


def same_set(a: Value, b: Value) -> bool:
    return a == b or (are_lists(a, b) and sorted(a[1], key=repr) == sorted(b[1], key=repr))


def same_pairs(a: Value, b: Value) -> bool:
    return a == b or (are_lists(a, b) and sorted(pairs(a[1]), key=repr) == sorted(pairs(b[1]), key=repr))


def same_text_order(a: Value, b: Value) -> bool:
    """SORT ALPHA compares all bytes; Redis only those in front of the first zero."""
    return a == b or (are_lists(a, b) and any(b"\0" in (word or b"") for _, word in a[1] + b[1]) and same_shape(a, b))


def same_scan(a: Value, b: Value) -> bool:
    """All that there is, if it came at once."""
    if a[0] != "*" or b[0] != "*" or a[1][0] != ("$", b"0") or b[1][0] != ("$", b"0"):
        return same_kind(a, b)
    return same_set(a[1][1], b[1][1])


def same_scored_scan(a: Value, b: Value) -> bool:
    """As same_scan, with scores as numbers."""

    def numeric(v: Value) -> Value:
        if v[0] != "*":
            return v
        words = [("$", repr(float(w[1])).encode()) if i % 2 else w for i, w in enumerate(v[1][1][1])]
        return ("*", [v[1][0], ("*", words)])

    return same_scan(numeric(a), numeric(b))


def close(a: Value, b: Value) -> bool:
    """Times are those of two clocks, read one after the other."""
    if are_lists(a, b):
        return len(a[1]) == len(b[1]) and all(map(close, a[1], b[1]))
    return a == b or (a[0] == b[0] == ":" and int(a[1]) >= 0 <= int(b[1]) and abs(int(a[1]) - int(b[1])) < 5000)


def same_stream(a: Value, b: Value) -> bool:
    """Times stand behind their names, and in the midst of what is pending; a stream has its own nodes in Redis."""
    if are_lists(a, b):
        a = (a[0], [v for pair in pairs(a[1]) if pair[0][1] not in UNSERVED for v in pair])
    if a == b or not are_lists(a, b) or len(a[1]) != len(b[1]):
        return a == b
    pending = len(a[1]) in (3, 4) and a[1][-1][0] == a[1][-2][0] == ":"
    for i, (x, y) in enumerate(zip(a[1], b[1], strict=True)):
        name = a[1][i - 1][1] if i else None
        if name in (b"radix-tree-keys", b"radix-tree-nodes"):
            continue
        timed = name in (b"idle", b"inactive", b"seen-time", b"active-time") or (pending and i == len(a[1]) - 2)
        if not (close if timed else same_stream)(x, y):
            return False
    return True


# What may differ, and why: the commands, how their answers are compared, the reason.
ALLOWED: list[tuple[str, Alike, str]] = [
    ("smembers sinter sunion sdiff keys hkeys hvals", same_set, "Redis leaves the order open"),
    ("hgetall config|get", same_pairs, "Redis leaves the order open"),
    ("scan sscan hscan", same_scan, "cursors mean something to their server alone, and the order is open"),
    ("zscan", same_scored_scan, "the same; and Redis writes the scores of a large set with 17 digits here alone"),
    ("spop srandmember hrandfield zrandmember randomkey time", same_shape, "taken at random"),
    ("dbsize", close, "Redis counts keys that have expired until it sweeps them away"),
    ("ttl pttl expiretime pexpiretime httl hpttl hexpiretime hpexpiretime", close, "the clock goes on"),
    ("xpending xinfo|consumers xinfo|stream", same_stream,
     "the clock goes on; a stream is kept in nodes of the server's own"),
    ("object|encoding object|refcount object|idletime memory|usage", same_kind,
     "how a value is kept, and when it was used, is the server's own matter"),
    ("command|getkeys command|getkeysandflags", same_or_refused, "Redis reads a number of keys with atoi"),
    ("hello", same_kind, "version and number of the connection"),
    ("xadd|*", same_kind, "the id tells the time"),
    ("dump", same_kind, "versions of the format differ; RESTORE takes both"),
]  # fmt: skip
HOW = {name: alike for names, alike, _ in ALLOWED for name in names.split()}


def how(words: Words) -> Alike:
    """Only a cursor of 0 begins at the beginning; equal weights leave open how SORT BY orders."""
    names = [w.decode("latin1").lower() for w in words[:2]]
    if names[0] == "xadd" and b"*" in words:
        names[1] = "*"
    if names[0].startswith("sort") and b"BY" in words:
        return same_kind if b"LIMIT" in words else same_set
    if names[0].startswith("sort") and b"ALPHA" in words:
        return same_text_order
    if names[0] in ("expire", "pexpire", "hexpire", "hpexpire") and (b"GT" in words or b"LT" in words):
        return same_kind  # the same span as before is a later time only in a later millisecond
    if names[0].endswith("scan") and words[1 if names[0] == "scan" else 2].startswith(b"-"):
        return lambda a, b: a == ("-", b"ERR invalid cursor") or same_kind(a, b)  # Redis 7.2 takes it, 8.8 does not
    if names[0].endswith("scan") and words[1 if names[0] == "scan" else 2] not in (b"0", b"-0", b"+0", b""):
        return same_kind
    return HOW.get("|".join(names)) or HOW.get(names[0] if names else "") or (lambda a, b: a == b)


class Link:
    """A connection; a round ends with RESET, which ends a transaction and a subscription, too."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.sock = socket.create_connection(("127.0.0.1", port), timeout=20)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def send(self, commands: list[Words]) -> None:
        out = []
        for words in [*commands, [b"RESET"], [b"ECHO", MARK]]:
            out.append(b"*%d\r\n" % len(words))
            out += [b"$%d\r\n%s\r\n" % (len(w), w) for w in words]
        self.sock.sendall(b"".join(out))

    def answers(self) -> bytes:
        data = bytearray()
        while not data.endswith(MARK + b"\r\n"):
            got = self.sock.recv(1 << 18)
            if not got:
                raise EOFError(f"the server on port {self.port} closed the connection behind {bytes(data[-200:])!r}")
            data += got
        return bytes(data)


def replies(data: bytes) -> list[Value]:
    """Messages to subscribers come in between and answer nothing."""
    out, at = [], 0
    while at < len(data):
        value, at = read(data, at)
        if value[0] != ">" or value[1][0][1] not in (b"message", b"pmessage", b"smessage", b"invalidate"):
            out.append(value)
    return out


Difference = tuple[int, Words, Value, Value]  # which command, itself, two answers


def compare(commands: list[Words], one: bytes, other: bytes) -> Difference | None:
    """The first answer that differs. What EXEC answers is compared command by command."""
    if one == other:
        return None
    queued: list[Words] = []
    for i, (words, a, b) in enumerate(
        zip([*commands, [b"RESET"], [b"ECHO"]], replies(one), replies(other), strict=False)
    ):
        if a == b:
            if a == ("+", b"QUEUED"):
                queued.append(words)
            elif words[:1] and words[0].lower() in (b"discard", b"exec", b"reset"):
                queued = []
            continue
        if (
            words[0].lower() == b"exec"
            and a[0] == b[0] == "*"
            and a[1]
            and b[1]
            and len(a[1]) == len(b[1]) == len(queued)
        ):
            for inner, x, y in zip(queued, a[1], b[1], strict=True):
                if x != y and not how(inner)(x, y):
                    return i, inner, x, y
            queued = []
        elif not how(words)(a, b):
            return i, words, a, b
    return None


READERS = {
    b"string": [b"GET"], b"list": [b"LRANGE", b"0", b"-1"], b"hash": [b"HGETALL"], b"set": [b"SMEMBERS"],
    b"zset": [b"ZRANGE", b"0", b"-1", b"WITHSCORES"], b"stream": [b"XINFO", b"STREAM", b"FULL", b"COUNT", b"0"],
}  # fmt: skip


def reader(kind: bytes, key: bytes) -> Words:
    at = 2 if kind == b"stream" else 1
    words = READERS[kind]
    return [*words[:at], key, *words[at:]]


def ask(links: tuple[Link, Link], commands: list[Words]) -> tuple[bytes, bytes]:
    for link in links:
        link.send(commands)
    return links[0].answers(), links[1].answers()


def content(links: tuple[Link, Link]) -> Difference | None:
    """Compares all that the servers hold, each key by its type."""
    asked = [[b"KEYS", b"*"], [b"SELECT", b"1"], [b"KEYS", b"*"]]
    answers = ask(links, asked)
    found = compare(asked, *answers)
    if found:
        return found
    lists = replies(answers[0])
    asked = []
    for db, at in ((b"0", 0), (b"1", 2)):
        asked.append([b"SELECT", db])
        asked += [[name, key] for _, key in lists[at][1] for name in (b"TYPE", b"PTTL")]
    answers = ask(links, asked)
    found = compare(asked, *answers)
    if found:
        return found
    told = [(words, a[1]) for words, a in zip(asked, replies(answers[0]), strict=False) if words[0] != b"PTTL"]
    asked = [reader(kind, words[1]) if kind in READERS else words for words, kind in told]
    return compare(asked, *ask(links, asked))


def prepare(
    links: tuple[Link, Link], beginning: list[Words], scripts: tuple[bytes, ...], library: bytes
) -> tuple[list[bytes], list[bytes]]:
    """Loads the scripts; what DUMP answers for some keys, and the scripts' names."""
    ask(links, [[b"CONFIG", b"SET", b"hz", b"500"]])  # Redis looks so often whether a client waited enough
    asked = [[b"FLUSHALL"], *beginning, [b"FUNCTION", b"LOAD", b"REPLACE", library]]
    first = len(asked)
    asked += [[b"DUMP", words[1]] for words in beginning if words[0] != b"XGROUP"]
    asked += [[b"SCRIPT", b"LOAD", script] for script in scripts]
    got = [a[1] for a in replies(ask(links, asked)[0])[first:-2] if a[0] == "$"]
    shas = [a for a in got if len(a) == 40 and a.isalnum()]
    return [*dict.fromkeys(a for a in got if a not in shas), b"bad"], [*shas, b"0" * 40]


def run(links: tuple[Link, Link], beginning: list[Words], steps: list[list[Words]]) -> Difference | None:
    """One round from a known state."""
    commands = [*beginning, *[words for step in steps for words in step]]
    return compare(commands, *ask(links, commands)) or content(links)


def shorten(fails: Callable[[list[Any]], bool], steps: list[Any]) -> list[Any]:
    """Leaves out what it can while it still fails."""
    size = len(steps) // 2
    while size:
        at = 0
        while at < len(steps):
            fewer = steps[:at] + steps[at + size :]
            if fails(fewer):
                steps = fewer
            else:
                at += size
        size //= 2
    return steps


def show(words: Words) -> str:
    """As redis-cli takes them."""
    quoted = ('"' + repr(w)[2:-1].replace('"', '\\"') + '"' for w in words)
    return " ".join(w.decode() if re.fullmatch(rb"[!#-~]+", w) else q for w, q in zip(words, quoted, strict=True))


def show_value(v: Value) -> str:
    if isinstance(v[1], list):
        return v[0] + "[" + ", ".join(map(show_value, v[1][:60])) + "]"
    return v[0] + (repr(v[1])[1:] if v[1] is not None else "nil")
