"""Finds records by their timestamps, exact to the record, in compressed batches too.

A search may wait for the disk, and decompress large batches. It is therefore a generator of *steps*: blocking calls that share
no state with the log. The caller runs each step, usually in another thread, and sends its result back. A change of
thread costs more than most searches, so one that ends in a few small, cached batches takes no step.
"""

from collections.abc import Callable, Generator, Iterable
from contextlib import closing, suppress
from typing import Any, NamedTuple

from quorumlog.wire.batches import BatchError, BatchHeader, Buffer, whole_batches
from quorumlog.wire.ids import Offset
from quorumlog.wire.records.record import payload_of, timestamp_of, walk_records

from ..results import CacheMiss
from .index import IndexEntry
from .log import Log
from .residence import PrefetchedRanges
from .scan import DamagedBatch, LocatedBatch, read_bytes, walk
from .segment import Segment

type Steps[T] = Generator[Callable[[], Any] | CacheMiss, Any, T]  # the caller runs a callable, and awaits a `CacheMiss`


class TimedOffset(NamedTuple):
    """A record's offset and timestamp (ms). Both are -1 if there is no such record."""

    offset: Offset
    timestamp: int


NOTHING = TimedOffset(-1, -1)
AT_ONCE_BYTES, AT_ONCE_RECORDS = 128 << 10, 1_000  # what a search reads without a step, and what a batch of it may contain
READ_BYTES = 16 << 10


class SegmentsChanged(Exception):
    """Signals that retention or compaction has removed segments during a search by time, which must begin again."""


