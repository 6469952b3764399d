"""Reads a node's settings once, and checks them in one place.

Sources, later ones win: defaults < Kafka's settings (kafka/) < TOML file < environment (`QUORUMLOG_` + the name in capitals) <
arguments (`--set name=value`). Kafka's variables are read only if the node's own settings lack a required one.
"""

import dataclasses
import os
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import fields
from typing import Any

from quorumlog.host.object_urls import is_relative, parse_object_url
from quorumlog.host.objects import ObjectStoreError
from quorumlog.host.ports import MESSAGE_BYTES_MAX
from quorumlog.host.text import TextError, expand_path, parse_toml, prefix_with_location, read_text
from quorumlog.metadata.configs.group import check_coordinator_config
from quorumlog.metadata.internal_topics import is_internal
from quorumlog.metadata.topics import check_name
from quorumlog.security.sasl.mechanisms import OAUTHBEARER
from quorumlog.security.tokens import SECRET_LENGTH_MIN
from quorumlog.wire.errors import ClusterError

from .address import ConfigError, parse_address, parse_voters
from .broker_settings import parse_broker_settings
from .budgets import MEMORY_BYTES_MIN, ProcessLimits, with_limits
from .kafka.images import IN_IMAGE, PROPERTIES_FILES, Machine
from .kafka.result import Translation
from .kafka.survey import broker_variables
from .kafka.table import setting_for
from .kafka.translation import translate, without_image_defaults
from .mechanisms import check_passwords_are_safe
from .node_config import NodeConfig
from .risks import refuse_risks
from .unknown import unknown_setting

ENVIRONMENT_PREFIX = "QUORUMLOG_"
REQUIRED = ("node_id", "cluster_id", "data_dir", "voters")
MESSAGE_MARGIN_BYTES = 1 << 20  # of a message between nodes, around the records
SEPARATORS = {  # the separators of the settings that can be written as TOML lists
    **dict.fromkeys(("voters", "kafka_listen", "kafka_advertised", "kafka_protocols", "sasl_mechanisms"), ","),
    **dict.fromkeys(("group_consumer_assignors", "group_streams_rack_aware_assignment_tags", "tls_principal_mapping_rules"), ","),
    "super_users": ";",
    "broker_settings": ";",
    "sasl_plain_users": "\n",
    "oauth_scope": " ",
}
VERBATIM_SETTINGS = (
    "cluster_id",
    "delegation_token_secret",
    "sasl_plain_users",
    "tls_key_store_password",
    "tls_key_password",
    "tls_ca_password",
)  # not stripped or normalized: stored data or a login depends on each of their characters
REMOTE_OBJECT_BYTES_MAX = 64 << 20  # an object is one request, and is in memory as a whole


@dataclasses.dataclass(frozen=True, slots=True)
class LoadedConfig:
    config: NodeConfig
    given: Mapping[str, Any] = dataclasses.field(repr=False)  # the raw values of the settings that some source has set
    from_kafka: Translation | None  # None if Kafka's settings were not read
    messages: Sequence[str]  # for the log: what has become of Kafka's settings

    @property
    def first_users(self) -> Sequence[str]:
        """The users that Kafka's settings give a new cluster, in the form of `format --add-scram`."""
        return self.from_kafka.first_users if self.from_kafka else ()


def load_config(
    *,
    file: str | None = None,
    environment: Mapping[str, str] | None = None,
    overrides: Mapping[str, str] | None = None,
    limits: ProcessLimits | None = None,
) -> NodeConfig:
    """Return only the configuration that `load` finds."""
    return load(file=file, environment=environment, overrides=overrides, limits=limits).config


def load(
    *,
    file: str | None = None,
    environment: Mapping[str, str] | None = None,
    overrides: Mapping[str, str] | None = None,
    limits: ProcessLimits | None = None,
    machine: Machine | None = None,
) -> LoadedConfig:
    """Load and validate a node's settings from a TOML or properties file, the environment and overrides; later sources win.

    Raises ConfigError for an unknown name, a wrong type or a value out of bounds.

    The defaults are fitted to the `limits` of the process (budgets.py).
    """
    variables = environment if environment is not None else os.environ
    machine = machine or Machine(is_image=IN_IMAGE in variables)
    properties_file = file if file is not None and _is_kafkas(file) else None
    text, file_values = _read_toml(None if properties_file else file)
    names = {spec.name: ENVIRONMENT_PREFIX + spec.name.upper() for spec in fields(NodeConfig)}
    overriding = {name: variables[variable] for name, variable in names.items() if variable in variables} | dict(overrides or {})
    values: dict[str, Any] = file_values | overriding

    translation = None
    messages = []
    kafka_variables = broker_variables(variables)
    mounted_file = machine.first_file(*PROPERTIES_FILES)
    if all(name in values for name in REQUIRED) and not properties_file:
        if unread := ", ".join(filter(None, [mounted_file, *kafka_variables])):
            messages.append(f"the node's own settings are complete, so it reads none of Kafka's: {unread}")
    elif properties_file or mounted_file or kafka_variables:
        values = without_image_defaults(values, machine)
        translation = translate(file=properties_file or mounted_file, variables=variables, own=values, machine=machine)
        messages = translation.messages

    given = (translation.settings if translation else {}) | values
    try:
        return LoadedConfig(_checked(given, limits or ProcessLimits()), given, translation, messages)
    except ConfigError as error:
        # The message begins with the name of the setting.
        message = str(error).removeprefix("unknown setting '")
        name = re.split(r"[\s:';]", message, maxsplit=1)[0]
        if translation is not None and name in translation.sources and name not in values:
            raise ConfigError(f"{error} (from {translation.sources[name]})") from error
        if (name in file_values or name.partition(".")[0] in file_values) and name not in overriding:
            raise ConfigError(prefix_with_location(str(error), text, str(file))) from error
        if name in overriding and name not in (overrides or {}):
            raise ConfigError(f"{error} (from {names[name]})") from error
        raise


