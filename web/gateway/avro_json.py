"""Avro's own encoding as JSON, which REST proxies use.

A union names its branch: {"string": "a"}; a value without the name takes the first branch that fits, and one that rounds it
only if there is no other. Bytes are texts in Latin-1.
A logical type is the type beneath it, so nothing is rounded. A decimal can also be given as a number.
"""

import contextlib
import io
import json
import math
import re
import struct
import sys
from collections.abc import Iterator, Mapping
from decimal import Decimal
from fractions import Fraction
from typing import Any

import fastavro

from quorumlog.admin.schemas.avro_parsed import ParsedAvro
from quorumlog.admin.schemas.avro_values import BITS
from quorumlog.registry.parsed import Effort, TooMuchWork

NOT_FINITE = {"NaN": math.nan, "Infinity": math.inf, "-Infinity": -math.inf}
LARGEST = {"float": 3.4028235e38, "double": sys.float_info.max}
ROUNDING = {"double": 1, "float": 2}
STEPS_PER_BYTE = 20  # of a value: without branch names, each level of unions can double the work
EXPONENT_MAX = 1_000
AMOUNT = re.compile(r"-?[0-9]+\.[0-9]{2,}")  # as bytes, fewer than one in a million large decimals look like this
SHOWN_MAX = 60
FLOAT, DOUBLE = struct.Struct("<f"), struct.Struct("<d")


class AvroJson:
    """A converter between Avro's JSON encoding and its binary encoding, for one schema.

    Both methods raise ValueError, and other errors of fastavro.
    """

    def __init__(self, text: str, used: Mapping[str, str]) -> None:
        self._parsed = ParsedAvro(
            _without_logical_types(text), {name: _without_logical_types(schema_text) for name, schema_text in used.items()}
        )
        self._type = self._parsed.schema["fields"][0]["type"]
        self._steps = 1_000 + len(text) + sum(map(len, used.values()))  # for default values

    def encode(self, text: bytes) -> bytes:
        try:
            effort = Effort(self._steps + STEPS_PER_BYTE * len(text))
            value = self._to_native(json.loads(text, parse_float=Decimal), self._type, effort)
        except TooMuchWork:
            raise ValueError("too many branches of unions would have to be tried; name them") from None
        if self._parsed.is_bytes:
            return bytes(value)
        fastavro.schemaless_writer(buffer := io.BytesIO(), self._parsed.schema, {"value": value})
        return buffer.getvalue()

    def decode(self, data: bytes) -> Any:
        source = io.BytesIO(self._parsed.readable(data))
        value = self._read(source, self._type)
        if source.read(1):
            raise ValueError("it is longer than its schema says")
        return value

    def _definition(self, schema: Any) -> dict[str, Any]:
        """Return the definition of a schema that may be given only by its name."""
        definition: dict[str, Any] = self._parsed.names.get(schema, {"type": schema}) if isinstance(schema, str) else schema
        return definition

    def _name(self, branch: Any) -> str:
        """Return the name by which the JSON encoding selects this branch of a union."""
        defined = self._definition(branch)
        return str(defined["name"] if defined["type"] in ("record", "error", "enum", "fixed") else defined["type"])

    def _to_native(self, value: Any, schema: Any, effort: Effort) -> Any:
        """Check a JSON value against the schema, and convert it to the value that fastavro writes."""
        effort.spend(1)
        if isinstance(schema, list):
            return self._branch(value, schema, effort)
        schema = self._definition(schema)
        match schema["type"], value:
            case ("null", None) | ("boolean", bool()) | ("string", str()):
                return value
            case _, bool():
                pass
            case "int" | "long", int() | Decimal():
                limit = 1 << BITS[schema["type"]]
                if -limit <= value < limit and value == int(value):
                    return int(value)
            case "float" | "double", int() | float() | Decimal():
                if abs(number := float(value)) <= LARGEST[schema["type"]]:
                    return number
            case "float" | "double", str() if value in NOT_FINITE:
                return NOT_FINITE[value]
            case "enum", str() if value in schema["symbols"]:
                return value
            case "bytes" | "fixed", str():
                return _bytes(value, schema)
            case "bytes" | "fixed", int() | Decimal() if "precision" in schema:
                return _decimal(Decimal(value), schema)
            case "array", list():
                return [self._to_native(item, schema["items"], effort) for item in value]
            case "map", dict():
                return {name: self._to_native(item, schema["values"], effort) for name, item in value.items()}
            case "record" | "error", dict():
                return self._record(value, schema, effort)
        raise ValueError(f"{_describe(value)} is not a valid {self._name(schema)}")

    def _record(self, value: dict[str, Any], schema: dict[str, Any], effort: Effort) -> dict[str, Any]:
        if unknown := value.keys() - {field["name"] for field in schema["fields"]}:
            raise ValueError(f"{schema['name']} has no field {min(unknown)!r}")
        record = {}
        for field in schema["fields"]:
            name = field["name"]
            if name not in value and "default" not in field:
                raise ValueError(f"the field {name!r} is missing")
            try:
                record[name] = self._to_native(value[name] if name in value else field["default"], field["type"], effort)
            except ValueError as error:
                raise ValueError(f"{name}: {error}") from None
        return record

    def _branch(self, value: Any, branches: list[Any], effort: Effort) -> tuple[str, Any]:
        """Choose the branch of a union for a JSON value. Return the branch's name and the converted value."""
        named = {self._name(branch): branch for branch in branches}
        if isinstance(value, dict) and len(value) == 1 and (name := next(iter(value))) in named:
            return name, self._to_native(value[name], named[name], effort)
        problem = f"{_describe(value)} is none of {', '.join(named)}"
        for name in sorted(named, key=lambda branch_name: ROUNDING.get(branch_name, 0)):
            try:
                return name, self._to_native(value, named[name], effort)
            except ValueError as error:
                problem = str(error) if name != "null" and len(named.keys() - {"null"}) == 1 else problem
        raise ValueError(problem)

    def _read(self, source: io.BytesIO, schema: Any) -> Any:
        """Decode one binary value to its JSON form.

        fastavro's reader does not report whether a number has the branch int or long, float or double.
        """
        if isinstance(schema, list):
            value = self._read(source, branch := _read_choice(source, schema))
            return None if value is None else {self._name(branch): value}
        match (schema := self._definition(schema))["type"]:
            case "record" | "error":
                return {field["name"]: self._read(source, field["type"]) for field in schema["fields"]}
            case "array":
                return [self._read(source, schema["items"]) for _ in _items(source)]
            case "map":
                return {self._read(source, "string"): self._read(source, schema["values"]) for _ in _items(source)}
        value = _read_scalar(source, schema)
        return json.dumps(value) if isinstance(value, float) and not math.isfinite(value) else value


