"""Tests of how a restore copies objects, and handles lost manifests, pages and backup lists."""

import asyncio
from unittest.mock import patch

import pytest

from quorumlog.host.object_retries import RetryingObjects
from quorumlog.host.objects import ObjectStoreError
from quorumlog.local.memory.objects import MemoryObjects, ObjectFaults
from quorumlog.node.offline.bucket_restore import transfer
from quorumlog.node.offline.bucket_restore.plan import RestoreRefused
from quorumlog.partitions.remote.sealed import check_seal
from tests.fakes import virtual_time
from tests.node.cluster import cluster_of
from tests.node.offline.bucket_restore.disaster import (
    COMPACTED,
    PAGED,
    TIERED,
    committed,
    restore_node,
    restored,
    store_with,
    trickle,
)

VALUES = [b"%d" % number for number in range(30)]


def run(work):
    async def main():
        results.append(await work)

    results = []
    virtual_time.run(main())
    return results[0]


@pytest.fixture(scope="module")
def history():
    """Two snapshots of a bucket's objects, taken after 28 and after 30 single-record uploads."""

    async def main():
        async with cluster_of(1, **PAGED) as cluster:
            await cluster.create("t", [1], settings=TIERED)
            await cluster.create("c", [1], settings=COMPACTED)
            states = []
            for count in (28, 2):
                await trickle(cluster[1], 1, "c")
                await trickle(cluster[1], count)
                states.append(dict(cluster.objects.objects))
            return states

    return run(main())


@pytest.fixture
def bucket(history):
    return dict(history[1])


def keys(objects, part):
    return sorted(key for key in objects if part in key)


def restore_and_read(objects, topic="t", **choice):
    """Restore a cluster from the objects, and return the topic's values, its end offset, and the restore report."""

    async def main():
        async with restored(objects, **choice) as new:
            return await committed(new, topic), new.partition(topic).log_end_offset, new.report

    return run(main())


def test_small_objects_are_read_at_once_and_merged(bucket):
    class Slow(MemoryObjects):
        async def get(self, key):
            await asyncio.sleep(10 * ("/segments/" in key))
            return await super().get(key)

    async def main():
        await asyncio.wait_for(restore_node(old, new), 11)

    old, new = Slow(), MemoryObjects()
    old.objects = bucket
    run(main())
    assert len(keys(new.objects, "/segments/")) == 2


@pytest.mark.parametrize("is_garbled", [False, True])
def test_large_objects_are_copied_inside_the_store_and_checked(bucket, is_garbled):
    class Copying(MemoryObjects):
        async def copy_from(self, other, key, new_key):
            await super().copy_from(other, key, new_key)
            self.objects[new_key] = self.objects[new_key][:: -1 if is_garbled else 1]
            return True

    with patch.object(transfer, "COPIED_BYTES_MIN", 0):
        run(restore_node(store_with(bucket), new := Copying(), settings={"remote_object_bytes": "256"}))
    assert (new.requests["copy"], new.requests["put"] > 30) == (30, is_garbled)
    assert all(new.objects[key] == bucket[key] for key in keys(bucket, "/segments/"))


@pytest.mark.parametrize("seed", range(4))
def test_a_restore_rewrites_objects_that_are_corrupted_on_upload(bucket, seed):
    new = MemoryObjects(seed=seed)
    new.faults = ObjectFaults(flipped_bits=0.4)
    assert run(restore_node(store_with(bucket), RetryingObjects(new, print))).is_complete
    for key in keys(new.objects, "topics/"):
        check_seal(new.objects[key])


def test_a_second_run_continues_within_a_partition(bucket):
    class Failing(MemoryObjects):
        async def get(self, key):
            if key == keys(bucket, "/segments/")[25]:
                raise ObjectStoreError("interrupted")
            return await super().get(key)

    old, new, whole = Failing("memory://old"), MemoryObjects(), MemoryObjects()
    old.objects = bucket
    with patch.object(transfer, "STEP_BYTES", 500):
        with pytest.raises(ObjectStoreError, match="interrupted"):
            run(restore_node(old, new))
        unreadable = {key: bytes(len(bucket[key])) for key in keys(bucket, "/segments/")[:20]}
        run(restore_node(store_with(bucket | unreadable), new))
        run(restore_node(store_with(bucket), whole))
    assert all(new.objects[key] == whole.objects[key] for key in keys(whole.objects, "topics/"))


@pytest.mark.parametrize("number", [0, 3, -1])
def test_a_lost_page_loses_nothing(bucket, number):
    del bucket[keys(bucket, "/pages/")[number]]
    values, end, report = restore_and_read(bucket)
    assert (values, end, report.is_complete) == (VALUES, 30, True)


@pytest.mark.parametrize("rest", ["nothing", "damaged", "older"])
def test_a_lost_manifest_loses_no_object_and_its_end_is_in_doubt(history, bucket, rest):
    (key,), (older,) = keys(bucket, "/manifests/"), keys(history[0], "/manifests/")
    del bucket[key]
    values, end, report = restore_and_read(
        bucket | {"nothing": {}, "damaged": {key: b"?"}, "older": {older: history[0][older]}}[rest]
    )
    assert (values, end, report.damage) == (VALUES, 30, [])
    assert report.left_out[0].startswith("possibly records of t-0 from offset 30 on, whose offsets may be used again")


@pytest.mark.parametrize("kind", ["/manifests/", "/pages/"])
@pytest.mark.parametrize("lost", [(0, 9, 29), range(30)], ids=["some", "all"])
def test_objects_that_are_lost_with_their_entries_leave_gaps(bucket, kind, lost):
    for key in (*keys(bucket, kind), *map(keys(bucket, "/segments/").__getitem__, lost)):
        del bucket[key]
    with pytest.raises(RestoreRefused, match="has no sound object with offsets 0 to"):
        restore_and_read(bucket)
    assert restore_and_read(bucket, skip_damaged=True)[:2] == ([one for one in VALUES if int(one) not in lost], 30)


def test_the_objects_of_a_manifest_whose_upload_failed_are_restored(history, bucket):
    later = {key: bucket[key] for key in keys(bucket, "/segments/")} | dict.fromkeys(keys(bucket, "/manifests/"), b"?")
    values, _, report = restore_and_read(history[0] | later | {"horizons/garbled": b"?"})
    assert values == VALUES and "t-0 from offset 30 on" in report.left_out[0]
    values, _, report = restore_and_read(history[0] | later | {keys(bucket, "/segments/")[28]: b"?"})
    assert values == VALUES[:28] and "t-0 from offset 28 on" in report.left_out[0]


@pytest.mark.parametrize(("kind", "doubt"), [(".list", "records of c-0 from offset 1 on"), ("metadata/", "the last changes")])
def test_the_predecessor_of_a_damaged_list_or_snapshot_is_used(history, bucket, kind, doubt):
    values, _, report = restore_and_read(history[0] | dict.fromkeys(keys(bucket, kind), b"?"), "c")
    assert (values, report.damage) == ([b"0"], []) and report.left_out[0].startswith(f"possibly {doubt}")


def test_a_partition_without_its_list_continues_after_its_pieces(bucket):
    values, end, report = restore_and_read(bucket | dict.fromkeys(keys(bucket, ".list"), b"?"), "c", skip_damaged=True)
    assert (values, end) == ([], 2) and report.damage[0].endswith("whose offsets from 2 on may be used again")
