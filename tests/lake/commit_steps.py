"""Commits rows to tables, interrupts a commit before any of its steps, and reads what has become visible."""

from contextlib import closing, suppress
from dataclasses import replace

import pyarrow as pa
from pyiceberg.catalog.sql import SqlCatalog

from quorumlog.connect.lake.errors import CommitConflict
from quorumlog.connect.lake.iceberg import IcebergLake
from quorumlog.connect.lake.parquet import ParquetLake
from quorumlog.connect.lake.state import Maintenance, SinkCheckpoint
from quorumlog.connect.lake.store import LakeStore
from tests.lake.scene import query


class Killed(BaseException):
    pass


def write(directory, form, end, *, at_once=1, maintenance=None):
    """Commit one row for each offset below `end` to both the main table and the table of rejected records."""
    with closing(LakeStore(str(directory))) as store:
        lake = ParquetLake(store) if form == "parquet" else IcebergLake(store.url, store, None, "quorumlog", may_create=True)
        table = lake.table("orders")
        while True:
            with suppress(CommitConflict):
                state = table.recover() or SinkCheckpoint("orders", "id", offsets=[0], layout=lake.layout)
                if state.offsets[0] >= end:
                    return
                offsets = range(state.offsets[0], min(end, state.offsets[0] + at_once))
                rows = [{lake.layout.partition: 0, "_offset": one, "_timestamp_ms": 1} for one in offsets]
                tables = [
                    pa.Table.from_pylist(rows, one) for one in (lake.layout.rows_schema(None), lake.layout.rejected_schema())
                ]
                table.commit(replace(state, number=state.number + 1, offsets=[offsets.stop], staged={}), *tables)
                table.maintain(maintenance or Maintenance())


def offsets(directory, form):
    found = (query(directory, form, name, "SELECT _offset FROM t ORDER BY 1") for name in ("orders", "orders__rejected"))
    return [[row["_offset"] for row in rows] for rows in found]


def before_each_step(patch, action):
    """Patch the store and the catalog to call `action` before each change.

    Files that only a later change makes visible are exempt.
    """

    def watched(method):
        def call(*arguments):
            if not (isinstance(arguments[1], str) and arguments[1].endswith((".avro", "/probe"))):
                action()
            return method(*arguments)

        return call

    for name in ("put", "create", "delete", "delete_all"):
        patch.setattr(LakeStore, name, watched(getattr(LakeStore, name)))
    patch.setattr(SqlCatalog, "commit_table", watched(SqlCatalog.commit_table))
