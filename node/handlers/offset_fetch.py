# OffsetFetch, v1 to v10
# v2: all topics, an error of its own    v5: leader epochs    v6: flexible    v7: require stable    v8: many groups
# v9: members of KIP-848    v10: topic ids
"""Returns the committed offsets of groups. With `require_stable`, offsets that an open transaction may change are withheld."""

from collections.abc import Awaitable
from dataclasses import replace
from functools import partial
from typing import cast
from uuid import UUID

from quorumlog.coordinators.groups.offsets import WantedGroup, WantedTopic
from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import GroupRequest, ShardResult, Waiter
from quorumlog.wire import requests, responses
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NO_TOPIC_ID

from ..coordination.replies import Answer
from ..kafka.api import Api, Call
from ..kafka.permissions import DESCRIBE, GROUP, TOPIC, RequiredPermission, versions_from
from ..kafka.request_parts import parts
from ..kafka.services import CoordinatorServices
from .shared.authorized_operations import may_describe
from .shared.groups import wait_for_response_bodies

MANY_GROUPS_VERSION = 8
OWN_ERROR_VERSION = 2
# Kafka omits the partitions from v2 on. But aiokafka (v3) reads only their errors: it would take the response for "nothing is
# committed", and skip to the end of the log.
ONLY_OWN_ERROR_VERSION = 4
# Older consumers do not know these codes here. This one makes them search for the coordinator again, as in Kafka.
REMAPPED = {ErrorCode.coordinator_not_available: ErrorCode.not_coordinator}
ERRORS_OF_TOPICS = (ErrorCode.unknown_topic_id, ErrorCode.topic_authorization_failed)


def handle_offset_fetch(
    services: CoordinatorServices, call: Call[requests.OffsetFetch]
) -> responses.OffsetFetch | Awaitable[responses.OffsetFetch]:
    message = call.message
    if call.version < MANY_GROUPS_VERSION:
        group = _Permitted(services, call, WantedGroup(message.group_id, message.topics))
        return _answer_one(_submit(services, call, group.requested), group, call)
    return _answer_many(services, call)


async def _answer_one(answer: Answer, group: _Permitted, call: Call[requests.OffsetFetch]) -> responses.OffsetFetch:
    """Wait for the coordinator's reply, and return the response in the single-group format of versions below 8."""
    outcome = await answer
    if isinstance(outcome, ClusterError):
        return _refused(call, outcome)
    return {"topics": group.whole(cast(responses.OffsetFetchGroup, outcome))["topics"]}


async def _answer_many(services: CoordinatorServices, call: Call[requests.OffsetFetch]) -> responses.OffsetFetch:
    """Read the groups with pauses for other clients, and return the response in the format of version 8 and later."""
    with_pauses = services.large_requests.iterate_with_pauses
    groups = []
    answers = []
    async for wanted in with_pauses(call.message.groups):
        group = _Permitted(services, call, WantedGroup(wanted.group_id, wanted.topics, wanted.member_id, wanted.member_epoch))
        groups.append(group)
        answers.append(_submit(services, call, group.requested))
    bodies = await wait_for_response_bodies(answers, [partial(_refused_group, group.requested.group_id) for group in groups])
    return {"groups": [group.whole(body) async for group, body in with_pauses(zip(groups, bodies, strict=True))]}


