"""Checks the segments of this node in the background, so that damaged bytes are found while other replicas have them.

    Scrubber._run -> ScrubSchedule.begin         the next segment of a pass that is due
                  -> SegmentCheck.step           some batches, in a thread
                  -> ReplicaStatus.note_corruption -> Effects.perform -> RangeRepairs

It reads at a limited rate, and less if the node is busy.
"""

import asyncio
import logging
from contextlib import closing, suppress

from quorumlog.host.ports import Clock, StorageError, Worker
from quorumlog.host.sleep import sleep
from quorumlog.partitions.log.scan import DamagedBatch
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.repair.scrubbing import ScrubbedAmount, SegmentCheck
from quorumlog.partitions.repair.stamp import Change, Outdated, ReplicaStamp

from ..replication.effects import PartitionListener
from ..replication.replicas import Replicas
from ..tasks import Tasks, wait_at_most
from .runner import run_work

logger = logging.getLogger(__name__)

CHECK_S = 60.0  # between two searches for segments that are due
SEARCHES_PER_INTERVAL = 300  # the pause is longer if the last search has left nothing: about an hour by default
REQUESTED_CHECK_S = 1.0  # the same while an operator waits for a check that a repair has interrupted
AT_ONCE_MAX = 100  # partitions of which none is due; others are served in between
BATCH_COST_BYTES = 2048  # a small batch costs as much CPU time as so many bytes
RECORD_COST_BYTES = 128  # the same for a record whose key a digest needs
LATE_S, LATE_FACTOR, YIELD_S_MAX = 0.005, 20, 2.0  # if the loop wakes up late, the node is busy: it is left alone for longer
MIB = 1 << 20


class Scrubber(PartitionListener):
    """The background task that reads the local segments to find damaged bytes.

    Without an interval it only serves requests of operators. The node owns it and its worker.
    """

    def __init__(
        self, replicas: Replicas, clock: Clock, worker: Worker, tasks: Tasks, *, interval_s: float, bytes_per_s: float
    ) -> None:
        self._replicas = replicas
        self._clock = clock
        self._worker = worker
        self._tasks = tasks
        self._interval_ms = int(interval_s * 1000)
        self._check_s = min(CHECK_S, interval_s / 4) if interval_s else CHECK_S
        self._rest_s = max(self._check_s, interval_s / SEARCHES_PER_INTERVAL)
        self._bytes_per_s = bytes_per_s
        self._closing = asyncio.Event()
        self._wake = asyncio.Event()
        self._resting = asyncio.Lock()
        self._task: asyncio.Task[None] | None = None
        self.bytes_read = 0
        self.damaged = 0  # segments with a batch that was not valid
        replicas.effects.subscribe(self)

    def start(self) -> None:
        if self._interval_ms:
            self._begin()

    def on_settings_changed(self) -> None:
        """Start a check if an operator has requested one through a setting."""
        if any(partition.scrubbing.is_requested for partition in self._replicas.by_id.values()):
            self._wake.set()
            self._begin()

    async def close(self) -> None:
        self._closing.set()
        self._wake.set()
        if self._task is not None:
            await asyncio.wait({self._task})  # a step that was begun ends before its file is closed
        self._worker.close()

    def left_bytes(self) -> int:
        """Return the size of the segments that are due and not checked yet. Safe to call from any thread."""
        return sum(self.left_bytes_of(partition) for partition in list(self._replicas.by_id.values()))

    def left_bytes_of(self, partition: Partition) -> int:
        return partition.scrubbing.left_bytes(self._clock.wall_ms(), interval_ms=self._interval_ms)

    async def rest(self, read: ScrubbedAmount) -> None:
        """Sleep after a read to keep the rate limit, and longer if the event loop is busy. Digests share this limit."""
        pause_s = (read.bytes + BATCH_COST_BYTES * read.batches + RECORD_COST_BYTES * read.records) / self._bytes_per_s
        async with self._resting:
            began = self._clock.now()
            await wait_at_most(self._closing, pause_s)
            late_s = self._clock.now() - began - pause_s
            if late_s > LATE_S:
                await wait_at_most(self._closing, min(late_s * LATE_FACTOR, YIELD_S_MAX))

    def report_damage(self, partition: Partition, damage: DamagedBatch) -> None:
        """Count a segment in which a check or a digest has found an invalid batch, and have it repaired."""
        if partition.scrubbing.note_damaged_segment(damage.segment.base_offset):
            self.damaged += 1
        partition.status.note_corruption(damage)
        self._replicas.effects.perform(partition)

    # --- inside

    def _begin(self) -> None:
        if self._task is None and not self._closing.is_set():
            self._task = self._tasks.spawn(self._run(), "scrubber")

    async def _run(self) -> None:
        is_complete = False
        while True:
            await wait_at_most(self._wake, self._pause_s(self._rest_s if is_complete else self._check_s))
            self._wake.clear()
            if self._closing.is_set():
                return
            bytes_before = self.bytes_read
            damaged_before = self.damaged
            for number, partition in enumerate(list(self._replicas.by_id.values()), 1):
                await self._check(partition)
                if number % AT_ONCE_MAX == 0:
                    await sleep(0)
            is_open = bool(self._replicas.by_id) and not self._replicas.is_opening
            is_complete = is_open and not self.left_bytes()
            if self.bytes_read > bytes_before:
                read_bytes = self.bytes_read - bytes_before
                damaged = self.damaged - damaged_before
                logger.info("read %d MiB of segments; damaged segments: %d", read_bytes // MIB, damaged)

    def _pause_s(self, usual_s: float) -> float:
        is_awaited = any(partition.scrubbing.is_requested for partition in self._replicas.by_id.values())
        return min(self._check_s, REQUESTED_CHECK_S) if is_awaited else usual_s

    async def _check(self, partition: Partition) -> None:
        """Check all segments of the partition that are due."""
        while not self._closing.is_set():
            try:
                check = partition.scrubbing.begin(self._clock.wall_ms(), interval_ms=self._interval_ms)
            except StorageError as error:
                logger.warning("%s: a segment is not checked: %s", partition.tp, error)
                return
            if check is None:
                return
            with closing(check), suppress(Outdated):  # the next check then begins with what the log has now
                await self._read(partition, check)

    async def _read(self, partition: Partition, check: SegmentCheck) -> None:
        """Check one segment, and record the result. Raises Outdated."""
        stamp = ReplicaStamp.of(partition, check.checked).ignoring(Change.LEADER | Change.DAMAGE | Change.SWAP)
        work = check.read_all(self._worker.run, self._count_and_rest)
        try:
            await run_work(work, stamp, is_wanted=lambda: not self._closing.is_set())
        except DamagedBatch as damage:
            partition.scrubbing.damaged += 1
            self.report_damage(partition, damage)
        partition.scrubbing.end(check)

    async def _count_and_rest(self, read: ScrubbedAmount) -> None:
        self.bytes_read += read.bytes
        await self.rest(read)
