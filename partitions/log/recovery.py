"""Recovers a log from its files and store keys after a clean stop or a crash, and returns the state from which a `Log` is built.

Segments that match the catalogue are trusted. From the last checkpoint on, every batch is read and its CRC is checked. If the
valid batches end before the files do, there are three cases:

- Damage: the invalid bytes are below the recovery point, so they were synced. The log is left unchanged, and the damage is
  reported. The replica leaves the ISR, and fetches these bytes again (`node/repair/range_repairs.py`).
- Torn write: a segment ends with the beginning of a batch. That batch was never acknowledged, and is truncated.
- Torn tail: all other cases. A power failure may have left the bytes of an unsynced write, or they were acknowledged after the
  last checkpoint and damaged since. The log is left unchanged, and the controller decides (`metadata/torn_tails.py`).
  A valid end is in doubt, too, if the journal was damaged. All bytes that may have depended on it are then checked (`holes.py`).

Recovery can be paused after each segment, and after a few batches or event ids (`host/pausable.py`).

If the store has no checkpoint, because it was lost, the whole log is read. An invalid batch before valid ones is then damage.

Example: a crash has left two segments, a snapshot of the producers at offset 140, and a checkpoint at 150.

    offset   0               100       130       140        150                 170
    file     0.log           100.log
             |---------------|---------+---------+----------+-------------------+--
                                       index     snapshot   recovery point      half of a batch
                                       entry

The first segment matches the catalogue, and is not read. Recovery loads the snapshot, and scans from the index entry before it,
at 130. The batches from 140 on also update the producers. The batch at 170 is a torn write: the file is truncated there and
synced, and the new checkpoint is 170. A wrong CRC at offset 145 would be damage, and one at 160 a torn tail.
"""

from bisect import bisect_right
from contextlib import closing
from dataclasses import dataclass, field
from itertools import pairwise

from quorumlog.host.pausable import Pausable
from quorumlog.host.ports import StorageError, WriteBatch
from quorumlog.wire.batches import NO_TIMESTAMP, BatchError, read_header
from quorumlog.wire.ids import LeaderEpoch, Offset
from quorumlog.wire.values import Value

from ..keys import (
    UNKNOWN_PURGES,
    Checkpoint,
    CompactionRecord,
    SegmentRecord,
    delete_for_rebuild,
    is_inferred_start,
    put_checkpoint,
    put_compaction,
    put_inferred_start,
    put_log_start,
    put_segment,
    read_checkpoint,
    read_compaction,
    read_log_start,
    read_torn_tail,
    read_truncation,
    read_uncompared_epoch,
    scan_segments,
)
from ..repair.health import DamageKind
from ..results import CommittedRecord, Damage
from .derived import Derived
from .directory import Location
from .epochs import UNDEFINED_EPOCH
from .half_written import is_half_written
from .holes import first_hole, first_journaled_base
from .index import IndexEntry
from .part import DiscardPoint, StoredBatch
from .scan import DamagedBatch, LocatedBatch, is_unconfirmed_jump, walk
from .segment import Segment, base_offset_of
from .survey import StoredSegment
from .swap import recover_swap
from .unsaved import PendingSyncs

STEP_BATCHES_MAX, STEP_BYTES_MAX = 64, 64 << 10  # scanned between two possible pauses


class RecoveryReport(Value, frozen=True):
    """The summary of a log's recovery: how much was read and truncated, the resulting offsets, and any damage."""

    clean: bool  # no batch had to be read or truncated, and there is no damage
    scanned_bytes: int
    batches: int
    truncated_bytes: int
    log_start_offset: Offset
    log_end_offset: Offset
    high_watermark: Offset
    damage: str | None


@dataclass(frozen=True, slots=True)
class RecoveredLog:
    """The state of a log after recovery, from which a `Log` is built."""

    derived: Derived
    segments: list[Segment]  # at least one; the log ends with the last
    report: RecoveryReport
    damage: Damage | None = None
    truncations: int = 0
    compaction: CompactionRecord = field(default_factory=CompactionRecord)
    uncompared_epoch: LeaderEpoch = 0
    has_files: bool = False
    is_new: bool = False  # its directory, its keys or the name of a segment may not be durable
    must_reset: bool = False  # no record in the segments is to be kept: the log must be reset to its start offset


