"""Tests that a replica means the same as the others after an absence during which they have purged deletions."""

import asyncio
from itertools import count
from unittest.mock import patch

import pytest

from quorumlog.host.ports import WriteBatch
from quorumlog.partitions.repair.differences import ComparisonRecord
from quorumlog.partitions.replication.purges import CATCH_UP_MS
from quorumlog.partitions.replication.stream.backlog import Backlog
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.record import Record
from quorumlog.wire.reports import Difference, ReplicaGroup
from tests.node.cluster import TOPIC, on_nodes
from tests.node.features.shares.stage import records_in
from tests.node.repair.damaged_logs import corrupt_batch_at, isr, leader, problem

DAY_MS = 24 * 3_600_000
SETTINGS = {"leader_rebalance_interval_s": "0", "log_cleaner_backoff_ms": "100", "journal_bytes": "0"}
_requests = count(1)


async def put(cluster, key, value, **how):
    assert not await leader(cluster).produce("t", [Record(timestamp=1, key=key, value=value, **how)])


async def compact(cluster):
    await cluster.configure(TOPIC, "t", {"quorumlog.compaction.request": str(next(_requests))})
    await asyncio.sleep(2)


async def pass_time(cluster, time_ms):
    for machine in cluster.values():
        machine.clock.ahead_ms += time_ms
    await asyncio.sleep(70)  # the clocks are compared


def stored(machine):
    log = machine.partition("t").log
    batches = (segment.read(batch.position, batch.header.size) for segment, batch in log.walk_from(log.start_offset))
    return [(record.key, record.value) for record in records_in(b"".join(batches))]


async def delete_during_absence(cluster, replicas, *, absent_ms=2 * DAY_MS):
    """Stop the last replica, delete the key `erased`, and compact before and after `absent_ms`."""
    await cluster.create("t", replicas, settings={"cleanup.policy": "compact", "min.insync.replicas": "1"})
    await put(cluster, b"erased", b"an address")
    await put(cluster, b"kept", b"1" * 200)
    await cluster[replicas[-1]].stop()
    await put(cluster, b"erased", None)
    await put(cluster, b"last", b"2")
    await compact(cluster)
    await pass_time(cluster, absent_ms)
    await compact(cluster)


async def rejoin(cluster, node_id):
    await cluster[node_id].start()
    await asyncio.sleep(5)


REMAINING = [(b"kept", b"1" * 200), (b"last", b"2")]


@on_nodes(3, **SETTINGS)
async def test_a_deleted_key_stays_deleted_after_a_long_absence(cluster):
    await delete_during_absence(cluster, [2, 3])
    assert stored(cluster[2]) == REMAINING, "the purge does not wait for a dead node"
    await rejoin(cluster, 3)
    assert (isr(cluster), stored(cluster[3]), cluster[3]._disk.list("stray")) == ({2, 3}, REMAINING, [])


