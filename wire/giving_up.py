"""Encodes an operator's request to give up a corrupt range as an offset in DeleteRecords.

The request then needs the same permission as any deletion of records, and is audited as one. It goes to each node that has the
range. The offset is far below -1, so Kafka and older versions refuse it with OFFSET_OUT_OF_RANGE, and delete nothing.

It is also allowed for internal, protected and compacted topics: the records cannot be read anyway, and block those after them.
"""

from .ids import Offset

# Ends the `problem` of a replica's corrupt records if it cannot tell how a transaction has ended. Clients look for these words.
IN_DOUBT_WARNING = "so giving up may abort committed records outside the range"

_BASE = -(1 << 63)
_LIMIT = -(1 << 62)


def give_up_offset(start_offset: Offset) -> int:
    """Return the offset for DeleteRecords that gives up the corrupt range which begins at `start_offset`."""
    return _BASE + start_offset


def given_up_start(offset: int) -> Offset | None:
    """Return the start of the range that this offset of DeleteRecords gives up, or None if it is an ordinary offset."""
    return offset - _BASE if offset < _LIMIT else None
