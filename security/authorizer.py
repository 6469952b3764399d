"""Authorization by ACLs: the rules of Kafka's `StandardAuthorizer`, applied to the cluster image.

    super user                        allowed
    any matching DENY                 denied
    any matching ALLOW                allowed
    no rule about the resource        denied, or as `allow_without_acl` says
    rules, but none that matches      denied

A rule matches if its resource, principal, host and operation do. ALL stands for each operation. An ALLOW of READ, WRITE, DELETE
or ALTER also allows DESCRIBE; one of ALTER_CONFIGS also allows DESCRIBE_CONFIGS. A DENY implies nothing.

`tenancy.py` has the exceptions for the users and the resources of tenants.
"""

import ipaddress
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from itertools import chain

from quorumlog.metadata.access.acls import applies_to
from quorumlog.metadata.access.entries import Acl
from quorumlog.metadata.access.records import AclRecord
from quorumlog.metadata.configs.tenant import TenantConfig, tenants_of
from quorumlog.metadata.image import Image
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.metadata.records import Record
from quorumlog.wire.acls import CLUSTER_NAME, EVERYBODY, WILDCARD, Operation, PatternType, Permission, ResourceType
from quorumlog.wire.errors import ClusterError, ErrorCode

from .client import Client
from .tenancy import PREFIXED, TenantRelation, applicable_acls, relation_of, tenant_of

IMPLIED_BY: Mapping[Operation, frozenset[Operation]] = {
    Operation.DESCRIBE: frozenset({Operation.READ, Operation.WRITE, Operation.DELETE, Operation.ALTER}),
    Operation.DESCRIBE_CONFIGS: frozenset({Operation.ALTER_CONFIGS}),
}
REMEMBERED_MAX = 100_000  # decisions, about 50 MB
REMEMBERED_S = 600.0  # otherwise the names of deleted topics and groups would fill the cache
NAME_REMEMBERED_MAX = 250  # characters

Question = tuple[str, str, Operation, ResourceType, str]  # principal, host, operation, resource type, resource name
REFUSALS: Mapping[ResourceType, ErrorCode] = {
    ResourceType.TOPIC: ErrorCode.topic_authorization_failed,
    ResourceType.GROUP: ErrorCode.group_authorization_failed,
    ResourceType.CLUSTER: ErrorCode.cluster_authorization_failed,
    ResourceType.TRANSACTIONAL_ID: ErrorCode.transactional_id_authorization_failed,
    ResourceType.DELEGATION_TOKEN: ErrorCode.delegation_token_authorization_failed,
}


@dataclass(frozen=True, slots=True)
class AuthorizationResult:
    """The result of an authorization check.

    `acl` is the rule that decided. It is None if no rule did, such as for a super user or if no rule matched.
    """

    is_allowed: bool
    acl: Acl | None = None


@dataclass(frozen=True, slots=True)
class AccessPolicy:
    """The authorization settings from the node's configuration, which apply in addition to the cluster's ACLs."""

    is_enforced: bool = False  # without it every client may do everything
    super_users: frozenset[str] = frozenset()  # principals, such as `User:admin`
    allow_without_acl: bool = False  # Kafka's allow.everyone.if.no.acl.found


Found = dict[Acl, None]  # a set that keeps its order


