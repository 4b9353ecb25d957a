"""Dead letters, the outbox, sinks and SWAPDB through a power failure, and messages that wait for a target."""

import site
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import ctl
from amqp_methods import bind, count, delete_queue, exchange, into, publish, table
from corruption import cut_power
from kafka_records import keyed
from local_cluster import Cluster, healthy, node_id, partitions
from management import Api
from node import PATIENCE, Node, eventually
from routed_clients import RoutedKafka, RoutedRedis
from runner import run_tests, test
from wire import Amqp, AmqpClosed, Resp, shortstr

RARE_SYNCS = "--log.fsync_interval=1h", "--node.threads=1"
AT_LEAST_ONCE = table(x_queue_type="quorum", x_overflow="reject-publish", x_dead_letter_strategy="at-least-once")
WAIT = 30 * PATIENCE


def reject(c, queue, times=1):
    for _ in range(times):
        c.nack(eventually(lambda: c.get(queue), WAIT)[0], requeue=False)


class Clients:
    def __init__(self, cluster):
        cluster.learn()
        healthy(cluster)
        self.amqp = Amqp(cluster.members[0].ports["amqp"])
        self.redis, self.kafka = RoutedRedis(cluster.members), RoutedKafka(cluster.members)


def after_a_power_failure(cluster):
    time.sleep(PATIENCE)  # a relay's last fsync is not visible to clients
    for member in cluster.members:
        member.kill()
    for member in cluster.members:
        cut_power(member)
    cluster.form()
    return Clients(cluster)


@test("slow", "faults")
def what_a_target_has_received_survives_with_its_source():
    """No periodic fsync happens, so only what the steps fsync themselves can survive."""
    with Cluster(3, *RARE_SYNCS, "--cluster.total_partitions=3") as cluster:
        c = Clients(cluster)
        c.amqp.declare("dead")
        c.amqp.declare("jobs", arguments=into("dead"))
        assert not publish(c.amqp, [1], key="jobs")
        reject(c.amqp, "jobs")
        eventually(lambda: count(c.amqp, "dead"), WAIT)
        c = after_a_power_failure(cluster)
        eventually(lambda: count(c.amqp, "dead") == 1, WAIT)
        assert count(c.amqp, "jobs") == 0

        c.amqp.declare("mail")
        c.redis.call("EVAL", "redis.call('GOMSG','PUBLISH','','mail','x') redis.call('SET',KEYS[1],1)", 1, "order")
        eventually(lambda: count(c.amqp, "mail"), WAIT)
        c = after_a_power_failure(cluster)
        eventually(lambda: count(c.amqp, "mail") == 1, WAIT)
        assert c.redis.call("GET", "order") == b"1"

        c.kafka.create_topic("t", 1)
        ctl(cluster.members[0], "keys", "sink", "t")
        c.kafka.produce("t", 0, keyed([("price", "5")]))
        eventually(lambda: c.redis.call("GET", "price"), WAIT)
        c = after_a_power_failure(cluster)
        eventually(lambda: c.redis.call("GET", "price") == b"5", WAIT)


@test("slow", "faults")
def moves_continue_on_one_of_two_replicas():
    options = "--cluster.total_partitions=1", "--cluster.replication_factor=2", "--resp.mode=primary"
    with Cluster(3, "--node.threads=1", *options) as cluster:
        assert Clients(cluster).kafka.connections[0].create_topic("t", 1) == 0
        by_id, partition = {str(node_id(m)): m for m in cluster.members}, partitions(cluster.members[0])[0]
        leader = by_id[str(partition["leader"])]
        (follower,) = {by_id[i] for i in partition["insync"].split(",")} - {leader}
        ctl(leader, "keys", "sink", "t")
        follower.kill()
        eventually(lambda: "," not in partitions(leader)[0]["insync"], WAIT)
        c, redis = Amqp(leader.ports["amqp"]), Resp(leader.ports["resp"])
        c.declare("dead")
        c.declare("jobs", arguments=into("dead"))
        assert not publish(c, [1], key="jobs")
        reject(c, "jobs")
        redis.call("GOMSG", "PRODUCE", "t", "price", "5")
        eventually(lambda: count(c, "dead") == 1, WAIT)
        eventually(lambda: redis.call("GET", "price") == b"5", WAIT)
        eventually(lambda: redis.call("SWAPDB", 1, 2), WAIT)

        ctl(leader, "config", "set", "kv.ack", "synced")
        with ThreadPoolExecutor(1) as pool:
            write = pool.submit(redis.call, "SET", "k", "v")
            time.sleep(0.5)
            assert not write.done(), "ack level synced needs a majority"
            follower.begin()
            write.result()


