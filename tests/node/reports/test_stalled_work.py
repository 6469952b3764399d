"""Tests that retention, compaction and uploads that make no progress become warnings."""

import asyncio
from dataclasses import asdict
from unittest.mock import patch

from quorumlog.admin.diagnosis.stalled_work import late_upload_warnings, stalled_work_warnings
from quorumlog.node.reports.stalled_work import stalled_work_reporter
from tests.node.cluster import TOPIC, on_nodes
from tests.partitions.delays.stage import record


def warnings_of(machine):
    report = [asdict(log) for log in stalled_work_reporter(machine.node.compactor, machine.node.retention).read(None)]
    with patch("quorumlog.admin.diagnosis.stalled_work.node_states", return_value={1: report}):
        return stalled_work_warnings(None, [1])


@on_nodes(2, retention_check_interval_ms="10000")
async def test_retention_that_waits_for_a_commit_is_a_warning_after_ten_minutes(cluster):
    await cluster.create("t", [1, 2], settings={"min.insync.replicas": "2", "segment.bytes": "1048576"})
    await cluster[2].stop()
    for _ in range(3):
        await cluster[1].write_uncommitted("t", [record(bytes(600_000))])
    await cluster.configure(TOPIC, "t", {"retention.bytes": "1"})
    await asyncio.sleep(60)
    assert warnings_of(cluster[1]) == []
    await asyncio.sleep(600)
    (warning,) = warnings_of(cluster[1])
    assert warning.startswith("on node 1, the retention of t-0 makes no progress: the record at offset 0 is not committed")
    await cluster[2].start()
    await asyncio.sleep(30)
    assert warnings_of(cluster[1]) == []


@on_nodes(1)
async def test_compaction_without_room_is_a_warning(cluster):
    await cluster.create("t", [1], settings={"cleanup.policy": "compact"})
    for _ in range(2):
        await cluster[1].produce("t", [record(bytes(100_000))])
    cluster[1].leave_free(0)
    await asyncio.sleep(20)
    assert warnings_of(cluster[1]) == [
        "on node 1, the compaction of t-0 makes no progress: the disk has no room for the remaining records of a segment"
    ]


def test_uploads_that_are_late_without_an_error_are_a_warning():
    stores = {
        1: {"error": None, "lag_ms": 60_000},
        2: {"error": None, "lag_ms": 7_200_000},
        3: {"error": "it makes the cluster unhealthy", "lag_ms": 7_200_000},
    }
    (warning,) = late_upload_warnings(stores)
    assert warning.startswith("on node 2, records have waited for their upload for 2 h")
