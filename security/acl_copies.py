"""Decides which ACLs a copy of a cluster gets, so that it never allows more than its source. Mirrors and restores share this.

A *grant* is an ACL that allows, and a *denial* one that denies. A denial *limits* a grant if some request can match both. A grant
is copied only together with all denials that limit it. If one of them cannot be copied, the grant is *withheld*.
"""

import ipaddress
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

from quorumlog.metadata.access.acls import check_acl
from quorumlog.metadata.access.entries import ACL_ORDER, Acl
from quorumlog.wire.acls import EVERYBODY, WILDCARD, Operation, PatternType, Permission, ResourceType
from quorumlog.wire.errors import ClusterError

from .authorizer import IMPLIED_BY, AclIndex, address_of
from .principal import USER

NO_HOST = "0.0.0.0"  # no client has this address

type ResourcePattern = tuple[ResourceType, PatternType, str]


@dataclass(frozen=True, slots=True)
class AclCopy:
    """The ACLs that a copy gets, and the reason for each one that it does not get."""

    acls: frozenset[Acl]
    left_out: Mapping[Acl, str]

    def sentences(self) -> list[str]:
        """Describe each ACL that is left out, denials first."""
        return [f"{description(acl)}: not copied, because {self.left_out[acl]}" for acl in denials_first(self.left_out)]


def plan_copy(wanted: Collection[Acl], *, is_open: bool, refused: Mapping[Acl, str] | None = None) -> AclCopy:
    """Return which of the wanted ACLs can be copied safely. They must include the denials that limit their grants.

    `is_open` says that the destination allows everything on a resource without ACLs. A resource that would lose all of its ACLs
    then gets a `placeholder`. `refused` has the ACLs that are known not to arrive, each with the reason.
    """
    refused = refused or {}
    left_out = {acl: reason for acl in wanted if (reason := refused.get(acl) or _why_not_enforced(acl))}
    for denial, grant in sorted(limited_grants(left_out, wanted)):
        left_out.setdefault(grant, f"it is limited by the {description(denial)}")
    acls = {acl for acl in wanted if acl not in left_out}
    if is_open:
        emptied = set(map(pattern_of, left_out)) - set(map(pattern_of, acls))
        acls.update(acl for acl in map(placeholder, emptied) if _why_not_enforced(acl) is None)
    return AclCopy(frozenset(acls), left_out)


def with_their_denials(selected: Collection[Acl], acls: Iterable[Acl]) -> set[Acl]:
    """Return the selected ACLs, and those of `acls` that limit a selected grant."""
    return {*selected, *(denial for denial, _ in limited_grants(acls, selected))}


def limited_grants(denials: Iterable[Acl], grants: Iterable[Acl]) -> set[tuple[Acl, Acl]]:
    """Return each pair of a denial and a grant that it limits. ACLs with the other permission are ignored in both arguments."""
    originals: dict[Acl, list[Acl]] = {}
    for acl in denials:
        if acl.permission is Permission.DENY and acl.host != NO_HOST:
            # Only the source knows which users belong to a principal such as Group:interns.
            originals.setdefault(acl if _is_for_user(acl) else replace(acl, principal=EVERYBODY), []).append(acl)
    if not originals:
        return set()
    allowing = {acl for acl in grants if acl.permission is Permission.ALLOW}
    # Two patterns have a name in common if one of them covers the name of the other.
    overlapping = {*_covering(originals, allowing), *((denial, grant) for grant, denial in _covering(allowing, originals))}
    return {
        (original, grant)
        for denial, grant in overlapping
        if _share_operation(denial.operation, grant.operation) and _share_host(denial.host, grant.host)
        for original in originals[denial]
    }


def placeholder(pattern: ResourcePattern) -> Acl:
    """Return an ACL that matches no client. It keeps `allow_everyone_if_no_acl_found` from opening these resources."""
    return Acl(*pattern, EVERYBODY, NO_HOST, Operation.ALL, Permission.DENY)


def pattern_of(acl: Acl) -> ResourcePattern:
    return acl.resource_type, acl.pattern_type, acl.resource_name


def denials_first(acls: Iterable[Acl]) -> list[Acl]:
    """Sort ACLs in a fixed order in which the denials precede the grants."""
    return sorted(acls, key=lambda acl: (acl.permission is Permission.ALLOW, ACL_ORDER(acl)))


def description(acl: Acl) -> str:
    """Describe an ACL for operators. Mirrors store this text as the key of a copied ACL, so it must not change."""
    verb = "allows" if acl.permission is Permission.ALLOW else "denies"
    kind = acl.resource_type.name.lower().replace("_", " ")
    resource = f"{kind}{' prefix' if acl.pattern_type is PatternType.PREFIXED else ''} {acl.resource_name!a}"
    return f"ACL that {verb} {acl.operation.name} on {resource} to {acl.principal!a} from host {acl.host}"


def _why_not_enforced(acl: Acl) -> str | None:
    """Return why quorumlog would refuse an ACL, or would not apply a denial to the same clients as the source. Otherwise None."""
    try:
        check_acl(acl)
    except ClusterError as error:
        return error.message
    if acl.permission is Permission.DENY and not _is_for_user(acl):
        return f"it would deny nothing here, where the principal of each client begins with {USER}:"
    return None


def _is_for_user(acl: Acl) -> bool:
    return acl.principal.startswith(f"{USER}:")


def _covering(broad: Iterable[Acl], narrow: Iterable[Acl]) -> Iterator[tuple[Acl, Acl]]:
    """Yield each pair of an ACL in `broad` and one in `narrow` whose resource name it covers, if they have a user in common."""
    index = AclIndex(broad)
    for acl in narrow:
        principal = None if acl.principal == EVERYBODY else acl.principal
        for covering in index.for_resource(acl.resource_type, acl.resource_name, principal):
            yield covering, acl


def _share_operation(denied: Operation, allowed: Operation) -> bool:
    return denied is allowed or Operation.ALL in (denied, allowed) or allowed in IMPLIED_BY.get(denied, ())


def _share_host(denied: str, allowed: str) -> bool:
    """Return whether a client's address can match both hosts. A host that is neither an address nor a range may match any."""
    if WILDCARD in (denied, allowed):
        return True
    try:
        first, second = (ipaddress.ip_network(address_of(host) or host, strict=False) for host in (denied, allowed))
    except ValueError:
        return True
    return first.overlaps(second) if first.version == second.version else "/" in denied  # a range may hold mapped addresses
