"""Tests that `quorumlog.dedup.window.ms` stores each event once, although services resend it after failures."""

import asyncio
import os
import sqlite3
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

import aiokafka
import kafka
import pytest
from click.testing import CliRunner
from confluent_kafka import Message, Producer

from quorumlog.cli.main import quorumlog
from quorumlog.connect import outbox
from quorumlog.connect.outbox.database import OutboxDatabase
from quorumlog.testing import Cluster
from tests.cluster.leaders import leaders_of, wait_in_sync
from tests.cluster.raw import bugs_in
from tests.cluster.shop import Shop, published
from tests.support.databases import postgres_server
from tests.support.events import create_topic, read_all

pytestmark = pytest.mark.slow

TOPIC = "payments"
PARTITIONS = 3
EVENTS = 1_200
ORDERS = 500  # of each seller
TIMEOUT_S = 60.0


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(nodes=3, settings={"leader_rebalance_interval_s": 0}) as cluster:
        config = {"min.insync.replicas": "2", "quorumlog.dedup.window.ms": "3600000"}
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=PARTITIONS, config=config)
        yield cluster
        assert not bugs_in(cluster)


class Service:
    """One run of a service that produces events with ids, without knowing which ones an earlier run has sent."""

    def __init__(self, cluster: Cluster, **settings: object) -> None:
        self._producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "acks": "all", "log_level": 0, **settings})
        self.places: dict[int, tuple[int, int]] = {}  # of each event, as it was answered
        self.failed: list[str] = []

    def send(self, numbers: range) -> None:
        for number in numbers:
            self._producer.produce(
                TOPIC,
                str(number).encode(),
                partition=number % PARTITIONS,
                headers={"event-id": f"payment-{number}"},
                on_delivery=partial(self._on_delivery, number),
            )
            self._producer.poll(0)

    def finish(self) -> dict[int, tuple[int, int]]:
        assert self._producer.flush(TIMEOUT_S) == 0
        assert self.failed == []
        return self.places

    def _on_delivery(self, number: int, error: object, message: Message) -> None:
        if error is not None:
            self.failed.append(str(error))
        partition, offset = message.partition(), message.offset()
        assert partition is not None
        assert offset is not None
        self.places[number] = partition, offset


def test_each_event_is_there_once(cluster: Cluster) -> None:
    """Each event is stored once, although four plain or idempotent producers send overlapping ranges while leaders die."""
    lives: list[tuple[range, dict[str, Any]]] = [
        (range(EVENTS // 2), {}),
        (range(EVENTS), {"enable.idempotence": True}),
        (range(EVENTS // 3, EVENTS), {"compression.type": "zstd", "enable.idempotence": True}),
        (range(EVENTS), {"linger.ms": 0, "batch.num.messages": 1}),  # alone in its batch an event is answered exactly
    ]
    for number, (events, settings) in enumerate(lives):
        service = Service(cluster, **settings)
        middle = (events.start + events.stop) // 2
        service.send(range(events.start, middle))
        killed = leaders_of(cluster.bootstrap_servers, TOPIC)[number % PARTITIONS]
        cluster.kill(killed)
        service.send(range(middle, events.stop))
        places = service.finish()
        cluster.start(killed)
        wait_in_sync(cluster.bootstrap_servers, TOPIC)
    found = read_all(cluster.bootstrap_servers, TOPIC)
    assert len(found) == EVENTS
    assert places == {event.number: (event.partition, event.offset) for event in found}


def test_python_clients_read_past_dropped_duplicates(cluster: Cluster) -> None:
    """kafka-python and aiokafka read past dropped duplicates: offset gaps and empty batches, also at the log end."""
    again = Service(cluster, **{"enable.idempotence": True})
    again.send(range(EVENTS))
    again.finish()
    expected = Counter(str(number).encode() for number in range(EVENTS))

    consumer = kafka.KafkaConsumer(bootstrap_servers=cluster.bootstrap_servers, auto_offset_reset="earliest")
    with closing(consumer):
        places = [kafka.TopicPartition(TOPIC, partition) for partition in range(PARTITIONS)]
        consumer.assign(places)
        values: Counter[bytes] = Counter()
        for place, end in consumer.end_offsets(places).items():
            while consumer.position(place) < end:
                values.update(record.value for records in consumer.poll(200).values() for record in records)
    assert values == expected

    async def read() -> Counter[bytes]:
        reader = aiokafka.AIOKafkaConsumer(TOPIC, bootstrap_servers=cluster.bootstrap_servers, auto_offset_reset="earliest")
        await reader.start()
        try:
            found: Counter[bytes] = Counter()
            for place, end in (await reader.end_offsets([aiokafka.TopicPartition(*one) for one in places])).items():
                while await reader.position(place) < end:
                    batches = await reader.getmany(timeout_ms=200)
                    found.update(record.value for records in batches.values() for record in records)
            return found
        finally:
            await reader.stop()

    assert asyncio.run(read()) == expected


@pytest.mark.extended
@pytest.mark.needs("postgres")
def test_an_outbox_publishes_each_order_once(cluster: Cluster) -> None:
    """An outbox publishes each order once and in sequence, although a relay, the database and a leader are killed.

    Two relays use logical replication, and one polls.
    """
    config = {"min.insync.replicas": "2", "quorumlog.dedup.window.ms": "3600000"}
    create_topic(cluster.bootstrap_servers, "orders", partitions=PARTITIONS, config=config)
    with postgres_server() as postgres, Shop(postgres, cluster.bootstrap_servers, "orders") as shop:
        shop.open(ORDERS)
        shop.start_relay("--replication")
        shop.start_relay("--replication")
        shop.kill_relay()
        killed = leaders_of(cluster.bootstrap_servers, "orders")[0]
        cluster.kill(killed)
        postgres.crash()
        postgres.start()
        shop.start_relay()  # the second one has ended if it could not reach the database at its start
        cluster.start(killed)
        shop.wait()
        assert published(cluster.bootstrap_servers, "orders") == shop.expected()


@pytest.mark.extended
def test_nothing_overtakes_a_refused_event(cluster: Cluster, tmp_path: Path) -> None:
    """If the leader rejects an outbox event, later events of that key wait, and other keys are published.

    The rejected event is the producer's first, so the leader does not know the producer yet.
    """
    config = {"quorumlog.dedup.window.ms": "3600000", "max.message.bytes": "2000"}
    create_topic(cluster.bootstrap_servers, "limited", partitions=1, config=config)
    url = f"sqlite:///{tmp_path}/shop.db"
    with (
        closing(OutboxDatabase(url, "outbox", "relay")) as database,
        closing(sqlite3.connect(tmp_path / "shop.db")) as connection,
    ):
        database.create_tables()
        for number in range(60):
            event = os.urandom(5_000) if number == 0 else str(number)
            outbox.add(connection, "limited", "ab"[number % 2], event)
        connection.commit()
        command = ["outbox", "run", url, "--until-end", "--bootstrap-server", cluster.bootstrap_servers]
        result = CliRunner().invoke(quorumlog, command)
        assert (result.exit_code, "the events of key 'a' in topic 'limited' wait" in result.stderr) == (1, True), result.output
        assert database.status()["waiting"] == 30
    assert published(cluster.bootstrap_servers, "limited") == {"b": list(range(1, 60, 2))}
