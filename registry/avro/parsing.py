"""The parser of Avro schemas. It follows Avro's specification and, where that is silent, Avro's Java library.

Why no library: Avro's Python library keeps neither the order of properties nor the places of incompatibilities. Clients compare
both with those of Confluent's registry. The tests compare the decisions of this folder with those of that library.
"""

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from ..errors import TOO_DEEP
from .types import NAMED, PRIMITIVES, AvroError, AvroField, AvroType, Default, Name

COMMENT = re.compile(r'("(?:[^"\\]|\\.)*+"?)|//[^\n\r]*|/\*.*?(?:\*/|(\Z))', re.DOTALL)  # or a string, which has none
OF_TYPES = frozenset({"type", "name", "namespace", "doc", "fields", "items", "values", "symbols", "size", "aliases"})
OF_FIELDS = frozenset({"name", "type", "doc", "default", "order", "aliases"})
ORDERS = ("ascending", "descending", "ignore")
DEPTH_MAX = 100  # of types within types
NAMESPACES_MAX = 16_000_000  # characters in all full names: the normal text repeats a namespace in each

Names = dict[str, AvroType]


def parse(text: str, referenced: Iterable[str] = ()) -> tuple[AvroType, frozenset[str]]:
    """Parse a schema, and return it with the full names of the types that referenced schemas define. Raises AvroError.

    `referenced` are the texts of the schemas whose named types it may use, in order.
    """
    names = Names()
    sources = dict[str, Any]()
    for referenced_text in referenced:
        _Parser(names, sources).parse(referenced_text)
    elsewhere = frozenset(names)
    return _Parser(names, sources).parse(text), elsewhere


def loads(text: str) -> Any:
    """Parse JSON that may contain comments. Raises ValueError and RecursionError."""
    try:
        return json.loads(text)
    except json.JSONDecodeError:
        return json.loads(without_comments(text))


def without_comments(text: str) -> str:
    """Replace the comments in a JSON text with spaces, so that lines and columns stay the same."""
    return COMMENT.sub(lambda match: match[0] if match[1] or match[2] is not None else re.sub(r".", " ", match[0]), text)


class _Parser:
    def __init__(self, names: Names, sources: dict[str, Any]) -> None:
        """Start with the named types that are defined already. `sources` has their JSON definitions. Parsing extends both."""
        self._names = names
        self._sources = sources
        self._depth = self._characters = 0
        self._data: Any = None
        self._later: dict[str, tuple[Any, str]] | None = None  # all definitions of the text, with the namespaces around them

    def parse(self, text: str) -> AvroType:
        try:
            self._data = loads(text)
        except RecursionError:
            raise AvroError(f"not JSON: {TOO_DEEP}") from None
        except ValueError as error:
            raise AvroError(f"not JSON: {error}") from None
        return self._type(self._data, "")

    def _type(self, data: Any, namespace: str) -> AvroType:
        self._depth += 1
        if self._depth > DEPTH_MAX:
            raise AvroError(f"more than {DEPTH_MAX} types within each other")
        try:
            match data:
                case str():
                    return self._named(data, namespace)
                case list():
                    return self._union(data, namespace)
                case dict():
                    return self._complex(data, namespace)
            raise AvroError(f"not a type: {_shown(data)}")
        finally:
            self._depth -= 1

    def _named(self, text: str, namespace: str) -> AvroType:
        """Return the primitive or named type that a name refers to."""
        if text in PRIMITIVES:
            return AvroType(text)
        self._count(len(namespace))
        defined = self._names.get(_name(text, namespace).full) or self._names.get(text)
        if defined is not None:
            return defined
        if self._later is None:  # a type can be used before its definition
            self._later = dict(reversed(list(_definitions(self._data, ""))))
        later = self._later.get(_name(text, namespace).full) or self._later.get(text)
        if later is None:
            raise AvroError(f"Undefined schema: {text[:100]}")
        return self._type(*later)

    def _count(self, characters: int) -> None:
        """Count characters of namespaces, and raise AvroError if their total exceeds the limit."""
        self._characters += characters
        if self._characters > NAMESPACES_MAX:
            raise AvroError(f"the namespaces of its names have more than {NAMESPACES_MAX} characters together")

    def _union(self, branches: list[Any], namespace: str) -> AvroType:
        inner = tuple(self._type(branch, namespace) for branch in branches)
        seen = set[str]()
        for branch in inner:
            if branch.kind == "union":
                raise AvroError("a union must not contain a union")
            if branch.full_name in seen:
                raise AvroError(f"{branch.full_name} is twice in a union")
            seen.add(branch.full_name)
        return AvroType("union", inner=inner)

    def _complex(self, data: Mapping[str, Any], namespace: str) -> AvroType:
        """Parse a type that is written as a JSON object."""
        kind = _text(data, "type", "a type")
        properties = {key: value for key, value in data.items() if key not in OF_TYPES}
        if kind in PRIMITIVES:
            return AvroType(kind, properties=properties)
        if kind in NAMED:
            return self._definition(kind, data, namespace, properties)
        if kind in ("array", "map"):
            key = "items" if kind == "array" else "values"
            if key not in data:
                raise AvroError(f"the {kind} type needs the attribute {key!r}")
            return AvroType(kind, inner=(self._type(data[key], namespace),), properties=properties)
        return self._named(kind, namespace)

    def _definition(self, kind: str, data: Mapping[str, Any], namespace: str, properties: dict[str, Any]) -> AvroType:
        """Parse the definition of a record, an enum or a fixed, and register its name."""
        name = _name(_text(data, "name", f"the {kind}"), _namespace(data, namespace))
        self._count(len(name.namespace) * (1 + len(_texts(data, "aliases"))))
        if name.full in self._names:  # some programs repeat a definition instead of its name
            first = self._sources[name.full]
            if (
                data is not first
                and len({json.dumps(_undocumented(definition), sort_keys=True) for definition in (data, first)}) > 1
            ):
                raise AvroError(f"{name.full} is defined twice")
            return self._names[name.full]
        aliases = tuple(_name(alias, name.namespace) for alias in _texts(data, "aliases"))
        defined = AvroType(kind, name, _doc(data), aliases, properties=properties)
        self._names[name.full], self._sources[name.full] = defined, data  # before its fields, which may use it
        if defined.is_record:
            defined.fields = self._fields(data, name)
        elif kind == "enum":
            default = properties.pop("default", None)
            defined.symbols = _symbols(data, name)
            defined.default = default if isinstance(default, str) else None
            if defined.default is not None and defined.default not in defined.symbols:
                raise AvroError(f"the default {_shown(defined.default)} of the enum {name.full} is none of its symbols")
        else:
            size = data.get("size")
            if not isinstance(size, int) or isinstance(size, bool) or size < 0:
                raise AvroError(f"the fixed {name.full} has no valid size: {_shown(size)}")
            defined.size = size
        return defined

    def _fields(self, data: Mapping[str, Any], record: Name) -> tuple[AvroField, ...]:
        fields = data.get("fields")
        if not isinstance(fields, list):
            raise AvroError(f"the record {record.full} has no fields")
        parsed_fields = [self._field(field, record) for field in fields]
        seen = set[str]()
        for field in parsed_fields:
            if field.name in seen:
                raise AvroError(f"the record {record.full} has two fields {field.name}")
            seen.add(field.name)
        return tuple(parsed_fields)

    def _field(self, data: Any, record: Name) -> AvroField:
        if not isinstance(data, dict):
            raise AvroError(f"a field of {record.full} is no object: {_shown(data)}")
        name = _text(data, "name", f"a field of {record.full}")
        if "type" not in data:
            raise AvroError(f"the field {name} of {record.full} has no type")
        order = data.get("order", "ascending")
        if not isinstance(order, str) or order.lower() not in ORDERS:
            raise AvroError(f"the order of the field {name} of {record.full} is {_shown(order)}, not one of {', '.join(ORDERS)}")
        return AvroField(
            name,
            self._type(data["type"], record.namespace),
            _doc(data),
            Default(data["default"]) if "default" in data else None,
            order.lower(),
            tuple(_texts(data, "aliases")),
            {key: value for key, value in data.items() if key not in OF_FIELDS},
        )


