"""Refuses requests about ACLs on a node that is open by default, as Kafka does without an authorizer."""

from typing import Any

from quorumlog.wire.errors import ClusterError, ErrorCode

from ...kafka.api import Call
from ...kafka.services import Basics


def check_accepts_acls(services: Basics, call: Call[Any]) -> None:
    """Raise SECURITY_DISABLED if a client would wrongly take a new ACL for enforced.

    quorumlog's own tools are served, because restores and mirrors prepare ACLs on such nodes.
    """
    if services.config.is_open_by_default and not call.is_from_own_tool:
        raise ClusterError(
            ErrorCode.security_disabled,
            f"node {services.config.node_id} does not enforce ACLs, because none of its listeners authenticates clients. "
            "Set authorization=none to prepare them. To enforce them, give the nodes such a listener, and super_users",
        )


def check_shows_acls(services: Basics, call: Call[Any]) -> None:
    """Raise SECURITY_DISABLED as `check_accepts_acls` does, unless there are ACLs to list or delete."""
    if not services.image.access.acls:
        check_accepts_acls(services, call)
