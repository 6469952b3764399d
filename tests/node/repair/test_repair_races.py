"""Each step of a repair has the stamp that it needs: it stops at the changes that outdate it, and at no others.

The tests take each step themselves, on the follower of a cluster with two nodes.
"""

import asyncio
from functools import partial
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock, patch

import pytest

from quorumlog.host.ports import PeerGone
from quorumlog.node.repair import range_repairs, range_server
from quorumlog.node.repair.runner import run_work
from quorumlog.partitions.partition import ReplicaRole
from quorumlog.partitions.repair import diverged_copy, steps
from quorumlog.partitions.repair.health import Health
from quorumlog.partitions.repair.hidden_batches import Truncation
from quorumlog.partitions.repair.stamp import Outdated, ReplicaStamp
from quorumlog.partitions.repair.surveying import survey_segment
from quorumlog.partitions.repair.work import call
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

    async def survey(self, offset):
        return await run_work(survey_segment(self.cold_reads.run, self.partition, offset), ReplicaStamp.of(self.partition))

    async def repair_ranges(self):
        return await self.repairs._repair_ranges(range_repairs._Repair(self.partition))

    async def corrupt(self, offset=CORRUPT):
        """Corrupt a batch and mark its range, without starting a repair. Return the survey of its segment."""
        corrupt_batch_at(self.machine, offset)
        surveyed = await self.survey(offset)
        self.log.segment_at(offset).corrupt_ranges = tuple(surveyed.ranges)
        return surveyed


def on_follower(script):
    scenario(2)(lambda cluster: script(Follower(cluster)), [1, 2])


def truncate(follower):
    follower.partition.follower.discard_from(2)


def replace_a_segment(follower):
    follower.log.swaps += 1  # as a compaction does


def find_damage(follower):
    follower.partition.status.note_damage(Damage(1, "found meanwhile"))


def begin_an_epoch(follower):
    follower.partition.replica.leader_epoch += 1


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
            await follower.repairs._examine(follower.partition, CORRUPT, Damage(CORRUPT, "a failed read"))

    on_follower(script)


def test_no_segment_is_replaced_after_a_change_during_any_read_or_write():
    async def script(follower):
        async def rewrite(number):
            surveyed = await follower.survey(0)
            with change_during(follower.cold_reads, "run", partial(replace_a_segment, follower), call=number) as calls:
                try:
                    await run_work(follower.patcher.rewrite(surveyed), ReplicaStamp.of(follower.partition))
                except Outdated:
                    assert number > 0
            return len(calls)

        count = await rewrite(0)
        segment = follower.log.segments[0]
        steps_taken = [await rewrite(number) for number in range(1, count + 1)]
        assert follower.log.segments[0] is segment
        assert steps_taken[0] == 1, "the copying stops at once"

    on_follower(script)


@pytest.mark.parametrize("change", [truncate, replace_a_segment, find_damage, delete_topic, delete_old_segments])
def test_no_segment_is_patched_after_a_change_during_the_search(change):
    async def script(follower):
        await follower.corrupt()
        await follower.corrupt(CORRUPT + 8)
        with (
            patch.object(follower.patcher, "_replace_segment") as replace,
            change_during(follower.repairs._sources, "search", partial(change, follower)) as searches,
            pytest.raises(Outdated),
        ):
            await follower.repair_ranges()
        assert (len(searches), replace.call_count) == (1, 0)

    on_follower(script)


def test_elections_do_not_starve_a_survey_or_a_patch():
    async def script(follower):
        corrupt_batch_at(follower.machine, CORRUPT)
        base_offset = follower.log.segment_at(CORRUPT).base_offset
        repair = range_repairs._Repair(follower.partition, suspects={base_offset: Damage(CORRUPT, "a failed read")})
        run_in_thread = follower.cold_reads.run

        async def after_an_election(blocking):
            begin_an_epoch(follower)
            return await run_in_thread(blocking)

        with patch.object(follower.cold_reads, "run", after_an_election):
            await follower.repairs._repair_ranges(repair)
        assert stored(follower.machine) == VALUES

    on_follower(script)


def test_no_segment_of_a_damaged_replica_is_written_anew():
    async def script(follower):
        surveyed = await follower.survey(0)
        find_damage(follower)
        with pytest.raises(Outdated):
            await run_work(follower.patcher.rewrite(surveyed), ReplicaStamp.of(follower.partition))

    on_follower(script)


