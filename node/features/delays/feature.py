"""Admits delayed records to the partitions that this node leads, and keeps a runner for each replica that can have some."""

import logging
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from dataclasses import replace
from weakref import WeakKeyDictionary

from quorumlog.host.sleep import sleep
from quorumlog.metadata.features.delays import CANCEL_BY_KEY, DELAY_WAITING_MAX
from quorumlog.partitions.checks.inspection import InspectedBatch
from quorumlog.partitions.delays.headers import Split
from quorumlog.partitions.delays.retries import ExpectedRetries, FirstAttempts
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.wire.batches import read_header
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.findings import ITEMS, PARTITION_COUNT, Check, NodeFinding
from quorumlog.wire.ids import Offset

from ...clocks.clocks import TIMEOUT_S
from ...leading.partition_tasks import PartitionTasks
from ...leading.reports import Reporter
from ...leading.write import WriteStep
from ...measures.metrics import BYTES, PARTITION, SECONDS, Observation, Observe, counter, gauge, labels_of
from ...replication.effects import PartitionListener
from ...replication.schedule import PartitionSchedule
from ...tasks import wait_at_most
from ..feature import NodeFeature, NodeParts
from .cancellations import TARGETS_MAX, Cancellations
from .reports import WaitingReports
from .runner import CHECK_S, ReplicaDelayState, Runner

logger = logging.getLogger(__name__)

REPORT_S = 10.0


