# Fetch, v4 to v18
# v4: isolation level    v5: log start offset    v7: sessions    v9: leader epoch of the client    v11: rack
# v12: flexible, truncation detection (KIP-595)    v13: topic ids    v15: replica state as a tag    v16: leader hints (KIP-951)
"""Returns stored batches, unchanged. If there is not enough data, waits for more, up to the client's timeout.

A request with a session (KIP-227) reads only those of its partitions that may have changed, and returns only changes.
"""

import asyncio
from collections.abc import Awaitable, Sequence
from dataclasses import dataclass

from quorumlog.host.sleep import sleep
from quorumlog.partitions.partition import Partition, Role
from quorumlog.partitions.results import ReadResult
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.catalogue import FETCH
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.fetch import (
    TOPIC_IDS_FROM,
    VERSIONS,
    AbortedTransaction,
    EpochEndOffset,
    FetchedPartition,
    FetchedTopic,
    FetchRequest,
    FetchResponse,
    decode_fetch,
    encode_fetch_response,
)
from quorumlog.wire.ids import TopicPartition

from ..kafka.admission import not_permitted
from ..kafka.dispatch import Api, Body, Call
from ..kafka.fetch_sessions import FINAL_EPOCH, INITIAL_EPOCH, NO_SESSION, FetchSession, ReadSummary, WantedPartition, wanted_in
from ..kafka.services import Services
from ..tasks import wait_at_most
from .shared.closest_replica import ClosestReplica
from .shared.freshness import check_not_behind
from .shared.leader_hints import endpoints_of, leader_hint

WAIT_MAX_S = 300.0
PAUSE_MIN_S, PAUSE_MAX_S = 0.005, 0.1  # until the next read, if the client wants more than one byte
READ_COMMITTED = 1
FOLLOWERS_FROM = 11  # an older client would not know why a follower is behind
NO_REPLICA = -1
PARTITIONS_AT_ONCE_MAX = 1_000  # about 10 ms
PART_PARTITIONS = 50  # of a larger request; about 2 ms if all of them are refused


@dataclass(slots=True)
class Read:
    """The result of one partition."""

    item: WantedPartition
    tp: TopicPartition
    result: ReadResult | None = None
    error: ClusterError | None = None
    summary: ReadSummary | None = None  # in a session
    replica: int | None = None  # from which the client should read instead of the leader
    fetched: FetchedPartition | None = None  # its entry in the response, if that was built during the read

    @property
    def size(self) -> int:
        return self.result.size if self.result is not None else 0

    @property
    def is_urgent(self) -> bool:
        """Whether the response must be sent without waiting for more records."""
        if self.error is not None or self.replica is not None:
            return True
        return self.result is not None and self.result.diverging is not None


@dataclass(slots=True)
class Attempt:
    """The result of one attempt to read all partitions of the request."""

    reads: list[Read]
    size: int = 0
    is_urgent: bool = False


def handle_fetch(services: Services, call: Call) -> Body | Awaitable[Body]:
    request: FetchRequest = call.message
    if request.replica_id >= 0:  # followers here do not use Kafka's protocol
        return _refused(request, ErrorCode.invalid_request)
    try:
        fetch = _begin(services, call)
    except ClusterError as error:
        return FetchResponse((), error_code=error.code)
    if isinstance(fetch, WideFetch):
        return fetch.wait_and_answer()
    attempt = fetch.attempt()
    if fetch.is_enough(attempt) or request.max_wait_ms <= 0 or fetch.is_empty:
        return fetch.answer(attempt)
    return fetch.wait_and_answer()


def _refused(request: FetchRequest, code: ErrorCode) -> FetchResponse:
    """Each partition has the code, too: the oldest versions have no code for the whole response."""
    topics = tuple(
        FetchedTopic(
            topic.name, topic.topic_id, tuple(FetchedPartition(one.partition, error_code=code) for one in topic.partitions)
        )
        for topic in request.topics
    )
    return FetchResponse(topics, error_code=code)


