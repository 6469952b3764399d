# ListOffsets, v1 to v11
# v2: isolation level    v4: leader epochs    v6: flexible    v7: max timestamp (-3)    v8: earliest local (-4)
# v9: latest tiered (-5)    v10: timeout    v11: earliest pending upload (-6)
"""Finds offsets of partitions: the earliest, the latest, the first at or after a timestamp, or that of the greatest timestamp.

The last two searches read batches, which must not block the event loop. The response is therefore built by a generator (`Steps`)
that yields each piece of blocking work. A thread does the work, and its result is sent back into the generator. If the generator
yields nothing, the handler responds at once.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, closing, suppress
from functools import partial

from quorumlog.partitions.log.timestamps import Steps, TimedOffset
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.results import CacheMiss
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.fetch import READ_COMMITTED
from quorumlog.wire.ids import TopicPartition

from ..kafka.api import Api, Call
from ..kafka.large_requests import run_with_short_switch_interval
from ..kafka.permissions import DESCRIBE, TOPIC, RequiredPermission
from ..kafka.request_parts import parts
from ..kafka.services import RecordServices

LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING = -1, -2, -3, -4, -5, -6
# The first version of the request in which each special timestamp is valid.
FIRST_VERSION_BY_TIMESTAMP = {LATEST: 1, EARLIEST: 1, MAX_TIMESTAMP: 7, EARLIEST_LOCAL: 8, LATEST_TIERED: 9, EARLIEST_PENDING: 11}
NO_VERSION = 1 << 15  # above every version
NEEDING_THE_END = (LATEST, MAX_TIMESTAMP)  # their results depend on the high watermark
UNKNOWN = -1
DEBUGGING_REPLICA = -2  # the replica id with which tools request the ends of any replica's own log
SEARCHES_AT_ONCE = 32
SEARCH_MAX_S = 30.0  # for all partitions of a request


def handle_list_offsets(
    services: RecordServices, call: Call[requests.ListOffsets]
) -> responses.ListOffsets | Awaitable[responses.ListOffsets]:
    steps = _response(services, call)
    try:
        return _run_steps(services, steps, next(steps))
    except StopIteration as end:
        response: responses.ListOffsets = end.value
        return response


async def _run_steps(
    services: RecordServices, steps: Steps[responses.ListOffsets], step: Callable[[], object] | CacheMiss
) -> responses.ListOffsets:
    """Run the blocking steps of a ListOffsets search in a thread, beginning with `step`, and return the response.

    After SEARCH_MAX_S, each partition that still needs a step gets REQUEST_TIMED_OUT.
    """
    now = asyncio.get_running_loop().time
    cold_reads = services.cold_reads
    deadline = now() + SEARCH_MAX_S
    is_admitted = False
    async with AsyncExitStack() as stack:
        stack.enter_context(closing(steps))
        while True:
            try:
                if now() >= deadline:
                    raise TimeoutError
                async with asyncio.timeout_at(deadline):
                    if not is_admitted:
                        await stack.enter_async_context(cold_reads.searches)
                        is_admitted = True
                    work = step if isinstance(step, CacheMiss) else partial(run_with_short_switch_interval, step)
                    resume = partial(steps.send, await cold_reads.run(work))
            except TimeoutError:
                resume = partial(steps.throw, ClusterError(ErrorCode.request_timed_out, "the records were not read in time"))
            try:
                step = resume()
            except StopIteration as end:
                response: responses.ListOffsets = end.value
                return response


def _response(services: RecordServices, call: Call[requests.ListOffsets]) -> Steps[responses.ListOffsets]:
    """Look up the offset of each requested partition and return the response, yielding any blocking work to the caller."""
    named = Counter((topic.name, wanted.partition_index) for topic in call.message.topics for wanted in topic.partitions)
    topics: list[responses.ListOffsetsTopic] = []
    search_count = 0
    for topic in call.message.topics:
        answers = []
        for wanted in topic.partitions:
            answer = yield from _answer(services, call, topic.name, wanted, named[topic.name, wanted.partition_index])
            answers.append(answer)
            search_count += wanted.timestamp >= 0
            if search_count == SEARCHES_AT_ONCE:
                search_count = 0
                with suppress(ClusterError):  # after the timeout
                    yield lambda: None  # searches of cached batches take no step, and other requests must get their turn
        topics.append({"name": topic.name, "partitions": answers})
    return {"topics": topics}


def _answer(
    services: RecordServices,
    call: Call[requests.ListOffsets],
    topic: str,
    wanted: requests.ListOffsetsTopicPartition,
    times_named: int,
) -> Steps[responses.ListOffsetsTopicPartition]:
    """Look up the requested offset of one partition and return its response entry, yielding any blocking work to the caller."""
    tp = TopicPartition(topic, wanted.partition_index)
    answer: responses.ListOffsetsTopicPartition = {
        "partition_index": tp.partition,
        "error_code": ErrorCode.none,
        "timestamp": UNKNOWN,
        "offset": UNKNOWN,
        "leader_epoch": -1,
    }
    try:
        if times_named > 1:  # as in Kafka; a search by time may read and decompress, so once per request is enough
            raise ClusterError(ErrorCode.invalid_request, f"{tp} is named {times_named} times")
        if wanted.timestamp < 0 and call.version < FIRST_VERSION_BY_TIMESTAMP.get(wanted.timestamp, NO_VERSION):
            raise ClusterError(
                ErrorCode.unsupported_version, f"timestamp {wanted.timestamp} has no meaning in version {call.version}"
            )
        partition = services.replicas.get(tp, services.image)
        partition.status.check_client_epoch(wanted.current_leader_epoch)
        if call.message.replica_id == DEBUGGING_REPLICA and wanted.timestamp in (EARLIEST, LATEST):
            offset = partition.log_start_offset if wanted.timestamp == EARLIEST else partition.log_end_offset
            return answer | {"offset": offset, "leader_epoch": partition.reader.epoch_at(offset)}
        partition.status.check_leads()
        knows_committed = partition.replica.knows_committed  # when the search begins
        try:
            fields = yield from _find(partition, wanted.timestamp, call.message.isolation_level == READ_COMMITTED)
        except ClusterError:
            if not partition.status.is_retired:
                services.replicas.effects.perform(partition)  # a search by time may have found damage
            raise
        if not knows_committed and (wanted.timestamp in NEEDING_THE_END or (wanted.timestamp >= 0 and not fields)):
            # Otherwise a reader that begins at the end would begin before records that others have read already (KIP-207).
            code = ErrorCode.offset_not_available if call.version >= 5 else ErrorCode.leader_not_available
            raise ClusterError(code, f"{tp}: its new leader does not know yet how far it is committed")
        return answer | fields
    except ClusterError as error:
        return answer | {"error_code": error.code}


def _find(partition: Partition, timestamp: int, committed_only: bool) -> Steps[responses.ListOffsetsTopicPartition]:
    """Return the response fields for the offset that a timestamp or a special value such as LATEST selects, if there is one."""
    assert partition.role is ReplicaRole.LEADER, partition.role
    if timestamp == LATEST:
        offset = partition.last_stable_offset if committed_only else partition.high_watermark
        return {"offset": offset, "leader_epoch": partition.leader_epoch}
    if timestamp in (EARLIEST, EARLIEST_LOCAL):
        offset = partition.log_start_offset if timestamp == EARLIEST else partition.local_start_offset
        offset = max(offset, partition.log_start_offset)
        return {"offset": offset, "leader_epoch": partition.reader.epoch_at(offset)}
    if timestamp == MAX_TIMESTAMP:
        return _timed_offset_fields(partition, (yield from partition.reader.search_max_time(isolation_committed=committed_only)))
    if timestamp in (LATEST_TIERED, EARLIEST_PENDING):
        if not partition.config.remote_storage_enable:
            return {}
        offset = partition.tier.end_offset - 1 if timestamp == LATEST_TIERED else partition.tier.upload_offset
        return {"offset": offset, "leader_epoch": partition.reader.epoch_at(offset)} if offset >= 0 else {}
    timed_offset = yield from partition.reader.search_time(timestamp, isolation_committed=committed_only)
    return {} if timed_offset is None else _timed_offset_fields(partition, timed_offset)


def _timed_offset_fields(partition: Partition, timed_offset: TimedOffset) -> responses.ListOffsetsTopicPartition:
    """Return the response fields for the result of a search by time: timestamp, offset and leader epoch."""
    leader_epoch = partition.reader.epoch_at(timed_offset.offset) if timed_offset.offset >= 0 else UNKNOWN
    return {"timestamp": timed_offset.timestamp, "offset": timed_offset.offset, "leader_epoch": leader_epoch}


API = Api(
    key=ApiKey.LIST_OFFSETS,
    versions=range(1, 12),
    handle=handle_list_offsets,
    permissions=(RequiredPermission(DESCRIBE, TOPIC, "topics.name"),),
    parts=parts("topics.partitions", "topics.partitions"),
)
