"""Parses a broker URL: `quorumlog://[USER:PASSWORD@]HOST:PORT[,HOST:PORT...][/PREFIX][?PROPERTY=VALUE&...]`."""

import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import parse_qsl, quote, unquote, urlencode

from celery.app.utils import filter_hidden_settings

from quorumlog.admin import InvalidInput, Servers
from quorumlog.admin.settings.properties import as_text
from quorumlog.admin.settings.servers import is_secret, servers_of

URL = re.compile(
    r"\w+://(?:(?P<user>[^:@/?]*):(?P<password>[^/?]*)@)?(?P<hosts>[^@/?]*)/*(?P<prefix>[\w.-]*)/?(?:\?(?P<query>.*))?", re.ASCII
)
DEFAULT_PORT = 9092
NAME_CHARACTERS_MAX = 150


@dataclass(frozen=True, slots=True)
class BrokerAddress:
    """A cluster, and the prefix that separates the topics of one application from those of others."""

    servers: Servers
    prefix: str

    def topic_of(self, name: str) -> str:
        """Return the topic for a name of kombu. A name that no topic can have gets other characters, and a hash."""
        allowed = re.sub(r"[^a-zA-Z0-9._-]", "-", name)[:NAME_CHARACTERS_MAX]
        if allowed != name:
            allowed += _hash_suffix(name)
        return self.prefix + allowed

    def spare_topic_of(self, queue: str) -> str:
        """Return the topic for a queue that cannot have its usual one."""
        return self.topic_of(queue) + _hash_suffix(queue)


def _hash_suffix(name: str) -> str:
    return f"-{hashlib.sha256(name.encode()).hexdigest()[:8]}"


def parse_url(url: str) -> BrokerAddress:
    """Return the cluster that a URL names. Raises InvalidInput."""
    match = URL.fullmatch(url)
    if match is None:
        raise InvalidInput(
            "the broker URL must look like quorumlog://USER:PASSWORD@HOST:PORT,HOST:PORT/PREFIX, with a percent-encoded password"
        )
    hosts = [host.strip() or "localhost" for host in match["hosts"].split(",")]
    addresses = [host if re.search(r":\d+$", host) else f"{host}:{DEFAULT_PORT}" for host in hosts]
    properties: dict[str, object] = {"bootstrap.servers": ",".join(addresses)}
    if match["user"]:
        properties |= {"sasl.username": unquote(match["user"]), "sasl.password": unquote(match["password"])}
    properties |= parse_qsl(match["query"] or "", keep_blank_values=True)
    prefix = match["prefix"]
    return BrokerAddress(servers_of(properties), f"{prefix}." if prefix[-1:].isalnum() else prefix)


class WholeUrl(str):
    """A broker URL with its password and all its properties."""

    __slots__ = ()


def whole_url(url: str, password: str | None, properties: Mapping[str, object]) -> WholeUrl:
    """Add `broker_password`, and the client properties of `broker_transport_options`, to a URL.

    Raises InvalidInput for a secret among these properties that Celery does not hide when it shows its settings.
    """
    for name, shown in filter_hidden_settings(properties).items():
        if is_secret(name) and shown == properties[name]:
            raise InvalidInput(f"`celery inspect conf` would show the transport option {name}: move it to the broker URL")
    match = URL.fullmatch(url)
    if match and password and not match["password"]:
        url = _with_password(url, quote(password, safe=""))
    if properties:
        url += ("&" if "?" in url else "?") + urlencode({name: as_text(value) for name, value in properties.items()})
    return WholeUrl(url)


def _with_password(url: str, password: str) -> str:
    """Return a URL with another password, if it has a login."""
    match = URL.fullmatch(url)
    if match is None or match["password"] is None:
        return url
    return url[: match.start("password")] + password + url[match.end("password") :]


def without_secrets(url: str, mask: str) -> str:
    """Return a URL for logs: with a masked password, and without the properties."""
    return _with_password(url, mask).partition("?")[0] if URL.fullmatch(url) else f"quorumlog://{mask}"
