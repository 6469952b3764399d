"""How a column of PostgreSQL appears in an event: the schema of the field, and the conversion of its text.

The schemas are those of Kafka Connect as its JSON converter writes them, with the names of Debezium:
https://debezium.io/documentation/reference/stable/connectors/postgresql.html#postgresql-data-types
"""

import json
from collections.abc import Mapping
from dataclasses import replace
from decimal import Decimal
from hashlib import md5
from typing import Any
from uuid import UUID

from quorumlog.connect.cdc import times
from quorumlog.connect.cdc.kinds import WKB_POINT, ColumnType, decimal, integer_bytes, named, plain, point, simple, unscaled
from quorumlog.connect.cdc.postgres.arrays import parse_array, parse_hstore
from quorumlog.connect.cdc.postgres.catalog import PostgresType

UNAVAILABLE = "__debezium_unavailable_value"  # instead of a large value that an update has not changed
MARK = UNAVAILABLE.encode()
VECTORS = ("int2vector", "oidvector")  # arrays that are written with blanks, and without braces
VARIABLE_BITS = 2**31 - 1


def _string(semantic: str) -> ColumnType:
    return named("string", semantic, str, UNAVAILABLE)


TEXT = plain("string", str, UNAVAILABLE)
KINDS = {
    "bool": plain("boolean", "t".__eq__),
    "int2": plain("int16", int),
    "int4": plain("int32", int),
    "int8": plain("int64", int),
    "oid": plain("int64", int),
    "float4": plain("float", float),
    "float8": plain("double", float),
    "bytea": plain("bytes", lambda text: bytes.fromhex(text[2:]), MARK),
    "json": _string("io.debezium.data.Json"),
    "jsonb": _string("io.debezium.data.Json"),
    "xml": _string("io.debezium.data.Xml"),
    "uuid": named("string", "io.debezium.data.Uuid", str, str(UUID(bytes=md5(UNAVAILABLE.encode()).digest(), version=3))),
    "ltree": _string("io.debezium.data.Ltree"),
    "tsvector": _string("io.debezium.data.Tsvector"),
    "hstore": named(
        "string",
        "io.debezium.data.Json",
        lambda text: json.dumps(parse_hstore(text), ensure_ascii=False, separators=(",", ":")),
        f'{{"{UNAVAILABLE}":"{UNAVAILABLE}"}}',
    ),
    "date": named("int32", "io.debezium.time.Date", times.days_of),
    "timetz": replace(named("string", "io.debezium.time.ZonedTime", times.zoned_time), distortion=times.zoned_time_distortion),
    "interval": replace(
        named("int64", "io.debezium.time.MicroDuration", times.interval_us), distortion=times.interval_distortion
    ),
}


