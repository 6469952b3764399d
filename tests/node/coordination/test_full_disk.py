"""Tests that offsets may use the reserve of a full disk, and never its floor."""

import asyncio
from uuid import UUID

from quorumlog.metadata.internal_topics import OFFSETS_TOPIC
from quorumlog.wire.codes import ApiKey, ErrorCode
from tests.node.cluster import CLIENT, on_nodes
from tests.partitions.delays.stage import record

HEARTBEAT_S = 1.0


async def commit(machine, offset):
    topics = [{"name": "t", "partitions": [{"partition_index": 0, "committed_offset": offset}]}]
    response = await machine.ask_as(CLIENT, ApiKey.OFFSET_COMMIT, 5, {"group_id": "g", "topics": topics})
    return ErrorCode(response["topics"][0]["partitions"][0]["error_code"])


async def create(machine, name):
    body = {"topics": [{"name": name, "num_partitions": 1, "replication_factor": 1}], "timeout_ms": 1000}
    return (await machine.ask_as(CLIENT, ApiKey.CREATE_TOPICS, 7, body))["topics"][0]


async def committed(machine):
    response = await machine.ask_as(CLIENT, ApiKey.OFFSET_FETCH, 7, {"group_id": "g", "topics": None})
    return response["topics"][0]["partitions"][0]["committed_offset"]


@on_nodes(1)
async def test_commits_are_refused_below_the_floor_and_offsets_can_still_be_read(cluster):
    await cluster.create("t", [1])
    await cluster.create(OFFSETS_TOPIC, [1])
    node = cluster[1]
    node.leave_free(1 << 19)
    assert await commit(node, 1) == ErrorCode.none
    node.leave_free((1 << 19) - 1)
    assert await commit(node, 2) == ErrorCode.coordinator_not_available
    assert await committed(node) == 1
    node.leave_free(1 << 19)
    assert await commit(node, 3) == ErrorCode.none


@on_nodes(1)
async def test_below_the_floor_a_transaction_can_end_and_a_group_can_be_deleted(cluster):
    for topic in ("t", OFFSETS_TOPIC, "__transaction_state"):
        await cluster.create(topic, [1])
    node = cluster[1]
    await commit(node, 1)
    begin = {"transactional_id": "x", "transaction_timeout_ms": 60_000}
    given = await node.ask_as(CLIENT, ApiKey.INIT_PRODUCER_ID, 2, begin)
    producer = {"transactional_id": "x", "producer_id": given["producer_id"], "producer_epoch": given["producer_epoch"]}
    added = producer | {"topics": [{"name": "t", "partitions": [0]}]}
    await node.ask_as(CLIENT, ApiKey.ADD_PARTITIONS_TO_TXN, 1, {f"v3_and_below_{name}": value for name, value in added.items()})
    node.leave_free(1 << 18)
    assert (await node.ask_as(CLIENT, ApiKey.END_TXN, 1, producer | {"committed": True}))["error_code"] == 0
    assert (await node.ask_as(CLIENT, ApiKey.DELETE_GROUPS, 1, {"groups_names": ["g"]}))["results"][0]["error_code"] == 0
    assert (await node.ask_as(CLIENT, ApiKey.INIT_PRODUCER_ID, 2, begin))["error_code"] == ErrorCode.coordinator_not_available


@on_nodes(2)
async def test_a_follower_copies_offsets_down_to_half_the_floor(cluster):
    await cluster.create("t", [1])
    await cluster.create(OFFSETS_TOPIC, [1, 2])
    cluster[2].leave_free(0)
    await asyncio.sleep(1)
    assert await commit(cluster[1], 1) == ErrorCode.none
    assert cluster[2].partition(OFFSETS_TOPIC).log_end_offset == 0
    cluster[2].leave_free(1 << 18)
    await asyncio.sleep(5)
    assert cluster[2].partition(OFFSETS_TOPIC).log_end_offset == 1


@on_nodes(2)
async def test_a_coordinator_below_the_floor_hands_over_to_a_node_with_room(cluster):
    await cluster.create("t", [1])
    await cluster.create(OFFSETS_TOPIC, [1, 2])
    cluster[1].leave_free(0)
    assert await commit(cluster[1], 1) == ErrorCode.coordinator_not_available
    await asyncio.sleep(2)
    assert await commit(cluster[2], 1) == ErrorCode.none


@on_nodes(1)
async def test_below_the_floor_topics_can_be_deleted_and_not_created(cluster):
    await cluster.create("old", [1])
    node = cluster[1]
    node.leave_free(0)
    await asyncio.sleep(HEARTBEAT_S)
    assert (await create(node, "new"))["error_code"] == ErrorCode.policy_violation
    assert (await create(node, "old"))["error_code"] == ErrorCode.topic_already_exists
    await cluster.create(OFFSETS_TOPIC, [1])
    await node.ask_as(CLIENT, ApiKey.DELETE_TOPICS, 4, {"topic_names": ["old"], "timeout_ms": 1000})
    assert list(node.node.cluster.image.topics) == [OFFSETS_TOPIC]


