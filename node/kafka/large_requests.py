"""Requests with thousands of partitions, topics or groups, which would block the event loop for too long.

They are decoded and encoded in a thread (`run`), and handled in parts (`async for item in large.iterate_with_pauses(items)`).
They share turns of the event loop, so that the time that others wait does not depend on how many there are:

    | turn: parts of some of these requests | pause: whatever other clients want | turn | pause | ...

The number of such requests at a time is limited over all connections, because a decoded message is many times larger than its
bytes.
"""

import asyncio
import sys
import threading
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from typing import Any

from quorumlog.host.ports import Worker

ITEMS_MAX = 500_000  # of one request: five times the partitions of a cluster; at worst 600 MB with the response
BYTES_AT_ONCE_MAX = 8 << 20  # of requests at a time; a larger one is handled alone
STRUCTS_AT_ONCE_MAX = 2_000  # of a response that is built or encoded on the event loop; some 5 ms
TIME_SLICE_S = 0.01  # for which one request may append batches before others have their turn
PART_S, PART_ITEMS = 0.001, 100  # a part ends at either limit; simulated time stands still during one
SWITCH_INTERVAL_S = 0.0005
TURN_S = 0.002
PAUSE_S = 0.001
PARTS_MAX = 50  # in a turn; simulated time stands still during one


class LargeRequests:
    """Keeps very large requests from blocking the event loop, with a worker thread, pauses, and a limit on their bytes.

    Owned by the node, which also closes the worker.
    """

    def __init__(self, worker: Worker, now: Callable[[], float], *, bytes_at_once_max: int = BYTES_AT_ONCE_MAX) -> None:
        self._worker = worker
        self._turns = Turns(now)
        self._bytes_at_once_max = bytes_at_once_max
        self._bytes = 0
        self._waiting: deque[tuple[int, asyncio.Future[None]]] = deque()

    async def run[T](self, work: Callable[[], T]) -> T:
        """Run CPU-bound `work`, such as decoding or encoding, in the worker thread, and return its result."""
        return await self._worker.run(lambda: run_with_short_switch_interval(work))

    def iterate_with_pauses[T](self, items: Iterable[T], *, part_items: int = PART_ITEMS) -> InTurns[T]:
        """Return an async iterator over `items` that pauses between parts to let other requests run.

        The first part never waits.
        """
        return InTurns(items, self._turns, part_items)

    @asynccontextmanager
    async def reserve(self, size: int) -> AsyncIterator[None]:
        """Reserve `size` bytes of the limit for large requests while the block runs. Waits for room, in the order of arrival."""
        if self._waiting or not self._has_room(size):
            waiting: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._waiting.append((size, waiting))
            try:
                await waiting
            except asyncio.CancelledError:
                self._give_up(size, waiting)
                raise
        else:
            self._bytes += size
        try:
            yield
        finally:
            self._leave(size)

    def _has_room(self, size: int) -> bool:
        return not self._bytes or self._bytes + size <= self._bytes_at_once_max

    def _give_up(self, size: int, waiting: asyncio.Future[None]) -> None:
        """Take a cancelled request out of the queue, or release its bytes if it was already admitted."""
        if not waiting.cancelled():
            self._leave(size)  # it was admitted already
        elif (size, waiting) in self._waiting:
            self._waiting.remove((size, waiting))
            self._admit_waiting()

    def _leave(self, size: int) -> None:
        """Release the bytes of a request, and admit waiting requests."""
        self._bytes -= size
        self._admit_waiting()

    def _admit_waiting(self) -> None:
        """Admit waiting requests, in order, while they fit."""
        while self._waiting and self._has_room(self._waiting[0][0]):
            size, waiting = self._waiting.popleft()
            if not waiting.cancelled():
                self._bytes += size
                waiting.set_result(None)


def weight_of(body: Any) -> int:
    """Estimate the number of structs in a response body, from the first item of each array. Called for each response."""
    if not isinstance(body, dict):
        return 1
    return 1 + sum([len(value) * weight_of(value[0]) for value in body.values() if value and isinstance(value, list | tuple)])


def run_with_short_switch_interval[T](work: Callable[[], T]) -> T:
    """Call `work` with a short thread switch interval, so that the event loop does not wait 5 ms for the interpreter's lock."""
    with SHORT_TURNS:
        return work()


class ShortTurns:
    """A context manager that shortens the interpreter's thread switch interval.

    The interval applies to the whole process, so the last thread that leaves restores it.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._users = 0
        self._ordinary_s = sys.getswitchinterval()

    def __enter__(self) -> None:
        with self._lock:
            if not self._users:
                self._ordinary_s = sys.getswitchinterval()
                sys.setswitchinterval(SWITCH_INTERVAL_S)
            self._users += 1

    def __exit__(self, *_: object) -> None:
        with self._lock:
            self._users -= 1
            if not self._users:
                sys.setswitchinterval(self._ordinary_s)


SHORT_TURNS = ShortTurns()


class InTurns[T]:
    """An async iterator that yields items in parts, and lets other requests run between the parts.

    It serves one loop. It is not a generator, which the garbage collector would have to close after a cancellation.
    """

    def __init__(self, items: Iterable[T], turns: Turns, part_items: int) -> None:
        self._items = iter(items)
        self._turns = turns
        self._part_items = part_items
        self._begin_part()

    def __aiter__(self) -> InTurns[T]:
        return self

    async def __anext__(self) -> T:
        for item in self._items:
            if not self._items_left or self._turns.now() >= self._part_ends:
                await self._turns.next()
                self._begin_part()
            self._items_left -= 1
            return item
        raise StopAsyncIteration

    def _begin_part(self) -> None:
        self._items_left, self._part_ends = self._part_items, self._turns.now() + PART_S


class Turns:
    """Schedules the parts of all large requests into short time slices (turns), with pauses for other clients between them.

    Owned by `LargeRequests`.
    """

    def __init__(self, now: Callable[[], float]) -> None:
        """Measure turns with `now`, which must not be the event loop's clock: uvloop's time does not advance during a turn."""
        self.now = now
        self._waiting: deque[asyncio.Future[None]] = deque()
        self._ends_at = 0.0  # the end of the present turn
        self._parts = 0  # how many parts may still begin in it
        self._is_due = False  # the next turn is scheduled

    async def next(self) -> None:
        """Wait until the caller may handle its next part: at once if this turn has time left, otherwise in a later turn.

        Waiting requests get their turns in order.
        """
        if self._parts > 0 and self.now() < self._ends_at:
            self._parts -= 1
            return
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.append(turn)
        self._schedule_turn()
        await turn

    def _schedule_turn(self) -> None:
        """Schedule the next turn after a pause, unless it is scheduled already."""
        if not self._is_due:
            self._is_due = True
            asyncio.get_running_loop().call_later(PAUSE_S, self._begin)

    def _begin(self) -> None:
        """Begin a turn, and wake the request that has waited longest."""
        self._is_due = False
        while self._waiting:
            turn = self._waiting.popleft()
            if not turn.done():  # its client may have gone
                self._ends_at = self.now() + TURN_S
                self._parts = PARTS_MAX
                turn.set_result(None)
                break
        if self._waiting:
            asyncio.get_running_loop().call_soon(self._schedule_turn)  # the pause begins after this turn
