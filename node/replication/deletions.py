"""Deletes segment files and the directories of logs in a thread. Thousands take seconds, and one large file can take long."""

import asyncio
from collections.abc import Callable
from functools import partial
from itertools import islice

from quorumlog.host.pausable import Pausable
from quorumlog.host.ports import KVStore, Worker
from quorumlog.partitions.partition import Partition

from ..slices import SlicedWork, SliceLimit
from ..tasks import Tasks

PARTITIONS_AT_ONCE_MAX = 200  # that share a sync of the store


class Deletions:
    """The work that removes the files which partitions no longer need. `Replicas` owns it.

    It uses the worker in slices, because that also syncs the store. `on_deleted` is called for a partition whose obsolete
    segments are gone.
    """

    def __init__(
        self, store: KVStore, worker: Worker, slice_limit: SliceLimit, tasks: Tasks, *, on_deleted: Callable[[Partition], None]
    ) -> None:
        self._store = store
        self._worker = worker
        self._slice_limit = slice_limit
        self._tasks = tasks
        self._on_deleted = on_deleted
        self._waiting: dict[Partition, None] = {}
        self._task: asyncio.Task[None] | None = None
        self._directories_lock = asyncio.Lock()  # all of them pass through one temporary name
        self._is_closing = False

    def watch(self, partition: Partition) -> None:
        """Take over the deletion of the segments that fall below the partition's log start."""
        partition.log.obsolete.on_added = partial(self._on_obsolete, partition)

    def forget(self, partition: Partition) -> None:
        """Undo `watch` for a closed partition, which is then in no reference cycle, and is freed at once."""
        partition.log.obsolete.on_added = lambda: None

    async def delete_directories(self, deletion: Pausable[None]) -> None:
        """Run the deletion of whole logs to its end, after any earlier one."""
        async with self._directories_lock:
            await self._run_in_thread(deletion)

    async def close(self) -> None:
        """Finish the deletions of segments that were requested. A log deletes later ones when it is closed."""
        self._is_closing = True
        if self._task is not None:
            await asyncio.wait({self._task})

    def _on_obsolete(self, partition: Partition) -> None:
        if not self._is_closing:
            self._waiting[partition] = None
            self._task = self._task or self._tasks.spawn(self._delete_obsolete(), "delete segments")

    async def _delete_obsolete(self) -> None:
        while self._waiting:
            partitions = list(islice(self._waiting, PARTITIONS_AT_ONCE_MAX))
            for partition in partitions:
                del self._waiting[partition]
            await self._run_in_thread(self._after_sync([partition.log.obsolete.deletion() for partition in partitions]))
            for partition in partitions:
                self._on_deleted(partition)
        self._task = None

    def _after_sync(self, deletions: list[Pausable[None]]) -> Pausable[None]:
        self._store.sync()  # otherwise a power failure could restore a log start whose segments are gone
        for deletion in deletions:
            yield from deletion

    async def _run_in_thread(self, work: Pausable[None]) -> None:
        sliced = SlicedWork(work, self._slice_limit)
        while not await self._worker.run(sliced.run_slice):
            pass