class TimeSearch:
    """One search by timestamp among a log's records below the offset `limit`.

    Its methods raise DamagedBatch and SegmentsChanged.
    """

    def __init__(self, log: Log, *, limit: int, decompressed_bytes_max: int, check: Callable[[], None]) -> None:
        """Prepare a search. `check` is called after each step, and must raise if the log may have been truncated or closed."""
        self._log = log
        self._check = check
        self._start = log.start_offset
        self._limit = limit
        self._decompressed_bytes_max = decompressed_bytes_max
        self._segments = [
            segment for segment in log.segments if segment.next_offset > self._start and segment.base_offset < limit
        ]
        self._shape = (log.segments[0], log.swaps)  # changes when retention or compaction removes segments

    def first_at(self, timestamp_ms: int) -> Steps[TimedOffset | None]:
        """Find the first record whose timestamp is at least `timestamp_ms`; None if there is none."""
        for segment in self._segments:
            if segment.max_timestamp < timestamp_ms:
                continue
            entry = yield from self._entry_before(segment, timestamp_ms)
            if entry.position:  # start one entry earlier: the index has only the first timestamp of a batch that hides them
                entry = self._log.index.floor(segment.base_offset, entry.offset - 1)
            record = self._first_in_cache(entry.offset, timestamp_ms)
            if record := record or (yield from self._scan(segment, self._first_in, entry, timestamp_ms)):
                return record
        return None

    def greatest(self) -> Steps[TimedOffset]:
        """Find the record with the greatest timestamp; NOTHING if there is none."""
        best = NOTHING
        for segment in sorted(self._segments, key=lambda segment: (-segment.max_timestamp, segment.base_offset)):
            if segment.max_timestamp <= best.timestamp:
                continue
            entry = IndexEntry(segment.base_offset, 0, -1)
            if segment.next_offset <= self._limit:
                entry = yield from self._entry_before(segment, segment.max_timestamp)
            newest = yield from self._scan(segment, self._newest_in, entry)
            if newest.timestamp < segment.max_timestamp and entry.position:  # the index has counted a batch that is skipped
                newest = yield from self._scan(segment, self._newest_in, IndexEntry(segment.base_offset, 0, -1))
            best = max(best, newest, key=_time)
        if best == NOTHING:
            return NOTHING
        if record := (yield from self.first_at(best.timestamp)):
            return record
        # The header's max timestamp exceeds those of its records. Versions up to 0.6 accepted up to a minute of that.
        segment = self._log.segment_at(best.offset)
        entry = self._log.index.floor(segment.base_offset, best.offset)
        return (yield from self._scan(segment, self._newest_of_batch, entry, best.offset))

    # --- between the steps

    def _entry_before(self, segment: Segment, timestamp_ms: int) -> Steps[IndexEntry]:
        """Prefetch the segment's index, and return the entry at which a search for `timestamp_ms` can start."""
        log = self._log
        if prefetch := log.store.prefetcher(log.keys.index(segment.base_offset), log.keys.index(segment.next_offset)):
            yield from self._step(prefetch)
        return log.index.floor_time(segment.base_offset, segment.next_offset, timestamp_ms)

    def _first_in_cache(self, offset: Offset, timestamp_ms: int) -> TimedOffset | None:
        """Search the first batches from `offset` on without a step. Return None unless they are small, cached and match."""
        bytes_left = AT_ONCE_BYTES
        with suppress(BatchError, DamagedBatch):  # the search in steps deals with them
            while bytes_left > 0:
                read = self._log.read(offset, limit=self._limit, max_bytes=READ_BYTES, prefetched=PrefetchedRanges())
                if not 0 < read.size <= AT_ONCE_BYTES:
                    return None
                for header, batch in (pair for buffer in read.buffers for pair in whole_batches(buffer)):
                    if self._is_searched(header) and _may_have(header, timestamp_ms):
                        if header.record_count > AT_ONCE_RECORDS:
                            return None
                        return self._first_of(_times_of(batch, header, AT_ONCE_BYTES), timestamp_ms)
                offset = read.next_offset
                bytes_left -= read.size
        return None

    def _scan[T](self, segment: Segment, scan: Callable[..., T], entry: IndexEntry, *arguments: int) -> Steps[T]:
        """Yield the call of `scan` on a segment for the caller to run, and return its result.

        It reads a separate file, which stays valid if the log closes or deletes the segment. A compacted segment whose file is
        about to be renamed is scanned at once instead.
        """
        if segment.is_pinned:  # it was just written, and its name is about to change
            return scan(segment, entry, *arguments)
        # Opening a file may wait for its inode. Also, a search that still waits for its first step then holds no file.
        yield from self._step(lambda: self._log.disk.prefetch(segment.path, entry.position, 1))
        copy = segment.opened_copy()
        with closing(copy.file):  # an abandoned step fails at its next read
            return (yield from self._step(lambda: scan(copy, entry, *arguments)))

    def _step[T](self, work: Callable[[], T]) -> Steps[T]:
        """Yield blocking work to the caller, check that the log has not changed meanwhile, and return the result."""

        def step() -> T | DamagedBatch:
            try:
                return work()
            except DamagedBatch as damaged:
                return damaged

        result: T | DamagedBatch = yield step
        self._check()
        if self._shape != (self._log.segments[0], self._log.swaps):
            raise SegmentsChanged
        if isinstance(result, DamagedBatch):
            raise result
        return result

    # --- within a step

    def _first_in(self, segment: Segment, entry: IndexEntry, timestamp_ms: int) -> TimedOffset | None:
        for batch in self._batches(segment, entry):
            if _may_have(batch.header, timestamp_ms) and (record := self._first_of(self._records(segment, batch), timestamp_ms)):
                return record
        return None

    def _first_of(self, records: Iterable[TimedOffset], timestamp_ms: int) -> TimedOffset | None:
        return next((record for record in records if record.timestamp >= timestamp_ms and record.offset >= self._start), None)

    def _newest_in(self, segment: Segment, entry: IndexEntry) -> TimedOffset:
        """Return the greatest timestamp from `entry` on, with the offset of its batch, or of its record if that was read."""
        newest = NOTHING
        for batch in self._batches(segment, entry):
            candidate = TimedOffset(batch.header.base_offset, batch.header.newest_timestamp)
            if batch.header.hides_timestamps:
                candidate = max(self._records(segment, batch), key=_time)
            newest = max(newest, candidate, key=_time)
        return newest

    def _newest_of_batch(self, segment: Segment, entry: IndexEntry, offset: Offset) -> TimedOffset:
        batch = next(batch for batch in self._batches(segment, entry) if batch.header.next_offset > offset)
        return max(self._records(segment, batch), key=_time)

    def _batches(self, segment: Segment, entry: IndexEntry) -> Generator[LocatedBatch]:
        """Yield the segment's batches from `entry` on that are within the searched offsets."""
        for batch in walk(segment, position=entry.position, offset=entry.offset):
            if batch.header.base_offset >= self._limit:
                return
            if self._is_searched(batch.header):
                yield batch

    def _is_searched(self, header: BatchHeader) -> bool:
        """Return whether a batch counts. Control batches without a producer have the node's time, and no consumer gets them."""
        return header.next_offset > self._start and not header.is_own_control

    def _records(self, segment: Segment, batch: LocatedBatch) -> Iterable[TimedOffset]:
        """Return the offset and timestamp of each record of a batch.

        If the records cannot be parsed, return only the batch's base offset with its max timestamp.
        """
        header = batch.header
        data = read_bytes(segment, batch.position, header.size, header.base_offset)
        try:
            return _times_of(data, header, self._decompressed_bytes_max)
        except BatchError:
            return [TimedOffset(header.base_offset, header.max_timestamp)]


def _may_have(header: BatchHeader, timestamp_ms: int) -> bool:
    """Return whether a batch may have a record with this timestamp or a later one."""
    return header.newest_timestamp >= timestamp_ms or header.hides_timestamps


def _times_of(batch: Buffer, header: BatchHeader, bytes_max: int) -> Iterable[TimedOffset]:
    """Return the offset and timestamp of each record. The call raises BatchError, and the iteration does not."""
    records = list(walk_records(payload_of(batch, header, bytes_max), header))
    return (TimedOffset(header.base_offset + record.offset_delta, timestamp_of(record, header)) for record in records)


def _time(record: TimedOffset) -> int:
    return record.timestamp
