"""Tests of the scrubber's offset ranges and schedule, and of choosing objects when no manifest exists."""

from hypothesis import given
from hypothesis import strategies as st

from quorumlog.partitions.remote.chain import Chain
from quorumlog.partitions.remote.checks import RANGES_MAX, OffsetRanges, ScrubFindings, decode_findings, is_scrub_due, span
from quorumlog.partitions.remote.manifest import RemoteSegment
from quorumlog.partitions.remote.segment_object import PackedSegment


@given(st.lists(st.tuples(st.booleans(), st.integers(0, 40), st.integers(0, 9))))
def test_ranges_are_a_set(steps: list[tuple[bool, int, int]]) -> None:
    ranges, twin = OffsetRanges(), set()
    for is_added, start, count in steps:
        ranges = ranges.plus((start, start + count)) if is_added else ranges.minus(start, start + count)
        twin = (twin.union if is_added else twin.difference)(range(start, start + count))
    assert {offset for offset in range(50) if offset in ranges} == twin
    assert decode_findings(ScrubFindings(7, ranges).encode()) == ScrubFindings(7, ranges)


def test_too_many_ranges_are_joined_and_none_is_forgotten() -> None:
    ranges = OffsetRanges().plus(*((offset, offset + 1) for offset in range(0, 1_000, 2)))
    assert len(ranges.bounds) == RANGES_MAX
    assert all(offset in ranges for offset in range(0, 1_000, 2))


@given(st.integers(0, 2**32 - 1), st.integers(0, 10**12))
def test_each_object_is_scrubbed_once_per_interval(crc: int, first_ms: int) -> None:
    rounds = range(first_ms, first_ms + 9_000, 600)
    assert sum(is_scrub_due(crc, from_ms=at, to_ms=at + 600, interval_ms=9_000) for at in rounds) == 1


def chosen(*objects: tuple[int, int, int]) -> list[tuple[int, int]]:
    """Return the offset ranges that a `Chain` picks from objects given as (base, end, leader epoch) in write order."""
    chain = Chain()
    for (base, end, epoch), number in sorted((candidate, number) for number, candidate in enumerate(objects)):
        chain.add(PackedSegment(b"", RemoteSegment(base, end, 9, number, 0, 0, 0, 0, 0), ((epoch, base),), 0, 0))
    return [span(candidate.segment) for candidate in chain.finish()]


def test_a_failed_merge_does_not_hide_the_objects_before_a_later_one() -> None:
    assert chosen((0, 4, 0), (4, 8, 0), (0, 10, 0), (8, 20, 0), (30, 40, 0)) == [(0, 4), (4, 8), (8, 20), (30, 40)]


def test_what_an_unclean_election_has_dropped_is_not_chosen() -> None:
    assert chosen((0, 10, 0), (10, 20, 1), (20, 30, 1), (10, 15, 2)) == [(0, 10), (10, 15)]


def test_an_object_supplies_the_records_that_a_later_one_lacks() -> None:
    assert chosen((0, 20, 0), (14, 20, 0)) == [(0, 14), (14, 20)]
    assert chosen((0, 4, 0), (0, 10, 0), (8, 20, 0)) == [(0, 8), (8, 20)]


def test_an_overlap_with_another_epoch_proves_nothing_about_earlier_records() -> None:
    assert chosen((0, 20, 0), (14, 20, 1)) == [(14, 20)]
