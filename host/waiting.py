"""The loop in which blocking code waits until a timeout, and the exponential backoff for code with a loop of its own."""

import time
from collections.abc import Callable, Iterator

DOUBLINGS_MAX = 64  # beyond any longest pause; 1,024 would overflow a float


def attempts(timeout_s: float, *, pause_s: float | Callable[[float], float]) -> Iterator[int]:
    """Yield the numbers of attempts from 1, with a pause between them, until an attempt ends after the timeout.

    There is always a first attempt. `pause_s` may be a function of the seconds that have passed.

    ```python
    for _ in attempts(10, pause_s=0.1):
        if is_ready():
            break
    else:
        raise TimeoutError("not ready within 10 s")
    ```
    """
    began = time.monotonic()
    yield 1
    if timeout_s <= 0:
        return
    import tenacity  # most commands never wait, and this import is a fifth of their time

    def passed_s(state: tenacity.RetryCallState) -> float:
        return (time.monotonic() - began) or state.idle_for  # a user's test may have frozen the clock

    retrying = tenacity.Retrying(
        retry=tenacity.retry_always,
        stop=lambda state: passed_s(state) > timeout_s,
        wait=lambda state: pause_s(passed_s(state)) if callable(pause_s) else pause_s,
        sleep=time.sleep,
        retry_error_callback=lambda _state: None,
    )
    for attempt in retrying:
        if attempt.retry_state.attempt_number > 1:
            yield attempt.retry_state.attempt_number
        attempt.retry_state.set_result(None)


def pause_after(failures: int, *, first_s: float, max_s: float) -> float:
    """Return the seconds to pause after `failures` failures in a row: `first_s` after one, doubling up to `max_s`.

    It has no jitter, because a simulated run must be the same each time.
    """
    return min(max_s, first_s * 2.0 ** min(failures - 1, DOUBLINGS_MAX))
