"""Tests that a batch forwarded between nodes obeys the leader's rules for commits, limits and deduplication."""

import asyncio

from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import TopicPartition
from tests.node.cluster import TENANT, on_nodes
from tests.partitions.delays.stage import batch_of, record


async def forward(cluster, topic="t", value=b"v", **headers):
    """Forward a batch of two records from node 1 to the leader, and return its offset or the error's name."""
    try:
        return await cluster[1].node.forwarder.append(TopicPartition(topic, 0), batch_of([record(value, **headers)] * 2))
    except ClusterError as error:
        return error.code.name


@on_nodes(3)
async def test_each_response_waits_until_all_replicas_in_sync_have_its_batch(cluster):
    async def append(after_s):
        await asyncio.sleep(after_s)
        offset = await cluster[1].node.forwarder.append(TopicPartition("t", 0), batch_of([record(b"v")]))
        return offset, cluster[2].partition("t").high_watermark

    await cluster.create("t", [2, 3])
    cluster.network.delays_s[3, 2] = 0.03
    assert await asyncio.gather(append(0), append(0.015)) == [(0, 1), (1, 2)]


@on_nodes(3)
async def test_a_batch_is_refused_without_enough_replicas_and_waits_for_a_leader(cluster):
    await cluster.create("t", [2, 3], settings={"min.insync.replicas": "2"})
    await cluster.create("alone", [3])
    await cluster[3].stop()
    await asyncio.sleep(0.1)
    assert await forward(cluster) == "not_enough_replicas"
    assert cluster[2].partition("t").log_end_offset == 0
    assert await forward(cluster, "alone") == "leader_not_available"
    assert (await asyncio.gather(forward(cluster, "alone"), cluster[3].start()))[0] == 0


@on_nodes(2)
async def test_the_rules_of_the_topic_the_tenant_and_the_disk_apply(cluster):
    await cluster.create("t", [2], settings={"max.message.bytes": "500"})
    await cluster.create("acme.t", [2])
    await cluster.configure(TENANT, "acme", {"prefix": "acme.", "stored.bytes.max": "100"})
    assert await forward(cluster, value=bytes(500)) == "message_too_large"
    assert [await forward(cluster, "acme.t", bytes(100)) for _ in range(2)] == [0, "policy_violation"]
    cluster[2].leave_free(0)
    assert await forward(cluster) == "kafka_storage_error"
    assert cluster[2].partition("t").log_end_offset == 0


@on_nodes(2)
async def test_an_event_is_stored_once(cluster):
    await cluster.create("t", [2], settings={"quorumlog.dedup.window.ms": "60000"})
    for _ in range(2):
        await forward(cluster, event_id="e")
    assert cluster[2].values("t") == [b"v"]
