"""Data goes to and from a real redis-server: DUMP and RESTORE, and the files of gomsgctl import and export."""

import json
import os
import shutil
import signal
import site
import subprocess
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Any

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import BUILD, Node
from redis_peer import LIBRARY, Redis, all_databases, contents, fill, stream_of, value_of
from refusals import command_error
from runner import run_tests, test
from wire import Resp


@test
def values_are_exchanged_by_dump_and_restore() -> None:
    with Node() as node, Redis() as redis:
        node.start()
        ours = Resp(node.ports["resp"])
        fill(redis)
        redis.call("SET", "huge", os.urandom(3 << 20))  # from 2 MiB on it goes beside the worker
        for key, value in contents(redis).items():
            assert ours.call("RESTORE", key, 0, redis.call("DUMP", key)) == b"OK"
            assert value_of(ours, key) == value, key
            redis.call("DEL", key)
            assert redis.call("RESTORE", key, 0, ours.call("DUMP", key)) == b"OK"
            assert value_of(redis, key) == value, key
            assert redis.call("OBJECT", "ENCODING", key) is not None


@test
def errors_are_those_of_redis() -> None:
    with Node() as node, Redis() as redis:
        node.start()
        ours = Resp(node.ports["resp"])
        redis.call("RPUSH", "list", "a")
        good = redis.call("DUMP", "list")
        cut = good[:3] + good[-10:]
        for r in (ours, redis):
            r.call("SET", "there", "x")
        cases: Iterable[tuple[Any, ...]] = [
            ("DUMP", "missing"),
            ("DUMP",),
            ("RESTORE", "k", 0),
            ("RESTORE", "k", 0, "garbage"),
            ("RESTORE", "k", 0, cut),
            ("RESTORE", "k", -1, good),
            ("RESTORE", "k", "x", good),
            ("RESTORE", "there", 0, good),
            ("RESTORE", "there", "x", "garbage"),
            ("RESTORE", "there", 0, good, "REPLACE"),
            ("TYPE", "there"),
            ("RESTORE", "k", 0, good, "IDLETIME", -1),
            ("RESTORE", "k", 0, good, "IDLETIME", "x"),
            ("RESTORE", "k", 0, good, "IDLETIME"),
            ("RESTORE", "k", 0, good, "FREQ", 256),
            ("RESTORE", "k", 0, good, "FREQ", 5, "IDLETIME", 5),
            ("RESTORE", "k", 0, good, "NONSENSE"),
            ("RESTORE", "k", 1, good, "ABSTTL", "FREQ", 5),
            ("EXISTS", "k"),
            ("RESTORE", "there", 1, good, "ABSTTL", "REPLACE", "IDLETIME", 5),
            ("EXISTS", "there"),
            ("RESTORE", "k", 4102444800000, good, "ABSTTL"),
            ("PEXPIRETIME", "k"),
        ]
        for case in cases:
            got, expected = (repr(r.pipeline([case])) for r in (ours, redis))
            assert got == expected, (case, got)
        assert ours.call("RESTORE", "unused", 0, good, "IDLETIME", 1000) == b"OK"
        assert 998 <= ours.call("OBJECT", "IDLETIME", "unused") <= 1010


def ctl(node: Node, *words: str) -> tuple[int, dict[str, Any], str]:
    """The exit code, the facts at the end and what was said besides."""
    command = [os.path.join(BUILD, "gomsgctl"), "-d", node.data, "--json", *words]
    r = subprocess.run(command, capture_output=True, text=True)
    return r.returncode, json.loads(r.stdout or "{}"), r.stderr


