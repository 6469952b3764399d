"""Compares the in-sync replicas of the partitions that this node leads: as often as they are scrubbed, and on request.

    DueComparisons         -> ReplicaComparer._begin         for each partition that is due
    ReplicaComparer._work  -> _iterate -> ReadDigest         the bounds of each replica
                                       -> Comparison.next_part
                                       -> ReadDigest         the digest of each replica
                                       -> Comparison.on_digests
                           -> _finish -> StoreComparison     each replica stores the result

An iteration can take hours, so requested and periodic comparisons have a lane each, in which one iteration runs at a time.
`partitions/repair/differences.py` makes the decisions. A difference is only reported, because the node cannot know which
replica is right.
"""

import asyncio
import logging
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from uuid import UUID

from quorumlog.host.ports import Clock, PeerGone, Peers, Worker
from quorumlog.host.sleep import sleep
from quorumlog.host.waiting import pause_after
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.repair.comparison_records import read_record, store_record
from quorumlog.partitions.repair.differences import Bounds, Comparison, ComparisonRecord
from quorumlog.partitions.repair.digests import Digest, Part
from quorumlog.proto import digests_pb2 as pb
from quorumlog.proto.digests_pb2 import ComparisonResult, DigestRequest, DigestResponse
from quorumlog.wire.findings import ITEMS, PARTITION_COUNT, Check, NodeFinding
from quorumlog.wire.ids import LeaderEpoch, NodeId, PartitionEpoch
from quorumlog.wire.reports import ReplicaComparison

from ..peers.parsing import parsed
from ..replication.replicas import Replicas
from ..tasks import Tasks, cancel_and_wait, wait_at_most
from .digest_server import METHOD, DigestServer, bounds_of
from .due_comparisons import DueComparisons, is_due
from .range_server import UUID_BYTES
from .scrubber import AT_ONCE_MAX

logger = logging.getLogger(__name__)

DIFFERENCES_MAX = 20  # among the findings
STORE_METHOD = "StoreComparison"
CALL_TIMEOUT_S = 10.0
FAILURES_MAX = 8  # iterations in a row that a replica has failed; then it is left out
RETRY_PAUSE_MIN_S, RETRY_PAUSE_MAX_S = 0.1, 5.0
WAIT_MAX_S = 6 * 3600.0  # for a replica's check, repair or compaction
STALLED_S = 120.0  # a node that computes a digest, and reads nothing
CONFIRMATION_PAUSE_S = 1.0
SLICE_PAUSE_S = 20.0  # longer than the default `log.cleaner.backoff.ms`, so that a compaction can begin between two slices
SAVE_INTERVAL_S = 60.0  # for the progress of a long comparison, which the next leader continues
IN_SYNC_WAIT_S, IN_SYNC_PAUSE_S = 10.0, 1.0  # for a new leader to learn what is committed


@dataclass(slots=True, eq=False)
class _Running:
    """A comparison that has begun, with the state of the partition at that time, and its retries."""

    partition: Partition
    comparison: Comparison
    leader_epoch: LeaderEpoch
    partition_epoch: PartitionEpoch
    request: int
    is_requested: bool  # an operator may be waiting for it
    progressed_at: float  # when it began, or its last iteration succeeded
    saved_at: float  # when it began, or its progress was last stored
    next_iteration_at: float = 0.0
    waits: int = 0  # iterations in a row that have not succeeded
    failures: dict[NodeId, int] = field(default_factory=dict)

    @property
    def is_current(self) -> bool:
        partition = self.partition
        is_leading = partition.role is ReplicaRole.LEADER and partition.leader_epoch == self.leader_epoch
        return is_leading and partition.config.quorumlog_scrub_request == self.request


@dataclass(slots=True)
class _Lane:
    """The task that runs the iterations of either the requested or the periodic comparisons, while there are any."""

    task: asyncio.Task[None] | None = None
    has_work: asyncio.Event = field(default_factory=asyncio.Event)


