"""A new leader knows producers and transactions without reading the topic partition."""

import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from kafka_cluster import KafkaCluster
from kafka_txn import Brokers, Consumer, Producer, ask
from local_cluster import healthy
from node import eventually
from runner import run_tests, test
from wire import Kafka, batch

MIB = 1 << 20
OUT_OF_ORDER = 45


def bytes_read(members):
    return sum(int(Path(f"/proc/{m.pid}/io").read_text().split()[1]) for m in members)


def roles(cluster):
    healthy(cluster)
    cluster.create("t", 1)
    leader = cluster.member(cluster.leaders("t")[0])
    return leader, [m for m in cluster.members if m is not leader]


def produce(brokers, data):
    return brokers.insist("t", lambda k: k.produce("t", 0, data))


def numbered(sequence):
    return batch([b"%d" % sequence], producer=(1 << 40, 0, sequence))


def fill(brokers, mib):
    data = batch([b"x" * (MIB // 2)])
    for _ in range(2 * mib):
        assert produce(brokers, data)[0] == 0


@test("slow", "faults")
def a_new_leader_does_not_read_the_log():
    with KafkaCluster(3) as cluster:
        leader, followers = roles(cluster)
        brokers = Brokers(cluster.ports())
        aborted, unfinished = Producer(brokers, "aborted"), Producer(brokers, "unfinished")
        assert produce(brokers, numbered(0)) == (0, 0)
        assert (aborted.init(), aborted.send("t", 0, "aborted"), aborted.end(False)) == (0, 0, 0)
        assert (unfinished.init(600000), unfinished.send("t", 0, "unfinished")) == (0, 0)
        fill(brokers, 34)
        eventually(lambda: all(any(Path(m.data).glob("p-*/topic/t-0/producers")) for m in followers))
        fill(brokers, 12)  # not in the snapshots
        before = bytes_read(followers)
        leader.kill()
        assert produce(brokers, numbered(0)) == (0, 0)
        assert produce(brokers, numbered(2))[0] == OUT_OF_ORDER
        assert produce(brokers, numbered(1))[0] == 0
        read = bytes_read(followers) - before
        assert read < 6 * MIB, read
        assert Consumer("t", 0).read_all(brokers) == ["0"]
        assert unfinished.end(True) == 0
        eventually(lambda: brokers.latest("t", 0, True) > 90)
        assert Consumer("t", 0).read_all(brokers)[:2] == ["0", "unfinished"]


@test("faults")
def followers_remember_deleted_batches_across_a_restart():
    with KafkaCluster(3) as cluster:
        leader, followers = roles(cluster)
        brokers = Brokers(cluster.ports())
        for sequence in range(50):
            assert produce(brokers, numbered(sequence)) == (0, sequence)
        deleted = ask(Kafka(leader.ports["kafka"]), 21, 1, "[s[iq]]i", ([("t", [(0, 50)])], 20000), "i[s[iqh]]")
        assert list(deleted[1][0][1][0]) == [0, 50, 0], deleted
        for follower in followers:
            follower.stop()
            follower.start()
            healthy(cluster)
        leader.kill()
        assert produce(Brokers(cluster.ports()), numbered(49)) == (0, 49)


@test
def every_replica_describes_the_producers():
    with KafkaCluster(3) as cluster:
        roles(cluster)

        def described():
            """Each broker's error code, and its producers with the start of their open transaction."""
            answers = [ask(Kafka(port), 61, 0, "[s{i}]", ([("t", [0])],), "i[s[ihs[qiiqiq]]]") for port in ports]
            return [(code, [(p[0], p[5]) for p in found]) for _, ((_, ((_, code, _, found),)),) in answers]

        ports = [m.ports["kafka"] for m in cluster.members]
        producer = Producer(Brokers(cluster.ports()), "open")
        assert (producer.init(600000), producer.send("t", 0, "x")) == (0, 0)
        eventually(lambda: described() == [(0, [(producer.id, 0)])] * 3)
        assert producer.end(True) == 0
        eventually(lambda: described() == [(0, [(producer.id, -1)])] * 3)


if __name__ == "__main__":
    run_tests()
