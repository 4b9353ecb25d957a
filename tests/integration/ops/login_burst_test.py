#!/usr/bin/env python3
"""A burst of password checks delays neither other background work nor the logins of other users."""

import select
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from kafka_records import keyed
from node import Node
from runner import run_tests, test
from sasl_clients import SaslKafka
from wire import longstr

SCRAM_SHA_512, BURST = 2, 100


@test
def a_compressed_produce_and_another_user_overtake_a_burst_of_logins() -> None:
    with Node("--node.threads=1", "--security.trust_loopback=true").start() as node:
        producer, other, *fleet = (SaslKafka(node.ports["kafka"]) for _ in range(BURST + 2))
        for user in ("fleet", "other"):
            assert producer.alter(user, SCRAM_SHA_512, "password", 16384) == 0
        producer.create_topic("orders", 1)
        compressed = keyed([(b"key", b"x" * 1000)] * 200, zipped=True)
        assert producer.produce("orders", 0, compressed)[0] == 0
        for client in (*fleet, other):
            assert client.handshake("PLAIN") == 0
        for client in fleet:
            client.request(36, 1, longstr(b"\0fleet\0password"))
        assert producer.produce("orders", 0, compressed, acks=1)[0] == 0
        other.step(b"\0other\0password")
        answered = select.select([client.sock for client in fleet], [], [], 0)[0]
        assert len(answered) < BURST * 3 // 4


run_tests()
