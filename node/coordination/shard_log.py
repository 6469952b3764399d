"""The records of a shard as batches of its partition: for logging, for loading a shard, and for its snapshots."""

from collections.abc import Iterator, Sequence

from quorumlog.coordinators.results import LogRecord, TransactionalWriter
from quorumlog.coordinators.snapshot import LiveRecords, ReplayTarget
from quorumlog.host.ports import Buffer
from quorumlog.partitions.results import ReadResult
from quorumlog.wire.batches import BatchError, BatchHeader, check_crc, iterate_headers
from quorumlog.wire.records.markers import read_marker
from quorumlog.wire.records.record import Record, build_batch, keys_and_values

BATCH_OVERHEAD = 61
RECORD_OVERHEAD = 40  # the most that lengths, deltas and the other fields of a record take
DECOMPRESSED_BYTES_MAX = 256 << 20  # of one batch: none is compressed, unless an operator changes the topic's setting


def record_bytes_max(batch_bytes_max: int) -> int:
    """Return the largest combined size of key and value with which one record still fits into a batch."""
    return batch_bytes_max - BATCH_OVERHEAD - RECORD_OVERHEAD


def batches_of(
    records: Sequence[LogRecord], *, wall_ms: int, bytes_max: int, writer: TransactionalWriter | None = None
) -> Iterator[bytes]:
    """Encode a shard's records, in order, into as few batches of at most `bytes_max` as possible.

    A record that is too large gets its own batch, which the partition refuses. With a `writer`, the batches are transactional.
    """
    chosen: list[Record] = []
    size = BATCH_OVERHEAD
    for record in records:
        record_size = RECORD_OVERHEAD + len(record.key) + len(record.value or b"")
        if chosen and size + record_size > bytes_max:
            yield _batch(chosen, writer)
            chosen = []
            size = BATCH_OVERHEAD
        chosen.append(Record(offset=len(chosen), timestamp=wall_ms, key=record.key, value=record.value))
        size += record_size
    if chosen:
        yield _batch(chosen, writer)


def _batch(records: Sequence[Record], writer: TransactionalWriter | None) -> bytes:
    if writer is None:
        return build_batch(records)
    return build_batch(records, producer_id=writer.producer_id, producer_epoch=writer.producer_epoch, is_transactional=True)


def replay_batches(buffers: Sequence[Buffer], shard: ReplayTarget) -> None:
    """Replay batches: plain records, records of transactions, and the markers that end these. Raises BatchError."""
    for buffer in buffers:
        view = memoryview(buffer)
        for position, header in iterate_headers(view):
            batch = view[position : position + header.size]
            check_crc(batch, header)
            if header.is_control:
                if (marker := read_marker(batch, header)) is not None:
                    shard.replay_end(header.producer_id, is_commit=marker.is_commit)
            elif header.is_transactional:
                for key, value in _records(batch, header):
                    shard.replay_for(header.producer_id, key, value)
            else:
                replay = shard.replay
                for key, value in _records(batch, header):
                    replay(key, value)


def add_committed(read: ReadResult, live: LiveRecords) -> None:
    """Add the records of batches below the last stable offset, except those of aborted transactions. Raises BatchError."""
    for buffer in read.buffers:
        view = memoryview(buffer)
        for position, header in iterate_headers(view):
            if header.is_control or read.is_aborted(header):
                continue
            batch = view[position : position + header.size]
            check_crc(batch, header)
            is_transactional = header.is_transactional
            for key, value in _records(batch, header):
                live.add(key, value, is_transactional=is_transactional)


def _records(batch: Buffer, header: BatchHeader) -> Iterator[tuple[bytes, bytes | None]]:
    """Yield the key and value of each record of a batch. Raises BatchError if a record has no key."""
    for key, value in keys_and_values(batch, header, decompressed_bytes_max=DECOMPRESSED_BYTES_MAX):
        if key is None:
            raise BatchError(f"batch at offset {header.base_offset} has a record without a key")
        yield key, value
