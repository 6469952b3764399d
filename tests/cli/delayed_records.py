"""Sends delayed records with a real producer."""

from confluent_kafka import Producer

ENABLED = {"quorumlog.delay.enable": "true"}
HOUR = "3600000"


def send(cluster, topic, *records, producer=None):
    """Produce each (value, headers) pair to the topic, and return the delivery errors."""
    errors = []
    producer = producer if producer is not None else Producer({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 2})
    for value, headers in records:
        producer.produce(topic, value, value, headers=headers, on_delivery=lambda error, _: error and errors.append(error))
    assert producer.flush(30) == 0
    return errors
