"""The follower's part of a partition: append what the leader sends, and truncate where the logs diverge."""

import struct
from typing import NoReturn

from quorumlog.host.ports import Buffer, WriteBatch
from quorumlog.wire.batches import BatchError
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch, Offset

from ..checks.admission import Overlap, validate_fetched_batches
from ..dedup.fetched import FetchedIds
from ..keys import is_inferred_start, put_log_start, put_uncompared_epoch, read_uncompared_epoch
from ..log.log import Log
from ..log.scan import DamagedBatch
from ..results import CommittedRecord, Damage, DivergingEpoch, EarlierProducers, FollowerPosition, ReplicaRole
from ..status import ReplicaStatus
from .replica import ReplicaCore

REPORTED_EPOCHS_MAX = 16  # in a position; records of older epochs are below the high watermark that it reports


class CommittedRecordsDiverge(Exception):
    """The leader's log differs from the follower's from `offset` on, where the follower's records may be committed."""

    def __init__(self, offset: Offset) -> None:
        super().__init__(f"the leader lacks the committed records from offset {offset} on")
        self.offset = offset


class Follower:
    """The follower's side of one partition: it appends the leader's batches, and truncates a divergent or damaged log.

    The partition owns it.
    """

    def __init__(self, status: ReplicaStatus, log: Log, replica: ReplicaCore) -> None:
        self._status = status
        self._log = log
        self._replica = replica
        self.is_start_confirmed = log.start_offset == 0  # otherwise `confirm_start` must precede the first `apply`

    def position(self) -> FollowerPosition:
        """Return the state of this log, which the follower sends to its leader in order to start fetching."""
        log = self._log
        replica = self._replica
        return FollowerPosition(
            replica.leader_epoch,
            log.end_offset,
            replica.flushed_offset,
            log.epochs.latest,
            log.durable.start_offset,
            self._lacks_producers(),
            self._last_committed(),
            () if replica.is_log_confirmed else log.epochs.newest_starts(REPORTED_EPOCHS_MAX),
        )

    def apply(
        self,
        leader_epoch: LeaderEpoch,
        data: Buffer,
        *,
        high_watermark: Offset,
        log_start_offset: Offset,
        wall_ms: int,
        event_ids: FetchedIds | None = None,
    ) -> None:
        """Append batches from the leader, and adopt its high watermark and log start offset.

        The batches must continue this log. Raises ClusterError, and then appends none. `event_ids` are those that the caller has
        already read.
        """
        status = self._status
        log = self._log
        replica = self._replica
        status.check_follows(leader_epoch)
        if not status.is_matched:
            status.on_matched()  # the leader sends records only after it has matched this log
        if data:
            view = memoryview(data)
            try:
                batches, has_gaps = validate_fetched_batches(
                    view, log.end_offset, log.start_offset, log.epochs.latest, leader_epoch, high_watermark=high_watermark
                )
            except BatchError as error:
                self._refuse(error)
            if has_gaps:
                log.allow_gaps()
            first = batches[0]
            if len(batches) == 1 and first.header.base_offset == log.end_offset and not event_ids:
                log.append((view,), first.header, wall_ms)
            else:
                log.append_run(view, batches, wall_ms, event_ids or {})
            if not status.has_fetched:
                status.on_fetched()
            replica.on_appended(log.end_offset, 0.0)
        replica.on_leader_high_watermark(high_watermark)
        if log_start_offset > log.start_offset < replica.high_watermark:
            log.raise_start(min(log_start_offset, replica.high_watermark))

    def confirm_start(self, needed_from: Offset) -> bool:
        """Check a log start that recovery has only inferred from the files against the first offset that the leader replicates.

        Return False if segments are missing; as a leader, this replica would have the others delete them, too. The lower start is
        then stored, and the caller must open the log again, so that recovery reports the gap for repair.
        """
        log = self._log
        self.is_start_confirmed = True
        if not is_inferred_start(log.store, log.keys, log.start_offset):
            return True
        has_all = log.start_offset <= needed_from
        batch = WriteBatch()
        batch.delete(log.keys.inferred_start())
        if not has_all:
            put_log_start(batch, log.keys, needed_from)
        log.store.write(batch)
        return has_all

    def note_missed_comparison(self, leader_epoch: LeaderEpoch) -> None:
        """Durably record that a leader may continue from this epoch on without having compared its log with this one.

        This log may have the last copies of committed records, so those of earlier epochs are saved before a truncation.
        """
        log = self._log
        if leader_epoch > read_uncompared_epoch(log.store, log.keys):
            batch = WriteBatch()
            put_uncompared_epoch(batch, log.keys, leader_epoch)
            log.store.write(batch)
            log.store.sync()

    def may_leader_lack_commits_of(self, epoch: LeaderEpoch) -> bool:
        """Return whether the leader may lack records that were committed in this leader epoch.

        A clean election proves that it has them all, but after an outage only together with the comparison of the logs.
        """
        precedes_missed_comparison = 0 <= epoch < read_uncompared_epoch(self._log.store, self._log.keys)
        precedes_unclean_election = 0 <= epoch < self._status.unclean_epoch
        return precedes_missed_comparison or precedes_unclean_election

    def on_diverging(self, leader_epoch: LeaderEpoch, diverging: DivergingEpoch) -> None:
        """Truncate the log to the point of divergence that the leader has reported (KIP-101, KIP-595).

        The caller then sends the new position, because several rounds may be needed; `log/epochs.py` has an example. Once batches
        were fetched in this epoch the logs match, so a late response to an older position is ignored. Raises ClusterError.

        Committed records are never truncated here. Raises CommittedRecordsDiverge; the caller must save them, and then call
        `discard_from`.
        """
        status = self._status
        log = self._log
        status.check_follows(leader_epoch)  # rule 2 in `replica.py`
        if status.has_fetched:
            return
        own_epoch, own_end = log.epochs.end_of(diverging.epoch, log.end_offset)
        offset = own_end if own_epoch != diverging.epoch else min(own_end, diverging.end_offset)
        if self._may_be_committed(max(offset, log.start_offset)):
            raise CommittedRecordsDiverge(offset)
        self.discard_from(offset)
        status.check_undamaged()

    def discard_from(self, offset: Offset) -> None:
        """Remove the records from `offset` on, even committed ones. An invalid batch on the way marks the replica as damaged."""
        log = self._log
        if offset < log.start_offset:  # the epochs of the deleted records differ from the leader's, too
            log.reset(log.start_offset)
            self._replica.on_reset(log.start_offset)
            return
        try:
            self._truncate(offset)
        except DamagedBatch as damaged:
            self._status.note_damage(damaged)

    def reset(self, leader_epoch: LeaderEpoch, offset: Offset) -> None:
        """Delete the whole log and restart it at `offset`, after the leader has responded with `OutOfRange`.

        Raises ClusterError.
        """
        self._status.check_follows(leader_epoch)
        self._log.reset(offset)
        self._replica.on_reset(offset)

    def on_earlier_producers(self, leader_epoch: LeaderEpoch, earlier: EarlierProducers) -> None:
        """Durably store the leader's snapshot of the producers whose records precede this empty log. Raises ClusterError.

        The snapshot is ignored if the log has records or producers by now, or starts at offset 0.
        """
        status = self._status
        status.check_follows(leader_epoch)
        if not self._lacks_producers():  # a late response to an older position
            return
        try:
            self._log.adopt_producers(earlier.snapshot)
        except struct.error as error:
            message = f"{status.tp}: producers from node {status.leader_id}: {error}"
            raise ClusterError(ErrorCode.corrupt_message, message) from error

    def repair(self) -> None:
        """Truncate the log at the damage, to fetch the rest again. Only for a follower that is out of the ISR.

        If that meets an earlier invalid batch, nothing below the damage is removed: the replica is then damaged from there on.
        """
        status = self._status
        assert status.damage is not None, status.tp
        assert status.role is not ReplicaRole.LEADER and status.node_id not in self._replica.isr, (status.role, self._replica.isr)
        try:
            self._log.end_before(status.damage.offset, at_damage=False)
        except DamagedBatch as damaged:
            if damaged.offset < status.damage.offset:
                status.note_damage(damaged)
                return
        self._truncate_at_damage()

    def truncate_torn_tail(self) -> None:
        """Truncate the log at an invalid end that a crash may have left unsynced, before this replica becomes the leader.

        Damage of bytes that were certainly synced is left unchanged. The controller elects a replica with such an end only if no
        other has more committed records.
        """
        if self._status.damage is not None and not self._status.damage.is_certain:
            self._truncate_at_damage()

    # --- inside

    def _may_be_committed(self, offset: Offset) -> bool:
        """Return whether this log has a record at `offset` that may be committed, although the leader lacks it.

        The high watermark lags behind the commits, most of all after a crash.
        """
        log = self._log
        if offset < self._replica.high_watermark:
            return True
        return offset < log.end_offset and self.may_leader_lack_commits_of(log.epochs.epoch_at(offset))

    def _truncate_at_damage(self) -> None:
        try:
            self._truncate(self._status.take_damage().offset, at_damage=True)
        except DamagedBatch as damaged:  # the remaining log is damaged, too
            self._status.note_damage(damaged)

    def _truncate(self, offset: Offset, *, at_damage: bool = False) -> None:
        """Truncate the log, and lower the replica's offsets to its new end, even if DamagedBatch is raised."""
        try:
            self._log.truncate(offset, at_damage=at_damage)
        finally:
            self._replica.on_truncated(self._log.end_offset)

    def _last_committed(self) -> CommittedRecord | None:
        """Return the record before the high watermark, or None if the log does not have it."""
        offset = self._replica.high_watermark - 1
        if offset < self._log.start_offset:
            return None
        return CommittedRecord(self._log.epochs.epoch_at(offset), offset)

    def _lacks_producers(self) -> bool:
        """Return whether the log is empty, starts above offset 0, and has no state of the producers of the earlier records."""
        log = self._log
        return 0 < log.start_offset == log.end_offset and not log.producers

    def _refuse(self, error: BatchError) -> NoReturn:
        """Raise the ClusterError for invalid batches from the leader. An overlap shows that this log is damaged."""
        status = self._status
        message = f"{status.tp}: fetched from node {status.leader_id}: {error}"
        if isinstance(error, Overlap):
            status.note_damage(Damage(error.offset, message))
            status.check_undamaged()
        raise ClusterError(ErrorCode.corrupt_message, message) from error
