"""Lets a consumer advance past offsets without records, in a form that its library accepts (docs/architecture/produce.md).

Several clients fail on a response that has only batches without records. They get a *placeholder* instead, which is never stored.
It is a batch without a producer that ends at the last of these offsets, and has their last leader epoch. Its one record has the
key version int16 (0), type int16 (0x5300), and a value of six zeros. It has two forms:

- Current clients get a control batch at that offset. They skip a control record of an unknown type.
- Old clients may give a control record to the application. They get an ordinary batch whose record lies just before the requested
  offset. Every client skips such a record, because each first batch of a response can have some.

For example, a consumer fetches offset 12, and gets only an emptied batch with the offsets 10 to 14. For a current client, that
becomes a control batch at 14. For an old client, it becomes a batch from 11 to 14 with one record, at 11. Both continue at 15.
"""

import struct
from collections.abc import Sequence

from quorumlog.wire.batches import (
    CONTROL,
    HEADER_SIZE,
    LENGTH_OVERHEAD,
    BatchError,
    BatchHeader,
    Buffer,
    iterate_headers,
    read_header,
)
from quorumlog.wire.ids import Offset

from .compression import decompress
from .record import Record, build_batch, walk_records
from .rewriting import with_header

KEY = struct.pack(">hh", 0, 0x5300)
VALUE = bytes(6)  # as long as a transaction marker's: old versions of sarama parse it before they look at the type
PARSED_BYTES_MAX, PARSED_RECORDS_MAX = 1 << 20, 10_000  # for one response: they are parsed on the event loop
DELTA_MAX = 2**31 - 1
_COUNTS = struct.Struct(">8xi9xhi30xi")  # of a header: the length, the attributes, the last offset delta, and the record count

assert _COUNTS.size == HEADER_SIZE


class Placeholders:
    """Replaces batches without records by placeholders in one Fetch response, with a budget for parsing records."""

    def __init__(self, *, for_old_client: bool = False) -> None:
        self._for_old_client = for_old_client
        self._bytes_left = PARSED_BYTES_MAX
        self._records_left = PARSED_RECORDS_MAX

    def batches_to_send(self, buffers: Sequence[Buffer], offset: Offset, *, is_at_end: bool = False) -> Sequence[Buffer]:
        """Return the batches to send for a fetch at `offset`: these, or a placeholder if they have no record at or after it.

        A placeholder is a made-up batch whose one record the consumer skips, which moves it past the offsets without records.

        If nothing can be read after them (`is_at_end`), the batches end with their last record. The consumer then fetches the
        remaining offsets, and gets a placeholder: only a record moves the position that librdkafka reports and commits.
        An old client gets no batch without records at all.
        """
        checks_all = is_at_end or self._for_old_client
        if self._are_ordinary(buffers, checks_all):
            return buffers
        try:
            return self._trimmed_or_placeholder(buffers, offset, checks_all)
        except BatchError:
            self._bytes_left = 0
            return buffers

    def _are_ordinary(self, buffers: Sequence[Buffer], checks_all: bool) -> bool:
        """Return whether the first batch, or with `checks_all` every batch, has a record at each of its offsets.

        For an old client, a control batch also gives False. Every response passes here, so this must be fast.
        """
        unusual_attributes = CONTROL if self._for_old_client else 0
        for buffer in buffers:
            position = 0
            last = len(buffer) - HEADER_SIZE
            while position <= last:
                length, attributes, last_offset_delta, record_count = _COUNTS.unpack_from(buffer, position)
                if record_count <= last_offset_delta or attributes & unusual_attributes or length <= 0:
                    return False
                if not checks_all:
                    return True
                position += LENGTH_OVERHEAD + length
        return True

    def _trimmed_or_placeholder(self, buffers: Sequence[Buffer], offset: Offset, checks_all: bool) -> Sequence[Buffer]:
        """Drop the batches without records and end the last one at its last record, or return a placeholder if none is left.

        Unless `checks_all`, the buffers are returned unchanged if a batch with records begins at or after `offset`.
        """
        kept: list[Buffer] = []
        for buffer in buffers:
            for position, last in iterate_headers(buffer):
                if self._has_records(last):
                    if last.base_offset >= offset and not checks_all:
                        return buffers
                    kept.append(memoryview(buffer)[position : position + last.size])
        if kept and (end := self._last_record_in(kept[-1])) >= offset:
            return [b"".join([*kept[:-1], _ending_at(kept[-1], end)])]
        return [_old_placeholder(offset, last) if self._for_old_client else _placeholder(last)]

    def _has_records(self, header: BatchHeader) -> bool:
        """Return whether the batch has records to send. Our own control batches do not count for an old client.

        Such a client might not skip them.
        """
        return header.record_count > 0 and not (self._for_old_client and header.is_own_control)

    def _last_record_in(self, batch: Buffer) -> Offset:
        """Return the offset of the last record that compaction or deduplication has left in the batch.

        If the batch is too large to parse, return its last offset.
        """
        header = read_header(batch)
        payload = batch[HEADER_SIZE:]
        is_full = header.record_count > header.last_offset_delta
        if is_full or len(payload) > self._bytes_left or header.record_count > self._records_left:
            return header.last_offset
        self._records_left -= header.record_count
        data = bytes(decompress(header.compression, payload, bytes_max=self._bytes_left))
        self._bytes_left -= len(data)
        return Offset(header.base_offset + max(record.offset_delta for record in walk_records(data, header)))


def _placeholder(last: BatchHeader) -> bytes:
    """Build the placeholder for a current client: a control batch at the last offset of `last`."""
    record = Record(offset=last.last_offset, timestamp=last.max_timestamp, key=KEY, value=VALUE)
    return build_batch([record], leader_epoch=last.leader_epoch, is_control=True)


def _old_placeholder(requested: Offset, last: BatchHeader) -> Buffer:
    """Build the placeholder for an old client: a batch that ends with `last`, and has its record just before `requested`."""
    record = Record(offset=requested - 1, timestamp=last.max_timestamp, key=KEY, value=VALUE)
    batch = build_batch([record], leader_epoch=last.leader_epoch)
    return _ending_at(batch, min(last.last_offset, record.offset + DELTA_MAX))


def _ending_at(batch: Buffer, last_offset: int) -> Buffer:
    """Return the batch with the last offset in its header set to `last_offset`."""
    header = read_header(batch)
    if header.last_offset == last_offset:
        return batch
    return with_header(batch, header._replace(last_offset_delta=last_offset - header.base_offset))
