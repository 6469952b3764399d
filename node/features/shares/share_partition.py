"""The deliveries of one share group in one partition that this node leads, with their timer and their stored copy (KIP-932).

    loading -> serving -> dropped

Every change is stored at the group's coordinator, and a response waits for that (`SharePartition.wait_stored`). If the state
cannot be stored, it is dropped: the waiting responses fail, and the next request loads the stored state.

Example: the way of the record at offset 7, when all earlier ones are finished and the group has a dead-letter topic.

    event                     method                what happens to offset 7
    member A fetches          request, on_answer    the leader takes a new lease, and loads the position: 7 is not read yet
                              take                  locked by A, delivery count 1
                              request, on_answer    the coordinator commits the new state; only now does A get the record
    A's lock expires          _on_timer             available again, after a backoff if the settings demand one
    member B fetches          take                  locked by B, delivery count 2; B's response waits as A's did
    either: B accepts it      acknowledge           finished: the start offset becomes 8
    or: B rejects it          acknowledge           archiving; when that is stored, `DeadLetters` appends a dead-letter record
                              on_changed            finished, once the dead-letter record is committed

If the leader fails while B has the lock, the next leader loads offset 7 as unfinished, with its delivery count. B keeps the lock
only if the group stores its locks (`ShareConfig.keeps_locks`).
"""

import asyncio
import logging
from collections import Counter, deque
from collections.abc import Callable, Sequence
from contextlib import suppress

from quorumlog.coordinators.deliveries.acknowledgments import Acknowledgment, DetailsByOffset
from quorumlog.coordinators.deliveries.acquiring import AcquisitionBudget
from quorumlog.coordinators.deliveries.deliveries import DeliveryState
from quorumlog.coordinators.deliveries.loading import deliveries_of, key_head_spans, queue_by_keys, restore_key_heads
from quorumlog.coordinators.deliveries.progress import ClockReading, truncated
from quorumlog.coordinators.deliveries.ranges import Span
from quorumlog.coordinators.deliveries.storing import StoredVersions
from quorumlog.host.ports import NEVER, Clock
from quorumlog.metadata.configs.share import ShareConfig
from quorumlog.partitions.log.residence import PrefetchedRanges
from quorumlog.partitions.partition import Partition
from quorumlog.proto import shares_pb2 as pb
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.values import Value

from ...tasks import Tasks, wait_at_most
from .reading import AcquiredRecords, ShareReader

logger = logging.getLogger(__name__)

STORE_TIMEOUT_S = 15.0  # longer than the failover of a coordinator, and shorter than a client's request
TICK_MIN_S = 0.01  # between two timer ticks, because each looks at all locks
HOLDERS_CHECKED_S = 1.0

Stored = asyncio.Future[ClusterError | None]


class ShareContext(Value, frozen=True):
    """The services and callbacks of the node that all its share partitions use."""

    clock: Clock  # the agreed one, because the next leader reads the stored times of locks and backoffs
    tasks: Tasks
    new_reader: Callable[[Partition, ShareConfig], ShareReader]
    new_lease: Callable[[], int]
    send: Callable[[SharePartition], None]  # queues the share partition's `request` for the coordinator
    write_dead_letters: Callable[[SharePartition], None]  # starts to write its dead-letter records
    wake: Callable[[SharePartition], None]  # wakes the fetches that wait for it
    note_readiness: Callable[[SharePartition], None]  # summons members if it has records to deliver
    on_dropped: Callable[[SharePartition], None]


