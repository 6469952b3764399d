"""The remote log of a partition that this node leads, for one leader epoch.

    upload     read below the last stable offset -> put and verify the objects -> the same for a new manifest
               -> the controller records it -> local retention may delete -> delete the objects that it has replaced
    retention  the controller records the new start -> a manifest without the expired objects, as above

Each step may fail or end without a response. The next attempt starts from what the controller has recorded, with new keys.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from quorumlog.host.objects import NoSuchObject, ObjectStoreError
from quorumlog.host.ports import NEVER, Buffer
from quorumlog.host.sleep import sleep
from quorumlog.metadata.image import RemoteLog
from quorumlog.metadata.levels import JOURNEYS
from quorumlog.metadata.requests import ExtendRemote, Request, TrimRemote
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.producers.aborted import AbortedTransaction
from quorumlog.partitions.remote.layout import MANIFESTS, Stamp, manifest_name, newest_manifests, partition_directory
from quorumlog.partitions.remote.manifest import NO_STAMP, PAGE_ENTRIES, Manifest, RemoteSegment, completed, decode_head
from quorumlog.partitions.remote.orphans import unlisted
from quorumlog.partitions.remote.sealed import CorruptObject
from quorumlog.partitions.remote.segment_object import Packed, pack
from quorumlog.partitions.remote.tier import Cached
from quorumlog.partitions.results import CacheMiss
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import Offset

from ...config import NodeConfig
from ...controller.client import ControllerClient
from ...leading.duties import Duty
from ...leading.leading import Leading
from ...leading.scan import SlowRead, View
from ...replication.cold_reads import ColdReads
from ...retry import pause_after
from ...tasks import Tasks
from .bucket import Bucket, each
from .cache import PAUSE_S, Cache
from .health import Health
from .rescue import Rescue

OBJECTS_AT_ONCE = 4  # of one partition, for one manifest
VERIFIED_BYTES = 4096  # at the end of an object, which has the CRC of all of it
PREFETCH_BYTES, PREFETCH_OBJECTS = 32 << 20, 16
MARKS_MAX = 64
PAUSE_INTERVALS_MAX = 15  # after failures


@dataclass(slots=True)
class Shared:
    """What the partitions of a node have in common."""

    config: NodeConfig
    leading: Leading
    tasks: Tasks
    controller: ControllerClient
    bucket: Bucket
    cache: Cache
    health: Health
    thread: ColdReads
    loads: asyncio.Semaphore
    sequences: Iterator[int]  # for stamps. A leader epoch belongs to one process.
    uploaded_bytes: int = 0


class LedLog(Duty):
    """The node's tiering runs `work` when it `is_due`, one at a time. It is also the `Source` of its partition."""

    def __init__(self, partition: Partition, shared: Shared, on_end: Callable[["LedLog"], None]) -> None:
        self.partition, self._tier, self._shared, self._on_end = partition, partition.tier, shared, on_end
        self._clock, self._replicas = shared.leading.clock, shared.leading.replicas
        self.leader_epoch = partition.leader_epoch
        self._directory = partition_directory(partition.topic_id, partition.tp.partition)
        self._marks: deque[tuple[Offset, float]] = deque()  # a last stable offset, and when the first of its records was seen
        self._loading: asyncio.Task[None] | None = None
        self._loaded = asyncio.Event()
        self._is_working = False
        self._failures = 0
        self._paused_until = self._trim_at = self._clock.now()
        self._sweep_at = self._trim_at + shared.config.remote_orphan_check_interval_ms / 1000
        self._has_orphans = True  # the previous leader may have left some
        self._wanted = 0  # the records below do not wait for the interval
        self._written_to = 0  # the end of the last manifest that it has put
        self._rescue: Rescue | None = None
        self._tier.attach(self)

    def close(self) -> None:
        self._on_end(self)
        self._tier.attach(None)
        self._shared.health.on_end(self)
        self._loaded.set()
        if self._loading is not None:
            self._loading.cancel()

    # --- reads

    def manifest(self) -> CacheMiss:
        if self._loading is None:
            self._loaded = asyncio.Event()
            self._loading = self._shared.tasks.spawn(self._load(), f"manifest of {self.partition.tp}")
        return CacheMiss.arriving(self._directory, self._loaded.wait)

    def find(self, manifest: Manifest, position: int, *, continues: bool) -> Cached | CacheMiss:
        cache, segment = self._shared.cache, manifest.segments[position]
        found = cache.find(self._directory + segment.name, segment, self._wake_readers)
        room = min(PREFETCH_BYTES, cache.bytes_max // 4) if continues else 0
        for later in manifest.segments[position + 1 : position + 1 + PREFETCH_OBJECTS]:
            is_local = later.base_offset >= self._tier.local_from
            if room <= 0 or is_local or not cache.prefetch(self._directory + later.name, later):
                break
            room -= later.size
        return found

    def release(self, segment: RemoteSegment, *, is_damaged: bool = False) -> None:
        self._shared.cache.release(self._directory + segment.name, is_damaged=is_damaged)

    def _wake_readers(self) -> None:
        self._replicas.reads.wake(self.partition.tp)

    @property
    def _recorded(self) -> RemoteLog:
        return self._tier.recorded or RemoteLog()

    def _current(self) -> Manifest | None:
        """The recorded manifest, if it is loaded."""
        stamp, held = self._recorded.manifest, self._tier.manifest
        if stamp == NO_STAMP:
            return Manifest(self.partition.tp.topic)
        return held if held is not None and held.stamp == stamp else None

    async def _load(self) -> None:
        shared, recorded = self._shared, self._recorded
        key = self._directory + manifest_name(Stamp(*recorded.manifest))
        try:
            async with shared.loads:
                try:
                    self._adopt(await self._read_manifest(key))
                except NoSuchObject:
                    if not await self._record_successor(recorded):
                        raise
            shared.health.on_end(self)
        except (ObjectStoreError, CorruptObject) as error:
            shared.health.on_failure(self, f"{key} is damaged: {error}" if isinstance(error, CorruptObject) else error)
            if isinstance(error, NoSuchObject | CorruptObject) and not recorded.has_records:  # an operator has given them up
                self._adopt(Manifest(self.partition.tp.topic, Stamp(*recorded.manifest)))
            await sleep(PAUSE_S)
        self._loading = None
        self._loaded.set()
        self._wake_readers()

    async def _read_manifest(self, key: str) -> Manifest:
        store = self._shared.bucket.store
        head = decode_head(await store.get(key))
        pages = await each(store.get, [self._directory + page.name for page in head.pages])
        return await self._shared.thread.run(partial(completed, head, pages))

    async def _record_successor(self, recorded: RemoteLog) -> bool:
        """The metadata may have lost its last entries. Record the manifest that replaced this one, if the log agrees."""
        bucket = self._shared.bucket
        keys = [found.key for found in await bucket.store.list(self._directory + MANIFESTS)]
        stamp = max(newest_manifests(keys).values(), default=NO_STAMP)
        if not bucket.is_ours or not recorded.manifest < stamp < (self.leader_epoch, 0):
            return False
        newer = await self._read_manifest(self._directory + manifest_name(stamp))
        if not self._tier.agrees_with(newer):
            return False
        request = ExtendRemote(
            self.partition.topic_id, self.partition.tp.partition, self.leader_epoch, *recorded.manifest, newer.summary()
        )
        try:
            await self._request(request)
        except ClusterError:
            return False
        self._adopt(newer)
        return True

    def _adopt(self, manifest: Manifest) -> None:
        if self._tier.manifest is None or self._tier.manifest.stamp < manifest.stamp:
            self._tier.on_manifest(manifest)

    @property
    def may_have_delays(self) -> bool:
        """Whether its objects have the formats for delayed records, or that is not known."""
        return (manifest := self._current()) is None or manifest.has_traces_of_delays

    # --- as an `Upload`

    @property
    def saved_to(self) -> Offset:
        """The last nodes that stop have no controller. A restore takes the newest manifest, also if it is not recorded."""
        return max(self._tier.upload_offset, self._written_to if self._shared.bucket.is_stopping and self._failures else 0)

    @property
    def error(self) -> str | None:
        return self._shared.health.error_of(self) or ("its last upload was not recorded" if self._failures else None)

    @property
    def is_wanted(self) -> bool:
        return self.saved_to < self._wanted

    def hurry(self, end: Offset) -> None:
        if end > self._wanted:
            self._wanted, self._paused_until = end, self._clock.now()

    # --- what is due

    @property
    def lag_bytes(self) -> int:
        """Of the records below the last stable offset that wait for their upload."""
        return self._waiting_bytes(self._tier.upload_offset) if self._marks else 0

    def lag_s(self, now: float) -> float:
        return now - self._marks[0][1] if self._marks else 0.0

    def is_due(self, now: float) -> bool:
        self._note_waiting(now)
        if self._is_working or now < self._paused_until or self.partition.damage is not None:
            return False
        if self._shared.bucket.is_stopping and not self.is_wanted:
            return False
        if self.partition.has_delayed_records and self._tier.lacks_floor(self.partition.high_watermark):
            self.hurry(self.partition.high_watermark)  # a deletion may wait for it
        if (manifest := self._current()) is None:
            self.manifest()
        if now >= self._trim_at and self._retained_from(manifest) <= self._tier.start_offset:
            self._trim_at = now + self._shared.config.retention_check_interval_ms / 1000
        if now >= self._trim_at or manifest is None:
            return now >= self._trim_at
        is_outdated = manifest.stamp != NO_STAMP and (manifest.start_offset < self._tier.start_offset or now >= self._sweep_at)
        is_outdated |= self._tier.stranded_from is not None or self._have_delays_ended(manifest)
        return self._shared.bucket.is_ours and (is_outdated or self._should_upload(self._tier.upload_offset, now))

    def idle_until_ms(self, now: float) -> float | None:
        """For a log that is not due: when it can be due again without a change. None if it must be checked at each interval."""
        manifest, wall_ms = self._current(), self._clock.wall_ms()
        if manifest is None or self._marks or self._is_working or now < self._paused_until or self.partition.damage is not None:
            return None
        if not self._shared.bucket.is_ours or self._retained_from(manifest) > self._tier.start_offset:
            return None
        sweep_ms = NEVER if manifest.stamp == NO_STAMP else wall_ms + 1000 * (self._sweep_at - now)
        return min(sweep_ms, self._tier.next_expiry_ms(manifest, wall_ms))

    def _have_delays_ended(self, manifest: Manifest) -> bool:
        """Whether the manifest can return to the format that a downgrade needs."""
        return manifest.committed_ms > 0 and not manifest.has_delays and not self.partition.config.quorumlog_delay_enable

    def _note_waiting(self, now: float) -> None:
        marks, uploaded_to = self._marks, self._tier.upload_offset
        stable = uploaded_to if self.partition.config.remote_log_copy_disable else self.partition.last_stable_offset
        while marks and (marks[0][0] <= uploaded_to or stable <= uploaded_to):
            marks.popleft()
        if stable > (marks[-1][0] if marks else uploaded_to):
            marks.append((stable, marks.pop()[1] if len(marks) >= MARKS_MAX else now))

    def _waiting_bytes(self, offset: Offset) -> int:
        return max(0, self._tier.local_bytes_from(offset) - self._tier.local_bytes_from(self.partition.last_stable_offset))

    def _should_upload(self, offset: Offset, now: float) -> bool:
        config = self._shared.config
        since = next((since for stable, since in self._marks if stable > offset), None)
        if since is None:
            return False
        is_time = offset < self._wanted or now - since >= config.remote_upload_interval_ms / 1000
        return is_time or self._waiting_bytes(offset) >= config.remote_object_bytes

    def _retained_from(self, manifest: Manifest | None) -> Offset:
        """Without the manifest the age of the remote records is unknown, but the local ones alone may exceed the size."""
        partition, wall_ms = self.partition, self._clock.wall_ms()
        config = partition.config if manifest else replace(partition.config, retention_ms=-1)
        return self._tier.retained_from(
            manifest or Manifest(partition.tp.topic), config, limit=partition.kept_from, wall_ms=wall_ms
        )

    def _pause_s(self, failures: int) -> float:
        interval_s = self._shared.config.remote_check_interval_ms / 1000
        return pause_after(failures, first_pause_s=interval_s, longest_pause_s=PAUSE_INTERVALS_MAX * interval_s)

    # --- the work

    async def work(self) -> None:
        shared, self._is_working = self._shared, True
        try:
            await self._trim()
            if shared.bucket.is_ours:
                await self._upload()
                await self._sweep()
        except (ObjectStoreError, ClusterError) as error:
            self._failures += 1
            self._paused_until, self._has_orphans = self._clock.now() + self._pause_s(self._failures), True
            if isinstance(error, ObjectStoreError):  # the others have their own reports: no controller, a damaged log
                shared.health.on_failure(self, error)
        else:
            self._failures = 0
            if self._current() is not None:  # otherwise the failure is that of its load
                shared.health.on_end(self)
        self._is_working = False
        self._replicas.effects.perform(self.partition)

    async def _trim(self) -> None:
        now, manifest = self._clock.now(), self._current()
        if now >= self._trim_at:
            if (offset := self._retained_from(manifest)) > self._tier.start_offset:
                await self._request(TrimRemote(self.partition.topic_id, self.partition.tp.partition, self.leader_epoch, offset))
            self._trim_at = now + self._shared.config.retention_check_interval_ms / 1000

    async def _upload(self) -> None:
        if (old := self._current()) is None:
            return
        moved_to = await self._move_stranded()
        new = old.starting_at(self._tier.start_offset)
        if self._have_delays_ended(new):
            new = replace(new, committed_ms=0)
        objects = await self._read_objects(new.end_offset)
        if not objects and (new is old or old.stamp == NO_STAMP) and not 0 < moved_to <= new.end_offset:
            return
        await each(self._put_object, objects)
        for packed in objects:
            new = replace(new.with_segment(packed.segment, packed.epochs), delays_end=packed.delays_end or new.delays_end)
            if new.has_delays:
                new = replace(new, committed_ms=max(new.committed_ms, packed.committed_ms))
        del objects
        if new.has_delays and new.end_offset >= moved_to:
            new = replace(new, waiting_from=self._tier.waiting_from(new.end_offset))
        if len(new.unpaged) >= PAGE_ENTRIES:
            new, page = new.with_page(self._new_stamp())
            await self._put(new.pages[-1].name, page)
        new = replace(new, stamp=self._new_stamp(), written_ms=self._clock.wall_ms())
        await self._put(manifest_name(new.stamp), new.encode())
        self._written_to = new.end_offset
        await self._commit(old, new)

    async def _move_stranded(self) -> Offset:
        """Returns the end that a manifest must reach before it gives up these records, or 0. Raises ClusterError."""
        if (start := self._tier.stranded_from) is None:
            self._rescue = None
            return 0
        self._rescue = self._rescue or Rescue(self.partition, start, self._shared.leading)
        return await self._rescue.run()

    async def _commit(self, old: Manifest, new: Manifest) -> None:
        partition = self.partition
        await self._request(
            ExtendRemote(partition.topic_id, partition.tp.partition, self.leader_epoch, *old.stamp, new.summary())
        )
        self._adopt(new)
        self._wake_readers()
        self._replicas.apply_retention([partition])
        if self._has_orphans:
            self._sweep_at = self._clock.now()
        if old.stamp != NO_STAMP:
            names = [manifest_name(old.stamp), *(segment.name for segment in old.segments[: old.position_of(new.start_offset)])]
            names += (page.name for page in old.pages if page.end_offset <= new.start_offset)
            await self._shared.bucket.delete([self._directory + name for name in names])

    async def _sweep(self) -> None:
        shared, manifest = self._shared, self._current()
        if manifest is not None and self._clock.now() >= self._sweep_at:
            keys = [found.key for found in await shared.bucket.store.list(self._directory)]
            await shared.bucket.delete(await shared.thread.run(partial(unlisted, keys, manifest)))
            self._sweep_at, self._has_orphans = self._clock.now() + shared.config.remote_orphan_check_interval_ms / 1000, False

    async def _read_objects(self, offset: Offset) -> list[Packed]:
        objects: list[Packed] = []
        count = 1 if self._failures else OBJECTS_AT_ONCE  # on a slow link, several at once could all time out
        while len(objects) < count and self._should_upload(offset, self._clock.now()):
            if (packed := await self._read_object(offset)) is None:
                break
            objects.append(packed)
            offset = packed.segment.end_offset
        return objects

    async def _read_object(self, base_offset: Offset) -> Packed | None:
        """Read as a consumer of committed transactions does, which checks each batch. Raises ClusterError."""
        shared, partition = self._shared, self.partition
        buffers: list[Buffer] = []
        aborted: dict[AbortedTransaction, None] = {}
        scans, bytes_max = shared.leading.scans.on(shared.thread), shared.config.remote_object_bytes
        view = View.STABLE_STORED if shared.leading.cluster.image.level >= JOURNEYS else View.STABLE
        scan = scans.scan(partition, base_offset, partition.last_stable_offset, view, bytes_max=bytes_max)
        with suppress(SlowRead):  # the object has what was read
            async for read in scan:
                buffers += read.buffers
                aborted |= dict.fromkeys(read.aborted)
        if not buffers:
            return None
        producers = self._tier.producers_before(scan.offset)
        ended = sorted(aborted, key=lambda one: one.last_offset)
        stamp, wall_ms = self._new_stamp(), self._clock.wall_ms()
        return await shared.thread.run(partial(pack, base_offset, buffers, ended, producers, stamp=stamp, wall_ms=wall_ms))

    async def _put_object(self, packed: Packed) -> None:
        await self._put(packed.segment.name, packed.data)
        self._shared.uploaded_bytes += packed.segment.size

    async def _put(self, name: str, data: bytes) -> None:
        """Write an object, and read its end back. Raises ObjectStoreError."""
        store, key, end = self._shared.bucket.store, self._directory + name, data[-VERIFIED_BYTES:]
        await store.put(key, data)
        if await store.get_range(key, len(data) - len(end), len(end)) != end:
            raise ObjectStoreError(f"{store.url}/{key} does not have the bytes that were written")

    def _new_stamp(self) -> Stamp:
        return Stamp(self.leader_epoch, next(self._shared.sequences))

    async def _request(self, request: Request) -> None:
        await self._shared.controller.request(request, timeout_s=self._shared.bucket.controller_timeout_s)
