"""Appends to a partition that this node leads. Every append of a leader passes through here; those of followers do not.

    inspect_if_small   validate the batch -> WriteStep.examine
    inspect            validate it in a thread -> WriteStep.examine_slowly -> WriteStep.prepare
    append             reserve disk space -> WriteStep.admit -> Appender.append -> metrics
    begin_round        a `with` block of appends, at whose end Effects.perform_appends runs once
    write              a round with one `append`
    write_decided      reserve disk space -> the caller's `Append` -> Effects.perform

If the disk has no room, the append is refused, and the node tries to hand the partition's leadership to another replica.
"""

import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Protocol, Self

from msgspec import Struct

from quorumlog.host.ports import Buffer, Clock
from quorumlog.partitions.checks.inspection import DECOMPRESSED_AT_ONCE_MAX, InspectedBatch
from quorumlog.partitions.checks.verification import VerificationGuard
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.results import AppendResult
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import Offset

from ..measures.traffic import TrafficCounters
from ..replication.effects import Effects, PartitionListener
from ..replication.node_health.disk_space import DiskSpace
from ..replication.replicas import Replicas

logger = logging.getLogger(__name__)

INVALID_LOGGED_EVERY_S = 60.0


class DiskFull(ClusterError):
    """The error of `Writes.write_decided` if this node's disk has no room for the append."""


class Append[Result: AppendResult | None](Protocol):
    """A callback that appends a coordinator's records, a marker, the batches of a mirror, or an entry of delayed records.

    It returns None if nothing had to be appended.
    """

    def __call__(self, *, now: float, wall_ms: int) -> Result: ...


class WriteRound(Struct):
    """Appends that share the readings of the clocks, and their effects. Nothing may be awaited until the round has ended.

    If a step writes meanwhile, its batch is announced first. A follower's stream then reads that one from the log.
    """

    now: float
    wall_ms: int  # by this node's clock, for the limits of timestamps
    agreed_wall_ms: int
    effects: Effects
    appended: list[tuple[Partition, AppendResult]]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        """Pass the batches to the followers' streams and to the flusher, also after an error."""
        if self.appended:
            self.effects.perform_appends(self.appended)


class WriteStep:
    """A feature's hooks in the write path, which check or observe each batch of records for a partition.

    A subclass overrides the methods that it needs. To refuse a batch, a step returns it with a `refusal` instead of raising, so
    that the appender can still acknowledge a retry of a batch that it has stored before.
    """

    def examine(self, partition: Partition, batch: InspectedBatch) -> InspectedBatch | None:
        """Check a producer's batch without waiting, and return it, possibly with a refusal.

        Return None if the check needs `examine_slowly`.
        """
        return batch

    async def examine_slowly(self, partition: Partition, batch: InspectedBatch) -> InspectedBatch:
        """Check a producer's batch as `examine` does, but wait if necessary. The partition can change meanwhile."""
        return batch

    async def prepare(self, partition: Partition, batch: InspectedBatch) -> InspectedBatch:
        """Perform the irreversible work that must precede the append of the batch. Runs after `examine_slowly` of all steps."""
        return batch

    def admit(self, partition: Partition, batch: InspectedBatch) -> InspectedBatch:
        """Make the final check of a producer's or a node's batch, and return the batch, possibly with a refusal.

        Nothing else runs between the last such call and the append.
        """
        return batch

    def on_accepted(self, partition: Partition, batch: InspectedBatch) -> None:
        """React to a batch that has been appended, but is not committed yet.

        This is the batch as it was sent: the log may have dropped duplicates from it, or may hold records back until they are
        due.
        """

    def on_refused(self, partition: Partition, batch: InspectedBatch) -> None:
        """React to a batch that was not appended because of its `refusal`."""


