"""One partition on one node: its log, its role, and its parts.

    appender    appends batches on the leader                      appending.py
    reader      reads records and offsets                          reading.py
    leader      tracks the followers, on the leader                leading.py
    follower    appends what the leader sends, and truncates       following.py
    flushes     decides what to sync, and tracks what is durable   flushing.py
    compaction  plans compactions, and applies their results       compaction/compaction.py
    scrubbing   checks that closed segments are still valid        scrubbing.py

All functions run on the node's event loop, except `sync_together` and `Flush.checkpoint`. `take_progress` returns what has
changed, so that the node can notify others (`node/replication/effects.py`).
"""

from collections.abc import Sequence
from uuid import UUID

from quorumlog.host.ports import Disk, KVStore, WriteBatch
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.metadata.image import NO_LEADER, PartitionState
from quorumlog.wire.ids import NodeId, TopicPartition

from .appending import Appender
from .compaction.compaction import Compaction
from .context import PartitionContext, PartitionSettings
from .dedup.dedup import Dedup, adapted, begin, is_wanted
from .flushing import Flushes
from .following import Follower
from .keys import Keys, is_stored_as_blank
from .leading import Leader
from .log.directory import directory_name
from .log.log import Log
from .log.recovery import Damage, RecoveryReport, begin_blank, recover
from .log.retention import is_expired, retained_from
from .log.rolling import segment_bytes_max
from .log.scan import DamagedBatch
from .log.unsaved import Unsaved
from .producers.states import ProducerState, ProducerStates
from .reading import Reader
from .results import NO_PROGRESS, ONLY_UNSYNCED, Progress, Role
from .scrubbing import Scrubbing

__all__ = ["Partition", "PartitionSettings", "Role", "delete_together"]


