"""What a tenant that tries ten times its limits does to the latency of another one.

Halves in which the first tenant keeps to half its rates, and in which it tries ten times them, take turns. Its two users produce
and consume, and ask for more partitions than it may have. Each half has a new tenant, with a full reserve. Its process has the
lowest priority, so that it cannot delay the measurement itself: in earnest it runs on another machine.
"""

import contextlib
import os
import statistics
import threading
import time
from collections.abc import Callable
from itertools import count
from typing import Any

import click
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from quorumlog.admin import Admin, Refused
from tests.cluster.listeners import cluster_with
from tools.bench.cores import decide
from tools.bench.crew import run_clients

RECORD, PASSWORD = bytes(1000), "a long password"
RATE, PARTITIONS = 500_000, 6  # limits of each tenant
QUIET_RATE = 200_000  # bytes per second
LEAD_S, END_TIMEOUT_S, LOWEST_PRIORITY = 1.0, 60.0, 19

Login = dict[str, Any]


@click.command("tenants")
@click.option("--rounds", default=3)
@click.option("--seconds", default=20.0, help="Of each half of a round.")
@click.option("--nodes", default=1)
def command(rounds: int, seconds: float, nodes: int) -> None:
    """Latency of a tenant's producer, beside a tenant within its limits and one that tries ten times them."""
    ratios, numbers = [], count()
    with (
        cluster_with({"SECURED": "SASL_PLAINTEXT"}, nodes=nodes, super_users="User:ANONYMOUS") as cluster,
        Admin(cluster.bootstrap_servers) as admin,
    ):
        quiet = _tenant(admin, cluster.bootstrap("SECURED"), "quiet")

        def half(factor: float) -> tuple[float, float]:
            name = f"noisy{next(numbers)}"
            noisy = _tenant(admin, cluster.bootstrap("SECURED"), name)
            clients: list[tuple[Callable[..., Any], tuple[Any, ...]]] = [
                (_measure, (quiet[0], seconds)),
                (_disturb, (noisy, name, factor, nodes, seconds)),
            ]
            latencies, produced = run_clients(decide(), clients, seconds + END_TIMEOUT_S)
            return 1000 * statistics.quantiles(latencies, n=100)[-1], produced / seconds / (RATE * nodes)

        for _ in range(rounds):
            (within_ms, _), (beyond_ms, share) = half(0.5), half(10)
            ratios.append(beyond_ms / within_ms)
            click.echo(
                f"p99 {within_ms:.1f} -> {beyond_ms:.1f} ms; with its reserve, the other tenant had {share:.1f} times its rate"
            )
    click.echo(f"median ratio of the p99: {statistics.median(ratios):.2f}")


def _tenant(admin: Admin, servers: str, name: str) -> list[Login]:
    """With two users and one topic."""
    users = [f"{name}-{number}" for number in range(2)]
    for user in users:
        admin.users.create(user, PASSWORD)
    limits = {"producer_byte_rate": RATE, "consumer_byte_rate": RATE, "partitions.max": PARTITIONS}
    admin.tenants.create(name, users=users, limits={key: str(value) for key, value in limits.items()})
    admin.topics.create(f"{name}.t", partitions=PARTITIONS)
    login = {"bootstrap.servers": servers, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256"}
    return [login | {"sasl.username": user, "sasl.password": PASSWORD} for user in users]


# --- the processes of the clients


def _measure(gate: Callable[[], None], login: Login, seconds: float) -> list[float]:
    producer = _producer(login | {"linger.ms": 0}, "quiet.t")
    gate()
    return _produce(producer, "quiet.t", QUIET_RATE, seconds)[round(LEAD_S * QUIET_RATE / len(RECORD)) :]


def _disturb(gate: Callable[[], None], logins: list[Login], name: str, factor: float, nodes: int, seconds: float) -> int:
    """Returns the bytes that were acknowledged."""
    os.nice(LOWEST_PRIORITY)
    topic, rate, acknowledged = f"{name}.t", factor * RATE * nodes / len(logins), list[float]()
    producers = [_producer(login, topic) for login in logins]
    readers = max(1, round(factor))  # each reads all that is produced
    work: list[Callable[[], object]] = [
        *(lambda one=one: acknowledged.extend(_produce(one, topic, rate, seconds)) for one in producers),
        *[lambda: _consume(logins[0], topic, seconds)] * readers,
        *[lambda: _exceed_partitions(logins[1], name, seconds)] * (factor > 1),
    ]
    gate()
    threads = [threading.Thread(target=one) for one in work]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return len(acknowledged) * len(RECORD)


def _producer(settings: Login, topic: str) -> Producer:
    producer = Producer(settings | {"log_level": 0})
    for partition in range(PARTITIONS):
        producer.produce(topic, RECORD, partition=partition)
    assert not producer.flush(END_TIMEOUT_S), "a client does not reach the cluster"
    return producer


def _produce(producer: Producer, topic: str, rate: float, seconds: float) -> list[float]:
    """The latencies of the acknowledged records, in seconds."""
    latencies: list[float] = []
    due = time.monotonic()
    ends = due + seconds

    def on_delivery(error: object, message: Any) -> None:
        if error is None:
            latencies.append(message.latency())

    while (now := time.monotonic()) < ends:
        producer.poll(max(0.0, due - now))
        if due <= time.monotonic():
            with contextlib.suppress(BufferError):
                producer.produce(topic, RECORD, on_delivery=on_delivery)
            due += len(RECORD) / rate
    producer.purge()
    return latencies


def _consume(login: Login, topic: str, seconds: float) -> None:
    consumer = Consumer(login | {"group.id": topic, "enable.auto.commit": False, "log_level": 0})
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])
    ends = time.monotonic() + seconds
    while time.monotonic() < ends:
        consumer.consume(1_000, 0.1)
    consumer.close()


def _exceed_partitions(login: Login, name: str, seconds: float) -> None:
    ends = time.monotonic() + seconds
    with Admin(login, timeout_s=END_TIMEOUT_S) as admin:
        while time.monotonic() < ends:
            with contextlib.suppress(Refused):
                admin.topics.create(f"{name}.more", partitions=9 * PARTITIONS)
            time.sleep(0.1)
