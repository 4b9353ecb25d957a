"""Compacted topics with real processes: kills in the midst of passes, and replicas that were away."""

import os
import random
import shutil
import site
import struct
import subprocess
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from kafka_cluster import KafkaCluster, KcatError
from kafka_records import (
    EAGER,
    IDLE,
    INVALID_RECORD,
    INVALID_TIMESTAMP,
    POLICY_VIOLATION,
    QUICK,
    create,
    keyed,
    on_disk,
    parse,
    put,
    read,
)
from kafka_txn import Brokers, Consumer, Producer, ask, fetch, transactional
from node import Node, eventually
from runner import report_skip, run_tests, test
from wire import FetchError, Kafka, Resp, batch

NOT_LEADER = 6


@test
def the_last_record_of_each_key_stays():
    with Node(QUICK) as node:
        k = Kafka(node.start().ports["kafka"])
        create(k, "t", {**EAGER, "delete.retention.ms": "0"})
        put(k, "t", (b"a", b"1"), (b"b", b"1"), producer=(7, 0, 0))
        put(k, "t", (b"a", b"2"), (b"c", b"1"), (b"b", b"2"), zipped=True)
        put(k, "t", (b"a", b"3"), (b"c", None))
        put(k, "t", (b"d", b""))
        want = [(4, b"b", b"2"), (5, b"a", b"3"), (7, b"d", b"")]
        eventually(lambda: read(k, "t") == want)
        assert parse(k.fetch("t", 0, 0, max_bytes=1)[2])[0] == want[:1], "it begins with records"
        assert read(k, "t", 6) == want[2:]
        if shutil.which("kcat"):
            at = "127.0.0.1:%d" % node.ports["kafka"]
            words = ["kcat", "-b", at, "-C", "-t", "t", "-e", "-q", "-f", "%o:%k=%s "]
            got = subprocess.run(words, capture_output=True, timeout=60, check=True).stdout
            assert got == b"4:b=2 5:a=3 7:d= ", got
        else:
            report_skip("reading a compacted topic with kcat", "kcat is not installed")
        node.kill()
        k = Kafka(node.start().ports["kafka"])
        assert put(k, "t", (b"a", b"1"), (b"b", b"1"), producer=(7, 0, 0)) == 0, "known as a repeat"
        assert read(k, "t") == want


@test
def the_cleaners_options_are_followed_while_it_runs():
    with Node("--log.cleaner_interval=1h", "--log.cleaner_rate=64KiB", "--log.cleaner_memory=64KiB") as node:
        k = Kafka(node.start().ports["kafka"])

        def passes_for(topic, pairs, name, value):
            """Until the last of the pairs, which comes twice, is there once."""
            create(k, topic, EAGER)
            before = node.metric("gomsg_cleaner_passes_total")
            assert Resp(node.ports["resp"]).call("CONFIG", "SET", name, value) == b"OK"
            offset = put(k, topic, *pairs, pairs[-1]) + len(pairs) - 1
            eventually(lambda: read(k, topic, offset)[0][0] > offset)
            return node.metric("gomsg_cleaner_passes_total") - before

        passes_for("interval", [(b"a", b"1")], "log.cleaner_interval", "20ms")
        passes_for("rate", [(b"a", b"x" * 450000)], "log.cleaner_rate", "1GiB")
        keys = [(b"%d" % i, b"") for i in range(8000)]
        assert passes_for("little", keys, "log.cleaner_memory", "64KiB") >= 5
        assert passes_for("much", keys, "log.cleaner_memory", "64MiB") <= 2


