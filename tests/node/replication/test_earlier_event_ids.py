"""Tests that a replica whose log begins after deleted records still recognizes their event ids."""

import asyncio

import pytest

from quorumlog.partitions.dedup import dedup
from quorumlog.wire.records.record import Record
from tests.node.repair.damaged_logs import delete_records, isr, leader
from tests.node.replication.stale_disks import kill
from tests.node.replication.without_journal import run_without_journal

VALUES = [f"event-{number}".encode() for number in range(12)]


async def send(cluster, values):
    records = [Record(timestamp=1, value=value, headers=[("event-id", value)]) for value in values]
    assert not await leader(cluster).produce("t", records)


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("log_start", [8, 10, 12], ids=["between batches", "inside a batch", "at the end"])
def test_a_returning_replica_gets_the_event_ids_of_deleted_records(log_start, monkeypatch):
    monkeypatch.setattr(dedup, "SENT_IDS_MAX", 3)

    async def script(cluster):
        await cluster.create("t", [2, 3], settings={"quorumlog.dedup.window.ms": "3600000", "retention.ms": "-1"})
        await send(cluster, VALUES[:4])
        await cluster[3].stop()
        await send(cluster, VALUES[4:8])
        await send(cluster, VALUES[8:])
        assert not await delete_records(cluster[2], log_start)
        for _ in range(2):  # what it has got survives a crash
            await cluster[3].start()
            await asyncio.sleep(3)
            assert isr(cluster) == {2, 3}
            await kill(cluster, 3)
        await cluster[3].start()
        await asyncio.sleep(3)
        await cluster.elect("t", [3, 2])
        await send(cluster, [*VALUES, b"new"])
        assert cluster[3].values("t")[-1] == b"new"
        assert cluster[3].partition("t").dedup.dropped == len(VALUES)

    run_without_journal(script, node_count=3)
