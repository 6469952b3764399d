"""Read by offset: a page of one partition, or server-sent events. The client keeps its position, so any gateway can respond."""

import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from functools import partial
from typing import Annotated

import msgspec
from anyio import from_thread
from confluent_kafka import Message
from fastapi import APIRouter, Depends, Header, Query, Request, Response
from starlette.responses import StreamingResponse

from quorumlog.admin import AdminError, TopicPartition
from quorumlog.admin.acls import Operation
from quorumlog.admin.metadata import Topic
from quorumlog.admin.permissions import check_topics
from quorumlog.admin.records.continuity import same_topic
from quorumlog.admin.records.history import StoredPosition
from quorumlog.admin.records.positions import ENDLESS, Exactly, Span, goal, spans
from quorumlog.admin.records.reading import Reader, low_memory_settings
from quorumlog.web.errors import HttpError
from quorumlog.web.gateway import CLIENT_ID
from quorumlog.web.gateway.callers import TIMEOUT_S, Caller, GatewayCall, require_partition
from quorumlog.web.gateway.failures import EVENTS, GatewayError, GatewayErrorCode, rejection
from quorumlog.web.gateway.formats import RESPONSE_BYTES_MAX, Format, Record, Show, format_record, size_of
from quorumlog.web.gateway.positions import confirm_positions, head_of, parse_positions, part_of

from .common import JSON, IfUndecodable, call_of, caller_of, openapi_arguments, respond
from .consumers import TIMEOUT_MAX_MS

router = APIRouter(tags=["Without state"])
COUNT_MAX = 10_000
PARTITIONS_MAX = 100  # of a stream: each event has all their offsets
REPORTED = "!"  # prefix of an event id: the client has received the failure of an undecodable record
HEARTBEAT_S = 10.0
SETTINGS = {
    "client.id": CLIENT_ID,
    "auto.offset.reset": "error",
    "fetch.wait.max.ms": 100,
}  # `low_memory_settings` would poll more often

Start = Annotated[str, Query(description="An offset, earliest, latest, -N from the end, an age like 2h, or a time in ISO 8601")]
Form = Annotated[Format, Query(alias="format", description="With json, a key that is UTF-8 but not JSON is a string")]
Batches = Iterator[list[Message]]


class Page(msgspec.Struct):
    """A page of records from one partition.

    The next request continues at `next_offset`, or at `next_position` if this one had a `position`.
    """

    records: list[Record]
    next_offset: int
    next_position: str | msgspec.UnsetType = msgspec.UNSET


def _slot(request: Request) -> Iterator[ExitStack]:
    """Take one of the slots for readers. The stack is closed after the response, however that ends."""
    caller = caller_of(request)
    caller.reads.take(caller.user)
    with ExitStack() as stack:
        stack.callback(caller.reads.release, caller.user)
        yield stack


def _batches(stack: ExitStack, caller: Caller, wanted: Mapping[TopicPartition, Span], quiet_s: float | None) -> Batches:
    """Open a consumer that `stack` closes, and return its batches of the wanted offsets.

    The consumer is created only now: once connected, librdkafka looks for the leaders of new partitions only each second.
    """
    servers = caller.servers
    return stack.enter_context(Reader(servers, low_memory_settings(servers) | SETTINGS)).batches(wanted, quiet_s)


Reading = Annotated[ExitStack, Depends(_slot)]


@router.get("/topics/{topic}/partitions/{partition}/records", **openapi_arguments(Page, as_types=[JSON]))
def read_page(
    request: Request,
    stack: Reading,
    topic: str,
    partition: int,
    offset: Start = "earliest",
    form: Form = "binary",
    undecodable: IfUndecodable = None,
    count: Annotated[int, Query(ge=1, le=COUNT_MAX)] = 100,
    timeout: Annotated[int, Query(ge=0, le=TIMEOUT_MAX_MS, description="Milliseconds to wait at the end of the log")] = 0,
    position: Annotated[str | None, Query(description="The last next_position; empty to begin at `offset`")] = None,
) -> Response:
    """Read a page of committed records from a partition.

    A page ends before a record that does not have the format; the next request then fails.
    """
    caller = caller_of(request)
    deadline_s = time.monotonic() + timeout / 1000
    tp = require_partition(caller.topic(topic), partition)
    show = partial(format_record, form=form, schemas=caller.schemas, undecodable=undecodable)
    start = last = None
    if position is not None:
        start = _starts(caller, [tp], offset, parse_positions(position, "position") if position else {})[partition]
    page = Page([], (span := _spans(caller, {tp: str(start.offset) if start else offset})[tp]).start)
    if span.count:
        last = _fill(page, _batches(stack, caller, {tp: span}, TIMEOUT_S), show, count, span.end)
    else:
        check_topics(caller.admin, [topic], Operation.READ)
    if not page.records and timeout:
        coming = _batches(stack, caller, {tp: Span(page.next_offset, ENDLESS)}, None)
        last = _fill(page, _first_batch(request, coming, deadline_s), show, count, 0)
    if start is not None:
        page.next_position = _next_position(caller, tp, start, start.advanced(page.next_offset, last))
    return respond(request, page, JSON)


