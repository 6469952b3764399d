"""The role and the damage of a partition on this node, and the checks that come before each request. No I/O.

    OFFLINE <-> LEADER <-> FOLLOWER      begin_epoch
    any role -> OFFLINE for good         retire, then close
    the states of `repair/health.py`     note_corruption, note_damage, take_damage, on_event, and new metadata
    a follower: unmatched <-> matched    on_matched, on_leader_lost

Only these transitions change the fields.
"""

from quorumlog.metadata.image import NO_LEADER, PartitionState, TornTail
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch, NodeId, Offset, PartitionEpoch, TopicPartition

from .log.scan import DamagedBatch
from .repair.health import DamageKind, Event, Health, Step, after, initial_health, next_step
from .replication.replica import ReplicaCore
from .results import FOLLOWER, LEADER, Damage, ReplicaRole


class ReplicaStatus:
    """The role, leader and damage of one partition on this node, with the checks that requests must pass.

    The partition owns it, and its parts share it.
    """

    def __init__(self, tp: TopicPartition, replica: ReplicaCore, damage: Damage | None) -> None:
        self.tp = tp
        self.node_id = replica.node_id
        self._replica = replica
        self.role = ReplicaRole.OFFLINE
        self.leader_id: NodeId = NO_LEADER
        self.partition_epoch: PartitionEpoch = -1  # of the last metadata that was applied; it only rises
        self.unclean_epoch: LeaderEpoch = 0  # the leader may lack committed records of earlier epochs than this one
        self.state: PartitionState | None = None  # the last metadata that was applied
        self.health = initial_health(None if damage is None else damage.kind)
        self.damage = damage  # the damage with the lowest known offset; None if the log is valid
        # The reads that have met an invalid batch, until the repair takes them: the last one for each segment's base offset.
        self.failed_reads: dict[Offset, Damage] = {}
        self.is_retired = False  # it is about to be closed or deleted
        self.is_closed = False
        # As a follower, in this leader epoch:
        self.is_matched = False  # the leader, now connected, has found this log to be a prefix of its own
        self.has_fetched = False  # batches from the leader were appended
        self.has_consumers = False  # a consumer has read from this replica (KIP-392)

    def role_in(self, state: PartitionState) -> ReplicaRole:
        """Return the role that this metadata gives to this node."""
        if state.leader == self.node_id:
            return LEADER
        if state.leader == NO_LEADER or self.node_id not in state.replicas:
            return ReplicaRole.OFFLINE
        return FOLLOWER

    @property
    def elr(self) -> tuple[NodeId, ...]:
        return () if self.state is None else self.state.elr

    @property
    def other_complete_replicas(self) -> list[NodeId]:
        """The other members of the ISR and the ELR."""
        return [node for node in (*self._replica.isr, *self.elr) if node != self.node_id]

    @property
    def repair_step(self) -> Step:
        """The next step of this replica's repair."""
        return next_step(self.health, None if self.damage is None else self.damage.kind, has_leader=self.role is FOLLOWER)

    @property
    def may_miss_comparison(self) -> bool:
        """Whether a leader may stop waiting for this eligible log before it is repaired. Any power cut can leave a torn tail."""
        return self.damage is not None and self.damage.kind is not DamageKind.TORN_TAIL and self.node_id in self.elr

    def torn_tail(self, last_epoch: LeaderEpoch) -> TornTail | None:
        """Return the end with which this damaged log competes for the leadership, or None if it is certainly incomplete."""
        damage = self.damage
        if damage is not None and not damage.is_certain:
            return TornTail(self.node_id, last_epoch, self._replica.log_end_offset)
        if damage is not None and damage.last_committed is not None and self.role is not LEADER:
            if damage.offset > damage.last_committed.offset:  # the hole is behind the last record known to be committed
                return TornTail(self.node_id, last_epoch, self._replica.log_end_offset)
            # Otherwise the log competes as if it ended just before that record. It loses against every replica that has the
            # record. Its later records do not count: they may be uncommitted, and a leader with a hole refuses records.
            return TornTail(self.node_id, damage.last_committed.leader_epoch, damage.last_committed.offset)
        return None

    # --- transitions

    def on_event(self, event: Event) -> None:
        """Change the replica's health as the table of `repair/health.py` says."""
        self.health = after(self.health, event)

    def continue_epoch(self, state: PartitionState, now: float) -> None:
        """Apply a change of the replicas or the ISR within the same leader epoch. The high watermark may advance."""
        self.partition_epoch = state.partition_epoch
        self._replica.set_isr(replicas=state.replicas, isr=state.isr, adding=state.adding, now=now)
        self.state = state
        self._note_membership()

    def begin_epoch(self, state: PartitionState, now: float) -> None:
        """Switch to the role and leader epoch in this metadata. The high watermark may advance."""
        self.role = self.role_in(state)
        self.leader_id = state.leader
        self.unclean_epoch = state.unclean_epoch
        self.partition_epoch = state.partition_epoch
        self.is_matched = self.has_fetched = self.has_consumers = False
        if self.role is LEADER:
            self._replica.lead(
                leader_epoch=state.leader_epoch, replicas=state.replicas, isr=state.isr, adding=state.adding, now=now
            )
        else:
            self._replica.follow(leader_epoch=state.leader_epoch, replicas=state.replicas, isr=state.isr)
        self.state = state
        if self.damage is not None:
            self.on_event(Event.EPOCH_BEGUN)
            self._note_membership()
            if self.damage.is_certain and self.role is not ReplicaRole.OFFLINE:  # a leader may be waiting for this replica
                self.on_event(Event.PATCH_FAILED)

    def _note_membership(self) -> None:
        """Tell the health of a damaged replica whether the metadata counts it as complete."""
        if self.damage is not None and self.state is not None:
            self.on_event(Event.INCLUDED if self.node_id in (*self.state.isr, *self.state.elr) else Event.EXCLUDED)

    def on_matched(self) -> None:
        """Record that the leader has found this follower's log to be a prefix of its own."""
        self.is_matched = True

    def on_fetched(self) -> None:
        """Record that this follower has appended batches from the leader in this epoch."""
        self.has_fetched = True

    def on_consumed(self) -> None:
        """Record that a consumer has read from this follower."""
        self.has_consumers = True

    def on_leader_lost(self) -> None:
        """Record that the stream from the leader has ended. This follower serves no consumers until its log is matched again."""
        self.is_matched = False

    def note_corruption(self, damaged_batch: DamagedBatch) -> ClusterError:
        """Record that a read has met an invalid batch, and return the error for the caller to raise.

        The replica continues to work, because all that it has derived from the batch is still known.
        """
        self.failed_reads[damaged_batch.segment.base_offset] = Damage(damaged_batch.offset, damaged_batch.reason)
        self.on_event(Event.READ_FAILED)
        return ClusterError(ErrorCode.kafka_storage_error, f"{self.tp}: {damaged_batch.reason}")

    def take_corruption(self) -> dict[Offset, Damage]:
        """Return and forget the reads that have met an invalid batch, by the base offset of their segment."""
        failed_reads, self.failed_reads = self.failed_reads, {}
        return failed_reads

    def note_damage(self, damaged_batch: Damage | DamagedBatch) -> ClusterError:
        """Mark the replica as damaged from the offset of `damaged_batch` on, and return the error for the caller to raise.

        It then neither accepts nor fetches records, until it is truncated there.
        Damage that is already known at the same or a lower offset is kept instead.
        """
        if self.damage is None or damaged_batch.offset < self.damage.offset:
            self.damage = (
                damaged_batch if isinstance(damaged_batch, Damage) else Damage(damaged_batch.offset, damaged_batch.reason)
            )
            self.on_event(Event.DAMAGE_FOUND)
            self._note_membership()
        return ClusterError(ErrorCode.kafka_storage_error, f"{self.tp}: {damaged_batch.reason}")

    def take_damage(self, event: Event) -> Damage:
        """Return the recorded damage, and clear it. The event must make the replica healthy, and the caller must act on it."""
        assert self.damage is not None and after(self.health, event) is Health.HEALTHY, (self.tp, self.health, event)
        self.on_event(event)
        damage = self.damage
        self.damage = None
        return damage

    def retire(self) -> None:
        """Take the partition offline permanently, so that it refuses all further requests."""
        self.role = ReplicaRole.OFFLINE
        self.leader_id = NO_LEADER
        self.is_retired = True

    def close(self) -> None:
        self.retire()
        self.is_closed = True

    # --- checks; all raise ClusterError

    def check_leads(self, leader_epoch: LeaderEpoch = -1) -> None:
        """Raise ClusterError unless this node leads the partition in `leader_epoch`. With -1, any epoch is accepted."""
        if self.role is not LEADER:
            raise ClusterError(
                ErrorCode.not_leader_or_follower, f"{self.tp}: node {self.node_id} does not lead it, node {self.leader_id} does"
            )
        if leader_epoch >= 0 and leader_epoch != self._replica.leader_epoch:
            raise self._wrong_epoch(leader_epoch)

    def check_client_epoch(self, leader_epoch: LeaderEpoch) -> None:
        """Raise ClusterError if a client names another leader epoch than that of this leader or follower. -1 names none.

        Kafka checks this before the role, so that the client learns whether its own metadata or the node's is older.
        """
        if leader_epoch >= 0 and self.role is not ReplicaRole.OFFLINE:
            self.check_epoch(leader_epoch)

    def check_follows(self, leader_epoch: LeaderEpoch) -> None:
        """Raise ClusterError unless this node is a follower in `leader_epoch`, and its log is undamaged."""
        if self.role is not FOLLOWER:
            raise ClusterError(
                ErrorCode.not_leader_or_follower, f"{self.tp}: node {self.node_id} is {self.role.value}, not a follower"
            )
        if leader_epoch != self._replica.leader_epoch or self.damage is not None:
            self.check_epoch(leader_epoch)
            self.check_undamaged()

    def check_epoch(self, leader_epoch: LeaderEpoch) -> None:
        """Raise FENCED_LEADER_EPOCH if `leader_epoch` is older than the current one, or UNKNOWN_LEADER_EPOCH if it is newer."""
        if leader_epoch != self._replica.leader_epoch:
            raise self._wrong_epoch(leader_epoch)

    def _wrong_epoch(self, leader_epoch: LeaderEpoch) -> ClusterError:
        current = self._replica.leader_epoch
        code = ErrorCode.fenced_leader_epoch if leader_epoch < current else ErrorCode.unknown_leader_epoch
        return ClusterError(code, f"{self.tp}: the request has leader epoch {leader_epoch}, but this node has {current}")

    def check_undamaged(self) -> None:
        """Raise KAFKA_STORAGE_ERROR if the log is damaged, or has an invalid end that a crash may have left."""
        if self.damage is not None:
            raise ClusterError(
                ErrorCode.kafka_storage_error, f"{self.tp}: damaged at offset {self.damage.offset}: {self.damage.reason}"
            )

    def check_knows_log_end(self) -> None:
        """Raise a retriable error if committed records may exist beyond this log's end, so that no consumer resets its offset."""
        self.check_undamaged()
        if self._replica.may_be_incomplete:
            raise ClusterError(ErrorCode.not_leader_or_follower, f"{self.tp}: another replica may have a more complete log")