class Partition(PartitionContext):
    """Opened and closed by the node. Not safe from several threads."""

    def __init__(
        self,
        tp: TopicPartition,
        topic_id: UUID,
        *,
        node_id: NodeId,
        log: Log,
        config: TopicConfig,
        settings: PartitionSettings,
        recovery: RecoveryReport,
        damage: Damage | None,
        wall_ms: int,
    ) -> None:
        super().__init__(
            tp,
            topic_id,
            node_id=node_id,
            log=log,
            config=config,
            settings=settings,
            recovery=recovery,
            damage=damage,
            wall_ms=wall_ms,
        )
        self.appender = Appender(self)
        self.reader = Reader(self)
        self.leader = Leader(self)
        self.follower = Follower(self)
        self.flushes = Flushes(self)
        self.compaction = Compaction(self)
        self.scrubbing = Scrubbing(self)
        self._taken = (self.role, self.leader_epoch, self.partition_epoch, self.high_watermark, self.log_start_offset)

    @classmethod
    def open(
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
        unsaved: Unsaved | None = None,
    ) -> "Partition":
        """Open and recover the log on disk, or begin a new one. The attributes `recovery` and `damage` have the findings.

        `is_blank`: the caller knows that there are no files, and that the store has only what `put_blank` writes. If the caller
        passes `unsaved`, it must save it before it uses the partition.
        """
        expiration_ms = int(settings.producer_id_expiration_s * 1000)
        keys, directory = Keys(topic_id, tp.partition), directory_name(tp, topic_id)
        is_blank = is_blank or (not disk.exists(directory) and is_stored_as_blank(store, keys))
        dedup = None
        if not is_blank or is_wanted(tp, config):
            dedup = begin(tp, store, keys, config, decompressed_bytes_max=settings.decompressed_bytes_max)
        log = Log(
            disk,
            store,
            directory,
            keys,
            ProducerStates(expiration_ms=expiration_ms, producers_max=settings.producers_max),
            dedup,
            segment_bytes=segment_bytes_max(config),
            index_interval_bytes=config.index_interval_bytes,
            checkpoint_interval_bytes=settings.checkpoint_interval_bytes,
            is_blank=is_blank,
        )
        found = begin_blank(log, wall_ms) if is_blank else recover(log, wall_ms, unsaved)
        return cls(
            tp,
            topic_id,
            node_id=node_id,
            log=log,
            config=config,
            settings=settings,
            recovery=found.report,
            damage=found.damage,
            wall_ms=wall_ms,
        )

    # --- what it holds

    @property
    def batch_bytes_max(self) -> int:
        """The size limit of one batch: `max.message.bytes`."""
        return self.config.max_message_bytes

    @property
    def size(self) -> int:
        """Bytes of all segments."""
        return self.log.size

    @property
    def segment_bytes(self) -> int:
        """The size limit of one segment."""
        return self.log.segment_bytes

    @property
    def segment_count(self) -> int:
        return len(self.log.segments)

    @property
    def dedup(self) -> Dedup | None:
        """The event ids that it remembers; None if its topic does not deduplicate."""
        return self.log.derived.dedup

    @property
    def is_compacted(self) -> bool:
        """Whether only the last value of each key is kept."""
        return self.config.is_compacted

    def known_producers(self) -> list[tuple[int, ProducerState]]:
        """The producers that have written here and have not expired, by producer id."""
        return self.log.producers.known()

    def transaction_start(self, producer_id: int) -> int | None:
        """The first offset of the transaction that this producer has open here."""
        return self.log.producers.transactions.first_offset(producer_id)

    # --- progress

    def take_progress(self) -> Progress:
        """What has changed since the last call."""
        replica, before = self.replica, self._taken
        now = self.role, replica.leader_epoch, self.partition_epoch, replica.high_watermark, self.log.start_offset
        needs_flush = not self.flushes.is_running and self.flushes.is_due
        if now == before:
            return ONLY_UNSYNCED if needs_flush else NO_PROGRESS
        self._taken = now
        role_before = None if before[:2] == now[:2] else before[0]
        return Progress(role_before, before[2] != now[2], before[3] != now[3], before[4] != now[4], needs_flush)

    # --- metadata

    def apply_state(self, state: PartitionState, now: float) -> bool:
        """Take over newer metadata; True if the role or the leader epoch changed. The high watermark may advance."""
        assert state.topic_id == self.topic_id, (state.topic_id, self.topic_id)
        if state.partition_epoch <= self.partition_epoch or self.is_closed:
            return False
        self.partition_epoch = state.partition_epoch
        role = self._role_in(state)
        if role is self.role and state.leader_epoch == self.replica.leader_epoch:
            self.replica.set_isr(replicas=state.replicas, isr=state.isr, adding=state.adding, now=now)
            return False
        if role is Role.LEADER:
            self._end_doubt()
        self.role = role
        self.leader_id = state.leader
        self.follower.begin_epoch()
        self.appender.verifications.clear()
        if role is Role.LEADER:
            self.replica.lead(
                leader_epoch=state.leader_epoch, replicas=state.replicas, isr=state.isr, adding=state.adding, now=now
            )
        else:
            self.replica.follow(leader_epoch=state.leader_epoch, replicas=state.replicas, isr=state.isr)
        return True

    def apply_config(self, config: TopicConfig) -> None:
        """Apply new settings. The high watermark may advance."""
        self.config = config
        log, derived = self.log, self.log.derived
        log.segment_bytes = segment_bytes_max(config)
        derived.index_interval_bytes = config.index_interval_bytes
        bytes_max = self.settings.decompressed_bytes_max
        derived.dedup = adapted(derived.dedup, self.tp, log.store, log.keys, config, decompressed_bytes_max=bytes_max)
        self.replica.set_min_insync_replicas(config.min_insync_replicas)

    # --- retention

    def apply_retention(self, wall_ms: int) -> int:
        """Delete the committed segments that exceed the limits of age or size. Returns their number."""
        if self.is_closed or self.damage is not None:
            return 0
        self.log.producers.expire(wall_ms)
        if self.dedup is not None:
            self.dedup.ids.expire(wall_ms)
        if not self.config.is_deleting:
            return self.raise_start(self.log.start_offset)  # segments below the log start are deleted with every policy
        self._roll_if_expired(wall_ms)
        high_watermark = self.replica.high_watermark
        return self.raise_start(retained_from(self.log.segments, self.config, high_watermark=high_watermark, wall_ms=wall_ms))

    def roll_if_old(self, wall_ms: int) -> None:
        """Begin a new segment if the active one is older than `segment.ms`, so that retention can reach it."""
        if not self.is_closed and self.damage is None:
            self.roll_if_due(wall_ms)

    # --- the end

    def retire(self) -> None:
        """Refuse all further requests, because the node is about to delete or close this partition."""
        self.role = Role.OFFLINE
        self.leader_id = NO_LEADER
        self.is_retired = True

    def close(self) -> None:
        """Sync and checkpoint everything, so that the next open reads nothing. No flush may be running."""
        if self.is_closed:
            return
        self.retire()
        self.is_closed = True
        assert not self.flushes.is_running, "a flush is running"
        if self.damage is None and self.log.has_files:
            self.flushes.save_all()
        self.log.close()

    # --- inside

    def _role_in(self, state: PartitionState) -> Role:
        if state.leader == self.node_id:
            return Role.LEADER
        if state.leader == NO_LEADER or self.node_id not in state.replicas:
            return Role.OFFLINE
        return Role.FOLLOWER

    def _end_doubt(self) -> None:
        """Truncate the doubtful end. The controller elects a replica in doubt only if no other has more committed records."""
        if self.damage is not None and not self.damage.is_certain:
            offset, self.damage = self.damage.offset, None
            try:
                self.truncate(offset, at_damage=True)
            except DamagedBatch as bad:
                self.note_damage(bad)

    def _roll_if_expired(self, wall_ms: int) -> None:
        """Let time retention reach the active segment too, once all of it is committed."""
        active = self.log.active
        is_committed = active.next_offset <= self.replica.high_watermark
        if active.size > 0 and is_committed and is_expired(active, self.config, wall_ms):
            self.log.roll(wall_ms)


def delete_together(partitions: Sequence[Partition]) -> None:
    """Remove all files and keys of some partitions of one node, with one sync. No flush of them may be running."""
    batch = WriteBatch()
    for partition in partitions:
        assert not partition.flushes.is_running, "a flush is running"
        partition.retire()
        log = partition.log
        if not partition.is_closed:
            partition.is_closed = True
            log.close()
        if not log.has_files and is_stored_as_blank(log.store, log.keys):
            batch.delete(log.keys.checkpoint)  # each deleted range slows down later reads of the store
        else:
            batch.delete_range(*log.keys.everything())
    store = partitions[0].log.store
    store.write(batch)
    # Sync the store first. Files without keys are only read again, but keys without files would count as damage.
    store.sync()
    for partition in partitions:
        partition.log.disk.delete(partition.log.directory)
