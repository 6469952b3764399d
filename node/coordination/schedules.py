"""Runs the schedule of each replica that has delayed records (`partitions/schedules/`), with one task for each.

every replica:  Schedule.replay_next, until the table has caught up with the log
the leader:     Schedule.decide or tidy -> Appender.append_entry -> wait for the commit, and replay it
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import replace

from quorumlog.host.ports import Clock, Peers
from quorumlog.host.sleep import sleep
from quorumlog.metadata.configs.topic import DELAY_WAITING_MAX, topics_with_delays
from quorumlog.metadata.image import Image
from quorumlog.metadata.records import Record
from quorumlog.partitions.checks.inspection import Inspected
from quorumlog.partitions.log.residence import Brought
from quorumlog.partitions.log.scan import DamagedBatch
from quorumlog.partitions.partition import Partition, Role
from quorumlog.partitions.results import Damage, Elsewhere
from quorumlog.partitions.schedules.entries import Kind
from quorumlog.partitions.schedules.schedule import Decision, Schedule, UnreadableEntry
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import Offset

from ..controller.cluster_view import ClusterView
from ..replication.disk_space import DiskSpace
from ..replication.effects import Listener
from ..replication.replicas import Replicas
from ..tasks import Tasks, cancelled, wait_at_most
from .schedules_clocks import TIMEOUT_S, Clocks

logger = logging.getLogger(__name__)

CHECK_S = 1.0  # clocks can jump, segments age, and a follower's high watermark rises without a notification
RETRY_S = 0.1
TURN_ENTRIES = 50  # small ones, replayed before other work has its turn
TURN_S = 0.005
REPORT_S = 10.0


class Runner:
    """One replica's schedule, and what its task is waiting for."""

    def __init__(self, partition: Partition) -> None:
        self.partition, self.schedule = partition, Schedule(partition.log)
        self.woken = asyncio.Event()
        self.admitted = 0  # delayed records that the table may not have yet
        self.awaited = 0  # the end of the leader's last entry. It decides again when this is committed
        self.delivered = 0  # records, by this node
        self.tidy_at, self.was_tidying = 0.0, False
        self.is_current = False  # the table was up to date at some time in this role
        self.next_due_ms: int | None = None  # for the metrics, which must not read the store


class Waker(Listener):
    """Subscribed when the first topic has delayed records: these notifications come with each batch of any topic."""

    def __init__(self, runner_of: Callable[[Partition], Runner]) -> None:
        self._runner_of = runner_of

    def on_watermarks(self, partition: Partition) -> None:
        if partition.log.derived.history.entries.newest >= 0:
            self._runner_of(partition).woken.set()

    def on_follower_flushed(self, partition: Partition) -> None:
        self.on_watermarks(partition)


