"""The remote log of a partition that this node leads, for one leader epoch.

upload     read below the last stable offset -> put and verify the objects -> ManifestStore.commit -> local retention may delete
retention  the controller records the new start -> ManifestStore.commit, without the expired objects
"""

from collections.abc import Callable
from dataclasses import replace
from functools import reduce

from quorumlog.host.objects import ObjectStoreError
from quorumlog.host.ports import NEVER
from quorumlog.metadata.requests import TrimRemote
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.remote.manifest import NO_STAMP, Manifest
from quorumlog.partitions.remote.retention import has_limit
from quorumlog.partitions.remote.segment_object import PackedSegment, extended
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import Offset
from quorumlog.wire.wording import join_limited

from ...leading.partition_tasks import PartitionTask
from .backlog import UploadBacklog, unsaved_bytes
from .bucket import map_concurrently
from .context import TieringContext
from .inventory import Inventory
from .manifest_store import ManifestStore
from .merger import Merger
from .packing import pack_local
from .rebuild import Rebuild
from .rescue import Rescue
from .scrub import ObjectScrub
from .source import RemoteSource

OBJECTS_AT_ONCE = 4  # of one partition, for one manifest


class LedLog(PartitionTask):
    """The leader's task for one tiered partition: it uploads new records, and applies retention to the remote log.

    The node's tiering runs `run_upload_cycle` when it `is_due`, one call at a time, and its `maintenance_jobs` beside that.
    """

    def __init__(self, partition: Partition, shared: TieringContext, on_end: Callable[[LedLog], None]) -> None:
        self.partition = partition
        self._tier = partition.tier
        self._shared = shared
        self._on_end = on_end
        self._clock = shared.leading.clock
        self._replicas = shared.leading.replicas
        self.leader_epoch = partition.leader_epoch
        self._manifest_store = manifest_store = ManifestStore(partition, shared)
        self.scrub = scrub = ObjectScrub(manifest_store, shared)
        self._source = RemoteSource(manifest_store, scrub, shared)
        self._rebuild = Rebuild(manifest_store, scrub, shared)
        self.maintenance_jobs = (
            scrub,
            self._rebuild,
            Inventory(manifest_store, scrub, shared),
            Merger(manifest_store, scrub, shared),
        )
        self._stable, self._committed = UploadBacklog(), UploadBacklog()  # what can be uploaded; what a disaster would lose
        self.lost_since = NEVER  # when the present `loss` was first seen
        self._is_working = False
        self._failures = 0
        self._paused_until = self._trim_at = self._clock.now()
        self._wanted = 0  # the records below do not wait for the interval
        self._rescue: Rescue | None = None
        self._tier.attach(self._source)

    def close(self) -> None:
        self._on_end(self)
        self._tier.attach(None)
        self._shared.health.on_end(self)
        self._source.close()

    @property
    def loss(self) -> str | None:
        """A message that says which retained records cannot be read, and why; None if none are lost."""
        if not (lost := self.scrub.lost):
            return None
        offsets = join_limited([f"{start} to {end - 1}" for start, end in lost])
        return f"{self.scrub.cause or 'an object is missing or damaged'}; {self.partition.tp} lacks the offsets {offsets}"

    # --- as an `Upload`

    @property
    def saved_to(self) -> Offset:
        """The offset below which all records are in the bucket, or deleted.

        During a stop, a manifest that could not be recorded counts, too: the last nodes have no controller, and a restore takes
        the newest manifest.
        """
        return max(
            self._tier.upload_offset, self._manifest_store.written_to if self._shared.bucket.is_stopping and self._failures else 0
        )

    @property
    def store_error(self) -> str | None:
        """The message of an ongoing failure of this partition's uploads, manifest loads or rebuild, or None."""
        return next(filter(None, map(self._shared.health.error_of, (self, self._source, self._rebuild))), None)

    @property
    def error(self) -> str | None:
        """The reason why uploads fail, in the store or at the controller, or None."""
        return self.store_error or ("its last upload was not recorded" if self._failures else None)

    @property
    def is_upload_requested(self) -> bool:
        """Whether records that were requested with `request_upload` are not uploaded yet."""
        return self.saved_to < self._wanted

    def request_upload(self, end: Offset) -> None:
        """Request the upload of the records below `end`, without waiting for the interval or for a backoff."""
        if end > self._wanted:
            self._wanted, self._paused_until = end, self._clock.now()

    # --- what is due

    @property
    def lag_bytes(self) -> int:
        """The estimated bytes of committed records that the store lacks, including those behind an open transaction."""
        return unsaved_bytes(self.partition, self._tier.upload_offset)

    def lag_s(self, now: float) -> float:
        """Return for how long the oldest committed record that the store lacks has waited."""
        return self._committed.age_s(self._tier.upload_offset, now)

    def is_due(self, now: float) -> bool:
        """Return whether `run_upload_cycle` should run now, for an upload, for retention or to update the manifest.

        A call also updates the backlogs, and begins to load the manifest if necessary.
        """
        self._note_waiting(now)
        self.lost_since = min(self.lost_since, now) if self.loss else NEVER
        if self._is_working or now < self._paused_until or self.partition.damage is not None:
            return False
        if self._shared.bucket.is_stopping and not self.is_upload_requested:
            return False
        if self.partition.has_delayed_records and self._tier.lacks_floor(self.partition.high_watermark):
            self.request_upload(self.partition.high_watermark)  # a deletion may wait for it
        manifest = self._manifest_store.current
        is_loaded = self._load()
        if is_loaded and now >= self._trim_at and self._retained_from(manifest) <= self._tier.start_offset:
            self._trim_at = now + self._shared.config.retention_check_interval_ms / 1000
        if now >= self._trim_at and self._retained_from(manifest) > self._tier.start_offset:
            return True
        if manifest is None or self._is_rebuilding:
            return False
        is_outdated = manifest.stamp != NO_STAMP and manifest.start_offset < self._tier.start_offset
        is_outdated |= self._tier.stranded_from is not None
        return self._shared.bucket.is_ours and (is_outdated or self._should_upload(self._tier.upload_offset, now))

    def idle_until_ms(self, now: float) -> float | None:
        """Return the time until which a log that is not due needs no check, unless its partition changes.

        Return None if it must be checked at each interval.
        """
        manifest = self._manifest_store.current
        wall_ms = self._shared.leading.agreed_clock.wall_ms()
        if manifest is None or self._stable or self._is_working or now < self._paused_until or self.partition.damage is not None:
            return None
        if not self._shared.bucket.is_ours or self._retained_from(manifest) > self._tier.start_offset:
            return None
        return self._tier.next_expiry_ms(manifest, wall_ms) if self._load() and not self._is_rebuilding else None

    @property
    def _is_rebuilding(self) -> bool:
        """Whether a lost manifest is being rebuilt. That can take long, so uploads do not wait for the manifest's write lock."""
        return self._manifest_store.is_unreadable and self._manifest_store.write_lock.locked()

    def _load(self) -> bool:
        """Begin to load the manifest and the page that retention needs. Return whether they are loaded already."""
        if (manifest := self._manifest_store.current) is None:
            self._source.manifest()
        elif manifest.pages and has_limit(self.partition.config) and self._tier.pages.get(manifest.pages[0]) is None:
            self._source.pages(manifest.pages[:1])
        else:
            return True
        return False

    def _note_waiting(self, now: float) -> None:
        """Record in the backlogs how far the stable and the committed records reach now."""
        partition = self.partition
        saved_to = self._tier.upload_offset
        is_off = partition.config.remote_log_copy_disable
        self._stable.note(saved_to=saved_to, end=saved_to if is_off else partition.last_stable_offset, now=now)
        self._committed.note(saved_to=saved_to, end=saved_to if is_off else partition.high_watermark, now=now)

    def _waiting_bytes(self, offset: Offset) -> int:
        """Estimate the bytes from `offset` to the last stable offset, which can be uploaded."""
        return max(0, self._tier.local_bytes_from(offset) - self._tier.local_bytes_from(self.partition.last_stable_offset))

    def _should_upload(self, offset: Offset, now: float) -> bool:
        """Return whether the records from `offset` on fill an object, have waited for the interval, or are wanted at once."""
        config = self._shared.config
        if (since := self._stable.since(offset)) is None:
            return False
        is_time = offset < self._wanted or now - since >= config.remote_upload_interval_ms / 1000
        return is_time or self._waiting_bytes(offset) >= config.remote_object_bytes

    def _retained_from(self, manifest: Manifest | None) -> Offset:
        """Return the log start offset that retention requires now."""
        expiry_ms = self._shared.leading.agreed_clock.expiry_ms()
        return self._tier.retained_from(manifest, limit=self.partition.kept_from, wall_ms=expiry_ms)

    # --- the work

    async def run_upload_cycle(self) -> None:
        """Apply retention, and upload the records that are due. After a failure, the partition pauses with a backoff."""
        shared = self._shared
        self._is_working = True
        try:
            await shared.bucket.yield_to_loop()
            await self._trim()
            if shared.bucket.is_ours and not self._is_rebuilding:
                async with self._manifest_store.change():
                    await self._upload()
        except (ObjectStoreError, ClusterError) as error:
            self._failures += 1
            self._paused_until = self._clock.now() + shared.backoff_s(self._failures)
            if isinstance(error, ObjectStoreError):  # the others have their own reports: no controller, a damaged log
                shared.health.on_failure(self, error)
        else:
            self._failures = 0
            shared.health.on_end(self)
        self._is_working = False
        self._replicas.effects.perform(self.partition)

    async def _trim(self) -> None:
        """Have the controller record a new log start, if retention requires one.

        One call advances by at most one page of the manifest. After a whole page, the next call does not wait for the interval.
        """
        now = self._clock.now()
        manifest = self._manifest_store.current
        partition = self.partition
        if now >= self._trim_at and (offset := self._retained_from(manifest)) > self._tier.start_offset:
            await self._shared.request(TrimRemote(partition.topic_id, partition.tp.partition, self.leader_epoch, offset))
            if manifest is None or not manifest.page_number(offset):
                self._trim_at = now + self._shared.config.retention_check_interval_ms / 1000

    async def _upload(self) -> None:
        """Upload the objects that are due, and commit a manifest that adds them and drops the expired ones."""
        if (old := self._manifest_store.current) is None:
            return
        moved_to = await self._move_stranded()
        new, expired = await self._manifest_store.without_deleted(old)
        objects = await self._read_objects(new.end_offset)
        if not objects and (new is old or old.stamp == NO_STAMP) and not 0 < moved_to <= new.end_offset:
            return
        await map_concurrently(self._put_object, objects)
        new = reduce(extended, objects, new)
        del objects
        if new.has_delays and new.end_offset >= moved_to:
            new = replace(new, waiting_from=self._tier.waiting_from(new.end_offset))
        await self._manifest_store.commit(old, new, expired)

    async def _move_stranded(self) -> Offset:
        """Copy the delayed records that wait only in the store back into the local log.

        Return the end offset that a manifest must reach before it gives up their old entries, or 0 if there are none. Raises
        ClusterError.
        """
        if (start := self._tier.stranded_from) is None:
            self._rescue = None
            return 0
        self._rescue = self._rescue or Rescue(self.partition, start, self._shared.leading)
        return await self._rescue.run()

    async def _read_objects(self, offset: Offset) -> list[PackedSegment]:
        """Pack the local records from `offset` on into the next few objects, as far as their upload is due."""
        objects: list[PackedSegment] = []
        is_careful = self._failures and not self._shared.bucket.is_stopping  # on a slow link, several could all time out
        count = 1 if is_careful else OBJECTS_AT_ONCE
        while len(objects) < count and self._should_upload(offset, self._clock.now()):
            end = self.partition.last_stable_offset
            stamp = self._manifest_store.new_stamp()
            packed = await pack_local(
                self._shared, self.partition, offset, end, stamp=stamp, bytes_max=self._shared.config.remote_object_bytes
            )
            if packed is None:
                break
            objects.append(packed)
            offset = packed.segment.end_offset
        return objects

    async def _put_object(self, packed: PackedSegment) -> None:
        await self._manifest_store.put(packed.segment.name, packed.data)
        self._shared.uploaded_bytes += packed.segment.size
