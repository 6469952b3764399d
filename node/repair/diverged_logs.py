"""Saves records of a follower under `stray/`, before it truncates them to match its leader.

Records that may be committed are reported, and stay. A partition then has two histories: after an unclean election, or after a
leader whose disk had gone back in time has continued. The log is truncated only when the copy is durable. Until then the replica
does not follow.

After an outage, any other *tail* is saved too, in case two disks have gone back in time. It is not reported, expires
(`strays.py`), and is dropped if the disk has no room for it.
"""

import asyncio
import logging
from collections.abc import Callable

from quorumlog.host.ports import Clock, Worker
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.repair.diverged_copy import CannotCopy, DivergedCopy, Divergence
from quorumlog.partitions.repair.health import DamageKind
from quorumlog.partitions.repair.saving import save_behind_torn_tail
from quorumlog.partitions.repair.stamp import Change, Outdated, ReplicaStamp
from quorumlog.wire.ids import LeaderEpoch, Offset

from ..replication.effects import Effects, PartitionListener
from ..replication.live.removed_files import restore_removed
from ..tasks import Tasks
from .runner import run_work
from .strays import Strays

logger = logging.getLogger(__name__)

RETRY_PAUSE_S = 10.0
ATTEMPTS_MAX = 6  # a fault of the disk may pass; after so many failed copies, unreadable bytes are replaced with zeros

_Place = tuple[Offset, LeaderEpoch, int]  # the first saved offset, in a leader epoch, after so many truncations of the log


class DivergedLogs(PartitionListener):
    """The task that copies the diverged ends of followers' logs to `stray/`, one at a time. The node owns it.

    `has_room` returns whether the disk has room for a copy of so many bytes.
    """

    def __init__(
        self,
        strays: Strays,
        clock: Clock,
        worker: Worker,
        effects: Effects,
        tasks: Tasks,
        *,
        has_room: Callable[[int], bool],
    ) -> None:
        self._clock = clock
        self._strays = strays
        self._worker = worker
        self._effects = effects
        self._tasks = tasks
        self._has_room = has_room
        self._waiting: dict[Partition, tuple[Divergence, ReplicaStamp]] = {}  # the first one is being copied
        self._task: asyncio.Task[None] | None = None
        self._retry_at: dict[Partition, float] = {}  # of those that could not be copied
        self._failures: dict[Partition, int] = {}  # the copies that have failed in the present leader epoch
        self._saved: dict[Partition, set[_Place]] = {}  # of damaged replicas, which wait for their truncation
        self._is_closing = False
        effects.subscribe(self)

    def on_diverged(self, partition: Partition, offset: Offset, *, may_be_committed: bool) -> None:
        """Start to save a follower's records from `offset` on, unless that is in progress.

        They are then truncated. For a damaged replica that is left to its repair, which asks `is_set_aside`.
        """
        now = self._clock.now()
        self._retry_at = {failed: retry_at for failed, retry_at in self._retry_at.items() if retry_at > now}
        if partition in self._retry_at:
            return
        skips_unreadable = not may_be_committed or self._failures.get(partition, 0) >= ATTEMPTS_MAX
        divergence = Divergence(partition, offset, may_be_committed, skips_unreadable)
        self._waiting.setdefault(partition, (divergence, ReplicaStamp.of(partition).ignoring(Change.SWAP)))
        if self._task is None and not self._is_closing:
            self._task = self._tasks.spawn(self._run(), "set diverged logs aside")

    def is_set_aside(self, partition: Partition, offset: Offset) -> bool:
        """Return whether the damaged follower's records from `offset` on were saved in the current leader epoch."""
        return _place_of(partition, offset) in self._saved.get(partition, ())

    def on_role_changed(self, partition: Partition) -> None:
        self._saved.pop(partition, None)
        self._failures.pop(partition, None)

    def before_leading(self, partition: Partition, leader_epoch: LeaderEpoch) -> None:
        if partition.damage is not None and partition.damage.kind is DamageKind.TORN_BEFORE_VALID_BATCHES:
            save_behind_torn_tail(self._strays, partition, leader_epoch, may_be_committed=True)

    async def close(self) -> None:
        self._is_closing = True
        if self._task is not None:
            await asyncio.wait({self._task})  # a sync that was begun ends before its file is closed

    # --- inside

    async def _run(self) -> None:
        """Handle the waiting partitions. One that is left unchanged returns when its leader reports the divergence again."""
        while self._waiting:
            divergence, stamp = next(iter(self._waiting.values()))
            copy = DivergedCopy(
                divergence, self._strays, in_thread=self._worker.run, has_room=self._has_room, restore_removed=restore_removed
            )
            try:
                await run_work(copy.save_or_drop(), stamp, is_wanted=lambda: not self._is_closing)
            except Outdated:
                self._strays.discard_copy()
            except CannotCopy as error:
                self._on_not_copied(divergence.partition, error)
            else:
                self._on_saved(divergence)
            del self._waiting[divergence.partition]
        self._task = None
        self._strays.limit_tails()

    def _on_not_copied(self, partition: Partition, error: CannotCopy) -> None:
        logger.error("%s: cannot follow its leader before its committed records are set aside: %s", partition.tp, error)
        self._strays.discard_copy()
        self._retry_at[partition] = self._clock.now() + RETRY_PAUSE_S
        self._failures[partition] = self._failures.get(partition, 0) + 1

    def _on_saved(self, divergence: Divergence) -> None:
        """Truncate the follower. A damaged one is left to its repair, which asks `is_set_aside`."""
        partition = divergence.partition
        if partition.damage is None:
            partition.follower.discard_from(divergence.offset)
            self._effects.perform(partition)
            self._effects.follow_again(partition)
        else:
            self._saved.setdefault(partition, set()).add(_place_of(partition, divergence.offset))


def _place_of(partition: Partition, offset: Offset) -> _Place:
    return offset, partition.leader_epoch, partition.log.truncations
