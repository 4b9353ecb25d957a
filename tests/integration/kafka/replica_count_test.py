"""Requests for more replicas than the replication factor gives."""

import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from amqp_methods import table
from kafka_admin import ALL, SET, TOPIC, alter
from kafka_cluster import KafkaCluster
from kafka_txn import ask
from local_cluster import healthy
from node import Node, eventually
from runner import run_tests, test
from wire import Amqp, AmqpClosed, Kafka, Resp

INVALID_FACTOR, INVALID_ASSIGNMENT, INVALID_CONFIG = 38, 39, 40
MIN_INSYNC = "min.insync.replicas"


def create(node, name, factor=-1, min_insync=1, assignments=()):
    topic = name, -1, factor, assignments, [(MIN_INSYNC, str(min_insync))]
    return ask(Kafka(node.ports["kafka"]), 19, 4, "[sih[i{i}][ss]]ib", ([topic], 10000, 0), "i[shs]")[1][0][1]


def refused_queue_types(node, replicas):
    refused = []
    for kind, size in ("quorum", "x_quorum_initial_group_size"), ("stream", "x_initial_cluster_size"):
        try:
            Amqp(node.ports["amqp"]).declare(kind, arguments=table(x_queue_type=kind, **{size: replicas}))
        except AmqpClosed as e:
            assert e.code == 406 and "cluster.replication_factor" in e.text, e
            refused.append(kind)
    return refused


@test("slow")
def a_cluster_refuses_more_than_its_factor():
    with KafkaCluster(3, "--cluster.replication_factor=2", "--kafka.topic_placement=shared") as cluster:
        healthy(cluster)
        node = cluster.members[0]
        assert create(node, "t", factor=3) == INVALID_FACTOR
        assert create(node, "t", assignments=[(0, [1, 2, 3, 4])]) == INVALID_ASSIGNMENT
        assert create(node, "t", min_insync=3) == INVALID_CONFIG
        assert create(node, "t", factor=2, min_insync=2) == 0
        client = Kafka(node.ports["kafka"])
        assert alter(client, "t", (MIN_INSYNC, SET, "3"), kind=TOPIC)[0] == INVALID_CONFIG
        assert "cluster.replication_factor" in alter(client, ALL, (MIN_INSYNC, SET, "3"))[1]
        assert refused_queue_types(node, 3) == ["quorum", "stream"]
        assert refused_queue_types(node, 2) == []
        admin(node, "config", "set", "cluster.min_insync", "1")
        admin(node, "config", "set", "cluster.replication_factor", "1")
        eventually(lambda: b"1 topics requested more replicas" in Resp(node.control).call("GOMSG", "doctor"))


@test
def a_standalone_node_answers_like_one_kafka_or_rabbitmq_node():
    with Node().start() as node:
        assert create(node, "t", factor=3) == INVALID_FACTOR
        assert create(node, "t", min_insync=2) == 0
        assert refused_queue_types(node, 3) == []


if __name__ == "__main__":
    run_tests()
