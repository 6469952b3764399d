# ShareFetch, v1 to v2
# v2: record_limit (KIP-1206), renewal of locks (KIP-1222)
"""Applies a share group member's acknowledgments, and locks more records for it.

The response has whole batches, and the ranges of offsets in them that the member has acquired.

    acknowledge -> acquire from each partition, waiting until there are records -> store both with one write -> respond
"""

import asyncio
from collections.abc import Awaitable

from quorumlog.coordinators.deliveries.acquiring import AcquisitionBudget
from quorumlog.host.sleep import sleep
from quorumlog.metadata.access.quotas import CONSUMER_BYTE_RATE
from quorumlog.metadata.configs.share import ShareConfig
from quorumlog.partitions.log.residence import PrefetchedRanges
from quorumlog.partitions.results import CacheMiss
from quorumlog.wire import requests
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicIdPartition
from quorumlog.wire.workers import WATCH_EPOCH, WATCHED_GROUPS_MAX

from ..features.shares.reading import AcquiredRecords
from ..features.shares.sessions import FINAL_EPOCH, INITIAL_EPOCH, ShareSession
from ..features.shares.share_partition import SharePartition, Stored
from ..kafka.api import Api, Call
from ..kafka.memory.responses import begin_fetch
from ..kafka.permissions import READ, READ_GROUP, TOPIC, RequiredPermission
from ..kafka.services import ShareServices
from ..tasks import wait_at_most
from .shared.sharing import Fields, Outcomes, acknowledge, all_stored, error_fields, error_of, led_partition, response_of

WAIT_MAX_S = 300.0
SHORT_WAIT_S = 0.02
MEMORY_WAIT_S = 1.0  # even for a member that never waits for records, or it would never have its turn
LOAD_WAIT_S = 0.5
LATE_PREFETCHES_MAX = 8  # the most prefetches from disk after `max_wait_ms` has passed
RECORDS_MAX = 100_000  # in one response
BATCH_OPTIMIZED, RECORD_LIMIT = 0, 1
NO_RECORDS: Fields = {"acknowledge_error_code": 0, "acknowledge_error_message": None, "records": b"", "acquired_records": ()}


def handle_share_fetch(services: ShareServices, call: Call[requests.ShareFetch]) -> Fields | Awaitable[Fields]:
    message = call.message
    shares = services.shares
    try:
        _check(message)
        if message.share_session_epoch == WATCH_EPOCH and message.watched_groups:
            return _watch(services, call)
        session = shares.sessions.open_or_advance(message.group_id, message.member_id, message.share_session_epoch, call.client)
        added = session.change(
            [(topic.topic_id, item.partition_index) for topic in message.topics for item in topic.partitions],
            [(topic.topic_id, index) for topic in message.forgotten_topics_data for index in topic.partitions],
        )
    except ClusterError as error:
        return error_fields(error)
    session.fetched_at = services.clock.now()
    shares.check_leases(session.group_id, added)
    if added:
        shares.summons.notify_other_nodes(session.group_id)
    acknowledged = acknowledge(services, call, session, is_fetch=True)
    config = shares.config_of(session.group_id)
    _check_earlier_locks(services, message, session, config)
    fetch = ShareFetch(services, call, session, config, acknowledged)
    if message.share_session_epoch == FINAL_EPOCH:
        shares.sessions.close(session)
    fetch.attempt(is_last=message.max_wait_ms <= 0)  # before the acknowledgments are sent to the coordinator
    return fetch.answer()


def _check_earlier_locks(
    services: ShareServices, message: requests.ShareFetch, session: ShareSession, config: ShareConfig
) -> None:
    """Release the locks that the member may have forgotten, or require their renewal if it manages them itself."""
    is_new = message.share_session_epoch == INITIAL_EPOCH
    has_no_jobs = message.max_records > 0 and (session.fetches_one_node_at_a_time or is_new)
    # If an idle member still holds locks, its client has lost an acknowledgment. The locks would keep it from getting new jobs.
    if has_no_jobs and session.is_limited_by(config):
        services.shares.release(session)
    elif is_new and session.manages_own_locks:
        services.shares.require_renewal(session)


