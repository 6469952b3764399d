"""What one batch costs at a fixed rate, without consumers."""

import os
from collections.abc import Iterator
from contextlib import contextmanager

from tools.bench import floor
from tools.bench.contestants import Contestant
from tools.bench.crew import Crew
from tools.bench.figures import BYTES, CPU_US, TIMES, WRITES, Figure
from tools.bench.load.batches import Batches, produce_batches
from tools.bench.meters import device_writes
from tools.bench.workloads import Bench
from tools.bench.workloads.filling import first_records
from tools.bench.workloads.offering import Offering
from tools.bench.workloads.topics import PARTITIONS, new_topic

SMALL, SMALL_RATE = Batches(partitions=99, producers=10, per_request=20, records=10, value_bytes=100), 600
LONE, LONE_RATE = Batches(partitions=PARTITIONS, producers=1, per_request=1, records=1, value_bytes=1000), 60
FULL, FULL_RATE = Batches(partitions=99, producers=10, per_request=1, records=16, value_bytes=1000), 150
SMALL_CASE, LONE_CASE, FULL_CASE = "1 KiB, 99 partitions", "a lone record", "16 KiB, 99 partitions"
PER_BATCH, NET, TO_FLOOR = "brokers' CPU time per batch", "CPU time per batch less idling", "that to the floor"
DEVICE_WRITES = "device writes per batch"


def measure_small(contestant: Contestant, bench: Bench) -> list[Figure]:
    """The CPU time for a batch of 1 KiB: 600 a second over 99 partitions, 20 in a request."""
    return _costs(contestant, bench, SMALL_CASE, SMALL, SMALL_RATE, bench.scale.steady_s)


def measure_lone(contestant: Contestant, bench: Bench) -> list[Figure]:
    """The CPU time for a lone record, beside the least that three Python processes with uvloop need."""
    figures = _costs(contestant, bench, LONE_CASE, LONE, LONE_RATE, bench.scale.steady_s / 2)
    net_us = next(figure.value for figure in figures if figure.what == NET)
    floor_us = 1e6 * floor.cpu_s_per_record(bench.site, size=LONE.value_bytes, rate=LONE_RATE, seconds=bench.scale.seconds)
    return [*figures, Figure(LONE_CASE, TO_FLOOR, TIMES, net_us / floor_us), Figure("the floor", "CPU time", CPU_US, floor_us)]


def measure_writes(contestant: Contestant, bench: Bench) -> list[Figure]:
    """The device's writes for 150 batches of 16 KiB a second, and for the load of `batches`. Other programs' count too."""
    full = _writes(contestant, bench, FULL_CASE, FULL, FULL_RATE, bench.scale.steady_s)
    return full + _writes(contestant, bench, SMALL_CASE, SMALL, SMALL_RATE, bench.scale.steady_s / 3)


def _writes(contestant: Contestant, bench: Bench, case: str, batches: Batches, rate: float, seconds: float) -> list[Figure]:
    with _producers(contestant, bench, batches) as load:
        load.offer(rate, bench.scale.seconds, is_warm_up=True)
        os.sync()
        before = device_writes(bench.site.directory)
        outcome = load.offer(rate, seconds)
        os.sync()  # writes that a broker leaves to a later checkpoint, or to the kernel, count too
        after = device_writes(bench.site.directory)
    writes, size = ((new - old) / len(outcome.waits) for old, new in zip(before, after, strict=True))
    figures = [Figure(case, DEVICE_WRITES, WRITES, writes), Figure(case, "written per batch", BYTES, size)]
    return figures + outcome.latencies(case, "acknowledged")


def _costs(contestant: Contestant, bench: Bench, case: str, batches: Batches, rate: float, seconds: float) -> list[Figure]:
    scale = bench.scale
    with _producers(contestant, bench, batches) as load:
        figures = load.warm_up(case, rate, scale, has_jvm=contestant.is_jvm)
        busy = load.offer(rate, seconds)
        idle_cores = load.idle_cores(scale.seconds)
    for what, cpu_s in {PER_BATCH: busy.cpu_s, NET: busy.cpu_s - idle_cores * busy.seconds}.items():
        figures.append(Figure(case, what, CPU_US, 1e6 * cpu_s / len(busy.waits)))
    return figures + busy.latencies(case, "acknowledged")


@contextmanager
def _producers(contestant: Contestant, bench: Bench, batches: Batches) -> Iterator[Offering]:
    with contestant.fresh() as cluster:
        topic = new_topic(cluster.bootstrap_servers, batches.partitions)
        first_records(cluster, bench, topic, batches.partitions)  # librdkafka retries until each leader is ready
        with Crew(bench.site.cores, [(produce_batches, (cluster.bootstrap_servers, topic, batches))]) as crew:
            yield Offering(cluster, crew)
