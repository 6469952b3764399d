"""Tests that delayed records, event ids and topic lineages survive a restore from the bucket."""

import asyncio
from dataclasses import replace
from unittest.mock import patch
from uuid import UUID

import pytest

from quorumlog.local.memory.objects import ObjectFaults
from quorumlog.metadata.machine import dump_image
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.partitions.delays.schedule import Schedule
from quorumlog.partitions.remote.backup import METADATA_MAGIC, MetadataKey
from quorumlog.partitions.remote.sealed import add_seal
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.lineage import STILL_COPIED, Fork
from tests.fakes.virtual_time import run
from tests.node.cluster import CLIENT, TOPIC, cluster_of, on_nodes
from tests.node.features.delayed_records import DELAYS, delete_records, later
from tests.node.offline.bucket_restore.disaster import BUCKET, COMPACTED, TIERED, TransactionalWriter, block, committed, restored
from tests.partitions.delays.stage import record

pytestmark = pytest.mark.slow

HOUR_MS = 3_600_000
each_kind = pytest.mark.parametrize("kind", [TIERED, COMPACTED], ids=["tiered", "compacted"])


def timer(name, after_ms=HOUR_MS):
    return replace(later(name.encode(), after_ms, deliver_id=name), key=name.encode())


async def fill(machine, count=6):
    for _ in range(count):
        assert await machine.produce("t", [record(bytes(900))]) == 0
        await asyncio.sleep(1)


async def fired(machine):
    machine.clock.ahead_ms = 2 * HOUR_MS
    await asyncio.sleep(5)
    return sorted(value.decode() for value in await committed(machine, "t") if any(value))


@pytest.mark.sampled(every=2)
@each_kind
def test_each_timer_fires_once(kind):
    async def main():
        async with cluster_of(1, **BUCKET) as cluster:
            await cluster.create("t", [1], settings=kind | DELAYS)
            await fill(old := cluster[1])
            await old.produce(
                "t", [timer("early", 1_000), *map(timer, ("waits", "cancelled", "by commit", "by abort", "by open"))]
            )
            await fill(old)
            await old.produce("t", [record(b"", deliver_cancel="cancelled")])
            writer = await TransactionalWriter(cluster, "job").begin()
            for name in ("commit", "abort", "open"):
                await writer.send("t", timer(name), record(b"", deliver_cancel=f"by {name}"))
                if name != "open":
                    await writer.end(name == "commit")
                    await fill(old)
        async with restored(cluster.objects.objects) as new:
            assert (new.partition("t").local_start_offset > 0) == (kind is TIERED)
            assert await fired(new) == (expected := ["by abort", "by open", "commit", "early", "waits"])
        async with restored(new.objects) as again:
            assert await fired(again) == expected

    run(main())


@on_nodes(1, **BUCKET)
async def test_a_deletion_waits_until_the_moved_timers_are_uploaded(cluster):
    await cluster.create("t", [1], settings=TIERED | DELAYS)
    await cluster[1].produce("t", [timer("waits")])
    await asyncio.sleep(6)
    freed = block(cluster.objects, "segments")
    assert await delete_records(cluster[1], "t", 3_000) == ErrorCode.request_timed_out
    async with restored(cluster.objects.objects) as new:
        assert await fired(new) == ["waits"]
    freed.set()
    assert await delete_records(cluster[1], "t", 3_000) == 0
    await asyncio.sleep(3)
    async with restored(cluster.objects.objects) as new:
        assert (await fired(new), new.partition("t").log_start_offset > 0) == (["waits"], True)


