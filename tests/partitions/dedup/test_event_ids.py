"""Tests of `EventIds`, the deduplication window, compared with a list of all ids ever learned."""

from dataclasses import dataclass, field, replace

import hypothesis.strategies as st
import pytest
from hypothesis import example, given, settings

from quorumlog.partitions.dedup import event_ids
from quorumlog.partitions.dedup.event_ids import MARKS, EventIds, LearnedPeriod, Pair, hashed
from tests.sorting import examples

HOUR_MS = 3_600_000
POOL = [hashed(b"%d" % number) for number in range(12)]


def test_an_id_is_known_for_the_window_and_no_longer() -> None:
    """An event id maps to the offset of its newest record until the window has passed.

    An id may expire up to 1/64 of the window late, but never early.
    """
    ids = EventIds(window_ms=HOUR_MS)
    ids.remember([(POOL[0], 10), (POOL[1], 11)], 1000)
    assert ids.lookup(POOL[:3], 1000 + HOUR_MS) == {POOL[0]: 10, POOL[1]: 11}
    assert ids.lookup(POOL[:3], 1001 + HOUR_MS) == {}
    assert len(ids) == 0
    ids.remember([(POOL[0], 12)], 2000 + HOUR_MS)
    assert ids.lookup(POOL[:2], 2000 + 2 * HOUR_MS) == {POOL[0]: 12}


def test_a_clock_that_goes_back_makes_ids_live_longer() -> None:
    """If the wall clock goes back, event ids do not age until the clock has caught up."""
    ids = EventIds(window_ms=1000)
    ids.remember([(POOL[0], 0)], 50_000)
    ids.remember([(POOL[1], 1)], 10_000)
    assert ids.lookup(POOL[:2], 11_500) == {POOL[0]: 0, POOL[1]: 1}
    assert ids.lookup(POOL[:2], 51_000) == {POOL[0]: 0, POOL[1]: 1}
    assert ids.lookup(POOL[:2], 51_100) == {}


def test_the_generations_that_have_left_the_memory_are_joined(monkeypatch: pytest.MonkeyPatch) -> None:
    """Neither the memory nor the work of a lookup grows with the number of ids in the store."""
    monkeypatch.setattr(event_ids, "GENERATION_IDS_MAX", 10)
    ids = EventIds(window_ms=HOUR_MS)
    for offset in range(3600):
        ids.remember([(hashed(b"n%d" % offset), offset)], 1000 * offset)
        ids.leave_to_store(offset - 30)
    assert (len(ids), ids.in_memory_count, ids.floor) == (3600, 31, 0)
    assert len(ids.summary(3600).generations) <= event_ids.GENERATIONS + 1


def test_a_shorter_window_applies_at_once() -> None:
    """A shorter window evicts ids at once, and a longer window applies to the remaining ids."""
    ids = EventIds(window_ms=1000)
    for offset, one in enumerate(POOL):
        ids.remember([(one, offset)], 100 * offset)
    ids.set_window(500)
    assert ids.lookup(POOL, 1100) == {one: offset for offset, one in enumerate(POOL) if offset >= 6}
    ids.set_window(5000)
    assert ids.lookup(POOL, 5500) == {one: offset for offset, one in enumerate(POOL) if offset >= 6}


