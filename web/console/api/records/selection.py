"""Resolves the topic, positions, cursors and filters of a request to ranges of offsets and readers."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Annotated, Any

from confluent_kafka import Message
from pydantic import Field

from quorumlog.admin import InvalidInput, PartialFailure, TopicPartition, Unavailable, previews
from quorumlog.admin.records.continuity import same_topic
from quorumlog.admin.records.decoding import LenientDecoder
from quorumlog.admin.records.filters import Accepts
from quorumlog.admin.records.positions import EARLIEST, LATEST, Exactly, Goal, Span, goal, spans
from quorumlog.admin.records.reading import SKIPS_DELETED, Reader, low_memory_settings
from quorumlog.admin.records.searching import Part, Search, matcher
from quorumlog.admin.schemas.decoder import KEY, VALUE
from quorumlog.admin.wording import join_limited
from quorumlog.host.malloc import release_freed_memory
from quorumlog.web.console.api.common import Body, Number
from quorumlog.web.console.api.registry import registry_for
from quorumlog.web.console.viewers import Viewer

from .decoders import Choice, ChosenDecoder

Spans = Mapping[TopicPartition, Span]
Name = Annotated[str, Field(min_length=1, max_length=249)]
GoalText = Annotated[
    str, Field(max_length=64, description="earliest, latest, an offset, -100, an age like 2h, or a time like 2025-01-31T12:00Z")
]
Cursor = Annotated[
    str,
    Field(
        max_length=1 << 20,
        pattern=r"^([0-9]{1,10}:[0-9]{1,19}(,[0-9]{1,10}:[0-9]{1,19})*)?$",
        description="An offset for each partition, as a response has returned them: 0:17,1:4",
    ),
]
Columns = Annotated[tuple[Name, ...], Field(max_length=12, description="Fields of JSON values, such as items.0.price")]
UNIX_TIME_UNITS = {10: 1, 13: 1000}  # in a second, by the number of digits
OFFSET_MAX = 2**63 - 1


class Source(Body):
    """The topic to read, and how to decode its records.

    Without `partition`, all partitions are read. Without `decode`, keys and values stay as they are stored.
    """

    topic: Name
    partition: Number | None = None
    decode: bool = True
    key_decoder: Choice = "auto"
    value_decoder: Choice = "auto"

    def decoder(self, viewer: Viewer) -> LenientDecoder:
        return decoder_of(viewer, self.decode, key=self.key_decoder, value=self.value_decoder)


class Filtered(Source):
    """A topic to read, with a filter for its records.

    Plain `text` ignores letter case; with `is_regex` it is in the syntax of RE2. A header counts as NAME=VALUE.

    `jsonpath` (RFC 9535) must select something in the value. It can also be a condition: $.price > 10.
    """

    text: Annotated[str, Field(max_length=2_000)] = ""
    part: Part = "anywhere"
    is_regex: bool = False
    jsonpath: Annotated[str, Field(max_length=2_000)] = ""

    def accepts(self, decoder: LenientDecoder) -> Accepts | None:
        """Return the predicate that applies the filter to a record, or None if there is no filter."""
        return matcher(decoder, text=self.text, part=self.part, is_regex=self.is_regex, jsonpath=self.jsonpath)


class Ranged(Filtered):
    """A filtered range of a topic's records, from `start` up to but excluding `end`. All partitions must have a leader."""

    start: GoalText = ""
    end: GoalText = ""

    def spans(self, viewer: Viewer) -> Spans:
        partitions = viewer.admin.topics.describe(self.topic).places(() if self.partition is None else [self.partition])
        goals = goal_of(self.start, EARLIEST), goal_of(self.end, LATEST)
        for bound in goals:
            _refuse_unix_time(bound, lambda: spans(viewer.admin, partitions))
        return spans(viewer.admin, partitions, *goals)


class Previewed(Ranged):
    """A range of records. With `since`, `until` and `pin` from a count, it covers the offsets that were counted."""

    since: Cursor = ""
    until: Cursor = ""
    pin: Annotated[str | None, Field(max_length=100)] = None

    def offsets(self, viewer: Viewer) -> Spans:
        """Return the offset ranges to read. Raises Changed.

        The cursors override the positions: an age or a shift would select other records than in the preview.
        """
        previews.of_topic(viewer.admin, self.topic).require(self.pin)
        ranged = self.model_copy(update={"start": "" if self.since else self.start, "end": "" if self.until else self.end})
        ranges = after(ranged.spans(viewer), self.since) if self.since else ranged.spans(viewer)
        return before(ranges, self.until) if self.until else ranges


@dataclass(frozen=True, slots=True)
class CommittedRanges:
    """The committed offset ranges of the partitions that respond, and the partitions that do not."""

    spans: Spans
    missing: list[TopicPartition]

    @property
    def notes(self) -> list[str]:
        numbers = join_limited([tp.partition for tp in self.missing])
        return [f"the records of these partitions are missing, because no leader responds: {numbers}"] if numbers else []

    def missing_partitions_cursor(self, cursor: str, *, is_backward: bool) -> str:
        """Return the suffix of the next cursor for the missing partitions.

        Each keeps its offset, so that it is read when it has a leader again.
        """
        offsets = _offsets(cursor)
        default = OFFSET_MAX if is_backward and not cursor else 0
        return "".join(f",{tp.partition}:{offsets.get(tp.partition, default)}" for tp in self.missing)