class DelayedRecords(NodeFeature, WriteStep, PartitionListener):
    """The feature that admits delayed records and cancellations, and keeps the runners that deliver records when due."""

    TITLE = "Delayed records"
    METRICS = (
        gauge("delays.waiting", "Delayed records that wait in a partition led by this node", labels=PARTITION),
        gauge("delays.size", "Size of the delayed records that wait", BYTES, labels=PARTITION),
        gauge("delays.overdue", "How long the next delayed record has been due; 0 if none is due", SECONDS, labels=PARTITION),
        counter("delays.delivered", "Delayed records that this node has appended as leader", labels=PARTITION),
    )

    def __init__(self, parts: NodeParts) -> None:
        self._leading = leading = parts.leading
        self.clocks = parts.clocks
        self.runners: PartitionTasks[Runner] = leading.partition_tasks.register(self._begin, _may_have_records, on_followers=True)
        self._cancellations = Cancellations(parts, self.runners)
        self._retries = ExpectedRetries()
        self._first_attempts = FirstAttempts()
        self._lasting = WeakKeyDictionary[Partition, ReplicaDelayState]()
        self._changes = parts.changes
        self._schedule = PartitionSchedule(parts.changes)
        self._is_reading_clocks = False
        self._report_at = 0.0
        leading.replicas.effects.subscribe(self)
        leading.writes.add_step(lambda partition: self if partition.config.quorumlog_delay_enable else None)

    def _begin(self, partition: Partition) -> Runner:
        """Create the runner of a replica, and start to read other nodes' clocks if that is not running yet."""
        if not self._is_reading_clocks:
            self._is_reading_clocks = True
            self._leading.tasks.spawn(self._read_clocks(), "clocks of other nodes")
        lasting = self._lasting.setdefault(partition, ReplicaDelayState())
        return Runner(partition, lasting, self._leading, self.clocks, self._on_change, self._cancellations.cancel)

    def _on_change(self, partition: Partition) -> None:
        """Notify the node that a partition's waiting records have changed, and close its runner if it needs none any more."""
        self._changes.note(partition)  # tenants count the waiting records
        self.runners.reconcile(partition)

    def on_followers_flushed(self, partitions: Collection[Partition]) -> None:
        """Create the runner of each follower that has just copied its first entry of delayed records.

        A replica that catches up can get that entry after the setting was switched off.
        """
        for partition in partitions:
            if partition.has_delayed_records and self.runners.get(partition) is None:
                self.runners.reconcile(partition)

    async def _read_clocks(self) -> None:
        """Read other nodes' clocks and wake the runners periodically, as long as this node has a runner."""
        waking = self._leading.tasks.spawn(self._wake_runners(), "changes for delayed records")
        while self.runners:
            await self.clocks.read_once()
        waking.cancel()
        self.clocks.forget()
        self._is_reading_clocks = False

    async def _wake_runners(self) -> None:
        """Wake the runners of changed partitions every second, and all runners after a jump of the clocks.

        A runner sleeps until a commit or its next deadline. Settings, new segments and clocks can move that deadline.
        """
        while True:
            await sleep(CHECK_S)
            if self.clocks.take_jump():
                self._schedule.review_all()
            async for part in self._schedule.in_parts():
                for partition in part:
                    self._schedule.postpone(partition)
                    if (runner := self.runners.get(partition)) is not None:
                        runner.wake()

    async def stop(self) -> None:
        self.runners.close()

    # --- the step of a batch

    def examine(self, partition: Partition, batch: InspectedBatch) -> InspectedBatch | None:
        """Return the batch, or None if it must wait for other nodes' clocks or for a search of the records that it cancels."""
        is_ready = batch.split is None or (self.clocks.is_known.is_set() and not _cancels_by_key(partition, batch))
        return batch if is_ready else None

    async def examine_slowly(self, partition: Partition, batch: InspectedBatch) -> InspectedBatch:
        """Wait a limited time for other nodes' clocks if the batch has delayed records or cancellations, and return it."""
        if batch.split is not None:
            await wait_at_most(self.clocks.is_known, TIMEOUT_S)
        return batch

    async def prepare(self, partition: Partition, batch: InspectedBatch) -> InspectedBatch:
        """Search all partitions of the topic for the records that the batch cancels by key, and return the batch with them.

        If the search fails, the returned batch has a refusal.
        """
        if batch.split is None or not _cancels_by_key(partition, batch):
            return batch
        if self._leading.writes.has_stored(partition, batch):  # a search could find newer records
            reason = f"{partition.tp}: the batch is a duplicate"  # it is acknowledged, unless the log loses the first one
            return replace(batch, refusal=ClusterError(ErrorCode.not_enough_replicas, reason))
        first_at = self._first_attempts.take(partition.tp, batch.header, self._leading.clock.now())
        try:
            batch = await self._searched(partition, batch, batch.split, first_at)
        except ClusterError as error:
            batch = self._reported(replace(batch, refusal=error.bare()))
        if batch.refusal is not None and batch.refusal.code is ErrorCode.not_enough_replicas:
            self._first_attempts.keep(partition.tp, batch.header, first_at=first_at, now=self._leading.clock.now())
        return batch

    async def _searched(self, partition: Partition, batch: InspectedBatch, split: Split, first_at: float) -> InspectedBatch:
        """Find the waiting records that the batch cancels by key, and return the batch with these targets.

        Outside a transaction, the targets are cancelled now. A transaction stores them, and the runner cancels them after the
        commit. `first_at` is the time of the batch's first attempt. Raises ClusterError.
        """
        targets = await self._cancellations.find(partition, split.keyed, first_at)
        is_transactional = batch.header.is_transactional
        batch = replace(batch, split=split.with_targets(targets, are_cancelled=not is_transactional))
        if not is_transactional:
            batch = replace(batch, refusal=self._leading.writes.refusal_of(partition, batch))
            if batch.refusal is not None:
                keyed = split.only_cancellations().keyed if batch.refusal.code is ErrorCode.policy_violation else ()
                targets = await self._cancellations.find(partition, keyed, first_at) if keyed else []
            await self._cancellations.cancel(partition, targets)
        if len(targets) > TARGETS_MAX:
            code = ErrorCode.message_too_large if is_transactional else ErrorCode.not_enough_replicas  # a retry continues
            raise ClusterError(code, f"{partition.tp}: the batch cancels more than {TARGETS_MAX} records in other partitions")
        return batch

    def admit(self, partition: Partition, batch: InspectedBatch) -> InspectedBatch:
        """Return the batch with the time from which its delays count, or with a refusal, for example at the waiting limit."""
        if batch.refusal is not None or batch.split is None:
            return batch
        self.runners.reconcile(partition)  # a large topic gets its runners in parts
        runner = self.runners.get(partition)
        if runner is None or not self.clocks.is_known.is_set():
            reason = f"{partition.tp}: no other node has told its time yet, which delayed records need"
            return replace(batch, refusal=ClusterError(ErrorCode.not_enough_replicas, reason))
        if batch.config is not partition.config and _cancels_by_key(partition, batch):  # a new inspection has no targets
            reason = f"{partition.tp}: the settings of the topic have changed while the batch was inspected"
            return replace(batch, refusal=ClusterError(ErrorCode.not_enough_replicas, reason))
        now = self._leading.clock.now()
        if _can_overtake(partition, batch) and self._retries.must_wait(partition.tp, batch.header, batch.split, now):
            reason = f"{partition.tp}: an earlier cancellation of the same id was refused, and must be sent again first"
            return self._reported(replace(batch, refusal=ClusterError(ErrorCode.not_enough_replicas, reason)))
        if (refusal := _refusal_at_limit(runner, batch.split, batch.header.is_transactional)) is not None:
            return self._reported(replace(batch, refusal=refusal))
        if partition.config.declared[CANCEL_BY_KEY]:
            runner.note_arrival()
        return replace(batch, accepted_ms=self.clocks.latest_ms())

    def on_refused(self, partition: Partition, batch: InspectedBatch) -> None:
        """Append the cancellations of a batch that a limit has refused, and track the retry that a refusal may cause.

        A limit must not stop the cancellations that a client has batched with other records.
        """
        split = batch.split
        header = batch.header
        if split is None or batch.refusal is None or header.is_transactional:
            return
        if _can_overtake(partition, batch):
            if batch.refusal.code is ErrorCode.not_enough_replicas:
                self._retries.expect(partition.tp, header, split, self._leading.clock.now())
            else:
                self._retries.end(partition.tp, header, split)
        cancellations = split.only_cancellations()
        if batch.refusal.code is ErrorCode.policy_violation and 0 < len(cancellations.requests) < header.record_count:
            with suppress(ClusterError):  # the producer gets the first refusal
                self._leading.writes.write(
                    partition,
                    InspectedBatch(cancellations.rest, read_header(cancellations.rest), partition.config, split=cancellations),
                )

    def on_accepted(self, partition: Partition, batch: InspectedBatch) -> None:
        """Notify the partition's runner of newly parked records, and stop waiting for a retry of this batch."""
        if batch.split is not None and (runner := self.runners.get(partition)) is not None:
            runner.on_parked(batch.split.delayed_count)
            if _can_overtake(partition, batch):
                self._retries.end(partition.tp, batch.header, batch.split)

    def _reported(self, batch: InspectedBatch) -> InspectedBatch:
        """Log the batch's refusal, if any, at most once per `REPORT_S`, and return the batch unchanged.

        Most clients do not show the reason to their users. Later steps log their own refusals.
        """
        if batch.refusal is not None and (now := self._leading.clock.now()) >= self._report_at:
            self._report_at = now + REPORT_S
            logger.warning("a batch for a topic with delayed records is refused: %s", batch.refusal)
        return batch

    # --- for others

    async def release(self, partition: Partition, offset: Offset) -> None:
        """Have the waiting records below `offset` moved to the end of the log, so that the log can be deleted up to there.

        Returns when no waiting record needs that part, or when another node leads. The caller limits the time.
        """
        if (runner := self.runners.get(partition)) is not None:
            await runner.release(offset)

    def on_time_jumped(self) -> None:
        """Discard the clock readings and wake all runners, after the test kit has advanced all clocks."""
        self.clocks.forget()
        for runner in self.runners:
            runner.wake()

    def findings(self) -> Iterator[NodeFinding]:
        text = f"{PARTITION_COUNT} at {DELAY_WAITING_MAX} (delayed records are refused): {ITEMS}"
        for runner in self.runners:
            partition = runner.partition
            if partition.role is ReplicaRole.LEADER and runner.waiting >= int(partition.config.declared[DELAY_WAITING_MAX]):
                yield Check.FULL_DELAYS.finding(text, item=str(partition.tp), topic=partition.tp.topic)

    def reporters(self) -> list[Reporter]:
        return WaitingReports(self._leading, self.runners, self.clocks).reporters()

    def observers(self) -> dict[str, Observe]:
        def of_led(value: Callable[[Runner], float]) -> Observe:
            return lambda: [
                Observation(value(runner), labels_of(runner.partition.tp))
                for runner in self.runners
                if runner.partition.role is ReplicaRole.LEADER
            ]

        def overdue_s(runner: Runner) -> float:
            due_ms = runner.next_due_ms if runner.partition.is_writable else None
            return 0.0 if due_ms is None else max(0, self._leading.clock.wall_ms() - due_ms) / 1000

        return {
            "delays.waiting": of_led(lambda runner: runner.waiting),
            "delays.size": of_led(lambda runner: runner.promised_bytes),
            "delays.overdue": of_led(overdue_s),
            "delays.delivered": of_led(lambda runner: runner.replica_state.delivered),
        }


