"""Events in Avro, with their schemas in a schema registry, as Confluent's Avro converter writes them.

record   zero byte, id of the schema int32, the value in Avro's binary encoding
"""

import re
import time
from collections.abc import Mapping, Sequence
from io import BytesIO
from typing import Any

import fastavro

from quorumlog.admin import AdminError, InvalidInput
from quorumlog.admin.schemas.decoder import KEY, VALUE, subject_of
from quorumlog.admin.schemas.registry import UNAUTHORIZED, Refusal, Registry, Unreachable
from quorumlog.connect.cdc.envelope import Encode, Schema, SourceDescription, key_schema, value_schema
from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.cdc.events import Address, CapturedTable, ChangeEvent, EventOrigin
from quorumlog.connect.cdc.json_format import to_json
from quorumlog.connect.cdc.position import Key
from quorumlog.connect.errors import TransientClusterError
from quorumlog.connect.wal.pgoutput import UNCHANGED, Row

TYPES = {"int16": "int", "int32": "int", "int64": "long", "float": "float", "double": "double"}
DECIMAL, DECIMAL_PRECISION = "org.apache.kafka.connect.data.Decimal", 64
ERROR_MAX = 300  # characters
REFUSALS = (400, 401, 403, 404, 405, 409, 413, 422)  # statuses of HTTP
NOT_IN_NAMES = re.compile(r"\W", re.ASCII)


class SchemaRegistrar:
    """A client that registers a capture's schemas in a schema registry. `urls` are separated by commas."""

    def __init__(self, urls: str) -> None:
        try:
            self.registry = Registry(urls.split(","))
        except InvalidInput as error:
            raise CaptureError(f"schema_registry: {error}") from error

    def register(self, subject: str, schema: Schema) -> int:
        """Register the schema under the subject, and return its id.

        Raises CaptureError if the registry refuses the schema, and TransientClusterError if it may accept it later.
        """
        try:
            return int(self.registry.send("POST", "subjects", subject, "versions", body={"schema": to_json(schema)})["id"])
        except (Refusal, Unreachable) as error:
            if error.status is None:
                raise TransientClusterError(f"schema registry: {reason_of(error)}") from error
            kind = CaptureError if error.status in REFUSALS else TransientClusterError
            raise kind(f"the schema registry refuses the schema of {subject}: {reason_of(error)}") from error


def reason_of(error: AdminError) -> str:
    """Return a short message for a registry error, which may contain whole schemas.

    For a refused login, it says how to put the login into the URL.
    """
    if isinstance(error, Refusal) and error.status == UNAUTHORIZED:
        return "it needs another login; write schema_registry as https://USER:PASSWORD@HOST"
    return str(error)[:ERROR_MAX]


class AvroFormat:
    """The `EventFormat` that encodes events in Avro, and registers their schemas."""

    def __init__(self, registry: SchemaRegistrar) -> None:
        self._registry = registry

    def rows(self, server: SourceDescription, table: CapturedTable) -> AvroWriter:
        return AvroWriter(server, table, self._registry)

    def structs(self, subject: str, schema: Schema) -> Encode:
        return _encoder(self._registry, subject, avro_schema(schema, set()))


class AvroWriter:
    """The `EventEncoder` that encodes keys and values in Avro, for one table with one set of columns."""

    def __init__(self, server: SourceDescription, table: CapturedTable, registry: SchemaRegistrar) -> None:
        topic = server.topic(table)
        check_field_names(table.full_name, table.column_names)
        self._columns = [
            (avro_name(column.name), column.kind.convert, *column.kind.substitutes(is_required=column.is_required))
            for column in table.columns
        ]
        self._keys = [self._columns[index][:2] for index in table.key_indexes]
        if table.key_columns:
            self._encode_key = _encoder(registry, subject_of(topic, KEY), avro_schema(key_schema(server, table), set()))
        value = avro_schema(value_schema(server, table), set())
        self._add_defaults(value["fields"][0]["type"][1]["fields"], table.key_indexes)
        self._encode_value = _encoder(registry, subject_of(topic, VALUE), value)
        self._source = server.source(table)

    def _add_defaults(self, fields: Sequence[dict[str, Any]], key_indexes: Sequence[int]) -> None:
        """Give required non-key fields a default, so that adding a NOT NULL column is a compatible schema change."""
        for index, (_, _, zero, _) in enumerate(self._columns):
            if zero is not None and index not in key_indexes:
                fields[index]["default"] = _default(zero)

    def _key_struct(self, key: Key) -> dict[str, Any]:
        return {name: convert(value) for (name, convert), value in zip(self._keys, key, strict=True)}

    def header(self, key: Key) -> bytes:
        """Encode a key for a record header. It is JSON, because headers have no schema."""
        return to_json(self._key_struct(key)).encode()

    def key(self, key: Key) -> bytes:
        return self._encode_key(self._key_struct(key))

    def value(self, event: ChangeEvent, origin: EventOrigin, address: Address) -> bytes:
        now_ns = time.time_ns()
        value = {
            "before": None if event.before is None else self._struct(event.before, is_old=True),
            "after": None if event.after is None else self._struct(event.after, is_old=False),
            "source": {**self._source, **origin.source(), **address},
            "transaction": None,
            "op": event.op,
            "ts_ms": now_ns // 1_000_000,
            "ts_us": now_ns // 1000,
            "ts_ns": now_ns,
        }
        return self._encode_value(value)

    def _struct(self, row: Row, *, is_old: bool) -> dict[str, Any]:
        """Convert a row's texts to an Avro record, with substitutes for the values that the log lacks."""
        record = {}
        for (name, convert, missing, unavailable), value in zip(self._columns, row, strict=True):
            if value is UNCHANGED:
                record[name] = unavailable
            else:
                record[name] = convert(value) if isinstance(value, str) else missing if is_old else None
        return record


