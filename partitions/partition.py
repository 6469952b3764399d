"""One partition on one node: its state, and the parts that work on it.

Each state has one owner, and only the methods in that file change it:

    status      role, leader, damage, health                        status.py
    replica     ISR, high watermark, followers' offsets             replication/replica.py
    log         segments, offsets, the topic's settings             log/log.py
    tier        what is in the object store                         remote/tier.py

The parts get what they need of these four, and do not know each other:

    appender    inspects and appends batches on the leader          appending.py
    reader      reads records and offsets                           reading.py
    leader      matches the followers' logs with this one           replication/leading.py
    comparison  finds a follower whose log must lead instead        replication/log_comparison.py
    follower    appends what the leader sends, and truncates        replication/following.py
    flushes     decides what to sync                                flushing.py
    compaction  plans compactions, and applies their results        compaction/compaction.py
    scrubbing   checks that closed segments are still valid         repair/scrubbing.py

Functions run on the node's event loop, unless they say otherwise. `take_progress` returns what has changed, so that the node can
notify others (`node/replication/effects.py`).
"""

from collections.abc import Container, Sequence
from typing import Any
from uuid import UUID

from quorumlog.host.pausable import Pausable, run_to_end
from quorumlog.host.ports import Disk, KVStore, WriteBatch
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.metadata.image import PartitionState, RemoteLog, Truncation
from quorumlog.wire.ids import LeaderEpoch, NodeId, Offset, PartitionEpoch, TopicPartition
from quorumlog.wire.reports import EntryRange

from .appending import Appender
from .budgets import StorageBudgets
from .compaction.compaction import ReplicaCompaction
from .dedup.dedup import Dedup
from .flushing import Flushes
from .journal.journal import Journal
from .keys import Keys, is_stored_as_blank
from .log.directory import Location, delete_directory, directory_name
from .log.log import Log, opening_log
from .log.recovery import RecoveryReport
from .log.retention import NOTHING_EXPIRED_MS, is_expired, retained_from
from .log.unsaved import PendingSyncs
from .producers.states import ProducerState
from .reading import PartitionReader
from .remote.retention import is_locally_expired, local_start
from .remote.tier import Tier
from .repair.scrubbing import ScrubSchedule
from .replication.following import Follower
from .replication.leading import Leader
from .replication.log_comparison import LogComparison
from .replication.replica import ReplicaCore
from .results import COMMITTED_AND_UNSYNCED, NO_PROGRESS, ONLY_COMMITTED, ONLY_UNSYNCED, Damage, PartitionChanges, ReplicaRole
from .settings import PartitionSettings
from .status import ReplicaStatus

__all__ = ["Partition", "PartitionSettings", "ReplicaRole", "begin_deletion"]


