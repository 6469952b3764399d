"""The one policy of retries: errors that may pass are retried until the deadline of the outermost call."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TypeVar

from .errors import AdminError

Result = TypeVar("Result")
_deadline: ContextVar[float | None] = ContextVar("deadline", default=None)


def persist(attempt: Callable[[], Result], timeout_s: float) -> Result:
    """The result of the first attempt that succeeds. Raises an error that is not retriable at once, and else the last one."""
    with _within(timeout_s) as deadline:
        try:
            return attempt()
        except AdminError as error:
            if not error.is_retriable or time.monotonic() >= deadline:
                raise
        import tenacity  # most commands need no retry, and this import is a fifth of their time

        left_s = deadline - time.monotonic()
        retrying = tenacity.Retrying(
            retry=tenacity.retry_if_exception(lambda error: isinstance(error, AdminError) and error.is_retriable),
            stop=lambda state: max(state.seconds_since_start or 0, state.idle_for) >= left_s,  # a test may freeze the clock
            wait=tenacity.wait_random_exponential(multiplier=0.05, max=1),
            reraise=True,
        )
        return retrying(attempt)


@contextmanager
def _within(timeout_s: float) -> Iterator[float]:
    deadline, outer = time.monotonic() + timeout_s, _deadline.get()
    deadline = deadline if outer is None else min(deadline, outer)
    token = _deadline.set(deadline)
    try:
        yield deadline
    finally:
        _deadline.reset(token)
