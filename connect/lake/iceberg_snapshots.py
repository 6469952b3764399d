"""Adds snapshots to an Iceberg table, and knows which files each snapshot has.

pyiceberg's own operations do not suffice. After a conflict they append again without regard to the offsets, they store a null
list of objects as an empty one, and they lack the operation `replace`, by which readers recognize merged files.
"""

import uuid
from collections.abc import Collection, Mapping, Sequence
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.parquet as pq
from pyiceberg.exceptions import CommitFailedException
from pyiceberg.io.pyarrow import parquet_file_to_data_file, parquet_path_to_id_mapping
from pyiceberg.manifest import (
    DataFile,
    DataFileContent,
    ManifestContent,
    ManifestEntry,
    ManifestFile,
    ManifestWriter,
    write_manifest,
    write_manifest_list,
)
from pyiceberg.schema import Schema
from pyiceberg.table import Table, update
from pyiceberg.table.refs import MAIN_BRANCH
from pyiceberg.table.snapshots import Operation, Snapshot, SnapshotSummaryCollector, Summary, update_snapshot_summaries

from .errors import LakeError
from .iceberg_files import key_of
from .store import LakeStore

DELETES_METADATA = "write.metadata.delete-after-commit.enabled"
SMALL_MANIFEST_FILES, SMALL_MANIFESTS_MAX = 200, 20
PATH_FIELD = 2_147_483_546  # the id of `file_path` in a file of position deletes


class LiveFile(NamedTuple):
    """A data file or delete file that a snapshot uses.

    `target` is the only data file that a delete file concerns, if that is known.
    """

    location: str
    size: int
    sequence: int
    target: str | None


