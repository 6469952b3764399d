"""Tests of the topic settings for record keys, timestamps, compression and segment rolling."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.partitions.checks import inspection
from quorumlog.partitions.checks.topic_rules import COMPRESSIONS, RecordsRefused
from quorumlog.partitions.log.rolling import roll_after_ms, segment_bytes_max
from quorumlog.partitions.log.segment import Segment
from quorumlog.wire.batches import HEADER_SIZE, check_crc, read_header
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record, build_batch, iterate_records, with_crc
from tests.partitions.appending import inspect_and_append, inspected

from .stage import TP, Host, batch_of, changed, joined

HOUR_MS = 3_600_000
NOW = 10 * HOUR_MS
BYTES_MAX = 1 << 20


def checked(batch: bytes, config: TopicConfig, *, tp: TopicPartition = TP) -> None:
    inspected(tp, batch, read_header(batch), config, wall_ms=NOW, decompressed_bytes_max=BYTES_MAX)


def refusal_of(batch: bytes, config: TopicConfig) -> tuple[ErrorCode, list[int]]:
    with pytest.raises(RecordsRefused) as refused:
        checked(batch, config)
    return refused.value.code, [error.batch_index for error in refused.value.record_errors]


# --- keys


@pytest.mark.parametrize("compression", list(Compression))
def test_compacted_topics_take_no_record_without_a_key(compression: Compression) -> None:
    """A compacted topic refuses records with a null key and lists their indexes, but accepts an empty key."""
    keys = [b"a", None, b"", None]
    batch = build_batch(
        [Record(offset=i, timestamp=NOW, key=key, value=b"v") for i, key in enumerate(keys)], compression=compression
    )
    for policy in ("compact", "compact,delete"):
        assert refusal_of(batch, TopicConfig(cleanup_policy=policy)) == (ErrorCode.invalid_record, [1, 3])
    checked(batch, TopicConfig())


def test_records_that_cannot_be_read_are_refused() -> None:
    """A compacted topic refuses unreadable records, because it cannot check that they have keys."""
    batch = build_batch([Record(key=b"k", value=b"v" * 100)], compression=Compression.ZSTD)
    torn = changed(batch[:-20], batch_length=len(batch) - 20 - 12)
    bomb = build_batch([Record(key=b"k", value=bytes(5 * BYTES_MAX))], compression=Compression.GZIP)
    endless = build_batch([Record(key=b"k", value=bytes(BYTES_MAX // 2))])
    endless = with_crc(endless[:HEADER_SIZE] + b"\xff" * (len(endless) - HEADER_SIZE))
    for bad in (torn, bomb, endless):
        with pytest.raises(ClusterError) as refused:
            checked(bad, TopicConfig(cleanup_policy="compact"))
        assert refused.value.code is ErrorCode.invalid_record


def test_the_records_that_are_looked_at_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """A megabyte of zstd can hold millions of records."""
    monkeypatch.setattr(inspection, "RECORDS_MAX", 100)
    batch = build_batch([Record(offset=i, timestamp=NOW, key=b"k") for i in range(101)], compression=Compression.ZSTD)
    with pytest.raises(ClusterError, match="at most 100"):
        checked(batch, TopicConfig())


# --- timestamps


def test_timestamps_too_far_from_the_clock_are_refused() -> None:
    """Records with timestamps outside the topic's inclusive bounds are refused, unless it uses LogAppendTime.

    Records without a timestamp are accepted.
    """
    times = [NOW + HOUR_MS, NOW + HOUR_MS + 1, -1, NOW - 500, NOW - 501]
    batch = build_batch([Record(offset=i, timestamp=time, value=b"v") for i, time in enumerate(times)])
    config = TopicConfig(message_timestamp_before_max_ms=500)
    assert refusal_of(batch, config) == (ErrorCode.invalid_timestamp, [1, 4])
    assert refusal_of(batch, TopicConfig()) == (ErrorCode.invalid_timestamp, [1])
    checked(batch, replace(config, message_timestamp_type="LogAppendTime"))


# --- compression


@given(
    values=st.lists(st.binary(max_size=50), min_size=1, max_size=5),
    came=st.sampled_from(list(Compression)),
    wanted=st.sampled_from(sorted(COMPRESSIONS)),
)
def test_batches_are_stored_in_the_topics_compression(values: list[bytes], came: Compression, wanted: str) -> None:
    """Recompression keeps the records and producer fields, and skips a batch that already has the topic's codec."""
    records = [Record(offset=i, timestamp=NOW + i, key=b"k", value=value) for i, value in enumerate(values)]
    batch = build_batch(records, compression=came, producer_id=7, producer_epoch=1, base_sequence=3)
    config = TopicConfig(compression_type=wanted)
    stored, header = inspected(TP, batch, read_header(batch), config, wall_ms=NOW, decompressed_bytes_max=BYTES_MAX)
    assert header == read_header(stored) and header.compression == COMPRESSIONS[wanted]
    check_crc(stored, header)
    assert list(iterate_records(stored, header, decompressed_bytes_max=BYTES_MAX)) == records
    assert (header.producer_id, header.producer_epoch, header.base_sequence) == (7, 1, 3)
    assert came != COMPRESSIONS[wanted] or stored is batch


