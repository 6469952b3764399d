"""The records of consumer groups (KIP-848) in `__consumer_offsets`, in Apache Kafka's own format.

All numbers are big-endian. In a key, `text` is an int16 length and UTF-8. A value is an int16 version, always 0, and then fields
in Kafka's compact form: `text`, `bytes` and arrays `[]` begin with their length plus one as a varint, 0 is null (`?`), and each
struct ends with its tags.

    key    every type              int16 type | text group | 5, 7, 8: text member id | 16: text regular expression

    value  3  ConsumerGroup        int32 epoch | tags: 0 int64 hash of the topics read, 16001 int64 empty since (only ours)
           4  PartitionMetadata    [] of (uuid topic id | text name | int32 partitions | [] of (int32 partition | [] text racks))
           5  GroupMember          ?text instance id | ?text rack | text client id | text client host | [] text topics
                                   | ?text regular expression | int32 rebalance timeout | ?text assignor
                                   | tags: 0 (int32 session timeout | [] of (text protocol | bytes metadata)), of classic members
           6  TargetEpoch          int32 epoch
           7  TargetAssignment     [] of (uuid topic id | [] int32 partitions)
           8  CurrentAssignment    int32 epoch | int32 previous epoch | int8 state | [] assigned | [] being revoked, each of
                                   (uuid topic id | [] int32 partitions | tags: 0 [] int32 epochs in which they were assigned)
           16 ResolvedRegex        [] text topics | int64 version of the metadata | int64 time of the resolution

Kafka 4.0 wrote type 4. Since 4.1, and here, the hash in type 3 replaces it. A value of None is a tombstone.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from struct import Struct
from uuid import UUID

from quorumlog.metadata.records import CorruptRecord
from quorumlog.wire.cursor import INT16, INT32, INT64, Cursor, DecodeError, not_null
from quorumlog.wire.encoding import NO_TAGS, count, nullable_text, tagged_fields, text, unsigned_varint
from quorumlog.wire.values import Value

Partitions = dict[UUID, tuple[int, ...]]
"""Sorted partition numbers by topic id. Never changed once it is in a record."""

Epochs = dict[UUID, dict[int, int]]
"""By topic id and partition: the epoch in which the member got it. Never changed once it is in a record."""

STABLE, UNREVOKED_PARTITIONS, UNRELEASED_PARTITIONS = range(3)
UNKNOWN_STATE = 127  # stands for a state that a newer version has written


class ConsumerGroupMetadata(Value, frozen=True):
    """The log record of a consumer group's epoch (key type 3). `epoch` is None in a tombstone."""

    group_id: str
    epoch: int | None
    metadata_hash: int = 0  # of the subscribed topics and their partition counts; signed
    empty_since_ms: int = 0  # when the retention of offsets first found the group empty in this epoch


class PartitionMetadata(Value, frozen=True):
    """Kafka 4.0's log record of a group's topics (key type 4). Only its existence is kept, in order to delete it."""

    group_id: str
    exists: bool


class ClassicProtocol(Value, frozen=True):
    name: str
    metadata: bytes


class ClassicMemberMetadata(Value, frozen=True):
    """The session timeout and protocols from the JoinGroup of a classic member in a consumer group."""

    session_timeout_ms: int
    protocols: tuple[ClassicProtocol, ...]


class MemberSubscription(Value, frozen=True):
    """The data that a member has sent about itself: its identity, topics, rebalance timeout and preferred assignor."""

    instance_id: str | None = None
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    topic_names: tuple[str, ...] = ()  # sorted
    topic_regex: str = ""
    rebalance_timeout_ms: int = -1
    assignor: str | None = None
    classic: ClassicMemberMetadata | None = None  # set if the member uses the classic protocol

    @property
    def reads(self) -> tuple[tuple[str, ...], str]:
        """The topic names and the regular expression that the member subscribes to."""
        return self.topic_names, self.topic_regex


class GroupMember(Value, frozen=True):
    """The log record of a member's subscription (key type 5). `subscription` is None in a tombstone."""

    group_id: str
    member_id: str
    subscription: MemberSubscription | None


class TargetEpoch(Value, frozen=True):
    """The log record of the group epoch for which the target assignment was computed (key type 6)."""

    group_id: str
    epoch: int | None


