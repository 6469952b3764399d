"""The control record that ends a transaction on one partition: all of it is committed, or none.

    key     version int16 (0), type int16: 0 ABORT, 1 COMMIT
    value   version int16 (0), coordinator epoch int32, and perhaps a note (partitions/remote/commits.py), which clients skip

It is alone in a batch with the attributes CONTROL and TRANSACTIONAL, the producer's id and epoch, and no sequence. Source:
Kafka protocol guide, "Control Records"; KIP-98.
"""

import struct
from typing import NamedTuple

from quorumlog.wire.batches import BatchError, BatchHeader, Buffer
from quorumlog.wire.records.record import Record, build_batch, keys_and_values

from ..ids import ProducerEpoch

VERSION = 0
ABORT, COMMIT = 0, 1
KEY = struct.Struct(">hh")
VALUE = struct.Struct(">hi")
CONTROL_BYTES_MAX = 1 << 10  # of the batch's only record, which is never compressed
NOTE_BYTES_MAX = CONTROL_BYTES_MAX - 32


class Marker(NamedTuple):
    """The content of a transaction marker: commit or abort, and the epoch of the coordinator that decided it."""

    is_commit: bool
    coordinator_epoch: int
    note: bytes = b""


def build_marker(marker: Marker, *, producer_id: int, producer_epoch: ProducerEpoch, wall_ms: int) -> bytes:
    """Build the control batch that ends a producer's transaction on one partition."""
    key = KEY.pack(VERSION, COMMIT if marker.is_commit else ABORT)
    record = Record(timestamp=wall_ms, key=key, value=VALUE.pack(VERSION, marker.coordinator_epoch) + marker.note)
    return build_batch([record], producer_id=producer_id, producer_epoch=producer_epoch, is_transactional=True, is_control=True)


def read_marker(batch: Buffer, header: BatchHeader) -> Marker | None:
    """Return the transaction marker in a control batch; None if the batch is of another type, emptied, or damaged."""
    try:
        for key, value in keys_and_values(batch, header, decompressed_bytes_max=CONTROL_BYTES_MAX):
            if key is None or value is None:
                return None
            kind: int = KEY.unpack_from(key)[1]
            epoch: int = VALUE.unpack_from(value)[1]
            return Marker(kind == COMMIT, epoch, value[VALUE.size :]) if kind in (ABORT, COMMIT) else None
    except BatchError, struct.error:
        return None
    return None
