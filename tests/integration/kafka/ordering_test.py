"""The first sequence of a transaction, and the ids of a trimmed Redis stream that is a topic."""

import site
import tempfile
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from backups import SMALL, back_up, restored
from kafka_txn import Brokers, Consumer, Producer
from node import Node, eventually
from runner import run_tests, test
from wire import Kafka, Resp, batch

OUT_OF_ORDER = 45


@test
def a_transaction_starts_at_sequence_zero():
    with Node().start() as node:
        assert Kafka(node.ports["kafka"]).create_topic("t", 1) == 0
        brokers = Brokers([node.ports["kafka"]])
        producer = Producer(brokers, "new", renews=True)
        assert producer.init() == 0
        for sequence, code in (1, OUT_OF_ORDER), (1, OUT_OF_ORDER), (0, 0), (1, 0):
            producer.sequences["t", 0] = sequence
            assert producer.send("t", 0, str(sequence)) == code
        assert producer.end(True) == 0
        old = Producer(brokers, "old")  # its sequences continue across transactions
        assert old.init() == 0
        old.sequences["t", 0] = 7
        assert old.send("t", 0, "uncommitted") == 0
        eventually(lambda: Consumer("t", 0).read_all(brokers) == ["0", "1"])


@test
def ids_ascend_after_a_trim_and_a_restore():
    ahead = int(time.time() + 1800) * 1000
    with Node(*SMALL).start() as node, tempfile.TemporaryDirectory() as folder:
        admin(node, "topics", "create", "events", "--redis-stream")
        assert Kafka(node.ports["kafka"]).produce("events", 0, batch([b"a"], timestamp=ahead)) == (0, 0)
        assert Resp(node.ports["resp"]).call("XTRIM", "events", "MAXLEN", "0") == 1
        back_up(node, folder + "/backup")
        with restored(folder + "/backup") as copy:
            client = Resp(copy.ports["resp"])
            assert b"%d-0" % ahead in client.call("XINFO", "STREAM", "events")
            assert client.call("XADD", "events", "*", "value", "b") == b"%d-1" % ahead


if __name__ == "__main__":
    run_tests()
