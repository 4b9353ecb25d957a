#!/usr/bin/env python3
"""No write is answered before its commit (docs/operate/durability.md).

The node syncs before every answer, and its sync thread stands still. Each request has a connection of its own,
since one answer that waits holds back those behind it. Nothing has to be answered meanwhile, so a slow machine
cannot fail a test.
"""

import contextlib
import itertools
import re
import selectors
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import share_wire
from access_wire import Admin
from kafka_flexible import heartbeat
from node import Node, eventually, run_tests, thread_held
from txn_wire import Brokers, Producer, ask
from wire import Amqp, Kafka, Resp, RespError, batch

TABLE = Path(__file__).parents[2] / "protocols/resp/commands.def"
HELD_S = 0.15
LARGE = b"x" * (2 << 20)  # OFFLOAD_BYTES
FAR = 4102444800

# A word with @ is a key, another one in each case. This is what it holds at first; @new does not exist.
KEYS = {
    "@s": "SET @s 1 EX 9999",
    "@h": "HSETEX @h EX 9999 FIELDS 1 a 1",
    "@l": "RPUSH @l 1 2",
    "@u": "SADD @u a b",
    "@z": "ZADD @z 1 a 1 b",
    "@g": "GEOADD @g 1 1 a",
    "@p": "PFADD @p a",
    "@x": "XADD @x 1 a 1, XADD @x 2 a 1, XGROUP CREATE @x g 0, XREADGROUP GROUP g c COUNT 1 STREAMS @x >",
}
# Each changes something.
WRITES = f"""
DEL @s @l; UNLINK @s; EXPIRE @s 999; PEXPIRE @s 999999; EXPIREAT @s {FAR}; PEXPIREAT @s {FAR}000; PERSIST @s
EXPIRE @s -1; COPY @s @new; COPY @s @new DB 9; MOVE @s 9; RENAME @s @new; RENAMENX @s @new; SORT @l STORE @new
RESTORE @new 0 $dump; RESTORE-ASKING @new 0 $dump
APPEND @s a; DECR @s; DECRBY @s 2; DELEX @s IFEQ 1; DELIFEQ @s 1; GETDEL @s; GETEX @s PERSIST; GETSET @s 2; INCR @s
INCRBY @s 2; INCRBYFLOAT @s 1.5; MSET @s 2 @new 2; MSETEX 2 @s 2 @new 2 EX 999; MSETNX @new 1; PSETEX @s 999999 2
SET @s 2; SETEX @s 999 2; SETNX @new 1; SETRANGE @s 1 a; BITFIELD @s SET u8 0 7; BITOP NOT @new @s; SETBIT @s 9 1
HDEL @h a; HEXPIRE @h 999 FIELDS 1 a; HEXPIREAT @h {FAR} FIELDS 1 a; HGETDEL @h FIELDS 1 a; HINCRBY @h a 1
HGETEX @h PERSIST FIELDS 1 a; HINCRBYFLOAT @h a 1.5; HMSET @h b 1; HPERSIST @h FIELDS 1 a; HSET @h b 1
HPEXPIRE @h 999999 FIELDS 1 a; HPEXPIREAT @h {FAR}000 FIELDS 1 a; HSETEX @h FIELDS 1 b 1; HSETNX @h b 1
BLMOVE @l @new LEFT LEFT 0; BLMOVE @l @l LEFT RIGHT 0; BLMPOP 0 1 @l LEFT; BLPOP @new @l 0; BRPOP @l 0
BRPOPLPUSH @l @new 0; LINSERT @l AFTER 1 a; LMOVE @l @new LEFT LEFT; LMPOP 1 @l LEFT; LPOP @l; LPUSH @l a
LPUSHX @l a; LREM @l 0 1; LSET @l 0 a; LTRIM @l 0 0; RPOP @l; RPOPLPUSH @l @new; RPUSH @l a; RPUSHX @l a
SADD @u c; SDIFFSTORE @new @u; SINTERSTORE @new @u; SMOVE @u @new a; SPOP @u; SREM @u a; SUNIONSTORE @new @u
BZMPOP 0 1 @z MIN; BZPOPMAX @z 0; BZPOPMIN @z 0; ZADD @z 1 c; ZDIFFSTORE @new 1 @z; ZINCRBY @z 1 a
ZINTERSTORE @new 1 @z; ZMPOP 1 @z MIN; ZPOPMAX @z; ZPOPMIN @z; ZRANGESTORE @new @z 0 0; ZREM @z a
ZREMRANGEBYLEX @z - +; ZREMRANGEBYRANK @z 0 0; ZREMRANGEBYSCORE @z 1 1; ZUNIONSTORE @new 1 @z
GEOADD @g 2 2 b; GEORADIUS @g 1 1 9 km STORE @new; GEORADIUSBYMEMBER @g a 9 km STORE @new
GEOSEARCHSTORE @new @g FROMMEMBER a BYRADIUS 9 km; PFADD @p b; PFDEBUG TODENSE @p; PFMERGE @new @p
XACK @x g 1; XACKDEL @x g IDS 1 1; XADD @x * a 1; XAUTOCLAIM @x g d 0 0; XCLAIM @x g d 0 1; XDEL @x 1
XDELEX @x IDS 1 1; XGROUP CREATE @x h 0; XGROUP CREATECONSUMER @x g d; XGROUP DELCONSUMER @x g c
XGROUP DESTROY @x g; XGROUP SETID @x g 0; XREADGROUP GROUP g c STREAMS @x >; XREADGROUP GROUP g c STREAMS @x 0
XREADGROUP GROUP g c NOACK STREAMS @x >; XSETID @x 9; XTRIM @x MAXLEN 0
GOMSG PRODUCE topic k v; GOMSG PUBLISH $empty queue m
"""
LARGE_WRITES = "SET @s $large; MSET @s 2 @new $large; RPUSH @l $large"
LONE_WRITES = "FLUSHDB; FLUSHALL; MIGRATE 127.0.0.1 $port s 0 60000 REPLACE"  # they disturb other cases
# These change the topology, whose answers no thread of the log holds back.
NOT_IN_THE_LOG = "SWAPDB; FUNCTION DELETE; FUNCTION FLUSH; FUNCTION LOAD; FUNCTION RESTORE"
CALL = "return redis.call(unpack(ARGV))"
LIBRARY = f"#!lua name=lib\nredis.register_function('run', function(KEYS, ARGV) {CALL} end)"
numbers = itertools.count()


