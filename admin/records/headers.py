"""Reads the headers of a confluent-kafka message safely, even if a name is not UTF-8."""

from collections.abc import Sequence
from operator import methodcaller
from typing import Any

from confluent_kafka import Message

from quorumlog.admin.errors import InvalidInput

# If a name is not UTF-8, `Message.headers` sets an error and also returns a broken list. Python checks for this only until it has
# optimised the calling line; afterwards some later call fails. A call from C is always checked.
_headers = methodcaller("headers")
UNREADABLE: Any = [("(a name that is not UTF-8)", None)]


class UnreadableHeaders(InvalidInput):
    """confluent-kafka cannot return the headers of a record if one of their names is not UTF-8."""


def headers_of(message: Message) -> Any:
    """Return a record's headers as pairs of name and value, or None if it has none. Raises UnreadableHeaders."""
    headers = headers_or_mark(message)
    if headers is UNREADABLE:
        location = f"{message.topic()}-{message.partition()}, offset {message.offset()}"
        raise UnreadableHeaders(f"the name of a header is not UTF-8 in the record at {location}")
    return headers


def headers_or_mark(message: Message) -> Any:
    """Return a record's headers (None if it has none), or the placeholder UNREADABLE if a name is not UTF-8."""
    try:
        return _headers(message)
    except UnicodeDecodeError, SystemError:
        message.set_headers(UNREADABLE)  # confluent-kafka would keep the broken list
        return UNREADABLE


def all_headers_or_marks(messages: Sequence[Message]) -> list[Any]:
    """Return the headers of each record, or UNREADABLE for one with a name that is not UTF-8. Avoids a Python call per record."""
    headers: list[Any] = []
    rest = map(_headers, messages)
    while len(headers) < len(messages):
        try:
            headers.extend(rest)
        except UnicodeDecodeError, SystemError:
            messages[len(headers)].set_headers(UNREADABLE)
            headers.append(UNREADABLE)
    return headers
