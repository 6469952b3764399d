"""Copies the objects of each partition to the new prefix, checks them, and merges the small ones.

Two nodes can find different objects in the bucket of a running cluster. The key of a new object therefore has its CRC, so that
they never write different bytes to one key. The first node that finishes a partition stores the outcome, and all use that one.
"""

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import groupby
from typing import Any, NamedTuple

from quorumlog.host.objects import NoSuchObject, ObjectStore
from quorumlog.host.parallel import in_parallel
from quorumlog.partitions.remote.backup import BackupPiece, PartitionBackup
from quorumlog.partitions.remote.manifest import NO_STAMP, Manifest, RemoteSegment, size_of
from quorumlog.partitions.remote.merging import SMALL, MergeInput, MergeLimits, find_borders, groups, merged
from quorumlog.partitions.remote.sealed import CorruptObject
from quorumlog.partitions.remote.segment_object import PackedSegment, sliced
from quorumlog.wire.ids import LeaderEpoch, Offset
from quorumlog.wire.wording import join_limited

from .batches import closing_markers, gap
from .copied import CopiedPartition, CopyProgress
from .old_log import LostObject, OldLog
from .parallel import REQUESTS_AT_ONCE, STEP_BYTES, map_partitions
from .pieces import PIECES_AT_ONCE, Pieces, pinned_key
from .plan import COPIED, PROGRESS, RestorePlan, RestoreRefused, agree_on, encode_document, read_document
from .survey import SourcePartition, Survey, cause_of
from .trace import Trace

COPIED_BYTES_MIN = 256 << 10  # smaller objects are put, because a copy inside the store takes more requests
ENTRIES_PER_STEP = 1024  # the progress has all entries, so that of a long log is saved only after several steps


class VerifiedObject(NamedTuple):
    """A tiered object that was read and verified, and is to be part of the restored log."""

    part: MergeInput
    data: bytes | None  # the bytes that must still be stored; None if the new prefix has the object


