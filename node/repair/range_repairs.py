"""Repairs a replica range by range, and lets it be truncated only if that destroys no last copy.

The idea is that of "Protocol-Aware Recovery for Consensus-Based Storage" (Alagappan et al., FAST 2018): a log is whole if each
batch is valid somewhere. What happens depends on who has found the invalid batch:

    a reader    The replica continues to work. The segment is surveyed, its corrupt ranges are fetched from any replica or the
                bucket, and a repaired copy replaces it.
    recovery    The replica is *damaged*: it knows nothing of the producers and transactions after that batch, so it leaves the
                ISR. The segment is repaired in the same way, and the log is opened again.

Sometimes no copy can be used: the batch was not replicated yet, the replicas are compacted differently, or the disk is full. The
replica is then truncated and fetches everything again, but only after a complete replica has read all of that and found it valid.
Otherwise the repair is *stalled*: it is reported and tried again, until a copy appears or an operator gives the range up.

`partitions/repair/health.py` decides which step is next, and `steps.py` beside it has the steps. This file schedules them.
"""

import asyncio
import logging
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import assert_never

from quorumlog.host.ports import Clock, Disk, Peers
from quorumlog.host.waiting import pause_after
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.repair.comparison_records import differs_from_leader
from quorumlog.partitions.repair.health import Event, Step
from quorumlog.partitions.repair.hidden_batches import HiddenBatches
from quorumlog.partitions.repair.patching import PATCHED_PATH
from quorumlog.partitions.repair.segment_patcher import SegmentPatcher
from quorumlog.partitions.repair.stamp import Change, Outdated, ReplicaStamp
from quorumlog.partitions.repair.steps import Faults, RepairSteps, Securing
from quorumlog.partitions.repair.surveying import NotPatched
from quorumlog.partitions.results import CorruptRange, Damage
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.findings import Check, NodeFinding
from quorumlog.wire.ids import Offset
from quorumlog.wire.reports import CorruptRecords

from ..replication.effects import PartitionListener
from ..replication.replicas import Replicas
from ..tasks import Tasks, cancel_and_wait, wait_at_most
from .diverged_logs import DivergedLogs
from .range_server import METHOD, RangeServer
from .range_sources import RangeSources
from .remembered_corruption import RememberedCorruption
from .repairing_node import RepairingNode
from .runner import run_work
from .strays import Strays

logger = logging.getLogger(__name__)

RETRY_PAUSE_MIN_S, RETRY_PAUSE_MAX_S = 0.1, 5.0
FINDINGS_MAX = 20
OUTDATED_MAX = 8  # attempts in a row that a change of the log has interrupted; then the repair counts as stalled


@dataclass(slots=True, eq=False)
class _Repair(Faults):
    """The state of the repair of one partition, which has a task as long as something is left to do."""

    problem: str = ""  # why the repair is stalled; empty while it makes progress
    situation: object = None  # of a damaged replica: if it changes, the next attempt is due at once
    wake: asyncio.Event = field(default_factory=asyncio.Event)
    task: asyncio.Task[None] | None = None


