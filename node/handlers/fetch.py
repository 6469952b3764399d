# Fetch, v4 to v18
# v4: isolation level    v5: log start offset    v7: sessions    v9: leader epoch of the client    v11: rack
# v12: flexible, truncation detection (KIP-595)    v13: topic ids    v15: replica state as a tag    v16: leader hints (KIP-951)
"""Returns stored batches, unchanged. If there is not enough data, waits for more, up to the client's timeout.

A fetch is a series of *attempts*. Each reads the partitions anew, and only the last becomes the response. For example, with
`min_bytes` 1 and a consumer at the end of the log:

    attempt 1    0 bytes: not enough, so subscribe to the partitions
    attempt 2    still 0 bytes: wait until the high watermark rises, or until `max_wait_ms` has passed
    attempt 3    one batch: respond

Records that are not in memory are prefetched by another thread, and read in the next attempt. Records from the object store are
awaited like new ones, so that they do not delay the other partitions of the request.

If the batches of a partition have no record for a consumer, it gets a placeholder instead (`wire/records/placeholders.py`). With
`read_committed`, it gets a filler for each emptied marker (`wire/records/emptied_markers.py`).

A request with a session (KIP-227) reads only those of its partitions that may have changed, and returns only changes. A request
without one also reads only those, and repeats the last answers for the others (`node/kafka/last_fetches.py`). While
the consumer keeps up, such requests need no attempts at all (`shared/standing_fetch.py`). All paths apply the rules in
`shared/fetch_rules.py`.
"""

import asyncio
from collections.abc import Awaitable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from quorumlog.host.sleep import sleep
from quorumlog.host.waiting import pause_after
from quorumlog.partitions.log.residence import PrefetchedRanges
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.producers.aborted import in_order_of_records
from quorumlog.partitions.results import CacheMiss, ReadResult
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.batches import Buffer
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.fetch import (
    FINAL_EPOCH,
    INITIAL_EPOCH,
    MIRROR_CLIENT_ID_PREFIX,
    READ_COMMITTED,
    TOPIC_IDS_FROM,
    VERSIONS,
    AbortedTransactionStart,
    EpochEndOffset,
    FetchedPartition,
    FetchedTopic,
    FetchRequest,
    FetchResponse,
    FetchTopic,
    encode_fetch_response,
)
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.packed_fetch import PackedTopics, decode_packed_fetch
from quorumlog.wire.records.emptied_markers import without_emptied_markers
from quorumlog.wire.records.placeholders import Placeholders

from ..config import RACK_AWARE_SELECTOR
from ..kafka.api import Api, Call
from ..kafka.fetch_sessions import NO_SESSION, FetchSession, ReadSummary, requested_partitions
from ..kafka.large_requests import STRUCTS_AT_ONCE_MAX
from ..kafka.last_fetches import LastFetch
from ..kafka.memory.responses import SMALL_BYTES, begin_fetch
from ..kafka.memory.waiting_fetches import FREE_PARTITIONS, THROTTLE_MAX_S
from ..kafka.permissions import READ, TOPIC, RequiredPermission
from ..kafka.services import RecordServices
from ..kafka.watched import WantedPartition, WatchedPartitions
from ..replication.cold_reads import WAIT_MAX_S as COLD_WAIT_MAX_S
from ..replication.wakeup import Wakeup
from .shared.closest_replica import ClosestReplica
from .shared.fetch_rules import apply_acl_changes, readable_partition, response_bytes_max, wait_max_s
from .shared.freshness import check_not_behind
from .shared.leader_hints import endpoints_of, leader_hint
from .shared.standing_fetch import StandingFetch

