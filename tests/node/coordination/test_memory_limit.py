"""Tests that groups and transactional ids stay within their limits on a node's memory."""

import asyncio
import gc
import tracemalloc
from uuid import UUID

import pytest

from quorumlog.node.coordination.shard_log import replay_batches
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from tests.coordinators.consumer_stage import subscription_bytes
from tests.fakes.virtual_time import run
from tests.node.cluster import CLIENT, cluster_of, on_nodes

LIMIT = 20_000
PARTITIONS = 12
REFUSED = ErrorCode.policy_violation


async def prepare(cluster):
    await cluster.create("orders", *[[1]] * PARTITIONS)
    for key_type in (0, 1):
        await cluster[1].ask(ApiKey.FIND_COORDINATOR, 4, {"key_type": key_type, "coordinator_keys": ["any"]})
    await asyncio.sleep(1)
    return cluster[1]


async def commit(node, group, metadata="", partitions=(0,)):
    offsets = [{"partition_index": index, "committed_offset": 1, "committed_metadata": metadata} for index in partitions]
    body = {"group_id": group, "topics": [{"name": "orders", "partitions": offsets}]}
    return ErrorCode((await node.ask_as(CLIENT, ApiKey.OFFSET_COMMIT, 8, body))["topics"][0]["partitions"][0]["error_code"])


async def join(node, group):
    body = {"group_id": group, "member_id": str(UUID(int=1)), "member_epoch": 0, "rebalance_timeout_ms": 60_000}
    body |= {"subscribed_topic_names": ["orders"], "topic_partitions": []}
    return await node.ask_as(CLIENT, ApiKey.CONSUMER_GROUP_HEARTBEAT, 1, body)


async def join_classic(node, group):
    body = {"group_id": group, "session_timeout_ms": 300_000, "rebalance_timeout_ms": 60_000, "protocol_type": "consumer"}
    body["protocols"] = [{"name": "range", "metadata": subscription_bytes(["orders"], {})}]
    joined = await node.ask_as(CLIENT, ApiKey.JOIN_GROUP, 3, body)
    member = {"group_id": group, "generation_id": joined["generation_id"], "member_id": joined["member_id"]}
    assignments = [{"member_id": joined["member_id"], "assignment": bytes(70)}]
    await node.ask_as(CLIENT, ApiKey.SYNC_GROUP, 3, member | {"assignments": assignments})


async def join_share(node, group):
    body = {"group_id": group, "member_id": str(UUID(int=1)), "member_epoch": 0, "subscribed_topic_names": ["orders"]}
    await node.ask_as(CLIENT, ApiKey.SHARE_GROUP_HEARTBEAT, 1, body)


async def init_producer(node, name):
    body = {"transactional_id": name, "transaction_timeout_ms": 1_000, "producer_id": -1, "producer_epoch": -1}
    return ErrorCode((await node.ask_as(CLIENT, ApiKey.INIT_PRODUCER_ID, 4, body))["error_code"])


async def fill(node, create=commit):
    """Create names until one is refused, and return the others."""
    names = [f"job-{number}" for number in range(100)]
    codes = [await create(node, name) for name in names]
    return names[: codes.index(REFUSED)]


def usage_of(node, setting):
    return next(usage for usage in node.node.budgets.usages() if usage.setting == setting)


@on_nodes(1, group_bytes_total_max=str(LIMIT))
async def test_at_the_limit_only_new_groups_are_refused_until_others_are_deleted(cluster):
    node = await prepare(cluster)
    groups = await fill(node)
    refusal = await join(node, "new")
    assert refusal["error_code"] == REFUSED
    assert "quorumlog groups delete --idle" in refusal["error_message"]
    assert await commit(node, groups[0], "more", range(PARTITIONS)) is ErrorCode.none
    await node.ask_as(CLIENT, ApiKey.DELETE_GROUPS, 2, {"groups_names": groups})
    assert usage_of(node, "group_bytes_total_max").used == 0
    assert (await join(node, "new"))["error_code"] == ErrorCode.none


