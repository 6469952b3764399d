"""Runs the schedule of one replica that has delayed records (`partitions/delays/`).

every replica:  Schedule.replay_next, until the table has caught up with the log
the leader:     Schedule.decide or tidy -> Writes.write_decided -> wait for the commit, and replay it
"""

import asyncio
from bisect import bisect
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial

from quorumlog.host.sleep import sleep
from quorumlog.partitions.checks.inspection import InspectedBatch
from quorumlog.partitions.delays.headers import Split
from quorumlog.partitions.delays.schedule import NextEntry, Schedule
from quorumlog.partitions.delays.table import WaitingTable
from quorumlog.partitions.log.residence import PrefetchedRanges
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.results import CacheMiss
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import Offset
from quorumlog.wire.records.delay_entries import CancellationTarget, DelayEntry, EntryType

from ...clocks.clocks import Clocks
from ...leading.leading import Leading
from ...leading.partition_tasks import PartitionTask
from ...tasks import wait_at_most

CHECK_S = 1.0  # between checks for changes without a notification, such as a follower's high watermark
IDLE_S = 3600.0
RETRY_S = 0.1
REPLAYED_AT_ONCE_MAX = 32  # entries that `current_table` replays for one request
ARRIVALS_MAX = 4_096


@dataclass(slots=True)
class ReplicaDelayState:
    """The state of a replica's delayed records that outlasts a leader epoch, and passes from one runner to the next."""

    table: WaitingTable | None = None
    delivered: int = 0  # records that this node has delivered as the leader, for the metrics


