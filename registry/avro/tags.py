"""Tags of records and of their fields."""

from collections.abc import Iterator

from ..tagging import FIELD, RECORD, TAGS, Tagged, Tags, TagTarget, changed, tags_of
from .types import AvroError, Field, Type


def tagged_places(schema: Type) -> list[Tagged]:
    """Return the records and fields of the schema that have tags, each with its tags."""
    found = []
    for record in _records(schema):
        if tags := tags_of(record.properties):
            found.append(Tagged(TagTarget(record.full_name, RECORD), tuple(tags)))
        for field in record.fields:
            if tags := tags_of(field.properties):
                found.append(Tagged(TagTarget(f"{record.full_name}.{field.name}", FIELD), tuple(tags)))
    return found


def change_tags(schema: Type, elsewhere: frozenset[str], added: Tags, removed: Tags) -> None:
    """Add and remove tags by modifying the schema.

    Types named in `elsewhere` belong to other schemas, and are not changed. Raises AvroError for a path that does not exist.
    """
    for place in dict.fromkeys((*added, *removed)):
        found = next((_at(record, place) for record in _records(schema, elsewhere) if _at(record, place) is not None), None)
        if found is None:
            raise AvroError(f"No matching path '{place.path}' found in the schema")
        properties = {name: value for name, value in found.properties.items() if name != TAGS}
        tags = changed(tags_of(found.properties), place, added, removed)
        found.properties = properties | ({TAGS: tags} if tags else {})


def _at(record: Type, place: TagTarget) -> Type | Field | None:
    """Return the record, or its field, if the tag target names it; otherwise None.

    A path without a namespace matches a record of any namespace.
    """
    path, _, name = place.path.rpartition(".") if place.kind == FIELD else (place.path, "", "")
    if record.name is None or path not in (record.name.full, record.name.simple):
        return None
    return next((field for field in record.fields if field.name == name), None) if name else record


def _records(schema: Type, elsewhere: frozenset[str] = frozenset()) -> Iterator[Type]:
    """Yield each record of the schema once, the outer ones first. Types named in `elsewhere` are skipped."""
    seen, left = set[int](), [schema]
    while left:
        found = left.pop()
        if id(found) in seen or found.full_name in elsewhere:
            continue
        seen.add(id(found))
        if found.is_record:
            yield found
        left.extend(reversed([*(field.type for field in found.fields), *found.inner]))