def _read_toml(file: str | None) -> tuple[str, dict[str, Any]]:
    """Return the text and the values of a TOML file, or nothing without a file. Raises ConfigError."""
    try:
        text = "" if file is None else read_text(file)
        return text, parse_toml(text, str(file)) if text else {}
    except TextError as error:
        raise ConfigError(str(error)) from error


def _is_kafkas(file: str) -> bool:
    """Return whether a file has Kafka's settings: its name ends in .properties, and it is no TOML with a node's settings."""
    if not file.lower().endswith(".properties"):
        return False
    try:
        _, values = _read_toml(file)
    except ConfigError:
        return True
    return not any(spec.name in values for spec in fields(NodeConfig))


def parse_settings(settings: Sequence[str]) -> dict[str, str]:
    """Parse the arguments of `--set NAME=VALUE` into a dictionary. `-` and `.` in names become `_`. Raises ConfigError."""
    parsed: dict[str, str] = {}
    for setting in settings:
        name, equals, value = setting.partition("=")
        if not equals:
            raise ConfigError(f"--set {setting!r}; expected NAME=VALUE")
        parsed[name.strip().replace("-", "_").replace(".", "_")] = value
    return parsed


def _checked(values: Mapping[str, Any], limits: ProcessLimits) -> NodeConfig:
    """Convert raw values into a `NodeConfig`, and run all checks on it. Raises ConfigError."""
    specs = {spec.name: spec for spec in fields(NodeConfig)}
    for name in values:
        if name not in specs:
            raise ConfigError(unknown_setting(name, values[name]))
    for name, spec in specs.items():
        if name not in values and spec.default is dataclasses.MISSING:
            raise ConfigError(f"{name} is not set: {spec.metadata['doc']}")
    config = NodeConfig(**{name: _convert(specs[name], value) for name, value in values.items()})
    if 0 < config.memory_bytes < MEMORY_BYTES_MIN:
        raise ConfigError(f"memory_bytes is {config.memory_bytes}; a node needs at least {MEMORY_BYTES_MIN}")
    config = with_limits(config, limits, chosen=values)
    _check_together(config)
    refuse_risks(config)
    return config


def _convert(spec: dataclasses.Field[Any], value: Any) -> Any:
    """Convert a raw value to the type of its setting, and check its minimum and choices. Raises ConfigError."""
    converters: dict[object, Callable[[Any], Any]] = {int: _to_int, bool: _to_bool, str: lambda value: _to_text(spec, value)}
    try:
        converted = converters[spec.type](value)
    except ConfigError:
        raise
    except ValueError:
        raise ConfigError(f"{spec.name} is {value!r}; expected {spec.type.__name__}") from None  # type: ignore[union-attr]
    least = spec.metadata["least"]
    choices = spec.metadata["choices"]
    if least is not None and converted < least:
        raise ConfigError(f"{spec.name} is {converted}; the least allowed is {least}")
    if choices and converted not in choices:
        raise ConfigError(f"{spec.name} is {converted!r}; allowed are {', '.join(choices)}")
    return converted


def _to_text(spec: dataclasses.Field[Any], value: Any) -> str:
    """Normalize the value of a text setting: join lists, expand paths, strip blanks, and match choices in any letter case.

    A list for a setting that takes one value is reported later, as a risk (risks.py).
    """
    name = spec.name
    text = str(value)
    if name in SEPARATORS and isinstance(value, list):
        items = map(str, value)
        return SEPARATORS[name].join(items if name in VERBATIM_SETTINGS else map(str.strip, items))
    if name.endswith(("_dir", "_file")) or name == "oauth_keys":
        if type(value) in (list, dict, bool) and not os.path.lexists(text):
            raise ConfigError(f"{name} is {value!r}; expected one path")
        return expand_path(text)
    if name in VERBATIM_SETTINGS:
        return text
    choices: dict[str, str] = {choice.lower(): choice for choice in spec.metadata["choices"]}
    return choices.get(text.strip().lower(), text.strip())


def _to_int(value: Any) -> int:
    return int(str(value).replace("_", ""))


