"""The types of columns.

A kind is stored with the offsets, so it is a value of JSON: the name of a scalar type, {"list": KIND}, {"map": KIND} or
{"fields": {NAME: KIND}}. None is a kind that no value has shown yet. Fields are only appended, so their columns keep their names.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from .errors import TooLarge

type Kind = str | dict[str, Any] | None

DIGITS = 38  # the most that Iceberg permits
FRACTION = "decimal(18)"  # for numbers of JSON; it also holds each 64-bit integer
SCALARS = ("boolean", "long", "double", "string", "binary", "date", "time", "timestamp", "timestamptz", "json")
COLUMNS_MAX, KEY_COLUMNS_MAX, DEPTH_MAX = 1_000, 100, 20
CELLS_MAX = 5_000_000  # a missing field takes memory, too
TIME_AS_TEXT = "time as text"

OWN = "\0"  # in the names of fields that a capture adds; their columns have `_` in its place
MESSAGE, BARE_VALUE, REST = f"{OWN}message", f"{OWN}value", f"{OWN}rest"
KEY_FIELDS, KEY_SCHEMA = f"{OWN}key_fields", f"{OWN}key_schema"
KEY_JSON = f"{KEY_FIELDS}{OWN}json"
KEY_COLUMNS = (KEY_FIELDS, KEY_JSON, KEY_SCHEMA)


def is_numeric(kind: str) -> bool:
    return kind.startswith(("long", "double", "decimal"))


def fields_of(kind: Kind) -> dict[str, Kind]:
    """Return the kind of each field of an object kind; an empty dict for any other kind."""
    return kind.get("fields", {}) if isinstance(kind, dict) else {}


def object_kind(fields: dict[str, Kind]) -> Kind:
    """Return the kind of an object with the fields whose kinds are known, or None: Parquet has no struct without fields."""
    known = {name: kind for name, kind in fields.items() if kind is not None}
    return {"fields": known} if known else None


def collection_kind(form: str, item: Kind) -> Kind:
    """Return the kind of a list or map (`form`) of such items, or None if the item's kind is unknown."""
    return None if item is None else {form: item}


def merged(old: Kind, new: Kind) -> Kind:
    """Return a kind with the fields of both kinds.

    Where they differ the old kind stays, and each value decides whether it fits.
    """
    if not (isinstance(old, dict) and isinstance(new, dict) and old.keys() == new.keys()):
        return new if old is None else old
    if "fields" not in old:
        return {form: merged(item, new[form]) for form, item in old.items()}
    old_fields = fields_of(old)
    new_fields = fields_of(new)
    return {"fields": {name: merged(old_fields.get(name), new_fields.get(name)) for name in old_fields | new_fields}}


def retyped(kind: Kind, changes: Mapping[str, str]) -> Kind:
    """Return the kind with its scalar types replaced according to `changes`, at any depth."""
    if isinstance(kind, dict):
        return {name: retyped(inner, changes) for name, inner in kind.items()}
    return kind and changes.get(kind, kind)


def leaves(kind: Kind, path: str = "") -> Iterator[tuple[str, str]]:
    """Yield the path and the type of each scalar column, such as ("lines[].price", "long")."""
    if isinstance(kind, str):
        yield path.removeprefix("."), kind
    elif kind and "fields" not in kind:
        yield from leaves(next(iter(kind.values())), f"{path}[]")
    for name, field_kind in fields_of(kind).items():
        yield from leaves(field_kind, f"{path}.{name}")


def check_width(kind: Kind) -> None:
    """Raise TooLarge if the kind has too many columns.

    Keys have a limit of their own. A full table still has room for the column of the remaining fields.
    """
    paths = [path for path, _ in leaves(kind) if path != REST and path not in KEY_COLUMNS]
    of_keys = sum(path.startswith(KEY_FIELDS) for path in paths)
    if of_keys > KEY_COLUMNS_MAX or len(paths) - of_keys > COLUMNS_MAX:
        raise TooLarge


def check_cells(objects: int, fields: int) -> None:
    """Raise TooLarge if the number of objects times the number of fields exceeds CELLS_MAX."""
    if objects * fields > CELLS_MAX:
        raise TooLarge


def column_names(fields: Iterable[str], reserved: Iterable[str] = ()) -> list[str]:
    """Return a column name for each field that all query engines accept.

    Names differ by more than their case: a later field with a name that is taken gets a number.
    """
    taken = set(reserved)
    names = []
    for field in fields:
        name = plain = re.sub(
            r"^(?=\d)|^$", "_", "".join(character if character.isalpha() or character.isdecimal() else "_" for character in field)
        )
        number = 1
        while name.casefold() in taken:
            number += 1
            name = f"{plain}_{number}"
        taken.add(name.casefold())
        names.append(name)
    return names
