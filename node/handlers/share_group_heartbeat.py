# ShareGroupHeartbeat, v1
"""Handles the heartbeat with which a member joins a share group, gets its partitions, or leaves."""

from collections.abc import Awaitable

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import ShardResult, Waiter
from quorumlog.security.authorizer import not_permitted
from quorumlog.wire import requests, responses
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.codes import ApiKey

from ..kafka.api import Api, Call
from ..kafka.permissions import DESCRIBE, READ_GROUP, TOPIC, RequiredPermission
from ..kafka.services import Services
from .shared.groups import host_of, refusal, request_of, response_body_of


def handle_share_group_heartbeat(
    services: Services, call: Call[requests.ShareGroupHeartbeat]
) -> responses.ShareGroupHeartbeat | Awaitable[responses.ShareGroupHeartbeat]:
    def heartbeat(shard: GroupShard, waiter: Waiter) -> ShardResult:
        return shard.share_heartbeat(request_of(call, waiter), services.clock.now())

    names = call.message.subscribed_topic_names or ()
    if any(services.authorizer.refuses(call.client, Operation.DESCRIBE, ResourceType.TOPIC, name) for name in names):
        error = not_permitted(call.client, Operation.DESCRIBE, ResourceType.TOPIC)
        return {"error_code": error.code, "error_message": error.message}
    shares = services.shares
    group_id = call.message.group_id
    node = shares.heartbeats.other_coordinator(group_id)
    if node is not None and shares.config_of(group_id).limits_members:
        return shares.heartbeats.forward(node, call.message, client_id=call.client_id or "", host=host_of(call))
    return response_body_of(services.groups.submit_creating(group_id, heartbeat), refusal)


API = Api(
    key=ApiKey.SHARE_GROUP_HEARTBEAT,
    versions=range(1, 2),
    handle=handle_share_group_heartbeat,
    permissions=(READ_GROUP, RequiredPermission(DESCRIBE, TOPIC, "subscribed_topic_names", by_handler=True)),
)
