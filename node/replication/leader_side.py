"""The leader's end of replication: one `ReplicaSender` for the stream of each following node.

`LeaderSide` passes on to the senders what the partitions report: appended batches, new high watermarks and log starts, new
roles.
"""

from collections.abc import Callable, Collection

from quorumlog.host.ports import Clock, PeerStream
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.replication.stream.outgoing_rounds import unpinned
from quorumlog.partitions.replication.stream.progress import CAUGHT_UP
from quorumlog.wire.ids import BrokerEpoch, NodeId

from .catching_up.throttle import Throttle
from .effects import AppendedBatches, PartitionListener
from .replicas import Replicas
from .sender import ReplicaSender
from .senders import Senders


class LeaderSide(PartitionListener):
    """The leader's end of replication on this node: it serves all followers' streams, and passes changes to them.

    The node owns it.
    """

    def __init__(self, replicas: Replicas, *, clock: Clock, message_bytes: int, has_readers: bool = False) -> None:
        """Subscribe to the changes of the partitions.

        `has_readers` says that consumers may read from followers (KIP-392), which then need each high watermark soon.
        """
        senders: Senders[ReplicaSender] = Senders()
        self._senders = senders
        throttle = Throttle("leader", replicas)
        self._new_sender: Callable[[PeerStream], ReplicaSender] = lambda stream: ReplicaSender(
            stream, replicas, clock, senders=senders, throttle=throttle, message_bytes=message_bytes, has_readers=has_readers
        )
        replicas.effects.subscribe(self)

    async def serve(self, stream: PeerStream) -> None:
        """Handle one follower's stream until it ends."""
        await self._new_sender(stream).run()

    def broker_epoch_of(self, partition: Partition, node_id: NodeId) -> BrokerEpoch:
        """Return the broker epoch that the follower sent with its position in the partition; -1 if it has no stream now."""
        return max((sender.core.progress[partition].broker_epoch for sender in self._senders.to(node_id, partition)), default=-1)

    def is_caught_up(self, partition: Partition, node_id: NodeId) -> bool:
        """Return whether the follower receives new batches as they are appended. False while it catches up, or has no stream."""
        return any(sender.core.progress[partition].state is CAUGHT_UP for sender in self._senders.to(node_id, partition))

    @property
    def led_count(self) -> int:
        """The number of partitions that are sent to followers."""
        return len(self._senders)

    def take_sent_bytes(self) -> dict[NodeId, int]:
        """Return the bytes of records that were sent to each follower since the last call, and reset the counters."""
        sent_bytes = dict(self._senders.sent_bytes)
        self._senders.sent_bytes.clear()
        return sent_bytes

    def on_appended(self, batches: AppendedBatches) -> None:
        senders = self._senders.of_any(dict(batches))
        if not senders:
            return
        kept = [(partition, unpinned(batch)) for partition, batch in batches]
        for sender in senders:
            sender.on_appended(kept)

    def on_watermarks(self, partitions: Collection[Partition]) -> None:
        for sender in self._senders.of_any(partitions):
            sender.on_watermarks(partitions)

    def on_role_changed(self, partition: Partition) -> None:
        for sender in list(self._senders.of(partition)):
            sender.on_epoch_ended(partition)