def _next_position(caller: Caller, partition: TopicPartition, start: StoredPosition, end: StoredPosition) -> str:
    """Return the position at which the next page begins. Raises GatewayError if the log was truncated during the read."""
    topic, number = partition
    end = confirm_positions(caller.admin, topic, {number: end})[number]
    if end.epoch != start.epoch:
        confirm_positions(caller.admin, topic, {number: start})
    return (head_of(end) + part_of(number, end.offset, end.epoch)).decode()


def _first_batch(request: Request, batches: Batches, deadline_s: float) -> Batches:
    """Yield the first batch with records, or an empty one if the deadline passes or the client disconnects."""
    for batch in batches:
        call_of(request).verify()
        if batch or time.monotonic() >= deadline_s or from_thread.run(request.is_disconnected):
            yield batch
            return


def _fill(page: Page, batches: Batches, show: Show, count: int, end: int) -> Message | None:
    """Add up to `count` records to the page, and return the last one added.

    If all batches fit, the page continues at `end`: not every offset has a record.
    """
    size = 0
    last = None
    for message in (message for batch in batches for message in batch):
        try:
            page.records.append(record := show(message))
        except GatewayError:
            if page.records:
                return last
            raise
        page.next_offset = record.offset + 1
        size = size + size_of(message)
        last = message
        if len(page.records) >= count or size >= RESPONSE_BYTES_MAX:
            return last
    page.next_offset = max(page.next_offset, end)
    return last


@router.get("/topics/{topic}/events", **openapi_arguments(str, as_types=[EVENTS]))
def stream_events(
    request: Request,
    stack: Reading,
    topic: str,
    partition: Annotated[list[int] | None, Query(description="By default all")] = None,
    offset: Start = "latest",
    form: Form = "binary",
    undecodable: IfUndecodable = None,
    last_event_id: Annotated[str, Header(description="Continue behind this event, whatever `offset` is")] = "",
) -> Response:
    """Stream the records of a topic as server-sent events.

    An event without a type is a Record. The first event can have the type `position`. After an error, the last one has the type
    `failure`.
    """
    caller = caller_of(request)
    metadata = caller.topic(topic)
    check_topics(caller.admin, [topic], Operation.READ)
    partitions = [require_partition(metadata, number) for number in partition] if partition else metadata.places()
    if len(partitions) > PARTITIONS_MAX:
        raise GatewayError(
            400, f"a stream has at most {PARTITIONS_MAX} partitions, not {len(partitions)}: choose some with partition"
        )
    if last_event_id.startswith(REPORTED):
        last_event_id = last_event_id.removeprefix(REPORTED)
        undecodable = undecodable or "binary"
    starts = _starts(caller, partitions, offset, parse_positions(last_event_id, "Last-Event-ID") if last_event_id else {})
    show = partial(format_record, form=form, schemas=caller.schemas, undecodable=undecodable)
    chunks = _until_failure(_events(call_of(request), metadata, stack, starts, show, _position_event(request)))
    return StreamingResponse(chunks, media_type=EVENTS, headers={"X-Accel-Buffering": "no"})


