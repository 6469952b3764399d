"""The entries in which a log stores its delayed records, and what became of them.

An entry is a control batch without a producer, with one record. Its key is version int16 (0) and the kind, int16. Its value:

    PARKED      producer id int64 (-1: no transaction), compression uint8, then the compressed items
    MOVED       as PARKED: records that wait already, written again so that their old segments can be deleted
    DELIVERED   origins, int64 each
    CANCELLED   origins, int64 each
    SETTLED     for each PARKED entry whose transaction has ended: its offset int64, whether it was committed uint8
    FLOOR       offset int64: no entry below it has a record that waits

    item        origin int64, due ms int64 (-1: a cancellation), id size uint16, body size uint32, the id, the body
    target      partition int32, origin int64, due ms int64. From level 4 on, the body of a transaction's cancellation can have
                targets: the records that its commit cancels in any partition

The *origin* of a record is the offset in the response to its producer. PARKED and DELIVERED are *paired*: the leader appends
a batch of records directly after them. They count only if the next offset has the same leader epoch, because a failover can
separate the two. A mirror marks the pairs that count at its source as *copied*, by the base sequence 0 in the entry's header.
Its next leader copies the missing batch, so such an entry counts unless the end of the mirror, a control batch, follows it.
"""

import struct
from collections.abc import Iterable, Sequence
from dataclasses import replace
from enum import IntEnum
from typing import NamedTuple

from quorumlog.wire.batches import (
    HEADER_SIZE,
    LENGTH_OVERHEAD,
    MAGIC,
    NO_PRODUCER,
    NO_SEQUENCE,
    BatchError,
    BatchHeader,
    Buffer,
    check_crc,
    read_header,
)
from quorumlog.wire.delays import DELIVER_AT, DELIVER_CANCEL
from quorumlog.wire.ids import Offset
from quorumlog.wire.records.compression import Compression, compress, decompress
from quorumlog.wire.records.producer_reset import is_reset
from quorumlog.wire.records.record import Record, build_batch, iterate_records, keys_and_values, signed_varint
from quorumlog.wire.records.rewriting import rebuilt, with_header

VERSION = 0
CANCELLATION = -1  # as the due time of an item: it cancels records
NO_TRANSACTION = -1
FLOOR_BYTES_MAX = HEADER_SIZE + 24
ITEMS_BYTES_MAX = 1 << 31  # the leader has limited them
_KEY = struct.Struct(">hh")
_HEAD = struct.Struct(">qB")
_ITEM = struct.Struct(">qqHI")
_OFFSET = struct.Struct(">q")
_OUTCOME = struct.Struct(">q?")
_TARGET = struct.Struct(">iqq")


class EntryType(IntEnum):
    """The type of an entry of delayed records. The numbers are far from Kafka's types of control records, which count from 0."""

    PARKED = 0x5100
    MOVED = 0x5101
    DELIVERED = 0x5102
    CANCELLED = 0x5103
    SETTLED = 0x5104
    FLOOR = 0x5105


PAIRED = frozenset({EntryType.PARKED, EntryType.DELIVERED})


class Item(NamedTuple):
    """One element of a PARKED or MOVED entry: a whole delayed record, or the cancellation of the records with an id.

    `origin` is the offset in the response to its producer. A cancellation has `CANCELLATION` as its due time.
    """

    origin: Offset
    due_ms: int
    id: bytes  # empty: the record has none
    body: bytes  # key, value and headers, as in a batch


class CancellationTarget(NamedTuple):
    """A reference to a waiting record in any partition of the topic, which a cancellation removes.

    It includes the due time, so that it matches no other record if its offset is used again.
    """

    partition: int
    origin: Offset
    due_ms: int


class DelayEntry(NamedTuple):
    """A decoded control batch that changes the state of a partition's delayed records."""

    kind: EntryType
    items: Sequence[Item] = ()  # of PARKED and MOVED
    offsets: Sequence[Offset] = ()  # the origins of DELIVERED and CANCELLED, or the floor of FLOOR
    outcomes: Sequence[tuple[Offset, bool]] = ()  # of SETTLED: the offset of a PARKED entry, and whether it was committed
    producer_id: int = NO_TRANSACTION  # of a PARKED entry in a transaction


def is_entry(header: BatchHeader) -> bool:
    """Return whether a batch is an entry: a control batch that stores delayed records, or says what became of them."""
    return header.is_own_control and header.record_count > 0 and not is_reset(header)


def is_copied(header: BatchHeader) -> bool:
    """Return whether a mirror has flagged this PARKED or DELIVERED entry as one that took effect in the source cluster."""
    return header.base_sequence == 0


def as_copied(batch: Buffer, header: BatchHeader) -> bytes:
    """Return a copy of a PARKED or DELIVERED entry with base sequence 0, a mirror's flag that it took effect at the source."""
    return with_header(batch, header._replace(base_sequence=0))


def is_completed(entry: BatchHeader, following: BatchHeader) -> bool:
    """Return whether a PARKED or DELIVERED entry takes effect, because no failover has separated it from its batch of records.

    That is so if the `following` batch has the same leader epoch, or comes after a gap that compaction has left. If a mirror has
    flagged the entry (`is_copied`), any following batch but a control batch is sufficient.
    """
    if following.leader_epoch == entry.leader_epoch or following.base_offset > entry.next_offset:
        return True
    return is_copied(entry) and not following.is_control


