"""Runs Kafka's own transaction test, in which three TransactionalMessageCopier processes copy a topic exactly once.

    copy-in-0 -> copier-0 -> copy-out-0          each transaction: 50 records, and how far its copier has read
    ...

A copier exits with 0 when it has copied all records that existed at its start, and with another status after a fatal producer
error. It is not restarted.
"""

import json
import os
import random
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from quorumlog.local.processes import Process, spawn
from tests.clients import cache
from tests.clients.peers import Peer
from tests.cluster.barriers import wait_for_markers
from tests.streams.engines import JVM, LOGGING
from tests.streams.faults import Killer
from tests.support.events import StoredEvent, create_topic, numbered, produce_all, read_all, synthetic_events

TOOL = "org.apache.kafka.tools.TransactionalMessageCopier"
COPIERS, TRANSACTION_SIZE = 3, 50
INPUT = "copy-in"
VICTIMS = ("coordinator", "controller", "node")
STANDSTILL_S = 60.0
LOOK_EVERY_S = 0.1


@dataclass(frozen=True, slots=True)
class CopierResult:
    """The result of copying a topic once. `wrong` describes lost, duplicated or reordered records and failed copiers."""

    records: int
    took_s: float
    strikes: list[str]
    wrong: list[str]


@dataclass(slots=True)
class Copier:
    name: str
    log: Path
    process: Process

    @property
    def copied(self) -> int:
        """The number of records that the copier has committed, according to its log."""
        progress_lines = [line for line in self.log.read_text(errors="replace").splitlines() if line.startswith('{"')]
        return max((_total(line) for line in progress_lines), default=0)

    def wrong(self) -> list[str]:
        status = self.process.poll()
        if status is None:
            return [f"{self.name} has copied nothing for {STANDSTILL_S:.0f} s"]
        return [f"{self.name} ended with status {status}; see {self.log}"] if status else []


def _total(line: str) -> int:
    try:
        return int(json.loads(line).get("totalProcessed", 0))
    except ValueError:  # it is about to be written
        return 0


def copy_rounds(
    peer: Peer, records: int, rounds: list[int], seed: int, directory: Path, tell: Callable[[str], None]
) -> Iterator[CopierResult]:
    """Copy a topic once for each entry of `rounds`, killing that many nodes meanwhile, and yield each result."""
    directory.mkdir(parents=True, exist_ok=True)
    bootstrap = peer.bootstrap_servers
    create_topic(bootstrap, INPUT, partitions=COPIERS)
    promises = produce_all(bootstrap, INPUT, numbered(synthetic_events(records)))
    assert len(promises.acknowledged) == records, f"{records - len(promises.acknowledged)} records were not acknowledged"
    originals = in_order(read_all(bootstrap, INPUT))
    for number, kills in enumerate(rounds):
        output = f"copy-out-{number}"
        create_topic(bootstrap, output, partitions=COPIERS)
        killer = Killer(peer, ["copier-"], [], random.Random(seed + number), kills, tell, kinds=VICTIMS)
        started = time.monotonic()
        with ExitStack() as stack:
            copiers = [start(bootstrap, output, index, directory) for index in range(COPIERS)]
            for copier in copiers:
                stack.callback(copier.process.kill)
            watch(copiers, records, killer)
            took_s = time.monotonic() - started
            wrong = [sentence for copier in copiers for sentence in copier.wrong()]
        if not wrong:
            wait_for_markers(bootstrap, output, COPIERS)
        copies = in_order(read_all(bootstrap, output, isolation_level="read_committed"))
        yield CopierResult(records, took_s, killer.strikes, wrong + compare(originals, copies))


def start(bootstrap: str, output: str, index: int, directory: Path) -> Copier:
    name = f"copier-{output}-{index}"
    settings = {
        "broker-list": bootstrap,
        "input-topic": INPUT,
        "input-partition": index,
        "output-topic": output,
        "consumer-group": name,
        "transactional-id": name,
        "transaction-size": TRANSACTION_SIZE,
    }
    arguments = [word for option, value in settings.items() for word in (f"--{option}", str(value))]
    command = [cache.java(), *JVM, *LOGGING, "-cp", cache.classpath(), TOOL, *arguments, "--use-group-metadata"]
    log = directory / f"{name}.log"
    return Copier(name, log, spawn(command, log, os.environ, die_with_parent=True))


def watch(copiers: list[Copier], records: int, killer: Killer) -> None:
    """Wait until all copiers have exited or stalled, and kill nodes at even intervals of their progress."""
    copied, moved = 0, time.monotonic()
    while any(copier.process.poll() is None for copier in copiers) and time.monotonic() - moved < STANDSTILL_S:
        now_copied = sum(copier.copied for copier in copiers)
        if now_copied > copied:
            copied, moved = now_copied, time.monotonic()
        if len(killer.strikes) < killer.most and copied > records * (len(killer.strikes) + 1) / (killer.most + 2):
            killer.strike_next()
            moved = time.monotonic()
        time.sleep(LOOK_EVERY_S)


def in_order(found: list[StoredEvent]) -> list[StoredEvent]:
    return sorted(found, key=lambda record: (record.partition, record.offset))


def compare(given: list[StoredEvent], found: list[StoredEvent]) -> list[str]:
    """Return an error message in a list if the copied records `found` differ from the originals `given`.

    Both must be sorted. Offsets are ignored, because transaction markers shift them.
    """
    if [(record.partition, record.key, record.number) for record in given] == [
        (record.partition, record.key, record.number) for record in found
    ]:
        return []
    copied_numbers = {record.number for record in found}
    lost = sorted({record.number for record in given} - copied_numbers)
    twice = len(found) - len(copied_numbers)
    return [f"{len(given)} records were copied to {len(found)}, or not in order: {len(lost)} lost {lost[:5]}, {twice} twice"]