@test
def swapdb_survives_only_with_the_writes_before_it():
    with Node(*RARE_SYNCS).start() as node:
        old = [("FLUSHALL",), *(("SET", i, "old") for i in range(100))]
        fill = [("SELECT", 1), *(("SET", i, "new") for i in range(100))]
        for commands in [*fill, ("SWAPDB", 0, 1)], [("MULTI",), *fill, ("SWAPDB", 0, 1), ("EXEC",)]:
            Resp(node.ports["resp"]).pipeline([*old, ("WAITAOF", 1, 0, 0), *commands])
            node.kill()
            cut_power(node)
            assert Resp(node.start().ports["resp"]).call("MGET", *range(100)) in ([b"old"] * 100, [b"new"] * 100)


def is_deleted_if_empty(node, queue):
    c = Amqp(node.ports["amqp"])
    c.method(1, 50, 40, b"\0\0" + shortstr(queue) + b"\2")
    try:
        c.expect(50, 41)
    except AmqpClosed as error:
        assert error.code == 406
        return False
    return True


@test
def waiting_messages_are_content_and_outlive_their_target():
    with Cluster(3, "--node.threads=1", "--cluster.total_partitions=3") as cluster:
        c = Clients(cluster).amqp
        c.declare("dead", arguments=table(x_max_length=0, x_overflow="reject-publish"))
        c.declare("jobs", arguments=into("dead", x_max_length=20) + AT_LEAST_ONCE)
        sent = 0
        while not publish(c, [sent], key="jobs"):
            reject(c, "jobs")
            sent += 1
            assert sent < 2000, "the length limit ignores waiting messages"
        c.declare("retries", arguments=table(x_delayed_retry_type="all", x_delayed_retry_min=3600000))
        assert not publish(c, [1], key="retries")
        c.nack(c.get("retries")[0])
        assert count(c, "retries") == count(c, "jobs") == 0
        for member in cluster.members:
            row = Api(member.ports["http"], "guest", "guest").get("/queues/%2F/retries")
            assert (row["messages"], row["messages_ready"], row["messages_unacknowledged"]) == (1, 0, 0), row
        assert not any(is_deleted_if_empty(m, q) for m in cluster.members for q in ("jobs", "retries"))
        delete_queue(c, "dead")
        eventually(lambda: any("dead letters wait for a route" in m.log() for m in cluster.members), WAIT)
        c.declare("dead")
        assert [int(eventually(lambda: c.get("dead"), WAIT)[-1]) for _ in range(sent)] == list(range(sent))
        eventually(lambda: is_deleted_if_empty(cluster.members[0], "jobs"), WAIT)


@test
def rerouting_skips_targets_that_have_the_message():
    with Node("--node.threads=1").start() as node:
        c = Amqp(node.ports["amqp"])
        exchange(c, "dlx", "fanout")
        c.declare("jobs", arguments=table(x_dead_letter_exchange="dlx") + AT_LEAST_ONCE)
        for queue, limit in ("full", 0), ("audit", 100):
            c.declare(queue, arguments=table(x_max_length=limit, x_overflow="reject-publish"))
            bind(c, queue, "dlx")
        assert not publish(c, range(10), key="jobs")
        reject(c, "jobs", 10)
        eventually(lambda: count(c, "audit") == 10, WAIT)
        c.declare("larger")
        bind(c, "larger", "dlx")
        delete_queue(c, "full")
        eventually(lambda: count(c, "larger") == 10, WAIT)
        node.kill()
        c = Amqp(node.start().ports["amqp"])
        assert [count(c, queue) for queue in ("jobs", "audit", "larger")] == [0, 10, 10]


@test
def a_target_that_is_declared_again_gets_messages_that_also_route_elsewhere():
    with Node("--node.threads=1").start() as node:
        c = Amqp(node.ports["amqp"])

        def add_target(queue, limit):
            c.declare(queue, arguments=table(x_max_length=limit, x_overflow="reject-publish"))
            bind(c, queue, "dlx")

        exchange(c, "dlx", "fanout")
        c.declare("jobs", arguments=table(x_dead_letter_exchange="dlx") + AT_LEAST_ONCE)
        add_target("audit", 100)
        add_target("dead", 0)
        assert not publish(c, range(10), key="jobs")
        reject(c, "jobs", 10)
        eventually(lambda: count(c, "audit") == 10, WAIT)
        for limit in 1, 9:
            delete_queue(c, "dead")
            node.stop()  # resets the log's rate limit
            c = Amqp(node.start().ports["amqp"])
            count(c, "jobs")
            eventually(lambda: "dead letters wait for a route" in node.log(), WAIT)
            add_target("dead", limit)
            eventually(lambda c=c, limit=limit: count(c, "dead") == limit, WAIT)
            api = Api(node.ports["http"], "guest", "guest")
            eventually(lambda api=api: api.get("/queues/%2F/jobs")["messages_dlx"] < 10, WAIT)
        assert count(c, "audit") == 10


run_tests()
