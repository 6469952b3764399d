"""Rebuilds deliveries from their stored progress. Keys are not stored, so the shell reads the batches of the unfinished records.

deliveries_of -> hold_keys for each batch with `held_spans` -> queue_by_keys for each batch with available records
"""

from quorumlog.metadata.configs.share import ShareConfig
from quorumlog.proto import shares_pb2 as pb

from .backlogs import Backlog
from .contents import Contents
from .deliveries import Deliveries
from .progress import Moment, ranges_in, states_in
from .ranges import INFINITY, Span
from .states import Cause, Failure, Lock, Pause


def deliveries_of(progress: pb.Progress, config: ShareConfig, *, now: float, wall_ms: int) -> Deliveries:
    """Rebuild deliveries from a stored snapshot, without the queues of the keys.

    If the group keeps locks, unexpired locks are inherited. Other locked records become available.
    """
    deliveries = Deliveries(config, progress.end_offset)
    deliveries.accepted = progress.accepted
    deliveries.expired = progress.expired
    deliveries.failed = progress.failed
    deliveries.deleted = progress.deleted
    deliveries.deleted_at_ms = progress.deleted_at_ms
    deliveries.reached_offset = progress.reached_offset
    deliveries.position_id = progress.position_id
    for first, end, state in states_in(progress, Moment(now, max(wall_ms, progress.stored_at_ms))):
        match state:
            case Lock() if config.keeps_locks and state.until > now:
                deliveries.lock([(first, end)], state._replace(is_inherited=True))
            case Lock():
                deliveries.available.add(first, end, state.deliveries)
            case Pause():
                deliveries.pause(first, end, state)
            case Failure():
                deliveries.archiving.add(first, end, state)
            case int():
                deliveries.available.add(first, end, state)
    for first, end, number, _ in ranges_in(progress.replays, 0):
        deliveries.replays.add(first, end, number)
    for stored in progress.backlogs:
        backlog = Backlog(stored.first, stored.end, stored.count, stored.is_cut)
        deliveries.backlogs.by_key[stored.key] = deliveries.backlogs.due[stored.key] = backlog
    return deliveries


def held_spans(deliveries: Deliveries, first: int = 0, end: int = INFINITY) -> list[Span]:
    """Return the offsets that must be the heads of their keys: the locked, backing-off and archiving records.

    Expired records are left out, because they may never have been heads.
    """
    failed = [archived[:2] for archived in deliveries.archiving.within(first, end) if archived[2].cause is not Cause.EXPIRED]
    locked = [held_range[:2] for held_range in deliveries.locked.within(first, end)]
    return sorted(failed + locked + [paused[:2] for paused in deliveries.backing_off.within(first, end)])


def hold_keys(deliveries: Deliveries, contents: Contents) -> None:
    """Make each locked, backing-off or archiving record of a batch the head of its key, while loading."""
    assert deliveries.order is not None
    for span in held_spans(deliveries, contents.base, contents.end):
        for offset in range(*span):
            deliveries.order.hold(offset, contents.keys[offset - contents.base])


def queue_by_keys(deliveries: Deliveries, contents: Contents) -> None:
    """Queue each available record of a batch behind the head of its key, or make it the head, while loading."""
    for first, end, count in deliveries.available.take(contents.base, contents.end):
        for offset in range(first, end):
            deliveries.admit(offset, contents.keys[offset - contents.base], count)
