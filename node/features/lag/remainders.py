"""Counts the records that follow given offsets: a coordinator's single call to each leader, and the leader's response.

`feature.py` has a worked example.
"""

import asyncio
from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable
from contextlib import suppress
from typing import NamedTuple
from uuid import UUID

from quorumlog.host.ports import PeerGone
from quorumlog.host.sleep import sleep
from quorumlog.metadata.image import NO_LEADER
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.proto import lag_pb2 as pb
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import NodeId, Offset

from ...leading.scan import ScanMode
from ...peers.parsing import parsed
from ..feature import NodeParts
from .tally import Tally

METHOD = "MeasureLag"
CALL_TIMEOUT_S = 1.5  # besides the time for reading
SEARCH_S = 1.0  # per call, to find the first record after each cursor
COUNT_S = 0.2  # per call, to count further records
READ_BYTES = 64 << 10
COUNTED_READS = 8  # per tally; offsets beyond these reads count as one record each
CURSORS_PER_TURN = 500
PARTIAL_TALLIES_MAX = 20_000

Remainder = pb.Remainders.Remainder


class GroupCursor(NamedTuple):
    """A group's offset in a partition, from which the partition's leader is to count the remaining records."""

    leader: NodeId
    topic_id: bytes
    partition: int
    offset: Offset
    is_committed: bool  # leave out aborted and open transactions
    counts_open: bool  # with `is_committed`: also count all records from the last stable offset on


class CountTask(NamedTuple):
    """A leader's work item: count the records in one range of offsets after a cursor, and add them to the cursor's result."""

    partition: Partition
    view: ScanMode
    end: Offset
    tally: Tally
    is_new: bool  # the previous request had no tally for this range, for example because the group has advanced
    remainder: Remainder  # the cursor's result in the response, which its ranges share


