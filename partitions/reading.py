"""Reading a partition: records for consumers and followers, and offsets found by leader epoch or by time."""

from collections.abc import Callable
from functools import partial

from quorumlog.host.ports import Buffer
from quorumlog.wire.batches import is_plain
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch, Offset

from .delays.index import without_entries
from .log.epochs import EpochEnd
from .log.log import Log
from .log.residence import PrefetchedRanges
from .log.scan import DamagedBatch
from .log.timestamps import SegmentsChanged, Steps, TimedOffset, TimeSearch
from .producers.aborted import AbortedTransaction
from .remote.reading import TieredTimeSearch, epoch_end, read_remote
from .remote.tier import Tier
from .replication.replica import ReplicaCore
from .results import Batches, CacheMiss, DivergingEpoch, ReadResult, ReplicaRole
from .settings import PartitionSettings
from .status import ReplicaStatus


class PartitionReader:
    """The read path of one partition: it returns batches, and finds offsets by leader epoch or by time.

    The partition owns it.
    """

    def __init__(self, status: ReplicaStatus, log: Log, replica: ReplicaCore, settings: PartitionSettings, tier: Tier) -> None:
        self._status = status
        self._log = log
        self._replica = replica
        self._settings = settings
        self._tier = tier

    def read(
        self,
        offset: Offset,
        *,
        max_bytes: int,
        isolation_committed: bool = False,
        current_leader_epoch: LeaderEpoch = -1,
        last_fetched_epoch: LeaderEpoch = -1,
        up_to_end: bool = False,
        from_follower: bool = False,
        with_entries: bool = False,
        prefetched: PrefetchedRanges | None = None,
    ) -> ReadResult:
        """Read whole batches, from the one that contains `offset` up to the high watermark. Raises ClusterError.

            isolation_committed   stop at the last stable offset, and list the aborted transactions
            up_to_end             read up to the log end offset, as a follower does
            last_fetched_epoch    if the reader's log has diverged from this one, return where (KIP-595)
            from_follower         an in-sync follower may serve the read too (KIP-392)
            with_entries          return the entries of delayed records; otherwise a consumer gets empty batches for them
            prefetched            do not wait for the disk, but return a cache `miss`

        A read never waits for the object store.
        """
        status = self._status
        log = self._log
        if from_follower and status.role is ReplicaRole.FOLLOWER:
            self._check_serves_as_follower(offset, current_leader_epoch)
            status.on_consumed()
        else:
            status.check_leads(current_leader_epoch)
            if last_fetched_epoch >= 0:
                status.check_knows_log_end()
                if (diverging := log.divergence(last_fetched_epoch, offset)) is not None:
                    return self._result([], 0, offset, diverging)
        start_offset = log.start_offset if up_to_end or self._tier.recorded is None else self._tier.start_offset
        if not start_offset <= offset <= log.end_offset:
            if offset > log.end_offset:
                status.check_knows_log_end()
            raise ClusterError(
                ErrorCode.offset_out_of_range,
                f"{status.tp}: offset {offset} is out of range; the log has {start_offset} to {log.end_offset}",
            )
        limit = log.end_offset if up_to_end else self._readable_end(isolation_committed)
        if max_bytes <= 0 or offset >= limit:
            if up_to_end and offset >= limit:
                status.check_undamaged()
            return self._result([], 0, offset, None)
        if offset < log.start_offset:
            batches, aborted = read_remote(self._tier, log, offset, limit=limit, max_bytes=max_bytes, prefetched=prefetched)
            return self._result_of(batches if with_entries else _without_entries(batches), aborted if isolation_committed else ())
        try:
            miss = self._missing_aborts(offset, prefetched) if prefetched and isolation_committed else None
            batches = (
                Batches([], 0, offset, miss)
                if miss
                else log.read(offset, limit=limit, max_bytes=max_bytes, prefetched=prefetched)
            )
        except DamagedBatch as damaged:
            raise status.note_corruption(damaged) from damaged
        if offset <= log.derived.entries.newest and not (up_to_end or with_entries):
            batches = _without_entries(batches)
        aborted = self.aborted_between(offset, batches.next_offset) if isolation_committed and batches.size else ()
        return self._result_of(batches, aborted)

    def read_tail(
        self,
        offset: Offset,
        *,
        max_bytes: int,
        leader_epoch: LeaderEpoch,
        last_fetched_epoch: LeaderEpoch,
        isolation_committed: bool,
    ) -> ReadResult | None:
        """Return all that a consumer at `offset` may read, if that is nothing, or only plain batches that are in memory.

        Raises ClusterError unless this node leads in `leader_epoch`. Returns None in every other case, including other errors,
        for which the caller needs `read`. The epochs are those of the consumer's request, or -1.
        """
        log = self._log
        self._status.check_leads(leader_epoch)
        is_usual = (
            self._status.damage is None
            and not self._replica.may_be_incomplete
            and last_fetched_epoch in (-1, log.epochs.latest)
            and log.start_offset <= offset <= log.end_offset
        )
        if not is_usual:
            return None
        result = self._result([], 0, offset, None)
        limit = result.last_stable_offset if isolation_committed else result.high_watermark
        if offset >= limit:
            return result
        unwritten_from = log.active.unwritten_from
        if unwritten_from is None or offset < unwritten_from:
            return None
        result.buffers, result.size, result.next_offset = log.active.read_unwritten(offset, limit, max_bytes)
        is_whole = result.next_offset == limit and result.size <= max_bytes
        return result if is_whole and all(map(is_plain, result.buffers)) else None

    def read_stored(self, offset: Offset, *, end: Offset, max_bytes: int, prefetched: PrefetchedRanges) -> ReadResult:
        """Read the local batches from `offset` up to `end` exactly as they are stored, committed or not.

        The caller checks the role and the log start offset. An invalid first batch is noted for the repair, and raises
        ClusterError.
        """
        try:
            return self._result_of(self._log.read(offset, limit=end, max_bytes=max_bytes, prefetched=prefetched), ())
        except DamagedBatch as damaged:
            raise self._status.note_corruption(damaged) from damaged

    def watermarks(self) -> ReadResult:
        """Return a result without records that has the current high watermark, last stable offset and log start offset."""
        return self._result([], 0, self._log.start_offset, None)

    def aborted_between(self, start: int, end: int) -> tuple[AbortedTransaction, ...]:
        """Return the aborted transactions that may have records from `start` to below `end`, in the order in which they ended."""
        return tuple(self._log.aborted.between(start, end))

    def offset_for_leader_epoch(self, epoch: LeaderEpoch, current_leader_epoch: LeaderEpoch = -1) -> EpochEnd:
        """Return the greatest known leader epoch that is not above `epoch`, with its end offset. Raises ClusterError.

        The result is (-1, -1) if `epoch` is negative or has not begun. The epochs in the object store count, too. Only an
        undamaged leader answers.
        """
        status = self._status
        log = self._log
        status.check_client_epoch(current_leader_epoch)
        status.check_leads()
        status.check_knows_log_end()
        if epoch > self._replica.leader_epoch or epoch < 0:
            return EpochEnd(-1, -1)
        if epoch == self._replica.leader_epoch:
            return EpochEnd(epoch, log.end_offset)
        return epoch_end(self._tier, log, epoch)

    def search_time(self, timestamp_ms: int, *, isolation_committed: bool = False) -> Steps[TimedOffset | None]:
        """Return a generator that finds the first committed record whose timestamp is at least `timestamp_ms`, or None.

        It yields blocking calls and cache misses. The caller runs or awaits each, and sends the result back.
        """
        return self._search(lambda search: search.first_at(timestamp_ms), isolation_committed)

    def search_max_time(self, *, isolation_committed: bool = False) -> Steps[TimedOffset]:
        """Return a generator that finds the committed record with the greatest timestamp, or (-1, -1) if there is none.

        It yields blocking calls and cache misses. The caller runs or awaits each, and sends the result back.
        """
        return self._search(lambda search: search.greatest(), isolation_committed)

    def epoch_at(self, offset: Offset) -> LeaderEpoch:
        """Return the leader epoch of the record at `offset`, or the current epoch if the log has no epoch for that offset.

        Below the local log, the epoch comes from the manifest of the remote log. It is -1 if that is not loaded or lacks the
        offset.
        """
        epoch = self._log.epochs.epoch_at(offset)
        manifest = self._tier.manifest
        if epoch < 0 and offset < self._log.start_offset:  # -1 until the manifest is loaded: clients then validate nothing
            return -1 if manifest is None else manifest.epoch_at(offset)
        return epoch if epoch >= 0 else self._replica.leader_epoch

    # --- inside

    def _search[T](self, find: Callable[[TimeSearch], Steps[T]], isolation_committed: bool) -> Steps[T]:
        """Run a search by time on the leader, and restart it whenever segments are removed meanwhile."""
        check = partial(self._status.check_leads, self._replica.leader_epoch)  # within its epoch, a leader truncates nothing
        check()
        while True:
            limit = self._readable_end(isolation_committed)
            bytes_max = self._settings.decompressed_bytes_max
            search = partial(TieredTimeSearch, self._tier) if self._tier.start_offset < self._log.start_offset else TimeSearch
            try:
                return (yield from find(search(self._log, limit=limit, decompressed_bytes_max=bytes_max, check=check)))
            except SegmentsChanged:
                continue
            except DamagedBatch as damaged:
                raise self._status.note_corruption(damaged) from damaged

    def _missing_aborts(self, offset: Offset, prefetched: PrefetchedRanges) -> CacheMiss | None:
        """Return a cache miss if the aborted transactions from `offset` on must be prefetched from the store."""
        log = self._log
        if offset > log.aborted.newest:
            return None
        return prefetched.missing_keys(log.store, log.keys.aborted(offset), log.keys.aborted(log.aborted.newest))

    def _readable_end(self, isolation_committed: bool) -> Offset:
        high_watermark = self._replica.high_watermark
        return self._log.last_stable_offset(high_watermark) if isolation_committed else high_watermark

    def _check_serves_as_follower(self, offset: Offset, leader_epoch: LeaderEpoch) -> None:
        """Raise ClusterError unless this follower may serve a consumer at `offset`.

        It must be undamaged and in the ISR, and the leader must have found its log to be a prefix of its own: until then, it may
        have records that an unclean election dropped. The offset must not be beyond its log, or only in the object store.
        """
        status = self._status
        if leader_epoch >= 0:
            status.check_epoch(leader_epoch)
        status.check_undamaged()
        if not status.is_matched or status.node_id not in self._replica.isr:
            raise ClusterError(
                ErrorCode.not_leader_or_follower,
                f"{status.tp}: node {status.node_id} is not in sync with its leader, node {status.leader_id}",
            )
        if offset < self._log.start_offset and (self._settings.has_object_store or self._tier.recorded is not None):
            # Also without a remote log: the leader's local start may arrive before the metadata that allows it.
            raise ClusterError(ErrorCode.not_leader_or_follower, f"{status.tp}: only the leader reads from the object store")
        if offset > self._log.end_offset:  # the leader may have it: no reason for the consumer to reset its offset
            raise ClusterError(
                ErrorCode.offset_not_available,
                f"{status.tp}: offset {offset} is not available yet; this follower's log ends at {self._log.end_offset}",
            )

    def _result_of(self, batches: Batches, aborted: tuple[AbortedTransaction, ...]) -> ReadResult:
        result = self._result(batches.buffers, batches.size, batches.next_offset, None, aborted)
        result.miss = batches.miss
        return result

    def _result(
        self,
        buffers: list[Buffer],
        size: int,
        next_offset: Offset,
        diverging: DivergingEpoch | None,
        aborted: tuple[AbortedTransaction, ...] = (),
    ) -> ReadResult:
        high_watermark = self._replica.high_watermark
        stable = self._log.last_stable_offset(high_watermark)
        start_offset = self._log.start_offset if self._tier.recorded is None else self._tier.start_offset
        return ReadResult(buffers, size, next_offset, high_watermark, stable, start_offset, diverging, aborted)


def _without_entries(batches: Batches) -> Batches:
    """Replace the entries of delayed records with empty batches."""
    buffers = without_entries(batches.buffers)
    return batches._replace(buffers=buffers, size=sum(map(len, buffers)))
