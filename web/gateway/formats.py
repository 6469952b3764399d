"""The formats in which keys and values appear in JSON. Numbers are never parsed, so they keep all their digits."""

import codecs
import re
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Literal

import msgspec
from confluent_kafka import Message

from quorumlog.admin import exact_json
from quorumlog.admin.records.headers import headers_or_mark
from quorumlog.admin.schemas.decoder import KEY, VALUE, Part, PayloadError, UnknownSchema, schema_header, subject_of

from .failures import GatewayError, GatewayErrorCode
from .schemas import CachedSchemas

Format = Literal["binary", "json", "avro", "jsonschema", "protobuf"]
Undecodable = Literal["fail", "binary"]
RESPONSE_BYTES_MAX = 4 << 20  # of keys and values, as they are stored
RECORD_BYTES = 32  # counted for each record, so that empty ones have a limit, too
SURROGATE = re.compile(rb"\\(?=u[dD][89a-fA-F][0-9a-fA-F]{2})")
ESCAPE = re.compile(rb"(?i)\\(?:\\|ud[89ab][0-9a-f]{2}\\ud[c-f][0-9a-f]{2}|(?P<unpaired>(?-i:u)d[89a-f][0-9a-f]{2}))")
MASK = b"\xff"  # UTF-8 never has it


class Header(msgspec.Struct, forbid_unknown_fields=True):
    key: str
    value: bytes | None = None


class Record(msgspec.Struct, omit_defaults=True):
    """A record as the gateway returns it.

    `timestamp` is in milliseconds since 1970. A record with `error` does not have the format, and is shown as binary.
    """

    topic: str
    key: Any
    value: Any
    partition: int
    offset: int
    timestamp: int
    headers: list[Header] = []
    error: str | None = None


Show = Callable[[Message], Record]


def format_record(
    message: Message, form: Format, schemas: CachedSchemas, undecodable: Undecodable | None = None, *, of_instance: bool = False
) -> Record:
    """Convert a Kafka message to a `Record` with its key and value in the requested format.

    Raises GatewayError for a record that does not have this format, unless `undecodable` allows showing it as binary.

    The format json shows a text key as a string, except for an instance: REST Proxy v2 requires JSON.
    """
    try:
        return _converted(message, form, schemas, text_keys=not of_instance)
    except GatewayError as error:
        if undecodable == "binary":
            return msgspec.structs.replace(_converted(message, "binary", schemas), error=error.failure.message)
        following = {"topic": message.topic(), "partition": message.partition(), "offset": (message.offset() or 0) + 1}
        advice = f"read it with undecodable=binary, or continue at offset {following['offset']}"
        if of_instance:
            advice += f": POST to this instance's /positions {msgspec.json.encode({'offsets': [following]}).decode()}"
        raise GatewayError(error.failure.error_code, f"{error}; {advice}") from error


def _converted(message: Message, form: Format, schemas: CachedSchemas, *, text_keys: bool = False) -> Record:
    topic = message.topic() or ""
    partition = message.partition() or 0
    offset = message.offset() or 0
    headers = headers_or_mark(message) or ()

    def part(name: Part, content: bytes | None) -> Any:
        if content is None or form == "binary":
            return content
        try:
            if form == "json":
                return msgspec.Raw(compact(content.removeprefix(codecs.BOM_UTF8)))
            return msgspec.Raw(compact(schemas.decoded(content, schema_header(headers, name), subject_of(topic, name))))
        except ValueError as error:
            if name == KEY and form == "json" and text_keys:
                with suppress(UnicodeDecodeError):
                    return content.decode()
            # Many topics have schemas only for values, and a binary key can begin like any id.
            if name == KEY and form != "json" and (isinstance(error, UnknownSchema) or not schema_header(headers, KEY)):
                return content
            location = f"{topic}, partition {partition}, offset {offset}"
            reason = f"it {error}" if isinstance(error, PayloadError) else error
            problem = f"{name} deserialization error for format {form} at {location}: {reason}"
            raise GatewayError(GatewayErrorCode.NOT_CONVERTED, problem) from error

    key = part(KEY, message.key())
    value = part(VALUE, message.value())
    return Record(topic, key, value, partition, offset, message.timestamp()[1], [Header(*header) for header in headers])


def size_of(message: Message) -> int:
    """Return the bytes that a record counts against the size limit of a response."""
    headers = sum(len(name) + len(value or b"") for name, value in headers_or_mark(message) or ())
    return RECORD_BYTES + len(message.key() or b"") + len(message) + headers


def compact(text: bytes | bytearray) -> bytes:
    """Validate JSON, and return it without whitespace. Raises ValueError."""
    return unmasked(masked(text))


def masked(text: bytes | bytearray) -> bytes:
    """Return JSON without whitespace and with unpaired surrogates masked, for msgspec's decoder. Raises ValueError.

    RFC 8259 allows the escape of an unpaired surrogate, but msgspec refuses it. With MASK in place of its backslash, it passes
    as part of a `Raw`, and is refused as part of a `str`.
    """
    text.decode()
    if SURROGATE.search(text):
        text = ESCAPE.sub(lambda match: MASK + match["unpaired"] if match["unpaired"] else match[0], text)
    try:
        return msgspec.json.format(text, indent=-1)
    except (msgspec.DecodeError, RecursionError) as error:
        raise ValueError(str(error)) from None


def unmasked(text: bytes) -> bytes:
    """Restore the escapes that `masked` has replaced."""
    return text.replace(MASK, b"\\")


def as_key(text: bytes) -> bytes:
    """Normalize the escapes in a JSON key, so that equal keys have equal bytes whichever client sends them. Raises ValueError."""
    try:
        return compact(exact_json.dumps(exact_json.loads(text)).encode(errors="backslashreplace")) if b"\\" in text else text
    except RecursionError:
        raise ValueError("is nested too deeply") from None
