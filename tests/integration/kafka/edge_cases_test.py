#!/usr/bin/env python3
"""What other brokers are known to have got wrong. --long: also what waits for retention and expiry, a minute."""

import gzip
import site
import struct
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import Client, i64
from kafka_groups import SMALL, commit
from kafka_records import EAGER, EARLIEST, IDLE, MAX_TIME, QUICK, create, read
from kafka_txn import UNSTABLE, Brokers, Consumer, Producer, ask
from node import Node, eventually
from runner import run_tests, test
from wire import Resp, batch, batch_values, crc32c, longstr, varint

CORRUPT_MESSAGE, ILLEGAL_GENERATION, INVALID_TIMESTAMP, FENCED_INSTANCE, INVALID_RECORD = 2, 22, 32, 82, 87
HOUR, FOR_EVER = 3_600_000, 2**31 - 1


def started(*options):
    return Node(*SMALL, "--kafka.group_initial_rebalance_delay=0", *options).start()


def now():
    return int(time.time() * 1000)


def timed(*times, zipped=False, newest=None, value=b"v"):
    """A batch with a record at each time. newest: the maximum timestamp that its header claims."""
    records = b""
    for i, at in enumerate(times):
        body = b"\0" + varint(at - times[0]) + varint(i) + varint(1) + b"k" + varint(len(value)) + value + varint(0)
        records += varint(len(body)) + body
    tail = struct.pack(">hiqqqhii", zipped, len(times) - 1, times[0], newest or max(times), -1, -1, -1, len(times))
    tail += gzip.compress(records) if zipped else records
    return struct.pack(">qiibI", 0, len(tail) + 9, -1, 2, crc32c(tail)) + tail


def put(k, topic, *batches):
    for data in batches:
        assert k.produce(topic, 0, data)[0] == 0


def listed(k, topic, at, committed=False):
    """(time, offset)"""
    told = ask(k, 2, 7, "ib[s[iiq]]", (-1, committed, [(topic, [(0, -1, at)])]), "i[s[ihqqi]]")[1][0][1][0]
    assert told[1] == 0, told
    return tuple(told[2:4])


def delete_before(k, topic, offset):
    assert ask(k, 21, 2, "[s[iq]]i", ([(topic, [(0, offset)])], 5000), "i[s[iqh]]")[1][0][1][0][2] == 0


def producer(node, name="p"):
    p = Producer(Brokers([node.ports["kafka"]]), name)
    assert p.init(600_000) == 0
    return p


@test
def a_batch_without_its_maximum_timestamp_gets_it():
    with started() as node:
        k, t = Client(node), now()
        topics = {"plain": {}, "recoded": {"compression.type": "lz4"}, "keyed": {"cleanup.policy": "compact"}}
        for topic, configs in topics.items():
            create(k, topic, configs)
            for n, zipped in enumerate((False, True)):
                at = t + 100 * n
                put(k, topic, timed(at, at + 20, at + 10, zipped=zipped, newest=-1))
                assert listed(k, topic, at + 1) == listed(k, topic, MAX_TIME) == (at + 20, 3 * n + 1)
                data = k.fetch(topic, 0, 3 * n)[2]
                assert struct.unpack(">I14xq", data[17:43]) == (crc32c(data[21:]), at + 20)
                assert k.produce(topic, 0, timed(t, t + 2 * HOUR, zipped=zipped, newest=-1))[0] == INVALID_TIMESTAMP


@test
def a_maximum_timestamp_that_is_too_low_is_raised():
    """A short batch is unpacked by the worker, a long one in the background."""
    with started() as node:
        k, t = Client(node), now()
        topics = {"plain": {}, "recoded": {"compression.type": "lz4"}, "same": {"compression.type": "gzip"}}
        for topic, configs in topics.items():
            create(k, topic, configs)
            for n, value in enumerate((b"v", b"v" * 100_000)):
                at = t + 100 * n
                put(k, topic, timed(at, at + 20, at + 10, zipped=True, newest=at + 10, value=value))
                assert listed(k, topic, at + 11) == listed(k, topic, MAX_TIME) == (at + 20, 3 * n + 1)
                data = k.fetch(topic, 0, 3 * n)[2]
                assert struct.unpack(">I14xq", data[17:43]) == (crc32c(data[21:]), at + 20)
                ahead = timed(t, t + 2 * HOUR, zipped=True, newest=t, value=value)
                assert k.produce(topic, 0, ahead)[0] == INVALID_TIMESTAMP


def sealed(tail):
    return struct.pack(">qiibI", 0, len(tail) + 9, -1, 2, crc32c(tail)) + tail


