"""Django's Redis cache in database 0: floods it, or clears it if the last argument is `clear` (see run)."""

import os
import sys
import time

import steady
from django.conf import settings
from django.core.cache import cache

HOST, PORT = steady.addresses[0]
BACKEND = "django.core.cache.backends.redis.RedisCache"
settings.configure(CACHES={"default": {"BACKEND": BACKEND, "LOCATION": f"redis://cache:secret@{HOST}:{PORT}/0"}})


def write(n: int) -> None:
    """Writes 256 KiB, half of it with an expiry."""
    time.sleep(0.005)
    pages = {f"page:{n}:{i}": os.urandom(8192) for i in range(32)}
    cache.set_many(pages, timeout=3600 if n % 2 else None)
    found = cache.get_many(pages)  # a miss is allowed, another value is not
    if any(pages[key] != value for key, value in found.items()):
        sys.exit("the cache returned a wrong value")


if sys.argv[-1] == "clear":
    cache.clear()
else:
    steady.run(write, lambda count: ())
