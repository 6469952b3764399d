"""Tests that the working tree restores the backup of each release, and shares a backup with the last release."""

import json
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from quorumlog.admin import Admin, TopicPartition
from quorumlog.cli.main import quorumlog
from quorumlog.testing import Cluster, MemoryObjects
from tests.mirror.operating import run
from tests.tiering.shop import write

from .contents import read_contents, read_records, read_values
from .frozen import WITH_ACLS, differences, releases_since, unpacked
from .released import Program, Release

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


def restored_part(contents: dict[str, Any]) -> dict[str, Any]:
    """Return what a restore from a backup keeps of the contents. It may compact `prices`, and drop the metadata of offsets."""
    return {
        "partitions": contents["partitions"],
        "records": {topic: summary for topic, summary in contents["records"].items() if topic != "prices"},
        "group offsets": {
            group: {place: offset for place, (offset, _) in offsets.items()}
            for group, offsets in contents["group offsets"].items()
        },
        "acls": contents["acls"],
        "schemas": contents["schemas"],
    }


def verify(backup: Path) -> None:
    """Check that the files are intact, and that the backup lacks at most the delayed records that were waiting."""
    result = CliRunner().invoke(quorumlog, ["backup", "verify", str(backup), "--output", "json"], catch_exceptions=False)
    found = json.loads(result.stdout)
    assert (found["problems"], [loss for loss in found["losses"] if "delayed records that wait" not in loss]) == ([], [])
    assert result.exit_code == bool(found["losses"]), result.output


@pytest.mark.parametrize("release", releases_since("0.2"))
def test_a_backup_is_restored(release: Release, tmp_path: Path) -> None:
    with unpacked(release, tmp_path) as frozen, Cluster(1, settings=WITH_ACLS, object_store=MemoryObjects()) as target:
        verify(tmp_path / "backup")
        warnings = run(target, "backup", "restore", tmp_path / "backup", "--rules", "--allow-loss").stderr
        contents = read_contents(target, release)
        prices = {key: value for *_, key, _, value in read_records(target, ["prices"])["prices"]}
    assert {key: value for key, value in prices.items() if value} == {b"tea": b"3", b"rice": b"6"}
    expected = frozen.expected["backups"][-1]
    assert differences(restored_part(expected), restored_part(contents)) == {}

    has_broker_settings = release.is_at_least("0.3")
    assert ("lacks the settings of brokers" not in warnings) == has_broker_settings
    assert contents["broker settings"].get("log.retention.ms") == ("-1" if has_broker_settings else None)
    assert contents["topic settings"]["orders"] == expected["topic settings"]["orders"]


@pytest.mark.parametrize("release", releases_since("0.5"))
def test_an_earlier_generation_is_restored(release: Release, tmp_path: Path) -> None:
    with unpacked(release, tmp_path) as frozen, Cluster(1, settings=WITH_ACLS, object_store=MemoryObjects()) as target:
        run(target, "backup", "restore", tmp_path / "backup", "--rules", "--generation", 1)
        contents = read_contents(target, release)
    expected = frozen.expected["backups"][0]
    assert differences(restored_part(expected), restored_part(contents)) == {}
    assert contents["partitions"] == expected["partitions"]


def test_the_last_release_and_the_working_tree_continue_each_others_backup(released: Program, tmp_path: Path) -> None:
    backup = tmp_path / "backup"
    with Cluster(1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        at = ("--bootstrap-server", cluster.bootstrap_servers)
        cluster.create_topic("ledger", partitions=1)
        cluster.create_topic("prices", partitions=1, configs={"cleanup.policy": "compact,delete", "delete.retention.ms": "0"})
        write(cluster, "ledger", [(None, "a")])
        write(cluster, "prices", [("tea", "1"), ("milk", "2")])
        released.run("backup", "create", backup, *at)

        write(cluster, "ledger", [(None, "b")])
        admin.topics.delete_records({TopicPartition("prices", 0): 1})
        run(cluster, "backup", "create", backup)
        assert [path for path in backup.rglob("*") if path.stat().st_mode & 0o077] == []

        write(cluster, "ledger", [(None, "c")])
        released.run("backup", "create", backup, *at)
        verify(backup)
        released.run("backup", "restore", backup, "--prefix", "released-", *at)
        run(cluster, "backup", "restore", backup, "--prefix", "new-")
        assert read_values(cluster, "released-ledger") == read_values(cluster, "new-ledger") == ["a", "b", "c"]
