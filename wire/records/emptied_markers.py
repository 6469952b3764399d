"""Hides *emptied markers* from `read_committed` consumers. aiokafka and kafka-python fail on them (KAFKA-7467).

Kafka's compaction removes the record of a transaction marker and can keep its header, and a mirror copies that. Such a batch ends
no transaction, neither here nor in a client: Kafka empties it only when the batches of its transaction are gone. A filler for its
offset therefore means the same, and the list of aborted transactions needs no change.
"""

import struct
from collections.abc import Iterator, Sequence

from quorumlog.wire.batches import CONTROL, HEADER_SIZE, LENGTH_OVERHEAD, BatchError, Buffer, check_crc, read_header

from .rewriting import filler

REPLACED_MAX = 1_000  # for one partition of a response: they are replaced on the event loop
_EMPTY_LENGTH = HEADER_SIZE - LENGTH_OVERHEAD
_LENGTH_AND_ATTRIBUTES = struct.Struct(">8xi9xh")


def without_emptied_markers(buffers: Sequence[Buffer]) -> Sequence[Buffer]:
    """Return the batches with each emptied transaction marker replaced by a filler batch.

    The result ends early after REPLACED_MAX replacements.
    """
    result: list[Buffer] = []
    replaced = 0
    for buffer in buffers:
        start = 0
        for position in _emptied_marker_positions(buffer):
            view = memoryview(buffer)
            result += filter(len, (view[start:position], _replacement(view[position : position + HEADER_SIZE])))
            start = position + HEADER_SIZE
            replaced = replaced + 1
            if replaced == REPLACED_MAX:
                return result
        if start < len(buffer):
            result.append(memoryview(buffer)[start:] if start else buffer)
    return result if replaced else buffers


def _emptied_marker_positions(buffer: Buffer) -> Iterator[int]:
    """Yield the position of each control batch without records in the buffer.

    Every batch of every `read_committed` fetch passes here, so only two fields of each header are read.
    """
    position = 0
    last = len(buffer) - HEADER_SIZE
    unpack = _LENGTH_AND_ATTRIBUTES.unpack_from
    while position <= last:
        length, attributes = unpack(buffer, position)
        if length < _EMPTY_LENGTH:
            return
        if length == _EMPTY_LENGTH and attributes & CONTROL:
            yield position
        position += LENGTH_OVERHEAD + length


def _replacement(batch: Buffer) -> Buffer:
    """Return a filler for the offsets of an emptied marker. A damaged batch is kept, so that the consumer notices it."""
    try:
        header = read_header(batch)
        check_crc(batch, header)
    except BatchError:
        return batch
    return filler(header.base_offset, header.next_offset, header.leader_epoch)
