"""Waits for a condition, and fails with a message that names the condition if it does not come true in time."""

import asyncio
import inspect
import time
from collections.abc import Awaitable, Callable

Description = str | Callable[[], object] | None

TIMEOUT_S = 60.0
PAUSE_S = 0.05


class WaitTimeout(AssertionError):
    """A condition did not come true in time."""


def wait_until[T](
    condition: Callable[[], T | None],
    what: Description = None,
    *,
    timeout_s: float = TIMEOUT_S,
    pause_s: float = PAUSE_S,
    retry_on: type[Exception] | tuple[type[Exception], ...] = (),
    raises: Callable[[str], Exception] = WaitTimeout,
) -> T:
    """Call `condition` until it returns a true value, and return that value. Raise WaitTimeout after `timeout_s`.

    `what` names the condition in the failure. If it is a function, it is called only then, so it can report the last state.
    Without it, the failure quotes the source of the condition. An exception ends the wait, unless `retry_on` has its type.
    A harness that reports failures with its own exception passes that type as `raises`.
    """
    __tracebackhide__ = True
    deadline = time.monotonic() + timeout_s
    last_error = None
    while True:
        try:
            if value := condition():
                return value
        except retry_on as error:
            last_error = error
        if time.monotonic() > deadline:
            raise raises(_timeout_message(condition, what, timeout_s)) from last_error
        time.sleep(pause_s)


async def async_wait_until[T](
    condition: Callable[[], Awaitable[T | None] | T | None],
    what: Description = None,
    *,
    timeout_s: float = TIMEOUT_S,
    pause_s: float = PAUSE_S,
) -> T:
    """Wait like `wait_until`, by the clock of the running event loop, which may be virtual. `condition` may be async."""
    __tracebackhide__ = True
    loop = asyncio.get_running_loop()
    deadline = loop.time() + timeout_s
    while True:
        value = condition()
        if inspect.iscoroutine(value):
            value = await value
        if value:
            return value
        if loop.time() > deadline:
            raise WaitTimeout(_timeout_message(condition, what, timeout_s))
        await asyncio.sleep(pause_s)


def _timeout_message(condition: Callable[[], object], what: Description, timeout_s: float) -> str:
    description = what() if callable(what) else what or _source_of(condition)
    return f"not within {timeout_s:g} s: {description}"


def _source_of(condition: Callable[[], object]) -> str:
    """Return the source of a lambda as one line, or else the name of the function."""
    if getattr(condition, "__name__", None) != "<lambda>":
        return getattr(condition, "__qualname__", repr(condition))
    try:
        return " ".join(inspect.getsource(condition).split())
    except OSError:
        return repr(condition)