@test
def a_file_of_redis_is_imported_and_one_for_it_is_exported() -> None:
    """Twice the same keys, in databases 0 and 3; some so large that they go in parts."""
    with tempfile.TemporaryDirectory() as folder, Node() as node:
        dump, out = os.path.join(folder, "dump.rdb"), os.path.join(folder, "out.rdb")
        with Redis("--enable-debug-command", "yes", "--databases", "17") as redis:
            for db in (3, 0):
                redis.call("SELECT", db)
                fill(redis)
            for i in range(0, 4000, 1000):
                some = range(i, i + 1000)
                redis.call("RPUSH", "long list", *(f"{n:0300}" for n in some))
                redis.call("SADD", "large set", *(f"{n:0300}" for n in some))
                redis.call("HSET", "large hash", *(f"{n:0300}" for n in some for _ in "ab"))
                redis.call("ZADD", "large zset", *(w for n in some for w in (n / 7, f"{n:0300}")))
            redis.call("PEXPIREAT", "long list", 4102444800000)
            before = all_databases(redis)
            redis.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
            redis.call("SET", "gone", "x", "PX", 1)
            redis.call("FUNCTION", "LOAD", LIBRARY)
            redis.call("SELECT", 16)
            redis.call("SET", "far", 1)
            redis.call("SAVE")
            shutil.copy(os.path.join(redis.call("CONFIG", "GET", "dir")[1].decode(), "dump.rdb"), dump)
        node.start()
        ours = Resp(node.ports["resp"])
        ours.call("SET", "text", "ours")
        code, end, said = ctl(node, "import", "rdb", dump)
        assert code == 1 and "databases are 0 to 15" in said, said
        assert end["there_already"] == end["expired"] == 1 and end["left_out"][0]["names"] == ["far"], end
        assert end["keys"] == sum(map(len, before.values())) - 1 and end["hash"] == 5, end
        assert ours.call("GET", "text") == b"ours"
        assert end["function_libraries"] == 1 and ours.call("FCALL", "seven", 0) == 7, end
        code, end, said = ctl(node, "import", "rdb", dump, "--replace")
        assert code == 1 and end["there_already"] == 0, (end, said)
        assert all_databases(ours) == before
        code, end, said = ctl(node, "export", "rdb", out)
        assert code == 0 and end["keys"] == sum(map(len, before.values())), (end, said)
        from_cli = os.path.join(folder, "cli.rdb")
        subprocess.run(["redis-cli", "-p", str(node.ports["resp"]), "--rdb", from_cli], check=True, capture_output=True)
        assert os.path.getsize(from_cli) == os.path.getsize(out) == end["file_bytes"]
        home = os.path.join(folder, "redis")
        os.mkdir(home)
        shutil.copy(out, os.path.join(home, "dump.rdb"))
        with Redis(folder=home) as redis:
            assert all_databases(redis) == before
            assert redis.call("FCALL", "seven", 0) == 7


# DUMP of Redis 8.8. The stream has three entries, the last by XADD IDMP. XNACK released 1-1 in group g and 2-1 in
# group h, where a consumer with the empty name has 1-1. The array has an element of each form.
STREAM_14 = bytes.fromhex(
    "1b0110000000000000000100000000000000013c3c0000001400030100010101816102000102010001000181620204010201010100018162"
    "0204010201f4e8fef3b6a201000009dfff028162020401ff0381000001a2b6f3fee900010100000302016702010202000000000000000100"
    "0000000000000100000000000000000100000000000000020000000000000001e7fef3b6a201000001010163e7fef3b6a2010000e7fef3b6"
    "a201000001000000000000000200000000000000010100000000000000010000000000000001016802010202000000000000000100000000"
    "00000001e7fef3b6a201000001000000000000000200000000000000010000000000000000010200e7fef3b6a2010000e7fef3b6a2010000"
    "01000000000000000100000000000000010163e8fef3b6a2010000e8fef3b6a2010000000100000000000000020000000000000001406440"
    "6401017001016a81000001a2b6f3fee90002000e00bcc2ee9e5d921c1b"
)
ARRAY_14 = bytes.fromhex(
    "1c040103000301780101010000000000000002020000000000000c4003000b6c6f6e675f737472696e670e0077e8af63b4d9f425"
)
# DUMP of Valkey 9.1: the field a has a time to live, b has none.
HASH_80 = bytes.fromhex("16020161c00100409452a30300000162c002ffffffffffffffff5000d7c8efad4b632bce")