def kind_of(types: Mapping[int, PostgresType], type_id: int, modifier: int) -> ColumnType:
    """Return how a column of this type appears in events.

    Types without a rule of their own are text, as PostgreSQL writes them.
    """
    data_type = types.get(type_id)
    if data_type is None:
        return TEXT
    if data_type.kind == "d":
        return kind_of(types, data_type.base_id, data_type.modifier if modifier == -1 else modifier)
    if data_type.kind == "e":
        return named("string", "io.debezium.data.Enum", str, UNAVAILABLE, allowed=",".join(data_type.labels))
    if data_type.category == "A" and data_type.element_id:
        element = types.get(data_type.element_id)
        delimiter = " " if data_type.name in VECTORS else element.delimiter if element else ","
        return _array(kind_of(types, data_type.element_id, modifier), delimiter)
    if data_type.kind != "b":  # a composite type can have the name of a built-in one
        return TEXT
    match data_type.name:
        case "numeric":
            return _numeric(modifier)
        case "money":
            return named("bytes", "org.apache.kafka.connect.data.Decimal", _money, scale=str(data_type.modifier))
        case "time" if 0 <= modifier <= 3:
            return named("int32", "io.debezium.time.Time", lambda text: times.time_us(text) // 1000)
        case "time":
            return named("int64", "io.debezium.time.MicroTime", times.time_us)
        case "timestamp" if 0 <= modifier <= 3:
            return _timestamp("io.debezium.time.Timestamp", unit_us=1000)
        case "timestamp":
            return _timestamp("io.debezium.time.MicroTimestamp", unit_us=1)
        case "timestamptz":
            digits = 6 if modifier == -1 else modifier
            return named("string", "io.debezium.time.ZonedTimestamp", lambda text: times.zoned_timestamp(text, digits))
        case "bit" | "varbit":
            return _bits(modifier, is_varying=data_type.name == "varbit")
        case "point":
            return point(_point)
        case name:
            return KINDS.get(name, TEXT)


def _array(element: ColumnType, delimiter: str) -> ColumnType:
    def convert(text: str) -> list[Any]:
        return [None if item is None else element.convert(item) for item in parse_array(text, delimiter)]

    def distortion(text: str) -> str | None:
        if text.startswith(("{{", "[")):
            return "loses its dimensions and bounds"
        if element.distortion is None:
            return None
        return next(filter(None, map(element.distortion, filter(None, parse_array(text, delimiter)))), None)

    unavailable = _array_placeholder(element) if element.unavailable is None else [element.unavailable]
    return ColumnType({"type": "array", "items": {**element.schema, "optional": True}}, convert, unavailable, distortion)


def _array_placeholder(element: ColumnType) -> list[Any]:
    """Return the placeholder for an unchanged array whose element type has no placeholder of its own."""
    match element.schema["type"]:
        case "string":
            return [UNAVAILABLE]
        case "bytes":
            return [MARK]
        case "boolean":
            return [bit == "1" for byte in MARK for bit in f"{byte:08b}"]
        case "float" | "double":
            return [float(byte) for byte in MARK]
        case "struct":
            return [{"x": 0.0, "y": 0.0, "wkb": MARK, "srid": None}]
        case _:
            return list(MARK)


# Numbers.


def _numeric(modifier: int) -> ColumnType:
    if modifier == -1:
        fields = [simple("scale", "int32"), simple("value", "bytes")]
        semantic = {"name": "io.debezium.data.VariableScaleDecimal", "version": 1, "doc": "Variable scaled decimal"}
        return ColumnType(
            {"type": "struct", "fields": fields, **semantic}, _variable_decimal, {"scale": 0, "value": MARK}, _numeric_distortion
        )
    precision = (modifier - 4) >> 16
    scale = (((modifier - 4) & 0x7FF) ^ 0x400) - 0x400
    # Avro needs a scale from 0 to the precision. Both numeric(3,-2) and numeric(3,5) are written with five digits.
    return replace(
        decimal(max(precision, scale, precision - scale), max(scale, 0)), unavailable=MARK, distortion=_numeric_distortion
    )


def _numeric_distortion(text: str) -> str | None:
    return None if text[-1].isdigit() else "becomes null"  # NaN and Infinity


def _money(text: str) -> bytes:
    digits = "".join(character for character in text if character.isdigit())
    return integer_bytes(-int(digits) if "-" in text or "(" in text else int(digits))


def _variable_decimal(text: str) -> dict[str, Any] | None:
    number = Decimal(text)
    if not number.is_finite():
        return None
    _, _, fraction = text.partition(".")
    return {"scale": len(fraction), "value": unscaled(text)}


# Others.


def _timestamp(semantic: str, unit_us: int) -> ColumnType:
    def convert(text: str) -> int:
        return times.INFINITE_MS.get(text) or min(times.timestamp_us(text) // unit_us, times.INT64_MAX)

    def distortion(text: str) -> str | None:
        is_too_late = text[:6].isdigit() and convert(text) == times.INT64_MAX  # only a year with six digits can be
        return "becomes the largest 64-bit number" if is_too_late else None

    return replace(named("int64", semantic, convert), distortion=distortion)


def _bits(length: int, *, is_varying: bool) -> ColumnType:
    if length == 1 and not is_varying:
        return plain("boolean", "1".__eq__)
    length = VARIABLE_BITS if length == -1 else length
    kind = named(
        "bytes",
        "io.debezium.data.Bits",
        lambda text: int(text or "0", 2).to_bytes((len(text) + 7) // 8, "little"),
        MARK,
        length=str(length),
    )
    return replace(kind, distortion=_varbit_distortion) if is_varying else kind


def _varbit_distortion(text: str) -> str | None:
    return "loses its leading zeros" if text.startswith("0") else None


def _point(text: str) -> dict[str, Any]:
    x, y = map(float, text.strip("()").split(","))
    return {"x": x, "y": y, "wkb": WKB_POINT.pack(1, 1, x, y), "srid": None}
