"""Tests that a request with too many items gets a well-formed error response in every API."""

from typing import Any

import pytest

from quorumlog.node.api_table import API_TABLE
from quorumlog.node.kafka.refusals import refusal_of_large
from quorumlog.wire.catalogue import FETCH, api_name
from quorumlog.wire.codec import decode_response, encode_request, encode_response
from quorumlog.wire.cursor import DecodeError, TooManyItems
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.message import Struct
from quorumlog.wire.schema import STRUCT, MessageDirection, StructSchema, message_schema

LIST_OFFSETS, OFFSET_FETCH, DELETE_TOPICS, ALTER_CLIENT_QUOTAS, ALTER_CREDENTIALS = 2, 9, 20, 49, 51
WHY = TooManyItems("too many")
WITHOUT_CODES = {"describe_cluster", "api_versions"}


def body_of(schema: StructSchema) -> dict[str, Any]:
    """Return a sample request body for the schema, with two items in each array."""
    values = {"string": "x", "bytes": b"", "uuid": None}
    body: dict[str, Any] = {}
    for field in schema.fields:
        if field.kind == STRUCT:
            assert field.items is not None
            one = body_of(field.items)
            body[field.name] = [one, one] if field.is_array else one
        elif field.is_array and field.kind != "uuid":
            body[field.name] = [values.get(field.kind, 3)] * 2
        elif field.kind in ("string", "bytes"):
            body[field.name] = values[field.kind]
    return body


def codes_in(message: Any) -> set[int]:
    """Return all nonzero error codes at any depth of a decoded response."""
    if isinstance(message, tuple):
        return set().union(*map(codes_in, message))
    if not isinstance(message, Struct):
        return set()
    names: tuple[str, ...] = message.__slots__
    own = {value for name in names if name.endswith("error_code") and (value := getattr(message, name))}
    return own.union(*(codes_in(getattr(message, name)) for name in names))


@pytest.mark.parametrize("api_key", [key for key, api in API_TABLE.items() if api.decode is None], ids=api_name)
def test_every_api_can_refuse_a_large_request(api_key: int) -> None:
    """Every API version that has an array can encode the refusal of a large request as INVALID_REQUEST."""
    for version in API_TABLE[api_key].versions:
        asked = body_of(message_schema(api_key, version, MessageDirection.REQUEST))
        if not any(isinstance(value, list) for value in asked.values()):
            continue
        frame = memoryview(encode_request(api_key, version, asked))
        body = encode_response(api_key, version, refusal_of_large(api_key, version, frame, 0, WHY))
        assert codes_in(decode_response(api_key, version, body)) == {ErrorCode.invalid_request}, version


def refused(api_key: int, version: int, asked: dict[str, Any]) -> Any:
    frame = memoryview(encode_request(api_key, version, asked))
    return decode_response(api_key, version, encode_response(api_key, version, refusal_of_large(api_key, version, frame, 0, WHY)))


def test_a_refusal_repeats_the_requested_items() -> None:
    """A refusal repeats the requested items, whether the request lists them as structs, strings or numbers."""
    partitions = [{"partition_index": number} for number in range(3)]
    (topic,) = refused(LIST_OFFSETS, 7, {"topics": [{"name": "a", "partitions": partitions}]}).topics
    assert (topic.name, [one.partition_index for one in topic.partitions]) == ("a", [0, 1, 2])
    assert [one.name for one in refused(DELETE_TOPICS, 5, {"topic_names": ["a", "b"]}).responses] == ["a", "b"]
    (topic,) = refused(OFFSET_FETCH, 1, {"topics": [{"name": "a", "partition_indexes": [4, 5]}]}).topics
    assert [one.partition_index for one in topic.partitions] == [4, 5]


def test_entities_and_users_are_named_as_admin_clients_expect() -> None:
    """A refusal has a result for each quota entity, and exactly one for each user, as admin clients expect."""
    entity = [{"entity_type": "user", "entity_name": "alice"}]
    quota = {"entity": entity, "ops": [{"key": "producer_byte_rate", "value": 1.0, "remove": False}]}
    (entry,) = refused(ALTER_CLIENT_QUOTAS, 1, {"entries": [quota], "validate_only": False}).entries
    assert [(one.entity_type, one.entity_name) for one in entry.entity] == [("user", "alice")]

    new = {"iterations": 4096, "salt": b"salt", "salted_password": b"x"}
    deletions = [{"name": "alice", "mechanism": 1}, {"name": "bob", "mechanism": 1}]
    upsertions = [{"name": "alice", "mechanism": 2} | new, {"name": "carol", "mechanism": 2} | new]
    answer = refused(ALTER_CREDENTIALS, 0, {"deletions": deletions, "upsertions": upsertions})
    assert [one.user for one in answer.results] == ["alice", "bob", "carol"]


def test_a_refusal_lists_only_the_first_items(monkeypatch: pytest.MonkeyPatch) -> None:
    """A refusal lists only the first `NAMED_MAX` items, and a request beyond `READ_MAX` raises DecodeError."""
    monkeypatch.setattr("quorumlog.node.kafka.refusals.NAMED_MAX", 5)
    topics = [{"name": f"t{number}", "partitions": [{"partition_index": 1}, {"partition_index": 2}]} for number in range(50)]
    answer = refused(LIST_OFFSETS, 7, {"topics": topics})
    assert [(topic.name, len(topic.partitions)) for topic in answer.topics] == [("t0", 2), ("t1", 1)]
    monkeypatch.setattr("quorumlog.node.kafka.refusals.READ_MAX", 100)
    with pytest.raises(DecodeError, match=r"too many items: .* more would exceed the limit"):
        refused(LIST_OFFSETS, 7, {"topics": topics})


def test_a_refused_fetch_has_a_top_level_error_code() -> None:
    assert refusal_of_large(FETCH, 12, memoryview(b""), 0, WHY).error_code == ErrorCode.invalid_request
