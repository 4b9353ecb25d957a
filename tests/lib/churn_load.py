"""A load that creates objects under new names and removes as many, on all three protocols.

Every step can be repeated, so a failover in the middle of one leaves nothing behind.
"""

import contextlib
import os
import struct

from amqp_methods import bind, delete_queue, exchange, into, publish_confirmed, table
from kafka_flexible import heartbeat
from kafka_records import keyed
from kafka_txn import Brokers, Producer, ask
from routed_clients import RoutedRedis
from waiting import UNREACHABLE, eventually
from wire import Amqp, AmqpClosed, Kafka, shortstr

LIVE = 8  # generations of each kind of object
ROUNDS_PER_GENERATION = 4  # of topics, queues and exchanges
UNKNOWN_TOPIC, UNKNOWN_MEMBER, TOPIC_EXISTS = 3, 25, 36
FAILOVER = (UNREACHABLE, AmqpClosed, "CLUSTERDOWN", "LOADING", "TRYAGAIN", "NOREPLICAS", "redirected in circles")
# What the load leaves to the server must expire well within a run.
OPTIONS = (
    "--kv.ack=quorum",
    "--kafka.offsets_retention=5s",
    "--kafka.producer_id_expiration=10s",
    "--log.cleaner_interval=5s",
    "--log.erase_interval=15s",
)
# The Raft log stays in memory until it has 4 MiB. Large entries make that cycle much shorter than a run.
PADDING = table(padding="p" * 40000)
EXPIRING = {"retention.ms": "5000", "segment.ms": "10000"}
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "5000", "delete.retention.ms": "1000"}


class Churn:
    """With `leak`, it keeps its keys, topics, queues and some connections."""

    def __init__(self, cluster, leak=False):
        self.cluster, self.leak, self.round, self.leaked = cluster, leak, 0, []
        self.brokers = Brokers(node.ports["kafka"] for node in cluster.members)
        self.create_topic("expiring", EXPIRING)
        self.create_topic("compacted", COMPACTED)
        self.create_topic("trimmed", {})
        with self.amqp() as c:
            c.declare("work")
            c.declare("expiring", arguments=into("work", x_message_ttl=100))

    def run_round(self):
        steps = [self.keys, self.subscriptions, self.records, self.groups, self.messages]
        if self.round % ROUNDS_PER_GENERATION == 0:
            steps += [self.topics, self.transaction, self.queues]
        for step in steps:
            eventually(lambda step=step: step() is not False, timeout=60, every=0.2, retry=FAILOVER)
        self.round += 1

    def node(self):
        living = self.cluster.living()
        return living[self.round % len(living)]

    def generations(self, prefix):
        """The name to create, and the one to delete."""
        generation = self.round // ROUNDS_PER_GENERATION
        return f"{prefix}{generation}", f"{prefix}{-1 if self.leak else generation - LIVE}"

    # ---- Redis

    def keys(self):
        redis, value = RoutedRedis(self.cluster.living()), os.urandom(2000)
        new, old = f"{{{self.round}}}", f"{{{self.round - LIVE}}}"
        try:
            redis.call("SET", new + "string", value * (100 if self.leak else 1))
            redis.call("SET", new + "volatile", value, "PX", 500)
            redis.call("HSET", new + "hash", "field", value)
            redis.call("ZADD", new + "zset", 1, value)
            redis.call("EVAL", "return redis.call('RPUSH', KEYS[1], ARGV[1])", 1, new + "list", value)
            redis.call("WATCH", new + "hash")
            assert redis.call("HGET", new + "hash", "field") == value
            redis.call("XADD", "stream", "MAXLEN", LIVE, "*", "field", value)
            if not self.leak:
                redis.call("DEL", *(old + kind for kind in ("string", "hash", "zset", "list")))
        except KeyError:  # redirected to the node that is down
            return False
        finally:
            for connection in redis.by_port.values():
                connection.close()
        return True

    def subscriptions(self):
        with contextlib.closing(self.node().resp()) as reader, contextlib.closing(self.node().resp()) as writer:
            reader.call("SUBSCRIBE", f"channel{self.round}")
            writer.call("PUBLISH", f"channel{self.round}", "news")
            assert reader.reply()[2] == b"news"
        if self.leak:
            self.leaked.append(self.node().resp())

    # ---- Kafka

    def kafka(self, route, request, *allowed):
        code, *rest = self.brokers.insist(route, request)
        assert code in (0, *allowed), (route, code)
        return rest

    def create_topic(self, name, configs):
        values = [(name, 1, -1, [], list(configs.items()))], 10000, 0

        def request(k):
            return ask(k, 19, 2, "[sih[i{i}][ss]]ib", values, "i[shs]")[1][0][1:]

        self.kafka("admin", request, TOPIC_EXISTS)

    def produce(self, topic, *records):
        return self.kafka(topic, lambda k: k.produce(topic, 0, keyed(records)))[0]

    def records(self):
        value = os.urandom(1000)
        self.produce("expiring", (None, value))
        self.produce("compacted", (str(self.round), value), (str(self.round - LIVE), None))
        offset = self.produce("trimmed", (None, value))
        values = [("trimmed", [(0, max(offset - LIVE, 0))])], 10000
        self.kafka("trimmed", lambda k: ask(k, 21, 1, "[s[iq]]i", values, "i[s[iqh]]")[1][0][1][0][2:])
        return value in self.kafka("trimmed", lambda k: k.fetch("trimmed", 0, offset))[1]

    def groups(self):
        group = f"group{self.round}"
        self.kafka("group", lambda k: heartbeat(k, group, "member", names=["expiring"]))
        self.kafka("group", lambda k: heartbeat(k, group, "member", -1), UNKNOWN_MEMBER)
        if self.round % 2:
            values = group, -1, "", -1, [("expiring", [(0, 0, "")])]
            self.kafka("group", lambda k: ask(k, 8, 2, "sisq[s[iqs]]", values, "[s[ih]]")[0][0][1][0][1:])

    def topics(self):
        new, old = self.generations("topic")

        def delete(k):
            k.request(20, 1, struct.pack(">i", 1) + Kafka.string(old) + struct.pack(">i", 10000))
            return struct.unpack(">h", k.response()[-2:])

        self.create_topic(new, {})
        self.kafka("admin", delete, UNKNOWN_TOPIC)
        # A node that has just restarted may not know the topic yet.
        return self.brokers.insist("topic", lambda k: k.produce(new, 0, keyed([(None, "first")])))[0] == 0

    def transaction(self):
        producer = Producer(self.brokers, "transaction")
        return (producer.init() or producer.send("expiring", 0, "value") or producer.end(self.round % 3 > 0)) == 0

    # ---- AMQP

    def amqp(self):
        return contextlib.closing(Amqp(self.node().ports["amqp"]))

    def messages(self):
        with self.amqp() as c:
            private = c.declare("", durable=False, exclusive=True, arguments=PADDING)[0]
            c.consume(private)
            batch = [(queue, os.urandom(2000), b"") for queue in ("work", "work", "expiring", private)]
            refused = publish_confirmed(c, "", batch)
            while (message := c.get("work")) and message[2] >= LIVE:
                c.ack(message[0])
            c.sync()
            return refused == 0

    def queues(self):
        new, old = self.generations("queue")
        with self.amqp() as c:
            exchange(c, new, "topic")
            c.declare(new)
            bind(c, new, new, "a.#")
            refused = publish_confirmed(c, new, [("a.b", os.urandom(2000), b"")])
            delete_queue(c, old)
            c.method(1, 40, 20, b"\0\0" + shortstr(old) + b"\0")
            c.expect(40, 21)
            return refused == 0
