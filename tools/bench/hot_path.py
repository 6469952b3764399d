"""What a produced batch costs the nodes: CPU time, wake-ups of threads, and calls of Python, function by function.

First of free nodes, then of nodes under a profiler, with the same load: single records at a fixed rate, that of `throughput`,
or the small batches of `batches`.
"""

import os
import pstats
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import partial
from pathlib import Path
from statistics import mean, median

import click
import psutil
from confluent_kafka import Producer

from quorumlog.partitions.appending import Appender
from quorumlog.testing import LocalCluster
from quorumlog.wire.batches import iterate_headers
from tests.support.events import create_topic
from tests.support.waiting import wait_until
from tools.bench.cores import decide
from tools.bench.crew import Crew, run_clients
from tools.bench.load import producing
from tools.bench.load.batches import produce_batches
from tools.bench.load.phase import Phase
from tools.bench.load.records import real_lines
from tools.bench.meters import cpu_s
from tools.bench.workloads.batches import SMALL, SMALL_RATE

TOPIC, PARTITIONS = "hot", 6
WARM_UP_S, SETTLE_S = 3.0, 2.0
FLUSH_TIMEOUT_S, PROFILE_TIMEOUT_S = 60.0, 30.0
FULL_QUEUE_PAUSE_S = 0.05
APPEND = Appender.append.__code__  # called once for each batch
BUILT_IN = "~"  # as the file of a function in a profile

Send = Callable[[], int]  # returns the number of records that it has sent
Load = Callable[[str], AbstractContextManager[Send]]  # creates the topic and the clients, at these bootstrap servers


@click.command("hotpath")
@click.option("--rate", default=400, help="Records a second, each a request of its own; 0: as many as will go, in batches.")
@click.option("--record-bytes", default=1000, help="With --rate 0, the size 0 stands for order lines with keys.")
@click.option("--small", is_flag=True, help="Send batches of 1 KiB to 99 partitions instead: 600 a second, 20 in a request.")
@click.option("--seconds", default=5.0)
@click.option("--top", default=30, help="Functions that are shown.")
def hotpath_command(rate: int, record_bytes: int, small: bool, seconds: float, top: int) -> None:
    """What a produced batch costs three nodes, and in which functions."""
    load: Load = partial(_small_batches, seconds) if small else partial(_records, rate, record_bytes, seconds)
    click.echo(free_cost(load))
    click.echo(profiled_cost(load, top))


@contextmanager
def _records(rate: int, record_bytes: int, seconds: float, bootstrap: str) -> Iterator[Send]:
    def send() -> int:
        if rate:
            return produce(bootstrap, rate, b"x" * record_bytes, seconds)
        bulk = producing.Load(TOPIC, PARTITIONS, record_bytes, seconds, lines=real_lines())
        (sent,) = run_clients(decide(), [(producing.produce, (bootstrap, bulk))], seconds + 2 * FLUSH_TIMEOUT_S)
        return int(sent.records)

    create_topic(bootstrap, TOPIC, partitions=PARTITIONS)
    time.sleep(WARM_UP_S)
    yield send


@contextmanager
def _small_batches(seconds: float, bootstrap: str) -> Iterator[Send]:
    def send() -> int:
        (waits,) = crew.ask(Phase(time.monotonic(), seconds, SMALL_RATE), seconds + 2 * FLUSH_TIMEOUT_S)
        return len(waits) * SMALL.records

    create_topic(bootstrap, TOPIC, partitions=SMALL.partitions)
    time.sleep(WARM_UP_S)
    with Crew(decide(), [(produce_batches, (bootstrap, TOPIC, SMALL))]) as crew:
        yield send


def produce(bootstrap: str, rate: int, value: bytes, seconds: float) -> int:
    producer = Producer({"bootstrap.servers": bootstrap, "acks": "all", "linger.ms": 0 if rate else 5, "log_level": 3})
    started, count = time.monotonic(), 0
    while time.monotonic() - started < seconds:
        if rate and (early := started + count / rate - time.monotonic()) > 0:
            time.sleep(early)
        try:
            producer.produce(TOPIC, value, partition=count % PARTITIONS)
            count += 1
        except BufferError:
            time.sleep(FULL_QUEUE_PAUSE_S)
        producer.poll(0)
    if producer.flush(FLUSH_TIMEOUT_S):
        raise click.ClickException("records were not acknowledged in time")
    return count


