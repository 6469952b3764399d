# StreamsGroupHeartbeat, v0 to v1
# v1: the status MISSING_CLIENT_TAGS, a recovery lag of 64 bits
"""Handles the heartbeat with which a thread of Kafka Streams joins its group, gets its tasks, or leaves (KIP-1071).

Missing internal topics are created as if the member had sent CreateTopics: with its permissions, quota and tenant's limits.
"""

from collections.abc import Awaitable, Sequence
from typing import Any, cast

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.groups.streams.responses import TOPICS_TO_CREATE
from quorumlog.coordinators.groups.streams.statuses import StatusCode
from quorumlog.coordinators.groups.streams.topology import InternalTopic, topology_of
from quorumlog.coordinators.results import ShardResult, Waiter
from quorumlog.wire import requests, responses
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.codec import decode_request, encode_request
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.wording import join_limited

from ..coordination.replies import Answer
from ..kafka.api import Api, Call
from ..kafka.authorization import AuthorizedRequest, check
from ..kafka.permissions import DESCRIBE, READ_GROUP, TOPIC, RequiredPermission
from ..kafka.services import Services
from . import create_topics
from .shared.groups import request_of

CREATE_VERSION = 7
CREATE_TIMEOUT_MS = 2_000  # the response waits for the result; the next heartbeat tries again
CREATED_AT_ONCE_MAX = 200
REASON_CHARACTERS_MAX = 500


def handle_streams_group_heartbeat(
    services: Services, call: Call[requests.StreamsGroupHeartbeat]
) -> responses.StreamsGroupHeartbeat | Awaitable[responses.StreamsGroupHeartbeat]:
    def heartbeat(shard: GroupShard, waiter: Waiter) -> ShardResult:
        return shard.streams_heartbeat(request_of(call, waiter), services.clock.now())

    try:
        _check_may_describe_topics(services, call)
    except ClusterError as error:
        return _refused(error)
    return _respond(services, call, services.groups.submit_creating(call.message.group_id, heartbeat))


def _refused(error: ClusterError) -> responses.StreamsGroupHeartbeat:
    return {"error_code": error.code, "error_message": error.message, "status": []}


def _check_may_describe_topics(services: Services, call: Call[requests.StreamsGroupHeartbeat]) -> None:
    if call.message.topology is not None and services.authorizer.is_enforced:
        for name in topology_of(call.message.topology).topics():
            if services.authorizer.refuses(call.client, Operation.DESCRIBE, ResourceType.TOPIC, name):
                reason = f"{call.client.principal} may not describe the topic {name} of its topology"
                raise ClusterError(ErrorCode.topic_authorization_failed, reason)


async def _respond(services: Services, call: Call[Any], answer: Answer) -> responses.StreamsGroupHeartbeat:
    """Wait for the shard's reply, create the topics that it lists, and add the reasons for any failures to its status."""
    body = await answer
    if isinstance(body, ClusterError):
        return _refused(body)
    missing = body.pop(TOPICS_TO_CREATE, ())
    results = await _create(services, call, missing[:CREATED_AT_ONCE_MAX]) if missing else []
    failures = [
        f"{result['name']}: {result.get('error_message') or ErrorCode(result['error_code']).name}"[:REASON_CHARACTERS_MAX]
        for result in results
        if result["error_code"] not in (ErrorCode.none, ErrorCode.topic_already_exists)
    ]
    for status in body["status"] if failures else ():
        if status["status_code"] == StatusCode.MISSING_INTERNAL_TOPICS:
            status["status_detail"] += f"; cannot create {join_limited(failures, separator='; ')}"
    return cast(responses.StreamsGroupHeartbeat, body)


async def _create(services: Services, call: Call[Any], topics: Sequence[InternalTopic]) -> list[responses.CreateTopicsTopic]:
    """Authorize, perform and audit a CreateTopics request for the member, and return the result for each topic."""
    api = create_topics.API
    entries = [
        {
            "name": topic.name,
            "num_partitions": topic.partitions,
            "replication_factor": topic.replication_factor or -1,
            "configs": [{"name": name, "value": value} for name, value in topic.configs],
        }
        for topic in topics
    ]
    frame = encode_request(api.key, CREATE_VERSION, {"topics": entries, "timeout_ms": CREATE_TIMEOUT_MS})
    request = decode_request(api.key, CREATE_VERSION, frame, items_max=len(frame))
    permitted = AuthorizedRequest(api.key, CREATE_VERSION, request)
    list(check(permitted, api.checked_before(CREATE_VERSION), services, call.client))
    results = [] if permitted.is_whole else list(permitted.refusals(request)["topics"])
    if permitted.message is not None:
        response = None
        try:
            response = await api.handle(services, Call(CREATE_VERSION, permitted.message, call.client_id, call.client))
        finally:  # also if the client goes away: the topics may have been created
            services.audit.changed(call.client, call.client_id, api.name, permitted.message, response, is_frequent=True)
        results += response["topics"]
    return results


API = Api(
    key=ApiKey.STREAMS_GROUP_HEARTBEAT,
    versions=range(2),
    handle=handle_streams_group_heartbeat,
    permissions=(READ_GROUP, RequiredPermission(DESCRIBE, TOPIC, by_handler=True)),
)
