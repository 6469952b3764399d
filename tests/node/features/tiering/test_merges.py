"""Tests of merging remote objects and paging manifests during reads, retention, elections and store failures."""

import asyncio
import random
from dataclasses import replace

import pytest

from quorumlog.local.memory.objects import MemoryObjects, ObjectFaults
from quorumlog.metadata.requests import ExtendRemote, TrimRemote
from quorumlog.partitions.remote.manifest import decode_head
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.metadata.given import alteration
from tests.node.features.tiering.stage import MERGING, TieringHarness, on_virtual_time
from tests.partitions.stage import send
from tests.partitions.transactions import end, write
from tests.sorting import slow_except


async def unmerged(count: int, **settings):
    """Upload `count` small objects, and return a new harness with an empty disk, its partition, and the log's bytes."""
    first = TieringHarness(**MERGING | {"remote_merge_objects": 0})
    await first.trickle(old := await first.topic(), count)
    await first.settle(1)
    data = await first.read_all(old)
    await first.tiering.close()
    first.elect(old)
    first.objects.faults = ObjectFaults(delay_s=0.1)
    assert len(first.keys("segments/")) > 0.9 * count
    stage = TieringHarness(first.objects, image=first.cluster.image, **MERGING | settings)
    return stage, await stage.partition(), data


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("page_objects", slow_except([4], [2, 4, 512]))
@on_virtual_time
async def test_an_old_log_is_merged_while_it_is_read_and_searched(page_objects: int) -> None:
    stage, partition, data = await unmerged(100, remote_page_objects=page_objects, remote_cache_bytes=1_024)
    newest = await stage.search(partition.reader.search_max_time())
    while len(stage.keys("segments/")) > 4 * len(data) // 5_000:
        assert await stage.read_all(partition) == data
        assert await stage.search(partition.reader.search_max_time()) == newest
        assert stage.clock.now() < 300
    await stage.settle(20)
    assert (await stage.read_all(partition), stage.keys()) == (data, stage.listed(partition))
    assert (stage.tiering.health.failure_count, stage.tiering.shared.repaired_objects, stage.tiering.state) == (0, 0, "ok")
    requests = stage.objects.requests.copy()
    await stage.settle(5)
    assert (stage.objects.requests - requests).keys() <= {"list", "size"}  # of the claim


@pytest.mark.extended
@on_virtual_time
async def test_a_new_leader_needs_one_page_for_a_read() -> None:
    stage, partition, _ = await unmerged(200, remote_merge_objects=0)
    stage.elect(partition)
    assert (await asyncio.wait_for(stage.read(partition, 100), 0.35)).size


@pytest.mark.extended
@on_virtual_time
async def test_retention_passes_many_pages_in_one_check() -> None:
    stage, partition, data = await unmerged(100, remote_merge_objects=0, retention_check_interval_ms=60_000)
    stage.decide(alteration("orders", {"retention.bytes": str(len(data) // 10)}))
    await stage.settle(100)
    assert (partition.log_start_offset, stage.keys()) == (90, stage.listed(partition))


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("seed", slow_except([0], range(6)))
@on_virtual_time
async def test_the_bucket_ends_with_each_retained_record_and_no_orphan(seed: int) -> None:
    rng, stage = random.Random(seed), TieringHarness(MemoryObjects(seed=seed), remote_orphan_check_interval_ms=3_000, **MERGING)
    partition = await stage.topic()
    stage.objects.faults = ObjectFaults(
        jitter_s=0.05, failing=0.02, lost_responses=0.02, late_writes=0.02, late_s=2, stale_listings_s=1, flipped_bits=0.02
    )
    for _ in range(30):
        await stage.trickle(partition, rng.randrange(10), 0.4)
        if rng.random() < 0.2:
            stage.elect(partition)
        if rng.random() < 0.2:
            stage.decide(TrimRemote(partition.topic_id, 0, partition.leader_epoch, rng.randint(0, partition.high_watermark // 2)))
    stage.objects.faults = ObjectFaults()
    await stage.trickle(partition, 1)
    await stage.settle(12)
    offsets = [header.base_offset for _, header in iterate_headers(await stage.read_all(partition))]
    assert offsets == list(range(partition.log_start_offset, partition.high_watermark))
    assert (stage.keys(), stage.tiering.state, stage.tiering.shared.repaired_objects) == (stage.listed(partition), "ok", 0)
    assert stage.tiering.shared.merged_objects > 50


@on_virtual_time
async def test_the_newest_manifest_keeps_its_objects_if_a_merge_is_recorded_late() -> None:
    stage = TieringHarness(**MERGING | {"remote_page_objects": 512})
    partition, held, extended = await stage.topic(), [], asyncio.Event()
    await stage.settle(1)

    async def request(request, *, timeout_s: float):
        if isinstance(request, ExtendRemote) and (held or request.remote.end_offset == partition.tier.end_offset):
            held.append(request)
            if request.remote.end_offset == 4:
                extended.set()
            raise ClusterError(ErrorCode.request_timed_out, "no response")
        return await stage.request_with_index(request, timeout_s=timeout_s)

    stage.request = request
    await stage.trickle(partition, 4)
    await extended.wait()
    stage.decide(held[0])
    stage.decide(alteration("orders", {"remote.log.copy.disable": "true", "local.retention.bytes": "-2"}))
    stage.elect(partition)
    del stage.request
    await stage.settle(2)
    newest = decode_head(stage.objects.objects[stage.keys("manifests/")[-1]])
    assert all(stage.keys(one.name) for one in newest.segments)


@on_virtual_time
async def test_an_abort_whose_marker_is_lost_does_not_reach_into_later_objects() -> None:
    first = TieringHarness(**MERGING | {"remote_merge_objects": 0})
    old = await first.topic()
    write(old, [b"aborted"], producer_id=1)
    write(old, [b"open"], producer_id=2)
    end(old, producer_id=1, commit=False)
    first.fill(old, 0)
    await first.settle(2)
    await first.tiering.close()
    first.elect(old)
    stage = TieringHarness(first.objects, image=replace(first.cluster.image), **MERGING)
    write(partition := await stage.partition(), [b"committed"], producer_id=1)
    end(partition, producer_id=1, commit=True)
    await stage.trickle(partition, 20)
    await stage.settle()
    assert stage.tiering.shared.merged_objects > 10 < partition.log.start_offset
    assert [len((await stage.read(partition, offset, isolation_committed=True)).aborted) for offset in (0, 1)] == [1, 0]


@on_virtual_time
async def test_records_without_timestamps_do_not_take_the_age_of_others() -> None:
    stage = TieringHarness(**MERGING | {"remote_page_objects": 512})
    partition = await stage.topic()
    for timestamp in [-1] * 5 + [1_000] * 20:
        send(partition, [b"value"], timestamp=timestamp, wall_ms=stage.clock.wall_ms())
        stage.replicas.effects.perform(partition)
        await asyncio.sleep(0.2)
    await stage.settle()
    first, *later = decode_head(stage.objects.objects[stage.keys("manifests/")[-1]]).segments
    assert (first.end_offset, first.max_timestamp) == (5, -1)
    assert 0 < len(later) < 8
