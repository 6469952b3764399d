"""What the parts of one partition share: its log, its role, its replicas, and the checks that come before every request.

`Partition` is this context and its parts (`appending`, `reading`, `leading`, `following`, `flushing`, `compaction`). Each part
holds the context, and nothing of the other parts.
"""

from dataclasses import dataclass
from uuid import UUID

from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.metadata.image import NO_LEADER
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch, NodeId, Offset, PartitionEpoch, TopicPartition

from .log.log import Log
from .log.recovery import Damage, RecoveryReport
from .log.rolling import roll_after_ms
from .log.scan import DamagedBatch
from .replica import ReplicaCore
from .results import Diverging, Role


@dataclass(frozen=True, slots=True)
class PartitionSettings:
    """The settings that all partitions of a node share."""

    replica_lag_time_max_s: float = 10.0
    isr_proposal_timeout_s: float = 5.0  # without an answer, another in-sync set may be proposed
    checkpoint_interval_bytes: int = 16 << 20
    producer_id_expiration_s: float = 86_400.0
    producers_max: int = 10_000  # known at once; the least recently active one is forgotten first
    fsync: bool = True  # False: acknowledge what the operating system has, as Kafka does by default
    caches_followers: bool = False  # True: synced records of followers stay in the page cache
    opened_at_once_max: int = 100  # partitions; then the node does other work
    decompressed_bytes_max: int = 64 << 20  # of one batch whose records are read