@test
def values_and_files_of_redis_8_and_valkey_9_are_read() -> None:
    def item(key: bytes, payload: bytes) -> bytes:
        return payload[:1] + bytes([len(key)]) + key + payload[1:-10]

    def imported(*parts: bytes) -> tuple[int, dict[str, Any], str]:
        with tempfile.NamedTemporaryFile() as file:
            file.write(b"".join(parts) + b"\xff" + bytes(8))
            file.flush()
            return ctl(node, "import", "rdb", file.name)

    with Node("--node.threads=1", "--cluster.total_partitions=2").start() as node:
        ours = Resp(node.ports["resp"])
        ours.call("RESTORE", "s1", 0, STREAM_14)
        ours.call("RESTORE", "h1", 0, HASH_80)
        assert "does not take an array" in command_error(ours, "RESTORE", "a", 0, ARRAY_14)
        until = b"\xfc" + (4102444800000).to_bytes(8, "little")
        of_module = b"\xf3\x01name\x05\x02xy\x00"
        before_type_27 = b"\x1a\x02s0" + bytes(10) + b"\x01\x01" + bytes(3)  # an empty stream of Redis 8.6
        parts = item(b"a", ARRAY_14), before_type_27, item(b"s2", STREAM_14), until, of_module, b"\x00\x01k\x01v"
        code, end, said = imported(b"REDIS0014", *parts)
        assert code == 1 and end["keys"] == 3 and "an array): a" in said and "module data" in said, (end, said)
        assert ours.call("PEXPIRETIME", "k") == 4102444800000 and ours.call("TYPE", "s0") == b"stream"
        assert imported(b"VALKEY080", item(b"h2", HASH_80))[0] == 0
        for stream, fields in (("s1", "h1"), ("s2", "h2")):
            entries, _, _, pending = stream_of(ours, stream.encode())
            assert len(entries) == 3 and pending[b"g"] == [(b"1-1", b"", 1), (b"2-1", b"c", 1)], pending
            assert pending[b"h"][:2] == [(b"1-1", b"", 1), (b"2-1", b"", 1)], pending
            assert ours.call("XAUTOCLAIM", stream, "g", "d", 10**12, 0, "JUSTID")[1] == [b"1-1"]
            assert ours.call("HPEXPIRETIME", fields, "FIELDS", 2, "a", "b") == [4000000000000, -1]
            assert ours.call("HMGET", fields, "a", "b") == [b"1", b"2"]
        for head, payload in ((b"REDIS0012", HASH_80), (b"VALKEY080", STREAM_14)):  # the other means another type
            code, _, said = imported(head, item(b"foreign", payload))
            assert code == 1 and "unknown type" in said and ours.call("EXISTS", "foreign") == 0, said


@test
def a_running_redis_is_followed_until_it_is_left() -> None:
    with Redis() as redis, Node() as node:
        fill(redis)
        redis.call("SET", "stays", 1)
        node.start()
        ours = Resp(node.ports["resp"])
        where = redis.sock.getpeername()
        command = [os.path.join(BUILD, "gomsgctl"), "-d", node.data, "--json", "import", "redis", "%s:%d" % where[:2]]
        moving = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        assert moving.stderr is not None
        said = ""
        while "changes are replicated from now on" not in said:
            line = moving.stderr.readline()
            assert line, said
            said += line
        redis.call("DEL", "text", "words")
        redis.call("RENAME", "list", "renamed")
        redis.call("SORT", "renamed", "ALPHA", "STORE", "sorted")  # where its key is, only Redis knows
        redis.call("EVAL", "for i = 1, 300 do redis.call('HSET', KEYS[1], i, i) end", 1, "small")
        redis.call("PEXPIREAT", "large", 4102444800000)
        redis.call("SELECT", 5)
        redis.call("SET", "elsewhere", 1)
        redis.call("MOVE", "elsewhere", 6)
        redis.call("SELECT", 0)
        moving.send_signal(signal.SIGINT)
        out, rest = moving.communicate()
        assert moving.returncode == 0, said + rest
        everything = json.loads(out)[-1]
        assert everything["there"] == everything["here"] > 10, out
        assert all_databases(ours) == all_databases(redis)


def import_after(node: Node, redis: Resp, changes: list[tuple[Any, ...]], *flags: str) -> tuple[int, Any, str]:
    """Exit code, rows by family and messages of an import behind whose back the node's keys are changed."""
    where = "%s:%d" % redis.sock.getpeername()[:2]
    command = [os.path.join(BUILD, "gomsgctl"), "-d", node.data, "--json", "import", "redis", *flags, where]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as moving:
        assert moving.stderr is not None
        try:
            assert any("changes are replicated from now on" in line for line in moving.stderr)
            ours = Resp(node.ports["resp"])
            for change in changes:
                ours.call(*change)
        finally:
            moving.send_signal(signal.SIGINT)
        out, said = moving.communicate()
    return moving.returncode, {row["family"]: row for row in json.loads(out)}, said


