"""Common functions of the group APIs: requests to a shard, and the bodies of responses and refusals."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from typing import Any, cast

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import GroupRequest, ShardResult, Waiter
from quorumlog.wire import responses
from quorumlog.wire.acls import ResourceType
from quorumlog.wire.errors import ClusterError, ErrorCode

from ...coordination.replies import Answer, Outcome
from ...kafka.api import Call
from ...kafka.services import Basics, CoordinatorServices
from .authorized_operations import authorized_operations

type Refused[Body] = Callable[[ClusterError], Body]


def request_of[Message](call: Call[Message], waiter: Waiter) -> GroupRequest[Message]:
    """Convert a client's call to a request for a group shard, which sends its reply to `waiter`."""
    return GroupRequest(waiter, call.version, call.message, call.client_id or "", host_of(call))


def host_of(call: Call[Any]) -> str:
    """Return the client's address as Kafka shows a member's host: in Java's form, with a leading slash."""
    return f"/{call.client.host}"


def refusal(error: ClusterError) -> Any:
    """Return a response body that has only the code and the message of an error."""
    return {"error_code": error.code, "error_message": error.message}


def response_body_of[Body](answer: Answer, refused: Refused[Body]) -> Body | Awaitable[Body]:
    """Return the response body for a shard's reply: at once if the reply is ready, otherwise as an awaitable.

    `refused` builds the body if the reply is an error.
    """
    return _body(answer.result(), refused) if answer.done() else _answered_later(answer, refused)


async def _answered_later[Body](answer: Answer, refused: Refused[Body]) -> Body:
    return _body(await answer, refused)


def _body[Body](outcome: Outcome, refused: Refused[Body]) -> Body:
    """Return a shard's reply as a response body, or the body that `refused` builds if the reply is an error."""
    return refused(outcome) if isinstance(outcome, ClusterError) else cast(Body, outcome)


async def wait_for_response_bodies[Body](answers: Sequence[Answer], refused: Iterable[Refused[Body]]) -> list[Body]:
    """Wait for several replies of shards, and return their response bodies. `refused` has an error converter for each."""
    return [_body(await answer, on_error) for answer, on_error in zip(answers, refused, strict=True)]


async def submit_to_each_group(
    services: CoordinatorServices,
    named: Iterable[str],
    operation: Callable[[str, GroupShard, Waiter], ShardResult],
    *,
    logs: bool,
) -> list[Any]:
    """Run an operation on the shard of each named group, and return one reply or error body per distinct group.

    `logs` says whether the operation may append records.
    """
    group_ids = list(dict.fromkeys(named))
    answers = [
        services.groups.submit(group_id, partial(operation, group_id), logs=logs)
        async for group_id in services.large_requests.iterate_with_pauses(group_ids)
    ]
    return await wait_for_response_bodies(answers, [partial(refusal_of_group, group_id) for group_id in group_ids])


def refusal_of_group(group_id: str, error: ClusterError) -> Any:
    """Return the response entry for a group whose request failed with `error`."""
    return {"group_id": group_id, "error_code": error.code, "error_message": error.message}


def check_group_id(group_id: str) -> None:
    """Raise INVALID_GROUP_ID if the group id is empty. Only the APIs in which Kafka refuses an empty id call this."""
    if not group_id:
        raise ClusterError(ErrorCode.invalid_group_id, "the group id is empty")


def add_operations[
    Described: (responses.DescribeGroupsGroup, responses.ConsumerGroupDescribeGroup, responses.ShareGroupDescribeGroup)
](services: Basics, call: Call[Any], groups: Iterable[Described]) -> None:
    """Add the client's authorized operations (KIP-430) to each described group that has no error."""
    for group in groups:
        if not group.get("error_code"):
            group["authorized_operations"] = authorized_operations(services, call, ResourceType.GROUP, group["group_id"])
