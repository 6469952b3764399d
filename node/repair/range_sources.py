"""Asks the other replicas of a partition, and its bucket, for the batches that a damaged replica lacks."""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from functools import partial

from quorumlog.host.ports import PeerGone, Peers
from quorumlog.partitions.log.survey import StoredSegment
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.repair.patches import Copy, is_exact, merged, missing_offsets, salvaged, usable_copies
from quorumlog.partitions.repair.ports import Search, Source, Sources
from quorumlog.partitions.results import CommittedRecord, CorruptRange
from quorumlog.proto.replication_pb2 import RangeRequest, RangeResponse
from quorumlog.wire.batches import CRC_START, iterate_headers
from quorumlog.wire.ids import NodeId, Offset

from ..peers.parsing import parsed
from ..replication.replicas import Replicas
from .range_server import METHOD, RangeServer

CALL_TIMEOUT_S = 20.0
FENCED_TIMEOUT_S = 1.0  # a fenced node is probably dead, but may be starting


class RangeSources(Sources):
    """The client of the call `ReadRange`. `RangeRepairs` owns it."""

    def __init__(self, replicas: Replicas, peers: Peers, own_server: RangeServer) -> None:
        self._replicas = replicas
        self._peers = peers
        self._own_server = own_server

    async def search(
        self, partition: Partition, segment: StoredSegment, corrupt: CorruptRange, *, bytes_max: int, silent: set[Source]
    ) -> Search:
        """Collect about `bytes_max` bytes of the range, from one source after the other until it is complete.

        The `silent` sources are not asked, and each that does not answer is added to them.
        """
        needs_exact = segment.has_gaps
        search = Search(is_complete=corrupt.start_offset == corrupt.end_offset, is_usable=not needs_exact)
        sources = [Source(node) for node in partition.replicas if node != partition.node_id]
        if partition.tier.end_offset > corrupt.start_offset and partition.leader_id >= 0:
            sources.append(Source(partition.leader_id, is_bucket=True))
        for source in sources:
            if search.is_complete or search.is_cut_off:
                break
            if source in silent:
                continue
            try:
                copies, search.is_cut_off = await self._fetch(source, partition, segment, corrupt, bytes_max)
            except PeerGone:
                silent.add(source)
                search.remarks.append(_remark_on(source))
                continue
            if needs_exact:  # the copies of two replicas that are compacted differently are mixed only to give the range up
                search.is_complete = search.is_usable = is_exact(corrupt, copies)
                search.copies = copies if search.is_complete else salvaged(search.copies, copies)
            else:
                search.copies = merged(search.copies, copies)
                search.is_complete = not missing_offsets(corrupt, search.copies)
            search.remarks.append(f"{source} has a copy that differs" if needs_exact and copies else f"{source} lacks them")
        return search

    async def has_intact(
        self,
        node: NodeId,
        partition: Partition,
        start: Offset,
        end: Offset,
        *,
        committed: CommittedRecord | None,
        accepts_given_up: bool = False,
    ) -> bool | None:
        """Return whether another replica has just read all that it has from `start` to `end`, and found it valid.

        It must also have the `committed` record, and so the same history up to there. Without `accepts_given_up`, it must
        not have given up a record that this replica still has. Return None if the node does not answer.
        """
        request = RangeRequest(start_offset=start, end_offset=end, only_checks=True)
        if committed is not None:
            request.high_watermark, request.committed_epoch = committed.offset + 1, committed.leader_epoch
        try:
            async with aclosing(self._responses(node, partition, request)) as responses:
                async for response in responses:
                    if not response.is_intact:
                        return False
                    for empty in () if accepts_given_up else response.empty_batches:
                        if await self._has_own_records(partition, empty.start, empty.end):
                            return False
        except PeerGone:
            return None
        return True

    # --- inside

    async def _has_own_records(self, partition: Partition, start: Offset, end: Offset) -> bool:
        """Return whether this replica's files have a valid batch with records from `start` to `end`. Raises PeerGone."""
        request = RangeRequest(start_offset=start, end_offset=end)
        async with aclosing(self._responses(partition.node_id, partition, request)) as responses:
            async for response in responses:
                if any(header.record_count for _, header in iterate_headers(response.batches)):
                    return True
        return False

    async def _fetch(
        self, source: Source, partition: Partition, segment: StoredSegment, corrupt: CorruptRange, bytes_max: int
    ) -> tuple[list[Copy], bool]:
        """Return the usable batches of one source, and whether `bytes_max` has ended the fetch early. Raises PeerGone."""
        request = RangeRequest(start_offset=corrupt.start_offset, end_offset=corrupt.end_offset, from_bucket=source.is_bucket)
        remains = await self._replicas.cold_reads.run(partial(segment.read, corrupt.position, min(corrupt.size, CRC_START)))
        copies: list[Copy] = []
        async with aclosing(self._responses(source.node, partition, request)) as responses:
            async for response in responses:
                copies = merged(copies, usable_copies(segment, corrupt, response.batches, remains))
                if sum(copy.header.size for copy in copies) >= bytes_max:
                    return copies, response.next_offset < corrupt.end_offset
        return copies, False

    async def _responses(self, node: NodeId, partition: Partition, request: RangeRequest) -> AsyncGenerator[RangeResponse]:
        """Request a range part by part, and yield the responses. Raises PeerGone."""
        request.topic_id = partition.topic_id.bytes
        request.partition = partition.tp.partition
        while request.start_offset < request.end_offset:
            image = self._replicas.image
            if node == partition.node_id:
                response = await self._own_server.read(request)
            else:
                timeout_s = CALL_TIMEOUT_S if image is not None and image.is_live(node) else FENCED_TIMEOUT_S
                response = parsed(RangeResponse, await self._peers.call(node, METHOD, request.SerializeToString(), timeout_s))
            if not response.has_replica or response.next_offset <= request.start_offset:
                raise PeerGone(f"node {node} has not opened {partition.tp}")
            yield response
            request.start_offset = response.next_offset


def _remark_on(source: Source) -> str:
    return (
        "the bucket cannot be read, or its object is damaged"
        if source.is_bucket
        else f"{source} does not answer, and may have them"
    )
