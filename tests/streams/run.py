"""Feeds order lines to stream engines while nodes and engines are killed, and then checks their output."""

import random
import sys
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

import confluent_kafka

from tests.clients.peers import Peer
from tests.streams.engines import CUSTOMERS, LINES, Engine, KafkaStreams, StreamsProtocol, Workspace
from tests.streams.faults import Killer
from tests.streams.judging import OutputRecord, check_final_totals, check_joined, check_totals, latest
from tests.streams.lines import Work
from tests.streams.reading import Reader
from tests.support.events import EventProducer, create_topic

PARTITIONS = 4
FIRST = 200  # lines sent first, whose output shows that an engine has started
TABLE_AGE_MS = 3_600_000  # the table is this much older than the lines, so that a join by time sees it first
JOIN_TIMEOUT_S = 120.0
START_S = 120.0  # until all engines are at work, on a machine that starts them together
STANDSTILL_S = 25.0  # longer than any session, transaction or election takes here
STANDSTILLS_MAX = 3
KEPT = {"min.insync.replicas": "2", "retention.ms": "-1"}


@dataclass(slots=True)
class EngineResult:
    """One engine's result in a run: its completion time, stalls and errors."""

    engine: Engine
    ready_s: float | None = None  # when all was there that has to be
    standstills: int = 0
    wrong: list[str] = field(default_factory=list)


@dataclass(slots=True)
class Result:
    peer: str
    seed: int
    work: Work
    courses: list[EngineResult]
    strikes: list[str]
    fed_s: float
    took_s: float
    wrong: list[str]

    @property
    def is_clean(self) -> bool:
        return not self.wrong and not any(course.wrong for course in self.courses)


@dataclass(frozen=True, slots=True)
class Plan:
    seed: int
    seconds: float
    kills: int


def say(started: float) -> Callable[[str], None]:
    return lambda text: print(f"{time.monotonic() - started:6.1f} s  {text}", file=sys.stderr, flush=True)


def run(peer: Peer, kinds: Sequence[type[Engine]], work: Work, plan: Plan, directory: Path) -> Result:
    """Run the engines on `work` while killing processes, and check their output.

    Raises LackingError if an engine cannot run on this machine.
    """
    began = time.monotonic()
    tell = say(began)
    bootstrap = peer.bootstrap_servers
    engines = [kind(Workspace(bootstrap, directory)) for kind in kinds]
    courses = [EngineResult(engine) for engine in engines]
    feed = Feed(bootstrap, work, plan.seconds)
    prefixes, instances = [engine.prefix for engine in engines], [instance for engine in engines for instance in engine.instances]
    killer = Killer(peer, prefixes, instances, random.Random(plan.seed), plan.kills, tell)
    if StreamsProtocol in kinds:
        killer.group = StreamsProtocol.prefix
        killer.kinds = (*killer.kinds, "group")
    make_topics(bootstrap, engines)
    fill_table(bootstrap, work)
    with ExitStack() as stack:
        for engine in engines:
            stack.callback(engine.close)
            engine.start()
        feed_and_kill(courses, bootstrap, feed, killer, tell)
        for course in courses:
            course.wrong += course.engine.check_running() + course.engine.stop()
    tell("judging")
    for course in courses:
        check_output(course, bootstrap, work)
        course.wrong += course.engine.check_stopped()
    wrong = feed.wrong() + killer.wrong() + [f"the cluster has logged: {line}" for line in peer.bugs()]
    return Result(peer.name, plan.seed, work, courses, killer.strikes, feed.took_s, time.monotonic() - began, wrong)


def make_topics(bootstrap: str, engines: Sequence[Engine]) -> None:
    create_topic(bootstrap, LINES, partitions=PARTITIONS, config=KEPT)
    create_topic(bootstrap, CUSTOMERS, partitions=PARTITIONS, config={**KEPT, "cleanup.policy": "compact"})
    for engine in engines:
        for topic in engine.outputs.values():
            create_topic(bootstrap, topic, partitions=PARTITIONS, config=KEPT)


def fill_table(bootstrap: str, work: Work) -> None:
    """Write each customer to the table topic twice, first with a wrong country, timestamped before all order lines."""
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "partitioner": "murmur2"})
    at_ms = int(time.time() * 1000) - TABLE_AGE_MS
    for countries in (dict.fromkeys(work.countries, "nowhere"), work.countries):
        for customer, country in countries.items():
            producer.produce(CUSTOMERS, country, customer, timestamp=at_ms)
    left = producer.flush(60)
    assert left == 0, f"{left} customers were not acknowledged"


