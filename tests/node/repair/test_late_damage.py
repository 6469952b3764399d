"""Tests that a follower damaged after its recovery rejoins the ISR, and saves the records that only it has."""

import asyncio
from unittest.mock import patch

import pytest

from quorumlog.host.ports import PeerGone, StorageError
from quorumlog.node.repair.range_sources import RangeSources
from quorumlog.partitions.repair.diverged_copy import DivergedCopy
from quorumlog.partitions.results import Damage
from quorumlog.wire.giving_up import give_up_offset
from tests.node.cluster import on_nodes
from tests.node.repair.damaged_logs import (
    SETTINGS,
    VALUES,
    consume,
    corrupt_batch_at,
    delete_records,
    isr,
    leader,
    place_of,
    problem,
    scenario,
    stored,
    verify,
    wait_for_isr,
    write,
)
from tests.node.replication import stale_disks
from tests.node.replication.stale_disks import set_aside

FIRST_GIVEN_UP = 10
CORRUPT = 15
BASE_OFFSET_BYTE = 6
ONE_SEGMENT = {"segment_bytes": "1048576", "index_interval_bytes": "1000"}


def values_in_stray(machine):
    content = b"".join(machine._disk.read_file(path) for path in machine._disk.files("stray"))
    return [value for value in VALUES if content.count(value) == 2]  # as key and as value


async def give_up_beyond_the_followers_end(cluster):
    """Make the leader give up a corrupt range that begins in the stopped follower's log and ends beyond it."""
    await write(cluster, [b"lost" * 20, b"new"])
    for place in [place_of(leader(cluster), offset) for offset in range(FIRST_GIVEN_UP, len(VALUES) + 1)]:
        leader(cluster)._disk.corrupt(*place)
    await consume(cluster)
    assert not await delete_records(leader(cluster), give_up_offset(FIRST_GIVEN_UP))
    assert await consume(cluster) == [*VALUES[:FIRST_GIVEN_UP], b"new"]


async def crash_with_damage_that_recovery_misses(cluster, node_id):
    """Corrupt a node's last batch and an earlier batch that recovery does not read, and kill the node.

    Recovery stops at the last batch. The earlier one is read only when the last batch is truncated.
    """
    await asyncio.sleep(30)  # for a snapshot, so that recovery reads only the end
    corrupt_batch_at(cluster[node_id], len(VALUES) - 1, BASE_OFFSET_BYTE)
    corrupt_batch_at(cluster[node_id], CORRUPT)
    await stale_disks.kill(cluster, node_id)


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("is_disk_full", [False, True], ids=["room", "full disk"])
def test_a_log_that_ends_inside_a_given_up_range_continues(is_disk_full, tmp_path):
    async def script(cluster):
        await cluster[2].stop()
        await give_up_beyond_the_followers_end(cluster)
        await cluster[2].start()
        if is_disk_full:
            with patch.object(cluster[2].node.diverged_logs, "_has_room", lambda _: False):
                await asyncio.sleep(30)
            assert (isr(cluster), stored(cluster[2])) == ({1}, VALUES)
            assert "stray/" in problem(cluster[2])
        await wait_for_isr(cluster, {1, 2}, timeout_s=30)
        assert (isr(cluster), stored(cluster[2])) == ({1, 2}, stored(cluster[1]))
        assert stale_disks.set_aside(cluster[2], tmp_path) == VALUES[FIRST_GIVEN_UP:]

    scenario(2, **ONE_SEGMENT)(script, [1, 2])


@pytest.mark.slow
def test_a_log_that_is_corrupt_inside_a_given_up_range_continues():
    async def script(cluster):
        await crash_with_damage_that_recovery_misses(cluster, 2)
        await give_up_beyond_the_followers_end(cluster)
        await cluster[2].start()
        await wait_for_isr(cluster, {1, 2}, timeout_s=30)
        assert isr(cluster) == {1, 2}
        assert stored(cluster[2]) == stored(cluster[1])
        assert values_in_stray(cluster[2]) == VALUES[FIRST_GIVEN_UP:CORRUPT] + VALUES[CORRUPT + 1 : -1]

    scenario(2, **ONE_SEGMENT)(script, [1, 2])


