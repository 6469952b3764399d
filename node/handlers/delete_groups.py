# DeleteGroups, v0 to v3
# v2: flexible    v3: error messages
"""Deletes groups without members, together with their offsets."""

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import ShardResult, Waiter
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey

from ..kafka.api import Api, Call
from ..kafka.permissions import DELETE, GROUP, RequiredPermission
from ..kafka.request_parts import parts
from ..kafka.services import CoordinatorServices
from .shared.groups import submit_to_each_group


async def handle_delete_groups(services: CoordinatorServices, call: Call[requests.DeleteGroups]) -> responses.DeleteGroups:
    return {"results": await submit_to_each_group(services, call.message.groups_names, _delete, logs=True)}


def _delete(group_id: str, shard: GroupShard, waiter: Waiter) -> ShardResult:
    return shard.delete_group(group_id, waiter)


API = Api(
    key=ApiKey.DELETE_GROUPS,
    versions=range(4),
    handle=handle_delete_groups,
    permissions=(RequiredPermission(DELETE, GROUP, "groups_names"),),
    audited=True,
    parts=parts("groups_names", "results"),
)
