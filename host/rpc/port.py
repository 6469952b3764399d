"""The port on which a node listens for other nodes, and the connections that it has accepted."""

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable

from quorumlog.host.network.listen import ANY_ADDRESS, ANY_IPV4, listen
from quorumlog.host.sleep import sleep
from quorumlog.host.tls_alerts import on_alert

from .link import Link

logger = logging.getLogger(__name__)

STRANGERS_MAX = 256  # connections without an authenticated request
HANDSHAKE_TIMEOUT_S = 5.0
ACCEPT_PAUSE_S = 0.002  # between two handshakes of TLS, so that many of them leave time for other work
ERROR_PAUSE_S = 0.1
BACKLOG = 1024
REFUSALS_MAX = 100  # that are remembered


class PeerPort:
    """The listening sockets for other nodes, and the connections that they have accepted.

    `GrpcPeers` owns it. `tls` returns the TLS context for the next connection, or None.
    """

    def __init__(self, new_link: Callable[[], Link], tls: Callable[[], ssl.SSLContext | None]) -> None:
        self._refusals: set[tuple[str, str]] = set()
        self._new_link = new_link
        self._tls = tls
        self._listening: dict[socket.socket, asyncio.Task[None]] = {}
        self._links: dict[Link, asyncio.Task[None]] = {}

    def listen(self, host: str, port: int) -> int:
        """Listen on all addresses of the host, and return the port. With port 0, any free port is used. Raises OSError."""
        # Callers are checked in the same way at each address, so 0.0.0.0 can include IPv6.
        for listener in listen(ANY_ADDRESS if host == ANY_IPV4 else host, port, backlog=BACKLOG, is_dual_stack=True):
            self._listening[listener] = asyncio.create_task(self._accept_all(listener), name="accept peers")
            port = listener.getsockname()[1]
        return port

    async def stop_listening(self) -> None:
        listening, self._listening = self._listening, {}
        await cancel_and_wait(list(listening.values()))
        for listener in listening:
            listener.close()

    async def close(self) -> None:
        """End all connections."""
        await cancel_and_wait(list(self._links.values()))

    def log_refusal(self, host: str, reason: str) -> None:
        """Log that a peer was refused, once for each host and reason, because a misconfigured peer keeps retrying."""
        if (host, reason) in self._refusals:
            return
        if len(self._refusals) >= REFUSALS_MAX:
            self._refusals.clear()
        self._refusals.add((host, reason))
        logger.warning("refused a peer at %s: %s", host, reason)

    async def _accept_all(self, listener: socket.socket) -> None:
        while True:
            try:
                connection, (host, *_) = await asyncio.get_running_loop().sock_accept(listener)
            except OSError as error:  # no file descriptors, for example
                logger.warning("cannot accept a connection of a peer: %s", error)
                await sleep(ERROR_PAUSE_S)
                continue
            self._evict_oldest_stranger()
            link = self._new_link()
            self._links[link] = asyncio.create_task(self._serve(link, connection, host), name="connection of a peer")
            await sleep(ACCEPT_PAUSE_S if self._tls() else 0)

    def _evict_oldest_stranger(self) -> None:
        """Close the oldest unauthenticated connection if there are too many. A real node authenticates within milliseconds."""
        strangers = [task for link, task in self._links.items() if not link.is_trusted and not task.cancelling()]
        if len(strangers) >= STRANGERS_MAX:
            strangers[0].cancel()

    async def _serve(self, link: Link, connection: socket.socket, host: str) -> None:
        on_alert.set(lambda error: self.log_refusal(host, str(error)))
        try:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            async with asyncio.timeout(HANDSHAKE_TIMEOUT_S):
                await asyncio.get_running_loop().connect_accepted_socket(lambda: link, connection, ssl=self._tls())
            await link.lost.wait()
        except ssl.SSLError as error:
            self.log_refusal(host, str(error))
        except OSError as error:  # other nodes connect and close to see whether this one runs
            logger.debug("%s has not completed its handshake: %r", host, error)
        finally:
            del self._links[link]
            link.abort("this node has closed the connection")


async def cancel_and_wait(tasks: list[asyncio.Task[None]]) -> None:
    for task in tasks:
        task.cancel()
    if tasks:
        await asyncio.wait(tasks)
