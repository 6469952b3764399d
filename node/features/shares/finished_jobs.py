"""Deletes the old jobs that a queue has finished (`quorumlog.finished.retention.ms`).

    find the first record that is not old -> load the groups' positions -> store them again -> raise the log start to the lowest

Only the leader deletes, and only after the coordinator has committed a position under its lease. So nothing is deleted while the
coordinator is down, by a deposed leader, or by a position that was reset. Followers get the log start from their leader. A
mirror's copy follows its source, and a read-only partition keeps everything.

The setting belongs to the topic, and only adds deletions. So a group can neither cause one, nor delay that of `retention.ms`.
"""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress

from quorumlog.metadata.configs.subscription import TOPIC_ID
from quorumlog.metadata.requests import TrimRemote
from quorumlog.partitions.partition import Partition
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import Offset

from ...leading.partition_tasks import PartitionTask
from ...tasks import wait_at_most
from ..feature import NodeParts
from .reading import offset_at_time
from .share_partition import SharePartition

logger = logging.getLogger(__name__)

CHECKS_PER_RETENTION = 10
PAUSE_MAX_MS = 3_600_000  # between two checks of a partition
TRIM_TIMEOUT_S = 10.0


class LedQueue(PartitionTask):
    """The partition task that marks a led partition whose topic deletes finished jobs."""

    def __init__(self, partition: Partition) -> None:
        self.partition = partition
        self.checked_ms = 0  # the wall time of the last complete check

    def is_due(self, wall_ms: int) -> bool:
        pause_ms = min(self.partition.config.quorumlog_finished_retention_ms // CHECKS_PER_RETENTION, PAUSE_MAX_MS)
        return self.partition.has_retention and abs(wall_ms - self.checked_ms) >= pause_ms


class FinishedJobs:
    """The task that deletes finished jobs in the partitions that this node leads, one partition at a time.

    `ShareGroupService` owns it. It runs only while the node leads such a partition.
    """

    def __init__(
        self, parts: NodeParts, *, load: Callable[[str, Partition], SharePartition], begins_at_start: Callable[[str], bool]
    ) -> None:
        """`begins_at_start` returns whether a group without a position reads a partition from its first record."""
        self._parts = parts
        self._clock = parts.leading.agreed_clock
        self._load = load
        self._begins_at_start = begins_at_start
        self._woken = asyncio.Event()
        self._is_running = False
        self._led = parts.leading.partition_tasks.register(
            self._begin, lambda partition: partition.config.quorumlog_finished_retention_ms >= 0
        )

    def check_soon(self) -> None:
        """Check the partitions that are due without waiting for the interval, after the test kit has advanced the clocks."""
        self._woken.set()

    def _begin(self, partition: Partition) -> LedQueue:
        if not self._is_running:
            self._is_running = True
            self._parts.leading.tasks.spawn(self._run(), "deletion of finished jobs")
        return LedQueue(partition)

    async def _run(self) -> None:
        while self._led:
            await wait_at_most(self._woken, self._parts.config.retention_check_interval_ms / 1000)
            self._woken.clear()
            for queue in self._led:
                wall_ms, may_expire = self._clock.read()
                if may_expire and self._leads(queue) and queue.is_due(wall_ms):
                    with suppress(ClusterError):  # the next interval tries again
                        await self._delete_finished(queue, wall_ms)
        self._is_running = False

    def _leads(self, queue: LedQueue) -> bool:
        """Return whether this node still leads the partition in the task's epoch, and its topic still deletes finished jobs."""
        return self._led.get(queue.partition) is queue

    async def _delete_finished(self, queue: LedQueue, wall_ms: int) -> None:
        """Raise the log start to the first record that is unfinished, delayed or not old. Raises ClusterError."""
        partition = queue.partition
        retention_ms = partition.config.quorumlog_finished_retention_ms
        stable_end = partition.last_stable_offset
        first_recent = await offset_at_time(partition, self._parts.cold_reads, wall_ms - retention_ms, is_committed=True)
        start = min(stable_end if first_recent is None else first_recent, partition.kept_from)
        groups = self._groups_of(partition)
        for group_id in groups:
            if start <= partition.log_start_offset or not self._leads(queue):
                break
            # Loading begins a position if there is none. At the end of the log, that would count all jobs as finished.
            start = min(start, await _first_unfinished(self._load(group_id, partition)) if self._begins_at_start(group_id) else 0)
        is_unchanged = partition.config.quorumlog_finished_retention_ms == retention_ms and self._groups_of(partition) == groups
        if is_unchanged and self._leads(queue) and partition.has_retention and start > partition.log_start_offset:
            await self._raise_start(partition, start)
        queue.checked_ms = wall_ms

    def _groups_of(self, partition: Partition) -> list[str]:
        """Return the share groups that must have finished a record: the topic's push subscriptions, and last its queue."""
        subscriptions = self._parts.leading.cluster.image.subscription_configs
        names = sorted(name for name, settings in subscriptions.items() if settings.get(TOPIC_ID) == str(partition.topic_id))
        return [*names, partition.tp.topic]

    async def _raise_start(self, partition: Partition, start: Offset) -> None:
        """Delete the records below `start`, as DeleteRecords does. Raises ClusterError."""
        if partition.config.remote_storage_enable:  # the local start follows the recorded one
            request = TrimRemote(partition.topic_id, partition.tp.partition, partition.leader_epoch, start)
            await self._parts.controller.request(request, timeout_s=TRIM_TIMEOUT_S)
        else:
            self._parts.leading.writes.delete_records(partition, start)
            self._parts.changes.note(partition)  # retention removes the segments
        logger.info("%s: the finished jobs before offset %d are deleted", partition.tp, start)


async def _first_unfinished(share: SharePartition) -> Offset:
    """Return the offset below which the coordinator has just committed all records as finished. Raises ClusterError."""
    deliveries = await share.wait_loaded()
    stored_start = deliveries.start_offset
    deliveries.require_snapshot()  # only a write proves that the lease and the coordinator are still valid
    share.on_changed()
    if (error := await share.wait_stored() or share.dropped) is not None:
        raise ClusterError(error.code, error.message)
    return min(stored_start, deliveries.start_offset)  # a replay may have lowered it meanwhile
