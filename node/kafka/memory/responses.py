"""The memory for the responses that clients have not read yet. When it is scarce, consumers get less, and then wait.

    in use                  a fetch
    up to three quarters    gets a part of what is left, but at least one batch (KIP-74)
    more                    waits for its turn, unless its response is small

The clients of one tenant have half of that. While consumers wait, a client that reads nothing is closed.

The last quarter is for other responses, whose size is known only when they exist. Beyond the limit, the connection that has read
nothing for the longest time is closed. One fetch response of more than a quarter does not count for that, so that a client can
read a stored batch of any size.
"""

import asyncio
from collections import Counter
from dataclasses import dataclass
from typing import Protocol

from quorumlog.security.client import Client

from .waiting_line import NO_TENANT, TENANT_DIVISOR, WaitingLine

SMALL_BYTES = 16 << 10  # such a response normally goes to the kernel at once
REFRESH_S = 0.02  # least time between two sums of what all clients have read
STALLED_REFRESHES = 150  # in a row without progress, while consumers wait
KERNEL_REFRESHES = 50  # without progress, between two looks at a socket
STALLED = "consumers wait for memory (response_bytes_total_max), and this client is not reading its responses"


class Reader(Protocol):
    """A connection whose responses are counted."""

    client: Client
    is_fetching: bool  # its latest request is a Fetch or a ShareFetch

    @property
    def bytes_in_kernel(self) -> int:
        """The bytes of responses that the kernel has taken, but the client has not."""

    def account_answers(self) -> None:
        """Report the unsent bytes to `ResponseMemory.hold`."""

    def refuse(self, reason: object) -> None: ...


@dataclass(slots=True)
class _Holding:
    tenant: str
    size: int
    idle_refreshes: int = 0
    bytes_in_kernel: int | None = None  # at the last look since its last progress