class LagCounter:
    """The client and the server of the call that counts the records after groups' offsets. `Lag` owns it."""

    def __init__(self, parts: NodeParts) -> None:
        self._replicas = parts.leading.replicas
        self._clock = parts.leading.clock
        self._peers = parts.peers
        self._is_fresh = parts.is_fresh
        self._scans = parts.leading.scans.with_cold_reads(parts.cold_reads)
        self._tallies: dict[NodeId, dict[Hashable, Tally]] = {}  # by coordinator: the tallies of its last call
        self._partial_tallies: dict[Hashable, Tally] = {}  # of calls for single groups
        parts.peers.serve_call(METHOD, self._on_call)

    async def count_after(
        self, cursors: Iterable[GroupCursor], *, counts: bool, is_partial: bool = False
    ) -> dict[GroupCursor, Remainder]:
        """Request from the leaders the number of records after each cursor, and the age of the first one.

        The result lacks the cursors whose leader does not respond, or runs a version without this call. Without `counts`, the
        leaders read nothing, and return only their log start offsets. `is_partial` means that the cursors belong to a single
        group, so the leaders keep their tallies of the other groups.
        """
        by_leader = defaultdict[NodeId, list[GroupCursor]](list)
        for cursor in dict.fromkeys(cursors):
            by_leader[cursor.leader].append(cursor)
        by_leader.pop(NO_LEADER, None)
        answers = await asyncio.gather(
            *(self._call(leader, leader_cursors, counts, is_partial) for leader, leader_cursors in by_leader.items())
        )
        return {
            cursor: remainder
            for leader_cursors, answer in zip(by_leader.values(), answers, strict=True)
            for cursor, remainder in zip(leader_cursors, answer.remainders, strict=False)
            if remainder.is_leader
        }

    async def _call(self, leader: NodeId, cursors: Iterable[GroupCursor], counts: bool, is_partial: bool) -> pb.Remainders:
        """Send cursors to their leader, which may be this node, and return its response. It is empty if the call fails."""
        request = pb.Cursors(counts=counts, is_partial=is_partial)
        for cursor in cursors:
            request.cursors.add(
                topic_id=cursor.topic_id,
                partition=cursor.partition,
                offset=cursor.offset,
                is_committed=cursor.is_committed,
                counts_open=cursor.counts_open,
            )
        if leader == self._replicas.node_id:
            return await self._answer(leader, request)
        timeout_s = CALL_TIMEOUT_S + (SEARCH_S + COUNT_S if counts else 0)
        try:
            return parsed(pb.Remainders, await self._peers.call(leader, METHOD, request.SerializeToString(), timeout_s))
        except PeerGone:
            return pb.Remainders()

    # --- on a leader

    async def _on_call(self, source: NodeId, request: bytes) -> bytes:
        return (await self._answer(source, parsed(pb.Cursors, request))).SerializeToString()

    async def _answer(self, source: NodeId, request: pb.Cursors) -> pb.Remainders:
        """Count the records after each cursor of a coordinator's request, and reuse the tallies of its previous request."""
        answer = pb.Remainders()
        counts = list[CountTask]()
        previous = self._partial_tallies if request.is_partial else self._tallies.get(source, {})
        tallies = dict[Hashable, Tally]()
        for number, cursor in enumerate(request.cursors if self._is_fresh() else ()):
            if number % CURSORS_PER_TURN == 0:
                await sleep(0)
            partition = self._replicas.find((UUID(bytes=cursor.topic_id), cursor.partition))
            if partition is None or partition.role is not ReplicaRole.LEADER:
                answer.remainders.add()
                continue
            remainder = answer.remainders.add(is_leader=True, log_start_offset=partition.log_start_offset, age_ms=0)
            for view, start, end in _ranges_after(partition, cursor):
                key = cursor.topic_id, cursor.partition, partition.leader_epoch, partition.compaction.last_run_ms, view, start
                tally = tallies.setdefault(key, previous.get(key) or Tally(start))
                counts.append(CountTask(partition, view, end, tally, key not in previous, remainder))
        if request.counts:
            if not request.is_partial:
                self._tallies[source] = tallies
            elif len(previous) < PARTIAL_TALLIES_MAX:
                previous.update(tallies)
            else:
                self._partial_tallies = tallies
            await self._count(counts)
        return answer

    async def _count(self, counts: list[CountTask]) -> None:
        """Read the logs for a limited time, and write the number of records and the first record's age into each result.

        The first pass finds the first record of each range, and the second counts further ones. The time may not suffice for all.
        So groups that have not advanced come first, and ranges in the object store come last.
        """
        by_urgency = sorted(counts, key=lambda count: (count.tally.offset < count.partition.local_start_offset, count.is_new))
        await self._read_all(by_urgency, reads=1, timeout_s=SEARCH_S)
        await self._read_all(by_urgency, reads=COUNTED_READS, timeout_s=COUNT_S)
        wall_ms = self._clock.wall_ms()
        for partition, _, end, tally, _, remainder in counts:
            is_first = not remainder.records
            remainder.records += tally.records_to(end)
            remainder.is_estimate |= tally.offset < end
            remainder.retention_ms = max(0, partition.config.retention_ms) if partition.has_retention else 0
            if is_first and tally.first_ms >= 0:
                remainder.age_ms = max(0, wall_ms - tally.first_ms)
            elif is_first and remainder.records:
                remainder.ClearField("age_ms")

    async def _read_all(self, counts: Collection[CountTask], *, reads: int, timeout_s: float) -> None:
        """Advance the tallies in order, each to at most `reads` reads, until the timeout."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                for count in counts:
                    if count.tally.reads < reads and count.tally.offset < count.end:
                        await self._read(count, reads)
                        await sleep(0)

    async def _read(self, count: CountTask, reads: int) -> None:
        """Scan a range into its tally, until the range ends or the tally has `reads` reads. A failed read ends the scan."""
        with suppress(ClusterError):  # the next call continues
            async for read in self._scans.scan(count.partition, count.tally.offset, count.end, count.view, read_bytes=READ_BYTES):
                count.tally.add(read)
                if count.tally.reads >= reads:
                    return


def _ranges_after(partition: Partition, cursor: pb.Cursors.Cursor) -> list[tuple[ScanMode, Offset, Offset]]:
    """Return the ranges of offsets to count after a cursor, in order, as (view, start, end).

    Committed records are counted up to the last stable offset, and all records from there up to the high watermark. The cursor
    decides which of the two ranges apply.
    """
    start = max(cursor.offset, partition.log_start_offset)
    stable = max(start, partition.last_stable_offset) if cursor.is_committed else start
    end = partition.high_watermark if cursor.counts_open or not cursor.is_committed else stable
    ranges = (ScanMode.COMMITTED, start, stable), (ScanMode.READABLE, stable, end)
    return [(view, low, high) for view, low, high in ranges if low < high]
