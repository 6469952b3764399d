"""Tests the one order of logs after outages and unclean elections, and what happens to the tails that lose."""

import asyncio
import copy
from itertools import permutations
from pathlib import Path
from unittest.mock import patch

import pytest

from quorumlog.host.ports import StorageError, WriteBatch
from quorumlog.node.offline.log_files.stray_records import StrayRecords
from quorumlog.node.offline.log_files.strays import find_strays
from quorumlog.node.repair.diverged_logs import ATTEMPTS_MAX, RETRY_PAUSE_S, DivergedLogs
from quorumlog.node.repair.stray_names import is_tail
from quorumlog.node.repair.strays import TAIL_KEPT_MS
from quorumlog.partitions.log.segment import Segment
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.records.record import Record
from tests.node.cluster import TOPIC, skip
from tests.node.repair.damaged_logs import delete_records, place_of
from tests.node.replication.stale_disks import (
    EARLY,
    LATE,
    NEW,
    kill,
    put_disk,
    served,
    set_aside,
    start_and_catch_up,
    state_of,
    two_histories,
    write,
)
from tests.node.replication.without_journal import forget_high_watermark, run_without_journal

UNCOMMITTED = b"uncommitted"


def disk_of(machine):
    return copy.deepcopy((machine._disk, machine._store))


def kept_tails(machine):
    return [name for name in machine._disk.list("stray") if is_tail(name)]


async def create(cluster, replicas, min_isr=2):
    await cluster.create("t", replicas, settings={"min.insync.replicas": str(min_isr), "retention.ms": "-1"})
    await write(cluster, EARLY)
    await asyncio.sleep(3)


async def append_alone(cluster, value):
    """Let the leader append a record that reaches no follower. Its links to them stay cut."""
    leader = state_of(cluster).leader
    for node_id in cluster.keys() - {1, leader}:
        cluster.network.cut_both(leader, node_id)
    await cluster[leader].write_uncommitted("t", [Record(timestamp=1, value=value)])


async def fail(cluster, *node_ids):
    """Kill nodes that have stored no high watermark, and repair all links. If there are several, the controller restarts, too."""
    disks = {node_id: disk_of(cluster[node_id]) for node_id in (1, *node_ids)}
    keys = {node_id: cluster[node_id].partition("t").log.keys for node_id in node_ids}
    for node_id in node_ids:
        cluster.network.cut_both(1, node_id)
    if len(node_ids) > 1:
        await cluster[1].stop()
        put_disk(cluster[1], disks[1])
    for node_id in node_ids:
        await cluster[node_id].stop()
        put_disk(cluster[node_id], disks[node_id])
        forget_high_watermark(cluster[node_id]._store, keys[node_id])
    if cluster[1].node is None:
        await cluster[1].start()
    await asyncio.sleep(3)  # they are silent, and leave the ISR together
    for node_id, other in permutations(cluster, 2):
        cluster.network.heal_link(node_id, other)


async def elect_uncleanly(cluster):
    election = {"election_type": 1, "topic_partitions": [{"topic": "t", "partitions": [0]}], "timeout_ms": 1000}
    await cluster[1].ask(ApiKey.ELECT_LEADERS, 2, election)


@pytest.mark.parametrize("min_isr", [1, 2])
def test_the_later_epoch_leads_after_an_outage(min_isr, tmp_path):
    async def script(cluster):
        await create(cluster, [2, 3], min_isr=1)
        await append_alone(cluster, UNCOMMITTED)
        await fail(cluster, 2)
        older_disk = disk_of(cluster[2])
        await write(cluster, LATE)
        await start_and_catch_up(cluster, 2)
        await cluster.configure(TOPIC, "t", {"min.insync.replicas": str(min_isr)})
        assert (state_of(cluster).isr, kept_tails(cluster[2])) == ((2, 3), []), "an ordinary failover keeps no tail"
        await fail(cluster, 2, 3)
        put_disk(cluster[2], older_disk)
        await cluster[2].start()
        await asyncio.sleep(1)
        await start_and_catch_up(cluster, 3)
        assert (state_of(cluster).isr, served(cluster)) == ((2, 3), EARLY + LATE)
        assert set_aside(cluster[2], tmp_path) == [UNCOMMITTED]

    run_without_journal(script, node_count=3)


@pytest.mark.slow
def test_a_later_epoch_outside_the_isr_does_not_replace_a_complete_log():
    """Node 2 commits its record of epoch 0 after node 3 has appended one of a later epoch, as in Figure 8 of the Raft paper."""

    async def script(cluster):
        await create(cluster, [2, 3, 4])
        await append_alone(cluster, LATE[0])
        await fail(cluster, 2, 3, 4)
        await start_and_catch_up(cluster, 3)
        await asyncio.sleep(10)
        await append_alone(cluster, UNCOMMITTED)
        await fail(cluster, 3)
        await start_and_catch_up(cluster, 2)
        await start_and_catch_up(cluster, 4)
        assert (state_of(cluster).isr, served(cluster)) == ((2, 4), [*EARLY, LATE[0]])
        await fail(cluster, 2, 4)
        await cluster[2].start()
        await start_and_catch_up(cluster, 3)
        assert (state_of(cluster).isr, served(cluster)) == ((2, 3), [*EARLY, LATE[0]])

    run_without_journal(script, node_count=4)


