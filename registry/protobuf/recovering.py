"""Converts a descriptor into a tree. Some clients register descriptors, which contain no source text.

The names of types are full and begin with a dot, so that two trees are equal if their schemas are.
"""

from collections.abc import Iterable
from typing import Any

from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    Edition,
    EnumDescriptorProto,
    FieldDescriptorProto,
    FileDescriptorProto,
)
from google.protobuf.descriptor_pool import DescriptorPool

from .defaults import default_value, string_of
from .describing import LABELS, VISIBILITIES
from .names import json_name, qualified_name
from .options import options_of
from .tree import (
    ENUM_MAX,
    NUMBER_MAX,
    Element,
    EnumValue,
    Import,
    Method,
    ProtoBlock,
    ProtoField,
    ProtoFile,
    ProtoOption,
    RangesStatement,
    Word,
)

LABEL_NAMES = {number: name for name, number in LABELS.items()}
VISIBILITY_NAMES = {number: name for name, number in VISIBILITIES.items()}


def tree_from_descriptor(file: FileDescriptorProto, pool: DescriptorPool | None = None) -> tuple[ProtoFile, list[str]]:
    """Convert a descriptor into a tree, and return it with the options that were left out because the pool lacks them.

    Raises ValueError and LookupError.
    """
    recovery = _Recovery(file.syntax or "proto2", pool)
    kinds = dict.fromkeys(file.weak_dependency, "weak") | dict.fromkeys(file.public_dependency, "public")
    imports = [Import(string_of(name), kinds.get(index, "")) for index, name in enumerate(file.dependency)]
    imports += [Import(string_of(name), "option") for name in getattr(file, "option_dependency", ())]
    edition = Edition.Name(file.edition).removeprefix("EDITION_") if file.syntax == "editions" else ""
    definitions = recovery.definitions(file, file.message_type, file.package)
    elements = [*recovery.options(file), *definitions, *map(recovery.service, file.service)]
    return ProtoFile(recovery.syntax, edition, file.package, imports, elements), recovery.unknown


class _Recovery:
    """The converter of one file's descriptor into elements of a tree. It collects undefined options in `unknown`."""

    def __init__(self, syntax: str, pool: DescriptorPool | None) -> None:
        self.syntax = syntax
        self._pool = pool
        self.unknown: list[str] = []

    def options(self, part: Any) -> list[ProtoOption]:
        return options_of(part.options, self._pool, self.unknown) if part.HasField("options") else []

    def definitions(self, parent: Any, messages: Iterable[DescriptorProto], scope: str) -> list[Element]:
        """Return the messages, enums and extensions of a file or a message.

        The messages of maps and groups are left out: they are written with their fields.
        """
        by_name = {message.name: message for message in messages}
        fields = (*parent.extension, *getattr(parent, "field", ()))
        groups = {_simple(field) for field in fields if self._is_group(field) and _is_within(field, scope)}
        return [
            *(
                ProtoBlock("message", message.name, self._message(message, scope), _visibility(message))
                for message in messages
                if not message.options.map_entry and message.name not in groups
            ),
            *map(self._enum, parent.enum_type),
            *(ProtoBlock("extend", field.extendee, [self._field(field, by_name, scope)]) for field in parent.extension),
        ]

    def _message(self, message: DescriptorProto, outer: str) -> list[Element]:
        scope = qualified_name(outer, message.name)
        nested = {nested_message.name: nested_message for nested_message in message.nested_type}
        oneofs = [ProtoBlock("oneof", oneof.name, [*self.options(oneof)]) for oneof in message.oneof_decl]
        elements: list[Element] = [*self.options(message)]
        begun = set[int]()
        for field in message.field:
            tree_field = self._field(field, nested, scope)
            if field.HasField("oneof_index") and not field.proto3_optional:
                elements += [] if field.oneof_index in begun else [oneofs[field.oneof_index]]
                begun.add(field.oneof_index)
                tree_field.label = ""
                oneofs[field.oneof_index].elements.append(tree_field)
            else:
                elements.append(tree_field)
        highest = ENUM_MAX - 1 if message.options.message_set_wire_format else NUMBER_MAX
        elements += self._reserved(
            [_range(number_range.start, number_range.end - 1, highest) for number_range in message.reserved_range], message
        )
        for number_range in message.extension_range:
            elements.append(
                RangesStatement(
                    "extensions", [_range(number_range.start, number_range.end - 1, highest)], options=self.options(number_range)
                )
            )
        return elements + self.definitions(message, message.nested_type, scope)

    def _field(self, field: FieldDescriptorProto, nested: dict[str, DescriptorProto], scope: str) -> ProtoField:
        label = LABEL_NAMES.get(field.label, "optional" if field.proto3_optional or self.syntax == "proto2" else "")
        tree_field = ProtoField(field.name, field.number, _type(field), label)
        if field.HasField("default_value"):
            tree_field.options.append(ProtoOption("default", default_value(field)))
        if field.HasField("json_name") and field.json_name != json_name(field.name):
            tree_field.options.append(ProtoOption("json_name", string_of(field.json_name)))
        tree_field.options += self.options(field)
        inner = nested.get(_simple(field)) if _is_within(field, scope) else None
        if inner is not None and inner.options.map_entry and label == "repeated":
            tree_field.label, (tree_field.key, tree_field.type) = "", map(_type, inner.field)
        elif inner is not None and self._is_group(field):
            tree_field.name, tree_field.type, tree_field.body = inner.name, "group", self._message(inner, scope)
        return tree_field

    def _is_group(self, field: FieldDescriptorProto) -> bool:
        return field.type == field.TYPE_GROUP and self.syntax == "proto2" and _simple(field).lower() == field.name

    def _enum(self, enum: EnumDescriptorProto) -> ProtoBlock:
        values = [EnumValue(value.name, value.number, self.options(value)) for value in enum.value]
        reserved = self._reserved(
            [_range(number_range.start, number_range.end, ENUM_MAX) for number_range in enum.reserved_range], enum
        )
        return ProtoBlock("enum", enum.name, [*self.options(enum), *values, *reserved], _visibility(enum))

    def _reserved(self, ranges: list[tuple[int, int | str | None]], part: Any) -> list[Element]:
        names = [
            Word(name) if self.syntax == "editions" and name.isidentifier() else name
            for name in map(string_of, part.reserved_name)
        ]
        return [
            statement
            for statement in (RangesStatement("reserved", ranges), RangesStatement("reserved", names=names))
            if statement.ranges or statement.names
        ]

    def service(self, service: Any) -> ProtoBlock:
        methods = [
            Method(
                method.name,
                method.input_type,
                method.output_type,
                method.client_streaming,
                method.server_streaming,
                self.options(method),
            )
            for method in service.method
        ]
        return ProtoBlock("service", service.name, [*self.options(service), *methods])


def _simple(field: FieldDescriptorProto) -> str:
    """Return the last part of the name of a field's type."""
    return field.type_name.rpartition(".")[2]


def _is_within(field: FieldDescriptorProto, scope: str) -> bool:
    """Return whether the field's type is defined directly in this scope. Some libraries write relative names."""
    full = f".{qualified_name(scope, _simple(field))}"
    return full == field.type_name or full.endswith(f".{field.type_name}")


def _type(field: FieldDescriptorProto) -> str:
    return field.type_name or FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower()


def _visibility(part: Any) -> str:
    return VISIBILITY_NAMES.get(part.visibility, "")


def _range(first: int, last: int, highest: int) -> tuple[int, int | str | None]:
    """Return a range as the tree has it: its end is None for a single number, and `max` if it is `highest`."""
    return first, None if first == last else "max" if last == highest else last
