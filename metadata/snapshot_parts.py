"""Splits a serialized snapshot between its fields, so that its records can be parsed a few at a time.

A Protobuf message is a series of fields, and any run of whole fields is again a message:

    field:  key (varint: number << 3 | wire type) | a varint, 8 bytes, length (varint) and that many bytes, or 4 bytes
"""

from quorumlog.host.pausable import Pausable
from quorumlog.proto import metadata_pb2

VARINT, FIXED_64, WITH_LENGTH, FIXED_32 = 0, 1, 2, 5
RECORD_KEY = metadata_pb2.Snapshot.RECORDS_FIELD_NUMBER << 3 | WITH_LENGTH
VARINT_BYTES_MAX = 10
PARTS_PER_STEP = 10  # to find a record takes a tenth of the time to replay it


def split_snapshot(data: bytes, records_per_part: int) -> Pausable[tuple[bytes, list[slice]]]:
    """Return the fields that are not records as one message, and the ranges of `data` that have the records.

    Raises ValueError if the data is no series of fields.
    """
    own_fields = bytearray()
    parts: list[slice] = []
    part_start = position = count = 0
    while position < len(data):
        start = position
        key, position = _varint(data, position)
        position = _end_of_value(data, position, key & 7)
        if key != RECORD_KEY:
            own_fields += data[start:position]
            continue
        count += 1
        if count == records_per_part:
            parts.append(slice(part_start, position))
            part_start = position
            count = 0
            if len(parts) % PARTS_PER_STEP == 0:
                yield
    if position > len(data):
        raise ValueError("its last field is incomplete")
    return bytes(own_fields), [*parts, slice(part_start, position)]


def _end_of_value(data: bytes, position: int, wire_type: int) -> int:
    if wire_type == WITH_LENGTH:
        length, position = _varint(data, position)
        return position + length
    if wire_type == VARINT:
        return _varint(data, position)[1]
    if wire_type in (FIXED_64, FIXED_32):
        return position + (8 if wire_type == FIXED_64 else 4)
    raise ValueError(f"a field before byte {position} has the unknown wire type {wire_type}")


def _varint(data: bytes, position: int) -> tuple[int, int]:
    """Return the number at `position`, and the position after it."""
    if position < len(data) and data[position] < 0x80:
        return data[position], position + 1
    value = 0
    for count, byte in enumerate(data[position : position + VARINT_BYTES_MAX]):
        value |= (byte & 0x7F) << 7 * count
        if byte < 0x80:
            return value, position + count + 1
    raise ValueError(f"the number at byte {position} has no end")
