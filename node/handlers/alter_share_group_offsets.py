# AlterShareGroupOffsets, v0
"""Sets the start offsets of a share group without members. Creates the group if it is missing."""

from collections.abc import Awaitable

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import ShardResult, Waiter
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey

from ..kafka.api import Api, Call
from ..kafka.permissions import READ, READ_GROUP, TOPIC, RequiredPermission
from ..kafka.services import CoordinatorServices
from .shared.groups import check_group_id, refusal, request_of, response_body_of


def handle_alter_share_group_offsets(
    services: CoordinatorServices, call: Call[requests.AlterShareGroupOffsets]
) -> responses.AlterShareGroupOffsets | Awaitable[responses.AlterShareGroupOffsets]:
    def alter(shard: GroupShard, waiter: Waiter) -> ShardResult:
        check_group_id(call.message.group_id)
        return shard.alter_positions(request_of(call, waiter))

    return response_body_of(services.groups.submit_creating(call.message.group_id, alter), refusal)


API = Api(
    key=ApiKey.ALTER_SHARE_GROUP_OFFSETS,
    versions=range(1),
    handle=handle_alter_share_group_offsets,
    permissions=(READ_GROUP, RequiredPermission(READ, TOPIC, "topics.topic_name")),
    audited=True,
)
