"""The data that is derived from the batches of a log: index, leader epochs, producers, aborted transactions, event ids.

    a batch is appended           on_append, on_run
    a batch is read again         on_replayed (recovery), restore_producers
    the log is truncated          forget_from
    the log start rises           drop_below
    the log has been synced       save_full_blocks, put_all, put_snapshot

All of it follows from the segments, so a node that has lost its store derives it again. A new kind of derived data must be able
to learn from a batch, to forget from an offset on, and to be saved.
"""

from collections.abc import Iterable, Sequence

from quorumlog.host.ports import Buffer, KVStore, WriteBatch
from quorumlog.wire.batches import NO_TIMESTAMP, BatchHeader
from quorumlog.wire.ids import Offset
from quorumlog.wire.records.markers import read_marker

from ..dedup.dedup import Dedup
from ..keys import Keys
from ..producers.aborted import AbortedIndex
from ..producers.states import ProducerStates
from .epochs import LeaderEpochs
from .index import BLOCK_ENTRIES, OffsetIndex
from .scan import Found
from .segment import RELATIVE_OFFSET_MAX, Segment

SNAPSHOTS_KEPT = 4
SNAPSHOT_WORTH_BYTES = 1_000  # of new log for each producer in a snapshot, each of which takes some 150 bytes there


