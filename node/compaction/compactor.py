"""Compacts the logs of this node in the background, the dirtiest first. Each replica compacts its own log.

Compactor.dirtiest -> ReplicaCompaction.urgency    chooses the next log
ReplicaCompaction.begin                            plans the pass
Cleaner.next                                       writes new segments, in another process
ReplicaCompaction.swap_in                          replaces old segments for all users of the log, on the event loop
PendingSwap.finish                                 replaces their files, in a thread
ReplicaCompaction.end
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine, Iterator
from typing import Any

from quorumlog.host.ports import KVStore, Worker
from quorumlog.host.sleep import sleep
from quorumlog.partitions.compaction.compaction import RunningPass
from quorumlog.partitions.compaction.job import CleanedLog
from quorumlog.partitions.log.scan import DamagedBatch
from quorumlog.partitions.partition import Partition
from quorumlog.wire.findings import ITEMS, THIS_NODE, Check, NodeFinding

from ..clocks.agreed_clock import AgreedClock
from ..replication.effects import PartitionListener
from ..replication.node_health.disk_space import DiskSpace
from ..replication.replicas import Replicas
from ..replication.schedule import ChangedPartitions, PartitionSchedule
from ..tasks import Tasks, cancel_and_wait, wait_at_most
from .cleaner import Cleaner, CleaningFailed
from .stalls import STALLED_AFTER_S, Stalls

logger = logging.getLogger(__name__)

CHECK_AGAIN_S = 0.2  # while a request waits for what was written before it to be committed
LOW_DISK_PAUSE_S = 1.0
LEAST_PAUSE_S = 0.01
FAILURE_BACKOFF_S = 60.0  # after a failure: others come first meanwhile
THREADS_MAX = 16
STALL_CHECK_S = 300.0


class Compactor(PartitionListener):
    """The scheduler of compactions on this node: it chooses the logs, and runs passes over them in the background.

    The node owns it. `setting(name)` returns the present value of a broker's setting.
    """

    def __init__(
        self,
        replicas: Replicas,
        changes: ChangedPartitions,
        store: KVStore,
        clock: AgreedClock,
        tasks: Tasks,
        *,
        make_cleaner: Callable[[], Cleaner],
        make_worker: Callable[[str], Worker],
        setting: Callable[[str], str],
        space: DiskSpace,
    ) -> None:
        self.replicas = replicas
        self.changes = changes
        self._schedule = PartitionSchedule(changes)
        self.store = store
        self.clock = clock
        self.setting = setting
        self.space = space
        self._tasks = tasks
        replicas.effects.subscribe(self)
        self._make_cleaner = make_cleaner
        self._make_worker = make_worker
        self._runners: list[_Runner] = []
        self._spared: dict[Partition, float] = {}  # after a failed pass: the earliest time of the next one
        self.problems: dict[Partition, str] = {}  # why the last pass over a log has failed
        self._stalls = Stalls()
        self._stall_checks: asyncio.Task[None] | None = None
        self.progressed_at = clock.now()  # when a pass last delivered a segment, or ended
        self._was_disk_low = False
        self.passes = 0
        self.bytes_read = 0
        self.bytes_kept = 0
        self.failures = 0
        self.unreadable = 0  # batches that passes kept as they were

    def start(self) -> None:
        self.start_runners()
        self._stall_checks = self._tasks.spawn(self._check_for_stalls(), "notice stalled compactions")

    def on_settings_changed(self) -> None:
        """Wake the runners, because a compaction may have been requested, or the rate may have changed."""
        for runner in self._runners:
            runner.wake()

    def start_runners(self) -> None:
        """Start runners up to `log.cleaner.threads`. Runners beyond that number stay idle."""
        while len(self._runners) < max(1, min(self.threads, THREADS_MAX)):
            number = len(self._runners)
            runner = _Runner(self, number, self._make_cleaner(), self._make_worker(f"compaction {number}"))
            self._runners.append(runner)
            runner.task = self._tasks.spawn(runner.run(), f"compaction {number}")

    @property
    def threads(self) -> int:
        return int(self.setting("log.cleaner.threads"))

    @property
    def bytes_per_s(self) -> float:
        return float(self.setting("log.cleaner.io.max.bytes.per.second"))

    def spawn(self, work: Coroutine[Any, Any, None], name: str) -> None:
        self._tasks.spawn(work, name)

    async def before_deletion(self, partition: Partition) -> None:
        """Stop any running pass over a partition that is about to be deleted.

        No new one begins, because the partition is retired.
        """
        for runner in self._runners:
            if runner.partition is partition:
                await runner.interrupt()
        self._spared.pop(partition, None)
        self.problems.pop(partition, None)

    async def close(self) -> None:
        await cancel_and_wait(self._stall_checks)
        for runner in self._runners:
            await runner.close()

    def dirtiest(self) -> Partition | None:
        """Return the partition that most urgently needs a compaction and is not being compacted, or None."""
        now = self.clock.now()
        wall_ms = self.clock.wall_ms()
        busy = {runner.partition for runner in self._runners}
        if self.space.is_low and not self._was_disk_low:
            self._schedule.review_all()
        self._was_disk_low = self.space.is_low
        best = None
        best_urgency = 0.0
        for partition in self._schedule.due():
            if not partition.is_compacted:
                self._schedule.postpone(partition)
                self.problems.pop(partition, None)
                continue
            if partition in busy or self._spared.get(partition, now) > now:
                continue
            urgency = partition.compaction.urgency(wall_ms, is_disk_low=self.space.is_low)
            self.replicas.effects.perform(partition)  # its active segment may have been closed
            if urgency > best_urgency:
                best = partition
                best_urgency = urgency
            elif not urgency and (check_ms := partition.compaction.next_check_ms(wall_ms)) > wall_ms:
                self._schedule.postpone(partition, check_ms)
                self.problems.pop(partition, None)  # no pass is needed any more
        return best

    def pause_s(self) -> float:
        """Return the seconds until the next search for a log to compact."""
        backoff_s = int(self.setting("log.cleaner.backoff.ms")) / 1000
        if self.space.is_low:
            backoff_s = min(backoff_s, LOW_DISK_PAUSE_S)
        return max(LEAST_PAUSE_S, min(backoff_s, CHECK_AGAIN_S) if self.is_waited_for() else backoff_s)

    def holds(self, partition: Partition) -> bool:
        """Return whether the partition is still on this node. False once it is being deleted."""
        return self.replicas.by_id.get((partition.topic_id, partition.tp.partition)) is partition

    def is_compacting(self, partition: Partition) -> bool:
        return any(runner.partition is partition for runner in self._runners)

    def is_waited_for(self) -> bool:
        """Return whether a requested compaction of any partition is still waiting."""
        return any(partition.compaction.is_waiting for partition in self._schedule.due() if partition.is_compacted)

    def problem_of(self, partition: Partition) -> str:
        """Return why the partition's compaction makes no progress, or an empty text."""
        if self.threads < 1:
            return "log.cleaner.threads is 0"
        return partition.compaction.obstacle() or self.problems.get(partition, "")

    def findings(self) -> Iterator[NodeFinding]:
        """Yield a finding for each stalled log. The first log of a topic gives the reason for all its logs."""
        problems: dict[str, str] = {}
        for partition, problem in self.stalled().items():
            topic = partition.tp.topic
            text = f"on {THIS_NODE}, the compaction of {ITEMS} makes no progress: {problems.setdefault(topic, problem)}"
            yield Check.STALLED_COMPACTION.finding(text, item=str(partition.tp), topic=topic)

    def stalled(self) -> dict[Partition, str]:
        """Return the logs whose last pass has failed, or that have needed one for long, each with the reason.

        A log that only waits for its turn is left out, as long as passes make progress.
        """
        now = self.clock.now()
        stalled = dict(self.problems)
        for partition in self._stalls.overdue(now):
            if problem := self.problem_of(partition):
                stalled[partition] = problem
            elif now - self.progressed_at >= STALLED_AFTER_S:
                stalled[partition] = "no pass gets ahead; the disk may be slow, or log.cleaner.io.max.bytes.per.second too low"
        return stalled

    async def _check_for_stalls(self) -> None:
        """Review the logs at intervals. The runners cannot do that, because a pass that hangs holds them up."""
        while True:
            await sleep(STALL_CHECK_S)
            self._stalls.review(self._schedule.due(), now=self.clock.now(), wall_ms=self.clock.wall_ms())

    def back_off_after_failure(self, partition: Partition, reason: str) -> None:
        """Log and count a failed pass, and exclude the partition from compaction for FAILURE_BACKOFF_S."""
        logger.warning("%s: not compacted: %s", partition.tp, reason)
        self.problems[partition] = reason
        self.failures += 1
        self._spared = {spared: until for spared, until in self._spared.items() if until > self.clock.now()}
        self._spared[partition] = self.clock.now() + FAILURE_BACKOFF_S

    def on_done(self, partition: Partition, done: CleanedLog) -> None:
        """Add a finished pass to the counters, and log its result."""
        if done.skipped and done.bytes_kept >= done.bytes_read:  # otherwise the next pass has more room
            self.back_off_after_failure(partition, "the disk has no room for the remaining records of a segment")
            return
        self.problems.pop(partition, None)
        self.progressed_at = self.clock.now()
        self.passes += 1
        self.unreadable += done.unreadable
        if done.unreadable:
            logger.warning(
                "%s: the records of %d batches cannot be read, the first at offset %d: they stay, and consumers may stop there",
                partition.tp, done.unreadable, done.first_unreadable,
            )  # fmt: skip
        self.bytes_read += done.bytes_read
        self.bytes_kept += done.bytes_kept
        logger.info(
            "%s: compacted up to offset %d: %d of %d records stay, %d of %d bytes",
            partition.tp, done.end_offset, done.records_kept, done.records_read, done.bytes_kept, done.bytes_read,
        )  # fmt: skip


