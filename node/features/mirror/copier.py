"""Fetches the records of one running mirror, for the partitions that this node leads.

    _route: Metadata -> LedCopy.set_source_leader -> one task for each leader at the source
    _fetch_from: OffsetForLeaderEpoch -> LedCopy.on_epoch_end -> (the controller records the epoch)
                 Fetch -> Writes.write_decided -> PartitionMirror.append_fetched

A partition has at most two appended responses that are not committed, so slow followers slow the copy down.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable
from contextlib import closing
from functools import partial
from itertools import count
from typing import Any

from quorumlog.host.sleep import sleep
from quorumlog.metadata.configs.mirror import MirrorConfig
from quorumlog.metadata.image import Endpoint
from quorumlog.partitions.mirroring import MirrorStopped, SourceBehind
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.ids import NO_TOPIC_ID, Offset

from ...leading.leading import Leading
from ...leading.write import DiskFull
from ...tasks import Tasks, wait_at_most
from .led import FAILURES, LedCopy, SourceLeader
from .source import Dialer, SourceCluster, SourceConnection, SourceError, check

logger = logging.getLogger(__name__)

FETCH_BYTES = 4 << 20
PARTITION_BYTES = 2 << 20
WITHHELD_BYTES_MAX = 128 << 20  # in all partitions together
IDLE_WAIT_MS = 500  # the `max_wait_ms` of a fetch
BUSY_WAIT_MS = 20  # the same, while other partitions wait to be included in the next fetch
ROUTE_PAUSE_S = 0.1
FAILED_ROUTE_PAUSE_S = 0.5
THROTTLE_S_MAX = 30.0  # the longest pause that the source can request
EARLIEST = -2
BY_NAME = range(5, 13)  # versions of Fetch with topic names; 5 is the first with the log start offset
BY_ANY = range(5, 1 << 15)  # also the versions from 13 on, which need topic ids
WITH_CURRENT_EPOCH = range(2, 1 << 15)  # versions of OffsetForLeaderEpoch


class Copier:
    """The fetch loops of one running mirror, which copy records into the partitions that this node leads.

    It lives as long as the mirror runs with the same settings. Its owner closes `tasks`.
    """

    def __init__(
        self, name: str, config: MirrorConfig, leading: Leading, dialer: Dialer, led: Callable[[], list[LedCopy]], tasks: Tasks
    ) -> None:
        self._name = name
        self._config = config
        self._dialer = dialer
        self._led = led
        self._tasks = tasks
        self._clock = leading.clock
        self._writes = leading.writes
        self._effects = leading.replicas.effects
        self._fetching: dict[Endpoint, None] = {}  # the source's brokers that have a fetch loop
        self._committed = asyncio.Event()
        self._throttled_until = 0.0
        self._error: str | None = None  # the last one that was logged
        tasks.spawn(self._route(), f"routes of mirror {name}")

    # --- finding the leaders

    async def _route(self) -> None:
        """Find the source's leader for each partition that has no route, repeatedly, until cancelled."""
        for led_copy in self._led():
            led_copy.set_source_leader(None)
        with closing(SourceCluster(self._config, self._dialer)) as source:
            while True:
                unrouted = [led_copy for led_copy in self._led() if led_copy.route is None and led_copy.is_due]
                is_found = await self._locate(source, unrouted) if unrouted else True
                await sleep(ROUTE_PAUSE_S if is_found else FAILED_ROUTE_PAUSE_S)

    async def _locate(self, source: SourceCluster, unrouted: list[LedCopy]) -> bool:
        """Route these partitions by the source's metadata, and start a fetch loop for each new leader.

        Return False if the metadata request has failed.
        """
        try:
            topics = await source.topics(sorted({led_copy.partition.tp.topic for led_copy in unrouted}))
        except SourceError as error:
            self._fail(unrouted, error)
            return False
        source.distrust_contact()
        partitions = {
            (name, partition.partition_index): partition for name, topic in topics.items() for partition in topic.partitions
        }
        for led_copy in unrouted:
            try:
                route = _route_of(
                    led_copy, topics.get(led_copy.partition.tp.topic), partitions.get(led_copy.partition.tp), source
                )
            except FAILURES as error:
                led_copy.fail(error)
                continue
            led_copy.set_source_leader(route)
            if route.endpoint not in self._fetching:
                self._fetching[route.endpoint] = None
                self._tasks.spawn(self._fetch_from(route.endpoint), f"mirror {self._name} from {route.endpoint.host}")
        return True

    def _fail(self, led: list[LedCopy], error: SourceError) -> None:
        """Mark all these partitions as failing, and log the error unless it repeats the previous one."""
        if str(error) != self._error:
            logger.warning("mirror %s: %s", self._name, error)
        self._error = str(error)
        for led_copy in led:
            led_copy.fail(error)

    # --- fetching

    async def _fetch_from(self, endpoint: Endpoint) -> None:
        """Check and fetch the partitions that one broker of the source leads, until none is routed to it."""
        with closing(SourceConnection(self._config, self._dialer, endpoint)) as connection:
            for turn in count():
                while (pause_s := self._throttled_until - self._clock.now()) > 0:
                    await sleep(pause_s)
                routed = self._routed_to(endpoint)
                if not routed:
                    del self._fetching[endpoint]
                    return
                due = [led_copy for led_copy in routed if led_copy.is_due]
                ready = [
                    led_copy
                    for led_copy in due
                    if led_copy.partition.high_watermark >= led_copy.awaited_offset and led_copy.is_epoch_recorded
                ]
                if unchecked := [led_copy for led_copy in due if led_copy.needs_epoch_check]:
                    await self._check_epochs(endpoint, connection, unchecked)
                elif ready:
                    first = turn % len(ready)  # rotate, because a full response leaves out the last partitions
                    wait_ms = IDLE_WAIT_MS if len(ready) == len(due) else BUSY_WAIT_MS
                    await self._fetch(endpoint, connection, ready[first:] + ready[:first], wait_ms)
                else:
                    await wait_at_most(self._committed, ROUTE_PAUSE_S)

    def on_committed(self) -> None:
        """Wake the fetch loops that wait for a commit, after the high watermark of a mirrored partition has advanced."""
        committed, self._committed = self._committed, asyncio.Event()
        committed.set()

    async def _check_epochs(self, endpoint: Endpoint, connection: SourceConnection, led: list[LedCopy]) -> None:
        """Check with OffsetForLeaderEpoch that a new leader of the source has not lost copied records (KIP-320).

        A comparison of the last batch is not enough, because compaction may have removed that batch at the source.
        """
        try:
            ends = await _epoch_ends(connection, [led_copy for led_copy in led if 0 <= led_copy.source_epoch < _epoch(led_copy)])
        except SourceError as error:
            self._fail(self._routed_to(endpoint), error)
            return
        for led_copy in filter(lambda led_copy: led_copy.needs_epoch_check, led):
            try:
                code, end = ends.get(led_copy.partition.tp, (ErrorCode.none, -1))
                check(code, str(led_copy.partition.tp))
                led_copy.on_epoch_end(end)
            except FAILURES as error:
                led_copy.fail(error)

    async def _fetch(self, endpoint: Endpoint, connection: SourceConnection, ready: list[LedCopy], wait_ms: int) -> None:
        """Send one Fetch for these partitions, and append the response. Errors are recorded in the affected partitions."""
        requested_at = self._clock.now()
        offsets = {}
        for led_copy in ready:
            try:
                offsets[led_copy] = led_copy.copy.fetch_offset
            except FAILURES as error:
                self._fail_one(led_copy, error)
        try:
            response = await connection.send(fetch_request(self._config, offsets, wait_ms))
            check(response.error_code, "a fetch")
            self._error = None
            await self._find_starts(connection, await self._take(response, offsets, requested_at))
        except SourceError as error:
            self._fail(self._routed_to(endpoint), error)

    def _routed_to(self, endpoint: Endpoint) -> list[LedCopy]:
        return [led_copy for led_copy in self._led() if led_copy.route is not None and led_copy.route.endpoint == endpoint]

    async def _take(self, response: Struct, offsets: dict[LedCopy, Offset], requested_at: float) -> list[LedCopy]:
        """Append the records of a Fetch response, update the throttle, and return the partitions whose offset is out of range."""
        requested = {
            (key, led_copy.partition.tp.partition): led_copy
            for led_copy in offsets
            for key in (led_copy.partition.tp.topic, led_copy.source_id)
        }
        out_of_range = []
        size = 0
        for topic in response.responses:
            for fetched in topic.partitions:
                led_copy = requested.pop((topic.topic or topic.topic_id, fetched.partition_index), None)
                if led_copy is None or not led_copy.is_due:
                    continue
                if fetched.error_code == ErrorCode.offset_out_of_range:
                    out_of_range.append(led_copy)
                    continue
                try:
                    self._append(led_copy, fetched, requested_at)
                    led_copy.on_fetched(requested_at)
                except FAILURES as error:
                    self._fail_one(led_copy, error)
                if fetched.records:
                    size += len(fetched.records)
                    await sleep(0)
        self._limit_withheld()
        rate = self._config.throttle_bytes_per_second
        now = self._clock.now()
        rate_limited_until = max(self._throttled_until, requested_at) + size / rate if rate else 0.0
        self._throttled_until = max(rate_limited_until, now + min(THROTTLE_S_MAX, response.throttle_time_ms / 1000))
        return out_of_range

    def _limit_withheld(self) -> None:
        """Let the partitions append their withheld batches without a cut, if these take too much memory."""
        of_partitions = [led_copy.copy.withheld for led_copy in self._led()]
        if sum(withheld.size for withheld in of_partitions) > WITHHELD_BYTES_MAX:
            for withheld in of_partitions:
                withheld.cut = None

    def _append(self, led_copy: LedCopy, fetched: Struct, requested_at: float) -> None:
        """Append one partition's fetched records to its copy. If the disk is full, advance the log start, and raise DiskFull."""
        check(fetched.error_code, str(led_copy.partition.tp))
        records = fetched.records or b""
        start = fetched.log_start_offset
        take = partial(led_copy.copy.append_fetched, records, start=start, end=fetched.high_watermark, requested_at=requested_at)
        try:
            appended = self._writes.write_decided(led_copy.partition, take, new_bytes=len(records))
        except DiskFull:
            led_copy.copy.follow_start(start)  # nothing else deletes records of a copy
            raise
        if appended is not None:
            led_copy.awaited_offset = appended.base_offset

    async def _find_starts(self, connection: SourceConnection, led: list[LedCopy]) -> None:
        """Request the source's log start offsets for partitions whose fetch was out of range, and pass them to the copies.

        That error does not say whether the offset was before the start or after the end of the log.
        """
        if not led:
            return
        topics = defaultdict(list)
        for led_copy in led:
            name, index = led_copy.partition.tp
            topics[name].append({"partition_index": index, "current_leader_epoch": _epoch(led_copy), "timestamp": EARLIEST})
        body = {"replica_id": -1, "topics": [{"name": name, "partitions": partitions} for name, partitions in topics.items()]}
        response = await connection.send(OutgoingRequest(ApiKey.LIST_OFFSETS, body, range(1, 10)))
        listed = {(topic.name, result.partition_index): result for topic in response.topics for result in topic.partitions}
        for led_copy in filter(lambda led_copy: led_copy.is_due, led):
            try:
                result = listed.get(led_copy.partition.tp)
                check(ErrorCode.unknown_topic_or_partition if result is None else result.error_code, str(led_copy.partition.tp))
                led_copy.copy.on_out_of_range(listed[led_copy.partition.tp].offset)
            except FAILURES as error:
                self._fail_one(led_copy, error)

    def _fail_one(self, led_copy: LedCopy, error: Exception) -> None:
        """Record an error of one partition, and let the node react to any damage that was found in its log."""
        led_copy.fail(error)
        self._effects.perform(led_copy.partition)  # it may have found damage


