"""Runs the jobs of queues: `Worker` in threads, and `AsyncWorker` in tasks.

check the queues -> run jobs until `stop` -> wait for the running jobs -> give the others back -> confirm the acknowledgments
"""

import asyncio
import inspect
import queue
import threading
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress

from quorumlog.admin import Admin, InvalidInput
from quorumlog.admin.errors import Unavailable
from quorumlog.admin.sharing.client import ShareClient
from quorumlog.admin.sharing.locked import ACCEPT, GIVE_BACK, LockedRecord

from .job import Job, acknowledgment_of_failure, job_of, logger
from .sender import CLIENT_ID, ServersArgument
from .stopping import stopping_on_signals

CONCURRENCY_MAX = 2_000  # the default limit of a partition's locks
DRAIN_S = 3600.0
CONFIRM_S = 20.0  # longer than a failover
CHECK_S = 0.05


class BaseWorker[Result]:
    """The arguments of both kinds of workers, and their start and end."""

    def __init__(
        self,
        servers: ServersArgument,
        handlers: Mapping[str, Callable[[Job], Result]],
        *,
        concurrency: int = 1,
        drain_s: float = DRAIN_S,
    ) -> None:
        if not isinstance(handlers, Mapping) or not handlers or not all(map(callable, handlers.values())):
            raise InvalidInput('a worker needs a function for each queue, such as {"images": resize}')
        if not 1 <= concurrency <= CONCURRENCY_MAX:
            raise InvalidInput(f"the concurrency is {concurrency}; allowed are 1 to {CONCURRENCY_MAX}")
        self._servers = servers
        self._handlers = dict(handlers)
        self._concurrency = concurrency
        self._drain_s = drain_s
        self._is_stopping = False  # not an Event, because a signal handler must not take a lock

    def stop(self) -> None:
        """Take no more jobs, so that `run` returns when the running ones have finished. Any thread may call it."""
        self._is_stopping = True

    def _connect(self, admin: Admin, start_jobs: Callable[[list[LockedRecord]], None]) -> ShareClient:
        """Return a client that has subscribed to the queues. It takes jobs once it has a capacity."""
        client = ShareClient(admin, client_id=CLIENT_ID, capacity=0, on_records=lambda _node, records: start_jobs(records))
        for name in self._handlers:
            client.subscribe(name, name)
        return client

    def _before_acknowledging(self, client: ShareClient) -> None:
        if self._is_stopping:  # otherwise the free slot would get another job
            client.set_capacity(0)

    def _disconnect(self, client: ShareClient) -> None:
        if unconfirmed := client.close(CONFIRM_S):
            raise Unavailable(f"the cluster has not confirmed the end of {unconfirmed} jobs, which may therefore run again")

    def _warn_of_unfinished(self, count: int) -> None:
        if count:
            logger.warning("%d jobs have not finished within %g s, and go to other workers", count, self._drain_s)


