"""How values find their columns: a table gains columns for new fields, and a sibling column for values of another type.

The type of a committed column never changes, because Iceberg could not read the old files then. If `price` is a long, 2.55 goes
to its sibling `price_decimal`. The last choice is `price_json`, which holds any value. The sink commits such values only
with `--split-columns`.

Example: the table has the column `price` (long), and the record {"price": 2.55, "tax": 1} arrives.

    grown        adds `tax` (long); `price` is committed, so it stays a long
    spread       moves 2.55 to the sibling field of `price` for decimals
    grown again  adds that sibling's column, `price_decimal`
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import date, datetime
from decimal import Decimal
from itertools import chain
from typing import Any, NamedTuple

from .arrays import fits
from .declared import own_columns
from .errors import RecordMismatch, TooLarge
from .kinds import (
    COLUMNS_MAX,
    DEPTH_MAX,
    FRACTION,
    KEY_COLUMNS,
    OWN,
    SCALARS,
    Kind,
    check_cells,
    collection_kind,
    fields_of,
    is_numeric,
    leaves,
    object_kind,
    retyped,
)

CHOICES: dict[type, tuple[str, ...]] = {
    bool: ("boolean",),
    int: ("long", FRACTION),
    float: ("double",),
    Decimal: (FRACTION, "double"),
    str: ("string",),
    bytes: ("binary",),
    date: ("date",),
    datetime: ("timestamptz", "timestamp"),
}
SIBLINGS = {name: name for name in SCALARS if name != "time"} | {"decimal": FRACTION}  # by the end of their names
TIMESTAMP_TYPES = ("timestamp", "timestamptz")
NUMBER = re.compile(r"-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d{1,4})?", re.ASCII)  # as in JSON: 007 would lose its zeros
NANOSECONDS = re.compile(r"(.*[.,]\d{6})(\d{1,3})(\D.*)?")


def extend_kind(kind: Kind, values: Sequence[Any], *, fixed: Kind, wanted: Kind, depth: int = 0) -> Kind:
    """Return `kind` extended with columns for the values' new fields.

    A column of numbers can become wider unless it is in `fixed`.

    Raises TooLarge.
    """
    if depth > DEPTH_MAX:
        raise TooLarge
    if kind is None and fields_of(wanted):
        values = [value for value in values if type(value) in (dict, list)]
    values = [value for value in values if value is not None]
    if not values:
        return kind
    first = next((value for value in values if value not in ([], {})), values[0])
    if kind is None and type(first) not in (dict, list):
        kind = _kind_of(first)
    if isinstance(kind, str):
        return _wide_enough(kind, values) if kind in ("long", FRACTION) and fixed is None else kind
    form = next(iter(kind)) if kind else "list" if type(first) is list else "fields"
    values = [value for value in values if type(value) is (list if form == "list" else dict)]
    if form != "fields":
        items = list(chain.from_iterable(values if form == "list" else map(dict.values, values)))
        fixed_item = fixed.get(form) if isinstance(fixed, dict) else None
        return collection_kind(form, extend_kind(kind and kind[form], items, fixed=fixed_item, wanted=wanted, depth=depth + 1))
    fields = dict(fields_of(kind))
    declared = own_columns(wanted)
    names = dict.fromkeys(chain(fields, declared, *values))
    if len(names.keys() - KEY_COLUMNS) > max(COLUMNS_MAX, len(fields)):
        raise TooLarge
    check_cells(len(values), len(names))
    for name in names:
        preset = declared.get(name) or _sibling_kind(name, fields)
        fields[name] = extend_kind(
            fields.get(name) or preset,
            [value.get(name) for value in values],
            fixed=preset or fields_of(fixed).get(name),
            wanted=fields_of(wanted).get(name),
            depth=depth + 1,
        )
    return object_kind(fields)


def with_numbers(kind: Kind, value: Any, declared: Kind) -> Any:
    """Return a copy of the value in which text becomes a number if its declared numeric column holds that number exactly."""
    match kind, value:
        case str(), "" if kind == declared and is_numeric(kind):
            return None  # an empty cell of a CSV file
        case str(), str() if kind == declared and is_numeric(kind) and NUMBER.fullmatch(value):
            return number if fits(kind, number := Decimal(value)) else value
        case {"fields": dict(fields)}, dict():
            pairs = fields_of(declared).items()
            return value | {
                name: with_numbers(fields.get(name), value[name], declaration) for name, declaration in pairs if name in value
            }
        case {"list": item}, list() if isinstance(declared, dict):
            return [with_numbers(item, element, declared.get("list", declared)) for element in value]
        case {"map": item}, dict():
            return {key: with_numbers(item, element, declared) for key, element in value.items()}
    return value


def move_misfits_to_siblings(kind: Kind, record: dict[str, Any], wanted: Kind) -> dict[str, Any]:
    """Return a copy of the record with values that do not fit their columns moved to sibling fields.

    A declared field gets no sibling.

    Raises RecordMismatch.
    """
    fields = fields_of(kind)
    declarations = fields_of(wanted)
    result = {}
    for name, value in record.items():
        column = fields.get(name)
        declaration = declarations.get(name)
        try:
            result[name] = _placed(column, value, declaration)
        except _Unfit:
            is_declared = declaration is not None and not fields_of(declaration)
            parts = _with_nanoseconds(name, column, value) or ({name: value} if is_declared else _beside(name, column, value))
            if taken := parts.keys() & record.keys() - {name}:
                raise RecordMismatch(f"the field {name!r} needs the column of the field {min(taken)!r}") from None
            result |= parts
    return result


def siblings(kind: Kind) -> set[tuple[str, str]]:
    """Return the path and the type suffix for each sibling column, such as ("price", "decimal")."""
    names = (path.rpartition(OWN) for path, _ in leaves(kind))
    return {(field.replace(OWN, "_"), suffix) for field, separator, suffix in names if separator and suffix in SIBLINGS}


class Split(NamedTuple):
    """A value that is in a sibling column, so that a query of its field's own column misses it."""

    path: str
    column: Kind  # of the field's own column
    suffix: str  # of the sibling


