"""One compaction of a log: reads its segments twice, and writes new ones beside them.

The first read stores the last offset of each key of the dirty part in an `OffsetMap`, and ends early if the map is full. The
second read copies all segments up to that point without obsolete records, and merges small ones. The log itself is not changed:
`swap.py` puts each finished file in place.

A new segment is written before the old ones are deleted. If it does not fit on the disk, they are skipped: the later ones may
free the room for the next pass.

The work is a generator, so that its caller can throttle it. In production the caller is `node/compaction/child.py`.

Example, with one record in each batch, and segments that together fit into one:

                 clean       dirty                         active
    offset     | 0    1    | 2    3    4         | 5     | 6
    before     | a=1  b=1  | a=2  c=1  b=(null)  | c=2   | a=3
    the map                  a: 2, b: 4, c: 5                      from the dirty part only
    after      |             a=2       b=(null)    c=2   | a=3     one new segment replaces three

a=2 stays, because the active segment is not read. The deletion of b gets a delete horizon, and a pass after that time removes it.
Of offset 0 an empty batch stays, because it begins a leader epoch (`record_filter.py`).
"""

import math
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from typing import Protocol

from quorumlog.compiled.offset_map import OffsetMap
from quorumlog.host.ports import Buffer, Disk, DiskFile, StorageError, Volume
from quorumlog.wire.batches import HEADER, NO_TIMESTAMP, BatchError, BatchHeader
from quorumlog.wire.ids import Offset
from quorumlog.wire.records.record import walk_records

from ..log.index import BLOCK_ENTRIES, IndexEntry, encode_blocks
from ..log.scan import walk_whole
from ..log.segment import Segment, cleaned_name
from .batch_memory import records_of
from .job import CleanedGroup, CleanedLog, CleaningJob, SourceSegment, group_segments
from .record_filter import RecordFilter
from .transactions import CleanedTransactions

STEP_BYTES = 256 << 10  # worked on between two pauses, or as much as one batch has
WRITE_BYTES = 1 << 20
SYNC_BYTES = 1 << 20  # written between two syncs: more at once would hold up those of the log

Step = int | CleanedGroup | CleanedLog  # bytes that were worked on, a new segment, the end


class Files(Protocol):
    """The file operations that a compaction needs: it reads existing segments, and creates new ones."""

    def open(self, path: str) -> DiskFile:
        """Open an existing file, and never create one. Raises StorageError if it is gone."""
        ...

    def create(self, path: str) -> DiskFile:
        """Create an empty file, replacing any leftover of that name."""
        ...

    def sync_directory(self, path: str) -> None:
        """Make the names of the files in a directory durable."""
        ...

    def free_bytes(self) -> float:
        """Measure the free space of the disk. It is infinite if it is unknown."""
        ...


class FilesOfDisk:
    """The implementation of `Files` on a node's own disk."""

    def __init__(self, disk: Disk, volume: Callable[[], Volume] = Volume) -> None:
        self._disk = disk
        self._volume = volume

    def open(self, path: str) -> DiskFile:
        if not self._disk.exists(path):
            raise StorageError(f"{path} is gone")
        return self._disk.open(path)

    def create(self, path: str) -> DiskFile:
        self._disk.delete(path)
        return self._disk.open(path)

    def sync_directory(self, path: str) -> None:
        self._disk.sync_directory(path)

    def free_bytes(self) -> float:
        free_bytes = self._volume().free_bytes
        return math.inf if free_bytes < 0 else free_bytes


def clean(job: CleaningJob, files: Files) -> Iterator[Step]:
    """Run one pass of compaction in steps, and write the new segments beside the old ones.

    Yields the bytes processed in each step, a `CleanedGroup` for each new segment, and finally a `CleanedLog`. Raises
    DamagedBatch, BatchError or StorageError.
    """
    work = _Cleaning(job, files)
    yield from work.map_keys()
    done = yield from work.copy()
    # After a skip, the next pass would fill its map with the same keys, and never reach the segments that could free the room.
    while done.skipped and (rest := tuple(source for source in job.sources if source.base_offset >= work.end_offset)):
        work = _Cleaning(replace(job, sources=rest, first_dirty=rest[0].base_offset, may_expire=False), files)
        yield from work.map_keys()
        done = done.with_totals_of((yield from work.copy()))
    yield done


