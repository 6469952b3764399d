"""Backup and restore of ACLs, quotas and users, as far as Kafka's protocol returns them."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.admin.client import Admin
from quorumlog.admin.diagnosis.access import read_policy
from quorumlog.admin.errors import AdminError, if_offered
from quorumlog.security.acl_copies import AclCopy, denials_first, description, placeholder, plan_copy
from quorumlog.security.authorizer import AclIndex
from quorumlog.wire.codes import ErrorCode

from .catalogue import Backup


def add_rules(backup: Backup, admin: Admin, notify: Callable[[str], None]) -> list[str]:
    """Read the cluster's ACLs, quotas and users into `backup`, and return a message for each retriable failure.

    They replace those of an earlier run. What this client may not see is reported and left out.
    """
    problems = []
    for name, request in REQUESTS.items():
        try:
            setattr(backup, name, request(admin))
        except AdminError as error:
            if error.is_retriable:
                problems.append(f"the {name} were not read: {error}")
                continue
            setattr(backup, name, type(getattr(backup, name))())
            if error.code is not ErrorCode.security_disabled:  # Apache Kafka without an authorizer has no ACLs
                notify(f"the backup has no {name}: {error}")
    return problems


def _acls(admin: Admin) -> list[dict[str, str]]:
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
        for acl in admin.acls.describe()
    ]


def _quotas(admin: Admin) -> list[dict[str, Any]]:
    return [{"entity": dict(limit.entity), "key": limit.key, "value": limit.value} for limit in admin.quotas.describe()]


# By field of Backup.
REQUESTS: dict[str, Callable[[Admin], Any]] = {"acls": _acls, "quotas": _quotas, "users": lambda admin: admin.users.all()}


def plan_acls(backup: Backup, admin: Admin, new_names: Mapping[str, str]) -> AclCopy:
    """Return the ACLs that a restore creates, and those that it leaves out. Raises AdminError.

    `new_names` maps the topics of the backup to their names after the restore. A renamed topic keeps its denials.
    """
    acls = {_acl(fields) for fields in backup.acls}
    policy = read_policy(admin) if acls else None
    is_open = policy is None or policy.allow_without_acl
    index = AclIndex(acls)
    for old, new in new_names.items():
        before = set(index.for_resource(ResourceType.TOPIC, old))
        after = set(index.for_resource(ResourceType.TOPIC, new))
        denials = [acl for acl in before - after if acl.permission is Permission.DENY]
        acls.update(_on_topic(denial, new) for denial in denials)
        if is_open and before and not after and not denials:
            acls.add(placeholder((ResourceType.TOPIC, PatternType.LITERAL, new)))
    return plan_copy(acls, is_open=is_open)


def missing_denials(backup: Backup, admin: Admin, new_names: Mapping[str, str]) -> list[str]:
    """Return a sentence for each denial of the restored topics that the cluster lacks, or does not show. Raises AdminError."""
    saved = AclIndex({acl for acl in map(_acl, backup.acls) if acl.permission is Permission.DENY})
    denials = {new: list(saved.for_resource(ResourceType.TOPIC, old)) for old, new in new_names.items()}
    if not any(denials.values()):
        return []
    present = AclIndex(set(if_offered(admin.acls.describe) or ()))
    missing = set()
    for topic, of_topic in denials.items():
        kept = {_on_topic(acl, topic) for acl in present.for_resource(ResourceType.TOPIC, topic)}
        missing |= {denial for denial in of_topic if _on_topic(denial, topic) not in kept}
    return [f"the {description(denial)} is not restored without --rules" for denial in sorted(missing)]


def _on_topic(acl: Acl, topic: str) -> Acl:
    """Return an ACL with the same effect on this topic alone."""
    return replace(acl, pattern_type=PatternType.LITERAL, resource_name=topic)


def restore_acls(backup: Backup, admin: Admin, new_names: Mapping[str, str] | None = None) -> list[str]:
    """Create the ACLs of `plan_acls` in the cluster, and return a sentence for each one that is left out.

    Equal ACLs that exist already are kept. Raises AdminError.
    """
    copy = plan_acls(backup, admin, new_names or {})
    admin.acls.create(denials_first(copy.acls))
    return copy.sentences()


def restore_quotas(backup: Backup, admin: Admin) -> None:
    """Set the quotas of a backup in the cluster. Raises AdminError."""
    for quota in backup.quotas:
        admin.quotas.alter(quota["entity"], {quota["key"]: quota["value"]})


def _acl(fields: dict[str, str]) -> Acl:
    return Acl(
        ResourceType[fields["resource_type"]],
        PatternType[fields["pattern_type"]],
        fields["resource_name"],
        fields["principal"],
        fields["host"],
        Operation[fields["operation"]],
        Permission[fields["permission"]],
    )