def numbered(*deltas):
    bodies = (b"\0\0" + varint(delta) + b"\2k\2v\0" for delta in deltas)
    return b"".join(varint(len(body)) + body for body in bodies)


def packed(codec, data, count=3):
    return sealed(struct.pack(">hiqqqhii", codec, count - 1, now(), now() + 1000, -1, -1, -1, count) + data)


@test
def padding_and_concatenated_streams_are_taken():
    """Kafka 3.9 stores each of these as it came, and librdkafka reads only the first."""

    def xerial(data):
        block = bytes([len(data), len(data) - 1 << 2]) + data
        return b"\x82SNAPPY\0" + struct.pack(">ii", 1, 1) + longstr(block)

    records = numbered(0, 1, 2)
    lz4 = bytes.fromhex("04224d18604082") + struct.pack("<I", len(records) | 1 << 31) + records + bytes(4)
    with started() as node:
        k = Client(node)
        create(k, "t", {})
        create(k, "plain", {"compression.type": "uncompressed"})
        for n, data in enumerate((
            packed(1, gzip.compress(records) + b"\0"),
            packed(1, gzip.compress(records[:5]) + gzip.compress(records[5:]) + b"padding" * 9),
            packed(2, xerial(records[:5]) + xerial(records[5:])),
            packed(2, xerial(records) + bytes(2)),
            packed(1, gzip.compress(records[:5]) + gzip.compress(records[5:])),
            packed(3, lz4 + bytes(16)),
        )):  # fmt: skip
            assert k.produce("t", 0, data) == k.produce("plain", 0, data) == (0, 3 * n)
            assert k.fetch("t", 0, 3 * n)[2][21:61] == data[21:61]
            assert k.fetch("plain", 0, 3 * n)[2][61:] == records
        kcat = f"kcat -q -C -e -b 127.0.0.1:{node.ports['kafka']} -t t -f %o%k%s,".split()
        assert subprocess.check_output(kcat, timeout=60) == b"".join(b"%dkv," % i for i in range(18))
        assert k.produce("t", 0, packed(1, gzip.compress(records)[:-8]))[0] == CORRUPT_MESSAGE
        assert k.produce("t", 0, packed(2, xerial(records) + bytes(8)))[0] == CORRUPT_MESSAGE


@test
def wrong_offset_deltas_in_a_compressed_batch_are_set_right():
    with started() as node:
        k = Client(node)
        topics = {"t": {}, "keyed": {"cleanup.policy": "compact"}, "plain": {"compression.type": "uncompressed"}}
        for topic, configs in topics.items():
            create(k, topic, configs)
            for deltas in [0] * 100, [2, 1, 0], [5, -6, 70000]:
                code, base = k.produce(topic, 0, packed(1, gzip.compress(numbered(*deltas)), len(deltas)))
                assert code == 0
                data = k.fetch(topic, 0, base)[2]
                assert data[17:21] == struct.pack(">I", crc32c(data[21:]))
                assert (data[61:] if topic == "plain" else gzip.decompress(data[61:])) == numbered(*range(len(deltas)))
            for records in numbered(0, 0), numbered(0, 0, 0, 0), numbered(0, 0, 0)[:-1], numbered(0, 0) + b"\2\0":
                assert k.produce(topic, 0, packed(1, gzip.compress(records)))[0] == INVALID_RECORD


@test
def a_compressed_batch_that_no_consumer_could_read_is_refused():
    with started("--kafka.max_request_bytes=1MiB") as node:
        k, t = Client(node), now()
        create(k, "t", {})
        low = timed(t, t + 1, zipped=True, newest=t)
        head, records = low[21:61], gzip.decompress(low[61:])
        assert k.produce("t", 0, sealed(head + records))[0] == CORRUPT_MESSAGE
        assert k.produce("t", 0, sealed(head + gzip.compress(records[:-1])))[0] == INVALID_RECORD
        assert k.produce("t", 0, low[:17] + bytes(4) + low[21:])[0] == CORRUPT_MESSAGE
        assert k.produce("t", 0, timed(t, zipped=True, value=bytes(2 << 20))) == (0, 0), "too long to be looked at"


@test
def a_silent_connection_is_closed_unless_it_waits():
    with started() as node:
        k, admin = Client(node), Resp(node.ports["resp"])
        create(k, "t", {})
        k.request(1, 4, struct.pack(">iiiibih1siiqi", -1, FOR_EVER, 1, 1000, 0, 1, 1, b"t", 1, 0, 0, 1000))
        admin.call("CONFIG", "SET", "kafka.idle_timeout", "1ms")
        until = time.monotonic() + 1.3  # each connection is looked at once a second
        while time.monotonic() < until:
            assert Client(node).at_end()
        assert admin.call("CONFIG", "SET", "kafka.idle_timeout", "0") == b"OK"
        put(Client(node), "t", batch([b"awaited"]))
        assert b"awaited" in k.response()