def fetch_request(
    config: MirrorConfig, offsets: dict[LedCopy, Offset], wait_ms: int, *, is_committed: bool = False
) -> OutgoingRequest:
    """Build a Fetch request to the source for these partitions and offsets. `is_committed` selects `read_committed`."""
    topics: dict[str, dict[str, Any]] = {}
    for led_copy, offset in offsets.items():
        name, index = led_copy.partition.tp
        partition_request = {"partition": index, "fetch_offset": offset, "partition_max_bytes": PARTITION_BYTES}
        topic = topics.setdefault(name, {"topic": name, "topic_id": led_copy.source_id, "partitions": []})
        topic["partitions"].append(partition_request | {"current_leader_epoch": _epoch(led_copy)})
    bytes_max = min(FETCH_BYTES, config.throttle_bytes_per_second or FETCH_BYTES)
    body = {"max_wait_ms": wait_ms, "min_bytes": 1, "max_bytes": bytes_max, "topics": list(topics.values())}
    body |= {"replica_id": -1, "session_epoch": -1, "isolation_level": int(is_committed)}
    return OutgoingRequest(
        ApiKey.FETCH, body, BY_ANY if all(led_copy.source_id != NO_TOPIC_ID for led_copy in offsets) else BY_NAME
    )


async def _epoch_ends(connection: SourceConnection, led: list[LedCopy]) -> dict[tuple[str, int], tuple[int, Offset]]:
    """Request from the source where each partition's recorded leader epoch ends; return (error code, offset) by partition.

    The result is empty if the source does not support the request. Raises SourceError.
    """
    if not led or not await connection.offers(ApiKey.OFFSET_FOR_LEADER_EPOCH, WITH_CURRENT_EPOCH):
        return {}
    topics = defaultdict(list)
    for led_copy in led:
        name, index = led_copy.partition.tp
        topics[name].append({"partition": index, "current_leader_epoch": _epoch(led_copy), "leader_epoch": led_copy.source_epoch})
    body = {"replica_id": -1, "topics": [{"topic": name, "partitions": partitions} for name, partitions in topics.items()]}
    response = await connection.send(OutgoingRequest(ApiKey.OFFSET_FOR_LEADER_EPOCH, body, WITH_CURRENT_EPOCH))
    return {
        (topic.topic, result.partition): (result.error_code, result.end_offset)
        for topic in response.topics
        for result in topic.partitions
    }


def _route_of(led_copy: LedCopy, topic: Struct | None, partition: Struct | None, source: SourceCluster) -> SourceLeader:
    """Return the address and epoch of a partition's leader from the source's metadata.

    Raises MirrorStopped if the source's topic was deleted or created again, and SourceError for other errors.
    """
    tp = led_copy.partition.tp
    if topic is None or topic.error_code == ErrorCode.unknown_topic_or_partition:
        raise SourceBehind(f"the source has no topic {tp.topic} any more")
    check(topic.error_code, f"topic {tp.topic}")
    if NO_TOPIC_ID != led_copy.source_id != topic.topic_id != NO_TOPIC_ID:
        raise MirrorStopped(f"the source has deleted the topic {tp.topic}, and created it again")
    if partition is None or partition.leader_id not in source.brokers:
        raise SourceError(f"{tp} has no leader at the source")
    return SourceLeader(source.brokers[partition.leader_id], partition.leader_epoch)


def _epoch(led_copy: LedCopy) -> int:
    """Return the current leader epoch of the partition at the source, or -1 if it has no route."""
    return -1 if led_copy.route is None else led_copy.route.leader_epoch
