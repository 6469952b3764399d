# DeleteAcls, v1 to v3
# v1: patterns (KIP-290)    v2: flexible    v3: users as resources
"""Deletes the ACLs that filters select, through the controller. The response lists them, by filter."""

from quorumlog.metadata.access.acls import DELETED_AT_ONCE_MAX
from quorumlog.metadata.access.entries import Acl
from quorumlog.metadata.access.requests import AclFilter, DeleteAcls, DeleteAclsReply, DeletedAcls
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..kafka.api import Api, Call
from ..kafka.permissions import ALTER_CLUSTER
from ..kafka.services import ControllerServices
from .shared.acl_fields import filter_of
from .shared.acl_support import check_shows_acls
from .shared.decisions import PART_WEIGHT, submit_in_parts
from .shared.timeouts import DEFAULT_TIMEOUT_S


async def handle_delete_acls(services: ControllerServices, call: Call[requests.DeleteAcls]) -> responses.DeleteAcls:
    results: list[responses.DeleteAclsFilterResult] = [{}] * len(call.message.filters)
    indexed_filters: list[tuple[int, AclFilter]] = []
    for index, requested in enumerate(call.message.filters):
        try:
            check_shows_acls(services, call)
            indexed_filters.append((index, filter_of(requested)))
        except ClusterError as error:
            results[index] = _refused(error)
    # The controller compares each filter with each ACL.
    weight = 1 + PART_WEIGHT * len(services.image.access.acls) // DELETED_AT_ONCE_MAX
    async for part, reply in submit_in_parts(
        services,
        indexed_filters,
        lambda part: DeleteAcls(tuple(acl_filter for _, acl_filter in part)),
        key=lambda item: item[0],
        weight=lambda _: weight,
        timeout_s=DEFAULT_TIMEOUT_S,
    ):
        for index_in_part, (index, _) in enumerate(part):
            if isinstance(reply, ClusterError):
                results[index] = _refused(reply)
            else:
                assert isinstance(reply, DeleteAclsReply)
                results[index] = _deleted(reply.filters[index_in_part])
    await services.spread.wait_until_applied_everywhere()
    return {"filter_results": results}


def _refused(error: ClusterError) -> responses.DeleteAclsFilterResult:
    return {"error_code": error.code, "error_message": error.message, "matching_acls": []}


def _deleted(deleted: DeletedAcls) -> responses.DeleteAclsFilterResult:
    """Return the response entry that lists the ACLs which one filter has deleted."""
    return {"error_code": ErrorCode.none, "error_message": None, "matching_acls": list(map(_matching, deleted.acls))}


def _matching(acl: Acl) -> responses.DeleteAclsFilterResultMatchingAcl:
    """Convert a deleted ACL to its fields in the response."""
    return {
        "resource_type": acl.resource_type,
        "resource_name": acl.resource_name,
        "pattern_type": acl.pattern_type,
        "principal": acl.principal,
        "host": acl.host,
        "operation": acl.operation,
        "permission_type": acl.permission,
    }


API = Api(key=ApiKey.DELETE_ACLS, versions=range(1, 4), handle=handle_delete_acls, permissions=(ALTER_CLUSTER,), audited=True)
