"""Tests of share groups on several nodes: waking members for new records, and keeping locks across failovers."""

import asyncio
from itertools import cycle

import pytest

from quorumlog.node.features.shares.summons import EARLY_RESPONSES_MAX
from tests.node.cluster import on_nodes

from .replicated_queue import queues_of
from .stage import ACCEPT


async def open_worker_sessions(queues):
    """Open one librdkafka worker's share session with each partition's leader, and return the sessions."""
    members = [await queue.member(joins=False) for queue in queues]
    for index, member in enumerate(members):
        member.partitions, member.client.software = [index], ("librdkafka", "2")
        await member.fetch()
    return members


async def work(members, results):
    for member in cycle(members):
        results.append(ranges := await member.fetch(max_wait_ms=500))
        for first, last, _ in ranges:
            await member.acknowledge((first, last, ACCEPT))


@on_nodes(3)
async def test_a_worker_that_requests_in_turn_waits_only_while_no_node_has_a_job(cluster):
    queues, results = await queues_of(cluster, [1], [2], [3]), []
    worker = asyncio.create_task(work(await open_worker_sessions(queues), results))
    for partition, count in [(0, 1), (0, 1), (2, 1), (1, 1), (1, 50)]:
        results.clear()
        await asyncio.sleep(2.1)
        assert len(results) <= 5
        await queues[0].produce(count, partition)
        await asyncio.sleep(0.03 * count)
        assert sum(map(len, results)) == count
    worker.cancel()


@on_nodes(2)
async def test_early_responses_are_limited_if_the_worker_never_fetches_the_job(cluster):
    queues, results = await queues_of(cluster, [1], [2]), []
    worker = asyncio.create_task(work((await open_worker_sessions(queues))[:1], results))
    await queues[0].produce(1, 1)
    await asyncio.sleep(10)
    assert EARLY_RESPONSES_MAX <= len(results) <= EARLY_RESPONSES_MAX + 21
    worker.cancel()


@on_nodes(2)
async def test_the_former_leader_forwards_the_acknowledgment_of_a_running_job(cluster):
    old, new = await queues_of(cluster, [1, 2])
    await old.produce(1)
    busy, idle = await old.member("busy", joins=False), await new.member("idle", joins=False)
    assert await busy.fetch() == [(0, 0, 1)]
    await cluster.elect("jobs", [2, 1])
    assert await idle.fetch() == []
    assert await busy.acknowledge((0, 0, ACCEPT)) == 0
    await asyncio.sleep(31)
    assert await idle.fetch() == []


@on_nodes(2)
async def test_a_stopping_node_waits_for_a_short_job_and_hands_over_a_long_one(cluster):
    staying, stopping = await queues_of(cluster, [2, 1])
    await staying.produce(3)
    short, long = [await stopping.member(name, joins=False) for name in ("short", "long")]
    assert [await short.fetch(), await long.fetch()] == [[(0, 0, 1)], [(1, 1, 1)]]
    stop = asyncio.create_task(cluster[2].stop())
    await asyncio.sleep(3)
    assert await short.acknowledge((0, 0, ACCEPT)) == 0
    assert await short.fetch() == []
    await stop
    other = await staying.member("other", joins=False)
    assert await other.fetch(max_wait_ms=1_000) == [(2, 2, 1)]
    assert await other.fetch([(2, 2, ACCEPT)]) == []


@on_nodes(2)
async def test_a_lock_that_has_moved_ends_with_the_connection_to_the_former_leader(cluster):
    old, new = await queues_of(cluster, [1, 2])
    await old.produce(1)
    await (crashing := await old.member("crashing", joins=False)).fetch()
    await cluster.elect("jobs", [2, 1])
    crashing.disconnect()
    assert await (await new.member("idle", joins=False)).fetch() == [(0, 0, 2)]


@pytest.mark.extended
@on_nodes(2)
async def test_a_worker_that_requests_from_all_nodes_has_the_time_for_a_job_of_each(cluster):
    first, _ = await queues_of(cluster, [1], [2])
    await first.produce(1)
    await (await first.member("java", joins=False)).fetch()
    idle = await first.member("idle", joins=False)
    assert [await idle.fetch(max_wait_ms=59_000), await idle.fetch(max_wait_ms=2_000)] == [[], [(0, 0, 2)]]
