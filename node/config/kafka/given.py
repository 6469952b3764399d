"""The settings of a Kafka broker as the user has given them, each with its source for messages."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from quorumlog.host.properties import parse_properties
from quorumlog.host.text import TextError, read_text

from ..address import ConfigError

PREFIX = "KAFKA_"
BITNAMI_PREFIX = "KAFKA_CFG_"
SERVICE_LINK = re.compile(r"\w+_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT_\d+_(TCP|UDP)\w*)")  # Kubernetes sets them
PROPERTY_NAME = re.compile(r"[\w.-]+", re.ASCII)


@dataclass(frozen=True, slots=True)
class Given:
    value: str = field(repr=False)  # it may be a secret
    source: str  # a variable's name, or a property's name and its file

    def refused(self, reason: str) -> ConfigError:
        """Return the error that refuses this setting. The `reason` includes the remedy."""
        return ConfigError(f"{self.source}: {reason}")

    def as_list(self) -> list[str]:
        return [part for part in map(str.strip, self.value.split(",")) if part]

    def as_number(self) -> int:
        """Return the value as an integer. Raises ConfigError."""
        if not re.fullmatch(r"[+-]?[0-9]{1,19}", self.value):
            raise self.refused(f"{self.value[:50]!r} is not a whole number")
        return int(self.value)

    def as_boolean(self) -> bool:
        """Return the value as a boolean. Raises ConfigError."""
        if self.value.lower() not in ("true", "false"):
            raise self.refused(f"{self.value[:50]!r} is neither true nor false")
        return self.value.lower() == "true"


class GivenSettings:
    """Kafka's settings by their canonical names. It remembers which were taken, so that none of the others is overlooked."""

    def __init__(self) -> None:
        self._settings: dict[str, Given] = {}
        self._taken: set[str] = set()

    def __contains__(self, name: str) -> bool:
        return name in self._settings

    def set(self, name: str, given: Given) -> None:
        """Set or replace a setting. An empty value removes it, unless that has a meaning."""
        self._settings.pop(name, None)
        if given.value or name == "log.cleanup.policy":  # no policy: records are kept for ever
            self._settings[name] = given

    def set_default(self, name: str, given: Given) -> None:
        if name not in self:
            self.set(name, given)

    def peek(self, name: str) -> Given | None:
        return self._settings.get(name)

    def take(self, *names: str) -> Given | None:
        """Return the first of these settings that is given, and mark all of them as dealt with."""
        self._taken.update(name for name in names if name in self)
        return next((self._settings[name] for name in names if name in self), None)

    def remaining(self) -> list[tuple[str, Given]]:
        """Return the settings that nothing has taken, sorted by name."""
        return [(name, self._settings[name]) for name in sorted(self._settings.keys() - self._taken)]


def canonical(name: str) -> str:
    """Return a name in lower case, with a dot for each run of dots, hyphens and underscores.

    Kafka's images disagree on how a variable spells a hyphen or an underscore, as in a listener's name.
    """
    return re.sub(r"[._-]+", ".", name.lower())


def read_file(path: str) -> Iterator[tuple[str, Given]]:
    """Yield the settings of a `server.properties` file. Raises ConfigError."""
    try:
        properties = parse_properties(read_text(path))
    except TextError as error:
        raise ConfigError(str(error)) from error
    for number, (name, value) in enumerate(properties.items(), start=1):
        if not PROPERTY_NAME.fullmatch(name):  # it is not shown, because it may be the rest of a password
            raise ConfigError(f"{path}: setting number {number} is not NAME=VALUE; look for invisible or typographic characters")
        yield canonical(name), Given(value, f"{name} in {path}")


def read_variables(variables: Mapping[str, str]) -> Iterator[tuple[str, Given]]:
    """Yield the settings of the variables `KAFKA_*`, and then those of `KAFKA_CFG_*`, which override them."""
    for variable in sorted(variables, key=lambda name: (name.startswith(BITNAMI_PREFIX), name)):
        value = variables[variable]
        if variable.startswith(PREFIX) and not SERVICE_LINK.fullmatch(variable) and not value.startswith("tcp://"):
            name = variable.removeprefix(BITNAMI_PREFIX if variable.startswith(BITNAMI_PREFIX) else PREFIX)
            yield canonical(name), Given(value.strip(), variable)
    if variables.get("CLUSTER_ID"):
        yield "cluster.id", Given(variables["CLUSTER_ID"].strip(), "CLUSTER_ID")
