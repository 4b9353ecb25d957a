"""JSON documents and Bloom filters: replies, limits, and every way in which their keys are stored or moved."""

import json
import random
import site
import struct
from pathlib import Path
from typing import Any

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin, ctl
from cdc_mirror import Mirror, state_of
from migration import Move
from node import Node, eventually
from refusals import command_error
from resp_commands import client
from runner import run_tests, test
from wire import Kafka, Resp, RespError

DOCUMENT = '{"n":1,"s":"ab","t":true,"a":[1,2.5,"x",[3]],"o":{"n":7,"s":null,"a":[]}}'
JSON_ID = 0x45E25238DF912C00  # ReJSON-RL, without the version
# From RedisBloom, after BF.RESERVE f 0.01 2 and BF.MADD f a bb "an item of more than 16 bytes".
REDIS_FILTER = bytes.fromhex(
    "07813016e5a289bef80402030202020502020202047b14ae47e17a743f020804e9862fb2350e26400240400200050802c4208802100561"
    "02020204047b14ae47e17a643f0209044af7d49edef028400240400200050802028280202008080201000e00bbc8d3a1be875b9a"
)


def small_node(*args: str) -> Node:
    return Node("--cluster.total_partitions=4", "--kafka.num_partitions=1", "--log.fsync=never", *args)


def check(r: Resp, *cases: tuple[str, Any]) -> None:
    """A str is part of an error."""
    for command, expected in cases:
        (reply,) = r.pipeline([command.split()])
        if isinstance(expected, str):
            assert isinstance(reply, RespError) and expected in str(reply), (command, reply)
        else:
            assert reply == expected, (command, reply)


def text_and_paths(r: Resp) -> None:
    numbers = "[0,-0.0,1.0,0.1,0.00001,1e-6,1e16,1234.5,5e-324,18446744073709551615,-9223372036854775808]"
    for text, printed in (
        (numbers, numbers),
        (' { "a" : 1 , "b" : 1E2 , "a" : [ ] } ', '{"a":[],"b":100.0}'),
        (r'"\u00e9\ud83d\ude00\/\u0000\n"', '"\u00e9\U0001f600/\\u0000\\n"'),
    ):
        assert r.pipeline([("JSON.SET", "d", ".", text), ("JSON.GET", "d")]) == [b"OK", printed.encode()]
    for bad in ("", "01", "1.", "1e999", "[1,]", '{"a"}', "tru", '"\\ud800"', b'"\xff"', '"\n"', "1 2"):
        assert " at line " in command_error(r, "JSON.SET", "d", "$", bad), bad
    r.call("JSON.SET", "d", "$", DOCUMENT)
    for path, expected in {
        "$..n": [1, 7], "$.a[-1][0]": [3], "$.a[0,2,9]": [1, "x"], "$.a[:3:2]": [1, "x"], "$.o.*": [7, None, []],
        "$['s',\"t\"]": ["ab", True], "$.a[?(@>1)]": [2.5], "$..[?(@.n>$.n && @.s==null)].n": [7], "$.no": [],
        "$.a[?(@==1 || @=~'(?i)^X' && @!='y')]": [1, "x"], "$[?(@.a)].n": [7], "o.n": 7, ".a[3]": [3], "..n": 1,
    }.items():  # fmt: skip
        assert json.loads(r.call("JSON.GET", "d", path)) == expected, path
    for bad in ("", "$.", "$..", "$[", "$['a", "$[1:2:0]", "$[?(@.a>)]", "$.a b"):
        assert "position" in command_error(r, "JSON.GET", "d", bad), bad
    check(
        r,
        ("JSON.GET d n .s", b'{"n":1,".s":"ab"}'),
        ("JSON.GET d n $.s", b'{"n":[1],"$.s":["ab"]}'),
        ("JSON.GET d INDENT > NEWLINE | SPACE _ o", b'{|>"n":_7,|>"s":_null,|>"a":_[]|}'),
        ("JSON.GET d no", "does not exist"),
    )


