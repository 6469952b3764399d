"""The follower's end of replication: one `ReplicaReceiver` for each node that leads partitions of ours."""

from collections.abc import Callable, Collection

from quorumlog.host.ports import Clock, Peers
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.replication.following import Inspected, Inspection
from quorumlog.partitions.replication.stream.follower_stream import FollowerStream
from quorumlog.wire.ids import BrokerEpoch, NodeId

from ..controller.failure_detector import FailureDetector
from ..tasks import Tasks
from .catching_up.throttle import Throttle
from .effects import PartitionListener
from .following_node import FollowingNode
from .receiver import ReplicaReceiver, RunInThread
from .replicas import Replicas


async def _run_here(inspection: Inspection) -> Inspected:
    return inspection()


class FollowerSide(PartitionListener):
    """The follower's end of replication on this node: it assigns each followed partition to the receiver for its leader.

    The node owns it.
    """

    def __init__(
        self,
        replicas: Replicas,
        peers: Peers,
        failure_detector: FailureDetector,
        clock: Clock,
        tasks: Tasks,
        *,
        ping_s: float,
        broker_epoch: Callable[[], BrokerEpoch] = lambda: -1,
        take_room: Callable[[int], bool] = lambda size: True,
        has_last_room: Callable[[], bool] = lambda: True,
        run_in_thread: RunInThread = _run_here,
    ) -> None:
        """Subscribe to the changes of the partitions.

        `broker_epoch` returns the epoch of this node's registration. `take_room` returns whether the disk has room for so many
        bytes of records, and `has_last_room` whether it has room for internal topics. `run_in_thread` runs the inspections of
        batches that would block the event loop.
        """
        self._node_id = replicas.node_id
        throttle = Throttle("follower", replicas)

        def new_receiver(leader: NodeId) -> ReplicaReceiver:
            node = FollowingNode(
                leader, replicas, throttle, broker_epoch=broker_epoch, take_room=take_room, has_last_room=has_last_room
            )
            core = FollowerStream(node, ping_s=ping_s)
            return ReplicaReceiver(
                leader, core, peers, failure_detector, clock, tasks, run_in_thread=run_in_thread, on_idle=self._on_idle
            )

        self._new_receiver = new_receiver
        self._receivers: dict[NodeId, ReplicaReceiver] = {}
        self._receiver_of: dict[Partition, ReplicaReceiver] = {}
        self._is_closed = False
        replicas.effects.subscribe(self)

    def on_role_changed(self, partition: Partition) -> None:
        self._unfollow(partition)
        if partition.role is ReplicaRole.FOLLOWER:
            self._follow(partition)

    def follow_again(self, partition: Partition) -> None:
        self._unfollow(partition)
        self._follow(partition)

    def on_followers_flushed(self, partitions: Collection[Partition]) -> None:
        for receiver in self._receivers.values():
            receiver.on_flushed(partitions)

    def _follow(self, partition: Partition) -> None:
        """Follow the partition's leader in its present epoch."""
        leader = partition.leader_id
        if leader < 0 or leader == self._node_id or self._is_closed:
            return
        receiver = self._receivers.get(leader)
        if receiver is None:
            receiver = self._receivers[leader] = self._new_receiver(leader)
        self._receiver_of[partition] = receiver
        receiver.add(partition)

    def _unfollow(self, partition: Partition) -> None:
        receiver = self._receiver_of.pop(partition, None)
        if receiver is not None:
            receiver.remove(partition)

    def has_stream_from(self, leader: NodeId) -> bool:
        """Return whether a replication stream from that node is open."""
        return leader in self._receivers and self._receivers[leader].is_connected

    def on_low_space(self) -> None:
        """Request all leaders to pause their records until the disk has room. Internal topics continue for longer."""
        for receiver in self._receivers.values():
            receiver.on_low_space()

    async def close(self) -> None:
        """Close all replication streams.

        No record arrives afterwards, although partitions may still be opened or get another leader.
        """
        self._is_closed = True
        for receiver in list(self._receivers.values()):
            await receiver.close()
        self._receivers.clear()

    def _on_idle(self, receiver: ReplicaReceiver) -> None:
        if self._receivers.get(receiver.leader) is receiver:
            del self._receivers[receiver.leader]
