"""New logs are created in the background, on leaders and on followers, and delay no other client."""

import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import confirmed_to
from amqp_methods import bind, bind_durable_queues, count, publish, table
from local_cluster import Cluster
from node import Node, eventually
from routed_clients import RoutedKafka, RoutedRedis
from runner import run_tests, test
from wire import Amqp, batch

SHIM_PAGE = 4096
ROUNDS = "gomsg_log_sync_rounds_total"


class SlowMkdir:
    """tests/fault/slow_mkdir_shim.c in one node."""

    def __init__(self, node):
        self.path = Path(node.preload("slow_mkdir"))

    def block(self, blocks):
        with self.path.open("r+b") as f:
            f.write(bytes([blocks]))

    def threads(self):
        """The name of the thread of each creation so far."""
        return self.path.read_bytes()[SHIM_PAGE:].decode().split()


@test("default-acks")
def other_clients_are_served_while_a_node_cannot_create_logs():
    queues = 24
    with Cluster(3, start=False) as cluster:
        shims = [SlowMkdir(node) for node in cluster.members]
        cluster.form()
        redis, kafka = RoutedRedis(cluster.members), RoutedKafka(cluster.members)
        amqp, publisher = (Amqp(cluster.nodes[1].ports["amqp"]) for _ in range(2))
        kafka.create_topic("old", 6)
        amqp.declare("old")

        def use_existing_logs():
            for i in range(6):
                assert kafka.produce("old", i, batch([b"r"])) == 0
                assert redis.call("SET", f"k{i}", "v") == b"OK"
            assert publish(amqp, [0], key="old") == 0

        use_existing_logs()
        eventually(lambda: all(len(shim.threads()) >= 7 for shim in shims))
        bind_durable_queues([publisher], "amq.fanout", queues)
        publisher.declare("stream", arguments=table(x_queue_type="stream"))
        bind(publisher, "stream", "amq.fanout")
        publisher.confirm_select()
        before = [len(shim.threads()) for shim in shims]
        for shim in shims:
            shim.block(True)
        publisher.publish("", b"m", exchange="amq.fanout")
        try:
            for shim, created in zip(shims, before, strict=True):  # each as a leader or as a follower
                eventually(lambda shim=shim, created=created: len(shim.threads()) > created)
                use_existing_logs()
                shim.block(False)
        finally:
            for shim in shims:
                shim.block(False)
        assert confirmed_to(publisher, 1) == []
        assert [count(amqp, f"q{i}") for i in range(queues)] == [1] * queues
        for shim, created in zip(shims, before, strict=True):
            eventually(lambda shim=shim, created=created: len(shim.threads()) > created + queues)
            assert all(name.startswith("bg") for name in shim.threads()), shim.threads()


@test("default-acks")
def a_burst_of_new_logs_survives_a_kill():
    queues = 100
    with Node().start() as node:
        bind_durable_queues([Amqp(node.ports["amqp"]) for _ in range(10)], "amq.fanout", queues)
        assert publish(Amqp(node.ports["amqp"]), range(2), "amq.fanout") == 0
        node.kill()
        node.start()
        c = Amqp(node.ports["amqp"])
        assert publish(c, [2], "amq.fanout") == 0
        assert [count(c, f"q{i}") for i in range(queues)] == [3] * queues


@test("default-acks")
def a_broadcast_is_synced_slice_by_slice_and_outlives_its_connection():
    queues = 640
    with Node().start() as node:
        bind_durable_queues([Amqp(node.ports["amqp"]) for _ in range(40)], "amq.fanout", queues)
        c = Amqp(node.ports["amqp"])
        assert publish(c, [0], "amq.fanout") == 0
        rounds = node.metric(ROUNDS)
        assert publish(c, [1], "amq.fanout") == 0
        assert node.metric(ROUNDS) - rounds >= 3  # otherwise one, and perhaps a periodic one
        c.publish("", b"m", exchange="amq.fanout")
        c.close()
        c = Amqp(node.ports["amqp"])
        eventually(lambda: all(count(c, f"q{i}") == 3 for i in range(queues)))


run_tests()
