"""Finds the partitions that this node leads and whose replicas must be compared, and remembers those that differ."""

import asyncio
from collections.abc import Callable

from quorumlog.host.ports import Clock
from quorumlog.host.sleep import sleep
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.repair.comparison_records import read_record, store_record
from quorumlog.partitions.repair.differences import ComparisonRecord

from ..replication.effects import PartitionListener
from ..replication.replicas import Replicas
from ..tasks import Tasks, cancel_and_wait
from .scrubber import AT_ONCE_MAX, CHECK_S, SEARCHES_PER_INTERVAL

WATCH_S = 1.0  # between two looks at the partitions that have a new leader or new settings, or are not settled


class DueComparisons(PartitionListener):
    """The tasks that call `begin` for each comparison that a request, a change or the time calls for. The comparer owns it."""

    def __init__(
        self,
        replicas: Replicas,
        clock: Clock,
        tasks: Tasks,
        *,
        interval_s: float,
        begin: Callable[[Partition, ComparisonRecord], None],
    ) -> None:
        self._replicas = replicas
        self._clock = clock
        self._tasks = tasks
        self._begin = begin
        self._interval_ms = int(interval_s * 1000)
        self._search_s = max(min(CHECK_S, interval_s / 4), interval_s / SEARCHES_PER_INTERVAL)
        self._changed: dict[Partition, None] = {}  # led partitions whose records must be looked at
        self._unsettled: dict[Partition, ComparisonRecord] = {}  # led partitions that differ, or are not fully compared
        self._watcher: asyncio.Task[None] | None = None
        self._searcher: asyncio.Task[None] | None = None
        self._is_closed = False
        replicas.effects.subscribe(self)

    def start(self) -> None:
        if self._interval_ms:
            self._searcher = self._tasks.spawn(self._search(), "search for due comparisons")

    async def close(self) -> None:
        self._is_closed = True
        await cancel_and_wait(self._searcher)
        await cancel_and_wait(self._watcher)

    def differing_count(self) -> int:
        """Return the number of led partitions whose replicas differ. Safe to call from any thread."""
        return sum(record.difference is not None for record in list(self._unsettled.values()))

    def unsettled(self) -> list[Partition]:
        """Return the led partitions whose replicas differ, or of which the last comparison has left one out."""
        for partition in list(self._changed):
            self._look_at(partition)
        return list(self._unsettled)

    def is_late(self, record: ComparisonRecord) -> bool:
        """Return whether the next periodic comparison should have ended by now."""
        return record.is_late(self._clock.wall_ms(), interval_ms=self._interval_ms)

    def on_compared(self, partition: Partition, record: ComparisonRecord) -> None:
        self._remember(partition, record)
        self._note_changed(partition)  # the replicas may have changed since the comparison began

    def on_role_changed(self, partition: Partition) -> None:
        if partition.role is ReplicaRole.LEADER:
            self._note_changed(partition)
        else:
            self._changed.pop(partition, None)
            self._unsettled.pop(partition, None)

    def on_configured(self, partition: Partition) -> None:
        if partition.role is ReplicaRole.LEADER and partition.config.quorumlog_scrub_request:
            self._note_changed(partition)

    # --- inside

    def _note_changed(self, partition: Partition) -> None:
        """Have a partition looked at later, so that a failover does not wait for the store."""
        self._changed[partition] = None
        if self._watcher is None and not self._is_closed:
            self._watcher = self._tasks.spawn(self._watch(), "changes for comparisons")

    async def _watch(self) -> None:
        while self._changed or self._unsettled:
            await sleep(WATCH_S)
            self._changed |= {partition: None for partition, record in self._unsettled.items() if is_due(partition, record)}
            for number, partition in enumerate(list(self._changed), 1):
                self._look_at(partition)
                if number % AT_ONCE_MAX == 0:
                    await sleep(0)
        self._watcher = None

    def _look_at(self, partition: Partition) -> None:
        """Load a partition's record, and begin a comparison if a request or a change calls for one."""
        self._changed.pop(partition, None)
        if partition.role is ReplicaRole.LEADER:
            record = read_record(partition) or ComparisonRecord(0)
            self._remember(partition, record)
            if is_due(partition, record):
                self._begin(partition, record)

    async def _search(self) -> None:
        while True:
            await sleep(self._search_s)
            for number, partition in enumerate(list(self._replicas.by_id.values()), 1):
                log = partition.log
                if partition.role is ReplicaRole.LEADER and len(partition.replicas) > 1 and log.start_offset < log.end_offset:
                    if (record := read_record(partition)) is None:  # retention and compaction keep the first segment young
                        store_record(partition, record := ComparisonRecord(log.segments[0].created_ms))
                    if record.is_old(self._clock.wall_ms(), interval_ms=self._interval_ms, isr=partition.isr):
                        self._begin(partition, record)
                if number % AT_ONCE_MAX == 0:
                    await sleep(0)

    def _remember(self, partition: Partition, record: ComparisonRecord) -> None:
        if record.is_settled:
            self._unsettled.pop(partition, None)
        else:
            self._unsettled[partition] = record


def is_due(partition: Partition, record: ComparisonRecord) -> bool:
    """Return whether an operator's request, or a change of the partition's replicas, calls for another comparison."""
    request = partition.config.quorumlog_scrub_request
    return record.is_due(request=request, partition_epoch=partition.partition_epoch, isr=partition.isr)
