"""Serves the valid batches of a range of offsets to a replica that repairs its own, whatever the role and state of this one."""

from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing
from functools import partial
from uuid import UUID

from quorumlog.host.ports import PeerGone, StorageError
from quorumlog.partitions.keys import read_given_up
from quorumlog.partitions.log.residence import PrefetchedRanges
from quorumlog.partitions.log.scan import CHUNK_BYTES, DamagedBatch, LocatedBatch
from quorumlog.partitions.log.stored import stored_segment_at, survey_start
from quorumlog.partitions.log.survey import Finding, StoredSegment
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.remote.reading import read_remote
from quorumlog.partitions.results import CorruptRange
from quorumlog.proto.replication_pb2 import OffsetRange, RangeRequest, RangeResponse
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import NodeId, Offset

from ..peers.parsing import parsed
from ..replication.cold_reads import ColdReads
from ..replication.replicas import Replicas

METHOD = "ReadRange"
RESPONSE_BYTES = 4 << 20  # a response ends with the batch that reaches this size
STEP_BATCHES = 200  # a step in a thread holds the interpreter's lock for about a millisecond
UUID_BYTES = 16
DOWNLOADS_MAX = 6  # for one read: the manifest, a page of it, the object. One that is damaged never arrives
READS_MAX = 3  # of one part of a log that is being compacted


async def in_steps(cold_reads: ColdReads, survey: Iterator[Finding]) -> AsyncGenerator[Finding]:
    """Run a survey in short steps in a thread, and yield its findings on the event loop."""

    def step() -> list[Finding]:
        findings: list[Finding] = []
        for finding in survey:
            findings.append(finding)
            if len(findings) == STEP_BATCHES or finding.position - findings[0].position >= CHUNK_BYTES:
                break
        return findings

    while findings := await cold_reads.run(step):
        for finding in findings:
            yield finding


