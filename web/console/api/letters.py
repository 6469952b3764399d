"""The routes that list dead-letter records by cause, show them, and replay them."""

import logging
import time
from collections import Counter
from collections.abc import Callable, Generator
from contextlib import closing
from dataclasses import dataclass
from typing import Annotated

from fastapi import APIRouter
from pydantic import Field
from starlette.responses import StreamingResponse

from quorumlog.admin import previews
from quorumlog.admin.dead_letters.guard import LetterGuard
from quorumlog.admin.dead_letters.replay import Replay
from quorumlog.admin.dead_letters.routing import COUNT_MAX, Router, to_group, to_source
from quorumlog.admin.dead_letters.settled import delete_settled
from quorumlog.admin.records.decoding import LenientDecoder
from quorumlog.admin.records.filters import expression
from quorumlog.admin.records.letters import (
    ATTEMPTS,
    CONNECTOR,
    GROUP,
    OFFSET,
    PARTITION,
    STACK,
    TOPIC,
    Cause,
    Letter,
    causes_of,
    is_cause,
    letter_batches,
    topics_of_letters,
    wants,
)
from quorumlog.admin.records.positions import EARLIEST, spans
from quorumlog.web.console.viewers import Viewer

from .common import LINES, Body, Int64, Number, Viewing, changes_nothing, streamed
from .records.searching import LINE_S
from .records.selection import Cursor, GoalText, Name, Spans, before, decoder_of, ends_of, goal_of
from .records.shown import DisplayLimits, ShownRecord, notes_of, show

router = APIRouter(tags=["Dead letters"])
OF_LETTER = DisplayLimits(8 << 10, 200, 20)
CAUSES_MAX, TEXT_MAX, STACK_MAX = 100, 1_000, 16_000
TRANSACTION_BYTES = 8 << 20


class LetterPlace(Body):
    """The partition and offset of a record in a dead-letter topic."""

    partition: Number
    offset: Int64


class LetterSelection(Body):
    """A filter for the records of a dead-letter topic.

    All given conditions must apply. `error` is the whole name of an exception; `cause` is RE2 for 'EXCEPTION: message'.
    """

    topic: Name
    start: GoalText = ""
    error: Annotated[str, Field(max_length=TEXT_MAX)] = ""
    cause: Annotated[str, Field(max_length=2_000)] = ""
    group: Annotated[str, Field(max_length=TEXT_MAX)] = ""
    letters: Annotated[list[LetterPlace], Field(max_length=1_000)] = []  # noqa: RUF012 (pydantic copies a default)

    def spans(self, viewer: Viewer) -> Spans:
        """Return each partition's range of offsets to read, from `start` to the end."""
        return spans(viewer.admin, viewer.admin.topics.describe(self.topic).places(), goal_of(self.start, EARLIEST))

    def batches(self, viewer: Viewer, wanted: Spans) -> Generator[tuple[list[Letter], float]]:
        """Yield batches of the matching dead-letter records, each with the fraction read so far. `error` is not applied here."""
        positions = [(letter.partition, letter.offset) for letter in self.letters]
        accepts = wants(positions, expression(self.cause) if self.cause else None, self.group or None)
        with closing(letter_batches(viewer.admin, wanted)) as batches:
            yield from ((list(filter(accepts, letters)), share) for letters, share in batches)

    def of_error(self, letters: list[Letter]) -> list[Letter]:
        """Return the records whose exception is `error`, or all of them if `error` is empty."""
        return [letter for letter in letters if not self.error or letter.error[:TEXT_MAX] == self.error]


class LettersRequest(LetterSelection):
    """A request for one page of dead-letter records."""

    skip: Annotated[int, Field(ge=0, lt=2**53)] = 0
    count: Annotated[int, Field(ge=0, le=200)] = 50


class LettersUntil(LetterSelection):
    """A selection of dead-letter records that ends at the cursor `until`. With the `pin` of a preview, only in that topic."""

    until: Cursor = ""
    pin: Annotated[str | None, Field(max_length=100)] = None


class LetterReplay(LettersUntil):
    """A request to replay dead-letter records.

    They go to the group that has failed. With `is_to_source`, they go to their own topic, and so to all its groups.
    """

    is_to_source: bool = False

    def router(self, viewer: Viewer) -> Router:
        return Router(viewer.admin, to_source if self.is_to_source else to_group)


@dataclass(frozen=True, slots=True)
class LetterTopics:
    names: list[str]


