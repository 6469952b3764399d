"""The bit fields of a client's authorized operations (KIP-430), and the check whether it may describe a resource."""

from typing import Any

from quorumlog.wire.acls import CLUSTER_NAME, OPERATIONS, Operation, ResourceType

from ...kafka.api import Call
from ...kafka.services import Basics

NOT_REQUESTED = -(2**31)
ALL = {resource_type: sum(1 << operation for operation in operations) for resource_type, operations in OPERATIONS.items()}


def authorized_operations(services: Basics, call: Call[Any], resource_type: ResourceType, name: str) -> int:
    """Return a bit field with one bit set for each operation that the client may perform on the resource."""
    if not services.authorizer.is_enforced:
        return ALL[resource_type]
    allows = services.authorizer.allows
    return sum(1 << operation for operation in OPERATIONS[resource_type] if allows(call.client, operation, resource_type, name))


def cluster_operations(services: Basics, call: Call[Any]) -> int:
    """Return the bit field of the operations that the client may perform on the cluster.

    As in Kafka, it is 0 if the client may not describe the cluster.
    """
    if not may_describe(services, call, ResourceType.CLUSTER, CLUSTER_NAME):
        return 0
    return authorized_operations(services, call, ResourceType.CLUSTER, CLUSTER_NAME)


def may_describe(services: Basics, call: Call[Any], resource_type: ResourceType, name: str) -> bool:
    return services.authorizer.allows(call.client, Operation.DESCRIBE, resource_type, name)
