"""Reads the topics, queues, ACLs and quotas that a manifest declares or claims from a cluster. It changes nothing."""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import cache, partial

from quorumlog.admin.acls import Acl, Operation
from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Kind, Resource, Settings, values_of
from quorumlog.admin.dependents import CAPTURE_PREFIX
from quorumlog.admin.diagnosis.access import read_policy
from quorumlog.admin.errors import if_permitted, partly
from quorumlog.admin.metadata import Topic
from quorumlog.admin.moves import final_replicas
from quorumlog.admin.permissions import check_topics
from quorumlog.admin.queue_creation import RETENTION, is_queue
from quorumlog.admin.quotas import KEYS, TYPES
from quorumlog.admin.shares import SHARE
from quorumlog.admin.tenants import Tenant
from quorumlog.admin.transport import in_parallel
from quorumlog.metadata.configs.setting import AUDIT_TOPIC, LONG_MAX
from quorumlog.metadata.configs.share import DEAD_LETTER_TOPIC
from quorumlog.metadata.configs.tenant import RETENTION_MAX
from quorumlog.metadata.features.shares import FINISHED_RETENTION
from quorumlog.metadata.tenants import PROLONGING
from quorumlog.security.authorizer import AccessPolicy
from quorumlog.wire.codes import ErrorCode

from .model import Manifest, QuotaEntity
from .settings import MANAGED

INTERNAL = ("_", CAPTURE_PREFIX)  # how the topics begin in which programs keep their own state
UNCERTAIN = "it may belong to a queue; to tell, the user needs DESCRIBE_CONFIGS on the group of the same name"
DESCRIBED_AT_ONCE = 200  # resources in one request


@dataclass(frozen=True, slots=True)
class TopicState:
    """A topic as the cluster has it.

    `own` has the managed settings that are set on the topic itself, and `values` all settings. `fallbacks` has the value that
    each own setting gets if it is removed, as far as the file removes it and the cluster reports that value.
    """

    metadata: Topic
    replica_counts: frozenset[int]  # more than one if the partitions differ, as after a reassignment of some
    own: Mapping[str, str]
    values: Mapping[str, str]
    fallbacks: Mapping[str, str] = field(default_factory=dict)
    states_finished_retention: bool = False  # a queue of version 0.6 does not, until the controller converts it


@dataclass(frozen=True, slots=True)
class QueueState:
    """The settings of a queue's group. The queue is not complete while its group or one of its topics is missing."""

    settings: Mapping[str, str]
    is_complete: bool
    longest_retention_ms: int = -1  # its tenant's limit


@dataclass(frozen=True, slots=True)
class ClusterState:
    """What a cluster has of the things that a manifest declares or claims.

    `reserved` has the topics that are not managed as topics, each with its purpose, such as "the audit log". `uncertain`
    has those of them that may belong to a queue whose group the user may not see. `policy` is None unless the manifest
    has new ACLs, and the cluster reports how it enforces them.
    """

    topics: Mapping[str, TopicState] = field(default_factory=dict)
    queues: Mapping[str, QueueState] = field(default_factory=dict)
    reserved: Mapping[str, str] = field(default_factory=dict)
    uncertain: Collection[str] = ()
    acls: Collection[Acl] = ()
    policy: AccessPolicy | None = None
    quotas: Mapping[QuotaEntity, Mapping[str, float]] = field(default_factory=dict)


def read_state(admin: Admin, manifest: Manifest) -> ClusterState:
    """Read the kinds of things for which the manifest has entries or claims. Raises AdminError."""
    has_acls = manifest.acls or manifest.claims_in("acls").patterns
    has_quotas = manifest.quotas or manifest.claims_in("quotas").patterns
    state = read_topics_and_queues(admin, manifest) if manifest.sections & {"topics", "queues"} else ClusterState()
    acls = frozenset(admin.acls.describe() if has_acls else ())
    policy = read_policy(admin) if manifest.acls.keys() - acls else None
    return replace(state, acls=acls, policy=policy, quotas=read_quotas(admin) if has_quotas else {})


def read_topics_and_queues(admin: Admin, manifest: Manifest) -> ClusterState:
    """Read the topics and queues that the manifest declares or claims. Raises AdminError."""
    existing = admin.topics.all()
    declared = manifest.topics.keys() | manifest.queues.keys()
    if missing := declared - existing.keys():  # the list also lacks the topics that the user may not see
        check_topics(admin, missing, Operation.DESCRIBE)
    claimed = {name for name in existing if manifest.claims.has_name(name)}
    names = (declared & existing.keys()) | claimed
    is_quorumlog = admin.features.is_quorumlog()
    tenants = admin.tenants.visible() if is_quorumlog else []

    groups, hidden_groups = _queue_groups(admin, declared | claimed) if is_quorumlog else ({}, set())
    queues = {}
    uncertain = {name for name in (hidden_groups & claimed) - declared if not name.startswith(INTERNAL)}
    reserved = dict.fromkeys(uncertain, "a topic that may belong to a queue")
    for name, settings in groups.items():
        dead_letter_topic = settings.get(DEAD_LETTER_TOPIC, "")
        reserved[dead_letter_topic] = f"the dead-letter topic of queue {name!r}"
        reserved[name] = f"the topic of queue {name!r}"
        has_topics = name in existing and (not dead_letter_topic or dead_letter_topic in existing)
        is_complete = has_topics and (name not in manifest.queues or admin.groups.find(name) is not None)
        tenant = _tenant_of(name, tenants)
        queues[name] = QueueState(settings, is_complete, int(tenant.limits.get(RETENTION_MAX, -1)) if tenant else -1)
    for name in claimed - declared:
        if name.startswith(INTERNAL):
            reserved[name] = "an internal topic"
    if is_quorumlog and claimed - declared:
        reserved |= dict.fromkeys({_audit_topic(admin)} - declared, "the audit log")

    reserved = {name: purpose for name, purpose in reserved.items() if name in existing}
    managed = [existing[name] for name in sorted(names) if name not in reserved or name in queues]
    return ClusterState(_read_topics(admin, manifest, managed, tenants), queues, reserved, uncertain)


