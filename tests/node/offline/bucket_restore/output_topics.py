"""Writes transactions across several topics, and reads what is committed in each."""

import asyncio

from tests.node.offline.bucket_restore.disaster import COMPACTED, TIERED, TransactionalWriter, committed
from tests.partitions.delays.stage import record

OUTPUTS = {"a": TIERED, "b": TIERED, "c": COMPACTED}


async def begin(cluster):
    ids = {
        name: await cluster.create(name, [at % len(cluster) + 1], settings=one) for at, (name, one) in enumerate(OUTPUTS.items())
    }
    await asyncio.sleep(4)
    return {name: one.hex for name, one in ids.items()}, await TransactionalWriter(cluster, "job").begin()


async def commit(writer, value, topics, wait_s=10):
    for topic in topics:
        await writer.send(topic, record(value))
    await writer.end()
    await asyncio.sleep(wait_s)


async def outputs(machine):
    return [await committed(machine, topic) for topic in OUTPUTS]
