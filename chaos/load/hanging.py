"""Calls of librdkafka that may never return.

The end of a consumer may wait for a coordinator, and nothing can interrupt the library. So such a call has a thread of its own,
and is abandoned together with its client.
"""

import contextlib
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import TYPE_CHECKING

from confluent_kafka import Consumer, KafkaException

if TYPE_CHECKING:
    from confluent_kafka import ShareConsumer  # the oldest allowed version lacks it


CLOSE_S = 10.0

abandoned: list[str] = []
"""The names of the abandoned calls of this process."""


def returned_within[T](timeout_s: float, name: str, call: Callable[[], T]) -> T:
    """Run a call in a thread, and return its result. After a TimeoutError, its client must not be used again."""
    result: Future[T] = Future()

    def run() -> None:
        try:
            result.set_result(call())
        except BaseException as error:
            result.set_exception(error)

    # Not an executor: the interpreter would wait for its threads at exit.
    threading.Thread(target=run, name=name, daemon=True).start()
    try:
        return result.result(timeout_s)
    except TimeoutError:
        abandoned.append(name)
        raise


def close(consumer: "Consumer | ShareConsumer") -> None:
    """Leave the group, if there is one, and end the client. Raises nothing: it is gone in any case."""
    with contextlib.suppress(TimeoutError, KafkaException, RuntimeError):
        returned_within(CLOSE_S, "close", consumer.close)