def _begin(services: Services, call: Call) -> "Fetch":
    """Raises ClusterError if the session of the request does not exist, or its epoch is wrong."""
    request: FetchRequest = call.message
    sessions = services.fetch_sessions
    if request.session_epoch in (INITIAL_EPOCH, FINAL_EPOCH):
        sessions.close(request.session_id)  # the client ends the session, or begins a new one
        return _whole(services, call)
    session = sessions.step(request, uses_topic_ids=call.version >= TOPIC_IDS_FROM, now=services.clock.now())
    return _whole(services, call) if session is None else SessionFetch(services, call, session)


def _whole(services: Services, call: Call) -> "Fetch":
    """A request without a session, which names all its partitions."""
    topics = call.message.topics
    if sum([len(topic.partitions) for topic in topics]) > PARTITIONS_AT_ONCE_MAX:
        return WideFetch(services, call, ())
    return Fetch(services, call, wanted_in(topics))


class Fetch:
    """Lives while one request without a session is handled."""

    def __init__(self, services: Services, call: Call, items: Sequence[WantedPartition]) -> None:
        self._items = items
        self._services = services
        self._request: FetchRequest = call.message
        self._version = call.version
        self._client = call.client
        self._rack = ClosestReplica.of(services, self._request.rack_id, call.client.listener)
        bytes_max = min(self._request.max_bytes, services.config.fetch_bytes_max)
        self._bytes_max = services.throttling.fetch_bytes_max(call, bytes_max)
        # The response is sent when it has this many bytes. This must not exceed its limit.
        self._enough = min(self._request.min_bytes, self._bytes_max)

    @property
    def is_empty(self) -> bool:
        return not self._items

    def is_enough(self, attempt: Attempt) -> bool:
        return attempt.is_urgent or attempt.size >= self._enough

    def attempt(self) -> Attempt:
        attempt = Attempt([])
        room = self._room()
        for item in self._items:
            self._read(attempt, item, room)
        return attempt

    async def wait_and_answer(self) -> FetchResponse:
        """Read again when more can be read, until there is enough data or the timeout is reached.

        The more data the client wants, the longer are the pauses: each attempt reads everything, and may find that it is still
        not enough.
        """
        progress = asyncio.Event()
        pause_s = PAUSE_MIN_S
        self._subscribe(progress)
        try:
            async with asyncio.timeout(min(WAIT_MAX_S, self._request.max_wait_ms / 1000)):
                while (answer := self._answer_if_enough()) is None:
                    progress.clear()
                    await progress.wait()
                    if self._enough > 1:
                        await sleep(pause_s)
                        pause_s = min(PAUSE_MAX_S, 2 * pause_s)
        except TimeoutError:
            answer = self.answer(self.attempt())
        finally:
            self._unsubscribe(progress)
        return answer

    def answer(self, attempt: Attempt) -> FetchResponse:
        self._count_bytes(attempt.reads)
        return self._response(attempt.reads, self._open_session(attempt.reads))

    def _answer_if_enough(self) -> FetchResponse | None:
        """Records that are not enough are not kept during the wait."""
        attempt = self.attempt()
        return self.answer(attempt) if self.is_enough(attempt) else None

    def _open_session(self, reads: list[Read]) -> int:
        request = self._request
        if request.session_epoch != INITIAL_EPOCH or not self._items:
            return NO_SESSION
        session = self._services.fetch_sessions.open(
            self._items,
            isolation_level=request.isolation_level,
            uses_topic_ids=self._version >= TOPIC_IDS_FROM,
            now=self._services.clock.now(),
        )
        if session is None:
            return NO_SESSION
        for read in reads:
            session.watch(read.item, read.tp)
            session.on_sent(read.item, self._summary_of(read))
        return session.id

    def _subscribe(self, progress: asyncio.Event) -> None:
        self._services.replicas.reads.add(self._tps(), progress.set)

    def _unsubscribe(self, progress: asyncio.Event) -> None:
        self._services.replicas.reads.remove(self._tps(), progress.set)

    def _tps(self) -> list[TopicPartition]:
        return [self._tp(item) for item in self._items]

    # --- reading

    def _room(self) -> int:
        """The bytes of records that the response may have."""
        return min(self._bytes_max, self._services.answer_room())

    def _read(self, attempt: Attempt, item: WantedPartition, room: int) -> Read:
        # The first batch is returned whole even if it exceeds the limits. Otherwise the reader could not continue (KIP-74).
        limit = min(item.wanted.partition_max_bytes, room - attempt.size)
        read = Read(item, self._tp(item))
        try:
            read.result = self._read_partition(read, limit if attempt.size else max(1, limit))
        except ClusterError as error:
            read.error = error.with_traceback(None)
        attempt.reads.append(read)
        attempt.size += read.size
        attempt.is_urgent |= read.is_urgent
        return read

    def _read_partition(self, read: Read, limit: int) -> ReadResult:
        services, item = self._services, read.item
        if not read.tp.topic and item.topic is None:
            raise ClusterError(ErrorCode.unknown_topic_id, f"there is no topic with id {item.topic_id}")
        if services.authorizer.is_enforced and services.authorizer.refuses(
            self._client, Operation.READ, ResourceType.TOPIC, read.tp.topic
        ):
            raise not_permitted(self._client, Operation.READ, ResourceType.TOPIC)
        partition = services.replicas.get(read.tp, services.image)
        if item.topic is None and partition.topic_id != item.topic_id:
            raise ClusterError(ErrorCode.inconsistent_topic_id, f"{read.tp} has id {partition.topic_id}, not {item.topic_id}")
        try:
            read.replica = self._closer_than(partition, item)
            if read.replica is not None:
                return partition.reader.watermarks()
            check_not_behind(services, partition, offset=item.wanted.fetch_offset, epoch=item.wanted.last_fetched_epoch)
            return partition.reader.read(
                item.wanted.fetch_offset,
                max_bytes=limit,
                isolation_committed=self._request.isolation_level == READ_COMMITTED,
                current_leader_epoch=item.wanted.current_leader_epoch,
                last_fetched_epoch=item.wanted.last_fetched_epoch,
                from_follower=self._version >= FOLLOWERS_FROM,
            )
        finally:
            services.replicas.effects.perform(partition)

    def _closer_than(self, partition: Partition, item: WantedPartition) -> int | None:
        """The replica from which the client should read instead of the leader."""
        if self._rack is None or partition.role is not Role.LEADER:
            return None
        partition.check_leads(item.wanted.current_leader_epoch)
        return self._rack.replica_for(partition, item.wanted)

    def _tp(self, item: WantedPartition) -> TopicPartition:
        topic = item.topic if item.topic is not None else self._services.image.topic_names.get(item.topic_id, "")
        return TopicPartition(topic, item.wanted.partition)

    def _summary_of(self, read: Read) -> ReadSummary:
        result = read.result
        if result is None:
            return ReadSummary((-1, -1, -1), is_urgent=True)
        end = result.last_stable_offset if self._request.isolation_level == READ_COMMITTED else result.high_watermark
        return ReadSummary(
            (result.high_watermark, result.last_stable_offset, result.log_start_offset),
            size=result.size,
            is_at_end=read.item.wanted.fetch_offset >= end,
            is_urgent=read.is_urgent,
        )

    # --- answering

    def _count_bytes(self, reads: list[Read]) -> None:
        bytes_out = self._services.traffic.bytes_out
        for read in reads:
            if read.result is not None and read.result.size:
                bytes_out[read.tp.topic] += read.result.size

    def _response(self, reads: list[Read], session_id: int) -> FetchResponse:
        image = self._services.image
        topics: dict[tuple[object, object], tuple[WantedPartition, list[FetchedPartition]]] = {}
        hints = []
        for read in reads:
            item = read.item
            fetched = read.fetched or self._fetched(read)
            if fetched.current_leader is not None:
                hints.append(fetched.current_leader)
            topics.setdefault((item.topic, item.topic_id), (item, []))[1].append(fetched)
        return FetchResponse(
            tuple(FetchedTopic(item.topic, item.topic_id, tuple(fetched)) for item, fetched in topics.values()),
            session_id=session_id,
            node_endpoints=endpoints_of(image, self._client.listener, hints) if hints else (),
        )

    def _fetched(self, read: Read) -> FetchedPartition:
        index, result = read.item.wanted.partition, read.result
        if read.error is not None:
            code = read.error.code
            hint = leader_hint(self._services.image, read.tp, code)
            return FetchedPartition(index, error_code=code, aborted_transactions=(), current_leader=hint)
        assert result is not None
        diverging = result.diverging
        return FetchedPartition(
            index,
            high_watermark=result.high_watermark,
            last_stable_offset=result.last_stable_offset,
            log_start_offset=result.log_start_offset,
            records=result.buffers,
            aborted_transactions=self._aborted(result),
            preferred_read_replica=NO_REPLICA if read.replica is None else read.replica,
            diverging_epoch=EpochEndOffset(diverging.epoch, diverging.end_offset) if diverging is not None else None,
        )

    def _aborted(self, result: ReadResult) -> tuple[AbortedTransaction, ...] | None:
        if self._request.isolation_level != READ_COMMITTED:
            return None
        return tuple([AbortedTransaction(one.producer_id, one.first_offset) for one in result.aborted])


