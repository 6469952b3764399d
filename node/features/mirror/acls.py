"""Copies the source's ACLs that apply to mirrored topics and selected groups, or with `rules` all but those of the cluster."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import astuple
from functools import partial

from quorumlog.metadata.access.entries import ACL_ORDER, Acl
from quorumlog.metadata.access.requests import AclFilter, CreateAcls, DeleteAcls
from quorumlog.metadata.configs.mirror import RULES_TYPES, copied_acls
from quorumlog.metadata.configs.setting import split_list
from quorumlog.metadata.configs.tenant import PREFIX, tenants_of
from quorumlog.wire.acls import EVERYBODY, Operation, PatternType, Permission, ResourceType
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey

from .owned import check_items, reconcile_resources, record_ownership, split_keys
from .resources import tenants_at_source
from .round import Round
from .source import SourceError, check

EVERY_ACL = {
    "resource_type_filter": ResourceType.ANY,
    "resource_name_filter": None,
    "pattern_type_filter": PatternType.ANY,
    "principal_filter": None,
    "host_filter": None,
    "operation": Operation.ANY,
    "permission_type": Permission.ANY,
}


class AclCopier:
    """The sync step that copies ACLs from the source. `Sync` owns it."""

    def __init__(self) -> None:
        self._seen: set[str] = set()  # below level 4, where the mirror's ACLs cannot be recorded: the keys seen at the source

    async def copy(self, sync_round: Round) -> None:
        """Create the source's selected ACLs here, delete the copies that it has revoked, and report other ACLs as differences."""
        response = await sync_round.source.send_to_contact(OutgoingRequest(ApiKey.DESCRIBE_ACLS, EVERY_ACL, range(1, 4)))
        check(response.error_code, "its ACLs")
        at_source = set(acls_in(response))
        at_source -= await _acls_exposing_tenants(sync_round, at_source)
        theirs = _selected(sync_round, at_source)
        ours = _selected(sync_round, sync_round.image.access.acls)
        write = partial(_write, sync_round, theirs, ours)
        if sync_round.has_level:
            await record_ownership(sync_round, sorted(self._seen))
            self._seen = set()
            await reconcile_resources(sync_round, theirs, ours, write)
            return
        # A permission for a mirrored topic may be a copy that the source revoked before this copier began.
        topics = sync_round.topics()
        extra = [key for key in ours if key not in theirs]
        copies = self._seen | {
            key for key in extra if ours[key].permission is Permission.ALLOW and _names_any_topic(ours[key], topics)
        }
        for portion in split_keys([key for key in theirs if key not in ours] + [key for key in extra if key in copies]):
            await write(portion)
        sync_round.differences += (f"{key}: only in this cluster" for key in extra if key not in copies)
        self._seen = set(theirs)


def _selected(now: Round, acls: Iterable[Acl]) -> dict[str, Acl]:
    """Return those of the ACLs that the mirror copies, by key. Denials come first, so that they are created first."""
    if now.config.rules:
        promoted = set(split_list(now.config.topics_ended))
        chosen = {acl for acl in acls if acl.resource_type in RULES_TYPES and not _names_any_topic(acl, promoted)}
    else:
        chosen = copied_acls(acls, now.topics(), now.config.groups_pattern)
    return {_key(acl): acl for acl in sorted(chosen, key=lambda acl: (acl.permission is Permission.ALLOW, ACL_ORDER(acl)))}


def _key(acl: Acl) -> str:
    """Return the readable description under which a mirror records an ACL."""
    verb = "allows" if acl.permission is Permission.ALLOW else "denies"
    kind = acl.resource_type.name.lower().replace("_", " ")
    resource = f"{kind}{' prefix' if acl.pattern_type is PatternType.PREFIXED else ''} {acl.resource_name!a}"
    return f"ACL that {verb} {acl.operation.name} on {resource} to {acl.principal!a} from host {acl.host}"


async def _acls_exposing_tenants(now: Round, acls: set[Acl]) -> set[Acl]:
    """Return the source's ACLs for all users whose copies would expose a tenant's topics, and report them as differences.

    An ACL for all users does not apply inside a tenant, but its copy would apply here as long as this cluster lacks the tenant.
    """
    for_all = [acl for acl in acls if acl.principal == EVERYBODY and acl.permission is Permission.ALLOW]
    tenants = await tenants_at_source(now) if for_all else None
    prefixes = {tenant.prefix for tenant in tenants_of(now.image).by_name.values()}
    exposing = set[Acl]()
    for name, settings in (tenants or {}).items():
        prefix = settings.get(PREFIX)
        if prefix and prefix not in prefixes:
            topics = [topic for topic in now.topics() if topic.startswith(prefix)]
            for acl in sorted(copied_acls(for_all, topics, None) if topics else ()):
                now.differences.append(f"{_key(acl)}: not copied, because this cluster lacks the tenant {name} that limits it")
                exposing.add(acl)
    return exposing


async def _write(now: Round, theirs: Mapping[str, Acl], ours: Mapping[str, Acl], keys: list[str]) -> None:
    """Create those of the ACLs with these keys that the source has, and delete the others."""
    if missing := tuple(theirs[key] for key in keys if key in theirs):
        check_items(await now.request_controller(CreateAcls(missing)))
    if revoked := tuple(AclFilter(*astuple(ours[key])) for key in keys if key not in theirs):
        check_items(await now.request_controller(DeleteAcls(revoked)))


def _names_any_topic(acl: Acl, topics: set[str]) -> bool:
    """Return whether the ACL names one of these topics literally."""
    return (acl.resource_type, acl.pattern_type) == (ResourceType.TOPIC, PatternType.LITERAL) and acl.resource_name in topics


def acls_in(response: Struct) -> Iterator[Acl]:
    """Yield the ACLs of a DescribeAcls response, for the resource types that a mirror can copy.

    Raises SourceError if an ACL has a value that is unknown here.
    """
    for resource in response.resources:
        for entry in resource.acls if resource.resource_type in RULES_TYPES else ():
            try:
                pattern = ResourceType(resource.resource_type), PatternType(resource.pattern_type), resource.resource_name
                yield Acl(*pattern, entry.principal, entry.host, Operation(entry.operation), Permission(entry.permission_type))
            except ValueError as error:
                raise SourceError(f"an ACL of {resource.resource_name} has no meaning here: {error}") from error
