"""Warns a reader that waits for records in vain: without a quorum, or without any node, no record will come."""

import threading
import time
from types import TracebackType
from typing import Self

import click

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.connection import reach

QUIET_S = 5.0


class ClusterWatch:
    """Within a `with` block, checks the cluster whenever no record has come for some seconds. Says once what is wrong.

    `complaint` is what was wrong at the last check, or None.
    """

    def __init__(self, bootstrap_servers: Servers) -> None:
        self._bootstrap_servers = bootstrap_servers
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

    def _watch(self) -> None:
        while not self._is_over.wait(QUIET_S):
            if time.monotonic() - self._last_record_s >= QUIET_S:
                self._check()

    def _check(self) -> None:
        complaint = reach.complaint(self._bootstrap_servers)
        if self._is_over.is_set():
            return
        if complaint and not self.complaint:
            click.echo(f"still waiting for records: {complaint}", err=True)
        self.complaint = complaint
