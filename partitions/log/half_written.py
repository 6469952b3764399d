"""Distinguishes a batch that was never written completely from one that was damaged later."""

import struct
from collections.abc import Iterator

from crc32c import crc32c

from quorumlog.host.ports import StorageError
from quorumlog.wire.batches import CRC_START, HEADER_SIZE, BatchError, BatchHeader, read_header
from quorumlog.wire.ids import Offset

from .scan import DamagedBatch

REMAINDER_BYTES_MAX = 64 << 20  # a longer remainder is not examined
_OFFSET = struct.Struct(">q")


def is_half_written(bad: DamagedBatch, segment_bytes: int | None = None) -> bool:
    """Return whether an invalid batch is a torn write: its segment ends inside the batch, or just before it.

    That is what remains when a process dies during a write, and in most cases after a power failure. The missing bytes were never
    synced, so neither this batch nor a later one was acknowledged. Any other invalid batch may have been synced.

    `segment_bytes` is the size limit of a segment with more than one batch.
    """
    size = bad.segment.size - bad.position
    if size < HEADER_SIZE:  # corruption changes bytes, but does not shorten a file
        return True
    try:
        header = read_header(bad.segment.read(bad.position, HEADER_SIZE))
        if header.base_offset != bad.offset or header.size <= size or size > REMAINDER_BYTES_MAX:
            return False
        if segment_bytes is not None and 0 < bad.position <= segment_bytes < bad.position + header.size:
            return False  # such a batch would have begun a new segment, so its length field is corrupt
        return not _is_whole(bad.segment.read(bad.position, size), header)
    except BatchError, StorageError:
        return False


def _is_whole(remainder: bytes, header: BatchHeader) -> bool:
    """Return whether the batch's CRC matches with a shorter length. No CRC covers the length field, so it may be corrupt."""
    crc = 0
    start = CRC_START
    for end in _possible_ends(remainder, header.next_offset):
        crc = crc32c(memoryview(remainder)[start:end], crc)
        start = end
        if crc == header.crc:
            return True
    return False


def _possible_ends(remainder: bytes, next_offset: Offset) -> Iterator[int]:
    """Yield the positions at which the batch could end: each occurrence of the next base offset, and the end of the file."""
    position = remainder.find(_OFFSET.pack(next_offset), HEADER_SIZE)
    while position >= 0:
        yield position
        position = remainder.find(_OFFSET.pack(next_offset), position + 1)
    yield len(remainder)
