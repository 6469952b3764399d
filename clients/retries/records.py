"""What a handler receives, and the headers with which a record moves to a retry topic or to the DLQ.

__connect.errors.topic, .partition, .offset                    where the record comes from
__connect.errors.exception.class.name, .message, .stacktrace   why it was moved; absent if it only waits behind another record
retries.group             the consumer group
retries.attempts          how many times the record was handled
retries.timestamp.ms      its own timestamp. Its new one is the time of the move, so that no old record expires at once.
retries.due.ms            when it may be handled again
retries.own.deliver-at    a delay header that its source has ignored, renamed because a retry topic would refuse it
retries.part              2/4: the second of four records that together have the value of a dead letter that is too large

All values are text. The names of the first two lines are those of Kafka Connect (KIP-298), so that tools for its dead letters can
read ours.
"""

import json
import traceback
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from quorumlog.admin.delays import is_delay_header

Header = tuple[str, bytes | None]

CONNECT = "__connect.errors."
OWN = "retries."
TOPIC, PARTITION, OFFSET = (f"{CONNECT}{name}" for name in ("topic", "partition", "offset"))
ERROR, MESSAGE, STACK = (f"{CONNECT}exception.{name}" for name in ("class.name", "message", "stacktrace"))
GROUP, ATTEMPTS, TIMESTAMP, DUE = (f"{OWN}{name}" for name in ("group", "attempts", "timestamp.ms", "due.ms"))
PART = f"{OWN}part"
RENAMED = f"{OWN}own."
PART_BYTES_MIN = 1024
MESSAGE_MAX, STACK_MAX = 1_000, 8_000  # characters


class GiveUp(Exception):
    """The exception that a handler raises to send its record to the dead-letter topic without another attempt."""


class Crash(Exception):
    """The cause reported for a record that is dead-lettered because the process repeatedly ended while handling it."""


class Spot(NamedTuple):
    """A source partition and a retry level: level 0 is that partition, and level n its partition in the nth retry topic."""

    topic: str  # the source topic
    partition: int
    level: int


class Output(NamedTuple):
    """A record to be produced."""

    topic: str
    partition: int | None  # None: chosen by the key
    key: bytes | None
    value: bytes | None
    headers: tuple[Header, ...]


class ConsumedRecord(NamedTuple):
    """A record as it was read from a source topic or a retry topic."""

    spot: Spot
    offset: int
    key: bytes | None
    value: bytes | None
    headers: tuple[Header, ...]
    timestamp_ms: int
    invalid_reason: str = ""  # why it cannot be handled


@dataclass(frozen=True, slots=True)
class Record:
    """The record that a handler receives. In every attempt, it has its original partition, offset, timestamp and headers."""

    topic: str
    partition: int
    offset: int
    key: bytes | None
    value: bytes | None
    headers: tuple[Header, ...]
    timestamp_ms: int
    attempt: int = 1
    outputs: list[Output] = field(default_factory=list, repr=False, compare=False)

    def json(self) -> Any:
        """Parse the value as JSON. Raises GiveUp if that fails, because another attempt would fail too."""
        try:
            return json.loads(self.value or b"")
        except ValueError as error:
            raise GiveUp(f"the value is not JSON: {error}") from error

    def send(
        self,
        topic: str,
        value: str | bytes | None,
        key: str | bytes | None = None,
        headers: Sequence[tuple[str, str | bytes]] | Mapping[str, str | bytes] = (),
    ) -> None:
        """Produce a record if, and only if, this one is handled without an exception: both are in one transaction."""
        pairs = headers.items() if isinstance(headers, Mapping) else headers
        encoded = tuple((_name(name), _bytes(text)) for name, text in pairs)
        self.outputs.append(Output(_name(topic), None, _bytes(key), _bytes(value), encoded))


def _bytes(content: str | bytes | None) -> bytes | None:
    """Encode a key or value as bytes.

    A wrong type raises TypeError here, in the handler, because a failed transaction would affect other records too.
    """
    if content is None or isinstance(content, bytes):
        return content
    if not isinstance(content, str):
        raise TypeError(f"the parts of a record must be bytes or text, not {type(content).__name__}")
    return content.encode()


