"""Codecs that convert keys and values between JSON and Avro, Protobuf or JSON Schema data."""

import io
import json
import struct
from collections.abc import Callable
from decimal import Decimal
from typing import Any, Protocol

from quorumlog.admin import exact_json
from quorumlog.admin.schemas.avro_parsed import UNITS_MAX, ParsedAvro
from quorumlog.admin.schemas.avro_values import native, spelled
from quorumlog.admin.schemas.decoder import Decoder, Named, PayloadError, UnknownSchema, UnreadableSchema, unframe, used_schemas
from quorumlog.admin.schemas.protobuf_values import value_of
from quorumlog.admin.schemas.registry import Registry
from quorumlog.registry.json_schema.schema import JsonSchema
from quorumlog.registry.parsed import Effort, TooMuchWork
from quorumlog.registry.protobuf.decoding import likely_message
from quorumlog.registry.protobuf.schema import ProtobufSchema
from quorumlog.registry.records import read_schema
from quorumlog.registry.schema import AVRO, JSON, PROTOBUF, Schema
from quorumlog.registry.validation.framing import read_indexes

HEAD = struct.Struct(">bI")  # a zero and the id of the schema, before the data


class Codec(Protocol):
    """Converts between JSON values and the binary data of one schema.

    Both methods raise ValueError, or errors of their libraries.
    """

    def decode(self, data: bytes) -> Any: ...

    def encode(self, value: Any) -> bytes: ...


class Payloads:
    """Decodes and encodes keys and values with the schemas of one registry. For decoding, each schema is fetched once."""

    def __init__(self, registry: Registry, notify: Callable[[str], None] = lambda _text: None) -> None:
        self._registry = registry
        self._notify = notify
        self._decoder = Decoder(lambda: registry, to_json_text)

    def text_of(self, content: bytes | None, header: bytes | None = None, subject: str = "") -> bytes | None:
        """Decode a key or a value to JSON on one line. Content without a known schema stays as it is. Raises PayloadError.

        `header` is the record's `schema_header` for this content.
        """
        if content is None or (framed := unframe(content, header, subject)) is None:
            return content
        is_new = not self._decoder.has_requested(framed)
        try:
            return self._decoder.decode(framed)
        except UnreadableSchema as error:
            raise PayloadError(f"is not decoded: {error}") from error
        except UnknownSchema:
            if is_new:
                self._notify(f"the schema registry has no schema {framed.schema}: records with it are shown as they are")
            return content

    def encoder(self, subject: str) -> Encoder | None:
        """Return an encoder for the latest schema of the subject, or None if it has no schema."""
        latest = self._registry.find("subjects", subject, "versions", "latest")
        if latest is None:
            return None
        schema = read_schema(latest)
        used = used_schemas(self._registry, latest.get("subject", subject), schema)  # the response names the context
        return Encoder(subject, latest["id"], CODECS[schema.type](schema.text, used))


def to_json_text(schema: Schema, used: Named) -> Callable[[bytes], bytes]:
    """Make the function that decodes the data of a schema to JSON on one line."""
    if schema.type == JSON:
        return _with_all_digits
    codec = CODECS[schema.type](schema.text, used)
    return lambda data: json.dumps(codec.decode(data), ensure_ascii=False, default=spelled).encode()


class Encoder:
    """Encodes JSON texts with one registered schema, and prefixes the data with the schema's id."""

    def __init__(self, subject: str, schema_id: int, codec: Codec) -> None:
        self._subject = subject
        self._head = HEAD.pack(0, schema_id)
        self._codec = codec

    def encode(self, text: bytes, *, is_key: bool = False) -> bytes:
        """Encode a JSON text with the schema. A key can also be a string without quotation marks. Raises PayloadError."""
        problem: Exception | None = None
        for read in (_loaded, bytes.decode) if is_key else (_loaded,):
            try:
                data = self._codec.encode(read(text))
                return self._head + (_with_all_digits(text) if isinstance(self._codec, JsonCodec) and read is _loaded else data)
            except Exception as error:  # the libraries raise various errors for a value that does not fit
                problem = problem or error
        raise PayloadError(f"does not fit the schema of {self._subject}: {problem}") from problem


