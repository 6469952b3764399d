"""Requests the actions that quorumlog adds to Kafka's protocol (`wire/actions.py`)."""

from quorumlog.wire.actions import Action
from quorumlog.wire.codes import ApiKey

from .errors import AdminError, checked
from .transport import Node, Transport


def perform[Argument, Result](
    transport: Transport, action: Action[Argument, Result], argument: Argument, *, node: Node = None
) -> Result:
    """Let a node perform an action, and return its result. The request is not retried. Raises AdminError."""
    response = checked(transport.send(ApiKey.PERFORM_ACTION, action.request(argument), node=node))
    try:
        return action.result_in(response.result)
    except ValueError as error:
        raise AdminError(f"the result of {action.name} cannot be read: {error}") from error
