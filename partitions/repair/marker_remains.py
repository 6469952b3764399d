"""Reads from the bytes of a corrupt range which of its batches were transaction markers. No I/O.

Any field of these batches may be wrong, so a conclusion needs the CRC, or several fields that agree.
"""

from collections.abc import Collection
from typing import NamedTuple

from crc32c import crc32c

from quorumlog.wire.batches import CRC_START, HEADER, HEADER_SIZE, NO_SEQUENCE, BatchHeader
from quorumlog.wire.ids import Offset
from quorumlog.wire.records.markers import ABORT, COMMIT, CONTROL_BYTES_MAX

from ..results import CorruptRange

REMAINS_BYTES_MAX = 4 << 20  # of a larger range, only the beginning is examined
MARKER_BYTES, TYPE_POSITION = 78, 69  # the size of a marker without a note, and the last byte of its record's key
_KEY_START, _VALUE_LENGTH = b"\x08\0\0\0", 12  # the bytes before and after the type


class RecognizedBatch(NamedTuple):
    """An invalid batch whose kind is known. If it was a marker, it has a producer id."""

    start_offset: Offset
    end_offset: Offset
    producer_id: int | None = None
    is_commit: bool = False


def recognize(corrupt: CorruptRange, remains: bytes, open_producers: Collection[int]) -> list[RecognizedBatch]:
    """Return the batches that can be recognized in the bytes of a range, as far as each header leads to the next one."""
    is_one_batch = corrupt.end_offset - corrupt.start_offset == 1
    if is_one_batch and len(remains) == MARKER_BYTES and (marker := _as_marker(remains, corrupt.start_offset, open_producers)):
        return [marker]
    is_size_known = corrupt.epoch_after >= 0 and corrupt.size > HEADER_SIZE  # no end of a file, and no hole of a partial repair
    if is_one_batch and is_size_known and not MARKER_BYTES <= corrupt.size <= HEADER_SIZE + CONTROL_BYTES_MAX:
        return [RecognizedBatch(corrupt.start_offset, corrupt.end_offset)]
    batches = []
    position, offset = 0, corrupt.start_offset
    while position + HEADER_SIZE <= len(remains):
        header = BatchHeader._make(HEADER.unpack_from(remains, position))
        end = position + header.size
        next_offset = corrupt.end_offset if end == corrupt.size else int.from_bytes(remains[end : end + 8])
        if header.size < HEADER_SIZE or not offset < next_offset == offset + header.last_offset_delta + 1 <= corrupt.end_offset:
            break
        has_fields_of_data = header.producer_id == header.producer_epoch == -1 or header.base_sequence >= 0
        if not header.is_control and has_fields_of_data and 0 < header.record_count <= next_offset - offset:
            batches.append(RecognizedBatch(offset, next_offset))
        elif header.size == MARKER_BYTES and (marker := _as_marker(remains[position:end], offset, open_producers)):
            batches.append(marker)
        position, offset = end, next_offset
    return batches


def _as_marker(batch: bytes, offset: Offset, open_producers: Collection[int]) -> RecognizedBatch | None:
    """Return the marker that these bytes were, or None. If only its producer id or its type is damaged, the CRC restores it."""
    if len(batch) != MARKER_BYTES or not batch[:TYPE_POSITION].endswith(_KEY_START) or batch[TYPE_POSITION + 1] != _VALUE_LENGTH:
        return None
    header = BatchHeader._make(HEADER.unpack_from(batch))
    if not header.is_control or header.base_sequence != NO_SEQUENCE:
        return None
    for producer_id in (header.producer_id, *open_producers):
        start = HEADER.pack(*header._replace(producer_id=producer_id))[CRC_START:] + batch[HEADER_SIZE:TYPE_POSITION]
        for kind in (ABORT, COMMIT):
            if producer_id >= 0 and crc32c(start + bytes([kind]) + batch[TYPE_POSITION + 1 :]) == header.crc:
                return RecognizedBatch(offset, offset + 1, producer_id, is_commit=kind == COMMIT)
    # The transaction's records may be lost, too. Zeros or random bytes do not result in a small positive id.
    is_id_plausible = header.producer_id in open_producers or 0 < header.producer_id < 1 << 32
    if is_id_plausible and batch[TYPE_POSITION] in (ABORT, COMMIT):
        return RecognizedBatch(offset, offset + 1, header.producer_id, is_commit=batch[TYPE_POSITION] == COMMIT)
    return None