def test_recompression_uses_the_level_of_the_topic() -> None:
    """The lowest and highest compression levels of a topic produce different bytes, and both can be read."""
    value = b"".join(str(i * i).encode() for i in range(5_000))
    batch = build_batch([Record(value=value)])
    for name, least, most in (("gzip", 1, 9), ("lz4", 1, 17), ("zstd", -131072, 22)):
        stored = []
        for level in (least, most):
            config = TopicConfig(**{"compression_type": name, f"compression_{name}_level": level})  # type: ignore[arg-type]
            data, header = inspected(TP, batch, read_header(batch), config, wall_ms=NOW, decompressed_bytes_max=BYTES_MAX)
            assert [one.value for one in iterate_records(data, header, decompressed_bytes_max=BYTES_MAX)] == [value]
            stored.append(data)
        assert stored[0] != stored[1]


def test_a_batch_that_grows_over_the_limit_is_refused() -> None:
    """A batch that exceeds `max.message.bytes` only after recompression is refused."""
    batch = build_batch([Record(value=bytes(10_000))], compression=Compression.ZSTD)
    config = TopicConfig(compression_type="uncompressed", max_message_bytes=1_000)
    with pytest.raises(ClusterError) as refused:
        inspected(TP, batch, read_header(batch), config, wall_ms=NOW, decompressed_bytes_max=BYTES_MAX)
    assert refused.value.code is ErrorCode.message_too_large


@pytest.mark.parametrize("timestamp_type", ["CreateTime", "LogAppendTime"])
def test_a_partition_hands_out_what_it_recompressed(timestamp_type: str) -> None:
    """A recompressed batch is read back with the right offsets, leader epoch and timestamps."""
    host = Host(config=TopicConfig(compression_type="lz4", message_timestamp_type=timestamp_type))
    partition = host.leader(leader_epoch=2)
    for _ in range(2):
        inspect_and_append(partition, batch_of([b"x" * 500, b"y"]), acks=1, now=0.0, wall_ms=5_000)
    host.flush(partition)
    data = joined(partition.reader.read(2, max_bytes=1 << 20).buffers)
    header = read_header(data)
    check_crc(data, header)
    assert (header.base_offset, header.leader_epoch, header.compression) == (2, 2, Compression.LZ4)
    records = list(iterate_records(data, header, decompressed_bytes_max=BYTES_MAX))
    times = [1000, 1001] if timestamp_type == "CreateTime" else [5_000, 5_000]
    assert [(record.offset, record.timestamp, record.value) for record in records] == [
        (2, times[0], b"x" * 500),
        (3, times[1], b"y"),
    ]
    assert header.size < HEADER_SIZE + 200


# --- rolling


def test_a_full_index_ends_a_segment() -> None:
    """The index size limits the segment size, at 8 bytes per entry and one entry per index interval."""
    assert segment_bytes_max(TopicConfig()) == 1 << 30
    assert segment_bytes_max(TopicConfig(segment_index_bytes=800, index_interval_bytes=100)) == 10_000
    assert segment_bytes_max(TopicConfig(segment_index_bytes=800, index_interval_bytes=0)) == 1 << 30


def test_jitter_spreads_the_ends_of_segments() -> None:
    """`segment.jitter.ms` rolls each segment earlier by an amount that varies by segment but is deterministic."""
    host = Host()
    segments = [Segment(host.disk, "d", base, created_ms=0) for base in range(0, 1000, 10)]
    ages = [roll_after_ms(segment, TopicConfig(segment_ms=1_000, segment_jitter_ms=300), "d") for segment in segments]
    assert all(700 < age <= 1_000 for age in ages) and len(set(ages)) > 50
    assert ages == [roll_after_ms(segment, TopicConfig(segment_ms=1_000, segment_jitter_ms=300), "d") for segment in segments]
    assert roll_after_ms(segments[0], TopicConfig(segment_ms=1_000), "d") == 1_000
