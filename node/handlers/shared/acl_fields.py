"""Converts the fields of Kafka's ACL requests to ACLs and ACL filters."""

from enum import IntEnum

from quorumlog.metadata.access.entries import Acl
from quorumlog.metadata.access.requests import AclFilter
from quorumlog.wire import requests
from quorumlog.wire.acls import Operation, PatternType, Permission, ResourceType
from quorumlog.wire.errors import ClusterError, ErrorCode


def acl_of(creation: requests.CreateAclsCreation) -> Acl:
    """Convert one entry of a CreateAcls request to an ACL.

    Raises INVALID_REQUEST for an unknown enum value. The controller validates the rest.
    """
    return Acl(
        resource_type=_enum_member(ResourceType, creation.resource_type),
        pattern_type=_enum_member(PatternType, creation.resource_pattern_type),
        resource_name=creation.resource_name,
        principal=creation.principal,
        host=creation.host,
        operation=_enum_member(Operation, creation.operation),
        permission=_enum_member(Permission, creation.permission_type),
    )


def filter_of(wanted: requests.DescribeAcls | requests.DeleteAclsFilter) -> AclFilter:
    """Convert the fields of DescribeAcls or DeleteAcls to an ACL filter. Raises INVALID_REQUEST for an unknown enum value."""
    return AclFilter(
        resource_type=_enum_member(ResourceType, wanted.resource_type_filter),
        pattern_type=_enum_member(PatternType, wanted.pattern_type_filter),
        resource_name=wanted.resource_name_filter,
        principal=wanted.principal_filter,
        host=wanted.host_filter,
        operation=_enum_member(Operation, wanted.operation),
        permission=_enum_member(Permission, wanted.permission_type),
    )


def _enum_member[E: IntEnum](enum_type: type[E], number: int) -> E:
    """Return the member of an enum that has this number. Raises INVALID_REQUEST if there is none."""
    try:
        return enum_type(number)
    except ValueError:
        raise ClusterError(ErrorCode.invalid_request, f"{number} is no {enum_type.__name__} of an ACL") from None
