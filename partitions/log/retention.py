"""Finds the segments that exceed the limits of age or size. Only whole, committed segments are deleted, the oldest first."""

from collections.abc import Sequence
from itertools import islice

from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.wire.ids import Offset

from .segment import Segment

NOTHING_EXPIRED_MS = 0  # a wall time at which nothing has expired yet


def is_expired(segment: Segment, config: TopicConfig, wall_ms: int) -> bool:
    return wall_ms > kept_until_ms(segment, config)


def kept_until_ms(segment: Segment, config: TopicConfig) -> float:
    """Return the wall time until which `retention.ms` keeps a segment; infinity if there is no time limit.

    Its age counts from its newest timestamp, or from its last write if its records have no timestamps.
    """
    return segment.newest_ms + config.retention_ms if config.retention_ms >= 0 else float("inf")


def retained_from(segments: Sequence[Segment], config: TopicConfig, *, size: int, high_watermark: Offset, wall_ms: int) -> int:
    """Return the base offset of the first segment that `retention.ms` and `retention.bytes` keep. `size` is that of all.

    The active segment, and any segment that reaches beyond `high_watermark`, is always kept.
    """
    excess = size - config.retention_bytes if config.retention_bytes >= 0 else 0
    offset = segments[0].base_offset
    for segment in islice(segments, len(segments) - 1):
        exceeds_size = excess >= segment.size > 0
        if segment.next_offset > high_watermark or not (exceeds_size or is_expired(segment, config, wall_ms)):
            break
        excess -= segment.size
        offset = segment.next_offset
    return offset
