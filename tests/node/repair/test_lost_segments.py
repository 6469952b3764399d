"""Tests of replicas that lose entire segment files together with a second fault."""

import asyncio

import pytest

from quorumlog.host.ports import Volume, WriteBatch
from quorumlog.partitions.log.rebuild import rebuild
from quorumlog.wire.giving_up import give_up_offset
from tests.node.repair.damaged_logs import (
    VALUES,
    consume,
    corrupt_batch_at,
    corrupt_offsets,
    delete_records,
    isr,
    leader,
    scenario,
    stored,
    verify,
)
from tests.node.replication.stale_disks import kill

TWO_IN_SYNC = {"min.insync.replicas": "2"}


def forget_keys(machine, log):
    batch = WriteBatch()
    batch.delete_range(*log.keys.everything())
    machine._store.write(batch)


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize(("loses_keys", "rebuilds"), [(True, 0), (True, 1), (True, 2), (False, 1)])
def test_a_lost_first_segment_is_not_mistaken_for_deleted_records(loses_keys, rebuilds):
    async def script(cluster):
        machine, log = cluster[3], cluster[3].partition("t").log
        await machine.stop()
        machine._disk.delete(log.segments[0].path)
        if loses_keys:
            forget_keys(machine, log)
        for _ in range(rebuilds):
            rebuild(machine._disk, machine._store, wall_ms=1000)
        await machine.start()
        await asyncio.sleep(5)
        await cluster.elect("t", [3, 2])
        await asyncio.sleep(2)
        assert stored(cluster[2]) == stored(machine) == VALUES

    scenario(3)(script, [2, 3])


def test_a_rebuilt_replica_without_its_first_segment_does_not_lead_after_an_outage():
    async def script(cluster):
        machine, log = cluster[2], cluster[2].partition("t").log
        await kill(cluster, 2, 3)
        machine._disk.delete(log.segments[0].path)
        rebuild(machine._disk, machine._store, wall_ms=1000)
        await machine.start()
        await cluster[3].start()
        await asyncio.sleep(5)
        assert (isr(cluster), stored(machine), stored(cluster[3])) == ({2, 3}, VALUES, VALUES)

    scenario(3)(script, [2, 3], TWO_IN_SYNC)


def test_segments_deleted_on_all_replicas_are_not_treated_as_lost():
    async def script(cluster):
        assert not await delete_records(cluster[2], 10)
        machine, log = cluster[3], cluster[3].partition("t").log
        await machine.stop()
        forget_keys(machine, log)
        await machine.start()
        await asyncio.sleep(5)
        assert (isr(cluster), stored(machine), machine.node.replicas.received_bytes) == ({2, 3}, VALUES[10:], 0)

    scenario(3)(script, [2, 3])


@pytest.mark.slow
def test_two_replicas_that_repair_each_other_stay_eligible_without_the_third():
    async def script(cluster):
        lost = {node: cluster[node].partition("t").log.segments[node - 1].path for node in (2, 3)}
        await kill(cluster, 2, 3, 4)
        for node, path in lost.items():
            cluster[node]._disk.delete(path)
        await asyncio.gather(cluster[2].start(), cluster[3].start())
        assert (await consume(cluster), isr(cluster)) == (VALUES, {2, 3})

    scenario(4)(script, [2, 3, 4], {"min.insync.replicas": "3"})


@pytest.mark.slow
def test_a_replica_keeps_what_the_others_have_given_up_also_if_it_needs_a_repair():
    async def script(cluster):
        await cluster[3].stop()
        for offset in (7, 6, 5):
            corrupt_batch_at(cluster[2], offset)
        await verify(cluster)
        assert not await delete_records(cluster[2], give_up_offset(5))
        await asyncio.sleep(2)
        await cluster[3].start()
        corrupt_batch_at(cluster[3], 6)
        await verify(cluster, request=2)
        assert corrupt_offsets(cluster[3]) == [(6, 7)]
        assert not await delete_records(cluster[3], give_up_offset(6))
        await asyncio.sleep(2)
        assert stored(cluster[3]) == VALUES[:6] + VALUES[7:]

    scenario(3)(script, [2, 3], {"min.insync.replicas": "1"})


@pytest.mark.slow
def test_records_can_be_deleted_after_a_restart_with_full_disks():
    async def script(cluster):
        await kill(cluster, 2, 3)
        for node in (2, 3):
            cluster[node]._volume = Volume(1 << 30, 1000)
            await cluster[node].start()
        await asyncio.sleep(2)
        assert not await delete_records(leader(cluster), 10)

    scenario(3)(script, [2, 3], TWO_IN_SYNC)
