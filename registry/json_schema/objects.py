"""Compatibility of the properties of objects in JSON Schemas.

A content model is open if `additionalProperties` accepts everything, which is the default. A new property in such a schema is
incompatible, because earlier documents can have it with another type.
"""

import re
from collections.abc import Callable, Iterator
from functools import lru_cache

from ..parsed import Incompatibility
from .patterns import PATTERNS_MAX, regex_of
from .reasons import below, different
from .shapes import ANYTHING, Shape, direct

Compare = Callable[[Shape, Shape, str], list[Incompatibility]]
PREFIX = re.compile(r"\^((?:[\w-](?![?*{]))*+)[^|]*+")  # the characters with which each name of a pattern begins


def object_changes(compare: Compare, reader: Shape, writer: Shape, place: str, *, is_lenient: bool) -> Iterator[Incompatibility]:
    """Yield the reasons why the reader rejects some objects that the writer accepts."""
    accepted, given = reader.named("properties"), writer.named("properties")
    for name in dict.fromkeys((*accepted, *given)):
        yield from _property_changes(compare, reader, writer, name, below(place, "properties", name))
    yield from _other_changes(compare, reader, writer, place)
    for name in sorted(reader.values.get("required", frozenset()) - writer.values.get("required", frozenset())):
        if not (is_lenient and (name not in accepted or accepted[name].has_default or direct(accepted[name]).has_default)):
            is_new = name in accepted and name not in given
            kind = "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL" if is_new else "REQUIRED_ATTRIBUTE_ADDED"
            yield different(kind, below(place, "properties" if is_new else "required", name), "it is required now")
    yield from _dependency_changes(compare, reader, writer, place)


def _property_changes(compare: Compare, reader: Shape, writer: Shape, name: str, place: str) -> Iterator[Incompatibility]:
    """Yield the incompatibilities of one named property.

    Each schema that the reader can apply to this property must follow from one that the writer applies.
    """
    matching, unknown = _matching(reader, name)
    given, given_unknown = _matching(writer, name)
    demands = [(schema, given) for schema in matching or [reader.one("additionalProperties")]]
    demands += [
        (schema, [*given, given_unknown[pattern]] if pattern in given_unknown else given) for pattern, schema in unknown.items()
    ]
    for demanded, certain in demands:
        failures = list[Incompatibility]()
        if not certain:  # any of these can be the one that applies
            others = [schema for pattern, schema in given_unknown.items() if matching or pattern not in unknown]
            for schema in (writer.one("additionalProperties"), *others):
                failures = failures or compare(demanded, schema, place)
        for schema in certain:
            reasons = compare(demanded, schema, place)
            failures = failures or reasons
            if not reasons:
                failures = []
                break
        if not failures:
            continue
        if name not in writer.named("properties"):
            yield different(_added(reader, writer, name), place, "documents can have it already")
        elif name not in reader.named("properties"):
            yield different(_removed(reader), place, "documents can have it")
        else:
            yield from failures


def _other_changes(compare: Compare, reader: Shape, writer: Shape, place: str) -> Iterator[Incompatibility]:
    """Yield the incompatibilities in `patternProperties`, `additionalProperties` and `propertyNames`."""
    accepted, given = reader.named("patternProperties"), writer.named("patternProperties")
    reader_additional, writer_additional = reader.one("additionalProperties"), writer.one("additionalProperties")
    path = below(place, "patternProperties")
    for pattern, demanded in accepted.items():
        if pattern in given:
            yield from compare(demanded, given[pattern], path)
            continue
        for schema in (
            writer_additional,
            *(shape for writer_pattern, shape in given.items() if _can_overlap(pattern, writer_pattern)),
        ):
            yield from compare(demanded, schema, path)
    for pattern in (pattern for pattern in given if pattern not in accepted):
        yield from compare(reader_additional, given[pattern], path)
    path = below(place, "additionalProperties")
    if reasons := compare(reader_additional, writer_additional, path):
        if reader_additional.accepts_nothing:
            yield different("ADDITIONAL_PROPERTIES_REMOVED", path, "documents can have others")
        elif writer_additional.accepts_all:
            yield different("ADDITIONAL_PROPERTIES_NARROWED", path, "documents can have others of any type")
        else:
            yield from reasons
    names = writer.one("propertyNames")
    if "propertyNames" in reader.inner and compare(reader.one("propertyNames"), names, place):
        texts = Shape(names.values | {"type": names.values.get("type", {"string"}) & frozenset({"string"})}, names.inner)
        yield from compare(reader.one("propertyNames"), texts, below(place, "propertyNames"))


def _dependency_changes(compare: Compare, reader: Shape, writer: Shape, place: str) -> Iterator[Incompatibility]:
    """Yield the incompatibilities in `dependentRequired` and `dependentSchemas`."""
    given = writer.values.get("dependentRequired", {})
    for name, needed in reader.values.get("dependentRequired", {}).items():
        if needed - given.get(name, frozenset()) - writer.values.get("required", frozenset()):
            kind, detail = ("EXTENDED", "more") if name in given else ("ADDED", "other")
            yield different(f"DEPENDENCY_ARRAY_{kind}", below(place, "dependencies", name), f"it needs {detail} properties")
    for name, demanded in reader.named("dependentSchemas").items():
        where = below(place, "dependencies", name)
        old = writer.named("dependentSchemas").get(name)
        if old is not None:
            yield from compare(demanded, old, where)
        elif compare(demanded, ANYTHING, where):
            yield different("DEPENDENCY_SCHEMA_ADDED", where, "it demands more of the document")


def certain_schemas(shape: Shape, name: str) -> list[Shape]:
    """Return the schemas that certainly apply to a property of this name."""
    matching, unknown = _matching(shape, name)
    return matching if matching or unknown else [shape.one("additionalProperties")]


def _matching(shape: Shape, name: str) -> tuple[list[Shape], dict[str, Shape]]:
    """Return the schemas that match a property's name, and, by pattern, those whose patterns RE2 cannot evaluate."""
    matching = [shape.inner["properties"][name]] if name in shape.named("properties") else []
    unknown = {}
    for pattern, schema in shape.named("patternProperties").items():
        regex = regex_of(pattern)
        if regex is None:
            unknown[pattern] = schema
        elif regex.search(name.encode(errors="surrogatepass")):
            matching.append(schema)
    return matching, unknown


def _can_overlap(pattern: str, other_pattern: str) -> bool:
    """Return whether one name might match both patterns, judging only by their literal prefixes."""
    first, second = _prefix(pattern), _prefix(other_pattern)
    return first.startswith(second) or second.startswith(first)


@lru_cache(maxsize=PATTERNS_MAX)
def _prefix(pattern: str) -> str:
    """Return the literal text with which every match of an anchored pattern begins; empty if it is unknown."""
    return match[1] if (match := PREFIX.fullmatch(pattern)) else ""


def _added(reader: Shape, writer: Shape, name: str) -> str:
    """Return the kind of incompatibility for a property that only the reader declares."""
    if not writer.one("additionalProperties").accepts_all:
        return "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"
    is_required = name in reader.values.get("required", ())
    return f"{'REQUIRED' if is_required else 'OPTIONAL'}_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"


def _removed(reader: Shape) -> str:
    """Return the kind of incompatibility for a property that only the writer declares."""
    if reader.one("additionalProperties").accepts_nothing and not reader.named("patternProperties"):
        return "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"
    return "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"
