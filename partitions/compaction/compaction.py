"""A partition's part of compaction: decides when a pass is due, plans it, and applies its results.

`cleaner.py` does the work elsewhere, while the log continues to change. A result is discarded if retention, a truncation or a
deletion has removed one of its source segments meanwhile.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial

from quorumlog.host.ports import NEVER, WriteBatch
from quorumlog.wire.ids import Offset

from ..log.log import Log
from ..log.scan import DamagedBatch
from ..log.segment import Segment, cleaned_name
from ..log.swap import remove_cleaned
from ..replication.purges import CATCH_UP_MS
from ..replication.replica import ReplicaCore
from ..results import ReplicaRole
from ..settings import PartitionSettings
from ..status import ReplicaStatus
from .job import CleanedGroup, CleanedLog, CleaningJob, DirtyStats, ProducerEnd, SourceSegment, measure_dirty
from .swapping import swap_in_cleaned

REQUESTED = 3.0  # the urgency of an operator's request: higher than that of any dirty ratio
# On a disk that refuses records, a log is compacted as soon as this much of it is dirty, its active segment included.
LOW_DISK_RATIO = 0.1
LOW_DISK_ROLL_BYTES_MIN = 64 << 10


@dataclass(frozen=True, slots=True, eq=False)
class RunningPass:
    """A running pass of compaction: its job, and the state of the log that must be unchanged for its results to count."""

    job: CleaningJob
    segments: tuple[Segment, ...]  # those of the job's sources
    truncations: int  # the log's count of truncations when the pass began
    request: int  # the operator's request that is fulfilled when the pass is complete
    local_start_offset: Offset  # of the log when the pass began


class ReplicaCompaction:
    """The compaction of one replica: it decides when a pass is due, plans the pass, and applies its results to the log.

    The partition owns it.
    """

    def __init__(self, status: ReplicaStatus, log: Log, replica: ReplicaCore, settings: PartitionSettings) -> None:
        self._status = status
        self._log = log
        self._replica = replica
        self._settings = settings
        self._request = 0  # the last request for which the active segment was rolled
        self._request_end = 0  # the log end offset at that time: the request concerns the records below it
        self._begun_to = 0  # the greatest end offset of a pass that this process has begun
        self.is_held = False  # no pass may begin, because the log is being compared with other replicas
        self.was_abandoned = False  # the last pass has not reached its end

    @property
    def last_run_ms(self) -> int:
        """The wall time at which the last pass of compaction ended; -1 if there was none."""
        return self._log.compaction.last_run_ms

    @property
    def cleaned_to(self) -> int:
        """The offset up to which the log has been compacted."""
        return self._log.compaction.cleaned_to

    @property
    def touched_to(self) -> Offset:
        """The offset up to which the log is compacted, or a pass that this process began was planned to compact it.

        The records below it may have replaced earlier ones.
        """
        return max(self.cleaned_to, self._begun_to)

    @property
    def request_met(self) -> int:
        """The last value of `quorumlog.compaction.request` for which a compaction was completed."""
        return self._log.compaction.request_met

    def dirty_stats(self, wall_ms: int) -> DirtyStats:
        """Measure the part of the log that is already compacted (clean), and the later part that can be compacted now (dirty)."""
        cleaned_to = self._log.compaction.cleaned_to
        limit = min(self._limit, self._recent_from(wall_ms))
        return measure_dirty(self._log.segments, self._log.config, cleaned_to=cleaned_to, limit=limit, wall_ms=wall_ms)

    def urgency(self, wall_ms: int, *, is_disk_low: bool = False) -> float:
        """Return the priority of this log for compaction: 0 if it is not due, and the highest value comes first.

        It is the share of uncompacted bytes, plus 1 if `max.compaction.lag.ms` is exceeded. An operator's request gives 3, once
        all earlier records may be compacted. For such a request, or on a low disk, the call may roll the active segment.
        """
        config = self._log.config
        if self._status.role is ReplicaRole.OFFLINE or not self._is_possible or not config.is_compacted or self.is_held:
            return 0.0
        if self._is_requested:
            self._roll_for_request(wall_ms)
            if self._limit >= self._request_end:
                return REQUESTED
            if not is_disk_low:
                return 0.0
        if is_disk_low:
            self._roll_for_room(wall_ms)
        dirt = self.dirty_stats(wall_ms)
        is_due = dirt.is_due(config) or (is_disk_low and dirt.ratio > LOW_DISK_RATIO)
        return dirt.ratio + dirt.is_overdue if is_due else 0.0

    def is_needed(self, wall_ms: int) -> bool:
        """Return whether the topic's settings or an operator's request call for a pass, even if none can begin now."""
        return self._is_possible and (self._is_requested or self.dirty_stats(wall_ms).is_due(self._log.config))

    def obstacle(self) -> str:
        """Return why no pass can begin now, or cannot fulfil an operator's request, or an empty text."""
        if self.is_held:
            return "the replica is being compared with the others"
        if not self._is_requested:
            return ""
        if not self._is_possible:
            return "the replica is damaged or closed"
        if self._limit < self._request_end:
            return f"the record at offset {self._limit} is not committed, is in an open transaction, or is delayed"
        return ""

    def next_check_ms(self, wall_ms: int) -> float:
        """Return the earliest time at which a log that is not due can become due, unless its segments or settings change.

        The result is `wall_ms` if no such time is known, as while closed segments are too young or not committed.
        """
        log = self._log
        if self.is_held:
            return wall_ms
        if self._is_requested or not self._is_possible or self.dirty_stats(wall_ms).end_offset < log.active.base_offset:
            return wall_ms  # closed segments may be too young, or not committed
        dirty = (segment for segment in log.segments[:-1] if segment.next_offset > self.cleaned_to)
        return min((segment.created_ms + log.config.max_compaction_lag_ms for segment in dirty), default=NEVER)

    @property
    def is_waiting(self) -> bool:
        """Whether an operator's request for a compaction is not fulfilled yet, and the replica is neither closed nor damaged."""
        return self._is_possible and self._is_requested

    def begin(
        self, wall_ms: int, *, map_bytes: int, map_load: float, may_expire: bool = True, free_bytes_min: int = 0
    ) -> RunningPass:
        """Plan a pass: select the segments, and collect all that the cleaner needs to know about the log."""
        log = self._log
        config = self._log.config
        limit = self._limit
        dirt = self.dirty_stats(wall_ms)
        segments = tuple(segment for segment in log.segments[:-1] if segment.next_offset <= dirt.end_offset)
        self._begun_to = max(self._begun_to, dirt.end_offset)
        job = CleaningJob(
            directory=log.directory,
            sources=tuple(
                SourceSegment(segment.base_offset, segment.next_offset, segment.size, segment.created_ms) for segment in segments
            ),
            first_dirty=dirt.first_dirty,
            has_gaps=log.has_gaps,
            now_ms=wall_ms,
            delete_retention_ms=config.delete_retention_ms,
            segment_bytes=log.segment_bytes,
            index_interval_bytes=log.index.interval_bytes,
            decompressed_bytes_max=self._settings.decompressed_bytes_max,
            batch_bytes_max=self._settings.batch_bytes_max,
            map_bytes=map_bytes,
            map_load=map_load,
            epoch_starts=tuple(log.epochs.starts),
            producers=tuple(_last_batches(log)),
            other_producers_from=log.producers.stored_from,
            aborted=tuple(log.aborted.between(log.start_offset, limit)),
            may_expire=may_expire,
            purge_delay_ms=CATCH_UP_MS if self._replica.is_fetched_below(limit) else 0,
            free_bytes_min=free_bytes_min,
        )
        is_requested = self._is_requested and limit >= self._request_end
        request = config.quorumlog_compaction_request if is_requested else log.compaction.request_met
        return RunningPass(job, segments, log.truncations, request, log.local_start_offset)

    def swap_in(self, cleaning: RunningPass, cleaned: CleanedGroup) -> Callable[[], None] | None:
        """Replace the source segments of a compacted segment with it, and return the remaining file work as a function.

        The caller runs that function in another thread, before the next swap. If compaction removed nothing, the function only
        deletes the new file. Return None if the replica is closed or damaged, was truncated, or has lost a source segment: then
        no further result of this pass counts.
        """
        log = self._log
        old = [segment for segment in cleaning.segments if cleaned.base_offset <= segment.base_offset < cleaned.next_offset]
        if not self._is_possible or log.truncations != cleaning.truncations or not _are_still_in_log(log.segments, old):
            return None
        if not cleaned.is_changed:
            return partial(log.disk.delete, f"{log.directory}/{cleaned_name(cleaned.base_offset)}")
        return swap_in_cleaned(log, old, cleaned).finish

    def is_overtaken(self, cleaning: RunningPass) -> bool:
        """Return whether a truncation or retention has removed records of a pass since it began."""
        return self._log.truncations != cleaning.truncations or self._log.local_start_offset != cleaning.local_start_offset

    def on_damaged_batch(self, cleaning: RunningPass, bad: DamagedBatch) -> bool:
        """Note an invalid batch that a pass has found, so that it is repaired, and return True.

        Return False instead if the partition is closed, or if the log was truncated or has lost that segment since the pass
        began.
        """
        if self._status.is_closed or not self._is_current(cleaning, bad.segment.base_offset):
            return False
        self._status.note_corruption(bad)
        return True

    def end(self, cleaning: RunningPass, cleaned: CleanedLog, wall_ms: int) -> None:
        """Finish a pass: store how far the log is compacted and which request is fulfilled, and delete leftover files.

        Nothing is stored or deleted if the partition is closed, or was truncated since the pass began.
        """
        if self._status.is_closed:
            return
        self.was_abandoned = False
        log = self._log
        log.finish_pending_swap()
        if log.truncations != cleaning.truncations:
            return
        batch = WriteBatch()
        is_whole = not cleaning.segments or cleaned.end_offset >= cleaning.segments[-1].next_offset
        request = cleaning.request if is_whole and not cleaned.skipped else log.compaction.request_met
        changed = replace(log.compaction, cleaned_to=cleaned.end_offset, last_run_ms=wall_ms, request_met=request)
        log.set_compaction(changed, batch)
        log.store.write(batch)
        remove_cleaned(log.disk, log.directory)

    def abandon(self) -> None:
        """Clean up after a pass that has failed or was cancelled: finish a pending swap, and delete leftover files.

        No pass over this log may still be running.
        """
        self.was_abandoned = True
        if not self._status.is_closed:
            self._log.finish_pending_swap()
            remove_cleaned(self._log.disk, self._log.directory)

    # --- inside

    def _recent_from(self, wall_ms: int) -> Offset:
        """Return the offset of the first segment that was written too recently to be compacted, or else the log end offset.

        A segment waits for `upload_lag_ms`: a restore may remove the last transactions, and then needs the values that they have
        replaced. It also waits for the window of deduplication, because a replica that catches up learns event ids from the
        records. Neither holds up an operator's request, or `max.compaction.lag.ms`. The result is not below `cleaned_to`.
        """
        log = self._log
        needed_ms = max(self._settings.upload_lag_ms, 0 if log.derived.dedup is None else log.config.quorumlog_dedup_window_ms)
        lag_ms = 0 if self._is_requested else min(needed_ms, log.config.max_compaction_lag_ms)
        recent = (segment.base_offset for segment in log.segments if 0 <= wall_ms - segment.written_ms < lag_ms)
        return max(self.cleaned_to, next(recent, log.end_offset)) if lag_ms else log.end_offset

    def _is_current(self, cleaning: RunningPass, base_offset: Offset) -> bool:
        """Return whether the segment that begins at `base_offset` is still the one that the pass has read."""
        if self._log.truncations != cleaning.truncations:
            return False
        matching = [segment for segment in self._log.segments if segment.base_offset == base_offset]
        return bool(matching) and matching[0] in cleaning.segments

    @property
    def _limit(self) -> int:
        """The offset below which compaction may work.

        Records from there on may be uncommitted, not durable here, part of an open transaction, or delayed.
        """
        committed = min(self._replica.high_watermark, self._replica.flushed_offset)
        return min(self._log.last_stable_offset(self._replica.high_watermark), self._log.derived.entries.kept_from(committed))

    @property
    def _is_possible(self) -> bool:
        """Whether the replica can be compacted: it is neither closed nor damaged."""
        return not self._status.is_closed and self._status.damage is None

    @property
    def _is_requested(self) -> bool:
        request = self._log.config.quorumlog_compaction_request
        return request > 0 and request != self.request_met

    def _roll_for_room(self, wall_ms: int) -> None:
        """Roll the active segment if it is a large part of the log, and all closed segments may be compacted."""
        log = self._log
        is_large = log.active.size >= max(LOW_DISK_ROLL_BYTES_MIN, LOW_DISK_RATIO * log.size)
        if is_large and self.dirty_stats(wall_ms).end_offset >= log.active.base_offset:
            log.roll(wall_ms)

    def _roll_for_request(self, wall_ms: int) -> None:
        """Roll the active segment once for each request, so that all records from before the request can be compacted."""
        request = self._log.config.quorumlog_compaction_request
        if self._request == request:
            return
        if self._log.active.size > 0:
            self._log.roll(wall_ms)
        self._request = request
        self._request_end = self._log.end_offset


def _last_batches(log: Log) -> list[ProducerEnd]:
    """Return the epoch and the last offset of each producer that the log has in memory."""
    return [
        ProducerEnd(producer_id, state.epoch, state.batches[-1].last_offset if state.batches else -1)
        for producer_id, state in log.producers.in_memory.items()
    ]


def _are_still_in_log(segments: Sequence[Segment], old: Sequence[Segment]) -> bool:
    """Return whether the `old` segments are still consecutive members of `segments`, and none is the active one."""
    if not old or old[0] not in segments:
        return False
    index = segments.index(old[0])
    return list(segments[index : index + len(old)]) == list(old) and index + len(old) < len(segments)
