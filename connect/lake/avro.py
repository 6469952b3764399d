"""Records with a schema of Avro."""

import io
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

import fastavro
from fastavro.read import LOGICAL_READERS

from quorumlog.admin.schemas.avro_parsed import ParsedAvro

from .kinds import DEPTH_MAX, DIGITS, Kind, collection_kind, object_kind

PLAIN: dict[str, Kind] = {
    "null": None,
    "boolean": "boolean",
    **dict.fromkeys(("int", "long"), "long"),
    **dict.fromkeys(("float", "double"), "double"),
    **dict.fromkeys(("string", "enum"), "string"),
    **dict.fromkeys(("bytes", "fixed"), "binary"),
}
LOGICAL = {
    ("int", "date"): "date",
    ("int", "time-millis"): "time",
    ("long", "time-micros"): "time",
    ("long", "timestamp-millis"): "timestamptz",
    ("long", "timestamp-micros"): "timestamptz",
    ("long", "local-timestamp-millis"): "timestamp",
    ("long", "local-timestamp-micros"): "timestamp",
}
UNROUNDED = 1_000  # fastavro rounds a decimal to the precision of its schema


def _time_or_number(read: Callable[..., Any], number: int, *schemas: Any) -> Any:
    """Convert a number to a date or time, or return it unchanged if it is a leap second or outside the years 1 to 9999."""
    try:
        return read(number, *schemas)
    except ValueError, OverflowError:
        return number


# Logical types of our own, which `_keep_values` puts into schemas.
READERS: dict[str, Any] = LOGICAL_READERS
READERS.update({f"{form}-quorumlog-{name}": partial(_time_or_number, READERS[f"{form}-{name}"]) for form, name in LOGICAL})
READERS["bytes-quorumlog-branch"] = lambda data, *_schemas: ("bytes", data)


class AvroFields:
    """A reader that decodes records of one Avro schema into fields and their column types."""

    def __init__(self, text: str, used: Mapping[str, str]) -> None:
        self._parsed = parsed = ParsedAvro(text, used)
        kind = self._kind(parsed.schema["fields"][0]["type"], ())
        self._is_record = isinstance(kind, dict) and "fields" in kind
        self._columns = kind if self._is_record else object_kind({"value": kind})
        _keep_values([parsed.schema["fields"], *parsed.names.values()])

    def read(self, data: bytes) -> tuple[dict[str, Any], Kind]:
        data = self._parsed.readable(data)
        source = io.BytesIO(data)
        record: Any = fastavro.schemaless_reader(source, self._parsed.schema, None, True, True)
        if source.tell() != len(data):
            raise ValueError(f"{len(data) - source.tell()} bytes follow the data")
        return record["value"] or {} if self._is_record else record, self._columns

    def _kind(self, schema: Any, within: tuple[str, ...]) -> Kind:
        if isinstance(schema, list):
            branches = [branch for branch in schema if (branch["type"] if isinstance(branch, dict) else branch) != "null"]
            return self._kind(branches[0], within) if len(branches) == 1 else "json"
        if isinstance(schema, str):
            return PLAIN[schema] if schema in PLAIN else self._kind(self._parsed.names[schema], within)
        form = schema["type"]
        logical = schema.get("logicalType")
        if logical == "decimal":
            return f"decimal({schema.get('scale', 0)})" if schema["precision"] <= DIGITS else "json"
        if form in ("record", "error"):
            if schema["name"] in within or len(within) >= DEPTH_MAX // 2 or not schema["fields"]:
                return "json"
            return object_kind(
                {field["name"]: self._kind(field["type"], (*within, schema["name"])) for field in schema["fields"]}
            )
        if form == "array":
            return collection_kind("list", self._kind(schema["items"], within))
        if form == "map":
            return collection_kind("map", self._kind(schema["values"], within))
        return LOGICAL.get((form, logical)) or self._kind(form, within)


def _keep_values(schema: Any) -> None:
    """Change a parsed schema so that fastavro rounds no decimal, rewrites no UUID or duration, and refuses no time."""
    if isinstance(schema, list):
        if "bytes" in schema and "string" in schema:  # they would look alike in JSON
            schema[schema.index("bytes")] = {"type": "bytes", "logicalType": "quorumlog-branch"}
        for element in schema:
            _keep_values(element)
    elif isinstance(schema, dict):
        if schema.get("logicalType") == "decimal":
            schema["precision"] = UNROUNDED
        elif schema.get("logicalType") in ("uuid", "duration"):
            del schema["logicalType"]
        elif schema.get("logicalType") in [name for _, name in LOGICAL]:
            schema["logicalType"] = f"quorumlog-{schema['logicalType']}"
        for name in ("type", "fields", "items", "values"):
            _keep_values(schema.get(name))
