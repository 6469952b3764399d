"""Lets a request that a node repeats have the result of its first attempt.

A node repeats a request if the controller is slow, or if the connection breaks. A second decision would be wrong: it would report
that a new topic exists already, or undo a change that another client has made in between.

This memory serves one controller. The receipts of `metadata/receipts.py` also serve its successors, but only requests
that have changed something get one.
"""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from quorumlog.host.shield import shielded
from quorumlog.wire.ids import NodeId

REMEMBERED_MAX = 4_000  # several times the changes that can be in flight
REMEMBERED_BYTES_MAX = 16 << 20

AttemptKey = tuple[NodeId, int]  # the sender, and its id of the request


class FirstAttempts:
    """The latest requests of other nodes, each with the task that computes its encoded answer. Owned by `ControllerServer`."""

    def __init__(self) -> None:
        self._tasks: dict[AttemptKey, asyncio.Task[bytes]] = {}  # the oldest first
        self._sizes: dict[AttemptKey, int] = {}  # of the answers
        self._bytes = 0

    async def answer(self, key: AttemptKey, decide: Callable[[], Coroutine[Any, Any, bytes]]) -> bytes:
        """Return the answer of the first attempt with this key, which continues even if its caller is cancelled.

        An attempt that raises an error is forgotten, so that the next one is decided.
        """
        task = self._tasks.get(key)
        if task is None:
            task = self._tasks[key] = asyncio.get_running_loop().create_task(decide(), name=f"request of node {key[0]}")
            task.add_done_callback(lambda done: self._on_done(key, done))
            self._keep_bounds()
        return await shielded(task)

    def _on_done(self, key: AttemptKey, task: asyncio.Task[bytes]) -> None:
        if self._tasks.get(key) is not task:
            return
        if task.cancelled() or task.exception() is not None:
            del self._tasks[key]
            return
        self._sizes[key] = len(task.result())
        self._bytes += self._sizes[key]
        self._keep_bounds()

    def _keep_bounds(self) -> None:
        while len(self._tasks) > REMEMBERED_MAX or self._bytes > REMEMBERED_BYTES_MAX:
            oldest = next(iter(self._tasks))
            del self._tasks[oldest]
            self._bytes -= self._sizes.pop(oldest, 0)
