"""A dedicated codec for Produce, v3 to v13. Records are never copied: they are views of the frame.

v3: record batches, transactions    v5: log start offset in the answer    v8: errors of single records
v9: flexible    v10: the new leader in the answer (KIP-951)    v13: topic ids in place of names

request   transactional id, acks int16, timeout ms int32, [topic: name or id, [index int32, records]]
response  [topic: name or id, [index int32, error int16, base offset int64, log append time int64, log start offset int64 (v5),
          [batch index int32, message] (v8), error message (v8), tag 0: leader (v10)]], throttle ms int32,
          tag 0: endpoints (v10)
"""

import struct
from dataclasses import dataclass
from uuid import UUID

from quorumlog.wire.batches import Buffer
from quorumlog.wire.catalogue import PRODUCE
from quorumlog.wire.cursor import INT32, Cursor, DecodeError
from quorumlog.wire.encoding import NO_TAGS, count, nullable_error_message, tagged_fields, text
from quorumlog.wire.headers import read_request_header
from quorumlog.wire.ids import NO_TOPIC_ID
from quorumlog.wire.leader_hints import CurrentLeader, NodeEndpoint, encoded_endpoints

from .ids import Offset

VERSIONS = range(3, 14)
FLEXIBLE_FROM = 9
LEADER_HINTS_FROM = 10
TOPIC_IDS_FROM = 13
PARTITIONS_AT_ONCE_MAX = 2_000  # topics count too

ACKS_AND_TIMEOUT = struct.Struct(">hi")
PRODUCED_V3 = struct.Struct(">ihqq")
PRODUCED_V5 = struct.Struct(">ihqqq")


@dataclass(slots=True)
class ProducePartition:
    index: int
    records: memoryview | None
    """The batches as they came: a view of the frame, which it keeps alive."""


@dataclass(slots=True)
class ProduceTopic:
    name: str | None
    """None from v13 on, where there is an id."""
    topic_id: UUID
    partitions: tuple[ProducePartition, ...]


@dataclass(slots=True)
class ProduceRequest:
    transactional_id: str | None
    acks: int
    timeout_ms: int
    topics: tuple[ProduceTopic, ...]


@dataclass(frozen=True, slots=True)
class RecordError:
    batch_index: int
    message: str | None = None


@dataclass(slots=True)
class ProducedPartition:
    """The part of a Produce response for one partition. Fields that a version lacks are not encoded."""

    index: int
    error_code: int = 0
    base_offset: Offset = -1
    log_append_time_ms: int = -1
    """-1 unless the topic uses LogAppendTime."""
    log_start_offset: Offset = -1
    record_errors: tuple[RecordError, ...] = ()
    error_message: str | None = None
    current_leader: CurrentLeader | None = None


@dataclass(slots=True)
class ProducedTopic:
    name: str | None
    topic_id: UUID
    partitions: tuple[ProducedPartition, ...]


@dataclass(slots=True)
class ProduceResponse:
    topics: tuple[ProducedTopic, ...]
    throttle_time_ms: int = 0
    node_endpoints: tuple[NodeEndpoint, ...] = ()
    """The addresses of the leaders that the partitions name in `current_leader`."""


def decode_produce(version: int, frame: Buffer, position: int = 0, *, items_max: int = PARTITIONS_AT_ONCE_MAX) -> ProduceRequest:
    """Decode the Produce request whose body begins at `position`. As in Kafka, bytes after it are ignored.

    Raises DecodeError.
    """
    assert version in VERSIONS, version
    cursor = Cursor(frame, position, items_max=items_max)
    try:
        request = _request(cursor, version)
    except DecodeError as error:
        raise type(error)(f"malformed produce v{version} request: {error}") from None
    return request


def expects_no_response(frame: Buffer) -> bool:
    """Return whether a request frame is a Produce with acks=0. Only its beginning is read, and must be valid."""
    try:
        header, position = read_request_header(frame)
        if header.api_key != PRODUCE or header.api_version not in VERSIONS:
            return False
        cursor = Cursor(frame, position)
        cursor.nullable_text(flexible=header.api_version >= FLEXIBLE_FROM, name="transactional_id")
        acks, _ = cursor.unpack(ACKS_AND_TIMEOUT, "acks and timeout")
    except DecodeError:
        return False
    return not acks


