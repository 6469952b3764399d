"""The event ids that a log remembers, in memory and in the store, if its topic has `quorumlog.dedup.window.ms`.

Leaders and followers derive them from the batches, so a new leader knows what the old one knew. They are saved in *chunks*
(`chunks.py`), at the latest before each snapshot of the producers. After a crash, the chunks have the ids below the snapshot,
later chunks are deleted, and the batches after it are read again. A truncation removes its ids in the write that notes it. An id
without its record would make the leader drop every retry of that event.

    offsets    floor               index.end                     _saved_to             end of the log
               | found by the index | in memory, and in the chunks | only in memory    |

The index (`index.py`) grows only when the node's limit on memory is reached.

Records of transactions are not remembered, because an aborted record must not prevent its retry.
"""

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import NamedTuple

from quorumlog.compiled.walk import RawRecord
from quorumlog.host.pausable import Pausable
from quorumlog.host.ports import KVStore, WriteBatch
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.metadata.internal_topics import is_internal
from quorumlog.wire.batches import CONTROL, TRANSACTIONAL, BatchError, BatchHeader, Buffer
from quorumlog.wire.event_ids import EVENT_ID
from quorumlog.wire.ids import Offset
from quorumlog.wire.records.record import RECORDS_MAX, payload_of, walk_with_headers
from quorumlog.wire.values import Value

from ..budgets import CacheLimit
from ..keys import Keys, delete_kind
from ..log.directory import Location
from ..log.part import DiscardPoint, DropPoint, StoredBatch
from ..results import EarlierState, LackedState, StatePart
from .chunks import CHUNK_IDS_MAX, Chunk, encode_joined, id_count, stored_chunks
from .content import event_id_in, hash_content, hash_key_and_value
from .event_ids import EventIds, Pair, hashed, scoped
from .index import IdIndex, delete_index

SENT_IDS_MAX = 20_000  # in one message to a follower
ID_MEMORY_BYTES = 150
OFFSET_MAX = 1 << 62
_KIND = b"d"


class IdempotencyKey(NamedTuple):
    """The event id of a record with a scope. No record with another key or value may have it."""

    event_id: bytes
    id_hash: bytes  # of the event id with the scope
    content_hash: bytes  # the hash that the record would have without a scope


class Events(Value, frozen=True):
    """The records of a batch, with the hashes that identify those with an event id (`originals.py`)."""

    records: list[RawRecord]  # empty if none can have an event id
    event_ids: list[bytes | None]  # for each one
    ids: list[bytes | None]  # for each one, the hash that it shares only with its retries
    keyed: dict[bytes, IdempotencyKey]  # for those of `ids` whose record has a scope

    def with_keys(self, pairs: list[Pair], *, has_ids_alone: bool) -> list[Pair]:
        """Return hashes of `ids` with their offsets, and after each one that of its record's idempotency key, if it has one.

        With `has_ids_alone`, each other record gets the hash of its event id there, by which version 0.6 finds a retry.
        """
        id_hashes = {identity: key.id_hash for identity, key in self.keyed.items()}
        if has_ids_alone:
            for event_id, identity in zip(self.event_ids, self.ids, strict=True):
                if identity and event_id:
                    id_hashes.setdefault(identity, hashed(event_id))
        if not id_hashes:
            return pairs
        all_pairs = []
        for identity, offset in pairs:
            all_pairs.append((identity, offset))
            if identity in id_hashes:
                all_pairs.append((id_hashes[identity], offset))
        return all_pairs


