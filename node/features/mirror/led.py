"""One mirrored partition that this node leads: its copy, its failures, its lag, and what it reports to the controller.

A copy has no stored position: it continues at the end of its log. So after each error and each change of leader, it first checks
that the source's log still continues its own. `copier.py` sends the requests, and `partitions/mirroring.py` compares the batches.

Example: the copy ends at offset 10, and its last batch is [5-9]. It was copied in the source's leader epoch 3. Then the source
elects a leader with epoch 4. The topic is compacted, and the source has already removed the offsets 12-14:

    copy before    [0-4] [5-9]
    source         [0-4] [5-9] [10-11]                [15-19]
    copy after     [0-4] [5-9] [10-11] [filler 12-14] [15-19]

1. The next fetch fails. `LedCopy.fail` drops the route, and `LedCopy.set_source_leader` gets the new one from the source's
   metadata.
2. The copier requests the end of epoch 3 (KIP-320), and passes it to `LedCopy.on_epoch_end`. An end of 10 or more is fine.
   An end of 8 would mean that the source has lost the copied offsets 8 and 9: the partition has diverged.
3. `LedCopy.report` reports epoch 4 to the controller. Fetching resumes when the metadata has it.
4. The fetch begins at offset 5, not 10. If the source's batch [5-9] has the same CRC as ours, the later batches are appended,
   with a filler for the gap. If it differs, and compaction does not explain that, the partition has diverged.
5. The next fetch begins at 20, without a comparison.

A partition that has diverged stops. The controller records that, because the source may later delete the evidence.
"""

import logging
import math
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

from quorumlog.host.ports import Clock
from quorumlog.metadata.configs.mirror import ENDED, state_of
from quorumlog.metadata.image import Endpoint, Image
from quorumlog.metadata.internal_topics import SCHEMAS_TOPIC
from quorumlog.metadata.requests import MirrorReport
from quorumlog.partitions.log.scan import DamagedBatch
from quorumlog.partitions.mirroring import ABSENCE_MS_MIN, MirrorDiverged, MirrorStopped, PartitionMirror, SourceBehind
from quorumlog.partitions.partition import Partition
from quorumlog.wire import reports
from quorumlog.wire.batches import BatchError
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import LeaderEpoch, Offset

from ...leading.partition_tasks import PartitionTask
from ...leading.scan import Scans
from ...leading.write import Writes
from .schema_ids import id_skipping_batch
from .source import SourceError

logger = logging.getLogger(__name__)

FAILURES = (SourceError, MirrorStopped, ClusterError, BatchError, DamagedBatch)
RETRY_S = 0.25  # the pause after a failure
STOPPED_RETRY_S = 2.0  # the pause until a stopped partition is compared again
MISSING_RECORDS_GRACE_S = 10.0  # a source that lacks copied records counts as failing for this long; then the partition stops
FRESH_S = 3.0  # a copy that had all records this recently has no lag
COMMITS_MAX = 1_000  # commit markers that are remembered for the report of a failover


class SourceLeader(NamedTuple):
    """The address and the leader epoch of a partition's leader in the source cluster."""

    endpoint: Endpoint
    leader_epoch: LeaderEpoch


class CopiedCommit(NamedTuple):
    """A transaction's commit marker that was copied from the source, remembered for the report of a failover."""

    copied_at: float
    producer_id: int  # -1: stands for unknown transactions before `offset`
    offset: Offset


class AppliedCut(NamedTuple):
    """The last cut in one partition, with what was known of the source when it was applied."""

    cut_id: str
    end: Offset
    source_start: Offset
    checked_at: float | None


