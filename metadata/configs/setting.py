"""The definition, validation and description of a setting, and the layers from which its value comes.

A topic's value comes from the first of these layers that has one: the topic itself, this broker, all brokers (both dynamic, in
the image), this broker's static configuration, the default. `topic.py` and `broker.py` hold the two tables of settings.
"""

import re
import sys
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Any

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId

from ..image import CLUSTER_DEFAULT, Image
from ..internal_topics import INTERNAL_TOPICS

Value = int | float | bool | str
LONG_MAX = 2**63 - 1
INT_MAX = 2**31 - 1
DOUBLE_MAX = int(sys.float_info.max)
SHORT_MAX = 2**15 - 1
TEXT_LENGTH_MAX = 64 * 1024
AUDIT_TOPIC = "quorumlog.audit.topic"
KEEPS_OWN_TOPICS = "quorumlog.retention.spares.own.topics"
KAFKA_RETENTION_MS = 604_800_000  # the default of Apache Kafka, and of a node that is set up with Kafka's settings
DECIMAL = re.compile(r"[0-9]*\.?[0-9]+([eE]-?[0-9]{1,3})?|[0-9]+\.")


class SettingType(IntEnum):
    """The data type of a setting, numbered as in Kafka's DescribeConfigs v3."""

    UNKNOWN = 0
    BOOLEAN = 1
    STRING = 2
    INT = 3
    SHORT = 4
    LONG = 5
    DOUBLE = 6
    LIST = 7


class SettingSource(IntEnum):
    """The layer from which a setting's value comes, numbered as in Kafka's DescribeConfigs v1."""

    TOPIC = 1
    BROKER = 2
    ALL_BROKERS = 3
    STATIC = 4
    DEFAULT = 5
    LOGGER = 6
    CLIENT_METRICS = 7
    GROUP = 8


@dataclass(frozen=True, slots=True)
class SettingDefinition:
    """The definition of one setting: its name, type, default, documentation and allowed values.

    `broker_name` names the broker setting that supplies the default. For a broker's own setting, it equals `name`.
    """

    name: str
    type: SettingType
    default: str
    documentation: str
    broker_name: str = ""  # "" where only topics have it
    bare: bool = False  # the broker setting has no default: Kafka takes it from another setting, or has none
    least: int = 0
    most: int = LONG_MAX
    gaps: tuple[int, ...] = ()  # values between `least` and `most` that are not allowed
    choices: tuple[str, ...] = ()
    may_be_empty: bool = False  # a LIST of choices may have no element
    pattern: str = ""  # without choices: the regular expression that a STRING, or each part of a LIST, must match
    form: str = ""  # the pattern in words
    read_only: bool = False  # cannot be altered while a broker runs
    cluster_only: bool = False  # the controller uses it, so it can be set only for all brokers together
    is_secret: bool = False  # no description, message or backup has its value

    def parse(self, text: str) -> Value:
        """Validate the text and convert it to the setting's type. Raise INVALID_CONFIG, naming the allowed values."""
        match self.type:
            case SettingType.INT | SettingType.SHORT | SettingType.LONG:
                return self._parse_number(text)
            case SettingType.DOUBLE:
                return self._parse_double(text)
            case SettingType.BOOLEAN:
                return self._parse_boolean(text)
            case _:
                return self._parse_choice(text)

    def value_of(self, text: str) -> Value:
        """Convert text to the setting's type without validation. It was validated before it was stored, or at node start."""
        match self.type:
            case SettingType.INT | SettingType.SHORT | SettingType.LONG:
                return int(text)
            case SettingType.DOUBLE:
                return float(text)
            case SettingType.BOOLEAN:
                return text.strip().lower() == "true"
            case _:
                return text

    @property
    def has_broker_default(self) -> bool:
        return self.broker_name != "" and not self.bare

    @property
    def is_unset_on_brokers(self) -> bool:
        """Whether this is a broker's own setting that has no value until one is given."""
        return self.bare and self.name == self.broker_name

    @property
    def allowed(self) -> str:
        """A description of the allowed values for people, such as "true or false"."""
        match self.type:
            case SettingType.INT | SettingType.SHORT | SettingType.LONG:
                gaps = "".join(f", but not {gap}" for gap in self.gaps)
                return f"a whole number from {self.least} to {self.most}{gaps}"
            case SettingType.DOUBLE:
                return f"a number from {self.least}" + (f" to {self.most}" if self.most < DOUBLE_MAX else "")
            case SettingType.BOOLEAN:
                return "true or false"
            case _:
                empty = ", or nothing" if self.may_be_empty else ""
                return ", ".join(self.choices) + empty if self.choices else self.form

    def _parse_number(self, text: str) -> int:
        digits = text.strip()
        # Bounded before int(): the cost of converting grows with the square of the digits.
        if len(digits) > 20 or not digits.isascii() or not digits[digits[:1] in ("-", "+") :].isdigit():
            raise self._refusal(text)
        if not self.least <= int(digits) <= self.most or int(digits) in self.gaps:
            raise self._refusal(text)
        return int(digits)

    def _parse_boolean(self, text: str) -> bool:
        word = text.strip().lower()
        if word not in ("true", "false"):
            raise self._refusal(text)
        return word == "true"

    def _parse_double(self, text: str) -> float:
        digits = text.strip()  # float() does not skip every character that strip() removes
        if len(digits) > 50 or not DECIMAL.fullmatch(digits) or not self.least <= float(digits) <= self.most:
            raise self._refusal(text)
        return float(digits)

    def _parse_choice(self, text: str) -> str:
        """Validate a STRING or LIST against the choices, or else the pattern, and return it in normalized form."""
        parts = split_list(text) if self.type is SettingType.LIST else (text.strip(),)
        if not self.choices:
            if len(text) > TEXT_LENGTH_MAX or not all(re.fullmatch(self.pattern, part) for part in parts):
                raise self._refusal(text)
            return ",".join(parts)
        unknown = [part for part in parts if part not in self.choices]
        if unknown or not (parts or self.may_be_empty):
            raise self._refusal(text)
        return ",".join(parts)

    def _refusal(self, text: str) -> ClusterError:
        """Build the INVALID_CONFIG error that quotes a rejected value and names the allowed ones."""
        return ClusterError(ErrorCode.invalid_config, f"{self.name} is {text[:100]!r}; expected {self.allowed}")


