"""Helpers that produce records and dead-letter records for the console's tests."""

import json

from confluent_kafka import Producer

from quorumlog.admin.schemas.registry import Registry

BIG = 2**53 + 1
AVRO = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}, {"name": "city", "type": "string"}]}


def produce(cluster, topic, records, **settings):
    """Produce `records`, each a dict of arguments for `Producer.produce`, and assert that all are delivered."""
    producer, errors = Producer({"bootstrap.servers": cluster.bootstrap_servers, "linger.ms": 1, **settings}), []
    for record in records:
        producer.produce(topic, on_delivery=lambda error, _: error and errors.append(error), **record)
    assert not producer.flush(30)
    assert not errors


def filled(cluster, records, partitions=1, **options):
    topic = cluster.create_topic(partitions=partitions, **options)
    produce(cluster, topic, records)
    return topic


def register(cluster, topic):
    body = {"schema": json.dumps(AVRO)}
    return Registry([cluster.schema_registry_url], is_direct=True).send(
        "POST", "subjects", f"{topic}-value", "versions", body=body
    )["id"]


def letter(source, error, message="", offset=0, value=b"{}", group=None):
    """Return a dead-letter record with Kafka Connect's error headers. With `group`, add quorumlog's retry headers."""
    causes = {"topic": source, "partition": "0", "offset": str(offset), "exception.class.name": error}
    causes |= {"exception.message": message, "exception.stacktrace": f"{error}\n  at line 1"}
    own = [("retries.group", group), ("retries.attempts", "3")] if group else []
    headers = [("trace", "t1"), *((f"__connect.errors.{name}", text) for name, text in causes.items()), *own]
    return {"key": b"k", "value": value, "headers": headers}
