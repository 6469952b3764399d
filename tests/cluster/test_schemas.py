"""Tests of the built-in schema registry with Confluent's Python client."""

import json
import threading
import time
from collections.abc import Iterator

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.descriptor_pool import Default
from google.protobuf.message_factory import GetMessageClass

from quorumlog.testing import Cluster
from tests.cluster.leaders import leaders_of
from tests.registry.protoc import descriptor_of
from tests.support.events import create_topic
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

VALUE, VALUES_2, VALUES_3 = (SerializationContext(topic, MessageField.VALUE) for topic in ("orders", "orders-2", "orders-3"))
RECORD_KEY = b'{"keytype":"SCHEMA","subject":"copied","version":1,"magic":1}'


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Three nodes whose `_schemas` topic was created by a client, with more partitions than the registry uses."""
    with Cluster(nodes=3) as cluster:
        create_topic(cluster.bootstrap_servers, "_schemas", partitions=3)
        yield cluster


def client(cluster: Cluster, node_id: int) -> SchemaRegistryClient:
    address = next(node.http for node in cluster.nodes if node.node_id == node_id)
    return SchemaRegistryClient({"url": f"http://{address}"})


def schema(name: str) -> str:
    return json.dumps({"type": "record", "name": name, "fields": [{"name": "id", "type": "string"}]})


def test_a_consumer_reads_with_the_schema_that_a_producer_registered(cluster: Cluster) -> None:
    """An Avro schema that a producer registers at one node is available to a consumer at another node.

    A schema that another program writes directly to `_schemas` takes effect at once.
    """
    serialize = AvroSerializer(client(cluster, 1), schema("Order"))
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    producer.produce("orders", serialize({"id": "a"}, VALUE))
    copied = {"subject": "copied", "version": 1, "id": 70, "schema": '"string"', "deleted": False}
    producer.produce("_schemas", json.dumps(copied).encode(), RECORD_KEY, partition=0)
    assert producer.flush(60) == 0
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "g", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    message = wait_until(lambda: consumer.poll(1))
    consumer.close()
    assert AvroDeserializer(client(cluster, 2))(message.value(), VALUE) == {"id": "a"}
    assert client(cluster, 3).get_subjects() == ["copied", "orders-value"]
    assert client(cluster, 3).register_schema("next", Schema(schema("Next"), "AVRO")) == 71


@pytest.mark.extended
def test_serializers_for_json_and_protobuf_work_too(cluster: Cluster) -> None:
    """Confluent's JSON and Protobuf serializers work, and an imported Protobuf file is registered as a reference."""
    value = {"id": "a"}
    serialized = JSONSerializer(json.dumps({"title": "Order", "type": "object"}), client(cluster, 1))(value, VALUES_2)
    assert JSONDeserializer(None, schema_registry_client=client(cluster, 2))(serialized, VALUES_2) == value
    texts = {
        "user.proto": 'syntax = "proto3"; message User { string name = 1; }',
        "order.proto": 'syntax = "proto3"; import "user.proto"; message Order { User user = 1; }',
    }
    for name in texts:
        Default().AddSerializedFile(descriptor_of(name, texts).SerializeToString())
    kind, settings = GetMessageClass(Default().FindMessageTypeByName("Order")), {"use.deprecated.format": False}
    order = kind(user={"name": "b"})
    data = ProtobufSerializer(kind, client(cluster, 1), settings)(order, VALUES_3)
    assert ProtobufDeserializer(kind, settings, client(cluster, 2))(data, VALUES_3) == order
    references = client(cluster, 3).get_latest_version("orders-3-value").schema.references
    assert [reference.subject for reference in references or ()] == ["user.proto"]


def test_a_topic_refuses_records_that_do_not_fit_their_schema(cluster: Cluster) -> None:
    """Every partition leader validates records against a schema right after it was registered at one node."""
    create_topic(cluster.bootstrap_servers, "checked", partitions=3, config={"quorumlog.schema.validation": "payload"})
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "linger.ms": 0})
    serialize = AvroSerializer(client(cluster, 1), schema("Checked"))
    sound = serialize({"id": "a"}, SerializationContext("checked", MessageField.VALUE))
    errors: list[str | None] = []
    for value in (sound, sound[:-1], b"{}"):
        for partition in range(3):
            producer.produce(
                "checked", value, b"plain", partition, on_delivery=lambda error, _: errors.append(error.name() if error else None)
            )
        assert producer.flush(60) == 0
    assert errors == [None] * 3 + ["INVALID_RECORD"] * 6


def test_no_id_is_given_twice_when_the_leader_dies(cluster: Cluster) -> None:
    """Registrations at other nodes succeed with unique schema ids while the leader of `_schemas` is killed."""
    client(cluster, 1).register_schema("first", Schema(schema("First"), "AVRO"))
    leader = leaders_of(cluster.bootstrap_servers, "_schemas")[0]
    others = [node.node_id for node in cluster.nodes if node.node_id != leader]
    given: dict[str, int] = {}
    failed: list[SchemaRegistryError] = []
    stop = threading.Event()

    def register(node_id: int) -> None:
        registry, number = client(cluster, node_id), 0
        while not stop.is_set():
            name, number = f"N{node_id}x{number}", number + 1
            try:
                given[name] = registry.register_schema(name, Schema(schema(name), "AVRO"))
            except SchemaRegistryError as error:
                failed.append(error)

    threads = [threading.Thread(target=register, args=[node_id], daemon=True) for node_id in others]
    for thread in threads:
        thread.start()
    wait_until(lambda: len(given) >= 10)
    cluster.kill(leader)
    count = len(given)
    started = time.monotonic()
    wait_until(lambda: len(given) >= count + 20)
    took_s = time.monotonic() - started
    stop.set()
    for thread in threads:
        thread.join(60)
        assert not thread.is_alive()
    cluster.start(leader)
    assert failed == [], took_s
    assert len(set(given.values())) == len(given), "two schemas have the same id"
    registry = client(cluster, leader)
    for name, schema_id in given.items():
        assert registry.get_latest_version(name).schema_id == schema_id
