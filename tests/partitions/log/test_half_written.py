"""Tests of `is_half_written`, which distinguishes a partly written batch from a corrupted complete one."""

import struct
from types import SimpleNamespace
from typing import Any, cast

from quorumlog.partitions.log.half_written import is_half_written
from quorumlog.partitions.log.scan import DamagedBatch
from quorumlog.wire.records.record import Record, build_batch

BATCH = bytes(build_batch([Record(offset=0, timestamp=1, key=None, value=b"value" * 20)]))
BEFORE = 500
LENGTH = slice(8, 12)  # of a batch header


def ends_with(data: bytes) -> DamagedBatch:
    """Return a `DamagedBatch` that points at `data`, placed at the end of a fake segment."""
    segment = SimpleNamespace(path="log", size=BEFORE + len(data), read=lambda position, size: data[position - BEFORE :][:size])
    return DamagedBatch(cast(Any, segment), BEFORE, 0, "not valid")


def test_a_batch_prefix_counts_as_half_written() -> None:
    assert is_half_written(ends_with(BATCH[:100]), segment_bytes=1000)


def test_a_batch_with_an_impossible_length_is_not_half_written() -> None:
    """A corrupt batch whose length field would overrun the segment size limit does not count as half written.

    A second byte is also corrupt, so that the CRC matches with no length.
    """
    rotten = bytearray(BATCH)
    rotten[LENGTH] = struct.pack(">i", 700)
    rotten[-1] ^= 1
    assert not is_half_written(ends_with(bytes(rotten)), segment_bytes=1000)
    assert is_half_written(ends_with(bytes(rotten)), segment_bytes=2000), "it cannot be distinguished"
