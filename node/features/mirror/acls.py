"""Copies the source's ACLs that apply to mirrored topics and selected groups, or with `rules` all but those of the cluster.

The copy never allows more than the source (see security/acl_copies.py). That also holds between the requests of a cycle, and
after one of them has failed: denials are created first, and deleted last.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import astuple
from functools import partial

from quorumlog.metadata.access.acls import applies_to
from quorumlog.metadata.access.entries import Acl
from quorumlog.metadata.access.requests import AclFilter, CreateAcls, DeleteAcls, ItemResults
from quorumlog.metadata.configs.mirror import RULES_TYPES, copied_acls
from quorumlog.metadata.configs.setting import split_list
from quorumlog.metadata.configs.tenant import PREFIX, tenants_of
from quorumlog.security.acl_copies import denials_first, description, limited_grants, pattern_of, plan_copy, with_their_denials
from quorumlog.wire.acls import EVERYBODY, WILDCARD, Operation, PatternType, Permission, ResourceType
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey

from .cycle import SyncCycle
from .owned import reconcile_resources, record_ownership
from .resources import tenants_at_source
from .source import check

EVERY_ACL = {
    "resource_type_filter": ResourceType.ANY,
    "resource_name_filter": None,
    "pattern_type_filter": PatternType.ANY,
    "principal_filter": None,
    "host_filter": None,
    "operation": Operation.ANY,
    "permission_type": Permission.ANY,
}
PATTERN_TYPES = (PatternType.LITERAL, PatternType.PREFIXED)
OPERATIONS = frozenset(Operation) - {Operation.ANY}
PERMISSIONS = (Permission.ALLOW, Permission.DENY)
UNKNOWN = "the source's ACL has a pattern type, an operation or a permission that is unknown here, and may mean this"


async def copy_acls(cycle: SyncCycle) -> None:
    """Create the source's selected ACLs here, delete the copies that it has revoked, and report other ACLs as differences."""
    response = await cycle.source.send_to_contact(OutgoingRequest(ApiKey.DESCRIBE_ACLS, EVERY_ACL, range(1, 4)))
    check(response.error_code, "its ACLs")
    known = set(acls_in(response))
    unknown = set(_unknown_acls(response)) - known
    at_source = known | unknown
    wanted = with_their_denials(_selected(cycle, at_source), at_source)
    refused = dict.fromkeys(unknown, UNKNOWN) | await _acls_exposing_tenants(cycle, wanted)
    is_open = cycle.parts.config.allow_everyone_if_no_acl_found
    writer = _Writer(cycle)

    copy = plan_copy(wanted, is_open=is_open, refused=refused)
    denials = _having(Permission.DENY, copy.acls)
    await _reconcile(writer, denials, denials & writer.present)
    if writer.refused:
        copy = plan_copy(wanted, is_open=is_open, refused=refused | writer.refused)
    cycle.differences += copy.sentences()

    grants = _having(Permission.ALLOW, copy.acls)
    await _reconcile(writer, grants, grants & writer.present)

    surplus = _surplus(cycle, writer.present, at_source) - copy.acls
    if is_open:  # a resource that the source closes must not lose its last ACL, if the one that replaces it was refused
        unprotected = set(map(pattern_of, wanted)) - set(map(pattern_of, writer.present - surplus))
        surplus = {acl for acl in surplus if pattern_of(acl) not in unprotected}
    await _reconcile(writer, set(), _having(Permission.ALLOW, surplus))

    # Copied grants outlive the source's if their topic was promoted, or if another mirror has created them.
    outliving = [acl for acl in writer.present - grants if description(acl) in cycle.image.copied]
    needed = dict(sorted(limited_grants(surplus, outliving)))
    for denial, grant in needed.items():
        cycle.differences.append(f"{description(denial)}: not deleted, because it limits the {description(grant)}")
    await _reconcile(writer, set(), _having(Permission.DENY, surplus) - needed.keys())


async def adopt_old_grants(cycle: SyncCycle, topic: str) -> None:
    """Record the grants for a topic as the mirror's, if version 0.3 has copied the topic.

    That version recorded no owners, and deleted each grant for a mirrored topic that the source lacked. It also recorded no
    lineage, so this must be called before the topic gets one.
    """
    image = cycle.image
    if cycle.config.acls and topic in image.mirrored and topic not in image.lineages:
        grants = [acl for acl in _having(Permission.ALLOW, image.access.acls) if _names_any_topic(acl, {topic})]
        await record_ownership(cycle, sorted(map(description, grants)))


async def _reconcile(writer: _Writer, at_source: set[Acl], here: set[Acl]) -> None:
    """Create the ACLs that are only in `at_source`, and delete those of the mirror that are only in `here`."""
    theirs = {description(acl): acl for acl in denials_first(at_source)}
    ours = {description(acl): acl for acl in denials_first(here)}
    await reconcile_resources(writer.cycle, theirs, ours, partial(writer.write, theirs, ours))


