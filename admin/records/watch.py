"""Warns a reader that waits for records in vain: without a quorum, or without any node, no record will come."""

import threading
import time
from collections.abc import Callable
from types import TracebackType
from typing import Self

from quorumlog.admin.errors import Unavailable
from quorumlog.admin.settings.servers import Servers

from . import clients

QUIET_S = 5.0


class ClusterWatch:
    """Checks the cluster in a thread whenever a reader has received no record for some seconds, and reports a problem once.

    Use it in a `with` statement.

    `complaint` is what was wrong at the last check, or None. If there is one at the end, it is raised as Unavailable.
    """

    def __init__(self, servers: Servers, notify: Callable[[str], None]) -> None:
        self._servers = servers
        self._notify = notify
        self._last_record_s = time.monotonic()
        self.complaint: str | None = None
        self._is_over = threading.Event()

    def on_record(self) -> None:
        self._last_record_s = time.monotonic()
        self.complaint = None

    def __enter__(self) -> Self:
        # Daemonic: a check that is under way must not hold up the end of the command.
        threading.Thread(target=self._watch, name="cluster watch", daemon=True).start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None, /) -> None:
        self._is_over.set()
        if kind is None and self.complaint:
            raise Unavailable(self.complaint)

    def _watch(self) -> None:
        while not self._is_over.wait(QUIET_S):
            if time.monotonic() - self._last_record_s >= QUIET_S:
                self._check()

    def _check(self) -> None:
        complaint = clients.complaint(self._servers)
        if self._is_over.is_set():
            return
        if complaint and not self.complaint:
            self._notify(f"still waiting for records: {complaint}")
        self.complaint = complaint
