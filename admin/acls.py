"""Access control lists: `Admin.acls`."""

from collections.abc import Iterable, Mapping
from dataclasses import astuple

from quorumlog.metadata.access.entries import Acl
from quorumlog.metadata.access.requests import AclFilter
from quorumlog.wire.acls import CLUSTER_NAME, OPERATIONS, WILDCARD, Operation, PatternType, Permission, ResourceType
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode

from .errors import Refused, Unsupported, error_in
from .transport import Node, Transport

__all__ = [
    "CLUSTER_NAME",
    "OPERATIONS",
    "WILDCARD",
    "Acl",
    "AclFilter",
    "Acls",
    "Operation",
    "PatternType",
    "Permission",
    "ResourceType",
]

AT_ONCE_MAX = 500  # ACLs of one request
# The fields of Acl and AclFilter, as the requests name them.
CREATION = ("resource_type", "resource_pattern_type", "resource_name", "principal", "host", "operation", "permission_type")
FILTER = ("resource_type_filter", "pattern_type_filter", "resource_name_filter", "principal_filter", "host_filter", *CREATION[5:])
NOT_PERMITTED = "listing ACLs needs the permission DESCRIBE for the cluster, and changing them ALTER"


class Acls:
    """Lists, creates and deletes ACLs.

    Each method raises AdminError. Apache Kafka without an authorizer responds with SECURITY_DISABLED.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def describe(self, wanted: AclFilter | None = None) -> list[Acl]:
        """Return the ACLs that a filter selects, or all."""

        def attempt() -> Struct:
            response = self._transport.send(ApiKey.DESCRIBE_ACLS, dict(zip(FILTER, astuple(wanted or AclFilter()), strict=True)))
            if error := _error(response):
                raise error
            return response

        resources = self._transport.persist(attempt).resources
        try:
            return [_acl(resource, entry) for resource in resources for entry in resource.acls]
        except ValueError as error:
            raise Unsupported(f"the cluster has an ACL of an unknown kind: {error}") from error

    def create(self, acls: Iterable[Acl]) -> None:
        """Create these ACLs. An ACL that exists already is left as it is.

        Raises PartialFailure. Denials are created first. If one of them fails, no ACL that allows something is created.
        The ACLs of the cluster resource are an exception: they are sent last, in one request.
        """
        for stage in _stages(acls, first=Permission.DENY):
            self._change(stage, ApiKey.CREATE_ACLS, ("creations", "results"), CREATION)

    def delete(self, acls: Iterable[Acl]) -> None:
        """Delete the ACLs that equal these exactly.

        Raises PartialFailure. Denials are deleted last, and only if the ACLs that allow something are gone.
        The ACLs of the cluster resource are an exception: they are sent last, in one request.
        """
        for stage in _stages(acls, first=Permission.ALLOW):
            self._change(stage, ApiKey.DELETE_ACLS, ("filters", "filter_results"), FILTER)

    def _change(self, acls: Iterable[Acl], api: ApiKey, lists: tuple[str, str], names: tuple[str, ...]) -> None:
        """Create or delete ACLs, in requests of at most AT_ONCE_MAX.

        `lists` names the list fields of the request and of the response. `names` are the fields of one ACL in the request.
        """

        def send(node: Node, pending: list[Acl]) -> Mapping[Acl, Refused | None]:
            outcomes: dict[Acl, Refused | None] = {}
            for start in range(0, len(pending), AT_ONCE_MAX):
                part = pending[start : start + AT_ONCE_MAX]
                body = {lists[0]: [dict(zip(names, astuple(acl), strict=True)) for acl in part]}
                outcomes |= zip(part, map(_error, getattr(self._transport.send(api, body, node=node), lists[1])), strict=False)
            return outcomes

        self._transport.scatter(acls, send)


def _stages(acls: Iterable[Acl], *, first: Permission) -> list[list[Acl]]:
    """Divide ACLs into lists that are changed one after the other, beginning with those that have the permission `first`.

    The ACLs of the cluster resource come last and together, because each can take the permission for further requests.
    """
    ordered = sorted(acls, key=lambda acl: acl.permission is not first)
    of_cluster = [acl for acl in ordered if acl.resource_type is ResourceType.CLUSTER]
    others = [acl for acl in ordered if acl.resource_type is not ResourceType.CLUSTER]
    stages = (
        [acl for acl in others if acl.permission is first],
        [acl for acl in others if acl.permission is not first],
        of_cluster,
    )
    return [stage for stage in stages if stage]


def _error(result: Struct) -> Refused | None:
    """Return the error of a response or of one of its results, including errors of the ACLs that a filter matched."""
    if result.error_code == ErrorCode.cluster_authorization_failed:
        return Refused(result.error_code, NOT_PERMITTED)
    return error_in(result) or next(filter(None, map(error_in, getattr(result, "matching_acls", ()))), None)


def _acl(resource: Struct, entry: Struct) -> Acl:
    about = ResourceType(resource.resource_type), PatternType(resource.pattern_type), resource.resource_name
    return Acl(*about, entry.principal, entry.host, Operation(entry.operation), Permission(entry.permission_type))