class Derived:
    """Owned by its log."""

    def __init__(
        self,
        store: KVStore,
        keys: Keys,
        producers: ProducerStates,
        dedup: Dedup | None,
        *,
        index_interval_bytes: int,
        snapshot_interval_bytes: int,
        is_blank: bool = False,
    ) -> None:
        self._store = store
        self._keys = keys
        self.index_interval_bytes = index_interval_bytes
        self._snapshot_interval_bytes = snapshot_interval_bytes
        self.index = OffsetIndex(store, keys)
        self.epochs = LeaderEpochs(keys) if is_blank else LeaderEpochs.load(store, keys)
        self.aborted = AbortedIndex(store, keys, is_blank=is_blank)
        self.producers = producers
        self.dedup = dedup  # None if the topic does not deduplicate
        self._bytes_since_entry = 0
        self._bytes_since_snapshot = 0

    # --- learning

    def on_append(self, buffers: Sequence[Buffer], header: BatchHeader, segment: Segment, wall_ms: int) -> None:
        """A leader is about to append this batch. The caller records the event ids, because it has already read them."""
        self._note_epoch(header)
        self._note_index(header, segment, segment.size)
        self._bytes_since_snapshot += header.size
        if header.producer_id >= 0:
            self._note_producer(buffers, header, wall_ms)

    def on_run(self, data: memoryview, run: Sequence[Found], segment: Segment, wall_ms: int) -> int:
        """A follower is about to append these batches. Returns their greatest timestamp, in ms."""
        offset_in_file = segment.size - run[0].position
        max_timestamp = NO_TIMESTAMP
        for item in run:
            self._note_epoch(item.header)
            self._note_index(item.header, segment, item.position + offset_in_file, max_timestamp)
            max_timestamp = max(max_timestamp, item.header.newest_timestamp)
            if item.header.is_idempotent:
                self._note_producer([data[item.position : item.position + item.header.size]], item.header, wall_ms)
        if self.dedup is not None:
            for item in run:
                self.dedup.learn(data[item.position : item.end], item.header, wall_ms)
        self._bytes_since_snapshot += run[-1].end - run[0].position
        return max_timestamp

    def on_replayed(
        self, found: Found, segment: Segment, wall_ms: int, batch: WriteBatch, *, index: bool, producers: bool
    ) -> None:
        """Recovery has read a batch: derive again what the store does not know."""
        if index:
            self._note_index(found.header, segment, found.position)
        if producers and found.header.is_idempotent:
            self._restore_producer(found, segment, wall_ms, batch)
        if producers and self.dedup is not None:
            self.dedup.learn(segment.read(found.position, found.header.size), found.header, wall_ms)

    def restore_producers(
        self, batches: Iterable[tuple[Segment, Found]], snapshot: tuple[int, bytes] | None, wall_ms: int
    ) -> None:
        """Set the producers to what a snapshot says, and the batches behind it."""
        self.producers.clear()
        if snapshot is not None:
            self.producers.restore(snapshot[1])
        batch = WriteBatch()
        for segment, found in batches:
            if found.header.is_idempotent:  # also of a batch in which the log starts
                self._restore_producer(found, segment, wall_ms, batch)
        if batch:
            self._store.write(batch)

    def begin_segment(self) -> None:
        self._bytes_since_entry = 0

    def index_next(self) -> None:
        """The log was truncated: the next batch gets an entry in the index."""
        self._bytes_since_entry = self.index_interval_bytes

    # --- forgetting

    def forget_from(
        self,
        batch: WriteBatch,
        offset: Offset,
        *,
        segment_base: int,
        replayed_from: int | None = None,
        epochs_from: int | None = None,
    ) -> None:
        """Remove from the store all that is derived from batches at and above `offset`, in the segment of `segment_base`.

        If what follows is replayed from a snapshot of the producers, aborted transactions and event ids go from there on; leader
        epochs go from `epochs_from` on.
        """
        keys = self._keys
        replayed_from = offset if replayed_from is None else replayed_from
        self.aborted.truncate(replayed_from, batch)
        if self.dedup is not None:
            self.dedup.forget_from(batch, offset, replayed_from=replayed_from)
        self.epochs.truncate(offset if epochs_from is None else epochs_from, batch)
        self.index.truncate(offset, batch)
        batch.delete_range(keys.producers(offset + 1), keys.end_of(b"p"))
        # The segment that holds the offset is no longer what the catalogue says; it is scanned again if that must be known.
        batch.delete_range(keys.segment(min(offset, segment_base)), keys.end_of(b"s"))

    def drop_below(self, batch: WriteBatch, offset: Offset, *, segment_base: int) -> None:
        """The log starts at `offset`, in the segment of `segment_base`."""
        keys = self._keys
        batch.delete_range(keys.segment(0), keys.segment(segment_base))
        batch.delete_range(keys.producers(0), keys.producers(segment_base))
        self.index.drop_below(segment_base, batch)
        self.epochs.drop_below(offset, batch)
        self.aborted.drop_below(offset, batch)

    def is_known_from(self, offset: Offset) -> bool:
        """True if the store holds anything derived from batches at or above `offset`."""
        newest = self.newest_snapshot(RELATIVE_OFFSET_MAX << 31)
        has_epoch = bool(self.epochs.starts) and self.epochs.starts[-1] >= offset
        if has_epoch or self.aborted.newest >= offset:
            return True
        return (newest is not None and newest[0] > offset) or self.index.has_stored_from(offset)

    # --- saving

    @property
    def is_snapshot_due(self) -> bool:
        return self._bytes_since_snapshot >= self._snapshot_interval_bytes

    @property
    def is_worth_saving(self) -> bool:
        """Whether the next start would spend more on the batches after the last snapshot than a new snapshot costs."""
        return self._bytes_since_snapshot > len(self.producers) * SNAPSHOT_WORTH_BYTES

    def save_full_blocks(self, flushed_offset: Offset) -> None:
        """The log is durable below this offset: move index entries to the store, if there are many."""
        if self.index.pending_count >= BLOCK_ENTRIES:
            batch = WriteBatch()
            self.index.drain(batch, below=flushed_offset)
            self._store.write(batch)

    def put_all(self, batch: WriteBatch, flushed_offset: Offset, *, end_offset: Offset, bases: Sequence[int]) -> None:
        """Save all derived data, so that the next start need not read the end of the log."""
        self.index.drain(batch, below=flushed_offset, all_entries=True)
        self.put_snapshot(batch, end_offset, bases=bases)

    def put_snapshot(self, batch: WriteBatch, offset: Offset, *, bases: Sequence[int]) -> None:
        """Save the producers as they are before `offset`. The newest older snapshots stay, and those at segment starts."""
        keys = self._keys
        batch.put(keys.producers(offset), self.producers.encode())
        if self.dedup is not None:
            self.dedup.put(batch, offset)
        self._bytes_since_snapshot = 0
        stored = [keys.number_of(key) for key, _ in self._store.scan(keys.producers(0), keys.end_of(b"p"))]
        for old in stored[: 1 - SNAPSHOTS_KEPT]:
            if old not in bases:
                batch.delete(keys.producers(old))

    def newest_snapshot(self, offset: Offset, *, first_base: Offset = 0) -> tuple[int, bytes] | None:
        """The offset and value of the newest snapshot of the producers at or before `offset`.

        A snapshot before `first_base`, the base of the first segment, is useless: the batches that follow it are deleted.
        """
        found = self._store.floor(self._keys.producers(offset), self._keys.producers(first_base))
        return (self._keys.number_of(found[0]), found[1]) if found is not None else None

    # --- inside

    def _note_epoch(self, header: BatchHeader) -> None:
        if header.leader_epoch > self.epochs.latest:
            batch = WriteBatch()
            self.epochs.assign(header.leader_epoch, header.base_offset, batch)
            self._store.write(batch)

    def _note_index(self, header: BatchHeader, segment: Segment, position: int, max_timestamp: int = NO_TIMESTAMP) -> None:
        if position > 0 and self._bytes_since_entry >= self.index_interval_bytes:
            self.index.add(
                segment_base=segment.base_offset,
                offset=header.base_offset,
                position=position,
                max_timestamp=max(max_timestamp, segment.max_timestamp),
            )
            self._bytes_since_entry = 0
        self._bytes_since_entry += header.size

    def _note_producer(self, buffers: Sequence[Buffer], header: BatchHeader, wall_ms: int) -> None:
        if not header.is_control:
            self.producers.update(header, wall_ms)
            return
        batch = WriteBatch()
        self._note_marker(b"".join(buffers), header, wall_ms, batch)
        if batch:
            self._store.write(batch)

    def _restore_producer(self, found: Found, segment: Segment, wall_ms: int, batch: WriteBatch) -> None:
        if found.header.is_control:
            self._note_marker(segment.read(found.position, found.header.size), found.header, wall_ms, batch)
        else:
            self.producers.update(found.header, wall_ms)

    def _note_marker(self, control_batch: Buffer, header: BatchHeader, wall_ms: int, batch: WriteBatch) -> None:
        aborted = self.producers.end_transaction(header, read_marker(control_batch, header), wall_ms)
        if aborted is not None:
            self.aborted.add(aborted, batch)
