"""How a key or a value names its schema: the formats of Confluent's serializers.

in the data     0, id (4 bytes) | 1, GUID (16 bytes)     then, for Protobuf, the indexes of the message; then the data
in a header     the same, as the value of `__key_schema_id` or `__value_schema_id`; then the data have nothing before them

indexes         their number, and each of them, as zigzag varints; a single 0 for the first message
"""

from uuid import UUID

HEADERS = {"key": "__key_schema_id", "value": "__value_schema_id"}
BY_ID, BY_GUID = 0, 1
ID_END, GUID_END = 5, 17
INDEXES_MAX = 100
FIRST: tuple[int, ...] = (0,)


class NotFramed(ValueError):
    """The data name no schema."""


def read_reference(data: bytes) -> tuple[str, int]:
    """Read the id or the GUID of the schema, and return it as text with the position after it. Raises NotFramed."""
    if len(data) >= ID_END and data[0] == BY_ID:
        return str(int.from_bytes(data[1:ID_END], "big")), ID_END
    if len(data) >= GUID_END and data[0] == BY_GUID:
        return str(UUID(bytes=data[1:GUID_END])), GUID_END
    raise NotFramed("does not begin with the id of a schema (a byte 0, and the id in 4 bytes)")


def read_indexes(data: bytes, position: int) -> tuple[tuple[int, ...], int]:
    """Read the indexes of a Protobuf message, and return them with the position after them. Raises NotFramed."""
    try:
        count, position = _number(data, position)
        if count == 0:
            return FIRST, position
        if not 0 < count <= INDEXES_MAX:
            raise NotFramed(f"has {count} indexes of a Protobuf message; allowed are 1 to {INDEXES_MAX}")
        indexes = []
        for _ in range(count):
            index, position = _number(data, position)
            indexes.append(index)
    except IndexError:
        raise NotFramed("does not name its Protobuf message") from None
    return tuple(indexes), position


def _number(data: bytes, position: int) -> tuple[int, int]:
    """Read a zigzag varint, and return it with the next position. Raises IndexError if it is truncated or over 5 bytes."""
    value = 0
    for shift in range(0, 35, 7):
        byte = data[position]
        position += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return (value >> 1) ^ -(value & 1), position
    raise IndexError(position)
