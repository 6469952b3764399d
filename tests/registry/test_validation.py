"""Tests of broker-side schema validation, which accepts only records that use a registered schema."""

import json
from dataclasses import dataclass, field, replace
from typing import Any
from uuid import UUID

import pytest

from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.metadata.features.schemas import RECORD_NAME, TOPIC_NAME, TOPIC_RECORD_NAME
from quorumlog.registry.exchange import QUESTION, RegistryRequest, decide
from quorumlog.registry.parsed import Effort, TooMuchWork
from quorumlog.registry.validation.examination import BatchValidation
from quorumlog.registry.validation.facts import KnownSchemas, read_answer
from quorumlog.registry.validation.rules import rules_of
from quorumlog.wire.batches import read_header
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record, build_batch
from tests.registry.registry import Registry, record
from tests.registry.registry import field as of

IDS, PAYLOADS = (TopicConfig(quorumlog_schema_validation=mode) for mode in ("id", "payload"))
ORDER = record(of("id"))
DATA = b"\x02a"  # of an order with the id "a"


def framed(schema_id: int, data: bytes = DATA) -> bytes:
    return b"\0" + schema_id.to_bytes(4, "big") + data


@dataclass
class ValidationHarness:
    """A schema registry and a leader's schema cache, for validating batches of the topic `orders`."""

    registry: Registry = field(default_factory=Registry)
    known: KnownSchemas = field(default_factory=KnownSchemas)
    questions: int = 0

    def refused(self, config: TopicConfig, *records: Record, compression: Compression = Compression.NONE) -> dict[int, str]:
        """Validate the records as one batch, and return the error message of each refused record by its index."""
        batch = build_batch(list(records), compression=compression)
        rules = rules_of("orders", config)
        examination = BatchValidation(
            batch, read_header(batch), rules, self.known, part_bytes_max=1_000, decompressed_bytes_max=1 << 20
        )
        examination.run(Effort(100_000), may_parse=True)
        while examination.question:
            self.questions += 1
            answer, _ = decide(self.registry.state, RegistryRequest(QUESTION, "", body=examination.question.encode()))
            examination.learn(read_answer(answer.body, self.known.schemas))
            examination.run(Effort(100_000), may_parse=True)
        return {error.batch_index: str(error.message) for error in examination.errors}

    def takes(self, config: TopicConfig, value: bytes | None = None, **more: Any) -> bool:
        return not self.refused(config, Record(value=value, **more))


def test_values_begin_with_the_id_of_a_schema_of_the_topic() -> None:
    """A value is refused with a reason unless it is null or begins with the id of one of the topic's schemas."""
    scene = ValidationHarness()
    mine, other = scene.registry.register("orders-value", ORDER), scene.registry.register("bills-value", record(of("sum")))
    values = [framed(mine), b"{}", framed(99), framed(other), None, framed(mine, b"?"), b""]
    no_id = "The value does not begin with the id of a schema (a byte 0, and the id in 4 bytes)."
    found = {
        1: no_id,
        2: "The value has the schema 99, which is not registered.",
        3: f"The value has the schema {other}, which is not registered for the subject orders-value.",
        6: no_id,
    }
    for compression in Compression:
        assert scene.refused(IDS, *(Record(value=value) for value in values), compression=compression) == found
    wrong = {5: "The value does not fit its schema: id: the length -32 is negative."}
    assert scene.refused(PAYLOADS, *(Record(value=value) for value in values)) == found | wrong


def test_keys_need_a_schema_if_the_topic_has_some_for_keys() -> None:
    """Plain keys are accepted unless the topic has a key subject or a setting requires key validation."""
    scene = ValidationHarness()
    schema_id = scene.registry.register("orders-value", ORDER)
    assert scene.takes(PAYLOADS, framed(schema_id), key=b"plain")
    assert not scene.takes(TopicConfig(confluent_key_schema_validation=True), b"any value", key=b"plain")
    key_id = scene.registry.register("orders-key", "string")
    assert scene.refused(PAYLOADS, Record(value=None, key=b"plain"))[0].startswith("The key does not begin")
    assert scene.takes(PAYLOADS, framed(schema_id), key=framed(key_id))
    assert scene.takes(PAYLOADS, framed(schema_id), key=None)
    assert not scene.takes(PAYLOADS, framed(schema_id), key=framed(key_id, b"\x05"))
    assert scene.takes(TopicConfig(confluent_value_schema_validation=True), framed(schema_id, b"?"), key=b"plain")


