"""An object store in memory, with the faults of a real one. With the same seed and the same calls it does the same."""

import asyncio
import random
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import suppress
from contextvars import Context
from dataclasses import dataclass
from itertools import islice

from quorumlog.host.objects import (
    PAGE_KEYS_MAX,
    TIMEOUT_S,
    NoSuchObject,
    ObjectExists,
    ObjectInfo,
    ObjectStore,
    ObjectStoreError,
    StoreUnavailable,
    check_folder,
    check_key,
    check_keys,
    check_range,
    check_upload,
)
from quorumlog.host.ports import Buffer
from quorumlog.host.sleep import sleep


@dataclass(frozen=True, slots=True)
class ObjectFaults:
    """The faults that an in-memory object store simulates. A share is the probability for each call, from 0 to 1."""

    delay_s: float = 0.0  # of every call
    jitter_s: float = 0.0  # at most so much more
    failing: float = 0.0  # the share of calls that fail, and have no effect
    hanging: float = 0.0  # the share that end with the timeout, and have no effect
    lost_responses: float = 0.0  # the share of puts and deletes that take effect, and fail
    late_writes: float = 0.0  # the share of puts and deletes that fail, and take effect within `late_s`
    late_s: float = 30.0
    stale_listings_s: float = 0.0  # a listing shows the objects as they were so long ago
    ignores_create_only: bool = False
    read_only: bool = False
    flipped_bits: float = 0.0  # the share of puts that arrive with one bit changed
    cannot_copy: bool = False


