"""Notifies the other parts of the node when a partition has changed.

    partitions change -> Effects.perform_round(partitions) -> Partition.take_progress of each -> each listener, once

A *round* is one Produce request, one message of a replication stream, or one sync.

    change                 notified
    role, leader epoch     replication streams and partition tasks; producers that wait at a former leader are refused
    ISR                    waiting producers fail if it is too small; consumers of a follower that left it return to the leader
    high watermark         waiting producers and consumers, followers, partition tasks
    log start              waiting consumers, followers, partition tasks
    unsynced records       the flusher
    an invalid batch       the repair of its range (`node/repair/`)
    damage                 the same, and the report to the controller

*Partition tasks* are the background work of a partition's leader (`node/leading/partition_tasks.py`).

The partition tracks what has changed since the last call, so the caller need not say it. If an error interrupts a change, the
next call sends the notifications. The replication streams also notify directly: a follower wakes the waiting consumers
when its stream ends, and a leader calls `PartitionListener.on_acknowledged`.
"""

from collections.abc import Collection, Iterable, Sequence

from quorumlog.host.ports import Clock, KVStore, Worker
from quorumlog.partitions.journal.journal import Journal
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.results import LEADER, AppendResult
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch, NodeId, Offset
from quorumlog.wire.wording import counted

from ..tasks import Tasks
from .live.flusher import Flusher
from .live.removed_files import FileChecks
from .live.settling import Settling
from .waits import OffsetWaits, ReadWaits

AppendedBatches = Sequence[tuple[Partition, AppendResult]]  # in the order of their appends


class PartitionListener:
    """Receives the changes of partitions. A subclass overrides the methods that it needs, and subscribes itself."""

    def on_appended(self, batches: AppendedBatches) -> None:
        """Handle batches that this node has appended as the leader of their partitions."""

    def on_watermarks(self, partitions: Collection[Partition]) -> None:
        """Handle a rise of the high watermark or the log start offset in partitions that this node leads."""

    def on_role_changed(self, partition: Partition) -> None:
        """Handle a new role or leader epoch of the partition, or its removal from this node."""

    def on_followers_flushed(self, partitions: Collection[Partition]) -> None:
        """Handle a sync of records, or of the log start offset, by followers on this node.

        With `flush_policy=os`, it is called when the records are written.
        """

    def on_acknowledged(self, partition: Partition, follower: NodeId, flushed_offset: Offset) -> None:
        """Handle a follower's acknowledgment that it has synced a partition led by this node up to `flushed_offset`."""

    def on_corruption(self, partition: Partition) -> None:
        """Handle reads that have met an invalid batch. Called again with every change, until a listener takes them."""

    def on_damaged(self, partition: Partition) -> None:
        """Handle a replica that is damaged from some offset on. Called again with every change, until it is repaired."""

    def on_diverged(self, partition: Partition, offset: Offset, *, may_be_committed: bool) -> None:
        """Save a follower's records from `offset` on, which its leader lacks, and then truncate them."""

    def before_leading(self, partition: Partition, leader_epoch: LeaderEpoch) -> None:
        """Handle the election of a damaged replica, before a torn tail is truncated."""

    def follow_again(self, partition: Partition) -> None:
        """Restart replication from the leader with a new position, because the local log was truncated or is damaged."""

    def on_configured(self, partition: Partition) -> None:
        """Handle a possible change of the partition's settings, or of the mirror that copies it."""

    def on_configured_early(self, partition: Partition) -> None:
        """Do what cannot wait after a change of the settings of very many partitions. `on_configured` follows in a later step."""

    def on_settings_changed(self) -> None:
        """Handle a change of the settings of a topic or of this broker."""

    async def before_deletion(self, partition: Partition) -> None:
        """Stop using the partition's files. They are deleted when this returns."""


