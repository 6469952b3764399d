"""A step of a repair has no effect if the replica changes while the step waits.

The tests take each step themselves, on the follower of a cluster with two nodes.
"""

import asyncio
from functools import partial
from unittest.mock import AsyncMock, Mock, patch

import pytest

from quorumlog.host.ports import PeerGone
from quorumlog.node.repair import diverged_logs, range_repairs, range_server
from quorumlog.node.repair.hidden_batches import Truncation
from quorumlog.node.repair.segment_patcher import NotPatched, Outdated
from quorumlog.partitions.partition import ReplicaRole
from quorumlog.partitions.results import Damage
from quorumlog.proto.replication_pb2 import RangeRequest
from quorumlog.wire.codes import ApiKey
from tests.fakes.virtual_time import run
from tests.node.repair.damaged_logs import VALUES, corrupt_batch_at, delete_records, restart_and_scan, scenario, stored
from tests.support.races import change_during

pytestmark = pytest.mark.slow

CORRUPT = 9


class Follower:
    """The replica of `t` on node 2, with the parts that repair it."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.machine = cluster[2]
        self.partition = self.machine.partition("t")
        self.log = self.partition.log
        self.repairs = self.machine.node.range_repairs
        self.patcher = self.repairs._patcher
        self.cold_reads = self.machine.node.replicas.cold_reads
        self.diverged_logs = self.machine.node.diverged_logs

    async def corrupt(self, offset=CORRUPT):
        """Corrupt a batch and mark its range, without starting a repair. Return the survey of its segment."""
        corrupt_batch_at(self.machine, offset)
        surveyed = await self.repairs._survey(self.partition, offset)
        self.log.mark_corrupt(self.log.segment_at(offset), surveyed.ranges)
        return surveyed


def on_follower(script):
    scenario(2)(lambda cluster: script(Follower(cluster)), [1, 2])


def truncate(follower):
    follower.partition.follower.discard_from(2)


def replace_a_segment(follower):
    follower.log.swaps += 1  # as a compaction does


def find_damage(follower):
    follower.partition.status.note_damage(Damage(1, "found meanwhile"))


async def delete_topic(follower):
    await follower.cluster[1].ask(ApiKey.DELETE_TOPICS, 5, {"topic_names": ["t"], "timeout_ms": 1_000})
    await asyncio.sleep(0.1)


async def delete_old_segments(follower):
    assert not await delete_records(follower.cluster[1], len(VALUES) - 1)
    await asyncio.sleep(2)


# --- serving and patching ranges


@pytest.mark.parametrize("change", [truncate, delete_topic])
def test_no_range_is_served_from_a_log_that_changed_during_the_read(change):
    async def script(follower):
        request = RangeRequest(topic_id=follower.partition.topic_id.bytes, start_offset=1, end_offset=2)
        assert VALUES[1] in (await follower.repairs._server.read(request)).batches
        with (
            change_during(follower.cold_reads, "run", partial(change, follower), call=2),
            pytest.raises(PeerGone, match="has changed"),
        ):
            await follower.repairs._server.read(request)

    on_follower(script)


def test_a_range_is_read_again_after_a_compaction():
    async def script(follower):
        request = RangeRequest(topic_id=follower.partition.topic_id.bytes, start_offset=1, end_offset=2)
        with change_during(follower.cold_reads, "run", partial(replace_a_segment, follower), call=2) as reads:
            assert VALUES[1] in (await follower.repairs._server.read(request)).batches
        assert len(reads) == 4

    on_follower(script)


@pytest.mark.parametrize("change", [truncate, delete_topic, delete_old_segments])
def test_a_survey_of_a_changed_log_is_discarded(change):
    async def script(follower):
        with change_during(follower.cold_reads, "run", partial(change, follower)), pytest.raises(Outdated):
            await follower.repairs._survey(follower.partition, CORRUPT)

    on_follower(script)


def test_no_segment_is_replaced_after_a_change_during_any_read_or_write():
    async def script(follower):
        async def rewrite(call):
            surveyed = await follower.repairs._survey(follower.partition, 0)
            with change_during(follower.cold_reads, "run", partial(replace_a_segment, follower), call=call) as calls:
                try:
                    await follower.patcher.rewrite(surveyed)
                except Outdated:
                    assert call > 0
            return len(calls)

        steps = await rewrite(call=0)
        segment = follower.log.segments[0]
        steps_taken = [await rewrite(call) for call in range(1, steps + 1)]
        assert follower.log.segments[0] is segment
        assert steps_taken[0] == 1, "the copying stops at once"

    on_follower(script)


@pytest.mark.parametrize("step", ["search", "markers"])
def test_no_patch_is_built_for_a_changed_log(step):
    async def script(follower):
        surveyed = await follower.corrupt()
        change = partial(replace_a_segment, follower)
        if step == "search":
            with change_during(follower.repairs._sources, "search", change), pytest.raises(Outdated):
                await follower.patcher._collect_patches(surveyed, surveyed.ranges, lambda _: False)
        else:
            with change_during(follower.cold_reads, "run", change), pytest.raises(Outdated):
                await follower.patcher._lost_markers(surveyed, surveyed.ranges[0], [])

    on_follower(script)


@pytest.mark.parametrize("change", [replace_a_segment, find_damage])
def test_the_wait_for_the_sync_of_a_segment_ends_at_a_change(change):
    async def script(follower):
        surveyed = await follower.corrupt()
        change(follower)
        with pytest.raises(Outdated):
            await follower.patcher._close_segment(surveyed)

    on_follower(script)


@pytest.mark.parametrize("change", [truncate, delete_topic])
@pytest.mark.parametrize("answer", [True, None], ids=["intact", "silent"])
def test_a_changed_log_is_not_declared_damaged_for_its_former_ranges(answer, change, monkeypatch):
    async def script(follower):
        await follower.corrupt()
        sources = follower.repairs._sources
        monkeypatch.setattr(range_repairs, "FETCHED_BYTES_MAX", 1)
        monkeypatch.setattr(sources, "has_intact", AsyncMock(side_effect=[answer, True]))
        with change_during(sources, "has_intact", partial(change, follower)), pytest.raises(Outdated):
            await follower.repairs._repair_ranges(range_repairs._Repair(follower.partition))
        assert follower.partition.damage is None

    on_follower(script)


@pytest.mark.parametrize("change", [truncate, delete_topic, find_damage])
def test_the_next_segment_is_not_patched_after_a_change(change):
    async def script(follower):
        await follower.corrupt()
        await follower.corrupt(CORRUPT + 8)
        with (
            patch.object(follower.patcher, "patch", side_effect=NotPatched("the file cannot be opened")),
            change_during(follower.patcher, "patch", partial(change, follower)) as patches,
            pytest.raises(Outdated),
        ):
            await follower.repairs._repair_ranges(range_repairs._Repair(follower.partition))
        assert len(patches) == 1

    on_follower(script)


def test_a_read_that_fails_during_a_survey_gets_another_survey():
    async def script(follower):
        repair = range_repairs._Repair(follower.partition, suspects={0: Damage(0, "first")})
        later = {0: Damage(1, "second")}
        with change_during(follower.repairs, "_examine", lambda: repair.suspects.update(later)):
            await follower.repairs._repair_ranges(repair)
        assert repair.suspects == later

    on_follower(script)


def test_damage_that_is_found_during_a_survey_is_repaired_first():
    async def script(follower):
        corrupt_batch_at(follower.machine, 2)
        repair = range_repairs._Repair(follower.partition, suspects={0: Damage(2, "a failed read")})
        with change_during(follower.repairs, "_examine", partial(find_damage, follower)):
            assert not await follower.repairs._repair_ranges(repair)

    on_follower(script)


def test_a_stalled_repair_ends_with_its_topic():
    async def script(follower):
        corrupt_batch_at(follower.cluster[1], CORRUPT)
        await follower.corrupt()
        follower.repairs.follow_again(follower.partition)
        await asyncio.sleep(1)
        assert follower.repairs.corrupt_partitions() == [follower.partition]
        await delete_topic(follower)
        assert follower.repairs.corrupt_partitions() == []

    on_follower(script)


def test_nothing_is_fetched_for_a_segment_that_was_restored_since_its_survey():
    async def script(follower):
        surveyed = await follower.corrupt()
        follower.machine._disk.delete(surveyed.segment.path)
        with patch.object(follower.patcher, "_collect_patches") as collect, pytest.raises(Outdated):
            await follower.patcher.patch(surveyed, lambda _: False)
        collect.assert_not_called()

    on_follower(script)


def test_a_leader_that_is_deposed_during_a_download_serves_nothing_from_the_bucket():
    async def main():
        replicas = AsyncMock()
        partition = Mock(role=ReplicaRole.LEADER, tier=Mock(start_offset=0, end_offset=9))
        reads = [(Mock(size=0), ()), (Mock(size=5, buffers=[b"batch"], next_offset=1), ())]
        with (
            patch.object(range_server, "read_remote", side_effect=reads),
            change_during(replicas.cold_reads, "prefetch", lambda: setattr(partition, "role", ReplicaRole.FOLLOWER)),
        ):
            assert not (await range_server.RangeServer(replicas)._read_bucket(partition, 0, 9)).batches

    run(main())


# --- setting records aside


@pytest.mark.parametrize("step", ["torn-tail", "late-damage", "corruption", "scan"])
def test_nothing_is_set_aside_for_damage_that_has_moved(step, monkeypatch):
    async def script(follower):
        monkeypatch.setattr(range_repairs.RangeRepairs, "on_damaged", lambda *_: None)
        if step == "late-damage":
            follower.partition.status.note_damage(Damage(CORRUPT, "found first"))
        else:
            await restart_and_scan(follower.cluster, {2: CORRUPT})
            follower = Follower(follower.cluster)
        partition = follower.partition
        sources = follower.repairs._sources
        hidden = follower.repairs._hidden_batches
        damage = partition.damage
        change = partial(find_damage, follower)
        monkeypatch.setattr("quorumlog.node.repair.hidden_batches._may_have_last_copies", lambda *_: True)
        answers = {"scan": [True]}.get(step, [True, False])
        secure = {"torn-tail": hidden.secure_behind_torn_tail, "late-damage": hidden.secure_log_end}
        truncation = Truncation(partition, damage, partition.leader_epoch, len(VALUES), "")
        securing = secure.get(step, hidden.secure_behind_corruption)(truncation)
        monkeypatch.setattr(Truncation, "last_committed", lambda _: None)
        awaited = (follower.cold_reads, "run") if step == "scan" else (sources, "has_intact")
        with (
            patch.object(sources, "has_intact", side_effect=answers),
            change_during(*awaited, change, call=len(answers)),
            pytest.raises(Outdated),
        ):
            await securing
        assert follower.strays.diverged_count() == 0

    on_follower(script)


def test_the_scan_for_hidden_batches_ends_if_the_damage_has_moved(monkeypatch):
    async def script(follower):
        monkeypatch.setattr(range_repairs.RangeRepairs, "on_damaged", lambda *_: None)
        await restart_and_scan(follower.cluster, {2: CORRUPT})
        follower = Follower(follower.cluster)
        partition = follower.partition
        truncation = Truncation(partition, partition.damage, partition.leader_epoch, len(VALUES), "")
        with change_during(follower.cold_reads, "run", partial(find_damage, follower)), pytest.raises(Outdated):
            async for _ in follower.repairs._hidden_batches._valid_batches(truncation, CORRUPT):
                pass

    on_follower(script)


def test_a_replica_is_not_cleared_for_damage_that_has_moved(monkeypatch):
    async def script(follower):
        monkeypatch.setattr(range_repairs.RangeRepairs, "on_damaged", lambda *_: None)
        follower.partition.status.note_damage(Damage(CORRUPT, "found first"))

        async def secure(_truncation):
            find_damage(follower)

        with pytest.raises(Outdated):
            await follower.repairs._prepare_truncation(range_repairs._Repair(follower.partition), secure, tries_patch=False)

    on_follower(script)


@pytest.mark.parametrize(("step", "copies"), [("_copy", 0), ("_save", 1)], ids=["copy", "save"])
def test_a_follower_that_is_elected_during_the_copy_keeps_its_records(step, copies):
    async def script(follower):
        with change_during(follower.diverged_logs, step, lambda: follower.cluster.elect("t", [2, 1])):
            follower.diverged_logs.on_diverged(follower.partition, len(VALUES) - 1, may_be_committed=True)
            await asyncio.sleep(2)
        assert (stored(follower.machine), follower.strays.diverged_count()) == (VALUES, copies)

    on_follower(script)


def test_a_truncated_segment_is_not_copied_further(monkeypatch):
    async def script(follower):
        monkeypatch.setattr(diverged_logs, "CHUNK_BYTES", 100)
        monkeypatch.setattr(follower.diverged_logs, "_worker", AsyncMock())
        with change_during(follower.diverged_logs._worker, "run", partial(truncate, follower)) as syncs:
            follower.diverged_logs.on_diverged(follower.partition, 0, may_be_committed=True)
            await asyncio.sleep(2)
        assert (len(syncs), follower.strays.diverged_count()) == (1, 0)

    on_follower(script)
