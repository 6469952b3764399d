"""Builds the responses to ConsumerGroupDescribe, ShareGroupDescribe and StreamsGroupDescribe."""

from collections.abc import Callable
from typing import Any

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import Body, Reply, ShardResult, Waiter
from quorumlog.wire import requests
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.errors import ClusterError, ErrorCode

from ...kafka.api import Call
from ...kafka.services import CoordinatorServices
from .groups import add_operations, check_group_id, refusal_of_group, submit_to_each_group

Describing = Call[requests.ConsumerGroupDescribe] | Call[requests.ShareGroupDescribe] | Call[requests.StreamsGroupDescribe]


def _assigned_topics(group: Body) -> set[str]:
    return {
        topic["topic_name"]
        for member in group.get("members", ())
        for assignment in filter(None, (member["assignment"], member.get("target_assignment")))
        for topic in assignment["topic_partitions"]
    }


async def described_groups(
    services: CoordinatorServices,
    call: Describing,
    describe: Callable[[GroupShard, str], Body],
    topics_of: Callable[[Body], set[str]] = _assigned_topics,
) -> Any:
    """Return the description or the error of each requested group.

    `describe` reads one group from its shard, and `topics_of` returns the topics that its description names.
    """

    def operation(group_id: str, shard: GroupShard, waiter: Waiter) -> ShardResult:
        check_group_id(group_id)
        return ShardResult((), (Reply(waiter, describe(shard, group_id)),))

    groups = await submit_to_each_group(services, call.message.group_ids, operation, logs=False)
    groups = [_refuse_if_topics_hidden(services, call, group, topics_of(group)) for group in groups]
    if call.message.include_authorized_operations:
        add_operations(services, call, groups)
    return groups


def _refuse_if_topics_hidden(services: CoordinatorServices, call: Describing, group: Any, names: set[str]) -> Any:
    """Return a group's description, or an authorization error if it names a topic that the client may not describe.

    Kafka also refuses the whole group in this case.
    """
    if not any(services.authorizer.refuses(call.client, Operation.DESCRIBE, ResourceType.TOPIC, name) for name in sorted(names)):
        return group
    message = f"{call.client.principal} may not describe all topics of this group"
    return refusal_of_group(group["group_id"], ClusterError(ErrorCode.topic_authorization_failed, message))
