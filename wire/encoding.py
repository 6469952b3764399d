"""Encoders compiled from the message tables: a closure for each field, made once for each version of a message.

    compile_encoder(api_key, version, direction) -> encode(body, write)

`write` is called with each piece of the encoded bytes, in order.
"""

import struct
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache
from itertools import groupby
from operator import itemgetter
from typing import Any
from uuid import UUID

from quorumlog.wire.cursor import INT16, INT32, TEXT_BYTES_MAX
from quorumlog.wire.schema import FIXED_FORMATS, STRUCT, FieldSchema, MessageDirection, StructSchema, all_fields, message_schema

Body = Mapping[str, Any]
Write = Callable[[bytes], None]
Encode = Callable[[Any, Write], None]

NO_TAGS = b"\x00"
NULL_STRUCT = b"\xff"
PRESENT_STRUCT = b"\x01"
UTF_8_BYTES_MAX = 4  # of one character
ERROR_MESSAGE = "error_message"
SHORT_VARINTS = [bytes([value]) for value in range(128)]


class EncodeError(ValueError):
    """A body that does not fit the schema of its message. This indicates a bug in the caller."""


class CachedArray[T](Sequence[T]):
    """An array of structs that is encoded only once, and so belongs to one field of one version of a message.

    Only the bytes are kept. `build` must always return the same `length` structs, and may be called in another thread.
    """

    __slots__ = ("_build", "_length", "encoded")

    def __init__(self, length: int, build: Callable[[], list[T]]) -> None:
        self._length = length
        self._build = build
        self.encoded: bytes | None = None

    def __len__(self) -> int:
        return self._length

    def __iter__(self) -> Iterator[T]:
        return iter(self._build())

    def __getitem__(self, index: Any) -> Any:
        return self._build()[index]


@cache
def compile_encoder(api_key: int, version: int, direction: MessageDirection) -> Callable[[Body, Write], None]:
    """Build the function that encodes one version of a request or response. Raises KeyError for an unknown version."""
    return _Compiler(api_key, direction).struct(message_schema(api_key, version, direction), path=())


def unsigned_varint(value: int) -> bytes:
    if value < 128:
        return SHORT_VARINTS[value]
    encoded = bytearray()
    while value >= 128:
        encoded.append(value & 0x7F | 0x80)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)


def count(items: int, *, flexible: bool) -> bytes:
    """Encode the item count of an array, or the length of a byte string. -1 means null."""
    return unsigned_varint(items + 1) if flexible else INT32.pack(items)


def text(value: str, *, flexible: bool) -> bytes:
    """Encode a string as its length and its UTF-8 bytes. Raises EncodeError if it is too long."""
    encoded = value.encode()
    if len(encoded) > TEXT_BYTES_MAX:
        raise EncodeError(f"the text has {len(encoded)} bytes, allowed are {TEXT_BYTES_MAX}")
    return (unsigned_varint(len(encoded) + 1) if flexible else INT16.pack(len(encoded))) + encoded


def nullable_text(value: str | None, *, flexible: bool) -> bytes:
    if value is None:
        return SHORT_VARINTS[0] if flexible else INT16.pack(-1)
    return text(value, flexible=flexible)


def nullable_error_message(value: str | None, *, flexible: bool) -> bytes:
    """Encode a nullable error message, truncated if it is too long. It may quote a name that already has the maximum length."""
    if value is not None and len(value) * UTF_8_BYTES_MAX > TEXT_BYTES_MAX:
        value = value.encode()[:TEXT_BYTES_MAX].decode("utf-8", "ignore")
    return nullable_text(value, flexible=flexible)


def tagged_fields(fields: Sequence[tuple[int, bytes]]) -> bytes:
    """Encode the tagged fields that end a flexible struct. `fields` are (tag, encoded value), in ascending order of tags."""
    pieces = [unsigned_varint(len(fields))]
    for tag, value in fields:
        pieces += (unsigned_varint(tag), unsigned_varint(len(value)), value)
    return b"".join(pieces)


class _Compiler:
    """Builds the encoders for the structs and fields of one message."""

    def __init__(self, api_key: int, direction: MessageDirection) -> None:
        self._api_key = api_key
        self._direction = direction

    def struct(self, schema: StructSchema, path: tuple[str, ...]) -> Callable[[Body, Write], None]:
        """Build the encoder of the struct at `path`, which is the sequence of field names from the message down to it."""
        field_names = frozenset(field.name for field in all_fields(self._api_key, self._direction, path))
        steps = self._steps(schema, path)

        def encode(body: Body, write: Write) -> None:
            if not body.keys() <= field_names:
                # A field of another version is dropped, but a field that no version has is a bug.
                raise EncodeError(f"{schema.name} has no field {', '.join(sorted(body.keys() - field_names))}")
            for step in steps:
                step(body, write)

        return encode

    def _steps(self, schema: StructSchema, path: tuple[str, ...]) -> list[Encode]:
        steps: list[Encode] = []
        for is_fixed, fields in groupby(schema.untagged, lambda field: field.kind in FIXED_FORMATS and not field.is_array):
            if is_fixed:
                steps.append(_run(list(fields)))
            else:
                steps += [_field_step(field, self._value(field, schema.is_flexible, path)) for field in fields]
        if schema.is_flexible:
            steps.append(self._tagged(schema, path))
        return steps

    def _tagged(self, schema: StructSchema, path: tuple[str, ...]) -> Encode:
        if not schema.tagged:
            return lambda body, write: write(NO_TAGS)
        encoders = [(field, self._value(field, True, path)) for field in schema.tagged]
        # A field that holds its default is not written.
        plan = [(field.name, field.tag or 0, encode, _encoded(encode, _default_of(field))) for field, encode in encoders]

        def step(body: Body, write: Write) -> None:
            encoded_fields: list[tuple[int, bytes]] = []
            for name, tag, encode, default in plan:
                if name in body and (value := _encoded(encode, body[name])) != default:
                    encoded_fields.append((tag, value))
            write(tagged_fields(encoded_fields))

        return step

    def _value(self, field: FieldSchema, flexible: bool, path: tuple[str, ...]) -> Encode:
        if field.items is not None:
            encode_item = self.struct(field.items, (*path, field.name))
            if field.is_array:
                return _array(field, flexible, encode_item)
            return _nullable_struct(encode_item) if field.is_nullable else encode_item
        if not field.is_array:
            return _scalar(field, flexible)
        if field.kind in FIXED_FORMATS:
            return _fixed_items(field, flexible)
        return _array(field, flexible, _uuid if field.kind == "uuid" else _string(field.name, flexible, nullable=False))