TIMER_ERROR_S = 0.0005  # uvloop rounds its timers to milliseconds
PAUSE_MIN_S, PAUSE_MAX_S = 0.005, 0.1  # until the next read, if the client wants more than one byte
REMOTE_WAIT_S = 0.5  # an empty response waits at least this long for the object store, as in Kafka
MEMORY_WAIT_S = 10.0  # for a turn if the memory for responses is full; then the response has no records
PREFETCHES_MAX = 4  # most prefetches if there is already enough data: aborted transactions, index, segment, rest of a large batch
READS_AT_ONCE_MAX = 500  # partitions that an attempt reads without a pause
FOLLOWERS_FROM = 11  # an older client would not know why a follower is behind
SKIPS_CONTROL_FROM = 11  # kafka-go and kafka-python 2.0 use older versions, and would give a control record to the application
NO_REPLICA = -1

CacheMisses = dict[TopicPartition, CacheMiss]  # what must be prefetched from disk before each partition can be read


@dataclass(slots=True)
class PartitionRead:
    """The result of reading one partition for a Fetch request: records, an error, or a redirection to another replica."""

    item: WantedPartition
    tp: TopicPartition
    result: ReadResult | None = None
    error: ClusterError | None = None
    summary: ReadSummary | None = None  # set only in a fetch session
    replica: int | None = None  # the follower from which the client should read instead of this leader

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
class FetchAttempt:
    """The result of one attempt to read all partitions of the request."""

    room: int  # the bytes of records that the response may still get
    reads: list[PartitionRead] = field(default_factory=list)
    size: int = 0  # the bytes of records in `reads`
    is_urgent: bool = False  # a partition has an error, a redirection or a diverging epoch
    miss: CacheMisses = field(default_factory=dict)  # the cache misses to prefetch before the next attempt
    has_unread: bool = False  # a partition has a cache miss, and no records in this attempt
    is_arriving: bool = False  # a partition waits for the object store
    has_backlog: bool = False  # a partition has more records than this response can carry
    skips_rest: bool = False  # the response of a session is full, so no further partition is read
    has_paused: bool = False  # partitions may have changed since they were read

    def is_ready(self, min_bytes: int) -> bool:
        """Return whether to respond now: there are `min_bytes` of records, an urgent result, or a backlog.

        Waiting adds nothing to a partition with a backlog. Whole batches rarely fill a limit exactly, so such a response could
        stay below `min_bytes` forever, and the consumer would get one response for each `max_wait_ms`.
        """
        return self.is_urgent or self.has_backlog or self.size >= min_bytes


def handle_fetch(services: RecordServices, call: Call[FetchRequest]) -> FetchResponse | Awaitable[FetchResponse]:
    """Read the requested partitions, and return the response at once, or an awaitable of it if the request must wait."""
    request = call.message
    if request.replica_id >= 0:  # followers here do not use Kafka's protocol
        is_denied = services.authorizer.refuses(call.client, Operation.CLUSTER_ACTION, ResourceType.CLUSTER)
        return _refused(request, ErrorCode.topic_authorization_failed if is_denied else ErrorCode.invalid_request)
    try:
        watched = _watched_partitions(services, call)
    except ClusterError as error:
        return FetchResponse((), error_code=error.code)
    if watched is None:
        return Fetch(services, call).serve(0.0)
    ordinary = partial(_serve_watching, services, call, watched, watched.epoch)
    may_redirect = request.rack_id and services.config.replica_selector_class == RACK_AWARE_SELECTOR
    if request.min_bytes != 1 or may_redirect or (isinstance(watched, LastFetch) and watched.uncached_count):
        return ordinary(0.0)
    return StandingFetch(services, call, watched, ordinary).poll()


def _serve_watching(
    services: RecordServices, call: Call[FetchRequest], watched: LastFetch | FetchSession, epoch: int, waited_s: float
) -> FetchResponse | Awaitable[FetchResponse]:
    fetch = (
        RepeatedFetch(services, call, watched) if isinstance(watched, LastFetch) else SessionFetch(services, call, watched, epoch)
    )
    return fetch.serve(waited_s)