async def _watch(services: ShareServices, call: Call[requests.ShareFetch]) -> Fields:
    """Wait for records in the member's sessions with several groups, and respond with their topics (`wire/workers.py`)."""
    member_id = call.message.member_id or ""
    named = dict.fromkeys(call.message.watched_groups[:WATCHED_GROUPS_MAX])
    sessions = [services.shares.sessions.find(group_id, member_id) for group_id in named]
    # A session of the same user proves the permission for its group.
    group_ids = [session.group_id for session in sessions if session and session.client.principal == call.client.principal]
    if len(group_ids) < len(named):
        return error_fields(ClusterError(ErrorCode.share_session_not_found, "a watch needs a share session with each group"))
    topic_ids = await services.shares.watches.wait(member_id, group_ids, min(WAIT_MAX_S, call.message.max_wait_ms / 1000))
    return {"responses": [{"topic_id": topic_id, "partitions": []} for topic_id in topic_ids]}


def _check(message: requests.ShareFetch) -> None:
    """Raise INVALID_REQUEST if the acquire mode is unknown, or the fields of a ShareFetch request contradict each other."""
    if message.is_renew_ack and (message.max_wait_ms or message.min_bytes or message.max_bytes or message.max_records):
        raise ClusterError(ErrorCode.invalid_request, "with IsRenewAck, MaxWaitMs, MinBytes, MaxBytes and MaxRecords must be 0")
    if message.share_acquire_mode not in (BATCH_OPTIMIZED, RECORD_LIMIT):
        raise ClusterError(ErrorCode.invalid_request, f"acquire mode {message.share_acquire_mode} is unknown")
    if message.share_session_epoch == INITIAL_EPOCH and any(
        item.acknowledgement_batches for topic in message.topics for item in topic.partitions
    ):
        raise ClusterError(ErrorCode.invalid_request, "a request that opens a share session cannot have acknowledgments")


