"""Produce one record, and replay records into a topic."""

import base64
import time
from collections.abc import Generator
from contextlib import closing
from dataclasses import dataclass
from typing import Annotated, Literal

from fastapi import APIRouter
from pydantic import Field
from starlette.responses import StreamingResponse

from quorumlog.admin import InvalidInput, previews
from quorumlog.admin.records.lines import LineError, Record
from quorumlog.admin.records.producing import Sending, send_one
from quorumlog.admin.records.resending import resend
from quorumlog.admin.records.schemas import encoding
from quorumlog.admin.records.searching import Search
from quorumlog.admin.records.sources import Piece
from quorumlog.admin.schemas.payloads import Payloads
from quorumlog.admin.wording import counted
from quorumlog.web.console.api.common import LINES, Body, Int64, Number, Viewing, changes_nothing, streamed
from quorumlog.web.console.api.registry import registry_for
from quorumlog.web.console.viewers import Viewer

from .searching import LINE_S
from .selection import Name, Previewed, Ranged, all_matches, ends_of, gapless_reader_of, reader_of, starts_of
from .shown import ShownRecord, notes_of, show

router = APIRouter()
Form = Literal["text", "hex", "base64"]
PRODUCE_TIMEOUT_S = 20.0
PREVIEW_S, PREVIEW_RECORDS = 2.0, 3


class NewHeader(Body):
    name: Annotated[str, Field(min_length=1, max_length=1_000, pattern=r"^[^\x00]*$")]
    value: str | None


class NewRecord(Body):
    """A record to produce.

    A `value` of null is a tombstone. With `has_schema`, the latest schemas of TOPIC-value and TOPIC-key encode JSON.
    """

    topic: Name
    partition: Number | None = None
    key: str | None = None
    key_form: Form = "text"
    value: str | None
    value_form: Form = "text"
    headers: Annotated[list[NewHeader], Field(max_length=200)] = []  # noqa: RUF012 (pydantic copies a default)
    has_schema: bool = False


@dataclass(frozen=True, slots=True)
class StoredAt:
    partition: int
    offset: Int64


@dataclass(frozen=True, slots=True)
class Produced:
    """The partitions and offsets at which a record was stored. A tombstone goes to each partition that has its key."""

    places: list[StoredAt]
    notes: list[str]


class CountRequest(Ranged):
    """A request to count the matching records of a range. If `target` is given, that topic must exist."""

    target: Name | None = None


@dataclass(frozen=True, slots=True)
class Counted:
    """The result of counting matching records.

    `matches` were found in `done` of `total` offsets. An export or a replay takes `since`, `until` and `pin`.
    """

    matches: Int64
    done: Int64
    total: Int64
    first: list[ShownRecord]
    since: str
    until: str
    pin: str
    notes: list[str]


class ReplayRequest(Previewed):
    """A request to copy matching records to the topic `target`.

    The records get the current time, unless `keeps_times` is set. The replay then stops at a record that the target's retention
    would delete at once.
    """

    target: Name
    keeps_times: bool = False


@dataclass(frozen=True, slots=True)
class ReplayProgress:
    """One progress line of a replay.

    `stored` records are acknowledged. `done` and `total` are offsets. A stream whose last line lacks `is_over` is broken.
    """

    stored: Int64
    done: Int64
    total: Int64
    is_over: bool
    notes: list[str]


@router.post("/records")
def produce_record(viewer: Viewing, request: NewRecord) -> Produced:
    """Send one record with acks=all; without `partition`, its key follows the partitioner of the topic's other keys."""
    headers = [(header.name, _bytes(header.value, "text", "header")) for header in request.headers]
    record = Record(_bytes(request.key, request.key_form, "key"), _bytes(request.value, request.value_form, "value"), headers)
    notes: list[str] = []
    if request.has_schema:
        record = _with_schema(viewer, request.topic, record)
    receipts = send_one(
        viewer.admin, Sending(request.topic, request.partition, timeout_s=PRODUCE_TIMEOUT_S), record, notes.append
    )
    return Produced(
        [StoredAt(receipt.partition, -1 if receipt.offset is None else receipt.offset) for receipt in receipts], notes
    )


@router.post("/records/count")
@changes_nothing
def count_records(viewer: Viewing, request: CountRequest) -> Counted:
    """Count the matching records for at most two seconds, as the preview of an export or a replay."""
    decoder = request.decoder(viewer)
    pin = previews.of_topic(viewer.admin, request.topic)
    wanted = request.spans(viewer)
    first = list[ShownRecord]()
    accepts = request.accepts(decoder)
    notes = _warnings(viewer, request.topic, request.target)
    deadline_s = time.monotonic() + PREVIEW_S
    with reader_of(viewer) as reader:
        search = Search(reader, wanted, accepts, lambda message: message)
        for matches in search.forward():
            first += [show(message, decoder) for message in matches[: PREVIEW_RECORDS - len(first)]]
            if time.monotonic() > deadline_s:
                break
    return Counted(
        search.matches, search.done, search.total, first, starts_of(wanted), ends_of(wanted), pin.state, notes + notes_of(decoder)
    )


@router.post("/records/replay", response_model=ReplayProgress, response_description=LINES)
def replay_records(viewer: Viewing, request: ReplayRequest) -> StreamingResponse:
    """Send the records that match to a topic, byte for byte; it stops when the client disconnects, and what was sent stays."""
    decoder = request.decoder(viewer)
    wanted = request.offsets(viewer)
    accepts = request.accepts(decoder)
    viewer.admin.topics.describe(request.target)

    def lines() -> Generator[ReplayProgress]:
        stored = 0
        last_s = 0.0
        notes = list[str]()
        with gapless_reader_of(viewer, request.topic) as reader:
            search = Search(reader, wanted, accepts, lambda message: message)
            batches = all_matches(search, decoder, is_filtered=accepts is not None)
            with closing(
                resend(viewer.admin, batches, request.target, keeps_times=request.keeps_times, notify=notes.append)
            ) as run:
                for stored in run:
                    if time.monotonic() - last_s >= LINE_S:
                        yield ReplayProgress(stored, search.done, search.total, False, notes[-3:])
                        last_s = time.monotonic()
        yield ReplayProgress(stored, search.done, search.total, True, notes[-3:])

    return streamed(viewer, lines())


def _warnings(viewer: Viewer, topic: str, target: str | None) -> list[str]:
    if target is None:
        return []
    if target == topic:
        return ["the target is the same topic: it will have these records twice"]
    sizes = [len(viewer.admin.topics.describe(name).partitions) for name in (topic, target)]
    return (
        []
        if sizes[0] == sizes[1]
        else [f"the target has {counted(sizes[1], 'partition')}, not {sizes[0]}: records may change partitions"]
    )


def _with_schema(viewer: Viewer, topic: str, record: Record) -> Record:
    try:
        return encoding(lambda _piece: record, Payloads(registry_for(viewer)), topic)(Piece("", None, b""))
    except LineError as error:
        raise InvalidInput(f"the record {error}") from error


def _bytes(text: str | None, form: Form, name: str) -> bytes | None:
    try:
        if text is None or form == "text":
            return None if text is None else text.encode()
        return bytes.fromhex(text) if form == "hex" else base64.b64decode("".join(text.split()), validate=True)
    except ValueError as error:
        raise InvalidInput(f"the {name} is not {form}: {error}") from error
