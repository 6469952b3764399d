"""The least work for a replicated record in Python: three processes with uvloop receive, write, sync in a thread, and respond."""

import asyncio
import os
import socket
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from queue import SimpleQueue

import uvloop

from tools.bench.contestants import Site
from tools.bench.cores import Cores
from tools.bench.crew import Crew, Gate
from tools.bench.load.phase import LATE_MAX_S, Phase

ACKNOWLEDGMENT = b"\0"


def cpu_s_per_record(site: Site, *, size: int, rate: float, seconds: float) -> float:
    """The sum of the three processes. One record is in flight."""
    with ExitStack() as stack:
        (client, leader), (to_first, first), (to_second, second) = (_connected(stack) for _ in range(3))
        links = [(leader, [to_first, to_second]), (first, []), (second, [])]
        count = round(rate * seconds)
        replicas = [(_run_replica, (site.directory, size, count, *link)) for link in links]
        crew = stack.enter_context(Crew(Cores(site.cores.brokers, site.cores.brokers), replicas))
        crew.go()
        client.settimeout(LATE_MAX_S)
        phase = Phase(time.monotonic(), seconds, rate)
        for index in range(count):
            phase.wait_for(index)
            client.sendall(bytes(size))
            client.recv(len(ACKNOWLEDGMENT))
        return float(sum(crew.results(LATE_MAX_S))) / count


def _connected(stack: ExitStack) -> tuple[socket.socket, socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        ends = socket.create_connection(listener.getsockname()), listener.accept()[0]
    for end in ends:
        stack.enter_context(end).setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return ends


def _run_replica(
    gate: Gate, directory: Path, size: int, count: int, source: socket.socket, followers: list[socket.socket]
) -> float:
    with tempfile.NamedTemporaryFile(prefix="floor-", dir=directory) as file:
        return uvloop.run(_Replica(file.fileno(), size, count).run(gate, source, followers))


class _Receiver(asyncio.Protocol):
    def __init__(self, on_data: Callable[[bytes], None]) -> None:
        self._on_data = on_data

    def data_received(self, data: bytes) -> None:
        self._on_data(data)


class _Replica:
    """Acknowledges a record when it is synced here and on all followers. It ends after `count` records."""

    def __init__(self, descriptor: int, size: int, count: int) -> None:
        self._descriptor, self._size, self._records_left = descriptor, size, count
        self._received = self._awaited = 0
        self._syncs = SimpleQueue[bool]()
        self._done = asyncio.Event()

    async def run(self, gate: Gate, source: socket.socket, followers: list[socket.socket]) -> float:
        """Returns the CPU seconds."""
        loop = asyncio.get_running_loop()
        self._followers = [(await loop.create_connection(partial(_Receiver, self._on_synced), sock=one))[0] for one in followers]
        self._source, _ = await loop.create_connection(partial(_Receiver, self._on_record), sock=source)
        threading.Thread(target=self._sync, args=(loop,), daemon=True).start()
        gate()
        before = time.process_time()
        await self._done.wait()
        return time.process_time() - before

    def _on_record(self, data: bytes) -> None:
        for follower in self._followers:
            follower.write(data)
        self._received += os.write(self._descriptor, data)
        if self._received == self._size:
            self._received, self._awaited = 0, 1 + len(self._followers)
            self._syncs.put(True)

    def _sync(self, loop: asyncio.AbstractEventLoop) -> None:
        while self._syncs.get():
            os.fdatasync(self._descriptor)
            loop.call_soon_threadsafe(self._on_synced, ACKNOWLEDGMENT)

    def _on_synced(self, _: bytes) -> None:
        self._awaited -= 1
        if not self._awaited:
            self._source.write(ACKNOWLEDGMENT)
            self._records_left -= 1
            if not self._records_left:
                self._done.set()
