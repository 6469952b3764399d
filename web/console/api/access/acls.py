"""Access control lists: what users may do, and which ACL decides."""

from dataclasses import dataclass
from typing import Annotated, Literal

from fastapi import APIRouter, Query
from pydantic import Field

from quorumlog.admin import AdminError, ErrorCode, InvalidInput, NotFound
from quorumlog.admin.acls import (
    CLUSTER_NAME,
    OPERATIONS,
    WILDCARD,
    Acl,
    AclFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
)
from quorumlog.admin.diagnosis import spelling
from quorumlog.admin.diagnosis.access import UNNAMED_HOST, explain_access, read_policy, sentence, word_of
from quorumlog.admin.grants import (
    ROLES,
    TYPES,
    WORDS,
    Resource,
    acls_for,
    likely_mistakes,
    principal,
    without_effect,
    without_meaning,
)
from quorumlog.admin.suggest import unknown
from quorumlog.web.console.api.common import Body, Viewing, changes_nothing
from quorumlog.web.console.viewers import Viewer

from .spelling import for_page, refuse_misspelling

router = APIRouter()

POLICY_AGE_S = 30.0  # it changes only when a node starts
LISTED_PER_S = 500  # a long list is read less often
ITEMS_MAX = 50  # of each list in a grant
DELETED_MAX = 5_000


@dataclass(frozen=True, slots=True)
class Rule:
    """An ACL. Types and operations are the words of the command line, such as transactional-id and describe-configs."""

    principal: str
    permission: Literal["allow", "deny"]
    operation: str
    resource_type: str
    resource_name: str
    is_prefix: bool
    host: str


@dataclass(frozen=True, slots=True)
class ShownRule:
    """An ACL with a sentence that explains it. `problem` says why the rule may never apply."""

    rule: Rule
    sentence: str
    problem: str | None


@dataclass(frozen=True, slots=True)
class Policy:
    """The authorization settings in a node's configuration."""

    is_enforced: bool
    super_users: list[str]
    allow_without_acl: bool


@dataclass(frozen=True, slots=True)
class Rules:
    """All ACLs, and how the cluster enforces them.

    `policy` is null if the user cannot see these settings. `operations` lists the operations of each type of resource.
    """

    has_authorizer: bool
    policy: Policy | None
    acls: list[ShownRule]
    operations: dict[str, list[str]]


@dataclass(frozen=True, slots=True)
class GrantPlan:
    """The ACLs of a grant, split into new and existing ones, with warnings about those that may be mistakes."""

    new: list[ShownRule]
    existing: list[ShownRule]
    warnings: list[str]


@dataclass(frozen=True, slots=True)
class AccessDecision:
    """Whether a user may perform an operation, and why.

    `acl` is null if no ACL decides. `others` are the further ACLs about the resource that name the user or everybody.
    """

    is_allowed: bool
    reason: str
    acl: ShownRule | None
    others: list[ShownRule]


class NamedResource(Body):
    """A resource of an ACL, by type and name. The type `cluster` needs no name."""

    type: str
    name: str = ""


class Grant(Body):
    """A request to allow or deny a user either `operations` on each resource, or the operations of a `role`.

    A producer writes to topics and with transactional ids; a consumer reads topics, in groups; a reader reads topics, and
    can change nothing. `as_written` accepts names that look like mistakes.
    """

    user: Annotated[str, Field(min_length=1)]
    resources: Annotated[list[NamedResource], Field(min_length=1, max_length=ITEMS_MAX)]
    operations: Annotated[tuple[str, ...], Field(max_length=ITEMS_MAX)] = ()
    role: Literal["producer", "consumer", "reader"] | None = None
    is_prefix: bool = False
    deny: bool = False
    host: Annotated[str, Field(min_length=1)] = WILDCARD
    as_written: bool = False


class Revocation(Body):
    """The ACLs to delete."""

    acls: Annotated[list[Rule], Field(min_length=1, max_length=DELETED_MAX)]


@router.get("/acls")
def list_acls(viewer: Viewing) -> Rules:
    """List all ACLs, and say whether the cluster enforces them."""
    return viewer.cache("acls", lambda rules: len(rules.acls) / LISTED_PER_S, lambda: _rules(viewer))


@router.post("/acls/preview")
@changes_nothing
def preview_grant(viewer: Viewing, grant: Grant) -> GrantPlan:
    """List the ACLs that a grant would create."""
    return _plan(viewer, _wanted(grant))


@router.post("/acls")
def create_acls(viewer: Viewing, grant: Grant) -> GrantPlan:
    """Allow operations, or deny them."""
    wanted = _wanted(grant)
    plan = _plan(viewer, wanted)  # before: the new rules may take this permission away
    viewer.admin.acls.create(wanted)
    return plan


@router.post("/acls/delete")
def delete_acls(viewer: Viewing, revocation: Revocation) -> list[ShownRule]:
    """Delete exactly these ACLs, or none if one of them does not exist."""
    existing = {_rule(acl): acl for acl in viewer.admin.acls.describe()}
    if missing := [rule for rule in revocation.acls if rule not in existing]:
        raise NotFound(f"{len(missing)} of these ACLs do not exist, such as one of {missing[0].principal}; none was deleted")
    chosen = list(dict.fromkeys(existing[rule] for rule in revocation.acls))
    viewer.admin.acls.delete(chosen)
    return [_shown(acl) for acl in chosen]


