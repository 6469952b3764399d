"""Tests of changing settings, adding partitions and deleting records through `Admin`."""

import pytest
from confluent_kafka import Producer

from quorumlog.admin import Admin, ErrorCode, InvalidInput, Refused, TopicPartition, partly
from quorumlog.admin.configs import ALL_BROKERS, Kind, Resource
from quorumlog.admin.topics import LATEST
from quorumlog.testing import Cluster

ORDERS = Resource.topic("orders")


@pytest.fixture(scope="module")
def cluster():
    with Cluster() as running:
        yield running


@pytest.fixture(scope="module")
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as admin:
        admin.topics.create("orders", partitions=1, configs={"segment.ms": "600000"})
        yield admin


def test_settings_are_set_reset_and_described_with_their_source(admin):
    admin.configs.alter(ORDERS, {"retention.ms": "5000000", "segment.ms": None})
    settings = admin.configs.describe(ORDERS)
    assert {name: one.value for name, one in settings.items() if one.source == "topic"} == {"retention.ms": "5000000"}
    admin.configs.alter(ALL_BROKERS, {"log.retention.ms": "7000000"})
    assert admin.configs.describe(ALL_BROKERS)["log.retention.ms"].source == "all brokers"
    assert ORDERS in admin.configs.resources(Kind.TOPIC)


def test_an_unknown_setting_is_answered_with_the_nearest_name(admin):
    with pytest.raises(InvalidInput, match=r"topics have no setting 'retention.sm'; did you mean 'retention.ms'\?"):
        admin.configs.alter(ORDERS, {"retention.sm": "1"})


def test_a_missing_topic_and_a_missing_broker_fail_alone(admin):
    found, errors = partly(lambda: admin.configs.describe_all([ORDERS, Resource.topic("none"), *map(Resource.broker, (1, 9))]))
    assert list(found) == [ORDERS, Resource.broker(1)]
    assert errors[Resource.topic("none")].code is ErrorCode.unknown_topic_or_partition
    assert "broker 9 is not in service" in str(errors[Resource.broker(9)])


def test_partitions_are_added_and_records_deleted(admin, cluster):
    assert len(admin.topics.add_partitions("orders", 3).partitions) == 3
    with pytest.raises(Refused, match="INVALID_PARTITIONS"):
        admin.topics.add_partitions("orders", 2)
    first, second = TopicPartition("orders", 0), TopicPartition("orders", 1)
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    for partition in (0, 0, 0, 1):
        producer.produce("orders", b"order", partition=partition)
    assert producer.flush(60) == 0
    starts, errors = partly(lambda: admin.topics.delete_records({first: LATEST, second: 7}))
    assert starts == {first: 3}
    assert [(record.partition, record.offset) for record in cluster.records("orders")] == [(1, 0)]
    assert "orders-1 has no offset 7 yet" in str(errors[second])