class AclIndex:
    """An index of the ACLs of one image, so that a check reads only those for its principal and its resource."""

    def __init__(self, acls: Iterable[Acl] = ()) -> None:
        self._by_name: dict[tuple[ResourceType, PatternType, str], dict[str, Found]] = {}  # resource, then principal
        self._by_principal: dict[tuple[ResourceType, str], Found] = {}
        self._prefix_lengths: defaultdict[ResourceType, Counter[int]] = defaultdict(Counter)  # and how many rules have each
        for acl in acls:
            self.add(acl)

    def add(self, acl: Acl) -> None:
        """Add an ACL, which must not be in the index yet."""
        self._by_name.setdefault(_resource_of(acl), {}).setdefault(acl.principal, {})[acl] = None
        self._by_principal.setdefault((acl.resource_type, acl.principal), {})[acl] = None
        if acl.pattern_type is PatternType.PREFIXED:
            self._prefix_lengths[acl.resource_type][len(acl.resource_name)] += 1

    def remove(self, acl: Acl) -> None:
        """Remove an ACL, which must be in the index."""
        by_principal = self._by_name[_resource_of(acl)]
        _drop(by_principal, acl.principal, acl)
        if not by_principal:
            del self._by_name[_resource_of(acl)]
        _drop(self._by_principal, (acl.resource_type, acl.principal), acl)
        if acl.pattern_type is PatternType.PREFIXED:
            lengths = self._prefix_lengths[acl.resource_type]
            lengths[len(acl.resource_name)] -= 1
            if not lengths[len(acl.resource_name)]:
                del lengths[len(acl.resource_name)]

    def for_resource(self, resource_type: ResourceType, name: str, principal: str | None = None) -> Iterator[Acl]:
        """Yield the literal, wildcard and prefixed ACLs that cover a resource.

        With `principal`, yield only the ACLs for that principal or for `User:*`.
        """
        patterns = [(PatternType.LITERAL, name)]
        if name != WILDCARD:
            patterns.append((PatternType.LITERAL, WILDCARD))
        if lengths := self._prefix_lengths.get(resource_type):
            patterns += [(PatternType.PREFIXED, name[:length]) for length in lengths if length <= len(name)]
        for pattern_type, resource_name in patterns:
            by_principal = self._by_name.get((resource_type, pattern_type, resource_name))
            if by_principal is None:
                continue
            if principal is None:
                yield from chain.from_iterable(by_principal.values())
            else:
                for_principal = by_principal.get(principal, ())
                for_everybody = by_principal.get(EVERYBODY, ()) if principal != EVERYBODY else ()
                yield from chain(for_principal, for_everybody)

    def for_principal(self, resource_type: ResourceType, principal: str) -> Iterator[Acl]:
        """Return the ACLs on all resources of this type that name the principal or `User:*`."""
        rules = self._by_principal
        return chain(rules.get((resource_type, principal), ()), rules.get((resource_type, EVERYBODY), ()))


def _resource_of(acl: Acl) -> tuple[ResourceType, PatternType, str]:
    return acl.resource_type, acl.pattern_type, acl.resource_name


def _drop[K](index: dict[K, Found], key: K, acl: Acl) -> None:
    """Remove the ACL from the set under `key`, and delete the set if it becomes empty."""
    del index[key][acl]
    if not index[key]:
        del index[key]


def decide(resource_acls: Iterable[Acl], policy: AccessPolicy, question: Question) -> AuthorizationResult:
    """Decide whether the operation in `question` is allowed, given the ACLs on its resource. A DENY wins over an ALLOW."""
    principal, host, operation = question[:3]
    if not policy.is_enforced or principal in policy.super_users:
        return AuthorizationResult(True)
    has_acls = False
    allowing_acl = None
    for acl in resource_acls:
        has_acls = True
        if _matches(acl, principal, host, operation):
            if acl.permission is Permission.DENY:
                return AuthorizationResult(False, acl)
            allowing_acl = allowing_acl or acl
    if allowing_acl is not None:
        return AuthorizationResult(True, allowing_acl)
    return AuthorizationResult(policy.allow_without_acl and not has_acls)


def decide_among_tenants(
    resource_acls: Iterable[Acl], policy: AccessPolicy, question: Question, relation: TenantRelation
) -> AuthorizationResult:
    """Decide whether an operation is allowed, applying the tenant rules for the client's `relation` to the resource."""
    if relation is TenantRelation.NONE:
        return decide(resource_acls, policy, question)
    decision = decide(applicable_acls(resource_acls, relation, question[2]), replace(policy, allow_without_acl=False), question)
    return AuthorizationResult(True) if relation is TenantRelation.OWNER and decision.acl is None else decision


def _matches(acl: Acl, principal: str, host: str, operation: Operation) -> bool:
    """Return whether the ACL applies to this principal, host and operation, including implied operations."""
    if acl.principal not in (principal, EVERYBODY):
        return False
    if acl.host not in (host, WILDCARD) and (address_of(acl.host) or acl.host) != address_of(host):
        return False
    if acl.operation in (operation, Operation.ALL):
        return True
    return acl.permission is Permission.ALLOW and acl.operation in IMPLIED_BY.get(operation, ())


