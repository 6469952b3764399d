"""Converts Avro values between JSON and the Python types that fastavro uses for bytes, decimals and times.

The library has its own types for bytes, numbers and times.
"""

import datetime
import json
from collections.abc import Mapping
from decimal import Decimal
from typing import Any

Names = Mapping[str, Any]  # the definitions of named types
BITS = {"int": 31, "long": 63}  # without the sign
KINDS: Mapping[str, type | tuple[type, ...]] = {
    "null": type(None),
    "boolean": bool,
    "int": int,
    "long": int,
    "float": (int, float),
    "double": (int, float),
    **dict.fromkeys(("string", "bytes", "fixed", "enum"), str),
    "array": list,
    **dict.fromkeys(("map", "record", "error"), dict),
}


def spelled(value: Any) -> str:
    """Return the string for a value that JSON lacks, such as bytes, a time or a decimal. Pass it as `default` to `json.dumps`."""
    if isinstance(value, bytes):
        return value.decode("latin-1")
    return value.isoformat() if hasattr(value, "isoformat") else str(value)


def native(value: Any, schema: Any, names: Names) -> Any:
    """Convert a JSON value to the Python value that fastavro expects for the schema.

    Raises ValueError for an invalid number or time, and InvalidOperation for an invalid decimal.
    Other mismatches are left for fastavro to report.
    """
    schema = names.get(schema, schema) if isinstance(schema, str) else schema
    if isinstance(schema, list):
        fitting = next((branch for branch in schema if _fits(value, branch, names)), None)
        if fitting is None:
            _refuse_number_as_decimal(value, schema, names)
        return value if fitting is None else native(value, fitting, names)
    kind = schema["type"] if isinstance(schema, dict) else schema
    match kind, value:
        case "record" | "error", dict():
            types = {field["name"]: field["type"] for field in schema["fields"]}
            return {name: native(item, types[name], names) if name in types else item for name, item in value.items()}
        case "array", list():
            return [native(item, schema["items"], names) for item in value]
        case "map", dict():
            return {name: native(item, schema["values"], names) for name, item in value.items()}
        case "int" | "long", int() | float():  # the library would cut off a fraction, and write an int of any size
            if isinstance(value, bool) or value % 1 or not _is_in_range(value, kind):
                raise ValueError(f"{json.dumps(value)} is not a valid {kind}")
        case _, str():
            return _from_text(value, kind, schema.get("logicalType") if isinstance(schema, dict) else None)
    _refuse_number_as_decimal(value, [schema], names)
    return value


def _refuse_number_as_decimal(value: Any, schemas: list[Any], names: Names) -> None:
    """Raise ValueError if a JSON number is given for a decimal, because it may have been rounded already."""
    defined = (names.get(schema) if isinstance(schema, str) else schema for schema in schemas)
    if type(value) in (int, float) and any(
        isinstance(schema, dict) and schema.get("logicalType") == "decimal" for schema in defined
    ):
        raise ValueError(f'a decimal is written as a text, so that it keeps its digits: "{value}"')


def _from_text(value: str, kind: str, logical: str | None) -> Any:
    """Convert a JSON string to the decimal, time or bytes that its Avro type requires. Raises as `native` does."""
    match logical:
        case "decimal":
            return Decimal(value)
        case "time-millis" | "time-micros":
            return datetime.time.fromisoformat(value)
        case str() if logical.startswith(("timestamp-", "local-timestamp-")):
            time = datetime.datetime.fromisoformat(value)
            return time if time.tzinfo or logical.startswith("local") else time.replace(tzinfo=datetime.UTC)
    return value.encode("latin-1") if kind in ("bytes", "fixed") else value


def _fits(value: Any, schema: Any, names: Names) -> bool:
    """Return whether a JSON value can be meant for this branch of a union."""
    schema = names.get(schema, schema) if isinstance(schema, str) else schema
    kind = schema["type"] if isinstance(schema, dict) else schema
    if isinstance(value, bool) and kind != "boolean":
        return False
    if isinstance(value, str) and isinstance(schema, dict) and "logicalType" in schema:
        return True
    if kind in ("record", "error") and isinstance(value, dict):
        return value.keys() <= {field["name"] for field in schema["fields"]}
    if kind in BITS and isinstance(value, int):
        return _is_in_range(value, kind)
    if kind == "enum":
        return value in schema["symbols"]
    return isinstance(value, KINDS[kind])


def _is_in_range(value: float, kind: str) -> bool:
    return -(1 << BITS[kind]) <= value < 1 << BITS[kind]
