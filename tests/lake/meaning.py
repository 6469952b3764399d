"""An independent oracle that compares table rows with record values by the rules of docs/reference/capture.md.

Field names must not contain `_`.
"""

import json
from decimal import Decimal


def represents(cell, value):
    """Return whether a table row, or a cell of it, represents exactly the value that a consumer decodes."""
    match cell, value:
        case dict(), dict():
            filled = {name: item for name, item in cell.items() if item is not None and not name.startswith("_")}
            if not value and filled == {"value": "{}"}:  # Parquet has no struct without fields
                return True
            fields = {name: name.partition("_")[0] for name in filled}
            is_complete = set(fields.values()) == {name for name, item in value.items() if item is not None}
            return is_complete and all(represents(item, value[fields[name]]) for name, item in filled.items())
        case list(), dict():  # a map
            return len(cell) == len(value) and all(represents(item, value[key]) for key, item in cell)
        case list(), list():
            return len(cell) == len(value) and all(map(represents, cell, value, strict=True))
        case str(), _ if cell != value:
            return _matches_json(json.loads(cell, parse_float=Decimal), value)
    return _same(cell, value)


def _matches_json(found, value):
    match found, value:
        case dict(), _ if len(found) == 1 and (min(found) == "bytes" or min(found)[0].isupper()):  # a branch of a union
            return _matches_json(*found.values(), value)
        case dict(), dict():
            return found.keys() == value.keys() and all(_matches_json(item, value[name]) for name, item in found.items())
        case list(), list():
            return len(found) == len(value) and all(map(_matches_json, found, value, strict=True))
    return _same(found, value.decode("latin-1") if isinstance(value, bytes) else value)


def _same(first, second):
    if {type(first), type(second)} in ({float, Decimal}, {float, int}):  # a double stands for its shortest digits
        return first == second or Decimal(str(first)) == Decimal(str(second))
    return first == second and isinstance(first, bool) == isinstance(second, bool)
