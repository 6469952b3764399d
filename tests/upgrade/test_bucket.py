"""Tests that the working tree can restore from, and keep writing to, the buckets of released versions."""

import shutil
import subprocess
from pathlib import Path

import pytest

from quorumlog.admin import Admin
from quorumlog.testing import LocalCluster
from tests.support.events import numbered, produce_all, synthetic_events
from tests.support.waiting import wait_until
from tests.tiering.shop import QUICK, TIERED, TIMEOUT_S, read, wait_uploaded

from .released import RELEASES, WORKING_TREE, Program, install

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(600)]

COUNT = 600  # more than one page


def objects(bucket: Path, kind: str) -> int:
    return len(list(bucket.glob(f"topics/*/0/{kind}/*")))


def restore(program: Program, source: Path, directory: Path) -> subprocess.CompletedProcess[str]:
    settings = ["node_id=1", "cluster_id=new", "voters=1@127.0.0.1:1", f"data_dir={directory}/data"]
    options = [f"--set={one}" for one in (*settings, f"remote_storage_url={directory}/bucket")]
    return program.run("restore", "--from", source, *options, status=None)


def test_an_old_bucket_with_pages_is_restored_and_merged(tmp_path: Path) -> None:
    [release] = (one for one in RELEASES if one.version == "0.3.0")
    released, bucket, copy = install(release, tmp_path / "released"), tmp_path / "bucket", tmp_path / "copy"
    settings = {**QUICK, "auto_create_topics": False, "remote_storage_url": bucket, "remote_object_bytes": 256}
    with (
        LocalCluster(1, tmp_path / "old", settings=settings, node_command=released.node_command) as old,
        Admin(old.bootstrap_servers, timeout_s=TIMEOUT_S) as admin,
    ):
        old.create_topic("orders", configs=TIERED)
        old.coordinator("reader")
        produce_all(old.bootstrap_servers, "orders", numbered(synthetic_events(COUNT, size=300)), batch_num_messages=1)
        wait_uploaded(admin, "orders", is_deleted_locally=True)
        records = read(old, "orders")
        wait_until(lambda: list(bucket.glob("backups/*/0/*.list")), "the backup of the groups", timeout_s=TIMEOUT_S)
    assert (len(records), objects(bucket, "segments"), objects(bucket, "pages")) == (COUNT, COUNT, 1)

    settings |= {"remote_object_bytes": 1 << 20}
    with LocalCluster(1, settings=settings | {"remote_storage_url": copy}, restore_from=str(bucket)) as new:
        assert read(new, "orders") == records and objects(copy, "segments") < 5

    # A restore that the release began continues only if its copy is complete.
    begun = tmp_path / "begun"
    assert restore(released, bucket, begun).returncode == 0
    shutil.rmtree(begun / "data")
    (begun / "bucket/restore/nodes/1").unlink()
    assert restore(WORKING_TREE, bucket, begun).returncode == 0
    (begun / "bucket/restore/result").unlink()
    assert "was begun by an earlier version" in restore(WORKING_TREE, bucket, begun).stderr

    with LocalCluster(1, tmp_path / "old", settings=settings) as upgraded:
        wait_until(lambda: objects(bucket, "segments") < 70, "the merges", timeout_s=TIMEOUT_S)
        assert read(upgraded, "orders") == records


@pytest.mark.parametrize("release", RELEASES[3:], ids=lambda release: release.version)  # the test above is for 0.3
def test_a_bucket_of_a_release_is_restored_and_continued(release, tmp_path: Path) -> None:
    released, bucket = install(release, tmp_path / "released"), tmp_path / "bucket"
    settings = {**QUICK, "auto_create_topics": False, "remote_storage_url": bucket}
    with (
        LocalCluster(1, tmp_path / "old", settings=settings, node_command=released.node_command) as old,
        Admin(old.bootstrap_servers, timeout_s=TIMEOUT_S) as admin,
    ):
        old.create_topic("orders", configs=TIERED)
        produce_all(old.bootstrap_servers, "orders", numbered(synthetic_events(COUNT, size=300)))
        wait_uploaded(admin, "orders", is_deleted_locally=True)
        records = read(old, "orders")
    assert len(records) == COUNT

    with LocalCluster(1, settings=settings | {"remote_storage_url": tmp_path / "copy"}, restore_from=str(bucket)) as restored:
        assert read(restored, "orders") == records

    with (
        LocalCluster(1, tmp_path / "old", settings=settings) as upgraded,
        Admin(upgraded.bootstrap_servers, timeout_s=TIMEOUT_S) as admin,
    ):
        produce_all(upgraded.bootstrap_servers, "orders", numbered(synthetic_events(10)))
        wait_uploaded(admin, "orders", is_deleted_locally=True)
        continued = read(upgraded, "orders")
    assert (continued[:COUNT], len(continued)) == (records, COUNT + 10)