class _Writer:
    """Creates and deletes ACLs during one cycle, and knows the results before the node's image does."""

    def __init__(self, cycle: SyncCycle) -> None:
        self.cycle = cycle
        self.present = set(cycle.image.access.acls)
        self.refused: dict[Acl, str] = {}  # by the controller, with its reason

    async def write(self, theirs: Mapping[str, Acl], ours: Mapping[str, Acl], keys: list[str]) -> None:
        """Create those of the ACLs with these keys that the source has, and delete the others.

        A refused ACL is a problem of the cycle, but does not end it: revoked grants must still be deleted.
        """
        if missing := tuple(theirs[key] for key in keys if key in theirs):
            reply = await self.cycle.request_controller(CreateAcls(missing))
            assert isinstance(reply, ItemResults)
            for acl, result in zip(missing, reply.items, strict=True):
                if result.error_code:
                    self.refused[acl] = result.error_message or result.error_code.name
                    self.cycle.add_problem(f"{description(acl)}: {self.refused[acl]}")
                else:
                    self.present.add(acl)
        if revoked := [ours[key] for key in keys if key not in theirs]:
            await self.cycle.request_controller(DeleteAcls(tuple(AclFilter(*astuple(acl)) for acl in revoked)))
            self.present.difference_update(revoked)


def _having(permission: Permission, acls: Iterable[Acl]) -> set[Acl]:
    return {acl for acl in acls if acl.permission is permission}


def _selected(now: SyncCycle, acls: Iterable[Acl]) -> set[Acl]:
    """Return those of the ACLs that the mirror's settings select."""
    if now.config.rules:
        promoted = set(split_list(now.config.topics_ended))
        return {acl for acl in acls if acl.resource_type in RULES_TYPES and not _names_any_topic(acl, promoted)}
    return copied_acls(acls, now.topics(), now.config.groups_pattern)


def _surplus(now: SyncCycle, present: set[Acl], at_source: set[Acl]) -> set[Acl]:
    """Return the ACLs of this cluster that must go unless the copy has them.

    These are the selected ones, and the revoked denials that the mirror has copied only because they limited a grant.
    """
    promoted = split_list(now.config.topics_ended)
    revoked = {
        denial
        for denial in _having(Permission.DENY, present - at_source)
        if now.image.copied.get(description(denial)) == now.mirror
        and not (denial.resource_type is ResourceType.TOPIC and any(applies_to(denial, topic) for topic in promoted))
    }
    return _selected(now, present) | revoked


async def _acls_exposing_tenants(now: SyncCycle, acls: Collection[Acl]) -> dict[Acl, str]:
    """Return the source's ACLs for all users whose copies would expose a tenant's topics, each with that reason.

    An ACL for all users does not apply inside a tenant, but its copy would apply here as long as this cluster lacks the tenant.
    """
    for_all = [acl for acl in acls if acl.principal == EVERYBODY and acl.permission is Permission.ALLOW]
    tenants = await tenants_at_source(now) if for_all else None
    prefixes = {tenant.prefix for tenant in tenants_of(now.image).by_name.values()}
    exposing: dict[Acl, str] = {}
    for name, settings in (tenants or {}).items():
        prefix = settings.get(PREFIX)
        if prefix and prefix not in prefixes:
            topics = [topic for topic in now.topics() if topic.startswith(prefix)]
            for acl in copied_acls(for_all, topics, None) if topics else ():
                exposing[acl] = f"this cluster lacks the tenant {name} that limits it"
    return exposing


def _names_any_topic(acl: Acl, topics: set[str]) -> bool:
    """Return whether the ACL names one of these topics literally."""
    return (acl.resource_type, acl.pattern_type) == (ResourceType.TOPIC, PatternType.LITERAL) and acl.resource_name in topics


def acls_in(response: Struct) -> Iterator[Acl]:
    """Yield the ACLs of a DescribeAcls response that have a meaning here, for the resource types that a mirror can copy."""
    for resource, entry in _entries(response):
        if _is_known(resource, entry):
            pattern = ResourceType(resource.resource_type), PatternType(resource.pattern_type), resource.resource_name
            yield Acl(*pattern, entry.principal, entry.host, Operation(entry.operation), Permission(entry.permission_type))


def _unknown_acls(response: Struct) -> Iterator[Acl]:
    """Yield the other ACLs of a DescribeAcls response, with the most restrictive meaning that their unknown values can have."""
    for resource, entry in _entries(response):
        if not _is_known(resource, entry):
            has_pattern = resource.pattern_type in PATTERN_TYPES
            yield Acl(
                ResourceType(resource.resource_type),
                PatternType(resource.pattern_type) if has_pattern else PatternType.LITERAL,
                resource.resource_name if has_pattern else WILDCARD,
                entry.principal,
                entry.host,
                Operation(entry.operation) if entry.operation in OPERATIONS else Operation.ALL,
                Permission.ALLOW if entry.permission_type == Permission.ALLOW else Permission.DENY,
            )


def _entries(response: Struct) -> Iterator[tuple[Struct, Struct]]:
    """Yield each resource of a type that a mirror can copy with each of its ACLs. An ACL limits none of another type."""
    return (
        (resource, entry) for resource in response.resources if resource.resource_type in RULES_TYPES for entry in resource.acls
    )


def _is_known(resource: Struct, entry: Struct) -> bool:
    return resource.pattern_type in PATTERN_TYPES and entry.operation in OPERATIONS and entry.permission_type in PERMISSIONS
