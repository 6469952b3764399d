"""Chooses the records that a member gets. The shell reads the batch at `Walk.offset` and offers it, until that is None.

A walk visits the available records and the due backlogs in the order of their offsets, and then reads on.
"""

from dataclasses import dataclass

from quorumlog.metadata.configs.share import ShareConfig
from quorumlog.wire.ids import Offset

from .contents import Contents
from .deliveries import Deliveries
from .ranges import Span, spans_of
from .states import Cause, Failure, Lock

# A batch is read in slices. This bounds by how much it can exceed the limits of the group, and of a member.
SLICE_RECORDS, ORDERED_SLICE_RECORDS = 10_000, 64
DEFERRED_MAX = 4_096  # a response that has records is not delayed by a longer search behind a backlog
CONGESTED_FROM, FREE_PER_BLOCKED = 48, 3  # of the records that a walk has read: how many wait for their key


@dataclass(slots=True)
class Demand:
    """What one ShareFetch may still get, from all its partitions."""

    member_id: str
    records: int
    is_exact: bool  # record_limit; otherwise a slice that is begun is taken to its end
    has_records: bool = False
    turns: int = 1  # a lock lasts so many times its duration, because the member may first run the jobs of other nodes


class Walk:
    """One pass over the log of one partition, for one demand. Nothing else may change the deliveries meanwhile."""

    def __init__(self, deliveries: Deliveries, demand: Demand, *, now: float, wall_ms: int) -> None:
        self.demand = demand
        self.acquired: list[tuple[Offset, Offset, int]] = []  # first, end, delivery count
        self._deliveries = deliveries
        self._now, self._wall_ms = now, wall_ms
        self._until = now + demand.turns * deliveries.config.share_record_lock_duration_ms / 1000
        self._free = self._blocked = 0  # of the records that this walk has read first
        self._deferred = 0  # the last of them, which have all joined backlogs
        self.offset = self._next_offset(0)

    @property
    def searches(self) -> int:
        """The backlogs for which the next batch may be searched."""
        return len(self._deliveries.backlogs.due)

    def skip(self, end: Offset, *, is_deleted: bool = False) -> None:
        """The log has nothing to deliver from `offset` to `end`: markers, or aborted, compacted or deleted records."""
        assert self.offset is not None and self.offset < end, (self.offset, end)
        self._deliveries.skip(self.offset, end, self._wall_ms, is_deleted=is_deleted)
        self.offset = self._next_offset(end)

    def offer(self, first: Offset, end: Offset, contents: Contents | None) -> list[Span]:
        """Acquire records of the batch that contains `offset`, and return them."""
        deliveries, taken = self._deliveries, list[Span]()
        while (offset := self.offset) is not None and first <= offset < end:
            if offset == deliveries.end_offset:
                self._read(end, contents)
            elif deliveries.backlogs.due:
                deliveries.refill(offset, end, contents, self._wall_ms)
            slice_end = min(end, deliveries.end_offset)
            if contents is not None and (contents.holes or contents.first_expiry_ms <= self._wall_ms):
                self._sift(offset, slice_end, contents)
            is_whole = self._acquire(offset, slice_end, end - first, taken)
            is_in_backlog = self._deferred >= DEFERRED_MAX and self.demand.has_records
            self.offset = self._next_offset(slice_end) if is_whole and not is_in_backlog else None
        return taken

    def _next_offset(self, least: Offset) -> Offset | None:
        """The offsets of a response must rise."""
        return self._deliveries.next_offset(least if self.acquired else 0) if self.demand.records > 0 else None

    def _read(self, end: Offset, contents: Contents | None) -> None:
        deliveries, order = self._deliveries, self._deliveries.order
        if order is None:
            deliveries.read_to(min(end, deliveries.end_offset + SLICE_RECORDS), contents, self._wall_ms)
            return
        first, free, blocked = deliveries.end_offset, deliveries.available.size, order.size
        deliveries.read_to(min(end, deliveries.end_offset + ORDERED_SLICE_RECORDS), contents, self._wall_ms)
        free, blocked = deliveries.available.size - free, order.size - blocked
        self._free, self._blocked = self._free + free, self._blocked + blocked
        self._deferred = 0 if free or blocked else self._deferred + deliveries.end_offset - first
        if self._blocked >= max(CONGESTED_FROM, self._free // FREE_PER_BLOCKED):
            deliveries.on_congested(self._now)

    def _sift(self, offset: Offset, end: Offset, contents: Contents) -> None:
        """Finish the available offsets that have no record, or an expired one. A replayed record does not expire."""
        deliveries = self._deliveries
        # If a record is finished, the next one of its key becomes available, and may have expired, too.
        while (first := deliveries.available.first_from(offset)) is not None and first < end:
            count, offset = deliveries.available.range_at(first)
            offsets = range(first, offset := min(offset, end))
            for span in spans_of([one for one in offsets if one in contents.holes]):
                deliveries.skip(*span, self._wall_ms)
            for span in spans_of([one for one in contents.expired(offsets, self._wall_ms) if not deliveries.replays_of(one)]):
                deliveries.available.take(*span)
                deliveries.fail(*span, Failure(count, Cause.EXPIRED))

    def _acquire(self, offset: Offset, end: Offset, batch_records: int, taken: list[Span]) -> bool:
        """Lock the available records of a slice. False if the walk must stop before its end."""
        deliveries, demand, config = self._deliveries, self.demand, self._deliveries.config
        while (run := deliveries.available.run_from(offset, end)) is not None:
            delivered, run_end = run
            count = min(delivered, config.share_delivery_count_limit - 1)  # a failover alone does not end a record
            isolated = _isolated(count, config, batch_records) if count else None
            room = min(demand.records, deliveries.lock_room) if demand.is_exact else SLICE_RECORDS
            if room <= 0 or (isolated is not None and demand.has_records):
                return False
            before = deliveries.available.size
            spans = deliveries.available.take_first(offset, run_end, min(room, isolated or room))
            deliveries.lock(spans, Lock(count + 1, demand.member_id, self._now, self._until))
            self.acquired += [(low, high, count + 1) for low, high in spans]
            taken += spans
            demand.has_records = True
            demand.records = demand.records - (before - deliveries.available.size) if isolated is None else 0
            if isolated is not None or spans[-1][1] < run_end:
                return False
        return True


def _isolated(deliveries: int, config: ShareConfig, batch_records: int) -> int | None:
    """How many records with so many failed deliveries go out together, apart from all others; None if they are not suspect.

    A record that crashes its consumer must not use up the deliveries of its neighbours. Outside a queue, the rule is Kafka's.
    """
    if config.limits_members:
        return 1
    limit = config.share_delivery_count_limit
    suspect_from = max(2, (limit + 1) // 2)
    if deliveries < suspect_from:
        return None
    return 1 if deliveries == limit - 1 else max(1, batch_records >> (deliveries - suspect_from + 1))
