"""The memory for the responses that clients have not read yet. When it is scarce, consumers get less, and then wait.

    in use                  a fetch
    up to three quarters    gets a part of what is left, but at least one batch (KIP-74)
    more                    waits for its turn, unless its response is small

The clients of one tenant have half of that. While consumers wait, a client that reads nothing is closed.

Clients that do not read must not take all of it, so a part is kept for those that are known to read (`Reading`):

    the client      gets no records if these responses take
    UNKNOWN         those of UNKNOWN clients: half of it
    IMPATIENT       those of UNKNOWN and IMPATIENT clients: three quarters
    SHOWN           those of all clients: all of it

An UNKNOWN client then gets a *probe*: a response without records, which needs no memory. If it reads, it fetches again, and is
SHOWN for that one fetch. Earlier responses prove nothing, because a consumer sends its next fetch before it processes records.
Neither does a fetch that was sent ahead; it waits for its turn.

The last quarter of the limit is for other responses, whose size is known only when they exist. Beyond the limit, the connection
that has read nothing for the longest time is closed. One fetch response of more than a quarter does not count for that, so that a
client can read a stored batch of any size.
"""

import asyncio
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from quorumlog.host.sleep import sleep
from quorumlog.security.client import Client, Reading

from .waiting_line import NO_TENANT, TENANT_DIVISOR, WaitingLine

SMALL_BYTES = 16 << 10  # such a response normally goes to the kernel at once
PROBE_ROOM_BYTES = 2 * SMALL_BYTES  # enough to find out whether a response would be small
PROBE_DELAY_S = 0.01  # so that fetches that a client has sent together arrive before its first probe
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


class _Lane(NamedTuple):
    """The clients that have the same claim to memory."""

    tenant: str
    reading: Reading


class _Pool:
    """The memory for the fetch responses of the node, or of one tenant."""

    __slots__ = ("bytes_max", "sizes")

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self.sizes = [0] * len(Reading)  # unsent bytes, by what was known about their clients; reserved ones count as UNKNOWN

    @property
    def left_bytes(self) -> int:
        return self.bytes_max - sum(self.sizes)

    def admits(self, reading: Reading) -> bool:
        """Return whether such a client may get records now, by the second table in the module's docstring."""
        unknown_bytes, impatient_bytes, _ = self.sizes
        if reading is Reading.UNKNOWN and unknown_bytes >= self.bytes_max // 2:
            return False
        if reading is not Reading.SHOWN and unknown_bytes + impatient_bytes >= self.bytes_max * 3 // 4:
            return False
        return self.left_bytes > 0


@dataclass(slots=True)
class _Holding:
    lane: _Lane  # of its client, when it began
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
        self._node = _Pool(self._fetched_bytes_max)
        self._plentiful_bytes_max = self._fetched_bytes_max // 2 // TENANT_DIVISOR  # below this, each pool admits each client
        self._tenants: dict[str, _Pool] = {}  # by name
        self._holdings: dict[Reader, _Holding] = {}  # the one without progress for the longest time is first
        self._line: WaitingLine[asyncio.Future[None], _Lane] = WaitingLine()
        self._refreshed_at = float("-inf")
        self._poll: asyncio.TimerHandle | None = None  # set while consumers wait

    # --- connections

    def hold(self, reader: Reader, size: int) -> None:
        """Record that a connection now has `size` unsent bytes."""
        holding = self._holdings.get(reader) or _Holding(_lane_of(reader.client), 0)
        self.bytes += size - holding.size
        for pool in self._pools_of(holding.lane.tenant):
            pool.sizes[holding.lane.reading] += size - holding.size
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

    def room(self, client: Client) -> int:
        """Return the bytes of records that one more response may have. It leaves as much for the next one, and each waiter."""
        used_bytes = sum(self._node.sizes)
        if used_bytes < self._plentiful_bytes_max and client.tenant == NO_TENANT and not self._line:
            return (self._fetched_bytes_max - used_bytes) // 2
        if self.bytes >= self._plentiful_bytes_max:
            self._refresh_if_due()
        left_bytes = min(pool.left_bytes for pool in self._pools_of(client.tenant))
        waiter_count = sum(self._line.count(lane) for lane in self._line.lanes if lane.reading >= client.reading)
        room = max(0, left_bytes) // (2 + waiter_count)
        if self._admits(_lane_of(client)):
            return room
        return min(room, PROBE_ROOM_BYTES)

    def reserve(self, client: Client, size: int) -> None:
        """Take `size` bytes from the room for a response that is still being built. A negative size gives them back."""
        for pool in self._pools_of(client.tenant):
            pool.sizes[Reading.UNKNOWN] += size

    def must_wait(self, client: Client, *, has_turn: bool) -> bool:
        """Return whether a response that is not small must wait. `has_turn` is the result of an earlier `wait_for_turn`."""
        return not self._admits(_lane_of(client)) or (not has_turn and self._next_waiter() is not None)

    async def try_probe(self, client: Client) -> bool:
        """Return whether a client that must wait should get a response without records instead."""
        if client.reading is not Reading.UNKNOWN or client.is_probed:
            return False
        client.is_probed = True
        if not client.has_passed_probe:
            await sleep(PROBE_DELAY_S)
        return True

    async def wait_for_turn(self, client: Client, timeout_s: float) -> bool:
        """Wait until there is room, and the earlier waiters have had theirs. Return False after the timeout."""
        loop = asyncio.get_running_loop()
        turn: asyncio.Future[None] = loop.create_future()
        self._line.add(turn, _lane_of(client))
        self.waited_at = loop.time()
        if self._poll is None:
            self._poll = loop.call_later(REFRESH_S, self._on_poll)
        try:
            await asyncio.wait({turn}, timeout=timeout_s)
        finally:
            self._line.discard(turn)
        return turn.done()

    # --- inside

    def _pools_of(self, tenant: str) -> tuple[_Pool, ...]:
        if tenant == NO_TENANT:
            return (self._node,)
        if tenant not in self._tenants:
            self._tenants[tenant] = _Pool(self._fetched_bytes_max // TENANT_DIVISOR)
        return self._node, self._tenants[tenant]

    def _admits(self, lane: _Lane) -> bool:
        return all(pool.admits(lane.reading) for pool in self._pools_of(lane.tenant))

    def _next_waiter(self) -> asyncio.Future[None] | None:
        return self._line.first(lambda _turn, lane: self._admits(lane))

    def _is_in_the_way(self, holding: _Holding) -> bool:
        """Return whether a consumer waits because of a limit for which these unsent bytes count."""
        for lane in self._line.lanes:
            tenant = lane.tenant if lane.tenant == holding.lane.tenant else NO_TENANT
            if not self._admits(_Lane(tenant, max(lane.reading, holding.lane.reading))):
                return True
        return False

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
            if holding.idle_refreshes > STALLED_REFRESHES and self._is_in_the_way(holding):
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


def begin_fetch(client: Client, max_wait_ms: int) -> None:
    """Note whether the client of a new fetch can be probed."""
    if client.reading is not Reading.SHOWN:
        client.reading = Reading.UNKNOWN if max_wait_ms > 0 else Reading.IMPATIENT


def end_fetch(client: Client, *, has_next: bool) -> None:
    """Note what a client's next fetch will show, after the response to its last one. With `has_next`, it has arrived already."""
    has_shown = client.is_probed and not has_next
    client.reading = Reading.SHOWN if has_shown else Reading.UNKNOWN
    client.is_probed &= has_next
    client.has_passed_probe |= has_shown


def _lane_of(client: Client) -> _Lane:
    return _Lane(client.tenant, client.reading)
