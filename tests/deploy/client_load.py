"""A throttled load of redis-py, librdkafka and pika, and the check that no acknowledged write is lost."""

import contextlib
import dataclasses
import itertools
import logging
import ssl
import threading
import time

import confluent_kafka
import pika
import redis
from container_network import background
from node import eventually

WRITE_INTERVAL = 0.05
SHARDS = ["load-%d" % i for i in range(12)]  # names of sets and of queues
CLIENT_ERRORS = (OSError, redis.RedisError, redis.exceptions.RedisClusterException, pika.exceptions.AMQPError)
CLIENT_ERRORS += (pika.adapters.utils.connection_workflow.AMQPConnectorException,)
_numbers = itertools.count()
logging.disable()  # the clients log every expected disconnection


@dataclasses.dataclass
class Endpoints:
    host: str
    password: str
    redis: int = 6379
    kafka: int = 9092
    amqp: int = 5672
    sharded: bool = False
    ca: str | None = None


class Writer:
    def __init__(self, endpoints):
        self.at, self.acknowledged, self.last_error = endpoints, set(), None
        self.unanswered = set()  # of a client that writes asynchronously

    def write_until(self, stopped):
        while not stopped.wait(0.3):
            try:
                with self.connect() as client:
                    while not stopped.wait(WRITE_INTERVAL):
                        self.write(client, next(_numbers), SHARDS[len(self.acknowledged) % len(SHARDS)])
            except CLIENT_ERRORS as error:
                self.last_error = error


class RedisWriter(Writer):
    def connect(self):
        options = {"ssl": True, "ssl_ca_certs": self.at.ca} if self.at.ca else {}
        options.update(username="app", password=self.at.password, socket_timeout=5, socket_connect_timeout=1)
        return (redis.RedisCluster if self.at.sharded else redis.Redis)(self.at.host, self.at.redis, **options)

    def write(self, client, number, shard):
        client.sadd(shard, number)
        self.acknowledged.add(number)

    def read_all(self):
        with self.connect() as client:
            return [int(member) for shard in SHARDS for member in client.smembers(shard)]


class KafkaWriter(Writer):
    def settings(self):
        return {
            "bootstrap.servers": "%s:%d" % (self.at.host, self.at.kafka),
            "security.protocol": "sasl_ssl" if self.at.ca else "sasl_plaintext",
            "sasl.mechanism": "SCRAM-SHA-256",
            "sasl.username": "app",
            "sasl.password": self.at.password,
            "reconnect.backoff.max.ms": 1000,
            "socket.connection.setup.timeout.ms": 3000,
            "log_level": 0,
            **({"ssl.ca.location": self.at.ca} if self.at.ca else {}),
        }

    @contextlib.contextmanager
    def connect(self):
        # After a message has timed out, librdkafka sends the rest of its batch under a new epoch, which no broker
        # can deduplicate.
        timeouts = {"request.timeout.ms": 5000, "socket.timeout.ms": 5000, "message.timeout.ms": 0}
        producer = confluent_kafka.Producer({**self.settings(), **timeouts, "enable.idempotence": True})
        yield producer
        producer.flush(60)

    def write(self, client, number, shard):
        self.unanswered.add(number)
        client.produce("load", str(number), str(number), on_delivery=self.delivered)
        client.poll(0)

    def delivered(self, error, message):
        self.unanswered.discard(int(message.value()))
        if error:
            self.last_error = error
        else:
            self.acknowledged.add(int(message.value()))

    def read_all(self):
        settings = {**self.settings(), "group.id": "check", "enable.partition.eof": True}
        with contextlib.closing(confluent_kafka.Consumer(settings)) as consumer:
            unread = set(consumer.list_topics("load", 30).topics["load"].partitions)
            consumer.assign([confluent_kafka.TopicPartition("load", p, 0) for p in unread])
            numbers, deadline = [], time.monotonic() + 120
            while unread:
                assert time.monotonic() < deadline, "unread partitions: %s" % unread
                message = consumer.poll(1)
                if message is not None and not message.error():
                    numbers.append(int(message.value()))
                elif message is not None and message.error().code() == confluent_kafka.KafkaError._PARTITION_EOF:
                    unread.discard(message.partition())
        assert len(numbers) == len(set(numbers)), "the idempotent producer has duplicates"
        return numbers


class AmqpWriter(Writer):
    @contextlib.contextmanager
    def connect(self):
        tls = self.at.ca and pika.SSLOptions(ssl.create_default_context(cafile=self.at.ca), self.at.host)
        login = pika.PlainCredentials("app", self.at.password)
        parameters = pika.ConnectionParameters(self.at.host, self.at.amqp, "/", login, heartbeat=3, ssl_options=tls)
        with pika.BlockingConnection(parameters) as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            for queue in [] if self.acknowledged else SHARDS:
                channel.queue_declare(queue, durable=True)
            yield channel

    def write(self, client, number, shard):
        client.basic_publish("", shard, str(number), pika.BasicProperties(delivery_mode=2), mandatory=True)
        self.acknowledged.add(number)

    def read_all(self):
        numbers = []
        with self.connect() as channel:
            for queue in SHARDS:
                count = channel.queue_declare(queue, passive=True).method.message_count
                deliveries = channel.consume(queue, auto_ack=True, inactivity_timeout=30)
                numbers += [int(body) for _, _, body in itertools.islice(deliveries, count)]
                channel.cancel()
        return numbers


class Load:
    """Writes while its block runs, and then reads everything back."""

    def __init__(self, endpoints):
        self.writers = [kind(endpoints) for kind in (RedisWriter, KafkaWriter, AmqpWriter)]
        self.stopped = threading.Event()

    def __enter__(self):
        self.threads = [background(writer.write_until, self.stopped) for writer in self.writers]
        self.wait_for_progress()
        return self

    def wait_for_progress(self):
        targets = {writer: len(writer.acknowledged) + len(SHARDS) for writer in self.writers}
        backlogs = {writer: writer.unanswered.copy() for writer in self.writers}

        def has_progressed():
            stuck = [(w, w.last_error) for w, target in targets.items() if len(w.acknowledged) < target]
            stuck += [(w, "earlier writes are unanswered") for w in self.writers if backlogs[w] & w.unanswered]
            assert not stuck, stuck
            return True

        eventually(has_progressed, 90, 0.2, retry=(AssertionError, OSError))

    def __exit__(self, kind, value, trace):
        try:
            if kind is not None:
                return
            self.wait_for_progress()
        finally:
            self.stopped.set()
        for thread, writer in zip(self.threads, self.writers):
            thread.join(90)
            lost = writer.acknowledged - set(writer.read_all())
            print("%s: %d acknowledged, %d lost" % (type(writer).__name__, len(writer.acknowledged), len(lost)))
            assert not lost, sorted(lost)[:20]


def check_clients(endpoints):
    with Load(endpoints):
        pass
