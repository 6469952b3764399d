"""Chooses and locks the records that a member gets from one partition in a ShareFetch.

The shell reads the batch at `Walk.offset` and passes it to `Walk.acquire`, until `Walk.offset` is None. A walk visits the
available records and the due backlogs in offset order, and then reads new records.

For example, offset 3 is available again, `end_offset` is 10, and the batches are 0-9 and 10-19. A walk for exactly 4 records
starts at offset 3, locks it, and continues at 10. It reads 10-19 and locks 10-12. The offsets 13-19 stay available.
"""

from dataclasses import dataclass

from quorumlog.metadata.configs.share import ShareConfig
from quorumlog.wire.ids import Offset

from .contents import BatchContents
from .deliveries import DeliveryState
from .ranges import Span, spans_of
from .states import AcquisitionLock, Cohort, DeadLetterCause, DeadLetterPending

# A batch is read in slices. Their size bounds by how much a fetch can exceed the limits of the group and of the member.
SLICE_RECORDS, ORDERED_SLICE_RECORDS = 10_000, 64
DEFERRED_MAX = 4_096  # a fetch that has records stops reading after this many in a row have gone into backlogs
# A walk is congested if at least 48 of its new records wait for their keys, and at least one waits for every 3 free ones.
CONGESTED_FROM, FREE_PER_BLOCKED = 48, 3
BEFORE_ANY_EXPIRY_MS = -(1 << 63)


@dataclass(slots=True)
class AcquisitionBudget:
    """The number of records that one ShareFetch may still acquire, shared by all its partitions."""

    member_id: str
    records: int  # falls as records are acquired
    is_exact: bool  # the acquire mode `record_limit`; otherwise the fetch takes whole slices, and may exceed `records`
    has_records: bool = False  # the fetch has already acquired records, in any partition
    # Multiplies the lock duration, because the member may first process the records from other nodes.
    lock_duration_factor: int = 1


@dataclass(slots=True)
class _Isolation:
    """The records that may still join a response of isolated records."""

    deliveries: int  # their delivery count so far
    end: Offset  # they are below this offset
    room: int


