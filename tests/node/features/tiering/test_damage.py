"""Tests of how tiered storage detects, repairs and reports missing or corrupt objects."""

import asyncio
from contextlib import suppress
from dataclasses import replace

import pytest

from quorumlog.host.ports import Volume
from quorumlog.local.memory.objects import ObjectFaults
from quorumlog.metadata.requests import TrimRemote
from quorumlog.node.features.tiering.cache import DIRECTORY
from quorumlog.node.replication.node_health.disk_space import DiskSpace
from quorumlog.partitions.delays.schedule import Schedule
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.metadata.given import alteration
from tests.node.features.tiering.stage import MERGING, TIERED, TieringHarness, on_virtual_time
from tests.partitions.appending import inspect_and_append
from tests.partitions.delays.stage import batch_of, record, replayed
from tests.partitions.stage import send
from tests.sorting import slow_except

SCRUBBING = {"remote_orphan_check_interval_ms": 2_000, "remote_scrub_interval_s": 10}
KEPT = TIERED | {"local.retention.bytes": "-1"}


def remove(stage: TieringHarness, key: str) -> bytes:
    return stage.objects.objects.pop(key)


def flip(stage: TieringHarness, key: str) -> bytes:
    sound = stage.objects.objects[key]
    stage.objects.objects[key] = sound[:7] + bytes([sound[7] ^ 1]) + sound[8:]
    return sound


def remove_with_cached_copy(stage: TieringHarness, key: str) -> bytes:
    stage.tiering.shared.cache.release(key, is_damaged=True)
    return remove(stage, key)


async def no_controller(_request, *, timeout_s: float):
    raise ClusterError(ErrorCode.request_timed_out, "no response")


async def uploaded(configs=TIERED, **settings):
    stage = TieringHarness(**{"remote_page_objects": 4, "remote_cache_bytes": 1_024} | settings)
    stage.fill(partition := await stage.topic(configs=configs), 60)
    await stage.settle()
    return stage, partition, await stage.read_all(partition)


async def from_the_store(stage: TieringHarness, partition) -> bytes:
    stage.decide(alteration("orders", {"local.retention.bytes": "0"}))
    stage.elect(partition)
    await stage.settle(3)
    assert partition.log.start_offset > 50
    assert stage.log_keys() == stage.listed(partition)
    return await stage.read_all(partition)


@on_virtual_time
async def test_no_record_leaves_the_disk_while_uploads_arrive_with_a_changed_bit() -> None:
    stage, partition, _ = await uploaded(remote_object_bytes=100_000)
    stage.objects.faults = ObjectFaults(flipped_bits=1)
    stage.fill(partition, 300)
    await stage.settle()
    assert (partition.tier.end_offset, stage.tiering.state) == (60, "failing")
    assert partition.log.start_offset <= 60


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("harm", [remove, flip])
@pytest.mark.parametrize("kind", ["segments/", "pages/", "manifests/", "topics/"])
@pytest.mark.parametrize("start", slow_except([3], [0, 3]))
@on_virtual_time
async def test_objects_are_written_again_from_the_local_log(harm, kind: str, start: int) -> None:
    stage, partition, _ = await uploaded(KEPT, **SCRUBBING)
    stage.decide(TrimRemote(partition.topic_id, 0, 0, start))
    data = await stage.read_all(partition)
    for key in stage.keys(kind):
        harm(stage, key)
    await stage.settle(25)
    assert (await from_the_store(stage, partition), stage.tiering.state) == (data, "ok")


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("harm", [remove, flip])
@pytest.mark.parametrize("kind", ["pages/", "manifests/"])
@on_virtual_time
async def test_a_new_leader_rebuilds_its_manifest_from_the_objects(harm, kind: str) -> None:
    stage, partition, data = await uploaded()
    stage.elect(partition)
    stage.fill(partition, 10)
    await stage.settle()
    data, segments, epochs = await stage.read_all(partition), stage.keys("segments/"), partition.tier.manifest.epochs
    harm(stage, stage.keys(kind)[-1])
    stage.elect(partition)
    assert await stage.read_all(partition) == data
    await stage.settle(3)
    assert (await from_the_store(stage, partition), stage.keys("segments/")) == (data, segments)
    assert (partition.tier.manifest.epochs, stage.tiering.state) == (epochs, "ok")