class Feed:
    """Produces the order lines in a thread: a few at once, and the rest at an even rate when all engines are running."""

    def __init__(self, bootstrap: str, work: Work, seconds: float) -> None:
        self._producer = EventProducer(bootstrap, LINES, partitioner="murmur2")
        self.work, self._seconds = work, seconds
        self.took_s = 0.0
        self.at_work, self.ended = threading.Event(), threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def start(self) -> None:
        self._thread.start()

    def join(self) -> None:
        """Wait up to JOIN_TIMEOUT_S for the producer thread to finish."""
        self._thread.join(JOIN_TIMEOUT_S)

    def _run(self) -> None:
        first, others = self.work.events[:FIRST], self.work.events[FIRST:]
        for event in first:
            self._producer.send(*event)
        self._producer.flush()
        self.at_work.wait()
        started = time.monotonic()
        for number, event in enumerate(others):
            self._producer.send(*event)
            early = started + self._seconds * number / len(others) - time.monotonic()
            if early > 0.01:
                self._producer.poll(early)
        self._producer.flush()
        self.took_s = time.monotonic() - started
        self.ended.set()

    def wrong(self) -> list[str]:
        missing = len(self.work.events) - len(self._producer.promises.acknowledged)
        return [f"{missing} lines were not acknowledged, for instance {self._producer.promises.failed}"] if missing else []


def feed_and_kill(
    courses: Sequence[EngineResult], bootstrap: str, feed: Feed, killer: Killer, tell: Callable[[str], None]
) -> None:
    """Feed the lines and kill processes until each engine has processed every line or has stalled too often."""
    feed.start()
    watches = [EngineMonitor(course, bootstrap, feed, tell) for course in courses]
    try:
        while not all(watch.is_over for watch in watches):
            for watch in watches:
                watch.look()
            if not feed.at_work.is_set() and all(watch.is_at_work for watch in watches):
                tell("all engines are at work")
                feed.at_work.set()
                killer.start()
            if feed.ended.is_set():
                killer.ended.set()
    finally:
        feed.at_work.set()
        killer.ended.set()
        for watch in watches:
            watch.close()
    feed.join()
    killer.join()


class EngineMonitor:
    """Follows an engine's output during a run, and restarts the engine if it stalls."""

    def __init__(self, course: EngineResult, bootstrap: str, feed: Feed, tell: Callable[[str], None]) -> None:
        self._course, self._feed, self._tell = course, feed, tell
        self._readers = [Reader(bootstrap, topic) for topic in course.engine.outputs.values()]
        self._started = self._moved = time.monotonic()

    @property
    def is_at_work(self) -> bool:
        return self.is_over or all(reader.told for reader in self._readers)

    @property
    def is_over(self) -> bool:
        return self._course.ready_s is not None or self._course.standstills >= STANDSTILLS_MAX

    def look(self) -> None:
        if self.is_over:
            return
        self._course.engine.revive()
        now, lines = time.monotonic(), len(self._feed.work.lines)
        if sum(reader.take() for reader in self._readers) or (self.is_at_work and not self._feed.at_work.is_set()):
            self._moved = now
        if all(self._course.engine.lines_in(reader.told) >= lines for reader in self._readers):
            self._course.ready_s = now - self._started
            self._tell(f"{self._course.engine.name} has told of all {lines} lines")
        elif now - self._moved > (STANDSTILL_S if self.is_at_work else START_S):
            self._moved = now
            self._restart_stalled()

    def _restart_stalled(self) -> None:
        """Restart all instances of a stalled engine, and count and log the stall."""
        self._course.standstills += 1
        self._tell(f"{self._course.engine.name} has stood still for {STANDSTILL_S:.0f} s: started again")
        for instance in self._course.engine.instances:
            instance.kill_for(0)

    def close(self) -> None:
        """Close the readers, and save their records so that the final check can verify that none has disappeared."""
        for reader in self._readers:
            self._course.engine.seen[reader.topic] = reader.told
            reader.close()


JUDGES: dict[str, Callable[[Work, list[OutputRecord]], list[str]]] = {
    "totals": lambda work, told: check_totals(work.lines, told),
    "latest": lambda work, told: check_final_totals(work.lines, latest(told)),
    "joined": check_joined,
}
"""The functions that check an engine's output and return its problems, keyed by the engine's name for that output."""


def check_output(course: EngineResult, bootstrap: str, work: Work) -> None:
    """Reread the output topics of a stopped engine, and add any errors to `course.wrong`."""
    engine = course.engine
    for what, topic in engine.outputs.items():
        reader = read_whole(bootstrap, topic)
        stored = {(record.partition, record.offset): record for record in reader.told}
        changed = [record for record in engine.seen[topic] if stored.get((record.partition, record.offset)) != record]
        if changed:
            course.wrong.append(f"{topic}: {changed[0]} was read while it was written, and is not there any more")
        course.wrong += [f"{topic}: {problem}" for problem in JUDGES[what](work, reader.told)]
    if isinstance(engine, KafkaStreams):
        changelog = read_whole(bootstrap, engine.changelog).told
        course.wrong += [f"{engine.changelog}: {problem}" for problem in check_final_totals(work.lines, latest(changelog))]


def read_whole(bootstrap: str, topic: str) -> Reader:
    reader = Reader(bootstrap, topic)
    try:
        reader.to_ends()
    finally:
        reader.close()
    return reader
