"""Formats records as lines of text, as a table or by a user's format string."""

import datetime
import re
from collections.abc import Callable
from typing import Any

from confluent_kafka import Message

from quorumlog.admin.errors import InvalidInput

from .headers import headers_of

__all__ = ["formatted", "line_format"]

FIELD = re.compile(r"\{(\w*)\}")
CONTROLS = re.compile(r"[\x00-\x1f\x7f-\x9f]")
ESCAPES = {r"\t": "\t", r"\n": "\n"}


def time_of(message: Message) -> str:
    return iso_time(message.timestamp()[1], "milliseconds")


def iso_time(time_ms: int, precision: str) -> str:
    """Format Unix milliseconds as ISO 8601 in UTC. A time beyond the year 9999, such as one in microseconds, stays a number."""
    try:
        return datetime.datetime.fromtimestamp(time_ms / 1000, datetime.UTC).isoformat(timespec=precision)
    except ValueError, OverflowError, OSError:
        return str(time_ms)


def headers_text(message: Message) -> bytes:
    """Format a record's headers as NAME=VALUE, separated by commas."""
    headers = headers_of(message) or ()
    return b",".join(name.encode() + b"=" + (b"-" if value is None else bytes(value)) for name, value in headers)


def _size(content: bytes | None) -> int:
    return -1 if content is None else len(content)


FIELDS: dict[str, Callable[[Message], Any]] = {
    "topic": Message.topic,
    "partition": Message.partition,
    "offset": Message.offset,
    "time": time_of,
    "key": Message.key,
    "value": Message.value,
    "headers": headers_text,
    "timestamp_ms": lambda message: message.timestamp()[1],
    "key_size": lambda message: _size(message.key()),
    "value_size": lambda message: _size(message.value()),
}


def line_format(text: str) -> str:
    """Validate a format string such as '{key}: {value}', and expand its escapes for tab and newline. Raises InvalidInput."""
    if unknown := [name for name in FIELD.findall(text) if name not in FIELDS]:
        raise InvalidInput(f"there is no field {{{unknown[0]}}}; there are {', '.join(f'{{{name}}}' for name in FIELDS)}")
    for escape, character in ESCAPES.items():
        text = text.replace(escape, character)
    return text


def formatted(message: Message, line: str, *, for_terminal: bool, null: bytes = b"-") -> bytes:
    """Fill a format string with the fields of a record. With `for_terminal`, control characters in its content are escaped."""
    content = {name: _shown(FIELDS[name](message), for_terminal=for_terminal, null=null) for name in set(FIELD.findall(line))}
    return b"".join(
        content[part] if index % 2 else part.encode(errors="surrogateescape") for index, part in enumerate(FIELD.split(line))
    )


def table_line(message: Message, *, for_terminal: bool, with_topic: bool = False) -> bytes:
    """Format a record as one tab-separated line. With `for_terminal`, control characters are escaped.

    The last column is there if the record has headers.
    """
    columns = [f"{message.partition()}:{message.offset()}", time_of(message), message.key(), message.value()]
    if with_topic:
        columns.insert(0, message.topic())
    if headers_of(message):
        columns.append(headers_text(message))
    return b"\t".join(_shown(content, for_terminal=for_terminal) for content in columns)


def _shown(content: Any, *, for_terminal: bool, null: bytes = b"-") -> bytes:
    if content is None:
        return null
    if not isinstance(content, bytes):
        return str(content).encode()
    if not for_terminal:
        return content
    return CONTROLS.sub(lambda control: repr(control[0])[1:-1], content.decode(errors="backslashreplace")).encode()
