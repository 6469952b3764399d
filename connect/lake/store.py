"""The directory or the bucket of a capture, for code that waits."""

import asyncio
import threading
from collections.abc import Coroutine
from typing import Any, TypeVar

import pyarrow as pa
import pyarrow.parquet as pq

from quorumlog.host.object_urls import open_object_store
from quorumlog.host.objects import NoSuchObject, ObjectExists, ObjectStoreError

from .errors import LakeError, StoreFailure

T = TypeVar("T")
TIMEOUT_S = 300.0  # a file is written in one request


class Store:
    """Files appear whole and durably, or not at all. Each method raises StoreFailure. Several threads may use it."""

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
        """False if the file has another content. A request that is sent again finds its own."""
        try:
            self._call(self._objects.put(key, data, create_only=True))
        except ObjectExists:
            if (found := self.get(key)) is None:  # S3 also refuses while another request, perhaps our own, is in progress
                raise StoreFailure(f"{self.url}/{key} is being written by another request") from None
            return found == data
        return True

    def delete(self, key: str) -> None:
        self._call(self._objects.delete(key))

    def names(self, folder: str) -> list[str]:
        """The files at any depth, in order."""
        return [one.key.removeprefix(f"{folder}/") for one in self._call(self._objects.list(folder))]

    def folders(self) -> list[str]:
        return list(self._call(self._objects.folders()))

    def _call(self, work: Coroutine[Any, Any, T]) -> T:
        with self._lock:
            try:
                return asyncio.run(work)
            except (NoSuchObject, ObjectExists):
                raise
            except ObjectStoreError as error:
                raise StoreFailure(str(error)) from None


def parquet_bytes(rows: pa.Table) -> bytes:
    sink = pa.BufferOutputStream()
    pq.write_table(rows, sink, compression="zstd", write_page_checksum=True)
    return bytes(sink.getvalue())
