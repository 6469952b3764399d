"""Converts a tree into a descriptor, the form in which compilers and clients exchange schemas. `options.py` adds the options.

Protobuf's library then refuses what is not valid, such as two fields with one number.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from google.protobuf.descriptor_pb2 import (
    VISIBILITY_EXPORT,
    VISIBILITY_LOCAL,
    DescriptorProto,
    Edition,
    EnumDescriptorProto,
    FieldDescriptorProto,
    FileDescriptorProto,
)

from .defaults import default_text
from .names import ENUM, MESSAGE, VisibleNames, entry_name, qualified_name
from .options import OptionTarget
from .tree import (
    ENUM_MAX,
    NUMBER_MAX,
    Element,
    EnumValue,
    Method,
    ProtoBlock,
    ProtobufError,
    ProtoField,
    ProtoFile,
    ProtoOption,
    RangesStatement,
    Word,
    options_in,
)

SCALARS = {
    name.removeprefix("TYPE_").lower(): number
    for name, number in FieldDescriptorProto.Type.items()
    if name not in ("TYPE_GROUP", "TYPE_MESSAGE", "TYPE_ENUM")
}
KINDS = {MESSAGE: FieldDescriptorProto.TYPE_MESSAGE, ENUM: FieldDescriptorProto.TYPE_ENUM}
OPTIONAL = FieldDescriptorProto.LABEL_OPTIONAL
LABELS = {"required": FieldDescriptorProto.LABEL_REQUIRED, "repeated": FieldDescriptorProto.LABEL_REPEATED}
VISIBILITIES = {"local": VISIBILITY_LOCAL, "export": VISIBILITY_EXPORT}
OLD_LIBRARY = "the edition 2024 needs the package protobuf 6.32 or later, and an older one is installed"
MESSAGE_SET = ProtoOption("message_set_wire_format", Word("true"))  # such a message allows higher numbers


def build_descriptor(file: ProtoFile, name: str, names: VisibleNames) -> tuple[FileDescriptorProto, list[OptionTarget]]:
    """Build the descriptor of a file, and return it with the options that are still to be set. Raises ProtobufError."""
    descriptor = FileDescriptorProto(
        name=name, package=file.package or None, syntax=None if file.syntax == "proto2" else file.syntax
    )
    if file.syntax == "editions":
        if not file.edition.isdecimal() or f"EDITION_{file.edition}" not in Edition.keys():  # noqa: SIM118 - no dictionary
            raise ProtobufError(f"the installed package protobuf does not know the edition {file.edition[:40]!r}")
        descriptor.edition = Edition.Value(f"EDITION_{file.edition}")
    describer = _Describer(file, names)
    for imported in file.imports:
        if imported.kind == "option":
            describer.need_2024("import option")
            descriptor.option_dependency.append(imported.name)
            continue
        if imported.kind:
            (descriptor.public_dependency if imported.kind == "public" else descriptor.weak_dependency).append(
                len(descriptor.dependency)
            )
        descriptor.dependency.append(imported.name)
    describer.place(descriptor, file.package, "", options_in(file.elements))
    for element in file.elements:
        if isinstance(element, ProtoBlock):
            describer.block(descriptor, element, file.package)
    return descriptor, describer.placed


class _Describer:
    """The builder of one file's descriptor. It collects the options of the parts in `placed`."""

    def __init__(self, file: ProtoFile, names: VisibleNames) -> None:
        self._file = file
        self._names = names
        self.placed: list[OptionTarget] = []

    def place(self, made: Any, scope: str, name: str, options: Sequence[ProtoOption]) -> None:
        """Remember the options of a part of the descriptor, to be set later."""
        if options:
            self.placed.append(OptionTarget(made, scope, name, options))

    def need_2024(self, what: str) -> None:
        """Raise ProtobufError unless the file and the installed library support edition 2024, which `what` needs."""
        if self._file.edition < "2024":
            raise ProtobufError(f"'{what}' needs the edition 2024")
        if "visibility" not in DescriptorProto.DESCRIPTOR.fields_by_name:
            raise ProtobufError(OLD_LIBRARY)

    def block(self, parent: Any, block: ProtoBlock, scope: str) -> None:
        """Add a message, enum, oneof, extension or service to `parent`, the descriptor of a file or a message."""
        if block.kind == "extend":
            for field in _fields(block):
                self._field(parent, parent.extension.add(extendee=self._type_name(block.name, scope)), field, scope)
            return
        descriptor: Any
        if block.kind == "message":
            descriptor = _messages(parent).add(name=block.name)
            self._message(descriptor, block.elements, scope)
        elif block.kind == "enum":
            descriptor = parent.enum_type.add(name=block.name)
            self._enum(descriptor, block.elements, scope)
        elif block.kind == "oneof":
            descriptor = parent.oneof_decl.add(name=block.name)
            for field in _fields(block):
                self._field(parent, parent.field.add(oneof_index=len(parent.oneof_decl) - 1), field, scope)
        else:
            descriptor = parent.service.add(name=block.name)
            for method in (element for element in block.elements if isinstance(element, Method)):
                self._method(descriptor.method.add(name=method.name), method, qualified_name(scope, block.name))
        if block.visibility:
            self.need_2024(block.visibility)
            descriptor.visibility = VISIBILITIES[block.visibility]
        self.place(descriptor, scope, block.name, options_in(block.elements))

    def _message(self, descriptor: DescriptorProto, elements: Sequence[Element], outer: str) -> None:
        scope = qualified_name(outer, descriptor.name)
        highest = ENUM_MAX - 1 if MESSAGE_SET in options_in(list(elements)) else NUMBER_MAX
        for element in elements:
            match element:
                case ProtoField():
                    self._field(descriptor, descriptor.field.add(), element, scope)
                case ProtoBlock():
                    self.block(descriptor, element, scope)
                case RangesStatement():
                    descriptor.reserved_name.extend(_reserved_names(element))
                    ranges: Any = descriptor.reserved_range if element.kind == "reserved" else descriptor.extension_range
                    for first, last in _ranges(element, highest):
                        self.place(ranges.add(start=first, end=last + 1), outer, f"{descriptor.name}.{first}", element.options)
        _add_presence(descriptor)

    def _field(self, parent: Any, descriptor: FieldDescriptorProto, field: ProtoField, scope: str) -> None:
        descriptor.name = field.name
        descriptor.number = field.number
        descriptor.label = LABELS.get(field.label, OPTIONAL)
        if field.label == "optional" and self._file.syntax == "proto3":
            descriptor.proto3_optional = True
        if field.body is not None:
            descriptor.name = field.name.lower()
            descriptor.type = descriptor.TYPE_GROUP
            descriptor.type_name = f".{qualified_name(scope, field.name)}"
            group = _messages(parent).add(name=field.name)
            self._message(group, field.body, scope)
            self.place(group, scope, field.name, options_in(field.body))
        elif field.key:
            self._map(_messages(parent).add(name=entry_name(field.name)), field, scope)
            descriptor.label = descriptor.LABEL_REPEATED
            descriptor.type = descriptor.TYPE_MESSAGE
            descriptor.type_name = f".{qualified_name(scope, entry_name(field.name))}"
        else:
            self._set_type(descriptor, field.type, scope)
        others = []
        for option in field.options:
            if option.name == "default" and not field.key:
                descriptor.default_value = default_text(option.value, field.type)
            elif option.name == "json_name" and isinstance(option.value, str):
                descriptor.json_name = option.value
            else:
                others.append(option)
        self.place(descriptor, scope, descriptor.name, others)

    def _map(self, entry: DescriptorProto, field: ProtoField, scope: str) -> None:
        """Fill in the entry message of a map field, with a key and a value. Both inherit the features of the map."""
        entry.options.map_entry = True
        features = [option for option in field.options if option.name.partition(".")[0] == "features"]
        for number, (name, kind) in enumerate((("key", field.key), ("value", field.type)), 1):
            descriptor = entry.field.add(name=name, number=number, label=OPTIONAL)
            self._set_type(descriptor, kind, scope)
            self.place(descriptor, scope, f"{entry.name}.{name}", features)

    def _enum(self, descriptor: EnumDescriptorProto, elements: Iterable[Element], scope: str) -> None:
        for element in elements:
            if isinstance(element, EnumValue):
                self.place(descriptor.value.add(name=element.name, number=element.number), scope, element.name, element.options)
            elif isinstance(element, RangesStatement):
                descriptor.reserved_name.extend(_reserved_names(element))
                for first, last in _ranges(element, ENUM_MAX):
                    descriptor.reserved_range.add(start=first, end=last)

    def _method(self, descriptor: Any, method: Method, scope: str) -> None:
        descriptor.input_type, descriptor.output_type = (
            self._type_name(method.input, scope),
            self._type_name(method.output, scope),
        )
        if method.streams_input:
            descriptor.client_streaming = True
        if method.streams_output:
            descriptor.server_streaming = True
        self.place(descriptor, scope, method.name, method.options)

    def _set_type(self, descriptor: FieldDescriptorProto, name: str, scope: str) -> None:
        if name in SCALARS:
            descriptor.type = SCALARS[name]
            return
        descriptor.type_name = self._type_name(name, scope)
        kind = KINDS.get(self._names.kinds.get(descriptor.type_name[1:], ""))
        if kind and descriptor.type_name[0] == ".":
            descriptor.type = kind

    def _type_name(self, name: str, scope: str) -> str:
        """Return the full name of a type, with a leading dot.

        A name that `protoc` would not find is returned unchanged, because Protobuf's library also searches indirect imports.
        """
        full_name = self._names.find(name, scope, is_type=True)
        return name if full_name is None else f".{full_name}"


def _messages(parent: Any) -> Any:
    return parent.message_type if isinstance(parent, FileDescriptorProto) else parent.nested_type


def _fields(block: ProtoBlock) -> list[ProtoField]:
    return [element for element in block.elements if isinstance(element, ProtoField)]


def _add_presence(message: DescriptorProto) -> None:
    """Put each optional field of proto3 into a oneof of its own, after all real ones, as `protoc` does."""
    taken = {field.name for field in message.field} | {oneof.name for oneof in message.oneof_decl}
    for field in message.field:
        if field.proto3_optional:
            name = field.name if field.name.startswith("_") else f"_{field.name}"
            while name in taken:
                name = f"X{name}"
            taken.add(name)
            field.oneof_index = len(message.oneof_decl)
            message.oneof_decl.add(name=name)


def _reserved_names(ranges: RangesStatement) -> list[str]:
    return [name if isinstance(name, str) else name.text for name in ranges.names]


def _ranges(ranges: RangesStatement, highest: int) -> list[tuple[int, int]]:
    """Return the first and the last number of each range. `max` becomes `highest`."""
    return [(first, first if last is None else highest if isinstance(last, str) else last) for first, last in ranges.ranges]
