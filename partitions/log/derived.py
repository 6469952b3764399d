"""The data that is derived from the batches of a log: leader epochs, index, producers, delayed records, event ids.

All of it follows from the segments, so a node that has lost its store derives it again. A new kind implements `part.Part`, and
joins the list in `_list_parts`.
"""

from collections.abc import Sequence

from quorumlog.host.ports import StorageError, WriteBatch
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.wire.ids import Offset

from ..dedup.dedup import Dedup, adapted, forget_saved
from ..delays.index import EntryIndex
from ..producers.aborted import AbortedIndex
from ..producers.history import ProducerHistory
from ..producers.states import ProducerStates
from ..settings import PartitionSettings
from .directory import Location
from .epochs import LeaderEpochs
from .index import BLOCK_ENTRIES, OffsetIndex
from .part import Cut, Part, StoredBatch

SNAPSHOT_WORTH_BYTES = 1_000  # of new log for each producer in a snapshot, each of which takes some 150 bytes there


class Derived:
    """Recovery fills it, and the log owns it afterwards."""

    def __init__(self, location: Location, config: TopicConfig, settings: PartitionSettings, *, is_blank: bool) -> None:
        """With `is_blank` the store is not read."""
        store, keys = location.store, location.keys
        self._location = location
        self._settings = settings
        self.epochs = LeaderEpochs(keys) if is_blank else LeaderEpochs.load(store, keys)
        self.index = OffsetIndex(store, keys)
        self.aborted = AbortedIndex(store, keys, is_blank=is_blank)
        self.producers = ProducerStates(
            expiration_ms=int(settings.producer_id_expiration_s * 1000), producers_max=settings.producers_max
        )
        self.history = ProducerHistory(store, keys, self.producers, self.aborted)
        self.entries = EntryIndex(store, keys, is_blank=is_blank)
        self.dedup: Dedup | None = None  # None if the topic does not deduplicate
        self._writes = WriteBatch()  # empty between two calls
        self._bytes_since_snapshot = 0
        self._failure = ""
        self.apply_config(config)
        if self.dedup is None and not is_blank:
            forget_saved(store, keys)

    def apply_config(self, config: TopicConfig) -> None:
        at, bytes_max = self._location, self._settings.decompressed_bytes_max
        self.index.set_interval(config.index_interval_bytes)
        self.dedup = adapted(self.dedup, at.tp, at.store, at.keys, config, decompressed_bytes_max=bytes_max)
        self._list_parts()

    def _list_parts(self) -> None:
        self._positional: list[Part] = [self.epochs, self.index]
        self._snapshotted: list[Part] = [self.history, self.entries, *([] if self.dedup is None else [self.dedup])]
        self._parts = self._positional + self._snapshotted

    # --- learning

    def on_append(self, stored: StoredBatch) -> None:
        """This batch is about to be appended."""
        if self._failure:
            raise StorageError(self._failure)
        writes = self._writes
        for part in self._parts:
            part.learn(stored, writes)
        self._bytes_since_snapshot += stored.size
        if writes.operations:
            self._writes = WriteBatch()
            try:
                self._location.store.write(writes)
            except StorageError as error:
                self.on_append_failed(error)
                raise

    def on_append_failed(self, error: StorageError) -> None:
        """It has learned a batch that the log lacks, and refuses appends and snapshots until the node has exited.

        After a restart with such a snapshot, the resent batch would be acknowledged as a duplicate, and never stored.
        """
        self._failure = self._failure or f"{self._location.tp}: an append failed before: {error}"

    def on_replayed(self, stored: StoredBatch, batch: WriteBatch, *, is_in_snapshot: bool) -> None:
        """Recovery has read this batch."""
        for part in self._positional if is_in_snapshot else self._parts:
            part.learn(stored, batch)

    def restore(self, offset: Offset, wall_ms: int, *, first_base: Offset) -> Offset:
        """Load the newest snapshot at or before `offset`. Returns the offset from which batches must be replayed."""
        restored_to = self.history.restore(offset, first_base=first_base)
        if self.dedup is not None:
            self.dedup.load(restored_to, wall_ms)
        return restored_to

    # --- forgetting

    def forget_from(self, cut: Cut, segment_base: Offset, batch: WriteBatch) -> None:
        """Forget what is derived from the batches from the cut on. It is in the segment that begins at `segment_base`."""
        for part in self._parts:
            part.forget_from(cut, batch)
        # That segment is no longer what the catalogue says; it is scanned again if that must be known.
        keys = self._location.keys
        batch.delete_range(keys.segment(min(cut.offset, segment_base)), keys.end_of(b"s"))

    def drop_below(self, start_offset: Offset, first_base: Offset, batch: WriteBatch) -> None:
        """The log starts at `start_offset`, in the segment that begins at `first_base`."""
        for part in self._parts:
            part.drop_below(start_offset, first_base, batch)
        keys = self._location.keys
        batch.delete_range(keys.segment(0), keys.segment(first_base))

    def is_known_from(self, offset: Offset) -> bool:
        """Whether the store has anything that is derived from batches at or above `offset`."""
        return any(part.is_known_from(offset) for part in self._parts)

    # --- saving

    @property
    def is_snapshot_due(self) -> bool:
        return self._bytes_since_snapshot >= self._settings.checkpoint_interval_bytes

    @property
    def is_worth_saving(self) -> bool:
        """Whether the next start would spend more on the batches after the last snapshot than a new snapshot costs.

        It reads from an entry of the index in any case.
        """
        return self._bytes_since_snapshot > self.index.interval_bytes + len(self.producers) * SNAPSHOT_WORTH_BYTES

    def save_full_blocks(self, synced_offset: Offset) -> None:
        """The log is durable below this offset: move index entries to the store, if there are many."""
        if self.index.pending_count >= BLOCK_ENTRIES:
            batch = WriteBatch()
            self.index.drain(batch, below=synced_offset)
            self._location.store.write(batch)

    def put_all(self, synced_offset: Offset, end_offset: Offset, bases: Sequence[Offset], batch: WriteBatch) -> None:
        """Save all derived data, so that the next start need not read the end of the log."""
        self.index.drain(batch, below=synced_offset, all_entries=True)
        self.put_snapshot(end_offset, bases, batch)

    def put_snapshot(self, offset: Offset, bases: Sequence[Offset], batch: WriteBatch) -> None:
        """Save producers and event ids as they are before `offset`, in one write. `bases` are those of the segments."""
        if self._failure:
            raise StorageError(self._failure)
        self.history.put_snapshot(offset, bases, batch)
        if self.dedup is not None:
            self.dedup.put(batch, offset)
        self._bytes_since_snapshot = 0