def _definitions(data: Any, namespace: str) -> Iterator[tuple[str, tuple[Any, str]]]:
    """Yield the full name of each named type in the JSON, with its definition and the enclosing namespace."""
    if isinstance(data, list):
        for branch in data:
            yield from _definitions(branch, namespace)
    elif isinstance(data, dict) and data.get("type") in ("array", "map"):
        yield from _definitions(data.get("items" if data["type"] == "array" else "values"), namespace)
    elif isinstance(data, dict) and data.get("type") in tuple(NAMED) and isinstance(data.get("name"), str):
        name = _name(data["name"], _namespace(data, namespace))
        yield name.full, (data, namespace)
        for field in data["fields"] if data["type"] in ("record", "error") and isinstance(data.get("fields"), list) else ():
            yield from _definitions(field.get("type") if isinstance(field, dict) else None, name.namespace)


def _namespace(data: Mapping[str, Any], outer: str) -> str:
    declared = data.get("namespace")
    return declared if isinstance(declared, str) else outer


def _name(text: str, namespace: str) -> Name:
    """Return the name that `text` means within a namespace. A name with dots has its own namespace."""
    space, dot, simple = text.rpartition(".")
    return Name(simple, space if dot else namespace)


def _symbols(data: Mapping[str, Any], name: Name) -> tuple[str, ...]:
    if not isinstance(data.get("symbols"), list):
        raise AvroError(f"the enum {name.full} has no symbols")
    symbols = tuple(_texts(data, "symbols"))
    if len(set(symbols)) < len(symbols):
        raise AvroError(f"the enum {name.full} has a symbol twice")
    return symbols


def _text(data: Mapping[str, Any], key: str, of: str) -> str:
    """Return the string under `key`, or raise AvroError. `of` names the object in the message."""
    value = data.get(key)
    if not isinstance(value, str):
        raise AvroError(f"{of} has no {key}" if value is None else f"the {key} of {of} is no text: {_shown(value)}")
    return value


def _texts(data: Mapping[str, Any], key: str) -> list[str]:
    values = data.get(key, [])
    if not isinstance(values, list) or not all(isinstance(value, str) for value in values):
        raise AvroError(f"{key} must be a list of texts, not {_shown(values)}")
    return values


def _undocumented(value: Any) -> Any:
    """Return a copy of a JSON value without the keys `doc`, at any depth."""
    if isinstance(value, dict):
        return {key: _undocumented(member) for key, member in value.items() if key != "doc"}
    return [_undocumented(item) for item in value] if isinstance(value, list) else value


def _doc(data: Mapping[str, Any]) -> str | None:
    doc = data.get("doc")
    return doc if isinstance(doc, str) else None


def _shown(value: Any) -> str:
    text = json.dumps(value, ensure_ascii=False)
    return text if len(text) <= 100 else f"{text[:100]}…"