def free_cost(load: Load) -> str:
    with LocalCluster(nodes=3) as cluster, load(cluster.bootstrap_servers) as send:
        pids = _warm(cluster, send)
        idle = _idle_share(pids)
        before, switched, started = _times(pids), _switches(pids), time.monotonic()
        count = send()
        user, system = (after - earlier for after, earlier in zip(_times(pids), before, strict=True))
        idle_s = idle * (time.monotonic() - started)
        switches = _switches(pids) - switched
        sizes = _batch_sizes(cluster.nodes[0].data_dir)
    return (
        f"{count} records: {_us(user + system - idle_s, count)} us of CPU time each in all three nodes "
        f"(user {_us(user, count)}, system {_us(system, count)}, less {_us(idle_s, count)} that idle nodes take), "
        f"{switches / count:.1f} switches of threads\n"
        f"records in a batch: mean {mean(sizes):.0f}, median {median(sizes):.0f}; {sizes.count(1) / len(sizes):.0%} have one"
    )


def profiled_cost(load: Load, top: int) -> str:
    with tempfile.TemporaryDirectory() as directory:
        command = [sys.executable, "-m", "tools.bench.profiled_node", f"{directory}/profile"]
        with LocalCluster(nodes=3, node_command=command) as cluster, load(cluster.bootstrap_servers) as send:
            pids = _warm(cluster, send)
            _signal_all(pids, signal.SIGUSR1)
            count = send()
            _signal_all(pids, signal.SIGUSR2)
            paths = [Path(f"{directory}/profile.{pid}") for pid in pids]
            wait_until(lambda: all(path.exists() for path in paths), timeout_s=PROFILE_TIMEOUT_S, pause_s=0.02)
        return _table(pstats.Stats(*map(str, paths)), count, top)


def _warm(cluster: LocalCluster, send: Send) -> list[int]:
    send()
    time.sleep(SETTLE_S)
    return [pid for node in cluster.nodes if (pid := cluster.pid(node.node_id)) is not None]


def _batch_sizes(data_dir: Path) -> list[int]:
    """The record count of each stored batch of the topic."""
    segments = data_dir.rglob(f"{TOPIC}-*/*.log")
    return [header.record_count for segment in segments for _, header in iterate_headers(segment.read_bytes())]


def _idle_share(pids: Sequence[int]) -> float:
    """Of a core, that the nodes take while nothing is asked."""
    before = cpu_s(pids)
    time.sleep(SETTLE_S)
    return (cpu_s(pids) - before) / SETTLE_S


def _times(pids: Sequence[int]) -> tuple[float, float]:
    times = [psutil.Process(pid).cpu_times() for pid in pids]
    return sum(one.user for one in times), sum(one.system for one in times)


def _switches(pids: Sequence[int]) -> int:
    """Of all threads so far, by their own will or not (proc(5))."""
    total = 0
    for pid in pids:
        for status in Path(f"/proc/{pid}/task").glob("*/status"):
            with suppress(OSError):
                total += sum(int(line.split()[1]) for line in status.read_text().splitlines() if "ctxt_switches" in line)
    return total


def _signal_all(pids: Sequence[int], number: signal.Signals) -> None:
    for pid in pids:
        os.kill(pid, number)


def _table(stats: pstats.Stats, records: int, top: int) -> str:
    profile = stats.stats  # type: ignore[attr-defined]  # missing in the stubs
    calls = sum(called for _, called, _, _, _ in profile.values())
    count = profile[APPEND.co_filename, APPEND.co_firstlineno, APPEND.co_name][1]
    own_calls = sum(called for (file, _, _), (_, called, _, _, _) in profile.items() if file != BUILT_IN)
    lines = [
        f"{calls / count:.0f} calls of Python a batch ({own_calls / count:.0f} without built-in functions), "
        f"with {records / count:.0f} records in it; under the profiler:",
        "    calls  self us  with callees us",
    ]
    for (file, line, name), (_, called, own, whole, _) in sorted(profile.items(), key=lambda item: -item[1][2])[:top]:
        place = "/".join(file.split("/")[-2:])
        lines.append(f"{called / count:9.4f} {own / count * 1e6:8.2f} {whole / count * 1e6:9.2f}  {place}:{line} {name}")
    return "\n".join(lines)


def _us(seconds: float, count: int) -> str:
    return f"{seconds / count * 1e6:.1f}"
