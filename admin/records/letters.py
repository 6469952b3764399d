"""Reads dead-letter records, whose headers say why they could not be handled.

quorumlog.clients.retries and Kafka Connect write the same headers. Spring Kafka writes others, with binary numbers. Share groups
write those of KIP-1191. A share group's dead-letter record may only refer to its original, and may have been written twice.

A replay adds a note to the dead-letter topic, in the same transaction: a tombstone without a key, whose header lists the replayed
offsets of its partition. So each record is replayed once, whatever fails. The note about discarded records has one more header
and is otherwise the same, so older versions skip these records, too.
"""

import re
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import Any

from confluent_kafka import Message

from quorumlog.admin.client import Admin
from quorumlog.admin.wording import with_hyphen
from quorumlog.wire.ids import TopicPartition

from .headers import headers_of
from .lines import record_fields
from .positions import EARLIEST, Goal, Span, spans
from .reading import Reader, low_memory_settings

__all__ = ["Cause", "Letter", "causes_of", "read_letters"]

# The headers of clients/retries/records.py, which is on a higher floor.
CONNECT, OWN = "__connect.errors.", "retries."
TOPIC, PARTITION, OFFSET = (f"{CONNECT}{name}" for name in ("topic", "partition", "offset"))
ERROR, MESSAGE, STACK = (f"{CONNECT}exception.{name}" for name in ("class.name", "message", "stacktrace"))
GROUP, ATTEMPTS, TIMESTAMP = (f"{OWN}{name}" for name in ("group", "attempts", "timestamp.ms"))
REPLAYED, DISCARDED, PART = "retries.replayed", "retries.discarded", "retries.part"
CONNECTOR = f"{CONNECT}connector.name"
SPRING = "kafka_dlt-"
SPRINGS_NAMES = {
    "original-topic": TOPIC,
    "original-partition": PARTITION,
    "original-offset": OFFSET,
    "original-timestamp": TIMESTAMP,
    "original-consumer-group": GROUP,
    "exception-cause-fqcn": ERROR,
    "exception-fqcn": ERROR,
    "exception-message": MESSAGE,
    "exception-stacktrace": STACK,
}
SPRINGS_NUMBERS = {PARTITION, OFFSET, TIMESTAMP}
SHARE = "__dlq.errors."
SHARE_ID, COPIED, LEADER_EPOCH, REPLAYS = (f"{SHARE}{name}" for name in ("id", "copied", "leader.epoch", "replays"))
POSITION_ID = f"{SHARE}position.id"
SHARES_NAMES = {
    "topic": TOPIC,
    "partition": PARTITION,
    "offset": OFFSET,
    "timestamp": TIMESTAMP,
    "group": GROUP,
    "delivery.count": ATTEMPTS,
    "message": MESSAGE,
    "traceback": STACK,
}
SHARES_ERRORS = {"rejected": "Rejected", "delivery count": "DeliveryLimit", "expired": "Expired"}  # by words of the message
TOPIC_NAME = re.compile(r"(^|[._-])(dlq|dlt)($|[._-])", re.IGNORECASE)
NO_CAUSE = "(no cause)"

PartitionOffset = tuple[int, int]  # partition and offset


