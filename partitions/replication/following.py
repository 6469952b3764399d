"""The follower's part of a partition: append what the leader sends, and truncate where the logs diverge."""

import struct
from collections.abc import Callable
from functools import partial
from typing import NoReturn

from crc32c import crc32c

from quorumlog.host.ports import Buffer, WriteBatch
from quorumlog.wire.batches import CRC_START, LENGTH_OVERHEAD, BatchError, read_header
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch, Offset

from ..checks.admission import Overlap, validate_fetched_batches
from ..dedup.fetched import FetchedIds, fetched_ids, fetched_ids_if_small
from ..keys import is_inferred_start, put_log_start
from ..log.log import SMALL_BYTES_MAX, Log
from ..log.scan import DamagedBatch
from ..repair.health import DamageKind, Event, Health
from ..results import (
    FOLLOWER,
    CommittedRecord,
    Damage,
    DivergingEpoch,
    EarlierState,
    FollowerPosition,
    LackedState,
    Purged,
    UncomparedEpoch,
)
from ..settings import PartitionSettings
from ..status import ReplicaStatus
from . import purges
from .replica import ReplicaCore

REPORTED_EPOCHS_MAX = 16  # in a position; records of older epochs are below the high watermark that it reports

Inspected = FetchedIds | None  # what the log needs to know of the records in some batches; None if it needs nothing
Inspection = Callable[[], Inspected]  # safe to call from a worker thread


class SlowInspection(Exception):
    """Batches are too large to inspect on the event loop. The caller must run `inspection` in a thread."""

    def __init__(self, inspection: Inspection) -> None:
        self.inspection = inspection


class MustSaveRecords(Exception):
    """The leader lacks the follower's records from `offset` on, and they must be saved before they are truncated.

    Without `may_be_committed`, they are saved only as a precaution after an outage.
    """

    def __init__(self, offset: Offset, *, may_be_committed: bool) -> None:
        super().__init__(f"the leader lacks the records from offset {offset} on")
        self.offset = offset
        self.may_be_committed = may_be_committed


