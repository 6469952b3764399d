"""Does the slow work for the journal in a thread of its own, so that no flush round waits for it.

It creates the file when the first small batch comes, syncs the segments to free its blocks, and removes it at a clean stop.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import closing
from functools import partial

from quorumlog.host.ports import Disk, DiskFile, KVStore, Worker
from quorumlog.partitions.journal.blocks import BLOCK_BYTES
from quorumlog.partitions.journal.file import NotCreated, create_journal, remove_journal
from quorumlog.partitions.journal.journal import RING_SIZE_MIN, Journal

from ...slices import InParts
from ...tasks import Tasks
from ..node_health.disk_space import DiskSpace
from ..wakeup import Wakeup

logger = logging.getLogger(__name__)

CREATED_AGAIN_AFTER_S = 60.0
SPREAD_FRACTION, SPREAD_MAX_S = 0.125, 1.0  # of the time since the last write-back: its writes at once would delay the rounds
WRITTEN_AT_ONCE_MAX = 50  # segments
SPACE_DIVISOR = 8  # it takes at most an eighth of the space that records could use


class WriteBack:
    """The task that maintains the node's journal file: it creates it, syncs segments to free its blocks, and removes it.

    `wait_for_round_end` waits for the running flush round, and `settle_logs` gives the journaled logs durable checkpoints.
    The node owns this object, which owns the worker.
    """

    def __init__(
        self,
        journal: Journal,
        disk: Disk,
        store: KVStore,
        space: DiskSpace,
        worker: Worker,
        tasks: Tasks,
        *,
        journal_bytes: int,
        wait_for_round_end: Callable[[], Awaitable[None]],
        settle_logs: Callable[[], Awaitable[None]],
    ) -> None:
        self._journal = journal
        self._disk = disk
        self._store = store
        self._space = space
        self._worker = worker
        self._tasks = tasks
        self._ring_size = max(RING_SIZE_MIN, journal_bytes // BLOCK_BYTES) if journal_bytes else 0
        self._round_over = wait_for_round_end
        self._settle_logs = settle_logs
        self._wakeup = Wakeup()
        self._task: asyncio.Task[None] | None = None
        self._paused_until = float("-inf")  # by the loop's time
        journal.is_wanted = self._ring_size > 0
        journal.on_due = self._on_due

    async def close(self) -> None:
        """Sync the journaled segments and remove the journal. Later flush rounds sync the segments themselves."""
        self._journal.is_wanted = False
        if self._task is not None:
            self._wakeup.set()
            await asyncio.wait({self._task})
        self._wakeup.close()
        self._worker.close()

    def _on_due(self, within_s: float) -> None:
        """Schedule a write-back within `within_s`, or start to create the journal if there is none and the disk has room."""
        if self._task is not None:
            self._wakeup.set_within(within_s)
            return
        lacks_space = 0 <= self._space.usable < SPACE_DIVISOR * self._ring_size * BLOCK_BYTES
        if not lacks_space and asyncio.get_running_loop().time() >= self._paused_until:
            self._task = self._tasks.spawn(self._run(), "write-back")

    async def _run(self) -> None:
        """Create a journal file, maintain it while it is wanted, and remove it.

        If this fails after the creation, the node stops, and the next start replays the file.
        """
        try:
            await self._worker.run(partial(create_journal, self._disk, self._store, self._ring_size))
        except NotCreated as error:
            logger.warning("each segment is synced by itself, because there is no journal: %s", error)
            self._paused_until = asyncio.get_running_loop().time() + CREATED_AGAIN_AFTER_S
        else:
            await self._keep_room()
            await self._worker.run(partial(remove_journal, self._disk, self._store))
        self._task = None

    async def _keep_room(self) -> None:
        """Free the journal's blocks by write-backs as long as the journal is wanted, and then empty it."""
        journal = self._journal
        now = asyncio.get_running_loop().time
        journal.open()
        while journal.is_wanted:
            began = now()
            await self._wakeup.wait()
            await self._write_back(min(SPREAD_MAX_S, SPREAD_FRACTION * (now() - began)) if journal.is_wanted else 0.0)
        with closing(journal.take_file()):
            await self._write_back()
            await self._round_over()

    async def _write_back(self, spread_s: float = 0.0) -> None:
        self._wakeup.clear_deadline()
        segments, start = self._journal.begin_write_back()
        await self._settle_logs()
        unneeded = self._journal.take_unneeded()
        async for part in InParts(segments.values(), WRITTEN_AT_ONCE_MAX):
            for segment in part:
                segment.write_out()
        await self._worker.run(partial(self._sync_segments, list(segments), spread_s, unneeded))
        with closing(self._journal.open_for_control_entries()) as file:
            self._journal.note_start(file, start)
            await self._worker.run(file.sync)
        self._journal.end_write_back()

    def _sync_segments(self, files: list[DiskFile], spread_s: float, unneeded: dict[DiskFile, int]) -> None:
        """Sync the files, and release the bytes that nobody reads from the page cache. Runs on the worker thread."""
        self._disk.write_back(files, spread_s)
        for file, size in unneeded.items():
            file.forget_cached(size)