def _refused(request: FetchRequest, code: ErrorCode) -> FetchResponse:
    """Return a Fetch response with the same error code for the whole request and for each partition.

    The oldest versions have no code for the whole response.
    """
    topics = tuple(
        FetchedTopic(
            topic.name,
            topic.topic_id,
            tuple(FetchedPartition(partition.partition, error_code=code) for partition in topic.partitions),
        )
        for topic in request.topics
    )
    return FetchResponse(topics, error_code=code)


def _watched_partitions(services: RecordServices, call: Call[FetchRequest]) -> LastFetch | FetchSession | None:
    """Apply a request to its session, or to the connection's last request, and return that. None if there is neither.

    Raises ClusterError if the session of the request does not exist, or its epoch is wrong.
    """
    request = call.message
    sessions = services.fetch_sessions
    if request.session_epoch in (INITIAL_EPOCH, FINAL_EPOCH):
        sessions.close(request.session_id)  # the client ends the session, or begins a new one
        return _last_fetch(services, call)
    return sessions.apply_incremental(request, uses_topic_ids=call.version >= TOPIC_IDS_FROM, now=services.clock.now())


def _last_fetch(services: RecordServices, call: Call[FetchRequest]) -> LastFetch | None:
    """Update the remembered last fetch of the connection with this request, and return it, or None if it cannot be used."""
    request = call.message
    if not isinstance(request.topics, PackedTopics) or not request.topics.runs:
        return None
    return services.last_fetches.remember(
        call.client, request.topics, (request.isolation_level, request.rack_id, call.client.principal)
    )


def _gets_placeholders(call: Call[FetchRequest]) -> bool:
    """Return whether the client gets placeholders instead of batches without records.

    Mirrors copy the stored batches, and `admin/mirrors/comparing.py` compares them, so neither gets placeholders. The latter is
    recognized by `min_bytes` and `max_wait_ms` of 0.
    """
    request = call.message
    return (request.min_bytes > 0 or request.max_wait_ms > 0) and not _is_of_mirror(call)


def _is_of_mirror(call: Call[FetchRequest]) -> bool:
    return (call.client_id or "").startswith(MIRROR_CLIENT_ID_PREFIX)