class PartitionContext:
    """Not safe from several threads."""

    def __init__(
        self,
        tp: TopicPartition,
        topic_id: UUID,
        *,
        node_id: NodeId,
        log: Log,
        config: TopicConfig,
        settings: PartitionSettings,
        recovery: RecoveryReport,
        damage: Damage | None,
        wall_ms: int,
    ) -> None:
        self.tp = tp
        self.topic_id = topic_id
        self.node_id = node_id
        self.role = Role.OFFLINE
        self.leader_id: NodeId = NO_LEADER
        self.partition_epoch: PartitionEpoch = -1
        self.recovery = recovery
        self.damage = damage
        self.log = log
        self.config = config
        self.settings = settings
        self.is_closed = False
        self.is_retired = False  # it is about to be closed or deleted
        self.wall_ms = wall_ms  # the newest wall time that a caller has given
        self.synced_offset = recovery.log_end_offset
        self.synced_log_start_offset = log.start_offset  # the log start that this replica's disk has
        self.is_matched = False  # as a follower: the leader, now connected, has found this log to be a prefix of its own
        self.has_consumers = False  # as a follower: one has read here in this leader epoch (KIP-392)
        self.flush_limit = 0  # the running flush proves nothing above this offset; a truncation lowers it
        self.replica = ReplicaCore(
            node_id,
            lag_time_max_s=settings.replica_lag_time_max_s,
            proposal_timeout_s=settings.isr_proposal_timeout_s,
            min_insync_replicas=config.min_insync_replicas,
            log_end_offset=recovery.log_end_offset,
            flushed_offset=recovery.log_end_offset,
            high_watermark=recovery.high_watermark,
        )

    # --- replicas

    @property
    def leader_epoch(self) -> LeaderEpoch:
        return self.replica.leader_epoch

    @property
    def replicas(self) -> tuple[NodeId, ...]:
        return self.replica.replicas

    @property
    def isr(self) -> tuple[NodeId, ...]:
        return self.replica.isr

    @property
    def min_insync_replicas(self) -> int:
        """As configured, but no more than there are replicas."""
        return self.replica.min_insync_replicas

    # --- offsets

    @property
    def high_watermark(self) -> Offset:
        """Every record below this offset is on the disks of the whole in-sync set."""
        return self.replica.high_watermark

    @property
    def knows_committed(self) -> bool:
        """False on a leader that may not know yet how far its predecessor had committed."""
        return self.replica.knows_committed

    @property
    def last_stable_offset(self) -> Offset:
        """Below it no transaction is open, and none has ended in a way that could still change."""
        high_watermark = self.replica.high_watermark
        first = self.first_unstable_offset
        return high_watermark if first is None else min(high_watermark, max(first, self.log.start_offset))

    @property
    def first_unstable_offset(self) -> Offset | None:
        """The first offset of a transaction that is open, or whose marker is not committed. None if there is none."""
        transactions = self.log.producers.transactions
        return transactions.first_unstable(self.replica.high_watermark) if transactions else None

    @property
    def flushed_offset(self) -> Offset:
        """The end of what this replica has synced, or merely written if `fsync` is off."""
        return self.replica.flushed_offset

    @property
    def log_end_offset(self) -> Offset:
        return self.log.end_offset

    @property
    def log_start_offset(self) -> Offset:
        return self.log.start_offset

    # --- checks

    def check_leads(self, leader_epoch: LeaderEpoch = -1) -> None:
        """Raises NOT_LEADER_OR_FOLLOWER, or the error for a wrong `leader_epoch`. With -1 the epoch is not checked."""
        if self.role is not Role.LEADER:
            raise ClusterError(
                ErrorCode.not_leader_or_follower, f"{self.tp}: node {self.node_id} does not lead it, node {self.leader_id} does"
            )
        if leader_epoch >= 0:
            self.check_epoch(leader_epoch)

    def check_epoch(self, leader_epoch: LeaderEpoch) -> None:
        held = self.replica.leader_epoch
        if leader_epoch != held:
            code = ErrorCode.fenced_leader_epoch if leader_epoch < held else ErrorCode.unknown_leader_epoch
            raise ClusterError(code, f"{self.tp}: leader epoch {leader_epoch}, it is {held} here")

    def check_sound(self) -> None:
        if self.damage is not None:
            raise ClusterError(
                ErrorCode.kafka_storage_error, f"{self.tp}: damaged at offset {self.damage.offset}: {self.damage.reason}"
            )

    def divergence(self, last_epoch: LeaderEpoch, end_offset: Offset) -> Diverging | None:
        """Where a log that ends at `end_offset` with a record of `last_epoch` diverges from this one."""
        if last_epoch < 0:
            return None
        self.check_sound()
        epoch, own_end = self.log.epochs.end_of(last_epoch, self.log.end_offset)
        return Diverging(epoch, own_end) if epoch < last_epoch or own_end < end_offset else None

    # --- what several parts do to the log

    def after_append(self, now: float) -> None:
        self.replica.on_appended(self.log.end_offset, now)
        if not self.settings.fsync:
            self.replica.on_flushed(self.log.end_offset)

    def note_damage(self, bad: DamagedBatch) -> ClusterError:
        """Record the damage. Returns the error for the request that found it."""
        if self.damage is None or bad.offset < self.damage.offset:
            self.damage = Damage(bad.offset, bad.reason)
        return ClusterError(ErrorCode.kafka_storage_error, f"{self.tp}: {bad.reason}")

    def truncate(self, offset: Offset, *, at_damage: bool = False) -> None:
        """Raises DamagedBatch, before the truncation or after it."""
        try:
            self.log.truncate(offset, self.wall_ms, at_damage=at_damage)
        finally:
            end = self.log.end_offset
            self.flush_limit = min(self.flush_limit, end)
            self.synced_offset = min(self.synced_offset, end)
            self.replica.on_truncated(end)

    def raise_start(self, offset: Offset) -> Offset:
        """Delete the segments below `offset`; returns how many."""
        log = self.log
        # A segment below the log start could not be deleted while it was active. It may have been rolled since.
        is_overdue = offset == log.start_offset and len(log.segments) > 1 and log.segments[0].next_offset <= offset
        return log.raise_start(offset) if offset > log.start_offset or is_overdue else 0

    def roll_if_due(self, wall_ms: int) -> None:
        self.wall_ms = wall_ms
        active = self.log.active
        if active.size > 0 and wall_ms - active.created_ms >= roll_after_ms(active, self.config, self.log.directory):
            self.log.roll(wall_ms)