class ShareFetch:
    """One ShareFetch request in progress: it acquires records for a member, waits if there are none, and builds the response."""

    def __init__(
        self,
        services: ShareServices,
        call: Call[requests.ShareFetch],
        session: ShareSession,
        config: ShareConfig,
        acknowledged: Outcomes,
    ) -> None:
        message = call.message
        self._services = services
        self._call = call
        begin_fetch(call.client, message.max_wait_ms)
        self._session = session
        self._config = config
        self._acknowledged = acknowledged
        self._demand = self._new_demand()
        self._bytes_max = services.throttling.fetch_bytes_max(call, min(message.max_bytes, services.config.fetch_bytes_max))
        self._prefetched = PrefetchedRanges()
        self._shares: dict[TopicIdPartition, SharePartition] = {}
        self._taken: dict[
            TopicIdPartition, tuple[AcquiredRecords, Stored]
        ] = {}  # acquired records, and the wait until their locks are stored
        self._errors: dict[TopicIdPartition, ClusterError] = {}
        self._cache_misses: list[CacheMiss] = []  # what to prefetch from disk before the next attempt
        self._lacks_memory = False  # the last attempt found the memory for responses full
        self._reserved_bytes = 0  # of that memory, for the acquired records
        self._has_turn = False  # it has waited for that memory
        self._is_interrupted = False  # the last attempt stopped early, so the next one follows without a wait

    def _new_demand(self) -> AcquisitionBudget:
        """Return how many records the request may acquire with the group's settings."""
        config = self._config
        message = self._call.message
        room = RECORDS_MAX
        if self._session.is_limited_by(config):
            room = config.share_member_max_record_locks - self._services.shares.held_by(self._session)
        is_exact = message.share_acquire_mode == RECORD_LIMIT or config.share_acquire_mode == "record_limit"
        return AcquisitionBudget(self._session.member_id, min(message.max_records, room), is_exact or config.limits_members)

    @property
    def _is_done(self) -> bool:
        """Whether the request needs no more attempts: it has records or an error, or it wants no records."""
        wants_records = self._session.is_open and self._call.message.max_records > 0 and self._bytes_max > 0
        return bool(self._taken or self._errors) or not wants_records

    def attempt(self, *, is_last: bool) -> None:
        """Try once to acquire records from the session's partitions, without waiting. The last attempt ignores `min_bytes`."""
        self._cache_misses = []
        self._is_interrupted = self._lacks_memory = False
        if self._is_done:
            return
        if (config := self._services.shares.config_of(self._session.group_id)) is not self._config:  # changed during the wait
            self._config = config
            self._demand = self._new_demand()
        shares = [share for partition_id in self._session.wanted if (share := self._share(partition_id)) is not None]
        if self._call.message.min_bytes > 1 and not is_last and not self._has_enough(shares):
            return
        if self._services.shares.is_paused(self._config):
            return
        client = self._call.client
        room = min(self._bytes_max, self._services.responses.room(client))
        self._lacks_memory = self._services.responses.must_wait(client, has_turn=self._has_turn)
        if self._lacks_memory:
            return
        for share in shares:
            room -= self._take(share, room)
        self._reserve(sum(taken.size for taken, _ in self._taken.values()))
        if self._config.limits_members and not self._session.may_fetch_ahead:
            self._allow_time_for_each_job()

    def _reserve(self, size: int) -> None:
        """Set the bytes that this request takes from the room of other responses."""
        self._services.responses.reserve(self._call.client, size - self._reserved_bytes)
        self._reserved_bytes = size

    def _allow_time_for_each_job(self) -> None:
        """Multiply the duration of the new locks by their number.

        The worker runs the jobs one after the other, and sends their acknowledgments after the last one.
        """
        job_count = sum(end - first for taken, _ in self._taken.values() for first, end, _ in taken.ranges)
        if job_count < 2:
            return
        duration_s = job_count * self._demand.lock_duration_factor * self._config.share_record_lock_duration_ms / 1000
        deadline = self._session.acknowledgment_deadline = self._session.served_at + duration_s
        for partition_id, (taken, _) in self._taken.items():
            share = self._shares[partition_id]
            share.extend_locks(self._session.member_id, [acquired[:2] for acquired in taken.ranges], deadline)
            self._taken[partition_id] = taken, share.wait_stored()

    def _share(self, partition_id: TopicIdPartition) -> SharePartition | None:
        """Return the group's share partition, and start to load it if needed. On an error, record that and return None."""
        try:
            partition = led_partition(self._services, self._call, partition_id)
            previous = self._shares.get(partition_id)
            if previous is not None and previous.dropped is not None and not previous.has_served:  # its load has failed
                raise previous.dropped
        except ClusterError as error:
            self._errors[partition_id] = error.bare()
            return None
        share = self._shares[partition_id] = self._services.shares.load(self._session.group_id, partition)
        return share

    def _has_enough(self, shares: list[SharePartition]) -> bool:
        """Return whether the share partitions together have the request's `min_bytes` ready."""
        ready = sum(share.bytes_ready for share in shares)
        return ready >= min(self._call.message.min_bytes, self._bytes_max)

    def _take(self, share: SharePartition, room: int) -> int:
        """Acquire records from one share partition within the byte limit `room`, and return their size in bytes."""
        if not self._session.may_fetch_ahead or self._config.is_pushed:  # a gateway first renews the locks that it knows
            share.release_inherited_locks(self._session.member_id)
        if self._session.is_limited_by(self._config) and not self._session.fetches_one_node_at_a_time:
            image = self._services.image
            self._demand.lock_duration_factor = min(len(image.brokers), len(image.topics[share.partition.tp.topic].partitions))
        try:
            taken = share.acquire(self._demand, room, self._prefetched)
        except ClusterError as error:
            self._errors[share.partition_id] = error.bare()
            self._services.replicas.effects.perform(share.partition)  # the read may have found damage
            return 0
        if taken is None:
            return 0
        if taken.ranges:
            self._taken[share.partition_id] = taken, share.wait_stored()
            self._session.on_served(share.partition_id)
            if self._config.limits_members:
                self._session.unacknowledged_partitions.add(share.partition_id)
                self._session.served_at = share.used_at
                self._session.acknowledgment_deadline = (
                    share.used_at + self._demand.lock_duration_factor * self._config.share_record_lock_duration_ms / 1000
                )
        elif taken.miss is not None and taken.miss.arrival is None:  # a read from the object store is awaited like new records
            self._cache_misses.append(taken.miss)
        self._is_interrupted |= taken.is_interrupted
        return taken.size

    async def answer(self) -> Fields:
        """Wait for records if there are none yet, wait until acknowledgments and locks are stored, and return the response."""
        try:
            if self._session.manages_own_locks and not self._is_done:
                await self._await_loads()
            if not self._is_done:
                await self._wait()
            await all_stored([*self._acknowledged.values(), *(stored for _, stored in self._taken.values())])
        finally:
            self._reserve(0)
        return self._response()

    async def _await_loads(self) -> None:
        """Wait briefly for share partitions that are loading. A member that never waits would not learn why a load fails."""
        deadline = self._services.clock.now() + LOAD_WAIT_S
        if loading := [share for share in self._shares.values() if share.deliveries is None]:
            for share in loading:
                await wait_at_most(share.load_ended, max(0.0, deadline - self._services.clock.now()))
            self.attempt(is_last=True)

    async def _wait(self) -> None:
        """Try again to acquire records after each change, until that succeeds, the wait expires, or another node summons the
        member.
        """
        now = asyncio.get_running_loop().time
        progress = asyncio.Event()
        late_prefetches = 0
        deadline = now() + min(self._wait_max_s(), self._call.message.max_wait_ms / 1000)
        memory_deadline = max(deadline, now() + MEMORY_WAIT_S)
        tps = [share.partition.tp for share in self._shares.values()]
        self._services.replicas.reads.add(tps, progress.set)
        self._session.wakes.append(progress.set)
        progress.set()  # something may have changed since the first attempt
        try:
            while not self._is_done and late_prefetches < LATE_PREFETCHES_MAX:
                if self._cache_misses:
                    late_prefetches += now() >= deadline
                    if not await self._services.cold_reads.prefetch(self._cache_misses, self._prefetched):
                        return
                elif self._lacks_memory and now() < memory_deadline:
                    if await self._services.responses.try_probe(self._call.client):
                        return
                    self._has_turn = await self._services.responses.wait_for_turn(self._call.client, memory_deadline - now())
                elif now() >= deadline:
                    return
                elif self._is_interrupted:
                    await sleep(0)
                elif self._services.shares.summons.take_early_response(self._session):
                    return
                else:
                    await wait_at_most(progress, deadline - now())
                progress.clear()
                self.attempt(is_last=now() >= deadline)
        finally:
            self._services.replicas.reads.remove(tps, progress.set)
            self._session.wakes.remove(progress.set)

    def _wait_max_s(self) -> float:
        """Return the node's own limit on the wait for records, which is short if a long wait would stall the member."""
        image = self._services.image
        if self._demand.records <= 0:  # the member is at its limit, and its acknowledgments wait for this response
            return max(SHORT_WAIT_S, (self._services.clock.now() - self._session.served_at) / 10)
        if not self._session.fetches_one_node_at_a_time or len(image.brokers) == 1:
            return WAIT_MAX_S
        is_new = self._call.message.share_session_epoch == INITIAL_EPOCH  # a node can summon only a member with a session there
        return SHORT_WAIT_S if is_new and self._config.share_assignor == "all" else WAIT_MAX_S

    def _response(self) -> Fields:
        """Build the response from the results of the acknowledgments, the errors, and the records whose locks were stored."""
        is_full = self._call.message.share_session_epoch == INITIAL_EPOCH
        partitions: dict[TopicIdPartition, Fields] = {
            partition_id: {} for partition_id in (self._session.wanted if is_full else ())
        }
        errors = dict(self._errors)
        for partition_id, outcome in self._acknowledged.items():
            partitions[partition_id] = {}
            if (error := error_of(outcome)) is not None:
                partitions[partition_id] = {"acknowledge_error_code": error.code, "acknowledge_error_message": error.message}
                errors.setdefault(partition_id, error)
        for partition_id, error in self._errors.items():
            # Clients treat an unexpected code for a partition as fatal.
            code = ErrorCode.not_leader_or_follower if error.code is ErrorCode.request_timed_out else error.code
            partitions.setdefault(partition_id, {}).update(error_code=code, error_message=error.message)
        for partition_id, (taken, stored) in self._taken.items():
            if stored.result() is None:
                partitions.setdefault(partition_id, {}).update(self._records(partition_id, taken))
        partitions = {partition_id: NO_RECORDS | fields for partition_id, fields in partitions.items()}
        return response_of(self._services, self._call, self._session.group_id, partitions, errors)

    def _records(self, partition_id: TopicIdPartition, taken: AcquiredRecords) -> Fields:
        """Return the response fields for a partition's acquired records, and charge their bytes to the metrics and the quota.

        Adjacent ranges with the same delivery count are merged, until they have the request's `batch_size`.
        """
        services = self._services
        services.writes.traffic.bytes_out[self._shares[partition_id].partition.tp.topic] += taken.size
        if services.throttling.is_on:
            services.throttling.charge(CONSUMER_BYTE_RATE, self._call, taken.size)
        acquired: list[Fields] = []
        batch_size = self._call.message.batch_size
        merged_max = RECORDS_MAX if self._demand.is_exact or batch_size <= 0 else batch_size
        for first, end, count in taken.ranges:
            continues = acquired and acquired[-1]["last_offset"] + 1 == first and acquired[-1]["delivery_count"] == count
            if continues and first - acquired[-1]["first_offset"] < merged_max:
                acquired[-1]["last_offset"] = end - 1
            else:
                acquired.append({"first_offset": first, "last_offset": end - 1, "delivery_count": count})
        return {"records": b"".join(taken.batches), "acquired_records": acquired}


API = Api(
    key=ApiKey.SHARE_FETCH,
    versions=range(1, 3),
    handle=handle_share_fetch,
    permissions=(READ_GROUP, RequiredPermission(READ, TOPIC, "topics.topic_id", by_handler=True)),
)
