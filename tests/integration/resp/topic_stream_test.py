#!/usr/bin/env python3
"""Topics that are Redis streams (docs/bridges/streams.md): three clients on one log, and a cluster with kills."""

import binascii
import contextlib
import os
import random
import select
import site
import struct
import threading
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import PASSWORD, Admin, Client, Rabbit
from amqp_cluster import formed, healthy, node_id
from corruption import cut_power
from kafka_records import create, keyed
from kafka_txn import Brokers, Producer
from node import UNREACHABLE, Node, eventually
from refusals import refusal
from runner import LONG, run_tests, test
from stream_queues import STREAM, consume, take
from wire import Amqp, Kafka, Resp, RespError, batch, crc32c, shortstr, unvarint

FOR_REDIS = STREAM + shortstr("x-redis-stream") + b"t\1"


def started(n, *topics):
    admin = Admin(n.start())
    for topic in topics:
        admin("topics create", topic, "--redis-stream")
    return Resp(n.ports["resp"]), Kafka(n.ports["kafka"])


def said(r, line):
    (reply,) = r.pipeline([line.split()])
    return str(reply) if isinstance(reply, RespError) else reply


def parts(entry_id):
    return tuple(map(int, entry_id.split(b"-")))


def values(entries):
    return [fields[-1] for _, fields in entries]


def fetched(k, topic):
    """The batches of a topic as (time of the first record, [(key, value, headers)]); checks their sums."""
    data, out, at = k.fetch(topic, 0, 0)[2], [], 0

    def number():
        nonlocal at
        n, at = unvarint(data, at)
        return n

    def field():
        nonlocal at
        n = number()
        at += max(n, 0)
        return None if n < 0 else data[at - n : at]

    while at < len(data):
        length, crc, ms, count = struct.unpack(">8xi5xI6xq22xi", data[at : at + 61])
        assert crc == crc32c(data[at + 21 : at + 12 + length])
        at += 61
        out.append((ms, []))
        for _ in range(count):
            number(), number(), number(), number()
            out[-1][1].append((field(), field(), [(field(), field()) for _ in range(number())]))
    return out


def blocked(n, line):
    admin, r = Resp(n.ports["resp"]), Resp(n.ports["resp"])
    r.id = r.call("CLIENT", "ID")
    r.send(r.encode(*line.split()))
    eventually(lambda: b" flags=b " in admin.call("CLIENT", "LIST", "ID", r.id))
    return r


