"""Tests that the working tree restores a cluster from the bucket of each release, and continues to write to that bucket."""

from functools import wraps
from pathlib import Path

import pytest

from quorumlog.admin import Admin
from quorumlog.local.memory.objects import MemoryObjects
from quorumlog.node.config import load_config
from quorumlog.node.offline.bucket_restore.plan import PLAN, RESULT, read_document
from quorumlog.node.offline.bucket_restore.restoration import BucketRestore, RestoreOptions, RestoreRefused
from tests.fakes.virtual_time import run
from tests.node.offline.bucket_restore.disaster import committed, restore_node, restored, store_with
from tests.support.waiting import wait_until
from tests.tiering.shop import wait_uploaded, write

from .contents import TIMEOUT_S, read_contents, read_values
from .frozen import differences, releases_since, unpacked
from .released import RELEASES, Release

pytestmark = pytest.mark.timeout(600)


def on_virtual_time(test):
    """Run an asynchronous test on virtual time."""

    @wraps(test)
    def run_test(**fixtures) -> None:
        run(test(**fixtures))

    return run_test


def objects_in(bucket: Path) -> dict[str, bytes]:
    return {str(path.relative_to(bucket)): path.read_bytes() for path in bucket.rglob("*") if path.is_file()}


def count_objects(bucket: Path, kind: str) -> int:
    return len(list(bucket.glob(f"topics/*/0/{kind}/*")))


@pytest.mark.process
@pytest.mark.slow
@pytest.mark.parametrize("release", releases_since("0.3"))
def test_a_cluster_is_restored(release: Release, tmp_path: Path) -> None:
    bucket = tmp_path / "main/bucket"
    with unpacked(release, tmp_path) as frozen, frozen.restored(bucket) as cluster:
        contents = read_contents(cluster, release)
        with Admin(cluster.bootstrap_servers, timeout_s=TIMEOUT_S) as admin:
            assert admin.tenants.names() == ["late-shop", "shop"]
            assert admin.shares.unfinished("workers") == {"work": 2}
            if release.is_at_least("0.4"):
                assert [record.id for record in admin.delays.records("reminders")] == ["tomorrow"]
        write(cluster, "payments", [(None, "new")])
        assert read_values(cluster, "payments") == ["committed", "new"]

    expected = frozen.expected["main"]
    del expected["topic settings"]["copied"]  # the restore ends its mirror, and so removes the copied defaults
    uploaded = [
        topic
        for topic, settings in expected["topic settings"].items()
        if settings.get("remote.storage.enable") == "true" or settings.get("cleanup.policy") == "compact"
    ]
    restored_parts = {
        part: expected[part] for part in ("partitions", "topic settings", "broker settings", "acls", "users", "schemas")
    }
    restored_parts |= {part: {topic: expected[part][topic] for topic in uploaded} for part in ("records", "record offsets")}
    assert differences(restored_parts, contents) == {}
    assert contents["group offsets"]["archivist"] == expected["group offsets"]["archivist"]
    assert count_objects(bucket, "pages") > 0
    assert count_objects(tmp_path / "restored/bucket", "segments") < 10, "the restore merges small objects"


@pytest.mark.process
@pytest.mark.slow
@pytest.mark.parametrize("release", releases_since("0.3"))
def test_a_bucket_is_merged_and_continued_and_then_leaves_no_doubt(release: Release, tmp_path: Path) -> None:
    """After a clean stop, the upload watermarks confirm the transactions of a release that had none."""
    bucket = tmp_path / "main/bucket"
    with unpacked(release, tmp_path) as frozen:
        count = count_objects(bucket, "segments")
        with frozen.running("main", remote_merge_objects=4) as cluster, Admin(cluster.bootstrap_servers) as admin:
            values = [*read_values(cluster, "tiered"), "new"]
            write(cluster, "tiered", [(None, "new")])
            admin.transactions.fence("till")
            wait_uploaded(admin, "tiered", is_deleted_locally=True)
            wait_until(lambda: count_objects(bucket, "segments") < count * 2 / 3, "the merges", timeout_s=TIMEOUT_S)
            assert read_values(cluster, "tiered") == values

    async def restore() -> None:
        async with restored(objects_in(bucket)) as new:
            assert [value.decode() for value in await committed(new, "tiered")] == values
            assert await committed(new, "payments") == [b"committed"]
            doubts = [line for line in new.report.left_out if not line.endswith("neither tiered nor compacted")]
            assert (doubts, new.report.damage) == ([], [])

    run(restore())


