"""Reads a row by the rules of docs/reference/capture.md, without the capture's code. The names of fields must not contain `_`."""

import json
from decimal import Decimal


def says(cell, value):
    """Whether a row, or a part of it, has exactly the value that a consumer gets."""
    match cell, value:
        case dict(), dict():
            filled = {name: one for name, one in cell.items() if one is not None and not name.startswith("_")}
            fields = {name: name.partition("_")[0] for name in filled}
            is_complete = set(fields.values()) == {name for name, one in value.items() if one is not None}
            return is_complete and all(says(one, value[fields[name]]) for name, one in filled.items())
        case list(), dict():  # a map
            return len(cell) == len(value) and all(says(one, value[key]) for key, one in cell)
        case list(), list():
            return len(cell) == len(value) and all(map(says, cell, value))
        case str(), _ if cell != value:
            return _as_json(json.loads(cell, parse_float=Decimal), value)
    return _same(cell, value)


def _as_json(found, value):
    match found, value:
        case dict(), _ if len(found) == 1 and (min(found) == "bytes" or min(found)[0].isupper()):  # a branch of a union
            return _as_json(*found.values(), value)
        case dict(), dict():
            return found.keys() == value.keys() and all(_as_json(one, value[name]) for name, one in found.items())
        case list(), list():
            return len(found) == len(value) and all(map(_as_json, found, value))
    return _same(found, value.decode("latin-1") if isinstance(value, bytes) else value)


def _same(first, second):
    if {type(first), type(second)} in ({float, Decimal}, {float, int}):  # a double stands for its shortest digits
        return first == second or Decimal(str(first)) == Decimal(str(second))
    return first == second and isinstance(first, bool) == isinstance(second, bool)
