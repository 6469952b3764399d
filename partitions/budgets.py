"""The shares of a node's memory and open files that all its partitions use together.

A share limits only what is kept at hand. A file beyond it is opened again, and an event id or a producer beyond it is read from
the store. No share therefore changes what a client sees, and replicas with different shares stay consistent.
"""

from collections import OrderedDict
from collections.abc import Callable
from typing import Protocol

from .settings import PartitionSettings

MINUTE_S = 60.0
EXHAUSTED_MISSES = 1_000  # in a minute


class Share:
    """A limit, its present use, and the *misses*: the times that something was needed which the limit had displaced."""

    def __init__(self, limit: int, now: Callable[[], float]) -> None:
        self.limit = limit
        self.used = 0
        self.misses = 0
        self._now = now
        self._minute_began = now()
        self._misses_before_minute = 0
        self._exhausted_until = float("-inf")

    @property
    def is_exhausted(self) -> bool:
        """Whether the node is slower for lack of this share: it cannot keep the limit, or has lately had many misses."""
        return self.used > self.limit or self._now() < self._exhausted_until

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


class FileShare(Share):
    """The descriptors of the segment files of all logs. The least recently used ones are given up. Not thread-safe."""

    def __init__(self, limit: int, now: Callable[[], float]) -> None:
        super().__init__(limit, now)
        self._holders: OrderedDict[FileHolder, None] = OrderedDict()  # the least recently used first
        self.on_used = self._holders.move_to_end

    def make_room(self) -> None:
        """Free one descriptor, if the limit is reached. The file that was used last keeps its own, because it may be in use."""
        for _ in range(self.used - 1):
            if self.used < self.limit:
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


class MemoryShare(Share):
    """The bytes of one kind of state in all partitions.

    A partition may use whatever is free. When the share is full, only those with more than an equal part give anything up, so a
    busy partition cannot displace a modest one.
    """

    def __init__(self, limit: int, now: Callable[[], float]) -> None:
        super().__init__(limit, now)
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
        return max(self.limit - self.used, self.limit // (len(self._sizes) + 1))

    def make_room(self, grown: MemoryHolder) -> None:
        """Shrink holders until the limit is kept, first the one that has just grown. Raises StorageError."""
        while self.used > self.limit and self._shrink(grown):
            pass
        unable_count = 0
        while self.used > self.limit and unable_count < len(self._sizes):
            holder = next(iter(self._sizes))
            if self._shrink(holder):  # it stays first, so that no search passes all the small holders again
                unable_count = 0
            else:
                self._sizes.move_to_end(holder)
                unable_count += 1

    def _shrink(self, holder: MemoryHolder) -> bool:
        return self._sizes.get(holder, 0) * len(self._sizes) > self.limit and holder.shrink()


class StorageBudgets:
    """The three shares of one node. `Replicas` owns them; a log that is opened alone has its own."""

    def __init__(self, settings: PartitionSettings, now: Callable[[], float] = lambda: 0.0) -> None:
        self.files = FileShare(settings.segment_files_open_max, now)
        self.event_ids = MemoryShare(settings.event_id_bytes_total_max, now)
        self.producers = MemoryShare(settings.producer_bytes_total_max, now)
