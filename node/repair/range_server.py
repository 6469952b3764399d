"""Serves the valid batches of a range of offsets to a replica that repairs its own, whatever the role and state of this one."""

from uuid import UUID

from quorumlog.host.ports import PeerGone, StorageError
from quorumlog.partitions.keys import read_given_up
from quorumlog.partitions.log.residence import PrefetchedRanges
from quorumlog.partitions.log.scan import DamagedBatch
from quorumlog.partitions.log.survey import StoredSegment
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.remote.reading import read_remote
from quorumlog.partitions.repair.serving import RESPONSE_BYTES, read_range
from quorumlog.partitions.repair.stamp import Change, Outdated, ReplicaStamp
from quorumlog.partitions.results import CorruptRange
from quorumlog.proto.replication_pb2 import OffsetRange, RangeRequest, RangeResponse
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import NodeId, Offset

from ..peers.parsing import parsed
from ..replication.replicas import Replicas
from .runner import run_work

METHOD = "ReadRange"
UUID_BYTES = 16
DOWNLOADS_MAX = 6  # for one read: the manifest, a page of it, the object. One that is damaged never arrives
READS_MAX = 50  # of one part of a log that is being compacted; each swap of a segment ends one early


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
                return await self._read_disk(partition, request)
            except StorageError as error:
                raise PeerGone(f"{partition.tp}: {error}") from error
            except Outdated as outdated:
                if self.is_closed:
                    raise PeerGone("this node stops") from outdated
                if outdated.changes != Change.SWAP:
                    raise PeerGone(f"{partition.tp} has changed while it was read") from outdated
        raise PeerGone(f"{partition.tp} keeps being compacted while it is read")

    async def _read_disk(self, partition: Partition, request: RangeRequest) -> RangeResponse:
        """Read from one segment. A corrupt range in it is repaired, too. Raises Outdated or StorageError."""
        log = partition.log
        start_offset = request.start_offset
        work = read_range(
            self._replicas.cold_reads.run, partition, start_offset, request.end_offset, only_checks=request.only_checks
        )
        stamp = ReplicaStamp.of(partition).ignoring(Change.LEADER | Change.DAMAGE)
        part = await run_work(work, stamp, is_wanted=lambda: not self.is_closed)
        self._note(partition, part.segment, part.corrupt_ranges)
        given_up = [
            (start, end) for start, end in read_given_up(log.store, log.keys) if start < part.next_offset and end > start_offset
        ]
        return RangeResponse(
            has_replica=True,
            batches=part.data,
            next_offset=part.next_offset,
            is_intact=partition.damage is None and not part.corrupt_ranges and _has_committed_record(partition, request),
            empty_batches=[OffsetRange(start=start, end=end) for start, end in (*part.empty_batches, *given_up)],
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
