"""The sockets that a node listens on, and the explanation if one is not available."""

import errno
import socket
from collections.abc import Iterator
from contextlib import contextmanager

from .config import Address, ConfigError, NodeConfig, parse_address

LISTENERS = {"kafka_listen": "Kafka clients", "peer_listen": "other nodes", "http_listen": "HTTP", "http_second_listen": "HTTP"}


def check_listeners(config: NodeConfig) -> None:
    """Check that each configured port is distinct and can be bound, before the node joins the cluster. Raises ConfigError."""
    addresses: dict[Address, str] = {}
    used = [("kafka_listen", listener.listen) for listener in config.listeners]
    used += [("peer_listen", parse_address("peer_listen", config.peer_listen)), *config.http_addresses.items()]
    for name, address in used:
        if address.port and address in addresses:
            raise ConfigError(f"{addresses[address]} and {name} are both {address}: each needs a port of its own")
        addresses[address] = name
    for address, name in addresses.items():
        listening_socket(name, address).close()


def addresses_of(host: str) -> list[str]:
    """Resolve a host name to all its IP addresses: `localhost` may be 127.0.0.1 and ::1. Raises OSError."""
    entries = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    return list(dict.fromkeys(str(socket_address[0]) for *_, socket_address in entries))


def listening_socket(name: str, address: Address) -> socket.socket:
    """Create a TCP socket that is bound to `address`. Raises a ConfigError that names the setting `name`."""
    with explaining_bind_errors(name, address):
        family, _, _, _, socket_address = socket.getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM)[0]
        bound = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)  # asyncio sets TCP_NODELAY only with this protocol
        try:
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # connections of the previous process may still exist
            bound.bind(socket_address)
        except OSError:
            bound.close()
            raise
        return bound


@contextmanager
def explaining_bind_errors(name: str, address: Address) -> Iterator[None]:
    """Turn an OSError from opening a port in the block into a ConfigError that names the setting and a remedy."""
    try:
        yield
    except OSError as error:
        raise ConfigError(f"cannot listen for {LISTENERS[name]}: {name} is {address}, {_reason(error, address)}") from error


def _reason(error: OSError, address: Address) -> str:
    """Explain why an address cannot be bound and what to do, as the end of an error message."""
    match error.errno:
        case errno.EADDRINUSE:
            return f"and port {address.port} is taken: stop the program that has it, or set another port"
        case errno.EADDRNOTAVAIL:
            return f"and this machine has no address {address.host}: set one that it has, or 0.0.0.0 for all"
        case errno.EACCES:
            return f"and only root may listen on port {address.port}: set one above 1023"
        case _:
            return f"which the system refuses: {error.strerror or error}"
