"""One check for each kind of dependent. A check yields sentences, and then raises AdminError if it could not see everything."""

import threading
from collections.abc import Callable, Collection, Iterator, Mapping

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Kind, Resource, values_of
from quorumlog.admin.diagnosis.access import read_policy
from quorumlog.admin.errors import AdminError, Unavailable, if_permitted, partly
from quorumlog.admin.mirrors.status import mirror_names, resource_of, status_of
from quorumlog.admin.queue_creation import is_queue
from quorumlog.admin.rewinds import remedy_of
from quorumlog.admin.shares import SHARE
from quorumlog.admin.subscriptions.control import DEAD_LETTER_TOPIC
from quorumlog.admin.subscriptions.stored import StoredSubscription, read_subscriptions
from quorumlog.admin.wording import join_limited
from quorumlog.metadata.configs.mirror import ENDED, STATE
from quorumlog.metadata.configs.share import MEMBER_LOCKS_MAX, TAKES_DEAD_LETTERS
from quorumlog.metadata.configs.tenant import TenantConfig, TenantIndex
from quorumlog.security.authorizer import AccessPolicy
from quorumlog.security.tenancy import tenant_of
from quorumlog.wire.acls import CLUSTER_NAME, Operation, ResourceType
from quorumlog.wire.codes import ErrorCode
from quorumlog.wire.regex import compiled

from . import CAPTURE_PREFIX
from .permissions import Need, PermissionComparison
from .removal import Removal

Check = Callable[[], Iterator[str]]

GATEWAY_PERMISSION: Need = (Operation.DESCRIBE_CONFIGS, ResourceType.CLUSTER, CLUSTER_NAME)
QUEUE_SETTINGS = ("share.assignor", MEMBER_LOCKS_MAX, DEAD_LETTER_TOPIC)
HIDDEN = "this user may not see all of them"


