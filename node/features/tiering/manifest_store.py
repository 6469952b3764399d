"""Reads and replaces the manifest of a partition that this node leads, for one leader epoch.

    a change   take the lock -> put new objects and pages -> put a new manifest -> the controller records it
               -> delete what it has replaced

Each step may fail or end without a response. The next attempt starts from what the controller has recorded, with new keys.
"""

import asyncio
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace

from quorumlog.host.objects import PAGE_KEYS_MAX, NoSuchObject, ObjectStoreError
from quorumlog.metadata.image import RemoteLog
from quorumlog.metadata.requests import ExtendRemote
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.remote.layout import Stamp, manifest_name, partition_directory
from quorumlog.partitions.remote.manifest import (
    NO_STAMP,
    Manifest,
    ManifestPage,
    PageEntries,
    RemoteSegment,
    decode_head,
    size_of,
)
from quorumlog.partitions.remote.sealed import CorruptObject
from quorumlog.partitions.remote.segment_object import PackedSegment
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import Offset

from ...replication.retention import apply_retention
from .bucket import REQUESTS_AT_ONCE, map_concurrently
from .context import TieringContext


class ManifestChanged(ClusterError):
    """The error that the manifest has changed, or is about to, during some work. The work can be repeated."""

    def __init__(self) -> None:
        super().__init__(ErrorCode.invalid_update_version, "the manifest has changed")


class ManifestUnreadable(ObjectStoreError):
    """The recorded manifest or one of its pages is missing or damaged."""


def damage_text(url: str, key: str, error: Exception) -> str:
    """Return the message for an operator about a missing or damaged object."""
    return f"{url}/{key} is damaged: {error}" if isinstance(error, CorruptObject) else str(error)