@lru_cache(maxsize=4096)
def address_of(text: str) -> str | None:
    """Return the canonical spelling of an IP address, or None if the text is not one.

    Spellings differ: Kafka writes 2001:db8::7 as 2001:db8:0:0:0:0:0:7.
    """
    try:
        address = ipaddress.ip_address(text.removeprefix("[").removesuffix("]").partition("%")[0])
    except ValueError:
        return None
    return str(getattr(address, "ipv4_mapped", None) or address)


@dataclass(slots=True)
class Authorizer:
    """The checker of clients' permissions, which caches its decisions until an ACL or a tenant changes.

    The node owns it. `on_image` updates the index of ACLs incrementally. Without that call, the index would be rebuilt after each
    change, which takes 1 s for 100,000 ACLs.
    """

    image: Callable[[], Image]
    policy: AccessPolicy = AccessPolicy()
    on_denied: Callable[[Client, Operation, ResourceType, str], None] = lambda *_: None
    now: Callable[[], float] = lambda: 0.0
    _acls: PersistentMap[Acl, bool] = field(default_factory=PersistentMap)
    _tenants: PersistentMap[str, PersistentMap[str, str]] = field(default_factory=PersistentMap)
    _rules: AclIndex = field(default_factory=AclIndex)
    _remembered: dict[Question, bool] = field(default_factory=dict)
    _remembered_until: float = 0.0  # the first new decision after this time clears the cache

    def on_image(self, old: Image, image: Image, records: tuple[Record, ...] | None) -> None:
        """Apply the ACL changes in `records` to the index, and clear the cached decisions.

        If `records` is None or the index does not reflect `old`, do nothing: the next check rebuilds the index if necessary.
        """
        if records is None or old.access.acls is not self._acls or image.access.acls is self._acls:
            return
        old_acls = old.access.acls
        for acl in dict.fromkeys(record.acl for record in records if isinstance(record, AclRecord)):
            if (acl in old_acls) is not (acl in image.access.acls):
                (self._rules.remove if acl in old_acls else self._rules.add)(acl)
        self._acls = image.access.acls
        self._remembered.clear()

    @property
    def is_enforced(self) -> bool:
        return self.policy.is_enforced

    def allows(self, client: Client, operation: Operation, resource_type: ResourceType, name: str = CLUSTER_NAME) -> bool:
        """Return whether the client may perform the operation on the resource. A denial is not written to the audit log."""
        if not self.policy.is_enforced:
            return True
        question = (str(client.principal), client.host, operation, resource_type, name)
        access = self.image().access
        is_current = access.acls is self._acls and access.tenants is self._tenants
        if is_current and (cached := self._remembered.get(question)) is not None:
            return cached
        # Rules for others matter only if a resource without any is open to all.
        principal_filter = None if self.policy.allow_without_acl else question[0]
        is_allowed = self._decide(self._current_rules().for_resource(resource_type, name, principal_filter), question).is_allowed
        if len(name) <= NAME_REMEMBERED_MAX:  # clients choose names, and groups can have very long ones
            now = self.now()
            if len(self._remembered) >= REMEMBERED_MAX or now >= self._remembered_until:
                self._remembered.clear()
                self._remembered_until = now + REMEMBERED_S
            self._remembered[question] = is_allowed
        return is_allowed

    def refuses(self, client: Client, operation: Operation, resource_type: ResourceType, name: str = CLUSTER_NAME) -> bool:
        """Return True if the client lacks the permission, and report the denial to `on_denied` for the audit log."""
        if self.allows(client, operation, resource_type, name):
            return False
        self.on_denied(client, operation, resource_type, name)
        return True

    def require(self, client: Client, operation: Operation, resource_type: ResourceType, name: str = CLUSTER_NAME) -> None:
        """Raise an authorization ClusterError if the client lacks the permission, and report the denial for the audit log."""
        if self.refuses(client, operation, resource_type, name):
            raise not_permitted(client, operation, resource_type)

    def explain(self, question: Question) -> AuthorizationResult:
        """Return the decision with the ACL that caused it. If several could have, it is the first in sort order."""
        return self._decide(sorted(self._current_rules().for_resource(*question[3:])), question)

    def may_manage_tenants(self, client: Client) -> bool:
        """Return whether the client has ALTER_CONFIGS on the cluster under the stricter rules that apply once tenants exist."""
        question = (str(client.principal), client.host, Operation.ALTER_CONFIGS, ResourceType.CLUSTER, CLUSTER_NAME)
        return decide_among_tenants(
            self._current_rules().for_resource(*question[3:]), self.policy, question, TenantRelation.OUTSIDER
        ).is_allowed

    def tenant_of(self, client: Client) -> TenantConfig | None:
        """Return the tenant to which the client is confined. None for super users, or if authorization is off."""
        principal = str(client.principal)
        is_unrestricted = not self.policy.is_enforced or principal in self.policy.super_users
        return None if is_unrestricted else tenant_of(tenants_of(self.image()), principal)

    def allows_any(self, client: Client, operation: Operation, resource_type: ResourceType) -> bool:
        """Return whether the client may perform the operation on at least one resource of this type (KIP-679).

        The resource need not exist.
        """
        if (tenant := self.tenant_of(client)) is not None:
            return resource_type in PREFIXED and self.allows(client, operation, resource_type, tenant.prefix)
        principal = str(client.principal)
        rules = self._current_rules().for_principal(resource_type, principal) if self.policy.is_enforced else ()
        return allows_any(rules, self.policy, principal, client.host, operation)

    def allows_prefix(self, client: Client, operation: Operation, resource_type: ResourceType, prefix: str) -> bool:
        """Return whether the client may perform the operation on every topic or group whose name begins with `prefix`."""
        image = self.image()
        own_rules = self._current_rules().for_principal(resource_type, str(client.principal))
        rules = image.access.acls if self.policy.allow_without_acl else own_rules
        # The decision can change only at a name that an ACL or a tenant has. The NUL stands for any other continuation.
        names = {prefix, *(acl.resource_name for acl in rules if acl.resource_type is resource_type)}
        names.update(tenant.prefix for tenant in tenants_of(image).by_name.values())
        return all(
            self.allows(client, operation, resource_type, name + continuation)
            for name in sorted(names)
            if name.startswith(prefix)
            for continuation in ("", "\0")
        )

    def _decide(self, acls: Iterable[Acl], question: Question) -> AuthorizationResult:
        relation = relation_of(tenants_of(self.image()), question[0], *question[3:]) if self._tenants else TenantRelation.NONE
        return decide_among_tenants(acls, self.policy, question, relation)

    def _current_rules(self) -> AclIndex:
        """Return the index of ACLs, rebuilt if it is stale. Clear the cached decisions if ACLs or tenants changed."""
        acls = self.image().access.acls
        tenants = self.image().access.tenants
        if tenants is not self._tenants:
            self._tenants = tenants
            self._remembered.clear()
        if acls is not self._acls:
            self._acls = acls
            self._rules = AclIndex(acls)
            self._remembered.clear()
        return self._rules


