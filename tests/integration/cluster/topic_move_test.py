#!/usr/bin/env python3
"""Reassignment of topic partitions that share their partition with other data."""

import itertools
import os
import site
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
import kafka_share
from amqp_methods import table
from backup_load import brokers
from kafka_admin import delete_topic
from kafka_cluster import KafkaCluster
from kafka_flexible import ask, describe_partitions
from kafka_txn import Brokers, Consumer, Producer, fetch
from linked_clusters import follow, produce, records, regions, set_share_start, share_start
from local_cluster import healthy, partitions
from node import UNREACHABLE, eventually
from runner import run_tests, test
from topic_admin import Admin
from wire import Amqp, FetchError, batch

INVALID_FACTOR, INVALID_ASSIGNMENT, POLICY_VIOLATION, NONE_IN_PROGRESS = 38, 39, 44, 85


def round_robin(count, factor):
    return [[(i + k) % 3 + 1 for k in range(factor)] for i in range(count)]


def general_replicas(a):
    return [p["replicas"] for p in partitions(a.nodes[1]) if p["use"] == "general"]


def used_partitions(a):
    return [p for p in partitions(a.nodes[1]) if p["use"] in ("dedicated", "pooled")]


def leader_epoch(a, topic):
    return ask(a.k, 75, 0, ["i", ["hsub", ["hiiiIIIII"], "i"]], [(topic,)], 1, b"\xff")[1][0][4][0][3]


def move(a, **plan):
    assert a.reassign(plan) == {0}
    a.await_plan(plan)


class Ledger:
    """Partition 0 of a topic, with an idempotent producer and transactions that stay open during a move."""

    def __init__(self, cluster, topic):
        self.topic, self.brokers, self.values, self.sequence = topic, Brokers(cluster.ports()), [], -1
        self.committer, self.aborter = (Producer(self.brokers, name) for name in ("commits", "aborts"))
        assert self.committer.init(600000) == self.aborter.init(600000) == 0

    def ask(self, request):
        return self.brokers.insist((self.topic, 0), request)

    def produce_once(self):
        return self.ask(lambda k: k.produce(self.topic, 0, batch([b"once"], producer=(1 << 30, 0, self.sequence))))

    def batches(self):
        self.brokers.latest(self.topic, 0, True)  # finds the leader
        return self.ask(lambda k: fetch(k, self.topic, 0, 0))[3]

    def begin(self):
        self.sequence += 1
        code, self.offset = self.produce_once()
        assert code == self.committer.send(self.topic, 0, "before") == self.aborter.send(self.topic, 0, "never") == 0
        self.stored = self.batches()

    def finish(self):
        assert self.produce_once() == (0, self.offset)
        assert self.brokers.latest(self.topic, 0, True) == self.offset + 1
        assert self.stored and self.batches() == self.stored  # includes offsets and leader epochs
        assert self.committer.send(self.topic, 0, "after") == self.committer.end(True) == self.aborter.end(False) == 0
        eventually(lambda: self.brokers.latest(self.topic, 0, True) >= self.offset + 6)
        self.values += ["once", "before", "after"]
        assert Consumer(self.topic, 0).read_all(self.brokers) == self.values


@test
def a_plan_changes_only_what_it_names():
    with KafkaCluster(3) as c:
        a = Admin(c)
        assert a.create("t", 14) == a.create("other", 6) == 0
        ledger = Ledger(c, "t")
        unnamed = a.replicas("other"), a.replicas("t")[12:], general_replicas(a)
        assert a.reassign({"t": [[1]]}, may_change_factor=False) == {INVALID_FACTOR}
        for factor in 1, 3:
            ledger.begin()
            epoch = leader_epoch(a, "t")
            move(a, t=round_robin(12, factor))
            assert not a.moving() and leader_epoch(a, "t") >= epoch + (factor == 1)
            eventually(lambda: len(used_partitions(a)) == 3, 60, 0.1)  # one for each list
            ledger.finish()
        assert (a.replicas("other"), a.replicas("t")[12:], general_replicas(a)) == unnamed
        delete_topic(a.k, "t")
        assert not used_partitions(a)
        eventually(lambda: not any(any(Path(m.data).glob("p-*/topic/t-*")) for m in c.members))


