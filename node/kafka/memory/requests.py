"""The memory for the requests of all clients. When it is scarce, clients wait, as in Kafka (KIP-72).

A request needs memory from its first byte until it starts. If the node simply stopped reading at the limit, the memory could be
full of unfinished requests for good. So a connection gets a *grant* for the rest of its request:

    in use                         a connection reads
    up to a quarter                always
    more                           if it holds nothing, or has a grant; small requests therefore never wait
    half of it without a grant     with a grant, or if it holds nothing and is no producer; heartbeats therefore go on
    9/16 without a grant           only with a grant

Grants are given in turn, as long as they fit into the other half. The same rules apply to the clients of each tenant, with
half of the limit. One request of more than a quarter does not count, so that it delays no others. While clients wait, a
connection is closed if it holds memory without progress, or keeps one grant for very long.
"""

import asyncio
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Protocol

from quorumlog.security.client import Client

from .waiting_line import NO_TENANT, TENANT_DIVISOR, WaitingLine

CHECK_S = 1.0
PROGRESS_BYTES = 16 << 10  # of an unfinished request
STALLED_CHECKS = 3  # in a row without progress
STALLED_CHECKS_OF_NODE = 30  # if the node is the cause; clients have given up such a request by then
BLOCKING_CHECKS = 30  # for which one grant may keep others waiting
HARMLESS_BYTES = 1 << 10  # a connection that holds no more is never closed
STALLED = "other clients wait for memory (request_bytes_total_max), and the requests of this one make no progress"
TOO_SLOW = "other clients wait for memory (request_bytes_total_max), and a request of this one arrives too slowly"


class Sender(Protocol):
    """A connection whose requests are counted."""

    client: Client

    @property
    def is_held_up(self) -> bool:
        """Whether its requests wait for the node: for an earlier request, a quota, or their turn."""

    @property
    def is_light(self) -> bool:
        """Whether its next request is probably small."""

    def update_reading(self) -> None:
        """Pause or resume reading, as `RequestMemory.may_read` says."""

    def refuse(self, reason: object) -> None: ...