@pytest.mark.slow
def test_a_tail_is_reported_if_an_older_disk_has_continued_alone(tmp_path):
    """No disk knows that LATE is committed, and the replica that has it never meets the leader that lacked it."""

    async def script(cluster):
        await create(cluster, [3, 2], min_isr=1)
        older_disk = disk_of(cluster[2])
        await write(cluster, LATE)
        await fail(cluster, 2, 3)
        put_disk(cluster[2], older_disk)
        await cluster[2].start()
        await asyncio.sleep(11)
        await write(cluster, NEW)
        moves = [{"name": "t", "partitions": [{"partition_index": 0, "replicas": [4, 2, 3]}]}]
        await cluster[1].ask(ApiKey.ALTER_PARTITION_REASSIGNMENTS, 0, {"topics": moves, "timeout_ms": 1_000})
        await asyncio.sleep(3)
        await cluster[2].stop()
        await start_and_catch_up(cluster, 3)
        assert (state_of(cluster).leader, served(cluster), set_aside(cluster[3], tmp_path)) == (4, EARLY + NEW, LATE)
        assert cluster[3].node.strays.diverged_count() == 1

    run_without_journal(script, node_count=4)


def test_a_leader_warns_if_only_a_replica_that_was_out_of_sync_has_confirmed_its_log(caplog):
    async def script(cluster):
        await create(cluster, [2, 3, 4])
        await fail(cluster, 4)
        await write(cluster, LATE)
        await fail(cluster, 2, 3)
        await cluster[2].start()
        await start_and_catch_up(cluster, 4)
        assert state_of(cluster).isr == (2, 4)

    run_without_journal(script, node_count=4)
    assert "continues with its own log of 1 partition: no other complete replica has returned" in caplog.text


async def lose_on_two_disks(cluster):
    await create(cluster, [4, 2, 3])
    older_disks = {node_id: disk_of(cluster[node_id]) for node_id in (2, 3)}
    await write(cluster, LATE)
    await fail(cluster, 2, 3, 4)
    for node_id, older_disk in older_disks.items():
        put_disk(cluster[node_id], older_disk)
        await cluster[node_id].start()
    await asyncio.sleep(3)
    await write(cluster, NEW)


@pytest.mark.slow
def test_a_tail_is_kept_for_a_week_if_two_disks_have_lost_it(tmp_path):
    """The same happens after each outage under load, with a tail that was never committed. So health must not report it."""

    async def script(cluster):
        await lose_on_two_disks(cluster)
        await start_and_catch_up(cluster, 4)
        assert (state_of(cluster).isr, set_aside(cluster[4], tmp_path)) == ((2, 3, 4), LATE)
        assert cluster[4].node.strays.diverged_count() == 0
        for time_ms, tail_count in ((TAIL_KEPT_MS - 3_600_000, 1), (7_200_000, 0)):
            await skip(cluster, time_ms)
            await asyncio.sleep(70)  # the clocks are compared
            cluster[4].node.strays.limit_tails()
            assert len(kept_tails(cluster[4])) == tail_count

    run_without_journal(script, node_count=4)


def test_a_tail_without_room_does_not_keep_its_replica_out():
    async def script(cluster):
        await lose_on_two_disks(cluster)
        with patch("quorumlog.node.replication.node_health.disk_space.DiskSpace.can_rewrite", return_value=False):
            await start_and_catch_up(cluster, 4)
        assert (state_of(cluster).isr, kept_tails(cluster[4])) == ((2, 3, 4), [])

    run_without_journal(script, node_count=4)


@pytest.mark.slow
def test_two_torn_tails_continue_without_the_third_replica():
    async def script(cluster):
        await create(cluster, [4, 2, 3])
        paths = {node_id: cluster[node_id].partition("t").log.active.path for node_id in (2, 3)}
        await fail(cluster, 2, 3, 4)
        for node_id, path in paths.items():
            cluster[node_id]._disk.open(path).append([bytes(300)])
        await cluster[2].start()
        await asyncio.sleep(30)
        assert state_of(cluster).leader == -1, "one damaged disk could hide a committed record"
        await cluster[3].start()
        await asyncio.sleep(15)
        await write(cluster, NEW)
        assert (state_of(cluster).isr, served(cluster)) == ((2, 3), EARLY + NEW)

    run_without_journal(script, node_count=4)


