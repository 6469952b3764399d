"""A key-value store in memory that loses, at a power cut, what was not synced."""

import errno
import os
import random
from bisect import bisect_left, bisect_right, insort
from collections.abc import Callable, Iterator

from quorumlog.host.ports import StorageError, WriteBatch

_Undo = list[tuple[bytes, bytes | None]]


class SimStore:
    """An in-memory `KVStore` that simulates crashes and power cuts.

    The store outlives the node that uses it. After `close` or `crash`, `reopen` simulates the next process.

    A power cut keeps a prefix of the write order, as RocksDB's write-ahead log does, and always all that was synced.
    """

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._values: dict[bytes, bytes] = {}
        self._keys: list[bytes] = []
        self._unsynced: list[_Undo] = []  # one entry a batch, oldest first
        self._closed = False
        self._fail_next: dict[str, int] = {}
        self._cached: set[bytes] | None = None  # keys without their number; None for all
        self.cold_read_count = 0  # searches that would have waited for the medium
        self.sync_count = 0

    def get(self, key: bytes) -> bytes | None:
        self._check_open()
        return self._values.get(key)

    def write(self, batch: WriteBatch) -> None:
        self._check_open()
        self._raise_injected_error("write")
        undo: _Undo = []
        for operation, first, second in batch.operations:
            match operation:
                case "put":
                    self._set(first, bytes(second), undo)
                case "delete":
                    self._set(first, None, undo)
                case "delete_range":
                    for key in self._keys_between(first, second):
                        self._set(key, None, undo)
                case _:
                    raise AssertionError(operation)
        self._unsynced.append(undo)

    def sync(self) -> None:
        self._check_open()
        self._raise_injected_error("sync")
        self._unsynced.clear()
        self.sync_count += 1

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        # A snapshot taken at the call, as a RocksDB iterator is: writes that go on meanwhile are not seen.
        self._check_open()
        self.cold_read_count += not self._is_cached(start)
        return iter([(key, self._values[key]) for key in self._keys_between(start, end)])

    def floor(self, key: bytes, lowest: bytes) -> tuple[bytes, bytes] | None:
        self._check_open()
        self.cold_read_count += not self._is_cached(key)
        index = bisect_right(self._keys, key) - 1
        if index < 0 or self._keys[index] < lowest:
            return None
        return self._keys[index], self._values[self._keys[index]]

    def wait_while_behind(self) -> None:
        """Return at once, because there is no background work."""

    def prefetcher(self, lowest: bytes, highest: bytes) -> Callable[[], None] | None:
        return None if self._is_cached(lowest) else lambda: self._cached.add(lowest[:-8])

    def drop_caches(self) -> None:
        self._cached = set()

    def _is_cached(self, key: bytes) -> bool:
        return self._cached is None or key[:-8] in self._cached

    def close(self) -> None:
        self._closed = True

    def reopen(self) -> None:
        """Open the store again, as a restarted process would, which makes all surviving writes durable.

        RocksDB writes its replayed log into a new, synced table when it opens (held by tests/host/test_store.py).
        """
        self._closed = False
        self._unsynced.clear()

    def crash(self, *, power: bool) -> None:
        """Simulate a crash of the process that uses the store. With `power`, the newest unsynced batches may be lost."""
        self._closed = True
        self._fail_next.clear()
        self.drop_caches()
        if not power:
            return
        # All is as likely as some: the operating system may have written the log a moment ago.
        kept = self._rng.choice((len(self._unsynced), self._rng.randint(0, len(self._unsynced))))
        while len(self._unsynced) > kept:
            for key, value in reversed(self._unsynced.pop()):
                self._set(key, value, [])
        # What survived is on disk now, and a later cut cannot take it.
        self._unsynced.clear()

    def fail_next(self, operation: str, error: int = errno.EIO) -> None:
        """Let the next 'write' or 'sync' raise StorageError."""
        assert operation in ("write", "sync"), operation
        self._fail_next[operation] = error

    def unsynced_count(self) -> int:
        """Return the number of write batches that a power cut could lose."""
        return len(self._unsynced)

    def _set(self, key: bytes, value: bytes | None, undo: _Undo) -> None:
        old = self._values.get(key)
        undo.append((key, old))
        if value is None:
            if old is not None:
                del self._values[key]
                del self._keys[bisect_left(self._keys, key)]
            return
        if old is None:
            insort(self._keys, bytes(key))
        self._values[bytes(key)] = value

    def _keys_between(self, start: bytes, end: bytes) -> list[bytes]:
        return self._keys[bisect_left(self._keys, start) : bisect_left(self._keys, end)]

    def _check_open(self) -> None:
        if self._closed:
            raise StorageError("the store is closed")

    def _raise_injected_error(self, operation: str) -> None:
        if error := self._fail_next.pop(operation, 0):
            raise StorageError(f"{operation} failed: {errno.errorcode[error]} ({os.strerror(error)})")
