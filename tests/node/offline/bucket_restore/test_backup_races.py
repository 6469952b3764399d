"""A key stays deleted in the bucket's backup if compaction removes its tombstone while the backup waits."""

import asyncio

import pytest

from quorumlog.node.features.tiering import backups
from quorumlog.wire.records.record import Record
from tests.node.cluster import on_nodes
from tests.node.offline.bucket_restore.disaster import BUCKET, COMPACTED, committed, restored
from tests.support.races import change_during

FORGETFUL = COMPACTED | {"max.compaction.lag.ms": "1000", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "1000"}
KEPT = b"x" * 900  # fills a segment


@pytest.mark.parametrize("step", ["_previous", "_read"], ids=["between-backups", "between-pieces"])
def test_a_tombstone_that_expires_during_a_backup_deletes_its_key(step):
    @on_nodes(1, **BUCKET, log_cleaner_backoff_ms="500")
    async def scenario(cluster):
        async def write(key, value):
            assert not await cluster[1].produce("t", [Record(timestamp=cluster[1].clock.wall_ms(), key=key, value=value)])

        async def delete_and_compact():
            await write(b"a", None)
            for _ in range(4):
                await write(b"b", KEPT)
                await asyncio.sleep(2)
            assert set(cluster[1].values("t")) == {KEPT}

        await cluster.create("t", [1], settings=FORGETFUL)
        await write(b"a", b"deleted")
        if step == "_previous":
            await asyncio.sleep(5)
        with change_during(backups.Backups, step, delete_and_compact):
            await asyncio.sleep(20)
        async with restored(cluster.objects.objects) as new:
            assert set(await committed(new, "t")) == {KEPT}

    scenario()
