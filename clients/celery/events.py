"""Sends Celery's monitoring events in the background.

A worker publishes them in its main loop, and retries without end. If that could fail or wait, an outage of the cluster would keep
the worker from enforcing time limits, and from stopping.
"""

import atexit
import logging
import os
import queue
import threading
import time
from collections.abc import Callable

from quorumlog.admin import AdminError
from quorumlog.admin.retry import attempts

from .envelope import Envelope

logger = logging.getLogger(__name__)

EVENTS_MAX = 10_000
FLUSH_S, FLUSH_CHECK_S = 2.0, 0.005
REPEAT_WARNING_S = 60.0


class EventSender:
    """A bounded queue of events, and the thread that publishes them. It drops those that cannot be sent, with a warning."""

    def __init__(self, publish: Callable[[Envelope], None]) -> None:
        self._publish = publish
        self._events: queue.Queue[Envelope] = queue.Queue(EVENTS_MAX)
        self._process = os.getpid()
        self._warn_at = 0.0
        threading.Thread(target=self._run, name="celery events", daemon=True).start()
        atexit.register(self._flush)

    def send(self, event: Envelope) -> None:
        try:
            self._events.put_nowait(event)
        except queue.Full:
            self._warn(f"{EVENTS_MAX} are waiting")

    def _run(self) -> None:
        while True:
            try:
                self._publish(self._events.get())
            except AdminError as error:
                self._warn(str(error))
            self._events.task_done()

    def _flush(self) -> None:
        for _ in attempts(FLUSH_S, pause_s=FLUSH_CHECK_S):
            if self._process != os.getpid() or not self._events.unfinished_tasks:
                return

    def _warn(self, cause: str) -> None:
        if time.monotonic() >= self._warn_at:
            self._warn_at = time.monotonic() + REPEAT_WARNING_S
            logger.warning("monitoring events are dropped: %s", cause)
