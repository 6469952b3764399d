"""Converts records to and from the JSON lines that `consume --output json` prints and `produce --input json` reads."""

import base64
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from confluent_kafka import Message

from quorumlog.admin import exact_json
from quorumlog.admin.errors import InvalidInput

from .headers import headers_of

__all__ = ["LineError", "Record", "read_record", "record_fields"]

FIELDS = {"topic", "partition", "offset", "timestamp_ms", "key", "key_base64", "value", "value_base64", "headers"}
AS_VALUES = "--input json-values sends whole objects as values"

Header = tuple[str, bytes | None]


class LineError(InvalidInput):
    """A line that cannot be sent: it has no key although one is required, or the client refuses it."""


@dataclass(frozen=True, slots=True)
class Record:
    """A record to send, as read from a line of input. Without a value, it is a tombstone."""

    key: bytes | None
    value: bytes | None
    headers: Sequence[Header] = ()
    timestamp_ms: int | None = None  # None: the time at which it is sent
    topic: str | None = None  # from which it was exported
    partition: int | None = None


def record_fields(message: Message) -> dict[str, Any]:
    """Return a record as a dictionary for JSON or YAML output. Content that is not UTF-8 is given in base64."""
    location = {"topic": message.topic(), "partition": message.partition(), "offset": message.offset()}
    content = _text_field("key", message.key()) | _text_field("value", message.value())
    raw_headers = headers_of(message) or ()
    headers = [{"key": key, **_text_field("value", value)} for key, value in raw_headers]
    return location | {"timestamp_ms": message.timestamp()[1]} | content | {"headers": headers}


def _text_field(name: str, content: Any) -> dict[str, str | None]:
    """Return the content as the field `name`, or in base64 as `NAME_base64` if it is not UTF-8."""
    if content is None:
        return {name: None}
    try:
        return {name: content.decode()}
    except UnicodeDecodeError:
        return {f"{name}_base64": base64.b64encode(content).decode()}


def read_record(line: bytes, *, is_strict: bool = False) -> Record:
    """Parse a JSON line, as `record_fields` produces it, into a record to send. Its offset is ignored. Raises LineError.

    With `is_strict`, unknown fields are refused: a user's own object with a field `value` would lose them.
    """
    try:
        fields = exact_json.loads(line)
    except ValueError as error:
        raise LineError(f"is not JSON: {error}") from error
    if not isinstance(fields, dict) or not {"value", "value_base64"} & fields.keys():
        raise LineError(f"is not a JSON object with a field 'value' (null for a tombstone) or 'value_base64' ({AS_VALUES})")
    if is_strict and fields.keys() - FIELDS:
        raise LineError(f"has the field {min(fields.keys() - FIELDS)!r}, which an exported record has not ({AS_VALUES})")
    headers = fields.get("headers") or []
    time_ms = fields.get("timestamp_ms")
    if not isinstance(headers, list) or not all(
        isinstance(header, dict) and isinstance(header.get("key"), str) for header in headers
    ):
        raise LineError("""has 'headers' that are not a list like [{"key": "a", "value": "b"}]""")
    if time_ms is not None and (type(time_ms) is not int or not 0 < time_ms < 1 << 63):
        raise LineError(f"has the 'timestamp_ms' {exact_json.dumps(time_ms)[:40]}; expected are milliseconds since 1970")
    topic = fields.get("topic")
    partition = fields.get("partition")
    named = tuple((header["key"], _content(header, "value")) for header in headers)
    return Record(
        _content(fields, "key"),
        _content(fields, "value"),
        named,
        time_ms,
        topic if isinstance(topic, str) else None,
        partition if type(partition) is int and partition >= 0 else None,
    )


def _content(fields: dict[str, Any], name: str) -> bytes | None:
    """Return the bytes of the field `name`, or of its base64 variant. Raises LineError."""
    encoded = fields.get(f"{name}_base64")
    if encoded is not None:
        try:
            return base64.b64decode(encoded, validate=True)
        except (TypeError, ValueError) as error:
            raise LineError(f"has a field '{name}_base64' that is not base64") from error
    return content_of(fields.get(name), name)


def content_of(value: Any, name: str, *, ensure_ascii: bool = False) -> bytes | None:
    """Convert a JSON value to bytes: a string as UTF-8, null as None, and anything else as JSON. Raises LineError."""
    if value is None:
        return None
    try:
        return (value if isinstance(value, str) else exact_json.dumps(value, ensure_ascii=ensure_ascii)).encode()
    except UnicodeEncodeError as error:
        raise LineError(f"has half of a surrogate pair in the field {name!r}") from error
    except RecursionError:
        raise LineError(f"has a field {name!r} that is nested too deeply") from None
