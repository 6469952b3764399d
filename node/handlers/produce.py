# Produce, v3 to v13
# v3: record batches, transactions    v5: log start offset    v7: zstd    v8: record errors    v9: flexible
# v10: leader hints (KIP-951)    v11: TRANSACTION_ABORTABLE    v12: joins transactions by itself (KIP-890)    v13: topic ids
"""Appends record batches. All appends happen before the handler returns, so their order is that of arrival. Only the response
waits.

An exception is the first batch of a transaction on a partition: the coordinator checks it before, and later batches wait behind
it. acks=all waits for the high watermark, acks=1 for this node's own flush. acks=0 waits for nothing and has no response.
"""

import asyncio
import sys
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from dataclasses import dataclass
from itertools import chain
from types import CoroutineType
from typing import Any
from uuid import UUID

from quorumlog.coordinators.transactions.state import Producer
from quorumlog.host.ports import StorageError
from quorumlog.metadata.internal_topics import is_internal
from quorumlog.partitions.inspection import LongInspection
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.producers.unacknowledged import Successor
from quorumlog.partitions.topic_rules import RecordsRefused
from quorumlog.partitions.verification import Guard
from quorumlog.security.client import Client
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.batches import COMPRESSION_MASK, MAGIC, TRANSACTIONAL, BatchHeader, Buffer
from quorumlog.wire.catalogue import PRODUCE
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import Offset, TopicPartition
from quorumlog.wire.leader_hints import CurrentLeader
from quorumlog.wire.produce import (
    PARTITIONS_AT_ONCE_MAX,
    VERSIONS,
    ProducedPartition,
    ProducedTopic,
    ProducePartition,
    ProduceRequest,
    ProduceResponse,
    ProduceTopic,
    decode_produce,
    encode_produce_response,
)
from quorumlog.wire.records.compression import Compression

from ..coordination.schema_checks import SchemaCheck
from ..coordination.verifier import Verdict, refusal
from ..kafka.admission import not_permitted
from ..kafka.dispatch import Api, BadRequest, Body, Call
from ..kafka.services import Services
from .shared.freshness import check_fresh
from .shared.leader_hints import endpoints_of, leader_hint

ALL, LEADER, NONE = -1, 1, 0
TIMEOUT_MAX_S = 3600.0
ZSTD_FROM, ABORTABLE_FROM, ADDING_FROM = 7, 11, 12
TURN_S = 0.01
DECOMPRESSED_AT_ONCE_MAX = 4 << 20  # bytes, a few ms: a batch of 4 KB may contain 64 MiB
TOPICS_AT_ONCE_MAX = 500  # of a response
MAGIC_AT, ATTRIBUTES_AT = 16, 22  # in a batch; of the attributes the lower byte


@dataclass(slots=True)
class Outcome:
    """One partition of the request: its result and what that waits for, or the error. It keeps no bytes of the request."""

    index: int
    tp: TopicPartition
    is_pipelined: bool
    """The batch directly follows one of the same connection that is not acknowledged."""
    successor: Successor | None
    produced: ProducedPartition | None = None
    error: ClusterError | None = None
    stored: asyncio.Future[None] | None = None
    verified: Verdict | None = None
    """Resolved when the coordinator of the transaction has responded, and the batch was appended or refused."""


@dataclass(slots=True)
class Terms:
    """What the response depends on. It is kept during the wait, and the request is not."""

    acks: int
    timeout_ms: int
    client: Client


@dataclass(slots=True)
class TopicOutcomes:
    name: str | None
    topic_id: UUID
    partitions: list[Outcome]


Append = Callable[[Services, Call, ProduceTopic, ProducePartition, Outcome, LongInspection | None], LongInspection | None]


def handle_produce(services: Services, call: Call) -> Body | Awaitable[Body]:
    append = _append if _may_be_transactional(services, call) else _refuse_transactional
    topics: list[TopicOutcomes] = []
    steps = _append_each(services, call, append, topics)
    if sum([len(topic.partitions) for topic in call.message.topics]) > PARTITIONS_AT_ONCE_MAX:
        return _append_in_turns(services, call, topics, steps)
    turn_ends = services.clock.now() + TURN_S
    for inspection in steps:
        if inspection is not None or services.clock.now() > turn_ends:
            call.client.is_alone = True
            return _append_in_turns(services, call, topics, chain([inspection], steps))
    return _answer_appended(services, call, topics)


