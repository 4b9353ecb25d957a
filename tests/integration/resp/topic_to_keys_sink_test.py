#!/usr/bin/env python3
"""Topics that set keys (docs/bridges/sinks.md); --long for more faults."""

import collections
import concurrent.futures
import gzip
import random
import re
import site
import struct
import threading
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import redis
from amqp_cluster import amqp, formed, healthy, node_id
from corruption import cut_power
from kafka_records import keyed
from kafka_txn import Brokers, Producer, ask, transactional
from load_resp import slot_of, tag_of_partition
from node import UNREACHABLE, Node, eventually
from refusals import refusal
from runner import LONG, report_skip, run_tests, test
from server_checks import expect_errors
from sinks import FEW, INCR, Sunk
from stream_queues import STREAM, produce_unreadable, text
from wire import Amqp, Resp, RespError, batch_values, longstr, shortstr


class KeyProducer(Producer):
    def produce(self, topic, index, records):
        sequence = self.sequences.get((topic, index), 0)
        data = transactional(keyed(records, (self.id, self.epoch, sequence)))
        code = self.brokers.insist((topic, index), lambda k: self.request(k, topic, index, data))[0]
        self.sequences[topic, index] = sequence + (len(records) if code == 0 else 0)
        return code

    def request(self, k, topic, index, data):
        values = (self.name, -1, 5000, [(topic, [(index, data)])])
        return ask(k, 0, 8, "shi[s[iB]]", values, "[s[ihqqq[is]s]]i")[0][0][1][0][1:]


@test
def only_committed_transactions_set_keys():
    with Node(FEW) as n:
        s = Sunk(n.start(), partitions=2)
        brokers = Brokers([n.ports["kafka"]])
        one, two = KeyProducer(brokers, "one"), KeyProducer(brokers, "two")
        assert (one.init(), two.init()) == (0, 0)
        assert (one.send("t", 0, [("a", "no")]), one.send("t", 1, [("b", "no")])) == (0, 0)
        assert (two.send("t", 0, [("c", "yes")]), two.end(True)) == (0, 0)
        waited = s.ctl("keys", "lag", "t", "--wait", "--timeout=300ms")
        assert waited.returncode == 1, waited
        assert s.redis("DBSIZE") == 0, "all is behind an open transaction"
        assert one.end(False) == 0
        assert (one.send("t", 1, [("d", "1"), ("d", "2", INCR)]), one.end(True)) == (0, 0)
        assert s.ctl("keys", "lag", "t", "--wait").returncode == 0
        assert s.redis("MGET", "a", "b", "c", "d") == [None, None, b"yes", b"3"]


@test
def records_mean_commands_or_are_counted_as_skipped():
    with Node(FEW) as n:
        s = Sunk(n.start(), "k*")
        field, ttl = {"redis-field": "f"}, {"redis-ttl-ms": "900000"}
        s.settled(("k1", "x", ttl), ("k2", "x"), ("k2", None), ("k3", ""), ("kh", "4", field))
        s.settled(("k2", "x"), ("k2", None, {"redis-op": "set"}))
        s.settled(("kh", "3", field | INCR), ("kh", "x", {"redis-field": "g"}), codec=1, pack=gzip.compress)
        assert s.redis("MGET", "k1", "k2", "k3") == [b"x", None, b""]
        assert 0 < s.redis("PTTL", "k1") <= 900000
        s.settled(("kh", None, {"redis-field": "g"}), ("k1", "y", {"other": "z"}))
        assert (s.redis("HGETALL", "kh"), s.redis("PTTL", "k1")) == ([b"f", b"7"], -1)
        bad = [
            ((None, "x"), "no key"),
            (("other", "x"), "pattern"),
            (("k1", "1", {"redis-opp": "incrby"}), "header"),
            (("k1", "1", {"redis-ttl-ms": "-1"}), "header"),
            (("k1", "1", {"redis-ttl-ms": str(2**63 - 1)}), "header"),
            (("k1", "1", INCR), "not an integer"),
            (("k1", "1", field), "another type"),
            (("kh", str(2**63 - 1), field | INCR), "overflow"),
        ]
        for record, why in bad:
            assert why in s.settled(record)["error"], (record, s.row())
        gate = KeyProducer(Brokers([n.ports["kafka"]]), "gate")  # the sink waits behind its transaction
        assert (gate.init(), gate.send("t", 0, [("k1", "aborted")])) == (0, 0)
        produce_unreadable(n, "t", keyed([("k1", "no gzip")]))
        assert gate.end(False) == 0
        assert "cannot be decoded" in s.settled()["error"]
        row = s.settled(("k4", "goes on"))
        assert (row["applied"], row["skipped"], row["lost"]) == (12, len(bad) + 1, 0)
        assert [n.metric(f"gomsg_sink_{what}_total") for what in ("applied", "skipped")] == [12, len(bad) + 1]
        assert s.redis("MGET", "k1", "k4", "other") == [b"y", b"goes on", None]


