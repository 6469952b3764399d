"""Brings the manifest, its pages and the objects of a led partition to its readers."""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Iterable, Sequence
from functools import partial
from itertools import islice
from sys import maxsize

from quorumlog.host.objects import ObjectStoreError
from quorumlog.host.sleep import sleep
from quorumlog.partitions.remote.manifest import ManifestPage, RemoteSegment
from quorumlog.partitions.remote.tier import CachedSegment
from quorumlog.partitions.results import CacheMiss
from quorumlog.wire.ids import Offset

from .bucket import map_concurrently
from .cache import PAUSE_S
from .context import TieringContext
from .manifest_store import ManifestChanged, ManifestStore, ManifestUnreadable
from .scrub import ObjectScrub

PREFETCH_BYTES = 32 << 20
PREFETCH_OBJECTS = 16


class RemoteSource:
    """The loader of one led partition's manifest, pages and objects for its readers.

    It implements the `TierSource` of a tier, which describes the methods. The `LedLog` owns it.
    """

    def __init__(self, manifest_store: ManifestStore, scrub: ObjectScrub, shared: TieringContext) -> None:
        self._manifest_store = manifest_store
        self._scrub = scrub
        self._shared = shared
        self._tier = manifest_store.partition.tier
        self._loads: dict[Hashable, tuple[asyncio.Task[None], asyncio.Event]] = {}

    def close(self) -> None:
        self._shared.health.on_end(self)
        for task, ended in self._loads.values():
            task.cancel()
            ended.set()

    def manifest(self) -> CacheMiss:
        return self._load(self._manifest_store.directory, self._manifest_store.load)

    def pages(self, pages: Sequence[ManifestPage]) -> CacheMiss:
        return self._load(self._manifest_store.directory + pages[0].name, partial(self._read_pages, pages))

    def find(self, segment: RemoteSegment, following: Iterable[RemoteSegment] = ()) -> CachedSegment | CacheMiss:
        cache = self._shared.cache
        directory = self._manifest_store.directory
        cached = cache.find(directory + segment.name, segment, self._wake_readers)
        room = min(PREFETCH_BYTES, cache.bytes_max // 4)
        for later in islice(following, PREFETCH_OBJECTS):
            if room <= 0 or later.base_offset >= self._tier.local_from or not cache.prefetch(directory + later.name, later):
                break
            room -= later.size
        return cached

    def suspect_from(self) -> Offset:
        suspected = self._scrub.suspected.minus(0, self._tier.local_from)
        return 0 if self._manifest_store.is_unreadable else next((start for start, _ in suspected), maxsize)

    def release(self, segment: RemoteSegment, *, is_damaged: bool = False) -> None:
        self._shared.cache.release(self._manifest_store.directory + segment.name, is_damaged=is_damaged)

    def _wake_readers(self) -> None:
        self._shared.leading.replicas.reads.wake(self._manifest_store.partition.tp)

    def _load(self, key: str, load: Callable[[], Awaitable[None]]) -> CacheMiss:
        """Begin `load` in a task, unless one with this key is running, and return the `CacheMiss` to wait for."""
        if key not in self._loads:
            self._loads[key] = self._shared.tasks.spawn(self._run(key, load), f"load of {key}"), asyncio.Event()
        return CacheMiss.arriving(key, self._loads[key][1].wait)

    async def _run(self, key: str, load: Callable[[], Awaitable[None]]) -> None:
        """Perform a load and then wake the readers. After a failure, pause first, so that they do not retry at once."""
        health = self._shared.health
        try:
            async with self._shared.loads:
                await load()
            health.on_end(self)
        except ManifestChanged, ManifestUnreadable:  # the rebuild reports that
            await sleep(PAUSE_S)
        except ObjectStoreError as error:
            health.on_transient_failure(self, error)
            await sleep(PAUSE_S)
        self._loads.pop(key)[1].set()
        self._wake_readers()

    async def _read_pages(self, pages: Sequence[ManifestPage]) -> None:
        """Download and cache the first page, and learn the greatest timestamps of the others."""
        page_cache = self._tier.pages
        needed = [pages[0], *(page for page in pages[1:] if page_cache.max_timestamp(page) is None)]
        loaded = await map_concurrently(self._manifest_store.read_page, needed, len(needed))
        for page, entries in zip(needed, loaded, strict=True):
            await self._shared.bucket.yield_to_loop()
            page_cache.record_max_timestamp(page, entries)
        page_cache.cache(pages[0], loaded[0])
