"""What the controller enforces for tenants: separate prefixes and users, and the limits of partitions and retention.

A limit belongs to the prefix and not to a client, so it also applies to administrators, mirrors and auto-created topics.
"""

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import replace
from itertools import combinations

from quorumlog.wire.acls import WILDCARD
from quorumlog.wire.errors import ClusterError, ErrorCode

from .access.quotas import NAME_LENGTH_MAX
from .configs.maintenance import decommissioned_nodes
from .configs.setting import AUDIT_TOPIC
from .configs.share import DEAD_LETTER_TOPIC
from .configs.tenant import (
    DEFAULT_PARTITIONS,
    DEFAULT_REPLICAS,
    KEEPS_COMPACTED,
    PARTITIONS_MAX,
    PREFIX,
    REPLICAS_MAX,
    RETENTION_MAX,
    TENANTS_MAX,
    TOPIC_DEFAULT,
    TenantConfig,
    parse_tenant,
    tenants_of,
)
from .configs.topic import TOPIC_SETTINGS, topic_value
from .draft import Draft
from .features.compaction import CLEANUP_POLICY
from .features.conflicts import conflicts_of
from .features.declaration import TopicView
from .features.delays import DELAY_ENABLE, DELAY_MAX
from .features.schemas import RECORD_NAME
from .features.tenants import GROUPS_MAX, OF_STREAMS, REPLICAS_MIN
from .image import Image, collision_key
from .persistent import PersistentMap
from .records import ConfigRecord, ResourceKind

NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9._-]{0,99}")
USERS_MAX = 1_000  # of one tenant
RETENTION = "retention.ms"
# Retention deletes whole segments by their newest timestamp, and a delayed record is stored before it gets one.
PROLONGING = ("segment.ms", "message.timestamp.after.max.ms", DELAY_MAX)
# With less, each batch could get a segment of its own on the shared nodes. The last two give segments of at least 1 MiB.
FLOORS = {"segment.ms": 60_000, "max.compaction.lag.ms": 60_000, "segment.index.bytes": 8_192, "index.interval.bytes": 1_024}
STRATEGIES = ("confluent.key.subject.name.strategy", "confluent.value.subject.name.strategy")


# --- tenants


def on_tenant_settings(draft: Draft, before: Image, name: str) -> None:
    """Check a changed tenant, and apply its limits to its topics. Raises INVALID_CONFIG and POLICY_VIOLATION."""
    if name not in draft.image.access.tenants:
        return
    tenant = parse_tenant(name, draft.image.access.tenants[name])
    others = dict(tenants_of(before).by_name)
    old = others.pop(name, None)
    if old is None:
        _check_new(draft, tenant, len(others))
        _check_prefix(draft, tenant, others.values())
    elif tenant.prefix != old.prefix:
        raise _invalid(tenant, f"its {PREFIX} is {old.prefix!r}, and cannot be changed")
    _check_users(tenant, others.values())
    _check_defaults(tenant)
    topics = sorted(topic for topic in draft.image.topics if topic.startswith(tenant.prefix))
    _check_partitions(tenant, sum(len(draft.image.topics[topic].partitions) for topic in topics))
    if old is None or _retention_of(old) != _retention_of(tenant):
        for topic in topics:
            _adopt(draft, tenant, topic)


def _check_new(draft: Draft, tenant: TenantConfig, other_count: int) -> None:
    if not draft.config.broker_defaults.get("authorizer.class.name"):
        remedy = "set authorization=acl, and name the administrators in super_users"
        raise _invalid(tenant, f"the nodes check no permissions, so nothing would separate tenants: {remedy}")
    if not NAME.fullmatch(tenant.name):
        raise _invalid(tenant, "the name must have 1 to 100 of a-z A-Z 0-9 . _ -, and begin with a letter or digit")
    if not tenant.prefix:
        raise _invalid(tenant, f"there is no such tenant, and a new one needs a {PREFIX}")
    if other_count >= TENANTS_MAX:
        raise _invalid(tenant, f"a cluster can have at most {TENANTS_MAX} tenants")


def _check_prefix(draft: Draft, tenant: TenantConfig, others: Iterable[TenantConfig]) -> None:
    """Raise INVALID_CONFIG if a new tenant's prefix collides with another tenant's, the audit topic or an existing topic.

    Internal topics need no check: they begin with '_', which no prefix does.
    """
    key = collision_key(tenant.prefix)
    alike = "'.' and '_' count as equal"
    for other in others:
        if key.startswith(other_key := collision_key(other.prefix)) or other_key.startswith(key):
            raise _invalid(tenant, f"its prefix {tenant.prefix!r} overlaps {other.prefix!r} of tenant {other.name!r} ({alike})")
    if collision_key(audit := draft.config.broker_defaults.get(AUDIT_TOPIC, "")).startswith(key):
        raise _invalid(tenant, f"its prefix {tenant.prefix!r} covers the audit topic {audit}")
    for topic in sorted(draft.image.topics):
        if collision_key(topic).startswith(key) and not topic.startswith(tenant.prefix):
            raise _invalid(tenant, f"its topics could collide with the topic {topic} ({alike})")