def _starts(
    caller: Caller, partitions: list[TopicPartition], offset: str, positions: Mapping[int, StoredPosition]
) -> dict[int, StoredPosition]:
    """Return the start position of each partition: the one in `positions`, or `offset` if no position is given.

    A partition that the given positions lack was added since, and is read from its start.
    """
    topic = partitions[0].topic
    numbers = sorted({tp.partition for tp in partitions})
    blank = StoredPosition(0, next((position.topic_id for position in positions.values()), ""))
    resumed = (
        confirm_positions(caller.admin, topic, {number: positions.get(number, blank) for number in numbers}) if positions else {}
    )
    goals = dict.fromkeys(numbers, "earliest" if positions else offset) | {
        number: str(position.offset) for number, position in positions.items()
    }
    ranges = _spans(caller, {tp: goals[tp.partition] for tp in partitions})
    new = {number: StoredPosition(ranges[TopicPartition(topic, number)].start) for number in numbers if number not in positions}
    return resumed | confirm_positions(caller.admin, topic, new)


def _events(
    call: GatewayCall, topic: Topic, stack: ExitStack, starts: Mapping[int, StoredPosition], show: Show, position: bytes
) -> Iterator[bytes]:
    """Yield a topic's records as chunks of server-sent events.

    The stream ends if the topic gets more partitions, so that the client reconnects. Empty chunks let the server notice a
    disconnect.
    """
    wanted = {TopicPartition(topic.name, number): start.rest() for number, start in starts.items()}
    offsets = {number: part_of(number, start.offset, start.epoch) for number, start in starts.items()}
    head = head_of(starts[min(starts)])
    yield b"id: %s%s\n%s\n" % (head, b",".join(offsets.values()), position)  # for a reconnection before the first record
    checked_s = time.monotonic()
    for batch in _batches(stack, call.caller, wanted, None):
        call.verify()
        chunk = bytearray()
        try:
            for message in batch:
                record = show(message)
                offsets[record.partition] = part_of(record.partition, record.offset + 1, message.leader_epoch())
                chunk += b"id: %s%s\ndata: %s\n\n" % (head, b",".join(offsets.values()), _one_line(record))
        except (GatewayError, AdminError) as error:
            if isinstance(error, GatewayError):  # the id of the event `failure`
                chunk += b"id: %s%s%s\n" % (REPORTED.encode(), head, b",".join(offsets.values()))
            yield bytes(chunk)
            raise
        yield bytes(chunk)
        if time.monotonic() - checked_s > HEARTBEAT_S:
            now = same_topic(call.caller.admin, topic.name, topic.id)
            checked_s = time.monotonic()
            if len(now.partitions) != len(topic.partitions):
                return
            yield b":\n\n"


def _position_event(request: Request) -> bytes:
    """Return the body of an initial `position` event if the client may be JavaScript and is not reconnecting, else nothing.

    JavaScript's libraries take an id only from an event with data. Other programs often treat all data as records.
    """
    agent = request.headers.get("user-agent", "").partition("/")[0].lower()
    may_be_javascript = "sec-fetch-mode" in request.headers or agent in ("", "node", "undici", "bun", "deno")
    return b"event: position\ndata: {}\n" if may_be_javascript and "last-event-id" not in request.headers else b""


def _one_line(record: Record) -> bytes:
    """Encode a record as one line of JSON. Unicode line separators are escaped, because Python's `splitlines` splits at them."""
    text = msgspec.json.encode(record)
    for character in "\x85\u2028\u2029":
        text = text.replace(character.encode(), b"\\u%04x" % ord(character))
    return text


def _until_failure(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Pass the chunks on; after an error, end with a `failure` event."""
    try:
        yield from chunks
    except (HttpError, AdminError) as error:
        yield rejection(error).event()


def _spans(caller: Caller, starts: Mapping[TopicPartition, str]) -> dict[TopicPartition, Span]:
    """Return each partition's range of offsets from its start to the last stable offset.

    An offset outside the log is refused: the client would miss records.
    """
    goals = {partition: goal(text) for partition, text in starts.items()}
    exact = {partition: target.offset for partition, target in goals.items() if isinstance(target, Exactly)}
    for partition, log in caller.admin.topics.watermarks(exact).items():
        if not log.start <= exact[partition] <= log.end:
            raise GatewayError(
                GatewayErrorCode.OUT_OF_RANGE,
                f"{partition} begins at offset {log.start} and ends at {log.end}, so it has no offset {exact[partition]}",
            )
    ranges = {
        partition: Span(exact[partition], max(exact[partition], log.end)) for partition, log in spans(caller.admin, exact).items()
    }
    for shared_goal in {goals[partition] for partition in goals.keys() - exact.keys()}:
        ranges |= spans(caller.admin, [partition for partition in goals if goals[partition] == shared_goal], shared_goal)
    return ranges
