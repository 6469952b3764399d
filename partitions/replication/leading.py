"""The leader's side of replication, where it needs the log or the status as well as `ReplicaCore`."""

from msgspec.structs import replace

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch, NodeId, Offset

from ..log.log import Log
from ..remote.retention import may_skip_uploaded
from ..remote.tier import Tier
from ..results import DivergingEpoch, EarlierState, FollowerPosition, OutOfRange, Refusal, UncomparedEpoch
from ..status import ReplicaStatus
from . import purges
from .replica import ReplicaCore


class Leader:
    """The leader's side of one partition: it checks the followers' positions, and records their acknowledgments.

    The partition owns it.
    """

    def __init__(self, status: ReplicaStatus, log: Log, replica: ReplicaCore, tier: Tier) -> None:
        self._status = status
        self._log = log
        self._replica = replica
        self._tier = tier

    @property
    def low_watermark(self) -> Offset:
        """The smallest log start offset on the disks of the ISR, or -1. Records below it are deleted permanently."""
        return self._replica.low_watermark(self._log.durable.start_offset)

    def on_position(self, follower: NodeId, position: FollowerPosition, now: float) -> Refusal | None:
        """Check a follower's position against this log. Return None if it may fetch from there, or else what it must do first.

        An accepted position may advance the high watermark. Raises ClusterError if the follower names another leader epoch, or is
        not a replica.
        """
        status = self._status
        log = self._log
        status.check_leads(-1)
        status.check_epoch(position.leader_epoch)
        status.check_undamaged()
        if follower not in self._replica.replicas or follower == status.node_id:
            raise ClusterError(ErrorCode.replica_not_available, f"{status.tp}: node {follower} is no replica of it")
        if self._replica.are_commits_held:
            raise ClusterError(ErrorCode.leader_not_available, f"{status.tp}: node {status.node_id} is giving up its leadership")
        if not 0 <= position.flushed_offset <= position.fetch_offset:
            raise ClusterError(
                ErrorCode.invalid_request,
                f"{status.tp}: the flushed offset {position.flushed_offset} is not between 0 and {position.fetch_offset}",
            )
        if (uncompared := self.uncompared_epoch_for(position)) is not None:
            return uncompared
        if position.fetch_offset < log.local_start_offset:
            return OutOfRange(self._start_of_new_replica(follower))
        if position.fetch_offset == 0 and (offset := self._start_of_new_replica(follower)):
            return OutOfRange(offset)
        diverging = log.divergence(position.last_epoch, position.fetch_offset) or self._misplaced(position)  # rule 1
        if diverging is not None:
            confirmed_epoch = self._replica.confirmed_epoch
            return replace(diverging, confirmed_epoch=position.leader_epoch if confirmed_epoch is None else confirmed_epoch)
        if position.fetch_offset > log.end_offset:
            return OutOfRange(log.local_start_offset)
        if (purged := purges.missed_by(position, log)) is not None:
            self._replica.on_copy_due(follower)
            return purged
        if (earlier := self._earlier_state(position)) is not None:
            return earlier  # first, because the position could make it eligible as a leader
        self._replica.on_position(follower, position.flushed_offset, now, log_start_offset=position.log_start_offset)
        return None

    def uncompared_epoch_for(self, position: FollowerPosition) -> UncomparedEpoch | None:
        """Return this log's `uncompared_epoch` if the follower has yet to learn it. It needs that before it truncates."""
        if position.leader_epoch == self._replica.leader_epoch and position.uncompared_epoch < self._log.uncompared_epoch:
            return UncomparedEpoch(self._log.uncompared_epoch)
        return None

    def on_acknowledged(self, follower: NodeId, leader_epoch: LeaderEpoch, flushed_offset: Offset, now: float) -> None:
        """Record that a follower has synced its log up to `flushed_offset`. The high watermark may advance.

        It is ignored if this replica is damaged, or does not lead in `leader_epoch`.
        """
        if self._status.damage is None:
            self._replica.on_acknowledged(follower, leader_epoch, flushed_offset, now)

    def allow_truncation(self, follower: NodeId, leader_epoch: LeaderEpoch) -> bool:
        """Handle a damaged follower's request to truncate its log, and return whether it may do so now.

        It may not while it counts as a member of the ISR or the ELR, or while this log is damaged too, and so may be unable to
        replace the truncated records. It can rejoin only after it has sent a new position.
        """
        self._status.check_leads(-1)
        self._status.check_epoch(leader_epoch)
        return follower not in self._status.elr and self._replica.allow_truncation(follower) and self._status.damage is None

    def isr_wanted(self, now: float) -> tuple[NodeId, ...] | None:
        """Return the ISR to propose to the controller, or None.

        It is None if no change is needed, a proposal is pending, or this replica is damaged, does not lead, or may be incomplete.
        """
        if self._status.damage is not None or self._replica.may_be_incomplete:
            return None
        return self._replica.isr_wanted(now, log_start_offset=self._log.start_offset)

    def _earlier_state(self, position: FollowerPosition) -> EarlierState | None:
        """Return the next page of the state that a follower cannot learn from records, or None if it needs none."""
        for lacked in position.lacked_state:
            state = self._log.derived.transferred.get(lacked.part)
            earlier = None if state is None else state.earlier_state(lacked, position.fetch_offset)
            if earlier is not None:
                return earlier
        return None

    def _start_of_new_replica(self, follower: NodeId) -> Offset:
        """Return the offset at which a follower restarts its log. It may skip what is in the object store (KIP-1023)."""
        skips = follower not in self._replica.effective_isr and may_skip_uploaded(self._log.config)
        kept_from = self._tier.kept_from(self._replica.high_watermark)
        return max(self._log.local_start_offset, min(self._tier.end_offset, kept_from) if skips else 0)

    def _misplaced(self, position: FollowerPosition) -> DivergingEpoch | None:
        """Return a divergence if the follower's last record has a higher leader epoch than this log has at that offset.

        The epoch field of the follower's batch is then damaged; no CRC covers that field.
        """
        epochs = self._log.epochs
        epoch = epochs.epoch_at(position.fetch_offset - 1)
        if not 0 <= epoch < position.last_epoch or position.fetch_offset > self._log.end_offset:
            return None
        return DivergingEpoch(*epochs.end_of(epoch, self._log.end_offset))
