# ShareGroupDescribe, v1
"""Describes share groups: epochs, members and their partitions."""

from functools import partial

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import Reply, Result, Waiter
from quorumlog.wire import requests, responses
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError

from ..kafka.api import Api, Call
from ..kafka.authorization import not_permitted
from ..kafka.permissions import DESCRIBE, GROUP, TOPIC, Permission, needs
from ..kafka.request_parts import parts
from ..kafka.services import CoordinatorServices
from .shared.groups import add_operations, all_answered, check_group_id


async def handle_share_group_describe(
    services: CoordinatorServices, call: Call[requests.ShareGroupDescribe]
) -> responses.ShareGroupDescribe:
    group_ids = list(dict.fromkeys(call.message.group_ids))
    answers = [services.groups.submit(group_id, partial(_describe, group_id), logs=False) for group_id in group_ids]
    groups = await all_answered(answers, [partial(_refused, group_id) for group_id in group_ids])
    groups = [_without_secrets(services, call, group) for group in groups]
    if call.message.include_authorized_operations:
        add_operations(services, call, groups)
    return {"groups": groups}


def _without_secrets(
    services: CoordinatorServices, call: Call[requests.ShareGroupDescribe], group: responses.ShareGroupDescribeGroup
) -> responses.ShareGroupDescribeGroup:
    """A client that may not describe one of the assigned topics is refused the whole group, as in Kafka."""
    names = {topic["topic_name"] for member in group.get("members", ()) for topic in member["assignment"]["topic_partitions"]}
    if any(services.authorizer.refuses(call.client, Operation.DESCRIBE, ResourceType.TOPIC, name) for name in sorted(names)):
        return _refused(group["group_id"], not_permitted(call.client, Operation.DESCRIBE, ResourceType.TOPIC))
    return group


def _describe(group_id: str, shard: GroupShard, waiter: Waiter) -> Result:
    check_group_id(group_id)
    return Result((), (Reply(waiter, shard.describe_share(group_id)),))


def _refused(group_id: str, error: ClusterError) -> responses.ShareGroupDescribeGroup:
    return {"group_id": group_id, "error_code": error.code, "error_message": error.message}


API = Api(
    key=ApiKey.SHARE_GROUP_DESCRIBE,
    versions=range(1, 2),
    handle=handle_share_group_describe,
    permissions=(needs(DESCRIBE, GROUP, "group_ids"), Permission(DESCRIBE, TOPIC, by_handler=True)),
    parts=parts("group_ids", "groups"),
)