class Checks:
    """The checks that find the dependents of one removal. They may run at the same time."""

    def __init__(self, admin: Admin, removal: Removal) -> None:
        self._admin = admin
        self._removal = removal
        self._lock = threading.Lock()  # of _cached_permissions
        self._cached_permissions: PermissionComparison | None = None

    def needed(self) -> dict[str, Check]:
        """Return the checks that this removal needs, by the kind of dependent.

        Captures can also write to Apache Kafka, which has none of the other dependents.
        """
        removal = self._removal
        is_data = removal.topics or removal.groups
        table: dict[str, tuple[object, Check]] = {
            "subscriptions": (is_data or removal.revokes, self._if_quorumlog(self._subscriptions)),
            "queues": (is_data or removal.revokes, self._if_quorumlog(self._queues)),
            "mirrors": (is_data, self._if_quorumlog(self._mirrors)),
            "captures": (removal.topics or removal.subjects or removal.revokes, self._captures),
            "consumers with a database": (set(removal.groups) - {removal.owner}, self._consumers_with_database),
            "topics": (removal.subjects, self._if_quorumlog(self._validating_topics)),
            "tenants": (not removal.tenant, self._if_quorumlog(self._tenants)),
            "super users": (removal.users, self._super_users),
            "ACLs": (removal.tenant, lambda: self._permissions().cancelled_grants()),
        }
        return {name: check for name, (is_needed, check) in table.items() if is_needed}

    def _if_quorumlog(self, check: Check) -> Check:
        """Wrap a check so that it finds nothing in a cluster that is not quorumlog."""
        return lambda: check() if self._admin.features.is_quorumlog() else iter(())

    def _subscriptions(self) -> Iterator[str]:
        """Yield a sentence for each way in which the removal affects a push subscription."""
        removal = self._removal
        names, is_all = self._names(Kind.SUBSCRIPTION) if removal.topics or removal.revokes else (removal.groups, True)
        subscriptions, errors = read_subscriptions(self._admin, names)
        for subscription in subscriptions.values():
            if subscription.topic in removal.topics:
                yield f"subscription {subscription.name!r} pushes the topic {subscription.topic!r}"
            if subscription.name in removal.groups and subscription.name != removal.owner:
                yield f"subscription {subscription.name!r} keeps its position in the group {subscription.name!r}"
            if removal.revokes:
                yield from self._revoked_from(subscription)
        _require_all(errors, is_all=is_all)

    def _revoked_from(self, subscription: StoredSubscription) -> Iterator[str]:
        """Yield sentences about the permissions that a subscription's owner or gateway loses."""
        if subscription.principal in [f"User:{user}" for user in self._removal.users]:
            yield f"subscription {subscription.name!r} belongs to {subscription.principal}"
            return
        permissions = self._permissions()
        needs = _reading(subscription.topic, subscription.name)
        if self._removal.logins:
            pass  # the permissions of its owner stay
        elif subscription.owner and subscription.principal:
            if any(permissions.loses(subscription.principal, subscription.owner.split()[1], need) for need in needs):
                yield (
                    f"subscription {subscription.name!r} stops: its owner {subscription.principal} "
                    "loses READ for its topic or its group"
                )
                return
        elif losers := permissions.principals_losing(needs[0]):
            yield (
                f"subscription {subscription.name!r} has no owner: "
                f"taking {subscription.topic!r} from {join_limited(losers)} does not stop it"
            )
        if losers := permissions.principals_losing(GATEWAY_PERMISSION, *needs, having=GATEWAY_PERMISSION):
            yield f"subscription {subscription.name!r} stops if its gateway relies on the permissions of {join_limited(losers)}"

    def _queues(self) -> Iterator[str]:
        """Yield a sentence for each affected queue, and for each share group that loses its dead-letter topic."""
        removal = self._removal
        named = {*removal.topics, *removal.groups}
        listed, is_all = (
            self._names(Kind.GROUP) if removal.revokes or any(map(self._takes_dead_letters, removal.topics)) else ((), True)
        )
        described, errors = partly(
            lambda: self._admin.configs.describe_all(map(Resource.group, {*named, *listed}), QUEUE_SETTINGS)
        )
        for (_, name), settings in sorted(described.items()):
            if name == removal.owner:
                continue
            values = values_of(settings)
            dead_letter_topic = values.get(DEAD_LETTER_TOPIC)
            if dead_letter_topic in removal.topics:
                yield (
                    f"{'queue' if is_queue(values) else 'share group'} {name!r} "
                    f"writes its dead-letter records to {dead_letter_topic!r}"
                )
            if not is_queue(values):
                continue
            if name in named:
                kept = "jobs in the topic" if name in removal.topics else "progress in the group"
                yield f"queue {name!r} keeps its {kept} {name!r}"
            needs = (*_reading(name, name), (Operation.WRITE, ResourceType.TOPIC, name))
            if removal.revokes and (losers := self._permissions().principals_losing(*needs)):
                yield f"queue {name!r} may lose workers or producers: those of {join_limited(losers)}"
        _require_all(errors, is_all=is_all)

    def _takes_dead_letters(self, topic: str) -> bool:
        """Return whether a topic accepts dead-letter records. It is assumed to if the user may not see its settings."""
        settings = if_permitted(lambda: self._admin.configs.of_topic(topic))
        return settings is None or settings.get(TAKES_DEAD_LETTERS, "").lower() == "true"

    def _mirrors(self) -> Iterator[str]:
        """Yield a sentence for each removed topic or group that a mirror copies."""
        for name in mirror_names(self._admin):
            settings = values_of(self._admin.configs.describe(resource_of(name), [STATE, "groups.pattern"]))
            if settings.get(STATE) == ENDED:
                continue
            for group in filter(compiled(settings.get("groups.pattern", ""), "groups.pattern").fullmatch, self._removal.groups):
                yield f"mirror {name!r} copies the offsets of the group {group!r}, if its source has that group"
            if self._removal.topics:
                status = status_of(self._admin, name)
                if not status.synced_ms_ago:
                    raise Unavailable(f"no node reports the mirror {name!r}")
                yield from (
                    f"mirror {name!r} copies into the topic {topic!r}" for topic in self._removal.topics if topic in status.topics
                )

    def _consumers_with_database(self) -> Iterator[str]:
        """Yield a sentence for each group of an exactly-once consumer or a projection, whose commits only show its lag."""
        for group, commits in sorted(self._admin.groups.commits(self._removal.groups).items()):
            if remedy := remedy_of(commits):
                yield (
                    f"group {group!r} keeps its offsets in its database, so deleting them in the cluster replays nothing, "
                    f"and neither does a reset afterwards. {remedy}"
                )

    def _captures(self) -> Iterator[str]:
        """Yield a sentence for each way in which the removal affects a change capture.

        The cluster knows a capture only by the topic of its positions.
        """
        removal = self._removal
        topics = sorted(self._admin.metadata().topics)
        for positions in (topic for topic in topics if topic.startswith(CAPTURE_PREFIX)):
            name = positions.removeprefix(CAPTURE_PREFIX)
            if positions in removal.topics:
                yield f"capture {name!r} keeps its position in the topic {positions!r}"
            for target in (*removal.topics, *removal.subjects):
                if target.startswith(f"{name}."):
                    yield f"capture {name!r} probably writes to {target!r}, which has its prefix"
            if removal.revokes:
                writing = [(Operation.WRITE, ResourceType.TOPIC, topic) for topic in topics if topic.startswith(f"{name}.")]
                writes_positions = (Operation.WRITE, ResourceType.TOPIC, positions)
                further_needs = (
                    (Operation.READ, ResourceType.TOPIC, positions),
                    (Operation.WRITE, ResourceType.TRANSACTIONAL_ID, positions),
                )
                if losers := self._permissions().principals_losing(
                    writes_positions, *further_needs, *writing, having=writes_positions
                ):
                    yield f"capture {name!r} stops if it relies on the permissions of {join_limited(losers)}"
        # A listing omits hidden topics silently, but a request by name is refused.
        for prefix in {topic.partition(".")[0] for topic in removal.topics if "." in topic} | (
            {""} if removal.revokes else set()
        ):
            self._admin.topics.find(CAPTURE_PREFIX + prefix)

    def _validating_topics(self) -> Iterator[str]:
        """Yield a sentence for each topic that validates its records against a removed subject."""
        for subject in self._removal.subjects:
            topic, _, part = subject.rpartition("-")
            if part not in ("key", "value") or ":" in topic:
                raise AdminError(f"the subject {subject!r} is not named after a topic")
            if self._admin.topics.find(topic):
                values = self._admin.configs.of_topic(topic)
                is_on = values.get("quorumlog.schema.validation", "none") != "none"
                if is_on or values.get(f"confluent.{part}.schema.validation") == "true":
                    yield f"topic {topic!r} validates its {part}s, and may refuse those with a deleted schema"

    def _super_users(self) -> Iterator[str]:
        """Yield a sentence for each removed user that is a super user."""
        policy = read_policy(self._admin)
        for user in self._removal.users:
            if policy is not None and f"User:{user}" in policy.super_users:
                yield f"{user!r} is a super user: without one, nobody may be left who can change users and ACLs"

    def _tenants(self) -> Iterator[str]:
        """Yield a sentence for each removed name, user or ACL that concerns a tenant."""
        removal = self._removal
        tenants = self._read_tenants()
        for name in (*removal.topics, *removal.groups, *removal.subjects):
            if owner := tenants.owner(name):
                yield f"tenant {owner.name!r} owns {name!r}"
        for user in (*removal.users, *removal.logins):
            if tenant := tenants.by_user.get(user):
                yield f"tenant {tenant.name!r} has {user!r} as {'its only user' if len(tenant.users) == 1 else 'a user'}"
        for acl in removal.acls:
            reading = (Operation.READ, acl.resource_type, acl.resource_name)
            tenant = tenant_of(tenants, acl.principal)
            if tenant and self._permissions().loses(acl.principal, acl.host, reading):
                yield f"tenant {tenant.name!r} loses the shared topic {acl.resource_name!r} for {acl.principal}"

    def _names(self, kind: Kind) -> tuple[Collection[str], bool]:
        """Return the names of the resources of a kind that have settings, and whether that list is complete.

        If the user may not list them, the visible share groups are returned instead.
        """
        listed = if_permitted(lambda: self._admin.configs.resources(kind))
        if listed is not None:
            return [resource.name for resource in listed], True
        return list(self._admin.groups.all(of_type=SHARE)), False

    def _read_tenants(self) -> TenantIndex:
        try:
            tenants = self._admin.tenants.all() if self._admin.features.is_quorumlog() else []
        except AdminError as error:
            if error.code is not ErrorCode.invalid_request:  # of a version without tenants
                raise
            tenants = []
        return TenantIndex(TenantConfig(tenant.name, tenant.prefix, tuple(tenant.users)) for tenant in tenants)

    def _permissions(self) -> PermissionComparison:
        """Return the permissions before and after the removal. They are read from the cluster once."""
        with self._lock:
            if self._cached_permissions is None:
                policy = read_policy(self._admin) or AccessPolicy(is_enforced=True)
                acls = self._admin.acls.describe() if policy.is_enforced else []
                self._cached_permissions = PermissionComparison(self._removal, policy, acls, self._read_tenants())
            return self._cached_permissions


def _reading(topic: str, group: str) -> tuple[Need, Need]:
    """Return the permissions that are needed to read a topic in a group."""
    return (Operation.READ, ResourceType.TOPIC, topic), (Operation.READ, ResourceType.GROUP, group)


def _require_all(errors: Mapping[str, AdminError] | Mapping[Resource, AdminError], *, is_all: bool) -> None:
    """Raise AdminError if a check could not list or read all resources."""
    if not is_all:
        raise AdminError(HIDDEN)
    if errors:
        raise next(iter(errors.values()))
