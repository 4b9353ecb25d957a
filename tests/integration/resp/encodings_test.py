#!/usr/bin/env python3
"""Compact encodings, vector loops, score formatting and Lua string hashing, against Redis or a model."""

import random
import site
from decimal import Decimal
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import Node
from redis_peer import Redis, value_of
from runner import run_tests, test
from wire import Resp


def compare(commands, keys):
    """Both servers must give the same replies, and ours must have the same values after a kill."""
    with Node() as node, Redis() as redis:
        ours = Resp(node.start().ports["resp"])
        for at in range(0, len(commands), 100):
            part = commands[at : at + 100]
            for command, got, wanted in zip(part, ours.pipeline(part), redis.pipeline(part), strict=True):
                assert got == wanted, (command, got, wanted)
            if at == len(commands) // 200 * 100:
                ours.call("SAVE")
        node.kill()
        ours = Resp(node.start().ports["resp"])
        for key in keys:
            assert value_of(ours, key) == value_of(redis, key), key


@test
def integer_sets_of_every_width():
    rand, commands = random.Random(1), []
    edges = [sign * 2**bits + step for sign in (1, -1) for bits in (15, 31) for step in (-1, 0)] + [2**63 - 1, -(2**63)]
    keys = [f"s{i}" for i in range(20)]
    for _ in range(1500):
        key, other = rand.sample(keys, 2)
        n = rand.choice(edges) if rand.random() < 0.03 else rand.randrange(-40, 40)
        commands += [(rand.choice(["SADD", "SADD", "SREM"]), key, n), ("SMEMBERS", key)]
        commands += [("SMISMEMBER", other, n, f"0{n}", 2**63, ""), ("SINTERCARD", 2, key, other, "LIMIT", 9)]
    commands += [("SADD", "s0", "text"), ("SADD", "s1", *range(600)), ("SINTERCARD", 2, "s1", "s1", "LIMIT", 5000)]
    compare(commands, keys)


@test
def stored_sorted_sets_of_every_size():
    rand, commands = random.Random(2), []
    sizes = (3, 17, 128, 129, 2000)
    for n in sizes:
        scores = [rand.choice([0, 1, -2, 0.5, 2**40 + i, "inf"]) for i in range(n)]
        commands += [("ZADD", "a", score, i) for i, score in enumerate(scores)]
        commands += [("ZUNIONSTORE", n, 2, "a", "a"), ("OBJECT", "ENCODING", n), ("ZINCRBY", n, 3, 1), ("ZREM", n, 0)]
        commands += [("ZRANGE", n, 0, -1, "WITHSCORES"), ("ZINTERCARD", 2, "a", n, "LIMIT", 3000), ("COPY", n, f"c{n}")]
    compare(commands, [*sizes, *(f"c{n}" for n in sizes)])


@test
def bitmaps_of_every_length():
    rand, commands = random.Random(3), []
    for n in [*range(1, 40), 255, 256, 257, 1023, 1024, 1025, 5000] * 2:
        first, last = sorted(rand.choices(range(n * 8), k=2))
        bit = rand.randrange(2)
        commands += [("SET", "a", rand.randbytes(n)), ("SET", "b", rand.randbytes(rand.randrange(2 * n)))]
        commands += [("BITCOUNT", "a"), ("BITCOUNT", "a", first, last, "BIT"), ("BITOP", "NOT", "c", "a"), ("GET", "c")]
        for operation in ("AND", "OR", "XOR"):
            commands += [("BITOP", operation, "c", "a", "b"), ("GET", "c")]
        commands += [("SET", "a", (b"\0" if bit else b"\xff") * n), ("BITCOUNT", "a"), ("SETBIT", "a", last, bit)]
        commands += [("BITPOS", "a", bit), ("BITPOS", "a", bit, first, -1, "BIT")]
    compare(commands, ["c"])


@test
def dense_hyperloglogs():
    rand, commands = random.Random(4), []
    for key in "ab":
        registers = sum(rand.randrange(52) << 6 * i for i in range(16384)).to_bytes(12288, "little")
        commands += [("SET", key, b"HYLL" + bytes(11) + b"\x80" + registers), ("PFCOUNT", key)]
    compare([*commands, ("PFCOUNT", "a", "b"), ("PFMERGE", "c", "a", "b"), ("PFCOUNT", "c")], ["c"])


@test
def scores_have_their_shortest_text():
    rand = random.Random(5)
    scores = [rand.uniform(-1, 1) * 2.0 ** rand.randrange(-9, 54) for _ in range(10000)]
    scores += [round(score, rand.randrange(9)) for score in scores] + [2.0**-i for i in range(10)]
    with Node() as node:
        r = Resp(node.start().ports["resp"])
        r.call("ZADD", "z", *(word for i, score in enumerate(scores) for word in (repr(score), i)))
        for score, text in zip(scores, r.call("ZMSCORE", "z", *range(len(scores))), strict=True):
            assert Decimal(text.decode()) == Decimal(repr(score)), (score, text)


@test
def small_collections_have_little_overhead():
    with Node() as node:
        r = Resp(node.start().ports["resp"])
        r.call("SADD", "s", *range(10000, 10500))
        r.call("ZADD", "z", *(word for i in range(100) for word in (i, f"m{i:03}")))
        r.call("RPUSH", "l", *["x" * 32] * 100)
        for key, limit in ("s", 1100), ("z", 1000), ("l", 3700):
            assert r.call("MEMORY", "USAGE", key) <= limit, key


@test
def lua_hashes_every_byte_of_a_string():
    order = """local t, order = {}, {}
        for i = 1, 9 do t[string.rep('x', 40) .. i .. 'y'] = i end
        for _, i in pairs(t) do order[#order + 1] = i end return order"""
    collected = """local kept = {}
        for i = 1, 20000 do
            local s = string.rep('x', 20 + i % 7 * 50) .. i % 100
            if kept[i % 700] and kept[i % 700] ~= s then return 0 end
            kept[i % 700] = i % 3 == 0 and s
        end return 1"""
    compare([("EVAL", order, 0), ("EVAL", collected, 0)], [])


@test
def scripts_reach_keys_with_a_suffix():
    script = "for i = 1, 40 do redis.call('INCR', KEYS[1] .. i .. '}') end"
    prefixes = ["{tag}", "plain", "{}", "{open", "{}{x}"]
    compare([("EVAL", script, 1, prefix) for prefix in prefixes], [prefix + "40}" for prefix in prefixes])


run_tests()