class MemoryObjects:
    """An in-memory `ObjectStore` with injectable faults.

    It outlives the nodes that share it, so `close` does nothing. Assign `faults` at any time.
    """

    def __init__(
        self,
        url: str = "memory://bucket",
        *,
        seed: int = 0,
        now: Callable[[], float] | None = None,
        wall_ms: Callable[[], int] | None = None,
        timeout_s: float = TIMEOUT_S,
    ) -> None:
        self.url = url
        self.faults = ObjectFaults()
        self.objects: dict[str, bytes] = {}  # a test may read, damage or remove them
        self.requests: Counter[str] = Counter()  # put, copy, get, size, delete, list
        self.bytes_written = 0
        self.bytes_read = 0
        self._rng = random.Random(seed)
        self._now = now or (lambda: asyncio.get_running_loop().time())
        self._wall_ms = wall_ms or (lambda: int(self._now() * 1000))
        self._timeout_s = timeout_s
        self._modified_ms: dict[str, int] = {}
        self._changes: list[tuple[float, str, ObjectInfo | None]] = []  # when, the key, and what it was before

    async def put(self, key: str, data: Buffer, *, create_only: bool = False) -> None:
        content = self._as_it_arrives(bytes(data))

        def write() -> None:
            if create_only and key in self.objects and not self.faults.ignores_create_only:
                raise ObjectExists(f"{self.url}/{key} exists")
            self._keep(key, content)
            self.bytes_written += len(content)

        await self._change("put", check_key(key), write)

    async def put_verified(self, key: str, data: Buffer) -> None:
        """Store an object and verify it, in one request as with a checksum.

        A damaged object stays, as in a store that is read back.
        """
        await self.put(key, data)
        check_upload(f"{self.url}/{key}", data, [self.objects.get(key, b"")])

    async def copy_from(self, other: ObjectStore, key: str, new_key: str) -> bool:
        if not isinstance(other, MemoryObjects) or self.faults.cannot_copy:
            return False
        content = other._content(check_key(key))
        await self._change("copy", check_key(new_key), lambda: self._keep(new_key, content))
        return True

    async def get(self, key: str) -> bytes:
        await self._request("get", check_key(key))
        self.bytes_read += len(self._content(key))
        return self._content(key)

    async def get_range(self, key: str, offset: int, size: int) -> bytes:
        await self._request("get", check_key(key))
        self.bytes_read += size
        return check_range(self.url, key, offset, size, self._content(key)[offset : offset + size])

    async def size(self, key: str) -> int:
        await self._request("size", check_key(key))
        return len(self._content(key))

    async def delete(self, key: str) -> None:
        await self._change("delete", check_key(key), lambda: self._remove(key))

    async def delete_many(self, keys: Sequence[str]) -> None:
        """Delete the objects with one request each, so a failure can leave any of them."""
        for error in await asyncio.gather(*map(self.delete, check_keys(keys)), return_exceptions=True):
            if error is not None:
                raise error

    async def list(self, folder: str = "") -> Sequence[ObjectInfo]:
        prefix = check_folder(folder)
        await self._request("list", folder)
        seen = {key: self._info(key) for key in self.objects if key.startswith(prefix)}
        since = self._now() - self.faults.stale_listings_s
        seen.update(
            (key, before) for changed_at, key, before in reversed(self._changes) if changed_at > since and key.startswith(prefix)
        )
        return sorted(info for info in seen.values() if info is not None)

    def list_pages(self, folder: str = "", *, after: str = "") -> AsyncIterator[Sequence[ObjectInfo]]:
        return _Pages(self, folder, after)

    async def folders(self, folder: str = "") -> Sequence[str]:
        paths = (info.key.removeprefix(check_folder(folder)) for info in await self.list(folder))
        return sorted({path.partition("/")[0] for path in paths if "/" in path})

    def close(self) -> None:
        pass

    def _as_it_arrives(self, content: bytes) -> bytes:
        """Return the uploaded bytes, with one bit flipped if that fault occurs."""
        if not (content and self._happens(self.faults.flipped_bits)):
            return content
        index, bit = divmod(self._rng.randrange(8 * len(content)), 8)
        return content[:index] + bytes([content[index] ^ 1 << bit]) + content[index + 1 :]

    def _keep(self, key: str, content: bytes) -> None:
        self._note_change(key)
        self.objects[key], self._modified_ms[key] = content, self._wall_ms()

    def _remove(self, key: str) -> None:
        self._note_change(key)
        self.objects.pop(key, None)
        self._modified_ms.pop(key, None)

    def _content(self, key: str) -> bytes:
        if key not in self.objects:
            raise NoSuchObject(f"{self.url}/{key} does not exist")
        return self.objects[key]

    def _info(self, key: str) -> ObjectInfo | None:
        return ObjectInfo(key, len(self.objects[key]), self._modified_ms.get(key, 0)) if key in self.objects else None

    def _note_change(self, key: str) -> None:
        if self.faults.stale_listings_s:
            self._changes.append((self._now(), key, self._info(key)))
        else:
            self._changes.clear()

    def _happens(self, share: float) -> bool:
        return share > 0 and self._rng.random() < share

    def _error(self, action: str, key: str, cause: str) -> ObjectStoreError:
        return StoreUnavailable(f"cannot {action} {self.url}/{key}: {cause}")

    async def _request(self, action: str, key: str) -> None:
        """Count a request, and simulate its delay, timeout or failure."""
        self.requests[action] += 1
        faults = self.faults
        delay_s = faults.delay_s + (self._rng.uniform(0, faults.jitter_s) if faults.jitter_s else 0)
        if delay_s >= self._timeout_s or self._happens(faults.hanging):
            await sleep(self._timeout_s)
            raise self._error(action, key, f"no response within {self._timeout_s:g} s")
        await sleep(delay_s)
        if self._happens(faults.failing):
            raise self._error(action, key, "the store is unavailable")

    async def _change(self, action: str, key: str, apply: Callable[[], None]) -> None:
        """Simulate a write request: call `apply` now, later or never, depending on the faults."""
        await self._request(action, key)
        if self.faults.read_only:
            raise ObjectStoreError(f"cannot {action} {self.url}/{key}: access is denied")
        if self._happens(self.faults.late_writes):
            # In a context of its own: the request is in the network, and arrives even if its sender dies.
            asyncio.get_running_loop().call_later(self._rng.uniform(0, self.faults.late_s), _arrive, apply, context=Context())
            raise self._error(action, key, "the connection was lost")
        apply()
        if self._happens(self.faults.lost_responses):
            raise self._error(action, key, "the connection was lost")


class _Pages(AsyncIterator[Sequence[ObjectInfo]]):
    """An iterator over the pages of a listing.

    It is not a generator, because the garbage collector would close an abandoned one at an unpredictable time.
    """

    def __init__(self, store: MemoryObjects, folder: str, after: str) -> None:
        self._store = store
        self._folder = folder
        self._after = after
        self._found: Iterator[ObjectInfo] | None = None

    async def __anext__(self) -> Sequence[ObjectInfo]:
        is_first = self._found is None
        self._found = self._found or (info for info in await self._store.list(self._folder) if info.key > self._after)
        if not (page := list(islice(self._found, PAGE_KEYS_MAX))):
            raise StopAsyncIteration
        if not is_first:
            await self._store._request("list", self._folder)
        return page


def _arrive(apply: Callable[[], None]) -> None:
    with suppress(ObjectExists):
        apply()
