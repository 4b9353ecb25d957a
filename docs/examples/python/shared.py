"""Appends to one stream with three clients, and reads it as a Redis stream. First:

    gomsgctl topic create orders --redis-stream
"""

from queue import Queue

import pika
import redis
from confluent_kafka import Producer

client = redis.Redis.from_url("redis://127.0.0.1:6379", decode_responses=True)
client.xadd("orders", {"value": "by XADD"})

producer = Producer({"bootstrap.servers": "127.0.0.1:9092"})
producer.produce("orders", "by Produce")
producer.flush()

with pika.Connection(pika.URLParameters("amqp://guest:guest@127.0.0.1:5672")) as connection:
    channel = connection.channel()
    channel.queue_declare("orders", durable=True, arguments={"x-queue-type": "stream"})
    confirms = Queue[pika.frame.Method]()
    channel.confirm_delivery(confirms.put)
    channel.basic_publish("", "orders", "by basic.publish")
    assert isinstance(confirms.get().method, pika.spec.Basic.Ack)

for _, fields in client.xrange("orders"):
    print(fields["value"])