def check_other_topics_stay_behind(a):
    assert a.create("stream", 1, configs=[("redis.stream", "true")]) == a.create("other", 12) == 0
    a.fill("other")
    others, ((first, second),) = a.replicas("other"), a.replicas("stream")
    wanted = [[6 - first - second, second]]
    assert a.reassign({"stream": [[first]]}) == {INVALID_ASSIGNMENT}
    assert a.reassign({"stream": wanted}) == {0}

    def has_moved():
        now, moving = a.replicas("other"), a.moving()
        assert now == others and moving <= {("stream", 0)}, (others, now, moving)
        return a.replicas("stream") == wanted

    eventually(has_moved, 60)
    assert a.replicas("other") == others
    a.check_records("other")


def check_stream_queue_follows_its_topic(a):
    client = Amqp(a.nodes[1].ports["amqp"])
    client.declare("q", arguments=table(x_queue_type="stream"))
    client.confirm_select()
    for node in 2, 3:
        move(a, q=[[node]])
        client.publish("q", b"body")
        assert client.confirmed()[0]
        assert partitions(a.nodes[1])[a.nodes[1].gomsg("queues")[0]["partition"]]["leader"] == node
    # The move's last switch follows the change of replicas, and a fetch during it gets NOT_LEADER_OR_FOLLOWER.
    assert eventually(lambda: a.at(3).read_all("q", 0), retry=FetchError) == [(0, b"body"), (1, b"body")]


def check_share_group_keeps_its_offset(a, c):
    assert a.create("jobs", 1) == 0
    for _ in range(3):
        a.fill("jobs")
    coordinator = a.at(c.coordinator("g"))
    assert kafka_share.alter(coordinator, "g", "jobs", {0: 2}) == 0
    move(a, jobs=[[6 - sum(a.replicas("jobs")[0])]])
    eventually(lambda: kafka_share.offsets(coordinator, "g") == {("jobs", 0): (2, 1)})


@test("slow")
def streams_and_share_groups_are_reassigned():
    with KafkaCluster(3, "--cluster.replication_factor=2", "--cluster.total_partitions=1") as c:
        a = Admin(c)
        check_share_group_keeps_its_offset(a, c)
        check_stream_queue_follows_its_topic(a)
        check_other_topics_stay_behind(a)


@test("slow", "faults")
def moves_to_an_absent_node_are_cancelled():
    with KafkaCluster(3) as c:
        a = Admin(c)
        assert a.create("t", 8) == 0
        a.fill("t")
        a.nodes[3].kill()
        eventually(lambda: all(sorted(p[3]) == [1, 2] for p in a.describe("t")), every=0.1)
        before = {"t": a.replicas("t")}
        for cancel in lambda: a.reassign({"t": [None] * 8}), lambda: a.nodes[1].gomsg("cluster", "cancel-moves"):
            assert a.reassign({"t": [[3]] * 8}) == {0} and len(a.moving()) == 8
            eventually(lambda: all(replicas[0] == 3 for replicas in a.replicas("t")), 60, 0.1)
            cancel()
            a.await_plan(before)
            assert not a.moving() and a.reassign({"t": [None]}) == {NONE_IN_PROGRESS}
        move(a, t=[[2, 1]] * 8)
        a.check_records("t")


def move_many(a, plan):
    assert a.reassign(plan) == {0}
    eventually(lambda: all(a.replicas(name) == lists for name, lists in plan.items()), 600, 2)
    assert not a.moving()


@test("long", "faults")
def a_plan_with_the_most_entries_completes():
    with KafkaCluster(3) as c:
        a, plan = Admin(c), {f"t{i}": round_robin(1000, 2) for i in range(200)}
        assert {a.create(name, 1000) for name in plan} == {0}
        move_many(a, plan)


@test("long", "faults")
def a_plan_with_the_most_replica_lists_completes():
    with KafkaCluster(6) as c:
        a, lists = Admin(c), [list(p) for n in range(1, 6) for p in itertools.permutations(range(1, 7), n)]
        assert a.create("t", 1000) == a.create("other", 1) == 0
        a.fill("other")
        move_many(a, {"t": lists[:1000]})
        assert a.reassign({"other": [lists[1000]]}) == {POLICY_VIOLATION}
        move(a, other=[lists[999]])
        a.check_records("other")


def uses(region):
    return {p["use"] for p in region.gomsg("cluster", "partitions")}


