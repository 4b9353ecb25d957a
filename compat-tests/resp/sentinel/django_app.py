"""Django's cache through Sentinel. django-redis writes to the primary and reads from replicas."""

import time
from collections.abc import Iterator

import steady
from django.conf import settings
from django.core.cache import cache

settings.configure(
    DJANGO_REDIS_CONNECTION_FACTORY="django_redis.pool.SentinelConnectionFactory",
    CACHES={
        "default": {
            "BACKEND": "django_redis.cache.RedisCache",
            "LOCATION": f"redis://{steady.name}/{steady.lanes[0]}",
            "TIMEOUT": None,
            "OPTIONS": {
                "CLIENT_CLASS": "django_redis.client.SentinelClient",
                "SENTINELS": steady.addresses,
                "SOCKET_TIMEOUT": 1,
                "SOCKET_CONNECT_TIMEOUT": 1,
            },
        }
    },
)


def write(n: int) -> None:
    time.sleep(0.05)
    cache.set(f"a:{n}", {"n": n})


def read(count: int) -> Iterator[int]:
    time.sleep(1)  # a replica may not have applied the last write yet
    return (n for n in range(count) if cache.get(f"a:{n}") == {"n": n})


steady.run(write, read)
