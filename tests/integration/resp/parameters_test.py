#!/usr/bin/env python3
"""Redis parameters either take effect or are reported as having none."""

import contextlib
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from node import Node, eventually
from runner import run_tests, test
from wire import Resp

SMALL = "--node.threads=2", "--cluster.total_partitions=2"
MIB = b"x" * (1 << 20)


def connect(node: Node) -> Resp:
    return Resp(node.ports["resp"])


def findings(node: Node) -> dict[str, str]:
    return {row["finding"].split()[0]: row["level"] for row in admin(node, "doctor") if row["check"] == "no effect"}


@test
def parameters_without_effect_are_reported() -> None:
    with Node(*SMALL, "--resp.parameters=appendonly no; repl-backlog-size 1mb").start() as node:
        r, line = connect(node), 'level=warn msg="a setting has no effect" setting="appendonly"'
        eventually(lambda: line in node.log())
        r.call("CONFIG", "SET", "hz", 50)
        eventually(lambda: 'level=info msg="a setting has no effect" setting="hz"' in node.log())
        assert findings(node) == {"appendonly": "warn", "hz": "ok"} and node.log().count(line) == 1
        r.call("SET", "k", "v")
        node.restart()
        assert connect(node).call("GET", "k") == b"v"
        connect(node).call("CONFIG", "SET", "appendonly", "yes")
        assert not findings(node)


@test
def maxclients_applies_to_new_connections() -> None:
    with Node(*SMALL).start() as node:
        r = connect(node)
        r.call("CONFIG", "SET", "maxclients", 1)
        assert "max number of clients" in str(connect(node).reply())
        r.call("CONFIG", "SET", "maxclients", 10)
        assert connect(node).call("PING") == b"PONG"


@test
def output_limits_apply_by_class() -> None:
    with Node(*SMALL, "--resp.output_max_bytes=1MiB").start() as node:
        r, name = connect(node), "client-output-buffer-limit"
        for bad in "pubsub 1 1", "master 1 1 1", "pubsub x 1 1", "normal 5 5 5 pubsub 1 1 -1":
            assert "buffer limit configuration" in str(r.pipeline([("CONFIG", "SET", name, bad)])[0])
        for lower in "pubsub 2mb 0 0", "pubsub 0 2mb 0":
            r.call("CONFIG", "SET", name, "pubsub 0 0 0")
            subscriber = connect(node)
            subscriber.call("SUBSCRIBE", "c")
            assert [r.call("PUBLISH", "c", MIB) for _ in range(24)] == [1] * 24
            r.call("CONFIG", "SET", name, lower)
            eventually(lambda: r.call("PUBLISH", "c", "x") == 0)
        assert r.call("CONFIG", "GET", name)[1] == b"normal 1048576 0 0 slave 1048576 0 0 pubsub 0 2097152 0"
        assert r.call("ECHO", MIB * 3) == MIB * 3
        r.call("CONFIG", "SET", name, "normal 2mb 0 0")
        r.send(r.encode("ECHO", MIB * 3))
        eventually(lambda: b"output_buffer_limit_disconnections:3" in connect(node).call("INFO", "stats"))


@test
def the_query_limit_covers_requests_and_transactions() -> None:
    with Node(*SMALL, "--resp.parameters=client-query-buffer-limit 5; maxclients 10000").start() as node:
        r = connect(node)
        r.call("CONFIG", "SET", "client-query-buffer-limit", "2mb")
        assert r.call("ECHO", MIB) == MIB
        for commands in [("SET", "k", MIB * 3)], [("MULTI",), *[("SET", "k", MIB)] * 3, ("EXEC",)]:
            with contextlib.suppress(OSError, EOFError), contextlib.closing(connect(node)) as c:
                c.pipeline(commands)
            assert r.call("EXISTS", "k") == 0
        eventually(lambda: b"query_buffer_limit_disconnections:2" in r.call("INFO", "stats"))


@test
def a_request_may_have_over_a_million_arguments() -> None:
    with Node(*SMALL).start() as node:
        r, count = connect(node), 1100000
        r.send(b"*%d\r\n$5\r\nRPUSH\r\n" % (count + 2) + b"$1\r\nx\r\n" * (count + 1))
        assert r.reply() == count
        node.restart()
        assert connect(node).call("LLEN", "x") == count


if __name__ == "__main__":
    run_tests()