class Writes(PartitionListener):
    """The write path of a node, which checks batches, runs the features' steps, and appends to the partitions it leads.

    The node owns it. It chooses the steps of a partition when the partition's role or settings change.
    """

    def __init__(
        self, replicas: Replicas, clock: Clock, agreed_clock: Clock, space: DiskSpace, hand_over: Callable[[Partition], None]
    ) -> None:
        self._replicas = replicas
        self._effects = replicas.effects
        self._clock = clock
        self._agreed_clock = agreed_clock  # an append expires producers and event ids, and stamps what retention reads
        self._space = space
        self._hand_over = hand_over
        self._choices: list[Callable[[Partition], WriteStep | None]] = []
        self._steps: dict[Partition, Sequence[WriteStep]] = {}  # an ordinary topic has none
        self._logs_invalid_at = float("-inf")
        self.traffic = TrafficCounters()
        replicas.effects.subscribe(self)

    # --- batches of records

    def begin_round(self) -> WriteRound:
        """Begin a round of appends, for use in a `with` statement."""
        return WriteRound(self._clock.now(), self._clock.wall_ms(), self._agreed_clock.wall_ms(), self._effects, [])

    def inspect_if_small(self, write_round: WriteRound, partition: Partition, records: Buffer) -> InspectedBatch | None:
        """Validate a producer's batch on the event loop, with each step's quick check.

        Return None if the batch needs the slower `inspect`. Raises ClusterError.
        """
        batch = partition.appender.inspect_if_small(records, wall_ms=write_round.wall_ms, bytes_max=DECOMPRESSED_AT_ONCE_MAX)
        if batch is not None and batch.refusal is not None:
            self._log_invalid(batch.refusal)
        if partition in self._steps:
            for step in self._steps[partition]:
                batch = batch and step.examine(partition, batch)
        return batch

    async def inspect(
        self,
        partition: Partition,
        records: Buffer,
        run_in_thread: Callable[[Callable[[], InspectedBatch]], Awaitable[InspectedBatch]],
    ) -> InspectedBatch:
        """Validate a producer's batch in a worker thread, and then run each step's slow check and preparation."""
        batch = await run_in_thread(partial(partition.appender.inspect, records, wall_ms=self._clock.wall_ms()))
        if batch.refusal is not None:
            self._log_invalid(batch.refusal)
        for step in self._steps.get(partition, ()):
            batch = await step.examine_slowly(partition, batch)
        for step in self._steps.get(partition, ()):
            batch = await step.prepare(partition, batch)
        return batch

    def has_stored(self, partition: Partition, batch: InspectedBatch) -> bool:
        """Return whether the partition already has this batch, judged by its producer id and sequence."""
        return partition.appender.has_stored(batch.header, self._agreed_clock.wall_ms())

    def refusal_of(self, partition: Partition, batch: InspectedBatch) -> ClusterError | None:
        """Return the error with which a step would refuse the batch now, or None. Nothing is appended."""
        for step in self._steps.get(partition, ()):
            batch = step.admit(partition, batch)
        return batch.refusal

    def write(self, partition: Partition, batch: InspectedBatch) -> AppendResult:
        """Append a batch of this node in a round of its own. Raises ClusterError."""
        with self.begin_round() as write_round:
            return self.append(write_round, partition, batch)

    def append(
        self,
        write_round: WriteRound,
        partition: Partition,
        batch: InspectedBatch,
        *,
        acks: int = -1,
        guard: VerificationGuard | None = None,
        is_pipelined: bool = False,
    ) -> AppendResult:
        """Append a batch of a producer or of this node, after the steps have admitted it.

        If the batch was appended before, return that result as a duplicate. Raises ClusterError.
        """
        steps = self._steps.get(partition, ())
        if not (has_room := self._space.try_reserve(len(batch.records))):
            self._hand_over(partition)
        for step in steps:
            batch = step.admit(partition, batch)
        now = write_round.now
        wall_ms = write_round.agreed_wall_ms
        try:
            appended = partition.appender.append(
                batch, acks=acks, now=now, wall_ms=wall_ms, guard=guard, has_room=has_room, is_pipelined=is_pipelined
            )
        except ClusterError as error:
            for step in steps if error is batch.refusal else ():
                step.on_refused(partition, batch)
            raise
        if not appended.duplicate:
            topic = partition.tp.topic
            traffic = self.traffic
            traffic.bytes_in[topic] += appended.size
            traffic.records_in[topic] += batch.header.last_offset_delta + 1
            write_round.appended.append((partition, appended))
            for step in steps:
                step.on_accepted(partition, batch)
        return appended

    def _log_invalid(self, error: ClusterError) -> None:
        """Log why a batch is invalid, at most once per `INVALID_LOGGED_EVERY_S`. Most clients do not show the reason."""
        now = self._clock.now()
        if now >= self._logs_invalid_at:
            self._logs_invalid_at = now + INVALID_LOGGED_EVERY_S
            logger.warning("a batch is refused: %s", error)

    # --- decisions

    def write_decided[Result: AppendResult | None](
        self, partition: Partition, append: Append[Result], *, new_bytes: int = 0, moved_bytes: int = 0
    ) -> Result:
        """Call `append` to write data that bypasses the steps, because it was admitted before or no limit may stop it.

        `new_bytes` is the size of users' new records, which must leave the disk's reserve (`disk_free_min_bytes`) free.
        `moved_bytes` is the size of records that are copied so that retention can delete their old segments; they may use part of
        the reserve. Without either, the space is not checked: a coordinator calls `check_room` before it decides.

        Raises DiskFull, and whatever `append` raises.
        """
        if (new_bytes and not self._space.try_reserve(new_bytes)) or (moved_bytes and not self._space.can_rewrite(moved_bytes)):
            self._hand_over(partition)
            raise DiskFull(ErrorCode.kafka_storage_error, f"the disk of node {partition.node_id} is full")
        appended = None
        try:
            appended = append(now=self._clock.now(), wall_ms=self._agreed_clock.wall_ms())
            if appended is not None and not new_bytes:
                self._space.try_reserve(appended.size)
            return appended
        finally:  # a failed append may have found damage
            self._effects.perform(partition, () if appended is None else [appended])

    def is_above_floor(self) -> bool:
        """Return whether the disk has room for all records of coordinators."""
        return self._space.is_above_floor()

    def check_room(self, partition: Partition, *, keeps_floor: bool) -> None:
        """Raise COORDINATOR_NOT_AVAILABLE if the disk has no room for a coordinator's records. Another node may take over.

        Without `keeps_floor`, the records may use a part of the floor, as copies do.
        """
        if not (self._space.is_above_floor() if keeps_floor else self._space.has_last_room()):
            self._hand_over(partition)
            raise ClusterError(ErrorCode.coordinator_not_available, f"the disk of node {partition.node_id} is full")

    def delete_records(self, partition: Partition, before: Offset) -> None:
        """Raise the log start of a partition that is not tiered, and notify its followers. Raises ClusterError."""
        partition.appender.delete_records(before)
        self._effects.perform(partition)

    # --- steps

    def add_step(self, choose: Callable[[Partition], WriteStep | None]) -> None:
        """Register a feature's function that returns its step for a partition that this node leads, or None for no step."""
        self._choices.append(choose)

    def choose_again(self) -> None:
        """Choose the steps of all partitions again, after a change of something other than their roles or settings."""
        for partition in self._replicas.by_id.values():
            self.on_configured(partition)

    def on_configured(self, partition: Partition) -> None:
        """Choose the steps of a partition for its current role and settings. Only a leader has steps."""
        chosen = (choose(partition) for choose in self._choices) if partition.role is ReplicaRole.LEADER else ()
        if steps := [step for step in chosen if step is not None]:
            self._steps[partition] = steps
        else:
            self._steps.pop(partition, None)

    on_role_changed = on_configured_early = on_configured
