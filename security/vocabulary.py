"""Re-exports of the ACL types and constants, for programs that call `authorizer.decide`."""

from quorumlog.metadata.access.entries import Acl
from quorumlog.metadata.access.requests import AclFilter
from quorumlog.wire.acls import CLUSTER_NAME, OPERATIONS, WILDCARD, Operation, PatternType, Permission, ResourceType

__all__ = ["CLUSTER_NAME", "OPERATIONS", "WILDCARD", "Acl", "AclFilter", "Operation", "PatternType", "Permission", "ResourceType"]
