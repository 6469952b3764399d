"""Writes to the bucket what a restore needs beside the tiered logs: the metadata, and the compacted topics.

    the active controller   Backups._save_image -> put; then it deletes older snapshots, and backups that no topic needs
    each leader             Backups._save_partition -> Scans.scan -> put pieces -> put the list -> delete what it replaces

A leader adds what is new to its last backup. It begins again from the log's start in each leader epoch, and when compaction has
made the last one outdated. partitions/remote/backup.py has the keys and formats.
"""

import logging
from collections.abc import Callable
from dataclasses import replace
from itertools import count

from quorumlog.host.objects import NoSuchObject, ObjectStoreError
from quorumlog.host.parallel import in_parallel
from quorumlog.host.ports import Buffer
from quorumlog.host.sleep import sleep
from quorumlog.metadata.configs.mirror import with_ended_mirrors
from quorumlog.metadata.configs.subscription import with_paused_subscriptions
from quorumlog.metadata.configs.topic import TOPIC_SETTINGS, topic_value
from quorumlog.metadata.features.compaction import CLEANUP_POLICY
from quorumlog.metadata.image import Image
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC, is_internal
from quorumlog.metadata.machine import dump_image
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.remote.backup import (
    BACKUPS,
    EVENT_IDS_MAGIC,
    LIST,
    METADATA,
    METADATA_MAGIC,
    PIECE,
    PIECE_MAGIC,
    BackupKey,
    BackupPiece,
    MetadataKey,
    PartitionBackup,
    backup_folder,
    decode_backup,
    parse_backup_key,
    parse_metadata_key,
)
from quorumlog.partitions.remote.last_commit import LastCommit
from quorumlog.partitions.remote.layout import Stamp
from quorumlog.partitions.remote.sealed import CorruptObject, add_seal, crc_of
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import Offset

from ...clocks.stopwatch import Stopwatch
from ...leading.scan import ScanMode, SlowRead
from ...tasks import wait_at_most
from ..feature import NodeParts
from .bucket import ClaimedBucket, map_concurrently
from .health import TieringHealth
from .led_backup import BackupQueue, LastBackup, LedBackup

logger = logging.getLogger(__name__)

PIECE_BYTES = 8 << 20
SMALL_PIECE_BYTES = 256 << 10  # a smaller last piece is written again with the new batches, so that pieces stay few
SLACK_BYTES = 64 << 10
REWRITE_MS = 24 * 3600 * 1000  # the bucket keeps a compacted record for at most so long
CHECK_S = 1.0
RETRY_S = 5.0
INTERVAL_MIN_S = 0.1
FLUSHED_AT_ONCE = 8  # partitions of a queue
DEFAULT_QUEUE = ""  # the queue of all other topics


