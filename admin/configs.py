"""The settings of topics, brokers and groups: `Admin.configs`.

A node of quorumlog also describes its state as settings with JSON values, if they are requested by name.
"""

import json
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Any, NamedTuple, Self

from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.reports import text_in

from .errors import AdminError, InvalidInput, PartialFailure, Refused, checked, error_in
from .pins import TopicPins
from .settings.properties import as_text
from .suggest import refuse_unknown
from .topics import METADATA_LAG_S
from .transport import Node, Transport

__all__ = ["Change", "Configs", "Documented", "Kind", "Operation", "Resource", "Setting"]

SOURCES = {1: "topic", 2: "broker", 3: "all brokers", 4: "static", 5: "default", 6: "logger", 7: "client metrics", 8: "group"}
SYNONYM_UNITS = {"minutes": 60_000, "hours": 3_600_000}


class Kind(IntEnum):
    """The type of a resource that has settings."""

    TOPIC = 2
    BROKER = 4
    BROKER_LOGGER = 8
    CLIENT_METRICS = 16
    GROUP = 32
    MIRROR = 100  # only in quorumlog
    TENANT = 101  # only in quorumlog
    SUBSCRIPTION = 102  # only in quorumlog


class Operation(IntEnum):
    """The way in which a `Change` modifies a setting. APPEND and SUBTRACT change a list."""

    SET = 0
    DELETE = 1
    APPEND = 2
    SUBTRACT = 3


class Resource(NamedTuple):
    """The owner of a set of settings, such as a topic, a broker, a group, or ALL_BROKERS."""

    kind: Kind
    name: str

    @classmethod
    def topic(cls, name: str) -> Self:
        return cls(Kind.TOPIC, name)

    @classmethod
    def broker(cls, node: int) -> Self:
        return cls(Kind.BROKER, str(node))

    @classmethod
    def group(cls, name: str) -> Self:
        return cls(Kind.GROUP, name)

    def __str__(self) -> str:
        return "all brokers" if self == ALL_BROKERS else f"{self.kind.name.lower().replace('_', ' ')} {self.name!r}"


ALL_BROKERS = Resource(Kind.BROKER, "")  # has only what was set for all: defaults belong to the single brokers


class Change(NamedTuple):
    """One change of one setting."""

    name: str
    operation: Operation
    value: str | None = None


@dataclass(frozen=True, slots=True)
class Setting:
    """One setting of a resource, with its value and the source of that value.

    `source` is one of SOURCES, or "unknown". A sensitive setting has no value.
    """

    name: str
    value: str | None
    source: str
    is_read_only: bool = False
    is_sensitive: bool = False

    @property
    def is_default(self) -> bool:
        """Whether the value is a default or comes from the static configuration, and was not set at run time."""
        return self.source in ("default", "static")

    @property
    def shown(self) -> str | None:
        """The value for display: "(hidden)" if the setting is sensitive."""
        return "(hidden)" if self.is_sensitive else self.value

    def row(self) -> dict[str, object]:
        """Return the setting as a row of the table that `quorumlog configs describe` prints."""
        return {"name": self.name, "value": self.shown, "source": self.source, "read_only": self.is_read_only}


@dataclass(frozen=True, slots=True)
class Documented:
    """A setting with the server's description. `inherited` is the value without the resource's own, if the server reports it."""

    setting: Setting
    documentation: str
    inherited: str | None


Settings = dict[str, Setting]  # by name, in order
Changes = Mapping[str, str | float | None] | Sequence[Change]  # in a mapping, None resets a setting to its default