@test
def values_that_differ_are_found_though_the_counts_agree() -> None:
    with Redis() as redis, Node() as node:
        fill(redis)
        pairs = [n for i in range(700) for n in (i / 7, i)]
        redis.call("SET", "string:1", "x" * 200000)
        redis.call("RPUSH", "list:1", *range(700))
        redis.call("SADD", "set:1", *range(700))
        redis.call("HSET", "hash:1", *pairs)
        redis.call("HSET", "swapped:1", "a", 1, "b", 2)
        redis.call("ZADD", "zset:1", *pairs)
        redis.pipeline([("XADD", "stream:1", f"1-{i}", "f", i) for i in range(700)])
        redis.call("SET", "time:1", 1, "EX", 100000)
        redis.call("SET", "gone:1", 1, "EX", 100000)
        node.start()
        code, rows, said = import_after(node, redis, [])
        assert code == 0 and all(row["there_checksum"] == row["here_checksum"] for row in rows.values()), (rows, said)
        changes: list[tuple[Any, ...]] = [
            ("SETRANGE", "string:1", 199999, "y"),
            ("LSET", "list:1", 699, "other"),
            ("SREM", "set:1", 5),
            ("HSET", "hash:1", 0.0, "other"),
            ("HSET", "swapped:1", "a", 2, "b", 1),
            ("ZINCRBY", "zset:1", 1e-9, 699),
            ("XDEL", "stream:1", "1-698"),
            ("PERSIST", "time:1"),
            ("RENAME", "gone:1", "gone:2"),
        ]
        code, rows, said = import_after(node, redis, changes)
        assert code == 1 and all(row["there"] == row["here"] for row in rows.values()), (rows, said)
        differing = {name for name, row in rows.items() if row["there_checksum"] != row["here_checksum"]}
        assert differing == {change[1][:-1] for change in changes} | {"all keys"}, rows
        assert rows["all keys"]["differing"] == len(changes) and all(change[1] in said for change in changes), said
        code, rows, said = import_after(node, redis, changes, "--no-checksum")
        assert code == 0 and set(rows["all keys"]) == {"family", "there", "here"}, (rows, said)
        # Neither a key that only the node has nor keys that expire all the while are a difference.
        redis.pipeline([("SET", f"brief:{i}", i, "PX", 1 + i // 4) for i in range(8000)])
        code, rows, said = import_after(node, redis, [("SET", "string:ours", 1)])
        assert code == 0 and rows["all keys"]["differing"] == 0, (rows, said)


@test
def a_damaged_file_changes_nothing() -> None:
    with Node() as node, tempfile.TemporaryDirectory() as folder:
        node.start()
        ours = Resp(node.ports["resp"])
        ours.pipeline([("SET", f"key {i}", i) for i in range(1000)])
        path = os.path.join(folder, "file")
        code, _, said = ctl(node, "export", "rdb", path)
        assert code == 0 and os.listdir(folder) == ["file"], said
        ours.call("FLUSHALL")
        with open(path, "rb") as f:
            whole = f.read()
        flipped = whole[:500] + bytes([whole[500] ^ 1]) + whole[501:]
        for bytes_there, why in (
            (whole[:-9], "truncated"),
            (flipped, "corrupt"),
            (b"REDIS0099" + whole[9:], "version 99"),
            (b"*1\r\n", "not a Redis RDB file"),
            (b"", "empty"),
        ):
            with open(path, "wb") as f:
                f.write(bytes_there)
            code, _, said = ctl(node, "import", "rdb", path)
            assert code == 1 and why in said, (why, said)
        assert ours.call("DBSIZE") == 0
        code, _, said = ctl(node, "import", "rdb", os.path.join(folder, "missing"))
        assert code == 1 and "No such file" in said, said


@test
def keys_migrate_to_redis() -> None:
    real = Redis()
    with Node().start() as node, real as theirs:
        ours = Resp(node.ports["resp"])
        for command in (
            "SET string v PX 1000000",
            "RPUSH list a 1",
            "HSET hash f v",
            "SADD set a 1",
            "ZADD zset 1.5 a",
            "XADD stream 1-1 f v",
        ):
            ours.call(*command.split())
        keys = ours.call("KEYS", "*")
        values = [value_of(ours, key) for key in keys]
        assert ours.call("MIGRATE", "127.0.0.1", real.port, "", 0, 5000, "REPLACE", "KEYS", *keys) == b"OK"
        assert [value_of(theirs, key) for key in keys] == values
        assert ours.call("DBSIZE") == 0 and theirs.call("PTTL", "string") > 0


@test
def commands_and_parameters_of_redis_are_known() -> None:
    with Node().start() as node, Redis() as theirs:
        ours = Resp(node.ports["resp"])
        assert set(theirs.call("COMMAND", "LIST")) - set(ours.call("COMMAND", "LIST")) == set()
        assert set(theirs.call("CONFIG", "GET", "*")[::2]) - set(ours.call("CONFIG", "GET", "*")[::2]) == set()


if __name__ == "__main__":
    os.environ.setdefault("LC_ALL", "C")
    run_tests()
