"""The requests about ACLs. confluent_kafka lacks some types of resources, so kio writes these messages."""

from collections.abc import Iterable, Sequence
from typing import Any

import click
from kio.schema.create_acls.v3.request import AclCreation, CreateAclsRequest
from kio.schema.create_acls.v3.response import CreateAclsResponse
from kio.schema.delete_acls.v3.request import DeleteAclsFilter, DeleteAclsRequest
from kio.schema.delete_acls.v3.response import DeleteAclsResponse
from kio.schema.describe_acls.v3.request import DescribeAclsRequest
from kio.schema.describe_acls.v3.response import DescribeAclsResponse
from kio.schema.errors import ErrorCode
from kio.static.primitive import i8

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.connection.request import send
from quorumlog.security.vocabulary import Acl, AclFilter, Operation, PatternType, Permission, ResourceType

AT_ONCE_MAX = 500  # ACLs of one request


def described(servers: Servers, wanted: AclFilter) -> list[Acl]:
    """The ACLs that a filter selects, in order. Raises ClickException."""
    response = send(servers, DescribeAclsRequest(**_fields(wanted)), DescribeAclsResponse, begins_with_code=False)
    _check([response])
    return [
        Acl(
            ResourceType(resource.resource_type),
            PatternType(resource.pattern_type),
            resource.resource_name,
            one.principal,
            one.host,
            Operation(one.operation),
            Permission(one.permission_type),
        )
        for resource in response.resources
        for one in resource.acls
    ]


def create(servers: Servers, acls: Sequence[Acl]) -> None:
    """Raises ClickException for the first one that is refused."""
    for part in _parts(acls):
        creations = tuple(
            AclCreation(
                resource_type=i8(acl.resource_type),
                resource_name=acl.resource_name,
                resource_pattern_type=i8(acl.pattern_type),
                principal=acl.principal,
                host=acl.host,
                operation=i8(acl.operation),
                permission_type=i8(acl.permission),
            )
            for acl in part
        )
        _check(send(servers, CreateAclsRequest(creations=creations), CreateAclsResponse, begins_with_code=False).results)


def delete(servers: Servers, acls: Sequence[Acl]) -> None:
    """Exactly these. Raises ClickException."""
    for part in _parts(acls):
        filters = tuple(
            DeleteAclsFilter(
                **_fields(
                    AclFilter(
                        acl.resource_type,
                        acl.pattern_type,
                        acl.resource_name,
                        acl.principal,
                        acl.host,
                        acl.operation,
                        acl.permission,
                    )
                )
            )
            for acl in part
        )
        _check(send(servers, DeleteAclsRequest(filters=filters), DeleteAclsResponse, begins_with_code=False).filter_results)


def _parts(acls: Sequence[Acl]) -> Iterable[Sequence[Acl]]:
    return (acls[start : start + AT_ONCE_MAX] for start in range(0, len(acls), AT_ONCE_MAX))


def _fields(wanted: AclFilter) -> dict[str, Any]:
    return {
        "resource_type_filter": i8(wanted.resource_type),
        "resource_name_filter": wanted.resource_name,
        "pattern_type_filter": i8(wanted.pattern_type),
        "principal_filter": wanted.principal,
        "host_filter": wanted.host,
        "operation": i8(wanted.operation),
        "permission_type": i8(wanted.permission),
    }


def _check(results: Iterable[Any]) -> None:
    for result in results:
        if result.error_code is ErrorCode.cluster_authorization_failed:
            raise click.ClickException("listing ACLs needs the permission DESCRIBE for the cluster, and changing them ALTER")
        if result.error_code:
            raise click.ClickException(f"{result.error_message or 'refused'} ({result.error_code.name.upper()})")