def json_commands(r: Resp) -> None:
    r.pipeline([("JSON.SET", "d", "$", 0), ("EXPIRE", "d", 9999), ("JSON.SET", "d", "$", DOCUMENT), ("SET", "s", 1)])
    check(
        r,
        ("PERSIST d", 1), ("TYPE d", b"ReJSON-RL"), ("GET d", "WRONGTYPE"), ("JSON.SET s $ 1", "WRONGTYPE"),
        ("SCAN 0 TYPE ReJSON-RL COUNT 999", [b"0", [b"d"]]), ("JSON.MGET d s no $.n", [b"[1]", None, None]),
        ("JSON.TYPE d $.a[:2]", [b"integer", b"number"]), ("JSON.STRLEN d $..s", [2, None]),
        ("JSON.OBJKEYS d o", [b"n", b"s", b"a"]), ("JSON.OBJLEN d", 5), ("JSON.ARRLEN d $..a", [4, 0]),
        ("JSON.RESP d a", [b"[", 1, b"2.5", b"x", [b"[", 3]]), ("JSON.ARRINDEX d $..a [3]", [3, -1]),
        ("JSON.SET d $.n 2 NX", None), ("JSON.SET d $.new 2 XX", None), ("JSON.SET d $.x.y 2", None),
        ("JSON.SET no $.a 1", "at the root"), ("JSON.SET d $.a[9] 1", "out of range"), ("JSON.SET d $..z 1", "static"),
        ("JSON.NUMINCRBY d $..n 2", b"[3,9]"), ("JSON.NUMPOWBY d n 3", b"27"), ("JSON.NUMMULTBY d n 0.5", b"13.5"),
        ("JSON.NUMMULTBY d $..n 9223372036854775807", "overflow"), ("JSON.GET d $..n", b"[13.5,9]"),
        ("JSON.TOGGLE d t", b"false"), ('JSON.STRAPPEND d $..s "cdefghijk"', [11, None]),
        ("JSON.ARRINSERT d $..a 1 0", "out of bounds"), ("JSON.ARRAPPEND d $..a 8 9", [6, 2]),
        ("JSON.ARRINSERT d o.a -1 {}", 3), ("JSON.ARRPOP d $..a 1", [b"2.5", b"{}"]), ("JSON.ARRTRIM d a 1 -2", 3),
        ("JSON.DEL d $.a[2,0]", 2), ('JSON.MERGE d $.o {"s":null,"m":{"k":1}}', b"OK"), ("JSON.CLEAR d $..n", 2),
        ("JSON.GET d", b'{"n":0,"s":"abcdefghijk","t":false,"a":[[3]],"o":{"n":0,"a":[8,9],"m":{"k":1}}}'),
        ("JSON.MSET e $ [] d $.n 5 e $[0] 1", "out of range"), ("JSON.MGET d e n", [b"0", None]),
        ("JSON.MSET e $ {} d $.n 5 e $.n 1", b"OK"), ("JSON.MGET d e n", [b"5", b"1"]),
        ("JSON.FORGET e $..*", 1), ("EXISTS e", 0), ("JSON.GET d FORMAT EXPAND", "RESP2"),
    )  # fmt: skip
    assert [m[b"name"] for m in r.call("HELLO", 3)[b"modules"]] == [b"ReJSON", b"bf", b"search"]
    check(
        r,
        ("JSON.TYPE d $.t", [[b"boolean"]]),
        ("JSON.NUMINCRBY d n 0.5", [5.5]),
        ("JSON.GET d FORMAT EXPAND $.o.m $.t", [[{b"k": 1}], [False]]),
        ("JSON.ARRPOP d FORMAT EXPAND1 $..a", [b"[3]", 9]),
    )


