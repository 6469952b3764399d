"""Decides when a segment is rolled: by its size, by the size that Kafka's index would have, or by its age."""

from zlib import crc32

from quorumlog.metadata.configs.topic import TopicConfig

from .segment import Segment

INDEX_ENTRY_BYTES = 8  # in Kafka's index file, whose size is limited by `segment.index.bytes`


def segment_bytes_max(config: TopicConfig) -> int:
    """Return the size at which a segment is rolled: `segment.bytes`, or less if Kafka's index would be full before.

    With an index entry for each batch (interval 0), the index's size cannot be predicted, and is ignored.
    """
    if config.index_interval_bytes == 0:
        return config.segment_bytes
    return min(config.segment_bytes, config.segment_index_bytes // INDEX_ENTRY_BYTES * config.index_interval_bytes)


def roll_after_ms(segment: Segment, config: TopicConfig, directory: str) -> int:
    """Return the age at which a segment is rolled: `segment.ms`, minus a jitter that is constant for each segment.

    With `max.compaction.lag.ms`, the segment is rolled in time for its compaction.
    """
    segment_ms = min(config.segment_ms, config.max_compaction_lag_ms) if config.is_compacted else config.segment_ms
    jitter_max = min(config.segment_jitter_ms, segment_ms)
    path_hash = crc32(f"{directory}/{segment.base_offset}".encode()) if jitter_max else 0
    return segment_ms - path_hash % jitter_max if jitter_max else segment_ms
