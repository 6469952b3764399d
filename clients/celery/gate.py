"""Holds a worker's reserved tasks, and passes each to the pool when it may begin.

Celery acknowledges a task without `acks_late` after the pool has begun it, and does not wait for the broker. So the gate does
that first:

    waiting -> (a free slot) -> confirming: the acknowledgment, and if necessary a claim -> in the pool

A task is acknowledged only when a slot is free, so the death of a worker loses no task that it has only reserved.
"""

import logging
import threading
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

from celery.worker import state
from celery.worker.request import Request

from quorumlog.admin import AdminError
from quorumlog.admin.background import start_thread
from quorumlog.admin.sharing.locked import LockedRecord

from .channel import Channel

logger = logging.getLogger(__name__)


class Gate:
    """The gate of one worker, which outlasts its connections. `advance` runs in the thread of the worker's consumer.

    Args:
        begin: Passes a task to the pool.
        slot_count: Returns the present size of the pool.
    """

    def __init__(self, begin: Callable[[Request], None], slot_count: Callable[[], int]) -> None:
        self.wake: Callable[[], None] = lambda: None  # requests a call of `advance`
        self.is_open = False  # for waiting tasks; those that are confirming always continue
        self.stopped = threading.Event()
        self._begin = begin
        self._slot_count = slot_count
        self._waiting: deque[Request] = deque()  # the prefetch count bounds it
        self._confirming: set[Request] = set()
        self._verdicts: deque[tuple[Request, bool]] = deque()  # of confirming tasks: whether they may begin
        self._threadless: deque[Callable[[], None]] = deque()  # claims of confirming tasks, for which no thread could be started
        self._in_pool: set[Request] = set()

    def add(self, request: Request) -> None:
        """Take a task that Celery wants to begin. Safe to call from any thread."""
        self._waiting.append(request)
        self.wake()

    def close(self) -> None:
        """Forget the waiting tasks, which the end of their channel gives back to their queues."""
        self.is_open = False
        self._waiting.clear()

    def unbegun(self) -> list[Request]:
        """Return the tasks that may be acknowledged, but have not begun. They are lost if the worker ends now."""
        return [*self._confirming, *self.in_transit()]

    @property
    def is_confirming(self) -> bool:
        """Whether a task that may be acknowledged still waits for the cluster."""
        return bool(self._confirming)

    def in_transit(self) -> list[Request]:
        """Return the acknowledged tasks that the pool has not begun yet. Celery discards them when it reconnects."""
        self.free_slots()
        return [request for request in list(self._in_pool) if not request.time_start and not request.task.acks_late]

    def free_slots(self) -> None:
        """Free the slots of tasks that have ended without a result, as by a time limit or a revocation."""
        unreserved = [request for request in list(self._in_pool) if request not in state.reserved_requests]
        # When Celery 5.5 reconnects, it also forgets the reservations of running tasks.
        self._in_pool -= {request for request in unreserved if request not in state.active_requests}

    def advance(self) -> bool:
        """Move one task a step further, and return False if none can move."""
        if self._threadless and start_thread(self._threadless[0], "celery claim"):
            self._threadless.popleft()
        if self._verdicts:
            request, may_begin = self._verdicts.popleft()
            self._confirming.discard(request)
            if may_begin:
                self._pass_to_pool(request)
            else:
                state.task_ready(request)
            return True
        if not self._waiting or not self.is_open or _is_worker_stopping():
            return False
        if len(self._in_pool) + len(self._confirming) >= self._slot_count():
            return False
        for index in range(len(self._waiting)):
            request = self._waiting[index]
            if not request.message.channel.is_lock_in_doubt(request.message.delivery_tag):
                del self._waiting[index]
                self._admit(request)
                return True
        return False

    def _admit(self, request: Request) -> None:
        channel: Channel = request.message.channel
        tag = request.message.delivery_tag
        if channel.connection is None:  # the task was given back
            state.task_ready(request)
        elif request.task.acks_late or (locked := channel.locked_record(tag)) is None:  # a broadcast has no lock
            self._pass_to_pool(request)
        elif not request.revoked():
            self._confirming.add(request)
            channel.acknowledge_with_answer(tag, partial(self._on_answer, request, locked))

    def _on_answer(self, request: Request, locked: LockedRecord, is_confirmed: bool) -> None:
        if is_confirmed and not locked.is_retry:
            self._decide(request, may_begin=True)
        elif not start_thread(claim := partial(self._claim, request, locked), "celery claim"):
            self._threadless.append(claim)

    def _claim(self, request: Request, locked: LockedRecord) -> None:
        try:
            may_begin = request.message.channel.broker.claims.win(locked, self.stopped)
        except AdminError:  # the worker has stopped, and has named the task
            return
        if not may_begin:
            logger.info("task %s[%s] is skipped, because it has begun before", request.name, request.id)
        self._decide(request, may_begin=may_begin)

    def _decide(self, request: Request, *, may_begin: bool) -> None:
        self._verdicts.append((request, may_begin))
        self.wake()

    def _pass_to_pool(self, request: Request) -> None:
        if request.revoked():
            return
        state.task_reserved(request)  # Celery has forgotten it if it has reconnected meanwhile
        self._in_pool.add(request)
        # Celery has no signal for the end of a task in the worker's main process, so the pool's callbacks are wrapped.
        request.on_success = partial(self._on_end, request, request.on_success)
        request.on_failure = partial(self._on_end, request, request.on_failure)
        self._begin(request)

    def _on_end(self, request: Request, callback: Callable[..., object], *args: Any, **kwargs: Any) -> object:
        for name in ("on_success", "on_failure"):  # they refer to the request, and one calls the other
            vars(request).pop(name, None)
        try:
            return callback(*args, **kwargs)
        finally:
            self._in_pool.discard(request)
            self.wake()


def _is_worker_stopping() -> bool:
    return _is_set(state.should_stop) or is_worker_terminating()


def is_worker_terminating() -> bool:
    """Return whether the worker has been told to end without waiting for its tasks, which Celery calls a cold shutdown."""
    return _is_set(state.should_terminate)


def _is_set(flag: object) -> bool:
    return flag is not None and flag is not False  # it has the exit status, which can be 0
