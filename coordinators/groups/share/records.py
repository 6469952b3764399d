"""The records of share groups in `__consumer_offsets`. Their formats are not Kafka's, and Kafka's tools skip them.

    key    1000  ShareGroupEpoch    int16 type | text group
           1001  ShareMember        int16 type | text group | text member id
           1002  SharePosition      int16 type | text group | uuid topic id | int32 partition
           1003  ShareChange        int16 type | text group | uuid topic id | int32 partition | int16 number

Numbers are big-endian, and `text` is an int16 length and UTF-8. A value is an int16 version, always 0, and a message of
`proto/shares.proto`. A value of None is a tombstone. A message is not changed once it is in a record.
"""

from struct import Struct
from uuid import UUID

from google.protobuf import message

from quorumlog.metadata.records import CorruptRecord
from quorumlog.proto import shares_pb2 as pb
from quorumlog.wire.cursor import INT16, Cursor, DecodeError
from quorumlog.wire.encoding import text
from quorumlog.wire.ids import TopicIdPartition
from quorumlog.wire.values import Value

GROUP_TYPE, MEMBER_TYPE, POSITION_TYPE, CHANGE_TYPE = SHARE_KEY_TYPES = (1000, 1001, 1002, 1003)
VERSION = INT16.pack(0)
PLACE = Struct(">16si")


class ShareGroupEpoch(Value, frozen=True):
    """The log record of a share group itself, with its epoch. `value` is None in a tombstone."""

    group_id: str
    value: pb.Group | None


class ShareMember(Value, frozen=True):
    """The log record of a share group's member, with its subscription and assignment. `value` is None in a tombstone."""

    group_id: str
    member_id: str
    value: pb.Member | None


class SharePosition(Value, frozen=True):
    """The log record with a full snapshot of a share group's position in one partition, or its tombstone."""

    group_id: str
    place: TopicIdPartition
    value: pb.Position | None


class ShareChange(Value, frozen=True):
    """The log record of one incremental change to a share group's position, or its tombstone.

    The changes since the last `SharePosition` are numbered from 0.
    """

    group_id: str
    place: TopicIdPartition
    number: int
    value: pb.Change | None


ShareRecord = ShareGroupEpoch | ShareMember | SharePosition | ShareChange


def encode_key(record: ShareRecord) -> bytes:
    group = text(record.group_id, flexible=False)
    if isinstance(record, SharePosition):
        return INT16.pack(POSITION_TYPE) + group + PLACE.pack(record.place[0].bytes, record.place[1])
    if isinstance(record, ShareChange):
        return INT16.pack(CHANGE_TYPE) + group + PLACE.pack(record.place[0].bytes, record.place[1]) + INT16.pack(record.number)
    if isinstance(record, ShareMember):
        return INT16.pack(MEMBER_TYPE) + group + text(record.member_id, flexible=False)
    return INT16.pack(GROUP_TYPE) + group


def encode_value(record: ShareRecord) -> bytes | None:
    return None if record.value is None else VERSION + record.value.SerializeToString()


def decode(key_type: int, key: bytes, value: bytes | None) -> ShareRecord:
    """Decode a record of a share group. Raises CorruptRecord."""
    try:
        cursor = Cursor(key, INT16.size)
        group_id = cursor.required_text(flexible=False, name="group")
        record: ShareRecord
        if key_type == POSITION_TYPE:
            record = SharePosition(group_id, _place(key, cursor), _parsed(pb.Position, value))
        elif key_type == CHANGE_TYPE:
            record = ShareChange(group_id, _place(key, cursor), cursor.int16("number"), _parsed(pb.Change, value))
        elif key_type == MEMBER_TYPE:
            record = ShareMember(group_id, cursor.required_text(flexible=False, name="member id"), _parsed(pb.Member, value))
        else:
            record = ShareGroupEpoch(group_id, _parsed(pb.Group, value))
        cursor.finish()
    except (DecodeError, message.DecodeError) as error:
        raise CorruptRecord(f"cannot decode the share group record of type {key_type} with key {key[:100]!r}: {error}") from None
    return record


def _place(key: bytes, cursor: Cursor) -> TopicIdPartition:
    topic_id, partition = PLACE.unpack_from(key, cursor.take(PLACE.size, "partition"))
    return UUID(bytes=topic_id), partition


def _parsed[M: message.Message](kind: type[M], value: bytes | None) -> M | None:
    if value is None:
        return None
    if not value.startswith(VERSION):
        raise DecodeError(f"its version is {value[:2].hex()}, and this node reads version 0")
    return kind.FromString(value[len(VERSION) :])
