"""Converts MySQL's binary JSON to the text that a query returns. MariaDB stores JSON as text.

https://dev.mysql.com/doc/dev/mysql-server/latest/json__binary_8h.html

document   type int8, value
object     count, size, for each key: offset and length int16, for each value: type int8 and offset; then keys and values
array      the same without keys

Counts, sizes and offsets have two bytes, or four in large objects and arrays. A value that fits stands in place of its offset.
"""

from base64 import encodebytes
from decimal import Decimal
from json.encoder import encode_basestring
from struct import Struct, unpack_from

from quorumlog.connect.cdc.mysql import cells

OBJECTS, LARGE = (0, 1), (1, 3)
LITERAL, DOUBLE, STRING, OPAQUE = 4, 11, 12, 15
SCALARS = {code: Struct(f"<{letter}") for code, letter in enumerate("BhHiIqQd", start=LITERAL)}
SQL_TIMESTAMP, SQL_DATE, SQL_TIME, SQL_DATETIME, SQL_DECIMAL = 7, 10, 11, 12, 246


def json_text(data: bytes) -> str:
    return _value(data[0], data, 1) if data else "null"


def _value(code: int, data: bytes, start: int) -> str:
    if code in SCALARS:
        [number] = SCALARS[code].unpack_from(data, start)
        return ("null", "true", "false")[number] if code == LITERAL else _double(number) if code == DOUBLE else str(number)
    if code == STRING:
        return encode_basestring(_sized(data, start).decode(errors="replace"))
    if code == OPAQUE:
        return _opaque(data[start], _sized(data, start + 1))
    return _container(code, data, start)


def _container(code: int, data: bytes, start: int) -> str:
    letter, width = ("I", 4) if code in LARGE else ("H", 2)
    [count] = unpack_from(f"<{letter}", data, start)
    entry = start + 2 * width
    keys = []
    values = []
    for _ in range(count if code in OBJECTS else 0):
        offset, size = unpack_from(f"<{letter}H", data, entry)
        keys.append(encode_basestring(data[start + offset : start + offset + size].decode(errors="replace")))
        entry += width + 2
    for _ in range(count):
        inner, offset = unpack_from(f"<B{letter}", data, entry)
        is_inline = inner in SCALARS and SCALARS[inner].size <= width
        values.append(_value(inner, data, entry + 1 if is_inline else start + offset))
        entry += 1 + width
    if code in OBJECTS:
        return "{" + ", ".join(f"{key}: {value}" for key, value in zip(keys, values, strict=True)) + "}"
    return f"[{', '.join(values)}]"


def _double(number: float) -> str:
    digits = Decimal(repr(number))
    is_plain = abs(number) < 1e15 if number.is_integer() else digits.adjusted() >= -15
    return f"{digits:f}" if is_plain else f"{digits.normalize():e}".replace("+", "")


def _sized(data: bytes, start: int) -> bytes:
    """Return the bytes that follow the size at `start`. The size has seven bits in each byte, the lowest first."""
    size = shift = 0
    while data[start] & 0x80:
        size, shift, start = size | (data[start] & 0x7F) << shift, shift + 7, start + 1
    return data[start + 1 : start + 1 + (size | data[start] << shift)]


def _opaque(sql_type: int, data: bytes) -> str:
    """Return the JSON text of an SQL value that JSON has no type for, such as a decimal or a date."""
    if sql_type == SQL_DECIMAL:
        return cells.decimal(precision=data[0], scale=data[1])(data, 2)[0]
    if sql_type not in (SQL_TIMESTAMP, SQL_DATE, SQL_TIME, SQL_DATETIME):
        return encode_basestring(f"base64:type{sql_type}:{encodebytes(data).decode().strip()}")
    number = int.from_bytes(data, "little", signed=True)
    packed, fraction_us = divmod(abs(number), 2**24)
    if sql_type == SQL_DATE:
        return f'"{cells.datetime_text(packed)[:10]}"'
    text = cells.clock_text(packed) if sql_type == SQL_TIME else cells.datetime_text(packed)
    return f'"{"-" if number < 0 else ""}{text}.{fraction_us:06d}"'
