# StreamsGroupDescribe, v0 to v1
# v1: the assignor's name, descriptions of topologies (KIP-1331)
"""Describes streams groups (KIP-1071): epochs, the topics of the topology, members, and their current and target tasks."""

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import Body
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey

from ..kafka.api import Api, Call
from ..kafka.permissions import DESCRIBE, GROUP, TOPIC, RequiredPermission
from ..kafka.request_parts import parts
from ..kafka.services import CoordinatorServices
from .shared.described_groups import described_groups

NOT_REQUESTED, NOT_STORED = range(2)  # the graph of a topology's processors, which Kafka stores only with a plug-in


async def handle_streams_group_describe(
    services: CoordinatorServices, call: Call[requests.StreamsGroupDescribe]
) -> responses.StreamsGroupDescribe:
    def describe(shard: GroupShard, group_id: str) -> Body:
        status = NOT_STORED if call.message.include_topology_description else NOT_REQUESTED
        return shard.describe_streams(group_id) | {"topology_description_status": status}

    return {"groups": await described_groups(services, call, describe, _topics_of)}


def _topics_of(group: Body) -> set[str]:
    names: set[str] = set()
    for part in group["topology"]["subtopologies"] if "topology" in group else ():
        internal = (*part["state_changelog_topics"], *part["repartition_source_topics"])
        names.update(part["source_topics"], part["repartition_sink_topics"], (topic["name"] for topic in internal))
    return names


API = Api(
    key=ApiKey.STREAMS_GROUP_DESCRIBE,
    versions=range(2),
    handle=handle_streams_group_describe,
    permissions=(RequiredPermission(DESCRIBE, GROUP, "group_ids"), RequiredPermission(DESCRIBE, TOPIC, by_handler=True)),
    parts=parts("group_ids", "groups"),
)
