"""How many connections clients may have. The settings can be changed while the node runs."""

from collections import Counter
from collections.abc import Callable
from functools import lru_cache

from quorumlog.metadata.configs.broker import MAX_CONNECTIONS, MAX_CONNECTIONS_OVERRIDES, MAX_CONNECTIONS_PER_IP
from quorumlog.metadata.configs.tenant import TenantIndex
from quorumlog.metadata.features.tenants import CONNECTIONS_MAX
from quorumlog.security.client import Client


class ConnectionLimits:
    """Counts a node's open connections, in total and by client address, against the `max.connections` settings.

    `setting` returns the value that applies to this broker.
    """

    def __init__(self, setting: Callable[[str], str]) -> None:
        self._setting = setting
        self._by_address: Counter[str] = Counter()

    @property
    def connections_max(self) -> int:
        return int(self._setting(MAX_CONNECTIONS))

    @property
    def is_exceeded(self) -> bool:
        return self._by_address.total() > self.connections_max

    def enter(self, address: str) -> str | None:
        """Count a new connection, and return the reason to refuse it, or None. A refused connection must `leave`, too."""
        self._by_address[address] += 1
        if self.is_exceeded:
            return f"{self.connections_max} connections are open already, as many as {MAX_CONNECTIONS} allows"
        overrides = _parse_overrides(self._setting(MAX_CONNECTIONS_OVERRIDES))
        override = overrides.get(address)
        limit = int(self._setting(MAX_CONNECTIONS_PER_IP)) if override is None else override
        if self._by_address[address] > limit:
            name = MAX_CONNECTIONS_PER_IP if override is None else MAX_CONNECTIONS_OVERRIDES
            return f"{limit} connections of {address} are open already, as many as {name} allows"
        return None

    def leave(self, address: str) -> None:
        self._by_address[address] -= 1
        if not self._by_address[address]:
            del self._by_address[address]


class UserConnections:
    """Counts the connections of each user, to enforce the connection limits of tenants.

    All users are counted, because they can join a tenant while they are connected.
    """

    def __init__(self) -> None:
        self._users: dict[Client, str] = {}
        self._counts: Counter[str] = Counter()

    def enter(self, client: Client, tenants: TenantIndex) -> str | None:
        """Count the client's connection for its user and return None, or return a reason to refuse it if its tenant is full."""
        user = client.principal.name
        tenant = tenants.by_user.get(user)
        if tenant is not None and (limit := tenant.numbers.get(CONNECTIONS_MAX)) is not None:
            count = sum(self._counts[member] for member in tenant.users)
            if count >= limit:
                return f"tenant {tenant.name!r} has {count} connections; {CONNECTIONS_MAX} is {limit}"
        self._users[client] = user
        self._counts[user] += 1
        return None

    def leave(self, client: Client) -> None:
        if (user := self._users.pop(client, None)) is not None:
            self._counts[user] -= 1
            if not self._counts[user]:
                del self._counts[user]


@lru_cache(maxsize=4)
def _parse_overrides(overrides: str) -> dict[str, int]:
    """Parse comma-separated `address:count` pairs into limits by address. An IPv6 address contains colons, too."""
    pairs = (pair.strip().rpartition(":") for pair in overrides.split(",") if pair.strip())
    return {address: int(count) for address, _, count in pairs}
