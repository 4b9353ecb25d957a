"""Learns from a durable queue that a key has expired. First:

    gomsgctl cdc create --match 'session:*' --exchange sessions
"""

from queue import Queue

import pika
import redis

with pika.Connection(pika.URLParameters("amqp://guest:guest@127.0.0.1:5672")) as connection:
    channel = connection.channel()
    channel.queue_declare("logouts", durable=True)  # it keeps events while nobody listens
    channel.queue_bind("logouts", "sessions", "expired.session.*")

    redis.Redis.from_url("redis://127.0.0.1:6379").set("session:42", "Ada", px=100)

    events = Queue[pika.spec.Basic.Deliver]()
    channel.basic_consume("logouts", lambda _channel, delivery, _properties, _body: events.put(delivery))
    delivery = events.get()
    print(delivery.routing_key)
    channel.basic_ack(delivery.delivery_tag)
