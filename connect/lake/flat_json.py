"""A short cut for the most common records: JSON objects without nesting whose fields have their columns already.

Arrow's reader is several times as fast as Python's, but it reads text as a decimal, lets decimals overflow, and does not know
where a record ends. It is used only if none of that can happen, so its result is that of `arrays.columns_of`.
"""

import re
from collections.abc import Sequence
from typing import Any

import pyarrow as pa
import pyarrow.json

from .arrays import type_of
from .kinds import DIGITS, Kind, fields_of

READ_EXACTLY = ("string", "long", "boolean")
PLAIN_NAME = re.compile(r"\w[\w .-]*")


def flat_columns(kind: Kind, values: Sequence[Any]) -> list[pa.Array] | None:
    """An array for each field, or None if the short cut does not apply."""
    fields = fields_of(kind)
    decimals = [name for name, one in fields.items() if isinstance(one, str) and one.startswith("decimal")]
    if not fields or None in values or not all(map(PLAIN_NAME.fullmatch, decimals)):
        return None
    if any(one not in READ_EXACTLY and name not in decimals for name, one in fields.items()):
        return None
    text = b"\n".join(values)
    # No JSON value contains `}`, a line feed and `{`. So no object spans two records, and the number of rows shows the rest.
    if not (text.startswith(b"{") and text.endswith(b"}") and text.count(b"\n") == text.count(b"}\n{") == len(values) - 1):
        return None
    try:
        schema = pa.schema((name, type_of(one)) for name, one in fields.items())
        rows = pyarrow.json.read_json(
            pa.BufferReader(text),
            pyarrow.json.ReadOptions(use_threads=False, block_size=len(text) + 1),
            pyarrow.json.ParseOptions(explicit_schema=schema, unexpected_field_behavior="error"),
        )
    except (pa.ArrowException, UnicodeEncodeError):
        return None
    if len(rows) != len(values) or not all(_are_plain_numbers(text, name, rows[name]) for name in decimals):
        return None
    return [column.combine_chunks() for column in rows.columns]


def _are_plain_numbers(text: bytes, name: str, column: pa.ChunkedArray) -> bool:
    """Whether each value of a field is a number without an exponent, and with digits that its column can hold."""
    scale, key = column.type.scale, re.escape(name.encode())
    pattern = rb'"%b"(?<!\\"%b"): ?-?\d{1,%d}(?:\.\d{1,%d})?[,} ]' % (key, key, max(1, DIGITS - scale), max(1, scale))
    return bool(scale < DIGITS and len(re.findall(pattern, text)) == len(column) - column.null_count)