class RangeServer:
    """The server of the call `ReadRange`. `RangeRepairs` owns it."""

    def __init__(self, replicas: Replicas) -> None:
        self._replicas = replicas
        self.is_closed = False

    async def on_call(self, _source: NodeId, request: bytes) -> bytes:
        return (await self.read(parsed(RangeRequest, request))).SerializeToString()

    async def read(self, request: RangeRequest) -> RangeResponse:
        """Return the next part of the requested range. Raises PeerGone if this node stops, or cannot open the file."""
        if self.is_closed or len(request.topic_id) != UUID_BYTES:
            raise PeerGone("this node stops, or the request has no topic id")
        partition = self._replicas.by_id.get((UUID(bytes=request.topic_id), request.partition))
        if partition is None:
            return RangeResponse()
        if request.from_bucket:
            return await self._read_bucket(partition, request.start_offset, request.end_offset)
        for _ in range(READS_MAX):  # otherwise each compaction would restart the check of a long log
            try:
                response = await self._read_disk(partition, request)
            except StorageError as error:
                raise PeerGone(f"{partition.tp}: {error}") from error
            if response is not None:
                return response
        raise PeerGone(f"{partition.tp} keeps being compacted while it is read")

    async def _read_disk(self, partition: Partition, request: RangeRequest) -> RangeResponse | None:
        """Read from one segment, or return None if a segment was replaced meanwhile. A corrupt range is repaired, too."""
        log = partition.log
        truncations, swaps = log.version
        segment = stored_segment_at(log, request.start_offset)
        has_later_segments = segment.is_end_known if log.is_cut_short else segment.end_offset < log.end_offset
        next_offset = min(segment.end_offset, request.end_offset) if has_later_segments else request.end_offset
        batches: list[LocatedBatch] = []
        corrupt_ranges: list[CorruptRange] = []
        empty_batches: list[OffsetRange] = []
        survey = segment.survey(survey_start(log, segment, request.start_offset))
        async with aclosing(in_steps(self._replicas.cold_reads, survey)) as findings:
            async for finding in findings:
                start, end = _offsets_of(finding)
                if self.is_closed:
                    raise PeerGone("this node stops")
                if start >= request.end_offset:
                    break
                if isinstance(finding, CorruptRange):
                    corrupt_ranges += [finding] if end > max(request.start_offset, log.start_offset) else []
                    continue
                if finding.header.record_count == 0 and end > request.start_offset and not partition.is_compacted:
                    empty_batches.append(OffsetRange(start=start, end=end))
                if request.start_offset <= start and end <= request.end_offset:
                    batches.append(finding)
                    if finding.end - batches[0].position >= RESPONSE_BYTES:
                        next_offset = end
                        break
        data = b"" if request.only_checks else await self._replicas.cold_reads.run(partial(_bytes_of, segment, batches))
        if partition.status.is_retired or log.truncations != truncations:
            raise PeerGone(f"{partition.tp} has changed while it was read")
        if log.swaps != swaps:
            return None
        self._note(partition, segment, corrupt_ranges)
        given_up = read_given_up(log.store, log.keys)
        empty_batches += (
            OffsetRange(start=start, end=end) for start, end in given_up if start < next_offset and end > request.start_offset
        )
        is_intact = partition.damage is None and not corrupt_ranges and _has_committed_record(partition, request)
        return RangeResponse(
            has_replica=True, batches=data, next_offset=next_offset, is_intact=is_intact, empty_batches=empty_batches
        )

    def _note(self, partition: Partition, segment: StoredSegment, corrupt_ranges: list[CorruptRange]) -> None:
        for corrupt in corrupt_ranges:
            at = partition.log.segment_at(segment.base_offset)
            partition.status.note_corruption(DamagedBatch(at, corrupt.position, corrupt.start_offset, "no valid batch"))
            self._replicas.effects.perform(partition)

    async def _read_bucket(self, partition: Partition, start_offset: Offset, end_offset: Offset) -> RangeResponse:
        """Read from the object store, which only the leader of a tiered partition can do."""
        tier = partition.tier
        start_offset = max(start_offset, tier.start_offset)
        limit = min(end_offset, tier.end_offset)
        prefetched = PrefetchedRanges()
        for _ in range(DOWNLOADS_MAX):
            if partition.role is not ReplicaRole.LEADER or not tier.start_offset <= start_offset < limit:
                break
            try:
                read, _aborted = read_remote(
                    tier, partition.log, start_offset, limit=limit, max_bytes=RESPONSE_BYTES, prefetched=prefetched
                )
            except ClusterError as error:
                raise PeerGone(str(error)) from error
            if read.size:
                return RangeResponse(has_replica=True, batches=b"".join(read.buffers), next_offset=read.next_offset)
            if read.miss is None:
                break
            if self.is_closed or not await self._replicas.cold_reads.prefetch([read.miss], prefetched):
                raise PeerGone(f"{partition.tp}: the object store has not delivered in time")
        else:
            raise PeerGone(f"{partition.tp}: the object store does not deliver the object")
        return RangeResponse(has_replica=True, next_offset=end_offset)


def _has_committed_record(partition: Partition, request: RangeRequest) -> bool:
    """Return whether the log has the caller's last committed record, or has deleted that offset."""
    log = partition.log
    offset = request.high_watermark - 1
    return offset < log.start_offset or (offset < log.end_offset and log.epochs.epoch_at(offset) == request.committed_epoch)


def _offsets_of(finding: Finding) -> tuple[Offset, Offset]:
    if isinstance(finding, CorruptRange):
        return finding.start_offset, finding.end_offset
    return finding.header.base_offset, finding.header.next_offset


def _bytes_of(segment: StoredSegment, batches: list[LocatedBatch]) -> bytes:
    """Read these batches of a segment, and leave out what lies between them."""
    if not batches:
        return b""
    start = batches[0].position
    span = memoryview(segment.read(start, batches[-1].end - start))
    return b"".join(span[batch.position - start : batch.end - start] for batch in batches)
