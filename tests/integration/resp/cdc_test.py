"""Change data capture on a node alone: whoever reads the topic has the keys."""

import json
import os
import random
import site
import struct
import subprocess
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from amqp_methods import bind, count, table
from cdc_mirror import Mirror, any_command, state_of
from node import BUILD, Node, StartError, eventually
from refusals import command_error
from runner import LONG, run_tests, test
from stream_queues import STREAM
from wire import Amqp, Kafka, Resp, RespError


def enable(node, match, topic, *options):
    admin(node, "cdc", "enable", "--match", match, "--topic", topic, *options)
    return Mirror(topic, 1)


def settled(node, *mirrors):
    eventually(lambda: all(c["state"] == "live" for c in admin(node, "cdc", "list")) and not admin(node, "outbox"), 60)
    k = Kafka(node.ports["kafka"])
    for m in mirrors:
        m.poll(lambda _: k)


def news(node, m):
    """(op, event, key, value before, value after) since the last call."""
    settled(node, m)
    changes, m.changes = m.changes, []
    return [
        (c["op"], c["source"]["event"], (c["after"] or c["before"])["key"])
        + tuple((c[side] or {}).get("value") for side in ("before", "after"))
        for c in changes
    ]


def alone(*args):
    return Node("--kafka.num_partitions=1", "--cluster.total_partitions=4", "--log.fsync=never", *args)


