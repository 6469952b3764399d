"""Assembles tiered storage on a node, and decides which of its partitions work next."""

import asyncio
from functools import partial
from itertools import count

from quorumlog.host.objects import ObjectStore
from quorumlog.host.ports import NEVER
from quorumlog.host.sleep import sleep
from quorumlog.metadata.image import Image
from quorumlog.metadata.records import Record, RemoteRecord
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.remote.checks import span
from quorumlog.partitions.remote.layout import parse_key
from quorumlog.partitions.remote.manifest import RemoteSegment

from ...replication.cold_reads import ColdReads
from ...replication.schedule import PartitionSchedule
from ...tasks import Tasks
from ..feature import NodeParts
from .backup_scrub import BackupScrub
from .backups import Backups
from .bucket import ClaimedBucket
from .cache import SegmentCache
from .context import TieringContext
from .flush import UploadFlushes
from .goal import Upload
from .health import TieringHealth
from .led_backup import LedBackup
from .led_log import OBJECTS_AT_ONCE, LedLog
from .maintenance import MaintenanceJob, MaintenanceScheduler
from .sweeper import Sweeper
from .watermark_writer import WatermarkWriter

WORKING_MAX = 32  # partitions
UPLOAD_BYTES_MAX = 96 << 20  # in memory at once
LOADS_MAX = 16  # of manifests