class ReplicaComparer:
    """The background tasks that compare replicas, and the stored results. The node owns it, and closes it before the worker."""

    def __init__(
        self,
        replicas: Replicas,
        server: DigestServer,
        peers: Peers,
        clock: Clock,
        worker: Worker,
        tasks: Tasks,
        *,
        interval_s: float,
    ) -> None:
        self._replicas = replicas
        self._server = server
        self._peers = peers
        self._clock = clock
        self._worker = worker
        self._tasks = tasks
        self._due = DueComparisons(replicas, clock, tasks, interval_s=interval_s, begin=self._begin)
        self._running: dict[Partition, _Running] = {}  # in the order of their next iterations
        self._lanes = {is_requested: _Lane() for is_requested in (True, False)}
        self._bytes_read: dict[NodeId, int] = {}  # as each node has last reported it
        self._is_closed = False

    def start(self) -> None:
        self._peers.serve_call(METHOD, self._server.on_call)
        self._peers.serve_call(STORE_METHOD, self._on_result)
        self._due.start()

    async def close(self) -> None:
        self._is_closed = True
        await self._due.close()
        for lane in self._lanes.values():
            await cancel_and_wait(lane.task)
        await self._server.close()

    # --- for operators

    def differing_count(self) -> int:
        """Return the number of led partitions whose replicas differ. Safe to call from any thread."""
        return self._due.differing_count()

    def problems(self) -> list[ReplicaComparison]:
        """Describe the led partitions whose replicas differ, and then those whose comparison is overdue."""
        unsettled = self._due.unsettled()
        running = [running.partition for running in self._running.values() if running.is_current]
        reports = [self.report(partition) for partition in dict.fromkeys([*unsettled, *running])]
        problems = [report for report in reports if report.difference is not None or report.is_overdue]
        return sorted(problems, key=lambda report: report.difference is None)

    def findings(self) -> Iterator[NodeFinding]:
        """Yield a finding for some led partitions whose replicas differ, and for each one whose comparison is overdue."""
        overdue = (
            f"{PARTITION_COUNT} with in-sync replicas whose comparison is overdue: {ITEMS}; "
            "`quorumlog partitions verify TOPIC --wait` compares them, or gives the reason"
        )
        for position, report in enumerate(self.problems()):
            name = f"{report.topic}-{report.partition}"
            if report.difference is not None and position < DIFFERENCES_MAX:
                text = f"the replicas of {name} differ: {report.difference}; see ReplicasDiffer in the runbook"
                yield Check.DIFFERING_REPLICAS.finding(text, topic=report.topic)
            if report.is_overdue:
                yield Check.OVERDUE_COMPARISON.finding(overdue, item=name, topic=report.topic)

    def report(self, partition: Partition) -> ReplicaComparison:
        """Describe the last comparison of a partition that this node leads."""
        record = read_record(partition) or ComparisonRecord(0)
        is_running = partition in self._running or is_due(partition, record)
        return ReplicaComparison(
            *partition.tp,
            node=partition.node_id,
            request=record.request,
            is_running=is_running,
            bytes_read=sum(self._bytes_read.values()),
            uncompared={str(node): reason for node, reason in record.uncompared.items() if node in partition.replicas},
            difference=record.difference,
            is_overdue=self._due.is_late(record) if is_running else record.has_left_out(partition.isr),
        )

    # --- comparing

    def _begin(self, partition: Partition, record: ComparisonRecord) -> None:
        running = self._running.get(partition)
        if self._is_closed or (running is not None and running.is_current):
            return
        request = partition.config.quorumlog_scrub_request
        is_requested = request != record.request or not record.is_settled
        self._running[partition] = _Running(
            partition,
            Comparison(partition.node_id, partition.replicas, record.progress_for(request)),
            leader_epoch=partition.leader_epoch,
            partition_epoch=partition.partition_epoch,
            request=request,
            is_requested=is_requested,
            progressed_at=self._clock.now(),
            saved_at=self._clock.now(),
        )
        lane = self._lanes[is_requested]
        lane.has_work.set()
        lane.task = lane.task or self._tasks.spawn(self._work(is_requested), "comparison of replicas")

    async def _work(self, is_requested: bool) -> None:
        lane = self._lanes[is_requested]
        while waiting := [running for running in self._running.values() if running.is_requested == is_requested]:
            lane.has_work.clear()
            now = self._clock.now()
            ready = [running for running in waiting if running.next_iteration_at <= now]
            if not ready:
                await wait_at_most(lane.has_work, min(running.next_iteration_at for running in waiting) - now)
            for running in ready if is_requested else ready[:AT_ONCE_MAX]:
                await self._advance(running)
                await sleep(0)
        lane.task = None

    async def _advance(self, running: _Running) -> None:
        """Run one iteration of a comparison, and store its result if it was the last one."""
        comparison = running.comparison
        if running.is_current:
            pause_s = await self._iterate(running)
            running.next_iteration_at = self._clock.now() + pause_s
        if running.is_current and comparison.is_finished:
            await self._finish(running)
        elif running.is_current and running.progressed_at - running.saved_at > SAVE_INTERVAL_S:
            await self._save_progress(running)
        if (comparison.is_finished or not running.is_current) and self._running.get(running.partition) is running:
            del self._running[running.partition]

    async def _iterate(self, running: _Running) -> float:
        """Compare one part, and return the seconds until the next iteration."""
        partition = running.partition
        comparison = running.comparison
        leader = partition.node_id
        for node in sorted(set(comparison.nodes) - set(partition.isr)):
            comparison.leave_out(node, "it is not in sync")
        if comparison.is_finished:
            return 0.0
        if not partition.replica.knows_committed:
            if self._clock.now() - running.progressed_at > IN_SYNC_WAIT_S:
                comparison.leave_out(leader, "it does not know yet which records are committed")
            return IN_SYNC_PAUSE_S
        responses = await self._ask_all(running, [leader], None)
        if responses[leader].status == DigestResponse.DONE:
            responses |= await self._ask_all(running, [node for node in comparison.nodes if node != leader], None)
        if not running.is_current or not self._are_done(running, responses):
            return self._retry_pause_s(running)
        bounds = {node: _bounds_in(response) for node, response in responses.items()}
        part = comparison.next_part(bounds, bounds_of(partition, self._clock.wall_ms()), partition.log.segments)
        if part is None:
            return CONFIRMATION_PAUSE_S
        responses = await self._ask_all(running, comparison.nodes, part)
        if full_at := [response.full_at for response in responses.values() if response.status == DigestResponse.TOO_MANY_KEYS]:
            comparison.on_too_many_keys(part, min(full_at))
        elif self._are_done(running, responses):
            comparison.on_digests(part, {node: Digest(response.total, response.records) for node, response in responses.items()})
        else:
            return self._retry_pause_s(running)
        running.progressed_at = self._clock.now()
        running.waits = 0
        running.failures.clear()
        return CONFIRMATION_PAUSE_S if comparison.is_confirming else SLICE_PAUSE_S if part.slices > 1 else 0.0

    def _are_done(self, running: _Running, responses: Mapping[NodeId, DigestResponse]) -> bool:
        """Return whether all replicas have served their requests, and leave out those that will not."""
        for node, response in responses.items():
            if response.status == DigestResponse.OUTDATED:
                running.failures[node] = running.failures.get(node, 0) + 1
            is_late = response.status == DigestResponse.WORKING and self._clock.now() - running.progressed_at > WAIT_MAX_S
            if response.status == DigestResponse.UNABLE or is_late or running.failures.get(node, 0) >= FAILURES_MAX:
                running.comparison.leave_out(node, response.reason)
        return all(response.status == DigestResponse.DONE for response in responses.values())

    @staticmethod
    def _retry_pause_s(running: _Running) -> float:
        running.waits += 1
        return pause_after(running.waits, first_s=RETRY_PAUSE_MIN_S, max_s=RETRY_PAUSE_MAX_S)

    async def _ask_all(self, running: _Running, nodes: list[NodeId], part: Part | None) -> dict[NodeId, DigestResponse]:
        partition = running.partition
        request = DigestRequest(
            topic_id=partition.topic_id.bytes,
            partition=partition.tp.partition,
            leader_epoch=running.leader_epoch,
            high_watermark=partition.high_watermark,
            scrub_request=running.request,
            is_requested=running.is_requested,
            part=None if part is None else pb.Part(**part._asdict()),
        )
        responses = await asyncio.gather(*(self._ask(running, node, request) for node in nodes))
        return dict(zip(nodes, responses, strict=True))

    async def _ask(self, running: _Running, node: NodeId, request: DigestRequest) -> DigestResponse:
        """Send a request to one replica, and repeat it while the replica computes a digest."""
        progressed_at = self._clock.now()
        while True:
            try:
                if node == running.partition.node_id:
                    response = await self._server.read(request)
                else:
                    data = await self._peers.call(node, METHOD, request.SerializeToString(), CALL_TIMEOUT_S)
                    response = parsed(DigestResponse, data)
            except PeerGone:
                return DigestResponse(status=DigestResponse.OUTDATED, reason="its node does not respond")
            if response.bytes_read != self._bytes_read.get(node):
                self._bytes_read[node] = response.bytes_read
                progressed_at = self._clock.now()
            if response.status != DigestResponse.WORKING or not request.HasField("part") or not running.is_current:
                return response
            if self._clock.now() - progressed_at > STALLED_S:
                return DigestResponse(status=DigestResponse.UNABLE, reason=f"its node has read nothing for {STALLED_S:g} s")

    # --- results

    async def _finish(self, running: _Running) -> None:
        """Store the result of a comparison on all in-sync replicas, and log it."""
        partition = running.partition
        comparison = running.comparison
        earlier = read_record(partition) or ComparisonRecord(0)
        record = ComparisonRecord(
            self._clock.wall_ms(), running.request, running.partition_epoch, comparison.uncompared, comparison.difference()
        ).after(earlier, partition.replicas)
        await self._send_to_followers(running, record)
        if not running.is_current:
            return
        if record.difference is not None:
            logger.error("%s: the replicas differ: %s", partition.tp, record.difference)
        elif earlier.difference is not None:
            logger.info("%s: the replicas agree again", partition.tp)
        self._due.on_compared(partition, record)
        await self._keep(partition, record)

    async def _save_progress(self, running: _Running) -> None:
        """Add what has been compared so far to the stored record of each in-sync replica."""
        running.saved_at = self._clock.now()
        earlier = read_record(running.partition) or ComparisonRecord(0)
        record = replace(earlier, progress=running.comparison.progress(running.request))
        store_record(running.partition, record)
        await self._send_to_followers(running, record)

    async def _send_to_followers(self, running: _Running, record: ComparisonRecord) -> None:
        partition = running.partition
        result = ComparisonResult(
            topic_id=partition.topic_id.bytes,
            partition=partition.tp.partition,
            leader_epoch=running.leader_epoch,
            record=record.encode(),
        )
        await asyncio.gather(*(self._send(node, result) for node in partition.isr if node != partition.node_id))

    async def _send(self, node: NodeId, result: ComparisonResult) -> None:
        """Send a result to a follower. If it is lost, the next comparison replaces it."""
        with suppress(PeerGone):
            await self._peers.call(node, STORE_METHOD, result.SerializeToString(), CALL_TIMEOUT_S)

    async def _on_result(self, _source: NodeId, request: bytes) -> bytes:
        result = parsed(ComparisonResult, request)
        if self._is_closed or len(result.topic_id) != UUID_BYTES:
            raise PeerGone("this node stops, or the request has no topic id")
        partition = self._replicas.find((UUID(bytes=result.topic_id), result.partition))
        record = ComparisonRecord.decode(result.record)
        if partition is not None and record is not None and partition.leader_epoch == result.leader_epoch:
            await self._keep(partition, record)
        return b""

    async def _keep(self, partition: Partition, record: ComparisonRecord) -> None:
        """Store a record, durably if it has a difference, and end the hold of compaction."""
        self._server.release(partition)
        store_record(partition, record)
        if record.difference is not None:
            await self._worker.run(partition.log.store.sync)


def _bounds_in(response: DigestResponse) -> Bounds:
    bounds = response.bounds
    return Bounds(bounds.start, bounds.high_watermark, bounds.open_from, bounds.is_compacted, bounds.is_abandoned)
