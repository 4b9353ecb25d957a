"""Kafka's transactions on one node, request by request."""

import contextlib
import copy
import site
import struct
import threading
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from kafka_txn import (
    ABORTABLE,
    BAD_STATE,
    FENCED,
    OLD_EPOCH,
    OTHER_ID,
    UNSTABLE,
    Brokers,
    Consumer,
    Producer,
    ask,
    fetch,
    transactional,
)
from node import Node, eventually
from runner import run_tests, test
from wire import Kafka, batch


@contextlib.contextmanager
def one_node(*args):
    with Node("--cluster.total_partitions=4", *args).start() as node:
        assert Kafka(node.ports["kafka"]).create_topic("t", 3) == 0
        yield node, Brokers([node.ports["kafka"]])


def producer(brokers, name, renews=False, **how):
    p = Producer(brokers, name, renews)
    assert p.init(**how) == 0
    return p


def read(brokers, index=0, offset=0, **how):
    return Consumer("t", index, offset).read(brokers, **how)


@test
def consumers_see_what_is_committed_also_after_a_kill_and_deletion():
    with one_node() as (node, b):
        one, two = producer(b, "one"), producer(b, "two", renews=True)
        assert (one.send("t", 0, "a"), two.send("t", 0, "x"), one.send("t", 1, "b"), one.end(True)) == (0, 0, 0, 0)
        assert (read(b), read(b, 1), b.latest("t", 0, True), b.latest("t", 0, False)) == (["a"], ["b"], 1, 3)
        assert (two.send("t", 0, "y"), two.end(False), two.send("t", 0, "c"), two.end(True)) == (0, 0, 0, 0)
        assert (one.send("t", 0, "z"), one.end(False), one.send("t", 0, "open")) == (0, 0, 0)
        for restart in (lambda: None, lambda: (node.stop(), node.start()), node.restart):
            restart()
            assert read(b) == read(b, max_bytes=1) == ["a", "c"]
            assert b.latest("t", 0, True) == 9
        k = Kafka(node.ports["kafka"])
        k.request(21, 0, struct.pack(">i", 1) + k.string("t") + struct.pack(">iiqi", 1, 0, 3, 5000))
        assert k.response()[-2:] == b"\0\0"
        node.kill()
        node.start()
        assert (one.end(True), read(b, offset=3)) == (0, ["c", "open"])


@test
def a_waiting_fetch_is_woken_by_the_marker():
    with one_node() as (node, b):
        p, got = producer(b, "p"), []
        assert p.send("t", 0, "a") == 0
        k = Kafka(node.ports["kafka"], timeout=20)
        waiting = threading.Thread(target=lambda: got.append(fetch(k, "t", 0, 0, wait_ms=600000)))
        waiting.start()
        assert (p.send("t", 0, "b"), p.end(True)) == (0, 0)
        waiting.join()
        assert got[0][:2] == (0, 3), got


@test
def a_new_instance_fences_the_old_one_and_aborts_its_transaction():
    with one_node() as (_, b):
        for renews in (False, True):
            old = producer(b, "p", renews)
            assert (old.send("t", 0, "lost"), old.send_offset("g", "t", 5)) == (0, 0)
            new = producer(b, "p", renews)
            assert new.id == old.id and new.epoch > old.epoch
            assert (old.produce("t", 0, "x"), old.produce("t", 1, "x")) == (OLD_EPOCH, OLD_EPOCH)
            assert (old.add("t", 0), old.end(True), old.init(held=True)) == ([FENCED], FENCED, FENCED)
            assert (old.commit_offset("g", "t", 6), b.offset("g", "t")) == (OLD_EPOCH, (0, -1))
            twin = copy.copy(new)
            assert (new.init(held=True), twin.init(held=True), twin.epoch) == (0, 0, new.epoch)
            assert (new.send("t", 0, "kept"), new.end(True)) == (0, 0)
        assert read(b) == ["kept", "kept"]


