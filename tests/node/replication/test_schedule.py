"""Tests that postponed maintenance of idle partitions runs on time, on leaders and on followers."""

import asyncio

import pytest

from quorumlog.node.replication.schedule import REVIEW_MS, PartitionSchedule
from quorumlog.wire.records.record import Record
from tests.node.cluster import TOPIC, VirtualTimeCluster, on_nodes, skip

MINUTE = "60000"
COMPACT = {"cleanup.policy": "compact"}


async def write(cluster: VirtualTimeCluster, **how: int) -> None:
    records = [
        Record(timestamp=cluster[1].clock.wall_ms(), key=b"k", value=b"v", headers=(("event-id", b"%d" % n),)) for n in (1, 2)
    ]
    assert not await cluster[1].produce("t", records, **how)
    await asyncio.sleep(3)


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("flush_policy", ["fsync", "os"])
@pytest.mark.parametrize(
    ("settings", "is_done"),
    [
        ({"retention.ms": MINUTE}, lambda one: one.size == 0),
        ({"segment.ms": MINUTE}, lambda one: len(one.log.segments) == 2),
        ({"segment.ms": MINUTE, "retention.bytes": "0"}, lambda one: one.size == 0),
        (COMPACT | {"segment.ms": MINUTE}, lambda one: one.compaction.cleaned_to == 2),
        (COMPACT | {"segment.ms": "1000", "min.compaction.lag.ms": MINUTE}, lambda one: one.compaction.cleaned_to == 2),
        (
            COMPACT | {"segment.ms": "1000", "max.compaction.lag.ms": MINUTE, "min.cleanable.dirty.ratio": "1"},
            lambda one: one.compaction.cleaned_to == 2,
        ),
        ({"quorumlog.dedup.window.ms": MINUTE}, lambda one: one.dedup.ids.floor == 2),
    ],
)
def test_time_based_maintenance_runs_on_an_idle_partition(settings, is_done, flush_policy) -> None:
    @on_nodes(2, flush_policy=flush_policy, log_cleaner_backoff_ms="1000")
    async def scenario(cluster: VirtualTimeCluster) -> None:
        await cluster.create("t", [1, 2], settings=settings)
        await asyncio.sleep(3)
        await write(cluster)
        assert [is_done(machine.partition("t")) for machine in cluster.values()] == [False, False]
        await skip(cluster, int(MINUTE))
        assert [is_done(machine.partition("t")) for machine in cluster.values()] == [True, True]

    scenario()


@on_nodes(2)
async def test_an_idle_producer_is_forgotten(cluster: VirtualTimeCluster) -> None:
    await cluster.create("t", [1, 2])
    await write(cluster, producer_id=5, producer_epoch=0, base_sequence=0)
    for time_ms, count in (86_400_000 - 60_000, 1), (60_000, 0):
        await skip(cluster, time_ms)
        assert [len(machine.partition("t").known_producers()) for machine in cluster.values()] == [count, count]


@on_nodes(2)
async def test_a_partition_is_due_after_new_settings_and_at_each_review_until_it_leaves(cluster: VirtualTimeCluster) -> None:
    await cluster.create("t", [1, 2])
    schedule, partition = PartitionSchedule(cluster[2].node.changes), cluster[2].partition("t")
    assert schedule.due() == [partition]
    for change in cluster.configure(TOPIC, "t", {"retention.ms": MINUTE}), skip(cluster, REVIEW_MS):
        schedule.postpone(partition)
        assert schedule.due() == []
        await change
        assert schedule.due() == [partition]
    await cluster.elect("t", [1])
    await skip(cluster, REVIEW_MS)
    assert schedule.due() == []