class TargetAssignment(Value, frozen=True):
    """The log record of the partitions that a member should eventually own (key type 7)."""

    group_id: str
    member_id: str
    partitions: Partitions | None


@dataclass(frozen=True, slots=True)
class MemberAssignment:
    """A member's current assignment, with its epoch and its state of reconciliation (`reconcile.py`)."""

    epoch: int = 0  # the member epoch; -2 while a static member has left temporarily
    previous_epoch: int = 0  # still accepted, because the response with the new epoch may have been lost
    state: int = STABLE
    assigned: Epochs = field(default_factory=dict)  # the partitions that it may read
    revoking: Epochs = field(default_factory=dict)  # those that it owns until it confirms their revocation; not in `assigned`


class CurrentAssignment(Value, frozen=True):
    """The log record of a member's current assignment and epoch (key type 8). `position` is None in a tombstone."""

    group_id: str
    member_id: str
    position: MemberAssignment | None


class RegexMatches(Value, frozen=True):
    """The topics whose whole name a regular expression matches."""

    topics: tuple[str, ...]  # sorted
    version: int = 0  # the index of the metadata image in which they were matched
    timestamp_ms: int = 0


class ResolvedRegex(Value, frozen=True):
    """The log record of the topics that match a subscribed regular expression (key type 16)."""

    group_id: str
    regex: str
    resolved: RegexMatches | None


ConsumerRecord = (
    ConsumerGroupMetadata | PartitionMetadata | GroupMember | TargetEpoch | TargetAssignment | CurrentAssignment | ResolvedRegex
)
CONSUMER_KEY_TYPES = range(3, 17)

KEY_TYPES: dict[type, int] = {
    ConsumerGroupMetadata: 3,
    PartitionMetadata: 4,
    GroupMember: 5,
    TargetEpoch: 6,
    TargetAssignment: 7,
    CurrentAssignment: 8,
    ResolvedRegex: 16,
}

TWO_INT16 = Struct(">hh")
POSITION = Struct(">hiib")  # version, epoch, previous epoch, state
VERSION = INT16.pack(0)
HASH_TAG, EMPTY_SINCE_TAG = 0, 16_001


def encode_key(record: ConsumerRecord) -> bytes:
    group = record.group_id.encode()
    head = TWO_INT16.pack(KEY_TYPES[type(record)], len(group)) + group
    match record:
        case GroupMember() | TargetAssignment() | CurrentAssignment():
            return head + text(record.member_id, flexible=False)
        case ResolvedRegex():
            return head + text(record.regex, flexible=False)
        case _:
            return head


def encode_value(record: ConsumerRecord) -> bytes | None:
    match record:
        case ConsumerGroupMetadata():
            return None if record.epoch is None else VERSION + INT32.pack(record.epoch) + _group_tags(record)
        case PartitionMetadata():
            return VERSION + count(0, flexible=True) + NO_TAGS if record.exists else None
        case GroupMember():
            return None if record.subscription is None else _encode_subscription(record.subscription)
        case TargetEpoch():
            return None if record.epoch is None else VERSION + INT32.pack(record.epoch) + NO_TAGS
        case TargetAssignment():
            return None if record.partitions is None else _encode_target(record.partitions)
        case CurrentAssignment():
            return None if record.position is None else _encode_position(record.position)
        case ResolvedRegex():
            return None if record.resolved is None else _encode_resolved(record.resolved)


def decode(key_type: int, key: bytes, value: bytes | None) -> ConsumerRecord | None:
    """Decode a record of a consumer group. Return None for an unknown key type. Raises CorruptRecord."""
    if key_type not in KEY_TYPES.values():
        return None
    cursor = Cursor(key, 2)
    try:
        record = _decode_record(key_type, cursor, None if value is None else _open_value(value))
        cursor.finish()
    except DecodeError as error:
        raise CorruptRecord(f"cannot decode the group record of type {key_type} with key {key[:100]!r}: {error}") from None
    return record


# --- encoding values


def _tagged(value: bytes) -> bytes:
    """Encode a section of tagged fields that has only tag 0, with this value."""
    return b"\1\0" + unsigned_varint(len(value)) + value


