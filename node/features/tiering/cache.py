"""The objects that readers need, as files on this node's disk. It is bounded, and emptied when the node starts.

An object is downloaded whole, and a thread checks its CRC and writes it. Readers then check each batch, as in a local segment.
An object that a reader has just used, or has not had the time to use, is not evicted: other readers wait instead. Otherwise
many readers would evict each other's objects before any was read.

The cache takes at most half of the disk space that records could still use, and shrinks as they use it. Its bytes count as free,
so it is never the reason that a producer is refused. On a full disk it keeps one object in the reserve, so that reads continue.
"""

import asyncio
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from sys import maxsize
from typing import NamedTuple

from quorumlog.host.objects import NoSuchObject, ObjectStore, ObjectStoreError
from quorumlog.host.ports import Disk, StorageError
from quorumlog.host.sleep import sleep
from quorumlog.host.waiting import pause_after
from quorumlog.partitions.log.segment import Segment
from quorumlog.partitions.remote.manifest import RemoteSegment
from quorumlog.partitions.remote.sealed import CorruptObject
from quorumlog.partitions.remote.segment_object import PackedSegment, SegmentTables, pack, unpack
from quorumlog.partitions.remote.tier import CachedSegment
from quorumlog.partitions.results import CacheMiss
from quorumlog.wire.batches import BatchError

from ...leading.spare_space import SpareSpace
from ...replication.cold_reads import ColdReads
from ...tasks import Tasks
from .health import TieringHealth

DIRECTORY = "remote-cache"
OBJECTS_MAX = 256  # each keeps a file open
DOWNLOAD_BYTES_MAX = 96 << 20  # in memory at once
IN_USE_S = 1.0  # after its last use, an object is not evicted for so long
KEPT_FROM_PREFETCH_S = 10.0  # the same, if the room is only for a prefetch
UNREAD_S = 10.0  # the same, until the reader that wanted it has returned. Also the longest wait for room of `_first_in_line`
PAUSE_S = 0.25  # after a failure, or if there is no room
PAUSE_MAX_S, DAMAGE_PAUSE_MAX_S = 2.0, 60.0  # after requests that failed; after downloads that were in vain
FAILURE_KEPT_S = 60.0  # after its pause


@dataclass(slots=True, eq=False)
class _Entry:
    """An object in the cache, or one that is being downloaded."""

    segment: RemoteSegment
    path: str
    used_at: float
    cached: CachedSegment | None = None  # None during the download
    is_written: bool = False  # or about to be
    ended: asyncio.Event = field(default_factory=asyncio.Event)  # set when the download has succeeded or failed
    on_end: Callable[[], None] | None = None  # wakes the reader that waits for the download; None for a prefetch


class _Wanted(NamedTuple):
    """A reader's request for an object that waits for room in the cache."""

    key: str
    segment: RemoteSegment
    since: float
    on_change: Callable[[], None]