@test
def what_a_compacted_topic_refuses():
    with Node() as node:
        k = Kafka(node.start().ports["kafka"])
        create(k, "t", {"cleanup.policy": "compact"})
        create(k, "both", {"cleanup.policy": "compact,delete"})
        for zipped in (False, True):
            data = keyed([(b"a", b"1"), (None, b"2"), (b"", b"3"), (None, b"4")], zipped=zipped)
            body = struct.pack(">hhii", -1, 1, 1000, 1) + k.string("t")
            k.request(0, 8, body + struct.pack(">iii", 1, 0, len(data)) + data)
            d = k.response()[15:]
            error, count, first, n = struct.unpack(">h24xiih", d[:36])
            assert (error, count, first, d[36 + n : 40 + n]) == (INVALID_RECORD, 2, 1, b"\0\0\0\3"), d
        for topic, code in (("t", POLICY_VIOLATION), ("both", 0)):
            assert put(k, topic, (b"a", b"1"), zipped=True) == 0
            k.request(21, 0, struct.pack(">i", 1) + k.string(topic) + struct.pack(">iiqi", 1, 0, 1, 1000))
            assert struct.unpack(">h", k.response()[-2:])[0] == code


@test
def records_that_are_too_old_are_refused():
    with Node() as node:
        k = Kafka(node.start().ports["kafka"])
        create(k, "t", {"message.timestamp.before.max.ms": "3600000"})
        assert k.produce("t", 0, batch([b"old"], timestamp=1000))[0] == INVALID_TIMESTAMP
        assert k.produce("t", 0, batch([b"new"])) == (0, 0)


def send(k, p, sequence, *pair):
    assert p.add("t", 0) == [0]
    data = transactional(keyed([pair], producer=(p.id, p.epoch, sequence)))
    values = (p.name, -1, 5000, [("t", [(0, data)])])
    assert ask(k, 0, 8, "shi[s[iB]]", values, "[s[ihqqq[is]s]]i")[0][0][1][0][1] == 0


def abort_is_purged(k):
    data = b"".join(fetch(k, "t", 0, offset)[3] for offset in range(5))
    return b"aborted" not in data and b"\x08\0\0\0\0\x0c" not in data  # the key of its marker


@test
def aborted_records_go_and_no_purged_marker_is_waited_for():
    with Node(QUICK) as node:
        k = Kafka(node.start().ports["kafka"])
        create(k, "t", {**EAGER, "delete.retention.ms": "0"})
        brokers = Brokers([node.ports["kafka"]])
        p = Producer(brokers, "p")
        assert p.init() == 0
        put(k, "t", (b"a", b"plain"))
        send(k, p, 0, b"a", b"aborted")
        assert p.end(False) == 0
        send(k, p, 1, b"b", b"committed")
        assert p.end(True) == 0
        eventually(lambda: abort_is_purged(k))
        for _ in range(2):
            assert Consumer("t", 0).read(brokers) == ["plain", "committed"]
            node.kill()
            node.start()


@test
def without_the_ledger_no_snapshot_from_before_a_purge_is_believed():
    with Node(IDLE) as node:
        k = Kafka(node.start().ports["kafka"])
        create(k, "t", {**EAGER, "delete.retention.ms": "0"})
        brokers = Brokers([node.ports["kafka"]])
        p = Producer(brokers, "p")
        assert p.init() == 0
        put(k, "t", (b"a", b"plain"))
        send(k, p, 0, b"a", b"aborted")
        assert p.end(False) == 0
        node.stop()  # the snapshot names the aborted transaction
        node.args = [QUICK]
        k = Kafka(node.start().ports["kafka"])
        send(k, p, 1, b"b", b"committed")
        assert p.end(True) == 0
        eventually(lambda: abort_is_purged(k))
        node.kill()
        os.remove(os.path.join(node.data, "ledger"))
        node.args = [IDLE]
        node.start()
        assert Consumer("t", 0).read(brokers) == ["plain", "committed"]