class LedCopy(PartitionTask):
    """The state of one mirrored partition on its leader: its route to the source, its progress and its failures.

    It lives for one leader epoch.
    """

    def __init__(self, partition: Partition, image: Image, clock: Clock, on_committed: Callable[[str], None]) -> None:
        """Create the state from the partition and the metadata. `on_committed` gets the mirror's name at each commit.

        The `clock` must be the one that appends use, because they measure the copy's lag from its readings.
        """
        mirrored = image.mirrored[partition.tp.topic]
        self.partition = partition
        self.leader_epoch = partition.leader_epoch
        self._clock = clock
        self.mirror = mirrored.mirror
        self.source_id = mirrored.source_id
        # When the copy last had all records, as the controller has recorded it.
        self._recorded_ms = mirrored.caught_up_at(partition.tp.partition)
        self.copy = PartitionMirror(
            partition, self._recorded_ms if self._recorded_ms and partition.log_end_offset else clock.wall_ms()
        )
        self.route: SourceLeader | None = None  # None until the source's leader is known, and after each failure
        self.stop: str | None = None  # why the partition has stopped, as the controller has recorded it
        self.divergence: str | None = None  # the reason for a stop that was found here, and is not recorded yet
        # The first offset of the last append. The next fetch waits until the high watermark has reached it.
        self.awaited_offset: Offset = 0
        forgets_quickly = partition.is_compacted and partition.config.delete_retention_ms < ABSENCE_MS_MIN
        # Below this offset the copy may lack a tombstone or a marker, so the verifier must compare it. 0: not suspect.
        self.suspect_below: Offset = partition.log_end_offset if forgets_quickly else 0
        self.verified_offset: Offset = 0  # the records below have been compared with the source's
        self._ended_at: Offset | None = None  # the offset after the batches that end the mirror, once they are appended
        self._failure: tuple[str, str] | None = None  # a state and its reason
        self._retry_at = 0.0
        self._lacking_since: float | None = None  # since when the source has lacked copied records
        self._checked_at: float | None = None  # when the last fetch was sent that agreed with the source
        self._led_since_ms = clock.wall_ms()
        self._on_committed = on_committed
        self._is_led = True
        self._copied_end: Offset = 0  # at the mirror's end: the records below are the source's; 0 if that is not known
        self._checked_epoch = -1  # the source's last leader epoch whose log was found to continue the copy
        self.complete_at = -math.inf  # all that the source had at this time is committed here
        # An end offset of the source, and the time of its fetch, which becomes `complete_at` once that offset is committed.
        self._goal: tuple[Offset, float] | None = None
        may_have_deletions = partition.is_compacted and partition.log_end_offset > 0
        may_have_commits = partition.known_producers() or partition.has_delayed_records or may_have_deletions
        unknown_commits = [CopiedCommit(clock.now(), -1, partition.log_end_offset)] if may_have_commits else []
        self._unseen: list[CopiedCommit] = []  # stands for markers that the source had removed before they could be copied
        self._commits = deque(unknown_commits, COMMITS_MAX)
        self._commits_end = partition.log_end_offset  # the log has no commit marker from this offset on
        self._cut: AppliedCut | None = None
        self._followed_at: float | None = None  # like `_checked_at`, for the last fetch whose log start is not withheld
        self.on_recorded(image)

    def wake(self) -> None:
        self._note_commit()
        self._on_committed(self.mirror)

    def close(self) -> None:
        self._is_led = False

    @property
    def is_due(self) -> bool:
        """Whether the partition should be fetched: it is not stopped, ending, damaged or waiting for a retry.

        The copier also waits until the earlier batches are committed.
        """
        is_stopped = self.stop is not None or self.divergence is not None or self.is_ending
        return not is_stopped and self._is_led and self.partition.damage is None and self._clock.now() >= self._retry_at

    @property
    def is_stopped(self) -> bool:
        return self._state()[0] == "stopped"

    @property
    def is_copying(self) -> bool:
        """Whether the copy is running: its last fetch agreed with the source, and it has not failed, stopped or ended since."""
        return self._state()[0] == "copying" and self._is_led and not self.is_ending

    @property
    def is_epoch_recorded(self) -> bool:
        """Whether the controller has recorded the source's current leader epoch, or none needs to be recorded.

        Nothing is copied from a new leader of the source until then, because the next check for truncation needs that epoch.
        """
        return self.route is None or self.route.leader_epoch in (-1, self.source_epoch)

    @property
    def needs_epoch_check(self) -> bool:
        """Whether the source has a new leader epoch whose log was not yet checked for truncation (KIP-320)."""
        if self.route is None or self.is_epoch_recorded:
            return False
        return self.route.leader_epoch != self._checked_epoch or self._checked_epoch < self.source_epoch

    def on_epoch_end(self, end: Offset) -> None:
        """Check that the source's new leader still has all copied records, and raise MirrorStopped if it does not.

        `end` is where the recorded leader epoch ends in the new leader's log, or -1 if that is not known.
        """
        assert self.route is not None
        if (epoch := self.route.leader_epoch) < self.source_epoch:
            raise SourceBehind(f"the source has leader epoch {epoch}, and had {self.source_epoch}: its topic was created again")
        self.copy.check_epoch(self.source_epoch, end)
        self._checked_epoch = epoch

    def set_source_leader(self, route: SourceLeader | None) -> None:
        """Set the source's leader to fetch from, or None to look it up again.

        If the route changes, the next fetch compares the last copied batch with the source's.
        """
        if route != self.route:
            self.copy.require_comparison()
        self.route = route

    def on_recorded(self, image: Image) -> None:
        """Adopt what the controller has recorded for this partition, such as a stop, the source's epoch or the mirror's end."""
        topic, index = self.partition.tp
        mirrored = image.mirrored[topic]
        self.is_ending = state_of(image, self.mirror, topic) == ENDED
        self.source_epoch = mirrored.source_epoch(index)
        self._is_recorded_as_beginning = index in mirrored.beginning
        self.copy.is_beginning = self._is_recorded_as_beginning and self.complete_at == -math.inf
        stop = next((entry.reason for entry in mirrored.stops if entry.partition == index), None)
        self._recorded_ms = mirrored.caught_up_at(index)
        if self.stop is not None and stop is None:  # an operator has resumed the mirror, and accepts what may be missing
            self._failure = None
            self.copy.caught_up_ms = self._clock.wall_ms()
        if stop is not None:
            self.divergence = None
        self.stop = stop

    async def end(self, writes: Writes, scans: Scans) -> bool:
        """Append, once, the batches that end the mirror in this partition, and return whether they are committed.

        They abort the open transactions, and make all replicas forget the source's producers. `_schemas` also skips ids.
        """
        if self._ended_at is None:
            try:
                has_schemas = self.partition.tp == (SCHEMAS_TOPIC, 0)
                last_batches = [await id_skipping_batch(self.partition, scans, self._clock.wall_ms())] if has_schemas else []
                if not self._is_led:
                    return False
                appended = writes.write_decided(self.partition, partial(self.copy.end, *last_batches))
            except (ClusterError, BatchError) as error:
                self.fail(error)
                return False
            # It is not known where a copy that has diverged last agreed with its source.
            self._copied_end = 0 if self.stop or self.divergence else appended.base_offset
            self._ended_at = appended.last_offset + 1
        return self.partition.high_watermark >= self._ended_at

    def report(self, *, has_ended: bool) -> MirrorReport | None:
        """Return a report of the partition's state that the controller has not recorded yet, or None if nothing is new.

        A compacted copy also reports now and then when it last had all records, because its next leader must know how long it has
        lagged.
        """
        partition = self.partition
        caught_up_ms = self.copy.caught_up_ms
        interval_ms = max(partition.config.delete_retention_ms, ABSENCE_MS_MIN) // 4
        is_newer = partition.is_compacted and self.is_copying and caught_up_ms - self._recorded_ms > interval_ms
        epoch = self._checked_epoch if self._checked_epoch > self.source_epoch else None
        has_caught_up = self._is_recorded_as_beginning and not self.copy.is_beginning
        if not (has_ended or is_newer or self.divergence or has_caught_up) and epoch is None:
            return None
        return MirrorReport(
            partition.tp.partition,
            self.leader_epoch,
            stop=self.divergence,
            caught_up_ms=caught_up_ms if is_newer else 0,
            has_ended=has_ended,
            source_epoch=epoch,
            has_caught_up=has_caught_up,
            copied_end=self._copied_end,
        )

    def on_fetched(self, requested_at: float) -> None:
        """Record a successful fetch that was sent at `requested_at`: clear the failure, and track commits and progress.

        Does nothing while the comparison with the source is still pending.
        """
        if not self.copy.is_compared:
            return
        if self._failure is not None:
            logger.info("mirror %s: %s is copied again", self.mirror, self.partition.tp)
        self._failure = None
        self._lacking_since = None
        self._checked_at = requested_at
        if not self.copy.is_start_withheld:
            self._followed_at = requested_at
        self._note_markers()
        if self.copy.is_suspect:
            self.suspect_below = self.copy.end_offset
            self.copy.is_suspect = False
        if self._goal is None or self._goal[0] == self.copy.source_end:
            self._goal = self.copy.source_end, requested_at
        self._note_commit()

    def _note_markers(self) -> None:
        """Remember the commit markers of the last append."""
        for marker in self.copy.commits:
            self._commits.append(CopiedCommit(self._clock.now(), marker.producer_id, marker.base_offset))
            self._commits_end = marker.next_offset
        self._note_unseen()

    def _note_unseen(self) -> None:
        """Remember an unknown commit if the source may have removed transaction markers before they were copied.

        A delayed record or a tombstone outlasts its marker, and nothing shows what a removed offset contained.
        """
        partition = self.partition
        copy = self.copy
        now = self._clock.now()
        may_skip = self.complete_at == -math.inf or copy.is_suspect
        may_have_expired = may_skip or 1000 * (now - self.complete_at) > partition.config.delete_retention_ms
        if may_skip and partition.has_delayed_records and (copy.source_start or partition.is_compacted):
            self._unseen = [CopiedCommit(now, -1, partition.log_end_offset)]
        elif may_have_expired and copy.removed_to > (0 if partition.is_compacted else copy.source_start):
            self._unseen = [CopiedCommit(now, -1, copy.removed_to)]

    def _note_commit(self) -> None:
        """Advance `complete_at` if the high watermark has reached the source's end offset of an earlier fetch."""
        if self._goal is not None and self.partition.high_watermark >= self._goal[0]:
            self.complete_at = self._goal[1]
            self._goal = None
            self.copy.is_beginning = False

    def fail(self, error: Exception) -> None:
        """Record an error from FAILURES, and mark the partition as failing or stopped.

        The partition is retried after a pause, with fresh metadata, unless it has diverged.
        """
        if isinstance(error, DamagedBatch):
            self.partition.status.note_corruption(error)
        is_stop = isinstance(error, MirrorStopped)
        if isinstance(error, SourceBehind):
            self._lacking_since = self._clock.now() if self._lacking_since is None else self._lacking_since
            is_stop = self._clock.now() - self._lacking_since >= MISSING_RECORDS_GRACE_S
        failure = "stopped" if is_stop else "failing", str(error)
        if not isinstance(error, MirrorStopped) and self._failure is not None and self._failure[0] == "stopped":
            failure = self._failure  # the source may have died since, and the report of the failover needs the first cause
        if failure != self._failure:
            level = logging.ERROR if is_stop else logging.DEBUG
            logger.log(level, "mirror %s: %s is %s: %s", self.mirror, self.partition.tp, *failure)
        if isinstance(error, MirrorDiverged):
            self.divergence = str(error)
        self._failure, self._retry_at = failure, self._clock.now() + (STOPPED_RETRY_S if is_stop else RETRY_S)
        self.set_source_leader(None)

    # --- cuts

    @property
    def cut_id(self) -> str | None:
        """The id of the last cut, or None if the log may have a commit beyond it."""
        if self._cut is None or self.copy.withheld.cut is None or self._commits_end > self._cut.end:
            return None
        return self._cut.cut_id

    def move_cut(self, cut_id: str, end: Offset) -> None:
        """Allow the commit markers below `end` into the log."""
        self.copy.withheld.cut = end
        if self._cut is not None:  # the new cut was requested after the previous one was applied
            self.copy.start_before_cut = max(self.copy.start_before_cut, self._cut.source_start)
            if self.copy.is_start_withheld:
                self._followed_at = self._cut.checked_at
        self._cut = AppliedCut(cut_id, end, self.copy.source_start, self._checked_at)

    def append_released(self, writes: Writes) -> bool:
        """Append some of the withheld batches that the cut allows, and return whether there were any."""
        if self.is_ending or not self._is_led:
            return False
        try:
            if not self.copy.withheld.appendable():
                return False
            writes.write_decided(self.partition, self.copy.append_released)  # their space was reserved when they were fetched
        except FAILURES as error:
            self.fail(error)
            return False
        self._note_markers()
        return True

    def has_committed(self, end: Offset) -> bool:
        """Return whether the source's records below `end` are committed here."""
        if self.is_ending or not self._is_led or (end > 0 and self._checked_at is None):
            return False
        return 0 <= end <= self.copy.fetched_end and self.partition.high_watermark >= min(end, self.copy.end_offset)

    # --- for operators

    @property
    def lag_records(self) -> int:
        """The number of the source's offsets that are not committed here yet; -1 if the source's end is not known."""
        return -1 if self.copy.source_end < 0 else max(0, self.copy.source_end - self.partition.high_watermark)

    @property
    def lag_ms(self) -> int:
        """The time for which the source may have had records that are missing here; 0 if the copy is up to date."""
        if self.lag_records == 0 and self._checked_at is not None and self._clock.now() - self._checked_at < FRESH_S:
            return 0
        return max(0, self._clock.wall_ms() - max(self._led_since_ms, self.copy.caught_up_ms))

    def described(self, *, is_paused: bool) -> reports.MirrorProgressReport:
        """Return the partition's state, offsets and lag, as the mirror's report shows them to operators."""
        state, reason = self._state()
        if state != "stopped" and (self.is_ending or is_paused):
            state = "ending" if self.is_ending else "paused"
        return reports.MirrorProgressReport(
            *self.partition.tp,
            state=state,
            reason=reason,
            high_watermark=self.partition.high_watermark,
            source_end=self.copy.source_end,
            lag_records=self.lag_records,
            lag_ms=self.lag_ms,
            checked_ms_ago=None if self._followed_at is None else round(1000 * (self._clock.now() - self._followed_at)),
            open_transactions=self.partition.open_transaction_count,
            complete_ms_ago=None if self.complete_at == -math.inf else math.ceil(1000 * (self._clock.now() - self.complete_at)),
        )

    def transactions(self, since: float) -> Iterator[reports.TransactionPart]:
        """Yield the partition's open transactions, and those whose commits were copied since the monotonic time `since`.

        An item with the producer id -1 means that the transactions before its offset are not known.
        """
        partition = self.partition
        commits = [commit for commit in self._commits if commit.copied_at >= since]
        if len(commits) == COMMITS_MAX and commits[0].producer_id >= 0:
            commits.insert(0, commits[0]._replace(producer_id=-1))
        commits += (commit for commit in self._unseen if commit.copied_at >= since)
        yield from (reports.TransactionPart(commit.producer_id, *partition.tp, commit.offset, False) for commit in commits)
        for producer_id, _ in partition.known_producers():
            if (start := partition.transaction_start(producer_id)) is not None:
                yield reports.TransactionPart(producer_id, *partition.tp, start, True)

    def _state(self) -> tuple[str, str | None]:
        """Return the state of the copy (starting, copying, failing or stopped), and the reason for a failure or a stop."""
        if (stop := self.stop or self.divergence) is not None:
            return "stopped", stop
        return self._failure or ("starting" if self._checked_at is None else "copying", None)
