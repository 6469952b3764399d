"""Binds the actions of `wire/actions.py` to the functions that perform them."""

from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

from quorumlog.security.authorizer import Authorizer
from quorumlog.security.client import Client
from quorumlog.wire.acls import Operation
from quorumlog.wire.actions import Action


class Caller(NamedTuple):
    """The client that requests an action, and the authorizer for further permissions that the action requires."""

    client: Client
    authorizer: Authorizer


class Performer:
    """The definition of how a node performs one action: the permission on the cluster that it needs, and its function."""

    def __init__[Argument, Result](
        self,
        action: Action[Argument, Result],
        permission: Operation | None,
        perform: Callable[[Caller, Argument], Awaitable[Result]],
    ) -> None:
        """Bind an action to the function `perform`, which may raise ClusterError.

        If `permission` is None, `perform` checks all permissions itself.
        """
        self.action: Action[Any, Any] = action
        self.permission = permission
        self.perform: Callable[[Caller, Any], Awaitable[Any]] = perform
