"""The log of one partition: writes, reads, truncates and replaces its segments.

Only this file changes the fields of `Log`. `derived.py` keeps the data that is derived from the batches, `durability.py` tracks
how much is synced, and `open_files.py` manages the open files.

The segment files and the node's RocksDB store can fail separately, so changes have a fixed order:
  - Data is synced before a checkpoint describes it (`../flushing.py`).
  - A truncation is durable in the store before the files are truncated, and in the files before anything is appended. Removed
    bytes therefore cannot reappear among new ones.
  - The journal's writes to a file are revoked before it is truncated or replaced (`journal/journal.py`).
  - A new log start offset is durable in the store before the files below it are deleted (`obsolete.py`).
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import takewhile

from quorumlog.host.pausable import Pausable, run_to_end
from quorumlog.host.ports import Buffer, DiskFile, StorageError, WriteBatch
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.wire.batches import CONTROL, LENGTH_OVERHEAD, NO_TIMESTAMP, BatchHeader
from quorumlog.wire.ids import LeaderEpoch, Offset

from ..budgets import StorageBudgets
from ..dedup.event_ids import Pair
from ..dedup.fetched import FetchedIds
from ..journal.journal import Journal, UnflushedTail
from ..keys import (
    GAPS_ANYWHERE,
    UNKNOWN_PURGES,
    Checkpoint,
    CompactionRecord,
    put_checkpoint,
    put_compaction,
    put_log_start,
    put_segment,
    put_truncation,
    put_uncompared_epoch,
)
from ..producers.states import ProducerStates
from ..results import Batches, CacheMiss, Damage, DivergingEpoch
from ..settings import PartitionSettings
from .compacted import after_truncation, with_assumed_purges
from .derived import Derived
from .directory import Location
from .durability import Durability
from .index import IndexEntry, OffsetIndex
from .obsolete import ObsoleteSegments
from .open_files import OpenFiles
from .part import DiscardPoint, StoredBatch
from .recovery import RecoveredLog, RecoveryReport, empty_log_state, recover
from .residence import PrefetchedRanges
from .rolling import roll_after_ms, segment_bytes_max
from .scan import DamagedBatch, LocatedBatch, read_from, walk
from .segment import RELATIVE_OFFSET_MAX, Segment
from .swap import PendingSwap
from .truncation import SegmentEnd, end_before
from .unsaved import PendingSyncs

SMALL_BYTES_MAX = 16 << 10  # of a batch that waits in memory for later ones, if the node has a journal
UNWRITTEN_BYTES_MAX = 64 << 10  # of those batches together

OpenedLog = tuple["Log", RecoveryReport, Damage | None]


def open_log(location: Location, config: TopicConfig, settings: PartitionSettings, *, wall_ms: int) -> OpenedLog:
    """Recover a log by itself and without a pause, as a tool does."""
    return run_to_end(opening_log(location, config, settings, StorageBudgets(settings), wall_ms=wall_ms))


def opening_log(
    location: Location,
    config: TopicConfig,
    settings: PartitionSettings,
    budgets: StorageBudgets,
    *,
    wall_ms: int,
    is_blank: bool = False,
    unsaved: PendingSyncs | None = None,
    journal: Journal | None = None,
    leader_epoch: LeaderEpoch | None = None,
) -> Pausable[OpenedLog]:
    """Recover a log from disk or create an empty one. Return it with the recovery report and any damage found.

    With `is_blank`, the log is known to be new, and nothing is read. If the caller passes `unsaved`, it must save it before it
    uses the log. `journal` and `budgets` are those of the node, and `leader_epoch` the partition's current one.
    """
    derived = Derived(location, config, settings, budgets, is_blank=is_blank)
    if is_blank:
        recovered = empty_log_state(location, derived, wall_ms)
    else:
        pending = unsaved or PendingSyncs(location.disk, location.store)
        # Only the topic's limit holds for the existing segments: they may have been written on a larger disk.
        recovered = yield from recover(
            location, derived, pending, segment_bytes=segment_bytes_max(config), wall_ms=wall_ms, leader_epoch=leader_epoch
        )
        if unsaved is None or recovered.must_reset:
            pending.save()
    log = Log(location, config, recovered, journal or Journal(location.disk), wall_ms, settings)
    if recovered.must_reset:
        log.reset(log.start_offset, clears_torn_tail=False)
    if log.compaction.purged_to == UNKNOWN_PURGES and recovered.damage is None:
        batch = WriteBatch()
        high_watermark = recovered.report.high_watermark
        log.set_compaction(with_assumed_purges(log.compaction, config, high_watermark, end_offset=log.end_offset), batch)
        log.store.write(batch)
    return log, recovered.report, recovered.damage


class Log:
    """The record batches of one partition on this node, stored as a sequence of segment files. Its partition owns it."""

    def __init__(
        self,
        location: Location,
        config: TopicConfig,
        recovered: RecoveredLog,
        journal: Journal,
        wall_ms: int,
        settings: PartitionSettings,
    ) -> None:
        self.location = location
        self.disk = location.disk
        self.directory = location.directory
        self.store = location.store
        self.keys = location.keys
        self.derived = derived = recovered.derived
        self.epochs = derived.epochs
        self.aborted = derived.aborted
        self.config = config
        self._settings = settings
        self.segment_bytes = min(segment_bytes_max(config), settings.segment_bytes_max)
        # The first offset that may be read; it can lie inside a segment or a batch.
        self.start_offset = recovered.report.log_start_offset
        self.end_offset = recovered.report.log_end_offset  # the offset of the next record; those below it may not be synced yet
        self.durable = Durability(start_offset=self.start_offset, end_offset=self.end_offset, is_new=recovered.is_new)
        # False until the first write: many partitions stay empty for long, and need no directory.
        self.has_files = recovered.has_files
        self.truncations = recovered.truncations  # counts all truncations, so that an outdated checkpoint can be recognized
        self.compaction = recovered.compaction
        # A leader of this epoch may have lacked committed records of earlier epochs, which this log may still have.
        self.uncompared_epoch = recovered.uncompared_epoch
        self.purge_count = 0  # the number of swaps that have removed tombstones or markers since the log was opened
        self.swaps = 0  # the number of compacted or repaired segments that were swapped in since the log was opened
        # Recovery has stopped at damage, so the files may have valid batches beyond `end_offset`. A truncation removes them.
        self.ends_at_damage = recovered.damage is not None
        self.wall_ms = wall_ms  # the newest wall time that a caller has given
        self.journal = journal
        self._files = OpenFiles(self.durable, journal, location.directory)
        self.obsolete = ObsoleteSegments(location)
        self._swap: PendingSwap | None = None
        self._small_room = 0  # the bytes that `append_if_small` may still take
        self._set_segments(recovered.segments)
        self._written_from = self.active.base_offset  # the active segment at the last call of `take_written_segments`
        for segment in self.segments:
            segment.has_gaps = self.has_gaps

    def apply_config(self, config: TopicConfig) -> None:
        self.config = config
        self.segment_bytes = min(segment_bytes_max(config), self._settings.segment_bytes_max)
        self.derived.apply_config(config)
        self._small_room = 0
        self._update_roll_time()

    @property
    def index(self) -> OffsetIndex:
        return self.derived.index

    @property
    def producers(self) -> ProducerStates:
        return self.derived.producers

    @property
    def size(self) -> int:
        return self._rolled_size + self.active.size

    @property
    def version(self) -> tuple[int, int]:
        """A value that changes whenever stored bytes are truncated or replaced."""
        return self.truncations, self.swaps

    @property
    def local_start_offset(self) -> Offset:
        """The first offset that can be read from this node's files."""
        return max(self.start_offset, self._bases[0])

    def last_stable_offset(self, high_watermark: Offset) -> Offset:
        """Return the offset up to which `read_committed` consumers may read (KIP-98).

        It is at most the high watermark. Each transaction with records below it has a commit or abort marker below the high
        watermark.
        """
        transactions = self.derived.producers.transactions
        first = transactions.first_unstable(high_watermark) if transactions else None
        return high_watermark if first is None else min(high_watermark, max(first, self.start_offset))

    def divergence(self, last_epoch: LeaderEpoch, end_offset: Offset) -> DivergingEpoch | None:
        """Compare another replica's log, which ends at `end_offset` with a record of `last_epoch`, with this one (KIP-595).

        Return None if the leader epochs show no divergence. Otherwise return this log's greatest epoch that is not above
        `last_epoch`, with its end offset. `epochs.py` has an example.
        """
        if last_epoch < 0:
            return None
        epoch, own_end = self.epochs.end_of(last_epoch, self.end_offset)
        return DivergingEpoch(epoch, own_end) if epoch < last_epoch or own_end < end_offset else None

    # --- writing

    def append_if_small(self, batch: bytes, header: BatchHeader, wall_ms: int) -> bool:
        """Append a batch as `append` does, if it is small and ordinary and the segment has room. Otherwise return False.

        The batch only joins a few lists. The segment file and the derived data get it later, together with those after it.
        """
        active = self.active
        next_offset = self.end_offset + header.last_offset_delta + 1
        if (
            len(batch) > self._small_room
            or wall_ms >= self.rolls_at_ms
            or header.attributes & CONTROL
            or header.leader_epoch != self.epochs.latest
            or header.max_timestamp < 0
            or not header.record_count
            or next_offset - active.base_offset > RELATIVE_OFFSET_MAX
        ):
            return False
        active.append_in_memory(batch, next_offset, header.max_timestamp)
        self._small_room -= len(batch)
        self._files.tail.append(batch)
        self.derived.unapplied.append(header)
        self.wall_ms = active.written_ms = self.derived.unapplied_ms = wall_ms
        self.end_offset = next_offset
        return True

    def append(
        self, buffers: Sequence[Buffer], header: BatchHeader, wall_ms: int, event_ids: Sequence[Pair] | None = None
    ) -> None:
        """Append one batch, whose header already has its offset and leader epoch. The batch is not synced."""
        assert header.base_offset == self.end_offset, (header.base_offset, self.end_offset)
        size = header.batch_length + LENGTH_OVERHEAD
        if size <= SMALL_BYTES_MAX and size <= self._small_room and self.append_if_small(b"".join(buffers), header, wall_ms):
            return
        self.wall_ms = wall_ms
        next_offset = self.end_offset + header.last_offset_delta + 1
        active = self.active
        has_room = 0 < active.size <= self.segment_bytes - size and next_offset - active.base_offset <= RELATIVE_OFFSET_MAX
        if not has_room or wall_ms >= self.rolls_at_ms:
            self.roll_if_old(wall_ms)
            self._make_room(size, header)
            active = self.active
        self.derived.on_append(StoredBatch(header, active, active.size, size, active.max_timestamp, wall_ms, buffers, event_ids))
        self._write(buffers, size, next_offset, header.newest_timestamp, size <= SMALL_BYTES_MAX and self.journal.is_wanted)

    def append_run(self, data: memoryview, batches: Sequence[LocatedBatch], wall_ms: int, event_ids: FetchedIds) -> None:
        """Append several validated batches that lie consecutively in `data`, with one write for each segment."""
        self.roll_if_old(wall_ms)
        if batches[0].header.base_offset < self.end_offset:
            self._begin_at(batches[0].header.base_offset)
        if self.active.size and self._fits(data.nbytes, batches[-1].header):
            self._append_run(data, batches, event_ids)
            return
        while batches:
            self._make_room(batches[0].header.size, batches[0].header)
            count = self._fitting_count(batches)
            self._append_run(data, batches[:count], event_ids)
            batches = batches[count:]

    def roll_if_old(self, wall_ms: int) -> None:
        """Begin a new segment if the active one is not empty, and has reached its age limit (`roll_after_ms`)."""
        self.wall_ms = wall_ms
        if wall_ms >= self.rolls_at_ms and self.active.size > 0:
            self.roll(wall_ms)

    def roll(self, wall_ms: int) -> None:
        """Begin a new active segment, and store the previous one's size and a snapshot of the producers. Nothing is synced."""
        self._create_files()
        self.active.write_out()  # other threads read rolled segments by their paths
        batch = WriteBatch()
        put_segment(batch, self.keys, self.active.base_offset, self.active.record())
        self.derived.put_snapshot(self.end_offset, self.segments, batch)
        self.store.write(batch)
        self._files.on_rolled(self.active)
        segment = self._new_segment(self.end_offset, wall_ms)
        self._rolled_size += self.active.size
        self.segments.append(segment)
        self._bases.append(segment.base_offset)
        self._activate_last()

    # --- reading

    def read(self, offset: Offset, *, limit: int, max_bytes: int, prefetched: PrefetchedRanges | None = None) -> Batches:
        """Read whole batches, from the one that contains `offset` up to the offset `limit`.

        The first batch is returned even if it exceeds `max_bytes`. Raises DamagedBatch if the first batch is invalid; a later
        invalid batch only ends the result. With `prefetched`, reading stops with a cache miss at data that does not seem to be in
        memory.
        """
        active = self.active
        if active.unwritten_from is not None and offset >= active.unwritten_from:
            return Batches(*active.read_unwritten(offset, limit, max_bytes))
        buffers: list[Buffer] = []
        size = 0
        next_offset = offset
        while next_offset < limit and (size < max_bytes or not buffers):
            segment = self.segment_at(next_offset)
            try:
                result = self._read_segment(segment, next_offset, limit, max_bytes - size, prefetched)
            except DamagedBatch:
                if buffers:
                    break
                raise
            if isinstance(result, CacheMiss):
                return Batches(buffers, size, next_offset, result)
            data, end_offset = result
            if not data or (buffers and len(data) > max_bytes - size):
                break
            buffers.append(data)
            size += len(data)
            next_offset = end_offset
            if next_offset < segment.next_offset:  # there was no room for more, or no more below the limit
                break
        return Batches(buffers, size, next_offset)

    def segment_at(self, offset: Offset) -> Segment:
        """Return the segment that contains `offset`: the first or the last segment if the offset is outside the log."""
        return self.segments[max(0, bisect_right(self._bases, offset) - 1)]

    def walk_from(self, offset: Offset) -> Iterator[tuple[Segment, LocatedBatch]]:
        """Yield each batch with its segment, from the one that contains `offset` to the end of the log. Raises DamagedBatch."""
        first = max(0, bisect_right(self._bases, offset) - 1)
        for segment in self.segments[first:]:
            entry = self.index.floor(segment.base_offset, max(offset, segment.base_offset))
            for batch in walk(segment, position=entry.position, offset=entry.offset):
                if batch.header.next_offset > offset:
                    yield segment, batch

    # --- truncating and deleting

    def end_before(self, offset: Offset, *, at_damage: bool) -> SegmentEnd:
        """Return where `truncate` would end the segment that contains `offset`. Raises DamagedBatch as that does."""
        if self.ends_at_damage and offset == self.end_offset:  # an earlier corrupt range must not cost the batches after it
            return SegmentEnd(self.active.size, offset, self.active.max_timestamp)
        return end_before(self.segment_at(offset), self.index, offset, at_damage=at_damage)

    def truncate(self, offset: Offset, *, at_damage: bool = False) -> None:
        """Durably remove the records from `offset` on. If the offset is inside a batch, that whole batch is removed.

        With `at_damage`, the log ends earlier if an invalid batch is found on the way to `offset`. Raises DamagedBatch, either
        before or after the files were changed.
        """
        self._create_files()
        self.finish_pending_swap()
        segment = self.segment_at(offset)
        position, offset, max_timestamp = self.end_before(offset, at_damage=at_damage)
        if offset < self.start_offset:  # the log starts inside the removed batch
            self.reset(self.start_offset)
            return
        self._files.before_rewrite(self.active)
        batch = self._forget_from(offset)
        self.store.write(batch)
        self.store.sync()
        count = self.segments.index(segment) + 1
        for later in self.segments[count:]:
            self._files.drop(later)
        self.location.truncate_files(segment, position, offset)
        segment.max_timestamp = max_timestamp
        segment.corrupt_ranges = tuple(corrupt for corrupt in segment.corrupt_ranges if corrupt.position < position)
        self._set_segments(self.segments[:count])
        self.end_offset = offset
        self.durable.on_truncated(offset)
        self._files.on_truncated(segment)
        self._restore_producers()

    def reset(self, offset: Offset, *, clears_torn_tail: bool = True) -> None:
        """Durably delete all records and derived data, and continue as an empty log that starts at `offset`."""
        self._create_files()
        self.finish_pending_swap()
        self._files.before_rewrite(self.active)
        batch = self._forget_from(0, clears_torn_tail=clears_torn_tail)
        put_checkpoint(batch, self.keys, Checkpoint(0, 0, self.truncations))
        put_log_start(batch, self.keys, offset)
        self.store.write(batch)
        self.store.sync()
        for segment in self.segments:
            self._files.drop(segment)
        self.obsolete.clear()
        self.location.delete_above(-1)
        self.producers.clear()
        self.start_offset = self.end_offset = offset
        self.durable.on_reset(offset)
        self._set_segments([self._new_segment(offset, self.wall_ms)])

    def note_uncompared_epoch(self, leader_epoch: LeaderEpoch) -> bool:
        """Raise `uncompared_epoch`, and return whether it has risen. The store is not synced."""
        if leader_epoch <= self.uncompared_epoch:
            return False
        self.uncompared_epoch = leader_epoch
        batch = WriteBatch()
        put_uncompared_epoch(batch, self.keys, leader_epoch)
        self.store.write(batch)
        return True

    def save_adopted(self) -> None:
        """Durably save the producers and event ids that this empty log has got from its leader."""
        for directory in self.location.directories(is_new=True):  # recovery reads no snapshot for a log without segments
            self.disk.sync_directory(directory)
        self.save_derived()
        self.store.sync()

    def raise_start(self, offset: Offset) -> int:
        """Raise the log start offset to `offset`, delete the segments that lie wholly below it, and return their number.

        An offset below the current start changes nothing. The active segment is never deleted. The new start is durable after
        the next flush. On a node, the files are deleted a little later.
        """
        assert offset <= self.end_offset, (offset, self.end_offset)
        obsolete = list(takewhile(lambda segment: segment.next_offset <= offset and segment is not self.active, self.segments))
        # A segment below the log start could not be deleted while it was active. It may have been rolled since.
        if offset < self.start_offset or (offset == self.start_offset and not obsolete):
            return 0
        self.finish_pending_swap()
        self.start_offset = offset
        batch = WriteBatch()
        put_log_start(batch, self.keys, offset)
        if not obsolete:
            self.store.write(batch)
            return 0
        self.derived.drop_below(offset, self.segments[len(obsolete)].base_offset, batch)
        self.store.write(batch)
        for segment in obsolete:
            self._files.drop(segment)
        self._set_segments(self.segments[len(obsolete) :])
        self.obsolete.add(obsolete)
        self.durable.on_names_changed()
        return len(obsolete)

    # --- gaps and purges, which compaction leaves

    @property
    def has_gaps(self) -> bool:
        """Whether offsets may be missing between batches, after a compaction here or on a leader."""
        return self.compaction.has_gaps

    def set_compaction(self, value: CompactionRecord, batch: WriteBatch) -> None:
        """Set the log's compaction state, and add it to `batch`."""
        if value.has_gaps != self.has_gaps:
            for segment in self.segments:
                segment.has_gaps = value.has_gaps
        self.compaction = value
        put_compaction(batch, self.keys, value)

    def save_compaction(self, value: CompactionRecord) -> None:
        """Set the log's compaction state, and make it durable."""
        batch = WriteBatch()
        self.set_compaction(value, batch)
        self.store.write(batch)
        self.store.sync()

    def allows_gaps(self, end_offset: Offset) -> bool:
        return self.has_gaps and end_offset <= self.compaction.gaps_to

    def allow_gaps(self, end_offset: Offset = GAPS_ANYWHERE) -> None:
        """Record durably that offsets below `end_offset` may be missing. Recovery would otherwise report a gap as damage."""
        if not self.allows_gaps(end_offset):
            self.save_compaction(self.compaction.with_gaps_to(end_offset))

    # --- replacing segments

    def prepare_replacement(self, old: Sequence[Segment]) -> None:
        """Make sure that neither an earlier swap nor a replay of the journal touches the files of these segments. Blocks."""
        self.finish_pending_swap()
        if self.journal.has_writes_to(self.directory, [segment.path for segment in old]):
            self._files.before_rewrite(self.active)

    def replace_segments(
        self,
        old: Sequence[Segment],
        new: Segment,
        index_blocks: Sequence[tuple[int, bytes]],
        batch: WriteBatch,
        *,
        has_purged: bool = False,
    ) -> list[DiskFile]:
        """Put a compacted or repaired segment in the place of consecutive rolled ones, after `prepare_replacement`.

        Readers see it at once. Its size and index are written to the store together with `batch`, but not synced. `has_purged`
        means that it lacks tombstones or markers of the old ones. Return their open files, which the caller closes.
        """
        assert old[-1] is not self.active, new.path
        first_index = self.segments.index(old[0])
        old_files = [file for file in map(self._files.take, old) if file is not None]
        put_segment(batch, self.keys, new.base_offset, new.record())
        self.index.replace(new.base_offset, new.next_offset, index_blocks, batch)
        self.store.write(batch)
        self._set_segments([*self.segments[:first_index], new, *self.segments[first_index + len(old) :]])
        self.swaps += 1
        self.purge_count += has_purged
        return old_files

    def defer_swap(self, swap: PendingSwap) -> None:
        """Remember the file work that `replace_segments` has left, so that it is finished before the files change again."""
        assert self._swap is None, self.directory
        self._swap = swap

    def finish_pending_swap(self) -> None:
        """Finish renaming and deleting the files of the last `defer_swap`, if that is pending. Blocks.

        Call this when a compaction has ended, and before files are truncated or deleted.
        """
        if self._swap is not None:
            self._swap.finish()
            self._swap.segment.close()  # readers open it again, by its name
            self._swap = None

    # --- files that somebody has removed

    def take_written_segments(self) -> list[Segment]:
        """Return the segments that have been the active one since the last call."""
        first_index = max(0, bisect_right(self._bases, self._written_from) - 1)
        self._written_from = self.active.base_offset
        return self.segments[first_index:]

    def restore_file(self, segment: Segment) -> None:
        """Write a segment that somebody has removed or replaced anew, from its open file. Blocks. Raises StorageError.

        The journal's writes stay valid, because each byte keeps its path and position.
        """
        self.location.restore_file(segment)
        self._files.retire(segment)
        segment.open()
        self.swaps += 1

    # --- making durable

    def begin_small_flush(self) -> UnflushedTail | None:
        """Start a flush for the journal, and return the new bytes. Return None if they are many, or not the only change."""
        durable = self.durable
        if durable.has_new_names or durable.is_new or self.start_offset != durable.start_offset:
            return None
        data = self._files.take_tail()
        if not data:
            return None
        durable.begin_flush(self.end_offset)
        return UnflushedTail(self.active.path, self.active.size - len(data), data, self.directory, self.active)

    def cancel_small_flush(self) -> None:
        """Undo `begin_small_flush`, because the journal has not taken the bytes. The next flush syncs the segment."""
        self._files.bypass_journal(self.active)
        self.durable.cancel_flush()

    def end_small_flush(self) -> None:
        """Record that the journal has made the bytes of `begin_small_flush` durable."""
        self.durable.end_flush(self.durable.start_offset)
        if self.derived.is_snapshot_due:
            self.save_derived()
        if self._files.retired:
            self._files.close_retired()

    def begin_flush(self) -> tuple[list[DiskFile], list[str]]:
        """Start a flush, and return the files and directories that the caller must sync before `end_flush`."""
        durable = self.durable
        has_names = self.has_files and (durable.has_new_names or durable.is_new)
        directories = self.location.directories(is_new=durable.is_new) if has_names else []
        durable.begin_flush(self.end_offset)
        return self._files.take_unsynced(self.active), directories

    def end_flush(self, start_offset: Offset, high_watermark: Offset) -> None:
        """Record that the running flush is complete, and save the derived data that is due.

        `start_offset` is the log start offset that the flush has made durable.
        """
        self.durable.end_flush(start_offset if start_offset < self.start_offset else self.start_offset)
        if self.derived.is_snapshot_due:
            self.save_derived()
        self.derived.on_synced(self.durable.end_offset, high_watermark)
        if self._files.retired:
            self._files.close_retired()

    def write_out(self, high_watermark: Offset) -> None:
        """Write the batches that are only in memory and in the journal to their segment, and apply them to the derived data."""
        self.active.write_out()
        self.derived.catch_up()
        self.derived.on_synced(self.durable.end_offset, high_watermark)
        if self._small_room:
            self._renew_small_room()

    def save_derived(self) -> None:
        """Write the index, producers and event ids to the store, unsynced, so that the next start need not read the log's end."""
        batch = WriteBatch()
        self.derived.put_all(self.durable.end_offset, self.end_offset, self.segments, batch)
        self.store.write(batch)

    def sync(self) -> None:
        """Sync the log's files and directories in the calling thread. The caller must sync the store."""
        files, directories = self.begin_flush()
        for file in files:
            file.sync()
        for directory in directories or [self.directory]:
            self.disk.sync_directory(directory)
        self.durable.end_flush(self.durable.start_offset)

    def put_final(self, batch: WriteBatch) -> None:
        """Add the active segment's size, the index and a snapshot to `batch`, so that the next start can skip the scan.

        The whole log must be synced.
        """
        put_segment(batch, self.keys, self.active.base_offset, self.active.record())
        self.derived.put_all(self.end_offset, self.end_offset, self.segments, batch)

    def close(self) -> None:
        self.finish_pending_swap()
        self.obsolete.delete_now()
        for segment in self.segments:
            self._files.retire(segment)
        self.derived.close()

    # --- inside

    def _set_segments(self, segments: list[Segment]) -> None:
        self.segments = segments
        self._bases = [segment.base_offset for segment in segments]
        self._rolled_size = sum([segment.size for segment in segments[:-1]])
        self._activate_last()

    def _activate_last(self) -> None:
        self.active = self.segments[-1]
        self._small_room = 0
        self._update_roll_time()

    def _update_roll_time(self) -> None:
        self.rolls_at_ms = self.active.created_ms + roll_after_ms(self.active, self.config, self.directory)

    def _new_segment(self, base_offset: Offset, wall_ms: int) -> Segment:
        self.durable.on_names_changed()
        return self.location.create_segment(base_offset, wall_ms, has_gaps=self.has_gaps)

    def _create_files(self) -> None:
        """Create the log's directory and first segment, unless they exist."""
        if not self.has_files:
            self.disk.make_directory(self.directory, durable=False)
            self.has_files = True
            self.durable.on_created()
            self._set_segments([self._new_segment(0, self.active.created_ms)])

    def _make_room(self, size: int, header: BatchHeader) -> None:
        """Prepare the active segment for this batch: create its file if necessary, or roll if the batch does not fit."""
        if not self.active.size:
            self._create_files()
        elif not self._fits(size, header):
            self.roll(self.wall_ms)

    def _begin_at(self, base_offset: Offset) -> None:
        """Move an empty log's first segment back to `base_offset`, for a first batch that spans the log start offset."""
        assert self.active.size == 0, self.active.path
        assert base_offset < self.start_offset == self.end_offset, (base_offset, self.start_offset, self.end_offset)
        self._files.before_rewrite(self.active)
        self.obsolete.delete_now()
        self._delete(self.segments)
        self.end_offset = base_offset
        self._set_segments([self._new_segment(base_offset, self.wall_ms)])
        if self.derived.dedup is not None:  # it learns the event ids of that batch again
            batch = WriteBatch()
            self.derived.dedup.forget_from(DiscardPoint(base_offset, base_offset, base_offset), batch)
            self.store.write(batch)
            batch = WriteBatch()
            self.derived.put_snapshot(base_offset, self.segments, batch)
            self.store.write(batch)
        self.save_derived()  # only a snapshot at the base of a segment is kept for long

    def _fits(self, size: int, last: BatchHeader) -> bool:
        """Return whether the active segment has room for `size` more bytes, and for the offsets up to the end of `last`."""
        active = self.active
        return active.size + size <= self.segment_bytes and last.last_offset - active.base_offset <= RELATIVE_OFFSET_MAX

    def _fitting_count(self, batches: Sequence[LocatedBatch]) -> int:
        """Return how many of the leading batches fit into the active segment; at least one."""
        count = 1
        while count < len(batches) and self._fits(batches[count].end - batches[0].position, batches[count].header):
            count += 1
        return count

    def _append_run(self, data: memoryview, run: Sequence[LocatedBatch], event_ids: FetchedIds) -> None:
        active = self.active
        newest = self.active.max_timestamp
        start = end = run[0].position
        for batch in run:
            header = batch.header
            position = batch.position
            size = batch.header.size
            end = position + size
            stored = StoredBatch(
                header, active, active.size + position - start, size, newest, self.wall_ms, (data[position:end],)
            )
            if event_ids:
                stored.event_ids = event_ids.get(position)
            self.derived.on_append(stored)
            if (timestamp := header.newest_timestamp) > newest:
                newest = timestamp
        self._write([data[start:end]], end - start, run[-1].header.next_offset, newest, may_wait=False)

    def _write(self, buffers: Sequence[Buffer], size: int, next_offset: Offset, max_timestamp: int, may_wait: bool) -> None:
        """Add batches to the active segment. With `may_wait`, it is a single batch, which is kept in memory for now."""
        active = self.active
        try:
            if may_wait:
                if active.unwritten_from is not None and active.size + size - active.written_size > UNWRITTEN_BYTES_MAX:
                    active.write_out()
                active.append_in_memory(b"".join(buffers), next_offset, max_timestamp)
            else:
                active.append(buffers, size=size, next_offset=next_offset, max_timestamp=max_timestamp)
        except StorageError as error:
            self.derived.on_append_failed(error)
            raise
        active.written_ms = self.wall_ms
        self._files.on_written(active, buffers, size)
        self.end_offset = next_offset
        self._small_room = 0
        if may_wait:
            self._renew_small_room()

    def _renew_small_room(self) -> None:
        """Let `append_if_small` continue the active segment, whose last batch was small."""
        active = self.active
        unwritten_size = 0 if active.unwritten_from is None else active.size - active.written_size
        if self.derived.expect_small_batches(active):
            self._small_room = min(UNWRITTEN_BYTES_MAX - unwritten_size, self.segment_bytes - active.size)

    def _forget_from(self, offset: Offset, *, clears_torn_tail: bool = True) -> WriteBatch:
        """Remove the derived data from `offset` on, and return the store's changes for this truncation, not yet written."""
        self.ends_at_damage = False
        self._small_room = 0
        batch = WriteBatch()
        if clears_torn_tail:
            batch.delete(self.keys.torn_tail())
        is_flushing = self.durable.flushing_to is not None
        self.truncations = put_truncation(batch, self.store, self.keys, offset, flush_is_running=is_flushing)
        compaction = after_truncation(self.compaction, self.config, offset, end_offset=self.end_offset)
        if compaction is not None:
            self.set_compaction(compaction, batch)
        self.derived.forget_from(DiscardPoint(offset, offset, offset), self.segment_at(offset).base_offset, batch)
        return batch

    def _restore_producers(self) -> None:
        """Restore the producers from the newest snapshot and the batches after it."""
        history = self.derived.history
        batch = WriteBatch()
        start = history.restore(self.end_offset, first_base=self._bases[0])
        for segment, replayed in self.walk_from(start) if start < self.end_offset else ():
            header = replayed.header
            history.apply_batch(StoredBatch(header, segment, replayed.position, header.size, NO_TIMESTAMP, self.wall_ms), batch)
        if batch:
            self.store.write(batch)

    def _read_segment(
        self, segment: Segment, offset: Offset, limit: int, room: int, prefetched: PrefetchedRanges | None
    ) -> tuple[Buffer, Offset] | CacheMiss:
        """Read whole batches of one segment, and return them with the next offset, or return a cache miss."""
        if segment is not self.active and not segment.is_pinned:
            self._files.on_read(segment)
        base = segment.base_offset
        entry = self.index.last_batch(base, offset) or self.index.floor_in_memory(base, offset)
        if entry is None:
            if prefetched and (miss := prefetched.missing_keys(self.store, self.keys.index(base), self.keys.index(offset))):
                return miss
            entry = self.index.floor(base, offset)
        for corrupt in segment.corrupt_ranges:  # the way from the index entry to the wanted batch must not lead through one
            if entry.offset <= corrupt.end_offset <= offset:
                entry = IndexEntry(corrupt.end_offset, corrupt.end_position, NO_TIMESTAMP)
        slack = 0 if entry.offset == offset else self.index.interval_bytes
        for corrupt in segment.corrupt_ranges:  # a read that reaches into a bad sector would fail as a whole
            if corrupt.position > entry.position:
                room = min(room, corrupt.position - entry.position)
                slack = min(slack, corrupt.position - entry.position - room)
        return read_from(self.disk, segment, self.epochs, entry, prefetched, offset=offset, limit=limit, room=room, slack=slack)

    def _delete(self, segments: Sequence[Segment]) -> None:
        for segment in segments:
            self._files.drop(segment)
            self.disk.delete(segment.path)