@on_nodes(3, **SETTINGS | ONE_SEGMENT)
async def test_the_records_behind_the_damage_survive_an_unclean_election(cluster):
    await cluster.create("t", [3, 2], settings={"unclean.leader.election.enable": "true", "retention.ms": "-1"})
    await write(cluster, VALUES[:CORRUPT])
    await cluster[2].stop()
    await write(cluster, VALUES[CORRUPT:])
    await crash_with_damage_that_recovery_misses(cluster, 3)
    await stale_disks.start_and_catch_up(cluster, 2)
    await write(cluster, [b"new"])
    await cluster[3].start()
    await wait_for_isr(cluster, {2, 3}, timeout_s=30)
    assert (isr(cluster), stored(cluster[3])) == ({2, 3}, [*VALUES[:CORRUPT], b"new"])
    assert values_in_stray(cluster[3]) == VALUES[CORRUPT + 1 : -1]


@pytest.mark.slow
@on_nodes(3, **SETTINGS | ONE_SEGMENT)
async def test_the_same_offsets_are_set_aside_twice_in_one_leader_epoch(cluster):
    await cluster.create("t", [3, 2], settings={"unclean.leader.election.enable": "true", "retention.ms": "-1"})
    await write(cluster, VALUES[:FIRST_GIVEN_UP])
    await cluster[2].stop()
    await write(cluster, [b"of the first history"])
    await stale_disks.kill(cluster, 3)
    await stale_disks.start_and_catch_up(cluster, 2)
    await write(cluster, VALUES[FIRST_GIVEN_UP:])
    await stale_disks.start_and_catch_up(cluster, 3)
    await cluster[3].stop()
    await give_up_beyond_the_followers_end(cluster)
    await stale_disks.start_and_catch_up(cluster, 3)
    assert cluster[3].node.strays.diverged_count() == 2
    assert values_in_stray(cluster[3]) == VALUES[FIRST_GIVEN_UP:]


def remove_file(disk, segment):
    disk.delete(segment.path)


def fail_next_open(disk, _segment):
    def fail_once(path):
        del disk.open
        raise StorageError(f"cannot open {path}: too many open files")

    disk.open = fail_once


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("fault", [remove_file, fail_next_open])
def test_a_fault_of_the_copied_file_costs_no_record(fault):
    faults, copy_segment = [fault], DivergedCopy._copy

    def copy_after_fault(self, segment, *place):
        if faults:
            faults.pop()(self._partition.log.disk, segment)
        yield from copy_segment(self, segment, *place)

    async def script(cluster):
        await cluster[2].stop()
        await give_up_beyond_the_followers_end(cluster)
        await cluster[2].start()
        await wait_for_isr(cluster, {1, 2}, timeout_s=30)
        assert (faults, isr(cluster), values_in_stray(cluster[2])) == ([], {1, 2}, VALUES[FIRST_GIVEN_UP:])

    with patch.object(DivergedCopy, "_copy", copy_after_fault):
        scenario(2, **ONE_SEGMENT)(script, [1, 2])


def test_a_lost_call_to_the_leader_sets_nothing_aside():
    errors, responses = [PeerGone("reset")], RangeSources._responses

    def lose_one_check(self, node, partition, request):
        if errors and request.only_checks and request.high_watermark and not partition.log.ends_at_damage:
            raise errors.pop()
        return responses(self, node, partition, request)

    async def script(cluster):
        await crash_with_damage_that_recovery_misses(cluster, 2)
        await stale_disks.start_and_catch_up(cluster, 2)
        assert (errors, stored(cluster[2]), values_in_stray(cluster[2])) == ([], VALUES, [])

    with patch.object(RangeSources, "_responses", lose_one_check):
        scenario(2, **ONE_SEGMENT)(script, [1, 2])


@pytest.mark.slow
def test_a_compacted_replica_saves_the_records_that_its_leader_has_given_up(tmp_path):
    async def script(cluster):
        await cluster[3].stop()
        corrupt_batch_at(cluster[2], 5)
        await verify(cluster)
        cluster[2].node.range_repairs.give_up(cluster[2].partition("t"), 5)
        await asyncio.sleep(5)
        await cluster[3].start()
        follower = cluster[3].partition("t")
        follower.status.note_damage(Damage(2, "an earlier batch is invalid"))
        cluster[3].node.replicas.effects.perform(follower)
        await asyncio.sleep(20)
        assert (isr(cluster), VALUES[5] in stored(cluster[3])) == ({2, 3}, False)
        assert (VALUES[5] in set_aside(cluster[3], tmp_path), cluster[3].node.strays.diverged_count()) == (True, 1)

    scenario(3)(script, [2, 3], {"cleanup.policy": "compact"})