def bloom_commands(r: Resp) -> None:
    check(
        r,
        ("BF.ADD f a", 1), ("BF.MADD f a b", [0, 1]), ("BF.MEXISTS f b c", [1, 0]), ("BF.CARD f", 2),
        ("TYPE f", b"MBbloom--"), ("BF.INFO f CAPACITY", [100]), ("BF.RESERVE f 0.1 1", "exists"),
        ("BF.RESERVE g 1 1", "error rate"), ("BF.RESERVE g 0.1 0", "capacity"), ("BF.EXISTS g a", 0),
        ("BF.INSERT g NOCREATE ITEMS a", "not found"), ("BF.INSERT g CAPACITY 1 NONSCALING ITEMS a", [1]),
        ("BF.ADD g b", "is full"), ("BF.LOADCHUNK h 1 x", "bad data"), ("BF.LOADCHUNK g 11 xyz", "Too big"),
    )  # fmt: skip
    r.call("BF.MADD", "f", *range(3000))
    assert all(r.call("BF.MEXISTS", "f", *range(3000))) and sum(r.call("BF.MEXISTS", "f", *range(3000, 6000))) < 60
    chunk = [0]
    while (chunk := r.call("BF.SCANDUMP", "f", chunk[0]))[0] != 0:
        r.call("BF.LOADCHUNK", "copy", *chunk)
    assert r.call("DUMP", "copy") == r.call("DUMP", "f")
    assert r.call("MEMORY", "USAGE", "f") > r.call("BF.INFO", "f", "SIZE")[0] > 5000
    r.call("HELLO", 3)
    assert r.call("BF.EXISTS", "f", "a") is True and r.call("BF.INFO", "f", "FILTERS") == {b"Number of filters": 5}


def limits(r: Resp) -> None:
    deepest = "$" + "[0]" * 126
    check(
        r,
        ("JSON.SET deep $ " + "[" * 128 + "]" * 128, "recursion limit"),
        ("JSON.SET deep $ " + "[" * 127 + "]" * 127, b"OK"),
        (f"JSON.ARRAPPEND deep {deepest} []", "recursion limit"),
        (f"JSON.ARRAPPEND deep {deepest} 1", [1]),
        (f"JSON.SET deep {deepest}[0] {{}}", "recursion limit"),
        (f"JSON.ARRPOP deep {deepest}", [b"1"]),
        ("JSON.DEL deep $" + "..*" * 20 + "." + "x" * 9000, "too expensive"),
        ("JSON.GET deep $" + ".a" * 40000, "64 KiB"),
        ("JSON.GET deep $[?" + "(" * 1000, "nested"),
        (f'JSON.SET text $ ["{"a" * 40}!"]', b"OK"),
        ("JSON.GET text $[?(@=~'^(a|aa)+$')]", b"[]"),
        ("JSON.GET text $[?(@=~'^(?=a)(a|aa)+$')]", "too expensive"),
        (f"JSON.SET n $ {2**63 - 1}", b"OK"),
        ("JSON.NUMINCRBY n . 1", "overflow"),
        ("BF.RESERVE huge 0.0001 1000000000", "500 MiB"),
    )
    zeros = json.dumps([0] * 5000)
    r.call("JSON.SET", "wide", "$", zeros)
    assert "256 MiB" in command_error(r, "JSON.SET", "wide", "$[*]", zeros)
    assert 100000 > r.call("MEMORY", "USAGE", "wide") > r.call("JSON.DEBUG", "MEMORY", "wide") > 80000


def json_payload(version: int, data: bytes) -> bytes:
    body = struct.pack(">BBQBB", 7, 0x81, JSON_ID | version, 5, len(data)) + data + b"\0\x09\0"
    crc = 0
    for byte in body:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x95AC9329AC4BC9B5 if crc & 1 else 0)
    return body + struct.pack("<Q", crc)


def payloads_of_redis(r: Resp) -> None:
    r.call("RESTORE", "d", 0, json_payload(4, b"\xa2aa\x82\x20\xf9\x3e\0ab\xd8\x4d\x44\1\0\xfe\xff"))
    assert r.call("DUMP", "d") == json_payload(3, b'{"a":[-1,1.5],"b":[1,-2]}')
    for version, data in (3, b"{"), (4, b"\x9b" + b"\xff" * 8), (5, b"1"):
        assert "Bad data" in command_error(r, "RESTORE", "d", 0, json_payload(version, data), "REPLACE")
    r.call("RESTORE", "theirs", 0, REDIS_FILTER)
    r.pipeline([("BF.RESERVE", "f", 0.01, 2), ("BF.MADD", "f", "a", "bb", "an item of more than 16 bytes")])
    assert r.call("DUMP", "f")[:-10] == r.call("DUMP", "theirs")[:-10] == REDIS_FILTER[:-10]


