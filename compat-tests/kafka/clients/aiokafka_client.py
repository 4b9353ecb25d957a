"""The aiokafka of `run`, which says what it does. Arguments: the nodes, and the client's name."""

import asyncio
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.admin import AIOKafkaAdminClient, NewTopic

COUNT = 100


async def main(nodes: str, name: str) -> None:
    """Go through the steps."""
    source, target = f"{name}-in", f"{name}-out"
    admin = AIOKafkaAdminClient(bootstrap_servers=nodes)
    await admin.start()
    await admin.create_topics([NewTopic(topic, 3, 3) for topic in (source, target)])
    async with AIOKafkaProducer(bootstrap_servers=nodes, enable_idempotence=True) as producer:
        for i in range(COUNT):
            await producer.send_and_wait(source, b"%d" % i)
    consumer = AIOKafkaConsumer(
        source, bootstrap_servers=nodes, group_id=name, auto_offset_reset="earliest", enable_auto_commit=False
    )
    async with consumer, AIOKafkaProducer(bootstrap_servers=nodes, transactional_id=name) as copier:
        records = [await consumer.getone() for _ in range(COUNT)]
        offsets = {p: await consumer.position(p) for p in consumer.assignment()}
        for word, end in (b"false-", copier.abort_transaction), (b"true-", copier.commit_transaction):
            await copier.begin_transaction()
            for record in records:
                await copier.send_and_wait(target, word + record.value)
            await copier.send_offsets_to_transaction(offsets, name)
            await end()
    assert {source, target} <= set(await admin.list_topics())
    assert (name, "consumer") in await admin.list_consumer_groups()
    assert sum(o.offset for o in (await admin.list_consumer_group_offsets(name)).values()) == COUNT
    await admin.close()


asyncio.run(main(*sys.argv[1:]))
