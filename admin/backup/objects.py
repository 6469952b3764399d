"""Access to a backup in an object store.

Names and bytes are the same as in a directory, so a backup can be copied between them.
"""

import asyncio
import io
import threading
import uuid
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from itertools import count
from typing import Any, BinaryIO

from quorumlog.admin.errors import AdminError
from quorumlog.host.object_retries import ObjectStoreRetries
from quorumlog.host.object_stores import open_object_store
from quorumlog.host.objects import NoSuchObject, ObjectExists, ObjectStore, ObjectStoreError
from quorumlog.host.waiting import attempts

__all__ = ["opened"]

READ_BYTES = 4 << 20
LOCK = "lock"
RENEW_S = 3.0
ABANDONED_S = 15.0  # a lock that was not renewed for so long belongs to a command that was killed


class StoreError(AdminError):
    """The object store has failed."""


def _call[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine of the object store to completion, and translate its errors.

    Raises FileNotFoundError, FileExistsError or StoreError.
    """
    try:
        return asyncio.run(work)
    except NoSuchObject as error:
        raise FileNotFoundError(str(error)) from None
    except ObjectExists as error:
        raise FileExistsError(str(error)) from None
    except ObjectStoreError as error:
        raise StoreError(str(error)) from None


@dataclass(eq=False, slots=True)
class _Shared:
    """The object store, retry policy and lock owner that all paths of one backup share."""

    store: ObjectStore
    retries: ObjectStoreRetries
    owner: bytes | None = None  # of the lock, while this command has it

    def call[T](self, attempt: Callable[[ObjectStore], Awaitable[T]]) -> T:
        """Run an operation on the store with retries, and translate its errors as `_call` does."""
        return _call(self.retries.run(lambda: attempt(self.store)))

    def change(self, attempt: Callable[[ObjectStore], Awaitable[None]]) -> None:
        """Run a write or a deletion with retries, unless another command has taken over the lock.

        Each attempt checks the lock, which expires while the store is unavailable.
        """

        async def checked(store: ObjectStore) -> None:
            if self.owner is not None and not (await _holder(store)).startswith(self.owner):
                raise StoreError(f"another command has taken over {store.url}")
            await attempt(store)

        self.call(checked)


@dataclass(frozen=True, slots=True)
class ObjectPath:
    """A path in an object store, with those methods of `pathlib.Path` that a backup uses. They raise StoreError."""

    shared: _Shared
    key: str = ""

    def __truediv__(self, name: str) -> ObjectPath:
        return ObjectPath(self.shared, f"{self.key}/{name}" if self.key else name)

    def __str__(self) -> str:
        return f"{self.shared.store.url}/{self.key}".rstrip("/")

    def exists(self) -> bool:
        try:
            self.shared.call(lambda store: store.size(self.key))
        except FileNotFoundError:
            return False
        return True

    def read_bytes(self) -> bytes:
        return self.shared.call(lambda store: store.get(self.key))

    def open(self, _mode: str) -> BinaryIO:
        return io.BufferedReader(_RangeReader(self.shared, self.key), READ_BYTES)

    def write_bytes(self, data: bytes) -> None:
        self.shared.change(lambda store: store.put_verified(self.key, data))

    def unlink(self) -> None:
        self.shared.change(lambda store: store.delete(self.key))

    def names(self) -> list[str]:
        """List the names of the objects under this path, relative to it."""
        return [entry.key.removeprefix(f"{self.key}/") for entry in self.shared.call(lambda store: store.list(self.key))]


class _RangeReader(io.RawIOBase):
    """A seekable, read-only file that reads an object with range requests."""

    def __init__(self, shared: _Shared, key: str) -> None:
        self._shared = shared
        self._key = key
        self._position = 0
        self._size = shared.call(lambda store: store.size(key))

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        self._position = offset + (0, self._position, self._size)[whence]
        return self._position

    def readinto(self, buffer: Any) -> int:
        size = max(0, min(len(buffer), self._size - self._position))
        if size:
            buffer[:size] = self._shared.call(lambda store: store.get_range(self._key, self._position, size))
            self._position += size
        return size


@contextmanager
def opened(url: str, notify: Callable[[str], None] = lambda _: None) -> Iterator[ObjectPath]:
    """Open the object store at `url`, and yield the root path of the backup in it.

    `notify` gets a line for the user while the store is unavailable. Raises StoreError.
    """
    try:
        store = open_object_store(url)
    except ObjectStoreError as error:
        raise StoreError(str(error)) from None
    with closing(store):
        yield ObjectPath(_Shared(store, ObjectStoreRetries(notify)))


@contextmanager
def leased(root: ObjectPath) -> Iterator[None]:
    """Hold the lock of a backup in an object store during the `with` block, and renew it in a thread.

    An existing lock is taken over if it is not renewed for ABANDONED_S; otherwise AdminError is raised. Some stores have no
    conditional put, so each write checks the lock again.
    """
    store = root.shared.store
    owner = uuid.uuid4().hex.encode()
    done = threading.Event()
    holder = b""
    for _ in attempts(ABANDONED_S, pause_s=RENEW_S / 3):
        before = holder
        holder = root.shared.call(_holder)
        if not holder:
            break
        if before and holder != before:
            raise AdminError(f"another command uses {root}")
    try:
        root.shared.call(lambda store: store.put(LOCK, owner, create_only=not holder))
    except FileExistsError:
        if root.shared.call(_holder) != owner:
            raise AdminError(f"another command uses {root}") from None
    renewer = threading.Thread(target=_renew, args=(store, owner, done), name="lock of the backup", daemon=True)
    root.shared.owner = owner
    renewer.start()
    try:
        yield
    finally:
        done.set()
        renewer.join(ABANDONED_S)
        with suppress(StoreError):  # the lock expires, so the command does not wait for the store
            if _call(_holder(store)).startswith(owner):
                _call(store.delete(LOCK))
        root.shared.owner = None


async def _holder(store: ObjectStore) -> bytes:
    """Return the content of the lock object, which begins with its owner's id, or empty bytes if there is no lock."""
    try:
        return await store.get(LOCK)
    except NoSuchObject:
        return b""


def _renew(store: ObjectStore, owner: bytes, done: threading.Event) -> None:
    """Rewrite the lock with a new counter every RENEW_S seconds while `owner` has it, until `done` is set."""
    for number in count():
        if done.wait(RENEW_S):
            return
        with suppress(StoreError):  # the command meets the same failure, and reports it
            if _call(_holder(store)).startswith(owner):
                _call(store.put(LOCK, b"%b %d" % (owner, number)))