class Follower:
    """The follower's side of one partition: it appends the leader's batches, and truncates a divergent or damaged log.

    The partition owns it.
    """

    def __init__(self, status: ReplicaStatus, log: Log, replica: ReplicaCore, settings: PartitionSettings) -> None:
        self._status = status
        self._log = log
        self._replica = replica
        self._settings = settings
        self.is_start_confirmed = log.start_offset == 0  # otherwise `confirm_start` must precede the first `apply`
        self._lost_end: tuple[Offset, int] | None = None  # the end offset and truncation count after invalid bytes were removed

    @property
    def has_lost_end(self) -> bool:
        """Whether the log still ends where this process has truncated it at invalid bytes."""
        return self._lost_end == (self._log.end_offset, self._log.truncations)

    def position(self) -> FollowerPosition:
        """Return the state of this log, which the follower sends to its leader in order to start fetching.

        The log of a damaged replica ends where its valid batches do.
        """
        log = self._log
        replica = self._replica
        damage = self._status.damage
        is_whole = damage is None or damage.kind is DamageKind.OUTDATED or damage.offset >= log.end_offset
        end_offset = log.end_offset if damage is None or is_whole else damage.offset
        return FollowerPosition(
            replica.leader_epoch,
            end_offset,
            replica.flushed_offset,
            log.epochs.latest if is_whole else log.epochs.epoch_at(end_offset - 1),
            log.durable.start_offset,
            self._lacked_state(),
            self._last_committed(),
            () if replica.is_log_confirmed else log.epochs.newest_starts(REPORTED_EPOCHS_MAX),
            log.uncompared_epoch,
            log.compaction.copy_of,
        )

    def inspect(self, data: memoryview) -> Inspected:
        """Read from the leader's batches what `apply` and `append_live` need: the event ids, if the topic deduplicates.

        Raises SlowInspection if the batches expand too much when they are decompressed.
        """
        dedup = self._log.derived.dedup
        if dedup is None:
            return None
        bytes_max = self._settings.decompressed_bytes_max
        event_ids = fetched_ids_if_small(data, bytes_max, has_ids_alone=dedup.has_ids_alone)
        if event_ids is None:
            raise SlowInspection(partial(fetched_ids, data, bytes_max, has_ids_alone=dedup.has_ids_alone))
        return event_ids

    def apply(
        self,
        leader_epoch: LeaderEpoch,
        data: Buffer,
        *,
        high_watermark: Offset,
        log_start_offset: Offset,
        wall_ms: int,
        inspected: Inspected = None,
    ) -> None:
        """Append batches from the leader, and adopt its high watermark and log start offset.

        The batches must continue this log. Raises ClusterError, and then appends none. `inspected` is the result of `inspect`,
        without which the append decompresses the batches itself.
        """
        status = self._status
        log = self._log
        replica = self._replica
        status.check_follows(leader_epoch)
        if not status.is_matched:
            status.on_matched()  # the leader sends records only after it has matched this log
        if data:
            self._append_any(memoryview(data), high_watermark, wall_ms, inspected)
        replica.on_leader_high_watermark(high_watermark)
        if log_start_offset > log.start_offset < replica.high_watermark:
            log.raise_start(min(log_start_offset, replica.high_watermark))

    def append_live(self, data: memoryview, wall_ms: int, inspected: Inspected = None) -> None:
        """Append a batch of a round, or the batches that the leader has appended at once. Raises ClusterError.

        A leader sends rounds only after a section, so `apply` has been called in this leader epoch.
        """
        status = self._status
        log = self._log
        replica = self._replica
        if status.role is not FOLLOWER or status.damage is not None:
            status.check_follows(replica.leader_epoch)
        if len(data) <= SMALL_BYTES_MAX and not inspected and status.has_fetched:
            batch = bytes(data)
            try:
                header = read_header(batch)
            except BatchError as error:
                self._refuse(error)
            is_next = header.base_offset == log.end_offset and header.leader_epoch == replica.leader_epoch
            is_valid = header.batch_length + LENGTH_OVERHEAD == len(batch) and crc32c(batch[CRC_START:]) == header.crc
            if is_next and is_valid and log.append_if_small(batch, header, wall_ms):
                replica.on_appended(log.end_offset, 0.0)
                return
        self._append_any(data, replica.high_watermark, wall_ms, inspected)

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
        if self._log.note_uncompared_epoch(leader_epoch):
            self._log.store.sync()

    def on_uncompared_epoch(self, uncompared: UncomparedEpoch) -> None:
        """Record the leader's `uncompared_epoch`. The caller must sync the store before it sends the next position."""
        self._log.note_uncompared_epoch(uncompared.leader_epoch)

    def may_leader_lack_commits_of(self, epoch: LeaderEpoch) -> bool:
        """Return whether the leader may lack records that were committed in this leader epoch.

        A clean election proves that it has them all, but after an outage only together with the comparison of the logs.
        """
        precedes_missed_comparison = 0 <= epoch < self._log.uncompared_epoch
        precedes_unclean_election = 0 <= epoch < self._status.unclean_epoch
        return precedes_missed_comparison or precedes_unclean_election

    def on_diverging(self, leader_epoch: LeaderEpoch, diverging: DivergingEpoch) -> None:
        """Truncate the log to the point of divergence that the leader has reported (KIP-101, KIP-595).

        The caller then sends the new position, because it may need several truncations; `log/epochs.py` has an example. Once
        batches were fetched in this epoch the logs match, so a late response to an older position is ignored. Raises
        ClusterError.

        Records that may be committed, or that precede an outage, are never truncated here. Raises MustSaveRecords; the caller
        must save them, and then call `discard_from`. If they may have replaced earlier records, the whole log counts as damaged.
        """
        status = self._status
        log = self._log
        status.check_follows(leader_epoch)  # rule 2 in `replica.py`
        if status.has_fetched:
            return
        own_epoch, own_end = log.epochs.end_of(diverging.epoch, log.end_offset)
        offset = own_end if own_epoch != diverging.epoch else min(own_end, diverging.end_offset)
        first_offset = max(offset, log.start_offset)
        if log.has_gaps and log.start_offset < offset < max(self._replica.high_watermark, log.compaction.cleaned_to):
            reason = f"compaction has used the records from offset {offset} on, which its leader lacks"
            status.note_damage(Damage(log.start_offset, reason, DamageKind.OUTDATED))
            status.check_undamaged()
        if self._may_be_committed(first_offset):
            raise MustSaveRecords(offset, may_be_committed=True)
        if first_offset < log.end_offset and log.epochs.epoch_at(first_offset) < diverging.confirmed_epoch:
            raise MustSaveRecords(offset, may_be_committed=False)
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
            self._note_damage(damaged)

    def reset(self, leader_epoch: LeaderEpoch, offset: Offset) -> None:
        """Delete the whole log and restart it at `offset`, after the leader has responded with `OutOfRange`.

        Raises ClusterError.
        """
        self._status.check_follows(leader_epoch)
        self._log.reset(offset)
        self._replica.on_reset(offset)

    def on_earlier_state(self, leader_epoch: LeaderEpoch, earlier: EarlierState, wall_ms: int) -> None:
        """Adopt a page of the state that the records before this empty log have left, and store it with the last page.

        The page is ignored if the log has records or the whole part by now, or starts at offset 0. Raises ClusterError.
        """
        status = self._status
        status.check_follows(leader_epoch)
        if all(lacked.part is not earlier.part for lacked in self._lacked_state()):  # a late response to an older position
            return
        try:
            self._log.derived.transferred[earlier.part].adopt(earlier, wall_ms)
        except struct.error as error:
            message = f"{status.tp}: {earlier.part.value} from node {status.leader_id}: {error}"
            raise ClusterError(ErrorCode.corrupt_message, message) from error
        if earlier.is_last:
            self._log.save_adopted()

    def on_purged(self, leader_epoch: LeaderEpoch, purged: Purged) -> None:
        """Prepare an empty log to copy the leader's, or mark any other as damaged from its start on. Raises ClusterError."""
        status = self._status
        log = self._log
        status.check_follows(leader_epoch)
        if log.end_offset == log.start_offset:
            purges.begin_copy(log, leader_epoch, purged)
        elif log.end_offset < purged.purged_to:
            missed = f"between offsets {log.end_offset} and {purged.purged_to}"
            reason = f"it has missed deletions or ends of transactions that compaction has removed, {missed}"
            status.note_damage(Damage(log.start_offset, reason, DamageKind.OUTDATED))

    def repair(self) -> bool:
        """Truncate the log at the damage, now that the leader permits it. Return False instead if the replica is not cleared.

        If that meets an earlier invalid batch, nothing below the damage is removed: the replica is then damaged from there on.
        """
        status = self._status
        if status.health is not Health.CLEARED:
            return False
        assert status.damage is not None, status.tp
        try:
            self._log.end_before(status.damage.offset, at_damage=False)
        except DamagedBatch as damaged:
            if damaged.offset < status.damage.offset:
                self._note_damage(damaged)
                return True
        self._truncate_at(status.take_damage(Event.TRUNCATED))
        return True

    def on_elected(self) -> None:
        """Make this log usable as it is, before the replica becomes the leader, unless synced bytes are damaged.

        A torn tail is truncated. The controller elects such a replica only if no other is known to have more committed records.
        """
        status = self._status
        if status.damage is not None and status.damage.kind is DamageKind.OUTDATED:  # the election is unclean
            status.take_damage(Event.ELECTED_AS_IT_IS)
        elif status.damage is not None and not status.damage.is_certain:
            self._truncate_at(status.take_damage(Event.ELECTED_AS_IT_IS))
        purges.end_unfinished_copy(self._log)

    # --- inside

    def _append_any(self, view: memoryview, high_watermark: Offset, wall_ms: int, inspected: Inspected) -> None:
        """Check and append any number of batches, between which offsets may be missing below the leader's `high_watermark`."""
        log = self._log
        replica = self._replica
        try:
            batches, has_gaps = validate_fetched_batches(
                view, log.end_offset, log.start_offset, log.epochs.latest, replica.leader_epoch, high_watermark=high_watermark
            )
        except BatchError as error:
            self._refuse(error)
        end_offset = batches[-1].header.next_offset
        if has_gaps and not log.allows_gaps(end_offset):
            log.allow_gaps(max(end_offset, high_watermark))  # one sync for the whole copy
        first = batches[0]
        if len(batches) == 1 and first.header.base_offset == log.end_offset and not inspected:
            log.append((view,), first.header, wall_ms)
        else:
            log.append_run(view, batches, wall_ms, inspected or {})
        self._status.on_fetched()
        replica.on_appended(log.end_offset, 0.0)

    def _may_be_committed(self, offset: Offset) -> bool:
        """Return whether this log has a record at `offset` that may be committed, although the leader lacks it.

        The high watermark lags behind the commits, most of all after a crash.
        """
        log = self._log
        if offset < self._replica.high_watermark:
            return True
        return offset < log.end_offset and self.may_leader_lack_commits_of(log.epochs.epoch_at(offset))

    def _truncate_at(self, damage: Damage) -> None:
        try:
            self._truncate(damage.offset, at_damage=True)
        except DamagedBatch as damaged:  # the remaining log is damaged, too
            self._note_damage(damaged)
        else:
            self._lost_end = self._log.end_offset, self._log.truncations

    def _note_damage(self, damaged: DamagedBatch) -> None:
        kind = DamageKind.SYNCED_BYTES if self._log.ends_at_damage else DamageKind.FOUND_LATER
        self._status.note_damage(Damage(damaged.offset, damaged.reason, kind))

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

    def _lacked_state(self) -> tuple[LackedState, ...]:
        """Return what an empty log that starts above offset 0 must request from its leader. Any other log lacks nothing."""
        log = self._log
        if not 0 < log.start_offset == log.end_offset:
            return ()
        cursors = {part: state.lacked_from() for part, state in log.derived.transferred.items()}
        return tuple(LackedState(part, cursor) for part, cursor in cursors.items() if cursor is not None)

    def _refuse(self, error: BatchError) -> NoReturn:
        """Raise the ClusterError for invalid batches from the leader. An overlap shows that this log is damaged."""
        status = self._status
        message = f"{status.tp}: fetched from node {status.leader_id}: {error}"
        if isinstance(error, Overlap):
            status.note_damage(Damage(error.offset, message))
            status.check_undamaged()
        raise ClusterError(ErrorCode.corrupt_message, message) from error