@test
def clients_of_redis_see_these_writes():
    with Node(FEW) as n:
        s = Sunk(n.start())
        s.redis("CONFIG", "SET", "notify-keyspace-events", "KA")
        events, tracker, follower = (Resp(n.ports["resp"]) for _ in range(3))
        events.call("SUBSCRIBE", "__keyspace@0__:k")
        s.redis("CLIENT", "TRACKING", "on", "REDIRECT", tracker.call("CLIENT", "ID"))
        tracker.call("SUBSCRIBE", "__redis__:invalidate")
        follower.send(follower.encode("SYNC"))
        while not (line := follower.line().strip()):
            pass
        follower.read(int(line[1:]))
        s.redis("WATCH", "k")
        s.redis("GET", "k")
        s.settled(("k", "1"), ("k", "1", INCR), ("k", None))
        assert [events.reply()[2] for _ in range(3)] == [b"set", b"incrby", b"del"]
        assert tracker.reply()[2] == [b"k"]
        assert [s.redis("MULTI"), s.redis("EXEC")] == [b"OK", None]
        while follower.reply()[:3] != [b"SET", b"k", b"1"]:
            pass


@test
def it_waits_for_memory_and_pauses_and_tells_what_retention_took():
    expect_errors("records were deleted before their sink had applied them")
    with Node(FEW) as n:
        s = Sunk(n.start())
        for hold, why, release in (
            ("CONFIG SET maxmemory 1", "memory", "CONFIG SET maxmemory 0"),
            ("CLIENT PAUSE 600000 WRITE", "refused", "CLIENT UNPAUSE"),
        ):
            before = s.redis("GET", "n")
            s.redis(*hold.split())
            if why == "memory":
                eventually(lambda: "OOM" in (refusal(s.redis, "SET", "probe", "x") or ""))
            s.produce(("n", "1", INCR))
            eventually(lambda why=why: why in s.row()["error"])
            eventually(lambda: n.metric("gomsg_sink_lag_records") == n.metric("gomsg_sink_waiting") == 1)
            assert s.redis("GET", "n") == before
            s.redis(*release.split())
            assert s.settled()["skipped"] == 0
        s.admin("keys unsink t")
        s.produce(("n", "10", INCR), ("n", "10", INCR), ("n", "100", INCR))
        assert ask(s.kafka, 21, 1, "[s[iq]]i", ([("t", [(0, 4)])], 5000), "i[s[iqh]]")[1][0][1][0][2] == 0
        s.admin("keys sink t")
        assert (s.settled()["lost"], s.redis("GET", "n")) == (2, b"102")
        assert n.metric("gomsg_sink_lost_total") == 2
        eventually(lambda: n.metric("gomsg_sink_lag_records") == n.metric("gomsg_sink_waiting") == 0)