def _default_of(field: FieldSchema) -> Any:
    """Return the value to encode for a missing field. A non-nullable struct is encoded from its own defaults."""
    return {} if field.kind == STRUCT and not field.is_array and not field.is_nullable else field.default


def _encoded(encode: Encode, value: Any) -> bytes:
    pieces: list[bytes] = []
    encode(value, pieces.append)
    return b"".join(pieces)


def _run(fields: list[FieldSchema]) -> Encode:
    """Build an encoder that packs adjacent fixed-width fields with a single call."""
    pack = struct.Struct(">" + "".join(FIXED_FORMATS[field.kind] for field in fields)).pack
    defaults = [(field.name, field.default) for field in fields]
    if len(fields) == 1:
        ((name, default),) = defaults
        return lambda body, write: write(pack(body.get(name, default)))
    values_of = itemgetter(*(field.name for field in fields))

    def step(body: Body, write: Write) -> None:
        try:
            values = values_of(body)
        except KeyError:
            values = tuple([body.get(name, default) for name, default in defaults])
        write(pack(*values))

    return step


def _field_step(field: FieldSchema, encode: Encode) -> Encode:
    name, default = field.name, _default_of(field)
    return lambda body, write: encode(body.get(name, default), write)


def _scalar(field: FieldSchema, flexible: bool) -> Encode:
    match field.kind:
        case "string":
            return _string(field.name, flexible, nullable=field.is_nullable)
        case "bytes" | "records":
            return _blob(field, flexible)
        case "uuid":
            return _uuid
        case kind:
            pack = struct.Struct(">" + FIXED_FORMATS[kind]).pack
            return lambda value, write: write(pack(value))


def _string(name: str, flexible: bool, *, nullable: bool) -> Encode:
    if name == ERROR_MESSAGE:
        return lambda value, write: write(nullable_error_message(value, flexible=flexible))

    def encode(value: str | None, write: Write) -> None:
        if value is None:
            write(_checked_null(nullable_text(None, flexible=flexible), name, nullable))
        else:
            write(text(value, flexible=flexible))

    return encode


def _blob(field: FieldSchema, flexible: bool) -> Encode:
    name, nullable = field.name, field.is_nullable

    def encode(value: bytes | None, write: Write) -> None:
        if value is None:
            write(_checked_null(count(-1, flexible=flexible), name, nullable))
            return
        write(count(len(value), flexible=flexible))
        write(value)

    return encode


def _uuid(value: UUID, write: Write) -> None:
    write(value.bytes)


def _nullable_struct(encode_struct: Encode) -> Encode:
    """Build the encoder of a nullable struct, whose leading byte says whether it is present (KIP-893)."""

    def encode(value: Body | None, write: Write) -> None:
        if value is None:
            write(NULL_STRUCT)
            return
        write(PRESENT_STRUCT)
        encode_struct(value, write)

    return encode


def _array(field: FieldSchema, flexible: bool, encode_item: Encode) -> Encode:
    name, nullable = field.name, field.is_nullable

    def encode(items: Sequence[Any] | None, write: Write) -> None:
        if items is None:
            write(_checked_null(count(-1, flexible=flexible), name, nullable))
            return
        if type(items) is CachedArray:
            if items.encoded is None:
                items.encoded = _encoded(encode, list(items))
            write(items.encoded)
            return
        write(count(len(items), flexible=flexible))
        for item in items:
            encode_item(item, write)

    return encode


def _fixed_items(field: FieldSchema, flexible: bool) -> Encode:
    name, nullable, letter = field.name, field.is_nullable, FIXED_FORMATS[field.kind]

    def encode(items: Sequence[Any] | None, write: Write) -> None:
        if items is None:
            write(_checked_null(count(-1, flexible=flexible), name, nullable))
            return
        write(count(len(items), flexible=flexible))
        write(struct.pack(f">{len(items)}{letter}", *items))

    return encode


def _checked_null(encoded: bytes, name: str, nullable: bool) -> bytes:
    """Return `encoded`, the encoding of null, if the field is nullable. Raises EncodeError otherwise."""
    if not nullable:
        raise EncodeError(f"{name} may not be null in this version")
    return encoded
