"""Tests of reading headers whose name is not UTF-8, which kafka-python and other clients can write."""

from contextlib import closing

import pytest
from confluent_kafka import Consumer, TopicPartition
from kafka import KafkaProducer

from quorumlog.admin.records.headers import UnreadableHeaders, headers_of
from quorumlog.testing import Cluster
from tests.admin.latin1 import Latin1

SOUND = 100  # after so many calls, Python has optimised the code


def test_the_error_names_the_record_also_after_many_sound_ones():
    with Cluster(nodes=1) as cluster:
        cluster.create_topic("orders", partitions=1)
        with closing(KafkaProducer(bootstrap_servers=cluster.bootstrap_servers)) as producer:
            for name in [*["für"] * SOUND, Latin1("für")]:
                last = producer.send("orders", b"", headers=[(name, b"x")])
            last.get(30)
        with closing(Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "unused"})) as consumer:
            consumer.assign([TopicPartition("orders", 0, 0)])
            *sound, broken = consumer.consume(SOUND + 1, 30)
            assert [headers_of(message) for message in sound] == SOUND * [[("für", b"x")]]
            with pytest.raises(UnreadableHeaders, match=f"not UTF-8 in the record at orders-0, offset {SOUND}"):
                headers_of(broken)
        with pytest.raises(UnreadableHeaders):
            cluster.records("orders")
