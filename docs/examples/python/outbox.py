"""Sets a key and publishes a message, both or neither; then takes the message from its queue."""

from queue import Queue

import pika
import redis

with pika.Connection(pika.URLParameters("amqp://guest:guest@127.0.0.1:5672")) as connection:
    channel = connection.channel()
    channel.queue_declare("mail", durable=True)

    with redis.Redis.from_url("redis://127.0.0.1:6379").pipeline() as transaction:
        transaction.set("order:1", "paid")
        transaction.execute_command("GOMSG", "PUBLISH", "", "mail", "order 1 is paid")
        transaction.execute()

    mail = Queue[tuple[pika.spec.Basic.Deliver, bytes]]()
    channel.basic_consume("mail", lambda _channel, delivery, _properties, body: mail.put((delivery, body)))
    delivery, body = mail.get()
    print(body.decode())
    channel.basic_ack(delivery.delivery_tag)
