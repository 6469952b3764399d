"""Reads the last transactions from the copied objects, and shortens the partitions to the cut (`cut.py`)."""

from collections.abc import Sequence
from copy import deepcopy
from dataclasses import replace
from sys import maxsize

from quorumlog.host.objects import ObjectStore
from quorumlog.partitions.remote.backup import PIECE_MAGIC, BackupPiece
from quorumlog.partitions.remote.layout import Stamp
from quorumlog.partitions.remote.sealed import add_seal, crc_of
from quorumlog.partitions.remote.segment_object import pack, unpack
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.ids import Offset

from .copied import CopiedPartition
from .cut import CommittedTransaction, ConsistentCut, find_cut, may_have_remains
from .parallel import map_partitions
from .survey import Survey
from .trace import CommitMarker


class CutStep:
    """The step of a restore that finds the incomplete transactions, and truncates the copied partitions before them.

    It runs between `ObjectTransfer` and `Completion`. It replaces no object, so it can be repeated.
    """

    def __init__(self, new: ObjectStore, survey: Survey, partitions: Sequence[CopiedPartition]) -> None:
        self._new = new
        self._survey = survey
        self._partitions = partitions

    async def find(self, *, keeps_all: bool) -> ConsistentCut:
        """Read the latest commit markers, and compute where each partition must end. With `keeps_all`, none is truncated.

        The search begins at the earliest transaction that the upload watermarks do not cover, and goes further back whenever the
        cut affects an earlier one. All markers of a transaction have the same time, so a transaction that was decided at or after
        `since_ms` is read whole.
        """
        fixed_to = {
            copied.source.partition_id: maxsize if keeps_all else copied.progress.trace.fixed_to for copied in self._partitions
        }
        cut = ConsistentCut()
        since_ms = maxsize
        needed_ms = min((copied.progress.doubted_ms for copied in self._partitions), default=maxsize)
        while self._survey.coverage is not None and needed_ms < since_ms:
            since_ms = needed_ms
            cut = find_cut(await self._commits(since_ms), self._survey.coverage, fixed_to)
            needed_ms = min((commit.note.decided_ms for commit in (*cut.removed, *cut.partial)), default=since_ms)
        markers_expired_until_ms = self._survey.markers_expired_until_ms
        cut.partial += (commit for commit in cut.removed if may_have_remains(commit, markers_expired_until_ms))
        return cut

    async def apply(self, cut: ConsistentCut) -> None:
        """Truncate the copied partitions to the ends of the cut, and record which open transactions must be committed."""

        async def shorten(copied: CopiedPartition) -> None:
            await self._shorten(copied, cut.ends[copied.source.partition_id])
            copied.committed = {
                producer_id
                for producer_id in copied.progress.trace.open_transactions
                if (copied.source.partition_id, producer_id) in cut.committed
            }

        await map_partitions([copied for copied in self._partitions if copied.source.partition_id in cut.ends], shorten)

    async def _commits(self, since_ms: int) -> list[CommittedTransaction]:
        """Assemble transactions from the commit markers of all partitions, including all that were decided from `since_ms` on."""
        commits: dict[tuple[int, ...], CommittedTransaction] = {}
        markers = await map_partitions(self._partitions, lambda copied: self._markers(copied, since_ms))
        for copied, partition_markers in zip(self._partitions, markers, strict=True):
            for marker in partition_markers:
                commit = commits.setdefault(marker.identity, CommittedTransaction(marker.producer_id, marker.note))
                commit.parts.setdefault(copied.source.partition_id, marker.part)  # a marker can be written twice
        return list(commits.values())

    async def _markers(self, copied: CopiedPartition, since_ms: int) -> list[CommitMarker]:
        """Return a partition's commit markers from `since_ms` on, and some earlier ones: it rereads from a saved trace."""
        progress = copied.progress
        markers = []
        traces = progress.earlier | {progress.done: progress.trace}
        first = max(number for number, trace in traces.items() if trace.newest_ms < since_ms)
        trace = deepcopy(traces[first])
        for number in range(first, progress.done):
            markers += trace.read(await copied.batches(self._new, number), self._survey.bucket_id)
        return markers

    async def _shorten(self, copied: CopiedPartition, end: Offset) -> None:
        """Truncate one copied partition at the offset `end`, and rebuild its trace as of that offset."""
        progress = copied.progress
        last = sum(stored.base_offset < end for stored in copied.source.objects()) - 1
        first = max(number for number in progress.earlier if number <= last)
        progress.trace = deepcopy(progress.earlier[first])
        for number in range(first, last + 1):
            batches = await copied.batches(self._new, number)
            batches = batches[: next((start for start, header in iterate_headers(batches) if header.base_offset >= end), None)]
            progress.trace.read(batches, self._survey.bucket_id)
        if copied.source.object(last).end_offset == end:
            await self._end_with(copied, last + 1, b"")
        else:
            await self._end_with(copied, last, bytes(batches))

    async def _end_with(self, copied: CopiedPartition, count: int, batches: bytes) -> None:
        """Rewrite the partition's manifest or backup to keep its first `count` objects, and then only `batches` of the next one.

        If there are such batches, they are stored as a new object.
        """
        source = copied.source
        headers = [header for _, header in iterate_headers(batches)]
        end = headers[-1].next_offset if headers else source.object(count).base_offset
        if (manifest := source.manifest) is not None:
            old, stamp = manifest.segments[count], Stamp(source.leader_epoch - 1, 0)  # no other object has this epoch
            aborted = [
                transaction
                for transaction in unpack(await self._new.get(copied.key(count)), old).aborted
                if transaction.first_offset < end
            ]
            packed = pack(old.base_offset, [batches], aborted, stamp=stamp, wall_ms=old.uploaded_ms)
            segments = manifest.segments[:count] + ((packed.segment,) if batches else ())
            epochs = tuple(epoch_start for epoch_start in manifest.epochs if epoch_start[1] < end)
            source.manifest = replace(manifest, end_offset=end, epochs=epochs, segments=segments)
            data = packed.data
        else:
            assert source.backup is not None
            data = add_seal([batches], PIECE_MAGIC)
            pieces = source.backup.pieces
            newest = max((header.newest_timestamp for header in headers), default=-1)
            piece = BackupPiece(f"{pieces[count].key}-{end}", pieces[count].base_offset, end, len(batches), crc_of(data), newest)
            source.backup = replace(source.backup, end_offset=end, pieces=pieces[:count] + ((piece,) if batches else ()))
        if batches:
            await self._new.put_verified(copied.key(count), data)
