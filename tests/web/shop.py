"""Helpers that set up topics and consumer groups for the console's tests."""

import json
from contextlib import closing, contextmanager

from confluent_kafka import Consumer, Producer

from quorumlog.admin import Admin
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType

HUGE = 2**53 + 1  # JavaScript would round it


def write(cluster, topic, count, **options):
    """Produce `count` one-byte records, passing `options` to `Producer.produce`."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    for _ in range(count):
        producer.produce(topic, b"x", **options)
    assert producer.flush(30) == 0


def write_orders(cluster, topic, heavy="UK", field="customer_id"):
    """Produce 1,000 orders of 250 customers, keyed by country, of which 800 have the country `heavy`."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    for number in range(1000):
        country = heavy if number % 5 else f"country {number % 35}"
        producer.produce(topic, json.dumps({"country": country, field: number % 250}), country)
    assert producer.flush(30) == 0


@contextmanager
def member(cluster, group, topic, client="reader"):
    """Yield a consumer that has joined the group and has an assignment. It commits no offsets."""
    settings = {"group.id": group, "client.id": client, "group.protocol": "consumer", "enable.auto.commit": False}
    with closing(Consumer({"bootstrap.servers": cluster.bootstrap_servers, **settings})) as consumer:
        consumer.subscribe([topic])
        for _ in range(600):
            consumer.poll(0.05)
            if consumer.assignment():
                break
        assert consumer.assignment()
        yield consumer


def let_ann_describe(secured, topic, group):
    """Create a topic with three records and a group with a lag of two, and let the user `ann` describe both."""
    with Admin(secured.bootstrap_servers) as admin:
        admin.topics.create(f"not-{topic}")
        (place,) = admin.topics.create(topic, partitions=1).places()
        write(secured, topic, 3)
        admin.groups.commit(group, {place: 1})
        admin.acls.create(
            Acl(kind, PatternType.LITERAL, name, "User:ann", "*", Operation.DESCRIBE, Permission.ALLOW)
            for kind, name in ((ResourceType.TOPIC, topic), (ResourceType.GROUP, group))
        )