@test("slow", "faults")
def a_standby_is_promoted_before_its_recovery_point_has_a_move():
    with regions(3, 1) as (source, standby):
        follow(source, standby, "t", "bulk")
        produce(source, "t", [b"a", b"b"])
        set_share_start(source, "t", 1)
        standby.catch_up()
        standby.link("throttle", "64KiB")
        standby.kill()
        produce(source, "bulk", [os.urandom(900000) for _ in range(12)])  # three minutes at that rate
        move_in(source, [3, 2, 1])
        standby.start()
        eventually(lambda: "pooled" in uses(standby), retry=UNREACHABLE)
        source.kill()
        standby.link("promote")
        assert records(standby, "t") == ["a", "b"] and share_start(standby, "t") == 1
        assert uses(standby) == {"general", "free"}


def add_megabytes(a, topic, count):
    data = batch([os.urandom(200000)])
    for index, k in enumerate(map(a.at, a.leaders(topic))):
        for _ in range(5 * count):
            assert k.produce(topic, index, data)[0] == 0


@test("slow", "faults", cases={"standby_with_one_copy": (3, 1), "standby_with_a_spare_node": (4, 3)})
def a_move_to_other_standby_nodes_keeps_the_recovery_point(nodes, factor):
    config = {"cluster.replication_factor": factor, "cluster.min_insync": min(factor, 2), "cluster.replace_after": "2s"}
    with regions(3, nodes, standby_config=config) as (source, standby):
        a = Admin(source)
        assert a.create("t", 4) == 0
        add_megabytes(a, "t", 3)
        written = [a.at(leader).read_all("t", index) for index, leader in enumerate(a.leaders("t"))]
        follow(source, standby, "bulk")
        standby.link("throttle", "64KiB")
        standby.kill()
        add_megabytes(a, "bulk", 12)  # three minutes at that rate
        move(a, t=[[1, 2, 3][:factor]] * 4)
        eventually(lambda: len(used_partitions(a)) == 1, 60, 0.1)
        standby.start().wait_healthy()
        eventually(lambda: "pooled" in uses(standby))
        source.kill()
        time.sleep(6)  # copies that nothing needs are deleted after twice replace_after
        standby.link("promote")
        b = Admin(standby)
        eventually(
            lambda: [b.at(leader).read_all("t", index) for index, leader in enumerate(b.leaders("t"))] == written,
            every=0.2,
            retry=AssertionError,
        )


def move_in(region, replicas):
    def placement(k):
        return 0, describe_partitions(k, ["t"])[0][0][2][0][1:3]

    cluster = brokers(region.members)
    assert cluster.insist("t", lambda k: ask(k, 45, 0, "ih", 20000, [("t", [(0, replicas)])])[1:]) == [0]
    eventually(lambda: "pooled" in uses(region) and cluster.insist("t", placement)[1] == (replicas[0], replicas), 60)


@test("long", "faults")
def a_standby_follows_moves_to_partitions_on_other_nodes():
    with regions(3, 3, standby_config={"cluster.replication_factor": 1, "cluster.min_insync": 1}) as (source, standby):
        follow(source, standby, "t")
        for node in 1, 2, 3:
            produce(source, "t", [b"%d" % node])
            standby.catch_up()
            move_in(source, [node])
        standby.link("switchover")
        move_in(standby, [2, 1])
        produce(standby, "t", [b"4"])
        source.catch_up()
        source.link("switchover")
        assert records(source, "t") == list("1234")


def await_phase(a, phase, target):
    """Requests the move, and returns once it has reached the phase."""
    epoch = leader_epoch(a, "t")
    reached = {
        "requested": lambda: True,
        "reserved": lambda: len(used_partitions(a)) > 1 or leader_epoch(a, "t") > epoch,
        "switched": lambda: leader_epoch(a, "t") > epoch,
        "copied": lambda: target[0] in a.describe("t")[0][3],
        "handed_over": lambda: a.leaders("t")[0] == target[0],
    }
    assert a.reassign({"t": [target]}) == {0}
    eventually(reached[phase], 60, 0.002)


def kill_during_move(phase, victim):
    with KafkaCluster(3, "--cluster.replication_factor=2") as c:
        a = Admin(c)
        assert a.create("t", 1) == 0
        first, second = a.replicas("t")[0]
        target = [6 - first - second, second]
        assert a.create("pool", 1) == 0
        move(a, pool=[target])  # so that the move ends with a second switch
        eventually(lambda: len(used_partitions(a)) == 1)
        ledger = Ledger(c, "t")
        ledger.begin()
        await_phase(a, phase, target)
        victims = {"source": [a.nodes[first]], "target": [a.nodes[target[0]]], "all": c.members}[victim]
        for node in victims:
            node.kill()
        for node in victims:
            node.begin()
        for node in victims:
            node.ready()
        healthy(c)
        a.k = eventually(lambda: a.at(1), retry=UNREACHABLE)
        a.await_plan({"t": [target]})
        eventually(lambda: len(used_partitions(a)) == 1, 60, 0.1)
        ledger.finish()