@test
def nothing_is_written_that_no_marker_would_end():
    with one_node() as (node, b):
        p = producer(b, "p")
        assert (p.produce("t", 0, "x"), p.commit_offset("g", "t", 1), p.end(True)) == (BAD_STATE,) * 3
        assert p.add("t", 0, 7) == [55, 3]
        assert (p.send("t", 0, "a"), p.produce("t", 1, "x")) == (0, BAD_STATE)
        k = Kafka(node.ports["kafka"])
        assert k.produce("t", 0, batch([b"x"], producer=(p.id, p.epoch, 1)))[0] == BAD_STATE
        assert k.produce("t", 0, transactional(batch([b"x"], producer=(p.id, p.epoch, 1))))[0] == 53
        assert (p.end(True), p.end(True), p.end(False), p.produce("t", 0, "late")) == (0, 0, BAD_STATE, BAD_STATE)
        p.renews = True
        p.id += 1
        assert p.produce("t", 2, "x") == OTHER_ID
        assert [b.latest("t", i, False) for i in range(3)] == [2, 0, 0]
        assert (Producer(b, "").init(), Producer(b, "q").init(0), Producer(b, "q").init(900001)) == (42, 50, 50)
        q = producer(b, "q")
        values = ("q", "g", q.id, q.epoch, -1, "", None, [("t", [(0, 1, -1, "")])])
        assert ask(k, 28, 4, "ssqhiss[s[iqis]]", values, "i[s[ih]]")[1][0][1] == [[0, ABORTABLE]]


@test
def a_late_end_does_not_hit_the_next_transaction_of_a_producer_that_renews():
    with one_node() as (_, b):
        p = producer(b, "p", renews=True)
        assert p.send("t", 0, "a") == 0
        repeat, late = copy.copy(p), copy.copy(p)
        assert (p.end(True), repeat.end(False), repeat.end(True), repeat.epoch) == (0, BAD_STATE, 0, p.epoch)
        assert (p.send("t", 0, "b"), late.end(True), late.produce("t", 0, "x")) == (0, FENCED, OLD_EPOCH)
        assert (p.end(False), p.end(False), p.end(True), read(b)) == (0, 0, BAD_STATE, ["a"])


@test("slow")
def offsets_wait_for_their_transaction_and_go_by_the_generation():
    with one_node() as (node, b):
        p = producer(b, "p")
        assert (p.send_offset("g", "t", 5), b.offset("g", "t")) == (0, (UNSTABLE, -1))
        assert (b.offset("g", "t", stable=False), b.offset("g", "t", 1)) == ((0, -1), (0, -1))
        node.kill()
        node.start()
        assert (b.offset("g", "t")[0], p.end(True), b.offset("g", "t")) == (UNSTABLE, 0, (0, 5))
        assert (p.send_offset("g", "t", 9), p.end(False), b.offset("g", "t")) == (0, 0, (0, 5))
        k = Kafka(node.ports["kafka"])
        protocols = struct.pack(">i", 1) + k.string("range") + struct.pack(">i", 0)
        k.request(11, 0, k.string("g") + struct.pack(">i", 30000) + k.string("") + k.string("consumer") + protocols)
        joined = k.response()
        (generation,), member = struct.unpack(">i", joined[2:6]), joined[15 : 15 + joined[14]].decode()
        assert p.send_offset("g", "t", 6, generation=generation - 1, member=member) == 22
        assert p.send_offset("g", "t", 7, generation=generation, member="gone") == 25
        assert p.send_offset("g", "t", 8, generation=generation, member=member) == 0
        assert (p.end(True), b.offset("g", "t")) == (0, (0, 8))


@test
def offsets_that_are_deleted_or_committed_meanwhile_stay_so():
    with one_node() as (node, b):
        k, p = Kafka(node.ports["kafka"]), producer(b, "p")
        group, t0 = k.string("g"), struct.pack(">i", 1) + k.string("t") + struct.pack(">ii", 1, 0)
        plain = group + struct.pack(">i", -1) + k.string("") + struct.pack(">q", -1) + t0 + struct.pack(">qh", 3, 0)
        requests = ((42, 0, struct.pack(">i", 1) + group, -1), (47, 0, group + t0, -1), (8, 2, plain, 3))
        for api, version, body, then in requests:
            assert (p.send_offset("g", "t", 4), p.end(True), b.offset("g", "t")) == (0, 0, (0, 4))
            assert p.send_offset("g", "t", 5) == 0
            k.request(api, version, body)
            assert k.response()[-2:] == b"\0\0"
            node.kill()
            k = Kafka(node.start().ports["kafka"])
            assert (p.end(True), b.offset("g", "t")) == (0, (0, then)), api


