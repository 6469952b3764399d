"""Tests of which uploaded objects are chosen for merging, over long series of uploads."""

import pytest

from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.partitions.remote.manifest import NO_STAMP, RemoteSegment, size_of
from quorumlog.partitions.remote.merging import MergeInput, MergeLimits, find_borders, groups, next_merge
from quorumlog.partitions.remote.segment_object import pack
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.records.rewriting import emptied, with_header
from tests.partitions.stage import batch_of

FULL, MINUTE_MS, WEEK = 8 << 20, 60_000, 7 * 1440


def uploaded(sizes: list[int], config: TopicConfig, time_ms=lambda minute: minute * MINUTE_MS) -> tuple[list, int]:
    """Simulate one upload per minute with merges, and return the final objects and the bytes that merges wrote.

    The offset of each upload is its minute.
    """
    segments, written, limits = [], 0, MergeLimits.of(config, FULL)
    for minute, size in enumerate(sizes):
        segments.append(RemoteSegment(minute, minute + 1, 0, minute, size, size, 0, time_ms(minute), 0))
        while minute % 8 == 7 and (parts := next_merge(list(groups(segments, limits)), count_min=64)):
            at, newest = segments.index(parts[0]), max(segment.max_timestamp for segment in parts)
            segments[at : at + len(parts)] = [
                parts[0]._replace(end_offset=parts[-1].end_offset, size=size_of(parts), max_timestamp=newest)
            ]
            written += size_of(parts)
    return segments, written


@pytest.mark.parametrize("sizes", [[200] * 2 * WEEK, [20_000] * WEEK, [1 << 20] * 800, [100, 100, 100, FULL] * 200])
def test_the_number_of_objects_follows_the_bytes_and_each_byte_is_copied_a_few_times(sizes: list[int]) -> None:
    segments, written = uploaded(sizes, TopicConfig(retention_ms=-1))
    assert len(segments) <= 80 + 4 * sum(sizes) // FULL
    assert max(one.size for one in segments) <= FULL
    assert max(one.end_offset - one.base_offset for one in segments) <= WEEK
    assert 0 < written <= 6 * sum(size for size in sizes if size < FULL)


def test_timestamps_in_no_order_do_not_prevent_merges() -> None:
    segments, _ = uploaded([200] * 2_000, TopicConfig(retention_ms=-1), lambda minute: minute * 7919 % 500 * WEEK * MINUTE_MS)
    assert len(segments) < 100


def test_an_object_has_at_most_a_tenth_of_what_retention_keeps() -> None:
    by_age, _ = uploaded([200] * 1_000, TopicConfig(retention_ms=1440 * MINUTE_MS))
    by_size, _ = uploaded([200] * 1_000, TopicConfig(retention_ms=-1, retention_bytes=100_000))
    assert max(one.end_offset - one.base_offset for one in by_age) == 144
    assert max(one.size for one in by_size) == 10_000


def part(offset: int, kind: str) -> MergeInput:
    """Build a merge input with one batch, which is "stamped" (has a timestamp), "unstamped" or "empty"."""
    batch = batch_of([b"value"], timestamp=-1 if kind == "unstamped" else 1_000)
    ((_, header),) = iterate_headers(batch)
    header = header._replace(base_offset=offset)
    batch = emptied(header) if kind == "empty" else with_header(batch, header)
    packed = pack(offset, [batch], (), stamp=NO_STAMP, wall_ms=2_000)
    return MergeInput.of(packed.segment, packed.data)


@pytest.mark.parametrize(
    ("kinds", "expected"),
    [
        ("stamped empty stamped empty", [[0, 1, 2, 3]]),
        ("empty stamped", [[0, 1]]),
        ("empty unstamped empty unstamped", [[0, 1, 2, 3]]),
        ("stamped empty unstamped", [[0, 1], [2]]),
        ("unstamped empty stamped unstamped", [[0, 1], [2], [3]]),
    ],
)
def test_empty_batches_join_records_with_or_without_timestamps_but_not_both(kinds: str, expected: list[list[int]]) -> None:
    parts = [part(offset, kind) for offset, kind in enumerate(kinds.split())]
    grouped = groups([one.segment for one in parts], MergeLimits.of(TopicConfig(), FULL), find_borders(parts).__contains__)
    assert [[segment.base_offset for segment in group] for group in grouped] == expected