def splits_in(kind: Kind, value: Any, path: str = "") -> Iterator[Split]:
    """Yield the splits in a result of `move_misfits_to_siblings`. An empty list or object of a field without a column is none."""
    match kind, value:
        case {"fields": dict(fields)}, dict():
            for name, member in value.items():
                field, separator, suffix = name.rpartition(OWN)
                if separator and suffix in SIBLINGS and field in fields and name not in KEY_COLUMNS:
                    yield Split(f"{path}.{field}".removeprefix(".").replace(OWN, "_"), fields[field], suffix)
                else:
                    yield from splits_in(fields.get(name), member, f"{path}.{name}")
        case {"list": item}, list():
            for element in value:
                yield from splits_in(item, element, f"{path}[]")
        case {"map": item}, dict():
            yield from splits_in({"list": item}, list(value.values()), path)


class _Unfit(Exception):
    """The signal that a column cannot hold a value."""


def _placed(kind: Kind, value: Any, wanted: Kind = None) -> Any:
    """Return the value as a column of this kind stores it, with nested misfits moved to siblings. Raises _Unfit."""
    if value is None or (isinstance(kind, str) and fits(kind, value)):
        return value
    match kind, value:
        case {"fields": _}, dict():
            return move_misfits_to_siblings(kind, value, wanted)
        case {"list": item}, list():
            return [_placed(item, element, wanted) for element in value]
        case {"map": item}, dict():
            return {_placed("string", key): _placed(item, element, wanted) for key, element in value.items()}
    raise _Unfit


def _beside(name: str, column: Kind, value: Any) -> dict[str, Any]:
    """Return the value under the name of the sibling field for its type.

    A branch of an Avro union also stays in the column that it had before the union grew.
    """
    fields = {name + OWN + _kind_of(value).partition("(")[0]: value}
    with suppress(_Unfit):
        if type(value) is tuple and _placed(column, value[1]) == value[1]:
            fields[name] = value[1]
    return fields


def _with_nanoseconds(name: str, column: Kind, value: Any) -> dict[str, Any] | None:
    """Split a timestamp into two fields: the microseconds that Iceberg can store, and the remaining nanoseconds.

    Both have the shape of the value. Returns None if the value is no such timestamp.
    """
    try:
        timestamps, nanoseconds = _split(column, value)
        return {name: _placed(column, timestamps), f"{name}{' ' if column in TIMESTAMP_TYPES else OWN}nanos": nanoseconds}
    except _Unfit:
        return None


def _split(kind: Kind, value: Any) -> tuple[Any, Any]:
    """Return the value with its timestamps truncated to microseconds, and the removed nanoseconds in the same shape."""
    match kind, value:
        case {"list": item}, list():
            pairs = [_split(item, element) for element in value]
            return [timestamp for timestamp, _ in pairs], [rest for _, rest in pairs]
        case {"map": item}, dict():
            timestamps, nanoseconds = _split({"list": item}, list(value.values()))
            return dict(zip(value, timestamps, strict=True)), dict(zip(value, nanoseconds, strict=True))
        case _, str() if kind in TIMESTAMP_TYPES and (parts := NANOSECONDS.fullmatch(value)):
            return parts[1] + (parts[3] or ""), int(parts[2].ljust(3, "0"))
    return value, None


def _sibling_kind(name: str, fields: dict[str, Kind]) -> Kind:
    """Return the kind that a sibling field's name implies, or None for an ordinary field."""
    field, separator, suffix = name.rpartition(OWN)
    if not separator:
        return None
    return retyped(fields.get(field), dict.fromkeys(TIMESTAMP_TYPES, "long")) if suffix == "nanos" else SIBLINGS.get(suffix)


def _kind_of(value: Any) -> str:
    """Return the first scalar type that holds the value exactly, or "json"."""
    return next((kind for kind in CHOICES.get(type(value), ()) if fits(kind, value)), "json")


def _wide_enough(kind: str, values: Sequence[Any]) -> str:
    """Return the narrowest numeric type that holds all the numbers exactly, or `kind` if there is none."""
    numbers = [value for value in values if type(value) in (int, float, Decimal)]
    types = set(map(type, numbers))
    choices = ("double",) if float in types else (FRACTION, "double") if Decimal in types else (kind, FRACTION)
    return next((choice for choice in choices if all(fits(choice, number) for number in numbers)), kind)
