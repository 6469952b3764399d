"""Tests that nodes on virtual time repair corrupt ranges from each other, and never destroy the last copy."""

import asyncio
import copy
from unittest.mock import patch

import pytest

from quorumlog.partitions.repair import segment_patcher, steps
from quorumlog.partitions.repair.patching import PATCHED_PATH
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.giving_up import give_up_offset
from tests.node.repair.damaged_logs import (
    VALUES,
    consume,
    corrupt_batch_at,
    corrupt_offsets,
    delete_records,
    isr,
    leader,
    place_of,
    problem,
    restart_and_scan,
    scenario,
    stored,
    verify,
    write,
)

# Where a batch is hit: offset, length, leader epoch, magic, CRC, last offset delta, and a record.
FIELDS = (7, 11, 15, 16, 18, 26, 100)


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("byte", FIELDS)
@pytest.mark.parametrize("offsets", [(3, 9, 23), (7, 8, 9)], ids=["apart", "adjacent"])
def test_replicas_that_are_damaged_in_different_batches_repair_each_other(offsets, byte):
    async def script(cluster):
        for node_id, offset in zip((1, 2, 3), offsets, strict=True):
            corrupt_batch_at(cluster[node_id], offset, byte)
        assert await consume(cluster, seconds=2) == VALUES
        await write(cluster, [b"new"])
        await verify(cluster)
        assert (leader(cluster).node_id, isr(cluster)) == (1, {1, 2, 3})
        for machine in cluster.values():
            assert stored(machine) == [*VALUES, b"new"]
            assert machine.partition("t").log.truncations == 0
            assert not machine._disk.exists(PATCHED_PATH)

    scenario(3)(script, [1, 2, 3])


def test_one_range_is_pieced_together_from_two_replicas():
    async def script(cluster):
        places = [(1, 5), (1, 6), (2, 5), (3, 6)]
        for machine, place in [(cluster[node_id], place_of(cluster[node_id], offset)) for node_id, offset in places]:
            machine._disk.corrupt(*place)
        assert await consume(cluster) == VALUES

    scenario(3)(script, [1, 2, 3])


def test_a_repair_survives_a_power_cut():
    async def script(cluster):
        corrupt_batch_at(cluster[2], 9)
        assert await consume(cluster, seconds=1) == VALUES
        disk, store = copy.deepcopy((cluster[2]._disk, cluster[2]._store))
        await cluster[2].stop()
        disk.crash(power=True)
        store.crash(power=True)
        store.reopen()
        cluster[2]._disk, cluster[2]._store = disk, store
        await cluster[2].start()
        assert cluster[2].partition("t").recovery.damage is None
        assert stored(cluster[2]) == VALUES

    scenario(2)(script, [2, 1])


@pytest.mark.parametrize("fetched_bytes_max", [1, 1 << 20])
def test_a_removed_segment_file_is_fetched_again(fetched_bytes_max):
    async def script(cluster):
        cluster[2].partition("t").log.segments[1].close()  # an open file would be restored without a fetch
        cluster[2]._disk.delete(cluster[2].partition("t").log.segments[1].path)
        corrupt_batch_at(cluster[1], 20)  # so truncating node 2 would lose a record
        await verify(cluster)
        assert [stored(machine) for machine in cluster.values()] == [VALUES, VALUES]

    with (
        patch.object(segment_patcher, "FETCHED_BYTES_MAX", fetched_bytes_max),
        patch.object(steps, "FETCHED_BYTES_MAX", fetched_bytes_max),
    ):
        scenario(2)(script, [1, 2])


def test_a_partition_stays_usable_around_a_batch_corrupt_on_all_replicas():
    async def script(cluster):
        for machine in cluster.values():
            corrupt_batch_at(machine, 9)
        assert await consume(cluster) == VALUES[:9]
        assert (corrupt_offsets(cluster[1]), problem(cluster[1])) == ([(9, 10)], "node 2 lacks them")
        await write(cluster, [b"new"])
        assert await consume(cluster, 10) == [*VALUES[10:], b"new"]
        assert not await delete_records(cluster[1], 10)
        await asyncio.sleep(10)
        assert [machine.node.range_repairs.corrupt_partitions() for machine in cluster.values()] == [[], []]
        assert isr(cluster) == {1, 2}

    scenario(2)(script, [1, 2])


def test_a_range_that_is_given_up_on_one_replica_is_skipped_on_all():
    async def script(cluster):
        for machine in cluster.values():
            corrupt_batch_at(machine, 9)
        await consume(cluster)
        assert await delete_records(cluster[1], give_up_offset(8)) is ErrorCode.offset_out_of_range
        assert not await delete_records(cluster[1], give_up_offset(9))
        rest = VALUES[:9] + VALUES[10:]
        assert await consume(cluster) == rest
        assert [stored(machine) for machine in cluster.values()] == [rest, rest]

    scenario(2)(script, [1, 2])


