"""The response of ConsumerGroupDescribe and of ShareGroupDescribe, which differ only in the members' fields."""

from collections.abc import Callable
from functools import partial
from typing import Any

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import Body, Reply, Result, Waiter
from quorumlog.wire import requests
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.errors import ClusterError, ErrorCode

from ...kafka.api import Call
from ...kafka.services import CoordinatorServices
from .groups import add_operations, all_answered, check_group_id

Describing = Call[requests.ConsumerGroupDescribe] | Call[requests.ShareGroupDescribe]


async def described_groups(services: CoordinatorServices, call: Describing, describe: Callable[[GroupShard, str], Body]) -> Any:
    def operation(group_id: str, shard: GroupShard, waiter: Waiter) -> Result:
        check_group_id(group_id)
        return Result((), (Reply(waiter, describe(shard, group_id)),))

    group_ids = list(dict.fromkeys(call.message.group_ids))
    answers = [services.groups.submit(group_id, partial(operation, group_id), logs=False) for group_id in group_ids]
    groups = await all_answered(answers, [partial(_refused, group_id) for group_id in group_ids])
    groups = [_without_secrets(services, call, group) for group in groups]
    if call.message.include_authorized_operations:
        add_operations(services, call, groups)
    return groups


def _without_secrets(services: CoordinatorServices, call: Describing, group: Any) -> Any:
    """Assignments name topics. A client that may not describe one of them is refused the whole group, as in Kafka."""
    names = {
        topic["topic_name"]
        for member in group.get("members", ())
        for assignment in filter(None, (member["assignment"], member.get("target_assignment")))
        for topic in assignment["topic_partitions"]
    }
    if not any(services.authorizer.refuses(call.client, Operation.DESCRIBE, ResourceType.TOPIC, name) for name in sorted(names)):
        return group
    message = f"{call.client.principal} may not describe all topics of this group"
    return _refused(group["group_id"], ClusterError(ErrorCode.topic_authorization_failed, message))


def _refused(group_id: str, error: ClusterError) -> Any:
    return {"group_id": group_id, "error_code": error.code, "error_message": error.message}