class Dedup:
    """The deduplication state of one log: it learns event ids from appended batches, and saves them in the store.

    It is a part of the log's derived data. Recovery calls `load`.
    """

    def __init__(self, store: KVStore, keys: Keys, limit: CacheLimit, *, window_ms: int, decompressed_bytes_max: int) -> None:
        self._store = store
        self._keys = keys
        self._limit: CacheLimit | None = limit  # None after `close`
        self.ids = EventIds(window_ms=window_ms)
        self.decompressed_bytes_max = decompressed_bytes_max
        self.has_ids_alone = False  # as in the topic's `TopicConfig`
        self.dropped = 0  # duplicates that this leader has dropped
        self._index = IdIndex(store, keys)
        if (summary := self._index.load()) is not None:
            self.ids.restore_summary(summary)
        self._saved_to = self._index.end  # the ids of the records below this offset are in the chunks
        self._unsaved_count = 0
        self._inherited_to = 0  # the ids below this offset come from an earlier process, another replica or a backup
        self._deleted_to = 0  # the chunks with keys up to this offset are deleted

    def load(self, offset: Offset, wall_ms: int) -> Pausable[None]:
        """Load the stored event ids of the records below `offset`, which is the offset of a snapshot of the producers.

        The indexed ones are not read, so the work is limited by what was in memory before.
        """
        for key_offset, value in stored_chunks(self._store, self._keys, above=self._index.end, up_to=offset):
            pieces = Chunk.decode(value).pieces()
            if [piece.end_offset for piece in pieces] != [key_offset]:  # an older version has written it
                batch = WriteBatch()
                batch.delete(self._keys.event_ids(key_offset))
                self._write_chunks(pieces, batch)
            for piece in pieces:
                self.ids.restore(piece.marks, piece.pairs())
                self._saved_to = piece.end_offset
                self._keep_within_limit()
                yield
        self._inherited_to = self.ids.end_offset
        self.ids.expire(wall_ms)
        self._report_size()

    @property
    def may_have_ids_alone(self) -> bool:
        """Whether a version that did not hash the content may have learned some of the remembered ids."""
        return self._inherited_to > self.ids.floor

    def lookup(self, ids: Sequence[bytes], wall_ms: int) -> dict[bytes, int]:
        """Return the offset of each of these hashed ids that was seen within the window, from memory or from the store."""
        offsets = self.ids.lookup(ids, wall_ms)
        if self._index.end > self.ids.floor and (unknown := [event_id for event_id in ids if event_id not in offsets]):
            offsets |= self._index.lookup(unknown, self.ids.floor)
            if self._limit is not None:
                self._limit.note_misses(len(unknown))
        return offsets

    def apply_batch(self, stored: StoredBatch, batch: WriteBatch) -> None:
        """Remember the event ids of the next batch of the log."""
        pairs = self._ids_in(stored) if stored.event_ids is None else stored.event_ids
        if pairs:
            self._remember(pairs, stored.wall_ms)

    def expire(self, wall_ms: int) -> None:
        """Forget the ids that are older than the window, and delete them from the store."""
        self.ids.expire(wall_ms)
        self._report_size()
        batch = WriteBatch()
        self._delete_expired(batch)
        if batch:
            self._store.write(batch)

    def set_window(self, window_ms: int) -> None:
        self.ids.set_window(window_ms)
        self._report_size()

    def _ids_in(self, stored: StoredBatch) -> list[Pair]:
        """Read the event ids of a stored batch, with their offsets.

        A batch that cannot be read has none: the leader refuses such a batch when it reads its ids.
        """
        if not may_have_ids(stored.header):
            return []
        try:
            return ids_in(stored.read(), stored.header, self.decompressed_bytes_max, has_ids_alone=self.has_ids_alone)
        except BatchError:
            return []

    def put(self, batch: WriteBatch) -> None:
        """Save the ids that are only in memory, before the caller writes a snapshot in `batch`, and add expired chunks to it."""
        self._save()
        self._delete_expired(batch)

    def remembered(self, start: Offset = 0, end: Offset = OFFSET_MAX) -> Iterator[Pair]:
        """Yield the remembered ids of the records from `start` to below `end`, with their offsets, in order."""
        return (pair for chunk in self._chunks_between(start, end) for pair in chunk.pairs())

    def exported(self, start: Offset, end: Offset) -> bytes | None:
        """Encode the remembered event ids of the records from `start` to below `end`, with their offsets, for a backup.

        Return None if there are none.
        """
        return encode_joined(self._chunks_between(start, end))

    def add_exported(self, chunks: Sequence[bytes], end: Offset, wall_ms: int) -> None:
        """Add the event ids that `exported` has encoded for a backup to a restored log, except those from offset `end` on.

        If there are any, all ids begin a new window at `wall_ms`.
        """
        pairs = {pair for chunk in chunks for pair in Chunk.decode(chunk).between(0, end).pairs()}
        if pairs:
            ordered = sorted(pairs.union(self.remembered()), key=lambda pair: pair[1])
            batch = WriteBatch()
            self.forget_from(DiscardPoint(0, 0, 0), batch)
            self._store.write(batch)
            self._remember(ordered, wall_ms)
            self._inherited_to = self.ids.end_offset

    def lacked_from(self) -> Offset:
        """Return the offset from which this empty log knows no event id."""
        return self.ids.end_offset

    def earlier_state(self, lacked: LackedState, end_offset: Offset) -> EarlierState | None:
        """Return the next event ids for a follower whose log begins at `end_offset`, or None if there are none."""
        remembered = self.remembered(lacked.cursor, end_offset)
        pieces = Chunk.of((), list(islice(remembered, SENT_IDS_MAX + 1))).pieces(SENT_IDS_MAX)
        return EarlierState(StatePart.EVENT_IDS, pieces[0].encode(), is_last=len(pieces) == 1) if pieces else None

    def adopt(self, earlier: EarlierState, wall_ms: int) -> None:
        """Remember the leader's event ids of records before this empty log. Raises struct.error if they are malformed."""
        if pairs := Chunk.decode(earlier.encoded).between(self.ids.end_offset, OFFSET_MAX).pairs():
            self._remember(pairs, wall_ms)
            self._inherited_to = self.ids.end_offset

    def forget_from(self, point: DiscardPoint, batch: WriteBatch) -> None:
        """Forget the event ids from `point.replayed_from` on, in memory and in the store.

        The caller must write `batch` before any log learns an id, because that may move this log's ids to the index.
        """
        offset = point.replayed_from
        self.ids.forget_from(point.replayed_from)
        self._deleted_to = min(self._deleted_to, self.ids.floor)
        last_kept = self._store.floor(self._keys.event_ids(offset), self._keys.event_ids(0))
        kept_to = 0 if last_kept is None else self._keys.number_of(last_kept[0])
        self._saved_to = min(self._saved_to, kept_to)
        if self._index.end > offset:
            removed = stored_chunks(self._store, self._keys, above=kept_to, up_to=self._index.end)
            self.ids.forget_stored(kept_to, sum(id_count(value) for _, value in removed) if last_kept else len(self.ids))
            self._index.truncate(kept_to, last_kept[1] if last_kept else b"", batch)
            self._index.put_summary(self.ids.summary(kept_to), batch)
        if (first_removed := next(stored_chunks(self._store, self._keys, above=offset, up_to=OFFSET_MAX), None)) is not None:
            batch.delete_range(self._keys.event_ids(offset + 1), self._keys.end_of(_KIND))
            for rest in Chunk.decode(first_removed[1]).between(self.ids.floor, offset).pieces():
                batch.put(self._keys.event_ids(rest.end_offset), rest.encode())
                self._saved_to = rest.end_offset
                if rest.offsets[0] >= self.ids.end_offset:  # they were not in memory
                    self.ids.restore(rest.marks, rest.pairs())
        self._report_size()

    def drop_below(self, point: DropPoint, batch: WriteBatch) -> None:
        """Do nothing when the log start rises: an id is remembered for its window, even if its record is deleted."""

    def has_data_from(self, offset: Offset) -> bool:
        """Return whether the store may have event ids of records at or above `offset`."""
        return next(stored_chunks(self._store, self._keys, above=offset, up_to=OFFSET_MAX), None) is not None

    # --- the node's limit on memory

    def shrink(self) -> bool:
        """Index about one chunk of the oldest ids in memory, and remove them there. Return False if there are none."""
        floor = self.ids.floor
        if max(self._index.end, floor) >= self._saved_to:
            self._save()
        chunks: list[tuple[Offset, bytes]] = []
        count = 0
        for chunk in stored_chunks(self._store, self._keys, above=max(self._index.end, floor), up_to=self._saved_to):
            chunks.append(chunk)
            count += id_count(chunk[1])
            if count >= CHUNK_IDS_MAX // 2:
                break
        if chunks:
            self._index.add(chunks, floor)
        self.ids.leave_to_store(max(self._index.end, floor))
        self._report_size()
        if chunks:
            batch = WriteBatch()
            self._index.put_summary(self.ids.summary(self._index.end), batch)
            self._store.write(batch)
        return bool(chunks)

    def close(self) -> None:
        """Stop counting towards the node's limit. No id is moved to the index any more."""
        if self._limit is not None:
            self._limit.report(self, 0)
            self._limit = None

    # --- inside

    def _remember(self, pairs: Sequence[Pair], wall_ms: int) -> None:
        self.ids.remember(pairs, wall_ms)
        self._unsaved_count += len(pairs)
        if self._unsaved_count >= CHUNK_IDS_MAX:
            self._save()
        self._keep_within_limit()

    def _save(self) -> None:
        """Write the ids that are only in memory to the store."""
        if pieces := Chunk.of(*self.ids.since(self._saved_to)).pieces():
            self._write_chunks(pieces, WriteBatch())
            self._saved_to = pieces[-1].end_offset
        self._unsaved_count = 0

    def _delete_expired(self, batch: WriteBatch) -> None:
        floor = self.ids.floor
        if floor > self._deleted_to:
            self._index.drop_expired(floor)
            batch.delete_range(self._keys.event_ids(self._deleted_to + 1), self._keys.event_ids(floor + 1))
            self._deleted_to = floor

    def _write_chunks(self, chunks: Sequence[Chunk], batch: WriteBatch) -> None:
        for chunk in chunks:
            batch.put(self._keys.event_ids(chunk.end_offset), chunk.encode())
        self._store.write(batch)

    def _chunks_between(self, start: Offset, end: Offset) -> Iterator[Chunk]:
        """Yield the remembered ids of the records from `start` to below `end`: the saved ones, and then the others."""
        start = max(start, self.ids.floor)
        for key_offset, value in stored_chunks(self._store, self._keys, above=start, up_to=self._saved_to):
            yield Chunk.decode(value).between(start, end)
            if key_offset >= end:
                return
        yield Chunk.of(*self.ids.since(self._saved_to)).between(start, end)

    def _report_size(self) -> None:
        if self._limit is not None:
            self._limit.report(self, self.ids.in_memory_count * ID_MEMORY_BYTES)

    def _keep_within_limit(self) -> None:
        self._report_size()
        if self._limit is not None:
            self._limit.make_room(self)


