"""Counts the records that a consumer would get from one offset on."""

from contextlib import suppress
from dataclasses import dataclass

from quorumlog.partitions.results import ReadResult
from quorumlog.wire.batches import BatchError, BatchHeader, Buffer, iterate_headers
from quorumlog.wire.ids import Offset
from quorumlog.wire.records.record import iterate_records

DECOMPRESSED_BYTES_MAX = 4 << 20
PRECISION_MS = 1000  # a batch that spans less time is not decoded for a timestamp


@dataclass(slots=True)
class Tally:
    """A running count of the records that a consumer would get from a starting offset on.

    The leader keeps it while a group stays at that offset, so that no batch is read twice for the group.
    """

    offset: Offset  # the next offset to read
    records: int = 0  # counted from the starting offset up to `offset`
    first_ms: int = -1  # the timestamp of the first record; -1 until one is found
    reads: int = 0  # the number of reads, from the one that found the first record on

    def add(self, read: ReadResult) -> None:
        """Count the records of a read that are at or after `offset`, without control batches and aborted ones, and advance."""
        for buffer in read.buffers:
            for position, header in iterate_headers(buffer):
                if header.next_offset > self.offset and not header.is_control and not read.is_aborted(header):
                    batch = memoryview(buffer)[position : position + header.size]
                    count = _records_from(self.offset, batch, header)
                    if count and not self.records:
                        self.first_ms = _timestamp_at(self.offset, batch, header)
                    self.records += count
        self.offset = max(self.offset, read.next_offset)
        self.reads += self.records > 0

    def records_to(self, end: Offset) -> int:
        """Return the number of records up to `end`, in which each offset that was not read yet counts as one record."""
        return self.records + max(0, end - self.offset)


def _records_from(offset: Offset, batch: Buffer, header: BatchHeader) -> int:
    """Return the number of the batch's records at or after `offset`. Decode the batch only if compaction has left holes."""
    has_holes = 0 < header.record_count <= header.last_offset_delta
    if has_holes and offset > header.base_offset:
        with suppress(BatchError):
            records = iterate_records(batch, header, decompressed_bytes_max=DECOMPRESSED_BYTES_MAX)
            return sum(record.offset >= offset for record in records)
    return min(header.record_count, header.next_offset - offset)


def _timestamp_at(offset: Offset, batch: Buffer, header: BatchHeader) -> int:
    """Return the timestamp of the batch's first record at or after `offset`, to within `PRECISION_MS`."""
    if abs(header.max_timestamp - header.base_timestamp) > PRECISION_MS:
        with suppress(BatchError):
            records = iterate_records(batch, header, decompressed_bytes_max=DECOMPRESSED_BYTES_MAX)
            return next((record.timestamp for record in records if record.offset >= offset), header.max_timestamp)
    return header.max_timestamp