def _append_each(
    services: Services,
    call: Call,
    append: Append,
    topics: list[TopicOutcomes],
) -> Iterator[LongInspection | None]:
    """Append the batch of one partition in each step, and put its outcome into `topics`.

    A step that yields an inspection has appended nothing yet. The inspection must have run before the next step.
    """
    for topic in call.message.topics:
        topics.append(TopicOutcomes(topic.name, topic.topic_id, []))
        name = _name_of(services, topic) or ""
        for one in topic.partitions:
            is_pipelined, successor = call.client.unacknowledged.on_batch((topic.name or topic.topic_id, one.index), one.records)
            outcome, inspection = Outcome(one.index, TopicPartition(name, one.index), is_pipelined, successor), None
            while (inspection := append(services, call, topic, one, outcome, inspection)) is not None:
                yield inspection
            topics[-1].partitions.append(outcome)
            yield None


async def _append_in_turns(
    services: Services, call: Call, topics: list[TopicOutcomes], steps: Iterator[LongInspection | None]
) -> Body:
    """Other clients are served in between. The next request of this one is handled after the response, so the order stays."""
    try:
        for inspection in steps:
            if isinstance(inspection, SchemaCheck):
                await services.schema_checks.finish(inspection)
                continue
            if inspection is not None:
                await services.wide.run(inspection.run)
                continue
            outcome = topics[-1].partitions[-1]
            if outcome.error is not None:
                outcome.produced = _produced(services, outcome)
            await services.wide.next_turn()
    except BaseException:
        for outcome in _outcomes(topics):
            _drop(outcome)
        raise
    answer = _answer_appended(services, call, topics)
    return await answer if isinstance(answer, CoroutineType) else answer


def _outcomes(topics: list[TopicOutcomes]) -> list[Outcome]:
    return [outcome for topic in topics for outcome in topic.partitions]


def _answer_appended(services: Services, call: Call, topics: list[TopicOutcomes]) -> Body | Awaitable[Body]:
    request: ProduceRequest = call.message
    terms = Terms(request.acks, request.timeout_ms, call.client)
    if request.transactional_id is not None:
        verdicts = [outcome.verified for outcome in _outcomes(topics) if outcome.verified is not None]
        if verdicts:
            return _answer_when_verified(services, terms, topics, verdicts)
    return _answer(services, terms, topics)


async def _answer_when_verified(services: Services, terms: Terms, topics: list[TopicOutcomes], verdicts: list[Verdict]) -> Body:
    try:
        await asyncio.wait(verdicts)
    except asyncio.CancelledError:
        for verdict in verdicts:  # the client could not learn that the batch was stored
            verdict.cancel()
        raise
    answer = _answer(services, terms, topics)
    return await answer if isinstance(answer, CoroutineType) else answer


def _answer(services: Services, terms: Terms, topics: list[TopicOutcomes]) -> Body | Coroutine[Any, Any, Body]:
    if terms.acks == NONE:
        refused = next((outcome.error for outcome in _outcomes(topics) if outcome.error is not None), None)
        if refused is not None:  # the only way to notify a producer that expects no response
            raise BadRequest(f"produce with acks=0: {refused}")
        return None
    # Include finished waits: one may have failed during the verification.
    waiting = [outcome for topic in topics for outcome in topic.partitions if outcome.stored is not None]
    if waiting:
        return _answer_when_stored(services, terms, topics, waiting)
    return _respond(services, terms.client, topics)


