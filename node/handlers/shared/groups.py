"""Common functions of the group APIs: requests to a shard, and the bodies of responses and refusals."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from typing import Any, TypeVar, cast

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import Request, Result, Waiter
from quorumlog.wire import responses
from quorumlog.wire.acls import ResourceType
from quorumlog.wire.errors import ClusterError, ErrorCode

from ...coordination.replies import Answer, Outcome
from ...kafka.api import Call
from ...kafka.services import Basics, CoordinatorServices
from .authorized_operations import authorized_operations

Body = TypeVar("Body")
Message = TypeVar("Message")
Described = TypeVar(
    "Described", responses.DescribeGroupsGroup, responses.ConsumerGroupDescribeGroup, responses.ShareGroupDescribeGroup
)
Refused = Callable[[ClusterError], Body]


def request_of(call: Call[Message], waiter: Waiter) -> Request[Message]:
    return Request(waiter, call.version, call.message, call.client_id or "", host_of(call))


def host_of(call: Call[Any]) -> str:
    return f"/{call.client.host}"  # as Java writes an address, and Kafka a member's host


def refusal(error: ClusterError) -> Any:
    """The body of any response that has a code and a message."""
    return {"error_code": error.code, "error_message": error.message}


def answered(answer: Answer, refused: Refused[Body]) -> Body | Awaitable[Body]:
    """The body, without a wait if it is there already."""
    return _body(answer.result(), refused) if answer.done() else _answered_later(answer, refused)


async def _answered_later(answer: Answer, refused: Refused[Body]) -> Body:
    return _body(await answer, refused)


def _body(outcome: Outcome, refused: Refused[Body]) -> Body:
    """A shard's replies to all APIs share one type."""
    return refused(outcome) if isinstance(outcome, ClusterError) else cast(Body, outcome)


async def all_answered(answers: Sequence[Answer], refused: Iterable[Refused[Body]]) -> list[Body]:
    return [_body(await answer, one) for answer, one in zip(answers, refused, strict=True)]


async def of_each_group(
    services: CoordinatorServices, named: Iterable[str], operation: Callable[[str, GroupShard, Waiter], Result], *, logs: bool
) -> list[Any]:
    """The reply or the refusal for each group of a request. A group that is named several times has one."""
    group_ids = list(dict.fromkeys(named))
    answers = [services.groups.submit(group_id, partial(operation, group_id), logs=logs) for group_id in group_ids]
    return await all_answered(answers, [partial(refusal_of_group, group_id) for group_id in group_ids])


def refusal_of_group(group_id: str, error: ClusterError) -> Any:
    return {"group_id": group_id, "error_code": error.code, "error_message": error.message}


def check_group_id(group_id: str) -> None:
    """Raises INVALID_GROUP_ID for an empty id, if Kafka refuses it."""
    if not group_id:
        raise ClusterError(ErrorCode.invalid_group_id, "the group id is empty")


def add_operations(services: Basics, call: Call[Any], groups: Iterable[Described]) -> None:
    for group in groups:
        if not group.get("error_code"):
            group["authorized_operations"] = authorized_operations(services, call, ResourceType.GROUP, group["group_id"])
