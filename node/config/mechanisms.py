"""The SASL mechanisms of a node, where they are safe, and the users of PLAIN in its configuration."""

import re
from collections.abc import Sequence

from quorumlog.host.peer_identity import is_loopback
from quorumlog.metadata.configs.setting import split_list
from quorumlog.security.sasl.mechanisms import MECHANISMS, OAUTHBEARER, PLAIN

from .address import ConfigError
from .listeners import ListenerConfig

ALL_LISTENERS = ""
PLAIN_USER = re.compile(r"(?:(?P<listener>[\w-]+)://)?(?P<name>[^:]+):(?P<password>.+)")


def parse_mechanisms(text: str) -> tuple[str, ...]:
    """Parse a comma-separated list of SASL mechanisms, keeping its order. Raises ConfigError for an unknown one."""
    names = split_list(text.upper())
    for name in names:
        if name not in MECHANISMS:
            raise ConfigError(f"sasl_mechanisms has {name!r}; allowed are {', '.join(MECHANISMS)}")
    return names


def parse_plain_users(text: str) -> dict[str, dict[str, str]]:
    """Parse `sasl_plain_users` into passwords by listener and user name. Raises ConfigError, which shows no password."""
    users: dict[str, dict[str, str]] = {}
    for number, line in enumerate(text.split("\n"), start=1):
        if not line.strip():
            continue
        user = PLAIN_USER.fullmatch(line)
        if user is None:
            raise ConfigError(f"sasl_plain_users: entry {number} is neither NAME:PASSWORD nor LISTENER://NAME:PASSWORD")
        users.setdefault((user["listener"] or ALL_LISTENERS).upper(), {})[user["name"]] = user["password"]
    return users


def check_passwords_are_safe(listeners: Sequence[ListenerConfig], mechanisms: Sequence[str]) -> None:
    """Check that no listener receives passwords or tokens over the network without TLS. Raises ConfigError.

    Only PLAIN and OAUTHBEARER send them; SCRAM does not.
    """
    revealing = [name for name in mechanisms if name in (PLAIN, OAUTHBEARER)]
    for listener in listeners:
        is_open = listener.protocol.uses_sasl and not listener.protocol.uses_tls and not is_loopback(listener.listen.host)
        if is_open and revealing:
            raise ConfigError(
                f"clients of the listener {listener.name} at {listener.listen} would send passwords or tokens in the clear: "
                f"use SASL_SSL, remove {' and '.join(revealing)} from sasl_mechanisms, or set allow_passwords_without_tls=true"
            )
