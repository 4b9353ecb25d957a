"""Sets a key, and reads that change from a topic. First:

    gomsgctl cdc create --match 'user:*' --topic users
"""

import json

import redis
from confluent_kafka import Consumer

redis.Redis.from_url("redis://127.0.0.1:6379").set("user:1", "Ada")

consumer = Consumer({"bootstrap.servers": "127.0.0.1:9092", "group.id": "search", "auto.offset.reset": "earliest"})
consumer.subscribe(["users"])
after = json.loads(consumer.poll().value())["after"]
print(after["key"], "is now", after["value"])
consumer.close()  # commits: the group goes on after this change