def logs_of(viewer: Viewer, source: Source) -> CommittedRanges:
    """Read the committed offset ranges of the source's partitions. Raises AdminError if none responds."""
    topic = viewer.admin.topics.describe(source.topic)
    partitions = topic.places(() if source.partition is None else [source.partition])
    leaderless = {partition.number for partition in topic.partitions if partition.leader is None}
    if not (led := [tp for tp in partitions if tp.partition not in leaderless]):
        raise Unavailable(f"{partitions[0] if len(partitions) == 1 else f'each partition of {source.topic}'} is without a leader")
    try:
        ranges = spans(viewer.admin, led)
    except PartialFailure as failure:
        if not failure.results or not all(error.is_retriable for error in failure.errors.values()):
            raise
        ranges = {tp: Span(*marks) for tp, marks in failure.results.items()}
    return CommittedRanges(ranges, [tp for tp in partitions if tp not in ranges])


def remaining_spans(viewer: Viewer, logs: Spans, position: str, cursor: str, *, is_backward: bool) -> Spans:
    """Return the offsets that remain to be read in the given direction, from the cursor or else from the position.

    The record at a position's offset belongs to both directions.
    """
    if cursor:
        return before(logs, cursor) if is_backward else after(logs, cursor)
    if not position.strip():
        return logs
    wanted = goal_of(position, EARLIEST)
    _refuse_unix_time(wanted, lambda: logs)
    if is_backward:
        return spans(viewer.admin, logs, EARLIEST, Exactly(wanted.offset + 1) if isinstance(wanted, Exactly) else wanted)
    return spans(viewer.admin, logs, wanted)


def before(logs: Spans, cursor: str) -> Spans:
    """Return each log's range before the cursor. It is empty for a partition that the cursor lacks, which is newer."""
    return {partition: Span(logs[partition].start, offset) for partition, offset in _within(logs, cursor).items()}


def after(logs: Spans, cursor: str) -> Spans:
    """Return each log's range from the cursor to its end."""
    return {partition: Span(offset, logs[partition].end) for partition, offset in _within(logs, cursor).items()}


def _within(logs: Spans, cursor: str) -> dict[TopicPartition, int]:
    """Return the cursor's offset for each partition, clamped to the log's range."""
    offsets = _offsets(cursor)
    return {tp: max(log.start, min(log.end, offsets.get(tp.partition, 0))) for tp, log in logs.items()}


def _offsets(cursor: str) -> dict[int, int]:
    return {int(number): int(offset) for number, offset in (entry.split(":") for entry in cursor.split(",") if entry)}


def starts_of(spans: Spans) -> str:
    """Return the start offset of each partition's range as a cursor string of PARTITION:OFFSET pairs, such as "0:15,1:7"."""
    return ",".join(f"{tp.partition}:{span.start}" for tp, span in spans.items())


def ends_of(spans: Spans) -> str:
    """Return a cursor with the end offset of each range."""
    return ",".join(f"{tp.partition}:{span.end}" for tp, span in spans.items())


def goal_of(position: str, default: Goal) -> Goal:
    """Parse a position that the user has entered: an offset, an age or a time. A blank one means `default`."""
    if not position.isascii():
        raise InvalidInput(f"{position!r} is neither an offset, nor an age, nor a time")
    return goal(position.strip()) if position.strip() else default


def _refuse_unix_time(wanted: Goal, logs: Callable[[], Spans]) -> None:
    """Raise InvalidInput if an offset looks like a Unix time, which would otherwise silently mean the end of the log."""
    number = wanted.offset if isinstance(wanted, Exactly) else 0
    per_second = UNIX_TIME_UNITS.get(len(str(number)))
    if per_second and number > 2 * max(log.end for log in logs().values()):
        time = datetime.fromtimestamp(number / per_second, UTC).isoformat(timespec="milliseconds")
        raise InvalidInput(f"the offset {number} is far beyond the end; if it is a Unix time, write {time}")


def decoder_of(viewer: Viewer, decode: bool = True, *, key: Choice = "auto", value: Choice = "auto") -> LenientDecoder:
    return ChosenDecoder(lambda: registry_for(viewer), {KEY: key, VALUE: value}) if decode else LenientDecoder(None)


@contextmanager
def reader_of(viewer: Viewer, settings: Mapping[str, Any] = SKIPS_DELETED) -> Iterator[Reader]:
    try:
        own = {**low_memory_settings(viewer.servers), "client.id": "quorumlog-console", **settings}
        with Reader(viewer.servers, own) as reader:
            yield reader
    finally:
        release_freed_memory()  # each consumer has threads of its own


@contextmanager
def gapless_reader_of(viewer: Viewer, topic: str) -> Iterator[Reader]:
    """Provide a reader that fails rather than skip records, for an export or a replay.

    Raises AdminError at a gap, and at the end if the topic was created again meanwhile.
    """
    topic_id = viewer.admin.topics.describe(topic).id
    with reader_of(viewer, {}) as reader:
        yield reader
    same_topic(viewer.admin, topic, topic_id)


def all_matches(search: Search[Message], decoder: LenientDecoder, *, is_filtered: bool) -> Iterator[list[Message]]:
    """Yield all matches of a search in batches. Raises Unavailable if a filter could miss records that cannot be decoded."""
    for batch in search.forward():
        if is_filtered and decoder.problem:
            raise Unavailable(f"the filter would miss records, because {decoder.problem}")
        yield batch
