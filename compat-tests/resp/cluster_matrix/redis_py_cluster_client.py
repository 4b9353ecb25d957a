"""redis-py-cluster, the predecessor of redis-py's cluster client (see run)."""

import asyncio

import driver
from rediscluster import RedisCluster

options = {} if driver.policy == "default" else {driver.policy: True}
r = RedisCluster(startup_nodes=[{"host": host, "port": port} for host, port in driver.addresses], **options)


def subscribe(channel: str) -> None:
    pubsub = r.pubsub()
    pubsub.subscribe(**{channel: lambda message: driver.received(message["data"])})
    pubsub.run_in_thread(sleep_time=1, daemon=True)


asyncio.run(
    driver.serve(
        set=r.set,
        get=r.get,
        scan=lambda: list(r.scan_iter()),
        keys=r.keys,
        flush=r.flushall,
        load=r.script_load,
        evalsha=lambda sha, key: r.evalsha(sha, 1, key),
        subscribe=subscribe,
        publish=r.publish,
    )
)
