"""Runs blocking requests in threads, so that their caller can stop waiting at its own deadline."""

import threading
from collections.abc import Callable, Hashable
from concurrent.futures import Future
from typing import Any

from .errors import Unavailable

RUNNING_MAX = 1_000


def start_thread(work: Callable[[], None], name: str) -> bool:
    """Start a daemon thread, and return False if that is impossible, as when the interpreter shuts down."""
    try:
        threading.Thread(target=work, name=name, daemon=True).start()
    except RuntimeError:
        return False
    return True


class BackgroundCalls:
    """The calls that are in progress, by key. A call continues after its caller's timeout, and a retry waits for the same call.

    Several threads may use it, but not a forked process.
    """

    def __init__(self) -> None:
        self._running: dict[Hashable, Future[Any]] = {}
        self._lock = threading.Lock()

    def call[Result](self, key: Hashable, work: Callable[[], Result], *, timeout_s: float, subject: str) -> Result:
        """Return the result of `work`, or raise its exception. After the timeout, raise Unavailable, which names `subject`."""
        with self._lock:
            is_new = key not in self._running
            if is_new and len(self._running) >= RUNNING_MAX:
                raise Unavailable(f"{subject}: {RUNNING_MAX} other requests are waiting for the cluster")
            future: Future[Result] = self._running.setdefault(key, Future())
        if is_new and not start_thread(lambda: self._run(key, work), "background call"):
            self._run(key, work)
        try:
            return future.result(max(0, timeout_s))
        except TimeoutError:
            raise Unavailable(f"{subject}: the cluster has not responded in time") from None

    def _run(self, key: Hashable, work: Callable[[], object]) -> None:
        try:
            result = work()
        except Exception as error:
            self._finish(key).set_exception(error)
        else:
            self._finish(key).set_result(result)

    def _finish(self, key: Hashable) -> Future[Any]:
        with self._lock:
            return self._running.pop(key)