def _check_users(tenant: TenantConfig, others: Iterable[TenantConfig]) -> None:
    if len(tenant.users) > USERS_MAX:
        raise _invalid(tenant, f"it would have {len(tenant.users)} users; allowed are {USERS_MAX}")
    for user in tenant.users:
        if not 0 < len(user) <= NAME_LENGTH_MAX or user == WILDCARD:
            raise _invalid(tenant, f"{user[:100]!r} is no user: a name has 1 to {NAME_LENGTH_MAX} characters, and is no wildcard")
    users = set(tenant.users)
    for other in others:
        if shared := users.intersection(other.users):
            raise _invalid(tenant, f"the user {min(shared)!r} belongs to tenant {other.name!r}")


def _check_defaults(tenant: TenantConfig) -> None:
    for lower, upper in ((DEFAULT_PARTITIONS, PARTITIONS_MAX), *combinations((REPLICAS_MIN, DEFAULT_REPLICAS, REPLICAS_MAX), 2)):
        if upper in tenant.numbers and tenant.numbers.get(lower, 0) > tenant.numbers[upper]:
            raise _invalid(tenant, f"{lower} is {tenant.numbers[lower]}, but {upper} is {tenant.numbers[upper]}")
    if (problem := _problem(tenant, tenant.topic_defaults)) is not None:
        raise _invalid(tenant, TOPIC_DEFAULT + problem)
    with_defaults = Image(cluster_id="", topic_configs=PersistentMap({tenant.prefix: PersistentMap(tenant.topic_defaults)}))
    if conflicts := conflicts_of(TopicView(with_defaults, tenant.prefix, {})):
        raise _invalid(tenant, f"by its defaults, a topic would have both {conflicts[0]}")


def _retention_of(tenant: TenantConfig) -> tuple[int | None, bool]:
    return tenant.numbers.get(RETENTION_MAX), tenant.keeps_compacted


def _adopt(draft: Draft, tenant: TenantConfig, topic: str) -> None:
    """Apply a tenant's new retention limit to one of its existing topics.

    A new limit never deletes records: it is refused with POLICY_VIOLATION if the topic keeps them for longer.
    """
    _check_topic(draft, tenant, topic, {key: _effective(draft, topic, key) for key in (RETENTION, CLEANUP_POLICY, *STRATEGIES)})
    if RETENTION_MAX in tenant.numbers and RETENTION not in _own(draft.image, topic):  # an exempt topic may inherit a longer one
        draft.add(ConfigRecord(ResourceKind.TOPIC, topic, RETENTION, _effective(draft, topic, RETENTION)))
    _fix_retention(draft, tenant, topic)


def _invalid(tenant: TenantConfig, reason: str) -> ClusterError:
    return ClusterError(ErrorCode.invalid_config, f"tenant {tenant.name[:100]!r}: {reason}")


def _exceeded(tenant: TenantConfig, reason: str) -> ClusterError:
    return ClusterError(ErrorCode.policy_violation, f"tenant {tenant.name!r}: {reason}")


# --- partitions


class PartitionCounts:
    """A counter of each tenant's partitions that enforces the tenants' limits during one request."""

    def __init__(self, image: Image) -> None:
        self._tenants = tenants_of(image)
        self._counts = partitions_by_tenant(image)
        self._node_count = len(image.brokers)
        self._staying_count = len(set(image.brokers) - decommissioned_nodes(image))

    def check(self, topic: str, count: int) -> None:
        """Raise POLICY_VIOLATION if `count` more partitions would exceed the limit of the topic's tenant."""
        if (tenant := self._tenants.owner(topic)) is not None:
            _check_partitions(tenant, self._counts[tenant.name] + count)

    def add(self, topic: str, count: int, replica_count: int) -> None:
        """Count new partitions for the topic's tenant.

        Raises POLICY_VIOLATION, and counts nothing, if the tenant may not have that many partitions or replicas.
        """
        if (tenant := self._tenants.owner(topic)) is None:
            return
        if replica_count > (most := tenant.numbers.get(REPLICAS_MAX, replica_count)):
            raise _exceeded(tenant, f"{topic} would have {replica_count} replicas; {REPLICAS_MAX} is {most}")
        if replica_count < (least := tenant.numbers.get(REPLICAS_MIN, 1)):
            raise _exceeded(tenant, f"{topic} would have the replication factor {replica_count}; {REPLICAS_MIN} is {least}")
        if self._staying_count < replica_count <= self._node_count:
            raise _exceeded(
                tenant, f"{topic} would have {replica_count} replicas; a decommission leaves {self._staying_count} nodes"
            )
        self.check(topic, count)
        self._counts[tenant.name] += count


