"""Tests that committed records survive when a node whose disk was rolled back becomes leader after an outage."""

import asyncio
import copy
from unittest.mock import patch

import pytest

from quorumlog.host.ports import Volume
from quorumlog.metadata.replicas import handovers
from quorumlog.node.repair.damage_reports import DamageReports
from quorumlog.node.repair.diverged_logs import DivergedLogs
from quorumlog.node.repair.stray_names import is_diverged
from quorumlog.partitions.repair.diverged_copy import DivergedCopy
from quorumlog.partitions.repair.stamp import ReplicaStamp
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.records.record import Record
from tests.fakes.virtual_time import run
from tests.node.cluster import cluster_of, on_nodes
from tests.node.replication.stale_disks import (
    EARLY,
    LATE,
    NEW,
    SETTINGS,
    kill,
    outage,
    put_disk,
    served,
    set_aside,
    start_and_catch_up,
    state_of,
    two_histories,
)


def reasons_of_leaders(cluster):
    return [event.reason for _, event in cluster[1].node.cluster.history.page(0).events if event.kind == "leader"]


@on_nodes(3, **SETTINGS)
async def test_a_leader_that_lacks_committed_records_gives_way(cluster):
    await outage(cluster)
    assert state_of(cluster).leader == 2
    await cluster[2].write_uncommitted("t", [Record(timestamp=1, value=b"never committed")])
    await start_and_catch_up(cluster, 3)
    assert (state_of(cluster).leader, state_of(cluster).isr, served(cluster)) == (3, (2, 3), EARLY + LATE)
    assert "the log of node 2 lacks committed records" in reasons_of_leaders(cluster)
    assert [machine.node.strays.diverged_count() for machine in cluster.values()] == [0, 0, 0]


@on_nodes(3, **SETTINGS)
async def test_the_longer_log_leads_although_no_replica_knows_that_its_end_is_committed(cluster):
    await outage(cluster, idle_s=0)
    await start_and_catch_up(cluster, 3)
    assert (state_of(cluster).isr, served(cluster)) == ((2, 3), EARLY + LATE)
    assert "node 3 has a longer log" in reasons_of_leaders(cluster)


@pytest.mark.slow
@on_nodes(3, **SETTINGS)
async def test_a_longer_log_is_not_forgotten_while_its_node_is_fenced(cluster):
    await outage(cluster, idle_s=0)
    with patch.object(DamageReports, "is_pending", True):
        starting = asyncio.create_task(cluster[3].start())
        await asyncio.sleep(1)
        await cluster[2].write_uncommitted("t", [Record(timestamp=1, value=b"never committed")])
    await starting
    await asyncio.sleep(5)
    assert (state_of(cluster).isr, served(cluster)) == ((2, 3), EARLY + LATE)


@pytest.mark.slow
@on_nodes(3, **SETTINGS)
async def test_a_shorter_log_with_a_later_epoch_does_not_replace_a_complete_leader(cluster):
    await outage(cluster)
    await cluster[2].write_uncommitted("t", [Record(timestamp=1, value=b"never committed")])
    await kill(cluster, 2)
    await start_and_catch_up(cluster, 3)
    await start_and_catch_up(cluster, 2)
    assert (state_of(cluster).leader, state_of(cluster).isr, served(cluster)) == (3, (2, 3), EARLY + LATE)


@pytest.mark.slow
@on_nodes(3, **SETTINGS)
async def test_a_leader_commits_nothing_while_it_waits_for_its_successor(cluster):
    await outage(cluster)
    await cluster.configure(2, "t", {"min.insync.replicas": "1"})
    with patch.object(handovers, "hand_over", side_effect=ClusterError(ErrorCode.throttling_quota_exceeded, "busy")):
        await start_and_catch_up(cluster, 3)
        assert await cluster[2].produce("t", [Record(timestamp=1, value=b"new")]) is ErrorCode.request_timed_out
    await asyncio.sleep(5)
    assert (state_of(cluster).isr, served(cluster)) == ((2, 3), EARLY + LATE)


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("cause", ["new commits", "new commits in an earlier epoch", "unclean elections"])
def test_records_of_a_diverged_replica_are_saved_under_stray(cause, tmp_path):
    async def main():
        async with cluster_of(3, **SETTINGS) as cluster:
            if cause.startswith("new commits"):
                await two_histories(cluster)
            else:
                await outage(cluster, settings={"unclean.leader.election.enable": "true"})
                await cluster[2].write_uncommitted("t", [Record(timestamp=1, value=NEW[0])])
            if cause == "new commits in an earlier epoch":
                await cluster[2].stop()
                await cluster[2].start()
            await start_and_catch_up(cluster, 3)
            assert (state_of(cluster).leader, state_of(cluster).isr) == (2, (2, 3))
            assert served(cluster) == EARLY + (NEW if cause.startswith("new commits") else NEW[:1])
            assert set_aside(cluster[3], tmp_path) == LATE
            assert cluster[3].node.strays.diverged_count() == 1

    run(main())


@pytest.mark.slow
def test_without_room_for_the_copy_nothing_is_truncated(tmp_path):
    async def main():
        async with cluster_of(3, **SETTINGS) as cluster:
            await two_histories(cluster)
            cluster[3]._volume = Volume(1 << 30, 1000)
            await start_and_catch_up(cluster, 3)
            assert (state_of(cluster).isr, cluster[3].partition("t").log_end_offset) == ((2,), len(EARLY + LATE))
            cluster[3].leave_free(1 << 29)
            await asyncio.sleep(15)
            assert (state_of(cluster).isr, set_aside(cluster[3], tmp_path)) == ((2, 3), LATE)

    run(main())


@pytest.mark.slow
def test_a_power_cut_at_any_step_leaves_the_records_in_the_log_or_under_stray(tmp_path):
    """Diverged records end up under `stray/` even if the power fails before any sync, rename or truncation."""

    async def main():
        async with cluster_of(3, **SETTINGS) as cluster:
            await two_histories(cluster)
            machine, copies = cluster[3], []

            def after_a_copy_of_the_disk(owner, method):
                original = getattr(owner, method)

                def with_copy(*arguments):
                    copies.append(copy.deepcopy((machine._disk, machine._store)))
                    return original(*arguments)

                return patch.object(owner, method, with_copy)

            with (
                after_a_copy_of_the_disk(DivergedCopy, "_copy"),
                after_a_copy_of_the_disk(ReplicaStamp, "changes"),
                after_a_copy_of_the_disk(DivergedLogs, "_on_saved"),
            ):
                await start_and_catch_up(cluster, 3)
            copies.append(copy.deepcopy((machine._disk, machine._store)))
            assert len(copies) > 5
            for number, (disk, store) in enumerate(copies):
                await machine.stop()
                disk.crash(power=True)
                store.crash(power=True)
                put_disk(machine, (disk, store))
                await start_and_catch_up(cluster, 3)
                assert set_aside(machine, tmp_path / str(number)) == LATE, number

    run(main())


@pytest.mark.parametrize(
    ("name", "expected"),
    [(f"a.1.2-0-{'0' * 32}.400.7", True), (f"a.1.2-0-{'0' * 32}", False), ("notes.1.2", False), ("incomplete", False)],
)
def test_only_diverged_logs_count(name, expected):
    assert is_diverged(name) is expected
