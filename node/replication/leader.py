"""The leader's end of replication: one `FollowerSession` for the stream of each following node.

`LeaderSide` passes on to the sessions what the partitions report: appended batches, new high watermarks and log starts, new
roles.
"""

from collections.abc import Sequence

from quorumlog.host.ports import Clock, PeerStream
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.results import Appended
from quorumlog.wire.ids import BrokerEpoch, NodeId

from .effects import Listener
from .follower_session import FollowerSession, Sessions
from .fresh_batches import unpinned
from .replicas import Replicas
from .throttle import Throttle


class LeaderSide(Listener):
    """Owned by the node: serves the streams of all followers, and notifies them of changes in the partitions."""

    def __init__(self, replicas: Replicas, *, clock: Clock, message_bytes: int, has_readers: bool = False) -> None:
        """`has_readers`: consumers may be sent to followers (KIP-392), which then need each high watermark soon."""
        self._replicas = replicas
        self._clock = clock
        self._message_bytes = message_bytes
        self._has_readers = has_readers
        self._sessions = Sessions()
        self._throttle = Throttle("leader", replicas)
        replicas.effects.subscribe(self)

    async def serve(self, stream: PeerStream) -> None:
        """Handle one follower's stream until it ends."""
        session = FollowerSession(
            stream,
            self._replicas,
            self._clock,
            sessions=self._sessions,
            throttle=self._throttle,
            message_bytes=self._message_bytes,
            has_readers=self._has_readers,
        )
        try:
            await session.run()
        finally:
            session.end()

    def broker_epoch_of(self, partition: Partition, node_id: NodeId) -> BrokerEpoch:
        """The registration of the follower's node when it sent its position; -1 if it has no stream now."""
        epochs = (session.broker_epoch_in(partition) for session in self._sessions.of(partition) if session.follower == node_id)
        return max(epochs, default=-1)

    def on_appended(self, partition: Partition, appended: Sequence[Appended]) -> None:
        sessions = self._sessions.of(partition)
        if not sessions:
            return
        kept = [unpinned(batch) for batch in appended]
        for session in sessions:
            session.keep(partition, kept)
            session.queue_records(partition)

    def on_watermarks(self, partition: Partition) -> None:
        for session in self._sessions.of(partition):
            session.queue_watermarks(partition)

    def on_role_changed(self, partition: Partition) -> None:
        """The previous leader epoch has ended. The followers begin again in the new one."""
        for session in list(self._sessions.of(partition)):
            session.drop(partition)
