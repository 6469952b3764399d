"""Building blocks that describe a value in Kafka's compact form once, for both encoding and decoding."""

from collections.abc import Callable, Mapping
from struct import Struct
from typing import Any, NamedTuple

from msgspec.structs import astuple

from quorumlog.wire.cursor import Cursor
from quorumlog.wire.encoding import NULL_STRUCT, PRESENT_STRUCT, count, nullable_text, tagged_fields, text


class Layout(NamedTuple):
    encode: Callable[[Any], bytes]
    decode: Callable[[Cursor], Any]


def _number(letter: str) -> Layout:
    packer = Struct(f">{letter}")
    return Layout(packer.pack, lambda cursor: cursor.unpack(packer, "number")[0])


INT8, INT16, UINT16, INT32, INT64 = map(_number, "bhHiq")
TEXT = Layout(lambda value: text(value, flexible=True), lambda cursor: cursor.required_text(flexible=True, name="text"))
NULLABLE_TEXT = Layout(
    lambda value: nullable_text(value, flexible=True), lambda cursor: cursor.nullable_text(flexible=True, name="text")
)


def array(item: Layout) -> Layout:
    """Return the layout of a tuple of items. A null array is read as an empty one."""

    def decode(cursor: Cursor) -> tuple[Any, ...]:
        length = max(0, cursor.length(flexible=True, name="array"))
        return cursor.items(cursor.claim_items(length, 1, "array"), item.decode)

    return Layout(lambda items: count(len(items), flexible=True) + b"".join(map(item.encode, items)), decode)


def nullable(inner: Layout) -> Layout:
    """Return the layout of a struct that may be None."""
    return Layout(
        lambda value: NULL_STRUCT if value is None else PRESENT_STRUCT + inner.encode(value),
        lambda cursor: None if cursor.int8("struct") < 0 else inner.decode(cursor),
    )


def struct(*fields: Layout, tags: Mapping[int, tuple[Layout, Any]] | None = None) -> Layout:
    """Return the layout of a tuple that has a value for each field, and then one for each tag.

    `tags` has the layout and the default of each tag, in ascending order. Defaults are not written, and unknown tags are skipped.
    """
    known = tags or {}

    def encode(values: tuple[Any, ...]) -> bytes:
        plain = [field.encode(value) for field, value in zip(fields, values, strict=False)]
        tagged = [
            (tag, layout.encode(value))
            for (tag, (layout, default)), value in zip(known.items(), values[len(fields) :], strict=True)
            if value != default
        ]
        return b"".join(plain) + tagged_fields(tagged)

    def decode(cursor: Cursor) -> tuple[Any, ...]:
        plain = [field.decode(cursor) for field in fields]
        tagged = {tag: default for tag, (_, default) in known.items()}
        for tag in cursor.tags():
            if tag in known:
                tagged[tag] = known[tag][0].decode(cursor)
            else:
                cursor.position = cursor.end
        return (*plain, *tagged.values())

    return Layout(encode, decode)


def converted(fields: Layout, build: Callable[..., Any], split: Callable[[Any], tuple[Any, ...]] = astuple) -> Layout:
    """Return the layout of an object that `build` makes of the values of a struct, and `split` turns back into them."""
    return Layout(lambda value: fields.encode(split(value)), lambda cursor: build(*fields.decode(cursor)))
