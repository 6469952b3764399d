"""Tests that retention and deletions free a part of a partition that is smaller than `segment.bytes`, but large for its disk."""

import asyncio

from quorumlog.host.ports import Volume
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.records.record import Record
from tests.node.cluster import CLIENT, TOPIC, on_nodes

MIB = 1 << 20


async def write(node, count):
    for _ in range(count):
        assert await node.produce("t", [Record(timestamp=node.clock.wall_ms(), key=None, value=bytes(600_000))]) == ErrorCode.none


async def restart_on_small_disk(node):
    await node.stop()
    node._volume = Volume(100 * MIB, 90 * MIB)
    await node.start()
    await asyncio.sleep(1)


@on_nodes(1)
async def test_a_segment_takes_at_most_a_hundredth_of_the_disk(cluster):
    node = cluster[1]
    await restart_on_small_disk(node)
    await cluster.create("t", [1])
    await write(node, 4)
    topics = [{"name": "t", "partitions": [{"partition_index": 0, "offset": 2}]}]
    await node.ask_as(CLIENT, ApiKey.DELETE_RECORDS, 2, {"topics": topics, "timeout_ms": 1_000})
    await asyncio.sleep(2)
    assert [segment.base_offset for segment in node.partition("t").log.segments] == [2, 3]

    await cluster.configure(TOPIC, "t", {"retention.bytes": "1"})
    await write(node, 2)
    await asyncio.sleep(2)
    assert [segment.base_offset for segment in node.partition("t").log.segments] == [5]


@on_nodes(1)
async def test_a_larger_segment_of_an_earlier_start_stays_and_gets_no_more_records(cluster):
    node = cluster[1]
    await cluster.create("t", [1])
    await write(node, 3)
    await restart_on_small_disk(node)
    await write(node, 1)
    assert [segment.base_offset for segment in node.partition("t").log.segments] == [0, 3]
    assert len(node.values("t")) == 4
