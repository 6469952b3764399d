"""Saves the valid batches behind the damage of a log before it is truncated there, if they may be the last copies.

Recovery stops at the first invalid batch, so the later ones are in the files, but not in the log. They go to `stray/` if the
leader lacks them, although they may be committed. So do the batches behind damage that is found after recovery.
"""

from collections.abc import AsyncIterator, Callable
from functools import partial

from quorumlog.host.ports import StorageError
from quorumlog.partitions.log.scan import LocatedBatch
from quorumlog.partitions.log.stored import batches_beyond_end, last_committed_below, stored_segment_at, survey_start
from quorumlog.partitions.log.survey import StoredSegment
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.results import CommittedRecord, Damage
from quorumlog.wire.ids import LeaderEpoch, Offset

from .range_server import in_steps
from .range_sources import RangeSources
from .replicas import Replicas
from .segment_patcher import NotPatched, Outdated

SAVED_BYTES_MAX = 64 << 20  # they are copied in one step; with more, the repair stalls until the corrupt range is given up


class HiddenBatches:
    """The last check before a damaged log is truncated. `RangeRepairs` owns it.

    Its methods take the last record that is known to be `committed`, and the `problem` that has prevented a repair in place.
    """

    def __init__(self, replicas: Replicas, sources: RangeSources, *, has_room: Callable[[int], bool]) -> None:
        self._replicas = replicas
        self._sources = sources
        self._has_room = has_room

    async def secure_behind_torn_tail(
        self, partition: Partition, damage: Damage, valid_end: Offset, committed: CommittedRecord | None, problem: str
    ) -> None:
        """Return when the valid batches behind a torn tail may be truncated. Raises NotPatched or Outdated."""
        leader_epoch = partition.leader_epoch
        is_intact_at_leader = partial(self._sources.has_intact, partition.leader_id, partition, damage.offset, valid_end)
        _check_current(partition, damage)
        if _may_have_last_copies(partition, partition.log.epochs.latest):
            for _, batch in batches_beyond_end(partition.log):
                committed = _last_record_of(batch)
        if not await is_intact_at_leader(committed=None, accepts_given_up=True):
            raise NotPatched(problem)
        if _answered(await is_intact_at_leader(committed=committed), problem):
            return
        _check_current(partition, damage)
        self._check_room(sum(batch.header.size for _, batch in batches_beyond_end(partition.log)), problem)
        self._replicas.diverged_logs.save_behind_torn_tail(partition, leader_epoch)

    async def secure_behind_corruption(
        self, partition: Partition, damage: Damage, committed: CommittedRecord | None, problem: str
    ) -> None:
        """Return when the valid batches behind a corrupt range may be truncated. Raises NotPatched or Outdated.

        The caller has checked that the leader has those up to `committed`.
        """
        leader, leader_epoch = partition.leader_id, partition.leader_epoch
        _check_current(partition, damage)
        if not _may_have_last_copies(partition, partition.log.epochs.latest):
            return
        start = damage.offset if committed is None else max(damage.offset, committed.offset + 1)
        batches = []
        size = 0
        last = None
        async for segment, batch in self._valid_batches(partition, damage, start):
            last = _last_record_of(batch)
            size += batch.header.size
            if size <= SAVED_BYTES_MAX:
                batches.append((segment, batch))
        if last is None or not _may_have_last_copies(partition, last.leader_epoch):
            return
        if _answered(await self._sources.has_intact(leader, partition, last.offset, last.offset + 1, committed=last), problem):
            return
        _check_current(partition, damage)
        if size > SAVED_BYTES_MAX:
            raise NotPatched(f"{problem}; the {size} bytes of later records that node {leader} lacks are too many to set aside")
        self._check_room(size, problem)
        reason = f"the log was corrupt at offset {damage.offset}, and leader {leader} did not confirm the later records"
        self._replicas.diverged_logs.save_hidden_batches(partition, leader_epoch, batches, reason)

    async def secure_behind_late_damage(self, partition: Partition, damage: Damage, problem: str) -> None:
        """Return when a log may be truncated at damage that was found after its recovery. Raises NotPatched or Outdated.

        A truncation finds such damage when it reads the remaining log. A fetch finds it if the log ends inside a range that the
        leader has given up.
        """
        leader, end = partition.leader_id, partition.log_end_offset
        diverged_logs = self._replicas.diverged_logs
        _check_current(partition, damage)
        committed = last_possibly_committed(partition, end)
        is_intact_at_leader = partial(self._sources.has_intact, leader, partition, damage.offset, end)
        if not await is_intact_at_leader(committed=None, accepts_given_up=True):
            raise NotPatched(problem)
        if diverged_logs.is_set_aside(partition, damage.offset):
            return
        if _answered(await is_intact_at_leader(committed=committed), problem):
            return
        _check_current(partition, damage)
        diverged_logs.set_aside(partition, damage.offset)
        raise NotPatched(f"node {leader} lacks records from offset {damage.offset} on, so they must first be copied to stray/")

    def _check_room(self, size: int, problem: str) -> None:
        """Raise NotPatched unless the disk has room for a copy of `size` bytes."""
        if not self._has_room(size):
            raise NotPatched(f"{problem}; the disk has no room to set {size} bytes of later records aside")

    async def _valid_batches(
        self, partition: Partition, damage: Damage, offset: Offset
    ) -> AsyncIterator[tuple[StoredSegment, LocatedBatch]]:
        """Yield the valid batches in the log's files from `offset` on. Raises NotPatched or Outdated."""
        log = partition.log
        while True:
            segment = stored_segment_at(log, offset)
            try:
                async for finding in in_steps(self._replicas.cold_reads, segment.survey(survey_start(log, segment, offset))):
                    if isinstance(finding, LocatedBatch) and finding.header.next_offset > offset:
                        yield segment, finding
            except StorageError as error:
                raise NotPatched(str(error)) from error
            _check_current(partition, damage)
            if not segment.is_end_known:
                return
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


def _answered(is_intact: bool | None, problem: str) -> bool:
    """Return the leader's answer. Raise NotPatched if there is none, because that does not show that it lacks records."""
    if is_intact is None:
        raise NotPatched(problem)
    return is_intact


def _last_record_of(batch: LocatedBatch) -> CommittedRecord:
    return CommittedRecord(batch.header.leader_epoch, batch.header.next_offset - 1)


def _check_current(partition: Partition, damage: Damage) -> None:
    """Raise Outdated if the partition was closed, or its damage has changed."""
    if partition.status.is_retired or partition.damage != damage:
        raise Outdated