@test("slow", "faults")
def a_move_resumes_after_all_nodes_were_killed():
    kill_during_move("switched", "all")


PHASES = "requested", "reserved", "switched", "copied", "handed_over"


@test("long", "faults", cases={f"{v}_{p}": (p, v) for p in PHASES for v in ("source", "target", "all")})
def a_move_survives_a_kill(phase, victim):
    kill_during_move(phase, victim)


@test("slow", "faults")
def a_topic_moves_away_from_a_full_disk():
    with KafkaCluster(3) as c:
        a = Admin(c)
        assert a.create("t", 3) == 0
        a.nodes[3].stop()
        a.fill("t")
        a.nodes[3].args.append("--log.disk_reserve=1000000GiB")
        a.nodes[3].begin()
        eventually(lambda: all(n["state"] == "active" for n in a.nodes[1].gomsg("cluster", "nodes")), 60)
        move(a, t=[[1, 2]] * 3)
        a.check_records("t")


@test("slow")
def arrivals_do_not_disturb_the_other_topics_of_a_partition():
    with KafkaCluster(3) as c:
        a = Admin(c)
        assert a.create("jobs", 1) == a.create("other", 12) == 0
        move(a, jobs=[[1, 2]])
        a.fill("jobs")
        kafka_share.configure(a.k, "g", auto_offset_reset="earliest")
        kafka_share.beat(a.at(c.coordinator("g")), "g", "m", 0, ["jobs"])
        session, producer = kafka_share.Session(a.at(1), "m", kafka_share.topic_id(a.k, "jobs")), a.at(1)
        eventually(lambda: session.fetch(wait=200))
        accepted = []

        def produce_until_moved():
            for _ in range(50):
                code, offset = producer.produce("jobs", 0, batch([b"x"]))
                accepted.extend([offset] * (code == 0))
            return code == 0 and not a.moving() and len(used_partitions(a)) == 1

        assert a.reassign({"other": [[1, 2]] * 12}) == {0}
        eventually(produce_until_moved, 60, 0.001)
        assert accepted == list(range(1, len(accepted) + 1)), "a refused record was stored"
        assert session.ack((0, 0, 1)) == 0


@test("slow", "faults")
def a_plan_may_name_a_drained_or_lost_node():
    with KafkaCluster(3, "--cluster.replace_after=1s") as c:
        a = Admin(c)
        assert a.create("t", 1) == a.create("u", 1) == 0
        assert a.create("offline", 2) == 0
        move(a, t=[[2, 1, 3]], u=[[1, 2]], offline=[[3], [3]])
        eventually(lambda: len(used_partitions(a)) == 3, 60)
        a.nodes[1].gomsg("cluster", "drain", "3")
        assert a.reassign({"t": [[3, 1]]}) == {0}
        eventually(lambda: a.replicas("t") == [[3, 1]], 60)
        a.nodes[3].kill()
        eventually(lambda: 2 in a.replicas("t")[0], 60)  # the controller substitutes for it
        assert a.reassign({"u": [[3]]}) == {0}
        move(a, t=[[1]])  # gives the controller several rounds
        assert sorted(a.describe("u")[0][3]) == [1, 2]
        assert a.reassign({"offline": [[1]]}) == {0}
        waiting = a.nodes[1].gomsg("cluster", "moves")["waiting"]
        assert [(row["topic"], row["index"]) for row in waiting] == [("offline", 0)]


@test("slow", "faults")
def a_lost_partition_restarts_from_the_copy_of_its_former_replica():
    with KafkaCluster(3) as c:
        a = Admin(c)
        assert a.create("t", lists=[[1], [1]]) == 0
        a.fill("t")
        move(a, t=[[3], [3]])
        a.nodes[3].kill()
        eventually(lambda: a.leaders("t") == [-1, -1], 60)
        a.nodes[1].gomsg("partitions", "recover", "all", "--accept-loss", "--allow-empty")
        a.check_records("t")


if __name__ == "__main__":
    run_tests()
