"""A descriptor as a tree. Some clients register descriptors, which contain no text.

The names of types are full and begin with a dot, so that two trees are equal if their schemas are.
"""

from collections.abc import Iterable, Iterator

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

from .describing import ENUM_MAX, NUMBER_END

KINDS = {kind.number: kind.name for kind in FieldDescriptorProto.DESCRIPTOR.enum_types_by_name["Type"].values}
CARDINALITIES = {
    FieldDescriptorProto.LABEL_REQUIRED: ast.FieldCardinality.REQUIRED,
    FieldDescriptorProto.LABEL_REPEATED: ast.FieldCardinality.REPEATED,
}


def recovered(file: FileDescriptorProto) -> ast.File:
    public = set(file.public_dependency)
    elements: list[ast.FileElement] = [ast.Package(file.package)] if file.package else []
    elements += [ast.Import(name, public=index in public) for index, name in enumerate(file.dependency)]
    elements += _options(file.options)
    is_proto2 = file.syntax in ("", "proto2")
    elements += [_message(one, is_proto2=is_proto2) for one in file.message_type]
    elements += [_enum(one) for one in file.enum_type]
    elements += _extensions(file.extension, is_proto2=is_proto2)
    elements += [_service(one) for one in file.service]
    if file.syntax == "editions":
        return ast.File(edition=Edition.Name(file.edition).removeprefix("EDITION_"), file_elements=elements)
    return ast.File(syntax=file.syntax or "proto2", file_elements=elements)


def _message(message: DescriptorProto, *, is_proto2: bool) -> ast.Message:
    maps = {one.name: one for one in message.nested_type if one.options.map_entry}
    oneofs = [ast.OneOf(one.name) for one in message.oneof_decl]
    elements: list[ast.MessageElement] = [*_options(message.options)]
    for field in message.field:
        entry = maps.get(field.type_name.rpartition(".")[2])
        if entry is not None and field.label == FieldDescriptorProto.LABEL_REPEATED:
            key, value = (_type(one) for one in entry.field)
            elements.append(ast.MapField(field.name, field.number, key, value, [*_options(field.options)]))
        elif field.HasField("oneof_index") and not field.proto3_optional:
            oneof = oneofs[field.oneof_index]
            if not oneof.elements:
                elements.append(oneof)
            oneof.elements.append(_field(field, is_proto2=False))
        else:
            elements.append(_field(field, is_proto2=is_proto2))
    reserved = [_range(one.start, one.end - 1, NUMBER_END - 1) for one in message.reserved_range]
    elements += [ast.Reserved(ranges=reserved)] if reserved else []
    elements += [ast.Reserved(names=[*message.reserved_name])] if message.reserved_name else []
    elements += [ast.ExtensionRange([_range(one.start, one.end - 1, NUMBER_END - 1)]) for one in message.extension_range]
    elements += [_message(one, is_proto2=is_proto2) for one in message.nested_type if not one.options.map_entry]
    elements += [_enum(one) for one in message.enum_type]
    elements += _extensions(message.extension, is_proto2=is_proto2)
    return ast.Message(message.name, elements)


def _field(field: FieldDescriptorProto, *, is_proto2: bool) -> ast.Field:
    is_optional = field.proto3_optional or is_proto2
    cardinality = CARDINALITIES.get(field.label, ast.FieldCardinality.OPTIONAL if is_optional else None)
    options = [*_options(field.options)]
    if field.HasField("default_value"):
        is_text = KINDS[field.type] in ("TYPE_STRING", "TYPE_BYTES")
        options.insert(0, ast.Option("default", field.default_value if is_text else ast.Identifier(field.default_value)))
    return ast.Field(field.name, field.number, _type(field), cardinality, options)


def _type(field: FieldDescriptorProto) -> str:
    return field.type_name or KINDS[field.type].removeprefix("TYPE_").lower()


def _enum(enum: EnumDescriptorProto) -> ast.Enum:
    elements: list[ast.EnumElement] = [*_options(enum.options)]
    elements += [ast.EnumValue(one.name, one.number, [*_options(one.options)]) for one in enum.value]
    ranges = [_range(one.start, one.end, ENUM_MAX) for one in enum.reserved_range]
    elements += [ast.EnumReserved(ranges=ranges)] if ranges else []
    elements += [ast.EnumReserved(names=[*enum.reserved_name])] if enum.reserved_name else []
    return ast.Enum(enum.name, elements)


def _service(service: ServiceDescriptorProto) -> ast.Service:
    methods: list[ast.ServiceElement] = [
        ast.Method(
            method.name,
            ast.MessageType(method.input_type, method.client_streaming),
            ast.MessageType(method.output_type, method.server_streaming),
        )
        for method in service.method
    ]
    return ast.Service(service.name, methods)


def _extensions(fields: Iterable[FieldDescriptorProto], *, is_proto2: bool) -> list[ast.Extension]:
    return [ast.Extension(field.extendee, [_field(field, is_proto2=is_proto2)]) for field in fields]


def _range(start: int, end: int, highest: int) -> str:
    return str(start) if start == end else f"{start} to {'max' if end == highest else end}"


def _options(options: Message) -> Iterator[ast.Option]:
    for field, value in options.ListFields():
        # Only a repeated field has this default. protobuf 5 lacks `is_repeated`.
        if field.message_type is None and field.default_value != [] and not field.is_extension and field.name != "map_entry":
            enum = field.enum_type
            yield ast.Option(field.name, value if enum is None else ast.Identifier(enum.values_by_number[value].name))
