"""Tests of the comparison of replicas on whole nodes, on virtual time."""

import asyncio
from itertools import count
from unittest.mock import patch

import pytest

from quorumlog.node.repair import digest_server, replica_comparer
from quorumlog.partitions.repair import differences, digests
from quorumlog.proto.digests_pb2 import DigestRequest
from quorumlog.wire.batches import read_header
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.records.record import Record, build_batch
from tests.fakes.virtual_time import run
from tests.node.cluster import TOPIC, cluster_of, on_nodes
from tests.node.repair.compared_logs import give_up_without_node_3, report
from tests.node.repair.damaged_logs import SETTINGS, VALUES, leader, verify, wait_for_isr, write
from tests.partitions.stage import changed
from tests.support.waiting import async_wait_until

COMPACT = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "1"}


def differing(cluster):
    return sum(machine.node.replica_comparer.differing_count() for machine in cluster.values() if machine.node)


async def reassign(cluster, replicas):
    moves = [{"name": "t", "partitions": [{"partition_index": 0, "replicas": replicas}]}]
    await cluster[1].ask(ApiKey.ALTER_PARTITION_REASSIGNMENTS, 0, {"topics": moves, "timeout_ms": 1_000})
    await wait_for_isr(cluster, set(replicas), timeout_s=30)


@on_nodes(3, **SETTINGS)
async def test_a_difference_is_reported_until_the_replica_is_copied_again(cluster):
    await give_up_without_node_3(cluster)
    await cluster[3].start()
    await async_wait_until(lambda: differing(cluster), "the returned node is compared")
    expected = "in offsets 0 to 23, nodes 1, 2 have 23 records and node 3 has 24 records"
    assert str(report(cluster).difference) == expected

    await cluster.elect("t", [2, 1, 3])
    assert cluster[2].node.replica_comparer.problems() == [report(cluster)]
    assert differing(cluster) == 1
    await cluster[3].stop()
    await cluster[2].stop()
    await cluster[2].start()
    await wait_for_isr(cluster, {1, 2}, timeout_s=30)
    await cluster.elect("t", [2, 1, 3])
    await verify(cluster, 2)
    assert (str(report(cluster).difference), report(cluster).uncompared) == (expected, {"3": "it is not in sync"})

    await cluster[3].start()
    await reassign(cluster, [3])
    await reassign(cluster, [1, 2, 3])
    await asyncio.sleep(5)
    assert (differing(cluster), report(cluster).uncompared) == (0, {})
    assert leader(cluster).values("t") == VALUES


@pytest.mark.slow
@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("keys_max", [1000, 5])
def test_the_periodic_comparison_finds_a_key_that_only_one_replica_has(monkeypatch, keys_max):
    """Node 3 takes a tombstone for that of another key, which has the same effect as a missed one."""
    monkeypatch.setattr(digests, "KEYS_MAX", keys_max)

    async def main():
        async with cluster_of(3, **SETTINGS, scrub_interval_s="20", log_cleaner_backoff_ms="500") as cluster:
            await cluster.create("t", [1, 2, 3], settings=COMPACT)
            await write(cluster, VALUES[:12])
            await asyncio.sleep(1)
            for node_id, machine in cluster.items():
                append_directly(machine, Record(timestamp=1, key=b"other" if node_id == 3 else VALUES[0]))
            await write(cluster, VALUES[12:16])
            await async_wait_until(lambda: differing(cluster), "the difference is found", timeout_s=600, pause_s=1)
            groups = report(cluster).difference.groups
            assert [group.nodes for group in groups] == [(1, 2), (3,)]
            assert groups[1].count == groups[0].count + 1

    run(main())


def append_directly(machine, record):
    """Append a batch to one replica, as if its leader had sent it. All replicas must get one."""
    partition = machine.partition("t")
    batch = changed(build_batch([record]), base_offset=partition.log_end_offset, leader_epoch=partition.leader_epoch)
    partition.log.append([batch], read_header(batch), machine.clock.wall_ms())
    partition.replica.on_appended(partition.log_end_offset, machine.clock.now())


@pytest.mark.parametrize("stuck", [1, 3])
def test_a_transaction_that_is_open_on_only_one_replica_is_found(stuck):
    async def main():
        async with cluster_of(3, **SETTINGS) as cluster:
            await cluster.create("t", [1, 2, 3], settings=COMPACT)
            await write(cluster, VALUES[:3])
            cluster[stuck].partition("t").log.producers.transactions.begin(7, 1)
            await verify(cluster)
            assert f"node {stuck} has missed the end of the transaction at offset 1" in str(report(cluster).difference)
            cluster[stuck].partition("t").log.producers.transactions.clear()

    run(main())


