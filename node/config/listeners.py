"""The Kafka listeners of a node (KIP-103): each has a name, a protocol, and an address of its own for clients.

    kafka_listen      INTERNAL://0.0.0.0:9092,EXTERNAL://0.0.0.0:9094
    kafka_advertised  INTERNAL://node-1:9092,EXTERNAL://logs.example:9094
    kafka_protocols   INTERNAL:PLAINTEXT,EXTERNAL:SASL_SSL
    http_advertised   INTERNAL://node-1:9292,EXTERNAL://logs.example:9294

`host:port` without a name is `PLAINTEXT://host:port`. A name that is a protocol needs no entry in `kafka_protocols`.
"""

import ipaddress
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum

from quorumlog.host.peer_identity import is_loopback

from .address import Address, ConfigError, parse_address

SEPARATOR = "://"


class SecurityProtocol(StrEnum):
    """The security protocol of a Kafka listener, under Kafka's name."""

    PLAINTEXT = "PLAINTEXT"
    SSL = "SSL"
    SASL_PLAINTEXT = "SASL_PLAINTEXT"
    SASL_SSL = "SASL_SSL"

    @property
    def uses_tls(self) -> bool:
        return self in (SecurityProtocol.SSL, SecurityProtocol.SASL_SSL)

    @property
    def uses_sasl(self) -> bool:
        return self in (SecurityProtocol.SASL_PLAINTEXT, SecurityProtocol.SASL_SSL)


@dataclass(frozen=True, slots=True)
class ListenerConfig:
    name: str
    protocol: SecurityProtocol
    listen: Address
    advertised: Address  # as clients reach it


def parse_listeners(*, listen: str, advertised: str, protocols: str) -> tuple[ListenerConfig, ...]:
    """Parse the three listener settings into one `ListenerConfig` for each entry of `listen`, in order. Raises ConfigError."""
    listening = _named_addresses("kafka_listen", listen)
    advertised_addresses = _named_addresses("kafka_advertised", advertised)
    for name in advertised_addresses:
        if name not in listening:
            raise ConfigError(f"kafka_advertised names the listener {name}; kafka_listen has {', '.join(listening)}")
    by_name = _protocols(protocols)
    return tuple(
        ListenerConfig(name, _protocol_of(name, by_name), address, advertised_addresses.get(name, address))
        for name, address in listening.items()
    )


def parse_http_advertised(text: str, listeners: Sequence[ListenerConfig]) -> dict[str, Address]:
    """Parse the setting http_advertised into addresses by the name of the Kafka listener. Raises ConfigError."""
    names = [listener.name for listener in listeners]
    addresses = _named_addresses("http_advertised", text)
    for name, address in addresses.items():
        if name not in names:
            raise ConfigError(f"http_advertised names the listener {name}; kafka_listen has {', '.join(names)}")
        if _is_wildcard(address.host) or not address.port:
            raise ConfigError(f"http_advertised has {address}, where no client can connect")
    return addresses


def _named_addresses(setting: str, text: str) -> dict[str, Address]:
    addresses: dict[str, Address] = {}
    for part in filter(None, (piece.strip() for piece in text.split(","))):
        name, separator, address = part.partition(SEPARATOR)
        if not separator:
            name = SecurityProtocol.PLAINTEXT
            address = part
        name = name.upper()
        if name in addresses:
            raise ConfigError(f"{setting} names the listener {name} twice")
        addresses[name] = parse_address(setting, address)
    return addresses


def _protocols(text: str) -> dict[str, SecurityProtocol]:
    protocols = {}
    for part in filter(None, (piece.strip() for piece in text.split(","))):
        name, _, protocol = part.partition(":")
        if protocol.upper() not in SecurityProtocol.__members__:
            raise ConfigError(f"kafka_protocols has {part!r}; expected NAME:PROTOCOL with one of {', '.join(SecurityProtocol)}")
        protocols[name.upper()] = SecurityProtocol[protocol.upper()]
    return protocols


def _protocol_of(name: str, protocols: dict[str, SecurityProtocol]) -> SecurityProtocol:
    protocol = protocols.get(name) or SecurityProtocol.__members__.get(name)
    if protocol is None:
        raise ConfigError(f"the listener {name} has no protocol; add {name}:PROTOCOL to kafka_protocols")
    return protocol


def wildcard_address_problem(listener: ListenerConfig) -> str | None:
    """Return an error message if the listener advertises a wildcard address, to which no client can connect; else None."""
    if not _is_wildcard(listener.advertised.host):
        return None
    return (
        f"clients of the listener {listener.name} would be sent to {listener.advertised}, where no client can connect: "
        f"set kafka_advertised to the address by which they reach this node"
    )


def open_access_problem(listener: ListenerConfig, has_client_certificates: bool) -> str | None:
    """Return an error message if the listener is open to the network without authentication; otherwise None."""
    authenticates = listener.protocol.uses_sasl or (listener.protocol is SecurityProtocol.SSL and has_client_certificates)
    if authenticates or is_loopback(listener.listen.host):
        return None
    return (
        f"the listener {listener.name} at {listener.listen} does not authenticate its clients, and is open to the network: "
        f"in kafka_listen use SASL_SSL, or SSL with tls_client_auth=required, listen on 127.0.0.1, "
        f"or set allow_anonymous_network_access=true"
    )


def _is_wildcard(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_unspecified
    except ValueError:
        return False
