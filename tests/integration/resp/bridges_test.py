#!/usr/bin/env python3
"""Outbox, shared streams, sinks and captures, used with each other."""

import json
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import Node, eventually
from refusals import refusal
from runner import run_tests, test
from sinks import FEW, INCR, Sunk
from wire import Resp


def entries(s, key):
    return [dict(zip(e[1][::2], e[1][1::2], strict=True)) for e in s.redis("XRANGE", key, "-", "+")]


@test
def a_transaction_feeds_a_sink_whose_changes_a_redis_stream_shows():
    with Node(FEW) as n:
        s = Sunk(n.start())
        s.admin("topics create changes --redis-stream")
        s.admin("cdc enable --match n --topic changes")
        for words in (["MULTI"], ["GOMSG", "PRODUCE", "t", "n", "2", "HEADER", "redis-ttl-ms", "600000"], ["EXEC"]):
            s.redis(*words)
        eventually(lambda: s.redis("GET", "n"))
        s.settled(("n", "3", INCR))
        eventually(lambda: s.redis("XLEN", "changes") >= 2)
        after = [json.loads(e[b"value"])["after"] for e in entries(s, "changes")]
        after = [a for i, a in enumerate(after) if i == 0 or a != after[i - 1]]  # the snapshot may meet the key
        assert [a["value"] for a in after] == ["2", "5"], after
        assert after[0]["expires_at"], "a record with a time to live is one change"


@test
def a_redis_stream_is_a_sink_but_no_sink_hides_one():
    with Node(FEW) as n:
        s = Sunk(n.start())
        s.admin("topics create shared --redis-stream")
        s.admin("keys sink shared")
        s.redis("XADD", "shared", "*", "key", "a", "value", "1")
        eventually(lambda: s.redis("GET", "a") == b"1")
        s.produce(("shared", "x"))
        eventually(lambda: [r["skipped"] for r in s.admin("keys sinks")] == [1, 0])
        assert s.redis("TYPE", "shared") in ("stream", b"stream") and len(entries(s, "shared")) == 1


@test
def a_capture_and_a_sink_make_no_loop():
    with Node(FEW) as n:
        s = Sunk(n.start())
        assert "endless loop" in refusal(s.admin, "cdc enable --match * --topic t")
        s.admin("cdc enable --match * --topic all")
        assert "endless loop" in refusal(s.admin, "keys sink all")


@test
def a_sink_waits_for_a_capture_that_takes_nothing():
    with Node(FEW) as n:
        s = Sunk(n.start())
        s.admin("cdc enable --match a --exchange changes")
        s.admin("config set amqp.message_max_bytes 1KiB")
        assert "cannot accept changes" in refusal(Resp(n.ports["resp"]).call, "SET", "a", "0")
        s.produce(("a", "1", INCR))
        eventually(lambda: s.row()["error"].startswith("waits") and s.row()["lag"] == 1)
        assert s.redis("GET", "a") is None
        s.admin("config set amqp.message_max_bytes 16MiB")
        assert s.settled()["skipped"] == 0 and s.redis("GET", "a") == b"1"


if __name__ == "__main__":
    run_tests()