class ResponseMemory:
    """Counts the bytes of unsent responses, and gives fetches their room. `ClientConnections` owns it."""

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self.bytes = 0
        self.waited_at = float("-inf")  # when a consumer last had to wait, by the loop's time
        self._fetched_bytes_max = bytes_max * 3 // 4
        self._reserved_bytes = 0
        self._tenant_bytes: Counter[str] = Counter()
        self._holdings: dict[Reader, _Holding] = {}  # the one without progress for the longest time is first
        self._line: WaitingLine[asyncio.Future[None]] = WaitingLine()
        self._refreshed_at = float("-inf")
        self._poll: asyncio.TimerHandle | None = None  # set while consumers wait

    # --- connections

    def hold(self, reader: Reader, size: int) -> None:
        """Record that a connection now has `size` unsent bytes."""
        holding = self._holdings.get(reader) or _Holding(reader.client.tenant, 0)
        self.bytes += size - holding.size
        self._tenant_bytes[holding.tenant] += size - holding.size
        if size < holding.size:
            del self._holdings[reader]
            holding.idle_refreshes = 0
            holding.bytes_in_kernel = None
        holding.size = size
        if size:
            self._holdings[reader] = holding

    def enforce_limit(self) -> None:
        """Close connections, those without progress for the longest time first, until the limit is kept."""
        if self.bytes > self.bytes_max:
            self._refresh_if_due()
        if self.bytes <= self.bytes_max:
            return
        oversize = self._oversize_reader()
        oversize_bytes = 0 if oversize is None else self._holdings[oversize].size
        while self.bytes - oversize_bytes > self.bytes_max:
            reader = next(reader for reader in self._holdings if reader is not oversize)
            reader.refuse(f"the responses to all clients exceed the limit ({self.bytes} bytes), and this client is not reading")

    def _oversize_reader(self) -> Reader | None:
        """Return the consumer with the most unsent bytes, if they are more than the quarter that fetches leave free."""
        free_bytes = self.bytes_max - self._fetched_bytes_max
        readers = [reader for reader, holding in self._holdings.items() if reader.is_fetching and holding.size > free_bytes]
        return max(readers, key=lambda reader: self._holdings[reader].size, default=None)

    # --- fetches

    def room(self, tenant: str) -> int:
        """Return the bytes of records that one more response may have. It leaves as much for the next one, and each waiter."""
        if self.bytes > self._fetched_bytes_max // 2 // TENANT_DIVISOR:
            self._refresh_if_due()
        return max(0, self._left_bytes(tenant)) // (2 + len(self._line))

    def reserve(self, tenant: str, size: int) -> None:
        """Take `size` bytes from the room for a response that is still being built. A negative size gives them back."""
        self._reserved_bytes += size
        self._tenant_bytes[tenant] += size

    def must_wait(self, tenant: str, *, has_turn: bool) -> bool:
        """Return whether a response that is not small must wait. `has_turn` is the result of an earlier `wait_for_turn`."""
        return self._left_bytes(tenant) <= 0 or (not has_turn and self._next_waiter() is not None)

    async def wait_for_turn(self, tenant: str, timeout_s: float) -> bool:
        """Wait until there is room, and the earlier waiters have had theirs. Return False after the timeout."""
        loop = asyncio.get_running_loop()
        turn: asyncio.Future[None] = loop.create_future()
        self._line.add(turn, tenant)
        self.waited_at = loop.time()
        if self._poll is None:
            self._poll = loop.call_later(REFRESH_S, self._on_poll)
        try:
            await asyncio.wait({turn}, timeout=timeout_s)
        finally:
            self._line.discard(turn)
        return turn.done()

    # --- inside

    def _left_bytes(self, tenant: str) -> int:
        left_bytes = self._fetched_bytes_max - self.bytes - self._reserved_bytes
        if tenant == NO_TENANT:
            return left_bytes
        return min(left_bytes, self._fetched_bytes_max // TENANT_DIVISOR - self._tenant_bytes[tenant])

    def _next_waiter(self) -> asyncio.Future[None] | None:
        return self._line.first(lambda _turn, tenant: self._left_bytes(tenant) > 0)

    def _refresh_if_due(self) -> None:
        if asyncio.get_running_loop().time() - self._refreshed_at >= REFRESH_S:
            self._refresh()

    def _refresh(self) -> None:
        """Recount the unsent bytes of each connection. A transport reports only that its buffer has become nearly empty."""
        self._refreshed_at = asyncio.get_running_loop().time()
        for reader in list(self._holdings):
            reader.account_answers()

    def _on_poll(self) -> None:
        """Close the stalled connections, and wake the waiters for which there is room.

        Polls are counted instead of seconds, so that a pause of this process makes no client look stalled.
        """
        self._poll = asyncio.get_running_loop().call_later(REFRESH_S, self._on_poll) if self._line else None
        self._refresh()
        for reader, holding in list(self._holdings.items()):
            holding.idle_refreshes += 1
            if holding.idle_refreshes % KERNEL_REFRESHES == 0:
                self._look_for_slow_progress(reader, holding)
            if holding.idle_refreshes > STALLED_REFRESHES and self._line and self._left_bytes(holding.tenant) <= 0:
                reader.refuse(STALLED)
        self._wake_next()

    def _look_for_slow_progress(self, reader: Reader, holding: _Holding) -> None:
        """Note progress if the client has read from the kernel's buffer, which takes more only after about a megabyte."""
        bytes_in_kernel = reader.bytes_in_kernel
        if holding.bytes_in_kernel not in (None, bytes_in_kernel):
            holding.idle_refreshes = 0
            self._holdings[reader] = self._holdings.pop(reader)
        holding.bytes_in_kernel = bytes_in_kernel

    def _wake_next(self) -> None:
        """Wake one waiter in each turn of the loop, so that the responses of the earlier ones count."""
        if (turn := self._next_waiter()) is not None:
            self._line.serve(turn)
            turn.set_result(None)
            asyncio.get_running_loop().call_soon(self._wake_next)
