# DescribeAcls, v1 to v3
# v1: patterns (KIP-290)    v2: flexible    v3: users as resources
"""Lists the ACLs that a filter selects, by resource. They are listed whether this node enforces them or not."""

from typing import Any

from quorumlog.metadata.access.acls import is_selected
from quorumlog.metadata.access.entries import ACL_ORDER, Acl
from quorumlog.metadata.access.requests import AclFilter
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..kafka.api import Api, Call
from ..kafka.permissions import DESCRIBE_CLUSTER
from ..kafka.services import Basics
from .shared.acl_fields import filter_of
from .shared.acl_support import check_shows_acls


async def handle_describe_acls(services: Basics, call: Call[requests.DescribeAcls]) -> responses.DescribeAcls:
    try:
        check_shows_acls(services, call)
        by_resource = await _by_resource(services, filter_of(call.message))
    except ClusterError as error:
        return {"error_code": error.code, "error_message": error.message}
    resources: list[responses.DescribeAclsResource] = [
        _resource_fields(acls[0]) | {"acls": list(map(_rule_fields, acls))} for _, acls in sorted(by_resource.items())
    ]
    return {"error_code": ErrorCode.none, "error_message": None, "resources": resources}


async def _by_resource(services: Basics, acl_filter: AclFilter) -> dict[Any, list[Acl]]:
    """Return the ACLs that match a filter, sorted and grouped by (resource type, pattern type, resource name)."""
    by_resource: dict[Any, list[Acl]] = {}
    async for acl in services.large_requests.iterate_with_pauses(services.image.access.acls):
        if is_selected(acl, acl_filter):
            by_resource.setdefault((acl.resource_type, acl.pattern_type, acl.resource_name), []).append(acl)
    for acls in by_resource.values():
        acls.sort(key=ACL_ORDER)
    return by_resource


def _rule_fields(acl: Acl) -> responses.DescribeAclsResourceAcl:
    """Return the response fields of an ACL without its resource: principal, host, operation and permission."""
    return {"principal": acl.principal, "host": acl.host, "operation": acl.operation, "permission_type": acl.permission}


def _resource_fields(acl: Acl) -> responses.DescribeAclsResource:
    return {"resource_type": acl.resource_type, "resource_name": acl.resource_name, "pattern_type": acl.pattern_type}


API = Api(key=ApiKey.DESCRIBE_ACLS, versions=range(1, 4), handle=handle_describe_acls, permissions=(DESCRIBE_CLUSTER,))
