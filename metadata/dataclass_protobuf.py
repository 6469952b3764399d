"""Converts dataclasses and values to and from Protobuf messages of the same name and fields, guided by their type hints.

    int, str, ...      scalar                     UUID               bytes (16)
    Enum               its value                  dataclass          message of that name
    tuple[X, ...]      repeated X                 tuple[...] | None  message with `repeated X items`, absent for None
    X | None           optional X                 (also for a tuple within a tuple)

If the fields of a dataclass and its message differ, an assertion fails at import.
"""

import types
from collections.abc import Callable
from dataclasses import is_dataclass
from enum import Enum
from functools import lru_cache
from typing import Any, Union, get_args, get_origin, get_type_hints
from uuid import UUID

from google.protobuf.message import DecodeError, Message
from google.protobuf.message_factory import GetMessageClass

from quorumlog.wire.values import Value

SCALARS = (int, float, str, bytes, bool)
REQUIRED = object()
Descriptor = Any  # a FieldDescriptor; its stubs know neither upb's classes nor that some fields always have a message type


class ValueForm(Value, frozen=True):
    """A pair of functions that convert one value to a Protobuf field and back. `decode` raises ValueError."""

    encode: Callable[[Any], Any]
    decode: Callable[[Any], Any]


class FieldForm(Value, frozen=True):
    """The name of one dataclass field, its Protobuf conversion, and its default."""

    name: str
    form: ValueForm
    if_absent: Any  # its value if a message does not have it, or REQUIRED


class MessageForm:
    """A converter between one dataclass and its Protobuf message.

    Absent fields cost nothing, because a decision can have thousands of sparse records.
    """

    def __init__(self, kind: type, message: type[Message]) -> None:
        hints = get_type_hints(kind)
        descriptors = message.DESCRIPTOR.fields_by_name
        assert set(hints) == set(descriptors), (kind, set(hints) ^ set(descriptors))
        self._kind = kind
        self._fields = tuple(_field_form(name, hint, descriptors[name]) for name, hint in hints.items())
        self._if_absent = [field.if_absent for field in self._fields]
        self._required = [position for position, field in enumerate(self._fields) if field.if_absent is REQUIRED]
        self._decoders = {descriptors[field.name]: (position, field.form.decode) for position, field in enumerate(self._fields)}

    def to_fields(self, value: Any) -> dict[str, Any]:
        """Convert a dataclass instance to a dictionary of Protobuf fields.

        The constructor of the outer message accepts a dictionary, whereas it would copy a message.
        """
        return {
            field.name: field_value if field.form.encode is _same else field.form.encode(field_value)
            for field in self._fields
            if (field_value := getattr(value, field.name)) is not field.if_absent and field_value is not None
        }

    def from_message(self, message: Message) -> Any:
        """Convert a Protobuf message to the dataclass. Raises ValueError for a missing field or an invalid value."""
        values = self._if_absent.copy()
        for descriptor, field_value in message.ListFields():
            position, decode = self._decoders[descriptor]
            values[position] = field_value if decode is _same else decode(field_value)
        for position in self._required:
            if values[position] is REQUIRED:
                raise ValueError(f"{message.DESCRIPTOR.name} lacks {self._fields[position].name}")
        return self._kind(*values)


class ChoiceForm:
    """A converter between a union of dataclasses and a Protobuf message with `oneof kind`.

    The message type of each arm has the name of its dataclass.
    """

    def __init__(self, union: Any, message: type[Message]) -> None:
        arms: dict[str, Descriptor] = {_message_name(field): field for field in message.DESCRIPTOR.oneofs_by_name["kind"].fields}
        kinds: dict[str, type] = {kind.__name__: kind for kind in get_args(union)}
        assert set(arms) == set(kinds), set(arms) ^ set(kinds)
        self._message = message
        self._by_kind = {kind: (arms[name].name, _message_form(kind, arms[name])) for name, kind in kinds.items()}
        self._by_arm = dict(self._by_kind.values())

    def to_fields(self, value: Any) -> dict[str, Any]:
        arm, form = self._by_kind[type(value)]
        return {arm: form.to_fields(value)}

    def from_message(self, message: Message) -> Any:
        """Convert the arm that is set to its dataclass. Raises ValueError, also for an arm that this version does not know."""
        arm = message.WhichOneof("kind")
        if arm is None:
            raise ValueError(f"{message.DESCRIPTOR.name} of a kind that is unknown here")
        return self._by_arm[arm].from_message(getattr(message, arm))

    def encode(self, value: Any) -> bytes:
        return self._message(**self.to_fields(value)).SerializeToString(deterministic=True)

    def decode(self, data: bytes) -> Any:
        """Parse bytes into one of the union's dataclasses. Raises ValueError."""
        return self.from_message(parse(self._message, data))


def parse[M: Message](message: type[M], data: bytes) -> M:
    """Parse bytes as a Protobuf message of the given type. Raises ValueError if they are not valid."""
    try:
        return message.FromString(data)
    except DecodeError as error:
        raise ValueError(f"not a {message.DESCRIPTOR.name}: {error}") from error


def _field_form(name: str, hint: Any, descriptor: Descriptor) -> FieldForm:
    optional = get_origin(hint) in (Union, types.UnionType)
    if optional:
        hint = next(part for part in get_args(hint) if part is not types.NoneType)
    form = _repeated_form(get_args(hint)[0], descriptor) if descriptor.is_repeated else _value_form(hint, descriptor)
    if descriptor.has_presence:
        return FieldForm(name, form, None if optional else REQUIRED)
    try:
        return FieldForm(name, form, form.decode(descriptor.default_value))
    except ValueError:  # an id, or a choice without such a value
        return FieldForm(name, form, REQUIRED)


def _value_form(hint: Any, descriptor: Descriptor) -> ValueForm:
    if get_origin(hint) is tuple:
        return _wrapped_form(get_args(hint)[0], descriptor)
    if isinstance(hint, type) and (is_dataclass(hint) or issubclass(hint, Value)):
        form = _message_form(hint, descriptor)
        return ValueForm(form.to_fields, form.from_message)
    if hint is UUID:
        return ValueForm(lambda value: value.bytes, _uuid)
    if issubclass(hint, Enum):
        return ValueForm(lambda value: value.value, hint)
    assert hint in SCALARS, hint
    return ValueForm(_same, _same)


def _repeated_form(element: Any, descriptor: Descriptor) -> ValueForm:
    if element in SCALARS:
        return ValueForm(_same, lambda values: tuple(values[:]))  # a slice is quicker than protobuf's iterator
    element_form = _value_form(element, descriptor)
    return ValueForm(
        lambda values: [element_form.encode(value) for value in values], lambda values: tuple(map(element_form.decode, values[:]))
    )


def _wrapped_form(element: Any, descriptor: Descriptor) -> ValueForm:
    """Return the conversion of a tuple that is wrapped in a message with the single field `repeated items`."""
    items = _repeated_form(element, descriptor.message_type.fields_by_name["items"])
    return ValueForm(lambda values: {"items": items.encode(values)}, lambda message: items.decode(message.items))


def _message_form(kind: type, descriptor: Descriptor) -> MessageForm:
    assert _message_name(descriptor) == kind.__name__, (_message_name(descriptor), kind)
    return MessageForm(kind, GetMessageClass(descriptor.message_type))


def _message_name(descriptor: Descriptor) -> str:
    name: str = descriptor.message_type.name
    return name


@lru_cache(maxsize=256)  # the partitions of a topic share one object, which saves memory and comparisons
def _uuid(data: bytes) -> UUID:
    return UUID(bytes=data)


def _same(value: Any) -> Any:
    return value
