"""Opens a log after a clean stop or a crash, and reports what it found.

Segments that match the catalogue are trusted. From the last checkpoint on, every batch is read and its CRC is checked. If the
valid batches end before the files do, there are three cases:

- Damage: the invalid bytes are below the recovery point, so they were synced. The log is left unchanged, and the damage is
  reported. The replica leaves the in-sync set, and fetches these bytes again (`Follower.repair`).
- Torn write: a segment ends with the beginning of a batch. That batch was never acknowledged, and is truncated.
- Doubt: all other cases. A power failure may have left the bytes of an unsynced write, or they were acknowledged after the last
  checkpoint and damaged since. The log is left unchanged, and the controller decides (`metadata/doubts.py`).

If the store has no checkpoint, because it was lost, the whole log is read. An invalid batch before valid ones is then damage.
"""

from dataclasses import dataclass
from itertools import pairwise

from quorumlog.host.ports import StorageError, WriteBatch
from quorumlog.wire.batches import NO_TIMESTAMP, BatchError, read_header
from quorumlog.wire.ids import Offset

from ..keys import (
    Checkpoint,
    CompactionRecord,
    SegmentRecord,
    put_checkpoint,
    put_log_start,
    put_segment,
    read_checkpoint,
    read_log_start,
    read_segments,
)
from .epochs import UNDEFINED_EPOCH
from .half_written import is_half_written
from .index import IndexEntry
from .log import Log
from .scan import DamagedBatch, Found, walk
from .segment import Segment, base_offset_of
from .swap import recover_swap
from .unsaved import Unsaved


@dataclass(frozen=True, slots=True)
class Damage:
    """Synced bytes that are not valid. The log is valid below `offset`."""

    offset: Offset
    reason: str
    is_certain: bool = True  # False: perhaps these bytes had never been synced


@dataclass(frozen=True, slots=True)
class RecoveryReport:
    """The work and the findings of a recovery. `clean` means that nothing had to be read."""

    clean: bool
    scanned_bytes: int
    batches: int
    truncated_bytes: int
    log_start_offset: Offset
    log_end_offset: Offset
    high_watermark: Offset
    damage: str | None


@dataclass(frozen=True, slots=True)
class Recovered:
    report: RecoveryReport
    damage: Damage | None


_BLANK = Recovered(RecoveryReport(True, 0, 0, 0, log_start_offset=0, log_end_offset=0, high_watermark=0, damage=None), None)


def recover(log: Log, wall_ms: int, unsaved: Unsaved | None = None) -> Recovered:
    """Fill the log from its directory. On return the log is durable, and the store has nothing beyond its end.

    If the caller passes `unsaved`, this holds only after the caller has saved it.
    """
    recovery = _Recovery(log, wall_ms, unsaved or Unsaved(log.disk, log.store))
    found = recovery.run()
    if unsaved is None:
        recovery.unsaved.save()
    return found


def begin_blank(log: Log, wall_ms: int) -> Recovered:
    """As `recover` for a log without files, of which the store has only the first checkpoint. Nothing is read or written."""
    log.start_without_files(wall_ms)
    return _BLANK