class Walk:
    """One pass over a partition's log that locks records for one ShareFetch.

    Nothing else may change the deliveries during the pass.
    """

    def __init__(
        self, deliveries: DeliveryState, demand: AcquisitionBudget, *, now: float, wall_ms: int, may_expire: bool = True
    ) -> None:
        self.demand = demand
        self.acquired: list[tuple[Offset, Offset, int]] = []  # first, end, delivery count
        self._deliveries = deliveries
        self._now = now
        self._wall_ms = wall_ms
        self._may_expire = may_expire
        self._expiry_ms = wall_ms if may_expire else BEFORE_ANY_EXPIRY_MS
        self._lock_deadline = now + demand.lock_duration_factor * deliveries.config.share_record_lock_duration_ms / 1000
        self._free = self._blocked = 0  # new records that this walk has made available, and queued for their keys
        self._deferred = 0  # consecutive new records, up to the latest, that have gone into backlogs
        self._cohort: Cohort | None = None  # the records of this walk that are isolated if they fail again
        self._isolation: _Isolation | None = None  # set if the response is only for isolated records
        self.offset = self._next_offset(0)  # the shell must offer the batch with this offset next; None when the walk is over

    @property
    def searches(self) -> int:
        """The number of backlogs whose records may have to be searched in the next batch."""
        return len(self._deliveries.backlogs.due)

    def skip(self, end: Offset, *, is_deleted: bool = False) -> None:
        """Advance the walk to `end`, past offsets with nothing to deliver: markers, and aborted, compacted or deleted records."""
        assert self.offset is not None and self.offset < end, (self.offset, end)
        self._deliveries.skip(self.offset, end, self._wall_ms, is_deleted=is_deleted)
        self.offset = self._next_offset(end)

    def acquire(self, first: Offset, end: Offset, contents: BatchContents | None) -> list[Span]:
        """Lock available records of the batch `first` to `end`, which contains `self.offset`, and return their offsets."""
        deliveries = self._deliveries
        taken = list[Span]()
        while (offset := self.offset) is not None and first <= offset < end:
            if offset == deliveries.end_offset:
                self._read(end, contents)
            elif deliveries.backlogs.due:
                deliveries.refill(offset, end, contents, self._wall_ms, may_expire=self._may_expire)
            slice_end = min(end, deliveries.end_offset)
            if contents is not None and (contents.holes or contents.first_expiry_ms <= self._expiry_ms):
                self._drop_holes_and_expired(offset, slice_end, contents)
            is_whole = self._acquire(offset, slice_end, end - first, taken)
            is_in_backlog = self._deferred >= DEFERRED_MAX and self.demand.has_records
            self.offset = self._next_offset(slice_end) if is_whole and not is_in_backlog else None
        return taken

    def _next_offset(self, least: Offset) -> Offset | None:
        """Return the next offset to visit, or None if the walk is over.

        After the first acquired record it is at least `least`, because the offsets in a response must ascend.
        """
        if self._isolation is not None:
            offset = self._deliveries.next_offset(least)
            return offset if offset is not None and offset < self._isolation.end else None
        return self._deliveries.next_offset(least if self.acquired else 0) if self.demand.records > 0 else None

    def _read(self, end: Offset, contents: BatchContents | None) -> None:
        """Add the next slice of new records to the deliveries, and report congestion if too many wait for their keys."""
        deliveries = self._deliveries
        order = self._deliveries.order
        if order is None:
            deliveries.read_to(min(end, deliveries.end_offset + SLICE_RECORDS), contents, self._expiry_ms)
            return
        first = deliveries.end_offset
        free = deliveries.available.size
        blocked = order.size
        deliveries.read_to(min(end, deliveries.end_offset + ORDERED_SLICE_RECORDS), contents, self._expiry_ms)
        free = deliveries.available.size - free
        blocked = order.size - blocked
        self._free = self._free + free
        self._blocked = self._blocked + blocked
        self._deferred = 0 if free or blocked else self._deferred + deliveries.end_offset - first
        if self._blocked >= max(CONGESTED_FROM, self._free // FREE_PER_BLOCKED):
            deliveries.on_congested(self._now)

    def _drop_holes_and_expired(self, offset: Offset, end: Offset, contents: BatchContents) -> None:
        """Finish the available offsets that have no record, and fail those that have expired. Replayed records do not expire."""
        deliveries = self._deliveries
        # If a record is finished, the next one of its key becomes available, and may have expired, too.
        while (first := deliveries.available.first_from(offset)) is not None and first < end:
            count, offset = deliveries.available.range_at(first)
            offsets = range(first, offset := min(offset, end))
            for span in spans_of([candidate for candidate in offsets if candidate in contents.holes]):
                deliveries.skip(*span, self._wall_ms)
            for span in spans_of(
                [candidate for candidate in contents.expired(offsets, self._expiry_ms) if not deliveries.replays_of(candidate)]
            ):
                deliveries.available.take(*span)
                deliveries.fail(*span, DeadLetterPending(count, DeadLetterCause.EXPIRED))

    def _acquire(self, offset: Offset, end: Offset, batch_records: int, taken: list[Span]) -> bool:
        """Lock the available records of a slice, and add them to `taken`. Return False if the walk must stop here."""
        deliveries = self._deliveries
        demand = self.demand
        config = self._deliveries.config
        while (run := deliveries.available.run_from(offset, end)) is not None:
            delivered, run_end = run
            count = min(delivered, config.share_delivery_count_limit - 1)  # a failover alone must not exhaust a record
            room = min(demand.records, deliveries.lock_room) if demand.is_exact else SLICE_RECORDS
            if self._isolation is None and count and count >= _isolated_from(config):
                if demand.has_records:
                    return False
                self._isolation = self._isolate(count, offset, end, batch_records=batch_records, room=room)
            isolation = self._isolation
            if isolation is not None:
                room = isolation.room if count == isolation.deliveries else 0
            if room <= 0:
                return False
            available_before = deliveries.available.size
            spans = deliveries.available.take_first(offset, run_end, room)
            deliveries.lock(spans, AcquisitionLock(count + 1, demand.member_id, self._now, self._lock_deadline))
            locked_count = available_before - deliveries.available.size
            self.acquired += [(low, high, count + 1) for low, high in spans]
            taken += spans
            demand.has_records = True
            demand.records -= locked_count
            if isolation is not None:
                demand.records = 0
                isolation.room -= locked_count
            elif count and count + 1 == _isolated_from(config):
                self._extend_cohort(spans, locked_count)
            if spans[-1][1] < run_end or (isolation is not None and not isolation.room):
                return False
        return True

    def _extend_cohort(self, spans: list[Span], size: int) -> None:
        if self._cohort is None:
            self._cohort = Cohort(*spans[0])
            self._deliveries.cohorts.appendleft(self._cohort)
        self._cohort.end = spans[-1][1]
        self._cohort.size += size

    def _isolate(self, count: int, offset: Offset, end: Offset, *, batch_records: int, room: int) -> _Isolation:
        """Decide how many records with `count` failed deliveries are sent together, beginning in the slice `offset` to `end`.

        A record that crashes its consumer must not use up the deliveries of its neighbours. A queue sends such records one by
        one. Other groups halve the records that have failed together with each delivery, and make the last one alone, as in
        Kafka. If their cohort is not known, the producer's batch takes its place.
        """
        config = self._deliveries.config
        if config.limits_members or count == config.share_delivery_count_limit - 1:
            return _Isolation(count, end, min(room, 1))
        cohort = next((known for known in self._deliveries.cohorts if known.first <= offset < known.end), Cohort(offset, end))
        size = max(cohort.size, batch_records) >> (count - _isolated_from(config) + 1)
        return _Isolation(count, cohort.end, min(room, max(1, size)))


def _isolated_from(config: ShareConfig) -> int:
    """Return the number of failed deliveries after which records get a response of their own."""
    return 1 if config.limits_members else max(2, (config.share_delivery_count_limit + 1) // 2)
