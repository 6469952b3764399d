"""Tests that the commands and Confluent's serializers can decode each other's Avro, JSON and Protobuf records."""

import json
from collections.abc import Iterator
from typing import Any

import pytest
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass

from quorumlog.admin.schemas.decoder import PayloadError
from quorumlog.admin.schemas.payloads import AvroCodec, Encoder, JsonCodec, Payloads, ProtobufCodec
from quorumlog.admin.schemas.registry import Registry
from quorumlog.registry.protobuf.schema import ProtobufSchema
from tests.cli.registries import FakeRegistry, running_registry
from tests.registry.protoc import descriptor_of

CONTEXT = SerializationContext("t", MessageField.VALUE)
EVERYTHING = {
    "type": "record", "name": "a.R", "fields": [
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
        {"name": "day", "type": {"type": "int", "logicalType": "date"}},
        {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 5, "scale": 2}},
        {"name": "raw", "type": ["null", "bytes"]},
        {"name": "more", "type": {"type": "map", "values": ["null", "int", "string", "R"]}, "default": {}},
        {"name": "state", "type": {"type": "array", "items": {"type": "enum", "name": "S", "symbols": ["A", "B"]}}},
    ],
}  # fmt: skip
VALUE: dict[str, Any] = {
    "at": "2026-12-21T01:02:03.004000+00:00", "day": "2026-12-21", "price": "12.50", "raw": "\u0000ÿ", "state": ["B"],
}  # fmt: skip
PROTO = 'syntax = "proto3"; message A { message B { int32 some_count = 1; } } message C { string x = 1; }'


@pytest.fixture
def registry() -> Iterator[FakeRegistry]:
    with running_registry() as running:
        yield running


def test_each_kind_of_avro_value_survives_a_round_trip(registry: FakeRegistry) -> None:
    """Avro values encoded from JSON are readable by Confluent's deserializer, and decode to the same JSON."""
    client, payloads = SchemaRegistryClient({"url": registry.url}), Payloads(Registry([registry.url]))
    client.register_schema("t-value", Schema(json.dumps(EVERYTHING), "AVRO"))
    encoder = payloads.encoder("t-value")
    assert encoder is not None
    inner = VALUE | {"raw": None, "more": {}}
    value = VALUE | {"more": {"a": None, "b": 1, "c": "x", "d": inner}}
    data = encoder.encode(json.dumps(value).encode())
    read = AvroDeserializer(client)(data, CONTEXT)
    assert (
        isinstance(read, dict) and read["at"].microsecond == 4000 and read["raw"] == b"\0\xff" and str(read["price"]) == "12.50"
    )
    assert json.loads(payloads.text_of(data) or b"") == value
    assert payloads.text_of(AvroSerializer(client, json.dumps(EVERYTHING))(read, CONTEXT)) == payloads.text_of(data)
    with pytest.raises(PayloadError, match="t-value"):
        encoder.encode(b'{"at": 1}')


def test_schema_references_are_resolved(registry: FakeRegistry) -> None:
    """References are resolved in Avro and JSON schemas, and a value that violates a referenced schema is refused."""
    client, payloads = SchemaRegistryClient({"url": registry.url}), Payloads(Registry([registry.url]))
    used = {"type": "record", "name": "a.Used", "fields": [{"name": "x", "type": "int"}]}
    client.register_schema("used", Schema(json.dumps(used), "AVRO"))
    references = [SchemaReference("a.Used", "used", 1)]
    client.register_schema("t-value", Schema('{"type": "array", "items": "a.Used"}', "AVRO", references))
    client.register_schema("number", Schema('{"type": "integer"}', "JSON"))
    references = [SchemaReference("number.json", "number", 1)]
    client.register_schema("t-key", Schema('{"properties": {"n": {"$ref": "number.json"}}}', "JSON", references))
    avro, checked = payloads.encoder("t-value"), payloads.encoder("t-key")
    assert avro is not None and checked is not None
    assert payloads.text_of(avro.encode(b'[{"x": 3}]')) == b'[{"x": 3}]'
    assert JSONDeserializer(None, schema_registry_client=client)(checked.encode(b'{"n": 1}'), CONTEXT) == {"n": 1}
    with pytest.raises(PayloadError, match="document/n is no integer"):
        checked.encode(b'{"n": "a"}')
    assert payloads.text_of(checked.encode(b"c1", is_key=True)) == b'"c1"'
    written = JSONSerializer('{"title": "T", "type": "object"}', client)({"é": 1}, SerializationContext("j", MessageField.VALUE))
    assert payloads.text_of(written) == '{"é": 1}'.encode()


