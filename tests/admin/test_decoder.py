"""Tests that all users of the decoder get the same value for a schema id or GUID, in the data or in a header."""

import csv
import json
from uuid import UUID

import pytest
from click.testing import CliRunner
from confluent_kafka import Message, Producer

from quorumlog.admin import Admin
from quorumlog.admin.records.decoding import LenientDecoder
from quorumlog.admin.records.exporting import csv_rows
from quorumlog.admin.records.positions import spans
from quorumlog.admin.records.reading import Reader
from quorumlog.admin.records.searching import matcher
from quorumlog.admin.schemas.decoder import KEY, VALUE, PayloadError, schema_header, unframe
from quorumlog.admin.schemas.payloads import Payloads
from quorumlog.admin.schemas.registry import Registry
from quorumlog.cli.main import quorumlog
from quorumlog.connect.cdc.avro_reading import AvroEvents
from quorumlog.connect.lake.decoding import FieldDecoder
from quorumlog.testing import Cluster
from quorumlog.web.console.api.records.shown import show
from quorumlog.web.gateway import formats
from quorumlog.web.gateway.failures import GatewayError
from quorumlog.web.gateway.schemas import CachedSchemas

SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": name, "type": "int"} for name in "abcdef"]}
ORDER = {"a": 0, "b": 0, "c": 0, "d": 0, "e": -1, "f": 7}
DATA = bytes([0, 0, 0, 0, 1, 14])  # it begins like data of the schema 1
FRAMINGS = 4
LONG_KEY = (2**24 + 5).to_bytes(8)  # as Java writes a long; it begins like the number 0 of the schema 1


@pytest.fixture(scope="module", params=["", ":.eu:"], ids=["default context", "another context"])
def context(request):
    """The subject prefix of the schema context under test: the default context, or `.eu`.

    In `.eu`, the order's schema has an id that belongs to a different schema in the default context.
    """
    return request.param


@pytest.fixture(scope="module")
def cluster(context):
    with Cluster(nodes=1) as found:
        yield found


@pytest.fixture(scope="module")
def registry(cluster):
    return Registry([cluster.schema_registry_url], is_direct=True)


@pytest.fixture(scope="module")
def messages(cluster, registry, context):
    """Four records of the same order, which name their schema by id or by GUID, as a prefix or in headers."""
    for subject, schema in (("other-value", "long"), (f"{context}orders-key", SCHEMA), (f"{context}orders-value", SCHEMA)):
        registry.send("POST", "subjects", subject, "versions", body={"schema": json.dumps(schema)})
    latest = registry.get("subjects", f"{context}orders-value", "versions", "latest")
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    cluster.create_topic("orders")
    for name in (b"\0" + latest["id"].to_bytes(4), b"\1" + UUID(latest["guid"]).bytes):
        producer.produce("orders", name + DATA, name + DATA)
        producer.produce("orders", DATA, DATA, headers={"__key_schema_id": name, "__value_schema_id": name})
    assert producer.flush(30) == 0
    with Admin(cluster.bootstrap_servers) as admin, Reader(admin.servers) as reader:
        found = list(reader.read(spans(admin, admin.topics.describe("orders").places())))
    assert len(found) == FRAMINGS
    return found


def command(cluster, *words, text=None):
    result = CliRunner().invoke(quorumlog, [*words, "-b", cluster.bootstrap_servers], input=text)
    assert result.exit_code == 0, result.output
    return result.stdout


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("words", [("consume", "--until-end"), ("tail",)])
def test_consume_and_tail_decode_every_framing(cluster, messages, words):
    lines = command(cluster, *words, "orders", "--schema", "--format", "[{key}, {value}]").splitlines()
    assert list(map(json.loads, lines)) == [[ORDER, ORDER]] * FRAMINGS


def test_a_renamed_copy_is_decoded_in_the_context_of_its_setting(cluster, messages, context):
    topic = cluster.create_topic(configs={"confluent.schema.validation.context.name": context.strip(":") or "default"})
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    producer.produce(topic, messages[0].value())
    assert producer.flush(30) == 0
    assert json.loads(command(cluster, "consume", topic, "--until-end", "--schema", "--raw")) == ORDER


@pytest.mark.extended
def test_a_record_that_is_encoded_again_loses_the_header_of_its_former_schema(cluster, registry):
    topic = cluster.create_topic()
    registry.send("POST", "subjects", f"{topic}-value", "versions", body={"schema": '"long"'})
    line = {"value": "5", "headers": [{"key": "__value_schema_id", "value": "\0\0\0\0\7"}, {"key": "trace", "value": "t1"}]}
    command(cluster, "produce", topic, "--schema", "--input", "json", text=json.dumps(line))
    assert [one.headers for one in cluster.records(topic)] == [(("trace", b"t1"),)]


def test_the_console_shows_searches_and_exports(registry, messages, context):
    decoder = LenientDecoder(lambda: registry)
    shown = [show(one, decoder) for one in messages]
    assert [(json.loads(one.key.text), json.loads(one.value.text)) for one in shown] == [(ORDER, ORDER)] * FRAMINGS
    number = 1 if context else 2
    assert [one.value.schema_id for one in shown] == [number, number, None, None]
    for accepts in (matcher(decoder, jsonpath="$.f == 7"), matcher(decoder, text='"f": 7', part="key")):
        assert all(map(accepts, messages))
    assert [json.loads(row[5]) for row in csv.reader(csv_rows(messages, decoder).decode().splitlines())] == [ORDER] * FRAMINGS


