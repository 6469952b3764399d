"""Keeps the records of a key in order during retries, by deciding which one may be handled. It uses no I/O and no time.

A retry chain is a partition of a source topic with the partitions of the retry topics that belong to it. One member of the group
reads all of them. The offset in the source topic says which of two records is older, wherever they wait. A record may be
handled if no older record of its key waits. Otherwise it moves to the end of the partition in which the youngest of these
waits, and is read again after that one.

Example: offset 5 of key A has failed twice, and waits at level 2. When offset 8 of A arrives, `level_ahead` returns 2, so it
moves to level 2 without being handled. Offset 9 of key B is handled at once.
"""

from collections.abc import Iterable


class RetryChain:
    """An index of one source partition's records that wait in retry topics, by key.

    Records without a key never wait for another record.
    """

    def __init__(self, waiting: Iterable[tuple[bytes | None, int, int]] = ()) -> None:
        """Build the index from the key, source offset and retry level of each waiting record."""
        self._levels: dict[bytes | None, dict[int, int]] = {}
        self.count = 0
        for key, offset, level in waiting:
            self.put(key, offset, level)

    def level_ahead(self, key: bytes | None, offset: int) -> int | None:
        """Return the retry level of the newest waiting record of this key that is older than `offset`, or None."""
        if key is None or key not in self._levels:
            return None
        levels = self._levels[key]
        older = max((waiting_offset for waiting_offset in levels if waiting_offset < offset), default=None)
        return None if older is None else levels[older]

    def put(self, key: bytes | None, offset: int, level: int) -> None:
        """Register that a record now waits at this retry level, replacing any earlier level."""
        levels = self._levels.setdefault(key, {})
        self.count += offset not in levels
        levels[offset] = level

    def remove(self, key: bytes | None, offset: int) -> None:
        """Forget a finished record, so that it no longer blocks its key.

        An unknown record (replayed, or never waiting) is ignored.
        """
        levels = self._levels.get(key, {})
        if levels.pop(offset, None) is not None:
            self.count -= 1
            if not levels:
                del self._levels[key]
