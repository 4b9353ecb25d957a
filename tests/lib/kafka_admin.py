"""Kafka's admin requests for configurations and topics."""

import struct

from access_clients import i8
from kafka_flexible import ask
from wire import Kafka

TOPIC, BROKER, GROUP, ALL = 2, 4, 32, ""
SET, DELETE, APPEND, SUBTRACT = range(4)
RETENTION, POLICY, RELOGIN = "log.retention.ms", "log.cleanup.policy", "sasl.kerberos.min.time.before.relogin"


def settings(k, keys=-1):
    told = k.ask(32, 1, ["i", ["hsbs", ["ssbbb", ["ssb"]]]], [(i8(4), "", keys)], i8(0))
    return {c[0]: c[1] for c in told[1][0][4]}


def alter(k, name, *changes, kind=BROKER, validate_only=False):
    """(code, message)"""
    resource = i8(kind), name, [(key, i8(op), value) for key, op, value in changes]
    return tuple(ask(k, 44, 1, ["i", ["hsbs"]], [resource], i8(validate_only))[1][0][:2])


def delete_topic(c, name):
    c.request(20, 1, struct.pack(">i", 1) + Kafka.string(name) + struct.pack(">i", 10000))
    answer = c.response()
    assert answer.endswith(b"\0\0"), answer