def partitions_by_tenant(image: Image) -> Counter[str]:
    tenants = tenants_of(image)
    counts = Counter[str]()
    for name, topic in image.topics.items() if tenants.by_name else ():
        if (tenant := tenants.owner(name)) is not None:
            counts[tenant.name] += len(topic.partitions)
    return counts


def _check_partitions(tenant: TenantConfig, count: int) -> None:
    if count > tenant.numbers.get(PARTITIONS_MAX, count):
        raise _exceeded(tenant, f"it would have {count} partitions; {PARTITIONS_MAX} is {tenant.numbers[PARTITIONS_MAX]}")


def default_number(image: Image, topic: str, name: str, of_cluster: int) -> int:
    """Return a new topic's default partition count or replication factor: its tenant's if set, otherwise the cluster's.

    `name` is DEFAULT_PARTITIONS or DEFAULT_REPLICAS. The cluster's replication factor is clamped to the tenant's limits.
    """
    if (tenant := tenants_of(image).owner(topic)) is None:
        return of_cluster
    if name == DEFAULT_REPLICAS:
        of_cluster = max(tenant.numbers.get(REPLICAS_MIN, 1), min(of_cluster, tenant.numbers.get(REPLICAS_MAX, of_cluster)))
    return tenant.numbers.get(name, of_cluster)


# --- settings of topics and groups


def enforce_tenant_policy(draft: Draft, before: Image | None, topic: str) -> None:
    """Check a new or changed topic against its tenant's limits, and fill in the tenant's default settings.

    A new topic (`before` is None) gets all defaults that it does not override. A changed one gets those for the settings that
    were deleted. Raises ClusterError.
    """
    if (tenant := tenants_of(draft.image).colliding_tenant(topic)) is None:
        return
    if not topic.startswith(tenant.prefix):
        message = f"topic {topic!r} could collide with those of a tenant: it differs from their prefix only in '.' and '_'"
        raise ClusterError(ErrorCode.invalid_topic_exception, message)
    settings = _own(draft.image, topic)
    old_settings = {} if before is None else _own(before, topic)
    _check_topic(draft, tenant, topic, {key: value for key, value in settings.items() if value != old_settings.get(key)})
    for key, value in tenant.topic_defaults.items():
        if key not in settings and (before is None or key in old_settings):
            draft.add(ConfigRecord(ResourceKind.TOPIC, topic, key, value))
    _check_topic(draft, tenant, topic, {CLEANUP_POLICY: _effective(draft, topic, CLEANUP_POLICY)})
    _fix_retention(draft, tenant, topic, keeps_retention=RETENTION in settings)


def settings_of_new_topic(
    image: Image, topic: str, given: Mapping[str, str], broker_defaults: Mapping[str, str]
) -> PersistentMap[str, str]:
    """Return the settings that a new topic would have after its tenant's defaults and retention limit are applied.

    This predicts the result of `enforce_tenant_policy` for a topic that is only validated, and not created.
    """
    if (tenant := tenants_of(image).owner(topic)) is None:
        return PersistentMap(given)
    settings = PersistentMap({**tenant.topic_defaults, **given})
    return settings.update(
        _within_retention(replace(image, topic_configs=PersistentMap({topic: settings})), tenant, topic, broker_defaults)
    )


def _fix_retention(draft: Draft, tenant: TenantConfig, topic: str, *, keeps_retention: bool = False) -> None:
    """Set the retention settings on the topic itself, capped at its tenant's limit.

    The topic must not inherit them, because the cluster's defaults may exceed the limit, now or later.
    """
    for key, text in _within_retention(draft.image, tenant, topic, draft.config.broker_defaults).items():
        if _own(draft.image, topic).get(key) != text and not (keeps_retention and key == RETENTION):
            draft.add(ConfigRecord(ResourceKind.TOPIC, topic, key, text))