def _encoder(registry: SchemaRegistrar, subject: str, schema: Any) -> Encode:
    """Register a schema of Avro, and return the function that writes its records."""
    start = b"\0" + registry.register(subject, schema).to_bytes(4, "big")
    parsed = fastavro.parse_schema(schema)

    def encode(value: Mapping[str, Any]) -> bytes:
        buffer = BytesIO()
        buffer.write(start)
        fastavro.schemaless_writer(buffer, parsed, value)
        return buffer.getvalue()

    return encode


def _default(value: Any) -> Any:
    """Convert a default value to the form that Avro schemas use: each byte becomes the character with that number."""
    match value:
        case bytes():
            return value.decode("latin-1")
        case dict():
            return {name: _default(member) for name, member in value.items()}
        case _:
            return value


def avro_name(name: str) -> str:
    """Return a valid Avro name: only letters, digits and underscores, and no digit first."""
    cleaned = NOT_IN_NAMES.sub("_", name)
    return f"_{cleaned}" if cleaned[:1].isdigit() else cleaned


def check_field_names(table: str, columns: Sequence[str]) -> None:
    """Raise CaptureError if two columns of the table would get the same Avro field name."""
    fields: dict[str, str] = {}
    for column in columns:
        if (first_column := fields.setdefault(avro_name(column), column)) != column:
            raise CaptureError(
                f"columns {first_column!r} and {column!r} of {table} would share the Avro field {avro_name(column)}; "
                "rename one of them, or use the format json"
            )


def avro_schema(schema: Schema, known: set[str]) -> Any:
    """Convert a Kafka Connect schema to an Avro schema.

    `known` collects the names of the records defined so far. These are only referenced, because Avro defines a name once.
    """
    match schema["type"]:
        case "struct":
            return _record(schema, known)
        case "array":
            converted = {"type": "array", "items": _field_type(schema["items"], known)}
        case name:
            converted = {"type": TYPES.get(name, name)} | ({"connect.type": name} if name == "int16" else {})
    if "name" in schema:
        converted |= {"connect.version": schema["version"], "connect.name": schema["name"]}
    parameters = schema.get("parameters", {})
    if parameters:
        converted["connect.parameters"] = parameters
    if schema.get("name") == DECIMAL:
        precision = int(parameters.get("connect.decimal.precision", DECIMAL_PRECISION))
        converted |= {"logicalType": "decimal", "scale": int(parameters["scale"]), "precision": precision}
    return converted if len(converted) > 1 else converted["type"]


def _field_type(schema: Schema, defined: set[str]) -> Any:
    converted = avro_schema(schema, defined)
    return ["null", converted] if schema["optional"] else converted


def _record(schema: Schema, defined: set[str]) -> Any:
    *namespace, name = map(avro_name, schema["name"].split("."))
    full_name = ".".join([*namespace, name])
    if full_name in defined:
        return full_name
    defined.add(full_name)
    fields: Sequence[dict[str, Any]] = [
        {"name": avro_name(field["field"]), "type": _field_type(field, defined)}
        | ({"default": None} if field["optional"] else {})
        for field in schema["fields"]
    ]
    return {"type": "record", "name": name, "namespace": ".".join(namespace), "fields": fields, "connect.name": schema["name"]}
