"""Checks the headers and checksums of batches from a producer or a leader. The records inside are not read."""

from crc32c import crc32c

from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.wire.batches import (
    COMPRESSION_MASK,
    CONTROL,
    HEADER,
    HEADER_SIZE,
    LENGTH_OVERHEAD,
    LOG_APPEND_TIME,
    PREFIX,
    TRANSACTIONAL,
    BatchError,
    BatchHeader,
    Buffer,
    CorruptBatch,
    InvalidBatch,
    check_crc,
    read_header,
)
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch, Offset, TopicPartition
from quorumlog.wire.records.compression import Compression, check_lz4_frame
from quorumlog.wire.records.record import RECORD_BYTES_MIN

from ..compaction.batch_memory import COMPACTED_RECORD_BYTES
from ..log.scan import LocatedBatch
from ..settings import PartitionSettings

APPEND_TIME = "LogAppendTime"
COMPRESSION_MAX = 4  # zstd
GROWTH_ALLOWED = 4  # a batch may decompress to this many times `max.message.bytes`
COPIED_BYTES_MAX = 4 << 10  # to copy such a batch costs less than to write and send its pieces
_AFTER_CRC_FIELD = 21


class Overlap(BatchError):
    """The error for a fetched batch that begins before the end of the follower's log, and ends after it.

    The base offset of the follower's last batch is then damaged; no CRC covers that field.
    """

    def __init__(self, offset: Offset, reason: str) -> None:
        super().__init__(reason)
        self.offset = offset


def header_of(tp: TopicPartition, records: Buffer, config: TopicConfig) -> BatchHeader:
    """Parse the header of a produced batch. Raises ClusterError with Kafka's error code if it is malformed."""
    try:
        return read_header(records)
    except BatchError as error:
        if len(records) > config.max_message_bytes:
            raise _too_large(tp, len(records), config) from error
        is_short = len(records) < HEADER_SIZE
        code = ErrorCode.invalid_record if is_short or isinstance(error, InvalidBatch) else ErrorCode.corrupt_message
        raise ClusterError(code, f"{tp}: {error}") from error


def validate_batch(
    tp: TopicPartition, records: Buffer, header: BatchHeader, config: TopicConfig, *, by_coordinator: bool = False
) -> None:
    """Check that `records` is exactly one batch with a valid size, CRC and header. Raises ClusterError.

    The records inside are not read. With `by_coordinator`, the base offset, producer epoch and sequence are not checked.
    """
    size = header.batch_length + LENGTH_OVERHEAD
    attributes = header.attributes
    received = len(records)
    if received > config.max_message_bytes:
        raise _too_large(tp, received, config)
    if size > received:
        raise _invalid(tp, f"the batch is truncated: {received} of its {size} bytes were received")
    try:
        check_crc(records[:size], header)
    except CorruptBatch as error:
        raise ClusterError(ErrorCode.corrupt_message, f"{tp}: {error}") from error
    if size < received:
        raise _invalid(tp, f"{received} bytes of records hold more than a batch of {size}; exactly one is allowed")
    if header.record_count != header.last_offset_delta + 1 or header.record_count < 1:
        raise _invalid(
            tp,
            f"the record count {header.record_count} must be positive and match the last offset delta {header.last_offset_delta}",
        )
    if attributes & CONTROL:
        raise _invalid(tp, "a client may not write control batches")
    if attributes & TRANSACTIONAL and header.producer_id < 0:
        raise _invalid(tp, "a transactional batch needs a producer id")
    if attributes & COMPRESSION_MASK:
        _check_compressed(tp, records, header.compression)
    elif header.record_count * RECORD_BYTES_MIN > size - HEADER_SIZE:
        raise _invalid(tp, f"{header.record_count} records cannot fit into {size - HEADER_SIZE} bytes")
    if attributes & LOG_APPEND_TIME and config.message_timestamp_type == APPEND_TIME:
        raise ClusterError(ErrorCode.invalid_timestamp, f"{tp}: a producer may not set the timestamp type to LogAppendTime")
    if by_coordinator:
        return
    if header.base_offset:
        raise _invalid(tp, f"the base offset of a produced batch must be 0, not {header.base_offset}")
    if header.producer_id >= 0 and (header.producer_epoch < 0 or header.base_sequence < 0):
        raise _invalid(
            tp,
            f"producer {header.producer_id} sent a negative epoch ({header.producer_epoch}) or sequence ({header.base_sequence})",
        )


def admitted_bytes_max(config: TopicConfig, settings: PartitionSettings) -> int:
    """Return the size that a produced batch may have on this node, before and after decompression.

    Each replica must be able to read the records for compaction and deduplication, so such a topic cannot raise the limit.
    """
    bytes_max = settings.decompressed_bytes_max
    grown_bytes = GROWTH_ALLOWED * config.max_message_bytes
    if grown_bytes > bytes_max and not config.is_compacted and config.quorumlog_dedup_window_ms <= 0:
        bytes_max = grown_bytes
    return bytes_max if bytes_max < settings.batch_bytes_max else settings.batch_bytes_max


