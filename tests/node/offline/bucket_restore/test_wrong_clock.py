"""Tests that a deleted key stays deleted in the bucket's backup, even if clocks jump between two uploads."""

import asyncio

import pytest

from quorumlog.wire.records.record import Record
from tests.node.cluster import on_nodes
from tests.node.offline.bucket_restore.disaster import BUCKET, COMPACTED, committed, restored

HOUR_MS = 3_600_000
UPLOAD_INTERVAL_S = 100
RARE_UPLOADS = BUCKET | {"remote_upload_interval_ms": str(1000 * UPLOAD_INTERVAL_S)}
COMPACTED_AT_ONCE = COMPACTED | {"max.compaction.lag.ms": "1000", "min.cleanable.dirty.ratio": "0"}
KEPT = b"x" * 900  # fills a segment


def set_clocks(cluster, hours_ahead):
    for machine, hours in zip(cluster.values(), hours_ahead, strict=True):
        machine.clock.ahead_ms = hours * HOUR_MS


async def write(machine, key, value):
    assert await machine.produce("t", [Record(timestamp=machine.node.agreed_clock.wall_ms(), key=key, value=value)]) == 0


@pytest.mark.sampled(every=2)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("hours_at_upload", "hours_at_deletion", "hours_at_expiry", "delete_retention_ms"),
    [
        pytest.param([1, 0, 0], [0, 0, 0], [0, 0, 0], 1000, id="the leader's clock is corrected"),
        pytest.param([1], [0], [0], 1000, id="the only clock goes back"),
        pytest.param([0], [0], [1], HOUR_MS, id="the only clock goes forward"),
        pytest.param([1, 0, 0], [0, 0, 0], [1, 1, 1], HOUR_MS, id="it is corrected, and all clocks go forward"),
    ],
)
def test_a_tombstone_that_expires_between_two_uploads_deletes_its_key(
    hours_at_upload, hours_at_deletion, hours_at_expiry, delete_retention_ms
):
    @on_nodes(len(hours_at_upload), **RARE_UPLOADS, log_cleaner_backoff_ms="1000")
    async def scenario(cluster):
        leader = cluster[1]
        await cluster.create("t", [1], settings=COMPACTED_AT_ONCE | {"delete.retention.ms": str(delete_retention_ms)})
        await asyncio.sleep(5)
        await write(leader, b"a", b"deleted")
        set_clocks(cluster, hours_at_upload)
        await asyncio.sleep(UPLOAD_INTERVAL_S)

        set_clocks(cluster, hours_at_deletion)
        await write(leader, b"a", None)
        for hours in 3 * [hours_at_deletion] + 5 * [hours_at_expiry]:
            set_clocks(cluster, hours)
            await write(leader, b"b", KEPT)
            await asyncio.sleep(10)
        assert set(leader.values("t")) == {KEPT}

        await asyncio.sleep(UPLOAD_INTERVAL_S / 2)
        async with restored(cluster.objects.objects) as new:
            assert set(await committed(new, "t")) == {KEPT}

    scenario()
