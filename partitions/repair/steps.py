"""The steps of a repair that `health.py` calls for: examine a failed read, patch segments, and prepare a truncation."""

import logging
from collections.abc import Callable
from dataclasses import dataclass, field

from quorumlog.wire.ids import Offset

from ..partition import Partition
from ..results import CorruptRange, Damage
from .health import Event, Step
from .hidden_batches import Truncation, last_possibly_committed
from .ports import RepairNode, Sources
from .segment_patcher import FETCHED_BYTES_MAX, SegmentPatcher
from .stamp import Outdated
from .stored import stored_segment_at
from .surveying import NotPatched, Surveyed, end_of_valid_batches, survey_segment
from .work import Work, call

logger = logging.getLogger(__name__)

FRUITLESS_SURVEYS_MAX = 3  # a read fails at the same offset, and the survey finds nothing

type Securing = Callable[[Truncation], Work[None]]


@dataclass(slots=True, eq=False)
class Faults:
    """What the repair of one replica knows about its faults, from one attempt to the next."""

    partition: Partition
    suspects: dict[Offset, Damage] = field(default_factory=dict)  # failed reads to examine, by the base offset of their segment
    at_damage: Surveyed | None = None  # the segment in which recovery has stopped
    surveyed_version: tuple[int, int] | None = None  # of the log, when `at_damage` was read
    given_up: list[CorruptRange] = field(default_factory=list)

    @property
    def ranges(self) -> list[CorruptRange]:
        log = self.partition.log
        if log.ends_at_damage:
            is_certain = self.partition.damage is not None and self.partition.damage.is_certain
            return _before_torn_tail(self.at_damage) if self.at_damage is not None and is_certain else []
        return [corrupt for segment in log.segments for corrupt in segment.corrupt_ranges]

    def is_given_up(self, corrupt: CorruptRange) -> bool:
        return any(given_up.covers(corrupt) for given_up in self.given_up)


