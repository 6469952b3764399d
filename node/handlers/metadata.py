# Metadata, v0 to v13
# v0: an empty list requests all topics    v1: null does    v4: allow auto creation    v5: offline replicas
# v6: LISTENER_NOT_FOUND    v7: leader epochs    v8: authorized operations    v9: flexible    v10: topic ids
# v12: lookup by topic id    v13: top-level error code
"""Returns the brokers of the cluster and the leaders of partitions. Creates unknown topics if that is allowed."""

from collections.abc import Awaitable
from typing import Any

from quorumlog.host.sleep import sleep
from quorumlog.metadata.configs.broker import broker_value
from quorumlog.metadata.image import NO_LEADER, Image, PartitionState, Topic
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC, TRANSACTIONS_TOPIC, is_internal
from quorumlog.metadata.requests import NewTopic
from quorumlog.metadata.topics import check_name
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NO_TOPIC_ID

from ..coordination.groups import new_offsets_topic
from ..coordination.transactions import new_transactions_topic
from ..kafka.dispatch import Api, Body, Call
from ..kafka.request_parts import parts
from ..kafka.services import Services
from .shared.authorized_operations import NOT_REQUESTED, authorized_operations, cluster_operations, may_describe
from .shared.endpoints import hide_leaders, live_brokers

LISTENER_ERROR_FROM = 6
OPERATIONS_FROM = 8
WITHOUT_IDS = (10, 11)  # these versions have the field already, but it must be null
TOPICS_AT_ONCE_MAX = 500
PART_PARTITIONS = 400  # about 2 ms
OPERATIONS_WEIGHT = 6  # the permissions of a topic take as much time as the description of so many partitions
NOTICE_S = 0.025  # all nodes detect a failure within this time


def handle_metadata(services: Services, call: Call) -> Body | Awaitable[Body]:
    # A client that names topics has usually lost a leader, and may know of it before this node does.
    if not call.continues and (services.failure_detector.has_suspects or call.message.topics):
        return _answer_when_settled(services, call)
    if _wants_all(call) and len(services.image.topics) > TOPICS_AT_ONCE_MAX:
        return _answer_in_parts(services, call)
    return _answer(services, call)


async def _answer_in_parts(services: Services, call: Call) -> Body:
    """All topics of a large cluster, from one image. Other requests are handled in between."""
    image, topics, undisturbed = services.image, [], 0
    for _, topic in sorted(image.topics.items()):
        undisturbed += 1
        if not may_describe(services, call, ResourceType.TOPIC, topic.name):
            continue
        topics.append(_with_operations(services, call, _describe(image, topic)))
        undisturbed += len(topic.partitions) + OPERATIONS_WEIGHT
        if undisturbed > PART_PARTITIONS:
            undisturbed = 0
            await services.wide.next_turn()
    return _response(services, call, topics)


async def _answer_when_settled(services: Services, call: Call) -> Body:
    """Wait a little, so that the response has the new leaders if a node has just failed. If it named the failed leader again, the
    client would request again only after its back-off, which grows to a second.
    """
    await sleep(NOTICE_S)
    await services.failure_detector.settled()
    return _answer(services, call)


def _wants_all(call: Call) -> bool:
    return call.message.topics is None or (call.version == 0 and not call.message.topics)


def _answer(services: Services, call: Call) -> Body:
    wanted = call.message.topics
    if _wants_all(call):
        visible = [
            topic
            for name, topic in sorted(services.image.topics.items())
            if may_describe(services, call, ResourceType.TOPIC, name)
        ]
        described = [_with_operations(services, call, _describe(services.image, topic)) for topic in visible]
        return _response(services, call, described)
    # Each once, as in Kafka: a response may be a thousand times larger than its request.
    wanted = list({(topic.name, topic.topic_id): topic for topic in wanted}.values())
    if call.version in WITHOUT_IDS and any(topic.name is None or topic.topic_id != NO_TOPIC_ID for topic in wanted):
        return _response(services, call, [_refused(topic) for topic in wanted])
    named = dict.fromkeys(topic.name for topic in wanted if topic.name is not None)  # one name can come with several ids
    missing = [name for name in named if _is_missing(services, call, name)]
    forbidden: set[str] = set()
    if missing and _may_create(services, call):
        forbidden = {name for name in missing if not _is_permitted(services, call, name)}
        # They are unknown in this answer, as in Kafka's: a client that checks for a deleted topic learns this at once,
        # though the request creates it.
        created = [name for name in missing if name not in forbidden and _is_within_quota(services, call)]
        services.first_uses.create(_new_topic(services, name) for name in created)
        for name in created:
            services.audit.first_use(call.client, call.client_id, name)
    found = [_find(services, call, topic, forbidden) for topic in wanted]
    return _response(services, call, [_with_operations(services, call, topic) for topic in found])


def _refused(wanted: Any) -> dict[str, Any]:
    """Kafka's response to each topic of a request that uses ids before they are allowed. A name must not be null in it."""
    return {"error_code": ErrorCode.invalid_request, "name": wanted.name or "", "topic_id": wanted.topic_id, "partitions": []}


