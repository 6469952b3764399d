"""Tests of restores from the bucket of a running cluster that keeps merging, replacing and deleting objects."""

import asyncio
from itertools import count
from unittest.mock import patch

import pytest

from quorumlog.local.memory.objects import MemoryObjects, ObjectFaults
from quorumlog.node.offline.bucket_restore import transfer
from quorumlog.node.offline.bucket_restore.plan import PLAN
from quorumlog.wire.codes import ApiKey
from tests.fakes.virtual_time import run
from tests.node.cluster import CLIENT, cluster_of, on_nodes
from tests.node.features.delayed_records import DELAYS, delete_records, later
from tests.node.offline.bucket_restore.disaster import COMPACTED, PAGED, TIERED, committed, restore_node, restored_from, trickle
from tests.node.offline.bucket_restore.output_topics import begin, outputs
from tests.partitions.delays.stage import record
from tests.sorting import slow_except

MERGING = PAGED | {"remote_merge_objects": "3"}


class LiveBucketView(MemoryObjects):
    """A read-only view of a live cluster's bucket that pauses after `reads` segment downloads to run `change`."""

    def __init__(self, cluster, change=None, *, reads=0, seed=0, **faults):
        super().__init__("memory://old", seed=seed)
        self.objects, self.faults = cluster.objects.objects, ObjectFaults(read_only=True, **faults)
        self._pending, self._reads, self._turn, self.missed = change, reads, asyncio.Lock(), []

    async def get(self, key):
        async with self._turn:
            self._reads -= "/segments/" in key
            if self._pending and self._reads < 0:
                await self._pending()
                self._pending = None
        await self._request("get", key)
        self.missed += [key] * (key not in self.objects)
        return self._content(key)


@pytest.fixture(autouse=True)
def small_steps():
    with patch.object(transfer, "STEP_BYTES", 500):
        yield


async def delete_below(machine, offset):
    topics = [{"name": "t", "partitions": [{"partition_index": 0, "offset": offset}]}]
    await machine.ask_as(CLIENT, ApiKey.DELETE_RECORDS, 2, {"topics": topics, "timeout_ms": 5_000})
    await asyncio.sleep(5)


@on_nodes(1, **PAGED)
async def test_objects_and_pages_that_are_merged_meanwhile_yield_the_planned_records(cluster):
    await cluster.create("t", [1], settings=TIERED)
    values = await trickle(cluster[1], 50)

    async def merge():
        await trickle(cluster[1], 5)
        await cluster[1].stop()
        cluster.settings |= MERGING
        await cluster[1].start()
        await asyncio.sleep(20)

    async with restored_from(old := LiveBucketView(cluster, merge, reads=7)) as new:
        assert (await committed(new, "t"), new.report.is_complete, new.report.notes) == (values, True, [])
    assert old.missed


@pytest.mark.extended
@on_nodes(1, **PAGED)
async def test_records_that_are_deleted_meanwhile_are_named_and_are_no_damage(cluster):
    await cluster.create("t", [1], settings=TIERED)
    values = await trickle(cluster[1], 20)
    async with restored_from(LiveBucketView(cluster, lambda: delete_below(cluster[1], 15), reads=7)) as new:
        assert (await committed(new, "t"), new.report.is_complete) == (values[15:], True)
        assert new.report.notes == ["the restore omits offsets 0 to 14 of t-0, which the old cluster has deleted meanwhile"]


@pytest.mark.extended
@on_nodes(1, **PAGED)
async def test_a_topic_that_is_deleted_meanwhile_is_restored_empty_at_its_end(cluster):
    await cluster.create("t", [1], settings=TIERED)
    await trickle(cluster[1], 20)

    async def delete():
        await cluster[1].ask_as(CLIENT, ApiKey.DELETE_TOPICS, 4, {"topic_names": ["t"], "timeout_ms": 5_000})
        await asyncio.sleep(10)

    async with restored_from(LiveBucketView(cluster, delete, reads=7)) as new:
        assert (await committed(new, "t"), new.partition("t").log_end_offset, new.report.is_complete) == ([], 20, True)
        assert "offsets 0 to 19 of t-0" in new.report.notes[0]


@on_nodes(1, **PAGED)
async def test_a_timer_that_is_moved_beyond_the_planned_end_is_reported(cluster):
    await cluster.create("t", [1], settings=TIERED | DELAYS)
    await cluster[1].produce("t", [later(b"timer", 3_600_000)])
    await trickle(cluster[1], 3)

    async def delete():
        assert await delete_records(cluster[1], "t", 10_000) == 0
        await asyncio.sleep(5)

    async with restored_from(LiveBucketView(cluster, delete)) as new:
        assert new.report.left_out[0].startswith("possibly delayed records that waited in offsets 0 to")


@pytest.mark.extended
@on_nodes(1, **PAGED)
async def test_a_node_that_finds_fewer_records_takes_the_outcome_of_a_quicker_one(cluster):
    await cluster.create("t", [1], settings=TIERED)
    await trickle(cluster[1], 20)
    new, quick = MemoryObjects(), {}

    async def overtake():
        await restore_node(LiveBucketView(cluster), new, 2, nodes=(1, 2))
        quick.update(new.objects)
        await delete_below(cluster[1], 15)

    report = await restore_node(LiveBucketView(cluster, overtake, reads=7), new, 1, nodes=(1, 2))
    assert report.topics[0]["partitions"][0]["start_offset"] == 0
    assert all(new.objects[key] == data for key, data in quick.items() if key.startswith("topics/"))
    assert sum("/manifests/" in key for key in new.objects) == 1


@on_nodes(1, **PAGED)
async def test_a_backup_that_is_replaced_after_the_plan_is_restored_as_planned(cluster):
    class Pausing(MemoryObjects):
        async def put(self, key, data, **how):
            await super().put(key, data, **how)
            if key == PLAN:
                await trickle(cluster[1], 3)

    await cluster.create("t", [1], settings=COMPACTED)
    await trickle(cluster[1], 3)
    pieces = {key for key in cluster.objects.objects if key.endswith(".piece")}
    report = await restore_node(LiveBucketView(cluster), Pausing())
    assert (report.is_complete, report.topics[0]["partitions"][0]["end_offset"]) == (True, 3)
    assert pieces.isdisjoint(cluster.objects.objects)


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("seed", slow_except([0], range(4)))
def test_a_slow_restore_beside_transactions_is_consistent(seed):
    async def work(writer):
        for number in count():
            for topic in "abc":
                await writer.send(topic, record(b"%d" % number))
            await writer.end(number % 4 > 0)
            await asyncio.sleep(0.7)

    async def main():
        async with cluster_of(1, **MERGING | {"remote_upload_interval_ms": "2000"}) as cluster:
            working = asyncio.create_task(work((await begin(cluster))[1]))
            await asyncio.sleep(20 + seed)
            old = LiveBucketView(cluster, lambda: asyncio.sleep(20), reads=seed, seed=seed, jitter_s=1.0)
            async with restored_from(old) as new:
                working.cancel()
                a, b, c = await outputs(new)
                assert a == b == c == [b"%d" % number for number in range(int(a[-1]) + 1) if number % 4]
                assert len(a) > 15 and old.missed and not new.report.damage

    run(main())