class RangeRepairs(PartitionListener):
    """The repairs of corrupt ranges on this node, with one task for each partition that has any. The node owns it."""

    def __init__(
        self,
        replicas: Replicas,
        strays: Strays,
        diverged_logs: DivergedLogs,
        peers: Peers,
        disk: Disk,
        clock: Clock,
        tasks: Tasks,
        *,
        has_room: Callable[[int], bool],
    ) -> None:
        self._peers = peers
        self._disk = disk
        self._tasks = tasks
        self._server = RangeServer(replicas)
        self._sources = RangeSources(replicas, peers, self._server)
        node = RepairingNode(replicas, strays, clock)
        self._patcher = SegmentPatcher(node, self._sources, has_room=has_room)
        self._hidden_batches = HiddenBatches(
            node, diverged_logs, self._sources, has_room=has_room, differs_from_leader=differs_from_leader
        )
        self._steps = RepairSteps(node, self._sources, self._patcher)
        self._remembered = RememberedCorruption(disk)
        self._repairs: dict[Partition, _Repair] = {}
        replicas.effects.subscribe(self)

    def start(self) -> None:
        if self._disk.exists(PATCHED_PATH):  # a crash has interrupted a repair
            self._disk.delete(PATCHED_PATH)
        self._remembered.load()
        self._peers.serve_call(METHOD, self._server.on_call)

    async def close(self) -> None:
        self._server.is_closed = True
        for repair in list(self._repairs.values()):
            await cancel_and_wait(repair.task)

    # --- for operators

    def corrupt_partitions(self) -> list[Partition]:
        """Return the partitions that have records which cannot be read now. Safe to call from any thread."""
        return [partition for partition in list(self._repairs) if self.ranges_of(partition)]

    def ranges_of(self, partition: Partition) -> list[CorruptRange]:
        """Return the known corrupt ranges of a partition, without those of deleted records."""
        repair = self._repairs.get(partition)
        ranges = [] if repair is None else repair.ranges
        if repair is not None and repair.problem and not ranges:  # not even the survey has succeeded
            ranges = [CorruptRange(read.offset, read.offset + 1, 0, 0, -1, -1) for read in list(repair.suspects.values())]
        return [corrupt for corrupt in ranges if corrupt.end_offset > partition.log.start_offset]

    def problem_of(self, partition: Partition) -> str:
        """Return why the partition's repair is stalled, or an empty string."""
        repair = self._repairs.get(partition)
        return "" if repair is None else repair.problem

    def corrupt_records(self, partition: Partition) -> list[CorruptRecords]:
        problem = self.problem_of(partition)
        return [
            CorruptRecords(*partition.tp, partition.node_id, corrupt.start_offset, corrupt.end_offset, problem)
            for corrupt in self.ranges_of(partition)
        ]

    def findings(self) -> Iterator[NodeFinding]:
        """Yield a finding for the first corrupt range of some partitions."""
        for partition in self.corrupt_partitions()[:FINDINGS_MAX]:
            records = self.corrupt_records(partition)[0]
            remedy = f"see `quorumlog partitions give-up {records.topic} --dry-run`"
            progress = f"cannot be repaired: {records.problem}; {remedy}" if records.problem else "are being repaired"
            text = f"{records} on node {records.node} are corrupt, and {progress}"
            yield Check.CORRUPT_RECORDS.finding(text, topic=records.topic)

    def is_at_work(self, partition: Partition) -> bool:
        return partition in self._repairs and not self.problem_of(partition)

    def give_up(self, partition: Partition, start_offset: Offset) -> None:
        """Let the next attempt fill what it cannot find of a corrupt range with empty batches. Raises ClusterError."""
        corrupt = next((known for known in self.ranges_of(partition) if known.start_offset == start_offset), None)
        if corrupt is None:
            raise ClusterError(ErrorCode.offset_out_of_range, f"{partition.tp}: no corrupt range begins at {start_offset}")
        entries = partition.log.derived.entries
        first_needed = max(corrupt.start_offset, entries.kept_from(partition.high_watermark))
        if next(entries.offsets(first_needed, corrupt.end_offset), None) is not None:
            raise ClusterError(ErrorCode.policy_violation, f"{partition.tp}: delayed records depend on {corrupt}")
        if corrupt.epoch_before > corrupt.epoch_after >= 0:  # the range may be valid, and the batch before it wrong
            raise ClusterError(
                ErrorCode.corrupt_message,
                f"{partition.tp}: the leader epochs around {corrupt} decrease, so the damage may lie before that range",
            )
        repair = self._repairs[partition]
        repair.given_up.append(corrupt)
        repair.problem = ""
        repair.wake.set()

    # --- changes of the partitions

    def on_corruption(self, partition: Partition) -> None:
        for base_offset, failed_read in partition.status.take_corruption().items():
            known = partition.log.segment_at(base_offset).corrupt_ranges
            if partition not in self._repairs or not any(corrupt.contains(failed_read.offset) for corrupt in known):
                self._suspect(partition, base_offset, failed_read)

    def follow_again(self, partition: Partition) -> None:
        """Continue with the corrupt ranges that a truncation has left."""
        if any(segment.corrupt_ranges for segment in partition.log.segments) and partition.damage is None:
            partition.status.on_event(Event.READ_FAILED)
            self._repair_of(partition)

    def on_damaged(self, partition: Partition) -> None:
        step = partition.status.repair_step
        if step is not Step.NOTHING and (repair := self._repair_of(partition)) is not None:
            situation = partition.damage, partition.leader_epoch, step
            if situation != repair.situation:
                repair.situation = situation
                repair.wake.set()

    def on_role_changed(self, partition: Partition) -> None:
        if partition.status.is_retired:
            self._steps.forget(partition)
        if (repair := self._repairs.get(partition)) is not None:
            repair.wake.set()
            return
        for base_offset in self._remembered.segments_of(partition.log.directory):
            self._suspect(partition, base_offset, Damage(base_offset, "the segment was corrupt before this node started"))

    # --- the task of one partition

    def _suspect(self, partition: Partition, base_offset: Offset, failed_read: Damage) -> None:
        """Have a segment surveyed, unless the replica is damaged."""
        if partition.damage is None and (repair := self._repair_of(partition)) is not None:
            partition.status.on_event(Event.READ_FAILED)
            if base_offset not in repair.suspects:
                repair.wake.set()
            repair.suspects[base_offset] = failed_read

    def _repair_of(self, partition: Partition) -> _Repair | None:
        """Return the partition's repair, and start it if there is none. Return None if the partition or the node closes."""
        if partition.status.is_retired or self._server.is_closed:
            return None
        if partition not in self._repairs:
            repair = self._repairs[partition] = _Repair(partition)
            repair.task = self._tasks.spawn(self._run(repair), f"repair of {partition.tp}")
        return self._repairs[partition]

    async def _run(self, repair: _Repair) -> None:
        partition = repair.partition
        failures = 0
        given_up_count = 0
        while not partition.status.is_retired:
            repair.wake.clear()
            if len(repair.given_up) > given_up_count:  # an operator has removed the cause of the earlier failures
                failures = 0
            given_up_count = len(repair.given_up)
            step = partition.status.repair_step
            if step is Step.WAIT:
                await wait_at_most(repair.wake, RETRY_PAUSE_MAX_S)
                continue
            try:
                is_done = await self._take_step(repair, step)
            except Outdated:
                failures += 1
                if failures >= OUTDATED_MAX and not repair.problem:
                    self._note_stalled(repair, "the segment changes during each attempt")
            except NotPatched as error:
                failures += 1
                self._note_stalled(repair, str(error))
            else:
                repair.at_damage = None
                if is_done and not repair.wake.is_set():
                    break
                failures, repair.problem = 0, ""
                continue
            await wait_at_most(repair.wake, pause_after(failures, first_s=RETRY_PAUSE_MIN_S, max_s=RETRY_PAUSE_MAX_S))
        del self._repairs[partition]
        partition.status.on_event(Event.RANGES_PATCHED)
        self._remember(partition)

    async def _take_step(self, repair: _Repair, step: Step) -> bool:
        """Take one step of the repair. Return True if nothing is left. Raises NotPatched or Outdated."""
        match step:
            case Step.NOTHING | Step.WAIT:
                pass
            case Step.PATCH_RANGES:
                return await self._repair_ranges(repair)
            case Step.PATCH_DAMAGE:
                await run_work(self._steps.patch_damage(repair), ReplicaStamp.of(repair.partition).ignoring(Change.LEADER))
            case Step.SECURE_TORN_TAIL:
                await self._prepare_truncation(repair, self._hidden_batches.secure_torn_tail, tries_patch=False)
            case Step.PATCH_OR_SECURE_HIDDEN_BATCHES:
                await self._prepare_truncation(repair, self._hidden_batches.secure_behind_torn_tail, tries_patch=True)
            case Step.PATCH_OR_SECURE_LATER_BATCHES:
                await self._prepare_truncation(repair, self._hidden_batches.secure_behind_corruption, tries_patch=True)
            case Step.SECURE_LOG_END:
                await self._prepare_truncation(repair, self._hidden_batches.secure_log_end, tries_patch=False)
            case _:
                assert_never(step)
        return True

    def _note_stalled(self, repair: _Repair, problem: str) -> None:
        partition = repair.partition
        if repair.wake.is_set() or partition.status.is_retired:  # something has changed during the attempt
            return
        ranges = self.ranges_of(partition)
        is_torn_tail = partition.damage is not None and not partition.damage.is_certain  # usually nothing is lost
        if problem != repair.problem and not is_torn_tail:
            logger.error("%s: %s cannot be repaired now: %s", partition.tp, ranges[0] if ranges else "the damage", problem)
        repair.problem = problem
        self._remember(partition)

    def _remember(self, partition: Partition) -> None:
        segments = () if partition.status.is_retired else partition.log.segments
        self._remembered.remember(
            partition.log.directory, [segment.base_offset for segment in segments if segment.corrupt_ranges]
        )

    # --- steps of two runs; the second reads the replica's state anew, or shares the stamp of the first

    async def _repair_ranges(self, repair: _Repair) -> bool:
        """Take one step in the repair of a working replica. Return True if nothing is left. Raises NotPatched or Outdated."""
        partition = repair.partition
        log = partition.log
        for base_offset, failed_read in list(repair.suspects.items()):
            if base_offset >= log.segments[0].base_offset:
                await self._examine(partition, base_offset, failed_read)
            if repair.suspects.get(base_offset) is failed_read or log.segment_at(base_offset).corrupt_ranges:
                repair.suspects.pop(base_offset, None)
        first_corrupt = next((segment for segment in log.segments if segment.corrupt_ranges), None)
        if first_corrupt is None or partition.damage is not None:
            return partition.damage is None
        await run_work(self._steps.patch_ranges(repair), ReplicaStamp.of(partition, first_corrupt).ignoring(Change.LEADER))
        return False

    async def _examine(self, partition: Partition, base_offset: Offset, failed_read: Damage) -> None:
        """Survey the segment in which a read has failed, and write it anew if its reads keep failing although it is valid."""
        stamp = ReplicaStamp.of(partition, partition.log.segment_at(base_offset)).ignoring(Change.LEADER)
        to_rewrite = await run_work(self._steps.examine(partition, base_offset, failed_read), stamp.ignoring(Change.DAMAGE))
        if to_rewrite is not None:
            await run_work(self._patcher.rewrite(to_rewrite), stamp)

    async def _prepare_truncation(self, repair: _Repair, secure: Securing, *, tries_patch: bool) -> None:
        """Make sure that a truncation at the damage destroys no last copy, and ask the leader for it. A patch may avoid it.

        An election does not interrupt the patch, but all that follows it. Raises NotPatched or Outdated.
        """
        stamp = ReplicaStamp.of(repair.partition)
        truncation = await run_work(self._steps.plan_truncation(repair, tries_patch=tries_patch), stamp.ignoring(Change.LEADER))
        if truncation is not None:
            await run_work(self._steps.request_truncation(truncation, secure), stamp)