@test
def a_regular_expression_searches_long_texts() -> None:
    sentence = "the parcel came on the day that the café had promised, and the box was in good shape. "
    with small_node() as node:
        r = client(node.start())
        for copies in (70, 700, 7000):
            texts = [sentence * copies, "the mouse works", sentence * copies + "the mouse"]
            r.call("JSON.SET", "d", "$", json.dumps([{"id": i, "text": text} for i, text in enumerate(texts)]))
            for pattern in (".*the.*mouse.*", r"(?i)\\b(CAT|MOUSE)\\b", r"^(\\w+\\W*)+mouse", "the.{0,200}mouse"):
                assert r.call("JSON.GET", "d", f"$[?(@.text=~'{pattern}')].id") == b"[1,2]", (copies, pattern)
        check(
            r,
            ("JSON.GET d $[?(@.text=~'.{30000}[#!]')]", "too expensive"),
            ("JSON.GET d $[?(@.text=~'(?=.)[^#!]*+[#!]')]", "too expensive"),
            ('JSON.SET d $ ["a","a","x","(","","a(?=b)"]', b"OK"),
            ("JSON.GET d $[?('ab'=~@)]", b'["a","a","","a(?=b)"]'),
        )
        r.call("JSON.SET", "d", "$", '{"texts":["X"]}')
        for end in r"\x{10ffff}", r"\o{4177777}", r"\N{U+10ffff}", "\U0010ffff", "\\E\\Q\U0010ffff\\E":
            for flags, count, expected in ("(?i)", 1, b'["X"]'), ("", 400, b"[]"), ("(?si)", 400, "too expensive"):
                r.call("JSON.SET", "d", "$.p", json.dumps(flags + f"[a-{end}]" * count))
                check(r, ("JSON.GET d $.texts[?(@=~$.p)]", expected))
        r.call("JSON.SET", "d", "$.p", json.dumps("(?i)x|" + "|".join(f"sku-{n} \uc11c" for n in range(400))))
        check(r, ("JSON.GET d $.texts[?(@=~$.p)]", b'["X"]'))  # these hyphens begin no range


@test
def an_unknown_path_operator_is_an_error() -> None:
    conditions = """@ in [1,2]; @ nin ['a']; @ subsetof [1]; @ anyof [1]; @ noneof [1]; $ in [1]; @.a in [1]; @ size 1;
        @ empty; @.a empty true; !@.a; @.a+1==2; @.a + 1==2; @+1==2; @-1==0; @ -1==0; @.a%2==1; @.a/2<1; @.a*2==2;
        @.a-$.b==0; length(@)>0; @.a.length()>0; @.a===1; @.a=1; @.a<>1; @.a=~/a/; @==[1]; @~=='a'; @ and @"""
    with small_node() as node:
        r = client(node.start())
        r.call("JSON.SET", "d", "$", '{"o":{"a":1,"a-1":2,"a+1":3,"a~":4,"in":5,"a/b":6}}')
        for path in (
            "$.o~",
            "$~",
            "$.*~",
            "$.o.a^",
            "$.o.keys()",
            *(f"$[?({c.strip()})]" for c in conditions.split(";")),
        ):
            for command in ("JSON.GET", "JSON.DEL"):
                assert "position" in command_error(r, command, "d", path), path
        assert r.call("JSON.GET", "d", "$[?( @.a-1 == 2 && @['a+1'] && @.in && @.a/b && @a )]['a~']") == b"[4]"


@test
def commands_reply_as_in_redis() -> None:
    with small_node() as node:
        node.start()
        for part in text_and_paths, json_commands, bloom_commands, limits, payloads_of_redis:
            part(client(node))
            client(node).call("FLUSHALL")