class _Recovery:
    def __init__(self, log: Log, wall_ms: int, unsaved: Unsaved) -> None:
        self.log = log
        self.unsaved = unsaved
        self.wall_ms = wall_ms
        self.checkpoint = read_checkpoint(log.store, log.keys)
        self.recovery_point = self.checkpoint.recovery_point if self.checkpoint else 0
        self.catalogue: dict[int, SegmentRecord] = {}
        self.promised_end = -1  # bytes below this offset were synced, and not deleted since
        self.scanned_bytes = 0
        self.batches = 0
        self.truncated_bytes = 0
        self.has_gaps = False  # seen in what was read
        self.damage: Damage | None = None
        self.batch = WriteBatch()

    def run(self) -> Recovered:
        log = self.log
        if self.checkpoint is None:
            self._forget_everything()
            log.compaction = CompactionRecord(has_gaps=True)  # the log may have been compacted; the scan finds out
        is_new = self.checkpoint is None and not log.disk.exists(log.directory)
        if not is_new and (segments := self._list_segments()):
            self._open_segments(segments)
        else:
            self._begin_empty()
        return Recovered(self._report(), self.damage)

    # --- what is there

    def _forget_everything(self) -> None:
        """Delete the partition's keys. Without a checkpoint it is unknown which state of the log they describe."""
        if self._is_unknown():
            return
        batch = WriteBatch()
        batch.delete_range(*self.log.keys.everything())
        self.log.store.write(batch)
        self.log.epochs.truncate(0, WriteBatch())
        self.log.aborted.truncate(0, WriteBatch())

    def _is_unknown(self) -> bool:
        """Whether the store has no key of this partition. Deleting an empty range would still slow down later reads."""
        return next(iter(self.log.store.scan(*self.log.keys.everything())), None) is None

    def _list_segments(self) -> list[Segment]:
        log = self.log
        recover_swap(log.disk, log.store, log.keys, log.directory)
        self.catalogue = read_segments(log.store, log.keys)
        bases = [base for name in log.disk.list(log.directory) if (base := base_offset_of(name)) is not None]
        log.start_offset = read_log_start(log.store, log.keys)
        if self.checkpoint is None and bases:
            log.start_offset = bases[0]
        if self.recovery_point > log.start_offset:
            self.promised_end = self.recovery_point
        # Retention stores the new log start, and then deletes files. Finish an interrupted deletion.
        if len(bases) > 1 and bases[1] <= log.start_offset:
            log.store.sync()
        while len(bases) > 1 and bases[1] <= log.start_offset:
            log.disk.delete(Segment(log.disk, log.directory, bases.pop(0), created_ms=0).path)
        segments = [self._segment(base) for base in bases]
        for segment, following in pairwise(segments):
            segment.written_ms = following.created_ms
        if segments:
            segments[-1].written_ms = self.wall_ms
        return segments

    def _segment(self, base_offset: Offset) -> Segment:
        log = self.log
        segment = Segment(log.disk, log.directory, base_offset, created_ms=self.wall_ms, has_gaps=log.has_gaps)
        segment.size = segment.file.size()
        if (file := segment.release()) is not None:
            file.close()
        if record := self.catalogue.get(base_offset):
            segment.created_ms = record.created_ms
        return segment

    def _begin_empty(self) -> None:
        """A new log, or one whose files are gone."""
        log = self.log
        if self.checkpoint is None:
            log.compaction = CompactionRecord()
        log.is_new = True
        is_unwritten = self.checkpoint is None or not (log.start_offset or self.recovery_point or log.derived.is_known_from(0))
        if is_unwritten:
            log.start_without_files(self.wall_ms)
        else:
            log.disk.make_directory(log.directory, durable=False)
            log.start_at(log.start_offset, self.wall_ms)
        if self.promised_end >= 0:
            self._note_damage(log.start_offset, "there are no segments")
            return
        # The checkpoint marks the partition as known: recovery can distinguish a lost store from a young log.
        put_checkpoint(self.batch, log.keys, Checkpoint(log.start_offset, log.start_offset, log.truncations))
        if is_unwritten:
            log.store.write(self.batch)  # there is nothing else of it; the first flush syncs it
            return
        put_log_start(self.batch, log.keys, log.start_offset)
        log.forget_from(self.batch, log.start_offset)
        self._save()

    # --- what can be trusted

    def _open_segments(self, segments: list[Segment]) -> None:
        log = self.log
        log.is_new = self.promised_end < 0  # the process that made it may have died before its first flush
        if segments[0].base_offset > log.start_offset:
            self._on_gap_at_start(segments)
            return
        vouched = self._vouched(segments)
        if vouched == len(segments) and self._snapshot_offset() == segments[-1].next_offset:
            log.adopt(segments)
            log.end_offset = segments[-1].next_offset
            # A process that died after it rolled may have left the name of an empty segment that was never synced.
            self.unsaved.directories.append(log.directory)
            if log.derived.is_known_from(log.end_offset):
                log.forget_from(self.batch, log.end_offset)
                self._save()
            log.restore_producers(self.wall_ms)
            if log.derived.dedup is not None:
                log.derived.dedup.load(log.end_offset, self.wall_ms)
        else:
            self._scan(segments, vouched)
        if log.end_offset < self.promised_end and self.damage is None:
            self._note_damage(log.end_offset, f"the log ends there, and was synced up to offset {self.recovery_point}")

    def _on_gap_at_start(self, segments: list[Segment]) -> None:
        log, start = self.log, self.log.start_offset
        if self.promised_end < 0:  # the first file's name was never synced, so none of its records were acknowledged
            self.truncated_bytes = sum(segment.size for segment in segments)
            log.adopt(segments)
            log.reset(start, self.wall_ms)
            return
        self._note_damage(start, f"the first segment begins at offset {segments[0].base_offset}, the log at {start}")
        log.adopt([Segment(log.disk, log.directory, start, created_ms=self.wall_ms)])
        log.end_offset = start
        log.directory_is_dirty = True

    def _vouched(self, segments: list[Segment]) -> int:
        """The number of leading segments that match the catalogue and were synced."""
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

    def _snapshot_offset(self) -> int | None:
        snapshot = self.log.derived.newest_snapshot(self.recovery_point)
        return snapshot[0] if snapshot is not None else None

    # --- reading the rest

    def _scan(self, segments: list[Segment], vouched: int) -> None:
        log = self.log
        snapshot_offset = self._restore_snapshot(segments[0].base_offset)
        if log.derived.dedup is not None:
            log.derived.dedup.load(snapshot_offset, self.wall_ms)
        start = max(segments[0].base_offset, min(self.recovery_point, snapshot_offset))
        first = min(vouched, max(i for i, segment in enumerate(segments) if segment.base_offset <= start))
        log.adopt(segments)
        last = segments[first + 1].base_offset - 1 if first + 1 < len(segments) else start
        entry = self._entry(segments[first], min(start, last))
        # What the store knows of epochs below the recovery point is right: the log is compared with it, not it made anew.
        known_to = max(entry.offset, self.promised_end)
        log.forget_from(self.batch, entry.offset, replayed_from=max(entry.offset, snapshot_offset), epochs_from=known_to)
        if entry.position:  # the entry itself holds
            log.index.add(
                segment_base=segments[first].base_offset,
                offset=entry.offset,
                position=entry.position,
                max_timestamp=entry.max_timestamp,
            )
        end = self._scan_from(segments, first, entry, snapshot_offset)
        self._save_scanned(segments[first:], end)

    def _restore_snapshot(self, first_base: Offset) -> Offset:
        """Restore the producers; returns the offset from which batches must be replayed for them."""
        # The checkpoint may be older than the log start, and only a snapshot knows the producers of deleted records.
        snapshot = self.log.derived.newest_snapshot(max(self.recovery_point, self.log.start_offset), first_base=first_base)
        if snapshot is None:
            return first_base
        self.log.producers.restore(snapshot[1])
        return snapshot[0]

    def _entry(self, segment: Segment, offset: Offset) -> IndexEntry:
        """The position at which the scan begins: an index entry if a batch really begins there, or else the segment's start."""
        entry = self.log.index.floor(segment.base_offset, offset)
        if entry.position:
            try:
                if read_header(segment.read(entry.position, 128)).base_offset == entry.offset:
                    return entry
            except (BatchError, ValueError):
                pass
        return IndexEntry(segment.base_offset, 0, NO_TIMESTAMP)

    def _scan_from(self, segments: list[Segment], first: int, entry: IndexEntry, snapshot_offset: int) -> Segment:
        """Read to the end of what is sound; the segment in which that is."""
        position, expected, max_timestamp = entry.position, entry.offset, entry.max_timestamp
        current, leader_epoch = segments[first], UNDEFINED_EPOCH
        try:
            for segment in segments[first:]:
                if segment is not current:
                    if segment.base_offset != expected:
                        reason = f"the next segment begins at offset {segment.base_offset}"
                        raise DamagedBatch(current, current.size, expected, reason)
                    current, position, max_timestamp = segment, 0, NO_TIMESTAMP
                    self._save_segment_end(expected, snapshot_offset)
                current.next_offset, current.max_timestamp = expected, max_timestamp
                for found in walk(current, position=position, offset=expected, leader_epoch=leader_epoch):
                    self._check_epoch(found, current, expected)
                    leader_epoch = found.header.leader_epoch
                    self.has_gaps |= found.header.base_offset > expected
                    self._note(found, current, snapshot_offset, skip_index=found.position == entry.position > 0)
                    expected = found.header.next_offset
                current.next_offset = expected
        except DamagedBatch as bad:
            return self._end_at(segments, bad)
        self.log.adopt(segments)
        self.log.end_offset = expected
        return current

    def _check_epoch(self, found: Found, segment: Segment, expected: int) -> None:
        """Below the recovery point the store knows the leader epochs."""
        offset = found.header.base_offset
        if offset < self.promised_end and (reason := self.log.epochs.contradiction(offset, found.header.leader_epoch)):
            raise DamagedBatch(segment, found.position, expected, reason)

    def _save_segment_end(self, offset: Offset, snapshot_offset: int) -> None:
        """Write the collected data to the store, so that memory does not grow with the length of the scan."""
        if offset >= snapshot_offset:
            self.log.put_snapshot(self.batch, offset)
        self.log.index.drain(self.batch, below=offset, all_entries=True)
        self.log.store.write(self.batch)
        self.batch = WriteBatch()

    def _note(self, found: Found, segment: Segment, snapshot_offset: int, *, skip_index: bool) -> None:
        header = found.header
        if header.leader_epoch > self.log.epochs.latest:
            self.log.epochs.assign(header.leader_epoch, header.base_offset, self.batch)
        self.log.derived.on_replayed(
            found,
            segment,
            self.wall_ms,
            self.batch,
            index=not skip_index,
            producers=header.next_offset > snapshot_offset,
        )
        segment.max_timestamp = max(segment.max_timestamp, header.newest_timestamp)
        self.scanned_bytes += header.size
        self.batches += 1

    def _end_at(self, segments: list[Segment], bad: DamagedBatch) -> Segment:
        """The log is sound up to here. Truncate the rest if certainly nobody was promised it."""
        at = segments.index(bad.segment)
        rest = bad.segment.size - bad.position + sum(segment.size for segment in segments[at + 1 :])
        is_damage = (
            bad.offset < self.promised_end
            or isinstance(bad.__cause__, StorageError)  # a crash tears what is written, and leaves it readable
            or (self.checkpoint is None and self._goes_on(segments, at, bad))
        )
        is_torn = not is_damage and is_half_written(bad, self.log.segment_bytes)
        bad.segment.size, bad.segment.next_offset = bad.position, bad.offset
        self.log.adopt(segments[: at + 1])
        self.log.end_offset = bad.offset
        if not is_torn:
            self._note_damage(bad.offset, bad.reason, is_certain=is_damage)
        else:
            self.truncated_bytes = rest
            self.log.segments = segments
            self.log.cut_files(bad.segment, bad.position, bad.offset)
        return bad.segment

    @staticmethod
    def _goes_on(segments: list[Segment], at: int, bad: DamagedBatch) -> bool:
        """Whether valid batches seem to follow the invalid one. A crash tears the end of a log, not its middle."""
        if any(segment.size for segment in segments[at + 1 :]):
            return True
        try:
            header = read_header(bad.segment.read(bad.position, 128))
            follower = read_header(bad.segment.read(bad.position + header.size, 128))
        except (BatchError, ValueError):
            return False
        return follower.base_offset == header.next_offset

    # --- saving the result

    def _save_scanned(self, scanned: list[Segment], end: Segment) -> None:
        """Sync what was read (a process that died may not have), then let the store know."""
        log = self.log
        kept = [segment for segment in scanned if segment.base_offset <= end.base_offset]
        for segment in kept:
            if segment is not end:
                segment.file.sync()
                if (file := segment.release()) is not None:
                    file.close()
                record = SegmentRecord(segment.size, segment.next_offset, segment.max_timestamp, segment.created_ms)
                put_segment(self.batch, log.keys, segment.base_offset, record)
        self.unsaved.files.append(end.file)
        self.unsaved.directories += log.directories
        put_log_start(self.batch, log.keys, log.start_offset)
        if self.checkpoint is None:
            log.set_compaction(CompactionRecord(has_gaps=self.has_gaps), self.batch)
        if self.damage is None:
            log.put_snapshot(self.batch, log.end_offset)
            if log.end_offset < log.start_offset and self.promised_end < 0:
                self._restart_at_log_start()
                return
            if log.end_offset >= self.promised_end:
                self._put_checkpoint()
        self._save_later()

    def _put_checkpoint(self) -> None:
        high_watermark = min(self._high_watermark(), self.log.end_offset)
        put_checkpoint(self.batch, self.log.keys, Checkpoint(self.log.end_offset, high_watermark, self.log.truncations))

    def _restart_at_log_start(self) -> None:
        """Finish a reset to an offset beyond the log's end, which the crash interrupted."""
        self._save()
        self.log.reset(self.log.start_offset, self.wall_ms)

    def _save(self) -> None:
        self._save_later()
        self.unsaved.save()

    def _save_later(self) -> None:
        self.unsaved.batch.operations += self.batch.operations
        self.batch = WriteBatch()

    def _note_damage(self, offset: Offset, reason: str, *, is_certain: bool = True) -> None:
        self.log.epochs.truncate(offset, WriteBatch())  # not in the store: the next start compares again with what it knows
        self.damage = Damage(offset, reason, is_certain)

    def _high_watermark(self) -> Offset:
        known = self.checkpoint.high_watermark if self.checkpoint else 0
        return max(known, self.log.start_offset)

    def _report(self) -> RecoveryReport:
        log = self.log
        return RecoveryReport(
            clean=self.batches == 0 and self.truncated_bytes == 0 and self.damage is None,
            scanned_bytes=self.scanned_bytes,
            batches=self.batches,
            truncated_bytes=self.truncated_bytes,
            log_start_offset=log.start_offset,
            log_end_offset=log.end_offset,
            high_watermark=min(self._high_watermark(), log.end_offset),
            damage=self.damage.reason if self.damage else None,
        )