class _Cleaning:
    """The state of one pass of compaction over its two reads: `map_keys`, and then `copy`."""

    def __init__(self, job: CleaningJob, files: Files) -> None:
        self.job = job
        self.files = files
        self.seen = OffsetMap(bytes_max=job.map_bytes, load_max=job.map_load)
        self.end_offset = job.first_dirty  # all keys of the dirty part below this offset are in the map
        self.bytes_read = 0
        self.bytes_kept = 0
        self.skipped: list[SourceSegment] = []

    # --- the first read

    def map_keys(self) -> Iterator[int]:
        """Store the last offset of each key of the dirty part in the map, until it is full. Yields the bytes of each step."""
        transactions = CleanedTransactions(self.job.aborted)
        for source in self.job.sources:
            if source.next_offset <= self.job.first_dirty:
                continue
            step_bytes = 0
            for header, batch in self._batches(source):
                if header.next_offset > self.job.first_dirty and not self._map_batch(header, batch, transactions):
                    return
                self.end_offset = max(self.end_offset, header.next_offset)
                step_bytes += header.size
                if step_bytes >= STEP_BYTES:
                    yield step_bytes
                    step_bytes = 0
            self.end_offset = source.next_offset
            yield step_bytes

    def _map_batch(self, header: BatchHeader, batch: memoryview, transactions: CleanedTransactions) -> bool:
        """Store the keys of a batch in the map, with their offsets. Return False if they do not all fit.

        Control batches, aborted batches and unreadable ones add no keys. For the first batch of a pass, the map is enlarged until
        its keys fit.
        """
        if not header.record_count:
            return True
        try:
            records = list(walk_records(records_of(self.job, header, batch), header))
        except BatchError:  # the second read keeps it, and none of its keys may replace an earlier record
            transactions.on_unreadable(header)
            return True
        if header.is_control:
            transactions.is_idle(header, records[0].key)
            return True
        if transactions.is_aborted(header):
            return True
        base = header.base_offset
        first_dirty = self.job.first_dirty
        put = self.seen.put
        for record in records:
            key = record.key
            offset = base + record.offset_delta
            if key is None or offset < first_dirty:
                continue
            while not put(key, offset):
                if self.end_offset > first_dirty:
                    return False
                self.seen.widen()
        return True

    # --- the second read

    def copy(self) -> Generator[Step, None, CleanedLog]:
        """Rewrite the segments up to `end_offset` without obsolete records.

        Yields the bytes of each step, and each new segment. Returns the totals.
        """
        job = self.job
        record_filter = RecordFilter(job, self.seen, end_offset=self.end_offset)
        group_bytes = int(min(job.segment_bytes, self._room()))  # a merged segment always fits
        for group in group_segments(job.sources, end_offset=self.end_offset, segment_bytes=group_bytes):
            if sum(source.size for source in group) > self._room():  # a copy in vain would fill the disk for a while
                trial_filter = record_filter.for_trial()
                with closing(_Writer(job, group, self.files, has_room=False)) as trial:
                    yield from self._filter_group(group, trial_filter, trial)
                if not trial.is_changed or trial.size > self._room():
                    record_filter = trial_filter
                    self._keep_group(group, record_filter, is_skipped=trial.is_changed)
                    continue
            yield from self._copy_group(group, record_filter)
        return CleanedLog(
            max(job.first_dirty, self.skipped[0].base_offset) if self.skipped else self.end_offset,
            record_filter.records_read,
            record_filter.records_kept,
            self.bytes_read,
            self.bytes_kept,
            record_filter.unreadable,
            record_filter.first_unreadable,
            len(self.skipped),
        )

    def _room(self) -> float:
        return self.files.free_bytes() - self.job.free_bytes_min

    def _copy_group(self, group: Sequence[SourceSegment], record_filter: RecordFilter) -> Iterator[Step]:
        """Write the remaining records of consecutive segments to one new segment. Yields progress, and then that segment."""
        with closing(_Writer(self.job, group, self.files)) as writer:
            yield from self._filter_group(group, record_filter, writer)
            cleaned = writer.finish(record_filter.purged_to)
        if cleaned is None:  # others have used the room meanwhile
            self._keep_group(group, record_filter, is_skipped=writer.is_changed)
            return
        self.bytes_read += sum(source.size for source in group)
        self.bytes_kept += cleaned.size
        yield cleaned

    def _filter_group(self, group: Sequence[SourceSegment], record_filter: RecordFilter, writer: _Writer) -> Iterator[int]:
        """Give the writer what remains of each batch. Yields the bytes of each step.

        It goes on if the writer has no room, because the filter must see each transaction marker.
        """
        step_bytes = 0
        for source in group:
            for header, batch in self._batches(source):
                remaining = record_filter.compact_batch(header, batch, is_last=header.next_offset == group[-1].next_offset)
                step_bytes += header.size
                if remaining is not None:
                    step_bytes += len(remaining)
                    writer.add(remaining)
                elif header.is_control:
                    writer.markers_gone.append(header.base_offset)
                writer.is_changed |= remaining is not batch
                if step_bytes >= STEP_BYTES:
                    yield step_bytes
                    step_bytes = 0
        yield step_bytes

    def _keep_group(self, group: Sequence[SourceSegment], record_filter: RecordFilter, *, is_skipped: bool) -> None:
        """Count segments that stay as they are. `is_skipped` means that they have obsolete records."""
        size = sum(source.size for source in group)
        self.bytes_read += size
        self.bytes_kept += size
        if is_skipped:
            self.skipped += group
            record_filter.may_expire = False  # a later tombstone or marker may concern a record that now stays

    def _batches(self, source: SourceSegment) -> Iterator[tuple[BatchHeader, memoryview]]:
        """Yield each batch of a source segment with its header."""
        segment = Segment(self.files, self.job.directory, source.base_offset, created_ms=0, has_gaps=self.job.has_gaps)
        segment.size = source.size
        segment.next_offset = source.next_offset
        try:
            yield from walk_whole(segment)
        finally:
            segment.close()


