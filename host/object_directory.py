"""An `ObjectStore` in a directory, for example on a file server that all nodes mount.

An object is a file. It is written under a name that ends with `~`, synced, and renamed; then its directory is synced.
"""

import asyncio
import errno
import heapq
import os
import secrets
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import islice
from pathlib import Path
from typing import BinaryIO

from quorumlog.host.files import replace_file, sync_directory, sync_file
from quorumlog.host.object_threads import ObjectThreads
from quorumlog.host.objects import (
    COMPARED_BYTES,
    PAGE_KEYS_MAX,
    TIMEOUT_S,
    NoSuchObject,
    ObjectExists,
    ObjectInfo,
    ObjectLocked,
    ObjectStore,
    ObjectStoreError,
    StoreUnreachable,
    check_folder,
    check_key,
    check_keys,
    check_range,
    check_upload,
)
from quorumlog.host.ports import Buffer

THREADS = 8  # a separate pool: a file server that hangs must not block the threads that sync the logs
_SORTED_AT_ONCE = 4096
_CANNOT_COPY = (errno.EXDEV, errno.ENOSYS, errno.EOPNOTSUPP, errno.EINVAL, errno.EPERM)
_UNFINISHED = "~"
_FILE_SYSTEM_FOLDERS = ("lost+found", ".snapshot")  # at the top of a new mount


