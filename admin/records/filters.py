"""Filters for records: regular expressions over keys, values and headers, and comparisons with fields of JSON values."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from confluent_kafka import Message

from quorumlog.admin import exact_json
from quorumlog.admin.errors import InvalidInput

from .headers import headers_of

Accepts = Callable[[Message], bool]


def all_of(filters: Sequence[Accepts]) -> Accepts:
    """Return a filter that accepts a record only if all these filters do."""
    return lambda message: all(accepts(message) for accepts in filters)


def expression(text: str, *, is_whole: bool = False) -> Callable[[bytes], bool]:
    """Compile a regular expression into a function that tests bytes for a match. Raises InvalidInput.

    With `is_whole`, the entire content must match.
    """
    import re2  # in linear time, whatever the expression

    options = re2.Options()
    options.log_errors = False
    try:
        compiled = re2.compile(text.encode(errors="surrogateescape"), options)
    except re2.error as error:
        raise InvalidInput(f"{text!r} is not a regular expression: {_reason(error)}") from error
    find = compiled.fullmatch if is_whole else compiled.search
    return lambda content: find(content) is not None


def _reason(error: Exception) -> str:
    reason = error.args[0] if error.args else error
    return reason.decode(errors="replace") if isinstance(reason, bytes) else str(reason)


def by_key(text: str) -> Accepts:
    """Return a filter for records whose key contains a match of the regular expression. Records without a key never match."""
    matches = expression(text)
    return lambda message: (key := message.key()) is not None and matches(key)


def by_value(text: str) -> Accepts:
    """Return a filter for records whose value contains a match of the regular expression. Tombstones never match."""
    matches = expression(text)
    return lambda message: (value := message.value()) is not None and matches(value)


def by_header(text: str) -> Accepts:
    """Return a filter for records that have a header: `text` is NAME, or NAME=REGEX to match one of its values, too."""
    name, equals, pattern = text.partition("=")
    if not name:
        raise InvalidInput(f"{text!r} is not NAME or NAME=REGEX")
    matches = expression(pattern) if equals else lambda _value: True

    def accepts(message: Message) -> bool:
        headers = headers_of(message) or ()
        return any(header_name == name and matches(value or b"") for header_name, value in headers)

    return accepts


def by_field(text: str) -> Accepts:
    """Return a filter for records whose JSON value has a field with a given value. `text` is NAME=VALUE.

    The name a.b means the field b in the object a. A string is compared as it is, and other values by their JSON.
    """
    path, equals, wanted = text.partition("=")
    if not equals or not (path := path.strip()):
        raise InvalidInput(f"{text!r} is not KEY=VALUE")

    def accepts(message: Message) -> bool:
        try:
            value = _field(exact_json.loads(message.value() or b"", exact_json.BY_VALUE), path)
            return wanted == (value if isinstance(value, str) else exact_json.dumps(value))
        except ValueError, LookupError, RecursionError:  # the last one for a value that is nested too deeply
            return False

    return accepts


def _field(value: Any, path: str) -> Any:
    """Return the field at a dotted path in a JSON value. Raises LookupError.

    A field whose own name contains the dots takes precedence.
    """
    if not isinstance(value, Mapping):
        raise LookupError(path)
    if path in value:
        return value[path]
    name, dot, rest = path.partition(".")
    if not dot:
        raise LookupError(path)
    return _field(value[name], rest)
