"""Tests that the Kafka message codec agrees with the kio library, and rejects malformed input with DecodeError."""

import contextlib
from random import Random
from typing import Any
from uuid import UUID

import pytest
from kio.schema.errors import ErrorCode

from quorumlog.wire import codec
from quorumlog.wire.catalogue import api_name, known_versions
from quorumlog.wire.codec import DecodeError, EncodeError, Struct
from quorumlog.wire.cursor import TooManyItems
from quorumlog.wire.encoding import unsigned_varint
from quorumlog.wire.ids import NO_TOPIC_ID
from quorumlog.wire.schema import MessageDirection, is_flexible
from tests.wire import twin
from tests.wire.mutations import mutate, peak_bytes

MESSAGES_EACH = 3
MUTATIONS_EACH = 4
METADATA = 3
OFFSET_COMMIT = 8
OFFSET_FETCH = 9
DELETE_TOPICS = 20
ALTER_CONFIGS = 33


def encode(api_key: int, version: int, direction: MessageDirection, body: Any) -> bytes:
    return (codec.encode_request if direction is MessageDirection.REQUEST else codec.encode_response)(api_key, version, body)


def decode(api_key: int, version: int, direction: MessageDirection, frame: bytes) -> Struct:
    return (codec.decode_request if direction is MessageDirection.REQUEST else codec.decode_response)(api_key, version, frame)


def assert_holds(struct: Any, body: Any) -> None:
    if isinstance(body, dict):
        for name, value in body.items():
            assert_holds(getattr(struct, name), value)
    elif isinstance(body, list):
        assert len(struct) == len(body)
        for item, expected in zip(struct, body, strict=True):
            assert_holds(item, expected)
    else:
        assert struct == body
        assert type(struct) is type(body) or isinstance(body, ErrorCode)


@pytest.mark.slow
@pytest.mark.parametrize("api_key", twin.ALL_APIS, ids=api_name)
def test_agrees_with_kio(api_key: int) -> None:
    """Random messages of every version encode to the same bytes as with kio, and decode to the original fields."""
    random = Random(api_key)
    for version, direction in twin.every_message(api_key):
        for _ in range(MESSAGES_EACH):
            entity, body = twin.random_message(random, api_key, version, direction)
            expected = twin.encode(entity)
            assert encode(api_key, version, direction, body) == expected, (version, direction, body)
            struct = decode(api_key, version, direction, expected)
            assert_holds(struct, body)
            assert encode(api_key, version, direction, struct.as_dict()) == expected


@pytest.mark.parametrize("api_key", twin.ALL_APIS, ids=api_name)
def test_mutations_are_refused_or_read(api_key: int) -> None:
    """A randomly corrupted message either decodes or raises a DecodeError that names its API."""
    random = Random(api_key)
    for version, direction in twin.every_message(api_key):
        frame = twin.encode(twin.random_message(random, api_key, version, direction)[0])
        for _ in range(MUTATIONS_EACH):
            mutated = mutate(random, frame)
            try:
                struct = decode(api_key, version, direction, mutated)
            except DecodeError as error:
                assert str(error).startswith(api_name(api_key))
            else:
                assert isinstance(struct, Struct)


@pytest.mark.parametrize("cut", range(60))
def test_every_prefix_is_refused(cut: int) -> None:
    """A request that is truncated at any byte raises DecodeError."""
    body = {"topics": [{"name": "orders", "topic_id": UUID(int=5)}, {"name": None, "topic_id": UUID(int=6)}]}
    frame = codec.encode_request(METADATA, 12, body)
    with pytest.raises(DecodeError):
        codec.decode_request(METADATA, 12, frame[: min(cut, len(frame) - 1)])


def test_bytes_behind_a_request_are_ignored() -> None:
    """Trailing bytes after a request are ignored, because librdkafka 2.16.1 sends them when it requests all topics.

    It reserves four bytes for the count, and uses one.
    """
    request = codec.decode_request(METADATA, 13, bytes.fromhex("00 000000 01 00 00"))
    assert request.topics is None
    assert request.allow_auto_topic_creation is False


def test_bytes_behind_a_response_are_refused() -> None:
    """Trailing bytes after a response raise a DecodeError that names the API and version."""
    frame = codec.encode_response(METADATA, 9, {}) + b"x"
    with pytest.raises(DecodeError, match="metadata v9 response: 1 bytes follow the message"):
        codec.decode_response(METADATA, 9, frame)