def _may_create(services: Services, call: Call) -> bool:
    allowed = call.version < 4 or call.message.allow_auto_topic_creation
    config = services.config
    return allowed and broker_value(services.image, "auto.create.topics.enable", config.broker_defaults, config.node_id) == "true"


def _is_permitted(services: Services, call: Call, name: str) -> bool:
    """Whether the client may create this topic."""
    authorizer = services.authorizer
    return authorizer.allows(call.client, Operation.CREATE, ResourceType.CLUSTER) or not authorizer.refuses(
        call.client, Operation.CREATE, ResourceType.TOPIC, name
    )


def _is_within_quota(services: Services, call: Call) -> bool:
    """Otherwise the client, which has to request again anyway, creates the topic later."""
    return services.throttling.may_change_partitions(call, services.config.num_partitions, is_strict=True)


def _new_topic(services: Services, name: str) -> NewTopic:
    """Topics of coordinators are created with the settings that these need, whichever request comes first."""
    if name == TRANSACTIONS_TOPIC:
        return new_transactions_topic(services.config)
    return new_offsets_topic(services.config) if name == OFFSETS_TOPIC else NewTopic(name)


def _find(services: Services, call: Call, wanted: Any, forbidden: set[str]) -> dict[str, Any]:
    """A topic that the client may not describe has the same response whether it exists or not."""
    image, name = services.image, wanted.name
    if name is None:
        name = image.topic_names.get(wanted.topic_id)
        if name is None or services.authorizer.refuses(call.client, Operation.DESCRIBE, ResourceType.TOPIC, name):
            return {"error_code": ErrorCode.unknown_topic_id, "name": None, "topic_id": wanted.topic_id, "partitions": []}
    elif name in forbidden or services.authorizer.refuses(call.client, Operation.DESCRIBE, ResourceType.TOPIC, name):
        return {"error_code": ErrorCode.topic_authorization_failed, "name": name, "topic_id": NO_TOPIC_ID, "partitions": []}
    topic = image.topics.get(name)
    if topic is not None:
        return _describe(image, topic)
    code = _name_error(name) or ErrorCode.unknown_topic_or_partition
    return {"error_code": code, "name": name, "topic_id": NO_TOPIC_ID, "partitions": []}


def _is_missing(services: Services, call: Call, name: str) -> bool:
    """Whether there is no such topic, the client may know that, and the name is valid."""
    return (
        name not in services.image.topics and may_describe(services, call, ResourceType.TOPIC, name) and _name_error(name) is None
    )


def _name_error(name: str) -> ErrorCode | None:
    try:
        check_name(name)
    except ClusterError as error:
        return error.code
    return None


def _describe(image: Image, topic: Topic) -> dict[str, Any]:
    partitions = [describe_partition(image, state) for _, state in sorted(topic.partitions.items())]
    return {
        "error_code": ErrorCode.none,
        "name": topic.name,
        "topic_id": topic.topic_id,
        "is_internal": is_internal(topic.name),
        "partitions": partitions,
    }


def describe_partition(image: Image, state: PartitionState) -> dict[str, Any]:
    return {
        "error_code": ErrorCode.leader_not_available if state.leader == NO_LEADER else ErrorCode.none,
        "partition_index": state.partition,
        "leader_id": state.leader,
        "leader_epoch": state.leader_epoch,
        "replica_nodes": state.replicas,
        "isr_nodes": state.isr,
        "offline_replicas": [node for node in state.replicas if not image.is_live(node)],
    }


def _with_operations(services: Services, call: Call, topic: dict[str, Any]) -> dict[str, Any]:
    """With what the client may do with the topic, if it has requested that."""
    if topic["error_code"] or call.version < OPERATIONS_FROM or not call.message.include_topic_authorized_operations:
        return topic
    return topic | {"topic_authorized_operations": authorized_operations(services, call, ResourceType.TOPIC, topic["name"])}


def _response(services: Services, call: Call, topics: list[dict[str, Any]]) -> Body:
    image = services.image
    # From version 11 on, only DescribeCluster has this field.
    of_cluster = call.version in range(OPERATIONS_FROM, 11) and call.message.include_cluster_authorized_operations
    without_listener = ErrorCode.listener_not_found if call.version >= LISTENER_ERROR_FROM else ErrorCode.leader_not_available
    hide_leaders(topics, image, call.client.listener, without_listener)
    live, leader = live_brokers(image, call.client.listener), services.cluster.leader
    return {
        "brokers": [
            {"node_id": node_id, "host": endpoint.host, "port": endpoint.port, "rack": broker.rack}
            for node_id, (broker, endpoint) in live.items()
        ],
        "cluster_id": image.cluster_id,
        # Each broker forwards to the controller. A request to the controller itself saves a step.
        "controller_id": leader if leader in live else services.config.node_id,
        "cluster_authorized_operations": cluster_operations(services, call) if of_cluster else NOT_REQUESTED,
        "topics": topics,
    }


API = Api(key=3, versions=range(14), handle=handle_metadata, parts=parts("topics", "topics"))
