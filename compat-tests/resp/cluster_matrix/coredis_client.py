"""coredis' cluster client (see run)."""

import asyncio

import coredis
import driver
from coredis.connection import TCPLocation

options = {} if driver.policy == "default" else {driver.policy: True}
r = coredis.RedisCluster(startup_nodes=[TCPLocation(*address) for address in driver.addresses], **options)
listeners = []


async def scan() -> list[bytes]:
    return [key async for key in r.scan_iter()]


async def listen(channel: str) -> None:
    async with r.pubsub(channels=[channel], ignore_subscribe_messages=True) as pubsub:
        async for message in pubsub:
            driver.received(message["data"])


async def main() -> None:
    async with r:
        await driver.serve(
            set=r.set,
            get=r.get,
            scan=scan,
            keys=r.keys,
            flush=r.flushall,
            load=r.script_load,
            evalsha=lambda sha, key: r.evalsha(sha, [key]),
            subscribe=lambda channel: listeners.append(asyncio.create_task(listen(channel))),
            publish=r.publish,
        )


asyncio.run(main())