def _cancels_by_key(partition: Partition, batch: InspectedBatch) -> bool:
    """Return whether the batch has cancellations with a key, for which all partitions of the topic must be searched."""
    if batch.split is None or batch.refusal is not None or not partition.is_writable:
        return False
    return bool(partition.config.declared[CANCEL_BY_KEY] and batch.split.keyed)


def _can_overtake(partition: Partition, batch: InspectedBatch) -> bool:
    """Return whether a failed search can reorder this producer's batches: it is not idempotent, and the topic cancels by key."""
    return batch.header.producer_id < 0 and bool(partition.config.declared[CANCEL_BY_KEY])


def _refusal_at_limit(runner: Runner, split: Split, is_transactional: bool) -> ClusterError | None:
    """Return the error for a batch that would exceed the partition's limit of waiting records, or None if it fits.

    A batch may use the room that its cancellations free, unless its transaction can still abort them.
    """
    tp = runner.partition.tp
    count = split.delayed_count
    limit = int(runner.partition.config.declared[DELAY_WAITING_MAX])
    if not count or runner.waiting + count <= limit:
        return None
    if (cancelled := runner.count_cancelled(split, count)) is None:
        return ClusterError(ErrorCode.not_enough_replicas, f"{tp}: its leader is counting the delayed records")
    added = count if is_transactional else count - cancelled
    if added <= 0 or runner.waiting + added <= limit:
        return None
    reason = f"{tp}: {runner.waiting} records wait, and the batch has {added} more; {DELAY_WAITING_MAX} is {limit}"
    return ClusterError(ErrorCode.policy_violation, reason)


def _may_have_records(partition: Partition) -> bool:
    """Return whether a partition has delayed records or can get some, so that it needs a runner."""
    return partition.config.quorumlog_delay_enable or partition.has_delayed_records or partition.mirror is not None
