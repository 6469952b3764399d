# DeleteTopics, v1 to v6
# v4: flexible    v5: error messages, THROTTLING_QUOTA_EXCEEDED    v6: by name or by id
"""Deletes topics, through the controller."""

from collections import Counter
from functools import partial
from uuid import UUID

from quorumlog.metadata.image import Image
from quorumlog.metadata.requests import DeletedTopic, DeleteTopics, DeleteTopicsReply, TopicReference
from quorumlog.wire import requests, responses
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import NOT_REPEATED, ClusterError, ErrorCode
from quorumlog.wire.ids import NO_TOPIC_ID

from ..kafka.api import Api, Call
from ..kafka.permissions import DELETE, TOPIC, RequiredPermission, versions_from
from ..kafka.services import ControllerServices
from .shared.decisions import PARTITION_WEIGHT, submit_in_parts
from .shared.timeouts import request_timeout_s

STRICT_FROM = 5  # the first version that is refused, not only throttled, if it exceeds the quota (KIP-599)


async def handle_delete_topics(services: ControllerServices, call: Call[requests.DeleteTopics]) -> responses.DeleteTopics:
    requested: list[tuple[str | None, UUID]]
    if call.version < 6:
        requested = [(name, NO_TOPIC_ID) for name in call.message.topic_names]
    else:
        requested = [(topic.name, topic.topic_id) for topic in call.message.topics]
    request_counts = Counter(requested)
    key_counts = Counter(_topic_key(services, call, name, topic_id) for name, topic_id in request_counts)
    references = []
    results = []
    for (name, topic_id), times in request_counts.items():
        try:
            _check(name, topic_id, times, key_counts[_topic_key(services, call, name, topic_id)])
            if name is None:
                _check_permission(services, call, topic_id)
            references.append(TopicReference(name=name, topic_id=topic_id if name is None else None))
        except ClusterError as error:
            results.append(_response(name, topic_id, error.code, error.message))
    results += await _delete(services, call, tuple(references))
    if any(response["error_code"] == ErrorCode.none for response in results):
        await services.spread.wait_until_applied_everywhere()
    return {"responses": results}


async def _delete(
    services: ControllerServices, call: Call[requests.DeleteTopics], references: tuple[TopicReference, ...]
) -> list[responses.DeleteTopicsResponse]:
    """Send the deletions of topics to the controller, and return each topic's result.

    A topic that this node knows is sent by its id, so that a late or repeated request cannot delete another one with its name.
    """
    known = services.image.topics
    by_id = {
        topic: TopicReference(topic_id=known[topic.name].topic_id) for topic in references if topic.name and topic.name in known
    }
    results = []
    async for topics, reply in submit_in_parts(
        services,
        references,
        lambda part: DeleteTopics(tuple(by_id.get(topic, topic) for topic in part)),
        key=lambda topic: topic,
        weight=lambda _: PARTITION_WEIGHT,
        timeout_s=request_timeout_s(call),
        admits=partial(_admits, services, call),
    ):
        if isinstance(reply, ClusterError):
            results += [_response(topic.name, topic.topic_id, reply.code, reply.message) for topic in topics]
        else:
            assert isinstance(reply, DeleteTopicsReply)
            results += [_result(services.image, topic, deleted) for topic, deleted in zip(topics, reply.topics, strict=True)]
    return results


def _result(image: Image, requested: TopicReference, deleted: DeletedTopic) -> responses.DeleteTopicsResponse:
    """Convert the controller's result for one topic. An error refers to the topic as the client did."""
    if deleted.error_code is ErrorCode.none:
        return _response(deleted.name, deleted.topic_id, ErrorCode.none, None)
    if deleted.error_code is ErrorCode.unknown_topic_id and requested.name is not None:
        if requested.name in image.topics:  # if this node lagged, the client has meant the new topic
            message = f"topic {requested.name!r} was deleted and created again since this node has seen it; {NOT_REPEATED}"
            return _response(requested.name, None, ErrorCode.request_timed_out, message)
        return _response(
            requested.name, None, ErrorCode.unknown_topic_or_partition, f"topic {requested.name!r} was deleted already"
        )
    return _response(requested.name, requested.topic_id, deleted.error_code, deleted.error_message)


