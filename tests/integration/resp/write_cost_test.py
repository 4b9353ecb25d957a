"""The log and the disk space of keys follow what commands change, not the size of the values they change."""

import contextlib
import json
import random
import re
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from local_cluster import Cluster
from node import PATIENCE, Node, eventually
from node_stats_readers import MIB, disk_held, snapshot_sizes
from redis_failover_client import UNKNOWN, Client, equal
from resp_commands import WRITES, rows
from runner import run_tests, test
from wire import Resp

SMALL = 600  # bytes of log; each value below has more than 12,000
NAMES = [f"member:{i:040}" for i in range(600)]
# The keys of ack_after_commit_test.WRITES, with the elements that its commands name in the middle of large values.
VALUES = {
    "@s": [("SET", "@s", "0" * 30000, "EX", 99999)],
    "@h": [("HSET", "@h", "a", 1, *NAMES, *NAMES[::-1]), ("HEXPIRE", "@h", 99999, "FIELDS", 601, "a", *NAMES)],
    "@l": [("RPUSH", "@l", *NAMES, 1, *NAMES)],
    "@u": [("SADD", "@u", "a", *NAMES)],
    "@z": [("ZADD", "@z", 1, "a", *(w for name in NAMES for w in (2, name)))],
    "@g": [("GEOADD", "@g", 1, 1, "a", *(w for name in NAMES for w in (50, 50, name)))],
    "@p": [("PFADD", "@p", *range(5000))],
    "@j": [("JSON.SET", "@j", "$", json.dumps({"n": 2, "t": True, "s": "0" * 30000, "a": NAMES}))],
    "@f": [("BF.INSERT", "@f", "CAPACITY", 20000, "ITEMS", *NAMES)],
    "@x": [
        *(("XADD", "@x", f"1-{i}", "a", name) for i, name in enumerate(NAMES)),
        ("XADD", "@x", 2, "a", 1),
        ("XGROUP", "CREATE", "@x", "g", 0),
        ("XREADGROUP", "GROUP", "g", "c", "COUNT", 1, "STREAMS", "@x", ">"),
        ("XREADGROUP", "GROUP", "g", "many", "COUNT", 599, "STREAMS", "@x", ">"),
    ],
    "@few": [("SADD", "@few", "a", "new")],
    "@bit": [("SETBIT", "@bit", 80000, 1)],
}
REPLACED = {
    "SORT @l STORE @new": "SORT @l ALPHA LIMIT 0 1 STORE @new",
    "XAUTOCLAIM @x g d 0 0": "XAUTOCLAIM @x g d 0 0 COUNT 1",
    "COPY @s @new": "COPY @s @new REPLACE",
    "COPY @s @new DB 9": "COPY @z @new DB 9 REPLACE",
}
MORE = """
RENAME @l @h; RENAME @h @l; RENAME @u @new; RENAME @z @new; RENAME @x @new; MOVE @h 9; MOVE @x 9; LREM @l -1 1
SUNIONSTORE @u @u @few; SDIFFSTORE @u @u @few; ZUNIONSTORE @z 2 @z @few; ZDIFFSTORE @z 2 @z @few; BITOP OR @s @s @bit
ZRANGESTORE @z @z 1 -1; XGROUP DELCONSUMER @x g many; XTRIM @x MAXLEN 300; XADD @x MAXLEN 300 * a 1; LTRIM @l 300 -300
LPOP @l 300; BITFIELD @s SET u8 0 7 SET u8 200000 7; PFMERGE @p @p; FLUSHDB; FLUSHALL; SWAPDB 0 1
"""
NEED_A_SHORT_STRING = "INCR|DECR|DELEX|DELIFEQ"
CREATE_A_LARGE_VALUE = r"COPY|(BITOP NOT|PFMERGE|[SZ](DIFF|INTER|UNION)STORE) @new"
NOT_AUDITED = r"(?i)FUNCTION|GOMSG|MIGRATE|FT\."  # they write no key, or only delete some


def partitions(node):
    with contextlib.closing(Resp(node.control)) as c:
        return json.loads(c.call("GOMSG", "partitions"))


def logged_by(node, c, *command):
    before = sum(p["log_bytes"] for p in partitions(node))
    c.call(*command)
    return sum(p["log_bytes"] for p in partitions(node)) - before


def tagged(words, tag):
    return [f"{{{tag}}}{w}" if isinstance(w, str) and w.startswith("@") else w for w in words]


