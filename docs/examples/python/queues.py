"""Puts a job into a durable queue, takes it out and acknowledges it."""

from queue import Queue

import pika

with pika.Connection(pika.URLParameters("amqp://guest:guest@127.0.0.1:5672")) as connection:
    channel = connection.channel()
    channel.queue_declare("work", durable=True)
    confirms = Queue[pika.frame.Method]()
    channel.confirm_delivery(confirms.put)
    channel.basic_publish("", "work", "job from Python", pika.BasicProperties(delivery_mode=2))
    assert isinstance(confirms.get().method, pika.spec.Basic.Ack)  # the job is safe
    delivery, _, body = channel.basic_get("work")
    print(body.decode())
    channel.basic_ack(delivery.delivery_tag)
