"""Does the work that follows the writes to a log, but that no commit waits for.

    a log has synced its own files   -> after SAVED_AFTER_S: save its index and producers
    its batches are in the journal   -> after SETTLED_AFTER_S, or at a write-back: write them to the segment, and a checkpoint
                                     -> after JOURNALED_SAVED_AFTER_S: save its index and producers

Recovery reads a log from its last saved snapshot on. A partition also saves one after a number of bytes. That alone is not
sufficient: each of a thousand partitions could have 16 MiB after its last snapshot, and recovery would take minutes. With the
timers, it reads only what the node wrote in its last seconds, or the few bytes of its small batches.
"""

from collections.abc import Collection

from quorumlog.host.ports import Clock
from quorumlog.partitions.partition import Partition

from ...tasks import Tasks
from .delayed_visits import DelayedVisits
from .flusher import Flusher

SETTLED_AFTER_S = 5.0
SAVED_AFTER_S, JOURNALED_SAVED_AFTER_S = 5.0, 25.0


class Settling:
    """The delayed work for the logs that the flusher has made durable. `Effects` owns it."""

    def __init__(self, flusher: Flusher, clock: Clock, tasks: Tasks) -> None:
        self._flusher = flusher
        self._journaled = DelayedVisits(self._settle, tasks, "settle journaled logs", delay_s=SETTLED_AFTER_S)
        self._settled = DelayedVisits(
            _save_derived, tasks, "save snapshots of journaled logs", delay_s=JOURNALED_SAVED_AFTER_S, clock=clock
        )
        self._synced = DelayedVisits(_save_derived, tasks, "save snapshots of synced logs", delay_s=SAVED_AFTER_S, clock=clock)

    def on_journaled(self, partitions: Collection[Partition]) -> None:
        self._journaled.mark(partitions)

    def on_synced(self, partitions: Collection[Partition]) -> None:
        self._synced.mark(partitions)

    async def settle_all(self) -> None:
        """Settle the journaled logs now and make their checkpoints durable, before a write-back releases their entries.

        Without an entry or a checkpoint, a recovery would take damage of their batches for an unfinished write.
        """
        await self._journaled.visit_all()
        await self._flusher.sync_checkpoints()

    def forget(self, partition: Partition) -> None:
        """Cancel all work for a partition that is being closed or deleted."""
        for visits in (self._journaled, self._settled, self._synced):
            visits.forget(partition)

    async def close(self) -> None:
        for visits in (self._journaled, self._settled, self._synced):
            await visits.close()

    def _settle(self, partitions: list[Partition]) -> None:
        synced_ends = {partition: end for partition in partitions if (end := partition.flushes.settle()) is not None}
        self._flusher.checkpoint_soon(synced_ends)
        self._settled.mark(synced_ends)


def _save_derived(partitions: list[Partition]) -> None:
    for partition in partitions:
        partition.flushes.save_derived()
