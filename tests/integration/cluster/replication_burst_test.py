"""Followers stay in the ISR while clients write faster than they replicate, or to very many topic partitions."""

import contextlib
import re
import shutil
import site
import socket
import time
import unittest.mock
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import pack, unpack
from local_cluster import QUEUE_PARTITIONS, SCALED_TIMERS, Cluster, healthy, node_id, partitions
from migration import Relay
from node import eventually
from routed_clients import RoutedKafka, RoutedRedis
from runner import run_tests, test
from storm import DISTURBANCE, TIMEOUT, default_cluster, in_parallel, undisturbed
from wire import Amqp, Kafka, batch, longstr

BYTES_PER_SECOND = 30e6  # of each connection between two nodes
VALUE = b"x" * 100_000
VALUES = 1500  # five seconds of replication


class SlowRelay(Relay):
    def carry(self, source, sink, _upwards):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                time.sleep(len(data) / BYTES_PER_SECOND)
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


@contextlib.contextmanager
def cluster_on_a_slow_network():
    with Cluster(3, f"--cluster.total_partitions={QUEUE_PARTITIONS}", *SCALED_TIMERS, start=False) as cluster:
        cluster.seeds[:] = [SlowRelay(node.bus).address for node in cluster.members]
        for node, address in zip(cluster.members, cluster.seeds, strict=True):
            node.args.append("--cluster.advertise=" + address)
        cluster.form()
        healthy(cluster)
        yield cluster


def kafka_flood(cluster, producers):
    kafka, records = RoutedKafka(cluster.members), batch([VALUE])
    kafka.create_topic("flood", 1)
    assert kafka.produce("flood", 0, records) == 0
    port = kafka.connection(("flood", 0)).sock.getpeername()[1]

    def produce(client):
        for _ in range(VALUES // producers):
            error, offset = client.produce("flood", 0, records, acks=1)
            assert error == 0
        return offset - client.fetch("flood", 0, 0, max_bytes=1)[1]

    uncommitted = in_parallel(produce, [Kafka(port, timeout=TIMEOUT) for _ in range(producers)])
    assert producers > 1 or uncommitted[0] < VALUES / 2, "the producer was not slowed"
    eventually(lambda: Kafka(port).fetch("flood", 0, 0, max_bytes=1)[1] == 1 + VALUES, TIMEOUT, every=0.2)


def amqp_flood(cluster, through_leader):
    Amqp(cluster.members[0].ports["amqp"]).declare("flood")
    leader = cluster.leader_of_queue("flood")
    client = Amqp(next(n for n in cluster.members if (n is leader) == through_leader).ports["amqp"], timeout=TIMEOUT)
    for _ in range(VALUES):
        client.publish("flood", VALUE)
    client.confirm_select()
    client.publish("flood", b"last")
    assert client.confirmed()[0]
    assert client.declare("flood")[1] == VALUES + 1
    assert not through_leader or leader.metric("gomsg_producers_throttled_total") > 0


def redis_flood(cluster, writers):
    def write(client):
        for _ in range(VALUES // writers):
            assert client.call("SET", "flood", VALUE) == b"OK"
        assert client.call("WAIT", 2, 0) == 2

    in_parallel(write, [RoutedRedis(cluster.members) for _ in range(writers)])


SLOW_FLOODS = {"flood_by_many_kafka_producers": (kafka_flood, 50), "flood_by_an_amqp_publisher": (amqp_flood, True)}
LONG_FLOODS = {
    "flood_by_one_kafka_producer": (kafka_flood, 1),
    "flood_by_a_forwarded_amqp_publisher": (amqp_flood, False),
    "flood_by_redis_writers": (redis_flood, 50),
}


@test("slow", "faults", cases=SLOW_FLOODS)
@test("long", "faults", cases=LONG_FLOODS)
def a_flood_changes_no_isr(flood, argument):
    with cluster_on_a_slow_network() as cluster, undisturbed(cluster):
        flood(cluster, argument)


def write_to_every_partition(nodes, count):
    records, missing = longstr(batch([b"x"])), set(range(count))

    def produce(node):
        client, own_id = node.kafka(TIMEOUT), node_id(node)
        client.request(3, 0, pack(["wide"]))
        ((_, _, leaders),) = unpack([["isi"], ["hs", ["hii", ["i"], ["i"]]]], client.response())[1]
        indexes = [index for _, index, leader, *_ in leaders if leader == own_id and index in missing]
        for at in range(0, len(indexes), 1000):
            client.request(
                0, 3, pack(b"\xff" * 4, 300_000, [("wide", [(i, records) for i in indexes[at : at + 1000]])])
            )
            for index, error, *_ in unpack([["s", ["ihqq"]]], client.response())[0][0][1]:
                assert error in (0, 5, 6), error  # no leader, or another one
                missing.difference_update([index] * (error == 0))

    eventually(lambda: in_parallel(produce, nodes) and not missing, TIMEOUT)


def data_in_memory():
    """Removing 150,000 directories takes ten minutes on a disk that discards freed blocks."""
    has_room = shutil.disk_usage("/dev/shm").free > 4 << 30
    return unittest.mock.patch("tempfile.tempdir", "/dev/shm") if has_room else contextlib.nullcontext()


@test("long", "faults")
def two_nodes_stay_in_sync_when_the_third_stops():
    count = 50_000
    with data_in_memory(), default_cluster() as cluster:
        *staying, leaving = cluster.members
        with undisturbed(cluster):
            RoutedKafka(staying).create_topic("wide", count)
            write_to_every_partition(cluster.members, count)
        gone = re.compile(f"node[= ]{node_id(leaving)} ")
        leaving.stop(TIMEOUT)
        write_to_every_partition(staying, count)
        lines = [line for node in staying for line in DISTURBANCE.findall(node.log()) if not gone.search(line)]
        assert not lines, "\n".join(lines[:10])
        assert {len(p["insync"].split(",")) for p in partitions(staying[0])} == {2}


if __name__ == "__main__":
    run_tests()
