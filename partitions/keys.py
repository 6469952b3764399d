"""The keys and values that a partition keeps in the node's store. Most can be rebuilt from the segments (`log/rebuild.py`).

A key is `part/`, the topic id (16 bytes), the partition (uint32), one byte for the kind, and what distinguishes keys of a kind.
Numbers are big-endian, so the store sorts them numerically. The topic id comes first, so a topic that is deleted and created
again shares no key with the old one. One `delete_range` of a partition's prefix removes all its keys.

    kind  suffix               value                                               lifetime
    c     -                    CHECKPOINT: version, recovery point, high           rewritten with each flush
                               watermark, truncation count
    l     -                    LOG_START: version, offset                          rewritten when the start rises
    g     -                    LOG_START: a log start that is only inferred from   from the loss of the stored start
                               the name of the first segment                       until a leader's is known
    t     -                    TRUNCATION: version, truncation count, offset       rewritten with each truncation
    s     base offset int64    SEGMENT: version, size, next offset, max            written at roll and close, until the
                               timestamp ms, created ms                            segment is deleted
    i     first offset int64   a block of the index (see index.py)                 until retention or truncation
    e     leader epoch uint32  EPOCH: first offset of the epoch                    until retention or truncation
    p     offset int64         producers as they were before `offset` (see         the newest few, and one per segment
                               states.py)
    b     producer id int64    version 0.6: a copy of a producer of the snapshot   until the log is opened again
    z     see stored.py        the producers that do not fit the memory            until they expire, or truncation
    k     -                    COMPACTION: version, whether batches may be         from the first compaction on, here or
                               missing between others, end of the clean part,      at a leader that was copied
                               when the last pass ended (ms), the last request
                               that was met
    n     -                    PURGES: version, end of purges, copy, end of gaps   written with `k`
                               (-1: unknown), leader epoch and count of the
                               copied log (-1: none); then the value of `k`
    o     -                    GIVEN_UP, repeated: start and end of offsets        from the first range that is given up
    x     -                    SWAP: version, base offset and end of the segments  from the switch to the new segment until
                               that a compacted segment replaces                   the files are renamed and deleted
    a     marker offset int64  an aborted transaction (see aborted.py)             until retention or truncation
    j     -                    the reason for a torn tail, as text                 from a damaged journal until the
                                                                                   next truncation
    u     -                    UNCOMPARED: version, the last leader epoch that     from then on
                               may have begun without committed records
    v     -                    SCRUB: version, how far the segments are checked    from the first check on
                               in this pass (-1: no pass is under way), when the
                               last pass began (ms), the request that it meets
    q     -                    the result of the last comparison of the replicas,  from the leader's first search on
                               as JSON (see differences.py)
    d     offset int64         ids of events that were learned before `offset`,    until they have left the window, or
                               since the chunk before (see chunks.py)              truncation
    h, m  see dedup/index.py   the index of the event ids that do not fit the      until they have left the window
                               memory, and its summary
    w, f  offset int64         an entry of delayed records (delays/index.py)       until retention or truncation
    y     see delays/table.py  the delayed records that wait                        until they are delivered
    r     y, then as for y     those in the object store (remote/stranded.py)      until they are moved

The store makes its writes durable in order, so a power failure leaves an older state of these keys, never a mixed one. A state
that is older than the log is harmless: recovery then scans more. The checkpoint is never newer than the log, because it is
written after the data is synced. Recovery truncates the other keys to the end of the log before anything is appended.
"""

import struct
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import NamedTuple
from uuid import UUID

from quorumlog.host.ports import KVStore, WriteBatch
from quorumlog.wire.ids import LeaderEpoch, Offset
from quorumlog.wire.values import Value

