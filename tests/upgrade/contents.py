"""Reads what a cluster stores, with clients that are not ours, so that the same code can ask each release."""

import hashlib
import json
import urllib.request
from contextlib import closing
from typing import Any

import kafka
from confluent_kafka import OFFSET_BEGINNING, Consumer, ConsumerGroupTopicPartitions, KafkaError, TopicCollection, TopicPartition
from confluent_kafka.admin import (
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ConfigResource,
    ConfigSource,
    ResourcePatternType,
    ResourceType,
)

from tests.support.waiting import wait_until

from .released import Release

TIMEOUT_S = 120
GROUPS = ("archivist", "billing", "classic", "modern", "till", "late-billing")


def read_contents(cluster, release: Release) -> dict[str, Any]:
    """Return the topics, records, settings, offsets, rules and schemas of a cluster, as far as `release` has them, as JSON."""
    with AdminClient({"bootstrap.servers": cluster.bootstrap_servers}) as admin:
        return json.loads(json.dumps(_contents(cluster, admin, release)))


def _contents(cluster, admin: AdminClient, release: Release) -> dict[str, Any]:
    listed = admin.list_topics(timeout=TIMEOUT_S).topics
    topics = sorted(name for name in listed if not name.startswith("_"))
    contents = {
        "partitions": {name: len(listed[name].partitions) for name in topics},
        "topic ids": {
            name: str(found.result().topic_id) for name, found in admin.describe_topics(TopicCollection(topics)).items()
        },
        "topic settings": {name: _settings(admin, "topic", name, ConfigSource.DYNAMIC_TOPIC_CONFIG) for name in topics},
        "group offsets": {group: offsets for group in GROUPS if (offsets := _offsets(admin, group))},
    }
    committed, uncommitted = (read_records(cluster, topics, isolation) for isolation in ("read_committed", "read_uncommitted"))
    contents["records"] = {name: _summary([record[2:] for record in committed[name]]) for name in topics}
    contents["record offsets"] = {name: _summary([record[:2] for record in committed[name]]) for name in topics}
    contents["uncommitted records"] = {name: _summary(uncommitted[name]) for name in topics}
    if release.is_at_least("0.2"):
        contents["broker settings"] = _settings(admin, "broker", "1", ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG)
        contents["acls"] = _acls(admin)
        contents["users"] = _users(admin)
        contents["schemas"] = _schemas(cluster.schema_registry_url)
    return contents


def read_transactions(cluster) -> dict[str, Any]:
    """Return the state of the transactional ids, and of the producers of the topics `orders` and `payments`, as JSON data."""
    with closing(kafka.KafkaAdminClient(bootstrap_servers=cluster.bootstrap_servers)) as admin:
        transactions = admin.describe_transactions(["till"])
        producers = admin.describe_producers([kafka.TopicPartition(topic, 0) for topic in ("orders", "payments")])
    return {
        "transactions": {
            name: [found.state.value, found.producer_id, found.producer_epoch] for name, found in transactions.items()
        },
        "producers": {
            place.topic: sorted(
                [producer.producer_id, producer.producer_epoch, producer.last_sequence, producer.current_transaction_start_offset]
                for producer in state.active_producers
            )
            for place, state in producers.items()
        },
    }


def read_records(cluster, topics: list[str], isolation: str = "read_committed") -> dict[str, list[tuple]]:
    """Return the records of each topic as sorted (partition, offset, timestamp, key, headers, value) tuples."""
    settings = {"group.id": "reader", "enable.partition.eof": True, "enable.auto.commit": False, "fetch.wait.max.ms": 20}
    records: dict[str, list[tuple]] = {topic: [] for topic in topics}
    with Consumer({"bootstrap.servers": cluster.bootstrap_servers, "isolation.level": isolation, **settings}) as consumer:
        listed = consumer.list_topics(timeout=TIMEOUT_S).topics
        unread = {(topic, partition) for topic in topics for partition in listed[topic].partitions}
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for topic, partition in unread])

        def has_read_all() -> bool:
            for message in consumer.consume(10_000, 0.02):
                if message.error() is None:
                    place = (message.partition(), message.offset())
                    records[message.topic()].append(
                        (*place, message.timestamp()[1], message.key(), message.headers(), message.value())
                    )
                else:
                    assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                    unread.discard((message.topic(), message.partition()))
            return not unread

        wait_until(has_read_all, lambda: f"the ends of {sorted(unread)}", timeout_s=TIMEOUT_S)
    return {topic: sorted(found, key=lambda record: record[:2]) for topic, found in records.items()}


def read_values(cluster, topic: str) -> list[str]:
    """Return the values of a topic's committed records."""
    return [record[-1].decode() for record in read_records(cluster, [topic])[topic]]


def _summary(rows: list[tuple]) -> str:
    return f"{len(rows)}, with the hash {hashlib.sha256(repr(rows).encode()).hexdigest()[:16]}"


def _settings(admin: AdminClient, kind: str, name: str, source: ConfigSource) -> dict[str, str]:
    [described] = admin.describe_configs([ConfigResource(kind, name)]).values()
    return {key: entry.value for key, entry in sorted(described.result(TIMEOUT_S).items()) if entry.source == source.value}


def _offsets(admin: AdminClient, group: str) -> dict[str, list]:
    listed = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)], request_timeout=TIMEOUT_S)[group].result()
    return {f"{place.topic}-{place.partition}": [place.offset, place.metadata or ""] for place in listed.topic_partitions}


def _acls(admin: AdminClient) -> list[str]:
    wanted = AclBindingFilter(
        ResourceType.ANY, None, ResourcePatternType.ANY, None, None, AclOperation.ANY, AclPermissionType.ANY
    )
    return sorted(
        f"{acl.permission_type.name} {acl.principal} {acl.host} {acl.operation.name} "
        f"{acl.restype.name} {acl.resource_pattern_type.name} {acl.name}"
        for acl in admin.describe_acls(wanted).result(TIMEOUT_S)
    )


def _users(admin: AdminClient) -> dict[str, list[str]]:
    return {
        name: sorted(f"{credential.mechanism.name} {credential.iterations}" for credential in user.scram_credential_infos)
        for name, user in admin.describe_user_scram_credentials().result(TIMEOUT_S).items()
    }


def _schemas(url: str) -> dict[str, Any]:
    schemas = {}
    for subject in call_registry(url, "/subjects"):
        for version in call_registry(url, f"/subjects/{subject}/versions"):
            found = call_registry(url, f"/subjects/{subject}/versions/{version}")
            schemas[f"{subject} {version}"] = [found["id"], found.get("schemaType", "AVRO"), found["schema"]]
        schemas[subject] = call_registry(url, f"/config/{subject}?defaultToGlobal=true")["compatibilityLevel"]
    return schemas


def call_registry(url: str, path: str, body: dict[str, Any] | None = None, method: str | None = None) -> Any:
    """Send a request to the schema registry at `url`, and return its JSON response. With a body, the default method is POST."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url + path, data, {"Content-Type": "application/json"}, method=method)
    with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
        return json.load(response)
