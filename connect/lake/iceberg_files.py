"""The files of pyiceberg in a `LakeStore`. Its own classes do not sync a file before the catalogue refers to it."""

import io
import os
import re
from functools import cache

from pyiceberg.io import FileIO, InputFile, InputStream, OutputFile, OutputStream

from .errors import LakeError
from .store import LakeStore

URL = "quorumlog.store"  # the property of the catalogue that names the store
LOCAL, HADOOP_S3 = re.compile(r"^(file:(//localhost)?)?/+"), re.compile(r"^s3[an]:")
_opened = cache(LakeStore)  # pyiceberg makes a FileIO for each table that it loads, and closes none


def location_of(store: LakeStore) -> str:
    """Return the store's root as an Iceberg location: its URL, or `file:///...` for a directory."""
    return store.url if "://" in store.url else "file:///" + store.url.replace(os.sep, "/").removeprefix("/")


def key_of(store: LakeStore, location: str) -> str | None:
    """Return the store's key for an Iceberg location, or None if it is outside the store.

    Java writes `file:/path` for `file:///path`, and Hadoop `s3a:` for `s3:`.
    """
    if not location.startswith(root := f"{location_of(store)}/"):
        location = HADOOP_S3.sub("s3:", LOCAL.sub("file:///", location))
    return location.removeprefix(root) if location.startswith(root) else None


class StoreFiles(FileIO):
    """A pyiceberg FileIO that reads and writes through a `LakeStore`."""

    def new_input(self, location: str) -> _File:
        return _File(_opened(self.properties[URL]), location)

    def new_output(self, location: str) -> _File:
        return self.new_input(location)

    def delete(self, location: str | InputFile | OutputFile) -> None:
        file = self.new_input(location if isinstance(location, str) else location.location)
        file.store.delete(file.key)


class _File(InputFile, OutputFile):
    def __init__(self, store: LakeStore, location: str) -> None:
        super().__init__(location)
        key = key_of(store, location)
        if key is None:
            raise LakeError(f"the catalog has the table's file {location}, which is not in {store.url}")
        self.store = store
        self.key = key

    def __len__(self) -> int:
        size = self.store.size(self.key)
        if size is None:
            raise self._missing()
        return size

    def exists(self) -> bool:
        return self.store.size(self.key) is not None

    def open(self, seekable: bool = True) -> InputStream:
        data = self.store.get(self.key)
        if data is None:
            raise self._missing()
        return io.BytesIO(data)

    def create(self, overwrite: bool = False) -> OutputStream:
        """Return a stream that stores the file when it is closed.

        Each name of Iceberg has a random part, so nothing is overwritten.
        """
        return _Upload(self)

    def to_input_file(self) -> InputFile:
        return self

    def _missing(self) -> FileNotFoundError:
        return FileNotFoundError(f"{self.location} does not exist")


class _Upload(io.BytesIO):
    """An in-memory output stream that writes its content to the store when it is closed."""

    def __init__(self, file: _File) -> None:
        super().__init__()
        self._file = file

    def close(self) -> None:
        if not self.closed:
            data = self.getvalue()
            super().close()
            self._file.store.put(self._file.key, data)

    def __del__(self) -> None:
        """Discard a file that was not closed, because it is incomplete."""