@test
def kills_in_the_midst_of_passes_lose_no_key():
    with Node("--log.cleaner_interval=10ms") as node:
        k = Kafka(node.start().ports["kafka"])
        create(k, "t", {**EAGER, "delete.retention.ms": "0"})
        table = {}
        for _ in range(6):
            while node.metric("gomsg_cleaner_passes_total") < 3:
                keys = [b"%d" % random.randrange(50) for _ in range(5)]
                pairs = [(key, random.choice([None, os.urandom(9), os.urandom(90)])) for key in keys]
                put(k, "t", *pairs, zipped=random.random() < 0.3)
                table.update(pairs)
            time.sleep(random.uniform(0, 0.03))
            node.kill()
            k = Kafka(node.start().ports["kafka"])
            found = {key: value for _, key, value in read(k, "t")}
            assert all(found.get(key) == value for key, value in table.items())
        put(k, "t", (b"last", b"1"))
        table[b"last"] = b"1"
        live = sorted((pair for pair in table.items() if pair[1] is not None), key=repr)
        eventually(lambda: sorted(on_disk(node, "t"), key=repr) == live)


def bystander(c, leader):
    """Not the controller: a slow election would end the leader's lease, and its producers' connections."""
    controller = eventually(c.controller)
    return next(m for m in c.members if m not in (leader, controller))


@test("slow", "faults")
def replicas_that_were_away_bring_no_deleted_key_back():
    with KafkaCluster(3, QUICK) as c:
        create(Kafka(c.ports()[0]), "t", {**EAGER, "delete.retention.ms": "0"})
        leader = c.member(eventually(lambda: max(c.leaders("t")[0], 0), retry=KcatError))
        away = bystander(c, leader)
        k = Kafka(leader.ports["kafka"])
        eventually(lambda: k.produce("t", 0, keyed([(b"gone", b"1"), (b"kept", b"1")]))[0] == 0)

        def has(member, *pairs):
            eventually(lambda: on_disk(member, "t") == list(pairs))

        # It ends within what is one filler at its leader, and goes on from there.
        put(k, "t", (b"x", b"1"))
        has(away, (b"gone", b"1"), (b"kept", b"1"), (b"x", b"1"))
        away.kill()
        put(k, "t", (b"x", b"2"))
        put(k, "t", (b"x", b"3"))
        has(leader, (b"gone", b"1"), (b"kept", b"1"), (b"x", b"3"))
        has(away.start(), (b"gone", b"1"), (b"kept", b"1"), (b"x", b"3"))
        assert "copies the log again" not in leader.log()

        away.kill()
        put(k, "t", (b"gone", None))
        put(k, "t", (b"y", b"1"))
        rest = [(b"kept", b"1"), (b"x", b"3"), (b"y", b"1")]
        has(leader, *rest)
        away.start()
        for m in c.members:
            has(m, *rest)
        eventually(lambda: len(c.metadata("t")["topics"][0]["partitions"][0]["isrs"]) == 3, retry=KcatError)
        leader.kill()

        def served():
            node_id = c.leaders("t")[0]
            if node_id < 0 or c.member(node_id) is leader:
                return False
            try:
                return [r[1:] for r in read(Kafka(c.member(node_id).ports["kafka"]), "t")] == rest
            except FetchError as error:  # metadata may name a leader that does not serve yet
                if error.args != (NOT_LEADER,):
                    raise
                return False

        eventually(served, retry=KcatError)


@test("slow", "faults")
def a_new_replica_copies_a_purged_log_once():
    with KafkaCluster(3, QUICK) as c:
        sizes = {"segment.bytes": str(1 << 20), "max.message.bytes": str(2 << 20)}
        create(Kafka(c.ports()[0]), "t", {**EAGER, **sizes, "delete.retention.ms": "0"})
        leader = c.member(eventually(lambda: max(c.leaders("t")[0], 0), retry=KcatError))
        late = bystander(c, leader)
        late.kill()
        k = Kafka(leader.ports["kafka"])
        big = (b"big", b"x" * (1 << 20))  # it is a segment and a fetch by itself
        eventually(lambda: k.produce("t", 0, keyed([big]))[0] == 0)
        for pair in ((b"gone", b"1"), (b"gone", None), (b"last", b"1")):
            put(k, "t", pair)
        eventually(lambda: on_disk(leader, "t") == [big, (b"last", b"1")])
        late.start()
        eventually(lambda: on_disk(late, "t") == [big, (b"last", b"1")])
        assert "copies the log again" not in leader.log()


if __name__ == "__main__":
    run_tests()
