"""Converts Python values to Arrow arrays, exactly or not at all.

Arrow's own conversions are not exact: they truncate 1.5 to an integer, and its JSON reader lets decimals overflow.
"""

import decimal
import json
import math
import re
from collections.abc import Callable, Sequence
from datetime import UTC, date, datetime, time
from decimal import Decimal
from functools import cache
from itertools import accumulate, chain, repeat
from types import NoneType
from typing import Any

import pyarrow as pa

from .errors import RecordMismatch
from .kinds import DIGITS, FRACTION, TIME_AS_TEXT, Kind, check_cells, column_names, fields_of, leaves, retyped

SHOWN_MAX = 60
EXACT = decimal.Context(prec=DIGITS, traps=[decimal.Inexact, decimal.InvalidOperation, decimal.Overflow])
BELOW_MICROSECONDS = re.compile(r"[.,]\d{6}0*[1-9]")
SURROGATE = re.compile("[\ud800-\udfff]")
LONGS = range(-(2**63), 2**63)
EMPTY: dict[str, Any] = {}
TYPES = {
    "boolean": pa.bool_(),
    "long": pa.int64(),
    "double": pa.float64(),
    "string": pa.string(),
    "json": pa.string(),
    "binary": pa.binary(),
    "date": pa.date32(),
    "time": pa.time64("us"),
    TIME_AS_TEXT: pa.string(),
    "timestamp": pa.timestamp("us"),
    "timestamptz": pa.timestamp("us", "UTC"),
}
AS_THEY_ARE: dict[str, type] = {"boolean": bool, "long": int, "double": float, "string": str, "binary": bytes, "date": date}


def type_of(kind: Kind) -> pa.DataType:
    """Return the Arrow type for a kind."""
    if isinstance(kind, str):
        return TYPES.get(kind) or pa.decimal128(DIGITS, int(kind.removeprefix("decimal(")[:-1]))
    if kind and "list" in kind:
        return pa.list_(type_of(kind["list"]))
    if kind and "map" in kind:
        return pa.map_(pa.string(), type_of(kind["map"]))
    fields = fields_of(kind)
    return pa.struct(zip(column_names(fields), map(type_of, fields.values()), strict=True))


def columns_of(kind: Kind, records: Sequence[dict[str, Any]], path: str = "") -> list[pa.Array]:
    """Convert records to one Arrow array for each field of `kind`.

    Raises RecordMismatch, also for a field that has a value and no column.
    """
    fields = fields_of(kind)
    check_cells(len(records), len(fields))
    for name in set().union(*records) - fields.keys():
        if any(record.get(name) is not None for record in records):
            raise RecordMismatch(f"the field {path + name!r} has no column")
    return [_array(field_kind, list(map(dict.get, records, repeat(name))), path + name) for name, field_kind in fields.items()]


def fits(kind: str, value: Any) -> bool:
    """Return whether a column of this scalar type holds the value exactly."""
    try:
        exact = value if kind == "json" or type(value) is AS_THEY_ARE.get(kind) else _conversion(kind)(value)
    except ValueError, TypeError, ArithmeticError:
        return False
    return exact in LONGS if kind == "long" else kind != "string" or exact.isascii() or not SURROGATE.search(exact)


def widened(array: pa.Array, *, old: Kind, new: Kind) -> pa.Array:
    """Cast an array to a kind with more fields or wider numbers. Raises ValueError if a number would change."""
    before = dict(leaves(old))
    if not any(kind == "double" != before.get(path, kind) for path, kind in leaves(new)):
        return array.cast(type_of(new))
    as_text = type_of(retyped(old, dict.fromkeys(("long", FRACTION), "string")))  # Arrow rounds correctly only from text
    result = array.cast(as_text).cast(type_of(new))
    if result.cast(as_text).cast(array.type) != array:
        raise ValueError("a number cannot be stored as a double without loss")
    return result


def _array(kind: Any, values: list[Any], path: str) -> pa.Array:
    types = set(map(type, values))
    has_nulls = NoneType in types
    types.discard(NoneType)
    if isinstance(kind, str):
        return _scalars(kind, values, types, path)
    expected = list if "list" in kind else dict
    if types - {expected}:
        wrong = next(value for value in values if type(value) not in (expected, NoneType))
        raise _mismatch(path, wrong, "list" if expected is list else "object")
    mask = pa.array([value is None for value in values], pa.bool_()) if has_nulls else None
    if has_nulls:
        values = [value or EMPTY for value in values]
    if "fields" in kind:
        return pa.StructArray.from_arrays(columns_of(kind, values, f"{path}."), fields=list(type_of(kind)), mask=mask)
    offsets = pa.array(accumulate(map(len, values), initial=0), pa.int32())
    items = list(chain.from_iterable(values))
    if "list" in kind:
        return pa.ListArray.from_arrays(offsets, _array(kind["list"], items, f"{path}[]"), mask=mask)
    inner = _array(kind["map"], list(chain.from_iterable(map(dict.values, values))), f"{path}[]")
    return pa.MapArray.from_arrays(offsets, _array("string", items, path), inner, mask=mask)


