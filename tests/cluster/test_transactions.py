"""Tests of transactions with real clients: timeouts, killed coordinators, the CLI and change data capture."""

import json
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from quorumlog.connect.cdc.config import Config as CaptureConfig
from quorumlog.connect.cdc.publisher import EventPublisher
from quorumlog.connect.errors import TransientError
from quorumlog.testing import Cluster
from quorumlog.wire.errors import ErrorCode
from tests.cli.conftest import Run, run
from tests.cluster.leaders import STEADY, wait_in_sync
from tests.cluster.mover import Mover
from tests.cluster.raw import RawConnection, address_of, bugs_in
from tests.cluster.stocks import PostgresStock
from tests.cluster.warehouse import Warehouse, differences
from tests.support.databases import postgres_server
from tests.support.events import create_topic
from tests.support.waiting import wait_until

__all__ = ["run"]  # a fixture

SETTINGS = STEADY | {
    "transaction_state_log_num_partitions": 3,
    "offsets_topic_num_partitions": 3,
    "leader_rebalance_interval_s": 0,
}
TIMEOUT_S = 60.0
MOVED = 1_500


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(nodes=3, settings=SETTINGS) as cluster:
        yield cluster
        assert not bugs_in(cluster)


@pytest.fixture
def topic(cluster: Cluster, request: pytest.FixtureRequest) -> str:
    name = "".join(letter if letter.isalnum() else "-" for letter in request.node.name)
    create_topic(cluster.bootstrap_servers, name, partitions=3)
    return name


def producer(cluster: Cluster, name: str, **settings: Any) -> Producer:
    made = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": name, "log_level": 0, **settings})
    made.init_transactions(TIMEOUT_S)
    return made


def values(cluster: Cluster, topic: str, *, isolation: str = "read_committed") -> list[str]:
    """Read the topic to its end at the given isolation level, and return the values sorted."""
    consumer = Consumer(
        {
            "bootstrap.servers": cluster.bootstrap_servers,
            "group.id": f"reads-{topic}-{time.monotonic_ns()}",
            "isolation.level": isolation,
            "enable.partition.eof": True,
            "enable.auto.commit": False,
            "log_level": 0,
        }
    )
    numbers = list(consumer.list_topics(topic, TIMEOUT_S).topics[topic].partitions)
    consumer.assign([TopicPartition(topic, number, 0) for number in numbers])
    received: list[str] = []
    at_end: set[int | None] = set()
    deadline = time.monotonic() + TIMEOUT_S
    while len(at_end) < len(numbers) and time.monotonic() < deadline:
        for message in consumer.consume(500, 0.2):
            if (error := message.error()) is None:
                received.append((message.value() or b"").decode())
            elif error.code() == KafkaError._PARTITION_EOF:
                at_end.add(message.partition())
    consumer.close()
    assert len(at_end) == len(numbers), f"the end of {topic} was not reached: {at_end}"
    return sorted(received)


@pytest.mark.slow
def test_a_transaction_that_takes_too_long_is_aborted(cluster: Cluster, topic: str) -> None:
    """A transaction that exceeds its timeout is aborted, so that later committed records become readable."""
    slow = producer(cluster, topic, **{"transaction.timeout.ms": 1000})
    slow.list_topics(topic, TIMEOUT_S)  # or the record may expire in the client, which has only the same second for it
    slow.begin_transaction()
    slow.produce(topic, b"slow", partition=0)
    slow.flush(TIMEOUT_S)
    other = producer(cluster, f"{topic}-other")
    other.begin_transaction()
    other.produce(topic, b"quick", partition=0)
    other.commit_transaction(TIMEOUT_S)
    wait_until(lambda: values(cluster, topic) == ["quick"] or None)
    with pytest.raises(KafkaException):
        slow.commit_transaction(TIMEOUT_S)
    logs = "".join(cluster.log(node_id) for node_id in (1, 2, 3))
    assert logs.count(f"the transaction of {topic!r} is aborted") == 1 and "longer than its timeout of 1000 ms" in logs


