"""The data that is derived from the batches of a log: leader epochs, index, producers, delayed records, event ids.

The segments contain all that is needed, so a node that has lost its store can derive this data again. To add a kind of data,
implement `part.DerivedData` and add it to the list in `_list_parts`. If ordinary batches change it, also add it to `on_append`
and `catch_up`. If it outlives its records, also implement `part.TransferredState`, and add it to `transferred`.

Small ordinary batches are applied later, many at once. The parts that they change are properties, which catch up first.
"""

from collections.abc import Sequence

from quorumlog.host.pausable import Pausable
from quorumlog.host.ports import StorageError, WriteBatch
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.wire.batches import CONTROL, BatchHeader
from quorumlog.wire.ids import Offset

from ..budgets import StorageBudgets
from ..dedup.dedup import Dedup, forget_saved, reconfigure_dedup
from ..delays.index import EntryIndex
from ..keys import delete_kind
from ..producers.aborted import AbortedIndex
from ..producers.earlier import EarlierProducers
from ..producers.history import ProducerHistory
from ..producers.states import Overflow, ProducerStates
from ..producers.stored import StoredProducers
from ..results import StatePart
from ..settings import PartitionSettings
from .directory import Location
from .epochs import LeaderEpochs
from .index import OffsetIndex, SegmentPlace
from .part import DerivedData, DiscardPoint, DropPoint, StoredBatch, TransferredState
from .segment import Segment

# A snapshot pays off after this many new log bytes per producer; each producer takes about 150 bytes in it.
SNAPSHOT_WORTH_BYTES = 1_000