def allows_any(rules: Iterable[Acl], policy: AccessPolicy, principal: str, host: str, operation: Operation) -> bool:
    """Return whether `rules`, the ACLs of one resource type, allow the operation on at least one resource."""
    if not policy.is_enforced or principal in policy.super_users:
        return True
    matching = [acl for acl in rules if _matches(acl, principal, host, operation)]
    denied = [acl for acl in matching if acl.permission is Permission.DENY]
    if any(acl.resource_name == WILDCARD and acl.pattern_type is PatternType.LITERAL for acl in denied):
        return False
    if policy.allow_without_acl:
        return True
    return any(acl.permission is Permission.ALLOW and not _is_covered(acl, denied) for acl in matching)


def _is_covered(allowed: Acl, denied: Iterable[Acl]) -> bool:
    """Return whether one DENY covers every resource that the ALLOW names.

    Always False for an ALLOW on the wildcard: only a DENY on the wildcard covers that, and the caller checks for it.
    """
    if (allowed.pattern_type, allowed.resource_name) == (PatternType.LITERAL, WILDCARD):
        return False
    for acl in denied:
        if acl.pattern_type is PatternType.PREFIXED:
            if applies_to(acl, allowed.resource_name):
                return True
        elif allowed.pattern_type is PatternType.LITERAL and acl.resource_name == allowed.resource_name:
            return True
    return False


def not_permitted(client: Client, operation: Operation, resource_type: ResourceType) -> ClusterError:
    """Build the authorization error for a denied operation. It names no resource, so a whole request can share it."""
    return ClusterError(
        REFUSALS[resource_type], f"{client.principal} needs the permission {operation.name} for this {resource_type.name}"
    )
