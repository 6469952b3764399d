"""Owns the free space of the node's disk: decides who may still write, and keeps the ballast.

The *reserve* is `disk_free_min_bytes`. As the free space falls, the writers stop in this order. The sizes are the defaults for a
disk of 20 GiB or more, which also has a ballast of 64 MiB:

    free space                        stops
    below the reserve     1 GiB       records of users. A leader refuses them, and a follower asks its leaders to pause
    below the floor       64 MiB      commits of offsets, and new transactions
    below half of it      32 MiB      all other records of coordinators, also on followers, and copies, as of a compaction.
                                      The ballast is released, which halves the floor

The rest is for the store, the metadata quorum and transaction markers, so that topics and records can always be deleted. Records
are accepted again when the free space is a quarter above the reserve, and the ballast is back.
"""

import logging
import sys
from collections.abc import Callable, Iterator

from quorumlog.host.ballast import Ballast
from quorumlog.host.ports import Volume
from quorumlog.metadata.requests import DiskShortage
from quorumlog.wire.findings import THIS_NODE, Check, NodeFinding

logger = logging.getLogger(__name__)

MIB = 1 << 20
AUTOMATIC = -1
BYTES_MAX = 1 << 30  # of the default reserve
FLOOR_MAX = 64 * MIB  # enough for the store to flush its tables and to merge some
SEGMENTS_OF_FULL_DISK_MIN = 100
REFUSED = {
    DiskShortage.BELOW_RESERVE: "records are refused",
    DiskShortage.BELOW_FLOOR: "records, new topics, offsets and new transactions are refused",
    DiskShortage.BELOW_LAST_FLOOR: "records, new topics, offsets and new transactions are refused, and groups have stopped",
}


def default_reserve(total: int) -> int:
    """Return the reserve for a disk: a twentieth of it, from 128 MiB to 1 GiB, and at most a fifth."""
    return min(max(total // 20, 2 * FLOOR_MAX), BYTES_MAX, total // 5)


class DiskSpace:
    """The free space of the node's disk, and who may use it.

    The space is measured at intervals, and when writes may have used it up. The node owns this object.
    """

    def __init__(
        self, volume: Callable[[], Volume] = Volume, *, least_free: int = AUTOMATIC, ballast: Ballast | None = None
    ) -> None:
        """Measure the disk for the first time. If the size of the volume is unknown, there is always room."""
        self._volume = volume
        self._configured = least_free
        self._ballast = ballast
        self._has_ballast_failed = False
        self._room = 0  # bytes that may be written before the free space is read again
        self.total, self.free = -1, -1
        self.is_low = False  # records of users are refused
        self.on_low: Callable[[], None] = lambda: None
        self.shrink_cache: Callable[[], int] = lambda: 0  # shrinks a cache to fit `free`, and returns its size before that
        self.check()

    @property
    def least_free(self) -> int:
        """The reserve: the bytes that records of users leave free."""
        return default_reserve(self.total) if self._configured == AUTOMATIC else self._configured

    @property
    def floor(self) -> int:
        """The bytes that commits of offsets and new transactions leave free."""
        return self._full_floor - self._missing_ballast // 2

    @property
    def last_floor(self) -> int:
        """The bytes that copies and coordinators leave free. It is lower, because the way out of a full disk can need them."""
        return self.floor // 2

    @property
    def usable(self) -> int:
        """The number of bytes that records may still use; -1 if it is unknown."""
        if self.total < 0:
            return -1
        return 0 if self.is_low else max(0, self.free - self.least_free)

    @property
    def segment_bytes_max(self) -> int:
        """The largest segment that suits the disk. Only whole segments are deleted, and a compaction needs room to copy one."""
        return sys.maxsize if self.total < 0 else max(MIB, self.total // SEGMENTS_OF_FULL_DISK_MIN)

    def try_reserve(self, size: int) -> bool:
        """Count `size` bytes against the free space, and return whether records of users may be written."""
        self._room -= size
        if self._room < 0:
            self.check()
        return not self.is_low

    def is_above_floor(self) -> bool:
        """Return whether offsets and new transactions may be written. Their bytes must be counted with `try_reserve`."""
        return not self.is_low or self.free >= self.floor

    def has_last_room(self) -> bool:
        """Return whether internal topics may take records, so that groups keep their members and transactions can end."""
        return not self.is_low or self.free >= self.last_floor

    def shortage(self) -> DiskShortage:
        if not self.is_low:
            return DiskShortage.NONE
        if self.is_above_floor():
            return DiskShortage.BELOW_RESERVE
        return DiskShortage.BELOW_FLOOR if self.has_last_room() else DiskShortage.BELOW_LAST_FLOOR

    def can_rewrite(self, size: int) -> bool:
        """Return whether the disk has room for a copy of `size` bytes, such as a repair writes."""
        return self.free < 0 or size <= self.free - self.last_floor

    def check(self) -> None:
        """Measure the free space, adjust the ballast, and update `is_low`. Call `on_low` if the space has just become low."""
        self.total, self.free = self._volume()
        if self.total < 0:
            self._room = BYTES_MAX
            return
        if self._ballast is not None:
            self._adjust(self._ballast)
        least_free = self.least_free
        free = self.free - self._missing_ballast
        cached_bytes = self.shrink_cache()
        was_low = self.is_low
        self.is_low = free + cached_bytes < (self._resumes_at if self.is_low else least_free)
        self._room = max(0, free - least_free)
        if self.is_low and not was_low:
            logger.error("%s", self.warning())
            self.on_low()
        elif was_low and not self.is_low:
            logger.warning("the disk has %d MiB free: records are taken again", self.free // MIB)

    def findings(self) -> Iterator[NodeFinding]:
        self.check()
        if warning := self.warning():
            yield Check.FULL_DISK.finding(
                f"{THIS_NODE} refuses records, because its disk is almost full ({warning}); see `quorumlog disk usage`"
            )

    def warning(self) -> str | None:
        """Return a message that describes the lack of disk space, or None if there is enough."""
        if not self.is_low:
            return None
        return (
            f"the disk has {self.free // MIB} MiB free of {self.total // MIB}, so {REFUSED[self.shortage()]}. "
            f"Records need {(self._resumes_at + self._missing_ballast) // MIB} MiB free, by disk_free_min_bytes"
        )

    @property
    def _resumes_at(self) -> int:
        return self.least_free + self.least_free // 4

    @property
    def _full_floor(self) -> int:
        """The floor while the ballast is in place, which is also the size of the ballast."""
        return min(FLOOR_MAX, self.least_free // 2)

    @property
    def _missing_ballast(self) -> int:
        return 0 if self._ballast is None else max(0, self._full_floor - self._ballast.size)

    def _adjust(self, ballast: Ballast) -> None:
        """Release the ballast if the disk is full, and restore it if the reserve stays free."""
        size_before = ballast.size
        wanted = self._full_floor
        try:
            if ballast.is_needed(self.free):
                ballast.release()
                logger.error("the disk is full: released the ballast of %d MiB", size_before // MIB)
            elif size_before and not wanted:
                ballast.release()
            elif size_before != wanted and self.free - self._missing_ballast >= self.least_free:
                ballast.resize(wanted)
        except OSError as error:
            if not self._has_ballast_failed:
                logger.warning("cannot keep a ballast, so this node may not start on a full disk: %s", error)
            self._has_ballast_failed = True
        if ballast.size != size_before:
            self.total, self.free = self._volume()