def _group_tags(record: ConsumerGroupMetadata) -> bytes:
    numbers = {HASH_TAG: record.metadata_hash, EMPTY_SINCE_TAG: record.empty_since_ms}
    return tagged_fields([(tag, INT64.pack(number)) for tag, number in numbers.items() if number])


def _encode_subscription(member: MemberSubscription) -> bytes:
    return b"".join(
        (
            VERSION,
            nullable_text(member.instance_id, flexible=True),
            nullable_text(member.rack_id, flexible=True),
            text(member.client_id, flexible=True),
            text(member.client_host, flexible=True),
            _texts(member.topic_names),
            nullable_text(member.topic_regex, flexible=True),
            INT32.pack(member.rebalance_timeout_ms),
            nullable_text(member.assignor, flexible=True),
            NO_TAGS if member.classic is None else _tagged(_encode_classic(member.classic)),
        )
    )


def _encode_classic(member: ClassicMemberMetadata) -> bytes:
    """Encode the data of a classic member as a nullable struct. The leading 1 means that it is not null."""
    parts = [b"\1", INT32.pack(member.session_timeout_ms), count(len(member.protocols), flexible=True)]
    for protocol in member.protocols:
        parts += [text(protocol.name, flexible=True), unsigned_varint(len(protocol.metadata) + 1), protocol.metadata, NO_TAGS]
    return b"".join((*parts, NO_TAGS))


def _encode_target(partitions: Partitions) -> bytes:
    parts = [VERSION, count(len(partitions), flexible=True)]
    for topic_id, indexes in partitions.items():
        parts += [topic_id.bytes, _int32s(indexes), NO_TAGS]
    return b"".join((*parts, NO_TAGS))


def _encode_position(position: MemberAssignment) -> bytes:
    head = POSITION.pack(0, position.epoch, position.previous_epoch, position.state)
    return b"".join((head, *_encode_epochs(position.assigned), *_encode_epochs(position.revoking), NO_TAGS))


def _encode_epochs(epochs: Epochs) -> list[bytes]:
    parts = [count(len(epochs), flexible=True)]
    for topic_id, by_partition in epochs.items():
        parts += [topic_id.bytes, _int32s(tuple(by_partition)), _tagged(_int32s(tuple(by_partition.values())))]
    return parts


def _encode_resolved(resolved: RegexMatches) -> bytes:
    times = INT64.pack(resolved.version) + INT64.pack(resolved.timestamp_ms)
    return VERSION + _texts(resolved.topics) + times + NO_TAGS


def _texts(items: tuple[str, ...]) -> bytes:
    return b"".join((count(len(items), flexible=True), *(text(item, flexible=True) for item in items)))


def _int32s(items: tuple[int, ...]) -> bytes:
    return count(len(items), flexible=True) + Struct(f">{len(items)}i").pack(*items)


# --- decoding keys and values


def _open_value(value: bytes) -> Cursor:
    cursor = Cursor(value, items_max=len(value))
    if version := cursor.int16("version"):
        raise CorruptRecord(f"group record of version {version}: this node reads version 0")
    return cursor


def _done[Item](cursor: Cursor, item: Item) -> Item:
    """Skip the trailing tags, check that the value has no further bytes, and return `item`."""
    cursor.skip_tags()
    cursor.finish()
    return item


def _key_text(key: Cursor, name: str) -> str:
    return key.required_text(flexible=False, name=name)


def _read_tagged[Item](value: Cursor, read: Callable[[Cursor], Item], default: Item) -> Item:
    """Read the tagged field 0 with `read`, or return `default` if it is absent. Other tags are skipped."""
    item = default
    for tag in value.tags():
        if tag == 0:
            item = read(value)
        else:
            value.position = value.end
    return item


def _decode_record(key_type: int, key: Cursor, value: Cursor | None) -> ConsumerRecord:
    group_id = _key_text(key, "group")
    match key_type:
        case 3:
            return ConsumerGroupMetadata(group_id, None) if value is None else _decode_group(group_id, value)
        case 4:
            return PartitionMetadata(group_id, value is not None)
        case 5:
            return GroupMember(group_id, _key_text(key, "member"), None if value is None else _decode_subscription(value))
        case 6:
            return TargetEpoch(group_id, None if value is None else _done(value, value.int32("epoch")))
        case 7:
            return TargetAssignment(group_id, _key_text(key, "member"), None if value is None else _decode_target(value))
        case 8:
            return CurrentAssignment(group_id, _key_text(key, "member"), None if value is None else _decode_position(value))
        case 16:
            regex = _key_text(key, "regular expression")
            return ResolvedRegex(group_id, regex, None if value is None else _decode_resolved(value))
    raise AssertionError(key_type)


