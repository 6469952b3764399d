"""Writes the manifest of a led partition again, if it or one of its pages is missing or damaged.

The entries come from the objects themselves, and from the local log. Offsets that neither has become gaps, which the scrubber
reports, and fills if their objects return.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

from quorumlog.host.objects import NoSuchObject, ObjectStoreError
from quorumlog.host.ports import NEVER
from quorumlog.partitions.remote.chain import matches_manifest_epoch, matches_recorded_epoch
from quorumlog.partitions.remote.layout import MANIFESTS, Stamp, manifest_name, newest_manifests
from quorumlog.partitions.remote.manifest import NO_STAMP, Manifest, PageEntries, decode_head, gap, size_of
from quorumlog.partitions.remote.sealed import CorruptObject
from quorumlog.partitions.remote.segment_object import PackedSegment, entry_only, extended
from quorumlog.wire.ids import Offset

from ...slices import InParts
from .context import TieringContext
from .maintenance import MaintenanceJob
from .manifest_store import ManifestChanged, ManifestStore, ManifestUnreadable
from .packing import pack_local
from .salvage import salvage
from .scrub import ObjectScrub

logger = logging.getLogger(__name__)

GAP_GRACE_INTERVALS = 30  # until a gap is accepted: a listing can be out of date
ADDED_AT_ONCE = 100


class Rebuild(MaintenanceJob):
    """The maintenance job that reconstructs a partition's manifest when it or one of its pages is missing or damaged."""

    AT_ONCE = 1

    def __init__(self, manifest_store: ManifestStore, scrub: ObjectScrub, shared: TieringContext) -> None:
        super().__init__(manifest_store.partition, shared)
        self._manifest_store = manifest_store
        self._scrub = scrub
        self._store = shared.bucket.store
        self._known: dict[str, PackedSegment] = {}  # the objects that earlier attempts have read, by name
        self._gaps_allowed_at = NEVER
        self._begun_at = 0.0

    def due_at(self) -> float:
        return 0.0 if self._manifest_store.is_unreadable else NEVER

    async def step(self) -> None:
        async with self._manifest_store.change():
            self._begun_at = self._clock.now()
            await self._rebuild()
        self._manifest_store.is_unreadable = False
        self._known = {}
        self._gaps_allowed_at = NEVER

    async def _rebuild(self) -> None:
        """Replace the lost pages, or adopt a successor of the lost manifest, or else write a new one from the objects."""
        manifest_store = self._manifest_store
        with suppress(ManifestUnreadable):
            await manifest_store.load()
        await (
            self._shared.bucket.require_current_metadata()
        )  # a former leader misses its manifest, too; this ends its partition task
        stamp = Stamp(*manifest_store.recorded.manifest)
        end = manifest_store.recorded.end_offset
        self._shared.health.on_failure(self, f"the manifest of {self.partition.tp} is missing or damaged, and is being rebuilt")
        if (old := manifest_store.current) is not None:
            new = await self._with_intact_pages(old.starting_at(self.partition.log_start_offset))
        elif (successor := await self._successor(stamp)) is not None:
            await manifest_store.record(stamp, successor)
            return
        else:
            old = Manifest(self.partition.tp.topic, stamp)
            new = old.starting_at(self.partition.log_start_offset)
            new = await self._salvaged(new, range(end), stamp, self._belongs_to_log)
            if new.start_offset < end:  # the end may be a gap
                new = new.with_epochs([(manifest_store.recorded.last_epoch, end - 1)])
        manifest_store.orphans_after = stamp
        await manifest_store.commit(old, new)
        self._scrub.damaged += 1
        self._shared.repaired_objects += 1
        logger.warning("%s: its manifest could not be read, and was written again", self.partition.tp)

    async def _successor(self, recorded: Stamp) -> Manifest | None:
        """Return a former leader's manifest that is newer than the recorded one, if there is one and the local log agrees.

        Such a manifest exists if the metadata has lost its last entries.
        """
        manifest_store = self._manifest_store
        keys = [listed.key for listed in await self._store.list(manifest_store.directory + MANIFESTS)]
        stamp = max(newest_manifests(keys).values(), default=NO_STAMP)
        if not recorded < stamp < (manifest_store.leader_epoch, 0):
            return None
        try:
            newer = decode_head(await self._store.get(manifest_store.directory + manifest_name(stamp)))
            size = 0
            for page in newer.pages:
                size += size_of(
                    PageEntries(page, await self._store.get(manifest_store.directory + page.name)).after(newer.start_offset)
                )
        except NoSuchObject, CorruptObject:
            return None
        if self.partition.tier.agrees_with(newer):
            return replace(newer, paged_size=size)
        if manifest_store.recorded.has_records:
            raise ObjectStoreError(f"the manifest of {self.partition.tp} was replaced by {stamp}, which differs from its log")
        return None

    async def _with_intact_pages(self, old: Manifest) -> Manifest:
        """Return the manifest with each missing or damaged page replaced by new pages, which are made from the objects."""
        new = replace(old, pages=(), paged_size=0, segments=())
        for page in old.pages:
            try:
                size = size_of((await self._manifest_store.read_page(page)).after(old.start_offset))
                new = replace(new, pages=(*new.pages, page), paged_size=new.paged_size + size)
            except ManifestUnreadable:
                bases = range(new.paged_to if new.pages else 0, page.end_offset)
                new = await self._salvaged(
                    replace(new, end_offset=new.paged_to), bases, page.stamp, partial(matches_manifest_epoch, old)
                )
                new = await self._manifest_store.move_entries_to_pages(new, count_min=1)
        return replace(old, pages=new.pages, paged_size=new.paged_size)

    def _belongs_to_log(self, packed: PackedSegment) -> bool:
        """Return whether an object belongs to the present log, as far as its last leader epoch shows.

        The upload of a former leader whose records an unclean election has dropped does not.
        """
        if (last_offset := packed.segment.end_offset - 1) >= self.partition.tier.local_from:
            return packed.epochs[-1][0] == self.partition.reader.epoch_at(last_offset)
        return matches_recorded_epoch(self._manifest_store.recorded, packed)

    async def _salvaged(
        self, manifest: Manifest, bases: range, lost_stamp: Stamp, is_genuine: Callable[[PackedSegment], bool]
    ) -> Manifest:
        """Extend `manifest` to the end of `bases` with the intact objects that begin in that range.

        Only objects older than `lost_stamp`, that of the lost manifest or page, count. `_filled_to` covers the offsets between
        them.
        """
        if manifest.end_offset >= bases.stop:
            return manifest
        objects = await salvage(
            self._store,
            self._manifest_store.directory,
            manifest.end_offset,
            bases.stop,
            bases=bases,
            is_candidate=lambda _, stamp: stamp < lost_stamp,
            is_genuine=is_genuine,
            known=self._known,
            run=self._shared.thread.run,
        )
        async for part in InParts(objects, ADDED_AT_ONCE):
            for packed in part:
                manifest = await self._add(
                    await self._filled_to(manifest, packed.segment.base_offset, packed.segment.newest_ms), packed
                )
        return await self._filled_to(manifest, bases.stop, self._clock.wall_ms())

    async def _filled_to(self, manifest: Manifest, end: Offset, newest_ms: int) -> Manifest:
        """Extend `manifest` to `end` where no object was found: upload local records again, and add a gap for the rest.

        Raises ObjectStoreError instead of adding a gap until `GAP_GRACE_INTERVALS` have passed.
        """
        if manifest.end_offset < (lost_to := min(end, self.partition.tier.local_from)):
            patience_s = GAP_GRACE_INTERVALS * self._shared.config.remote_check_interval_ms / 1000
            self._gaps_allowed_at = min(self._gaps_allowed_at, self._begun_at + patience_s)
            if self._begun_at < self._gaps_allowed_at:
                raise ObjectStoreError(
                    f"the manifest of {self.partition.tp} and the object with offset {manifest.end_offset} are missing or damaged"
                )
            manifest = await self._add(
                manifest, entry_only(gap(manifest.end_offset, lost_to, self._manifest_store.new_stamp(), newest_ms))
            )
            manifest = replace(manifest, waiting_from=lost_to)  # no replay of delayed records can pass a gap
        while manifest.end_offset < end:
            stamp = self._manifest_store.new_stamp()
            bytes_max = self._shared.config.remote_object_bytes
            packed = await pack_local(self._shared, self.partition, manifest.end_offset, end, stamp=stamp, bytes_max=bytes_max)
            if packed is None:
                raise ManifestChanged
            await self._manifest_store.put(packed.segment.name, packed.data)
            manifest = await self._add(manifest, packed)
        return manifest

    async def _add(self, manifest: Manifest, packed: PackedSegment) -> Manifest:
        """Append an object to the manifest, and upload a page if one is full. The first object may begin below the log start."""
        manifest = extended(replace(manifest, end_offset=packed.segment.base_offset), packed)
        return await self._manifest_store.move_entries_to_pages(manifest, count_min=self._shared.config.remote_page_objects)
