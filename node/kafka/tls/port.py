"""The port of a Kafka listener with TLS. A client becomes a connection once its handshake has succeeded.

Before that, it counts as a connection already: a client that connects and says nothing must not evade the limits. The node's
own loop accepts, so that each handshake uses the present certificate, and each failure has a client and a reason.
"""

import asyncio
import logging
import math
import socket
from collections.abc import Callable, Sequence
from ssl import SSLContext, SSLError
from typing import cast

from quorumlog.host.renewal import ReloadedValue
from quorumlog.host.sleep import sleep
from quorumlog.host.tls_alerts import on_alert
from quorumlog.security.client import Client, host_of
from quorumlog.security.principal import ANONYMOUS
from quorumlog.security.principal_mapping import MappingRule

from ...tasks import Tasks, cancel_and_wait
from ..clients import ClientConnections
from ..connection import KafkaConnection
from ..delivery import Delivery, receive_buffer
from .contexts import failure_of, proven_principal

logger = logging.getLogger(__name__)

MECHANISM = "TLS"  # in metrics and in the audit log, beside those of SASL
HANDSHAKE_TIMEOUT_S = 10.0
SHUTDOWN_TIMEOUT_S = 5.0
ALERT_TIMEOUT_S = 1.0  # for a refused client to read the alert and close the connection
HANDSHAKES_MAX = 500
HANDSHAKE_INTERVAL_S = 0.001  # the first response of a handshake takes 0.4 ms
ACCEPT_PAUSE_S = 0.5  # after the system has refused a connection, for example because this process has too many open files
# The event loop keeps two buffers for each TLS connection, which grow with its largest read, to 512 KiB together. Only the
# socket's receive buffer limits that read, so it is made small on a node that has many connections for its memory.
MEMORY_PER_FULL_CONNECTION_BYTES = 4 << 20
SMALL_RECEIVE_BYTES = 32 << 10  # Linux doubles it


class TlsPort:
    """A listening socket for Kafka clients with TLS, which accepts them and runs their handshakes.

    Owned by `KafkaListeners`. `make_connection` returns the protocol of a client whose handshake has succeeded.
    """

    def __init__(
        self,
        bound: socket.socket,
        context: ReloadedValue[SSLContext],
        rules: Sequence[MappingRule],
        clients: ClientConnections,
        tasks: Tasks,
        make_connection: Callable[[], KafkaConnection],
        report: Callable[[Client, str, str, str | None], None],
        memory_bytes: int,
    ) -> None:
        """Start to accept clients on `bound`. `report` is `Authenticator.report`. `memory_bytes` is the node's; 0 if unknown."""
        self.context = context
        self.rules = rules
        self.clients = clients
        self.make_connection = make_connection
        self.report = report
        self.received = receive_buffer()
        self._socket = bound
        self._full_connections_max = memory_bytes // MEMORY_PER_FULL_CONNECTION_BYTES or math.inf
        self._tasks = tasks
        self._handshakes: dict[Handshake, None] = {}  # the oldest first
        self._turn_at = 0.0  # when the last handshake began, or will begin
        self._accepting = tasks.spawn(self._accept(), "accept TLS clients")

    async def close(self) -> None:
        """Stop accepting clients, and cancel unfinished handshakes. Established connections stay open."""
        await cancel_and_wait(self._accepting)
        self._socket.close()
        for handshake in list(self._handshakes):
            handshake.close()

    async def _accept(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            try:
                accepted, address = await loop.sock_accept(self._socket)
            except OSError as error:
                logger.warning("cannot accept a client: %s", error)
                await sleep(ACCEPT_PAUSE_S)
                continue
            self._begin(accepted, host_of(address))
            await sleep(0)  # many clients may connect at once

    def _begin(self, accepted: socket.socket, host: str) -> None:
        """Start the handshake of an accepted client. If too many are unfinished, refuse the oldest."""
        if len(self._handshakes) >= HANDSHAKES_MAX:
            # An honest client needs milliseconds, so the oldest one is the most suspicious.
            next(iter(self._handshakes)).refuse(f"{HANDSHAKES_MAX} clients have not finished their TLS handshake")
        handshake = Handshake(self, accepted, host)
        self._handshakes[handshake] = None
        task = self._tasks.spawn(handshake.run(), f"TLS handshake with {host}")
        handshake.task = task
        task.add_done_callback(lambda _task: self._handshakes.pop(handshake, None))

    def limit_reads(self, accepted: socket.socket) -> None:
        """Give a new client a small receive buffer if the node has many connections for its memory."""
        if len(self.clients.connections) > self._full_connections_max:
            accepted.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SMALL_RECEIVE_BYTES)

    async def wait_for_handshake_slot(self) -> None:
        """Wait until the handshake of one more client may begin. Hundreds at once would block the event loop."""
        now = asyncio.get_running_loop().time()
        self._turn_at = max(now, self._turn_at + HANDSHAKE_INTERVAL_S)
        if self._turn_at > now:
            await sleep(self._turn_at - now)


