"""The values of client properties: their spelling, the login in `sasl.jaas.config`, and errors that show no secret."""

import re

from quorumlog.admin.errors import InvalidInput
from quorumlog.host.properties import parse_login_options

LOGIN_IN_URL = re.compile(r"^(\s*\w+://)?.*@", re.DOTALL)


class PropertyError(InvalidInput):
    """A property that cannot be used. The message contains no secret."""


def as_text(value: object) -> str:
    """Format a Python value as Kafka spells it in properties and settings."""
    if isinstance(value, list | tuple):
        return ",".join(map(as_text, value))
    return str(value).lower() if isinstance(value, bool) else str(value)


def parse_login(text: str) -> dict[str, str]:
    """Parse the options of a login module: `MODULE required username="alice" password="...";`. Raises PropertyError."""
    try:
        return parse_login_options(text)
    except ValueError as error:
        raise PropertyError(str(error)) from error


def without_password(urls: str) -> str:
    """Hide the login before the @ in one or more URLs, also in malformed ones."""
    return ",".join(LOGIN_IN_URL.sub(r"\1(hidden)@", url) for url in re.split(r",(?=\s*\w+://)", urls))