@pytest.mark.slow
@on_nodes(3, **SETTINGS)
async def test_a_short_absence_costs_no_copy(cluster):
    await delete_during_absence(cluster, [2, 3], absent_ms=DAY_MS // 2)
    await rejoin(cluster, 3)
    assert (isr(cluster), cluster[3].partition("t").log.truncations) == ({2, 3}, 0)
    assert dict(stored(cluster[3]))[b"erased"] is None


@pytest.mark.slow
@on_nodes(4, **SETTINGS)
async def test_a_new_replica_passes_on_what_its_source_has_purged(cluster):
    await delete_during_absence(cluster, [2, 3])
    moves = [{"name": "t", "partitions": [{"partition_index": 0, "replicas": [4, 2, 3]}]}]
    await cluster[1].ask(ApiKey.ALTER_PARTITION_REASSIGNMENTS, 0, {"topics": moves, "timeout_ms": 1_000})
    await asyncio.sleep(3)
    with patch("quorumlog.partitions.log.log.with_assumed_purges", side_effect=AssertionError("they are stored")):
        await cluster[4].stop()
        await rejoin(cluster, 4)
    await cluster[2].stop()
    await rejoin(cluster, 3)
    assert (isr(cluster), stored(cluster[3])) == ({3, 4}, REMAINING)


@pytest.mark.slow
@on_nodes(3, **SETTINGS)
async def test_purges_of_version_0_5_are_assumed(cluster):
    await delete_during_absence(cluster, [2, 3])
    batch = WriteBatch()
    batch.delete(cluster[2].partition("t").log.keys.purges())
    await cluster[2].stop()
    cluster[2]._store.write(batch)
    await cluster[2].start()
    await rejoin(cluster, 3)
    assert (isr(cluster), stored(cluster[3])) == ({2, 3}, REMAINING)


@pytest.mark.slow
@on_nodes(3, **SETTINGS)
async def test_an_outdated_log_stays_while_it_has_the_last_copy_of_a_record(cluster):
    await delete_during_absence(cluster, [2, 3])
    corrupt_batch_at(cluster[2], 1)
    with patch.object(cluster[2].node.range_repairs._patcher, "_has_room", lambda _: False):
        await rejoin(cluster, 3)
        assert (isr(cluster), REMAINING[0] in stored(cluster[3])) == ({2}, True)
        assert "cannot send the records" in problem(cluster[3])
    await asyncio.sleep(20)
    assert (isr(cluster), stored(cluster[2]), stored(cluster[3])) == ({2, 3}, REMAINING, REMAINING)


@pytest.mark.slow
@on_nodes(3, **SETTINGS)
async def test_a_purge_waits_a_week_for_a_follower_that_catches_up(cluster):
    await delete_during_absence(cluster, [2, 3], absent_ms=0)
    with patch.object(Backlog, "is_due", return_value=False):
        await rejoin(cluster, 3)
        for time_ms, has_tombstone in ((2 * DAY_MS, True), (CATCH_UP_MS, False)):
            await pass_time(cluster, time_ms)
            await compact(cluster)
            assert ((b"erased", None) in stored(cluster[2])) == has_tombstone
    await put(cluster, b"last", b"3")
    await asyncio.sleep(5)
    assert (isr(cluster), dict(stored(cluster[3]))) == ({2, 3}, dict(REMAINING) | {b"last": b"3"})


@pytest.mark.slow
@on_nodes(3, **SETTINGS)
async def test_an_outdated_replica_can_be_elected_uncleanly(cluster):
    await delete_during_absence(cluster, [2, 3])
    with patch("quorumlog.node.repair.range_sources.RangeSources.has_intact", return_value=None):
        await rejoin(cluster, 3)
        assert cluster[3].partition("t").damage is not None
        await cluster[2].stop()
    await cluster.configure(TOPIC, "t", {"unclean.leader.election.enable": "true"})
    await asyncio.sleep(2)
    assert await cluster[3].produce("t", [Record(timestamp=1, key=b"new", value=b"1")]) is ErrorCode.none


@pytest.mark.slow
@on_nodes(3, **SETTINGS)
async def test_a_returning_replica_learns_the_event_ids_of_replaced_records(cluster):
    settings = {"cleanup.policy": "compact", "quorumlog.dedup.window.ms": str(DAY_MS), "segment.ms": "1000"}
    await cluster.create("t", [2, 3], settings=settings | {"min.cleanable.dirty.ratio": "0.01"})
    await cluster[3].stop()
    for value in (b"old", b"new", b"newest"):
        await put(cluster, b"key", value, headers=[("event-id", value)])
        await asyncio.sleep(5)
    await rejoin(cluster, 3)
    await cluster.elect("t", [3, 2])
    await put(cluster, b"key", b"old", headers=[("event-id", b"old")])
    assert dict(stored(cluster[3])) == {b"key": b"newest"}
    await pass_time(cluster, 2 * DAY_MS)
    assert stored(cluster[3]) == [(b"key", b"newest")]


@pytest.mark.slow
@on_nodes(3, **SETTINGS)
async def test_a_value_that_lost_records_had_replaced_returns_after_an_unclean_election(cluster):
    await cluster.create("t", [2, 3], settings={"cleanup.policy": "compact", "min.insync.replicas": "1"})
    await put(cluster, b"key", b"old")
    await put(cluster, b"kept", b"1")
    await cluster[3].stop()
    await put(cluster, b"key", b"lost")
    await compact(cluster)
    await cluster[2].stop()
    await cluster.configure(TOPIC, "t", {"unclean.leader.election.enable": "true"})
    await rejoin(cluster, 3)
    await put(cluster, b"last", b"2")
    await rejoin(cluster, 2)
    assert (isr(cluster), stored(cluster[2])) == ({2, 3}, [(b"key", b"old"), (b"kept", b"1"), (b"last", b"2")])
    (saved,) = cluster[2].node.strays.diverged_logs()
    assert saved["reason"].startswith("compaction has used the records from offset 2 on, which its leader lacks")


@pytest.mark.slow
@on_nodes(3, **SETTINGS)
async def test_assumed_purges_spare_a_follower_that_lacks_only_the_uncommitted_tail(cluster):
    await delete_during_absence(cluster, [2, 3], absent_ms=0)
    await rejoin(cluster, 3)
    batch = WriteBatch()
    batch.delete(cluster[2].partition("t").log.keys.purges())
    cluster.network.cut_both(2, 3)
    await cluster[2].write_uncommitted("t", [Record(timestamp=1, key=b"tail", value=b"1")])
    committed_end = cluster[2].partition("t").high_watermark
    await cluster[2].stop()
    cluster[2]._store.write(batch)
    await cluster[2].start()
    assert cluster[2].partition("t").log.compaction.purged_to == committed_end


@pytest.mark.slow
@on_nodes(3, **SETTINGS)
async def test_a_purge_waits_for_a_follower_that_is_about_to_copy_the_log(cluster):
    await delete_during_absence(cluster, [2, 3])
    await put(cluster, b"last", None)
    await put(cluster, b"later", b"3")
    await compact(cluster)
    with patch("quorumlog.node.repair.range_sources.RangeSources.has_intact", return_value=None):
        await rejoin(cluster, 3)
        await pass_time(cluster, 2 * DAY_MS)
        await compact(cluster)
        assert (b"last", None) in stored(cluster[2])
        await cluster[3].stop()
    await asyncio.sleep(1)
    await compact(cluster)
    assert (b"last", None) not in stored(cluster[2])


@pytest.mark.slow
@on_nodes(3, **SETTINGS)
async def test_a_log_that_differs_from_the_leaders_is_saved_before_it_is_copied_again(cluster):
    await delete_during_absence(cluster, [2, 3])
    difference = Difference("keys", 0, 2, (ReplicaGroup((2,), 3), ReplicaGroup((3,), 2)))
    batch = WriteBatch()
    batch.put(cluster[2].partition("t").log.keys.comparison(), ComparisonRecord(0, difference=difference).encode())
    cluster[3]._store.write(batch)
    await rejoin(cluster, 3)
    assert (isr(cluster), stored(cluster[3])) == ({2, 3}, REMAINING)
    assert [saved["reason"].endswith("whose log differs") for saved in cluster[3].node.strays.diverged_logs()] == [True]
