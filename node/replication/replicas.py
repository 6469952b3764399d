"""All partitions on this node. They are opened, deleted and given their roles according to the cluster image."""

import logging
from collections.abc import Collection, Container, Iterable, Mapping, Sequence
from uuid import UUID

from quorumlog.host.pausable import Pausable
from quorumlog.host.ports import Clock, Disk, KVStore, Worker
from quorumlog.metadata.image import Image, PartitionState
from quorumlog.metadata.records import (
    ConfigRecord,
    PartitionRecord,
    Record,
)
from quorumlog.partitions.budgets import StorageBudgets
from quorumlog.partitions.journal.journal import Journal
from quorumlog.partitions.log.directory import DELETING_DIRECTORY, delete_directory
from quorumlog.partitions.log.unsaved import PendingSyncs
from quorumlog.partitions.partition import Partition, PartitionSettings
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId, TopicIdPartition, TopicPartition

from ..clocks.agreed_clock import AgreedClock
from ..slices import InParts, SliceLimit
from ..summaries import CHANGES, LogSummary, cause_of
from ..tasks import Tasks
from .cold_reads import ColdReads
from .deletions import Deletions
from .effects import Effects
from .handovers import Handovers
from .image_changes import affected_keys, all_keys, state_in
from .leader_changes import LeaderChanges
from .log_comparisons import LogComparisons
from .openings import Group, Openings
from .removals import Removals
from .replica_settings import ReplicaSettings

logger = logging.getLogger(__name__)

STEPS_FOR_A_PARTITION = 10  # converts `handled_at_once_max` into the steps of a slice


