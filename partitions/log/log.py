"""The log of one partition: writes, reads, truncates and replaces its segments.

`derived.py` keeps the data that is derived from the batches, and `open_files.py` the open files.

The disk and the store can fail separately, so changes have a fixed order:
  - Data is synced before a checkpoint describes it (`Flushes.begin`).
  - A truncation is durable in the store before the files are truncated, and in the files before anything is appended. Removed
    bytes therefore cannot reappear among new ones.
  - A new log start offset is durable in the store before the files below it are deleted.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import replace

from quorumlog.host.ports import Buffer, Disk, KVStore, WriteBatch
from quorumlog.wire.batches import HEADER_SIZE, BatchHeader
from quorumlog.wire.ids import Offset

from ..compaction.job import CleanedGroup
from ..dedup.dedup import Dedup
from ..keys import (
    Checkpoint,
    CompactionRecord,
    Keys,
    SegmentRecord,
    put_checkpoint,
    put_compaction,
    put_log_start,
    put_segment,
    put_swap,
    put_truncation,
    read_compaction,
    read_truncation,
)
from ..producers.states import ProducerStates
from ..results import Batches
from .derived import Derived
from .directory import LOGS_DIRECTORY
from .open_files import OpenFiles
from .scan import DamagedBatch, Found, cut_to_batches, read_bytes, walk
from .segment import RELATIVE_OFFSET_MAX, Segment, base_offset_of, cleaned_name
from .swap import PendingSwap
from .truncation import end_before


class Log:
    """Owned by its partition. Opened by `recovery.recover`, which fills in the segments."""

    def __init__(
        self,
        disk: Disk,
        store: KVStore,
        directory: str,
        keys: Keys,
        producers: ProducerStates,
        dedup: Dedup | None = None,
        *,
        segment_bytes: int,
        index_interval_bytes: int,
        checkpoint_interval_bytes: int,
        is_blank: bool = False,  # then the store is not read
    ) -> None:
        self.disk = disk
        self.store = store
        self.directory = directory
        self.keys = keys
        self.segment_bytes = segment_bytes
        self.derived = Derived(
            store,
            keys,
            producers,
            dedup,
            index_interval_bytes=index_interval_bytes,
            snapshot_interval_bytes=checkpoint_interval_bytes,
            is_blank=is_blank,
        )
        self.index, self.epochs = self.derived.index, self.derived.epochs
        self.aborted, self.producers = self.derived.aborted, producers
        self.files = OpenFiles()
        self.segments: list[Segment] = []
        self.start_offset: Offset = 0
        self.end_offset: Offset = 0
        self.truncations = 0 if is_blank else read_truncation(store, keys).number
        self.compaction = CompactionRecord() if is_blank else read_compaction(store, keys)
        self.swaps = 0  # since it was opened
        self._swap: PendingSwap | None = None
        self.has_files = True  # False from `start_without_files` until the first change
        self.directory_is_dirty = False
        self.is_new = False  # its directory and its keys are not durable until the first flush
        self._active: Segment  # set by `adopt`
        self._bases: list[int] = []

    # --- writing

    def append(self, buffers: Sequence[Buffer], header: BatchHeader, wall_ms: int) -> None:
        """Append one batch. Its header already has the offset and the epoch."""
        assert header.base_offset == self.end_offset, (header.base_offset, self.end_offset)
        self._create_files()
        if self._must_roll(header):
            self.roll(wall_ms)
        self.derived.on_append(buffers, header, self._active, wall_ms)
        self._active.append(buffers, size=header.size, next_offset=header.next_offset, max_timestamp=header.newest_timestamp)
        self._active.written_ms = wall_ms
        self.files.on_written(self._active)
        self.end_offset = header.next_offset

    def append_run(self, data: memoryview, found: Sequence[Found], wall_ms: int) -> None:
        """Append consecutive batches of `data` that are already checked, with one write for each segment."""
        self._create_files()
        start = 0
        while start < len(found):
            if self._must_roll(found[start].header):
                self.roll(wall_ms)
            end = self._run_end(found, start)
            self._append_run(data, found[start:end], wall_ms)
            start = end

    def roll(self, wall_ms: int) -> None:
        """Close the active segment and begin another."""
        self._create_files()
        batch = WriteBatch()
        put_segment(batch, self.keys, self._active.base_offset, _record(self._active))
        self.put_snapshot(batch, self.end_offset)
        self.store.write(batch)
        self.files.on_read(self._active)
        self._add_segment(self.end_offset, wall_ms)

    def start_at(self, offset: Offset, wall_ms: int) -> None:
        """Begin an empty log."""
        self.start_offset = self.end_offset = offset
        self._add_segment(offset, wall_ms)

    def start_without_files(self, wall_ms: int) -> None:
        """Begin an empty log at offset 0. Many partitions of a large topic stay empty for long, and need no directory."""
        self.has_files = False
        self.adopt([Segment(self.disk, self.directory, 0, created_ms=wall_ms, has_gaps=self.has_gaps)])

    def adopt(self, segments: list[Segment]) -> None:
        """Take over the segments that recovery found; the last one is appended to."""
        self.segments = segments
        self._bases = [segment.base_offset for segment in segments]
        self._active = segments[-1]

    # --- reading

    def read(self, offset: Offset, *, limit: int, max_bytes: int) -> Batches:
        """Whole batches, from the one that contains `offset` up to `limit`.

        Returns at least one batch if there is any, and more if they fit. Raises DamagedBatch at an invalid batch.
        """
        buffers: list[Buffer] = []
        size, next_offset = 0, offset
        while next_offset < limit and (size < max_bytes or not buffers):
            segment = self.segment_at(next_offset)
            try:
                data, following = self._read_segment(segment, next_offset, limit, max_bytes - size)
            except DamagedBatch:
                if buffers:
                    break
                raise
            if not data or (buffers and len(data) > max_bytes - size):
                break
            buffers.append(data)
            size += len(data)
            next_offset = following
            if next_offset < segment.next_offset:  # there was no room for more, or no more below the limit
                break
        return Batches(buffers, size, next_offset)

    def segment_at(self, offset: Offset) -> Segment:
        return self.segments[max(0, bisect_right(self._bases, offset) - 1)]

    def walk_from(self, offset: Offset) -> Iterator[tuple[Segment, Found]]:
        """The batches from the one that holds `offset` to the end of the log. Raises DamagedBatch."""
        first = max(0, bisect_right(self._bases, offset) - 1)
        for segment in self.segments[first:]:
            entry = self.index.floor(segment.base_offset, max(offset, segment.base_offset))
            for found in walk(segment, position=entry.position, offset=entry.offset):
                if found.header.next_offset > offset:
                    yield segment, found

    def read_batch(self, segment: Segment, found: Found) -> bytes:
        self._keep_open(segment)
        return segment.read(found.position, found.header.size)

    # --- cutting

    def truncate(self, offset: Offset, wall_ms: int, *, at_damage: bool = False) -> None:
        """Cut the log so that it ends at `offset`, or before the batch that holds it; durable on return.

        With `at_damage` the cut goes before the first damaged batch on the way. Raises DamagedBatch, before the cut or after.
        """
        self._create_files()
        self.settle_swap()
        segment = self.segment_at(offset)
        position, offset, max_timestamp = end_before(segment, self.index, offset, at_damage=at_damage)
        if offset < self.start_offset:  # the log starts inside the batch that goes
            self.reset(self.start_offset, wall_ms)
            return
        batch = WriteBatch()
        self._put_truncation(batch, offset)
        self._lower_cleaned(batch, offset)
        self.forget_from(batch, offset)
        self.store.write(batch)
        self.store.sync()
        self.cut_files(segment, position, offset)
        segment.max_timestamp = max_timestamp
        self.restore_producers(wall_ms)
        self.derived.index_next()

    def reset(self, offset: Offset, wall_ms: int) -> None:
        """Drop everything and begin again at `offset`."""
        self._create_files()
        self.settle_swap()
        batch = WriteBatch()
        self._put_truncation(batch, 0)
        self.forget_from(batch, 0)
        put_checkpoint(batch, self.keys, Checkpoint(0, 0, self.truncations))
        put_log_start(batch, self.keys, offset)
        self._lower_cleaned(batch, 0)
        self.store.write(batch)
        self.store.sync()
        self._delete_files_above(-1)
        self.disk.sync_directory(self.directory)
        self.segments, self._bases = [], []
        self.producers.clear()
        self.start_at(offset, wall_ms)

    def begin_at(self, base_offset: Offset, wall_ms: int) -> None:
        """Let an empty log accept a first batch that begins before the log start offset, which is inside that batch."""
        assert self._active.size == 0, self._active.path
        assert base_offset < self.start_offset == self.end_offset, (base_offset, self.start_offset, self.end_offset)
        self._drop_segments(self.segments)
        self.segments = []
        self.end_offset = base_offset
        self._add_segment(base_offset, wall_ms)
        self.save_derived(base_offset)  # only a snapshot at the base of a segment is kept for long

    def cut_files(self, segment: Segment, position: int, offset: Offset) -> None:
        """Truncate `segment` at `position`, and delete all later segments. Durable on return."""
        self._delete_files_above(segment.base_offset)
        self.disk.sync_directory(self.directory)
        self.adopt([kept for kept in self.segments if kept.base_offset <= segment.base_offset])
        file = segment.file
        if file.size() > position:
            file.truncate(position)
            file.sync()
        segment.size, segment.next_offset = position, offset
        self.end_offset = offset
        self.files.on_truncated(segment)

    def restore_producers(self, wall_ms: int) -> None:
        """Restore the state of the producers from the newest snapshot and the batches after it."""
        snapshot = self.derived.newest_snapshot(self.end_offset, first_base=self._bases[0])
        start = self._bases[0] if snapshot is None else snapshot[0]  # batches below the log start count, too
        behind = self.walk_from(start) if start < self.end_offset else ()
        self.derived.restore_producers(behind, snapshot, wall_ms)

    def raise_start(self, offset: Offset) -> Offset:
        """Make `offset` the first one that can be read, and delete the segments below it. The number of segments deleted."""
        assert self.start_offset <= offset <= self.end_offset, (self.start_offset, offset, self.end_offset)
        self.settle_swap()
        self.start_offset = offset
        doomed = [segment for segment in self.segments[:-1] if segment.next_offset <= offset]
        batch = WriteBatch()
        put_log_start(batch, self.keys, offset)
        if not doomed:
            self.store.write(batch)
            return 0
        first = self.segments[len(doomed)].base_offset
        self.derived.drop_below(batch, offset, segment_base=first)
        self.store.write(batch)
        self.store.sync()
        self._drop_segments(doomed)
        self.adopt(self.segments[len(doomed) :])
        self.directory_is_dirty = True
        return len(doomed)

    # --- compacting

    @property
    def has_gaps(self) -> bool:
        """Whether offsets may be missing between batches, after a compaction here or on a leader."""
        return self.compaction.has_gaps

    def set_compaction(self, value: CompactionRecord, batch: WriteBatch) -> None:
        self.compaction = value
        put_compaction(batch, self.keys, value)
        for segment in self.segments:
            segment.has_gaps = value.has_gaps

    def allow_gaps(self) -> None:
        """Note durably that offsets may be missing. Recovery would otherwise report a gap as damage."""
        if not self.has_gaps:
            batch = WriteBatch()
            self.set_compaction(replace(self.compaction, has_gaps=True), batch)
            self.store.write(batch)
            self.store.sync()

    def swap_in(self, old: Sequence[Segment], cleaned: CleanedGroup) -> PendingSwap:
        """Replace the `old` segments with a compacted one.

        Readers see it at once. The caller must finish the returned swap, which blocks.
        """
        self.settle_swap()
        at = self.segments.index(old[0])
        segment = Segment(self.disk, self.directory, cleaned.base_offset, created_ms=cleaned.created_ms, has_gaps=True)
        segment.next_offset, segment.size, segment.max_timestamp = cleaned.next_offset, cleaned.size, cleaned.max_timestamp
        segment.written_ms = old[-1].written_ms
        segment.path, segment.is_pinned = f"{self.directory}/{cleaned_name(cleaned.base_offset)}", True
        assert segment.file.size() == cleaned.size, f"{segment.path} has {segment.file.size()} bytes, expected {cleaned.size}"
        held = [file for file in map(self.files.take, old) if file is not None]
        batch = WriteBatch()
        put_swap(batch, self.keys, cleaned.base_offset, cleaned.next_offset)
        batch.delete_range(self.keys.segment(cleaned.base_offset), self.keys.segment(cleaned.next_offset))
        put_segment(batch, self.keys, cleaned.base_offset, _record(segment))
        self.index.replace(cleaned.base_offset, cleaned.next_offset, cleaned.index_blocks, batch)
        for marker_offset in cleaned.markers_gone:  # a reader that knows of the abort would wait for its marker for ever
            batch.delete(self.keys.aborted(marker_offset))
        self.set_compaction(replace(self.compaction, has_gaps=True), batch)
        self.store.write(batch)
        self.adopt([*self.segments[:at], segment, *self.segments[at + len(old) :]])
        self.swaps += 1
        self._swap = PendingSwap(self.disk, self.store, self.keys, self.directory, segment, held)
        return self._swap

    def settle_swap(self) -> None:
        """Finish a pending swap. Call this when a compaction has ended, and before files are truncated or deleted."""
        if self._swap is not None:
            self._swap.finish()
            file = self._swap.segment.release()  # readers open it again, by its name
            if file is not None:
                file.close()
            self._swap = None

    # --- making durable

    @property
    def directories(self) -> list[str]:
        """The directories that may contain unsynced file names of this log."""
        if not self.has_files:
            return []
        return [self.directory, LOGS_DIRECTORY] if self.is_new else [self.directory]

    def sync_directories(self) -> None:
        """Make the names of the segments durable, and that of a new log."""
        for directory in self.directories:
            self.disk.sync_directory(directory)

    def after_flush(self, flushed_offset: Offset) -> None:
        """The log is durable below this offset: save the derived data that is due."""
        if self.derived.is_snapshot_due:
            self.save_derived(flushed_offset)
        else:
            self.derived.save_full_blocks(flushed_offset)
        self.files.close_retired()

    def save_derived(self, flushed_offset: Offset) -> None:
        """Save the derived data, so that the next start need not read the end of the log."""
        batch = WriteBatch()
        self.derived.put_all(batch, flushed_offset, end_offset=self.end_offset, bases=self._bases)
        self.store.write(batch)

    def put_final(self, batch: WriteBatch) -> None:
        """Add all that lets the next start skip the scan. The whole log must be synced."""
        put_segment(batch, self.keys, self._active.base_offset, _record(self._active))
        self.derived.put_all(batch, self.end_offset, end_offset=self.end_offset, bases=self._bases)

    def close(self) -> None:
        self.settle_swap()
        for segment in self.segments:
            self.files.retire(segment)

    def put_snapshot(self, batch: WriteBatch, offset: Offset) -> None:
        self.derived.put_snapshot(batch, offset, bases=self._bases)

    def forget_from(
        self, batch: WriteBatch, offset: Offset, *, replayed_from: int | None = None, epochs_from: int | None = None
    ) -> None:
        """Remove from the store all that is derived from batches at and above `offset`; see `Derived.forget_from`."""
        holder = self.segment_at(offset).base_offset if self.segments else 0
        self.derived.forget_from(batch, offset, segment_base=holder, replayed_from=replayed_from, epochs_from=epochs_from)

    @property
    def active(self) -> Segment:
        return self._active

    @property
    def size(self) -> int:
        return sum(segment.size for segment in self.segments)

    # --- inside

    def _create_files(self) -> None:
        if not self.has_files:
            self.disk.make_directory(self.directory, durable=False)
            self.has_files = self.is_new = True
            self._add_segment(0, self.segments.pop().created_ms)

    def _must_roll(self, header: BatchHeader) -> bool:
        return self._active.size > 0 and not self._fits(header, 0)

    def _fits(self, header: BatchHeader, size_before: int) -> bool:
        active = self._active
        size = active.size + size_before + header.size
        return size <= self.segment_bytes and header.last_offset - active.base_offset <= RELATIVE_OFFSET_MAX

    def _run_end(self, found: Sequence[Found], start: int) -> int:
        size, end = 0, start
        while end < len(found) and (end == start or self._fits(found[end].header, size)):
            size += found[end].header.size
            end += 1
        return end

    def _append_run(self, data: memoryview, run: Sequence[Found], wall_ms: int) -> None:
        active, first, last = self._active, run[0], run[-1]
        max_timestamp = self.derived.on_run(data, run, active, wall_ms)
        end = last.position + last.header.size
        active.append(
            [data[first.position : end]],
            size=end - first.position,
            next_offset=last.header.next_offset,
            max_timestamp=max_timestamp,
        )
        active.written_ms = wall_ms
        self.files.on_written(active)
        self.end_offset = last.header.next_offset

    def _add_segment(self, base_offset: Offset, wall_ms: int) -> None:
        segment = Segment(self.disk, self.directory, base_offset, created_ms=wall_ms, has_gaps=self.has_gaps)
        file = segment.file
        assert file.size() == 0, f"{segment.path} should be new and has {file.size()} bytes"
        batch = WriteBatch()
        put_segment(batch, self.keys, base_offset, _record(segment))
        self.store.write(batch)
        self.adopt([*self.segments, segment])
        self.directory_is_dirty = True
        self.derived.begin_segment()

    def _lower_cleaned(self, batch: WriteBatch, offset: Offset) -> None:
        """Mark the log as dirty from this offset on."""
        if self.compaction.cleaned_to > offset:
            self.set_compaction(replace(self.compaction, cleaned_to=offset), batch)

    def _put_truncation(self, batch: WriteBatch, offset: Offset) -> None:
        self.truncations = put_truncation(batch, self.store, self.keys, offset, flush_is_running=self.files.flush_is_running)

    def _read_segment(self, segment: Segment, offset: Offset, limit: int, room: int) -> tuple[Buffer, int]:
        self._keep_open(segment)
        entry = self.index.floor(segment.base_offset, offset)
        slack = 0 if entry.offset == offset else self.derived.index_interval_bytes
        wanted = max(room, HEADER_SIZE) + slack
        while True:
            data = read_bytes(segment, entry.position, wanted, offset)
            start, end, next_offset, missing = cut_to_batches(
                segment,
                data,
                self.epochs,
                position=entry.position,
                expected=entry.offset,
                offset=offset,
                limit=limit,
                max_bytes=room,
            )
            if not missing:
                return memoryview(data)[start:end], next_offset
            if len(data) < min(wanted, segment.size - entry.position):
                raise DamagedBatch(segment, entry.position, offset, f"the file ends after {len(data)} more bytes")
            wanted = max(missing, wanted)

    def _keep_open(self, segment: Segment) -> None:
        if segment is not self._active and not segment.is_pinned:
            self.files.on_read(segment)

    def _drop_segments(self, segments: Sequence[Segment]) -> None:
        for segment in segments:
            self._delete_file(segment.path, segment.base_offset)

    def _delete_files_above(self, base_offset: Offset) -> None:
        """Also deletes files that are not in `segments`, because recovery stopped at damage before them."""
        for name in reversed(self.disk.list(self.directory)):
            base = base_offset_of(name)
            if base is not None and base > base_offset:
                self._delete_file(f"{self.directory}/{name}", base)

    def _delete_file(self, path: str, base_offset: Offset) -> None:
        for segment in self.segments:
            if segment.base_offset == base_offset:
                self.files.drop(segment)
        self.disk.delete(path)


def _record(segment: Segment) -> SegmentRecord:
    return SegmentRecord(segment.size, segment.next_offset, segment.max_timestamp, segment.created_ms)