class Fetch:
    """One Fetch request in progress: it reads all requested partitions, waits for enough data, and builds the response."""

    def __init__(self, services: RecordServices, call: Call[FetchRequest]) -> None:
        self._services = services
        self._request = call.message
        self._version = call.version
        self._client = call.client
        begin_fetch(call.client, self._request.max_wait_ms)
        self._rack = ClosestReplica.of(services, self._request.rack_id, call.client.listener)
        self._bytes_max = response_bytes_max(services, call)
        # The response is sent when it has this many bytes, so the number must not exceed the response's limit.
        self._min_bytes = min(self._request.min_bytes, self._bytes_max)
        self._reserved_bytes = 0  # of the node's memory for responses, for records that are kept during pauses
        self._has_turn = False  # it has waited for that memory
        self._has_records = False  # in its final attempt
        self._is_without_records = False  # it has waited in vain, or its response is a probe
        self._prefetched = PrefetchedRanges()
        self._placeholders = Placeholders(for_old_client=call.version < SKIPS_CONTROL_FROM) if _gets_placeholders(call) else None
        self._with_entries = self._placeholders is None and _is_of_mirror(call)
        # The partitions that each attempt reads. If they are many, a thread decodes them later.
        self._topics, count = self._unwatched_topics()
        self._unwatched_count = count
        self.is_large = count > STRUCTS_AT_ONCE_MAX
        self._items: Sequence[WantedPartition] = self._decode_items() if count and not self.is_large else ()

    def _unwatched_topics(self) -> tuple[Iterable[FetchTopic], int]:
        """Return the topics of the request that are not known from earlier requests, and the number of their partitions."""
        topics = self._request.topics
        if isinstance(topics, PackedTopics):
            return topics, topics.partition_count
        return topics, sum([len(topic.partitions) for topic in topics])

    def _decode_items(self) -> Sequence[WantedPartition]:
        return requested_partitions(self._topics)

    def serve(self, waited_s: float) -> FetchResponse | Awaitable[FetchResponse]:
        """Return the response at once, or an awaitable of it. The request has already waited for `waited_s`."""
        wait_s = wait_max_s(self._request) - waited_s
        items = self.to_read()
        if self.is_large or len(items) > READS_AT_ONCE_MAX:
            return self._answer_later({}, wait_s)
        attempt = self.attempt(items)
        is_due = self.is_enough(attempt) or (wait_s <= TIMER_ERROR_S and not attempt.is_arriving)
        if is_due and not attempt.miss and not self._lacks_memory(attempt):
            return self.answer(attempt)
        return self._answer_later(attempt.miss, wait_s)

    def _answer_later(self, cache_misses: CacheMisses, wait_s: float) -> FetchResponse | Awaitable[FetchResponse]:
        """Return an awaitable of the response, or an empty response if the node has no memory for a further waiting fetch."""
        count = self._unwatched_count
        if count <= FREE_PARTITIONS:
            return self.wait_and_answer(cache_misses, wait_s)
        waiting = self._services.waiting_fetches
        if not waiting.may_begin(count):
            return self._throttled(FetchResponse(()), THROTTLE_MAX_S)
        may_wait = waiting.may_wait(count)
        waiting.add(count)
        return self._answer_counted(cache_misses, wait_s, may_wait=may_wait)

    async def _answer_counted(self, cache_misses: CacheMisses, wait_s: float, *, may_wait: bool) -> FetchResponse:
        """Return the response, and free the memory of the partitions. Unless the fetch `may_wait`, its client waits instead."""
        try:
            response = await self.wait_and_answer(cache_misses, wait_s if may_wait else 0.0)
        finally:
            self._services.waiting_fetches.add(-self._unwatched_count)
        if may_wait or wait_s <= TIMER_ERROR_S or self._has_records:
            return response
        return self._throttled(response, min(wait_s, THROTTLE_MAX_S))

    def _throttled(self, response: FetchResponse, pause_s: float) -> FetchResponse:
        """Pause the client's connection, and return the response with that time."""
        now = self._services.waiting_fetches.throttled_at = asyncio.get_running_loop().time()
        self._client.throttled_until = max(self._client.throttled_until, now + pause_s)
        return replace(response, throttle_time_ms=round(1000 * pause_s))

    def is_enough(self, attempt: FetchAttempt) -> bool:
        """Return whether an attempt can be sent as the response without waiting for more records."""
        return attempt.is_ready(self._min_bytes) or not self._items

    def to_read(self) -> Sequence[WantedPartition]:
        """Return the partitions that the next attempt must read."""
        return self._items

    def attempt(self, items: Sequence[WantedPartition]) -> FetchAttempt:
        """Read each of these partitions once, without waiting."""
        attempt = FetchAttempt(self._room())
        self._read_into(attempt, items)
        return attempt

    def _read_into(self, attempt: FetchAttempt, items: Sequence[WantedPartition]) -> None:
        for item in items:
            self._read(attempt, item)

    def answer(self, attempt: FetchAttempt) -> FetchResponse:
        """Build the response from the final attempt, count its bytes, and open a fetch session if the client requests one."""
        return self._response(attempt.reads, self._conclude(attempt))

    async def wait_and_answer(self, cache_misses: CacheMisses, wait_s: float) -> FetchResponse:
        """Prefetch the `cache_misses`, wait for enough records or for `wait_s`, and return the response."""
        large = self._services.large_requests
        deadline = asyncio.get_running_loop().time() + wait_s
        try:
            if not self.is_large:
                return self.answer(await self._attempt_until(deadline, cache_misses))
            self._items = await large.run(self._decode_items)
            attempt = await self._attempt_until(deadline, cache_misses)
            return await large.run(partial(self._response, attempt.reads, self._conclude(attempt)))
        finally:
            self._reserve(0)

    async def _attempt_until(self, deadline: float, misses: CacheMisses) -> FetchAttempt:
        """Read the partitions again after each change, until there is enough data or the deadline has passed. Return the last
        attempt.

        If the client wants more than one byte, the pauses between attempts double up to PAUSE_MAX_S, because each attempt reads
        everything again and may still find too little.
        """
        progress = Wakeup()
        now = asyncio.get_running_loop().time
        first_pause_s = PAUSE_MAX_S if self.is_large else PAUSE_MIN_S
        pause_count = 0
        is_last = False
        prefetches = 0
        remote_deadline = max(deadline, now() + REMOTE_WAIT_S)
        memory_deadline = deadline + MEMORY_WAIT_S
        self._subscribe(progress)
        try:
            while True:
                if misses:
                    prefetches += 1
                    is_prefetched = await self._services.cold_reads.prefetch(misses.values(), self._prefetched)
                    is_last |= not is_prefetched or now() >= deadline + COLD_WAIT_MAX_S
                progress.clear()
                attempt = await self._attempt_in_turns()
                misses = attempt.miss
                if self._lacks_memory(attempt):
                    del attempt
                    misses = {}
                    await self._wait_for_memory(memory_deadline - now())
                    is_last |= self._is_without_records
                    continue
                is_worth_more = not prefetches or (attempt.has_unread and prefetches < PREFETCHES_MAX)
                if misses and not is_last and (is_worth_more or not self.is_enough(attempt)):
                    del attempt
                    self._reserve(0)
                    continue
                until = remote_deadline if attempt.is_arriving and not attempt.size else deadline
                if is_last or self.is_enough(attempt) or now() >= until:
                    return attempt
                del attempt  # records that are not enough are not kept during the wait
                self._reserve(0)
                progress.set_within(until - now())
                await progress.wait()
                is_last = now() >= until - TIMER_ERROR_S
                if self._min_bytes > 1 and not is_last:
                    pause_count += 1
                    await sleep(min(pause_after(pause_count, first_s=first_pause_s, max_s=PAUSE_MAX_S), deadline - now()))
        finally:
            progress.close()
            self._unsubscribe(progress)

    def _lacks_memory(self, attempt: FetchAttempt) -> bool:
        """Return whether the records of an attempt must be dropped, because the memory for responses is full."""
        if attempt.size <= SMALL_BYTES:
            return False
        self._reserve(0)  # its own records are not in its way
        must_wait = self._services.responses.must_wait(self._client, has_turn=self._has_turn)
        self._reserve(attempt.size if self.is_large else 0)  # a thread will build its response
        return must_wait

    async def _wait_for_memory(self, timeout_s: float) -> None:
        self._reserve(0)
        self._prefetched = PrefetchedRanges()  # they may leave the page cache meanwhile
        responses = self._services.responses
        self._has_turn = not await responses.try_probe(self._client) and await responses.wait_for_turn(self._client, timeout_s)
        self._is_without_records = not self._has_turn

    async def _attempt_in_turns(self) -> FetchAttempt:
        """Make an attempt, with pauses for other clients if it has many partitions to read."""
        items = self.to_read()
        if len(items) <= READS_AT_ONCE_MAX:
            return self.attempt(items)
        attempt = FetchAttempt(self._room(), has_paused=True)
        async for item in self._services.large_requests.iterate_with_pauses(items):
            attempt.room = min(attempt.room, self._room())  # other requests take room during the pauses
            self._read_into(attempt, (item,))
            self._reserve(attempt.size)
            if attempt.skips_rest:
                break
        return attempt

    def _reserve(self, size: int) -> None:
        """Set the bytes that this request takes from the room of other responses."""
        if size != self._reserved_bytes:
            self._services.responses.reserve(self._client, size - self._reserved_bytes)
            self._reserved_bytes = size

    def _conclude(self, attempt: FetchAttempt) -> int:
        """Count the bytes of the final attempt, and open a fetch session if one is requested. Return its id, or NO_SESSION."""
        self._has_records = attempt.size > 0
        self._count_bytes(attempt.reads)
        return self._open_session(attempt)

    def _open_session(self, attempt: FetchAttempt) -> int:
        """Open a fetch session from an attempt, and return its id. Return NO_SESSION if none is requested or available."""
        request = self._request
        if request.session_epoch != INITIAL_EPOCH or not self._items:
            return NO_SESSION
        session = self._services.fetch_sessions.open(
            self._items,
            isolation_level=request.isolation_level,
            uses_topic_ids=self._version >= TOPIC_IDS_FROM,
            now=self._services.clock.now(),
            tenant=self._client.tenant,
        )
        if session is None:
            return NO_SESSION
        for read in attempt.reads:
            session.watch(read.item, read.tp)
            session.on_sent(read.item, self._summary_of(read))
            if attempt.has_paused:
                session.on_change(read.item)
        return session.id

    def _subscribe(self, progress: Wakeup) -> None:
        """Arrange for `progress` to be set whenever one of the requested partitions changes."""
        self._services.replicas.reads.add(self._tps(), progress.set)

    def _unsubscribe(self, progress: Wakeup) -> None:
        self._services.replicas.reads.remove(self._tps(), progress.set)

    def _tps(self) -> list[TopicPartition]:
        return [self._tp(item) for item in self._items]

    # --- reading

    def _room(self) -> int:
        """Return how many bytes of records the response may have, given the request's limit and the node's free memory."""
        return 0 if self._is_without_records else min(self._bytes_max, self._services.responses.room(self._client))

    def _read(self, attempt: FetchAttempt, item: WantedPartition) -> PartitionRead:
        """Read one partition within the remaining byte limit, add the result or the error to the attempt, and return it."""
        # The first batch is returned whole even if it exceeds the limits. Otherwise the reader could not continue (KIP-74).
        limit = min(item.wanted.partition_max_bytes, attempt.room)
        needs_batch = not (attempt.size or attempt.miss or self._is_without_records)
        read = PartitionRead(item, self._tp(item))
        try:
            read.result = self._read_partition(read, max(1, limit) if needs_batch else limit)
            miss = read.result.miss
            if miss is not None and miss.arrival is not None:
                attempt.is_arriving = True
            elif miss is not None:
                attempt.miss[read.tp] = miss
                attempt.room -= miss.size
                attempt.has_unread |= not read.size
            elif read.result.next_offset < self._end_of(read.result) and (read.size or attempt.size):
                attempt.has_backlog = True
        except ClusterError as error:
            read.error = error.with_traceback(None)
        attempt.reads.append(read)
        size = read.size
        attempt.size += size
        attempt.room -= size
        attempt.is_urgent |= read.is_urgent
        return read

    def _read_partition(self, read: PartitionRead, limit: int) -> ReadResult:
        """Authorize the client, and read at most about `limit` bytes from one partition. Raises ClusterError.

        If the client should use a closer replica, this sets `read.replica` and returns only the watermarks.
        """
        services = self._services
        item = read.item
        partition = readable_partition(services, self._client, item, read.tp, audits_denial=True)
        try:
            read.replica = self._closer_replica(partition, item)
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
                with_entries=self._with_entries,
                prefetched=self._prefetched,
            )
        except ClusterError:
            services.replicas.effects.perform(partition)  # the read may have found damage
            raise

    def _closer_replica(self, partition: Partition, item: WantedPartition) -> int | None:
        """Return the follower in the client's rack from which it should read instead of this leader, or None."""
        if self._rack is None or partition.role is not ReplicaRole.LEADER:
            return None
        partition.status.check_leads(item.wanted.current_leader_epoch)
        return self._rack.replica_for(partition, item.wanted)

    def _tp(self, item: WantedPartition) -> TopicPartition:
        """Return the topic name and index of a requested partition. The name is empty if the topic id is unknown."""
        topic = self._services.image.requested_name(item.topic, item.topic_id)
        return TopicPartition(topic, item.wanted.partition)

    def _summary_of(self, read: PartitionRead) -> ReadSummary:
        """Summarize a read for the fetch session, which uses that to decide whether the partition has changed."""
        result = read.result
        if result is None:
            return ReadSummary((-1, -1, -1), is_urgent=True)
        return ReadSummary(
            (result.high_watermark, result.last_stable_offset, result.log_start_offset),
            size=result.size,
            is_at_end=read.item.wanted.fetch_offset >= self._end_of(result),
            is_urgent=read.is_urgent,
        )

    def _end_of(self, result: ReadResult) -> int:
        """Return the offset below which the client may read: the last stable offset with `read_committed`, else the high
        watermark.
        """
        return result.last_stable_offset if self._request.isolation_level == READ_COMMITTED else result.high_watermark

    # --- answering

    def _count_bytes(self, reads: list[PartitionRead]) -> None:
        """Add the bytes of the reads to each topic's metric of outgoing traffic."""
        bytes_out = self._services.writes.traffic.bytes_out
        for read in reads:
            if read.result is not None and read.result.size:
                bytes_out[read.tp.topic] += read.result.size

    def _response(self, reads: list[PartitionRead], session_id: int) -> FetchResponse:
        image = self._services.image
        topics: dict[tuple[object, object], tuple[WantedPartition, list[FetchedPartition]]] = {}
        hints = []
        for read in reads:
            item = read.item
            fetched = self._fetched(read)
            if fetched.current_leader is not None:
                hints.append(fetched.current_leader)
            topics.setdefault((item.topic, item.topic_id.int), (item, []))[1].append(fetched)
        return FetchResponse(
            tuple([FetchedTopic(item.topic, item.topic_id, tuple(fetched)) for item, fetched in topics.values()]),
            session_id=session_id,
            node_endpoints=endpoints_of(image, self._client.listener, hints) if hints else (),
        )

    def _fetched(self, read: PartitionRead) -> FetchedPartition:
        """Convert the result of reading one partition to its entry in the response."""
        index = read.item.wanted.partition
        result = read.result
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
            records=self._records(result, read.item.wanted.fetch_offset) if result.size else result.buffers,
            aborted_transactions=self._aborted(result),
            preferred_read_replica=NO_REPLICA if read.replica is None else read.replica,
            diverging_epoch=EpochEndOffset(diverging.epoch, diverging.end_offset) if diverging is not None else None,
        )

    def _records(self, result: ReadResult, offset: int) -> Sequence[Buffer]:
        """Return the batches to send: the stored ones, with fillers and a placeholder where the client needs them."""
        is_committed = self._request.isolation_level == READ_COMMITTED
        buffers = without_emptied_markers(result.buffers) if is_committed else result.buffers
        if self._placeholders is None:
            return buffers
        return self._placeholders.batches_to_send(buffers, offset, is_at_end=result.next_offset >= self._end_of(result))

    def _aborted(self, result: ReadResult) -> tuple[AbortedTransactionStart, ...] | None:
        """Return the aborted transactions in the order of their records, or None unless the client uses `read_committed`."""
        if self._request.isolation_level != READ_COMMITTED:
            return None
        if not result.aborted:
            return ()
        aborted = in_order_of_records(result.aborted, result.buffers)
        return tuple([AbortedTransactionStart(transaction.producer_id, transaction.first_offset) for transaction in aborted])