@test
def each_way_that_a_key_changes_is_a_record():
    with alone() as node:
        r = Resp(node.start().ports["resp"])
        r.call("MSET", "user:old", "o", "other", "x")
        argv = [os.path.join(BUILD, "gomsgctl"), "--data-dir", node.data, "cdc"]
        subprocess.run(argv + ["enable", "--match", "user:*", "--topic=users", "--before"], check=True)
        m = Mirror("users", 1)
        assert news(node, m) == [("r", "set", "user:old", None, "o")]
        assert "live" in subprocess.check_output(argv + ["list"], text=True)

        r.call("HSET", "user:1", "name", "Ada")
        settled(node, m)
        change = m.changes.pop()
        source = change.pop("source")
        after = {"key": "user:1", "type": "hash", "expires_at": None, "length": 1, "value": {"name": "Ada"}}
        assert change == {"before": None, "after": after, "op": "c", "ts_ms": source["ts_ms"]}
        assert (source["name"], source["db"], source["snapshot"]) == ("users", 0, "false")

        counting = [("c", "set", "user:n", None, "1")]
        counting += [("u", "set", "user:n", str(n), str(n + 1)) for n in range(1, 6)]
        twice = "redis.call('incr', KEYS[1]) redis.call('incr', KEYS[1])"
        incr = ("INCR", "user:n")
        r.pipeline([incr, incr, ("MULTI",), incr, ("INCR", "other"), incr, ("EXEC",), ("EVAL", twice, 1, "user:n")])
        assert news(node, m) == counting

        r.pipeline([("SETNX", "user:n", 0), ("LPUSH", "user:n", 0), ("DEL", "user:none"), ("SET", "use", 1)])
        r.pipeline([("SELECT", 1), ("SET", "user:moved", "m"), ("MOVE", "user:moved", 0), ("SELECT", 0)])
        assert news(node, m) == [("c", "set", "user:moved", None, "m")]
        r.call("RESTORE", "user:moved", 10**9, r.call("DUMP", "user:1"), "REPLACE")
        assert news(node, m) == [("u", "set", "user:moved", "m", {"name": "Ada"})]
        r.call("RENAME", "user:old", "gone")
        assert news(node, m) == [("d", "del", "user:old", "o", None)]

        waiters = [Resp(node.ports["resp"]) for _ in range(2)]
        for w in waiters:
            w.send(w.encode("BLPOP", "user:q", 0))
        eventually(lambda: b"blocked_clients:2" in r.call("INFO", "clients"))
        r.call("RPUSH", "user:q", "a", "b")
        assert [c[3:] for c in news(node, m)] == [(None, ["a", "b"]), (["a", "b"], ["b"]), (["b"], None)]

        waiters[0].send(r.encode("BLMOVE", "user:ring", "user:ring", "LEFT", "RIGHT", 0))
        eventually(lambda: b"blocked_clients:1" in r.call("INFO", "clients"))
        r.pipeline([("RPUSH", "user:ring", "a", "b"), ("DEL", "user:ring")])
        assert [c[4] for c in news(node, m)] == [["a", "b"], ["b", "a"], None]

        r.pipeline([("HSET", "user:1", "x", "y"), ("HPEXPIRE", "user:1", 1, "FIELDS", 1, "x")])
        eventually(lambda: settled(node, m) or len(m.changes) == 3)
        assert news(node, m)[2] == ("u", "set", "user:1", {"name": "Ada", "x": "y"}, {"name": "Ada"})
        r.pipeline([("HPEXPIRE", "user:1", 1, "FIELDS", 1, "name"), ("PEXPIRE", "user:n", 1)])
        eventually(lambda: settled(node, m) or len(m.changes) == 4)
        assert sorted(c[:3] for c in news(node, m))[:2] == [("d", "expired", "user:1"), ("d", "expired", "user:n")]
        r.pipeline([("SET", "user:t", 1, "PXAT", 1), ("SET", "user:t", 2)])
        assert [c[:2] for c in news(node, m)][-2:] == [("d", "expired"), ("c", "set")]

        assert "captured" in command_error(r, "SWAPDB", 0, 1) and r.call("SWAPDB", 1, 2) == b"OK"
        r.call("FLUSHALL")
        assert sorted(news(node, m)) == [("d", "del", key, None, None) for key in ("user:moved", "user:t")]

        r.pipeline([("SET", f"user:{n}", "v", "EX", 1000) for n in range(50)])
        r.call("CONFIG", "SET", "maxmemory-policy", "volatile-random", "maxmemory", 1)
        eventually(lambda: r.call("DBSIZE") == 0)
        r.call("CONFIG", "SET", "maxmemory", 0)
        assert [c[1] for c in news(node, m)].count("evicted") == 50 and not m.keys

        admin(node, "cdc", "disable", "users")
        r.pipeline([("SET", "user:late", 1), ("SWAPDB", 0, 1)])
        assert news(node, m) == [] and admin(node, "cdc", "list") == []
        m = enable(node, "user:*", "swapped", "--db", 1, "--no-snapshot")
        m.strict = False
        r.pipeline([("SET", "user:late", 2), ("SELECT", 1), ("INCRBY", "user:late", 5)])
        assert news(node, m) == [("u", "set", "user:late", None, "6")]


@test("long-form")
def random_writes_are_mirrored_whole_and_by_element():
    with alone() as node:
        r = Resp(node.start().ports["resp"])
        mirrors = enable(node, "k:*", "whole", "--before"), enable(node, "k?*", "steps", "--value-max", 0)
        settled(node)
        for seed in range(200 if LONG else 4):
            rng = random.Random(seed)
            for _ in range(10):
                commands = [any_command(rng, "k:") for _ in range(50)]
                r.pipeline([("MULTI",), *commands, ("EXEC",)] if rng.random() < 0.3 else commands)
            settled(node, *mirrors)
            assert mirrors[0].state() == mirrors[1].state() == state_of(r, "k:*"), seed
        assert sum("changes" in (c["after"] or {}) for c in mirrors[1].changes) > 300