class Partition:
    """This node's replica of one partition: its log, its replication state, and the parts that append, read and replicate.

    The node opens and closes it. Not thread-safe.
    """

    def __init__(
        self,
        topic_id: UUID,
        node_id: NodeId,
        log: Log,
        recovery: RecoveryReport,
        damage: Damage | None,
        settings: PartitionSettings,
    ) -> None:
        self.tp = log.location.tp
        self.topic_id = topic_id
        self.node_id = node_id
        self.settings = settings
        self.recovery = recovery
        self.log = log
        self.replica = replica = ReplicaCore(
            node_id,
            lag_time_max_s=settings.replica_lag_time_max_s,
            proposal_timeout_s=settings.isr_proposal_timeout_s,
            min_insync_replicas=log.config.min_insync_replicas,
            log_end_offset=log.end_offset,
            flushed_offset=log.end_offset,
            high_watermark=recovery.high_watermark,
            waits_for_sync=settings.fsync,
        )
        self.status = status = ReplicaStatus(self.tp, replica, damage)
        self.tier = tier = Tier(log)
        self.appender = Appender(status, log, replica, settings)
        self.reader = PartitionReader(status, log, replica, settings, tier)
        self.leader = Leader(status, log, replica, tier)
        self.comparison = LogComparison(status, log, replica, wait_s=settings.replica_lag_time_max_s)
        self.follower = Follower(status, log, replica, settings)
        self.flushes = Flushes(status, log, replica, settings)
        self.compaction = ReplicaCompaction(status, log, replica, settings)
        self.scrubbing = ScrubSchedule(status, log)
        # The state at the last call of `take_progress`.
        self._taken = status.role, replica.leader_epoch, status.partition_epoch, log.start_offset
        self._taken_high_watermark = replica.high_watermark

    @classmethod
    def open(cls, tp: TopicPartition, topic_id: UUID, **arguments: Any) -> Partition:
        """Do what `opening` does, without a pause."""
        return run_to_end(cls.opening(tp, topic_id, **arguments))

    @classmethod
    def opening(
        cls,
        tp: TopicPartition,
        topic_id: UUID,
        *,
        node_id: NodeId,
        disk: Disk,
        store: KVStore,
        config: TopicConfig,
        settings: PartitionSettings,
        wall_ms: int,
        is_blank: bool = False,
        unsaved: PendingSyncs | None = None,
        journal: Journal | None = None,
        budgets: StorageBudgets | None = None,
        leader_epoch: LeaderEpoch | None = None,
    ) -> Pausable[Partition]:
        """Recover a partition's log from disk, or create a new one. The attributes `recovery` and `damage` have the findings.

        With `is_blank`, the caller guarantees that there are no files, and that the store has only what `put_blank` writes. If
        the caller passes `unsaved`, it must save it before it uses the partition. `journal` and `budgets` are those of the
        node, and `leader_epoch` the current one in the metadata.
        """
        budgets = budgets or StorageBudgets(settings)
        location = Location(tp, disk, directory_name(tp, topic_id), store, Keys(topic_id, tp.partition), budgets.files)
        is_blank = is_blank or (not disk.exists(location.directory) and is_stored_as_blank(store, location.keys))
        opened = yield from opening_log(
            location,
            config,
            settings,
            budgets,
            wall_ms=wall_ms,
            is_blank=is_blank,
            unsaved=unsaved,
            journal=journal,
            leader_epoch=leader_epoch,
        )
        return cls(topic_id, node_id, *opened, settings)

    # --- its state, for reading

    @property
    def role(self) -> ReplicaRole:
        return self.status.role

    @property
    def leader_id(self) -> NodeId:
        return self.status.leader_id

    @property
    def damage(self) -> Damage | None:
        return self.status.damage

    @property
    def partition_epoch(self) -> PartitionEpoch:
        return self.status.partition_epoch

    @property
    def leader_epoch(self) -> LeaderEpoch:
        return self.replica.leader_epoch

    @property
    def replicas(self) -> tuple[NodeId, ...]:
        return self.replica.replicas

    @property
    def isr(self) -> tuple[NodeId, ...]:
        return self.replica.isr

    @property
    def min_insync_replicas(self) -> int:
        """The ISR size that a commit needs: `min.insync.replicas`, but at most the number of replicas."""
        return self.replica.min_insync_replicas

    @property
    def high_watermark(self) -> Offset:
        """The offset below which all records are committed: the whole ISR has synced them, or written them if `fsync` is off."""
        return self.replica.high_watermark

    @property
    def last_stable_offset(self) -> Offset:
        return self.log.last_stable_offset(self.replica.high_watermark)

    @property
    def kept_from(self) -> Offset:
        """The first offset that deletion must keep: the high watermark, or an earlier offset where a delayed record may wait."""
        return self.tier.kept_from(self.replica.high_watermark)

    @property
    def replicated_from(self) -> Offset:
        """The offset from which every in-sync replica has the records locally: the log start, or the remote end if higher.

        A new replica may have skipped the earlier ones, which are in the object store.
        """
        return max(self.log.start_offset, self.tier.end_offset)

    @property
    def flushed_offset(self) -> Offset:
        """The offset up to which this replica has synced its log, or only written it if `fsync` is off."""
        return self.replica.flushed_offset

    @property
    def log_end_offset(self) -> Offset:
        return self.log.end_offset

    @property
    def log_start_offset(self) -> Offset:
        """The first offset that can be read, perhaps only from the object store."""
        return self.tier.start_offset

    @property
    def local_start_offset(self) -> Offset:
        """The first offset that can be read from this node's files."""
        return self.log.local_start_offset

    @property
    def config(self) -> TopicConfig:
        return self.log.config

    @property
    def batch_bytes_max(self) -> int:
        """The size limit of one batch: `max.message.bytes`."""
        return self.config.max_message_bytes

    @property
    def size(self) -> int:
        """The total size of the local segments in bytes."""
        return self.log.size

    @property
    def deleted_size(self) -> int:
        """The bytes of deleted records that still occupy the first segment, rounded down to an index entry."""
        first = self.log.segments[0]
        start = self.log.start_offset
        if start <= first.base_offset:
            return 0
        return first.size if start >= first.next_offset else self.log.index.floor(first.base_offset, start).position

    @property
    def segment_bytes(self) -> int:
        """The size limit of one segment."""
        return self.log.segment_bytes

    @property
    def dedup(self) -> Dedup | None:
        """The partition's deduplication state, with the remembered event ids; None if its topic does not deduplicate."""
        return self.log.derived.dedup

    @property
    def has_delayed_records(self) -> bool:
        """Whether the local log has any control batches about delayed records, even if no record waits any more."""
        return self.log.derived.entries.newest >= 0

    def entry_range(self) -> EntryRange:
        """Return the part of the log from which a client can replay the delayed records that wait."""
        entries = self.log.derived.entries
        return EntryRange(
            self.tp.partition,
            start=entries.kept_from(self.high_watermark),
            valid_from=entries.floor_known_from(self.high_watermark) if self.has_delayed_records else 0,
            removed_to=max(self.log_start_offset, self.compaction.touched_to),
        )

    @property
    def is_compacted(self) -> bool:
        """Whether the topic's `cleanup.policy` includes compaction, which eventually keeps only the last record of each key."""
        return self.config.is_compacted

    @property
    def mirror(self) -> str | None:
        """The name of the mirror that copies this partition from another cluster, or None."""
        return self.appender.mirror

    @property
    def read_only_reason(self) -> str | None:
        """Why a standby's takeover or a reversal has made the partition read-only, or None. A mirror may still append."""
        return self.appender.read_only_reason

    @property
    def truncations(self) -> int:
        """How often the log has been truncated since it was opened. Offsets may then hold other records."""
        return self.log.truncations

    @property
    def is_writable(self) -> bool:
        """Whether this cluster is the partition's writer: it is neither mirrored nor read-only."""
        return self.mirror is None and self.read_only_reason is None

    def known_producers(self) -> list[tuple[int, ProducerState]]:
        """Return the id and state of the producers that have written here, sorted by id: at most about 10,000 recent ones."""
        return self.log.producers.known()

    @property
    def open_transaction_count(self) -> int:
        return len(self.log.producers.transactions)

    def transaction_start(self, producer_id: int) -> int | None:
        """Return the first offset of the producer's open transaction in this partition, or None."""
        return self.log.producers.transactions.first_offset(producer_id)

    # --- progress

    @property
    def has_new_commits(self) -> bool:
        """Whether the high watermark has moved since it was last taken."""
        return self.replica.high_watermark != self._taken_high_watermark

    def take_high_watermark(self) -> Offset:
        """Return the high watermark, whose rise `take_progress` then no longer reports."""
        self._taken_high_watermark = self.replica.high_watermark
        return self._taken_high_watermark

    def take_progress(self) -> PartitionChanges:
        """Return what has changed since the last call (role, metadata, watermark, log start), and whether a flush is due."""
        status = self.status
        replica = self.replica
        needs_flush = self.flushes.is_due
        high_watermark_moved = replica.high_watermark != self._taken_high_watermark
        self._taken_high_watermark = replica.high_watermark
        current = status.role, replica.leader_epoch, status.partition_epoch, self.log.start_offset
        if current == self._taken:
            if high_watermark_moved:
                return COMMITTED_AND_UNSYNCED if needs_flush else ONLY_COMMITTED
            return ONLY_UNSYNCED if needs_flush else NO_PROGRESS
        role, leader_epoch, partition_epoch, start_offset = self._taken
        self._taken = current
        return PartitionChanges(
            role_before=None if role is status.role and leader_epoch == replica.leader_epoch else role,
            has_new_state=partition_epoch != status.partition_epoch,
            high_watermark_moved=high_watermark_moved,
            start_moved=start_offset != self.log.start_offset,
            needs_flush=needs_flush,
        )

    # --- metadata

    def apply_state(self, state: PartitionState, now: float, truncation: Truncation | None = None) -> None:
        """Apply the leader, replicas and ISR from the metadata, unless they are outdated. The high watermark may advance.

        A new leader first truncates an invalid end that a crash has left, and empties its log if that does not continue the
        records in the object store. Each replica first discards what the topic's last `truncation` has removed.
        """
        assert state.topic_id == self.topic_id, (state.topic_id, self.topic_id)
        status = self.status
        role = self.status.role_in(state)
        if state.partition_epoch <= status.partition_epoch or status.is_closed:
            return
        if role is status.role and state.leader_epoch == self.replica.leader_epoch:
            status.continue_epoch(state, now)
            return
        if role is ReplicaRole.LEADER:
            self.follower.on_elected()
            self._continue_remote_log()
        if truncation is not None:
            self._apply_truncation(truncation)
        self.appender.before_new_epoch(now)
        status.begin_epoch(state, now)

    def apply_remote(self, remote: RemoteLog | None) -> None:
        """Apply the metadata about the partition's records in the object store. Call it before `apply_state`.

        An undamaged leader also raises its log start offset to that of the remote log, but not beyond the high watermark.
        """
        self.tier.record(remote)
        if remote is not None and self.role is ReplicaRole.LEADER and self.damage is None:
            self.log.raise_start(min(remote.start_offset, self.replica.high_watermark))

    def apply_mirror(self, mirror: str | None) -> None:
        """Set the mirror that copies this partition, or None if producers may write to it. Call it before `apply_state`."""
        self.appender.mirror = mirror

    def set_read_only(self, reason: str | None) -> None:
        """Make the partition refuse writes for this reason, or accept them again if it is None."""
        self.appender.read_only_reason = reason

    def apply_config(self, config: TopicConfig) -> None:
        """Apply the topic's new settings. The high watermark may advance."""
        self.log.apply_config(config)
        self.replica.set_min_insync_replicas(config.min_insync_replicas)

    # --- retention

    @property
    def has_retention(self) -> bool:
        """Whether segments are deleted by age or size. A mirror's copy follows the log start of its source instead.

        A read-only partition keeps its records, because the other cluster may lack some.
        """
        return self.config.is_deleting and self.mirror is None and self.read_only_reason is None

    def apply_retention(self, wall_ms: int, *, may_expire: bool = True) -> int:
        """Delete the committed local segments that exceed the limits of age or size, and return the number of deleted segments.

        It also deletes the segments below the log start, may roll the active one, and expires idle producers and old event ids.
        In a tiered topic, the local limits apply only to uploaded segments. A closed or damaged partition is left unchanged.
        Without `may_expire`, nothing counts as old, and only the limits of size and the log start apply.
        """
        if self.status.is_closed or self.damage is not None:
            return 0
        expiry_ms = wall_ms if may_expire else NOTHING_EXPIRED_MS
        self.log.producers.expire(expiry_ms)
        if self.dedup is not None:
            self.dedup.expire(expiry_ms)
        if self.config.remote_storage_enable:
            return self._apply_local_retention(wall_ms=wall_ms, expiry_ms=expiry_ms)
        if self.log.active.size > 0 and self.log.active.base_offset < self.log.start_offset:
            self.log.roll(wall_ms)  # deleted records would stay until the segment is full
        if not self.has_retention:
            return self.log.raise_start(self.log.start_offset)  # segments below the log start are deleted with every policy
        self._roll_if_expired(wall_ms=wall_ms, expiry_ms=expiry_ms)
        retained = retained_from(self.log.segments, self.config, size=self.size, high_watermark=self.kept_from, wall_ms=expiry_ms)
        return self.log.raise_start(max(retained, self.log.start_offset))

    def roll_if_old(self, wall_ms: int) -> None:
        """Begin a new segment if the active one is older than `segment.ms`, so that retention can reach it.

        An empty segment is not rolled, nor is that of a closed or damaged partition.
        """
        if not self.status.is_closed and self.damage is None:
            self.log.roll_if_old(wall_ms)

    # --- closing

    def close(self) -> None:
        """Sync, checkpoint and close the log, so that the next open needs no scan. No flush may be running.

        A damaged log is only closed.
        """
        if self.status.is_closed:
            return
        self.status.close()
        assert self.log.durable.flushing_to is None, "a flush is running"
        if self.damage is None and self.log.has_files:
            self.flushes.save_all()
        self.log.close()

    # --- inside

    def _apply_truncation(self, truncation: Truncation) -> None:
        """Discard the records that a reversal has removed, unless the log has been continued since.

        A damaged replica cannot. It is truncated in a later epoch, or by its leader, like any follower that has diverged.
        """
        index = self.tp.partition
        if self.damage is None and index < len(truncation.ends):
            has_only_earlier_records = 0 <= self.log.epochs.latest < truncation.epochs[index]
            if has_only_earlier_records and self.log.end_offset > truncation.ends[index]:
                self.follower.discard_from(truncation.ends[index])

    def _continue_remote_log(self) -> None:
        """Delete a new leader's local log and restart it at the remote log's end, if it is too short or has another epoch there.

        This happens after an unclean election or a restore.
        """
        if self.damage is None and self.tier.recorded is not None and not self.tier.is_contiguous:
            self.log.reset(self.tier.recorded.end_offset)
            self.replica.on_reset(self.log.end_offset)

    def _apply_local_retention(self, *, wall_ms: int, expiry_ms: int) -> int:
        """Delete the local segments of a tiered partition that are no longer needed, and return their number.

        The leader decides which uploaded segments to delete, and followers get its local start offset. The tiering feature
        applies retention to the object store.
        """
        log = self.log
        active = self.log.active
        offset = self.log.start_offset
        if self.role is ReplicaRole.LEADER:
            uploaded_to = min(self.tier.deletable_below, self.kept_from)
            if active.size > 0 and active.next_offset <= uploaded_to and is_locally_expired(active, self.config, expiry_ms):
                log.roll(wall_ms)
            elif self.config.is_deleting:
                self._roll_if_expired(wall_ms=wall_ms, expiry_ms=expiry_ms)
            deleted_to = min(self.tier.start_offset, self.replica.high_watermark)
            offset = max(offset, deleted_to, local_start(log.segments, self.config, uploaded_to=uploaded_to, wall_ms=expiry_ms))
        if log.active.size > 0 and log.active.base_offset < offset:  # replicas roll at different offsets
            log.roll(wall_ms)
        return log.raise_start(offset)

    def _roll_if_expired(self, *, wall_ms: int, expiry_ms: int) -> None:
        """Roll the active segment if it is committed and older than `retention.ms`, so that retention can delete it."""
        active = self.log.active
        is_committed = active.next_offset <= self.replica.high_watermark
        if active.size > 0 and is_committed and is_expired(active, self.config, expiry_ms):
            self.log.roll(wall_ms)


