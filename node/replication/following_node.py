"""Connects the follower's core of one replication stream with the rest of this node."""

import logging
from collections.abc import Callable

from quorumlog.metadata.internal_topics import is_internal
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.replication.following import MustSaveRecords
from quorumlog.partitions.replication.stream.token_bucket import TokenBucket
from quorumlog.partitions.results import DivergingEpoch, OutOfRange, Refusal
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import BrokerEpoch, NodeId

from ..summaries import LogSummary
from .catching_up.throttle import Throttle
from .replicas import Replicas

logger = logging.getLogger("quorumlog.node.replication.receiver")  # one name for this side of the stream


class FollowingNode:
    """Implements `FollowerNode` for the stream to one leader. `FollowerSide` explains the functions that it gets."""

    def __init__(
        self,
        leader: NodeId,
        replicas: Replicas,
        throttle: Throttle,
        *,
        broker_epoch: Callable[[], BrokerEpoch],
        take_room: Callable[[int], bool],
        has_last_room: Callable[[], bool],
    ) -> None:
        self.awaited_by_readers = replicas.reads.callbacks
        self.on_appended = replicas.effects.perform_fetched
        self.on_changed = replicas.effects.perform_round
        self._leader = leader
        self._replicas = replicas
        self._effects = replicas.effects
        self._throttle = throttle
        self._broker_epoch = broker_epoch
        self._take_room = take_room
        self._has_last_room = has_last_room
        self._summary = LogSummary(logger)  # of the refusals in the message that is being read

    def broker_epoch(self) -> BrokerEpoch:
        return self._broker_epoch()

    def has_room_for(self, partition: Partition) -> bool:
        """Return whether the free disk space permits the partition to receive records.

        Records of internal topics may use the reserve, because groups cannot work without them.
        """
        return self._has_last_room() if is_internal(partition.tp.topic) else self._take_room(0)

    def take_room(self, size: int) -> bool:
        self._replicas.received_bytes += size
        return self._take_room(size)

    def throttle_of(self, partition: Partition, now: float) -> TokenBucket | None:
        return self._throttle.bucket_for(partition, self._replicas.node_id, now)

    def on_refused(self, partition: Partition, reason: Refusal | int) -> None:
        match reason:
            case DivergingEpoch():
                log_format = "%s: log cut to offset %d to match the leader"
                self._summary.add([("cuts", "to match their leader")], log_format, partition.tp, partition.log_end_offset)
            case OutOfRange(log_start_offset=offset):
                log_format = "%s: behind the leader's log start, begins again at %d"
                self._summary.add([("begins", "again at their leader's log start")], log_format, partition.tp, offset)
            case int(error_code):
                if error_code != ErrorCode.unknown_leader_epoch:  # with that code, the leader's metadata is late
                    self._replicas.leader_changes.on_refused(partition)
                error_name = _name_of(error_code)
                kind = (f"node {self._leader} refused", f"({error_name})")
                self._summary.add([kind], "%s: node %d refused: %s", partition.tp, self._leader, error_name)
            case _:
                pass

    def on_sections_handled(self) -> None:
        if self._summary.is_due:
            self._summary.log()
            self._summary = LogSummary(logger)

    def on_unusable(self, partition: Partition, error: ClusterError) -> None:
        logger.warning("%s: cannot take what node %d sent: %s", partition.tp, self._leader, error)

    def on_diverged(self, partition: Partition, divergence: MustSaveRecords) -> None:
        self._effects.diverged(partition, divergence.offset, may_be_committed=divergence.may_be_committed)

    def on_repaired(self, partition: Partition) -> None:
        if partition.damage is None:
            logger.warning("%s: truncated to offset %d; fetching again", partition.tp, partition.log_end_offset)
        self._effects.perform(partition)
        self._effects.follow_again(partition)

    def on_leader_lost(self, partition: Partition) -> None:
        self._replicas.reads.wake(partition.tp)

    def open_again(self, partition: Partition) -> None:
        self._replicas.open_again(partition)


def _name_of(error_code: int) -> str:
    """Return the name of an error code, or its number if only a later version of the leader knows it."""
    try:
        return ErrorCode(error_code).name
    except ValueError:
        return f"error {error_code}"