@on_nodes(1)
async def test_below_the_floor_settings_can_be_changed_and_no_name_gets_its_first(cluster):
    await cluster.create("old", [1])
    node = cluster[1]

    async def alter(resource_type, name, key, value):
        change = {"name": key, "config_operation": 0, "value": value}
        body = {"resources": [{"resource_type": resource_type, "resource_name": name, "configs": [change]}]}
        return (await node.ask_as(CLIENT, ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, body))["responses"][0]["error_code"]

    topic, group, timeout = 2, 32, "consumer.session.timeout.ms"
    assert await alter(group, "known", timeout, "50000") == ErrorCode.none
    node.leave_free(0)
    await asyncio.sleep(HEARTBEAT_S)
    assert await alter(group, "new", timeout, "50000") == ErrorCode.policy_violation
    assert await alter(group, "known", timeout, "55000") == ErrorCode.none
    assert await alter(topic, "old", "retention.ms", "1000") == ErrorCode.none


@on_nodes(3)
async def test_the_floor_of_each_live_node_stops_new_topics(cluster):
    other, full = cluster[2], cluster[3]  # node 1 is the controller
    full.leave_free(0)
    await asyncio.sleep(HEARTBEAT_S)
    assert "the disk of node 3 is full" in (await create(other, "new"))["error_message"]
    await full.stop()
    assert (await create(other, "new"))["error_code"] == ErrorCode.none


@on_nodes(3)
async def test_a_rolling_restart_stops_at_a_full_node_unless_all_are_full(cluster):
    await cluster.create("t", [1, 2, 3])
    cluster[3].leave_free(1 << 19)
    await cluster[3].stop()
    await cluster[1].produce("t", [record(b"missed")])
    await cluster[3].start()
    await asyncio.sleep(30)
    assert "catching up" in cluster[3].node.readiness.unready_reason()
    cluster[1].leave_free(1 << 19)
    cluster[2].leave_free(1 << 19)
    await asyncio.sleep(2 * HEARTBEAT_S)
    assert cluster[3].node.readiness.unready_reason() is None


@on_nodes(1)
async def test_a_member_can_commit_below_the_floor_while_its_group_rebalances(cluster):
    await cluster.create("t", [1])
    await cluster.create(OFFSETS_TOPIC, [1])
    node = cluster[1]

    async def join(number):
        body = {"group_id": "g", "member_id": str(UUID(int=number)), "member_epoch": 0, "rebalance_timeout_ms": 60_000}
        body |= {"subscribed_topic_names": ["t"], "topic_partitions": []}
        return await node.ask_as(CLIENT, ApiKey.CONSUMER_GROUP_HEARTBEAT, 1, body)

    async def commit_as(member):
        body = {"group_id": "g", "member_id": member["member_id"], "generation_id_or_member_epoch": member["member_epoch"]}
        body["topics"] = [{"name": "t", "partitions": [{"partition_index": 0, "committed_offset": 1}]}]
        return (await node.ask_as(CLIENT, ApiKey.OFFSET_COMMIT, 9, body))["topics"][0]["partitions"][0]["error_code"]

    first = await join(1)
    node.leave_free((1 << 19) - 1)
    assert await commit_as(first) == ErrorCode.coordinator_not_available
    await join(2)
    assert await commit_as(first) == ErrorCode.none


async def keep_committing(cluster, seconds):
    """Send a commit to the coordinator in each tenth of a second, and return the result of the last one."""
    for _ in range(10 * seconds):
        result = await commit(cluster[cluster[1].partition(OFFSETS_TOPIC).leader_id], 1)
        await asyncio.sleep(0.1)
    return result


@on_nodes(3)
async def test_full_coordinators_hand_over_only_to_a_node_with_more_room(cluster):
    """Node 2 would be the next leader, and would hand the groups back to node 1."""
    await cluster.create("t", [1])
    await cluster.create(OFFSETS_TOPIC, [1, 2, 3], settings={"min.insync.replicas": "2"})
    for machine in cluster.values():
        machine.leave_free((1 << 19) - 1)
    await asyncio.sleep(HEARTBEAT_S)
    assert await keep_committing(cluster, 10) == ErrorCode.coordinator_not_available
    assert cluster[1].partition(OFFSETS_TOPIC).leader_epoch == 0

    cluster[3].leave_free(1 << 19)
    assert await keep_committing(cluster, 10) == ErrorCode.none
    assert cluster[1].partition(OFFSETS_TOPIC).leader_epoch == 1