@pytest.mark.parametrize("harm", [remove, flip])
@pytest.mark.parametrize("remedy", ["put back", "delete"])
@on_virtual_time
async def test_a_loss_is_reported_by_each_leader_until_it_has_ended(harm, remedy: str) -> None:
    stage, partition, _ = await uploaded()
    sound = harm(stage, key := stage.keys("segments/")[1])
    stage.decide(alteration("orders", {"quorumlog.scrub.request": "1"}))
    for _ in range(3):
        await stage.settle(4)
        (loss,) = stage.tiering.losses
        assert (key in loss, loss.endswith("orders-0 lacks the offsets 6 to 11"), stage.tiering.state) == (True, True, "failing")
        stage.elect(partition)
    assert stage.tiering.shared.scrubbed_bytes < 1.5 * partition.tier.recorded.size  # the request was met once
    await stage.settle(4)
    if remedy == "delete":
        stage.decide(TrimRemote(partition.topic_id, 0, partition.leader_epoch, 12))
    else:
        stage.objects.objects[key] = sound
        stage.decide(alteration("orders", {"quorumlog.scrub.request": "2"}))
    await stage.settle(4)
    assert (stage.tiering.losses, stage.tiering.state) == ([], "ok")


@pytest.mark.parametrize("damaged_at", [None, 7, 8, 100])
@on_virtual_time
async def test_a_lost_object_is_written_again_from_the_cache_if_its_copy_is_sound(damaged_at: int | None) -> None:
    stage, partition, data = await uploaded(remote_cache_bytes=1 << 20)
    remove(stage, stage.keys("segments/")[1])
    for name in stage.disk.list(DIRECTORY) if damaged_at else ():
        stage.disk.corrupt(f"{DIRECTORY}/{name}", damaged_at)
    stage.decide(alteration("orders", {"quorumlog.scrub.request": "1"}))
    await stage.settle(4)
    if damaged_at:
        assert stage.tiering.error.endswith("lacks the offsets 6 to 11")
    else:
        assert (await from_the_store(stage, partition), stage.tiering.state) == (data, "ok")


@on_virtual_time
async def test_the_local_part_of_a_lost_object_is_saved_and_the_object_can_be_put_back() -> None:
    stage, partition, data = await uploaded(TIERED | {"local.retention.bytes": "8000"}, remote_object_bytes=100_000, **SCRUBBING)
    (key,), local_from = stage.keys("segments/"), partition.log.start_offset
    sound = remove_with_cached_copy(stage, key)
    await stage.settle()
    assert stage.tiering.error.endswith(f"lacks the offsets 0 to {local_from - 1}")
    stage.objects.objects[key] = sound
    await stage.settle()
    remove(stage, stage.keys("manifests/")[-1])  # its rebuild needs objects that do not overlap
    assert (await from_the_store(stage, partition), stage.tiering.state) == (data, "ok")


@on_virtual_time
async def test_merges_go_on_around_a_lost_object() -> None:
    stage = TieringHarness(**MERGING | {"remote_merge_objects": 12, "remote_page_objects": 512})
    await stage.trickle(partition := await stage.topic(), 10)
    flip(stage, key := stage.keys("segments/")[2])
    await stage.trickle(partition, 60)
    assert key in stage.tiering.error
    assert key in stage.listed(partition)
    assert len(stage.keys("segments/")) < 20


@on_virtual_time
async def test_the_cache_gives_way_to_records_and_reads_continue_on_a_full_disk() -> None:
    def cached() -> int:
        return sum(stage.disk.open(f"{DIRECTORY}/{name}").size() for name in stage.disk.list(DIRECTORY)) if stage else 0

    stage, free = None, 24_000
    space = DiskSpace(lambda: Volume(100_000, free - cached()), least_free=4_000)
    stage = TieringHarness(space=space)
    stage.fill(partition := await stage.topic(), 200)
    await stage.settle()
    data = await stage.read_all(partition)
    assert 7_000 < cached() <= 10_000
    while (free := free - 500) >= 4_000:
        assert space.try_reserve(500)
        assert (await stage.read(partition, free % 190)).size
        assert free - cached() >= 2_000
    free = 3_900
    assert (space.try_reserve(500), await stage.read_all(partition)) == (False, data)