@test
def every_write_command_logs_only_its_change():
    cases = [REPLACED.get(row, row) for row in rows(WRITES) + rows(MORE) if not re.match(NOT_AUDITED, row)]
    with Node() as node:
        node.start()
        c = Resp(node.ports["resp"])
        for name in c.call("ACL", "CAT", "write"):
            prefix = name.decode().upper().replace("|", " ") + " "
            assert re.match(NOT_AUDITED, prefix) or any((row + " ").startswith(prefix) for row in cases), name
        c.call("SET", "short", 1)
        dump, too_large = c.call("DUMP", "short"), {}
        for tag, row in enumerate(cases):
            words = [dump if w == "$dump" else w for w in row.split()]
            setup = [command for key in VALUES if key in words for command in VALUES[key]]
            setup += [("SET", "@s", 1)] if re.match(NEED_A_SHORT_STRING, row) else []
            assert not any(isinstance(r, Exception) for r in c.pipeline([tagged(s, tag) for s in setup])), row
            if re.match(CREATE_A_LARGE_VALUE, row):  # only repeating it changes little
                assert 12000 < logged_by(node, c, *tagged(words, tag)) < 40000, row
            size = logged_by(node, c, *tagged(words, tag))
            assert size > 0 or words[0] in ("SWAPDB", "PFDEBUG"), row
            if size > (64 * SMALL if row.startswith("FLUSH") else SMALL):  # a flush writes to every partition
                too_large[row] = size
        assert too_large == {}, too_large


@test
def storing_over_a_similar_value_gives_the_result():
    r = random.Random(1)
    stores = ("SUNIONSTORE U u", "ZUNIONSTORE Z 1 z", "COPY h H REPLACE", "BITOP OR S s")
    with Node() as node:
        node.start()
        c, watcher = Resp(node.ports["resp"]), Resp(node.ports["resp"])

        def read(key):
            kind = c.call("TYPE", key)
            if kind == b"hash":
                flat = c.call("HGETALL", key)
                return sorted(zip(flat[::2], flat[1::2]))
            if kind == b"zset":
                return c.call("ZRANGE", key, 0, -1, "WITHSCORES")
            return sorted(c.call("SMEMBERS", key)) if kind == b"set" else c.call("GET", key)

        for changes in (0, 0, 1, 1, 30, 400, 0, 2):
            names = r.sample(NAMES, len(NAMES) - changes) + [r.random() for _ in range(changes)]
            scores = [r.randrange(9) if i < changes else 1 for i in range(len(names))]
            c.call("DEL", "u", "z", "h", "s")
            c.call("SADD", "u", *names)
            c.call("ZADD", "z", *(w for pair in zip(scores, names) for w in pair))
            c.call("HSET", "h", *(w for pair in zip(names, scores) for w in pair))
            c.call("SETRANGE", "s", 20000 + changes, "end")
            c.call("SETRANGE", "s", r.randrange(19000), "x" * changes)
            for key, command in zip("uzhs", stores):
                c.call("EXPIRE", key.upper(), 9999)
                watcher.call("WATCH", key.upper())
                c.call(*command.split())
                assert read(key.upper()) == read(key) and c.call("TTL", key.upper()) == -1, (command, changes)
                assert watcher.pipeline([("MULTI",), ("EXEC",)])[1] is None, (command, changes)
        node.kill()
        node.start()
        c = Resp(node.ports["resp"])
        assert all(read(key.upper()) == read(key) for key in "uzhs")


@test
def a_renamed_stream_keeps_its_groups_through_a_restart():
    with Node() as node:
        node.start()
        c = Resp(node.ports["resp"])
        c.pipeline([tagged(command, "t") for command in VALUES["@x"]])
        before = c.call("XINFO", "STREAM", "{t}@x", "FULL")
        assert c.pipeline([("SAVE",), ("RENAME", "{t}@x", "{t}y"), ("MOVE", "{t}y", 3)]) == [b"OK", b"OK", 1]
        node.kill()
        node.start()
        c = Resp(node.ports["resp"])
        assert c.pipeline([("DBSIZE",), ("SELECT", 3), ("XINFO", "STREAM", "{t}y", "FULL")]) == [0, b"OK", before]


@test("slow")
def large_data_is_not_rewritten_for_a_short_log():
    with Node() as node:
        node.start()
        c, value = Resp(node.ports["resp"]), b"v" * (MIB - 100)
        for i in range(80 + 140):
            c.call("SET", f"{{a}}{i % 80}", value)
        eventually(lambda: snapshot_sizes(node), timeout=60)
        assert len(snapshot_sizes(node)) == 1 and max(p["snapshot"] for p in partitions(node)) >= 80 + 115
        c.call("FLUSHALL")
        eventually(lambda: disk_held(node) < 8 * MIB, timeout=60)


@test("slow", "faults")
def replicas_hold_disk_in_proportion_to_their_keys():
    with Cluster(3, "--cluster.total_partitions=4", f"--cluster.failure_timeout={3 * PATIENCE:.0f}s") as cluster:
        client, value = Client(cluster), b"v" * (MIB // 4 - 100)
        for i in range(4 * 120):  # 4 MiB of keys
            key = f"key:{i % 16}"
            while client.call(key, "SET", key, value) is UNKNOWN:
                pass
        client.close()
        eventually(lambda: equal(cluster), timeout=60)
        eventually(lambda: all(disk_held(m) < (48 + 5 * 4) * MIB for m in cluster.members), timeout=60)
        assert all(0 < sum(snapshot_sizes(m)) < 80 * MIB for m in cluster.members)


if __name__ == "__main__":
    run_tests()
