"""Tests of restores from buckets that have lost transaction markers, manifest entries or upload watermarks."""

import asyncio

import pytest

from quorumlog.host.objects import ObjectLocked
from quorumlog.local.memory.objects import MemoryObjects
from tests.fakes.virtual_time import run
from tests.node.cluster import TOPIC, cluster_of
from tests.node.features.delayed_records import delete_records
from tests.node.offline.bucket_restore.disaster import (
    COMPACTED,
    PAGED,
    TIERED,
    block,
    committed,
    record,
    restore_node,
    restored,
    store_with,
    trickle,
)
from tests.node.offline.bucket_restore.output_topics import begin, commit
from tests.sorting import slow_except

MERGING = {"remote_merge_objects": "6", "remote_page_objects": "512", "remote_orphan_check_interval_ms": "20000"}
MERGING |= {"retention_check_interval_ms": "1000"}


def on_cluster(test, **settings):
    async def main():
        async with cluster_of(1, **PAGED | settings) as cluster:
            await asyncio.create_task(test(cluster, cluster.objects.objects))

    run(main())


def without(objects, part):
    assert any(part in key for key in objects)
    return {key: data for key, data in objects.items() if part not in key}


@pytest.mark.parametrize("is_commit", [True, False])
def test_a_transaction_keeps_its_outcome_if_its_marker_is_lost(is_commit):
    async def test(cluster, objects):
        ids, writer = await begin(cluster)
        await cluster.configure(TOPIC, "a", {"quorumlog.dedup.window.ms": "3600000"})  # the disks get the records
        for value, outcome in ((b"1" * 200, is_commit), (b"2" * 200, not is_commit)):
            await writer.send("a", record(value))
            await writer.end(outcome)
            await asyncio.sleep(3)
        async with restored(without(objects, f"{ids['a']}/0/segments/{1:020d}"), skip_damaged=True) as new:
            assert await committed(new, "a") == [(b"1" if is_commit else b"2") * 200]
            assert new.report.damage[0].endswith("the transactions from offset 0")

    on_cluster(test, remote_object_bytes="256")


def test_objects_that_neither_a_manifest_nor_the_metadata_knows_are_restored():
    async def test(cluster, objects):
        await cluster.create("t", [1], settings=TIERED)
        await asyncio.sleep(3)
        block(cluster.objects, "metadata/")
        await trickle(cluster[1], 6)
        async with restored(without(objects, "manifests/")) as new:
            assert (len(await committed(new, "t")), new.report.is_complete) == (6, False)

    on_cluster(test)


def test_an_object_that_is_put_back_fills_the_gap_that_a_leader_has_recorded():
    async def test(cluster, objects):
        await cluster.create("t", [1], settings=TIERED)
        await trickle(cluster[1], 30)
        await asyncio.sleep(10)
        await cluster[1].stop()
        lost = {key: objects.pop(key) for key in list(objects) if "manifests/" in key or f"segments/{3:020d}" in key}
        await cluster[1].start()
        await asyncio.sleep(60)
        async with restored(dict(objects), skip_damaged=True) as new:
            assert len(await committed(new, "t")) == 29
        async with restored(objects | lost) as new:
            assert (len(await committed(new, "t")), new.report.is_complete) == (30, True)

    on_cluster(test)


async def merged_log(cluster, objects):
    """Upload six records that get merged into one object, and return its key and the first five unmerged objects."""
    await cluster.create("t", [1], settings=TIERED | {"local.retention.ms": "1000"})
    await trickle(cluster[1], 5)
    parts = sorted((key, data) for key, data in objects.items() if "segments/" in key)
    await trickle(cluster[1], 1)
    await asyncio.sleep(30)
    (key,) = (key for key in objects if "segments/" in key)
    assert len(parts) == 5
    return key, parts


@pytest.mark.extended
@pytest.mark.parametrize("is_missing", [True, False])
def test_the_parts_of_a_lost_object_are_used_if_no_leader_has_seen_the_loss(is_missing):
    async def test(cluster, objects):
        key, parts = await merged_log(cluster, objects)
        damaged = without(objects, key) if is_missing else objects | {key: bytes(len(objects[key]))}
        async with restored(damaged | dict(parts[1:]), skip_damaged=True) as new:
            assert await committed(new, "t") == [b"1", b"2", b"3", b"4"]
            assert [line.partition("offsets ")[2][:6] for line in new.report.damage] == ["0 to 0", "5 to 5"]

    on_cluster(test, **MERGING)


@pytest.mark.extended
def test_an_object_that_is_put_back_fills_the_gaps_on_both_sides_of_its_parts():
    async def test(cluster, objects):
        key, parts = await merged_log(cluster, objects)
        await cluster[1].stop()
        whole = {key: objects.pop(key)}
        objects |= parts[1:3]
        await cluster[1].start()
        await asyncio.sleep(60)
        async with restored(dict(objects), skip_damaged=True) as new:
            assert await committed(new, "t") == [b"1", b"2"]
        async with restored(objects | whole) as new:
            assert (await committed(new, "t"), new.report.is_complete) == ([b"%d" % one for one in range(6)], True)

    on_cluster(test, **MERGING)


def test_damaged_watermarks_are_named_if_the_cut_removes_something():
    async def test(cluster, objects):
        _, writer = await begin(cluster)
        await commit(writer, b"1", "ab", 3)
        await delete_records(cluster[1], "b")
        await commit(writer, b"2", "a", 3)
        report = await restore_node(store_with(objects | {key: b"?" for key in objects if "horizons/" in key}), MemoryObjects())
        assert any("horizons/" in line for line in report.left_out)

    on_cluster(test)


def test_a_target_that_refuses_deletions_is_no_failure():
    class Locked(MemoryObjects):
        async def delete(self, key):
            raise ObjectLocked(key)

    async def test(cluster, objects):
        await cluster.create("t", [1], settings=COMPACTED)
        await trickle(cluster[1], 2)
        assert (await restore_node(store_with(dict(objects)), Locked())).is_complete

    on_cluster(test)


@pytest.mark.extended
@pytest.mark.parametrize("is_back_first", slow_except([True], [True, False]))
def test_an_object_that_overlaps_its_repair_survives_the_loss_of_the_manifest(is_back_first):
    values = [b"%d" % number for number in range(20)]

    async def verify(cluster, request):
        await cluster.configure(TOPIC, "t", {"quorumlog.scrub.request": request})
        await asyncio.sleep(30)

    async def test(cluster, objects):
        await cluster.create("t", [1], settings=TIERED)
        await asyncio.sleep(3)
        for value in values:
            await cluster[1].produce("t", [record(value)])
        await asyncio.sleep(30)
        original = {key: objects.pop(key) for key in list(objects) if "segments/" in key}
        await verify(cluster, "1")
        assert [f"segments/{0:020d}" in key for key in (*original, *objects) if "segments/" in key] == [True, False]
        await cluster[1].stop()
        for key in [key for key in objects if "manifests/" in key]:
            del objects[key]
        before = dict(objects)
        objects.update(original if is_back_first else {})
        await cluster[1].start()
        await asyncio.sleep(60)
        for bucket in (before | original, dict(objects)) if is_back_first else (objects | original,):
            async with restored(bucket) as new:
                assert await committed(new, "t") == values
        objects.update({} if is_back_first else original)
        await verify(cluster, "2")
        async with restored(dict(objects)) as new:
            assert (await committed(new, "t"), new.report.is_complete) == (values, True)

    on_cluster(test)
