"""Replication messages as bytes: a length, a small protobuf header, and the record batches behind it, never copied into protobuf.

byte 0  header length  uint32, big endian
     4  header         LeaderMessage (proto/replication.proto)
        records        the batches of each section in turn, `size` bytes each, exactly as the leader stores them
"""

import struct

from google.protobuf.message import DecodeError

from quorumlog.host.ports import Buffer
from quorumlog.proto.replication_pb2 import LeaderMessage, Section

SERVICE = "replication"  # the name of the stream from a follower to its leader
LENGTH = struct.Struct(">I")
DAMAGED = -1  # the flushed offset of a follower that requests permission to truncate its log

Sections = list[tuple[Section, memoryview]]


class BadMessage(ValueError):
    """A replication message that does not parse; the stream it came on must end."""


def encode_leader_message(message: LeaderMessage, records: list[Buffer]) -> list[Buffer]:
    header = message.SerializeToString()
    return [LENGTH.pack(len(header)) + header, *records]


def decode_leader_message(data: bytes) -> Sections:
    """Parse a leader's message into its sections, each with its record batches as a view into `data`. Raises BadMessage."""
    view = memoryview(data)
    if view.nbytes < LENGTH.size:
        raise BadMessage(f"a replication message of {len(data)} bytes is too short")
    end = LENGTH.size + LENGTH.unpack_from(data)[0]
    try:
        message = LeaderMessage.FromString(data[LENGTH.size : end])
    except DecodeError as error:
        raise BadMessage(f"header of {end - LENGTH.size} bytes does not parse: {error}") from error
    sections = []
    for section in message.sections:
        start = end
        end = end + section.size
        sections.append((section, view[start:end]))
    if end != view.nbytes:
        raise BadMessage(f"the replication message has {len(data)} bytes, which does not match the sizes in its header")
    return sections
