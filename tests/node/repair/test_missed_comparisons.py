"""Tests that a damaged replica that missed the log comparison after an outage keeps records only it may have."""

import asyncio
import copy
from unittest.mock import patch

import pytest

from quorumlog.node.repair.stray_names import diverged_name
from quorumlog.partitions.log.rebuild import rebuild
from tests.node.repair.damaged_logs import corrupt_batch_at, place_of, verify, wait_for_isr
from tests.node.replication.stale_disks import EARLY, LATE, NEW, kill, put_disk, served, set_aside, state_of, write
from tests.node.replication.without_journal import forget_high_watermark, run_without_journal

IN_EARLY, IN_LATE = 2, len(EARLY) + 2
VALID_LATE = LATE[:2] + LATE[3:]


async def form_isr_from_two_older_disks(cluster, corrupt_offset, *, is_checkpointed=True):
    """Restart nodes 2 and 3 from older disks so that they form the ISR while node 4 is damaged and disconnected.

    Only node 4 has the LATE records, above its high watermark.
    """
    await cluster.create("t", [2, 3, 4], settings={"min.insync.replicas": "2", "retention.ms": "-1"})
    await write(cluster, EARLY)
    older_disks = {node_id: copy.deepcopy((cluster[node_id]._disk, cluster[node_id]._store)) for node_id in (2, 3)}
    if not is_checkpointed:
        await asyncio.sleep(5)
    await write(cluster, LATE)
    if is_checkpointed:
        await asyncio.sleep(3)
    keys, batch = cluster[4].partition("t").log.keys, place_of(cluster[4], corrupt_offset)
    await kill(cluster, 2, 3, 4)
    if is_checkpointed:
        forget_high_watermark(cluster[4]._store, keys)
    cluster[4]._disk.corrupt(*batch)
    cluster.network.silence_s = 60  # node 4 must still wait for the corrupt batch when the link returns, so that it patches it
    for node_id, disk in older_disks.items():
        put_disk(cluster[node_id], disk)
        cluster.network.cut_both(node_id, 4)
    for node_id in (3, 4, 2):
        await cluster[node_id].start()
    await asyncio.sleep(12)  # the leader stops waiting for node 4
    assert state_of(cluster).isr == (2, 3)
    assert cluster[4].partition("t").damage.is_certain == is_checkpointed


async def reconnect_node_4(cluster, *, can_rejoin=True):
    for node_id in (2, 3):
        cluster.network.heal_link(node_id, 4)
        cluster.network.heal_link(4, node_id)
    await (wait_for_isr(cluster, {2, 3, 4}, timeout_s=25) if can_rejoin else asyncio.sleep(25))


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("interruption", ["none", "crash", "rebuild"])
def test_a_repaired_replica_sets_its_end_aside(interruption, tmp_path):
    async def script(cluster):
        await form_isr_from_two_older_disks(cluster, IN_EARLY)
        if interruption != "none":
            await kill(cluster, 4)
            if interruption == "rebuild":
                rebuild(cluster[4]._disk, cluster[4]._store, wall_ms=1000)
            await cluster[4].start()
        await reconnect_node_4(cluster)
        assert (state_of(cluster).isr, served(cluster), set_aside(cluster[4], tmp_path)) == ((2, 3, 4), EARLY, LATE)
        assert cluster[4].node.strays.diverged_count() == 1

    run_without_journal(script, node_count=4)


@pytest.mark.slow
@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("appended", [[], NEW * 3], ids=["idle", "busy"])
@pytest.mark.parametrize("is_checkpointed", [True, False], ids=["damage", "torn"])
def test_the_batches_around_a_lost_one_are_set_aside(is_checkpointed, appended, tmp_path):
    async def script(cluster):
        await form_isr_from_two_older_disks(cluster, IN_LATE, is_checkpointed=is_checkpointed)
        await write(cluster, appended)
        await reconnect_node_4(cluster)
        assert (state_of(cluster).isr, served(cluster)) == ((2, 3, 4), EARLY + appended)
        assert set_aside(cluster[4], tmp_path) == VALID_LATE

    run_without_journal(script, node_count=4)