def _name(name: str) -> str:
    """Validate and return the name of a topic or header. Raises TypeError or ValueError in the handler, as `_bytes` does."""
    if not isinstance(name, str):
        raise TypeError(f"the name of a topic or a header must be a string, not {type(name).__name__}")
    if b"\0" in name.encode():
        raise ValueError(f"the name {name!r} contains a null character")
    return name


def split_dead_letter(dead_letter: Sequence[Output]) -> list[Output]:
    """Split a dead-letter record into twice as many parts as it has now. Return no parts if they would be too small to help."""
    value = b"".join(part.value or b"" for part in dead_letter)
    count = 2 * len(dead_letter)
    size = -(-len(value) // count)
    headers = tuple(header for header in dead_letter[0].headers if header[0] != PART)
    return [
        dead_letter[0]._replace(
            value=value[number * size : (number + 1) * size], headers=(*headers, (PART, f"{number + 1}/{count}".encode()))
        )
        for number in range(count if size >= PART_BYTES_MIN else 0)
    ]


def record_of(message: ConsumedRecord) -> Record:
    """Return the original record of a message. For a retry topic, restore its position and timestamp from the headers."""
    spot = message.spot
    if spot.level == 0:
        return Record(*spot[:2], message.offset, message.key, message.value, message.headers, message.timestamp_ms)
    header_texts = decode_headers(message.headers)
    return Record(
        topic=spot.topic,
        partition=header_number(header_texts, PARTITION, spot.partition),
        offset=header_number(header_texts, OFFSET, message.offset),
        key=message.key,
        value=message.value,
        headers=without_retry_headers([(name.removeprefix(RENAMED), value) for name, value in message.headers]),
        timestamp_ms=header_number(header_texts, TIMESTAMP, message.timestamp_ms),
        attempt=header_number(header_texts, ATTEMPTS, 0) + 1,
    )


def due_ms(message: ConsumedRecord) -> int:
    """Return the Unix time in milliseconds from which a message may be handled, or 0 if it may be handled at once."""
    return 0 if message.spot.level == 0 else header_number(decode_headers(message.headers), DUE, 0)


def moving_headers(record: Record, *, group: str, attempts: int, due_ms: int, error: Exception | None) -> tuple[Header, ...]:
    """Return the headers with which a record moves to a retry or dead-letter topic.

    `error` is None if it only waits behind another record of its key.
    """
    added = {
        TOPIC: record.topic,
        PARTITION: record.partition,
        OFFSET: record.offset,
        GROUP: group,
        ATTEMPTS: attempts,
        TIMESTAMP: record.timestamp_ms,
        **({DUE: due_ms} if due_ms else {}),
        **(_cause(error) if error else {}),
    }
    own = without_retry_headers(record.headers)
    return (
        *((RENAMED + name if is_delay_header(name) else name, value) for name, value in own),
        *((name, str(value).encode(errors="replace")) for name, value in added.items()),
    )


def _cause(error: Exception) -> dict[str, str]:
    """Return the headers that describe an exception: its class, message and stack trace."""
    kind = type(error)
    name = kind.__qualname__ if kind.__module__ == "builtins" else f"{kind.__module__}.{kind.__qualname__}"
    stack = "".join(traceback.format_exception(error))
    return {ERROR: name, MESSAGE: _text_of(error)[:MESSAGE_MAX], STACK: stack[-STACK_MAX:]}


def _text_of(error: Exception) -> str:
    try:
        return str(error)
    except Exception:  # of a foreign class
        return "(the exception has no text)"


def without_retry_headers(headers: Sequence[Header]) -> tuple[Header, ...]:
    """Return the headers without those that retries add."""
    return tuple((name, value) for name, value in headers if not name.startswith((CONNECT, OWN)))


def decode_headers(headers: Sequence[Header]) -> dict[str, str]:
    """Decode headers into a dictionary of texts. If a name repeats, its last value wins."""
    return {name: (value or b"").decode(errors="replace") for name, value in headers}


def header_number(headers: dict[str, str], name: str, default: int) -> int:
    """Return the header `name` as a non-negative integer, or `default` if it is missing or invalid."""
    text = headers.get(name, "")
    return int(text) if text.isascii() and text.isdigit() else default
