"""Events in JSON, with or without their schema, as Kafka Connect's JSON converter writes them: bytes are base64.

Where possible, the database's texts become JSON directly, without Python objects in between: this is most of a capture's work.
"""

import json
import math
import time
from base64 import b64encode
from collections.abc import Callable, Sequence
from json.encoder import encode_basestring
from typing import Any

from quorumlog.connect.cdc.envelope import Encode, Schema, SourceDescription, key_schema, value_schema
from quorumlog.connect.cdc.events import Address, CapturedTable, ChangeEvent, EventOrigin
from quorumlog.connect.cdc.kinds import ColumnType, Convert
from quorumlog.connect.cdc.position import Key
from quorumlog.connect.wal.pgoutput import Row


class JsonFormat:
    """The `EventFormat` that encodes events in JSON. With `has_schema`, each key and value includes its schema."""

    def __init__(self, *, has_schema: bool) -> None:
        self._has_schema = has_schema

    def rows(self, server: SourceDescription, table: CapturedTable) -> JsonWriter:
        return JsonWriter(server, table, has_schema=self._has_schema)

    def structs(self, subject: str, schema: Schema) -> Encode:
        start, end = (f'{{"schema":{to_json(schema)},"payload":', "}") if self._has_schema else ("", "")
        return lambda value: f"{start}{to_json(value)}{end}".encode()


class JsonWriter:
    """The `EventEncoder` that encodes keys and values in JSON, for one table with one set of columns."""

    def __init__(self, server: SourceDescription, table: CapturedTable, *, has_schema: bool) -> None:
        self._columns = [_column(column.kind, is_required=column.is_required) for column in table.columns]
        self._key_converts = [self._columns[index][0] for index in table.key_indexes]
        self._row = _template(table.column_names)
        self._key = _template(table.key_columns)
        self._key_start = self._value_start = self._end = ""
        if has_schema:
            self._key_start, self._value_start = (
                f'{{"schema":{to_json(schema)},"payload":' for schema in (key_schema(server, table), value_schema(server, table))
            )
            self._end = "}"
        self._source = server.source(table)
        self._origin: EventOrigin | None = None
        self._address: Address | None = None
        self._origin_text = self._address_text = ""

    def key(self, key: Key) -> bytes:
        return f"{self._key_start}{self._key_text(key)}{self._end}".encode()

    def header(self, key: Key) -> bytes:
        """Encode a key for a record header, without its schema."""
        return self._key_text(key).encode()

    def _key_text(self, key: Key) -> str:
        return self._key % tuple([convert(value) for convert, value in zip(self._key_converts, key, strict=True)])

    def value(self, event: ChangeEvent, origin: EventOrigin, address: Address) -> bytes:
        if origin is not self._origin:
            common = self._source | origin.source()
            for name in address:
                del common[name]
            self._origin = origin
            self._origin_text = to_json(common)[:-1]
        before = "null" if event.before is None else self._struct(event.before, is_old=True)
        after = "null" if event.after is None else self._struct(event.after, is_old=False)
        if address is not self._address:
            self._address = address
            self._address_text = to_json(address)[1:]
        source = f"{self._origin_text},{self._address_text}"
        now_ns = time.time_ns()
        times = f'"ts_ms":{now_ns // 1_000_000},"ts_us":{now_ns // 1000},"ts_ns":{now_ns}'
        payload = f'{{"before":{before},"after":{after},"source":{source},"transaction":null,"op":"{event.op}",{times}}}'
        return f"{self._value_start}{payload}{self._end}".encode()

    def _struct(self, row: Row, *, is_old: bool) -> str:
        """Return a row as a JSON object. An old row gets substitutes for required values, since the log may have only its key."""
        return self._row % tuple(
            [
                convert(value) if isinstance(value, str) else unavailable if value is not None else missing if is_old else "null"
                for (convert, missing, unavailable), value in zip(self._columns, row, strict=True)
            ]
        )


def _template(names: Sequence[str]) -> str:
    """Return the `%` template of a JSON object with these field names."""
    return f"{{{','.join(f'{encode_basestring(name)}:'.replace('%', '%%') + '%s' for name in names)}}}"


def _column(kind: ColumnType, *, is_required: bool) -> tuple[Callable[[str], str], str, str]:
    """Return a column's converter from text to JSON, and its JSON substitutes for a missing and an unchanged value."""
    missing, unavailable = kind.substitutes(is_required=is_required)
    return _json_of(kind), to_json(missing), to_json(unavailable)


def _json_of(kind: ColumnType) -> Callable[[str], str]:
    """Return the function that converts the database's text of such a column to JSON."""
    convert: Convert = kind.convert
    match kind.schema["type"]:
        case "int16" | "int32" | "int64" if convert is int:
            return str  # the same digits
        case "string" if convert is str:
            return encode_basestring
        case "string":
            return lambda text: "null" if (converted := convert(text)) is None else encode_basestring(converted)
        case "boolean":
            return lambda text: "true" if convert(text) else "false"
        case "float" | "double" if convert is float:
            return lambda text: text if text[-1].isdigit() else f'"{text}"'  # NaN and Infinity
        case "bytes":
            return lambda text: "null" if (converted := convert(text)) is None else f'"{b64encode(converted).decode()}"'
        case _:
            return lambda text: to_json(convert(text))


def _base64(value: object) -> str:
    if isinstance(value, bytes):
        return b64encode(value).decode()
    raise TypeError(f"a value of type {type(value).__name__} cannot be encoded in a JSON event")


ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_base64)


def to_json(value: Any) -> str:
    """Encode a value as compact JSON. Bytes become base64, and NaN and the infinities become strings."""
    try:
        return ENCODER.encode(value)
    except ValueError:
        return ENCODER.encode(_named_numbers(value))


def _named_numbers(value: Any) -> Any:
    """Return the value with NaN and the infinities replaced by their names, at any depth."""
    match value:
        case dict():
            return {name: _named_numbers(member) for name, member in value.items()}
        case list():
            return [_named_numbers(item) for item in value]
        case float() if math.isnan(value):
            return "NaN"
        case float() if math.isinf(value):
            return "Infinity" if value > 0 else "-Infinity"
        case _:
            return value