@test
def events_watch_acls_and_eviction() -> None:
    with small_node() as node:
        r, other, events = client(node.start()), client(node), client(node)
        r.call("CONFIG", "SET", "notify-keyspace-events", "Kd")
        events.call("PSUBSCRIBE", "*")
        for command in "JSON.SET d $ [1]", "JSON.ARRPOP d", "JSON.DEL d", "BF.RESERVE f 0.1 9", "BF.ADD f a":
            other.call("WATCH", "d", "f")
            r.pipeline([("JSON.DEL", "d", "$.missing"), command.split()])
            assert events.reply()[3].decode() == command.split()[0].lower()
            assert other.pipeline([("MULTI",), ("EXEC",)])[1] is None, command
        assert r.call("COMMAND", "LIST", "FILTERBY", "MODULE", "bf") == r.call("ACL", "CAT", "bloom") != []
        assert len(r.call("MODULE", "LIST")) == r.call("INFO", "modules").count(b"module:name=") == 3
        r.call("ACL", "SETUSER", "u", "on", ">secret", "~d", "%W~w", "+@json")
        other.call("AUTH", "u", "secret")
        denied = "BF.ADD d a", "JSON.MGET d x $", "JSON.MSET d $ 1 x $ 1", "JSON.DEBUG MEMORY x", "JSON.ARRPOP w"
        check(other, ("JSON.MSET d $ 1 w $ [1]", b"OK"), ("JSON.MGET d .", [b"1"]), *((c, "NOPERM") for c in denied))
        r.call("CONFIG", "SET", "maxmemory", "2mb", "maxmemory-policy", "allkeys-random")
        for i in range(100):
            r.pipeline([("JSON.SET", f"d{i}", "$", f'"{"x" * 40000}"'), ("BF.RESERVE", f"f{i}", 0.01, 30000)])
        assert r.call("EXISTS", "d99", "f99", "d98", "f98") > 0
        eventually(lambda: 0 < len(r.call("KEYS", "d*")) < 60 and 0 < len(r.call("KEYS", "f*")) < 60)


@test
def costly_commands_leave_the_worker() -> None:
    with small_node("--node.threads=1") as node:
        r, other, feed = client(node.start()), client(node), client(node)
        text = json.dumps(["x" * 300000])
        r.call("JSON.MSET", "d", "$", json.dumps([{"n": 0}] * 1000), "e", "$", text, "f", "$", text)
        feed.send(feed.encode("SYNC"))
        feed.read(int(feed.line().strip()[1:]))
        path = f"$[*]['n','{'x' * 9000}']"  # a long name counts as many steps
        writes = [("JSON.MSET", "g", "$", "1", "d", path, "5"), ("JSON.NUMINCRBY", "d", path, "1"), ("DEL", "g")]
        assert r.pipeline([*writes, ("JSON.GET", "d", "[9].n")]) == [b"OK", b"[" + b"6," * 999 + b"6]", 1, b"6"]
        sent = [command[0] for command in iter(feed.reply, [b"DEL", b"g"]) if command[0].startswith(b"JSON")]
        assert sent == [b"JSON.SET", b"JSON.SET", b"JSON.NUMINCRBY"]
        assert r.call("JSON.MGET", "e", "f", ".") == [text.encode()] * 2

        def another_client_is_served_meanwhile() -> bool:
            costly = r.encode("JSON.GET", "d", "$[*][?($[*].missing)]")
            r.send(r.encode("CLIENT", "SETNAME", "busy") + costly + r.encode("CLIENT", "SETNAME", "idle"))
            served = any(b"name=busy" in other.call("CLIENT", "LIST") for _ in range(10))
            return [r.reply() for _ in range(3)] == [b"OK", b"[]", b"OK"] and served

        eventually(another_client_is_served_meanwhile)