@pytest.mark.parametrize("frame", [b"\xff\xff\xff\xff\x0f", b"\xff\xff\xff\xff\x07" + b"\x01" * 100])
def test_hostile_counts_reserve_nothing(frame: bytes) -> None:
    """Decoding an array that claims billions of items allocates almost no memory."""
    peak_of(METADATA, 9, frame)  # compiles the decoder
    assert peak_of(METADATA, 9, frame) < 20_000


def test_memory_is_a_small_multiple_of_the_input() -> None:
    """Decoding a frame full of minimal structs uses less than 60 times its size in memory."""
    frame = commit_of(topic=b"\x01\x01\x00", count=1_800)
    assert peak_of(OFFSET_COMMIT, 9, frame) < 60 * len(frame)


def commit_of(topic: bytes, count: int) -> bytes:
    """Return an encoded OffsetCommit request that repeats the encoded `topic` entry `count` times."""
    empty = codec.encode_request(OFFSET_COMMIT, 9, {"topics": []})
    assert empty.endswith(b"\x01\x00")
    return empty[:-2] + unsigned_varint(count + 1) + topic * count + b"\x00"


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("kind", ["structs", "strings", "numbers"])
@pytest.mark.slow
def test_a_message_has_a_bounded_number_of_items(kind: str) -> None:
    """An array of structs, strings or numbers above the item limit is refused before its items are allocated."""
    many = unsigned_varint(300_001)
    api_key, version, frame = {
        "structs": (OFFSET_COMMIT, 9, commit_of(topic=b"\x01\x01\x00", count=300_000)),
        "strings": (DELETE_TOPICS, 4, many + b"\x01" * 300_000 + b"\x00" * 5),
        "numbers": (OFFSET_FETCH, 6, b"\x01\x02\x01" + many + bytes(1_200_000) + bytes(2)),
    }[kind]
    with pytest.raises(TooManyItems, match=r"claims 300000 items, and this message may have (2000|1999) more"):
        codec.decode_request(api_key, version, frame)
    assert peak_of(api_key, version, frame) < 20_000
    assert codec.decode_request(api_key, version, frame, items_max=300_001)


@pytest.mark.parametrize("version", [1, 5])
def test_text_that_is_not_utf_8_is_replaced(version: int) -> None:
    """Invalid UTF-8 in a request is decoded with replacement characters, and still fits into a response."""
    for raw in (b"ab\xffcd", b"\xff" * 32767):
        frame = codec.encode_request(DELETE_TOPICS, version, {"topic_names": ["#" * len(raw)]}).replace(b"#" * len(raw), raw)
        (name,) = codec.decode_request(DELETE_TOPICS, version, frame).topic_names
        assert name.strip("\ufffd") == ("ab\ufffdcd" if len(raw) == 5 else "")
        assert codec.encode_response(DELETE_TOPICS, version, {"responses": [{"name": name}]})


@pytest.mark.parametrize("version", [1, 2])
def test_a_long_error_message_is_truncated(version: int) -> None:
    """An overlong error message, such as one that quotes a very long topic name, is truncated when it is encoded."""
    sentence = "there is no topic " + "\ufffd" * 32767
    body = codec.encode_response(ALTER_CONFIGS, version, {"responses": [{"error_message": sentence}]})
    (refused,) = codec.decode_response(ALTER_CONFIGS, version, body).responses
    assert len(refused.error_message) > 10_000
    assert sentence.startswith(refused.error_message)


@pytest.mark.parametrize("version", [8, 9])
def test_long_texts_are_refused(version: int) -> None:
    """Strings over 32,767 bytes are refused, as in Kafka, even in versions with a varint length."""
    longest = codec.encode_request(METADATA, version, {"topics": [{"name": "x" * 32767}]})
    assert len(codec.decode_request(METADATA, version, longest).topics[0].name) == 32767
    with pytest.raises(EncodeError, match="the text has 32768 bytes, allowed are 32767"):
        codec.encode_request(METADATA, version, {"topics": [{"name": "x" * 32768}]})
    with pytest.raises(DecodeError, match="name has 32768 bytes, allowed are 32767"):
        codec.decode_request(METADATA, 9, b"\x02" + unsigned_varint(32769) + b"x" * 40000)


def peak_of(api_key: int, version: int, frame: bytes) -> int:
    def read() -> None:
        with contextlib.suppress(DecodeError):
            codec.decode_request(api_key, version, frame)

    return peak_bytes(read)


