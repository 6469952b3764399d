"""The interfaces through which a node accesses its machine: a clock, a disk, a key-value store, and the other nodes.

The production implementations are in this package; the simulator has its own. Everything that can differ between two runs (time,
disk content, message arrival) enters through one of these, so that a seed determines a whole cluster's history.
"""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, NoReturn, Protocol

from quorumlog.wire.ids import NodeId

Buffer = bytes | bytearray | memoryview
NEVER = float("inf")
"""A deadline on the monotonic clock that is never reached."""
MESSAGE_BYTES_MAX = 128 << 20
"""The largest message between nodes. A batch travels in one message, and may be as large as the request of a producer."""


class StorageError(Exception):
    """A disk or the store failed to write or to sync. The node must stop: what is durable is no longer known.

    Never retry after one: the kernel may have dropped the dirty pages of a failed fsync (fsyncgate, 2018).
    """


class PeerGone(Exception):
    """The stream or call to another node ended: the node closed it, died, or did not respond in time."""


class PeerUnreachable(PeerGone):
    """A connection or a call to another node has failed. `cause` says why, without the node and its address."""

    def __init__(self, message: str, cause: str) -> None:
        super().__init__(message)
        self.cause = cause


class UnknownMethod(PeerGone):
    """The other node runs an older version, which does not serve the requested stream."""


class Clock(Protocol):
    def now(self) -> float:
        """Return monotonic seconds since an arbitrary start. All timeouts and deadlines use this."""
        ...

    def wall_ms(self) -> int:
        """Return the Unix time in milliseconds. Only record timestamps and retention use this."""
        ...


class Worker(Protocol):
    """Runs blocking functions outside the event loop, one at a time. The code that creates it closes it."""

    async def run[T](self, work: Callable[[], T]) -> T:
        """Run `work` outside the event loop, and return its result or raise its exception."""
        ...

    def close(self) -> None:
        """Stop the worker. No work may still be in progress."""
        ...


class DiskFile(Protocol):
    """An append-only file that can be read at any position, and truncated. The code that opens it closes it."""

    path: str

    def size(self) -> int:
        """Return the size of the file, including bytes that are not synced yet."""
        ...

    def size_at_path(self) -> int | None:
        """Return the present size of the file at `path`, or None if that is no longer this file. Raises StorageError."""
        ...

    def append(self, buffers: Sequence[Buffer]) -> None:
        """Write all buffers at the end, in order. Raises StorageError if not everything was written."""
        ...

    def read(self, offset: int, size: int) -> bytes:
        """Return `size` bytes from `offset` on, or fewer at the end of the file."""
        ...

    def sync(self) -> None:
        """Make everything appended so far durable. Blocking; may be called from another thread, concurrently with append.

        After one failure, every later sync fails. A sync of the reopened file cannot be trusted: see `Disk.has_failed_sync`.
        """
        ...

    def is_cached(self, offset: int, size: int) -> bool:
        """Return whether this range seems to be in the page cache, so that `read` would not wait. True if that is unknown."""
        ...

    def forget_cached(self, size: int) -> None:
        """Evict the first `size` bytes from the page cache, if they are synced. It is only a hint, and may do nothing."""
        ...

    def truncate(self, size: int) -> None:
        """Truncate the file to `size` bytes. This is durable after the next sync."""
        ...

    def suspend(self) -> bool:
        """Give up the file's descriptor until `resume`. Return False if a thread uses it, or if the file is not at its path.

        Meanwhile it can only be synced, measured, released from the page cache and closed. A later sync still covers all that
        was appended, and reports if that was lost. Where only the descriptor could report that, the file is synced first.
        """
        ...

    def resume(self) -> None:
        """Open the path of a suspended file again, as `Disk.open` does. `size` is then that of the file which is there now."""
        ...

    def close(self) -> None: ...


class InPlaceFile(DiskFile, Protocol):
    """A file that is written with `write_at` instead of `append`."""

    def write_at(self, position: int, data: Buffer) -> None:
        """Write `data` at `position`, which is at most the file's size. Durable after the next sync. Raises StorageError."""
        ...


class Disk(Protocol):
    """A node's data directory. Paths are relative to its root, with `/` between names."""

    def open(self, path: str) -> DiskFile:
        """Open for append and read, creating the file if it is missing. The directory must exist."""
        ...

    def open_in_place(self, path: str) -> InPlaceFile:
        """Open an existing file for reads and for writes at any position."""
        ...

    def exists(self, path: str) -> bool: ...

    def list(self, path: str) -> "list[str]":
        """Return the sorted names in a directory; empty if there is no such directory."""
        ...

    def make_directory(self, path: str, *, durable: bool = True) -> None:
        """Create a directory and its parents, unless they exist. If `durable` is False, only the parents are made durable."""
        ...

    def rename(self, old: str, new: str) -> None:
        """Atomically move a file or directory over `new`, durably."""
        ...

    def delete(self, path: str) -> None:
        """Remove a file, or a directory with its content, if it exists. Its space may become free a little later."""
        ...

    def sync_directory(self, path: str) -> None:
        """Make the creation and removal of names in a directory durable."""
        ...

    def sync_all(self, files: Sequence[DiskFile], directories: Sequence[str]) -> None:
        """Sync many files and directories together. Blocking; may be called from another thread."""
        ...

    def write_back(self, files: Sequence[DiskFile], spread_s: float) -> None:
        """Sync the files as `sync_all` does, but spread the writes over up to `spread_s` seconds, to delay other syncs less."""
        ...

    def prefetch(self, path: str, offset: int, size: int) -> None:
        """Bring a part of a file into memory, if that is possible. Blocking; may be called from another thread."""
        ...

    def read_file(self, path: str) -> bytes:
        """Return the whole content of a file. Raises FileNotFoundError."""
        ...

    def read_uncached(self, path: str, offset: int, size: int) -> bytes | None:
        """Read a range of a file from the device, past the page cache. Return None if that is not possible.

        `offset` and `size` are multiples of 4 KiB. The result is shorter at the end of the file. Unreadable blocks are zeros.
        """
        ...

    def write_atomic(self, path: str, data: bytes) -> None:
        """Replace a file atomically and durably: even after a crash, a reader finds either the old or the new content."""
        ...

    def has_failed_sync(self) -> bool:
        """Return whether a sync has failed, in this process or an earlier one, so that cached data may be missing on the disk.

        The kernel marks the pages of a failed sync as clean: the next sync succeeds and saves nothing. The data becomes durable
        only if it is written again after its pages were evicted, or is copied to a new file.
        """
        ...

    def forget_failed_sync(self) -> None:
        """Clear the record of a failed sync. Call it when all data that could have been lost is durable."""
        ...


