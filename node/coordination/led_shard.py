"""One partition of an internal topic that this node leads, and the shard of groups or transactions that is replayed from it.

    load:    ShardSnapshots.read, Scans.scan -> shard.replay, a slice at a time -> shard.on_loaded
    submit:  shard.<operation> -> Writes.write_decided -> replies and effects wait for the high watermark
    time:    one timer -> shard.tick -> Writes.write_decided

Nothing is awaited between a decision and its append. If the append fails, or the state is uncertain for another reason, the
shard is dropped and loaded again. Waiting requests get the error that makes the client look for the coordinator again.

The shard's state changes before its records are committed. A reply therefore waits until the high watermark reaches the log end
offset of the time of its decision, even if it only reads. For example, starting with both offsets at 10:

    event                               log end   high watermark   replies
    OffsetCommit appends one record     11        10               held until 11
    OffsetFetch reads the new offset    11        10               held until 11: a failover could still lose that offset
    the in-sync replicas have synced    11        11               `wake` releases both
    another OffsetFetch                 11        11               sent at once

If the commit takes too long, the held requests get COORDINATOR_NOT_AVAILABLE. If leadership moves, they get NOT_COORDINATOR.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Collection, Sequence
from enum import Enum
from functools import partial
from typing import Any, Protocol

from quorumlog.coordinators.results import LogRecord, ShardResult, TransactionalWriter, Waiter
from quorumlog.coordinators.snapshot import ReplayTarget, replay_part
from quorumlog.host.ports import StorageError
from quorumlog.host.sleep import sleep
from quorumlog.metadata.image import Image
from quorumlog.metadata.records import CorruptRecord
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.wire.batches import BatchError
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.wording import counted

from ..leading.leading import Leading
from ..leading.partition_tasks import PartitionTask
from ..leading.scan import ScanMode, SlowRead
from .replies import Answer, Replies
from .shard_log import batches_of, record_bytes_max, replay_batches
from .snapshots import ShardSnapshots

logger = logging.getLogger(__name__)

LOAD_BYTES = 128 << 10  # read and replayed at a time: about 10 ms, in which no other request is handled
LONG_LOAD_S = 0.1  # logged at INFO
RETRY_S = 0.5  # until the next attempt, if nothing can be logged or a shard was dropped
COMPARISON_POLL_S = 0.05  # while the leader compares the replicas' logs after an outage
PARKED_MAX_S = 3_600.0  # limits replies that wait for other requests; the members' own timeouts end them long before


class Shard(ReplayTarget, Protocol):
    """The state machine of the groups or transactions in one partition, as `LedShard` drives it.

    See `GroupShard` and `TransactionShard`.
    """

    def on_loaded(self, image: Image, now: float, wall_ms: int) -> ShardResult: ...
    def limit_records(self, bytes_max: int) -> None: ...
    @property
    def is_settled(self) -> bool: ...
    def on_image(self, image: Image, now: float, *, deleted: Collection[str]) -> ShardResult: ...
    def next_deadline(self) -> float: ...
    def tick(self, now: float, wall_ms: int, *, may_expire: bool = True) -> ShardResult: ...


class ShardState(Enum):
    LOADING = "loading"
    SERVING = "serving"
    BROKEN = "broken"  # the log cannot be replayed; another node may be able to
    GONE = "gone"  # led by another node, or deleted


class LedShard[ShardT: Shard](PartitionTask):
    """Runs the state machine of one internal partition that this node leads: it loads it, and logs what it decides.

    Replies are held back until these records are committed. A coordinator owns it as long as this node leads the partition.
    """

    def __init__(
        self,
        partition: Partition,
        leading: Leading,
        *,
        make_shard: Callable[[Image], ShardT],
        commit_timeout_s: float,
        load_later: Callable[[LedShard[ShardT]], None],
        perform: Callable[[LedShard[ShardT], Any], None] | None = None,
        snapshots: ShardSnapshots | None = None,
    ) -> None:
        self.partition = partition
        self.state = ShardState.LOADING
        self._leading = leading
        self._snapshots = snapshots
        self._clock = leading.clock
        self._cluster = leading.cluster
        self._make_shard = make_shard
        self._load_later = load_later
        self._perform = perform
        # The last image whose changes the shard has logged. A shard is replayed with it, so that it notices the later ones.
        self._logged_image = self._cluster.image
        self._is_behind = False  # it has not logged the changes of a later image
        self._deleted_topics: dict[str, None] = {}  # by these changes
        self._shard = self._new_shard()
        self._life = 0  # counts the dropped shards, so that a load notices if its shard was dropped
        self._replies = Replies(commit_timeout_s)
        self._effects: deque[tuple[int, Any]] = deque()  # each with the offset below which everything must be committed first
        self._inherited_effects = 0  # so many of these come from the load
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = float("inf")
        self._refused_since: float | None = None  # when the first request, or deadline, found that nothing can be logged

    @property
    def drop_count(self) -> int:
        """A counter that rises each time the shard is dropped. Work that began under an earlier value must stop."""
        return self._life

    @property
    def shard_in_memory(self) -> ShardT:
        """The state machine, even if it is only partly loaded. To answer a request, use `require_loaded`."""
        return self._shard

    @property
    def has_taken_over(self) -> bool:
        """Whether the shard serves, and has begun all effects that its predecessor may have left half done."""
        return self.state is ShardState.SERVING and self._inherited_effects == 0

    def require_loaded(self) -> ShardT:
        """Return the shard's state machine, for reading. Raises ClusterError if it is still loading, or no longer served here."""
        self._check_serves()
        return self._shard

    def _new_shard(self) -> ShardT:
        shard = self._make_shard(self._logged_image)
        shard.limit_records(record_bytes_max(self.partition.batch_bytes_max))
        return shard

    # --- loading

    async def load(self) -> None:
        """Replay the snapshot and the log up to its present end. While this node leads, only the shard itself appends to it."""
        if self.partition.replica.may_be_incomplete:  # its offsets and transactions could be those of an older disk
            asyncio.get_running_loop().call_later(COMPARISON_POLL_S, self._load_later, self)
            return
        life = self._life
        started = self._clock.now()
        end = self.partition.log_end_offset
        try:
            await self._replay_to(end, life)
        except (ClusterError, BatchError, CorruptRecord) as error:
            awaits_repair = isinstance(error, ClusterError) and error.code is ErrorCode.kafka_storage_error
            if self._life == life and awaits_repair:  # the other shards of this node are loaded meanwhile
                self._drop_and_reload(f"{self.partition.tp} has an invalid batch")
            elif self._life == life:
                self._on_unreadable(error)
            return
        except Exception as error:  # a bug, which must not affect the other shards
            logger.exception("%s: its records cannot be replayed", self.partition.tp)
            if self._life == life:
                self._on_unreadable(error)
            return
        if self._life != life:
            return
        self.state = ShardState.SERVING
        image = self._cluster.image
        self._apply_for(image, self._shard.on_loaded(image, self._clock.now(), self._leading.agreed_clock.stamp_ms()))
        self._inherited_effects = len(self._effects)
        took_s = self._clock.now() - started
        level = logging.INFO if took_s >= LONG_LOAD_S else logging.DEBUG
        logger.log(level, "%s: loaded its log up to offset %d in %.2f s", self.partition.tp, end, took_s)

    async def _replay_snapshot(self, life: int) -> int:
        """Replay the partition's snapshot if it has one, and return the offset from which the log must be replayed."""
        snapshot = None if self._snapshots is None else await self._snapshots.read(self.partition)
        if snapshot is None:
            return self.partition.log_start_offset
        for part in snapshot.parts:
            if self._life != life:
                break
            replay_part(part, self._shard)
            await sleep(0)
        return snapshot.origin.end_offset

    async def _replay_to(self, end: int, life: int) -> None:
        """Replay the snapshot and the log into the shard up to offset `end`. Stop early if the shard is dropped meanwhile."""
        start = await self._replay_snapshot(life)
        scan = self._leading.scans.scan(self.partition, start, end, ScanMode.STORED, read_bytes=LOAD_BYTES)
        while self._life == life:
            try:
                async for read in scan:
                    if self._life != life:
                        return
                    replay_batches(read.buffers, self._shard)
            except SlowRead:
                continue  # the scan continues where it was
            if scan.offset < end:
                raise BatchError(f"nothing can be read at offset {scan.offset}, and the log ends at {end}")
            return

    def _on_unreadable(self, error: Exception) -> None:
        logger.critical("%s cannot be replayed, what is in it has no coordinator: %s", self.partition.tp, error)
        self._drop(ShardState.BROKEN, f"{self.partition.tp} cannot be replayed")

    # --- serving

    def submit(
        self, operation: Callable[[ShardT, Waiter], ShardResult], *, logs: bool = True, keeps_floor: bool = False
    ) -> Answer:
        """Run an operation on the shard now, append its records, and return a future of its reply.

        The future is done when the records are committed. `logs` is False for an operation that appends nothing.
        `keeps_floor` is True for one that stops first on a full disk: it commits offsets, or begins a transaction. Raises
        ClusterError if the shard cannot serve.
        """
        self._check_serves()
        if keeps_floor:
            self._leading.writes.check_room(self.partition, keeps_floor=True)
        if logs:
            self._check_writable()
            self._catch_up()
        waiter, answer = self._replies.wait()
        try:
            result = operation(self._shard, waiter)
            self._apply(result)
        except ClusterError as error:
            self._refuse(waiter, error)
        except Exception:
            self._drop_and_reload("an operation failed")
            raise
        else:
            if all(reply.waiter != waiter for reply in result.replies):
                self._limit_wait(answer)
        return answer

    def _catch_up(self) -> None:
        """Pass the image to a shard that could not log its changes. Raises ClusterError if the shard is dropped by that."""
        if self._is_behind:
            self.on_image(self._cluster.image, ())
            self._check_serves()

    def _refuse(self, waiter: Waiter, error: ClusterError) -> None:
        """Reply with an error once the log is committed up to its present end, because a refusal can depend on those records.

        If the operation had already changed the state, the shard is dropped and loaded again.
        """
        self._hold(waiter, error)
        if not self._shard.is_settled:
            logger.error("%s: refused when something had been decided already: %s", self.partition.tp, error)
            self._drop_and_reload("an operation was refused half way")

    def _check_serves(self) -> None:
        if self.state is ShardState.LOADING:
            raise ClusterError(ErrorCode.coordinator_load_in_progress, f"{self.partition.tp} is being loaded")
        if self.state is not ShardState.SERVING:
            raise ClusterError(ErrorCode.not_coordinator, f"{self.partition.tp} is {self.state.value}")

    def _check_writable(self) -> None:
        """Raise ClusterError if the partition cannot take records now, and track for how long that lasts.

        Call this before a decision: if a decision cannot be logged, the whole shard is dropped.
        """
        try:
            self._check_takes_records()
        except ClusterError:
            if self._refused_since is None:
                self._refused_since = self._clock.now()
            raise
        if self._refused_since is not None:
            since, self._refused_since = self._refused_since, None
            self.on_writable_again(self._clock.now() - since)

    def on_writable_again(self, refused_s: float) -> None:
        """Handle the end of a period of `refused_s` seconds in which the partition took no records. Does nothing by default."""

    def _check_takes_records(self) -> None:
        partition = self.partition
        if partition.damage is not None:
            raise ClusterError(ErrorCode.not_coordinator, f"{partition.tp} is damaged: {partition.damage.reason}")
        if len(partition.isr) < partition.min_insync_replicas:
            raise ClusterError(
                ErrorCode.coordinator_not_available,
                f"{partition.tp} has {counted(len(partition.isr), 'replica')} in sync and needs {partition.min_insync_replicas}",
            )
        self._leading.writes.check_room(partition, keeps_floor=False)

    def _limit_wait(self, answer: Answer) -> None:
        """Fail a request whose reply is left to a later operation if it still has none after PARKED_MAX_S."""
        timeout = ClusterError(
            ErrorCode.rebalance_in_progress, f"the coordinator has not completed the request within {PARKED_MAX_S:.0f} s"
        )
        handle = asyncio.get_running_loop().call_later(
            PARKED_MAX_S, lambda: None if answer.done() else answer.set_result(timeout)
        )
        answer.add_done_callback(lambda _: handle.cancel())

    def _apply(self, result: ShardResult) -> None:
        """Log the decision, then hold its replies and effects back until it is committed."""
        if result.records and not self._log(result.records, result.writer):
            return
        for reply in result.replies:
            self._hold(reply.waiter, reply.body)
        self._effects.extend((self.partition.log_end_offset, effect) for effect in result.effects)
        self._perform_committed()
        self._arm()

    def _perform_committed(self) -> None:
        """Perform, in order, the pending effects whose records are now committed."""
        while self._effects and self._effects[0][0] <= self.partition.high_watermark:
            assert self._perform is not None, self._effects[0]
            self._inherited_effects = max(0, self._inherited_effects - 1)
            self._perform(self, self._effects.popleft()[1])

    def _log(self, records: Sequence[LogRecord], writer: TransactionalWriter | None) -> bool:
        """Append the records of a decision to the partition. If that fails, drop the shard and return False."""
        partition = self.partition
        appender = self.partition.appender
        guard = None if writer is None else writer.guard
        try:
            for batch in batches_of(
                records, wall_ms=self._leading.agreed_clock.stamp_ms(), bytes_max=partition.batch_bytes_max, writer=writer
            ):
                append = partial(appender.append, appender.inspect_internal(batch), acks=-1, guard=guard)
                self._leading.writes.write_decided(partition, append)
        except ClusterError as error:
            self._on_not_logged(error)
            return False
        return True

    def _on_not_logged(self, error: ClusterError) -> None:
        logger.error("%s: what was decided could not be logged: %s", self.partition.tp, error)
        too_large = error.code is ErrorCode.message_too_large
        self._drop_and_reload(str(error), ErrorCode.unknown_server_error if too_large else ErrorCode.not_coordinator)

    def _hold(self, waiter: Waiter, outcome: dict[str, object] | ClusterError) -> None:
        """Hold a reply back until everything that is in the log now is committed."""
        partition = self.partition
        self._replies.hold(
            waiter,
            outcome,
            end_offset=partition.log_end_offset,
            high_watermark=partition.high_watermark,
            now=self._clock.now(),
        )
        self._arm()

    # --- changes of the partition and the metadata

    def outlasts_epoch(self) -> bool:
        """Return whether the shard is kept when this node stays leader in a new epoch. Only a broken shard is replaced."""
        return self.state is not ShardState.BROKEN

    def wake(self) -> None:
        """Release the replies and effects that the high watermark has reached."""
        self._replies.release(self.partition.high_watermark)
        self._perform_committed()

    def on_image(self, image: Image, deleted: Collection[str]) -> None:
        """Pass a new image and the deleted topics to the shard. If nothing can be logged now, try again later."""
        self._is_behind = True
        self._deleted_topics |= dict.fromkeys(deleted)
        if self.state is not ShardState.SERVING:
            return  # it is loaded with the newest image
        if self._can_log():
            self._shard.limit_records(record_bytes_max(self.partition.batch_bytes_max))
            self._apply_for(image, self._shard.on_image(image, self._clock.now(), deleted=list(self._deleted_topics)))
        else:
            self.on_image_deferred(image)
            self._set_timer(min(self._timer_at, self._clock.now() + RETRY_S))

    def on_image_deferred(self, image: Image) -> None:
        """Handle an image whose changes the shard cannot log yet. Does nothing by default."""

    def _apply_for(self, image: Image, result: ShardResult) -> None:
        """Apply what the shard has decided for a new image, and note that it is up to date unless the append fails."""
        life = self._life
        self._apply(result)
        if self._life == life:
            self._logged_image = image
            self._is_behind = False
            self._deleted_topics = {}

    def close(self) -> None:
        """Drop the shard, because this node has lost the leadership of the partition."""
        self._drop(ShardState.GONE, f"{self.partition.tp} is now led by node {self.partition.leader_id}")

    def _can_log(self) -> bool:
        try:
            self._check_writable()
        except ClusterError:
            return False
        return self.partition.role is ReplicaRole.LEADER

    # --- dropping

    def _drop_and_reload(self, reason: str, code: ErrorCode = ErrorCode.not_coordinator) -> None:
        self._drop(ShardState.LOADING, reason, code)
        asyncio.get_running_loop().call_later(RETRY_S, self._load_later, self)

    def _drop(self, state: ShardState, reason: str, code: ErrorCode = ErrorCode.not_coordinator) -> None:
        """Discard the shard's state, timer and pending effects, fail all waiting requests with `code`, and enter `state`."""
        self.state = state
        self._life += 1
        self._refused_since = None
        self._effects.clear()
        self._shard = self._new_shard()
        self._replies.fail(ClusterError(code, reason))
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
            self._timer_at = float("inf")

    # --- time

    def _arm(self) -> None:
        """Set the one timer to the next deadline. A timer that fires too early only checks, and is set again."""
        if self.state is not ShardState.SERVING:
            return
        deadline = min(self._shard.next_deadline(), self._replies.next_deadline())
        if deadline < self._timer_at:
            self._set_timer(deadline)

    def _set_timer(self, deadline: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer_at = deadline
        self._timer = asyncio.get_running_loop().call_later(max(0.0, deadline - self._clock.now()), self._on_timer)

    def _on_timer(self) -> None:
        self._leading.loop_budget.run(partial(self._on_due, self._timer))

    def _on_due(self, timer: asyncio.TimerHandle | None) -> None:
        if timer is not self._timer:  # it was cancelled while this step was deferred
            return
        try:
            self._handle_deadlines()
        except StorageError as error:  # of an append: no request waits for a timer, so nothing else would stop the node
            self._leading.tasks.on_fatal(error)

    def _handle_deadlines(self) -> None:
        """Expire the replies that were not committed in time, and let the shard handle its due deadlines."""
        self._timer = None
        self._timer_at = float("inf")
        now = self._clock.now()
        self._replies.expire(
            now, ClusterError(ErrorCode.coordinator_not_available, f"{self.partition.tp}: not committed in time")
        )
        if self._is_behind:
            self.on_image(self._cluster.image, ())
        if self._shard.next_deadline() > now:
            self._arm()
        elif self._can_log():
            self._tick(now)
        else:
            self._set_timer(now + RETRY_S)

    def _tick(self, now: float) -> None:
        wall_ms, may_expire = self._leading.agreed_clock.read()
        try:
            result = self._shard.tick(now, wall_ms, may_expire=may_expire)
        except Exception:
            logger.exception("%s: what time decides cannot be decided", self.partition.tp)
            self._drop_and_reload("time could not be reckoned with")
        else:
            self._apply(result)
