# OffsetCommit, v2 to v10
# v2 to v4: retention time    v6: leader epochs    v7: static members    v8: flexible    v9: members of KIP-848    v10: topic ids
"""Commits offsets of a group. The response is sent when the whole ISR has them on its disks."""

from collections.abc import Awaitable

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import ShardResult, Waiter
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError

from ..kafka.api import Api, Call
from ..kafka.permissions import READ, READ_GROUP, TOPIC, RequiredPermission
from ..kafka.request_parts import parts
from ..kafka.services import CoordinatorServices
from .shared.groups import request_of, response_body_of


def handle_offset_commit(
    services: CoordinatorServices, call: Call[requests.OffsetCommit]
) -> responses.OffsetCommit | Awaitable[responses.OffsetCommit]:
    def commit(shard: GroupShard, waiter: Waiter) -> ShardResult:
        services.groups.check_not_read_only()
        return shard.commit(request_of(call, waiter), services.clock.now(), services.groups.stamp_ms())

    def refused(error: ClusterError) -> responses.OffsetCommit:
        return {
            "topics": [
                {
                    "name": topic.name,
                    "topic_id": topic.topic_id,
                    "partitions": [
                        {"partition_index": partition.partition_index, "error_code": error.code} for partition in topic.partitions
                    ],
                }
                for topic in call.message.topics
            ]
        }

    return response_body_of(services.groups.submit_commit(call.message.group_id, commit), refused)


def _is_outside_group(commit: requests.OffsetCommit) -> bool:
    """Return whether a commit comes from outside the group's membership, as an operator's reset of offsets does.

    Such commits are audited. A consumer that assigns partitions to itself sends the same request.
    """
    return commit.generation_id_or_member_epoch < 0 and not commit.member_id


API = Api(
    key=ApiKey.OFFSET_COMMIT,
    versions=range(2, 11),
    handle=handle_offset_commit,
    permissions=(READ_GROUP, RequiredPermission(READ, TOPIC, "topics.name")),
    audited=_is_outside_group,
    parts=parts("topics.partitions", "topics.partitions"),
)
