"""Tests that a stored batch's header matches its records, at each level of record validation."""

from dataclasses import replace

import pytest

from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.wire.batches import HEADER_SIZE, BatchHeader, check_crc, read_header
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record, build_batch
from tests.partitions.appending import inspected

from .stage import TP, changed

NOW = 1_700_000_000_000
DAY_MS = 86_400_000
DEFAULT = TopicConfig()
EVERY = list(Compression)


def stored(batch: bytes, config: TopicConfig = DEFAULT) -> BatchHeader:
    data, header = inspected(TP, batch, read_header(batch), config, wall_ms=NOW, decompressed_bytes_max=1 << 20)
    assert read_header(data) == header
    check_crc(data, header)
    return header


def batch_at(*times: int, compression: Compression = Compression.NONE) -> bytes:
    return build_batch([Record(offset=i, timestamp=time, value=b"v") for i, time in enumerate(times)], compression=compression)


def refusal_of(batch: bytes, config: TopicConfig = DEFAULT) -> ErrorCode:
    with pytest.raises(ClusterError) as refused:
        stored(batch, config)
    return refused.value.code


@pytest.mark.parametrize("compression", EVERY)
@pytest.mark.parametrize("claimed", [-1, 0, NOW - 50, NOW + DAY_MS, 2**62, -(2**63)])
@pytest.mark.parametrize("count", [3, 300])
def test_a_wrong_max_timestamp_is_corrected(compression: Compression, claimed: int, count: int) -> None:
    """The leader corrects a wrong maximum timestamp, because retention and timestamp searches rely on it.

    Older versions of sarama send -1.
    """
    batch = batch_at(*range(NOW - count, NOW), compression=compression)
    assert stored(changed(batch, max_timestamp=claimed)).max_timestamp == NOW - 1
    assert inspected(TP, batch, read_header(batch), DEFAULT, wall_ms=NOW, decompressed_bytes_max=1 << 20)[0] is batch


@pytest.mark.parametrize("compression", EVERY)
def test_a_future_record_is_refused_despite_a_valid_header(compression: Compression) -> None:
    """A record dated a day ahead is refused despite a valid header, in a small batch or at the end of a large one."""
    for times in ([NOW, NOW + DAY_MS], [NOW + DAY_MS], [*range(NOW - 300, NOW), NOW + DAY_MS], [NOW, NOW + DAY_MS, NOW]):
        batch = changed(batch_at(*times, compression=compression), max_timestamp=NOW)
        assert refusal_of(batch) is ErrorCode.invalid_timestamp


def test_times_within_a_large_batch_may_be_in_any_order() -> None:
    """A large batch is stored with the right maximum timestamp even if its newest record is in the middle."""
    near, far = NOW - 1000, NOW - 30 * DAY_MS
    for start in (near, far):
        batch = batch_at(*[start] * 100, NOW, *[start] * 100)
        assert stored(batch).max_timestamp == NOW
    assert stored(changed(batch, max_timestamp=NOW - 5)).max_timestamp == NOW


def test_a_topic_can_skip_the_validation_of_compressed_records() -> None:
    """With validation set to `uncompressed`, a compressed batch is normally not decompressed.

    The exceptions are an implausible header, and a setting that concerns each record. Uncompressed records are always read.
    """
    closed = replace(DEFAULT, quorumlog_record_validation="uncompressed")
    garbage = changed(batch_at(NOW, compression=Compression.GZIP)[:HEADER_SIZE] + b"garbage", batch_length=HEADER_SIZE + 7 - 12)
    assert stored(garbage, closed).compression == Compression.GZIP
    assert refusal_of(changed(garbage, attributes=0), closed) is ErrorCode.invalid_record
    assert refusal_of(changed(garbage, max_timestamp=-1), closed) is ErrorCode.invalid_record
    assert refusal_of(garbage, replace(closed, cleanup_policy="compact")) is ErrorCode.invalid_record
    assert refusal_of(garbage) is ErrorCode.invalid_record


@pytest.mark.parametrize("validation", ["all", "sample", "uncompressed"])
def test_a_malformed_record_in_the_middle_of_a_large_batch_is_refused(validation: str) -> None:
    batch = bytearray(build_batch([Record(offset=i, timestamp=NOW, value=b"v" * 20) for i in range(200)]))
    batch[batch.index(b"v" * 20, len(batch) // 2) - 1] = 0xFF  # the length of a value
    damaged = changed(bytes(batch))
    assert refusal_of(damaged) is refusal_of(damaged, replace(DEFAULT, quorumlog_record_validation=validation))
    assert refusal_of(damaged) is ErrorCode.invalid_record


def test_a_future_record_in_the_middle_of_a_large_batch_is_refused() -> None:
    batch = changed(batch_at(*[NOW] * 100, NOW + DAY_MS, *[NOW] * 100), max_timestamp=NOW)
    assert refusal_of(batch) is ErrorCode.invalid_timestamp


def test_a_timestamp_beyond_64_bits_is_refused_even_without_a_limit() -> None:
    batch = changed(batch_at(0, 5), base_timestamp=2**63 - 1)
    assert refusal_of(batch, replace(DEFAULT, message_timestamp_after_max_ms=2**63 - 1)) is ErrorCode.invalid_timestamp
