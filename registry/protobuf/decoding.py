"""Validation of bytes against a message of a Protobuf schema.

Protobuf's own library reads them: at most 100 messages within each other, in a time that only depends on the number of bytes.
"""

from collections.abc import Sequence
from contextlib import suppress

from google.protobuf.descriptor import Descriptor, FileDescriptor
from google.protobuf.message import DecodeError, Message
from google.protobuf.message_factory import GetMessageClass

from ..parsed import Effort

BYTES_A_UNIT = 100


class MessageValidator:
    """A validator of data against the messages of one schema. Several threads may use it."""

    def __init__(self, file: FileDescriptor) -> None:
        self._file = file
        self._kinds: dict[tuple[int, ...], list[type[Message]]] = {}  # of messages that exist

    def mismatch(self, data: bytes, indexes: Sequence[int], effort: Effort) -> str | None:
        """Return why the data do not fit the message that the indexes select; None if they do. Raises TooMuchWork."""
        reason = f"the schema has no message {list(indexes)}"
        for kind in self._kinds_at(tuple(indexes)):
            effort.spend(2 + len(data) // BYTES_A_UNIT)
            message = kind()
            try:
                message.ParseFromString(data)
            except DecodeError:
                reason = f"the data cannot be decoded as {kind.DESCRIPTOR.full_name}"
                continue
            if message.IsInitialized():
                return None
            reason = f"a required field of {kind.DESCRIPTOR.full_name} is missing"
        return reason

    def _kinds_at(self, indexes: tuple[int, ...]) -> list[type[Message]]:
        """Return the classes of the messages that the indexes can mean."""
        classes = self._kinds.get(indexes)
        if classes is None:
            classes = [GetMessageClass(descriptor) for descriptor in messages_at(self._file, indexes)]
            if classes:
                self._kinds[indexes] = classes
        return classes


def likely_message(file: FileDescriptor, indexes: Sequence[int], data: bytes) -> Message:
    """Decode the data with the message, among those that the indexes can mean, that recognizes most of them.

    Raises ValueError.
    """
    kinds = [descriptor for descriptor in messages_at(file, indexes) if not descriptor.GetOptions().map_entry]
    if not kinds:
        raise ValueError(f"the schema has no message {list(indexes)}")
    decoded = []
    for kind in kinds:
        with suppress(DecodeError):
            decoded.append(GetMessageClass(kind).FromString(data))
            decoded[-1].DiscardUnknownFields()
    if not decoded:
        raise ValueError(f"the data cannot be decoded as {kinds[0].full_name}")
    return decoded[0] if len(decoded) == 1 else max(decoded, key=lambda message: len(message.SerializePartialToString()))


def messages_at(file: FileDescriptor, indexes: Sequence[int]) -> list[Descriptor]:
    """Return the messages that a serializer can mean by these indexes, the most likely first.

    The first index is the position of a message in the file, the next one that of a message nested in it, and so on.

    A map is a list of messages that the schema does not show. Confluent's serializer for Python counts them, that for Java does
    not. The stored text has the maps and groups of a message first, but its author can have put them between other messages.
    """
    likely = [_message_at(file, indexes, with_maps=with_maps) for with_maps in (True, False)]
    possible = [descriptor for descriptor in [_message_at(file, indexes[:1], with_maps=True)] if descriptor is not None]
    for index in indexes[1:]:
        possible = [inner for descriptor in possible for inner in _moved(descriptor, index)]
    return [descriptor for descriptor in dict.fromkeys((*likely, *possible)) if descriptor is not None]


def _moved(message: Descriptor, index: int) -> list[Descriptor]:
    """Return the nested messages that could have this index if the author put some maps and groups after them."""
    groups = {field.message_type for field in message.fields if field.type == field.TYPE_GROUP}
    declared = [
        descriptor for descriptor in message.nested_types if not descriptor.GetOptions().map_entry and descriptor not in groups
    ]
    return declared[max(index - len(message.nested_types) + len(declared), 0) : max(index + 1, 0)]


def _message_at(file: FileDescriptor, indexes: Sequence[int], *, with_maps: bool) -> Descriptor | None:
    """Return the message at these indexes, or None. `with_maps` says whether the entry types of maps are counted."""
    message: Descriptor | None = None
    within = list(file.message_types_by_name.values())
    for index in indexes:
        if not 0 <= index < len(within):
            return None
        message = within[index]
        within = [descriptor for descriptor in message.nested_types if with_maps or not descriptor.GetOptions().map_entry]
    return message
