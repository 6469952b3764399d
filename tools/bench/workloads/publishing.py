"""The workloads that need no Kafka protocol, so that NATS can run them: each system is used through its own `Publisher`."""

import time
from collections.abc import Callable, Iterator

from tools.bench.contestants import Cluster, Contestant
from tools.bench.contestants.nats import NatsCluster
from tools.bench.figures import ACKNOWLEDGED, CPU_S_M, MIB, MS, Figure, S, percentile
from tools.bench.meters import Meter, resident_mib
from tools.bench.publishers import Flood, Publisher
from tools.bench.publishers.kafka import KafkaPublisher
from tools.bench.publishers.nats import NatsPublisher
from tools.bench.workloads import Bench
from tools.bench.workloads.failover import ANSWER_TIMEOUT_S, CALM_S
from tools.bench.workloads.latency import PERCENTS, VALUE_BYTES
from tools.bench.workloads.start import NODES
from tools.bench.workloads.throughput import figures_of
from tools.bench.workloads.topics import PARTITIONS

STEADY = "1,000 records/s"
SIZES = {"1 KiB, one producer": 1024, "100 B, one producer": 100}


def publish(contestant: Contestant, bench: Bench) -> Iterator[Figure]:
    """Records with acknowledgments: 1,000 per second, and as many as possible. NATS can run it."""
    with contestant.fresh() as cluster:
        publisher = _publisher(cluster, bench)
        topic = publisher.create(PARTITIONS)
        publisher.settle(topic)
        publisher.on_schedule(topic, VALUE_BYTES, bench.scale.warm_up_s)
        with Meter(cluster.pids()) as meter:
            waits = publisher.on_schedule(topic, VALUE_BYTES, bench.scale.seconds)
        yield from (Figure(STEADY, f"acknowledged, p{each:g}", MS, 1e3 * percentile(waits, each)) for each in PERCENTS)
        yield Figure(STEADY, "brokers' CPU time", CPU_S_M, meter.cpu_s / len(waits) * 1e6)

        def measured(flood: Flood, case: str) -> list[Figure]:
            publisher.settle(topic)  # a replica may still be catching up with the load before
            with Meter(cluster.pids()) as meter:
                sent = flood(topic, SIZES[case], bench.scale.seconds)
            return figures_of(case, [sent], meter)

        for case in SIZES:
            ways = {name: measured(flood, case) for name, flood in publisher.floods().items()}
            bench.say(f"  {case}: " + ", ".join(f"{name} {_rate(each):,.0f} records/s" for name, each in ways.items()))
            yield from max(ways.values(), key=_rate)


def _rate(figures: list[Figure]) -> float:
    return next(figure.value for figure in figures if figure.what == "rate")


def crash(contestant: Contestant, bench: Bench) -> Iterator[Figure]:
    """From kill -9 of a leader that is not the controller to the next acknowledgment. NATS can run it."""
    with contestant.fresh() as cluster:
        publisher = _publisher(cluster, bench)
        topic = publisher.create(PARTITIONS)
        with publisher.steady(topic) as client:
            for _ in range(bench.scale.faults):
                leaders = publisher.settle(topic)
                client.wait_acknowledged(leaders, time.monotonic(), ANSWER_TIMEOUT_S)
                time.sleep(CALM_S)
                victim = min(set(leaders.values()) - {publisher.controller()})
                led = [partition for partition, leader in leaders.items() if leader == victim]
                killed_at = time.monotonic()
                cluster.kill(victim)
                # The victim may still acknowledge a record that is published before the signal arrives.
                dead_at = time.monotonic()
                waited_s = dead_at - killed_at + client.wait_acknowledged(led, dead_at, ANSWER_TIMEOUT_S)
                yield Figure("kill -9 of a leader", ACKNOWLEDGED, S, waited_s)
                cluster.start(victim)


def restart(contestant: Contestant, bench: Bench) -> Iterator[Figure]:
    """The start of an empty cluster, and of one with records after a clean stop and after kill -9. NATS can run it."""
    with contestant.fresh() as cluster:
        ready_at = time.monotonic()
        publisher = _publisher(cluster, bench)
        yield from _started("empty cluster", cluster, publisher, publisher.create(1), (cluster.started_at, ready_at))
        topic = publisher.create(PARTITIONS)
        publisher.settle(topic)
        records = len(publisher.on_schedule(topic, VALUE_BYTES, bench.scale.seconds))
        ends: dict[str, Callable[..., None]] = {"a clean stop": cluster.stop, "kill -9 of all": cluster.kill}
        for name, end in ends.items():
            publisher.settle(topic)
            end(*NODES)
            started_at = time.monotonic()
            cluster.start(*NODES)
            yield from _started(f"{records:,} records, after {name}", cluster, publisher, topic, (started_at, time.monotonic()))


def _started(case: str, cluster: Cluster, publisher: Publisher, topic: str, times: tuple[float, float]) -> list[Figure]:
    started_at, ready_at = times
    return [
        Figure(case, "to ready", S, ready_at - started_at),
        Figure(case, "to the first acknowledged record", S, publisher.first_acknowledged(topic) - started_at),
        Figure(case, "resident memory", MIB, resident_mib(cluster.pids())),
    ]


def _publisher(cluster: Cluster, bench: Bench) -> Publisher:
    if isinstance(cluster, NatsCluster):
        return NatsPublisher(cluster.bootstrap_servers, cluster.controller, bench.site.cores)
    return KafkaPublisher(cluster.bootstrap_servers, bench.site.cores)
