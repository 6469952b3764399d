"""Finds out from the leaders of partitions which features have data there, such as delayed records that still wait.

The metadata does not contain that, and the controller needs it to refuse a conflict (`metadata/features/conflicts.py`).
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence

from quorumlog.host.ports import PeerGone, Peers
from quorumlog.metadata.image import NO_LEADER, PartitionState
from quorumlog.proto import peers_pb2 as pb
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId

from ..peers.parsing import parsed
from .cluster_view import ClusterView

METHOD = "ReadHeldState"
CALL_TIMEOUT_S, IMAGE_TIMEOUT_S = 2.0, 1.0


class StateRequests:
    """Both ends of the call by which the controller learns which features have data in a topic's partitions.

    The node owns it. It sends these requests as the controller, and answers them as a leader.
    """

    def __init__(
        self, node_id: NodeId, cluster: ClusterView, peers: Peers, features_in: Callable[[PartitionState], Iterable[str] | None]
    ) -> None:
        """Start to serve the call.

        `features_in` returns the features with data in a partition, or None if this node does not lead it.
        """
        self._node_id = node_id
        self._cluster = cluster
        self._peers = peers
        self._features_in = features_in
        peers.serve_call(METHOD, self._on_call)

    async def read(self, topics: Sequence[str]) -> dict[str, set[str] | ClusterError]:
        """Query the partitions' leaders, and return for each topic the names of the features that have data in it.

        A topic gets an error instead if the leader of one of its partitions does not respond.
        """
        image = self._cluster.image
        features_by_topic = {topic: set[str]() for topic in topics}
        leaders = {
            (topic, index): state.leader
            for topic in topics
            if topic in image.topics
            for index, state in image.topics[topic].partitions.items()
        }
        question = pb.StateQuestion(index=image.index, topics=topics).SerializeToString()
        node_ids = sorted(set(leaders.values()) - {NO_LEADER})
        for node_id, answer in zip(
            node_ids, await asyncio.gather(*(self._call(leader, question) for leader in node_ids)), strict=True
        ):
            for reported in answer.partitions:
                if leaders.get((reported.topic, reported.partition)) == node_id:
                    del leaders[reported.topic, reported.partition]
                    features_by_topic[reported.topic].update(reported.features)
        return {**features_by_topic, **{topic: _unreported(topic, index) for topic, index in sorted(leaders, reverse=True)}}

    async def _call(self, node_id: NodeId, question: bytes) -> pb.HeldStates:
        if node_id == self._node_id:
            return parsed(pb.HeldStates, await self._on_call(node_id, question))
        try:
            return parsed(pb.HeldStates, await self._peers.call(node_id, METHOD, question, CALL_TIMEOUT_S))
        except PeerGone:
            return pb.HeldStates()

    async def _on_call(self, _source: NodeId, request: bytes) -> bytes:
        question = parsed(pb.StateQuestion, request)
        answer = pb.HeldStates()
        if await self._cluster.wait_until(lambda image: image.index >= question.index, IMAGE_TIMEOUT_S):
            for topic in filter(None, map(self._cluster.image.topic, question.topics)):
                for index, state in topic.partitions.items():
                    features = self._features_in(state)
                    if features is not None:
                        answer.partitions.add(topic=topic.name, partition=index, features=features)
        return answer.SerializeToString()


def _unreported(topic: str, index: int) -> ClusterError:
    reason = f"the change depends on the data in {topic}-{index}, which has no leader that reports them"
    return ClusterError(ErrorCode.request_timed_out, f"{reason}: the node may be down, or run an older version")
