#!/usr/bin/env python3
"""Replication and AMQP forwarding on several data threads, also with a different number on each node."""

import contextlib
import itertools
import random
import site
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_methods import publish
from kafka_cluster import KafkaCluster, KcatError
from local_cluster import PARTITIONS, healthy, key_of, node_id, partitions
from node import UNREACHABLE, eventually, thread_held
from outbox_load import values
from routed_clients import RoutedKafka, RoutedRedis
from runner import run_tests, test
from wire import Amqp, AmqpClosed, Kafka, Resp, RespError, batch

KEYS = [key_of(p) for p in range(PARTITIONS)]
QUEUES = ["q%d" % i for i in range(PARTITIONS)]


def living(c):
    return [m for m in c.members if m.process is not None]


def redis_writer(c):
    client = RoutedRedis(living(c))
    return lambda i, n: client.call("RPUSH", KEYS[i], n) > 0


def kafka_writer(c):
    client = RoutedKafka(living(c))
    return lambda i, n: any(k.produce("t", i, batch([b"%d" % n]))[0] == 0 for k in client.connections)


def amqp_writer(c):
    client = Amqp(random.choice(living(c)).ports["amqp"])
    return lambda i, n: publish(client, [n], key=QUEUES[i]) == 0


class Load:
    """Writes ascending numbers to eight lists, topic partitions and queues."""

    def __init__(self, c, pool):
        self.stop = threading.Event()
        self.acked = {w: [[] for _ in KEYS] for w in (redis_writer, kafka_writer, amqp_writer)}
        self.writers = [pool.submit(self.write, c, w) for w in self.acked]

    def write(self, c, connect):
        numbers = itertools.count()
        while not self.stop.wait(0.02):
            # KeyError: a redirect to a node that was down when the client connected.
            with contextlib.suppress(OSError, EOFError, KeyError, AssertionError, AmqpClosed, RespError):
                send = connect(c)
                while not self.stop.wait(0.002):
                    n = next(numbers)
                    if not send(n % PARTITIONS, n):
                        break
                    self.acked[connect][n % PARTITIONS].append(n)

    def await_progress(self):
        goals = [(acked, len(acked) + 3) for each in self.acked.values() for acked in each]
        eventually(lambda: all(len(acked) >= goal for acked, goal in goals), 60)


def transfer(c, partition, to):
    def done():
        with contextlib.suppress(RespError):
            to.gomsg("cluster", "transfer-leader", partition, node_id(to))
        return all(partitions(m)[partition]["leader"] == node_id(to) for m in living(c))

    eventually(done, retry=UNREACHABLE)


def consume_until(member, queue, last):
    client, got = Amqp(member.ports["amqp"]), []
    client.consume(queue)
    while last not in got:
        tag, _, body = client.delivery()
        got.append(int(body))
        client.ack(tag)
    return got


def check(got, acked):
    numbers = [int(n) for n in got]
    assert len(numbers) == len(set(numbers)), "duplicates"
    assert [n for n in numbers if n in acked] == acked, "lost or out of order"
    return True


def check_everything(c, acked):
    def check_list_and_topic(i):  # leaders may still move
        leader = c.member(c.leaders("t")[i])
        check(values(Kafka(leader.ports["kafka"]), "t", i), acked[kafka_writer][i])
        return check(RoutedRedis(c.members).call("LRANGE", KEYS[i], 0, -1), acked[redis_writer][i])

    for i, queue in enumerate(QUEUES):
        eventually(lambda i=i: check_list_and_topic(i), retry=(UNREACHABLE, KcatError))
        check(consume_until(c.members[i % 3], queue, acked[amqp_writer][i][-1]), acked[amqp_writer][i])


def restart_with(c, member, threads):
    member.args.append("--cluster.data_threads=%d" % threads)
    member.start()
    healthy(c)


@test("slow", "faults")
def all_protocols_survive_handover_and_failover():
    with KafkaCluster(3, "--kv.ack=quorum", start=False) as c, ThreadPoolExecutor(3) as pool:
        for member, threads in zip(c.members, (4, 3, 1)):
            member.args.append("--cluster.data_threads=%d" % threads)
        c.form()
        healthy(c)
        assert Kafka(c.ports()[0]).create_topic("t", PARTITIONS) == 0
        for queue in QUEUES:
            Amqp(c.members[0].ports["amqp"]).declare(queue)
        load = Load(c, pool)
        try:
            load.await_progress()
            for partition in range(4):
                transfer(c, partition, c.members[0])
            load.await_progress()
            c.members[0].kill()
            load.await_progress()
            restart_with(c, c.members[0], 2)
            c.members[1].stop()
            load.await_progress()
            restart_with(c, c.members[1], 5)
            load.await_progress()
        finally:
            load.stop.set()
        for writer in load.writers:
            writer.result()
        check_everything(c, load.acked)


@test("faults")
def a_stopped_data_thread_does_not_block_other_partitions():
    with KafkaCluster(3, "--cluster.data_threads=2", "--kv.ack=quorum") as c:
        healthy(c)
        leader = c.member(partitions(c.members[0])[1]["leader"])  # partition 1 is on the second thread
        client = Resp(leader.ports["resp"])
        client.call("INCR", KEYS[1])
        with thread_held(leader.pid, "worker-2"):  # the first data thread
            assert client.call("INCR", KEYS[1]) == 2
            assert client.call("WAIT", 2, 0) == 2


if __name__ == "__main__":
    run_tests()
