"""Saves the valid batches behind the damage of a log before it is truncated there, unless the leader has them.

Recovery stops at the first invalid batch, so the later ones are in the files, but not in the log. They go to `stray/` if the
leader lacks them, and are reported if they may be committed. So do the batches behind damage that is found after recovery.
"""

from collections.abc import Callable
from dataclasses import dataclass, field

from quorumlog.host.ports import StorageError
from quorumlog.wire.ids import LeaderEpoch, Offset

from ..log.scan import LocatedBatch
from ..log.survey import StoredSegment
from ..partition import Partition
from ..results import CommittedRecord, Damage
from .ports import RepairNode, SavingQueue, Sources
from .saving import save_behind_torn_tail, save_hidden_batches
from .stored import batches_beyond_end, last_committed_below, stored_segment_at, survey_start
from .surveying import NotPatched, next_findings
from .work import Work, call

SAVED_BYTES_MAX = 64 << 20  # they are copied in one step; with more, the repair stalls until the corrupt range is given up


@dataclass(frozen=True, slots=True)
class Truncation:
    """The intended truncation of a damaged follower's log, whose files have valid batches up to `valid_end`."""

    partition: Partition
    damage: Damage
    leader_epoch: LeaderEpoch
    valid_end: Offset
    problem: str  # for an operator: what has prevented a repair in place

    def last_committed(self) -> CommittedRecord | None:
        """Return the last record in the files that is known to be committed. A leader with another history lacks it."""
        return last_committed_below(self.partition.log, self.valid_end, self.partition.high_watermark)


@dataclass(slots=True)
class _LaterBatches:
    """The valid batches behind a corrupt range."""

    first: list[tuple[StoredSegment, LocatedBatch]] = field(default_factory=list)  # as many as fit into SAVED_BYTES_MAX
    size: int = 0  # of all
    last_record: CommittedRecord | None = None

    def add(self, segment: StoredSegment, batch: LocatedBatch) -> None:
        self.last_record = _last_record_of(batch)
        self.size += batch.header.size
        if self.size <= SAVED_BYTES_MAX:
            self.first.append((segment, batch))