def rows(text):
    return re.split("; |\n", text.strip())


def with_keys(words):
    keys = [w for w in words if isinstance(w, str) and w.startswith("@")]
    return [len(keys), *keys, *words]


def plain(words):
    """What is sent and answered beforehand, and the commands whose answers must wait."""
    return [], [words]


def behind_a_read(words):
    return [], [["EXISTS", with_keys(words)[1]], words]


def only_the_read(commands, answered):
    """The answer of a read ahead of the write may leave alone."""
    return commands and commands[0][0] == "EXISTS" and answered in (b":0\r\n", b":1\r\n")


def before_a_read(words):
    return [], [words, ["STRLEN", words[1]]]


def in_a_transaction(words):
    return [["MULTI"], words], [["EXEC"]]


def in_a_script(words):
    return [], [["EVAL", CALL, *with_keys(words)]]


def in_a_function(words):
    return [], [["FCALL", "run", *with_keys(words)]]


def in_pieces(words):
    return [["MULTI"], words, ["CLIENT", "LIST", "ID", 1]], [["EXEC"]]


def failed(reply):
    return isinstance(reply, RespError) or (isinstance(reply, list) and any(map(failed, reply)))


class Sweep:
    def __init__(self, node, other):
        self.node, self.db = node, 0
        self.run([["SET", "s", 1], ["FUNCTION", "LOAD", LIBRARY]])
        (dump,) = self.run([["DUMP", "s"]])
        self.values = {"$dump": dump, "$empty": "", "$large": LARGE, "$port": other.ports["resp"]}

    def connect(self, commands=()):
        c = Resp(self.node.ports["resp"])
        said = c.pipeline([["SELECT", self.db], *commands])
        assert not failed(said), said
        return c

    def run(self, commands):
        with contextlib.closing(self.connect()) as c:
            said = c.pipeline(commands)
        assert not failed(said), said
        return said

    def spell(self, text, number):
        return [
            [f"{w}{number}" if w[0] == "@" else self.values.get(w, w) for w in command.split()]
            for command in text.split(", ")
        ]

    def fill(self, row, number):
        return [c for key, text in KEYS.items() if key in row.split() for c in self.spell(text, number)]

    def must_wait(self, cases):
        """A case is (name, connection, commands to send, answers to come)."""
        tails = {}
        for _, c, commands, _ in cases:  # the sync thread may be stopped with a lock, and the node reads no more
            data = b"".join(c.encode(*command) for command in commands)
            c.send(data[:-1024])
            tails[c] = data[-1024:]
        with selectors.DefaultSelector() as answers, thread_held(self.node.pid, "sync"):
            for name, c, commands, _ in cases:
                answers.register(c.sock, selectors.EVENT_READ, (name, commands))
                c.send(tails[c])
            time.sleep(HELD_S)
            came = [(*key.data, key.fileobj.recv(256, socket.MSG_PEEK)) for key, _ in answers.select(0)]
        early = [(name, data) for name, commands, data in came if not only_the_read(commands, data)]
        for name, c, _, count in cases:
            said = [c.reply() for _ in range(count)]
            assert not failed(said), (name, said)
            c.close()
        assert not early, early

    def writes(self, some, *ways):
        cases, filling = [], []
        for row, way in itertools.product(some, ways):
            number = next(numbers)
            filling += self.fill(row, number)
            before, held = way(*self.spell(row, number))
            cases.append((f"{way.__name__}: {row}", self.connect(before), held, len(held)))
        self.run(filling)
        self.must_wait(cases)

    def served(self, waits):
        """Each is (name, a command that blocks, the commands that serve it)."""
        cases = []
        for name, words, serving in waits:
            c = self.connect()
            c.send(c.encode(*words))
            cases += [(f"served: {name}", c, [], 1), (f"serving: {name}", self.connect(), serving, len(serving))]
        eventually(lambda: b"blocked_clients:%d\r" % len(waits) in self.run([["INFO", "clients"]])[0])
        self.must_wait(cases)