@dataclass(frozen=True, slots=True)
class Letter:
    """A dead-letter record, with the cause and the origin that its headers state. Missing details are empty or None."""

    message: Message
    causes: Mapping[str, str]
    original: Message | None = None  # set if the dead-letter record only refers to its original, and that was read

    @property
    def record(self) -> Message:
        """The failed record: the original if it was fetched, and otherwise the dead-letter record itself."""
        return self.message if self.original is None else self.original

    @property
    def place(self) -> PartitionOffset:
        """The partition and the offset of this record in the dead-letter topic."""
        return self.message.partition() or 0, self.message.offset() or 0

    @property
    def error(self) -> str:
        """The class name of the error that made the record fail."""
        return self.causes.get(ERROR) or NO_CAUSE

    @property
    def text(self) -> str:
        """The message of the error that made the record fail."""
        return self.causes.get(MESSAGE, "")

    @property
    def origin(self) -> str | None:
        """The location of the original record as TOPIC:PARTITION:OFFSET, or None if its topic is unknown."""
        parts = [self.causes.get(name) for name in (TOPIC, PARTITION, OFFSET)]
        return ":".join(part or "?" for part in parts) if parts[0] else None

    @property
    def shown_origin(self) -> str | None:
        """The location of the original record, formatted for display."""
        return self.origin and with_hyphen(self.origin)

    @property
    def source(self) -> tuple[TopicPartition, int] | None:
        """The partition and the offset of the original record, or None if the headers lack them."""
        topic = self.causes.get(TOPIC)
        partition = self.number(PARTITION)
        offset = self.number(OFFSET)
        return (TopicPartition(topic, partition), offset) if topic and partition is not None and offset is not None else None

    @property
    def topic_id(self) -> str:
        """The hexadecimal id of the original's topic. Only the dead-letter records of share groups have one."""
        return self.causes.get(SHARE_ID, "")[:32]

    @property
    def group(self) -> str:
        return self.causes.get(GROUP, "")

    @property
    def is_of_share_group(self) -> bool:
        return COPIED in self.causes

    @property
    def has_record(self) -> bool:
        """Whether the key and the value of the original are included. Otherwise this record only refers to the original."""
        return self.causes.get(COPIED) != "false"

    def number(self, name: str) -> int | None:
        """Return the cause header `name` as an integer, or None if it is missing or not a number."""
        return _number(self.causes.get(name, ""))

    def fields(self) -> dict[str, Any]:
        """Return the fields for JSON or YAML output: the record as `consume` shows it, its origin, and the cause."""
        cause = {
            "group": self.causes.get(GROUP) or self.causes.get(CONNECTOR),
            "attempts": self.number(ATTEMPTS),
            "error": self.causes.get(ERROR),
            "message": self.causes.get(MESSAGE),
            "stack": self.causes.get(STACK),
        }
        origin = {
            "topic": self.causes.get(TOPIC),
            "partition": self.number(PARTITION),
            "offset": self.number(OFFSET),
            "timestamp_ms": self.number(TIMESTAMP),
        }
        record = record_fields(self.message)
        record["headers"] = [header for header in record["headers"] if not is_cause(header["key"])]
        return record | {"id": self.causes.get(SHARE_ID), "from": origin, "cause": cause}


@dataclass(slots=True)
class Cause:
    """A summary of the dead-letter records that have the same error. `example` is the error message of the last one."""

    error: str
    count: int = 0
    first_ms: int = 0
    last_ms: int = 0
    example: str = ""


def topics_of_letters(admin: Admin) -> list[str]:
    """List the topics that have the word dlq or dlt in their name."""
    return [name for name in admin.topics.all() if TOPIC_NAME.search(name)]


def read_letters(admin: Admin, topic: str, start: Goal = EARLIEST) -> Generator[Letter]:
    """Yield the records of a dead-letter topic that were neither replayed nor discarded. Raises AdminError."""
    with closing(letter_batches(admin, spans(admin, admin.topics.describe(topic).places(), start))) as batches:
        for letters, _ in batches:
            yield from letters


def letter_batches(admin: Admin, wanted: Mapping[TopicPartition, Span]) -> Generator[tuple[list[Letter], float]]:
    """Yield the pending dead-letter records of the spans in lists, each with the fraction of the work that is done.

    A list may be empty. The spans are read twice, because a record comes before the note that it was replayed or discarded.
    """
    notes: dict[PartitionOffset, int] = {}  # the offset of the note about each dead-letter record that has one
    ids = dict[str, PartitionOffset]()
    begun = dict[int, list[Letter]]()
    done = 0
    total = 2 * sum(span.count for span in wanted.values())
    with Reader(admin.servers, low_memory_settings(admin.servers)) as reader:
        for batch in reader.batches(wanted):
            for message in batch:
                notes |= {(message.partition() or 0, offset): message.offset() or 0 for offset in replayed_offsets(message) or ()}
            done += len(batch)
            yield [], done / total
        for batch in reader.batches(wanted):
            letters = (letter_of(message) for message in batch if replayed_offsets(message) is None)
            done += len(batch)
            yield (
                [letter for letter in _reassembled(_without_duplicates(letters, ids, notes), begun) if letter.place not in notes],
                done / total,
            )


def _without_duplicates(
    letters: Iterable[Letter], ids: dict[str, PartitionOffset], notes: Mapping[PartitionOffset, int]
) -> Iterator[Letter]:
    """Drop the duplicate dead-letter records that a share group has written after a failover.

    A record that got the offset of a lost one has the same id, and another leader epoch. A record that fails again after a
    reset of its group has the same id, and another position id. A position from below level 4 has no id, so its dead-letter
    record counts as new if it follows the note about the earlier one.
    """
    for letter in letters:
        name = letter.causes.get(SHARE_ID)
        if name is None:
            yield letter
            continue
        earlier = ids.get(name := f"{letter.number(LEADER_EPOCH)} {letter.causes.get(POSITION_ID)} {name}")
        if earlier is None or (POSITION_ID not in letter.causes and earlier in notes and notes[earlier] < letter.place[1]):
            ids[name] = letter.place
            yield letter