def _within_retention(image: Image, tenant: TenantConfig, topic: str, broker_defaults: Mapping[str, str]) -> dict[str, str]:
    """Return the topic's effective retention settings, capped at the tenant's limit. Empty if there is no limit."""

    def effective(key: str) -> str:
        return str(topic_value(TOPIC_SETTINGS[key], image, topic, broker_defaults))

    if (most := tenant.numbers.get(RETENTION_MAX)) is None:
        return {}
    values = {CLEANUP_POLICY: effective(CLEANUP_POLICY)}
    for key in _bounded_times(tenant, topic) if RETENTION in _own(image, topic) else (RETENTION, *PROLONGING):
        if key != DELAY_MAX or effective(DELAY_ENABLE) == "True":
            value = int(effective(key))
            values[key] = str(value if 0 <= value <= most else most)
    return values


def _bounded_times(tenant: TenantConfig, topic: str) -> tuple[str, ...]:
    """Return the names of the topic's time settings that the tenant's retention limit applies to.

    `retention.ms` is exempt for a topic with a Kafka Streams name, if the tenant may keep compacted topics forever. Such a tenant
    gains nothing by misusing these names.
    """
    is_exempt = tenant.keeps_compacted and topic.endswith(OF_STREAMS)
    return PROLONGING if is_exempt else (RETENTION, *PROLONGING)


def _check_topic(draft: Draft, tenant: TenantConfig, topic: str, values: Mapping[str, str]) -> None:
    if (problem := _problem(tenant, values, topic)) is not None:
        raise _exceeded(tenant, f"topic {topic}: {problem}")


def _problem(tenant: TenantConfig, values: Mapping[str, str], topic: str = "") -> str | None:
    """Return why a topic of the tenant may not have these settings, or None if it may."""
    for key in STRATEGIES:
        if values.get(key) == RECORD_NAME:  # the refusals of records would describe the schemas of others
            return f"{key} is RecordNameStrategy, whose subjects do not have the prefix"
    most = tenant.numbers.get(RETENTION_MAX)
    for key, floor in FLOORS.items():
        least = min(floor, most) if most is not None and key in PROLONGING else floor
        if int(values.get(key, least)) < least:
            return f"{key} is {values[key]}; the least for a tenant is {least}"
    if most is None:
        return None
    for key in _bounded_times(tenant, topic):
        if not 0 <= int(values.get(key, 0)) <= most:
            is_of_streams = key == RETENTION and topic.endswith(OF_STREAMS)
            advice = f". Kafka Streams needs {KEEPS_COMPACTED}" if is_of_streams else ""
            return f"{key} is {values[key]}; {RETENTION_MAX} is {most}{advice}"
    policy = values.get(CLEANUP_POLICY, "delete")
    if "delete" not in policy and not (tenant.keeps_compacted and "compact" in policy):
        return f"{CLEANUP_POLICY} is {policy!r}, which keeps records beyond {RETENTION_MAX}: add delete, or set {KEEPS_COMPACTED}"
    return None


def check_configured_groups(before: Image, image: Image, group_id: str) -> None:
    """Raise POLICY_VIOLATION if a change gives settings to more groups of a tenant than its limit allows.

    A group can have settings without existing, and every node keeps them.
    """
    tenant = tenants_of(image).owner(group_id)
    is_new = len(image.group_configs) > len(before.group_configs)
    if is_new and tenant is not None and (most := tenant.numbers.get(GROUPS_MAX)) is not None:
        count = sum(name.startswith(tenant.prefix) for name in image.group_configs)
        if count > most * len(image.brokers):
            raise _exceeded(tenant, f"{count} groups would have settings; {GROUPS_MAX} is {most}")


def check_dead_letter_owner(image: Image, group_id: str) -> None:
    """Raise POLICY_VIOLATION unless a group and its dead-letter topic belong to the same tenant, or both to none.

    The nodes write dead-letter records without checking permissions.
    """
    settings: Mapping[str, str] = image.group_configs.get(group_id, {})
    topic = settings.get(DEAD_LETTER_TOPIC)
    tenant = tenants_of(image).owner(group_id)
    if topic and tenant is not None and not topic.startswith(tenant.prefix):
        raise _exceeded(tenant, f"{DEAD_LETTER_TOPIC} is {topic!r}; it must begin with {tenant.prefix!r}")
    if topic and tenant is None and tenants_of(image).owner(topic) is not None:
        message = f"topic {topic!r} takes only the dead-letter records of its tenant's groups"
        raise ClusterError(ErrorCode.policy_violation, message)


def _own(image: Image, topic: str) -> Mapping[str, str]:
    """Return the settings that are set on the topic itself."""
    return image.topic_configs.get(topic, {})


def _effective(draft: Draft, topic: str, key: str) -> str:
    """Return the value of a topic's setting as text, with the defaults applied."""
    return str(topic_value(TOPIC_SETTINGS[key], draft.image, topic, draft.config.broker_defaults))