def _append(
    services: Services,
    call: Call,
    topic: ProduceTopic,
    wanted: ProducePartition,
    outcome: Outcome,
    inspection: LongInspection | None,
) -> LongInspection | None:
    """Fill in the outcome, or return the inspection that has to run first."""
    request: ProduceRequest = call.message
    try:
        _check(services, call, topic, outcome.tp.topic, wanted)
        partition = services.replicas.get(outcome.tp, services.image)
        assert wanted.records is not None
        if call.version < ZSTD_FROM:
            _check_no_zstd(outcome.tp, wanted.records)
        if partition.config.needs_schemas and inspection is None:
            inspection = services.schema_checks.begin(partition, wanted.records)
            if inspection is not None and not inspection.is_finished:
                return inspection
        is_of_transaction = request.transactional_id is not None and _is_of_transaction(wanted.records)
        if is_of_transaction and (requested := partition.appender.transaction_to_verify(wanted.records)) is not None:
            _append_when_verified(services, call, outcome, wanted, *requested, inspection)
        else:
            _append_to(services, request, partition, outcome, wanted, inspection=inspection, at_once_max=DECOMPRESSED_AT_ONCE_MAX)
    except LongInspection as long:
        return long.with_traceback(None)
    except ClusterError as error:
        outcome.error = _bare(error)
    return None


def _bare(error: ClusterError) -> ClusterError:
    """Its frames, and those of its cause, would keep the request and its decompressed records in memory."""
    error.__cause__ = error.__context__ = None
    return error.with_traceback(None)


def _append_when_verified(
    services: Services,
    call: Call,
    outcome: Outcome,
    wanted: ProducePartition,
    header: BatchHeader,
    guard: Guard,
    inspection: LongInspection | None,
) -> None:
    """Check with the coordinator that the batch may begin a transaction here. If so, append it."""
    request: ProduceRequest = call.message
    producer = Producer(header.producer_id, header.producer_epoch)
    knows_abortable, is_adding = call.version >= ABORTABLE_FROM, call.version >= ADDING_FROM

    def append(code: ErrorCode) -> None:
        try:
            error = refusal(code, outcome.tp, knows_abortable=knows_abortable, knows_concurrent=is_adding)
            if error is not None:
                raise error
            _check_fresh_enough(services, request)
            partition = services.replicas.get(outcome.tp, services.image)
            _append_to(services, request, partition, outcome, wanted, guard, inspection=inspection)
        except ClusterError as refused:
            if refused.code is ErrorCode.concurrent_transactions and not is_adding:  # older versions do not know it
                refused = ClusterError(ErrorCode.not_enough_replicas, str(refused))
            outcome.error = _bare(refused)
        except StorageError as failure:  # the client may be gone, so nothing else would stop the node
            services.verifier.on_fatal(failure)

    assert request.transactional_id is not None
    outcome.verified = services.verifier.verify(
        outcome.tp, guard, request.transactional_id, producer, is_adding=is_adding, on_answer=append
    )


def _append_to(
    services: Services,
    request: ProduceRequest,
    partition: Partition,
    outcome: Outcome,
    wanted: ProducePartition,
    guard: Guard | None = None,
    *,
    at_once_max: int = sys.maxsize,
    inspection: LongInspection | None = None,
) -> None:
    """Raises ClusterError, and LongInspection for a batch of more than `at_once_max` decompressed bytes."""
    assert wanted.records is not None
    clock = services.clock
    has_room = services.space.take(len(wanted.records))
    if not has_room:
        services.isr_updates.on_full(partition)
    appended = partition.appender.append(
        wanted.records,
        acks=request.acks,
        now=clock.now(),
        wall_ms=clock.wall_ms(),
        guard=guard,
        has_room=has_room,
        is_pipelined=outcome.is_pipelined,
        at_once_bytes_max=at_once_max,
        inspection=inspection,
    )
    if not appended.duplicate:
        topic, traffic = outcome.tp.topic, services.traffic
        traffic.bytes_in[topic] += appended.size
        traffic.records_in[topic] += appended.last_offset - appended.base_offset + 1
        services.replicas.effects.perform(partition, [appended])
    outcome.produced = ProducedPartition(
        wanted.index,
        base_offset=appended.answered_offset,
        log_append_time_ms=appended.log_append_time_ms,
        log_start_offset=appended.log_start_offset,
    )
    outcome.stored = _stored(services, partition, request.acks, appended.last_offset + 1)


