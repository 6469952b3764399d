"""The one policy of retries: transient errors are retried until the deadline of the outermost call.

`attempts` and `pause_after` are offered here for `clients/` and `connect/`, which do not import `host/`.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from quorumlog.host.waiting import attempts, pause_after

from .errors import AdminError

__all__ = ["attempts", "is_retriable", "pause_after", "persist", "poll"]

_deadline: ContextVar[float | None] = ContextVar("deadline", default=None)


def is_retriable(error: BaseException) -> bool:
    return isinstance(error, AdminError) and error.is_retriable


def persist[Result](
    attempt: Callable[[], Result], timeout_s: float, may_pass: Callable[[BaseException], bool] = is_retriable
) -> Result:
    """Retry `attempt` with backoff until it succeeds, and return its result.

    An error that `may_pass` rejects is raised at once. After the timeout, the last error is raised.
    """
    with _within(timeout_s) as deadline:
        try:
            return attempt()
        except Exception as error:
            if not may_pass(error) or time.monotonic() >= deadline:
                raise
        import tenacity  # most commands need no retry, and this import is a fifth of their time

        left_s = deadline - time.monotonic()
        retrying = tenacity.Retrying(
            retry=tenacity.retry_if_exception(may_pass),
            stop=lambda state: max(state.seconds_since_start or 0, state.idle_for) >= left_s,  # a test may freeze the clock
            wait=tenacity.wait_random_exponential(multiplier=0.05, max=1),
            reraise=True,
        )
        return retrying(attempt)


def poll[Result](observe: Callable[[], Result], is_done: Callable[[Result], bool], *, timeout_s: float, pause_s: float) -> Result:
    """Call `observe` until `is_done` accepts its result or the timeout expires, and return the last result."""
    for _ in attempts(timeout_s - pause_s, pause_s=pause_s):  # no attempt begins after the timeout
        result = observe()
        if is_done(result):
            break
    return result


@contextmanager
def _within(timeout_s: float) -> Iterator[float]:
    """Set and yield the deadline of a call, which is never later than that of an enclosing call."""
    deadline = time.monotonic() + timeout_s
    outer = _deadline.get()
    deadline = deadline if outer is None else min(deadline, outer)
    token = _deadline.set(deadline)
    try:
        yield deadline
    finally:
        _deadline.reset(token)
