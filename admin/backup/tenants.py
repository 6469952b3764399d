"""Backup and restore of tenants. They are restored after the topics, because their limits could refuse records."""

from collections.abc import Mapping

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Kind, Resource
from quorumlog.admin.errors import AdminError
from quorumlog.admin.tenants import settings_of
from quorumlog.metadata.configs.tenant import PARTITIONS_MAX, RETENTION_MAX
from quorumlog.wire.codes import ErrorCode

from .catalogue import Values

EXCEEDABLE = (RETENTION_MAX, PARTITIONS_MAX)  # restored topics can exceed them: a restore may lift the retention


def read_tenants(admin: Admin) -> dict[str, Values]:
    return {tenant.name: settings_of(tenant) for tenant in admin.tenants.visible()}


def restore_tenants(admin: Admin, tenants: Mapping[str, Values]) -> list[str]:
    """Create or update the tenants, and return a message for each limit that is skipped because restored topics exceed it.

    Raises AdminError.
    """
    problems = []
    for name, settings in tenants.items():
        resource = Resource(Kind.TENANT, name)
        admin.configs.alter(resource, {key: value for key, value in settings.items() if key not in EXCEEDABLE})
        for key in (key for key in EXCEEDABLE if key in settings):
            try:
                admin.configs.alter(resource, {key: settings[key]})
            except AdminError as error:
                if error.code is not ErrorCode.policy_violation:
                    raise
                problems.append(f"{error}. Change that, and run `quorumlog tenants alter {name} --limit {key}={settings[key]}`")
    return problems