@pytest.mark.slow
@pytest.mark.parametrize("is_first_damaged", [False, True])
def test_an_unclean_election_ends_with_the_best_running_log(is_first_damaged):
    async def script(cluster):
        await cluster.create("t", [2, 3, 4, 5], settings={"min.insync.replicas": "1", "retention.ms": "-1"})
        await write(cluster, EARLY)
        place, keys = place_of(cluster[2], len(EARLY) - 1), cluster[2].partition("t").log.keys
        for node_id, value in zip((2, 3, 4), LATE, strict=False):
            await fail(cluster, node_id)
            await write(cluster, [value])
        await fail(cluster, 5)
        if is_first_damaged:
            cluster[2]._disk.corrupt(*place)
            forget_high_watermark(cluster[2]._store, keys)
        for node_id in (2, 3, 4):
            await cluster[node_id].start()
        await elect_uncleanly(cluster)
        await asyncio.sleep(5)
        assert (state_of(cluster).isr, served(cluster)) == ((2, 3, 4), EARLY + LATE[:2])

    run_without_journal(script, node_count=5)


@pytest.mark.slow
def test_an_unclean_election_prefers_a_damaged_log_to_a_shorter_one():
    async def script(cluster):
        await cluster.create("t", [2, 3, 4], settings={"min.insync.replicas": "1", "retention.ms": "-1"})
        await fail(cluster, 2)
        await write(cluster, EARLY)
        await asyncio.sleep(3)
        place, keys = place_of(cluster[3], len(EARLY) - 2), cluster[3].partition("t").log.keys
        await cluster[3].stop()
        await fail(cluster, 4)
        cluster[3]._disk.corrupt(*place)
        batch = WriteBatch()
        batch.delete_range(keys.segment(0), keys.segment(1 << 40))  # recovery then reads the whole log
        cluster[3]._store.write(batch)
        for node_id in (2, 3):
            await cluster[node_id].start()
        assert cluster[3].partition("t").damage.is_certain
        await elect_uncleanly(cluster)
        await asyncio.sleep(15)
        assert state_of(cluster).leader == 3

    run_without_journal(script, node_count=4)


@pytest.mark.slow
def test_a_longer_log_that_has_missed_a_deletion_of_records_does_not_take_over():
    async def script(cluster):
        await create(cluster, [4, 2, 3])
        await append_alone(cluster, UNCOMMITTED)
        await fail(cluster, 4)
        await asyncio.sleep(3)
        assert not await delete_records(cluster[2], 2)
        await fail(cluster, 2, 3)
        await cluster[2].start()
        await start_and_catch_up(cluster, 4)
        await start_and_catch_up(cluster, 3)
        assert cluster[state_of(cluster).leader].partition("t").log.start_offset == 2

    run_without_journal(script, node_count=4)


@pytest.mark.slow
def test_records_are_not_saved_twice_after_a_crash_before_the_truncation(tmp_path):
    async def script(cluster):
        await two_histories(cluster)
        with patch.object(DivergedLogs, "_on_saved"):
            await start_and_catch_up(cluster, 3)
            await kill(cluster, 3)
        await cluster[2].stop()  # another leader epoch
        await cluster[2].start()
        await start_and_catch_up(cluster, 3)
        assert (state_of(cluster).isr, set_aside(cluster[3], tmp_path)) == ((2, 3), LATE)

    run_without_journal(script, node_count=3)


@pytest.mark.slow
def test_a_bad_sector_delays_the_copy_for_a_minute_and_costs_only_its_own_records(tmp_path):
    async def script(cluster):
        await two_histories(cluster)
        read = Segment.read
        with patch("quorumlog.node.repair.diverged_logs.DivergedLogs.on_diverged"):
            await start_and_catch_up(cluster, 3)
        path, bad_byte = place_of(cluster[3], len(EARLY + LATE) - 1, byte=300)

        def read_with_bad_sector(segment, position, size):
            if (
                segment.path == path
                and position <= bad_byte < position + size
                and segment not in cluster[2].partition("t").log.segments
            ):
                raise StorageError(f"{path}: input/output error")
            return read(segment, position, size)

        with patch.object(Segment, "read", read_with_bad_sector):
            await asyncio.sleep((ATTEMPTS_MAX - 1) * RETRY_PAUSE_S)
            assert state_of(cluster).isr == (2,)
            await asyncio.sleep(3 * RETRY_PAUSE_S)
        assert state_of(cluster).isr == (2, 3)
        assert set_aside(cluster[3], tmp_path) == EARLY + LATE[:-2], "the sector has parts of two batches"

    run_without_journal(script, node_count=3)


@pytest.mark.slow
@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_salvage_names_a_damaged_end_that_was_truncated_before_the_copy(is_damaged, tmp_path):
    async def script(cluster):
        await create(cluster, [3, 2], min_isr=1)
        older_disk = disk_of(cluster[2])
        await write(cluster, LATE)
        place = place_of(cluster[3], len(EARLY + LATE) - 1)
        await fail(cluster, 2, 3)
        put_disk(cluster[2], older_disk)
        await cluster[2].start()
        await asyncio.sleep(11)
        await write(cluster, NEW)
        if is_damaged:
            cluster[3]._disk.corrupt(*place)
        await start_and_catch_up(cluster, 3)
        assert set_aside(cluster[3], tmp_path) == LATE[: len(LATE) - is_damaged]
        (stray,) = find_strays(tmp_path)
        assert [str(gap) for gap in StrayRecords(Path(stray.directory)).gaps] == ["offsets from 11 on"] * is_damaged

    run_without_journal(script, node_count=3)