@dataclass
class EventIdsModel:
    """An `EventIds`, paired with a reference list of all ids that were learned and not truncated."""

    window_ms: int
    ids: EventIds
    seen: list[tuple[bytes, int, int]] = field(default_factory=list)  # (id, when, offset)
    chunks: list[tuple[int, list[LearnedPeriod], list[Pair]]] = field(default_factory=list)
    expired: set[int] = field(default_factory=set)  # offsets: they left the window once, and may stay forgotten
    saved_to: int = 0
    end: int = 0
    wall_ms: int = 10_000
    now_ms: int = 10_000

    def __post_init__(self) -> None:
        self.ids.expire(self.now_ms)

    def tick(self, ms: int) -> None:
        self.wall_ms += ms
        self.now_ms = max(self.now_ms, self.wall_ms)
        self.ids.expire(self.wall_ms)
        self.expired |= {offset for _, when, offset in self.seen if self.now_ms - when > self.window_ms}

    def learn(self, numbers: list[int]) -> None:
        known = self.ids.lookup([POOL[number] for number in numbers], self.wall_ms)
        fresh = [POOL[number] for number in dict.fromkeys(numbers) if POOL[number] not in known]
        pairs = [(event_id, self.end + place) for place, event_id in enumerate(fresh)]
        if pairs:
            self.ids.remember(pairs, self.wall_ms)
        self.seen += [(event_id, self.now_ms, offset) for event_id, offset in pairs]
        self.end += len(pairs) + 1

    def cut(self, back: int) -> None:
        """Truncate the ids and the model at the batch boundary that is `back` boundaries before the end."""
        starts = sorted({0, self.end, *(offset for _, _, offset in self.seen)})
        at = starts[max(0, len(starts) - 1 - back)]
        self.ids.forget_from(at)
        self.seen = [entry for entry in self.seen if entry[2] < at]
        self.expired = {offset for offset in self.expired if offset < at}
        self.chunks = [chunk for chunk in self.chunks if chunk[0] <= at]
        self.saved_to = min(self.saved_to, self.chunks[-1][0] if self.chunks else 0)
        self.end = at

    def save(self) -> None:
        marks, pairs = self.ids.since(self.saved_to)
        if pairs:
            self.chunks.append((self.end, [replace(mark) for mark in marks], list(pairs)))
        self.saved_to = self.end

    def reopen(self) -> None:
        """Simulate a restart: restore the saved ids, and learn the unsaved ids again at the current time."""
        self.ids = EventIds(window_ms=self.window_ms)
        for _, marks, pairs in self.chunks:
            self.ids.restore([replace(mark) for mark in marks], pairs)
        self.now_ms = max([self.wall_ms, *(marks[-1].last_ms for _, marks, _ in self.chunks)])
        self.seen = [(event_id, when if at < self.saved_to else self.now_ms, at) for event_id, when, at in self.seen]
        for event_id, _, offset in self.seen:
            if offset >= self.saved_to:
                self.ids.remember([(event_id, offset)], self.now_ms)

    def check(self) -> None:
        offsets = self.ids.lookup(POOL, self.wall_ms)
        grain = max(1, self.window_ms // MARKS)
        for event_id in POOL:
            seen = [(when, offset) for seen_id, when, offset in self.seen if seen_id == event_id]
            if seen and self.now_ms - seen[-1][0] <= self.window_ms and seen[-1][1] not in self.expired:
                assert offsets[event_id] == seen[-1][1]
            if not seen or self.now_ms - seen[-1][0] > self.window_ms + grain:
                assert event_id not in offsets, (offsets[event_id], seen, self.now_ms)


STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("learn"), st.lists(st.integers(0, len(POOL) - 1), min_size=1, max_size=4)),
        st.tuples(st.just("tick"), st.sampled_from([1, 3, 10, 60, 200, 700, -5, -400])),
        st.tuples(st.just("cut"), st.integers(0, 4)),
        st.tuples(st.sampled_from(["save", "reopen"]), st.none()),
    ),
    max_size=40,
)


@settings(max_examples=examples(quick=25, rest=550), deadline=None)
@given(STEPS, st.sampled_from([5, 100, 640]))
@example([("learn", [0]), ("tick", 10), ("learn", [0]), ("reopen", None), ("cut", 1)], 5)
def test_event_ids_match_the_model_after_random_steps(steps: list[tuple[str, object]], window_ms: int) -> None:
    """`EventIds` holds the ids within its window after random truncations, clock steps and restarts."""
    twin = EventIdsModel(window_ms, EventIds(window_ms=window_ms))
    for action, detail in steps:
        getattr(twin, action)(*([] if detail is None else [detail]))
        twin.check()
