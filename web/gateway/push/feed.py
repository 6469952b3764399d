"""The records of a subscription that a gateway holds from one node: it locks them, renews their locks, and acknowledges them."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from typing import Protocol, TypeVar

from quorumlog.admin import AdminError
from quorumlog.admin.subscriptions.member import Acknowledgment, Answer, Locked, Place, Session

T = TypeVar("T")

IDLE_WAIT_S = 1.0  # at the node, while no record is held
BUSY_WAIT_S = 0.25  # here, while one is: a request that waited at the node would delay its acknowledgment
RETRY_S = 0.5
GATHER_S = 0.002
RENEWALS_PER_LOCK = 3
HELD_MAX, HELD_BYTES_MAX = 2_000, 16 << 20


class Consumer(Protocol):
    """What a feed needs of its `Delivery`."""

    def in_thread(self, work: Callable[[], T]) -> Awaitable[T]: ...
    def demand(self, feed: "Feed") -> int: ...
    def on_locked(self, feed: "Feed", records: list[Locked]) -> None: ...
    def on_cluster_error(self, error: AdminError) -> None: ...


class Feed:
    """Its owner sets `partitions`, awaits `run`, and calls `close`."""

    def __init__(self, consumer: Consumer, connect: Callable[[], Session]) -> None:
        self.partitions: Collection[int] = ()
        self._consumer, self._connect = consumer, connect
        self._held: dict[Place, Locked] = {}
        self._settled: dict[Place, Acknowledgment] = {}
        self._renew_at = 0.0
        self._changed = asyncio.Event()
        self._is_closed = False

    def holds(self, locked: Locked) -> bool:
        """False once its lock may have ended: another gateway may be beyond it then."""
        return self._held.get(locked.place) is locked

    def settle(self, locked: Locked, acknowledgment: Acknowledgment) -> None:
        if self.holds(locked):
            del self._held[locked.place]
            self._settled[locked.place] = acknowledgment
            self._changed.set()

    def close(self) -> None:
        """`run` sends the last acknowledgments, and returns. The other locks end."""
        self._is_closed = True
        self._changed.set()

    async def run(self) -> None:
        while not self._is_closed:
            try:
                if self.partitions:
                    with contextlib.closing(await self._consumer.in_thread(self._connect)) as session:
                        await self._serve(session)
                    continue
            except AdminError as error:
                self._consumer.on_cluster_error(error)
            finally:
                self._held, self._settled = {}, {}
            await self._wait(RETRY_S)

    async def _serve(self, session: Session) -> None:
        while self._settled or (not self._is_closed and (self.partitions or self._held)):
            self._changed.clear()
            answer = await self._exchange(session)
            if answer is not None and answer.errors and not answer.locked:
                await self._wait(RETRY_S)
            elif answer is None or self._held:
                await self._wait(0 if answer and answer.locked else BUSY_WAIT_S)

    async def _exchange(self, session: Session) -> Answer | None:
        """None if there is nothing to say or to request."""
        now = asyncio.get_running_loop().time()
        acknowledgments, self._settled = self._settled, {}
        if renews := bool(self._held) and now >= self._renew_at:
            acknowledgments |= dict.fromkeys(self._held, Acknowledgment.RENEW)
        wanted = self._room()
        if not wanted and not acknowledgments:
            return None
        had_none = not self._held
        wait_s = IDLE_WAIT_S if had_none and wanted else 0.0
        work = partial(session.exchange, self.partitions, acknowledgments, records_max=wanted, wait_s=wait_s)
        answer = await self._consumer.in_thread(work)
        if renews or had_none:
            self._renew_at = now + answer.lock_s / RENEWALS_PER_LOCK
        self._take(answer)
        return answer

    def _room(self) -> int:
        if self._is_closed or sum(one.size for one in self._held.values()) >= HELD_BYTES_MAX:
            return 0
        return max(0, min(self._consumer.demand(self), HELD_MAX - len(self._held)))

    def _take(self, answer: Answer) -> None:
        if answer.errors:
            self._held = {place: one for place, one in self._held.items() if place.partition not in answer.errors}
            self._settled = {place: one for place, one in self._settled.items() if place.partition not in answer.errors}
            self._consumer.on_cluster_error(next(iter(answer.errors.values())))
        # A node that has lost its locks hands out records again that are still here.
        new = [one for one in answer.locked if one.place not in self._held and one.place not in self._settled]
        self._held |= {one.place: one for one in new}
        self._settled |= answer.settled
        self._consumer.on_locked(self, new)

    async def _wait(self, seconds: float) -> None:
        """Until a record is settled, and a moment more: each exchange costs the cluster a write."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._changed.wait()
        await asyncio.sleep(GATHER_S)
        self._changed.clear()