class Effects:
    """The dispatcher of changes in partitions: it notifies waiting requests, the flusher and all listeners.

    `Replicas` owns it.
    """

    def __init__(
        self, store: KVStore, journal: Journal, clock: Clock, flush_worker: Worker, store_worker: Worker, tasks: Tasks
    ) -> None:
        self.committed = OffsetWaits()  # requests that wait for the high watermark (acks=all)
        self.flushed = OffsetWaits()  # requests that wait for the leader's own sync (early acks)
        self.reads = ReadWaits()  # fetches that wait for records
        self.low_watermarks = ReadWaits()  # DeleteRecords requests that wait for the low watermark
        self._file_checks = FileChecks(on_corruption=self.perform)
        self.flusher = Flusher(
            store,
            journal,
            clock,
            flush_worker,
            store_worker,
            tasks,
            on_flushed=self._on_flushed,
            on_journaled=self._on_journaled,
            on_checkpoint=self._file_checks.mark,
        )
        self.settling = Settling(self.flusher, clock, tasks)
        self._listeners: dict[str, list[PartitionListener]] = {
            name: [] for name in vars(PartitionListener) if not name.startswith("_")
        }
        self._append_listeners = self._listeners["on_appended"]
        self._watermark_listeners = self._listeners["on_watermarks"]
        self.acknowledgment_listeners = self._listeners["on_acknowledged"]

    def subscribe(self, listener: PartitionListener) -> None:
        """Register `listener` for the methods that it overrides. Listeners are called in the order of subscription."""
        for name, listeners in self._listeners.items():
            if getattr(type(listener), name) is not getattr(PartitionListener, name):
                listeners.append(listener)

    def perform(self, partition: Partition, appended: Sequence[AppendResult] = ()) -> None:
        """Perform a round of one partition, to which this node has just `appended` as the leader."""
        self.perform_round([partition], [(partition, batch) for batch in appended])

    def perform_appends(self, appended: AppendedBatches) -> None:
        """Perform a round in which nothing has changed but that this node has appended these batches as the leader."""
        partitions = dict(appended)
        if not appended[0][0].settings.fsync:  # then an append can be a commit
            self.perform_round(partitions, appended)
            return
        for listener in self._append_listeners:  # before the flusher, because the followers need longer than the local sync
            listener.on_appended(appended)
        self.flusher.mark(*partitions)

    def perform_fetched(self, partitions: Collection[Partition]) -> None:
        """Perform a round in which nothing has changed but that followers on this node have appended batches."""
        if next(iter(partitions)).settings.fsync:
            self.flusher.mark(*partitions)
        else:  # they count as flushed at once
            self.perform_round(partitions)
            self.followers_flushed(partitions)

    def perform_commits(self, partitions: Collection[Partition]) -> None:
        """Perform a round in which nothing has changed but the high watermarks of these partitions, which this node leads."""
        if not partitions:
            return
        for partition in partitions:
            self.committed.release(partition.tp, partition.take_high_watermark())
            if partition.tp in self.reads.callbacks:
                self.reads.wake(partition.tp)
        for listener in self._watermark_listeners:
            listener.on_watermarks(partitions)

    def perform_round(self, partitions: Iterable[Partition], appended: AppendedBatches = ()) -> None:
        """Notify waiting requests, the flusher and listeners of the partitions' changes since their last rounds.

        No partition may occur twice. `appended` has the batches that this node has appended as leader.
        """
        if appended:  # before the flusher, because the followers need longer than the local sync
            for listener in self._append_listeners:
                listener.on_appended(appended)
        unsynced: dict[Partition, None] = {}
        advanced: dict[Partition, None] = {}  # led by this node, with a new high watermark or log start
        faulty: dict[Partition, None] = {}
        for partition in partitions:
            status = partition.status
            progress = partition.take_progress()
            if progress.needs_flush:
                unsynced[partition] = None
            if progress.role_before is not None:
                self._change_role(partition, progress.role_before)
            elif progress.has_new_state:
                self._check_isr(partition)
            if progress.high_watermark_moved or progress.start_moved:
                if partition.tp in self.reads.callbacks:  # consumers may read from followers, too (KIP-392)
                    self.reads.wake(partition.tp)
                if status.role is LEADER:
                    self.committed.release(partition.tp, partition.replica.high_watermark)
                    advanced[partition] = None
            if self.low_watermarks.callbacks:
                self.low_watermarks.wake(partition.tp)
            if status.failed_reads or status.damage is not None:
                faulty[partition] = None
        if unsynced:
            self.flusher.mark(*unsynced)
        if advanced:
            for listener in self._watermark_listeners:
                listener.on_watermarks(advanced)
        for partition in faulty:
            self._report_faults(partition)

    def detach(self, partition: Partition, error: ClusterError) -> None:
        """Retire a partition that leaves this node, and fail the requests that wait for it with `error`."""
        partition.status.retire()
        partition.take_progress()
        self.flusher.forget(partition)
        self.settling.forget(partition)
        self.committed.fail(partition.tp, error)
        self.flushed.fail(partition.tp, error)
        self.reads.wake(partition.tp)
        self.low_watermarks.wake(partition.tp)
        self._report_role(partition)

    def followers_flushed(self, partitions: Collection[Partition]) -> None:
        """Notify the listeners that followers on this node have flushed, so that they acknowledge to their leaders."""
        for listener in self._listeners["on_followers_flushed"]:
            listener.on_followers_flushed(partitions)

    def diverged(self, partition: Partition, offset: Offset, *, may_be_committed: bool) -> None:
        """Request the listeners to save and truncate a follower's records from `offset` on."""
        for listener in self._listeners["on_diverged"]:
            listener.on_diverged(partition, offset, may_be_committed=may_be_committed)

    def before_leading(self, partition: Partition, leader_epoch: LeaderEpoch) -> None:
        """Notify the listeners that a damaged replica is about to become the leader."""
        for listener in self._listeners["before_leading"]:
            listener.before_leading(partition, leader_epoch)

    def follow_again(self, partition: Partition) -> None:
        """Request the listeners to restart the partition's replication from the present position of its log."""
        for listener in self._listeners["follow_again"]:
            listener.follow_again(partition)

    def configured(self, partition: Partition) -> None:
        """Notify the listeners that the partition's settings or its mirror may have changed."""
        for listener in self._listeners["on_configured"]:
            listener.on_configured(partition)

    def configured_early(self, partition: Partition) -> None:
        """Notify the listeners that cannot wait for a postponed call of `configured`."""
        for listener in self._listeners["on_configured_early"]:
            listener.on_configured_early(partition)

    def settings_changed(self) -> None:
        for listener in self._listeners["on_settings_changed"]:
            listener.on_settings_changed()

    async def before_deletion(self, partition: Partition) -> None:
        """Return when no flush round and no other work holds the files of a detached partition."""
        await self.flusher.wait_for_round_end()
        for listener in self._listeners["before_deletion"]:
            await listener.before_deletion(partition)

    async def close(self) -> None:
        await self.settling.close()  # first, because it wakes the flusher
        await self.flusher.close()
        self._file_checks.close()

    # --- inside

    def _change_role(self, partition: Partition, old_role: ReplicaRole) -> None:
        tp = partition.tp
        if old_role is LEADER and partition.role is not LEADER:
            moved_error = ClusterError(ErrorCode.not_leader_or_follower, f"{tp} is now led by node {partition.leader_id}")
            self.committed.fail(tp, moved_error)
            self.flushed.fail(tp, moved_error)
        self.reads.wake(tp)
        self._report_role(partition)

    def _report_role(self, partition: Partition) -> None:
        for listener in self._listeners["on_role_changed"]:
            listener.on_role_changed(partition)

    def _check_isr(self, partition: Partition) -> None:
        """Handle a new ISR: a leader fails the waiting producers if the set is too small, a follower wakes its fetches."""
        tp = partition.tp
        isr = partition.isr
        needed = partition.min_insync_replicas
        if partition.role is not LEADER:
            self.reads.wake(tp)  # a replica that has left the ISR sends its consumers back to the leader
        elif len(isr) < needed:
            reason = f"{tp} has {counted(len(isr), 'replica')} in sync and needs {needed}"
            self.committed.fail(tp, ClusterError(ErrorCode.not_enough_replicas_after_append, reason))

    def _report_faults(self, partition: Partition) -> None:
        if partition.status.failed_reads:
            for listener in self._listeners["on_corruption"]:
                listener.on_corruption(partition)
        if partition.status.damage is not None:
            for listener in self._listeners["on_damaged"]:
                listener.on_damaged(partition)

    def _on_flushed(self, partitions: Collection[Partition]) -> None:
        self._report_flushed(partitions)
        self.perform_round(partitions)
        self.settling.on_synced(partitions)

    def _on_journaled(self, partitions: Collection[Partition]) -> None:
        """Handle partitions whose new batches have become durable in the journal. Nothing else of them has changed."""
        self.perform_commits(self._report_flushed(partitions))
        self.settling.on_journaled(partitions)

    def _report_flushed(self, partitions: Collection[Partition]) -> list[Partition]:
        """Notify the followers' streams and producers with early acks. Return the led partitions that have new commits."""
        followers = []
        committed = []
        for partition in partitions:
            if partition.status.role is not LEADER:
                followers.append(partition)
                continue
            if partition.tp in self.flushed.waiters:
                self.flushed.release(partition.tp, partition.replica.flushed_offset)
            if partition.has_new_commits:
                committed.append(partition)
        if followers:
            self.followers_flushed(followers)
        return committed