def random_write(rng: random.Random) -> tuple[Any, ...]:
    d, e, f, g = (f"{kind}{rng.randrange(3)}" for kind in "ddff")
    path = rng.choice(["$", "$.a", "$.o.new", "$..a", "$..*", "$..[0,0]", "$.a[::2]", "$..[?(@>2)]", "..s", "$.o.*"])
    value, n = rng.choice([DOCUMENT, "[4,[5]]", '"text"', "6", '{"n":null,"z":{}}']), rng.randrange(-2, 3)
    return rng.choice([
        ("JSON.SET", d, "$", DOCUMENT), ("JSON.SET", d, path, value), ("JSON.MERGE", d, path, value),
        ("JSON.MSET", d, "$.a", value, e, path, value), ("JSON.DEL", d, path), ("JSON.CLEAR", d, path),
        ("JSON.NUMINCRBY", d, path, 0.1), ("JSON.TOGGLE", d, path), ("JSON.STRAPPEND", d, path, '"\\n"'),
        ("JSON.ARRAPPEND", d, path, value, n), ("JSON.ARRINSERT", d, path, n, value), ("JSON.ARRPOP", d, path, n),
        ("JSON.ARRTRIM", d, path, 1, n), ("BF.INSERT", f, "CAPACITY", 2, "ITEMS", rng.random(), n),
        ("BF.INSERT", f, "CAPACITY", 3, "NONSCALING", "ITEMS", n, rng.random()), ("BF.LOADCHUNK", f, 5, "ab"),
        rng.choice([("COPY", d, e, "REPLACE"), ("COPY", f, g, "REPLACE"), ("RENAME", d, e), ("RENAME", f, g)]),
        ("PEXPIREAT", rng.choice([d, f]), 4_000_000_000_000 + n),
    ])  # fmt: skip


def fill_large(r: Resp) -> None:
    r.call("JSON.SET", "large document", "$", json.dumps({f"\u00e9{i}": [i] for i in range(4000)}))
    r.call("BF.INSERT", "large filter", "CAPACITY", 120000, "ITEMS", *range(500))


@test
def cdc_and_a_replica_reproduce_the_keys() -> None:
    rng = random.Random(1)
    with small_node() as node, small_node() as replica:
        r, copy, feed = client(node.start()), client(replica.start()), client(node)
        feed.send(feed.encode("SYNC"))
        feed.read(int(feed.line().strip()[1:]))
        fill_large(r)
        mirrors = [Mirror("whole", 1), Mirror("deltas", 1)]
        admin(node, "cdc", "enable", "--match", "*", "--topic", "whole", "--before")
        admin(node, "cdc", "enable", "--match", "*", "--topic", "deltas", "--value-max", "0")
        eventually(lambda: all(c["state"] == "live" for c in admin(node, "cdc", "list")), 60)
        r.pipeline([("RENAME", "large document", "moved"), ("RESTORE", "restored", 0, r.call("DUMP", "large filter"))])
        kafka = Kafka(node.ports["kafka"])
        for _ in range(10):
            r.pipeline([*(random_write(rng) for _ in range(60)), ("INCR", "round")])
            expected = state_of(r, "*")
            copy.pipeline([*iter(feed.reply, [b"INCR", b"round"]), ("INCR", "round")])
            assert state_of(copy, "*") == expected
            eventually(lambda: not admin(node, "outbox"), 60)
            assert all(m.poll(lambda _: kafka).state() == expected for m in mirrors)
        seen = {step["do"] for c in mirrors[1].changes for step in (c["after"] or {}).get("changes", [])}
        assert seen >= {"put", "merge", "append", "insert", "delete", "remove", "create", "set", "piece"}, seen


@test
def keys_survive_a_kill_and_migration() -> None:
    rng = random.Random(2)
    with small_node() as node, small_node() as target:
        r = client(node.start())
        fill_large(r)
        r.pipeline([("SAVE",) if i == 200 else random_write(rng) for i in range(230)])
        r.pipeline([("MOVE", "large filter", 1), ("SELECT", 1), ("MOVE", "large filter", 0), ("SELECT", 0)])
        expected = state_of(r, "*")
        node.kill()
        assert state_of(client(node.start()), "*") == expected
        ctl(node, "export", "rdb", f"{node.root}/all.rdb")
        ctl(target.start(), "import", "rdb", f"{node.root}/all.rdb")
        assert state_of(client(target), "*") == expected
        client(target).call("FLUSHALL")
        Move(node, "export", "redis", f"127.0.0.1:{target.ports['resp']}", "--once").end()
        assert state_of(client(target), "*") == expected


run_tests()