def encode_produce_response(version: int, response: ProduceResponse) -> bytes:
    assert version in VERSIONS, version
    flexible = version >= FLEXIBLE_FROM
    pieces = [count(len(response.topics), flexible=flexible)]
    for topic in response.topics:
        pieces += (_topic_key(topic, version), count(len(topic.partitions), flexible=flexible))
        for partition in topic.partitions:
            is_plain = not partition.record_errors and partition.error_message is None and partition.current_leader is None
            numbers = partition.index, partition.error_code, partition.base_offset, partition.log_append_time_ms
            pieces += (
                PRODUCED_V5.pack(*numbers, partition.log_start_offset) if version >= 5 else PRODUCED_V3.pack(*numbers),
                _NO_DETAILS[version] if is_plain else _details(partition, version),
            )
        if flexible:
            pieces.append(NO_TAGS)
    pieces.append(INT32.pack(response.throttle_time_ms))
    if flexible:
        has_endpoints = version >= LEADER_HINTS_FROM and response.node_endpoints
        pieces.append(tagged_fields([(0, encoded_endpoints(response.node_endpoints))]) if has_endpoints else NO_TAGS)
    return b"".join(pieces)


def _request(cursor: Cursor, version: int) -> ProduceRequest:
    flexible = version >= FLEXIBLE_FROM
    transactional_id = cursor.nullable_text(flexible=flexible, name="transactional_id")
    acks, timeout_ms = cursor.unpack(ACKS_AND_TIMEOUT, "acks and timeout")
    topics_count = cursor.count(flexible=flexible, item_bytes_min=3 if flexible else 6, name="topics")
    topics = tuple([_topic(cursor, version) for _ in range(topics_count)])
    if flexible:
        cursor.skip_tags()
    return ProduceRequest(transactional_id, acks, timeout_ms, topics)


def _topic(cursor: Cursor, version: int) -> ProduceTopic:
    flexible = version >= FLEXIBLE_FROM
    if version >= TOPIC_IDS_FROM:
        name, topic_id = None, cursor.uuid("topic_id")
    else:
        name, topic_id = cursor.required_text(flexible=flexible, name="topic name"), NO_TOPIC_ID
    partitions_count = cursor.count(flexible=flexible, item_bytes_min=6 if flexible else 8, name="partitions")
    partitions = []
    for _ in range(partitions_count):
        (index,) = cursor.unpack(INT32, "partition index")
        length = cursor.unsigned_varint("records") - 1 if flexible else cursor.length(flexible=False, name="records")
        partitions.append(ProducePartition(index, None if length < 0 else cursor.view(length, "records")))
        if flexible:
            cursor.skip_tags()
    if flexible:
        cursor.skip_tags()
    return ProduceTopic(name, topic_id, tuple(partitions))


def _topic_key(topic: ProducedTopic, version: int) -> bytes:
    """Encode a topic's name or, from v13 on, its id."""
    if version >= TOPIC_IDS_FROM:
        return topic.topic_id.bytes
    assert topic.name is not None, topic
    return text(topic.name, flexible=version >= FLEXIBLE_FROM)


def _details(produced: ProducedPartition, version: int) -> bytes:
    """Encode what follows the numbers of a partition: the errors of records, the error message, and the new leader."""
    if version < 8:
        return b""
    flexible = version >= FLEXIBLE_FROM
    pieces = [count(len(produced.record_errors), flexible=flexible)]
    for error in produced.record_errors:
        pieces += (INT32.pack(error.batch_index), nullable_error_message(error.message, flexible=flexible))
        if flexible:
            pieces.append(NO_TAGS)
    pieces.append(nullable_error_message(produced.error_message, flexible=flexible))
    if flexible:
        leader = produced.current_leader if version >= LEADER_HINTS_FROM else None
        pieces.append(NO_TAGS if leader is None else tagged_fields([(0, leader.encoded())]))
    return b"".join(pieces)


_NO_DETAILS = {version: _details(ProducedPartition(0), version) for version in VERSIONS}