def _read_scalar(source: io.BytesIO, schema: dict[str, Any]) -> Any:
    match schema["type"]:
        case "string":
            return _take(source, _read_long(source)).decode()
        case "int" | "long":
            return _read_long(source)
        case "boolean":
            return _take(source, 1) != b"\0"
        case "float":
            return _shortest_float(_take(source, FLOAT.size))
        case "double":
            return DOUBLE.unpack(_take(source, DOUBLE.size))[0]
        case "bytes" | "fixed" as kind:
            return _take(source, schema["size"] if kind == "fixed" else _read_long(source)).decode("latin-1")
        case "enum":
            return _read_choice(source, schema["symbols"])
    assert schema["type"] == "null", schema
    return None


def _take(source: io.BytesIO, size: int) -> bytes:
    if len(data := source.read(size)) != size:
        raise ValueError("it is shorter than its schema says")
    return data


def _read_long(source: io.BytesIO) -> int:
    number = 0
    for shift in range(0, 64, 7):
        number |= ((byte := _take(source, 1)[0]) & 0x7F) << shift
        if byte < 0x80:
            return (number >> 1) ^ -(number & 1)
    raise ValueError("a number has more than ten bytes")


def _read_choice(source: io.BytesIO, choices: list[Any]) -> Any:
    """Read an index, and return that branch of a union or symbol of an enum."""
    if not 0 <= (index := _read_long(source)) < len(choices):
        raise ValueError(f"a union or an enum has no index {index}")
    return choices[index]


def _items(source: io.BytesIO) -> Iterator[int]:
    """Yield once before each item of an array or a map. A negative count is followed by the size of its block."""
    while count := _read_long(source):
        if count < 0:
            _read_long(source)
        yield from range(abs(count))


def _shortest_float(data: bytes) -> float:
    """Round a float to as few digits as keep its 32 bits: 19.99, and not 19.989999771118164."""
    exact: float = FLOAT.unpack(data)[0]
    for digits in range(6, 10):  # the format drops zeros at the end
        with contextlib.suppress(OverflowError):
            if FLOAT.pack(rounded := float(f"{exact:.{digits}g}")) == data:
                return rounded
    return exact


def _without_logical_types(text: str) -> str:
    def plain(definition: dict[str, Any]) -> dict[str, Any]:
        if isinstance(definition.get("type"), str) and definition.pop("logicalType", None) != "decimal":
            definition.pop("precision", None)  # a remaining precision identifies a decimal
        return definition

    return json.dumps(json.loads(text, object_hook=plain))


def _bytes(text: str, schema: dict[str, Any]) -> bytes:
    """Convert a Latin-1 string to a `bytes` or `fixed` value, and check its size and precision."""
    if "precision" in schema and AMOUNT.fullmatch(text):
        raise ValueError(f"{_describe(text)} would be taken as the bytes of a decimal; write a number without quotation marks")
    data = text.encode("latin-1")
    if len(data) != schema.get("size", len(data)):
        raise ValueError(f"{_describe(text)} has {len(data)} bytes, not {schema['size']}")
    if "precision" in schema and abs(int.from_bytes(data, signed=True)) >= 10 ** min(schema["precision"], 3 * len(data) + 1):
        raise ValueError(
            f"the bytes {_describe(text)} are a decimal with too many digits; write a number without quotation marks"
        )
    return data


def _decimal(number: Decimal, schema: dict[str, Any]) -> bytes:
    """Encode a number as the bytes of an Avro decimal. Raises ValueError if it would be rounded or is too large."""
    precision = schema["precision"]
    scale = schema.get("scale", 0)
    if max(abs(number.adjusted()), scale) < EXPONENT_MAX:
        unscaled = Fraction(number) * 10**scale
        if unscaled.denominator == 1 and len(str(abs(unscaled))) <= precision:
            return int(unscaled).to_bytes(schema.get("size", int(unscaled).bit_length() // 8 + 1), signed=True)
    raise ValueError(f"{_describe(number)} is no decimal with {precision} digits, {scale} of them after the point")


def _describe(value: Any) -> str:
    """Return a short description of a JSON value for an error message."""
    if isinstance(value, dict | list):
        return "an object" if isinstance(value, dict) else "an array"
    return (str(value) if isinstance(value, Decimal) else json.dumps(value))[:SHOWN_MAX]