@on_virtual_time
async def test_local_retention_waits_for_a_repair() -> None:
    stage, partition, data = await uploaded(KEPT, **SCRUBBING)
    remove(stage, stage.keys("segments/")[1])
    stage.objects.faults = ObjectFaults(read_only=True)
    await stage.settle(5)
    stage.decide(alteration("orders", {"local.retention.bytes": "0"}))
    await stage.settle()
    assert 0 < partition.log.start_offset <= 6
    stage.objects.faults = ObjectFaults()
    await stage.settle(20)
    assert await from_the_store(stage, partition) == data


@pytest.mark.parametrize("local_bytes", ["0", "1500"])
@on_virtual_time
async def test_the_parts_in_an_older_copy_of_the_bucket_replace_a_merged_object(local_bytes: str) -> None:
    settings = {"remote_merge_objects": 6, "remote_page_objects": 512, "remote_object_bytes": 50_000}
    stage, copy = TieringHarness(**MERGING | SCRUBBING | settings), {}
    partition = await stage.topic(configs=TIERED | {"local.retention.bytes": local_bytes})
    await stage.settle(1)
    for count in (5, 5, 5, 5, 5, 1):
        copy |= {key: stage.objects.objects[key] for key in stage.keys("segments/")}
        stage.fill(partition, count)
        await stage.settle(1)
    data, (key,) = await stage.read_all(partition), stage.keys("segments/")
    remove_with_cached_copy(stage, key)
    await stage.settle(5)
    assert stage.tiering.losses
    stage.objects.objects |= copy
    await stage.settle()
    assert (await stage.read_all(partition), stage.tiering.state, stage.log_keys()) == (data, "ok", stage.listed(partition))
    assert not copy.keys() & stage.objects.objects.keys()  # a late deletion of these keys must do no harm


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(
    "lost", [("manifests/", "segments/00000000000000000006"), ("pages/", "segments/00000000000000000006"), ("topics/",)]
)
@pytest.mark.parametrize("remedy", ["put back", "retention"])
@on_virtual_time
async def test_objects_that_are_lost_with_their_entries_become_a_gap(lost: tuple[str, ...], remedy: str) -> None:
    stage, partition, _ = await uploaded(**SCRUBBING)
    stage.elect(partition)
    stage.fill(partition, 10)
    await stage.settle()
    data, copy = await stage.read_all(partition), {key: remove(stage, key) for part in lost for key in stage.keys(part)}
    stage.elect(partition)
    stage.fill(partition, 10)
    await stage.settle(60)
    assert (partition.tier.end_offset, len(stage.tiering.losses)) == (80, 1)
    if len(lost) > 1:
        assert stage.tiering.error.endswith("lacks the offsets 6 to 11")
        assert all([(await stage.read(partition, offset)).size for offset in (0, 12)])
    if remedy == "retention":
        stage.decide(alteration("orders", {"retention.ms": "1000"}))
        await stage.settle(20)
        assert (partition.log_start_offset, stage.tiering.state) == (80, "ok")
    else:
        stage.objects.objects |= copy
        await stage.settle()
        assert (await from_the_store(stage, partition)).startswith(data)
        assert (partition.tier.manifest.epochs, stage.tiering.state) == (((0, 0), (1, 60), (2, 70)), "ok")


@on_virtual_time
async def test_a_rebuild_takes_no_upload_that_an_unclean_election_has_dropped() -> None:
    first, old, _ = await uploaded()
    first.request = no_controller
    send(old, [b"dropped" * 200])
    first.fill(old, 0)
    await first.settle(4)
    await first.tiering.close()
    first.elect(old)
    dropped = {key: data for key, data in first.objects.objects.items() if b"dropped" in data}
    stage = TieringHarness(first.objects, image=first.cluster.image)
    stage.fill(partition := await stage.partition(), 1)
    await stage.settle()
    for key in (stage.keys("segments/")[-1], *stage.keys("manifests/")):
        remove(stage, key)
    stage.objects.objects |= dropped
    stage.elect(partition)
    await stage.settle()
    assert (partition.tier.end_offset, stage.tiering.state) == (61, "ok")
    assert dropped.keys() - stage.listed(partition) == dropped.keys() != set()


