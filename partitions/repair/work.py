"""Background work on a replica, as a generator that yields whatever it must wait for. `node/repair/runner.py` runs it.

    search = yield from call(sources.search, partition, segment, corrupt, ...)

The line after a `yield` runs only if the replica is unchanged (`stamp.py`), so work has no checks of its own. Otherwise the
`yield` raises Outdated, which work may catch only to clean up.
"""

from collections.abc import Awaitable, Callable, Generator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from functools import partial
from typing import Any, Protocol, cast

from quorumlog.host.ports import DiskFile
from quorumlog.wire.ids import Offset


class Lock(Protocol):
    """A lock or a semaphore that the work on all replicas of a node shares."""

    async def acquire(self) -> object: ...

    def release(self) -> None: ...


class InThread(Protocol):
    """A function that runs a blocking function in a worker thread."""

    async def __call__[T](self, blocking: Callable[[], T], /) -> T: ...


@dataclass(frozen=True, slots=True)
class Call:
    """A request to start an operation and await its result."""

    start: Callable[[], Awaitable[Any]]
    needed_from: Offset | None = None  # the result counts only if the log still has the records from this offset on
    is_sync: bool = False  # its error leaves the runner, even if the work is outdated, because a failed sync stops the node


@dataclass(frozen=True, slots=True)
class Acquire:
    """A request for a lock. The result is a context manager that releases it."""

    lock: Lock


type Work[T] = Generator[Call | Acquire, Any, T]


def call[**P, T](operation: Callable[P, Awaitable[T]], *arguments: P.args, **options: P.kwargs) -> Work[T]:
    """Have the runner await an operation, and return its result."""
    return cast(T, (yield Call(partial(operation, *arguments, **options))))


def call_in_thread[T](in_thread: InThread, blocking: Callable[[], T], *, needed_from: Offset | None = None) -> Work[T]:
    """Have the runner wait for a blocking function, and return its result. Raises its StorageError or DamagedBatch."""
    return cast(T, (yield Call(partial(in_thread, blocking), needed_from)))


def sync_in_thread(in_thread: InThread, file: DiskFile) -> Work[None]:
    """Have the runner wait for the sync of a file. If that fails, the work ends, and the runner raises the StorageError."""
    yield Call(partial(in_thread, file.sync), is_sync=True)


def acquire(lock: Lock) -> Work[AbstractContextManager[object]]:
    """Have the runner acquire a lock, and return a context manager that releases it."""
    return cast(AbstractContextManager[object], (yield Acquire(lock)))