def test_fields_of_other_versions_hold_their_defaults() -> None:
    """A decoded request has default values for the fields that its version lacks."""
    oldest = codec.decode_request(METADATA, 0, codec.encode_request(METADATA, 0, {"topics": [{"name": "a"}]}))
    assert oldest.allow_auto_topic_creation is True
    assert oldest.include_topic_authorized_operations is False
    assert oldest.topics[0].topic_id is NO_TOPIC_ID
    fetch = codec.decode_request(1, 4, codec.encode_request(1, 4, {"replica_id": 3, "max_wait_ms": 500}))
    assert (fetch.replica_id, fetch.max_wait_ms, fetch.session_epoch, fetch.cluster_id) == (3, 500, -1, None)
    assert fetch.replica_state.replica_epoch == -1
    with pytest.raises(AttributeError, match="has no field 'replica_ids'"):
        _ = fetch.replica_ids


def test_missing_fields_take_the_schema_default() -> None:
    """Fields that the caller omits from a response are encoded with their schema defaults."""
    response = codec.decode_response(METADATA, 12, codec.encode_response(METADATA, 12, {}))
    assert (response.controller_id, response.cluster_id, response.topics) == (-1, None, ())


def test_an_unknown_field_name_raises_encode_error() -> None:
    """Encoding ignores a field of another version, but raises EncodeError for a field that no version has."""
    codec.encode_response(
        METADATA, 0, {"throttle_time_ms": 5, "cluster_id": "c", "topics": [{"topic_id": NO_TOPIC_ID, "name": "a"}]}
    )
    with pytest.raises(EncodeError, match="metadata v12 response: MetadataResponseTopic has no field topic"):
        codec.encode_response(METADATA, 12, {"topics": [{"topic": "a"}]})


@pytest.mark.parametrize(
    "topic", [{"error_code": 2**15}, {"error_code": None}, {"name": None}, {"name": 5}, {"partitions": 7}, {"name": "x" * 2**15}]
)
def test_a_value_that_does_not_fit_its_field_raises_encode_error(topic: dict[str, Any]) -> None:
    """A value of the wrong type or size raises an EncodeError that names the message."""
    with pytest.raises(EncodeError, match="metadata v1 response"):
        codec.encode_response(METADATA, 1, {"topics": [{"name": "a"} | topic]})


def test_unknown_tags_are_stepped_over() -> None:
    """The decoder skips tagged fields that it does not know."""
    plain = codec.encode_request(METADATA, 9, {"topics": None})
    struct = codec.decode_request(METADATA, 9, plain[:-1] + b"\x01\x63\x03abc")
    assert struct == codec.decode_request(METADATA, 9, plain)


def test_a_tagged_field_must_fill_its_size() -> None:
    """A tagged value shorter or longer than announced is refused."""
    fetch = codec.encode_request(1, 12, {"cluster_id": "abc"})
    assert fetch.endswith(b"\x01\x00\x04\x04abc")
    for size in (b"\x03", b"\x05"):
        with pytest.raises(DecodeError):
            codec.decode_request(1, 12, fetch[:-5] + size + fetch[-4:] + b"\x00")


def test_memoryviews_are_read_like_bytes() -> None:
    """Decoding from a memoryview at an offset gives the same result as decoding from bytes."""
    frame = codec.encode_request(METADATA, 12, {"topics": [{"name": "ä"}]})
    view = memoryview(b"head" + frame)
    assert codec.decode_request(METADATA, 12, view, 4) == codec.decode_request(METADATA, 12, frame)


def test_structs_are_frozen() -> None:
    """Decoded structs are immutable, because default values are shared between messages."""
    struct = codec.decode_request(METADATA, 12, codec.encode_request(METADATA, 12, {}))
    with pytest.raises(AttributeError):
        struct.topics = ()  # type: ignore[attr-defined]


def test_the_catalogue_has_the_versions_of_kafka() -> None:
    """The API catalogue has the Produce and Fetch versions of Kafka 4.3, and no versions for an unknown key."""
    assert (api_name(0), known_versions(0), known_versions(1)) == ("produce", range(3, 14), range(4, 19))
    assert (known_versions(999), api_name(999)) == (range(0), "api 999")
    assert (is_flexible(0, 8), is_flexible(0, 9)) == (False, True)
    with pytest.raises(KeyError):
        codec.decode_request(METADATA, 99, b"")