@router.get("/acls/explain")
def explain(
    viewer: Viewing,
    user: Annotated[str, Query(min_length=1)],
    operation: str,
    resource_type: str,
    resource_name: str = "",
    host: str = "",
) -> AccessDecision:
    """Say whether a user may do something, and which ACL decides; without a host, from an address that no ACL names."""
    if host not in ("", WILDCARD) and (problem := spelling.of_address(host)):
        raise InvalidInput(problem)
    who = principal(user)
    resource = _resource(resource_type, resource_name)
    decision, reason = explain_access(viewer.admin, (who, host or UNNAMED_HOST, _operation(operation), *resource))
    about = viewer.admin.acls.describe(AclFilter(resource[0], PatternType.MATCH, resource[1]))
    others = [_shown(acl) for acl in about if acl.principal in (who, principal(WILDCARD)) and acl != decision.acl]
    return AccessDecision(decision.is_allowed, reason, _shown(decision.acl) if decision.acl else None, others)


def _rules(viewer: Viewer) -> Rules:
    operations = {word: sorted(map(word_of, OPERATIONS[kind])) for word, kind in TYPES.items()}
    try:
        acls = viewer.admin.acls.describe()
    except AdminError as error:
        if error.code is not ErrorCode.security_disabled:
            raise
        return Rules(False, None, [], operations)
    policy = viewer.cache("access policy", POLICY_AGE_S, lambda: read_policy(viewer.admin))
    shown = Policy(policy.is_enforced, sorted(policy.super_users - {""}), policy.allow_without_acl) if policy else None
    return Rules(True, shown, [_shown(acl) for acl in sorted(acls, key=lambda acl: (acl.principal, acl))], operations)


def _wanted(grant: Grant) -> list[Acl]:
    """Return the ACLs that a grant asks for, without duplicates. Raises InvalidInput."""
    wanted = acls_for([principal(grant.user)], _actions(grant), is_prefix=grant.is_prefix, deny=grant.deny, host=grant.host)
    for acl in wanted:
        if problem := without_meaning(acl.operation, acl.resource_type):
            raise InvalidInput(problem)
        if not grant.as_written:
            refuse_misspelling(spelling.of_acl(acl))
    return list(dict.fromkeys(wanted))


def _actions(grant: Grant) -> list[tuple[Operation, Resource]]:
    """Return each pair of an operation and a resource that the grant covers."""
    resources = [_resource(resource.type, resource.name) for resource in grant.resources]
    if (grant.role is None) is not bool(grant.operations):
        raise InvalidInput("name either operations or a role")
    if grant.role is None:
        return [(_operation(word), resource) for resource in resources for word in grant.operations]
    needed = ROLES[grant.role]
    if strange := [kind for kind, _ in resources if kind not in needed]:
        raise InvalidInput(f"a {grant.role} needs no permission for a {word_of(strange[0])}")
    return [(needed[kind], (kind, name)) for kind, name in resources]


def _plan(viewer: Viewer, wanted: list[Acl]) -> GrantPlan:
    stored = set(viewer.admin.acls.describe(AclFilter(principal=wanted[0].principal)))
    new, existing = ([_shown(acl) for acl in wanted if (acl in stored) is is_held] for is_held in (False, True))
    return GrantPlan(new, existing, [*without_effect(wanted, read_policy(viewer.admin)), *likely_mistakes(viewer.admin, wanted)])


def _resource(word: str, name: str) -> Resource:
    if word not in TYPES:
        raise InvalidInput(unknown("type of resource", word, TYPES))
    if TYPES[word] is ResourceType.CLUSTER:
        return ResourceType.CLUSTER, CLUSTER_NAME
    if not name:
        raise InvalidInput(f"the name of the {word} is empty; * means all")
    return TYPES[word], name


def _operation(word: str) -> Operation:
    if word not in WORDS:
        raise InvalidInput(unknown("operation", word, WORDS))
    return WORDS[word]


def acl_of(rule: Rule) -> Acl:
    """Convert a rule of the API to an ACL of the admin client. Raises InvalidInput."""
    action = _operation(rule.operation), _resource(rule.resource_type, rule.resource_name)
    return acls_for([rule.principal], [action], is_prefix=rule.is_prefix, deny=rule.permission == "deny", host=rule.host)[0]


def _rule(acl: Acl) -> Rule:
    return Rule(
        principal=acl.principal,
        permission="allow" if acl.permission is Permission.ALLOW else "deny",
        operation=word_of(acl.operation),
        resource_type=word_of(acl.resource_type),
        resource_name=acl.resource_name,
        is_prefix=acl.pattern_type is PatternType.PREFIXED,
        host=acl.host,
    )


def _shown(acl: Acl) -> ShownRule:
    problem = spelling.of_acl(acl)
    return ShownRule(_rule(acl), sentence(acl), problem and for_page(problem))