@pytest.mark.slow
def test_an_empty_directory_of_an_interrupted_copy_does_not_count_as_the_copy(tmp_path):
    async def script(cluster):
        await form_isr_from_two_older_disks(cluster, IN_EARLY)
        partition = cluster[4].partition("t")
        name = diverged_name(partition.log.directory, len(EARLY), partition.leader_epoch, partition.log.truncations)
        cluster[4]._disk.make_directory(f"stray/{name}")
        await reconnect_node_4(cluster)
        assert (state_of(cluster).isr, set_aside(cluster[4], tmp_path)) == ((2, 3, 4), LATE)

    run_without_journal(script, node_count=4)


@pytest.mark.slow
@pytest.mark.sampled(every=2)
@pytest.mark.parametrize(
    ("corrupt_offset", "is_checkpointed", "saved"), [(IN_EARLY, True, LATE), (IN_LATE, False, VALID_LATE)], ids=["damage", "torn"]
)
def test_a_replica_without_room_keeps_its_log_until_it_has_room(corrupt_offset, is_checkpointed, saved, tmp_path):
    async def script(cluster):
        await form_isr_from_two_older_disks(cluster, corrupt_offset, is_checkpointed=is_checkpointed)
        repairs = cluster[4].node.range_repairs
        with (
            patch.object(repairs._patcher, "_has_room", lambda _: False),
            patch.object(repairs._hidden_batches, "_has_room", lambda _: False),
        ):
            await reconnect_node_4(cluster, can_rejoin=False)
            assert state_of(cluster).isr == (2, 3)
            assert "no room" in repairs.problem_of(cluster[4].partition("t"))
        await wait_for_isr(cluster, {2, 3, 4}, timeout_s=20)
        assert (state_of(cluster).isr, set_aside(cluster[4], tmp_path)) == ((2, 3, 4), saved)

    run_without_journal(script, node_count=4)


@pytest.mark.slow
def test_a_tail_corrupted_before_it_is_set_aside_is_not_truncated():
    async def script(cluster):
        await form_isr_from_two_older_disks(cluster, IN_EARLY)
        with patch.object(cluster[4].node.diverged_logs, "_has_room", lambda _: False):
            await reconnect_node_4(cluster, can_rejoin=False)
            corrupt_batch_at(cluster[4], IN_LATE)
            await verify(cluster)
            assert cluster[4].partition("t").log_end_offset == len(EARLY + LATE)
            assert cluster[4].node.range_repairs.problem_of(cluster[4].partition("t"))

    run_without_journal(script, node_count=4)


@pytest.mark.slow
def test_too_many_hidden_batches_wait_until_the_lost_one_is_given_up(tmp_path):
    async def script(cluster):
        await form_isr_from_two_older_disks(cluster, IN_LATE)
        await reconnect_node_4(cluster, can_rejoin=False)
        assert state_of(cluster).isr == (2, 3)
        cluster[4].node.range_repairs.give_up(cluster[4].partition("t"), IN_LATE)
        await wait_for_isr(cluster, {2, 3, 4}, timeout_s=20)
        assert (state_of(cluster).isr, set_aside(cluster[4], tmp_path)) == ((2, 3, 4), VALID_LATE)

    with patch("quorumlog.partitions.repair.hidden_batches.SAVED_BYTES_MAX", 100):
        run_without_journal(script, node_count=4)


@pytest.mark.slow
def test_a_replica_that_has_failed_to_fetch_its_corrupt_batch_still_saves_its_end(tmp_path):
    async def script(cluster):
        await form_isr_from_two_older_disks(cluster, IN_EARLY)
        for node_id in (2, 3):
            cluster.network.break_streams(node_id, 4)
        await asyncio.sleep(0.5)
        await reconnect_node_4(cluster)
        assert served(cluster) == EARLY
        assert set_aside(cluster[4], tmp_path)[-len(LATE) :] == LATE

    run_without_journal(script, node_count=4)
