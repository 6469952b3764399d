"""Compatibility of Protobuf schemas: whether data of one, the writer, can be read with another, the reader.

Only numbers and types of fields are in the data. So fields can be added, removed and renamed, but a type can change only to one
with the same encoding. A field may enter a `oneof` only alone: of several that were set, one would be lost.
"""

from collections import defaultdict, deque
from collections.abc import Iterator, Mapping
from dataclasses import replace

from google.protobuf.descriptor import Descriptor, FieldDescriptor, FileDescriptor, OneofDescriptor
from google.protobuf.descriptor_pb2 import FieldDescriptorProto

from ..parsed import Incompatibility

ENCODINGS = {
    FieldDescriptor.TYPE_INT32: "integer", FieldDescriptor.TYPE_INT64: "integer", FieldDescriptor.TYPE_UINT32: "integer",
    FieldDescriptor.TYPE_UINT64: "integer", FieldDescriptor.TYPE_BOOL: "integer", FieldDescriptor.TYPE_ENUM: "integer",
    FieldDescriptor.TYPE_SINT32: "signed", FieldDescriptor.TYPE_SINT64: "signed",
    FieldDescriptor.TYPE_FIXED32: "fixed 32", FieldDescriptor.TYPE_SFIXED32: "fixed 32",
    FieldDescriptor.TYPE_FIXED64: "fixed 64", FieldDescriptor.TYPE_SFIXED64: "fixed 64",
    FieldDescriptor.TYPE_FLOAT: "float", FieldDescriptor.TYPE_DOUBLE: "double",
    FieldDescriptor.TYPE_STRING: "bytes", FieldDescriptor.TYPE_BYTES: "bytes",
    FieldDescriptor.TYPE_MESSAGE: "message", FieldDescriptor.TYPE_GROUP: "group",
}  # fmt: skip
TYPE_NAMES: dict[int, str] = {number: name.removeprefix("TYPE_").lower() for name, number in FieldDescriptorProto.Type.items()}
PACKED = frozenset({"integer", "signed", "fixed 32", "fixed 64", "float", "double"})  # a list is one field in the data


def incompatibilities(reader: FileDescriptor, writer: FileDescriptor, *, is_lenient: bool = False) -> list[Incompatibility]:
    """Return the reasons why the reader cannot read some data of the writer; empty if there are none.

    A lenient comparison makes Confluent's exception: a field may become required.
    """
    return list(_Comparison(is_lenient=is_lenient).files(reader, writer))