class HiddenBatches:
    """The last check before a damaged log is truncated. `RangeRepairs` owns it.

    Each public method returns when the truncation destroys no last copy, or raises NotPatched.
    """

    def __init__(
        self,
        node: RepairNode,
        diverged_logs: SavingQueue,
        sources: Sources,
        *,
        has_room: Callable[[int], bool],
        differs_from_leader: Callable[[Partition], bool],
    ) -> None:
        self._node = node
        self._diverged_logs = diverged_logs
        self._sources = sources
        self._has_room = has_room
        self._differs = differs_from_leader

    def secure_torn_tail(self, truncation: Truncation) -> Work[None]:
        """Check that the leader can replace a torn tail that has only empty segments behind it."""
        if not (yield from self._is_intact_at_leader(truncation, committed=None)):
            raise NotPatched(truncation.problem)

    def secure_behind_torn_tail(self, truncation: Truncation) -> Work[None]:
        """Save the valid batches behind a torn tail, unless the leader has them all."""
        partition = truncation.partition
        yield from self._check_leader_is_valid(truncation)
        lacks_commit = not (yield from self._is_intact_at_leader(truncation, committed=truncation.last_committed()))
        batches = list(batches_beyond_end(partition.log))
        if not batches or (not lacks_commit and (yield from self._leader_has(truncation, _last_record_of(batches[-1][1])))):
            return
        may_be_committed = lacks_commit or _may_have_last_copies(partition, partition.log.epochs.latest)
        if self._may_save(truncation, sum(batch.header.size for _, batch in batches), may_be_committed=may_be_committed):
            save_behind_torn_tail(self._node.strays, partition, truncation.leader_epoch, may_be_committed=may_be_committed)

    def secure_behind_corruption(self, truncation: Truncation) -> Work[None]:
        """Check that the leader has the committed batches behind a corrupt range, and save the later ones unless it has them.

        Under a leader with another history, the log must be whole before its committed records can be set aside.
        """
        partition, damage = truncation.partition, truncation.damage
        committed = truncation.last_committed()
        if not (yield from self._is_intact_at_leader(truncation, committed=committed)):
            raise NotPatched(truncation.problem)
        start = damage.offset if committed is None else max(damage.offset, committed.offset + 1)
        later = yield from self._valid_batches(truncation, start)
        last = later.last_record
        size = later.size
        if last is None or (yield from self._leader_has(truncation, last)):
            return
        leader = partition.leader_id
        may_be_committed = _may_have_last_copies(partition, last.leader_epoch)
        if size > SAVED_BYTES_MAX and may_be_committed:
            raise NotPatched(
                f"{truncation.problem}; the {size} bytes of later records that node {leader} lacks are too many to set aside"
            )
        if self._may_save(truncation, min(size, SAVED_BYTES_MAX), may_be_committed=may_be_committed):
            reason = f"the log was corrupt at offset {damage.offset}, and leader {leader} did not confirm the later records"
            save_hidden_batches(
                self._node.strays, partition, truncation.leader_epoch, later.first, reason, may_be_committed=may_be_committed
            )

    def secure_log_end(self, truncation: Truncation) -> Work[None]:
        """Have the end of a log that was usable after its recovery saved, unless the leader has it.

        A truncation finds damage in such a log when it reads the remaining part. A fetch finds it if the log ends inside a range
        that the leader has given up. A log that is known to differ from the leader's is always saved: it may be the right one.
        """
        partition, damage = truncation.partition, truncation.damage
        yield from self._check_leader_is_valid(truncation)
        if self._diverged_logs.is_set_aside(partition, damage.offset):
            return
        committed = last_possibly_committed(partition, truncation.valid_end)
        lacks_commit = self._differs(partition) or not (yield from self._is_intact_at_leader(truncation, committed=committed))
        last = CommittedRecord(partition.log.epochs.latest, truncation.valid_end - 1)
        if not lacks_commit and (yield from self._leader_has(truncation, last)):
            return
        first_offset = damage.offset if lacks_commit or committed is None else max(damage.offset, committed.offset + 1)
        if self._diverged_logs.is_set_aside(partition, first_offset):
            return
        self._diverged_logs.on_diverged(partition, first_offset, may_be_committed=lacks_commit)
        leader = partition.leader_id
        raise NotPatched(f"node {leader} lacks records from offset {first_offset} on, so they must first be copied to stray/")

    # --- inside

    def _check_leader_is_valid(self, truncation: Truncation) -> Work[None]:
        """Raise NotPatched unless the leader has read what it has of the range, and found no invalid batch."""
        if not (yield from self._is_intact_at_leader(truncation, committed=None, accepts_given_up=True)):
            raise NotPatched(truncation.problem)

    def _is_intact_at_leader(
        self, truncation: Truncation, *, committed: CommittedRecord | None, accepts_given_up: bool = False
    ) -> Work[bool]:
        """Return whether the leader's copy of the truncated range is valid, and has the `committed` record."""
        partition = truncation.partition
        is_intact = yield from call(
            self._sources.has_intact,
            partition.leader_id,
            partition,
            truncation.damage.offset,
            truncation.valid_end,
            committed=committed,
            accepts_given_up=accepts_given_up,
        )
        return _answered(is_intact, truncation)

    def _leader_has(self, truncation: Truncation, record: CommittedRecord) -> Work[bool]:
        """Return whether the leader has this record, and so the same history up to there."""
        partition = truncation.partition
        is_intact = yield from call(
            self._sources.has_intact, partition.leader_id, partition, record.offset, record.offset + 1, committed=record
        )
        return _answered(is_intact, truncation)

    def _may_save(self, truncation: Truncation, size: int, *, may_be_committed: bool) -> bool:
        """Return whether the disk has room for a copy of `size` bytes. If not, only records that may be committed stall."""
        has_room = self._has_room(size)
        if may_be_committed and not has_room:
            raise NotPatched(f"{truncation.problem}; the disk has no room to set {size} bytes of later records aside")
        return has_room

    def _valid_batches(self, truncation: Truncation, offset: Offset) -> Work[_LaterBatches]:
        """Find the valid batches in the log's files from `offset` on. Raises NotPatched."""
        log = truncation.partition.log
        later = _LaterBatches()
        while True:
            segment = stored_segment_at(log, offset)
            try:
                survey = segment.survey(survey_start(log, segment, offset))
                while findings := (yield from next_findings(self._node.in_thread, survey)):
                    for finding in findings:
                        if isinstance(finding, LocatedBatch) and finding.header.next_offset > offset:
                            later.add(segment, finding)
            except StorageError as error:
                raise NotPatched(str(error)) from error
            if not segment.is_end_known:
                return later
            offset = segment.end_offset


def last_possibly_committed(partition: Partition, end: Offset) -> CommittedRecord | None:
    """Return the last record below `end` that another replica must have before this log is truncated without a copy."""
    may_all_be_committed = partition.follower.may_leader_lack_commits_of(partition.log.epochs.latest)
    committed_end = partition.log_end_offset if may_all_be_committed else partition.high_watermark
    return last_committed_below(partition.log, end, committed_end)


def _may_have_last_copies(partition: Partition, epoch: LeaderEpoch) -> bool:
    """Return whether batches of this leader epoch, or of a later one, may be committed although the leader lacks them.

    A leader that is alone in the ISR may have a disk that has gone back in time.
    """
    return len(partition.isr) == 1 or partition.follower.may_leader_lack_commits_of(max(0, epoch))


def _answered(is_intact: bool | None, truncation: Truncation) -> bool:
    """Return the leader's answer. Raise NotPatched if there is none, because that does not show that it lacks records."""
    if is_intact is None:
        raise NotPatched(truncation.problem)
    return is_intact


def _last_record_of(batch: LocatedBatch) -> CommittedRecord:
    return CommittedRecord(batch.header.leader_epoch, batch.header.next_offset - 1)