@on_virtual_time
async def test_a_former_leader_reports_no_loss() -> None:
    stage, partition, _ = await uploaded()
    stage.request = stage.request_with_index = no_controller
    remove(stage, stage.keys("segments/")[0])  # as a merge of the next leader does
    with suppress(TimeoutError):
        await asyncio.wait_for(stage.read(partition, 0), 20)
    assert (stage.tiering.losses, stage.keys("checks/")) == ([], [])


@on_virtual_time
async def test_one_wrong_download_is_no_loss() -> None:
    stage, _, _ = await uploaded()
    get, wrong = stage.objects.get, {stage.keys("segments/")[0]: b"wrong"}

    async def wrong_once(key: str) -> bytes:
        return wrong.pop(key, None) or await get(key)

    stage.objects.get = wrong_once
    stage.decide(alteration("orders", {"quorumlog.scrub.request": "1"}))
    await stage.settle()
    assert (wrong, stage.tiering.state) == ({}, "ok")


@on_virtual_time
async def test_an_object_without_room_on_the_disk_does_not_keep_out_smaller_ones() -> None:
    stage = TieringHarness(space=DiskSpace(lambda: Volume(100_000, 5_000), least_free=4_000))
    send(partition := await stage.topic(), [bytes(5_000)])
    stage.fill(partition, 40)
    await stage.settle()
    assert partition.reader.read(0, max_bytes=1).size == 0
    assert "the disk has no room" in stage.tiering.error
    assert (await asyncio.wait_for(stage.read(partition, 20), 5)).size


@on_virtual_time
async def test_a_gap_before_delivered_delayed_records_stops_no_upload() -> None:
    stage, partition, _ = await uploaded(TIERED | {"quorumlog.delay.enable": "true"})
    times = {"now": 0.0, "wall_ms": stage.clock.wall_ms()}
    delayed = replace(record(b"later", deliver_after_ms=500), timestamp=times["wall_ms"])
    inspect_and_append(partition, batch_of([delayed]), acks=1, **times)
    schedule = Schedule(partition)
    for _ in range(4):
        stage.fill(partition, 10)
        await stage.settle(3)
        replayed(schedule, partition.log_end_offset)
        if decided := schedule.decide(10**8) or schedule.next_cleanup_entry(10**8, is_compaction_requested=True):
            partition.appender.append_entry(*decided, **times)
    assert 0 < partition.tier.manifest.delays_end < partition.log.start_offset
    for kind in ("segments/", "manifests/"):
        remove(stage, stage.keys(kind)[0])
    stage.elect(partition)
    stage.fill(partition, 10)
    await stage.settle(60)
    assert partition.tier.end_offset == partition.log_end_offset


@on_virtual_time
async def test_some_parts_of_a_lost_object_are_used_and_the_object_can_still_be_put_back() -> None:
    stage = TieringHarness(
        **MERGING | SCRUBBING | {"remote_merge_objects": 6, "remote_page_objects": 512, "remote_object_bytes": 50_000}
    )
    partition, copy = await stage.topic(), {}
    for count in (0, 5, 5, 5, 5, 5, 1):
        copy = {key: stage.objects.objects[key] for key in stage.keys("segments/")[1:3]}
        stage.fill(partition, count)
        await stage.settle(1)
    data, (key,) = await stage.read_all(partition), stage.keys("segments/")
    whole = stage.objects.objects[key]
    remove_with_cached_copy(stage, key)
    stage.objects.objects |= copy
    await stage.settle()
    assert [*stage.tiering.led.get(partition).scrub.lost] == [(0, 5), (15, partition.log.start_offset)]
    assert (await stage.read(partition, 5)).size
    stage.objects.objects[key] = whole
    await stage.settle()
    assert (await stage.read_all(partition), stage.tiering.state, stage.log_keys()) == (data, "ok", stage.listed(partition))
