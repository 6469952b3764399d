"""A test of 10,000 random pairs of Protobuf schemas: if the registry calls a pair compatible, its data must decode.

The protobuf library has no compatibility check, so refusals are not verified. Confluent's rules are stricter than the library
needs.
"""

import itertools
import random
from typing import Any

from google.protobuf.descriptor import Descriptor
from google.protobuf.message_factory import GetMessageClass

from quorumlog.registry.protobuf.schema import ProtobufSchema

NUMBERS = [f"{kind}{bits}" for kind in ("int", "uint", "sint", "fixed", "sfixed") for bits in (32, 64)]
TYPES = [*NUMBERS, "bool", "E", "float", "double", "string", "bytes"]


def drawn(rng: random.Random) -> ProtobufSchema:
    fields, members = [], []
    for number in rng.sample([1, 2, 3], 2):
        field = f"{rng.choice(TYPES)} f{number} = {number};"
        if rng.random() < 0.3:
            members.append(field)
        else:
            fields.append(f"{rng.choice(['', '', 'optional', 'repeated'])} {field}")
    oneof = f"oneof o {{ {' '.join(members)} }}" if members else ""
    return ProtobufSchema(f'syntax = "proto3"; enum E {{ A = 0; B = 1; }} message M {{ {" ".join(fields)} {oneof} }}', [])


def one_of(field: Any) -> Any:
    """Return the value 1 in the field's type, wrapped in a list if the field is repeated."""
    value = {field.TYPE_STRING: "1", field.TYPE_BYTES: b"1"}.get(field.type, 1)
    return [value] if field.is_repeated else value


def arrives(reader: Descriptor, writer: Descriptor) -> bool:
    """Return whether the reader's message type correctly decodes every field that it shares with the writer's."""
    written = GetMessageClass(writer)(**{field.name: one_of(field) for field in writer.fields})
    read = GetMessageClass(reader).FromString(written.SerializeToString())
    numbers = {field.number for field, _ in written.ListFields()}
    return all(getattr(read, field.name) == one_of(field) for field in reader.fields if field.number in numbers)


def test_data_of_compatible_schemas_arrives() -> None:
    rng = random.Random(1)
    pairs = itertools.product([drawn(rng) for _ in range(100)], [drawn(rng) for _ in range(100)])
    compatible = [(reader, writer) for reader, writer in pairs if not reader.incompatibilities(writer)]
    assert len(compatible) > 500
    for pair in compatible:
        assert arrives(*(schema.file.message_types_by_name["M"] for schema in pair)), [schema.text for schema in pair]