class Configs:
    """Reads and changes the settings of topics, brokers, groups and other resources.

    Each method raises AdminError; those about several resources raise PartialFailure.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def describe(self, resource: Resource, names: Collection[str] | None = None) -> Settings:
        """Return the named settings of a resource, or all of them, defaults included."""
        try:
            return self.describe_all([resource], names)[resource]
        except PartialFailure as failure:
            raise failure.errors[resource] from None

    def describe_all(self, resources: Iterable[Resource], names: Collection[str] | None = None) -> dict[Resource, Settings]:
        """Return the named settings, or all, of each of several resources. Each broker describes itself."""
        finalize = _unknown_topic_finalizer()

        def send(node: Node, pending: list[Resource]) -> dict[Resource, Settings | AdminError]:
            results = _describe(self._transport, node, pending, names)
            return {
                _resource(result): finalize(error_in(result, str(_resource(result)))) or _settings(result) for result in results
            }

        return self._transport.scatter(resources, send, lambda pending: {resource: _node_of(resource) for resource in pending})

    def documented(self, resource: Resource) -> dict[str, Documented]:
        """Return all settings of a resource by name, each with its documentation and its inherited value."""
        result = self._describe_with_synonyms(resource, include_documentation=True)
        entries = {entry.name: entry for entry in result.configs}
        return {name: _documented(setting, entries[name], resource) for name, setting in _settings(result).items()}

    def synonyms(self, resource: Resource) -> dict[str, list[Setting]]:
        """Return the values that each setting of a resource has at its sources, in the order of their precedence.

        The name can differ between the sources: a broker's log.retention.ms is a synonym of a topic's retention.ms.
        """
        return {
            entry.name: [
                Setting(synonym.name, synonym.value, SOURCES.get(synonym.source, "unknown")) for synonym in entry.synonyms
            ]
            for entry in self._describe_with_synonyms(resource, include_documentation=False).configs
        }

    def _describe_with_synonyms(self, resource: Resource, *, include_documentation: bool) -> Struct:
        wanted = _named(resource) | {"configuration_keys": None}
        body = {"resources": [wanted], "include_synonyms": True, "include_documentation": include_documentation}
        finalize = _unknown_topic_finalizer()
        node = _node_of(resource)
        if isinstance(node, AdminError):
            raise node

        def attempt() -> Struct:
            result: Struct = self._transport.send(ApiKey.DESCRIBE_CONFIGS, body, node=node).results[0]
            if error := finalize(error_in(result, str(resource))):
                raise error
            return result

        return self._transport.persist(attempt)

    def of_topic(self, name: str) -> dict[str, str]:
        """Return the values of all settings of a topic, defaults included."""
        return {key: setting.value for key, setting in self.describe(Resource.topic(name)).items() if setting.value is not None}

    def alter(self, resource: Resource, changes: Changes, *, validate_only: bool = False) -> None:
        """Change some settings of a resource. The others stay as they are."""
        try:
            self.alter_all({resource: changes}, validate_only=validate_only)
        except PartialFailure as failure:
            error = failure.errors[resource]
            lists_defaults = resource != ALL_BROKERS and resource.kind is not Kind.TENANT
            if error.code is ErrorCode.invalid_config and lists_defaults:
                self._refuse_unknown(resource, [change.name for change in _changes(changes) if change.operation is Operation.SET])
            raise error from None

    def alter_all(self, changes: Mapping[Resource, Changes], *, validate_only: bool = False) -> None:
        """Change some settings of each of several resources. The other settings stay as they are."""
        finalize = _unknown_topic_finalizer()

        def send(node: Node, pending: list[Resource]) -> dict[Resource, AdminError | None]:
            resources = []
            for resource in pending:
                configs = [
                    {"name": change.name, "config_operation": int(change.operation), "value": change.value}
                    for change in _changes(changes[resource])
                ]
                resources.append(_named(resource) | {"configs": configs})
            body = {"resources": resources, "validate_only": validate_only}
            results = self._transport.send(ApiKey.INCREMENTAL_ALTER_CONFIGS, body, node=node).responses
            return {_resource(result): finalize(error_in(result, str(_resource(result)))) for result in results}

        pins = TopicPins(self._transport)

        def locate(pending: list[Resource]) -> dict[Resource, Node | AdminError]:
            replaced = pins.replaced(resource.name for resource in pending if resource.kind == Kind.TOPIC)
            errors = {Resource.topic(name): error for name, error in replaced.items()}
            return {resource: errors.get(resource, _node_of(resource)) for resource in pending}

        self._transport.scatter(changes, send, locate)

    def resources(self, *kinds: Kind) -> list[Resource]:
        """List the resources of these kinds, or of all kinds. Raises Unsupported before Kafka 4.1."""
        body = {"resource_types": [int(kind) for kind in kinds]}
        response = self._transport.request(ApiKey.LIST_CONFIG_RESOURCES, body, versions=range(1, 100))
        return sorted(map(_resource, response.config_resources))

    def state(self, resource: Resource, name: str, *, node: Node = None, timeout_s: float | None = None) -> Any:
        """Read a report that a node provides as a setting with a JSON value. Return None if it has no such report.

        The request is not retried. A large object comes in the pieces NAME.part.0, NAME.part.1, ...; a long list in several
        settings of the same name.
        """
        return read_reports(self._transport, resource, [name], node=node, timeout_s=timeout_s)[name]

    def _refuse_unknown(self, resource: Resource, names: Iterable[str]) -> None:
        """Raise InvalidInput if one of the names is not a setting of the resource."""
        try:
            current = self.describe(resource)
        except Refused:  # the user may change settings, but not see them
            return
        refuse_unknown(resource.kind.name.lower(), names, current)


def read_reports(
    transport: Transport, resource: Resource, names: Collection[str], *, node: Node = None, timeout_s: float | None = None
) -> dict[str, Any]:
    """Read several reports with one request, like `Configs.state`, and return them by name. Raises AdminError."""
    (result,) = _describe(transport, node, [resource], names, timeout_s)
    entries = checked(result, str(resource)).configs
    values = {entry.name: entry.value for entry in entries}
    reports = {}
    for name in names:
        lists = [entry.value for entry in entries if entry.name == name]
        is_split = len(lists) > 1
        reports[name] = [item for text in lists for item in state_in({name: text}, name)] if is_split else state_in(values, name)
    return reports


def _describe(
    transport: Transport, node: Node, resources: list[Resource], names: Collection[str] | None, timeout_s: float | None = None
) -> Sequence[Struct]:
    keys = None if names is None else list(names)
    body = {"resources": [_named(resource) | {"configuration_keys": keys} for resource in resources]}
    return tuple(transport.send(ApiKey.DESCRIBE_CONFIGS, body, node=node, timeout_s=timeout_s).results)


def changes_of(settings: Iterable[tuple[str, str]], deleted: Iterable[str]) -> list[Change]:
    """Return the changes that set some settings, and reset others to their defaults."""
    return [
        *(Change(name, Operation.SET, value) for name, value in settings),
        *(Change(name, Operation.DELETE) for name in deleted),
    ]


def values_of(settings: Settings) -> dict[str, str]:
    """Return the value of each setting by name. A setting without a value has an empty string."""
    return {name: setting.value or "" for name, setting in settings.items()}


def state_in(values: Mapping[str, str | None], name: str) -> Any:
    """Parse the JSON report `name` from the settings of a response. Return None if it is absent."""
    text = text_in(values, name)
    try:
        return json.loads(text) if text else None
    except ValueError as error:
        raise AdminError(f"the value of {name} is not JSON: {error}") from None


def _unknown_topic_finalizer() -> Callable[[Refused | None], Refused | None]:
    """Return a function that makes the error of an unknown topic final, once metadata has had the time to spread."""
    deadline = time.monotonic() + METADATA_LAG_S

    def marked(error: Refused | None) -> Refused | None:
        if error is not None and error.code is ErrorCode.unknown_topic_or_partition:
            error.is_retriable = time.monotonic() < deadline
        return error

    return marked


def _node_of(resource: Resource) -> Node | AdminError:
    """Return the broker that a request about the resource must go to, None for any node, or the error of a bad id."""
    if resource.kind not in (Kind.BROKER, Kind.BROKER_LOGGER) or not resource.name:
        return None
    is_id = resource.name.isdecimal() and len(resource.name) < 10
    return int(resource.name) if is_id else InvalidInput(f"{resource.name!r} is not a broker id")


def _changes(changes: Changes) -> Sequence[Change]:
    if not isinstance(changes, Mapping):
        return changes
    return [
        Change(name, Operation.DELETE) if value is None else Change(name, Operation.SET, as_text(value))
        for name, value in changes.items()
    ]


def _named(resource: Resource) -> dict[str, object]:
    """Return the fields that identify a resource in a request."""
    return {"resource_type": int(resource.kind), "resource_name": resource.name}


def _resource(result: Struct) -> Resource:
    return Resource(Kind(result.resource_type), result.resource_name)


def _documented(setting: Setting, entry: Struct, resource: Resource) -> Documented:
    """Combine a setting with the documentation and the inherited value in its entry of a response.

    The synonyms of a setting are its values at each source, in the order of their precedence.
    """
    inherited = (
        synonym for synonym in getattr(entry, "synonyms", ()) if SOURCES.get(synonym.source) != resource.kind.name.lower()
    )
    return Documented(setting, getattr(entry, "documentation", None) or "", next(map(_in_milliseconds, inherited), None))


def _in_milliseconds(synonym: Struct) -> str | None:
    """Return the value of a synonym, converted to milliseconds if it is in minutes or hours (log.retention.hours)."""
    unit = SYNONYM_UNITS.get(synonym.name.rpartition(".")[2])
    value: str | None = synonym.value
    return str(int(value) * unit) if unit and value and value.isdecimal() else value


def _settings(result: Struct) -> Settings:
    return {
        entry.name: Setting(
            entry.name, entry.value, SOURCES.get(entry.config_source, "unknown"), entry.read_only, entry.is_sensitive
        )
        for entry in sorted(result.configs, key=lambda entry: entry.name)
    }
