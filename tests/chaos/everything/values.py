"""The encoding of the workload's record values: a zero byte, a four-byte schema id, and the event id as an Avro string."""

import struct

HEADER = struct.Struct(">xIB")


def encode(event_id: int, schema_id: int) -> bytes:
    digits = str(event_id).encode()
    return HEADER.pack(schema_id, 2 * len(digits)) + digits


def decode(value: bytes) -> int:
    return int(value[HEADER.size :])
