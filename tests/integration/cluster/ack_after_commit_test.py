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
import site
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
import kafka_share
from access_clients import Admin
from kafka_flexible import heartbeat
from kafka_txn import Brokers, Producer, ask
from node import Node, eventually, thread_held
from resp_commands import WRITES, rows
from runner import TOP, run_tests, test
from wire import Amqp, Kafka, Resp, RespError, batch

TABLE = TOP / "protocols/resp/commands.def"
HELD_S = 0.15
LARGE = b"x" * (2 << 20)  # OFFLOAD_BYTES

# A word with @ is a key, another one in each case. This is what it holds at first; @new does not exist.
KEYS = {
    "@s": "SET @s 1 EX 9999",
    "@h": "HSETEX @h EX 9999 FIELDS 1 a 1",
    "@l": "RPUSH @l 1 2",
    "@u": "SADD @u a b",
    "@z": "ZADD @z 1 a 1 b",
    "@g": "GEOADD @g 1 1 a",
    "@p": "PFADD @p a",
    "@j": 'JSON.SET @j . {"n":2,"t":true,"s":"a","a":[1,2]}',
    "@f": "BF.ADD @f a",
    "@x": "XADD @x 1 a 1, XADD @x 2 a 1, XGROUP CREATE @x g 0, XREADGROUP GROUP g c COUNT 1 STREAMS @x >",
}
LARGE_WRITES = "SET @s $large; MSET @s 2 @new $large; RPUSH @l $large"
LONE_WRITES = "SWAPDB 3 4; FLUSHDB; FLUSHALL; MIGRATE 127.0.0.1 $port s 0 60000 REPLACE"  # they disturb other cases
# These change the topology, whose answers no thread of the log holds back.
NOT_IN_THE_LOG = "FUNCTION DELETE; FUNCTION FLUSH; FUNCTION LOAD; FUNCTION RESTORE"
NOT_IN_THE_LOG += "; FT.CREATE; FT.ALTER; FT.DROP; FT.DROPINDEX; FT.ALIASADD; FT.ALIASDEL; FT.ALIASUPDATE"
CALL = "return redis.call(unpack(ARGV))"
LIBRARY = f"#!lua name=lib\nredis.register_function('run', function(KEYS, ARGV) {CALL} end)"
numbers = itertools.count()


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


@test
def every_write_command_has_a_row():
    swept = [row.replace("-", " ") + " " for t in (WRITES, LONE_WRITES, NOT_IN_THE_LOG) for row in rows(t)]
    names = re.findall(r"^(?:SUB)?COMMAND\((\w+),[^(]*\bCMD_WRITE\b", TABLE.read_text(), re.MULTILINE)
    missing = [n for n in names if not any(re.match(n.replace("_", "[ .]") + " ", row) for row in swept)]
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


@test("slow")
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
    yield "DeleteGroups", lambda c: kafka_share.delete(c, "deleted") not in (0, not_found)
    yield "ConsumerGroupHeartbeat", lambda c: heartbeat(c, "joined", "m", names=["t"])[0]
    for group in ("altered", "forgotten"):
        assert kafka_share.alter(k, group, "t", {0: 0}) == 0
    yield "ShareGroupHeartbeat", lambda c: kafka_share.beat(c, "sharing", "m", names=["t"])[0]
    yield "AlterShareGroupOffsets", lambda c: kafka_share.alter(c, "altered", "t", {0: 1})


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
        assert kafka_share.alter(k, group, "t", {0: 0}) == kafka_share.beat(k, group, "m", names=["t"])[0] == 0
        s = kafka_share.Session(Kafka(port), "m", kafka_share.topic_id(k, "t"), group=group)
        eventually(s.fetch)
        return s

    acks, fetches, closes = map(session, ("acks", "fetches", "closes"))
    accept = (0, 0, kafka_share.ACCEPT)
    yield "ShareAcknowledge", lambda _: acks.ack(accept)
    yield "ShareAcknowledge, the last", lambda _: closes.ack(accept, epoch=-1)
    yield "ShareFetch", lambda _: (fetches.fetch(accept), fetches.code or fetches.ack_code)[1]
    yield "DeleteShareGroupOffsets", lambda c: kafka_share.forget(c, "forgotten", "t")


@test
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
    run_tests()
