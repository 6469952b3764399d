"""The settings of a tenant, for its own users and for those who may describe the settings of the cluster.

Two states are returned only if they are requested by name:

    quorumlog.tenant.usage    {"topics": 2, "partitions": 12, "stored_bytes": 4096}
    quorumlog.tenants         [{"name": "acme"}]: the tenants that the client may see; of the resource without a name
"""

import json
from collections.abc import Sequence
from dataclasses import asdict

from quorumlog.metadata.configs.setting import ConfigDescription
from quorumlog.metadata.configs.tenant import describe_tenant_config
from quorumlog.security.client import Client
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.errors import ClusterError, ErrorCode

from ...kafka.authorization import not_permitted
from ...kafka.services import Basics, RecordServices
from .states import list_state, state_named

USAGE, TENANTS = "quorumlog.tenant.usage", "quorumlog.tenants"


def check_may_manage_tenants(services: Basics, client: Client) -> None:
    """Raises POLICY_VIOLATION if the first tenant would lock its creator out."""
    if not services.authorizer.may_manage_tenants(client):
        raise ClusterError(
            ErrorCode.policy_violation,
            f"{client.principal} would lose its permissions for the cluster: with tenants, only super users and the users that "
            "an ACL names have them. Create such ACLs first",
        )


def tenant_entries(services: RecordServices, client: Client, name: str, names: Sequence[str] | None) -> list[ConfigDescription]:
    """Raises CLUSTER_AUTHORIZATION_FAILED, whether the tenant exists or not."""
    own = services.authorizer.tenant_of(client)
    is_own = own is not None and name in ("", own.name)
    if not is_own and services.authorizer.refuses(client, Operation.DESCRIBE_CONFIGS, ResourceType.CLUSTER):
        raise not_permitted(client, Operation.DESCRIBE_CONFIGS, ResourceType.CLUSTER)
    if not name and TENANTS in (names or ()):
        visible = sorted(services.image.access.tenants) if own is None else [own.name]
        return list_state(TENANTS, ({"name": one} for one in visible))
    entries = describe_tenant_config(services.image, name, names=names)
    if USAGE in (names or ()) and (usage := services.tenant_storage.usage.get(name)) is not None:
        entries.append(state_named(USAGE, json.dumps(asdict(usage))))
    return entries