class Backups:
    """The writer of this node's backups in the bucket: snapshots of the metadata, and the compacted partitions that it leads.

    The node's tiering owns it, and runs `save_metadata` and `save_partitions`.
    """

    def __init__(self, bucket: ClaimedBucket, parts: NodeParts, health: TieringHealth) -> None:
        leading = parts.leading
        self._bucket = bucket
        self._scans = leading.scans
        self._cluster = leading.cluster
        self._replicas = leading.replicas
        self._clock = leading.clock
        self._agreed_clock = leading.agreed_clock  # compaction expires tombstones by it
        self._is_controller = parts.is_controller
        self._interval_s = max(parts.config.remote_upload_interval_ms / 1000, INTERVAL_MIN_S)
        self._sequences = count()
        self._saved_image: Image | None = None
        self._saved_key = MetadataKey(0, 0)
        self._image_begun_at: float | None = None
        self._renewal_ms = parts.config.remote_orphan_check_interval_ms
        self._health = health
        self._is_tidy = True  # what the last snapshot has made obsolete is deleted
        self._queues = {SCHEMAS_TOPIC: BackupQueue(min(CHECK_S, self._interval_s)), OFFSETS_TOPIC: BackupQueue(self._interval_s)}
        self._queues[DEFAULT_QUEUE] = default_queue = BackupQueue(self._interval_s)
        self.led = leading.partition_tasks.register(
            lambda partition: LedBackup(partition, self._queues.get(partition.tp.topic, default_queue)), _needs_backup
        )

    @property
    def lag_s(self) -> float:
        """The time for which the oldest cycle of backups, or the upload of the metadata, has been running or failing."""
        now = self._clock.now()
        begin_times = [self._image_begun_at, *(queue.begun_at for queue in self._queues.values())]
        return max((now - begun_at for begun_at in begin_times if begun_at is not None), default=0.0)

    async def save_metadata(self) -> None:
        """Keep a current snapshot of the metadata in the bucket while this node is the active controller.

        Runs until cancelled. Changes of topics, settings and users are saved at once. Leaders and ISRs change too often for that,
        and wait for the interval.
        """
        due_at = 0.0
        while True:
            await sleep(min(CHECK_S, self._interval_s))
            is_old = self._clock.wall_ms() - self._saved_key.written_ms >= self._renewal_ms  # a new copy is cheaper than a check
            image = self._cluster.image
            saved_image = None if is_old else self._saved_image
            if not (self._bucket.is_ours and self._is_controller()) or (image is saved_image and self._is_tidy):
                self._image_begun_at = None
                self._health.on_end(METADATA)
            elif saved_image is None or self._clock.now() >= due_at or _fingerprint(image) != _fingerprint(saved_image):
                try:
                    if image is not saved_image:
                        self._image_begun_at = self._image_begun_at or self._clock.now()
                        await self._save_image(image)
                        self._image_begun_at = None
                    await self._delete_obsolete(image)
                    self._health.on_end(METADATA)
                except ObjectStoreError as error:
                    self._health.on_failure(METADATA, error)
                due_at = self._clock.now() + self._interval_s

    async def save_partitions(self) -> None:
        """Back up the compacted partitions that this node leads, with one task for each queue. Runs until cancelled."""
        await in_parallel(list(self._queues.values()), self._run, at_once=len(self._queues))

    async def flush_image(self) -> None:
        """Upload a snapshot of this node's metadata, unless the bucket has one that is at least as new.

        Any node may do this, because a restore takes the newest. Raises ObjectStoreError.
        """
        image = self._cluster.image
        keys = [parse_metadata_key(listed.key) for listed in await self._bucket.store.list(METADATA)]
        if all(key is None or key.image_index < image.index for key in keys):
            await self._save_image(image)

    async def accept_former_backups(self) -> None:
        """Let an earlier leader's backup count as saved for each partition that this node has not backed up yet.

        A node that stops then need not wait until it has written the same records again. Raises ObjectStoreError.
        """

        async def read(led: LedBackup) -> None:
            partition = led.partition
            newest = await self._newest_list(led.partition)
            last_epoch = partition.reader.epoch_at(partition.log_end_offset - 1) if partition.size else -1
            if newest is not None and last_epoch <= newest.stamp.leader_epoch < led.leader_epoch:
                led.former_leader_backup = await self._read_list(newest)

        await map_concurrently(read, [led for led in self.led if led.saved is None])

    async def _run(self, queue: BackupQueue) -> None:
        """Back up the partitions of one queue in cycles: at each interval, and earlier if a partition is urgent.

        A backup that fails is tried again in the next cycle, and does not hold up the others.
        """
        due_at = 0.0
        while True:
            await wait_at_most(queue.upload_requested, min(CHECK_S, self._interval_s))
            queue.upload_requested.clear()
            now = self._clock.now()
            is_due = now >= due_at
            if not self._bucket.is_ours or not (is_due or queue.has_urgent):
                continue
            queue.has_urgent = False
            queue.begun_at = now if queue.begun_at is None else queue.begun_at
            due_at = now + queue.interval_s if is_due else due_at
            not_flushed = [
                led for led in queue.leaders if not led.is_upload_requested and (is_due or led.saved is None or led.is_damaged)
            ]
            await map_concurrently(self._attempt, [led for led in queue.leaders if led.is_upload_requested], FLUSHED_AT_ONCE)
            for led in not_flushed:
                if not self._bucket.is_stopping:
                    await self._attempt(led)
            if any(led.error for led in queue.leaders):
                due_at = min(due_at, self._clock.now() + RETRY_S)
            else:
                queue.begun_at = None
                self._health.on_end(queue)

    # --- metadata

    async def _save_image(self, image: Image) -> None:
        """Upload a snapshot of the metadata, in which mirrors are ended and subscriptions are paused."""
        key = MetadataKey(image.index, self._clock.wall_ms())
        without_secrets = with_paused_subscriptions(with_ended_mirrors(image))
        data = await self._replicas.cold_reads.run(lambda: add_seal([dump_image(without_secrets)], METADATA_MAGIC))
        await self._bucket.store.put_verified(str(key), data)
        self._saved_image = image
        self._saved_key = key
        self._is_tidy = False

    async def _delete_obsolete(self, image: Image) -> None:
        """Delete older snapshots of the metadata, and the backups of topics that are deleted or no longer compacted."""
        store = self._bucket.store
        async for page in store.list_pages(METADATA):
            await self._bucket.delete(
                [listed.key for listed in page if (key := parse_metadata_key(listed.key)) and key < self._saved_key]
            )
        names = {topic_id.hex: name for topic_id, name in image.topic_names.items()}
        defaults = self._replicas.broker_defaults
        for folder in await store.folders(BACKUPS):
            if folder not in names or "compact" not in str(
                topic_value(TOPIC_SETTINGS[CLEANUP_POLICY], image, names[folder], defaults)
            ):
                await self._delete(BACKUPS + folder, lambda old: old.image_index <= image.index)
        self._is_tidy = True

    # --- partitions

    async def _attempt(self, led: LedBackup) -> None:
        """Try once to back up a partition, and record a failure instead of raising it."""
        try:
            if self._bucket.is_ours and led in led.queue.leaders:
                await self._save_partition(led)
            led.error = None
        except (ObjectStoreError, SlowRead) as error:
            led.error = str(error)
            self._health.on_failure(led.queue, error)
        except ClusterError as error:  # the partition has another leader now, or retention was quicker
            logger.debug("a backup was interrupted: %s", error)

    async def _save_partition(self, led: LedBackup) -> None:
        """Bring the backup of a partition up to date: upload new pieces, then their list, and delete the replaced objects."""
        partition = led.partition
        saved = led.saved
        if partition.damage is not None or not partition.replica.knows_committed:  # its backup would replace a longer one
            led.saved = None
            led.queue.has_urgent |= partition.damage is None
            return
        last_commit = LastCommit(await self._previous(led), has_delays=partition.config.quorumlog_delay_enable)
        since_current = Stopwatch(self._agreed_clock)
        if saved is None or led.is_damaged or self._is_outdated(saved, partition):
            saved = self._empty_backup(partition)
        elif (saved.backup.start_offset, saved.backup.end_offset) == (partition.log_start_offset, partition.high_watermark):
            backup = replace(saved.backup, written_ms=self._clock.wall_ms())
            led.saved = replace(saved, backup=backup, since_current=since_current)
            return
        backup = await self._extended(saved, led, last_commit)
        key = self._key(led, LIST)
        await self._bucket.store.put_verified(str(key), backup.encode())
        kept = {*backup.event_ids, *(saved_piece.key for saved_piece in backup.pieces)}
        folder = backup_folder(key.topic_id, key.partition)
        led.saved = replace(saved, backup=backup, since_current=since_current, list_key=str(key))
        listed = await self._delete(folder, lambda old: old.stamp < key.stamp and str(old) not in kept)
        try:
            for kept_key in sorted(kept - listed):  # the listing may be out of date
                await self._bucket.store.size(kept_key)
        except NoSuchObject:
            led.saved = None
            raise

    async def _previous(self, led: LedBackup) -> PartitionBackup | None:
        """Return the backup that the next one replaces, if there is one.

        A new leader reads it from the bucket only if its log can have lost markers that matter.
        """
        if led.saved is not None:
            return led.saved.backup
        if not self._may_lose_markers(led.partition) or (newest := await self._newest_list(led.partition)) is None:
            return None
        return await self._read_list(newest)

    def _may_lose_markers(self, partition: Partition) -> bool:
        """Return whether a restore must allow for commit markers that were removed from this partition."""
        image = self._cluster.image
        return TRANSACTIONS_TOPIC in image.topics and not is_internal(partition.tp.topic)

    async def _newest_list(self, partition: Partition) -> BackupKey | None:
        """Return the key of the partition's newest backup list in the bucket, or None."""
        listed = await self._bucket.store.list(backup_folder(partition.topic_id, partition.tp.partition))
        return max((key for info in listed if (key := parse_backup_key(info.key)) and key.kind == LIST), default=None)

    async def _read_list(self, key: BackupKey) -> PartitionBackup | None:
        """Download and parse a backup list. Return None if it is missing or damaged."""
        try:
            return decode_backup(await self._bucket.store.get(str(key)))
        except NoSuchObject, CorruptObject:
            return None

    def _empty_backup(self, partition: Partition) -> LastBackup:
        """Return an empty backup at the start of the log, from which a full backup begins."""
        start = partition.log_start_offset
        return LastBackup(
            PartitionBackup(start, start, self._clock.wall_ms()),
            since_current=Stopwatch(self._agreed_clock),
            since_begun=Stopwatch(self._agreed_clock),
            compacted_ms=partition.compaction.last_run_ms,
            request_met=partition.compaction.request_met,
        )

    def _is_outdated(self, saved: LastBackup, partition: Partition) -> bool:
        """Return whether the backup must be written again from the start of the log, instead of being extended."""
        backup = saved.backup
        if backup.end_offset < partition.log_start_offset:
            return True
        if backup.pieces and self._may_miss_deletions(partition, backup.end_offset, saved.since_current):
            return True
        is_old = saved.since_begun.elapsed_ms() > REWRITE_MS and partition.compaction.last_run_ms != saved.compacted_ms
        return is_old or saved.request_met != partition.compaction.request_met or backup.size > 2 * partition.size + SLACK_BYTES

    def _may_miss_deletions(self, partition: Partition, saved_to: Offset, since_read: Stopwatch) -> bool:
        """Return whether compaction may have removed a tombstone or a marker that belongs to records below `saved_to`."""
        has_passed = partition.compaction.cleaned_to > saved_to
        return has_passed and since_read.elapsed_ms() >= partition.config.delete_retention_ms // 2

    async def _extended(self, saved: LastBackup, led: LedBackup, last_commit: LastCommit) -> PartitionBackup:
        """Upload the committed batches that the saved backup lacks, and return the backup that includes them.

        The caller writes its list. Raises ClusterError or ObjectStoreError.
        """
        partition = led.partition
        pieces = [piece for piece in saved.backup.pieces if piece.end_offset > partition.log_start_offset]
        offset = saved.backup.end_offset
        is_uncompacted = bool(pieces) and pieces[-1].base_offset >= partition.compaction.cleaned_to
        if is_uncompacted and pieces[-1].size < SMALL_PIECE_BYTES:
            offset = max(pieces.pop().base_offset, partition.log_start_offset)
        end = partition.high_watermark
        wall_ms = self._clock.wall_ms()
        since_first_read = Stopwatch(self._agreed_clock)
        compacted_ms = partition.compaction.last_run_ms
        first_offset = offset
        compacted_to = saved.backup.compacted_to
        dropped = _removal_bounds(partition)
        # A compaction meanwhile may remove a record because of a later one: the backup must then reach that one, too.
        while offset < end:
            buffers, end_offset = await self._read(led, offset)
            if not buffers:
                break
            is_compacted_since = partition.compaction.last_run_ms != compacted_ms
            if is_compacted_since and pieces and self._may_miss_deletions(partition, offset, since_first_read):
                raise ObjectStoreError(f"the backup of {partition.tp} takes longer than half of its delete.retention.ms")
            if offset < (touched_to := min(partition.compaction.touched_to, partition.high_watermark)):
                end = max(end, touched_to)
                compacted_to = max(compacted_to, touched_to)
            last_commit.read(buffers)
            data = add_seal(buffers, PIECE_MAGIC)
            key = str(self._key(led, PIECE))
            newest = max(header.newest_timestamp for buffer in buffers for _, header in iterate_headers(buffer))
            await self._bucket.store.put_verified(key, data)
            pieces.append(BackupPiece(key, offset, end_offset, sum(map(len, buffers)), crc_of(data), newest))
            offset = end_offset
            if partition.has_delayed_records and dropped != _removal_bounds(partition):  # waiting records were moved to the end
                end = partition.high_watermark
                dropped = _removal_bounds(partition)
        backup = PartitionBackup(min(partition.log_start_offset, offset), offset, wall_ms, tuple(pieces))
        if saved.backup.pieces and saved.backup.start_offset == backup.start_offset:
            event_ids = saved.backup.event_ids + await self._save_event_ids(led, first_offset, compacted_to)
        else:  # all of them: a log that was restored or copied does not know how far it is compacted
            event_ids = await self._save_event_ids(led, 0, backup.end_offset)
        return self._with_last_commit(replace(backup, compacted_to=compacted_to, event_ids=event_ids), partition, last_commit)

    def _with_last_commit(self, backup: PartitionBackup, partition: Partition, last_commit: LastCommit) -> PartitionBackup:
        """Return the backup with the latest time at which the partition can have had a commit marker."""
        time_ms = last_commit.seen_ms
        retention_ms = partition.config.delete_retention_ms
        if self._may_lose_markers(partition):
            time_ms = last_commit.latest_possible_ms(
                backup.start_offset, delete_retention_ms=retention_ms, wall_ms=self._clock.wall_ms()
            )
        return replace(backup, committed_ms=time_ms, had_delays=last_commit.had_delays)

    async def _save_event_ids(self, led: LedBackup, start: Offset, end: Offset) -> tuple[str, ...]:
        """Upload the event ids of the offsets from `start` to below `end`, and return the object's key, if there are any.

        Compaction may have removed records in that range. A restore reads the other ids from the records.
        """
        if led.partition.dedup is None or (chunk := led.partition.dedup.exported(start, end)) is None:
            return ()
        await self._bucket.store.put_verified(key := str(self._key(led, PIECE)), add_seal([chunk], EVENT_IDS_MAGIC))
        return (key,)

    async def _read(self, led: LedBackup, offset: Offset) -> tuple[list[Buffer], Offset]:
        """Read the batches for one piece from `offset` on, and return them with their end offset.

        They are read as stored, because a consumer's view lacks the delayed records that wait.
        """
        end = led.partition.high_watermark
        scan = self._scans.scan(led.partition, offset, end, ScanMode.STORED, bytes_max=PIECE_BYTES, leader_epoch=led.leader_epoch)
        return [buffer async for read in scan for buffer in read.buffers], scan.offset

    def _key(self, led: LedBackup, kind: str) -> BackupKey:
        """Return a key with a new stamp for a piece or a list of this partition."""
        partition = led.partition
        stamp = Stamp(led.leader_epoch, next(self._sequences))
        return BackupKey(partition.topic_id, partition.tp.partition, stamp, self._cluster.image.index, kind)

    async def _delete(self, folder: str, is_obsolete: Callable[[BackupKey], bool]) -> set[str]:
        """Delete the obsolete backup objects in a folder, and return all keys that the folder had before.

        Backup lists are deleted first, so that none is left that names a deleted piece.
        """
        listed = [info.key for info in await self._bucket.store.list(folder)]
        keys = list(filter(is_obsolete, filter(None, map(parse_backup_key, listed))))
        await self._bucket.delete([str(key) for key in keys if key.kind == LIST])
        await self._bucket.delete([str(key) for key in keys if key.kind != LIST])
        return set(listed)


def _removal_bounds(partition: Partition) -> tuple[Offset, Offset]:
    """Return the offsets up to which retention and compaction may have removed records from the log."""
    return partition.log_start_offset, partition.compaction.touched_to


def _needs_backup(partition: Partition) -> bool:
    """Return whether a partition is backed up: each compacted one is, except those of `__transaction_state`.

    A restore aborts all open transactions, so it needs nothing of their coordinators.
    """
    return partition.is_compacted and partition.tp.topic != TRANSACTIONS_TOPIC


def _fingerprint(image: Image) -> tuple[int, ...]:
    """Return a fingerprint of those parts of the metadata whose changes are saved at once.

    It uses object identities, because a part that has not changed is the same object. A partition's first upload counts: a
    cluster that has lost the record of it would delete the objects, unless the bucket shows the loss.
    """
    parts = image.topic_names, image.topic_configs, image.broker_configs, image.group_configs, image.access
    uploaded = sum(map(len, image.remotes.values()))
    return (
        *map(id, parts),
        id(image.subscription_configs),
        id(image.lineages),
        image.level,
        uploaded,
        sum(len(topic.partitions) for topic in image.topics.values()),
    )