@pytest.mark.timeout(400)
@pytest.mark.slow
def test_nothing_is_moved_twice_or_lost_while_the_coordinator_is_killed(run: Run, cluster: Cluster, topic: str) -> None:
    """A transactional copy between topics moves each record exactly once, although its coordinator is killed twice."""
    target, name = f"{topic}-target", f"moves-{topic}"
    create_topic(cluster.bootstrap_servers, target, partitions=3)
    source = Producer({"bootstrap.servers": cluster.bootstrap_servers, "enable.idempotence": True, "log_level": 0})
    for number in range(MOVED):
        source.produce(topic, f"r{number:05}".encode(), partition=number % 3)
    assert source.flush(TIMEOUT_S) == 0
    give_back_leadership(run, cluster)
    victim = coordinator(cluster, name, 1)
    group = next(one for one in (f"{topic}-{number}" for number in range(20)) if coordinator(cluster, one, 0) != victim)
    mover = Mover(cluster.bootstrap_servers, topic, target, group)
    with mover.running():
        for enough in (MOVED // 5, 3 * MOVED // 5):
            wait_until(lambda enough=enough: mover.moved >= enough or None, timeout_s=60)  # type: ignore[misc]
            assert coordinator(cluster, name, 1) == victim
            cluster.kill(victim)
            time.sleep(2)
            cluster.start(victim)
            give_back_leadership(run, cluster)
        wait_until(lambda: len(values(cluster, target)) >= MOVED or None, timeout_s=90)
    doubled = [value for value, count in Counter(values(cluster, target)).items() if count > 1]
    assert not doubled, doubled[:10]
    assert values(cluster, target) == [f"r{number:05}" for number in range(MOVED)]


def give_back_leadership(run: Run, cluster: Cluster) -> None:
    """Elect the preferred leaders of the internal topics, so that each coordinator returns to its original node."""
    for topic in ("__transaction_state", "__consumer_offsets"):
        coordinator(cluster, "anyone", 1 if topic == "__transaction_state" else 0)
        wait_in_sync(cluster.bootstrap_servers, topic)
        elected = run("topics", "elect", topic, "--bootstrap-server", cluster.bootstrap_servers)
        assert elected.exit_code == 0, elected.output
    cluster.settled()  # an election is acknowledged before all nodes know of it


def coordinator(cluster: Cluster, key: str, key_type: int) -> int:
    def ask() -> int | None:
        with RawConnection(cluster.nodes[0].kafka) as node:
            (found,) = node.ask("find_coordinator", 4, key_type=key_type, coordinator_keys=[key]).coordinators
            return int(found.node_id) if found.error_code == ErrorCode.none else None

    return wait_until(ask)


@pytest.mark.extended
@pytest.mark.slow
def test_an_open_transaction_is_seen_and_aborted_from_the_command_line(run: Run, cluster: Cluster, topic: str) -> None:
    """The `transactions` commands list, describe and abort an open transaction.

    `find-hanging` does not report the transaction, because its coordinator knows it.
    """
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    writer = producer(cluster, topic)
    writer.begin_transaction()
    writer.produce(topic, b"open", partition=1)
    writer.flush(TIMEOUT_S)
    listed = json.loads(run("transactions", "list", "--state", "Ongoing", "--output", "json", *at).output)
    mine = [row for row in listed if row["transactional_id"] == topic]
    assert [row["state"] for row in mine] == ["Ongoing"]
    old = json.loads(run("transactions", "list", "--longer-than", 3600, "--output", "json", *at).output)
    assert topic not in [row["transactional_id"] for row in old]  # ids without a transaction, of other tests, are listed
    described = json.loads(run("transactions", "describe", topic, "--output", "json", *at).output)
    assert (described["state"], described["partitions"]) == ("Ongoing", [f"{topic}:1"])
    hanging = run("transactions", "find-hanging", "--topic", topic, "--max-timeout-ms", 0, "--output", "json", *at)
    assert json.loads(hanging.output) == []
    unknown = run("transactions", "describe", "nobody", *at)
    assert unknown.exit_code == 1 and "there is no transactional id" in unknown.output
    assert run("transactions", "abort", f"{topic}:1", "--start-offset", 5, *at).exit_code == 1
    aborted = run("transactions", "abort", f"{topic}:1", "--start-offset", 0, *at)
    assert aborted.exit_code == 0, aborted.output
    other = producer(cluster, f"{topic}-other")
    other.begin_transaction()
    other.produce(topic, b"behind", partition=1)
    other.commit_transaction(TIMEOUT_S)
    wait_until(lambda: values(cluster, topic) == ["behind"] or None)


@pytest.mark.extended
@pytest.mark.slow
def test_a_capture_that_was_replaced_can_try_again(cluster: Cluster) -> None:
    """A CDC publisher that a newer one has fenced raises TransientError, so that its process can retry.

    librdkafka raises a fatal error again in the next poll, which must not end the process.
    """
    settings, config = {"bootstrap.servers": cluster.bootstrap_servers}, CaptureConfig("replaced", ())
    with closing(EventPublisher(settings, config)) as first, closing(EventPublisher(settings, config)) as second:
        first.start()
        second.start()
        with pytest.raises(TransientError):
            wait_until(lambda: first.send(first.position_topic, b"key", b"value"))


@pytest.mark.needs("postgres")
@pytest.mark.slow
def test_a_capture_publishes_each_change_once(run: Run, cluster: Cluster, tmp_path: Path) -> None:
    """Replaying CDC events reproduces the tables exactly, although the capture and PostgreSQL are killed."""
    at = ("--bootstrap-server", cluster.bootstrap_servers, "--config", tmp_path / "warehouse.toml")
    with (
        postgres_server() as postgres,
        Warehouse(PostgresStock(postgres), cluster.bootstrap_servers, tmp_path, rows=500) as warehouse,
    ):
        warehouse.start_capture()
        warehouse.open(50)
        wait_until(lambda: "running" in run("cdc", "status", *at).output)
        warehouse.kill_captures()
        postgres.crash()
        postgres.start()
        warehouse.start_capture()
        warehouse.finish()
        assert not differences(warehouse, cluster.bootstrap_servers)
        status = json.loads(run("cdc", "status", *at, "--output", "json").output)
        assert (status["state"], status["copied_tables"], status["tables"]) == ("not streaming", 3, 3)
        assert "removed replication slot quorumlog_warehouse" in run("cdc", "delete", *at).output
        assert run("cdc", "delete", *at).output == "there is nothing of warehouse\n"


@pytest.mark.parametrize("version", [0, 2, 5])
def test_invalid_transaction_requests_get_the_error_codes_of_their_version(cluster: Cluster, topic: str, version: int) -> None:
    """An excessive timeout, a wrong epoch and EndTxn without a transaction get the error codes of the API version."""
    name = f"{topic}-x"
    with RawConnection(address_of(cluster, coordinator(cluster, name, 1))) as node:
        begin = {"transactional_id": name, "producer_id": -1, "producer_epoch": -1}
        if version < 3:
            begin = {"transactional_id": name}
        late = node.ask("init_producer_id", version, **begin, transaction_timeout_ms=900_001)
        assert late.error_code == ErrorCode.invalid_transaction_timeout
        mine = node.ask("init_producer_id", version, **begin, transaction_timeout_ms=60_000)
        assert (mine.error_code, mine.producer_epoch) == (ErrorCode.none, 0)
        who = {"transactional_id": name, "producer_id": mine.producer_id}
        stale = node.ask("end_txn", version, **who, producer_epoch=7, committed=True)
        fenced = ErrorCode.producer_fenced if version >= 2 else ErrorCode.invalid_producer_epoch
        assert stale.error_code == fenced
        nothing = node.ask("end_txn", version, **who, producer_epoch=0, committed=True)
        assert nothing.error_code == ErrorCode.invalid_txn_state
