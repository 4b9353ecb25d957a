"""`gomsgctl import kafka --preserve-offsets`, with a second gomsgd as the source."""

import contextlib
import gzip
import site
import struct
import tempfile
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from backup_load import USER
from backups import ctl
from kafka_migration import NOW, Between, Move, Record, Side, once
from kafka_records import nullable
from kafka_txn import Producer, fetch
from local_cluster import Cluster, healthy
from node import UNREACHABLE, Node, eventually
from runner import run_tests, test
from wire import crc32c, varint

SMALL = ("--node.threads=1", "--cluster.total_partitions=2", "--log.cleaner_interval=20ms")
COMPACT = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}
PRESERVE = "--preserve-offsets"
IMPORTER = int.from_bytes(b"gmimport", "big")
SPAN_MAX = 2**31 - 1
FAR = 2**33 + 5
OUT_OF_RANGE, DENIED, POLICY_VIOLATION, OUT_OF_ORDER, INVALID_RECORD = 1, 29, 44, 45, 87


def imported(base, span, deltas=(), attributes=0, producer=IMPORTER):
    """A batch that covers `span` offsets and has a record at each delta."""
    area, stamp = b"", NOW if deltas else -1
    for delta in deltas:
        body = b"\0\0" + varint(delta) + nullable(b"%d" % (base + delta)) * 2 + b"\0"
        area += varint(len(body)) + body
    tail = struct.pack(">hiqqqhii", attributes, span - 1, stamp, stamp, producer, -1, -1, len(deltas))
    tail += gzip.compress(area) if attributes == 1 else area
    return struct.pack(">qiibI", base, len(tail) + 9, -1, 2, crc32c(tail)) + tail


def send(side, topic, batch):
    return side.insist((topic, 0), lambda k: k.produce(topic, 0, batch))[0]


def end_of(side, topic):
    return side.latest(topic, 0, False)


def skip(side, topic, count):
    end = end_of(side, topic) + count
    for base in range(end - count, end, SPAN_MAX):
        assert send(side, topic, imported(base, min(SPAN_MAX, end - base))) == 0


def create_at(side, topic, start, settings=None):
    side.create(topic, 1, settings)
    skip(side, topic, start)
    side.cut(topic, 0, start)


def starts_at(side, topic, start):
    codes = [side.insist((topic, 0), lambda k, at=at: fetch(k, topic, 0, at))[0] for at in (start - 1, start)]
    return codes == [OUT_OF_RANGE, 0]


def numbered(count):
    return [Record(b"k%d" % n, b"%d" % n) for n in range(count)]


def assert_same(source, target, topic, start=0):
    committed = [r for r in source.read(topic, 0, start) if r[1].value != b"aborted"]
    assert target.read(topic, 0, start) == committed, topic
    assert end_of(target, topic) == end_of(source, topic), topic


def address(node):
    return f"127.0.0.1:{node.ports['kafka']}"


@contextlib.contextmanager
def pair():
    with Node(*SMALL).start() as here, Node(*SMALL).start() as there:
        yield here, address(there), Side([there.ports["kafka"]]), Side([here.ports["kafka"]])


def create_topics_with_gaps(source):
    """Returns their start offsets."""
    create_at(source, "empty", FAR)
    create_at(source, "far", FAR, {"compression.type": "gzip"})
    for gap in (3, 2**16 + 1, 2**32):
        assert send(source, "far", imported(end_of(source, "far"), 10, (1, 2, 7))) == 0
        skip(source, "far", gap)
    create_at(source, "compacted", 100)
    source.put("compacted", 0, numbered(9), zipped=True)
    source.put("compacted", 0, numbered(9)[::2])
    for name, value in COMPACT.items():
        source.alter("compacted", name, value)
    eventually(lambda: source.read("compacted", 0, 100)[0][0] == 101)
    source.create("txn")
    producer = Producer(source, "id")
    assert producer.init() == 0
    for value in ("aborted", "a", "aborted", "b", "aborted"):
        assert producer.send("txn", 0, value) == producer.end(value != "aborted") == 0
    eventually(lambda: source.latest("txn", 0, True) == 10, retry=UNREACHABLE)
    return {"empty": FAR, "far": FAR, "compacted": 100, "txn": 0}


