"""The memory for the requests of all clients. When it is scarce, clients wait, as in Kafka (KIP-72).

A request needs memory from its first byte until it starts. If the node simply stopped reading at the limit, the memory could be
full of unfinished requests for good. So a connection gets a *grant* for the rest of its request:

    in use              a connection reads
    up to a quarter     all that has arrived
    more                until it holds 4 KiB, and beyond that exactly the bytes of its grant

The first 4 KiB of each connection do not count, so small requests such as heartbeats never wait, and each client can say how
much it needs. Grants are given in turn, as long as they fit. The same rules apply to the clients of each tenant, with half of
the limit. One request of more than a quarter does not count, so that it delays no others. While clients wait, a connection is
closed if it holds memory without progress, or keeps one grant for very long.
"""

import asyncio
from dataclasses import dataclass
from typing import Protocol

from quorumlog.security.client import Client

from .waiting_line import NO_TENANT, TENANT_DIVISOR, WaitingLine

CHECK_S = 1.0
PROGRESS_BYTES = 16 << 10  # of an unfinished request
STALLED_CHECKS = 3  # in a row without progress
STALLED_CHECKS_OF_NODE = 30  # if the node is the cause; clients have given up such a request by then
BLOCKING_CHECKS = 30  # for which one grant may keep others waiting
FREE_BYTES = 4 << 10  # each connection may always hold so many
STALLED = "other clients wait for memory (request_bytes_total_max), and the requests of this one make no progress"
TOO_SLOW = "other clients wait for memory (request_bytes_total_max), and a request of this one arrives too slowly"


class Sender(Protocol):
    """A connection whose requests are counted."""

    client: Client

    @property
    def is_held_up(self) -> bool:
        """Whether its requests wait for the node: for an earlier request, a quota, or their turn."""

    def update_reading(self) -> None:
        """Pause or resume reading, as `RequestMemory.may_read` says."""

    def refuse(self, reason: object) -> None: ...


@dataclass(slots=True)
class _Pool:
    """The request memory of the node, or of one tenant."""

    bytes_max: int
    held_bytes: int = 0  # beyond the free bytes of each connection
    waiting_bytes: int = 0  # the part of those on connections that wait for a grant
    granted_bytes: int = 0  # that have yet to arrive
    oversize_bytes: int = 0  # held by, and granted to, the one request that arrives beside the limit

    @property
    def is_scarce(self) -> bool:
        return self.held_bytes + self.granted_bytes > self.bytes_max // 4

    def has_room(self, size: int) -> bool:
        """Return whether a grant fits. If nothing else would free memory, one grant is given although it does not."""
        fits = self.held_bytes + self.granted_bytes - self.oversize_bytes + size <= self.bytes_max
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

    @property
    def is_scarce(self) -> bool:
        return any(pool.is_scarce for pool in self.pools)

    def change(self, *, held_bytes: int, granted_bytes: int, wanted_bytes: int) -> None:
        """Set the bytes, and update the sums of the pools."""
        self._add_to_pools(-1)
        self.held_bytes = held_bytes
        self.granted_bytes = granted_bytes
        self.wanted_bytes = wanted_bytes
        self._add_to_pools(1)

    def _add_to_pools(self, sign: int) -> None:
        held_bytes = sign * max(0, self.held_bytes - FREE_BYTES)
        for pool in self.pools:
            pool.held_bytes += held_bytes
            pool.granted_bytes += sign * self.granted_bytes
            pool.waiting_bytes += held_bytes if self.wanted_bytes else 0
        if self.oversize_in is not None and self.granted_bytes:
            self.oversize_in.oversize_bytes += held_bytes + sign * self.granted_bytes


