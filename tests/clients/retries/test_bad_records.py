"""Tests that oversized and unreadable records reach the dead-letter topic, and do not block later records."""

import random

import pytest
from confluent_kafka import Producer
from kafka import KafkaProducer

from quorumlog.admin import Admin
from quorumlog.admin.dead_letters.replay import Replay
from quorumlog.admin.dead_letters.routing import to_source
from quorumlog.admin.records.letters import read_letters
from quorumlog.admin.records.positions import EARLIEST, spans
from quorumlog.admin.records.reading import Reader
from quorumlog.clients import retries
from quorumlog.testing import Cluster
from tests.support.events import create_topic

pytestmark = [pytest.mark.slow, pytest.mark.timeout(120)]


class Latin1(str):
    def encode(self, *_):
        return super().encode("latin-1")


def test_large_and_unreadable_records_become_dead_letters():
    rng = random.Random(1)
    values = {b"packed": rng.randbytes(150_000).hex().encode(), b"large": rng.randbytes(190_000), b"header": b"", b"last": b""}
    with Cluster(nodes=1) as cluster:
        settings = {"bootstrap.servers": cluster.bootstrap_servers}
        for topic, size in (("orders", 200_000), ("billing.orders.dlq", 180_000)):
            create_topic(cluster.bootstrap_servers, topic, partitions=1, replicas=1, config={"max.message.bytes": str(size)})
        producer = Producer({**settings, "compression.type": "zstd"})
        for key, value in values.items():
            if key == b"header":
                other = KafkaProducer(bootstrap_servers=cluster.bootstrap_servers)
                other.send("orders", value, key, headers=[(Latin1("für"), b"")]).get(30)
                other.close()
            else:
                producer.produce("orders", value, key)
                producer.flush(30)
        handler = retries.Handler("billing", delays=[])

        @handler.on("orders")
        def handle(record):
            if record.key == b"last":
                handler.stop()
                record.send("orders", b"", headers={"\ud800": ""})
            raise retries.GiveUp

        handler.run(settings)
        with Admin(cluster.bootstrap_servers) as admin:
            letters = list(read_letters(admin, "billing.orders.dlq"))
            assert {letter.message.key(): letter.message.value() for letter in letters} == values
            assert [letter.causes.get("retries.part") for letter in letters] == [None, "1/2", None, None]
            assert "not UTF-8" in letters[2].text and letters[3].error == "UnicodeEncodeError"
            assert Replay(admin, "billing.orders.dlq").send(letters[:1], to_source) == 1
            assert Replay(admin, "billing.orders.dlq").send(letters[1:], to_source) == 3
            assert list(read_letters(admin, "billing.orders.dlq")) == []
            with Reader(admin.servers) as reader:
                found = reader.read(spans(admin, admin.topics.describe("orders").places(), EARLIEST))
                assert [message.value() for message in found] == 2 * list(values.values())