def int_setting(
    name: str, default: int, documentation: str, broker_name: str = "", *, least: int = 0, most: int = INT_MAX
) -> SettingDefinition:
    return SettingDefinition(name, SettingType.INT, str(default), documentation, broker_name, least=least, most=most)


def long_setting(
    name: str,
    default: int,
    documentation: str,
    broker_name: str = "",
    *,
    least: int = 0,
    most: int = LONG_MAX,
    bare: bool = False,
) -> SettingDefinition:
    return SettingDefinition(name, SettingType.LONG, str(default), documentation, broker_name, least=least, most=most, bare=bare)


def flag_setting(name: str, default: bool, documentation: str, broker_name: str = "") -> SettingDefinition:
    return SettingDefinition(name, SettingType.BOOLEAN, str(default).lower(), documentation, broker_name)


def choice_setting(name: str, documentation: str, *choices: str) -> SettingDefinition:
    """Define a string setting that must be one of `choices`. The first choice is the default."""
    return SettingDefinition(name, SettingType.STRING, choices[0], documentation, choices=choices)


def broker_settings_table(settings: Iterable[SettingDefinition], **common: Any) -> dict[str, SettingDefinition]:
    """Build a table of broker settings by name. Each gets its own name as `broker_name`, and the fields in `common`."""
    return table_of(replace(setting, broker_name=setting.name, **common) for setting in settings)


def split_list(text: str) -> tuple[str, ...]:
    """Split a comma-separated value into its stripped, non-empty parts, in order and without duplicates."""
    return tuple(dict.fromkeys(part for part in (piece.strip() for piece in text.split(",")) if part))


def table_of(settings: Iterable[SettingDefinition]) -> dict[str, SettingDefinition]:
    """Return the settings by name, in alphabetical order."""
    return {setting.name: setting for setting in sorted(settings, key=lambda setting: setting.name)}


def setting_named(table: Mapping[str, SettingDefinition], name: str, *, kind: str) -> SettingDefinition:
    """Look up a setting by name. Raise INVALID_CONFIG for an unknown name, listing the known ones.

    The message begins with Kafka's wording, because programs expect it.
    """
    setting = table.get(name)
    if setting is None:
        raise ClusterError(ErrorCode.invalid_config, f"Unknown {kind} config name: {name[:100]}; known are {', '.join(table)}")
    return setting


@dataclass(frozen=True, slots=True)
class Synonym:
    """The value that one layer gives to a setting, with the setting's name in that layer."""

    name: str
    value: str
    source: SettingSource


@dataclass(frozen=True, slots=True)
class ConfigDescription:
    """One setting in a DescribeConfigs response: its effective value, its source and its type.

    `synonyms` lists every layer that has a value of its own, the effective one first. If the setting is `sensitive`, their values
    must not be shown either.
    """

    name: str
    value: str | None
    source: SettingSource
    is_default: bool
    read_only: bool
    sensitive: bool
    synonyms: tuple[Synonym, ...]
    type: SettingType
    documentation: str