class Derived:
    """All data that is derived from the batches of one log, updated together on each append, truncation and deletion.

    Recovery fills it, and the log owns it afterwards.
    """

    def __init__(
        self, location: Location, config: TopicConfig, settings: PartitionSettings, budgets: StorageBudgets, *, is_blank: bool
    ) -> None:
        """Create the parts from the store. If `is_blank` is set, the log is known to be empty, and the store is not read."""
        store, keys = location.store, location.keys
        self._location = location
        self._settings = settings
        self._budgets = budgets
        self.epochs = LeaderEpochs(keys) if is_blank else LeaderEpochs.load(store, keys)
        self._index = OffsetIndex(store, keys)
        self.aborted = AbortedIndex(store, keys, is_blank=is_blank)
        if not is_blank:
            delete_kind(store, keys, b"b")  # version 0.6 has left these copies of producers
        self._producers = ProducerStates(
            expiration_ms=int(settings.producer_id_expiration_s * 1000),
            overflow=Overflow(budgets.producers, StoredProducers(store, keys, is_blank=is_blank)),
        )
        self._history = ProducerHistory(store, keys, self._producers, self.aborted, is_blank=is_blank)
        self._earlier_producers = EarlierProducers(self._producers)
        self.entries = EntryIndex(store, keys, is_blank=is_blank)  # the offsets of the entries of delayed records
        self.dedup: Dedup | None = None  # None if the topic does not deduplicate
        # The log adds the headers of small ordinary batches here, after `expect_small_batches`.
        self.unapplied: list[BatchHeader] = []
        self.unapplied_ms = 0  # the wall time of the last of them
        self._in_producers = 0  # so many of them are applied to the producers, but not to the index
        self._unapplied_from = SegmentPlace(0, 0, 0)
        self._writes = WriteBatch()  # reused by `on_append`; empty between two calls
        self._dropped_to: Offset = 0  # the store has no derived data below this offset
        self._bytes_since_snapshot = 0
        self.is_snapshot_due = False  # `checkpoint_interval_bytes` were appended since the last snapshot
        self._failure = ""  # the error message of a failed append; once set, appends and snapshots are refused
        self._list_parts()
        self.apply_config(config)
        if self.dedup is None and not is_blank:
            forget_saved(store, keys)

    @property
    def index(self) -> OffsetIndex:
        self.catch_up()
        return self._index

    @property
    def producers(self) -> ProducerStates:
        """The producers. A leader needs them for each batch, so they catch up without the index."""
        if self._in_producers < len(self.unapplied):
            self._update_producers()
        return self._producers

    @property
    def history(self) -> ProducerHistory:
        self.catch_up()
        return self._history

    @property
    def transferred(self) -> dict[StatePart, TransferredState]:
        """The parts that a leader sends to a follower whose log begins after deleted records, in the order of their transfer."""
        self._update_producers()
        event_ids = {} if self.dedup is None else {StatePart.EVENT_IDS: self.dedup}
        return {**event_ids, StatePart.PRODUCERS: self._earlier_producers}

    def apply_config(self, config: TopicConfig) -> None:
        """Apply the topic's index interval, and start, adjust or stop deduplication."""
        self.catch_up()
        self._index.set_interval(config.index_interval_bytes)
        if self.dedup is None and config.quorumlog_dedup_window_ms <= 0:
            return
        bytes_max = self._settings.decompressed_bytes_max
        self.dedup = reconfigure_dedup(
            self.dedup, self._location, self._budgets.event_ids, config, decompressed_bytes_max=bytes_max
        )
        self._list_parts()

    def close(self) -> None:
        """Stop counting the producers and event ids towards the node's limits. They are not moved to the store any more."""
        self._producers.close()
        if self.dedup is not None:
            self.dedup.close()

    def _list_parts(self) -> None:
        self._positional: list[DerivedData] = [self.epochs, self._index]  # recovery updates these with every batch that it reads
        # Recovery updates these only with the batches after the restored snapshot.
        self._snapshotted: list[DerivedData] = [self._history, self.entries, *([] if self.dedup is None else [self.dedup])]
        self._parts = self._positional + self._snapshotted

    # --- adding batches

    def on_append(self, stored: StoredBatch) -> None:
        """Update the parts with a batch that is about to be appended, and write their changes to the store.

        An ordinary batch changes only the index and its producer's state, both in memory.
        """
        if self._failure:
            raise StorageError(self._failure)
        self.catch_up()
        self._count(stored.size)
        header = stored.header
        writes = self._writes
        is_ordinary = not header.attributes & CONTROL and header.leader_epoch == self.epochs.latest and self.dedup is None
        try:
            if is_ordinary:
                self._index.apply_batch(stored, writes)
                if header.producer_id >= 0:
                    self._producers.update(header, stored.wall_ms)
                return
            for part in self._parts:
                part.apply_batch(stored, writes)
            if writes.operations:
                self._writes = WriteBatch()
                self._location.store.write(writes)
        except StorageError as error:
            self.on_append_failed(error)
            raise

    def expect_small_batches(self, segment: Segment) -> bool:
        """Prepare for ordinary batches that continue this segment, and return whether the log may add them to `unapplied`."""
        self.catch_up()
        self._unapplied_from = SegmentPlace(segment.base_offset, segment.size, segment.max_timestamp)
        return self.dedup is None and not self._failure

    def catch_up(self) -> None:
        """Apply the batches of `unapplied` to the producers and the index."""
        if self.unapplied:
            self._update_producers()
            start = self._unapplied_from
            self._unapplied_from = self._index.apply_run(self.unapplied, start)
            self._count(self._unapplied_from.position - start.position)
            self.unapplied.clear()
            self._in_producers = 0

    def _update_producers(self) -> None:
        for header in self.unapplied[self._in_producers :]:
            if header.producer_id >= 0:
                self._producers.update(header, self.unapplied_ms)
        self._in_producers = len(self.unapplied)

    def _count(self, size: int) -> None:
        self._bytes_since_snapshot += size
        self.is_snapshot_due = self._bytes_since_snapshot >= self._settings.checkpoint_interval_bytes

    def on_append_failed(self, error: StorageError) -> None:
        """Refuse all further appends and snapshots until the node exits, because a write has failed.

        The parts now include a batch that the log lacks. After a restart from such a snapshot, the resent batch would be
        acknowledged as a duplicate, and never stored.
        """
        self._failure = self._failure or f"{self._location.tp}: an append failed before: {error}"

    def on_replayed(self, stored: StoredBatch, batch: WriteBatch, *, is_in_snapshot: bool) -> None:
        """Update the parts with a batch that recovery has read, and add their changes of the store to `batch`.

        If the restored snapshot already covers the batch (`is_in_snapshot`), only the leader epochs and the index are updated.
        """
        for part in self._positional if is_in_snapshot else self._parts:
            part.apply_batch(stored, batch)

    def restore(self, offset: Offset, wall_ms: int, *, first_base: Offset) -> Pausable[Offset]:
        """Load the producers and event ids from the newest snapshot from `first_base`, the log's first segment, up to `offset`.

        Return the offset from which batches must be replayed.
        """
        restored_to = self.history.restore(offset, first_base=first_base)
        if self.dedup is not None:
            yield from self.dedup.load(restored_to, wall_ms)
        return restored_to

    # --- removing batches

    def forget_from(self, point: DiscardPoint, segment_base: Offset, batch: WriteBatch) -> None:
        """Remove the data that was derived from the batches from `point` on, and add the store's changes to `batch`.

        `segment_base` is the base offset of the segment that contains `point.offset`. The stored sizes of that segment and of
        later ones are deleted too. The producers in memory stay unchanged until they are restored.
        """
        self.catch_up()
        for part in self._parts:
            part.forget_from(point, batch)
        self._earlier_producers.on_truncated()
        self._dropped_to = 0  # the log may continue below it
        # The catalogue no longer describes that segment. Without its entry, the next recovery scans it.
        keys = self._location.keys
        batch.delete_range(keys.segment(min(point.offset, segment_base)), keys.end_of(b"s"))

    def drop_below(self, start_offset: Offset, first_base: Offset, batch: WriteBatch) -> None:
        """Remove the data about deleted records, after the log start offset has risen to `start_offset`.

        `first_base` is the base offset of the first remaining segment. The store's changes are added to `batch`.
        """
        self.catch_up()
        for part in self._parts:
            part.drop_below(DropPoint(start_offset, first_base, self._dropped_to), batch)
        keys = self._location.keys
        batch.delete_range(keys.segment(self._dropped_to), keys.segment(first_base))
        self._dropped_to = first_base

    def has_data_from(self, offset: Offset) -> bool:
        """Return whether the store has any data that was derived from batches at or above `offset`."""
        return any(part.has_data_from(offset) for part in self._parts)

    # --- saving

    @property
    def is_worth_saving(self) -> bool:
        """Whether a new snapshot costs less than replaying the batches since the last one at the next start.

        Recovery reads from an index entry in any case, so one index interval is not counted.
        """
        self.catch_up()
        return self._bytes_since_snapshot > self._index.interval_bytes + len(self._producers.in_memory) * SNAPSHOT_WORTH_BYTES

    def on_synced(self, synced_offset: Offset, high_watermark: Offset) -> None:
        """Write the full blocks of index entries below `synced_offset` to the store, and forget the committed transactions."""
        if self._index.has_full_block:
            batch = WriteBatch()
            self.index.drain(batch, below=synced_offset)
            self._location.store.write(batch)
        if self._producers.transactions.decided:
            self.producers.transactions.forget_below(high_watermark)
        self._history.on_committed(high_watermark)

    def put_all(self, synced_offset: Offset, end_offset: Offset, segments: Sequence[Segment], batch: WriteBatch) -> None:
        """Add the synced index entries and a snapshot to `batch`, so that the next start need not read the end of the log."""
        self.index.drain(batch, below=synced_offset, all_entries=True)
        self.put_snapshot(end_offset, segments, batch)

    def put_snapshot(self, offset: Offset, segments: Sequence[Segment], batch: WriteBatch) -> None:
        """Add a snapshot of the producers and event ids, as they are before `offset`, to `batch`."""
        if self._failure:
            raise StorageError(self._failure)
        self.history.put_snapshot(offset, segments, batch)
        if self.dedup is not None:
            self.dedup.put(batch)
        self._bytes_since_snapshot = 0
        self.is_snapshot_due = False
