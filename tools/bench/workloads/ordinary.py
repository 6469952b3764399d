"""The load of an ordinary cluster: hundreds of partitions, few records in a batch, and clients with default settings."""

import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from weakref import WeakKeyDictionary

from tools.bench.contestants import Cluster, Contestant
from tools.bench.crew import BehindError, Crew
from tools.bench.figures import CORES, CPU_US, DELIVERED, RECORDS_S, SUSTAINED, TIMES, Figure
from tools.bench.load.neighbour import MB_PER_S, write_beside
from tools.bench.load.ordinary import GROUPS, TOPIC_PARTITIONS, java_clients, librdkafka_clients
from tools.bench.load.phase import LATE_MAX_S
from tools.bench.workloads import Bench
from tools.bench.workloads.offering import Offering, Outcome
from tools.bench.workloads.topics import new_topic

P99_MAX_MS = 100
BISECTIONS = 3  # of a factor of 2, which leaves 9 %
CPU, SLOWDOWN, PER_PARTITION = "brokers' CPU time", "p99 to that without it", "brokers' CPU time a second and consumed partition"
UNDER_LIMIT, BESIDE = f"p99 under {P99_MAX_MS} ms", f"beside a writer of {MB_PER_S} MB/s"
IDLE_CLIENTS, NO_CLIENT = "idle clients", "no client"

_topics: WeakKeyDictionary[Cluster, list[str]] = WeakKeyDictionary()  # of the clusters that have had this load


def measure(contestant: Contestant, bench: Bench, *, uses_java: bool = False) -> list[Figure]:
    """The ordinary load with librdkafka: 300 partitions, ten producers, three groups, 50 records/s."""
    case = f"{bench.scale.ordinary_rate:,} records/s"
    with contestant.fresh() as cluster, _warm(cluster, contestant, bench, uses_java=uses_java) as (load, warm_up):
        outcome = _steady(load, bench)
    return [*warm_up, Figure(case, CPU, CORES, outcome.cores), *outcome.latencies(case, DELIVERED)]


def measure_java(contestant: Contestant, bench: Bench) -> list[Figure]:
    """The ordinary load with Java's clients."""
    return measure(contestant, bench, uses_java=True)


def measure_sustained(contestant: Contestant, bench: Bench) -> list[Figure]:
    """The highest rate of the ordinary load with a p99 under 100 ms."""
    with contestant.fresh() as cluster, _warm(cluster, contestant, bench) as (load, warm_up):

        def is_sustained(rate: float) -> bool:
            outcome = load.offer(rate, bench.scale.steady_s / 2)
            p99_ms = math.inf if _unread(outcome) else outcome.wait_ms(99)
            bench.say(f"  {rate:,.0f} records/s: p99 {p99_ms:,.0f} ms, {outcome.cores:.2f} cores")
            return p99_ms < P99_MAX_MS

        return [*warm_up, Figure(UNDER_LIMIT, SUSTAINED, RECORDS_S, highest_rate(is_sustained, bench.scale.ordinary_rate))]


def highest_rate(is_sustained: Callable[[float], bool], first: float) -> float:
    """Double the rate, then bisect. 0 if the first is too high. A rate has two attempts, so one pause does not end the search."""

    def passes(rate: float) -> bool:
        return any(is_sustained(rate) for _ in range(2))

    low, high = 0.0, first
    while passes(high):
        low, high = high, 2 * high
    for _ in range(BISECTIONS if low else 0):
        middle = math.sqrt(low * high)
        low, high = (middle, high) if passes(middle) else (low, middle)
    return low


def measure_idling(contestant: Contestant, bench: Bench) -> list[Figure]:
    """The partitions of the ordinary load while nothing is written: with its clients, and without."""
    seconds = bench.scale.steady_s / 2
    with contestant.fresh() as cluster:
        with _warm(cluster, contestant, bench) as (load, warm_up):
            load.offer(0, seconds)  # the groups commit their last offsets, and the brokers finish their writes
            with_clients = load.offer(0, seconds).cores
        without = Offering(cluster, Crew(bench.site.cores, [])).offer(0, seconds).cores
    consumed = GROUPS * bench.scale.ordinary_topics * TOPIC_PARTITIONS
    return [
        *warm_up,
        Figure(IDLE_CLIENTS, CPU, CORES, with_clients),
        Figure(IDLE_CLIENTS, PER_PARTITION, CPU_US, 1e6 * (with_clients - without) / consumed),
        Figure(NO_CLIENT, CPU, CORES, without),
    ]


def measure_neighbour(contestant: Contestant, bench: Bench) -> list[Figure]:
    """The ordinary load alone, and beside a program that writes to the same file system."""
    with contestant.fresh() as cluster, _warm(cluster, contestant, bench) as (load, warm_up):
        alone = _steady(load, bench)
        with Crew(bench.site.cores, [(write_beside, (bench.site.directory,))]) as writer:
            writer.go()
            beside = _steady(load, bench)
            writer.tell_to_end()
            writer.results(LATE_MAX_S)
    slowdown = Figure(BESIDE, SLOWDOWN, TIMES, beside.wait_ms(99) / alone.wait_ms(99))
    return [*warm_up, *alone.latencies("alone", DELIVERED), *beside.latencies(BESIDE, DELIVERED), slowdown]


@contextmanager
def _warm(
    cluster: Cluster, contestant: Contestant, bench: Bench, *, uses_java: bool = False
) -> Iterator[tuple[Offering, list[Figure]]]:
    """The clients after their warm-up, and its figures. It is long if the brokers or the clients are new JVMs."""
    scale, is_new = bench.scale, cluster not in _topics
    if is_new:
        _topics[cluster] = [new_topic(cluster.bootstrap_servers, TOPIC_PARTITIONS) for _ in range(scale.ordinary_topics)]
    least_s = scale.jvm_warm_up_s if uses_java or (is_new and contestant.is_jvm) else scale.warm_up_s
    clients = java_clients if uses_java else librdkafka_clients
    with Crew(bench.site.cores, clients(cluster.bootstrap_servers, _topics[cluster])) as crew:
        load = Offering(cluster, crew)
        yield load, load.warm_up(scale.ordinary_rate, least_s)


def _steady(load: Offering, bench: Bench) -> Outcome:
    outcome = load.offer(bench.scale.ordinary_rate, bench.scale.steady_s)
    if unread := _unread(outcome):
        raise BehindError(f"the groups lack {unread} records {LATE_MAX_S:g} s after the last one was due")
    return outcome


def _unread(outcome: Outcome) -> int:
    return GROUPS * outcome.phase.count - len(outcome.waits)