@dataclass(frozen=True, slots=True)
class LetterCause:
    """An exception, with the number and the time range of the dead-letter records that it has caused."""

    error: str
    count: Int64
    first_ms: Int64
    last_ms: Int64
    example: str


@dataclass(frozen=True, slots=True)
class ShownLetter:
    """A dead-letter record with the cause of its failure.

    `topic`, `partition` and `offset` are those of the record that has failed, if the headers have them.
    """

    record: ShownRecord
    error: str
    message: str
    stack: str
    group: str | None
    attempts: Int64 | None
    topic: str | None
    partition: Int64 | None
    offset: Int64 | None


@dataclass(frozen=True, slots=True)
class LettersProgress:
    """One progress line of a listing of dead-letter records.

    `causes` ignores the request's `error`; `count` does not. `letters` is empty until `is_over`.
    """

    share: float
    count: Int64
    causes: list[LetterCause]
    letters: list[ShownLetter]
    is_over: bool
    notes: list[str]
    until: str = ""
    pin: str | None = None


@dataclass(frozen=True, slots=True)
class LetterTarget:
    topic: str
    count: Int64


@dataclass(frozen=True, slots=True)
class LetterRedelivery:
    topic: str
    group: str
    count: Int64


@dataclass(frozen=True, slots=True)
class LetterPlan:
    """One progress line of a replay's preview; the last one says where the dead-letter records would go.

    A replay with this `until` leaves out the records that have arrived since, and those that `refusal` is about.
    """

    share: float
    targets: list[LetterTarget]
    until: str
    is_over: bool
    redeliveries: tuple[LetterRedelivery, ...] = ()
    refusal: str = ""
    pin: str | None = None


@dataclass(frozen=True, slots=True)
class LettersReplayed:
    """One progress line of a replay or a discard of dead-letter records."""

    share: float
    count: Int64
    is_over: bool


@router.get("/letters/topics")
def letter_topics(viewer: Viewing) -> LetterTopics:
    """List the dead-letter topics: those with the word dlq or dlt in their name, in any case, set off by `.`, `_` or `-`."""
    return LetterTopics(sorted(topics_of_letters(viewer.admin)))


@router.post("/letters/read", response_model=LettersProgress, response_description=LINES)
@changes_nothing
def list_letters(viewer: Viewing, request: LettersRequest) -> StreamingResponse:
    """List the dead-letter records that were not replayed, and their causes, as lines of JSON with the progress."""
    pin = previews.of_topic(viewer.admin, request.topic)
    wanted = request.spans(viewer)
    decoder = decoder_of(viewer)
    warnings: list[str] = []
    guard = LetterGuard(viewer.admin, request.topic, warnings.append)

    def lines() -> Generator[LettersProgress]:
        causes = list[Cause]()
        shown = list[ShownLetter]()
        count = 0
        last_s = time.monotonic()
        with closing(request.batches(viewer, wanted)) as batches:
            for letters, share in batches:
                causes = causes_of(guard.checked(letters), causes) if letters else causes
                chosen = request.of_error(letters)
                shown += [
                    _shown(letter, decoder) for letter in chosen[max(0, request.skip - count) :][: request.count - len(shown)]
                ]
                count += len(chosen)
                if time.monotonic() - last_s >= LINE_S:
                    yield LettersProgress(share, count, _causes(causes), [], False, [])
                    last_s = time.monotonic()
        more = [f"only the {CAUSES_MAX} most frequent of {len(causes)} errors are listed"] if causes[CAUSES_MAX:] else []
        notes = warnings + more + notes_of(decoder)
        yield LettersProgress(1, count, _causes(causes), shown, True, notes, ends_of(wanted), pin.state)

    return streamed(viewer, lines())


