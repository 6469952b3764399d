"""Operations of real Kafka clients, for error injection. Each raises the error that its client reports, if any."""

import asyncio
import re
from collections.abc import Awaitable, Callable
from contextlib import closing
from dataclasses import dataclass
from subprocess import run
from typing import Any

import aiokafka
import confluent_kafka as confluent
import kafka
from confluent_kafka.admin import AdminClient

from quorumlog.testing import Cluster
from tests.clients.tools import java_command
from tests.support.waiting import wait_until

TOPIC, GROUP, TRANSACTION = "orders", "billing", "billing-1"
TIMEOUT_S = 30


@dataclass(frozen=True, slots=True)
class PreparedCluster:
    """A cluster with one record in TOPIC. GROUP has committed the offset 0, and has no members."""

    cluster: Cluster
    is_repeated: Callable[[], bool]  # whether a request of the API has followed the one that failed

    @property
    def servers(self) -> str:
        return self.cluster.bootstrap_servers

    def settings(self, **more: object) -> dict[str, Any]:
        """Return a librdkafka configuration for the cluster. Underscores in the names of `more` become dots."""
        return {"bootstrap.servers": self.servers, "log_level": 0} | {
            name.replace("_", "."): value for name, value in more.items()
        }


@dataclass(frozen=True, slots=True)
class Call:
    client: str
    run: Callable[[PreparedCluster], object]


class ReportedError(Exception):
    """An error that a client has returned or printed."""


def of(client: str) -> Callable[[Callable[[PreparedCluster], object]], Call]:
    return lambda function: Call(client, function)


def prepare(at: PreparedCluster) -> None:
    at.cluster.create_topic(TOPIC, partitions=1)
    at.cluster.coordinator(GROUP)
    produce.run(at)
    with confluent.Consumer(at.settings(group_id=GROUP)) as consumer:
        consumer.commit(offsets=[confluent.TopicPartition(TOPIC, 0, 0)], asynchronous=False)


