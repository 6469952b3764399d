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
from ..replication.replica import ReplicaCore
from ..results import Role
from ..settings import PartitionSettings
from ..status import Status
from .job import CleanedGroup, CleanedLog, CleaningJob, Dirt, ProducerEnd, Source, dirt_of

REQUESTED = 3.0  # more urgent than any share of dirt


@dataclass(frozen=True, slots=True, eq=False)
class Cleaning:
    """A job, and what must still be so when it is done."""

    job: CleaningJob
    segments: tuple[Segment, ...]  # those of the job's sources
    truncations: int
    request: int  # that is met when it is done


class Compaction:
    """Owned by its partition."""

    def __init__(self, status: Status, log: Log, replica: ReplicaCore, settings: PartitionSettings) -> None:
        self._status, self._log, self._replica, self._settings = status, log, replica, settings
        self._request = 0  # the last one that the active segment was closed for
        self._request_end = 0  # the requested records end there
        self._begun_to = 0

    @property
    def last_run_ms(self) -> int:
        """When the last pass ended; -1 if there was none."""
        return self._log.compaction.last_run_ms

    @property
    def cleaned_to(self) -> int:
        """The end of the clean part of the log."""
        return self._log.compaction.cleaned_to

    @property
    def touched_to(self) -> Offset:
        """The records below may have replaced earlier ones, also in a pass that has not ended."""
        return max(self.cleaned_to, self._begun_to)

    @property
    def request_met(self) -> int:
        return self._log.compaction.request_met

    def dirt(self, wall_ms: int) -> Dirt:
        """How much of the log waits to be compacted."""
        cleaned_to, limit = self._log.compaction.cleaned_to, min(self._limit, self._recent_from(wall_ms))
        return dirt_of(self._log.segments, self._log.config, cleaned_to=cleaned_to, limit=limit, wall_ms=wall_ms)

    def urgency(self, wall_ms: int) -> float:
        """0 if this log is not due; the log with the highest value comes first. The active segment may be closed for it."""
        config = self._log.config
        if self._status.role is Role.OFFLINE or not self._is_possible or not config.is_compacted:
            return 0.0
        if self._is_requested:
            self._close_active(wall_ms)
            return REQUESTED if self._limit >= self._request_end else 0.0
        dirt = self.dirt(wall_ms)
        return dirt.ratio + dirt.is_overdue if dirt.is_due(config) else 0.0

    def next_check_ms(self, wall_ms: int) -> float:
        """Of a log that is not due: the earliest time at which it can be, unless its segments or its settings change."""
        log = self._log
        if self._is_requested or not self._is_possible or self.dirt(wall_ms).end_offset < log.active.base_offset:
            return wall_ms  # closed segments may be too young, or not committed
        dirty = (one for one in log.segments[:-1] if one.next_offset > self.cleaned_to)
        return min((one.created_ms + log.config.max_compaction_lag_ms for one in dirty), default=NEVER)

    @property
    def is_waiting(self) -> bool:
        """Whether an operator's request for a compaction is not met yet."""
        return self._is_possible and self._is_requested

    def begin(self, wall_ms: int, *, map_bytes: int, map_load: float) -> Cleaning:
        log, config, limit = self._log, self._log.config, self._limit
        dirt = self.dirt(wall_ms)
        segments = tuple(segment for segment in log.segments[:-1] if segment.next_offset <= dirt.end_offset)
        self._begun_to = max(self._begun_to, dirt.end_offset)
        job = CleaningJob(
            directory=log.directory,
            sources=tuple(Source(one.base_offset, one.next_offset, one.size, one.created_ms) for one in segments),
            first_dirty=dirt.first_dirty,
            has_gaps=log.has_gaps,
            now_ms=wall_ms,
            delete_retention_ms=config.delete_retention_ms,
            segment_bytes=log.segment_bytes,
            index_interval_bytes=log.index.interval_bytes,
            decompressed_bytes_max=self._settings.decompressed_bytes_max,
            map_bytes=map_bytes,
            map_load=map_load,
            epoch_starts=tuple(log.epochs.starts),
            producers=tuple(_last_batches(log)),
            aborted=tuple(log.aborted.between(log.start_offset, limit)),
        )
        is_requested = self._is_requested and limit >= self._request_end
        request = config.quorumlog_compaction_request if is_requested else log.compaction.request_met
        return Cleaning(job, segments, log.truncations, request)

    def swap_in(self, cleaning: Cleaning, cleaned: CleanedGroup) -> Callable[[], None] | None:
        """Take over a compacted segment. Returns the work left for it, to be done in another thread before the next take-over.

        None if the log has changed since: nothing else of this job counts.
        """
        log = self._log
        old = [segment for segment in cleaning.segments if cleaned.base_offset <= segment.base_offset < cleaned.next_offset]
        if not self._is_possible or log.truncations != cleaning.truncations or not _is_run(log.segments, old):
            return None
        if not cleaned.is_changed:
            return partial(log.disk.delete, f"{log.directory}/{cleaned_name(cleaned.base_offset)}")
        return log.swap_in(old, cleaned).finish

    def met_damage(self, cleaning: Cleaning, bad: DamagedBatch) -> bool:
        """A batch was not sound; False if the log has changed since, so that this proves nothing."""
        if self._status.is_closed or not self._is_current(cleaning, bad.segment.base_offset):
            return False
        self._status.note_damage(bad)
        return True

    def end(self, cleaning: Cleaning, cleaned: CleanedLog, wall_ms: int) -> None:
        """Remember how far the pass came."""
        if self._status.is_closed:
            return
        log = self._log
        log.settle_swap()
        if log.truncations != cleaning.truncations:
            return
        batch = WriteBatch()
        is_whole = not cleaning.segments or cleaned.end_offset >= cleaning.segments[-1].next_offset
        request = cleaning.request if is_whole else log.compaction.request_met
        changed = replace(log.compaction, cleaned_to=cleaned.end_offset, last_run_ms=wall_ms, request_met=request)
        log.set_compaction(changed, batch)
        log.store.write(batch)
        remove_cleaned(log.disk, log.directory)

    def abandon(self) -> None:
        """No pass over this log is under way any more, and nothing more will come of the last one."""
        if not self._status.is_closed:
            self._log.settle_swap()
            remove_cleaned(self._log.disk, self._log.directory)

    # --- inside

    def _recent_from(self, wall_ms: int) -> Offset:
        """A restore may remove the last transactions, and then needs the values that they have replaced."""
        log = self._log
        lag_ms = 0 if self._is_requested else min(self._settings.upload_lag_ms, log.config.max_compaction_lag_ms)
        recent = (one.base_offset for one in log.segments if 0 <= wall_ms - one.written_ms < lag_ms)
        return max(self.cleaned_to, next(recent, log.end_offset)) if lag_ms else log.end_offset

    def _is_current(self, cleaning: Cleaning, base_offset: Offset) -> bool:
        """Whether the segment that begins there is still the one that the job is about."""
        if self._log.truncations != cleaning.truncations:
            return False
        held = [segment for segment in self._log.segments if segment.base_offset == base_offset]
        return bool(held) and held[0] in cleaning.segments

    @property
    def _limit(self) -> int:
        """Records above it may be uncommitted, not durable here, of an open transaction, or delayed."""
        committed = min(self._replica.high_watermark, self._replica.flushed_offset)
        return min(self._log.last_stable_offset(self._replica.high_watermark), self._log.derived.entries.kept_from(committed))

    @property
    def _is_possible(self) -> bool:
        return not self._status.is_closed and self._status.damage is None

    @property
    def _is_requested(self) -> bool:
        request = self._log.config.quorumlog_compaction_request
        return request > 0 and request != self.request_met

    def _close_active(self, wall_ms: int) -> None:
        """What was written before the request is to be compacted, so it may not lie in the active segment."""
        request = self._log.config.quorumlog_compaction_request
        if self._request == request:
            return
        if self._log.active.size > 0:
            self._log.roll(wall_ms)
        self._request, self._request_end = request, self._log.end_offset


def _last_batches(log: Log) -> list[ProducerEnd]:
    return [
        ProducerEnd(producer_id, state.epoch, state.batches[-1].last_offset if state.batches else -1)
        for producer_id, state in log.producers.known()
    ]


def _is_run(segments: Sequence[Segment], old: Sequence[Segment]) -> bool:
    """Whether these are still there, one behind the other."""
    if not old or old[0] not in segments:
        return False
    at = segments.index(old[0])
    return list(segments[at : at + len(old)]) == list(old) and at + len(old) < len(segments)
