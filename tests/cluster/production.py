"""Producers of three client libraries with one interface, and a loop that injects faults while they produce."""

import asyncio
import functools
import threading
from collections.abc import Callable, Coroutine, Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Protocol

import aiokafka
import kafka

from tests.support.events import Event, EventProducer, Promises, number_of

Fault = Callable[[], None]
CHUNK = 500  # events that cross into aiokafka's loop together
IN_FLIGHT_MAX = 20_000


class Client(Protocol):
    """A producer that records which events were acknowledged, and which failed."""

    promises: Promises

    def send(self, key: bytes, value: bytes) -> None: ...
    def poll(self, timeout_s: float = 0.0) -> None: ...
    def flush(self, timeout_s: float = 120.0) -> int: ...
    def close(self) -> None: ...


class ConfluentClient(EventProducer):
    """An idempotent confluent-kafka producer that records its acknowledgements."""

    def close(self) -> None:
        """Do nothing, because librdkafka closes a producer when its last reference is dropped."""


class KafkaPythonClient:
    """An idempotent kafka-python producer that records its acknowledgements."""

    def __init__(self, bootstrap: str, topic: str, **config: object) -> None:
        self.promises = Promises()
        self._topic = topic
        settings: dict[str, object] = {"acks": "all", "enable_idempotence": True, "linger_ms": 5, "max_block_ms": 120_000}
        self._producer = kafka.KafkaProducer(bootstrap_servers=bootstrap.split(","), **(settings | config))
        self._unanswered = threading.BoundedSemaphore(IN_FLIGHT_MAX)

    def send(self, key: bytes, value: bytes) -> None:
        assert self._unanswered.acquire(timeout=120), "no answer for two minutes"
        number = number_of(value)
        sent = self._producer.send(self._topic, value, key=key)
        sent.add_callback(self._on_stored, number)
        sent.add_errback(self._on_failed, number)

    def poll(self, timeout_s: float = 0.0) -> None:
        """Sleep for `timeout_s`. kafka-python needs no polling, because its own thread runs the callbacks."""
        threading.Event().wait(timeout_s)

    def flush(self, timeout_s: float = 120.0) -> int:
        self._producer.flush(timeout_s)
        return 0

    def close(self) -> None:
        self._producer.close(10)

    def _on_stored(self, number: int, metadata: Any) -> None:
        self.promises.acknowledged[number] = (metadata.partition, metadata.offset)
        self._unanswered.release()

    def _on_failed(self, number: int, error: BaseException) -> None:
        self.promises.failed[number] = repr(error)
        self._unanswered.release()


class AiokafkaClient:
    """An idempotent aiokafka producer that runs in a background thread and records its acknowledgements."""

    def __init__(self, bootstrap: str, topic: str) -> None:
        self.promises = Promises()
        self._topic = topic
        self._chunk: list[Event] = []
        self._unanswered: set[asyncio.Future[Any]] = set()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        self._run(self._start(bootstrap), 30)

    def send(self, key: bytes, value: bytes) -> None:
        self._chunk.append((key, value))
        if len(self._chunk) == CHUNK:
            self._send_chunk()

    def poll(self, timeout_s: float = 0.0) -> None:
        """Sleep for `timeout_s`. aiokafka needs no polling, because its event loop runs the callbacks."""
        threading.Event().wait(timeout_s)

    def flush(self, timeout_s: float = 120.0) -> int:
        self._send_chunk()
        self._run(self._producer.flush(), timeout_s)
        return len(self._unanswered)

    def close(self) -> None:
        self._run(self._producer.stop(), 30)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(10)
        self._loop.close()

    def _run(self, work: Coroutine[Any, Any, Any], timeout_s: float) -> None:
        asyncio.run_coroutine_threadsafe(work, self._loop).result(timeout_s)

    async def _start(self, bootstrap: str) -> None:
        self._producer = aiokafka.AIOKafkaProducer(
            bootstrap_servers=bootstrap, acks="all", enable_idempotence=True, linger_ms=5, request_timeout_ms=60_000
        )
        await self._producer.start()

    def _send_chunk(self) -> None:
        chunk, self._chunk = self._chunk, []
        self._run(self._send_all(chunk), 120)

    async def _send_all(self, chunk: Sequence[Event]) -> None:
        for key, value in chunk:
            sent = await self._producer.send(self._topic, value, key=key)
            self._unanswered.add(sent)
            sent.add_done_callback(functools.partial(self._on_answer, number_of(value)))

    def _on_answer(self, number: int, answer: asyncio.Future[Any]) -> None:
        self._unanswered.discard(answer)
        if answer.exception() is not None:
            self.promises.failed[number] = repr(answer.exception())
        else:
            self.promises.acknowledged[number] = (answer.result().partition, answer.result().offset)


def produce_with_faults(client: Client, events: Iterable[Event], count: int, faults: Sequence[Fault]) -> Promises:
    """Send `count` events, inject the faults at even intervals, and return the producer's acknowledgements.

    Each fault begins while records are in flight. Sending pauses before a fault only if the previous fault has not ended. An
    exception from a fault is raised here.
    """
    fault_at = {count * ordinal // (len(faults) + 1): fault for ordinal, fault in enumerate(faults, 1)}
    under_way: Future[None] | None = None
    with ThreadPoolExecutor(1) as executor:
        for number, (key, value) in enumerate(events):
            if number in fault_at:
                _wait(client, under_way)
                under_way = executor.submit(fault_at[number])
            client.send(key, value)
            if number % 100 == 0:
                client.poll()
        _wait(client, under_way)
        left = client.flush()
    assert left == 0, f"{left} events were neither acknowledged nor refused"
    client.close()
    return client.promises


def _wait(client: Client, under_way: Future[None] | None) -> None:
    while under_way is not None and not under_way.done():
        client.poll(0.05)
    if under_way is not None:
        under_way.result()
