"""Sets two keys by a Kafka transaction, and reads them. First:

    gomsgctl topic create prices
    gomsgctl sink create prices
"""

import time

import redis
from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": "127.0.0.1:9092", "transactional.id": "pricing"})
producer.init_transactions()
producer.begin_transaction()
producer.produce("prices", key="{price}:tea", value="3")
producer.produce("prices", key="{price}:cake", value="4")
producer.commit_transaction()

client = redis.Redis.from_url("redis://127.0.0.1:6379", decode_responses=True)
while client.exists("{price}:tea", "{price}:cake") < 2:  # the keys follow the commit
    time.sleep(0.01)
print(*client.mget("{price}:tea", "{price}:cake"))
