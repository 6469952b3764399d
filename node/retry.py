"""Retry policies for calls to other nodes, built with tenacity.

They have no jitter: the other side is a single node, and a simulated run must be the same each time.
"""

from collections.abc import Awaitable, Callable

from tenacity import AsyncRetrying, RetryCallState, retry_if_exception_type, wait_exponential, wait_fixed

from quorumlog.host.ports import PeerGone
from quorumlog.host.sleep import sleep


def retry_while_peer_gone(
    *, first_pause_s: float, longest_pause_s: float, stop: Callable[[RetryCallState], bool] = lambda _: False
) -> AsyncRetrying:
    """Return a retry policy that repeats a call after PeerGone, with exponential backoff.

    It raises the error once `stop` is true.
    """
    return AsyncRetrying(
        retry=retry_if_exception_type(PeerGone),
        wait=wait_exponential(multiplier=first_pause_s, max=longest_pause_s),
        stop=stop,
        sleep=sleep,
        reraise=True,
    )


def retry_on_errors(
    errors: tuple[type[Exception], ...], *, pause_s: float, sleep: Callable[[float], Awaitable[None]]
) -> AsyncRetrying:
    """Return a retry policy that repeats a call after any of `errors`, without limit and with a fixed pause.

    `sleep(pause_s)` may return early if an earlier attempt makes sense.
    """
    return AsyncRetrying(retry=retry_if_exception_type(errors), wait=wait_fixed(pause_s), sleep=sleep, reraise=True)