@test
def it_waits_for_a_busy_script():
    with Node(FEW) as n:
        s, looping = Sunk(n.start()), Resp(n.ports["resp"])
        s.settled()
        s.redis("CONFIG", "SET", "busy-reply-threshold", 10)
        looping.send(looping.encode("EVAL", "while true do end", 1, "n"))
        eventually(lambda: "BUSY" in (refusal(s.redis, "GET", "n") or ""))
        s.produce(*[(key, "1", INCR) for key in "nabc"])
        eventually(lambda: n.metric("gomsg_sink_lag_records") == 4)
        assert n.metric("gomsg_sink_applied_total") == 0
        s.redis("SCRIPT", "KILL")
        assert (s.settled()["skipped"], s.redis("MGET", *"nabc")) == (0, [b"1"] * 4)


@test
def it_waits_for_room_on_the_disk():
    with Node(FEW) as n:
        s = Sunk(n.start())
        s.admin("keys unsink t")
        s.produce(("a", "1"))
        n.args.append("--log.disk_reserve=1000000GiB")
        n.restart()
        s.connect()
        s.admin("keys sink t")
        eventually(lambda: "no space" in s.row()["error"])
        n.args.pop()
        n.restart()
        s.connect()
        assert (s.settled()["skipped"], s.redis("GET", "a")) == (0, b"1")


@test
def only_administrators_make_sinks_and_a_later_topic_is_none():
    with Node(FEW) as n:
        s = Sunk(n.start())
        s.admin.user("ada", "monitoring")
        ada = redis(n, "ada")
        assert refusal(ada.call, "GOMSG", "keys", "sinks") is None
        assert "administrator" in refusal(ada.call, "GOMSG", "keys", "sink", "t")
        assert "no such topic" in refusal(s.admin, "keys sink other")
        assert "pattern" in refusal(s.admin, "keys sink t", "x" * 257)
        s.settled(("a", "1"))
        s.kafka.request(20, 1, struct.pack(">i", 1) + s.kafka.string("t") + struct.pack(">i", 5000))
        s.kafka.response()
        assert s.kafka.create_topic("t", 1) == 0
        assert s.admin("keys sinks") == []
        assert "not a key sink" in refusal(s.admin, "keys lag t")
        s.admin("keys sink t")
        # NOT_LEADER_OR_FOLLOWER, until the former sink has released the deleted topic's directory
        eventually(lambda: s.kafka.produce("t", 0, keyed([("a", "2")]))[0] != 6)
        assert (s.settled()["applied"], s.redis("GET", "a")) == (1, b"2")


def message(c, key, body, **headers):
    table = text("x-stream-key", key) + b"".join(text(k.replace("_", "-"), v) for k, v in headers.items())
    return (
        c.frame(1, 1, struct.pack(">HHH", 60, 40, 0) + shortstr("") + shortstr("t") + b"\0")
        + c.frame(2, 1, struct.pack(">HHQH", 60, 0, len(body), 0x2000) + longstr(table))
        + (c.frame(3, 1, body) if body else b"")
    )


@test
def an_amqp_transaction_is_one_batch_that_sets_keys():
    with Node(FEW) as n:
        s, c = Sunk(n.start()), Amqp(n.ports["amqp"])

        def tx(method):
            c.method(1, 90, method)
            c.expect(90, method + 1)

        c.declare("t", arguments=STREAM)
        s.redis("SET", "old", "x")
        tx(10)
        c.send(message(c, "no", b"x"))
        tx(30)
        c.send(b"".join(message(c, f"k{i}", b"." * 100_000) for i in range(6)))
        c.send(message(c, "old", b"", redis_op="del") + message(c, "n", b"5", redis_op="incrby"))
        tx(20)
        s.settled()
        assert s.redis("MGET", "no", "old", "n", "k5") == [None, None, b"5", b"." * 100_000]
        data = s.kafka.fetch("t", 0, 0)[2]
        assert len(batch_values(data[: 12 + struct.unpack(">i", data[8:12])[0]])) == 8


