"""Kafka's format of the subscriptions and assignments that classic members of the protocol type "consumer" exchange.

The coordinator reads it to know a group's topics, to withhold partitions, and to serve classic members in groups of KIP-848.

    subscription  int16 version | [] text topics | ?bytes user data | v1+ [] of (text topic | [] int32 partitions) owned
                  | v2+ int32 generation | v3+ ?text rack
    assignment    int16 version | [] of (text topic | [] int32 partitions) | ?bytes user data

`text` has an int16 length. `bytes` and arrays `[]` have an int32 length, and -1 is null (`?`). Newer fields are ignored.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from struct import Struct

from quorumlog.wire.cursor import INT16, INT32, Cursor, DecodeError
from quorumlog.wire.encoding import text
from quorumlog.wire.values import Value

PROTOCOL_TYPE = "consumer"
VERSION_MAX = 3

NULL_BYTES = INT32.pack(-1)

ByName = dict[str, tuple[int, ...]]  # partition numbers by topic name


@dataclass(frozen=True, slots=True)
class ClassicSubscription:
    """A classic consumer's decoded JoinGroup metadata: its topics, and the partitions that it owns."""

    version: int
    topics: tuple[str, ...]
    owned: ByName = field(default_factory=dict)
    rack_id: str | None = None


class ClassicAssignment(Value, frozen=True):
    partitions: ByName
    user_data: bytes


def read_subscription(metadata: bytes) -> ClassicSubscription:
    """Decode a consumer's JoinGroup metadata. Raises DecodeError."""
    cursor = Cursor(metadata, items_max=len(metadata))
    version = _version(cursor)
    topics = _topics(cursor)
    _blob(cursor)
    owned = _partitions(cursor) if version >= 1 else {}
    if version >= 2:
        cursor.int32("generation")
    rack_id = cursor.nullable_text(flexible=False, name="rack") if version >= 3 else None
    return ClassicSubscription(version, topics, owned, rack_id)


def subscribed_topics(metadata: bytes) -> frozenset[str] | None:
    """Return the topics in a consumer's JoinGroup metadata, or None if it is not a valid subscription.

    Only the beginning is read, which all versions share. Unreadable metadata is no error, because only members must understand
    it.
    """
    cursor = Cursor(metadata, items_max=len(metadata))
    try:
        _version(cursor)
        return frozenset(_topics(cursor))
    except DecodeError:
        return None


def version_of(metadata: bytes) -> int:
    """Return the version of an encoded subscription or assignment, or 0 if it is missing or negative.

    A member reads assignments in the version of its subscription. The bytes may be invalid, because only the metadata of the
    chosen protocol is validated.
    """
    return max(int.from_bytes(metadata[:2], "big", signed=True), 0)


def read_assignment(assignment: bytes) -> ClassicAssignment:
    """Decode a consumer's assignment. Empty bytes mean that nothing was assigned. Raises DecodeError."""
    if not assignment:
        return ClassicAssignment({}, b"")
    cursor = Cursor(assignment, items_max=len(assignment))
    _version(cursor)
    return ClassicAssignment(_partitions(cursor), _blob(cursor))


def must_rejoin_to_revoke(metadata: bytes, assignment: bytes) -> bool:
    """Return whether a member must rejoin to release partitions that it owned when it joined, but was not assigned."""
    try:
        owned = read_subscription(metadata).owned
        assigned = read_assignment(assignment).partitions
    except DecodeError:
        return False
    return any(set(indexes) - set(assigned.get(topic, ())) for topic, indexes in owned.items())


def write_assignment(partitions: Mapping[str, tuple[int, ...]], version: int, user_data: bytes = b"") -> bytes:
    """Encode a consumer's assignment in `version`, or in the newest known version if that is lower."""
    parts = [INT16.pack(min(version, VERSION_MAX)), INT32.pack(len(partitions))]
    for topic, indexes in partitions.items():
        parts += [text(topic, flexible=False), INT32.pack(len(indexes)), Struct(f">{len(indexes)}i").pack(*indexes)]
    return b"".join((*parts, INT32.pack(len(user_data)) + user_data if user_data else NULL_BYTES))


def _version(cursor: Cursor) -> int:
    version = cursor.int16("version")
    if version < 0:
        raise DecodeError(f"the consumer protocol has the negative version {version}")
    return version


def _topics(cursor: Cursor) -> tuple[str, ...]:
    count = cursor.count(flexible=False, item_bytes_min=2, name="topics")
    return tuple(cursor.required_text(flexible=False, name="topic") for _ in range(count))


def _partitions(cursor: Cursor) -> ByName:
    count = cursor.count(flexible=False, item_bytes_min=6, name="topics")
    partitions: ByName = {}
    for _ in range(count):
        topic = cursor.required_text(flexible=False, name="topic")
        partitions[topic] = cursor.int32s(flexible=False, name="partitions")
    return partitions


def _blob(cursor: Cursor) -> bytes:
    length = cursor.length(flexible=False, name="user data")
    return b"" if length < 0 else cursor.blob(length, "user data")
