"""The long backlogs of single keys. Their records are not listed, but searched in the log when their key is free again."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from quorumlog.wire.ids import Offset

BACKLOGS_MAX = 1_000


@dataclass(slots=True)
class Backlog:
    """No record of its key in this range has been delivered. The key has no later record among those that were read."""

    first: Offset
    end: Offset
    count: int = 0
    is_cut: bool = False  # by retention: the records that are not found count as deleted


class Backlogs:
    """Owned by `Deliveries`."""

    def __init__(self) -> None:
        self.by_key: dict[bytes, Backlog] = {}
        self.due: dict[bytes, Backlog] = {}  # their keys are free
        self.changed: dict[bytes, Backlog] = {}  # since they were stored
        self.room = BACKLOGS_MAX  # 0 at a level that cannot store them

    @property
    def size(self) -> int:
        return sum([one.count for one in self.by_key.values()])

    def add(self, key: bytes, offset: Offset) -> None:
        if (backlog := self.by_key.get(key)) is None:
            backlog = self.by_key[key] = Backlog(offset, offset)
        backlog.end, backlog.count = offset + 1, backlog.count + 1
        self.changed[key] = backlog

    def has(self, key: bytes, offset: Offset) -> bool:
        return (backlog := self.by_key.get(key)) is not None and backlog.first <= offset < backlog.end

    def due_in(self, first: Offset, end: Offset) -> list[bytes]:
        return [key for key, one in self.due.items() if first <= one.first < end]

    def search(self, key: bytes, base: Offset, keys: Sequence[bytes | None], count: int) -> list[Offset]:
        """The first records of a backlog, in the batch where it begins."""
        backlog, found = self.by_key[key], list[Offset]()
        with suppress(ValueError):
            while len(found) < count:
                start = found[-1] + 1 if found else backlog.first
                found.append(base + keys.index(key, start - base, backlog.end - base))
        return found

    def advance(self, key: bytes, first: Offset, *, found: int) -> int:
        """Returns the number of records that retention has deleted. It is known when the backlog ends."""
        backlog = self.changed[key] = self.by_key[key]
        backlog.first, backlog.count = first, backlog.count - found
        if first < backlog.end:
            return 0
        del self.by_key[key], self.due[key]
        return backlog.count if backlog.is_cut else 0