class WideFetch(Fetch):
    """A fetch of so many partitions that other requests are handled between its parts."""

    async def wait_and_answer(self) -> FetchResponse:
        wide = self._services.wide
        deadline = self._services.clock.now() + min(WAIT_MAX_S, self._request.max_wait_ms / 1000)
        self._items = await wide.run(lambda: wanted_in(self._request.topics))
        attempt = await self._attempt_in_parts()
        if not self.is_enough(attempt) and self._request.max_wait_ms > 0:
            attempt = await self._attempt_until(deadline)
        session_id = self._open_session(attempt.reads)
        self._count_bytes(attempt.reads)
        return await wide.run(lambda: self._response(attempt.reads, session_id))

    async def _attempt_until(self, deadline: float) -> Attempt:
        progress = asyncio.Event()
        self._subscribe(progress)
        try:
            while True:
                progress.clear()
                attempt = await self._attempt_in_parts()
                left_s = deadline - self._services.clock.now()
                if self.is_enough(attempt) or left_s <= 0 or not await wait_at_most(progress, left_s):
                    return attempt
                await sleep(PAUSE_MAX_S if self._enough > 1 else 0)
        finally:
            self._unsubscribe(progress)

    async def _attempt_in_parts(self) -> Attempt:
        attempt = Attempt([])
        room = self._room()
        for start in range(0, len(self._items), PART_PARTITIONS):
            for item in self._items[start : start + PART_PARTITIONS]:
                read = self._read(attempt, item, room)
                read.fetched = self._fetched(read)
            await self._services.wide.next_turn()
        return attempt