class WatchingFetch(Fetch):
    """The base class for fetches whose partitions are known from earlier requests, so that only changed ones are read."""

    def __init__(self, services: RecordServices, call: Call[FetchRequest], watched: WatchedPartitions) -> None:
        super().__init__(services, call)
        self._watched = watched

    def _subscribe(self, progress: Wakeup) -> None:
        self._watched.subscribe(progress.set)
        if self._items:
            super()._subscribe(progress)

    def _unsubscribe(self, progress: Wakeup) -> None:
        self._watched.unsubscribe(progress.set)
        if self._items:
            super()._unsubscribe(progress)


class RepeatedFetch(WatchingFetch):
    """A Fetch request without a session that reuses the connection's previous answers for idle partitions."""

    def __init__(self, services: RecordServices, call: Call[FetchRequest], last: LastFetch) -> None:
        self._last = last
        super().__init__(services, call, last)

    def _unwatched_topics(self) -> tuple[Iterable[FetchTopic], int]:
        return self._last.uncached, self._last.uncached_count

    def _decode_items(self) -> Sequence[WantedPartition]:
        return [item for item in requested_partitions(self._topics) if item not in self._last]

    def is_enough(self, attempt: FetchAttempt) -> bool:
        return attempt.is_ready(self._min_bytes)

    def to_read(self) -> Sequence[WantedPartition]:
        apply_acl_changes(self._services, self._last)
        return [*self._last.changed, *self._items]

    def _read_into(self, attempt: FetchAttempt, items: Sequence[WantedPartition]) -> None:
        """Read the partitions, and cache the answers of those that are idle and have a place in the cache."""
        last = self._last
        for item in items:
            read = self._read(attempt, item)
            last.watch(item, read.tp)
            if (
                item.owner is None
                or read.result is None
                or item.wanted.fetch_offset < self._end_of(read.result)
                or read.is_urgent
            ):
                last.forget_answer(item)
            else:
                last.note_idle(item, self._fetched(attempt.reads.pop()))

    def _response(self, reads: list[PartitionRead], session_id: int) -> FetchResponse:
        return self._last.complete(super()._response(reads, session_id))


