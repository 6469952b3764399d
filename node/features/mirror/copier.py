"""Fetches the records of one running mirror, for the partitions that this node leads.

    _route: Metadata -> LedCopy.follow -> one task for each leader at the source
    _fetch_from: OffsetForLeaderEpoch -> LedCopy.on_epoch_end -> (the controller records the epoch)
                 Fetch -> Writes.write_decided -> Copy.take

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
from quorumlog.partitions.mirroring import Lacking, Stopped
from quorumlog.wire.client.conversation import Request
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.ids import NO_TOPIC_ID, Offset

from ...leading.leading import Leading
from ...leading.write import DiskFull
from ...tasks import Tasks, wait_at_most
from .led import FAILURES, LedCopy, Route
from .source import Connection, Dialer, Source, SourceError, check

logger = logging.getLogger(__name__)

FETCH_BYTES, PARTITION_BYTES = 4 << 20, 2 << 20
IDLE_WAIT_MS, BUSY_WAIT_MS = 500, 20  # of a fetch; the second while other partitions wait for their turn
ROUTE_PAUSE_S, FAILED_ROUTE_PAUSE_S = 0.1, 0.5
THROTTLE_S_MAX = 30.0  # that the source can request
EARLIEST = -2
BY_NAME, BY_ANY = range(5, 13), range(5, 1 << 15)  # versions of Fetch; 5 has the log start, and 13 needs topic ids
WITH_CURRENT_EPOCH = range(2, 1 << 15)  # versions of OffsetForLeaderEpoch


class Copier:
    """The fetch loops of one running mirror, which copy records into the partitions that this node leads.

    It lives as long as the mirror runs with the same settings. Its owner closes `tasks`.
    """

    def __init__(
        self, name: str, config: MirrorConfig, leading: Leading, dialer: Dialer, led: Callable[[], list[LedCopy]], tasks: Tasks
    ) -> None:
        self._name, self._config, self._dialer, self._led, self._tasks = name, config, dialer, led, tasks
        self._clock, self._writes, self._effects = leading.clock, leading.writes, leading.replicas.effects
        self._fetching: dict[Endpoint, None] = {}
        self._committed = asyncio.Event()
        self._throttled_until = 0.0
        self._error: str | None = None  # the last one that was logged
        tasks.spawn(self._route(), f"routes of mirror {name}")

    # --- finding the leaders

    async def _route(self) -> None:
        """Find the source's leader for each partition that has no route, repeatedly, until cancelled."""
        for one in self._led():
            one.follow(None)
        with closing(Source(self._config, self._dialer)) as source:
            while True:
                lost = [one for one in self._led() if one.route is None and one.is_due]
                is_found = await self._locate(source, lost) if lost else True
                await sleep(ROUTE_PAUSE_S if is_found else FAILED_ROUTE_PAUSE_S)

    async def _locate(self, source: Source, lost: list[LedCopy]) -> bool:
        """Route these partitions by the source's metadata, and start a fetch loop for each new leader.

        Return False if the metadata request has failed.
        """
        try:
            topics = await source.topics(sorted({one.partition.tp.topic for one in lost}))
        except SourceError as error:
            self._fail(lost, error)
            return False
        source.distrust_contact()
        partitions = {(name, one.partition_index): one for name, topic in topics.items() for one in topic.partitions}
        for one in lost:
            try:
                route = _route_of(one, topics.get(one.partition.tp.topic), partitions.get(one.partition.tp), source)
            except FAILURES as error:
                one.fail(error)
                continue
            one.follow(route)
            if route.endpoint not in self._fetching:
                self._fetching[route.endpoint] = None
                self._tasks.spawn(self._fetch_from(route.endpoint), f"mirror {self._name} from {route.endpoint.host}")
        return True

    def _fail(self, led: list[LedCopy], error: SourceError) -> None:
        """Mark all these partitions as failing, and log the error unless it repeats the previous one."""
        if str(error) != self._error:
            logger.warning("mirror %s: %s", self._name, error)
        self._error = str(error)
        for one in led:
            one.fail(error)

    # --- fetching

    async def _fetch_from(self, endpoint: Endpoint) -> None:
        """Check and fetch the partitions that one broker of the source leads, until none is routed to it."""
        with closing(Connection(self._config, self._dialer, endpoint)) as connection:
            for turn in count():
                while (pause_s := self._throttled_until - self._clock.now()) > 0:
                    await sleep(pause_s)
                routed = self._routed_to(endpoint)
                if not routed:
                    del self._fetching[endpoint]
                    return
                due = [one for one in routed if one.is_due]
                ready = [one for one in due if one.partition.high_watermark >= one.awaited_offset and one.is_epoch_recorded]
                if unchecked := [one for one in due if one.needs_epoch_check]:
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

    async def _check_epochs(self, endpoint: Endpoint, connection: Connection, led: list[LedCopy]) -> None:
        """Check with OffsetForLeaderEpoch that a new leader of the source has not lost copied records (KIP-320).

        A comparison of the last batch is not enough, because compaction may have removed that batch at the source.
        """
        try:
            ends = await _epoch_ends(connection, [one for one in led if 0 <= one.source_epoch < _epoch(one)])
        except SourceError as error:
            self._fail(self._routed_to(endpoint), error)
            return
        for one in filter(lambda one: one.needs_epoch_check, led):
            try:
                code, end = ends.get(one.partition.tp, (ErrorCode.none, -1))
                check(code, str(one.partition.tp))
                one.on_epoch_end(end)
            except FAILURES as error:
                one.fail(error)

    async def _fetch(self, endpoint: Endpoint, connection: Connection, ready: list[LedCopy], wait_ms: int) -> None:
        """Send one Fetch for these partitions, and append the response. Errors are recorded in the affected partitions."""
        requested_at, offsets = self._clock.now(), {}
        for one in ready:
            try:
                offsets[one] = one.copy.fetch_offset
            except FAILURES as error:
                self._fail_one(one, error)
        try:
            response = await connection.send(fetch_request(self._config, offsets, wait_ms))
            check(response.error_code, "a fetch")
            self._error = None
            await self._find_starts(connection, await self._take(response, offsets, requested_at))
        except SourceError as error:
            self._fail(self._routed_to(endpoint), error)

    def _routed_to(self, endpoint: Endpoint) -> list[LedCopy]:
        return [one for one in self._led() if one.route is not None and one.route.endpoint == endpoint]

    async def _take(self, response: Struct, offsets: dict[LedCopy, Offset], requested_at: float) -> list[LedCopy]:
        """Append the records of a Fetch response, update the throttle, and return the partitions whose offset is out of range."""
        wanted = {(key, one.partition.tp.partition): one for one in offsets for key in (one.partition.tp.topic, one.source_id)}
        out_of_range, size = [], 0
        for topic in response.responses:
            for fetched in topic.partitions:
                one = wanted.pop((topic.topic or topic.topic_id, fetched.partition_index), None)
                if one is None or not one.is_due:
                    continue
                if fetched.error_code == ErrorCode.offset_out_of_range:
                    out_of_range.append(one)
                    continue
                try:
                    self._append(one, fetched)
                    one.on_fetched(requested_at)
                except FAILURES as error:
                    self._fail_one(one, error)
                if fetched.records:
                    size += len(fetched.records)
                    await sleep(0)
        rate, now = self._config.throttle_bytes_per_second, self._clock.now()
        own = max(self._throttled_until, requested_at) + size / rate if rate else 0.0
        self._throttled_until = max(own, now + min(THROTTLE_S_MAX, response.throttle_time_ms / 1000))
        return out_of_range

    def _append(self, one: LedCopy, fetched: Struct) -> None:
        """Append one partition's fetched records to its copy. If the disk is full, advance the log start, and raise DiskFull."""
        check(fetched.error_code, str(one.partition.tp))
        records, start = fetched.records or b"", fetched.log_start_offset
        take = partial(one.copy.take, records, start=start, end=fetched.high_watermark)
        try:
            appended = self._writes.write_decided(one.partition, take, new_bytes=len(records))
        except DiskFull:
            one.copy.follow_start(start)  # nothing else deletes records of a copy
            raise
        if appended is not None:
            one.awaited_offset = appended.base_offset

    async def _find_starts(self, connection: Connection, led: list[LedCopy]) -> None:
        """Request the source's log start offsets for partitions whose fetch was out of range, and pass them to the copies.

        That error does not say whether the offset was before the start or after the end of the log.
        """
        if not led:
            return
        topics = defaultdict(list)
        for one in led:
            name, index = one.partition.tp
            topics[name].append({"partition_index": index, "current_leader_epoch": _epoch(one), "timestamp": EARLIEST})
        body = {"replica_id": -1, "topics": [{"name": name, "partitions": wanted} for name, wanted in topics.items()]}
        response = await connection.send(Request(ApiKey.LIST_OFFSETS, body, range(1, 10)))
        listed = {(topic.name, found.partition_index): found for topic in response.topics for found in topic.partitions}
        for one in filter(lambda one: one.is_due, led):
            try:
                found = listed.get(one.partition.tp)
                check(ErrorCode.unknown_topic_or_partition if found is None else found.error_code, str(one.partition.tp))
                one.copy.on_out_of_range(listed[one.partition.tp].offset)
            except FAILURES as error:
                self._fail_one(one, error)

    def _fail_one(self, one: LedCopy, error: Exception) -> None:
        """Record an error of one partition, and let the node react to any damage that was found in its log."""
        one.fail(error)
        self._effects.perform(one.partition)  # it may have found damage