class SessionFetch(Fetch):
    """Lives while one request of a session is handled."""

    def __init__(self, services: Services, call: Call, session: FetchSession) -> None:
        super().__init__(services, call, ())
        self._session = session
        self._epoch = session.epoch
        if services.authorizer.is_enforced:
            session.on_acls(services.authorizer.image().access.acls)

    @property
    def is_empty(self) -> bool:
        return False

    def is_enough(self, attempt: Attempt) -> bool:
        return super().is_enough(attempt) or self._session.refusal(self._epoch) is not None

    def attempt(self) -> Attempt:
        """Read the partitions that may have changed, and keep the results that did."""
        attempt = Attempt([])
        room = self._room()
        for item in self._session.changed:
            if attempt.size and attempt.size >= room:
                break  # the others come first the next time
            read = self._read(attempt, item, room)
            self._session.watch(item, read.tp)
            read.summary = summary = self._summary_of(read)
            if not self._session.must_send(item, summary):
                attempt.reads.pop()
        return attempt

    def answer(self, attempt: Attempt) -> FetchResponse:
        refusal = self._session.refusal(self._epoch)
        if refusal is not None:
            return FetchResponse((), error_code=refusal.code, session_id=self._session.id)
        for read in attempt.reads:
            assert read.summary is not None
            self._session.on_sent(read.item, read.summary)
        self._count_bytes(attempt.reads)
        return self._response(attempt.reads, self._session.id)

    def _subscribe(self, progress: asyncio.Event) -> None:
        self._session.subscribe(progress.set)

    def _unsubscribe(self, progress: asyncio.Event) -> None:
        self._session.unsubscribe(progress.set)


API = Api(key=FETCH, versions=VERSIONS, handle=handle_fetch, decode=decode_fetch, encode=encode_fetch_response)
