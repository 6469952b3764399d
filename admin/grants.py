"""Builds ACLs from users, resources, operations and roles, and finds ineffective ones."""

from collections.abc import Iterable, Mapping, Sequence

from quorumlog.security.authorizer import AccessPolicy

from .acls import OPERATIONS, WILDCARD, Acl, Operation, PatternType, Permission, ResourceType
from .client import Admin
from .diagnosis.access import word_of
from .errors import if_offered
from .tenants import user_name

Resource = tuple[ResourceType, str]

TYPES = {word_of(kind): kind for kind in ResourceType if kind is not ResourceType.ANY}
WORDS = {word_of(operation): operation for operation in Operation if operation is not Operation.ANY}
ROLES: Mapping[str, Mapping[ResourceType, Operation]] = {  # READ and WRITE include DESCRIBE
    "producer": {ResourceType.TOPIC: Operation.WRITE, ResourceType.TRANSACTIONAL_ID: Operation.WRITE},
    "consumer": {ResourceType.TOPIC: Operation.READ, ResourceType.GROUP: Operation.READ},
    "reader": {ResourceType.TOPIC: Operation.READ},
}
NOT_ENFORCED = "the cluster does not enforce ACLs. For that, each node needs a listener that authenticates, and super_users"


def principal(text: str) -> str:
    """Return the principal of a user name: `User:alice` for `alice`."""
    return text if text.startswith("User:") else f"User:{text}"


def acls_for(
    principals: Iterable[str],
    actions: Sequence[tuple[Operation, Resource]],
    *,
    is_prefix: bool = False,
    deny: bool = False,
    host: str = WILDCARD,
) -> list[Acl]:
    """Build one ACL for each principal and action. `is_prefix` does not apply to the cluster resource."""
    pattern = PatternType.PREFIXED if is_prefix else PatternType.LITERAL
    permission = Permission.DENY if deny else Permission.ALLOW
    return [
        Acl(kind, PatternType.LITERAL if kind is ResourceType.CLUSTER else pattern, name, user, host, operation, permission)
        for user in principals
        for operation, (kind, name) in actions
    ]


def without_meaning(operation: Operation, kind: ResourceType) -> str | None:
    """Return a message if no request performs this operation on this type of resource, and otherwise None."""
    if operation is Operation.ALL or operation in OPERATIONS[kind]:
        return None
    allowed = ", ".join(sorted(word_of(valid) for valid in OPERATIONS[kind]))
    return f"{word_of(operation)} has no meaning for a {word_of(kind)}: {allowed}, or all"


def without_effect(acls: Iterable[Acl], policy: AccessPolicy | None) -> list[str]:
    """Return warnings if these ACLs have no effect: the nodes enforce none, or one denies a super user."""
    if policy is None:
        return []
    if not policy.is_enforced:
        return [NOT_ENFORCED]
    denied = {acl.principal for acl in acls if acl.permission is Permission.DENY}
    return [f"{user} is a super user, to whom no ACL applies" for user in sorted(policy.super_users & denied)]


def likely_mistakes(admin: Admin, acls: Sequence[Acl]) -> list[str]:
    """Return warnings about ACLs that name an unknown user or topic, or that let a user change the offsets of all groups."""
    users = if_offered(admin.users.all)
    topics = admin.topics.all()
    warnings = []
    for acl in acls:
        user = user_name(acl.principal)
        if users and user not in (*users, WILDCARD):
            warnings.append(f"no user with a password is named {user!r}")
        if acl.pattern_type is not PatternType.LITERAL:
            continue
        if acl.resource_type is ResourceType.TOPIC and acl.resource_name not in (*topics, WILDCARD):
            warnings.append(f"no topic that you may see is named {acl.resource_name!r}")
        reads = acl.permission is Permission.ALLOW and acl.operation in (Operation.READ, Operation.ALL)
        if reads and (acl.resource_type, acl.resource_name) == (ResourceType.GROUP, WILDCARD):
            warnings.append(f"{acl.principal} could join the group of any other service, and reset its offsets")
    return list(dict.fromkeys(warnings))
