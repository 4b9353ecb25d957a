"""Sets a key that expires in a minute, and reads it."""

import redis

with redis.Redis.from_url("redis://127.0.0.1:6379", decode_responses=True) as client:
    client.set("greeting", "hello from Python", ex=60)
    print(client.get("greeting"))