def _is_of_transaction(records: Buffer) -> bool:
    return bool(_attributes(records) & TRANSACTIONAL)


def _attributes(records: Buffer) -> int:
    """Messages of older formats have a part of their time there. They are refused later, as what they are."""
    return records[ATTRIBUTES_AT] if len(records) > ATTRIBUTES_AT and records[MAGIC_AT] == MAGIC else 0


def _is_transactional(request: ProduceRequest) -> bool:
    for topic in request.topics:
        for one in topic.partitions:
            if one.records is not None and _is_of_transaction(one.records):
                return True
    return False


def _may_be_transactional(services: Services, call: Call) -> bool:
    """Whether the request has no transactional batches, or the client may write them. Checked for the whole, as in Kafka."""
    transactional_id = call.message.transactional_id
    if transactional_id is None:
        return not _is_transactional(call.message)
    if not services.authorizer.is_enforced or not _is_transactional(call.message):
        return True
    return not services.authorizer.refuses(call.client, Operation.WRITE, ResourceType.TRANSACTIONAL_ID, transactional_id)


def _refuse_transactional(
    _services: Services, call: Call, _topic: ProduceTopic, _wanted: ProducePartition, outcome: Outcome, _: LongInspection | None
) -> None:
    """A producer must name the transaction to which it writes, and have permission to write to it."""
    if call.message.transactional_id is None:
        reason = "a transactional batch in a request without transactional id"
    else:
        reason = f"{call.client.principal} may not write in this transaction"
    outcome.error = ClusterError(ErrorCode.transactional_id_authorization_failed, reason)


def _check_no_zstd(tp: TopicPartition, records: Buffer) -> None:
    """A client of such a version could not read what it writes (KIP-110). Its other partitions are handled."""
    if _attributes(records) & COMPRESSION_MASK == Compression.ZSTD:
        message = f"{tp}: zstd is allowed in produce requests from version {ZSTD_FROM} on"
        raise ClusterError(ErrorCode.unsupported_compression_type, message)


def _name_of(services: Services, topic: ProduceTopic) -> str | None:
    return topic.name if topic.name is not None else services.image.topic_names.get(topic.topic_id)


def _check(services: Services, call: Call, topic: ProduceTopic, name: str, wanted: ProducePartition) -> None:
    request: ProduceRequest = call.message
    if topic.name is None and not name:
        raise ClusterError(ErrorCode.unknown_topic_id, f"there is no topic with id {topic.topic_id}")
    if services.authorizer.is_enforced and services.authorizer.refuses(call.client, Operation.WRITE, ResourceType.TOPIC, name):
        raise not_permitted(call.client, Operation.WRITE, ResourceType.TOPIC)
    if request.acks not in (ALL, LEADER, NONE):
        raise ClusterError(ErrorCode.invalid_required_acks, f"acks is {request.acks}; allowed are -1 (all), 0 and 1")
    _check_fresh_enough(services, request)
    if is_internal(name):
        raise ClusterError(ErrorCode.invalid_topic_exception, f"{name} is written by its coordinators, and by nobody else")
    if wanted.records is None:
        raise ClusterError(ErrorCode.invalid_record, f"no records for {name}-{wanted.index}")


def _check_fresh_enough(services: Services, request: ProduceRequest) -> None:
    """Without acks=all nobody else would stop a deposed leader from saying yes."""
    if request.acks != ALL:
        check_fresh(services)


def _stored(services: Services, partition: Partition, acks: int, end_offset: Offset) -> asyncio.Future[None] | None:
    if acks == ALL and partition.high_watermark < end_offset:
        return services.replicas.committed.reached(partition.tp, end_offset)
    if acks == LEADER and partition.flushed_offset < end_offset:
        return services.replicas.flushed.reached(partition.tp, end_offset)
    return None


