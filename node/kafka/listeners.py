"""The Kafka listeners: a port for each, and a `KafkaConnection` for each client that connects to one."""

import asyncio
from collections.abc import Callable
from functools import partial
from ssl import SSLContext

from quorumlog.host.network.listen import NOT_HERE, listen
from quorumlog.host.renewal import ReloadedValue
from quorumlog.metadata.access.records import CredentialRecord, TokenRecord
from quorumlog.metadata.image import Image
from quorumlog.metadata.records import Record

from ..config import ListenerConfig, NodeConfig
from ..listening import listening_sockets
from ..tasks import Tasks
from .authentication import Authenticator
from .clients import ClientConnections
from .connection import KafkaConnection
from .delivery import Delivery, receive_buffer
from .dispatch import Dispatcher
from .gate import Gate
from .tls.port import TlsPort

SWEEPS_PER_IDLE_TIME = 4
CLOSE_DELAY_S = 0.5  # for the response to a client that has deleted its own user
BACKLOG = 1024


class KafkaListeners:
    """The node's Kafka ports: they accept connections, close idle ones and those of deleted users, and close all at the end."""

    def __init__(
        self,
        config: NodeConfig,
        dispatcher: Dispatcher,
        clients: ClientConnections,
        authenticator: Authenticator,
        *,
        on_fatal: Callable[[BaseException], None],
    ) -> None:
        self._config = config
        self._dispatcher = dispatcher
        self._gate = Gate(dispatcher, authenticator)
        self._authenticator = authenticator
        self._clients = clients
        self._on_fatal = on_fatal
        self._tasks = Tasks(on_fatal)
        self._servers: list[asyncio.Server] = []
        self._tls_ports: list[TlsPort] = []
        self._sweep: asyncio.TimerHandle | None = None
        self._deleted_check: asyncio.TimerHandle | None = None

    async def start(self, listener: ListenerConfig, tls: ReloadedValue[SSLContext] | None = None) -> int:
        """Open a listener's port and return its number, which the system chooses if it is configured as 0.

        Raises OSError or ConfigError.
        """
        assert listener.protocol.uses_tls == (tls is not None), listener
        if self._sweep is None:
            self._arm_sweep()
        make = partial(self.connection, listener)
        if tls is not None:
            return self._start_tls(listener, tls, make)
        loop = asyncio.get_running_loop()
        buffer = receive_buffer()
        create_server = partial(loop.create_server, lambda: Delivery(make(), self._clients.requests, buffer), backlog=BACKLOG)
        try:
            self._servers.append(await create_server(listener.listen.host, listener.listen.port))
        except OSError as error:
            if error.errno not in NOT_HERE:
                raise
            # The loop insists on all addresses of a name, but a container has `::1 localhost` also without IPv6.
            for bound in listen(listener.listen.host, listener.listen.port, backlog=BACKLOG):
                self._servers.append(await create_server(sock=bound))
        port: int = self._servers[-1].sockets[0].getsockname()[1]
        return port

    def _start_tls(self, listener: ListenerConfig, tls: ReloadedValue[SSLContext], make: Callable[[], KafkaConnection]) -> int:
        """Open a TLS port on each address of the listener's host, and return the port number."""
        beside = [other.listen for other in self._config.listeners]
        sockets = listening_sockets("kafka_listen", listener.listen, backlog=BACKLOG, beside=beside)
        for bound in sockets:
            report = self._authenticator.report
            rules = self._config.principal_rules
            self._tls_ports.append(
                TlsPort(bound, tls, rules, self._clients, self._tasks, make, report, self._config.memory_bytes)
            )
        port: int = sockets[0].getsockname()[1]
        return port

    def connection(self, listener: ListenerConfig) -> KafkaConnection:
        """Create the asyncio protocol for a new client of `listener`."""
        dispatcher = self._gate if listener.protocol.uses_sasl else self._dispatcher
        return KafkaConnection(self._config, listener, dispatcher, self._clients, on_fatal=self._on_fatal)

    def on_image(self, _old: Image, _image: Image, records: tuple[Record, ...] | None) -> None:
        """Schedule the disconnection of clients whose user or delegation token was deleted.

        Refusing their next request is not enough: a waiting fetch could still return records that are written later.
        """
        if self._deleted_check is None and (records is None or any(map(_is_deletion, records))):
            self._deleted_check = asyncio.get_running_loop().call_later(CLOSE_DELAY_S, self._close_deleted)

    def _close_deleted(self) -> None:
        self._deleted_check = None
        for connection in list(self._clients.connections):
            session = connection.client.sasl
            if session is None or session.authenticated is None or self._authenticator.is_in_force(session.authenticated):
                continue
            connection.refuse("its user, or its delegation token, was deleted")

    async def close(self) -> None:
        for timer in (self._sweep, self._deleted_check):
            if timer is not None:
                timer.cancel()
        for server in self._servers:
            server.close()
        for port in self._tls_ports:
            await port.close()
        for connection in list(self._clients.connections):
            connection.close()
        for server in self._servers:
            await server.wait_closed()
        await self._tasks.close()

    def _arm_sweep(self) -> None:
        """Schedule the next search for idle connections."""
        interval_s = self._config.connection_idle_max_ms / 1000 / SWEEPS_PER_IDLE_TIME
        self._sweep = asyncio.get_running_loop().call_later(interval_s, self._close_idle)

    def _close_idle(self) -> None:
        self._clients.close_idle(self._config.connection_idle_max_ms)
        self._arm_sweep()


def _is_deletion(record: Record) -> bool:
    """Return whether a metadata record deletes a credential or a delegation token."""
    return (isinstance(record, CredentialRecord) and record.credential is None) or (
        isinstance(record, TokenRecord) and record.token is None
    )