@test("slow", "long-form")
def large_values_go_in_parts_and_small_writes_stay_small():
    n = 100000 if LONG else 4000
    with alone("--kv.outbox_max_bytes=256KiB") as node:
        r = Resp(node.start().ports["resp"])
        items = [b"%040d" % i for i in range(n)]
        blob, long_key = random.Random(1).randbytes(1200000), b"k:" + b"n" * 40000
        r.pipeline(
            [
                ("SET", "k:s0", blob),
                ("HSET", "k:h0", *items, *items[::-1], blob[:70000], blob),
                ("RPUSH", "k:l0", *items),
                ("SADD", "k:e0", *items),
                ("ZADD", "k:z0", *(x for i, item in enumerate(items) for x in (i, item))),
                *(("XADD", "k:x0", "1-*", *items[i : i + 20]) for i in range(0, n, 20)),
                ("SET", long_key, "v"),
                ("SET", b"k:\xff", b"\0"),
            ]
        )
        m = enable(node, "k:*", "t", "--before")
        m.strict = False
        small = [("SETBIT", "k:s0", 9, 1), ("LPOP", "k:l0"), ("SPOP", "k:e0"), ("ZPOPMAX", "k:z0")]
        small += [("XADD", "k:x0", "1-*", "a", "b"), ("RPUSH", "k:l0", "x"), ("HINCRBY", "k:h0", "n", 1)]
        for _ in range(1000):  # beside the snapshot; a writer is refused only by the one large field
            answers = r.pipeline(small)
            assert not any(isinstance(x, RespError) for x in answers) or "behind" in str(answers)
            if admin(node, "cdc", "list")[0]["state"] == "live":
                break
        settled(node, m)
        assert m.state() == state_of(r, "k:*")
        assert sum(c["op"] == "r" and c["after"]["key"] == "k:l0" for c in m.changes) > 3

        m.strict, m.changes = True, []
        r.pipeline(small)
        settled(node, m)
        assert len(m.changes) >= 6 and all(len(json.dumps(c)) < 700 for c in m.changes), m.changes
        for command in (("COPY", "k:h0", "k:h1"), ("SET", "k:s0", blob[::-1]), ("APPEND", long_key, "w")):
            r.call(*command)
            settled(node, m)
        assert m.state() == state_of(r, "k:*")


@test("slow")
def a_long_transaction_stops_repeating_the_value():
    with alone() as node:
        r = Resp(node.start().ports["resp"])
        m = enable(node, "k", "t", "--before", "--value-max", 131072, "--no-snapshot")
        r.pipeline([("MULTI",), ("SET", "k", "v" * 100000), *[("APPEND", "k", "w")] * 1000, ("EXEC",)])
        settled(node, m)
        assert len(m.changes) == 1001 and sum("value" in c["after"] for c in m.changes) < 200
        assert m.state() == state_of(r, "k")


@test
def an_exchange_gets_them_and_a_full_outbox_refuses():
    with alone("--kv.outbox_max_bytes=4KiB") as node:
        r, c = Resp(node.start().ports["resp"]), Amqp(node.ports["amqp"])
        admin(node, "cdc", "enable", "--match", "{u}:*", "--exchange", "keys")
        settled(node)
        c.declare("gone")
        c.declare("slow", arguments=table(x_max_length=1, x_overflow="reject-publish"))
        bind(c, "gone", "keys", "del.{u}.*")
        bind(c, "slow", "keys", "*.{u}.n")
        r.pipeline([("SET", "{u}:1", "x"), ("DEL", "{u}:1")])
        eventually(lambda: count(c, "gone"))
        c.method(1, 60, 70, b"\0\0\4gone\1")
        assert c.expect(60, 71).endswith(b"\4keys\x09del.{u}.1" + struct.pack(">I", 0))
        assert json.loads(c.content())["before"]["key"] == "{u}:1"

        assert r.call("INCR", "{u}:n") == 1
        eventually(lambda: count(c, "slow") and not admin(node, "outbox"))
        done = next(n for n in range(1, 100) if isinstance(r.pipeline([("INCR", "{u}:n")])[0], RespError))
        write = "redis.call('set', KEYS[1], 1) redis.call('incr', KEYS[2])"
        for commands in (
            [("INCR", "{u}:n"), ("INCR", "{u}:n")],
            [("MSET", "other", 1, "{u}:n", 0)],
            [("SET", "{u}:n", "x" * 2000000)],
            [("MULTI",), ("SET", "other", 1), ("DEL", "{u}:n"), ("EXEC",)],
            [("EVAL", write, 2, "other", "{u}:n")],
            [("FLUSHALL",)],
        ):
            assert "capture 'keys' cannot accept changes now: a queue" in str(r.pipeline(commands)[-1]), commands
        assert r.call("MGET", "other", "{u}:n") == [None, b"%d" % done]
        assert r.call("SET", "{u}:2", 1) == r.call("SET", "other", 1) == b"OK"
        r.call("CONFIG", "SET", "maxmemory-policy", "allkeys-random", "maxmemory", 1)
        eventually(lambda: r.call("KEYS", "*") == [b"{u}:n"])
        r = Resp(node.restart().ports["resp"])
        c = Amqp(node.ports["amqp"])
        c.consume("slow", no_ack=True)
        told = [json.loads(c.delivery()[2])["after"]["value"] for _ in range(done)]
        assert told == [str(n + 1) for n in range(done)]
        assert eventually(lambda: r.pipeline([("INCR", "{u}:n")]) == [done + 1])