def fetch_request(config: MirrorConfig, offsets: dict[LedCopy, Offset], wait_ms: int, *, is_committed: bool = False) -> Request:
    """Build a Fetch request to the source for these partitions and offsets. `is_committed` selects `read_committed`."""
    topics: dict[str, dict[str, Any]] = {}
    for one, offset in offsets.items():
        name, index = one.partition.tp
        wanted = {"partition": index, "fetch_offset": offset, "partition_max_bytes": PARTITION_BYTES}
        topic = topics.setdefault(name, {"topic": name, "topic_id": one.source_id, "partitions": []})
        topic["partitions"].append(wanted | {"current_leader_epoch": _epoch(one)})
    bytes_max = min(FETCH_BYTES, config.throttle_bytes_per_second or FETCH_BYTES)
    body = {"max_wait_ms": wait_ms, "min_bytes": 1, "max_bytes": bytes_max, "topics": list(topics.values())}
    body |= {"replica_id": -1, "session_epoch": -1, "isolation_level": int(is_committed)}
    return Request(ApiKey.FETCH, body, BY_ANY if all(one.source_id != NO_TOPIC_ID for one in offsets) else BY_NAME)


async def _epoch_ends(connection: Connection, led: list[LedCopy]) -> dict[tuple[str, int], tuple[int, Offset]]:
    """Request from the source where each partition's recorded leader epoch ends; return (error code, offset) by partition.

    The result is empty if the source does not support the request. Raises SourceError.
    """
    if not led or not await connection.offers(ApiKey.OFFSET_FOR_LEADER_EPOCH, WITH_CURRENT_EPOCH):
        return {}
    topics = defaultdict(list)
    for one in led:
        name, index = one.partition.tp
        topics[name].append({"partition": index, "current_leader_epoch": _epoch(one), "leader_epoch": one.source_epoch})
    body = {"replica_id": -1, "topics": [{"topic": name, "partitions": wanted} for name, wanted in topics.items()]}
    response = await connection.send(Request(ApiKey.OFFSET_FOR_LEADER_EPOCH, body, WITH_CURRENT_EPOCH))
    return {
        (topic.topic, one.partition): (one.error_code, one.end_offset) for topic in response.topics for one in topic.partitions
    }


def _route_of(one: LedCopy, topic: Struct | None, partition: Struct | None, source: Source) -> Route:
    """Return the address and epoch of a partition's leader from the source's metadata.

    Raises Stopped if the source's topic was deleted or created again, and SourceError for other errors.
    """
    tp = one.partition.tp
    if topic is None or topic.error_code == ErrorCode.unknown_topic_or_partition:
        raise Lacking(f"the source has no topic {tp.topic} any more")
    check(topic.error_code, f"topic {tp.topic}")
    if NO_TOPIC_ID != one.source_id != topic.topic_id != NO_TOPIC_ID:
        raise Stopped(f"the source has deleted the topic {tp.topic}, and created it again")
    if partition is None or partition.leader_id not in source.brokers:
        raise SourceError(f"{tp} has no leader at the source")
    return Route(source.brokers[partition.leader_id], partition.leader_epoch)


def _epoch(one: LedCopy) -> int:
    """Return the current leader epoch of the partition at the source, or -1 if it has no route."""
    return -1 if one.route is None else one.route.leader_epoch
