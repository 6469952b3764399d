"""Converts deliveries to and from the form that the coordinator stores (`proto/shares.proto`).

A *progress* is a full snapshot of the deliveries. A *change* lists the state transitions, called *steps*, since the previous
version. Both have *totals*: the start and end offsets, and the counters.

A locked record is always stored as deliverable, with its delivery count. If the group keeps locks, the lock's member and times
are stored in addition.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from operator import itemgetter
from typing import NamedTuple

from quorumlog.proto import shares_pb2 as pb
from quorumlog.wire.ids import LeaderEpoch, Offset

from .backlogs import KeyBacklog
from .deliveries import DeliveryState
from .ranges import INFINITY, RangeMap, Span
from .states import AcquisitionLock, DeadLetterCause, DeadLetterPending, Pause, State

# First, end, delivery count, detail (the remaining backoff in ms, or the cause of a failure).
Row = tuple[Offset, Offset, int, int]
REASON_BYTES_MAX = 256 << 10  # in one snapshot; after a failover, the other dead-letter records have no reason


class ClockReading(NamedTuple):
    """One instant on both the monotonic clock and the wall clock, for converting times between them.

    Deliveries use monotonic times in memory, and wall-clock times in storage.
    """

    now: float
    wall_ms: int

    def to_wall_ms(self, time: float) -> int:
        """Convert a monotonic time in seconds to wall-clock milliseconds."""
        return self.wall_ms + round((time - self.now) * 1000)

    def to_monotonic(self, time_ms: int) -> float:
        """Convert wall-clock milliseconds to a monotonic time in seconds."""
        return self.now + (time_ms - self.wall_ms) / 1000


# --- on the leader


def progress_of(deliveries: DeliveryState, leader_epoch: LeaderEpoch, moment: ClockReading, *, with_locks: bool) -> pb.Progress:
    """Return a full snapshot of the deliveries, for storing at the coordinator."""
    progress = _totals(deliveries, leader_epoch, moment, deliveries.backlogs.by_key)
    _put_states(progress, deliveries, moment, with_locks=with_locks)
    _put_rows(progress.replays, [(*replay, 0) for replay in deliveries.replays], 0)
    return progress


def change_of(deliveries: DeliveryState, leader_epoch: LeaderEpoch, moment: ClockReading, *, with_locks: bool) -> pb.Change:
    """Return what has changed in the deliveries since they were last sent to the coordinator."""
    assert deliveries.steps is not None
    steps = [
        _encode_step(state.deliveries if isinstance(state, AcquisitionLock) and not with_locks else state, spans, moment)
        for state, spans in deliveries.steps
    ]
    totals = _totals(deliveries, leader_epoch, moment, deliveries.backlogs.changed)
    return pb.Change(version=deliveries.version, totals=totals, archiving=deliveries.archiving.size, steps=steps)


def _totals(
    deliveries: DeliveryState, leader_epoch: LeaderEpoch, moment: ClockReading, backlogs: Mapping[bytes, KeyBacklog]
) -> pb.Progress:
    """Return a progress with the offsets, the counters and the given backlogs, but without ranges of records."""
    return pb.Progress(
        start_offset=deliveries.start_offset,
        end_offset=deliveries.end_offset,
        unfinished=deliveries.unfinished,
        leader_epoch=leader_epoch,
        stored_at_ms=moment.wall_ms,
        accepted=deliveries.accepted,
        expired=deliveries.expired,
        failed=deliveries.failed,
        deleted=deliveries.deleted,
        deleted_at_ms=deliveries.deleted_at_ms,
        position_id=deliveries.position_id,
        reached_offset=deliveries.reached_offset,
        backlogs=[
            pb.Backlog(key=key, first=backlog.first, end=backlog.end, count=backlog.count, is_cut=backlog.is_cut)
            for key, backlog in backlogs.items()
        ],
    )


# --- one progress from another


def apply_changes(progress: pb.Progress, changes: Sequence[pb.Change]) -> pb.Progress:
    """Return the snapshot that results from applying these changes to `progress`.

    Offsets that the leader has read in the meantime begin as deliverable.
    """
    if not changes:
        return progress
    totals = changes[-1].totals
    moment = ClockReading(0.0, totals.stored_at_ms)
    states = states_in(progress, moment)
    backlogs = {backlog.key: backlog for backlog in progress.backlogs}
    if totals.end_offset > progress.end_offset:
        states.add(progress.end_offset, totals.end_offset, 0)
    for change in changes:
        backlogs |= {backlog.key: backlog for backlog in change.totals.backlogs}
        for step in change.steps:
            _apply(states, step, moment)
    return _assembled(totals, totals.end_offset, states, backlogs.values(), progress.replays)


def truncated(progress: pb.Progress, end_offset: Offset) -> pb.Progress:
    """Return the progress without the offsets from `end_offset` on, for a log that has lost these records."""
    if end_offset >= progress.end_offset:
        return progress
    states = states_in(progress, ClockReading(0.0, progress.stored_at_ms))
    replays = pb.Ranges()
    states.take(end_offset, INFINITY)
    kept_replays = [row for row in ranges_in(progress.replays, 0) if row[0] < end_offset]
    _put_rows(replays, [(first, min(end, end_offset), number, 0) for first, end, number, _ in kept_replays], 0)
    backlogs = [
        pb.Backlog(
            key=backlog.key,
            first=backlog.first,
            end=min(backlog.end, end_offset),
            count=min(backlog.count, end_offset - backlog.first),
            is_cut=backlog.is_cut,
        )
        for backlog in progress.backlogs
    ]
    return _assembled(progress, end_offset, states, backlogs, replays)


def _assembled(
    totals: pb.Progress, end_offset: Offset, states: RangeMap[State], backlogs: Iterable[pb.Backlog], replays: pb.Ranges
) -> pb.Progress:
    """Build a progress from states, backlogs and replays, with the counters of `totals`."""
    open_backlogs = [backlog for backlog in backlogs if backlog.first < backlog.end]
    progress = pb.Progress(
        start_offset=min([*states.firsts[:1], *(backlog.first for backlog in open_backlogs), end_offset]),
        end_offset=end_offset,
        unfinished=states.size + sum(backlog.count for backlog in open_backlogs),
        backlogs=open_backlogs,
        replays=replays,
        reached_offset=min(totals.reached_offset, end_offset),
    )
    for name in ("leader_epoch", "stored_at_ms", "accepted", "expired", "failed", "deleted", "deleted_at_ms", "position_id"):
        setattr(progress, name, getattr(totals, name))
    _put_states(progress, states, ClockReading(0.0, totals.stored_at_ms), with_locks=True)
    return progress


# --- the ranges of a progress


def states_in(progress: pb.Progress, moment: ClockReading) -> RangeMap[State]:
    """Decode the state of each unfinished offset in a stored progress, except for those in backlogs."""
    start = progress.start_offset
    stored_at_ms = progress.stored_at_ms
    state_ranges: list[tuple[Offset, Offset, State]] = [row[:3] for row in ranges_in(progress.deliverable, start)]
    for first, end, count, left_ms in ranges_in(progress.backing_off, start):
        state_ranges.append((first, end, Pause(count, moment.to_monotonic(stored_at_ms + left_ms))))
    for first, end, count, cause in ranges_in(progress.archiving, start):
        state_ranges.append((first, end, DeadLetterPending(count, DeadLetterCause(cause))))
    states = RangeMap[State]()
    for state_range in sorted(state_ranges, key=itemgetter(0)):
        states.add(*state_range)
    for step in (*progress.locks, *progress.reasons):
        _apply(states, step, moment)
    return states


def _put_states(
    progress: pb.Progress, states: Iterable[tuple[Offset, Offset, State]], moment: ClockReading, *, with_locks: bool
) -> None:
    """Encode the states of unfinished offsets into the range lists of `progress`."""
    deliverable: list[Row] = []
    pauses: list[Row] = []
    failures: list[Row] = []
    locks: defaultdict[AcquisitionLock, list[Span]] = defaultdict(list)
    reasons: defaultdict[DeadLetterPending, list[Span]] = defaultdict(list)
    for first, end, state in states:
        if isinstance(state, int):
            deliverable.append((first, end, state, 0))
        elif isinstance(state, AcquisitionLock):
            deliverable.append((first, end, state.deliveries, 0))
            if with_locks:
                locks[state].append((first, end))
        elif isinstance(state, Pause):
            pauses.append((first, end, state.deliveries, max(0, moment.to_wall_ms(state.until) - moment.wall_ms)))
        else:
            failures.append((first, end, state.deliveries, state.cause))
            if state.reason or state.traceback:
                reasons[state].append((first, end))
    _put_rows(progress.deliverable, deliverable, progress.start_offset)
    _put_rows(progress.backing_off, pauses, progress.start_offset)
    _put_rows(progress.archiving, failures, progress.start_offset)
    progress.locks.extend([_encode_step(lock, spans, moment) for lock, spans in locks.items()])
    room = REASON_BYTES_MAX
    for failure, spans in reasons.items():
        step = _encode_step(failure, spans, moment)
        room -= step.ByteSize()
        if room < 0:
            break
        progress.reasons.append(step)


def _put_rows(stored: pb.Ranges, rows: Sequence[Row], start: Offset) -> None:
    """Append rows to a stored list of ranges, with offsets relative to `start`."""
    if rows:
        stored.firsts.extend([row[0] - start for row in rows])
        stored.lengths.extend([row[1] - row[0] for row in rows])
        stored.delivery_counts.extend([row[2] for row in rows])
        if any(details := [row[3] for row in rows]):
            stored.details.extend(details)


def ranges_in(stored: pb.Ranges, start: Offset) -> Iterator[Row]:
    """Yield (first, end, count, detail) for each stored range. The stored offsets are relative to `start`."""
    details = stored.details or [0] * len(stored.firsts)
    for first, length, count, detail in zip(stored.firsts, stored.lengths, stored.delivery_counts, details, strict=True):
        yield start + first, start + first + length, count, detail


# --- steps


def _encode_step(state: State | None, spans: Sequence[Span], moment: ClockReading) -> pb.Step:
    """Encode that these offsets enter a state. A state of None means that they are finished."""
    step = pb.Step(firsts=[first for first, _ in spans], lengths=[end - first for first, end in spans])
    match state:
        case int():
            step.state = pb.Step.DELIVERABLE
            step.delivery_count = state
        case AcquisitionLock():
            step.state = pb.Step.LOCKED
            step.delivery_count = state.deliveries
            step.member_id = state.member_id
            step.since_ms, step.until_ms = moment.to_wall_ms(state.since), moment.to_wall_ms(state.until)
        case Pause():
            step.state = pb.Step.BACKING_OFF
            step.delivery_count = state.deliveries
            step.until_ms = moment.to_wall_ms(state.until)
        case DeadLetterPending():
            step.state = pb.Step.ARCHIVING
            step.delivery_count = state.deliveries
            step.cause = state.cause
            step.reason = state.reason
            step.traceback = state.traceback
    return step


def _apply(states: RangeMap[State], step: pb.Step, moment: ClockReading) -> None:
    """Move the offsets of a stored step to its state, or remove them from `states` if they are finished."""
    state: State | None = None
    match step.state:
        case pb.Step.DELIVERABLE:
            state = step.delivery_count
        case pb.Step.LOCKED:
            state = AcquisitionLock(
                step.delivery_count, step.member_id, moment.to_monotonic(step.since_ms), moment.to_monotonic(step.until_ms)
            )
        case pb.Step.BACKING_OFF:
            state = Pause(step.delivery_count, moment.to_monotonic(step.until_ms))
        case pb.Step.ARCHIVING:
            state = DeadLetterPending(step.delivery_count, DeadLetterCause(step.cause), step.reason, step.traceback)
    for first, length in zip(step.firsts, step.lengths, strict=True):
        states.take(first, first + length)
        if state is not None:
            states.add(first, first + length, state)