def _reassembled(letters: Iterable[Letter], begun: dict[int, list[Letter]]) -> Iterator[Letter]:
    """Reassemble the dead-letter records that were split into consecutive parts because of their size.

    The result has the offset of the first part.

    `begun` keeps the parts of each partition's incomplete letter.
    """
    for letter in letters:
        number, _, count = letter.causes.get(PART, "1/1").partition("/")
        parts = [*(() if number == "1" else begun.get(letter.place[0], ())), letter]
        begun[letter.place[0]] = [] if number == count else parts
        if number == count == str(len(parts)):
            if parts[1:]:
                parts[0].message.set_value(b"".join(part.message.value() or b"" for part in parts))
            yield parts[0]


def causes_of(letters: Iterable[Letter], earlier: Iterable[Cause] = ()) -> list[Cause]:
    """Group dead-letter records by their error, and return the groups with the most frequent first.

    Counts are added to `earlier`.
    """
    causes = {cause.error: cause for cause in earlier}
    for letter in letters:
        cause = causes.setdefault(letter.error, Cause(letter.error))
        time_ms = letter.message.timestamp()[1]
        cause.first_ms = min(cause.first_ms or time_ms, time_ms)
        cause.last_ms = max(cause.last_ms, time_ms)
        cause.count += 1
        cause.example = letter.text
    return sorted(causes.values(), key=lambda cause: (-cause.count, cause.error))


def is_cause(header: str) -> bool:
    """Return whether a header name is one of those that describe why a record was dead-lettered."""
    return header.startswith((CONNECT, OWN, SPRING, SHARE, "_connect.errors."))


def letter_of(message: Message) -> Letter:
    """Parse the cause headers of a dead-letter record, in the format of Kafka Connect, Spring Kafka or share groups."""
    headers = headers_of(message) or ()
    causes: dict[str, str] = {}
    for name, value in headers:
        if name.startswith(SPRING):
            common_name = SPRINGS_NAMES.get(name.removeprefix(SPRING))
            # The cause says more than the exception, which is usually that of the listener.
            if common_name is not None and value is not None and not (common_name in causes and name.endswith("exception-fqcn")):
                is_number = common_name in SPRINGS_NUMBERS and len(value) <= 8
                causes[common_name] = str(int.from_bytes(value, "big")) if is_number else _text(value)
        elif is_cause(name):
            causes[name] = _text(value)
    return Letter(message, _of_share_group(message, causes) if f"{SHARE}topic" in causes else causes)


def _of_share_group(message: Message, headers: Mapping[str, str]) -> dict[str, str]:
    """Translate the cause headers of a share group to the common names.

    Other cause headers are dropped: they belong to the original, which was itself a dead-letter record.
    """
    causes = {SHARES_NAMES.get(name.removeprefix(SHARE), name): text for name, text in headers.items() if name.startswith(SHARE)}
    causes.setdefault(COPIED, "false" if message.key() is None and message.value() is None else "true")  # Kafka does not say
    error = next((name for words, name in SHARES_ERRORS.items() if words in causes.get(MESSAGE, "")), "")
    if reason := causes.get(f"{SHARE}reason"):
        causes[MESSAGE] = reason
    return causes | {ERROR: error}


def _text(value: bytes | None) -> str:
    return (value or b"").decode(errors="replace")


def _number(text: str) -> int | None:
    return int(text) if text.isascii() and text.isdigit() and len(text) < 20 and int(text) < 2**63 else None


def replayed_offsets(message: Message) -> Sequence[int] | None:
    """Return the offsets that a note lists as replayed or discarded in its partition, or None if the record is no note."""
    headers = headers_of(message) or ()
    if message.key() is not None or message.value() is not None:
        return None
    for name, value in headers:
        if name == REPLAYED:
            return [offset for offset in map(_number, _text(value).split(",")) if offset is not None]
    return None


def wants(
    place: Sequence[PartitionOffset], cause: Callable[[bytes], bool] | None, group: str | None, ids: Sequence[str] = ()
) -> Callable[[Letter], bool]:
    """Return a filter for the dead-letter records that match all given criteria: location, cause, group and id."""

    def accepts(letter: Letter) -> bool:
        return (
            (not place or letter.place in place)
            and (cause is None or cause(f"{letter.error}: {letter.text}".encode()))
            and (group is None or letter.causes.get(GROUP) == group)
            and (not ids or letter.causes.get(SHARE_ID) in ids)
        )

    return accepts
