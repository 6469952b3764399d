"""An adapter that lets the chaos workloads run transactions with aiokafka."""

import asyncio
import contextlib
from collections.abc import Coroutine
from typing import Any

import aiokafka

from quorumlog.chaos.load.producing import ATTEMPT_S, REFUSED, Answer, OnAnswer
from quorumlog.chaos.load.transacting import BEGIN_S, CALL_S, END_S, REQUEST_S, Unusable
from quorumlog.checker.history import Outcome

from .loops import run_bounded

CLOSE_S = 1.0


class AiokafkaTransactions:
    """A synchronous adapter for aiokafka's transactional producer, whose event loop runs only during method calls."""

    def __init__(self, bootstrap: str, topic: str, transactional_id: str, *, timeout_s: float) -> None:
        self._topic = topic
        self._sent: list[asyncio.Future[Any]] = []
        self._loop = asyncio.new_event_loop()
        try:
            self._run(self._start(bootstrap, transactional_id, timeout_s), BEGIN_S)
        except Exception as error:  # of the library, or of the loop: it cannot begin
            self._loop.close()
            raise Unusable(f"{transactional_id}: {error!r}") from error

    async def _start(self, bootstrap: str, transactional_id: str, timeout_s: float) -> None:
        self._producer = aiokafka.AIOKafkaProducer(
            bootstrap_servers=bootstrap,
            transactional_id=transactional_id,
            transaction_timeout_ms=int(timeout_s * 1000),
            linger_ms=2,
            request_timeout_ms=int(REQUEST_S * 1000),
            metadata_max_age_ms=5000,
        )
        try:
            await self._producer.start()
        except BaseException:
            await self._stop()
            raise

    def begin(self) -> None:
        self._sent = []
        try:
            self._run(self._producer.begin_transaction(), CALL_S)
        except Exception as error:
            raise Unusable(repr(error)) from error

    def send(self, partition: int, value: bytes, answered: OnAnswer) -> None:
        try:
            sent = self._run(self._producer.send(self._topic, value, partition=partition), END_S)
        except Exception as error:
            sent = self._loop.create_future()
            sent.set_exception(error)
        self._sent.append(sent)
        sent.add_done_callback(lambda done: answered(_answer_of(done, partition)))

    def flush(self) -> None:
        if self._sent:
            self._run(asyncio.wait(self._sent, timeout=CALL_S), 2 * CALL_S)

    def commit(self) -> Outcome:
        """Commit the transaction only if all its records were acknowledged, and return the outcome.

        aiokafka itself would commit the remaining records after one has failed.
        """
        if self._sent:
            self._run(asyncio.wait(self._sent, timeout=END_S), 2 * END_S)
        if any(not sent.done() or sent.cancelled() or sent.exception() is not None for sent in self._sent):
            return Outcome.FAIL
        try:
            self._run(self._producer.commit_transaction(), END_S)
        except Exception:  # fenced, not answered in time: in each case it may have been done
            return Outcome.UNKNOWN
        return Outcome.OK

    def abort(self) -> bool:
        try:
            self._run(self._producer.abort_transaction(), END_S)
        except Exception:
            return False
        return True

    def leave(self) -> None:
        with contextlib.suppress(Exception):  # it is gone in any case
            self._run(self._stop(), ATTEMPT_S)
        self._loop.close()

    async def _stop(self) -> None:
        """Cancel the producer's tasks, and close its connections without waiting for unsent records."""
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.wait([asyncio.ensure_future(self._producer.client.close()), *others], timeout=CLOSE_S)

    def _run(self, work: Coroutine[Any, Any, Any], timeout_s: float) -> Any:
        return run_bounded(self._loop, work, timeout_s)


def _answer_of(done: asyncio.Future[Any], partition: int) -> Answer:
    failed = done.cancelled() or done.exception() is not None
    return REFUSED if failed else Answer(Outcome.OK, partition, done.result().offset)
