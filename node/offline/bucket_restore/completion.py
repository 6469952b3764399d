"""Makes the final logs of the copied partitions: it ends open transactions, and writes manifests and pieces for the disks."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import count

from quorumlog.coordinators.snapshot import ReplayTarget
from quorumlog.host.objects import ObjectStore
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC, SCHEMAS_TOPIC
from quorumlog.partitions.producers.aborted import AbortedTransaction
from quorumlog.partitions.remote.backup import PIECE_MAGIC
from quorumlog.partitions.remote.layout import Stamp, manifest_name
from quorumlog.partitions.remote.manifest import PAGE_ENTRIES, Manifest, RemoteSegment
from quorumlog.partitions.remote.sealed import add_seal, verify_and_strip_seal
from quorumlog.partitions.remote.segment_object import pack, unpack
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.ids import Offset

from ...coordination.shard_log import replay_batches
from ...features.schemas.shard import SchemaShard
from .batches import Ends, GroupRecords, as_log, closing_markers, skipped_schema_ids
from .copied import CopiedPartition
from .parallel import map_partitions
from .plan import RestorePlan
from .survey import SourcePartition

BATCHES_IN_PIECE = 32
TAIL_PIECE_BYTES = 8 << 20  # each piece becomes a segment


class Completion:
    """The step of a restore that ends open transactions, and writes the final manifests and the pieces for the disks.

    It follows the cut, and can be repeated.
    """

    def __init__(self, new: ObjectStore, plan: RestorePlan) -> None:
        self._new = new
        self._plan = plan
        self.groups: set[str] = set()  # the ids of the restored groups
        self.groups_ahead: set[str] = set()  # those that had read beyond the restored end of a partition

    async def run(self, partitions: Sequence[CopiedPartition]) -> None:
        """Write the final log of each partition under the new prefix, and record its manifest and pieces in `partitions`."""
        sources = [copied.source for copied in partitions]
        ends = {
            (topic, source.state.partition): source.end_offset
            for source in sources
            for topic in (source.topic, source.state.topic_id)
        }

        async def complete(copied: CopiedPartition) -> None:
            if copied.source.manifest is not None:
                await self._complete_tiered(copied, copied.source.manifest)
                await self._add_tail(copied)
            elif copied.source.backup is not None:
                await self._complete_backup(copied)
                if copied.source.topic == OFFSETS_TOPIC:
                    await self._rewrite_groups(copied, ends)
                elif copied.source.topic == SCHEMAS_TOPIC:
                    await self._skip_schema_ids(copied)

        await map_partitions(partitions, complete)

    def _endings(self, copied: CopiedPartition) -> tuple[bytes, list[AbortedTransaction]]:
        """Return the markers that end the partition's open transactions, and the transactions that they abort."""
        source = copied.source
        open_transactions = copied.progress.trace.open_transactions
        return closing_markers(open_transactions, copied.committed, source.end_offset, source.leader_epoch, self._plan.wall_ms)

    # --- tiered partitions

    async def _complete_tiered(self, copied: CopiedPartition, old: Manifest) -> None:
        """Write the final manifest of a tiered partition, with objects for its gaps and for the markers of open transactions.

        An object lists the aborted transactions that overlap it, so those from the first newly aborted one on are packed again.
        """
        source = copied.source
        progress = copied.progress
        stamps = (Stamp(source.leader_epoch, sequence) for sequence in count())
        markers, aborted = self._endings(copied)
        segments = list(old.segments)
        for number, segment in enumerate(segments):
            overlapping = [transaction for transaction in aborted if transaction.first_offset < segment.end_offset]
            if number in progress.lost:
                batches = progress.lost[number][1]
            elif overlapping:
                data = await self._new.get(source.directory + segment.name)
                batches = data[: segment.size]
                overlapping[:0] = (
                    transaction for transaction in unpack(data, segment).aborted if transaction.last_offset < old.end_offset
                )
            else:
                continue
            packed = await self._put_segment(source, segment.base_offset, batches, overlapping, next(stamps))
            segments[number] = packed._replace(uploaded_ms=segment.uploaded_ms)
        waiting_from = next((segments[old.position_of(offset)].base_offset for offset in progress.trace.entries), old.end_offset)
        waiting_from = min(old.waiting_from, max(waiting_from, progress.trace.floor))  # the cut may have removed a floor
        manifest = replace(old, segments=tuple(segments), pages=(), waiting_from=waiting_from)
        if markers:
            last = await self._put_segment(source, old.end_offset, markers, aborted, next(stamps))
            manifest = manifest.with_segment(last, [(source.leader_epoch, old.end_offset)])
        paged = manifest
        while len(paged.segments) > PAGE_ENTRIES:
            paged, page = paged.with_page(next(stamps), PAGE_ENTRIES)
            await self._new.put_verified(source.directory + paged.pages[-1].name, page)
        copied.manifest = replace(manifest, stamp=(stamp := next(stamps)))
        await self._new.put_verified(source.directory + manifest_name(stamp), replace(paged, stamp=stamp).encode())

    async def _add_tail(self, copied: CopiedPartition) -> None:
        """Store the last objects of a tiered partition as pieces for its local log, if they have waiting records or recent event
        ids.

        Replicas derive both from their local logs only.
        """
        source = copied.source
        manifest = copied.manifest
        batches = bytearray()
        assert manifest is not None
        window_ms = source.config.quorumlog_dedup_window_ms
        oldest_ms = self._plan.wall_ms - window_ms
        recent = [segment.base_offset for segment in manifest.segments if window_ms and segment.uploaded_ms >= oldest_ms]
        tail = manifest.segments[manifest.position_of(min([manifest.end_offset, *recent, *copied.progress.trace.entries])) :]
        copied.start_offset = max(manifest.start_offset, tail[0].base_offset) if tail else 0
        for segment in tail:
            unpack(data := await self._new.get(source.directory + segment.name), segment)
            batches += data[: segment.size]
            if len(batches) >= TAIL_PIECE_BYTES or segment is tail[-1]:
                await self._add_piece(copied, f"tail-{segment.end_offset}", bytes(batches))
                batches.clear()

    async def _put_segment(
        self, source: SourcePartition, base_offset: Offset, batches: bytes, aborted: Sequence[AbortedTransaction], stamp: Stamp
    ) -> RemoteSegment:
        """Pack batches as a tiered object, store it under the new prefix, and return its entry for the manifest."""
        packed = pack(base_offset, [batches], aborted, stamp=stamp, wall_ms=self._plan.wall_ms)
        await self._new.put_verified(source.directory + packed.segment.name, packed.data)
        return packed.segment

    # --- compacted partitions

    async def _complete_backup(self, copied: CopiedPartition) -> None:
        """List the pieces of a compacted partition's local log: the copied ones, fillers for lost ones, and the final markers."""
        progress = copied.progress
        backup = copied.source.backup
        assert backup is not None
        copied.start_offset = backup.start_offset
        for number in range(len(backup.pieces)):
            if number in progress.lost:
                await self._add_piece(copied, f"{number}-gap", progress.lost[number][1])
            else:
                copied.pieces.append(copied.key(number))
        if markers := self._endings(copied)[0]:
            await self._add_piece(copied, "markers", markers)

    async def _replay(self, copied: CopiedPartition, shard: ReplayTarget) -> None:
        """Replay the batches of the partition's pieces, from its start offset on, into the state machine `shard`."""
        for key in copied.pieces:
            batches = verify_and_strip_seal(await self._new.get(key), PIECE_MAGIC)
            kept = [
                batches[position : position + header.size]
                for position, header in iterate_headers(batches)
                if header.next_offset > copied.start_offset
            ]
            replay_batches(kept, shard)

    async def _skip_schema_ids(self, copied: CopiedPartition) -> None:
        """Append a batch to `_schemas` that skips the ids which the old cluster may have given out after its last backup."""
        source = copied.source
        shard = SchemaShard()
        await self._replay(copied, shard)
        end = source.end_offset + len(copied.progress.trace.open_transactions)  # after the markers
        await self._add_piece(copied, "ids", skipped_schema_ids(shard.state, end, source.leader_epoch, self._plan.wall_ms))

    async def _rewrite_groups(self, copied: CopiedPartition, ends: Ends) -> None:
        """Replace a partition of `__consumer_offsets` by a new log without members, whose offsets are limited to `ends`.

        No client reads that topic by offset, so the log begins again at 0.
        """
        old_records = GroupRecords()
        await self._replay(copied, old_records)
        records, groups, ahead = old_records.restored(ends, self._plan.wall_ms)
        self.groups |= groups
        self.groups_ahead |= ahead
        copied.start_offset = 0
        copied.pieces = []
        log = as_log(records, copied.source.leader_epoch, self._plan.wall_ms)
        for first in range(0, len(log), BATCHES_IN_PIECE):
            await self._add_piece(copied, f"groups-{first}", b"".join(log[first : first + BATCHES_IN_PIECE]))

    async def _add_piece(self, copied: CopiedPartition, name: str, batches: bytes) -> None:
        """Store batches under the new prefix as the next piece of the partition's local log."""
        copied.pieces.append(copied.piece_key(name))
        await self._new.put_verified(copied.pieces[-1], add_seal([batches], PIECE_MAGIC))
