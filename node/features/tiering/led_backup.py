"""What the leader of a compacted partition knows about its backup in the bucket. `backups.py` writes it."""

import asyncio
from dataclasses import dataclass, field

from quorumlog.partitions.partition import Partition
from quorumlog.partitions.remote.backup import PartitionBackup
from quorumlog.wire.ids import Offset

from ...clocks.stopwatch import Stopwatch
from ...leading.partition_tasks import PartitionTask
from .backlog import UploadBacklog, unsaved_bytes


@dataclass(frozen=True, slots=True)
class LastBackup:
    """The last backup that a leader has written of a partition, with the facts that decide when it is outdated."""

    backup: PartitionBackup
    since_current: Stopwatch  # started when it last had all committed records
    since_begun: Stopwatch  # started when its first piece was read
    compacted_ms: int  # the log's last compaction before that
    # The last completed compaction request. An operator who makes one wants the old records gone from the bucket, too.
    request_met: int
    list_key: str = ""


@dataclass(slots=True, eq=False)
class BackupQueue:
    """A set of compacted partitions that are backed up one after the other.

    Schemas and groups have their own queues, so that no large topic delays them.
    """

    interval_s: float
    leaders: dict[LedBackup, None] = field(default_factory=dict)
    has_urgent: bool = False  # a partition does not wait for the interval
    upload_requested: asyncio.Event = field(default_factory=asyncio.Event)  # wakes the queue's task
    begun_at: float | None = None  # of a cycle that has not succeeded yet


class LedBackup(PartitionTask):
    """The state of the backup of one compacted partition that this node leads, for one leader epoch.

    A new one is urgent in its queue, because a restore counts a partition without any backup as damaged.
    """

    def __init__(self, partition: Partition, queue: BackupQueue) -> None:
        self.partition = partition
        self.leader_epoch = partition.leader_epoch
        self.queue = queue
        self.saved: LastBackup | None = None
        self.former_leader_backup: PartitionBackup | None = None  # of an earlier leader; it is read only at a stop
        self.error: str | None = None
        self._backlog = UploadBacklog()
        self._wanted = -1  # a flush waits until the backup reaches this offset
        self._damaged_key: str | None = None
        queue.leaders[self], queue.has_urgent = None, True

    @property
    def saved_to(self) -> Offset:
        """The end offset of the backup; -1 if there is none, or it is damaged, or it begins below the log start."""
        backup = self.former_leader_backup if self.saved is None else self.saved.backup
        return (
            -1
            if backup is None or self.is_damaged or backup.start_offset < self.partition.log_start_offset
            else backup.end_offset
        )

    @property
    def is_upload_requested(self) -> bool:
        """Whether a flush waits for records that the backup lacks."""
        return self.saved_to < self._wanted

    @property
    def lag_bytes(self) -> int:
        """The estimated bytes of committed records that the backup lacks."""
        return unsaved_bytes(self.partition, self._unsaved_from)

    def lag_s(self, now: float) -> float:
        """Return for how long the oldest committed record that the backup lacks has waited."""
        return self._backlog.age_s(self._unsaved_from, now)

    def note_waiting(self, now: float) -> None:
        """Record the present high watermark with the time, so that `lag_s` knows how long records have waited."""
        self._backlog.note(saved_to=self._unsaved_from, end=self.partition.high_watermark, now=now)

    @property
    def _unsaved_from(self) -> Offset:
        """The first retained offset that no intact backup of this leader contains."""
        return max(self.partition.log_start_offset, 0 if self.saved is None or self.is_damaged else self.saved.backup.end_offset)

    @property
    def keys(self) -> list[str]:
        """The keys of all objects of this leader's last backup: its list, its event ids and its pieces."""
        if (saved := self.saved) is None:
            return []
        return [saved.list_key, *saved.backup.event_ids, *(piece.key for piece in saved.backup.pieces)]

    @property
    def is_damaged(self) -> bool:
        """Whether the last backup includes an object that was found missing or damaged."""
        return self._damaged_key is not None and self._damaged_key in self.keys

    def on_damaged(self, key: str) -> None:
        """Note that an object of the backup is missing or damaged, so that the backup is written again soon."""
        self._damaged_key = key
        self.queue.has_urgent = True

    def request_upload(self, end: Offset) -> None:
        """Request a backup of the records below `end` without waiting for the interval."""
        self.queue.has_urgent = True
        if end > self._wanted:
            self._wanted = end
            self.queue.upload_requested.set()

    def close(self) -> None:
        del self.queue.leaders[self]
