#!/usr/bin/env python3
"""A sink of keys on a node alone: how fast it catches up, and how long after its commit a key is set.

In the build directory: build=$PWD ../tests/bench/topic_to_keys_sink.py [RECORDS]
"""

import site
import statistics
import sys
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from kafka_records import keyed
from node import UNREACHABLE, Node, eventually
from sinks import Sunk
from wire import Resp

PARTITIONS, BATCH, SAMPLES = 4, 5000, 300


def catch_up(s: Sunk, records: int) -> None:
    batches = [keyed([(f"key:{p}:{i}", "." * 100) for i in range(BATCH)]) for p in range(PARTITIONS)]
    rounds = max(records // BATCH, 1)
    s.admin("keys unsink t")
    for n in range(rounds):
        assert s.kafka.produce("t", n % PARTITIONS, batches[n % PARTITIONS])[0] == 0
    began = time.monotonic()
    s.admin("keys sink t")
    eventually(lambda: s.row()["applied"] == rounds * BATCH, 600, retry=UNREACHABLE)
    print(f"catching up: {rounds * BATCH / (time.monotonic() - began):,.0f} records of 100 bytes a second")


def delay(s: Sunk) -> None:
    s.redis("CONFIG", "SET", "notify-keyspace-events", "K$")
    events, took = Resp(s.node.ports["resp"]), []
    events.call("SUBSCRIBE", "__keyspace@0__:k")
    for _ in range(SAMPLES):
        s.produce(("k", "x"))
        began = time.monotonic()
        events.reply()
        took.append((time.monotonic() - began) * 1000)
    print(f"from the answer of Produce to the key: median {statistics.median(took):.2f} ms, most {max(took):.2f} ms")


if __name__ == "__main__":
    with Node() as node:
        sunk = Sunk(node.start(), partitions=PARTITIONS)
        catch_up(sunk, int(sys.argv[1]) if len(sys.argv) > 1 else 2_000_000)
        delay(sunk)
