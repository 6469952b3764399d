"""Share groups: Java members with default settings work off a backlog. It has 100-byte values and 10,000 random keys."""

import random
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from threading import Timer

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from tools.bench import java
from tools.bench.contestants import Cluster, Contestant
from tools.bench.figures import CPU_S_M, OURS, RECORDS_S, TIMES, Figure
from tools.bench.meters import Meter
from tools.bench.workloads import Bench
from tools.bench.workloads.topics import KEPT, new_topic

KEYS, VALUE_BYTES, BATCH_BYTES = 10_000, 100, 16_384  # batches as Java's producer makes them
MEMBERS = (1, 20)
TIMEOUT_S = 120.0
_groups = count(1)


def measure(contestant: Contestant, bench: Bench) -> list[Figure]:
    scale = bench.scale
    with contestant.fresh() as cluster, _workers(cluster, bench) as workers:
        topic, records = new_topic(cluster.bootstrap_servers, config=KEPT), round(scale.stored_mb * 1e6 / VALUE_BYTES / 2)
        _fill(cluster.bootstrap_servers, topic, records)

        def work(members: int, seconds: float, **settings: str) -> tuple[float, float]:
            """Records a second, and the brokers' processor seconds for a million."""
            group = new_group(cluster.bootstrap_servers, {"share.auto.offset.reset": "earliest", **settings})
            done, took_s, cpu_s = _run(workers, cluster, f"{group} {topic} {members} {records} {seconds}")
            return done / took_s, cpu_s / done * 1e6

        for members in MEMBERS:  # both brokers and clients may compile while they run
            work(members, scale.warm_up_s * 2)
        figures = []
        for members in MEMBERS:
            case = f"{members} member{'s' * (members > 1)}"
            rate, cpu = work(members, scale.seconds)
            figures += [Figure(case, "rate", RECORDS_S, rate), Figure(case, "brokers' CPU time", CPU_S_M, cpu)]
            if contestant.name == OURS:
                ordered, cpu = work(members, scale.seconds, **{"share.ordering": "key"})
                figures.append(Figure(f"order by key, {case}", "rate to that without order", TIMES, ordered / rate))
                figures.append(Figure(f"order by key, {case}", "brokers' CPU time", CPU_S_M, cpu))
        return figures


def _fill(bootstrap: str, topic: str, records: int) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "batch.size": BATCH_BYTES, "linger.ms": 50, "enable.idempotence": True})
    rng = random.Random(1)
    keys, value = [b"key-%d" % number for number in range(KEYS)], rng.randbytes(VALUE_BYTES)
    for first in range(0, records, 50_000):
        for key in rng.choices(keys, k=min(50_000, records - first)):
            producer.produce(topic, value, key)
        if producer.flush(TIMEOUT_S):
            raise TimeoutError(f"{topic} has not taken its records within {TIMEOUT_S:.0f} s")


def new_group(bootstrap: str, settings: dict[str, str]) -> str:
    name, admin = f"workers-{next(_groups)}", AdminClient({"bootstrap.servers": bootstrap})
    entries = [ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET) for key, value in settings.items()]
    for future in admin.incremental_alter_configs([ConfigResource("group", name, incremental_configs=entries)]).values():
        future.result(TIMEOUT_S)
    return name


@contextmanager
def _workers(cluster: Cluster, bench: Bench) -> Iterator[subprocess.Popen[str]]:
    command = [*bench.site.cores.command_prefix, *java.command("Workers"), cluster.bootstrap_servers]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def _run(workers: subprocess.Popen[str], cluster: Cluster, order: str) -> tuple[int, float, float]:
    """The records, the seconds, and the brokers' processor seconds."""
    assert workers.stdin is not None and workers.stdout is not None
    limit = Timer(TIMEOUT_S + float(order.rsplit(maxsplit=1)[-1]), workers.kill)
    limit.start()
    try:
        print(order, file=workers.stdin, flush=True)
        workers.stdout.readline()
        with Meter(cluster.pids()) as meter:
            result = workers.stdout.readline().split()
    finally:
        limit.cancel()
    if not result or not int(result[0]):
        raise RuntimeError(f"the members have received nothing: {order}")
    return int(result[0]), float(result[1]), meter.cpu_s