class RequestMemory:
    """Counts the bytes of unhandled requests, and decides which connections may read. `ClientConnections` owns it."""

    def __init__(self, bytes_max: int) -> None:
        self.bytes = 0
        self.is_scarce = False  # otherwise all connections may read all that has arrived
        self.waited_at = float("-inf")  # when a client last had to wait for long, by the loop's time
        self._node = _Pool(bytes_max)
        self._plentiful_bytes_max = bytes_max // 4 // TENANT_DIVISOR  # up to here, no pool can be scarce
        self._tenants: dict[str, _Pool] = {}  # by name
        self._holdings: dict[Sender, _Holding] = {}
        self._line: WaitingLine[Sender] = WaitingLine()
        self._check: asyncio.TimerHandle | None = None

    @property
    def bytes_max(self) -> int:
        return self._node.bytes_max

    def hold(self, sender: Sender, size: int, *, received_bytes: int = 0, has_started: bool = False) -> None:
        """Record that a connection now holds `size` bytes, after it has received some, or has started a request."""
        holding = self._holdings.get(sender)
        if holding is None:
            if not size:
                return
            holding = self._holdings[sender] = _Holding(self._pools_of(sender.client.tenant))
        self.bytes += size - holding.held_bytes
        holding.progress_bytes += received_bytes
        if has_started or holding.progress_bytes >= PROGRESS_BYTES:
            holding.progress_bytes = holding.idle_checks = 0
        granted_bytes = max(0, holding.granted_bytes - received_bytes) if size else 0
        holding.change(held_bytes=size, granted_bytes=granted_bytes, wanted_bytes=holding.wanted_bytes)
        if not size:
            del self._holdings[sender]
            self._line.discard(sender)
        self._on_change()

    def may_read(self, sender: Sender, *, missing_bytes: int, has_queue: bool) -> bool:
        """Return whether a connection may read now. If it needs a grant for that, it waits for one.

        `missing_bytes` are those of its unfinished request. With `has_queue`, it has whole requests that have not started.
        """
        holding = self._holdings.get(sender)
        if holding is None or holding.granted_bytes:
            return True
        if sender not in self._line and (holding.held_bytes < FREE_BYTES or not holding.is_scarce):
            return True
        if missing_bytes and not has_queue:
            holding.change(held_bytes=holding.held_bytes, granted_bytes=0, wanted_bytes=missing_bytes)
            self._line.add(sender, sender.client.tenant)
            self._grant()
        return holding.granted_bytes > 0

    def read_bytes_max(self, sender: Sender) -> int | None:
        """Return how many bytes the next read of a connection may take, or None if there is no limit.

        It is at least 1, because a connection learns only after a read that it must pause.
        """
        holding = self._holdings.get(sender) or _Holding(self._pools_of(sender.client.tenant))
        if not holding.is_scarce:
            return None
        return holding.granted_bytes or max(1, FREE_BYTES - holding.held_bytes)

    def _pools_of(self, tenant: str) -> tuple[_Pool, ...]:
        if tenant == NO_TENANT:
            return (self._node,)
        return self._node, self._tenants.setdefault(tenant, _Pool(self._node.bytes_max // TENANT_DIVISOR))

    def _on_change(self) -> None:
        """Give the grants that fit now, and watch the connections while memory is scarce."""
        self._grant()
        self.is_scarce = bool(self._line) or self._node.held_bytes + self._node.granted_bytes > self._plentiful_bytes_max
        if self.is_scarce and self._check is None:
            self._check = asyncio.get_running_loop().call_later(CHECK_S, self._close_stalled)

    def _grant(self) -> None:
        """Give grants to the waiting connections in turn, until one does not fit."""
        while self._line and (sender := self._line.first(self._is_within_limit)) is not None:
            holding = self._holdings[sender]
            if not self._node.has_room(holding.wanted_bytes):
                return
            self._line.serve(sender)
            is_large = holding.held_bytes + holding.wanted_bytes > self._node.bytes_max // 4
            holding.oversize_in = self._node if is_large and not self._node.oversize_bytes else None
            holding.change(held_bytes=holding.held_bytes, granted_bytes=holding.wanted_bytes, wanted_bytes=0)
            holding.idle_checks = holding.blocking_checks = 0
            sender.update_reading()

    def _is_within_limit(self, sender: Sender, _tenant: str) -> bool:
        holding = self._holdings[sender]
        return all(pool.has_room(holding.wanted_bytes) for pool in holding.pools[1:])

    def _close_stalled(self) -> None:
        """Count another check without progress for each connection, and close the stalled ones if clients wait.

        Checks are counted instead of seconds, so that a pause of this process makes no client look stalled.
        """
        loop = asyncio.get_running_loop()
        self._check = loop.call_later(CHECK_S, self._close_stalled) if self.is_scarce else None
        if self._line:
            self.waited_at = loop.time()
        for sender, holding in list(self._holdings.items()):
            if sender in self._line or holding.held_bytes + holding.granted_bytes <= FREE_BYTES:
                continue
            holding.idle_checks += 1
            checks_max = STALLED_CHECKS_OF_NODE if sender.is_held_up else STALLED_CHECKS
            if not self._is_in_the_way(sender):
                continue
            holding.blocking_checks += holding.granted_bytes > 0
            if holding.idle_checks > checks_max:
                sender.refuse(STALLED)
            elif holding.granted_bytes and holding.blocking_checks > BLOCKING_CHECKS:
                sender.refuse(TOO_SLOW)

    def _is_in_the_way(self, sender: Sender) -> bool:
        """Return whether clients wait for the memory that a connection holds. Those at another tenant's limit do not."""
        return self._line.has_waiters(sender.client.tenant) or self._line.first(self._is_within_limit) is not None
