"""Puts a job into a durable queue, takes it out and acknowledges it."""

import pika

with pika.BlockingConnection(pika.URLParameters("amqp://guest:guest@127.0.0.1:5672")) as connection:
    channel = connection.channel()
    channel.queue_declare("work", durable=True)
    channel.confirm_delivery()  # basic_publish now waits until the job is safe
    channel.basic_publish("", "work", "job from Python", pika.BasicProperties(delivery_mode=2))
    delivery, _, body = next(channel.consume("work"))
    print(body.decode())
    channel.basic_ack(delivery.delivery_tag)
