"""Tests that idle partitions with tiered storage or delayed records use no CPU, but still meet their deadlines."""

import asyncio
from unittest.mock import patch

import pytest

from quorumlog.node.features.tiering.feature import TieredStorage
from tests.fakes.virtual_time import run
from tests.node.cluster import TENANT, TOPIC, cluster_of, on_nodes, skip
from tests.node.features.delayed_records import DELAYS, later
from tests.node.offline.bucket_restore.disaster import BUCKET
from tests.partitions.delays.stage import record
from tests.support.counted_calls import counting_calls

TIERED = {"remote.storage.enable": "true"}


async def idle_calls(partitions, settings):
    """Profile an idle leader and follower for ten virtual seconds, and return the number of calls per function."""
    async with cluster_of(2, **BUCKET) as cluster:
        await cluster.configure(TENANT, "acme", {"prefix": "acme.", "stored.bytes.max": "1000000"})
        await cluster.create("acme.t", *[[1, 2]] * partitions, settings=settings)
        records = [later(), later(after_ms=600_000)] if DELAYS.keys() <= settings.keys() else [record(b"plain")]
        for index in range(partitions):
            assert not await cluster[1].produce("acme.t", records, index)
        await asyncio.sleep(65)
        with counting_calls() as calls:
            await asyncio.sleep(10)
    return calls


@pytest.mark.parametrize(
    "settings",
    [DELAYS | TIERED, pytest.param(TIERED | {"local.retention.ms": "1"}, marks=pytest.mark.slow)],
    ids=["waiting", "only remote"],
)
def test_the_work_of_a_node_does_not_grow_with_idle_partitions(settings):
    async def main():
        few, many = await idle_calls(1, settings), await idle_calls(20, settings)
        assert {code.co_qualname: count for code, count in many.items() if count > 1.1 * few[code] + 40} == {}

    run(main())


@on_nodes(2, **BUCKET)
async def test_an_idle_tiered_partition_expires_on_the_disks_and_then_in_the_bucket(cluster):
    await cluster.create("t", [1, 2], settings=TIERED | {"local.retention.ms": "60000", "retention.ms": "600000"})
    await cluster[1].produce("t", [record(b"old")])
    await asyncio.sleep(10)
    leader, follower = cluster[1].partition("t"), cluster[2].partition("t")
    for time_ms, kept in ((0, [True, True, True]), (60_000, [False, False, True]), (600_000, [False, False, False])):
        await skip(cluster, time_ms)
        assert [one.size > 0 for one in (leader, follower, leader.tier.manifest)] == kept


@on_nodes(1, **BUCKET)
async def test_a_snapshot_of_the_metadata_wakes_an_idle_tiered_partition(cluster):
    await cluster.create("t", [1], settings=TIERED)
    await asyncio.sleep(65)
    tiering, image = cluster[1].node.features.get(TieredStorage).tiering, cluster[1].node.services.image
    with patch.object(tiering, "_check") as check:
        tiering._on_image(image, image, None)
        await asyncio.sleep(5)
    assert "t" in {call.args[0].partition.tp.topic for call in check.call_args_list}


@on_nodes(3)
async def test_a_sleeping_leader_notices_a_jump_of_the_other_clocks(cluster):
    await cluster.create("t", [1], settings=DELAYS)
    await cluster[1].produce("t", [later(after_ms=600_000)])
    await asyncio.sleep(5)
    cluster[2].clock.ahead_ms = cluster[3].clock.ahead_ms = 600_000
    await asyncio.sleep(2.1)
    assert cluster[1].values("t") == [b"later"]


@on_nodes(1)
async def test_a_sleeping_leader_moves_a_waiting_record_when_a_new_retention_has_passed(cluster):
    await cluster.create("t", [1], settings=DELAYS | {"segment.ms": "1000"})
    await cluster[1].produce("t", [later(after_ms=600_000), record(b"old")])
    await asyncio.sleep(5)
    await cluster.configure(TOPIC, "t", {"retention.ms": "20000"})
    for values in ([b"old"], []):
        await asyncio.sleep(10)
        assert cluster[1].values("t") == values
