"""Reconstructs the content of a lost manifest, page or backup list from the objects that it described."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import compress
from sys import maxsize

from quorumlog.host.objects import NoSuchObject, ObjectStore
from quorumlog.host.parallel import in_parallel
from quorumlog.metadata.image import RemoteLog
from quorumlog.partitions.remote.backup import PIECE_MAGIC, PartitionBackup, backup_folder, parse_backup_key
from quorumlog.partitions.remote.chain import matches_manifest_epoch, matches_recorded_epoch
from quorumlog.partitions.remote.layout import SEGMENTS, Stamp
from quorumlog.partitions.remote.manifest import NO_STAMP, Manifest, ManifestPage, RemoteSegment, gap
from quorumlog.partitions.remote.sealed import CorruptObject, verify_and_strip_seal
from quorumlog.partitions.remote.segment_object import PackedSegment, extended
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.ids import Offset

from ...features.tiering.salvage import salvage, substitutes
from .parallel import REQUESTS_AT_ONCE
from .pieces import ALL_PIECES_AT_ONCE
from .survey import BackupForm, SourcePartition, Survey


async def salvage_heads(old: ObjectStore, survey: Survey, metadata_ms: int) -> None:
    """Repair each source whose manifest or backup list is lost or damaged, as far as its objects allow.

    The possible losses are added to the survey. It handles one partition at a time, because each has all its entries in memory.
    """
    unknown = [
        source
        for source in survey.sources
        if source.kind is BackupForm.TIERED and (not source.manifest or source.manifest.stamp == NO_STAMP)
    ]
    have_objects = await in_parallel(unknown, partial(_has_objects, old), REQUESTS_AT_ONCE)
    unlisted = {source.partition_id for source in compress(unknown, have_objects)}
    for source in survey.sources:
        if source.kind is BackupForm.BACKUP and source.lacks_head:
            survey.damage.append(await _skip_backup(old, source, metadata_ms))
        elif source.kind is BackupForm.BACKUP and source.damaged_head:
            cause = f"{old.url}/{source.damaged_head} is damaged, so the previous backup is used"
            survey.left_out.append(_uncertain_end(source, cause))
        elif source.lacks_head:
            await _replace_manifest(old, source, survey.image.remote(*source.partition_id) or RemoteLog(), metadata_ms)
            cause = f"the manifest in {old.url}/{source.directory} is missing or damaged, and was rebuilt from the objects"
            survey.left_out.append(_uncertain_end(source, cause))
        elif source.damaged_head or source.partition_id in unlisted:
            await _continue_manifest(old, source)
            cause = f"{source.damaged_head} is damaged" if source.damaged_head else f"{source.directory} has no manifest"
            survey.left_out.append(_uncertain_end(source, f"{old.url}/{cause}"))
            if source.partition_id in unlisted and source.manifest and (start := source.manifest.start_offset):
                survey.left_out.append(f"possibly records of {source.name} below offset {start}: {old.url}/{cause}")


async def _has_objects(old: ObjectStore, source: SourcePartition) -> bool:
    return await anext(old.list_pages(source.directory + SEGMENTS), None) is not None


async def salvage_page(old: ObjectStore, directory: str, manifest: Manifest, page: ManifestPage) -> list[RemoteSegment]:
    """Rebuild the entries of a lost page of a manifest from the objects. Offsets without an object get gap entries."""
    lowest = max((earlier.end_offset for earlier in manifest.pages if earlier.end_offset < page.end_offset), default=0)
    start, end = max(lowest, manifest.start_offset), page.end_offset
    salvaged = await salvage(
        old,
        directory,
        start,
        end,
        bases=range(lowest, end),
        is_candidate=lambda _, stamp: stamp < page.stamp,
        is_genuine=partial(matches_manifest_epoch, manifest),
        run=_run,
    )
    return list(with_holes((packed.segment for packed in salvaged), start, end, manifest.written_ms))


async def salvage_entry(old: ObjectStore, directory: str, manifest: Manifest, lost: RemoteSegment) -> list[PackedSegment]:
    """Find other objects that have the records of a gap or of a lost object, as a leader would for a repair."""
    return await substitutes(old, directory, manifest, lost, end=lost.end_offset, run=_run)


def hole(start: Offset, end: Offset, wall_ms: int) -> RemoteSegment:
    """Return a manifest entry for the offsets from `start` to below `end`, which no object has."""
    return gap(start, end, NO_STAMP, wall_ms)


async def _replace_manifest(old: ObjectStore, source: SourcePartition, recorded: RemoteLog, metadata_ms: int) -> None:
    """Give the source a manifest that is rebuilt from its objects, because the one that the metadata records is lost."""
    blank = Manifest(source.topic, Stamp(*recorded.manifest), written_ms=metadata_ms).starting_at(recorded.start_offset)
    salvaged = await salvage(
        old, source.directory, blank.start_offset, maxsize, is_genuine=partial(matches_recorded_epoch, recorded), run=_run
    )
    source.manifest = _continued(blank, salvaged, recorded.end_offset)
    source.raise_epoch_above(max((packed.segment.leader_epoch for packed in salvaged), default=0))


async def _continue_manifest(old: ObjectStore, source: SourcePartition) -> None:
    """Extend the source's last valid manifest by the objects that follow it without a gap.

    The manifest that lists them is damaged or lost, or was never written.
    """
    manifest = source.manifest or Manifest(source.topic)
    end = manifest.end_offset
    stamp = manifest.stamp
    salvaged = await salvage(
        old,
        source.directory,
        end,
        maxsize,
        bases=range(end, maxsize),
        is_candidate=lambda _, object_stamp: object_stamp > stamp,
        run=_run,
    )
    source.raise_epoch_above(max((packed.segment.leader_epoch for packed in salvaged), default=0))
    if salvaged and manifest.start_offset == manifest.end_offset:
        manifest = manifest.starting_at(salvaged[0].segment.base_offset)
    ends = [manifest.end_offset, *(packed.segment.end_offset for packed in salvaged)]
    count = next((index for index, packed in enumerate(salvaged) if packed.segment.base_offset != ends[index]), len(salvaged))
    source.manifest = _continued(manifest, salvaged[:count], ends[count])  # failed uploads leave gaps, so these are no damage


def _continued(head: Manifest, salvaged: Sequence[PackedSegment], end_min: Offset) -> Manifest:
    """Return the manifest `head` extended by these objects, to at least `end_min`. Missing offsets get gap entries."""
    segments = [packed.segment for packed in salvaged]
    new = head
    for packed in salvaged:
        new = extended(replace(new, end_offset=packed.segment.base_offset, segments=()), packed)
    end = max(new.end_offset, end_min)
    written_ms = max([head.written_ms, *(segment.uploaded_ms for segment in segments)])
    entries = (*head.segments, *with_holes(segments, head.end_offset, end, written_ms))
    return replace(new, end_offset=end, written_ms=written_ms, segments=entries)


def with_holes(segments: Iterable[RemoteSegment], start: Offset, end: Offset, wall_ms: int) -> Iterator[RemoteSegment]:
    """Yield the segments in order, with a gap entry for each range between `start` and `end` that none of them covers."""
    for segment in segments:
        if start < segment.base_offset:
            yield hole(start, segment.base_offset, wall_ms)
        yield segment
        start = segment.end_offset
    if start < end:
        yield hole(start, end, wall_ms)


async def _skip_backup(old: ObjectStore, source: SourcePartition, metadata_ms: int) -> str:
    """Give a partition whose backup list is lost an empty log after its last piece, and return the report's line about it.

    The pieces show how far the log had come. They are not restored: nothing shows whether one is missing, because compaction
    leaves gaps.
    """

    async def end_of(key: str) -> Offset:
        with suppress(NoSuchObject, CorruptObject):
            return max(
                header.next_offset for _, header in iterate_headers(verify_and_strip_seal(await old.get(key), PIECE_MAGIC))
            )
        return 0

    folder = backup_folder(*source.partition_id)
    keys = [listed.key for listed in await old.list(folder) if parse_backup_key(listed.key)]
    if end := max(await in_parallel(keys, end_of, ALL_PIECES_AT_ONCE), default=0):
        source.backup = PartitionBackup(end, end, metadata_ms)
    key, cause = (source.damaged_head, "is damaged") if source.damaged_head else (folder, "has no list of a backup")
    return f"{source.loss(old.url, key, cause)}, whose offsets from {end} on may be used again"


def _uncertain_end(source: SourcePartition, cause: str) -> str:
    """Return the report's line that says that a partition may have had records beyond its restored end."""
    records = f"possibly records of {source.name} from offset {source.end_offset} on, whose offsets may be used again"
    return f"{records}, and whose transactions may be restored in other partitions: {cause}"


async def _run(work: Callable[[], PackedSegment]) -> PackedSegment:
    """Call `work` directly on the event loop: a restore needs no worker thread for it."""
    return work()
