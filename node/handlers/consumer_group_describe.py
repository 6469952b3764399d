# ConsumerGroupDescribe, v0 to v1
# v1: member types (KIP-1099)
"""Describes groups of KIP-848: epochs, members, current and target assignments."""

from functools import partial

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import Reply, Result, Waiter
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.errors import ErrorCode

from ..kafka.dispatch import Api, Body, Call
from ..kafka.request_parts import parts
from ..kafka.services import Services
from .shared.groups import all_answered, check_group_id, refused_group, with_operations


async def handle_consumer_group_describe(services: Services, call: Call) -> Body:
    group_ids = list(dict.fromkeys(call.message.group_ids))
    answers = [services.groups.submit(group_id, partial(_describe, group_id), logs=False) for group_id in group_ids]
    groups = await all_answered(answers, map(refused_group, group_ids))
    return {"groups": with_operations(services, call, [_without_secrets(services, call, group) for group in groups])}


def _without_secrets(services: Services, call: Call, group: Body) -> Body:
    """Assignments name topics. A client that may not describe one of them is refused the whole group, as in Kafka."""
    names = {
        topic["topic_name"]
        for member in group.get("members", ())
        for assignment in (member["assignment"], member["target_assignment"])
        for topic in assignment["topic_partitions"]
    }
    if not any(services.authorizer.refuses(call.client, Operation.DESCRIBE, ResourceType.TOPIC, name) for name in sorted(names)):
        return group
    message = f"{call.client.principal} may not describe all topics of this group"
    return {"group_id": group["group_id"], "error_code": ErrorCode.topic_authorization_failed, "error_message": message}


def _describe(group_id: str, shard: GroupShard, waiter: Waiter) -> Result:
    check_group_id(group_id)
    return Result((), (Reply(waiter, shard.describe_consumer(group_id)),))


API = Api(key=69, versions=range(2), handle=handle_consumer_group_describe, parts=parts("group_ids", "groups"))
