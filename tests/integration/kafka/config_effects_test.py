#!/usr/bin/env python3
"""Kafka configs take effect, or doctor reports that they do not."""

import gzip
import site
import struct
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import Admin, Client, i8, i64
from kafka_admin import BROKER, DELETE, SET, TOPIC, alter, settings
from kafka_groups import SMALL
from kafka_records import INVALID_TIMESTAMP, create, put
from node import Node, eventually
from runner import run_tests, test
from wire import crc32c, longstr, varint

HOUR = 3600000
INVALID_SESSION_TIMEOUT, UNSUPPORTED_VERSION, INVALID_CONFIG = 26, 35, 40


def batch_with_times(deltas, zipped, size=1, age=0):
    """The header shows only the time that the deltas count from."""
    now, out = int(time.time() * 1000) - age, b""
    for i, delta in enumerate(deltas):
        body = b"\0" + varint(delta) + varint(i) + varint(-1) + varint(size) + b"x" * size + b"\0"
        out += varint(len(body)) + body
    tail = struct.pack(">hiqqqhii", zipped, len(deltas) - 1, now, now, -1, -1, -1, len(deltas))
    tail += gzip.compress(out) if zipped else out
    return struct.pack(">qiibI", 0, len(tail) + 9, -1, 2, crc32c(tail)) + tail


def described(k, topic):
    return {c[0] for c in k.ask(32, 1, ["i", ["hsbs", ["ssbbb", ["ssb"]]]], [(i8(TOPIC), topic, -1)], i8(0))[1][0][4]}


@test
def options_change_the_brokers_limits():
    limits = {
        "group_min_session_timeout": "1s",
        "group_max_session_timeout": "1h",
        "group_initial_rebalance_delay": "0",
        "offset_metadata_max_bytes": "32767",
        "timestamp_before_max": "5h",
        "timestamp_after_max": "5h",
    }
    with Node(*SMALL, *(f"--kafka.{name}={value}" for name, value in limits.items())).start() as node:
        k = Client(node)
        create(k, "t", {})
        for zipped in False, True:
            codes = [k.produce("t", 0, batch_with_times([0, h * HOUR, 0], zipped))[0] for h in (-6, -4, 4, 6)]
            assert codes == [INVALID_TIMESTAMP, 0, 0, INVALID_TIMESTAMP], (zipped, codes)
        protocols = [("range", longstr(b""))]
        timeouts = 999, 1000, HOUR, HOUR + 1
        codes = [k.ask(11, 1, "h", f"g{ms}", ms, 30000, "", "consumer", protocols)[0] for ms in timeouts]
        assert codes == [INVALID_SESSION_TIMEOUT, 0, 0, INVALID_SESSION_TIMEOUT], codes
        metadata = "m" * 32767
        topics = [("t", [(0, i64(7), metadata)])]
        assert k.ask(8, 2, [["s", ["ih"]]], "g", -1, "", i64(-1), topics)[0][0][1][0][1] == 0
        assert settings(k)["offset.metadata.max.bytes"] == "32767"
        assert settings(k)["log.message.timestamp.after.max.ms"] == str(5 * HOUR)
        k = Client(node.restart())
        assert k.ask(9, 1, [["s", ["iqsh"]]], "g", [("t", [0])])[0][0][1][0][2] == metadata


@test
def timestamp_limits_apply_to_every_record():
    with Node(*SMALL).start() as node:
        k, limit = Client(node), str(5 * HOUR)
        create(k, "new", {"message.timestamp.before.max.ms": limit, "message.timestamp.after.max.ms": limit})
        create(k, "old", {"message.timestamp.difference.max.ms": limit})
        for topic in ("new", "old"):
            for how in ((False,), (True,), (True, 100000)):
                codes = [k.produce(topic, 0, batch_with_times([0, h * HOUR, 0], *how))[0] for h in (-6, -4, 4, 6)]
                assert codes == [INVALID_TIMESTAMP, 0, 0, INVALID_TIMESTAMP], (topic, how, codes)
        assert alter(k, "", ("log.message.timestamp.before.max.ms", SET, str(HOUR)))[0] == 0
        for topic in ("new", "old"):  # a topic's limit overrides the default
            codes = [k.produce(topic, 0, batch_with_times([0], False, age=h * HOUR))[0] for h in (4, 6)]
            assert codes == [0, INVALID_TIMESTAMP], (topic, codes)


@test
def configs_of_kafka_3_are_accepted():
    with Node(*SMALL).start() as node:
        k = Client(node)
        legacy = {"message.format.version": "2.8-IV1", "message.downconversion.enable": "false"}
        create(k, "t", {**legacy, "segment.bytes": "14"})
        create(k, "u", {})
        assert described(k, "t") - described(k, "u") == set(legacy)
        for _ in range(3):
            put(k, "t", ("k", "v"))
        assert len(list(Path(node.data).glob("**/topic/t-0/*.log"))) == 1
        codes = [k.code(1, 0, "isii", -1, 1, 0, [(topic, [(0, i64(0), 1000)])]) for topic in "tu"]
        assert (codes, k.fetch("t", 0, 0)[0]) == ([UNSUPPORTED_VERSION, 0], 0)
        assert alter(k, "t", ("message.format.version", SET, "new"), kind=TOPIC)[0] == INVALID_CONFIG
        k.request(18, 3, b"\0\2a\2b\0")
        assert b"metadata.version\0\x1d" in k.response()


@test
def doctor_and_the_log_report_configs_without_effect():
    def reported():
        return {r["finding"].split()[0]: r["level"] for r in Admin(node)("doctor") if r["check"] == "no effect"}

    with Node(*SMALL).start() as node:
        k, unclean = Client(node), "unclean.leader.election.enable"
        rates = [f"{side}.replication.throttled.rate" for side in ("leader", "follower")]
        create(k, "effective", {unclean: "false", "min.insync.replicas": "1", "retention.ms": "1000"})
        assert reported() == {}
        create(k, "t", {unclean: "true", "min.insync.replicas": "2", "preallocate": "true"})
        assert alter(k, "1", *[(rate, SET, "1000") for rate in rates], kind=BROKER)[0] == 0
        assert reported() == {unclean: "warn", "min.insync.replicas": "warn", "preallocate": "ok", rates[1]: "warn"}
        assert Admin(node)("cluster moves")["kafka_throttles"] == [{"node": 1, "throttle": 1000}]
        eventually(lambda: f'setting="{unclean}"' in node.log())
        assert alter(k, "t", (unclean, DELETE, None), kind=TOPIC)[0] == 0
        assert unclean not in reported()


if __name__ == "__main__":
    run_tests()
