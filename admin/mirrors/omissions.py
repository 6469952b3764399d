"""Names what a new mirror leaves at the source although an operator may expect it here: the old cluster is turned off next."""

from collections.abc import Collection, Iterator, Sequence

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import ALL_BROKERS, Resource
from quorumlog.admin.diagnosis.access import read_policy
from quorumlog.admin.errors import AdminError, InvalidInput, if_offered, if_permitted, partly
from quorumlog.admin.permissions import has_cluster_permission
from quorumlog.admin.subscriptions.stored import read_secrets, read_subscriptions
from quorumlog.admin.wording import counted, join_limited
from quorumlog.metadata.access.entries import Acl
from quorumlog.metadata.configs.mirror import HIDDEN_GROUPS, RULES_TYPES, copied_acls
from quorumlog.metadata.mirror_omissions import (
    ACLS_UNREADABLE,
    ANY_TOPIC,
    NAMED_MAX,
    ONLY_GRANTED,
    TENANTS_UNREADABLE,
    hidden_topics,
    topic_probes,
    unselected_groups,
)
from quorumlog.security.acl_copies import plan_copy, with_their_denials
from quorumlog.wire.acls import EVERYBODY, Operation, PatternType, Permission
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.regex import compiled

PROBES_AT_ONCE = 200


def invisible_topics(source: Admin, visible: Collection[str]) -> Iterator[str]:
    """Yield sentences about the topics that the source may hide from its user. Raises AdminError."""
    try:
        acls = source.acls.describe()
    except AdminError as error:
        if error.is_retriable:
            raise
        if error.is_not_permitted:
            yield ACLS_UNREADABLE
        return  # otherwise, the source has no authorizer
    if _refused(source, [ANY_TOPIC]):
        yield ONLY_GRANTED
        return
    is_quorumlog = source.features.is_quorumlog()
    probes = topic_probes(acls, [tenant.prefix for tenant in source.tenants.visible()] if is_quorumlog else (), visible)
    yield from hidden_topics([probes[name] for name in _refused(source, list(probes))])
    if is_quorumlog and if_permitted(lambda: source.configs.describe(ALL_BROKERS)) is None:
        yield TENANTS_UNREADABLE


def _refused(source: Admin, names: Sequence[str]) -> list[str]:
    """Return those of the names that the user may not describe as topics."""
    refused = []
    for start in range(0, len(names), PROBES_AT_ONCE):
        errors = source.metadata(names[start : start + PROBES_AT_ONCE]).errors
        refused += [name for name, error in errors.items() if error.is_not_permitted]
    return refused


def omitted_groups(source: Admin, pattern: str | None) -> Iterator[str]:
    """Yield sentences about the groups that are not selected, or that the user at the source may not read. Raises AdminError."""
    if not has_cluster_permission(source, Operation.DESCRIBE):
        yield HIDDEN_GROUPS
    try:
        groups = source.groups.all()
    except AdminError as error:
        if pattern:
            raise
        yield f"any groups; the search for them has failed: {error}"
        return
    yield from unselected_groups(groups, pattern)
    if not pattern:
        return
    names = sorted(filter(compiled(pattern, "the pattern").fullmatch, groups))
    if source.transport.version_of(ApiKey.CONSUMER_GROUP_DESCRIBE):  # groups have settings since Kafka 4.0
        _, errors = partly(lambda: source.configs.describe_all(map(Resource.group, names)))
        if hidden := [group.name for group, error in errors.items() if error.is_not_permitted]:
            yield f"the groups {join_limited(hidden)}: their offsets need DESCRIBE, and their settings DESCRIBE_CONFIGS"
    if source.features.is_quorumlog() and (refused := read_secrets(source, read_subscriptions(source, names)[0])[1]):
        yield (
            f"the secrets of the subscriptions {join_limited(sorted(refused))}, which need READ and ALTER_CONFIGS on their groups"
        )


