"""Teams that share a cluster, each with its users, its prefix and its limits: `Admin.tenants`."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from quorumlog.metadata.configs import tenant as stored
from quorumlog.metadata.features.tenants import CONNECTIONS_MAX, GROUPS_MAX, REPLICAS_MIN, SCHEMAS_MAX, TRANSACTIONAL_IDS_MAX
from quorumlog.wire import reports
from quorumlog.wire.codes import ErrorCode
from quorumlog.wire.reports import Usage

from .configs import Configs, Kind, Resource, Settings, state_in, values_of
from .errors import AdminError, InvalidInput, NotFound
from .quotas import BYTE_RATES
from .suggest import unknown
from .topics import Topics
from .transport import Transport
from .units import bytes_per_s, duration_ms, setting_value, size_bytes, size_text

__all__ = ["Tenant", "Tenants", "Usage"]

USAGE, NAMES = reports.USAGE.name, reports.TENANT_NAMES.name
LIMITS = (
    stored.PARTITIONS_MAX,
    stored.REPLICAS_MAX,
    stored.RETENTION_MAX,
    stored.KEEPS_COMPACTED,
    stored.STORED_MAX,
    *stored.RATES,
    REPLICAS_MIN,
    SCHEMAS_MAX,
    GROUPS_MAX,
    TRANSACTIONAL_IDS_MAX,
    CONNECTIONS_MAX,
)
NUMBERS = (stored.DEFAULT_PARTITIONS, stored.DEFAULT_REPLICAS)  # defaults that are no settings of a topic
DEFAULTS = (
    *NUMBERS,
    *(key.removeprefix(stored.TOPIC_DEFAULT) for key in stored.TENANT_SETTINGS if key.startswith(stored.TOPIC_DEFAULT)),
)

Values = Mapping[str, str | None]  # None removes one


@dataclass(frozen=True, slots=True)
class Tenant:
    """A team that shares the cluster, with its prefix of names, its users and its limits.

    `usage` is None until the node has measured a new tenant.
    """

    name: str
    prefix: str
    users: list[str]
    limits: dict[str, str]
    defaults: dict[str, str]  # of its new topics
    usage: Usage | None


class Tenants:
    """Creates, describes, changes and deletes tenants.

    Each method raises AdminError. A user of a tenant sees only that tenant.
    """

    def __init__(self, transport: Transport, topics: Topics, configs: Configs) -> None:
        self._transport = transport
        self._topics = topics
        self._configs = configs

    def names(self) -> list[str]:
        state = self._transport.persist(lambda: self._configs.state(_resource(""), NAMES))
        return [entry["name"] for entry in state or ()]

    def all(self) -> list[Tenant]:
        return self._described(self.names())

    def visible(self) -> list[Tenant]:
        """Return all tenants, or an empty list if the cluster is not quorumlog or the client may not see any."""
        try:
            return self.all()
        except AdminError as error:
            if error.is_not_permitted or error.code is ErrorCode.invalid_request:
                return []
            raise

    def describe(self, name: str) -> Tenant:
        tenants = self._described([name] if name in self.names() else [])
        if not tenants:
            raise NotFound(unknown("tenant", name, self.names()))
        return tenants[0]

    def create(
        self,
        name: str,
        *,
        prefix: str | None = None,
        users: Collection[str] = (),
        limits: Values | None = None,
        defaults: Values | None = None,
        validate_only: bool = False,
    ) -> None:
        """Create a tenant. The default prefix is the name and a dot. Topics that have the prefix already become the tenant's."""
        if name in self.names():
            raise InvalidInput(f"the tenant {name!r} exists already")
        changes = _changes(users, (), limits or {}, defaults or {})
        changes[stored.PREFIX] = f"{name}." if prefix is None else prefix
        self._configs.alter(_resource(name), changes, validate_only=validate_only)

    def alter(
        self,
        name: str,
        *,
        added_users: Collection[str] = (),
        removed_users: Collection[str] = (),
        limits: Values | None = None,
        defaults: Values | None = None,
        validate_only: bool = False,
    ) -> None:
        """Change the users, limits and topic defaults of a tenant. Either all changes are made, or none."""
        tenant = self.describe(name)
        if non_members := [user for user in map(user_name, removed_users) if user not in tenant.users]:
            raise InvalidInput(f"{non_members[0]!r} is no user of the tenant {name!r}")
        changes = _changes(added_users, removed_users, limits or {}, defaults or {})
        self._configs.alter(_resource(name), changes, validate_only=validate_only)

    def delete(self, name: str) -> None:
        """Delete a tenant. Its topics, groups, subjects and users stay. From now on, only ACLs and quotas apply to them."""
        self.describe(name)
        self._configs.alter(_resource(name), dict.fromkeys(self._configs.describe(_resource(name))))

    def topics(self, tenant: Tenant) -> list[str]:
        """Return the sorted names of the topics that have the tenant's prefix."""
        return sorted(topic for topic in self._topics.metadata().topics if topic.startswith(tenant.prefix))

    def _described(self, names: Sequence[str]) -> list[Tenant]:
        resources = [_resource(name) for name in names]
        describe = self._configs.describe_all
        settings, states = (describe(resources), describe(resources, [USAGE])) if names else ({}, {})
        existing = [resource for resource in resources if settings[resource]]  # the others were deleted meanwhile
        return [tenant_of(resource.name, values_of(settings[resource]), _usage(states[resource])) for resource in existing]