class _Comparison:
    """One compatibility check of two Protobuf files. Each method yields the incompatibilities of the part that it names."""

    def __init__(self, *, is_lenient: bool) -> None:
        self._is_lenient = is_lenient
        self._seen = set[tuple[str, str]]()
        self._used = deque[tuple[Descriptor, Descriptor]]()  # types of fields: their chain can be too long for a recursion

    def files(self, reader: FileDescriptor, writer: FileDescriptor) -> Iterator[Incompatibility]:
        if reader.package != writer.package:
            yield _different("PACKAGE_CHANGED", "#/", f"{writer.package} is now {reader.package}")
        yield from self._messages(reader.message_types_by_name, writer.message_types_by_name, "#")
        while self._used:
            new, old = self._used.popleft()
            yield from self._message(new, old, f"#/{_name(new).replace('.', '/')}")

    def _messages(
        self, reader: Mapping[str, Descriptor], writer: Mapping[str, Descriptor], place: str
    ) -> Iterator[Incompatibility]:
        for name, old in writer.items():
            if old.GetOptions().map_entry:
                continue  # compared as the type of its field
            if name not in reader:
                yield _different("MESSAGE_REMOVED", f"{place}/{name}", "the message is missing")
            else:
                yield from self._message(reader[name], old, f"{place}/{name}")

    def _message(self, reader: Descriptor, writer: Descriptor, place: str) -> Iterator[Incompatibility]:
        """Yield the incompatibilities of two messages. Each pair is compared once, because messages can contain themselves."""
        pair = reader.full_name, writer.full_name
        if pair in self._seen:
            return
        self._seen.add(pair)
        yield from self._messages(reader.nested_types_by_name, writer.nested_types_by_name, place)
        yield from self._fields(reader, writer, place)
        for oneof in reader.oneofs:
            if not _is_synthetic(oneof):
                yield from _entered(oneof, writer, f"{place}/{oneof.name}")

    def _fields(self, reader: Descriptor, writer: Descriptor, place: str) -> Iterator[Incompatibility]:
        new = reader.fields_by_number
        old = writer.fields_by_number
        for number, field in old.items():
            if number in new:
                yield from self._field(new[number], field, f"{place}/{number}")
            elif field.is_required:
                yield _different("REQUIRED_FIELD_REMOVED", f"{place}/{number}", f"{field.name} is missing")
            elif (oneof := _oneof(field)) is not None:
                yield _different("ONEOF_FIELD_REMOVED", f"{place}/{oneof.name}/{number}", f"{field.name} is missing")
        for number, field in new.items():
            if field.is_required and (number not in old or not (self._is_lenient or old[number].is_required)):
                yield _different("REQUIRED_FIELD_ADDED", f"{place}/{number}", f"{field.name} is required")

    def _field(self, reader: FieldDescriptor, writer: FieldDescriptor, place: str) -> Iterator[Incompatibility]:
        new = ENCODINGS[reader.type]
        old = ENCODINGS[writer.type]
        if new != old:
            is_scalar = reader.message_type is None and writer.message_type is None
            kind = "FIELD_SCALAR_KIND_CHANGED" if is_scalar else "FIELD_KIND_CHANGED"
            types = _type_name(reader), _type_name(writer)
            yield replace(_different(kind, place, f"{types[1]} is now {types[0]}"), field=reader.name, types=types)
        elif reader.message_type is not None and writer.message_type is not None:
            yield from self._type(reader.message_type, writer.message_type, place)
        elif reader.is_repeated != writer.is_repeated and new in PACKED:
            yield _different("FIELD_NUMERIC_LABEL_CHANGED", place, "a number is now a list, or a list a number")

    def _type(self, reader: Descriptor, writer: Descriptor, place: str) -> Iterator[Incompatibility]:
        """Compare the message types of a field by name, and queue their contents for comparison.

        Packages are ignored, because imported types can be in another one.
        """
        if reader.GetOptions().map_entry and writer.GetOptions().map_entry:
            yield from self._fields(reader, writer, place)
        elif _name(reader) != _name(writer):
            yield _different("FIELD_NAMED_TYPE_CHANGED", place, f"{writer.full_name} is now {reader.full_name}")
        else:
            self._used.append((reader, writer))


def _entered(oneof: OneofDescriptor, writer: Descriptor, place: str) -> Iterator[Incompatibility]:
    """Yield an incompatibility if the reader's `oneof` has fields that the writer could set together."""
    by_old_oneof = defaultdict[str, list[str]](list)
    for field in oneof.fields:
        old = writer.fields_by_number.get(field.number)
        if old is not None:
            old_oneof = _oneof(old)
            by_old_oneof["" if old_oneof is None else old_oneof.name].append(field.name)
    if len(by_old_oneof) > 1:
        yield _different("FIELD_MOVED_TO_EXISTING_ONEOF", place, "its fields could be set together")
    elif len(by_old_oneof[""]) > 1:
        yield _different("MULTIPLE_FIELDS_MOVED_TO_ONEOF", place, f"{', '.join(by_old_oneof[''])} could be set together")


def _type_name(field: FieldDescriptor) -> str:
    """Return the type of a field as a schema writes it, such as int32 or shop.Order."""
    named = field.message_type or field.enum_type
    return str(named.full_name) if named else TYPE_NAMES[field.type]


def _oneof(field: FieldDescriptor) -> OneofDescriptor | None:
    oneof = field.containing_oneof
    return None if oneof is None or _is_synthetic(oneof) else oneof


def _is_synthetic(oneof: OneofDescriptor) -> bool:
    """Return whether this is the `oneof` that proto3 generates for an optional field."""
    return len(oneof.fields) == 1 and oneof.name.lstrip("X") == f"_{oneof.fields[0].name.removeprefix('_')}"


def _name(message: Descriptor) -> str:
    """Return the full name of a message without its package."""
    package = message.file.package
    return message.full_name.removeprefix(f"{package}.") if package else message.full_name


def _different(kind: str, place: str, detail: str) -> Incompatibility:
    description = "The {reader} schema cannot read data of the {writer} schema at path '{place}': {detail}"
    return Incompatibility(kind, place, description, detail)
