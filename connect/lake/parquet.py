"""A topic as plain Parquet files.

TOPIC/_capture/commits/N.json      the state after commit N. To create this file is to commit, and only one writer can.
TOPIC/_capture/staged/N-ID.TABLE   the rows of an attempt at commit N, written before it
TOPIC/_capture/current.ENGINE.sql  the view of the current state
TOPIC/N.parquet                    a copy of the staged file, made after the commit by its writer or by the next one
TOPIC__rejected/N.parquet          the same for rejected records

A name that ends with .parquet therefore has committed rows only, and every writer gives it the same content.
"""

import uuid
from collections.abc import Iterator, Sequence
from dataclasses import replace

import pyarrow as pa
import pyarrow.parquet as pq

from .errors import CommitConflict, LakeError, StoreFailure
from .layout import PLAIN
from .state import REJECTED, Maintenance, SinkCheckpoint, read_state
from .store import LakeStore, parquet_bytes

OWN = "_capture"


class ParquetLake:
    """A destination that stores each topic as a folder of plain Parquet files."""

    layout = PLAIN

    def __init__(self, store: LakeStore) -> None:
        self._store = store

    def table(self, topic: str) -> ParquetTable:
        return ParquetTable(self._store, topic)

    def topics(self) -> list[str]:
        return [name for name in self._store.folders() if self._store.size(f"{name}/{OWN}/probe") is not None]


class ParquetTable:
    """The Parquet files and the commit log of one topic. Implements `SinkTable`."""

    def __init__(self, store: LakeStore, topic: str) -> None:
        self._store = store
        self._topic = topic
        self._commits = f"{topic}/{OWN}/commits"
        self._staged = f"{topic}/{OWN}/staged"
        self._folders = {"rows": topic, "rejected": topic + REJECTED}

    def read(self) -> SinkCheckpoint | None:
        names = (name.removesuffix(".json") for name in self._store.names(self._commits))
        number = max((int(name) for name in names if name.isdecimal()), default=0)
        while self._store.size(self._commit_key(number + 1)) is not None:  # a listing may be out of date
            number += 1
        key = self._commit_key(number)
        return read_state(self._store.get(key) or b"", f"{self._store.url}/{key}") if number else None

    def recover(self) -> SinkCheckpoint | None:
        self._check_store()
        state = self.read()
        if state is None:
            used = [
                folder
                for folder in self._folders.values()
                if any(name.endswith(".parquet") for name in self._store.names(folder))
            ]
            state = self.read()
            if state is None:  # another capture may have begun meanwhile
                if used:
                    raise LakeError(
                        f"{self._store.url}/{used[0]} has Parquet files, but no offsets: remove it, or use another place"
                    )
                return None
        for table, name in state.staged.items():
            data = self._store.get(f"{self._staged}/{name}")
            if data is not None:
                self._store.put(self._file_key(table, state.number), data)
        for name in self._store.names(self._staged):
            if name[:12].isdecimal() and int(name[:12]) <= state.number:
                self._store.delete(f"{self._staged}/{name}")
        return state

    def commit(self, state: SinkCheckpoint, rows: pa.Table, rejected: pa.Table) -> None:
        files = {table: parquet_bytes(content) for table, content in (("rows", rows), ("rejected", rejected)) if len(content)}
        staged = {table: f"{state.number:012}-{uuid.uuid4().hex}.{table}" for table in files}
        for table, data in files.items():
            self._store.put(f"{self._staged}/{staged[table]}", data)
        has_won = self._store.create(self._commit_key(state.number), replace(state, staged=staged).text().encode())
        for table, data in files.items():
            if has_won:
                self._store.put(self._file_key(table, state.number), data)
            self._store.delete(f"{self._staged}/{staged[table]}")
        if not has_won:
            raise CommitConflict

    def scan(self, columns: Sequence[str]) -> Iterator[pa.RecordBatch]:
        for key in (f"{self._topic}/{name}" for name in self._store.names(self._topic) if name.endswith(".parquet")):
            data = self._store.get(key)
            if data is None:  # its rows may be in a merged file that the listing lacks
                raise StoreFailure(f"{self._store.url}/{key} was deleted while the table was read")
            try:
                for batch in pq.ParquetFile(pa.BufferReader(data)).iter_batches(columns=list(columns)):
                    yield batch.select(columns)
            except (pa.ArrowException, OSError, KeyError) as error:
                raise LakeError(f"cannot read {self._store.url}/{key}: {error}. Repair the file, or move it away") from None

    def write_views(self, files: dict[str, bytes]) -> None:
        self._store.update(f"{self._topic}/{OWN}", files)

    def maintain(self, maintenance: Maintenance) -> None:
        """Do nothing: a directory cannot replace several files at once, so a reader would see rows twice or not at all."""

    def _check_store(self) -> None:
        """Raise LakeError if the store ignores conditional writes, as some servers do."""
        if all(self._store.create(f"{self._topic}/{OWN}/probe", uuid.uuid4().bytes) for _ in range(2)):
            raise LakeError(
                f"{self._store.url} ignores conditional writes, so two sinks could write a record twice: use --format iceberg"
            )

    def _commit_key(self, number: int) -> str:
        return f"{self._commits}/{number:012}.json"

    def _file_key(self, table: str, number: int) -> str:
        return f"{self._folders[table]}/{number:012}.parquet"
