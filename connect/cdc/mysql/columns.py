"""The column types of MySQL: how a value is selected as text, how it is written in SQL, and how it appears in an event.

https://debezium.io/documentation/reference/stable/connectors/mysql.html#mysql-data-types
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from struct import Struct
from typing import Any

from quorumlog.connect.cdc import times
from quorumlog.connect.cdc.errors import LostChangesError
from quorumlog.connect.cdc.events import CapturedColumn, CapturedTable
from quorumlog.connect.cdc.kinds import WKB_POINT, ColumnType, Convert, decimal, named, plain, point, simple
from quorumlog.connect.cdc.mysql.cells import Decode, utf8

INTEGERS = {  # signed, and unsigned
    "tinyint": ("int16", "int16"),
    "smallint": ("int16", "int32"),
    "mediumint": ("int32", "int32"),
    "int": ("int32", "int64"),
    "bigint": ("int64", "int64"),
}
NUMBERS = {*INTEGERS, "decimal", "bit", "year"}
BYTES = {"blob", "geometry", "point"}  # their texts are hexadecimal
FLOAT = Struct("f")
USUAL_DAY = re.compile(r"[1-9]\d{3}-(0[1-9]|1[0-2])-(0[1-9]|1\d|2[0-8])")  # each month has it
CHAR_LENGTH_MAX = 255
GEOMETRY = {
    "type": "struct",
    "fields": [simple("wkb", "bytes"), simple("srid", "int32", optional=True)],
    "name": "io.debezium.data.geometry.Geometry",
    "version": 1,
    "doc": "Geometry",
}


@dataclass(frozen=True, slots=True)
class Definition:
    """The definition of a column, as far as both the catalog and the binary log describe it."""

    name: str
    type: str  # as in SQL; `text`, `blob` and `geometry` stand for their families
    is_required: bool
    is_unsigned: bool = False
    precision: int = 0  # digits of a decimal, or bits
    scale: int = 0  # digits after the point, of a decimal or of a second
    labels: tuple[str, ...] = ()  # of an enum or a set
    collation: str = ""  # only from the catalog
    is_padded: bool = False  # a CHAR of MariaDB; only from the catalog

    def selection(self, column: str) -> str:
        """Return the SQL expression that selects this column with the same text as the binary log gives."""
        if self.type in ("float", "double"):
            return f"CAST({column} AS DOUBLE)"  # with all digits
        if self.type in NUMBERS:
            return f"{column} + 0"  # without ZEROFILL
        return column  # no function: its result would be null if it is larger than max_allowed_packet

    def decoder(self) -> Decode:
        """Return the function that converts the bytes selected by `selection` to text."""
        return bytes.hex if self.type in BYTES else utf8 if self.type in ("text", "enum", "set", "json") else bytes.decode

    def sortable(self, expression: str) -> str:
        """Return an SQL expression for a value of this column that compares as the column's index sorts.

        MariaDB's index has a CHAR with its padding, but a NO PAD collation compares it without. A tab then follows the end of a
        text. MySQL's index sorts as the collation compares.
        """
        return f"RPAD({expression}, {CHAR_LENGTH_MAX}, ' ')" if self.is_padded else expression

    def literal(self, text: str) -> str:
        """Return an SQL expression for a key value, with the column's type and collation. Raises LostChangesError."""
        if self.labels and text and not set(text.split(",") if self.type == "set" else [text]) <= set(self.labels):
            # The catalog shows a question mark for each character of four bytes.
            raise LostChangesError(f"an interrupted copy cannot continue: key {self.name} has {text!r}, not one of {self.labels}")
        if self.type in BYTES:
            return f"X'{bytes.fromhex(text).hex()}'"
        string = f"CONVERT(X'{text.encode().hex()}' USING utf8mb4)"
        match self.type:
            case "enum":
                return str(self.labels.index(text) + 1 if text in self.labels else 0)
            case "set":
                return str(sum(1 << index for index, label in enumerate(self.labels) if label in text.split(",")))
            case "text":
                return f"CONVERT({string} USING {self.collation.partition('_')[0]}) COLLATE {self.collation}"
            case "decimal":
                return f"CAST({string} AS DECIMAL({self.precision}, {self.scale}))"
            case "float" | "double":
                return f"{float(text):.17e}"
            case "time":
                return f"CAST({string} AS TIME(6))"
            case "uuid" | "inet4" | "inet6":
                return f"CAST({string} AS {self.type})"
            case _:
                return str(int(text)) if self.type in NUMBERS else string