def _loaded(text: bytes) -> Any:
    """Parse JSON, and keep large whole numbers exact: a float would round an id that is written as 9007199254740993.0."""

    def number(digits: str) -> float:
        is_id = 2**53 <= abs(float(digits)) <= 2**64 and not Decimal(digits) % 1
        return int(Decimal(digits)) if is_id else float(digits)

    return json.loads(text, parse_float=number)


def _with_all_digits(text: bytes) -> bytes:
    """Rewrite JSON on one line, without rounding long decimals."""
    written = exact_json.dumps(exact_json.loads(text, exact_json.BY_VALUE))
    return written.encode(errors="backslashreplace")  # for an unpaired surrogate


class AvroCodec:
    """Converts between Avro data and JSON values.

    Bytes are strings in Latin-1, as in Avro's JSON. Dates and times are in ISO 8601, and a union has no type names.

    If the whole schema is `bytes`, Confluent's serializers write them without their length.
    """

    def __init__(self, text: str, used: Named) -> None:
        self._parsed = ParsedAvro(text, used)

    def decode(self, data: bytes) -> Any:
        import fastavro

        source = io.BytesIO(self._parsed.readable(data))
        wrapper: Any = fastavro.schemaless_reader(source, self._parsed.schema, None)
        if any(source.read()):  # some producers send a whole buffer, with zeros behind the data
            raise ValueError("it is longer than its schema says")
        return wrapper["value"]

    def encode(self, value: Any) -> bytes:
        import fastavro

        output = io.BytesIO()
        parsed = self._parsed
        fastavro.schemaless_writer(
            output, parsed.schema, native({"value": value}, parsed.schema, parsed.names), strict_allow_default=True
        )
        if parsed.is_bytes:
            bare: Any = fastavro.schemaless_reader(io.BytesIO(output.getvalue()), "bytes", None)
            return bytes(bare)
        return output.getvalue()


class JsonCodec:
    """Converts between JSON data and values. Encoding validates a value against its JSON Schema, as a topic would."""

    def __init__(self, text: str, used: Named) -> None:
        self._schema = JsonSchema(text, used.items())

    def decode(self, data: bytes) -> Any:
        return json.loads(data)

    def encode(self, value: Any) -> bytes:
        data = json.dumps(value, ensure_ascii=False).encode(errors="backslashreplace")
        try:
            problem = self._schema.mismatch(data, (), Effort(UNITS_MAX))
        except TooMuchWork:
            problem = "its check takes too long"
        if problem is not None:
            raise ValueError(problem)
        return data


class ProtobufCodec:
    """Converts between Protobuf data and JSON values. Encoding uses the first message type of the file."""

    def __init__(self, text: str, used: Named) -> None:
        self._file = ProtobufSchema(text, used.items()).file

    def decode(self, data: bytes, *, with_defaults: bool = False) -> Any:
        indexes, start = read_indexes(data, 0)
        return value_of(likely_message(self._file, indexes, data[start:]), self._file.pool, with_defaults=with_defaults)

    def encode(self, value: Any) -> bytes:
        from google.protobuf.json_format import ParseDict
        from google.protobuf.message_factory import GetMessageClass

        kind = next(iter(self._file.message_types_by_name.values()))
        return b"\0" + ParseDict(value, GetMessageClass(kind)(), descriptor_pool=self._file.pool).SerializeToString()


CODECS: dict[str, type[AvroCodec] | type[JsonCodec] | type[ProtobufCodec]] = {
    AVRO: AvroCodec,
    JSON: JsonCodec,
    PROTOBUF: ProtobufCodec,
}
