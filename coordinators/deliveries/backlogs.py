"""Tracks long backlogs of single keys. Their records are not listed, but are searched in the log when the key is free."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from quorumlog.wire.ids import Offset

BACKLOGS_MAX = 1_000


@dataclass(slots=True)
class KeyBacklog:
    """The offset range in which all records of one key still wait for their first delivery.

    The key has no later record among those that were read.
    """

    first: Offset
    end: Offset
    count: int = 0  # the records of the key in the range
    is_cut: bool = False  # retention has deleted a part of the range, so records that are not found count as deleted


class Backlogs:
    """The backlogs of all keys in one share partition. Owned by `DeliveryState`."""

    def __init__(self) -> None:
        self.by_key: dict[bytes, KeyBacklog] = {}
        self.due: dict[bytes, KeyBacklog] = {}  # those whose key has no head, so that their next records can be delivered
        self.changed: dict[bytes, KeyBacklog] = {}  # since the last write to the coordinator

    @property
    def size(self) -> int:
        """The number of records in all backlogs."""
        return sum([backlog.count for backlog in self.by_key.values()])

    def add(self, key: bytes, offset: Offset) -> None:
        """Append a newly read record to the backlog of its key, creating the backlog if necessary."""
        backlog = self.by_key.get(key)
        if backlog is None:
            backlog = self.by_key[key] = KeyBacklog(offset, offset)
        backlog.end = offset + 1
        backlog.count = backlog.count + 1
        self.changed[key] = backlog

    def has(self, key: bytes, offset: Offset) -> bool:
        """Return whether an offset is within the range of a key's backlog."""
        return (backlog := self.by_key.get(key)) is not None and backlog.first <= offset < backlog.end

    def due_in(self, first: Offset, end: Offset) -> list[bytes]:
        """Return the keys whose backlogs are ready for delivery and begin between `first` and `end`."""
        return [key for key, backlog in self.due.items() if first <= backlog.first < end]

    def search(self, key: bytes, base: Offset, keys: Sequence[bytes | None], count: int) -> list[Offset]:
        """Return the offsets of the first `count` records of a key's backlog, within the batch in which the backlog begins.

        `keys` has the keys of that batch, whose first offset is `base`.
        """
        backlog = self.by_key[key]
        offsets = list[Offset]()
        with suppress(ValueError):
            while len(offsets) < count:
                start = offsets[-1] + 1 if offsets else backlog.first
                offsets.append(base + keys.index(key, start - base, backlog.end - base))
        return offsets

    def advance(self, key: bytes, first: Offset, *, taken_count: int) -> int:
        """Move the start of a key's backlog to `first`, after `taken_count` records were taken out, and remove it if it is empty.

        Return the number of its records that retention has deleted. That is known only when the backlog ends, and is 0 until
        then.
        """
        backlog = self.changed[key] = self.by_key[key]
        backlog.first = first
        backlog.count = backlog.count - taken_count
        if first < backlog.end:
            return 0
        del self.by_key[key], self.due[key]
        return backlog.count if backlog.is_cut else 0

    def drop_below(self, end: Offset) -> None:
        """Remove the offsets below `end` from all backlogs. The count of one that reaches further becomes an upper bound."""
        for key, backlog in list(self.by_key.items()):
            if backlog.end <= end:
                del self.by_key[key]
                self.due.pop(key, None)
            elif backlog.first < end:
                backlog.first = end
                backlog.count = min(backlog.count, backlog.end - end)
