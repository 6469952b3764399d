"""Counts the work of three nodes with idle partitions, groups and connections."""

import asyncio

from quorumlog.wire.catalogue import PRODUCE
from quorumlog.wire.records.record import Record, build_batch
from tests.sim.clients.connection import FIND_COORDINATOR, OFFSET_COMMIT, Connection
from tests.sim.machine import WALL_START_MS

from .world import CountingWorld, Counts

REST_S, IDLE_S = 65.0, 60.0
BATCH = build_batch([Record(timestamp=WALL_START_MS, value=b"value")])


def count_idling(size: int) -> Counts:
    """Count the work of three nodes for IDLE_S, with `size` idle partitions, groups and connections each."""
    counts: list[Counts] = []

    async def scenario(world: CountingWorld) -> None:
        await world.create_topic("t", size)
        for number in range(size):
            await _produce(world, number)
            await _commit(world, number)
            await Connection.open(world.wire, f"client {number}", 1 + number % 3, lambda _connection: None)
        await asyncio.sleep(REST_S)
        counts.append(await world.count(IDLE_S, calls=True))

    CountingWorld(3, scenario).run()
    return counts[0]


async def _produce(world: CountingWorld, partition: int) -> None:
    image = world.image()
    assert image is not None
    connection = await world.client.reach(image.topics["t"].partitions[partition].leader)
    data = [{"name": "t", "partition_data": [{"index": partition, "records": BATCH}]}]
    answer = await connection.ask(PRODUCE, {"acks": -1, "timeout_ms": 1_000, "topic_data": data})
    assert not answer.responses[0].partition_responses[0].error_code, answer


async def _commit(world: CountingWorld, number: int) -> None:
    """Commit an offset for the group with this number, retrying until its coordinator is ready."""
    group, offsets = f"group {number}", [{"name": "t", "partitions": [{"partition_index": number, "committed_offset": 1}]}]
    async with asyncio.timeout(10.0):
        while True:
            connection = await world.client.reach_any()
            (coordinator,) = (await connection.ask(FIND_COORDINATOR, {"coordinator_keys": [group]})).coordinators
            if not coordinator.error_code:
                connection = await world.client.reach(coordinator.node_id)
                answer = await connection.ask(OFFSET_COMMIT, {"group_id": group, "topics": offsets})
                if not answer.topics[0].partitions[0].error_code:
                    return