def _decode_group(group_id: str, value: Cursor) -> ConsumerGroupMetadata:
    epoch = value.int32("epoch")
    numbers = {HASH_TAG: 0, EMPTY_SINCE_TAG: 0}
    for tag in value.tags():
        if tag in numbers:
            numbers[tag] = value.int64(f"tagged field {tag}")
        else:
            value.position = value.end
    value.finish()
    return ConsumerGroupMetadata(group_id, epoch, numbers[HASH_TAG], numbers[EMPTY_SINCE_TAG])


def _decode_subscription(value: Cursor) -> MemberSubscription:
    subscription = MemberSubscription(
        instance_id=value.nullable_text(flexible=True, name="instance id"),
        rack_id=value.nullable_text(flexible=True, name="rack"),
        client_id=value.required_text(flexible=True, name="client id"),
        client_host=value.required_text(flexible=True, name="client host"),
        topic_names=_decode_texts(value, "topics"),
        topic_regex=value.nullable_text(flexible=True, name="regular expression") or "",
        rebalance_timeout_ms=value.int32("rebalance timeout"),
        assignor=value.nullable_text(flexible=True, name="assignor"),
        classic=_read_tagged(value, _decode_classic, default=None),
    )
    value.finish()
    return subscription


def _decode_classic(value: Cursor) -> ClassicMemberMetadata | None:
    if value.int8("classic member") <= 0:
        return None
    session_timeout_ms = value.int32("session timeout")
    protocol_count = value.count(flexible=True, item_bytes_min=3, name="protocols")
    protocols = tuple(_decode_protocol(value) for _ in range(protocol_count))
    value.skip_tags()
    return ClassicMemberMetadata(session_timeout_ms, protocols)


def _decode_protocol(value: Cursor) -> ClassicProtocol:
    name = value.required_text(flexible=True, name="protocol")
    metadata = value.blob(not_null(value.length(flexible=True, name="metadata"), "metadata"), "metadata")
    value.skip_tags()
    return ClassicProtocol(name, metadata)


def _decode_target(value: Cursor) -> Partitions:
    partitions: Partitions = {}
    for _ in range(value.count(flexible=True, item_bytes_min=18, name="topics")):
        topic_id = value.uuid("topic id")
        partitions[topic_id] = value.int32s(flexible=True, name="partitions")
        value.skip_tags()
    return _done(value, partitions)


def _decode_position(value: Cursor) -> MemberAssignment:
    epoch = value.int32("epoch")
    previous_epoch = value.int32("previous epoch")
    state = value.int8("state")
    assigned, revoking = _decode_epochs(value, epoch), _decode_epochs(value, epoch)
    return _done(
        value, MemberAssignment(epoch, previous_epoch, state if state in range(3) else UNKNOWN_STATE, assigned, revoking)
    )


def _decode_epochs(value: Cursor, member_epoch: int) -> Epochs:
    epochs: Epochs = {}
    for _ in range(value.count(flexible=True, item_bytes_min=18, name="topics")):
        topic_id = value.uuid("topic id")
        partitions = value.int32s(flexible=True, name="partitions")
        assignment_epochs: tuple[int, ...]
        assignment_epochs = _read_tagged(value, lambda tagged: tagged.int32s(flexible=True, name="assignment epochs"), default=())
        if len(assignment_epochs) != len(partitions):  # as before Kafka 4.3
            assignment_epochs = (max(member_epoch, 0),) * len(partitions)
        epochs[topic_id] = dict(zip(partitions, assignment_epochs, strict=True))
    return epochs


def _decode_resolved(value: Cursor) -> RegexMatches:
    return _done(value, RegexMatches(_decode_texts(value, "topics"), value.int64("version"), value.int64("timestamp")))


def _decode_texts(value: Cursor, name: str) -> tuple[str, ...]:
    text_count = value.count(flexible=True, item_bytes_min=1, name=name)
    return tuple(value.required_text(flexible=True, name=name) for _ in range(text_count))
