"""A real redis-server, sample values of every type, and their comparison."""

import shutil
import subprocess
import tempfile
from typing import Any

from node import UNREACHABLE, eventually, free_port
from wire import Resp, RespError

LONG = "x" * 100
LIBRARY = "#!lua name=seven\nredis.register_function('seven', function() return 7 end)"


class Redis:
    """redis-server in a folder of its own, without persistence unless asked."""

    def __init__(self, *args: str, folder: str | None = None) -> None:
        self.folder = folder or tempfile.mkdtemp(prefix="gomsg-it-redis-")
        self.port = free_port()
        where = ["--port", str(self.port), "--bind", "127.0.0.1", "--dir", self.folder, "--save", ""]
        self.process = subprocess.Popen(
            ["redis-server", *where, *args],
            # The same program, which asks only for its name; it comes with redis-cli and starts no service.
            executable=shutil.which("redis-server") or "redis-check-rdb",
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def __enter__(self) -> Resp:
        def connect() -> Resp:
            assert self.process.poll() is None, self.process.communicate()[0]
            r = Resp(self.port)
            eventually(lambda: not isinstance(r.pipeline([("PING",)])[0], RespError))  # it may be loading
            return r

        return eventually(connect, retry=UNREACHABLE)

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        self.process.communicate()
        shutil.rmtree(self.folder, ignore_errors=True)


def stream_of(r: Resp, key: bytes) -> Any:
    """All but the time since deliveries, and how the server keeps it."""
    told = r.call("XINFO", "STREAM", key)
    facts = {name: value for name, value in zip(told[::2], told[1::2], strict=True) if not name.startswith(b"radix")}
    pending = {}
    for group in r.call("XINFO", "GROUPS", key):
        rows = r.call("XPENDING", key, group[1], "-", "+", 1000)
        pending[group[1]] = [(entry, consumer, deliveries) for entry, consumer, _, deliveries in rows]
    return r.call("XRANGE", key, "-", "+"), facts, r.call("XINFO", "GROUPS", key), pending


def value_of(r: Resp, key: bytes) -> Any:
    """Raises KeyError if the key does not exist, for example because it expired after KEYS listed it."""
    kind = r.call("TYPE", key)
    if kind == b"none":
        raise KeyError(key)
    if kind == b"string":
        return r.call("GET", key)
    if kind == b"list":
        return r.call("LRANGE", key, 0, -1)
    if kind == b"set":
        return set(r.call("SMEMBERS", key))
    if kind == b"hash":
        flat = r.call("HGETALL", key)
        return dict(zip(flat[::2], flat[1::2], strict=True))
    if kind == b"stream":
        return stream_of(r, key)
    assert kind == b"zset", kind
    flat = r.call("ZRANGE", key, 0, -1, "WITHSCORES")
    return [(member, float(score)) for member, score in zip(flat[::2], flat[1::2], strict=True)]


def contents(r: Resp) -> dict[bytes, Any]:
    return {key: value_of(r, key) for key in r.call("KEYS", "*")}


def fill(r: Resp) -> None:
    """Keys of every type whose servers keep them in every encoding."""
    r.call("SET", "int", 12345)
    r.call("SET", "negative", -7)
    r.call("SET", "text", "héllo\r\n")
    r.call("SET", "empty", "")
    r.call("SET", "compressed", "ab" * 5000)
    r.call("SET", "fleeting", "v", "PX", 600000)
    r.call("SADD", "intset", 1, -300, 70000)
    r.call("SADD", "words", "a", "b", 3, LONG[:60])
    r.call("SADD", "table", LONG, *range(1000))
    r.call("HSET", "small", "f", "v", "n", 5, "", "empty field")
    r.call("HSET", "large", "f", LONG, "n", "-1.5")
    r.call("RPUSH", "list", "a", 1, -5000, LONG, 1 << 40)
    r.call("RPUSH", "nodes", *(f"{i}-{LONG}" for i in range(500)))
    r.call("ZADD", "scores", 1, "one", 1.5, "more", "-inf", "least", "inf", "most", 3, 3)
    r.call("ZADD", "skiplist", 0.1, LONG, -1e300, "low")
    for i in range(1, 300):
        r.call("XADD", "stream", f"{i}-{i % 3}", "same", i, "other" if i % 50 == 0 else "name", "x")
    r.call("XDEL", "stream", "7-1", "299-2")
    r.call("XGROUP", "CREATE", "stream", "group", "5-2")
    r.call("XGROUP", "CREATE", "stream", "idle", "$")
    r.call("XREADGROUP", "GROUP", "group", "ada", "COUNT", 5, "STREAMS", "stream", ">")
    r.call("XREADGROUP", "GROUP", "group", "bob", "COUNT", 2, "STREAMS", "stream", ">")
    r.call("XACK", "stream", "group", "8-2")


def all_databases(r: Resp) -> dict[int, dict[bytes, Any]]:
    found = {}
    for db in range(16):
        r.call("SELECT", db)
        found[db] = {key: (value, r.call("PEXPIRETIME", key)) for key, value in contents(r).items()}
    r.call("SELECT", 0)
    return found