def _to_bool(value: Any) -> bool:
    text = str(value).strip().lower()
    if text not in ("true", "false"):
        raise ValueError
    return text == "true"


def _check_together(config: NodeConfig) -> None:
    """Check the syntax of compound settings, and the rules that involve several settings. Raises ConfigError."""
    parse_voters(config.voters)
    if config.quorum_stays_alone and list(config.voter_addresses) != [config.node_id]:
        raise ConfigError("quorum_stays_alone is true, but this node is not the only voter")
    parse_address("peer_listen", config.peer_listen)
    _ = config.http_addresses  # raises ConfigError
    if not config.listeners:
        raise ConfigError("kafka_listen is empty; expected host:port")
    config.check_tls()
    _check_http(config)
    if config.otlp_endpoint and not config.otlp_endpoint.startswith(("http://", "https://")):
        raise ConfigError(f"otlp_endpoint is {config.otlp_endpoint!r}; expected http://HOST:PORT or https://HOST:PORT")
    _ = config.access_policy  # raises ConfigError
    _check_audit_topic(config.audit_topic)
    _check_remote_storage(config)
    if 0 < len(config.delegation_token_secret) < SECRET_LENGTH_MIN:
        raise ConfigError(f"delegation_token_secret is shorter than {SECRET_LENGTH_MIN}; `openssl rand -base64 32` makes one")
    if OAUTHBEARER in config.sasl_mechanism_names:
        config.check_oauth()
    if not config.allow_passwords_without_tls:
        check_passwords_are_safe(config.listeners, config.sasl_mechanism_names)
    if config.election_timeout_max_ms <= config.election_timeout_min_ms:
        raise ConfigError(
            f"election_timeout_max_ms is {config.election_timeout_max_ms}; it must be more than "
            f"election_timeout_min_ms, which is {config.election_timeout_min_ms}"
        )
    config.check_plain_users()
    _check_broker_settings(config)
    _check_kafka_bounds(config)
    _check_request_size(config)
    if config.session_timeout_ms < 2 * config.heartbeat_interval_ms:
        raise ConfigError(
            f"session_timeout_ms is {config.session_timeout_ms}; it must be at least twice heartbeat_interval_ms, "
            f"which is {config.heartbeat_interval_ms}"
        )


def _check_broker_settings(config: NodeConfig) -> None:
    for name in parse_broker_settings(config.broker_settings):
        if own_name := setting_for(name):
            raise ConfigError(f"broker_settings has {name}; use the setting {own_name} for it")


def _check_remote_storage(config: NodeConfig) -> None:
    if config.remote_object_bytes > REMOTE_OBJECT_BYTES_MAX:
        raise ConfigError(f"remote_object_bytes is {config.remote_object_bytes}; the most is {REMOTE_OBJECT_BYTES_MAX}")
    if config.remote_storage_url:
        if is_relative(config.remote_storage_url):
            raise ConfigError("remote_storage_url must begin with s3://, gs:// or az://, or be the absolute path of a directory")
        try:
            parse_object_url(config.remote_storage_url)
        except ObjectStoreError as error:
            raise ConfigError(f"remote_storage_url: {error}") from None


def _check_audit_topic(name: str) -> None:
    if is_internal(name):
        raise ConfigError(f"audit_topic is {name}, which only coordinators write")
    try:
        check_name(name or "audit")
    except ClusterError as error:
        raise ConfigError(f"audit_topic: {error.message}") from error


def _check_http(config: NodeConfig) -> None:
    _ = config.http_advertised_addresses  # raises ConfigError
    if config.http_tls and not (config.tls_certificate_file and config.tls_key_file):
        raise ConfigError("http_tls needs tls_certificate_file and tls_key_file")
    if config.http_users_file and sends_passwords_openly(config):
        address = config.http_addresses[config.http_network_setting or "http_listen"]
        raise ConfigError(
            f"users of http_users_file would send their passwords to {address} in the clear: set http_tls=true, "
            f"listen on 127.0.0.1, or set allow_passwords_without_tls=true"
        )


def sends_passwords_openly(config: NodeConfig) -> bool:
    """Return whether passwords for the HTTP port would cross the network without TLS, although no setting allows that."""
    is_open = not config.http_tls and config.http_network_setting is not None
    return is_open and not config.allow_passwords_without_tls


def _check_request_size(config: NodeConfig) -> None:
    """Check that the largest produce request fits into a message between nodes. Raises ConfigError.

    A batch that cannot reach the followers would block all later batches.
    """
    bytes_max = MESSAGE_BYTES_MAX - config.replication_message_bytes - MESSAGE_MARGIN_BYTES
    if config.request_bytes_max > bytes_max:
        raise ConfigError(
            f"request_bytes_max is {config.request_bytes_max}; the most allowed is {bytes_max}, which nodes can send each other"
        )


def _check_kafka_bounds(config: NodeConfig) -> None:
    """Check the coordinators' settings against their table, and each group setting against its bounds. Raises ConfigError."""
    try:
        check_coordinator_config(config.broker_defaults)
    except ClusterError as error:
        raise ConfigError(error.message) from error
