"""The key and the value of a record as fields: by the schema that they name or carry, or as plain JSON."""

from collections import Counter, deque
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from quorumlog.admin.errors import AdminError
from quorumlog.admin.schemas.decoder import (
    KEY,
    VALUE,
    Decoder,
    Framed,
    Named,
    PayloadError,
    UnreadableSchema,
    schema_header,
    subject_of,
    unframe,
)
from quorumlog.admin.schemas.registry import Refusal, Registry
from quorumlog.registry.schema import AVRO, JSON, PROTOBUF, Schema

from .avro import AvroFields
from .connect_json import SchemaConverter, as_declared, has_schema, reading_of
from .errors import LakeError, RecordMismatch, StoreFailure
from .json_values import JsonFields, loads
from .kinds import BARE_VALUE, MESSAGE, Kind, fields_of, object_kind
from .protobuf import ProtobufFields

Headers = Sequence[tuple[str, bytes | None]] | None
GUESSES_MAX = 100  # requests in vain for the keys of one topic
READINGS_MAX = 64
RAW: Kind = {"fields": {"value": "binary"}}
CODECS: dict[str, type[AvroFields | JsonFields | ProtobufFields]] = {AVRO: AvroFields, JSON: JsonFields, PROTOBUF: ProtobufFields}


class DecodedFields(NamedTuple):
    """A decoded key or value: its fields, the column types that its schema gives them, and the reference to that schema."""

    fields: dict[str, Any]
    kind: Kind = None
    schema: str | None = None


class FieldDecoder:
    """A decoder of record keys and values into fields and their column types. With `is_raw`, values stay bytes."""

    def __init__(self, registry: Callable[[], Registry], *, is_raw: bool = False) -> None:
        self._decoder = Decoder(registry, _codec)
        self.is_raw = is_raw
        self._readings: deque[tuple[Any, SchemaConverter | None, Kind]] = deque(maxlen=READINGS_MAX)
        self._wrong_guesses = Counter[str]()
        self.key_failures: dict[str, AdminError] = {}  # of the registry, by topic

    def forget_unknown(self) -> None:
        """Clear the cached schema failures, so that the registry is queried again."""
        self._decoder.forget_failures()
        self.key_failures.clear()

    def decode(
        self, value: bytes | None, headers: Headers, topic: str, *, reads_connect: bool = True, wanted: Kind = None
    ) -> DecodedFields:
        """Decode a record's value into fields.

        Raises RecordMismatch if it is malformed, and AdminError if the registry fails, which says nothing about the record.
        """
        if value is None:
            return DecodedFields({})
        if self.is_raw:
            return DecodedFields({"value": value}, RAW)
        try:
            framed = unframe(value, schema_header(headers, VALUE), subject_of(topic, VALUE), is_strict=True)
            if framed is None:
                return self._plain(value, reads_connect=reads_connect, wanted=wanted)
            return self._framed(framed)
        except PayloadError as error:
            raise RecordMismatch(f"the value {error}") from None
        except UnreadableSchema as error:
            raise RecordMismatch(str(error)) from None

    def decode_key(
        self, key: bytes | None, headers: Headers, topic: str, *, expects_schema: bool, uses_registry: bool = False
    ) -> DecodedFields | None:
        """Decode a record's key into fields, or return None if it is neither a JSON object nor encoded with a schema.

        Raises AdminError if a schema is expected and the registry fails.
        """
        if key is None or self.is_raw:
            return None
        try:
            if framed := unframe(key, header := schema_header(headers, KEY), subject_of(topic, KEY)):
                return (
                    self._framed(framed)
                    if expects_schema or header
                    else self._guessed(framed, topic, uses_registry=uses_registry)
                )
            return self._plain(key, reads_connect=True) if key.startswith(b"{") else None
        except RecordMismatch, PayloadError, UnreadableSchema:
            return None

    def _guessed(self, framed: Framed, topic: str, *, uses_registry: bool) -> DecodedFields | None:
        """Try to decode a key that seems to begin with a schema id, or return None.

        A binary key can begin like the id of a schema. Such keys must neither flood a registry nor need one.

        If the record's value uses the registry anyway, a transient failure is raised.
        """
        if self._decoder.has_requested(framed):
            return self._framed(framed)
        failure = self.key_failures.get(topic)
        if self._wrong_guesses[topic] >= GUESSES_MAX or (failure and not (uses_registry and failure.is_retriable)):
            return None
        try:
            return self._framed(framed)
        except PayloadError, UnreadableSchema:
            self._wrong_guesses[topic] += 1
        except (LakeError, StoreFailure) as error:
            if uses_registry and error.is_retriable:
                raise
            self.key_failures[topic] = error
        return None

    def _plain(self, data: bytes, *, reads_connect: bool, wanted: Kind = None) -> DecodedFields:
        """Decode JSON that names no registry schema, using its embedded Kafka Connect schema if `reads_connect`."""
        document = _json(data)
        if reads_connect and has_schema(document):
            reading, kind = self._reading(schema := document["schema"])
            if reading:
                given = document["payload"]
                payload = as_declared(fields_of(wanted).get("payload"), typed=reading.value(given), given=given)
                return DecodedFields({"payload": payload, MESSAGE: schema.get("name") or ""}, kind)
        return DecodedFields(document if type(document) is dict else {BARE_VALUE: document})

    def _reading(self, schema: dict[str, Any]) -> tuple[SchemaConverter | None, Kind]:
        """Return the cached converter for a Kafka Connect schema, and the kind of its events."""
        for cached_schema, reading, kind in self._readings:
            if cached_schema == schema:
                return reading, kind
        reading = reading_of(schema)
        self._readings.appendleft((schema, reading, kind := object_kind({"payload": reading.kind if reading else None})))
        return reading, kind

    def _framed(self, framed: Framed) -> DecodedFields:
        """Decode data with the registry schema that it names. Registry failures become StoreFailure or LakeError."""
        try:
            return DecodedFields(*self._decoder.decode(framed), framed.schema)
        except UnreadableSchema:
            raise
        except AdminError as error:
            is_retriable = error.status >= 500 or error.status in (408, 429) if isinstance(error, Refusal) else error.is_retriable
            raise (StoreFailure if is_retriable else LakeError)(f"cannot read the schema {framed.schema}: {error}") from error


def _codec(schema: Schema, used: Named) -> Callable[[bytes], tuple[dict[str, Any], Kind]]:
    return CODECS[schema.type](schema.text, used).read


def _json(value: bytes) -> Any:
    try:
        return loads(value)
    except RecursionError:
        raise RecordMismatch("the value is nested too deeply") from None
    except (ValueError, ArithmeticError) as error:
        raise RecordMismatch(f"the value is not JSON, and names no schema: {error}") from None
