"""Decides which bytes replace a corrupt range: copies from other replicas, or empty batches if it is given up. No I/O.

Two logs that have a batch with the same offset and leader epoch have the same batch (Raft's log matching, KIP-101). So any
replica's copy can be used, in sync or not, if its epoch is the one that this log has recorded.

That does not hold after a compaction. A copy that is compacted further may lack a tombstone that this log still needs, and one
that is compacted less may bring back a key whose tombstone this log has removed. So it must then have exactly the range's size.
"""

import struct
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple

from quorumlog.host.ports import Buffer
from quorumlog.wire.batches import CRC_START, HEADER_SIZE, BatchError, BatchHeader, check_crc, iterate_headers
from quorumlog.wire.ids import LeaderEpoch, Offset
from quorumlog.wire.records.rewriting import filler

from ..log.epochs import UNDEFINED_EPOCH
from ..log.survey import StoredSegment
from ..results import CorruptRange
from .lost_markers import LostMarker

STILL_MISSING = bytes(HEADER_SIZE)  # no valid batch, so the offsets that it stands for remain a corrupt range
OFFSETS_PER_BATCH_MAX = 2**31 - 1
_HEADER_START = struct.Struct(">qiibI")  # offset, length, leader epoch, magic, CRC


class Copy(NamedTuple):
    """One batch with a valid CRC that another replica or the bucket has sent."""

    header: BatchHeader
    data: Buffer


def usable_copies(segment: StoredSegment, corrupt: CorruptRange, batches: bytes, remains: bytes) -> list[Copy]:
    """Return those of the batches that are valid, lie within the range, and are of this log's history.

    `remains` are the range's first bytes, up to the end of the CRC.
    """
    copies = []
    with suppress(BatchError):
        for position, header in iterate_headers(batches):
            data = memoryview(batches)[position : position + header.size]
            check_crc(data, header)
            is_inside = corrupt.start_offset <= header.base_offset and header.next_offset <= corrupt.end_offset
            if is_inside and _is_of_this_history(segment, corrupt, header, remains):
                copies.append(Copy(header, data))
    return copies


def is_exact(corrupt: CorruptRange, copies: Sequence[Copy]) -> bool:
    return bool(copies) and sum(copy.header.size for copy in copies) == corrupt.size


def merged(known: Sequence[Copy], more: Iterable[Copy]) -> list[Copy]:
    """Return the known copies together with those of `more` that overlap none of them, in the order of their offsets."""
    result: list[Copy] = []
    index = 0
    for copy in more:
        while index < len(known) and known[index].header.next_offset <= copy.header.base_offset:
            result.append(known[index])
            index += 1
        is_before_next = index == len(known) or copy.header.next_offset <= known[index].header.base_offset
        if is_before_next and (not result or result[-1].header.next_offset <= copy.header.base_offset):
            result.append(copy)
    return [*result, *known[index:]]


def salvaged(known: Sequence[Copy], more: Sequence[Copy]) -> list[Copy]:
    """Return `merged`, but prefer batches with records: an empty one may stand for what its replica has given up."""
    with_records = merged(
        [copy for copy in known if copy.header.record_count], [copy for copy in more if copy.header.record_count]
    )
    return merged(merged(with_records, known), more)


def missing_offsets(corrupt: CorruptRange, copies: Sequence[Copy]) -> list[tuple[Offset, Offset]]:
    """Return the start and end of each part of the range for which there is no copy."""
    starts = [corrupt.start_offset, *(copy.header.next_offset for copy in copies)]
    ends = [*(copy.header.base_offset for copy in copies), corrupt.end_offset]
    return [(start, end) for start, end in zip(starts, ends, strict=True) if start < end]


def patch_of_copies(corrupt: CorruptRange, copies: Sequence[Copy]) -> list[Buffer]:
    """Return the bytes for a range of which some or all batches were found. What is missing remains corrupt."""
    holes: list[tuple[Offset, Buffer]] = [(start, STILL_MISSING) for start, _ in missing_offsets(corrupt, copies)]
    return _in_order(copies, holes)


def patch_giving_up(
    segment: StoredSegment, corrupt: CorruptRange, copies: Sequence[Copy], markers: Sequence[LostMarker]
) -> list[Buffer]:
    """Return the bytes for a range that is given up: the copies that there are, the markers, and empty batches for the rest."""
    missing = missing_offsets(corrupt, copies)
    marker_at = {marker.offset: marker for marker in markers}
    fillers: list[tuple[Offset, Buffer]] = []
    for start_offset, end_offset in missing:
        offset = start_offset
        while offset < end_offset:
            epoch, epoch_end = _epoch_and_end(segment, corrupt, offset)
            if offset in marker_at:
                next_offset = offset + 1
                fillers.append((offset, marker_at[offset].build(epoch)))
            else:
                later_markers = (marker_offset for marker_offset in marker_at if marker_offset > offset)
                next_offset = min(end_offset, epoch_end, offset + OFFSETS_PER_BATCH_MAX, *later_markers)
                fillers.append((offset, filler(offset, next_offset, epoch)))
            offset = next_offset
    return _in_order(copies, fillers)


def _is_of_this_history(segment: StoredSegment, corrupt: CorruptRange, header: BatchHeader, remains: bytes) -> bool:
    """Return whether a copy has the leader epoch of the lost batch.

    The epoch may not be recorded, after a crash or the loss of the store. A copy in the epoch of the next valid batch is then
    right, because one leader has written both. Any other one must agree with what remains of the range's first header.
    """
    recorded = segment.epoch_at(header.base_offset)
    if recorded != UNDEFINED_EPOCH:
        return header.leader_epoch == recorded
    if header.leader_epoch == corrupt.epoch_after:
        return True
    if len(remains) < CRC_START:
        return False
    base_offset, _, leader_epoch, _, crc = _HEADER_START.unpack(remains)
    has_same_crc = header.base_offset == corrupt.start_offset and crc == header.crc
    return has_same_crc or (base_offset, leader_epoch) == (header.base_offset, header.leader_epoch) != (0, 0)


def _epoch_and_end(segment: StoredSegment, corrupt: CorruptRange, offset: Offset) -> tuple[LeaderEpoch, Offset]:
    """Return the leader epoch of a lost offset, and where it ends. If it is not recorded, the last known one continues."""
    epoch, end_offset = segment.epochs.epoch_and_end_at(offset)
    return max(epoch, corrupt.epoch_before, 0), end_offset


def _in_order(copies: Sequence[Copy], others: Sequence[tuple[Offset, Buffer]]) -> list[Buffer]:
    pieces = [*((copy.header.base_offset, copy.data) for copy in copies), *others]
    return [data for _, data in sorted(pieces, key=lambda piece: piece[0])]
