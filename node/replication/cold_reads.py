"""Runs disk reads in worker threads, so that a reader of old records does not delay other requests on the event loop."""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import cast

from quorumlog.host.ports import Worker
from quorumlog.host.shield import shielded
from quorumlog.partitions.log.residence import PrefetchedRanges
from quorumlog.partitions.results import CacheMiss

WAIT_MAX_S = 10.0
SEARCHES_MAX = 64


class ColdReads:
    """A pool of worker threads for reads that miss the page cache.

    Each reader waits for at most one read, and readers take turns. The node owns the pool, and closes the workers.
    """

    def __init__(self, workers: Sequence[Worker]) -> None:
        """Create the pool. Without workers, all work is done on the event loop."""
        self._idle = list(workers)
        self._turns = asyncio.Semaphore(len(workers)) if workers else None
        self.searches = asyncio.Semaphore(SEARCHES_MAX)  # limits searches by timestamp: each may keep a file open

    async def prefetch(self, cache_misses: Iterable[CacheMiss], prefetched: PrefetchedRanges) -> bool:
        """Load the data of these cache misses into memory, and record each one in `prefetched`.

        Return False if the disk or the object store has not delivered all of them within WAIT_MAX_S.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(WAIT_MAX_S):
                for miss in cache_misses:
                    await self.run(miss)
                    prefetched.note(miss)
                return True
        return False

    async def run[T](self, work: Callable[[], T] | CacheMiss) -> T:
        """Run blocking work on a worker thread and return its result, or wait until the data of a cache miss is loaded.

        The caller sets the timeout.
        """
        if isinstance(work, CacheMiss):
            return cast(T, await (self.run(work.prefetch) if work.arrival is None else work.arrival()))
        if self._turns is None:
            return work()
        await self._turns.acquire()
        # If the caller gives up, the turn lasts until the thread is done. Otherwise abandoned reads would queue there.
        running = asyncio.ensure_future((worker := self._idle.pop()).run(work))
        running.add_done_callback(partial(self._end_turn, self._turns, worker))
        return await shielded(running)

    def _end_turn(self, turns: asyncio.Semaphore, worker: Worker, _running: object) -> None:
        self._idle.append(worker)
        turns.release()


class ColdQueue[T]:
    """A queue that prefetches data for readers without a task of their own, such as the partitions of one follower.

    Its owner runs `serve`.
    """

    def __init__(self, cold_reads: ColdReads, resume: Callable[[T], None]) -> None:
        """Create an empty queue. `resume` is called when a reader's data is in memory, or the wait has timed out."""
        self._cold_reads = cold_reads
        self._resume = resume
        self._waiting: dict[T, tuple[CacheMiss, PrefetchedRanges]] = {}
        self._has_waiting = asyncio.Event()

    def add(self, reader: T, cache_miss: CacheMiss, prefetched: PrefetchedRanges) -> None:
        self._waiting[reader] = (cache_miss, prefetched)
        self._has_waiting.set()

    def discard(self, reader: T) -> None:
        self._waiting.pop(reader, None)

    async def serve(self) -> None:
        """Prefetch the data of each waiting reader in turn, and resume that reader. Runs until it is cancelled."""
        while await self._has_waiting.wait():
            while self._waiting:
                reader, (miss, prefetched) = next(iter(self._waiting.items()))
                await self._cold_reads.prefetch([miss], prefetched)
                if self._waiting.pop(reader, None) is not None:
                    self._resume(reader)
            self._has_waiting.clear()
