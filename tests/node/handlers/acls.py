"""Builds ACLs, and a node that enforces them."""

from collections.abc import Iterable
from typing import Any

from quorumlog.metadata.access.entries import AccessImage, Acl
from quorumlog.metadata.image import Image
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.security.client import Client
from quorumlog.security.principal import Principal
from quorumlog.wire.acls import CLUSTER_NAME, WILDCARD, Operation, PatternType, Permission, ResourceType
from tests.node.handlers.stage import NodeHarness

ALICE = Client("10.0.0.2", principal=Principal("alice"))


def node_with_acls() -> NodeHarness:
    """Return a node harness that enforces ACLs, and treats the harness's own requests as a super user's."""
    return NodeHarness(authorization="acl", super_users="User:ANONYMOUS")


def acl_for(operation: Operation, resource_type: ResourceType, name: str = WILDCARD) -> Acl:
    name = CLUSTER_NAME if resource_type is ResourceType.CLUSTER else name
    return Acl(resource_type, PatternType.LITERAL, name, "User:alice", "*", operation, Permission.ALLOW)


def permit(stage: NodeHarness, acls: Iterable[Acl]) -> None:
    """Replace the ACLs that the node's authorizer enforces with the given ones."""
    image = Image("", access=AccessImage(acls=PersistentMap(dict.fromkeys(acls, True))))
    stage.node.services.authorizer.image = lambda: image


def creation(name: str, operation: int = Operation.READ, permission: int = Permission.ALLOW, pattern: int = 3) -> dict[str, Any]:
    return {
        "resource_type": ResourceType.TOPIC,
        "resource_name": name,
        "resource_pattern_type": pattern,
        "principal": "User:alice",
        "host": "*",
        "operation": operation,
        "permission_type": permission,
    }
