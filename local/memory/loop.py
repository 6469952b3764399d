"""One event loop for all nodes of a cluster. On it, a node can be paused or killed like a process, and time can be skipped.

Each callback, timer and task belongs to the `Process` in whose context it was created. What belongs to none always runs, like the
kernel of a machine: sockets, links, and the calls of the test.
"""

import asyncio
import selectors
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import Context, ContextVar, copy_context
from typing import Any
from weakref import WeakValueDictionary

from quorumlog.host.selector import Selector

from .real_time import monotonic

STEP_MAX_S = 0.1
PROCESS: ContextVar[Process | None] = ContextVar("process", default=None)


class Process:
    """A simulated process: the tasks, timers and callbacks of one run of a node, which pause or die together.

    Its machine owns it.
    """

    def __init__(self, write_log: Callable[[str], None]) -> None:
        self.write_log = write_log
        self.log_thresholds: Mapping[str, int] = {}  # by logger; empty until the node is assembled
        self.is_paused = False
        self.is_dead = False
        self.deferred_callbacks: deque[_Callback] = deque()  # became due during a pause
        self.timers: WeakValueDictionary[int, asyncio.TimerHandle] = WeakValueDictionary()
        self._tasks: set[asyncio.Task[Any]] = set()
        self._loop = asyncio.get_running_loop()
        self._context = Context()
        self._context.run(PROCESS.set, self)

    def run[T, *Ts](self, function: Callable[[*Ts], T], *arguments: *Ts) -> T:
        """Call the function now. What it starts belongs to this process."""
        return self._context.copy().run(function, *arguments)

    def call_soon[*Ts](self, function: Callable[[*Ts], object], *arguments: *Ts) -> None:
        """Call the function when this process runs next."""
        self._loop.call_soon(function, *arguments, context=self._context.copy())

    def adopt(self, task: asyncio.Task[Any]) -> None:
        """Make a task part of this process, so that it is cancelled when the process is killed."""
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard, context=Context())
        if self.is_dead:
            self._loop.call_soon(self._cancel, task)

    def pause(self) -> None:
        self.is_paused = True

    def resume(self) -> None:
        self._loop.call_soon(self._run_held, context=Context())  # not at once: one task cannot run inside another

    def kill(self) -> None:
        """End all timers and tasks. The tasks still unwind, so the caller must take away the disk and the network."""
        self.is_dead = True
        for timer in list(self.timers.values()):
            timer.cancel()
        self.resume()
        for task in self._tasks:
            self._loop.call_soon(self._cancel, task, context=Context())

    def _run_held(self) -> None:
        self.is_paused = False
        while self.deferred_callbacks:
            callback = self.deferred_callbacks.popleft()
            try:
                callback.context.run(callback)
            except Exception as error:
                self.run(self._loop.call_exception_handler, {"message": "a callback failed", "exception": error})

    def _cancel(self, task: asyncio.Task[Any]) -> None:
        """Cancel a task in each iteration of the loop until it ends, because a cancelled task may wait for something else."""
        if task.cancel():
            self._loop.call_soon(self._cancel, task)
        elif not task.cancelled():
            task.exception()  # the errors of a dead process have no meaning


class _Callback:
    """A callback of a process. It waits while the process is paused, and can still be cancelled then."""

    __slots__ = ("_arguments", "_function", "_process", "context", "handle")
    handle: asyncio.Handle

    def __init__(self, process: Process, function: Callable[..., object], arguments: tuple[Any, ...], context: Context) -> None:
        self._process = process
        self._function = function
        self._arguments = arguments
        self.context = context

    def __call__(self) -> None:
        if self._process.is_paused:
            self._process.deferred_callbacks.append(self)
        elif not self.handle.cancelled():
            del self.handle  # it refers to this object
            self._function(*self._arguments)


class _Time(Selector):
    """The monotonic time of a loop. It is the loop's selector, because the loop waits here, and a wait can be skipped."""

    def __init__(self) -> None:
        super().__init__()
        self.seconds = self._read_at = monotonic()
        self.hurries = 0

    def now(self) -> float:
        """Return the loop's time in seconds.

        Time in which the thread could not run hardly counts: a busy machine or a debugger must not cause a failover.
        """
        before, self._read_at = self._read_at, monotonic()
        self.seconds += min(self._read_at - before, 2 * STEP_MAX_S)
        return self.seconds

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        wait_s = STEP_MAX_S if timeout is None else min(timeout, STEP_MAX_S)
        events = super().select(0 if self.hurries else wait_s)
        if self.hurries and not events:
            self.seconds += wait_s
        return events


class SharedLoop(asyncio.SelectorEventLoop):
    """The event loop of all in-memory nodes, which can pause or kill a node and skip time. Its creator runs and closes it."""

    def __init__(self) -> None:
        self._time = _Time()
        super().__init__(self._time)
        self.set_task_factory(_new_task)
        self.set_debug(False)  # `-X dev` is meant for the test's own loop; a stack trace for each callback would stall the nodes

    def time(self) -> float:
        return self._time.now()

    def jump(self, seconds: float) -> None:
        """Move the loop's time forward at once, without running anything in between."""
        self._time.seconds += seconds

    @contextmanager
    def skipping_idle_time(self) -> Iterator[None]:
        """Skip idle time within the block: if nothing is ready, the loop's time jumps to the next timer."""
        self._time.hurries += 1
        try:
            yield
        finally:
            self._time.hurries -= 1

    def call_soon[*Ts](self, callback: Callable[[*Ts], object], *args: *Ts, context: Context | None = None) -> asyncio.Handle:
        context = copy_context() if context is None else context
        if (process := context.get(PROCESS)) is None:
            return super().call_soon(callback, *args, context=context)
        owned = _Callback(process, callback, args, context)
        owned.handle = super().call_soon(owned, context=context)
        return owned.handle

    def call_soon_threadsafe[*Ts](
        self, callback: Callable[[*Ts], object], *args: *Ts, context: Context | None = None
    ) -> asyncio.Handle:
        if PROCESS.get() is None:
            return super().call_soon_threadsafe(callback, *args, context=context)
        return self.call_soon(callback, *args, context=context)  # these nodes have no other threads

    def call_at[*Ts](
        self, when: float, callback: Callable[[*Ts], object], *args: *Ts, context: Context | None = None
    ) -> asyncio.TimerHandle:
        context = copy_context() if context is None else context
        if (process := context.get(PROCESS)) is None:
            return super().call_at(when, callback, *args, context=context)
        owned = _Callback(process, callback, args, context)
        owned.handle = timer = super().call_at(when, owned, context=context)
        process.timers[id(timer)] = timer
        if process.is_dead:
            timer.cancel()
        return timer


def _new_task(loop: asyncio.AbstractEventLoop, coroutine: Any, /, **options: Any) -> asyncio.Task[Any]:
    """Create a task that belongs to the current `Process`, even if it is given an empty context."""
    process = PROCESS.get()
    context = options.get("context")
    if context is not None and PROCESS not in context:
        context.run(PROCESS.set, process)
    task = asyncio.Task(coroutine, loop=loop, **options)
    if process is not None:
        process.adopt(task)
    return task