@test
def a_search_by_time_finds_no_deleted_record():
    with started() as node:
        k, t = Client(node), now()
        for topic, zipped in ("plain", False), ("zipped", True):
            create(k, topic, {})
            put(k, topic, timed(t, t + 50, t + 1, t + 2, zipped=zipped))
            assert listed(k, topic, MAX_TIME) == (t + 50, 1)
            delete_before(k, topic, 3)
            assert listed(k, topic, t) == (t + 2, 3)


@test
def the_newest_record_is_found_when_a_newer_one_was_deleted():
    with started() as node:
        k, t = Client(node), now()
        create(k, "t", {})
        put(k, "t", timed(t + 50), timed(t, t + 7, t + 8, t + 8), timed(t + 3))
        delete_before(k, "t", 1)
        assert listed(k, "t", MAX_TIME) == (t + 8, 3)


@test
def a_search_by_time_stops_at_an_open_transaction():
    with started() as node:
        k, t, p = Client(node), now(), producer(node)
        create(k, "t", {})
        assert p.send("t", 0, "open") == 0
        put(k, "t", timed(t + HOUR // 2))
        assert [listed(k, "t", t + HOUR // 2, committed)[1] for committed in (False, True)] == [1, -1]


def fetch_at_least(k, offset, min_bytes, part_bytes, max_bytes=50 << 20, wait_ms=FOR_EVER):
    """The offsets that come."""
    values = (-1, wait_ms, min_bytes, max_bytes, 0, [("t", [(0, offset, part_bytes)])])
    part = ask(k, 1, 4, "iiiib[s[iqi]]", values, "i[s[ihqq[qq]B]]")[1][0][1][0]
    assert part[1] == 0, part
    return [at for at, _ in batch_values(part[5])]


@test
def a_consumer_that_is_behind_does_not_wait_for_min_bytes():
    with started() as node:
        k = Client(node)
        create(k, "t", {"segment.bytes": str(1 << 20)})
        put(k, "t", *[batch([bytes(30_000)])] * 40)
        assert fetch_at_least(k, 0, 100_000, 100_000) == [0, 1, 2]
        assert fetch_at_least(k, 0, 200_000, 1 << 20, max_bytes=100_000) == [0, 1, 2]
        for offset in range(28, 36):  # one is the last of its segment
            assert fetch_at_least(k, offset, 100_000, 1 << 20)[0] == offset


@test
def a_consumer_that_has_caught_up_waits_for_min_bytes():
    with started() as node:
        k, other = Client(node), Client(node)
        create(k, "t", {})
        put(k, "t", batch([bytes(600)]))
        k.request(1, 4, struct.pack(">iiiibih1siiqi", -1, FOR_EVER, 1000, 1 << 20, 0, 1, 1, b"t", 1, 0, 0, 1 << 20))
        assert fetch_at_least(other, 0, 1000, 1 << 20, wait_ms=50) == [0]
        put(other, "t", batch([bytes(600)]))
        assert len(k.response()) > 1200


@test
def an_old_consumer_gets_past_markers():
    with started() as node:
        k, p, q = Client(node), producer(node), producer(node, "q")
        create(k, "t", {})
        assert [p.send("t", 0, "p"), q.send("t", 0, "q"), p.end(True), q.end(True)] == [0] * 4
        put(k, "t", batch([bytes(950)]))
        for version in range(3):
            form = ["i" * (version > 0) + "i", "si", "ihqB"]
            *_, code, _, messages = k.ask(1, version, form, -1, 0, 1, [("t", [(0, i64(2), 1000)])])
            assert (code, messages[:8]) == (0, i64(4))


@test
def aborted_transactions_are_named_only_to_consumers_of_committed_records():
    with started() as node:
        k, p = Client(node), producer(node)
        create(k, "t", {})
        assert [p.send("t", 0, "x"), p.end(False)] == [0, 0]
        for committed, aborted in (False, []), (True, [[p.id, 0]]):
            values = (-1, 1000, 1, 1000, committed, [("t", [(0, 0, 1000)])])
            part = ask(k, 1, 4, "iiiib[s[iqi]]", values, "i[s[ihqq[qq]B]]")[1][0][1][0]
            assert (part[4], batch_values(part[5])[0]) == (aborted, (0, b"x"))


@test
def a_transaction_whose_beginning_was_deleted_stays_aborted():
    with started() as node:
        k, p = Client(node), producer(node)
        create(k, "t", {})
        assert [p.send("t", 0, "deleted"), p.send("t", 0, "aborted")] == [0, 0]
        delete_before(k, "t", 1)
        node.restart()
        assert Consumer("t", 0, 1).read(p.brokers) == []
        assert [p.end(False), p.send("t", 0, "committed"), p.end(True)] == [0] * 3
        assert Consumer("t", 0, 1).read(p.brokers) == ["committed"]


@test
def a_producer_is_known_when_its_records_were_deleted():
    with started() as node:
        k = Client(node)
        create(k, "t", {})
        batches = [batch([b"x"], producer=(7, 0, n), timestamp=-1) for n in range(4)]
        put(k, "t", *batches[:2])
        delete_before(k, "t", 2)
        node.stop()
        k = Client(node.start())
        assert [k.produce("t", 0, batches[n]) for n in (1, 3, 2)] == [(0, 1), (45, -1), (0, 2)]


@test
def a_producer_is_known_after_deletions_and_a_kill():
    with started() as node:
        k = Client(node)
        create(k, "t", {})
        batches = [batch([b"x"], producer=(7, 0, n)) for n in range(5)]
        put(k, "t", *batches[:2])
        delete_before(k, "t", 1)
        put(k, "t", batches[2])
        delete_before(k, "t", -1)
        node.kill()
        k = Client(node.start())
        assert [k.produce("t", 0, batches[n]) for n in (0, 2, 4, 3)] == [(0, 0), (0, 2), (45, -1), (0, 3)]


def all_offsets(k, group):
    topics = k.ask(9, 2, [["s", ["iqsh"]]], group, -1)[0]
    return {(topic, p[0]): p[1] for topic, partitions in topics for p in partitions}


@test
def a_topic_made_again_has_only_its_own_offsets():
    def store(group, index, offset):
        assert k.code(8, 2, "isii", group, -1, "", i64(-1), [("t", [(index, i64(offset), "")])]) == 0

    with started() as node:
        k = Client(node)
        assert k.create_topic("t", 2) == 0
        for group in "g0", "g1":
            store(group, 0, 100)
            store(group, 1, 100)
        assert (k.code(20, 1, "iis", ["t"], 5000), k.create_topic("t", 2)) == (0, 0)
        for index in 0, 1:
            store(f"g{index}", index, 1)
            assert all_offsets(k, f"g{index}") == {("t", index): 1}


@test
def a_deleted_group_stays_deleted():
    with started() as node:
        k, p = Client(node), producer(node)
        create(k, "t", {})
        assert [commit(k, "g"), p.send_offset("g", "t", 9), k.code(42, 0, "iis", ["g"])] == [0] * 3
        k = Client(node.restart())
        assert p.end(False) == 0
        assert (all_offsets(k, "g"), k.ask(16, 0, ["h", ["ss"]])) == ({}, [0, []])


@test
def a_static_members_new_id_outlasts_a_kill():
    def join():
        fields = "g", 30000, 30000, "", "instance", "consumer", [("range", longstr(b""))]
        _, code, generation, _, _, member = k.ask(11, 5, "ihisss", *fields)
        assert code == 0
        assert k.ask(14, 3, "ihB", "g", generation, member, "instance", [(member, longstr(b"a"))])[1:] == [0, b"a"]
        return generation, member

    with started() as node:
        k = Client(node)
        former, present = join(), join()
        k = Client(node.restart())
        assert [k.code(12, 3, "i", "g", *who, "instance") for who in (former, present)] == [FENCED_INSTANCE, 0]


@test
def a_static_member_that_came_back_in_a_rebalance_outlasts_a_kill():
    def join(protocol, member=""):
        fields = "g", 30000, 30000, member, "instance", "consumer", [(protocol, longstr(b""))]
        _, code, generation, _, leader, member = k.ask(11, 5, "ihisss", *fields)
        assert (code, leader) == (0, member)
        return generation, member

    def sync(generation, member):
        return k.ask(14, 3, "ihB", "g", generation, member, "instance", [(member, longstr(b"a"))])[1]

    with started() as node:
        k = Client(node)
        former = join("range")
        assert sync(*former) == 0
        present = join("sticky")
        k = Client(node.restart())
        assert [sync(*former), sync(*present)] == [FENCED_INSTANCE, ILLEGAL_GENERATION]
        assert sync(*join("sticky", present[1])) == 0


@test
def a_static_member_that_left_and_came_back_outlasts_a_kill():
    def join(instance, member=""):
        fields = "g", 30000, 30000, member, instance, "consumer", [("range", longstr(b""))]
        _, code, generation, _, _, member = Client(node).ask(11, 5, "ihisss", *fields)
        assert code == 0
        return generation, member, instance

    def sync(who):
        return k.ask(14, 3, "ihB", "g", *who, [])[1]

    def second_joins(first):
        second = pool.submit(join, "b")
        eventually(lambda: any(m[1] == "b" for m in k.ask(15, 4, described, ["g"], b"\0")[1][0][5]))
        return join("a", first[1]), second.result()

    described = ["i", ["hssss", ["ssssBB"]]]
    with ThreadPoolExecutor() as pool, started() as node:
        k = Client(node)
        a, b = second_joins(join("a"))
        assert [sync(a), sync(b), k.code(13, 3, "i", "g", [b[1:]])] == [0] * 3
        _, b = second_joins(a)
        k = Client(node.restart())
        assert sync(b) == ILLEGAL_GENERATION


@test
def records_without_a_time_wait_for_the_compaction_lag():
    def offsets(topic):
        return [record[0] for record in read(k, topic)]

    with started(QUICK) as node:
        k = Client(node)
        for topic, lag in ("waits", HOUR), ("brief", 1):
            create(k, topic, {**EAGER, "min.compaction.lag.ms": str(lag)})
            put(k, topic, timed(-1, -1))
        eventually(lambda: offsets("brief") == [1])
        put(k, "brief", timed(-1))  # one more round of the cleaner
        eventually(lambda: offsets("brief") == [2])
        assert offsets("waits") == [0, 1]


@test("long")
def an_offset_does_not_expire_under_an_open_transaction():
    with started("--kafka.offsets_retention=1s") as node:
        k, p = Client(node), producer(node)
        create(k, "t", {})
        assert [commit(k, "g"), p.send_offset("g", "t", 9), commit(k, "witness")] == [0] * 3
        eventually(lambda: all_offsets(k, "witness") == {}, every=0.2)
        assert p.brokers.offset("g", "t")[0] == UNSTABLE
        assert all_offsets(k, "g") == {("t", 0): 7}


@test("long")
def retention_takes_what_is_old_and_nothing_else():
    with started(IDLE) as node:  # the cleaner would roll a segment between two of its batches
        k, t = Client(node), now()
        topics = {
            "unset": ({}, [timed(t, newest=-1)], 0),
            "unset-zipped": ({}, [timed(t, zipped=True, newest=-1)], 0),
            "timeless": ({}, [timed(-1)], 0),
            "timeless-old": ({"retention.ms": "1"}, [timed(-1)], 1),
            "steady": (
                {"retention.ms": str(HOUR), "segment.ms": str(HOUR)},
                [timed(t - halves * HOUR // 2) for halves in (6, 5, 3, 7, 0)],
                2,
            ),
            "steady-timeless": ({"retention.ms": str(HOUR), "segment.ms": "1"}, [timed(-1), timed(t)], 0),
            "mixed": ({"retention.ms": str(HOUR)}, [timed(1000), timed(-1), timed(2000)], 1),
            "with-ids": ({"redis.stream": "true", "retention.ms": str(HOUR)}, [timed(-1)], 0),
            "compacted": ({**EAGER, "cleanup.policy": "compact,delete"}, [timed(t), timed(t)], 0),
        }
        for topic, (configs, batches, _) in topics.items():
            create(k, topic, configs)
            put(k, topic, *batches)
        create(k, "witness", {"retention.ms": str(HOUR)})
        put(k, "witness", timed(1000))
        node.args.append(QUICK)
        node.restart()
        k = Client(node)
        wanted = {topic: row[2] for topic, row in topics.items()} | {"witness": 1}

        def starts():
            return {topic: listed(k, topic, EARLIEST)[1] for topic in wanted}

        eventually(lambda: all(start >= wanted[topic] for topic, start in starts().items()), 90, 1)
        node.stop()  # the round has ended then
        k = Client(node.start())
        assert starts() == wanted, {t: (s, wanted[t]) for t, s in starts().items() if s != wanted[t]}


@test
def a_search_by_time_finds_nothing_in_an_empty_partition_or_behind_the_end():
    with started() as node:
        k, t = Client(node), now()
        create(k, "t", {})
        assert listed(k, "t", 0) == listed(k, "t", MAX_TIME) == (-1, -1)
        put(k, "t", timed(t, t + 2, t + 4))
        assert [listed(k, "t", t + n)[1] for n in range(6)] == [0, 1, 1, 2, 2, -1]
        delete_before(k, "t", -1)
        assert listed(k, "t", 0) == (-1, -1)


if __name__ == "__main__":
    run_tests()
