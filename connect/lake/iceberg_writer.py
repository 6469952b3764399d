"""Appends rows to one Iceberg table, adds their columns, and maintains the table."""

import math
import time
from collections.abc import Callable, Mapping, Sequence
from copy import copy

import pyarrow as pa
from pyiceberg.manifest import DataFile
from pyiceberg.schema import Schema
from pyiceberg.table import Table
from pyiceberg.table.update import RemovePropertiesUpdate, SetPropertiesUpdate, TableUpdate

from .iceberg_expiry import delete_expired, delete_orphans, expire_snapshots, may_delete
from .iceberg_merging import merge_files, rows_of
from .iceberg_snapshots import DELETES_METADATA, Snapshots
from .iceberg_state import STATE
from .state import Maintenance
from .store import LakeStore, parquet_bytes

MAINTAINED = "quorumlog.capture.maintained"  # tables of earlier versions lack it: their users may rely on old snapshots
PROPERTIES = {MAINTAINED: "true", DELETES_METADATA: "true", "write.metadata.previous-versions-max": "20"}
RETRIES = "commit.retry.num-retries"  # earlier versions need 0, with which Spark fails at each concurrent commit
MIGRATED = {"read.parquet.vectorization.enabled": "false"}  # files of earlier versions can have data pages of version 2
ATTEMPTS_MAX = 10
EXPIRED_S, ORPHANS_S = 60.0, 86_400.0  # between two searches


class IcebergWriter:
    """The writer that appends rows to one Iceberg table, evolves its schema and maintains it."""

    def __init__(self, table: Table, store: LakeStore) -> None:
        self.table = table
        self.snapshots = Snapshots(table, store)
        self._fitting: tuple[int, pa.Schema] | None = None  # the id of a schema, and columns that it has
        self._has_appended = False  # since the last maintenance
        self._deleted_at = self._searched_at = -math.inf

    def detached(self) -> IcebergWriter:
        """Return a writer of the same table that shares no state with this one."""
        writer = IcebergWriter(copy(self.table), self.snapshots.store)
        writer._searched_at = self._searched_at
        return writer

    def append(
        self,
        rows: pa.Table,
        properties: Callable[[], dict[str, str] | None],
        summary: Mapping[str, str],
        renames: Mapping[str, str],
    ) -> bool:
        """Commit the rows as a new snapshot, with retries; return False if another writer prevented that.

        Before each attempt, `properties` returns those to set, or None to give up.
        """
        self.snapshots.reload()  # another program may have expired the last snapshot of this writer
        written: tuple[Schema, DataFile | None] | None = None
        for _ in range(ATTEMPTS_MAX):
            changed = properties()
            if changed is None:
                break
            schema = self._schema_for(rows.schema, renames)
            if written is None or written[0] != schema:
                written = schema, self._write(rows, schema) if len(rows) else None
            if renames.keys() & set(self.table.schema().column_names):
                changed |= MIGRATED
            others: list[TableUpdate] = [SetPropertiesUpdate(updates=changed)] if changed else []
            if renames and self.table.properties.get(RETRIES) == "0":
                others.append(RemovePropertiesUpdate(removals=[RETRIES]))
            if self.snapshots.add(written[1], schema, summary=summary, others=others):
                self._fitting = (schema.schema_id, rows.schema)
                self._has_appended = True
                return True
            self.snapshots.reload()
        return False

    def missing(self, rows: pa.Table, key: Sequence[str]) -> pa.Table:
        """Return the rows whose `key` columns match no row in the table's data files. Reads the whole table."""
        snapshots = self.snapshots
        rest = rows.select(key).append_column("index", pa.array(range(len(rows))))
        for manifest in filter(snapshots.has_plain_data, snapshots.manifests(self.table.current_snapshot())):
            for batch in (batch for file in snapshots.files(manifest) for batch in rows_of(snapshots, file)):
                rest = rest.join(pa.table(batch.select(key)), key, join_type="left anti")
        return rows.take(rest["index"].sort())

    def maintain(self, maintenance: Maintenance) -> None:
        """Expire snapshots, delete unused files and merge small ones, as configured, if anything was appended."""
        if not self._has_appended or (head := self.table.current_snapshot()) is None:
            return
        self._has_appended, by_default = False, self.table.properties.get(MAINTAINED) == "true"
        merges, expires = (by_default if option is None else option for option in (maintenance.merges, maintenance.expires))
        expires = expires and may_delete(self.snapshots)
        self.snapshots.trim_cache(self.table.snapshots() if expires else [head])
        if expires:
            expire_snapshots(self.snapshots, maintenance.snapshots_kept)
            if time.monotonic() - self._deleted_at >= EXPIRED_S:
                self._deleted_at = time.monotonic()
                delete_expired(self.snapshots)
            if time.monotonic() - self._searched_at >= ORPHANS_S:
                self._searched_at = time.monotonic()
                delete_orphans(self.snapshots)
        if merges and self.table.metadata.current_snapshot_id == head.snapshot_id:
            merge_files(self.snapshots, {STATE: state} if head.summary and (state := head.summary[STATE]) else {})

    def _schema_for(self, columns: pa.Schema, renames: Mapping[str, str]) -> Schema:
        """Return the table's schema with these columns renamed and added. Commits nothing."""
        if self._fitting == (self.table.metadata.current_schema_id, columns):
            return self.table.schema()
        transaction = self.table.transaction()
        with transaction.update_schema() as update:
            for old in renames.keys() & {field.name for field in self.table.schema().fields}:
                update.rename_column(old, renames[old])
        with transaction.update_schema() as update:
            update.union_by_name(columns)
        return transaction.table_metadata.schema()

    def _write(self, rows: pa.Table, schema: Schema) -> DataFile:
        with_ids = rows.to_struct_array().cast(pa.struct(schema.as_arrow()))
        return self.snapshots.write_data(parquet_bytes(pa.Table.from_struct_array(with_ids)), schema)
