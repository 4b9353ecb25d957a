"""valkey-glide's cluster client for Python (see run). No node is in the client's availability zone."""

import asyncio

import driver
import glide


async def main() -> None:
    config = glide.GlideClusterClientConfiguration(
        [glide.NodeAddress(*address) for address in driver.addresses],
        read_from=glide.ReadFrom[driver.policy],
        client_az="zone" if driver.policy.startswith("AZ") else None,
        request_timeout=2000,  # the default of 250 ms is too short for a busy test machine
    )
    r = await glide.GlideClusterClient.create(config)

    async def scan() -> list[bytes]:
        cursor, found = glide.ClusterScanCursor(), []
        while not cursor.is_finished():
            cursor, keys = await r.scan(cursor)
            found += keys
        return found

    async def listen() -> None:
        while True:
            driver.received((await r.get_pubsub_message()).message)

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(listen())
        await driver.serve(
            set=r.set,
            get=r.get,
            scan=scan,
            keys=lambda: r.custom_command(["KEYS", "*"]),
            flush=r.flushall,
            load=lambda script: r.custom_command(["SCRIPT", "LOAD", script]),
            evalsha=lambda sha, key: r.custom_command(["EVALSHA", sha, "1", key]),
            subscribe=lambda channel: r.subscribe({channel}, 5000),
            publish=lambda channel, text: r.publish(text, channel),
        )


asyncio.run(main())
