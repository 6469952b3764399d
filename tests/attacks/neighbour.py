"""A well-behaved client process that measures record latency at a steady rate during the attacks."""

import multiprocessing
import statistics
import time
from contextlib import suppress
from multiprocessing.connection import Connection
from types import TracebackType
from typing import Any, Self

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.clients.access import Access

TOPIC, RATE = "neighbour", 20.0  # records per second: a slower node must still keep up
START_TIMEOUT_S, RECORD_TIMEOUT_S = 60.0, 30.0
GROUP = "neighbour"
LEAST = 2  # records, so that they have a p99


class Neighbour:
    """A context manager for a client process that produces and consumes steadily, and measures the latency.

    The topic must exist.
    """

    def __init__(self, access: Access) -> None:
        self._settings = {"bootstrap.servers": access.bootstrap_servers, **access.librdkafka}

    def __enter__(self) -> Self:
        context = multiprocessing.get_context("spawn")  # librdkafka does not survive a fork
        self._line, theirs = context.Pipe()
        self._process = context.Process(target=_work, args=(theirs, self._settings), daemon=True)
        self._process.start()
        theirs.close()
        self.times_s(START_TIMEOUT_S)
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None, /) -> None:
        self._process.kill()
        self._process.join()

    def times_s(self, timeout_s: float = 2 * RECORD_TIMEOUT_S) -> list[float]:
        """Return the latency of each record since the last call, from its scheduled send until it was read.

        The list has at least two entries. Raises RuntimeError if the client has failed.
        """
        with suppress(BrokenPipeError):  # its last message says why
            self._line.send("times")
        if not self._line.poll(timeout_s):
            raise RuntimeError(f"the other client has not responded within {timeout_s:g} s")
        reply = self._line.recv()
        if isinstance(reply, str):
            raise RuntimeError(f"the other client has failed: {reply}")
        return list(reply)


def p99_ms(times_s: list[float]) -> float:
    return statistics.quantiles(times_s, n=100, method="inclusive")[98] * 1000


def _work(line: Connection, settings: dict[str, Any]) -> None:
    try:
        _produce_and_read(line, settings)
    except Exception as error:
        line.send(repr(error))


def _produce_and_read(line: Connection, settings: dict[str, Any]) -> None:
    """Produce and consume records at a steady rate, and send their latencies over `line` on request.

    Latency counts from the scheduled send time, so a late record also affects the following ones. Each request resets the
    schedule.
    """
    producer = Producer(settings | {"acks": "all", "linger.ms": 0})
    consumer = Consumer(settings | {"group.id": GROUP, "fetch.wait.max.ms": 100})
    consumer.assign([TopicPartition(TOPIC, 0, 0)])
    _round_trip(producer, consumer, 0)
    times: list[float] = []
    number, due = 1, time.monotonic()
    while True:
        wait_s = max(0.0, due - time.monotonic())
        if len(times) < LEAST:
            time.sleep(wait_s)
        elif line.poll(wait_s):
            line.recv()
            line.send(times)
            times, due = [], time.monotonic()
            continue
        _round_trip(producer, consumer, number)
        times.append(time.monotonic() - due)
        number, due = number + 1, due + 1 / RATE


def _round_trip(producer: Producer, consumer: Consumer, number: int) -> None:
    """Produce one record, and wait until the consumer reads it. Raises TimeoutError."""
    value = b"%d" % number
    producer.produce(TOPIC, value)
    producer.poll(0)
    deadline = time.monotonic() + RECORD_TIMEOUT_S
    while time.monotonic() < deadline:
        message = consumer.poll(0.1)
        if message is not None and message.error() is None and message.value() == value:
            return
    raise TimeoutError(f"record {number} was not read within {RECORD_TIMEOUT_S:g} s")
