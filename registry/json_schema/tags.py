"""Tags of objects and of their properties. A path leads to them by kinds and names: `object.address.object.street`.

Branches of `oneOf` and the like have numbers, in the order of the text: `oneof.0.object.name`.
"""

from collections.abc import Iterator
from typing import Any

from ..tagging import FIELD, RECORD, TAGS, Tagged, Tags, TagTarget, changed, tags_of
from .documents import by_name

BRANCHES = {"oneOf": "oneof", "anyOf": "anyof", "allOf": "allof"}
PARTS = {"items": "array", "not": "not", "if": "conditional.if", "then": "conditional.then", "else": "conditional.else"}


def tagged_places(schema: Any) -> list[Tagged]:
    """Return the objects and properties of the schema that have tags, each with its tags."""
    return [Tagged(place, tuple(tags)) for place, node in _places(schema, "") if (tags := tags_of(node))]


def change_tags(schema: Any, added: Tags, removed: Tags) -> None:
    """Add and remove tags by modifying the schema. Raises ValueError for a path that does not exist."""
    nodes = dict(_places(schema, ""))
    for place in dict.fromkeys((*added, *removed)):
        if place not in nodes:
            raise ValueError(f"No matching path '{place.path}' found in the schema")
        tags = changed(tags_of(nodes[place]), place, added, removed)
        nodes[place].pop(TAGS, None)
        nodes[place] |= {TAGS: tags} if tags else {}


def _places(schema: Any, scope: str, *, is_property: bool = False) -> Iterator[tuple[TagTarget, dict[str, Any]]]:
    """Yield each object and property that can have tags, with its schema.

    An object that is the value of a property has the tags of the property.
    """
    if not isinstance(schema, dict):
        return
    for key, name in BRANCHES.items():
        for index, branch in enumerate(schema[key] if isinstance(schema.get(key), list) else ()):
            yield from _places(branch, f"{scope}{name}.{index}.")
    for key, name in PARTS.items():
        yield from _places(schema.get(key), f"{scope}{name}.")
    own = f"{scope}object"
    if not is_property and (schema.get("type") == "object" or "properties" in schema):
        yield TagTarget(own, RECORD), schema
    for name, value in by_name(schema, "properties").items():
        if isinstance(value, dict):
            yield TagTarget(f"{own}.{name}", FIELD), value
            yield from _places(value, f"{own}.{name}.", is_property=True)
    for key in ("definitions", "$defs"):
        for name, value in by_name(schema, key).items():
            yield from _places(value, f"{own}.{key}.{name}.")
