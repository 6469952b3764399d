"""Syncs appended records in rounds. Partitions that are written during a round are synced by the next one.

A round copies small batches to the node's journal if that saves syncs (`write_to_journal`). One thread syncs the journal together
with the files of the other dirty partitions, because parallel syncs would only wait for each other. The round then notifies each
partition on the event loop. If a sync fails, the node stops, because the contents of the disk are unknown.

A *checkpoint* records in the store how far a log is synced. It shortens the next recovery, and lets it distinguish damage from an
unfinished write. No commit depends on it, so checkpoints are written at intervals, and synced by another thread. Journaled
batches get theirs much later (`settling.py`), because a recovery restores them from the journal anyway.
"""

import asyncio
from collections.abc import Callable, Collection
from functools import partial

from quorumlog.host.ports import Clock, DiskFile, KVStore, Worker, WriteBatch
from quorumlog.partitions.flushing import Flush, SyncedEnd, sync_together, write_to_journal
from quorumlog.partitions.journal.journal import Journal
from quorumlog.partitions.partition import Partition

from ...measures.durations import Durations
from ...tasks import Tasks
from ..wakeup import Wakeup

CHECKPOINT_INTERVAL_S = 0.1
STORE_SYNC_INTERVAL_S = 1.0


class Flusher:
    """The task that syncs the written partitions of a node to disk, many in one round (group commit).

    After each round, `on_journaled` is called with the partitions whose new batches are in the journal, `on_flushed` with those
    that have synced their own files, and `on_checkpoint` with those that have got a checkpoint. The node owns the flusher and
    its workers.
    """

    def __init__(
        self,
        store: KVStore,
        journal: Journal,
        clock: Clock,
        worker: Worker,
        store_worker: Worker,
        tasks: Tasks,
        *,
        on_flushed: Callable[[Collection[Partition]], None],
        on_journaled: Callable[[Collection[Partition]], None] = lambda partitions: None,
        on_checkpoint: Callable[[Collection[Partition]], None] = lambda partitions: None,
    ) -> None:
        self._store = store
        self._journal = journal
        self._worker = worker
        self._store_worker = store_worker
        self._store_sync: asyncio.Task[None] | None = None
        self._on_flushed = on_flushed
        self._on_journaled = on_journaled
        self._on_checkpoint = on_checkpoint
        self._tasks = tasks
        self._clock = clock
        self._store_synced_at = clock.now()
        self._has_unsynced_checkpoints = False
        self._checkpointed_at = float("-inf")
        self._without_checkpoint: dict[Partition, SyncedEnd] = {}
        self._dirty: dict[Partition, None] = {}  # the partitions that the next round syncs
        self._task: asyncio.Task[None] | None = None
        self._wakeup = Wakeup()
        self._is_closing = self._is_syncing = False
        self._round_over: asyncio.Event | None = None  # exists while somebody waits for the running round
        self._checkpoints_written: asyncio.Event | None = None  # exists while somebody waits for the next checkpoints
        self.durations = Durations()  # of the rounds that synced something
        self.rounds = 0
        self.files_synced = 0

    def mark(self, *partitions: Partition) -> None:
        """Schedule partitions that have new bytes for a sync in the next round."""
        if not self._dirty:
            self._wake()
        self._dirty |= dict.fromkeys(partitions)

    def checkpoint_soon(self, synced_ends: dict[Partition, SyncedEnd]) -> None:
        """Schedule the checkpoints of partitions that were journaled."""
        self._without_checkpoint |= synced_ends
        self._wake()

    async def sync_checkpoints(self) -> None:
        """Write the scheduled checkpoints in the next round, and wait until the store has synced them and all earlier ones."""
        written = self._checkpoints_written = self._checkpoints_written or asyncio.Event()
        self._wake()
        await written.wait()
        await self._store_worker.run(self._store.sync)

    def forget(self, partition: Partition) -> None:
        """Drop the pending sync and checkpoint of a partition that is being closed or deleted."""
        self._dirty.pop(partition, None)
        self._without_checkpoint.pop(partition, None)

    async def wait_for_round_end(self) -> None:
        """Wait for the end of the running round. After that, no thread uses a partition that was forgotten before."""
        if self._is_syncing:
            self._round_over = self._round_over or asyncio.Event()
            await self._round_over.wait()

    async def close(self) -> None:
        """Sync the remaining partitions, and begin no further round. Closing a partition syncs it, and writes its checkpoint."""
        self._is_closing = True
        self._wakeup.set()
        while self._task is not None:
            await asyncio.wait({self._task})
        if self._store_sync is not None:
            await asyncio.wait({self._store_sync})
        self._wakeup.close()
        self._worker.close()
        self._store_worker.close()

    def _wake(self) -> None:
        if self._is_closing and self._task is None:  # retention can still mark a partition that is about to close
            return
        self._task = self._task or self._tasks.spawn(self._run(), "flush rounds")
        self._wakeup.set()

    async def _run(self) -> None:
        """Run a round whenever a sync or a checkpoint is due, and have the checkpoints synced. Closing does not wait for them."""
        try:
            while self._dirty or not self._is_closing:
                if self._dirty or self._are_checkpoints_due():
                    await self._round()
                else:
                    if self._without_checkpoint:
                        self._wakeup.set_within(CHECKPOINT_INTERVAL_S)
                    elif self._has_unsynced_checkpoints:
                        self._wakeup.set_within(max(CHECKPOINT_INTERVAL_S, self._store_sync_due_in_s()))
                    self._wakeup.clear()
                    await self._wakeup.wait()
                if self._has_unsynced_checkpoints and self._store_sync is None and self._store_sync_due_in_s() <= 0:
                    self._has_unsynced_checkpoints = False
                    self._store_sync = self._tasks.spawn(self._sync_store(), "sync the store")
        finally:
            self._task = None

    def _are_checkpoints_due(self) -> bool:
        if self._checkpoints_written is not None:
            return True
        return bool(self._without_checkpoint) and self._clock.now() - self._checkpointed_at >= CHECKPOINT_INTERVAL_S

    def _store_sync_due_in_s(self) -> float:
        return self._store_synced_at + STORE_SYNC_INTERVAL_S - self._clock.now()

    async def _round(self) -> None:
        """Sync all dirty partitions, write the checkpoints if they are due, and call the callbacks."""
        dirty = self._dirty
        self._dirty = {}
        tails = {partition: tail for partition in dirty if (tail := partition.flushes.begin_small()) is not None}
        journal_file = write_to_journal(tails.values(), self._journal, other_count=len(dirty) - len(tails))
        if journal_file is None:
            for partition in tails:
                partition.flushes.cancel_small()
            tails = {}
        flushes: dict[Partition, Flush] = {}
        if len(tails) < len(dirty):
            flushes = {partition: flush for partition in dirty if (flush := partition.flushes.begin()) is not None}
            self._without_checkpoint |= flushes
        checkpoints: dict[Partition, SyncedEnd] = {}
        checkpoints_written = self._checkpoints_written
        if self._are_checkpoints_due():
            self._checkpoints_written = None
            self._checkpointed_at = self._clock.now()
            checkpoints = self._without_checkpoint
            self._without_checkpoint = {}
        if tails or flushes or checkpoints:
            self._is_syncing = True
            try:
                await self._worker.run(partial(self._sync, journal_file, list(flushes.values()), checkpoints.values()))
            finally:
                self._is_syncing = False
            if self._round_over is not None:
                self._round_over.set()
                self._round_over = None
        self.rounds += 1
        self.files_synced += len(tails) + len(flushes)
        for partition in tails:
            partition.flushes.end_small()
        for partition, flush in flushes.items():
            partition.flushes.end(flush)
        if tails:
            self._on_journaled(tails)
        if flushes:
            self._on_flushed(flushes)
        if checkpoints:
            self._has_unsynced_checkpoints = True
            self._on_checkpoint(checkpoints)
        if checkpoints_written is not None:
            checkpoints_written.set()

    async def _sync_store(self) -> None:
        """Sync the key-value store. Otherwise a power failure loses the checkpoints, and recovery reads much more."""
        await self._store_worker.run(self._store.sync)
        self._store_sync, self._store_synced_at = None, self._clock.now()

    def _sync(self, journal_file: DiskFile | None, flushes: list[Flush], checkpoints: Collection[SyncedEnd]) -> None:
        """Sync the journal and the files of `flushes`, then write `checkpoints` to the store. Runs on the worker thread.

        The order matters: recovery treats invalid bytes below a checkpoint as damage. While the store is behind, the round does
        not end, so producers wait for their acknowledgments, and the event loop does not wait for the store.
        """
        began = self._clock.now()
        sync_together(flushes, journal_file)
        if checkpoints:
            batch = WriteBatch()
            for synced_end in checkpoints:
                synced_end.checkpoint(batch)
            self._store.write(batch)
        if flushes or journal_file is not None:
            self.durations.add(self._clock.now() - began)
        self._store.wait_while_behind()