class SharePartition:
    """The delivery state of one share group in one partition on its leader, kept in sync with the group's coordinator.

    `ShareGroupService` owns it until it is dropped.
    """

    def __init__(
        self, group_id: str, partition: Partition, config: ShareConfig, outcomes: Counter[str], context: ShareContext
    ) -> None:
        self.group_id = group_id
        self.partition = partition
        self.config = config
        self.partition_id = partition.topic_id, partition.tp.partition  # the topic id and the partition number
        self.reader = context.new_reader(partition, config)
        self.deliveries: DeliveryState | None = None  # None while loading, and after a drop
        self.has_served = False  # the load has succeeded; stays true after a drop
        self.dropped: ClusterError | None = None  # why the state was dropped; never reset
        self.dead_letter_problem = ""  # why dead-letter records cannot be written; empty if they can
        self.used_at = context.clock.now()
        self._around = context
        self._outcomes = outcomes
        # Where `latest` begins: the end of the log at the first request, not at the coordinator's response.
        self._latest = self.reader.end_offset
        self._lease = 0  # 0 until the coordinator grants one; it stores only for the newest lease
        self._storing = StoredVersions()
        self._holders_checked_at = -NEVER
        self.load_ended = asyncio.Event()
        self._unanswered_since: float | None = self.used_at  # since when a load or a change has waited for the coordinator
        self._waits: deque[tuple[int, Stored]] = (
            deque()
        )  # futures of `wait_stored`, in rising order of the version that each awaits
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = NEVER

    @property
    def bytes_ready(self) -> int:
        """An estimate of the bytes of records that a member could get now; 0 unless the deliveries are loaded."""
        return 0 if self.deliveries is None else self.reader.bytes_ready(self.deliveries)

    async def wait_loaded(self) -> DeliveryState:
        """Wait until the deliveries are loaded, and return them. Raises ClusterError if they are dropped, or at a timeout."""
        await wait_at_most(self.load_ended, STORE_TIMEOUT_S)
        if self.deliveries is None:
            error = self.dropped or not_leader_error(f"the deliveries of {self.partition.tp} are not loaded yet")
            raise ClusterError(error.code, error.message)
        return self.deliveries

    # --- requests of members

    def acquire(self, demand: AcquisitionBudget, room: int, prefetched: PrefetchedRanges) -> AcquiredRecords | None:
        """Lock available records for a fetching member, and return them in batches that fit into `room` bytes.

        Return None while the deliveries are not loaded. Raises ClusterError.
        """
        clock = self._around.clock
        self.used_at = now = clock.now()
        if self.deliveries is None:
            return None
        try:
            return self.reader.acquire(self.deliveries, demand, room, prefetched, now=now)
        finally:
            self._settle()

    def acknowledge(
        self, member_id: str, acknowledgments: Sequence[Acknowledgment], details: DetailsByOffset | None = None
    ) -> None:
        """Apply a member's acknowledgments to its locked records, and start to store the new state. Raises ClusterError."""
        if self.deliveries is None:
            raise not_loaded(self.partition)
        try:
            self.deliveries.acknowledge(member_id, acknowledgments, self._around.clock.now(), details)
        finally:
            self.on_changed()

    def extend_locks(self, member_id: str, spans: Sequence[Span], until: float) -> None:
        """Move the deadline of a member's locks in these ranges to `until`, and start to store the new state."""
        if self.deliveries is not None:
            self.deliveries.extend_locks(member_id, spans, until)
            self._settle()

    def held_by(self, member_id: str) -> int:
        """Return the number of records that a member has locked here.

        Locks inherited from an earlier leader do not count, because the client may never acknowledge them.
        """
        locks = () if self.deliveries is None else self.deliveries.locked.of(member_id)
        return sum([end - first for first, end, lock in locks if not lock.is_inherited])

    def release_inherited_locks(self, member_id: str) -> None:
        """End the locks that a member has from an earlier leader, and make their records available without a backoff."""
        if self.deliveries is not None and self.deliveries.release_inherited_locks(member_id):
            self.on_changed()

    def release(self, member_id: str) -> None:
        """End all locks of a member that is gone or cannot acknowledge. Each counts as a failed delivery."""
        if self.deliveries is not None and member_id in self.deliveries.locked.by_member:
            self.deliveries.release_all(member_id, self._around.clock.now())
            self.on_changed()

    def wait_stored(self) -> Stored:
        """Return a future that completes when the coordinator has stored the current state.

        Its result is None, or the error with which the state was dropped.
        """
        version = 0 if self.deliveries is None else self.deliveries.version
        if self._waits and self._waits[-1][0] == version:
            return self._waits[-1][1]
        future: Stored = asyncio.get_running_loop().create_future()
        if version <= self._storing.stored_version:
            future.set_result(self.dropped)
        else:
            self._waits.append((version, future))
        return future

    # --- changes

    def on_changed(self) -> None:
        """React to a change of the deliveries: schedule the follow-up work, and wake the fetches that wait for records."""
        self._settle()
        self._around.wake(self)

    def _settle(self) -> None:
        """Schedule what the current state needs: storing it, writing dead-letter records, the timer, and summoning members."""
        if (deliveries := self.deliveries) is None:
            return
        if deliveries.version > self._storing.sent_version:
            if self._unanswered_since is None:
                self._unanswered_since = self._around.clock.now()
            self._around.send(self)
        if deliveries.archiving.size:
            self._around.write_dead_letters(self)
        if deliveries.next_deadline < self._timer_at:
            self._set_timer(deliveries.next_deadline)
        self._around.note_readiness(self)

    def _set_timer(self, deadline: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer_at = deadline
        self._timer = asyncio.get_running_loop().call_later(max(TICK_MIN_S, deadline - self._around.clock.now()), self._on_timer)

    def _on_timer(self) -> None:
        """End the locks and backoffs that have expired."""
        assert self.deliveries is not None, "dropping cancels the timer"
        self._timer = None
        self._timer_at = NEVER
        self.deliveries.tick(self._around.clock.now())
        self.on_changed()

    def skip_gaps(self) -> None:
        """Advance past the markers and deleted offsets before the next record, even if no member fetches."""
        if self.deliveries is not None and self.bytes_ready:
            clock = self._around.clock
            no_demand = AcquisitionBudget("", 1, is_exact=True, has_records=True)  # with no room, no batch fits
            with suppress(ClusterError):  # the next member gets the error
                self.reader.acquire(self.deliveries, no_demand, 0, PrefetchedRanges(), now=clock.now())
            self._settle()

    def apply_config(self, config: ShareConfig) -> None:
        """Switch to the group's new settings. Drop the state instead if it is still loading, or if the ordering has changed."""
        old, self.config = self.config, config
        if self.deliveries is None or old.share_ordering != config.share_ordering:
            self.drop(not_leader_error("the settings of the group have changed"))
        else:
            self.reader.close()
            self.deliveries.require_snapshot()
            self.deliveries.config, self.reader = config, self._around.new_reader(self.partition, config)
            self.on_changed()

    def drop(self, error: ClusterError) -> None:
        """Discard the in-memory state for good, and fail the responses that wait for it with `error`."""
        if self.dropped is not None:
            return
        self.dropped = error
        self.deliveries = None
        self.reader.close()
        self.load_ended.set()
        if self._timer is not None:
            self._timer.cancel()
        while self._waits:
            self._waits.popleft()[1].set_result(error)
        self._around.on_dropped(self)

    @property
    def is_idle(self) -> bool:
        """Whether the state could be dropped without loss: it is stored, and no record is locked or archiving."""
        deliveries = self.deliveries
        if deliveries is None or deliveries.locked.size or deliveries.archiving.size:
            return False
        return deliveries.version == self._storing.stored_version

    # --- the coordinator

    def request(self) -> pb.PositionRequests.Request | None:
        """Build the next request to the coordinator: a load, a newer state to store, or only a check of the lease.

        Return None if the state is dropped, or is being built from the coordinator's response.
        """
        if self.dropped is not None or (self._lease and self.deliveries is None):
            return None
        clock = self._around.clock
        epoch = self.partition.leader_epoch
        request = pb.PositionRequests.Request(
            topic_id=self.partition_id[0].bytes, partition=self.partition_id[1], leader_epoch=epoch
        )
        if self.deliveries is None:
            request.lease = self._around.new_lease()  # a new one each time: a late request must not restore a used lease
            return request
        request.lease = self._lease
        self._storing.fill(request, self.deliveries, ClockReading(now := clock.now(), clock.wall_ms()))
        if self.config.keeps_locks and now >= self._holders_checked_at + HOLDERS_CHECKED_S:
            self._holders_checked_at = now
            request.holders.extend(self.deliveries.locked.by_member)
        return request

    def on_answer(self, request: pb.PositionRequests.Request, answer: pb.PositionAnswers.Answer) -> None:
        """Handle the coordinator's response: load the deliveries, or complete the waits for the state that is now stored.

        An error drops the state. The locks of members that the coordinator has expelled are released.
        """
        if self.dropped is not None:
            return
        if answer.error_code:
            self._on_refusal(ClusterError(ErrorCode(answer.error_code), answer.error_message))
        elif self.deliveries is None:
            self._lease = request.lease
            self._unanswered_since = None
            self._around.tasks.spawn(self._load(answer), f"load {self.partition.tp} for {self.group_id}")
        else:
            self._storing.stored_version = request.version
            self._unanswered_since = None if request.version == self.deliveries.version else self._around.clock.now()
            while self._waits and self._waits[0][0] <= request.version:
                self._waits.popleft()[1].set_result(None)
            for member_id in answer.expelled:
                self.release(member_id)

    def on_no_answer(self) -> None:
        """Resend a pending request that the coordinator did not respond to, or drop the state after `STORE_TIMEOUT_S`."""
        if self._unanswered_since is None or self.dropped is not None:
            return
        if self._around.clock.now() - self._unanswered_since < STORE_TIMEOUT_S:
            self._around.send(self)
        else:
            logger.warning("%s: the coordinator of share group %r does not answer", self.partition.tp, self.group_id)
            self.drop(ClusterError(ErrorCode.request_timed_out, f"the coordinator has not answered for {STORE_TIMEOUT_S:.0f} s"))

    def _on_refusal(self, error: ClusterError) -> None:
        """Drop the state after an error from the coordinator, with an error code that clients can recover from."""
        if error.code is ErrorCode.message_too_large:
            logger.error("%s: share group %r cannot continue: %s", self.partition.tp, self.group_id, error)
        # Clients expect only a few error codes for a partition, and treat the others as fatal.
        is_unknown = error.code in (ErrorCode.group_id_not_found, ErrorCode.unknown_topic_or_partition)
        self.drop(
            ClusterError(ErrorCode.unknown_topic_or_partition, error.message) if is_unknown else not_leader_error(error.message)
        )

    async def _load(self, answer: pb.PositionAnswers.Answer) -> None:
        """Build the deliveries from the coordinator's stored position, or new ones if it has none, and begin to serve."""
        try:
            deliveries = await (self._continued(answer.progress) if answer.HasField("progress") else self._begun(answer.is_added))
        except ClusterError as error:
            self.drop(not_leader_error(error.message))
            return
        if self.dropped is None:
            deliveries.outcomes = self._outcomes
            if not answer.HasField("progress") or answer.progress.leader_epoch < 0:  # it begins, or was reset
                deliveries.position_id = self._lease
            self.deliveries = deliveries
            self.has_served = True
            self.load_ended.set()
            self.on_changed()

    async def _begun(self, is_added: bool) -> DeliveryState:
        """Create the deliveries of a group without a stored position, starting where `share.auto.offset.reset` says.

        A partition that was added after the group began (`is_added`) starts at its beginning. With `latest`, the records that it
        got before its first reader would be lost.
        """
        if is_added:  # what retention has deleted since then is counted
            return DeliveryState(self.config, 0 if self.partition.mirror is None else self.partition.log_start_offset)
        return DeliveryState(self.config, await self.reader.first_offset(self._latest, self._around.clock.wall_ms()))

    async def _continued(self, progress: pb.Progress) -> DeliveryState:
        """Rebuild the deliveries from stored progress, truncated to this leader's log. With order by key, reread the keys."""
        clock = self._around.clock
        partition = self.partition
        # After an unclean election or a restore, offsets that were delivered may belong to other records.
        end_offset = partition.reader.offset_for_leader_epoch(progress.leader_epoch).end_offset
        progress = truncated(progress, partition.log_end_offset if end_offset < 0 else end_offset)
        deliveries = deliveries_of(progress, self.config, now=clock.now(), wall_ms=clock.wall_ms())
        deliveries.replays.take(0, min(partition.log_start_offset, progress.start_offset))
        if deliveries.order is not None:
            async for contents in self.reader.contents_with(key_head_spans(deliveries)):
                restore_key_heads(deliveries, contents)
            async for contents in self.reader.contents_with([entry[:2] for entry in deliveries.available]):
                queue_by_keys(deliveries, contents)
        return deliveries


def not_loaded(partition: Partition) -> ClusterError:
    """Return the error for an acknowledgment in a partition whose deliveries are not loaded on this node."""
    return ClusterError(ErrorCode.unknown_topic_or_partition, f"this node has delivered nothing of {partition.tp} to the group")


def not_leader_error(reason: str) -> ClusterError:
    """Return a NOT_LEADER_OR_FOLLOWER error, which makes a client refresh its metadata and retry."""
    return ClusterError(ErrorCode.not_leader_or_follower, reason)
