"""Takes a *cut* through the running transactions of this cluster, for the mirror of another one (docs/architecture/mirror.md).

A cut has an end offset for each partition, and the offsets of the groups that commit in transactions. A transaction has either
all its markers below the ends, and its offsets in the cut, or none. The node that gets the request calls all nodes three times:

    PAUSE    coordinators finish the markers that they have begun, and begin no others. Producers continue.
    READ     leaders read their high watermarks, and group coordinators their offsets.
    RESUME   coordinators continue, and confirm that they have paused all the time.

Nothing is stored, and no clocks are compared.
"""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from uuid import UUID

from quorumlog.host.ports import PeerGone, Peers
from quorumlog.metadata.image import Image
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from quorumlog.partitions.partition import ReplicaRole
from quorumlog.proto import peers_pb2 as pb
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.actions import TAKE_CUT
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId
from quorumlog.wire.reports import UNKNOWN_END, CutOffset, CutTopic, TransactionCut

from ..leading.actions import Caller, Performer
from ..leading.leading import Leading
from ..peers.parsing import parsed
from .groups import GroupCoordinator
from .marker_tasks import PAUSE_S_MAX
from .transactions import TransactionCoordinator

METHOD = "TakeCut"
CALL_TIMEOUT_S = 2 * PAUSE_S_MAX


