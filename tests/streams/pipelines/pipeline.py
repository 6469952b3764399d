"""Defines a pipeline under test, runs it, and tracks the rows that arrive in its topics."""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from dataclasses import dataclass, field

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition

from tests.streams.engines import Instance, Workspace
from tests.streams.pipelines.rows import TEXT
from tests.streams.run import KEPT
from tests.support.events import create_topic

PARTITIONS = 3
FIRST = 30  # rows that exist before the pipeline starts
GROUP = "judge"
BATCH = 10_000
POLL_S = 0.05
STANDSTILL_S = 180.0  # covers the start of a JVM on a busy machine, and the timeout of a transaction


@dataclass(frozen=True, slots=True)
class Pipeline:
    """A source of rows, and the processes that carry each row into each of the topics."""

    write: Callable[[range], None]  # adds the rows with these numbers to the source
    topics: Sequence[str]
    instances: Sequence[Instance] = ()
    victims: Mapping[str, Callable[[float], None]] = field(default_factory=dict)  # each kills a source, for so many seconds
    check: Callable[[int], list[str]] = lambda _rows: []  # what else is wrong when so many rows have arrived
    topic_settings: Mapping[str, str] = field(default_factory=dict)


Build = Callable[[Workspace], AbstractContextManager[Pipeline]]


class Progress:
    """Counts the rows that arrive in a pipeline's topics, and restarts processes that have exited."""

    def __init__(self, instances: Sequence[Instance], consumers: Mapping[str, Consumer]) -> None:
        self._instances, self._consumers = instances, consumers
        self._numbers: dict[str, set[bytes]] = {topic: set() for topic in consumers}

    @property
    def counts(self) -> dict[str, int]:
        """The number of distinct rows that have arrived in each topic."""
        return {topic: len(numbers) for topic, numbers in self._numbers.items()}

    def wait_for(self, rows: int) -> None:
        """Wait until each topic has `rows` distinct rows. Raise TimeoutError if progress stalls."""
        deadline = time.monotonic() + STANDSTILL_S
        while min((before := self.counts).values()) < rows:
            for instance in self._instances:
                instance.revive()
            self._read()
            if self.counts != before:
                deadline = time.monotonic() + STANDSTILL_S
            elif time.monotonic() > deadline:
                raise TimeoutError(f"no new row for {STANDSTILL_S:.0f} s; expected were {rows}, arrived are {before}")

    def _read(self) -> None:
        for topic, consumer in self._consumers.items():
            values = (message.value() or b"" for message in consumer.consume(BATCH, POLL_S))
            self._numbers[topic].update(TEXT.findall(b" ".join(values)))


@contextmanager
def running(pipeline: Pipeline, bootstrap: str) -> Iterator[Progress]:
    """Create the topics, write the first rows, and run the pipeline's processes during the `with` block."""
    for topic in pipeline.topics:
        create_topic(bootstrap, topic, partitions=PARTITIONS, config={**KEPT, **pipeline.topic_settings})
    pipeline.write(range(FIRST))
    with ExitStack() as stack:
        for instance in pipeline.instances:
            stack.callback(instance.kill)
            instance.start()
        consumers = {topic: stack.enter_context(closing(_consumer(bootstrap, topic))) for topic in pipeline.topics}
        yield Progress(pipeline.instances, consumers)


def committed(bootstrap: str, topic: str, start: int = OFFSET_BEGINNING) -> Iterator[tuple[int, bytes]]:
    """Yield the partition and value of each committed record, with an empty value for a tombstone. Raises TimeoutError."""
    with closing(_consumer(bootstrap, topic, start)) as consumer:
        unfinished = set(range(PARTITIONS))
        while unfinished:
            message = consumer.poll(STANDSTILL_S)
            if message is None:
                raise TimeoutError(f"partitions {sorted(unfinished)} of {topic} were not read to their ends")
            if (error := message.error()) is None:
                yield message.partition() or 0, message.value() or b""
            elif error.code() == KafkaError._PARTITION_EOF:
                unfinished.discard(message.partition() or 0)


def _consumer(bootstrap: str, topic: str, start: int = OFFSET_BEGINNING) -> Consumer:
    settings = {
        "group.id": GROUP,
        "enable.auto.commit": False,
        "enable.partition.eof": True,
        "isolation.level": "read_committed",
        "fetch.queue.backoff.ms": 10,  # the default of a second would limit the measured rates
        "log_level": 0,
    }
    consumer = Consumer({"bootstrap.servers": bootstrap, **settings})
    consumer.assign([TopicPartition(topic, number, start) for number in range(PARTITIONS)])
    return consumer