class ObjectTransfer:
    """The step of a restore that copies and verifies the objects of all partitions, and scans their batches.

    An instance serves one run. The step can be repeated, and continues from its saved progress.
    """

    def __init__(
        self,
        old: ObjectStore,
        new: ObjectStore,
        pieces: Pieces,
        plan: RestorePlan,
        survey: Survey,
        advance: Callable[[int], None],
    ) -> None:
        self._old = old
        self._new = new
        self._pieces = pieces
        self._plan = plan
        self._survey = survey
        self._advance = advance
        self._request_slots = asyncio.Semaphore(REQUESTS_AT_ONCE)
        self.lost_event_ids: list[str] = []  # lines for the report about unusable objects with event ids

    async def run(self, *, accepts_damage: bool) -> list[CopiedPartition]:
        """Copy all partitions to the new prefix, and return the outcome for each.

        Afterwards the manifest of each source lists the objects under the new prefix, and has no pages.
        """

        async def transfer(source: SourcePartition) -> CopiedPartition:
            copied = CopiedPartition(source, self._new_progress(source, source.log.start_offset if source.log else 0))
            if source.backup is not None:
                await self._transfer_backup(copied, source.backup)
            elif source.manifest is not None:
                await self._transfer_tiered(copied, source.manifest, accepts_damage)
            return copied

        return await map_partitions(self._survey.sources, transfer)

    def _new_progress(self, source: SourcePartition, start: Offset) -> CopyProgress:
        """Return the progress of a partition whose log begins at `start`, before any object is copied."""
        return CopyProgress(Trace(start, source.backup.compacted_to if source.backup else 0, self._survey.image.notes_from))

    def _scan(self, progress: CopyProgress, batches: bytes | memoryview) -> None:
        """Scan the batches of the partition's next object into its progress, and note commits that other partitions may lack."""
        progress.before_object()
        reach = self._survey.coverage
        for marker in progress.trace.read(batches, self._survey.bucket_id):
            if reach is not None and marker.note.decided_ms < progress.doubted_ms and reach.in_doubt(marker.note):
                progress.doubted_ms = marker.note.decided_ms
        progress.done += 1

    def _skip_lost(
        self,
        progress: CopyProgress,
        line: str,
        lost: RemoteSegment | BackupPiece,
        epoch: LeaderEpoch,
        aborts: Mapping[int, Offset],
    ) -> None:
        """Record a lost object in the progress, and scan a filler and transaction markers in its place.

        The markers end the open transactions, or else their producers' next markers would decide them. `aborts` has the offsets
        of the abort markers by producer. A transaction that is aborted only after the lost object stays open. The transactions of
        producers that are not in `aborts` were committed.
        """
        pending = progress.trace.open_transactions
        start = lost.base_offset
        end = lost.end_offset
        producers = sorted((pid for pid in pending if aborts.get(pid, 0) < end), key=lambda pid: pid not in aborts)
        ended = {pid: pending[pid] for pid in producers[: end - start]}
        markers, _ = closing_markers(ended, ended.keys() - aborts.keys(), first := end - len(ended), epoch, self._plan.wall_ms)
        if producers:
            line += (
                f", and perhaps parts of the transactions from offset {join_limited([str(pending[pid][0]) for pid in producers])}"
            )
        progress.lost[progress.done] = line, (batches := (gap(start, first, epoch) if start < first else b"") + markers)
        self._scan(progress, batches)

    # --- compacted partitions

    async def _transfer_backup(self, copied: CopiedPartition, backup: PartitionBackup) -> None:
        """Scan the pieces of a compacted partition, and make sure that they and its event ids are under the new prefix."""
        source = copied.source
        url = self._old.url

        async def read(piece: BackupPiece) -> memoryview | str:
            self._advance(piece.size)
            try:
                return await self._pieces.read(piece.key, piece.crc)
            except (NoSuchObject, CorruptObject) as error:
                return source.loss(url, piece.key, cause_of(error), piece.base_offset, piece.end_offset)

        for first in range(0, len(backup.pieces), PIECES_AT_ONCE):
            pieces = backup.pieces[first : first + PIECES_AT_ONCE]
            progress = copied.progress
            for piece, batches in zip(pieces, await in_parallel(pieces, read, PIECES_AT_ONCE), strict=True):
                if isinstance(batches, str):  # no piece knows how a transaction ends in another one
                    self._skip_lost(
                        progress, batches, piece, progress.trace.leader_epoch, dict.fromkeys(progress.trace.open_transactions, 0)
                    )
                else:
                    self._scan(progress, batches)
        for key in backup.event_ids:
            try:
                await self._pieces.read(key, None)
                copied.event_ids.append(pinned_key(key))
            except (NoSuchObject, CorruptObject) as error:
                self.lost_event_ids.append(f"{url}/{key} {cause_of(error)}; it has event ids of topic {source.topic}")

    # --- tiered partitions

    async def _transfer_tiered(self, copied: CopiedPartition, planned: Manifest, accepts_damage: bool) -> None:
        """Copy a tiered partition and store the outcome, or load the outcome that another run has stored."""
        source = copied.source
        key = COPIED + copied.folder
        if stored := await self._outcome(key):
            self._advance(copied.load(stored).size)
            if copied.progress.lost and not accepts_damage:
                advice = "continue with that option, or begin again with an empty prefix and empty directories"
                raise RestoreRefused(f"a run with --skip-damaged has left a gap in {source.name}: {advice}")
        else:
            await self._copy_log(copied, planned)
            if accepts_damage or not copied.progress.lost:  # or the next run tries the lost objects again
                copied.load(await agree_on(self._new, key, copied.stored()))
        start = copied.progress.trace.start_offset
        if start > planned.start_offset:
            source.deleted = range(planned.start_offset, start)
            source.lost_timers = planned.has_delays and planned.waiting_from < min(start, planned.delays_end)

    async def _outcome(self, key: str) -> Any:
        """Return the stored outcome of a partition's transfer, or None if there is none. A damaged one is deleted."""
        try:
            return await read_document(self._new, key)
        except RestoreRefused:  # it has arrived damaged, so no node has used it
            await self._new.delete(key)
            return None

    async def _copy_log(self, copied: CopiedPartition, planned: Manifest) -> None:
        """Copy the objects of a tiered partition in steps, from its saved progress on, and build its new manifest."""
        source = copied.source
        key = PROGRESS + copied.folder
        steps = 0
        log = OldLog(self._old, source, self._request_slots)
        new = replace(planned, pages=(), segments=())
        with suppress(RestoreRefused):  # a failed put has damaged the progress
            if stored := await read_document(self._new, key):
                new = copied.load(stored)
                log.continue_after(new)
                self._advance(new.size)
        while True:
            entries = await log.entries(STEP_BYTES)
            if log.start_offset > new.start_offset:
                new = new.starting_at(log.start_offset)
                copied.progress = self._new_progress(source, log.start_offset)
            source.manifest = new = new.with_epochs(log.epochs)
            if not entries:
                return
            if new.segments and steps * ENTRIES_PER_STEP >= len(new.segments) and not copied.progress.lost:
                await self._new.put_verified(key, encode_document(copied.stored()))
                steps = 0
            new = replace(new, segments=(*new.segments, *await self._step(copied, log, entries)))
            steps = steps + 1

    async def _step(self, copied: CopiedPartition, log: OldLog, entries: Sequence[RemoteSegment]) -> list[RemoteSegment]:
        """Copy the objects of these entries, merge the small ones, and scan them. Return their entries for the new manifest."""
        source = copied.source
        limits = MergeLimits.of(copied.source.config, self._plan.object_bytes)
        results = await log.read(entries, partial(self._fetch, source, log, limits))
        self._advance(size_of(entries[: len(results)]))
        outputs: list[VerifiedObject | LostObject] = []
        for _, neighbours in groupby(results, partial(self._merge_key, source)):
            run = list(neighbours)
            readable = [result for result in run if isinstance(result, VerifiedObject)]
            outputs += _merged(source, readable, limits) if readable else run
        await in_parallel(
            [output for output in outputs if isinstance(output, VerifiedObject)], partial(self._put, source), REQUESTS_AT_ONCE
        )
        for output in outputs:
            self._scan_object(copied, output)
        return [output.segment if isinstance(output, LostObject) else output.part.segment for output in outputs]

    def _scan_object(self, copied: CopiedPartition, result: VerifiedObject | LostObject) -> None:
        """Scan the next object of a tiered partition into its progress, or record it as lost."""
        progress = copied.progress
        manifest = copied.source.manifest
        assert manifest is not None
        if isinstance(result, LostObject):
            epoch = max(0, manifest.epoch_at(result.segment.end_offset - 1))
            self._skip_lost(progress, result.line, result.segment, epoch, progress.aborts)
        else:
            segment, batches, aborted = result.part
            self._scan(progress, batches)
            progress.aborts = {
                transaction.producer_id: transaction.last_offset
                for transaction in aborted
                if transaction.last_offset >= segment.end_offset
            }

    def _merge_key(self, source: SourcePartition, result: VerifiedObject | LostObject) -> tuple[bool, ...]:
        """Return the key that neighbouring objects must share to be merged. A lost object has an empty key.

        The first object stays apart, because it determines the age of the log. So do the objects that go to the disks: those with
        waiting records, and those within the window of deduplication.
        """
        if isinstance(result, LostObject):
            return ()
        segment = result.part.segment
        manifest = source.manifest
        window_ms = source.config.quorumlog_dedup_window_ms
        assert manifest is not None
        return (
            segment.base_offset <= manifest.start_offset,
            manifest.has_delays and segment.end_offset > manifest.waiting_from,
            window_ms > 0 and segment.uploaded_ms >= self._plan.wall_ms - window_ms,
        )

    async def _fetch(self, source: SourcePartition, log: OldLog, limits: MergeLimits, entry: RemoteSegment) -> VerifiedObject:
        """Read and verify one object of the old log. A large one is copied to the new prefix at once; a small one awaits merging.

        If only some of its offsets are needed, they become a new object. After a copy inside the store it reads that copy, so
        that one download checks both objects.
        """
        key, (start, end) = source.directory + entry.name, log.span(entry)
        if (start, end) != (entry.base_offset, entry.end_offset):
            return _stamped(source, sliced(entry, await self._old.get(key), start, end))
        is_large = SMALL * entry.size >= limits.size
        if is_large and (copy := await self._valid_copy(key, entry)):  # another node's copy is not replaced
            return copy
        is_copied = is_large and entry.size >= COPIED_BYTES_MIN and await self._new.copy_from(self._old, key, key)
        if is_copied and (copy := await self._valid_copy(key, entry)):
            return copy
        part = MergeInput.of(entry, data := await self._old.get(key))
        if is_large:
            await self._new.put_verified(key, data)
        return VerifiedObject(part, None if is_large else data)

    async def _valid_copy(self, key: str, entry: RemoteSegment) -> VerifiedObject | None:
        """Read an object from the new prefix. Return None if it is missing or damaged there."""
        with suppress(NoSuchObject, CorruptObject):
            return VerifiedObject(MergeInput.of(entry, await self._new.get(key)), None)
        return None

    async def _put(self, source: SourcePartition, read: VerifiedObject) -> None:
        """Store an object under the new prefix, unless it is there already."""
        if read.data is not None:
            async with self._request_slots:
                await self._new.put_verified(source.directory + read.part.segment.name, read.data)


def _merged(source: SourcePartition, neighbours: Sequence[VerifiedObject], limits: MergeLimits) -> Iterator[VerifiedObject]:
    """Yield the objects that result from merging runs of small neighbours. The other objects are yielded unchanged."""
    reads = {read.part.segment: read for read in neighbours}
    borders = find_borders([read.part for read in neighbours])
    for group in groups(reads, limits, borders.__contains__):
        yield (
            reads[group[0]] if len(group) == 1 else _stamped(source, merged([reads[segment].part for segment in group], NO_STAMP))
        )


def _stamped(source: SourcePartition, packed: PackedSegment) -> VerifiedObject:
    """Give a merged or sliced object its stamp, and so its key: the sequence number is its CRC.

    The epoch is two below the source's, because the cut and the completion use the next two epochs.
    """
    segment = packed.segment._replace(leader_epoch=source.leader_epoch - 2, sequence=packed.segment.crc)
    return VerifiedObject(MergeInput.of(segment, packed.data), packed.data)