class SegmentCache:
    """The bounded cache of downloaded segment objects on this node's disk. The node's tiering owns it."""

    def __init__(
        self,
        store: ObjectStore,
        disk: Disk,
        thread: ColdReads,
        tasks: Tasks,
        health: TieringHealth,
        space: SpareSpace,
        *,
        bytes_max: int,
    ) -> None:
        self._store = store
        self._disk = disk
        self._thread = thread
        self._tasks = tasks
        self._health = health
        self._space = space
        self._configured_max = bytes_max
        self.bytes_max = bytes_max  # also limited by the disk
        self._single_object_max = maxsize  # the greatest size of an object that is alone in the cache
        self.on_checked: Callable[[str, RemoteSegment, bool], None] = lambda _key, _segment, _is_sound: None
        self._now = asyncio.get_running_loop().time
        self._entries: dict[str, _Entry] = {}  # by key
        self._numbers = count()
        self._waiting_readers: dict[Callable[[], None], None] = {}  # callbacks of the readers that must try again; an ordered set
        self._waker: asyncio.TimerHandle | None = None
        self._first_in_line: _Wanted | None = None  # gets the next room; otherwise small objects and prefetches would take it all
        self._failed: dict[str, tuple[int, float]] = {}  # by key: failures in a row, and the end of the pause
        self._downloading_bytes = 0
        self.size = self.downloaded_bytes = 0

    def start(self) -> None:
        """Empty the cache's directory, and begin to follow the free disk space."""
        self._disk.delete(DIRECTORY)
        self._disk.make_directory(DIRECTORY)
        self._space.register_cache(self._fit_to_disk)

    def find(self, key: str, segment: RemoteSegment, on_change: Callable[[], None]) -> CachedSegment | CacheMiss:
        """Return the cached copy of an object, or a `CacheMiss` after beginning its download if there is room.

        After a miss, `on_change` is called when it is worth trying again.
        """
        if key in self._failed and self._now() < self._failed[key][1]:
            self._wake_later(on_change)
            return CacheMiss.arriving(key, partial(sleep, PAUSE_S))
        if segment.size > self._single_object_max and key not in self._entries:
            self._health.on_transient_failure(self, "the disk has no room for an object that a consumer needs")
            self._wake_later(on_change)
            return CacheMiss.arriving(key, partial(sleep, PAUSE_S))
        entry = self._entries.get(key) or (self._begin(key, segment, IN_USE_S) if self._first_in_line is None else None)
        if entry is None:
            if self._first_in_line is None:  # this reader gets the next room
                self._first_in_line = _Wanted(key, segment, self._now(), on_change)
            self._wake_later(on_change)
            return CacheMiss.arriving(key, partial(sleep, PAUSE_S))
        entry.used_at = self._now()
        entry.on_end = on_change
        return entry.cached or CacheMiss.arriving(key, entry.ended.wait)

    def prefetch(self, key: str, segment: RemoteSegment) -> bool:
        """Begin to download an object that a reader will probably need.

        Return False if there is no room for it now. Prefetches leave half of the capacity for downloads to readers that are
        waiting.
        """
        if key in self._entries:
            return True
        may_begin = self._first_in_line is None and 2 * self._downloading_bytes < DOWNLOAD_BYTES_MAX and key not in self._failed
        return may_begin and self._begin(key, segment, KEPT_FROM_PREFETCH_S) is not None

    async def copy_of(self, key: str) -> PackedSegment | None:
        """Rebuild an object from its cached copy, for a repair. Return None if it is not cached, or its CRC differs."""
        entry = self._entries.get(key)
        if entry is None or entry.cached is None:
            return None
        segment = entry.segment
        aborted = entry.cached.contents.aborted
        with suppress(StorageError, BatchError), closing(self._disk.open(entry.path)) as file:  # it may be evicted meanwhile
            packed = await self._thread.run(
                lambda: pack(
                    segment.base_offset, [file.read(0, segment.size)], aborted, stamp=segment.stamp, wall_ms=segment.uploaded_ms
                )
            )
            if packed.segment.crc == segment.crc:
                return packed
        return None

    def release(self, key: str, *, is_damaged: bool) -> None:
        """Make an object the first choice for eviction because its reader is done, or remove it now if it `is_damaged`."""
        entry = self._entries.get(key)
        if entry is not None and entry.cached is not None:
            entry.used_at = min(entry.used_at, self._now() - KEPT_FROM_PREFETCH_S)
            if is_damaged:
                self._remove(key)
            self._wake_in(0.0)

    def forget_old_failure(self) -> None:
        """Forget the failed downloads that no reader has retried for a while, because their readers may be gone."""
        for key in [key for key, (_, until) in self._failed.items() if self._now() - until > FAILURE_KEPT_S]:
            del self._failed[key]

    def close(self) -> None:
        self._first_in_line = None
        self._space.unregister_cache()
        if self._waker is not None:
            self._waker.cancel()
        for entry in self._entries.values():
            if entry.cached is not None:
                entry.cached.file.close()

    # --- inside

    def _fit_to_disk(self, free: int, least_free: int) -> int:
        """Adapt the cache's limit to the free disk space, and evict what exceeds it. Return the bytes on the disk before that."""
        on_disk = {key: entry for key, entry in self._entries.items() if entry.is_written}
        disk_bytes = sum(entry.segment.size for entry in on_disk.values())
        self.bytes_max = min(self._configured_max, max(0, free + disk_bytes - least_free) // 2)
        self._single_object_max = free + disk_bytes - least_free // 2
        if self._first_in_line is not None and self._first_in_line.segment.size > self._single_object_max:
            self._first_in_line = None
        if self.size > self.bytes_max:
            for key in sorted((key for key in on_disk if on_disk[key].cached), key=lambda key: on_disk[key].used_at):
                if self.size > (self.bytes_max if len(self._entries) > 1 else self._single_object_max):
                    self._remove(key)
        return disk_bytes

    def _wake_later(self, on_change: Callable[[], None]) -> None:
        """Call `on_change` after a pause, so that its reader tries again."""
        self._waiting_readers[on_change] = None
        if self._waker is None:
            self._wake_in(PAUSE_S)

    def _wake_in(self, delay_s: float) -> None:
        """Set the timer for `_wake`, if any reader waits."""
        if self._waiting_readers or self._first_in_line is not None:
            if self._waker is not None:
                self._waker.cancel()
            self._waker = asyncio.get_running_loop().call_later(delay_s, self._wake)

    def _wake(self) -> None:
        """Try to begin the download that is first in line, and notify all waiting readers.

        The download begins even if its reader has no fetch pending: a client may send one fetch after another on a connection.
        """
        waiting = self._waiting_readers
        self._waiting_readers = {}
        self._waker = None
        if (first := self._first_in_line) is not None:
            idle_s = IN_USE_S if self._now() - first.since < UNREAD_S else -UNREAD_S
            if (entry := self._begin(first.key, first.segment, idle_s)) is not None:
                self._first_in_line = None
                entry.on_end = first.on_change
        self._wake_in(PAUSE_S)
        for on_change in waiting:
            on_change()

    def _begin(self, key: str, segment: RemoteSegment, idle_s: float) -> _Entry | None:
        """Begin a download, evicting objects that were unused for `idle_s`. Return its entry, or None if there is no room."""
        is_busy = self._downloading_bytes and self._downloading_bytes + segment.object_size > DOWNLOAD_BYTES_MAX
        if is_busy or not self._make_room(segment.size, idle_s):
            return None
        entry = self._entries[key] = _Entry(segment, f"{DIRECTORY}/{next(self._numbers)}", self._now())
        self.size += segment.size
        self._downloading_bytes += segment.object_size
        self._tasks.spawn(self._download(key, entry), "download")
        return entry

    def _make_room(self, size: int, idle_s: float) -> bool:
        """Evict the least recently used objects that were unused for `idle_s`, until `size` bytes fit.

        Return whether they do. An object that is larger than the cache is accepted if it is the only one.
        """
        if size > self._single_object_max:
            return False
        while self._entries and (self.size + size > self.bytes_max or len(self._entries) >= OBJECTS_MAX):
            evictable = [(entry.used_at, key) for key, entry in self._entries.items() if entry.cached is not None]
            if not evictable or min(evictable)[0] > self._now() - idle_s:
                return False
            self._remove(min(evictable)[1])
        return True

    def _remove(self, key: str) -> None:
        entry = self._entries.pop(key)
        self.size -= entry.segment.size
        if entry.cached is not None:
            entry.cached.file.close()
        self._disk.delete(entry.path)

    async def _download(self, key: str, entry: _Entry) -> None:
        """Download, verify and store an object, and wake its reader. After a failure, further attempts pause for a while."""
        try:
            data = await self._store.get(key)
            self.downloaded_bytes += len(data)
            contents = await self._thread.run(partial(self._write, entry, data))
            entry.cached = CachedSegment(self._opened(entry, contents), contents)
            entry.used_at = self._now() + (0 if entry.on_end is None else UNREAD_S - IN_USE_S)
            self._failed.pop(key, None)
            self._health.on_end(key)
            self.on_checked(key, entry.segment, True)
        except (ObjectStoreError, CorruptObject, StorageError) as error:
            failures = self._failed.get(key, (0, 0.0))[0] + 1
            longest_s = PAUSE_MAX_S if isinstance(error, ObjectStoreError) else DAMAGE_PAUSE_MAX_S
            self._failed[key] = failures, self._now() + pause_after(failures, first_s=PAUSE_S, max_s=longest_s)
            if isinstance(error, NoSuchObject | CorruptObject):  # it may have been merged: the scrubber finds out
                self.on_checked(key, entry.segment, False)
            else:
                self._health.on_transient_failure(key, error)
            self._remove(key)
        self._downloading_bytes -= entry.segment.object_size
        self._space.on_used()
        entry.ended.set()
        self._wake_in(0.0)
        if entry.on_end is not None:
            entry.on_end()

    def _write(self, entry: _Entry, data: bytes) -> SegmentTables:
        """Verify a downloaded object, write its batches to the entry's file, and return its tables.

        Runs in the worker thread. The file is not synced.
        """
        contents = unpack(data, entry.segment)
        entry.is_written = True
        file = self._disk.open(entry.path)
        try:
            file.append([memoryview(data)[: entry.segment.size]])
        finally:
            file.close()
        return contents

    def _opened(self, entry: _Entry, contents: SegmentTables) -> Segment:
        """Open the file of a cached object as a log segment."""
        remote = entry.segment
        file = Segment(self._disk, DIRECTORY, remote.base_offset, created_ms=remote.uploaded_ms, has_gaps=contents.has_gaps)
        file.path = entry.path
        file.size = remote.size
        file.next_offset = remote.end_offset
        file.open()
        return file
