"""INCREX, AGGREGATE COUNT, MAXCOUNT and MAXSIZE, and the error for commands that are not implemented."""

import re
import site
from pathlib import Path
from typing import Any

TOP = Path(__file__).resolve().parents[3]
site.addsitedir(str(TOP / "tests" / "lib"))
from admin_tools import admin
from cdc_mirror import Mirror, state_of
from node import Node, eventually
from resp_commands import FAR, client
from runner import run_tests, test
from wire import Kafka, Resp

MAX = 2**63 - 1


def small_node() -> Node:
    return Node("--cluster.total_partitions=4", "--kafka.num_partitions=1", "--log.fsync=never").start()


def ask(r: Resp, line: str) -> Any:
    """The reply, or the text of the error."""
    (reply,) = r.pipeline([line.split()])
    return str(reply) if isinstance(reply, Exception) else reply


@test
def increx_replies_expires_and_notifies_as_redis() -> None:
    with small_node() as node:
        r, listener = client(node), client(node)
        ask(r, "CONFIG SET notify-keyspace-events KA")
        ask(listener, "SUBSCRIBE __keyspace@0__:k")
        for options, reply, expiry, events in (
            ("UBOUND 0 EX 9", [0, 0], -2, ""),
            (f"EXAT {FAR} ENX", [1, 1], FAR, "incrby expire"),
            ("BYINT 4 EX 9 ENX", [5, 4], FAR, "incrby"),
            ("UBOUND 5 PERSIST", [5, 0], FAR, ""),
            (f"BYINT {MAX}", [5, 0], FAR, ""),
            (f"BYINT {MAX} SATURATE", [MAX, MAX - 5], FAR, "incrby"),
            ("UBOUND -2 SATURATE", "ERR applied increment would overflow", FAR, ""),
            (f"BYINT -{MAX} LBOUND 2 SATURATE PERSIST", [2, 2 - MAX], -1, "incrby persist"),
            ("BYFLOAT 1 UBOUND 2.5 SATURATE", [b"2.5", b"0.5"], -1, "incrbyfloat"),
            ("", "ERR value is not an integer or out of range", -1, ""),
            ("ENX", "ERR ENX flag requires an expiration", -1, ""),
            ("LBOUND 2 UBOUND 1", "ERR LBOUND can't be greater than UBOUND", -1, ""),
            ("EX 1 PERSIST", "ERR syntax error", -1, ""),
            ("BYFLOAT 1 EXAT 1", [b"3.5", b"1"], -2, "del"),
        ):
            assert (ask(r, f"INCREX k {options}"), ask(r, "EXPIRETIME k")) == (reply, expiry), options
            assert " ".join(listener.reply()[2].decode() for _ in events.split()) == events, options
        ask(r, "HELLO 3")
        r.send(b"INCREX k BYFLOAT 0.1\r\n")
        assert [r.line() for _ in range(3)] == [b"*2", b",0.1", b",0.1"]
        ask(r, "ACL SETUSER u +@string ~a %W~b")
        assert [ask(r, f"ACL DRYRUN u INCREX {key}") == b"OK" for key in "ab"] == [True, False]


@test
def increx_reaches_cdc_and_a_redis_replica() -> None:
    with small_node() as node:
        r, feed = client(node), client(node)
        feed.send(b"SYNC\r\n")
        feed.read(int(feed.line().strip()[1:]))
        admin(node, "cdc", "enable", "--match", "*", "--topic", "changes")
        eventually(lambda: admin(node, "cdc", "list")[0]["state"] == "live", 60)
        for options in (f"EXAT {FAR}", "UBOUND 1", "", "PERSIST", "EXAT 1", "BYFLOAT 0.5"):
            r.call("INCREX", "k", *options.split())
        r.call("INCR", "end")
        sent = [b" ".join(c).decode() for c in iter(feed.reply, [b"INCR", b"end"]) if c != [b"PING"]]
        assert sent[1:] == [f"SET k 1 PXAT {FAR}000", f"SET k 2 PXAT {FAR}000", "SET k 3", "DEL k", "SET k 0.5"]
        kafka, mirror = Kafka(node.ports["kafka"]), Mirror("changes", 1)
        eventually(lambda: mirror.poll(lambda _: kafka).state() == state_of(r, "*"), 60)


@test
def aggregate_count_sums_the_weights() -> None:
    with small_node() as node:
        r = client(node)
        ask(r, "ZADD a 7 x inf y")
        ask(r, "SADD b x")
        for name, weights, scores in (
            ("ZUNION", "", b"y 1 x 2"),
            ("ZUNION", "WEIGHTS 2 3", b"y 2 x 5"),
            ("ZINTER", "WEIGHTS 2 -3", b"x -1"),
        ):
            assert ask(r, f"{name} 2 a b AGGREGATE COUNT {weights} WITHSCORES") == scores.split()
            ask(r, f"{name}STORE to 2 a b {weights} AGGREGATE COUNT")
            assert ask(r, "ZRANGE to 0 -1 WITHSCORES") == scores.split()