def test_a_header_can_name_the_schema() -> None:
    """A record header can give the schema's id or GUID, and the value then has no id prefix."""
    scene = ValidationHarness()
    schema_id = scene.registry.register("orders-value", ORDER)
    (version,) = scene.registry.state.versions("orders-value")
    guid = b"\1" + UUID(version.schema.guid).bytes
    for name in (framed(schema_id, b""), guid):
        assert scene.takes(PAYLOADS, DATA, headers=(("__value_schema_id", name), ("other", None)))
        assert not scene.takes(PAYLOADS, DATA + b"?", headers=(("__value_schema_id", name),))
        assert not scene.takes(PAYLOADS, DATA, headers=(("__key_schema_id", name),))
    assert scene.takes(PAYLOADS, guid + DATA)
    assert not scene.takes(PAYLOADS, DATA, headers=(("__value_schema_id", b"\1" + bytes(16)),))


@pytest.mark.parametrize(("strategy", "subject"), [(RECORD_NAME, "shop.Order"), (TOPIC_RECORD_NAME, "orders-shop.Order")])
def test_subjects_can_be_named_after_records(strategy: str, subject: str) -> None:
    """The record name strategies work for Avro, for JSON Schema, and for the indexed message of a Protobuf schema."""
    scene = ValidationHarness()
    scene.registry.ask("PUT", f"/config/{subject}", {"compatibility": "NONE"})
    avro = scene.registry.register(subject, record(of("id"), namespace="shop"))
    document = scene.registry.register(subject, {"title": "shop.Order"}, schemaType="JSON")
    text = 'syntax = "proto3"; package shop; message Other {} message Order { string id = 1; }'
    answer = scene.registry.ask("POST", f"/subjects/{subject}/versions", {"schema": text, "schemaType": "PROTOBUF"})
    config = TopicConfig(quorumlog_schema_validation="id", confluent_value_subject_name_strategy=strategy)
    assert scene.takes(config, framed(avro))
    assert scene.takes(config, framed(document))
    assert scene.takes(config, framed(answer["id"], b"\x02\x02"))
    assert not scene.takes(config, framed(answer["id"], b"\0")), "this is the first message"
    assert not scene.takes(IDS, framed(avro))


@pytest.mark.parametrize(
    ("context", "strategy", "subject"), [(".staging", TOPIC_NAME, "orders-value"), ("staging", RECORD_NAME, "Order")]
)
def test_a_topic_can_have_its_schemas_in_a_context(context: str, strategy: str, subject: str) -> None:
    """A topic with a schema context resolves ids in that context, where the same id can mean another schema."""
    scene = ValidationHarness()
    schema_id = scene.registry.register(subject, ORDER)
    plain = replace(PAYLOADS, confluent_value_subject_name_strategy=strategy)
    staging = replace(plain, confluent_schema_validation_context_name=context)
    assert f":.staging:{schema_id}, which is not registered" in scene.refused(staging, Record(value=framed(schema_id)))[0]
    assert scene.registry.register(f":.staging:{subject}", record(of("id"), of("note"))) == schema_id
    (version,) = scene.registry.state.versions(f":.staging:{subject}")
    values = (framed(schema_id), framed(schema_id, 2 * DATA), b"\1" + UUID(version.schema.guid).bytes + 2 * DATA)
    assert [scene.takes(plain, value) for value in values] == [True, False, False]
    assert [scene.takes(staging, value) for value in values] == [False, True, True]


def test_the_subjects_of_a_topic_can_be_aliases() -> None:
    """Validation follows subject aliases, because serializers get their schema ids through those aliases."""
    scene = ValidationHarness()
    value, key = scene.registry.register("old-value", ORDER), scene.registry.register("old-key", "string")
    for part in ("key", "value"):
        scene.registry.ask("PUT", f"/config/orders-{part}", {"alias": f"old-{part}"})
    assert scene.takes(PAYLOADS, framed(value), key=framed(key))
    assert not scene.takes(PAYLOADS, framed(value), key=b"plain")
    assert not scene.takes(PAYLOADS, framed(key))


