"""Reports damaged replicas to the controller, and truncates those that `RangeRepairs` cannot repair in place.

damage -> reported by `IsrUpdates` -> out of the ISR -> cleared by `RangeRepairs`: it has no last copy beyond the damage
       -> a request to the leader -> it answers INELIGIBLE_REPLICA -> truncated at the damage -> fetched again
"""

import asyncio
import logging
from typing import NoReturn

from quorumlog.metadata.image import Image, PartitionState
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.results import Damage
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch, NodeId

from .effects import Effects, PartitionListener

logger = logging.getLogger(__name__)

POSTPONED_S = 3.0  # at most, for the other replicas to fill a gap before valid batches; the node stays fenced meanwhile


class Repairs(PartitionListener):
    """The coordinator of the repairs of damaged replicas on this node. `Replicas` owns it, and gives it each new image."""

    def __init__(self, node_id: NodeId, effects: Effects) -> None:
        self.image: Image | None = None
        self.unreported: dict[Partition, None] = {}
        """Damaged partitions that `IsrUpdates` has yet to report to the controller."""
        self.postponed: set[Partition] = set()
        """The partitions in `unreported` whose report waits for a repair.

        The controller could otherwise elect one with a torn tail, and so truncate it, or take the last reachable ones out of
        the ELR.
        """
        self._node_id = node_id
        self._effects = effects
        self._reported: dict[Partition, Damage] = {}
        self._refused: set[Partition] = set()  # the controller has not excluded them after a report
        self._cleared: dict[Partition, tuple[Damage, LeaderEpoch]] = {}  # a truncation there, in that epoch, loses nothing
        self._requested: set[Partition] = set()  # their leaders have a request: may the log be truncated?
        effects.subscribe(self)

    def on_damaged(self, partition: Partition) -> None:
        """Repair this replica, or report once that it must not count as complete."""
        damage = partition.damage
        assert damage is not None, partition.tp
        if (damage.is_certain or damage.hides_batches) and self._is_in_elr(partition):
            # A leader may stop waiting for this log before it is repaired.
            partition.follower.note_missed_comparison(partition.leader_epoch)
        if self.may_repair(partition):
            self._reported.pop(partition, None)  # if it counts as complete again, the damage is reported again
            if self.is_cleared(partition):
                self._begin(partition)
        elif self._reported.get(partition) != damage:
            self._reported[partition] = damage
            self.unreported[partition] = None
            may_stay_eligible = damage.is_certain and damage.last_committed is None and partition.role is ReplicaRole.OFFLINE
            if (damage.hides_batches or (may_stay_eligible and partition.log.is_cut_short)) and partition not in self._refused:
                self.postponed.add(partition)
                asyncio.get_running_loop().call_later(POSTPONED_S, self.postponed.discard, partition)
            problem = "is damaged at" if damage.is_certain else "may have lost records from"
            logger.error("%s %s offset %s: %s", partition.tp, problem, damage.offset, damage.reason)

    def on_refused(self, partition: Partition) -> None:
        """Report the damage again, after the controller has refused to exclude the replica.

        No other replica had all committed records then, but one may have them by now.
        """
        if not partition.status.is_retired:
            self._refused.add(partition)
        self._reported.pop(partition, None)
        self._effects.perform(partition)

    def on_released(self, partition: Partition) -> bool:
        """Truncate the damaged replica, now that its leader has permitted it. Return True if it was truncated.

        The leader does not count this replica until it sends a new position.
        """
        if not self.may_repair(partition) or not self.is_cleared(partition):
            return False
        self._repair(partition)
        return True

    def release_follower(self, partition: Partition, follower: NodeId, leader_epoch: LeaderEpoch) -> NoReturn:
        """Answer a damaged follower of a partition led here.

        Raises INELIGIBLE_REPLICA if nobody counts it as complete, so that it may truncate its log; else KAFKA_STORAGE_ERROR,
        after which it repeats the request.
        """
        state = self._state_of(partition)
        is_eligible = state is None or follower in state.elr
        if not is_eligible and partition.leader.allow_truncation(follower, leader_epoch):
            raise ClusterError(
                ErrorCode.ineligible_replica, f"{partition.tp}: node {follower} is damaged, and may truncate its log"
            )
        raise ClusterError(ErrorCode.kafka_storage_error, f"{partition.tp}: node {follower} is damaged, and counts as complete")

    def may_repair(self, partition: Partition) -> bool:
        """Return whether the controller lets this replica be truncated: it is a follower, and neither in the ISR nor the ELR."""
        state = self._state_of(partition)
        if state is None or (state.topic_id, state.partition_epoch) != (partition.topic_id, partition.partition_epoch):
            return False
        return partition.role is ReplicaRole.FOLLOWER and self._node_id not in (*state.isr, *state.elr)

    def clear_for_truncation(self, partition: Partition, damage: Damage, leader_epoch: LeaderEpoch) -> None:
        """Record that the leader of this epoch has all valid batches beyond the damage, and begin the truncation."""
        if not partition.status.is_retired:
            self._cleared[partition] = damage, leader_epoch
            self._requested.discard(partition)
            self._effects.perform(partition)

    def is_cleared(self, partition: Partition) -> bool:
        return self._cleared.get(partition) == (partition.damage, partition.leader_epoch)

    def other_complete_replicas(self, partition: Partition) -> list[NodeId]:
        """Return the other members of the ISR and the ELR."""
        state = self._state_of(partition)
        return [] if state is None else [node for node in (*state.isr, *state.elr) if node != self._node_id]

    @property
    def led_count(self) -> int:
        """The number of damaged partitions that this node leads. They refuse records."""
        return sum(partition.damage is not None and partition.role is ReplicaRole.LEADER for partition in self._reported)

    def forget(self, partition: Partition) -> None:
        """Drop the repair state of a partition that leaves this node."""
        self._requested.discard(partition)
        self._refused.discard(partition)
        self.postponed.discard(partition)
        self._cleared.pop(partition, None)
        self._reported.pop(partition, None)
        self.unreported.pop(partition, None)

    # --- inside

    def _state_of(self, partition: Partition) -> PartitionState | None:
        return None if self.image is None else self.image.partition(partition.tp.topic, partition.tp.partition)

    def _is_in_elr(self, partition: Partition) -> bool:
        state = self._state_of(partition)
        return state is not None and self._node_id in state.elr and not partition.status.is_retired

    def _begin(self, partition: Partition) -> None:
        """Request the leader's permission to truncate.

        By the position that the leader knows, this replica may be about to join the ISR.
        """
        if partition not in self._requested:
            self._requested.add(partition)
            self._effects.follow_again(partition)  # with a position that says that it is damaged

    def _repair(self, partition: Partition) -> None:
        partition.follower.repair()
        self._requested.discard(partition)
        del self._cleared[partition]
        if partition.damage is None:
            logger.warning("%s: truncated at the damage, to offset %d; fetching again", partition.tp, partition.log_end_offset)
        self._effects.perform(partition)
        self._effects.follow_again(partition)
