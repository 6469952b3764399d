"""`Handler`, the public entry point with which a service uses retries."""

import asyncio
import contextlib
import datetime
import inspect
import re
from collections.abc import Callable, Coroutine, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from threading import Event
from typing import Any

from quorumlog.clients.retries.cluster import KafkaCluster, WorkerStopped
from quorumlog.clients.retries.names import RetriesError, require_names
from quorumlog.clients.retries.records import Record
from quorumlog.clients.retries.worker import RetryPolicy, RetryWorker

Delay = str | float | datetime.timedelta
Function = Callable[[Record], None] | Callable[[Record], Coroutine[Any, Any, None]]

UNITS_S = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}
DELAY = re.compile(r"(\d+(?:\.\d+)?)\s*(ms|s|m|h|d)")
LEVELS_MAX = 20


class Handler:
    """A member of a consumer group that retries a failed record after each delay, and then sends it to a dead-letter topic.

    billing = retries.Handler("billing", delays=["10s", "1m", "10m"])

    @billing.on("orders")
    def charge(record): ...

    billing.run({"bootstrap.servers": "127.0.0.1:19092"})
    """

    def __init__(
        self,
        group: str,
        *,
        delays: Sequence[Delay] = ("10s", "1m", "10m"),
        give_up: type[Exception] | tuple[type[Exception], ...] = (),
        crashes_max: int = 3,
        waiting_max: int = 10_000,
        skip_deleted: bool = False,
    ) -> None:
        """Configure the group and its retries.

        `give_up`: exceptions that are not worth another attempt.
        `crashes_max`: a record that ends the process goes to the dead-letter topic after this many attempts; 0 turns this off.
        `waiting_max`: records of one partition that wait for a retry. With more, the partition is paused.
        `skip_deleted`: continue with a warning if the cluster has deleted records before they were read.

        Raises ValueError.
        """
        if not group:
            raise ValueError("the name of the group is empty")
        if len(delays) > LEVELS_MAX:
            raise ValueError(f"{len(delays)} delays are too many: each is a topic, and {LEVELS_MAX} are allowed")
        if crashes_max < 0 or waiting_max < 1:
            raise ValueError(f"crashes_max={crashes_max} must not be negative, and waiting_max={waiting_max} must be at least 1")
        kinds = give_up if isinstance(give_up, tuple) else (give_up,)
        self._policy = RetryPolicy(group, tuple(map(seconds, delays)), kinds, crashes_max, waiting_max)
        self._skip_deleted = skip_deleted
        self._handles: dict[str, Function] = {}
        self._stop = Event()
        self._loop: asyncio.AbstractEventLoop | None = None

    def on[Handle: Function](self, *topics: str) -> Callable[[Handle], Handle]:
        """Return a decorator that registers a function for the records of these topics.

        The decorator raises RetriesError if a topic's name is too long, or the topic already has a function.
        """

        def register(handle: Handle) -> Handle:
            for topic in topics:
                require_names(self._policy.group, topic)
                if topic in self._handles:
                    raise RetriesError(f"topic {topic!r} has a function already; a group can have one for each topic")
                self._handles[topic] = handle
            return handle

        return register

    def run(self, config: Mapping[str, Any]) -> None:
        """Handle records until `stop`. `config` are librdkafka's settings: where the cluster is, and how to authenticate there.

        Raises RetriesError and KafkaException if the cluster refuses something that retries need, and RetriesError at a gap.
        """
        if not self._handles:
            raise RetriesError("no function is registered: use @handler.on(TOPIC)")
        if self._loop is None and any(map(inspect.iscoroutinefunction, self._handles.values())):
            raise RetriesError("a coroutine function needs an event loop: use `await handler.serve(config)`")
        cluster = KafkaCluster(
            self._policy.group,
            sorted(self._handles),
            len(self._policy.delays_s),
            config,
            self._stop,
            skip_deleted=self._skip_deleted,
        )
        worker = RetryWorker(cluster, self._policy, self._handle)
        try:
            cluster.start(worker)
            with contextlib.suppress(WorkerStopped):
                while not self._stop.is_set():
                    worker.step()
            worker.close()
        finally:
            cluster.close()
            self._stop.clear()  # not at the start: a signal can arrive before it

    async def serve(self, config: Mapping[str, Any]) -> None:
        """Handle records from asyncio until `stop`. Coroutine functions run in the current event loop, others in a thread.

        If this task is cancelled, it ends after the current record.
        """
        self._loop = asyncio.get_running_loop()
        with ThreadPoolExecutor(1, f"retries {self._policy.group}") as pool:
            running = self._loop.run_in_executor(pool, self.run, config)
            try:
                await asyncio.wait({running})  # a cancellation does not reach `running`
            except asyncio.CancelledError:
                self.stop()
                await running
                raise
            running.result()

    def stop(self) -> None:
        """End `run` after the current record. Signal handlers and other threads may call it."""
        self._stop.set()

    def _handle(self, record: Record) -> None:
        result = self._handles[record.topic](record)
        if inspect.iscoroutine(result):
            assert self._loop is not None, "`run` refuses coroutine functions"
            asyncio.run_coroutine_threadsafe(result, self._loop).result()


def seconds(delay: Delay) -> float:
    """Convert a delay ("10s", "1.5m", a timedelta, or a number) to seconds. Raises ValueError if it is invalid."""
    if isinstance(delay, datetime.timedelta):
        delay_s = delay.total_seconds()
    elif isinstance(delay, str):
        match = DELAY.fullmatch(delay.strip())
        if match is None:
            raise ValueError(f"{delay!r} is no delay such as 500ms, 10s, 1.5m, 2h or 1d")
        delay_s = float(match[1]) * UNITS_S[match[2]]
    else:
        delay_s = float(delay)
    if not 0 <= delay_s < float("inf"):
        raise ValueError(f"the delay {delay!r} is negative or infinite")
    return delay_s