class _Runner:
    """A task that compacts one log at a time, with a cleaner of its own."""

    def __init__(self, owner: Compactor, number: int, cleaner: Cleaner, worker: Worker) -> None:
        self._owner = owner
        self._number = number
        self._cleaner = cleaner
        self._worker = worker
        self._wake = asyncio.Event()
        self._idle = asyncio.Event()
        self.partition: Partition | None = None
        self.task: asyncio.Task[None] | None = None
        self._is_over = False
        self._is_rate_changing = False  # the pass is being stopped for a new rate, which is no failure
        self._bytes_per_s = 0.0  # the rate limit of the running pass; 0 if there is none

    def wake(self) -> None:
        """Search for work now, and restart the running pass if the rate limit has changed."""
        self._wake.set()
        if self.partition is not None and self._bytes_per_s not in (0.0, self._owner.bytes_per_s):
            self._is_rate_changing = True  # or slowed down: what it works on is begun again at the new rate
            self._owner.spawn(self._cleaner.stop(), "compaction at another rate")

    async def run(self) -> None:
        owner = self._owner
        while True:
            await wait_at_most(self._wake, owner.pause_s())
            self._wake.clear()
            owner.start_runners()
            while not self._is_over and self._number < owner.threads and (partition := owner.dirtiest()) is not None:
                await self._clean(partition)
            await self._cleaner.stop()  # release its memory until there is work again

    async def interrupt(self) -> None:
        await self._cleaner.stop()
        await self._idle.wait()

    async def close(self) -> None:
        self._is_over = True
        if self.partition is not None:
            await self.interrupt()  # a swap that was begun is finished
        await cancel_and_wait(self.task)
        await self._cleaner.close()
        self._worker.close()

    async def _clean(self, partition: Partition) -> None:
        self.partition = partition
        self._idle.clear()
        try:
            # A power failure must not restore the note of an earlier swap beside the new files.
            await self._worker.run(self._owner.store.sync)
            cleaning = self._begun(partition)
            if cleaning is not None:
                await self._work(partition, cleaning)
        finally:
            self._bytes_per_s = 0.0
            self._is_rate_changing = False
            self.partition = None
            self._idle.set()
            self._owner.changes.note(partition)  # it has other segments

    def _begun(self, partition: Partition) -> RunningPass | None:
        """Plan a pass over the partition's log, or return None if it needs none any more."""
        owner = self._owner
        wall_ms, may_expire = owner.clock.read()
        if not owner.holds(partition) or not partition.compaction.urgency(wall_ms, is_disk_low=owner.space.is_low):
            return None  # it was deleted meanwhile, or its settings changed
        map_bytes = int(owner.setting("log.cleaner.dedupe.buffer.size")) // max(1, owner.threads)
        load = float(owner.setting("log.cleaner.io.buffer.load.factor"))
        free_bytes_min = owner.space.last_floor if owner.space.is_low else owner.space.floor
        return partition.compaction.begin(
            wall_ms, map_bytes=map_bytes, map_load=load, may_expire=may_expire, free_bytes_min=free_bytes_min
        )

    async def _work(self, partition: Partition, cleaning: RunningPass) -> None:
        """Run the planned pass in the cleaner, and swap each new segment into the log."""
        owner = self._owner
        self._bytes_per_s = owner.bytes_per_s
        self._cleaner.begin(cleaning.job, bytes_per_s=self._bytes_per_s)
        try:
            while not isinstance(result := await self._cleaner.next(), CleanedLog):
                finish = partition.compaction.swap_in(cleaning, result) if owner.holds(partition) else None
                if finish is None:
                    raise CleaningFailed("the log was cut, or lost segments, meanwhile")
                await self._worker.run(finish)
                owner.progressed_at = owner.clock.now()
        except DamagedBatch as damage:
            await self._give_up(partition, cleaning, damage)
            if partition.compaction.on_damaged_batch(cleaning, damage):
                owner.replicas.effects.perform(partition)
        except CleaningFailed as error:
            await self._give_up(partition, cleaning, error)
        else:
            partition.compaction.end(cleaning, result, owner.clock.wall_ms())
            owner.on_done(partition, result)

    async def _give_up(self, partition: Partition, cleaning: RunningPass, reason: Exception) -> None:
        """End a pass early. That is a failure, unless the node has stopped it, or has changed the log under a single pass."""
        await self._cleaner.stop()
        is_repeated = partition.compaction.was_abandoned
        partition.compaction.abandon()
        if self._is_over or self._is_rate_changing or not self._owner.holds(partition):
            return
        if partition.compaction.is_overtaken(cleaning) and not is_repeated:
            logger.debug("%s: the log was truncated, or lost segments, during its compaction", partition.tp)
        else:
            self._owner.back_off_after_failure(partition, str(reason))
