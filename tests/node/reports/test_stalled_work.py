"""Tests that retention, compaction and uploads that make no progress become warnings."""

import asyncio
from types import SimpleNamespace

import pytest

from quorumlog.node.features.tiering.feature import TieredStorage
from quorumlog.wire.findings import sentences
from tests.node.cluster import BROKER, TOPIC, on_nodes
from tests.node.reports.broker_reports import findings_of
from tests.partitions.delays.stage import record

STALLED_AFTER_S, STALL_CHECK_S = 60, 10


@pytest.fixture(autouse=True)
def short_stalls(monkeypatch):
    monkeypatch.setattr("quorumlog.node.compaction.stalls.STALLED_AFTER_S", STALLED_AFTER_S)
    monkeypatch.setattr("quorumlog.node.compaction.compactor.STALLED_AFTER_S", STALLED_AFTER_S)
    monkeypatch.setattr("quorumlog.node.compaction.compactor.STALL_CHECK_S", STALL_CHECK_S)


async def warnings_of(machine):
    return sentences(finding for finding in await findings_of(machine) if finding.check.startswith("stalled-"))


@on_nodes(2, retention_check_interval_ms="10000")
async def test_retention_that_waits_for_a_commit_is_a_warning_after_ten_minutes(cluster):
    await cluster.create("t", [1, 2], settings={"min.insync.replicas": "2", "segment.bytes": "1048576"})
    await cluster[2].stop()
    for _ in range(3):
        await cluster[1].write_uncommitted("t", [record(bytes(600_000))])
    await cluster.configure(TOPIC, "t", {"retention.bytes": "1"})
    await asyncio.sleep(60)
    assert await warnings_of(cluster[1]) == []
    await asyncio.sleep(600)
    (warning,) = await warnings_of(cluster[1])
    assert warning.startswith("on node 1, the retention of t-0 makes no progress: the record at offset 0 is not committed")
    await cluster[2].start()
    await asyncio.sleep(30)
    assert await warnings_of(cluster[1]) == []


@on_nodes(1)
async def test_compaction_without_room_is_a_warning(cluster):
    await cluster.create("t", [1], settings={"cleanup.policy": "compact"})
    for _ in range(2):
        await cluster[1].produce("t", [record(bytes(100_000))])
    cluster[1].leave_free(0)
    await asyncio.sleep(20)
    assert await warnings_of(cluster[1]) == [
        "on node 1, the compaction of t-0 makes no progress: the disk has no room for the remaining records of a segment"
    ]


@on_nodes(1)
async def test_compaction_without_threads_is_a_warning(cluster):
    await check_stall(cluster, "log.cleaner.threads", stopped="0", usual="1", cause="log.cleaner.threads is 0")


@on_nodes(1)
async def test_a_pass_that_does_not_get_ahead_is_a_warning(cluster):
    await check_stall(cluster, "log.cleaner.io.max.bytes.per.second", stopped="5000", usual="1e8", cause="no pass gets ahead")


async def check_stall(cluster, setting, *, stopped, usual, cause):
    await cluster.configure(BROKER, "", {setting: stopped})
    await cluster.create("t", [1], settings={"cleanup.policy": "compact", "segment.bytes": "1048576"})
    for _ in range(3):
        await cluster[1].produce("t", [record(bytes(600_000))])
    await asyncio.sleep(STALLED_AFTER_S - 1)
    assert await warnings_of(cluster[1]) == []
    await asyncio.sleep(2 * STALL_CHECK_S)
    (warning,) = await warnings_of(cluster[1])
    assert warning.startswith(f"on node 1, the compaction of t-0 makes no progress: {cause}")
    await cluster.configure(BROKER, "", {setting: usual})
    await asyncio.sleep(300)
    assert await warnings_of(cluster[1]) == []


@pytest.mark.parametrize(
    ("error", "lag_ms", "interval_ms", "checks"),
    [
        (None, 60_000, 0, []),
        (None, 7_200_000, 0, ["late-uploads"]),
        ("it fails", 7_200_000, 0, ["object-store"]),
        (None, 7_200_000, 7_200_000, []),
    ],
)
def test_uploads_that_are_late_without_an_error_are_a_warning(error, lag_ms, interval_ms, checks):
    feature = SimpleNamespace(_store=lambda: {"error": error, "lag_ms": lag_ms, "losses": []}, _interval_ms=interval_ms)
    assert [finding.check for finding in TieredStorage.findings(feature)] == checks