VERSION = 1
CHECKPOINT = struct.Struct(">BqqQ")
LOG_START = struct.Struct(">Bq")
TRUNCATION = struct.Struct(">BQq")
SEGMENT = struct.Struct(">Bqqqq")
EPOCH = struct.Struct(">q")
COMPACTION = struct.Struct(">BBqqq")
PURGES = struct.Struct(">Bqiqq")
GIVEN_UP = struct.Struct(">qq")
SWAP = struct.Struct(">Bqq")
SCRUB = struct.Struct(">Bqqq")
UNCOMPARED = struct.Struct(">Bi")
UNKNOWN_PURGES = -1
GAPS_ANYWHERE = 1 << 62  # as `gaps_to`: no bound is known
GIVEN_UP_MAX = 1_000  # the newest ranges are remembered

_PREFIX = b"part/"
_OFFSET = struct.Struct(">q")
_NUMBER = struct.Struct(">I")
_OWNER = struct.Struct(">16sI")
_FIRST_CHECKPOINT = CHECKPOINT.pack(VERSION, 0, 0, 0)


class Keys:
    """The builder of one partition's keys in the node's store."""

    __slots__ = ("checkpoint", "compaction", "log_start", "prefix", "scrub", "swap", "truncation")

    def __init__(self, topic_id: UUID, partition: int) -> None:
        self.prefix = _PREFIX + topic_id.bytes + _NUMBER.pack(partition)
        self.checkpoint = self.prefix + b"c"
        self.log_start = self.prefix + b"l"
        self.truncation = self.prefix + b"t"
        self.compaction = self.prefix + b"k"
        self.swap = self.prefix + b"x"
        self.scrub = self.prefix + b"v"

    def segment(self, base_offset: Offset) -> bytes:
        return self.prefix + b"s" + _OFFSET.pack(base_offset)

    def index(self, first_offset: Offset) -> bytes:
        return self.prefix + b"i" + _OFFSET.pack(first_offset)

    def epoch(self, leader_epoch: LeaderEpoch) -> bytes:
        return self.prefix + b"e" + _NUMBER.pack(leader_epoch)

    def producers(self, offset: Offset) -> bytes:
        return self.prefix + b"p" + _OFFSET.pack(offset)

    def stored_producers(self) -> bytes:
        """Return the beginning of the keys of the producers that do not fit the memory."""
        return self.prefix + b"z"

    def aborted(self, marker_offset: int) -> bytes:
        return self.prefix + b"a" + _OFFSET.pack(marker_offset)

    def event_ids(self, offset: Offset) -> bytes:
        return self.prefix + b"d" + _OFFSET.pack(offset)

    def event_id_table(self, first_offset: Offset) -> bytes:
        """Return the beginning of the keys of one table in the index of event ids."""
        return self.prefix + b"h" + _OFFSET.pack(first_offset)

    def event_id_summary(self) -> bytes:
        return self.prefix + b"m"

    def entry(self, offset: Offset) -> bytes:
        """Return the key that marks an entry of delayed records at `offset`."""
        return self.prefix + b"w" + _OFFSET.pack(offset)

    def floor(self, offset: Offset) -> bytes:
        """Return the key of the FLOOR entry at `offset`. Its value is the offset below which no delayed record waits."""
        return self.prefix + b"f" + _OFFSET.pack(offset)

    def torn_tail(self) -> bytes:
        return self.prefix + b"j"

    def inferred_start(self) -> bytes:
        return self.prefix + b"g"

    def uncompared_epoch(self) -> bytes:
        return self.prefix + b"u"

    def purges(self) -> bytes:
        return self.prefix + b"n"

    def given_up(self) -> bytes:
        return self.prefix + b"o"

    def comparison(self) -> bytes:
        return self.prefix + b"q"

    def of_past_damage(self) -> tuple[bytes, ...]:
        """Return the keys that record earlier damage. A rebuild must keep them, because the segments do not show it."""
        return self.torn_tail(), self.uncompared_epoch(), self.given_up()

    def end_of(self, kind: bytes) -> bytes:
        """Return an exclusive upper bound for all keys of one kind."""
        return self.prefix + bytes([kind[0] + 1])

    def of_kind(self, kind: bytes) -> tuple[bytes, bytes]:
        """Return the start and the end of the range that contains all keys of one kind."""
        return self.prefix + kind, self.end_of(kind)

    def everything(self) -> tuple[bytes, bytes]:
        """Return the start and the end of the range that contains all keys of the partition."""
        return self.prefix, self.prefix + b"\xff"

    def number_of(self, key: bytes) -> int:
        """Return the offset or leader epoch at the end of a key."""
        suffix = key[len(self.prefix) + 1 :]
        number: int = (_NUMBER if len(suffix) == _NUMBER.size else _OFFSET).unpack(suffix)[0]
        return number


