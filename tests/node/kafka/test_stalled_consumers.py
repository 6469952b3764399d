"""Tests that consumers that never read their responses delay no consumer that does."""

import asyncio

import pytest

from quorumlog.wire.codes import ApiKey
from quorumlog.wire.records.record import Record
from tests.cluster.raw import fetch_body
from tests.fakes.virtual_time import run
from tests.node.cluster import cluster_of, on_nodes
from tests.node.features.shares.stage import on_a_queue
from tests.node.kafka.consumers import Consumer

LIMIT = 1 << 20
BATCH_BYTES = 40_000
STALLED = 100
QUICK_S = 0.1


async def fill(cluster):
    node = cluster[1]
    await cluster.create("events", [1])
    for _ in range(3):
        await node.produce("events", [Record(0, node.clock.wall_ms(), None, bytes(BATCH_BYTES))])
    return node.node


def stall(node, count, *, requests=1, max_wait_ms=500):
    consumers = [Consumer(node) for _ in range(count)]
    for consumer in consumers:
        consumer.send(ApiKey.FETCH, fetch_body("events", 0, max_wait_ms=max_wait_ms, partition_max_bytes=1), requests)
    return consumers


async def time_to_records(consumer, **how):
    """Fetch again and again, as a client does, and return the time until records arrive."""
    now = asyncio.get_running_loop().time
    began = now()
    while not await consumer.fetch("events", **how):
        assert now() < began + 60
    return now() - began


@pytest.mark.parametrize("how", [{}, {"requests": 3}, {"max_wait_ms": 0}, {"requests": 3, "max_wait_ms": 0}])
def test_a_new_consumer_amid_stalled_ones_gets_each_response_at_once(how):
    async def main():
        async with cluster_of(1, response_bytes_total_max=str(LIMIT)) as cluster:
            node = await fill(cluster)
            consumer = Consumer(node)
            stall(node, STALLED, **how)
            first = asyncio.create_task(time_to_records(consumer, max_wait_ms=500))
            await asyncio.sleep(0)
            stall(node, STALLED, **how)
            assert await first < QUICK_S
            for _ in range(8):
                await asyncio.sleep(1)
                assert await time_to_records(consumer, max_wait_ms=500) < QUICK_S
                assert node.clients.responses.bytes <= LIMIT

    run(main())


@on_nodes(1, response_bytes_total_max=str(LIMIT))
async def test_consumers_that_have_read_before_and_stop_together_delay_nobody_and_keep_their_connections(cluster):
    node = await fill(cluster)
    consumers = [Consumer(node) for _ in range(STALLED)]
    await asyncio.gather(*(time_to_records(consumer, max_wait_ms=500) for consumer in consumers))
    for consumer in consumers:
        consumer.send(ApiKey.FETCH, fetch_body("events", 0, max_wait_ms=500))
    assert await time_to_records(Consumer(node), max_wait_ms=500) < QUICK_S
    await asyncio.sleep(20)
    assert not any(consumer.transport.closed for consumer in consumers)


@on_nodes(1, response_bytes_total_max=str(LIMIT))
async def test_a_fetch_that_does_not_wait_gets_its_records_in_the_first_response(cluster):
    node = await fill(cluster)
    stall(node, STALLED, requests=3)
    await asyncio.sleep(1)
    async with asyncio.timeout(QUICK_S):
        assert await Consumer(node).fetch("events", max_wait_ms=0)


@on_nodes(1, response_bytes_total_max=str(LIMIT))
async def test_a_consumer_that_always_sends_fetches_ahead_is_served_after_stalled_ones_are_closed(cluster):
    node = await fill(cluster)
    stall(node, STALLED)
    (ahead,) = stall(node, 1, requests=2)
    await asyncio.sleep(4)
    assert [len(frame) > BATCH_BYTES for frame in ahead.transport.answers] == [False, True]


@on_nodes(1, response_bytes_total_max=str(LIMIT))
async def test_the_stalled_consumers_of_a_tenant_do_not_delay_its_other_consumers(cluster):
    node = await fill(cluster)
    *stalled, consumer = (Consumer(node) for _ in range(STALLED))
    consumer.connection.client.tenant = "shop"
    for other in stalled:
        other.connection.client.tenant = "shop"
        other.send(ApiKey.FETCH, fetch_body("events", 0, max_wait_ms=500), 2)
    assert await time_to_records(consumer, max_wait_ms=500) < QUICK_S


@on_a_queue(response_bytes_total_max=str(LIMIT))
async def test_a_member_of_a_share_group_is_not_delayed_either(queue):
    member = await queue.member()
    assert await member.fetch() == []
    await queue.produce([Record(0, queue.node.host.clock.wall_ms(), None, bytes(BATCH_BYTES))])
    for _ in range(STALLED):
        Consumer(queue.node).send(ApiKey.FETCH, fetch_body("jobs", 0, max_wait_ms=500), 3)
    consumer = Consumer(queue.node)
    body = {"group_id": "workers", "member_id": member.name, "max_wait_ms": 500, "max_bytes": LIMIT, "max_records": 1}
    async with asyncio.timeout(QUICK_S):
        for epoch in (1, 2):
            consumer.send(ApiKey.SHARE_FETCH, body | {"share_session_epoch": epoch})
            response = await consumer.receive()
    assert len(response.responses[0].partitions[0].records) > BATCH_BYTES


@on_nodes(1, response_bytes_total_max=str(LIMIT))
async def test_a_fetch_that_follows_closely_does_not_show_that_its_client_reads(cluster):
    node = await fill(cluster)
    stalled = stall(node, STALLED)
    await asyncio.sleep(0.002)
    for consumer in stalled:
        consumer.send(ApiKey.FETCH, fetch_body("events", 0, max_wait_ms=500))
    await asyncio.sleep(1)
    assert await time_to_records(Consumer(node), max_wait_ms=500) < QUICK_S