def begin_deletion(partitions: Sequence[Partition], existing_topics: Container[UUID] = ()) -> Pausable[None]:
    """Close some partitions of one node and remove their keys. No flush of them may be running.

    Return the work that syncs the store and removes their files, which may run in another thread.

    A partition whose topic id is in `existing_topics` may be moved back to this node. It is deleted with further syncs, so that a
    crash leaves no part of it behind.
    """
    partitions[0].log.journal.revoke(partition.log.directory for partition in partitions if partition.topic_id in existing_topics)
    batch = WriteBatch()
    for partition in partitions:
        log = partition.log
        assert log.durable.flushing_to is None, "a flush is running"
        partition.status.close()
        log.obsolete.clear()
        log.close()
        if not log.has_files and is_stored_as_blank(log.store, log.keys):
            batch.delete(log.keys.checkpoint)  # each deleted range slows down later reads of the store
        else:
            batch.delete_range(*log.keys.everything())
    partitions[0].log.store.write(batch)
    return _delete_files([(partition.log.location, partition.topic_id in existing_topics) for partition in partitions])


def _delete_files(logs: Sequence[tuple[Location, bool]]) -> Pausable[None]:
    """Delete the directories of logs. Each comes with whether it may return to this node."""
    # Sync the store first. Files without keys are only read again, but keys without files would count as damage.
    logs[0][0].store.sync()
    for location, may_return in logs:
        yield from location.delete_at_once() if may_return else delete_directory(location.disk, location.directory)
