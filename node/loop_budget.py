"""Limits the time that a crowd of small pieces of work may take in one turn of the event loop.

The loop runs everything that is ready before it runs a timer or reads a socket again. If one record wakes 3,000 fetches, the
node's heartbeats would wait for all of them. So each *step* is timed: the start of a request, its work from one `await` to the
next, or a coordinator's timer. When the budget of a turn is spent, further steps are deferred:

    | new steps, up to TURN_S | timers, peers | deferred steps, up to TURN_S | new steps, up to TURN_S | timers, peers | ...

Deferred steps run in order. New steps have their own time, so that other clients need not wait until a crowd is served. A step is
never interrupted: `kafka/large_requests.py` divides the work of one large request.
"""

import asyncio
import sys
from collections import deque
from collections.abc import Callable, Coroutine, Generator
from contextvars import Context, copy_context
from typing import Any, Self

TURN_S = 0.008
UNNOTICED_S = TURN_S / 2  # so much is carried over into later turns, which saves most turns a callback
SLOW_TURN_S = 0.002  # the part of a turn in which slow requests may start
SLOW_PAUSE_S = 0.001


class LoopBudget:
    """The time that steps have taken in this turn of the event loop, and the deferred steps. The node owns it.

    The number of deferred steps is bounded by the connections, their requests in progress, and the shards.
    """

    def __init__(self, now: Callable[[], float]) -> None:
        """Measure with `now`, which must not be the event loop's clock: uvloop's time does not advance during a turn."""
        self.now = now
        self.is_spent = False  # while this is set, callers must defer their steps
        self.steps_max = sys.maxsize  # of a budget; the simulator lowers it, because its time stands still during a step
        self._steps = 0
        self._spent_s = 0.0
        self._deferred: deque[Callable[[], None]] = deque()
        self._is_renewal_due = False
        self._slow_starts = _SlowStarts(now)

    def may_start(self, resume: Callable[[], None], *, is_slow: bool) -> bool:
        """Return whether a request may start now. If not, `resume` is called in a later turn."""
        if self.is_spent:
            self.defer(resume)
            return False
        return not is_slow or self._slow_starts.may_start(resume)

    def charge(self, seconds: float) -> None:
        """Count the duration of a step."""
        self._spent_s += seconds
        self._steps += 1
        if self._spent_s >= UNNOTICED_S or self._steps >= self.steps_max:
            self.is_spent = self._spent_s >= TURN_S or self._steps >= self.steps_max
            self._schedule_renewal()

    def defer(self, step: Callable[[], None]) -> None:
        """Call `step` in a later turn, at a time when the budget is not spent."""
        self._deferred.append(step)
        self._schedule_renewal()

    def run(self, step: Callable[[], None]) -> None:
        """Call `step` and count its duration: now, or in a later turn if the budget is spent."""
        if self.is_spent:
            self.defer(step)
            return
        began = self.now()
        step()
        self.charge(self.now() - began)

    def _schedule_renewal(self) -> None:
        if not self._is_renewal_due:
            self._is_renewal_due = True
            asyncio.get_running_loop().call_soon(self._renew)

    def _renew(self) -> None:
        """Run deferred steps for the time of one turn, and then give new steps a whole budget."""
        ends_at = self.now() + TURN_S
        try:
            for _ in range(min(len(self._deferred), self.steps_max)):
                self._reset()
                self._deferred.popleft()()
                if self.now() >= ends_at:
                    break
        finally:
            self._reset()
            self._is_renewal_due = False
            if self._deferred:
                self._schedule_renewal()

    def _reset(self) -> None:
        self._steps = 0
        self._spent_s = 0.0
        self.is_spent = False


class _SlowStarts:
    """Limits the time that all connections together spend starting slow requests in one turn of the event loop.

    The whole budget protects the node's timers from all requests. This part of it protects produce and fetch from the slow ones:
    if those must wait, a pause precedes their turn.
    """

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._waiting: deque[Callable[[], None]] = deque()
        self._ends_at: float | None = None  # the present turn; None before its first request

    def may_start(self, resume: Callable[[], None]) -> bool:
        """Whether a request may start now. If not, `resume` is called in a later turn."""
        if self._is_over:
            self._waiting.append(resume)
            return False
        if self._ends_at is None:
            self._ends_at = self._now() + SLOW_TURN_S
            asyncio.get_running_loop().call_soon(self._end_turn)
        return True

    @property
    def _is_over(self) -> bool:
        return self._ends_at is not None and self._now() >= self._ends_at

    def _end_turn(self) -> None:
        """End the present turn. If requests wait, schedule the next one after a pause."""
        if self._waiting:
            self._ends_at = self._now()
            asyncio.get_running_loop().call_later(SLOW_PAUSE_S, self._begin)
        else:
            self._ends_at = None

    def _begin(self) -> None:
        """Begin a turn, and resume waiting connections until its time is used up."""
        self._ends_at = None
        while self._waiting and not self._is_over:
            self._waiting.popleft()()


class Budgeted(Coroutine[Any, Any, None]):
    """A wrapper for the coroutine of a task, which runs each of its steps within a budget.

    A cancellation is deferred like any other wake-up, because timeouts also come in crowds.
    """

    __slots__ = ("_budget", "_error", "_work")

    def __init__(self, work: Coroutine[Any, Any, None], budget: LoopBudget) -> None:
        self._work = work
        self._budget = budget
        self._error: BaseException | None = None  # to be raised in the coroutine at its next step

    def send(self, value: None, /) -> Any:
        """Run the next step, or defer it. Return the future for which the task must wait."""
        budget = self._budget
        if budget.is_spent:
            turn = _Turn()
            budget.defer(turn.resume_task)
            return next(turn.__await__())
        began = budget.now()
        try:
            return self._work.send(value) if self._error is None else self._work.throw(self._error)
        finally:
            self._error = None
            budget.charge(budget.now() - began)

    def throw(self, error: Any, value: Any = None, traceback: Any = None, /) -> Any:
        self._error = error
        return self.send(None)

    def close(self) -> None:
        self._work.close()

    def __await__(self) -> Generator[Any]:
        raise TypeError("a budgeted coroutine cannot be awaited; give it to create_task")


class _Turn(asyncio.Future[None]):
    """The future for which one deferred task waits."""

    def add_done_callback(self, callback: Callable[[Self], object], /, *, context: Context | None = None) -> None:
        super().add_done_callback(callback, context=context)
        self._wake_task: Callable[[Any], object] = callback
        self._task_context = copy_context() if context is None else context

    def resume_task(self) -> None:
        """Run the task's next step before returning, so that the caller sees how long it takes.

        `set_result` alone would only schedule the step.
        """
        if not self.cancelled():
            self.remove_done_callback(self._wake_task)
            self.set_result(None)
            self._task_context.run(self._wake_task, self)