class Runner(PartitionTask):
    """The partition task that replays a replica's delayed records into their table, and on the leader delivers the due ones.

    It lives for one leader epoch. Its asyncio task starts when the log has an entry of delayed records.
    """

    def __init__(
        self,
        partition: Partition,
        replica_state: ReplicaDelayState,
        leading: Leading,
        clocks: Clocks,
        on_change: Callable[[Partition], None],
        cancel: Callable[[Partition, Sequence[CancellationTarget]], Awaitable[None]],
    ) -> None:
        """Create the runner, and start its loop if the log has an entry of delayed records.

        `on_change` is called when the size of the waiting records has changed, or the log has lost its last entry. `cancel`
        cancels records in any partitions of the topic.
        """
        self.partition = partition
        self.replica_state = replica_state
        self._schedule = Schedule(partition, replica_state.table)
        replica_state.table = self._schedule.table
        self._leading = leading
        self._clock = leading.clock
        self._clocks = clocks
        self._on_change = on_change
        self._task: asyncio.Task[None] | None = None
        self._cancel = cancel
        self._cancelling: asyncio.Task[None] | None = None
        self._arrivals = deque[tuple[float, Offset]](maxlen=ARRIVALS_MAX)  # per recent batch: its time, and the log end before it
        self._woken = asyncio.Event()
        self._admitted = 0  # delayed records that the table may not have yet
        self._awaited = 0  # the end of the leader's last entry; the next decision waits for its commit
        self._tidy_at = 0.0  # the earliest time of the next search for records to move
        self._was_tidying = False  # the last decision was MOVED or FLOOR, so a delivery has priority next
        self._is_current = not partition.has_delayed_records  # the table has caught up with the log at least once
        self.next_due_ms: int | None = None  # for the metrics, which must not read the store
        self.wake()

    def wake(self) -> None:
        if self._task is None and self.partition.has_delayed_records:
            self._task = self._leading.tasks.spawn(self._run(), f"delayed records of {self.partition.tp}")
        self._woken.set()

    def close(self) -> None:
        for task in filter(None, (self._task, self._cancelling)):
            task.cancel()

    @property
    def waiting(self) -> int:
        """The number of delayed records that wait in the partition, including admitted ones that are not replayed yet."""
        return self._admitted + (self._schedule.table.count if self.partition.has_delayed_records else 0)

    @property
    def promised_bytes(self) -> int:
        return self._schedule.table.size if self.partition.has_delayed_records else 0

    @property
    def is_finished(self) -> bool:
        """Whether no delayed record waits, and none would wait again after a failover."""
        replayed_to = self._schedule.table.position.offset if self.partition.has_delayed_records else 0
        return self._is_current and not self.waiting and self.partition.high_watermark >= replayed_to

    def table(self) -> WaitingTable | None:
        """Return the table of waiting records as replayed so far, or None if the log has no entry of delayed records.

        Raises a retriable ClusterError until the first replay has finished.
        """
        if not self._is_current:
            raise ClusterError(ErrorCode.leader_not_available, f"{self.partition.tp}: its leader is loading the delayed records")
        return self._schedule.table if self.partition.has_delayed_records else None

    def current_table(self) -> WaitingTable | None:
        """Replay the leader's latest entries without waiting, and return the up-to-date table of waiting records.

        Return None if the replay needs more time, or the log is damaged.
        """
        if not self.partition.has_delayed_records and not self._schedule.table.count:
            return self._schedule.table
        try:
            for _ in range(REPLAYED_AT_ONCE_MAX):
                if self._replay_next(PrefetchedRanges()) is False and self.partition.damage is None:
                    self._admitted = 0
                    return self._schedule.table
        except ClusterError:  # the log is damaged
            self._leading.replicas.effects.perform(self.partition)
        return None

    def count_cancelled(self, split: Split, count_max: int) -> int | None:
        """Return how many waiting records of this partition a batch would cancel, or None if the table is not up to date.

        The search by id may stop when it has counted `count_max`.
        """
        if (table := self.current_table()) is None:
            return None
        target_count = sum(table.has(target) for target in split.targets or () if target.partition == self.partition.tp.partition)
        return target_count + table.count_cancelled(split.items(self.partition.log_end_offset + 1, 0), count_max)

    def is_relieved_by(self, batch: InspectedBatch) -> bool:
        """Return whether the batch cancels at least one waiting record, and no fewer than it adds.

        Also returns True if that is not known yet.
        """
        if (split := batch.split) is None:
            return False
        needed = max(1, split.delayed_count)
        local_count = self.count_cancelled(replace(split, targets=None), needed)
        return local_count is None or local_count + len(split.targets or ()) >= needed

    def cancel(self, origins: Sequence[Offset]) -> None:
        """Append a CANCELLED entry for the waiting records with these original offsets. Raises ClusterError."""
        decision = NextEntry(DelayEntry(EntryType.CANCELLED, offsets=origins))
        self._leading.writes.write_decided(self.partition, partial(self._schedule.append, decision))
        self.wake()

    def note_arrival(self) -> None:
        """Remember the current time and log end offset for an arriving batch, so that `end_at` can map times to offsets."""
        self._arrivals.append((self._clock.now(), self.partition.log_end_offset))

    def end_at(self, time: float) -> Offset:
        """Return the log end offset as of a monotonic time: delayed records from this offset on have arrived later.

        The result is too high if the time is older than the remembered arrivals.
        """
        index = bisect(self._arrivals, time, key=lambda arrival: arrival[0])
        return self._arrivals[index][1] if index < len(self._arrivals) else self.partition.log_end_offset

    def on_parked(self, count: int) -> None:
        """Count newly appended delayed records as waiting until the table has them, and wake the loop."""
        self._admitted += count
        self.wake()

    async def release(self, offset: Offset) -> None:
        """Move the waiting records below `offset` to the end of the log, so that the log can be deleted up to there.

        Returns when no waiting record needs that part, or when another node leads. The caller limits the time.
        """
        self._schedule.wanted_start = max(self._schedule.wanted_start, offset)
        self._tidy_at = 0.0
        self.wake()
        while self.partition.role is ReplicaRole.LEADER and self.partition.kept_from < offset:
            await sleep(RETRY_S / 5)

    async def _run(self) -> None:
        """Keep the table up to date with the log, and on the leader append the entries that are due, until cancelled."""
        partition = self.partition
        reported = None
        while True:
            self._woken.clear()
            wait_s = CHECK_S
            if await self._replay():
                self._admitted, self._is_current, self.next_due_ms = 0, True, self._schedule.table.next_due_ms()
                if partition.role is ReplicaRole.LEADER and partition.is_writable:  # otherwise the other cluster decides
                    wait_s = self._lead()
                elif partition.high_watermark >= partition.log_end_offset and (
                    partition.mirror or not partition.read_only_reason
                ):
                    wait_s = IDLE_S  # not while read-only, which can end without a new record
                if (state := (self.promised_bytes, partition.has_delayed_records)) != reported:
                    reported = state
                    self._on_change(partition)
            if wait_s <= 0:
                await sleep(0)
            elif await wait_at_most(self._woken, wait_s) and partition.role is not ReplicaRole.LEADER:
                await sleep(RETRY_S)  # a follower replays many entries at a time

    async def _replay(self) -> bool:
        """Replay the log into the table, and return whether the table is up to date. Nothing is awaited after the last check."""
        try:
            await self._leading.scans.repeat(self.partition, self._replay_next)
        except ClusterError:  # the disk is slow, or the log is damaged
            return False
        return self.partition.damage is None

    def _replay_next(self, prefetched: PrefetchedRanges) -> bool | CacheMiss:
        """Replay the next part of the log, and return False if nothing is left. A follower replays only what is committed."""
        partition = self.partition
        end = partition.log_end_offset if partition.role is ReplicaRole.LEADER else partition.high_watermark
        return partition.damage is None and self._schedule.replay_next(min(end, partition.log_end_offset), prefetched)

    def _lead(self) -> float:
        """Append the leader's next entry if one is due, such as a delivery. Return the seconds until the next check."""
        if self.partition.high_watermark < self._awaited:
            return CHECK_S
        if not self._clocks.is_known.is_set():
            return RETRY_S / 5
        now_ms = self._clocks.earliest_ms()
        may_tidy = self._clock.now() >= self._tidy_at
        if self._was_tidying:  # moves take turns with deliveries
            decision = self._schedule.decide(now_ms) or self._tidy()
        else:
            decision = self._tidy() or self._schedule.decide(now_ms)
        if self._cancelling is None and self._schedule.pending_cancellations:
            self._cancelling = self._leading.tasks.spawn(self._cancel_owed(), f"cancellations of {self.partition.tp}")
        if decision is not None:
            self._was_tidying = decision.entry.kind in (EntryType.MOVED, EntryType.FLOOR)
            return self._append(decision)
        move_s = (self._schedule.next_move_ms() - self._clock.wall_ms()) / 1000 if may_tidy else 0.0
        due_s = IDLE_S if self.next_due_ms is None else max(1, self.next_due_ms - now_ms) / 1000
        # It wakes before a record is due, because the feature does not report small steps of the clocks.
        return min(due_s, max(CHECK_S, min(IDLE_S, move_s, due_s - CHECK_S)))

    async def _cancel_owed(self) -> None:
        """Cancel the records that committed transactions have named as targets, and retry until all are cancelled.

        This runs as its own task, because deliveries must not wait for other partitions.
        """
        while owed := self._schedule.pending_cancellations:
            for location, targets in owed.items():
                try:
                    await self._cancel(self.partition, targets)
                except ClusterError:
                    await sleep(RETRY_S)
                else:
                    self._schedule.on_targets_cancelled(location)
                    self.wake()
        self._cancelling = None

    def _tidy(self) -> NextEntry | None:
        """Return a decision that frees old parts of the log, by moving records or raising the floor; None if none is due."""
        if self._clock.now() < self._tidy_at:
            return None
        decision = self._schedule.next_cleanup_entry(
            self._clock.wall_ms(), is_compaction_requested=self.partition.compaction.is_waiting
        )
        if decision is None:
            self._tidy_at = self._clock.now() + CHECK_S / 2
        return decision

    def _append(self, decision: NextEntry) -> float:
        """Append a decision to the log. Return the seconds until the next check: 0, or a pause if the append was refused."""
        delivered = decision.delivered or ()
        append = partial(self._schedule.append, decision)
        new_bytes, moved_bytes = (sum(len(item.body) for item in items) for items in (delivered, decision.entry.items))
        try:
            self._leading.writes.write_decided(self.partition, append, new_bytes=new_bytes, moved_bytes=moved_bytes)
        except ClusterError:  # the disk is full, or too few replicas are in sync: the records wait
            return RETRY_S
        self._awaited = self.partition.log_end_offset
        self.replica_state.delivered += len(delivered)
        return 0.0