def every_write_command_has_a_row():
    swept = [row.replace("-", " ") + " " for t in (WRITES, LONE_WRITES, NOT_IN_THE_LOG) for row in rows(t)]
    names = re.findall(r"^(?:SUB)?COMMAND\((\w+),[^(]*\bCMD_WRITE\b", TABLE.read_text(), re.MULTILINE)
    missing = [n for n in names if not any(row.startswith(n.replace("_", " ") + " ") for row in swept)]
    assert len(names) > 100 and not missing, missing


def blocked_clients(sweep):
    waits = []
    for row in rows(WRITES):
        if re.match("B[LRZ]", row):
            number = next(numbers)
            waits.append((row, *sweep.spell(row, number), sweep.fill(row, number)))
    for key, option in (("own", ""), ("own2", "NOACK"), ("shared", "")):
        sweep.run([["XGROUP", "CREATE", key, "waits", "$", "MKSTREAM"]])
        row = f"XREADGROUP GROUP waits c BLOCK 0 {option} STREAMS {key} >"
        waits.append((row, row.split(), [["XADD", key, "*", "a", 1]]))
    sweep.served(waits)


def retries(sweep):
    """One of the two finds all done and writes nothing."""
    cases = []
    for value, way in itertools.product(("a", "$large"), (plain, before_a_read, in_a_transaction, in_a_script)):
        before, held = way(*sweep.spell(f"SETNX @new {value}", next(numbers)))
        cases += [(f"{way.__name__}: {value}", sweep.connect(before), held, len(held)) for _ in range(2)]
    sweep.must_wait(cases)


