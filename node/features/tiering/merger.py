"""Merges the small objects of a partition that this node leads, as `partitions/remote/merging.py` decides.

    a page of entries -> next_merge -> get and check the objects -> merged (thread) -> ManifestStore.replace_segments

The manifest has one *entry* (`RemoteSegment`) for each object, and keeps the older entries in *pages*. A new leader goes through
all pages once. After that it looks only at the newest entries.
"""

from collections.abc import Sequence
from functools import partial

from quorumlog.host.objects import NoSuchObject
from quorumlog.host.ports import NEVER
from quorumlog.partitions.remote.checks import span
from quorumlog.partitions.remote.manifest import NO_STAMP, Manifest, RemoteSegment
from quorumlog.partitions.remote.merging import CrossesBorders, MergeInput, MergeLimits, groups, merged, next_merge
from quorumlog.partitions.remote.sealed import CorruptObject
from quorumlog.wire.ids import Offset

from .bucket import map_concurrently
from .context import TieringContext
from .maintenance import MaintenanceJob
from .manifest_store import ManifestChanged, ManifestStore
from .scrub import ObjectScrub

READ_AT_ONCE = 32
# A step reads until it has this many entries beyond `remote_merge_objects`. A group of that length has a suffix to merge:
# otherwise the size of its suffix would halve with each of these entries.
EXTRA_ENTRIES = 32


class Merger(MaintenanceJob):
    """The maintenance job that merges a partition's small objects into larger ones."""

    AT_ONCE = 4

    def __init__(self, manifest_store: ManifestStore, scrub: ObjectScrub, shared: TieringContext) -> None:
        super().__init__(manifest_store.partition, shared)
        self._manifest_store = manifest_store
        self._scrub = scrub
        self._count_min = shared.config.remote_merge_objects
        self._merged_to = 0  # below this offset, nothing is left to merge
        self._finished = NO_STAMP  # the stamp of the last manifest that had nothing to merge
        self._borders: set[Offset] = set()  # offsets that no merge may cross, as earlier attempts have found

    def due_at(self) -> float:
        manifest = self._manifest_store.current
        if manifest is None or manifest.stamp == self._finished or not self._count_min or self._manifest_store.is_unreadable:
            return NEVER
        return 0.0 if manifest.pages or len(manifest.segments) >= self._count_min else NEVER

    async def step(self) -> None:
        """Examine the next entries of the manifest, and perform one merge if they need one."""
        manifest_store = self._manifest_store
        manifest = self._manifest_store.require_manifest()
        segments = await manifest_store.segments_after(manifest, self._merged_to)
        while segments and len(segments) < self._count_min + EXTRA_ENTRIES and segments[-1].end_offset < manifest.end_offset:
            segments += await manifest_store.segments_after(manifest, segments[-1].end_offset)
        grouped = self._groups(manifest, segments)
        if chosen := next_merge(grouped, count_min=self._count_min):
            await self._merge(chosen)
        elif not segments or segments[-1].end_offset == manifest.end_offset:
            self._finished = manifest.stamp
            self._merged_to = grouped[-1][0].base_offset if grouped else self._merged_to
        else:
            self._merged_to = grouped[-1][0].base_offset if len(grouped) > 1 else segments[-1].end_offset

    def _groups(self, manifest: Manifest, segments: Sequence[RemoteSegment]) -> list[list[RemoteSegment]]:
        """Split the segments into the groups that can be merged.

        A lost object is not merged, and no group crosses one of `_borders`. An object that begins below the log start offset is
        left out, because a merge would keep its deleted records for longer.
        """
        start = max(manifest.start_offset, self.partition.log_start_offset)
        lost = self._scrub.lost
        limits = MergeLimits.of(self.partition.config, self._shared.config.remote_object_bytes)
        retained = (segment for segment in segments if segment.base_offset >= start)
        return list(
            groups(
                retained,
                limits,
                lambda offset: offset in self._borders or (bool(lost) and (offset in lost or offset - 1 in lost)),
            )
        )

    async def _merge(self, segments: Sequence[RemoteSegment]) -> None:
        """Download these objects and replace them with one.

        If some of them must stay apart, add the offsets between those to `_borders` instead.
        """
        parts = await map_concurrently(self._read, segments, READ_AT_ONCE)
        try:
            packed = await self._shared.thread.run(partial(merged, parts, NO_STAMP))
        except CrossesBorders as refusal:
            self._borders = refusal.borders | {offset for offset in self._borders if offset > self._merged_to}
            return
        del parts
        await self._manifest_store.replace_segments(segments, [packed])
        self._shared.merged_objects += len(segments)

    async def _read(self, segment: RemoteSegment) -> MergeInput:
        """Download and verify an object for a merge.

        If it is missing or damaged, have `ObjectScrub` check it, and raise ManifestChanged.
        """
        try:
            return MergeInput.of(segment, await self._shared.bucket.store.get(self._manifest_store.directory + segment.name))
        except (NoSuchObject, CorruptObject) as error:
            self._scrub.suspect(span(segment))
            raise ManifestChanged from error
