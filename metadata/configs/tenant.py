"""The settings of a tenant, and to which tenant a name or a user belongs. A tenant exists as long as it has settings."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache

from ..access.quotas import CONSUMER_BYTE_RATE, CONTROLLER_MUTATION_RATE, PRODUCER_BYTE_RATE, REQUEST_PERCENTAGE
from ..features.tenants import CONNECTIONS_MAX, GROUPS_MAX, REPLICAS_MIN, SCHEMAS_MAX, TRANSACTIONAL_IDS_MAX
from ..image import Image, collision_key
from ..persistent import PersistentMap
from .setting import (
    INT_MAX,
    LONG_MAX,
    ConfigDescription,
    SettingDefinition,
    SettingSource,
    SettingType,
    describe_resource_setting,
    select_settings,
    table_of,
)
from .topic import TOPIC_SETTINGS

PREFIX = "prefix"
USER, TOPIC_DEFAULT = "user.", "topic."  # the name of a user, or of a setting of topics, follows
PARTITIONS_MAX, REPLICAS_MAX = "partitions.max", "replication.factor.max"
RETENTION_MAX, KEEPS_COMPACTED, STORED_MAX = "retention.ms.max", "retention.exempts.compacted", "stored.bytes.max"
DEFAULT_PARTITIONS, DEFAULT_REPLICAS = "num.partitions", "default.replication.factor"  # as brokers name them
RATES = {
    PRODUCER_BYTE_RATE: "Bytes per second that its users together can produce to each node.",
    CONSUMER_BYTE_RATE: "Bytes per second that its users together can fetch from each node.",
    REQUEST_PERCENTAGE: "Share of one CPU core's time that its users together can take on each node.",
    CONTROLLER_MUTATION_RATE: "Partitions per second that its users together can create or delete through each node.",
}
TENANTS_MAX = 1_000
# With these, a tenant could put its replicas under a rate that the operator has set for others, and so stall a move or a restart.
THROTTLED = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas")
OF_CONNECT = "connect-cluster-"  # Kafka Connect puts this before its group id, for the transactional id of its leader


def _number(name: str, documentation: str, *, least: int = 1, most: int = LONG_MAX) -> SettingDefinition:
    return SettingDefinition(name, SettingType.LONG, "", documentation, least=least, most=most)


TENANT_SETTINGS = table_of(
    [
        SettingDefinition(
            PREFIX,
            SettingType.STRING,
            "",
            "Beginning of the names of its topics, groups, transactional ids and subjects. It cannot be changed.",
            pattern=r"[a-zA-Z0-9][a-zA-Z0-9._-]{0,99}[._-]",
            form="2 to 101 of a-z A-Z 0-9 . _ -, with a letter or digit first and one of . _ - last",
        ),
        _number(PARTITIONS_MAX, "Partitions of all its topics.", least=0),
        _number(REPLICAS_MAX, "Replicas of each new partition."),
        _number(REPLICAS_MIN, "Fewest replicas of a new partition.", most=INT_MAX),
        _number(SCHEMAS_MAX, "Versions in all its subjects, including soft-deleted ones.", least=0),
        _number(GROUPS_MAX, "Its groups that each node coordinates.", least=0),
        _number(TRANSACTIONAL_IDS_MAX, "Its transactional ids that each node coordinates.", least=0),
        _number(CONNECTIONS_MAX, "Kafka connections of its users to each node.", least=0),
        _number(RETENTION_MAX, "Highest retention.ms of its topics.", least=1_000),
        SettingDefinition(
            KEEPS_COMPACTED, SettingType.BOOLEAN, "", f"Whether {RETENTION_MAX} exempts compacted and Streams topics."
        ),
        _number(STORED_MAX, "Bytes of all replicas in the cluster, and in the object store.", least=0),
        _number(DEFAULT_PARTITIONS, "Partitions of a new topic that names no number.", most=INT_MAX),
        _number(DEFAULT_REPLICAS, "Replicas of a new topic that names no number.", most=INT_MAX),
        *(_number(name, documentation) for name, documentation in RATES.items()),
        *(replace(setting, name=TOPIC_DEFAULT + name, default="") for name, setting in TOPIC_SETTINGS.items()),
    ]
)


def tenant_settings(names: Iterable[str]) -> dict[str, SettingDefinition]:
    """Return the table of tenant settings, extended by a setting for each `user.NAME` among `names`.

    Each user is a separate setting, so that concurrent changes do not undo each other.
    """
    users = (name for name in names if name.startswith(USER))
    documentation = "The user belongs to the tenant."
    return TENANT_SETTINGS | {
        name: SettingDefinition(name, SettingType.STRING, "", documentation, choices=("true",)) for name in users
    }


@dataclass(frozen=True, slots=True)
class TenantConfig:
    """The parsed settings of one tenant: the prefix of its names, its users, its limits and its defaults for topics."""

    name: str
    prefix: str
    users: tuple[str, ...]
    numbers: Mapping[str, int] = field(default_factory=dict)  # its limits, and the default numbers of partitions and replicas
    topic_defaults: Mapping[str, str] = field(default_factory=dict)
    keeps_compacted: bool = False


class TenantIndex:
    """The tenants of one image. No prefix begins with another, so a name belongs to at most one."""

    def __init__(self, tenants: Iterable[TenantConfig]) -> None:
        self.by_name = {tenant.name: tenant for tenant in tenants}
        self.by_user = {user: tenant for tenant in self.by_name.values() for user in tenant.users}
        self._by_key = {collision_key(tenant.prefix): tenant for tenant in self.by_name.values()}
        self._lengths = sorted({len(key) for key in self._by_key})

    def owner(self, name: str) -> TenantConfig | None:
        """Return the tenant whose prefix begins this name of a topic, group or subject, or None."""
        tenant = self.colliding_tenant(name)
        return tenant if tenant is not None and name.startswith(tenant.prefix) else None

    def owner_of_transactions(self, transactional_id: str) -> TenantConfig | None:
        """Return the tenant of a transactional id, or None. Kafka Connect's prefix may precede the tenant's."""
        return self.owner(transactional_id.removeprefix(OF_CONNECT)) or self.owner(transactional_id)

    def colliding_tenant(self, name: str) -> TenantConfig | None:
        """Return the tenant whose prefix begins the name if '.' and '_' count as equal, or None."""
        for length in self._lengths:
            if (tenant := self._by_key.get(collision_key(name[:length]))) is not None:
                return tenant
        return None


def tenants_of(image: Image) -> TenantIndex:
    return _tenants(image.access.tenants)


@lru_cache(maxsize=4)
def _tenants(configs: PersistentMap[str, PersistentMap[str, str]]) -> TenantIndex:
    return TenantIndex(parse_tenant(name, configs[name]) for name in sorted(configs))


@lru_cache(maxsize=2 * TENANTS_MAX)
def parse_tenant(name: str, given: PersistentMap[str, str]) -> TenantConfig:
    """Build a `TenantConfig` from its stored settings. The result is cached."""

    def after(beginning: str) -> dict[str, str]:
        return {key.removeprefix(beginning): given[key] for key in sorted(given) if key.startswith(beginning)}

    plain_keys = (key for key in sorted(given) if not key.startswith((USER, TOPIC_DEFAULT)))
    numbers = {key: int(given[key]) for key in plain_keys if TENANT_SETTINGS[key].type is SettingType.LONG}
    keeps_compacted = bool(TENANT_SETTINGS[KEEPS_COMPACTED].value_of(given.get(KEEPS_COMPACTED, "")))
    return TenantConfig(name, given.get(PREFIX, ""), tuple(after(USER)), numbers, after(TOPIC_DEFAULT), keeps_compacted)


def describe_tenant_config(image: Image, name: str, *, names: Iterable[str] | None = None) -> list[ConfigDescription]:
    """Return the DescribeConfigs entries of a tenant: only the settings that are set, because none has a default."""
    given: Mapping[str, str] = image.access.tenants.get(name, {})
    settings = select_settings(tenant_settings(sorted(given)), names)
    return [describe_resource_setting(setting, given, SettingSource.ALL_BROKERS) for setting in settings if setting.name in given]
