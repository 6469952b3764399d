"""Expires old snapshots of an Iceberg table, and deletes the files that no snapshot needs.

A file is deleted only after the catalog has confirmed that its snapshots are gone, and only below the table's location.
Running queries may still need it then, so each expiry only lists its files in LOCATION/expired, one key per line. Keeping the
snapshots instead would slow down frequent commits, because each commit writes all of them.
"""

import json
import time
from collections.abc import Iterable
from itertools import islice
from typing import Any

from pyiceberg.exceptions import CommitFailedException
from pyiceberg.table import update
from pyiceberg.table.metadata import TableMetadata
from pyiceberg.table.refs import MAIN_BRANCH, SnapshotRefType
from pyiceberg.table.snapshots import Snapshot, ancestors_of

from .iceberg_files import key_of
from .iceberg_snapshots import DELETES_METADATA, Snapshots

EXPIRED_AGE_MS, ORPHAN_AGE_MS = 3_600_000, 86_400_000
EXPIRED_MAX = 200  # in one commit


def may_delete(snapshots: Snapshots) -> bool:
    """Return whether `gc.enabled` allows deleting the table's files. It protects a table that shares its files."""
    return snapshots.table.properties.get("gc.enabled", "true").lower() == "true"


def expire_snapshots(snapshots: Snapshots, keep: int) -> None:
    """Remove snapshots older than the newest `keep`, and list their unused files for later deletion.

    Waits until a tenth more than `keep` have gathered, because each expiry is a commit.
    """
    table = snapshots.table
    now_ms = int(time.time() * 1000)
    if len(table.snapshots()) <= keep + keep // 10 or len(old := _expired(table.metadata, keep, now_ms)) <= keep // 10:
        return
    files = _files_of(snapshots, old)
    refs = table.metadata.refs
    snapshots.reload()
    ids = [snapshot.snapshot_id for snapshot in old]  # older REST catalogs accept only one in each update
    removals = [update.RemoveSnapshotsUpdate.model_validate({"snapshot-ids": [snapshot_id]}) for snapshot_id in ids]
    is_current = table.metadata.refs == refs and all(table.snapshot_by_id(snapshot.snapshot_id) for snapshot in old)
    if is_current and may_delete(snapshots) and snapshots.commit(removals, _requirements(table.metadata, ids)):
        unused = "\n".join(sorted(files - _files_of(snapshots, table.snapshots())))
        snapshots.store.put(f"{_lists_folder(snapshots)}/{snapshots.new_name('txt')}", unused.encode())


def delete_expired(snapshots: Snapshots) -> None:
    """Delete the files whose snapshots expired long enough ago, unless another program has added them again."""
    store = snapshots.store
    if lists := [key for key in store.older_than(_lists_folder(snapshots), EXPIRED_AGE_MS) if _is_own(snapshots, key)]:
        store.delete_all(_listed(snapshots, lists) - _files_of(snapshots, snapshots.table.snapshots()))
        store.delete_all(lists)


def delete_orphans(snapshots: Snapshots) -> None:
    """Delete the old files that failed commits of captures have left.

    Another program's files may belong to a commit in progress.
    """
    table = snapshots.table
    store = snapshots.store
    old = store.older_than(key_of(store, table.location()) or "", ORPHAN_AGE_MS)
    if old:
        snapshots.reload()  # after the listing
        versions = [table.metadata_location, *(entry.metadata_file for entry in table.metadata.metadata_log)]
        needed = _files_of(snapshots, table.snapshots()) | set(map(snapshots.own_key, versions))
        lists = {f"{_lists_folder(snapshots)}/{name}" for name in store.names(_lists_folder(snapshots))}
        needed |= lists | _listed(snapshots, lists)
        store.delete_all(key for key in old if key not in needed and _is_own(snapshots, key))


def _lists_folder(snapshots: Snapshots) -> str:
    """Return the folder with the lists of files that await deletion."""
    return f"{key_of(snapshots.store, snapshots.table.location())}/expired"


