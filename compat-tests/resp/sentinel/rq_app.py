"""rq through Sentinel. A worker with one queue fetches with BLMOVE; Retry requeues interrupted jobs."""

import sys
import time
from typing import Any

import steady
from redis.sentinel import Sentinel
from rq import Queue, Retry, SimpleWorker

TIMEOUTS: dict[str, Any] = {"socket_timeout": 1, "socket_connect_timeout": 1}
# By default, redis-py 6 retries an unreachable Sentinel for several seconds before it asks the next.
sentinel = Sentinel(steady.addresses, sentinel_kwargs={"retry": None, **TIMEOUTS}, **TIMEOUTS)
database = int(steady.lanes[0])


def write(n: int) -> None:
    time.sleep(0.1)
    queue.enqueue("steady.say", "ran", n, job_timeout=10, retry=Retry(max=5))


if sys.argv[-1] == "worker":
    # BLMOVE blocks for worker_ttl - 15 seconds, and rq needs a socket timeout 10 seconds above that.
    client = sentinel.master_for(steady.name, db=database, socket_timeout=12)
    SimpleWorker(["jobs"], connection=client, worker_ttl=17, maintenance_interval=10).work(logging_level="WARNING")
else:
    queue = Queue("jobs", connection=sentinel.master_for(steady.name, db=database))
    steady.run(write, lambda count: ())