@dataclass(slots=True)
class _Pool:
    """The request memory of the node, or of one tenant."""

    bytes_max: int
    held_bytes: int = 0
    ungranted_bytes: int = 0  # the part of `held_bytes` on connections without a grant
    waiting_bytes: int = 0  # the part of those on connections that wait for a grant
    granted_bytes: int = 0  # that have yet to arrive
    oversize_bytes: int = 0  # held by, and granted to, the one request that arrives beside the limit
    is_closed: bool = False  # only light connections and those with a grant read
    is_full: bool = False  # only those with a grant read

    @property
    def is_scarce(self) -> bool:
        return self.held_bytes + self.granted_bytes > self.bytes_max // 4

    def update_state(self) -> bool:
        """Close or open the pool, and return whether it has changed.

        It opens later than it closes, because each change visits all connections.
        """
        before = self.is_closed, self.is_full
        self.is_closed = self.ungranted_bytes > self.bytes_max * (6 if self.is_closed else 8) // 16
        self.is_full = self.ungranted_bytes > self.bytes_max * (8 if self.is_full else 9) // 16
        return (self.is_closed, self.is_full) != before

    def admits(self, sender: Sender) -> bool:
        """Return whether a connection that holds nothing may read."""
        return not self.is_closed or (sender.is_light and not self.is_full)

    def has_room(self, size: int) -> bool:
        """Return whether a grant fits beside the half that other connections may fill.

        If nothing else would free memory, one grant is given although it does not fit.
        """
        unused_bytes = max(0, self.bytes_max // 2 - self.ungranted_bytes)
        fits = self.held_bytes + self.granted_bytes - self.oversize_bytes + unused_bytes + size <= self.bytes_max
        return fits or (not self.granted_bytes and self.held_bytes - self.waiting_bytes <= self.bytes_max // 4)


@dataclass(slots=True)
class _Holding:
    """The request memory of one connection."""

    pools: tuple[_Pool, ...]
    held_bytes: int = 0
    granted_bytes: int = 0
    wanted_bytes: int = 0  # of the grant for which it waits; 0 if it waits for none
    progress_bytes: int = 0  # received since its last progress
    idle_checks: int = 0
    blocking_checks: int = 0  # at which others have waited during its present grant
    oversize_in: _Pool | None = None  # the pool beside whose limit its present or last grant was given

    def change(self, *, held_bytes: int, granted_bytes: int, wanted_bytes: int) -> None:
        """Set the bytes, and update the sums of the pools."""
        self._add_to_pools(-1)
        self.held_bytes = held_bytes
        self.granted_bytes = granted_bytes
        self.wanted_bytes = wanted_bytes
        self._add_to_pools(1)

    def _add_to_pools(self, sign: int) -> None:
        held_bytes = sign * self.held_bytes
        for pool in self.pools:
            pool.held_bytes += held_bytes
            pool.granted_bytes += sign * self.granted_bytes
            pool.ungranted_bytes += 0 if self.granted_bytes else held_bytes
            pool.waiting_bytes += held_bytes if self.wanted_bytes else 0
        if self.oversize_in is not None and self.granted_bytes:
            self.oversize_in.oversize_bytes += held_bytes + sign * self.granted_bytes


class RequestMemory:
    """Counts the bytes of unhandled requests, and decides which connections may read. `ClientConnections` owns it."""

    def __init__(self, bytes_max: int, connections: Callable[[], Iterable[Sender]]) -> None:
        self.is_scarce = False  # otherwise all connections may read
        self.waited_at = float("-inf")  # when a client last had to wait for long, by the loop's time
        self._node = _Pool(bytes_max)
        self._plentiful_bytes_max = bytes_max // 4 // TENANT_DIVISOR  # up to here, no pool can be scarce
        self._tenants: dict[str, _Pool] = {}  # by name
        self._connections = connections
        self._holdings: dict[Sender, _Holding] = {}
        self._line: WaitingLine[Sender] = WaitingLine()
        self._shut_out: dict[Sender, None] = {}  # they have found a pool closed, and held nothing since; the earliest first
        self._check: asyncio.TimerHandle | None = None

    @property
    def bytes(self) -> int:
        return self._node.held_bytes

    @property
    def bytes_max(self) -> int:
        return self._node.bytes_max

    def hold(self, sender: Sender, size: int, *, received_bytes: int = 0, has_started: bool = False) -> None:
        """Record that a connection now holds `size` bytes, after it has received some, or has started a request."""
        holding = self._holdings.get(sender)
        if holding is None:
            self._shut_out.pop(sender, None)
            if not size:
                return
            holding = self._holdings[sender] = _Holding(self._pools_of(sender.client.tenant))
        holding.progress_bytes += received_bytes
        if has_started or holding.progress_bytes >= PROGRESS_BYTES:
            holding.progress_bytes = holding.idle_checks = 0
        granted_bytes = max(0, holding.granted_bytes - received_bytes) if size else 0
        holding.change(held_bytes=size, granted_bytes=granted_bytes, wanted_bytes=holding.wanted_bytes)
        if not size:
            del self._holdings[sender]
            self._line.discard(sender)
        self._on_change(holding.pools)

    def may_read(self, sender: Sender, *, missing_bytes: int, has_queue: bool) -> bool:
        """Return whether a connection may read now. If it needs a grant for that, it waits for one.

        `missing_bytes` are those of its unfinished request. With `has_queue`, it has whole requests that have not started.
        """
        holding = self._holdings.get(sender)
        if holding is None:
            tenant = self._tenants.get(sender.client.tenant)
            is_admitted = self._node.admits(sender) and (tenant is None or tenant.admits(sender))
            if not is_admitted:
                self._shut_out[sender] = None
            return is_admitted
        if holding.granted_bytes:
            return True
        if sender not in self._line and not any(pool.is_scarce for pool in holding.pools):
            return True
        if missing_bytes and not has_queue:
            holding.change(held_bytes=holding.held_bytes, granted_bytes=0, wanted_bytes=missing_bytes)
            self._line.add(sender, sender.client.tenant)
            self._grant()
        return holding.granted_bytes > 0

    def _pools_of(self, tenant: str) -> tuple[_Pool, ...]:
        if tenant == NO_TENANT:
            return (self._node,)
        return self._node, self._tenants.setdefault(tenant, _Pool(self._node.bytes_max // TENANT_DIVISOR))

    def _on_change(self, pools: tuple[_Pool, ...]) -> None:
        """Give the grants that fit now, and pause or resume the connections if one of these pools closes or opens."""
        was_scarce = self.is_scarce
        self.is_scarce = bool(self._line) or self._node.held_bytes + self._node.granted_bytes > self._plentiful_bytes_max
        if not was_scarce and not self.is_scarce:
            return
        self._grant()
        changes = [pool.update_state() for pool in pools]
        if any(changes):
            # Those that are resumed first read first, and may close the pool again.
            for connection in dict.fromkeys((*self._shut_out, *self._connections())):
                connection.update_reading()
        if self.is_scarce and self._check is None:
            self._check = asyncio.get_running_loop().call_later(CHECK_S, self._close_stalled)

    def _grant(self) -> None:
        """Give grants to the waiting connections in turn, until one does not fit."""
        while (sender := self._line.first(self._is_within_share)) is not None:
            holding = self._holdings[sender]
            if not self._node.has_room(holding.wanted_bytes):
                return
            self._line.serve(sender)
            is_large = holding.held_bytes + holding.wanted_bytes > self._node.bytes_max // 4
            holding.oversize_in = self._node if is_large and not self._node.oversize_bytes else None
            holding.change(held_bytes=holding.held_bytes, granted_bytes=holding.wanted_bytes, wanted_bytes=0)
            holding.idle_checks = holding.blocking_checks = 0
            sender.update_reading()

    def _is_within_share(self, sender: Sender, _tenant: str) -> bool:
        holding = self._holdings[sender]
        return all(pool.has_room(holding.wanted_bytes) for pool in holding.pools[1:])

    def _close_stalled(self) -> None:
        """Count another check without progress for each connection, and close the stalled ones if clients wait.

        Checks are counted instead of seconds, so that a pause of this process makes no client look stalled.
        """
        loop = asyncio.get_running_loop()
        self._check = loop.call_later(CHECK_S, self._close_stalled) if self.is_scarce else None
        if self._line or self._node.is_closed:
            self.waited_at = loop.time()
        for sender, holding in list(self._holdings.items()):
            if sender in self._line or holding.held_bytes + holding.granted_bytes <= HARMLESS_BYTES:
                continue
            holding.idle_checks += 1
            checks_max = STALLED_CHECKS_OF_NODE if sender.is_held_up else STALLED_CHECKS
            if not self._is_in_the_way(sender, holding):
                continue
            holding.blocking_checks += holding.granted_bytes > 0
            if holding.idle_checks > checks_max:
                sender.refuse(STALLED)
            elif holding.granted_bytes and holding.blocking_checks > BLOCKING_CHECKS:
                sender.refuse(TOO_SLOW)

    def _is_in_the_way(self, sender: Sender, holding: _Holding) -> bool:
        """Return whether clients wait for the memory that a connection holds. Those at another tenant's limit do not."""
        has_waiters = self._line.has_waiters(sender.client.tenant) or self._line.first(self._is_within_share) is not None
        return has_waiters or any(pool.is_closed for pool in holding.pools)