def delete_kind(store: KVStore, keys: Keys, kind: bytes) -> None:
    """Delete a partition's keys of one kind, and write nothing if there are none."""
    start, end = keys.of_kind(kind)
    if store.floor(start + b"\xff" * 32, start) is not None:
        batch = WriteBatch()
        batch.delete_range(start, end)
        store.write(batch)


def stored_partitions(store: KVStore) -> Iterator[tuple[UUID, int]]:
    """Yield the topic id and number of each partition that has keys in the store, in descending order."""
    below = _PREFIX + b"\xff" * (_OWNER.size + 1)
    while (pair := store.floor(below, _PREFIX)) is not None:  # a scan would read a page of keys for each partition
        below = pair[0][: len(_PREFIX) + _OWNER.size]
        topic_id, partition = _OWNER.unpack_from(below, len(_PREFIX))
        yield UUID(bytes=topic_id), partition


class Checkpoint(Value, frozen=True):
    """The stored record of how far a log was synced and committed. Recovery starts from it."""

    recovery_point: Offset  # every byte below this offset is synced
    high_watermark: Offset  # never above the recovery point
    truncations: int  # the log's number of truncations when the flush began


class SegmentRecord(Value, frozen=True):
    """A segment's entry in the catalogue, the store's list of a log's segments."""

    size: int
    next_offset: Offset
    max_timestamp: int
    created_ms: int


def put_checkpoint(batch: WriteBatch, keys: Keys, value: Checkpoint) -> None:
    batch.put(keys.checkpoint, CHECKPOINT.pack(VERSION, value.recovery_point, value.high_watermark, value.truncations))


def put_blank(batch: WriteBatch, keys: Keys) -> None:
    """Add the first checkpoint of a new, empty log to `batch`.

    With it, recovery can distinguish a new log from one whose store was lost.
    """
    batch.put(keys.checkpoint, _FIRST_CHECKPOINT)


def is_stored_as_blank(store: KVStore, keys: Keys) -> bool:
    """Return whether the partition's only key in the store is the first checkpoint that `put_blank` writes."""
    return list(islice(store.scan(*keys.everything()), 2)) == [(keys.checkpoint, _FIRST_CHECKPOINT)]


def read_checkpoint(store: KVStore, keys: Keys) -> Checkpoint | None:
    """Return the log's checkpoint, lowered to any truncation that happened after its flush began; None if there is none.

    A flush writes its checkpoint from another thread, so one that was begun before a truncation may be written after it.
    """
    stored = store.get(keys.checkpoint)
    if stored is None:
        return None
    _, recovery_point, high_watermark, truncations = CHECKPOINT.unpack(stored)
    count, offset = read_truncation(store, keys)
    if truncations < count:
        recovery_point = min(recovery_point, offset)
        high_watermark = min(high_watermark, offset)
    return Checkpoint(recovery_point, high_watermark, max(truncations, count))


def put_truncation(batch: WriteBatch, store: KVStore, keys: Keys, offset: Offset, *, flush_is_running: bool) -> int:
    """Add the record of a truncation to `offset` to `batch`, and return the new number of truncations.

    If an outdated checkpoint is stored or may still be written, the record keeps the lower offset of an earlier truncation.
    """
    count, lowest = read_truncation(store, keys)
    stored = store.get(keys.checkpoint)
    is_checkpoint_current = count == 0 or (stored is not None and CHECKPOINT.unpack(stored)[3] >= count)
    if flush_is_running or not is_checkpoint_current:
        offset = min(offset, lowest) if count else offset
    batch.put(keys.truncation, TRUNCATION.pack(VERSION, count + 1, offset))
    return count + 1