def counts(reply: Any) -> list[int]:
    assert isinstance(reply, list), reply
    return [len(entries) for _, entries in reply]


def add_three(r: Resp, key: str) -> None:
    r.pipeline([("MULTI",), *[("XADD", key, "*", "f", "v" * 1000)] * 3, ("EXEC",)])


def check_reply_limits(node: Node, *, claims: bool) -> None:
    r, waiter = client(node), client(node)
    for key in "ab":
        add_three(r, key)
    for group, (limit, expected) in enumerate({
        "MAXCOUNT 2": [2], "MAXCOUNT 3": [3], "MAXCOUNT 4": [3, 1], "COUNT 2 MAXCOUNT 3": [2, 1], "MAXSIZE 1": [1],
        "MAXSIZE 1500 MAXCOUNT 5": [2], "MAXSIZE 3500": [3, 1], f"MAXSIZE {MAX} MAXCOUNT {MAX}": [3, 3],
    }.items()):  # fmt: skip
        read = f"XREADGROUP GROUP {group} c"
        r.pipeline([("XGROUP", "CREATE", key, group, 0) for key in "ab"])
        replies = r.pipeline([f"XREAD {limit} STREAMS a b 0 0".split()] * 2)
        assert [counts(reply) for reply in replies] == [expected] * 2, limit
        assert counts(ask(r, f"{read} {limit} STREAMS a b > >")) == expected, limit
        assert sum(ask(r, f"XPENDING {key} {group}")[0] for key in "ab") == sum(expected), limit
        assert sum(counts(ask(r, f"{read} STREAMS a b > >") or [])) == 6 - sum(expected), limit
        assert counts(ask(r, f"{read} {limit} STREAMS a b 0 0")) == expected, limit
        assert not claims or counts(ask(r, f"{read} {limit} CLAIM 0 STREAMS a b > >")) == expected, limit
    for limit in ("MAXCOUNT 2", "MAXSIZE 1500"):
        for read, after in (("XREAD", "$"), ("XREADGROUP GROUP 0 c", ">")):
            ask(r, "XGROUP SETID a 0 $")
            waiter.send(f"{read} {limit} BLOCK 0 STREAMS a {after}\r\n".encode())
            eventually(lambda: b" flags=b " in ask(r, "CLIENT LIST"))
            add_three(r, "a")
            assert counts(waiter.reply()) == [2], (read, limit)


@test
def maxcount_and_maxsize_limit_the_whole_reply() -> None:
    with small_node() as node:
        check_reply_limits(node, claims=True)
        r = client(node)
        for bad in ("MAXCOUNT 0", "MAXSIZE -1", "MAXSIZE x", "MAXCOUNT 1 COUNT 2"):
            assert ask(r, f"XREAD {bad} STREAMS a 0").startswith(f"ERR {bad.split()[0]} must be")
        assert ask(r, "COMMAND GETKEYS XREAD MAXCOUNT 1 MAXSIZE 1 STREAMS a b 0 0") == [b"a", b"b"]


@test
def maxcount_and_maxsize_apply_to_topics() -> None:
    with small_node() as node:
        waiter, r = client(node), client(node)
        waiter.send(b"XREAD MAXSIZE 1500 BLOCK 0 STREAMS a 0\r\n")  # runs again when the key becomes a topic
        eventually(lambda: b" flags=b " in ask(r, "CLIENT LIST"))
        for topic in "ab":
            admin(node, "topics", "create", topic, "--redis-stream")
        check_reply_limits(node, claims=False)
        assert counts(waiter.reply()) == [2]


@test
def a_missing_command_is_reported_as_not_implemented() -> None:
    with small_node() as node:
        r = client(node)
        table = (TOP / "protocols/resp/missing_commands.def").read_text()
        for name in re.findall(r'(?m)^MISSING\(".+", "(.+)"\)', table):
            error = ask(r, f"{name.lower()} {'k' * 500}")
            assert error.startswith("ERR unknown subcommand '" if " " in name else "ERR unknown command '"), error
            assert error.endswith(f": {name} is not implemented in GoMsg)"), error
        assert "TS.ADD is not implemented" in ask(r, "EVAL redis.call('ts.add') 0")
        assert ask(r, "TS.AD k") == "ERR unknown command 'TS.AD', with args beginning with: 'k' "


if __name__ == "__main__":
    run_tests()
