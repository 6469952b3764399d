"""A fast path for the most common records: JSON objects without nesting whose fields have their columns already.

Arrow's reader is several times as fast as Python's, but it reads text as a decimal, lets decimals overflow, and does not know
where a record ends. It is used only if none of that can happen, so its result is that of `arrays.columns_of`.
"""

import re
from collections.abc import Sequence
from operator import itemgetter
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.json

from .arrays import type_of
from .kinds import DIGITS, Kind, fields_of

READ_EXACTLY = ("string", "long", "boolean")
PLAIN_NAME = re.compile(r"\w[\w .-]*", re.ASCII)


def flat_columns(kind: Kind, values: Sequence[Any]) -> list[pa.Array] | None:
    """Parse flat JSON objects with Arrow's reader into one array per field, or return None if that might be inexact."""
    fields = fields_of(kind)
    decimals = [name for name, field_kind in fields.items() if isinstance(field_kind, str) and field_kind.startswith("decimal")]
    if not fields or not all(values) or not all(map(PLAIN_NAME.fullmatch, decimals)):
        return None
    if any(field_kind not in READ_EXACTLY and name not in decimals for name, field_kind in fields.items()):
        return None
    # No JSON value contains `}`, a line feed and `{`. So no object spans two records, and the number of rows shows the rest.
    if set(map(itemgetter(0), values)) != {ord("{")} or set(map(itemgetter(-1), values)) != {ord("}")}:
        return None
    text = b"\n".join(values)
    try:
        schema = pa.schema((name, type_of(field_kind)) for name, field_kind in fields.items())
        rows = pyarrow.json.read_json(
            pa.BufferReader(text),
            pyarrow.json.ReadOptions(use_threads=False, block_size=len(text) + 1),
            pyarrow.json.ParseOptions(explicit_schema=schema, unexpected_field_behavior="error"),
        )
    except pa.ArrowException, UnicodeEncodeError:
        return None
    if len(rows) != len(values) or not all(_are_plain_numbers(text, name, rows[name].type.scale) for name in decimals):
        return None
    return [column.chunk(0) if column.num_chunks == 1 else column.combine_chunks() for column in rows.columns]


def _are_plain_numbers(text: bytes, name: str, scale: int) -> bool:
    """Return whether each value of a field is null, or a number without an exponent and with digits that its column can hold."""
    # The search is fastest for a literal name, but JSON may write each letter as an escape.
    key = "".join(rf"(?:{character}|\\u(?i:{ord(character):04x}))" for character in name) if b"\\" in text else name
    unsafe_value = rf"[^-\dn\s]|-\D|-?[\d.]*[eE]|-?\d{{{DIGITS - scale + 1}}}|-?\d*\.\d{{{scale + 1}}}"
    return not pc.match_substring_regex(pa.scalar(text), rf'{key}"\s*:\s*(?:{unsafe_value})').as_py()