class Replicas:
    """The set of partition replicas on this node, which it keeps equal to what the cluster image assigns.

    It decides which partitions exist, and their roles. `Openings`, `Removals` and `ReplicaSettings` do the slow parts of that.
    The node owns it.
    """

    def __init__(
        self,
        *,
        node_id: NodeId,
        disk: Disk,
        store: KVStore,
        clock: Clock,
        agreed_clock: AgreedClock | None = None,
        flush_worker: Worker,
        settings: PartitionSettings,
        broker_defaults: Mapping[str, str],
        incarnation_id: UUID,
        tasks: Tasks,
        store_worker: Worker | None = None,
        read_workers: Sequence[Worker] = (),
    ) -> None:
        self._incarnation_id = incarnation_id
        self.is_registered = False  # the image contains this process's registration; no partition is opened before that
        self.received_bytes = 0  # of records, from leaders
        self.node_id = node_id
        self._disk = disk
        self._store = store
        self._clock = clock
        self.agreed_clock = agreed_clock or AgreedClock(clock)
        self._settings = settings
        self.broker_defaults = broker_defaults
        self.partitions: dict[TopicPartition, Partition] = {}
        self.by_id: dict[TopicIdPartition, Partition] = {}
        self.journal = Journal(disk)
        self.budgets = StorageBudgets(settings, clock.now)
        self.effects = Effects(store, self.journal, clock, flush_worker, store_worker or flush_worker, tasks)
        self.committed = self.effects.committed
        self.flushed = self.effects.flushed
        self.reads = self.effects.reads
        self.low_watermarks = self.effects.low_watermarks
        self.cold_reads = ColdReads(read_workers)  # for followers and coordinators, which must not wait behind consumers
        self.handovers = Handovers(self.effects)
        self.log_comparisons = LogComparisons(self.effects, self.handovers, clock, tasks, is_live=self._is_live)
        self.leader_changes = LeaderChanges(clock, tasks, reconcile=self._reconcile_postponed)
        self.effects.subscribe(self.leader_changes)
        self.slice_limit = SliceLimit(clock.now, STEPS_FOR_A_PARTITION * settings.handled_at_once_max)
        self._deletions = Deletions(
            store, store_worker or flush_worker, self.slice_limit, tasks, on_deleted=self._on_segments_deleted
        )
        self._openings = Openings(
            store,
            flush_worker,
            self.slice_limit,
            tasks,
            open_some=self._open_some,
            on_all_open=self.effects.settings_changed,  # their settings may request a check or a compaction
            at_once_max=settings.opened_at_once_max,
        )
        self.image: Image | None = None
        self._topic_settings = ReplicaSettings(node_id, broker_defaults, self.effects, tasks)
        self._removals = Removals(
            self.effects, self._deletions, tasks, existing_topics=self._existing_topics, on_removed=self._on_removed
        )

    # --- finding

    def get(self, tp: TopicPartition, image: Image) -> Partition:
        """Return the local replica of a partition.

        Raises NOT_LEADER_OR_FOLLOWER or UNKNOWN_TOPIC_OR_PARTITION if there is none.
        """
        partition = self.partitions.get(tp)
        if partition is not None:
            return partition
        state = image.partition(tp.topic, tp.partition)
        if state is None:
            raise ClusterError(ErrorCode.unknown_topic_or_partition, f"there is no partition {tp}")
        partition = self.find((state.topic_id, tp.partition))
        if partition is None:
            raise ClusterError(ErrorCode.not_leader_or_follower, f"node {self.node_id} holds no replica of {tp}")
        return partition

    def find(self, key: TopicIdPartition) -> Partition | None:
        """Return the local replica with this topic id and index, or None. A new one that waits to be opened is opened now."""
        if self.is_opening:
            self._openings.open_if_blank(key)
        return self.by_id.get(key)

    def of_topic(self, topic: str, image: Image) -> list[Partition]:
        """Return the local replicas of a topic, ordered by partition index."""
        count = len(image.topics[topic].partitions) if topic in image.topics else 0
        return [
            partition for index in range(count) if (partition := self.partitions.get(TopicPartition(topic, index))) is not None
        ]

    def in_parts(self) -> InParts[Partition]:
        """Return an asynchronous iterator over all local partitions, in chunks.

        A partition that leaves the node before its chunk is reached is still included, but retired.
        """
        return InParts(list(self.by_id.values()), self._settings.handled_at_once_max)

    def is_in_use(self, key: TopicIdPartition) -> bool:
        """Return whether the partition is open, waits to be opened, or is being deleted (a flush may still use its files)."""
        return key in self.by_id or key in self._removals or key in self._openings

    @property
    def is_opening(self) -> bool:
        """Whether partitions wait to be opened. Nothing is known yet of their damage."""
        return bool(self._openings or self._removals.reopening)

    # --- the cluster image

    def _is_live(self, node_id: NodeId) -> bool:
        return self.image is not None and self.image.is_live(node_id)

    def on_image(self, old: Image, image: Image, records: tuple[Record, ...] | None) -> None:
        """Open, delete and reconfigure the local partitions according to a new image. `records` is None after a snapshot."""
        self._topic_settings.on_image()
        if not self.is_registered:
            # Until the image has this process's registration, it describes the previous process. To continue as leader in
            # its epoch, without its unsynced records, would put different records at offsets that followers have.
            broker = image.broker(self.node_id)
            if broker is None or broker.incarnation_id != self._incarnation_id:
                return
            self.is_registered = True
            records = None
        self._topic_settings.apply_read_only(image, self.by_id.values())
        if records is None:
            self._reconcile(image, all_keys(image) | self.by_id.keys(), cause_of(None))
            self._topic_settings.apply_configs(image, self.by_id.values())
            return
        if touched := affected_keys(records, self.by_id):
            created = {
                (record.state.topic_id, record.state.partition) for record in records if isinstance(record, PartitionRecord)
            }
            self._reconcile(image, touched, cause_of(records), created)
        self.image = image
        topics = {record.name for record in records if isinstance(record, ConfigRecord) and record.kind == "topic"}
        if image.level != old.level or any(isinstance(record, ConfigRecord) and record.kind == "broker" for record in records):
            self._topic_settings.apply_configs(image, self.by_id.values())
        elif topics:
            self._topic_settings.apply_configs(
                image, [partition for partition in self.by_id.values() if partition.tp.topic in topics]
            )

    def _reconcile(
        self, image: Image, keys: Iterable[TopicIdPartition], cause: str = "", created: Collection[TopicIdPartition] = ()
    ) -> None:
        """Open, update or remove each of these partitions, so that it matches the image."""
        self.image = image
        summary = LogSummary(logger)
        to_open = []
        for key in sorted(keys, key=lambda key: (key[0].int, key[1])):
            state = state_in(image, key)
            partition = self.by_id.get(key)
            if state is not None and partition is not None and self.leader_changes.postpones(partition, state, image):
                continue
            if state is None or self.node_id not in state.replicas:
                if partition is not None:
                    self._remove(partition, summary, is_elsewhere=state is not None)
            elif partition is not None:
                self._apply_state(partition, state, summary)
            elif key not in self._removals:
                to_open.append(key)
        self._openings.open(to_open, created, summary, cause)
        summary.log(cause)

    def _reconcile_postponed(self, partitions: Iterable[Partition]) -> None:
        assert self.image is not None
        keys = [(partition.topic_id, partition.tp.partition) for partition in partitions]
        self._reconcile(self.image, keys, "a planned change of the leader")

    def _apply_state(self, partition: Partition, state: PartitionState, summary: LogSummary) -> None:
        assert self.image is not None
        if self.image.remotes or partition.tier.recorded is not None:
            partition.apply_remote(self.image.remote(state.topic_id, state.partition))
            self.reads.wake(partition.tp)  # its log start may have moved
        old_mirror = partition.mirror
        partition.apply_mirror(self.image.mirror_of(*partition.tp))
        is_elected = state.leader == self.node_id and state.partition_epoch > partition.partition_epoch
        if is_elected and partition.damage is not None:
            self.effects.before_leading(partition, state.leader_epoch)
        old_role = partition.role
        old_epoch = partition.leader_epoch
        now = self._clock.now()
        partition.comparison.on_state(state, now)
        partition.apply_state(state, now, self.image.truncations.get(partition.tp.topic))
        self.effects.perform(partition)
        if partition.mirror != old_mirror:
            self.effects.configured(partition)
        if partition.role is not old_role or partition.leader_epoch != old_epoch:
            summary.add(
                CHANGES[old_role, partition.role],
                "%s: %s in epoch %d, leader %s, in sync %s, log end %d, high watermark %d",
                partition.tp, partition.role.name.lower(), partition.leader_epoch, partition.leader_id, list(partition.isr),
                partition.log_end_offset, partition.high_watermark,
            )  # fmt: skip

    def _open_some(self, group: Group) -> Pausable[None]:
        """Recover partitions, sync them together, and put them into use. The image may change at each pause."""
        unsaved = PendingSyncs(self._disk, self._store)
        opened: list[Partition] = []
        try:
            for key, is_blank in list(group.is_blank.items()):
                assert self.image is not None
                state = state_in(self.image, key)
                if state is None or self.node_id not in state.replicas:
                    del group.is_blank[key]  # it was deleted or moved while it waited; `StraySearch` finds what is left
                    continue
                opened.append((yield from self._open(self.image, state, unsaved, is_blank=is_blank)))
                if not is_blank:
                    yield
        except GeneratorExit:  # the node stops
            for partition in opened:
                partition.log.close()
            raise
        unsaved.save()
        for partition in opened:
            _log_recovery(partition, group.summary)
            self._put_into_use(partition, group.summary)

    def _put_into_use(self, partition: Partition, summary: LogSummary) -> None:
        """Give a recovered partition its present settings and role, or delete it if it has left this node meanwhile."""
        assert self.image is not None
        key = (partition.topic_id, partition.tp.partition)
        state = state_in(self.image, key)
        if state is None or self.node_id not in state.replicas:
            self._removals.delete_unused(partition)
            return
        self._topic_settings.apply_to_opened(self.image, partition)
        self._deletions.watch(partition)
        self.partitions[partition.tp] = self.by_id[key] = partition
        self._apply_state(partition, state, summary)

    def _open(self, image: Image, state: PartitionState, unsaved: PendingSyncs, *, is_blank: bool) -> Pausable[Partition]:
        name = image.topic_names[state.topic_id]
        tp = TopicPartition(name, state.partition)
        return Partition.opening(
            tp,
            state.topic_id,
            node_id=self.node_id,
            disk=self._disk,
            store=self._store,
            config=self._topic_settings.config_of(image, name),
            settings=self._settings,
            wall_ms=self.agreed_clock.wall_ms(),
            is_blank=is_blank,
            unsaved=unsaved,
            journal=self.journal,
            budgets=self.budgets,
            leader_epoch=state.leader_epoch,
        )

    def _remove(self, partition: Partition, summary: LogSummary, *, is_elsewhere: bool) -> None:
        reason, suffix = ("it was moved", "that were moved to other nodes") if is_elsewhere else ("its topic was", "")
        summary.add([("deletes", suffix)], "%s: deleted, because %s", partition.tp, reason)
        deleted_error = ClusterError(ErrorCode.unknown_topic_or_partition, f"{partition.tp} was deleted")
        moved_error = ClusterError(ErrorCode.not_leader_or_follower, f"{partition.tp} was moved away from node {self.node_id}")
        self._detach(partition, moved_error if is_elsewhere else deleted_error)
        self._removals.delete(partition)

    def open_again(self, partition: Partition) -> None:
        """Close a partition whose files or keys have been corrected, and recover it anew."""
        self._detach(partition, ClusterError(ErrorCode.not_leader_or_follower, f"{partition.tp} is opened again"))
        self._removals.close_to_reopen(partition)

    def _detach(self, partition: Partition, error: ClusterError) -> None:
        """Take a partition out of use. The caller hands it to `Removals`."""
        self.effects.detach(partition, error)
        if self.partitions.get(partition.tp) is partition:
            del self.partitions[partition.tp]
        del self.by_id[partition.topic_id, partition.tp.partition]

    def _existing_topics(self) -> Container[UUID]:
        assert self.image is not None
        return self.image.topic_names

    def _on_removed(self, keys: list[TopicIdPartition], cause: str) -> None:
        """Open those of the closed or deleted partitions that the image assigns to this node."""
        assert self.image is not None
        self._reconcile(self.image, keys, cause)

    def _on_segments_deleted(self, partition: Partition) -> None:
        """Let the next flush sync the directory, so that a power failure does not bring the files back."""
        if not partition.status.is_retired:
            partition.log.durable.on_names_changed()
            self.effects.perform(partition)

    # --- the node's start and stop

    async def finish_interrupted_deletion(self) -> None:
        """Delete the files that a crash has left of a log that was being deleted."""
        if self._disk.exists(DELETING_DIRECTORY):
            await self._deletions.delete_directories(delete_directory(self._disk, DELETING_DIRECTORY))

    async def close(self) -> None:
        """Sync and checkpoint all partitions, so that the next start scans nothing."""
        self._removals.stop()
        await self._topic_settings.close()
        await self._openings.close()
        await self.log_comparisons.close()
        await self.leader_changes.close()
        await self._removals.wait_for_deletion()
        await self._deletions.close()
        await self.effects.close()
        await self._removals.delete_remaining()
        for partition in self.by_id.values():
            partition.close()


def _log_recovery(partition: Partition, summary: LogSummary) -> None:
    report = partition.recovery
    if report.truncated_bytes or (partition.damage is not None and partition.damage.is_certain):  # its repair logs a torn tail
        logger.warning("%s: recovered after a crash: %s", partition.tp, report)
    elif not report.clean:
        summary.add([("recovered", "after a crash")], "%s: recovered after a crash: %s", partition.tp, report)