def _admits(services: ControllerServices, call: Call[requests.DeleteTopics], topic: TopicReference) -> bool:
    """Charge a topic's partitions to the client's quota, and return whether the quota allows their deletion."""
    name = services.image.requested_name(topic.name, topic.topic_id or NO_TOPIC_ID)
    existing = services.image.topics.get(name)
    count = 0 if existing is None else len(existing.partitions)
    return services.throttling.may_change_partitions(call, count, is_strict=call.version >= STRICT_FROM)


def _topic_key(services: ControllerServices, call: Call[requests.DeleteTopics], name: str | None, topic_id: UUID) -> str | UUID:
    """Return one key for a topic that is given by name or by id, to detect repeats: its name, or its id if no name is visible."""
    return name if name is not None else _visible_name(services, call, topic_id) or topic_id


def _visible_name(services: ControllerServices, call: Call[requests.DeleteTopics], topic_id: UUID) -> str | None:
    """Return the name of the topic with this id, or None if it does not exist or the client may not see it."""
    name = services.image.topic_names.get(topic_id)
    allows = services.authorizer.allows
    if name is None or allows(call.client, Operation.DESCRIBE, ResourceType.TOPIC, name):
        return name
    return name if allows(call.client, Operation.DELETE, ResourceType.CLUSTER) else None


def _check_permission(services: ControllerServices, call: Call[requests.DeleteTopics], topic_id: UUID) -> None:
    """Raise ClusterError unless the client may delete the topic with this id.

    A topic that the client may not describe gets the same error as one that does not exist.
    """
    authorizer = services.authorizer
    if not authorizer.is_enforced:
        return
    name = _visible_name(services, call, topic_id)
    if name is None:
        if (hidden := services.image.topic_names.get(topic_id)) is not None:
            authorizer.on_denied(call.client, Operation.DELETE, ResourceType.TOPIC, hidden)
        raise ClusterError(ErrorCode.unknown_topic_id, f"there is no topic with id {topic_id}")
    if not authorizer.allows(call.client, Operation.DELETE, ResourceType.CLUSTER):
        authorizer.require(call.client, Operation.DELETE, ResourceType.TOPIC, name)


def _check(name: str | None, topic_id: UUID, times_named: int, ways_named: int) -> None:
    """Raise INVALID_REQUEST if a topic has both a name and an id, has neither, or is requested twice, as Kafka does."""
    if name is None and topic_id == NO_TOPIC_ID:
        raise ClusterError(ErrorCode.invalid_request, "a topic to delete needs a name or an id")
    if name is not None and topic_id != NO_TOPIC_ID:
        raise ClusterError(
            ErrorCode.invalid_request, f"topic {name[:249]!r} is also named by the id {topic_id}; give only one of the two"
        )
    if times_named > 1 or ways_named > 1:
        raise ClusterError(ErrorCode.invalid_request, f"topic {name[:249] if name is not None else topic_id!s} is named twice")


def _response(name: str | None, topic_id: UUID | None, code: ErrorCode, message: str | None) -> responses.DeleteTopicsResponse:
    return {"name": name, "topic_id": topic_id or NO_TOPIC_ID, "error_code": code, "error_message": message}


API = Api(
    key=ApiKey.DELETE_TOPICS,
    versions=range(1, 7),
    handle=handle_delete_topics,
    permissions=(
        RequiredPermission(DELETE, TOPIC, "topic_names", versions=range(6), or_for_cluster=DELETE, reports_missing=True),
        RequiredPermission(
            DELETE, TOPIC, "topics.name", versions=versions_from(6), or_for_cluster=DELETE, hides_ids=True, reports_missing=True
        ),
    ),
    audited=True,
)
