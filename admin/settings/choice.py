"""Which cluster a command talks to, and as whom: options, the environment, or a profile.

--command-config FILE       the properties in the file, over those of the environment
--profile NAME              the properties of the profile
QUORUMLOG_COMMAND_CONFIG, QUORUMLOG_PROFILE    the same, if the option is not given
QUORUMLOG_USER ...          over the properties of a file or a profile, unless an option names it
QUORUMLOG_BOOTSTRAP_SERVER    if no option names a file or a profile with addresses; the other variables belong to its cluster
the profile in use          if no addresses are given either: credentials never go to another cluster by accident
"""

import os
import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from quorumlog.admin.errors import InvalidInput
from quorumlog.admin.settings.profiles import Profiles
from quorumlog.admin.settings.properties import PropertyError
from quorumlog.admin.settings.servers import ADDRESSES, REGISTRY, REGISTRY_LOGIN, Servers, read_security, relevant
from quorumlog.admin.text import read_text
from quorumlog.host.properties import parse_properties
from quorumlog.host.text import expand_path, prefix_with_location

VARIABLES = {
    "QUORUMLOG_SECURITY_PROTOCOL": "security.protocol",
    "QUORUMLOG_SASL_MECHANISM": "sasl.mechanism",
    "QUORUMLOG_USER": "sasl.username",
    "QUORUMLOG_PASSWORD": "sasl.password",
    "QUORUMLOG_CA_FILE": "ssl.ca.location",
    "QUORUMLOG_REGISTRY": REGISTRY,
    "QUORUMLOG_REGISTRY_LOGIN": REGISTRY_LOGIN,
}


@dataclass(frozen=True, slots=True)
class PropertySource:
    """A properties file or a profile, named by an option or in the environment."""

    name: str
    is_option: bool
    is_profile: bool = False

    def read(self) -> dict[str, str]:
        """Read the connection properties of the file or the profile. Raises AdminError."""
        return relevant(Profiles.load().get(self.name)) if self.is_profile else read_file(Path(self.name))

    def locate(self, error: PropertyError) -> str:
        """Return the error's message with the name of this source and, for a file, the line. A pipe cannot be read again."""
        is_file = not self.is_profile and os.path.isfile(self.name)
        return prefix_with_location(str(error), read_text(self.name) if is_file else "", self.name)


def read_file(path: Path) -> dict[str, str]:
    """Read a properties file, and return the properties that concern the connection. Raises InvalidInput."""
    text = read_text(expand_path(str(path)))
    try:
        return relevant(parse_properties(text))
    except PropertyError as error:
        raise InvalidInput(prefix_with_location(str(error), text, str(path))) from error


def choose(
    addresses: str,
    *,
    are_given: bool,
    are_exported: bool = False,
    source: PropertySource | None,
    overrides: Mapping[str, str] | None = None,
    has_login: bool = True,
) -> Servers:
    """Determine the addresses and credentials for a command from its options, the environment and the profiles.

    `are_exported` says that the given addresses are from the environment. `overrides` are canonical properties that take
    precedence over all others. Raises AdminError.
    """
    overrides = overrides or {}
    if ADDRESSES in overrides:
        addresses = overrides[ADDRESSES]
        are_given = True
        are_exported = False
    if source is None and not are_given and (profiles := Profiles.load()).current:
        source = PropertySource(profiles.current, is_option=False, is_profile=True)
    named = source.read() if source else {}
    environment: Mapping[str, str] = os.environ
    if source and are_exported and named.get(ADDRESSES):
        is_other_cluster = _listed(addresses).isdisjoint(_listed(named[ADDRESSES]))
        if source.is_option:
            are_given = False
            environment = {} if is_other_cluster else environment
        elif source.is_profile and is_other_cluster:
            raise InvalidInput(
                f"two clusters could be meant: QUORUMLOG_BOOTSTRAP_SERVER is {addresses}, but the profile in QUORUMLOG_PROFILE "
                f"has {named[ADDRESSES]}. Unset one of them, or give --profile {shlex.quote(source.name)}"
            )
    properties = {**combined(named, source is not None and source.is_option, environment), **overrides}
    if not are_given:
        addresses = properties.get(ADDRESSES, addresses)
    try:
        security = read_security(properties, has_login=has_login)
    except PropertyError as error:
        raise InvalidInput(source.locate(error) if source else str(error)) from error
    return Servers(addresses, security, properties.get(REGISTRY, ""), properties.get(REGISTRY_LOGIN, ""))


def _listed(addresses: str) -> set[str]:
    """Return the addresses of a comma-separated list in one spelling."""
    return {address.strip().lower().rpartition("://")[2].replace("localhost:", "127.0.0.1:") for address in addresses.split(",")}


def combined(named: Mapping[str, str], is_option: bool, environment: Mapping[str, str]) -> dict[str, str]:
    """Merge the properties of a file or a profile with those of environment variables.

    If an option named the file or profile, its properties take precedence. Otherwise the variables do.
    """
    variables = {name: environment[variable] for variable, name in VARIABLES.items() if environment.get(variable)}
    return {**variables, **named} if is_option else {**named, **variables}
