"""Converts Protobuf messages to JSON values."""

from collections.abc import Iterator, Mapping
from typing import Any

from google.protobuf.descriptor import Descriptor
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from google.protobuf.wrappers_pb2 import BytesValue


def value_of(message: Message, pool: DescriptorPool, *, with_defaults: bool = False) -> Any:
    """Convert a Protobuf message to a JSON value. The message may be modified.

    An `Any` of a type that the pool lacks has its `value` in base64.
    """
    types: Any = _Types(pool)
    _wrap_unknown(message, types)
    return MessageToDict(
        message, always_print_fields_with_no_presence=with_defaults, preserving_proto_field_name=True, descriptor_pool=types
    )


class _Types:
    """A descriptor pool that resolves unknown message types to `BytesValue`."""

    def __init__(self, pool: DescriptorPool) -> None:
        self._pool = pool

    def FindMessageTypeByName(self, name: str) -> Any:  # noqa: N802 - Protobuf's library calls it
        try:
            return self._pool.FindMessageTypeByName(name)
        except KeyError:
            return BytesValue.DESCRIPTOR


def _wrap_unknown(message: Any, types: _Types) -> None:
    """Wrap the payload of each `Any` of an unknown type in a `BytesValue`, recursively and in place."""
    if message.DESCRIPTOR.full_name != "google.protobuf.Any":
        for inner in _within(message):
            _wrap_unknown(inner, types)
    elif message.type_url:
        name = message.type_url.rpartition("/")[2]
        kind: Descriptor = types.FindMessageTypeByName(name)
        packed = GetMessageClass(kind).FromString(message.value) if kind.full_name == name else BytesValue(value=message.value)
        _wrap_unknown(packed, types)
        message.value = packed.SerializePartialToString()


def _within(message: Message) -> Iterator[Message]:
    """Yield the messages in the fields of a message, including those in lists and maps."""
    for field, value in message.ListFields():
        if field.message_type is not None:
            values = [value] if isinstance(value, Message) else value.values() if isinstance(value, Mapping) else value
            yield from (item for item in values if isinstance(item, Message))
