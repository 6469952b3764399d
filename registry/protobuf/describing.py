"""A tree as a descriptor, the form in which compilers and clients exchange schemas.

The names of types stay as they are written: Protobuf's own library finds out what they mean. It also refuses what is not valid,
such as two fields with one number. Options that a schema defines itself are not in the descriptor.
"""

from collections.abc import Iterable

from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    Edition,
    EnumDescriptorProto,
    FieldDescriptorProto,
    FileDescriptorProto,
    ServiceDescriptorProto,
)
from google.protobuf.message import Message
from proto_schema_parser import ast

SCALARS = {
    kind.name.removeprefix("TYPE_").lower(): kind.number
    for kind in FieldDescriptorProto.DESCRIPTOR.enum_types_by_name["Type"].values
    if kind.name not in ("TYPE_GROUP", "TYPE_MESSAGE", "TYPE_ENUM")
}
NUMBER_END, ENUM_MAX = 1 << 29, (1 << 31) - 1
LABELS = {
    None: FieldDescriptorProto.LABEL_OPTIONAL,
    ast.FieldCardinality.OPTIONAL: FieldDescriptorProto.LABEL_OPTIONAL,
    ast.FieldCardinality.REQUIRED: FieldDescriptorProto.LABEL_REQUIRED,
    ast.FieldCardinality.REPEATED: FieldDescriptorProto.LABEL_REPEATED,
}


def described(file: ast.File, name: str) -> FileDescriptorProto:
    """Raises ValueError and TypeError for options with impossible values."""
    made = FileDescriptorProto(name=name, syntax="editions" if file.edition else (file.syntax or "proto2"))
    if file.edition:
        made.edition = Edition.Value(f"EDITION_{file.edition}")
    is_proto3 = file.syntax == "proto3"
    for element in file.file_elements:
        match element:
            case ast.Package():
                made.package = element.name
            case ast.Import():
                made.dependency.append(element.name)
                if element.public:
                    made.public_dependency.append(len(made.dependency) - 1)
            case ast.Message():
                _message(made.message_type.add(name=element.name), element.elements, is_proto3=is_proto3)
            case ast.Enum():
                _enum(made.enum_type.add(name=element.name), element.elements)
            case ast.Extension():
                _extension(made, element)
            case ast.Service():
                _service(made.service.add(name=element.name), element.elements)
            case ast.Option():
                _set_option(made.options, element)
    return made


def _message(made: DescriptorProto, elements: Iterable[object], *, is_proto3: bool) -> None:
    optional = []
    for element in elements:
        match element:
            case ast.Field():
                field = _field(made.field.add(), element)
                if is_proto3 and element.cardinality is ast.FieldCardinality.OPTIONAL:
                    optional.append(field)
            case ast.MapField():
                _map(made, element)
            case ast.OneOf():
                index = len(made.oneof_decl)
                made.oneof_decl.add(name=element.name)
                for member in element.elements:
                    if isinstance(member, ast.Field):
                        _field(made.field.add(oneof_index=index), member)
                    elif isinstance(member, ast.Group):
                        _group(made, member).oneof_index = index
            case ast.Group():
                _group(made, element)
            case ast.Message():
                _message(made.nested_type.add(name=element.name), element.elements, is_proto3=is_proto3)
            case ast.Enum():
                _enum(made.enum_type.add(name=element.name), element.elements)
            case ast.Extension():
                _extension(made, element)
            case ast.Reserved():
                made.reserved_name.extend(element.names)
                for start, end in _ranges(element.ranges, NUMBER_END - 1):
                    made.reserved_range.add(start=start, end=end + 1)
            case ast.ExtensionRange():
                for start, end in _ranges(element.ranges, NUMBER_END - 1):
                    made.extension_range.add(start=start, end=end + 1)
            case ast.Option():
                _set_option(made.options, element)
    for field in optional:  # each in a group of its own, after all real ones: how proto3 keeps presence
        field.proto3_optional, field.oneof_index = True, len(made.oneof_decl)
        made.oneof_decl.add(name=f"_{field.name}")


def _field(made: FieldDescriptorProto, field: ast.Field) -> FieldDescriptorProto:
    made.name, made.number, made.label = field.name, field.number, LABELS[field.cardinality]
    _set_type(made, field.type)
    for option in field.options:
        if option.name == "default":
            value = option.value
            made.default_value = value.name if isinstance(value, ast.Identifier) else _plain(value)
        elif option.name == "json_name":
            made.json_name = str(option.value)
        else:
            _set_option(made.options, option)
    return made


def _plain(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def _set_type(made: FieldDescriptorProto, name: str) -> None:
    if name in SCALARS:
        made.type = FieldDescriptorProto.Type.ValueType(SCALARS[name])
    else:
        made.type_name = name


def _map(made: DescriptorProto, field: ast.MapField) -> None:
    """A map is a list of pairs: of messages with a key and a value."""
    entry = made.nested_type.add(name="".join(part[:1].upper() + part[1:] for part in field.name.split("_")) + "Entry")
    entry.options.map_entry = True
    for number, (name, kind) in enumerate((("key", field.key_type), ("value", field.value_type)), 1):
        _set_type(entry.field.add(name=name, number=number, label=FieldDescriptorProto.LABEL_OPTIONAL), kind)
    pair = made.field.add(name=field.name, number=field.number, label=FieldDescriptorProto.LABEL_REPEATED)
    pair.type_name = entry.name


def _group(made: DescriptorProto, group: ast.Group) -> FieldDescriptorProto:
    _message(made.nested_type.add(name=group.name), group.elements, is_proto3=False)
    field = made.field.add(name=group.name.lower(), number=group.number, label=LABELS[group.cardinality], type_name=group.name)
    field.type = FieldDescriptorProto.TYPE_GROUP
    return field


def _enum(made: EnumDescriptorProto, elements: Iterable[object]) -> None:
    for element in elements:
        match element:
            case ast.EnumValue():
                made.value.add(name=element.name, number=element.number)
            case ast.EnumReserved():
                made.reserved_name.extend(element.names)
                for start, end in _ranges(element.ranges, ENUM_MAX):
                    made.reserved_range.add(start=start, end=end)
            case ast.Option():
                _set_option(made.options, element)


def _extension(made: FileDescriptorProto | DescriptorProto, extension: ast.Extension) -> None:
    for element in extension.elements:
        if isinstance(element, ast.Field):
            _field(made.extension.add(extendee=extension.typeName), element)


def _service(made: ServiceDescriptorProto, elements: Iterable[object]) -> None:
    for element in elements:
        if isinstance(element, ast.Method):
            made.method.add(
                name=element.name,
                input_type=element.input_type.type,
                output_type=element.output_type.type,
                client_streaming=element.input_type.stream,
                server_streaming=element.output_type.stream,
            )


def _ranges(ranges: Iterable[str], highest: int) -> Iterable[tuple[int, int]]:
    """`2`, `4 to 6`, `9 to max`: first and last numbers."""
    for text in ranges:
        first, _, last = (part.strip() for part in text.partition("to"))
        yield int(first), highest if last == "max" else int(last or first)


def _set_option(options: Message, option: ast.Option) -> None:
    """One of Protobuf's own."""
    field = options.DESCRIPTOR.fields_by_name.get(option.name)
    # Only a repeated field has this default. protobuf 5 lacks `is_repeated`.
    if field is None or field.message_type is not None or field.default_value == []:
        return
    value = option.value
    if field.enum_type is not None:
        assert field.enum_type.values_by_name is not None
        setattr(options, field.name, field.enum_type.values_by_name[getattr(value, "name", str(value))].number)
    else:
        setattr(options, field.name, value)
