"""Opens the partitions that are assigned to this node: a few small ones at once, others in slices of time.

Opening thousands, or one with thousands of segments, can take seconds, and the node must answer the quorum and the controller
meanwhile. To other nodes, a partition that is not open yet looks like one whose metadata this node has not received.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from itertools import islice

from quorumlog.host.pausable import Pausable, run_to_end
from quorumlog.host.ports import KVStore, Worker, WriteBatch
from quorumlog.host.sleep import sleep
from quorumlog.partitions.keys import Keys, put_blank
from quorumlog.wire.ids import TopicIdPartition

from ..slices import PAUSE_S, SlicedWork, SliceLimit
from ..summaries import LogSummary
from ..tasks import Tasks, cancel_and_wait

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class Group:
    """Partitions that are opened together, and share their syncs."""

    is_blank: dict[TopicIdPartition, bool]  # whether each is known to be new and without data
    summary: LogSummary  # may be replaced at each pause


class Openings:
    """The queue of partitions that this node has to open. `Replicas` owns it.

    `open_some` opens a group, and removes from it the partitions that it skips. `on_all_open` is called when the last one that
    had to wait is open.
    """

    def __init__(
        self,
        store: KVStore,
        worker: Worker,
        slice_limit: SliceLimit,
        tasks: Tasks,
        *,
        open_some: Callable[[Group], Pausable[None]],
        on_all_open: Callable[[], None],
        at_once_max: int,
    ) -> None:
        self._at_once_max = at_once_max
        self._store = store
        self._worker = worker
        self._slice_limit = slice_limit
        self._tasks = tasks
        self._open_some = open_some
        self._on_all_open = on_all_open
        self.waiting: dict[TopicIdPartition, bool] = {}  # True if it is known to be blank
        self._begun: deque[tuple[Group, SlicedWork[None]]] = deque()  # with the rest of their work
        self._summary = LogSummary(logger)  # of those that had to wait
        self._task: asyncio.Task[None] | None = None
        self._is_store_synced = True
        self._store_sync: asyncio.Task[None] | None = None

    def __bool__(self) -> bool:
        """Return whether any partition waits, or is being recovered."""
        return bool(self.waiting or self._begun)

    def __contains__(self, key: TopicIdPartition) -> bool:
        return key in self.waiting or self._has_begun(key)

    def open(
        self, keys: Sequence[TopicIdPartition], created: Collection[TopicIdPartition], summary: LogSummary, cause: str
    ) -> None:
        """Open the partitions `keys`: at once if they are few and that is quick, otherwise in the background.

        Those in `created` did not exist before the present image, so neither the disk nor the store has data of them.
        """
        self._put_blank([key for key in keys if key in created])
        keys = [key for key in keys if not self._has_begun(key)]
        if len(keys) <= self._at_once_max:
            group = Group({key: self.waiting.pop(key, key in created) for key in keys}, summary)
            work = SlicedWork(self._open_some(group), self._slice_limit)
            if work.run_slice():
                return
            group.summary = self._summary
            self._begun.append((group, work))
        else:
            for key in keys:
                self.waiting.setdefault(key, key in created)
        if self._task is None:
            self._task = self._tasks.spawn(self._open_waiting(cause), "open partitions")

    def open_if_blank(self, key: TopicIdPartition) -> None:
        """Open a waiting partition at once for a request, if it is new and has no data.

        Others wait for their turn, because a recovery takes long and can fail.
        """
        if self.waiting.get(key):
            run_to_end(self._open_some(Group({key: self.waiting.pop(key)}, self._summary)))

    async def close(self) -> None:
        await cancel_and_wait(self._task)
        await cancel_and_wait(self._store_sync)
        for _, work in self._begun:
            work.close()

    def _has_begun(self, key: TopicIdPartition) -> bool:
        return any(key in group.is_blank for group, _ in self._begun)

    async def _open_waiting(self, cause: str) -> None:
        while self:
            if not self._begun:
                keys = list(islice(self.waiting, self._at_once_max))
                group = Group({key: self.waiting.pop(key) for key in keys}, self._summary)
                self._begun.append((group, SlicedWork(self._open_some(group), self._slice_limit)))
            _, work = self._begun[0]
            await work.result()
            self._begun.popleft()
            await sleep(PAUSE_S)
        self._summary.log(cause)
        self._summary = LogSummary(logger)
        self._task = None
        self._on_all_open()

    def _put_blank(self, keys: Sequence[TopicIdPartition]) -> None:
        """Record new, empty logs in the store, with one write and one sync for all.

        After a crash during the first append, recovery must find the log in the store.
        """
        if not keys:
            return
        batch = WriteBatch()
        for key in keys:
            put_blank(batch, Keys(*key))
        self._store.write(batch)
        self._is_store_synced = False
        if self._store_sync is None:
            self._store_sync = self._tasks.spawn(self._sync_store(), "sync new partitions")

    async def _sync_store(self) -> None:
        while not self._is_store_synced:
            self._is_store_synced = True
            await self._worker.run(self._store.sync)
        self._store_sync = None