def reconfigure_dedup(
    current: Dedup | None, location: Location, limit: CacheLimit, config: TopicConfig, *, decompressed_bytes_max: int
) -> Dedup | None:
    """Return the deduplication state for new topic settings: `current` with a new window, a new one, or None.

    It is None for an internal topic, or if deduplication is off; the ids that `current` has stored are then deleted. After it is
    switched on, only later records are remembered.
    """
    store, keys = location.store, location.keys
    window_ms = config.quorumlog_dedup_window_ms
    if window_ms <= 0 or is_internal(location.tp.topic):
        if current is not None:
            current.close()
            forget_saved(store, keys)
        return None
    if current is None:
        current = Dedup(store, keys, limit, window_ms=window_ms, decompressed_bytes_max=decompressed_bytes_max)
    current.set_window(window_ms)
    current.has_ids_alone = config.has_ids_alone
    return current


def forget_saved(store: KVStore, keys: Keys) -> None:
    """Delete all of a partition's event ids from the store."""
    delete_kind(store, keys, _KIND)
    if store.get(keys.event_id_summary()) is not None:
        delete_index(store, keys)


def may_have_ids(header: BatchHeader) -> bool:
    """Return whether deduplication applies to a batch: it has records, and is neither transactional nor a control batch."""
    return not header.attributes & (TRANSACTIONAL | CONTROL) and header.record_count > 0