def omitted_rules(
    admin: Admin, source: Admin, topics: Collection[str], groups_pattern: str | None, *, copies_acls: bool, copies_rules: bool
) -> Iterator[str]:
    """Yield sentences about the tenants, quotas and ACLs that are not copied, as far as the source shows them.

    Raises AdminError, also if the copy would expose a tenant, or resources without ACLs.
    """
    acls = if_offered(source.acls.describe) or []  # the nodes report it if the source does not return them
    if copies_acls or copies_rules:
        _refuse_open_destination(admin, source)
    if copies_rules:
        yield from _unsafe_acls([acl for acl in acls if acl.resource_type in RULES_TYPES])
        if cluster_resources := sorted({_resource(acl) for acl in acls if acl.resource_type not in RULES_TYPES}):
            yield f"the ACLs of {join_limited(cluster_resources)}, because they decide who operates a cluster"
        return
    if quotas := if_offered(source.quotas.describe):
        yield f"{counted(len(quotas), 'quota')}; --rules copies quotas"
    if acls and not copies_acls:
        yield f"{counted(len(acls), 'ACL')}; --rules and --acls copy ACLs"
        acls = []
    wanted = with_their_denials(copied_acls(acls, topics, groups_pattern), acls)
    yield from _unsafe_acls(wanted)
    if left := set(acls) - wanted:
        resources = join_limited(sorted({_resource(acl) for acl in left}))
        yield f"{counted(len(left), 'ACL')} of other resources than the mirrored topics and groups: {resources}"
    if source.features.is_quorumlog():
        yield from _omitted_tenants(admin, source, topics, acls)


def _unsafe_acls(wanted: Collection[Acl]) -> list[str]:
    """Describe the first ACLs that this cluster cannot enforce, or that would allow more here than at the source."""
    sentences = plan_copy(wanted, is_open=False).sentences()
    excess = len(sentences) - NAMED_MAX
    return sentences if excess <= 0 else [*sentences[:NAMED_MAX], f"{counted(excess, 'further ACL')}, for such reasons"]


def _refuse_open_destination(admin: Admin, source: Admin) -> None:
    """Raise InvalidInput if this cluster opens resources without ACLs to everybody, unless the source is known to."""
    here = read_policy(admin)
    if here is None or not (here.is_enforced and here.allow_without_acl):
        return
    there = read_policy(source)
    if there is not None and (there.allow_without_acl or not there.is_enforced):
        return
    finding = "does not show whether it allows" if there is None else "denies"
    raise InvalidInput(
        f"the source {finding} access to a resource without ACLs, but this cluster allows it to everybody, so the copy could "
        "allow more than the source. Turn off allow_everyone_if_no_acl_found on the nodes of this cluster"
    )


def _omitted_tenants(admin: Admin, source: Admin, topics: Collection[str], acls: Sequence[Acl]) -> Iterator[str]:
    """Yield sentences about the source's tenants that this cluster lacks. Raises InvalidInput if ACLs would expose one.

    An ACL for all users does not count inside a tenant, but its copy would count here.
    """
    for_all = [acl for acl in acls if acl.principal == EVERYBODY and acl.permission is Permission.ALLOW]
    if copied_acls(for_all, topics, None) and if_permitted(lambda: source.configs.describe(ALL_BROKERS)) is None:
        yield (
            "tenants, which the source shows only to a user with DESCRIBE_CONFIGS on the cluster. If it has any, create them "
            f"here, or the copied ACLs for {EVERYBODY} open their topics to all users"
        )
    source_tenants = source.tenants.visible()
    prefixes = {tenant.prefix for tenant in admin.tenants.visible()} if source_tenants else set()
    for tenant in source_tenants:
        if tenant.prefix not in prefixes and (tenant_topics := [name for name in topics if name.startswith(tenant.prefix)]):
            if opening := copied_acls(for_all, tenant_topics, None):
                raise InvalidInput(
                    f"the source's ACL for {EVERYBODY} on {_resource(min(opening))} would open the topics of tenant "
                    f"{tenant.name!r} to all users of this cluster. Copy the tenants with --rules, or create it here first"
                )
            yield f"tenant {tenant.name}: its topics have neither its limits nor its isolation here; --rules copies tenants"


def _resource(acl: Acl) -> str:
    """Format the resource of an ACL, such as `topic:orders*`."""
    kind = acl.resource_type.name.lower().replace("_", "-")
    return f"{kind}:{acl.resource_name}{'*' if acl.pattern_type is PatternType.PREFIXED else ''}"
