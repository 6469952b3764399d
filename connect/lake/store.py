"""Blocking access to the directory or the bucket of a capture, and the encoding of Parquet files."""

import asyncio
import threading
import time
from collections.abc import Callable, Coroutine, Iterable
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from quorumlog.host.object_stores import open_object_store
from quorumlog.host.objects import PAGE_KEYS_MAX, NoSuchObject, ObjectExists, ObjectStoreError

from .errors import LakeError, StoreFailure

TIMEOUT_S = 300.0  # a file is written in one request
# Data pages of version 2 have booleans in RLE, which Iceberg's vectorized reader for Spark refuses.
PARQUET_OPTIONS = {"compression": "zstd", "write_page_checksum": True, "data_page_version": "1.0"}


class LakeStore:
    """A blocking client of a directory or an object store.

    Files appear whole and durably, or not at all. Each method raises StoreFailure. Several threads may use it.
    """

    def __init__(self, url: str) -> None:
        try:
            self._objects = open_object_store(url, timeout_s=TIMEOUT_S)
        except ObjectStoreError as error:
            raise LakeError(str(error)) from None
        self.url = self._objects.url
        self._lock = threading.Lock()

    def close(self) -> None:
        self._objects.close()

    def get(self, key: str) -> bytes | None:
        try:
            return self._call(self._objects.get(key))
        except NoSuchObject:
            return None

    def size(self, key: str) -> int | None:
        try:
            return self._call(self._objects.size(key))
        except NoSuchObject:
            return None

    def put(self, key: str, data: bytes) -> None:
        self._call(self._objects.put(key, data))

    def create(self, key: str, data: bytes) -> bool:
        """Create a file unless it exists, and return whether it now has this content. A retried request thus succeeds."""
        try:
            self._call(self._objects.put(key, data, create_only=True))
        except ObjectExists:
            existing = self.get(key)
            if existing is None:  # S3 also refuses while another request, perhaps our own, is in progress
                raise StoreFailure(f"{self.url}/{key} is being written by another request") from None
            return existing == data
        return True

    def delete(self, key: str) -> None:
        self._call(self._objects.delete(key))

    def delete_all(self, keys: Iterable[str]) -> None:
        ordered = sorted(keys)
        for start in range(0, len(ordered), PAGE_KEYS_MAX):
            self._call(self._objects.delete_many(ordered[start : start + PAGE_KEYS_MAX]))

    def update(self, folder: str, files: dict[str, bytes]) -> None:
        """Write those of the files that are missing from the folder or have another content."""
        for name, data in files.items():
            if self.get(f"{folder}/{name}") != data:
                self.put(f"{folder}/{name}", data)

    def older_than(self, folder: str, age_ms: int) -> list[str]:
        """Return the keys of the files below the folder that are older than `age_ms`.

        The age counts from the newest file if this machine's clock is ahead of it.
        """
        objects = self._call(self._objects.list(folder))
        now_ms = min(time.time() * 1000, max((stored.modified_ms for stored in objects), default=0))
        return [stored.key for stored in objects if stored.modified_ms < now_ms - age_ms]

    def names(self, folder: str) -> list[str]:
        """Return the sorted paths of all files below the folder, relative to it."""
        return [stored.key.removeprefix(f"{folder}/") for stored in self._call(self._objects.list(folder))]

    def folders(self) -> list[str]:
        return list(self._call(self._objects.folders()))

    def _call[T](self, work: Coroutine[Any, Any, T]) -> T:
        with self._lock:
            try:
                return asyncio.run(work)
            except NoSuchObject, ObjectExists:
                raise
            except ObjectStoreError as error:
                raise StoreFailure(str(error)) from None


def parquet_bytes(rows: pa.Table) -> bytes:
    return parquet_of(rows.schema, lambda: [rows])


def parquet_of(schema: pa.Schema, groups: Callable[[], Iterable[pa.Table]], described: list[str] | None = None) -> bytes:
    """Encode the tables that `groups` yields as one Parquet file.

    `described` names the columns with statistics, if not all have them.

    Statistics omit NaN, so DuckDB's filters would miss it. At the first NaN, the file is begun again without those of doubles.
    """
    sink = pa.BufferOutputStream()
    with pq.ParquetWriter(sink, schema, write_statistics=described is None or described, **PARQUET_OPTIONS) as writer:
        for group in groups():
            if described is None and any(_has_nan(chunk) for column in group.columns for chunk in column.chunks):
                columns_with_statistics = [
                    field.name for field in schema if not (pa.types.is_nested(field.type) or pa.types.is_floating(field.type))
                ]
                return parquet_of(schema, groups, columns_with_statistics)
            writer.write_table(group)
    return bytes(sink.getvalue())


def _has_nan(array: pa.Array) -> bool:
    """Return whether a float array, or a field of a struct array, contains NaN.

    Filters use no statistics inside lists and maps.
    """
    if pa.types.is_struct(array.type):
        return any(map(_has_nan, array.flatten()))
    return bool(pa.types.is_floating(array.type) and pc.is_nan(array).true_count)