def shared_streams(sweep):
    sweep.run([["XADD", "shared", "*", "a", 1]])
    for group in "abcdef":
        read = f"XGROUP CREATE shared {group} 0, XREADGROUP GROUP {group} c COUNT 1 STREAMS shared >"
        sweep.values["$id"] = sweep.run(sweep.spell(read, 0))[1][0][1][0][0]
    of_groups = """XACK shared a $id; XCLAIM shared b d 0 $id; XAUTOCLAIM shared c d 0 0; XGROUP SETID shared d 0
XGROUP DESTROY shared e; XREADGROUP GROUP f c STREAMS shared >; XGROUP CREATE shared g $"""
    sweep.writes(rows(of_groups), plain)
    sweep.writes(["XADD shared * a 1"], plain, in_a_transaction)
    sweep.writes(["XTRIM shared MAXLEN 0"], plain)


def waitaof(sweep):
    """It asks for the sync itself."""
    sweep.run([["CONFIG", "SET", "log.fsync", "never"]])
    for write in ("XADD shared * a 1", "SET s 2"):
        c = sweep.connect([["WAITAOF", 1, 0, 0]])
        sweep.must_wait([(write, c, [["CLIENT", "REPLY", "SKIP"], write.split(), ["WAITAOF", 1, 0, 0]], 1)])


def redis_answers_wait():
    with Node("--log.fsync=always") as node, Node() as other:
        admin = Admin(node.start())
        admin("topics create", "topic")
        admin("topics create", "shared", "--redis-stream")
        Amqp(node.ports["amqp"]).declare("queue")
        sweep = Sweep(node, other.start())
        sweep.writes(rows(WRITES), plain, in_a_transaction, in_a_script)
        sweep.writes(["SET @s 2", "RENAME @s @new"], in_pieces)
        sweep.writes(rows(LARGE_WRITES), plain, in_a_transaction)
        blocked_clients(sweep)
        retries(sweep)
        shared_streams(sweep)
        sweep.db = 3
        sweep.writes(rows(WRITES), behind_a_read, in_a_function)
        for row, way in itertools.product(rows(LONE_WRITES), (plain, in_a_transaction)):
            sweep.run([["SET", "s", 1]])
            sweep.writes([row], way)
        sweep.db = 0
        waitaof(sweep)


# ---- Kafka: each function prepares its cases and yields (name, a request that returns its code) ----


def commit_offset(k, group):
    return ask(k, 8, 2, "sisq[s[iqs]]", (group, -1, "", -1, [("t", [(0, 1, "")])]), "[s[ih]]")[0][0][1][0][1]


def delete_offset(k, group):
    code, _, topics = ask(k, 47, 0, "s[s[i]]", (group, [("t", [(0,)])]), "hi[s[ih]]")
    return code or topics[0][1][0][1]


def produces(k):
    producer = ask(k, 22, 4, "siqh", (None, 60000, -1, -1), "ihqh")[2:]
    once = batch([b"v"], producer=(*producer, 0))
    yield "Produce, acks=1", lambda c: c.produce("t", 0, batch([b"v"]), acks=1, wait_ms=60000)[0]
    yield "Produce, idempotent", lambda c: c.produce("t", 1, once, wait_ms=60000)[0]
    records = [("t", [(1, 1)])], 60000
    yield "DeleteRecords", lambda c: ask(c, 21, 1, "[s[iq]]i", records, "i[s[iqh]]")[1][0][1][0][2]