@of("confluent-kafka")
def produce(at: PreparedCluster) -> None:
    errors: list[Any] = []
    producer = confluent.Producer(at.settings())
    producer.produce(TOPIC, b"order", on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(TIMEOUT_S) == 0
    if errors[0] is not None:
        raise confluent.KafkaException(*errors)


@of("confluent-kafka")
def transact(at: PreparedCluster) -> None:
    producer = confluent.Producer(at.settings(transactional_id=TRANSACTION))
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.produce(TOPIC, b"invoice")
    with confluent.Consumer(at.settings(group_id=GROUP)) as consumer:
        group = consumer.consumer_group_metadata()
    producer.send_offsets_to_transaction([confluent.TopicPartition(TOPIC, 0, 1)], group, TIMEOUT_S)
    producer.commit_transaction(TIMEOUT_S)


def _consume(at: PreparedCluster, **settings: object) -> None:
    def has_received() -> bool:
        message = consumer.poll(0.1)
        if message is not None and message.error():
            raise confluent.KafkaException(message.error())
        return message is not None

    common = at.settings(group_id="new", auto_offset_reset="earliest", enable_auto_commit=False, **settings)
    with confluent.Consumer(common) as consumer:
        consumer.subscribe([TOPIC])
        wait_until(has_received, timeout_s=TIMEOUT_S, pause_s=0)
        consumer.commit(asynchronous=False)


consume = Call("confluent-kafka", _consume)
consume_848 = Call("confluent-kafka", lambda at: _consume(at, group_protocol="consumer"))


def admin(request: Callable[[Any], Any]) -> Call:
    def call(at: PreparedCluster) -> None:
        client = AdminClient(at.settings())
        futures = request(client)
        for future in futures.values() if isinstance(futures, dict) else [futures]:
            future.result(TIMEOUT_S)

    return Call("confluent-kafka", call)


def of_aiokafka(function: Callable[[PreparedCluster], Awaitable[None]]) -> Call:
    return Call("aiokafka", lambda at: asyncio.run(asyncio.wait_for(function(at), TIMEOUT_S)))


@of_aiokafka
async def aio_transact(at: PreparedCluster) -> None:
    producer = aiokafka.AIOKafkaProducer(bootstrap_servers=at.servers, transactional_id=TRANSACTION)
    try:
        await producer.start()
        await producer.begin_transaction()
        await producer.send_and_wait(TOPIC, b"invoice")
        await producer.send_offsets_to_transaction({aiokafka.TopicPartition(TOPIC, 0): 1}, GROUP)
        await producer.commit_transaction()
    finally:
        await producer.stop()


MEMBER: dict[str, Any] = {
    "group_id": "new",
    "auto_offset_reset": "earliest",
    "enable_auto_commit": False,
    "heartbeat_interval_ms": 200,
}


@of_aiokafka
async def aio_consume(at: PreparedCluster) -> None:
    consumer = aiokafka.AIOKafkaConsumer(TOPIC, bootstrap_servers=at.servers, **MEMBER)
    try:
        await consumer.start()
        await consumer.getone()
        await consumer.commit()
        while not at.is_repeated():  # a heartbeat comes later
            await consumer.getmany(timeout_ms=100)
    finally:
        await consumer.stop()


@of_aiokafka
async def aio_skip_record(at: PreparedCluster) -> None:
    """Assert that an aiokafka consumer starts at the log end, although its group has committed an earlier offset."""
    async with aiokafka.AIOKafkaConsumer(TOPIC, bootstrap_servers=at.servers, group_id=GROUP) as consumer:
        assert await consumer.position(aiokafka.TopicPartition(TOPIC, 0)) == 1


@of_aiokafka
async def aio_authenticate(at: PreparedCluster) -> None:
    user = {"sasl_plain_username": "alice", "sasl_plain_password": "secret"}
    host, port = at.cluster.nodes[0].kafka.split(":")
    connection = await aiokafka.conn.create_conn(
        host, int(port), security_protocol="SASL_PLAINTEXT", sasl_mechanism="PLAIN", **user
    )
    connection.close()


@of("kafka-python")
def py_produce(at: PreparedCluster) -> None:
    with closing(kafka.KafkaProducer(bootstrap_servers=at.servers)) as producer:
        producer.send(TOPIC, b"order").get(TIMEOUT_S)


@of("kafka-python")
def py_consume(at: PreparedCluster) -> None:
    with closing(kafka.KafkaConsumer(TOPIC, bootstrap_servers=at.servers, **MEMBER)) as consumer:
        wait_until(lambda: consumer.poll(1000), timeout_s=TIMEOUT_S, pause_s=0)
        consumer.commit(timeout_ms=TIMEOUT_S * 1000)


@of("kafka-python")
def py_change_leader(at: PreparedCluster) -> None:
    """Consume with kafka-python across a leader change, which makes the consumer validate its position."""
    with closing(kafka.KafkaConsumer(bootstrap_servers=at.servers, auto_offset_reset="earliest")) as consumer:
        consumer.assign([kafka.TopicPartition(TOPIC, 0)])
        wait_until(lambda: consumer.poll(100), timeout_s=TIMEOUT_S, pause_s=0)
        at.cluster.move(TOPIC, to=at.cluster.leader(TOPIC) % 3 + 1)
        produce.run(at)
        wait_until(lambda: consumer.poll(100), timeout_s=TIMEOUT_S, pause_s=0)


def py_admin(request: Callable[[Any], object]) -> Call:
    def call(at: PreparedCluster) -> None:
        with closing(kafka.KafkaAdminClient(bootstrap_servers=at.servers)) as client:
            result = repr(request(client))
        if re.search(r"(?<!No)Error|'error_code': [1-9]", result):  # some methods return errors, each in a form of its own
            raise ReportedError(result)

    return Call("kafka-python", call)


def tool(command: str) -> Call:
    """Return a call that runs one of Kafka's Java command-line tools. It raises LackingError if they are missing."""

    def call(at: PreparedCluster) -> None:
        name, *arguments = command.split()
        words = [*java_command(), name, "--bootstrap-server", at.servers, "--command-config", "/dev/null", *arguments]
        done = run(words, capture_output=True, text=True, timeout=4 * TIMEOUT_S, check=False)
        if done.returncode:
            raise ReportedError(done.stdout + done.stderr)

    return Call("java", call)
