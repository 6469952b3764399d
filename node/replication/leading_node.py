"""Connects the leader's core of one replication stream with the rest of this node."""

import logging
from collections.abc import Callable

from quorumlog.partitions.partition import Partition
from quorumlog.partitions.replication.stream.progress import Progress
from quorumlog.partitions.replication.stream.token_bucket import TokenBucket
from quorumlog.partitions.results import CacheMiss, FollowerPosition
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import BrokerEpoch, NodeId, TopicIdPartition

from .catching_up.throttle import Throttle
from .cold_reads import ColdQueue
from .replicas import Replicas
from .senders import Senders

logger = logging.getLogger("quorumlog.node.replication.sender")  # one name for this side of the stream


class LeadingNode[Sender]:
    """Implements `LeaderNode` for the stream to one follower. That stream's `sender` owns it, and runs `cold_reads`."""

    def __init__(
        self,
        follower: NodeId,
        replicas: Replicas,
        throttle: Throttle,
        senders: Senders[Sender],
        sender: Sender,
        *,
        on_prefetched: Callable[[Progress], None],
    ) -> None:
        self.node_id = replicas.node_id
        self.acknowledgment_listeners = replicas.effects.acknowledgment_listeners
        self.on_committed = replicas.effects.perform_commits
        self.on_changed = replicas.effects.perform_round
        self.cold_reads = ColdQueue(replicas.cold_reads, on_prefetched)
        self._follower = follower
        self._replicas = replicas
        self._throttle = throttle
        self._senders = senders
        self._sender = sender

    def find(self, key: TopicIdPartition) -> Partition | None:
        return self._replicas.find(key)

    def compare_logs(self, partition: Partition, broker_epoch: BrokerEpoch, position: FollowerPosition) -> None:
        self._replicas.log_comparisons.compare(partition, self._follower, broker_epoch, position)

    def throttle_of(self, partition: Partition, now: float) -> TokenBucket | None:
        return self._throttle.bucket_for(partition, self._follower, now)

    def has_stream_of(self, partition: Partition) -> bool:
        return bool(self._senders.to(self._follower, partition))

    def prefetch(self, progress: Progress, miss: CacheMiss) -> None:
        self.cold_reads.add(progress, miss, progress.prefetched)

    def on_started(self, progress: Progress) -> None:
        self._senders.add(progress.partition, self._sender, self._follower)

    def on_dropped(self, progress: Progress) -> None:
        self.cold_reads.discard(progress)
        self._senders.remove(progress.partition, self._sender)

    def on_refused(self, error: ClusterError) -> None:
        logger.debug("node %d cannot follow: %s", self._follower, error)  # the follower logs one line for all

    def on_unreadable(self, partition: Partition, error: ClusterError) -> None:
        logger.warning("cannot send %s to node %d: %s", partition.tp, self._follower, error)

    def count_sent(self, size: int) -> None:
        """Count bytes of records that are sent to the follower."""
        if size:
            self._senders.sent_bytes[self._follower] += size
