"""Retries with backoff for commands, which must survive minutes without their object store. Nodes have their own retries."""

import random
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from time import monotonic

from quorumlog.host.objects import NoSuchObject, ObjectInfo, ObjectStore, ObjectStoreError, StoreUnavailable, StoreUnreachable
from quorumlog.host.ports import Buffer
from quorumlog.host.sleep import sleep
from quorumlog.host.waiting import pause_after

RETRY_S = 900.0  # for each call
BACKOFF_MIN_S = 0.5
BACKOFF_MAX_S = 15.0
NOTICE_INTERVAL_S = 10.0


class ObjectStoreRetries:
    """Retries the calls to one object store with exponential backoff, while the store is unavailable.

    If its server has never responded, the address is probably wrong, and the call fails at once.
    """

    def __init__(self, notify: Callable[[str], None]) -> None:
        self._notify = notify
        self._has_responded = False
        self._quiet_until = monotonic()

    async def run[T](self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Return the result of `attempt`, repeating it after StoreUnavailable for up to RETRY_S."""
        deadline = monotonic() + RETRY_S
        failures = 0
        while True:
            try:
                result = await attempt()
            except NoSuchObject:
                self._has_responded = True
                raise
            except StoreUnavailable as error:
                self._has_responded |= not isinstance(error, StoreUnreachable)
                if not self._has_responded:
                    raise
                if monotonic() >= deadline:
                    raise ObjectStoreError(f"{error}; retried for {RETRY_S:g} s") from None
                if monotonic() >= self._quiet_until:
                    self._quiet_until = monotonic() + NOTICE_INTERVAL_S
                    self._notify(f"waiting for the object store, for up to {deadline - monotonic():.0f} s: {error}")
            else:
                self._has_responded = True
                return result
            failures += 1
            backoff_s = pause_after(failures, first_s=BACKOFF_MIN_S, max_s=BACKOFF_MAX_S)
            await sleep(random.uniform(backoff_s / 2, backoff_s))


class RetryingObjects:
    """An `ObjectStore` that wraps and owns another one, and retries its calls while it is unavailable.

    `notify` gets a line for the user while calls wait.
    """

    def __init__(self, store: ObjectStore, notify: Callable[[str], None]) -> None:
        self.url = store.url
        self._store = store
        self._retries = ObjectStoreRetries(notify)

    async def put(self, key: str, data: Buffer, *, create_only: bool = False) -> None:
        await self._retries.run(lambda: self._store.put(key, data, create_only=create_only))

    async def put_verified(self, key: str, data: Buffer) -> None:
        await self._retries.run(lambda: self._store.put_verified(key, data))

    async def copy_from(self, other: ObjectStore, key: str, new_key: str) -> bool:
        source = other._store if isinstance(other, RetryingObjects) else other
        return await self._retries.run(lambda: self._store.copy_from(source, key, new_key))

    async def get(self, key: str) -> bytes:
        return await self._retries.run(lambda: self._store.get(key))

    async def get_range(self, key: str, offset: int, size: int) -> bytes:
        return await self._retries.run(lambda: self._store.get_range(key, offset, size))

    async def size(self, key: str) -> int:
        return await self._retries.run(lambda: self._store.size(key))

    async def delete(self, key: str) -> None:
        await self._retries.run(lambda: self._store.delete(key))

    async def delete_many(self, keys: Sequence[str]) -> None:
        await self._retries.run(lambda: self._store.delete_many(keys))

    async def list(self, folder: str = "") -> Sequence[ObjectInfo]:
        return sorted([info async for page in self.list_pages(folder) for info in page])

    async def list_pages(self, folder: str = "", *, after: str = "") -> AsyncIterator[Sequence[ObjectInfo]]:
        pages = self._store.list_pages(folder, after=after)

        async def next_page() -> Sequence[ObjectInfo]:
            nonlocal pages
            try:
                return await anext(pages, ())
            except StoreUnavailable:
                pages = self._store.list_pages(folder, after=after)
                raise

        while page := await self._retries.run(next_page):
            after = page[-1].key
            yield page

    async def folders(self, folder: str = "") -> Sequence[str]:
        return await self._retries.run(lambda: self._store.folders(folder))

    def close(self) -> None:
        self._store.close()