@test
def a_transaction_times_out_though_nobody_asks_its_coordinator():
    def opened():
        """One slow sync uses up the timeout."""
        p = producer(b, "p", timeout_ms=1000)
        assert (p.send("t", 0, "x"), b.describe("p")[2]) == (0, "Ongoing")
        return p

    with one_node() as (node, b):
        for killed in (False, True):
            p = eventually(opened, retry=AssertionError)
            if killed:
                node.kill()
                node.start()
            eventually(lambda: b.latest("t", 0, True) == b.latest("t", 0, False))
            assert (read(b), p.end(True)) == ([], FENCED)
            if killed:  # a newer instance prevents the recovery
                producer(b, "p")
            assert p.init(held=True) == (FENCED if killed else 0)
        p = producer(b, "q")
        assert (p.send("t", 0, "y"), p.end(True), p.send("t", 0, "z"), p.end(False)) == (0, 0, 0, 0)
        names = [f"gomsg_transactions_{what}_total" for what in ("committed", "aborted", "timed_out")]
        eventually(lambda: [node.metric(name) for name in names] == [1, 2, 1])


@test
def administrators_see_transactions_and_abort_one():
    with one_node() as (node, b):
        k, p, idle = Kafka(node.ports["kafka"]), producer(b, "p"), producer(b, "idle")
        assert (p.add("t", 2, 0), p.produce("t", 0, "x"), b.describe("none")[0]) == ([0, 0], 0, 105)
        told = b.describe("p")
        assert told[:4] + told[5:] == [0, "p", "Ongoing", 60000, p.id, p.epoch, [["t", [0, 2]]]], told

        def listed(states=(), ids=(), longer_ms=-1):
            _, code, unknown, rows = ask(k, 66, 1, "{s}{q}q", (states, ids, longer_ms), "ih{s}[sqs]")
            return code, unknown, sorted(r[0] for r in rows)

        assert listed() == (0, [], ["idle", "p"])
        assert listed(["Ongoing", "Dead", "what"]) == (0, ["what"], ["p"])
        assert (listed(ids=[999, idle.id])[2], listed(["Ongoing"], longer_ms=10**7)[2]) == (["idle"], [])

        def matched(pattern):
            _, code, _, rows = ask(k, 66, 2, "{s}{q}qs", ((), (), -1, pattern), "ih{s}[sqs]")
            return code or sorted(r[0] for r in rows)

        assert [matched(x) for x in (None, "", "i.*", "dl", "(")] == [["idle", "p"], ["idle", "p"], ["idle"], [], 128]
        for i in range(200):
            producer(b, "a" * 200 + str(i))
        assert (matched("a*7"), matched("(.*){1000}[xy]")) == (["a" * 200 + "7"], 128), "the work is bounded"

        def open_at():
            return [r[5] for r in ask(k, 61, 0, "[s{i}]", [[("t", [0])]], "i[s[ihs[qiiqiq]]]")[1][0][1][0][3]]

        def mark(epoch, commit):
            markers = [(p.id, epoch, commit, [("t", [0, 9])], 1000)]
            return [c for _, c in ask(k, 27, 1, "[qhb[s{i}]i]", [markers], "[q[s[ih]]]")[0][0][1][0][1]]

        assert (mark(p.epoch, True), mark(p.epoch + 1, False), open_at()) == ([42, 42], [OLD_EPOCH, 3], [0])
        assert (mark(p.epoch, False), open_at(), b.latest("t", 0, True)) == ([0, 3], [-1], 2)
        assert (p.end(False), p.send("t", 0, "a"), p.end(True), read(b)) == (0, 0, 0, ["a"])


@test
def a_deleted_topic_holds_no_transaction_up():
    with one_node() as (node, b):
        k, p = Kafka(node.ports["kafka"]), producer(b, "p")
        assert (k.create_topic("gone", 1), p.send("gone", 0, "x"), p.send("t", 0, "a")) == (0, 0, 0)
        k.request(20, 1, struct.pack(">i", 1) + k.string("gone") + struct.pack(">i", 5000))
        assert k.response()[-2:] == b"\0\0"
        assert (p.end(True), b.describe("p")[2], read(b)) == (0, "CompleteCommit", ["a"])


@test
def topics_are_named_by_id_from_produce_13_on():
    with one_node() as (node, b):
        k = Kafka(node.ports["kafka"])
        topics = ask(k, 3, 12, "[us]bb", ([(bytes(16), "t")], 0, 0), "i[isis]si[hsub[hiii{i}{i}{i}]i]")[4]
        data = [(uuid, [(0, batch([b"a"]))]) for uuid in (topics[0][2], b"?" * 16)]
        said = ask(k, 0, 13, "shi[u[iB]]", (None, -1, 5000, data), "[u[ihqqq[is]s]]i")[0]
        assert [(t[0], t[1][0][1]) for t in said] == [(topics[0][2], 0), (b"?" * 16, 100)]
        assert read(b) == ["a"]


if __name__ == "__main__":
    run_tests()