class Truncations(NamedTuple):
    """The stored record of a log's truncations, by which an outdated checkpoint is lowered."""

    number: int  # how often the log was truncated
    lowest: int  # the lowest offset of the truncations that no checkpoint covers yet


def read_truncation(store: KVStore, keys: Keys) -> Truncations:
    stored = store.get(keys.truncation)
    if stored is None:
        return Truncations(0, 0)
    return Truncations._make(TRUNCATION.unpack(stored)[1:])


def put_log_start(batch: WriteBatch, keys: Keys, offset: Offset) -> None:
    batch.put(keys.log_start, LOG_START.pack(VERSION, offset))


def read_log_start(store: KVStore, keys: Keys) -> int:
    stored = store.get(keys.log_start)
    offset: Offset = LOG_START.unpack(stored)[1] if stored is not None else 0
    return offset


def put_inferred_start(batch: WriteBatch, keys: Keys, offset: Offset) -> None:
    batch.put(keys.inferred_start(), LOG_START.pack(VERSION, offset))


def is_inferred_start(store: KVStore, keys: Keys, offset: Offset) -> bool:
    """Return whether the log starts at `offset` only because it has no earlier segment, which may have been lost."""
    return offset > 0 and store.get(keys.inferred_start()) == LOG_START.pack(VERSION, offset)


def put_torn_tail(batch: WriteBatch, keys: Keys, reason: str) -> None:
    batch.put(keys.torn_tail(), reason.encode())


def read_torn_tail(store: KVStore, keys: Keys) -> str | None:
    """Return the stored reason why records may be missing at the end of the log, or None."""
    stored = store.get(keys.torn_tail())
    return None if stored is None else stored.decode()


def put_uncompared_epoch(batch: WriteBatch, keys: Keys, leader_epoch: LeaderEpoch) -> None:
    batch.put(keys.uncompared_epoch(), UNCOMPARED.pack(VERSION, leader_epoch))


def read_uncompared_epoch(store: KVStore, keys: Keys) -> LeaderEpoch:
    """Return the last leader epoch that may have begun without committed records, because logs were not compared, or 0."""
    stored = store.get(keys.uncompared_epoch())
    leader_epoch: LeaderEpoch = UNCOMPARED.unpack(stored)[1] if stored is not None else 0
    return leader_epoch


def add_given_up(store: KVStore, keys: Keys, ranges: Sequence[tuple[Offset, Offset]]) -> None:
    """Durably remember the start and end of offsets whose records were given up."""
    batch = WriteBatch()
    remembered = [*read_given_up(store, keys), *ranges][-GIVEN_UP_MAX:]
    batch.put(keys.given_up(), b"".join(GIVEN_UP.pack(start, end) for start, end in remembered))
    store.write(batch)
    store.sync()


def read_given_up(store: KVStore, keys: Keys) -> list[tuple[Offset, Offset]]:
    return list(GIVEN_UP.iter_unpack(store.get(keys.given_up()) or b""))


def delete_for_rebuild(batch: WriteBatch, store: KVStore, keys: Keys) -> None:
    """Add the deletion of a partition's keys to `batch`, except for those that record earlier damage."""
    batch.delete_range(*keys.everything())
    for key in keys.of_past_damage():
        if (stored := store.get(key)) is not None:
            batch.put(key, stored)


def put_segment(batch: WriteBatch, keys: Keys, base_offset: Offset, value: SegmentRecord) -> None:
    batch.put(
        keys.segment(base_offset), SEGMENT.pack(VERSION, value.size, value.next_offset, value.max_timestamp, value.created_ms)
    )


def read_segments(store: KVStore, keys: Keys) -> dict[int, SegmentRecord]:
    """Return the catalogue: the stored record of each segment, by base offset."""
    return dict(scan_segments(store, keys))


