"""A client that reached the wrong broker through stale DNS is disconnected, so that it resolves the name again."""

import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from kafka_cluster import KafkaCluster
from local_cluster import healthy
from node import PATIENCE, eventually
from runner import run_tests, test
from wire import Kafka, batch

NOT_LEADER = 6


def is_disconnected(client):
    try:
        client.produce("t", 0, batch([b"x"]))
    except (EOFError, ConnectionError):
        return True
    return False


@test
def only_a_client_that_keeps_asking_the_wrong_node_is_disconnected():
    with KafkaCluster(3, "--node.threads=1", "--cluster.total_partitions=3") as c:
        healthy(c)
        Kafka(c.ports()[0]).create_topic("t", 1)
        ports = eventually(lambda: [p for p in c.ports() if Kafka(p).produce("t", 0, batch([b"x"]))[0] == NOT_LEADER])
        redirected, stuck = Kafka(ports[0]), [Kafka(p) for p in ports]
        assert not is_disconnected(redirected)
        eventually(lambda: any(map(is_disconnected, stuck)), 60 * PATIENCE, 0.2)
        assert any("it keeps sending requests for another node" in m.log() for m in c.members)
        assert not is_disconnected(redirected)


run_tests()
