"""A helper that runs a coroutine from synchronous code, on an event loop that is otherwise stopped."""

import asyncio
from collections.abc import Coroutine
from typing import Any


def run_bounded[T](loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, T], timeout_s: float) -> T:
    """Run a coroutine on `loop`, and return its result, or raise TimeoutError after `timeout_s`.

    A cancellation also becomes a TimeoutError, because aiokafka leaks the cancellation of its own tasks.
    """
    try:
        return loop.run_until_complete(asyncio.wait_for(work, timeout_s))
    except asyncio.CancelledError:
        raise TimeoutError("cancelled from within") from None