@test("long-form")
def a_kill_between_two_partitions_repeats_nothing():
    keys = [f"k{i}" for i in range(20)]
    for appends in range(1, 9) if LONG else (3, 5):
        with Node(FEW) as n:
            s = Sunk(n.start())
            s.settled()
            s.admin("keys unsink t")
            s.produce(*[(key, "1", INCR) for key in keys * 100])
            n.stop()
            n.start(env={"GOMSG_FAILPOINT": f"append:{appends}:kill"})
            s.connect()
            s.admin.send(s.admin.encode("GOMSG", "keys", "sink", "t"))
            n.wait()
            n.start()
            s.connect()
            assert s.settled()["applied"] == 2000
            assert s.redis("MGET", *keys) == [b"100"] * len(keys)


@test
def a_power_cut_does_not_make_new_records_look_applied():
    with Node(FEW, "--log.fsync=never") as n:
        s = Sunk(n.start())
        assert s.kafka.produce("t", 0, keyed([("a", "1")]), acks=1)[0] == 0
        s.settled()
        n.kill()
        cut_power(n)
        n.start()
        s.connect()
        s.settled(("b", "2"))
        assert s.redis("MGET", "a", "b") == [b"1", b"2"]


@test
def a_restored_backup_goes_on_where_it_was():
    with Node(FEW) as n, Node(FEW) as restored:
        s = Sunk(n.start())
        s.settled(("n", "1", INCR))
        assert s.ctl("backup", n.root + "/backup").returncode == 0
        assert s.ctl("restore", n.root + "/backup", restored.data).returncode == 0
        s.node = restored.start()
        s.connect()
        s.settled(("n", "10", INCR))
        assert s.redis("GET", "n") == b"11"


class Bank:
    """Transactions move money between accounts; one in four is aborted. The sink counts them, too."""

    def __init__(self, cluster):
        brokers = Brokers([(n.host, n.ports["kafka"]) for n in cluster.nodes.values()], timeout=2)
        self.producer, self.stop, self.done = KeyProducer(brokers, "bank"), threading.Event(), 0
        self.attempts = []  # (records, committed; None: unknown)

    def transfer(self):
        p, commit, n = self.producer, random.random() > 0.25, len(self.attempts)
        records = [(f"account{random.randrange(40)}", str(random.randint(-9, 9)), INCR) for _ in range(30)]
        records += [(f"attempt{n}", "1", INCR), ("last", str(n))]
        if p.send("t", 1 + n % 3, records[:20]) or p.send("t", 0, records[20:]):
            commit = False
        elif p.end(commit) == 0:
            self.attempts.append((records, commit))
            self.done += 1
            return
        self.attempts.append((records, None if commit else False))
        assert p.init() == 0

    def work(self):
        assert self.producer.init() == 0
        while not self.stop.wait(0.005):
            self.transfer()

    def check(self, get):
        wanted, last = collections.Counter(), None
        for n, (records, committed) in enumerate(self.attempts):
            if committed or (committed is None and get(f"attempt{n}") is not None):
                last = n
                for key, amount, *_ in records[:-1]:
                    wanted[key] += int(amount)
            else:
                assert get(f"attempt{n}") is None, n
        assert {key: int(get(key) or 0) for key in wanted} == dict(wanted)
        assert int(get("last")) == last
        return 32 * sum(key.startswith("attempt") for key in wanted)