def _scalars(kind: str, values: list[Any], types: set[type], path: str) -> pa.Array:
    wanted = type_of(kind)
    exact = values
    try:
        if types - {AS_THEY_ARE.get(kind)}:
            convert = _conversion(kind)
            exact = [None if value is None else convert(value) for value in values]
        return pa.array(exact, wanted)
    except ValueError, TypeError, ArithmeticError:
        raise _mismatch(path, values[0] if len(values) == 1 else values, kind) from None


@cache
def _conversion(kind: str) -> Callable[[Any], Any]:
    """Return the function that converts a value exactly to this scalar type, or raises an error."""
    if kind in TYPES:
        return CONVERSIONS.get(kind, _refused)
    unit = Decimal(1).scaleb(-type_of(kind).scale)  # any other scalar type is a decimal
    quantize = EXACT.quantize
    return lambda value: quantize(value if type(value) is Decimal else _finite(value), unit)


def _mismatch(path: str, value: Any, kind: str) -> RecordMismatch:
    shown = json_text(value[:SHOWN_MAX] if type(value) in (list, str, bytes) else value)
    shown = shown if len(shown) <= SHOWN_MAX else f"{shown[:SHOWN_MAX]}..."
    return RecordMismatch(f"the field {path!r} has {shown}, which does not fit the type {kind}")


def _refused(_value: Any) -> Any:
    raise TypeError


def _number(value: Any) -> Decimal:
    if type(value) not in (int, float, Decimal):
        raise TypeError
    return Decimal(repr(value) if type(value) is float else value)


def _finite(value: Any) -> Decimal:
    if not (number := _number(value)).is_finite():
        raise ValueError
    return number


def _long(value: Any) -> int:
    if type(value) is float and value.is_integer():
        return int(value)
    return int(EXACT.quantize(_finite(value), Decimal(1)))


def _double(value: Any) -> float:
    """Convert a number to a float, or raise ValueError if digits would be lost.

    Programs print a double with its shortest digits, or with 17. A number with other digits would be rounded.
    """
    if type(value) is float:
        return value
    double = float(number := _number(value))
    if not math.isfinite(double) or number not in (Decimal(repr(double)), Decimal(f"{double:.17g}")):
        raise ValueError
    return double


def _time_converter(wanted: Any, *, has_zone: bool = False) -> Callable[[Any], Any]:
    """Return a converter to the date or time class `wanted`. Text is read as ISO 8601. No time zone is assumed or dropped."""

    def convert(value: Any) -> Any:
        if type(value) is str and not BELOW_MICROSECONDS.search(value):
            value = wanted.fromisoformat(value.upper())
        if type(value) is not wanted or (getattr(value, "tzinfo", None) is not None) != has_zone:
            raise TypeError
        return value.astimezone(UTC) if has_zone else value  # it fails outside the years 1 to 9999

    return convert


def json_text(value: Any) -> str:
    """Serialize a value as compact JSON. Numbers keep their digits. Bytes are text in Latin-1, as in Avro's JSON."""
    match value:
        case dict():
            return "{" + ",".join(f"{json_text(str(name))}:{json_text(inner)}" for name, inner in value.items()) + "}"
        case list():
            return "[" + ",".join(map(json_text, value)) + "]"
        case (name, inner):  # the branch of a union of Avro
            return json_text({name: inner})
        case Decimal():
            return str(value)
        case bytes():
            return json_text(value.decode("latin-1"))
        case date() | time():
            return json_text(value.isoformat())
        case float() if not math.isfinite(value):
            return json_text(json.dumps(value))
        case _:
            return json.dumps(value, ensure_ascii=False, default=str)


CONVERSIONS: dict[str, Callable[[Any], Any]] = {
    "long": _long,
    "double": _double,
    "json": lambda value: json_text(value).encode(errors="backslashreplace"),  # half of a surrogate pair becomes its escape
    "date": _time_converter(date),
    "time": _time_converter(time),
    TIME_AS_TEXT: lambda value: _time_converter(time)(value).isoformat("microseconds"),
    "timestamp": _time_converter(datetime),
    "timestamptz": _time_converter(datetime, has_zone=True),
}
