"""Tests that a tenant's storage limit counts all replicas, the object store, and waiting delayed records."""

import asyncio

import pytest

from quorumlog.node.features.tenants.feature import METHOD, TenantStorage
from quorumlog.node.features.tenants.other_nodes import collector_of
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from tests.node.cluster import TENANT, on_nodes
from tests.node.features.tenant_limit import limit
from tests.partitions.delays.stage import record

pytestmark = pytest.mark.slow

TAKEN, FULL = ErrorCode.none, ErrorCode.policy_violation
LARGE, SMALL = [record(bytes(10_000))], [record(b"")]
TIERED = {"remote.storage.enable": "true", "local.retention.ms": "1", "retention.ms": "-1"}


async def check_stored(cluster, size, leader, topic):
    """Check that each node counts about `size` bytes for the tenant, and that the leader enforces limits by that count."""
    await asyncio.sleep(2.1)
    for machine in cluster.values():
        if machine.node is not None:
            assert machine.node.features.get(TenantStorage).usage["acme"].stored_bytes == pytest.approx(size, rel=0.1)
    for factor, code in ((0.9, FULL), (1.1, TAKEN)):
        await limit(cluster, round(size * factor))
        assert await leader.produce(topic, SMALL) == code
    await limit(cluster, 1_000_000)


@on_nodes(3)
async def test_all_replicas_of_all_topics_count_while_their_nodes_are_in_service(cluster):
    for tenant in ("acme", "beta"):
        await limit(cluster, 1_000_000, tenant)
    await cluster.create("acme.a", [1, 2, 3], [2, 1, 3])
    for topic in ("acme.b", "beta.b", "other"):
        await cluster.create(topic, [3])
        await cluster[3].produce(topic, LARGE)
    for index in (0, 1):
        await cluster[1 + index].produce("acme.a", LARGE, index)
    await check_stored(cluster, 70_000, cluster[1], "acme.a")
    usage = cluster[2].node.features.get(TenantStorage).usage["acme"]
    assert (usage.topics, usage.partitions) == (2, 3)
    cluster.network.cut_both(2, 3)  # the last figure of a node that does not respond stays
    await asyncio.sleep(3)
    assert cluster[2].node.features.get(TenantStorage).usage["acme"].stored_bytes > 70_000
    cluster.network.heal()
    await cluster[3].stop()
    await check_stored(cluster, 40_000, cluster[1], "acme.a")


def stored(machine):
    return machine.node.features.get(TenantStorage).usage["acme"].stored_bytes


@pytest.mark.extended
@on_nodes(4)
async def test_a_broken_link_of_the_collector_hides_no_bytes_and_its_successor_frees_none(cluster):
    await limit(cluster, 1_000_000)
    await cluster.create("acme.t", [2], [3], [4])
    for index in range(3):
        await cluster[2 + index].produce("acme.t", LARGE, index)
    await check_stored(cluster, 30_000, cluster[2], "acme.t")
    cluster.network.firewall(1, 2)
    await cluster[3].produce("acme.t", LARGE, 1)
    for _ in range(15_000):
        before = list(map(stored, cluster.values()))
        await asyncio.sleep(0.001)
        assert all(stored(machine) >= size for machine, size in zip(cluster.values(), before, strict=True))
    assert collector_of(cluster[2].node.cluster.image) == 3
    await cluster[4].produce("acme.t", LARGE, 2)
    await asyncio.sleep(2.1)
    assert [stored(machine) for machine in cluster.values()] == [pytest.approx(50_000, rel=0.1)] * 4


@on_nodes(3)
async def test_between_two_rounds_a_batch_counts_once_for_each_replica(cluster):
    await cluster.create("acme.t", [1, 2, 3])
    await cluster.create("other", [1])
    await limit(cluster, 50_000)
    await cluster.configure(TENANT, "beta", {"prefix": "beta."})
    assert await cluster[1].produce("acme.t", [record(bytes(2 << 20))]) == ErrorCode.message_too_large  # it takes no room
    assert [await cluster[1].produce("acme.t", LARGE) for _ in range(3)] == [TAKEN, TAKEN, FULL]
    assert await cluster[1].produce("other", LARGE) == TAKEN


