"""Tests that fetches of many partitions wait only within their share of a node's memory."""

import asyncio

from quorumlog.node.kafka.memory.waiting_fetches import PARTITION_BYTES
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.records.record import Record
from tests.cluster.raw import fetch_body
from tests.node.cluster import on_nodes
from tests.node.kafka.consumers import Consumer

COUNT = 20
SETTINGS = {"waiting_fetch_bytes_total_max": str(2 * COUNT * PARTITION_BYTES), "fetch_session_bytes_total_max": "0"}


def begin_fetch(node, topic, count=COUNT):
    body = fetch_body(topic, 0, max_wait_ms=5_000)
    (wanted,) = body["topics"][0]["partitions"]
    body["topics"][0]["partitions"] = [wanted | {"partition": index} for index in range(count)]
    consumer = Consumer(node.node)
    consumer.send(ApiKey.FETCH, body)
    return consumer


@on_nodes(1, **SETTINGS)
async def test_fetches_beyond_the_share_are_throttled_instead_of_waiting_and_still_get_records(cluster):
    node = cluster[1]
    waiting = node.node.clients.waiting_fetches
    for topic in ("idle", "busy"):
        await cluster.create(topic, *[[1]] * COUNT)
    await node.produce("busy", [Record(0, node.clock.wall_ms(), None, b"value")])
    first, second, third = (begin_fetch(node, "idle") for _ in range(3))
    small = begin_fetch(node, "idle", count=1)
    responses = [await consumer.receive() for consumer in (second, third)]
    assert [(len(response.responses), response.throttle_time_ms) for response in responses] == [(1, 500), (0, 500)]
    assert second.connection.client.throttled_until
    assert waiting.bytes == COUNT * PARTITION_BYTES

    served = await begin_fetch(node, "busy").receive()
    assert served.responses[0].partitions[0].records
    assert not served.throttle_time_ms
    assert not first.transport.written
    assert not small.transport.written
    for consumer in (first, small):
        consumer.transport.abort()
    await asyncio.sleep(0.01)
    assert waiting.bytes == 0