class Tiering:
    """The coordinator of tiered storage on a node: it owns all parts, and schedules the uploads and maintenance jobs.

    The feature creates it if the node has an object store. At intervals, it checks the partitions that are due.
    """

    def __init__(self, parts: NodeParts, store: ObjectStore) -> None:
        config = parts.config
        host = parts.host
        leading = parts.leading
        controller = parts.controller
        self._config = config
        self._clock = leading.clock
        self._tasks = tasks = Tasks(leading.tasks.on_fatal)
        self._workers = host.make_worker("uploads"), host.make_worker("downloads")
        uploads, downloads = (ColdReads([worker]) for worker in self._workers)
        self.health = health = TieringHealth(leading.clock.now)
        self.bucket = ClaimedBucket(store, parts, health)
        self.cache = cache = SegmentCache(
            store, host.disk, downloads, tasks, health, leading.spare_space, bytes_max=config.remote_cache_bytes
        )
        cache.on_checked = self._on_downloaded
        self._sweeper = Sweeper(self.bucket, parts, health)
        self._backups = Backups(self.bucket, parts, health)
        self.shared = shared = TieringContext(
            config=config,
            leading=leading,
            changes=parts.changes,
            tasks=tasks,
            controller=controller,
            bucket=self.bucket,
            cache=cache,
            health=health,
            thread=uploads,
            loads=asyncio.Semaphore(LOADS_MAX),
            sequences=count(),
        )
        self._maintenance = MaintenanceScheduler(shared)
        self.backup_scrubs = leading.partition_tasks.register(self._new_backup_scrub, self._backups.led.get)
        self.led = leading.partition_tasks.register(
            lambda partition: LedLog(partition, shared, self._on_end), lambda partition: partition.config.remote_storage_enable
        )
        self._due: dict[LedLog, None] = {}  # in the order in which they will work
        self._working: dict[LedLog, tuple[asyncio.Task[None], int]] = {}  # with the bytes that each may hold
        self._cluster = leading.cluster
        self._replicas = leading.replicas
        self._changes = parts.changes
        self._schedule = PartitionSchedule(parts.changes)
        self._watermarks = WatermarkWriter(self.bucket, parts, health, self._uploads)
        self.flushes = UploadFlushes(
            leading, self.bucket, health, self._backups, self._watermarks, self._uploads, self._begin_wanted
        )
        leading.cluster.subscribe(self._sweeper.on_image)
        leading.cluster.subscribe(self._on_image)

    def start(self) -> None:
        check_s = self._config.remote_check_interval_ms / 1000
        sweep_s = self._config.remote_orphan_check_interval_ms / 1000
        self.cache.start()
        self._tasks.spawn(self.bucket.watch(check_s), "claim of the object store")
        self._tasks.spawn(self._sweeper.run(check_interval_s=check_s, sweep_interval_s=sweep_s), "orphans")
        self._tasks.spawn(self._run(check_s), "uploads")
        self._tasks.spawn(self._backups.save_metadata(), "backups of the metadata")
        self._tasks.spawn(self._backups.save_partitions(), "backups of compacted topics")
        self._tasks.spawn(self._watermarks.run(), "upload watermarks")

    async def prepare_stop(self) -> None:
        """Upload what is committed before the node stops, within `shutdown_timeout_ms`."""
        self.bucket.is_stopping = True
        if self.bucket.is_ours and self._config.shutdown_timeout_ms:
            await self.flushes.before_stop(self._config.shutdown_timeout_ms / 1000)

    async def close(self) -> None:
        self.led.close()
        self.backup_scrubs.close()
        self.cache.close()
        await self._tasks.close()
        for worker in self._workers:
            worker.close()

    # --- for operators

    @property
    def state(self) -> str:
        """The state of tiered storage for reports: "refused", "failing", "ok" or "starting"."""
        if self.bucket.is_refused:
            return "refused"
        return "failing" if self.error is not None else "ok" if self.bucket.is_ours else "starting"

    @property
    def error(self) -> str | None:
        """The message of the oldest ongoing failure, or else of a loss of records; None if there is neither."""
        return self.health.error or next(iter(self.losses), None)

    @property
    def failing_s(self) -> float:
        """The duration of the oldest ongoing failure or loss of records; 0 if there is none."""
        return max([self.health.failing_s, *(self._clock.now() - log.lost_since for log in self.led)])

    @property
    def losses(self) -> list[str]:
        """A message for each led partition with retained records that have no intact copy."""
        return [loss for log in self.led if (loss := log.loss) is not None]

    @property
    def remote_bytes(self) -> int:
        """The bytes of batches in the object store, for the tiered partitions that this node leads."""
        return sum(recorded.size for log in self.led if (recorded := log.partition.tier.recorded) is not None)

    @property
    def lag_bytes(self) -> int:
        """The estimated bytes of committed records that the bucket lacks, for the partitions that this node leads."""
        return sum(task.lag_bytes for task in self._all_led)

    @property
    def lag_s(self) -> float:
        """The longest time for which a committed record, or the metadata, has been waiting for its upload."""
        now = self._clock.now()
        return max([self._backups.lag_s, *(task.lag_s(now) for task in self._all_led)])

    @property
    def _all_led(self) -> list[LedLog | LedBackup]:
        """The tasks of all tiered and compacted partitions that this node leads."""
        return [*self.led, *self._backups.led]

    # --- the partitions

    def _uploads(self) -> list[Upload]:
        """Return the upload tasks of the led partitions, without those that have yet to apply a new leader epoch of the image."""
        image = self._cluster.image
        uploads = list[Upload](self._all_led)
        states = ((upload, image.partition(*upload.partition.tp)) for upload in uploads)
        return [upload for upload, state in states if state is not None and state.leader_epoch == upload.partition.leader_epoch]

    def _begin_wanted(self) -> None:
        """Begin the uploads that a flush waits for, without waiting for the next interval."""
        for log in self.led:
            if log.is_upload_requested:
                self._check(log)
        self._begin_work()

    def _new_backup_scrub(self, partition: Partition) -> BackupScrub:
        return BackupScrub(self._backups.led.get_or_create(partition), self.shared, self._maintenance.end)

    def _on_downloaded(self, key: str, segment: RemoteSegment, is_intact: bool) -> None:
        """Notify the partition's scrubber that the cache has found an object intact, or missing or damaged."""
        parsed = parse_key(key)
        if parsed and (log := self.led.get(self._replicas.by_id.get((parsed.topic_id, parsed.partition)))):
            if is_intact:
                log.scrub.on_intact(segment)
            else:
                log.scrub.suspect(span(segment))

    def _on_end(self, log: LedLog) -> None:
        """Cancel the upload and the maintenance jobs of a partition whose task has ended."""
        self._due.pop(log, None)
        for job in log.maintenance_jobs:
            self._maintenance.end(job)
        if log in self._working:
            self._working[log][0].cancel()

    async def _run(self, interval_s: float) -> None:
        """Check the partitions that are due at each interval, and begin their work. Runs until cancelled."""
        while True:
            await sleep(interval_s)
            self.cache.forget_old_failure()
            self.health.expire_transient_failures()
            async for part in self._schedule.in_parts():
                for partition in part:
                    self._visit(partition)
                    if partition.tier.manifest and partition.tier.manifest.pages:  # retention may have gone through a page
                        await sleep(0)
                self._begin_work()

    def _visit(self, partition: Partition) -> None:
        """Queue the upload and the maintenance jobs of a partition if they are due, and postpone its next check if it is idle."""
        now = self._clock.now()
        maintenance_jobs = list[MaintenanceJob]()
        until_ms: float | None = NEVER
        if (log := self.led.get(partition)) is not None:
            self._check(log)
            maintenance_jobs += log.maintenance_jobs
            until_ms = None if log in self._due else log.idle_until_ms(now)
        elif (scrub := self.backup_scrubs.get(partition)) is not None:
            scrub.led.note_waiting(now)
            maintenance_jobs.append(scrub)
        due_at = min(map(self._maintenance.offer, maintenance_jobs), default=NEVER)
        if until_ms is not None and due_at > now:
            self._schedule.postpone(partition, min(until_ms, self._clock.wall_ms() + 1000 * (due_at - now)))

    def _on_image(self, _old: Image, _image: Image, records: tuple[Record, ...] | None) -> None:
        """Schedule a check of each partition whose remote log has changed in the metadata. Its local log may be unchanged."""
        if records is None:  # a snapshot
            self._schedule.review_all()
        for record in records or ():
            if isinstance(record, RemoteRecord) and (partition := self._replicas.by_id.get((record.topic_id, record.partition))):
                self._changes.note(partition)

    def _check(self, log: LedLog) -> None:
        """Queue a partition for `LedLog.run_upload_cycle` if it is due."""
        if self.led.get(log.partition) is log and log.is_due(self._clock.now()) and log not in self._working:
            self._due[log] = None

    def _begin_work(self) -> None:
        """Start the work of queued partitions, as far as the limits on their number and on memory allow."""
        while self._due and len(self._working) < WORKING_MAX:
            log = next(iter(self._due))
            size = min(log.lag_bytes, OBJECTS_AT_ONCE * self._config.remote_object_bytes)
            if self._working and size + sum(reserved for _, reserved in self._working.values()) > UPLOAD_BYTES_MAX:
                return
            del self._due[log]
            task = self._tasks.spawn(log.run_upload_cycle(), f"tiering of {log.partition.tp}")
            task.add_done_callback(partial(self._on_work_done, log, log.partition.tier.upload_offset))
            self._working[log] = task, size

    def _on_work_done(self, log: LedLog, offset_before: int, _task: asyncio.Task[None]) -> None:
        """Release the slot of a partition whose work has ended, check it again if it made progress, and start the next."""
        del self._working[log]
        self._changes.note(log.partition)
        if log.partition.tier.upload_offset > offset_before:  # a backlog does not wait for the next interval
            self._check(log)
        self._begin_work()
