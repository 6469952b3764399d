"""The IP addresses of other nodes.

uvloop resolves two names at a time, and a lookup stays in its queue after a timeout. DNS often needs seconds for the name of a
stopped container, so the attempts to reach one dead node would keep this node from reaching the others.
"""

import asyncio
import ipaddress
import socket
import threading
from concurrent.futures import Future
from contextlib import suppress


class Resolver:
    """Resolves host names, with at most one lookup at a time for each name.

    `GrpcPeers` owns it. Each lookup has a daemon thread, which does not delay the exit of the process.
    """

    def __init__(self) -> None:
        self._lookups: dict[str, Future[list[str]]] = {}

    async def resolve(self, host: str) -> list[str]:
        """Return the IP addresses of a host, at least one. Nothing is cached.

        Raises OSError, or UnicodeError for a name that is not valid in DNS.
        """
        with suppress(ValueError):
            return [str(ipaddress.ip_address(host))]
        lookup = self._lookups.get(host)
        if lookup is None or lookup.done():
            lookup = Future()
            lookup.set_running_or_notify_cancel()  # the timeout of one caller cannot cancel it now
            threading.Thread(target=_query, args=(host, lookup), name=f"resolve {host}", daemon=True).start()
            self._lookups[host] = lookup
        return await asyncio.wrap_future(lookup)


def _query(host: str, lookup: Future[list[str]]) -> None:
    try:
        lookup.set_result([str(address[0]) for *_, address in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)])
    except (OSError, UnicodeError) as error:
        lookup.set_exception(error)