_NOTHING_READ = RecoveryReport(True, 0, 0, 0, log_start_offset=0, log_end_offset=0, high_watermark=0, damage=None)


def recover(
    location: Location,
    derived: Derived,
    unsaved: PendingSyncs,
    *,
    segment_bytes: int,
    wall_ms: int,
    leader_epoch: LeaderEpoch | None = None,
) -> Pausable[RecoveredLog]:
    """Recover a log from its segment files and the store, and collect the pending syncs and writes in `unsaved`.

    When the caller has saved `unsaved`, the log is durable, and the store has nothing beyond its end. `leader_epoch` is the
    partition's current one, if that is known.
    """
    recovery = _Recovery(location, derived, unsaved, segment_bytes, wall_ms, leader_epoch)
    try:
        return (yield from recovery.run())
    except GeneratorExit:  # the node stops; to the next start, it is as after a crash
        for segment in recovery.segments:
            segment.close()
        derived.close()
        raise


def empty_log_state(location: Location, derived: Derived, wall_ms: int) -> RecoveredLog:
    """Return the recovered state of a new, empty log, without any I/O.

    The log must have no files, and only its first checkpoint in the store.
    """
    return RecoveredLog(derived, [location.segment(0, created_ms=wall_ms, has_gaps=False)], _NOTHING_READ)


