"""Pipelines from lines of text: Kafka Connect's file source, and kcat."""

import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.clients.cache import LackingError
from tests.streams.engines import Instance, Workspace
from tests.streams.pipelines.pipeline import POLL_S, STANDSTILL_S, Pipeline
from tests.streams.pipelines.rows import TEXT, customer_of, mistakes_in, text_of
from tests.streams.pipelines.workers import Worker
from tests.support.ports import free_port

TOPIC = "rows"


@contextmanager
def connect(place: Workspace) -> Iterator[Pipeline]:
    """Yield a pipeline in which two Kafka Connect workers share two connectors that read a growing file."""
    file = place.directory / "rows.txt"
    source = {"connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector", "file": str(file)}
    boundaries = {
        "by-poll": {"transaction.boundary": "poll"},
        "by-interval": {"transaction.boundary": "interval", "transaction.boundary.interval.ms": "1000"},
    }
    connectors = {topic: {**source, **boundary, "topic": topic} for topic, boundary in boundaries.items()}

    def write(numbers: range) -> None:
        with file.open("a") as lines:
            lines.writelines(f"{text_of(number)}\n" for number in numbers)

    workers = [Worker("worker-1", place, free_port(), connectors), Worker("worker-2", place, free_port(), {})]
    yield Pipeline(write, list(connectors), workers)


@contextmanager
def kcat(place: Workspace) -> Iterator[Pipeline]:
    """Yield a pipeline in which kcat writes rows in transactions, and another kcat consumes them. Only nodes are killed."""
    program = shutil.which("kcat")
    if program is None:
        raise LackingError("there is no kcat (apt-get install kcat)")
    command = [program, "-b", place.bootstrap, "-t", TOPIC, "-E"]
    printer = Instance("kcat", [*command, "-C", "-o", "beginning", "-q", "-u"], place.log("kcat"))

    def write(numbers: range) -> None:
        lines = "".join(f"{customer_of(number)}:{text_of(number)}\n" for number in numbers).encode()
        with place.log("kcat-producers").open("ab") as log:
            producer = [*command, "-P", "-K:", "-m", "60", "-X", "transactional.id=kcat"]
            subprocess.run(producer, input=lines, stderr=log, check=True, timeout=STANDSTILL_S)
        if 0 in numbers:  # the topic exists now
            printer.start()

    try:
        yield Pipeline(write, [TOPIC], check=lambda rows: _misprinted(printer.log, rows))
    finally:
        printer.kill()


def _misprinted(file: Path, rows: int) -> list[str]:
    deadline = time.monotonic() + STANDSTILL_S
    while len(printed := list(TEXT.finditer(file.read_bytes()))) < rows and time.monotonic() < deadline:
        time.sleep(POLL_S)
    mistakes = mistakes_in(((0, text[0]) for text in printed), rows)
    return [f"the output of kcat: {mistakes}"] if mistakes else []
