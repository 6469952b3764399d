"""Accepts the connections of the HTTP port, with or without TLS.

The first byte of a client says which it speaks. So health checks and scrapers can use plain HTTP, while clients of the registry
send their passwords over TLS to the same port.
"""

import asyncio
import logging
import socket
from collections.abc import Callable
from contextlib import ExitStack, suppress
from ssl import SSLContext
from typing import Any

from quorumlog.host.renewal import ReloadedValue
from quorumlog.host.sleep import sleep
from quorumlog.host.tcp_state import silent_s

from ..tasks import Tasks, cancel_and_wait
from .connections import CONNECTIONS_MAX, PROGRESS_BYTES, STALLED_S, try_close_stalled

logger = logging.getLogger(__name__)

TLS_HANDSHAKE = b"\x16"  # the type of the first record; no method of HTTP begins with it
BACKLOG = 2048
ROOM_CHECK_S = 0.01
BEGIN_TIMEOUT_S = 10.0
ACCEPT_PAUSE_S = 0.5  # after the system has refused a connection, for example because this process has too many open files


class HttpPort:
    """The listening socket of the HTTP server, which accepts clients with or without TLS.

    Owned by `HttpListener`. It owns `bound`, and each connection until a protocol has it. `connections` are those of the server.
    """

    def __init__(
        self,
        bound: socket.socket,
        tasks: Tasks,
        make_protocol: Callable[[], asyncio.Protocol],
        connections: set[Any],
        tls: ReloadedValue[SSLContext] | None,
        *,
        needs_tls: bool,
    ) -> None:
        self._socket = bound
        self._tasks = tasks
        self._make_protocol = make_protocol
        self._connections = connections
        self._tls = tls
        self._needs_tls = needs_tls
        self._beginning: dict[asyncio.Task[None], float] = {}  # with the time of its start; the oldest first
        self._accepting = tasks.spawn(self._accept(), "accept HTTP clients")

    async def close(self) -> None:
        for task in (self._accepting, *self._beginning):
            await cancel_and_wait(task)
        self._socket.close()

    async def _accept(self) -> None:
        while True:
            try:
                accepted, _ = await asyncio.get_running_loop().sock_accept(self._socket)
            except OSError as error:
                logger.warning("cannot accept a client of HTTP: %s", error)
                await sleep(ACCEPT_PAUSE_S)
                continue
            if len(self._beginning) + len(self._connections) >= CONNECTIONS_MAX and _has_stalled_in_backlog(accepted):
                accepted.close()
                await sleep(0)
                continue
            task = self._tasks.spawn(self._begin(accepted), "begin an HTTP connection")
            self._beginning[task] = asyncio.get_running_loop().time()
            task.add_done_callback(self._beginning.pop)
            await sleep(0)  # the task owns the socket from here on
            await self._wait_for_room()

    async def _wait_for_room(self) -> None:
        """Wait until the connections are within their limit again, and close stalled ones for that. New clients wait."""
        now = asyncio.get_running_loop().time
        while len(self._beginning) + len(self._connections) > CONNECTIONS_MAX:
            oldest = next(iter(self._beginning), None)
            if oldest is not None and now() - self._beginning[oldest] > STALLED_S:
                await cancel_and_wait(oldest)
            elif not try_close_stalled(self._connections):
                await sleep(ROOM_CHECK_S)

    async def _begin(self, accepted: socket.socket) -> None:
        """Find out whether an accepted client uses TLS, perform the handshake if so, and hand the connection to a protocol."""
        with suppress(OSError), ExitStack() as owned:  # also a timeout, and a failed handshake
            owned.enter_context(accepted)
            async with asyncio.timeout(BEGIN_TIMEOUT_S):
                tls = self._tls
                if tls is not None and not self._needs_tls and await _first_byte(accepted) != TLS_HANDSHAKE:
                    tls = None
                owned.pop_all()
                context = None if tls is None else tls.value
                await asyncio.get_running_loop().connect_accepted_socket(self._make_protocol, accepted, ssl=context)


def _has_stalled_in_backlog(accepted: socket.socket) -> bool:
    """Return whether a client has long been silent without having sent the head of a request, or the start of a handshake."""
    if silent_s(accepted) <= STALLED_S:
        return False
    try:
        sent = accepted.recv(PROGRESS_BYTES, socket.MSG_PEEK)
    except OSError:  # nothing has arrived, or the client has gone
        return True
    return len(sent) < PROGRESS_BYTES and not sent.startswith(TLS_HANDSHAKE) and b"\n\n" not in sent.replace(b"\r", b"")


async def _first_byte(accepted: socket.socket) -> bytes:
    """Wait for the client's first byte, and return it without removing it from the socket. Raises OSError."""
    loop = asyncio.get_running_loop()
    is_readable = asyncio.Event()
    loop.add_reader(accepted.fileno(), is_readable.set)
    try:
        await is_readable.wait()
    finally:
        loop.remove_reader(accepted.fileno())
    return accepted.recv(1, socket.MSG_PEEK)
