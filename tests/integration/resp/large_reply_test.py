#!/usr/bin/env python3
"""GET sends a large value without copying it. The reply stays intact and counts towards the memory limit."""

import random
import select
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import Node, eventually
from peak_memory import MIB, PeakMemory
from runner import KEEPS_FREED_MEMORY, run_tests, skip_if_sanitized, test
from wire import Resp, RespError

VALUE = random.Random(1).randbytes(8 * MIB)  # more than the socket buffers hold
LIMIT = 96 * MIB
POISON = {"MALLOC_CONF": "junk:free"}


def start_get(node: Node, key: str = "k") -> Resp:
    """A client that has not read its reply yet."""
    reader: Resp = node.resp(60)
    reader.send(reader.encode("GET", key))
    eventually(lambda: select.select([reader.sock], [], [], 0)[0])
    return reader


@test
def readers_share_one_value() -> None:
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with Node().start() as node, PeakMemory(node) as memory:
        c = node.resp(60)
        c.call("SET", "k", VALUE)
        c.call("MEMORY", "PURGE")
        before = memory.now()
        readers = [start_get(node) for _ in range(8)]
        assert memory.now() - before < 2 * len(VALUE)
        assert all(reader.reply() == VALUE for reader in readers)


@test
def a_reply_outlives_every_change_of_its_key() -> None:
    changes = [
        (("SET", "k", VALUE[::-1]), b"OK", VALUE[::-1]),
        (("APPEND", "k", "end"), len(VALUE) + 3, VALUE + b"end"),
        (("SETRANGE", "k", len(VALUE) - 3, "end"), len(VALUE), VALUE[:-3] + b"end"),
        (("SETBIT", "k", 8 * len(VALUE) - 1, ~VALUE[-1] & 1), VALUE[-1] & 1, VALUE[:-1] + bytes([VALUE[-1] ^ 1])),
        (("BITFIELD", "k", "SET", "u8", f"#{len(VALUE) - 1}", 33), [VALUE[-1]], VALUE[:-1] + b"!"),
        (("EVAL", "return redis.call('APPEND', 'k', 'end')", 0), len(VALUE) + 3, VALUE + b"end"),
        (("DEL", "k"), 1, None),
        (("FLUSHALL",), b"OK", None),
    ]
    with Node(env=POISON).start() as node:
        c = node.resp(60)
        for command, reply, result in changes:
            c.call("SET", "k", VALUE)
            reader = start_get(node)
            replies = c.pipeline([("EXISTS", "k"), command, ("GET", "k")])
            assert replies[:2] == [1, reply], (command[0], replies[:2])
            assert replies[2] == result and reader.reply() == VALUE, command[0]
            reader.close()


@test
def a_reply_outlives_the_eviction_of_its_key() -> None:
    with Node("--kv.maxmemory_policy=allkeys-lru", env=POISON).start() as node:
        c = node.resp(60)
        c.call("SET", "k", VALUE)
        reader = start_get(node)
        c.call("CONFIG", "SET", "maxmemory", len(VALUE) // 2)
        eventually(lambda: c.call("DBSIZE") == 0)
        c.call("MEMORY", "PURGE")
        assert reader.reply() == VALUE


@test("slow")
def edits_of_values_that_are_being_sent_stay_within_the_memory_limit() -> None:
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with Node(f"--node.memory_limit={LIMIT}").start() as node, PeakMemory(node) as memory:
        c, keys = node.resp(60), [f"k{i}" for i in range(5)]
        for key in keys:
            eventually(lambda key=key: c.call("SET", key, VALUE), retry=("OOM",))
        readers = [start_get(node, key) for key in keys]
        c.pipeline([("SETRANGE", key, len(VALUE) - 3, "end") for key in keys])
        replies = [reader.reply() for reader in readers]
        refused = [r for r in replies if isinstance(r, RespError) and str(r).startswith("OOM")]
        assert 0 < len(refused) < len(keys) and replies.count(VALUE) == len(keys) - len(refused)
        assert memory.take() <= LIMIT
        for key in keys * 3:  # a finished reply no longer counts
            assert len(eventually(lambda key=key: c.call("GET", key), retry=("OOM",))) == len(VALUE)


if __name__ == "__main__":
    run_tests()