@test
def three_clients_write_and_read_one_log():
    with Node() as n:
        r, k = started(n)
        c = Amqp(n.ports["amqp"])
        c.declare("s", arguments=FOR_REDIS)
        assert r.pipeline([["TYPE", "s"], ["EXISTS", "s", "s", "no"], ["TTL", "s"]]) == [b"stream", 2, -1]
        assert (said(r, "XLEN s"), said(r, "XRANGE s - +")) == (0, [])
        entries = [
            "key k value v a 1",
            "a 1 a 2",
            "a 1 value v value w key k",
            "value v x-redis-order -,0",
        ]
        ids = r.pipeline([f"XADD s * {entry}".split() for entry in entries])
        assert [parts(i)[1] for i in ids] == [0, 1, 2, 3]
        ((_, records),) = fetched(k, "s")  # one batch
        assert records == [
            (b"k", b"v", [(b"a", b"1")]),
            (None, None, [(b"a", b"1"), (b"a", b"2")]),
            (b"k", b"v", [(b"a", b"1"), (b"value", b"w"), (b"x-redis-order", b"3,1")]),
            (None, b"v", [(b"x-redis-order", b"-,0"), (b"x-redis-order", b"-,0")]),
        ]
        assert said(r, "XRANGE s - +") == [[i, entry.encode().split()] for i, entry in zip(ids, entries)]
        assert said(r, "XGROUP CREATE s g $") == b"OK"
        waiting = blocked(n, "XREAD BLOCK 0 STREAMS s $"), blocked(n, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
        foreign = [(b"k", b"kafka", [(b"h", None)]), (None, None, []), (None, b"v", [(b"x-redis-order", b"-,9")])]
        assert k.produce("s", 0, keyed(foreign, zipped=True)) == (0, 4)
        for w in waiting:
            assert [fields for _, fields in w.reply()[0][1]] == [
                [b"key", b"k", b"value", b"kafka", b"h", b""],
                [b"value", b""],
                [b"value", b"v", b"x-redis-order", b"-,9"],
            ]
        w = blocked(n, "XREAD BLOCK 0 STREAMS plain s $ $")
        c.publish("s", b"amqp")
        assert w.reply()[0][1][0][1] == [b"value", b"amqp"]
        assert take(consume(c, "s"), 8) == [b"v", b"", b"v", b"v", b"kafka", b"", b"v", b"amqp"]
        assert said(r, "DBSIZE") == 1 and b"first-entry" in said(r, "XINFO STREAM s")


@test
def records_of_every_shape_are_read():
    texts = [None, b"", b"x-", b"." * 63, b"." * 64, b"." * 8192]
    headers = [[], [(b"h", None)], [(b"", b"")], [(b"h", b"." * 64), (b"x-h", b"1")], [(b"h", b"1")] * 70]
    records = [(key, value, h) for key in texts for value in texts for h in headers]
    with Node() as n:
        r, k = started(n, "s")
        assert k.produce("s", 0, keyed(records)) == (0, 0)
        for (_, fields), (key, value, more) in zip(said(r, "XRANGE s - +"), records, strict=True):
            pairs = [pair for pair in ((b"key", key), (b"value", value)) if pair[1] is not None] + more
            assert fields == [text or b"" for pair in pairs or [(b"value", b"")] for text in pair]


@test
def a_wait_ends_as_others_do():
    with Node() as n:
        r, _ = started(n, "s")
        assert said(r, "XREAD BLOCK 20 STREAMS s $") is None
        w = blocked(n, "XREAD BLOCK 0 STREAMS s +")
        first = [[b"s", [[said(r, "XADD s * a 1"), [b"a", b"1"]]]]]
        assert w.reply() == said(r, "XREAD STREAMS s +") == first
        w = blocked(n, "XREAD BLOCK 0 STREAMS plain s $ $")
        added = said(r, "XADD plain * a 1")
        assert w.reply() == [[b"plain", [[added, [b"a", b"1"]]]]]
        for how, reply in ("TIMEOUT", "None"), ("ERROR", "UNBLOCKED"):
            w = blocked(n, "XREAD BLOCK 0 STREAMS s $")
            eventually(lambda w=w, how=how: r.call("CLIENT", "UNBLOCK", w.id, how) == 1)
            assert str(w.reply()).startswith(reply) and w.call("PING") == b"PONG"
        blocked(n, "XREAD BLOCK 0 STREAMS s $").close()
        eventually(lambda: b"blocked_clients:0" in r.call("INFO", "clients"))
        said(r, "XGROUP CREATE s g $")
        w = blocked(n, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
        k = Kafka(n.ports["kafka"])
        k.request(20, 1, struct.pack(">i", 1) + k.string("s") + struct.pack(">i", 5000))
        k.response()
        assert str(w.reply()).startswith("NOGROUP")
        eventually(lambda: said(r, "KEYS s") == [])
        assert said(r, "SET s free") == b"OK"


@test
def a_wait_may_begin_before_its_topic():
    with Node() as n:
        r, _ = started(n)
        said(r, "XADD plain * old 1")
        first, both = blocked(n, "XREAD COUNT 1 BLOCK 0 STREAMS s $"), blocked(n, "XREAD BLOCK 0 STREAMS plain t $ $")
        first.send(first.encode("ECHO", "behind"))
        timed = blocked(n, "XREAD BLOCK 1500 STREAMS t $")
        for topic in "st":
            Admin(n)("topics create", topic, "--redis-stream")
        added = r.pipeline([["XADD", "s", "*", "n", i] for i in range(2)])
        assert first.reply() == [[b"s", [[added[0], [b"n", b"0"]]]]] and first.reply() == b"behind"
        assert timed.reply() is None
        added = said(r, "XADD plain * new 1")
        assert both.reply() == [[b"plain", [[added, [b"new", b"1"]]]]]


@test
def ids_ascend_whatever_producers_say_and_stay_over_a_kill():
    now = int(time.time() * 1000)
    times = [now - 5000, now + 600_000, now - 9000, -1]
    with Node() as n:
        r, k = started(n, "s")
        for ms in times:
            assert k.produce("s", 0, batch([b"x"], timestamp=ms))[0] == 0
        assert [ms for ms, _ in fetched(k, "s")] == times, "Kafka's consumers get the producer's times"
        said(r, "XGROUP CREATE s g 0")
        before = said(r, "XREADGROUP GROUP g c STREAMS s >")
        assert [parts(i) for i, _ in before[0][1]] == [(times[0], 0), (times[1], 1), (times[1], 2), (times[1], 3)]
        n.kill()
        r, k = started(n)
        for path in Path(n.data).glob("p-*/topic/s-0/*"):
            with path.open("rb") as f:
                os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        assert said(r, "XREADGROUP GROUP g c STREAMS s 0") == before
        assert parts(said(r, "XADD s * a 1")) == (times[1], 4)
        assert len(said(r, "XREADGROUP GROUP g c STREAMS s >")[0][1]) == 1


@test
def only_committed_transactions_are_read():
    with Node() as n:
        r, _ = started(n, "s")
        brokers = Brokers([n.ports["kafka"]])
        one, two = Producer(brokers, "one", False), Producer(brokers, "two", False)
        assert (one.init(), two.init()) == (0, 0)
        w = blocked(n, "XREAD BLOCK 0 COUNT 1 STREAMS s $")
        assert (one.send("s", 0, "x"), two.send("s", 0, "a"), two.end(True)) == (0, 0, 0)
        said(r, "XADD s * value b")
        assert said(r, "XRANGE s - +") == [], "all is behind an open transaction"
        assert (one.end(False), one.send("s", 0, "c"), one.end(True)) == (0, 0, 0)
        assert (two.send("s", 0, "y"), two.end(False)) == (0, 0)
        eventually(lambda: said(r, "XLEN s") == 9)
        assert values(w.reply()[0][1]) == [b"a"]
        entries = said(r, "XRANGE s - +")
        assert values(entries) == [b"a", b"b", b"c"]
        assert said(r, "XREVRANGE s + - COUNT 2") == entries[:0:-1]
        assert said(r, "XINFO STREAM s")[-3::2] == entries[::2]
        assert said(r, "XREAD STREAMS s +") == [[b"s", entries[-1:]]]
        for at, (i, _) in enumerate(entries):
            assert r.call("XRANGE", "s", i, "+") == entries[at:]
            ms = parts(i)[0]
            assert r.call("XRANGE", "s", ms, ms) == [e for e in entries if parts(e[0])[0] == ms]
        assert "MAXLEN together with Kafka transactions" in said(r, "XTRIM s MAXLEN 2")


@test("slow", "long-form")
def it_answers_as_an_ordinary_stream_with_the_same_entries():
    seed = random.randrange(1 << 30)
    dice, ids, ms = random.Random(seed), [], int(time.time() * 1000) - 1000_000

    def some_id():
        i_ms, offset = parts(dice.choice(ids))
        near = f"{i_ms + dice.randint(-1, 1)}-{max(0, offset + dice.randint(-9, 9))}"
        return dice.choice([f"{i_ms}-{offset}"] * 4 + [near, near, str(i_ms), "0"])

    def grow():
        nonlocal ms
        ms += dice.choice([0, 0, 1, 7, -3])
        size = dice.choice([1, 1, 30, 3000])
        records = [(None, b"%d" % (len(ids) + i) + b"." * size, []) for i in range(dice.choice([1, 1, 2, 9]))]
        assert k.produce("s", 0, keyed(records, ms=ms, zipped=dice.random() < 0.2)) == (0, len(ids))
        top = max([ms] + [parts(i)[0] for i in ids[-1:]])
        for _, value, _ in records:
            ids.append(r.call("XADD", "twin", f"{top}-{len(ids)}", "value", value))

    def command():
        count, who = f"COUNT {dice.choice([1, 2, 5, 40])}", dice.choice("ab")
        many = " ".join(some_id() for _ in range(4))
        return dice.choice(
            [
                f"XRANGE KEY {some_id()} {some_id()} {dice.choice([count, ''])}",
                f"XRANGE KEY ({some_id()} + {count}",
                f"XREVRANGE KEY {some_id()} {dice.choice(['-', some_id()])} {dice.choice([count, ''])}",
                f"XREAD {count} STREAMS KEY {some_id()}",
                f"XREADGROUP GROUP g {who} {count} STREAMS KEY >",
                f"XREADGROUP GROUP g {who} {count} STREAMS KEY {some_id()}",
                f"XACK KEY g {many}",
                f"XCLAIM KEY g {who} 0 {many} {dice.choice(['', 'FORCE', 'JUSTID'])}",
                f"XAUTOCLAIM KEY g {who} {dice.choice([0, 0, 9999999])} {some_id()} {count}",
                "XPENDING KEY g",
                "XLEN KEY",
                dice.choice(
                    [f"XGROUP SETID KEY g {some_id()}"] * 5
                    + [f"XTRIM KEY MINID {dice.choice(ids[: len(ids) // 3 + 1]).decode()}", "XTRIM KEY MAXLEN 150"]
                ),
            ]
        )

    with Node() as n:
        r, k = started(n, "s")
        said(r, "XGROUP CREATE s g 0")
        said(r, "XGROUP CREATE twin g 0 MKSTREAM")
        for step in range(20000 if LONG else 1200):
            if step % 10 == 0:
                grow()
            line = command()
            ours, theirs = (said(r, line.replace("KEY", key)) for key in ("s", "twin"))
            assert repr(ours) == repr(theirs).replace("b'twin'", "b's'"), (seed, step, line)


@test
def consumers_of_a_group_share_cold_and_compressed_batches():
    with Node() as n:
        r, k = started(n, "s")
        texts = [b"%d" % i + b"." * 5000 for i in range(1500)]
        for at in range(0, len(texts), 100):
            assert k.produce("s", 0, keyed([(None, t, []) for t in texts[at : at + 100]], zipped=True))[0] == 0
        said(r, "XGROUP CREATE s g 0")
        crowd, got = [Resp(n.ports["resp"]) for _ in range(8)], []
        while len(got) < len(texts):
            for i, c in enumerate(crowd):
                c.send(c.encode("XREADGROUP", "GROUP", "g", i, "COUNT", 7, "STREAMS", "s", ">"))
            leaver = Resp(n.ports["resp"])
            leaver.send(leaver.encode("XREVRANGE", "s", "+", "-", "COUNT", 1))
            leaver.close()
            got += [entry for c in crowd for _, entries in c.reply() or [] for entry in entries]
        assert values(sorted(got, key=lambda entry: parts(entry[0]))) == texts
        assert said(r, "XINFO GROUPS s")[0][-4:] == [b"entries-read", len(texts), b"lag", 0]
        assert 0 < len(said(r, "XREAD STREAMS s 0")[0][1]) < len(said(r, "XRANGE s - +")) == len(texts)


@test
def what_a_log_cannot_do_is_refused_by_name():
    with Node() as n:
        r, k = started(n, "s")
        assert said(r, "XGROUP CREATE s g 0") == b"OK"
        added = said(r, "XADD s * a 1").decode()
        for line, words in {
            "XADD s 9999999999999-0 a 1": "an id other than *",
            "XDEL s " + added: "'xdel'",
            "XSETID s 1-1": "'xsetid'",
            "DEL other s": "'del'",
            "RENAME other s": "'rename'",
            "EXPIRE s 1": "'expire'",
            "WATCH s": "'watch'",
            "SET s x": "WRONGTYPE 'set'",
            "MSET a 1 s x": "WRONGTYPE 'mset'",
            "XREAD STREAMS s s 0 0": "naming it twice",
            "XREADGROUP GROUP g c CLAIM 0 STREAMS s >": "with CLAIM",
            "XTRIM s MAXLEN 0 ACKED": "ACKED",
        }.items():
            assert words in said(r, line) and said(r, line).endswith("the key 's' is a topic"), line
        for size in 1_500_000, 3_000_000:
            long = r.pipeline([["XADD", "s", "*", "a", b"." * size], ["SET", "s", b"." * size]])
            assert "max.message.bytes" in str(long[0]) and "WRONGTYPE" in str(long[1])
        replies = r.pipeline([["MULTI"], ["SET", "a", 1], ["XADD", "s", "*", "a", 1], ["EXEC"], ["GET", "a"]])
        assert "in a transaction" in str(replies[2]) and "EXECABORT" in str(replies[3]) and replies[4] is None
        assert "or a script" in str(r.pipeline([["EVAL", "return redis.call('XLEN', KEYS[1])", 1, "s"]])[0])
        said(r, "XREADGROUP GROUP g c STREAMS s >")
        assert r.pipeline([["MULTI"], ["SET", "a", 1], ["XACK", "s", "g", added], ["EXEC"]])[3] == [b"OK", 1]
        assert said(r, "XLEN s") == 1
        assert r.pipeline([["SELECT", 1], ["SET", "s", "x"]]) == [b"OK"] * 2
        assert "'copy'" in said(r, "COPY s s DB 0 REPLACE") and "'move'" in said(r, "MOVE s 0")
        assert (said(r, "COPY s s DB 2"), said(r, "SELECT 0"), len(said(r, "XINFO GROUPS s"))) == (1, b"OK", 1)

        create(k, "a", {"redis.stream": "true"})
        assert transaction(r, "GET a") == [b"1"]
        assert (said(r, "GET a"), said(r, "DEL a"), said(r, "TYPE a")) == (b"1", 1, b"stream")
        assert "one partition" in said(r, "GOMSG topics create b --redis-stream --partitions 2")
        assert k.create_topic("plain", 1) == 0
        assert "is not a Redis stream" in refusal(Amqp(n.ports["amqp"]).declare, "plain", arguments=FOR_REDIS)
        for topic, name, value, words in (
            ("s", "redis.stream", "false", b"cannot be changed"),
            ("plain", "redis.stream", "true", b"cannot be changed"),
            ("s", "cleanup.policy", "compact", b"cannot be compacted"),
        ):
            change = struct.pack(">i", 1) + k.string(name) + b"\0" + k.string(value)
            k.request(44, 0, struct.pack(">ib", 1, 2) + k.string(topic) + change + b"\0")
            assert words in k.response()
        k.request(37, 0, struct.pack(">i", 1) + k.string("s") + struct.pack(">iiib", 2, -1, 5000, 0))
        assert b"has one partition" in k.response()


def transaction(r, *lines):
    reply = r.pipeline([["MULTI"], *(line.split() for line in lines), ["EXEC"]])[-1]
    return str(reply) if isinstance(reply, RespError) else reply


@test
def a_transaction_of_xadds_is_one_batch_or_nothing():
    add, large = "XADD s * value v", "XADD s * value " + "." * 600_000
    with Node() as n:
        r, k = started(n, "s", "t")
        ids = transaction(r, *(f"XADD s * value {i}" for i in range(100)))  # it opens the log
        assert said(r, "XRANGE s - +") == [[i, [b"value", b"%d" % at]] for at, i in enumerate(ids)]
        assert [len(records) for _, records in fetched(k, "s")] == [100]
        for lines, words in (
            ([add, "XADD s 1-1 a 1", add], "an id other than *"),
            (["XADD s * a 1 b", add], "wrong number of arguments"),
            ([add, "XADD s MINID 1 * a 1"], "MINID in a transaction"),
            ([large] * 2, "max.message.bytes"),
            ([large] * 4, "max.message.bytes"),
            ([add, "SET a 1"], "previous errors"),
            ([add, "XADD t * a 1"], "previous errors"),
            (["XADD plain * a 1", add], "previous errors"),
        ):
            reply = transaction(r, *lines)
            assert reply.startswith("EXECABORT") and words in reply, (words, reply)
        r.pipeline([["WATCH", "w"], ["SET", "w", 1]])
        assert transaction(r, add) is None
        r.pipeline([["MULTI"], add.split(), ["DISCARD"]])
        assert transaction(r, "EXISTS a plain", "DEL w") == [0, 1]
        assert (said(r, "XLEN s"), said(r, "XLEN t")) == (100, 0)
        ids = transaction(r, add, "XADD s MAXLEN 1 * a 1", "XADD s MAXLEN 50 * a 1", add)
        assert [i for i, _ in said(r, "XRANGE s - +")] == ids[1:]


@test
def a_power_cut_takes_nothing_that_was_read_at_level_quorum():
    with Node("--kv.ack=quorum", "--log.fsync_interval=1h") as n:
        r, k = started(n, "s")
        said(r, "XADD s * value synced")
        assert k.produce("s", 0, batch([b"not yet"]), acks=1) == (0, 1)
        entries = said(r, "XRANGE s - +")
        n.kill()
        cut_power(n)
        assert said(started(n)[0], "XRANGE s - +") == entries


@test
def a_key_is_no_way_around_its_topics_rules():
    with Node() as n:
        started(n, "pay")
        admin, bob = Admin(n), Resp(n.ports["resp"])
        admin.user("ada")
        admin.user("bob")
        admin.call("ACL", "SETUSER", "bob", "on", "+@all", "~*")
        bob.call("AUTH", "bob", PASSWORD)
        assert parts(said(bob, "XADD pay * a 1"))[1] == 0
        admin("acl add ada all topic:pay")
        for line in "XADD pay * a 1", "XRANGE pay - +", "XGROUP CREATE pay g 0", "XTRIM pay MAXLEN 0":
            assert said(bob, line).startswith("NOPERM"), line
        admin("acl add bob read,write topic:pay")
        assert parts(said(bob, "XADD pay * a 1"))[1] == 1
        assert said(bob, "XADD pay MAXLEN 0 * a 1").startswith("NOPERM")
        assert "NOPERM" in transaction(bob, "XADD pay * a 1", "XADD pay MAXLEN 0 * a 1")
        assert len(said(bob, "XRANGE pay - +")) == 2
        admin.call("ACL", "SETUSER", "bob", "resetkeys", "%R~*")
        assert said(bob, "XADD pay * a 1").startswith("NOPERM")
        assert "may use all keys" in refusal(Rabbit(n, "bob").declare, "queued", arguments=FOR_REDIS)
        with contextlib.suppress(AssertionError):
            create(Client(n, "bob"), "queued", {"redis.stream": "true"})
        assert [t["name"] for t in admin("topics")] == ["pay"]
        admin("permission set bob / ^$ ^$ ^$")
        Rabbit(n, "ada").declare("queued", arguments=FOR_REDIS)
        assert said(bob, "XRANGE queued - +").startswith("NOPERM")


class Load(threading.Thread):
    """Runs `step` again and again on whichever node leads the key."""

    def __init__(self, cluster, step):
        super().__init__(daemon=True)
        self.cluster, self.step, self.steps, self.ending = cluster, step, 0, False
        self.start()

    def run(self):
        while not self.ending:
            try:
                r = leader(self.cluster).resp(timeout=5)
                while not self.ending:
                    self.step(r)
                    self.steps += 1
            except (OSError, EOFError, RespError, AttributeError):
                time.sleep(0.02)

    def goes_on(self):
        before = self.steps
        eventually(lambda: self.steps > before + 3)


SLOT = binascii.crc_hqx(b"s", 0) % 16384


def leader(cluster):
    return cluster.leader_of_slot(SLOT)


@test("slow", "long-form", "faults")
def nothing_is_lost_or_doubled_through_kills_and_handovers():
    added, read, numbers = {}, [], iter(range(1 << 60))

    def add(r):
        texts = [b"%d" % next(numbers) for _ in range(5)]
        adds = [["XADD", "s", "*", "value", t] for t in texts]
        in_multi = int(texts[0]) % 2
        adds = [["MULTI"], *adds, ["EXEC"]] if in_multi else adds
        *ids, last = r.pipeline([*adds, ["XREVRANGE", "s", "+", "-", "COUNT", 1]])
        if in_multi:
            ids = ids[-1] if isinstance(ids[-1], list) else []
        added.update((i, text) for i, text in zip(ids, texts) if isinstance(i, bytes))
        if isinstance(last, RespError):
            raise last

    def work(r):
        for start in "0", ">":
            for _, entries in r.call("XREADGROUP", "GROUP", "g", "c", "BLOCK", 100, "STREAMS", "s", start) or []:
                read.extend((start, i, fields[1]) for i, fields in entries)
                if entries:
                    r.call("XACK", "s", "g", *(i for i, _ in entries))

    with formed(kv_ack="quorum") as cluster:
        cluster.living()[0].ctl("topics", "create", "s", "--redis-stream")
        partition = SLOT * len(cluster.living()[0].ctl("cluster", "partitions")) // 16384
        assert leader(cluster).kafka().produce("s", 0, batch([b"-1"])) == (0, 0), "one node leads key and topic"
        assert leader(cluster).resp().call("XGROUP", "CREATE", "s", "g", 0) == b"OK"
        clients = Load(cluster, add), Load(cluster, work)
        for _ in range(10 if LONG else 1):
            eventually(lambda: healthy(cluster), retry=UNREACHABLE)
            to = next(node for node in cluster.living() if node is not leader(cluster))
            move = "cluster", "transfer-leader", partition, node_id(cluster, to)
            eventually(
                lambda to=to, move=move: to.ctl(*move, check=False) and leader(cluster) is to,
                every=0.1,
                retry=UNREACHABLE,
            )
            for c in clients:
                c.goes_on()
            to.kill()
            for c in clients:
                c.goes_on()
            if LONG:
                to.start()
        clients[0].ending = True
        clients[0].join(30)
        stored = leader(cluster).kafka(timeout=20).read_all("s", 0)
        eventually(lambda: len({i for _, i, _ in read}) == len(stored))
        clients[1].ending = True
        clients[1].join(30)
        entries = {i: text for _, i, text in read}
        assert added.items() <= entries.items(), "lost, or under another id"
        assert sorted((parts(i)[1], text) for i, text in entries.items()) == stored
        assert [int(text) for _, text in stored] == sorted({int(text) for _, text in stored})
        new = [parts(i) for start, i, _ in read if start == ">"]
        assert new == sorted(set(new)), "delivered as new twice, or out of order"


@test("slow", "faults")
def an_id_is_told_only_when_it_is_committed():
    with formed() as cluster:
        cluster.living()[0].ctl("topics", "create", "s", "--redis-stream")
        first = leader(cluster)
        r, others = first.resp(timeout=20), [node for node in cluster.living() if node is not first]
        assert "MOVED" in said(others[0].resp(), "XADD s * a 1")
        added, entries = r.pipeline([["XADD", "s", "*", "a", 1], ["XRANGE", "s", "-", "+"]])
        assert entries == [[added, [b"a", b"1"]]], "a client reads what it has added"
        for node in others:
            node.pause()
        r.send(r.encode("XADD", "s", "*", "a", "in doubt"))
        logs = list(Path(first.data).glob("p-*/topic/s-0/*.log"))
        # A leader whose lease has ended meanwhile refuses it.
        eventually(
            lambda: any(b"in doubt" in p.read_bytes() for p in logs) or select.select([r.sock], [], [], 0)[0],
        )
        assert said(first.resp(), "XLEN s") != 2
        first.kill()
        try:
            reply = r.reply()
        except (OSError, EOFError):
            reply = None
        assert not isinstance(reply, bytes)
        for node in others:
            node.resume()


if __name__ == "__main__":
    run_tests()