@pytest.mark.parametrize("change", [truncate, delete_topic])
@pytest.mark.parametrize("answer", [True, None], ids=["intact", "silent"])
def test_a_changed_log_is_not_declared_damaged_for_its_former_ranges(answer, change, monkeypatch):
    async def script(follower):
        await follower.corrupt()
        sources = follower.repairs._sources
        monkeypatch.setattr(steps, "FETCHED_BYTES_MAX", 1)
        monkeypatch.setattr(sources, "has_intact", AsyncMock(side_effect=[answer, True]))
        with change_during(sources, "has_intact", partial(change, follower)), pytest.raises(Outdated):
            await follower.repair_ranges()
        assert follower.partition.damage is None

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
        with change_during(follower.cold_reads, "run", partial(find_damage, follower)):
            assert not await follower.repairs._repair_ranges(repair)
        assert [corrupt.start_offset for corrupt in repair.ranges] == [2]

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
        with patch.object(follower.repairs._sources, "search") as search, pytest.raises(Outdated):
            await follower.repair_ranges()
        search.assert_not_called()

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
        change = partial(find_damage, follower)
        monkeypatch.setattr("quorumlog.partitions.repair.hidden_batches._may_have_last_copies", lambda *_: True)
        answers = {"scan": [True]}.get(step, [True, False])
        secure = {"torn-tail": hidden.secure_behind_torn_tail, "late-damage": hidden.secure_log_end}
        securing = secure.get(step, hidden.secure_behind_corruption)
        monkeypatch.setattr(Truncation, "last_committed", lambda _: None)
        awaited = (follower.cold_reads, "run") if step == "scan" else (sources, "has_intact")
        with (
            patch.object(sources, "has_intact", side_effect=answers),
            change_during(*awaited, change, call=len(answers)),
            patch.object(steps, "end_of_valid_batches", lambda *_: call(asyncio.sleep, 0, len(VALUES))),
            pytest.raises(Outdated),
        ):
            await follower.repairs._prepare_truncation(range_repairs._Repair(partition), securing, tries_patch=False)
        assert follower.machine.node.strays.diverged_count() == 0

    on_follower(script)


@pytest.mark.parametrize("change", [find_damage, begin_an_epoch, delete_topic])
@pytest.mark.parametrize("during", ["plan", "check"])
def test_a_replica_is_not_cleared_after_a_change(during, change, monkeypatch):
    async def script(follower):
        monkeypatch.setattr(range_repairs.RangeRepairs, "on_damaged", lambda *_: None)
        follower.partition.status.note_damage(Damage(CORRUPT, "found first"))
        follower.partition.status.health = Health.EXCLUDED
        waits = SimpleNamespace(plan=AsyncMock(return_value=len(VALUES)), check=AsyncMock())
        monkeypatch.setattr(steps, "end_of_valid_batches", lambda *_: call(waits.plan))
        repair = range_repairs._Repair(follower.partition)
        with change_during(waits, during, partial(change, follower)), pytest.raises(Outdated):
            await follower.repairs._prepare_truncation(repair, lambda _: call(waits.check), tries_patch=False)
        assert follower.partition.status.health is not Health.CLEARED

    on_follower(script)


@pytest.mark.parametrize("change", ["election", "compaction"])
def test_only_an_election_during_the_copy_lets_a_follower_keep_its_records(change, monkeypatch):
    async def script(follower):
        is_elected = change == "election"
        changing = partial(follower.cluster.elect, "t", [2, 1]) if is_elected else partial(replace_a_segment, follower)
        monkeypatch.setattr(follower.diverged_logs, "_worker", AsyncMock())
        with change_during(follower.diverged_logs._worker, "run", changing):
            follower.diverged_logs.on_diverged(follower.partition, len(VALUES) - 1, may_be_committed=True)
            await asyncio.sleep(2)
        expected = 0 if is_elected else 1
        assert (follower.log.truncations, follower.machine.node.strays.diverged_count()) == (expected, expected)
        assert stored(follower.machine) == VALUES

    on_follower(script)


def test_a_truncated_segment_is_not_copied_further(monkeypatch):
    async def script(follower):
        monkeypatch.setattr(diverged_copy, "CHUNK_BYTES", 100)
        monkeypatch.setattr(follower.diverged_logs, "_worker", AsyncMock())
        with change_during(follower.diverged_logs._worker, "run", partial(truncate, follower)) as syncs:
            follower.diverged_logs.on_diverged(follower.partition, 0, may_be_committed=True)
            await asyncio.sleep(2)
        assert (len(syncs), follower.machine.node.strays.diverged_count()) == (1, 0)

    on_follower(script)