def _listed(snapshots: Snapshots, lists: Iterable[str]) -> set[str]:
    """Return the keys in these lists of expired files, but only those below the table's location."""
    root = f"{key_of(snapshots.store, snapshots.table.location())}/"
    texts = ((snapshots.store.get(list_key) or b"").decode(errors="replace") for list_key in lists)
    return {key for text in texts for key in text.split("\n") if key.startswith(root)}


def _expired(metadata: TableMetadata, keep: int, now_ms: int) -> list[Snapshot]:
    """Return the snapshots that may expire, oldest first.

    Tags, other branches and staged snapshots stay. Iceberg's retention settings can only keep more.
    """
    main = metadata.refs[MAIN_BRANCH]
    properties = metadata.properties
    keep = max(keep, main.min_snapshots_to_keep or int(properties.get("history.expire.min-snapshots-to-keep", 0)))
    age_ms = main.max_snapshot_age_ms or int(properties.get("history.expire.max-snapshot-age-ms", 0))
    needed: set[int] = set()
    for name, ref in metadata.refs.items():
        count = keep if name == MAIN_BRANCH else 1 if ref.snapshot_ref_type == SnapshotRefType.TAG else None
        needed.update(
            snapshot.snapshot_id for snapshot in islice(ancestors_of(metadata.snapshot_by_id(ref.snapshot_id), metadata), count)
        )
    older = sorted(metadata.snapshots, key=lambda snapshot: (snapshot.sequence_number, snapshot.timestamp_ms))[:-keep]
    unused = (
        snapshot
        for snapshot in older
        if snapshot.snapshot_id not in needed and not (snapshot.summary and snapshot.summary["wap.id"])
    )
    return [snapshot for snapshot in unused if snapshot.timestamp_ms <= now_ms - age_ms][:EXPIRED_MAX]


def _requirements(metadata: TableMetadata, expired: list[int]) -> list[update.TableRequirement]:
    """Return the commit requirements that no tag or branch has changed: removing a snapshot also removes a new tag on it.

    The REST protocol cannot forbid new references. For all other catalogs, pyiceberg calls `validate` in this process.
    That call also trims the snapshot log as Iceberg's specification demands, which no update of pyiceberg does. Otherwise time
    travel to an expired snapshot would read an older one that a tag has kept.
    """

    class NoNewRef(update.AssertTableUUID):
        def validate(self, base_metadata: Any) -> None:  # type: ignore[override]
            super().validate(base_metadata)
            if base_metadata.refs != metadata.refs:
                raise CommitFailedException("a tag or a branch has changed")
            log = base_metadata.snapshot_log
            del log[: max((index for index, entry in enumerate(log) if entry.snapshot_id in expired), default=0)]

    refs = ({"ref": name, "snapshot-id": ref.snapshot_id} for name, ref in metadata.refs.items())
    return [NoNewRef(uuid=metadata.table_uuid), *map(update.AssertRefSnapshotId.model_validate, refs)]


def _files_of(snapshots: Snapshots, chosen: Iterable[Snapshot]) -> set[str]:
    """Return the keys of these snapshots' manifest lists, manifests, data files and delete files below the table's location."""
    lists = {snapshot.manifest_list: snapshots.manifests(snapshot) for snapshot in chosen}
    manifests = {manifest.manifest_path: manifest for manifest_list in lists.values() for manifest in manifest_list}
    files = {file.location for manifest in manifests.values() for file in snapshots.files(manifest)}
    return set(filter(None, map(snapshots.own_key, (*lists, *manifests, *files))))


def _is_own(snapshots: Snapshots, key: str) -> bool:
    """Return whether a file belongs to this table, by the table's UUID in its name or in its metadata JSON."""
    metadata = snapshots.table.metadata
    if not (key.endswith(".metadata.json") and metadata.properties.get(DELETES_METADATA) == "true"):
        return key.rpartition("/")[2].startswith(f"{metadata.table_uuid.hex}-")
    try:
        return bool(json.loads(snapshots.store.get(key) or b"{}").get("table-uuid") == str(metadata.table_uuid))
    except ValueError:  # compressed, or being written
        return False
