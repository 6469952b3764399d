"""The setting `broker_settings`: a node's own defaults for Kafka's dynamic broker settings, such as log.retention.ms."""

from quorumlog.metadata.configs.alter import normalize_value
from quorumlog.metadata.configs.broker import BROKER_SETTINGS
from quorumlog.wire.errors import ClusterError

from .address import ConfigError

SEPARATOR = ";"


def can_have_default(name: str) -> bool:
    """Return whether `name` is one of Kafka's dynamic broker settings. Those of our own features are cluster state."""
    return name in BROKER_SETTINGS and not BROKER_SETTINGS[name].read_only and not name.startswith("quorumlog.")


def parse_broker_settings(text: str) -> dict[str, str]:
    """Parse `NAME=VALUE;NAME=VALUE` into validated values by name. Raises ConfigError."""
    values = {}
    for entry in filter(None, map(str.strip, text.split(SEPARATOR))):
        name, equals, value = map(str.strip, entry.partition("="))
        if not equals or not can_have_default(name):
            raise ConfigError(f"broker_settings has {entry!r}; expected NAME=VALUE with one of Kafka's dynamic broker settings")
        try:
            values[name] = normalize_value(BROKER_SETTINGS[name], value)
        except ClusterError as error:
            raise ConfigError(f"broker_settings: {error.message}") from error
    return values