def test_protobuf_records_name_their_message() -> None:
    scene = ValidationHarness()
    text = 'syntax = "proto3"; message Other { int32 x = 1; } message Order { string id = 1; }'
    answer = scene.registry.ask("POST", "/subjects/orders-value/versions", {"schema": text, "schemaType": "PROTOBUF"})
    assert scene.takes(PAYLOADS, framed(answer["id"], b"\x02\x02\x0a\x01a"))
    assert not scene.takes(PAYLOADS, framed(answer["id"], b"\x02\x02\x0a\x09a"))
    assert not scene.takes(PAYLOADS, framed(answer["id"], b"\x02\x08\x0a\x01a")), "there is no fifth message"
    assert not scene.takes(PAYLOADS, framed(answer["id"], b"\xff\xff\xff\xff\xff\xff"))


def test_schemas_with_references_can_be_used_by_another_node() -> None:
    scene = ValidationHarness()
    scene.registry.register("customer", record(of("name"), name="Customer"))
    reference = {"name": "Customer", "subject": "customer", "version": 1}
    schema_id = scene.registry.register("orders-value", record(of("by", "Customer")), references=[reference])
    assert scene.takes(PAYLOADS, framed(schema_id))
    assert not scene.takes(PAYLOADS, framed(schema_id, b"\x04a"))


def test_a_deleted_schema_is_refused_and_its_id_can_return() -> None:
    scene = ValidationHarness()
    schema_id = scene.registry.register("orders-value", ORDER)
    scene.registry.ask("DELETE", "/subjects/orders-value")
    assert not scene.takes(IDS, framed(schema_id))
    assert scene.registry.register("orders-value", ORDER) == schema_id
    assert scene.takes(IDS, framed(schema_id))


def test_a_cached_schema_needs_no_registry_request() -> None:
    """Validation with a cached schema sends no registry request, and refreshing the cache omits the schema text."""
    scene = ValidationHarness()
    schema_id = str(scene.registry.register("orders-value", ORDER))

    def ask(known: str) -> bytes:
        body = json.dumps({"schemas": {schema_id: known}, "subjects": ["orders-key"]}).encode()
        return decide(scene.registry.state, RegistryRequest(QUESTION, "", body=body))[0].body

    scene.known = read_answer(ask(""), {})
    fact = scene.known.schemas[schema_id]
    assert fact is not None
    assert "text" not in json.loads(ask(fact.guid))["schemas"][schema_id]
    again = read_answer(ask(fact.guid), scene.known.schemas).schemas[schema_id]
    assert again is not None
    assert (again.text, again.subjects) == (fact.text, frozenset({"orders-value"}))
    assert scene.takes(PAYLOADS, framed(int(schema_id)), key=b"plain")
    assert scene.questions == 0


def test_a_stale_schema_cache_causes_no_refusal() -> None:
    """The leader queries the registry before it refuses a record, so a stale cache causes no refusal.

    In the scenario, a cached schema gains this topic's subject, and the key subject is deleted.
    """
    scene = ValidationHarness()
    schema_id = scene.registry.register("bills-value", ORDER)
    scene.registry.register("orders-key", "string")
    body = json.dumps({"schemas": {str(schema_id): ""}, "subjects": ["orders-key"]}).encode()
    scene.known = read_answer(decide(scene.registry.state, RegistryRequest(QUESTION, "", body=body))[0].body, {})
    assert not scene.takes(IDS, framed(schema_id), key=b"plain")
    assert scene.registry.register("orders-value", ORDER) == schema_id
    scene.registry.ask("DELETE", "/subjects/orders-key")
    assert scene.takes(IDS, framed(schema_id), key=b"plain")


def test_validation_work_is_limited() -> None:
    """Validation refuses an oversized value without decoding it, and stops a batch when its work budget is spent."""
    scene = ValidationHarness()
    schema_id = scene.registry.register("orders-value", "string")
    found = scene.refused(PAYLOADS, Record(value=framed(schema_id, b"\xd0\x0f" + bytes(1_000))))
    assert found == {0: "The value has 1007 bytes; at most 1000 can be checked (max.message.bytes)."}
    batch = build_batch([Record(index, value=None) for index in range(50)])
    rules = rules_of("orders", PAYLOADS)
    examination = BatchValidation(
        batch, read_header(batch), rules, KnownSchemas(), part_bytes_max=9, decompressed_bytes_max=9_999
    )
    with pytest.raises(TooMuchWork):
        examination.run(Effort(20), may_parse=False)
    assert examination.index == 20