async def _answer_when_stored(services: Services, terms: Terms, topics: list[TopicOutcomes], waiting: list[Outcome]) -> Body:
    """Release the request during the wait: many may wait here, and each frame may be large."""
    # One timer per request: a timeout for each wait would cost a third of the whole response.
    timeout_s = min(TIMEOUT_MAX_S, max(0.0, terms.timeout_ms / 1000))
    expiry = asyncio.get_running_loop().call_later(timeout_s, _expire, waiting, terms.timeout_ms)
    try:
        for outcome in waiting:
            await _wait_stored(outcome)
    except BaseException:
        for outcome in waiting:
            _drop(outcome)
        raise
    finally:
        expiry.cancel()
    if terms.acks == LEADER:
        _recheck_fresh(services, waiting)
    answer = _respond(services, terms.client, topics)
    return await answer if isinstance(answer, CoroutineType) else answer


def _recheck_fresh(services: Services, outcomes: list[Outcome]) -> None:
    """The sync may have taken so long that another leader was elected."""
    try:
        check_fresh(services)
    except ClusterError as error:
        for outcome in outcomes:
            outcome.error = outcome.error or error


async def _wait_stored(outcome: Outcome) -> None:
    assert outcome.stored is not None
    try:
        await outcome.stored
    except ClusterError as error:
        outcome.error = error


def _expire(waiting: list[Outcome], timeout_ms: int) -> None:
    for outcome in waiting:
        if outcome.stored is not None and not outcome.stored.done():
            reason = f"{outcome.tp}: stored here, but not acknowledged by all in sync within {timeout_ms} ms"
            outcome.stored.set_exception(ClusterError(ErrorCode.request_timed_out, reason))


def _drop(outcome: Outcome) -> None:
    """The client is gone. Retrieve the result, so that asyncio does not report an error that was never retrieved."""
    if outcome.stored is not None and not outcome.stored.cancel() and not outcome.stored.cancelled():
        outcome.stored.exception()


def _respond(services: Services, client: Client, topics: list[TopicOutcomes]) -> Body | Coroutine[Any, Any, Body]:
    for topic in topics:
        for outcome in topic.partitions:
            if outcome.error is None or not outcome.error.code.retriable:
                client.unacknowledged.on_settled((topic.name or topic.topic_id, outcome.index), outcome.successor)
    if len(topics) > TOPICS_AT_ONCE_MAX:
        return services.wide.run(lambda: _response(services, client.listener, topics))
    return _response(services, client.listener, topics)


def _response(services: Services, listener: str, topics: list[TopicOutcomes]) -> ProduceResponse:
    produced, hints = [], []
    for topic in topics:
        partitions = []
        for outcome in topic.partitions:
            partitions.append(one := _produced(services, outcome))
            if one.current_leader is not None:
                hints.append(one.current_leader)
        produced.append(ProducedTopic(topic.name, topic.topic_id, tuple(partitions)))
    return ProduceResponse(tuple(produced), node_endpoints=endpoints_of(services.image, listener, hints) if hints else ())


def _produced(services: Services, outcome: Outcome) -> ProducedPartition:
    if outcome.error is not None and (outcome.produced is None or not outcome.produced.error_code):
        code = outcome.error.code
        record_errors = outcome.error.record_errors if isinstance(outcome.error, RecordsRefused) else ()
        if record_errors:
            services.traffic.refused[outcome.tp.topic] += len(record_errors)
        return ProducedPartition(
            outcome.index,
            error_code=code,
            error_message=outcome.error.message,
            record_errors=record_errors,
            current_leader=_other_leader(services, outcome.tp, code),
        )
    assert outcome.produced is not None
    return outcome.produced


def _other_leader(services: Services, tp: TopicPartition, code: ErrorCode) -> CurrentLeader | None:
    """A node never names itself. If librdkafka is sent away and back by two responses in a row, it stays at the wrong node."""
    hint = leader_hint(services.image, tp, code)
    return None if hint is None or hint.leader_id == services.config.node_id else hint


API = Api(
    key=PRODUCE,
    versions=VERSIONS,
    handle=handle_produce,
    decode=decode_produce,
    encode=lambda version, body: (encode_produce_response(version, body),),
)
