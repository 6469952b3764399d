"""Sends records with a fixed set of keys, for the tests that add partitions to a topic."""

from confluent_kafka import Producer

KEYS = [b"key-%d" % number for number in range(40)]


def send(cluster, topic, value, keys=KEYS, **where):
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    for key in keys:
        producer.produce(topic, value, key, **where)
    assert producer.flush(30) == 0