def groups(k):
    not_found = 69  # what a repeated request hears, and takes for success
    assert commit_offset(k, "trimmed") == commit_offset(k, "deleted") == 0
    yield "OffsetCommit", lambda c: commit_offset(c, "new")
    yield "OffsetDelete", lambda c: delete_offset(c, "trimmed") not in (0, not_found)
    yield "DeleteGroups", lambda c: share_wire.delete(c, "deleted") not in (0, not_found)
    yield "ConsumerGroupHeartbeat", lambda c: heartbeat(c, "joined", "m", names=["t"])[0]
    for group in ("altered", "forgotten"):
        assert share_wire.alter(k, group, "t", {0: 0}) == 0
    yield "ShareGroupHeartbeat", lambda c: share_wire.beat(c, "sharing", "m", names=["t"])[0]
    yield "AlterShareGroupOffsets", lambda c: share_wire.alter(c, "altered", "t", {0: 1})


def transactions(port):
    steps = {
        "InitProducerId": lambda p: p.init(),
        "AddPartitionsToTxn": lambda p: p.add("t", 2)[0],
        "Produce": lambda p: p.produce("t", 2, "v"),
        "AddOffsetsToTxn": lambda p: p.add_group(p.name),
        "TxnOffsetCommit": lambda p: p.commit_offset(p.name, "t", 1),
        "EndTxn": lambda p: p.end(True),
    }
    for renews in (False, True):
        names = [name for name in steps if not (renews and name.startswith("Add"))]
        for i, name in enumerate(names):
            first = Producer(Brokers([port]), f"{name}, renews={renews}", renews)
            assert not any(steps[before](first) for before in names[:i])

            def request(_, first=first, name=name):
                p = Producer(Brokers([port]), first.name, first.renews)
                p.id, p.epoch = first.id, first.epoch
                return steps[name](p)

            yield first.name, request


def shares(k, port):
    def session(group):
        assert share_wire.alter(k, group, "t", {0: 0}) == share_wire.beat(k, group, "m", names=["t"])[0] == 0
        s = share_wire.Session(Kafka(port), "m", share_wire.topic_id(k, "t"), group=group)
        eventually(s.fetch)
        return s

    acks, fetches, closes = map(session, ("acks", "fetches", "closes"))
    accept = (0, 0, share_wire.ACCEPT)
    yield "ShareAcknowledge", lambda _: acks.ack(accept)
    yield "ShareAcknowledge, the last", lambda _: closes.ack(accept, epoch=-1)
    yield "ShareFetch", lambda _: (fetches.fetch(accept), fetches.code or fetches.ack_code)[1]
    yield "DeleteShareGroupOffsets", lambda c: share_wire.forget(c, "forgotten", "t")


def kafka_answers_wait_and_so_do_those_of_retries():
    """A retry may find all done and write nothing. Its answer vouches for the first attempt."""
    with Node("--log.fsync=always") as node:
        port = node.start().ports["kafka"]
        k = Kafka(port)
        assert k.create_topic("t", 3) == 0
        for index in range(3):
            eventually(lambda index=index: k.produce("t", index, batch([b"v"]))[0] == 0)
        repeated = [*produces(k), *groups(k), *transactions(port)]
        rounds = [*repeated, *shares(k, port)], [(f"again: {name}", request) for name, request in repeated]
        asked = {}
        with ThreadPoolExecutor(sum(map(len, rounds))) as pool, thread_held(node.pid, "sync"):
            for cases in rounds:
                asked |= {name: pool.submit(request, Kafka(port)) for name, request in cases}
                time.sleep(HELD_S)
            early = [name for name, answer in asked.items() if answer.done()]
        refused = {name: answer.result() for name, answer in asked.items() if answer.result()}
        assert not early and not refused, (early, refused)


if __name__ == "__main__":
    run_tests([every_write_command_has_a_row, redis_answers_wait, kafka_answers_wait_and_so_do_those_of_retries])
