# PerformAction, v0: quorumlog's own API
"""Performs one of the actions in `wire/actions.py`, for which Kafka's protocol has no request."""

import msgspec

from quorumlog.wire import requests, responses
from quorumlog.wire.acls import ResourceType
from quorumlog.wire.actions import ACTIONS
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..kafka.api import Api, Call
from ..kafka.permissions import ACT, ALTER, ALTER_CONFIGS, DESCRIBE_CONFIGS, RequiredPermission
from ..kafka.services import Services
from ..leading.actions import Caller

ARGUMENT_BYTES_MAX = 4 << 20
AUDITED = frozenset(action.name for action in ACTIONS if action.is_audited)


async def handle_perform_action(services: Services, call: Call[requests.PerformAction]) -> responses.PerformAction:
    try:
        return {"result": msgspec.json.encode(await _perform(services, call))}
    except ClusterError as error:
        return {"error_code": error.code, "error_message": error.message}


async def _perform(services: Services, call: Call[requests.PerformAction]) -> object:
    """Check the permission and the argument of the requested action, and return its result. Raises ClusterError."""
    name = call.message.action
    performer = next((candidate for candidate in services.performers if candidate.action.name == name), None)
    if performer is None:
        raise ClusterError(ErrorCode.unsupported_version, f"this node has no action {name[:100]!r}")
    if performer.permission is not None:
        services.authorizer.require(call.client, performer.permission, ResourceType.CLUSTER)
    if len(call.message.argument) > ARGUMENT_BYTES_MAX:
        raise ClusterError(ErrorCode.invalid_request, f"the argument of {name} has more than {ARGUMENT_BYTES_MAX} bytes")
    try:
        argument = performer.action.argument_in(call.message.argument)
    except (ValueError, RecursionError) as error:
        raise ClusterError(ErrorCode.invalid_request, f"the argument of {name} is invalid: {str(error)[:200]}") from error
    return await performer.perform(Caller(call.client, services.authorizer), argument)


API = Api(
    key=ApiKey.PERFORM_ACTION,
    versions=range(1),
    handle=handle_perform_action,
    permissions=tuple(
        RequiredPermission(operation, by_handler=True) for operation in (DESCRIBE_CONFIGS, ALTER_CONFIGS, ALTER, ACT)
    ),
    audited=lambda request: request.action in AUDITED,
)