class _Permitted:
    """The authorization filter for one group of an OffsetFetch request.

    `requested` is the request without the topics that the client may not describe. `whole` adds those topics to the response,
    with an error.
    """

    def __init__(self, services: CoordinatorServices, call: Call[requests.OffsetFetch], group: WantedGroup) -> None:
        self._services = services
        self._call = call
        self._topics = group.topics
        self.requested = group
        self._refused: list[bool] = []  # for each of `_topics`, whether it is denied; empty if nothing was checked
        if services.authorizer.is_enforced and group.topics is not None:
            self._refused = [self._refuses(topic) for topic in group.topics]
            kept = tuple(topic for topic, is_refused in zip(group.topics, self._refused, strict=True) if not is_refused)
            self.requested = replace(group, topics=kept)

    def _name(self, name: str | None, topic_id: UUID) -> str | None:
        """Return the name of a topic that is given by name or by id. Return None for an unknown id, which has its own error."""
        return self._services.image.topic_names.get(topic_id) if topic_id != NO_TOPIC_ID else name

    def _refuses(self, topic: WantedTopic) -> bool:
        name = self._name(topic.name, getattr(topic, "topic_id", NO_TOPIC_ID))
        refuses = self._services.authorizer.refuses
        return name is not None and refuses(self._call.client, Operation.DESCRIBE, ResourceType.TOPIC, name)

    def _may_describe(self, name: str | None, topic_id: UUID) -> bool:
        name = self._name(name, topic_id)
        return name is None or may_describe(self._services, self._call, ResourceType.TOPIC, name)

    def whole(self, body: responses.OffsetFetchGroup) -> responses.OffsetFetchGroup:
        """Return the group's entry in the response. As in Kafka, denied topics and unknown ids follow the others."""
        body = self._with_denials(body)
        if body.get("error_code") or self._call.is_part:
            return body
        return {**body, "topics": sorted(body["topics"], key=_is_refused)}

    def _with_denials(self, body: responses.OffsetFetchGroup) -> responses.OffsetFetchGroup:
        """Return the coordinator's reply with an authorization error inserted for each denied topic of the request.

        If the request is for all topics, those that the client may not describe are removed instead.
        """
        if body.get("error_code") or not self._services.authorizer.is_enforced:
            return body
        if self._topics is None:  # all: those that the client may not describe are left out
            visible = [
                topic for topic in body["topics"] if self._may_describe(topic.get("name"), topic.get("topic_id", NO_TOPIC_ID))
            ]
            return {**body, "topics": visible}
        answered = iter(body["topics"])
        pairs = zip(self._topics, self._refused, strict=True)
        return {**body, "topics": [_forbidden(topic) if is_refused else next(answered) for topic, is_refused in pairs]}


def _is_refused(topic: responses.OffsetFetchGroupTopic) -> bool:
    return any(partition.get("error_code") in ERRORS_OF_TOPICS for partition in topic["partitions"][:1])


def _forbidden(topic: WantedTopic) -> responses.OffsetFetchGroupTopic:
    """Return a topic's response entry with TOPIC_AUTHORIZATION_FAILED for each requested partition."""
    refused: responses.OffsetFetchGroupTopicPartition = {
        "committed_offset": -1,
        "metadata": "",
        "error_code": ErrorCode.topic_authorization_failed,
    }
    return {
        "name": topic.name,
        **({"topic_id": topic.topic_id} if hasattr(topic, "topic_id") else {}),
        "partitions": [{"partition_index": index, **refused} for index in topic.partition_indexes],
    }


def _submit(services: CoordinatorServices, call: Call[requests.OffsetFetch], group: WantedGroup) -> Answer:
    """Submit the read of a group's offsets to its shard, and return the future of the reply."""

    def fetch(shard: GroupShard, waiter: Waiter) -> ShardResult:
        requires_stable = call.message.require_stable
        return shard.fetch_offsets(
            GroupRequest(waiter, call.version, group), services.clock.now(), requires_stable=requires_stable
        )

    return services.groups.read_offsets(group.group_id, fetch)


def _refused_group(group_id: str, error: ClusterError) -> responses.OffsetFetchGroup:
    return {"group_id": group_id, "error_code": REMAPPED.get(error.code, error.code)}


def _refused(call: Call[requests.OffsetFetch], error: ClusterError) -> responses.OffsetFetch:
    """Return the error response for a single-group request, with the error code where the client's version expects it."""
    code = REMAPPED.get(error.code, error.code)
    if call.version >= ONLY_OWN_ERROR_VERSION:
        return {"error_code": code}
    unknown: responses.OffsetFetchTopicPartition = {"committed_offset": -1, "metadata": "", "error_code": code}
    return {
        "error_code": code if call.version >= OWN_ERROR_VERSION else ErrorCode.none,
        "topics": [
            {"name": topic.name, "partitions": [{"partition_index": index, **unknown} for index in topic.partition_indexes]}
            for topic in call.message.topics or ()
        ],
    }


API = Api(
    key=ApiKey.OFFSET_FETCH,
    versions=range(1, 11),
    handle=handle_offset_fetch,
    permissions=(
        RequiredPermission(DESCRIBE, GROUP, "group_id", versions=range(8)),
        RequiredPermission(DESCRIBE, GROUP, "groups.group_id", versions=versions_from(8)),
        RequiredPermission(DESCRIBE, TOPIC, "topics.name", versions=range(8), by_handler=True),
        RequiredPermission(DESCRIBE, TOPIC, "groups.topics.name", versions=versions_from(8), by_handler=True),
    ),
    parts=parts("groups.topics.partition_indexes", "groups.topics.partitions")
    + parts("topics.partition_indexes", "topics.partitions"),
)
