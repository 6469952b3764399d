"""Tests that a clean stop flushes to the bucket, but does not hang if the uploads fail."""

import asyncio

import pytest

from quorumlog.local.memory.objects import ObjectFaults
from tests.fakes.virtual_time import run
from tests.node.cluster import cluster_of, on_nodes
from tests.node.offline.bucket_restore.disaster import BUCKET, COMPACTED, TIERED, block, committed, restored
from tests.partitions.delays.stage import record

RARELY = BUCKET | {"remote_upload_interval_ms": "3600000"}


async def write(cluster, replicas):
    for name, settings in (("t", TIERED), ("c", COMPACTED)):
        await cluster.create(name, replicas, settings=settings)
    await asyncio.sleep(6)
    for name in "tc":
        assert await cluster[replicas[0]].produce(name, [record(b"last")]) == 0


async def stop_s(machine):
    begun = machine.clock.now()
    await machine.stop()
    return machine.clock.now() - begun


@on_nodes(2, **RARELY)
async def test_the_last_node_flushes_without_a_controller(cluster):
    await write(cluster, [2])
    await cluster[1].stop()
    assert await stop_s(cluster[2]) < 2
    async with restored(cluster.objects.objects) as new:
        assert [await committed(new, name) for name in "tc"] == [[b"last"]] * 2


@on_nodes(3, **RARELY)
async def test_a_new_leader_stops_without_writing_the_same_backup_again(cluster):
    await write(cluster, [3, 2])
    assert await stop_s(cluster[3]) < 0.5
    block(cluster.objects, "backups")
    await asyncio.sleep(2)
    assert await stop_s(cluster[2]) < 0.5


@pytest.mark.parametrize(("faults", "limit_s"), [(ObjectFaults(failing=1), 2), (ObjectFaults(hanging=1), 10.5)])
def test_a_store_that_is_down_does_not_prevent_a_stop(faults, limit_s, caplog):
    async def main():
        async with cluster_of(2, **RARELY) as cluster:
            await write(cluster, [2, 1])
            cluster.objects.faults = faults
            assert await stop_s(cluster[2]) < limit_s
            assert "The bucket may be behind in: the metadata, t-0" in caplog.text

    run(main())