class ManifestStore:
    """The leader's reader and writer of one partition's manifest in the object store.

    The `LedLog` owns it. Its coroutines raise ObjectStoreError or ClusterError.

    A writer holds `write_lock` from its first stamp to its commit. An object with a smaller stamp than the recorded manifest
    would count as an orphan.
    """

    def __init__(self, partition: Partition, shared: TieringContext) -> None:
        self.partition = partition
        self._tier = partition.tier
        self._shared = shared
        self._store = shared.bucket.store
        self.leader_epoch = partition.leader_epoch
        self.directory = partition_directory(partition.topic_id, partition.tp.partition)
        self.write_lock = asyncio.Lock()
        self.is_unreadable = False  # the recorded manifest or a page is missing or damaged, and not rebuilt yet
        self.orphans_after: Stamp | None = None  # there may be orphans as soon as a greater manifest is recorded
        self.written_to = 0  # the end offset of the last manifest that it has put, recorded or not
        self._written = NO_STAMP  # the stamp of the last manifest that it has tried to put

    # --- reading

    @property
    def recorded(self) -> RemoteLog:
        """The remote log as the cluster's metadata records it; an empty one if there is none."""
        return self._tier.recorded or RemoteLog()

    @property
    def current(self) -> Manifest | None:
        """The manifest that the metadata names, or None if it is not loaded. It is empty before the first upload."""
        stamp = self.recorded.manifest
        loaded = self._tier.manifest
        if stamp == NO_STAMP:
            return Manifest(self.partition.tp.topic)
        return loaded if loaded is not None and loaded.stamp == stamp else None

    def require_manifest(self) -> Manifest:
        """Return the manifest that the metadata names. Raises ManifestChanged if it is not loaded."""
        if (manifest := self.current) is None:
            raise ManifestChanged
        return manifest

    async def load(self) -> None:
        """Download the manifest that the metadata names, and give it to the tier. Raises ManifestUnreadable if it is lost."""
        recorded = self.recorded
        key = self.directory + manifest_name(Stamp(*recorded.manifest))
        try:
            head = decode_head(await self._get(key))
        except (NoSuchObject, CorruptObject) as error:
            newest = max(self.recorded.manifest, self._tier.manifest.stamp if self._tier.manifest else NO_STAMP)
            raise self._failure(key, error, is_needed=recorded.manifest == newest) from error
        self._adopt(replace(head, paged_size=recorded.size - head.size))

    async def read_page(self, page: ManifestPage) -> PageEntries:
        """Download a page of the manifest.

        Raises ManifestUnreadable if it is lost, or ManifestChanged if it was replaced meanwhile.
        """
        key = self.directory + page.name
        try:
            return PageEntries(page, await self._get(key))
        except (NoSuchObject, CorruptObject) as error:
            raise self._failure(key, error, is_needed=page in self.require_manifest().pages) from error

    async def segments_after(self, manifest: Manifest, offset: Offset) -> list[RemoteSegment]:
        """Return the segments that end above `offset`, up to the end of their page, which is read from the store."""
        offset = max(offset, manifest.start_offset)
        if (page := manifest.page_of(offset)) is None:
            return list(manifest.segments[manifest.position_of(offset) :])
        return list((await self.read_page(page)).after(offset))

    async def has(self, segment: RemoteSegment) -> bool:
        """Return whether the current manifest still lists this segment, and it has retained records."""
        first = (await self.segments_after(self.require_manifest(), segment.base_offset))[:1]
        return first == [segment] and segment.end_offset > self._tier.start_offset

    async def _get(self, key: str) -> bytes:
        data = await self._store.get(key)
        await self._shared.bucket.yield_to_loop()
        return data

    def _failure(self, key: str, error: Exception, *, is_needed: bool) -> Exception:
        """Return the exception for a missing or damaged manifest or page, and request a rebuild if it is still needed."""
        if not is_needed:
            return ManifestChanged()
        self.is_unreadable = True
        self._shared.changes.note(self.partition)
        return ManifestUnreadable(damage_text(self._store.url, key, error))

    def _adopt(self, manifest: Manifest) -> None:
        """Give a manifest to the tier and wake the waiting readers, unless the tier has one that is at least as new."""
        if self._tier.manifest is None or self._tier.manifest.stamp < manifest.stamp:
            self._tier.on_manifest(manifest)
            self._shared.leading.replicas.reads.wake(self.partition.tp)

    # --- whole changes, which take the lock

    async def rewrite(self) -> None:
        """Write and record the current manifest again, unchanged, under a new key."""
        async with self.change():
            await self.commit(old := self.require_manifest(), old)

    @property
    def is_newest(self) -> bool:
        """Whether the recorded manifest is certainly the newest one in the store, apart from that of a later leader."""
        return self._written == self.recorded.manifest

    async def replace_segments(self, old_segments: Sequence[RemoteSegment], objects: Sequence[PackedSegment]) -> None:
        """Replace the consecutive segments `old_segments` with `objects` in the manifest, for a merge or a repair.

        It uploads the objects that have data, rewrites the affected pages, commits the manifest, and deletes what was replaced.
        Raises ManifestChanged if the manifest no longer lists `old_segments`.
        """
        async with self.change():
            old = self.require_manifest()
            first = max(0, old.page_number(old_segments[0].base_offset) - 1)
            last = old.page_number(old_segments[-1].base_offset)
            parts = [
                list(page_entries.after(old.start_offset))
                for page_entries in await map_concurrently(self.read_page, old.pages[first : last + 1])
            ]
            parts += [list(old.segments)] * (includes_unpaged := last == len(old.pages))
            if (
                old_segments[0] not in parts[0] and len(parts[0]) >= self._shared.config.remote_page_objects
            ):  # a short page is filled up
                first, parts = first + 1, parts[1:]
            entries = [segment for part in parts for segment in part]
            if old_segments[0] not in entries or entries[
                (index := entries.index(old_segments[0])) : index + len(old_segments)
            ] != list(old_segments):
                raise ManifestChanged
            others_size = old.size - size_of(entries) - (0 if includes_unpaged else size_of(old.segments))
            entries[index : index + len(old_segments)] = [
                await self.put_again(packed) if packed.data else packed.segment for packed in objects
            ]
            new = replace(old, pages=old.pages[:first], segments=tuple(entries), paged_size=others_size)
            if not includes_unpaged:
                new = await self.move_entries_to_pages(new, count_min=1)
                new = replace(new, pages=new.pages + old.pages[last + 1 :], segments=old.segments)
            obsolete_names = [page.name for page in old.pages[first : last + 1]] + [
                segment.name for segment in old_segments if segment.stamp != entries[index].stamp and not segment.is_gap
            ]
            if old_segments[0].is_gap:
                new = new.with_epochs(epoch for packed in objects for epoch in packed.epochs)
                new = replace(new, delays_end=max(new.delays_end, *(packed.delays_end for packed in objects)))
            await self.commit(old, new, obsolete_names)

    # --- steps of a change

    @asynccontextmanager
    async def change(self) -> AsyncIterator[None]:
        """Hold the lock for a change of the manifest. If the change fails, note that it may have left orphans."""
        async with self.write_lock:
            try:
                yield
            except ObjectStoreError, ClusterError:
                self.orphans_after = self.orphans_after or Stamp(*self.recorded.manifest)
                raise

    def new_stamp(self) -> Stamp:
        return Stamp(self.leader_epoch, next(self._shared.sequences))

    async def put(self, name: str, data: bytes) -> None:
        """Upload and verify an object under this name in the partition's directory."""
        await self._store.put_verified(self.directory + name, data)

    async def put_again(self, packed: PackedSegment) -> RemoteSegment:
        """Upload an object under a new stamp, and return its manifest entry.

        This is for an object that was packed before the lock was taken. Its bytes do not depend on its stamp.
        """
        segment = packed.segment._replace(leader_epoch=self.leader_epoch, sequence=self.new_stamp().sequence)
        await self.put(segment.name, packed.data)
        return segment

    async def move_entries_to_pages(self, manifest: Manifest, *, count_min: int) -> Manifest:
        """Move the manifest's entries to newly uploaded pages until fewer than `count_min` are left, and return the result."""
        while len(manifest.segments) >= count_min:
            manifest, page = manifest.with_page(self.new_stamp(), self._shared.config.remote_page_objects)
            await self.put(manifest.pages[-1].name, page)
        return manifest

    async def without_deleted(self, old: Manifest) -> tuple[Manifest, list[str]]:
        """Return the manifest without what is below the log start, and the names of the objects that it no longer needs.

        If these are many, only some are named, and the rest is left as orphans.
        """
        start = self._tier.start_offset
        if start <= old.start_offset or (self.is_unreadable and start < old.paged_to):
            return old, []
        new = old.starting_at(start)
        expired_pages = old.page_number(start)
        names = [page.name for page in old.pages[:expired_pages]] + [
            segment.name for segment in old.segments[: old.position_of(start)]
        ]
        pages_to_read = old.pages[: expired_pages + 1] if new.pages else ()
        for index in range(0, len(pages_to_read), REQUESTS_AT_ONCE // 2):
            for entries in await map_concurrently(self.read_page, pages_to_read[index : index + REQUESTS_AT_ONCE // 2]):
                expired = [segment for segment in entries.after(old.start_offset) if segment.end_offset <= start]
                new = replace(new, paged_size=new.paged_size - size_of(expired))
                names += (segment.name for segment in expired if len(names) < PAGE_KEYS_MAX)
        if len(names) >= PAGE_KEYS_MAX or (expired_pages and not pages_to_read):
            self.orphans_after = old.stamp
        return new, names

    async def commit(self, old: Manifest, new: Manifest, obsolete: Iterable[str] = ()) -> None:
        """Upload the manifest `new`, have the controller record it, and then delete the manifest `old` and `obsolete` objects."""
        new = await self.move_entries_to_pages(new, count_min=self._shared.config.remote_page_objects)
        await self._shared.bucket.yield_to_loop()
        new = replace(new, stamp=self.new_stamp(), written_ms=self._shared.leading.clock.wall_ms())
        if self._shared.bucket.is_stopping and new.end_offset < self.written_to:
            raise ManifestChanged  # a restore takes the newest manifest, recorded or not, and the flush of a stop relies on that
        self._written, self.written_to = new.stamp, min(self.written_to, new.end_offset)
        await self.put(manifest_name(new.stamp), new.encode())
        self.written_to = new.end_offset
        await self.record(old.stamp, new)
        if old.stamp != NO_STAMP:
            await self._shared.bucket.delete([self.directory + name for name in (manifest_name(old.stamp), *obsolete)])

    async def record(self, based_on: Stamp, new: Manifest) -> None:
        """Have the controller record an uploaded manifest as the successor of `based_on`; then apply local retention."""
        partition = self.partition
        await self._shared.request(
            ExtendRemote(partition.topic_id, partition.tp.partition, self.leader_epoch, *based_on, new.summary())
        )
        self._adopt(new)
        await self._shared.bucket.yield_to_loop()
        apply_retention(self._shared.leading.replicas, [partition])
