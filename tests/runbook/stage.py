"""Shared helpers for the runbook scenarios: pytest marks, producers, configuration changes and repeated faults."""

import threading
import tomllib
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
from confluent_kafka import Producer

from quorumlog.local.layout import toml_text
from quorumlog.testing import Controls, LocalCluster, LocalNode

SCENARIO = [pytest.mark.nightly, pytest.mark.process, pytest.mark.needs("promtool"), pytest.mark.timeout(400)]
ORDERS_0 = {"TOPIC": "orders", "PARTITION": 0}


def send(cluster: Controls, topic: str, values: list[bytes], *, timeout_s: int = 60, **options: object) -> list[str]:
    """Produce each value in a batch of its own with acks=all, and return the names of the errors."""
    errors = []
    settings = {"message.timeout.ms": timeout_s * 1000, "batch.num.messages": 1, "max.in.flight": 1, "log_level": 0}
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, **settings})
    producer.list_topics(topic, timeout=30)
    for value in values:
        producer.produce(topic, value, on_delivery=lambda error, _: error and errors.append(error.name()), **options)
    assert producer.flush(timeout_s + 30) == 0
    return errors


def commit(cluster: Controls, topic: str, *values: bytes, **options: object) -> None:
    """Produce the values to the topic, and assert that all are acknowledged."""
    assert send(cluster, topic, list(values), **options) == []


def is_refused(cluster: Controls, topic: str) -> bool:
    """Produce one record to the topic, and return True if it is not acknowledged within three seconds."""
    return bool(send(cluster, topic, [b"refused"], timeout_s=3))


def values_of(cluster: Controls, topic: str) -> list[bytes]:
    return [record.value for record in cluster.records(topic)]


def change_file(node: LocalNode, **settings: object) -> None:
    """Write the given settings into the node's config file."""
    node.config_file.write_text(toml_text(tomllib.loads(node.config_file.read_text()) | settings))


def reconfigure(cluster: LocalCluster, **settings: object) -> None:
    """Write the given settings into each node's config file, and restart the nodes one at a time."""
    for node in cluster.nodes:
        change_file(node, **settings)
        cluster.restart(node.node_id)


def readiness_of(cluster: Controls, node_id: int) -> tuple[int, str]:
    """Return the status and the body of a node's /readyz."""
    try:
        with urlopen(f"http://{cluster.nodes[node_id - 1].http}/readyz", timeout=30) as response:
            return response.status, response.read().decode()
    except HTTPError as error:
        with error:
            return error.code, error.read().decode()


@contextmanager
def repeating(step: Callable[[], object], *, pause_s: float) -> Iterator[None]:
    """Call `step` again and again in a thread while the block runs. An exception of the step is raised after the block."""
    ended = threading.Event()

    def repeat() -> None:
        while not ended.is_set():
            step()
            ended.wait(pause_s)

    with ThreadPoolExecutor(1) as thread:
        outcome = thread.submit(repeat)
        try:
            yield
        finally:
            ended.set()
    outcome.result()


@contextmanager
def traffic(cluster: Controls, topic: str) -> Iterator[None]:
    """Produce ten records a second while the block runs. All must be acknowledged in the end."""
    errors = []
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "enable.idempotence": True, "log_level": 0})
    with repeating(lambda: producer.produce(topic, b"order", on_delivery=lambda error, _: errors.append(error)), pause_s=0.1):
        yield
    assert producer.flush(60) == 0
    assert set(errors) == {None}
