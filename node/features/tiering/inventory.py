"""Compares the listing of a led partition with its manifest, page by page: it deletes orphans, and finds missing objects.

A listing only proposes. The manifest decides what is an orphan, and the scrubber's read decides what is missing.
"""

from collections.abc import Sequence
from sys import maxsize

from quorumlog.host.objects import ObjectInfo
from quorumlog.host.ports import NEVER
from quorumlog.host.sleep import sleep
from quorumlog.partitions.remote.checks import span
from quorumlog.partitions.remote.layout import CHECKS, ObjectKey, parse_key
from quorumlog.partitions.remote.manifest import NO_STAMP, Manifest
from quorumlog.partitions.remote.orphans import unlisted
from quorumlog.wire.ids import Offset

from ...slices import PAUSE_S, InParts
from .context import TieringContext
from .maintenance import MaintenanceJob
from .manifest_store import ManifestChanged, ManifestStore
from .scrub import ObjectScrub

PARSED_AT_ONCE = 250
ATTEMPTS = 5  # for one page of the listing, while merges replace the pages of the manifest


class Inventory(MaintenanceJob):
    """The maintenance job that compares a partition's objects with its manifest, to find orphans and missing objects.

    It is due for a new leader, after failed changes, and at intervals.
    """

    AT_ONCE = 2

    def __init__(self, manifest_store: ManifestStore, scrub: ObjectScrub, shared: TieringContext) -> None:
        super().__init__(manifest_store.partition, shared)
        self._manifest_store = manifest_store
        self._scrub = scrub
        self._next_at = 0.0

    def due_at(self) -> float:
        manifest_store = self._manifest_store
        manifest = manifest_store.current
        if manifest is None or manifest.stamp == NO_STAMP or manifest_store.is_unreadable or not self._scrub.has_begun:
            return NEVER
        return (
            0.0 if manifest_store.orphans_after is not None and manifest.stamp > manifest_store.orphans_after else self._next_at
        )

    async def step(self) -> None:
        """List all objects of the partition, delete the orphans, and report missing objects to the scrubber."""
        manifest_store = self._manifest_store
        initial = self._manifest_store.require_manifest()
        offset = 0
        if manifest_store.orphans_after is not None and manifest_store.orphans_after < initial.stamp:
            self._next_at = 0.0
            manifest_store.orphans_after = None
        async for listed in self._shared.bucket.store.list_pages(manifest_store.directory):
            sizes = await _sizes(listed)
            end = max([offset, *(base + 1 for key in sizes if (base := key.base_offset) is not None)])
            await self._settle(sizes, initial, offset, end)
            offset = end
        await self._settle({}, initial, offset, maxsize)
        self._next_at = self._clock.now() + self._shared.config.remote_orphan_check_interval_ms / 1000

    async def _settle(self, sizes: dict[ObjectKey, int], initial: Manifest, start: Offset, end: Offset) -> None:
        """Compare one page of the listing with the manifest, and delete the orphans in it.

        `sizes` has the objects that begin from `start` to below `end`, and perhaps others.
        """
        manifest_store = self._manifest_store
        for attempts_left in reversed(range(ATTEMPTS)):
            try:
                orphans = await self._compare(manifest_store.require_manifest(), sizes, initial, start, end)
                break
            except ManifestChanged:
                if not attempts_left:
                    raise
                await sleep(self._shared.backoff_s(1))
        if any(initial.stamp < key.stamp < (manifest_store.leader_epoch, 0) for key in sizes):
            manifest_store.orphans_after = initial.stamp
        if (
            orphans and not manifest_store.is_newest
        ):  # a manifest that was not recorded may list them, and a restore would take it
            await manifest_store.rewrite()
        await self._shared.bucket.delete(orphans)

    async def _compare(
        self, manifest: Manifest, sizes: dict[ObjectKey, int], initial: Manifest, start: Offset, end: Offset
    ) -> list[str]:
        """Return the keys of the orphans in `sizes`, and report absent objects, or those of another size, to the scrubber.

        An object that is newer than `initial`, the manifest from before the listing, need not be in the listing.
        """
        by_name = {key.name: size for key, size in sizes.items()}
        names = {page.name for page in manifest.pages}
        offset = min([start, *(base for key in sizes if (base := key.base_offset) is not None)])
        suspect_ranges = self._scrub.suspect_ranges
        while offset < end and (segments := await self._manifest_store.segments_after(manifest, offset)):
            named = {segment.name: segment for segment in segments}
            names |= named.keys() & by_name.keys()
            expected = (
                (name, segment)
                for name, segment in named.items()
                if start <= segment.base_offset < end and segment.stamp < initial.stamp
            )
            self._scrub.suspect(
                *(absent := [span(segment) for name, segment in expected if by_name.get(name) != segment.object_size])
            )
            suspect_ranges = suspect_ranges.plus(*absent, *(span(segment) for segment in segments if segment.is_gap))
            offset = segments[-1].end_offset
            await sleep(PAUSE_S)
        if suspect_ranges:  # a repair may need any object that begins before the end of a loss
            names |= {key.name for key in sizes if (base := key.base_offset) is not None and base < suspect_ranges.bounds[-1][1]}
        return unlisted(sizes, manifest, names | {max((name for name in by_name if name.startswith(CHECKS)), default="")})


async def _sizes(listed: Sequence[ObjectInfo]) -> dict[ObjectKey, int]:
    """Return the size of each listed object by its parsed key. Other tasks can run meanwhile."""
    return {key: info.size async for part in InParts(listed, PARSED_AT_ONCE) for info in part if (key := parse_key(info.key))}
