"""The limits on the memory and the open files that all partitions of a node use together.

They apply only to what is cached. A file beyond its limit is opened again, and an event id or a producer is read from the store.
No limit therefore changes what a client sees, and replicas with different limits stay consistent.
"""

from collections import OrderedDict
from collections.abc import Callable
from typing import Protocol

from .settings import PartitionSettings

MINUTE_S = 60.0
EXHAUSTED_MISSES = 1_000  # in a minute


class StorageLimit:
    """A limit on one resource of all logs, with its use and its *misses*: the accesses to something that it has displaced."""

    def __init__(self, maximum: int, now: Callable[[], float]) -> None:
        self.maximum = maximum
        self.used = 0
        self.misses = 0
        self._now = now
        self._minute_began = now()
        self._misses_before_minute = 0
        self._exhausted_until = float("-inf")

    @property
    def is_exhausted(self) -> bool:
        """Whether the limit slows the node down: the use exceeds it, or there have lately been many misses."""
        return self.used > self.maximum or self._now() < self._exhausted_until

    def note_misses(self, count: int) -> None:
        now = self._now()
        if now - self._minute_began >= MINUTE_S:
            self._minute_began = now
            self._misses_before_minute = self.misses
        self.misses += count
        if self.misses - self._misses_before_minute >= EXHAUSTED_MISSES:
            self._exhausted_until = now + 2 * MINUTE_S  # the next minute may need its whole time to reach the number


class FileHolder(Protocol):
    def suspend(self) -> bool:
        """Give up the file's descriptor until its next use. Return False if that is not possible now."""


class OpenFileLimit(StorageLimit):
    """Limits the descriptors of the segment files of all logs, by closing the least recently used ones. Not thread-safe."""

    def __init__(self, maximum: int, now: Callable[[], float]) -> None:
        super().__init__(maximum, now)
        self._holders: OrderedDict[FileHolder, None] = OrderedDict()  # the least recently used first
        self.on_used = self._holders.move_to_end

    def make_room(self) -> None:
        """Free one descriptor, if the limit is reached. The file that was used last keeps its own, because it may be in use."""
        for _ in range(self.used - 1):
            if self.used < self.maximum:
                return
            oldest = next(iter(self._holders))
            if oldest.suspend():
                self.remove(oldest)
            else:
                self._holders.move_to_end(oldest)

    def add(self, holder: FileHolder) -> None:
        self._holders[holder] = None
        self.used = len(self._holders)

    def remove(self, holder: FileHolder) -> None:
        self._holders.pop(holder, None)
        self.used = len(self._holders)


class MemoryHolder(Protocol):
    def shrink(self) -> bool:
        """Move a small part of the oldest entries to the store, and report the new size. Return False if none can be moved."""


class CacheLimit(StorageLimit):
    """Limits the memory that one kind of state uses in all partitions, by moving the oldest entries to the store.

    A partition may use whatever is free. When the limit is reached, only those with more than an equal part give anything up, so
    a busy partition cannot displace a modest one.
    """

    def __init__(self, maximum: int, now: Callable[[], float]) -> None:
        super().__init__(maximum, now)
        self._sizes: OrderedDict[MemoryHolder, int] = OrderedDict()  # the next one to be asked first

    def report(self, holder: MemoryHolder, size: int) -> None:
        """Record how many bytes a holder has now. It must report 0 when it is closed."""
        self.used += size - self._sizes.get(holder, 0)
        if size:
            self._sizes[holder] = size
        else:
            self._sizes.pop(holder, None)

    @property
    def available(self) -> int:
        """The bytes that a new holder can keep: what is free, or an equal part if that is more."""
        return max(self.maximum - self.used, self.maximum // (len(self._sizes) + 1))

    def make_room(self, grown: MemoryHolder) -> None:
        """Shrink holders until the limit is kept, first the one that has just grown. Raises StorageError."""
        while self.used > self.maximum and self._shrink(grown):
            pass
        unable_count = 0
        while self.used > self.maximum and unable_count < len(self._sizes):
            holder = next(iter(self._sizes))
            if self._shrink(holder):  # it stays first, so that no search passes all the small holders again
                unable_count = 0
            else:
                self._sizes.move_to_end(holder)
                unable_count += 1

    def _shrink(self, holder: MemoryHolder) -> bool:
        return self._sizes.get(holder, 0) * len(self._sizes) > self.maximum and holder.shrink()


class StorageBudgets:
    """A node's limits on segment files, event ids and producers. `Replicas` owns them; a log that is opened alone has its own."""

    def __init__(self, settings: PartitionSettings, now: Callable[[], float] = lambda: 0.0) -> None:
        self.files = OpenFileLimit(settings.segment_files_open_max, now)
        self.event_ids = CacheLimit(settings.event_id_bytes_total_max, now)
        self.producers = CacheLimit(settings.producer_bytes_total_max, now)