class Handshake(asyncio.Protocol):
    """A client's connection during its TLS handshake.

    It implements `ClientConnection`, so that the node counts and limits it.
    """

    is_waiting = is_held_up = False

    def __init__(self, port: TlsPort, accepted: socket.socket, host: str) -> None:
        self.client = Client(host)
        self.received_at = asyncio.get_running_loop().time()
        self.task: asyncio.Task[None] | None = None
        self._port = port
        self._accepted: socket.socket | None = accepted  # until the handshake begins
        self._held: tuple[float, object] | None = None  # refused after so many seconds, and why
        self._has_failed = False

    async def run(self) -> None:
        """Register the connection and perform its TLS handshake. A failure is logged, and closes the socket."""
        clients = self._port.clients
        clients.enter(self)
        try:
            if self._held is not None:
                delay_s, reason = self._held
                await sleep(delay_s)
                self.refuse(reason)
            await sleep(0)  # the task of a client that was refused ends here
            await self._shake_hands()
        except OSError as error:
            self._fail(failure_of(error), is_proof=isinstance(error, SSLError))
        except Exception:
            logger.exception("the TLS handshake with %s could not be handled: a bug", self.client.host)
        finally:
            if self._accepted is not None:
                self._accepted.close()
            if self in clients.connections:
                clients.leave(self)

    async def _shake_hands(self) -> None:
        assert self._accepted is not None
        loop = asyncio.get_running_loop()
        ends_at = self.received_at + HANDSHAKE_TIMEOUT_S
        try:
            async with asyncio.timeout_at(ends_at):
                await _wait_readable(self._accepted)
                await self._port.wait_for_handshake_slot()
        except TimeoutError:
            raise ConnectionAbortedError from None
        self._port.limit_reads(self._accepted)
        accepted, self._accepted = self._accepted, None
        on_alert.set(self._on_alert)
        await loop.connect_accepted_socket(
            lambda: self,
            accepted,
            ssl=self._port.context.value,
            ssl_handshake_timeout=max(HANDSHAKE_INTERVAL_S, ends_at - loop.time()),
            ssl_shutdown_timeout=SHUTDOWN_TIMEOUT_S,
        )

    def _on_alert(self, error: SSLError) -> None:
        """Report a failed handshake, and close the connection after the client has had time to read the TLS alert."""
        self._fail(failure_of(error), is_proof=True)
        asyncio.get_running_loop().call_later(ALERT_TIMEOUT_S, self.close)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Derive the client's principal after a successful handshake, and hand the transport to a new `KafkaConnection`."""
        transport = cast(asyncio.Transport, transport)
        try:
            certificate = transport.get_extra_info("ssl_object").getpeercert(binary_form=True)
            principal = proven_principal(certificate, self._port.rules)
        except ValueError as error:
            self._fail(str(error), is_proof=True)
            transport.abort()
            return
        connection = self._port.make_connection()
        connection.client.principal = principal
        self._port.clients.replace(self, connection)
        # While the connection pauses reading, the loop would read ahead, and discard those requests at the end of the stream.
        transport.set_read_buffer_limits(high=1, low=0)  # type: ignore[attr-defined]  # only TLS transports have it
        transport.set_protocol(Delivery(connection, self._port.clients.requests, self._port.received))
        connection.connection_made(transport)
        if principal != ANONYMOUS:
            self._port.report(connection.client, MECHANISM, principal.name, None)

    def _fail(self, reason: str, *, is_proof: bool) -> None:
        """Log a failed handshake, once. With `is_proof`, also report it as a failed authentication.

        `is_proof` means that the client has tried to prove its identity. Other clients only check whether the port is open.
        """
        if self._has_failed:
            return
        self._has_failed = True
        self._port.clients.log_refusal(self.client.host, reason)
        if is_proof:
            self._port.report(self.client, MECHANISM, "", reason)

    # --- as ClientConnections sees it

    def update_reading(self) -> None:
        """Do nothing: a handshake needs no memory for requests."""

    def refuse(self, reason: object) -> None:
        self._port.clients.log_refusal(self.client.host, reason)
        self.close()

    def refuse_after(self, delay_s: float, reason: object) -> None:
        self._held = delay_s, reason

    def close(self) -> None:
        if self.task is not None:
            self.task.cancel()


async def _wait_readable(accepted: socket.socket) -> None:
    """Wait until the client has sent something, or has closed the connection."""
    loop = asyncio.get_running_loop()
    is_readable = asyncio.Event()
    loop.add_reader(accepted, is_readable.set)
    try:
        await is_readable.wait()
    finally:
        loop.remove_reader(accepted)
