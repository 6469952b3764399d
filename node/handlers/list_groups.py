# ListGroups, v0 to v5
# v3: flexible    v4: states (KIP-518)    v5: types (KIP-848)
"""Lists the groups that this broker coordinates. Clients send the request to every broker."""

from quorumlog.wire import requests, responses
from quorumlog.wire.acls import CLUSTER_NAME, ResourceType
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..coordination.replies import read_only_operation
from ..kafka.api import Api, Call
from ..kafka.permissions import DESCRIBE, GROUP, RequiredPermission
from ..kafka.services import CoordinatorServices
from .shared.authorized_operations import may_describe


async def handle_list_groups(services: CoordinatorServices, call: Call[requests.ListGroups]) -> responses.ListGroups:
    states = {state.lower() for state in call.message.states_filter}
    types = {kind.lower() for kind in call.message.types_filter}
    try:
        outcomes = [
            await answer
            for answer in services.groups.submit_to_all(read_only_operation(lambda shard: {"groups": shard.groups(types)}))
        ]
    except ClusterError as error:
        return {"error_code": error.code}
    groups: list[responses.ListGroupsGroup] = []
    for outcome in outcomes:
        if not isinstance(outcome, ClusterError):
            groups += outcome["groups"]
        elif outcome.code is not ErrorCode.not_coordinator:  # a shard that has moved is listed by its new coordinator
            return {"error_code": outcome.code}
    wanted = [group for group in groups if not states or group["group_state"].lower() in states]
    return {"error_code": ErrorCode.none, "groups": await _visible(services, call, wanted)}


async def _visible(
    services: CoordinatorServices, call: Call[requests.ListGroups], groups: list[responses.ListGroupsGroup]
) -> list[responses.ListGroupsGroup]:
    """Return the groups that the client may describe: all of them, if it may describe the cluster."""
    if may_describe(services, call, ResourceType.CLUSTER, CLUSTER_NAME):
        return groups
    return [
        group
        async for group in services.large_requests.iterate_with_pauses(groups)
        if may_describe(services, call, ResourceType.GROUP, group["group_id"])
    ]


API = Api(
    key=ApiKey.LIST_GROUPS,
    versions=range(6),
    handle=handle_list_groups,
    permissions=(RequiredPermission(DESCRIBE, GROUP, or_for_cluster=DESCRIBE, by_handler=True),),
)
