"""Serves the bounds and digests of this node's replicas to their leaders, which compare them (`replica_comparer.py`).

    DigestServer.read -> _bounds                  starts a hold: no pass of compaction begins
                      -> _digest -> _compute      -> digest_part -> SegmentDigest.step, in a thread

A digest can take hours, so the leader polls for it. If the leader stops asking, the digest is dropped, and the hold ends.
A digest can also need much memory, so only two are computed at a time: a requested one, and a periodic one.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from uuid import UUID

from quorumlog.host.ports import Clock, PeerGone, StorageError, Worker
from quorumlog.host.sleep import sleep
from quorumlog.partitions.log.scan import DamagedBatch
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.repair.differences import ABANDONED_MS, NOT_OPEN, Bounds
from quorumlog.partitions.repair.digesting import NotComparable, digest_part
from quorumlog.partitions.repair.digests import Part, TooManyKeys
from quorumlog.partitions.repair.scrubbing import ScrubbedAmount
from quorumlog.partitions.repair.stamp import Change, Outdated, ReplicaStamp
from quorumlog.proto import digests_pb2 as pb
from quorumlog.proto.digests_pb2 import DigestRequest, DigestResponse
from quorumlog.wire.ids import NodeId

from ..peers.parsing import parsed
from ..replication.replicas import Replicas
from ..tasks import Tasks, wait_at_most
from .range_repairs import RangeRepairs
from .range_server import UUID_BYTES
from .runner import run_work
from .scrubber import Scrubber

METHOD = "ReadDigest"
POLL_S = 1.0  # a request waits this long for its digest, or for the high watermark
WATERMARK_CHECKS = 20  # within POLL_S
ABANDONED_S = 15.0  # after the last request


class NoDigest(Exception):
    """The reason why a replica cannot serve a request now."""

    def __init__(self, status: DigestResponse.Status, reason: str) -> None:
        super().__init__(reason)
        self.response = DigestResponse(status=status, reason=reason)


@dataclass(slots=True, eq=False)
class _Job:
    """One digest that is queued, running, or waiting to be fetched."""

    partition: Partition
    request: DigestRequest
    stamp: ReplicaStamp  # of the replica when the digest was requested
    response: DigestResponse | None = None
    done: asyncio.Event = field(default_factory=asyncio.Event)


def bounds_of(partition: Partition, wall_ms: int) -> Bounds:
    log = partition.log
    open_from = log.producers.transactions.first_unstable(partition.high_watermark)
    open_producers = [
        log.producers.get(producer_id)
        for producer_id, first_offset in log.producers.transactions.first_offsets.items()
        if first_offset == open_from
    ]
    return Bounds(
        start=log.local_start_offset,
        high_watermark=partition.high_watermark,
        open_from=NOT_OPEN if open_from is None else open_from,
        is_compacted=partition.is_compacted or log.has_gaps,
        is_abandoned=any(producer and wall_ms - producer.last_seen_ms > ABANDONED_MS for producer in open_producers),
    )


class DigestServer:
    """The server of the call `ReadDigest`. The node owns it, and closes it before the worker."""

    def __init__(
        self,
        replicas: Replicas,
        scrubber: Scrubber,
        repairs: RangeRepairs,
        clock: Clock,
        worker: Worker,
        tasks: Tasks,
        *,
        is_compacting: Callable[[Partition], bool],
    ) -> None:
        self._replicas = replicas
        self._scrubber = scrubber
        self._repairs = repairs
        self._clock = clock
        self._worker = worker
        self._tasks = tasks
        self._is_compacting = is_compacting
        self._holds: dict[Partition, asyncio.TimerHandle] = {}
        self._jobs: dict[Partition, _Job] = {}  # in the order of their requests
        self._lanes: dict[bool, asyncio.Task[None]] = {}  # by `is_requested`; each exists while such a job is unfinished
        self._is_closed = False
        self.bytes_read = 0

    async def close(self) -> None:
        self._is_closed = True
        for partition in list(self._holds):
            self.release(partition)
        if self._lanes:
            await asyncio.wait(self._lanes.values())  # a step that was begun ends before its file is closed

    async def on_call(self, _source: NodeId, request: bytes) -> bytes:
        return (await self.read(parsed(DigestRequest, request))).SerializeToString()

    async def read(self, request: DigestRequest) -> DigestResponse:
        """Return a replica's bounds or digest, or the reason why there is none yet. Raises PeerGone."""
        try:
            partition = await self._caught_up(request)
            self._hold(partition)
            response = await self._digest(partition, request) if request.HasField("part") else self._bounds(partition, request)
        except NoDigest as refusal:
            response = refusal.response
        response.bytes_read = self.bytes_read
        return response

    def release(self, partition: Partition) -> None:
        """Drop the partition's digest, and let it be compacted again."""
        self._jobs.pop(partition, None)
        if (timer := self._holds.pop(partition, None)) is not None:
            timer.cancel()
            partition.compaction.is_held = False

    # --- requests

    async def _caught_up(self, request: DigestRequest) -> Partition:
        """Return the replica when its high watermark has reached that of the request. Raises NoDigest or PeerGone."""
        for _ in range(WATERMARK_CHECKS):
            if self._is_closed or len(request.topic_id) != UUID_BYTES:
                raise PeerGone("this node stops, or the request has no topic id")
            partition = self._replicas.find((UUID(bytes=request.topic_id), request.partition))
            if partition is not None and partition.leader_epoch == request.leader_epoch:
                if partition.damage is not None or self._repairs.problem_of(partition):
                    raise NoDigest(DigestResponse.UNABLE, "it is damaged")
                if partition.high_watermark >= request.high_watermark:
                    return partition
            await sleep(POLL_S / WATERMARK_CHECKS)
        raise NoDigest(DigestResponse.OUTDATED, "it is behind its leader")

    def _hold(self, partition: Partition) -> None:
        if (timer := self._holds.get(partition)) is not None:
            timer.cancel()
        self._holds[partition] = asyncio.get_running_loop().call_later(ABANDONED_S, self.release, partition)
        partition.compaction.is_held = True

    def _bounds(self, partition: Partition, request: DigestRequest) -> DigestResponse:
        self._jobs.pop(partition, None)  # of an earlier iteration
        # The scrubber comes first, because `partitions verify` must report the damage that a digest would have repaired.
        if partition.config.quorumlog_scrub_request != request.scrub_request or partition.scrubbing.is_requested:
            self.release(partition)
            raise NoDigest(DigestResponse.WORKING, "it is checking its segments")
        if self._repairs.is_at_work(partition):
            raise NoDigest(DigestResponse.WORKING, "it is being repaired")
        if self._is_compacting(partition):
            raise NoDigest(DigestResponse.WORKING, "it is being compacted")
        bounds = bounds_of(partition, self._clock.wall_ms())
        return DigestResponse(status=DigestResponse.DONE, bounds=pb.Bounds(**bounds._asdict()))

    async def _digest(self, partition: Partition, request: DigestRequest) -> DigestResponse:
        job = self._jobs.get(partition)
        if job is None or job.request != request:
            stamp = ReplicaStamp.of(partition).ignoring(Change.LEADER | Change.DAMAGE)
            job = self._jobs[partition] = _Job(partition, request, stamp)
            if request.is_requested not in self._lanes:
                self._lanes[request.is_requested] = self._tasks.spawn(self._run(request.is_requested), "digests")
        await wait_at_most(job.done, POLL_S)
        if job.response is None:
            return DigestResponse(status=DigestResponse.WORKING, reason="it is computing a digest")
        if self._jobs.get(partition) is job:
            self.release(partition)
        return job.response

    # --- computing

    async def _run(self, is_requested: bool) -> None:
        while job := self._next_job(is_requested):
            job.response = await self._compute(job)
            job.done.set()
        del self._lanes[is_requested]

    def _next_job(self, is_requested: bool) -> _Job | None:
        unfinished = (job for job in self._jobs.values() if job.response is None)
        return next((job for job in unfinished if job.request.is_requested == is_requested), None)

    async def _compute(self, job: _Job) -> DigestResponse:
        """Read the part of the log, and return its digest, or the reason why there is none."""
        partition = job.partition
        wanted = job.request.part
        part = Part(wanted.start, wanted.end, wanted.slices, wanted.slice)
        work = digest_part(
            partition, part, in_thread=self._worker.run, rest=self._rest, is_compacting=self._is_compacting(partition)
        )
        try:
            digest = await run_work(work, job.stamp, is_wanted=lambda: self._jobs.get(partition) is job)
        except TooManyKeys as error:
            return DigestResponse(status=DigestResponse.TOO_MANY_KEYS, full_at=error.offset)
        except Outdated as outdated:
            is_deleted = outdated.changes == Change.DELETION
            reason = (
                "its records were deleted faster than they were read"
                if is_deleted
                else "its log has changed during the comparison"
            )
        except NotComparable as error:
            reason = str(error)
        except DamagedBatch as damage:
            self._scrubber.report_damage(partition, damage)
            reason = "it is damaged"
        except StorageError as error:
            reason = f"it cannot read its log: {error}"
        else:
            return DigestResponse(status=DigestResponse.DONE, total=digest.total, records=digest.records)
        return DigestResponse(status=DigestResponse.OUTDATED, reason=reason)

    async def _rest(self, read: ScrubbedAmount) -> None:
        self.bytes_read += read.bytes
        await self._scrubber.rest(read)