class DirectoryObjects:
    """Implements `ObjectStore` with files below `root`, which the first put creates. Reads create and change nothing."""

    def __init__(self, root: str | os.PathLike[str], *, timeout_s: float = TIMEOUT_S) -> None:
        self._root = Path(os.path.abspath(root))  # resolving links would wait for a file server that hangs
        self.url = str(self._root)
        self._timeout_s = timeout_s
        self._threads = ObjectThreads(THREADS)
        self._cannot_copy_from: set[str] = set()
        # A top-level folder that had an object. Folders are never deleted, so if it is missing, the mount is gone.
        self._landmark: Path | None = None

    async def put(self, key: str, data: Buffer, *, create_only: bool = False) -> None:
        def write() -> None:
            with self._new_file(key, create_only=create_only) as file:
                file.write(data)
                _sync(file)

        await self._run("write", key, write)

    async def put_verified(self, key: str, data: Buffer) -> None:
        def write() -> None:
            with self._new_file(key) as file:
                file.write(data)
                _sync(file)
                check_upload(f"{self.url}/{key}", data, _read_uncached(file))

        await self._run("write", key, write)

    async def copy_from(self, other: ObjectStore, key: str, new_key: str) -> bool:
        if not isinstance(other, DirectoryObjects) or other.url in self._cannot_copy_from:
            return False
        size = await other.size(key)

        def copy() -> bool:
            try:
                with other._path(key).open("rb") as source, self._new_file(new_key) as file:
                    _copy(source, file, size)
                    _sync(file)
            except OSError as error:
                if isinstance(error, FileNotFoundError) and not other._path(key).exists():
                    raise NoSuchObject(f"{other.url}/{key} does not exist") from None
                if error.errno not in _CANNOT_COPY:
                    raise
                self._cannot_copy_from.add(other.url)
                return False
            return True

        return await self._run("write", new_key, copy)

    async def get(self, key: str) -> bytes:
        return await self._run("read", key, self._path(key).read_bytes)

    async def get_range(self, key: str, offset: int, size: int) -> bytes:
        def read() -> bytes:
            with self._path(key).open("rb") as file:
                file.seek(offset)
                return file.read(size)

        return check_range(self.url, key, offset, size, await self._run("read", key, read))

    async def size(self, key: str) -> int:
        def measure() -> int:
            with self._path(key).open("rb") as file:
                return file.seek(0, os.SEEK_END)

        return await self._run("read", key, measure)

    async def delete(self, key: str) -> None:
        await self.delete_many([key])

    async def delete_many(self, keys: Sequence[str]) -> None:
        if keys:
            await self._run("delete", keys[0], lambda: self._remove(check_keys(keys)))

    async def list(self, folder: str = "") -> Sequence[ObjectInfo]:
        return [info async for page in self.list_pages(folder) for info in page]

    async def list_pages(self, folder: str = "", *, after: str = "") -> AsyncIterator[Sequence[ObjectInfo]]:
        objects = self._walk(check_folder(folder), after)
        while page := await self._run("list", folder, lambda: list(islice(objects, PAGE_KEYS_MAX))):
            yield page

    async def folders(self, folder: str = "") -> Sequence[str]:
        return await self._run(
            "list", folder, lambda: sorted(entry.name for entry in self._entries(check_folder(folder)) if entry.is_dir())
        )

    def close(self) -> None:
        self._threads.close()

    def _path(self, key: str) -> Path:
        return self._root / check_key(key)

    @contextmanager
    def _new_file(self, key: str, *, create_only: bool = False) -> Iterator[BinaryIO]:
        """Yield a temporary file, which the caller fills and syncs. If the block succeeds, the file becomes the object `key`."""
        path = self._path(key)
        created = [directory for directory in path.parents if not directory.is_dir()]
        for directory in reversed(created):
            directory.mkdir(0o700, exist_ok=True)
        unfinished = path.with_name(secrets.token_hex(8) + _UNFINISHED)
        try:
            with open(os.open(unfinished, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
                yield file
            try:
                (os.link if create_only else replace_file)(unfinished, path)
            except FileExistsError:
                raise ObjectExists(f"{path} exists") from None
        finally:
            unfinished.unlink(missing_ok=True)
        # Up to the root: a directory that another call has just created may not be durable yet.
        for directory in path.parents:
            sync_directory(directory)
            if self._root not in directory.parents and directory not in created:
                break

    def _remove(self, keys: Sequence[str]) -> None:
        """Delete the files of these keys, and sync their directories. ObjectLocked is raised after the others are deleted."""
        changed_directories = set()
        lock_error = None
        for path in map(self._root.joinpath, keys):
            try:
                path.unlink()
                changed_directories.add(path.parent)
            except OSError as error:
                if error.errno == errno.EPERM:  # an immutable file; a missing permission is EACCES
                    lock_error = ObjectLocked(f"cannot delete {path}: {error.strerror} (the object is locked)")
                elif error.errno != errno.ENOENT:
                    raise ObjectStoreError(f"cannot delete {path}: {error.strerror}") from None
        for directory in changed_directories:
            sync_directory(directory)
        if lock_error:
            raise lock_error

    def _entries(self, prefix: str) -> Iterator[os.DirEntry[str]]:
        with suppress(FileNotFoundError, NotADirectoryError), os.scandir(self._root / prefix) as entries:
            yield from (entry for entry in entries if prefix or entry.name not in _FILE_SYSTEM_FOLDERS)

    def _walk(self, prefix: str, after: str) -> Iterator[ObjectInfo]:
        """Yield the objects below the folder `prefix` whose keys are greater than `after`, sorted by key."""
        for name in _sorted_in_runs(f"{entry.name}/" if entry.is_dir() else entry.name for entry in self._entries(prefix)):
            key = prefix + name
            if name.endswith("/"):
                yield from self._walk(key, after)
            elif key > after and not name.endswith(_UNFINISHED):
                with suppress(FileNotFoundError):  # deleted meanwhile
                    status = os.stat(os.path.join(self.url, key))
                    yield ObjectInfo(key, status.st_size, status.st_mtime_ns // 1_000_000)

    def _while_mounted[T](self, action: str, key: str, work: Callable[[], T]) -> T:
        """Run `work`, and check before and after it that the store's file system is still mounted.

        A mount point without its mount is an ordinary directory. It would accept objects that the next mount hides.
        """
        self._check_mounted()
        try:
            result = work()
        finally:
            self._check_mounted()
        if self._landmark is None and action in ("read", "write") and "/" in key:
            self._landmark = self._root / key.partition("/")[0]
        return result

    def _check_mounted(self) -> None:
        if self._landmark is not None and not self._landmark.is_dir():
            raise ObjectStoreError(f"{self._landmark} has disappeared: check that {self.url} is mounted")

    async def _run[T](self, action: str, key: str, work: Callable[[], T]) -> T:
        """Run `work` in a thread within the store's timeout, and turn its errors into ObjectStoreErrors."""
        try:
            async with asyncio.timeout(self._timeout_s):
                return await self._threads.run(lambda: self._while_mounted(action, key, work))
        except TimeoutError:
            raise StoreUnreachable(f"cannot {action} {self.url}/{key}: no response within {self._timeout_s:g} s") from None
        except OSError as error:
            if action == "read" and isinstance(error, FileNotFoundError | IsADirectoryError | NotADirectoryError):
                raise NoSuchObject(f"{self.url}/{key} does not exist") from None
            raise ObjectStoreError(f"cannot {action} {self.url}/{key}: {error.strerror}") from None


def _sync(file: BinaryIO) -> None:
    file.flush()
    sync_file(file.fileno())


def _read_uncached(file: BinaryIO) -> Iterator[bytes]:
    """Yield a file's content in pieces, read from the device and not from the page cache.

    The file must be synced, because the kernel keeps dirty pages. O_DIRECT would cost three times the CPU.
    """
    if hasattr(os, "posix_fadvise"):
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    with open(file.fileno(), "rb", buffering=0, closefd=False) as unbuffered:
        unbuffered.seek(0)
        while piece := unbuffered.read(COMPARED_BYTES):
            yield piece


def _copy(source: BinaryIO, target: BinaryIO, size: int) -> None:
    while size:
        copied = os.copy_file_range(source.fileno(), target.fileno(), size) if hasattr(os, "copy_file_range") else 0
        if not copied:
            raise OSError(errno.ENOSYS, "the file system does not copy")
        size -= copied


def _sorted_in_runs(names: Iterator[str]) -> Iterator[str]:
    """Return the names in sorted order, without holding the GIL for long.

    Sorting or freeing a long list holds the GIL, so short sorted lists are merged, and emptied on the way.
    """

    def emptying(run: list[str]) -> Iterator[str]:
        while run:
            yield run.pop()

    runs = []
    while run := sorted(islice(names, _SORTED_AT_ONCE), reverse=True):
        runs.append(emptying(run))
    return heapq.merge(*runs)
