"""Tests that a node accepts only batches that its memory allows, and serves all that it has stored."""

import asyncio
from dataclasses import replace

from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.partitions.checks.admission import admitted_bytes_max
from quorumlog.partitions.settings import PartitionSettings
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record
from tests.node.cluster import on_nodes
from tests.node.features.shares.stage import on_a_queue
from tests.node.kafka.consumers import Consumer

MIB = 1 << 20
GENEROUS = {"max.message.bytes": str(64 * MIB)}


def record_of(machine, size):
    return [Record(0, machine.node.host.clock.wall_ms(), b"key", bytes(size))]


@on_nodes(1, memory_bytes=str(128 * MIB))
async def test_a_batch_beyond_a_sixteenth_of_the_memory_is_refused_whatever_the_topic_allows(cluster):
    node = cluster[1]
    await cluster.create("results", [1], settings=GENEROUS)
    assert await node.produce("results", record_of(node, 8 * MIB)) is ErrorCode.message_too_large
    assert await node.produce("results", record_of(node, 8 * MIB), compression=Compression.ZSTD) is ErrorCode.invalid_record
    assert await node.produce("results", record_of(node, 7 * MIB), compression=Compression.ZSTD) is ErrorCode.none
    assert node.partition("results").log_end_offset == 1


def test_a_topic_cannot_admit_more_than_compaction_and_deduplication_read():
    settings = PartitionSettings()
    generous = TopicConfig(max_message_bytes=100 * MIB)
    assert admitted_bytes_max(generous, settings) == 400 * MIB
    for config in (TopicConfig(), replace(generous, cleanup_policy=("compact",)), replace(generous, quorumlog_dedup_window_ms=1)):
        assert admitted_bytes_max(config, settings) == settings.decompressed_bytes_max


@on_nodes(1, response_bytes_total_max=str(MIB))
async def test_a_stored_batch_beyond_the_memory_for_responses_is_fetched_by_one_consumer_after_the_other(cluster):
    node = cluster[1]
    await cluster.create("results", [1], settings=GENEROUS)
    assert await node.produce("results", record_of(node, 2 * MIB)) is ErrorCode.none
    fetched = await asyncio.gather(*(Consumer(node.node).fetch("results") for _ in range(3)))
    assert [len(records) // MIB for records in fetched] == [2, 2, 2]


@on_a_queue(topic=GENEROUS, response_bytes_total_max=str(MIB))
async def test_members_of_a_share_group_get_such_batches_one_after_the_other(queue):
    async def fetch(name):
        """Fetch until a response has records, and return their size."""
        consumer = Consumer(queue.node)
        body = {"group_id": "workers", "member_id": name, "max_wait_ms": 5_000, "max_bytes": MIB, "max_records": 1}
        for epoch in (1, 2):  # the first response can be a probe
            consumer.send(ApiKey.SHARE_FETCH, body | {"share_session_epoch": epoch})
            if topics := (await consumer.receive()).responses:
                return len(topics[0].partitions[0].records)
        return 0

    for name in "abc":
        assert await (await queue.member(name)).fetch() == []
    fetches = asyncio.gather(*map(fetch, "abc"))
    await asyncio.gather(*(queue.produce(record_of(queue, 2 * MIB)) for _ in "abc"))
    assert [size // MIB for size in await fetches] == [2, 2, 2]