@on_nodes(1, group_bytes_total_max=str(LIMIT))
async def test_existing_groups_cannot_grow_without_bound_but_keep_committing(cluster):
    node = await prepare(cluster)
    groups = await fill(node)
    codes = [await commit(node, group, "m" * 4_000) for group in groups]
    assert (codes[0], codes[-1]) == (ErrorCode.none, REFUSED)
    assert usage_of(node, "group_bytes_total_max").used < 2 * LIMIT
    assert await commit(node, groups[0], "n" * 4_000) is ErrorCode.none
    assert await commit(node, groups[-1], "short") is ErrorCode.none
    assert await commit(node, groups[-1], partitions=(1,)) is REFUSED


@on_nodes(1)
async def test_groups_beyond_the_limit_are_loaded_and_served(cluster):
    node = await prepare(cluster)
    for group in "abc":
        await commit(node, group, "m" * 4_000, range(PARTITIONS))
    used = usage_of(node, "group_bytes_total_max").used
    await node.stop()
    cluster.settings["group_bytes_total_max"] = str(LIMIT)
    await node.start()
    await asyncio.sleep(1)
    assert usage_of(node, "group_bytes_total_max").used == used > 2 * LIMIT
    assert [await commit(node, group) for group in "abcd"] == [ErrorCode.none] * 3 + [REFUSED]
    assert (await join(node, "a"))["error_code"] == ErrorCode.none


@on_nodes(1, transactional_id_bytes_total_max=str(LIMIT), transactional_id_expiration_ms="60000")
async def test_at_the_limit_only_new_transactional_ids_are_refused_until_others_expire(cluster):
    node = await prepare(cluster)
    names = await fill(node, init_producer)
    assert await init_producer(node, names[0]) is ErrorCode.none
    assert usage_of(node, "transactional_id_bytes_total_max").effect.startswith("new transactional ids are refused")
    (shard,) = [led.require_loaded() for led in node.node.services.transactions.led_shards()]
    shard.tick(float("inf"), node.clock.wall_ms() + 60_001)
    assert await init_producer(node, "new") is ErrorCode.none


async def commit_all(node, group):
    await commit(node, group, partitions=range(PARTITIONS))


@on_nodes(1, memory_bytes=str(512 << 20))
async def test_a_node_of_512_mib_has_room_for_100_000_idle_groups(cluster):
    node = await prepare(cluster)
    await commit_all(node, f"console-consumer-{UUID(int=1)}")
    usage = usage_of(node, "group_bytes_total_max")
    assert 100_000 * usage.used < 0.9 * usage.limit


async def commit_with_metadata(node, group):
    await commit(node, group, "m" * 100, range(PARTITIONS))


@pytest.mark.parametrize("create", [commit_all, commit_with_metadata, join, join_classic, join_share, init_producer])
def test_the_estimate_is_near_the_memory_that_a_loaded_shard_takes(create):
    async def main():
        async with cluster_of(1, group_initial_rebalance_delay_ms="0") as cluster:
            node = await prepare(cluster)
            await asyncio.gather(*(create(node, f"console-consumer-{UUID(int=number)}") for number in range(100)))
            services = node.node.services
            (led,) = (services.transactions if create is init_producer else services.groups).led_shards()
            batches = [bytes(batch) for batch in led.partition.reader.read(0, max_bytes=1 << 30).buffers]
            shard = led._new_shard()
            tracemalloc.start()
            try:
                replay_batches(batches, shard)
                gc.collect()
                traced_bytes, _ = tracemalloc.get_traced_memory()
            finally:
                tracemalloc.stop()
            assert shard.held_bytes == led.require_loaded().held_bytes
            assert 0.7 * traced_bytes < shard.held_bytes < 1.4 * traced_bytes

    run(main())
