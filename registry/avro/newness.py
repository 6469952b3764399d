"""Checks of names and defaults that only new Avro schemas must pass: other registries may have accepted invalid ones."""

import re
from typing import Any

from ..json_values import check_depth
from ..parsed import Effort, TooMuchWork
from .types import AvroError, AvroField, AvroType

INT_MAX, LONG_MAX = (1 << 31) - 1, (1 << 63) - 1
VALUE_DEPTH_MAX = 100  # of a default or a property
STEPS_MAX = 1_000_000  # for all defaults: as many as the largest schema has bytes
JAVA_DOUBLE = re.compile(
    r"[\0- ]*[+-]?(NaN|Infinity|((\d+(\.\d*)?|\.\d+)([eE][+-]?\d+)?|0[xX][\da-fA-F.]+[pP][+-]?\d+)[fFdD]?)[\0- ]*", re.ASCII
)


def check_new(schema: AvroType) -> None:
    """Check the names, the defaults and the depth of the properties in a new schema. Raises ValueError."""
    seen = set[int]()
    pending = [schema]
    defaults = _Defaults()
    while pending:
        current = pending.pop()
        if id(current) in seen:
            continue
        seen.add(id(current))
        check_depth(list(current.properties.values()), VALUE_DEPTH_MAX + 1)
        if current.name is not None and not all(map(_is_name, filter(None, current.name.namespace.split(".")))):
            raise AvroError(f"{current.name.namespace[:100]!r} is not a valid namespace: use names with dots between them")
        for name in (
            *([current.name.simple] if current.name else ()),
            *current.symbols,
            *(field.name for field in current.fields),
        ):
            if not _is_name(name):
                raise AvroError(f'"{name[:100]}" is not a valid name: use letters, digits and underscores, and no digit first')
        for field in current.fields:
            _check_field(field, defaults)
            pending.append(field.type)
        pending.extend(current.inner)


def _is_name(name: str) -> bool:
    """Return whether the text is a valid name: letters and digits of any script, and underscores, with no digit first."""
    return (
        bool(name)
        and not name[0].isdecimal()
        and all(character.isalpha() or character.isdecimal() or character == "_" for character in name)
    )


def _check_field(field: AvroField, defaults: _Defaults) -> None:
    """Check that a field's default fits its type, and that no value is nested too deeply. Raises ValueError."""
    value = None if field.default is None else field.default.value
    check_depth([value, *field.properties.values()], VALUE_DEPTH_MAX + 1)
    if field.type.kind in ("float", "double") and (value != value or (isinstance(value, str) and JAVA_DOUBLE.fullmatch(value))):
        return  # JSON has no other way to write NaN and the infinities
    try:
        is_valid = field.default is None or defaults.is_valid(field.type, value)
    except TooMuchWork:
        raise AvroError(f"the check of the defaults needs more than {STEPS_MAX} steps") from None
    if not is_valid:
        raise AvroError(f"Invalid default for field {field.name}: {repr(value)[:100]} is not a {field.type.full_name}")


class _Defaults:
    """A validator of default values that checks each part of a value once for each type.

    With unions, the work could otherwise double at each level.
    """

    def __init__(self) -> None:
        self._results: dict[tuple[int, int], bool] = {}
        self._effort = Effort(STEPS_MAX)

    def is_valid(self, schema: AvroType, value: Any) -> bool:
        key = id(schema), id(value)
        self._effort.spend(1)
        if key not in self._results:
            self._effort.spend(len(schema.fields))
            self._results[key] = self._fits(schema, value)
        return self._results[key]

    def _fits(self, schema: AvroType, value: Any) -> bool:
        """Return whether the JSON value can be a default of this type. For a union, any branch will do (Avro 1.12)."""
        match schema.kind:
            case "null":
                return value is None
            case "boolean":
                return isinstance(value, bool)
            case "int":
                return _is_integer(value, INT_MAX)
            case "long":
                return _is_integer(value, LONG_MAX)
            case "float" | "double":
                return isinstance(value, int | float) and not isinstance(value, bool) and value == value
            case "array":
                return isinstance(value, list) and all(self.is_valid(schema.inner[0], item) for item in value)
            case "map":
                return isinstance(value, dict) and all(self.is_valid(schema.inner[0], item) for item in value.values())
            case "union":
                return any(self.is_valid(branch, value) for branch in schema.inner)
            case "record" | "error":
                return isinstance(value, dict) and all(
                    self.is_valid(field.type, value[field.name]) if field.name in value else field.default is not None
                    for field in schema.fields
                )
        return isinstance(value, str)  # bytes, string, enum, fixed


def _is_integer(value: Any, highest: int) -> bool:
    return isinstance(value, int) and not isinstance(value, bool) and -highest - 1 <= value <= highest
