"""A simulated cluster with default settings that counts its messages, wake-ups and Python calls."""

import asyncio
import gc
import random
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable
from contextlib import nullcontext
from dataclasses import dataclass, field
from pathlib import Path

from tests.sim.clients.client import Client
from tests.sim.clients.connection import CREATE_TOPICS
from tests.sim.clients.plan import WorkloadPlan
from tests.sim.plan import Options, Plan
from tests.sim.world import SimulatedCluster
from tests.support.counted_calls import counting_calls

TESTS = str(Path(__file__).parents[2])
DEFAULTS = {"scrub_interval_s": 14 * 86_400}  # that other runs change


@dataclass(slots=True)
class Traffic:
    """The numbers of messages and bytes that each node has sent and received."""

    messages: Counter[int] = field(default_factory=Counter)
    bytes: Counter[int] = field(default_factory=Counter)


@dataclass(slots=True)
class Counts:
    """The traffic, wake-ups and Python calls of a cluster during one measured period."""

    traffic: Traffic = field(default_factory=Traffic)
    services: defaultdict[str, Traffic] = field(default_factory=lambda: defaultdict(Traffic))
    wake_ups: int = 0  # instants at which a node ran, of all nodes
    calls: Counter[str] = field(default_factory=Counter)  # by function, without those of the simulator


class CountingWorld(SimulatedCluster):
    """A simulated cluster that runs a scenario and counts its messages, wake-ups and Python calls.

    It checks no invariants, because they would read every partition at each instant.
    """

    def __init__(self, nodes: int, scenario: Callable[[CountingWorld], Awaitable[None]], *, seed: int = 1) -> None:
        super().__init__(Plan(seed, Options(nodes=nodes, settings=DEFAULTS), (), 0.0, WorkloadPlan((), (), ())))
        self._scenario = scenario
        self._counts = Counts()

    async def count(self, seconds: float, *, calls: bool = False) -> Counts:
        """Let `seconds` pass, and return the counts of that period. With `calls`, also count Python calls, which is slow."""
        counts = self._counts = Counts()
        with counting_calls() if calls else nullcontext({}) as called:
            await asyncio.sleep(seconds)
        self._counts = Counts()
        for code, call_count in called.items():
            if not code.co_filename.startswith(TESTS):
                counts.calls[f"{Path(code.co_filename).name} {code.co_qualname}"] += call_count
        gc.collect()  # the world has switched the collector off
        return counts

    async def create_topic(self, name: str, partitions: int) -> None:
        topic = {"name": name, "num_partitions": partitions, "replication_factor": 3, "assignments": [], "configs": []}
        connection = await self.client.reach_any()
        answer = await connection.ask(CREATE_TOPICS, {"topics": [topic], "timeout_ms": 10_000}, extra_s=10.0)
        assert not answer.topics[0].error_code, answer

    async def _run(self) -> None:
        for machine in self.machines.values():
            machine.boot()
        self.client = Client("client", self.wire, sorted(self.machines), random.Random(1))
        await self.until_whole()
        await self._scenario(self)

    def _look(self) -> None:
        for machine in self.machines.values():
            if machine.process is not None and machine.process.ran:
                machine.process.ran = False
                self._counts.wake_ups += 1

    def _trace_message(self, source: int, destination: int, service: str, message: bytes) -> None:
        for traffic in self._counts.traffic, self._counts.services[service]:
            for node_id in source, destination:
                traffic.messages[node_id] += 1
                traffic.bytes[node_id] += len(message)
