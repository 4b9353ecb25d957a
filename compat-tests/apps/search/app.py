"""app.py standalone|cluster|sentinel PORT...: runs a round for each line of input, and prints its result.

In a round, each library verifies its earlier items, adds more, and verifies again. The clients live through all
rounds. A request may fail during a failover and is then repeated, but a wrong result always fails the round.
"""

import sys
import time
import traceback

import redis
from libraries import CLUSTER_LIBRARIES, LIBRARIES
from redis import exceptions
from redis.cluster import ClusterNode

HOST = "127.0.0.1"
MODE, PORTS = sys.argv[1], [int(port) for port in sys.argv[2:]]
ITEMS_PER_ROUND = 6
HANG_S = 60
TRANSIENT = (
    exceptions.ConnectionError,
    exceptions.TimeoutError,
    exceptions.ClusterDownError,
    exceptions.TryAgainError,
)


def connect(**options):
    if MODE == "cluster":
        return redis.RedisCluster(startup_nodes=[ClusterNode(HOST, port) for port in PORTS], **options)
    if MODE == "sentinel":
        sentinel = redis.Sentinel([(HOST, port) for port in PORTS])
        (name,) = sentinel.sentinels[0].sentinel_masters()
        return sentinel.master_for(name, **options)
    return redis.Redis(HOST, PORTS[0], **options)


def is_transient(error):
    """The libraries wrap the errors of redis-py."""
    return error is not None and (isinstance(error, TRANSIENT) or is_transient(error.__cause__ or error.__context__))


def retry(action, argument):
    deadline = time.monotonic() + HANG_S
    while True:
        try:
            return action(argument)
        except Exception as error:
            if not is_transient(error) or time.monotonic() > deadline:
                raise
        time.sleep(0.1)


def run_round(library, count):
    if count != 0:
        retry(library.verify, count)
    for number in range(count, count + ITEMS_PER_ROUND):
        retry(library.add, number)
    retry(library.verify, count + ITEMS_PER_ROUND)


def main():
    libraries = {}
    for number, _ in enumerate(sys.stdin):
        failed = []
        for kind in CLUSTER_LIBRARIES if MODE == "cluster" else LIBRARIES:
            try:
                if number == 0:
                    libraries[kind] = kind(connect)
                run_round(libraries[kind], number * ITEMS_PER_ROUND)
            except Exception:
                traceback.print_exc()
                failed.append(kind.__name__)
        print("failed: " + ", ".join(failed) if failed else "passed", flush=True)


if __name__ == "__main__":
    main()