def test_protobuf_records_are_decoded_with_the_message_type_that_they_name(registry: FakeRegistry) -> None:
    """A Protobuf record is decoded with the message type that its prefix names, including a nested type."""
    client, payloads = SchemaRegistryClient({"url": registry.url}), Payloads(Registry([registry.url]))
    pool = DescriptorPool()
    pool.AddSerializedFile(descriptor_of("a.proto", {"a.proto": PROTO}).SerializeToString())
    settings = {"use.deprecated.format": False}
    for name, fields in (("A.B", {"some_count": 7}), ("C", {"x": "y"})):
        kind = GetMessageClass(pool.FindMessageTypeByName(name))
        data = ProtobufSerializer(kind, client, settings)(kind(**fields), CONTEXT)
        assert json.loads(payloads.text_of(data) or b"") == fields
    encoder = payloads.encoder("t-value")
    assert encoder is not None
    kind = GetMessageClass(pool.FindMessageTypeByName("A"))
    other = SchemaRegistryClient({"url": registry.url})  # the first one has the text that it registered
    assert ProtobufDeserializer(kind, settings, other)(encoder.encode(b"{}"), CONTEXT) == kind()


def test_records_without_a_known_schema_are_returned_unchanged(registry: FakeRegistry) -> None:
    """Records without a known schema are returned unchanged, and damaged data of a known schema raises an error.

    An unknown schema id is reported only once.
    """
    notes = []
    payloads = Payloads(Registry([registry.url]), notes.append)
    for content in (None, b"", b"text", b"\0abc", b"\0\0\0\0\7x", b"\0\0\0\0\7y"):
        assert payloads.text_of(content) == content
    assert "".join(notes).count("no schema 7") == 1
    SchemaRegistryClient({"url": registry.url}).register_schema("a", Schema('"string"', "AVRO"))
    with pytest.raises(PayloadError, match="schema 1"):
        payloads.text_of(b"\0\0\0\0\1\x20abc")


def test_json_keeps_all_digits(registry: FakeRegistry) -> None:
    client, text = Registry([registry.url]), b'{"price": 1.123456789012345678}'
    client.send("POST", "subjects", "prices-value", "versions", body={"schemaType": "JSON", "schema": '{"type": "object"}'})
    payloads = Payloads(client)
    sent = payloads.encoder("prices-value").encode(text)
    assert sent[5:] == payloads.text_of(sent) == text


def test_top_level_avro_bytes_have_no_length_prefix(registry: FakeRegistry) -> None:
    client, payloads = SchemaRegistryClient({"url": registry.url}), Payloads(Registry([registry.url]))
    data = AvroSerializer(client, '"bytes"')(b"abc", CONTEXT)
    assert payloads.text_of(data) == b'"abc"'
    assert payloads.encoder("t-value").encode(b'"abc"') == data


@pytest.mark.parametrize(
    ("schema", "good", "bad"),
    [({"multipleOf": 0.01}, b"19.99", b"1.001"), ({"pattern": r"^\p{L}+$"}, b'"a"', b'"1"'), ({"$ref": "o#zip"}, b'"1"', b"1")],
)
def test_json_is_checked_as_a_topic_checks_it(schema, good, bad) -> None:
    other = {"$schema": "https://json-schema.org/draft/2020-12/schema", "$defs": {"z": {"$anchor": "zip", "type": "string"}}}
    codec = JsonCodec(json.dumps(schema), {"o": json.dumps(other)})
    assert codec.encode(json.loads(good)) == good
    with pytest.raises(ValueError, match="the document is"):
        codec.encode(json.loads(bad))


def test_any_of_an_unknown_type_is_shown_in_base64() -> None:
    text = 'syntax = "proto3"; import "google/protobuf/any.proto"; message M { map<string, google.protobuf.Any> m = 1; }'
    kind = GetMessageClass(ProtobufSchema(text, ()).file.message_types_by_name["M"])
    inner = kind(m={"b": {"type_url": "x/Other", "value": b"\x08\x01"}})
    outer = kind(m={"a": {"type_url": "x/M", "value": inner.SerializeToString()}})
    shown = ProtobufCodec(text, {}).decode(b"\0" + outer.SerializeToString())
    assert shown == {"m": {"a": {"@type": "x/M", "m": {"b": {"@type": "x/Other", "value": "CAE="}}}}}


@pytest.mark.parametrize("is_optional", [False, True])
def test_a_number_for_a_decimal_is_refused_with_the_string_to_write_instead(is_optional):
    decimal = {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}
    codec = AvroCodec(json.dumps(["null", decimal] if is_optional else decimal), {})
    with pytest.raises(ValueError, match=r'written as a text.*"40\.58"'):
        codec.encode(40.58)


@pytest.mark.parametrize(("kind", "text"), [("long", "1.5"), ("long", "true"), ("int", "2147483648"), ("long", "NaN")])
def test_a_value_that_is_no_integer_of_avro_is_refused(kind, text):
    with pytest.raises(PayloadError, match=f"{text} is not a valid {kind}"):
        Encoder("s", 1, AvroCodec(f'"{kind}"', {})).encode(text.encode())


def test_an_id_with_a_decimal_point_keeps_its_digits():
    avro = AvroCodec('{"type": "map", "values": ["int", "long"]}', {})
    for codec in (avro, ProtobufCodec('syntax = "proto3"; message M { int64 id = 1; }', {})):
        encoded = Encoder("s", 1, codec).encode(b'{"id": 9007199254740993.0}')
        assert int(codec.decode(encoded[5:])["id"]) == 2**53 + 1
