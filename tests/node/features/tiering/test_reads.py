"""Tests that reads from the object store match those of an identical topic that is not tiered."""

import asyncio
import random

import pytest

from quorumlog.local.memory.objects import ObjectFaults
from quorumlog.metadata.records import PartitionChange
from quorumlog.metadata.requests import TrimRemote
from quorumlog.node.features.tiering.cache import DIRECTORY
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.errors import ClusterError
from tests.node.features.tiering.stage import MERGING, TieringHarness, on_virtual_time
from tests.partitions.searching import at_once
from tests.partitions.stage import joined, send
from tests.partitions.transactions import end, write
from tests.sorting import slow_except

LARGE = MERGING | {"remote_object_bytes": 80_000, "remote_cache_bytes": 80_000, "remote_merge_objects": 2}


async def twins(stage: TieringHarness, rng: random.Random):
    """Write the same random records to a tiered and a plain topic, and return both partitions.

    The logs have unordered timestamps, several leader epochs, and transactions that span objects.
    """
    both = await stage.topic(), await stage.topic("twin", {"retention.ms": "-1"})
    sequences = dict.fromkeys(range(3), 0)
    for _ in range(150):
        chance, producer, timestamp = rng.random(), rng.randrange(3), rng.randrange(5_000)
        values = [rng.randbytes(rng.choice((10, 300)))] * rng.choice((1, 3))
        for partition in both:
            if chance < 0.5:
                send(partition, values, timestamp=timestamp)
            elif chance < 0.85:
                write(partition, values, producer_id=producer, sequence=sequences[producer])
            elif chance < 0.97:
                end(partition, producer_id=producer, commit=chance < 0.9)
            else:
                epochs = partition.partition_epoch + 1, partition.leader_epoch + 1
                stage.commit([PartitionChange(partition.topic_id, 0, epochs[0], leader_epoch=epochs[1])])
            stage.replicas.effects.perform(partition)
        sequences[producer] += len(values) * (0.5 <= chance < 0.85)
        await asyncio.sleep(0.1)
    await stage.settle()
    return both


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("settings", [{}, {"remote_page_objects": 2}, LARGE])
@pytest.mark.parametrize("seed", slow_except([0], range(4)))
@on_virtual_time
async def test_each_offset_and_time_reads_as_without_tiering(seed: int, settings: dict) -> None:
    rng, stage = random.Random(seed), TieringHarness(**{"remote_cache_bytes": 6_000} | settings)
    tiered, twin = await twins(stage, rng)
    assert 50 < tiered.log.start_offset <= tiered.tier.end_offset == twin.last_stable_offset
    assert (stage.tiering.shared.merged_objects > 0) == (settings is LARGE)
    for offset in range(twin.last_stable_offset):
        read = await stage.read(tiered, offset, rng.choice((1, 700, 9_000)), isolation_committed=True)
        expected = twin.reader.read(offset, max_bytes=1 << 20, isolation_committed=True)
        assert joined(read.buffers) == joined(expected.buffers)[: read.size] != b""
        assert (read.aborted, read.log_start_offset) == (twin.reader.aborted_between(offset, read.next_offset), 0)
        assert tiered.reader.epoch_at(offset) == twin.reader.epoch_at(offset)
        assert stage.tiering.cache.size <= stage.config.remote_cache_bytes
    for start in (0, 31):
        stage.decide(TrimRemote(tiered.topic_id, 0, tiered.leader_epoch, start))
        twin.appender.delete_records(start)
        for timestamp in (*range(0, 5_000, 250), *range(4_900, 5_010, 10)):
            assert await stage.search(tiered.reader.search_time(timestamp)) == at_once(twin.reader.search_time(timestamp))
        assert await stage.search(tiered.reader.search_max_time()) == at_once(twin.reader.search_max_time())
    with pytest.raises(ClusterError, match="offset 30 is out of range; the log has 31 to"):
        await stage.read(tiered, 30)


@on_virtual_time
async def test_a_reader_needs_each_object_once_and_rarely_waits_for_it() -> None:
    stage = TieringHarness()
    partition = await stage.topic()
    stage.fill(partition, 300)
    await stage.settle()
    stage.objects.faults = ObjectFaults(delay_s=0.1)
    gets, started = stage.objects.requests["get"], stage.clock.now()
    data = await stage.read_all(partition)
    assert [header.base_offset for _, header in iterate_headers(data)] == list(range(300))
    assert 40 < stage.objects.requests["get"] - gets <= len(stage.keys("segments/"))
    assert stage.clock.now() - started < 0.6


@on_virtual_time
async def test_a_search_by_time_downloads_one_object() -> None:
    stage = TieringHarness()
    partition = await stage.topic()
    for timestamp in range(100):
        send(partition, [bytes(200)], timestamp=timestamp)
    stage.fill(partition, 0)
    await stage.settle()
    gets = stage.objects.requests["get"]
    assert await stage.search(partition.reader.search_time(60)) == (60, 60)
    assert stage.objects.requests["get"] == gets + 1


