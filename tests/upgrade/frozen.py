"""Opens the data that each release has stored. freeze.py has made it, so that tests need not run old releases.

`archives/VERSION.tar.xz` has these folders. The nodes were killed with SIGKILL.

    main/          A one-node cluster with all features of the release. It has a Raft snapshot, and the entries about `late-*`
                   behind it. A transaction is open, delayed records wait, and share groups have unfinished jobs. From 0.4 on,
                   the last batch of `journaled` is only in the journal.
    main/bucket/   Its bucket, with pages (from 0.3 on).
    backup/        Its backup, which two runs have written (from 0.2 on).
    source/        The source of its mirror. In its Raft log, the level was lowered to 1, and raised again (0.2 to 0.6). The
                   snapshot is from the time between.
    primary/       A pair of clusters that have changed their roles (from 0.5 on).
    standby/
    transactions/  Three buckets without upload watermarks (only 0.3).
    begun/         The new bucket of an unfinished restore from one of them (only 0.3).

`archives/VERSION.json` has what the release reported about them, in the form of contents.py.

The data does not age, because the clock of its nodes continues two minutes after the kill (resumed_node.py). What tests read at
the real time, such as a backup, has no retention.
"""

import json
import sys
import tarfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from quorumlog.admin import Admin
from quorumlog.admin.mirrors.status import resource_of
from quorumlog.local.layout import ReservedPorts, read_layout
from quorumlog.metadata.configs.removed import REMOVED_SETTINGS
from quorumlog.testing import LocalCluster
from quorumlog.wire.levels import SUPPORTED

from .released import RELEASES, Release

ARCHIVES = Path(__file__).with_name("archives")
CLUSTERS = ("main", "source", "primary", "standby")
QUICK_UPLOADS = {"remote_upload_interval_ms": 100, "remote_check_interval_ms": 50, "retention_check_interval_ms": 100}
WITH_ACLS = {"authorization": "acl", "super_users": "User:ANONYMOUS"}  # tenants need them
ACCEPTS_PRESENT = f"log.message.timestamp.after.max.ms={2**62}"  # the timestamps of clients are ahead of the shifted clock
PASSWORD = "frozen password"
SOON_MS = 60_000  # the delay of the records that wait at the kill, and are due when the archive is opened
SCHEMAS = {
    "avro": {"schema": json.dumps({"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]})},
    "json": {"schemaType": "JSON", "schema": json.dumps({"type": "object", "properties": {"id": {"type": "integer"}}})},
    "protobuf": {
        "schemaType": "PROTOBUF",
        "schema": 'syntax = "proto3"; package shop; message Order { int64 id = 1; map<string, string> tags = 2; '
        "oneof payment { string card = 3; string voucher = 4; } enum State { NEW = 0; PAID = 1; } State state = 5; }",
    },
}


def releases_since(version: str) -> list[Any]:
    """Return the releases from this version on as parameters of a test.

    The newest comes first. So a release has the same index in each list, by which pytest groups the tests of a shared fixture.
    """
    return [pytest.param(release, id=release.version) for release in reversed(RELEASES) if release.is_at_least(version)]


class FrozenData:
    """The unpacked archive of a release, on which the working tree runs nodes."""

    def __init__(self, release: Release, directory: Path, ports: dict[str, int]) -> None:
        self.release = release
        self.directory = directory
        self.expected = json.loads((ARCHIVES / f"{release.version}.json").read_text())
        self.ports = ports
        clock_shift_ms = self.expected["killed at ms"] + 2 * SOON_MS - round(1000 * time.time())
        moved_ports = {read_layout(directory / name).base_port: port for name, port in ports.items()}
        launcher = str(Path(__file__).with_name("resumed_node.py"))
        self._node_command = (sys.executable, "-P", launcher, str(clock_shift_ms), json.dumps(moved_ports), "quorumlog.node")

    @contextmanager
    def running(self, name: str, **settings: object) -> Iterator[LocalCluster]:
        """Run one of the archive's clusters during the `with` block."""
        with self._cluster(name, self.ports[name], settings) as cluster:
            check_level(cluster)
            yield cluster

    @contextmanager
    def restored(self, bucket: Path) -> Iterator[LocalCluster]:
        """Run a new cluster that is restored from the bucket during the `with` block.

        It does not compact. Otherwise it would repeat the compaction that the data has requested, at a time that no test knows.
        """
        settings: dict[str, object] = {"broker_settings": f"{ACCEPTS_PRESENT};log.cleaner.threads=0"}
        (self.directory / "restored/bucket").mkdir(parents=True)
        with self._cluster("restored", None, settings, restore_from=str(bucket)) as cluster:
            check_level(cluster)
            yield cluster

    def _cluster(self, name: str, port: int | None, settings: dict[str, object], restore_from: str | None = None) -> LocalCluster:
        settings = QUICK_UPLOADS | WITH_ACLS | {"auto_create_topics": False, "broker_settings": ACCEPTS_PRESENT} | settings
        directory = self.directory / name
        return LocalCluster(1, directory, port, settings, node_command=self._node_command, restore_from=restore_from)


@contextmanager
def unpacked(release: Release, directory: Path) -> Iterator[FrozenData]:
    """Unpack the archive of a release into the directory, and reserve ports for its clusters during the `with` block."""
    archive = ARCHIVES / f"{release.version}.tar.xz"
    assert archive.exists(), f"{archive.name} is missing: run `python -m tests.upgrade.freeze {release.version}`"
    with tarfile.open(archive) as tar:
        tar.extractall(directory, filter="tar")
    with ExitStack() as reservations:
        ports = {}
        for name in CLUSTERS:
            if (directory / name).exists():
                reserved = ReservedPorts(1)
                reservations.callback(reserved.release)
                ports[name] = reserved.base_port
        yield FrozenData(release, directory, ports)


def differences(expected: dict[str, dict | list], found: dict[str, dict | list]) -> dict[str, tuple]:
    """Return the expected and the found value of each item that differs. Further items in `found` are accepted."""
    pairs = {}
    found = _without_mark_of_conversion(found)
    for part, items in _without_removed_settings(expected).items():
        if isinstance(items, dict):
            pairs |= {f"{part}: {name}": (value, found[part].get(name)) for name, value in items.items()}
        else:
            pairs[part] = (items, found[part])
    return {name: pair for name, pair in pairs.items() if pair[0] != pair[1]}


def _without_mark_of_conversion(found: dict[str, dict | list]) -> dict[str, dict | list]:
    """Leave out the setting that the controller states for an old queue, if it has the default value."""
    shown = {
        topic: {name: value for name, value in settings.items() if (name, value) != ("quorumlog.finished.retention.ms", "-1")}
        for topic, settings in found.get("topic settings", {}).items()
    }
    return found | {"topic settings": shown}


def _without_removed_settings(expected: dict[str, dict | list]) -> dict[str, dict | list]:
    shown = {
        topic: {name: value for name, value in settings.items() if name not in REMOVED_SETTINGS}
        for topic, settings in expected.get("topic settings", {}).items()
    }
    return expected | {"topic settings": shown}


def set_source(admin: Admin, mirror: str, source: LocalCluster) -> None:
    """Store the present address of a mirror's source. Commands need that, because only nodes translate the old port."""
    admin.configs.alter(resource_of(mirror), {"bootstrap.servers": source.bootstrap_servers})


def check_level(cluster: LocalCluster) -> None:
    """Assert that a ready cluster has raised its data to the level of the last release."""
    with Admin(cluster.bootstrap_servers) as admin:
        assert admin.features.level() == SUPPORTED.least
