"""Which record of a key may be handled. Plain functions over one state: no I/O, no time.

A retry chain is a partition of a source topic with the partitions of the retry topics that belong to it. One member of the group
reads all of them. The offset in the source topic says which of two records is older, wherever they wait. A record may be
handled if no older record of its key waits. Otherwise it moves to the end of the partition in which the youngest of these
waits, and is read again after that one.
"""

from collections.abc import Iterable


class RetryChain:
    """The records that wait in the retry topics. Records without a key wait for no other one."""

    def __init__(self, waiting: Iterable[tuple[bytes | None, int, int]] = ()) -> None:
        """`waiting` are the key, the offset in the source topic and the level of each record."""
        self._levels: dict[bytes | None, dict[int, int]] = {}
        self.count = 0
        for key, offset, level in waiting:
            self.put(key, offset, level)

    def level_ahead(self, key: bytes | None, offset: int) -> int | None:
        """Where the youngest of the older records waits; None if there is none."""
        if key is None or key not in self._levels:
            return None
        levels = self._levels[key]
        older = max((one for one in levels if one < offset), default=None)
        return None if older is None else levels[older]

    def put(self, key: bytes | None, offset: int, level: int) -> None:
        """The record now waits at this level, wherever it was before."""
        levels = self._levels.setdefault(key, {})
        self.count += offset not in levels
        levels[offset] = level

    def remove(self, key: bytes | None, offset: int) -> None:
        """Nothing waits for the record any more. It may be unknown: it was replayed, or never waited."""
        levels = self._levels.get(key, {})
        if levels.pop(offset, None) is not None:
            self.count -= 1
            if not levels:
                del self._levels[key]
