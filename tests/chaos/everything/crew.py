"""A helper that runs workload clients in threads, and stops them together."""

import threading
import time
from collections.abc import Callable, Mapping

from tests.chaos.workloads import WorkloadError

Client = Callable[[threading.Event], None]
"""A function that runs a client's workload until the given event is set."""


class ClientThreads:
    """A group of workload clients, each of which runs in its own thread until `stop`.

    The threads are daemons, because a call into librdkafka may never return.
    """

    def __init__(self, clients: Mapping[str, Client]) -> None:
        self._stopping = threading.Event()
        self._failures: list[str] = []
        self._threads = [threading.Thread(target=self._run, args=(one,), name=name, daemon=True) for name, one in clients.items()]
        for thread in self._threads:
            thread.start()

    def stop(self, timeout_s: float) -> None:
        """Stop all clients, and wait for their threads. Raises WorkloadError if a client has failed or does not end."""
        self._stopping.set()
        deadline = time.monotonic() + timeout_s
        for thread in self._threads:
            thread.join(max(0.0, deadline - time.monotonic()))
        if wrong := self._failures + [f"{thread.name} does not end" for thread in self._threads if thread.is_alive()]:
            raise WorkloadError("; ".join(wrong))

    def _run(self, client: Client) -> None:
        try:
            client(self._stopping)
        except Exception as error:
            self._failures.append(f"{threading.current_thread().name} failed: {error!r}")
