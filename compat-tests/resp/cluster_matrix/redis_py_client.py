"""redis-py's cluster client (see run)."""

import asyncio

import driver
from redis.cluster import ClusterNode, LoadBalancingStrategy, RedisCluster

strategy = None if driver.policy == "default" else LoadBalancingStrategy[driver.policy]
r = RedisCluster(startup_nodes=[ClusterNode(*a) for a in driver.addresses], load_balancing_strategy=strategy)


def subscribe(channel: str) -> None:
    pubsub = r.pubsub()
    pubsub.subscribe(**{channel: lambda message: driver.received(message["data"])})
    pubsub.run_in_thread(sleep_time=1, daemon=True)


asyncio.run(
    driver.serve(
        set=r.set,
        get=r.get,
        scan=lambda: list(r.scan_iter()),
        keys=lambda: r.keys(target_nodes=r.PRIMARIES),
        flush=r.flushall,
        load=r.script_load,
        evalsha=lambda sha, key: r.evalsha(sha, 1, key),
        subscribe=subscribe,
        publish=r.publish,
    )
)