class Snapshots:
    """Access to the snapshots and files of one Iceberg table, as of its last load or commit.

    Manifests never change, so their contents are cached.
    """

    def __init__(self, table: Table, store: LakeStore) -> None:
        self.table = table
        self.store = store
        self._manifests: dict[int, list[ManifestFile]] = {}
        self._files: dict[str, list[LiveFile]] = {}

    @property
    def name(self) -> str:
        return ".".join(self.table.name())

    def reload(self) -> None:
        """Load the table's current metadata from the catalog. Raises ValueError if another table has the name now."""
        self.table.refresh()

    def manifests(self, snapshot: Snapshot | None) -> list[ManifestFile]:
        if snapshot and snapshot.snapshot_id not in self._manifests:
            self._manifests[snapshot.snapshot_id] = snapshot.manifests(self.table.io)
        return self._manifests[snapshot.snapshot_id] if snapshot else []

    def files(self, manifest: ManifestFile) -> list[LiveFile]:
        if manifest.manifest_path not in self._files:
            self._files[manifest.manifest_path] = list(map(_live, manifest.fetch_manifest_entry(self.table.io)))
        return self._files[manifest.manifest_path]

    def trim_cache(self, kept: Sequence[Snapshot]) -> None:
        """Drop the cached manifests and file lists that the `kept` snapshots do not use."""
        ids = {snapshot.snapshot_id for snapshot in kept}
        self._manifests = {snapshot_id: manifests for snapshot_id, manifests in self._manifests.items() if snapshot_id in ids}
        paths = {manifest.manifest_path for manifests in self._manifests.values() for manifest in manifests}
        self._files = {path: files for path, files in self._files.items() if path in paths}

    def own_key(self, location: str) -> str | None:
        """Return the store's key for a file below the table's location, and otherwise None.

        Other files may belong to other tables.
        """
        key = key_of(self.store, location)
        return key if key and key.startswith(f"{key_of(self.store, self.table.location())}/") else None

    def new_name(self, ending: str) -> str:
        """Return a unique file name that begins with the table's UUID.

        Tables can share a location, after a rename for example, so the name shows which table an orphan file belongs to.
        """
        return f"{self.table.metadata.table_uuid.hex}-{uuid.uuid4().hex}.{ending}"

    def write_data(self, parquet: bytes, schema: Schema) -> DataFile:
        """Store Parquet bytes as a data file, and return its description for a manifest. Commits nothing."""
        if not self.table.spec().is_unpartitioned():
            raise LakeError(f"the table {self.name} is partitioned, and the sink cannot write to such a table")
        if self.table.format_version > 2:
            raise LakeError(f"the table {self.name} has the format version {self.table.format_version}; pyiceberg writes only 2")
        io = self.table.io
        location = f"{self.table.location()}/data/{self.new_name('parquet')}"
        with io.new_output(location).create() as file:
            file.write(parquet)
        modes = {f"write.metadata.metrics.column.{name}": "none" for name in _without_bounds(parquet, schema)}
        metadata = self.table.metadata.model_copy(
            update={"schemas": [schema], "current_schema_id": schema.schema_id, "properties": self.table.properties | modes}
        )
        try:
            return parquet_file_to_data_file(io, metadata, location)
        except OverflowError, UnicodeEncodeError:  # pyiceberg cannot compute the bounds of some values
            without_bounds = metadata.model_copy(update={"properties": {"write.metadata.metrics.default": "counts"} | modes})
            return parquet_file_to_data_file(io, without_bounds, location)

    def add(
        self,
        added: DataFile | None,
        schema: Schema,
        *,
        summary: Mapping[str, str],
        replaced: Collection[str] = (),
        others: Sequence[update.TableUpdate] = (),
    ) -> bool:
        """Commit a snapshot that adds a file and drops the `replaced` ones, together with the `others` updates.

        Returns False if the table has another snapshot or schema by now.
        """
        metadata = self.table.metadata
        parent = self.table.current_snapshot()
        snapshot_id = metadata.new_snapshot_id()
        sequence = metadata.next_sequence_number()
        changes = SnapshotSummaryCollector()
        manifests = self._carried_over(snapshot_id, schema, replaced, changes)
        if added is not None:
            with self._new_manifest(snapshot_id, schema) as writer:
                writer.add(ManifestEntry.from_args(data_file=added))
            manifests.insert(0, writer.to_manifest_file())
            self._files[manifests[0].manifest_path] = [LiveFile(added.file_path, added.file_size_in_bytes, sequence, None)]
            changes.add_file(added, schema)
        parent_id = parent.snapshot_id if parent else None
        file = self.table.io.new_output(self._new_metadata())
        with write_manifest_list(metadata.format_version, file, snapshot_id, parent_id, sequence, "deflate") as listing:
            listing.add_manifests(manifests)
        totals = update_snapshot_summaries(Summary(Operation.APPEND, **changes.build()), parent.summary if parent else None)
        snapshot = {
            "snapshot-id": snapshot_id,
            "parent-snapshot-id": parent_id,
            "sequence-number": sequence,
            "manifest-list": file.location,
            "schema-id": schema.schema_id,
            "summary": Summary(Operation.REPLACE if replaced else Operation.APPEND, **totals.additional_properties, **summary),
        }
        return self._advance(Snapshot.model_validate(snapshot), [*self._schema_updates(schema), *others])

    def commit(self, updates: Sequence[update.TableUpdate], requirements: Sequence[update.TableRequirement]) -> bool:
        """Send the updates to the catalog, and return False if it refuses them.

        A request that was sent twice can be refused although it took effect, so its files must stay.
        """
        table = self.table
        before = self.table.metadata
        try:
            response = table.catalog.commit_table(table, tuple(requirements), tuple(updates))
        except CommitFailedException:
            return False
        table.metadata = response.metadata
        table.metadata_location = response.metadata_location
        if table.properties.get(DELETES_METADATA, "").lower() == "true":
            old, new = (
                {self.own_key(entry.metadata_file) for entry in metadata.metadata_log} for metadata in (before, table.metadata)
            )
            self.store.delete_all(filter(None, old - new))
        return True

    def _advance(self, snapshot: Snapshot, others: Sequence[update.TableUpdate]) -> bool:
        """Commit the snapshot as the head of the main branch; return False if the branch or the schema has changed."""
        metadata = self.table.metadata
        branch: dict[str, Any] = main.model_dump() if (main := metadata.refs.get(MAIN_BRANCH)) else {"type": "branch"}
        moved = update.SetSnapshotRefUpdate.model_validate(
            branch | {"ref-name": MAIN_BRANCH, "snapshot-id": snapshot.snapshot_id}
        )
        requirements: list[update.TableRequirement] = [
            update.AssertTableUUID(uuid=metadata.table_uuid),
            update.AssertRefSnapshotId.model_validate({"ref": MAIN_BRANCH, "snapshot-id": snapshot.parent_snapshot_id}),
            update.AssertCurrentSchemaId.model_validate({"current-schema-id": metadata.current_schema_id}),
            update.AssertLastAssignedFieldId.model_validate({"last-assigned-field-id": metadata.last_column_id}),
        ]
        return self.commit([*others, update.AddSnapshotUpdate(snapshot=snapshot), moved], requirements)

    def _schema_updates(self, schema: Schema) -> list[update.TableUpdate]:
        if schema.schema_id == self.table.metadata.current_schema_id:
            return []
        if self.table.metadata.schema_by_id(schema.schema_id) is None:
            return [update.AddSchemaUpdate(schema=schema), update.SetCurrentSchemaUpdate()]
        return [update.SetCurrentSchemaUpdate.model_validate({"schema-id": schema.schema_id})]

    def _carried_over(
        self, snapshot_id: int, schema: Schema, replaced: Collection[str], changes: SnapshotSummaryCollector
    ) -> list[ManifestFile]:
        """Return the manifests that the new snapshot inherits.

        Those with replaced files are merged into one, and so are small ones if there are many.
        """
        live = [
            manifest
            for manifest in self.manifests(self.table.current_snapshot())
            if manifest.has_added_files() or manifest.has_existing_files()
        ]
        plain = list(filter(self.has_plain_data, live))
        if replaced:
            chosen = [manifest for manifest in plain if any(file.location in replaced for file in self.files(manifest))]
        else:
            chosen = [
                manifest
                for manifest in plain
                if (manifest.added_files_count or 0) + (manifest.existing_files_count or 0) < SMALL_MANIFEST_FILES
            ]
            if len(chosen) < SMALL_MANIFESTS_MAX:
                return live
        with self._new_manifest(snapshot_id, schema) as writer:
            for entry in (entry for manifest in chosen for entry in manifest.fetch_manifest_entry(self.table.io)):
                if entry.data_file.file_path in replaced:
                    writer.delete(entry)  # by this entry, a concurrent DELETE of Spark notices that its file is gone
                    changes.remove_file(entry.data_file, schema)
                else:
                    writer.existing(entry)
        return [writer.to_manifest_file(), *(manifest for manifest in live if manifest not in chosen)]

    def has_plain_data(self, manifest: ManifestFile) -> bool:
        """Return whether the manifest lists data files, not deletes, under the table's default partition spec."""
        return manifest.content == ManifestContent.DATA and manifest.partition_spec_id == self.table.metadata.default_spec_id

    def _new_manifest(self, snapshot_id: int, schema: Schema) -> ManifestWriter:
        file = self.table.io.new_output(self._new_metadata())
        return write_manifest(self.table.format_version, self.table.spec(), schema, file, snapshot_id, "deflate")

    def _new_metadata(self) -> str:
        """Return a new location for a manifest or a manifest list."""
        return f"{self.table.location()}/metadata/{self.new_name('avro')}"


def _without_bounds(parquet: bytes, schema: Schema) -> set[str | None]:
    """Return the columns that lack bounds in a row group, as with a value above 4 KiB.

    pyiceberg would use those of the other groups.
    """
    footer = pq.read_metadata(pa.BufferReader(parquet))
    ids = parquet_path_to_id_mapping(schema)
    groups = map(footer.row_group, range(footer.num_row_groups))
    chunks = (group.column(number) for group in groups for number in range(footer.num_columns))
    lacking = (
        chunk for chunk in chunks if not chunk.is_stats_set or (chunk.statistics.num_values and not chunk.statistics.has_min_max)
    )
    return {schema.find_column_name(ids[chunk.path_in_schema]) for chunk in lacking}


def _live(entry: ManifestEntry) -> LiveFile:
    file = entry.data_file
    target = None
    if file.content == DataFileContent.POSITION_DELETES:
        lower, upper = (dict(bounds or {}).get(PATH_FIELD) for bounds in (file.lower_bounds, file.upper_bounds))
        target = lower.decode() if lower and lower == upper else None
    return LiveFile(file.file_path, file.file_size_in_bytes, entry.sequence_number or 0, target)
