"""Looks up the IP addresses of hosts, and remembers them for times when DNS fails.

Each lookup has a thread of its own. uvloop resolves only two names at a time, and DNS often needs seconds for the name of a
stopped container, so the attempts to reach one dead node would keep a node from reaching the others.
"""

import ipaddress
import logging
import os
import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import chain, zip_longest

logger = logging.getLogger(__name__)

PATIENCE_S = 0.25  # for a lookup, if the host's earlier addresses are known
HOSTS_MAX = 1_000
NO_SUCH_NAME = (socket.EAI_NONAME, getattr(socket, "EAI_NODATA", socket.EAI_NONAME))


@dataclass(slots=True)
class _Host:
    """What earlier lookups and connections have shown about one host name."""

    lookup: Lookup | None = None  # the newest one
    addresses: list[str] = field(default_factory=list)  # of the last successful lookup
    preferred: str | None = None  # the address to try first, usually that of the last connection
    is_stale: bool = False  # the last result came from memory, and that was logged


class Lookup:
    """One lookup of a host's addresses, which all callers share while it runs.

    Wait for `done`, at most for `patience_s()`, and then call `addresses()`.
    """

    def __init__(self, name: str, host: _Host, *, believes_denials: bool) -> None:
        self._name = name
        self._host = host
        self._believes_denials = believes_denials
        self._began_at = time.monotonic()
        self._error: OSError | UnicodeError | None = None
        self.process_id = os.getpid()  # its thread does not survive a fork
        self.done: Future[None] = Future()
        self.done.set_running_or_notify_cancel()  # the timeout of one caller cannot cancel it now
        try:
            threading.Thread(target=self._query, name=f"resolve {name}", daemon=True).start()
        except RuntimeError:  # the interpreter shuts down, or the system has no more threads
            self._query()

    def patience_s(self) -> float | None:
        """Return how long the result is worth waiting for, or None if there are no earlier addresses to use instead."""
        return max(0.0, self._began_at + PATIENCE_S - time.monotonic()) if self._host.addresses else None

    def addresses(self) -> list[str]:
        """Return the host's addresses in the order in which to try them; the earlier ones if the lookup fails or still runs.

        Raises OSError, or UnicodeError for a name that is not valid in DNS.
        """
        host = self._host
        error = self._error if self.done.done() else TimeoutError("the name server does not answer")
        addresses = host.addresses
        if not addresses:
            raise error or TimeoutError
        if error is not None and not host.is_stale:
            logger.info("cannot look up %s (%s); using its last known address %s", self._name, error, ", ".join(addresses))
        host.is_stale = error is not None
        # Local clusters listen on IPv4, and Windows takes two seconds to refuse a connection to ::1.
        return in_dialling_order(addresses, host.preferred or ("127.0.0.1" if self._name == "localhost" else None))

    def _query(self) -> None:
        try:
            self._host.addresses = addresses_of(self._name)
        except (OSError, UnicodeError) as error:
            self._error = error
            if self._believes_denials and isinstance(error, socket.gaierror) and error.errno in NO_SUCH_NAME:
                self._host.addresses = []
        finally:
            self.done.set_result(None)


class Resolver:
    """The lookups and the remembered addresses of host names. Safe to use from several threads.

    With `believes_denials`, a host's addresses are forgotten when DNS says that its name does not exist. Only a caller that
    verifies the other side may ignore that, because the address can belong to another machine by now.
    """

    def __init__(self, *, believes_denials: bool) -> None:
        self._believes_denials = believes_denials
        self._hosts: dict[str, _Host] = {}

    def look_up(self, name: str) -> Lookup:
        """Return the running lookup of a host name, or begin one."""
        if len(self._hosts) >= HOSTS_MAX and name not in self._hosts:
            self._hosts = {}
        host = self._hosts.setdefault(name, _Host())
        lookup = host.lookup
        if lookup is None or lookup.done.done() or lookup.process_id != os.getpid():
            lookup = host.lookup = Lookup(name, host, believes_denials=self._believes_denials)
        return lookup

    def prefer(self, name: str, address: str) -> None:
        """Try this address of the host first from now on, because it has accepted a connection."""
        if (host := self._hosts.get(name)) is not None:
            host.preferred = address

    @contextmanager
    def handshake_with(self, name: str) -> Iterator[None]:
        """Enclose the handshake on a connection that was just dialled. If it fails, the host's next address is tried first.

        An address can accept connections for a wrong or a hanging server.
        """
        host = self._hosts.get(name, _Host())
        dialled = host.preferred
        try:
            yield
        except BaseException:  # a caller's timeout is a cancellation
            addresses = host.addresses
            if dialled is not None and dialled == host.preferred and dialled in addresses:
                host.preferred = addresses[(addresses.index(dialled) + 1) % len(addresses)]
            raise

    def is_stale(self, name: str) -> bool:
        """Return whether the host's addresses last came from memory, because DNS failed."""
        return name in self._hosts and self._hosts[name].is_stale


def addresses_of(host: str) -> list[str]:
    """Return all IP addresses of a host: `localhost` may be 127.0.0.1 and ::1. Raises OSError."""
    if is_ip_address(host):
        return [host]
    return list(dict.fromkeys(ip_of(entry[4]) for entry in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)))


def is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def ip_of(socket_address: tuple[object, ...]) -> str:
    """Return the IP address in a socket address, with the interface if it is a link-local one."""
    ip = str(socket_address[0])
    scope = socket_address[3] if len(socket_address) == 4 else 0
    return f"{ip}%{scope}" if scope and "%" not in ip else ip


def in_dialling_order(addresses: list[str], preferred: str | None) -> list[str]:
    """Return the addresses with the preferred one first, and with IPv4 and IPv6 in turns (RFC 8305, section 4)."""
    ordered = sorted(addresses, key=lambda address: address != preferred)
    same_family = [address for address in ordered if (":" in address) == (":" in ordered[0])]
    other_family = [address for address in ordered if address not in same_family]
    return [address for address in chain.from_iterable(zip_longest(same_family, other_family)) if address is not None]
