"""Postpones a planned change of a partition's leader until the other replicas have the records that were acknowledged early.

With `quorumlog.early.acks.enable`, a leader acknowledges `acks=1` before the commit, so its successor may lack acknowledged
records. If the old leader is still live, all replicas therefore stay in its epoch for a moment:

    the metadata names a successor     the old leader refuses producers, and continues to send its log
    the new ISR has that whole log     the old leader applies the metadata, and refuses its followers
    a follower is refused              it applies the metadata, too

To apply metadata late is always safe, because any node can receive it late. The controller knows nothing of this. A wait also
ends when the old leader is fenced, and after WAIT_MAX_S.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from quorumlog.host.ports import Clock
from quorumlog.host.sleep import sleep
from quorumlog.metadata.image import NO_LEADER, Image, PartitionState
from quorumlog.metadata.internal_topics import is_internal
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.wire.ids import Offset
from quorumlog.wire.wording import counted

from ..tasks import Tasks, cancel_and_wait
from .effects import PartitionListener

logger = logging.getLogger(__name__)

WAIT_MAX_S = 10.0
CHECK_INTERVAL_S = 0.02


@dataclass(slots=True)
class _Wait:
    """One replica's wait for the end of the old leader's epoch."""

    deadline: float
    end_offset: Offset  # of the log when the wait began; a leader has acknowledged no later record early
    is_refused: bool = False  # the old leader no longer serves this follower


class LeaderChanges(PartitionListener):
    """The partitions on this node whose new leader is in the metadata, but is not applied yet. `Replicas` owns it.

    `reconcile` makes partitions match the newest image, and calls `postpones` for each of them again.
    """

    def __init__(self, clock: Clock, tasks: Tasks, *, reconcile: Callable[[Iterable[Partition]], None]) -> None:
        self._clock = clock
        self._tasks = tasks
        self._reconcile = reconcile
        self._waits: dict[Partition, _Wait] = {}
        self._late_count = 0  # of led partitions whose wait has reached its deadline since the last warning
        self._task: asyncio.Task[None] | None = None

    def postpones(self, partition: Partition, state: PartitionState, image: Image) -> bool:
        """Return whether the replica must stay in its leader epoch for now, although the image has `state` for it."""
        wait = self._waits.pop(partition, None)
        if not partition.config.quorumlog_early_acks_enable or not _is_planned(partition, state, image):
            return False
        now = self._clock.now()
        wait = wait or _Wait(now + WAIT_MAX_S, partition.log_end_offset)
        is_leader = partition.role is ReplicaRole.LEADER
        if wait.is_refused or (is_leader and set(state.isr) <= set(partition.replica.replicas_with(wait.end_offset))):
            return False
        if now >= wait.deadline:
            self._late_count += is_leader
            return False
        self._waits[partition] = wait
        if self._task is None:
            self._task = self._tasks.spawn(self._run(), "planned changes of leaders")
        return True

    def on_refused(self, partition: Partition) -> None:
        """End a follower's wait, because the old leader has refused it."""
        if (wait := self._waits.get(partition)) is not None:
            wait.is_refused = True

    def on_role_changed(self, partition: Partition) -> None:
        if partition.status.is_retired:
            self._waits.pop(partition, None)

    async def finish(self) -> None:
        """Wait until this node has given up each leadership that the metadata has taken from it, for at most WAIT_MAX_S."""
        while any(partition.role is ReplicaRole.LEADER for partition in self._waits):
            await sleep(CHECK_INTERVAL_S)

    async def close(self) -> None:
        await cancel_and_wait(self._task)

    async def _run(self) -> None:
        while self._waits:
            await sleep(CHECK_INTERVAL_S)
            self._reconcile(list(self._waits))
            if self._late_count:
                logger.warning(
                    "gave up the leadership of %s, although an in-sync replica still lacked records after %d s: "
                    "those that were acknowledged early may be lost",
                    counted(self._late_count, "partition"), WAIT_MAX_S,
                )  # fmt: skip
                self._late_count = 0
        self._task = None


def _is_planned(partition: Partition, state: PartitionState, image: Image) -> bool:
    """Return whether `state` takes the partition from a leader that can still send its log to the others."""
    old_leader = partition.leader_id
    if state.leader in (old_leader, NO_LEADER) or not image.is_live(old_leader) or is_internal(partition.tp.topic):
        return False
    return partition.damage is None and not partition.replica.may_be_incomplete