def scan_segments(store: KVStore, keys: Keys) -> Iterator[tuple[Offset, SegmentRecord]]:
    """Yield the base offset and the stored record of each segment."""
    pairs = store.scan(keys.segment(0), keys.end_of(b"s"))
    return ((keys.number_of(key), SegmentRecord(*SEGMENT.unpack(value)[1:])) for key, value in pairs)


class CopySource(NamedTuple):
    """The state of a leader's log from which a follower copies: it changes whenever that log loses deletions."""

    leader_epoch: LeaderEpoch
    purge_count: int


@dataclass(frozen=True, slots=True)
class CompactionRecord:
    """The stored state of a log's compaction."""

    has_gaps: bool = False  # batches may be missing between others
    cleaned_to: int = 0  # below this offset, each key occurs only once
    last_run_ms: int = -1
    request_met: int = 0  # the last value of `quorumlog.compaction.request` that was carried out
    purged_to: Offset = 0  # from this offset on, no needed tombstone or marker was removed (`replication/purges.py`)
    copy_of: CopySource | None = None  # the log was empty when it began to copy from there
    gaps_to: Offset = GAPS_ANYWHERE  # with `has_gaps`: none reaches beyond it, so a later jump is a corrupt offset

    def with_gaps_to(self, offset: Offset) -> CompactionRecord:
        """Return this record for a log that may also have gaps up to `offset`."""
        return replace(self, has_gaps=True, gaps_to=max(offset, self.gaps_to) if self.has_gaps else offset)


def put_compaction(batch: WriteBatch, keys: Keys, value: CompactionRecord) -> None:
    """Add both keys of the record to `batch`. The second repeats the first, which shows if version 0.5 has compacted since."""
    compaction = COMPACTION.pack(VERSION, value.has_gaps, value.cleaned_to, value.last_run_ms, value.request_met)
    batch.put(keys.compaction, compaction)
    batch.put(keys.purges(), PURGES.pack(VERSION, value.purged_to, *(value.copy_of or (-1, -1)), value.gaps_to) + compaction)


def read_compaction(store: KVStore, keys: Keys) -> CompactionRecord:
    compaction = store.get(keys.compaction)
    if compaction is None:
        return CompactionRecord()
    _, has_gaps, cleaned_to, last_run_ms, request_met = COMPACTION.unpack(compaction)
    record = CompactionRecord(bool(has_gaps), cleaned_to, last_run_ms, request_met, UNKNOWN_PURGES)
    purges = store.get(keys.purges())
    if purges is None or purges[PURGES.size :] != compaction:
        return record
    _, purged_to, leader_epoch, purge_count, gaps_to = PURGES.unpack_from(purges)
    copy_of = CopySource(leader_epoch, purge_count) if leader_epoch >= 0 else None
    return replace(record, purged_to=purged_to, copy_of=copy_of, gaps_to=gaps_to)


def put_swap(batch: WriteBatch, keys: Keys, base_offset: Offset, end_offset: Offset) -> None:
    batch.put(keys.swap, SWAP.pack(VERSION, base_offset, end_offset))


class Swap(NamedTuple):
    """The offset range of the segments that a compacted segment replaces, stored until their files are renamed and deleted."""

    base_offset: Offset
    end_offset: Offset


def read_swap(store: KVStore, keys: Keys) -> Swap | None:
    stored = store.get(keys.swap)
    return Swap._make(SWAP.unpack(stored)[1:]) if stored is not None else None


class ScrubProgress(NamedTuple):
    """The stored progress of scrubbing, the periodic check of a log's segments for damage."""

    checked_to: int  # the segments below this offset are checked in this pass; -1: no pass is running
    begun_ms: int  # when the last pass began
    request: int  # the value of `quorumlog.scrub.request` when that pass began


def put_scrub(batch: WriteBatch, keys: Keys, value: ScrubProgress) -> None:
    batch.put(keys.scrub, SCRUB.pack(VERSION, *value))


def read_scrub(store: KVStore, keys: Keys) -> ScrubProgress | None:
    stored = store.get(keys.scrub)
    return ScrubProgress._make(SCRUB.unpack(stored)[1:]) if stored is not None else None