INHERITED_BY_KIND = frozenset({"message.max.bytes", "log.retention.ms"})
"""The settings of brokers for which `layers` depends on the kind of a topic, even if the topic has no value of its own."""


def layers(
    setting: SettingDefinition, image: Image, broker_defaults: Mapping[str, str], *, topic: str | None, node_id: NodeId | None
) -> Iterator[Synonym]:
    """Yield a setting's value from each layer that has one, the effective one first and the default last.

    Without `node_id`, the values of single brokers are left out.
    """
    name = setting.broker_name
    if topic is not None and setting.name in image.topic_configs.get(topic, ()):
        yield Synonym(setting.name, image.topic_configs[topic][setting.name], SettingSource.TOPIC)
    # A small limit for users' batches must not stop groups and transactions.
    has_minimum = name == "message.max.bytes" and topic in INTERNAL_TOPICS
    has_kafkas_retention = name == "log.retention.ms" and broker_defaults.get(name) == str(KAFKA_RETENTION_MS)
    may_spare = has_kafkas_retention and broker_defaults.get(KEEPS_OWN_TOPICS) == "true"
    if may_spare and topic is not None and not _is_ordinary(image, topic, broker_defaults):
        broker_defaults = {}
    for source, values in (
        (SettingSource.BROKER, None if node_id is None else image.broker_configs.get(str(node_id))),
        (SettingSource.ALL_BROKERS, image.broker_configs.get(CLUSTER_DEFAULT)),
        (SettingSource.STATIC, broker_defaults),
    ):
        if values is not None and name in values and (not has_minimum or int(values[name]) >= int(setting.default)):
            yield Synonym(name, values[name], source)
    yield Synonym(name or setting.name, setting.default, SettingSource.DEFAULT)


def _is_ordinary(image: Image, topic: str, broker_defaults: Mapping[str, str]) -> bool:
    """Return whether Kafka's seven days apply to a topic.

    They do not apply to the audit log, to dead-letter records, or to a topic with deduplication, as an outbox needs it.
    """
    own: Mapping[str, str] = image.topic_configs.get(topic, {})
    takes_dead_letters = own.get("errors.deadletterqueue.group.enable", "").lower() == "true"
    has_window = int(own.get("quorumlog.dedup.window.ms", 0)) > 0
    return not (topic == (broker_defaults.get(AUDIT_TOPIC) or None) or takes_dead_letters or has_window)


def describe_setting(setting: SettingDefinition, layers_given: Iterable[Synonym]) -> ConfigDescription:
    """Build a setting's DescribeConfigs entry from its layers, the first of which is the effective one."""
    given = tuple(layers_given)
    effective = given[0]
    return ConfigDescription(
        name=setting.name,
        value=None if effective.source is SettingSource.DEFAULT and setting.is_unset_on_brokers else effective.value,
        source=effective.source,
        is_default=effective.source is SettingSource.DEFAULT,
        read_only=setting.read_only,
        sensitive=False,
        synonyms=tuple(layer for layer in given if layer.source is not SettingSource.DEFAULT or setting.has_broker_default),
        type=setting.type,
        documentation=setting.documentation,
    )


def select_settings(table: Mapping[str, SettingDefinition], names: Iterable[str] | None) -> list[SettingDefinition]:
    """Return the named settings in the table's order, or all if `names` is None. Unknown names are skipped, as in Kafka."""
    wanted = None if names is None else set(names)
    return [setting for name, setting in table.items() if wanted is None or name in wanted]


def resource_layers(
    setting: SettingDefinition, given: Mapping[str, str], source: SettingSource, default: str
) -> Iterator[Synonym]:
    """Yield a setting's layers for a resource other than a topic or broker: its value in `given`, if any, then the default.

    `source` is reported as the source of the given value.
    """
    if setting.name in given:
        yield Synonym(setting.name, given[setting.name], source)
    yield Synonym(setting.broker_name or setting.name, default, SettingSource.DEFAULT)


def secret_setting(name: str, documentation: str) -> SettingDefinition:
    """Declare a setting whose value is a secret. It can be any text."""
    return SettingDefinition(name, SettingType.STRING, "", documentation, is_secret=True)


def describe_resource_setting(
    setting: SettingDefinition, given: Mapping[str, str], source: SettingSource, *, shows_secret: bool = False
) -> ConfigDescription:
    """Build a setting's DescribeConfigs entry for a resource that inherits nothing: a mirror, a subscription or a tenant.

    `source` is reported as the source of a value in `given`. A secret is sensitive and has no value, unless `shows_secret`.
    """
    is_hidden = setting.is_secret and not shows_secret
    entry = describe_setting(setting, resource_layers(setting, given, source, setting.default))
    return replace(entry, value=None if is_hidden else entry.value, sensitive=is_hidden, synonyms=())