@on_nodes(3)
async def test_writes_wait_for_the_first_usage_count_and_are_counted_during_later_ones(cluster):
    await cluster.create("acme.t", [2])
    cluster[1].node.peers.serve_call(METHOD, lambda *_: asyncio.sleep(1, b""))  # each round waits half a second for it
    await limit(cluster, 10_000)
    assert await cluster[2].produce("acme.t", SMALL) == ErrorCode.not_enough_replicas
    await asyncio.sleep(1.6)
    assert await cluster[2].produce("acme.t", LARGE) == TAKEN
    for _ in range(10):
        await asyncio.sleep(0.2)
        assert await cluster[2].produce("acme.t", SMALL) == FULL


@on_nodes(1, remote_storage_url="s3://bucket", remote_upload_interval_ms="1000")
async def test_the_objects_of_all_tiered_partitions_count(cluster):
    await limit(cluster, 1_000_000)
    places = [("acme.a", 0), ("acme.a", 1), ("acme.a", 2), ("acme.b", 0)]
    await cluster.create("acme.a", [1], [1], [1], settings=TIERED)
    await cluster.create("acme.b", [1], settings=TIERED)
    for topic, index in places:
        await cluster[1].produce(topic, LARGE, index)
    while any(cluster[1].partition(*place).size for place in places):
        assert cluster[1].clock.now() < 120, "the records stay on the disk"
        await asyncio.sleep(1)
    await cluster.create("acme.plain", [1])
    await check_stored(cluster, 40_000, cluster[1], "acme.plain")


@on_nodes(2)
async def test_a_delayed_record_counts_with_its_delivery_from_the_start(cluster):
    await limit(cluster, 1_000_000)
    await cluster.create("acme.t", [1, 2], settings={"quorumlog.delay.enable": "true"})
    await cluster[1].produce("acme.t", [record(bytes(10_000), deliver_after_ms=3_000)])
    await check_stored(cluster, 40_000, cluster[1], "acme.t")
    await limit(cluster, 1)
    await asyncio.sleep(1)
    assert bytes(10_000) in cluster[1].values("acme.t")
    await check_stored(cluster, 40_000, cluster[1], "acme.t")


async def delete_before(cluster, topic, offset):
    await asyncio.sleep(40)  # until the partition is idle
    body = {"topics": [{"name": topic, "partitions": [{"partition_index": 0, "offset": offset}]}], "timeout_ms": 5_000}
    assert (await cluster[1].ask(ApiKey.DELETE_RECORDS, 2, body))["topics"][0]["partitions"][0]["error_code"] == 0


@on_nodes(3, retention_check_interval_ms="30000")
async def test_deleted_records_make_room_at_once_and_leave_the_disks_later(cluster):
    await limit(cluster, 1_000_000)
    await cluster.create("acme.t", [1, 2, 3])
    for _ in range(10):
        await cluster[1].produce("acme.t", LARGE)
    await check_stored(cluster, 300_000, cluster[1], "acme.t")
    await delete_before(cluster, "acme.t", 4)
    await check_stored(cluster, 180_000, cluster[1], "acme.t")
    await delete_before(cluster, "acme.t", -1)
    await asyncio.sleep(31)
    assert [machine.partition("acme.t").size for machine in cluster.values()] == [0, 0, 0]


@pytest.mark.extended
@on_nodes(3)
async def test_deleted_records_that_stay_on_the_disks_count_beyond_the_limit(cluster):
    await cluster.create("acme.t", [1, 2, 3])
    for _ in range(10):
        await cluster[1].produce("acme.t", LARGE)
    await delete_before(cluster, "acme.t", 9)
    for size, code in ((140_000, FULL), (160_000, TAKEN)):
        await limit(cluster, size)
        await asyncio.sleep(3)
        assert await cluster[1].produce("acme.t", SMALL) == code
