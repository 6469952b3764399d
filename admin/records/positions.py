"""Parses positions in a partition as users write them, and resolves them to offsets."""

import contextlib
import datetime
import re
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import InvalidInput
from quorumlog.admin.topics import Watermarks
from quorumlog.admin.units import duration_ms
from quorumlog.wire.ids import TopicPartition

__all__ = ["Ago", "At", "Earliest", "Exactly", "Latest", "Shift", "Span", "open_spans", "spans"]

ENDLESS = 1 << 63  # the end of a span that includes all future records
START, END = -2, -1  # librdkafka resolves them when a partition has a leader
SHIFT = re.compile(r"[+-]\d{1,18}")


@dataclass(frozen=True, slots=True)
class Earliest:
    """The start of the log."""


@dataclass(frozen=True, slots=True)
class Latest:
    """The end of the log."""


@dataclass(frozen=True, slots=True)
class Exactly:
    """The position at one given offset."""

    offset: int


@dataclass(frozen=True, slots=True)
class Shift:
    """The position `count` offsets after the start of the log, or before its end if `count` is negative.

    For a group: from its committed offset.
    """

    count: int


@dataclass(frozen=True, slots=True)
class At:
    """The position of the first record that is not older than this Unix time in milliseconds."""

    timestamp_ms: int


@dataclass(frozen=True, slots=True)
class Ago:
    """The position of the first record that is at most `seconds` old."""

    seconds: float

    @property
    def timestamp_ms(self) -> int:
        return round(1000 * (time.time() - self.seconds))


Goal = Earliest | Latest | Exactly | Shift | At | Ago
EARLIEST, LATEST = Earliest(), Latest()


@dataclass(frozen=True, slots=True)
class Span:
    """A range of offsets in one partition, from `start` to before `end`.

    `epoch` is the leader epoch of the record before `start`, if it is known.
    """

    start: int
    end: int
    epoch: int | None = None

    @property
    def count(self) -> int:
        return self.end - self.start


def _seconds(moment: datetime.datetime) -> float:
    try:
        return moment.timestamp()
    except OSError:  # Windows has no local time for very early or late dates, such as 1970-01-01
        return moment.replace(tzinfo=datetime.UTC).timestamp()


def goal(text: str) -> Goal:
    """Parse a position in a partition. Raises InvalidInput.

    It is `earliest` (or `beginning`), `latest` (or `end`), an offset, +N or -N, an age such as 2h, or a time in ISO 8601.
    """
    words: dict[str, Goal] = {"earliest": EARLIEST, "beginning": EARLIEST, "latest": LATEST, "end": LATEST}
    if text in words:
        return words[text]
    if text.isdecimal() and len(text) < 19:
        return Exactly(int(text))
    if SHIFT.fullmatch(text):
        return Shift(int(text))
    with contextlib.suppress(InvalidInput):
        return Ago(duration_ms(text) / 1000)
    try:
        return At(round(_seconds(datetime.datetime.fromisoformat(text)) * 1000))
    except (ValueError, OverflowError) as error:
        raise InvalidInput(
            f"{text!r} is neither 'earliest', 'latest', an offset, a shift like -100, an age like 2h, "
            "nor a time like 2025-01-31T12:00Z"
        ) from error


def spans(
    admin: Admin, places: Iterable[TopicPartition], start: Goal = EARLIEST, end: Goal = LATEST, *, committed: bool = True
) -> dict[TopicPartition, Span]:
    """Return the range of offsets between two positions for each partition, limited to what its log has.

    With `committed`, the log ends at its first open transaction.
    """
    logs = admin.topics.watermarks(places, committed=committed)
    starts = _offsets(admin, logs, start)
    ends = _offsets(admin, logs, end)
    return {partition: Span(starts[partition], max(starts[partition], ends[partition])) for partition in logs}


def open_spans(
    admin: Admin, places: Iterable[TopicPartition], start: Goal, *, committed: bool = True
) -> dict[TopicPartition, Span]:
    """Return for each partition an endless span that begins at `start` and includes all future records.

    If `start` is the start or the end of the log, the reader resolves it, and waits for partitions without a leader.
    """
    if start in (EARLIEST, LATEST):
        return dict.fromkeys(places, Span(START if start == EARLIEST else END, ENDLESS))
    committed &= not isinstance(start, Exactly)  # an offset within an open transaction is waited for
    return {partition: Span(span.start, ENDLESS) for partition, span in spans(admin, places, start, committed=committed).items()}


def _offsets(admin: Admin, logs: Mapping[TopicPartition, Watermarks], wanted: Goal) -> dict[TopicPartition, int]:
    """Resolve a position to an offset in each partition, clamped to the bounds of its log."""
    offsets: Mapping[TopicPartition, int | None]
    match wanted:
        case Earliest():
            offsets = {partition: log.start for partition, log in logs.items()}
        case Latest():
            offsets = dict.fromkeys(logs)
        case Exactly(offset=offset):
            offsets = dict.fromkeys(logs, offset)
        case Shift(count=count):
            offsets = {partition: (log.end if count < 0 else log.start) + count for partition, log in logs.items()}
        case At() | Ago():
            offsets = admin.topics.offsets(logs, max(0, wanted.timestamp_ms))  # a negative time has another meaning
    return {
        partition: max(log.start, log.end if (resolved := offsets[partition]) is None else min(resolved, log.end))
        for partition, log in logs.items()
    }
