"""An adapter that runs the product's blocking `Admin` client unchanged in virtual time, on simulated connections.

Each call runs in a greenlet. When the call sleeps or reads, its asyncio task awaits that operation. Work that would use threads
runs sequentially.
"""

import asyncio
import random
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from contextvars import copy_context
from functools import partial
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch
from uuid import UUID

from greenlet import getcurrent, greenlet

from tests.fakes.loop import SimLoop
from tests.sim.machine import WALL_START_MS
from tests.sim.wire import ClientStream, SimWire

WITH_RANDOM_IDS = (
    "admin.flushing",
    "admin.mirrors.verifying",
    "admin.topics",
    "node.offline.bucket_restore.disk",
    "node.offline.bucket_restore.restoration",
)


class _Call(greenlet):
    """A greenlet that runs one blocking call, and in which the patched `time` functions use virtual time."""


async def blocking[T](function: Callable[..., T], *arguments: Any, **named: Any) -> T:
    """Run a blocking function in virtual time and return its result; call this inside `simulated_commands`."""
    call = _Call(function)
    call.gr_context = copy_context()
    awaited = call.switch(*arguments, **named)
    while not call.dead:
        try:
            result = await awaited
        except BaseException as error:
            awaited = call.throw(error)
        else:
            awaited = call.switch(result)
    return awaited


async def interrupted(waits: int, function: Callable[..., Any], *arguments: Any) -> None:
    """Run a blocking function in virtual time, and raise KeyboardInterrupt in it after `waits` sleeps or reads.

    The function's clients cannot be used afterwards.
    """
    call = _Call(function)
    call.gr_context = copy_context()
    awaited = call.switch(*arguments)
    with suppress(KeyboardInterrupt):
        while not call.dead:
            waits -= 1
            try:
                result = await awaited
            except BaseException as error:
                awaited = call.throw(error)
            else:
                awaited = call.switch(result) if waits > 0 else call.throw(KeyboardInterrupt())


def _wait[T](awaited: Awaitable[T]) -> T:
    return getcurrent().parent.switch(awaited)


@contextmanager
def simulated_commands(
    loop: SimLoop,
    wires: Mapping[str, SimWire],
    rng: random.Random,
    *,
    wait: Callable[[Any], Any] = _wait,
    is_virtual: Callable[[], bool] = lambda: isinstance(getcurrent(), _Call),
) -> Iterator[None]:
    """Patch time, threads, randomness and sockets so that blocking admin code runs inside the simulation.

    The host name NAME-N connects to node N on `wires[NAME]`. The code blocks by passing a coroutine to `wait`, and has virtual
    time while `is_virtual()` is true. The defaults of both are for `blocking`.
    """

    def connect(host: str, _port: int, timeout_s: float) -> _Socket:
        name, _, node_id = host.rpartition("-")
        return _Socket(wait(wires[name].connect("command", int(node_id), timeout_s)), wait)

    def either[T](simulated: Callable[..., T], real: Callable[..., T]) -> Callable[..., T]:
        return lambda *arguments, **named: simulated(*arguments, **named) if is_virtual() else real(*arguments, **named)

    replacements = {
        "time.monotonic": either(lambda: loop.now, time.monotonic),
        "time.time": either(lambda: WALL_START_MS / 1000 + loop.now, time.time),
        "time.sleep": either(lambda seconds: wait(asyncio.sleep(seconds)), time.sleep),
        "tenacity.wait.random": rng,
        "concurrent.futures.ThreadPoolExecutor": either(_pool, ThreadPoolExecutor),
        "quorumlog.admin.contact.threading": SimpleNamespace(Thread=_thread),
        "quorumlog.admin.dependents.search.threading": SimpleNamespace(Thread=_thread),
        "quorumlog.admin.connection.dial_blocking": connect,
        **{f"quorumlog.{name}.uuid4": lambda: UUID(int=rng.getrandbits(128), version=4) for name in WITH_RANDOM_IDS},
    }
    with ExitStack() as patches:
        for target, replacement in reversed(replacements.items()):  # the imports come before the patches of the standard library
            patches.enter_context(patch(target, replacement))
        yield


class _Socket:
    def __init__(self, stream: ClientStream, wait: Callable[[Any], Any]) -> None:
        self._wait = wait
        self._stream, self.sendall, self.close = stream, stream.write, stream.close

    def setsockopt(self, *_: int) -> None:
        pass

    def settimeout(self, seconds: float) -> None:
        self._timeout_s = seconds

    def recv(self, size: int) -> bytes:
        return self._wait(self._read(size))

    async def _read(self, size: int) -> bytes:
        async with asyncio.timeout(self._timeout_s):
            return await self._stream.read_exactly(size)


def _thread(target: Callable[..., None], args: tuple[Any, ...], **_: object) -> SimpleNamespace:
    return SimpleNamespace(start=partial(target, *args), join=lambda _timeout_s: None)


def _pool(*_: object) -> SimpleNamespace:
    return SimpleNamespace(submit=_at_once, shutdown=lambda **_: None)


def _at_once[T](function: Callable[..., T], *arguments: Any) -> Future[T]:
    future = Future[T]()
    future.set_result(function(*arguments))
    return future