class RepairSteps:
    """The steps of all repairs on one node. Each raises NotPatched if it cannot succeed now."""

    def __init__(self, node: RepairNode, sources: Sources, patcher: SegmentPatcher) -> None:
        self._node = node
        self._sources = sources
        self._patcher = patcher
        self._fruitless: dict[Partition, tuple[Offset, int]] = {}  # the offset of the last such survey, and their number

    def forget(self, partition: Partition) -> None:
        """Drop what is known of a partition that has left the node."""
        self._fruitless.pop(partition, None)

    # --- corrupt ranges that readers have found

    def examine(self, partition: Partition, base_offset: Offset, failed_read: Damage) -> Work[Surveyed | None]:
        """Survey the segment in which a read has failed, and mark its corrupt ranges. Return it if it must be written anew.

        If there are none, the fault may have passed. If it returns, the index or the open file is wrong, which a new copy of the
        segment corrects. If that does not help either, the replica counts as damaged.
        """
        log = partition.log
        surveyed = yield from survey_segment(self._node.in_thread, partition, base_offset)
        segment = log.segment_at(base_offset)
        for corrupt in set(surveyed.ranges) - set(segment.corrupt_ranges):
            logger.error("%s is damaged at offset %d: %s", partition.tp, corrupt.start_offset, failed_read.reason)
        segment.corrupt_ranges = tuple(surveyed.ranges)  # so that the batches behind them can be read
        self._node.wake_readers(partition)
        if surveyed.ranges:
            return None
        logger.warning("%s: a read has failed, but the segment is valid: %s", partition.tp, failed_read.reason)
        last_offset, count = self._fruitless.get(partition, (-1, 0))
        count = count + 1 if last_offset == failed_read.offset else 1
        self._fruitless[partition] = failed_read.offset, count
        if count >= 2 * FRUITLESS_SURVEYS_MAX:
            self._declare_damaged(partition, failed_read)
        return surveyed if count == FRUITLESS_SURVEYS_MAX else None

    def patch_ranges(self, faults: Faults) -> Work[None]:
        """Patch one segment of a working replica that has corrupt ranges, or else declare the replica damaged."""
        partition = faults.partition
        log = partition.log
        ranges = faults.ranges
        are_many = sum(corrupt.size for corrupt in ranges) > FETCHED_BYTES_MAX
        if are_many and (yield from self._refetch_all(partition, ranges[0], "they are many")):
            return
        problems: dict[str, None] = {}
        for segment in [segment for segment in log.segments if segment.corrupt_ranges]:
            surveyed = Surveyed(partition, stored_segment_at(log, segment.base_offset), segment.corrupt_ranges)
            try:
                yield from self._patcher.patch(surveyed, faults.is_given_up)
            except NotPatched as error:
                problems[str(error)] = None
            except Outdated:  # more of the segment may have become corrupt
                faults.suspects.setdefault(segment.base_offset, Damage(segment.base_offset, f"{segment.path} has changed"))
                raise
            else:
                return
        if not (yield from self._refetch_all(partition, ranges[0], "; ".join(problems))):
            raise NotPatched("; ".join(problems))

    def _refetch_all(self, partition: Partition, first: CorruptRange, cause: str) -> Work[bool]:
        """Declare the replica damaged from its first corrupt range on, if a complete replica has an intact log from there.

        Return whether that was done. It then leaves the ISR, and is truncated.
        """
        end = max(partition.log_end_offset, first.start_offset + 1)
        committed = last_possibly_committed(partition, end)
        for node in partition.status.other_complete_replicas:
            if (yield from call(self._sources.has_intact, node, partition, first.start_offset, end, committed=committed)):
                self._declare_damaged(partition, Damage(first.start_offset, f"{first} are corrupt, and are not patched: {cause}"))
                return True
        return False

    def _declare_damaged(self, partition: Partition, damage: Damage) -> None:
        partition.status.note_damage(damage)
        self._node.notify(partition)

    # --- damaged replicas

    def patch_damage(self, faults: Faults) -> Work[None]:
        """Repair the segment in which recovery has stopped, and open the log again."""
        partition = faults.partition
        damage = partition.damage
        assert damage is not None, partition.tp
        if faults.at_damage is None or faults.surveyed_version != partition.log.version:
            faults.at_damage = yield from survey_segment(self._node.in_thread, partition, damage.offset)
            faults.surveyed_version = partition.log.version
        wanted = _before_torn_tail(faults.at_damage)
        is_before_valid_data = faults.at_damage.segment.is_end_known or all(corrupt.epoch_after >= 0 for corrupt in wanted)
        if damage.is_certain and not is_before_valid_data:  # it may have hidden more records than a patch can restore
            self._on_patch_failed(partition)
        if partition.status.repair_step is Step.WAIT:
            raise Outdated
        if not wanted:
            faults.at_damage = None
            raise NotPatched(f"its segment has no invalid batch now, so a restart of node {partition.node_id} may help")
        try:
            yield from self._patcher.patch(faults.at_damage, faults.is_given_up, only=wanted)
        except Outdated:
            faults.at_damage = None
            raise
        except NotPatched as error:
            if not error.may_pass:
                self._on_patch_failed(partition)
            raise
        self._node.open_again(partition)

    def _on_patch_failed(self, partition: Partition) -> None:
        partition.status.on_event(Event.PATCH_FAILED)
        self._node.notify(partition)

    def plan_truncation(self, faults: Faults, *, tries_patch: bool) -> Work[Truncation | None]:
        """Return what a truncation at the damage would remove, or None if a patch has made it unnecessary."""
        partition = faults.partition
        damage = partition.damage
        assert damage is not None, partition.tp
        leader_epoch = partition.leader_epoch
        problem = f"node {partition.leader_id} cannot send the records from offset {damage.offset} on again"
        valid_end = yield from end_of_valid_batches(self._node.in_thread, partition)
        if tries_patch and valid_end > damage.offset:
            try:
                yield from self.patch_damage(faults)
            except NotPatched as error:
                problem = str(error)
            else:
                return None
        return Truncation(partition, damage, leader_epoch, valid_end, problem)

    def request_truncation(self, truncation: Truncation, secure: Securing) -> Work[None]:
        """Make sure that the truncation destroys no last copy, and then ask the leader for it."""
        partition = truncation.partition
        if truncation.valid_end > truncation.damage.offset:
            yield from secure(truncation)
        partition.status.on_event(Event.COPIES_SECURED)
        self._node.notify(partition)
        self._node.follow_again(partition)  # by the position that the leader knows, it may be about to join the ISR


def _before_torn_tail(surveyed: Surveyed) -> list[CorruptRange]:
    """Return the corrupt ranges of a log that ends at damage, without those that a crash may have left of unsynced writes."""
    end = max(surveyed.segment.epochs_known_to, surveyed.partition.log.end_offset + 1)
    return [corrupt for corrupt in surveyed.ranges if corrupt.start_offset < end]
