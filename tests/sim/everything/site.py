"""The clusters of a disaster recovery simulation."""

import asyncio
import random
from collections.abc import Coroutine
from typing import Any

from quorumlog.admin import Admin
from tests.fakes.loop import Process, SimLoop
from tests.sim.clients.client import Client
from tests.sim.clients.plan import WorkloadPlan
from tests.sim.faults import End, find_victim
from tests.sim.invariants.logs import SequencesAreContiguous
from tests.sim.invariants.shares import ShareBook
from tests.sim.mirror.drawing import CUT_OFF
from tests.sim.mirror.lines import SourceLinks
from tests.sim.plan import Fault, Options, Plan
from tests.sim.world import SimulatedCluster


class Site(SimulatedCluster):
    """A simulated cluster with its own faults and invariants, which a recovery drill starts and stops."""

    def __init__(self, plan: Plan, loop: SimLoop | None = None) -> None:
        super().__init__(plan, loop)
        self.rng = random.Random(f"{plan.seed} site")
        self.lines: dict[int, SourceLinks] = {}  # to the other cluster
        self.share_books: list[ShareBook] = []
        self.is_last = False  # the run ends with this cluster

    def client(self, name: str) -> Client:
        return Client(name, self.wire, sorted(self.machines), random.Random(self.rng.getrandbits(64)))

    def within[T](self, process: Process, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        return self.loop.create_task(work, context=process.main.context.copy())

    def more_ports(self, node_id: int) -> dict[str, Any]:
        return {"dial": self.lines[node_id].dial}

    def new_admin(self) -> Admin:
        return Admin([f"{self.kafka_host}-{node_id}:19092" for node_id in self.machines])

    async def start(self) -> None:
        self.admin = self.new_admin()
        for machine in self.machines.values():
            self.ensure_up(machine)
        await self.until_whole()

    async def inject_faults_and_recover(self) -> None:
        """Inject the faults of the plan, and wait until the cluster has recovered."""
        for fault in self.plan.faults:
            self.loop.call_later(fault.at_s, self._strike, fault, context=self._outside)
        await asyncio.sleep(self.plan.heal_at_s)
        self._outside.run(self._heal)
        await self.until_whole()

    async def stop(self) -> None:
        """Stop the cluster, and run the final checks of its logs.

        The checks of tiered storage are skipped: they do not support compacted topics or delayed records.
        """
        self.tiers = None
        self.admin.close()
        await self._finish(self._make_workload(), self._all(), self._clients)
        self._operator = None

    async def read_from_each_leader(self) -> None:
        """Read only at the end of the run, because the elections would disturb a drill."""
        if self.is_last:
            await super().read_from_each_leader()

    def expect_copies(self) -> None:
        """Disable the checks of producer sequences and tiered storage, which do not hold for copied logs.

        Such logs have the gaps of their source, and objects whose batches this cluster has not seen.
        """
        self.tiers = None
        self.watch.invariants[:] = [
            invariant for invariant in self.watch.invariants if not isinstance(invariant, SequencesAreContiguous)
        ]

    def _books_of_shares(self) -> list[ShareBook]:
        return self.share_books

    def _make_fault(self, fault: Fault) -> tuple[str, End]:
        if fault.kind != CUT_OFF:
            return super()._make_fault(fault)
        node_id = find_victim(self, fault).node_id
        self.lines[node_id].cut()
        return f"{fault.kind} of node {node_id}", self.lines[node_id].heal


class Destination(Site):
    cluster_id = kafka_host = "destination"
    node_title = "destination node"

    def __init__(self, plan: Plan, origin: Site) -> None:
        super().__init__(plan, origin.loop)
        self._graveyard, self._digest, self.struck, self.events = origin._graveyard, origin._digest, origin.struck, origin.events
        self.expect_copies()
        for site, other in ((self, origin), (origin, self)):
            site.lines = {node_id: SourceLinks(other.wire, node_id) for node_id in site.machines}

    def note(self, event: str) -> None:
        super().note(f"destination: {event}")


class RebuiltSite(Site):
    """The first cluster after the loss of all disks: it has the same id, the address of node 1, and no data."""

    node_title = "rebuilt node"

    def __init__(self, origin: Site) -> None:
        options = Options(nodes=1, voters=1, settings=origin.plan.options.settings)
        super().__init__(Plan(origin.plan.seed + (1 << 40), options, (), 0.0, WorkloadPlan((), (), ())), origin.loop)
        self._graveyard, self._digest, self.struck, self.events = origin._graveyard, origin._digest, origin.struck, origin.events

    def more_ports(self, node_id: int) -> dict[str, Any]:
        return {}

    def note(self, event: str) -> None:
        super().note(f"rebuilt: {event}")