def table_of(database: str, name: str, columns: Sequence[Definition], key: Sequence[str]) -> CapturedTable:
    return CapturedTable(
        database, name, [CapturedColumn(column.name, _kind(column), column.is_required) for column in columns], key
    )


def _kind(column: Definition) -> ColumnType:
    match column.type:
        case "bigint" if column.is_unsigned:
            return replace(plain("int64", _signed), distortion=lambda text: "becomes negative" if int(text) >= 2**63 else None)
        case name if name in INTEGERS:
            return plain(INTEGERS[name][column.is_unsigned], int)
        case "float":
            return plain("float", _short_float)
        case "double":
            return plain("double", lambda text: float(text) + 0.0)  # queries and the log spell it differently, also -0
        case "decimal":
            return decimal(column.precision, column.scale)
        case "bit" if column.precision == 1:
            return plain("boolean", "1".__eq__)
        case "bit":
            size = (column.precision + 7) // 8
            length = str(column.precision)
            return named("bytes", "io.debezium.data.Bits", lambda text: int(text).to_bytes(size, "little"), length=length)
        case "year":
            return named("int32", "io.debezium.time.Year", int)
        case "time":
            return named("int64", "io.debezium.time.MicroTime", _duration_us)
        case "date" | "datetime" | "timestamp":
            return _date(column)
        case "enum" | "set":
            semantic = "io.debezium.data.Enum" if column.type == "enum" else "io.debezium.data.EnumSet"
            return named("string", semantic, str, allowed=",".join(label.replace(",", "\\,") for label in column.labels))
        case "json":
            return named("string", "io.debezium.data.Json", str)
        case "blob":
            return plain("bytes", bytes.fromhex)
        case "geometry":
            return ColumnType(GEOMETRY, _geometry)
        case "point":
            return point(_point)
        case _:
            return plain("string", str)


def _signed(text: str) -> int:
    """Return the signed number with the same 64 bits."""
    return (int(text) + 2**63) % 2**64 - 2**63


def _short_float(text: str) -> float:
    """Return the shortest number that is the same in 32 bits: 1.1 instead of 1.100000023841858."""
    exact = float(text)
    shorter = (float(f"{exact:.{digits}g}") for digits in range(6, 10))
    return next((candidate for candidate in shorter if FLOAT.pack(candidate) == FLOAT.pack(exact)), exact)


def _duration_us(text: str) -> int:
    return -times.time_us(text[1:]) if text[0] == "-" else times.time_us(text)


def _date(column: Definition) -> ColumnType:
    def kind(name: str, semantic: str, convert: Convert, epoch: object = 0) -> ColumnType:
        def checked(text: str) -> object:
            try:
                return convert(text)
            except ValueError:  # MySQL allows days that do not exist, such as 0000-00-00
                return epoch if column.is_required else None

        def distortion(text: str) -> str | None:
            if USUAL_DAY.match(text):
                return None
            try:
                convert(text)
            except ValueError:
                return "becomes 1970-01-01" if column.is_required else "becomes null"
            return None

        return replace(named(name, f"io.debezium.time.{semantic}", checked), distortion=distortion)

    if column.type == "date":
        return kind("int32", "Date", times.days_of)
    if column.type == "timestamp":
        return kind("string", "ZonedTimestamp", _zoned, "1970-01-01T00:00:00Z")
    if column.scale <= 3:
        return kind("int64", "Timestamp", lambda text: times.timestamp_us(text) // 1000)
    return kind("int64", "MicroTimestamp", times.timestamp_us)


def _zoned(text: str) -> str:
    if text.startswith("0000"):
        raise ValueError(f"{text} is not a time")
    return f"{text.replace(' ', 'T')}Z"


def _geometry(text: str) -> dict[str, Any]:
    data = bytes.fromhex(text)
    return {"wkb": data[4:], "srid": int.from_bytes(data[:4], "little") or None}


def _point(text: str) -> dict[str, Any]:
    geometry = _geometry(text)
    _, _, x, y = WKB_POINT.unpack(geometry["wkb"] or bytes(WKB_POINT.size))  # empty in old rows of a new column
    return {"x": x, "y": y, **geometry}