@pytest.mark.slow
@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(
    "settings", [COMPACT, {"retention.bytes": "3000"}, COMPACT | {"cleanup.policy": "compact,delete", "retention.bytes": "3000"}]
)
def test_busy_replicas_agree(monkeypatch, settings):
    """Each request is met in full while the replicas append, compact and delete at different times."""
    monkeypatch.setattr(differences, "PART_BYTES", 1000)

    async def keep_writing(cluster):
        for number in count():
            value = None if number % 3 == 0 else b"%100d" % number
            assert not await leader(cluster).produce("t", [Record(timestamp=1, key=b"%d" % (number % 20), value=value)])
            await asyncio.sleep(0.02)

    async def main():
        async with cluster_of(3, **SETTINGS, log_cleaner_backoff_ms="30") as cluster:
            await cluster.create("t", [1, 2, 3], settings=settings | {"retention.ms": "-1"})
            writing = asyncio.create_task(keep_writing(cluster))
            for request in range(1, 5):
                await cluster.configure(TOPIC, "t", {"quorumlog.scrub.request": str(request)})
                await async_wait_until(lambda: not report(cluster).is_running, "the comparison ends")
                assert (report(cluster).request, report(cluster).difference, report(cluster).uncompared) == (request, None, {})
            assert report(cluster).bytes_read and not writing.done()
            assert all(machine.node.compactor.passes for machine in cluster.values()) == ("cleanup.policy" in settings)
            writing.cancel()

    run(main())


@pytest.mark.extended
@on_nodes(2, **SETTINGS, scrub_interval_s="60")
async def test_an_endless_periodic_comparison_becomes_overdue_and_delays_no_request(cluster):
    async def compute_slowly(server, job):
        while job.partition.tp.topic == "huge" and server._jobs.get(job.partition) is job and not may_end.is_set():
            server.bytes_read += 1
            await asyncio.sleep(0.5)
        return await compute(server, job)

    compute, may_end = digest_server.DigestServer._compute, asyncio.Event()
    comparer = cluster[1].node.replica_comparer
    with patch.object(digest_server.DigestServer, "_compute", compute_slowly):
        for topic in ("huge", "t"):
            await cluster.create(topic, [1, 2], settings={"retention.ms": "-1"})
            assert not await cluster[1].produce(topic, [Record(timestamp=1, value=b"a")])
        await asyncio.sleep(100)
        assert comparer.report(cluster[1].partition("huge")).is_running and not comparer.problems()
        await cluster.configure(TOPIC, "t", {"quorumlog.scrub.request": "1"})
        await async_wait_until(lambda: not report(cluster).is_running, "the request is met", timeout_s=10)
        assert (report(cluster).request, report(cluster).uncompared) == (1, {})
        await asyncio.sleep(40)
        assert [(problem.topic, problem.is_overdue) for problem in comparer.problems()] == [("huge", True)]
    may_end.set()
    await async_wait_until(lambda: not comparer.problems(), "the comparison ends", timeout_s=200, pause_s=1)


@on_nodes(2, **SETTINGS, log_cleaner_backoff_ms="100")
async def test_compaction_waits_for_a_comparison_until_it_is_abandoned(cluster):
    topic_id = await cluster.create("t", [1, 2], settings=COMPACT)
    await cluster[1].node.peers.call(2, digest_server.METHOD, DigestRequest(topic_id=topic_id.bytes).SerializeToString(), 5)
    await write(cluster, VALUES)
    await asyncio.sleep(digest_server.ABANDONED_S - 2)
    assert cluster[1].node.compactor.passes and not cluster[2].node.compactor.passes
    await asyncio.sleep(3)
    assert cluster[2].node.compactor.passes


@pytest.mark.extended
@on_nodes(3, **SETTINGS)
async def test_a_long_comparison_ends_although_its_leader_changes_more_often(cluster):
    await cluster.create("t", [1, 2, 3], settings=COMPACT)
    await write(cluster, VALUES)
    with patch.object(digests, "KEYS_MAX", 2), patch.multiple(replica_comparer, SAVE_INTERVAL_S=0.1, SLICE_PAUSE_S=0.3):
        await cluster.configure(TOPIC, "t", {"quorumlog.scrub.request": "1"})
        for change_count in range(12):
            await asyncio.sleep(2)
            if not report(cluster).is_running:
                break
            await cluster.elect("t", [1, 2, 3] if change_count % 2 else [2, 1, 3])
    assert change_count > 1
    assert (report(cluster).request, report(cluster).difference, report(cluster).uncompared) == (1, None, {})


@on_nodes(2, **SETTINGS)
async def test_a_corrupt_offset_before_a_gap_is_found(cluster):
    """No CRC covers an offset, and in a compacted log the next batch does not expose it."""
    await cluster.create("t", [1, 2], settings=COMPACT)
    await write(cluster, [VALUES[0], VALUES[1], VALUES[1], VALUES[1], VALUES[2]])
    await cluster.configure(TOPIC, "t", {"quorumlog.compaction.request": "1"})
    await asyncio.sleep(20)
    segment, _ = next(cluster[2].partition("t").log.walk_from(0))
    cluster[2]._disk._files[segment.path].live[7] = 1
    await verify(cluster)
    assert [group.nodes for group in report(cluster).difference.groups] == [(1,), (2,)]
