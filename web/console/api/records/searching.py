"""Search and live tail: streams of JSON lines."""

import time
from collections import deque
from collections.abc import Generator
from contextlib import closing
from dataclasses import dataclass, replace
from functools import partial
from typing import Annotated

from confluent_kafka import Message
from fastapi import APIRouter
from pydantic import Field
from starlette.responses import StreamingResponse

from quorumlog.admin.records.decoding import LenientDecoder
from quorumlog.admin.records.searching import Search, excerpt
from quorumlog.admin.schemas.decoder import VALUE
from quorumlog.web.console.api.common import LINES, Int64, Viewing, changes_nothing, streamed

from .selection import Columns, Cursor, Filtered, GoalText, ends_of, logs_of, reader_of, remaining_spans, starts_of
from .shown import IN_LIST, ShownRecord, notes_of, show
from .tailing import Tail

router = APIRouter()
LINE_S = 0.25
TAIL_RECORDS_MAX = 200  # in one line


class TailRequest(Filtered):
    """A request to follow the new records that match a filter."""

    columns: Columns = ()

    def show(self, message: Message, decoder: LenientDecoder) -> ShownRecord:
        """Prepare a match for a list. A long value is shown from the place where it has the text."""
        record = show(message, decoder, columns=self.columns)
        if record.value and record.value.is_cut and record.value.form != "hex" and self.text:
            value = decoder.decoded(message, VALUE) or b""
            if text := excerpt(value, self.text, is_regex=self.is_regex, size=IN_LIST.content):
                return replace(record, value=replace(record.value, text=text))
        return record


class SearchRequest(TailRequest):
    """A request to search a topic. It ends after `matches_max` matches, or where the topic ended when the search began."""

    is_backward: bool = True
    position: GoalText = ""
    cursor: Cursor = ""
    matches_max: Annotated[int, Field(ge=1, le=1_000)] = 100


@dataclass(frozen=True, slots=True)
class SearchProgress:
    """One progress line of a search.

    `records` are the matches since the last line. `done` and `total` are offsets. A search from `cursor` continues this one.

    A stream whose last line lacks `is_over` is broken. `is_complete`: all offsets of all partitions are searched.
    """

    records: list[ShownRecord]
    done: Int64
    total: Int64
    value_bytes: Int64
    seconds: float
    cursor: str
    is_over: bool
    is_complete: bool
    notes: list[str]


@dataclass(frozen=True, slots=True)
class TailProgress:
    """One line of a live tail.

    `records` are the newest matches since the last line, the oldest first. `read` and `skipped` count from the start.

    `problem` says why new records may not arrive now.
    """

    records: list[ShownRecord]
    read: Int64
    skipped: Int64
    notes: list[str]
    problem: str | None


@router.post("/records/search", response_model=SearchProgress, response_description=LINES)
@changes_nothing
def search_records(viewer: Viewing, request: SearchRequest) -> StreamingResponse:
    """Search committed records; a line of JSON with the progress comes several times a second, until the client disconnects."""
    decoder = request.decoder(viewer)
    logs = logs_of(viewer, request)
    is_backward = request.is_backward
    accepts = request.accepts(decoder)
    wanted = remaining_spans(viewer, logs.spans, request.position, request.cursor, is_backward=is_backward)
    unmoved = logs.missing_partitions_cursor(request.cursor, is_backward=is_backward)

    def lines() -> Generator[SearchProgress]:
        def line(*, is_over: bool = False) -> SearchProgress:
            cursor = (ends_of if is_backward else starts_of)(search.rest) + unmoved
            notes = [*logs.notes, *notes_of(decoder)]
            seconds = time.monotonic() - started_s
            is_complete = is_over and search.done == search.total and not logs.missing
            return SearchProgress(matches, search.done, search.total, search.bytes, seconds, cursor, is_over, is_complete, notes)

        matches: list[ShownRecord] = []
        started_s = last_s = time.monotonic()
        with reader_of(viewer) as reader:
            search = Search(reader, wanted, accepts, partial(request.show, decoder=decoder))
            yield line()
            for batch in (search.backward if is_backward else search.forward)(request.matches_max):
                matches = matches + batch
                if time.monotonic() - last_s >= LINE_S:
                    yield line()
                    matches = []
                    last_s = time.monotonic()
            yield line(is_over=True)

    return streamed(viewer, lines())


@router.post("/records/tail", response_model=TailProgress, response_description=LINES)
@changes_nothing
def tail_records(viewer: Viewing, request: TailRequest) -> StreamingResponse:
    """Follow new records as lines of JSON; of more than 200 matches for one line, the older ones are only counted."""
    decoder = request.decoder(viewer)
    logs = logs_of(viewer, request)
    accepts = request.accepts(decoder)
    tail = Tail(viewer, request, logs)

    def lines() -> Generator[TailProgress]:
        newest = deque[Message](maxlen=TAIL_RECORDS_MAX)
        read = 0
        unsent = 0
        last_s = 0.0
        with closing(tail.batches()) as batches:
            for batch in batches:
                newest += (matches := batch if accepts is None else list(filter(accepts, batch)))
                read = read + len(batch)
                unsent = unsent + len(matches)
                if time.monotonic() - last_s >= LINE_S:
                    unsent -= len(newest)
                    records = [request.show(message, decoder) for message in newest]
                    yield TailProgress(records, read, unsent, notes_of(decoder), tail.problem)
                    newest.clear()
                    last_s = time.monotonic()

    return streamed(viewer, lines())