class _Writer:
    """The writer of one compacted segment and its index, which replaces a group of source segments."""

    def __init__(self, job: CleaningJob, group: Sequence[SourceSegment], files: Files, *, has_room: bool = True) -> None:
        """Create the new segment's file. Without `has_room`, nothing is written to it, and the batches are only measured."""
        self.is_changed = len(group) > 1
        self.markers_gone: list[int] = []
        self._group = group
        self._interval_bytes = job.index_interval_bytes
        self._free_bytes_min = job.free_bytes_min
        self._has_room = has_room
        self._files = files
        self._directory = job.directory
        self._file = files.create(f"{job.directory}/{cleaned_name(group[0].base_offset)}")
        self._pending: list[Buffer] = []
        self._pending_bytes = 0
        self._unsynced_bytes = 0
        self.size = 0
        self._max_timestamp = NO_TIMESTAMP
        self._blocks: list[tuple[int, bytes]] = []  # of the index; they take a tenth of the memory of their entries
        self._entries: list[IndexEntry] = []  # those that are in no block yet
        self._bytes_since_entry = 0

    def add(self, batch: Buffer) -> None:
        """Buffer a batch for the new segment, index it if the index interval has passed, and write the buffer if it is full."""
        header = BatchHeader._make(HEADER.unpack_from(batch))
        if self.size > 0 and self._bytes_since_entry >= self._interval_bytes:
            self._entries.append(IndexEntry(header.base_offset, self.size, self._max_timestamp))
            self._bytes_since_entry = 0
            if len(self._entries) == BLOCK_ENTRIES:
                self._blocks += encode_blocks(self._group[0].base_offset, self._entries)
                self._entries = []
        self._bytes_since_entry += header.size
        self.size += header.size
        self._max_timestamp = max(self._max_timestamp, header.newest_timestamp)
        self._pending.append(bytes(batch))  # a view would keep a whole chunk
        self._pending_bytes += header.size
        if self._pending_bytes >= WRITE_BYTES:
            self._write()

    def finish(self, purged_to: Offset) -> CleanedGroup | None:
        """Sync the new segment and its directory, and return its description; None if the disk had no room for it.

        The store will soon refer to the file, and that must still be true after a power failure.
        """
        self._write()
        if not self._has_room:
            return None
        self._file.sync()
        self._files.sync_directory(self._directory)
        base_offset = self._group[0].base_offset
        return CleanedGroup(
            base_offset=base_offset,
            next_offset=self._group[-1].next_offset,
            size=self.size,
            max_timestamp=self._max_timestamp,
            created_ms=self._group[-1].created_ms,
            index_blocks=(*self._blocks, *encode_blocks(base_offset, self._entries)),
            markers_gone=tuple(self.markers_gone),
            is_changed=self.is_changed,
            purged_to=purged_to if purged_to > base_offset else 0,
        )

    def close(self) -> None:
        self._file.close()

    def _write(self) -> None:
        """Write the buffered batches to the file, and sync it after each `SYNC_BYTES`. Without room, empty the file instead."""
        if self._has_room and self._files.free_bytes() - self._pending_bytes < self._free_bytes_min:
            self._has_room = False
            self._file.truncate(0)
        if self._has_room:
            self._file.append(self._pending)
            self._unsynced_bytes += self._pending_bytes
        self._pending = []
        self._pending_bytes = 0
        if self._unsynced_bytes >= SYNC_BYTES:
            self._file.sync()
            self._unsynced_bytes = 0