def limit_messages(node, topic, size):
    k = Kafka(node.ports["kafka"])
    setting = struct.pack(">i", 1) + k.string("max.message.bytes") + b"\0" + k.string(str(size))
    k.request(44, 0, struct.pack(">ib", 1, 2) + k.string(topic) + setting + b"\0")
    k.response()


@test
def a_stream_queue_of_the_exchange_is_waited_for_and_closes_no_loop():
    with alone("--kv.outbox_max_bytes=4KiB") as node:
        r, c = Resp(node.start().ports["resp"]), Amqp(node.ports["amqp"])
        admin(node, "cdc", "enable", "--match", "*", "--exchange", "keys")
        settled(node)
        c.declare("s", arguments=STREAM)
        bind(c, "s", "keys", "set.#")
        admin(node, "keys", "sink", "s")
        r.call("SET", "k", 1)
        eventually(lambda: admin(node, "keys", "sinks")[0]["skipped"] == 1)
        assert r.call("KEYS", "*") == [b"k"]
        admin(node, "keys", "unsink", "s")

        burst = [("MULTI",), ("SET", "k", "v" * 5000), ("EXEC",)] * 5
        eventually(lambda: "a queue of its exchange is too far behind" in str(r.pipeline(burst)))
        settled(node)

        limit_messages(node, "s", 2000)
        assert "a stream queue of its exchange" in command_error(r, "SET", "k", "w" * 5000)
        admin(node, "cdc", "enable", "--match", "k", "--topic", "again", "--exchange", "keys")
        admin(node, "cdc", "enable", "--match", "k", "--topic", "later")
        eventually(lambda: any(x["name"] == "later" and x["state"] == "live" for x in admin(node, "cdc", "list")))
        limit_messages(node, "s", 1000000)
        settled(node)
        assert [x["lost"] for x in admin(node, "cdc", "list")] == [0, 0, 0]


