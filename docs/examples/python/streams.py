"""Appends an event to a topic, and reads the next one as a member of a group."""

from confluent_kafka import Consumer, Producer

server = {"bootstrap.servers": "127.0.0.1:9092"}
producer = Producer(server)
producer.produce("events", key="greeting", value="event from Python")
producer.flush()
consumer = Consumer({**server, "group.id": "readers", "auto.offset.reset": "earliest"})
consumer.subscribe(["events"])
print(consumer.poll().value().decode())
consumer.close()  # commits: the group goes on after this event
