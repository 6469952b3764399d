"""Tags of messages and of their fields: lists in options that Confluent defines."""

from collections.abc import Iterator
from typing import Any

from ..tagging import FIELD, RECORD, Tagged, Tags, TagTarget, changed
from .tree import Block, Field, File, Literal, Option, Word, kind_of, options_in

OPTIONS = {RECORD: "(confluent.message_meta)", FIELD: "(confluent.field_meta)"}
KEY = "tags"


def tagged_places(file: File) -> list[Tagged]:
    """Return the messages and fields of the file that have tags, each with its tags."""
    return [Tagged(place, tuple(tags)) for place, options in _places(file) if (tags := _tags(place, options))]


def change_tags(file: File, added: Tags, removed: Tags) -> None:
    """Add and remove tags by modifying the tree. Raises ValueError for a path that does not exist."""
    places = dict(_places(file))
    for place in dict.fromkeys((*added, *removed)):
        options = places.get(TagTarget(place.path.removeprefix("."), place.kind))
        if options is None:
            raise ValueError(f"No matching path '{place.path}' found in the schema")
        name, tags = OPTIONS[place.kind], changed(_tags(place, options), place, added, removed)
        fields = [
            field for option in options_in(options) if _name(option) == name for field in _fields(option) if field.name != KEY
        ]
        fields += [Option(KEY, [*tags])] if tags else []
        options[:] = [one for one in options if not isinstance(one, Option) or _name(one) not in (name, f"{name}.{KEY}")]
        if fields:
            options.insert(0, Option(name, Literal(fields)))


def _places(file: File) -> Iterator[tuple[TagTarget, list[Any]]]:
    """Yield each message and field that can have tags, with the list that contains its options.

    The options of a message are among its elements.
    """
    left = [("", element) for element in reversed(file.elements)]
    while left:
        scope, element = left.pop()
        if isinstance(element, Block) and element.kind == "message":
            own = f"{scope}{element.name}"
            yield TagTarget(own, RECORD), element.elements
            for inner in element.elements:
                for field in inner.elements if isinstance(inner, Block) and inner.kind == "oneof" else [inner]:
                    if isinstance(field, Field) and kind_of(field) != "group":
                        yield TagTarget(f"{own}.{field.name}", FIELD), field.options
            left.extend((f"{own}.", inner) for inner in reversed(element.elements))


def _tags(place: TagTarget, options: list[Any]) -> list[str]:
    """Return the tags in the options of a message or a field.

    They are written as `(confluent.field_meta) = { tags: ["PII"] }` or as `(confluent.field_meta).tags = "PII"`.
    """
    name, found = OPTIONS[place.kind], list[str]()
    for option in options_in(options):
        values = [option.value] if _name(option) == f"{name}.{KEY}" else []
        values += [field.value for field in _fields(option) if field.name == KEY] if _name(option) == name else []
        for value in values:
            found += [tag.text if isinstance(tag, Word) else str(tag) for tag in (value if isinstance(value, list) else [value])]
    return found


def _name(option: Option) -> str:
    return option.name.replace("(.", "(")


def _fields(option: Option) -> list[Option]:
    return option.value.fields if isinstance(option.value, Literal) else []