class TransactionCuts:
    """Takes cuts for mirrors, and performs this node's part of other nodes' cuts. It lives as long as the node."""

    def __init__(
        self,
        node_id: NodeId,
        leading: Leading,
        peers: Peers,
        *,
        transactions: TransactionCoordinator,
        groups: GroupCoordinator,
        new_uuid: Callable[[], UUID],
        is_fresh: Callable[[], bool],
    ) -> None:
        self._node_id = node_id
        self._cluster = leading.cluster
        self._replicas = leading.replicas
        self._peers = peers
        self._transactions = transactions
        self._groups = groups
        self._new_uuid = new_uuid
        self._is_fresh = is_fresh
        peers.serve_call(METHOD, self._on_call)

    def performer(self) -> Performer:
        return Performer(TAKE_CUT, Operation.DESCRIBE_CONFIGS, lambda caller, _: self._take(caller))

    async def _take(self, caller: Caller) -> TransactionCut:
        """Take a cut, and return its part for the topics and groups that the client may describe. Raises ClusterError."""

        def may_describe(resource_type: ResourceType, name: str) -> bool:
            return caller.authorizer.allows(caller.client, Operation.DESCRIBE, resource_type, name)

        if not self._is_fresh():
            raise ClusterError(ErrorCode.broker_not_available, f"node {self._node_id} has lost touch with the controller")
        readings = await self._read_during_pause()
        topics = {
            name: topic for name, topic in _topics_in(readings, self._cluster.image) if may_describe(ResourceType.TOPIC, name)
        }
        offsets = [
            CutOffset(offset.group_id, offset.topic, offset.partition, offset.offset, offset.metadata)
            for reading in readings
            for offset in reading.offsets
            if offset.topic in topics and may_describe(ResourceType.GROUP, offset.group_id)
        ]
        return TransactionCut(topics, offsets)

    async def _read_during_pause(self) -> list[pb.CutAnswer]:
        """Return what each node has read while no marker was written. Raises ClusterError if that is not certain."""
        cut_id = self._new_uuid().bytes
        nodes = self._cluster.image.live_nodes()
        try:
            paused = await self._call_all(nodes, pb.CutRequest(cut_id=cut_id, step=pb.CutRequest.PAUSE))
            readings = await self._call_all(nodes, pb.CutRequest(cut_id=cut_id, step=pb.CutRequest.READ))
        finally:
            resumed = await self._call_all(nodes, pb.CutRequest(cut_id=cut_id, step=pb.CutRequest.RESUME))
        # With older metadata than the others have, this node could take a deposed leader for the current one.
        index = max((answer.image_index for answer in resumed), default=0)
        is_current = await self._cluster.wait_until(lambda image: image.index >= index, CALL_TIMEOUT_S)
        image = self._cluster.image
        has_paused = all(
            before.shards == after.shards and after.has_paused for before, after in zip(paused, resumed, strict=True)
        )
        if not (has_paused and is_current and image.live_nodes() == nodes):
            raise ClusterError(ErrorCode.coordinator_not_available, "a node was too slow, or the coordinators have changed")
        _check_all_shards(paused, image, TRANSACTIONS_TOPIC)
        _check_all_shards(readings, image, OFFSETS_TOPIC)
        return readings

    async def _call_all(self, nodes: Sequence[NodeId], request: pb.CutRequest) -> list[pb.CutAnswer]:
        """Send one step to these nodes, and return their answers in the same order. Raises ClusterError if one refuses."""
        answers = await asyncio.gather(*(self._call(node_id, request) for node_id in nodes))
        for node_id, answer in zip(nodes, answers, strict=True):
            if answer.refusal:
                raise ClusterError(ErrorCode.coordinator_not_available, f"node {node_id}: {answer.refusal}")
        return answers

    async def _call(self, node_id: NodeId, request: pb.CutRequest) -> pb.CutAnswer:
        if node_id == self._node_id:
            return await self._perform(request)
        try:
            return parsed(pb.CutAnswer, await self._peers.call(node_id, METHOD, request.SerializeToString(), CALL_TIMEOUT_S))
        except PeerGone:
            return pb.CutAnswer(refusal="no response")

    # --- this node's part

    async def _on_call(self, _source: NodeId, request: bytes) -> bytes:
        return (await self._perform(parsed(pb.CutRequest, request))).SerializeToString()

    async def _perform(self, request: pb.CutRequest) -> pb.CutAnswer:
        """Perform one step of a cut on this node."""
        marker_tasks = self._transactions.marker_tasks
        try:
            if request.step == pb.CutRequest.PAUSE:
                shards = self._transaction_shards()
                await marker_tasks.pause(request.cut_id)
                return pb.CutAnswer(shards=shards)
            if request.step == pb.CutRequest.READ:
                return self._read()
            has_paused = marker_tasks.resume(request.cut_id)
            return pb.CutAnswer(shards=self._transaction_shards(), has_paused=has_paused, image_index=self._cluster.image.index)
        except ClusterError as error:
            return pb.CutAnswer(refusal=error.message)

    def _transaction_shards(self) -> list[pb.CutAnswer.Shard]:
        """Return the shards of this node's coordinator that have begun to finish the markers of their predecessors."""
        return [
            pb.CutAnswer.Shard(partition=led.partition.tp.partition, leader_epoch=led.partition.leader_epoch, life=led.drop_count)
            for led in self._transactions.led_shards()
            if led.has_taken_over
        ]

    def _read(self) -> pb.CutAnswer:
        """Read the ends of the partitions that this node leads, and the offsets of its groups. Raises ClusterError."""
        answer = pb.CutAnswer()
        for partition in self._replicas.by_id.values():
            # The markers of a mirrored partition come from a third cluster, which has not paused.
            if partition.role is ReplicaRole.LEADER and partition.replica.knows_committed and partition.mirror is None:
                answer.ends.add(
                    topic_id=partition.topic_id.bytes,
                    partition=partition.tp.partition,
                    leader_epoch=partition.leader_epoch,
                    high_watermark=partition.high_watermark,
                )
        for led in self._groups.led_shards():
            answer.shards.add(partition=led.partition.tp.partition, leader_epoch=led.partition.leader_epoch)
            for group_id, offset in led.require_loaded().transactional_offsets():
                answer.offsets.add(group_id=group_id, **offset._asdict())
        return answer


def _check_all_shards(answers: Sequence[pb.CutAnswer], image: Image, topic: str) -> None:
    """Raise ClusterError unless each partition of a coordinator's topic has answered once, in its current leader epoch."""
    answered = sorted((shard.partition, shard.leader_epoch) for answer in answers for shard in answer.shards)
    states = image.topics[topic].partitions.values() if topic in image.topics else ()
    if answered != sorted((state.partition, state.leader_epoch) for state in states):
        raise ClusterError(ErrorCode.coordinator_not_available, f"a partition of {topic} has no coordinator, or a new one")


def _topics_in(readings: Sequence[pb.CutAnswer], image: Image) -> Iterator[tuple[str, CutTopic]]:
    """Yield the name and the ends of each topic. An end is unknown unless the partition's current leader has read it."""
    ends = {(end.topic_id, end.partition, end.leader_epoch): end.high_watermark for reading in readings for end in reading.ends}
    for name, topic in sorted(image.topics.items()):
        if name not in (OFFSETS_TOPIC, TRANSACTIONS_TOPIC):
            keys = [(topic.topic_id.bytes, index, state.leader_epoch) for index, state in sorted(topic.partitions.items())]
            yield name, CutTopic(topic.topic_id.hex, [ends.get(key, UNKNOWN_END) for key in keys])