@test("slow", "long-form", "faults")
def nothing_is_lost_or_doubled_through_kills_and_handovers():
    faults = ["handover", "kill", "pause", "stop", "cut"] * 3 if LONG else ["handover", "kill"]
    quick = {} if LONG else {"cluster_total_partitions": 6}
    with formed(loopback=None if LONG else True, **quick) as cluster, concurrent.futures.ThreadPoolExecutor() as pool:
        nodes, bank = list(cluster.nodes.values()), Bank(cluster)
        assert nodes[0].kafka(20).create_topic("t", 4, 3) == 0
        nodes[1].ctl("keys", "sink", "t")
        load = pool.submit(bank.work)

        def goes_on():
            before = bank.done
            eventually(lambda: bank.done > before + 8 or (load.done() and load.result()), 90)

        try:
            for fault in faults:
                goes_on()
                node = random.choice(nodes)
                hurt(cluster, node, fault, goes_on)
                eventually(lambda: healthy(cluster), 60, retry=UNREACHABLE)
        finally:
            bank.stop.set()
        load.result()
        nodes[2].ctl("keys", "lag", "t", "--wait", timeout=90)
        applied = bank.check(reader(cluster))
        eventually(
            lambda: [(x["applied"], x["skipped"]) for x in nodes[0].ctl("keys", "sinks")] == [(applied, 0)],
            retry=UNREACHABLE,
        )


@test("long", "faults")
def offsets_that_an_unclean_election_gives_again_are_applied():
    with formed(cluster_total_partitions=3, cluster_replication_factor=2) as cluster:
        nodes = {node_id(cluster, n): n for n in cluster.nodes.values()}
        brokers = Brokers([(n.host, n.ports["kafka"]) for n in nodes.values()], timeout=2)
        assert nodes[1].kafka(20).create_topic("t", 1) == 0
        amqp(nodes[1]).declare("t", arguments=STREAM)
        (source,) = (q["partition"] for q in nodes[1].ctl("queues"))
        replicas = {x["partition"]: set(numbers_in(x["replicas"])) for x in nodes[1].ctl("cluster", "partitions")}
        ahead, behind = replicas[source]
        (third,) = set(nodes) - replicas[source]
        target = next(i for i, on in replicas.items() if on == {behind, third})
        key = "{%s}" % tag_of_partition(target, 3)

        def add(amount):
            assert brokers.insist("t", lambda k: k.produce("t", 0, keyed([(key, amount, INCR)])))[0] == 0
            nodes[third].ctl("keys", "lag", "t", "--wait", timeout=90)

        nodes[1].ctl("keys", "sink", "t")
        add("1")
        nodes[behind].kill()
        add("10")
        nodes[ahead].kill()
        nodes[behind].start()
        recover = ("partitions", "recover", source, "--accept-loss")
        eventually(lambda: nodes[third].ctl(*recover)["recovered"] == 1, 60, every=0.5, retry=UNREACHABLE)
        add("100")
        assert reader(cluster)(key) == b"111"


def numbers_in(replicas):
    return map(int, re.findall(r"\d+", str(replicas)))


def hurt(cluster, node, fault, goes_on):
    if fault == "handover":
        node.ctl("cluster", "drain", node_id(cluster, node), "--wait", timeout=90)
        goes_on()
        node.ctl("cluster", "undrain", node_id(cluster, node))
    elif fault == "cut" and not cluster.loopback:
        cluster.net.split([node.index], [i for i in cluster.nodes if i != node.index])
        goes_on()
        cluster.net.heal()
    elif fault in ("pause", "cut"):
        if fault == "cut":
            report_skip("network partitions", f"network namespaces: {cluster.net.why}")
        node.pause()
        goes_on()
        node.resume()
    else:
        (node.kill if fault == "kill" else node.stop)()
        goes_on()
        node.start()


def reader(cluster):
    connections, leaders = {n: n.resp(20) for n in cluster.living()}, {}
    first = cluster.living()[0]

    def get(key):
        slot, got = slot_of(key.encode()), []

        def asked():
            try:
                got.append(connections[leaders.get(slot, first)].call("GET", key))
            except RespError:
                leaders[slot] = cluster.leader_of_slot(slot) or first
            return bool(got)

        eventually(asked, every=0.001, retry=UNREACHABLE)
        return got[0]

    return get


if __name__ == "__main__":
    run_tests()
