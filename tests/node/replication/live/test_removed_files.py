"""Tests of a running node whose active segment file is removed, replaced or emptied by another process."""

import asyncio

import pytest

from quorumlog.node.replication.live.removed_files import CHECK_DELAY_S
from tests.node.repair.damaged_logs import VALUES, consume, corrupt_offsets, scenario, stored, write
from tests.node.replication.stale_disks import kill

HARMS = {
    "removed": lambda disk, log: disk.delete(log.active.path),
    "replaced": lambda disk, log: disk.write_atomic(log.active.path, disk.read_file(log.active.path)),
    "directory removed": lambda disk, log: disk.delete(log.directory),
}


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("harm", HARMS)
@pytest.mark.parametrize("noticed_at", ["checkpoint", "stop"])
@pytest.mark.parametrize("journal_bytes", ["0", "4194304"])
def test_the_active_segment_is_restored_from_the_open_file(harm, noticed_at, journal_bytes, caplog):
    async def script(cluster):
        machine = cluster[2]
        log = machine.partition("t").log
        HARMS[harm](machine._disk, log)
        later = [b"before the restore", b"after it"] if noticed_at == "checkpoint" else []
        for value in later:
            await write(cluster, [value])
            await asyncio.sleep(CHECK_DELAY_S + 0.5)
        await (kill(cluster, 2) if later else machine.stop())
        await machine.start()
        assert await consume(cluster, seconds=3) == VALUES + later
        assert machine._disk.exists(f"{log.active.path}.replaced") == (harm == "replaced")
        assert caplog.text.count("it is restored from the open file") == 1

    scenario(2, segment_bytes="1048576", journal_bytes=journal_bytes)(script, [2])


def test_a_restore_that_has_failed_is_tried_again():
    async def script(cluster):
        disk, path = cluster[2]._disk, cluster[2].partition("t").log.active.path
        disk.delete(path)
        disk.fail_next("append", path=f"{path}.restored")
        await write(cluster, [b"new"])
        await asyncio.sleep(5)
        assert disk.exists(path)
        assert (stored(cluster[2]), corrupt_offsets(cluster[2])) == ([*VALUES, b"new"], [])

    scenario(2)(script, [2])


def test_a_file_that_was_emptied_in_place_is_fetched_again():
    async def script(cluster):
        cluster[2]._disk.open(cluster[2].partition("t").log.active.path).truncate(0)
        await write(cluster, [b"new"])
        await asyncio.sleep(5)
        assert stored(cluster[2]) == [*VALUES, b"new"]

    scenario(2, segment_bytes="1048576")(script, [1, 2])
