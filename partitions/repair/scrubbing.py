"""Checks a partition's segments periodically, because bytes that no client reads can become corrupt too.

A pass checks the records that are synced when it begins. Its progress is in the store, so it continues after a restart of the
node. Each segment is read through a separate file in another thread, while the log stays in use. An invalid batch counts only if
its segment is still part of the log: retention, a truncation or a compaction may have removed it meanwhile.
"""

from collections.abc import Awaitable, Callable, Iterator
from typing import NamedTuple

from quorumlog.host.ports import WriteBatch
from quorumlog.wire.ids import Offset

from ..keys import ScrubProgress, put_scrub, read_scrub
from ..log.log import Log
from ..log.scan import DamagedBatch, walk
from ..log.segment import Segment
from ..status import ReplicaStatus
from .work import InThread, Work, call, call_in_thread

STEP_BATCHES, STEP_BYTES = 100, 256 << 10  # a step holds the interpreter's lock for less than a millisecond


class ScrubbedAmount(NamedTuple):
    """The numbers of bytes and batches that one step of a check or a digest has read."""

    bytes: int
    batches: int
    records: int = 0  # only those that were decoded


class SegmentCheck:
    """A running check of one segment for damage, which covers the batches written before it began.

    `ScrubSchedule.begin` creates it, and the caller closes it. `step` may run in any thread.
    """

    def __init__(self, log: Log, segment: Segment) -> None:
        """Open a separate file for the segment. Raises StorageError if that fails."""
        self.checked = segment  # the log's own object; `_segment` is the copy that is read
        self.end_offset = segment.next_offset
        self._epochs = log.epochs.copy()
        self._segment = segment.opened_copy()
        self._steps = self._read()

    def read_all(self, in_thread: InThread, rest: Callable[[ScrubbedAmount], Awaitable[None]]) -> Work[None]:
        """Check the whole segment, with a `rest` after each step. Raises DamagedBatch."""
        while (amount := (yield from call_in_thread(in_thread, self.step))) is not None:
            yield from call(rest, amount)

    def step(self) -> ScrubbedAmount | None:
        """Check the next few batches, and return how much was read, or None at the end. Raises DamagedBatch."""
        return next(self._steps, None)

    def close(self) -> None:
        self._segment.close()

    def _read(self) -> Iterator[ScrubbedAmount]:
        segment = self._segment
        size = 0
        batches = 0
        segment.file.forget_cached(segment.file.size())  # read from the disk, not from the page cache
        expected = segment.base_offset
        for batch in walk(segment, position=0, offset=expected):
            header = batch.header
            if reason := self._epochs.epoch_mismatch(header.base_offset, header.leader_epoch):
                raise DamagedBatch(segment, batch.position, expected, reason)
            expected = header.next_offset
            size = size + header.size
            batches = batches + 1
            if batches >= STEP_BATCHES or size >= STEP_BYTES:
                yield ScrubbedAmount(size, batches)
                size = batches = 0
        if expected != segment.next_offset:
            raise DamagedBatch(segment, segment.size, expected, f"the segment ends there, not at offset {segment.next_offset}")
        segment.file.forget_cached(segment.file.size())  # leave the page cache to other readers
        yield ScrubbedAmount(size, batches)


class ScrubSchedule:
    """The schedule and progress of one partition's periodic check for damaged segments. The partition owns it."""

    def __init__(self, status: ReplicaStatus, log: Log) -> None:
        self._status = status
        self._log = log
        self._scrub: ScrubProgress | None = None
        self._end = -1  # the offset at which the running pass ends; -1 if it is not determined yet
        self.damaged = 0  # the number of invalid segments found in this pass, or in the last one
        self._found: set[Offset] = set()  # the base offsets of the segments in which an invalid batch was found
        self._found_in = log.version  # a repair changes it

    def begin(self, wall_ms: int, *, interval_ms: int) -> SegmentCheck | None:
        """Return a check of the next segment, and start a pass over the log if one is due. Raises StorageError.

        Return None if no pass is due, the pass is complete, the replica is damaged or closing, or a compaction is about to rename
        the segment's file.
        """
        status = self._status
        if status.is_retired or status.damage is not None or not self._is_due(wall_ms, interval_ms):
            return None
        if self._end < 0:
            self._end = min(self._log.end_offset, self._log.durable.end_offset)
        if self._state.checked_to < 0:
            self.damaged = 0
            self._save(ScrubProgress(self._log.start_offset, wall_ms, self._log.config.quorumlog_scrub_request))
        segment = next(iter(self._unchecked_segments(self._end)), None)
        if segment is None:
            self._end = -1
            self._save(self._state._replace(checked_to=-1))
            return None
        return None if segment.is_pinned else SegmentCheck(self._log, segment)  # a compaction is about to rename a pinned one

    def end(self, check: SegmentCheck) -> None:
        """Record that a segment has been checked, so that the pass continues after it."""
        self._save(self._state._replace(checked_to=check.end_offset))

    def note_damaged_segment(self, base_offset: Offset) -> bool:
        """Record that a segment has an invalid batch, and return False if that was known. Several readers may find it."""
        if self._found_in != self._log.version:
            self._found_in = self._log.version
            self._found.clear()
        is_new = base_offset not in self._found
        self._found.add(base_offset)
        return is_new

    def left_bytes(self, wall_ms: int, *, interval_ms: int) -> int:
        """Return the size of the segments that are due and not yet checked.

        It is 0 until `begin` has loaded the progress, so that a metric never waits for the store.
        """
        if self._scrub is None or not self._is_due(wall_ms, interval_ms):
            return 0
        return sum(segment.size for segment in self._unchecked_segments(self._end if self._end >= 0 else self._log.end_offset))

    @property
    def is_requested(self) -> bool:
        """Whether an operator has requested a check of this partition that is not finished yet."""
        request = self._log.config.quorumlog_scrub_request
        return request > 0 and (self._state.request != request or self._state.checked_to >= 0)

    # --- inside

    @property
    def _state(self) -> ScrubProgress:
        if self._scrub is None:
            # The first pass is due when the oldest segment is as old as the interval.
            self._scrub = read_scrub(self._log.store, self._log.keys) or ScrubProgress(-1, self._log.segments[0].created_ms, 0)
        return self._scrub

    def _is_due(self, wall_ms: int, interval_ms: int) -> bool:
        """Return whether a pass is requested, running, or due by time. With an interval of 0, only requests count."""
        if self.is_requested:
            return True
        if not interval_ms or self._log.end_offset == self._log.start_offset:
            return False
        state = self._state
        return state.checked_to >= 0 or not 0 <= wall_ms - state.begun_ms < interval_ms  # a clock can go back

    def _unchecked_segments(self, end: int) -> Iterator[Segment]:
        """Return the segments that have unchecked records below the offset `end`."""
        checked_to = max(0, self._state.checked_to)
        return (segment for segment in self._log.segments if checked_to < min(segment.next_offset, end))

    def _save(self, scrub: ScrubProgress) -> None:
        self._scrub = scrub
        batch = WriteBatch()
        put_scrub(batch, self._log.keys, scrub)
        self._log.store.write(batch)
