"""The event ids that a partition has seen within its window: their hashes (`originals.py`), with the offsets of their records.

    oldest [ generation | generation | ... | generation ] newest        each id is in the newest that learned it
           ^ floor: the ids of lower offsets have left the window

Ids are kept in generations, each for at most an eighth of the window. A generation is dropped as a whole, so expiry needs no work
for each id. Within generations, each `LearnedPeriod` says when a range of offsets was learned, to a 64th of the window.

The oldest ids may be only in the store (`index.py`). Their generations and periods stay here, so they expire like the others.

Time never goes backward here, whatever the clock does. So an id stays for at least the window, and at most a 64th longer.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, replace
from hashlib import blake2b
from itertools import takewhile
from typing import NamedTuple

from quorumlog.host.ports import NEVER
from quorumlog.wire.ids import Offset

ID_BYTES = 16  # of the hash. A collision would drop a record as a duplicate, so it must not happen
GENERATIONS = 8
GENERATION_IDS_MAX = 125_000  # in memory: the growth or the copy of a larger dictionary would hold up the node
MARKS = 64

Pair = tuple[bytes, int]
"""The hash of an id, and the offset of the record that has it."""


def hashed(event_id: bytes) -> bytes:
    return blake2b(event_id, digest_size=ID_BYTES).digest()


def scoped(hashed_id: bytes, scope: bytes) -> bytes:
    """Return the hash that identifies an event id within a scope, from the hash of the id alone."""
    return blake2b(scope, digest_size=ID_BYTES, key=hashed_id).digest()


@dataclass(slots=True)
class LearnedPeriod:
    """The period in which the event ids of a range of offsets were learned. The range ends where the next period begins."""

    first_offset: Offset
    begun_ms: int
    last_ms: int


@dataclass(slots=True)
class _Generation:
    """The event ids of consecutive records, which are forgotten together."""

    begun_ms: int
    last_offset: Offset
    ids: dict[bytes, int]  # those in memory, in the order of their offsets
    stored_count: int = 0  # earlier ones, which are only in the store
    deleted_count: int = 0  # entries that have left `ids`, and whose room it still has

    @property
    def count(self) -> int:
        return len(self.ids) + self.stored_count


class StoredGeneration(NamedTuple):
    begun_ms: int
    last_offset: Offset
    id_count: int


class StoredSummary(NamedTuple):
    """All that is kept in memory about the ids below `end_offset`, which are only in the store."""

    floor: Offset
    end_offset: Offset
    marks: Sequence[LearnedPeriod]
    generations: Sequence[StoredGeneration]


class EventIds:
    """The in-memory map from the hashes of recent event ids to their offsets, for a window of time.

    `Dedup` owns and saves it. Ids must be learned in the order of their offsets.
    """

    def __init__(self, *, window_ms: int) -> None:
        self._window_ms = window_ms
        self._generations: deque[_Generation] = deque()  # oldest first, none of them empty
        self._marks: deque[LearnedPeriod] = deque()
        self.now_ms = 0  # the latest time that it was given; it never falls
        self._end = 0  # the offset after the last record that was learned
        self.floor = 0  # the ids of lower offsets count as forgotten, even if a generation still has them

    def __len__(self) -> int:
        return sum([generation.count for generation in self._generations])

    @property
    def in_memory_count(self) -> int:
        return sum([len(generation.ids) for generation in self._generations])

    @property
    def end_offset(self) -> Offset:
        """The offset after the last record whose id was learned."""
        return self._end

    def set_window(self, window_ms: int) -> None:
        """Change the window, and forget the ids that are older."""
        self._window_ms = window_ms
        self.expire(self.now_ms)

    def lookup(self, ids: Sequence[bytes], wall_ms: int) -> dict[bytes, int]:
        """Return the offset of each of these hashed ids that is in memory and within the window. Expired ids are forgotten."""
        self.expire(wall_ms)
        offsets: dict[bytes, int] = {}
        for generation in self._generations:
            if remembered := generation.ids:
                offsets.update([(event_id, remembered[event_id]) for event_id in ids if event_id in remembered])
        if self._generations and min(offsets.values(), default=self.floor) < self.floor:
            return {event_id: offset for event_id, offset in offsets.items() if offset >= self.floor}
        return offsets

    def remember(self, pairs: Sequence[Pair], wall_ms: int) -> None:
        """Remember the hashed ids and the offsets of records that were just appended to the log."""
        assert pairs[0][1] >= self._end, (pairs[0], self._end)
        self.expire(wall_ms)
        newest = self._marks[-1] if self._marks else None
        if newest is None or self.now_ms - newest.begun_ms >= max(1, self._window_ms // MARKS):
            self._marks.append(LearnedPeriod(pairs[0][1], self.now_ms, self.now_ms))
        else:
            newest.last_ms = self.now_ms
        self._add(pairs, self.now_ms)

    def forget_from(self, offset: Offset) -> None:
        """Forget the ids of the records from `offset` on, after a truncation.

        Otherwise a resent record would be dropped as the duplicate of one that is gone.
        """
        generations, marks = self._generations, self._marks
        while generations and generations[-1].last_offset >= offset:
            ids = generations[-1].ids
            while ids:
                event_id, record_offset = ids.popitem()
                if record_offset < offset:
                    ids[event_id] = generations[-1].last_offset = record_offset
                    break
            else:
                if generations[-1].stored_count:  # `forget_stored` continues here
                    generations[-1].last_offset = offset - 1
                    break
                generations.pop()
        while marks and marks[-1].first_offset >= offset:
            marks.pop()
        self._end = min(self._end, offset)
        self.floor = min(self.floor, offset)

    def expire(self, wall_ms: int) -> None:
        """Forget the ids that are older than the window."""
        self.now_ms = max(self.now_ms, wall_ms)
        marks = self._marks
        oldest_ms = self.now_ms - self._window_ms
        while marks and marks[0].last_ms < oldest_ms:
            marks.popleft()
            self._raise_floor(marks[0].first_offset if marks else self._end)

    @property
    def next_expiry_ms(self) -> float:
        """The earliest time at which `expire` can forget an id."""
        return self._marks[0].last_ms + self._window_ms if self._marks else NEVER

    # --- saving and loading

    def since(self, offset: Offset) -> tuple[list[LearnedPeriod], list[Pair]]:
        """Return the ids in memory of the records from `offset` on, for saving: when they were learned, and the ids."""
        offset = max(offset, self.floor)
        pairs: list[Pair] = []
        for generation in reversed(self._generations):
            pairs += takewhile(lambda pair: pair[1] >= offset, reversed(generation.ids.items()))
            if generation.last_offset < offset:
                break
        pairs.reverse()
        marks: list[LearnedPeriod] = []
        for mark in reversed(self._marks):
            marks.append(replace(mark))
            if mark.first_offset <= offset:
                break
        marks.reverse()
        return marks, pairs

    def restore(self, marks: Sequence[LearnedPeriod], pairs: Sequence[Pair]) -> None:
        """Load ids that `since` has returned. Several such results must be loaded in their order."""
        while self._marks and self._marks[-1].first_offset >= marks[0].first_offset:
            self._marks.pop()  # an older copy of the same period
        self._marks.extend(marks)
        self.now_ms = max(self.now_ms, marks[-1].last_ms)
        start = 0
        for mark, following in zip(marks, (*marks[1:], None), strict=True):
            end = len(pairs) if following is None else bisect_left(pairs, following.first_offset, start, key=_offset_of)
            if end > start:
                self._add(pairs[start:end], mark.begun_ms)
            start = end

    # --- ids that are only in the store

    def leave_to_store(self, end: Offset) -> None:
        """Remove the ids below the offset `end` from memory, but count them as remembered."""
        for generation in self._generations:
            ids = generation.ids
            leaving = [event_id for event_id, _ in takewhile(lambda pair: pair[1] < end, ids.items())]
            for event_id in leaving:
                del ids[event_id]
            generation.stored_count += len(leaving)
            generation.deleted_count += len(leaving)
            if generation.deleted_count > len(ids) // 2:
                generation.ids = dict(ids.items())
                generation.deleted_count = 0
            if ids:
                break
        self._join_stored()

    def forget_stored(self, end: Offset, count: int) -> None:
        """Forget the `count` ids in the store from the offset `end` on, after `forget_from` has removed all those in memory."""
        generations = self._generations
        while generations and count >= generations[-1].stored_count:
            count -= generations.pop().stored_count
        if generations:
            generations[-1].stored_count -= count
        for generation in generations:
            generation.last_offset = min(generation.last_offset, end - 1)
        self._end = min(self._end, end)

    def summary(self, end: Offset) -> StoredSummary:
        """Describe the ids that are only in the store, which are those below the offset `end`."""
        generations = [
            StoredGeneration(generation.begun_ms, min(generation.last_offset, end - 1), generation.stored_count)
            for generation in self._generations
            if generation.stored_count
        ]
        return StoredSummary(min(self.floor, end), end, [mark for mark in self._marks if mark.first_offset < end], generations)

    def restore_summary(self, summary: StoredSummary) -> None:
        """Begin with the ids in the store that `summary` has described."""
        self.floor = summary.floor
        self._end = summary.end_offset
        self._marks = deque(summary.marks)
        self._generations = deque(_Generation(begun_ms, last, {}, count) for begun_ms, last, count in summary.generations)
        self.now_ms = max([self.now_ms, *(mark.last_ms for mark in summary.marks)])

    # --- inside

    def _add(self, pairs: Sequence[Pair], now_ms: int) -> None:
        """Insert ids into the newest generation, a group of ids that are forgotten together.

        A new generation begins if that one is full or too old.
        """
        newest = self._generations[-1] if self._generations else None
        if newest is None or not self._is_recent(newest, now_ms) or len(newest.ids) >= GENERATION_IDS_MAX:
            newest = _Generation(now_ms, pairs[-1][1], {})
            self._generations.append(newest)
        ids = newest.ids
        for event_id, offset in pairs:
            if event_id in ids:  # it would keep its old position in the dictionary's order
                del ids[event_id]
            ids[event_id] = offset
        newest.last_offset = pairs[-1][1]
        self._end = newest.last_offset + 1

    def _is_recent(self, generation: _Generation, now_ms: int) -> bool:
        return now_ms - generation.begun_ms <= self._window_ms // GENERATIONS

    def _join_stored(self) -> None:
        """Join the generations that have left the memory and are of the same age, so that their number has a bound."""
        joined: deque[_Generation] = deque()
        for generation in self._generations:
            if joined and not joined[-1].ids and not generation.ids and self._is_recent(joined[-1], generation.begun_ms):
                joined[-1].stored_count += generation.stored_count
                joined[-1].last_offset = generation.last_offset
            else:
                joined.append(generation)
        self._generations = joined

    def _raise_floor(self, offset: Offset) -> None:
        """Forget the ids below `offset`, and drop the generations that have no others."""
        self.floor = max(self.floor, offset)
        while self._generations and self._generations[0].last_offset < self.floor:
            self._generations.popleft()


def _offset_of(pair: Pair) -> int:
    return pair[1]