class Schedules(Listener):
    """Owned by the node."""

    def __init__(
        self, replicas: Replicas, cluster: ClusterView, peers: Peers, space: DiskSpace, clock: Clock, tasks: Tasks
    ) -> None:
        self._replicas, self._space, self._clock, self._tasks = replicas, space, clock, tasks
        self.clocks = Clocks(replicas.node_id, clock, peers, cluster)
        self.runners: dict[Partition, Runner] = {}
        self._running: dict[Partition, asyncio.Task[None]] = {}
        self._reading: asyncio.Task[None] | None = None
        self._is_enabled = False  # for any topic
        self._is_closed = self._has_waker = False
        self._report_at = 0.0
        replicas.effects.subscribe(self)
        cluster.subscribe(self._on_image)

    async def close(self) -> None:
        self._is_closed = True
        for task in [*self._running.values(), self._reading]:
            await cancelled(task)

    # --- requests

    async def wait_for_time(self) -> None:
        await wait_at_most(self.clocks.is_known, TIMEOUT_S)

    def admit(self, partition: Partition, batch: Inspected) -> Inspected:
        """A batch for a topic with delayed records: with the time from which their delays count, or with a refusal."""
        if batch.refusal is not None:
            return self._reported(batch)
        if batch.split is None:
            return batch
        if not self.clocks.is_known.is_set():
            reason = f"{partition.tp}: no other node has told its time yet, which delayed records need"
            return replace(batch, refusal=ClusterError(ErrorCode.not_enough_replicas, reason))
        runner, count = self._runner(partition), batch.split.delayed_count
        waiting, most = runner.schedule.table.count + runner.admitted, partition.config.quorumlog_delay_waiting_max
        if count and waiting + count > most:
            reason = f"{partition.tp}: {waiting} records wait, and the batch has {count} more; {DELAY_WAITING_MAX} is {most}"
            return self._reported(replace(batch, refusal=ClusterError(ErrorCode.policy_violation, reason)))
        runner.admitted += count
        runner.woken.set()
        return replace(batch, accepted_ms=self.clocks.latest_ms())

    def _reported(self, batch: Inspected) -> Inspected:
        """Log a refusal now and then: most clients do not show the reason to their users."""
        if self._clock.now() >= self._report_at:
            self._report_at = self._clock.now() + REPORT_S
            logger.warning("a batch for a topic with delayed records is refused: %s", batch.refusal)
        return batch

    async def release(self, partition: Partition, offset: Offset) -> None:
        """Return when no waiting record needs the log below `offset`, or another node leads. The caller limits the time."""
        runner = self._runner(partition)
        runner.schedule.wanted_start, runner.tidy_at = max(runner.schedule.wanted_start, offset), 0.0
        runner.woken.set()
        while partition.role is Role.LEADER and partition.kept_from < offset:
            await sleep(RETRY_S / 5)

    # --- what the node says

    def on_role_changed(self, partition: Partition) -> None:
        if partition.status.is_retired:
            self._end(partition)
        elif partition.log.derived.history.entries.newest >= 0 or partition in self.runners:
            runner = self._runner(partition)
            runner.awaited, runner.is_current = 0, False
            runner.schedule.on_new_role()
            runner.woken.set()

    def on_time_jumped(self) -> None:
        """The test kit has advanced all clocks."""
        self.clocks.forget()
        for runner in self.runners.values():
            runner.woken.set()

    def _on_image(self, old: Image, image: Image, _records: tuple[Record, ...] | None) -> None:
        if image.topic_configs is not old.topic_configs:
            self._is_enabled = bool(topics_with_delays(image))
            self._start_or_stop()

    def _runner(self, partition: Partition) -> Runner:
        runner = self.runners.get(partition)
        if runner is None:
            runner = Runner(partition)
            if not self._is_closed and not partition.status.is_retired:
                self.runners[partition] = runner
                self._running[partition] = self._tasks.spawn(self._run(runner), f"delayed records of {partition.tp}")
                self._start_or_stop()
        return runner

    def _end(self, partition: Partition) -> None:
        if self.runners.pop(partition, None) is not None:
            self._running.pop(partition).cancel()
            self._start_or_stop()

    def _start_or_stop(self) -> None:
        is_needed = (self._is_enabled or bool(self.runners)) and not self._is_closed
        if is_needed and not self._has_waker:
            self._has_waker = True
            self._replicas.effects.subscribe(Waker(self._runner))
        if is_needed and self._reading is None:
            self._reading = self._tasks.spawn(self.clocks.keep_reading(), "clocks of other nodes")
        elif not is_needed and self._reading is not None:
            self._reading.cancel()
            self._reading = None
            self.clocks.forget()

    # --- the task of a replica

    async def _run(self, runner: Runner) -> None:
        partition = runner.partition
        while not partition.status.is_retired:
            runner.woken.clear()
            wait_s = CHECK_S
            if await self._replay(runner):
                runner.admitted, runner.is_current, runner.next_due_ms = 0, True, runner.schedule.table.next_due_ms()
                if partition.role is Role.LEADER:
                    wait_s = self._lead(runner)
                if partition.log.derived.history.entries.newest < 0 and not partition.config.quorumlog_delay_enable:
                    self._end(partition)
            if wait_s <= 0:
                await sleep(0)
            elif await wait_at_most(runner.woken, wait_s) and partition.role is not Role.LEADER:
                await sleep(RETRY_S)  # a follower replays many entries at a time

    async def _replay(self, runner: Runner) -> bool:
        """True when the table is up to date. Nothing is awaited after the last check."""
        partition, brought = runner.partition, Brought()
        while True:
            turn_ends = self._clock.now() + TURN_S
            for _ in range(TURN_ENTRIES):
                if partition.damage is not None or partition.status.is_retired:
                    return False
                end = partition.log_end_offset if partition.role is Role.LEADER else partition.high_watermark
                try:
                    step = runner.schedule.replay_next(min(end, partition.log_end_offset), brought)
                except (DamagedBatch, UnreadableEntry) as bad:
                    partition.status.note_damage(Damage(bad.offset, bad.reason))
                    self._replicas.effects.perform(partition)
                    return False
                if step is False:
                    return True
                if isinstance(step, Elsewhere):
                    await self._replicas.cold_reads.bring([step], brought)
                    break
                brought = Brought()
                if self._clock.now() > turn_ends:
                    break
            await sleep(0)

    def _lead(self, runner: Runner) -> float:
        """Append the next entry, if one is due. Returns the seconds after which to look again."""
        partition, schedule = runner.partition, runner.schedule
        if partition.high_watermark < runner.awaited:
            return CHECK_S
        if not self.clocks.is_known.is_set():
            return RETRY_S / 5
        now_ms = self.clocks.earliest_ms()
        if runner.was_tidying:  # moves take turns with deliveries
            decision = schedule.decide(now_ms) or self._tidy(runner)
        else:
            decision = self._tidy(runner) or schedule.decide(now_ms)
        if decision is not None:
            runner.was_tidying = decision.entry.kind in (Kind.MOVED, Kind.FLOOR)
            return self._append(runner, decision) if self._has_room(decision) else RETRY_S
        return CHECK_S if runner.next_due_ms is None else min(CHECK_S, max(1, runner.next_due_ms - now_ms) / 1000)

    def _tidy(self, runner: Runner) -> Decision | None:
        if self._clock.now() < runner.tidy_at:
            return None
        decision = runner.schedule.tidy(self._clock.wall_ms(), is_compaction_requested=runner.partition.compaction.is_waiting)
        if decision is None:
            runner.tidy_at = self._clock.now() + CHECK_S / 2
        return decision

    def _has_room(self, decision: Decision) -> bool:
        """Retention may be waiting for any entry but a delivery, so these may use the reserve of the disk."""
        if decision.delivered:
            return self._space.take(sum(len(item.body) for item in decision.delivered))
        return not decision.entry.items or self._space.can_rewrite(sum(len(item.body) for item in decision.entry.items))

    def _append(self, runner: Runner, decision: Decision) -> float:
        partition, clock = runner.partition, self._clock
        try:
            appended = partition.appender.append_entry(*decision, now=clock.now(), wall_ms=clock.wall_ms())
        except ClusterError:  # too few replicas are in sync: the records wait
            return RETRY_S
        self._replicas.effects.perform(partition, [appended])
        runner.awaited = partition.log_end_offset
        runner.delivered += len(decision.delivered or ())
        return 0.0