# 0.3 had no upload watermarks, so a restore cannot check its transactions. Topics a and b are tiered, c is compacted.


@pytest.fixture(scope="module")
def data_of_0_3(tmp_path_factory: pytest.TempPathFactory) -> Path:
    [release] = (release for release in RELEASES if release.version == "0.3.0")
    with unpacked(release, tmp_path_factory.mktemp("frozen")) as frozen:
        return frozen.directory


async def restore_outputs(bucket: Path):
    """Restore a node from the bucket, and return the committed values of its three topics, the report, and the lineages."""
    async with restored(objects_in(bucket)) as new:
        return [await committed(new, topic) for topic in "abc"], new.report, dict(new.node.cluster.image.lineages)


@on_virtual_time
async def test_commits_without_watermarks_are_restored_and_reported(data_of_0_3: Path) -> None:
    outputs, report, lineages = await restore_outputs(data_of_0_3 / "transactions/committed")
    assert (outputs, lineages) == ([[b"1", b"2"], [], [b"2"]], {})
    [doubt] = [line for line in report.left_out if "last commits" in line]
    assert "a-0 (producer 0 at " in doubt and "b-0" in doubt and "level 3" in doubt


@on_virtual_time
async def test_a_bucket_without_watermarks_and_commits_is_complete(data_of_0_3: Path) -> None:
    outputs, report, _ = await restore_outputs(data_of_0_3 / "transactions/aborted")
    assert (outputs, report.is_complete, report.notes) == ([[], [], []], True, [])


@on_virtual_time
async def test_a_deletion_without_watermarks_that_has_no_marker_left_is_reported(data_of_0_3: Path) -> None:
    outputs, report, _ = await restore_outputs(data_of_0_3 / "transactions/deleted")
    assert outputs == [[], [], []]
    [doubt] = report.left_out
    assert "c-0 can have delayed records or deletions" in doubt


@on_virtual_time
async def test_a_dry_run_says_that_transactions_without_watermarks_can_be_restored_in_part(data_of_0_3: Path) -> None:
    old = store_with(objects_in(data_of_0_3 / "transactions/committed"))
    config = load_config(
        environment={}, overrides={"node_id": "1", "cluster_id": "after", "voters": "1@127.0.0.1:1", "data_dir": "data"}
    )
    restoration = BucketRestore(config, RestoreOptions(), old=old, new=MemoryObjects("memory://new"))
    await restoration.prepare(None, 0)
    restoration.preview()
    assert any("can be restored in part" in note for note in restoration.report.notes)


@on_virtual_time
async def test_a_restore_that_0_3_has_begun_continues_only_if_its_copy_is_complete(data_of_0_3: Path) -> None:
    begun = objects_in(data_of_0_3 / "begun")
    old = MemoryObjects((await read_document(store_with(begun), PLAN))["source"])
    old.objects = objects_in(data_of_0_3 / "transactions/committed")
    report = await restore_node(old, store_with(begun), node_id=2, nodes=[1, 2])
    assert {"a", "b", "c"} <= {topic["topic"] for topic in report.topics}

    del begun[RESULT]
    with pytest.raises(RestoreRefused, match="was begun by an earlier version"):
        await restore_node(old, store_with(begun), node_id=2, nodes=[1, 2])