@test
def every_kind_of_gap_survives_import_restart_and_rollback():
    with pair() as (here, peer, source, _):
        starts = create_topics_with_gaps(source)
        groups = {"expired": 7, "in-gap": FAR + 4, "at-end": end_of(source, "far"), "beyond": 2**40}
        for group, offset in groups.items():
            source.commit(group, "far", offset)
        for copied in (20, 0):
            rows, said = once(here, "import", peer, PRESERVE)
            assert f" {copied} records copied" in said and "deleted" not in said, said
            assert {name: row["offsets"] for name, row in rows.items()} == dict.fromkeys(starts | groups, "same")
        target = Side([here.restart().ports["kafka"]])
        assert {group: target.offset(group, "far")[1] for group in groups} == groups
        assert starts_at(target, "far", FAR) and starts_at(target, "empty", FAR)
        assert [offset for offset, _ in target.read("txn")] == [2, 6]
        for topic, start in starts.items():
            assert_same(source, target, topic, start)
            target.put(topic, 0, [Record(b"new", b"")])
            assert target.read(topic, 0, start)[-1][0] == end_of(source, topic)
        assert " 4 records copied" in once(here, "export", peer)[1]
        assert send(source, "txn", imported(11, 4, (2,))) == 0
        assert " 1 records copied" in once(here, "import", peer, PRESERVE)[1]
        for topic, start in starts.items():
            assert_same(source, target, topic, start)


@test
def other_records_and_mixed_modes_are_refused():
    with pair() as (here, peer, source, target):
        create_at(source, "t", 5)
        source.put("t", 0, numbered(3))
        target.create("t")
        target.put("t", 0, numbered(6))
        assert "holds records that are not from" in once(here, "import", peer, PRESERVE, code=1)[1]
        target.cut("t", 0, 6)
        assert "offsets that differ" in once(here, "import", peer, PRESERVE, code=1)[1]
        assert end_of(target, "t") == 6
        target.delete("t")
        assert once(here, "import", peer)[0]["t"]["offsets"] == "shifted"
        assert "offsets that differ" in once(here, "import", peer, PRESERVE, code=1)[1]
        target.delete("t")
        once(here, "import", peer, PRESERVE)
        assert "use that option again" in once(here, "import", peer, code=1)[1]
        assert "has no option" in once(here, "export", peer, PRESERVE, code=2)[1]
        source.put("t", 0, numbered(3))
        source.cut("t", 0, 10)
        assert "offsets 8 to 9 were deleted" in once(here, "import", peer, PRESERVE)[1]
        assert [offset for offset, _ in target.read("t", 0, 5)] == [5, 6, 7, 10]


@test
def imported_batches_are_validated_and_authorized():
    with pair() as (here, peer, source, target):
        target.create("v")
        for batch in (
            imported(0, SPAN_MAX + 1),
            imported(0, 5, attributes=1),
            imported(0, 5, (2, 2)),
            imported(0, 5, (3, 1), attributes=1),
            imported(0, 5, (5,)),
            imported(0, 5, (1,), attributes=32),
            imported(0, 5, (1,), producer=-1),
            imported(0, 5, producer=-1),
        ):
            assert send(target, "v", batch) == INVALID_RECORD, batch
        assert [send(target, "v", imported(base, 5)) for base in (1, 0, 0)] == [OUT_OF_ORDER, 0, OUT_OF_ORDER]
        target.create("s", 1, {"redis.stream": "true"})
        assert send(target, "s", imported(0, 5)) == POLICY_VIOLATION
        create_at(source, "t", 5)
        admin(here, "acl", "add", "ANONYMOUS", "create,read,write,alter-configs", "topic:*")
        target.put("v", 0, numbered(1))
        assert send(target, "v", imported(6, 5)) == DENIED
        for operation in ("alter", "delete"):
            assert f"the {operation} permission" in once(here, "import", peer, PRESERVE, code=1)[1]
            admin(here, "acl", "add", "ANONYMOUS", operation, "topic:t")
        once(here, "import", peer, PRESERVE)
        assert starts_at(target, "t", 5)


@test
def small_appends_roll_a_segment_whose_offsets_are_used_up():
    with Node(*SMALL).start() as node:
        side = Side([node.ports["kafka"]])
        side.create("t")
        connection = side.at(node.ports["kafka"])
        for offset in range(200):  # they make the log hot
            assert connection.produce("t", 0, imported(offset, 1, (0,)), acks=1)[0] == 0
        skip(side, "t", SPAN_MAX - 200)
        side.put("t", 0, numbered(1))
        assert sorted(int(file.stem) for file in Path(node.data).glob("p-*/topic/t-0/*.log")) == [0, SPAN_MAX]