def test_a_repair_waits_for_the_node_that_has_the_last_copy():
    async def script(cluster):
        await cluster[2].stop()
        await write(cluster, [b"new"])  # so node 2 returns as a replica that is not complete
        corrupt_batch_at(cluster[1], 9)
        assert await consume(cluster) == VALUES[:9]
        assert problem(cluster[1]) == "node 2 does not answer, and may have them"
        await cluster[2].start()
        assert await consume(cluster) == [*VALUES, b"new"]

    scenario(2)(script, [1, 2])


def test_a_restart_does_not_hide_a_corrupt_range():
    async def script(cluster):
        corrupt_batch_at(cluster[2], 9)
        await consume(cluster)
        await cluster[2].stop()
        await cluster[2].start()
        await asyncio.sleep(1)
        assert corrupt_offsets(cluster[2]) == [(9, 10)]

    scenario(2)(script, [2])


def test_replicas_whose_recovery_stops_at_different_batches_repair_each_other():
    async def script(cluster):
        await restart_and_scan(cluster, {2: 3, 3: 15})
        assert await consume(cluster, seconds=20) == VALUES
        await write(cluster, [b"new"])
        assert isr(cluster) == {2, 3}
        assert [stored(cluster[node_id]) for node_id in (2, 3)] == 2 * [[*VALUES, b"new"]]

    scenario(3)(script, [2, 3])


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("offset", [3, 23])
def test_the_only_replica_gives_up_what_its_recovery_has_found(offset):
    async def script(cluster):
        await restart_and_scan(cluster, {2: offset})
        await asyncio.sleep(5)
        assert corrupt_offsets(cluster[2]) == [(offset, offset + 1)]
        assert not await delete_records(cluster[2], give_up_offset(offset))
        await asyncio.sleep(5)
        await write(cluster, [b"new"])
        assert await consume(cluster) == [*VALUES[:offset], *VALUES[offset + 1 :], b"new"]
        assert cluster[2].partition("t").log_end_offset == len(VALUES) + 1

    scenario(2)(script, [2])


def test_a_replica_without_room_for_a_copy_is_truncated_only_when_its_leader_is_intact():
    async def script(cluster):
        corrupt_batch_at(cluster[2], 3)
        corrupt_batch_at(cluster[1], 15)
        with patch.object(cluster[2].node.range_repairs._patcher, "_has_room", lambda _: False):
            await verify(cluster)
        assert cluster[2].partition("t").log.truncations == 1
        assert [stored(machine) for machine in cluster.values()] == [VALUES, VALUES]

    scenario(2)(script, [1, 2])


def test_the_bucket_repairs_the_only_replica():
    async def script(cluster):
        await asyncio.sleep(10)
        assert cluster[1].partition("t").tier.end_offset > 9
        corrupt_batch_at(cluster[1], 9)
        assert await consume(cluster) == VALUES
        assert stored(cluster[1]) == VALUES

    play = scenario(1, remote_storage_url="s3://bucket/logs", remote_upload_interval_ms="1000")
    play(script, [1], {"remote.storage.enable": "true", "local.retention.ms": "-1"})


def test_a_compacted_replica_takes_a_copy_of_the_same_size():
    async def script(cluster):
        corrupt_batch_at(cluster[1], 9)
        corrupt_batch_at(cluster[2], 15)
        await verify(cluster)
        assert [stored(machine) for machine in cluster.values()] == [VALUES, VALUES]
        assert [machine.partition("t").log.truncations for machine in cluster.values()] == [0, 0]

    scenario(2)(script, [1, 2], {"cleanup.policy": "compact"})


@pytest.mark.slow
@pytest.mark.parametrize("pause_s", [0, 0.3])
def test_giving_up_on_a_compacted_topic_keeps_each_batch_that_any_replica_has(pause_s):
    async def script(cluster):
        rotten = {1: (5, 6, 7), 2: (5, 6), 3: (6, 7)}
        for node_id, offsets in rotten.items():
            for offset in reversed(offsets):
                corrupt_batch_at(cluster[node_id], offset)
        await verify(cluster)
        for node_id, offsets in rotten.items():
            await delete_records(cluster[node_id], give_up_offset(offsets[0]))
            await asyncio.sleep(pause_s)
        await asyncio.sleep(10)
        assert [stored(machine) for machine in cluster.values()] == 3 * [VALUES[:6] + VALUES[7:]]

    scenario(3, segment_bytes="1048576")(script, [1, 2, 3], {"cleanup.policy": "compact"})
