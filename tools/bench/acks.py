"""Measures how much longer a producer with acks=1 waits for the commit than for an early acknowledgment."""

import statistics
import time

import click
from confluent_kafka import Producer

from quorumlog.admin import Admin
from quorumlog.metadata.configs.topic import EARLY_ACKS
from quorumlog.testing import LocalCluster

WARM_UP_RECORDS = 100
TIMEOUT_S = 30
WAYS = {  # the producer's acks, and its topic
    "acks=all": ("all", "default"),
    "acks=1": ("1", "default"),
    "acks=1, early acks": ("1", "early"),
}


@click.command("acks")
@click.option("--records", default=2_000, show_default=True, help="For each way to acknowledge.")
def command(records: int) -> None:
    """The latency of single records of 100 bytes on three node processes, for each way to acknowledge in turn."""
    with LocalCluster(nodes=3) as cluster, Admin(cluster.bootstrap_servers) as admin:
        admin.topics.create("default", partitions=1)
        admin.topics.create("early", partitions=1, configs={EARLY_ACKS: "true"})
        producers = {
            way: Producer({"bootstrap.servers": cluster.bootstrap_servers, "acks": acks, "linger.ms": 0})
            for way, (acks, _) in WAYS.items()
        }
        latencies_ms: dict[str, list[float]] = {way: [] for way in WAYS}
        for _ in range(WARM_UP_RECORDS + records):
            for way, (_, topic) in WAYS.items():
                latencies_ms[way].append(_latency_ms(producers[way], topic))
                time.sleep(0.005)  # the followers of the early topic finish their sync
    click.echo(f"{'ms':20}{'median':>8}{'p99':>8}")
    for way, measured in latencies_ms.items():
        percentiles = statistics.quantiles(measured[WARM_UP_RECORDS:], n=100)
        click.echo(f"{way:20}{percentiles[49]:8.2f}{percentiles[98]:8.2f}")


def _latency_ms(producer: Producer, topic: str) -> float:
    """Send one record, and return the time until its acknowledgment."""
    errors: list[object] = []
    started = time.perf_counter()
    producer.produce(topic, b"x" * 100, on_delivery=lambda error, _message: errors.append(error))
    producer.poll(TIMEOUT_S)
    assert errors == [None], errors
    return 1000 * (time.perf_counter() - started)
