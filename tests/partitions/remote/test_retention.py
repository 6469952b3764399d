"""Tests of the retention of a tiered log, compared with a byte count per offset."""

from hypothesis import given
from hypothesis import strategies as st

from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.partitions.log.segment import Segment
from quorumlog.partitions.remote.manifest import Manifest, RemoteSegment
from quorumlog.partitions.remote.retention import local_start, total_start

RECORD_BYTES = 10
cuts = st.lists(st.integers(1, 59), unique=True, max_size=8).map(sorted)


def local(bounds: list[int], *, timestamp: int = 0, written_ms: int = 0) -> list[Segment]:
    segments = [Segment(None, "log", base, created_ms=written_ms) for base in bounds[:-1]]
    for segment, end in zip(segments, bounds[1:], strict=True):
        segment.next_offset, segment.size, segment.max_timestamp = end, (end - segment.base_offset) * RECORD_BYTES, timestamp
    return segments


@given(cuts, cuts, st.integers(0, 700))
def test_each_offset_counts_once_however_the_two_parts_overlap(remote_ends: list[int], rolls: list[int], limit: int) -> None:
    manifest = Manifest("orders")
    for end in remote_ends:
        base = manifest.end_offset
        manifest = manifest.with_segment(RemoteSegment(base, end, 0, end, (end - base) * RECORD_BYTES, 0, 0, 0, 0), [])
    start = total_start(
        manifest,
        manifest.segments,
        local([0, *rolls, 60]),
        TopicConfig(retention_bytes=limit, retention_ms=-1),
        limit=60,
        wall_ms=0,
    )
    unknown = range(manifest.end_offset, min(offset for offset in (0, *rolls, 60) if offset >= manifest.end_offset))
    possible = [*remote_ends, *(offset for offset in rolls if offset > manifest.end_offset)]
    left = {first: sum(RECORD_BYTES for offset in range(first, 60) if offset not in unknown) for first in possible}
    assert start == max((first for first in possible if left[first] >= limit), default=0)


@given(cuts, st.integers(0, 60), st.integers(0, 700))
def test_only_what_is_uploaded_leaves_the_disk(rolls: list[int], uploaded_to: int, limit: int) -> None:
    start = local_start(local([0, *rolls, 60]), TopicConfig(local_retention_bytes=limit), uploaded_to=uploaded_to, wall_ms=0)
    assert start == max((at for at in rolls if at <= uploaded_to and (60 - at) * RECORD_BYTES >= limit), default=0)


def test_timestamps_in_the_future_do_not_keep_a_segment_on_the_disk() -> None:
    segments, config = local([0, 5, 9], timestamp=10**9, written_ms=1_000), TopicConfig(local_retention_ms=100)
    assert [local_start(segments, config, uploaded_to=9, wall_ms=now) for now in (1_100, 1_101)] == [0, 5]


def test_events_stay_on_the_disk_for_the_window_of_deduplication() -> None:
    config = TopicConfig(local_retention_bytes=0, quorumlog_dedup_window_ms=500)
    assert [local_start(local([0, 5, 9]), config, uploaded_to=9, wall_ms=now) for now in (499, 500)] == [0, 5]


def test_a_topic_without_a_retention_frees_the_disk_after_a_week() -> None:
    week_ms = 604_800_000

    def start(wall_ms: int, **settings: int) -> int:
        return local_start(local([0, 5, 9]), TopicConfig(**settings), uploaded_to=9, wall_ms=wall_ms)

    assert [start(week_ms), start(week_ms + 1)] == [0, 5]
    assert start(2 * week_ms, retention_ms=3 * week_ms) == 0
    assert start(99 * week_ms, local_retention_ms=-1) == start(99 * week_ms, remote_log_copy_disable=True) == 0
