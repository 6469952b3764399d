"""The bootstep that puts a `Gate` between a worker's consumer and its pool, and reports lost locks to Celery."""

import logging
import sys
import time
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Any

from celery import bootsteps
from celery.exceptions import ImproperlyConfigured, WorkerShutdown
from celery.worker.consumer import Consumer
from celery.worker.request import Request

from .channel import CONFIRM_S
from .gate import Gate, is_worker_terminating
from .task_queues import add_worker_app

logger = logging.getLogger(__name__)

TICK_S = 0.5
SETTLE_CHECK_S = 0.01
TRANSIT_MAX_S = 10.0  # for the pool to begin its tasks before a reconnection; then the worker goes on without one
OUTAGE_MAX_S = 15.0  # then a new leader may have given the worker's tasks to others
STOP_MAX_S = 3600.0  # for a warm shutdown that waits for the end of an outage
BLOCKED_WARNING_S = 40.0  # the default session timeout, less the interval of heartbeats
RESERVE_MAX = 250  # tasks beyond the size of the pool; the workers of a queue share a limited number of locks


class GateStep(bootsteps.StartStopStep):  # type: ignore[misc]  # Celery is untyped for mypy
    """A step of the worker's consumer. Celery starts it for each connection, and stops it at the connection's end."""

    requires = ("celery.worker.consumer.tasks:Tasks",)

    def include_if(self, consumer: Consumer) -> bool:
        return bool(consumer.conninfo.transport.driver_type == "quorumlog")

    def create(self, consumer: Consumer) -> None:
        add_worker_app(consumer.app)
        self._gate = Gate(consumer.on_task_request, partial(_slot_count, consumer.pool))
        self._timer_entry: Any = None
        self._is_tick_due = False
        self._has_started = False
        self._failure: Exception | None = None  # it has closed the gate, so it is raised even if its cause ends
        self._failed_at = self._stopping_since = self._ticked_at = inf
        self._overdue: set[Request] = set()  # tasks in transit for which a reconnection is postponed
        consumer.on_task_request = self._gate.add
        consumer.loop = partial(self._run_loop, consumer, consumer.loop)
        if consumer.hub is not None:
            consumer.hub.reset = partial(self._reset_hub, consumer, consumer.hub.reset)

    def start(self, consumer: Consumer) -> None:
        if not self._has_started:  # later, the worker may hold acknowledged tasks, and must not end
            _require_claims(consumer)
            self._has_started = True
        transport = consumer.connection.transport
        transport.advance_worker = partial(self._advance, consumer)
        self._gate.wake = transport.wake
        self._gate.is_open = True
        self._failure = None
        self._ticked_at = time.monotonic()
        self._timer_entry = consumer.timer.call_repeatedly(TICK_S, partial(self._on_tick, consumer))
        size = consumer.controller.max_concurrency or _slot_count(consumer.pool)
        channel = consumer.task_consumer.channel
        channel.prepare_queues([queue.name for queue in consumer.task_consumer.queues])
        channel.limit_prefetch(usual=size * consumer.prefetch_multiplier, most=size + RESERVE_MAX)
        # A multiplier of 1 asks for no reserve, and a pool of one may block the thread that would give the stock back.
        if consumer.prefetch_multiplier > 1 and size > 1:
            channel.keep_stock()

    def stop(self, consumer: Consumer) -> None:
        self._gate.close()
        if self._timer_entry is not None:
            self._timer_entry.cancel()

    def shutdown(self, consumer: Consumer) -> None:
        self.stop(consumer)
        if not self._gate.stopped.is_set():
            self._gate.stopped.set()
            for request in self._gate.unbegun():
                logger.error("task %s[%s] may be lost: the worker stops before it could begin", request.name, request.id)

    def _on_tick(self, consumer: Consumer) -> None:
        now = time.monotonic()
        if consumer.pool.is_green and now - self._ticked_at > BLOCKED_WARNING_S:
            logger.warning(
                "the worker has stood still for %.0f s, so its unacknowledged tasks may run again; with gevent or eventlet, "
                "a task that never yields stops the worker's heartbeats, too: give such tasks to a pool of prefork or threads",
                now - self._ticked_at,
            )
        self._ticked_at = now
        self._is_tick_due = True
        self._gate.wake()

    def _advance(self, consumer: Consumer) -> bool:
        """Move a task through the gate, and return whether one has moved. Raises kombu's ConnectionError after a lost lock."""
        if self._is_tick_due:
            self._is_tick_due = False
            self._gate.free_slots()
            self._check_locks(consumer)
        return self._gate.advance()

    def _check_locks(self, consumer: Consumer) -> None:
        """Raise the connection's failure, but only when no task is in transit, because Celery would discard that task.

        A task that is being confirmed counts too: a worker that is stopped while it reconnects would not wait for it.
        """
        cancels_tasks = consumer.app.conf.worker_cancel_long_running_tasks_on_connection_loss
        in_transit = self._gate.in_transit() if cancels_tasks else self._gate.unbegun()
        self._overdue.intersection_update(in_transit)
        if self._failure is None:
            if not self._gate.is_open or self._overdue:  # a closed gate means that the worker is stopping
                return
            # Otherwise a running task outlasts an outage, because its lock does.
            self._failure = consumer.connection.transport.failure(OUTAGE_MAX_S if cancels_tasks else inf)
            if self._failure is None:
                return
            self._gate.is_open = False
            self._failed_at = time.monotonic()
        if not in_transit:
            raise self._failure
        if time.monotonic() > self._failed_at + TRANSIT_MAX_S:
            # The other slots can work meanwhile: the gate admits no task whose lock is in doubt.
            logger.warning("the worker reconnects later, when its pool has begun the acknowledged tasks: %s", self._failure)
            self._overdue = set(in_transit)
            self._failure = None
            self._gate.is_open = True

    def _run_loop(self, consumer: Consumer, loop: Callable[..., None], *args: Any) -> None:
        try:
            loop(*args)
        except WorkerShutdown:
            self._settle(consumer)
            raise

    def _reset_hub(self, consumer: Consumer, reset: Callable[[], None]) -> None:
        """Settle first if this is a warm shutdown: Celery 5.5 resets the event loop before that exception leaves its loop."""
        if isinstance(sys.exception(), WorkerShutdown):
            self._settle(consumer)
        reset()

    def _settle(self, consumer: Consumer) -> None:
        """Let the acknowledged tasks begin before a warm shutdown closes the pool. That outlasts an outage of the cluster."""
        self._gate.close()
        self._failure = None
        self._stopping_since = min(self._stopping_since, time.monotonic())
        pool_deadline = self._stopping_since + CONFIRM_S
        has_warned = False
        while self._gate.unbegun() and time.monotonic() < pool_deadline and not is_worker_terminating():
            waited_s = time.monotonic() - self._stopping_since
            if self._gate.is_confirming and waited_s < STOP_MAX_S:
                pool_deadline = time.monotonic() + CONFIRM_S
                if waited_s > CONFIRM_S and not has_warned:
                    has_warned = True
                    logger.warning("the worker stops when the cluster has confirmed its last tasks")
            if consumer.hub is not None:
                consumer.hub.run_once()
            elif not self._gate.advance():
                time.sleep(SETTLE_CHECK_S)


def _require_claims(consumer: Consumer) -> None:
    """Raise ImproperlyConfigured if the worker has a task without `acks_late`, and could not claim it.

    Celery's built-in tasks count too, so only `task_acks_late` exempts a worker.
    """
    if all(task.acks_late for task in consumer.app.tasks.values()):
        return
    if obstacle := consumer.task_consumer.channel.broker.claims.obstacle():
        raise ImproperlyConfigured(
            f"the worker cannot claim tasks, so one without acks_late could run twice: {obstacle}; or set task_acks_late"
        )


def _slot_count(pool: Any) -> int:
    return int(max(pool.limit, pool.num_processes) if pool.is_green else pool.num_processes)  # 5.5 counts running greenlets


def add_step(sender: Any, **_: Any) -> None:
    """Give a starting worker the step. It does nothing if the worker has another broker."""
    sender.app.steps["consumer"].add(GateStep)
