"""All clients of a node together: how many may be connected, and the owners of the memory that they use (`memory/`)."""

import asyncio
import logging
from collections.abc import Callable
from typing import Protocol

from quorumlog.metadata.configs.broker import broker_value
from quorumlog.metadata.configs.tenant import tenants_of
from quorumlog.metadata.image import Image
from quorumlog.security.client import Client

from ..config import NodeConfig
from ..loop_budget import LoopBudget
from ..measures.requests import RequestTimes
from .connection_limits import ConnectionLimits, UserConnections
from .memory.requests import RequestMemory, Sender
from .memory.responses import ResponseMemory
from .memory.waiting_fetches import WaitingFetches
from .throttling import rates_of

logger = logging.getLogger(__name__)

HELD_MAX = 500  # connections that are kept open for a while before they are refused
PAUSE_KEPT_S = 11.0  # longer throttling ends when quotas change; a sensible quota causes no more than this
LOGGED_REFUSALS_MAX = 20  # per window of REFUSAL_WINDOW_S: a hostile client must not fill the log's disk
LOGGED_PER_CLIENT_MAX = 5  # of these, so that the reasons of other clients are still seen
REFUSAL_WINDOW_S = 10.0


class ClientConnection(Sender, Protocol):
    """The interface through which `ClientConnections` limits, inspects and closes one client's connection."""

    received_at: float

    @property
    def is_waiting(self) -> bool: ...

    def refuse_after(self, delay_s: float, reason: object) -> None: ...

    def close(self) -> None: ...


class ClientConnections:
    """The registry of a node's client connections, which enforces the limits on their number and their memory.

    Owned by the node. Each connection calls `enter` when it is made, and `leave` when it is lost.
    """

    def __init__(
        self,
        config: NodeConfig,
        *,
        image: Callable[[], Image] = lambda: Image(""),
        wait_of_connection: Callable[[str], float] = lambda _: 0.0,
        now: Callable[[], float] = lambda: 0.0,
        loop_budget: LoopBudget | None = None,
    ) -> None:
        """Create an empty registry with the limits of `config`.

        `image` has the settings that were altered since the start, `charge_connection` is `Throttling.charge_connection`, and
        `now` is the clock with which requests are timed.
        """
        self.now = now
        self.on_left: Callable[[Client], None] = lambda _: None  # its connection has ended
        self.needs_connection: Callable[[Client], bool] = lambda _: False  # such as for the locks of a share group
        self.times = RequestTimes()
        self.loop_budget = loop_budget or LoopBudget(now)
        self._wait_of_connection = wait_of_connection
        self.limits = ConnectionLimits(lambda name: broker_value(image(), name, config.broker_defaults, config.node_id))
        self._image = image
        self._super_users = config.access_policy.super_users
        self._of_users = UserConnections()
        self.connections: dict[ClientConnection, None] = {}  # no set: its order would differ from run to run
        self.requests = RequestMemory(config.request_bytes_total_max)
        self.responses = ResponseMemory(config.response_bytes_total_max)
        self.waiting_fetches = WaitingFetches(config.waiting_fetch_bytes_total_max)
        self._held: set[ClientConnection] = set()  # until they are refused
        self.connections_refused = 0
        self.refused = 0
        self._refusals_logged: set[tuple[str, str]] = set()  # in this window
        self._refusal_window_ends = 0.0
        self.full_at = float("-inf")  # when a connection was last refused because the node had too many, by the loop's time

    def replace(self, handshake: ClientConnection, connection: ClientConnection) -> None:
        """Replace a successful TLS handshake by its connection. The connection is not counted against the limits again."""
        del self.connections[handshake]
        self.connections[connection] = None

    def enter(self, connection: ClientConnection) -> None:
        """Register a new connection, and refuse it if it exceeds a connection limit or the connection rate of its address."""
        if connection in self.connections:
            return
        self.connections[connection] = None
        refusal = self.limits.enter(connection.client.host)
        if refusal is not None:
            self.connections_refused += 1
            if self.limits.is_exceeded:
                self.full_at = asyncio.get_running_loop().time()
            connection.refuse(refusal)
        elif (wait_s := self._wait_of_connection(connection.client.host)) > 0:
            self.connections_refused += 1
            self._hold(connection, wait_s)

    def on_identified(self, connection: ClientConnection) -> None:
        """Count a connection for its user, who is now known, and close it if the user's tenant has too many.

        The client gets no authentication error, because it would not try again after one.
        """
        if connection not in self.connections or str(connection.client.principal) in self._super_users:
            return
        tenants = tenants_of(self._image())
        if (tenant := tenants.by_user.get(connection.client.principal.name)) is not None:
            connection.client.tenant = tenant.name
        refusal = self._of_users.enter(connection.client, tenants)
        if refusal is not None:
            self.connections_refused += 1
            connection.refuse(refusal)

    def _hold(self, connection: ClientConnection, wait_s: float) -> None:
        """Close a connection that exceeds the connection rate after `wait_s`, so that its client does not reconnect at once.

        Beyond HELD_MAX it is closed immediately: such connections must not fill `max.connections`.
        """
        reason = "its address connects more often than its quota allows"
        if len(self._held) < HELD_MAX:
            self._held.add(connection)
            connection.refuse_after(wait_s, reason)
        else:
            connection.refuse(reason)

    def leave(self, connection: ClientConnection) -> None:
        """Unregister a connection that has ended, and call `on_left`."""
        self.connections.pop(connection, None)
        self._held.discard(connection)
        self.limits.leave(connection.client.host)
        self._of_users.leave(connection.client)
        self.on_left(connection.client)

    def on_image(self, old: Image, image: Image, _records: object) -> None:
        """If quotas have changed, end long pauses: a quota that was much too small by mistake could stop clients for hours.

        The connection is closed, because some clients wait for the last throttle time until they have a new connection.
        """
        has_same_rates = image.access.tenants is old.access.tenants or set(rates_of(old)) <= set(rates_of(image))
        if image.access.quotas is old.access.quotas and has_same_rates:
            return
        soon = asyncio.get_running_loop().time() + PAUSE_KEPT_S
        for connection in list(self.connections):
            if connection.client.throttled_until > soon:
                connection.close()

    def close_idle(self, idle_max_ms: int) -> None:
        """Close each connection that has sent nothing for `idle_max_ms`, waits for no response, and has locked no record."""
        received_before = asyncio.get_running_loop().time() - idle_max_ms / 1000
        for connection in list(self.connections):
            is_idle = connection.received_at < received_before and not connection.is_waiting
            if is_idle and not self.needs_connection(connection.client):
                connection.refuse(f"nothing received for {idle_max_ms} ms")

    def log_refusal(self, client: str, reason: object) -> None:
        """Log why a connection was closed: each reason once per window and client, up to a number of lines."""
        now = asyncio.get_running_loop().time()
        if now >= self._refusal_window_ends:
            self._refusals_logged = set()
            self._refusal_window_ends = now + REFUSAL_WINDOW_S
        self.refused += 1
        refusal = (client, str(reason))
        logged = self._refusals_logged
        if refusal in logged or len(logged) >= LOGGED_REFUSALS_MAX:
            return
        if sum(address == client for address, _ in logged) < LOGGED_PER_CLIENT_MAX:
            self._refusals_logged.add(refusal)
            logger.warning("closing the connection of %s: %s", client, reason)
