"""Adapters that let the chaos workloads produce with kafka-python and aiokafka.

kafka-python obeys `retries=0`. aiokafka always retries, and is used with idempotence only.
"""

import asyncio
import queue
from collections.abc import Callable, Coroutine
from typing import Any

import aiokafka
import kafka

from quorumlog.chaos.load.producing import (
    ATTEMPT_S,
    DELIVERY_S,
    ONLY_ATTEMPT_S,
    REFUSED,
    Answer,
    ConfluentProducer,
    OnAnswer,
    Producer,
    known_offset,
    outcome_of,
)
from quorumlog.checker.history import Outcome

from .loops import run_bounded

START_S = 5.0
ANSWERS_MAX = 100  # taken from a queue before the thread looks at something else


class KafkaPythonProducer:
    """An adapter for kafka-python's producer, which queues delivery results from the sender thread until `poll`.

    The queue holds at most one result per sent record.
    """

    def __init__(self, bootstrap: str, topic: str, *, idempotent: bool) -> None:
        self._topic = topic
        self._idempotent = idempotent
        self._answers: queue.SimpleQueue[tuple[OnAnswer, Answer]] = queue.SimpleQueue()
        attempt_ms = int((ATTEMPT_S if idempotent else ONLY_ATTEMPT_S) * 1000)
        settings: dict[str, Any] = {} if idempotent else {"retries": 0}
        self._producer = kafka.KafkaProducer(
            bootstrap_servers=bootstrap.split(","),
            acks="all",
            enable_idempotence=idempotent,
            linger_ms=2,
            request_timeout_ms=attempt_ms,
            delivery_timeout_ms=int(DELIVERY_S * 1000) if idempotent else attempt_ms + 1000,
            max_block_ms=attempt_ms,
            bootstrap_timeout_ms=int(START_S * 1000),
            reconnect_backoff_max_ms=1000,
            metadata_max_age_ms=5000,
            **settings,
        )

    def send(self, partition: int | None, key: bytes | None, value: bytes, answered: OnAnswer) -> None:
        try:
            sent = self._producer.send(self._topic, value, key, partition=partition)
        except kafka.errors.KafkaError:  # no metadata, no room, or the client is past use: it was not taken
            answered(REFUSED)
            return
        sent.add_callback(self._on_stored, answered)
        sent.add_errback(self._on_failed, answered)

    def poll(self, timeout_s: float) -> None:
        try:
            for _ in range(ANSWERS_MAX):
                answered, answer = self._answers.get(timeout=timeout_s)
                answered(answer)
                timeout_s = 0.0
        except queue.Empty:
            pass

    def close(self, timeout_s: float) -> None:
        try:
            self._producer.close(timeout_s)
        except kafka.errors.KafkaTimeoutError:
            # It gives up before it has stopped its thread, which would go on sending, and keep this process alive.
            self._producer._sender.force_close()
            self._producer._sender.join(timeout_s)

    def _on_stored(self, answered: OnAnswer, metadata: Any) -> None:
        self._answers.put((answered, Answer(Outcome.OK, metadata.partition, known_offset(metadata.offset))))

    def _on_failed(self, answered: OnAnswer, error: BaseException) -> None:
        self._answers.put((answered, Answer(outcome_of(getattr(error, "errno", -1), idempotent=self._idempotent))))


class AiokafkaProducer:
    """A synchronous adapter for aiokafka's producer, whose event loop runs only during method calls."""

    def __init__(self, bootstrap: str, topic: str, *, idempotent: bool) -> None:
        assert idempotent, "aiokafka tries again in any case"
        self._topic = topic
        self._loop = asyncio.new_event_loop()
        try:
            self._run(self._start(bootstrap), START_S)
        except BaseException:
            self._loop.close()
            raise

    async def _start(self, bootstrap: str) -> None:
        self._producer = aiokafka.AIOKafkaProducer(
            bootstrap_servers=bootstrap,
            acks="all",
            enable_idempotence=True,
            linger_ms=2,
            request_timeout_ms=int(ATTEMPT_S * 1000),
            metadata_max_age_ms=5000,
        )
        try:
            await self._producer.start()
        except BaseException:
            await self._producer.stop()
            raise

    def send(self, partition: int | None, key: bytes | None, value: bytes, answered: OnAnswer) -> None:
        self._run(self._send(partition, key, value, answered), 2 * ATTEMPT_S)

    def poll(self, timeout_s: float) -> None:
        self._run(asyncio.sleep(timeout_s), timeout_s + ATTEMPT_S)

    def close(self, timeout_s: float) -> None:
        try:
            self._run(self._stop(timeout_s), 3 * timeout_s)
        finally:
            self._loop.close()

    def _run(self, work: Coroutine[Any, Any, None], timeout_s: float) -> None:
        run_bounded(self._loop, work, timeout_s)

    async def _send(self, partition: int | None, key: bytes | None, value: bytes, answered: OnAnswer) -> None:
        try:
            sent = await asyncio.wait_for(self._producer.send(self._topic, value, key, partition), ATTEMPT_S)
        except TimeoutError, aiokafka.errors.KafkaError:  # waiting for room or metadata, before it was taken
            answered(REFUSED)
            return
        sent.add_done_callback(lambda done: self._on_done(done, answered))

    def _on_done(self, done: asyncio.Future[Any], answered: OnAnswer) -> None:
        if done.cancelled() or done.exception() is not None:
            # A batch that it gave up leaves a gap in the sequence, which the broker refuses ever after.
            answered(Answer(Outcome.UNKNOWN, is_fatal=True))
        else:
            answered(Answer(Outcome.OK, done.result().partition, known_offset(done.result().offset)))

    async def _stop(self, timeout_s: float) -> None:
        stopping = asyncio.ensure_future(self._producer.stop())
        await asyncio.wait([stopping], timeout=timeout_s)
        left = asyncio.all_tasks() - {asyncio.current_task()}
        for task in left:  # it waits for what it cannot send
            task.cancel()
        if left:
            await asyncio.wait(left, timeout=timeout_s)


PRODUCERS: dict[str, Callable[..., Producer]] = {
    "confluent-kafka": ConfluentProducer,
    "kafka-python": KafkaPythonProducer,
    "aiokafka": AiokafkaProducer,
}
