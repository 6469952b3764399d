"""A snapshot of a shard's log: the last committed record of each key below an offset, as a perfect compaction would leave them.

A shard that replays the snapshot, and then the log from that offset on, gets the same state as from the whole log. The snapshot
knows nothing of what the records mean, so it serves groups and transactions alike, and a follower can make it.

    uint32    CRC-32C of all that follows, big-endian
    ...       a MessagePack array: the format's version, the fields of `Origin`, and the parts
    a part    a MessagePack array of [key, value, whether a transaction has written it], in the order of the log
"""

from collections.abc import Iterator, Sequence
from itertools import islice
from struct import Struct
from typing import NamedTuple, Protocol
from uuid import UUID

from crc32c import crc32c
from msgspec import DecodeError, Raw, msgpack

from quorumlog.wire.ids import LeaderEpoch, Offset

VERSION = 1
CRC = Struct(">I")
PART_RECORDS = 250  # are encoded or replayed in one step
NO_PRODUCER = -1  # stands for the producers of all committed transactions

Entry = tuple[bytes, bytes, bool]


class ReplayTarget(Protocol):
    """The interface through which a shard receives the records and transaction markers of its log while it is loaded."""

    def replay(self, key: bytes, value: bytes | None) -> None: ...
    def replay_for(self, producer_id: int, key: bytes, value: bytes | None) -> None: ...
    def replay_end(self, producer_id: int, *, is_commit: bool) -> None: ...


class Origin(NamedTuple):
    """The part of a log that a snapshot stands for."""

    topic_id: UUID
    partition: int
    start_offset: Offset
    end_offset: Offset
    # The last committed record at that time. All transactions with records below `end_offset` had ended by then.
    last_offset: Offset
    last_epoch: LeaderEpoch


class Snapshot(NamedTuple):
    origin: Origin
    parts: Sequence[Raw]


_FILE = msgpack.Decoder(tuple[int, Origin, list[Raw]])
_PART = msgpack.Decoder(list[Entry])


def encode_snapshot(snapshot: Snapshot) -> bytes:
    body = msgpack.encode((VERSION, *snapshot))
    return CRC.pack(crc32c(body)) + body


def decode_snapshot(data: bytes) -> Snapshot | None:
    """Return the snapshot in a file's bytes, or None if they are damaged or have another version."""
    body = memoryview(data)[CRC.size :]
    if data[: CRC.size] != CRC.pack(crc32c(body)):
        return None
    try:
        version, origin, parts = _FILE.decode(body)
    except DecodeError:
        return None
    return Snapshot(origin, parts) if version == VERSION else None


def replay_part(part: Raw, shard: ReplayTarget) -> None:
    """Replay the records of one part of a snapshot into a shard."""
    for key, value, is_transactional in _PART.decode(part):
        if is_transactional:
            shard.replay_for(NO_PRODUCER, key, value)
            shard.replay_end(NO_PRODUCER, is_commit=True)
        else:
            shard.replay(key, value)


class LiveRecords:
    """The last value of each key, in the order of the log, while a snapshot is being made."""

    def __init__(self) -> None:
        self._entries: dict[bytes, Entry] = {}

    def add_part(self, part: Raw) -> None:
        """Add the records of one part of the previous snapshot."""
        self._entries.update((entry[0], entry) for entry in _PART.decode(part))

    def add(self, key: bytes, value: bytes | None, *, is_transactional: bool) -> None:
        """Add the next record of the log, which must be committed. A tombstone removes its key."""
        self._entries.pop(key, None)
        if value is not None:
            self._entries[key] = key, value, is_transactional

    def take_parts(self) -> Iterator[Raw]:
        """Yield the encoded parts, and free their records meanwhile."""
        keys = iter(list(self._entries))
        while entries := [self._entries.pop(key) for key in islice(keys, PART_RECORDS)]:
            yield Raw(msgpack.encode(entries))
