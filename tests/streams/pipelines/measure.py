"""Rate, CPU time and memory of our change capture and our outbox relay, beside Debezium's.

Each program has its own PostgreSQL and its own three nodes. It is stopped, the rows are written, and it is started again. The
measurement lasts from the first new row that a consumer receives to the last one, so the start of a JVM does not count.
The exit status is 1 if a row is wrong. A missed goal is only printed, because rates depend on what else the machine does.
"""

import argparse
import signal
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from tests.clients.peers import Quorumlog
from tests.streams.engines import Workspace
from tests.streams.pipelines import captures
from tests.streams.pipelines.catalogue import PIPELINES
from tests.streams.pipelines.pipeline import FIRST, Build, Pipeline, committed, running
from tests.streams.pipelines.rows import Mistakes, mistakes_in
from tests.streams.pipelines.tables import OUTBOX_TOPIC, add_events, add_sales, postgres
from tests.streams.pipelines.workers import Settings, Worker
from tests.support.ports import free_port
from tools.bench.meters import Meter

RATE_MIN, MEMORY_MAX = 1.0, 0.5  # the goal, as parts of Debezium's
WORKS = {  # the table, its changes, its topic, and Debezium's settings
    "cdc": ("public.sales", add_sales, f"{captures.THEIRS}.public.sales", captures.EVENTS),
    "outbox": ("public.outbox", add_events, OUTBOX_TOPIC, captures.ROUTER),
}
# What Kafka's connect-distributed.sh sets.
USUAL_JVM = ("-Xms256m", "-Xmx2g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35")
LARGE_BATCHES: Settings = {
    "max.batch.size": "8192",
    "max.queue.size": "32768",
    "poll.interval.ms": "50",
    "producer.override.batch.size": "500000",
    "producer.override.linger.ms": "20",
    "producer.override.compression.type": "lz4",
}
RIVALS: dict[str, tuple[Sequence[str], Settings]] = {
    "Debezium": (USUAL_JVM, {}),
    "Debezium, tuned": (("-Xmx384m", "-XX:+UseSerialGC"), LARGE_BATCHES),
}


@dataclass(frozen=True, slots=True)
class Figures:
    rows_per_s: float
    cpu_us_per_row: float
    peak_mib: float
    mistakes: Mistakes

    def __str__(self) -> str:
        costs = f"{self.cpu_us_per_row:.0f} µs of CPU time a row, {self.peak_mib:.0f} MiB"
        return f"{self.rows_per_s:.0f} rows a second, {costs}; {self.mistakes}"


def compare(work: str, rows: int) -> bool:
    """Measure quorumlog and Debezium on the same work, print the figures, and return whether all rows were correct."""
    ours = measure(PIPELINES[work], rows)
    print(f"{work}: quorumlog: {ours}", flush=True)
    is_correct = not ours.mistakes
    for name, (jvm, tuning) in RIVALS.items():
        theirs = measure(partial(debezium, work, jvm, tuning), rows)
        rate, memory = ours.rows_per_s / theirs.rows_per_s, ours.peak_mib / theirs.peak_mib
        goal = "met" if rate >= RATE_MIN and memory <= MEMORY_MAX else "MISSED"
        print(
            f"{work}: {name}: {theirs}\n  quorumlog has {rate:.2f} of its rate at {memory:.2f} of its memory: goal {goal}",
            flush=True,
        )
        is_correct &= not theirs.mistakes
    return is_correct


def measure(build: Build, rows: int) -> Figures:
    with (
        tempfile.TemporaryDirectory() as directory,
        Quorumlog() as peer,
        build(Workspace(peer.bootstrap_servers, Path(directory))) as pipeline,
        running(pipeline, peer.bootstrap_servers) as progress,
    ):
        [instance], [topic] = pipeline.instances, pipeline.topics
        progress.wait_for(FIRST)
        pipeline.write(range(FIRST, 2 * FIRST))  # when these have arrived, the snapshot is complete
        progress.wait_for(2 * FIRST)
        instance.stop()
        pipeline.write(range(2 * FIRST, rows))
        instance.start()
        progress.wait_for(2 * FIRST + 1)
        started, left = time.monotonic(), rows - progress.counts[topic]
        with Meter([instance.pid]) as meter:
            progress.wait_for(rows)
        took_s = time.monotonic() - started
        assert left, f"{rows} rows are too few: they arrived together"
        assert not instance.died, f"{instance.name} was restarted: {instance.log.read_text()[-2000:]}"
        instance.stop()
        mistakes = mistakes_in(committed(peer.bootstrap_servers, topic), rows)
    return Figures(left / took_s, meter.cpu_s / left * 1e6, meter.peak_mib, mistakes)


@contextmanager
def debezium(work: str, jvm: Sequence[str], tuning: Settings, place: Workspace) -> Iterator[Pipeline]:
    table, change, topic, settings = WORKS[work]
    port = free_port()
    with postgres() as database:
        captures.create_outbox(database)
        connector = {**captures.from_postgres(database, captures.THEIRS, [table]), **settings, **tuning}
        yield captures.pipeline_of(database, [change], [topic], [Worker("debezium", place, port, {work: connector}, jvm)])


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--only", choices=WORKS)
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))  # so that the databases end, too
    results = [compare(work, arguments.rows) for work in WORKS if arguments.only in (None, work)]
    sys.exit(0 if all(results) else 1)
