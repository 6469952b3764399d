"""What a client that sends ten times its quota does to nine others that keep to theirs.

Halves without and with the noisy client take turns. A client that was quiet before may begin with ten seconds' worth at once, so
the first seconds of each half are shown separately. The noisy client is a process of its own with the lowest priority, so that
it cannot delay the others in the measurement itself: in earnest it runs on another machine.
"""

import os
import statistics
import threading
import time
from collections.abc import Callable

import click
from click.testing import CliRunner
from confluent_kafka import Producer

from quorumlog.cli.main import quorumlog
from quorumlog.testing import LocalCluster
from tests.support.events import create_topic
from tools.bench.cores import decide
from tools.bench.crew import run_clients
from tools.bench.meters import cpu_s

TOPIC, RECORD = "shared", bytes(1000)
QUOTA = 200_000  # bytes per second
LEAD_S, START_S = 1.0, 2.0  # all begin slowly, and the first second of that is not counted
LATE_MAX_S = 0.5  # a client that cannot keep up does not make up for more
QUIET = [f"client-{number}" for number in range(1, 10)]
CONNECT_TIMEOUT_S, END_TIMEOUT_S = 30.0, 60.0
LOWEST_PRIORITY = 19

Latencies = list[tuple[float, float]]  # when, and how long, in seconds


@click.command("fairness")
@click.option("--rounds", default=3)
@click.option("--seconds", default=15.0, help="Of each half of a round.")
@click.option("--nodes", default=1)
def command(rounds: int, seconds: float, nodes: int) -> None:
    """Latency of nine producers, without and with a tenth that sends ten times its quota."""
    changes: dict[str, list[tuple[float, float]]] = {"start": [], "then": []}
    with LocalCluster(nodes=nodes) as cluster:
        at, pids = cluster.bootstrap_servers, [pid for number in range(1, nodes + 1) if (pid := cluster.pid(number)) is not None]
        create_topic(at, TOPIC, partitions=3, replicas=min(3, nodes))
        limit = ["quotas", "alter", "--client-id-default", f"producer_byte_rate={QUOTA}", "--bootstrap-server", at]
        assert CliRunner().invoke(quorumlog, limit).exit_code == 0
        _together(at, QUOTA / 2, seconds / 2)  # warms up
        for number in range(rounds):
            times = [cpu_s(pids)]
            alone, _ = _together(at, QUOTA / 2, seconds)
            times.append(cpu_s(pids))
            beside, noisy = _together(at, 10 * QUOTA, seconds, f"noisy-{number}")  # a new name has its whole reserve
            times.append(cpu_s(pids))
            lines = []
            for part, of_part in changes.items():
                before, after = (_percentiles_ms(one, is_start=part == "start") for one in (alone, beside))
                of_part.append((before[1], after[1]))
                lines.append(f"{part}: p50 {before[0]:.1f} -> {after[0]:.1f} ms, p99 {before[1]:.1f} -> {after[1]:.1f} ms")
            busy = f"CPU time {times[1] - times[0]:.1f} -> {times[2] - times[1]:.1f} s"
            click.echo(f"{'; '.join(lines)}; {busy}; the noisy client had {noisy / QUOTA:.1f} times its quota")
    for part, of_part in changes.items():
        alone_ms, beside_ms = zip(*of_part, strict=True)
        # Other programs on the machine only add to a latency, so the lowest says most about the nodes.
        for name, before, after in (
            ("median", statistics.median(alone_ms), statistics.median(beside_ms)),
            ("lowest", min(alone_ms), min(beside_ms)),
        ):
            click.echo(f"{part}: {name} p99 {before:.1f} -> {after:.1f} ms, {after / before - 1:+.0%}")


def _percentiles_ms(latencies: Latencies, *, is_start: bool) -> tuple[float, float]:
    ordered = sorted(took for at, took in latencies if at >= LEAD_S and (at < LEAD_S + START_S) is is_start)
    return 1000 * ordered[len(ordered) // 2], 1000 * ordered[len(ordered) * 99 // 100]


def _together(bootstrap_servers: str, rate: float, seconds: float, name: str = "client-0") -> tuple[Latencies, float]:
    """The latencies of the quiet clients, and the rate of the other one in bytes per second."""
    clients = [
        (_work, (bootstrap_servers, QUIET, QUOTA / 2, seconds, 0)),
        (_work, (bootstrap_servers, [name], rate, seconds, LOWEST_PRIORITY)),
    ]
    latencies, others = run_clients(decide(), clients, seconds + END_TIMEOUT_S)
    return latencies, len(others) * len(RECORD) / seconds


# --- the process of some clients


def _work(
    gate: Callable[[], None], bootstrap_servers: str, names: list[str], rate: float, seconds: float, nice: int
) -> Latencies:
    os.nice(nice)
    latencies: Latencies = []
    producers = [
        Producer({"bootstrap.servers": bootstrap_servers, "client.id": name, "linger.ms": 0, "log_level": 0}) for name in names
    ]
    for producer in producers:
        producer.produce(TOPIC, RECORD)
    assert not any(producer.flush(CONNECT_TIMEOUT_S) for producer in producers), "a client does not reach the cluster"
    gate()
    threads = [threading.Thread(target=_produce, args=(producer, rate, seconds, latencies)) for producer in producers]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return latencies


def _produce(producer: Producer, rate: float, seconds: float, latencies: Latencies) -> None:
    started = time.monotonic()
    due = started + (LEAD_S if rate > QUOTA else 0)

    def on_delivery(error: object, message: object) -> None:
        if error is None:
            latencies.append((time.monotonic() - started, message.latency()))  # type: ignore[attr-defined]

    while (now := time.monotonic()) < started + seconds:
        if due > now:
            producer.poll(min(due - now, 0.05))
            continue
        try:
            producer.produce(TOPIC, RECORD, on_delivery=on_delivery)
        except BufferError:
            producer.poll(0.02)
        due = max(due + len(RECORD) / rate, now - LATE_MAX_S)
    producer.purge()
