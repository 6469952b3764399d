"""ACLs, quotas and users in a back-up: what Kafka's protocol returns of them, and how they come back."""

from collections.abc import Callable
from typing import Any

import click

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.access import acl_requests, quotas
from quorumlog.cli.access.users import NAMES, described
from quorumlog.cli.clients import admin_client
from quorumlog.cli.python_client import python_client
from quorumlog.cli.records.backup.catalogue import Backup
from quorumlog.security.vocabulary import Acl, AclFilter, Operation, PatternType, Permission, ResourceType

NO_RULES = "SECURITY_DISABLED"  # what Apache Kafka responds if it has no authorizer, and therefore no ACLs


def add_rules(backup: Backup, servers: Servers, notify: Callable[[str], None]) -> None:
    """Replaces those of an older run. What this client may not see, or the cluster does not have, is reported and left out."""
    from confluent_kafka import KafkaException

    for name, request in REQUESTS.items():
        try:
            setattr(backup, name, request(servers))
        except (click.ClickException, KafkaException) as error:
            reason = error.message if isinstance(error, click.ClickException) else error.args[0].str()
            setattr(backup, name, type(getattr(backup, name))())
            if NO_RULES not in reason:
                notify(f"the back-up has no {name}: {reason}")


def _acls(servers: Servers) -> list[dict[str, str]]:
    return [
        {
            "resource_type": acl.resource_type.name,
            "pattern_type": acl.pattern_type.name,
            "resource_name": acl.resource_name,
            "principal": acl.principal,
            "host": acl.host,
            "operation": acl.operation.name,
            "permission": acl.permission.name,
        }
        for acl in acl_requests.described(servers, AclFilter())
    ]


def _quotas(servers: Servers) -> list[dict[str, Any]]:
    with python_client(servers) as client:
        found = quotas.described(client, {}, is_strict=False)
    return [{"entity": dict(limit.entity), "key": limit.key, "value": limit.value} for limit in found]


def _users(servers: Servers) -> dict[str, list[str]]:
    found = described(admin_client(servers))
    return {user: [NAMES.get(info.mechanism, "?") for info in infos] for user, infos in sorted(found.items())}


REQUESTS: dict[str, Callable[[Servers], Any]] = {"acls": _acls, "quotas": _quotas, "users": _users}  # by field of Backup


def restore_rules(backup: Backup, servers: Servers) -> None:
    """ACLs and quotas. Equal ones that exist stay. Raises ClickException."""
    acl_requests.create(servers, [_acl(one) for one in backup.acls])
    if backup.quotas:
        with python_client(servers) as client:
            for one in backup.quotas:
                quotas.alter(client, one["entity"], {one["key"]: one["value"]})


def _acl(one: dict[str, str]) -> Acl:
    return Acl(
        ResourceType[one["resource_type"]],
        PatternType[one["pattern_type"]],
        one["resource_name"],
        one["principal"],
        one["host"],
        Operation[one["operation"]],
        Permission[one["permission"]],
    )


def left_out(backup: Backup, are_restored: bool) -> list[str]:
    """For people: what has to be done by hand."""
    lines = []
    if (backup.acls or backup.quotas) and not are_restored:
        lines.append(f"not restored without --rules: {len(backup.acls)} ACLs, {len(backup.quotas)} quotas")
    if backup.users:
        names = ", ".join(backup.users)
        lines.append(f"create these users again, because Kafka's protocol does not return their passwords: {names}")
    return lines
