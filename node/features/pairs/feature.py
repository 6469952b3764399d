"""Reports this cluster's roles in its pairs, and passes the actions on them to the controller."""

from uuid import UUID

from quorumlog.metadata.pairs import own_roles
from quorumlog.metadata.read_only import cluster_read_only_reason
from quorumlog.metadata.records import ResourceKind
from quorumlog.metadata.requests import AnnounceStandby, ReplaceTopic, Request, TruncateTopic, Unpair
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.actions import ANNOUNCE_STANDBY, REPLACE_TOPIC, TRUNCATE_TOPIC, UNPAIR, TopicEnds, TopicSize
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.pairs import PAIRS, PairsReport, Standby

from ...leading.actions import Caller, Performer
from ...leading.reports import Reporter, ReportRequest
from ...measures.metrics import Observe, gauge, single
from ..feature import NodeFeature, NodeParts

CONTROLLER_TIMEOUT_S = 5.0
FENCING = Operation.CLUSTER_ACTION  # no other part of a mirror needs this permission


class Pairs(NodeFeature):
    """The feature through which standbys announce their roles, and operators end or reverse a pair. It has no task."""

    TITLE = "Pairs of clusters"
    METRICS = (gauge("pair.fenced", "1 if this cluster refuses writes, because its standby takes over or has taken over"),)

    def __init__(self, parts: NodeParts) -> None:
        self._parts = parts
        self._cluster = parts.leading.cluster

    def observers(self) -> dict[str, Observe]:
        return {"pair.fenced": single(lambda: int(cluster_read_only_reason(self._cluster.image) is not None))}

    def reporters(self) -> list[Reporter]:
        return [Reporter(PAIRS, ResourceKind.BROKER, self._report)]

    def performers(self) -> list[Performer]:
        return [
            Performer(ANNOUNCE_STANDBY, FENCING, self._announce),
            Performer(UNPAIR, Operation.ALTER, self._unpair),
            Performer(TRUNCATE_TOPIC, Operation.ALTER_CONFIGS, self._truncate),
            Performer(REPLACE_TOPIC, Operation.ALTER_CONFIGS, self._replace),
        ]

    def _report(self, request: ReportRequest) -> PairsReport:
        image = self._cluster.image
        return PairsReport(
            standbys=[standby for _, standby in sorted(image.standbys.items())],
            own_roles=own_roles(image),
            may_fence=request.authorizer.allows(request.client, FENCING, ResourceType.CLUSTER),
            has_controller=self._parts.is_fresh(),
        )

    async def _announce(self, _caller: Caller, standby: Standby) -> None:
        _check_numbers(standby.index, standby.surplus.offsets)
        await self._submit(AnnounceStandby(standby))

    async def _unpair(self, _caller: Caller, mirror: str) -> None:
        await self._submit(Unpair(mirror))

    async def _truncate(self, caller: Caller, topic: TopicEnds) -> None:
        _check_numbers(*topic.ends)
        self._require_deletion(caller, topic.topic_id)
        await self._submit(TruncateTopic(topic.topic_id, topic.source_id, topic.ends))

    async def _replace(self, caller: Caller, topic: TopicSize) -> None:
        _check_numbers(topic.partitions, bits=31)
        self._require_deletion(caller, topic.topic_id)
        await self._submit(ReplaceTopic(topic.topic_id, topic.partitions))

    def _require_deletion(self, caller: Caller, topic_id: UUID) -> None:
        """Raise ClusterError unless the topic exists, and the client may delete it."""
        name = self._cluster.image.topic_names.get(topic_id)
        if name is None:
            raise ClusterError(ErrorCode.unknown_topic_id, f"there is no topic with id {topic_id}")
        if not caller.authorizer.allows(caller.client, Operation.DELETE, ResourceType.CLUSTER):  # as in DeleteTopics
            caller.authorizer.require(caller.client, Operation.DELETE, ResourceType.TOPIC, name)

    async def _submit(self, request: Request) -> None:
        await self._parts.controller.request(request, timeout_s=CONTROLLER_TIMEOUT_S)


def _check_numbers(*numbers: int, bits: int = 63) -> None:
    """Raise INVALID_REQUEST for a number that is negative, or too large for the metadata."""
    if not all(0 <= number < 1 << bits for number in numbers):
        raise ClusterError(ErrorCode.invalid_request, f"the numbers of this action must be between 0 and {(1 << bits) - 1}")