@router.post("/letters/preview", response_model=LetterPlan, response_description=LINES)
@changes_nothing
def preview_letters(viewer: Viewing, request: LetterReplay) -> StreamingResponse:
    """Count the dead-letter records that a replay would send to each topic, as lines of JSON with the progress."""
    pin = previews.of_topic(viewer.admin, request.topic)
    wanted = request.spans(viewer)
    routing = request.router(viewer)
    guard = LetterGuard(viewer.admin, request.topic)

    def lines() -> Generator[LetterPlan]:
        counts = Counter[tuple[str, str]]()
        last_s = time.monotonic()
        with closing(request.batches(viewer, wanted)) as batches:
            for letters, share in batches:
                counts.update(routing.preview(guard.checked(request.of_error(letters))))
                if time.monotonic() - last_s >= LINE_S:
                    yield LetterPlan(share, [], "", False)
                    last_s = time.monotonic()
        if not counts:
            routing.check()
        for name, _ in counts:
            viewer.admin.topics.describe(name)
        targets = [LetterTarget(name, count) for (name, group), count in sorted(counts.items()) if not group]
        redeliveries = tuple(LetterRedelivery(name, group, count) for (name, group), count in sorted(counts.items()) if group)
        yield LetterPlan(1, targets, ends_of(wanted), True, redeliveries, routing.refusal, pin.state)

    return streamed(viewer, lines())


@router.post("/letters/replay", response_model=LettersReplayed, response_description=LINES)
def replay_letters(viewer: Viewing, request: LetterReplay) -> StreamingResponse:
    """Replay dead-letter records in transactions: each one once, even if the client disconnects and repeats the request."""
    routing = request.router(viewer)
    return _in_steps(viewer, request, lambda replay, letters: replay.send_routed(letters, routing), routing.check)


@router.post("/letters/discard", response_model=LettersReplayed, response_description=LINES)
def discard_letters(viewer: Viewing, request: LettersUntil) -> StreamingResponse:
    """Discard dead-letter records, so that they are no longer listed or replayed.

    `/letters/read` returns their number, and the values for `until` and `pin`.
    """
    return _in_steps(viewer, request, lambda replay, letters: replay.discard([letter.place for letter in letters]))


def _in_steps(
    viewer: Viewer,
    request: LettersUntil,
    step: Callable[[Replay, list[Letter]], int],
    check: Callable[[int], None] = lambda _: None,
) -> StreamingResponse:
    """Apply `step` to the selected dead-letter records, a batch at a time, and stream the progress."""
    previews.of_topic(viewer.admin, request.topic).require(request.pin)

    def lines() -> Generator[LettersReplayed]:
        guard = LetterGuard(viewer.admin, request.topic)
        replay = Replay(viewer.admin, request.topic)  # before the ends are requested: it stops any other replay
        wanted = request.spans(viewer)
        pending = list[Letter]()
        count = 0
        last_s = time.monotonic()
        yield LettersReplayed(0, 0, False)
        # The notes of other replays may lie behind `until`, so the whole topic is read.
        ends = {tp.partition: span.end for tp, span in (before(wanted, request.until) if request.until else wanted).items()}
        with closing(request.batches(viewer, wanted)) as batches:
            for letters, share in batches:
                pending += guard.checked(
                    letter for letter in request.of_error(letters) if letter.place[1] < ends[letter.place[0]]
                )
                if len(pending) >= COUNT_MAX or sum(len(letter.message) for letter in pending) >= TRANSACTION_BYTES:
                    count = count + step(replay, pending)
                    pending = []
                if time.monotonic() - last_s >= LINE_S:
                    yield LettersReplayed(share, count, False)
                    last_s = time.monotonic()
        count += step(replay, pending)
        if warning := delete_settled(viewer.admin, request.topic):
            logging.getLogger(__name__).warning(warning)
        check(count)
        yield LettersReplayed(1, count, True)

    return streamed(viewer, lines())


def _causes(causes: list[Cause]) -> list[LetterCause]:
    return [
        LetterCause(cause.error[:TEXT_MAX], cause.count, cause.first_ms, cause.last_ms, _shortened(cause.example, TEXT_MAX))
        for cause in causes[:CAUSES_MAX]
    ]


def _shown(letter: Letter, decoder: LenientDecoder) -> ShownLetter:
    group = letter.causes.get(GROUP) or letter.causes.get(CONNECTOR)
    topic = letter.causes.get(TOPIC)
    return ShownLetter(
        show(letter.message, decoder, OF_LETTER, hides=is_cause),
        letter.error[:TEXT_MAX],
        _shortened(letter.text, TEXT_MAX),
        _shortened(letter.causes.get(STACK, ""), STACK_MAX),
        group and _shortened(group, TEXT_MAX),
        letter.number(ATTEMPTS),
        topic and _shortened(topic, TEXT_MAX),
        letter.number(PARTITION),
        letter.number(OFFSET),
    )


def _shortened(text: str, count: int) -> str:
    return text if len(text) <= count else f"{text[:count]}…"