def tenant_of(name: str, values: Mapping[str, str], usage: Usage | None = None) -> Tenant:
    """Build a tenant from its settings, as the cluster stores them."""
    users = [key.removeprefix(stored.USER) for key in values if key.startswith(stored.USER)]
    defaults = {key: values[_key_of_default(key)] for key in DEFAULTS if _key_of_default(key) in values}
    return Tenant(name, values[stored.PREFIX], users, {key: values[key] for key in LIMITS if key in values}, defaults, usage)


def settings_of(tenant: Tenant) -> dict[str, str | None]:
    """Return the settings in which the cluster stores a tenant. This is the reverse of `tenant_of`."""
    return {stored.PREFIX: tenant.prefix} | _changes(tenant.users, (), tenant.limits, tenant.defaults)


def limit_value(key: str, text: str) -> str:
    """Convert a limit such as 7d, 50GB, 10MB/s or 25% to the number that its setting stores. Raises InvalidInput."""
    if key == stored.RETENTION_MAX and not text.strip().isdecimal():
        return str(duration_ms(text))
    if key == stored.STORED_MAX:
        return str(size_bytes(text))
    return str(bytes_per_s(text)) if key in BYTE_RATES else text.strip().removesuffix("%").removesuffix("/s")


def limit_text(key: str, value: str) -> str:
    """Format the stored value of a limit for display, with units for sizes and byte rates."""
    if key == stored.STORED_MAX:
        return size_text(int(value))
    return f"{size_text(int(value))}/s" if key in BYTE_RATES else value


def user_name(text: str) -> str:
    """Return the user name of a principal: `alice` for `User:alice`."""
    return text.removeprefix("User:")


def _changes(added: Collection[str], removed: Collection[str], limits: Values, defaults: Values) -> dict[str, str | None]:
    """Translate added and removed users, limits and defaults into changes of a tenant's settings."""
    for kind, keys, allowed in (("limit", limits, LIMITS), ("default", defaults, DEFAULTS)):
        if unknown_keys := [key for key in keys if key not in allowed]:
            raise InvalidInput(unknown(kind, unknown_keys[0], allowed))
    if both := {*map(user_name, added)} & {*map(user_name, removed)}:
        raise InvalidInput(f"the user {min(both)!r} cannot be both added and removed")
    return {
        **{stored.USER + user_name(user): "true" for user in added},
        **{stored.USER + user_name(user): None for user in removed},
        **{key: None if text is None else limit_value(key, text) for key, text in limits.items()},
        **{_key_of_default(key): value and setting_value(key, value) for key, value in defaults.items()},
    }


def _key_of_default(key: str) -> str:
    return key if key in NUMBERS else stored.TOPIC_DEFAULT + key


def _usage(states: Settings) -> Usage | None:
    state = state_in(values_of(states), USAGE)
    return None if state is None else Usage(state["topics"], state["partitions"], state["stored_bytes"])


def _resource(name: str) -> Resource:
    return Resource(Kind.TENANT, name)