@test("long-form")
def what_would_make_too_many_records_is_refused():
    with alone() as node:
        r = Resp(node.start().ports["resp"])
        r.call("SETRANGE", "k:large", 2 << 20, "x")
        c = Amqp(node.ports["amqp"])
        c.declare("q")
        bind(c, "q", "amq.topic", "set.k.*")
        for n in range(32):
            enable(node, "k:*", "t", "--exchange", "amq.topic", "--name", n, "--no-snapshot")
        assert "32 captures" in command_error(Resp(node.control), "GOMSG", "cdc", "enable", "--match=k:*", "--topic=u")
        assert "not 64 times" in command_error(r, "SET", "k:1", "v" * (2 << 20))
        assert r.call("RENAME", "k:large", "large") == b"OK"
        for command in ("RENAME", "RENAMENX", "COPY"):
            assert "128 MiB" in command_error(r, command, "large", "k:1")
        r.call("SADD", "set", "m" * (2 << 20))
        stores = ("SUNIONSTORE", "k:1", "set"), ("ZUNIONSTORE", "k:1", 1, "set"), ("BITOP", "NOT", "k:1", "large")
        for store in stores:
            assert "large" in command_error(r, *store), store
        if LONG:
            r.sock.settimeout(300)  # the script writes 256 MiB of records before it is stopped
            endless = "while true do redis.call('incr', KEYS[1]) end"
            assert "256 MiB of records" in command_error(r, "EVAL", endless, 1, "k:n")


@test
def a_deleted_topic_begins_again_and_bad_captures_are_refused():
    with alone("--kv.captures=--match a:* --topic a; --match b:* --exchange b --name bees") as node:
        r, control = Resp(node.start().ports["resp"]), Resp(node.control)
        eventually(lambda: [c["name"] for c in admin(node, "cdc", "list")] == ["a", "bees"])
        settled(node)
        r.call("SET", "a:1", "x")
        k = Kafka(node.ports["kafka"])
        k.request(20, 1, struct.pack(">i", 1) + k.string("a") + struct.pack(">i", 10000))
        k.response()
        m = Mirror("a", 1)
        assert news(node, m) == [("r", "set", "a:1", None, "x")]
        node.restart()
        r, control = Resp(node.ports["resp"]), Resp(node.control)
        r.call("SET", "a:1", "y")
        assert news(node, m) == [("u", "set", "a:1", None, "y")]

        admin(node, "cdc", "enable", "--match", "a:*", "--topic", "a")
        for words, options in (
            ("another capture", "--match x --topic a"),
            ("selects the keys", "--topic x"),
            ("sets the target", "--match x"),
            ("the options are", "--match x --topic"),
            ("not a valid name", "--match x --topic __gomsg_audit"),
            ("not a valid name", "--match x --topic a/b"),
            ("topic exchange", "--match x --exchange amq.direct"),
            ("begins with amq.", "--match x --exchange amq.x"),
            ("no such virtual host", "--match x --exchange x --vhost none"),
            ("0 to 255", "--match x --topic x --db 256"),
            ("no such database", "--match x --topic x --db 16"),
            ("0 to 131072", "--match x --topic x --value-max -1"),
        ):
            assert words in command_error(control, "GOMSG", "cdc", "enable", *options.split()), options
        assert "no such capture" in command_error(control, "GOMSG", "cdc", "disable", "x")
        admin(node, "config", "set", "kafka.message_max_bytes", 2000)
        assert "max.message.bytes" in command_error(r, "SET", "a:1", "z")
        assert admin(node, "cdc", "list")[0]["state"] == "refusing"

        admin(node, "user", "add", "watcher", "secret", "monitoring")
        r.call("AUTH", "watcher", "secret")
        assert len(json.loads(r.call("GOMSG", "cdc", "list"))) == 2
        assert "administrator" in command_error(r, "GOMSG", "cdc", "enable", "--match", "*", "--exchange", "mine")
        assert "administrator" in command_error(r, "GOMSG", "cdc", "disable", "a")
    with alone("--kv.captures=--topic t") as node:
        try:
            node.start()
            raise AssertionError("it has started")
        except StartError as e:
            assert "kv.captures" in str(e)


@test
def a_flush_of_too_many_is_refused():
    with alone() as node:
        r = Resp(node.start().ports["resp"])
        r.call("DEBUG", "POPULATE", 100001)
        admin(node, "cdc", "enable", "--match", "key:*", "--exchange", "x", "--no-snapshot")
        assert "100000 captured keys" in command_error(r, "FLUSHDB") and r.call("DBSIZE") == 100001


if __name__ == "__main__":
    run_tests()