@pytest.mark.extended
@on_nodes(2, **BUCKET)
async def test_a_timer_outlasts_the_retention_and_reaches_a_new_replica(cluster):
    await cluster.create("t", [1], settings=TIERED | DELAYS | {"retention.bytes": "3000"})
    await cluster[1].produce("t", [timer("waits")])
    await fill(cluster[1], 15)
    assert cluster[1].partition("t").log_start_offset > 2
    async with restored(cluster.objects.objects) as new:
        assert await fired(new) == ["waits"]
    await cluster.elect("t", [2])
    cluster[1].clock.ahead_ms = 2 * HOUR_MS
    assert await fired(cluster[2]) == ["waits"]


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("is_interrupted", [False, True])
def test_an_unclean_leader_fires_the_timers_of_the_bucket_once(is_interrupted):
    async def main():
        async with cluster_of(1, **BUCKET) as cluster:
            writer = await TransactionalWriter(cluster, "job").begin()
            for node in (2, 3):
                await cluster.add(node)
            await cluster.create("t", [2, 3], settings=TIERED | DELAYS | {"unclean.leader.election.enable": "true"})
            await cluster[3].stop()
            await asyncio.sleep(4)
            await cluster[2].produce("t", [timer("early", 100), *map(timer, ("waits", "cancelled", "by commit", "by abort"))])
            await asyncio.sleep(1)
            with patch.object(Schedule, "_settlement", return_value=None):  # these entries are lost
                for name in ("commit", "abort"):
                    await writer.send("t", timer(name), record(b"", deliver_cancel=f"by {name}"))
                    await writer.end(name == "commit")
                await cluster[2].stop()
            cluster.objects.faults = ObjectFaults(failing=1)
            await cluster[3].start()
            await asyncio.sleep(2)
            assert await cluster[3].produce("t", [record(b"", deliver_cancel="cancelled")]) == 0
            cluster.objects.faults, cluster[1].clock.ahead_ms = ObjectFaults(read_only=is_interrupted), 2 * HOUR_MS
            await asyncio.sleep(5)
            assert await fired(cluster[3]) == (expected := ["by abort", "commit", "early", "waits"])
            await cluster[3].stop()
            cluster.objects.faults = ObjectFaults()
            await cluster[3].start()
            assert await fired(cluster[3]) == expected
            assert cluster[3].partition("t").tier.stranded_from is None
            async with restored(cluster.objects.objects) as new:
                assert await fired(new) == expected

    run(main())


@on_nodes(1, **BUCKET)
async def test_entries_in_objects_are_hidden(cluster):
    await cluster.create("t", [1], settings=TIERED | DELAYS)
    await cluster[1].produce("t", [timer("early", 100)])
    await fill(cluster[1], 10)
    await cluster.configure(TOPIC, "t", {"quorumlog.delay.enable": "false"})
    await fill(cluster[1])
    assert not cluster[1].partition("t").has_delayed_records
    body = {"replica_id": -1, "topics": [{"name": "t", "partitions": [{"partition_index": 0, "timestamp": 1}]}]}
    assert (await cluster[1].ask_as(CLIENT, ApiKey.LIST_OFFSETS, 1, body))["topics"][0]["partitions"][0]["offset"] == 2


@pytest.mark.sampled(every=2)
@each_kind
def test_events_that_are_sent_again_are_dropped(kind):
    async def send(machine, count):
        for number in range(count):
            assert await machine.produce("t", [record(bytes(500), event_id=number)]) == 0

    async def main():
        async with cluster_of(1, **BUCKET) as cluster:
            await cluster.create("t", [1], settings=kind | {"quorumlog.dedup.window.ms": str(HOUR_MS)})
            await send(cluster[1], 5)
            if kind is COMPACTED:
                await cluster.configure(TOPIC, "t", {"quorumlog.compaction.request": "1"})
            await asyncio.sleep(20)
            await cluster.configure(TOPIC, "t", {"quorumlog.compaction.request": "0"})  # a restored log is not compacted at once
            await send(cluster[1], 6)
            assert len(cluster[1].values("t")) == (6 if kind is TIERED else 2)
        objects = cluster.objects.objects
        for count in (7, 8):
            async with restored(objects) as new:
                await send(new, count)
                assert new.partition("t").log_end_offset == count
            objects = new.objects

    run(main())


@on_nodes(1, **BUCKET)
async def test_each_topic_gets_a_fork_and_that_of_a_mirror_is_closed(cluster):
    ids = [await cluster.create("t", [1], settings=COMPACTED), await cluster.create("empty", [1], [1])]
    await fill(cluster[1], 2)
    await asyncio.sleep(6)
    image = replace(
        cluster[1].node.cluster.image, lineages=PersistentMap({"t": (Fork(UUID(int=7), False, (STILL_COPIED,), (-1,)),)})
    )
    metadata = {str(MetadataKey(image.index + 1, 0)): add_seal([dump_image(image)], METADATA_MAGIC)}
    async with restored(cluster.objects.objects | metadata) as new:
        assert dict(new.node.cluster.image.lineages) == {
            "t": (Fork(UUID(int=7), False, (2,), (1000,)), Fork(ids[0], True, (2,), (1000,))),
            "empty": (Fork(ids[1], True, (0, 0), (1000, 1000)),),
        }