def read_quotas(admin: Admin) -> dict[QuotaEntity, dict[str, float]]:
    """Return all quotas of the cluster, by entity and key. Raises AdminError."""
    quotas: dict[QuotaEntity, dict[str, float]] = {}
    for limit in admin.quotas.describe():
        if limit.key in KEYS:
            entity = tuple((kind, limit.entity[kind]) for kind in TYPES if kind in limit.entity)
            quotas.setdefault(entity, {})[limit.key] = limit.value
    return quotas


def _queue_groups(admin: Admin, names: Collection[str]) -> tuple[dict[str, dict[str, str]], set[str]]:
    """Return the settings of each queue's group, and the names of the groups whose settings the user may not see.

    If the user may not list all groups that have settings, the visible share groups and those with these names are read.
    """
    listed = if_permitted(lambda: admin.configs.resources(Kind.GROUP))
    candidates = {*names, *admin.groups.all(of_type=SHARE)} if listed is None else {resource.name for resource in listed}
    described = _describe(admin, map(Resource.group, sorted(candidates)), tolerated=ErrorCode.group_authorization_failed)
    groups = {name: values_of(settings) for name, settings in described.items()}
    return {name: settings for name, settings in groups.items() if is_queue(settings)}, candidates - groups.keys()


def _read_topics(admin: Admin, manifest: Manifest, topics: list[Topic], tenants: list[Tenant]) -> dict[str, TopicState]:
    """Read the settings of these topics. A topic that was deleted meanwhile is left out."""
    described = _describe(admin, (Resource.topic(topic.name) for topic in topics), tolerated=ErrorCode.unknown_topic_or_partition)
    moves = (if_permitted(admin.moves.all) if topics else None) or {}
    defaults = cache(lambda: if_permitted(admin.topics.default_settings) or {})

    def state_of(topic: Topic) -> TopicState:
        settings = described[topic.name]
        own = {
            name: setting.value
            for name, setting in settings.items()
            if setting.source == "topic" and name in MANAGED and setting.value is not None and not setting.is_sensitive
        }
        declared = manifest.topics.get(topic.name)
        removed = own.keys() - declared.settings.keys() if declared else ()
        fallbacks = _fallbacks(admin, topic.name, removed, _tenant_of(topic.name, tenants), defaults) if removed else {}
        replica_counts = frozenset(map(len, final_replicas([topic], moves).values()))
        is_stated = FINISHED_RETENTION in settings and settings[FINISHED_RETENTION].source == "topic"
        return TopicState(topic, replica_counts, own, values_of(settings), fallbacks, states_finished_retention=is_stated)

    return {state.metadata.name: state for state in in_parallel(state_of, [topic for topic in topics if topic.name in described])}


def _fallbacks(
    admin: Admin, topic: str, names: Iterable[str], tenant: Tenant | None, defaults: Callable[[], Mapping[str, str | None]]
) -> dict[str, str]:
    """Return the values that these settings of a topic get if they are removed. Unknown values are left out.

    A tenant's default takes precedence over the cluster's, and the tenant's limit caps the times.
    """
    documented = admin.configs.documented(Resource.topic(topic))
    fallbacks = {}
    for name in names:
        # DescribeConfigs omits some defaults, such as that of retention.ms.
        value = (tenant.defaults.get(name) if tenant else None) or documented[name].inherited or defaults().get(name)
        if value is None and not MANAGED[name].broker_name:  # no setting of the nodes can change this default
            value = MANAGED[name].default
        if value is None:
            continue
        if tenant and RETENTION_MAX in tenant.limits and name in (RETENTION, *PROLONGING):
            value = value if 0 <= int(value) <= _retention_max(tenant) else str(_retention_max(tenant))
        fallbacks[name] = value
    return fallbacks


def _describe(admin: Admin, resources: Iterable[Resource], *, tolerated: ErrorCode) -> dict[str, Settings]:
    """Return the settings of resources of one kind by name, without those that have the tolerated error."""
    listed = list(resources)
    described: dict[str, Settings] = {}
    for start in range(0, len(listed), DESCRIBED_AT_ONCE):
        results, errors = partly(partial(admin.configs.describe_all, listed[start : start + DESCRIBED_AT_ONCE]))
        for error in errors.values():
            if error.code is not tolerated:
                raise error
        described |= {resource.name: settings for resource, settings in results.items()}
    return described


def _audit_topic(admin: Admin) -> str:
    """Return the name of the audit topic, or "" if there is none or the user may not see it. The nodes protect it, too."""
    broker = Resource.broker(min(admin.metadata(()).brokers))
    return values_of(if_permitted(lambda: admin.configs.describe(broker, [AUDIT_TOPIC])) or {}).get(AUDIT_TOPIC, "")


def _tenant_of(name: str, tenants: Iterable[Tenant]) -> Tenant | None:
    return next((tenant for tenant in tenants if name.startswith(tenant.prefix)), None)


def _retention_max(tenant: Tenant | None) -> int:
    return int(tenant.limits.get(RETENTION_MAX, LONG_MAX)) if tenant else LONG_MAX
