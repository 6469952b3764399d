"""Tests that the offsets of groups get further copies when a cluster of one node grows."""

import asyncio

from quorumlog.metadata.internal_topics import OFFSETS_TOPIC
from quorumlog.wire.codes import ApiKey
from tests.node.cluster import CLIENT, on_nodes
from tests.node.replication.stale_disks import kill


@on_nodes(1, offsets_topic_replication_factor="0", min_insync_replicas="2")
async def test_a_committed_offset_is_copied_to_new_nodes(cluster):
    await cluster.create("t", [1])
    await cluster[1].ask_as(CLIENT, ApiKey.FIND_COORDINATOR, 3, {"key": "billing"})
    await asyncio.sleep(1)
    topics = [{"name": "t", "partitions": [{"partition_index": 0, "committed_offset": 7}]}]
    body = {"group_id": "billing", "generation_id_or_member_epoch": -1, "topics": topics}
    response = await cluster[1].ask_as(CLIENT, ApiKey.OFFSET_COMMIT, 8, body)
    assert response["topics"][0]["partitions"][0]["error_code"] == 0

    for node_id in (2, 3, 4):
        await cluster.add(node_id)
    await asyncio.sleep(10)
    state = cluster[1].node.cluster.image.partition(OFFSETS_TOPIC, 0)
    assert state.replicas == state.isr == (1, 2, 3)
    assert len({cluster[node_id].partition(OFFSETS_TOPIC).log_end_offset for node_id in state.isr} - {0}) == 1

    await kill(cluster, 3)
    await asyncio.sleep(10)
    assert cluster[1].node.cluster.image.partition(OFFSETS_TOPIC, 0).replicas == (1, 2, 3)