class Worker(BaseWorker[object]):
    """Runs the jobs of one or more queues in threads.

    A job is done when its handler returns. After an exception it is retried; see also `Retry` and `Reject`.

    Args:
        servers: Addresses, or client properties, as for `Admin`.
        handlers: For each queue, the function that gets its `Job`s.
        concurrency: How many jobs run at once, over all queues. The worker takes a job only when it can start it.
        drain_s: How long a stopping worker waits for its running jobs.
    """

    def run(self) -> None:
        """Run jobs until `stop`, SIGTERM or Ctrl-C, and then wait for the running ones.

        Raises AdminError if a queue cannot be used at the start. Later errors of the cluster are logged and retried.
        """
        for name, handler in self._handlers.items():
            if inspect.iscoroutinefunction(handler):
                raise InvalidInput(f"the handler of queue {name!r} is asynchronous: use AsyncWorker")
        fetched: queue.SimpleQueue[LockedRecord | None] = queue.SimpleQueue()  # the capacity bounds it; None ends a thread

        def start_jobs(records: list[LockedRecord]) -> None:
            for locked in records:
                fetched.put(locked)

        with Admin(self._servers, client_id=CLIENT_ID) as admin, stopping_on_signals(self.stop):
            admin.queues.check_for_workers(self._handlers)
            client = self._connect(admin, start_jobs)
            try:
                self._serve(client, fetched)
            finally:
                self._disconnect(client)

    def _serve(self, client: ShareClient, fetched: queue.SimpleQueue[LockedRecord | None]) -> None:
        def run_jobs() -> None:
            for locked in iter(fetched.get, None):
                self._run_job(client, locked)

        # Daemon threads, because a job that hangs must not keep the process alive.
        threads = [threading.Thread(target=run_jobs, name=f"job {index}", daemon=True) for index in range(self._concurrency)]
        try:
            for thread in threads:
                thread.start()
            client.set_capacity(self._concurrency)
            while not self._is_stopping:
                client.check()
                time.sleep(CHECK_S)
        finally:
            client.set_capacity(0)
            for _ in threads:
                fetched.put(None)
        deadline = time.monotonic() + self._drain_s
        for thread in threads:
            thread.join(max(0.0, deadline - time.monotonic()))
        self._warn_of_unfinished(sum(thread.is_alive() for thread in threads))

    def _run_job(self, client: ShareClient, locked: LockedRecord) -> None:
        job = job_of(locked)
        acknowledgment = ACCEPT
        try:
            if inspect.isawaitable(self._handlers[job.queue](job)):
                raise TypeError("the handler has returned an awaitable, which only AsyncWorker awaits")
        except BaseException as error:  # SystemExit would end the thread, and leave the job locked
            acknowledgment = acknowledgment_of_failure(job, error)
        self._before_acknowledging(client)
        client.acknowledge(locked, acknowledgment)


class AsyncWorker(BaseWorker[Awaitable[object]]):
    """Runs the jobs of one or more queues in asyncio tasks. It has the arguments of `Worker`, with `async def` handlers.

    Threads renew the locks, so a handler that blocks the event loop loses no job.
    """

    async def run(self) -> None:
        """Run jobs until `stop` or SIGTERM, and then wait for the running ones. Raises AdminError like `Worker.run`.

        If the call is cancelled, as by Ctrl-C in `asyncio.run`, the running jobs are cancelled and go to other workers.
        """
        loop = asyncio.get_running_loop()
        running: set[asyncio.Task[None]] = set()

        def start_in_loop(records: list[LockedRecord]) -> None:
            for locked in records:
                if self._is_stopping:
                    self._before_acknowledging(client)
                    client.acknowledge(locked, GIVE_BACK)
                else:
                    task = asyncio.create_task(self._run_job(client, locked))
                    running.add(task)
                    task.add_done_callback(running.discard)

        def start_jobs(records: list[LockedRecord]) -> None:
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(start_in_loop, records)

        with Admin(self._servers, client_id=CLIENT_ID) as admin, stopping_on_signals(self.stop):
            await asyncio.to_thread(admin.queues.check_for_workers, self._handlers)
            client = self._connect(admin, start_jobs)
            try:
                await self._serve(client, running)
            finally:
                await asyncio.to_thread(self._disconnect, client)

    async def _serve(self, client: ShareClient, running: set[asyncio.Task[None]]) -> None:
        try:
            client.set_capacity(self._concurrency)
            while not self._is_stopping:
                client.check()
                await asyncio.sleep(CHECK_S)
            client.set_capacity(0)
            if running:
                _, unfinished = await asyncio.wait(running, timeout=self._drain_s)
                self._warn_of_unfinished(len(unfinished))
        finally:
            self.stop()
            for task in running:
                task.cancel()
            if running:
                await asyncio.wait(running, timeout=CONFIRM_S)

    async def _run_job(self, client: ShareClient, locked: LockedRecord) -> None:
        job = job_of(locked)
        acknowledgment = ACCEPT
        try:
            result = self._handlers[job.queue](job)
            if inspect.isawaitable(result):  # a plain function has done its work already, which a retry would repeat
                await result
        except asyncio.CancelledError as error:
            acknowledgment = GIVE_BACK if self._is_stopping else acknowledgment_of_failure(job, error)
        except KeyboardInterrupt:
            raise
        except BaseException as error:  # also SystemExit, as in `Worker`
            acknowledgment = acknowledgment_of_failure(job, error)
        self._before_acknowledging(client)
        client.acknowledge(locked, acknowledgment)