@test
def a_kill_at_any_batch_causes_no_duplicate_or_shift():
    """Each run is killed with a batch in flight, which arrives just before the next run's first batch."""

    def hook(request, forward):
        if b"gmimport" not in request:
            return forward(request)
        if late:
            forward(late.pop())
            return forward(request)
        move.process.kill()
        kept.append(request)
        return None

    with pair() as (here, peer, source, target):
        create_at(source, "t", 2**31 + 9)
        late, kept, proxy = [], [], Between(here.ports["kafka"], hook)
        for _ in range(5):
            assert send(source, "t", imported(end_of(source, "t"), 6, (1, 3))) == 0
            with Move(here, "import", peer, PRESERVE, "--address", proxy.address) as move:
                move.end(code=-9)
            eventually(lambda: kept)
            late.append(kept.pop())
        once(here, "import", peer, PRESERVE)
        assert_same(source, target, "t", 2**31 + 9)
        assert starts_at(target, "t", 2**31 + 9)


@test("slow", "faults")
def following_continues_after_a_failover():
    def write():
        assert send(source, "t", imported(end_of(source, "t"), 9, (2, 3, 6))) == 0
        skip(source, "t", 2**32)

    def is_replicated(member):
        replica = Side([member.ports["kafka"]])
        last, _ = source.read("t", 0, FAR)[-1]
        return b"%d" % last in replica.insist("t", lambda k: fetch(k, "t", 0, last))[3]

    with Cluster(3, "--node.threads=1") as cluster, Node(*SMALL).start() as there:
        healthy(cluster)
        source, target = Side([there.ports["kafka"]]), Side([m.ports["kafka"] for m in cluster.members])
        create_at(source, "t", FAR)
        write()
        with Move(cluster.members[0], "import", address(there), PRESERVE) as move:
            move.follows()
            assert send(target, "t", imported(0, 1)) == OUT_OF_ORDER  # finds the leader
            leader = cluster.members[target.served["t", 0] % 3]
            write()
            leader.kill()
            write()
            move.until(lambda: end_of(target, "t") == end_of(source, "t"))
            create_at(source, "late", 77)
            assert move.cut_over()["t"]["target"] == 9
        assert_same(source, target, "t", FAR)
        assert starts_at(target, "t", FAR) and starts_at(target, "late", 77)
        leader.start()
        cluster.learn()
        eventually(lambda: all(map(is_replicated, cluster.members)), 60)


@test("long", "faults")
def gaps_survive_catch_up_restore_and_deletion():
    def assert_all_same(nodes):
        target = Side([node.ports["kafka"] for node in nodes])
        for topic, start in starts.items():
            assert_same(source, target, topic, start)
        assert starts_at(target, "far", FAR) and starts_at(target, "empty", FAR)
        return target

    with Node(*SMALL).start() as there, tempfile.TemporaryDirectory() as folder:
        source = Side([there.ports["kafka"]])
        starts = create_topics_with_gaps(source)
        with Cluster(3) as cluster:
            healthy(cluster)
            cluster.members[2].kill()
            once(cluster.members[0], "import", address(there), PRESERVE)
            cluster.members[2].start()
            for member in cluster.members:
                healthy(cluster)
                member.kill()
                assert_all_same(m for m in cluster.members if m is not member)
                member.start()
            healthy(cluster)
            admin(cluster.members[0], "user", "add", USER, USER, "administrator")
            eventually(lambda: all(USER in str(admin(m, "user", "list")) for m in cluster.members), retry=UNREACHABLE)
            ctl("-s", f"127.0.0.1:{cluster.members[0].ports['resp']}", "-u", USER, "backup", folder + "/backup")
        with Node(*SMALL) as node:
            ctl("restore", folder + "/backup", node.data)
            target, end = assert_all_same([node.start()]), end_of(source, "far")
            target.cut("far", 0, end - 7)  # inside a gap
            target = Side([node.restart().ports["kafka"]])
            assert starts_at(target, "far", end - 7) and end_of(target, "far") == end


@test
def a_gap_above_the_limit_is_refused():
    def hook(request, forward):
        """Reports the source's start and end offset as 2^44 + 1."""
        return forward(request).replace(struct.pack(">q", FAR), struct.pack(">q", 2**44 + 1))

    with pair() as (here, peer, source, target):
        create_at(source, "t", FAR)
        proxy = Between(int(peer.split(":")[1]), hook)
        assert "cannot preserve a gap" in once(here, "import", proxy.address, PRESERVE, code=1)[1]
        assert end_of(target, "t") == 0


if __name__ == "__main__":
    run_tests()
