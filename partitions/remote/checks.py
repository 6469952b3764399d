"""The findings of the scrubber of a remote log, and the schedule by which it reads the objects. No I/O.

From level 4 on, the leader stores its findings for the next leader. The numbers are big-endian:

    findings  the last `quorumlog.scrub.request` that was met int64; for each range of lost offsets: start, end int64; the seal
"""

import struct
from collections.abc import Iterator
from dataclasses import dataclass, field

from quorumlog.host.ports import Buffer
from quorumlog.wire.ids import Offset

from .manifest import RemoteSegment
from .sealed import CorruptObject, add_seal, verify_and_strip_seal

MAGIC = b"QLC1"
RANGES_MAX = 64
_REQUEST = struct.Struct(">q")
_RANGE = struct.Struct(">qq")


@dataclass(frozen=True, slots=True)
class OffsetRanges:
    """An immutable set of offsets, stored as half-open ranges.

    Beyond `RANGES_MAX` ranges, the last ones are joined, so the set can contain more than was added.
    """

    bounds: tuple[tuple[Offset, Offset], ...] = ()  # (start, end), sorted; they neither overlap nor touch

    def __iter__(self) -> Iterator[tuple[Offset, Offset]]:
        return iter(self.bounds)

    def __bool__(self) -> bool:
        return bool(self.bounds)

    def __contains__(self, offset: Offset) -> bool:
        return any(start <= offset < end for start, end in self.bounds)

    def plus(self, *more: tuple[Offset, Offset]) -> OffsetRanges:
        """Return the union of this set and the given (start, end) ranges."""
        joined: list[tuple[Offset, Offset]] = []
        for start, end in sorted(pair for pair in (*self.bounds, *more) if pair[0] < pair[1]):
            if joined and (start <= joined[-1][1] or len(joined) == RANGES_MAX):
                joined[-1] = joined[-1][0], max(end, joined[-1][1])
            else:
                joined.append((start, end))
        return OffsetRanges(tuple(joined))

    def minus(self, start: Offset, end: Offset) -> OffsetRanges:
        """Return this set without the offsets from `start` to below `end`."""
        return OffsetRanges().plus(*(rest for low, high in self for rest in ((low, min(high, start)), (max(low, end), high))))


@dataclass(frozen=True, slots=True)
class ScrubFindings:
    """The results of scrubbing one remote log, which its leader stores for the next leader."""

    request_met: int = 0  # the last `quorumlog.scrub.request` that was completed
    lost: OffsetRanges = field(default_factory=OffsetRanges)  # offsets without an intact copy

    def encode(self) -> bytes:
        return add_seal([_REQUEST.pack(self.request_met), *(_RANGE.pack(*bounds) for bounds in self.lost)], MAGIC)


def decode_findings(data: Buffer) -> ScrubFindings:
    """Parse the object in which a leader has stored the scrubber's findings. Raises CorruptObject."""
    view = verify_and_strip_seal(data, MAGIC)
    try:
        return ScrubFindings(_REQUEST.unpack_from(view)[0], OffsetRanges().plus(*_RANGE.iter_unpack(view[_REQUEST.size :])))
    except struct.error as error:
        raise CorruptObject(str(error)) from error


def is_scrub_due(crc: int, *, from_ms: int, to_ms: int, interval_ms: int) -> bool:
    """Return whether the object with this CRC is scheduled for scrubbing between `from_ms` and `to_ms`.

    The CRC gives each object a fixed time in each interval. That spreads the reads, and a new leader needs no stored position.
    """
    return interval_ms > 0 and ((crc * interval_ms >> 32) - from_ms) % interval_ms < to_ms - from_ms


def span(segment: RemoteSegment) -> tuple[Offset, Offset]:
    """Return the range of offsets of a segment as (start, exclusive end)."""
    return segment.base_offset, segment.end_offset