@pytest.mark.extended
def test_the_gateway_decodes_every_framing(cluster, messages):
    with Admin(cluster.bootstrap_servers) as admin:
        records = [formats.format_record(one, "avro", CachedSchemas(admin)) for one in messages]
    assert [(json.loads(bytes(one.key)), json.loads(bytes(one.value))) for one in records] == [(ORDER, ORDER)] * FRAMINGS


def test_the_lake_decodes_every_framing(registry, messages):
    decoder = FieldDecoder(lambda: registry)
    assert [decoder.decode(one.value(), one.headers(), "orders").fields for one in messages] == [ORDER] * FRAMINGS


def test_change_capture_decodes_every_framing(cluster, messages):
    decode = AvroEvents(cluster.schema_registry_url).decode
    assert [decode(one.key(), schema_header(one.headers(), KEY), "orders-key") for one in messages] == [ORDER] * FRAMINGS


def test_a_header_also_names_the_schema_of_empty_data_and_must_be_valid():
    headers = [("__value_schema_id", b"\0\0\0\0\1"), ("__value_schema_id", b"\0\0\0\0\2")]
    assert unframe(b"", schema_header(headers, VALUE)) == ("2", b"", "")
    assert unframe(b"text", schema_header(headers, KEY)) is None
    with pytest.raises(PayloadError, match="has a header"):
        unframe(DATA, b"two")


def test_the_gateway_encodes_with_the_schema_of_the_subject(cluster: Cluster, messages: list[Message]) -> None:
    with Admin(cluster.bootstrap_servers) as admin:
        schemas = CachedSchemas(admin)
        registered = schemas.registered("orders-value", "AVRO", json.dumps(SCHEMA))
        for codec in (registered, schemas.named("orders-value", registered.id)):
            assert codec.encode(json.dumps(ORDER).encode()) == messages[0].value()
        with pytest.raises(GatewayError, match="no version of the subject"):
            schemas.named("payments-value", registered.id)


@pytest.mark.extended
@pytest.mark.usefixtures("messages")  # its schemas must get the first ids
def test_produce_finds_references_in_the_context_of_the_schema(cluster: Cluster, registry: Registry) -> None:
    topic = cluster.create_topic()
    for subject, symbols in (("size", ["S", "L"]), (":.us:size", ["L", "S"])):
        schema = {"type": "enum", "name": "Size", "symbols": symbols}
        registry.send("POST", "subjects", subject, "versions", body={"schema": json.dumps(schema)})
    body = {"schema": '{"type": "array", "items": "Size"}', "references": [{"name": "Size", "subject": "size", "version": 1}]}
    registry.send("POST", "subjects", f":.us:{topic}-value", "versions", body=body)
    command(cluster, "produce", topic, "--schema", text='["S"]')
    assert command(cluster, "consume", topic, "--until-end", "--schema", "--raw") == '["S"]'


@pytest.mark.usefixtures("messages")
def test_a_key_that_only_begins_like_avro_is_shown_as_bytes(registry: Registry) -> None:
    key = show(Message(topic="counts", key=LONG_KEY), LenientDecoder(lambda: registry)).key
    assert key.text == LONG_KEY.hex(" ")
    assert "longer than its schema" in key.problem


@pytest.mark.usefixtures("messages")
def test_the_gateway_returns_a_binary_key_unless_a_header_names_its_schema(cluster: Cluster) -> None:
    with Admin(cluster.bootstrap_servers) as admin:
        assert formats.format_record(Message(topic="counts", key=LONG_KEY), "avro", CachedSchemas(admin)).key == LONG_KEY
        named = Message(topic="counts", key=LONG_KEY, headers=[("__key_schema_id", LONG_KEY[:5])])
        with pytest.raises(GatewayError, match="key deserialization error"):
            formats.format_record(named, "avro", CachedSchemas(admin))


def register(registry, subject, schema):
    return registry.send("POST", "subjects", subject, "versions", body={"schema": json.dumps(schema)})["id"]


@pytest.mark.usefixtures("messages")
def test_a_schema_that_cannot_be_read_affects_only_its_own_records(registry):
    only_for_java = {"type": "enum", "name": "Size", "symbols": ["klein", "groß"]}  # fastavro demands ASCII
    odd = b"\0" + register(registry, "odd-value", only_for_java).to_bytes(4)
    decoder = LenientDecoder(lambda: registry)
    assert "is not decoded" in show(Message(topic="odd", value=odd + b"\2\1"), decoder).value.problem
    assert show(Message(topic="other", value=b"\0\0\0\0\1\4" + bytes(9)), decoder).value.text == "2"  # with padding
    with pytest.raises(PayloadError, match="is not decoded"):
        Payloads(registry, print).text_of(odd + b"\2\1")


@pytest.mark.usefixtures("messages")
def test_the_gateway_takes_the_id_of_a_subject_behind_an_alias(cluster, registry):
    registry.send("PUT", "config", "renamed-value", body={"alias": "other-value"})
    with Admin(cluster.bootstrap_servers) as admin:
        assert CachedSchemas(admin).named("renamed-value", 1) is not None
        with pytest.raises(GatewayError, match="no version of the subject"):
            CachedSchemas(admin).named("renamed-value", register(registry, "third-value", "boolean"))