def events_of(payload: bytes, header: BatchHeader) -> Events:
    """Hash each record in a decompressed payload that has an event id. Safe to call from any thread. Raises BatchError."""
    if header.record_count > RECORDS_MAX:
        raise BatchError(f"the batch has {header.record_count} records; at most {RECORDS_MAX} can be checked for duplicates")
    events = Events([], [], [], {})
    for record, headers in walk_with_headers(payload, header) if EVENT_ID in payload else ():
        identity = None
        event_id = event_id_in(headers)
        if event_id:
            identity, scope = hash_content(record, headers)
            if scope is not None:
                key = IdempotencyKey(event_id, scoped(hashed(event_id), scope) if scope else hashed(event_id), identity)
                identity = hash_key_and_value(record, key.id_hash)
                events.keyed[identity] = key
        events.records.append(record)
        events.event_ids.append(event_id)
        events.ids.append(identity)
    return events


def ids_in(batch: Buffer, header: BatchHeader, bytes_max: int, *, has_ids_alone: bool) -> list[Pair]:
    """Return the hashes that a log remembers of a stored batch, with their offsets. Raises BatchError."""
    events = events_of(payload_of(batch, header, bytes_max), header)
    identified = zip(events.records, events.ids, strict=True)
    pairs = [(identity, header.base_offset + record.offset_delta) for record, identity in identified if identity]
    return events.with_keys(pairs, has_ids_alone=has_ids_alone)