def kind_of(batch: Buffer, header: BatchHeader) -> EntryType:
    """Return the kind of an entry, without decoding its value as `read_entry` does. Raises BatchError."""
    try:
        ((key, _),) = keys_and_values(batch, header, decompressed_bytes_max=header.size)
        return EntryType(_KEY.unpack(key or b"")[1])
    except (struct.error, ValueError) as error:
        raise BatchError(f"the entry of delayed records at offset {header.base_offset} is invalid: {error}") from error


def build_entry(entry: DelayEntry, wall_ms: int, compression: Compression = Compression.NONE) -> bytes:
    """Encode an entry as a control batch."""
    if entry.kind in (EntryType.PARKED, EntryType.MOVED):
        value = _HEAD.pack(entry.producer_id, compression) + compress(compression, _packed(entry.items))
    else:
        value = b"".join([*map(_OFFSET.pack, entry.offsets), *(_OUTCOME.pack(*outcome) for outcome in entry.outcomes)])
    return build_batch([Record(timestamp=wall_ms, key=_KEY.pack(VERSION, entry.kind), value=value)], is_control=True)


def read_entry(batch: Buffer) -> DelayEntry:
    """Verify the CRC of a control batch, and decode it as an entry of delayed records. Raises BatchError."""
    header = read_header(batch)
    check_crc(memoryview(batch)[: header.size], header)
    try:
        ((key, value),) = keys_and_values(batch, header, decompressed_bytes_max=header.size)
        kind = EntryType(_KEY.unpack(key or b"")[1])
        value = value or b""
        if kind in (EntryType.PARKED, EntryType.MOVED):
            producer_id, compression = _HEAD.unpack_from(value)
            data = decompress(compression, memoryview(value)[_HEAD.size :], bytes_max=ITEMS_BYTES_MAX)
            return DelayEntry(kind, _unpacked(bytes(data)), producer_id=producer_id)
        if kind is EntryType.SETTLED:
            return DelayEntry(kind, outcomes=list(_OUTCOME.iter_unpack(value)))
        return DelayEntry(kind, offsets=[offset for (offset,) in _OFFSET.iter_unpack(value)])
    except (struct.error, ValueError) as error:
        raise BatchError(f"the entry of delayed records at offset {header.base_offset} is invalid: {error}") from error


def floor_in(batch: Buffer) -> Offset | None:
    """Return the offset in a FLOOR entry, below which no entry has a waiting record; None for another or an unreadable entry."""
    try:
        entry = read_entry(batch) if len(batch) <= FLOOR_BYTES_MAX else None
    except BatchError:
        return None
    return entry.offsets[0] if entry is not None and entry.kind is EntryType.FLOOR else None


def encode_as_records(items: Sequence[Item], due_header: str) -> bytes:
    """Encode delayed records as the contents of a batch. Each gets a last header of this name, with its due time."""
    name = due_header.encode()
    pieces: list[bytes] = []
    for delta, item in enumerate(items):
        due = b"%d" % item.due_ms
        fields = b"".join(
            (b"\x00\x00", signed_varint(delta), item.body, signed_varint(len(name)), name, signed_varint(len(due)), due)
        )
        pieces += (signed_varint(len(fields)), fields)
    return b"".join(pieces)


def batch_of_records(data: bytes, count: int, wall_ms: int, compression: Compression, level: int | None = None) -> bytes:
    """Build a batch without a producer from the result of `encode_as_records`. Its records have the time `wall_ms`."""
    length = HEADER_SIZE - LENGTH_OVERHEAD
    header = BatchHeader(0, length, -1, MAGIC, 0, 0, count - 1, wall_ms, wall_ms, NO_PRODUCER, -1, NO_SEQUENCE, count)
    return rebuilt(header, data, record_count=count, newest_timestamp=wall_ms, compression=compression, level=level)


def as_sent(item: Item, time_ms: int) -> Record:
    """Return a delayed record or a cancellation with the headers that have the same effect in another topic."""
    if item.due_ms == CANCELLATION:
        return Record(item.origin, time_ms, headers=((DELIVER_CANCEL, item.id),))
    batch = batch_of_records(encode_as_records([item], DELIVER_AT), 1, time_ms, Compression.NONE)
    (record,) = iterate_records(batch, read_header(batch), decompressed_bytes_max=len(batch))
    return replace(record, offset=item.origin)


def encode_targets(targets: Iterable[CancellationTarget]) -> bytes:
    return b"".join([_TARGET.pack(*target) for target in targets])


def decode_targets(data: bytes) -> list[CancellationTarget]:
    return list(map(CancellationTarget._make, _TARGET.iter_unpack(data)))


def _packed(items: Iterable[Item]) -> bytes:
    """Serialize the items of an entry, without compression."""
    return b"".join(
        [_ITEM.pack(origin, due_ms, len(record_id), len(body)) + record_id + body for origin, due_ms, record_id, body in items]
    )


def _unpacked(data: bytes) -> list[Item]:
    """Parse the decompressed items of an entry."""
    items = []
    position = 0
    while position < len(data):
        origin, due_ms, id_size, body_size = _ITEM.unpack_from(data, position)
        body_at = position + _ITEM.size + id_size
        position = body_at + body_size
        items.append(Item(origin, due_ms, data[body_at - id_size : body_at], data[body_at:position]))
    return items