class Volume(NamedTuple):
    """The total and free bytes of the data directory's file system. Both are -1 if they are not known."""

    total_bytes: int = -1
    free_bytes: int = -1


@dataclass(slots=True)
class WriteBatch:
    """Changes to a KVStore that happen together, in order:

    ('put', key, value), ('delete', key, b''), ('delete_range', from, to)
    """

    operations: list[tuple[str, bytes, bytes]] = field(default_factory=list)

    def put(self, key: bytes, value: bytes) -> None:
        self.operations.append(("put", key, value))

    def delete(self, key: bytes) -> None:
        self.operations.append(("delete", key, b""))

    def delete_range(self, start: bytes, end: bytes) -> None:
        """Add to the batch the removal of every key with start <= key < end.

        The range may be empty, or overlap earlier ones. The write searches it, and deletes only the keys that exist.
        """
        self.operations.append(("delete_range", start, end))

    def __bool__(self) -> bool:
        return bool(self.operations)


class KVStore(Protocol):
    """An ordered store of byte keys, shared by the parts of one node (each has its own key prefix). Safe from several threads."""

    def get(self, key: bytes) -> bytes | None: ...

    def write(self, batch: WriteBatch) -> None:
        """Apply the batch atomically. It survives a crash of the process at once, and a power failure only after `sync`."""
        ...

    def sync(self) -> None:
        """Make everything written so far durable. Blocks without holding the GIL."""
        ...

    def wait_while_behind(self) -> None:
        """Block for a limited time while the store's background work is behind the writes. Never call it on the event loop.

        `write` does not wait for that work, so a node must slow its writers down with this call.
        """
        ...

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield the keys and values with start <= key < end, in ascending order."""
        ...

    def floor(self, key: bytes, lowest: bytes) -> tuple[bytes, bytes] | None:
        """Return the key and value of the greatest key k with lowest <= k <= key, or None if there is none."""
        ...

    def prefetcher(self, lowest: bytes, highest: bytes) -> Callable[[], None] | None:
        """Return a function that loads this range of keys into memory, or None if a search there seems to need no disk read.

        The function blocks, and may run in any thread. `prefetcher` itself may be called only on the event loop.
        """
        ...

    def close(self) -> None: ...


class PeerStream(Protocol):
    """An ordered, bidirectional stream of byte messages to one other node. When it ends, both sides get PeerGone."""

    node_id: NodeId

    async def send(self, buffers: Sequence[Buffer]) -> None:
        """Send the buffers as one message; waits while the other side is behind (flow control). Raises PeerGone.

        The buffers must not change afterwards.
        """
        ...

    @property
    def has_room(self) -> bool:
        """Whether the stream is open, and `send` would pass a message on without waiting first."""
        ...

    def send_now(self, buffers: Sequence[Buffer]) -> None:
        """Send a message without a task. `has_room` must be true, and no task may be in `send`."""
        ...

    async def receive(self) -> bytes:
        """Wait for the next message, and return it. Raises PeerGone at the end of the stream."""
        ...

    async def receive_each(self, on_message: Callable[[bytes], object]) -> NoReturn:
        """Call `on_message` with each message, which may spare a switch of tasks. Raises PeerGone, or what `on_message` raised.

        After an error of `on_message`, another call continues with the next message.
        """
        ...

    async def close(self) -> None: ...


StreamHandler = Callable[[PeerStream], Awaitable[None]]
CallHandler = Callable[[NodeId, bytes], Awaitable[bytes]]


class Peers(Protocol):
    """The other nodes of the cluster, as authenticated by their certificates (or by loopback where there are none)."""

    def serve_stream(self, service: str, handler: StreamHandler) -> None:
        """Run `handler` for each stream that another node opens on `service`; the stream closes when it returns."""
        ...

    def serve_call(self, method: str, handler: CallHandler) -> None: ...

    def set_address(self, node_id: NodeId, host: str, port: int) -> None:
        """Set the address at which a node listens for peers. Later connections use it."""
        ...

    async def connect(self, node_id: NodeId, service: str, timeout_s: float) -> PeerStream:
        """Open a stream to a service of another node. Raises PeerGone."""
        ...

    async def call(self, node_id: NodeId, method: str, request: bytes, timeout_s: float) -> bytes:
        """Send one request to another node, and return its response. Raises PeerGone if none arrives in time."""
        ...

    async def is_refused(self, node_id: NodeId) -> bool:
        """Return whether the node's machine refuses connections to the node's port, which means that its process is gone."""
        ...
