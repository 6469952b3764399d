"""The real sockets of a node. Like those of a kernel, they accept connections and bytes while the node is paused.

client -> socket -> FaultyConnection -> Channel -> the node's protocol -> FaultyConnection -> Channel -> socket -> client
"""

import asyncio
import errno
import socket
import sys
from collections.abc import Callable
from contextlib import suppress
from contextvars import Context
from functools import partial
from typing import Any, cast

from quorumlog.host.ports import Buffer
from quorumlog.node.tasks import Tasks

from ..layout import LocalClusterError, bound_socket
from .links import CLIENTS, Channel, Links
from .loop import Process

BACKLOG = 1024
ACCEPTS_PER_TURN = 16
UNREAD_BYTES_MAX = 4 << 20  # of one connection, on a slow link or at a paused node
# Only Linux refuses connections to a port whose remaining socket is bound and does not listen. macOS lets them time out.
CAN_RESERVE = sys.platform == "linux" and hasattr(socket, "SO_REUSEPORT")


class ReservedPort:
    """A port of a machine. On Linux it is reserved until `release`: no other program gets it while the node is stopped."""

    def __init__(self, host: str, number: int, tasks: Tasks) -> None:
        """Reserve a port; for the number 0, the system chooses one. Raises LocalClusterError if the port is in use."""
        self._tasks = tasks
        self._listener: socket.socket | None = None
        try:
            self._reservation = bound_socket(host, number)
        except (OSError, OverflowError) as error:
            reason = str(error)
            if isinstance(error, OSError) and error.errno == errno.EADDRINUSE:
                from ..busy_ports import describe_busy_port  # a cluster that starts needs no list of processes

                reason = f"the port {describe_busy_port(number, 'base port (--base-port)')}"
            raise LocalClusterError(f"cannot listen on {host}:{number}: {reason}") from error
        self._place = self._reservation.getsockname()
        self.number: int = self._place[1]
        self.address = f"{host}:{self.number}"
        self.connections: set[FaultyConnection] = set()
        if CAN_RESERVE:
            self._reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, True)  # only now: the port must have been free

    def open(self, make_connection: Callable[[], FaultyConnection]) -> None:
        """Listen on the port, and create a `FaultyConnection` for each client."""
        if not CAN_RESERVE:
            self._reservation.close()
        self._listener = listener = socket.create_server(self._place, backlog=BACKLOG, reuse_port=CAN_RESERVE)
        listener.setblocking(False)
        Context().run(asyncio.get_running_loop().add_reader, listener, self._accept, listener, make_connection)

    def close(self) -> None:
        """Refuse new connections, and end the present ones."""
        listener, self._listener = self._listener, None
        if listener is not None:
            asyncio.get_running_loop().remove_reader(listener)
            _shut_down(listener)
            listener.close()
        for connection in list(self.connections):
            connection.abort()

    def release(self) -> None:
        """Give up the reservation of the port."""
        self._reservation.close()

    def _accept(self, listener: socket.socket, make_connection: Callable[[], FaultyConnection]) -> None:
        """Accept the waiting connections. With only one in each turn of a busy loop, a crowd would wait for seconds."""
        for _ in range(ACCEPTS_PER_TURN):
            try:
                accepted, _ = listener.accept()
            except BlockingIOError, ConnectionAbortedError:
                return
            self._tasks.spawn(self._connect(accepted, make_connection), "accept")

    async def _connect(self, accepted: socket.socket, make_connection: Callable[[], FaultyConnection]) -> None:
        try:
            accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
            await asyncio.get_running_loop().connect_accepted_socket(make_connection, accepted)
        except OSError:  # the client has gone already
            accepted.close()


class FaultyConnection(asyncio.Protocol, asyncio.Transport):
    """The protocol of a client's socket, and the transport of the node's protocol. It applies the faults between the two."""

    _socket: asyncio.Transport

    def __init__(
        self, port: ReservedPort, node_id: int, process: Process, links: Links, make_protocol: Callable[[], asyncio.Protocol]
    ) -> None:
        super().__init__()
        self.protocol = process.run(make_protocol)
        self._port = port
        self._process = process
        self._incoming = Channel(links, (CLIENTS, node_id))
        self._outgoing = Channel(links, (node_id, CLIENTS))
        self._unread_bytes = self._unsent_bytes = 0
        self._bytes_left: int | None = None
        self._wants_to_read = True
        self._is_closing = False

    def close_after(self, size: int) -> None:
        """Send only so many bytes of the next response, and close the connection."""
        self._bytes_left = size
        if not size:
            self.close()

    # --- called by the socket

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._socket = cast(asyncio.Transport, transport)
        self._port.connections.add(self)
        self._process.call_soon(self.protocol.connection_made, self)
        if self._process.is_dead:
            self.abort()

    def data_received(self, data: bytes) -> None:
        self._unread_bytes += len(data)
        self._regulate()
        self._incoming.send(partial(self._process.call_soon, self._read, data))

    def connection_lost(self, error: Exception | None) -> None:
        _shut_down(self._socket.get_extra_info("socket"))
        self._port.connections.discard(self)
        self._incoming.clear()
        self._outgoing.clear()
        self._process.call_soon(self.protocol.connection_lost, error)

    def eof_received(self) -> bool:
        """The end arrives after the bytes that are under way. On a disconnected link it may never, so the socket is closed."""
        self._incoming.send(self._socket.close)
        return self._incoming.is_connected

    def pause_writing(self) -> None:
        self._process.call_soon(self.protocol.pause_writing)

    def resume_writing(self) -> None:
        self._process.call_soon(self.protocol.resume_writing)

    # --- called by the node

    def write(self, data: Buffer) -> None:
        if self.is_closing():
            return
        sent = bytes(data[: self._bytes_left])
        self._unsent_bytes += len(sent)
        self._outgoing.send(partial(self._send, sent))
        if self._bytes_left is not None:
            self.close()

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        self._outgoing.send(self._send_eof)

    def _send_eof(self) -> None:
        if not self._socket.is_closing():
            with suppress(OSError):  # the client has just reset the connection
                self._socket.write_eof()

    def close(self) -> None:
        self._is_closing = True
        self._outgoing.send(self._socket.close)

    def abort(self) -> None:
        self._is_closing = True
        if self in self._port.connections:
            self._socket.abort()

    def is_closing(self) -> bool:
        return self._is_closing or self._socket.is_closing()

    def pause_reading(self) -> None:
        self._wants_to_read = False
        self._regulate()

    def resume_reading(self) -> None:
        self._wants_to_read = True
        self._regulate()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._socket.get_extra_info(name, default)

    def get_write_buffer_size(self) -> int:
        return self._unsent_bytes + self._socket.get_write_buffer_size()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._socket.set_write_buffer_limits(high, low)

    # --- at the end of a channel

    def _read(self, data: bytes) -> None:
        self._unread_bytes -= len(data)
        self._regulate()
        if not self._is_closing:
            self.protocol.data_received(data)

    def _send(self, data: bytes) -> None:
        self._unsent_bytes -= len(data)
        if not self._socket.is_closing():
            self._socket.write(data)

    def _regulate(self) -> None:
        """Pause or resume reading from the socket, depending on the node's flow control and the unread bytes."""
        if self._wants_to_read and self._unread_bytes < UNREAD_BYTES_MAX:
            self._socket.resume_reading()
        else:
            self._socket.pause_reading()


def _shut_down(sock: socket.socket) -> None:
    """Shut down a socket in both directions. Closing it is not enough, because a process that the test has forked has a copy."""
    with suppress(OSError):  # the client has gone already
        sock.shutdown(socket.SHUT_RDWR)