@on_virtual_time
async def test_a_damaged_object_is_not_served_and_is_named() -> None:
    stage = TieringHarness()
    partition = await stage.topic()
    stage.fill(partition, 20)
    await stage.settle()
    key = stage.keys("segments/")[0]
    sound = stage.objects.objects[key]
    stage.objects.objects[key] = sound[:7] + b"\x09" + sound[8:]  # the CRC of a batch does not cover its offset
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(stage.read(partition, 0), 5.0)
    assert (stage.tiering.state, partition.damage) == ("failing", None)
    assert stage.tiering.error.startswith(f"{stage.objects.url}/{key} is damaged")
    stage.objects.objects[key] = sound
    assert sound.startswith(joined((await stage.read(partition, 0)).buffers))


@on_virtual_time
async def test_a_damaged_copy_in_the_cache_is_downloaded_again() -> None:
    stage = TieringHarness()
    partition = await stage.topic()
    stage.fill(partition, 20)
    await stage.settle()
    data = await stage.read_all(partition)
    for name in stage.disk.list(DIRECTORY):
        stage.disk.corrupt(f"{DIRECTORY}/{name}", 100)
    assert await stage.read_all(partition) == data
    assert partition.damage is None


@on_virtual_time
async def test_more_readers_than_the_cache_has_room_for_all_finish() -> None:
    stage = TieringHarness(remote_cache_bytes=2_000)
    partitions = [await stage.topic(f"t{number}") for number in range(5)]
    for partition in partitions:
        stage.fill(partition, 30)
    await stage.settle()
    read = await asyncio.wait_for(asyncio.gather(*map(stage.read_all, partitions)), 60.0)
    assert [len(list(iterate_headers(data))) for data in read] == [30] * 5


@on_virtual_time
async def test_prefetching_does_not_keep_out_a_large_object() -> None:
    stage = TieringHarness(remote_cache_bytes=6_000)
    partition = await stage.topic()
    for _ in range(3):
        send(partition, [bytes(5_900)])
        stage.fill(partition, 12)
    await stage.settle()
    read = await asyncio.wait_for(asyncio.gather(stage.read_all(partition), stage.read(partition, 13)), 20.0)
    assert len(list(iterate_headers(read[0]))) == 39


@on_virtual_time
async def test_a_reader_of_committed_records_waits_for_one_object() -> None:
    stage = TieringHarness()
    partition = await stage.topic()
    write(partition, [b"aborted"], producer_id=1)
    stage.fill(partition, 200)
    end(partition, producer_id=1, commit=False)
    stage.fill(partition, 0)
    await stage.settle()
    stage.objects.faults = ObjectFaults(delay_s=0.1)
    read = await asyncio.wait_for(stage.read(partition, 0, isolation_committed=True), 0.15)
    assert [(one.producer_id, one.first_offset, one.last_offset) for one in read.aborted] == [(1, 0, 201)]


@on_virtual_time
async def test_readers_that_return_only_every_few_seconds_get_their_objects() -> None:
    """Readers that poll only every few seconds make progress despite a small cache.

    The fetches of one connection behave like this, because they are served one after another.
    """
    stage = TieringHarness(remote_cache_bytes=2_000)
    partitions = [await stage.topic(f"t{number}") for number in range(4)]
    for partition in partitions:
        stage.fill(partition, 30)
    await stage.settle()
    offsets = dict.fromkeys(partitions, 0)
    for _ in range(40):
        for partition, offset in offsets.items():
            offsets[partition] = partition.reader.read(offset, max_bytes=5_000).next_offset
            await asyncio.sleep(0.5)
    assert list(offsets.values()) == [30] * 4


@on_virtual_time
async def test_a_damaged_object_is_downloaded_rarely_and_stays_a_failure_beside_sound_ones() -> None:
    stage = TieringHarness()
    partition = await stage.topic()
    stage.fill(partition, 40)
    await stage.settle()
    key = stage.keys("segments/")[0]
    stage.objects.objects[key] = bytes(100_000)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(stage.read(partition, 0), 300.0)
    assert stage.tiering.cache.downloaded_bytes < 15 * 100_000
    assert (await stage.read(partition, 20)).size
    assert stage.tiering.failing_s > 297  # the scrubber confirms it first


@pytest.mark.parametrize("seed", range(2))
@on_virtual_time
async def test_each_leader_epoch_ends_as_without_tiering(seed: int) -> None:
    tiered, twin = await twins(TieringHarness(), random.Random(seed))
    assert len(tiered.log.epochs.epochs) + 1 < len(twin.log.epochs.epochs)
    for epoch in range(twin.leader_epoch + 2):
        assert tiered.reader.offset_for_leader_epoch(epoch) == twin.reader.offset_for_leader_epoch(epoch)


@on_virtual_time
async def test_only_the_end_of_an_old_epoch_waits_for_the_manifest() -> None:
    stage = TieringHarness()
    partition = await stage.topic()
    for epoch in (1, 2, 3):
        stage.fill(partition, 20)
        await stage.settle()
        stage.commit([PartitionChange(partition.topic_id, 0, partition.partition_epoch + 1, leader_epoch=epoch)])
    assert partition.reader.offset_for_leader_epoch(2) == (2, 60)
    with pytest.raises(ClusterError, match="has not loaded"):
        partition.reader.offset_for_leader_epoch(0)
    await stage.settle(1)
    assert partition.reader.offset_for_leader_epoch(0) == (0, 20)
