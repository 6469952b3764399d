"""The follower's side of the replication stream to one leader. It carries all partitions that this node follows there.

`ReplicaReceiver` connects, sends its position in each partition, appends what the leader pushes, and acknowledges what the
flusher has synced: a round with its number, and all else for each partition. If the leader refuses a partition, it begins again
after a pause. If the stream ends, it is opened again as long as a partition needs it.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from itertools import islice

from quorumlog.host.ports import Buffer, Clock, KVStore, PeerGone, Peers, PeerStream
from quorumlog.host.waiting import pause_after
from quorumlog.metadata.internal_topics import is_internal
from quorumlog.partitions.dedup.fetched import FetchedIds, fetched_ids, fetched_ids_if_small
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.replication.following import MustSaveRecords
from quorumlog.partitions.results import DivergingEpoch, EarlierEventIds, EarlierProducers, Purged, UncomparedEpoch
from quorumlog.proto.replication_pb2 import FollowerMessage, LeaderMessage, Section
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import BrokerEpoch, NodeId, Offset

from ..controller.failure_detector import FailureDetector
from ..retry import retry_while_peer_gone
from ..summaries import LogSummary
from ..tasks import Tasks, background_task, cancel_and_wait
from .catching_up.throttle import Throttle
from .live.incoming_rounds import IncomingRounds, Parts
from .messages import DAMAGED, PIECE, SERVICE, ArrivingPieces, BadMessage, decode_leader_message, paired
from .replicas import Replicas
from .wakeup import Wakeup

logger = logging.getLogger(__name__)

CONNECT_TIMEOUT_S = 2.0
RETRY_PAUSE_MIN_S, RETRY_PAUSE_MAX_S = 0.02, 1.0
BEGINS_MAX, BEGINS_PAUSE_S = 1_000, 0.02  # in one message, and until the next one
NO_ROOM_S = 1.0  # until the space of a full disk is checked again

Sections = list[tuple[Section, memoryview]]
RunInThread = Callable[[Callable[[], FetchedIds]], Awaitable[FetchedIds]]


class _Interrupted(Exception):
    """Raised with the rest of the work on a message, if a decompression would block the event loop.

    The stream holds back later messages until `finish` has returned.
    """

    def __init__(self, finish: Callable[[], Awaitable[None]]) -> None:
        self.finish = finish


class ReplicaReceiver:
    """The follower's end of the replication stream to one leader node: it appends batches and acknowledges them.

    It runs as long as partitions are followed from `leader`, and then calls `on_idle`. `sender.py` has an example of a stream.
    """

    def __init__(
        self,
        leader: NodeId,
        replicas: Replicas,
        peers: Peers,
        failure_detector: FailureDetector,
        clock: Clock,
        ping_s: float,
        tasks: Tasks,
        broker_epoch: Callable[[], BrokerEpoch],
        throttle: Throttle,
        take_room: Callable[[int], bool],
        *,
        has_last_room: Callable[[], bool],
        run_in_thread: RunInThread,
        on_idle: Callable[[ReplicaReceiver], None],
    ) -> None:
        self.leader = leader
        self.is_connected = False
        self._replicas = replicas
        self._peers = peers
        self._failure_detector = failure_detector
        self._clock = clock
        self._ping_s = ping_s
        self._broker_epoch = broker_epoch
        self._throttle = throttle
        self._take_room = take_room
        self._has_last_room = has_last_room
        self._run_in_thread = run_in_thread
        self._on_idle = on_idle
        # All followed partitions, each with its number in messages; -1 until it has begun.
        self._handles: dict[Partition, int] = {}
        self._partitions: dict[int, Partition] = {}  # the inverse of `_handles`; sections with other handles are ignored
        self._next_handle = 0  # only rises: a handle is never used again
        self._begins: dict[Partition, None] = {}  # partitions whose position is still to be sent
        self._unsynced_store: KVStore | None = None  # it has an uncompared epoch that one of these positions names
        self._ends: list[int] = []  # ended handles that the next message reports
        self._acknowledgments: dict[Partition, None] = {}  # partitions whose flushed offset the next message reports
        self._uncommitted: dict[Partition, None] = {}  # the offset that was sent last may be above the high watermark
        self._reported_starts: dict[Partition, Offset] = {}  # the log start offsets that were sent last
        self._rounds = IncomingRounds()
        self._pauses: dict[Partition, None] = {}  # pause requests for the next message; a subset of `_paused`
        self._resumes: dict[Partition, None] = {}  # resume requests for the next message
        self._paused: dict[Partition, None] = {}  # by the throttle, or for lack of disk space
        self._pieces = ArrivingPieces()
        self._reported_piece_bytes = -1  # on this stream; the first message has 0, which a leader of version 0.6 waits for
        self._resume_timer: asyncio.TimerHandle | None = None
        self._wakeup = Wakeup()
        self._idle_stream: PeerStream | None = None  # set while `_send_due` waits for a wake-up, and has nothing half sent
        self._sent_at = 0.0  # by the loop's time
        self._ping_timer: asyncio.TimerHandle | None = None
        self._retries: dict[asyncio.TimerHandle, None] = {}
        self._refusals: dict[Partition, int] = {}  # consecutive refusals of each partition, for the backoff
        self._summary = LogSummary(logger)  # of the message that is being read
        self._task = tasks.spawn(self._run(), f"fetch from node {leader}")

    def add(self, partition: Partition) -> None:
        """Start to follow the partition on this stream."""
        self._handles[partition] = -1
        self._begin(partition)

    def remove(self, partition: Partition) -> None:
        self._end_handle(partition)
        self._handles.pop(partition, None)
        self._begins.pop(partition, None)
        self._refusals.pop(partition, None)
        self._acknowledgments.pop(partition, None)
        self._uncommitted.pop(partition, None)
        self._reported_starts.pop(partition, None)
        self._wakeup.set()

    def acknowledge(self, partitions: Iterable[Partition]) -> None:
        """Send the flushed offsets of those partitions that this stream carries: at once, if nothing is in the way."""
        flushed = {partition: None for partition in partitions if partition in self._handles}
        if not flushed:
            return
        self._acknowledgments |= flushed
        if self._idle_stream is not None and self._idle_stream.has_room and not self._begins:
            self._idle_stream.send_now(self._next_message())
        else:
            self._wakeup.set()

    async def close(self) -> None:
        await cancel_and_wait(self._task)

    # --- the stream

    async def _run(self) -> None:
        retry = retry_while_peer_gone(first_pause_s=0.02, longest_pause_s=0.5, stop=lambda _: not self._handles)
        try:
            while self._handles:
                stream: PeerStream = await retry(self._peers.connect, self.leader, SERVICE, CONNECT_TIMEOUT_S)
                await self._serve_stream(stream)
                await self._failure_detector.probe_suspect(self.leader)
        except PeerGone:
            pass  # no partition of that leader is followed any more
        finally:
            for timer in (*self._retries, self._resume_timer, self._ping_timer):
                if timer is not None:
                    timer.cancel()
            self._on_idle(self)

    async def _serve_stream(self, stream: PeerStream) -> None:
        """Begin all partitions on a new stream, then receive and acknowledge records until it ends."""
        self._begin_all()
        self._rounds = IncomingRounds()
        self._pieces = ArrivingPieces()
        self._reported_piece_bytes = -1
        self.is_connected = True
        try:
            async with background_task(self._send_due(stream), f"acknowledge to node {self.leader}"):
                await self._receive(stream)
        finally:
            self.is_connected = False
            await stream.close()

    async def _receive(self, stream: PeerStream) -> None:
        try:
            while True:
                try:
                    await stream.receive_each(self._on_message)
                except _Interrupted as interrupted:
                    await interrupted.finish()
        except (PeerGone, BadMessage) as error:
            logger.info("replication stream to node %d ended: %s", self.leader, error)
        finally:
            self._on_stream_ended()

    def _on_stream_ended(self) -> None:
        """Send consumers back to the leader: without the stream, this node does not learn what is committed (KIP-392)."""
        for partition in self._handles:
            partition.status.on_leader_lost()
            self._replicas.reads.wake(partition.tp)

    def _begin_all(self) -> None:
        for partition in self._handles:
            self._begin(partition)
        self._ends.clear()
        self._acknowledgments.clear()

    def _begin(self, partition: Partition) -> None:
        """Schedule the partition's position for the next message, so that the leader sends records from there."""
        if partition in self._handles:
            self._end_handle(partition)
            self._begins[partition] = None
            self._wakeup.set()

    def _end_handle(self, partition: Partition) -> None:
        """Invalidate the partition's handle, so that sections which the leader has already sent are ignored.

        They would not continue the log, and the gap would look like a compaction.
        """
        handle = self._handles.get(partition, -1)
        if handle >= 0:
            self._handles[partition] = -1
            del self._partitions[handle]
            self._ends.append(handle)
            self._forget_pause(partition)

    async def _send_due(self, stream: PeerStream) -> None:
        try:
            while self._handles:
                await stream.send(self._next_message())
                self._idle_stream = stream
                await self._wakeup.wait()
                self._idle_stream = None
        except PeerGone:
            pass
        finally:
            self._idle_stream = None
            await stream.close()  # ends the receiver, too

    def _ping_when_due(self) -> None:
        """If no message has been sent for `ping_s`, acknowledge again what is not known to be committed."""
        loop = asyncio.get_running_loop()
        due_in_s = self._sent_at + self._ping_s - loop.time()
        if due_in_s > 0:
            self._ping_timer = loop.call_later(due_in_s, self._ping_when_due)
            return
        self._ping_timer = None
        self._uncommitted = {
            partition: None for partition in self._uncommitted if partition.high_watermark < partition.flushed_offset
        }
        self.acknowledge(self._uncommitted)

    def _next_message(self) -> list[Buffer]:
        message = FollowerMessage()
        if self._reported_piece_bytes != self._pieces.total_bytes:
            message.accepts_rounds = True
            message.piece_bytes = self._reported_piece_bytes = self._pieces.total_bytes
        message.synced_round, in_rounds = self._rounds.take_synced(self._partitions)
        for partition in self._rounds.stuck_partitions(self._partitions):
            self._begin_later(partition)
            self._wakeup.set()
        if self._ends:
            message.ends.extend(self._ends)
            self._ends.clear()
        if self._begins:
            self._add_begins(message)
        for partition in self._acknowledgments:
            log_start_offset = partition.log.durable.start_offset
            if (
                in_rounds.get(partition) != partition.replica.flushed_offset
                or self._reported_starts[partition] != log_start_offset
            ):
                self._add_acknowledgment(message, partition)
        self._uncommitted |= self._acknowledgments
        self._acknowledgments.clear()
        if self._pauses or self._resumes:
            self._add_pauses(message)
        loop = asyncio.get_running_loop()
        self._sent_at = loop.time()
        if self._ping_timer is None and self._uncommitted:
            self._ping_timer = loop.call_later(self._ping_s, self._ping_when_due)
        return [message.SerializeToString()]

    def _add_acknowledgment(self, message: FollowerMessage, partition: Partition) -> None:
        handle = self._handles.get(partition, -1)
        if handle >= 0:
            self._reported_starts[partition] = partition.log.durable.start_offset
            message.acknowledgments.add(
                handle=handle,
                leader_epoch=partition.replica.leader_epoch,
                flushed_offset=partition.replica.flushed_offset,
                log_start_offset=partition.log.durable.start_offset,
            )

    def _add_begins(self, message: FollowerMessage) -> None:
        """Add the positions of up to BEGINS_MAX partitions to the message.

        The limit exists because the leader handles a message without a pause.
        """
        if self._unsynced_store is not None:  # once for all partitions
            self._unsynced_store.sync()
            self._unsynced_store = None
        for partition in list(islice(self._begins, BEGINS_MAX)):
            del self._begins[partition]
            self._add_begin(message, partition)
            self._uncommitted[partition] = None
            if not self._has_room_for(partition):
                self._pause(partition, NO_ROOM_S)
        if self._begins:
            self._wakeup.set_within(BEGINS_PAUSE_S)

    def _add_begin(self, message: FollowerMessage, partition: Partition) -> None:
        """Add the partition's position to the message, under a new handle.

        Sections that the leader sent for the old handle, before it read this message, are then ignored.
        """
        handle = self._next_handle
        self._next_handle += 1
        self._handles[partition] = handle
        self._partitions[handle] = partition
        position = partition.follower.position()
        committed = position.last_committed
        self._reported_starts[partition] = position.log_start_offset
        message.begins.add(
            handle=handle,
            topic_id=partition.topic_id.bytes,
            partition=partition.tp.partition,
            leader_epoch=position.leader_epoch,
            fetch_offset=position.fetch_offset,
            flushed_offset=position.flushed_offset if partition.damage is None else DAMAGED,
            last_epoch=position.last_epoch,
            broker_epoch=self._broker_epoch(),
            log_start_offset=position.log_start_offset,
            lacks_producers=position.lacks_producers,
            high_watermark=0 if committed is None else committed.offset + 1,
            committed_epoch=0 if committed is None else committed.leader_epoch,
            epoch_starts=[{"epoch": epoch, "offset": offset} for epoch, offset in position.epoch_starts],
            uncompared_epoch=position.uncompared_epoch,
            copy_of=None if position.copy_of is None else position.copy_of._asdict(),
            event_ids_end=position.event_ids_end,
            producers_up_to=position.producers_up_to,
        )

    # --- messages of the leader

    def _on_message(self, data: bytes) -> None:
        if data and data[0] == PIECE:
            self._wakeup.set()  # to confirm it
            whole = self._pieces.add(data)
            if whole is None:
                return
            data = whole
        message, records = decode_leader_message(data)
        if message.round:
            self._on_round(message, records)
        elif records:
            self._on_sections(list(zip(message.sections, records, strict=True)))
        else:
            self._on_high_watermarks(message)

    def _on_round(self, message: LeaderMessage, batches: list[memoryview]) -> None:
        """Append the batches of a round, and take its high watermarks."""
        wall_ms = self._clock.wall_ms()
        parts: Parts = {}
        large: list[tuple[int, memoryview]] = []
        for handle, records in paired(message.handles, batches):
            partition = self._partitions.get(handle)
            if partition is None:
                continue
            event_ids = None
            if partition.log.derived.dedup is not None and (
                large or (event_ids := _event_ids_if_small(partition, records)) is None
            ):
                large.append((handle, records))
                continue
            try:
                partition.follower.append_live(records, wall_ms, event_ids)
            except ClusterError as error:
                self._on_not_taken(partition, error)
            else:
                parts[handle] = partition, partition.log.end_offset
        if large:
            self._end_live(parts, sum(message.sizes))
            raise _Interrupted(partial(self._finish_round_with_thread, message, parts, large))
        self._on_high_watermarks(message)
        self._rounds.add(message.round, parts)
        self._end_live(parts, sum(message.sizes))

    async def _finish_round_with_thread(self, message: LeaderMessage, parts: Parts, large: list[tuple[int, memoryview]]) -> None:
        """Append the batches of a round whose event ids must be decompressed in a thread."""
        for handle, records in large:
            event_ids = await self._event_ids_in_thread(handle, records)
            if (partition := self._partitions.get(handle)) is None:
                continue
            try:
                partition.follower.append_live(records, self._clock.wall_ms(), event_ids)
            except ClusterError as error:
                self._on_not_taken(partition, error)
            else:
                parts[handle] = partition, partition.log.end_offset
                self._end_live({handle: parts[handle]}, 0)
        self._on_high_watermarks(message)
        self._rounds.add(message.round, parts)
        self._wakeup.set()

    def _end_live(self, parts: Parts, size: int) -> None:
        if parts:
            self._end_appends([partition for partition, _ in parts.values()], size)
        else:  # no sync follows
            self._wakeup.set()

    def _on_high_watermarks(self, message: LeaderMessage) -> None:
        awaited = self._replicas.reads.callbacks  # consumers may read from followers (KIP-392)
        for handle, high_watermark in paired(message.committed_handles, message.high_watermarks):
            partition = self._partitions.get(handle)
            if partition is not None and partition.status.damage is None:
                partition.replica.on_leader_high_watermark(high_watermark)
                if partition.tp in awaited:
                    self._replicas.effects.perform(partition)

    def _on_sections(self, sections: Sections) -> None:
        wall_ms = self._clock.wall_ms()
        applied: dict[Partition, int] = {}  # with the bytes of their records
        try:
            for index, (section, records) in enumerate(sections):
                partition = self._partitions.get(section.handle)
                if partition is None:
                    continue
                event_ids = None
                if records and partition.dedup is not None and (event_ids := _event_ids_if_small(partition, records)) is None:
                    raise _Interrupted(partial(self._apply_with_thread, sections[index:]))
                if self._apply(partition, section, records, event_ids, wall_ms):
                    applied[partition] = records.nbytes  # a message has at most one section for each partition
        finally:
            self._end_sections(applied)
        if self._summary.is_due:
            self._summary.log()
            self._summary = LogSummary(logger)

    async def _apply_with_thread(self, sections: Sections) -> None:
        """Apply the remaining sections of a message, and decompress their event ids in a thread."""
        for section, records in sections:
            event_ids = await self._event_ids_in_thread(section.handle, records)
            partition = self._partitions.get(section.handle)
            if partition is not None and self._apply(partition, section, records, event_ids, self._clock.wall_ms()):
                self._end_sections({partition: records.nbytes})

    async def _event_ids_in_thread(self, handle: int, records: memoryview) -> FetchedIds | None:
        partition = self._partitions.get(handle)
        if partition is None or partition.dedup is None:
            return None
        if (event_ids := _event_ids_if_small(partition, records)) is not None:
            return event_ids
        bytes_max = partition.settings.decompressed_bytes_max
        return await self._run_in_thread(partial(fetched_ids, records, bytes_max, has_ids_alone=partition.dedup.has_ids_alone))

    def _apply(
        self, partition: Partition, section: Section, records: memoryview, event_ids: FetchedIds | None, wall_ms: int
    ) -> bool:
        """Apply one section from the leader: append its records and take its watermarks, or handle its refusal.

        Return whether records or watermarks were taken. The section is ignored if its leader epoch has ended.
        """
        leader_epoch = section.leader_epoch
        if leader_epoch != partition.replica.leader_epoch:
            return False
        try:
            if not records and section.HasField("refusal"):
                self._on_refusal(partition, section)
                return False
            if not partition.follower.is_start_confirmed:
                needed_from = max(section.log_start_offset, partition.tier.end_offset)
                if not partition.follower.confirm_start(needed_from):
                    self._replicas.open_again(partition)
                    return False
            partition.follower.apply(
                leader_epoch,
                records,
                high_watermark=section.high_watermark,
                log_start_offset=section.log_start_offset,
                wall_ms=wall_ms,
                event_ids=event_ids,
            )
        except MustSaveRecords as divergence:
            self._replicas.effects.diverged(partition, divergence.offset, may_be_committed=divergence.may_be_committed)
            self._begin_later(partition)
            return False
        except ClusterError as error:
            self._on_not_taken(partition, error)
            return False
        # A leader that cannot read its log still sends watermarks, which must not end the backoff.
        if self._refusals and (records or partition.log_end_offset >= section.high_watermark):
            self._refusals.pop(partition, None)
        return True

    def _on_not_taken(self, partition: Partition, error: ClusterError) -> None:
        logger.warning("%s: cannot take what node %d sent: %s", partition.tp, self.leader, error)
        self._replicas.effects.perform(partition)
        self._begin_later(partition)

    def _end_sections(self, sizes: dict[Partition, int]) -> None:
        """Finish a message whose sections had so many bytes of records, and may have changed the watermarks."""
        appended = [partition for partition, size in sizes.items() if size]
        for partition in appended:
            if partition.node_id not in partition.replica.isr:
                self._count_against_throttle(partition, sizes[partition])
        if appended:
            self._end_appends(appended, sum(sizes.values()))
        self._replicas.effects.perform_round(sizes)

    def _end_appends(self, partitions: list[Partition], size: int) -> None:
        """Count the bytes that these partitions have appended against the disk space, and schedule their sync."""
        self._replicas.received_bytes += size
        if not self._take_room(size):
            self._pause_for_room(partitions)
        self._replicas.effects.perform_fetched(partitions)

    def _on_refusal(self, partition: Partition, section: Section) -> None:
        match section.WhichOneof("refusal"):
            case "diverging":
                sent = section.diverging
                diverging = DivergingEpoch(sent.epoch, sent.end_offset, sent.confirmed_epoch)
                partition.follower.on_diverging(section.leader_epoch, diverging)
                log_format = "%s: log cut to offset %d to match the leader"
                self._summary.add([("cuts", "to match their leader")], log_format, partition.tp, partition.log_end_offset)
                self._replicas.effects.perform(partition)
                self._begin(partition)
            case "reset_offset":
                partition.follower.reset(section.leader_epoch, section.reset_offset)
                log_format = "%s: behind the leader's log start, begins again at %d"
                self._summary.add(
                    [("begins", "again at their leader's log start")], log_format, partition.tp, section.reset_offset
                )
                self._replicas.effects.perform(partition)
                self._begin(partition)
            case "producers":
                next_id = section.next_producer_id if section.HasField("next_producer_id") else None
                partition.follower.on_earlier_producers(section.leader_epoch, EarlierProducers(section.producers, next_id))
                self._begin(partition)
            case "event_ids":
                earlier = EarlierEventIds(section.event_ids.encoded, section.event_ids.is_last)
                partition.follower.on_earlier_event_ids(section.leader_epoch, earlier, self._clock.wall_ms())
                self._begin(partition)
            case "uncompared_epoch":
                partition.follower.on_uncompared_epoch(UncomparedEpoch(section.uncompared_epoch))
                self._unsynced_store = partition.log.store
                self._begin(partition)
            case "purged":
                partition.follower.on_purged(section.leader_epoch, Purged(section.purged.purged_to, section.purged.purge_count))
                self._replicas.effects.perform(partition)
                self._begin(partition)
            case "error_code" if section.error_code == ErrorCode.ineligible_replica and partition.follower.repair():
                if partition.damage is None:
                    logger.warning("%s: truncated to offset %d; fetching again", partition.tp, partition.log_end_offset)
                self._replicas.effects.perform(partition)
                self._replicas.effects.follow_again(partition)
            case "error_code":
                if section.error_code != ErrorCode.unknown_leader_epoch:  # with that code, the leader's metadata is late
                    self._replicas.leader_changes.on_refused(partition)
                error_name = _name_of(section.error_code)
                kind = (f"node {self.leader} refused", f"({error_name})")
                self._summary.add([kind], "%s: node %d refused: %s", partition.tp, self.leader, error_name)
                self._begin_later(partition)

    # --- throttle and disk space

    def _add_pauses(self, message: FollowerMessage) -> None:
        message.pauses.extend(self._handles[partition] for partition in self._pauses)
        message.resumes.extend(self._handles[partition] for partition in self._resumes)
        self._pauses.clear()
        self._resumes.clear()

    def _count_against_throttle(self, partition: Partition, size: int) -> None:
        """Count the bytes of a partition that is catching up, and request the leader to pause if they exceed the throttle."""
        now = self._clock.now()
        bucket = self._throttle.bucket_for(partition, self._replicas.node_id, now)
        if bucket is not None:
            bucket.take(size)
            if bucket.room(now) <= 0:
                self._pause(partition, bucket.wait_s(now))

    def pause_all(self) -> None:
        """Request the leader to pause all partitions for which the disk has no room."""
        self._pause_for_room(self._partitions.values())

    def _pause_for_room(self, partitions: Iterable[Partition]) -> None:
        for partition in partitions:
            if not self._has_room_for(partition) and self._handles.get(partition, -1) >= 0:
                self._pause(partition, NO_ROOM_S)

    def _has_room_for(self, partition: Partition) -> bool:
        """Return whether the free disk space permits the partition to receive records.

        Records of internal topics may use the reserve, because groups cannot work without them.
        """
        return self._has_last_room() if is_internal(partition.tp.topic) else self._take_room(0)

    def _pause(self, partition: Partition, wait_s: float) -> None:
        """Request the leader to stop sending the partition's records.

        It continues to send its log start offset, because deletions may make room.
        """
        if partition not in self._paused:
            self._resumes.pop(partition, None)  # in the same message, the leader would apply it after the pause
            self._paused[partition] = self._pauses[partition] = None
            self._wakeup.set()
            self._arm_resume(wait_s)

    def _arm_resume(self, wait_s: float) -> None:
        if self._resume_timer is None:
            self._resume_timer = asyncio.get_running_loop().call_later(wait_s, self._resume)

    def _resume(self) -> None:
        """Request records again for the paused partitions that the disk space and the throttle now permit."""
        self._resume_timer = None
        now = self._clock.now()
        for partition in list(self._paused):
            if not self._has_room_for(partition):
                self._arm_resume(NO_ROOM_S)
                continue
            bucket = self._throttle.bucket_for(partition, self._replicas.node_id, now)
            if bucket is not None and bucket.room(now) <= 0:
                self._arm_resume(bucket.wait_s(now))
                continue
            self._forget_pause(partition)
            self._resumes[partition] = None
            self._wakeup.set()

    def _forget_pause(self, partition: Partition) -> None:
        for waiting in (self._paused, self._pauses, self._resumes):
            waiting.pop(partition, None)

    def _begin_later(self, partition: Partition) -> None:
        """Send the partition's position again after a backoff, because the leader has refused it, or this node the records."""

        def begin() -> None:
            self._retries.pop(timer, None)
            self._begin(partition)

        self._end_handle(partition)
        refusals = self._refusals[partition] = self._refusals.get(partition, 0) + 1
        pause_s = pause_after(refusals, first_s=RETRY_PAUSE_MIN_S, max_s=RETRY_PAUSE_MAX_S)
        timer = asyncio.get_running_loop().call_later(pause_s, begin)
        self._retries[timer] = None


def _name_of(error_code: int) -> str:
    """Return the name of an error code, or its number if only a later version of the leader knows it."""
    try:
        return ErrorCode(error_code).name
    except ValueError:
        return f"error {error_code}"


def _event_ids_if_small(partition: Partition, records: memoryview) -> FetchedIds | None:
    """Return the event ids in the batches of a partition that deduplicates, or None if reading them would take long."""
    assert partition.dedup is not None, partition.tp
    return fetched_ids_if_small(records, partition.settings.decompressed_bytes_max, has_ids_alone=partition.dedup.has_ids_alone)