class SessionFetch(WatchingFetch):
    """An incremental Fetch request in a fetch session (KIP-227), whose response has only the partitions that changed."""

    def __init__(self, services: RecordServices, call: Call[FetchRequest], session: FetchSession, epoch: int) -> None:
        super().__init__(services, call, session)
        self._session = session
        self._epoch = epoch  # of the session, when it accepted this request

    def is_enough(self, attempt: FetchAttempt) -> bool:
        return attempt.is_ready(self._min_bytes) or self._session.refusal(self._epoch) is not None

    def _unwatched_topics(self) -> tuple[Iterable[FetchTopic], int]:
        return (), 0

    def to_read(self) -> Sequence[WantedPartition]:
        apply_acl_changes(self._services, self._session)
        return self._session.changed

    def _read_into(self, attempt: FetchAttempt, items: Sequence[WantedPartition]) -> None:
        """Read the partitions, and keep only the results that must be sent to the client."""
        for item in items:
            if attempt.size and attempt.room <= 0:
                attempt.has_backlog = attempt.skips_rest = True
                break  # the remaining partitions are read first in the next request
            read = self._read(attempt, item)
            self._session.watch(item, read.tp)
            read.summary = summary = self._summary_of(read)
            if not self._session.must_send(item, summary):
                attempt.reads.pop()

    def answer(self, attempt: FetchAttempt) -> FetchResponse:
        refusal = self._session.refusal(self._epoch)
        if refusal is not None:
            return FetchResponse((), error_code=refusal.code, session_id=self._session.id)
        for read in attempt.reads:
            assert read.summary is not None
            self._session.on_sent(read.item, read.summary)
            if attempt.has_paused:
                self._session.on_change(read.item)
        self._count_bytes(attempt.reads)
        return self._response(attempt.reads, self._session.id)


API = Api(
    key=ApiKey.FETCH,
    versions=VERSIONS,
    handle=handle_fetch,
    permissions=(RequiredPermission(READ, TOPIC, "topics.name", by_handler=True),),
    decode=decode_packed_fetch,
    encode=encode_fetch_response,
)