class _Recovery:
    """One run of `recover`."""

    def __init__(
        self,
        at: Location,
        derived: Derived,
        unsaved: PendingSyncs,
        segment_bytes: int,
        wall_ms: int,
        leader_epoch: LeaderEpoch | None,
    ) -> None:
        self.at = at
        self.derived = derived
        self.unsaved = unsaved
        self.segment_bytes = segment_bytes
        self.wall_ms = wall_ms
        self.truncations = read_truncation(at.store, at.keys).number
        self.compaction = read_compaction(at.store, at.keys)
        self.checkpoint = read_checkpoint(at.store, at.keys)
        is_bounded = leader_epoch is not None and self.checkpoint is not None
        self.epoch_max = max(leader_epoch or 0, derived.epochs.latest) if is_bounded else None  # no batch can have a higher one
        self.torn_tail = read_torn_tail(at.store, at.keys)
        self.stored_start = read_log_start(at.store, at.keys)  # a damaged log can have it without a checkpoint, after a rebuild
        self.was_start_inferred = self.checkpoint is None and is_inferred_start(at.store, at.keys, self.stored_start)
        self.recovery_point = self.checkpoint.recovery_point if self.checkpoint else 0
        self.catalogue: dict[int, SegmentRecord] = {}
        self.segments: list[Segment] = []
        self.start_offset = 0
        self.promised_end = -1  # records below it were synced and not deleted since; -1 if there are none
        self.has_files = self.is_new = True
        self.must_reset = False
        self.scanned_bytes = self.batches = self.truncated_bytes = 0
        self.has_gaps = False  # the scan has found offsets missing between batches
        self.damage: Damage | None = None
        self.last_committed: CommittedRecord | None = None  # set if a damaged journal has left a hole
        self.batch = WriteBatch()

    def run(self) -> Pausable[RecoveredLog]:
        if self.checkpoint is None:
            self._forget_everything()
            self.compaction = CompactionRecord(has_gaps=True)  # the log may have been compacted; the scan finds out
        if self.checkpoint is not None or self.at.disk.exists(self.at.directory):
            yield from self._list_segments()
        if self.segments:
            yield from self._open_segments()
        else:
            yield from self._begin_empty()
        if self.torn_tail is not None and self.damage is None:
            self._note_damage(self.end_offset, self.torn_tail, DamageKind.TORN_TAIL)
        return RecoveredLog(
            self.derived,
            self.segments,
            self._report(),
            self.damage,
            truncations=self.truncations,
            compaction=self.compaction,
            uncompared_epoch=read_uncompared_epoch(self.at.store, self.at.keys),
            has_files=self.has_files,
            is_new=self.is_new,
            must_reset=self.must_reset,
        )

    @property
    def end_offset(self) -> Offset:
        return self.start_offset if self.must_reset else self.segments[-1].next_offset

    # --- finding the segments

    def _forget_everything(self) -> None:
        """Delete the partition's keys. Without a checkpoint it is unknown which state of the log they describe."""
        store = self.at.store
        everything = self.at.keys.everything()
        if next(iter(store.scan(*everything)), None) is None:  # deleting an empty range would still slow down later reads
            return
        batch = WriteBatch()
        delete_for_rebuild(batch, store, self.at.keys)
        store.write(batch)
        self.derived.epochs.truncate(0, WriteBatch())
        self.derived.aborted.truncate(0, WriteBatch())
        if self.derived.dedup is not None:
            self.derived.dedup.forget_from(DiscardPoint(0, 0, 0), WriteBatch())

    def _list_segments(self) -> Pausable[None]:
        """Load the segments' names and sizes and the log start offset, after finishing an interrupted compaction or deletion."""
        location = self.at
        recover_swap(location.disk, location.store, location.keys, location.directory)
        for base_offset, stored in scan_segments(location.store, location.keys):
            self.catalogue[base_offset] = stored
            yield
        bases = [base for name in location.disk.list(location.directory) if (base := base_offset_of(name)) is not None]
        if self.checkpoint is not None:
            self.start_offset = self.stored_start
        elif bases:
            self.start_offset = max(bases[0], self.stored_start)
        if self.recovery_point > self.start_offset:
            self.promised_end = self.recovery_point
        # Retention stores the new log start, and then deletes files. Finish an interrupted deletion.
        obsolete_count = max(0, bisect_right(bases, self.start_offset) - 1)
        if obsolete_count:
            location.store.sync()
        for base_offset in bases[:obsolete_count]:
            location.disk.delete(self._segment(base_offset).path)
            yield
        for base_offset in bases[obsolete_count:]:
            segment = self._segment(base_offset)
            self.segments.append(segment)
            segment.size = segment.file.size()
            segment.close()
            if record := self.catalogue.get(segment.base_offset):
                segment.created_ms = record.created_ms
            yield
        for segment, following in pairwise(self.segments):
            segment.written_ms = following.created_ms

    def _segment(self, base_offset: Offset) -> Segment:
        return self.at.segment(base_offset, created_ms=self.wall_ms, has_gaps=self.compaction.has_gaps)

    def _begin_empty(self) -> Pausable[None]:
        """Set up a log without segment files. If records were synced before, report their loss as damage."""
        location = self.at
        start = self.start_offset
        if self.checkpoint is None:
            self.compaction = CompactionRecord()
        self.has_files = self.checkpoint is not None and bool(start or self.recovery_point or self.derived.has_data_from(0))
        self.derived.producers.clear()  # those in the store, because no snapshot is restored
        if self.has_files:
            yield from self._load_earlier_event_ids()
            location.disk.make_directory(location.directory, durable=False)
            self.segments = [location.create_segment(start, self.wall_ms, has_gaps=self.compaction.has_gaps)]
        else:
            self.segments = [self._segment(0)]
        if self.promised_end >= 0:
            self._note_damage(start, "there are no segments")
            return
        # The checkpoint marks the partition as known: recovery can distinguish a lost store from a young log.
        put_checkpoint(self.batch, location.keys, Checkpoint(start, start, self.truncations))
        if not self.has_files:
            location.store.write(self.batch)  # the log has no other state; the first flush syncs this
            return
        put_log_start(self.batch, location.keys, start)
        self._forget_beyond_end()

    def _load_earlier_event_ids(self) -> Pausable[None]:
        """Load the event ids of the records below the log start, if the log continues without any of its records."""
        if self.derived.dedup is not None:
            yield from self.derived.dedup.load(self.start_offset, self.wall_ms)

    # --- deciding what must be read

    def _open_segments(self) -> Pausable[None]:
        """Restore the log from the store if its list of segments and a snapshot cover all files, or else scan the rest."""
        self.is_new = self.promised_end < 0  # the process that made it may have died before its first flush
        first_base = self.segments[0].base_offset
        if first_base > self.start_offset:
            self.derived.producers.clear()
            yield from self._load_earlier_event_ids()
            self._on_gap_at_start()
            return
        trusted_count = self._count_trusted(self.segments)
        snapshot = self.derived.history.newest_snapshot(self.recovery_point) if trusted_count == len(self.segments) else None
        hole = (yield from self._find_hole()) if self.torn_tail is not None else None
        if hole is not None:
            self.last_committed = self._last_committed()
            yield from self._scan(trusted_count, hole)
        elif snapshot is not None and snapshot.offset == self.end_offset:
            # A process that died after it rolled may have left the name of an empty segment that was never synced.
            self.unsaved.directories.append(self.at.directory)
            yield from self.derived.restore(self.end_offset, self.wall_ms, first_base=first_base)
            if self.derived.has_data_from(self.end_offset):
                self._forget_beyond_end()
        else:
            yield from self._scan(trusted_count)
        if self.end_offset < self.promised_end and self.damage is None:
            self._note_damage(self.end_offset, f"the log ends there, and was synced up to offset {self.recovery_point}")

    def _on_gap_at_start(self) -> None:
        """Handle a first segment that begins after the log start offset.

        It is reported as damage if records were synced. Otherwise the log is marked to be emptied (`must_reset`).
        """
        start = self.start_offset
        if self.promised_end < 0:  # the first file's name was never synced, so none of its records were acknowledged
            self.truncated_bytes = sum(segment.size for segment in self.segments)
            self.must_reset = True
            return
        self._note_damage(start, f"the first segment begins at offset {self.segments[0].base_offset}, the log at {start}")
        self.segments = [self.at.segment(start, created_ms=self.wall_ms, has_gaps=False)]
        self.is_new = True  # its file is created by the repair

    def _forget_beyond_end(self) -> None:
        """Durably remove the derived data beyond the end of the log."""
        end = self.end_offset
        self.derived.forget_from(DiscardPoint(end, end, end), self.segments[-1].base_offset, self.batch)
        self._save_later()
        self.unsaved.save()

    def _count_trusted(self, segments: list[Segment]) -> int:
        """Return how many leading segments were synced and match their records in the store, so that they need not be read.

        Their end offsets and max timestamps are set from these records.
        """
        for count, segment in enumerate(segments):
            record = self.catalogue.get(segment.base_offset)
            if record is None or record.size != segment.size or record.next_offset > self.recovery_point:
                return count
            is_last = count == len(segments) - 1
            if is_last and record.next_offset != self.recovery_point:
                return count
            if not is_last and record.next_offset != segments[count + 1].base_offset:
                return count
            segment.next_offset = record.next_offset
            segment.max_timestamp = record.max_timestamp
        return len(segments)

    def _find_hole(self) -> Pausable[Offset | None]:
        """Check and sync the segments that may have depended on the journal, and return the first invalid offset, or None.

        The derived data stays unchanged.
        """
        if self.promised_end < 0:
            return None
        ends = {segment: following.base_offset for segment, following in pairwise(self.segments)}
        bases = [segment.base_offset for segment in self.segments]
        first_base = first_journaled_base(bases, self.catalogue, self.recovery_point)
        for segment in self.segments:
            if not first_base <= segment.base_offset < self.recovery_point:
                continue
            end_offset = min(self.recovery_point, ends.get(segment, self.recovery_point))
            with closing(segment):
                start = self._scan_start(segment, max(segment.base_offset, self.start_offset))
                hole = first_hole(segment, start, self.derived.epochs, end_offset)
                segment.file.sync()  # the replay has synced only the files that valid entries name
            if hole is not None:
                return hole
            yield
        return None

    def _last_committed(self) -> CommittedRecord:
        """Return the last record below the high watermark of the checkpoint."""
        assert self.checkpoint is not None
        offset = self.checkpoint.high_watermark - 1
        return CommittedRecord(self.derived.epochs.epoch_at(offset), offset)

    # --- reading the rest

    def _scan(self, trusted_count: int, hole: Offset | None = None) -> Pausable[None]:
        """Restore the newest usable snapshot, check and replay the batches from there on, and save the result.

        A snapshot beyond `hole` is not usable.
        """
        segments = self.segments
        # The checkpoint may be older than the log start, and only a snapshot knows the producers of deleted records.
        newest = max(self.recovery_point, self.start_offset) if hole is None else hole
        snapshot_offset = yield from self.derived.restore(newest, self.wall_ms, first_base=segments[0].base_offset)
        start = max(segments[0].base_offset, min(self.recovery_point, snapshot_offset))
        first_index = min(trusted_count, max(index for index, segment in enumerate(segments) if segment.base_offset <= start))
        last_offset = segments[first_index + 1].base_offset - 1 if first_index + 1 < len(segments) else start
        entry = self._scan_start(segments[first_index], min(start, last_offset))
        # The stored leader epochs below the recovery point are correct. They are kept, and the batches are checked against them.
        point = DiscardPoint(entry.offset, max(entry.offset, snapshot_offset), max(entry.offset, self.promised_end))
        self.derived.forget_from(point, segments[first_index].base_offset, self.batch)
        if self.derived.dedup is not None:  # it saves new ids by itself, and this batch would delete them later
            self._write_batch()
        try:
            yield from self._scan_from(first_index, entry, snapshot_offset)
        except DamagedBatch as damaged:
            self._end_at(damaged)
        yield from self._save_scanned(first_index)

    def _scan_start(self, segment: Segment, offset: Offset) -> IndexEntry:
        """Return where the scan begins: the index entry for `offset` if a batch really begins there, or else the
        segment's start.
        """
        entry = self.derived.index.floor(segment.base_offset, offset)
        if entry.position:
            try:
                if read_header(segment.read(entry.position, 128)).base_offset == entry.offset:
                    return entry
            except BatchError, ValueError:
                pass
        return IndexEntry(segment.base_offset, 0, NO_TIMESTAMP)

    def _scan_from(self, first_index: int, entry: IndexEntry, snapshot_offset: int) -> Pausable[None]:
        """Check and replay the batches from `entry` to the end of the last file. Raises DamagedBatch."""
        position = entry.position
        expected = entry.offset
        max_timestamp = entry.max_timestamp
        current = self.segments[first_index]
        leader_epoch = UNDEFINED_EPOCH
        paused_at_bytes = 0
        for segment in self.segments[first_index:]:
            if segment is not current:
                if segment.base_offset != expected:
                    reason = f"the next segment begins at offset {segment.base_offset}"
                    raise DamagedBatch(current, current.size, expected, reason)
                current.close()
                current = segment
                position = 0
                max_timestamp = NO_TIMESTAMP
                self._save_segment_end(expected, snapshot_offset)
            current.next_offset = expected
            current.max_timestamp = max_timestamp
            for batch in walk(current, position=position, offset=expected, leader_epoch=leader_epoch):
                self._check_epoch(batch, current, expected)
                self._check_gap(batch, current, expected)
                leader_epoch = batch.header.leader_epoch
                self.has_gaps |= batch.header.base_offset > expected
                self._note(batch, current, snapshot_offset)
                expected = batch.header.next_offset
                if self.batches % STEP_BATCHES_MAX == 0 or self.scanned_bytes - paused_at_bytes >= STEP_BYTES_MAX:
                    paused_at_bytes = self.scanned_bytes
                    yield
            current.next_offset = expected
            yield

    def _check_epoch(self, batch: LocatedBatch, segment: Segment, expected: int) -> None:
        """Raise DamagedBatch if a batch has a leader epoch that has not begun, or another one than the store has recorded."""
        offset = batch.header.base_offset
        if self.epoch_max is not None and batch.header.leader_epoch > self.epoch_max:
            raise DamagedBatch(segment, batch.position, expected, f"leader epoch {batch.header.leader_epoch} has not begun")
        if offset < self.promised_end and (reason := self.derived.epochs.epoch_mismatch(offset, batch.header.leader_epoch)):
            raise DamagedBatch(segment, batch.position, expected, reason)

    def _check_gap(self, batch: LocatedBatch, segment: Segment, expected: int) -> None:
        """Raise DamagedBatch if a batch follows a gap that no compaction has made, and the next one does not confirm it.

        With a corrupt offset at its end, the log would seem to be the longest replica.
        """
        if is_unconfirmed_jump(segment, batch, offset_max=max(expected, self._gaps_to)):
            raise DamagedBatch(segment, batch.position, expected, f"the batch there begins at offset {batch.header.base_offset}")

    @property
    def _gaps_to(self) -> Offset:
        return max(self.compaction.gaps_to, self.recovery_point)  # version 0.5 may have added gaps

    def _save_segment_end(self, offset: Offset, snapshot_offset: int) -> None:
        """Write the index entries and other data collected up to a segment's end at `offset` to the store, to limit memory use.

        A snapshot of the producers is included, unless the restored one (`snapshot_offset`) is newer.
        """
        if offset >= snapshot_offset:
            self._put_snapshot(offset)
        self.derived.index.drain(self.batch, below=offset, all_entries=True)
        self._write_batch()

    def _write_batch(self) -> None:
        self.at.store.write(self.batch)
        self.batch = WriteBatch()

    def _note(self, batch: LocatedBatch, segment: Segment, snapshot_offset: int) -> None:
        """Add a valid batch that the scan has read to the derived data, the segment's max timestamp and the report's counters.

        A batch below `snapshot_offset` updates only the index and the leader epochs of the derived data.
        """
        header = batch.header
        stored = StoredBatch(header, segment, batch.position, header.size, segment.max_timestamp, self.wall_ms)
        self.derived.on_replayed(stored, self.batch, is_in_snapshot=header.next_offset <= snapshot_offset)
        segment.max_timestamp = max(segment.max_timestamp, header.newest_timestamp)
        self.scanned_bytes += header.size
        self.batches += 1

    def _end_at(self, damaged: DamagedBatch) -> None:
        """End the log before an invalid batch. Truncate the file only if the batch was half written, and so never acknowledged.

        Otherwise the files stay unchanged, and damage is recorded: as certain if the bytes were synced, or else as uncertain.
        """
        count = self.segments.index(damaged.segment) + 1
        self.segments, later = self.segments[:count], self.segments[count:]
        later_bytes = sum(segment.size for segment in later)
        is_damage = (
            damaged.offset < self.promised_end
            or isinstance(damaged.__cause__, StorageError)  # a crash does not make bytes unreadable
            or (self.checkpoint is None and (later_bytes > 0 or self._has_next_batch(damaged)))
        )
        if not is_damage and is_half_written(damaged, self.segment_bytes):
            self.truncated_bytes = damaged.segment.size - damaged.position + later_bytes
            self.at.truncate_files(damaged.segment, damaged.position, damaged.offset)
        else:
            kind = DamageKind.SYNCED_BYTES if is_damage else self._kind_of_torn_tail(damaged, later)
            if kind is DamageKind.TORN_BEFORE_VALID_BATCHES and self.torn_tail is not None:
                kind = DamageKind.SYNCED_BYTES  # a damaged journal has left a hole, which no checkpoint covers
            damaged.segment.size = damaged.position
            damaged.segment.next_offset = damaged.offset
            self._note_damage(damaged.offset, damaged.reason, kind)

    def _kind_of_torn_tail(self, damaged: DamagedBatch, later: list[Segment]) -> DamageKind:
        """Search the rest of the invalid batch's segment, and the later segments, for a valid batch."""
        starts = {damaged.segment: IndexEntry(damaged.offset, damaged.position, NO_TIMESTAMP), **dict.fromkeys(later)}
        for segment, start in starts.items():
            stored = StoredSegment(
                self.at.disk,
                segment.path,
                segment.size,
                segment.base_offset,
                segment.base_offset,
                segment.has_gaps,
                self.derived.epochs,
                epochs_known_to=0,
                is_end_known=False,
                gaps_to=self._gaps_to,
            )
            if any(isinstance(finding, LocatedBatch) for finding in stored.survey(start)):
                return DamageKind.TORN_BEFORE_VALID_BATCHES
        return DamageKind.TORN_TAIL

    @staticmethod
    def _has_next_batch(damaged: DamagedBatch) -> bool:
        """Return whether another batch seems to follow the invalid one. A crash tears the end of a log, not its middle."""
        try:
            header = read_header(damaged.segment.read(damaged.position, 128))
            next_header = read_header(damaged.segment.read(damaged.position + header.size, 128))
        except BatchError, ValueError:
            return False
        return next_header.base_offset == header.next_offset

    # --- saving the result

    def _save_scanned(self, first_index: int) -> Pausable[None]:
        """Sync the scanned segments, which the previous process may not have done, and queue the store's updates.

        The sync of the last segment and the write to the store happen when the caller saves `unsaved`.
        """
        keys = self.at.keys
        for segment in self.segments[first_index:-1]:
            segment.file.sync()
            segment.close()
            put_segment(self.batch, keys, segment.base_offset, segment.record())
            yield
        self.unsaved.files.append(self.segments[-1].file)
        self.unsaved.directories += self.at.directories(is_new=self.is_new)
        put_log_start(self.batch, keys, self.start_offset)
        if self.start_offset > self.stored_start or self.was_start_inferred:
            put_inferred_start(self.batch, keys, self.start_offset)
        if self.checkpoint is None:
            self.compaction = CompactionRecord(has_gaps=self.has_gaps, purged_to=UNKNOWN_PURGES)
            put_compaction(self.batch, keys, self.compaction)
        if self.damage is None:
            self._put_snapshot(self.end_offset)
            # The crash interrupted a reset to an offset beyond the log's end.
            self.must_reset = self.end_offset < self.start_offset and self.promised_end < 0
            if not self.must_reset and self.end_offset >= self.promised_end:
                put_checkpoint(self.batch, keys, Checkpoint(self.end_offset, self._high_watermark(), self.truncations))
        self._save_later()

    def _put_snapshot(self, offset: Offset) -> None:
        self.derived.put_snapshot(offset, self.segments, self.batch)

    def _save_later(self) -> None:
        self.unsaved.batch.operations += self.batch.operations
        self.batch = WriteBatch()

    def _note_damage(self, offset: Offset, reason: str, kind: DamageKind = DamageKind.SYNCED_BYTES) -> None:
        self.derived.epochs.truncate(offset, WriteBatch())  # only in memory: the next start needs the stored epochs
        if kind is DamageKind.SYNCED_BYTES and self.last_committed is not None:
            self.damage = Damage(offset, reason, DamageKind.JOURNAL_HOLE, self.last_committed)
        else:
            self.damage = Damage(offset, reason, kind)

    def _high_watermark(self) -> Offset:
        checkpointed = self.checkpoint.high_watermark if self.checkpoint else 0
        return min(max(checkpointed, self.start_offset), self.end_offset)

    def _report(self) -> RecoveryReport:
        return RecoveryReport(
            clean=self.batches == 0 and self.truncated_bytes == 0 and self.damage is None,
            scanned_bytes=self.scanned_bytes,
            batches=self.batches,
            truncated_bytes=self.truncated_bytes,
            log_start_offset=self.start_offset,
            log_end_offset=self.end_offset,
            high_watermark=self._high_watermark(),
            damage=self.damage.reason if self.damage else None,
        )
