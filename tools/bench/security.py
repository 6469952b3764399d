"""What encryption and authentication cost: one producer and one consumer through a plain and a secured listener, in turn.

The secured listener has TLS, a password (SCRAM-SHA-512) and ACLs. Apache Kafka can be measured in the same run, with the same
certificates and users.
"""

import statistics
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from typing import Any

import click
from confluent_kafka.admin import AdminClient

from tests.clients.access import LISTENER, PROTOCOL, Access, SecuredListener
from tests.clients.kafka_peer import KafkaCluster, Setup
from tests.cluster.listeners import ListenersCluster, cluster_with
from tests.support.events import create_topic
from tools.bench.contestants import kafka
from tools.bench.cores import decide
from tools.bench.crew import Client, run_clients
from tools.bench.deployed import DEPLOYED
from tools.bench.load.consuming import Read, Reading, consume
from tools.bench.load.offsets import ends
from tools.bench.load.producing import Load, Sent, produce
from tools.bench.meters import cpu_s

TOPIC, PARTITIONS, VALUE_BYTES = "security", 6, 1000
WARM_UP_S = 3.0
END_TIMEOUT_S = 120.0
NODES = (1, 2, 3)

Cluster = ListenersCluster | KafkaCluster


@dataclass(frozen=True, slots=True)
class Turn:
    """Records per second, and processor seconds of the nodes for a million records."""

    rate: float
    cost_s: float


@click.command("security")
@click.option("--seconds", default=8.0, help="Of each turn of the producer. The consumer reads what it has sent.")
@click.option("--rounds", default=3)
@click.option("--peer", type=click.Choice(["kafka"]), envvar="PEER", help="Measure it too, after us.")
def command(seconds: float, rounds: int, peer: str | None) -> None:
    """The rates of a producer and a consumer through PLAINTEXT and SASL_SSL listeners."""
    for name, cluster_of in {"quorumlog": _ours, "kafka": _kafka}.items():
        if name in ("quorumlog", peer):
            with closing(SecuredListener()) as gate, cluster_of(gate) as cluster:
                _compare(name, cluster, gate, seconds, rounds)


@contextmanager
def _ours(gate: SecuredListener) -> Iterator[Cluster]:
    settings: dict[str, Any] = DEPLOYED | gate.quorumlog_settings
    with cluster_with({LISTENER: PROTOCOL}, **settings) as cluster:
        yield cluster


@contextmanager
def _kafka(gate: SecuredListener) -> Iterator[Cluster]:
    setup = Setup(kafka.SETTINGS, (*kafka.HEAP, *kafka.JVM))
    with KafkaCluster(len(NODES), gate.kafka_settings, protocols={LISTENER: PROTOCOL}, setup=setup) as cluster:
        yield cluster


def _compare(name: str, cluster: Cluster, gate: SecuredListener, seconds: float, rounds: int) -> None:
    create_topic(cluster.bootstrap_servers, TOPIC, partitions=PARTITIONS)
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
    ways = {"PLAINTEXT": Access(cluster.bootstrap_servers), PROTOCOL: gate.admit(admin, cluster.bootstrap(LISTENER))}
    for access in ways.values():
        _measure(cluster, access, WARM_UP_S)
    turns: defaultdict[tuple[str, str], list[Turn]] = defaultdict(list)
    for _ in range(rounds):
        for way, access in ways.items():
            produced, consumed = _measure(cluster, access, seconds)
            turns["produce", way].append(produced)
            turns["consume", way].append(consumed)
    for (work, way), found in sorted(turns.items(), reverse=True):
        rates, plain = [turn.rate for turn in found], statistics.median(turn.rate for turn in turns[work, "PLAINTEXT"])
        rate, cost_s = statistics.median(rates), statistics.median(turn.cost_s for turn in found)
        click.echo(
            f"{name:10}{work:8}{way:10}{rate:10,.0f} records/s ({min(rates):,.0f} to {max(rates):,.0f}), "
            f"{rate / plain:.2f} of PLAINTEXT; {cost_s:.1f} CPU s of the nodes for a million"
        )


def _measure(cluster: Cluster, access: Access, seconds: float) -> tuple[Turn, Turn]:
    """One turn of the producer, and one of a consumer that reads its records."""
    settings = tuple(access.librdkafka.items())
    start = ends(cluster.bootstrap_servers, TOPIC, PARTITIONS)
    load = Load(TOPIC, PARTITIONS, VALUE_BYTES, seconds=seconds, settings=settings)
    produced = _turn(cluster, (produce, (access.bootstrap_servers, load)), seconds)
    end = ends(cluster.bootstrap_servers, TOPIC, PARTITIONS)
    reading = Reading(TOPIC, tuple(zip(start, end, strict=True)), settings=settings)
    return produced, _turn(cluster, (consume, (access.bootstrap_servers, reading)), seconds)


def _turn(cluster: Cluster, client: tuple[Client, tuple[Any, ...]], seconds: float) -> Turn:
    pids = [pid for node in NODES if (pid := cluster.pid(node)) is not None]
    before = cpu_s(pids)
    (done,) = run_clients(decide(), [client], seconds + END_TIMEOUT_S)
    assert isinstance(done, Sent | Read)
    return Turn(done.records / (done.ended - done.started), (cpu_s(pids) - before) / done.records * 1e6)
