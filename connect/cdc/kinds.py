"""How a column appears in an event: the schema of the field, and the conversion of its text.

The schemas are those of Kafka Connect as its JSON converter writes them, with the names of Debezium.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from decimal import Decimal
from struct import Struct
from typing import Any

Convert = Callable[[str], Any]
Distortion = Callable[[str], str | None]  # says how the conversion changes a value, such as "becomes null"; None if it does not
ZEROS: Mapping[str, Any] = {"boolean": False, "string": "", "bytes": b"", "array": [], "float": 0.0, "double": 0.0}
INT_DIGITS_MAX = 4300
WKB_POINT = Struct("<BIdd")  # Well-Known Binary: little-endian, a point


@dataclass(frozen=True, slots=True)
class ColumnType:
    """A column type in events: its Kafka Connect schema, and the conversion from the database's text.

    The schema lacks the field's name. `bytes` become base64 in JSON.
    """

    schema: Mapping[str, Any]
    convert: Convert
    unavailable: Any = None  # the placeholder for a large value that an update has not changed
    distortion: Distortion | None = None  # None if the conversion keeps each value

    def substitutes(self, *, is_required: bool) -> tuple[Any, Any]:
        """Return the two placeholders for values that the log lacks.

        The first is for a non-key column of a deleted row, the second for a large value that an update has not changed.
        """
        missing = _zero(self.schema) if is_required else None
        return missing, missing if self.unavailable is None else self.unavailable


def _zero(schema: Mapping[str, Any]) -> Any:
    """Return the zero or empty value of a schema."""
    if schema["type"] == "struct":
        return {field["field"]: None if field["optional"] else _zero(field) for field in schema["fields"]}
    if schema["type"] == "bytes" and ("name" in schema or "field" in schema):
        return b"\0"  # a number: Java refuses one without digits
    return ZEROS.get(schema["type"], 0)


def simple(field: str, kind: str, *, optional: bool = False) -> Mapping[str, Any]:
    """Return the Kafka Connect schema of a field with a primitive type."""
    return {"type": kind, "optional": optional, "field": field}


def plain(name: str, convert: Convert, unavailable: Any = None) -> ColumnType:
    """Return the `ColumnType` for the primitive schema type `name`."""
    return ColumnType({"type": name}, convert, unavailable)


def named(name: str, semantic: str, convert: Convert, unavailable: Any = None, **parameters: str) -> ColumnType:
    """Return the `ColumnType` for the schema type `name` with a logical type, such as `io.debezium.time.Date`."""
    schema: dict[str, Any] = {"type": name, "name": semantic, "version": 1}
    return ColumnType(schema | ({"parameters": parameters} if parameters else {}), convert, unavailable)


def integer_bytes(number: int) -> bytes:
    """Encode an integer as Java's BigInteger does: the shortest two's complement, big-endian."""
    return number.to_bytes((number if number >= 0 else ~number).bit_length() // 8 + 1, "big", signed=True)


def unscaled(text: str) -> bytes | None:
    """Encode a decimal's digits, without the point, as a BigInteger.

    Return None for NaN and Infinity. The field's schema has the scale.
    """
    digits = text.replace(".", "")
    if not digits.lstrip("-").isdigit():
        return None
    # Python refuses to read more digits at once, because that takes long. PostgreSQL has numbers with 147,455 digits.
    return integer_bytes(int(digits) if len(digits) < INT_DIGITS_MAX else int(Decimal(digits)))


def decimal(precision: int, scale: int) -> ColumnType:
    parameters = {"scale": str(scale), "connect.decimal.precision": str(precision)}
    return named("bytes", "org.apache.kafka.connect.data.Decimal", unscaled, **parameters)


def point(convert: Convert) -> ColumnType:
    coordinates = [simple("x", "double"), simple("y", "double")]
    fields = [*coordinates, simple("wkb", "bytes", optional=True), simple("srid", "int32", optional=True)]
    semantic = {"name": "io.debezium.data.geometry.Point", "version": 1, "doc": "Geometry (POINT)"}
    return ColumnType({"type": "struct", "fields": fields, **semantic}, convert)