def too_large_for_node(tp: TopicPartition, size: int, settings: PartitionSettings) -> ClusterError:
    """Return the error for a batch that `max.message.bytes` allows, but `admitted_bytes_max` does not."""
    if size > settings.batch_bytes_max:
        limit = f"the leader's memory (memory_bytes) allows {settings.batch_bytes_max}"
    else:
        limit = f"a topic with compaction or deduplication allows {settings.decompressed_bytes_max}"
    return ClusterError(ErrorCode.message_too_large, f"{tp}: a batch of {size} bytes; {limit}")


def check_compactable(tp: TopicPartition, header: BatchHeader, settings: PartitionSettings) -> None:
    """Raise MESSAGE_TOO_LARGE if a batch has more records than the node's memory allows in a compacted topic."""
    count_max = settings.batch_bytes_max // COMPACTED_RECORD_BYTES
    if header.record_count > count_max:
        reason = f"{tp}: a batch of {header.record_count} records; the leader's memory (memory_bytes) can compact {count_max}"
        raise ClusterError(ErrorCode.message_too_large, reason)


def validate_fetched_batches(
    view: memoryview,
    end_offset: Offset,
    start_offset: Offset,
    last_epoch: LeaderEpoch,
    leader_epoch: LeaderEpoch,
    *,
    high_watermark: Offset,
) -> tuple[list[LocatedBatch], bool]:
    """Check the batches that a leader has sent. Return their positions and headers, and whether offsets are missing.

    Each batch must be valid and continue the log. Epochs must not fall, or exceed the leader's. Offsets may be missing only where
    a compaction may have removed them: below the leader's high watermark, or in earlier epochs, because a crash sets the high
    watermark back. The first batch of an empty log may begin before the log start offset, if records were deleted inside it.
    Raises BatchError.
    """
    expected = end_offset
    epoch = last_epoch
    if start_offset == end_offset and (first := read_header(view)).base_offset < end_offset < first.next_offset:
        expected = first.base_offset
    batches: list[LocatedBatch] = []
    has_gaps = False
    position = 0
    while position < view.nbytes:
        header = read_header(view, position)
        end = position + header.batch_length + LENGTH_OVERHEAD
        if end > view.nbytes:
            raise BatchError(f"truncated batch of {header.size} bytes at {position}, but only {view.nbytes - position} are there")
        check_crc(view[position:end], header)
        if expected < header.base_offset and (header.base_offset <= high_watermark or header.leader_epoch < leader_epoch):
            expected = header.base_offset
            has_gaps = True
        if header.base_offset != expected or not epoch <= header.leader_epoch <= leader_epoch:
            reason = (
                f"a batch at offset {header.base_offset} of epoch {header.leader_epoch}, "
                f"expected offset {expected}, epoch {epoch} to {leader_epoch}"
            )
            spans_log_end = not batches and start_offset <= header.base_offset < end_offset < header.next_offset
            raise Overlap(header.base_offset, reason) if spans_log_end else BatchError(reason)
        batches.append(LocatedBatch(position, header))
        position = end
        expected += header.last_offset_delta + 1
        epoch = header.leader_epoch
    return batches, has_gaps


def append_time_buffers(records: Buffer, header: BatchHeader, wall_ms: int) -> tuple[BatchHeader, list[Buffer]]:
    """Stamp a batch with `wall_ms` as its LogAppendTime, and return the new header and the buffers to store.

    The CRC is computed again. The records are not copied.
    """
    header = header._replace(attributes=header.attributes | LOG_APPEND_TIME, max_timestamp=wall_ms)
    rest = memoryview(records)[HEADER_SIZE:]
    head = HEADER.pack(*header)
    header = header._replace(crc=crc32c(rest, crc32c(head[_AFTER_CRC_FIELD:])))
    return header, [HEADER.pack(*header), rest]


def stored_buffers(records: Buffer, header: BatchHeader) -> list[Buffer]:
    """Return the buffers to store for a batch: its bytes, with the base offset and leader epoch taken from `header`."""
    prefix = PREFIX.pack(header.base_offset, header.batch_length, header.leader_epoch)
    if header.batch_length <= COPIED_BYTES_MAX:
        return [prefix + records[PREFIX.size :]]
    return [prefix, memoryview(records)[PREFIX.size :]]


def _too_large(tp: TopicPartition, size: int, config: TopicConfig) -> ClusterError:
    reason = f"{tp}: a batch of {size} bytes, max.message.bytes is {config.max_message_bytes}"
    return ClusterError(ErrorCode.message_too_large, reason)


def _check_compressed(tp: TopicPartition, records: Buffer, compression: int) -> None:
    """Refuse an unknown compression type, and lz4 frames that would permanently stop Kafka's Java consumers."""
    if compression > COMPRESSION_MAX:
        raise _invalid(tp, f"unknown compression type {compression}, the greatest is {COMPRESSION_MAX}")
    if compression == Compression.LZ4:
        try:
            check_lz4_frame(memoryview(records)[HEADER_SIZE:])
        except BatchError as error:
            raise _invalid(tp, str(error)) from error


def _invalid(tp: TopicPartition, reason: str) -> ClusterError:
    return ClusterError(ErrorCode.invalid_record, f"{tp}: {reason}")
