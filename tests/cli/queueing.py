"""Producers and workers of confluent-kafka for the tests of queues and their dead letters."""

from contextlib import closing

from confluent_kafka import Producer, ShareConsumer

from tests.cli.share_group import receive


def send(cluster, topic, *values, **fields):
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    for value in values:
        producer.produce(topic, value, **fields)
    assert producer.flush(30) == 0


def worker(cluster, topic, group=None):
    settings = {"group.id": group or topic, "share.acknowledgement.mode": "explicit"}
    consumer = ShareConsumer({"bootstrap.servers": cluster.bootstrap_servers, **settings})
    consumer.subscribe([topic])
    return closing(consumer)


def finish(consumer, how, count=1):
    """Receive at least `count` jobs, acknowledge each with the type `how`, and return them."""
    jobs = []
    while len(jobs) < count:
        for job in receive(consumer).values():
            consumer.acknowledge(job, how)
            jobs.append(job)
        assert not any(consumer.commit_sync(30).values())
    return jobs
